//! Parses the key and the value of a row: with their schemas from a registry, or else as JSON.

use std::borrow::Cow;

use columns::key::Versions;
use columns::{ParsedValue, Profile, Reader, TypedSchema};
use formats::Schema;
use formats::decoder::{Frame, Part};
use protocol::records::Record;

use super::{Changes, Row};

const UNKNOWN_SCHEMA: &str = "the value seems to have a schema id, but no schema decodes it. Check --schema-registry";

/// Why a row belongs in the error table.
pub type Rejection = Cow<'static, str>;

/// Returns the key or the value, if it seems to name a schema.
#[inline]
pub fn frame(record: &Record, part: Part) -> Option<Frame<'_>> {
    let bytes = if part == Part::Key { &record.key } else { &record.value };
    Frame::of(part, bytes.as_ref()?, record.headers.iter().map(|it| (&*it.key, it.value.as_deref())))
}

impl Row {
    pub(super) fn has_schema(&self, part: Part) -> bool {
        self.schemas[part as usize].is_some()
    }

    fn typed(&self, part: Part) -> Option<(&Schema, Frame<'_>)> {
        Some((self.schemas[part as usize].as_deref()?, frame(&self.record, part)?))
    }

    /// Returns `None` for a key without a schema.
    pub(super) fn decoded_key(&self, reader: &mut Reader) -> Result<Option<String>, Rejection> {
        let Some((schema, frame)) = self.typed(Part::Key) else { return Ok(None) };
        reader.typed_key(schema, &frame.payload).map(Some).map_err(|why| mismatch(Part::Key, &frame, &why))
    }

    pub(super) fn add_key_schema(&self, versions: &mut Versions) {
        if let Some((schema, frame)) = self.typed(Part::Key)
            && versions.lacks(&frame.id.to_string())
        {
            versions.add(frame.id.to_string(), schema.outline(&frame.payload).ok().flatten());
        }
    }

    /// Parses the value, and adds it to the profile. `None` for a tombstone.
    pub(super) fn parse<'a>(
        &'a self,
        reader: &'a mut Reader,
        profile: &mut Profile,
        changes: &mut Changes,
    ) -> Option<Result<ParsedValue<'a>, Rejection>> {
        let changed = &mut |field: &str, change| changes.note(field, change, self.id());
        let resembles_id = || frame(&self.record, Part::Value).is_some_and(|frame| frame.is_likely());
        Some(match self.typed(Part::Value) {
            Some((schema, frame)) => {
                let parsed = reader.typed_value(schema, &frame.payload, profile, changed);
                parsed.map_err(|why| mismatch(Part::Value, &frame, &why))
            }
            None => {
                let parsed = reader.value(self.value()?, profile, changed);
                parsed.map_err(|why| if resembles_id() { UNKNOWN_SCHEMA.into() } else { why.into() })
            }
        })
    }
}

fn mismatch(part: Part, frame: &Frame, why: &str) -> Rejection {
    format!("cannot decode the {part}: it does not match schema {}: {why}", frame.id).into()
}

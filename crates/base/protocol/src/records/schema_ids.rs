//! Checks the schema ids of records, while the [validation](super::validate_with_schemas) passes over them.

use super::RecordRef;
use super::validate::LISTED_MAX;

/// The headers that replace the prefixes of the key and of the value.
const HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];
/// Enough of a field to read its id, or to tell a header's name from a longer one.
pub(super) const START_BYTES: usize = 18;
/// The numbers that a check remembers. A topic can mix several types of events.
const REMEMBERED: usize = 16;

/// Whether a topic accepts an id: the byte 0 and a number of four bytes, or the byte 1 and a GUID.
pub type AcceptsId<'a> = &'a dyn Fn(&[u8]) -> bool;

/// A record without an accepted schema id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaFault {
    /// Index of the record in its batch, starting at 0.
    pub batch_index: i32,
    /// Whether the fault is in the key, not in the value.
    pub is_key: bool,
    /// The argument of [`AcceptsId`]. Empty if the field has no id.
    pub id: Vec<u8>,
}

/// The check of one batch. Null keys and values pass.
pub struct SchemaCheck<'a> {
    key: Option<Field<'a>>,
    value: Option<Field<'a>>,
    batch_index: i32,
    /// The first hundred records that have failed.
    pub faults: Vec<SchemaFault>,
}

/// Remembers accepted ids, so that most records need no lookup.
struct Field<'a> {
    accepts: AcceptsId<'a>,
    numbers: [u64; REMEMBERED],
    guid: Option<[u8; 17]>,
}

impl<'a> SchemaCheck<'a> {
    /// With `None`, that field can have any content.
    pub fn new(key: Option<AcceptsId<'a>>, value: Option<AcceptsId<'a>>) -> SchemaCheck<'a> {
        let field = |accepts| Field { accepts, numbers: [u64::MAX; REMEMBERED], guid: None };
        SchemaCheck { key: key.map(field), value: value.map(field), batch_index: 0, faults: Vec::new() }
    }

    #[inline(always)]
    pub(super) fn check_record(&mut self, record: &RecordRef<'_>) {
        let [key, value] = if record.headers_count == 0 { [record.key, record.value] } else { with_headers(*record) };
        self.check(key, value);
    }

    /// Takes the bytes that must start with the ids of the next record.
    #[inline(always)]
    pub(super) fn check(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let is_new = |field: &Option<Field>, bytes: Option<&[u8]>| match (field, bytes) {
            (Some(field), Some(bytes)) => !field.remembers(bytes),
            _ => false,
        };
        if is_new(&self.key, key) || is_new(&self.value, value) {
            self.look_up(key, value);
        }
        self.batch_index += 1;
    }

    #[cold]
    fn look_up(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        if self.faults.len() >= LISTED_MAX {
            return;
        }

        for (is_key, field, bytes) in [(true, &mut self.key, key), (false, &mut self.value, value)] {
            let (Some(field), Some(bytes)) = (field, bytes) else { continue };
            if let Err(id) = field.look_up(bytes) {
                self.faults.push(SchemaFault { batch_index: self.batch_index, is_key, id: id.to_vec() });
                return;
            }
        }
    }
}

impl Field<'_> {
    #[inline(always)]
    fn remembers(&self, bytes: &[u8]) -> bool {
        match number(bytes) {
            Some(number) => self.numbers[number as usize % REMEMBERED] == number,
            None => self.guid.is_some_and(|guid| bytes.first_chunk() == Some(&guid)),
        }
    }

    fn look_up<'b>(&mut self, bytes: &'b [u8]) -> Result<(), &'b [u8]> {
        if let Some(number) = number(bytes) {
            let id = &bytes[..5];
            if !(self.accepts)(id) {
                return Err(id);
            }
            self.numbers[number as usize % REMEMBERED] = number;
            return Ok(());
        }

        let Some(guid) = bytes.first_chunk::<17>().filter(|guid| guid[0] == 1) else { return Err(&[]) };
        if !(self.accepts)(guid) {
            return Err(guid);
        }
        self.guid = Some(*guid);
        Ok(())
    }
}

#[inline(always)]
fn number(bytes: &[u8]) -> Option<u64> {
    let [0, number @ ..] = *bytes.first_chunk::<5>()? else { return None };
    Some(u32::from_be_bytes(number).into())
}

fn with_headers(record: RecordRef<'_>) -> [Option<&[u8]>; 2] {
    let fields = [record.key, record.value];
    let mut found = fields;
    for (name, value) in record.headers().flatten() {
        apply_header(&mut found, &fields, name, value);
    }
    found
}

/// Readers prefer the last header to the prefix of a field, unless that header is null.
pub(super) fn apply_header<T: Copy>(
    found: &mut [Option<T>; 2],
    fields: &[Option<T>; 2],
    name: &[u8],
    value: Option<T>,
) {
    if let Some(at) = HEADERS.iter().position(|header| *header == name) {
        found[at] = fields[at].map(|field| value.unwrap_or(field));
    }
}

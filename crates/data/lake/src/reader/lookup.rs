//! Finds the schemas of fetched records. The cursor does not pass a record while the registry cannot answer.

use std::sync::Arc;

use formats::decoder::{Decoded, Decoder, Part, Unavailable};
use formats::remote::Client;
use formats::{Payload, Schema, TypedSchema};
use protocol::records::Record;
use tracing::{info, warn};

use super::Cursor;
use crate::error::Result;
use crate::rows::Row;
use crate::rows::decoding::frame;

/// Rows keep their schemas in memory. A cursor is full when the texts of its new schemas have this size.
const SCHEMA_BYTES_MAX: usize = 8 << 20;

pub struct Lookup {
    /// For keys and for values.
    decoders: [Decoder; 2],
    has_warned: [bool; 2],
    trial: Payload,
    schema_bytes: usize,
    /// The record at which the table has paused.
    stuck: Option<Record>,
}

impl Lookup {
    pub fn new(registry: &Client, topic: &str) -> Lookup {
        let decoders = [Part::Key, Part::Value].map(|part| Decoder::new(registry.clone(), topic, part));
        Lookup { decoders, has_warned: [false; 2], trial: Payload::default(), schema_bytes: 0, stuck: None }
    }

    /// Fails while the table must stay paused, so that the lake does not fetch the same records again and again.
    pub async fn resume(&mut self) -> Result<()> {
        if let Some(record) = self.stuck.clone() {
            self.attach(&mut Row::new(0, 0, record)).await?;
            info!("the schema registry has answered, so the table continues");
        }
        self.stuck = None;
        Ok(())
    }

    /// Gives the cursor's new rows their schemas. After an error, the cursor has only the rows that have theirs.
    pub async fn complete(&mut self, cursor: &mut Cursor) -> Result<()> {
        for decoder in self.decoders.iter_mut() {
            decoder.next_poll();
        }

        while let Some(row) = cursor.unresolved() {
            if let Err(why) = self.attach(row).await {
                self.stuck = Some(row.record.clone());
                cursor.unread();
                return Err(why.into());
            }

            cursor.resolved += 1;
            if self.schema_bytes > SCHEMA_BYTES_MAX {
                self.schema_bytes = 0;
                cursor.unread();
                cursor.fill();
            }
        }
        Ok(())
    }

    async fn attach(&mut self, row: &mut Row) -> std::result::Result<(), Unavailable> {
        for part in [Part::Key, Part::Value] {
            let Some(frame) = frame(&row.record, part) else { continue };
            let decoder = &mut self.decoders[part as usize];
            let is_new = decoder.lacks(&frame);
            if is_new {
                Box::pin(decoder.fetch(&frame)).await?;
            }

            // Only in a topic that may have no schemas must a trial show whether the bytes merely resemble an id.
            let needs_trial = !decoder.uses_registry();
            let read = |schema: &Arc<Schema>, bytes: &[u8]| {
                if is_new {
                    self.schema_bytes += schema.text_bytes();
                }
                if needs_trial {
                    self.trial.value(|out| schema.decode(bytes, out))?;
                }
                Ok(schema.clone())
            };

            match decoder.read(&frame, read) {
                Decoded::Value(schema) => row.schemas[part as usize] = Some(schema),
                Decoded::Invalid(why) => row.error = Some(format!("cannot decode the {part}: {why}").into()),
                Decoded::Unknown(why) if !self.has_warned[part as usize] => {
                    self.has_warned[part as usize] = true;
                    warn!(
                        "some {part}s seem to have a schema id, but stay binary: {why}. Existing rows do not change. \
                         To decode them too, delete the table with `yeoul lake drop`. That loses the rows that the topic lacks"
                    );
                }
                Decoded::Unknown(_) | Decoded::Plain => {}
            }
        }
        Ok(())
    }
}

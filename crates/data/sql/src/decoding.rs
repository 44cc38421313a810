//! Decodes the keys and values of a topic that have a schema id.

use std::io;

use columns::Reader;
use formats::decoder::{Decoded, Decoder, Part, Unavailable};
use formats::remote::Client;

use crate::rows::{Header, Record, Rows};

/// The decoders of a topic.
pub struct Decoders {
    keys: Decoder,
    values: Decoder,
}

impl Decoders {
    /// Sends no request yet.
    pub fn new(registry: &Client, topic: &str) -> Decoders {
        let [keys, values] = [Part::Key, Part::Value].map(|part| Decoder::new(registry.clone(), topic, part));
        Decoders { keys, values }
    }

    /// Appends the line of a record. Fails if the registry is unavailable, because a result without these values would
    /// be wrong.
    pub async fn write<'a>(
        &mut self,
        record: Record<'a, impl Iterator<Item = Header<'a>> + Clone>,
        rows: &mut Rows,
        line: &mut Vec<u8>,
    ) -> io::Result<()> {
        let place = (record.partition, record.offset);
        let headers = &record.headers;

        let mut text = None;
        let mut object = None;
        if let Some(key) = record.key {
            let decoded = self.keys.decode(key, headers.clone(), |schema, it| rows.typed_key(&**schema, it)).await;
            text = accept(decoded, Part::Key, place, rows)?;
        }
        if let Some(value) = record.value {
            let decoded =
                self.values.decode(value, headers.clone(), |schema, it| rows.typed_value(&**schema, it)).await;
            object = accept(decoded, Part::Value, place, rows)?;
        }

        rows.write_decoded(record, text, object, line)
    }

    /// Returns the form in which lookups compare a key. Fails as [`Decoders::write`] does.
    pub async fn normal_key<'a>(
        &mut self,
        key: &[u8],
        headers: impl Iterator<Item = Header<'a>>,
        reader: &mut Reader,
    ) -> io::Result<Vec<u8>> {
        // The text of a key must not depend on the keys before it.
        self.keys.forget_longs();

        let decoded = self.keys.decode(key, headers, |schema, it| reader.typed_key(&**schema, it)).await;
        Ok(match decoded.map_err(explain)? {
            Decoded::Value(text) => reader.normal_key(text.as_bytes()).into_owned(),
            Decoded::Plain | Decoded::Unknown(_) | Decoded::Invalid(_) => reader.normal_key(key).into_owned(),
        })
    }

    /// Call this when newer records arrive. They can use a schema that was missing a moment ago.
    pub fn next_poll(&mut self) {
        self.keys.next_poll();
        self.values.next_poll();
    }
}

fn accept<T>(
    decoded: Result<Decoded<T>, Unavailable>,
    part: Part,
    (partition, offset): (i32, i64),
    rows: &mut Rows,
) -> io::Result<Option<T>> {
    match decoded.map_err(explain)? {
        Decoded::Value(text) => return Ok(Some(text)),
        Decoded::Plain => {}
        Decoded::Unknown(why) | Decoded::Invalid(why) => rows.count_undecoded(part, partition, offset, &why),
    }
    Ok(None)
}

fn explain(why: Unavailable) -> io::Error {
    io::Error::other(format!("{why}. With --schema-registry none, the table has the bytes instead"))
}

//! A decoder for keys that consist of a schema id and a text. It is slow, fails at times, and answers in parts.

use std::collections::BTreeSet;
use std::time::Duration;

use columns::key::Versions;
use futures::future::{BoxFuture, LocalBoxFuture};
use host::threads::uptime;
use registry::subject::Relation;
use registry::wire::SchemaId;
use server::{AwaitedSchema, EncodedKey, KeyDecoder, KeyText, OwnRegistry};

const PREFIX_BYTES: usize = 5;

pub fn encode(schema_id: i32, text: &str) -> Vec<u8> {
    [&[0][..], &schema_id.to_be_bytes(), text.as_bytes()].concat()
}

#[derive(Debug)]
pub struct TextDecoder;

impl KeyDecoder for TextDecoder {
    fn decode<'a>(
        &'a self,
        _: &'a OwnRegistry,
        _: &'a str,
        keys: &'a [EncodedKey],
        _: BTreeSet<AwaitedSchema>,
    ) -> BoxFuture<'a, Result<Vec<KeyText>, String>> {
        Box::pin(async move {
            // The simulated time makes the choices, so a replay repeats them.
            let uptime_ms = uptime().as_millis() as u64;
            tokio::time::sleep(Duration::from_millis(uptime_ms % 301)).await;
            if uptime_ms.is_multiple_of(5) {
                return Err("the registry is unavailable".to_owned());
            }

            let first = keys.iter().take(1 + uptime_ms as usize % 3);
            let texts = first.map(|key| String::from_utf8_lossy(&key.bytes[PREFIX_BYTES..]).into_owned());
            Ok(texts.map(|text| KeyText::Decoded(text, Relation::Own)).collect())
        })
    }

    /// A text has no fields.
    fn add_versions<'a>(
        &'a self,
        _: &'a OwnRegistry,
        _: &'a str,
        _: Vec<SchemaId>,
        _: &'a mut Versions,
    ) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    /// No key lacks its schema.
    fn arrivals<'a>(
        &'a self,
        _: &'a OwnRegistry,
        _: &'a str,
        _: &'a [&'a BTreeSet<AwaitedSchema>],
    ) -> LocalBoxFuture<'a, Result<Vec<AwaitedSchema>, String>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}

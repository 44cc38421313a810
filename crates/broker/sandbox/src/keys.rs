//! Decodes keys for the index of the lookups, with the broker's own permissions. It needs no HTTP listener.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use columns::key::Versions;
use config::keys::broker::YEOUL_CONSOLE_REGISTRY_URL;
use formats::decoder::{Frame, Part};
use formats::remote::{self, Client, Proxy};
use formats::topic::add_key_versions;
use futures::future::{BoxFuture, LocalBoxFuture};
use registry::wire::SchemaId;
use server::{AwaitedSchema, EncodedKey, KeyDecoder, KeyText, OwnRegistry};
use tokio::runtime::Handle;

use crate::access::{body_of, external_client};
use crate::arrivals;
use crate::decoding::Decoding;
use crate::kept::{self, Access, Reader};

/// A key of a few bytes can have a text of megabytes. No request can name that text, so the key counts as bytes.
const TEXT_BYTES_MAX: usize = 64 << 10;
/// After this time or this much text, a call leaves the other keys to the next call, and its turn to other topics.
const TURN_DURATION: Duration = Duration::from_millis(100);
const TURN_BYTES: usize = 1 << 20;
const VERSIONS_DURATION_MAX: Duration = Duration::from_secs(5);

/// The broker's decoder for keys. The program must implement [`SCHEMA_CHILD`](crate::SCHEMA_CHILD).
#[derive(Debug)]
pub struct Keys;

impl KeyDecoder for Keys {
    fn decode<'a>(
        &'a self,
        registry: &'a OwnRegistry,
        topic: &'a str,
        keys: &'a [EncodedKey],
        arrived: BTreeSet<AwaitedSchema>,
    ) -> BoxFuture<'a, Result<Vec<KeyText>, String>> {
        let reader = Reader::Broker { owner: registry.owner_of(topic) };
        let registry = registry.clone();
        let keys = keys.to_vec();
        let work = move |decoding: &mut Decoding| -> Result<_, String> {
            refresh(decoding, &keys, arrived)?;
            Ok(texts(decoding, &keys))
        };
        Box::pin(async move { kept::decode(topic, reader, move || connect(registry), work).await? })
    }

    fn add_versions<'a>(
        &'a self,
        registry: &'a OwnRegistry,
        topic: &'a str,
        used: Vec<SchemaId>,
        versions: &'a mut Versions,
    ) -> LocalBoxFuture<'a, Result<(), String>> {
        let owner = registry.owner_of(topic);
        let reader = Reader::Broker { owner: owner.clone() };
        let registry = registry.clone();
        Box::pin(async move {
            let client = kept::decode(topic, reader, move || connect(registry), |it| it.client.clone()).await?;
            let added =
                add_key_versions(versions, &client, topic, used, |origin, it| crate::outline(&owner, origin, it));
            let added = tokio::time::timeout(VERSIONS_DURATION_MAX, added).await;
            added.or(Err("the schema registry or its parser does not answer in time"))?.map_err(|it| it.to_string())
        })
    }

    fn arrivals<'a>(
        &'a self,
        registry: &'a OwnRegistry,
        topic: &'a str,
        awaited: &'a [&'a BTreeSet<AwaitedSchema>],
    ) -> LocalBoxFuture<'a, Result<Vec<AwaitedSchema>, String>> {
        let reader = Reader::Broker { owner: registry.owner_of(topic) };
        let registry = registry.clone();
        Box::pin(async move {
            let client = kept::decode(topic, reader, move || connect(registry), |it| it.client.clone()).await?;
            arrivals::find(&client, topic, awaited).await
        })
    }
}

fn connect(registry: OwnRegistry) -> Result<Access, String> {
    let external = external_client(&registry.config()).transpose();
    let external = external.map_err(|why| format!("{YEOUL_CONSOLE_REGISTRY_URL}: {why}"))?;
    let client = external.unwrap_or_else(|| Client::through(Box::new(Own(registry))));
    Ok(Access { client, has_denied: Arc::default() })
}

fn frame_of(key: &EncodedKey) -> Option<Frame<'_>> {
    Frame::of(Part::Key, &key.bytes, std::iter::once((Part::Key.header().as_bytes(), key.header.as_deref())))
}

fn awaited_schema(decoding: &mut Decoding, frame: &Frame) -> Option<AwaitedSchema> {
    decoding.key_decoder().awaited_relation(frame).map(|relation| AwaitedSchema { relation, id: frame.id })
}

/// Fetches the arrived schemas that the cache lacks. The decoder alone would trust an old answer, or skip the request.
fn refresh(decoding: &mut Decoding, keys: &[EncodedKey], mut arrived: BTreeSet<AwaitedSchema>) -> Result<(), String> {
    for frame in keys.iter().filter_map(frame_of) {
        if let Some(schema) = awaited_schema(decoding, &frame)
            && arrived.remove(&schema)
        {
            Handle::current().block_on(decoding.key_decoder().fetch(&frame)).map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}

fn texts(decoding: &mut Decoding, keys: &[EncodedKey]) -> Vec<KeyText> {
    // `Decoding` expects a key and a value for each record.
    let frames: Vec<_> = keys.iter().flat_map(|key| [frame_of(key), None]).collect();
    let mut reader = columns::Reader::default();
    let mut texts = Vec::new();
    let mut text_bytes = 0;
    let began = Instant::now();

    for (index, frame) in frames.iter().enumerate().step_by(2) {
        let is_turn_over = text_bytes >= TURN_BYTES || began.elapsed() >= TURN_DURATION;
        if is_turn_over && !texts.is_empty() && !decoding.is_ready(index) {
            break;
        }

        // All records of a key need the same hash, whichever keys precede them.
        decoding.key_decoder().forget_longs();
        let value = decoding.field(&frames, index).and_then(|field| field.value.ok());
        let text = value.and_then(|value| reader.typed_key(&value, &[]).ok());
        text_bytes += text.as_ref().map_or(0, String::len);

        let awaited = frame.as_ref().and_then(|frame| awaited_schema(decoding, frame));
        let relation = frame.as_ref().and_then(|frame| decoding.key_decoder().relation(frame.id));
        texts.push(match (text.filter(|it| it.len() <= TEXT_BYTES_MAX).zip(relation), awaited) {
            (Some((text, relation)), _) => KeyText::Decoded(text, relation),
            (None, Some(schema)) if relation.is_some() => KeyText::MissingSubject(schema),
            (None, Some(schema)) => KeyText::MissingSchema(schema),
            (None, None) => KeyText::Plain,
        });
    }
    texts
}

struct Own(OwnRegistry);

#[registry::async_trait]
impl Proxy for Own {
    async fn get(&self, target: &str) -> Result<String, remote::Error> {
        if !self.0.exists() {
            return Err(remote::Error::Unknown(String::new()));
        }
        body_of(self.0.read(registry::Request::new("GET", target, "")).await)
    }
}

impl fmt::Debug for Own {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("Own")
    }
}

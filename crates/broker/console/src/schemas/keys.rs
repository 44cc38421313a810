//! Decodes keys for the index of the lookups, with the broker's own permissions. It needs no HTTP listener.

use std::fmt;
use std::sync::Arc;

use config::keys::broker::YEOUL_CONSOLE_REGISTRY_URL;
use formats::decoder::{Frame, Part};
use formats::remote::{self, Client, Proxy};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use registry::subject::source_topics;
use registry::wire::SchemaId;
use server::{EncodedKey, KeyDecoder, KeyText, OwnRegistry};
use tokio::runtime::Handle;

use super::access::{body_of, external_client};
use super::decoding::Decoding;
use super::kept::{self, Access, Reader};

/// A key of a few bytes can have a text of megabytes. No request can name that text, so the key counts as bytes.
const TEXT_BYTES_MAX: usize = 64 << 10;
/// The missing schemas that a lookup asks for at the same time.
const PARALLEL_IDS_MAX: usize = 8;

/// The broker's decoder for keys. The program must implement [`SCHEMA_CHILD`](crate::SCHEMA_CHILD).
#[derive(Debug)]
pub struct Keys;

impl KeyDecoder for Keys {
    fn decode<'a>(
        &'a self,
        registry: &'a OwnRegistry,
        topic: &'a str,
        keys: &'a [EncodedKey],
    ) -> BoxFuture<'a, Result<Vec<KeyText>, String>> {
        let registry = registry.clone();
        let keys = keys.to_vec();
        Box::pin(kept::decode(topic, Reader::Broker, move || connect(registry), move |it| texts(it, &keys)))
    }

    fn decode_late<'a>(
        &'a self,
        registry: &'a OwnRegistry,
        topic: &'a str,
        keys: Vec<EncodedKey>,
    ) -> BoxFuture<'a, Result<Option<(SchemaId, KeyText)>, String>> {
        let registry = registry.clone();
        let name = topic.to_owned();
        let late =
            kept::decode(topic, Reader::Broker, move || connect(registry), move |it| late_text(it, &name, &keys));
        Box::pin(late.map(|result| result.unwrap_or_else(Err)))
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

fn texts(decoding: &mut Decoding, keys: &[EncodedKey]) -> Vec<KeyText> {
    let frames: Vec<_> = keys.iter().flat_map(|key| [frame_of(key), None]).collect();
    let mut reader = columns::Reader::default();
    let mut texts = Vec::new();
    for (index, frame) in frames.iter().enumerate().step_by(2) {
        let value = decoding.field(&frames, index).and_then(|field| field.value.ok());
        let text = value.and_then(|value| reader.typed_key(&value, &[]).ok());
        texts.push(match (text.filter(|it| it.len() <= TEXT_BYTES_MAX), frame) {
            (Some(text), _) => KeyText::Decoded(text),
            (None, Some(frame)) if !decoding.knows_key_schema(frame.id) => KeyText::MissingSchema,
            (None, _) => KeyText::Plain,
        });
    }
    texts
}

fn late_text(decoding: &mut Decoding, topic: &str, keys: &[EncodedKey]) -> Result<Option<(SchemaId, KeyText)>, String> {
    let found = Handle::current().block_on(key_with_schema(&decoding.client, topic, keys));
    let Some((key, frame)) = found.map_err(|error| error.to_string())? else { return Ok(None) };
    decoding.fetch_key_schema(&frame)?;
    Ok(texts(decoding, std::slice::from_ref(key)).pop().map(|text| (frame.id, text)))
}

async fn key_with_schema<'a>(
    client: &Client,
    topic: &str,
    keys: &'a [EncodedKey],
) -> Result<Option<(&'a EncodedKey, Frame<'a>)>, remote::Error> {
    let mut candidates: Vec<_> = keys.iter().filter_map(|key| frame_of(key).map(|frame| (key, frame))).collect();
    // Numbers and random bytes resemble many ids, and each id costs two requests.
    if candidates.len() > PARALLEL_IDS_MAX && !may_have_key_subject(client, topic).await? {
        candidates.retain(|(_, frame)| frame.is_plausible());
    }
    let subject = Part::Key.subject(topic);
    let mut answers = stream::iter(candidates)
        .map(|(key, frame)| client.schema(frame.id, &subject).map(move |answer| (key, frame, answer)))
        .buffered(PARALLEL_IDS_MAX);
    while let Some((key, frame, answer)) = answers.next().await {
        match answer {
            Ok(_) => return Ok(Some((key, frame))),
            Err(error @ remote::Error::Unavailable(_)) => return Err(error),
            Err(_) => {}
        }
    }
    Ok(None)
}

/// Without such a subject, a key of 8 bytes is always a number. See [`Frame::claim`].
async fn may_have_key_subject(client: &Client, topic: &str) -> Result<bool, remote::Error> {
    for name in std::iter::once(topic).chain(source_topics(topic)) {
        if client.has_subject(&Part::Key.subject(name)).await? {
            return Ok(true);
        }
    }
    Ok(!client.record_subjects(topic).await?.is_empty())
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

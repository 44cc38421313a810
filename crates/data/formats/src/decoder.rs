//! Finds the schemas of a topic's keys or values, for all readers.
//!
//! A zero byte does not prove a schema id: a big-endian `long` between 2^24 and 2^25 starts with the id 1.
//! [`Frame::claim`] therefore also looks at the subjects of the schema.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use columns::outline::Owner;
use registry::Source;
use registry::subject::{Relation, names_record_of, source_topics};
use registry::wire::{self, SchemaId};
use tokio::time::Instant;

use crate::remote::{Client, Error, RegisteredSchema};
use crate::{Origin, Schema};

/// The limits of a decoder's cache. The bytes are those of the texts.
const ENTRIES_MAX: usize = 4096;
const CACHED_BYTES_MAX: usize = 16 << 20;
/// How long a decoder remembers that the registry lacks a schema.
const MISS_AGE_MAX: Duration = Duration::from_secs(10);
/// Binary data can resemble millions of ids. In a topic without schemas, a decoder looks up this many, and then none
/// for [`MISS_AGE_MAX`].
const MISSES_MAX: usize = 100;
/// A reader of a topic without schemas waits only this long for the registry.
const SUBJECT_PATIENCE: Duration = Duration::from_secs(2);

/// The key or the value of a record. It displays as `key` or `value`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// Returns the subject that serializers use by default.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{self}")
    }

    /// Returns the relation of a schema with these subjects, which have no context.
    pub fn relation(self, topic: &str, subjects: &[String]) -> Relation {
        let is_of_source = |subject: &str| source_topics(topic).any(|source| self.subject(source) == subject);
        let is_similar = |subject: &String| is_of_source(subject) || names_record_of(subject, topic);
        if subjects.contains(&self.subject(topic)) {
            Relation::Own
        } else if subjects.iter().any(is_similar) {
            Relation::Similar
        } else if !subjects.is_empty() && subjects.iter().all(|it| it.ends_with("-value")) {
            Relation::OnlyValues
        } else {
            Relation::Foreign
        }
    }

    /// Returns the name of the header that can hold the schema id.
    pub fn header(self) -> &'static str {
        if self == Part::Key { wire::KEY_HEADER } else { wire::VALUE_HEADER }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(if *self == Part::Key { "key" } else { "value" })
    }
}

/// A key or a value that seems to name a schema.
pub struct Frame<'a> {
    /// The schema.
    pub id: SchemaId,
    /// The bytes to decode.
    pub payload: Cow<'a, [u8]>,
    part: Part,
    /// Whether a header or the user says that the id is one.
    is_certain: bool,
}

/// Whether a schema has written a key or a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// Yes. If decoding fails, the record is invalid.
    Certain,
    /// Only if decoding succeeds.
    Possible,
    /// No.
    None,
}

impl<'a> Frame<'a> {
    /// Reads the id from the record's header, or else from the start of `bytes`.
    pub fn of<'h>(
        part: Part,
        bytes: &'a [u8],
        headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)>,
    ) -> Option<Frame<'a>> {
        let name = part.header();
        let header = headers.filter(|(key, _)| *key == name.as_bytes()).last().and_then(|(_, value)| value);
        let (id, payload) = wire::read(header, bytes)?;
        (id > SchemaId::Number(0)).then_some(Frame { id, payload, part, is_certain: header.is_some() })
    }

    /// Rules out that the bytes only resemble an id.
    pub fn certain(self) -> Frame<'a> {
        Frame { is_certain: true, ..self }
    }

    /// Decides with the subjects that contain the schema.
    pub fn claim(&self, topic: &str, subjects: &[String]) -> Claim {
        self.claim_as(self.part.relation(topic, subjects))
    }

    fn claim_as(&self, relation: Relation) -> Claim {
        match relation {
            _ if self.is_certain || matches!(self.id, SchemaId::Guid(_)) => Claim::Certain,
            Relation::Own => Claim::Certain,
            Relation::OnlyValues if self.part == Part::Key => Claim::None,
            Relation::Foreign if self.part == Part::Key && self.fits_long() => Claim::None,
            _ => Claim::Possible,
        }
    }

    /// Whether the bytes have the size of a `long`.
    fn fits_long(&self) -> bool {
        !self.is_certain && matches!(self.id, SchemaId::Number(_)) && self.payload.len() == 3
    }

    /// Whether the bytes suggest a schema even if no registry confirms it.
    /// Registries count their ids from 1 or from 100,001.
    pub fn is_plausible(&self) -> bool {
        self.is_certain || (self.id < SchemaId::Number(1 << 24) && (self.part == Part::Value || !self.fits_long()))
    }

    /// Like [`Frame::is_plausible`], but without the common uses of numbers.
    pub fn is_likely(&self) -> bool {
        self.is_certain || (self.is_plausible() && self.part == Part::Value && !self.fits_long())
    }
}

pub(crate) fn owner(relation: Relation) -> Owner {
    match relation {
        Relation::Own => Owner::Topic,
        Relation::OnlyValues => Owner::OtherTopics,
        Relation::Similar | Relation::Foreign => Owner::Unknown,
    }
}

/// Whether a schema with these subjects belongs only to other topics, although `topic` has a subject.
/// An outage gives false.
pub async fn is_misplaced(client: &Client, topic: &str, part: Part, subjects: &[String]) -> bool {
    let names_topics = !subjects.is_empty() && subjects.iter().all(|it| registry::topic_of(it) != it);
    if !names_topics || matches!(part.relation(topic, subjects), Relation::Own | Relation::Similar) {
        return false;
    }
    // The topic's subject can be an alias of one of these.
    let subject = part.subject(topic);
    let Ok(latest) = client.latest(&subject).await else { return false };
    let own = client.schema(SchemaId::Number(latest), &subject).await;
    own.is_ok_and(|own| !own.subjects.iter().any(|it| subjects.contains(it)))
}

/// The result for a key or a value.
#[derive(Debug, PartialEq, Eq)]
pub enum Decoded<T> {
    /// It has no schema.
    Plain,
    /// It probably has a schema of another registry. Treat it as plain, and show the reason once.
    Unknown(String),
    /// The topic uses this registry, but the schema is missing or invalid, or it does not match the bytes.
    Invalid(String),
    /// The result of decoding.
    Value(T),
}

/// The registry is unreachable or denies access. This says nothing about the record, so a reader must fail or wait.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(pub String);

/// The subjects of `TopicRecordNameStrategy` count only for values, because they do not name their part.
async fn has_live_subject(client: &Client, topic: &str, part: Part) -> bool {
    match client.latest(&part.subject(topic)).await {
        Err(Error::Unknown(_)) if part == Part::Value => {
            client.record_subjects(topic).await.is_ok_and(|it| !it.is_empty())
        }
        latest => latest.is_ok(),
    }
}

enum Entry<S> {
    Found(Relation, Result<Arc<S>, String>),
    Missing { why: String, is_denied: bool, poll: u64, until: Instant },
}

/// Decodes the keys or the values of one topic, with a bounded cache of schemas.
pub struct Decoder<S = Schema> {
    client: Client,
    topic: String,
    part: Part,
    parse: fn(Source, Origin) -> Result<S, String>,
    entries: HashMap<SchemaId, Entry<S>>,
    /// The entries of which [`is_misplaced`] is true.
    misplaced: HashSet<SchemaId>,
    cached_bytes: usize,
    /// Whether the topic has a subject, or a schema has decoded a record.
    uses_registry: bool,
    /// Whether the topic's subject has a version that is not deleted. `None` before the lookup.
    has_live_subject: Option<bool>,
    /// Whether 8 bytes have turned out to have no schema.
    has_longs: bool,
    /// Whether a plausible id gets a lookup despite [`MISSES_MAX`]. Its miss ends that.
    may_exceed_misses: bool,
    poll: u64,
    misses: usize,
    misses_until: Instant,
}

impl Decoder {
    /// Creates a decoder that parses schemas in this process.
    pub fn new(client: Client, topic: &str, part: Part) -> Decoder {
        Decoder::with(client, topic, part, |source, origin| Ok(Schema::parse(&source)?.with_origin(origin)))
    }
}

impl<S> Decoder<S> {
    /// Creates a decoder that caches the results of `parse`.
    pub fn with(client: Client, topic: &str, part: Part, parse: fn(Source, Origin) -> Result<S, String>) -> Decoder<S> {
        Decoder {
            client,
            topic: topic.to_owned(),
            part,
            parse,
            entries: HashMap::new(),
            misplaced: HashSet::new(),
            cached_bytes: 0,
            uses_registry: false,
            has_live_subject: None,
            has_longs: false,
            may_exceed_misses: false,
            poll: 0,
            misses: 0,
            misses_until: Instant::now(),
        }
    }

    /// Calls `read` with the schema and the payload, if the bytes have a schema.
    /// It waits only for a schema that is not cached.
    pub async fn decode<'h, T>(
        &mut self,
        bytes: &[u8],
        headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)>,
        read: impl FnOnce(&Arc<S>, &[u8]) -> Result<T, String>,
    ) -> Result<Decoded<T>, Unavailable> {
        let Some(frame) = Frame::of(self.part, bytes, headers) else { return Ok(Decoded::Plain) };
        if self.lacks(&frame) {
            Box::pin(self.fetch(&frame)).await?;
        }
        Ok(self.read(&frame, read))
    }

    /// Call this when newer records arrive. They can use a schema that was missing a moment ago.
    pub fn next_poll(&mut self) {
        self.poll += 1;
    }

    /// Like [`Decoder::next_poll`], for the records of another request. Earlier bytes must not make them look plain.
    pub fn next_request(&mut self) {
        self.next_poll();
        self.forget_longs();
        self.may_exceed_misses = true;
    }

    /// Ensures that earlier numbers do not make the next 8 bytes look plain.
    pub fn forget_longs(&mut self) {
        self.has_longs = false;
    }

    /// Returns the relation that the schema must reach before an undecoded frame gets another chance.
    pub fn awaited_relation(&self, frame: &Frame) -> Option<Relation> {
        let is_tried = |relation: &Relation| frame.claim_as(*relation) != Claim::None;
        match self.entries.get(&frame.id) {
            // The topic's subject can give the number another schema, in another context.
            Some(Entry::Found(relation, _)) if is_tried(relation) => {
                (*relation < Relation::Own && matches!(frame.id, SchemaId::Number(_))).then_some(Relation::Own)
            }
            _ => [Relation::OnlyValues, Relation::Foreign, Relation::Similar].into_iter().find(is_tried),
        }
    }

    /// Whether [`Decoder::read`] needs a [`Decoder::fetch`] first.
    pub fn lacks(&self, frame: &Frame) -> bool {
        match self.entries.get(&frame.id) {
            Some(Entry::Found(..)) => false,
            Some(Entry::Missing { is_denied, poll, until, .. }) => {
                *until < Instant::now() || ((*is_denied || *poll < self.poll) && self.expects_schema(frame))
            }
            None if self.may_exceed_misses && frame.is_plausible() => true,
            None => {
                self.uses_registry || frame.is_certain || self.misses < MISSES_MAX || self.misses_until < Instant::now()
            }
        }
    }

    /// Returns the relation of a schema in the cache. The schema can be invalid.
    pub fn relation(&self, id: SchemaId) -> Option<Relation> {
        match self.entries.get(&id)? {
            Entry::Found(relation, _) => Some(*relation),
            Entry::Missing { .. } => None,
        }
    }

    /// Whether bytes that fail to decode are [`Decoded::Invalid`]. Once true, it stays true.
    pub fn uses_registry(&self) -> bool {
        self.uses_registry
    }

    /// Whether the topic's consumers need a schema id, by its subject or by earlier records. Only the first call asks
    /// the registry, and an outage counts as no subject.
    pub async fn has_schema(&mut self) -> bool {
        if !self.uses_registry && self.has_live_subject.is_none() {
            let client = self.client.clone().retrying(Duration::ZERO);
            let lookup = Box::pin(has_live_subject(&client, &self.topic, self.part));
            self.has_live_subject = Some(tokio::time::timeout(SUBJECT_PATIENCE, lookup).await.unwrap_or(false));
        }
        self.uses_registry || self.has_live_subject == Some(true)
    }

    /// Returns [`is_misplaced`] for a schema that the decoder has just used.
    pub fn is_misplaced(&self, id: SchemaId) -> bool {
        self.misplaced.contains(&id)
    }

    fn expects_schema(&self, frame: &Frame) -> bool {
        self.uses_registry || frame.is_likely()
    }

    /// Looks up the schema of a frame. This can remove all other schemas from the cache.
    pub async fn fetch(&mut self, frame: &Frame<'_>) -> Result<(), Unavailable> {
        let (entry, bytes) = match self.client.schema(frame.id, &self.part.subject(&self.topic)).await {
            Ok(RegisteredSchema { source, subjects, .. }) => {
                let bytes = source.references.iter().fold(source.text.len(), |sum, (_, text)| sum + text.len());
                let relation = self.part.relation(&self.topic, &subjects);
                if is_misplaced(&self.client, &self.topic, self.part, &subjects).await {
                    self.misplaced.insert(frame.id);
                }
                let origin = Origin { id: frame.id, owner: owner(relation) };
                (Entry::Found(relation, (self.parse)(source, origin).map(Arc::new)), bytes)
            }
            Err(Error::Unavailable(why)) => return Err(Unavailable(why)),
            Err(error) => (self.miss(frame, error).await?, 0),
        };

        if self.entries.len() >= ENTRIES_MAX || self.cached_bytes + bytes > CACHED_BYTES_MAX {
            self.entries = HashMap::new();
            self.cached_bytes = 0;
            self.misplaced.retain(|id| *id == frame.id);
        }
        self.cached_bytes += bytes;
        self.entries.insert(frame.id, entry);
        Ok(())
    }

    async fn miss(&mut self, frame: &Frame<'_>, error: Error) -> Result<Entry<S>, Unavailable> {
        self.may_exceed_misses &= !frame.is_plausible();
        if !self.uses_registry {
            let has_subject = self.client.has_subject(&self.part.subject(&self.topic)).await;
            self.uses_registry = has_subject.map_err(|error| Unavailable(error.to_string()))?;
        }

        // A number can resemble the id of another tenant's schema. That must not stop the reader.
        let why = error.to_string();
        let is_denied = matches!(error, Error::Denied(_));
        if is_denied && self.expects_schema(frame) {
            return Err(Unavailable(why));
        }

        let until = Instant::now() + MISS_AGE_MAX;
        if self.misses_until < Instant::now() {
            self.misses = 0;
        }
        self.misses_until = until;
        let is_repeated =
            matches!(self.entries.get(&frame.id), Some(Entry::Missing { until, .. }) if *until >= Instant::now());
        self.misses += usize::from(!is_repeated);
        Ok(Entry::Missing { why, is_denied, poll: self.poll, until })
    }

    /// Like [`Decoder::decode`], but only with the cache.
    pub fn read<T>(&mut self, frame: &Frame, read: impl FnOnce(&Arc<S>, &[u8]) -> Result<T, String>) -> Decoded<T> {
        let (relation, schema) = match self.entries.get(&frame.id) {
            Some(Entry::Found(relation, schema)) => (*relation, schema),
            Some(Entry::Missing { why, .. }) => return self.undecoded(frame, why.clone()),
            None => return Decoded::Plain,
        };

        let id = frame.id;
        let claim = frame.claim_as(relation);
        if claim == Claim::None || (claim == Claim::Possible && self.has_longs && frame.fits_long()) {
            return Decoded::Plain;
        }

        let value = match schema {
            Ok(schema) => read(schema, &frame.payload).map_err(|why| format!("it does not match schema {id}: {why}")),
            Err(why) => Err(format!("schema {id} is invalid: {why}")),
        };
        self.uses_registry |= claim == Claim::Certain || (value.is_ok() && frame.is_likely());
        match value {
            Ok(value) => Decoded::Value(value),
            Err(why) => {
                let why = if self.uses_registry { why } else { self.client.with_advice(why) };
                self.undecoded(frame, why)
            }
        }
    }

    fn undecoded<T>(&mut self, frame: &Frame, why: String) -> Decoded<T> {
        if self.uses_registry {
            return Decoded::Invalid(why);
        }
        self.has_longs |= frame.fits_long();
        if frame.is_plausible() { Decoded::Unknown(why) } else { Decoded::Plain }
    }
}

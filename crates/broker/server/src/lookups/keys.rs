//! Turns the keys of records and of requests into the normal forms of `columns::key`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, Weak};

use columns::Reader;
use columns::key::{Readings, Selector, Spellings, Versions};
use config::BrokerConfig;
use futures::future::{BoxFuture, LocalBoxFuture};
use lookup::KeyHash;
use protocol::messages::{KeyForm, RoundKey};
use protocol::records::RecordRef;
use registry::subject::Relation;
use registry::wire::{KEY_HEADER, SchemaId};

use super::awaited::{Awaited, AwaitedSchema, arrivals};
use super::{Lookups, newest_metadata};
use crate::schemas;

/// A longer key counts as bytes. Its text can be 512 times as long, and would end the decoder at each attempt.
const DECODED_BYTES_MAX: usize = 16 << 10;
const NEEDS_SCHEMAS: &str = "the registry lacks the schemas of most keys. Name their registry in \
                             yeoul.console.registry.url, or give the key as hexadecimal bytes";

/// Decodes keys with a schema id, outside of the broker's process.
pub trait KeyDecoder: Debug + Send + Sync {
    /// Returns the results for the first keys, at least one, within seconds, and without blocking its thread.
    /// The error is an English reason, such as an unreachable registry. The broker then tries again.
    /// The registry has had the schemas of `arrived`, so no cache may deny them.
    fn decode<'a>(
        &'a self,
        registry: &'a OwnRegistry,
        topic: &'a str,
        keys: &'a [EncodedKey],
        arrived: BTreeSet<AwaitedSchema>,
    ) -> BoxFuture<'a, Result<Vec<KeyText>, String>>;

    /// Adds the `used` schemas and those of the topic's key subject, within seconds. A failure keeps the progress.
    fn add_versions<'a>(
        &'a self,
        registry: &'a OwnRegistry,
        topic: &'a str,
        used: Vec<SchemaId>,
        versions: &'a mut Versions,
    ) -> LocalBoxFuture<'a, Result<(), String>>;

    /// Returns awaited schemas that the registry has now, within seconds. The list is empty only if it has none.
    fn arrivals<'a>(
        &'a self,
        registry: &'a OwnRegistry,
        topic: &'a str,
        awaited: &'a [&'a BTreeSet<AwaitedSchema>],
    ) -> LocalBoxFuture<'a, Result<Vec<AwaitedSchema>, String>>;
}

/// A key that seems to name a schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EncodedKey {
    /// The whole key.
    pub bytes: Vec<u8>,
    /// The value of the record's last header `__key_schema_id`.
    pub header: Option<Vec<u8>>,
}

/// The meaning of an [`EncodedKey`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyText {
    /// The result of [`Reader::typed_key`].
    /// The relation is that of its schema.
    Decoded(String, Relation),
    /// No schema has written the key, so it counts as bytes.
    Plain,
    /// The key counts as bytes until the registry has its schema.
    MissingSchema(AwaitedSchema),
    /// The registry has the id. The key counts as bytes until the id has a closer subject.
    MissingSubject(AwaitedSchema),
}

/// The cluster's schema registry, without a check of permissions.
#[derive(Clone)]
pub struct OwnRegistry {
    lookups: Weak<Lookups>,
    config: Arc<BrokerConfig>,
}

impl OwnRegistry {
    pub(super) fn of(lookups: &Arc<Lookups>) -> OwnRegistry {
        OwnRegistry { lookups: Arc::downgrade(lookups), config: lookups.node.config() }
    }

    /// Returns the broker's settings, which can name another registry.
    pub fn config(&self) -> Arc<BrokerConfig> {
        Arc::clone(&self.config)
    }

    /// Whether this broker has `yeoul.registry.listener`, or the cluster has the topic `_schemas`.
    pub fn exists(&self) -> bool {
        let has_topic = |it: Arc<Lookups>| it.node.quorum.image().image.topics.by_name(registry::TOPIC).is_some();
        self.config.monitoring.registry_listener.is_some() || self.lookups.upgrade().is_some_and(has_topic)
    }

    /// Returns the name of the share in which the decoding of a topic's keys counts.
    pub fn owner_of(&self, topic: &str) -> String {
        self.lookups.upgrade().map(|lookups| super::pools::owner(&lookups.node, topic)).unwrap_or_default()
    }

    /// Answers a request that changes nothing. A status from 500 on means that the state is unknown.
    pub async fn read(&self, request: registry::Request) -> registry::Response {
        match self.lookups.upgrade() {
            Some(lookups) => schemas::read_as_broker(&lookups.schemas, &request).await,
            None => registry::Response::error(503, "The broker has stopped"),
        }
    }
}

impl EncodedKey {
    pub(super) fn of_record(record: &RecordRef<'_>) -> Option<EncodedKey> {
        let header = record.headers().flatten().filter(|(name, _)| *name == KEY_HEADER.as_bytes()).last();
        EncodedKey::of(record.key?, header.and_then(|(_, value)| value))
    }

    fn of(bytes: &[u8], header: Option<&[u8]>) -> Option<EncodedKey> {
        if bytes.len() + header.map_or(0, <[u8]>::len) > DECODED_BYTES_MAX {
            return None;
        }
        schema_id(bytes, header).map(|_| EncodedKey { bytes: bytes.to_vec(), header: header.map(<[u8]>::to_vec) })
    }
}

fn schema_id(bytes: &[u8], header: Option<&[u8]>) -> Option<SchemaId> {
    SchemaId::split(header.unwrap_or(bytes)).map(|(id, _)| id).filter(|id| *id > SchemaId::Number(0))
}

/// Hashes the keys of one topic.
#[derive(Default)]
pub(super) struct Keys {
    pub(super) topic: Arc<str>,
    pub(super) secret: [u8; 16],
    reader: Reader,
    spellings: Spellings,
    /// The number of used schemas when the registry last supplied their versions.
    described_schemas: usize,
    /// Whether a key had its schema id in a header. Its bytes alone then do not identify it.
    pub(super) has_header_ids: bool,
    /// The schemas with which a key has become a text, and the closest relation that each has had.
    used_schemas: BTreeMap<Option<SchemaId>, Relation>,
    /// Whether the registry has lost such a schema or relation. The records of a key then have different hashes.
    pub(super) has_lost_schema: bool,
    /// The schemas whose arrival has discarded indexes. The next indexes must not miss them again.
    arrived: BTreeSet<AwaitedSchema>,
    counts: KeyCounts,
}

impl Keys {
    pub(super) fn new(topic: &Arc<str>, random: &dyn host::Random) -> Keys {
        let mut keys = Keys { topic: Arc::clone(topic), ..Keys::default() };
        random.fill(&mut keys.secret);
        keys
    }

    /// Forgets the keys of discarded indexes.
    pub(super) fn clear(&mut self) {
        let arrived = std::mem::take(&mut self.arrived);
        *self = Keys { topic: Arc::clone(&self.topic), secret: self.secret, arrived, ..Keys::default() };
    }

    /// Returns whether an awaited schema has arrived before this call. Blocks.
    pub(super) fn note_arrivals(&mut self, lookups: &Arc<Lookups>, awaited: Vec<&mut Awaited>) -> Result<bool, String> {
        let arrived = tasks::block_on(unless_stopping(lookups, arrivals(lookups, &self.topic, awaited)))?;
        let arrived = arrived.map_err(|why| format!("a key may need its schema: {why}"))?;
        self.arrived.extend(&arrived);
        Ok(!arrived.is_empty())
    }

    /// Fails if the hashes would miss the key's records. Can block on the decoder.
    pub(super) fn hash_forms(&mut self, lookups: &Arc<Lookups>, key: &RoundKey) -> Result<Vec<KeyHash>, String> {
        if self.counts.needs_missing_schemas(key) {
            return Err(NEEDS_SCHEMAS.to_owned());
        }
        // The asking broker has found no text for these bytes, so their schema may be gone.
        if let [form] = &key.forms[..]
            && self.used_schemas.contains_key(&schema_id(&form.text, None))
        {
            return self.hash_encoded(lookups, EncodedKey::of(&form.text, None).as_slice(), &mut Awaited::default());
        }
        Ok(self.hash_literally(key))
    }

    /// Returns the hashes of the forms themselves, without other readings.
    pub(super) fn hash_literally(&self, key: &RoundKey) -> Vec<KeyHash> {
        key.forms.iter().map(|form| self.hash_normal(&form.text)).collect()
    }

    /// Returns the hash of a key that has its normal form.
    pub(super) fn hash_normal(&self, key: &[u8]) -> KeyHash {
        KeyHash::new(&self.secret, key)
    }

    /// Returns the memory that counts for the budget. Trees need several times the size of their JSON.
    pub(super) fn bytes(&self) -> usize {
        8 * self.spellings.versions.bytes()
    }

    /// Returns the hashes of the likely and of the doubtful [`Spellings::readings`]. Can block on the decoder.
    pub(super) fn hash_readings(
        &mut self,
        lookups: &Arc<Lookups>,
        key: &RoundKey,
    ) -> Result<(Vec<KeyHash>, Vec<KeyHash>), String> {
        let mut likely = Vec::new();
        let mut doubtful = Vec::new();
        for form in &key.forms {
            self.update_versions(lookups, &form.text)?;
            let readings = if form.is_exact {
                // The bytes are the user's answer to a doubt.
                Readings { doubtful: Vec::new(), ..self.spellings.versions.readings(&form.text).unwrap_or_default() }
            } else {
                self.spellings.readings(&form.text).map_err(|why| format!("{why}. Use --key-hex or key_hex"))?
            };
            let mut hash = |bytes: Vec<u8>| KeyHash::new(&self.secret, &self.reader.normal_key(&bytes));
            likely.extend(readings.likely.into_iter().map(&mut hash));
            doubtful.extend(readings.doubtful.into_iter().map(&mut hash));
        }
        Ok((likely, doubtful))
    }

    /// The records alone do not suffice, because the request can have a version that only other leaders have seen.
    fn update_versions(&mut self, lookups: &Arc<Lookups>, normal: &[u8]) -> Result<(), String> {
        let Some(decoder) = &lookups.decoder else { return Ok(()) };
        let versions = &mut self.spellings.versions;
        let is_current = self.described_schemas == self.used_schemas.len() && !versions.is_surprised_by(normal);
        if is_current || !normal.starts_with(b"{") {
            return Ok(());
        }

        let registry = OwnRegistry::of(lookups);
        let used = self.used_schemas.keys().flatten().copied().collect();
        let added =
            tasks::block_on(unless_stopping(lookups, decoder.add_versions(&registry, &self.topic, used, versions)))?;
        added.map_err(|why| format!("a key needs the versions of its schema: {why}"))?;
        self.described_schemas = self.used_schemas.len();
        Ok(())
    }

    pub(super) fn hash(&mut self, key: &[u8]) -> KeyHash {
        self.counts.all += 1;
        self.spellings.widths.add(key);
        KeyHash::new(&self.secret, &self.reader.normal_key(key))
    }

    /// Returns the hashes of the first keys, at least one. Blocks until the decoder has answered.
    pub(super) fn hash_encoded(
        &mut self,
        lookups: &Arc<Lookups>,
        keys: &[EncodedKey],
        awaited: &mut Awaited,
    ) -> Result<Vec<KeyHash>, String> {
        let texts = tasks::block_on(decode(lookups, &self.topic, keys, self.arrived.clone()))?;
        let hashes = keys.iter().zip(texts).map(|(key, text)| self.hash_text(key, text, awaited)).collect();
        if self.has_lost_schema { Err("a key schema was deleted, so the index loads again".into()) } else { Ok(hashes) }
    }

    fn hash_text(&mut self, key: &EncodedKey, text: KeyText, awaited: &mut Awaited) -> KeyHash {
        let id = schema_id(&key.bytes, key.header.as_deref());
        if let KeyText::Decoded(text, relation) = &text {
            let closest = self.used_schemas.entry(id).or_insert(*relation);
            *closest = Relation::max(*closest, *relation);
            self.has_header_ids |= key.header.is_some();
            return self.hash(text.as_bytes());
        }

        if matches!(text, KeyText::MissingSchema(_)) {
            self.counts.add_missing(id, key);
            self.has_lost_schema |= self.used_schemas.contains_key(&id);
        }
        if let KeyText::MissingSchema(schema) | KeyText::MissingSubject(schema) = text {
            self.has_lost_schema |= self.used_schemas.get(&id).is_some_and(|closest| *closest >= schema.relation);
            awaited.add(schema);
        }
        self.hash(&key.bytes)
    }
}

/// How many of the hashed keys seem to lack their schema.
#[derive(Default)]
struct KeyCounts {
    all: u64,
    /// The keys that probably lack it.
    unreadable: u64,
    /// The schema id of the last such key.
    unreadable_id: Option<SchemaId>,
    /// The keys that can also be a `long`.
    possible_longs: u64,
}

impl KeyCounts {
    fn add_missing(&mut self, id: Option<SchemaId>, key: &EncodedKey) {
        // Registries count from 1 or from 100,001.
        let is_plausible = id < Some(SchemaId::Number(1 << 24));
        let may_be_long = key.bytes.len() == 8 && id != self.unreadable_id;
        if key.header.is_some() || (is_plausible && !may_be_long) {
            self.unreadable += 1;
            self.unreadable_id = id;
        } else if is_plausible {
            self.possible_longs += 1;
        }
    }

    /// Whether the key is a text, although most keys have none. A few stray keys must not stop all lookups.
    fn needs_missing_schemas(&self, key: &RoundKey) -> bool {
        let mut texts = key.forms.iter().filter(|form| !form.is_exact).flat_map(|form| str::from_utf8(&form.text));
        if texts.any(|text| text.parse::<i64>().is_ok()) {
            return self.unreadable > self.all / 2;
        }
        let is_text = key.forms.iter().all(|form| !form.is_exact && schema_id(&form.text, None).is_none());
        is_text && self.unreadable + self.possible_longs > self.all / 2
    }
}

async fn decode(
    lookups: &Arc<Lookups>,
    topic: &str,
    keys: &[EncodedKey],
    arrived: BTreeSet<AwaitedSchema>,
) -> Result<Vec<KeyText>, String> {
    let (Some(decoder), [_, ..]) = (&lookups.decoder, keys) else { return Ok(vec![KeyText::Plain; keys.len()]) };
    let registry = OwnRegistry::of(lookups);
    match unless_stopping(lookups, decoder.decode(&registry, topic, keys, arrived)).await? {
        Ok(texts) if (1..=keys.len()).contains(&texts.len()) => Ok(texts),
        Ok(_) => Err("the decoder has skipped a key".to_owned()),
        Err(why) => Err(format!("a key needs its schema from the registry: {why}")),
    }
}

async fn unless_stopping<T>(lookups: &Lookups, work: impl Future<Output = T>) -> Result<T, String> {
    let mut stopping = lookups.node.stopping.clone();
    tokio::select! {
        biased;
        _ = stopping.wait_for(|stopping| *stopping) => Err("the broker is stopping".to_owned()),
        result = work => Ok(result),
    }
}

/// Returns the normal forms that the key of a request selects.
pub(super) async fn forms(lookups: &Arc<Lookups>, topic: &str, key: &[u8], is_text: bool) -> Result<RoundKey, String> {
    // A put writes only normal forms, so another spelling is another key.
    if newest_metadata(&lookups.node).image.configs.has_puts(topic) {
        let text = Reader::default().normal_key(key).into_owned().into();
        return Ok(RoundKey { forms: vec![KeyForm { is_exact: true, text }] });
    }

    let text = if is_text { str::from_utf8(key).ok() } else { None };
    let mut spellings = text.map_or_else(|| BTreeSet::from([key.to_vec()]), |it| Selector::new(it).literals);
    // The bytes of a large number can also be a schema id and another number.
    if text.is_none_or(|text| text.parse::<f64>().is_err()) {
        let encoded = Vec::from_iter(spellings.iter().filter_map(|bytes| EncodedKey::of(bytes, None)));
        for key in encoded.chunks(1) {
            if let Some(KeyText::Decoded(decoded, _)) = decode(lookups, topic, key, BTreeSet::new()).await?.pop() {
                spellings.insert(decoded.into_bytes());
            }
        }
    }

    let mut reader = Reader::default();
    let normal_forms = spellings.iter().map(|it| reader.normal_key(it).into_owned());
    Ok(RoundKey { forms: normal_forms.map(|it| KeyForm { is_exact: !is_text, text: it.into() }).collect() })
}

//! A key has other bytes under each schema id and in each envelope. The scans of a topic find these *encodings*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::erasure::{Kind, Selection};
use columns::key::{Members, Selector, members, object, wildcard};
use formats::Schema;
use formats::decoder::{Decoded, Decoder, Frame, Part};
use formats::remote::{Client, Error};
use protocol::Records;
use protocol::messages::FetchResponse;
use protocol::records::{Batches, Record, records};
use registry::wire::SchemaId;

use super::EraseArgs;
use super::text::WARNING;

/// Each encoding can need an entry for each partition.
const ENCODINGS_MAX: usize = 1000;
/// The limit for the objects that differ from the key only in defaults.
const VERSIONS_MAX: usize = 64;
/// Binary keys can resemble millions of schema ids.
const CHECKED_IDS_MAX: usize = 100;
/// The limit of the scan, which refuses a larger batch.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

const ONE_ID: &str = "the key seems to start with a schema id. Its records under other ids stay. \
    To select all of them, pass the text of `_key` in `yeoul sql` to --key.";
const UNDECODED: &str = "some keys seem to have a schema id, but no schema decodes them. Their records stay. \
    Add --schema-registry URL, or use --key-hex once for each schema id.";

/// The search for `--key` or `--key-hex` in one topic.
pub struct Key {
    topic: String,
    registry: Client,
    selector: Selector,
    /// Whether `--key` is an integer. Under a schema, its digits or its binary form can encode another key.
    is_integer: bool,
    /// Those of `--key`, if it is an object.
    members: Option<Members>,
    /// The bytes of the matching keys in the log, and under the registered schemas.
    found: BTreeSet<Bytes>,
    /// For the topic, and for each topic from which it has copies.
    /// Empty for `--key-hex`, which selects only its own bytes.
    decoders: Vec<Decoder>,
    /// The subject of each decoder.
    subjects: Vec<String>,
    reader: columns::Reader,
    /// The schemas of the readable keys, which can belong to any subject.
    schemas: BTreeMap<SchemaId, Arc<Schema>>,
    checked_ids: BTreeSet<SchemaId>,
    doubts: Doubts,
}

/// The findings of the last scan about the other keys.
#[derive(Default)]
struct Doubts {
    keys: u64,
    /// The keys that seem to belong to another registry.
    unknown: u64,
    has_invalid: bool,
    /// Why some registered schemas are unknown.
    registry_error: Option<Error>,
    /// The partition and the offset of the first key with more or fewer members.
    similar: Option<(i32, i64)>,
}

impl Key {
    /// Returns `None` if the flags select offsets.
    pub fn of(args: &EraseArgs, registry: &Client, topic: &str) -> Option<Key> {
        let mut selector = args.key.as_deref().map(Selector::new).unwrap_or_default();
        selector.literals.extend(args.key_hex.as_deref().map(Vec::from));
        // A broker finds the wildcard only in JSON, so a bare text needs its own entry.
        selector.literals.extend(selector.normal_forms.iter().cloned());
        let is_integer = selector.normal_forms.iter().any(|it| String::from_utf8_lossy(it).parse::<i64>().is_ok());
        (!selector.literals.is_empty()).then(|| Key {
            topic: topic.to_owned(),
            registry: registry.clone(),
            members: selector.normal_forms.iter().find_map(|it| members(it)).filter(|it| !it.is_empty()),
            selector,
            is_integer,
            found: BTreeSet::new(),
            decoders: args.key.iter().map(|_| Decoder::new(registry.clone(), topic, Part::Key)).collect(),
            subjects: args.key.iter().map(|_| Part::Key.subject(topic)).collect(),
            reader: Default::default(),
            schemas: BTreeMap::new(),
            checked_ids: BTreeSet::new(),
            doubts: Doubts::default(),
        })
    }

    /// Reads the keys as their source does, because a topic with copies has no subject.
    pub fn follow(&mut self, source: &Key) {
        self.found.extend(source.found.iter().cloned());
        self.selector.normal_forms.extend(source.selector.normal_forms.iter().cloned());
        if !self.decoders.is_empty() {
            self.decoders.push(Decoder::new(self.registry.clone(), &source.topic, Part::Key));
            self.subjects.push(Part::Key.subject(&source.topic));
        }
    }

    /// Returns the keys that the next scan selects.
    pub fn begin_scan(&mut self) -> BTreeSet<Bytes> {
        self.doubts = Doubts::default();
        let wildcards = self.selector.normal_forms.iter().map(|it| wildcard(it));
        let known = self.selector.literals.iter().cloned().chain(wildcards);
        known.map(Bytes::from).chain(self.found.iter().cloned()).collect()
    }

    /// Adds the encodings under all registered schemas, because removed records can have an id that no readable record
    /// has.
    pub async fn end_scan(&mut self, selection: &Selection) {
        if selection.records.iter().any(|it| it.kind == Kind::Unseen) {
            for (id, schema) in self.schemas.clone().iter() {
                self.add_encoded(*id, schema);
            }
            self.doubts.registry_error = self.add_registered().await.err();
        }
    }

    async fn add_registered(&mut self) -> Result<(), Error> {
        // A topic without schemas must not wait for the registry.
        let registry = self.registry.clone().retrying(Duration::ZERO);
        for subject in self.subjects.clone() {
            for id in registry.ids(&subject).await?.into_iter().map(SchemaId::Number) {
                let schema = Schema::parse(&registry.schema(id, &subject).await?.source).map_err(Error::Invalid)?;
                self.add_encoded(id, &schema);
            }
        }
        Ok(())
    }

    /// An encoder can round or convert a value. So the bytes count only if a scan would select them.
    fn add_encoded(&mut self, id: SchemaId, schema: &Schema) {
        let mut forms = self.selector.normal_forms.clone();
        forms.extend(self.members.iter().flat_map(|it| versions(schema, it)).map(|it| object(&it).into_bytes()));
        for payload in forms.iter().filter_map(|form| schema.encode_text(str::from_utf8(form).ok()?).ok()) {
            let Ok(text) = self.reader.typed_key(schema, &payload) else { continue };
            if forms.contains(&*self.reader.normal_key(text.as_bytes())) {
                self.found.insert(Bytes::from([id.prefix(), payload].concat()));
            }
        }
    }

    /// A scan that changes these numbers has selected with the wrong encodings.
    pub fn counts(&self) -> [usize; 3] {
        [self.found.len(), self.selector.normal_forms.len(), self.selector.literals.len()]
    }

    /// Returns why records of the key can stay.
    pub fn warnings(&self) -> Vec<String> {
        let similar = self.doubts.similar.map(|(partition, offset)| {
            format!(
                "a key with more or fewer fields stays, first at offset {offset} of partition {partition}. \
                 If it names the same thing, erase that text too."
            )
        });
        let is_undecoded = self.doubts.has_invalid || self.doubts.unknown > 0;
        let others = [self.has_schema_id().then_some(ONE_ID), is_undecoded.then_some(UNDECODED)];
        let unlisted = self.doubts.registry_error.as_ref().map(|why| {
            format!(
                "compacted records with an earlier schema id can stay. Repeat the command when this is solved: {why}"
            )
        });
        let all = others.into_iter().flatten().chain(similar.as_deref()).chain(unlisted.as_deref());
        all.map(|text| format!("{WARNING}in `{}`, {text}", self.topic)).collect()
    }

    /// Returns why the search says nothing about the topic.
    /// Of random bytes, only one key in 65,536 resembles a schema id.
    pub fn failure(&self) -> Option<String> {
        let lacks_registry = self.doubts.unknown * 100 > self.doubts.keys && !self.has_schema_id();
        lacks_registry.then(|| format!("Topic `{}`: {UNDECODED}", self.topic))
    }

    fn has_schema_id(&self) -> bool {
        let mut frames = self.selector.literals.iter().filter_map(|it| Frame::of(Part::Key, it, std::iter::empty()));
        frames.any(|frame| self.decoders.is_empty() || frame.is_plausible())
    }

    /// Adds the encodings in a response. It skips damaged batches, which the scan reports.
    pub async fn search(&mut self, response: &FetchResponse) -> Result<(), String> {
        if self.decoders.is_empty() {
            return Ok(());
        }
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let Records::Bytes(bytes) = &data.records else { continue };
            for (_, batch) in Batches::new(bytes).map_while(Result::ok).filter(|(header, _)| !header.is_control()) {
                let records = records(&bytes.slice_ref(batch), DECOMPRESSED_BYTES_MAX);
                for record in records.into_iter().flatten().map_while(Result::ok) {
                    self.compare(data.partition_index, &record).await?;
                }
            }
        }
        Ok(())
    }

    async fn compare(&mut self, partition: i32, record: &Record) -> Result<(), String> {
        let Some(key) = record.key.as_deref() else { return Ok(()) };
        if !self.is_integer && self.selector.literals.contains(key) {
            return Ok(());
        }
        self.doubts.keys += 1;
        let decoded = self.decode(key, record).await.map_err(|why| format!("{why}. --key-hex needs no registry"))?;
        if self.selector.literals.contains(key) {
            return Ok(());
        }
        let normal = self.reader.normal_key(decoded.as_deref().map_or(key, str::as_bytes));
        if self.selector.normal_forms.contains(&*normal) {
            self.found.insert(Bytes::copy_from_slice(key));
        } else if let Some(wanted) = &self.members
            && members(&normal).is_some_and(|other| includes(&other, wanted) || includes(wanted, &other))
        {
            self.doubts.similar.get_or_insert((partition, record.offset));
        }
        match self.found.len() + self.selector.normal_forms.len() {
            ..=ENCODINGS_MAX => Ok(()),
            _ => Err(format!("the key has more than {ENCODINGS_MAX} encodings. Select its records with --offsets")),
        }
    }

    /// Returns the text of a key with a schema. Fails if the registry is unreachable or denies the schema.
    async fn decode(&mut self, key: &[u8], record: &Record) -> Result<Option<String>, String> {
        let headers = record.headers.iter().map(|header| (&*header.key, header.value.as_deref()));
        let Some(frame) = Frame::of(Part::Key, key, headers.clone()) else { return Ok(None) };
        for decoder in &mut self.decoders {
            let read = |schema: &Arc<Schema>, bytes: &[u8]| {
                self.reader.typed_key(&**schema, bytes).map(|text| (schema.clone(), text))
            };
            match decoder.decode(key, headers.clone(), read).await.map_err(|error| error.0)? {
                Decoded::Value((schema, text)) => {
                    let is_new = self.schemas.insert(frame.id, schema.clone()).is_none();
                    if let Some(wanted) = self.members.as_ref().filter(|_| is_new) {
                        self.selector
                            .normal_forms
                            .extend(versions(&schema, wanted).iter().map(|it| object(it).into_bytes()));
                    }
                    if self.is_integer {
                        let id_of = |bytes: &[u8]| Frame::of(Part::Key, bytes, std::iter::empty()).map(|it| it.id);
                        self.selector.literals.retain(|it| it.as_slice() != key && id_of(it) != Some(frame.id));
                    }
                    return Ok(Some(text));
                }
                Decoded::Unknown(_) => self.doubts.unknown += 1,
                Decoded::Invalid(_) => self.doubts.has_invalid = true,
                Decoded::Plain => {}
            }
        }
        // A reader shows a denied key as bytes, but a user with more permissions can see the wanted text there.
        if frame.id < SchemaId::Number(1 << 24)
            && self.checked_ids.len() < CHECKED_IDS_MAX
            && self.checked_ids.insert(frame.id)
            && let Err(error @ Error::Denied(_)) = self.registry.schema(frame.id, &Part::Key.subject(&self.topic)).await
        {
            return Err(error.to_string());
        }
        Ok(None)
    }
}

fn includes(whole: &Members, part: &Members) -> bool {
    !part.is_empty() && part.iter().all(|(name, value)| whole.get(name) == Some(value))
}

/// Returns the objects that a consumer with this schema cannot tell from the wanted one, because it fills in the
/// defaults.
fn versions(schema: &Schema, wanted: &Members) -> Vec<Members> {
    let complete = |it: &Members| members(schema.to_json(&schema.encode(&object(it)).ok()?).ok()?.as_bytes());
    let Some(whole) = complete(wanted).filter(|whole| includes(whole, wanted)) else { return Vec::new() };
    let mut versions = vec![whole.clone()];
    for name in whole.keys() {
        for mut shorter in versions.clone() {
            shorter.remove(name);
            if versions.len() < VERSIONS_MAX && !shorter.is_empty() && complete(&shorter).as_ref() == Some(&whole) {
                versions.push(shorter);
            }
        }
    }
    versions
}

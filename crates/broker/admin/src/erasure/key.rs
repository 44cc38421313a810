//! A key has other bytes under each schema id and in each envelope. The scans of a topic find these *encodings*.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::reading::Batch;
use columns::key::{Likeness, Members, Readings, Selector, escape, members, wildcard};
use data_encoding::HEXLOWER;
use formats::Schema;
use formats::decoder::{Decoded, Decoder, Frame, Part};
use formats::remote::{Client, Error};
use formats::topic::{add_key_versions, outline};
use protocol::records::Record;
use registry::wire::SchemaId;

use super::notices::WARNING;
use super::{Kind, Selection, Wish};

/// Each encoding can need an entry for each partition.
const ENCODINGS_MAX: usize = 1000;
/// Binary keys can resemble millions of schema ids.
const CHECKED_IDS_MAX: usize = 100;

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
    /// The bytes of the matching keys in the log, and under the registered schemas, each with its text.
    found: BTreeMap<Bytes, Vec<u8>>,
    /// For the topic, and for each topic from which it has copies.
    /// Empty for `--key-hex`, which selects only its own bytes.
    decoders: Vec<Decoder>,
    /// The topic of each decoder.
    sources: Vec<String>,
    reader: columns::Reader,
    /// The schemas of the readable keys, which can belong to any subject.
    schemas: BTreeMap<SchemaId, Arc<Schema>>,
    checked_ids: BTreeSet<SchemaId>,
    /// What follows the schema id in the header of a key: the message indexes of Protobuf, or nothing.
    header_indexes: Option<Vec<u8>>,
    doubts: Doubts,
}

/// The findings of the last scan about the other keys.
#[derive(Default)]
struct Doubts {
    keys: u64,
    /// The decoded keys with their schema id in a header.
    header_ids: u64,
    /// The keys that seem to belong to another registry.
    unknown: u64,
    has_invalid: bool,
    /// A doubtful key that the removed records can have. No scan can find it there.
    unchecked: Option<Members>,
    /// Why some registered schemas are unknown.
    registry_error: Option<Error>,
    /// The partition and the offset of the first key with more or fewer members.
    similar: Option<(i32, i64)>,
    /// The text and the bytes of the last key that can also belong to somebody else.
    ambiguous: Option<(Vec<u8>, Vec<u8>)>,
}

impl Key {
    /// Returns `None` if the wish selects offsets.
    pub fn of(wish: &Wish, topic: &str) -> Option<Key> {
        let registry = wish.registry.as_ref()?;
        let mut selector = wish.key.as_deref().map(Selector::new).unwrap_or_default();
        selector.literals.extend(wish.key_hex.as_deref().map(Vec::from));
        // A broker finds the wildcard only in JSON, so a bare text needs its own entry.
        selector.literals.extend(selector.normal_forms.iter().cloned());
        if selector.literals.is_empty() {
            return None;
        }

        let is_integer = selector.normal_forms.iter().any(|it| String::from_utf8_lossy(it).parse::<i64>().is_ok());
        Some(Key {
            topic: topic.to_owned(),
            registry: registry.clone(),
            members: selector.normal_forms.iter().find_map(|it| members(it)).filter(|it| !it.is_empty()),
            selector,
            is_integer,
            found: BTreeMap::new(),
            decoders: wish.key.iter().map(|_| Decoder::new(registry.clone(), topic, Part::Key)).collect(),
            sources: wish.key.iter().map(|_| topic.to_owned()).collect(),
            reader: Default::default(),
            schemas: BTreeMap::new(),
            checked_ids: BTreeSet::new(),
            header_indexes: None,
            doubts: Doubts::default(),
        })
    }

    /// Reads the keys as their source does, because a topic with copies has no subject.
    pub fn follow(&mut self, source: &Key) {
        self.found.extend(source.found.clone());
        self.selector.normal_forms.extend(source.forms().cloned());
        if !self.decoders.is_empty() {
            self.decoders.push(Decoder::new(self.registry.clone(), &source.topic, Part::Key));
            self.sources.push(source.topic.clone());
        }
    }

    /// Returns the keys that the next scan selects.
    pub fn begin_scan(&mut self) -> BTreeSet<Bytes> {
        self.doubts = Doubts::default();
        let wildcards = self.forms().map(|it| wildcard(it));
        let bare = self.selector.literals.iter().chain(&self.selector.readings.likely);
        let bare = bare.filter(|it| !self.selector.is_lookalike(it)).cloned();
        bare.chain(wildcards).map(Bytes::from).chain(self.found.keys().cloned()).collect()
    }

    fn forms(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.selector
            .normal_forms
            .iter()
            .filter(|it| !self.selector.is_lookalike(it))
            .chain(&self.selector.readings.likely)
    }

    fn is_literal(&self, key: &[u8]) -> bool {
        self.selector.literals.contains(key) && !self.selector.is_lookalike(key)
    }

    /// Adds the encodings under all registered schemas, because removed records can have an id that no readable record
    /// has.
    pub async fn end_scan(&mut self, selection: &Selection) {
        let has_unseen = selection.records.iter().any(|it| it.kind == Kind::Unseen);
        if self.selector.is_object() && (has_unseen || !self.schemas.is_empty()) {
            self.doubts.registry_error = self.add_versions().await.err();
        }

        // Later keys and schemas can refute what the scan has assumed.
        self.found.retain(|_, text| self.selector.matches(text));
        self.doubts.ambiguous.take_if(|(text, _)| self.selector.compare(text) != Likeness::Doubtful);

        if has_unseen {
            self.doubts.unchecked = self.selector.readings.doubtful.iter().find_map(|it| members(it));
            for (id, schema) in self.schemas.clone().iter() {
                self.add_encoded(*id, schema);
            }
            if self.doubts.registry_error.is_none() {
                self.doubts.registry_error = self.add_registered().await.err();
            }
        }
    }

    /// A topic without schemas must not wait for the registry.
    fn impatient_registry(&self) -> Client {
        self.registry.clone().retrying(Duration::ZERO)
    }

    async fn add_versions(&mut self) -> Result<(), Error> {
        let registry = self.impatient_registry();
        for topic in &self.sources {
            let versions = &mut self.selector.spellings.versions;
            add_key_versions(versions, &registry, topic, Vec::new(), |origin, it| ready(Ok(outline(origin, &it))))
                .await?;
            self.selector.refresh();
        }
        Ok(())
    }

    async fn add_registered(&mut self) -> Result<(), Error> {
        let registry = self.impatient_registry();
        for subject in Vec::from_iter(self.sources.iter().map(|it| Part::Key.subject(it))) {
            for id in registry.ids(&subject).await?.into_iter().map(SchemaId::Number) {
                let schema = Schema::parse(&registry.schema(id, &subject).await?.source).map_err(Error::Invalid)?;
                self.add_encoded(id, &schema);
            }
        }
        Ok(())
    }

    /// An encoder can round or convert a value. So the bytes count only if a scan would select them.
    fn add_encoded(&mut self, id: SchemaId, schema: &Schema) {
        let forms = BTreeSet::from_iter(self.forms().cloned());
        for payload in forms.iter().filter_map(|form| schema.encode_text(str::from_utf8(form).ok()?).ok()) {
            let Ok(text) = self.reader.typed_key(schema, &payload) else { continue };
            if !forms.contains(&*self.reader.normal_key(text.as_bytes())) {
                continue;
            }

            if let Some(bare) = self.without_header(&payload) {
                self.found.insert(bare, text.clone().into_bytes());
            }
            self.found.insert(Bytes::from([id.prefix(), payload].concat()), text.into_bytes());
        }
    }

    /// Returns a key's bytes if all keys have their schema id in a header, and no schema reads them as another key.
    fn without_header(&mut self, payload: &[u8]) -> Option<Bytes> {
        let mut texts = self.schemas.values().filter_map(|it| self.reader.typed_key(&**it, payload).ok());
        if self.doubts.header_ids < self.doubts.keys || !texts.all(|it| self.selector.matches(it.as_bytes())) {
            return None;
        }
        payload.strip_prefix(self.header_indexes.as_deref()?).map(Bytes::copy_from_slice)
    }

    /// A scan that changes this state has selected with the wrong encodings.
    pub fn state(&self) -> (BTreeSet<Bytes>, Readings, usize) {
        (self.found.keys().cloned().collect(), self.selector.readings.clone(), self.selector.literals.len())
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
            format!("records with another schema id can stay. Repeat the command when this is solved: {why}")
        });
        let unchecked = self.doubts.unchecked.clone().map(|fields| {
            format!(
                "copies of removed records stay if their key has the fields {}. \
                 If such a key names the same thing, erase that text too.",
                escape(Vec::from_iter(fields.into_keys()).join(", ").as_bytes())
            )
        });

        let all = others.into_iter().chain([&similar, &unchecked, &unlisted].map(Option::as_deref)).flatten();
        all.map(|text| format!("{WARNING}in `{}`, {text}", self.topic)).collect()
    }

    /// Returns why the search says nothing about the topic.
    /// Of random bytes, only one key in 65,536 resembles a schema id.
    pub fn failure(&self) -> Option<String> {
        if let Some((_, bytes)) = &self.doubts.ambiguous {
            return Some(format!(
                "Topic `{}`: a key can be another spelling of this one, or belong to somebody else. Its records stay. \
                 To select them, use --key-hex {}.",
                self.topic,
                HEXLOWER.encode(bytes)
            ));
        }

        let lacks_registry = self.doubts.unknown * 100 > self.doubts.keys && !self.has_schema_id();
        lacks_registry.then(|| format!("Topic `{}`: {UNDECODED}", self.topic))
    }

    fn has_schema_id(&self) -> bool {
        let mut frames = self.selector.literals.iter().filter_map(|it| Frame::of(Part::Key, it, std::iter::empty()));
        frames.any(|frame| self.decoders.is_empty() || frame.is_plausible())
    }

    /// Adds the encodings in a batch. It skips damaged records, which the scan reports.
    pub async fn search(&mut self, batch: &Batch) -> Result<(), String> {
        if self.decoders.is_empty() || batch.header.is_control() {
            return Ok(());
        }

        for record in batch.records().into_iter().flatten().map_while(Result::ok) {
            self.compare(batch.partition, &record).await?;
        }
        Ok(())
    }

    async fn compare(&mut self, partition: i32, record: &Record) -> Result<(), String> {
        let Some(key) = record.key.as_deref() else { return Ok(()) };
        if !self.is_integer && self.is_literal(key) {
            self.selector.add_key(key);
            return Ok(());
        }

        self.doubts.keys += 1;
        let decoded = self.decode(key, record).await.map_err(|why| format!("{why}. --key-hex needs no registry"))?;
        let text = decoded.as_deref().map_or(key, str::as_bytes);
        self.selector.add_key(text);
        if self.is_literal(key) {
            return Ok(());
        }

        let likeness = self.selector.compare(text);
        if likeness == Likeness::Same {
            self.found.insert(Bytes::copy_from_slice(key), text.to_vec());
        } else if likeness == Likeness::Doubtful {
            self.doubts.ambiguous = Some((text.to_vec(), key.to_vec()));
        } else if let Some(wanted) = &self.members
            && members(&self.reader.normal_key(text))
                .is_some_and(|other| includes(&other, wanted) || includes(wanted, &other))
        {
            self.doubts.similar.get_or_insert((partition, record.offset));
        }

        if self.found.len() + self.selector.normal_forms.len() > ENCODINGS_MAX {
            return Err(format!("the key has more than {ENCODINGS_MAX} encodings. Select its records with --offsets"));
        }
        Ok(())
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
                    self.selector.add_schema(frame.id.to_string(), &*schema, &frame.payload);
                    self.schemas.insert(frame.id, schema);
                    if let Some(indexes) = frame.payload.strip_suffix(key) {
                        self.header_indexes = Some(indexes.to_vec());
                        self.doubts.header_ids += 1;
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

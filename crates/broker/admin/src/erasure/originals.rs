//! Recognizes the copies that Yeoul has made of selected records (pure).
//!
//! A skipped record keeps the key, the value and the timestamp of its original. A dead letter keeps the key and the
//! value, and its headers name the original's position. A topic with copies can also have those of other topics, and
//! records of its own. They must stay.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Uuid;
use protocol::records::{ALL_KEYS, Record, key_hash};

use super::{Kind, Selection};

/// A topic, a partition and an offset.
type Position = (String, i32, i64);
/// The hashes of a key and a value. Zero stands for null.
type Content = (Uuid, Uuid);

/// The facts that link a record to its original and to its copies.
#[derive(Clone, Debug)]
pub(super) struct Trace {
    pub content: Content,
    timestamp: i64,
    /// Whether the broker has replaced the producer's timestamp.
    pub has_append_time: bool,
    /// The position in the headers of a dead letter.
    pub origin: Option<Position>,
}

impl Trace {
    pub(super) fn of(record: &Record) -> Trace {
        let hash = |bytes: Option<&[u8]>| bytes.map_or(Uuid::ZERO, |bytes| key_hash(Uuid::ZERO, bytes));
        let content = (hash(record.key.as_deref()), hash(record.value.as_deref()));
        Trace { content, timestamp: record.timestamp, has_append_time: false, origin: origin(record) }
    }
}

fn origin(record: &Record) -> Option<Position> {
    let header = |name: &str| {
        let found = record.headers.iter().find(|header| header.key == name.as_bytes())?;
        str::from_utf8(found.value.as_deref()?).ok()
    };
    let partition = header("__dlq.errors.partition")?.parse().ok()?;
    let offset = header("__dlq.errors.offset")?.parse().ok()?;
    Some((header("__dlq.errors.topic")?.to_owned(), partition, offset))
}

/// Records whose copies can be recognized.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct KnownRecords {
    /// `None` for a record that its leader no longer has.
    positions: BTreeMap<Position, Option<Content>>,
    timestamps: BTreeMap<Content, BTreeSet<i64>>,
}

impl KnownRecords {
    fn add(&mut self, position: Position, trace: &Trace) {
        self.positions.insert(position, Some(trace.content));
        self.timestamps.entry(trace.content).or_default().insert(trace.timestamp);
    }

    fn add_all(&mut self, selection: &Selection) {
        for (&(partition, offset), trace) in &selection.traces {
            self.add((selection.topic.clone(), partition, offset), trace);
        }
    }

    fn has_original_of(&self, trace: &Trace) -> bool {
        let is_skipped = self.timestamps.get(&trace.content).is_some_and(|it| it.contains(&trace.timestamp));
        // After a topic was created again, the position has another record.
        let named = trace.origin.as_ref().and_then(|origin| self.positions.get(origin));
        is_skipped || named.is_some_and(|content| content.is_none_or(|content| content == trace.content))
    }
}

/// What a record in a topic with copies is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Copy,
    Foreign,
    Unknown,
}

/// How the originals were selected.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Scope {
    /// All records with a key. The scans for copies select that key too.
    Key { has_removed_records: bool },
    /// Single records. In a compacted topic, also the older values of these keys, up to a partition's offset.
    Offsets { older_values: BTreeMap<Uuid, BTreeMap<i32, i64>> },
}

/// The selected records of a topic, and their copies so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Originals {
    topic: String,
    /// The topic, and those that can have its copies.
    family: BTreeSet<String>,
    /// The topics whose dead letters can be copies of copies, or originals.
    relatives: BTreeSet<String>,
    scope: Scope,
    own: KnownRecords,
    foreign: KnownRecords,
}

impl Originals {
    /// Takes the records of a finished selection.
    pub fn new(source: &Selection, is_by_key: bool) -> Originals {
        let mut own = KnownRecords::default();
        let absent = source.records.iter().filter(|it| it.kind == Kind::NotInLog);
        for (partition, offset) in absent.map(|it| (it.entry.partition, it.entry.offset)).chain(source.missing.clone())
        {
            own.positions.insert((source.topic.clone(), partition, offset), None);
        }
        own.add_all(source);

        let mut older_values = BTreeMap::<_, BTreeMap<_, _>>::new();
        for entry in source.records.iter().map(|it| &it.entry).filter(|entry| !entry.key_hash.is_zero()) {
            if let Some(Trace { content: (key, _), .. }) = source.traces.get(&(entry.partition, entry.offset)) {
                older_values.entry(*key).or_default().insert(entry.partition, entry.offset);
            }
        }
        let has_removed_records = source.has_removed_records;
        let scope = if is_by_key { Scope::Key { has_removed_records } } else { Scope::Offsets { older_values } };

        let family = BTreeSet::from_iter(source.with_copy_topics().cloned());
        let relatives = family.iter().chain(&source.copy_sources).cloned().collect();
        Originals { topic: source.topic.clone(), family, relatives, scope, own, foreign: KnownRecords::default() }
    }

    /// Whether a scan for the copies of single records must select this record.
    pub(super) fn resembles(&self, trace: &Trace) -> bool {
        self.own.timestamps.contains_key(&trace.content) || self.own.has_original_of(trace) || self.has_older(trace)
    }

    fn has_older(&self, trace: &Trace) -> bool {
        matches!(&self.scope, Scope::Offsets { older_values } if older_values.contains_key(&trace.content.0))
    }

    /// Returns the further topics whose records Yeoul has copied into a topic.
    pub fn other_sources<'a>(&self, copies: &'a Selection) -> Vec<&'a String> {
        copies.copy_sources.iter().filter(|source| !self.family.contains(*source)).collect()
    }

    /// Notes records of such a topic. Their copies stay.
    pub fn add_foreign(&mut self, other: &Selection) {
        self.foreign.add_all(other);
    }

    /// Returns the partitions and offsets of the selected records that can be copies, without a proof.
    /// `topics` are those that exist.
    pub fn doubtful(&self, copies: &Selection, topics: &BTreeSet<String>) -> Vec<(i32, i64)> {
        let unknown = copies.traces.iter().filter(|(_, trace)| self.judge(trace, copies, topics) == Verdict::Unknown);
        unknown.map(|(place, _)| *place).collect()
    }

    /// Keeps only the proven copies in a selection, and notes them for the copies of copies.
    /// Returns false if the topic's table can have further copies, among the rows that its log has lost.
    pub fn narrow(&mut self, copies: &mut Selection, topics: &BTreeSet<String>) -> bool {
        let mut proven = BTreeSet::new();
        for (&(partition, offset), trace) in &copies.traces {
            let position = (copies.topic.clone(), partition, offset);
            // Copies can return to the topic of their originals.
            if self.own.positions.contains_key(&position) {
                continue;
            }
            match self.judge(trace, copies, topics) {
                Verdict::Copy => {
                    proven.insert((partition, offset));
                    self.own.add(position, trace);
                }
                Verdict::Foreign => self.foreign.add(position, trace),
                Verdict::Unknown => {}
            }
        }

        // An entry for a key covers all its records, whatever their origin.
        let covers_key = matches!(self.scope, Scope::Key { .. })
            && proven.len() == copies.traces.len()
            && self.other_sources(copies).is_empty();
        copies.records.retain(|it| match it.kind {
            Kind::Unseen => covers_key || it.entry.key_hash == ALL_KEYS,
            _ => proven.contains(&(it.entry.partition, it.entry.offset)),
        });
        covers_key || !copies.has_table || !copies.has_deleted_records()
    }

    /// Whether a topic is there for this topic's skipped records alone. Any other can have an application's records.
    fn has_only_own_skips(&self, copies: &Selection) -> bool {
        copies.topic == format!("{}.skipped", self.topic) && self.other_sources(copies).is_empty()
    }

    fn judge(&self, trace: &Trace, copies: &Selection, topics: &BTreeSet<String>) -> Verdict {
        if self.own.has_original_of(trace) {
            return Verdict::Copy;
        }
        if self.foreign.has_original_of(trace) {
            return Verdict::Foreign;
        }

        match (&trace.origin, &self.scope) {
            (Some((topic, ..)), Scope::Key { .. }) if *topic == self.topic => Verdict::Copy,
            (Some((topic, partition, offset)), Scope::Offsets { older_values }) if *topic == self.topic => {
                let newest = older_values.get(&trace.content.0).and_then(|it| it.get(partition));
                if newest.is_some_and(|newest| offset <= newest) { Verdict::Copy } else { Verdict::Foreign }
            }
            // A deleted topic can have passed the record on.
            (Some((topic, ..)), _) if topics.contains(topic) && !self.relatives.contains(topic) => Verdict::Foreign,
            // A skipped record outlives its original.
            (None, Scope::Key { has_removed_records: true }) if self.has_only_own_skips(copies) => Verdict::Copy,
            (None, Scope::Offsets { .. }) if !trace.has_append_time && !self.has_older(trace) => Verdict::Foreign,
            _ => Verdict::Unknown,
        }
    }
}

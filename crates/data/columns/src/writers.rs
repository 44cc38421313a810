//! The schemas that have written the rows of a topic.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};

use crate::outline::{Member, OUTLINE_BYTES_MAX, Outline, Owner, Record};
use crate::resolution::Resolution;

const WRITERS_MAX: usize = 1000;
pub(crate) const WARNINGS_MAX: usize = 20;

/// A schema. Its records have positions in [`Writers::members`], because versions share most fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Writer {
    pub owner: Owner,
    /// `None` above the limit, and if the id has named two schemas.
    pub records: Option<Vec<Record<usize>>>,
    /// The record for each type that rows have had.
    pub roots: BTreeMap<String, usize>,
}

/// The schemas of a [`Profile`](crate::Profile). Their size is limited.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Writers {
    pub(crate) by_id: BTreeMap<String, Writer>,
    pub(crate) members: Vec<Member>,
    bytes: usize,
    /// Whether the rows must equal a table that Debezium reads.
    #[serde(default)]
    pub(crate) is_database: bool,
    /// The top-level fields that may show a part of a schema outside the topic's subject.
    pub(crate) foreign_fields: BTreeSet<String>,
    #[serde(skip)]
    resolution: OnceLock<Arc<Resolution>>,
}

impl Writers {
    /// Whether no value has had a schema.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Whether further schemas may have written rows.
    pub fn is_full(&self) -> bool {
        self.by_id.len() >= WRITERS_MAX
    }

    /// Whether a value has named its schema by a GUID.
    pub fn has_guids(&self) -> bool {
        self.by_id.keys().any(|id| id.parse::<i32>().is_err())
    }

    /// Returns the ids and GUIDs that the topic's subject may lack.
    pub fn foreign_ids(&self) -> impl Iterator<Item = &str> {
        self.by_id.iter().filter(|(_, writer)| writer.owner != Owner::Topic).map(|(id, _)| id.as_str())
    }

    /// Returns what the rows of each schema get from the other schemas.
    /// The pointer stays the same until the schemas change.
    pub fn resolution(&self) -> &Arc<Resolution> {
        self.resolution.get_or_init(|| Arc::new(Resolution::of(self)))
    }

    /// Returns whether the schema or the type is new.
    pub(crate) fn add(&mut self, outline: &Outline) -> bool {
        let id = &outline.label.id;
        if !self.by_id.contains_key(id) && !self.is_full() {
            let records = self.store(&outline.records);
            self.by_id.insert(id.clone(), Writer { owner: outline.owner, records, roots: BTreeMap::new() });
        }

        let Some(writer) = self.by_id.get_mut(id) else { return false };
        // After a change of the registry, a default must not replace the real value of another schema with this id.
        let is_reused = writer.records.take_if(|known| !has_names(known, &self.members, &outline.records)).is_some();
        let is_new = writer.roots.insert(outline.label.name.clone(), outline.root).is_none();
        if is_new || is_reused {
            self.resolution.take();
        }
        is_new || is_reused
    }

    fn store(&mut self, records: &[Record]) -> Option<Vec<Record<usize>>> {
        let mut positions: HashMap<&Member, usize> = self.members.iter().zip(0..).collect();
        let mut stored = Vec::new();
        let mut added = Vec::new();
        for record in records {
            let members = record.members.iter().map(|member| {
                *positions.entry(member).or_insert_with(|| {
                    added.push(member.clone());
                    self.members.len() + added.len() - 1
                })
            });
            stored.push(Record {
                name: record.name.clone(),
                identities: record.identities.clone(),
                is_labeled: record.is_labeled,
                only_warns: record.only_warns,
                members: members.collect(),
            });
        }

        let bytes = self.bytes + serde_json::to_vec(&(&stored, &added)).ok()?.len();
        if bytes > OUTLINE_BYTES_MAX {
            return None;
        }
        self.bytes = bytes;
        self.members.extend(added);
        Some(stored)
    }

    /// Returns a sentence for each reason why rows can differ from what a consumer reads.
    pub fn warnings(&self) -> Vec<String> {
        let foreign = self.by_id.iter().filter(|(_, writer)| writer.owner == Owner::OtherTopics).map(|(id, _)| {
            format!(
                "schema {id} belongs only to other topics, so its columns are wrong if the producer uses another registry. \
                 In that case, set --schema-registry"
            )
        });
        self.resolution().warnings.iter().cloned().chain(foreign).take(WARNINGS_MAX).collect()
    }
}

fn has_names(known: &[Record<usize>], members: &[Member], records: &[Record]) -> bool {
    let known = known.iter().flat_map(|record| &record.members).map(|at| members.get(*at).map(|it| &it.name));
    known.eq(records.iter().flat_map(|record| &record.members).map(|it| Some(&it.name)))
}

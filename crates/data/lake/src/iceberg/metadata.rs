//! The metadata file of a table, with the lake's progress in the summary of each snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::partition::Specs;
use super::schema::Schema;
use crate::table::losses::Losses;

/// The property that marks [`Maintenance::External`].
const MAINTENANCE: &str = "yeoul.maintenance";

/// The program that merges a table's files, expires its snapshots and deletes unused files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Maintenance {
    #[default]
    Lake,
    External,
}

/// The variable part of a metadata file.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Metadata {
    pub table_uuid: String,
    pub location: String,
    pub last_updated_ms: i64,
    /// The highest field id that any schema has used or reserved.
    pub last_column_id: i32,
    /// It can belong to a foreign snapshot that was rolled back.
    pub last_sequence_number: i64,
    /// The last schema is the current schema. The list is never empty.
    pub schemas: Vec<Arc<Schema>>,
    #[serde(flatten)]
    pub specs: Specs,
    /// From old to new, with increasing timestamps. The last snapshot is the current snapshot.
    pub snapshots: Vec<Arc<Snapshot>>,
    pub properties: BTreeMap<String, String>,
}

impl Metadata {
    /// Parses a metadata file.
    pub fn decode(file: &[u8]) -> Option<Metadata> {
        serde_json::from_slice(file).ok().filter(|metadata: &Metadata| !metadata.schemas.is_empty())
    }

    pub fn schema(&self) -> &Arc<Schema> {
        self.schemas.last().expect("a table has a schema")
    }

    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshots.last().map(|snapshot| &**snapshot)
    }

    pub fn maintenance(&self) -> Maintenance {
        if self.properties.contains_key(MAINTENANCE) { Maintenance::External } else { Maintenance::Lake }
    }

    pub fn set_maintenance(&mut self, maintenance: Maintenance) {
        match maintenance {
            Maintenance::Lake => self.properties.remove(MAINTENANCE),
            Maintenance::External => self.properties.insert(MAINTENANCE.to_owned(), "external".to_owned()),
        };
    }

    /// Returns the content of the metadata file.
    pub fn to_json(&self) -> Value {
        let current = self.snapshot();
        let entry = |s: &Arc<Snapshot>| json!({"snapshot-id": s.snapshot_id, "timestamp-ms": s.timestamp_ms});
        let main = |current: &Snapshot| json!({"main": {"snapshot-id": current.snapshot_id, "type": "branch"}});
        let derived = [
            ("format-version", json!(2)),
            ("current-schema-id", json!(self.schema().id)),
            ("current-snapshot-id", json!(current.map_or(-1, |current| current.snapshot_id))),
            ("refs", current.map_or(json!({}), main)),
            ("snapshot-log", self.snapshots.iter().map(entry).collect()),
            ("metadata-log", json!([])),
            ("sort-orders", json!([{"order-id": 0, "fields": []}])),
            ("default-sort-order-id", json!(0)),
        ];

        let mut file = json!(self);
        for (key, value) in derived {
            file[key] = value;
        }
        file
    }
}

/// A state of the table.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Snapshot {
    pub snapshot_id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent_snapshot_id: Option<i64>,
    pub sequence_number: i64,
    pub timestamp_ms: i64,
    pub manifest_list: String,
    pub schema_id: i32,
    pub summary: Summary,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    Append,
    /// A merge: the files change, the rows do not.
    Replace,
    Delete,
    /// An erasure, or upserts.
    Overwrite,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Summary {
    pub operation: Operation,
    #[serde(with = "in_string")]
    pub total_records: i64,
    #[serde(with = "in_string")]
    pub total_data_files: usize,
    #[serde(with = "in_string")]
    pub total_files_size: i64,
    #[serde(default, with = "in_string")]
    pub total_delete_files: usize,
    #[serde(default, with = "in_string")]
    pub total_position_deletes: i64,
    #[serde(rename = "yeoul.progress", with = "in_string")]
    pub progress: Progress,
}

/// The part of a topic that a snapshot covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Progress {
    /// With the alias, the lake can tell the table of an unreleased build from a damaged one.
    #[serde(rename = "topic-uuid", alias = "topic-id")]
    pub topic_id: String,
    pub partitions: BTreeMap<i32, Position>,
    /// The number of offsets that the broker deleted before the lake read them.
    pub skipped_offsets: i64,
    /// The number of offsets that compaction removed before an append table had them.
    #[serde(default)]
    pub compacted_offsets: i64,
    /// How many of the skipped and compacted offsets `yeoul lake accept` has accepted.
    #[serde(default)]
    pub accepted_offsets: i64,
    /// The end that each partition had when the table began, until the table has reached it.
    /// What the log lacks before that end is no loss.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub first_ends: BTreeMap<i32, i64>,
    /// The number of offsets that the broker truncated after the lake had read them.
    pub truncated_offsets: i64,
    /// The number of batches in or before which compaction or an erasure had removed records.
    #[serde(default)]
    pub gaps: u64,
    /// No record before a partition's position has a later timestamp. Each partition with a position has an entry.
    #[serde(default)]
    pub timestamps_max: BTreeMap<i32, i64>,
    #[serde(default, skip_serializing_if = "Losses::is_empty")]
    pub losses: Losses,
    /// The partitions whose logs have become shorter without a new leader epoch, until the lake has compared the rest.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub shortened: BTreeSet<i32>,
    /// The offsets at which a comparison has recognized no batch, since the table was last complete.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unconfirmed: OffsetRanges,
    /// Whether a log can have unread records at unknown offsets before its position.
    #[serde(default)]
    pub has_missed_history: bool,
    /// The id that a restored topic had before its first restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_topic_id: Option<String>,
    /// The deleted topics that have filled the table before this one, oldest first. A restore can bring them back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_topics: Vec<FormerTopic>,
    /// The lineage of another topic with the same name, for which the table has paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
    /// The successor after `yeoul lake accept`, until the table reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_successor: Option<String>,
}

/// How far the lake had read a topic when another one took its name. The fields are those of [`Progress`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct FormerTopic {
    pub lineage: String,
    pub partitions: BTreeMap<i32, Position>,
    pub timestamps_max: BTreeMap<i32, i64>,
}

/// Some offsets of each partition.
pub type OffsetRanges = BTreeMap<i32, Vec<Range<i64>>>;

impl Progress {
    /// Returns the id that a topic shares with all topics that were restored from it.
    pub fn lineage(&self) -> &str {
        self.first_topic_id.as_deref().unwrap_or(&self.topic_id)
    }

    /// Whether the rows of a lineage may join those that the table has.
    pub fn admits(&self, lineage: &str) -> bool {
        self.lineage() == lineage
            || self.accepted_successor.as_deref() == Some(lineage)
            || self.former_topics.iter().any(|former| former.lineage == lineage)
    }

    /// Returns the number of offsets that the broker removed before the lake read them.
    pub fn missed_offsets(&self) -> i64 {
        self.skipped_offsets + self.compacted_offsets
    }

    /// Notes that the log no longer has the records that the lake has read at these offsets.
    pub fn lose(&mut self, partition: i32, offsets: Range<i64>) {
        let timestamp_max = self.timestamps_max.get(&partition).copied().unwrap_or(i64::MAX);
        self.losses.add(partition, offsets, timestamp_max);
    }
}

/// The next offset to read, and the leader epoch of the record before it.
/// Positions increase even if the broker truncates the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// -1 if it is unknown.
    pub epoch: i32,
    pub offset: i64,
}

/// Iceberg allows only strings in a summary, so these values are JSON in a string.
mod in_string {
    use serde::de::{DeserializeOwned, Error as _};
    use serde::ser::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(value: &impl Serialize, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&serde_json::to_string(value).map_err(S::Error::custom)?)
    }

    pub fn deserialize<'a, D: Deserializer<'a>, T: DeserializeOwned>(deserializer: D) -> Result<T, D::Error> {
        serde_json::from_str(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

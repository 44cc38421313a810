//! The receipt of an erasure (pure). It contains no key, no value and no hash of a key.

use std::fmt;

use client::erasure::{utc, with_flags};
use protocol::Uuid;
use protocol::messages::{DescribedErasure, ErasureEntry, ErasurePlace, ErasureView};
use protocol::records::{ALL_KEYS, UNSEEN};
use serde::{Serialize, Serializer};

const NOT_COVERED: [&str; 7] = [
    "Backups and snapshots of disks, directories that were removed from log.dirs, and old versions in an object store.",
    "Free blocks of file systems.",
    "Removed records with other bytes of the key. After --key, only compacted ones with an unknown encoding under a schema, until each replica compacts.",
    "Copies whose offset or leader epoch differs because of undetected disk damage.",
    "Copies that consumers have made, also in their own dead letter topics. Readers without committed offsets are unknown.",
    "Offsets, batch timestamps and producer ids, which remain in the log.",
    "In a topic with puts: a number in the `_change` of the key's next record, the key in the expiry of another key, and the id of a put with the digest of its request.",
];
const FIELD_NAMES: &str = "The names of JSON fields, which remain in the schema of the table.";
const CATALOG_FILES: &str =
    "The metadata files of an external Iceberg catalog, if the lake uses one. They can have checksums of batches.";
const NO_TABLE: &str = "A table of this topic, because no lake has registered one.";
const OTHER_TABLES: &str = "Tables in other locations, if their lake has not run since a migration from Apache Kafka.";
const LATE_WRITES: &str =
    "Files that a slow store or a paused process writes after the completion, until the next cleanup deletes them.";
const UNKNOWN_GROUPS: &str =
    "Further groups and dead letter topics: a permission or a coordinator was missing, or the list was too long.";
const COPIES: &str =
    "Skipped records and dead letters, which remain in the listed dead letter topics until you erase them there.";
const UNCHECKED_DISKS: &str = "The places that are not checked: unregistered nodes, or a skipped table.";
const RESTORED: &str = "Records in the listed restored topics, which no selection has seen.";
const OTHER_COPIES: &str = "The listed other copies: the source of a restore, or kept copies of other topics.";
const TIER_VERSIONS: &str = "Deleted objects of the tier, which this bucket keeps or can keep: old versions, also locked ones, and soft delete on GCS and Azure. Expire noncurrent versions, and switch soft delete off.";
const TABLE_VERSIONS: &str = "Deleted files of the table, which the lake's bucket can keep: old versions, also locked ones, and soft delete on GCS and Azure. Expire noncurrent versions, and switch soft delete off.";
const VIEW_COPIES: &str = "Tables and other copies of the listed views.";
const UNCOVERED_VIEWS: &str = "The views that are listed as not covered. Totals keep what they have counted, except for a row whose key was erased there.";
const STRAYS: &str = "Other records in the listed stray directories, which no selection has seen.";

/// The state of an erasure, or of one of its places. Text and JSON use the same words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// A confirmation is missing.
    Pending,
    /// No place of the erasure is pending, and it has left none of Yeoul's own copies.
    Complete,
    /// No place of the erasure is pending, but skipped records or dead letters can remain in other topics.
    Incomplete,
    /// The place has no copy.
    Erased,
    /// The place is an unregistered node or a skipped table, and can have copies.
    #[serde(rename = "disk not checked")]
    NotChecked,
    /// The place is a view that was not computed again.
    #[serde(rename = "not covered")]
    NotCovered,
}

impl fmt::Display for State {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

/// What is erased where and when. Times are milliseconds since 1970, and RFC 3339 in JSON.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Receipt {
    /// The id of the erasure.
    pub id: String,
    /// The name of the topic.
    pub topic: String,
    /// The id of the topic.
    pub topic_id: String,
    /// `pending`, `complete` or `incomplete`.
    pub state: State,
    /// The number of named records.
    pub records: usize,
    /// The user who has requested the erasure.
    pub principal: String,
    /// The user's reason, which can be empty.
    pub reason: String,
    /// When the controller accepted the request.
    #[serde(rename = "requestedAt", serialize_with = "as_utc")]
    pub requested_ms: i64,
    /// `None` while the erasure is pending.
    #[serde(rename = "finishedAt", serialize_with = "as_utc")]
    pub finished_ms: Option<i64>,
    /// Empty unless DescribeErasures has asked for the entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<ReceiptEntry>,
    /// The views, the tier, the table and the nodes.
    pub places: Vec<Place>,
    /// The groups that had passed a record at the request.
    pub passed_groups: Vec<String>,
    /// The topics that can keep Yeoul's own copies: dead letters, skipped records, and their copies.
    pub dead_letter_topics: Vec<String>,
    /// If false, these two lists can lack names.
    pub has_all_groups: bool,
    /// English sentences.
    pub not_covered: Vec<&'static str>,
}

/// An entry of an erasure.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReceiptEntry {
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// In milliseconds since 1970. `None` if the entry names no record, and only covers a key up to this offset.
    pub timestamp: Option<i64>,
    /// Whether the entry covers all earlier records of its key.
    pub with_older_values: bool,
    /// Whether the entry covers the deleted records of all keys up to this offset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all_keys: bool,
}

/// The state of an erasure on a node, in the tier, in the table or in a view.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Place {
    /// `broker`, `witness`, `tier`, `table`, `view`, `restored topic` or `other copies`.
    pub kind: &'static str,
    /// `None` unless the place is a node.
    pub node_id: Option<i32>,
    /// The name of a view, or `*` if the user may not describe it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub view: Option<String>,
    /// `pending`, `erased`, `disk not checked`, or for a view `not covered`.
    pub state: State,
    /// `None` while the place is pending.
    #[serde(rename = "time", serialize_with = "as_utc")]
    pub time_ms: Option<i64>,
    /// Why the place is pending or not checked.
    pub obstacle: Option<String>,
    /// The node's stray directories of the topic.
    pub strays: Vec<String>,
}

impl Receipt {
    /// `flags` are the connection flags for the commands in obstacles, each after a space.
    pub fn new(erasure: &DescribedErasure, flags: &str) -> Receipt {
        let request = &erasure.request;
        let finished_ms = Some(erasure.completed_ms).filter(|time| *time >= 0);
        let mut places = Vec::new();
        for it in &erasure.places {
            if it.node_id == ErasurePlace::VIEWS {
                places.extend(it.views.iter().map(|view| view_place(view, it, request.erasure_id, flags)));
            } else {
                places.push(place(it, flags));
            }
        }

        let leaves_copies = !request.dead_letter_topics.is_empty() || erasure.hides_copy_topics;
        let state = match finished_ms {
            None => State::Pending,
            Some(_) if leaves_copies => State::Incomplete,
            Some(_) => State::Complete,
        };

        let has_table = places.iter().any(|place| place.kind == "table");
        let has_tier = places.iter().any(|place| place.kind == "tier");
        let has_unchecked = places
            .iter()
            .any(|place| place.state == State::NotChecked && (place.node_id.is_some() || place.kind == "table"));
        let keeps_versions = |id| erasure.places.iter().any(|place| place.node_id == id && place.keeps_versions);
        let limits = [
            Some(if has_table { FIELD_NAMES } else { NO_TABLE }),
            has_table.then_some(CATALOG_FILES),
            has_table.then_some(OTHER_TABLES),
            (has_table || has_tier).then_some(LATE_WRITES),
            (!request.dead_letter_topics.is_empty()).then_some(COPIES),
            (!request.has_all_groups).then_some(UNKNOWN_GROUPS),
            has_unchecked.then_some(UNCHECKED_DISKS),
            places.iter().any(|place| place.kind == "restored topic").then_some(RESTORED),
            places.iter().any(|place| place.kind == "other copies").then_some(OTHER_COPIES),
            places.iter().any(|place| !place.strays.is_empty()).then_some(STRAYS),
            places.iter().any(|place| place.view.is_some()).then_some(VIEW_COPIES),
            places.iter().any(|place| place.state == State::NotCovered).then_some(UNCOVERED_VIEWS),
            keeps_versions(ErasurePlace::TIER).then_some(TIER_VERSIONS),
            keeps_versions(ErasurePlace::TABLE).then_some(TABLE_VERSIONS),
        ];

        Receipt {
            id: request.erasure_id.to_string(),
            topic: request.topic_name.clone(),
            topic_id: request.topic_id.to_string(),
            state,
            records: usize::try_from(erasure.record_count).unwrap_or(0),
            principal: request.principal.clone(),
            reason: request.reason.clone(),
            requested_ms: request.time_ms,
            finished_ms,
            entries: request.entries.iter().map(entry).collect(),
            places,
            passed_groups: request.passed_groups.clone(),
            dead_letter_topics: request.dead_letter_topics.clone(),
            has_all_groups: request.has_all_groups,
            not_covered: NOT_COVERED.into_iter().chain(limits.into_iter().flatten()).collect(),
        }
    }
}

fn entry(&ErasureEntry { partition, offset, timestamp, key_hash, .. }: &ErasureEntry) -> ReceiptEntry {
    let timestamp = (timestamp != UNSEEN).then_some(timestamp);
    ReceiptEntry {
        partition,
        offset,
        timestamp,
        with_older_values: !key_hash.is_zero(),
        all_keys: key_hash == ALL_KEYS,
    }
}

fn place(place: &ErasurePlace, flags: &str) -> Place {
    let node_id = Some(place.node_id).filter(|id| *id >= 0);
    let kind = match place.node_id {
        ErasurePlace::TABLE => "table",
        ErasurePlace::TIER => "tier",
        ErasurePlace::RESTORED => "restored topic",
        ErasurePlace::OTHER_COPIES => "other copies",
        _ if place.is_witness => "witness",
        _ => "broker",
    };

    let time_ms = Some(place.time_ms).filter(|time| *time >= 0);
    let (state, time_ms) = match place.state {
        ErasurePlace::ERASED => (State::Erased, time_ms),
        ErasurePlace::NOT_CHECKED => (State::NotChecked, time_ms),
        _ => (State::Pending, None),
    };

    let obstacle = Some(with_flags(&place.obstacle, flags)).filter(|text| !text.is_empty());
    Place { kind, node_id, view: None, state, time_ms, obstacle, strays: place.strays.clone() }
}

/// The time of a view is that of `all_views`, which the last of them sets.
fn view_place(view: &ErasureView, all_views: &ErasurePlace, id: Uuid, flags: &str) -> Place {
    let name = &view.name;
    let (state, obstacle) = match view.state {
        ErasurePlace::ERASED => (State::Erased, None),
        ErasurePlace::NOT_CHECKED => {
            let reason =
                "It was not computed again: its input has expired or is not covered, or it was skipped or deleted.";
            (State::NotCovered, Some(reason.to_owned()))
        }
        _ if view.is_direct => {
            let advice = format!(
                "Its runner has not confirmed yet. Check that `yeoul views run` runs, with Alter on the topic. If it will \
                 never run again, delete the view, or run `yeoul erase{flags} --status {id} --skip-view={name}`."
            );
            (State::Pending, Some(advice))
        }
        _ => (State::Pending, Some("It waits for the views that it reads.".to_owned())),
    };

    let time_ms = Some(all_views.time_ms).filter(|time| *time >= 0);
    Place { kind: "view", node_id: None, view: Some(name.clone()), state, time_ms, obstacle, strays: Vec::new() }
}

fn as_utc<S: Serializer>(time_ms: &(impl Into<Option<i64>> + Copy), serializer: S) -> Result<S::Ok, S::Error> {
    (*time_ms).into().and_then(utc).serialize(serializer)
}

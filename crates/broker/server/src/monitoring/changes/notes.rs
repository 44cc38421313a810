//! The facts that the metadata log lacks: the authors of its changes, and the changes of groups and records. Pure.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::history::Logged;
use super::{CHANGES_MAX, Change, Event, SettingOwner};

/// Ordinary clients can cause joins and commits in any number, so these have their own limits.
const JOINS_MAX: usize = 100;
const RESETS_MAX: usize = 250;
const RESETS_PER_GROUP_MAX: usize = 25;
const DELETIONS_MAX: usize = 250;

/// The metadata that a request has changed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Target {
    NewTopic(String),
    DeletedTopic(String),
    Partitions(String),
    Setting(SettingOwner, String),
    /// AlterConfigs also removes the settings that it does not name.
    AllSettings(SettingOwner),
    RemovedBroker(String),
    Password(String),
    /// The ACLs of a principal.
    Acls(String),
    Quotas(String),
}

/// A successful request for a change of the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Author {
    pub(super) target: Target,
    /// The requested value of a setting, if the request states it in full.
    pub(super) value: Option<String>,
    /// The records that were committed while the request ran.
    pub(super) offsets: Range<i64>,
    pub(super) principal: Option<String>,
}

/// A change outside of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Note {
    change: Change,
    /// The connection of the request.
    #[serde(skip)]
    connection_id: Option<u64>,
}

/// The notes of one broker. All lists start with the oldest item.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Notes {
    /// Changes with each modification.
    pub(super) version: u64,
    authors: VecDeque<Author>,
    joins: VecDeque<Note>,
    resets: VecDeque<Note>,
    deletions: VecDeque<Note>,
}

impl Notes {
    pub(super) fn new(version: u64) -> Notes {
        Notes { version, ..Notes::default() }
    }

    pub(super) fn add_author(&mut self, author: Author) {
        self.version = self.version.wrapping_add(1);
        push(&mut self.authors, author, CHANGES_MAX);
    }

    pub(super) fn add(&mut self, change: Change, connection_id: Option<u64>) {
        self.version = self.version.wrapping_add(1);
        let (list, len_max) = match &change.event {
            Event::ApplicationJoined { .. } => (&mut self.joins, JOINS_MAX),
            Event::OffsetsReset { group, .. } => {
                let is_of_group = |note: &Note| note.change.event.group() == Some(group);
                if self.resets.iter().filter(|note| is_of_group(note)).count() >= RESETS_PER_GROUP_MAX {
                    self.resets.iter().position(is_of_group).and_then(|oldest| self.resets.remove(oldest));
                }
                (&mut self.resets, RESETS_MAX)
            }
            Event::RecordsSkipped { .. } if self.has_skip(&change.event) => return,
            Event::RecordsSkipped { .. } => (&mut self.resets, RESETS_MAX),
            _ => (&mut self.deletions, DELETIONS_MAX),
        };
        push(list, Note { change, connection_id }, len_max);
    }

    /// A sender repeats its skip while the coordinator waits for a member. Only a reset makes the same skip a new one.
    fn has_skip(&self, skip: &Event) -> bool {
        let target = |event: &Event| match event {
            Event::RecordsSkipped { partition, to, .. } => Some((*partition, *to)),
            _ => None,
        };
        let newest_first = self.resets.iter().rev().map(|note| &note.change.event);
        let related = newest_first.filter(|event| event.group() == skip.group() && event.topic() == skip.topic());
        related.map_while(target).any(|earlier| Some(earlier) == target(skip))
    }

    /// Removes the forward moves of a connection that has turned out to be a consumer.
    pub(super) fn retract_commits(&mut self, connection_id: u64) {
        self.version = self.version.wrapping_add(1);
        let is_forward = |note: &Note| matches!(note.change.event, Event::OffsetsReset { repeated: 0, .. });
        self.resets.retain(|note| note.connection_id != Some(connection_id) || !is_forward(note));
    }
}

fn push<T>(list: &mut VecDeque<T>, item: T, len_max: usize) {
    if list.len() >= len_max {
        list.pop_front();
    }
    list.push_back(item);
}

/// Returns all changes, newest first. Each change of the metadata occurs once, however many brokers know its author.
pub(super) fn merge(logged: &[Logged], notes: &[&Notes]) -> Vec<Change> {
    let mut authors: BTreeMap<&Target, Vec<&Author>> = BTreeMap::new();
    for author in notes.iter().flat_map(|notes| &notes.authors) {
        authors.entry(&author.target).or_default().push(author);
    }
    let by = |it: &Logged| it.by.clone().or_else(|| author_of(it, &authors));
    let named = |it: &Logged| Change { time_ms: it.time_ms, by: by(it), event: it.event.clone() };
    let noted = notes.iter().flat_map(|notes| notes.resets.iter().chain(&notes.deletions));
    let noted = noted.map(|note| &note.change).chain(first_joins(notes)).cloned();
    let mut all: Vec<Change> = logged.iter().map(named).chain(noted).collect();
    all.sort_by_key(|change| change.time_ms);
    all.reverse();
    all
}

/// After a coordinator has moved, two brokers can have noted the same application.
fn first_joins<'a>(notes: &[&'a Notes]) -> impl Iterator<Item = &'a Change> {
    let mut first: BTreeMap<(&str, &str), &Change> = BTreeMap::new();
    for Note { change, .. } in notes.iter().flat_map(|notes| &notes.joins) {
        if let Event::ApplicationJoined { group, application } = &change.event {
            let known = first.entry((group, application)).or_insert(change);
            *known = if change.time_ms < known.time_ms { change } else { known };
        }
    }
    first.into_values()
}

/// Returns `None` if concurrent requests of several principals explain the change.
/// A wrong name would be worse than none.
fn author_of(logged: &Logged, authors: &BTreeMap<&Target, Vec<&Author>>) -> Option<String> {
    let (targets, value) = targets_of(&logged.event);
    let candidates = targets.iter().filter_map(|target| authors.get(target)).flatten();
    let mut concurrent: Vec<_> = candidates.filter(|author| author.offsets.contains(&logged.offset)).collect();
    if concurrent.len() > 1 {
        concurrent.retain(|author| author.value.is_none() || author.value.as_deref() == value);
    }
    let principal = &concurrent.first()?.principal;
    if concurrent.iter().all(|author| author.principal == *principal) { principal.clone() } else { None }
}

fn targets_of(event: &Event) -> (Vec<Target>, Option<&str>) {
    let target = match event {
        Event::TopicCreated { topic, .. } => Target::NewTopic(topic.clone()),
        Event::TopicDeleted { topic } => Target::DeletedTopic(topic.clone()),
        Event::PartitionsAdded { topic, .. } => Target::Partitions(topic.clone()),
        Event::PasswordSet { user, .. } | Event::PasswordDeleted { user, .. } => Target::Password(user.clone()),
        Event::AclCreated { principal, .. } | Event::AclDeleted { principal, .. } => Target::Acls(principal.clone()),
        Event::QuotaChanged { entity, .. } => Target::Quotas(entity.clone()),
        Event::BrokerRemoved { broker } | Event::WitnessRemoved { witness: broker } => {
            Target::RemovedBroker(broker.to_string())
        }
        Event::SettingChanged { owner, name, to, .. } => {
            return (
                vec![Target::Setting(owner.clone(), name.clone()), Target::AllSettings(owner.clone())],
                to.as_deref(),
            );
        }
        _ => return (Vec::new(), None),
    };
    (vec![target], None)
}

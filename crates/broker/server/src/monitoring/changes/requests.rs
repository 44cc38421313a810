//! Turns the audit entries of a successful request into notes.

use std::collections::BTreeMap;
use std::ops::Range;

use protocol::ApiKey;

use super::access::entity_text;
use super::notes::{Author, Target};
use super::{CHANGES_MAX, Change, ChangeLog, Event, SettingOwner, author_name, shortened};
use crate::security::audit::{self, Describe, Entries, Entry, Origin, Outcome, Resource, Setting, SettingOperation};

/// Whether the audit entries of an API can become notes. OffsetCommit has its own rules.
pub(crate) fn is_noted(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::CREATE_TOPICS
            | ApiKey::DELETE_TOPICS
            | ApiKey::CREATE_PARTITIONS
            | ApiKey::DELETE_RECORDS
            | ApiKey::ALTER_CONFIGS
            | ApiKey::INCREMENTAL_ALTER_CONFIGS
            | ApiKey::DELETE_GROUPS
            | ApiKey::OFFSET_DELETE
            | ApiKey::UNREGISTER_BROKER
            | ApiKey::ALTER_USER_SCRAM_CREDENTIALS
            | ApiKey::CREATE_ACLS
            | ApiKey::DELETE_ACLS
            | ApiKey::ALTER_CLIENT_QUOTAS
    )
}

/// The effects of one request.
#[derive(Default)]
struct Effects {
    targets: Vec<(Target, Option<String>)>,
    /// The number of partitions, by group and topic. Deleted records have no group, and deleted groups have no topic.
    deletions: BTreeMap<(Option<String>, Option<String>), i32>,
}

impl ChangeLog {
    /// Notes a request that has ended. `offsets` are those of the metadata records that were committed while it ran.
    pub(crate) fn note_request(&self, origin: Origin, offsets: Range<i64>, describe: Describe) {
        let principal = author_name(&origin.principal);
        let time_ms = self.clock.now_ms();
        let mut effects = Effects::default();
        Entries::describe(origin, describe, &mut |entry| effects.add(entry));
        let mut notes = self.notes.lock();
        if !offsets.is_empty() {
            for (target, value) in effects.targets {
                notes.add_author(Author { target, value, offsets: offsets.clone(), principal: principal.clone() });
            }
        }
        for event in effects.deletions.into_iter().filter_map(deletion) {
            notes.add(Change { time_ms, by: principal.clone(), event }, None);
        }
    }
}

impl Effects {
    fn add(&mut self, entry: Entry) {
        use audit::Change as C;
        let mut delete = |group, topic| *self.deletions.entry((group, topic)).or_default() += 1;
        match (entry.change, entry.resource) {
            _ if entry.outcome != Outcome::Succeeded => {}
            (C::DeleteRecords { .. }, Resource::Partition { topic, .. }) => delete(None, Some(topic)),
            (C::DeleteOffset, Resource::Offset { group, topic, .. }) => delete(Some(group), Some(topic)),
            (C::DeleteGroup, Resource::Group { name }) => delete(Some(name), None),
            (change, resource) => self.targets.extend(targets(change, resource)),
        }
        if self.targets.len() > 2 * CHANGES_MAX {
            self.targets.drain(..CHANGES_MAX);
        }
    }
}

fn deletion((names, partitions): ((Option<String>, Option<String>), i32)) -> Option<Event> {
    match names {
        (Some(group), Some(topic)) => Some(Event::OffsetsDeleted { group, topic, partitions }),
        (Some(group), None) => Some(Event::GroupDeleted { group }),
        (None, topic) => Some(Event::RecordsDeleted { topic: topic?, partitions }),
    }
}

fn targets(change: audit::Change, resource: Resource) -> Vec<(Target, Option<String>)> {
    use audit::Change as C;
    let target = match (change, resource) {
        (C::CreateTopic { .. }, Resource::Topic { name }) => Some(Target::NewTopic(name)),
        (C::DeleteTopic, Resource::Topic { name }) => Some(Target::DeletedTopic(name)),
        (C::AddPartitions { .. }, Resource::Topic { name }) => Some(Target::Partitions(name)),
        (C::Unregister, Resource::Broker { name }) => Some(Target::RemovedBroker(name)),
        (_, Resource::User { name }) => Some(Target::Password(shortened(&name))),
        (_, Resource::Acl(acl)) => acl.principal.as_deref().map(shortened).map(Target::Acls),
        (_, Resource::QuotaEntity { entity }) => Some(Target::Quotas(entity_text(&entity))),
        (C::ReplaceSettings { .. }, resource) => owner(resource).map(Target::AllSettings),
        (C::AlterSettings { settings }, resource) => {
            let Some(owner) = owner(resource) else { return Vec::new() };
            return settings.iter().map(|setting| setting_target(&owner, setting)).collect();
        }
        _ => None,
    };
    target.into_iter().map(|target| (target, None)).collect()
}

fn setting_target(owner: &SettingOwner, setting: &Setting) -> (Target, Option<String>) {
    let is_stated = setting.operation == SettingOperation::Set && !owner.is_sensitive(&setting.name);
    let value = if is_stated { setting.value.as_deref().map(shortened) } else { None };
    (Target::Setting(owner.clone(), shortened(&setting.name)), value)
}

fn owner(resource: Resource) -> Option<SettingOwner> {
    match resource {
        Resource::Topic { name } => Some(SettingOwner::Topic(name)),
        Resource::Broker { name } => Some(SettingOwner::broker(name)),
        Resource::Group { name } => Some(SettingOwner::Group(name)),
        Resource::ClientMetrics { name } => Some(SettingOwner::ClientMetrics(name)),
        _ => None,
    }
}

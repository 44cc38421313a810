//! The ACLs by resource and principal. Clones share their data, so a change copies only a small part of the index.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use protocol::UserGroups;
use rpds::HashTrieMapSync;

use crate::by_name::{ByName, NameHashes};
use crate::hosts::Hosts;
use crate::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD, WILDCARD_PRINCIPAL};

/// One more than the highest code of a resource type.
const RESOURCE_TYPES: usize = ResourceType::VALUES.len() + 2;

/// All ACLs of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Index {
    by_type: [Arc<Patterns>; RESOURCE_TYPES],
}

/// The ACLs of one resource type.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Patterns {
    pub(crate) literal: ByName<Principals>,
    pub(crate) prefixed: ByName<Principals>,
    /// The number of ACLs for each length of a prefix. A lookup probes only these lengths.
    prefix_lengths: BTreeMap<usize, usize>,
}

/// The ACLs of one pattern.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Principals {
    /// Each list is sorted, so that the order of changes does not affect equality.
    entries: HashTrieMapSync<Box<str>, Vec<Entry>, NameHashes>,
}

impl Default for Principals {
    fn default() -> Principals {
        Principals { entries: HashTrieMapSync::new_with_hasher_and_ptr_kind(NameHashes::new()) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    hosts: Hosts,
    operation: Operation,
    permission: Permission,
}

/// The operations that some ACLs allow and deny for a client, as bit fields.
#[derive(Clone, Copy, Default)]
pub(crate) struct Grants {
    pub(crate) allowed: i32,
    pub(crate) denied: i32,
    /// Whether there is an ACL for the resource, for any principal.
    pub(crate) has_acls: bool,
}

impl Index {
    /// Adds an ACL. An ACL that is added twice must be removed twice.
    pub fn insert(&mut self, acl: &Acl<'_>) {
        let entry = Entry::of(acl);
        self.edit(acl, |entries| entries.insert(entries.partition_point(|known| *known < entry), entry));
    }

    /// Removes an ACL, if the index contains it.
    pub fn remove(&mut self, acl: &Acl<'_>) {
        self.edit(acl, |entries| {
            if let Ok(at) = entries.binary_search(&Entry::of(acl)) {
                entries.remove(at);
            }
        });
    }

    /// Returns the principals that an ACL allows to write to a topic, from any host. Ignores the ACLs that deny.
    pub fn writers(&self, topic: &str) -> BTreeSet<&str> {
        self.principals(topic, Permission::Allow, Operation::Write)
            .into_iter()
            .map(|(principal, _)| principal)
            .collect()
    }

    /// Returns a principal that is denied the topic `source`, but could read a copy of its records in `target`.
    /// Only a login knows its groups, so any user can be a member of any group.
    pub fn denial_without_copy(&self, source: &str, target: &str, allows_without_acls: bool) -> Option<&str> {
        let is_open = allows_without_acls && self.of(ResourceType::Topic).of_name(target).next().is_none();
        let readers = self.principals(target, Permission::Allow, Operation::Read);
        let is_one_user = |principal: &str| principal.starts_with("User:") && principal != WILDCARD_PRINCIPAL;
        let can_read = |denied: &str| {
            is_open
                || readers.iter().any(|(reader, _)| *reader == denied || !is_one_user(reader) || !is_one_user(denied))
        };

        let denied_copy = self.principals(target, Permission::Deny, Operation::Read);
        let is_copied = |&(principal, hosts): &(&str, Hosts)| {
            denied_copy.contains(&(principal, hosts)) || denied_copy.contains(&(principal, Hosts::All))
        };
        let mut lost =
            self.principals(source, Permission::Deny, Operation::Read).into_iter().filter(|denial| !is_copied(denial));
        lost.find(|(denied, _)| *denied != crate::NOBODY && can_read(denied)).map(|(denied, _)| denied)
    }

    /// Returns the principal and the hosts of each such ACL for a topic.
    fn principals(&self, topic: &str, permission: Permission, operation: Operation) -> BTreeSet<(&str, Hosts)> {
        let mut found = BTreeSet::new();
        for (principal, entries) in self.of(ResourceType::Topic).of_name(topic).flat_map(|it| it.entries.iter()) {
            for entry in entries.iter() {
                if entry.permission == permission && [operation, Operation::All].contains(&entry.operation) {
                    found.insert((&**principal, entry.hosts));
                }
            }
        }
        found
    }

    pub(crate) fn of(&self, resource: ResourceType) -> &Patterns {
        &self.by_type[resource as usize]
    }

    fn edit(&mut self, acl: &Acl<'_>, edit: impl FnOnce(&mut Vec<Entry>)) {
        let patterns = Arc::make_mut(&mut self.by_type[acl.resource as usize]);
        let by_name = match acl.pattern {
            PatternType::Literal => &mut patterns.literal,
            PatternType::Prefixed => &mut patterns.prefixed,
            // A controller stores no other pattern types.
            _ => return,
        };

        let mut principals = by_name.get(acl.name).cloned().unwrap_or_default();
        let mut entries = principals.entries.get(acl.principal).cloned().unwrap_or_default();
        let before = entries.len();
        edit(&mut entries);
        let after = entries.len();

        if after > 0 {
            principals.entries.insert_mut(acl.principal.into(), entries);
        } else {
            principals.entries.remove_mut(acl.principal);
        }
        by_name.set(acl.name, Some(principals).filter(|principals| !principals.entries.is_empty()));

        if acl.pattern == PatternType::Prefixed {
            let count = patterns.prefix_lengths.remove(&acl.name.len()).unwrap_or(0) + after - before;
            if count > 0 {
                patterns.prefix_lengths.insert(acl.name.len(), count);
            }
        }
    }
}

impl Patterns {
    /// Returns the ACLs that apply to the resource with this name.
    pub(crate) fn of_name(&self, name: &str) -> impl Iterator<Item = &Principals> {
        self.literal.get(name).into_iter().chain(self.of_all_with_prefix(name))
    }

    /// Returns the ACLs that apply to all resources whose names start with this text.
    pub(crate) fn of_all_with_prefix(&self, text: &str) -> impl Iterator<Item = &Principals> {
        let lengths = self.prefix_lengths.keys().take_while(|length| **length <= text.len());
        let prefixed = lengths.filter_map(|length| self.prefixed.get(text.get(..*length)?));
        prefixed.chain(self.literal.get(WILDCARD))
    }
}

impl Principals {
    fn entries_of(&self, principal: &str) -> &[Entry] {
        self.entries.get(principal).map(Vec::as_slice).unwrap_or_default()
    }
}

impl Entry {
    fn of(acl: &Acl<'_>) -> Entry {
        Entry { hosts: Hosts::parse(acl.host), operation: acl.operation, permission: acl.permission }
    }
}

impl Grants {
    /// Combines the ACLs of some patterns for a client.
    pub(crate) fn of<'a>(
        patterns: impl Iterator<Item = &'a Principals>,
        principal: &str,
        groups: Option<&UserGroups>,
        address: IpAddr,
    ) -> Grants {
        let mut grants = Grants::default();
        for pattern in patterns {
            grants.has_acls = true;
            for name in [principal, WILDCARD_PRINCIPAL] {
                grants.add(pattern.entries_of(name), address);
            }
            if let Some(groups) = groups {
                grants.add_groups(pattern, groups.principals(), address);
            }
        }
        grants
    }

    /// Walks the shorter list, because a login can have hundreds of groups, and a pattern thousands of principals.
    fn add_groups(&mut self, pattern: &Principals, groups: &BTreeSet<String>, address: IpAddr) {
        if groups.len() <= pattern.entries.size() {
            for group in groups {
                self.add(pattern.entries_of(group), address);
            }
            return;
        }

        for (principal, entries) in pattern.entries.iter() {
            if groups.contains(&**principal) {
                self.add(entries, address);
            }
        }
    }

    fn add(&mut self, entries: &[Entry], address: IpAddr) {
        for entry in entries.iter().filter(|entry| entry.hosts.contains(address)) {
            let bits = entry.operation.covered_bits(entry.permission);
            if entry.permission == Permission::Allow { self.allowed |= bits } else { self.denied |= bits }
        }
    }
}

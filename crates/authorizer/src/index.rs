//! The ACLs by resource and principal. Clones share their data, so a change costs time in proportion to its own size.

use std::collections::BTreeMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

use rpds::HashTrieMapSync;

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
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Principals {
    /// Each list is sorted, so that the order of changes does not affect equality.
    entries: ByName<Vec<Entry>>,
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
        principals.entries.set(acl.principal, (after > 0).then_some(entries));
        by_name.set(acl.name, Some(principals).filter(|principals| !principals.entries.0.is_empty()));
        if acl.pattern == PatternType::Prefixed {
            let count = patterns.prefix_lengths.remove(&acl.name.len()).unwrap_or(0) + after - before;
            patterns.prefix_lengths.extend((count > 0).then_some((acl.name.len(), count)));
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

impl Entry {
    fn of(acl: &Acl<'_>) -> Entry {
        Entry { hosts: Hosts::parse(acl.host), operation: acl.operation, permission: acl.permission }
    }
}

impl Grants {
    /// Combines the ACLs of some patterns for a client.
    pub(crate) fn of<'a>(patterns: impl Iterator<Item = &'a Principals>, principal: &str, address: IpAddr) -> Grants {
        let mut grants = Grants::default();
        patterns.for_each(|Principals { entries }| {
            grants.has_acls = true;
            let of_client = [entries.get(principal), entries.get(WILDCARD_PRINCIPAL)].into_iter().flatten().flatten();
            of_client.filter(|entry| entry.hosts.contains(address)).for_each(|entry| grants.add(entry));
        });
        grants
    }

    fn add(&mut self, entry: &Entry) {
        let bits = entry.operation.covered_bits(entry.permission);
        if entry.permission == Permission::Allow { self.allowed |= bits } else { self.denied |= bits }
    }
}

/// A persistent map with texts as keys.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ByName<V>(HashTrieMapSync<Box<str>, V, BuildHasherDefault<NameHasher>>);

impl<V> ByName<V> {
    pub(crate) fn get(&self, name: &str) -> Option<&V> {
        self.0.get(name)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &V)> {
        self.0.iter().map(|(name, value)| (&**name, value))
    }

    fn set(&mut self, name: &str, value: Option<V>) {
        match value {
            Some(value) => self.0.insert_mut(name.into(), value),
            None => drop(self.0.remove_mut(name)),
        }
    }
}

impl<V> Default for ByName<V> {
    fn default() -> ByName<V> {
        ByName(HashTrieMapSync::new_with_hasher_and_ptr_kind(BuildHasherDefault::new()))
    }
}

/// A hash without a secret, and much faster than SipHash for short names. Only administrators choose the keys, so clients cannot cause
/// collisions.
#[derive(Clone, Default)]
struct NameHasher(u64);

impl NameHasher {
    fn mix(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word) * 0x9e37_79b9_7f4a_7c15;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }
}

impl Hasher for NameHasher {
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.mix(u64::from_le_bytes(*word)));
        self.mix(rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte)));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

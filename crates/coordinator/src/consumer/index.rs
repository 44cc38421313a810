//! Sums over the records of a group, so that a heartbeat does not read the other members.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::reconcile::MemberState;
use super::record::{ConsumerRecord, Member, Partition, SavedConsumerGroup};
use super::regex_of;

/// The number of occurrences of each key. No count is zero.
#[derive(Debug, PartialEq)]
pub(super) struct Counts<K>(BTreeMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Counts(BTreeMap::new())
    }
}

impl<K: Ord> Counts<K> {
    pub fn of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.0.get(key).copied().unwrap_or(0)
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &K> {
        self.0.keys()
    }

    /// Returns whether a key has appeared or disappeared.
    fn count<'a, Q>(&mut self, keys: impl IntoIterator<Item = &'a Q>, sign: Sign) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized + 'a,
    {
        let before = self.0.len();
        for key in keys {
            match (self.0.get_mut(key), sign) {
                (Some(count), Sign::Plus) => *count += 1,
                (None, Sign::Plus) => drop(self.0.insert(key.to_owned(), 1)),
                (Some(1) | None, Sign::Minus) => drop(self.0.remove(key)),
                (Some(count), Sign::Minus) => *count -= 1,
            }
        }
        before != self.0.len()
    }
}

/// Whether a record enters or leaves the sums.
#[derive(Clone, Copy)]
pub(super) enum Sign {
    Plus,
    Minus,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Index {
    /// The members that hold each partition.
    pub holders: Counts<Partition>,
    /// The stable members in each epoch.
    pub stable_members: Counts<i32>,
    /// The member id of each instance id.
    pub static_members: BTreeMap<String, Arc<str>>,
    /// The members and regular expressions that subscribe to each topic.
    pub topics: Counts<String>,
    pub regexes: Counts<String>,
    pub assignors: Counts<String>,
    pub classic_members: usize,
    pub classic_protocols: Counts<String>,
}

impl Index {
    pub fn of(saved: &SavedConsumerGroup) -> Index {
        let mut index = Index::default();
        let members = saved.members.keys().map(|id| ConsumerRecord::Member(id.clone(), None));
        let assignments = saved.assignments.keys().map(|id| ConsumerRecord::Assignment(id.clone(), None));
        let regexes = saved.regexes.keys().map(|regex| ConsumerRecord::Regex(regex.clone(), None));
        for tombstone in members.chain(assignments).chain(regexes) {
            index.count(&saved.current(&tombstone), Sign::Plus);
        }
        index
    }

    /// Returns whether the set of subscribed topics has changed.
    pub fn count(&mut self, record: &ConsumerRecord, sign: Sign) -> bool {
        match record {
            ConsumerRecord::Member(id, Some(member)) => {
                self.count_member(id, member, sign);
                self.topics.count(&member.subscribed_topic_names, sign)
            }
            ConsumerRecord::Regex(_, Some(resolved)) => self.topics.count(&resolved.topics, sign),
            ConsumerRecord::Assignment(_, Some(assignment)) => {
                self.holders.count(assignment.held(), sign);
                self.stable_members.count((assignment.state == MemberState::Stable).then_some(&assignment.epoch), sign);
                false
            }
            _ => false,
        }
    }

    fn count_member(&mut self, id: &Arc<str>, member: &Member, sign: Sign) {
        self.regexes.count(regex_of(member), sign);
        self.assignors.count(&member.server_assignor, sign);
        if let Some(instance_id) = &member.instance_id {
            match sign {
                Sign::Plus => self.static_members.insert(instance_id.clone(), id.clone()),
                Sign::Minus => self.static_members.remove(instance_id),
            };
        }
        if let Some(classic) = &member.classic_member_metadata {
            self.classic_protocols.count(classic.supported_protocols.iter().map(|protocol| &protocol.name), sign);
            match sign {
                Sign::Plus => self.classic_members += 1,
                Sign::Minus => self.classic_members -= 1,
            }
        }
    }
}

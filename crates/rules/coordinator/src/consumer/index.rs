//! The sums over the records of a consumer group.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::PartitionId;

use super::reconcile::MemberState;
use super::record::{ConsumerRecord, Member, SavedConsumerGroup};
use super::regex_of;
use crate::counts::{Counts, Sign};

#[derive(Debug, Default, PartialEq)]
pub(super) struct Index {
    /// The members that hold each partition.
    pub holders: Counts<PartitionId>,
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
                if assignment.state == MemberState::Stable {
                    self.stable_members.count([&assignment.epoch], sign);
                }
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

//! The [withheld partitions](crate::withholding) of a classic group: the coordinator removes them from the leader's
//! assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::Topic;
use metadata::growth::STREAMS_ASSIGNOR;
use protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};

use super::{Group, Phase};
use crate::catalog::Catalog;
use crate::context::Context;
use crate::subscription::{decode_embedded, encode_assignment, subscribed_topics};
use crate::withholding::{PartitionSet, Reassignable, Withholding};
use crate::{Cause, LiveGroups, Rebalance};

impl LiveGroups {
    /// Whether a classic group has members of Kafka Streams.
    pub fn is_classic_streams(&self, group_id: &str) -> bool {
        self.groups.get(group_id).is_some_and(Group::is_streams)
    }
}

impl Group {
    fn is_streams(&self) -> bool {
        self.supporters.contains_key(STREAMS_ASSIGNOR)
    }

    /// The user data of Kafka Streams contains tasks, which must match the partitions.
    fn has_plain_consumers(&self) -> bool {
        self.is_consumer_group() && !self.is_streams()
    }

    /// Removes the partitions to withhold from the assignments of all members.
    ///
    /// The leader can learn of new partitions before this broker. They wait too, until they have their start offsets.
    pub(super) fn trim_assignments(&mut self, context: &mut Context) {
        let mut withheld = PartitionSet::default();
        let mut blocked_by_topic = BTreeMap::new();

        let is_allowed = self.has_plain_consumers();
        // A larger assignment fits into no record.
        let bytes_max = context.settings.batch_bytes_max;
        for member in self.members.values_mut() {
            if !is_allowed || member.assignment.len() > bytes_max {
                continue;
            }
            let Some(mut given) = decode_embedded::<ConsumerProtocolAssignment>(&member.assignment) else { continue };
            let mut is_trimmed = false;
            for of_topic in &mut given.assigned_partitions {
                let Some(topic) = context.catalog.image.topics.by_name(&of_topic.topic) else { continue };
                let blocked = blocked_by_topic
                    .entry(topic.id)
                    .or_insert_with(|| self.withholding.blocked(&self.id, topic, context));
                let end = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
                for number in of_topic.partitions.extract_if(.., |number| *number >= end || blocked.contains(number)) {
                    withheld.set(&topic.name, number.min(end), Some(()));
                    is_trimmed = true;
                }
            }

            if is_trimmed {
                given.assigned_partitions.retain(|of_topic| !of_topic.partitions.is_empty());
                member.assignment = encode_assignment(&given, &member.assignment);
            }
        }

        self.withholding.withhold(&self.id, withheld, context);
    }
}

impl Reassignable for Group {
    fn id(&self) -> &Arc<str> {
        &self.id
    }

    fn withholding_mut(&mut self) -> &mut Withholding {
        &mut self.withholding
    }

    fn topics(&self) -> BTreeSet<String> {
        if !self.is_consumer_group() {
            return BTreeSet::new();
        }
        let consumers = self.members.values();
        consumers.filter_map(|member| subscribed_topics(member.protocols.first()?.metadata.clone())).flatten().collect()
    }

    fn assigned(&self, _: &Catalog) -> Option<PartitionSet> {
        if !self.members.is_empty() && !self.has_plain_consumers() {
            return None;
        }

        let mut assigned = PartitionSet::default();
        for member in self.members.values().filter(|member| !member.assignment.is_empty()) {
            for of_topic in decode_embedded::<ConsumerProtocolAssignment>(&member.assignment)?.assigned_partitions {
                for number in of_topic.partitions.iter() {
                    assigned.set(&of_topic.topic, *number, Some(()));
                }
            }
        }
        Some(assigned)
    }

    /// A cooperative assignor omits a partition for a generation when it moves it.
    fn last_known(&self, topic: &str, last_assigned: i32) -> Option<i32> {
        let subscriptions = self.members.values().filter_map(|member| {
            decode_embedded::<ConsumerProtocolSubscription>(&member.metadata(self.protocol.as_deref()))
        });
        let owned = subscriptions.flat_map(|subscription| subscription.owned_partitions);
        owned.filter(|owned| owned.topic == topic).flat_map(|owned| owned.partitions).chain([last_assigned]).max()
    }

    /// A member that has received its assignment gives up the other partitions before it joins again.
    fn is_revoking(&self, _: &Topic, _: i32) -> bool {
        !matches!((self.phase, self.missing_syncs), (Phase::Empty, _) | (Phase::Stable, 0))
    }

    fn reassign(&mut self, context: &mut Context) {
        if self.phase == Phase::Stable {
            self.prepare_rebalance(Rebalance::new(Cause::PartitionsWithheld), context);
        }
    }
}

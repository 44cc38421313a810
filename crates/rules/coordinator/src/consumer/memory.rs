//! The memory of the records of a consumer group.

use protocol::messages::ConsumerGroupRegularExpressionValue;

use super::classic::protocols_of;
use super::record::{ConsumerRecord, Member, SavedConsumerGroup, texts_of};
use crate::memory::{MEMBER_BYTES, PARTITION_BYTES, TEXT_BYTES, texts_bytes};

/// The progress of a regular expression's resolution.
const RESOLUTION_BYTES: usize = 1_024;

/// A member id is the key of three records.
pub(super) fn member_bytes(id: &str, member: &Member) -> usize {
    let metadata: usize = protocols_of(member).iter().map(|protocol| protocol.metadata.len()).sum();
    let resolution = super::regex_of(member).map_or(0, |regex| RESOLUTION_BYTES + regex.len());
    MEMBER_BYTES + 3 * id.len() + texts_bytes(texts_of(member)) + metadata + resolution
}

pub(super) fn regex_bytes(value: &ConsumerGroupRegularExpressionValue) -> usize {
    TEXT_BYTES + texts_bytes(&value.topics)
}

impl SavedConsumerGroup {
    /// Returns the memory that a record with this key can affect.
    pub fn bytes_at(&self, record: &ConsumerRecord) -> usize {
        match record {
            ConsumerRecord::Member(id, _) => self.member_bytes(id),
            ConsumerRecord::Target(id, _) | ConsumerRecord::Assignment(id, _) => {
                let held = self.assignments.get(id).map_or(0, |held| held.assigned.len() + held.revoking.len());
                self.targets.get(id).map_or(0, |target| target.len()).max(held) * PARTITION_BYTES
            }
            ConsumerRecord::Regex(regex, _) => self.regexes.get(regex).map_or(0, |value| regex_bytes(value)),
            ConsumerRecord::GroupEpoch(_) | ConsumerRecord::PartitionMetadata | ConsumerRecord::AssignmentEpoch(_) => 0,
        }
    }

    pub(super) fn member_bytes(&self, id: &str) -> usize {
        self.members.get(id).map_or(0, |member| member_bytes(id, member))
    }
}

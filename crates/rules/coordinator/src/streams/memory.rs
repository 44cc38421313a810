//! The memory of a streams group.

use std::sync::Arc;

use protocol::ApiError;
use protocol::messages::streams_group_heartbeat_request::TaskOffset;

use super::StreamsGroup;
use super::record::{Member, SavedStreamsGroup, StreamsRecord, texts_of};
use super::topology::Topology;
use crate::context::Context;
use crate::memory::{MEMBER_BYTES, TEXT_BYTES, group_bytes, texts_bytes};
use crate::{GroupType, rejection};

/// A task in the target of a member, with the assignment that follows from it.
pub(super) const TASK_BYTES: usize = 256;
/// The structs of a topology and its layout need this many times the size of its record.
const TOPOLOGY_FACTOR: usize = 4;
/// The indexes of a topology.
const TOPOLOGY_BYTES: usize = 2_048;

/// A member id is the key of three records.
fn member_bytes(id: &str, member: &Member) -> usize {
    MEMBER_BYTES + 3 * id.len() + texts_bytes(texts_of(member))
}

fn topology_bytes(topology: &Topology) -> usize {
    let value = &topology.value;
    TOPOLOGY_BYTES + TOPOLOGY_FACTOR * Topology::bytes_max(value) + texts_bytes(Topology::texts(value))
}

impl SavedStreamsGroup {
    /// Returns the memory that a record with this key can affect.
    pub fn bytes_at(&self, record: &StreamsRecord) -> usize {
        match record {
            StreamsRecord::Topology(_) => self.topology.as_deref().map_or(0, topology_bytes),
            StreamsRecord::Member(id, _) => self.member_bytes(id),
            StreamsRecord::Target(id, _) | StreamsRecord::Assignment(id, _) => {
                let held = self.assignment(id);
                self.target(id).len().max(held.assigned.len() + held.revoking.len()) * TASK_BYTES
            }
            StreamsRecord::GroupEpoch(_) | StreamsRecord::AssignmentEpoch(_) => 0,
        }
    }

    fn member_bytes(&self, id: &str) -> usize {
        self.members.get(id).map_or(0, |member| member_bytes(id, member))
    }
}

/// Offsets that a member reports for its tasks.
#[derive(Debug, Default)]
pub(super) struct ReportedOffsets {
    pub list: Vec<TaskOffset>,
    pub bytes: usize,
}

impl ReportedOffsets {
    /// Keeps the old offsets if the new ones have no room. They only help the assignor, so the member can continue.
    pub fn replace(&mut self, list: Vec<TaskOffset>, context: &Context) {
        let bytes = list.iter().map(|entry| TEXT_BYTES + entry.subtopology_id.len()).sum();
        if context.take_room(self.bytes, bytes) {
            *self = ReportedOffsets { list, bytes };
        }
    }
}

impl StreamsGroup {
    /// Uses the room for a member that replaces `old_id`. The first member also creates the group with its topology.
    pub(super) fn take_room(
        &self,
        [old_id, id]: [&Arc<str>; 2],
        member: &Member,
        topology: &Topology,
        context: &Context,
    ) -> Result<(), ApiError> {
        let of_group = match self.saved.topology {
            Some(_) => 0,
            None => group_bytes(GroupType::Streams, &self.id) + topology_bytes(topology),
        };
        if !context.take_room(self.saved.member_bytes(old_id), of_group + member_bytes(id, member)) {
            return Err(rejection::no_room());
        }
        Ok(())
    }
}

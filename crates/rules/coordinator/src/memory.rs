//! Estimates the memory of groups, so that the broker can limit it.
//!
//! Before a request, the broker sets the [room](GroupCoordinatorState::set_room) of its sender. A rule checks the room
//! before it enlarges a group. After each input, the broker counts the [`SizeChanges`]. Loading checks nothing.
//!
//! An estimate includes the indexes and the timers of the leader, and the unused parts of tree nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::messages::GroupMetadataValue;

use crate::context::Context;
use crate::kind::AnyGroup;
use crate::{GroupCoordinatorState, GroupType, LiveGroups, Record, Request};

/// A member of a consumer group, share group or streams group, without its texts and partitions.
pub(crate) const MEMBER_BYTES: usize = 1_536;
/// A partition in the target of a member, with the assignment that follows from it.
pub(crate) const PARTITION_BYTES: usize = 128;
/// A text in a list and in an index, without its characters.
pub(crate) const TEXT_BYTES: usize = 96;
/// A member in the record of a classic group, without its texts.
const STORED_MEMBER_BYTES: usize = 256;

/// The notes of the decisions since the broker last took them.
#[derive(Debug, Default)]
pub struct SizeChanges {
    /// The groups or transactional ids whose size may have changed.
    pub keys: BTreeSet<Arc<str>>,
    /// Whether a decision has needed more than its room.
    pub lacked_room: bool,
}

impl SizeChanges {
    pub(crate) fn note(&mut self, key: &str) {
        if !self.keys.contains(key) {
            self.keys.insert(key.into());
        }
    }

    /// Notes the group of a request that can change its size without a record.
    pub(crate) fn note_request(&mut self, request: &Request) {
        use Request::*;
        if matches!(request, JoinGroup { .. } | LeaveGroup { .. } | Skip(_) | StreamsGroupHeartbeat { .. }) {
            self.note(request.group_id().unwrap_or_default());
        }
    }
}

impl GroupCoordinatorState {
    /// Sets the bytes by which each following decision may enlarge a group. A new state has no limit.
    pub fn set_room(&mut self, bytes: usize) {
        self.room = bytes;
    }

    /// Returns the estimated memory of a group in bytes. 0 if the group does not exist.
    pub fn bytes_of(&self, live: &LiveGroups, group_id: &str) -> usize {
        let of_leader = |group: &dyn AnyGroup| {
            group_bytes(group.group_type(), group_id) + group.live_bytes() + live.watches.bytes_of(group_id)
        };
        live.find(group_id).map_or(0, of_leader) + self.group(group_id).map_or(0, |saved| saved.bytes)
    }

    /// Notes the groups that the records of a decision change.
    pub(crate) fn note_resized(&self, live: &mut LiveGroups, context: &Context) {
        let resized = &mut live.resized;
        resized.lacked_room |= context.lacked_room.get();
        for record in context.decision.records() {
            match record {
                Record::Group { group_id, .. } | Record::Offset { group_id, .. } => resized.note(group_id),
                Record::Consumer(id, _) | Record::Share(id, _) | Record::Streams(id, _) => resized.note(id),
                Record::Marker(producer, _) => {
                    for key in self.keys_of_transaction(producer.id) {
                        resized.note(&key.group_id);
                    }
                }
            }
        }
    }
}

/// Returns the memory of a group without members and offsets.
pub(crate) fn group_bytes(group_type: GroupType, group_id: &str) -> usize {
    let fixed = if group_type == GroupType::Classic { 1_792 } else { 4_096 };
    fixed + 3 * group_id.len()
}

pub(crate) fn texts_bytes<'a>(texts: impl IntoIterator<Item = &'a String>) -> usize {
    texts.into_iter().map(|text| TEXT_BYTES + 2 * text.len()).sum()
}

/// Returns the memory of a classic group's record. The leader has a copy of the group's texts.
pub(crate) fn metadata_bytes(value: &GroupMetadataValue) -> usize {
    let optional = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    let members = value.members.iter().map(|member| {
        let ids = member.member_id.len() + optional(&member.group_instance_id) + member.client_id.len();
        STORED_MEMBER_BYTES + ids + member.subscription.len() + member.assignment.len()
    });
    members.sum::<usize>() + 2 * (value.protocol_type.len() + optional(&value.protocol) + optional(&value.leader))
}

impl Context<'_> {
    /// Uses the room for new targets, of which each element needs `bytes`.
    /// Without room, the next heartbeat runs the assignor again.
    pub fn take_target_room(
        &self,
        old_sizes: impl Iterator<Item = usize>,
        new_sizes: impl Iterator<Item = usize>,
        bytes: usize,
    ) -> bool {
        self.take_room(old_sizes.sum::<usize>() * bytes, new_sizes.sum::<usize>() * bytes)
    }
}

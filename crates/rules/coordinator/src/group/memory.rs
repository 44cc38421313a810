//! The memory of a classic group's members. The log stores a member only after SyncGroup, and only with a single
//! protocol.

use protocol::messages::SyncGroupRequest;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;

use super::{Group, Joining, Member};
use crate::context::Context;
use crate::memory::TEXT_BYTES;

/// A member with its timer, without its texts and protocols.
const MEMBER_BYTES: usize = 768;
/// An id that waits for its member, with its timer.
const PENDING_BYTES: usize = 384;
/// Texts and metadata count in steps of this size, so that small changes need no room.
const STEP_BYTES: usize = 256;
/// The hyphen and the UUID at the end of a member id.
const ID_SUFFIX_BYTES: usize = 37;

fn member_bytes(id_bytes: usize, texts: [Option<&str>; 3], protocols: &[JoinGroupRequestProtocol]) -> usize {
    let texts: usize = texts.into_iter().flatten().map(|text| 2 * text.len()).sum();
    let protocols = protocols.iter().map(|protocol| TEXT_BYTES + 2 * protocol.name.len() + protocol.metadata.len());
    MEMBER_BYTES + (id_bytes + texts + protocols.sum::<usize>()).next_multiple_of(STEP_BYTES)
}

pub(super) fn pending_bytes(member_id: &str) -> usize {
    PENDING_BYTES + member_id.len()
}

impl Member {
    pub(super) fn bytes(&self) -> usize {
        let texts = [self.instance_id.as_deref(), Some(&self.client_id), self.presence.client_software.as_deref()];
        member_bytes(self.id.len(), texts, &self.protocols)
    }
}

impl Joining {
    /// Returns the memory of the sender as a member.
    pub fn member_bytes(&self) -> usize {
        self.bytes_with(&self.request.protocols)
    }

    fn bytes_with(&self, protocols: &[JoinGroupRequestProtocol]) -> usize {
        let instance_id = self.request.group_instance_id.as_deref();
        let client_id = self.caller.client_id.as_str();
        let id_bytes = instance_id.unwrap_or(client_id).len() + ID_SUFFIX_BYTES;
        let texts = [instance_id, Some(client_id), self.caller.client_software.as_deref()];
        member_bytes(id_bytes, texts, protocols)
    }
}

impl Group {
    /// Returns the memory of the sender with its previous protocols, because a member keeps its other texts.
    /// 0 for a new member.
    pub fn replaced_bytes(&self, joining: &Joining) -> usize {
        let request = &joining.request;
        let static_id = request.group_instance_id.as_ref().and_then(|id| self.static_members.get(id));
        let member = self.members.get(static_id.map_or(request.member_id.as_str(), |id| &**id));
        member.map_or(0, |member| joining.bytes_with(&member.protocols))
    }

    /// Uses the room for the leader's assignment. Small assignments need none, so that members that have joined can
    /// start.
    pub(super) fn take_assignment_room(&self, request: &SyncGroupRequest, context: &Context) -> bool {
        let stored = context.saved.get(&*self.id).and_then(|saved| saved.metadata.as_ref());
        let old: usize = stored.iter().flat_map(|value| &value.members).map(|member| member.assignment.len()).sum();
        let new = request.assignments.iter().map(|given| given.assignment.len()).sum();
        context.take_room(old.max(self.members.len() * STEP_BYTES), new)
    }

    pub(super) fn count_member_bytes(&self) -> usize {
        let pending = self.pending_members.keys().map(|id| pending_bytes(id));
        self.members.values().map(Member::bytes).chain(pending).sum()
    }
}

//! LeaveGroup for one or more members (KIP-345).

use protocol::ErrorCode;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::leave_group_response::MemberResponse;
use protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use super::Group;
use crate::context::Context;
use crate::{Cause, Rebalance};

/// From this version on, the request contains a list of members, and each has its own error.
const BATCHES_FROM: i16 = 3;

/// The members that leave, for any version of the request.
fn leaving_members(version: i16, request: LeaveGroupRequest) -> Vec<MemberIdentity> {
    if version >= BATCHES_FROM {
        return request.members;
    }
    vec![MemberIdentity { member_id: request.member_id, ..MemberIdentity::default() }]
}

/// Builds the response. Old versions contain only the error of their one member.
fn response(version: i16, members: Vec<MemberResponse>) -> LeaveGroupResponse {
    if version >= BATCHES_FROM {
        return LeaveGroupResponse { members, ..LeaveGroupResponse::default() };
    }
    let error_code = members.first().map_or(0, |member| member.error_code);
    LeaveGroupResponse { error_code, ..LeaveGroupResponse::default() }
}

fn left(leaving: MemberIdentity, error: ErrorCode) -> MemberResponse {
    MemberResponse {
        member_id: leaving.member_id,
        group_instance_id: leaving.group_instance_id,
        error_code: error.code(),
    }
}

/// Builds the response from the result of `leave` for each member.
pub(crate) fn leave_each(
    version: i16,
    request: LeaveGroupRequest,
    mut leave: impl FnMut(&MemberIdentity) -> Result<(), ErrorCode>,
) -> LeaveGroupResponse {
    let members = leaving_members(version, request).into_iter().map(|leaving| {
        let error = leave(&leaving).err().unwrap_or(ErrorCode::None);
        left(leaving, error)
    });
    response(version, members.collect())
}

impl Group {
    pub fn leave(&mut self, version: i16, request: LeaveGroupRequest, context: &mut Context) -> LeaveGroupResponse {
        let mut first = None;
        let response = leave_each(version, request, |leaving| {
            let rebalance = self.remove_leaving(leaving, context)?;
            first.get_or_insert(rebalance.with_reason(leaving.reason.as_deref()));
            Ok(())
        });

        // One rebalance serves all members that have left. The first of them counts as its cause.
        if let Some(rebalance) = first {
            self.rebalance_after_removal(rebalance, context);
        }
        response
    }

    /// Removes one member. Administrators can identify a static member by its instance id alone.
    fn remove_leaving(&mut self, leaving: &MemberIdentity, context: &mut Context) -> Result<Rebalance, ErrorCode> {
        let instance_id = leaving.group_instance_id.as_deref();
        let member_id = if leaving.member_id.is_empty() {
            let member_id = instance_id.and_then(|instance_id| self.static_members.get(instance_id));
            member_id.cloned().ok_or(ErrorCode::UnknownMemberId)?
        } else if self.remove_pending(&leaving.member_id, context) {
            return Ok(Rebalance::of_member(Cause::MemberLeft, &leaving.member_id, "unknown", "unknown"));
        } else {
            self.check_member(&leaving.member_id, instance_id)?;
            leaving.member_id.as_str().into()
        };
        Ok(self.drop_out(Cause::MemberLeft, &member_id, leaving.reason.as_deref(), context))
    }
}

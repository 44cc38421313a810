//! A member of a share group (pure; KIP-932). Members share partitions, so a member applies each assignment at once.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use protocol::{ErrorCode, PartitionId};

use super::ShareOptions;
use crate::error::{ClientError, check};

/// The member epoch to join.
const JOINS: i32 = 0;
/// The member epoch to leave.
const LEAVES: i32 = -1;
/// The shortest pause between two heartbeats.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// After this time without partitions, a member warns once.
/// The protocol has no error for a share state that the broker cannot store.
const UNASSIGNED_WARNING: Duration = Duration::from_secs(5);

/// The state of a member.
#[derive(Debug)]
pub(super) struct ShareMember {
    /// A heartbeat with all fields.
    full: ShareGroupHeartbeatRequest,
    epoch: i32,
    /// Whether the coordinator has confirmed the subscription.
    is_subscribed: bool,
    /// Whether the coordinator may know this member, so that it must leave the group.
    is_known: bool,
    /// The pause after the next heartbeat without partitions. It doubles up to the heartbeat interval, because the
    /// coordinator assigns new partitions only after it has initialized their state.
    unassigned_pause: Duration,
    /// The sum of the pauses since the member last had partitions. `None` after the warning.
    unassigned_for: Option<Duration>,
    pub(super) assignment: BTreeSet<PartitionId>,
}

impl ShareMember {
    /// Creates a member that has not joined. `rack` can be empty.
    pub(super) fn new(options: &ShareOptions, rack: &str, topics: Vec<String>) -> ShareMember {
        let full = ShareGroupHeartbeatRequest {
            group_id: options.group_id.clone(),
            member_id: options.member_id.to_string(),
            member_epoch: JOINS,
            rack_id: (!rack.is_empty()).then(|| rack.to_owned()),
            subscribed_topic_names: Some(topics),
        };
        let assignment = BTreeSet::new();
        ShareMember {
            full,
            epoch: JOINS,
            is_subscribed: false,
            is_known: false,
            unassigned_pause: PAUSE_MIN,
            unassigned_for: Some(Duration::ZERO),
            assignment,
        }
    }

    pub(super) fn group_id(&self) -> &str {
        &self.full.group_id
    }

    /// Returns the next heartbeat.
    pub(super) fn heartbeat(&mut self) -> ShareGroupHeartbeatRequest {
        self.is_known = true;
        if self.is_subscribed {
            self.short_heartbeat(self.epoch)
        } else {
            ShareGroupHeartbeatRequest { member_epoch: self.epoch, ..self.full.clone() }
        }
    }

    fn short_heartbeat(&self, member_epoch: i32) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest { member_epoch, rack_id: None, subscribed_topic_names: None, ..self.full.clone() }
    }

    /// Handles the result of a heartbeat. Returns the pause before the next one.
    ///
    /// # Errors
    /// All errors except a fence, after which the member joins again.
    pub(super) fn on_response(
        &mut self,
        response: Result<ShareGroupHeartbeatResponse, ClientError>,
    ) -> Result<Duration, ClientError> {
        let response = response.and_then(|response| {
            check(response.error_code, response.error_message.as_deref())?;
            Ok(response)
        });

        // The response to a full heartbeat repeats an assignment that may have been lost.
        self.is_subscribed = response.is_ok();
        match response {
            Ok(response) => Ok(self.apply(response)),
            Err(error) => self.on_error(error),
        }
    }

    fn apply(&mut self, response: ShareGroupHeartbeatResponse) -> Duration {
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.assignment =
                topics.flat_map(|it| it.partitions.iter().map(|index| PartitionId::new(it.topic_id, *index))).collect();
        }

        let interval = Duration::from_millis(u64::try_from(response.heartbeat_interval_ms).unwrap_or(0)).max(PAUSE_MIN);
        if !self.assignment.is_empty() {
            self.unassigned_for = Some(Duration::ZERO);
            return interval;
        }

        let pause = self.unassigned_pause.min(interval);
        self.unassigned_pause = pause * 2;
        self.wait_unassigned(pause);
        pause
    }

    fn wait_unassigned(&mut self, pause: Duration) {
        let Some(waited) = self.unassigned_for else { return };
        if waited < UNASSIGNED_WARNING {
            self.unassigned_for = Some(waited + pause);
            return;
        }

        self.unassigned_for = None;
        tracing::warn!(
            "The share group `{}` has assigned no partitions yet. Check that the topic exists, and search the brokers' logs for \
             `__share_group_state`",
            self.group_id()
        );
    }

    fn on_error(&mut self, error: ClientError) -> Result<Duration, ClientError> {
        let code = error.code();
        // The coordinator can delete an empty group after the session of its last member has expired.
        let is_deleted = code == Some(ErrorCode::GroupIdNotFound) && self.epoch != JOINS;
        if is_deleted || matches!(code, Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId)) {
            self.reset();
            return Ok(PAUSE_MIN);
        }

        self.is_known &= error.is_retriable() || self.epoch != JOINS;
        if code == Some(ErrorCode::UnsupportedVersion) || matches!(error, ClientError::UnsupportedApi(_)) {
            return Err(ClientError::NoShareProtocol);
        }
        Err(error)
    }

    /// Gives up all partitions. Returns the request to leave, if one is necessary. The next heartbeat joins again.
    pub(super) fn leave(&mut self) -> Option<ShareGroupHeartbeatRequest> {
        self.reset();
        if !self.is_known {
            return None;
        }

        self.is_known = false;
        Some(self.short_heartbeat(LEAVES))
    }

    fn reset(&mut self) {
        self.epoch = JOINS;
        self.is_subscribed = false;
        self.unassigned_pause = PAUSE_MIN;
        self.assignment.clear();
    }
}

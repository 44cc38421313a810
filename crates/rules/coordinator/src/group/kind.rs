//! A classic group among the other kinds: its offsets, their retention, and its deletion.

use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;

use super::{Group, Phase};
use crate::catalog::Catalog;
use crate::collision::TOPICS_MAX;
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::subscription::{subscribed_topics, topic_count};
use crate::withholding::{Reassignable, Withholding};
use crate::{CommittedOffset, GroupSummary, GroupType, Rebalance, Record};

impl AnyGroup for Group {
    fn group_type(&self) -> GroupType {
        GroupType::Classic
    }

    fn state(&self) -> &'static str {
        self.phase.name()
    }

    fn protocol_type(&self) -> &str {
        self.protocol_type.as_deref().unwrap_or_default()
    }

    fn is_empty(&self) -> bool {
        self.phase == Phase::Empty
    }

    fn live_bytes(&self) -> usize {
        self.member_bytes + self.protocol_type().len() + self.withholding.bytes()
    }

    fn size(&self) -> usize {
        self.members.len()
    }

    fn subscription(&self, member_id: &str) -> Option<Vec<String>> {
        if !self.is_consumer_group() {
            return Some(Vec::new());
        }

        let metadata = &self.members.get(member_id)?.protocols.first()?.metadata;
        if topic_count(metadata)? > TOPICS_MAX {
            return None;
        }
        subscribed_topics(metadata.clone())
    }

    fn summary(&self, _: &Catalog) -> GroupSummary {
        self.summarize()
    }

    fn assignment_of(&self, member_id: &str, _: &Catalog) -> Vec<(String, Vec<i32>)> {
        self.members.get(member_id).map(|member| self.named_partitions(member)).unwrap_or_default()
    }

    fn last_rebalance(&self) -> Option<&Rebalance> {
        self.last_rebalance.as_ref()
    }

    /// Checks that the commit comes from a member of this generation, or from a client without group management while
    /// the group is empty. Members can still commit during a rebalance until the new generation starts. Transactions
    /// can commit in each phase, and old producers do not name a member.
    fn check_commit(&self, _: i16, request: &OffsetCommitRequest, is_transactional: bool) -> Result<(), ErrorCode> {
        let generation = request.generation_id_or_member_epoch;
        let instance_id = request.group_instance_id.as_deref();
        if generation < 0 && self.phase == Phase::Empty {
            return Ok(());
        }
        if generation < 0 && request.member_id.is_empty() && instance_id.is_none() {
            return if is_transactional { Ok(()) } else { Err(ErrorCode::UnknownMemberId) };
        }

        self.check_member(&request.member_id, instance_id)?;
        if generation != self.generation {
            Err(ErrorCode::IllegalGeneration)
        } else if self.phase == Phase::CompletingRebalance && !is_transactional {
            Err(ErrorCode::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    fn check_offset_deletion(&self) -> Result<(), ErrorCode> {
        if self.is_empty() || self.is_consumer_group() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.has_subscriber(topic)
    }

    fn reads(&self, topic: &str) -> bool {
        self.topics().contains(topic)
    }

    fn withholding(&self) -> Option<&Withholding> {
        Some(&self.withholding)
    }

    /// The time from which the retention of an offset counts, in milliseconds since 1970 (KIP-211). For an empty group,
    /// that is the time at which it became empty. For groups that only commit, and for topics to which a stable
    /// consumer group no longer subscribes, it is the time of the commit. `None` while the offset is in use.
    fn unused_since(&self, topic: &str, offset: &CommittedOffset) -> Option<i64> {
        let committed = Some(offset.commit_timestamp_ms);
        match self.phase {
            _ if self.protocol_type.is_none() => committed,
            Phase::Empty if self.phase_since_ms >= 0 => Some(self.phase_since_ms),
            Phase::Empty => committed,
            Phase::Stable if self.is_consumer_group() && !self.is_subscribed_to(topic) => committed,
            _ => None,
        }
    }

    fn may_expire(&self) -> bool {
        self.is_empty() && self.pending_members.is_empty()
    }

    fn delete(&self, context: &mut Context) {
        context.append(Record::Group { group_id: self.id.to_string(), value: None });
    }
}

//! The rules that all kinds of groups share. A group id belongs to a single kind at a time.
//!
//! | joining member | replaces |
//! |---|---|
//! | classic | an empty consumer group or streams group |
//! | consumer | a classic group, and takes over its members |
//! | streams | an empty classic group |
//! | share | no group |

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::{ListGroupsRequest, ListGroupsResponse, OffsetCommitRequest};
use protocol::{ApiError, ErrorCode};

use crate::catalog::Catalog;
use crate::context::Context;
use crate::withholding::Withholding;
use crate::{CommittedOffset, GroupSummary, GroupType, LiveGroups, Rebalance};

/// A group of any kind in the memory of its coordinator.
pub(crate) trait AnyGroup {
    fn group_type(&self) -> GroupType;

    /// Kafka's name of the state.
    fn state(&self) -> &'static str;

    /// The protocol type in ListGroups.
    fn protocol_type(&self) -> &str {
        self.group_type().name()
    }

    fn is_empty(&self) -> bool;

    /// The number of members.
    fn size(&self) -> usize;

    /// The topics to which a member subscribes. Empty if the protocol has no subscriptions, and `None` if they are
    /// unknown or more than [`TOPICS_MAX`](crate::collision::TOPICS_MAX).
    fn subscription(&self, _member_id: &str) -> Option<Vec<String>> {
        Some(Vec::new())
    }

    /// The memory of the parts that the log does not store, in bytes.
    fn live_bytes(&self) -> usize {
        0
    }

    fn summary(&self, catalog: &Catalog) -> GroupSummary;

    /// The partitions of a member by topic. Empty unless the member is a consumer that can commit offsets.
    fn assignment_of(&self, _member_id: &str, _catalog: &Catalog) -> Vec<(String, Vec<i32>)> {
        Vec::new()
    }

    /// The start of the current state, in milliseconds since 1970, if this coordinator has seen it.
    fn state_since_ms(&self) -> Option<i64> {
        None
    }

    fn last_rebalance(&self) -> Option<&Rebalance>;

    /// Checks the sender of an OffsetCommit or a TxnOffsetCommit with this version.
    fn check_commit(
        &self,
        version: i16,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), ErrorCode>;

    /// Checks that the group accepts OffsetDelete.
    fn check_offset_deletion(&self) -> Result<(), ErrorCode> {
        Ok(())
    }

    /// The offsets of a subscribed topic do not expire, and nobody can delete them.
    fn is_subscribed_to(&self, topic: &str) -> bool;

    /// Whether a member is known to subscribe to the topic.
    fn reads(&self, topic: &str) -> bool {
        self.is_subscribed_to(topic)
    }

    /// `None` if the coordinator withholds no partitions from this kind of group.
    fn withholding(&self) -> Option<&Withholding> {
        None
    }

    /// The start of the retention of an offset, in milliseconds since 1970. `None` while the offset is in use.
    fn unused_since(&self, topic: &str, offset: &CommittedOffset) -> Option<i64> {
        if self.is_subscribed_to(topic) {
            return None;
        }
        // The commit of an idle partition can be much older than the stop of the last member.
        let stopped_ms = if self.is_empty() { self.state_since_ms() } else { None };
        stopped_ms.max(Some(offset.commit_timestamp_ms))
    }

    /// Whether retention removes the group as soon as it has no offsets.
    fn may_expire(&self) -> bool {
        self.is_empty()
    }

    /// Appends the records that delete the group, and cancels its timers. The offsets stay.
    fn delete(&self, context: &mut Context);
}

type Entries<'a> = Box<dyn Iterator<Item = (&'a Arc<str>, &'a dyn AnyGroup)> + 'a>;

/// The groups of a kind, by id.
pub(crate) trait Kind {
    fn find(&self, group_id: &str) -> Option<&dyn AnyGroup>;

    fn starting_at(&self, start: Bound<&str>) -> Entries<'_>;

    fn delete(&mut self, group_id: &str, context: &mut Context);
}

impl<G: AnyGroup> Kind for BTreeMap<Arc<str>, G> {
    fn find(&self, group_id: &str) -> Option<&dyn AnyGroup> {
        Some(self.get(group_id)?)
    }

    fn starting_at(&self, start: Bound<&str>) -> Entries<'_> {
        Box::new(self.range::<str, _>((start, Bound::Unbounded)).map(|(id, group)| (id, group as &dyn AnyGroup)))
    }

    fn delete(&mut self, group_id: &str, context: &mut Context) {
        if let Some(group) = self.remove(group_id) {
            group.delete(context);
        }
    }
}

impl LiveGroups {
    fn kinds(&self) -> impl Iterator<Item = &dyn Kind> {
        [&self.groups as &dyn Kind, &self.consumer_groups, &self.share_groups, &self.streams_groups].into_iter()
    }

    fn kinds_mut(&mut self) -> impl Iterator<Item = &mut dyn Kind> {
        [&mut self.groups as &mut dyn Kind, &mut self.consumer_groups, &mut self.share_groups, &mut self.streams_groups]
            .into_iter()
    }

    pub(crate) fn find(&self, group_id: &str) -> Option<&dyn AnyGroup> {
        self.kinds().find_map(|kind| kind.find(group_id))
    }

    pub(crate) fn type_of(&self, group_id: &str) -> Option<GroupType> {
        self.find(group_id).map(AnyGroup::group_type)
    }

    /// Returns the groups whose ids follow `after`, in order.
    pub(crate) fn all<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a dyn AnyGroup)> + use<'a> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut kinds: Vec<_> = self.kinds().map(|kind| kind.starting_at(start).peekable()).collect();
        std::iter::from_fn(move || {
            let heads = kinds.iter_mut().filter_map(|kind| Some((kind.peek()?.0, kind)));
            heads.min_by_key(|(id, _)| *id)?.1.next()
        })
    }

    /// Removes a group, if it exists, and appends its tombstones. Its offsets stay.
    pub(crate) fn remove_group(&mut self, group_id: &str, context: &mut Context) {
        for kind in self.kinds_mut() {
            kind.delete(group_id, context);
        }
    }

    /// Returns the error for a request to a group that does not exist with this type.
    /// Kafka calls an unknown group by different nouns.
    pub(crate) fn no_such_group(&self, group_id: &str, wanted: GroupType, noun: &str) -> ApiError {
        let message = match self.find(group_id) {
            Some(_) => format!("Group {group_id} is not a {} group.", wanted.name()),
            None => format!("{noun} {group_id} not found."),
        };
        ApiError::truncated(ErrorCode::GroupIdNotFound, message)
    }

    /// Whether no id belongs to two kinds.
    pub(crate) fn has_distinct_ids(&self) -> bool {
        self.all(None).map(|(id, _)| id).is_sorted_by(|first, second| first < second)
    }

    /// The start of a group's last rebalance. The log does not store it, so a new coordinator knows none.
    pub fn last_rebalance(&self, group_id: &str) -> Option<&Rebalance> {
        self.find(group_id)?.last_rebalance()
    }

    pub(crate) fn list(&self, request: &ListGroupsRequest) -> ListGroupsResponse {
        let passes = |filter: &[String], name: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        let listed = self.all(None).filter(|(_, group)| {
            // Kafka's filter spells this state of streams groups differently.
            let has_state = passes(&request.states_filter, group.state())
                || (group.state() == "NotReady" && passes(&request.states_filter, "not_ready"));
            has_state && passes(&request.types_filter, group.group_type().name())
        });

        let groups = listed.map(|(id, group)| ListedGroup {
            group_id: id.to_string(),
            protocol_type: group.protocol_type().to_owned(),
            group_state: group.state().to_owned(),
            group_type: group.group_type().name().to_owned(),
        });
        ListGroupsResponse { groups: groups.collect(), ..ListGroupsResponse::default() }
    }
}

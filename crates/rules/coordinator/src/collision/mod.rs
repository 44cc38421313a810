//! Finds groups that two applications use by mistake.
//! `docs/internals/decisions/consumer-groups.md#the-rules-for-collisions` lists the rules.
//! They never reject a member.
//!
//! 1. A change of the members, a rejected join or a commit without a member sets the group's [`Timer::Collision`].
//!    Heartbeats and the commits of members do nothing here.
//! 2. The timer starts a review: `profile` sorts the members into profiles and compares them, and `watch` decides
//!    whether a difference has lasted long enough.
//! 3. A change of the finding becomes a [`Notice`]. Nothing of this is in the log, so a new coordinator starts again.

mod commits;
mod name;
mod profile;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;

use config::keys::group::{YEOUL_GROUP_SHARING, YEOUL_GROUP_SHARING_GRACE_MS};
use coordinator_runtime::Token;
use diagnostics::{CollisionKind, GroupIdCollision};
use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;

pub use name::application_name;
pub(crate) use profile::{TOPICS_MAX, fingerprint, side_of};

use self::watch::{News, Watch};
use crate::catalog::Catalog;
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::{Caller, GroupCoordinatorState, LiveGroups, Notice, Record, Reply, Request, Settings, Timer};

/// A review follows a change after this time, so that it covers all changes of a rebalance.
const REVIEW_DELAY_MS: i64 = 500;

/// The groups for which a review is due.
#[derive(Debug, Default)]
pub(crate) struct Watches(BTreeMap<Arc<str>, Watch>);

/// A request to join a group, whose reply is not known yet.
pub(crate) struct Applicant {
    group_id: String,
    caller: Caller,
}

impl Watches {
    /// Returns the watch of a group, whose next review starts after `delay_ms` at the latest.
    fn schedule(&mut self, group_id: &str, delay_ms: i64, context: &mut Context) -> &mut Watch {
        let group: Arc<str> = self.0.get_key_value(group_id).map_or_else(|| group_id.into(), |(id, _)| id.clone());
        let watch = self.0.entry(group.clone()).or_default();

        let at_ms = context.now.uptime_ms + delay_ms;
        if watch.review_ms.is_none_or(|review_ms| review_ms > at_ms) {
            watch.review_ms = Some(at_ms);
            context.set_timer(Timer::Collision { group }, delay_ms);
        }
        watch
    }

    pub fn bytes_of(&self, group_id: &str) -> usize {
        self.0.get(group_id).map_or(0, Watch::bytes)
    }
}

impl GroupCoordinatorState {
    /// Returns the finding that two applications use a group, unless `yeoul.group.sharing` allows that.
    pub fn collision<'a>(&self, live: &'a LiveGroups, group_id: &str) -> Option<&'a GroupIdCollision> {
        let finding = live.watches.0.get(group_id)?.finding.as_deref()?;
        (live.find(group_id).is_some() && !is_allowed(group_id, &self.settings, &self.catalog)).then_some(finding)
    }

    /// Returns all groups that have such a finding.
    pub fn collisions<'a>(&self, live: &'a LiveGroups) -> impl Iterator<Item = (&'a Arc<str>, &'a GroupIdCollision)> {
        live.watches.0.keys().filter_map(|id| Some((id, self.collision(live, id)?)))
    }
}

impl LiveGroups {
    /// Collects evidence from a request before its decision. Pass the result to [`LiveGroups::note_outcome`].
    pub(crate) fn note_request(&mut self, request: &Request, context: &mut Context) -> Option<Applicant> {
        if let Request::OffsetCommit { caller, request, .. } = request
            && request.generation_id_or_member_epoch < 0
            && !caller.is_admin
        {
            self.note_commit(caller, request, context);
        }

        let (caller, _) = request.member().filter(|(_, is_join)| *is_join)?;
        Some(Applicant { group_id: request.group_id()?.to_owned(), caller: caller.clone() })
    }

    fn note_commit(&mut self, caller: &Caller, request: &OffsetCommitRequest, context: &mut Context) {
        let id = request.group_id.as_str();
        let now = context.now;

        // Most such groups have a single committer, and need no watch.
        if let Some(group) = self.groups.get_mut(id)
            && group.is_empty()
        {
            let last_committer = group.committer.replace(caller.connection);
            if last_committer.is_none_or(|last| last == caller.connection) && !self.watches.0.contains_key(id) {
                return;
            }
        }

        let Some(is_empty) = self.find(id).map(AnyGroup::is_empty) else { return };
        let is_new = !self.watches.0.contains_key(id);
        // An existing watch keeps the time of its next review.
        let delay_ms = if is_new { REVIEW_DELAY_MS } else { i32::MAX.into() };
        let watch = self.watches.schedule(id, delay_ms, context);
        if is_empty {
            watch.note_turn(caller.connection, request, || side_of(caller, id), now);
        } else {
            watch.note_outside_commit(|| side_of(caller, id), grace_ms(id, context), now);
        }

        if watch.has_new_incident() {
            self.watches.schedule(id, REVIEW_DELAY_MS, context);
        }
    }

    /// Collects evidence from the decision about a join.
    pub(crate) fn note_outcome(&mut self, applicant: Applicant, token: Token, context: &mut Context) {
        let Applicant { group_id, caller } = applicant;
        if self.find(&group_id).is_none_or(AnyGroup::is_empty) {
            return;
        }

        let is_rejected = context.rejected_topology.get()
            || context.decision.replies().iter().any(|(to, reply)| *to == token && is_mismatch(reply));
        let watch = self.watches.schedule(&group_id, self.review_delay_ms(&group_id), context);
        if is_rejected {
            watch.note_incident(CollisionKind::RejectedJoin, None, side_of(&caller, &group_id), context.now);
        }
    }

    /// Schedules a review if a decision has changed the members of its group.
    pub(crate) fn note_changes(&mut self, context: &mut Context) {
        let changed = context.decision.records().iter().rev().find_map(|record| match record {
            Record::Group { group_id, value } => value.as_ref().map(|_| group_id.as_str()),
            Record::Consumer(id, _) | Record::Share(id, _) | Record::Streams(id, _) => Some(&**id),
            Record::Offset { .. } | Record::Marker(..) => None,
        });
        match changed.map(str::to_owned) {
            Some(id) if self.is_classic_streams(&id) => self.review_collision(&id, context),
            Some(id) => self.schedule_review(&id, context),
            None => {
                if let Some(id) = context.identified.take() {
                    self.schedule_review(&id, context);
                }
            }
        }
    }

    pub(crate) fn schedule_review(&mut self, group_id: &str, context: &mut Context) {
        if self.find(group_id).is_some_and(|group| group.size() > 1) || self.watches.0.contains_key(group_id) {
            self.watches.schedule(group_id, self.review_delay_ms(group_id), context);
        }
    }

    /// A review visits each member, so a large group gets fewer of them.
    fn review_delay_ms(&self, group_id: &str) -> i64 {
        REVIEW_DELAY_MS + self.find(group_id).map_or(0, |group| group.size() as i64)
    }

    pub(crate) fn review_collision(&mut self, group_id: &str, context: &mut Context) {
        let (id, mut watch) =
            self.watches.0.remove_entry(group_id).unwrap_or_else(|| (group_id.into(), Watch::default()));
        let Some(group) = self.find(group_id) else { return };
        let old_bytes = watch.bytes();

        let members = group.summary(context.catalog).members.into_iter().map(|member| {
            let topics = group.subscription(&member.id);
            (member, topics)
        });
        let profiles = profile::profiles(group_id, members.collect());

        let is_streams = self.is_classic_streams(group_id);
        let delay_ms = watch.review(profiles, is_streams, grace_ms(group_id, context), context.now);

        match watch.take_news(is_allowed(group_id, context.settings, context.catalog), context.now.uptime_ms) {
            Some(News::Finding(collision)) => context.decision.send(Notice::Collision(id.clone(), collision)),
            Some(News::End) => context.decision.send(Notice::Separated(id.clone())),
            None => {}
        }

        if let Some(delay_ms) = delay_ms {
            watch.review_ms = None;
            self.watches.0.insert(id, watch);
            self.watches.schedule(group_id, delay_ms.max(self.review_delay_ms(group_id)), context);
        }

        if self.watches.bytes_of(group_id) > 0 || old_bytes > 0 {
            self.resized.note(group_id);
        }
    }
}

/// Whether the coordinator rejects a join for its protocol or its assignors.
fn is_mismatch(reply: &Reply) -> bool {
    let error: ErrorCode = match reply {
        Reply::JoinGroup(response) => response.error_code.into(),
        Reply::ConsumerGroupHeartbeat(response, _) => response.error_code.into(),
        Reply::StreamsGroupHeartbeat(response, _) => response.error_code.into(),
        Reply::Share(Err(rejection)) => rejection.code,
        _ => return false,
    };
    matches!(error, ErrorCode::InconsistentGroupProtocol | ErrorCode::GroupIdNotFound)
}

fn is_allowed(group_id: &str, settings: &Settings, catalog: &Catalog) -> bool {
    let own = catalog.image.configs.of_group(group_id).text(YEOUL_GROUP_SHARING);
    own.map_or(settings.names.allows_collisions, |text| text.eq_ignore_ascii_case("allow"))
}

fn grace_ms(group_id: &str, context: &Context) -> i64 {
    let own = context.catalog.image.configs.of_group(group_id).get(YEOUL_GROUP_SHARING_GRACE_MS);
    own.unwrap_or(context.settings.names.collision_grace_ms)
}

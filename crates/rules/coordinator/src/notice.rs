//! The events that a coordinator reports to operators: rebalances with their causes, and records that are too large.

use std::fmt;
use std::sync::Arc;

use diagnostics::{Client, Dropout, GroupIdCollision, Rewind, Side};

use crate::{Denial, LogQuery, StateChange};

/// Texts from clients are cut after this many characters.
const TEXT_CHARS_MAX: usize = 255;

/// A message of the coordinator for the broker. Most messages go to the log and the metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A group has started to rebalance.
    Rebalance(Arc<str>, GroupType, Rebalance),
    /// A group has lost a member that had joined recently.
    DroppedOut(Arc<str>, Box<Dropout>),
    /// A commit has moved offsets of a group backward.
    Rewound(Arc<str>, Box<Rewind>),
    /// The assignment of a member, or the topics of a regular expression, exceed `max.message.bytes`.
    /// The group keeps its assignment.
    TooLarge(Arc<str>),
    /// The new assignment of a group omits this many partitions. 0 means that the coordinator has released them all.
    Withheld(Arc<str>, usize),
    /// A skip has moved a group in this topic and partition to this offset.
    Skipped(Arc<str>, Arc<str>, i32, i64),
    /// A group lacks start offsets for new or empty partitions of this topic, because the memory for groups is full.
    NoStartOffsets(Arc<str>, Arc<str>),
    /// The broker must ask the leaders, and answer with [`Request::LogsFound`](crate::Request::LogsFound).
    NeedsLogs(LogQuery),
    /// The broker must initialize partitions of a share group, and report the outcome with
    /// [`ShareRequest`](crate::ShareRequest).
    ShareState(StateChange),
    /// Two applications use a group, or may do so.
    Collision(Arc<str>, Box<GroupIdCollision>),
    /// A group has shown no sign of a second application for a minute.
    Separated(Arc<str>),
    /// A client may not use a group. The group id is cut, and has no control characters.
    Denied(String, Box<Side>, Denial),
}

/// The protocol of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    /// The leader among the members computes the assignment.
    Classic,
    /// The coordinator computes the assignment (KIP-848).
    Consumer,
    /// Members share partitions, and acknowledge single records (KIP-932).
    Share,
    /// The coordinator assigns the tasks of Kafka Streams (KIP-1071).
    Streams,
}

impl GroupType {
    /// All types.
    pub const ALL: [GroupType; 4] = [GroupType::Classic, GroupType::Consumer, GroupType::Share, GroupType::Streams];

    /// Kafka's name, as in ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }
}

/// The event that starts a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A member joined.
    MemberJoined,
    /// A member left, or an administrator removed it.
    MemberLeft,
    /// A classic member joined again with the same topics, or a member of a streams group changed its metadata.
    MemberRejoined,
    /// A member sent no heartbeat in time.
    SessionTimeout,
    /// A member did not complete its part of a rebalance in time.
    RebalanceTimeout,
    /// A member changed its topics or its regular expression.
    SubscriptionChanged,
    /// Subscribed topics were created, deleted or extended.
    TopicsChanged,
    /// Most members prefer another assignor than before.
    AssignorChanged,
    /// An operator changed the standby replicas or the rack-aware tags of a streams group.
    SettingsChanged,
    /// The group exceeds `group.max.size`, or its record exceeds `max.message.bytes`.
    GroupTooLarge,
    /// The coordinator takes partitions from the members, or returns them.
    PartitionsWithheld,
}

impl Cause {
    /// All causes.
    pub const ALL: [Cause; 11] = [
        Cause::MemberJoined,
        Cause::MemberLeft,
        Cause::MemberRejoined,
        Cause::SessionTimeout,
        Cause::RebalanceTimeout,
        Cause::SubscriptionChanged,
        Cause::TopicsChanged,
        Cause::AssignorChanged,
        Cause::SettingsChanged,
        Cause::GroupTooLarge,
        Cause::PartitionsWithheld,
    ];

    /// The name in the log, in metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Cause::MemberJoined => "member_joined",
            Cause::MemberLeft => "member_left",
            Cause::MemberRejoined => "member_rejoined",
            Cause::SessionTimeout => "session_timeout",
            Cause::RebalanceTimeout => "rebalance_timeout",
            Cause::SubscriptionChanged => "subscription_changed",
            Cause::TopicsChanged => "topics_changed",
            Cause::AssignorChanged => "assignor_changed",
            Cause::SettingsChanged => "settings_changed",
            Cause::GroupTooLarge => "group_too_large",
            Cause::PartitionsWithheld => "partitions_held",
        }
    }

    /// The end of a sentence about the member, or a whole sentence if the cause has no member.
    fn text(self) -> &'static str {
        match self {
            Cause::MemberJoined => "joined",
            Cause::MemberLeft => "left",
            Cause::MemberRejoined => "joined again",
            Cause::SessionTimeout => "timed out: it sent no heartbeat within its session timeout",
            Cause::RebalanceTimeout => "timed out: it did not complete a rebalance within its max.poll.interval.ms",
            Cause::SubscriptionChanged => "changed its subscription",
            Cause::TopicsChanged => "the subscribed topics or their partitions changed",
            Cause::AssignorChanged => "requested another assignor",
            Cause::SettingsChanged => "the assignment settings of the group changed",
            Cause::GroupTooLarge => "the group exceeds group.max.size, or max.message.bytes of __consumer_offsets",
            Cause::PartitionsWithheld => {
                "the coordinator withholds or releases partitions, for a skip or for the order of keys"
            }
        }
    }
}

/// The start of a rebalance. It displays as a sentence without control characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebalance {
    /// The kind of event.
    pub cause: Cause,
    /// The id, client id and host of the responsible member, if there is one.
    pub member: Option<[String; 3]>,
    /// The reason that the client gave (KIP-800).
    pub reason: Option<String>,
    /// The time, in milliseconds since 1970.
    pub at_ms: i64,
}

impl Rebalance {
    /// [`Context::report_rebalance`](crate::context::Context::report_rebalance) sets the time.
    pub(crate) fn new(cause: Cause) -> Rebalance {
        Rebalance { cause, member: None, reason: None, at_ms: 0 }
    }

    pub(crate) fn of_member(cause: Cause, member_id: &str, client_id: &str, client_host: &str) -> Rebalance {
        Rebalance { member: Some([member_id, client_id, client_host].map(client_text)), ..Rebalance::new(cause) }
    }

    pub(crate) fn with_reason(self, reason: Option<&str>) -> Rebalance {
        Rebalance { reason: reason.filter(|reason| !reason.is_empty()).map(client_text), ..self }
    }

    /// Whether the responsible member has exceeded `max.poll.interval.ms`.
    /// `could_exceed` says whether it was a member for that long.
    ///
    /// Such a member leaves by itself. Java says why, but only with the classic protocol.
    pub(crate) fn exceeds_poll_interval(&self, could_exceed: bool) -> bool {
        match (self.cause, &self.reason) {
            (Cause::MemberLeft, Some(reason)) => reason.contains("poll timeout"),
            (Cause::MemberLeft, None) => could_exceed,
            (cause, _) => cause == Cause::RebalanceTimeout,
        }
    }
}

impl From<&Rebalance> for diagnostics::Rebalance {
    fn from(rebalance: &Rebalance) -> Self {
        diagnostics::Rebalance {
            cause: rebalance.cause.name().to_owned(),
            member: rebalance.member.as_ref().map(|[_, client_id, host]| client(client_id, host)),
            reason: rebalance.reason.clone(),
            at_ms: rebalance.at_ms,
        }
    }
}

pub(crate) fn client(client_id: &str, client_host: &str) -> Client {
    Client { client_id: client_text(client_id), host: client_host.trim_start_matches('/').to_owned() }
}

impl fmt::Display for Rebalance {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some([member_id, client_id, client_host]) = &self.member {
            write!(formatter, "member {member_id} (client {client_id} at {client_host}) ")?;
        }
        formatter.write_str(self.cause.text())?;
        if let Some(reason) = &self.reason {
            write!(formatter, " (client's reason: {reason})")?;
        }
        Ok(())
    }
}

/// Returns what the coordinator keeps and shows of a text that a client chose.
pub(crate) fn client_text(chosen: &str) -> String {
    text::excerpt(chosen, TEXT_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_cannot_forge_or_flood_lines_of_the_log() {
        let rebalance = Rebalance::of_member(Cause::MemberLeft, "m\n1", "c", "/h").with_reason(Some("closed"));
        assert_eq!(rebalance.to_string(), r"member m\n1 (client c at /h) left (client's reason: closed)");
        assert!(rebalance.with_reason(Some(&"x".repeat(30_000))).to_string().len() < 400);
    }
}

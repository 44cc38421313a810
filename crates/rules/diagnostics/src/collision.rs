//! A group id collision: a coordinator's finding that two applications use the same group, and the commands that
//! separate them.

use std::fmt;

use chrono::{DateTime, SecondsFormat};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Group, GroupType, Member, Skip};

/// Two applications in a group. All texts are short, and have no control characters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupIdCollision {
    /// The rule of `docs/internals/decisions/consumer-groups.md#the-rules-for-collisions`, from `A` to `F`.
    pub rule: String,
    /// The observation that meets the rule.
    pub kind: CollisionKind,
    /// The observation as an English sentence. It names no topic.
    pub evidence: String,
    /// False for a note: the members differ, but they can belong to a single application.
    pub is_warning: bool,
    /// The time at which the coordinator first reported it.
    pub since_ms: i64,
    /// The application that used the group first.
    pub first: Side,
    /// The application that should move to another group.
    pub second: Side,
}

/// The observation that tells two applications apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CollisionKind {
    /// The coordinator rejected a join for its protocol, its assignors or its topology.
    RejectedJoin,
    /// A client that is not a member commits offsets while the group has members.
    OutsideCommits,
    /// Two connections take turns to commit the same partition.
    AlternatingCommits,
    /// A member got partitions of a topic to which it does not subscribe.
    ForeignAssignment,
    /// The members have different principals.
    Principals,
    /// The members use different client libraries.
    Libraries,
    /// The client ids contain different names.
    #[default]
    Names,
    /// The members have no topic in common.
    Topics,
    /// Two members are the same task of Kafka Connect.
    ConnectTask,
}

impl CollisionKind {
    /// Each kind with its rule and its sentence, in the order of the variants.
    pub(crate) const RULES: [(CollisionKind, &str, &str); 9] = [
        (Self::RejectedJoin, "A", "The coordinator rejected a join for its protocol, its assignors or its topology."),
        (Self::OutsideCommits, "B", "A client that is not a member commits offsets while the group has members."),
        (Self::AlternatingCommits, "C", "Two connections take turns to commit the same partition."),
        (Self::ForeignAssignment, "D", "A member got partitions of a topic to which it does not subscribe."),
        (Self::Principals, "E", "The members have different principals."),
        (Self::Libraries, "E", "The members use different client libraries."),
        (Self::Names, "E", "The client ids of the members contain different names."),
        (Self::Topics, "E", "The members have no topic in common."),
        (Self::ConnectTask, "F", "Two members are the same task of Kafka Connect."),
    ];
}

/// One of the two applications. It displays as `billing (client billing-1 on 10.0.0.7, User:app, librdkafka, topic orders)`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Side {
    /// The client id without the parts that number its instances. `None` for the default id of a library.
    pub name: Option<String>,
    /// The client id of its oldest member.
    pub client_id: String,
    /// The principal, if the coordinator knows it.
    pub principal: Option<String>,
    /// The name of the client library, if the coordinator knows it.
    pub library: Option<String>,
    /// Up to three addresses.
    pub hosts: Vec<String>,
    /// Up to three topics.
    pub topics: Vec<String>,
    /// The number of its members. 0 for a client that only commits, or that could not join.
    pub members: u32,
    /// The time at which its oldest member joined; `None` after the coordinator moved.
    pub joined_ms: Option<i64>,
}

impl Side {
    /// Returns the name, or else the client id.
    pub fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.client_id)
    }
}

impl fmt::Display for Side {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} (client {} on {}", self.label(), self.client_id, self.hosts.join(" and "))?;
        for text in self.principal.iter().chain(&self.library) {
            write!(formatter, ", {text}")?;
        }
        for topic in &self.topics {
            write!(formatter, ", topic {topic}")?;
        }
        formatter.write_str(")")
    }
}

/// The users, the owner and the skips of a group name, for `yeoul consumer-groups`. The group need not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameReport {
    /// The group id.
    pub group: String,
    /// The finding that two applications use it.
    pub collision: Option<GroupIdCollision>,
    /// The members. Their texts can contain control characters.
    pub members: Vec<Member>,
    /// Whether the group has committed offsets.
    pub has_offsets: bool,
    /// The topics of these offsets that the caller may describe.
    pub topics: Vec<String>,
    /// Whether the group can have offsets in other topics.
    pub hides_topics: bool,
    /// The owner, the client ids, the principals and the hosts of the reservation.
    /// Empty if the caller may not read the group's settings.
    pub reservation: Vec<Option<String>>,
    /// The recent skips in the topics that the caller may describe.
    pub skips: Vec<Skip>,
}

/// The steps that separate two applications. Each command is a list of unquoted arguments for `yeoul groups`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Separation {
    /// A group id for the second application.
    pub new_group: String,
    /// Previews a rewind to the arrival of the second application. `None` if that time is unknown, or without `rewind`.
    pub rewind_to_arrival: Option<Vec<String>>,
    /// Previews a reset to the earliest offsets. `None` if no message can be missed.
    pub rewind: Option<Vec<String>>,
    /// Copies the committed offsets to the new group. `None` if the group has none.
    pub copy: Option<Vec<String>>,
    /// Reserves the group for the first application. `None` if neither a name nor a principal tells it from the second.
    pub reserve: Option<Vec<String>>,
}

impl GroupIdCollision {
    /// Creates a warning without a time.
    pub fn new(kind: CollisionKind, first: Side, second: Side) -> GroupIdCollision {
        let (_, rule, evidence) = CollisionKind::RULES[kind as usize];
        GroupIdCollision {
            rule: rule.to_owned(),
            kind,
            evidence: evidence.to_owned(),
            is_warning: true,
            since_ms: 0,
            first,
            second,
        }
    }

    /// Returns the steps that move the second application out of a group.
    pub fn separation(&self, group_id: &str, has_offsets: bool) -> Separation {
        let new_group = format!("{group_id}-{}", plain(self.second.name.as_deref().unwrap_or("2")));
        let copy = command("reset-offsets", &new_group, &["--all-topics", "--execute"], &[("--from-group", group_id)]);
        let copy = has_offsets.then_some(copy);
        let owner = self.owner(group_id);
        let reserve = self
            .condition()
            .map(|(flag, value)| command("reserve", group_id, &["--adopt"], &[("--owner", &owner), (flag, &value)]));
        let rewind = if has_offsets { self.rewind(group_id) } else { None };
        let rewind_to_arrival = if rewind.is_some() { self.rewind_to_arrival(group_id) } else { None };
        Separation { new_group, rewind_to_arrival, rewind, copy, reserve }
    }

    /// A plain reset to that time would skip the backlog of a group that lags.
    fn rewind_to_arrival(&self, group_id: &str) -> Option<Vec<String>> {
        let time =
            DateTime::from_timestamp_millis(self.second.joined_ms?)?.to_rfc3339_opts(SecondsFormat::Millis, true);
        Some(command("reset-offsets", group_id, &["--all-topics", "--rewind-only"], &[("--to-datetime", &time)]))
    }

    /// No later offset is known to precede all missed records:
    /// see `docs/internals/decisions/consumer-groups.md#group-id-collisions`.
    fn rewind(&self, group_id: &str) -> Option<Vec<String>> {
        if matches!(self.kind, CollisionKind::RejectedJoin | CollisionKind::ForeignAssignment | CollisionKind::Topics) {
            return None;
        }
        Some(command("reset-offsets", group_id, &["--all-topics", "--to-earliest"], &[]))
    }

    /// Returns the name of the first application for a reservation.
    pub(crate) fn owner(&self, group_id: &str) -> String {
        plain(self.first.name.as_deref().unwrap_or(group_id))
    }

    /// Returns the flag and the value of a condition that only the first application meets.
    pub(crate) fn condition(&self) -> Option<(&'static str, String)> {
        let first = &self.first;
        let second = &self.second;
        if first.principal != second.principal && second.principal.is_some() && first.principal.is_some() {
            return Some(("--principal", first.principal.clone()?));
        }
        let is_own_prefix = |name: &&String| first.client_id.starts_with(*name) && !second.client_id.starts_with(*name);
        // A condition on hosts would lock the application out when it moves.
        let name = first.name.as_ref().filter(is_own_prefix).filter(|name| !name.contains([',', '*']))?;
        Some(("--client-id", format!("{name}*")))
    }

    /// Returns the finding without the topics that a viewer may not describe.
    #[must_use]
    pub fn restricted(&self, is_visible: impl Fn(&str) -> bool) -> GroupIdCollision {
        let mut collision = self.clone();
        for side in [&mut collision.first, &mut collision.second] {
            side.topics.retain(|topic| is_visible(topic));
        }
        collision
    }
}

impl Group {
    /// Returns the finding of the coordinator, unless it is only a note.
    pub fn collision_warning(&self) -> Option<&GroupIdCollision> {
        self.collision.as_deref().filter(|collision| collision.is_warning)
    }

    /// Returns the steps that move the second application out of this group. `None` without a finding.
    pub fn separation(&self) -> Option<Separation> {
        let has_offsets = self.group_type != GroupType::Share && self.committed_ms().is_some();
        Some(self.collision.as_ref()?.separation(&self.id, has_offsets))
    }
}

/// Returns the words of a command. As a separate word, a value that starts with a hyphen would be another flag.
fn command(verb: &str, group_id: &str, flags: &[&str], options: &[(&str, &str)]) -> Vec<String> {
    let option = |(name, value): &(&str, &str)| match value.starts_with('-') {
        true => vec![format!("{name}={value}")],
        false => vec![(*name).to_owned(), (*value).to_owned()],
    };
    let name = if group_id.starts_with('-') { format!("--group={group_id}") } else { group_id.to_owned() };
    let flags = flags.iter().map(|flag| (*flag).to_owned());
    [verb.to_owned(), name].into_iter().chain(flags).chain(options.iter().flat_map(option)).collect()
}

/// Clients choose their names, and users copy the result into a file of settings.
fn plain(name: &str) -> String {
    name.replace(|letter: char| !letter.is_alphanumeric() && !"._".contains(letter), "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn side(name: Option<&str>, client_id: &str, host: &str) -> Side {
        let name = name.map(str::to_owned);
        let client_id = client_id.to_owned();
        Side { name, client_id, hosts: vec![host.to_owned()], ..Side::default() }
    }

    fn reserve(first: Side, second: Side) -> Option<String> {
        Some(
            GroupIdCollision { first, second, ..GroupIdCollision::default() }.separation("g", true).reserve?[3..]
                .join(" "),
        )
    }

    #[test]
    fn each_kind_has_its_own_rule() {
        assert!(CollisionKind::RULES.iter().enumerate().all(|(index, (kind, ..))| *kind as usize == index));
    }

    #[test]
    fn the_suggested_reservation_admits_only_the_first_application() {
        let billing = || side(Some("billing"), "billing-1", "10.0.0.1");
        let audit = side(Some("audit"), "audit-1", "10.0.0.1");
        assert_eq!(reserve(billing(), audit).unwrap(), "--owner billing --client-id billing*");
        let longer = |host| side(Some("billing-audit"), "billing-audit-1", host);
        assert_eq!(reserve(billing(), longer("10.0.0.2")), None);
        assert_eq!(reserve(billing(), longer("10.0.0.1")), None);
        let of = |principal: &str| Side { principal: Some(principal.to_owned()), ..side(None, "rdkafka", "10.0.0.1") };
        assert_eq!(reserve(of("User:a"), of("User:b")).unwrap(), "--owner g --principal User:a");
    }

    #[test]
    fn a_group_can_return_to_the_arrival_of_the_second_application_or_to_the_start() {
        let second = Side { joined_ms: Some(1_000), ..Side::default() };
        let Separation { rewind_to_arrival, rewind, .. } =
            GroupIdCollision::new(CollisionKind::Names, Side::default(), second).separation("g", true);
        assert!(rewind_to_arrival.unwrap().join(" ").contains("--rewind-only --to-datetime 1970-01-01T00:00:01.000Z"));
        assert_eq!(rewind.unwrap().join(" "), "reset-offsets g --all-topics --to-earliest");
    }

    #[test]
    fn a_client_cannot_add_a_setting_to_the_suggested_group_id() {
        let collision = GroupIdCollision { second: side(Some("a b=c"), "a b=c", "h"), ..GroupIdCollision::default() };
        assert_eq!(collision.separation("g", false).new_group, "g-a-b-c");
    }
}

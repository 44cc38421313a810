//! The evidence about a single group: how long its profiles have differed, its incidents, and the finding that follows.

use coordinator_runtime::Now;
use diagnostics::{CollisionKind, GroupIdCollision, Side};
use protocol::messages::OffsetCommitRequest;

use super::commits::{Handover, OutsideCommits, PAUSE_MS_MAX, Turns};
use super::profile::{Difference, Profile, fingerprint};

/// A clear difference must last this long, so that a member can hand its work to its successor.
const CLEAR_MS: i64 = 3_000;
const MINUTE_MS: i64 = 60_000;
/// The time between two reviews while a clear difference waits for its confirmation.
const SOON_MS: i64 = 1_000;
/// The longest time between two reviews. It also limits the delay of a changed setting.
const LATER_MS: i64 = 10_000;
/// A watch in its map, with its timer.
const WATCH_BYTES: usize = 512;
/// The fixed part of a [`Side`] and of its lists.
const SIDE_BYTES: usize = 512;

/// Exists while a review is due. Times are uptimes in milliseconds, unless their comment differs.
#[derive(Debug, Default)]
pub(super) struct Watch {
    pub review_ms: Option<i64>,
    ages: Vec<Age>,
    incident: Option<Box<Incident>>,
    outside_commits: Option<OutsideCommits>,
    turns: Turns,
    /// The older of two connections that alternate.
    older_committer: Option<Box<Side>>,
    pub finding: Option<Box<GroupIdCollision>>,
    logged: Option<Logged>,
}

/// The history of a profile.
#[derive(Clone, Copy, Debug)]
struct Age {
    fingerprint: u64,
    /// The join of the first member that the profile ever had, in milliseconds since 1970.
    joined_ms: Option<i64>,
    appeared_ms: i64,
    /// The last time at which the profile lost a member, or else its appearance.
    steady_since_ms: i64,
    sizes: [u32; 2],
}

/// An event that shows a second application, which can have left before the next review.
#[derive(Debug)]
struct Incident {
    kind: CollisionKind,
    /// `None` stands for the oldest profile.
    first: Option<Side>,
    second: Side,
    at: Now,
}

/// The last finding in the log.
#[derive(Clone, Copy, Debug)]
struct Logged {
    fingerprint: u64,
    is_warning: bool,
    at_ms: i64,
    /// The last review with a finding of this severity.
    seen_ms: i64,
}

/// A line for the log.
pub(super) enum News {
    Finding(Box<GroupIdCollision>),
    End,
}

impl Watch {
    pub fn note_incident(&mut self, kind: CollisionKind, first: Option<Side>, second: Side, at: Now) {
        self.incident = Some(Box::new(Incident { kind, first, second, at }));
    }

    /// Notes a commit from outside a group that has members.
    pub fn note_outside_commit(&mut self, committer: impl FnOnce() -> Side, grace_ms: i64, now: Now) {
        let series = OutsideCommits::after(self.outside_commits, now.uptime_ms);
        self.outside_commits = Some(series);
        if series.has_lasted(grace_ms.min(MINUTE_MS)) {
            self.note_incident(CollisionKind::OutsideCommits, None, committer(), now);
        }
    }

    /// Notes a commit to a group without members.
    pub fn note_turn(&mut self, connection: u64, request: &OffsetCommitRequest, side: impl FnOnce() -> Side, now: Now) {
        match (self.turns.note(connection, request, now.uptime_ms), self.older_committer.as_deref()) {
            (Some(Handover::ToOlder), _) => self.older_committer = Some(Box::new(side())),
            (Some(Handover::Alternation), Some(older)) => {
                self.note_incident(CollisionKind::AlternatingCommits, Some(older.clone()), side(), now);
            }
            _ => {}
        }
    }

    /// Whether an incident waits for its first review.
    pub fn has_new_incident(&self) -> bool {
        self.incident.is_some() && self.finding.as_ref().is_none_or(|finding| !finding.is_warning)
    }

    /// Determines the finding. Returns the time until the next review, or `None` if only a change of the group can
    /// change the result.
    ///
    /// `is_streams`: Kafka Streams stops when it gets an unknown topic, so that assignment never lasts.
    pub fn review(&mut self, profiles: Vec<Profile>, is_streams: bool, grace_ms: i64, now: Now) -> Option<i64> {
        let profiles = self.with_ages(profiles, now.uptime_ms);

        let mut lasting = None;
        let mut note = None;
        let mut wait_ms = None;
        for (older, newer) in pairs(&profiles) {
            let collision = |kind| GroupIdCollision::new(kind, older.0.side(), newer.0.side());
            if note.is_none() && older.0.deserves_note(&newer.0) {
                note = Some(GroupIdCollision { is_warning: false, ..collision(CollisionKind::Topics) });
            }

            let Some(difference) = older.0.difference(&newer.0) else { continue };
            let (Difference::Clear(kind) | Difference::Lasting(kind)) = difference;
            let left_ms = time_left(difference, older, newer, grace_ms, now.uptime_ms);
            // A warning stays while its members restart.
            let is_known = self.finding.as_ref().is_some_and(|known| known.is_warning && known.kind == kind);
            if is_streams && kind == CollisionKind::ForeignAssignment {
                self.note_incident(kind, Some(older.0.side()), newer.0.side(), now);
            } else if left_ms <= 0 || is_known {
                lasting.get_or_insert_with(|| collision(kind));
            } else {
                // Nobody reads such a partition, so the lag needs an explanation before the grace period ends.
                if kind == CollisionKind::ForeignAssignment {
                    note = Some(GroupIdCollision { is_warning: false, ..collision(kind) });
                }
                wait_ms = Some(left_ms.min(wait_ms.unwrap_or(LATER_MS)));
            }
        }

        self.expire(&profiles, grace_ms, now.uptime_ms);
        let finding = lasting.or_else(|| self.incident.as_ref()?.to_finding(&profiles)).or(note);
        self.replace_finding(finding, now.wall_ms);

        let has_evidence = self.finding.is_some() || self.outside_commits.is_some() || !self.turns.is_empty();
        wait_ms.or((has_evidence || self.logged.is_some()).then_some(LATER_MS))
    }

    /// Continues the history of each profile, and orders the profiles by it.
    fn with_ages(&mut self, profiles: Vec<Profile>, uptime_ms: i64) -> Vec<(Profile, Age)> {
        let with_age = |profile: Profile| {
            let fingerprint = profile.fingerprint;
            let joined_ms = profile.joined_ms;
            let sizes = [profile.members, profile.relatives];
            let new = Age { fingerprint, joined_ms, appeared_ms: uptime_ms, steady_since_ms: uptime_ms, sizes };
            let known = self.ages.iter().find(|age| age.fingerprint == fingerprint).unwrap_or(&new);
            let has_shrunk = sizes[0] < known.sizes[0] || sizes[1] < known.sizes[1];
            let steady_since_ms = if has_shrunk { uptime_ms } else { known.steady_since_ms };
            (profile, Age { steady_since_ms, sizes, ..*known })
        };

        let mut aged: Vec<_> = profiles.into_iter().map(with_age).collect();
        aged.sort_by_key(|(_, age)| age.joined_ms);
        self.ages = aged.iter().map(|(_, age)| *age).collect();
        aged
    }

    fn expire(&mut self, profiles: &[(Profile, Age)], grace_ms: i64, uptime_ms: i64) {
        let retention_ms = grace_ms.clamp(MINUTE_MS, PAUSE_MS_MAX);
        if let Some(incident) = &self.incident {
            // If all members are younger, the rejected client may have replaced them.
            let has_older_member = profiles.iter().any(|(profile, _)| profile.joined_ms <= Some(incident.at.wall_ms));
            let needs_older_member = incident.kind != CollisionKind::AlternatingCommits;
            if uptime_ms - incident.at.uptime_ms > retention_ms || (needs_older_member && !has_older_member) {
                self.incident = None;
            }
        }

        if self.outside_commits.is_some_and(|series| profiles.is_empty() || uptime_ms - series.last_ms > MINUTE_MS) {
            self.outside_commits = None;
        }

        self.turns.expire(uptime_ms);
    }

    fn replace_finding(&mut self, finding: Option<GroupIdCollision>, wall_ms: i64) {
        let before = self.finding.take();
        self.finding = finding.map(|finding| {
            let continued = before.filter(|before| before.is_warning == finding.is_warning);
            Box::new(GroupIdCollision { since_ms: continued.map_or(wall_ms, |before| before.since_ms), ..finding })
        });
    }

    /// Returns the change since the last line in the log.
    /// A finding that ends and returns within a minute causes no line.
    pub fn take_news(&mut self, is_allowed: bool, uptime_ms: i64) -> Option<News> {
        let finding = if is_allowed { None } else { self.finding.as_deref() };
        // A note does not replace a warning in the log.
        let has_logged_warning = self.logged.is_some_and(|logged| logged.is_warning);
        let Some(finding) = finding.filter(|finding| finding.is_warning || !has_logged_warning) else {
            let ended = self.logged.take_if(|logged| uptime_ms - logged.seen_ms >= MINUTE_MS)?;
            return ended.is_warning.then_some(News::End);
        };

        let fingerprint = fingerprint((&finding.rule, &finding.first.name, &finding.second.name));
        if let Some(logged) = self.logged.as_mut().filter(|logged| logged.is_warning == finding.is_warning)
            && (logged.fingerprint == fingerprint || uptime_ms - logged.at_ms < MINUTE_MS)
        {
            logged.seen_ms = uptime_ms;
            return None;
        }

        self.logged =
            Some(Logged { fingerprint, is_warning: finding.is_warning, at_ms: uptime_ms, seen_ms: uptime_ms });
        Some(News::Finding(Box::new(finding.clone())))
    }

    /// Returns the estimated memory. A watch without evidence counts nothing, because it ends at its first review.
    pub fn bytes(&self) -> usize {
        let of_finding = self.finding.iter().flat_map(|finding| [&finding.first, &finding.second]);
        let of_incident = self.incident.iter().flat_map(|incident| incident.first.iter().chain([&incident.second]));
        let sides = of_finding.chain(of_incident).chain(self.older_committer.as_deref());
        let evidence = sides.map(side_bytes).sum::<usize>() + self.ages.len() * size_of::<Age>() + self.turns.bytes();
        if evidence == 0 { 0 } else { WATCH_BYTES + evidence }
    }
}

impl Incident {
    fn to_finding(&self, profiles: &[(Profile, Age)]) -> Option<GroupIdCollision> {
        let first = self.first.clone().or_else(|| Some(profiles.first()?.0.side()))?;
        Some(GroupIdCollision::new(self.kind, first, self.second.clone()))
    }
}

/// Returns each pair once, in the order of the list.
fn pairs<T>(all: &[T]) -> impl Iterator<Item = (&T, &T)> {
    all.iter().enumerate().flat_map(|(index, first)| all[index + 1..].iter().map(move |second| (first, second)))
}

/// Returns the time for which a difference must still last.
fn time_left(
    difference: Difference,
    (older, old): &(Profile, Age),
    (newer, new): &(Profile, Age),
    grace_ms: i64,
    uptime_ms: i64,
) -> i64 {
    let left_ms = match difference {
        Difference::Clear(_) => CLEAR_MS - (uptime_ms - old.appeared_ms.max(new.appeared_ms)),
        // After a failover, either profile can be the one that a rollout replaces.
        Difference::Lasting(_) if old.joined_ms == new.joined_ms => {
            grace_ms - (uptime_ms - old.steady_since_ms.max(new.steady_since_ms))
        }
        Difference::Lasting(_) => grace_ms - (uptime_ms - old.steady_since_ms.max(new.appeared_ms)),
    };
    if older.has_outlived_join_of(newer) { left_ms } else { left_ms.max(SOON_MS) }
}

fn side_bytes(side: &Side) -> usize {
    let optional = [&side.name, &side.principal, &side.library].into_iter().flatten();
    let texts = optional.chain([&side.client_id]).chain(&side.hosts).chain(&side.topics);
    SIDE_BYTES + texts.map(String::len).sum::<usize>()
}

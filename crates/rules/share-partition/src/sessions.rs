//! Share sessions: the partitions that a member reads from this broker, and the order of its requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{ErrorCode, PartitionId};

/// The epoch of a request that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes a session.
pub const FINAL_EPOCH: i32 = -1;

/// The key of a session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// The share group.
    pub group_id: Arc<str>,
    /// The id that the client has chosen.
    pub member_id: Arc<str>,
}

/// A session has ended, or a connection has stopped using a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Departure {
    /// The group, which may now be unused.
    pub group_id: Arc<str>,
    /// The member whose locks the caller must release.
    pub member_id: Option<Arc<str>>,
}

/// The result of a fetch for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No records.
    Empty,
    /// Some records.
    Records,
    /// An error.
    Failed,
}

#[derive(Debug)]
struct Session {
    /// The epoch of the next request.
    epoch: i32,
    connection_id: u64,
    /// True for the partitions that the next response must contain even without records: the new ones, and those that
    /// have failed.
    partitions: BTreeMap<PartitionId, bool>,
    /// The first partition with records in the last such response. The next fetch starts behind it, so each partition
    /// comes first in turn. Only then can it deliver a record that must come alone.
    last_served: Option<PartitionId>,
    /// That partition, if its record was a retry that came alone.
    last_retried: Option<PartitionId>,
}

impl Session {
    /// Returns whether the partition was due even without records.
    fn note(&mut self, partition: PartitionId, outcome: Outcome) -> bool {
        self.partitions.get_mut(&partition).is_some_and(|is_due| std::mem::replace(is_due, outcome == Outcome::Failed))
    }
}

/// The share sessions of a broker.
#[derive(Debug, Default)]
pub struct Sessions {
    sessions: BTreeMap<Member, Session>,
    /// The group of the last session that each connection has opened.
    connections: BTreeMap<u64, Arc<str>>,
    /// The number of entries in both maps for each group.
    users: BTreeMap<Arc<str>, usize>,
    departures: Vec<Departure>,
    evictions: u64,
}

impl Sessions {
    /// Opens an empty session. It replaces an earlier session of the member, which keeps its locks.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED if there are `sessions_max` other sessions. A replacement always succeeds.
    pub fn open(&mut self, member: &Member, connection_id: u64, sessions_max: usize) -> Result<(), ErrorCode> {
        if !self.sessions.contains_key(member) && self.sessions.len() >= sessions_max {
            return Err(ErrorCode::ShareSessionLimitReached);
        }

        let session =
            Session { epoch: 1, connection_id, partitions: BTreeMap::new(), last_served: None, last_retried: None };
        let is_new = self.sessions.insert(member.clone(), session).is_none();
        // The connection counts as a user of the group, and so does a new session.
        *self.users.entry(Arc::clone(&member.group_id)).or_default() += 1 + usize::from(is_new);
        if let Some(group_id) = self.connections.insert(connection_id, Arc::clone(&member.group_id)) {
            self.depart(group_id, None);
        }
        Ok(())
    }

    /// Checks the epoch of a request in an existing session, and expects the next epoch.
    /// [`FINAL_EPOCH`] is always valid.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND, or INVALID_SHARE_SESSION_EPOCH for any other than the expected epoch.
    /// The session does not change then.
    pub fn advance(&mut self, member: &Member, epoch: i32) -> Result<(), ErrorCode> {
        if epoch == INITIAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }

        let session = self.sessions.get_mut(member).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == session.epoch {
            session.epoch = next_epoch(epoch);
        } else if epoch != FINAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        Ok(())
    }

    /// Whether the request with this epoch is still the newest of its session.
    pub fn is_current(&self, member: &Member, epoch: i32) -> bool {
        self.sessions.get(member).is_some_and(|session| session.epoch == next_epoch(epoch))
    }

    /// Adds partitions to a session, then removes the forgotten ones.
    ///
    /// Returns all partitions in the order for this fetch, each with the information whether it is new in the session.
    pub fn update(
        &mut self,
        member: &Member,
        added: &[PartitionId],
        forgotten: &[PartitionId],
    ) -> Vec<(PartitionId, bool)> {
        let Some(session) = self.sessions.get_mut(member) else { return Vec::new() };

        let mut new: Vec<_> = added.iter().filter(|added| !session.partitions.contains_key(added)).copied().collect();
        new.sort_unstable();
        session.partitions.extend(new.iter().map(|partition| (*partition, true)));
        for partition in forgotten {
            session.partitions.remove(partition);
        }

        let mut order: Vec<_> = session.partitions.keys().map(|key| (*key, new.binary_search(key).is_ok())).collect();
        let served = order.partition_point(|(partition, _)| Some(*partition) <= session.last_served);
        order.rotate_left(served);
        order
    }

    /// Returns a function that notes the result of a fetch for a partition, and tells whether the response must contain
    /// the partition.
    ///
    /// It finds the session only once, because a group id can have 32 KiB.
    pub fn reporter(&mut self, member: &Member) -> impl FnMut(PartitionId, Outcome) -> bool + use<'_> {
        let mut session = self.sessions.get_mut(member);
        let mut has_records = false;
        move |partition, outcome| {
            let Some(session) = &mut session else { return outcome != Outcome::Empty };
            if outcome == Outcome::Records && !has_records {
                has_records = true;
                session.last_served = Some(partition);
            }
            session.note(partition, outcome) || outcome != Outcome::Empty
        }
    }

    /// Notes whether the response that was just reported has a retry that came alone. Call it only if it has records.
    pub fn note_turn(&mut self, member: &Member, is_alone: bool) {
        let Some(session) = self.sessions.get_mut(member) else { return };
        if is_alone {
            session.last_retried = session.last_served;
        } else if let Some(retried) = session.last_retried.take() {
            // The retries continue with the next partition, wherever the other records are.
            session.last_served = Some(retried);
        }
    }

    /// Whether the member's last records were a retry that came alone. All other records are then next.
    pub fn has_retried(&self, member: &Member) -> bool {
        self.sessions.get(member).is_some_and(|session| session.last_retried.is_some())
    }

    /// Ends a session.
    pub fn close(&mut self, member: &Member) {
        if self.sessions.remove(member).is_some() {
            self.depart(Arc::clone(&member.group_id), Some(Arc::clone(&member.member_id)));
        }
    }

    /// Ends all sessions that a connection has opened.
    pub fn disconnect(&mut self, connection_id: u64) {
        let Some(group_id) = self.connections.remove(&connection_id) else { return };
        let opened = self.sessions.iter().filter(|(_, session)| session.connection_id == connection_id);
        for member in opened.map(|(member, _)| member.clone()).collect::<Vec<_>>() {
            self.close(&member);
            self.evictions += 1;
        }
        self.depart(group_id, None);
    }

    fn depart(&mut self, group_id: Arc<str>, member_id: Option<Arc<str>>) {
        match self.users.get_mut(&group_id) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.users.remove(&group_id)),
        }
        self.departures.push(Departure { group_id, member_id });
    }

    /// Returns the departures since the last call.
    pub fn take_departures(&mut self) -> Vec<Departure> {
        std::mem::take(&mut self.departures)
    }

    /// Whether a group has a session, or an open connection whose last session belonged to it.
    pub fn is_used(&self, group_id: &str) -> bool {
        self.users.contains_key(group_id)
    }

    /// Returns the number of sessions of a group that contain a partition.
    pub fn readers(&self, group_id: &Arc<str>, partition: PartitionId) -> usize {
        let first = |group_id| Member { group_id, member_id: Arc::default() };
        let of_group = self.sessions.range(first(Arc::clone(group_id))..first(format!("{group_id}\0").into()));
        of_group.filter(|(_, session)| session.partitions.contains_key(&partition)).count()
    }

    /// Returns the number of sessions.
    pub fn count(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the number of partitions in all sessions.
    pub fn partition_count(&self) -> usize {
        self.sessions.values().map(|session| session.partitions.len()).sum()
    }

    /// Returns the number of sessions that have ended with their connection.
    pub fn evictions(&self) -> u64 {
        self.evictions
    }
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;

    fn member(group_id: &str, member_id: &str) -> Member {
        Member { group_id: group_id.into(), member_id: member_id.into() }
    }

    fn opened() -> (Sessions, Member) {
        let mut sessions = Sessions::default();
        let a = member("g", "a");
        assert_eq!(sessions.open(&a, 1, 2), Ok(()));
        (sessions, a)
    }

    #[test]
    fn each_epoch_is_valid_once() {
        let (mut sessions, a) = opened();
        assert_eq!(sessions.advance(&member("g", "b"), 1), Err(ErrorCode::ShareSessionNotFound));
        assert_eq!(sessions.advance(&a, 1), Ok(()));
        assert!(sessions.is_current(&a, 1) && !sessions.is_current(&a, INITIAL_EPOCH));
        for epoch in [INITIAL_EPOCH, 1, 3, -2] {
            assert_eq!(sessions.advance(&a, epoch), Err(ErrorCode::InvalidShareSessionEpoch));
        }
        assert_eq!(sessions.advance(&a, FINAL_EPOCH), Ok(()));
        assert_eq!(next_epoch(i32::MAX), 1);
    }

    #[test]
    fn a_full_cache_still_lets_a_member_replace_its_session() {
        let (mut sessions, a) = opened();
        assert_eq!(sessions.open(&member("g", "b"), 2, 1), Err(ErrorCode::ShareSessionLimitReached));
        assert_eq!(sessions.open(&a, 2, 1), Ok(()));
        sessions.disconnect(1);
        assert_eq!(sessions.advance(&a, 1), Ok(()));
        assert!(sessions.take_departures().iter().all(|departure| departure.member_id.is_none()));
    }

    #[test]
    fn a_closed_connection_ends_all_its_sessions_and_leaves_nothing_behind() {
        let (mut sessions, _) = opened();
        assert_eq!(sessions.open(&member("h", "b"), 1, 2), Ok(()));
        assert!(sessions.is_used("g") && sessions.is_used("h"));
        sessions.disconnect(1);
        let released: Vec<_> =
            sessions.take_departures().into_iter().filter_map(|departure| departure.member_id).collect();
        assert_eq!(released, ["a".into(), "b".into()]);
        assert!(sessions.users.is_empty() && sessions.connections.is_empty() && sessions.count() == 0);
    }

    #[test]
    fn a_fetch_starts_behind_the_first_partition_with_records() {
        let (mut sessions, a) = opened();
        let [p0, p1, p2, p3] = [0, 1, 2, 3].map(|number| PartitionId::new(Uuid::ZERO, number));
        assert_eq!(sessions.update(&a, &[p2, p0, p1], &[]), [(p0, true), (p1, true), (p2, true)]);
        let mut report = sessions.reporter(&a);
        assert!(report(p0, Outcome::Records) && report(p2, Outcome::Records));
        drop(report);
        assert_eq!(sessions.update(&a, &[p0, p3], &[p2]), [(p1, false), (p3, true), (p0, false)]);
    }

    #[test]
    fn an_empty_partition_is_reported_only_when_it_is_new_or_has_recovered() {
        use Outcome::*;
        let (mut sessions, a) = opened();
        sessions.update(&a, &[PartitionId::new(Uuid::ZERO, 0)], &[]);
        let reported = [Empty, Empty, Failed, Empty, Empty, Records]
            .map(|outcome| sessions.reporter(&a)(PartitionId::new(Uuid::ZERO, 0), outcome));
        assert_eq!(reported, [true, false, true, true, false, true]);
    }
}

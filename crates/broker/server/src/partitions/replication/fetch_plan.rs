//! Plans the requests of a fetcher: the follower's side of a fetch session (KIP-227), and the delays after errors.
//! Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use config::Replication;
use protocol::PartitionId;
use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use replica::FetchPosition;

use super::by_topic;
use crate::partitions::fetch_sessions::{INITIAL_EPOCH, epoch_after};

/// The delay after a first failure. Usually the leader applies the same metadata a moment after the follower.
const BACKOFF_MIN: Duration = Duration::from_millis(4);
/// These failures take about two seconds. Fewer are normal during a change of leaders.
pub(super) const FAILURES_BEFORE_WARNING: u32 = 9;

/// The next fetch of a partition.
#[derive(Clone, Copy)]
pub(super) struct NextFetch {
    pub(super) position: FetchPosition,
    /// The number of fetches that failed in a row.
    pub(super) failures: u32,
    pub(super) producers: Producers,
}

/// The writes to a partition between the last two responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Producers {
    Idle,
    Writing,
    /// The replica needs larger responses without pauses to catch up.
    Outpacing,
}

/// All times are those of the monotonic clock.
pub(super) struct FetchPlan {
    config: Replication,
    /// The partitions of the next request.
    positions: BTreeMap<PartitionId, FetchPosition>,
    /// The partitions that wait after a failure, and the end of their delay.
    delayed: BTreeMap<PartitionId, (Duration, FetchPosition)>,
    /// The same partitions, ordered by the end of their delay.
    retries: BTreeSet<(Duration, PartitionId)>,
    /// The partitions that were added, changed or removed since the last request.
    changed: BTreeSet<PartitionId>,
    session_id: i32,
    session_epoch: i32,
    /// The number of requests that contained all partitions.
    full_requests: usize,
}

impl FetchPlan {
    pub(super) fn new(config: Replication) -> FetchPlan {
        let (positions, delayed, retries, changed) = Default::default();
        FetchPlan {
            config,
            positions,
            delayed,
            retries,
            changed,
            session_id: 0,
            session_epoch: INITIAL_EPOCH,
            full_requests: 0,
        }
    }

    /// Returns the delay after some failures in a row. It doubles up to `replica.fetch.backoff.ms`.
    pub(super) fn backoff(&self, failures: u32) -> Duration {
        let doubled = BACKOFF_MIN.saturating_mul(2u32.saturating_pow(failures.saturating_sub(1)));
        doubled.min(self.config.fetch_backoff).max(BACKOFF_MIN)
    }

    pub(super) fn insert(&mut self, id: PartitionId, next: NextFetch, now: Duration) {
        self.remove(id);
        if next.failures == 0 {
            self.positions.insert(id, next.position);
            self.changed.insert(id);
        } else {
            let until = now + self.backoff(next.failures);
            self.delayed.insert(id, (until, next.position));
            self.retries.insert((until, id));
        }
    }

    pub(super) fn remove(&mut self, id: PartitionId) {
        if let Some((until, _)) = self.delayed.remove(&id) {
            self.retries.remove(&(until, id));
        }
        self.take_answered(id);
    }

    /// Returns the position of a partition in the last request, and omits the partition until it has a new position.
    pub(super) fn take_answered(&mut self, id: PartitionId) -> Option<FetchPosition> {
        let position = self.positions.remove(&id)?;
        self.changed.insert(id);
        Some(position)
    }

    /// Returns the time until the first delay ends.
    pub(super) fn delay(&self, now: Duration) -> Option<Duration> {
        self.retries.first().map(|(until, _)| until.saturating_sub(now))
    }

    /// Returns the next request without the follower's id and the size of the response, or `None` if there is nothing
    /// to fetch now.
    pub(super) fn next_request(&mut self, now: Duration) -> Option<FetchRequest> {
        while let Some(&(_, id)) = self.retries.first().filter(|(until, _)| *until <= now) {
            self.insert(id, NextFetch { position: self.delayed[&id].1, failures: 0, producers: Producers::Idle }, now);
        }
        if self.positions.is_empty() {
            return None;
        }

        let (sent, forgotten) = self.take_changes();
        let sent = sent.into_iter().map(|id| (id.topic_id, self.partition(id)));
        let forgotten = forgotten.into_iter().map(|id| (id.topic_id, id.partition));
        let topic = |topic_id, partitions| FetchTopic { topic_id, partitions, ..Default::default() };
        let forgotten_topic = |topic_id, partitions| ForgottenTopic { topic_id, partitions, ..Default::default() };

        let wait = self.delay(now).unwrap_or(Duration::MAX).min(self.config.fetch_wait_max);
        Some(FetchRequest {
            max_wait_ms: i32::try_from(wait.as_micros().div_ceil(1_000)).unwrap_or(i32::MAX),
            min_bytes: self.config.fetch_bytes_min,
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            topics: by_topic(sent, topic),
            forgotten_topics_data: by_topic(forgotten, forgotten_topic),
            ..Default::default()
        })
    }

    /// Returns the partitions to send, and the partitions that the leader must forget.
    fn take_changes(&mut self) -> (Vec<PartitionId>, Vec<PartitionId>) {
        let changed = std::mem::take(&mut self.changed);
        if self.session_epoch != INITIAL_EPOCH {
            return changed.into_iter().partition(|id| self.positions.contains_key(id));
        }

        // Without a session, the leader fills the response in the order of the request.
        // The last partitions must not starve.
        let mut all = Vec::from_iter(self.positions.keys().copied());
        all.rotate_left(self.full_requests % self.positions.len());
        self.full_requests += 1;
        (all, Vec::new())
    }

    fn partition(&self, id: PartitionId) -> FetchPartition {
        let position = self.positions[&id];
        FetchPartition {
            partition: id.partition,
            current_leader_epoch: position.leader_epoch,
            fetch_offset: position.offset,
            last_fetched_epoch: position.last_fetched_epoch.unwrap_or(-1),
            log_start_offset: position.log_start,
            partition_max_bytes: self.config.fetch_partition_bytes_max,
            ..Default::default()
        }
    }

    /// Continues the session of a response. The id is 0 if the leader keeps no session.
    pub(super) fn continue_session(&mut self, session_id: i32) {
        self.session_id = session_id;
        self.session_epoch = if session_id == 0 { INITIAL_EPOCH } else { epoch_after(self.session_epoch) };
    }

    /// The next request replaces the session, because the leader may have missed changes.
    pub(super) fn restart_session(&mut self) {
        self.session_epoch = INITIAL_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use config::BrokerConfig;
    use protocol::Uuid;

    use super::*;

    const TOPIC: Uuid = Uuid([1; 16]);
    const NOW: Duration = Duration::from_secs(5);

    fn next(offset: i64, failures: u32) -> NextFetch {
        NextFetch {
            position: FetchPosition { leader_epoch: 1, offset, last_fetched_epoch: None, log_start: 0 },
            failures,
            producers: Producers::Idle,
        }
    }

    /// Returns a plan after its first request, with three partitions.
    fn plan(session_id: i32) -> FetchPlan {
        let (config, _) = BrokerConfig::new(&BrokerConfig::standalone("/data".as_ref())).unwrap();
        let mut plan = FetchPlan::new(config.replication);
        for number in 0..3 {
            plan.insert(PartitionId::new(TOPIC, number), next(0, 0), NOW);
        }
        assert_eq!(numbers(&plan.next_request(NOW).unwrap()), [0, 1, 2]);
        plan.continue_session(session_id);
        plan
    }

    fn numbers(request: &FetchRequest) -> Vec<i32> {
        request.topics.iter().flat_map(|topic| &topic.partitions).map(|sent| sent.partition).collect()
    }

    #[test]
    fn a_session_sends_only_new_positions_and_forgets_partitions_without_a_position() {
        let mut plan = plan(7);
        assert!(
            plan.take_answered(PartitionId::new(TOPIC, 1)).is_some()
                && plan.take_answered(PartitionId::new(TOPIC, 2)).is_some()
        );
        plan.insert(PartitionId::new(TOPIC, 1), next(9, 0), NOW);
        let request = plan.next_request(NOW).unwrap();
        assert_eq!((request.session_id, request.session_epoch, numbers(&request)), (7, 1, vec![1]));
        assert_eq!(request.forgotten_topics_data[0].partitions, [2]);
        plan.restart_session();
        let request = plan.next_request(NOW).unwrap();
        assert_eq!((request.session_id, request.session_epoch, numbers(&request).len()), (7, 0, 2));
    }

    #[test]
    fn without_a_session_each_partition_is_first_in_turn() {
        assert_eq!(numbers(&plan(0).next_request(NOW).unwrap()), [1, 2, 0]);
    }

    #[test]
    fn a_failed_partition_returns_after_its_delay_and_limits_the_wait_until_then() {
        let mut plan = plan(7);
        plan.insert(PartitionId::new(TOPIC, 0), next(0, 3), NOW);
        let request = plan.next_request(NOW).unwrap();
        assert_eq!((request.max_wait_ms, numbers(&request)), (16, vec![]));
        let request = plan.next_request(NOW + Duration::from_millis(16)).unwrap();
        assert_eq!((request.max_wait_ms, numbers(&request)), (500, vec![0]));
        assert_eq!(plan.backoff(u32::MAX), Duration::from_secs(1));
    }
}

//! What the leader knows about a follower.

use protocol::ErrorCode;

use crate::isr::REQUEST_LIFETIME_MS;
use crate::slowness::FollowerLatency;
use crate::{Broker, FollowerFetch, IsrMember, Now, Settings};

/// The last fetch request of a follower in this leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LastFetch {
    offset: i64,
    log_start: i64,
    broker_epoch: i64,
    at_ms: i64,
    /// The leader's log end offset at that time.
    leader_end: i64,
}

/// A replica on another broker, seen from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RemoteReplica {
    pub(crate) broker: Broker,
    /// `None` until the follower has fetched in this leader epoch. What it had before may be truncated since.
    last_fetch: Option<LastFetch>,
    /// The last time at which the follower had all records on disk. `None` if it never had.
    caught_up_ms: Option<i64>,
    /// The time that the follower needed for its last records.
    pub(crate) confirmation_ms: i64,
    pub(crate) latency: FollowerLatency,
}

impl RemoteReplica {
    /// A replica in the ISR counts as caught up when the leader epoch starts.
    pub(crate) fn new(broker: Broker, caught_up_ms: Option<i64>) -> RemoteReplica {
        RemoteReplica {
            broker,
            last_fetch: None,
            caught_up_ms,
            confirmation_ms: 0,
            latency: FollowerLatency::default(),
        }
    }

    /// Returns the end of the follower's log on disk. `None` if it has not fetched in this leader epoch.
    pub(crate) fn end_offset(&self) -> Option<i64> {
        self.last_fetch.map(|fetch| fetch.offset)
    }

    /// Returns the follower's log start offset. `None` if it has not fetched in this leader epoch.
    pub(crate) fn log_start(&self) -> Option<i64> {
        self.last_fetch.map(|fetch| fetch.log_start)
    }

    pub(crate) fn as_isr_member(&self) -> IsrMember {
        IsrMember { broker_id: self.broker.id, broker_epoch: self.last_fetch.map_or(-1, |fetch| fetch.broker_epoch) }
    }

    /// Records a fetch request from a valid position.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if an earlier process of the broker sent the request.
    /// The broker may have lost records since (KIP-903).
    pub(crate) fn fetched(&mut self, now: Now, fetch: &FollowerFetch, settings: &Settings) -> Result<(), ErrorCode> {
        // A broker epoch that the metadata never confirms must not exclude the registered process for ever.
        let recent = self.last_fetch.filter(|last| now.uptime_ms - last.at_ms < REQUEST_LIFETIME_MS);
        let newest_epoch = recent.map_or(self.broker.epoch, |last| last.broker_epoch.max(self.broker.epoch));
        if fetch.broker_epoch != -1 && fetch.broker_epoch < newest_epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        if self.end_offset().is_some_and(|end| fetch.position.offset > end) {
            self.confirmation_ms = self.caught_up_ms.map_or(0, |at_ms| now.uptime_ms - at_ms);
            self.latency.confirmed(fetch.position.offset, now.uptime_ms, settings);
        }

        self.caught_up_ms = self.caught_up_ms.max(self.caught_up_by(now, fetch.position.offset));
        self.last_fetch = Some(LastFetch {
            offset: fetch.position.offset,
            log_start: fetch.position.log_start,
            broker_epoch: fetch.broker_epoch,
            at_ms: now.uptime_ms,
            leader_end: now.log.end,
        });
        Ok(())
    }

    /// Returns the latest time at which the follower had all records, given its new fetch offset. A follower that
    /// always has the records of its previous request keeps up with a steady stream of records, although it never
    /// reaches the end of the log.
    fn caught_up_by(&self, now: Now, offset: i64) -> Option<i64> {
        if offset >= now.log.end {
            return Some(now.uptime_ms);
        }
        self.last_fetch.filter(|last| offset >= last.leader_end).map(|last| last.at_ms)
    }

    /// The log grew beyond `previous_end`. A follower that had reached it starts to lag only now.
    /// It had no reason to fetch before.
    pub(crate) fn log_grew(&mut self, previous_end: i64, uptime_ms: i64) {
        if self.end_offset().is_some_and(|end| end >= previous_end) {
            self.caught_up_ms = Some(uptime_ms);
        }
    }

    /// Whether the follower has not had all records for longer than `replica.lag.time.max.ms`.
    pub(crate) fn lags(&self, now: Now, lag_time_max_ms: i64) -> bool {
        self.end_offset() < Some(now.log.end) && !self.caught_up_within(now, lag_time_max_ms)
    }

    fn caught_up_within(&self, now: Now, lag_time_max_ms: i64) -> bool {
        self.caught_up_ms.is_some_and(|at_ms| now.uptime_ms - at_ms <= lag_time_max_ms)
    }

    /// Whether the controller would accept the follower in the ISR.
    /// The broker epoch of the last request must be the registered one.
    fn is_eligible(&self) -> bool {
        let registered = |fetch: LastFetch| fetch.broker_epoch == -1 || fetch.broker_epoch == self.broker.epoch;
        self.broker.may_join_isr() && self.last_fetch.is_some_and(registered)
    }

    /// Whether the follower may join the ISR: it has all records below `offset` on disk.
    pub(crate) fn can_join(&self, offset: i64) -> bool {
        self.is_eligible() && self.end_offset().is_some_and(|end| end >= offset)
    }

    /// Whether the follower is about to join the ISR. The high watermark waits for it. Otherwise the follower could not
    /// reach it while producers keep writing.
    pub(crate) fn is_joining(&self, now: Now, lag_time_max_ms: i64) -> bool {
        self.is_eligible() && self.caught_up_within(now, lag_time_max_ms) && !self.latency.is_slow(now.uptime_ms)
    }

    /// The registration of the broker changed. A new process may have lost records that the previous one had.
    pub(crate) fn broker_changed(&mut self, broker: Broker) {
        let has_restarted = broker.epoch != self.broker.epoch;
        if has_restarted {
            self.last_fetch.take_if(|fetch| fetch.broker_epoch < broker.epoch);
        }
        self.broker = broker;
    }
}

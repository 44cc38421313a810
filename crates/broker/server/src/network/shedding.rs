//! Chooses the connections to close when the memory for requests, results or unread responses runs short. Pure.
//!
//! A client that holds memory must make progress: it must send the rest of its request, or read its responses. The
//! slowest clients are disconnected first, and of those the largest. A client within its guaranteed share gives way
//! only to many such clients.

use std::cmp::Reverse;
use std::time::Duration;

/// A partially received request, the responses that a client has not read yet, or the requests of a parked connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Transfer {
    pub(super) connection: u64,
    /// The bytes by which all connections of the client together exceed its guaranteed share.
    pub(super) excess_bytes: usize,
    /// Memory that the broker holds for it.
    pub(super) held_bytes: usize,
    /// Bytes that the client has sent or read so far.
    pub(super) moved_bytes: u64,
    /// The time since the start.
    pub(super) age: Duration,
    /// The part of `age` in which the broker waited for the client, not the client for the broker.
    pub(super) awaited: Duration,
}

/// Clients that were awaited for less time than this count as fast, because their rate is not known yet.
const RATE_TIME_MIN: Duration = Duration::from_millis(100);

impl Transfer {
    /// Returns the rate in bytes per second.
    fn rate(&self) -> u64 {
        if self.awaited < RATE_TIME_MIN {
            return u64::MAX;
        }
        let millis = u64::try_from(self.awaited.as_millis()).unwrap_or(u64::MAX);
        self.moved_bytes.saturating_mul(1000) / millis
    }
}

/// The rule for which transfers can be ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EvictionPolicy {
    /// Younger transfers are kept.
    pub(super) age_min: Duration,
    /// Faster transfers are kept, if they also end within [`TRANSFER_SECONDS_MAX`]. In bytes per second.
    pub(super) rate_max: u64,
    /// Whether the fastest transfer is always kept. A single request can need the whole memory for requests.
    pub(super) keeps_fastest: bool,
}

/// Younger requests are kept as long as only large requests have to wait.
const REQUEST_AGE_MIN: Duration = Duration::from_secs(1);
/// A client that reads its responses more slowly than this, in bytes per second, is disconnected when memory is short.
const RESPONSE_RATE_MIN: u64 = 16 * 1024;
/// The age from which such a client is disconnected when the limit is just reached.
const RESPONSE_AGE_MIN: Duration = Duration::from_secs(10);
/// Twice the default `request.timeout.ms` of clients, which would have given up such a transfer.
const TRANSFER_SECONDS_MAX: u64 = 60;

impl EvictionPolicy {
    /// The rule for parked connections. It keeps those that read their results.
    pub(super) const PARKED: EvictionPolicy =
        EvictionPolicy { age_min: Duration::ZERO, rate_max: RESPONSE_RATE_MIN, keeps_fastest: false };

    /// Returns the rule for partial requests. The minimum age is zero once small requests have to wait too.
    pub(super) fn for_requests(used: usize, max_with_reserve: usize) -> EvictionPolicy {
        let age_min = if used < max_with_reserve { REQUEST_AGE_MIN } else { Duration::ZERO };
        EvictionPolicy { age_min, rate_max: u64::MAX, keeps_fastest: true }
    }

    /// Returns the rule for clients that do not read their responses.
    /// The minimum age shrinks as the responses use more memory.
    ///
    /// Responses with the same records share memory but are counted separately, so clients that read fast enough are
    /// never disconnected.
    pub(super) fn for_responses(used: usize, max: usize) -> EvictionPolicy {
        let times = u32::try_from(used / max.max(1)).unwrap_or(u32::MAX).max(1);
        EvictionPolicy { age_min: RESPONSE_AGE_MIN / times, rate_max: RESPONSE_RATE_MIN, keeps_fastest: false }
    }
}

/// Returns the connections to close, the slowest first, so that the remaining slow transfers hold at most `held_max`
/// bytes.
pub(super) fn slowest(mut transfers: Vec<Transfer>, held_max: usize, policy: EvictionPolicy) -> Vec<u64> {
    transfers.retain(|transfer| {
        let rate_max = policy.rate_max.max(transfer.held_bytes as u64 / TRANSFER_SECONDS_MAX);
        transfer.held_bytes > 0 && transfer.age >= policy.age_min && transfer.rate() <= rate_max
    });

    let mut held: usize = transfers.iter().map(|transfer| transfer.held_bytes).sum();
    transfers
        .sort_by_key(|transfer| (transfer.rate(), Reverse((transfer.excess_bytes, transfer.held_bytes, transfer.age))));
    if policy.keeps_fastest {
        transfers.pop();
    }
    let (guaranteed, mut transfers): (Vec<_>, Vec<_>) =
        transfers.into_iter().partition(|transfer| transfer.excess_bytes == 0);
    if guaranteed.iter().map(|transfer| transfer.held_bytes).sum::<usize>() > held_max {
        transfers.extend(guaranteed);
    }

    let ended = transfers.into_iter().take_while(|transfer| {
        let is_too_much = held > held_max;
        held = held.saturating_sub(transfer.held_bytes);
        is_too_much
    });
    ended.map(|transfer| transfer.connection).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: usize = 1024;
    const PATIENT: EvictionPolicy =
        EvictionPolicy { age_min: Duration::from_secs(1), rate_max: u64::MAX, keeps_fastest: true };

    /// A transfer for which the broker waited all the time.
    fn transfer(connection: u64, held_bytes: usize, age_ms: u64) -> Transfer {
        let age = Duration::from_millis(age_ms);
        Transfer { connection, excess_bytes: 1, held_bytes, moved_bytes: held_bytes as u64, age, awaited: age }
    }

    #[test]
    fn stalled_requests_are_closed_and_a_large_request_that_makes_progress_is_kept() {
        let mut transfers: Vec<Transfer> = (0..100).map(|id| transfer(id, 60 * KIB, 30_000)).collect();
        transfers.push(transfer(100, 5_000 * KIB, 1_000));
        let ended = slowest(transfers, 6_000 * KIB, PATIENT);
        assert!(ended.len() >= 80 && !ended.contains(&100), "{ended:?}");
    }

    #[test]
    fn time_in_which_the_broker_did_not_read_does_not_count_against_a_client() {
        let halted = Transfer { awaited: Duration::from_millis(10), ..transfer(1, 100 * KIB, 20_000) };
        let trickling = transfer(2, 200 * KIB, 19_000);
        assert_eq!(slowest(vec![halted, trickling], 150 * KIB, PATIENT), [2]);
    }

    #[test]
    fn no_connection_is_closed_while_partial_requests_hold_little_memory() {
        let transfers: Vec<Transfer> = (0..100).map(|id| transfer(id, KIB, 30_000)).collect();
        assert!(slowest(transfers, 100 * KIB, PATIENT).is_empty());
    }

    #[test]
    fn new_requests_are_kept_until_small_ones_have_to_wait() {
        let transfers: Vec<Transfer> = (0..4).map(|id| transfer(id, 100, 10 * (id + 1))).collect();
        assert!(slowest(transfers.clone(), 200, EvictionPolicy::for_requests(119, 120)).is_empty());
        assert_eq!(slowest(transfers, 200, EvictionPolicy::for_requests(120, 120)), [3, 2]);
    }

    #[test]
    fn requests_that_wait_for_each_others_memory_do_not_deadlock() {
        let stuck = |id| Transfer { awaited: Duration::from_millis(id), ..transfer(id, 5_000 * KIB, 1_000 + id) };
        let ended = slowest((1..=50).map(stuck).collect(), 125_000 * KIB, PATIENT);
        assert_eq!(ended.len(), 25);
    }

    #[test]
    fn the_fastest_request_gets_the_memory_that_it_needs() {
        let large = Transfer { awaited: Duration::from_millis(900), ..transfer(1, 90_000 * KIB, 2_000) };
        let guaranteed = Transfer { excess_bytes: 0, ..transfer(3, KIB, 2_000) };
        assert_eq!(slowest(vec![large, transfer(2, 20_000 * KIB, 2_000), guaranteed], 50_000 * KIB, PATIENT), [2]);
    }

    #[test]
    fn a_client_that_reads_its_responses_within_a_minute_is_kept() {
        let reading = |connection, moved_bytes| Transfer { moved_bytes, ..transfer(connection, 50_000 * KIB, 10_000) };
        let transfers = vec![reading(1, 10_000_000), reading(2, 0), reading(3, 1_000_000)];
        assert_eq!(slowest(transfers, 0, EvictionPolicy::for_responses(100, 100)), [2, 3]);
    }

    #[test]
    fn the_largest_parked_connections_are_first_and_those_within_their_share_last() {
        let parked = |connection, kib| Transfer { moved_bytes: 0, ..transfer(connection, kib * KIB, 200) };
        let transfers = vec![Transfer { excess_bytes: 0, ..parked(1, 50) }, parked(2, 1), parked(3, 40)];
        assert_eq!(slowest(transfers.clone(), 51 * KIB, EvictionPolicy::PARKED), [3]);
        assert_eq!(slowest(transfers.clone(), 0, EvictionPolicy::PARKED), [3, 2, 1]);
        // Nobody gives way for a client that reads its results, and a larger client is first.
        let reading = transfer(4, 9_000 * KIB, 200);
        let of_larger_client = Transfer { excess_bytes: 2, ..parked(5, 1) };
        let transfers = [transfers, vec![reading, of_larger_client]].concat();
        assert_eq!(slowest(transfers, 51 * KIB, EvictionPolicy::PARKED), [5, 3]);
    }

    #[test]
    fn the_minimum_age_for_responses_shrinks_as_they_use_more_memory() {
        assert_eq!(EvictionPolicy::for_responses(100, 100).age_min, Duration::from_secs(10));
        assert_eq!(EvictionPolicy::for_responses(1_000, 100).age_min, Duration::from_secs(1));
        assert_eq!(EvictionPolicy::for_responses(7, 0).age_min, Duration::from_secs(10) / 7);
    }
}

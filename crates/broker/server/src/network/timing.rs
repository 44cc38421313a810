//! The timing of a request.

use std::time::Duration;

use tokio::time::Instant;

use super::response::Notes;
use net::Charge;

/// The timestamps of a request, in chronological order.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The last byte of the request was received.
    pub arrived: Instant,
    /// Processing started.
    pub begun: Instant,
    /// The handler returned. The request is done, or it waits for something.
    pub returned: Instant,
    /// The response was known.
    pub done: Instant,
    /// All earlier responses of the connection were queued for sending.
    pub turn: Instant,
    /// The kernel accepted the last byte of the response.
    pub sent: Instant,
}

impl Timing {
    pub(super) fn started(arrived: Instant, begun: Instant, returned: Instant) -> Timing {
        Timing { arrived, begun, returned, done: returned, turn: returned, sent: returned }
    }

    /// Returns the time that the request waited for earlier requests of its connection.
    pub fn request_queue(&self) -> Duration {
        self.begun.saturating_duration_since(self.arrived)
    }

    /// Returns the time that the handler ran.
    pub fn local(&self) -> Duration {
        self.returned.saturating_duration_since(self.begun)
    }

    /// Returns the time that the request waited for the disk, for new records or for group members.
    pub fn remote(&self) -> Duration {
        self.done.saturating_duration_since(self.returned)
    }

    /// Returns the time that the response waited for earlier responses.
    pub fn response_queue(&self) -> Duration {
        self.turn.saturating_duration_since(self.done)
    }

    /// Returns the time for sending, including file reads.
    pub fn response_send(&self) -> Duration {
        self.sent.saturating_duration_since(self.turn)
    }

    /// Returns the time from the last byte of the request to the last byte of the response.
    pub fn total(&self) -> Duration {
        self.sent.saturating_duration_since(self.arrived)
    }
}

/// The start and the end of a connection's last run of waits for the followers. The connection does not poll most of
/// the later requests meanwhile, so they notice their flush late.
#[derive(Default)]
pub(super) struct FollowerWait(Option<(Instant, Instant)>);

impl FollowerWait {
    /// Records the wait of the next request. Returns how long the request was behind the previous wait, before its own
    /// began.
    pub(super) fn note(&mut self, timing: &Timing, followers: Duration) -> Duration {
        let flushed = timing.returned + timing.remote().saturating_sub(followers);
        let behind = self.0.map(|(from, to)| to.min(flushed).saturating_duration_since(from.max(timing.returned)));
        let behind = behind.unwrap_or_default();
        if !followers.is_zero() {
            self.0 = Some((flushed - behind, timing.done));
        }
        behind
    }
}

/// A finished request.
#[derive(Clone, Debug)]
pub struct Finish {
    /// The timestamps.
    pub timing: Timing,
    /// Details from the handler.
    pub notes: Notes,
    /// The size of the response including its length, in bytes. 0 if there is none.
    pub response_bytes: usize,
}

/// A request whose response is not sent completely.
pub(super) struct Unsent<T> {
    pub(super) ticket: T,
    pub(super) timing: Timing,
    pub(super) notes: Notes,
    pub(super) bytes: usize,
    /// The end position of the response in the connection's output.
    pub(super) end: u64,
    /// The response's share of the budget for responses.
    pub(super) memory: Charge,
    /// The share of the budget for results that its own bytes have.
    pub(super) results: Charge,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_requests_during_a_wait_for_the_followers_are_behind_it() {
        let start = Instant::now();
        let ms = Duration::from_millis;
        let mut wait = FollowerWait::default();
        let requests = [(0, 2000, 1990), (5, 2001, 0), (50, 2002, 0), (60, 2090, 80), (70, 2091, 0), (3000, 5000, 0)];
        let behind = requests.map(|(returned, done, followers)| {
            let timing = Timing { done: start + ms(done), ..Timing::started(start, start, start + ms(returned)) };
            wait.note(&timing, ms(followers)).as_millis()
        });
        assert_eq!(behind, [0, 1990, 1950, 1940, 2020, 0]);
    }
}

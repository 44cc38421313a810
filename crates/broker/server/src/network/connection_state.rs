//! The state of a connection that the network reads: its last use, and the progress of its client.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::task::AtomicWaker;
use tokio::time::Instant;

use super::service::Refusal;
use super::shedding::Transfer;

/// The reason why a connection is closed in favor of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Eviction {
    /// There are too many connections.
    TooManyConnections = 1,
    /// Others need the memory that its partial request holds.
    SlowRequest = 2,
    /// Others need the memory of the responses that its client does not read.
    SlowReader = 3,
    /// Others need the memory that it holds while it waits, and it did not return the memory when it was hurried.
    Parked = 4,
    /// The broker cannot serve its clients, so they should ask another broker.
    OutOfService = 5,
}

impl Eviction {
    /// Returns the reason for the log.
    pub(super) fn refusal(self) -> Refusal {
        match self {
            Eviction::TooManyConnections => Refusal::Evicted,
            Eviction::SlowRequest => Refusal::SlowRequest,
            Eviction::SlowReader => Refusal::SlowReader,
            Eviction::Parked => Refusal::Parked,
            Eviction::OutOfService => Refusal::OutOfService,
        }
    }
}

/// The shared state of a connection. Only the connection itself writes to it, except to hurry or evict it.
#[derive(Debug)]
pub(super) struct ConnectionState {
    /// The origin of all times, the same for all connections.
    since: Instant,
    used_us: AtomicU64,
    /// 0, or an [`Eviction`].
    evict: AtomicU8,
    /// Whether a waiting request must respond.
    is_hurried: AtomicBool,
    /// The time at which the connection was first asked for the memory that it still holds. 0 before that.
    hurried_us: AtomicU64,
    waker: AtomicWaker,
    /// The partially received request.
    pub(super) request: Progress,
    /// The responses that the client has not read yet.
    pub(super) responses: Progress,
    /// The requests and results, while the client decides how long they stay.
    pub(super) parked: Progress,
}

/// The progress of a transfer.
#[derive(Debug, Default)]
pub(super) struct Progress {
    held_bytes: AtomicUsize,
    moved_bytes: AtomicU64,
    begun_us: AtomicU64,
    /// How long the broker waited for the client, up to `awaiting_since_us`.
    awaited_us: AtomicU64,
    /// The start of the current wait for the client. 0 if the broker does not wait for it.
    awaiting_since_us: AtomicU64,
}

impl ConnectionState {
    /// Creates the state of a connection that was accepted now.
    pub(super) fn new(since: Instant, now: Instant) -> ConnectionState {
        let state = ConnectionState {
            since,
            used_us: AtomicU64::new(0),
            evict: AtomicU8::new(0),
            is_hurried: AtomicBool::new(false),
            hurried_us: AtomicU64::new(0),
            waker: AtomicWaker::new(),
            request: Progress::default(),
            responses: Progress::default(),
            parked: Progress::default(),
        };
        state.used(now);
        state
    }

    /// Records that bytes were received or sent.
    pub(super) fn used(&self, now: Instant) {
        self.used_us.store(self.us(now), Ordering::Relaxed);
    }

    /// Returns the time of the last use, in microseconds.
    pub(super) fn used_us(&self) -> u64 {
        self.used_us.load(Ordering::Relaxed)
    }

    /// Converts a time to microseconds. The result is never 0.
    pub(super) fn us(&self, now: Instant) -> u64 {
        let since = now.saturating_duration_since(self.since).as_micros();
        u64::try_from(since).unwrap_or(u64::MAX).max(1)
    }

    /// Requests the connection to close. Only the first reason counts.
    pub(super) fn evict(&self, reason: Eviction) {
        let _ = self.evict.compare_exchange(0, reason as u8, Ordering::Release, Ordering::Relaxed);
        self.waker.wake();
    }

    /// Requests the waiting requests to respond. Returns the time since the first such request that the connection has
    /// not met.
    pub(super) fn hurry(&self, now_us: u64) -> Duration {
        let first = self.hurried_us.compare_exchange(0, now_us, Ordering::Relaxed, Ordering::Relaxed);
        self.is_hurried.store(true, Ordering::Relaxed);
        self.waker.wake();
        Duration::from_micros(first.err().map_or(0, |first_us| now_us.saturating_sub(first_us)))
    }

    /// Whether the connection was hurried since the last call.
    pub(super) fn take_hurry(&self) -> bool {
        self.is_hurried.swap(false, Ordering::Relaxed)
    }

    /// Records that the connection can return its memory without being closed.
    pub(super) fn note_compliance(&self) {
        self.hurried_us.store(0, Ordering::Relaxed);
    }

    /// Returns the memory that the connection holds at its client's pace.
    pub(super) fn held_bytes(&self) -> usize {
        [&self.request, &self.responses, &self.parked].into_iter().map(Progress::held_bytes).sum()
    }

    /// Ready when the connection must close.
    pub(super) fn poll_evicted(&self, cx: &mut Context<'_>) -> Poll<Eviction> {
        self.waker.register(cx.waker());
        match self.evict.load(Ordering::Acquire) {
            0 => Poll::Pending,
            2 => Poll::Ready(Eviction::SlowRequest),
            3 => Poll::Ready(Eviction::SlowReader),
            4 => Poll::Ready(Eviction::Parked),
            5 => Poll::Ready(Eviction::OutOfService),
            _ => Poll::Ready(Eviction::TooManyConnections),
        }
    }
}

impl Progress {
    /// Returns the memory that the transfer holds.
    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// Updates the held memory and the number of bytes transferred since the start.
    /// Holding no memory ends the transfer.
    pub(super) fn note(&self, held_bytes: usize, moved_bytes: u64, now_us: u64) {
        if self.held_bytes() == 0 {
            if held_bytes == 0 {
                return;
            }
            self.begun_us.store(now_us, Ordering::Relaxed);
            self.awaited_us.store(0, Ordering::Relaxed);
            self.awaiting_since_us.store(now_us, Ordering::Relaxed);
        }
        self.moved_bytes.store(moved_bytes, Ordering::Relaxed);
        self.held_bytes.store(held_bytes, Ordering::Relaxed);
    }

    /// Sets whether the broker now waits for the client, not the client for the broker.
    pub(super) fn set_awaiting(&self, is_awaiting: bool, now_us: impl FnOnce() -> u64) {
        let since = self.awaiting_since_us.load(Ordering::Relaxed);
        if self.held_bytes() == 0 || (since > 0) == is_awaiting {
            return;
        }
        let now_us = now_us();
        if !is_awaiting {
            self.awaited_us.fetch_add(now_us.saturating_sub(since), Ordering::Relaxed);
        }
        self.awaiting_since_us.store(if is_awaiting { now_us } else { 0 }, Ordering::Relaxed);
    }

    /// Returns the current progress.
    pub(super) fn transfer(&self, connection: u64, excess_bytes: usize, now_us: u64) -> Transfer {
        let since = self.awaiting_since_us.load(Ordering::Relaxed);
        let awaiting_us = if since > 0 { now_us.saturating_sub(since) } else { 0 };
        let age_us = now_us.saturating_sub(self.begun_us.load(Ordering::Relaxed));
        Transfer {
            connection,
            excess_bytes,
            held_bytes: self.held_bytes(),
            moved_bytes: self.moved_bytes.load(Ordering::Relaxed),
            age: Duration::from_micros(age_us),
            awaited: Duration::from_micros(self.awaited_us.load(Ordering::Relaxed) + awaiting_us),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_spent_waiting_for_the_client_counts_as_awaited() {
        let progress = Progress::default();
        progress.note(100, 50, 1_000);
        progress.set_awaiting(false, || 1_500);
        progress.set_awaiting(false, || 1_900);
        progress.set_awaiting(true, || 3_000);
        let transfer = progress.transfer(7, 0, 4_000);
        assert_eq!((transfer.age.as_micros(), transfer.awaited.as_micros()), (3_000, 1_500));
        progress.note(0, 0, 5_000);
        progress.note(10, 5, 6_000);
        assert_eq!(progress.transfer(7, 0, 6_000).age, Duration::ZERO);
    }
}

//! Counts refused, delayed and closed connections, and logs some of them.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use host::threads::Mutex;
use protocol::Principal;

use super::{LogLimiter, LogPermit};
use crate::network::Refusal;

/// A client with wrong settings, such as TLS on a PLAINTEXT listener, connects again and again. The same reason is
/// logged once in this time.
const SAME_REASON_AFTER: Duration = Duration::from_secs(60);

/// The reasons, named after the setting to check or the cause. They are also the values of a metric label.
const REASONS: [&str; 12] = [
    "max.connections",
    "max.connections.per.ip",
    "max.connection.creation.rate",
    "accept failed",
    "slow request",
    "responses not read",
    "invalid request",
    "yeoul.login.timeout.ms",
    "connection_creation_rate",
    "TLS handshake",
    "waiting with memory",
    "out of service",
];

/// A counter and a log limiter for each reason.
#[derive(Default)]
pub(crate) struct Refusals {
    counts: [AtomicU64; REASONS.len()],
    limiters: [LogLimiter; REASONS.len()],
    /// The reason of the last invalid request in the log, and when it was logged.
    last_invalid: Mutex<Option<(String, Duration)>>,
}

impl Refusals {
    /// Counts a refusal, and logs it unless the same reason was logged too often recently.
    pub(crate) fn note(
        &self,
        listener: &str,
        address: Option<SocketAddr>,
        principal: Option<&Principal>,
        refusal: &Refusal,
        now: Duration,
    ) {
        let index = match refusal {
            Refusal::TooMany | Refusal::Evicted => 0,
            Refusal::TooManyFromAddress => 1,
            Refusal::TooFast => 2,
            Refusal::AcceptFailed(_) => 3,
            Refusal::SlowRequest => 4,
            Refusal::SlowReader => 5,
            Refusal::Invalid(_) => 6,
            Refusal::SlowLogin => 7,
            Refusal::TooFastFromAddress => 8,
            Refusal::Handshake(_) => 9,
            Refusal::Parked => 10,
            Refusal::OutOfService => 11,
        };

        self.counts[index].fetch_add(1, Ordering::Relaxed);
        if let Refusal::Invalid(reason) | Refusal::Handshake(reason) = refusal
            && self.is_repeated(reason, now)
        {
            return;
        }
        let Some(LogPermit { suppressed }) = self.limiters[index].admit(now) else {
            // The reason did not reach the log, so its next occurrence is no repetition.
            *self.last_invalid.lock() = None;
            return;
        };
        if let Refusal::AcceptFailed(error) = refusal {
            let hint = format!("if the process lacks file descriptors, {}", host::OPEN_FILES_ADVICE);
            return tracing::warn!(listener, %error, suppressed, hint, "{}", message(refusal));
        }

        let reason = match refusal {
            Refusal::Invalid(reason) | Refusal::Handshake(reason) => reason,
            _ => REASONS[index],
        };
        let address = address.map(|address| address.to_string());
        let principal = principal.map(Principal::to_string);
        tracing::warn!(listener, address, principal, reason, suppressed, "{}", message(refusal));
    }

    /// Returns whether the reason of an invalid request is already in the log.
    fn is_repeated(&self, reason: &str, now: Duration) -> bool {
        let mut last = self.last_invalid.lock();
        let is_repeated =
            last.as_ref().is_some_and(|(logged, at)| logged == reason && now.saturating_sub(*at) < SAME_REASON_AFTER);
        if !is_repeated {
            *last = Some((reason.to_owned(), now));
        }
        is_repeated
    }

    /// Returns the count of each reason.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        REASONS.into_iter().zip(self.counts.iter().map(|count| count.load(Ordering::Relaxed)))
    }
}

fn message(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::TooManyFromAddress | Refusal::TooFastFromAddress | Refusal::Evicted | Refusal::SlowLogin => {
            "a connection was closed"
        }
        Refusal::SlowReader => {
            "a slow connection was closed; it does not read its responses, and their memory is used up"
        }
        Refusal::SlowRequest => {
            "a slow connection was closed; the memory for requests is used up: see queued.max.request.bytes"
        }
        Refusal::Parked => {
            "a waiting connection was closed; it held memory that other clients need: see queued.max.request.bytes"
        }
        Refusal::OutOfService => "a connection was closed, so that its client asks another broker",
        Refusal::TooMany | Refusal::TooFast => "new connections are delayed",
        Refusal::Invalid(_) => "closing a connection",
        Refusal::Handshake(_) => "a TLS handshake failed",
        Refusal::AcceptFailed(_) => "cannot accept a connection",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_reason_of_an_invalid_request_is_logged_once_a_minute() {
        let refusals = Refusals::default();
        let at = Duration::from_secs;
        assert!(!refusals.is_repeated("TLS", at(1)));
        assert!(refusals.is_repeated("TLS", at(60)));
        assert!(!refusals.is_repeated("TLS", at(61)));
        assert!(!refusals.is_repeated("HTTP", at(62)));
    }
}

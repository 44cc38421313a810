//! Counts exhausted budgets, remembers the client that holds most of each, and logs it.

use std::collections::BTreeMap;
use std::time::Duration;

use host::threads::Mutex;

use super::{LogLimiter, LogPermit};
use crate::network::Shortage;

/// The metrics and the console name a holder for this long.
const RECENT: Duration = Duration::from_secs(5 * 60);
/// Clients choose their ids, so a longer name would let them inflate the log and the metrics.
const CLIENT_ID_CHARS_MAX: usize = 64;

/// The shortages by the name of their budget.
#[derive(Default)]
pub(crate) struct Shortages(Mutex<BTreeMap<&'static str, OfBudget>>);

struct OfBudget {
    count: u64,
    limiter: LogLimiter,
    /// The monotonic time of `latest`.
    at: Duration,
    latest: diagnostics::Shortage,
}

impl Shortages {
    /// Counts a shortage, and logs it at most once a minute for each budget. `now` must come from a monotonic clock.
    pub(crate) fn note(&self, shortage: &Shortage, now: Duration) {
        let latest = described(shortage);
        let Some(LogPermit { suppressed }) = self.record(shortage.budget, &latest, now) else {
            return;
        };
        tracing::warn!(
            budget = shortage.budget,
            used = latest.used,
            max = latest.max,
            principal = latest.principal.as_str(),
            address = %shortage.peer.address,
            client = latest.client_id.as_str(),
            client_used = latest.holder_used,
            suppressed,
            "a budget is exhausted, and this client holds most of it; {}",
            advice(shortage.budget)
        );
    }

    /// Returns the answer of the budget's [`LogLimiter`].
    fn record(&self, budget: &'static str, latest: &diagnostics::Shortage, now: Duration) -> Option<LogPermit> {
        let mut budgets = self.0.lock();
        let of_budget = budgets.entry(budget).or_insert_with(|| OfBudget {
            count: 0,
            limiter: LogLimiter::each_minute(),
            at: now,
            latest: diagnostics::Shortage::default(),
        });
        of_budget.count += 1;
        of_budget.at = now;
        of_budget.latest.clone_from(latest);
        of_budget.limiter.admit(now)
    }

    /// Returns how often a budget was found exhausted.
    pub(crate) fn count(&self, budget: &str) -> u64 {
        self.0.lock().get(budget).map_or(0, |of_budget| of_budget.count)
    }

    /// Returns the latest shortage of each budget that had one in the last 5 minutes, oldest first.
    pub(crate) fn recent(&self, now: Duration) -> Vec<diagnostics::Shortage> {
        let budgets = self.0.lock();
        let mut recent: Vec<_> = budgets.values().filter(|found| now.saturating_sub(found.at) < RECENT).collect();
        recent.sort_by_key(|found| found.at);
        recent.into_iter().map(|found| found.latest.clone()).collect()
    }
}

fn described(shortage: &Shortage) -> diagnostics::Shortage {
    let peer = &shortage.peer;
    diagnostics::Shortage {
        budget: shortage.budget.to_owned(),
        used: shortage.used as u64,
        max: shortage.max as u64,
        holder_used: shortage.holder_used as u64,
        principal: peer.identity.principal.to_string(),
        // With the port, each new connection would start a series in the metrics.
        address: peer.address.ip().to_string(),
        client_id: peer.client_id.get().map(|id| text::excerpt(id, CLIENT_ID_CHARS_MAX)).unwrap_or_default(),
    }
}

fn advice(budget: &str) -> &'static str {
    match budget {
        "requests" => "check the client, or set queued.max.requests above `max` and restart the broker",
        "response_bytes" => "check that the client reads its responses, or give the broker more memory",
        _ => "check the client, or set queued.max.request.bytes above `max` and restart the broker",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_budget_is_logged_once_a_minute_and_shown_for_five_minutes() {
        let shortages = Shortages::default();
        let at = Duration::from_secs;
        let held = |holder_used| diagnostics::Shortage { holder_used, ..diagnostics::Shortage::default() };
        assert!(shortages.record("requests", &held(1), at(100)).is_some());
        assert!(shortages.record("requests", &held(2), at(159)).is_none());
        assert!(shortages.record("request_bytes", &held(3), at(160)).is_some());
        assert_eq!((shortages.count("requests"), shortages.count("result_bytes")), (2, 0));
        assert_eq!(shortages.recent(at(458)), [held(2), held(3)]);
        assert_eq!(shortages.recent(at(459)), [held(3)]);
        assert!(shortages.record("requests", &held(4), at(459)).is_some());
    }
}

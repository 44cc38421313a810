//! The limits and budgets that connections share. `docs/how-to/secure/limits.md` explains them.

use std::sync::Arc;
use std::time::Duration;

use net::Budget;

/// The limits of a connection.
#[derive(Clone, Debug)]
pub struct Limits {
    /// `socket.request.max.bytes`
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`
    pub idle_max: Duration,
    /// `queued.max.request.bytes`: frames, from their first byte until their response is queued.
    pub bytes: Arc<Budget>,
    /// The [estimates](super::Service::estimate) of started requests, and then the own bytes of their responses. A
    /// request waits for them with its frame in memory, so a common budget for both could deadlock.
    pub results: Arc<Budget>,
    /// Bytes of responses in memory. Above the limit, clients that do not read their responses are disconnected.
    pub responses: Arc<Budget>,
    /// `queued.max.requests`: requests in progress.
    pub requests: Arc<Budget>,
    /// The limits for [trusted](super::Service::is_trusted) clients. None if they share these.
    pub trusted: Option<Arc<Limits>>,
}

impl Limits {
    /// Returns the budgets with their names in the log and in metrics.
    pub fn budgets(&self) -> [(&'static str, &Arc<Budget>); 4] {
        [
            ("request_bytes", &self.bytes),
            ("result_bytes", &self.results),
            ("response_bytes", &self.responses),
            ("requests", &self.requests),
        ]
    }

    /// Returns equal limits with their own budgets.
    pub fn separate(&self) -> Limits {
        self.with_budgets(|budget| Budget::new(budget.max()))
    }

    /// Returns the limits of one client, whose usage also counts in these.
    pub(super) fn share(&self) -> Limits {
        self.with_budgets(Budget::share)
    }

    fn with_budgets(&self, derive: impl Fn(&Arc<Budget>) -> Arc<Budget>) -> Limits {
        let [bytes, results, responses, requests] = self.budgets().map(|(_, budget)| derive(budget));
        Limits { bytes, results, responses, requests, trusted: None, ..*self }
    }
}

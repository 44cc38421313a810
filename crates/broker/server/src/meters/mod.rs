//! Layer 3: counters that handlers and connections update while they work: only atomics for each API, partition and
//! reader.
//!
//! `slow` explains slow requests. `monitoring::metrics` reads the counters.

pub(crate) mod slow;

mod api;
mod log_limiter;
mod partition;
mod readers;
mod rebalances;
mod refusals;
mod shortages;

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use diagnostics::SetbackBook;
use host::threads::Mutex;
use protocol::ApiKey;

pub(crate) use api::ApiMeter;
pub(crate) use log_limiter::{LogLimiter, LogPermit};
pub(crate) use partition::{PartitionCounts, PartitionMeter};
pub(crate) use readers::{PartitionReading, Reader, Readers, SliceReads, SourcesReading};
pub(crate) use rebalances::RebalanceCounts;
pub(crate) use refusals::Refusals;
pub(crate) use shortages::Shortages;

use crate::network::Limits;
use api::ApiMeters;

/// The counters of a broker, except those of its partitions.
pub(crate) struct Meters {
    apis: ApiMeters,
    pub(crate) readers: Readers,
    /// Open connections by listener index.
    connections: Vec<AtomicI64>,
    /// Refused, delayed and closed connections.
    pub(crate) refusals: Refusals,
    /// Exhausted budgets, with the clients that hold them.
    pub(crate) shortages: Shortages,
    /// The budgets of the connections of clients. Unset on a node that is only a controller.
    pub(crate) client_limits: OnceLock<Arc<Limits>>,
    /// Fetches that wait for records.
    pub(crate) waiting_fetches: AtomicI64,
    /// Limits how many slow requests are logged.
    pub(crate) slow: LogLimiter,
    /// Limits how often the broker logs that a partition rejects a transaction marker.
    pub(crate) rejected_markers: LogLimiter,
    /// Limits how often the broker logs timeouts and other incidents of transactions.
    pub(crate) transaction_incidents: LogLimiter,
    /// Limits how often the broker logs that it rejects members of groups with a disabled protocol.
    pub(crate) rejected_protocols: LogLimiter,
    /// Limits how often the broker logs that consumer groups wait.
    pub(crate) waiting_groups: LogLimiter,
    /// Limits how often the broker logs that a producer has stopped repeating a batch.
    pub(crate) abandoned_batches: LogLimiter,
    /// The rebalances of groups by their causes.
    pub(crate) rebalances: RebalanceCounts,
    /// The dropouts and rewinds of the groups that this broker coordinates.
    pub(crate) setbacks: Mutex<SetbackBook>,
    /// The number of slow requests.
    pub(crate) slow_requests: AtomicU64,
}

impl Meters {
    /// Creates the counters for this many listeners.
    pub(crate) fn new(listeners: usize) -> Meters {
        Meters {
            apis: ApiMeters::default(),
            readers: Readers::default(),
            connections: (0..listeners).map(|_| AtomicI64::new(0)).collect(),
            refusals: Refusals::default(),
            shortages: Shortages::default(),
            client_limits: OnceLock::new(),
            waiting_fetches: AtomicI64::new(0),
            slow: LogLimiter::default(),
            transaction_incidents: LogLimiter::default(),
            rejected_markers: LogLimiter::each_minute(),
            rejected_protocols: LogLimiter::each_minute(),
            waiting_groups: LogLimiter::each_minute(),
            abandoned_batches: LogLimiter::each_minute(),
            rebalances: RebalanceCounts::default(),
            setbacks: Mutex::default(),
            slow_requests: AtomicU64::new(0),
        }
    }

    /// Returns the meter of an API.
    pub(crate) fn api(&self, key: ApiKey) -> &ApiMeter {
        self.apis.of(key)
    }

    /// Returns the meters of the APIs that were used, ordered by API key.
    pub(crate) fn used_apis(&self) -> impl Iterator<Item = (ApiKey, &ApiMeter)> {
        self.apis.used()
    }

    /// Adds an opened connection (1) or removes a closed one (-1).
    pub(crate) fn connections_changed(&self, listener: usize, by: i64) {
        if let Some(open) = self.connections.get(listener) {
            open.fetch_add(by, Ordering::Relaxed);
        }
    }

    /// Returns the open connections by listener index.
    pub(crate) fn connections(&self) -> impl Iterator<Item = i64> {
        self.connections.iter().map(|open| open.load(Ordering::Relaxed))
    }
}

/// Increments a gauge for as long as it exists.
pub(crate) struct Counted<'a>(&'a AtomicI64);

impl<'a> Counted<'a> {
    /// Increments the gauge.
    pub(crate) fn new(gauge: &'a AtomicI64) -> Counted<'a> {
        gauge.fetch_add(1, Ordering::Relaxed);
        Counted(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

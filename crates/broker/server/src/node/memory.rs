//! Divides the memory and the cores that the process may use. Pure.
//!
//! The parts together stay well below the total: the program, its threads and the page cache need the rest. So does the
//! state that clients create, which `client_state` limits.

use std::ops::RangeInclusive;

use config::BrokerConfig;
use config::keys::broker::{MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS, NUM_REPLICA_FETCHERS};

const MIB: u64 = 1024 * 1024;

/// One connection is allowed for this many bytes. An idle connection uses a small part of them.
const CONNECTION_SHARE: u64 = 32 * 1024;

/// The limits for the largest users of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryShares {
    /// The tails of all log directories together.
    pub(crate) tail_bytes: u64,
    /// The journal of a log directory. Its records stay in the tails until their segments are flushed, also beyond
    /// `tail_bytes`.
    pub(crate) journal_bytes: u64,
    /// Records that wait for the journal of a log directory.
    pub(crate) journal_queue_bytes: usize,
    /// Requests that are being received or handled.
    pub(crate) request_bytes: usize,
    /// The decoded lists of requests, and their results.
    pub(crate) result_bytes: usize,
    /// Responses that clients have not read yet.
    pub(crate) response_bytes: usize,
    /// Chunks from the tier. Its manifests and its indexes each get a further quarter of this.
    pub(crate) tier_bytes: usize,
    /// The keys of a log during compaction.
    pub(crate) compaction_bytes: usize,
    /// The contents of the schema registry. A reload or a backup copies them.
    pub(crate) registry_bytes: usize,
    /// The number of idle connections that can be open.
    pub(crate) connections: usize,
    /// The number of simultaneous searches by timestamp.
    /// Each can hold a decompressed batch, and as much again in its decoder.
    pub(crate) timestamp_lookups: usize,
}

impl MemoryShares {
    /// Divides this many bytes.
    pub(crate) fn of(memory_bytes: u64) -> MemoryShares {
        let share = |part: u64, min: u64, max: u64| {
            usize::try_from((memory_bytes / part).clamp(min * MIB, max * MIB)).unwrap_or(usize::MAX)
        };
        MemoryShares {
            tail_bytes: (memory_bytes / 8).max(4 * MIB),
            journal_bytes: (memory_bytes / 4).max(16 * MIB),
            journal_queue_bytes: share(16, 4, 32),
            request_bytes: share(8, 8, 256),
            result_bytes: share(16, 8, 256),
            response_bytes: share(8, 8, 256),
            tier_bytes: share(16, 8, 512),
            compaction_bytes: share(16, 4, 4096),
            registry_bytes: share(32, 4, 512),
            connections: usize::try_from(memory_bytes / CONNECTION_SHARE).unwrap_or(usize::MAX),
            timestamp_lookups: (memory_bytes / (1024 * MIB)).clamp(1, 4) as usize,
        }
    }
}

/// Returns the budget for the results of requests. A higher `queued.max.request.bytes` raises it.
pub(crate) fn result_bytes_max(config: &BrokerConfig, memory: MemoryShares) -> usize {
    config.limits.queued_request_bytes_max.unwrap_or(0).max(memory.result_bytes)
}

/// Returns the budget for the frames of requests.
pub(crate) fn queued_bytes_max(config: &BrokerConfig, memory: MemoryShares) -> usize {
    config.limits.queued_request_bytes_max.unwrap_or(memory.request_bytes)
}

/// Returns the number of fetch sessions. Unless it is set, every eighth connection can have one.
pub(crate) fn fetch_sessions_max(config: &BrokerConfig, memory: MemoryShares) -> usize {
    let configured = config.limits.fetch_sessions_max;
    if config.values().is_set(MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS) {
        return configured;
    }
    configured.max(memory.connections / 8)
}

/// The parallelism that a machine can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Parallelism {
    /// The fetchers for each leader and log directory. Each uses at most one core, and holds a response.
    fetchers: u32,
    /// The threads that look up the partitions of one fetch in files. They mostly wait for the disk.
    pub(crate) cold_read_threads: usize,
}

impl Parallelism {
    pub(crate) fn of(memory_bytes: u64, cores: usize) -> Parallelism {
        let fetchers = (cores as u64 / 4).min(memory_bytes / (2048 * MIB));
        Parallelism { fetchers: fetchers.clamp(1, 4) as u32, cold_read_threads: cores.clamp(4, 16) }
    }

    /// Returns `num.replica.fetchers` if it is set.
    pub(crate) fn fetchers(self, config: &BrokerConfig) -> u32 {
        if config.values().is_set(NUM_REPLICA_FETCHERS) { config.replication.fetchers } else { self.fetchers }
    }
}

/// Returns the range in which a topic's `max.message.bytes` is also the largest decompressed size of a new batch.
///
/// Each core can recompress a batch, and so hold it about three times. Beyond that, a topic can allow only what fits
/// into a request without compression.
pub(crate) fn decompressed_bytes(config: &BrokerConfig, memory_bytes: u64, cores: usize) -> RangeInclusive<usize> {
    let of_core = (memory_bytes / 8 / cores.max(2) as u64).clamp(8 * MIB, 256 * MIB) as usize;
    let of_request = config.limits.request_bytes_max.min(queued_bytes_max(config, MemoryShares::of(memory_bytes)));
    of_core..=of_core.max(of_request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parts_together_leave_memory_for_the_program() {
        for memory in [128, 256, 512, 4096, 65_536] {
            let MemoryShares {
                tail_bytes,
                journal_bytes,
                journal_queue_bytes,
                request_bytes,
                result_bytes,
                response_bytes,
                tier_bytes,
                compaction_bytes,
                registry_bytes,
                connections: _,
                timestamp_lookups: _,
            } = MemoryShares::of(memory * MIB);
            let parts = [journal_queue_bytes, request_bytes, result_bytes, response_bytes, compaction_bytes];
            let sum = tail_bytes + parts.iter().sum::<usize>() as u64;
            assert!(sum <= memory * MIB * 5 / 8, "{memory} MiB: {sum}");
            assert!(journal_bytes >= request_bytes as u64 + 2 * MIB, "{memory} MiB: each request fits the journal");
            let optional = (tier_bytes * 3 / 2 + registry_bytes) as u64;
            assert!(sum + optional <= memory * MIB * 3 / 4, "{memory} MiB with a tier and a registry");
        }
    }

    fn config_with(settings: &[(&str, &str)]) -> BrokerConfig {
        let mut properties = BrokerConfig::standalone(std::path::Path::new("/data"));
        for (name, value) in settings {
            properties.set(*name, *value);
        }
        BrokerConfig::new(&properties).unwrap().0
    }

    #[test]
    fn sessions_and_fetchers_follow_the_machine_unless_they_are_set() {
        let sizes = |config: &BrokerConfig, memory_mib: u64, cores| {
            let sessions = fetch_sessions_max(config, MemoryShares::of(memory_mib * MIB));
            (sessions, Parallelism::of(memory_mib * MIB, cores).fetchers(config))
        };
        let default = config_with(&[]);
        assert_eq!(sizes(&default, 128, 64), (1_000, 1));
        assert_eq!(sizes(&default, 8_192, 2), (32_768, 1));
        assert_eq!(sizes(&default, 8_192, 64), (32_768, 4));

        let set = config_with(&[("max.incremental.fetch.session.cache.slots", "1000"), ("num.replica.fetchers", "1")]);
        assert_eq!(sizes(&set, 8_192, 64), (1_000, 1));
    }
}

//! The evidence that an image of the metadata is current. The fetches of the quorum provide it.

use std::collections::BTreeMap;

use host::threads::Mutex;

use super::Driver;

/// A high watermark counts as current for this time. A working follower fetches at least twice per second.
const LEASE_MS: u64 = 5_000;

/// Knows the recent high watermarks of the quorum. It can outlive the quorum.
#[derive(Default)]
pub struct MetadataLease(Mutex<Evidence>);

impl MetadataLease {
    /// Whether the image at an offset has all changes, except those of the last few seconds.
    /// Always true on the only voter, because no other node can commit a change.
    pub fn covers(&self, offset: i64, uptime_ms: i64) -> bool {
        self.0.lock().covers(offset, uptime_ms.unsigned_abs())
    }
}

#[derive(Default)]
struct Evidence {
    is_only_voter: bool,
    /// When each high watermark stops counting. The reader of a busy log may never reach the newest one.
    expiries_ms: BTreeMap<i64, u64>,
}

impl Evidence {
    fn renew(&mut self, high_watermark: i64, at_ms: u64) {
        while self.expiries_ms.first_key_value().is_some_and(|(_, expiry_ms)| *expiry_ms <= at_ms) {
            self.expiries_ms.pop_first();
        }
        self.expiries_ms.insert(high_watermark, at_ms + LEASE_MS);
    }

    fn covers(&self, offset: i64, uptime_ms: u64) -> bool {
        self.is_only_voter || self.expiries_ms.range(..=offset).rev().any(|(_, expiry_ms)| uptime_ms < *expiry_ms)
    }
}

impl Driver {
    /// Records that the leader had committed nothing above a high watermark at an uptime.
    pub(super) fn renew_lease(&self, high_watermark: i64, at_ms: u64) {
        self.shared.lease.0.lock().renew(high_watermark, at_ms);
    }

    pub(super) fn renew_lease_if_leading(&self) {
        self.shared.lease.0.lock().is_only_voter = self.is_only_voter();
        if self.active_epoch.is_some()
            && let Some(at_ms) = self.majority_fetch_ms()
        {
            self.renew_lease(self.machine.high_watermark(), at_ms);
        }
    }

    /// The uptime since which enough other voters for a majority have fetched from this leader.
    fn majority_fetch_ms(&self) -> Option<u64> {
        let voters = self.machine.voters();
        let others = voters.majority() - usize::from(self.machine.is_voter());

        let fetchers = self.machine.replicas().filter(|(key, _)| voters.contains(key));
        let mut times_ms: Vec<u64> = fetchers.map(|(_, progress)| progress.last_fetch_ms).collect();
        times_ms.sort_unstable();
        times_ms.into_iter().nth_back(others.checked_sub(1)?)
    }
}

#[cfg(test)]
mod tests {
    use super::Evidence;

    #[test]
    fn an_image_is_current_while_it_has_a_recent_high_watermark() {
        let mut evidence = Evidence::default();
        assert!(!evidence.covers(10, 0));
        evidence.renew(10, 1_000);
        evidence.renew(20, 2_000);
        let covered = |uptime_ms| [9, 10, 20].map(|offset| evidence.covers(offset, uptime_ms));
        assert_eq!(covered(5_999), [false, true, true]);
        assert_eq!(covered(6_000), [false, false, true]);
        assert_eq!(covered(7_000), [false, false, false]);
        evidence.renew(30, 60_000);
        assert_eq!([20, 30].map(|offset| evidence.covers(offset, 60_000)), [false, true]);
        assert_eq!(evidence.expiries_ms.len(), 1);
    }
}

//! The limit for wrong passwords on an HTTP listener. It is pure and has a fixed maximum size.

use std::collections::BTreeMap;
use std::net::IpAddr;

use protocol::scram::ScramMechanism;

const FAILURE_KEYS_MAX: usize = 16_384;

/// A digest, so that a long name needs no more memory than a short one.
type Key = Vec<u8>;

fn key(text: &str) -> Key {
    ScramMechanism::Sha256.hash(text.as_bytes())
}

/// Permits `burst` failures at once, and then one failure in each `pause_ms`.
#[derive(Clone, Copy)]
struct Limit {
    burst: i64,
    pause_ms: i64,
}

/// The limit for one name from one address. Other addresses can still sign in with that name.
const NAME_LIMIT: Limit = Limit { burst: 10, pause_ms: 10_000 };
/// The limit for all names from one address.
const ADDRESS_LIMIT: Limit = Limit { burst: 100, pause_ms: 1000 };

/// For each limit in use, the uptime at which all its failures are forgotten.
#[derive(Default)]
pub struct Failures(BTreeMap<Key, i64>);

impl Failures {
    /// Returns the time until the next login may be tried, or `None` if it may be tried now.
    pub fn wait_ms(&self, address: IpAddr, name: &str, uptime_ms: i64) -> Option<i64> {
        let wait =
            |(key, limit): (Key, Limit)| Some(self.0.get(&key)? - uptime_ms - (limit.burst - 1) * limit.pause_ms);
        limits(address, name).into_iter().filter_map(wait).filter(|ms| *ms > 0).max()
    }

    /// Counts a wrong name or password.
    pub fn add(&mut self, address: IpAddr, name: &str, uptime_ms: i64) {
        for (key, limit) in limits(address, name) {
            if self.0.len() >= FAILURE_KEYS_MAX {
                self.forget_half();
            }
            let forgotten_ms = self.0.entry(key).or_insert(uptime_ms);
            *forgotten_ms = uptime_ms.max(*forgotten_ms) + limit.pause_ms;
        }
    }

    /// Keeps the entries with the most failures.
    fn forget_half(&mut self) {
        let mut times: Vec<i64> = self.0.values().copied().collect();
        let median_ms = *times.select_nth_unstable(self.0.len() / 2).1;
        self.0.retain(|_, forgotten_ms| *forgotten_ms > median_ms);
    }
}

fn limits(address: IpAddr, name: &str) -> [(Key, Limit); 2] {
    let network = match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        // A single machine can use all addresses of its /64 network.
        IpAddr::V6(address) => (address.to_bits() >> 64).to_string(),
    };
    [(key(&format!("{network} {name}")), NAME_LIMIT), (key(&network), ADDRESS_LIMIT)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_failures_delay_only_that_name_at_that_address() {
        let mut failures = Failures::default();
        let address = IpAddr::from([10, 0, 0, 1]);
        for _ in 0..10 {
            assert_eq!(failures.wait_ms(address, "mina", 0), None);
            failures.add(address, "mina", 0);
        }
        assert_eq!([0, 10_000].map(|uptime_ms| failures.wait_ms(address, "mina", uptime_ms)), [Some(10_000), None]);
        assert_eq!(failures.wait_ms(address, "jun", 0).or(failures.wait_ms([10, 0, 0, 2].into(), "mina", 0)), None);
    }

    #[test]
    fn a_flood_of_names_blocks_its_network_and_needs_limited_memory() {
        let mut failures = Failures::default();
        for count in 0..20_000 {
            failures.add([1, 0, 0, 0, 0, 0, 0, count].into(), &count.to_string(), 0);
        }
        assert!(failures.0.len() <= FAILURE_KEYS_MAX);
        assert!(failures.wait_ms([1, 0, 0, 0, 9, 9, 9, 9].into(), "mina", 0).is_some());
    }
}

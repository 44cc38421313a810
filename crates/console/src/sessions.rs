//! The sessions of browsers, and the limit for wrong passwords. Both are pure and have a fixed maximum size.

use std::collections::HashMap;
use std::net::IpAddr;

use data_encoding::BASE64URL_NOPAD;
use host::Random;
use sha2::{Digest, Sha256};

use crate::locale::{HOUR_MS, SECOND_MS};

/// A session ends this long after its login. An idle limit would never apply, because an open page polls.
pub(crate) const SESSION_MS: i64 = 12 * HOUR_MS;
const SESSIONS_MAX: usize = 4096;
/// A user who signs in again and again ends only their own sessions.
const SESSIONS_OF_USER_MAX: usize = 64;
const FAILURE_KEYS_MAX: usize = 16_384;

/// Tables store digests, so that neither their memory nor the time of a lookup reveals a secret.
type Key = [u8; 32];

fn key(text: &str) -> Key {
    Sha256::digest(text).into()
}

/// Returns 256 random bits as text.
pub(crate) fn random_secret(random: &dyn Random) -> String {
    let mut bytes = [0; 32];
    random.fill(&mut bytes);
    BASE64URL_NOPAD.encode(&bytes)
}

/// A signed-in browser.
#[derive(Clone)]
pub(crate) struct Session<C> {
    pub(crate) user: String,
    pub(crate) credential: C,
    /// The token of its forms.
    pub(crate) token: String,
    pub(crate) started_ms: i64,
}

/// The sessions of this broker, by their secret id.
pub(crate) struct Sessions<C>(HashMap<Key, Session<C>>);

impl<C> Default for Sessions<C> {
    fn default() -> Self {
        Sessions(HashMap::new())
    }
}

impl<C: Clone> Sessions<C> {
    /// Adds a session. At a limit, it replaces the oldest session.
    pub(crate) fn start(&mut self, id: &str, session: Session<C>) {
        self.0.retain(|_, other| session.started_ms - other.started_ms < SESSION_MS);
        self.make_room(SESSIONS_OF_USER_MAX, |other| other.user == session.user);
        self.make_room(SESSIONS_MAX, |_| true);
        self.0.insert(key(id), session);
    }

    fn make_room(&mut self, limit: usize, counts: impl Fn(&Session<C>) -> bool) {
        let counted = || self.0.iter().filter(|(_, session)| counts(session));
        let oldest = counted().min_by_key(|(_, session)| session.started_ms).map(|(key, _)| *key);
        if let Some(oldest) = oldest.filter(|_| counted().count() >= limit) {
            self.0.remove(&oldest);
        }
    }

    pub(crate) fn find(&self, id: &str, now_ms: i64) -> Option<Session<C>> {
        self.0.get(&key(id)).filter(|session| now_ms - session.started_ms < SESSION_MS).cloned()
    }

    pub(crate) fn end(&mut self, id: &str) {
        self.0.remove(&key(id));
    }
}

/// Permits `burst` failures at once, and then one failure in each `pause_ms`.
#[derive(Clone, Copy)]
struct Limit {
    burst: i64,
    pause_ms: i64,
}

/// The limit for one name from one address. Other addresses can still sign in with that name.
const NAME_LIMIT: Limit = Limit { burst: 10, pause_ms: 10 * SECOND_MS };
/// The limit for all names from one address.
const ADDRESS_LIMIT: Limit = Limit { burst: 100, pause_ms: SECOND_MS };

/// For each limit in use, the time at which all its failures are forgotten.
#[derive(Default)]
pub(crate) struct Failures(HashMap<Key, i64>);

impl Failures {
    /// Returns the time until the next login may be tried, or `None` if it may be tried now.
    pub(crate) fn wait_ms(&self, address: IpAddr, name: &str, now_ms: i64) -> Option<i64> {
        let wait = |(key, limit): (Key, Limit)| Some(self.0.get(&key)? - now_ms - (limit.burst - 1) * limit.pause_ms);
        limits(address, name).into_iter().filter_map(wait).filter(|ms| *ms > 0).max()
    }

    /// Counts a wrong name or password.
    pub(crate) fn add(&mut self, address: IpAddr, name: &str, now_ms: i64) {
        for (key, limit) in limits(address, name) {
            if self.0.len() >= FAILURE_KEYS_MAX {
                self.forget_half();
            }
            let forgotten_ms = self.0.entry(key).or_insert(now_ms);
            *forgotten_ms = now_ms.max(*forgotten_ms) + limit.pause_ms;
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

    fn session(user: &str, started_ms: i64) -> Session<()> {
        Session { user: user.to_owned(), credential: (), token: String::new(), started_ms }
    }

    #[test]
    fn a_session_ends_after_12_hours_or_at_its_logout() {
        let mut sessions = Sessions::default();
        sessions.start("a", session("mina", 0));
        assert!(sessions.find("a", SESSION_MS - 1).is_some());
        assert!(sessions.find("a", SESSION_MS).is_none() && sessions.find("b", 0).is_none());
        sessions.end("a");
        assert!(sessions.find("a", 0).is_none());
    }

    #[test]
    fn many_logins_of_a_user_end_no_session_of_another_user() {
        let mut sessions = Sessions::default();
        sessions.start("first", session("mina", 0));
        (1..200).for_each(|count| sessions.start(&count.to_string(), session("jun", count)));
        assert_eq!(sessions.0.len(), SESSIONS_OF_USER_MAX + 1);
        assert!(sessions.find("first", 200).is_some() && sessions.find("199", 200).is_some());
    }

    #[test]
    fn ten_failures_delay_only_that_name_at_that_address() {
        let (mut failures, address) = (Failures::default(), IpAddr::from([10, 0, 0, 1]));
        for _ in 0..10 {
            assert_eq!(failures.wait_ms(address, "mina", 0), None);
            failures.add(address, "mina", 0);
        }
        assert_eq!([0, 10_000].map(|now_ms| failures.wait_ms(address, "mina", now_ms)), [Some(10_000), None]);
        assert_eq!(failures.wait_ms(address, "jun", 0).or(failures.wait_ms([10, 0, 0, 2].into(), "mina", 0)), None);
    }

    #[test]
    fn a_flood_of_names_blocks_its_network_and_needs_limited_memory() {
        let mut failures = Failures::default();
        (0..20_000).for_each(|count| failures.add([1, 0, 0, 0, 0, 0, 0, count].into(), &count.to_string(), 0));
        assert!(failures.0.len() <= FAILURE_KEYS_MAX);
        assert!(failures.wait_ms([1, 0, 0, 0, 9, 9, 9, 9].into(), "mina", 0).is_some());
    }
}

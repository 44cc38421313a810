//! The sessions of browsers. The table is pure and has a fixed maximum size.

use std::collections::HashMap;

use data_encoding::BASE64URL_NOPAD;
use host::Random;
use sha2::{Digest, Sha256};

use crate::locale::HOUR_MS;

/// A session ends this long after its login. An idle limit would never apply, because an open page polls.
pub(crate) const SESSION_MS: i64 = 12 * HOUR_MS;
const SESSIONS_MAX: usize = 4096;
/// A user who signs in again and again ends only their own sessions.
const SESSIONS_OF_USER_MAX: usize = 64;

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
        if counted().count() < limit {
            return;
        }

        let oldest = counted().min_by_key(|(_, session)| session.started_ms).map(|(key, _)| *key);
        if let Some(oldest) = oldest {
            self.0.remove(&oldest);
        }
    }

    pub(crate) fn find(&self, id: &str, uptime_ms: i64) -> Option<Session<C>> {
        self.0.get(&key(id)).filter(|session| uptime_ms - session.started_ms < SESSION_MS).cloned()
    }

    pub(crate) fn end(&mut self, id: &str) {
        self.0.remove(&key(id));
    }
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
        for count in 1..200 {
            sessions.start(&count.to_string(), session("jun", count));
        }
        assert_eq!(sessions.0.len(), SESSIONS_OF_USER_MAX + 1);
        assert!(sessions.find("first", 200).is_some() && sessions.find("199", 200).is_some());
    }
}

//! Looks up host names. A slow DNS server can answer after each timeout of a connection, so its answer also serves the
//! next attempts. So does a failure, because callers repeat a failed connection within milliseconds.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Below the shortest timeout of a connection. Faster answers are not kept, so a node finds a moved peer at once.
const SLOW: Duration = Duration::from_millis(400);
const KEPT: Duration = Duration::from_secs(10);
/// Limits the lookups of a missing name to four a second.
const FAILURE_KEPT: Duration = Duration::from_millis(250);

static ANSWERS: Mutex<KeptAnswers> = Mutex::new(KeptAnswers(BTreeMap::new()));

/// The addresses, or the text of the error.
type Answer = Result<Vec<SocketAddr>, String>;

/// The expiry and the answer of each `host:port`.
struct KeptAnswers(BTreeMap<String, (Instant, Answer)>);

impl KeptAnswers {
    fn get(&self, name: &str, now: Instant) -> Option<Answer> {
        self.0.get(name).filter(|(expiry, _)| now < *expiry).map(|(_, answer)| answer.clone())
    }

    fn note(&mut self, name: String, answer: Answer, took: Duration, now: Instant) {
        self.0.retain(|_, (expiry, _)| now < *expiry);
        if answer.is_err() {
            self.0.entry(name).or_insert((now + FAILURE_KEPT, answer));
        } else if took >= SLOW {
            self.0.insert(name, (now + KEPT, answer));
        } else {
            self.0.remove(&name);
        }
    }
}

/// Returns the addresses of `host:port`. The lookup continues if the caller drops the future.
pub(crate) async fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = name.parse() {
        return Ok(vec![address]);
    }
    if let Some(answer) = ANSWERS.lock().get(name, Instant::now()) {
        return answer.map_err(io::Error::other);
    }

    let name = name.to_owned();
    tokio::task::spawn_blocking(move || ask(name)).await?
}

fn ask(name: String) -> io::Result<Vec<SocketAddr>> {
    let start = Instant::now();
    let found = name.to_socket_addrs().map(Vec::from_iter);
    let answer = found.as_ref().cloned().map_err(ToString::to_string);
    ANSWERS.lock().note(name, answer, start.elapsed(), Instant::now());
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_serves_until_it_expires_or_a_fast_one_arrives() {
        let mut answers = KeptAnswers(BTreeMap::new());
        let now = Instant::now();
        let addresses = Ok(vec![SocketAddr::from(([10, 0, 0, 1], 1))]);
        answers.note("a:1".to_owned(), addresses.clone(), SLOW, now);
        answers.note("a:1".to_owned(), Err("a late failure".to_owned()), SLOW, now);
        assert_eq!(answers.get("a:1", now + KEPT / 2), Some(addresses.clone()));
        assert_eq!((answers.get("a:1", now + KEPT), answers.get("b:1", now)), (None, None));
        answers.note("a:1".to_owned(), addresses, SLOW / 2, now);
        assert_eq!(answers.get("a:1", now), None);
    }

    #[test]
    fn a_failed_lookup_answers_the_next_attempts_for_a_short_time() {
        // Without a port, the lookup fails before it reaches the network.
        let before = Instant::now();
        let error = ask("missing".to_owned()).unwrap_err();
        assert_eq!(ANSWERS.lock().get("missing", before), Some(Err(error.to_string())));
        assert_eq!(ANSWERS.lock().get("missing", Instant::now() + FAILURE_KEPT), None);
    }
}

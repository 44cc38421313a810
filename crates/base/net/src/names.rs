//! Looks up host names. A slow DNS server can answer after each timeout of a connection, so its answer also serves the next attempts.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Below the shortest timeout of a connection. Faster answers are not kept, so a node finds a moved peer at once.
const SLOW: Duration = Duration::from_millis(400);
const KEPT: Duration = Duration::from_secs(10);

static ANSWERS: Mutex<SlowAnswers> = Mutex::new(SlowAnswers(BTreeMap::new()));

/// The expiry and the addresses of each `host:port`.
struct SlowAnswers(BTreeMap<String, (Instant, Vec<SocketAddr>)>);

impl SlowAnswers {
    fn get(&self, name: &str, now: Instant) -> Option<Vec<SocketAddr>> {
        self.0.get(name).filter(|(expiry, _)| now < *expiry).map(|(_, addresses)| addresses.clone())
    }

    fn note(&mut self, name: String, addresses: &[SocketAddr], took: Duration, now: Instant) {
        self.0.retain(|known, (expiry, _)| now < *expiry && *known != name);
        if took >= SLOW {
            self.0.insert(name, (now + KEPT, addresses.to_vec()));
        }
    }
}

/// Returns the addresses of `host:port`. The lookup continues if the caller drops the future.
pub(crate) async fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = name.parse() {
        return Ok(vec![address]);
    }
    if let Some(addresses) = ANSWERS.lock().get(name, Instant::now()) {
        return Ok(addresses);
    }
    let name = name.to_owned();
    tokio::task::spawn_blocking(move || ask(name)).await?
}

fn ask(name: String) -> io::Result<Vec<SocketAddr>> {
    let start = Instant::now();
    let addresses: Vec<SocketAddr> = name.to_socket_addrs()?.collect();
    ANSWERS.lock().note(name, &addresses, start.elapsed(), Instant::now());
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_serves_until_it_expires_or_a_fast_one_arrives() {
        let (mut answers, now) = (SlowAnswers(BTreeMap::new()), Instant::now());
        let addresses = vec![SocketAddr::from(([10, 0, 0, 1], 1))];
        answers.note("a:1".to_owned(), &addresses, SLOW, now);
        assert_eq!(answers.get("a:1", now + KEPT / 2), Some(addresses.clone()));
        assert_eq!((answers.get("a:1", now + KEPT), answers.get("b:1", now)), (None, None));
        answers.note("a:1".to_owned(), &addresses, SLOW / 2, now);
        assert_eq!(answers.get("a:1", now), None);
    }
}

//! Opens TLS connections on a schedule, and prints how many received a response in time: `connect ADDRESS CA_FILE RATE SECONDS`.
//!
//! `bench/run tls-handshakes` uses it, because a handshake of Python's client costs ten times as much CPU time as the broker's side.

use std::error::Error;
use std::io;
use std::time::Duration;

use net::{Sockets, TcpSockets};
use tls::Connector;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

/// A frame with an ApiVersions request of version 0.
const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0];
/// The time for the last responses.
const GRACE: Duration = Duration::from_millis(100);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [address, authority, rate, seconds] = &words[..] else {
        return Err("usage: connect ADDRESS CA_FILE RATE SECONDS".into());
    };
    let (rate, seconds): (u32, u32) = (rate.parse()?, seconds.parse()?);
    let connector = Connector::new(|key| (key == "ssl.truststore.location").then(|| authority.clone()))?;
    let (begin, mut connections) = (Instant::now(), JoinSet::new());
    let deadline = begin + Duration::from_secs(seconds.into()) + GRACE;
    for number in 0..rate * seconds {
        sleep_until(begin + Duration::from_secs(number.into()) / rate).await;
        connections.spawn(timeout_at(deadline, exchange(connector.clone(), address.clone())));
    }
    println!("{}", connections.join_all().await.iter().filter(|result| matches!(result, Ok(Ok(_)))).count());
    Ok(())
}

async fn exchange(connector: Connector, address: String) -> io::Result<u32> {
    let mut stream = connector.connect("localhost", TcpSockets.connect(&address).await?).await?;
    stream.write_all(&REQUEST).await?;
    stream.flush().await?;
    stream.read_u32().await
}

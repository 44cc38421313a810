//! Tests the simulated network: links with latency, bandwidth and cuts, and hosts that end.

use std::net::IpAddr;
use std::time::Duration;

use net::{Acceptor, Link, SimulatedHost, SimulatedNetwork, SocketOptions, Sockets, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep, timeout};

const NEAR: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
const FAR: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn network(link: Link, seed: u64) -> SimulatedNetwork {
    SimulatedNetwork::new(link, seed)
}

async fn listen(host: &SimulatedHost) -> Acceptor {
    host.bind("", 9092, SocketOptions::default()).await.expect("the address belongs to the host")
}

/// Connects `NEAR` to `FAR`. Returns both ends.
async fn connected(network: &SimulatedNetwork) -> (Stream, Stream) {
    let near = network.host(NEAR, Duration::ZERO);
    let far = network.host(FAR, Duration::ZERO);
    let mut acceptor = listen(&far).await;
    let near = near.connect("10.0.0.2:9092").await.expect("the host listens");
    let (far, peer) = acceptor.accept().await.expect("a connection waits").expect("it is accepted");
    assert_eq!(peer.ip(), NEAR);
    (near, far)
}

#[tokio::test(start_paused = true)]
async fn bytes_arrive_after_the_latency_of_the_link() {
    let (mut near, mut far) = connected(&network(Link { latency: ms(20), ..Link::default() }, 1)).await;
    let begun = Instant::now();
    near.write_all(b"ask").await.unwrap();
    assert_eq!(begun.elapsed(), ms(0));
    far.read_exact(&mut [0; 3]).await.unwrap();
    assert_eq!(begun.elapsed().as_millis(), 20);
    far.write_all(b"answer").await.unwrap();
    near.read_exact(&mut [0; 6]).await.unwrap();
    assert_eq!(begun.elapsed().as_millis(), 40);
}

#[tokio::test(start_paused = true)]
async fn connections_share_the_bandwidth_of_their_link() {
    let network = network(Link { bytes_per_second: Some(1_000_000), ..Link::default() }, 1);
    let (mut first, mut first_far) = connected(&network).await;
    let (mut second, mut second_far) = connected(&network).await;
    let begun = Instant::now();
    first.write_all(&[1; 30_000]).await.unwrap();
    second.write_all(&[2; 30_000]).await.unwrap();
    first_far.read_exact(&mut [0; 30_000]).await.unwrap();
    assert_eq!(begun.elapsed().as_millis(), 30);
    second_far.read_exact(&mut [0; 30_000]).await.unwrap();
    assert_eq!(begun.elapsed().as_millis(), 60);
}

#[tokio::test(start_paused = true)]
async fn a_link_that_is_cut_in_one_direction_delivers_its_bytes_later() {
    let network = network(Link { latency: ms(1), ..Link::default() }, 1);
    let (mut near, mut far) = connected(&network).await;
    let link = network.link(NEAR, FAR);
    network.set_link(NEAR, FAR, Link { is_cut: true, ..link });
    near.write_all(b"lost?").await.unwrap();
    far.write_all(b"heard").await.unwrap();
    near.read_exact(&mut [0; 5]).await.unwrap();
    let mut buf = [0; 5];
    assert!(timeout(ms(60_000), far.read_exact(&mut buf)).await.is_err());
    network.set_link(NEAR, FAR, link);
    far.read_exact(&mut buf).await.unwrap();
    assert_eq!(&buf, b"lost?");
}

#[tokio::test(start_paused = true)]
async fn a_writer_waits_for_its_reader_and_learns_when_it_is_gone() {
    let (mut near, mut far) = connected(&network(Link { latency: ms(5), ..Link::default() }, 1)).await;
    let written = tokio::spawn(async move { near.write_all(&[1; 1_000_000]).await });
    far.read_exact(&mut vec![0; 500_000]).await.unwrap();
    drop(far);
    let error = written.await.unwrap().expect_err("nobody reads the rest");
    assert_eq!(error.kind(), std::io::ErrorKind::BrokenPipe);
}

#[tokio::test(start_paused = true)]
async fn only_bound_ports_accept_connections() {
    let network = network(Link::default(), 1);
    let near = network.host(NEAR, Duration::ZERO);
    let far = network.host(FAR, Duration::ZERO);
    assert!(near.connect("10.0.0.2:9092").await.is_err());
    let acceptor = listen(&far).await;
    assert!(near.connect("10.0.0.2:9092").await.is_ok());
    assert!(far.connect("localhost:9092").await.is_ok());
    drop(acceptor);
    assert!(near.connect("10.0.0.2:9092").await.is_err());
    assert!(near.bind("10.0.0.2", 1, SocketOptions::default()).await.is_err());
}

/// Reads to the end of a stream. Returns when each part arrived, in milliseconds.
async fn arrivals(mut stream: Stream) -> Vec<u128> {
    let begun = Instant::now();
    let mut arrivals = Vec::new();
    while stream.read(&mut [0; 100]).await.expect("the connection works") > 0 {
        arrivals.push(begun.elapsed().as_millis());
    }
    arrivals
}

async fn run(seed: u64) -> Vec<u128> {
    let (mut near, far) = connected(&network(Link { jitter: ms(50), ..Link::default() }, seed)).await;
    let arrivals = tokio::spawn(arrivals(far));
    for _ in 0..10 {
        near.write_all(&[1; 100]).await.expect("the peer reads");
        sleep(ms(10)).await;
    }
    drop(near);
    arrivals.await.expect("the reader does not panic")
}

#[tokio::test(start_paused = true)]
async fn the_same_seed_gives_the_same_delays() {
    assert_eq!(run(7).await, run(7).await);
    assert_ne!(run(7).await, run(8).await);
}

/// Runs two hosts in turns of a millisecond.
fn advance(runtimes: &[&Runtime], turns: usize) {
    for _ in 0..turns {
        runtimes.iter().for_each(|runtime| runtime.block_on(async { sleep(ms(1)).await }));
    }
}

fn paused() -> Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime can be created")
}

#[test]
fn a_host_with_its_own_clock_can_be_killed() {
    let network = network(Link { latency: ms(10), ..Link::default() }, 1);
    let near = paused();
    let far = paused();
    far.spawn({
        let network = network.clone();
        async move {
            let mut acceptor = listen(&network.host(FAR, Duration::ZERO)).await;
            let (mut stream, _) = acceptor.accept().await.unwrap().unwrap();
            stream.write_all(b"here").await.unwrap();
            std::future::pending::<()>().await;
        }
    });
    let read = near.spawn(async move {
        let host = network.host(NEAR, Duration::ZERO);
        let mut stream = host.connect("10.0.0.2:9092").await.unwrap();
        stream.read_exact(&mut [0; 4]).await.unwrap();
        stream.read(&mut [0; 1]).await.unwrap()
    });
    advance(&[&near, &far], 100);
    assert!(!read.is_finished());
    drop(far);
    advance(&[&near], 15);
    assert!(read.is_finished());
    assert_eq!(near.block_on(read).unwrap(), 0);
}

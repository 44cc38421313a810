//! The network layer with a test service: order of responses, limits, and closing of connections.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::threads::Mutex;
use net::{Acceptor, Budget, Stream};
use server::network::{
    Bounds, CloseReason, ConnectionLimits, Done, Limits, ListenerLimits, Network, Peer, Replicating, Response,
    ResponsePart, Role, Service, Shortage, Started,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::{mpsc, oneshot};

/// Responds to a frame with the same frame. Frames that start with `s` settle, `w` works, `r` waits for followers, `g`
/// gathers, and `o` waits for others, until the test releases them. An `o` also ends when it is hurried. Each `+` in a
/// frame needs 1 KiB for its result.
#[derive(Default)]
struct Echo {
    started: Mutex<Vec<Bytes>>,
    held: Mutex<VecDeque<oneshot::Sender<()>>>,
    /// The budget and the address of the largest holder.
    shortages: Mutex<Vec<(&'static str, SocketAddr)>>,
}

impl Echo {
    fn release_one(&self) {
        self.held.lock().pop_front().expect("a request is held").send(()).expect("the request waits");
    }

    async fn has_started(&self, count: usize) {
        while self.started.lock().len() < count {
            tokio::task::yield_now().await;
        }
    }
}

fn echoed(frame: &Bytes) -> Done {
    let length = Bytes::copy_from_slice(&(frame.len() as i32).to_be_bytes());
    let parts = vec![ResponsePart::Bytes(length), ResponsePart::Bytes(frame.clone())];
    Done::Response(Response { parts, ..Response::default() })
}

impl Service for Echo {
    type Ticket = ();

    fn estimate(&self, _peer: &Peer, frame: &Bytes) -> Result<usize, CloseReason> {
        Ok(frame.iter().skip(1).take_while(|byte| **byte == b'+').count() * 1024)
    }

    fn is_trusted(&self, peer: &Arc<Peer>) -> bool {
        peer.listener == BROKERS
    }

    fn exhausted(&self, shortage: &Shortage) {
        self.shortages.lock().push((shortage.budget, shortage.peer.address));
    }

    fn start(&self, peer: &Arc<Peer>, frame: Bytes) -> ((), Started) {
        self.started.lock().push(frame.clone());
        ((), self.begin(peer, &frame))
    }
}

impl Echo {
    fn begin(&self, peer: &Arc<Peer>, frame: &Bytes) -> Started {
        match frame[0] {
            b's' | b'w' | b'o' | b'r' | b'g' => {
                let (sender, receiver) = oneshot::channel();
                self.held.lock().push_back(sender);
                let echo = frame.clone();
                let peer = Arc::clone(peer);
                let pending = Box::pin(async move {
                    tokio::select! {
                        _ = receiver => {}
                        () = peer.hurried(), if echo[0] == b'o' => {}
                    }
                    echoed(&echo)
                });
                match frame[0] {
                    b's' => Started::Pipelined(pending),
                    b'g' => Started::AwaitingGroup(pending),
                    b'w' => Started::Exclusive(pending),
                    b'r' => {
                        let replicating =
                            Replicating { response: pending, appended_bytes: frame.len(), result_bytes: 0 };
                        Started::Exclusive(Box::pin(async { Done::Replicating(replicating) }))
                    }
                    _ => Started::LongPoll(pending),
                }
            }
            b'q' => Started::Done(Done::NoResponse),
            b'c' => Started::Done(Done::Close(CloseReason("asked to".to_owned()))),
            _ => Started::Done(echoed(frame)),
        }
    }
}

struct Running {
    network: Network<Echo>,
    echo: Arc<Echo>,
    /// For clients, and for brokers.
    streams: [mpsc::Sender<(Stream, SocketAddr)>; 2],
    bytes: Arc<Budget>,
    results: Arc<Budget>,
}

fn run(bytes_max: usize) -> Running {
    run_bounded(bytes_max, 500)
}

fn run_bounded(bytes_max: usize, requests_max: usize) -> Running {
    let echo = Arc::new(Echo::default());
    let bytes = Budget::new(bytes_max);
    let limits = Limits {
        request_bytes_max: 10 << 20,
        idle_max: Duration::from_secs(600),
        bytes: Arc::clone(&bytes),
        requests: Budget::new(requests_max),
        results: Budget::new(RESULT_BYTES_MAX),
        responses: Budget::new(RESPONSE_BYTES_MAX),
        trusted: None,
    };
    let mut network = Network::new(Arc::clone(&echo));
    let limits = Arc::new(Limits { trusted: Some(Arc::new(limits.separate())), ..limits });
    let streams = [CLIENTS, BROKERS].map(|listener| {
        let (sender, streams) = mpsc::channel(1);
        network.listen(Acceptor::Simulated { address: address(), streams }, listener, &limits);
        sender
    });
    Running { network, echo, streams, bytes, results: Arc::clone(&limits.results) }
}

const RESULT_BYTES_MAX: usize = 1 << 20;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The listener indexes.
const CLIENTS: usize = 0;
const BROKERS: usize = 1;

fn address() -> SocketAddr {
    "192.0.2.1:9092".parse().expect("it is an address")
}

impl Running {
    async fn connect(&self) -> DuplexStream {
        self.connect_to(CLIENTS).await
    }

    async fn connect_to(&self, listener: usize) -> DuplexStream {
        self.connect_from(address(), listener).await
    }

    async fn connect_from(&self, address: SocketAddr, listener: usize) -> DuplexStream {
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        assert!(self.streams[listener].send((Stream::Simulated(Box::new(theirs)), address)).await.is_ok());
        ours
    }
}

async fn send(stream: &mut DuplexStream, body: &[u8]) {
    stream
        .write_all(&[&(body.len() as i32).to_be_bytes()[..], body].concat())
        .await
        .expect("the stream accepts the data");
}

async fn receive(stream: &mut DuplexStream) -> Option<Vec<u8>> {
    let size = stream.read_i32().await.ok()?;
    let mut body = vec![0; size as usize];
    stream.read_exact(&mut body).await.ok()?;
    Some(body)
}

#[tokio::test]
async fn requests_behind_a_pipelined_one_start_and_are_answered_in_order() {
    let running = run(1 << 20);
    let mut client = running.connect().await;
    for body in [&b"s1"[..], b"s2", b"a3"] {
        send(&mut client, body).await;
    }
    running.echo.has_started(3).await;
    let last = running.echo.held.lock().pop_back().unwrap();
    last.send(()).unwrap();
    running.echo.release_one();
    for body in [&b"s1"[..], b"s2", b"a3"] {
        assert_eq!(receive(&mut client).await.unwrap(), body);
    }
}

#[tokio::test]
async fn requests_behind_a_working_one_wait() {
    let running = run(1 << 20);
    let mut client = running.connect().await;
    send(&mut client, b"w1").await;
    send(&mut client, b"a2").await;
    running.echo.has_started(1).await;
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(running.echo.started.lock().len(), 1);
    running.echo.release_one();
    assert_eq!(receive(&mut client).await.unwrap(), b"w1");
    assert_eq!(receive(&mut client).await.unwrap(), b"a2");
}

#[tokio::test]
async fn a_request_without_response_is_skipped() {
    let running = run(1 << 20);
    let mut client = running.connect().await;
    send(&mut client, b"q").await;
    send(&mut client, b"a").await;
    assert_eq!(receive(&mut client).await.unwrap(), b"a");
}

#[tokio::test]
async fn requests_before_one_that_closes_the_connection_are_answered() {
    let running = run(1 << 20);
    let mut client = running.connect().await;
    send(&mut client, b"a").await;
    assert_eq!(receive(&mut client).await.unwrap(), b"a");
    send(&mut client, b"c").await;
    assert_eq!(receive(&mut client).await, None);
}

#[tokio::test]
async fn a_client_that_closes_its_sending_direction_still_gets_its_response() {
    let running = run(1 << 20);
    let mut client = running.connect().await;
    send(&mut client, b"s").await;
    client.shutdown().await.unwrap();
    running.echo.has_started(1).await;
    running.echo.release_one();
    assert_eq!(receive(&mut client).await.unwrap(), b"s");
    assert_eq!(receive(&mut client).await, None);
}

#[tokio::test]
async fn a_frame_of_several_megabytes_is_received_completely() {
    let running = run(64 << 20);
    let client = running.connect().await;
    let body: Vec<u8> = (0..5_000_000_u32).map(|at| (at % 251) as u8 | 0x80).collect();
    let (mut reading, mut writing) = tokio::io::split(client);
    let sent = body.clone();
    let sender = tokio::spawn(async move {
        writing.write_all(&[&(sent.len() as i32).to_be_bytes()[..], &sent].concat()).await.unwrap();
        writing
    });
    let size = reading.read_i32().await.unwrap();
    let mut echoed = vec![0; size as usize];
    reading.read_exact(&mut echoed).await.unwrap();
    assert!(echoed == body);
    sender.await.unwrap();
}

#[tokio::test]
async fn a_request_above_the_memory_budget_waits_for_another_one() {
    let running = run(1000);
    let mut first = running.connect().await;
    let mut second = running.connect().await;
    send(&mut first, &[b's'; 2000]).await;
    running.echo.has_started(1).await;
    assert!(running.bytes.used() >= 2000);
    send(&mut second, b"a").await;
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(running.echo.started.lock().len(), 1);
    running.echo.release_one();
    assert_eq!(receive(&mut first).await.unwrap(), [b's'; 2000]);
    assert_eq!(receive(&mut second).await.unwrap(), b"a");
    assert_eq!(running.bytes.used(), 0);
}

#[tokio::test]
async fn a_request_above_the_limit_for_requests_in_progress_waits() {
    let running = run_bounded(1 << 20, 2);
    let mut clients = Vec::new();
    // Long polls and pipelined requests do not count as in progress.
    for body in [&b"o1"[..], b"o2", b"s3", b"s4", b"w5", b"w6"] {
        let mut client = running.connect().await;
        send(&mut client, body).await;
        clients.push(client);
        running.echo.has_started(clients.len()).await;
    }
    let mut late = running.connect().await;
    send(&mut late, b"a7").await;
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(running.echo.started.lock().len(), 6);
    for _ in 0..5 {
        running.echo.release_one();
    }
    assert_eq!(receive(&mut late).await.unwrap(), b"a7");
    running.echo.release_one();
    for (client, body) in clients.iter_mut().zip([&b"o1"[..], b"o2", b"s3", b"s4", b"w5", b"w6"]) {
        assert_eq!(receive(client).await.unwrap(), body);
    }
}

/// Connects a client that announces a request of 5 MB and sends only `arrived` bytes of it.
async fn begin(running: &Running, arrived: usize) -> DuplexStream {
    let mut client = running.connect().await;
    client.write_i32(5_000_000).await.expect("the stream accepts the data");
    client.write_all(&vec![b'a'; arrived]).await.expect("the stream accepts the data");
    client
}

#[tokio::test(start_paused = true)]
async fn partial_requests_do_not_block_other_clients() {
    let running = run(1 << 20);
    let start = tokio::time::Instant::now();
    for arrived in [10, 20_000, 60_000] {
        let mut stalled = Vec::new();
        for _ in 0..200 {
            stalled.push(begin(&running, arrived).await);
        }
        for size in [1, 10_000, 700_000] {
            let (mut reading, mut writing) = tokio::io::split(running.connect().await);
            let body = vec![b'a'; size];
            let sent = [&(size as i32).to_be_bytes()[..], &body].concat();
            let sender = tokio::spawn(async move { writing.write_all(&sent).await });
            let mut response = vec![0; 4 + size];
            reading.read_exact(&mut response).await.unwrap();
            sender.await.unwrap().unwrap();
        }
        assert!(running.bytes.used() < (1 << 20) * 5 / 4);
    }
    assert!(start.elapsed() < Duration::from_secs(10), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn clients_that_do_not_read_their_responses_are_disconnected_when_memory_is_short() {
    let running = run(64 << 20);
    let mut reader = running.connect().await;
    let mut deaf = Vec::new();
    for _ in 0..10 {
        let mut client = running.connect().await;
        send(&mut client, &[b'a'; 300_000]).await;
        deaf.push(client);
    }
    running.echo.has_started(10).await;
    let start = tokio::time::Instant::now();
    while running.network.open_connections() > 6 {
        send(&mut reader, b"a").await;
        assert_eq!(receive(&mut reader).await.unwrap(), b"a");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(start.elapsed() < Duration::from_secs(60), "{:?}", start.elapsed());
}

/// Sets the limit for connections, including those of brokers.
fn bound(bounds: &Bounds, connections_max: usize) {
    let brokers = ListenerLimits { role: Role::Brokers, ..ListenerLimits::NONE };
    let listeners = vec![ListenerLimits::NONE, brokers];
    bounds.set(ConnectionLimits { connections_max, listeners, ..ConnectionLimits::none() });
}

#[tokio::test(start_paused = true)]
async fn a_broker_connection_replaces_the_client_that_has_been_idle_longest() {
    let running = run(1 << 20);
    bound(&running.network.bounds(), 3);
    let mut clients = Vec::new();
    for _ in 0..3 {
        clients.push(running.connect().await);
    }
    // The second client has been idle longest.
    for number in [1, 2, 0] {
        tokio::time::advance(Duration::from_secs(1)).await;
        send(&mut clients[number], b"a").await;
        assert_eq!(receive(&mut clients[number]).await.unwrap(), b"a");
    }
    let mut broker = running.connect_to(BROKERS).await;
    send(&mut broker, b"b").await;
    assert_eq!(receive(&mut broker).await.unwrap(), b"b");
    assert_eq!(receive(&mut clients[1]).await, None);
    bound(&running.network.bounds(), 2);
    assert_eq!(receive(&mut clients[2]).await, None);
    send(&mut clients[0], b"a").await;
    assert_eq!(receive(&mut clients[0]).await.unwrap(), b"a");
    assert_eq!(running.network.open_connections(), 2);
}

#[tokio::test]
async fn a_connection_with_an_invalid_frame_length_is_closed() {
    let running = run(1000);
    for size in [0, -1, i32::MIN, i32::MAX, (10 << 20) + 1] {
        let mut client = running.connect().await;
        client.write_i32(size).await.unwrap();
        assert_eq!(receive(&mut client).await, None, "{size}");
    }
}

#[tokio::test]
async fn shutdown_waits_for_pending_requests() {
    let running = run(1 << 20);
    let mut client = running.connect().await;
    let mut idle = running.connect().await;
    send(&mut client, b"s").await;
    running.echo.has_started(1).await;
    let stopping = tokio::spawn(running.network.stop(Duration::from_secs(30)));
    assert_eq!(receive(&mut idle).await, None);
    running.echo.release_one();
    assert_eq!(receive(&mut client).await.unwrap(), b"s");
    assert_eq!(receive(&mut client).await, None);
    stopping.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn shutdown_does_not_wait_for_clients_that_do_not_read() {
    let running = run(10 << 20);
    let mut deaf = running.connect().await;
    let mut slow = running.connect().await;
    let large = vec![b'a'; 1 << 20];
    for client in [&mut deaf, &mut slow] {
        send(client, &large).await;
    }
    running.echo.has_started(2).await;
    let stopping = tokio::spawn(running.network.stop(Duration::from_secs(3_600)));
    let start = tokio::time::Instant::now();
    let mut taken = 0;
    while taken < 4 + large.len() {
        tokio::time::sleep(Duration::from_millis(100)).await;
        taken += slow.read(&mut [0; 64 * 1024]).await.unwrap();
    }
    stopping.await.unwrap();
    assert!(start.elapsed() < Duration::from_secs(60), "{:?}", start.elapsed());
    let mut rest = Vec::new();
    deaf.read_to_end(&mut rest).await.unwrap();
    assert!(rest.len() < large.len());
}

#[tokio::test(start_paused = true)]
async fn idle_connections_are_closed_and_stalled_frames_sooner() {
    let running = run(1 << 20);
    let mut stalled = running.connect().await;
    let start = tokio::time::Instant::now();
    stalled.write_all(&[0, 0, 1]).await.unwrap();
    assert_eq!(stalled.read(&mut [0]).await.unwrap(), 0);
    assert!(start.elapsed() < Duration::from_secs(600));
    let mut idle = running.connect().await;
    let start = tokio::time::Instant::now();
    assert_eq!(idle.read(&mut [0]).await.unwrap(), 0);
    assert!(start.elapsed() >= Duration::from_secs(600));
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_for_followers_leave_the_budgets_and_the_cpu_to_their_fetches() {
    let running = run_bounded(1_000, 1);
    let mut producer = running.connect().await;
    let mut follower = running.connect().await;
    send(&mut producer, &[b'r'; 5_000]).await;
    send(&mut producer, b"answered").await;
    // The paused clock advances only while no task is busy.
    assert!(tokio::time::timeout(Duration::from_secs(1), receive(&mut producer)).await.is_err());
    send(&mut follower, b"fetch").await;
    assert_eq!(receive(&mut follower).await.as_deref(), Some(&b"fetch"[..]));
    running.echo.release_one();
    assert_eq!(receive(&mut producer).await.map(|body| body.len()), Some(5_000));
}

/// Returns a frame of this kind whose results need this many KiB.
fn listing(kind: u8, result_kib: usize) -> Vec<u8> {
    [vec![kind], vec![b'+'; result_kib]].concat()
}

/// Lets all tasks run until they wait. The paused clock advances only while no task is busy.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_large_request_behind_a_waiting_one_ends_the_wait() {
    let running = run(64 << 20);
    let mut client = running.connect().await;
    send(&mut client, b"o").await;
    send(&mut client, b"a").await;
    assert!(tokio::time::timeout(Duration::from_secs(5), receive(&mut client)).await.is_err());
    send(&mut client, &[b'q'; 1 << 20]).await;
    assert_eq!(receive(&mut client).await.unwrap(), b"o");
    assert_eq!(receive(&mut client).await.unwrap(), b"a");
    send(&mut client, b"o").await;
    assert!(tokio::time::timeout(Duration::from_secs(5), receive(&mut client)).await.is_err());
    assert_eq!(running.bytes.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_leaves_frees_everything_at_once_and_its_last_requests_still_run() {
    let running = run(1 << 20);
    for (kind, count) in [(b'o', 3), (b'g', 1), (b'g', 10)] {
        let mut client = running.connect().await;
        let before = running.echo.started.lock().len();
        for _ in 0..count {
            send(&mut client, &listing(kind, 1)).await;
        }
        send(&mut client, b"q").await;
        settle().await;
        assert!(running.results.used() > 0);
        client.shutdown().await.unwrap();
        settle().await;
        assert_eq!((running.network.open_connections(), running.bytes.used(), running.results.used()), (0, 0, 0));
        assert_eq!(running.echo.started.lock().len(), before + count + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_largest_parked_connections_give_way_and_a_small_one_keeps_waiting() {
    let running = run(1 << 20);
    let mut clients = Vec::new();
    for body in [listing(b'g', 1), listing(b'o', 300), listing(b'g', 400), listing(b'a', 900)] {
        clients.push(running.connect().await);
        send(clients.last_mut().unwrap(), &body).await;
        settle().await;
    }
    assert_eq!(running.echo.started.lock().len(), 3);
    let start = tokio::time::Instant::now();
    assert_eq!(receive(&mut clients[3]).await, Some(listing(b'a', 900)));
    assert!(start.elapsed() < Duration::from_secs(2));
    assert_eq!(receive(&mut clients[2]).await, None);
    assert_eq!(receive(&mut clients[1]).await, Some(listing(b'o', 300)));
    running.echo.release_one();
    assert_eq!(receive(&mut clients[0]).await, Some(listing(b'g', 1)));
    assert_eq!(running.echo.shortages.lock()[0], ("result_bytes", address()));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_exhausts_a_budget_is_reported_and_stops_neither_other_clients_nor_brokers() {
    let running = run(100_000);
    let mut greedy = running.connect().await;
    let mut same = running.connect().await;
    send(&mut greedy, &[b'w'; 60_000]).await;
    send(&mut same, &[b'w'; 60_000]).await;
    running.echo.has_started(2).await;
    send(&mut greedy, &[b'w'; 10_000]).await;
    settle().await;
    let mut late = running.connect().await;
    send(&mut late, b"a").await;
    assert!(tokio::time::timeout(Duration::from_secs(5), receive(&mut late)).await.is_err());
    let mut other = running.connect_from("192.0.2.2:9092".parse().unwrap(), CLIENTS).await;
    let mut broker = running.connect_to(BROKERS).await;
    for (client, size) in [(&mut other, 1_000), (&mut broker, 50_000)] {
        send(client, &vec![b'a'; size]).await;
        assert_eq!(receive(client).await.map(|body| body.len()), Some(size));
    }
    assert_eq!(running.echo.shortages.lock()[0], ("request_bytes", address()));
    // Requests that wait for the broker are never shed: they could be records with acks=0.
    assert_eq!(running.network.open_connections(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_could_not_notice_the_end_of_its_client_behind_a_wait_for_a_group_is_closed() {
    let running = run(64 << 20);
    let mut client = running.connect().await;
    send(&mut client, b"g").await;
    for _ in 0..63 {
        send(&mut client, b"a").await;
    }
    client.write_i32(1_000_000).await.unwrap();
    let written = tokio::time::timeout(Duration::from_secs(5), client.write_all(&vec![b'a'; 200_000])).await;
    assert!(written.is_ok_and(|written| written.is_err()));
    assert_eq!(running.network.open_connections(), 0);
}

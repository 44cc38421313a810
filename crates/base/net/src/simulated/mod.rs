//! A network in memory, for simulations. Links between hosts have a latency and a bandwidth, and can be cut in one
//! direction.
//!
//! Hosts can share a tokio runtime, or each has its own with a paused clock, so that a test can end a host by dropping
//! its runtime. The network then closes its connections, as an operating system does for a killed process. To simulate
//! a power failure, cut the links first.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::future::{BoxFuture, poll_fn};
use host::Random;
use host::sim::SeededRandom;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::{Acceptor, SocketOptions, Sockets, Stream};
use pipe::{Closer, Endpoint, Timer};

mod pipe;

/// The first port of outgoing connections and of listeners without a fixed port.
const FREE_PORT: u16 = 32_768;
/// The number of connections that can wait to be accepted.
const BACKLOG: usize = 16;

/// The link from one host to another. Connections share its bandwidth.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// How long bytes are under way. Tokio's timers round it up to milliseconds.
    pub latency: Duration,
    /// The upper limit for a random delay of each write, which is added to the latency.
    pub jitter: Duration,
    /// The bandwidth, or None for an unlimited one.
    pub bytes_per_second: Option<u64>,
    /// Whether nothing arrives. The bytes arrive when the link works again, as if TCP had sent them once more.
    pub is_cut: bool,
}

/// A network that exists only in memory. Clones are the same network.
#[derive(Clone)]
pub struct SimulatedNetwork {
    /// Not a lock of `host::threads`: a simulated thread must not lose its turn while it reads from a stream into a
    /// thread-local buffer.
    state: Arc<Mutex<State>>,
    random: Arc<SeededRandom>,
}

/// The addresses of a sender and a receiver.
type Route = (IpAddr, IpAddr);

struct State {
    usual_link: Link,
    links: BTreeMap<Route, Link>,
    /// When the last byte leaves the sender. Times are measured from the start of the network.
    busy_until: BTreeMap<Route, Duration>,
    listeners: BTreeMap<SocketAddr, Listener>,
    next_port: u16,
    /// The ends of connections with their hosts, oldest first.
    closers: Vec<(IpAddr, Closer)>,
    /// The tasks that wait for a link that is cut.
    waiting: Vec<Waker>,
}

impl SimulatedNetwork {
    /// Creates a network without hosts. `usual_link` connects all hosts, except those with their own links. The same
    /// seed gives the same random delays.
    pub fn new(usual_link: Link, seed: u64) -> SimulatedNetwork {
        let state = State {
            usual_link,
            links: BTreeMap::new(),
            busy_until: BTreeMap::new(),
            listeners: BTreeMap::new(),
            next_port: FREE_PORT,
            closers: Vec::new(),
            waiting: Vec::new(),
        };
        SimulatedNetwork { state: Arc::new(Mutex::new(state)), random: Arc::new(SeededRandom::new(seed)) }
    }

    /// Returns a host. `now` is the time since the start of the network.
    /// If the host has its own runtime, call this inside of it.
    pub fn host(&self, address: IpAddr, now: Duration) -> SimulatedHost {
        SimulatedHost { network: self.clone(), address, joined: (Instant::now(), now) }
    }

    /// Changes the link from one host to another, and leaves the opposite direction as it is.
    pub fn set_link(&self, from: IpAddr, to: IpAddr, link: Link) {
        let mut state = self.state.lock();
        state.links.insert((from, to), link);
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        for waker in waiting {
            waker.wake();
        }
    }

    /// Returns the link from one host to another.
    pub fn link(&self, from: IpAddr, to: IpAddr) -> Link {
        self.state.lock().link((from, to))
    }

    /// Closes the listeners and connections of a host.
    /// Dropping its runtime closes them too, but in an order that no seed determines.
    pub fn close_sockets(&self, address: IpAddr, now: Duration) {
        let listeners: Vec<_> = self.state.lock().listeners.extract_if(.., |bound, _| bound.ip() == address).collect();
        drop(listeners);
        let closers: Vec<_> = self.state.lock().closers.extract_if(.., |(host, _)| *host == address).collect();
        for (_, closer) in &closers {
            closer.close(now);
        }
    }

    fn remember(&self, address: IpAddr, closer: Closer) {
        let closers = &mut self.state.lock().closers;
        if closers.len() == closers.capacity() {
            closers.retain(|(_, closer)| closer.is_connected());
        }
        closers.push((address, closer));
    }

    /// Sends bytes. Returns the time of their arrival.
    fn send(&self, route: Route, bytes: usize, now: Duration) -> Duration {
        let mut state = self.state.lock();
        let link = state.link(route);
        let busy_until = state.busy_until.entry(route).or_default();
        *busy_until = now.max(*busy_until) + link.transfer_time(bytes);
        *busy_until + link.latency + self.delay(link.jitter)
    }

    fn delay(&self, jitter: Duration) -> Duration {
        let nanos = u64::try_from(jitter.as_nanos()).unwrap_or(u64::MAX);
        // Without jitter, the network consumes no random numbers.
        if nanos == 0 { Duration::ZERO } else { Duration::from_nanos(self.random.next_u64() % nanos) }
    }

    /// Ready while a link is not cut.
    fn poll_link(&self, route: Route, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if !state.link(route).is_cut {
            return Poll::Ready(());
        }
        if !state.waiting.iter().any(|waiting| waiting.will_wake(cx.waker())) {
            state.waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }
}

impl State {
    fn link(&self, route: Route) -> Link {
        let usual = if route.0 == route.1 { Link::default() } else { self.usual_link };
        self.links.get(&route).copied().unwrap_or(usual)
    }

    fn free_port(&mut self) -> u16 {
        let port = self.next_port;
        self.next_port = port.checked_add(1).unwrap_or(FREE_PORT);
        port
    }
}

impl Link {
    fn transfer_time(&self, bytes: usize) -> Duration {
        let nanos = |rate: u64| (bytes as u64).saturating_mul(1_000_000_000) / rate.max(1);
        self.bytes_per_second.map_or(Duration::ZERO, |rate| Duration::from_nanos(nanos(rate)))
    }
}

/// A host of a simulated network. Its name is its IP address, and it is also `localhost`.
#[derive(Clone)]
pub struct SimulatedHost {
    network: SimulatedNetwork,
    address: IpAddr,
    /// The same moment on the clock of the host's runtime, and as the time since the start of the network.
    joined: (Instant, Duration),
}

/// A listener, and the host that it belongs to.
#[derive(Clone)]
struct Listener {
    host: SimulatedHost,
    streams: mpsc::Sender<(Stream, SocketAddr)>,
}

impl SimulatedHost {
    /// Returns the time since the start of the network.
    fn now(&self) -> Duration {
        self.joined.1 + self.joined.0.elapsed()
    }

    /// Ready when something that was sent over a link has arrived. `at` is its time of arrival, unless the link is cut.
    fn poll_arrival(&self, route: Route, at: Duration, timer: &mut Timer, cx: &mut Context<'_>) -> Poll<()> {
        ready!(self.network.poll_link(route, cx));
        if at <= self.now() {
            return Poll::Ready(());
        }
        timer.poll_until(self.joined.0 + at.saturating_sub(self.joined.1), cx)
    }

    /// Waits while a packet without data is under way.
    async fn travel(&self, route: Route) {
        let at = self.network.send(route, 0, self.now());
        let mut timer = Timer::default();
        poll_fn(|cx| self.poll_arrival(route, at, &mut timer, cx)).await;
    }

    /// Replaces `localhost` by the address that other hosts use.
    fn canonical(&self, address: SocketAddr) -> SocketAddr {
        let is_own = address.ip().is_loopback() || address.ip().is_unspecified();
        if is_own { SocketAddr::new(self.address, address.port()) } else { address }
    }

    async fn open(&self, to: SocketAddr) -> io::Result<Stream> {
        self.travel((self.address, to.ip())).await;
        let from = SocketAddr::new(self.address, self.network.state.lock().free_port());
        let listener = self.network.state.lock().listeners.get(&to).cloned();

        let accepted = match listener {
            // Only the listener's runtime may drop the far end, because this reads the listener's clock.
            Some(Listener { host, streams }) => streams.reserve().await.ok().map(|backlog| {
                let (near, far) = Endpoint::pair(self, &host);
                self.network.remember(self.address, near.closer());
                self.network.remember(host.address, far.closer());
                backlog.send((Stream::Simulated(Box::new(far)), from));
                near
            }),
            None => None,
        };

        self.travel((to.ip(), self.address)).await;
        accepted.map(|near| Stream::Simulated(Box::new(near))).ok_or(io::ErrorKind::ConnectionRefused.into())
    }

    fn listen(&self, host: &str, port: u16) -> io::Result<Acceptor> {
        let address = parse(host, port)?;
        let canonical = self.canonical(address);
        if canonical.ip() != self.address {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }

        let mut state = self.network.state.lock();
        let port = if port == 0 { state.free_port() } else { port };
        let (sender, streams) = mpsc::channel(BACKLOG);
        let listener = Listener { host: self.clone(), streams: sender };
        state.listeners.insert(SocketAddr::new(canonical.ip(), port), listener);
        Ok(Acceptor::Simulated { address: SocketAddr::new(address.ip(), port), streams })
    }
}

fn parse(host: &str, port: u16) -> io::Result<SocketAddr> {
    let ip = match host.trim_matches(['[', ']']) {
        "" => Ok(IpAddr::from([0, 0, 0, 0])),
        "localhost" => Ok(IpAddr::from([127, 0, 0, 1])),
        host => host.parse().map_err(|_| io::Error::new(io::ErrorKind::NotFound, "the host has no address")),
    };
    ip.map(|ip| SocketAddr::new(ip, port))
}

fn parse_address(address: &str) -> io::Result<SocketAddr> {
    let split = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = split.ok_or(io::ErrorKind::InvalidInput)?;
    parse(host, port)
}

impl Sockets for SimulatedHost {
    /// Binds a listener. It replaces an earlier one with the same port.
    fn bind<'a>(&'a self, host: &'a str, port: u16, _options: SocketOptions) -> BoxFuture<'a, io::Result<Acceptor>> {
        Box::pin(async move { self.listen(host, port) })
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move { self.open(self.canonical(parse_address(address)?)).await })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async move { Ok(vec![parse_address(address)?]) })
    }
}

impl fmt::Debug for SimulatedHost {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("SimulatedHost").field(&self.address).finish()
    }
}

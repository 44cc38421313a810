//! Accepts connections and closes them at shutdown.

use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use host::HashMap;
use host::threads::Mutex;
use net::{Acceptor, Stream};
use tasks::watch;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::warn;

use super::admission::{Admission, ConnectionLimits, Verdict};
use super::connection;
use super::connection_state::ConnectionState;
use super::gate::Gate;
use super::limits::Limits;
use super::pool::Pool;
use super::service::{Identity, Peer, Refusal, Service};
use crate::node::Retry;

/// The pause after a failed accept. Usually the process has no free file descriptors, and some are released soon.
const ACCEPT_RETRY: Retry = Retry::after(Duration::from_millis(50));
/// The limit for connections of a listener that wait for their close. Further connections above a quota close at once.
const DELAYED_CLOSES_MAX: usize = 128;

/// Accepts and serves connections. Dropping it closes them all at once.
pub struct Network<S> {
    service: Arc<S>,
    connections: Arc<Connections>,
    listeners: Vec<ServedListener>,
    /// The pools, each with the task that keeps its memory free.
    shedders: Vec<(Arc<Pool>, JoinHandle<()>)>,
}

/// A served listener. Dropping it ends the accepting, and lets its connections close after their pending requests.
struct ServedListener {
    index: usize,
    stop: watch::Sender<bool>,
    acceptor: JoinHandle<()>,
}

impl Drop for ServedListener {
    fn drop(&mut self) {
        self.acceptor.abort();
        self.stop.send_replace(true);
    }
}

/// The open connections.
#[derive(Debug)]
struct Connections {
    last_id: AtomicU64,
    open: AtomicUsize,
    changed: tokio::sync::Notify,
    admission: Mutex<Admission>,
    /// The listener of each served connection, by its id.
    served: Mutex<HashMap<u64, usize>>,
    started: Instant,
}

impl Connections {
    /// Waits until a listener can accept another connection.
    async fn wait_for_capacity(&self, listener: usize, on_wait: impl FnOnce()) {
        let mut on_wait = Some(on_wait);
        loop {
            let changed = self.changed.notified();
            if self.admission.lock().has_capacity(listener) {
                return;
            }
            if let Some(on_wait) = on_wait.take() {
                on_wait();
            }
            changed.await;
        }
    }
}

/// Changes the connection limits while connections are served.
#[derive(Clone, Debug)]
pub struct Bounds(Arc<Connections>);

impl Bounds {
    /// Replaces the limits, and closes client connections that exceed them.
    pub fn set(&self, limits: ConnectionLimits) {
        let mut admission = self.0.admission.lock();
        admission.set_limits(limits);
        admission.close_excess();
        drop(admission);
        self.0.changed.notify_waiters();
    }

    /// Closes all client connections, even with unanswered requests.
    pub fn close_clients(&self) {
        self.0.admission.lock().close_clients();
    }

    /// While `refuses` is set, the broker keeps no client connection open.
    pub fn refuse_clients(&self, refuses: bool) {
        self.0.admission.lock().refuses_clients = refuses;
        if refuses {
            self.close_clients();
        }
    }
}

/// An admitted connection. Dropping it releases its place in the limits.
struct Open {
    connections: Arc<Connections>,
    listener: usize,
    address: IpAddr,
    id: u64,
    state: Arc<ConnectionState>,
    is_at_gate: bool,
}

impl Open {
    /// Counts the connection as a client that has logged in. This can close others.
    fn pass_gate(&mut self) {
        self.is_at_gate = false;
        self.state.used(Instant::now());
        let mut admission = self.connections.admission.lock();
        admission.leave_gate(self.listener, self.id, &self.state);
        admission.close_excess();
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.connections.open.fetch_sub(1, Ordering::AcqRel);
        self.connections.served.lock().remove(&self.id);
        let mut admission = self.connections.admission.lock();
        if self.is_at_gate {
            admission.leave_gate(self.listener, self.id, &self.state);
        }
        admission.release(self.listener, self.address, self.id);
        drop(admission);
        self.connections.changed.notify_waiters();
    }
}

impl<S: Service> Network<S> {
    /// Creates a network without listeners.
    pub fn new(service: Arc<S>) -> Network<S> {
        let connections = Connections {
            last_id: AtomicU64::new(0),
            open: AtomicUsize::new(0),
            changed: tokio::sync::Notify::new(),
            admission: Mutex::new(Admission::new(ConnectionLimits::none())),
            served: Mutex::default(),
            started: Instant::now(),
        };
        Network { service, connections: Arc::new(connections), listeners: Vec::new(), shedders: Vec::new() }
    }

    /// Returns a handle for changing the connection limits. Initially there are none.
    pub fn bounds(&self) -> Bounds {
        Bounds(Arc::clone(&self.connections))
    }

    /// Serves the connections of a listener. `listener` is its index in the broker's list.
    pub fn listen(&mut self, acceptor: Acceptor, listener: usize, limits: &Arc<Limits>) {
        self.listen_behind(None, acceptor, listener, limits);
    }

    /// Like [`listen`](Network::listen), but each connection must first pass the gate, if there is one.
    pub fn listen_behind(&mut self, gate: Option<Gate>, acceptor: Acceptor, listener: usize, limits: &Arc<Limits>) {
        let trusted = limits.trusted.as_ref().map(|trusted| self.pool_of(trusted));
        let pools = Pools { clients: self.pool_of(limits), trusted };
        let gate = gate.map(|gate| {
            let before_login = self.pool_of(&gate.limits);
            (Arc::new(gate), before_login)
        });

        let (stop, stopped) = watch::channel(false);
        let spawner = Spawner {
            service: Arc::clone(&self.service),
            pools,
            connections: Arc::clone(&self.connections),
            stop: stopped,
            listener,
            gate,
            delayed_closes: Arc::new(Semaphore::new(DELAYED_CLOSES_MAX)),
        };

        self.listeners.push(ServedListener {
            index: listener,
            stop,
            acceptor: tokio::spawn(spawner.accept_all(acceptor)),
        });
    }

    fn pool_of(&mut self, limits: &Arc<Limits>) -> Arc<Pool> {
        if let Some((known, _)) = self.shedders.iter().find(|(known, _)| Arc::ptr_eq(&known.limits, limits)) {
            return Arc::clone(known);
        }
        let pool = Pool::new(limits);
        let shedder = Arc::clone(&pool).run(Arc::clone(&self.service));
        self.shedders.push((Arc::clone(&pool), tokio::spawn(shedder)));
        pool
    }

    /// Returns the number of open connections.
    pub fn open_connections(&self) -> usize {
        self.connections.open.load(Ordering::Acquire)
    }

    /// Stops accepting and reading, and waits up to `timeout` for pending responses.
    pub async fn stop(mut self, timeout: Duration) {
        self.stop_listeners(0..usize::MAX, timeout).await;
    }

    /// Like [`stop`](Network::stop), only for the listeners with these indexes.
    pub async fn stop_listeners(&mut self, indexes: Range<usize>, timeout: Duration) {
        let stopped = self.listeners.extract_if(.., |listener| indexes.contains(&listener.index));
        let stopped: Vec<usize> = stopped.map(|listener| listener.index).collect();
        let all_closed = async {
            loop {
                let changed = self.connections.changed.notified();
                if !self.connections.served.lock().values().any(|listener| stopped.contains(listener)) {
                    return;
                }
                changed.await;
            }
        };
        if tokio::time::timeout(timeout, all_closed).await.is_err() {
            warn!(open = self.open_connections(), "closed connections with unfinished requests at shutdown");
        }
    }
}

impl<S> Drop for Network<S> {
    fn drop(&mut self) {
        for (_, shedder) in self.shedders.drain(..) {
            shedder.abort();
        }
    }
}

/// The pools of a listener for connections that have logged in.
#[derive(Clone)]
struct Pools {
    clients: Arc<Pool>,
    trusted: Option<Arc<Pool>>,
}

struct Spawner<S> {
    service: Arc<S>,
    pools: Pools,
    connections: Arc<Connections>,
    stop: watch::Receiver<bool>,
    listener: usize,
    /// With the pool of the connections before their login. None for PLAINTEXT.
    gate: Option<(Arc<Gate>, Arc<Pool>)>,
    delayed_closes: Arc<Semaphore>,
}

impl<S: Service> Spawner<S> {
    async fn accept_all(self, mut acceptor: Acceptor) {
        loop {
            // Connections above the limit wait in the listen backlog, which the kernel limits.
            self.wait_for_capacity().await;
            match acceptor.accept().await {
                Some(Ok((stream, address))) => self.admit(stream, address).await,
                Some(Err(error)) => {
                    self.refused(None, &Refusal::AcceptFailed(error));
                    ACCEPT_RETRY.wait().await;
                }
                None => return,
            }
        }
    }

    async fn wait_for_capacity(&self) {
        self.connections.wait_for_capacity(self.listener, || self.refused(None, &Refusal::TooMany)).await;
    }

    fn refused(&self, address: Option<SocketAddr>, refusal: &Refusal) {
        self.service.refused(self.listener, address, None, refusal);
    }

    /// Delays the close, so that a client cannot reconnect at once.
    /// The connection counts towards no limit and evicts no other.
    fn close_after(&self, delay: Duration, stream: Stream) {
        let Ok(permit) = Arc::clone(&self.delayed_closes).try_acquire_owned() else { return };
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            drop((stream, permit));
        });
    }

    async fn admit(&self, stream: Stream, address: SocketAddr) {
        if let Err(delay) = self.service.admit_connection(self.listener, address.ip()) {
            self.refused(Some(address), &Refusal::TooFastFromAddress);
            return self.close_after(delay, stream);
        }

        let verdict = loop {
            let now = self.connections.started.elapsed();
            match self.connections.admission.lock().admit(self.listener, address.ip(), now) {
                // Another listener took the last place.
                Verdict::Wait => {}
                verdict => break verdict,
            }
            self.wait_for_capacity().await;
        };
        let Verdict::Serve(wait) = verdict else {
            return self.refused(Some(address), &Refusal::TooManyFromAddress);
        };

        let open = self.register(address);
        if !wait.is_zero() {
            self.refused(Some(address), &Refusal::TooFast);
            tokio::time::sleep(wait).await;
        }
        self.serve(stream, address, open);
    }

    /// Registers an admitted connection. This can close others.
    fn register(&self, address: SocketAddr) -> Open {
        let connections = Arc::clone(&self.connections);
        connections.open.fetch_add(1, Ordering::AcqRel);
        let id = connections.last_id.fetch_add(1, Ordering::Relaxed);
        let state = Arc::new(ConnectionState::new(connections.started, Instant::now()));
        let mut admission = connections.admission.lock();
        let is_at_gate = self.gate.is_some();
        if is_at_gate {
            admission.enter_gate(self.listener, id, &state);
        } else {
            admission.track(self.listener, id, &state);
        }
        admission.close_excess();
        drop(admission);
        Open { connections, listener: self.listener, address: address.ip(), id, state, is_at_gate }
    }

    fn serve(&self, stream: Stream, address: SocketAddr, open: Open) {
        let peer =
            Peer { connection_id: open.id, ..Peer::without_connection(address, self.listener, Identity::anonymous()) };
        self.connections.served.lock().insert(open.id, self.listener);
        let service = Arc::clone(&self.service);
        let pools = self.pools.clone();
        let stop = self.stop.clone();
        match self.gate.clone() {
            Some(gate) => tokio::spawn(serve_behind(gate, stream, peer, open, service, pools, stop)),
            None => tokio::spawn(serve_requests(stream, Arc::new(peer), open, service, pools, stop)),
        };
    }
}

async fn serve_behind<S: Service>(
    (gate, before_login): (Arc<Gate>, Arc<Pool>),
    stream: Stream,
    peer: Peer,
    mut open: Open,
    service: Arc<S>,
    pools: Pools,
    stop: watch::Receiver<bool>,
) {
    let membership = before_login.join(open.id, None, &open.state);
    // Each stage has its own allocation, so that a connection needs only the memory of its current stage.
    let passed = Box::pin(gate.pass(stream, peer, &*service, &open.state, stop.clone())).await;
    drop(membership);
    let Some((stream, peer)) = passed else { return };
    open.pass_gate();
    Box::pin(serve_requests(stream, Arc::new(peer), open, service, pools, stop)).await;
}

async fn serve_requests<S: Service>(
    stream: Stream,
    peer: Arc<Peer>,
    open: Open,
    service: Arc<S>,
    pools: Pools,
    stop: watch::Receiver<bool>,
) {
    let pool = match pools.trusted {
        Some(trusted) if service.is_trusted(&peer) => trusted,
        _ => pools.clients,
    };
    let membership = pool.join(open.id, Some(&peer), &open.state);
    connection::run(stream, service, peer, Arc::clone(&open.state), Arc::clone(&membership.share), stop).await;
}

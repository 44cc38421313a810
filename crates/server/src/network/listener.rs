//! Accepts connections and closes them at shutdown.

use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use host::HashMap;
use host::threads::Mutex;
use net::{Acceptor, Budget, Stream};
use quorum::watch;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::warn;

use super::admission::{Admission, ConnectionLimits, Verdict};
use super::connection::{self, Limits};
use super::connection_state::{ConnectionState, Eviction};
use super::gate::Gate;
use super::service::{Identity, Peer, Refusal, Service};
use super::shedding::{EvictionPolicy, slowest};

/// The pause after a failed accept. Usually the process has no free file descriptors, and some are released soon.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The interval of checks for slow connections while memory is short.
const SHED_PAUSE: Duration = Duration::from_millis(100);
/// The limit for connections of a listener that wait for their close. Further connections above a quota close at once.
const DELAYED_CLOSES_MAX: usize = 128;

/// Accepts and serves connections. Dropping it closes them all at once.
pub struct Network<S> {
    service: Arc<S>,
    connections: Arc<Connections>,
    listeners: Vec<ServedListener>,
    /// The tasks that keep memory free, each with the limits that it enforces.
    shedders: Vec<(Arc<Limits>, JoinHandle<()>)>,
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
    /// All served connections by id.
    served: Mutex<HashMap<u64, ServedConnection>>,
    started: Instant,
}

/// A served connection and its shared limits.
#[derive(Debug)]
struct ServedConnection {
    listener: usize,
    limits: Arc<Limits>,
    state: Arc<ConnectionState>,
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

    /// Closes the slowest connections that share these limits, until partially received requests hold at most half of the memory for
    /// requests. Connections with complete requests stay open, because these requests return their memory when they finish.
    fn close_slow_requests(&self, limits: &Arc<Limits>) {
        let budget = &limits.bytes;
        let policy = EvictionPolicy::for_requests(budget.used(), budget.max_with_reserve());
        self.close_slowest(limits, budget, policy, Eviction::SlowRequest);
    }

    /// Closes connections that share these limits and whose clients do not read their responses.
    fn close_slow_readers(&self, limits: &Arc<Limits>) {
        let policy = EvictionPolicy::for_responses(limits.responses.used(), limits.responses.max());
        self.close_slowest(limits, &limits.responses, policy, Eviction::SlowReader);
    }

    fn close_slowest(&self, limits: &Arc<Limits>, budget: &Budget, policy: EvictionPolicy, eviction: Eviction) {
        let served = self.served.lock();
        let mut transfers = Vec::new();
        for (id, served) in served.iter().filter(|(_, served)| Arc::ptr_eq(&served.limits, limits)) {
            let progress = match eviction {
                Eviction::SlowReader => &served.state.responses,
                Eviction::TooManyConnections | Eviction::SlowRequest => &served.state.request,
            };
            transfers.push(progress.transfer(*id, served.state.us(Instant::now())));
        }
        for id in slowest(transfers, budget.max() / 2, policy) {
            served.get(&id).iter().for_each(|served| served.state.evict(eviction));
        }
    }

    /// Closes slow connections whenever memory is short.
    async fn keep_memory_free(self: Arc<Connections>, limits: Arc<Limits>) {
        loop {
            tokio::select! {
                biased;
                () = limits.bytes.exhausted() => {}
                () = limits.responses.exhausted() => {}
            }
            loop {
                let is_short = |budget: &Budget| budget.used() >= budget.max();
                let (requests, responses) = (is_short(&limits.bytes), is_short(&limits.responses));
                if requests {
                    self.close_slow_requests(&limits);
                }
                if responses {
                    self.close_slow_readers(&limits);
                }
                if !requests && !responses {
                    break;
                }
                // Check earlier if the reserve is also used up.
                let _ = tokio::time::timeout(SHED_PAUSE, limits.bytes.exhausted()).await;
            }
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
    /// Makes the connection subject to these limits.
    fn share(&self, limits: &Arc<Limits>) {
        let (limits, state) = (Arc::clone(limits), Arc::clone(&self.state));
        self.connections.served.lock().insert(self.id, ServedConnection { listener: self.listener, limits, state });
    }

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
        self.keep_memory_free(limits);
        gate.iter().for_each(|gate| self.keep_memory_free(&gate.limits));
        let (stop, stopped) = watch::channel(false);
        let spawner = Spawner {
            service: Arc::clone(&self.service),
            limits: Arc::clone(limits),
            connections: Arc::clone(&self.connections),
            stop: stopped,
            listener,
            gate: gate.map(Arc::new),
            delayed_closes: Arc::new(Semaphore::new(DELAYED_CLOSES_MAX)),
        };
        self.listeners.push(ServedListener {
            index: listener,
            stop,
            acceptor: tokio::spawn(spawner.accept_all(acceptor)),
        });
    }

    fn keep_memory_free(&mut self, limits: &Arc<Limits>) {
        if !self.shedders.iter().any(|(known, _)| Arc::ptr_eq(known, limits)) {
            let shedder = Arc::clone(&self.connections).keep_memory_free(Arc::clone(limits));
            self.shedders.push((Arc::clone(limits), tokio::spawn(shedder)));
        }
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
                if !self.connections.served.lock().values().any(|served| stopped.contains(&served.listener)) {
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
        self.shedders.drain(..).for_each(|(_, shedder)| shedder.abort());
    }
}

struct Spawner<S> {
    service: Arc<S>,
    limits: Arc<Limits>,
    connections: Arc<Connections>,
    stop: watch::Receiver<bool>,
    listener: usize,
    /// None for PLAINTEXT.
    gate: Option<Arc<Gate>>,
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
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
                None => return,
            }
        }
    }

    async fn wait_for_capacity(&self) {
        self.connections.wait_for_capacity(self.listener, || self.refused(None, &Refusal::TooMany)).await;
    }

    fn refused(&self, address: Option<SocketAddr>, refusal: &Refusal) {
        self.service.refused(self.listener, address, refusal);
    }

    /// Delays the close, so that a client cannot reconnect at once. The connection counts towards no limit and evicts no other.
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
        let (listener, connection_id) = (self.listener, open.id);
        let peer = Peer {
            address,
            listener,
            connection_id,
            identity: Identity::anonymous(),
            software: OnceLock::new(),
            session: None,
            rejected_batches: Default::default(),
            forward_commits: Default::default(),
        };
        match &self.gate {
            Some(gate) => self.serve_behind(Arc::clone(gate), stream, peer, open),
            None => self.serve_at_once(stream, peer, open),
        }
    }

    fn serve_behind(&self, gate: Arc<Gate>, stream: Stream, peer: Peer, mut open: Open) {
        open.share(&gate.limits);
        let (service, limits, stop) = (Arc::clone(&self.service), Arc::clone(&self.limits), self.stop.clone());
        tokio::spawn(async move {
            // Each stage has its own allocation, so that a connection needs only the memory of its current stage.
            let passed = Box::pin(gate.pass(stream, peer, &*service, &open.state, stop.clone())).await;
            let Some((stream, peer)) = passed else { return };
            open.pass_gate();
            open.share(&limits);
            Box::pin(connection::run(stream, service, Arc::new(peer), Arc::clone(&open.state), limits, stop)).await;
            drop(open);
        });
    }

    fn serve_at_once(&self, stream: Stream, peer: Peer, open: Open) {
        open.share(&self.limits);
        let run = connection::run(
            stream,
            Arc::clone(&self.service),
            Arc::new(peer),
            Arc::clone(&open.state),
            Arc::clone(&self.limits),
            self.stop.clone(),
        );
        tokio::spawn(async move {
            run.await;
            drop(open);
        });
    }
}

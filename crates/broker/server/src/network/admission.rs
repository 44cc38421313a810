//! Connection admission: limits on the total, for each address, and on the rate.
//! Pure; times come from a monotonic clock.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use host::HashMap;

use super::connection_state::{ConnectionState, Eviction};

/// The connection limits (KIP-402, KIP-612).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// `max.connections`: the limit for all listeners together, except controller listeners.
    pub connections_max: usize,
    /// The number of connections that file descriptors and memory allow. Beyond it, a new connection replaces the
    /// client connection that has been idle longest, so that idle clients cannot block new ones.
    pub sustained_max: usize,
    /// `max.connections.per.ip`.
    pub per_address_max: usize,
    /// `max.connections.per.ip.overrides`.
    pub per_address_overrides: HashMap<IpAddr, usize>,
    /// `max.connection.creation.rate`: new connections per second on all client listeners together.
    pub rate_max: u32,
    /// The limits of each listener, by listener index.
    pub listeners: Vec<ListenerLimits>,
}

/// The connection limits of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerLimits {
    /// `listener.name.X.max.connections`.
    pub connections_max: usize,
    /// `listener.name.X.max.connection.creation.rate`.
    pub rate_max: u32,
    /// The kind of peers that use the listener.
    pub role: Role,
}

/// The kind of peers that use a listener. Clients must not keep brokers and controllers from connecting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Clients. The common limits apply.
    Clients,
    /// Other brokers. If the common limit is exceeded, client connections are closed, longest idle first.
    Brokers,
    /// Controllers. Their connections do not count towards the common limit.
    Controllers,
}

impl ListenerLimits {
    /// No limits.
    pub const NONE: ListenerLimits =
        ListenerLimits { connections_max: usize::MAX, rate_max: u32::MAX, role: Role::Clients };
}

impl ConnectionLimits {
    /// Returns no limits.
    pub fn none() -> ConnectionLimits {
        ConnectionLimits {
            connections_max: usize::MAX,
            sustained_max: usize::MAX,
            per_address_max: usize::MAX,
            per_address_overrides: HashMap::default(),
            rate_max: u32::MAX,
            listeners: Vec::new(),
        }
    }

    fn listener(&self, index: usize) -> ListenerLimits {
        self.listeners.get(index).copied().unwrap_or(ListenerLimits::NONE)
    }

    fn of_address(&self, address: IpAddr) -> usize {
        self.per_address_overrides.get(&address).copied().unwrap_or(self.per_address_max)
    }
}

/// The open connections, and the decision whether to admit more.
#[derive(Debug)]
pub(super) struct Admission {
    limits: ConnectionLimits,
    /// Connections of clients and brokers.
    total: usize,
    /// Client connections that are not being evicted, by connection id.
    clients: HashMap<u64, Arc<ConnectionState>>,
    /// Whether the broker closes new client connections at once.
    pub(super) refuses_clients: bool,
    /// The number of evicted client connections that are still open.
    evicted: usize,
    /// Connections before their login that are not being evicted, by listener and then oldest first.
    at_gate: BTreeMap<usize, BTreeMap<u64, Arc<ConnectionState>>>,
    /// The part of `total` that has not logged in yet.
    total_at_gate: usize,
    by_listener: HashMap<usize, usize>,
    by_address: HashMap<IpAddr, usize>,
    rate: Bucket,
    listener_rates: HashMap<usize, Bucket>,
}

/// When there are too many connections, this fraction of the sustained limit is closed at once.
const SPARE_SHARE: usize = 64;
/// This fraction of the sustained limit can always wait at the gates, so that idle clients cannot block logins.
const GATE_SHARE: usize = 16;

/// The decision about a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Serve the connection after this delay.
    Serve(Duration),
    /// A limit is reached: wait until a connection closes.
    Wait,
    /// The address has too many connections: close this one.
    Refuse,
}

impl Admission {
    pub(super) fn new(limits: ConnectionLimits) -> Admission {
        Admission {
            limits,
            total: 0,
            clients: HashMap::default(),
            refuses_clients: false,
            evicted: 0,
            at_gate: BTreeMap::new(),
            total_at_gate: 0,
            by_listener: HashMap::default(),
            by_address: HashMap::default(),
            rate: Bucket::default(),
            listener_rates: HashMap::default(),
        }
    }

    /// Replaces the limits. Open connections may exceed them: call [`close_excess`](Admission::close_excess)
    /// afterwards.
    pub(super) fn set_limits(&mut self, limits: ConnectionLimits) {
        self.limits = limits;
    }

    /// Whether a listener can accept another connection.
    pub(super) fn has_capacity(&self, listener: usize) -> bool {
        let limits = self.limits.listener(listener);
        let open = self.by_listener.get(&listener).copied().unwrap_or(0);
        let is_client = limits.role == Role::Clients;
        open < limits.connections_max && (!is_client || self.total < self.limits.connections_max)
    }

    /// Admits or refuses a connection. The caller must [`track`](Admission::track) an admitted connection and
    /// [`release`](Admission::release) it when it closes.
    pub(super) fn admit(&mut self, listener: usize, address: IpAddr, now: Duration) -> Verdict {
        if !self.has_capacity(listener) {
            return Verdict::Wait;
        }

        let limits = self.limits.listener(listener);
        let wait = self.listener_rates.entry(listener).or_default().take(limits.rate_max, now);
        let common = match limits.role {
            Role::Clients => self.rate.take(self.limits.rate_max, now),
            Role::Brokers | Role::Controllers => Duration::ZERO,
        };

        let allowed = self.limits.of_address(address);
        let of_address = self.by_address.entry(address).or_default();
        if *of_address >= allowed {
            if *of_address == 0 {
                self.by_address.remove(&address);
            }
            return Verdict::Refuse;
        }

        *of_address += 1;
        *self.by_listener.entry(listener).or_default() += 1;
        self.total += usize::from(limits.role != Role::Controllers);
        Verdict::Serve(wait.max(common))
    }

    /// Tracks a client connection, so that it can be closed in favor of others.
    pub(super) fn track(&mut self, listener: usize, id: u64, state: &Arc<ConnectionState>) {
        if self.limits.listener(listener).role == Role::Clients {
            self.clients.insert(id, Arc::clone(state));
        }
        if self.refuses_clients {
            self.close_clients();
        }
    }

    /// Tracks a connection before its login, instead of [`track`](Admission::track).
    /// It cannot displace a client that has logged in.
    pub(super) fn enter_gate(&mut self, listener: usize, id: u64, state: &Arc<ConnectionState>) {
        self.total_at_gate += usize::from(self.limits.listener(listener).role != Role::Controllers);
        self.at_gate.entry(listener).or_default().insert(id, Arc::clone(state));
    }

    /// Reports the end of a login, whether or not it has succeeded.
    pub(super) fn leave_gate(&mut self, listener: usize, id: u64, state: &Arc<ConnectionState>) {
        let is_counted = self.limits.listener(listener).role != Role::Controllers;
        self.total_at_gate = self.total_at_gate.saturating_sub(usize::from(is_counted));
        self.at_gate.entry(listener).or_default().remove(&id);
        self.track(listener, id, state);
    }

    /// Evicts the oldest connections before their login, until they fit beside the other `open` connections.
    ///
    /// The listener with the most such connections loses them, so that a flood of clients cannot interrupt the logins
    /// of nodes.
    fn close_excess_at_gate(&mut self, open: usize) {
        let sustained_max = self.limits.sustained_max;
        let room = sustained_max.saturating_sub(open).max(sustained_max / GATE_SHARE).max(1);
        while self.at_gate.values().map(BTreeMap::len).sum::<usize>() > room
            && let Some(fullest) = self.at_gate.values_mut().max_by_key(|waiting| waiting.len())
            && let Some((_, state)) = fullest.pop_first()
        {
            state.evict(Eviction::TooManyConnections);
        }
    }

    /// Evicts client connections if there are too many, longest idle first (KIP-402).
    pub(super) fn close_excess(&mut self) {
        let open = self.total.saturating_sub(self.evicted + self.total_at_gate);
        self.close_excess_at_gate(open);
        let excess = match open.saturating_sub(self.limits.sustained_max) {
            0 => 0,
            // Close some more, so that not every new connection has to search for the next one.
            more => more + self.limits.sustained_max / SPARE_SHARE,
        };
        let excess = excess.max(open.saturating_sub(self.limits.connections_max));
        if excess == 0 {
            return;
        }

        let mut by_use: Vec<(u64, u64)> = self.clients.iter().map(|(id, state)| (state.used_us(), *id)).collect();
        by_use.sort_unstable();
        for (_, id) in by_use.into_iter().take(excess) {
            if let Some(state) = self.clients.remove(&id) {
                state.evict(Eviction::TooManyConnections);
                self.evicted += 1;
            }
        }
    }

    /// Evicts all client connections that have logged in.
    pub(super) fn close_clients(&mut self) {
        self.evicted += self.clients.len();
        for (_, state) in self.clients.drain() {
            state.evict(Eviction::OutOfService);
        }
    }

    /// Reports that a connection has closed.
    pub(super) fn release(&mut self, listener: usize, address: IpAddr, id: u64) {
        let role = self.limits.listener(listener).role;
        self.total -= usize::from(role != Role::Controllers).min(self.total);
        if role == Role::Clients && self.clients.remove(&id).is_none() {
            self.evicted = self.evicted.saturating_sub(1);
        }
        if let Some(open) = self.by_listener.get_mut(&listener) {
            *open = open.saturating_sub(1);
        }
        if let Some(open) = self.by_address.get_mut(&address) {
            *open = open.saturating_sub(1);
            if *open == 0 {
                self.by_address.remove(&address);
            }
        }
    }
}

/// A token bucket that saves up to one second of tokens.
/// If it is empty, the caller takes a future token and waits for it.
#[derive(Debug, Default)]
struct Bucket {
    tokens: f64,
    since: Option<Duration>,
}

impl Bucket {
    /// Takes a token and returns the time until it is available.
    fn take(&mut self, rate: u32, now: Duration) -> Duration {
        let rate = f64::from(rate.max(1));
        let come = match self.since {
            Some(since) => now.saturating_sub(since).as_secs_f64() * rate,
            None => rate,
        };
        self.tokens = (self.tokens + come).min(rate) - 1.0;
        self.since = Some(now);
        Duration::from_secs_f64((-self.tokens / rate).max(0.0))
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use tokio::time::Instant;

    use super::*;

    const BROKERS: usize = 1;
    const CONTROLLERS: usize = 2;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn admission(change: impl FnOnce(&mut ConnectionLimits)) -> Admission {
        let mut limits = ConnectionLimits { listeners: vec![ListenerLimits::NONE; 2], ..ConnectionLimits::none() };
        change(&mut limits);
        Admission::new(limits)
    }

    fn try_admit(admission: &mut Admission, listener: usize, last: u8) -> Verdict {
        admission.admit(listener, address(last), Duration::ZERO)
    }

    /// Admits a connection from address `last`, last used `used_ms` after the start. Its id equals `last`.
    fn connect(admission: &mut Admission, listener: usize, last: u8, used_ms: u64) -> Arc<ConnectionState> {
        assert_eq!(try_admit(admission, listener, last), AT_ONCE);
        let since = Instant::now();
        let state = Arc::new(ConnectionState::new(since, since + Duration::from_millis(used_ms)));
        admission.track(listener, u64::from(last), &state);
        admission.close_excess();
        state
    }

    fn disconnect(admission: &mut Admission, listener: usize, last: u8) {
        admission.release(listener, address(last), u64::from(last));
    }

    fn is_evicted(state: &ConnectionState) -> bool {
        state.poll_evicted(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    const AT_ONCE: Verdict = Verdict::Serve(Duration::ZERO);

    #[test]
    fn connections_before_their_login_displace_only_each_other() {
        let mut admission = admission(|limits| limits.sustained_max = 32);
        let clients: Vec<_> = (0..32).map(|last| connect(&mut admission, 0, last, 0)).collect();
        let mut arrive = |last| {
            assert_eq!(try_admit(&mut admission, 0, last), AT_ONCE);
            let state = Arc::new(ConnectionState::new(Instant::now(), Instant::now() + Duration::from_secs(1)));
            admission.enter_gate(0, u64::from(last), &state);
            admission.close_excess();
            state
        };
        let strangers = [100, 101, 102, 103].map(&mut arrive);
        assert_eq!(strangers.each_ref().map(|state| is_evicted(state)), [true, true, false, false]);
        assert!(!clients.iter().any(|state| is_evicted(state)));
        admission.leave_gate(0, 103, &strangers[3]);
        admission.close_excess();
        assert_eq!(clients.iter().filter(|state| is_evicted(state)).count(), 1);
    }

    #[test]
    fn a_flood_before_the_login_displaces_no_connection_of_another_listener() {
        let mut admission = admission(|limits| limits.sustained_max = 8);
        let mut arrive = |listener, last| {
            assert_eq!(try_admit(&mut admission, listener, last), AT_ONCE);
            let state = Arc::new(ConnectionState::new(Instant::now(), Instant::now()));
            admission.enter_gate(listener, u64::from(last), &state);
            admission.close_excess();
            state
        };
        let brokers = [0, 1].map(|last| arrive(BROKERS, last));
        let strangers: Vec<_> = (2..102).map(|last| arrive(0, last)).collect();
        assert!(!brokers.iter().any(|state| is_evicted(state)));
        assert_eq!(strangers.iter().filter(|state| !is_evicted(state)).count(), 6);
    }

    #[test]
    fn the_limit_of_an_address_can_be_overridden() {
        let mut admission = admission(|limits| {
            limits.per_address_max = 2;
            limits.per_address_overrides = [(address(9), 1), (address(8), 0)].into_iter().collect();
        });
        let found: Vec<Verdict> =
            [1, 1, 1, 2, 9, 9, 8].map(|last| try_admit(&mut admission, 0, last)).into_iter().collect();
        let refused = Verdict::Refuse;
        assert_eq!(found, [AT_ONCE, AT_ONCE, refused, AT_ONCE, AT_ONCE, refused, refused]);
        disconnect(&mut admission, 0, 1);
        assert_eq!(try_admit(&mut admission, 0, 1), AT_ONCE);
    }

    /// Allows two connections, with one listener for each role.
    fn limited_to_two() -> Admission {
        admission(|limits| {
            limits.connections_max = 2;
            limits.listeners[BROKERS] =
                ListenerLimits { connections_max: 2, role: Role::Brokers, ..ListenerLimits::NONE };
            limits.listeners.push(ListenerLimits { role: Role::Controllers, ..ListenerLimits::NONE });
        })
    }

    #[test]
    fn a_broker_replaces_the_client_that_has_been_idle_longest() {
        let mut admission = limited_to_two();
        let late = connect(&mut admission, 0, 1, 500);
        let early = connect(&mut admission, 0, 2, 100);
        assert_eq!(try_admit(&mut admission, 0, 3), Verdict::Wait);
        connect(&mut admission, BROKERS, 4, 0);
        assert!(is_evicted(&early) && !is_evicted(&late));
        disconnect(&mut admission, 0, 2);
        assert_eq!(try_admit(&mut admission, 0, 3), Verdict::Wait);
        connect(&mut admission, BROKERS, 5, 0);
        assert!(is_evicted(&late));
        // The limit of the listener itself still applies.
        assert_eq!(try_admit(&mut admission, BROKERS, 6), Verdict::Wait);
    }

    #[test]
    fn controller_connections_replace_no_client() {
        let mut admission = limited_to_two();
        let clients = [1, 2].map(|last| connect(&mut admission, 0, last, 0));
        for last in 3..9 {
            drop(connect(&mut admission, CONTROLLERS, last, 0));
        }
        assert!(!clients.iter().any(|state| is_evicted(state)));
    }

    #[test]
    fn a_listener_can_have_a_lower_limit_than_all_together() {
        let mut admission = admission(|limits| limits.listeners[0].connections_max = 1);
        try_admit(&mut admission, 0, 1);
        assert!(!admission.has_capacity(0) && admission.has_capacity(1));
    }

    #[test]
    fn connections_above_the_rate_limit_are_delayed() {
        let mut admission = admission(|limits| limits.rate_max = 10);
        let waits: Vec<Verdict> = (0..12).map(|_| try_admit(&mut admission, 0, 1)).collect();
        assert!(waits[..10].iter().all(|wait| *wait == AT_ONCE));
        let after = |millis| Verdict::Serve(Duration::from_millis(millis));
        assert_eq!(waits[10..], [after(100), after(200)]);
        assert_eq!(admission.admit(0, address(1), Duration::from_millis(300)), AT_ONCE);
    }

    #[test]
    fn closed_connections_leave_no_state_behind() {
        let mut admission = admission(|_| {});
        for last in 0..200 {
            connect(&mut admission, 0, last, 0);
            disconnect(&mut admission, 0, last);
        }
        assert!(admission.by_address.is_empty() && admission.clients.is_empty());
        assert_eq!((admission.total, admission.evicted), (0, 0));
    }

    #[test]
    fn the_clients_that_have_been_idle_longest_are_closed_above_the_sustained_limit() {
        let mut admission = admission(|limits| limits.sustained_max = 128);
        let clients: Vec<Arc<ConnectionState>> =
            (0..129).map(|last| connect(&mut admission, 0, last, u64::from(last))).collect();
        let evicted = clients.iter().filter(|state| is_evicted(state)).count();
        assert_eq!(evicted, 3);
        assert!(clients[..3].iter().all(|state| is_evicted(state)));
    }

    #[test]
    fn limits_can_be_lowered_below_the_number_of_open_connections() {
        let mut admission = admission(|_| {});
        let clients: Vec<Arc<ConnectionState>> =
            (0..5).map(|last| connect(&mut admission, 0, last, u64::from(last))).collect();
        admission.set_limits(ConnectionLimits { connections_max: 3, ..admission.limits.clone() });
        for _ in 0..2 {
            // The second call must not close more.
            admission.close_excess();
            let evicted: Vec<bool> = clients.iter().map(|state| is_evicted(state)).collect();
            assert_eq!(evicted, [true, true, false, false, false]);
        }
        for last in 0..3 {
            disconnect(&mut admission, 0, last);
        }
        assert!(admission.has_capacity(0));
        assert_eq!(admission.evicted, 0);
    }
}

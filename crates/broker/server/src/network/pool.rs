//! The connections that share budgets: the share of each client, and the task that frees memory when it is short.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use host::threads::Mutex;
use net::Budget;
use tokio::time::Instant;

use super::connection_state::{ConnectionState, Eviction, Progress};
use super::limits::Limits;
use super::service::{Peer, Service, Shortage};
use super::shedding::{EvictionPolicy, slowest};

/// The interval of checks while memory is short.
const SHED_PAUSE: Duration = Duration::from_millis(100);
/// A connection is closed if it is still parked this long after it was hurried.
const HURRY_TIME: Duration = Duration::from_millis(500);
/// A shorter shortage is ordinary backpressure. It is reported only if it ends a wait or a connection.
const REPORT_AFTER: Duration = Duration::from_secs(1);

/// The connections with the same [`Limits`].
pub(super) struct Pool {
    pub(super) limits: Arc<Limits>,
    members: Mutex<Members>,
}

#[derive(Default)]
struct Members {
    connections: BTreeMap<u64, Member>,
    /// The share of each client, and the number of its connections.
    shares: BTreeMap<ClientKey, (Arc<Limits>, usize)>,
}

/// The owner of a share. All clients without a login have the same principal, so their address separates them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum ClientKey {
    Principal(String),
    Address(IpAddr),
}

impl ClientKey {
    fn of(peer: &Peer) -> ClientKey {
        match &peer.identity.principal {
            principal if principal.is_anonymous() => ClientKey::Address(peer.address.ip().to_canonical()),
            principal => ClientKey::Principal(principal.to_string()),
        }
    }
}

struct Member {
    /// None before the login.
    peer: Option<Arc<Peer>>,
    state: Arc<ConnectionState>,
    share: Arc<Limits>,
}

/// The place of a connection in a pool. Dropping it removes the connection.
pub(super) struct Membership {
    pool: Arc<Pool>,
    connection: u64,
    /// The limits with the budgets of the connection's client.
    pub(super) share: Arc<Limits>,
}

impl Drop for Membership {
    fn drop(&mut self) {
        let mut members = self.pool.members.lock();
        let Some(peer) = members.connections.remove(&self.connection).and_then(|member| member.peer) else { return };
        let key = ClientKey::of(&peer);
        let Some((_, connections)) = members.shares.get_mut(&key) else { return };
        *connections -= 1;
        if *connections == 0 {
            members.shares.remove(&key);
        }
    }
}

impl Pool {
    pub(super) fn new(limits: &Arc<Limits>) -> Arc<Pool> {
        Arc::new(Pool { limits: Arc::clone(limits), members: Mutex::default() })
    }

    /// Adds a connection. Before its login, it has no peer and no share.
    pub(super) fn join(
        self: &Arc<Pool>,
        connection: u64,
        peer: Option<&Arc<Peer>>,
        state: &Arc<ConnectionState>,
    ) -> Membership {
        let mut members = self.members.lock();
        let share = peer.map_or_else(|| Arc::clone(&self.limits), |peer| members.take_share(peer, &self.limits));
        let member = Member { peer: peer.cloned(), state: Arc::clone(state), share: Arc::clone(&share) };
        members.connections.insert(connection, member);
        Membership { pool: Arc::clone(self), connection, share }
    }

    /// Wakes the connections that wait for the budgets, and keeps memory free. Never ends.
    pub(super) async fn run(self: Arc<Pool>, service: Arc<impl Service>) {
        let waking = self.limits.budgets().map(|(_, budget)| budget.wake_in_order());
        tokio::join!(biased; futures::future::join_all(waking), self.keep_memory_free(service));
    }

    /// Frees memory and reports the largest holder whenever a budget is exhausted.
    async fn keep_memory_free(&self, service: Arc<impl Service>) {
        let Limits { bytes, results, responses, requests, .. } = &*self.limits;
        loop {
            // A large request can wait for its results although the budget is not full.
            let mut lacks_results = tokio::select! {
                biased;
                () = results.exhausted() => true,
                () = bytes.exhausted() => false,
                () = responses.exhausted() => false,
                () = requests.exhausted() => false,
            };

            let begun = Instant::now();
            while lacks_results || self.limits.budgets().iter().any(|(_, budget)| is_short(budget)) {
                let shortages = self.shed(lacks_results, begun.elapsed() >= REPORT_AFTER);
                for shortage in shortages.iter() {
                    service.exhausted(shortage);
                }
                // Check earlier if the reserve is also used up.
                let _ = tokio::time::timeout(SHED_PAUSE, bytes.exhausted()).await;
                lacks_results = futures::FutureExt::now_or_never(results.exhausted()).is_some();
            }
        }
    }

    /// Returns the shortages to report. Connections whose requests wait for the disk stay open, because they return
    /// their memory.
    fn shed(&self, lacks_results: bool, has_lasted: bool) -> Vec<Shortage> {
        let members = self.members.lock();
        let Limits { bytes, results, responses, requests, .. } = &*self.limits;
        let lacks_bytes = is_short(bytes);
        let lacks_results = lacks_results || is_short(results);
        let has_parked = (lacks_bytes || lacks_results) && members.hurry_parked(bytes.max().min(results.max()) / 4);
        let has_slow_requests = lacks_bytes && members.close_slow_requests(bytes);

        let is_reported = [
            lacks_bytes && (has_lasted || has_parked || has_slow_requests),
            lacks_results && (has_lasted || has_parked),
            // Responses with the same records share memory, so this budget is often exceeded without harm.
            is_short(responses) && members.close_slow_readers(responses),
            is_short(requests) && has_lasted,
        ];
        let reported = (0..is_reported.len()).filter(|index| is_reported[*index]);
        reported.filter_map(|index| members.shortage(&self.limits, index)).collect()
    }
}

fn is_short(budget: &Budget) -> bool {
    budget.used() >= budget.max()
}

impl Members {
    fn take_share(&mut self, peer: &Peer, limits: &Limits) -> Arc<Limits> {
        let (share, connections) =
            self.shares.entry(ClientKey::of(peer)).or_insert_with(|| (Arc::new(limits.share()), 0));
        *connections += 1;
        Arc::clone(share)
    }

    /// Ends the waits of the largest parked connections, and closes those that cannot respond early.
    /// Returns whether it found any.
    fn hurry_parked(&self, held_max: usize) -> bool {
        let excess = |share: &Limits| share.bytes.excess() + share.results.excess();
        let parked = self.slowest(|state| &state.parked, excess, held_max, EvictionPolicy::PARKED);
        for state in &parked {
            if state.hurry(state.us(Instant::now())) >= HURRY_TIME {
                state.evict(Eviction::Parked);
            }
        }
        !parked.is_empty()
    }

    /// Closes the slowest senders until partial requests hold at most half of the budget. Returns whether it found any.
    fn close_slow_requests(&self, bytes: &Budget) -> bool {
        let policy = EvictionPolicy::for_requests(bytes.used(), bytes.max_with_reserve());
        let slow = self.slowest(|state| &state.request, |share| share.bytes.excess(), bytes.max() / 2, policy);
        for state in slow.iter() {
            state.evict(Eviction::SlowRequest);
        }
        !slow.is_empty()
    }

    /// Closes connections whose clients do not read their responses. Returns whether it found any.
    fn close_slow_readers(&self, responses: &Budget) -> bool {
        let policy = EvictionPolicy::for_responses(responses.used(), responses.max());
        let excess = |share: &Limits| share.responses.excess();
        let slow = self.slowest(|state| &state.responses, excess, responses.max() / 2, policy);
        for state in slow.iter() {
            state.evict(Eviction::SlowReader);
        }
        !slow.is_empty()
    }

    fn slowest(
        &self,
        progress: fn(&ConnectionState) -> &Progress,
        excess: fn(&Limits) -> usize,
        held_max: usize,
        policy: EvictionPolicy,
    ) -> Vec<&ConnectionState> {
        let now = Instant::now();
        let transfers = self
            .connections
            .iter()
            .map(|(id, Member { state, share, .. })| progress(state).transfer(*id, excess(share), state.us(now)));
        slowest(transfers.collect(), held_max, policy).iter().map(|id| &*self.connections[id].state).collect()
    }

    /// Describes the budget at this index of [`Limits::budgets`].
    fn shortage(&self, limits: &Limits, index: usize) -> Option<Shortage> {
        let used_by = |member: &Member| member.share.budgets()[index].1.used();
        let largest = self.connections.values().max_by_key(|member| (used_by(member), member.state.held_bytes()))?;
        let (name, budget) = limits.budgets()[index];
        let peer = largest.peer.clone()?;
        Some(Shortage { budget: name, used: budget.used(), max: budget.max(), holder_used: used_by(largest), peer })
    }
}

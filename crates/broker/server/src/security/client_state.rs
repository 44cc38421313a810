//! Limits the memory of the tables that clients fill.
//! [`quota::Ledger`] contains the rules, and `docs/how-to/secure/limits.md` explains them.
//!
//! 1. The ledger computes the room of a principal in a table, such as groups or sessions.
//! 2. A coordinator receives this room before a request, and checks it before it enlarges its state.
//!    Loading checks nothing.
//! 3. Each entry has a lease for its estimated size. Dropping the lease frees the bytes.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use config::BrokerConfig;
use config::keys::broker::*;
use config::keys::{Key, OfBroker};
use diagnostics::FullTable;
use host::Clock;
use host::threads::Mutex;
use protocol::Principal;
use quota::{Charge, Holder, Ledger, StateLimit};

use crate::meters::{LogLimiter, LogPermit};

/// `yeoul status` and the console report a rejection for this long.
const RECENT: Duration = Duration::from_secs(5 * 60);

/// The tables of a broker.
pub(crate) struct ClientState {
    pub(crate) groups: Arc<Table>,
    pub(crate) transactional_ids: Arc<Table>,
    pub(crate) producer_ids: Arc<Table>,
    pub(crate) fetch_sessions: Arc<Table>,
    pub(crate) share_sessions: Arc<Table>,
    pub(crate) delegation_tokens: Arc<Table>,
}

impl ClientState {
    /// Creates empty tables. Their default limits are fractions of `memory_bytes`.
    pub(crate) fn new(config: &Arc<ArcSwap<BrokerConfig>>, memory_bytes: u64, clock: &Arc<dyn Clock>) -> ClientState {
        let table = |name, setting: Key<OfBroker, i64>, divisor: u64| {
            let config = Arc::clone(config);
            let default = usize::try_from(memory_bytes / divisor).unwrap_or(usize::MAX);
            Table::new(name, setting.name, Arc::clone(clock), move || {
                let config = config.load();
                let bytes_max = usize::try_from(config.get(setting)).unwrap_or(default);
                StateLimit { bytes_max, holder_percent: config.values().size(YEOUL_STATE_PRINCIPAL_PERCENT) }
            })
        };
        ClientState {
            groups: table("groups", YEOUL_STATE_GROUPS_BYTES_MAX, 4),
            transactional_ids: table("transactional_ids", YEOUL_STATE_TRANSACTIONAL_IDS_BYTES_MAX, 12),
            producer_ids: table("producer_ids", YEOUL_STATE_PRODUCER_IDS_BYTES_MAX, 16),
            fetch_sessions: table(FullTable::FETCH_SESSIONS, YEOUL_STATE_FETCH_SESSIONS_BYTES_MAX, 32),
            share_sessions: table("share_sessions", YEOUL_STATE_SHARE_SESSIONS_BYTES_MAX, 64),
            delegation_tokens: table("delegation_tokens", YEOUL_STATE_DELEGATION_TOKENS_BYTES_MAX, 64),
        }
    }

    /// Returns the tables that have recently rejected a client.
    pub(crate) fn full_tables(&self) -> Vec<FullTable> {
        self.tables().into_iter().filter_map(Table::recent_rejection).collect()
    }

    pub(crate) fn tables(&self) -> [&Table; 6] {
        let ClientState { groups, transactional_ids, producer_ids, fetch_sessions, share_sessions, delegation_tokens } =
            self;
        [groups, transactional_ids, producer_ids, fetch_sessions, share_sessions, delegation_tokens]
            .map(|table| &**table)
    }
}

/// Returns the name under which a client's state counts.
///
/// All clients without a login have the same principal, so their address separates them.
/// On the broker's own machine, their client id does.
pub(crate) fn holder(principal: &Principal, address: IpAddr, client_id: &str) -> Holder {
    let address = address.to_canonical();
    if !principal.is_anonymous() {
        principal.as_str().into()
    } else if address.is_loopback() {
        quota::local_holder(client_id)
    } else {
        format!("{principal} at {address}").into()
    }
}

/// The memory of one kind of state.
pub(crate) struct Table {
    /// The name in metrics and in the log.
    pub(crate) name: &'static str,
    /// The setting with the limit in bytes.
    setting: &'static str,
    /// Reads the settings, which can change at run time.
    limit: Box<dyn Fn() -> StateLimit + Send + Sync>,
    /// A thread that holds this lock takes no other lock.
    pub(crate) ledger: Mutex<Ledger>,
    pub(crate) rejections: AtomicU64,
    /// The monotonic time and the holder.
    last_rejection: Mutex<Option<(Duration, String)>>,
    clock: Arc<dyn Clock>,
    log: LogLimiter,
}

impl Table {
    pub(crate) fn new(
        name: &'static str,
        setting: &'static str,
        clock: Arc<dyn Clock>,
        limit: impl Fn() -> StateLimit + Send + Sync + 'static,
    ) -> Arc<Table> {
        let (ledger, rejections) = Default::default();
        Arc::new(Table {
            name,
            setting,
            limit: Box::new(limit),
            ledger,
            rejections,
            last_rejection: Mutex::default(),
            clock,
            log: LogLimiter::each_minute(),
        })
    }

    pub(crate) fn limit(&self) -> StateLimit {
        (self.limit)()
    }

    /// Returns the bytes that a holder may add with a new entry.
    pub(crate) fn room(&self, holder: &str) -> usize {
        let limit = self.limit();
        self.ledger.lock().room(holder, limit)
    }

    /// Returns an empty lease.
    pub(crate) fn lease(self: &Arc<Self>) -> Lease {
        Lease { table: Arc::clone(self), charge: Charge::default() }
    }

    fn recent_rejection(&self) -> Option<FullTable> {
        let (at, principal) = self.last_rejection.lock().clone()?;
        if self.clock.monotonic() >= at + RECENT {
            return None;
        }
        let bytes_max = self.limit().bytes_max as u64;
        Some(FullTable { name: self.name.to_owned(), setting: self.setting.to_owned(), bytes_max, principal })
    }

    /// Counts and logs that a holder had no room.
    pub(crate) fn note_rejection(&self, holder: &str) {
        self.rejections.fetch_add(1, Ordering::Relaxed);
        let now = self.clock.monotonic();
        *self.last_rejection.lock() = Some((now, holder.to_owned()));

        let Some(LogPermit { suppressed }) = self.log.admit(now) else { return };
        let (principal_bytes, bytes, largest) = {
            let ledger = self.ledger.lock();
            (ledger.bytes_of(holder), ledger.bytes(), ledger.largest().map(|(largest, _)| Arc::clone(largest)))
        };
        let hint = format!("stop the client that creates too much state, or raise {}", self.setting);
        tracing::warn!(
            table = self.name,
            principal = holder,
            principal_bytes,
            largest_principal = largest.as_deref(),
            bytes,
            bytes_max = self.limit().bytes_max,
            suppressed,
            hint,
            "the broker rejected new state of a client, because its principal has used up its share of the memory"
        );
    }
}

/// The bytes of an entry in a [`Table`]. Dropping the lease frees them.
pub(crate) struct Lease {
    table: Arc<Table>,
    charge: Charge,
}

impl Lease {
    pub(crate) fn bytes(&self) -> usize {
        self.charge.bytes()
    }

    /// Returns the bytes that a sender may add to the entry. An empty lease stands for a new entry.
    pub(crate) fn room(&self, sender: &str) -> usize {
        if self.bytes() == 0 {
            return self.table.room(sender);
        }
        let limit = self.table.limit();
        self.table.ledger.lock().room_with_overdraft(sender, limit)
    }

    /// Notes the size of the entry without a check. Growth counts for `sender`, or else for the previous sender.
    pub(crate) fn resize(&mut self, bytes: usize, sender: Option<&Holder>) {
        let old_bytes = self.bytes();
        if bytes == old_bytes {
            return;
        }

        let grows = (1..bytes).contains(&old_bytes);
        let enlarger = if grows { sender.map(|sender| (sender, self.table.limit())) } else { None };
        let mut ledger = self.table.ledger.lock();
        ledger.resize(&mut self.charge, bytes, sender);
        if let Some((sender, limit)) = enlarger {
            ledger.note_overdraft(sender, bytes - old_bytes, limit);
        }
    }

    /// Like [`resize`](Lease::resize), for memory that is already in use.
    /// Even for a new entry, the part without room is an overdraft, so it takes no room from other holders.
    pub(crate) fn overdraw(&mut self, bytes: usize, sender: &Holder) {
        let old_bytes = self.bytes();
        if bytes <= old_bytes {
            self.resize(bytes, Some(sender));
            return;
        }

        let limit = self.table.limit();
        let mut ledger = self.table.ledger.lock();
        ledger.resize(&mut self.charge, bytes, Some(sender));
        ledger.note_overdraft(sender, bytes - old_bytes, limit);
    }

    /// Like [`resize`](Lease::resize), but notes a rejection and returns false if the sender has no room.
    pub(crate) fn try_resize(&mut self, bytes: usize, sender: &Holder) -> bool {
        let has_room = bytes <= self.bytes() || bytes - self.bytes() <= self.room(sender);
        if has_room {
            self.resize(bytes, Some(sender));
        } else {
            self.table.note_rejection(sender);
        }
        has_room
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.resize(0, None);
    }
}

//! The transaction coordinator as a replicated state: passes each input to its rule.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator_runtime::{Decision, Now, ReplicatedState, Token};
use protocol::ErrorCode;
use rpds::RedBlackTreeMapSync;

use super::held::HeldRequest;
use super::leader::Leader;
use super::markers::Delivery;
use super::{Message, Record, Reply, Request, Settings, Transaction};
use crate::SizeChanges;
use crate::state::of_append;

/// The transactional ids of one partition, as stored in the log. A clone takes constant time, for the restore points.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionCoordinatorState {
    /// The settings. Change them with [`configure`](coordinator_runtime::Runtime::configure).
    pub settings: Settings,
    pub(super) transactions: RedBlackTreeMapSync<Arc<str>, Arc<Transaction>>,
    /// The bytes by which a request may enlarge the state.
    pub(super) room: usize,
}

/// The state in the leader's memory. The keys are transactional ids.
#[derive(Debug, Default)]
pub struct LiveTransactions {
    /// Each transaction in a Prepare state has a delivery.
    pub(super) deliveries: BTreeMap<Arc<str>, Delivery>,
    pub(super) held: BTreeMap<Arc<str>, Vec<HeldRequest>>,
    /// The epoch with which a producer can repeat InitProducerId. Kafka's records have no field for it.
    pub(super) previous_epochs: BTreeMap<Arc<str>, i16>,
    pub(super) unused_producer_id: Option<i64>,
    /// The broker takes these notes after each input.
    pub resized: SizeChanges,
}

/// The timers of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The next check for transactions that have timed out.
    Timeouts,
    /// The next check for expired transactional ids.
    Expiration,
    /// The next attempt to write the failed markers of a transactional id.
    MarkerRetry(Arc<str>),
    /// The deadline of a held request of a transactional id.
    Hold(Arc<str>, Token),
}

impl TransactionCoordinatorState {
    /// Creates the state of an empty log.
    pub fn new(settings: Settings) -> Self {
        TransactionCoordinatorState { settings, transactions: RedBlackTreeMapSync::new_sync(), room: usize::MAX }
    }

    /// Returns the state of each transactional id.
    pub fn transactions(&self) -> &RedBlackTreeMapSync<Arc<str>, Arc<Transaction>> {
        &self.transactions
    }
}

impl ReplicatedState for TransactionCoordinatorState {
    type Record = Record;
    type Request = Request;
    type Reply = Reply;
    type Message = Message;
    type Inverse = Record;
    type Timer = Timer;
    type Live = LiveTransactions;

    fn apply(&mut self, Record { transactional_id, value }: &Record) {
        if let Some(value) = value {
            self.transactions.insert_mut(transactional_id.clone(), value.clone());
        } else {
            self.transactions.remove_mut(transactional_id);
        }
    }

    fn inverse(&self, Record { transactional_id, .. }: &Record) -> Record {
        Record { transactional_id: transactional_id.clone(), value: self.transactions.get(transactional_id).cloned() }
    }

    fn revert(&mut self, inverse: &Record) {
        self.apply(inverse);
    }

    fn lead(&self, now: Now, decision: &mut Decision<Self>) -> LiveTransactions {
        let mut live = LiveTransactions::default();
        Leader { state: self, live: &mut live, now, decision }.start();
        live
    }

    fn decide(
        &self,
        live: &mut LiveTransactions,
        now: Now,
        token: Token,
        request: Request,
        decision: &mut Decision<Self>,
    ) {
        let mut leader = Leader { state: self, live, now, decision };
        let reply = match request {
            Request::Producer(request) => return leader.answer_or_hold(token, request),
            Request::Describe(id) => self.describe(live, &id),
            Request::List(filter) => self.list(&filter),
            Request::MarkerOutcome(marker, outcomes) => {
                leader.note_marker_outcomes(&marker, outcomes);
                Reply::Done
            }
            Request::ProducerIdAllocated(id, producer_id) => {
                leader.use_producer_id(&id, producer_id);
                Reply::Done
            }
        };
        decision.reply(token, reply);
    }

    fn is_read(request: &Request) -> bool {
        matches!(request, Request::Describe(_) | Request::List(_))
    }

    fn read_stalled(committed: Option<&Self>, live: &LiveTransactions, request: &Request) -> Option<Reply> {
        match request {
            Request::Describe(id) => Some(committed?.describe(live, id)),
            Request::List(filter) => Some(committed?.list(filter)),
            _ => None,
        }
    }

    fn expire(&self, live: &mut LiveTransactions, now: Now, timer: Timer, decision: &mut Decision<Self>) {
        let mut leader = Leader { state: self, live, now, decision };
        match timer {
            Timer::Timeouts => leader.abort_timed_out(),
            Timer::Expiration => leader.remove_expired(),
            Timer::MarkerRetry(id) => leader.retry_markers(&id),
            Timer::Hold(id, token) => leader.fail_held(&id, token),
        }
    }

    fn refuse(&self, _: Request, error: ErrorCode) -> Reply {
        Reply::Failed(error)
    }

    fn fail(_: Reply, error: ErrorCode) -> Reply {
        Reply::Failed(of_append(error))
    }

    fn abandon(live: LiveTransactions, error: ErrorCode) -> Vec<(Token, Reply)> {
        live.held.into_values().flatten().map(|held| (held.token, Reply::Failed(of_append(error)))).collect()
    }
}

//! Estimates the memory of transactional ids, so that the broker can limit it. It works as for groups.

use protocol::ErrorCode;

use super::leader::Leader;
use super::rules::Refusal;
use super::{Action, LiveTransactions, ProducerRequest, TransactionCoordinatorState};

/// A transactional id without its characters and its partitions.
const ID_BYTES: usize = 352;
/// A partition of a transaction.
const PARTITION_BYTES: usize = 48;
/// A transaction with this many partitions needs no room, so that most producers continue at the limit.
const FREE_PARTITIONS: usize = 8;

/// The stored state, the leader's state and the broker's count can each have a copy of the id.
fn id_bytes(id: &str) -> usize {
    ID_BYTES + 3 * id.len()
}

impl TransactionCoordinatorState {
    /// Sets the bytes by which each following request may enlarge the state. A new state has no limit.
    pub fn set_room(&mut self, bytes: usize) {
        self.room = bytes;
    }

    /// Returns the estimated memory of a transactional id in bytes. A new id counts while it waits for its producer id.
    pub fn bytes_of(&self, live: &LiveTransactions, id: &str) -> usize {
        match self.transactions.get(id) {
            Some(transaction) => id_bytes(id) + transaction.partitions.len() * PARTITION_BYTES,
            None if live.held.contains_key(id) => id_bytes(id),
            None => 0,
        }
    }
}

impl Leader<'_> {
    /// Precedes the other rules, because a request that has waited no longer has the room of its sender.
    pub(super) fn require_room(&mut self, request: &ProducerRequest) -> Result<(), Refusal> {
        let id = &request.transactional_id;
        let growth = match (&request.action, self.state.transactions.get(id)) {
            (Action::Init { .. }, None) => id_bytes(id),
            (Action::AddPartitions { partitions, .. }, Some(current)) => {
                let count = current.partitions.union(partitions).count();
                count.saturating_sub(current.partitions.len().max(FREE_PARTITIONS)) * PARTITION_BYTES
            }
            _ => 0,
        };

        if growth <= self.state.room {
            return Ok(());
        }
        self.live.resized.lacked_room = true;
        Err(Refusal::Error(ErrorCode::PolicyViolation))
    }
}

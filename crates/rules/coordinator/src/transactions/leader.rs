//! The context of a decision, and the decisions that no client requests: timeouts and expiration.

use std::sync::Arc;

use coordinator_runtime::{Decision, Now};

use super::held::Wait;
use super::{Incident, LiveTransactions, Message, Record, Settings, Timer, Transaction, TransactionCoordinatorState};

/// The records of a decision form one append, which must fit into a segment of 1 MiB.
/// A sweep pauses after this many bytes.
const SWEEP_BYTES_MAX: usize = 512 * 1024;
const SWEEP_PAUSE_MS: i64 = 10;

/// The coordinator during one decision. `state` does not contain the records of this decision.
pub(super) struct Leader<'a> {
    pub state: &'a TransactionCoordinatorState,
    pub live: &'a mut LiveTransactions,
    pub now: Now,
    pub decision: &'a mut Decision<TransactionCoordinatorState>,
}

impl Leader<'_> {
    /// Starts the timers, and repeats the markers that the previous leader may not have written.
    pub fn start(&mut self) {
        for (id, transaction) in &self.state.transactions {
            self.live.resized.keys.insert(id.clone());
            if transaction.phase.is_preparing() {
                self.send_markers(id, transaction);
            }
        }

        self.set_timer(Timer::Timeouts, self.state.settings.timeout_check_interval_ms);
        self.set_timer(Timer::Expiration, self.state.settings.expiration_check_interval_ms);
    }

    pub fn store(&mut self, id: &Arc<str>, transaction: impl Into<Arc<Transaction>>) {
        self.live.resized.keys.insert(id.clone());
        self.decision.append(Record { transactional_id: id.clone(), value: Some(transaction.into()) });
    }

    pub fn log(&mut self, id: &Arc<str>, incident: Incident) {
        self.decision.send(Message::Log(id.clone(), incident));
    }

    pub fn set_timer(&mut self, timer: Timer, after_ms: i64) {
        self.decision.set_timer(timer, self.now.uptime_ms.saturating_add(after_ms));
    }

    /// Takes the unused producer id, or requests one from the broker.
    pub fn take_producer_id(&mut self, id: &Arc<str>) -> Result<i64, Wait> {
        let Some(producer_id) = self.live.unused_producer_id.take() else {
            self.decision.send(Message::AllocateProducerId(id.clone()));
            return Err(Wait::ProducerId);
        };
        Ok(producer_id)
    }

    /// Repeats the decisions that have waited for a producer id.
    pub fn use_producer_id(&mut self, id: &Arc<str>, producer_id: i64) {
        self.live.unused_producer_id = Some(producer_id);
        if let Some(transaction) = self.state.transactions.get(id) {
            self.abort_if_timed_out(id, transaction);
        }
        self.resume_held(id);
    }

    pub fn abort_timed_out(&mut self) {
        let now_ms = self.now.wall_ms;
        let interval_ms = self.state.settings.timeout_check_interval_ms;
        let is_complete = self.sweep(|transaction| transaction.has_timed_out(now_ms), Self::abort_if_timed_out);
        self.set_timer(Timer::Timeouts, if is_complete { interval_ms } else { SWEEP_PAUSE_MS });
    }

    fn abort_if_timed_out(&mut self, id: &Arc<str>, transaction: &Transaction) {
        // If the abort must wait for a producer id, `use_producer_id` or the next check repeats it.
        if transaction.has_timed_out(self.now.wall_ms) && self.fence(id, transaction).is_ok() {
            self.log(id, Incident::TimedOut(transaction.timeout_ms));
        }
    }

    pub fn remove_expired(&mut self) {
        let Settings { expiration_ms, expiration_check_interval_ms: interval_ms, .. } = self.state.settings;
        let now_ms = self.now.wall_ms;
        let is_complete = self.sweep(|transaction| transaction.has_expired(now_ms, expiration_ms), Self::remove);
        self.set_timer(Timer::Expiration, if is_complete { interval_ms } else { SWEEP_PAUSE_MS });
    }

    fn remove(&mut self, id: &Arc<str>, _: &Transaction) {
        self.live.previous_epochs.remove(id);
        self.live.resized.keys.insert(id.clone());
        self.decision.append(Record { transactional_id: id.clone(), value: None });
    }

    /// Changes the due transactions. Returns false if some must wait for the next sweep.
    fn sweep(&mut self, is_due: impl Fn(&Transaction) -> bool, change: fn(&mut Self, &Arc<str>, &Transaction)) -> bool {
        let mut total = 0;
        for (id, transaction) in self.state.transactions.iter().filter(|(_, transaction)| is_due(transaction)) {
            let bytes = transaction.batch_bytes_max(id);
            if bytes > self.state.settings.batch_bytes_max {
                self.log(id, Incident::TooLarge(bytes));
            } else if total == 0 || total + bytes <= SWEEP_BYTES_MAX {
                change(self, id, transaction);
                total += bytes;
            } else {
                return false;
            }
        }
        true
    }
}

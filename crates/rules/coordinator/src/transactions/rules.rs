//! InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.
//! The checks are in Kafka's order, which differs between the APIs.

use std::sync::Arc;

use protocol::ErrorCode;

use super::held::Wait;
use super::leader::Leader;
use super::transaction::{EPOCH_MAX, TWO_PHASE_TIMEOUT_MS};
use super::{Action, Incident, Partitions, Phase, Producer, ProducerRequest, Reply, Transaction};

/// The limit of a record key. A decoded id can exceed it, because three bytes replace each byte of invalid UTF-8.
const ID_BYTES_MAX: usize = i16::MAX as usize;

/// The reason why a request changes nothing.
pub(super) enum Refusal {
    Error(ErrorCode),
    Wait(Wait),
}

impl From<Wait> for Refusal {
    fn from(wait: Wait) -> Refusal {
        Refusal::Wait(wait)
    }
}

type Result<T = Reply, E = Refusal> = std::result::Result<T, E>;

fn require(condition: bool, error: ErrorCode) -> Result<()> {
    if condition { Ok(()) } else { Err(Refusal::Error(error)) }
}

impl Leader<'_> {
    pub fn answer(&mut self, request: &ProducerRequest) -> Result {
        require((1..=ID_BYTES_MAX).contains(&request.transactional_id.len()), ErrorCode::InvalidRequest)?;
        self.require_room(request)?;

        let current = self.state.transactions.get(&request.transactional_id);
        let known = current.ok_or(Refusal::Error(ErrorCode::InvalidProducerIdMapping));
        match &request.action {
            &Action::Init { timeout_ms, enable_two_phase_commit, keep_prepared } => {
                let timeout_ms = self.accept_init(request, timeout_ms, enable_two_phase_commit, keep_prepared)?;
                match current {
                    Some(current) => self.init_again(request, current, timeout_ms),
                    None => self.init_first(&request.transactional_id, timeout_ms),
                }
            }
            Action::AddPartitions { partitions, .. } => self.add(request, known?, partitions),
            Action::AddOffsets(partition) => self.add(request, known?, &[partition.clone()].into()),
            Action::VerifyPartitions(partitions) => known?.verify(request, partitions),
            Action::End { committed } if request.is_v2() => self.end_v2(request, known?, *committed),
            Action::End { committed } => self.end_v1(request, known?, *committed),
        }
    }

    /// Returns the timeout to store. Logs an invalid one.
    fn accept_init(
        &mut self,
        request: &ProducerRequest,
        timeout_ms: i32,
        is_two_phase: bool,
        keep_prepared: bool,
    ) -> Result<i32> {
        let settings = &self.state.settings;
        let producer = request.producer;
        require(
            (producer.id == Producer::NONE.id) == (producer.epoch == Producer::NONE.epoch),
            ErrorCode::InvalidRequest,
        )?;
        require(!is_two_phase || settings.allows_two_phase_commit, ErrorCode::TransactionalIdAuthorizationFailed)?;
        require(!keep_prepared, ErrorCode::UnsupportedVersion)?;

        if is_two_phase {
            return Ok(TWO_PHASE_TIMEOUT_MS);
        }
        if !(1..=settings.timeout_max_ms).contains(&timeout_ms) {
            self.log(&request.transactional_id, Incident::InvalidTimeout(timeout_ms));
            return Err(Refusal::Error(ErrorCode::InvalidTransactionTimeout));
        }
        Ok(timeout_ms)
    }

    /// Accepts each producer in the request, because its transactional id may have expired.
    fn init_first(&mut self, id: &Arc<str>, timeout_ms: i32) -> Result {
        let producer = Producer::new(self.take_producer_id(id)?, 0);
        self.store_if_it_fits(id, Transaction::empty(producer, timeout_ms, self.now.wall_ms))?;
        Ok(Reply::Producer(producer))
    }

    fn init_again(&mut self, request: &ProducerRequest, current: &Transaction, timeout_ms: i32) -> Result {
        let id = &request.transactional_id;
        let sender = request.producer;
        current.check_not_preparing()?;
        let is_known = sender.id == current.producer.id || current.has_replaced(sender);
        require(sender == Producer::NONE || is_known, request.fenced_error())?;

        // The open transaction is aborted first. The client retries, and gets its epoch after the markers.
        if current.phase == Phase::Ongoing {
            self.fence(id, current)?;
            if sender != current.producer {
                self.log(id, Incident::Superseded);
            }
            return Ok(Reply::Failed(ErrorCode::ConcurrentTransactions));
        }

        let producer = self.next_instance(request, current.producer)?;
        self.store(id, Transaction { producer, timeout_ms, ..current.enter(Phase::Empty, self.now.wall_ms) });
        Ok(Reply::Producer(producer))
    }

    /// Returns the next epoch, or the current one if the request is a retry (KIP-360).
    fn next_instance(&mut self, request: &ProducerRequest, current: Producer) -> Result<Producer> {
        let id = &request.transactional_id;
        let sender = request.producer;
        if sender != Producer::NONE && sender != current {
            require(self.live.previous_epochs.get(id) == Some(&sender.epoch), request.fenced_error())?;
            return Ok(current);
        }

        let next = if current.is_exhausted() { Producer::new(self.take_producer_id(id)?, 0) } else { current.bumped() };
        self.live.previous_epochs.insert(id.clone(), sender.epoch);
        Ok(next)
    }

    fn add(&mut self, request: &ProducerRequest, current: &Transaction, partitions: &Partitions) -> Result {
        current.check_not_preparing()?;
        current.check_producer(request)?;

        if current.phase != Phase::Ongoing || !partitions.is_subset(&current.partitions) {
            let mut next = Transaction { is_v2: request.is_v2(), ..current.enter(Phase::Ongoing, self.now.wall_ms) };
            next.partitions.extend(partitions.iter().cloned());
            self.store_if_it_fits(&request.transactional_id, next)?;
        }
        Ok(Reply::Done)
    }

    /// A failed append would reload the partition, and so disturb all other producers.
    fn store_if_it_fits(&mut self, id: &Arc<str>, transaction: Transaction) -> Result<()> {
        let bytes = transaction.batch_bytes_max(id);
        if bytes > self.state.settings.batch_bytes_max {
            self.log(id, Incident::TooLarge(bytes));
            return Err(Refusal::Error(ErrorCode::UnknownServerError));
        }
        self.store(id, transaction);
        Ok(())
    }

    fn end_v1(&mut self, request: &ProducerRequest, current: &Transaction, committed: bool) -> Result {
        current.check_producer(request)?;
        current.check_not_preparing()?;

        if current.phase != Phase::Ongoing {
            return current.repeat_end(committed);
        }
        self.prepare(&request.transactional_id, self.prepared(current, committed, false));
        Ok(Reply::Producer(current.producer))
    }

    /// A client can abort without a transaction, because it does not know whether a broker has added a partition.
    fn end_v2(&mut self, request: &ProducerRequest, current: &Transaction, committed: bool) -> Result {
        current.check_not_preparing()?;

        // Each EndTxn raises the epoch, so a retry carries the previous one.
        if current.succeeds(request.producer) {
            require(current.phase.is_complete(), request.fenced_error())?;
            // Kafka Streams recovers from a fenced producer, but stops after INVALID_TXN_STATE (KAFKA-20785).
            require(!(committed && current.was_aborted_after_timeout()), request.fenced_error())?;
            return current.repeat_end(committed);
        }

        current.check_producer(request)?;
        require(current.phase == Phase::Ongoing || !committed, ErrorCode::InvalidTxnState)?;
        let next = self.prepare_v2(&request.transactional_id, current, committed)?;
        Ok(Reply::Producer(next))
    }

    /// Aborts the ongoing transaction with a new epoch, so that its producer cannot continue it.
    pub fn fence(&mut self, id: &Arc<str>, current: &Transaction) -> Result<(), Wait> {
        if self.state.settings.transaction_version >= 2 {
            return self.prepare_v2(id, current, false).map(drop);
        }

        self.live.previous_epochs.remove(id);
        self.prepare(id, Transaction { producer: current.producer.bumped(), ..self.prepared(current, false, false) });
        Ok(())
    }

    /// Returns the producer of the next transaction.
    fn prepare_v2(&mut self, id: &Arc<str>, current: &Transaction, committed: bool) -> Result<Producer, Wait> {
        let next_producer_id = if current.producer.is_exhausted() { Some(self.take_producer_id(id)?) } else { None };
        let prepared = Transaction {
            producer: current.producer.bumped(),
            next_producer_id,
            ..self.prepared(current, committed, true)
        };
        let next = prepared.next_producer();

        self.live.previous_epochs.insert(id.clone(), current.producer.epoch);
        self.prepare(id, prepared);
        Ok(next)
    }

    fn prepared(&self, current: &Transaction, committed: bool, is_v2: bool) -> Transaction {
        let phase = if committed { Phase::PrepareCommit } else { Phase::PrepareAbort };
        Transaction { is_v2, ..current.enter(phase, self.now.wall_ms) }
    }

    fn prepare(&mut self, id: &Arc<str>, prepared: Transaction) {
        let prepared = Arc::new(prepared);
        self.store(id, prepared.clone());
        self.send_markers(id, &prepared);
    }
}

impl Transaction {
    fn check_not_preparing(&self) -> Result<(), Wait> {
        if self.phase.is_preparing() { Err(Wait::Markers) } else { Ok(()) }
    }

    fn check_producer(&self, request: &ProducerRequest) -> Result<()> {
        require(request.producer.id == self.producer.id, ErrorCode::InvalidProducerIdMapping)?;
        require(request.producer.epoch == self.producer.epoch, request.fenced_error())
    }

    /// Whether the last transition has replaced the exhausted id of this producer.
    fn has_replaced(&self, producer: Producer) -> bool {
        producer == Producer::new(self.previous_producer_id, EPOCH_MAX) && self.producer.epoch == 0
    }

    /// Whether the current producer directly follows this one.
    fn succeeds(&self, producer: Producer) -> bool {
        (producer != self.producer && producer.bumped() == self.producer) || self.has_replaced(producer)
    }

    fn verify(&self, request: &ProducerRequest, partitions: &Partitions) -> Result {
        self.check_producer(request)?;
        self.check_not_preparing()?;
        let missing = partitions - &self.partitions;
        Ok(if missing.is_empty() { Reply::Done } else { Reply::Unverified(missing) })
    }

    fn repeat_end(&self, committed: bool) -> Result {
        require(self.phase.is_complete() && self.phase.is_commit() == committed, ErrorCode::InvalidTxnState)?;
        Ok(Reply::Producer(self.producer))
    }
}

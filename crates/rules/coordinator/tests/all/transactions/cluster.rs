//! Toy brokers: each log has its own leader, and all their messages cross the network.

use coordinator::transactions::{self, Action, Producer, Settings, TransactionCoordinatorState};
use coordinator::{GroupCoordinatorState, Request};
use coordinator_runtime::Now;
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::messages::write_txn_markers_request::WritableTxnMarker;
use protocol::records::{BatchBuilder, end_txn_marker};
use storage::producers::{Origin, ProducerError, TransactionalWrite, VerificationGuard};

use crate::transactions::faults::Fault;
use crate::transactions::log::{Batch, Log};
use crate::transactions::network::{
    Answer, Call, Caller, Content, OFFSETS, Packet, STATE, Write, add_partition, partition_of,
};
use crate::transactions::shell::Shell;

pub struct Cluster {
    pub logs: [Log; STATE + 1],
    pub transactions: Shell<TransactionCoordinatorState>,
    pub groups: Shell<GroupCoordinatorState>,
    /// The previous transaction coordinator. It does not know of the election, but it cannot commit.
    deposed: Option<(Shell<TransactionCoordinatorState>, Log)>,
    /// The appends that wait for the high watermark: log, end offset, and caller.
    unacknowledged: Vec<(usize, i64, Caller)>,
    pub network: Vec<Packet>,
    /// The answers that have reached clients, with the numbers of their calls.
    pub answers: Vec<(u64, Answer)>,
    call_count: u64,
    pub next_producer_id: i64,
    pub now: Now,
    pub fault: Option<Fault>,
}

impl Cluster {
    pub fn new(settings: Settings) -> Cluster {
        let now = Now { wall_ms: 1_800_000_000_000, uptime_ms: 0 };
        Cluster {
            logs: Default::default(),
            transactions: Shell::new(TransactionCoordinatorState::new(settings), &Log::default(), now),
            groups: Shell::new(GroupCoordinatorState::new(Default::default()), &Log::default(), now),
            deposed: None,
            unacknowledged: Vec::new(),
            network: Vec::new(),
            answers: Vec::new(),
            call_count: 0,
            next_producer_id: 0,
            now,
            fault: None,
        }
    }

    pub fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    /// Sends the call of a client, and returns its number.
    pub fn call(&mut self, call: Call) -> u64 {
        self.call_count += 1;
        self.network.push(Packet::Call(Caller::Client(self.call_count), call));
        self.call_count
    }

    pub fn wait(&mut self, ms: i64) {
        self.now = Now { wall_ms: self.now.wall_ms + ms, uptime_ms: self.now.uptime_ms + ms };
        self.run_coordinators();
    }

    pub fn uncommitted_logs(&self) -> Vec<usize> {
        (0..=STATE).filter(|log| self.logs[*log].high_watermark < self.logs[*log].end_offset()).collect()
    }

    pub fn commit(&mut self, log: usize) {
        self.logs[log].commit_next_batch();
        self.answer_appends(log, self.logs[log].high_watermark, ErrorCode::None);
        self.run_coordinators();
    }

    pub fn time_out_commits(&mut self) {
        self.transactions.runtime.commit_timed_out(ErrorCode::CoordinatorNotAvailable);
        self.groups.runtime.commit_timed_out(ErrorCode::CoordinatorNotAvailable);
        self.run_coordinators();
        self.stop_deposed();
    }

    pub fn elect(&mut self, log: usize, uncommitted_count: usize) {
        let successor = self.logs[log].successor(uncommitted_count);
        let previous = std::mem::replace(&mut self.logs[log], successor);
        match log {
            STATE => {
                self.stop_deposed();
                self.deposed = Some((self.transactions.fail_over(&self.logs[log], self.now), previous));
            }
            OFFSETS => self.groups.fail_over(&self.logs[log], self.now).resign(previous, self.now, &mut self.network),
            _ => self.answer_appends(log, i64::MAX, ErrorCode::NotLeaderOrFollower),
        }
        self.run_coordinators();
    }

    pub fn stop_deposed(&mut self) {
        if let Some((shell, log)) = self.deposed.take() {
            shell.resign(log, self.now, &mut self.network);
        }
    }

    /// Commits all batches and delivers all packets. No time passes.
    pub fn settle(&mut self) {
        self.settle_except(|_| false);
    }

    pub fn settle_except(&mut self, is_blocked: impl Fn(&Packet) -> bool) {
        loop {
            if let Some(at) = self.network.iter().position(|packet| !is_blocked(packet)) {
                let packet = self.network.remove(at);
                self.deliver(packet);
            } else if let Some(log) = self.uncommitted_logs().pop() {
                self.commit(log);
            } else {
                return;
            }
        }
    }

    pub fn deliver_to_deposed(&mut self, packet: Packet) {
        match (packet, &mut self.deposed) {
            (Packet::Call(caller, Call::Coordinator(request)), Some((shell, log))) => {
                shell.request(caller, request, log, self.now, &mut self.network);
            }
            (packet, _) => self.deliver(packet),
        }
    }

    pub fn deliver(&mut self, packet: Packet) {
        match packet {
            Packet::Call(caller, call) => self.handle(caller, call),
            Packet::Answer(Caller::Client(number), answer) => self.answers.push((number, answer)),
            Packet::Answer(Caller::Verifier { client, write, guard, leader_epoch }, answer) => {
                let result = match answer.error() {
                    _ if leader_epoch != self.logs[write.log].leader_epoch => Err(ErrorCode::NotLeaderOrFollower),
                    ErrorCode::None if self.must_repeat(&write, guard) => {
                        self.verify(&client, write).map_err(ProducerError::code)
                    }
                    ErrorCode::None => self.write(&client, write, Some(guard)).map_err(ProducerError::code),
                    error => Err(write.api.client_error(error)),
                };
                self.answer_error(*client, result);
            }
            Packet::Answer(Caller::Coordinator(marker, log), answer) => {
                let error = if self.has(Fault::IgnoresMarkerErrors) { ErrorCode::None } else { answer.error() };
                self.report(transactions::Request::MarkerOutcome(marker, vec![(partition_of(log), error)]));
            }
            Packet::Answer(Caller::Nobody, _) => {}
        }
        self.network.retain(|packet| !matches!(packet, Packet::Answer(Caller::Nobody, _)));
    }

    fn handle(&mut self, caller: Caller, call: Call) {
        let Cluster { logs, network, now, .. } = self;
        let result = match call {
            Call::Coordinator(request) => {
                return self.transactions.request(caller, request, &mut logs[STATE], *now, network);
            }
            Call::Group(request) => return self.groups.request(caller, *request, &mut logs[OFFSETS], *now, network),
            Call::AllocateProducerId(id) => {
                self.next_producer_id += 1;
                return self.report(transactions::Request::ProducerIdAllocated(id, self.next_producer_id - 1));
            }
            Call::Write(write) => self.verify(&caller, write),
            Call::Marker(log, marker) => self.write_marker(&caller, log, &marker),
        };
        self.answer_error(caller, result.map_err(ProducerError::code));
    }

    fn report(&mut self, outcome: transactions::Request) {
        self.handle(Caller::Nobody, Call::Coordinator(outcome));
    }

    fn verify(&mut self, client: &Caller, write: Write) -> Result<(), ProducerError> {
        let Producer { id, epoch } = write.sender.producer;
        let is_v2 = write.api.is_v2();
        let log = &mut self.logs[write.log];
        let unverified = TransactionalWrite { producer_id: id, epoch, sequence: write.sequence, is_v2 };
        let Some(guard) = log.producers.begin_verification(unverified, self.now.wall_ms)? else {
            return self.write(client, write, None);
        };
        let action =
            if is_v2 { add_partition(write.log) } else { Action::VerifyPartitions([partition_of(write.log)].into()) };
        let call = write.sender.call(5, action);
        let caller =
            Caller::Verifier { client: Box::new(client.clone()), write, guard, leader_epoch: log.leader_epoch };
        self.network.push(Packet::Call(caller, call));
        Ok(())
    }

    fn must_repeat(&self, write: &Write, guard: VerificationGuard) -> bool {
        let Producer { id, epoch } = write.sender.producer;
        let checked = self.logs[write.log].producers.check_guard(id, epoch, Some(guard));
        write.api.is_v2() && matches!(checked, Err(ProducerError::Unverified(_)))
    }

    fn write(&mut self, client: &Caller, write: Write, guard: Option<VerificationGuard>) -> Result<(), ProducerError> {
        let Producer { id, epoch } = write.sender.producer;
        let log = &mut self.logs[write.log];
        match write.content {
            Content::Offset(request) => {
                log.producers.check_guard(id, epoch, guard)?;
                self.handle(client.clone(), Call::Group(request));
            }
            Content::Record(value) => {
                let builder = BatchBuilder::new(0, Compression::None).producer(id, epoch, write.sequence);
                let batch = Batch::new(builder.transactional().append(value, None, None, &[]).build());
                match self.fault {
                    Some(Fault::IgnoresEpochs) => log.push(batch),
                    Some(Fault::IgnoresGuards) => log.append(batch, Origin::Client)?,
                    _ => log.append(batch, Origin::Transaction(guard))?,
                }
                self.await_commit(write.log, client);
            }
        }
        Ok(())
    }

    fn write_marker(&mut self, caller: &Caller, log: usize, marker: &WritableTxnMarker) -> Result<(), ProducerError> {
        let producer = Producer::new(marker.producer_id, marker.producer_epoch);
        let coordinator_epoch = if self.has(Fault::IgnoresCoordinatorEpochs) { 0 } else { marker.coordinator_epoch };
        let batch =
            Batch::new(end_txn_marker(0, producer.id, producer.epoch, marker.transaction_result, coordinator_epoch));
        let origin =
            Origin::Marker { is_v2: marker.transaction_version >= 2 && !self.has(Fault::IgnoresMarkerVersions) };
        if log == OFFSETS {
            self.logs[log].producers.check(&batch.header, batch.marker, origin)?;
            self.handle(caller.clone(), Call::Group(Box::new(Request::WriteMarker(producer, batch.marker.unwrap()))));
        } else {
            self.logs[log].append(batch, origin)?;
            self.await_commit(log, caller);
        }
        Ok(())
    }

    fn await_commit(&mut self, log: usize, caller: &Caller) {
        self.unacknowledged.push((log, self.logs[log].end_offset(), caller.clone()));
        self.answer_appends(log, self.logs[log].high_watermark, ErrorCode::None);
    }

    fn answer_appends(&mut self, log: usize, up_to: i64, error: ErrorCode) {
        let due = self.unacknowledged.extract_if(.., |(number, end_offset, _)| *number == log && *end_offset <= up_to);
        self.network.extend(due.map(|(.., caller)| Packet::Answer(caller, Answer::Code(error))));
    }

    fn answer_error(&mut self, caller: Caller, result: Result<(), ErrorCode>) {
        self.network.extend(result.err().map(|error| Packet::Answer(caller, Answer::Code(error))));
    }

    fn run_coordinators(&mut self) {
        if self.has(Fault::CommitsWithoutFollowers) {
            self.transactions.runtime.high_watermark(self.logs[STATE].end_offset());
        }
        self.transactions.run(&mut self.logs[STATE], self.now, &mut self.network);
        self.groups.run(&mut self.logs[OFFSETS], self.now, &mut self.network);
    }
}

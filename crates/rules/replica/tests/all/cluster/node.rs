//! A broker with its log: the shell around a replica.

use protocol::ErrorCode;
use replica::{
    Effect, FetchAnswer, FetchPosition, FollowerFetch, Now, PartitionState, Replica, Settings, WitnessPartition,
};

use crate::cluster::faults::Fault;
use crate::cluster::history::History;
use crate::cluster::log::{Log, Record};
use crate::cluster::message::{AlterPartition, FetchResponse, Message, Receiver};

pub const LAG_TIME_MAX_MS: i64 = 10_000;

/// What a broker can reach and change outside.
pub struct Outside<'a> {
    pub uptime_ms: i64,
    pub messages: &'a mut Vec<Message>,
    pub history: &'a mut History,
    pub newest_leader_epoch: i32,
    pub fault: Option<Fault>,
}

/// A produce request with acks=all that waits.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Waiting {
    leader_epoch: i32,
    offset: i64,
    record: Record,
}

/// A running process of the broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Process {
    pub broker_epoch: i64,
    pub replica: Replica,
    settings: Settings,
    /// Metadata that the broker has not applied yet, in order.
    pub metadata: Vec<PartitionState>,
    /// Whether the broker has applied metadata since its start.
    pub caught_up: bool,
    waiting: Vec<Waiting>,
    /// The truncation that the disk has not executed yet.
    truncation: Option<Effect>,
    fetch: Option<FetchPosition>,
    alter_partition: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    pub id: i32,
    pub is_witness: bool,
    pub log: Log,
    pub process: Option<Process>,
}

impl Node {
    pub fn new(id: i32, is_witness: bool) -> Node {
        Node { id, is_witness, log: Log::new(), process: None }
    }

    /// Whether the broker believes that it leads the partition.
    pub fn leads(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.replica.check_leader(None).is_ok())
    }

    /// Whether records or a truncation wait for the disk.
    pub fn can_flush(&self) -> bool {
        let truncates = self.process.as_ref().is_some_and(|process| process.truncation.is_some());
        truncates || self.log.offsets().flushed < self.log.end()
    }

    pub fn start(&mut self, broker_epoch: i64, settings: Settings, metadata: PartitionState) {
        self.process = Some(Process {
            broker_epoch,
            replica: Replica::new(self.id, settings, self.log.high_watermark),
            settings,
            metadata: vec![metadata],
            caught_up: false,
            waiting: Vec::new(),
            truncation: None,
            fetch: None,
            alter_partition: None,
        });
    }

    fn now(&self, outside: &Outside) -> Now {
        let mut log = self.log.offsets();
        log.first_batch = self.log.first_batch().filter(|_| self.is_witness);
        if outside.fault == Some(Fault::MemoryCountsAsDisk) {
            log.flushed = log.end;
        }
        Now { uptime_ms: outside.uptime_ms, log }
    }

    /// Passes an input to the replica and executes its effects. `records` are those of a fetch response.
    fn input(&mut self, outside: &mut Outside, records: &[Option<Record>], input: impl FnOnce(&mut Replica, Now)) {
        let now = self.now(outside);
        let Some(process) = &mut self.process else { return };
        input(&mut process.replica, now);
        while let Some(effect) = self.process.as_mut().and_then(|process| process.replica.next_effect()) {
            self.execute(outside, records, effect);
        }
        self.answer_producers(outside);
    }

    fn execute(&mut self, outside: &mut Outside, records: &[Option<Record>], effect: Effect) {
        let Some(process) = &mut self.process else { return };
        let sender = Receiver { broker_id: self.id, broker_epoch: process.broker_epoch };
        match effect {
            Effect::Fetch { leader, position, .. } => {
                process.fetch = Some(position);
                // One request at a time: the connection of an earlier one is closed.
                outside.messages.retain(|message| !message.is_fetch_of(sender));
                let fetch = FollowerFetch { broker_id: self.id, broker_epoch: process.broker_epoch, position };
                outside.messages.push(Message::Fetch { leader, fetch });
            }
            Effect::AppendFetched { .. } => self.log.append(records),
            Effect::Truncate { .. } | Effect::TruncateFully { .. } | Effect::StartNewCopy { .. } => {
                process.truncation = Some(effect)
            }
            Effect::MoveLeader(wish) => outside.messages.push(Message::MoveLeader(sender, wish)),
            Effect::RaiseLogStart { offset } => self.log.raise_start(offset),
            Effect::RaiseHighWatermark { offset } => {
                let on_disk = offset <= self.log.offsets().flushed;
                assert!(
                    on_disk || outside.fault == Some(Fault::MemoryCountsAsDisk),
                    "consumers read unflushed records"
                );
                outside.history.high_watermark_rises(&self.log, offset);
                self.log.high_watermark = offset;
            }
            Effect::AlterPartition { request, leader_epoch, partition_epoch, isr } => {
                process.alter_partition = Some(request);
                let sent_ms = outside.uptime_ms;
                let message = AlterPartition { from: sender, request, leader_epoch, partition_epoch, isr, sent_ms };
                outside.messages.push(Message::AlterPartition(message));
                if outside.fault == Some(Fault::ProposalNotCounted) {
                    let now = Now { uptime_ms: outside.uptime_ms, log: self.log.offsets() };
                    process.replica.isr_answered(now, request, Err(ErrorCode::IneligibleReplica));
                }
            }
        }
    }

    fn answer_producers(&mut self, outside: &mut Outside) {
        let Some(process) = &mut self.process else { return };
        let log = &self.log;
        let replica = &process.replica;
        process.waiting.retain(|waiting| {
            let answer = match outside.fault {
                Some(Fault::EarlyAcknowledgement) => Ok(log.offsets().flushed > waiting.offset),
                _ => replica.is_committed(waiting.leader_epoch, waiting.offset + 1),
            };
            if answer == Ok(true) {
                outside.history.acknowledged(log, waiting.offset, waiting.record);
            }
            answer == Ok(false)
        });
    }

    pub fn produce(&mut self, value: u32) {
        let Some(process) = &mut self.process else { return };
        if process.replica.check_produce().is_ok() && !self.is_witness {
            let record = Record { epoch: self.log.leader_epoch, value };
            process.replica.commit_awaited(0, self.log.end() + 1);
            process.waiting.push(Waiting { leader_epoch: record.epoch, offset: self.log.end(), record });
            self.log.append(&[Some(record)]);
        }
    }

    /// The disk executes a truncation, and then it has all records.
    pub fn flush(&mut self, outside: &mut Outside) {
        let Some(process) = &mut self.process else { return };
        let truncation = process.truncation.take();
        let rejected = |epoch: i32| epoch < self.log.leader_epoch;
        let truncated_in = match truncation {
            Some(Effect::Truncate { offset, leader_epoch }) if !rejected(leader_epoch) => {
                let below = offset < self.log.high_watermark;
                assert!(!below || outside.history.lost_records(), "a truncation below the high watermark");
                self.log.truncate(offset);
                Some(leader_epoch)
            }
            Some(Effect::TruncateFully { offset, leader_epoch } | Effect::StartNewCopy { offset, leader_epoch })
                if !rejected(leader_epoch) =>
            {
                self.log.start_again_at(offset);
                Some(leader_epoch)
            }
            _ => None,
        };
        self.log.flush();
        match truncated_in {
            Some(epoch) => self.input(outside, &[], |replica, now| replica.truncated(now, epoch)),
            None => self.input(outside, &[], Replica::log_advanced),
        }
    }

    pub fn tick(&mut self, outside: &mut Outside) {
        self.input(outside, &[], Replica::tick);
    }

    /// Applies the metadata up to an entry, and skips the earlier ones.
    pub fn apply_metadata(&mut self, outside: &mut Outside, at: usize) {
        let Some(process) = &mut self.process else { return };
        let Some(partition) = process.metadata.drain(..=at).next_back() else { return };
        process.caught_up = true;
        if self.is_witness && !self.prepare_witness(&partition) {
            return;
        }
        let leads = partition.leader == Some(self.id) && partition.leader_epoch > self.log.leader_epoch;
        self.log.leader_epoch = partition.leader_epoch;
        if leads {
            self.log.begin_epoch(partition.leader_epoch);
        }
        if leads && !self.is_witness {
            outside.history.leads(self.id, &self.log, outside.newest_leader_epoch);
        }
        self.input(outside, &[], |replica, now| replica.role_changed(now, &partition));
        for broker in partition.replicas {
            self.input(outside, &[], |replica, now| replica.broker_changed(now, broker));
        }
    }

    /// Discards the log and ends the role of a witness, if the rules say so.
    /// Returns whether it replicates the partition.
    fn prepare_witness(&mut self, partition: &PartitionState) -> bool {
        let Some(process) = &mut self.process else { return false };
        let witnessed = WitnessPartition {
            is_electable: partition.isr.contains(&self.id) || partition.elr.contains(&self.id),
            brokers_in_sync: partition.isr.iter().filter(|id| **id != self.id).count(),
            min_isr: process.settings.min_insync_replicas,
            has_begun: self.log.leader_epoch == partition.leader_epoch,
        };
        if !witnessed.keeps_log() {
            self.log = Log::new();
        }
        if !witnessed.keeps_log() || !witnessed.replicates() {
            process.replica = Replica::new(self.id, process.settings, self.log.high_watermark);
            process.truncation = None;
        }
        witnessed.replicates()
    }

    /// Answers the fetch request of a follower.
    pub fn fetched_by(&mut self, outside: &mut Outside, mut fetch: FollowerFetch) -> Option<FetchResponse> {
        if outside.fault == Some(Fault::ForgottenTruncation) {
            fetch.position.last_fetched_epoch = None;
        }
        let offset = fetch.position.offset;
        let epoch_end = fetch.position.last_fetched_epoch.and_then(|epoch| self.log.end_offset_for(epoch));
        let mut result = None;
        let mut from = offset;
        self.input(outside, &[], |replica, now| match replica.witness_start(now, &fetch) {
            Some(start) => {
                result = Some(Ok(None));
                from = start;
            }
            None => result = Some(replica.follower_fetched(now, &fetch, epoch_end)),
        });
        let mut log = self.now(outside).log;
        if outside.fault == Some(Fault::FirstBatchAsLogStart) {
            log.start = log.first_batch.map_or(log.start, |first| first.offset);
        }
        Some(match result? {
            Ok(None) => FetchResponse::Records {
                records: self.log.read(offset, from, 3),
                high_watermark: self.log.high_watermark,
                log_start: log.start,
            },
            Ok(Some(end)) => FetchResponse::DivergingEpoch(end),
            Err(ErrorCode::OffsetOutOfRange) => FetchResponse::OutOfRange { log_start: log.start, log_end: log.end },
            Err(error) => FetchResponse::Error(error),
        })
    }

    pub fn fetch_answered(&mut self, outside: &mut Outside, position: FetchPosition, response: FetchResponse) {
        let (answer, records) = match response {
            FetchResponse::Records { records, high_watermark, log_start } => {
                let empty = records.is_empty();
                (FetchAnswer::Records { empty, high_watermark, log_start }, records)
            }
            FetchResponse::DivergingEpoch(leader) => {
                let local = self.log.end_offset_for(leader.epoch);
                (FetchAnswer::DivergingEpoch { leader, local }, Vec::new())
            }
            FetchResponse::OutOfRange { log_start, log_end } => {
                (FetchAnswer::OutOfRange { log_start, log_end }, Vec::new())
            }
            FetchResponse::Error(error) => (FetchAnswer::Error(error), Vec::new()),
        };
        self.input(outside, &records, |replica, now| replica.fetch_answered(now, &position, answer));
    }

    pub fn isr_answered(
        &mut self,
        outside: &mut Outside,
        request: u64,
        answer: Result<replica::AlteredIsr, ErrorCode>,
    ) {
        self.input(outside, &[], |replica, now| replica.isr_answered(now, request, answer));
    }

    /// The requests of the broker get no answer in time.
    pub fn time_out(&mut self, outside: &mut Outside) {
        let Some(process) = &mut self.process else { return };
        if let Some(position) = process.fetch {
            self.fetch_answered(outside, position, FetchResponse::Error(ErrorCode::RequestTimedOut));
        }
        let request = self.process.as_ref().and_then(|process| process.alter_partition);
        if let Some(request) = request {
            self.isr_answered(outside, request, Err(ErrorCode::RequestTimedOut));
        }
    }

    /// Deletes the records below the high watermark, if this broker leads.
    pub fn delete_records(&mut self, history: &mut History) {
        if self.leads() && !self.is_witness {
            history.deletes(&self.log);
            self.log.raise_start(self.log.high_watermark);
        }
    }

    /// Kills the process. The disk keeps what was flushed, or nothing.
    pub fn crash(&mut self, disk_lost: bool, forget_high_watermark: bool) {
        self.process = None;
        if disk_lost {
            self.log = Log::new();
        }
        self.log.lose_power(forget_high_watermark);
    }
}

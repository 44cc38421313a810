//! Runs a coordinator of either kind on a toy log.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use coordinator::transactions::{self, Message, TransactionCoordinatorState};
use coordinator::{GroupCoordinatorState, Loader, LogRecord};
use coordinator_runtime::{Effect, Now, ReplicatedState, Runtime, Token};
use protocol::ErrorCode;
use storage::Origin;

use crate::transactions::invariants::check_marker_is_durable;
use crate::transactions::log::{Batch, Log};
use crate::transactions::network::{Answer, Call, Caller, Packet, log_of};

pub trait State: ReplicatedState<Record: LogRecord, Reply: Into<Answer>> + PartialEq + Debug {
    /// Returns an empty state with the same settings.
    fn emptied(&self) -> Self;
    fn to_batches(&self, records: &[Self::Record], now_ms: i64) -> Vec<Bytes>;
    fn send(message: Self::Message, log: &Log, network: &mut Vec<Packet>);
}

impl State for GroupCoordinatorState {
    fn emptied(&self) -> Self {
        Self::new(self.settings().clone())
    }

    fn to_batches(&self, records: &[Self::Record], now_ms: i64) -> Vec<Bytes> {
        coordinator::to_batches(records, now_ms, self.settings()).unwrap()
    }

    fn send(_: coordinator::Notice, _: &Log, _: &mut Vec<Packet>) {}
}

impl State for TransactionCoordinatorState {
    fn emptied(&self) -> Self {
        Self::new(self.settings.clone())
    }

    fn to_batches(&self, records: &[Self::Record], now_ms: i64) -> Vec<Bytes> {
        transactions::to_batches(records, now_ms, &self.settings).unwrap()
    }

    fn send(message: Message, log: &Log, network: &mut Vec<Packet>) {
        match message {
            Message::AllocateProducerId(id) => network.push(Packet::Call(Caller::Nobody, Call::AllocateProducerId(id))),
            Message::Log(..) => {}
            Message::WriteMarker(marker, partitions) => {
                check_marker_is_durable(&marker, log);
                for partition in partitions {
                    let target = log_of(&partition.topic, partition.partition);
                    let call = Call::Marker(target, marker.to_request(&[partition].into(), log.leader_epoch));
                    network.push(Packet::Call(Caller::Coordinator(marker.clone(), target), call));
                }
            }
        }
    }
}

pub fn replay<'a, S: State>(runtime: &mut Runtime<S>, batches: impl IntoIterator<Item = &'a Batch>) {
    let mut loader = Loader::new();
    for batch in batches {
        loader.feed(runtime, &batch.bytes).unwrap();
    }
    assert_eq!(loader.broken_records(), 0);
}

pub struct Shell<S: State> {
    pub runtime: Runtime<S>,
    /// The callers, and the end of the records on which their answers depend.
    pub waiting: BTreeMap<Token, (Caller, i64)>,
    last_token: u64,
    timer_at_ms: Option<i64>,
}

impl<S: State> Shell<S> {
    pub fn new(state: S, log: &Log, now: Now) -> Self {
        let mut shell =
            Shell { runtime: Runtime::new(state), waiting: BTreeMap::new(), last_token: 0, timer_at_ms: None };
        shell.load(log, now);
        shell
    }

    /// Every second leader has a compacted log.
    fn load(&mut self, log: &Log, now: Now) {
        let batches = if log.leader_epoch % 2 == 0 { log.batches.iter().collect() } else { log.compacted() };
        replay(&mut self.runtime, batches);
        self.runtime.loaded(now, log.end_offset());
    }

    /// Moves to the log of a new leader. Returns the previous coordinator.
    pub fn fail_over(&mut self, log: &Log, now: Now) -> Self {
        std::mem::replace(self, Shell::new(self.runtime.state().emptied(), log, now))
    }

    pub fn resign(mut self, mut log: Log, now: Now, network: &mut Vec<Packet>) {
        self.runtime.resign(ErrorCode::NotCoordinator);
        self.run(&mut log, now, network);
        assert!(self.waiting.is_empty(), "ends: a request got no reply");
    }

    pub fn request(&mut self, caller: Caller, request: S::Request, log: &mut Log, now: Now, network: &mut Vec<Packet>) {
        self.last_token += 1;
        let token = Token(self.last_token);
        // The reply to an outcome does not depend on the appends of the requests that it resumes.
        let is_change = !S::is_read(&request) && !matches!(caller, Caller::Nobody);
        self.waiting.insert(token, (caller, 0));
        self.runtime.request(now, token, request);
        self.run_effects(log, now, network, is_change.then_some(token));
    }

    /// Passes the high watermark and the time to the coordinator.
    pub fn run(&mut self, log: &mut Log, now: Now, network: &mut Vec<Packet>) {
        self.runtime.high_watermark(log.high_watermark);
        if self.timer_at_ms.take_if(|at_ms| *at_ms <= now.uptime_ms).is_some() {
            self.runtime.timer(now);
        }
        self.run_effects(log, now, network, None);
    }

    /// `cause` is the request whose answer depends on the appends.
    fn run_effects(&mut self, log: &mut Log, now: Now, network: &mut Vec<Packet>, cause: Option<Token>) {
        loop {
            if let Some((_, end_offset)) = cause.and_then(|token| self.waiting.get_mut(&token)) {
                *end_offset = log.end_offset();
            }
            match self.runtime.next_effect() {
                Some(Effect::Append { records, correlation }) => self.append(&records, correlation, log, now),
                Some(Effect::Reply { token, reply }) => network.push(self.answer(token, reply.into(), log)),
                Some(Effect::Send(message)) => S::send(message, log, network),
                Some(Effect::SetTimer { at_ms }) => self.timer_at_ms = Some(at_ms),
                Some(Effect::CancelTimer) => self.timer_at_ms = None,
                Some(Effect::Reload) => {
                    log.is_failing = false;
                    self.runtime.reset(self.runtime.state().emptied());
                    self.load(log, now);
                }
                None => return,
            }
        }
    }

    fn append(&mut self, records: &[S::Record], correlation: u64, log: &mut Log, now: Now) {
        if log.is_failing {
            return self.runtime.append_failed(correlation, ErrorCode::KafkaStorageError);
        }
        for bytes in self.runtime.state().to_batches(records, now.wall_ms) {
            log.append(Batch::new(bytes), Origin::Coordinator).expect("the checks before the decision are complete");
        }
        self.runtime.appended(correlation, log.end_offset() - 1);
    }

    fn answer(&mut self, token: Token, answer: Answer, log: &Log) -> Packet {
        let (caller, end_offset) = self.waiting.remove(&token).expect("each request gets one reply");
        assert!(answer.error().is_error() || end_offset <= log.high_watermark, "durable_reply: {answer:?}");
        Packet::Answer(caller, answer)
    }
}

//! A transactional producer that retries and recovers as Kafka's Java client does.

use std::collections::VecDeque;

use coordinator::transactions::{Action, Producer, Reply};
use protocol::ErrorCode;

use crate::transactions::cluster::Cluster;
use crate::transactions::network::{Answer, Call, OFFSETS, Sender, add_partition, offset_commit, partition_of};

pub const TIMEOUT_MS: i32 = 20_000;
/// Each transactional id commits the offset of the partition with its index.
pub const TRANSACTIONAL_IDS: [&str; 2] = ["a", "b"];

/// A transaction as its producer sees it. Its records and its offset contain its index in the history.
#[derive(Debug)]
pub struct Attempt {
    /// The index of the transactional id.
    pub owner: usize,
    /// The log of each write. At least one write is a record.
    pub logs: Vec<usize>,
    pub is_commit_requested: bool,
    pub is_commit_acknowledged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Init,
    Add(usize),
    Write(usize),
    End { committed: bool },
}

pub struct Client {
    owner: usize,
    is_v2: bool,
    sender: Sender,
    sequences: [i32; OFFSETS + 1],
    steps: VecDeque<Step>,
    /// The index of the current transaction in the history.
    attempt: usize,
    /// The number of the call that waits for its answer.
    call: Option<u64>,
}

impl Client {
    pub fn new(owner: usize, is_v2: bool) -> Client {
        let sender = Sender { transactional_id: TRANSACTIONAL_IDS[owner].into(), producer: Producer::NONE };
        Client { owner, is_v2, sender, sequences: Default::default(), steps: VecDeque::new(), attempt: 0, call: None }
    }

    pub fn crash(&mut self) {
        *self = Client::new(self.owner, self.is_v2);
    }

    /// Starts a transaction if the client is idle. A new client only initializes itself.
    pub fn begin(&mut self, logs: Vec<usize>, committed: bool, history: &mut Vec<Attempt>) {
        if !self.steps.is_empty() {
            return;
        }
        if self.sender.producer == Producer::NONE {
            return self.steps.push_back(Step::Init);
        }
        for log in &logs {
            self.steps.extend((!self.is_v2).then_some(Step::Add(*log)));
            self.steps.push_back(Step::Write(*log));
        }
        self.steps.push_back(Step::End { committed });
        self.attempt = history.len();
        history.push(Attempt { owner: self.owner, logs, is_commit_requested: false, is_commit_acknowledged: false });
    }

    /// Aborts without waiting for the current write. In version 1, the client then needs a new epoch (KIP-360).
    pub fn abort(&mut self) {
        if matches!(self.steps.front(), Some(Step::Add(_) | Step::Write(_))) {
            self.call = None;
            self.steps = [Step::End { committed: false }].into();
            self.steps.extend((!self.is_v2).then_some(Step::Init));
        }
    }

    /// Handles the answer if it has arrived, and sends the next call.
    pub fn run(&mut self, cluster: &mut Cluster, history: &mut [Attempt]) {
        if let Some(answer) = self.call.and_then(|number| cluster.take_answer(number)) {
            self.call = None;
            self.handle(&answer, history);
        }
        if let (None, Some(&step)) = (self.call, self.steps.front()) {
            if step == (Step::End { committed: true }) {
                history[self.attempt].is_commit_requested = true;
            }
            self.call = Some(cluster.call(self.call_for(step)));
        }
    }

    fn call_for(&self, step: Step) -> Call {
        let sender = &self.sender;
        let value = self.attempt as i64;
        let newer = i16::from(self.is_v2);
        match step {
            Step::Init => sender
                .call(5, Action::Init { timeout_ms: TIMEOUT_MS, enable_two_phase_commit: false, keep_prepared: false }),
            Step::Add(OFFSETS) => sender.call(4, Action::AddOffsets(partition_of(OFFSETS))),
            Step::Add(log) => sender.call(3, add_partition(log)),
            Step::Write(OFFSETS) => sender.send_offset(4 + newer, offset_commit(self.owner as i32, value, -1)),
            Step::Write(log) => sender.produce(11 + newer, log, self.sequences[log], value),
            Step::End { committed } => sender.call(4 + newer, Action::End { committed }),
        }
    }

    fn handle(&mut self, answer: &Answer, history: &mut [Attempt]) {
        match (answer.error(), self.steps[0]) {
            (ErrorCode::None, _) => self.advance(answer, history),
            (error, _) if error.is_retriable() => {}
            (_, Step::Add(_) | Step::Write(_)) => self.abort(),
            (_, Step::End { .. }) => self.steps = [Step::Init].into(),
            (_, Step::Init) => self.crash(),
        }
    }

    fn advance(&mut self, answer: &Answer, history: &mut [Attempt]) {
        match self.steps.pop_front() {
            Some(Step::Write(log)) => self.sequences[log] += 1,
            Some(Step::End { committed: true }) => history[self.attempt].is_commit_acknowledged = true,
            _ => {}
        }
        if let Answer::Coordinator(Reply::Producer(producer)) = answer
            && *producer != self.sender.producer
        {
            self.sender.producer = *producer;
            self.sequences = Default::default();
        }
    }
}

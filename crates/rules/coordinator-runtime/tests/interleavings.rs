//! Tests random orders of inputs: replies are sent once and only after the commit, and the state matches the log.

use std::collections::{BTreeMap, VecDeque};

use coordinator_runtime::{Decision, Effect, Now, ReplicatedState, Runtime, Token};
use proptest::prelude::*;
use protocol::ErrorCode;

/// A list of numbers. A request can also wait for the next number or for a deadline.
#[derive(Default, Clone, PartialEq, Debug)]
struct Ledger(Vec<u32>);

#[derive(Clone, Debug)]
enum LedgerRequest {
    Add(Vec<u32>),
    Read,
    Wait { until_ms: i64 },
}

/// The whole list at the time of the decision.
#[derive(Clone, Debug, PartialEq)]
enum LedgerReply {
    List(Vec<u32>),
    Failed(ErrorCode),
}

impl ReplicatedState for Ledger {
    type Record = u32;
    type Request = LedgerRequest;
    type Reply = LedgerReply;
    /// The whole list after a change.
    type Message = Vec<u32>;
    type Inverse = usize;
    type Timer = Token;
    type Live = Vec<Token>;

    fn apply(&mut self, record: &u32) {
        self.0.push(*record);
    }

    fn inverse(&self, _: &u32) -> usize {
        self.0.len()
    }

    fn revert(&mut self, len: &usize) {
        self.0.truncate(*len);
    }

    fn lead(&self, _: Now, decision: &mut Decision<Self>) -> Vec<Token> {
        decision.send(self.0.clone());
        Vec::new()
    }

    fn decide(
        &self,
        live: &mut Vec<Token>,
        _: Now,
        token: Token,
        request: LedgerRequest,
        decision: &mut Decision<Self>,
    ) {
        match request {
            LedgerRequest::Add(numbers) => {
                let seen: Vec<u32> = self.0.iter().chain(&numbers).copied().collect();
                for number in numbers {
                    decision.append(number);
                }
                for waiting in live.drain(..) {
                    decision.cancel_timer(waiting);
                    decision.resume(waiting, LedgerRequest::Read);
                }
                decision.send(seen.clone());
                decision.reply(token, LedgerReply::List(seen));
            }
            LedgerRequest::Read => decision.reply(token, LedgerReply::List(self.0.clone())),
            LedgerRequest::Wait { until_ms } => {
                live.push(token);
                decision.set_timer(token, until_ms);
            }
        }
    }

    fn is_read(request: &LedgerRequest) -> bool {
        matches!(request, LedgerRequest::Read)
    }

    fn read_stalled(committed: Option<&Self>, _: &Vec<Token>, _: &LedgerRequest) -> Option<LedgerReply> {
        Some(LedgerReply::List(committed?.0.clone()))
    }

    fn expire(&self, live: &mut Vec<Token>, _: Now, timer: Token, decision: &mut Decision<Self>) {
        live.retain(|token| *token != timer);
        decision.reply(timer, LedgerReply::List(self.0.clone()));
    }

    fn refuse(&self, _: LedgerRequest, error: ErrorCode) -> LedgerReply {
        LedgerReply::Failed(error)
    }

    fn fail(_: LedgerReply, error: ErrorCode) -> LedgerReply {
        LedgerReply::Failed(error)
    }

    fn abandon(live: Vec<Token>, error: ErrorCode) -> Vec<(Token, LedgerReply)> {
        live.into_iter().map(|token| (token, LedgerReply::Failed(error))).collect()
    }
}

#[derive(Clone, Debug)]
enum Step {
    Send(LedgerRequest),
    AppendOldest,
    FailOldest,
    LoseAppended,
    Commit(usize),
    TimeOut,
    Tick(i64),
    Load,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let request = prop_oneof![
        3 => prop::collection::vec(any::<u32>(), 1..4).prop_map(LedgerRequest::Add),
        2 => Just(LedgerRequest::Read),
        1 => (0..200_i64).prop_map(|until_ms| LedgerRequest::Wait { until_ms }),
    ];
    let step = prop_oneof![
        6 => request.prop_map(Step::Send),
        5 => Just(Step::AppendOldest),
        1 => Just(Step::FailOldest),
        1 => Just(Step::LoseAppended),
        4 => (0..4_usize).prop_map(Step::Commit),
        2 => (1..40_i64).prop_map(Step::Tick),
        2 => Just(Step::TimeOut),
        3 => Just(Step::Load),
    ];
    prop::collection::vec(step, 0..120)
}

/// A shell with an in-memory log that records all replies.
struct Shell {
    runtime: Runtime<Ledger>,
    log: Vec<u32>,
    committed: usize,
    uptime_ms: i64,
    to_append: VecDeque<(u64, Vec<u32>)>,
    /// Correlation id and first offset of the uncommitted batches in the log.
    uncommitted: VecDeque<(u64, usize)>,
    timer_at_ms: Option<i64>,
    loading: bool,
    request_count: u64,
    replies: BTreeMap<Token, LedgerReply>,
    reply_lengths: Vec<usize>,
    last_message: Vec<u32>,
}

impl Shell {
    fn new() -> Shell {
        Shell {
            runtime: Runtime::new(Ledger::default()),
            log: Vec::new(),
            committed: 0,
            uptime_ms: 0,
            to_append: VecDeque::new(),
            uncommitted: VecDeque::new(),
            timer_at_ms: None,
            loading: true,
            request_count: 0,
            replies: BTreeMap::new(),
            reply_lengths: Vec::new(),
            last_message: Vec::new(),
        }
    }

    fn now(&self) -> Now {
        Now { wall_ms: 0, uptime_ms: self.uptime_ms }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Send(request) => {
                self.request_count += 1;
                self.runtime.request(self.now(), Token(self.request_count), request);
            }
            Step::AppendOldest => self.append_oldest(),
            Step::FailOldest => {
                if let Some((correlation, _)) = self.to_append.front() {
                    self.runtime.append_failed(*correlation, ErrorCode::KafkaStorageError);
                }
            }
            Step::LoseAppended => self.lose_appended(),
            Step::Commit(batches) => self.commit(batches),
            Step::TimeOut => self.runtime.commit_timed_out(ErrorCode::CoordinatorNotAvailable),
            Step::Tick(ms) => self.tick(ms),
            Step::Load => self.load(),
        }
        self.execute_effects();
    }

    fn append_oldest(&mut self) {
        if let Some((correlation, records)) = self.to_append.pop_front() {
            self.uncommitted.push_back((correlation, self.log.len()));
            self.log.extend(records);
            self.runtime.appended(correlation, self.log.len() as i64 - 1);
        }
    }

    fn lose_appended(&mut self) {
        if let Some((correlation, base)) = self.uncommitted.pop_back() {
            self.log.truncate(base);
            self.runtime.append_failed(correlation, ErrorCode::KafkaStorageError);
        }
    }

    fn commit(&mut self, batches: usize) {
        for _ in 0..batches {
            self.uncommitted.pop_front();
        }
        self.committed = self.uncommitted.front().map_or(self.log.len(), |(_, base)| *base);
        self.runtime.high_watermark(self.committed as i64);
    }

    fn tick(&mut self, ms: i64) {
        self.uptime_ms += ms;
        if self.timer_at_ms.is_some_and(|at_ms| at_ms <= self.uptime_ms) {
            self.timer_at_ms = None;
            self.runtime.timer(self.now());
        }
    }

    fn load(&mut self) {
        if !self.loading {
            return;
        }
        self.runtime.reset(Ledger::default());
        for record in &self.log {
            self.runtime.replay(record);
        }
        assert_eq!(self.runtime.state().0, self.log);
        self.runtime.loaded(self.now(), self.log.len() as i64);
        self.loading = false;
    }

    fn execute_effects(&mut self) {
        while let Some(effect) = self.runtime.next_effect() {
            match effect {
                Effect::Append { records, correlation } => self.to_append.push_back((correlation, records)),
                Effect::Reply { token, reply } => self.on_reply(token, reply),
                Effect::Send(list) => self.on_message(list),
                Effect::SetTimer { at_ms } => self.timer_at_ms = Some(at_ms),
                Effect::CancelTimer => self.timer_at_ms = None,
                Effect::Reload => {
                    self.to_append.clear();
                    self.loading = true;
                }
            }
        }
    }

    fn on_message(&mut self, list: Vec<u32>) {
        assert!(!self.loading, "sent a message of an abandoned state");
        assert!(self.log[..self.committed].starts_with(&list), "sent a message before the commit");
        assert!(list.starts_with(&self.last_message), "sent messages out of order");
        self.last_message = list;
    }

    fn on_reply(&mut self, token: Token, reply: LedgerReply) {
        if let LedgerReply::List(list) = &reply {
            assert!(list.len() <= self.committed, "replied before the commit");
            assert_eq!(list[..], self.log[..list.len()], "replied with records that are not in the log");
            self.reply_lengths.push(list.len());
        }
        assert!(self.replies.insert(token, reply).is_none(), "replied twice");
    }
}

proptest! {
    #[test]
    fn replies_contain_only_committed_state_and_are_sent_once_and_in_order(steps in steps()) {
        let mut shell = Shell::new();
        for step in steps {
            shell.step(step);
        }
        prop_assert!(shell.reply_lengths.is_sorted(), "replies were sent out of order: {:?}", shell.reply_lengths);

        shell.runtime.resign(ErrorCode::NotCoordinator);
        shell.execute_effects();
        prop_assert_eq!(shell.replies.len() as u64, shell.request_count, "every request gets one reply");
        prop_assert_eq!(shell.timer_at_ms, None);
    }

    #[test]
    fn the_state_and_the_last_message_match_the_log_after_all_appends(steps in steps()) {
        let mut shell = Shell::new();
        for step in steps {
            shell.step(step);
        }
        shell.step(Step::Load);
        while !shell.to_append.is_empty() {
            shell.step(Step::AppendOldest);
        }
        prop_assert_eq!(&shell.runtime.state().0, &shell.log);
        shell.step(Step::Commit(shell.uncommitted.len()));
        prop_assert_eq!(&shell.last_message, &shell.log);
    }
}

fn led() -> Shell {
    let mut shell = Shell::new();
    shell.step(Step::Load);
    shell
}

#[test]
fn a_read_gets_its_reply_immediately_without_uncommitted_batches() {
    let mut shell = led();
    shell.step(Step::Send(LedgerRequest::Read));
    assert_eq!(shell.replies[&Token(1)], LedgerReply::List(vec![]));
}

#[test]
fn a_read_after_an_uncommitted_batch_waits_for_its_commit() {
    let mut shell = led();
    shell.step(Step::Send(LedgerRequest::Add(vec![7])));
    shell.step(Step::Send(LedgerRequest::Read));
    shell.step(Step::AppendOldest);
    assert!(shell.replies.is_empty());
    shell.step(Step::Commit(1));
    assert_eq!(shell.replies[&Token(2)], LedgerReply::List(vec![7]));
}

#[test]
fn a_failed_append_rolls_back_later_decisions_and_keeps_earlier_batches() {
    let mut shell = led();
    shell.step(Step::Send(LedgerRequest::Add(vec![1])));
    shell.step(Step::AppendOldest);
    shell.step(Step::Send(LedgerRequest::Add(vec![2])));
    shell.step(Step::Send(LedgerRequest::Wait { until_ms: 9 }));
    shell.step(Step::FailOldest);
    assert_eq!(shell.replies[&Token(2)], LedgerReply::Failed(ErrorCode::KafkaStorageError));
    assert_eq!(shell.replies[&Token(3)], LedgerReply::Failed(ErrorCode::KafkaStorageError));
    shell.step(Step::Commit(1));
    assert_eq!(shell.replies[&Token(1)], LedgerReply::List(vec![1]));

    shell.step(Step::Send(LedgerRequest::Read));
    assert_eq!(shell.replies[&Token(4)], LedgerReply::Failed(ErrorCode::CoordinatorLoadInProgress));
    shell.step(Step::Load);
    shell.step(Step::Send(LedgerRequest::Read));
    assert_eq!(shell.replies[&Token(5)], LedgerReply::List(vec![1]));
}

#[test]
fn replies_wait_until_a_loaded_log_is_committed() {
    let mut shell = Shell::new();
    shell.log = vec![4];
    shell.step(Step::Load);
    shell.step(Step::Send(LedgerRequest::Read));
    assert!(shell.replies.is_empty());
    shell.step(Step::Commit(0));
    assert_eq!(shell.replies[&Token(1)], LedgerReply::List(vec![4]));
}

#[test]
fn a_waiting_request_gets_its_reply_at_the_deadline() {
    let mut shell = led();
    shell.step(Step::Send(LedgerRequest::Wait { until_ms: 50 }));
    shell.step(Step::Tick(49));
    assert!(shell.replies.is_empty());
    shell.step(Step::Tick(1));
    assert_eq!(shell.replies[&Token(1)], LedgerReply::List(vec![]));
}

#[test]
fn a_resumed_request_sees_the_records_of_the_decision_that_resumed_it() {
    let mut shell = led();
    shell.step(Step::Send(LedgerRequest::Wait { until_ms: 50 }));
    shell.step(Step::Send(LedgerRequest::Add(vec![7])));
    shell.step(Step::AppendOldest);
    shell.step(Step::Commit(1));
    assert_eq!(shell.replies[&Token(1)], LedgerReply::List(vec![7]));
}

//! A coordinator with a log in memory, a manual clock, and a map of replies.
#![allow(dead_code, reason = "each test uses a part")]

pub mod requests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use coordinator::{
    Coordinator, GroupCoordinatorState, Growth, Loader, LogQuery, LogReport, LogState, Notice, Record, Reply, Request,
    Settings,
};
use coordinator_runtime::{Effect, Now, Token};
use metadata::Image;
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::records::BatchBuilder;

/// The wall time at uptime 0, so that tests detect a confusion of the two.
const EPOCH_MS: i64 = 1_800_000_000_000;

pub struct TestCoordinator {
    settings: Settings,
    pub coordinator: Coordinator,
    /// Keys and values in the encoding of the log.
    pub log: Vec<(Bytes, Option<Bytes>)>,
    /// Appends that are not written yet: their correlation ids and records.
    queue: VecDeque<(u64, Vec<Record>)>,
    /// Whether appends stay uncommitted.
    pub is_stalled: bool,
    uptime_ms: i64,
    timer_at_ms: Option<i64>,
    last_token: u64,
    replies: BTreeMap<Token, Reply>,
    pub reloads: usize,
    pub image: Arc<Image>,
    /// The growths of topics that the broker remembers at the next load.
    pub growths: Vec<Growth>,
    pub notices: Vec<Notice>,
    /// The last "random" number.
    pub last_random: u128,
}

impl TestCoordinator {
    pub fn new(settings: Settings) -> TestCoordinator {
        let mut group = TestCoordinator {
            coordinator: Coordinator::new(GroupCoordinatorState::new(settings.clone())),
            settings,
            log: Vec::new(),
            queue: VecDeque::new(),
            is_stalled: false,
            uptime_ms: 0,
            timer_at_ms: None,
            last_token: 0,
            replies: BTreeMap::new(),
            reloads: 0,
            image: Arc::default(),
            growths: Vec::new(),
            notices: Vec::new(),
            last_random: 0,
        };
        group.load(0);
        group
    }

    pub fn now(&self) -> Now {
        Now { wall_ms: EPOCH_MS + self.uptime_ms, uptime_ms: self.uptime_ms }
    }

    /// Sends a request. Read the reply with [`TestCoordinator::reply`].
    pub fn send(&mut self, request: Request) -> Token {
        self.last_token += 1;
        let token = Token(self.last_token);
        self.coordinator.request(self.now(), token, request);
        self.run_effects();
        self.advance(0);
        token
    }

    /// Returns the reply, if there is one.
    pub fn reply(&mut self, token: Token) -> Option<Reply> {
        self.replies.remove(&token)
    }

    /// Whether there is a reply.
    pub fn has_reply(&self, token: Token) -> bool {
        self.replies.contains_key(&token)
    }

    /// Advances the clock and fires the timers that are due.
    pub fn advance(&mut self, ms: i64) {
        let until_ms = self.uptime_ms + ms;
        while let Some(at_ms) = self.timer_at_ms.filter(|at_ms| *at_ms <= until_ms) {
            self.uptime_ms = self.uptime_ms.max(at_ms);
            self.timer_at_ms = None;
            self.coordinator.timer(self.now());
            self.run_effects();
        }
        self.uptime_ms = until_ms;
    }

    /// Answers a query as the broker does. `log_of` gets the number of a partition, and fails for a silent leader.
    pub fn report_logs(&mut self, query: LogQuery, is_table_half_full: bool, log_of: impl Fn(i32) -> Option<LogState>) {
        let logs = query.partitions.iter().filter_map(|id| Some((*id, log_of(id.partition)?)));
        let logs = Arc::new(logs.collect());
        self.send(Request::LogsFound(LogReport { query, logs, is_table_half_full }));
    }

    /// Answers the last query so far, if there is one. The earlier ones are outdated.
    pub fn report_last(&mut self, is_table_half_full: bool, log_of: impl Fn(i32) -> Option<LogState>) {
        let last = self.notices.extract_if(.., |notice| matches!(notice, Notice::NeedsLogs(_))).last();
        if let Some(Notice::NeedsLogs(query)) = last {
            self.report_logs(query, is_table_half_full, log_of);
        }
    }

    /// The number of requests sent, and of replies that no test has read.
    pub fn sent_and_replied(&self) -> (usize, usize) {
        (self.last_token as usize, self.replies.len())
    }

    /// Whether appends are not written yet.
    pub fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Stops the broker normally.
    pub fn resign(&mut self) {
        self.coordinator.resign(ErrorCode::NotCoordinator);
        self.run_effects();
    }

    /// Returns the state after replaying the log.
    pub fn replayed(&self) -> GroupCoordinatorState {
        let mut state = GroupCoordinatorState::new(self.settings.clone());
        for (key, value) in &self.log {
            let record = Record::decode(key, value.as_ref()).unwrap();
            coordinator_runtime::ReplicatedState::apply(&mut state, &record.expect("a valid record"));
        }
        state
    }

    /// Simulates a crash and a restart that loads the log.
    pub fn restart(&mut self) {
        self.fail_over(self.log.len());
    }

    /// Loads the log in a new leader that knows this high watermark.
    pub fn fail_over(&mut self, high_watermark: usize) {
        self.replies.clear();
        self.queue.clear();
        self.coordinator = Coordinator::new(GroupCoordinatorState::new(self.settings.clone()));
        self.load(high_watermark);
    }

    /// Writes and commits the queued appends.
    pub fn flush(&mut self) {
        self.write();
        self.commit_up_to(self.log.len());
    }

    /// Writes the queued appends without committing them.
    pub fn write(&mut self) {
        while let Some((correlation, records)) = self.queue.pop_front() {
            self.log.extend(records.iter().map(|record| record.encode().unwrap()));
            self.coordinator.appended(correlation, self.log.len() as i64 - 1);
        }
    }

    /// Moves the high watermark.
    pub fn commit_up_to(&mut self, high_watermark: usize) {
        self.coordinator.high_watermark(high_watermark as i64);
        self.run_effects();
    }

    /// Reports that the followers take too long.
    pub fn time_out(&mut self) {
        self.coordinator.commit_timed_out(ErrorCode::CoordinatorNotAvailable);
        self.run_effects();
    }

    /// Fails the oldest queued append.
    pub fn fail(&mut self, error: ErrorCode) {
        let (correlation, _) = self.queue.pop_front().expect("a pending append");
        self.coordinator.append_failed(correlation, error);
        self.run_effects();
    }

    fn load(&mut self, high_watermark: usize) {
        self.coordinator.configure(|state| state.set_image(self.image.clone(), true));
        self.coordinator.configure(|state| state.note_growths(&self.growths));
        let mut loader = Loader::new();
        for (key, value) in &self.log {
            let batch = BatchBuilder::new(0, Compression::None);
            let batch = batch.append(EPOCH_MS, Some(key), value.as_deref(), &[]).build();
            loader.feed(&mut self.coordinator, &batch).unwrap();
        }
        assert_eq!(loader.broken_records(), 0);
        self.coordinator.high_watermark(high_watermark as i64);
        self.coordinator.loaded(self.now(), self.log.len() as i64);
        self.run_effects();
    }

    fn run_effects(&mut self) {
        while let Some(effect) = self.coordinator.next_effect() {
            match effect {
                Effect::Append { records, correlation } => self.queue.push_back((correlation, records)),
                Effect::Reply { token, reply } => {
                    assert!(self.replies.insert(token, reply).is_none(), "two replies to one request");
                }
                Effect::Send(notice) => self.notices.push(notice),
                Effect::SetTimer { at_ms } => self.timer_at_ms = Some(at_ms),
                Effect::CancelTimer => self.timer_at_ms = None,
                Effect::Reload => {
                    self.reloads += 1;
                    self.queue.clear();
                    self.coordinator.reset(GroupCoordinatorState::new(self.settings.clone()));
                    self.load(self.log.len());
                }
            }
        }
        if !self.is_stalled && !self.queue.is_empty() {
            self.flush();
        }
    }
}

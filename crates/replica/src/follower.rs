//! The follower: where it fetches, and when it truncates its log.

use crate::{Effect, EpochEnd, FetchAnswer, FetchPosition, LogOffsets, divergence};

/// What the follower does at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step {
    /// Waits until its disk has all records of the log.
    Flushing,
    /// Waits for the answer to a fetch request.
    Fetching(FetchPosition),
    /// Waits until the log is truncated.
    Truncating,
}

/// The role of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Follower {
    leader: i32,
    leader_epoch: i32,
    step: Step,
    /// The leader's high watermark in its last answer. -1 before the first answer.
    pub(crate) leader_high_watermark: i64,
    /// The leader's log start offset in its last answer. -1 before the first answer.
    pub(crate) leader_log_start: i64,
}

impl Follower {
    pub(crate) fn new(leader: i32, leader_epoch: i32) -> Follower {
        Follower { leader, leader_epoch, step: Step::Flushing, leader_high_watermark: -1, leader_log_start: -1 }
    }

    /// Fetches from the end of the log if the disk has all of it. Otherwise the next flush continues.
    pub(crate) fn continue_fetching(&mut self, log: &LogOffsets, backoff: bool) -> Option<Effect> {
        if log.flushed < log.end {
            self.step = Step::Flushing;
            return None;
        }
        let (leader_epoch, last_fetched_epoch) = (self.leader_epoch, log.latest_epoch);
        let position = FetchPosition { leader_epoch, offset: log.end, last_fetched_epoch, log_start: log.start };
        self.step = Step::Fetching(position);
        Some(Effect::Fetch { leader: self.leader, position, backoff })
    }

    pub(crate) fn log_flushed(&mut self, log: &LogOffsets) -> Option<Effect> {
        if self.step == Step::Flushing { self.continue_fetching(log, false) } else { None }
    }

    pub(crate) fn truncated(&mut self, log: &LogOffsets) -> Option<Effect> {
        if self.step == Step::Truncating { self.continue_fetching(log, false) } else { None }
    }

    /// Whether this is the position of the current request. Answers to earlier requests no longer match the log.
    pub(crate) fn awaits(&self, position: &FetchPosition) -> bool {
        self.step == Step::Fetching(*position)
    }

    pub(crate) fn answered(&mut self, log: &LogOffsets, answer: FetchAnswer) -> Option<Effect> {
        match answer {
            _ if !answer.is_possible() => self.continue_fetching(log, true),
            FetchAnswer::Records { empty, high_watermark, log_start } => {
                self.leader_high_watermark = high_watermark;
                self.leader_log_start = log_start;
                if empty { self.continue_fetching(log, false) } else { Some(self.append()) }
            }
            // Only a log without batches accepts such a batch. All records of this log are deleted, so it can drop them.
            FetchAnswer::OverlappingRecords { log_start } if log_start.max(log.start) >= log.end => {
                Some(self.start_again_at(log.end))
            }
            // The batch is damaged. The log rejects it with the reason.
            FetchAnswer::OverlappingRecords { .. } => Some(self.append()),
            FetchAnswer::DivergingEpoch { leader, local } => self.diverged(log, leader, local),
            FetchAnswer::OutOfRange { log_start, log_end } => self.out_of_range(log, log_start, log_end),
            FetchAnswer::Error(_) => self.continue_fetching(log, true),
        }
    }

    fn append(&mut self) -> Effect {
        self.step = Step::Flushing;
        Effect::AppendFetched { leader_epoch: self.leader_epoch }
    }

    fn diverged(&mut self, log: &LogOffsets, leader: EpochEnd, local: Option<EpochEnd>) -> Option<Effect> {
        let offset = divergence::truncation_offset(leader, local, log.end);
        let changes_log = offset < log.end || log.latest_epoch.is_some_and(|latest| latest > leader.epoch);
        // A leader that contradicts itself must not keep the disk busy.
        if changes_log { Some(self.truncate(log, offset)) } else { self.continue_fetching(log, true) }
    }

    /// The leader does not have the fetch offset. The follower removes what the leader does not have. If the leader has deleted the next
    /// records, the follower removes everything and starts at the leader's log start.
    fn out_of_range(&mut self, log: &LogOffsets, log_start: i64, log_end: i64) -> Option<Effect> {
        if log.end < log_start || log_end < log.start {
            Some(self.start_again_at(log_start))
        } else if log_end < log.end {
            Some(self.truncate(log, log_end))
        } else {
            self.continue_fetching(log, true)
        }
    }

    fn truncate(&mut self, log: &LogOffsets, offset: i64) -> Effect {
        if offset < log.start {
            return self.start_again_at(offset);
        }
        self.step = Step::Truncating;
        Effect::Truncate { offset, leader_epoch: self.leader_epoch }
    }

    fn start_again_at(&mut self, offset: i64) -> Effect {
        self.step = Step::Truncating;
        Effect::StartAgainAt { offset: offset.max(0), leader_epoch: self.leader_epoch }
    }
}

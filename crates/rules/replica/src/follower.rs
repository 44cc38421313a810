//! The follower: where it fetches, and when it truncates its log.

use protocol::records::OFFSET_MAX;

use crate::{Effect, EpochEnd, FetchAnswer, FetchPosition, LogOffsets, divergence};

/// The longest time for which a follower keeps committed records that its leader lacks, unless it can lead itself.
const KEEP_MAX_MS: i64 = 600_000;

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
    pub(crate) leader: i32,
    leader_epoch: i32,
    step: Step,
    /// Whether the records that this log has deleted are known to be those of the leader. After an unclean election,
    /// the leader can have new records at their offsets.
    /// The first fetch compares the leader epochs, but an empty log may have none.
    knows_start: bool,
    /// The leader's high watermark in its last answer. -1 before the first answer.
    pub(crate) leader_high_watermark: i64,
    /// The leader's log start offset in its last answer. -1 before the first answer.
    pub(crate) leader_log_start: i64,
    /// The time of the leader's last answer, or of the start of this role.
    pub(crate) answered_ms: i64,
    /// Since when the follower refuses to truncate committed records.
    pub(crate) keeps_since_ms: Option<i64>,
    /// Whether the controller can make this follower the leader on its request. Apache Kafka cannot.
    pub(crate) can_move_leader: bool,
    /// Since when the follower only checks its leader before a new copy. It fetches beyond the end of any log. The
    /// leader does not count such a fetch, and answers where the common records end.
    pub(crate) probes_since_ms: Option<i64>,
    /// Since when the follower refuses records that lack an offset.
    pub(crate) at_gap_since_ms: Option<i64>,
}

impl Follower {
    /// A replica that `is_electable` has missed no unclean election.
    pub(crate) fn new(leader: i32, leader_epoch: i32, is_electable: bool, uptime_ms: i64) -> Follower {
        Follower {
            leader,
            leader_epoch,
            step: Step::Flushing,
            knows_start: is_electable,
            leader_high_watermark: -1,
            leader_log_start: -1,
            answered_ms: uptime_ms,
            keeps_since_ms: None,
            can_move_leader: true,
            probes_since_ms: None,
            at_gap_since_ms: None,
        }
    }

    /// Whether an answer shows that the leader lacks records below the follower's high watermark.
    pub(crate) fn leader_lacks(&self, log: &LogOffsets, answer: FetchAnswer, high_watermark: i64) -> bool {
        if !answer.is_possible() || self.asks_for_start(log) {
            return false;
        }

        let common_end = match answer {
            FetchAnswer::DivergingEpoch { leader, local } => divergence::truncation_offset(leader, local, log.end),
            FetchAnswer::OutOfRange { log_end, .. } => log_end,
            _ => return false,
        };
        common_end < high_watermark || log.after_history().is_some_and(|first| common_end <= first.offset)
    }

    /// Whether the first answer shows that the leader has deleted all offsets of this log, and their leader epochs too.
    pub(crate) fn cannot_compare(&self, log: &LogOffsets, answer: FetchAnswer) -> bool {
        !log.follows_tiered(log.end)
            && self.leader_log_start < 0
            && matches!(answer, FetchAnswer::Records { log_start, .. } if log_start == log.end)
    }

    /// Whether the follower keeps the committed records that its leader lacks. The first call starts the time limit.
    pub(crate) fn keeps_records(&mut self, uptime_ms: i64, is_electable: bool, has_elr: bool) -> bool {
        let since_ms = *self.keeps_since_ms.get_or_insert(uptime_ms);
        let has_time = uptime_ms - since_ms < KEEP_MAX_MS;
        (is_electable && self.can_move_leader) || ((is_electable || has_elr) && has_time)
    }

    /// Fetches from the end of the log if the disk has all of it. Otherwise the next flush continues.
    pub(crate) fn continue_fetching(&mut self, log: &LogOffsets, backoff: bool) -> Option<Effect> {
        // The leader takes the fetch offset for the end on disk. With an earlier fetch, it could commit records that
        // a crash removes from this follower.
        if log.flushed < log.end {
            self.step = Step::Flushing;
            return None;
        }

        let leader_epoch = self.leader_epoch;
        let last_fetched_epoch = self.last_epoch(log);
        let offset = if self.probes_since_ms.is_some() || self.doubts_start(log) { OFFSET_MAX } else { log.end };
        let position = FetchPosition { leader_epoch, offset, last_fetched_epoch, log_start: log.start };

        self.step = Step::Fetching(position);
        Some(Effect::Fetch { leader: self.leader, position, backoff })
    }

    /// No batch confirms a deleted epoch, and the leader would reject one that damage has raised above its own.
    fn last_epoch(&self, log: &LogOffsets) -> Option<i32> {
        log.latest_epoch.or(log.deleted_epoch.filter(|epoch| *epoch <= self.leader_epoch))
    }

    /// Whether the follower must fetch beyond the end of any log, to learn where the leader's log starts. Any valid
    /// fetch could bring it into the ISR without the leader's first records.
    fn doubts_start(&self, log: &LogOffsets) -> bool {
        !self.knows_start
            && self.last_epoch(log).is_none()
            && log.is_empty()
            && log.start > log.tier.map_or(0, |tier| tier.end)
    }

    fn asks_for_start(&self, log: &LogOffsets) -> bool {
        self.probes_since_ms.is_none() && matches!(self.step, Step::Fetching(position) if position.offset > log.end)
    }

    pub(crate) fn log_advanced(&mut self, log: &LogOffsets) -> Option<Effect> {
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
        if matches!(answer, FetchAnswer::Records { .. }) {
            self.keeps_since_ms = None;
        }
        if !answer.is_possible() {
            return self.continue_fetching(log, true);
        }

        if self.probes_since_ms.is_some() {
            return match answer {
                FetchAnswer::DivergingEpoch { .. } | FetchAnswer::OutOfRange { .. } => Some(self.start_anew(log)),
                _ => self.continue_fetching(log, true),
            };
        }

        match answer {
            FetchAnswer::Records { log_start, .. }
            | FetchAnswer::OverlappingRecords { log_start }
            | FetchAnswer::OutOfRange { log_start, .. }
            | FetchAnswer::DivergingEpoch { leader: EpochEnd { end_offset: log_start, .. }, .. }
                if self.asks_for_start(log) =>
            {
                self.follow_start(log, log_start)
            }
            FetchAnswer::Records { empty, high_watermark, log_start } => {
                self.knows_start = true;
                self.leader_high_watermark = high_watermark;
                self.leader_log_start = log_start;
                if log.end >= high_watermark {
                    self.at_gap_since_ms = None;
                }
                if empty { self.continue_fetching(log, false) } else { Some(self.append()) }
            }
            // Only a log without batches accepts such a batch.
            // All records of this log are deleted, so it can drop them.
            FetchAnswer::OverlappingRecords { log_start } if log_start.max(log.start) >= log.end => {
                self.knows_start = true;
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
        let changes_log = offset < log.end || self.last_epoch(log) > Some(leader.epoch);
        // A leader that contradicts itself must not keep the disk busy.
        if changes_log { Some(self.truncate(log, offset)) } else { self.continue_fetching(log, true) }
    }

    /// The leader does not have the fetch offset. The follower removes what the leader does not have. If the leader has
    /// deleted the next records, the follower removes everything and starts at the leader's log start.
    fn out_of_range(&mut self, log: &LogOffsets, log_start: i64, log_end: i64) -> Option<Effect> {
        if log.end < log_start || log_end < log.start {
            self.follow_start(log, log_start)
        } else if log_end < log.end {
            Some(self.truncate(log, log_end))
        } else {
            self.continue_fetching(log, true)
        }
    }

    /// Lets an empty log start where the leader's log starts.
    pub(crate) fn follow_start(&mut self, log: &LogOffsets, log_start: i64) -> Option<Effect> {
        self.knows_start = true;
        if log.end < log_start && log.follows_tiered(log_start) {
            // The shell starts this log from the tier.
            return self.continue_fetching(log, true);
        }

        let is_there = (log.start, log.end) == (log_start, log_start);
        if is_there {
            self.continue_fetching(log, false)
        } else {
            Some(self.start_again_at(log.full_truncation_offset(log_start)))
        }
    }

    fn truncate(&mut self, log: &LogOffsets, offset: i64) -> Effect {
        // A truncation would keep the epoch of deleted records that the leader never had.
        if offset < log.start || log.deleted_epoch.is_some() {
            return self.start_again_at(log.full_truncation_offset(offset));
        }

        self.step = Step::Truncating;
        Effect::Truncate { offset, leader_epoch: self.leader_epoch }
    }

    pub(crate) fn start_anew(&mut self, log: &LogOffsets) -> Effect {
        self.step = Step::Truncating;
        self.probes_since_ms = None;
        Effect::StartNewCopy { offset: log.full_truncation_offset(log.start), leader_epoch: self.leader_epoch }
    }

    fn start_again_at(&mut self, offset: i64) -> Effect {
        self.step = Step::Truncating;
        Effect::TruncateFully { offset: offset.max(0), leader_epoch: self.leader_epoch }
    }
}

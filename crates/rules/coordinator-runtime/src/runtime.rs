//! Executes decisions: apply, append, wait for the commit, reply.

use std::collections::{BTreeMap, VecDeque};

use protocol::ErrorCode;

use crate::deadlines::Deadlines;
use crate::decision::TimerChange;
use crate::{Decision, Now, ReplicatedState, Token};

/// An action for the shell; see the [crate documentation](crate).
pub enum Effect<S: ReplicatedState> {
    /// Append the records as one batch, in this order.
    Append {
        /// The records; never empty.
        records: Vec<S::Record>,
        /// Identifies the batch in [`Runtime::appended`] and [`Runtime::append_failed`]. Ascending.
        correlation: u64,
    },
    /// Reply to a request.
    Reply {
        /// The request.
        token: Token,
        /// The reply.
        reply: S::Reply,
    },
    /// Send a message.
    Send(S::Message),
    /// Call [`Runtime::timer`] at this time.
    SetTimer {
        /// Uptime in milliseconds.
        at_ms: i64,
    },
    /// Cancel the timer.
    CancelTimer,
    /// Load the state from the log again.
    Reload,
}

/// An uncommitted batch and the replies and messages that wait for it.
struct Pending<S: ReplicatedState> {
    correlation: u64,
    /// Offset of the last record, inclusive. `None` until the batch is appended.
    last_offset: Option<i64>,
    replies: Vec<(Token, S::Reply)>,
    messages: Vec<S::Message>,
    /// The requests of the replies that only read, to answer them again after a timeout.
    reads: BTreeMap<Token, S::Request>,
    /// The inverse of each record, in log order. `None` for loaded records, and after a timeout.
    inverses: Option<Vec<S::Inverse>>,
}

/// Runs a replicated state machine on its leader; see the [crate documentation](crate).
pub struct Runtime<S: ReplicatedState> {
    state: S,
    /// The state that only the leader has. `None` while loading.
    live: Option<S::Live>,
    pending: VecDeque<Pending<S>>,
    /// Whether a commit has timed out, and no batch was committed since.
    is_stalled: bool,
    /// A committed state that contains every acknowledged record. It exists only after a timeout.
    committed: Option<S>,
    next_correlation: u64,
    /// The high watermark, exclusive.
    high_watermark: i64,
    deadlines: Deadlines<S::Timer>,
    /// The current timer of the shell, to send only changes.
    timer_at_ms: Option<i64>,
    effects: VecDeque<Effect<S>>,
    /// Empty between inputs; kept to reuse its memory.
    decision: Decision<S>,
}

impl<S: ReplicatedState> Runtime<S> {
    /// Creates a runtime in the loading state. Call [`replay`](Self::replay) for each record of the log, then
    /// [`loaded`](Self::loaded).
    pub fn new(state: S) -> Self {
        Runtime {
            state,
            live: None,
            pending: VecDeque::new(),
            is_stalled: false,
            committed: None,
            next_correlation: 0,
            high_watermark: 0,
            deadlines: Deadlines::new(),
            timer_at_ms: None,
            effects: VecDeque::new(),
            decision: Decision::default(),
        }
    }

    /// Returns the next effect. `None` if all effects of the inputs so far have been returned.
    pub fn next_effect(&mut self) -> Option<Effect<S>> {
        self.effects.pop_front()
    }

    /// Returns the state after all decisions so far, including uncommitted ones.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Changes settings of the state that are not in the log.
    pub fn configure(&mut self, change: impl FnOnce(&mut S)) {
        change(&mut self.state);
    }

    /// Returns the state that only the leader has. `None` while loading.
    pub fn live(&self) -> Option<&S::Live> {
        self.live.as_ref()
    }

    /// Like [`live`](Self::live), for a shell that collects notes of the decisions.
    pub fn live_mut(&mut self) -> Option<&mut S::Live> {
        self.live.as_mut()
    }

    /// Starts to load a new state, after [`Effect::Reload`].
    pub fn reset(&mut self, state: S) {
        self.stop_leading(ErrorCode::CoordinatorLoadInProgress);
        self.state = state;
    }

    /// Applies a record of the log while loading, in log order.
    /// Ignored after that, because the leader applies its own records.
    pub fn replay(&mut self, record: &S::Record) {
        debug_assert!(self.live.is_none(), "a leader's records come from its own decisions");
        if self.live.is_none() {
            self.state.apply(record);
        }
    }

    /// Ends loading. The log was replayed up to `log_end_offset` (exclusive). If some of it is not committed yet,
    /// replies wait for the high watermark as after the leader's own batches.
    pub fn loaded(&mut self, now: Now, log_end_offset: i64) {
        self.await_commit_of(log_end_offset - 1);

        let mut decision = std::mem::take(&mut self.decision);
        self.live = Some(self.state.lead(now, &mut decision));
        self.execute(now, &mut decision, i64::MIN);
        self.decision = decision;
    }

    /// Handles a request. While loading, the reply is `COORDINATOR_LOAD_IN_PROGRESS`.
    pub fn request(&mut self, now: Now, token: Token, request: S::Request) {
        let Some(live) = &mut self.live else {
            let reply = self.state.refuse(request, ErrorCode::CoordinatorLoadInProgress);
            self.effects.push_back(Effect::Reply { token, reply });
            return;
        };

        if let Some(newest) = self.pending.back_mut()
            && S::is_read(&request)
        {
            if self.is_stalled
                && let Some(reply) = S::read_stalled(self.committed.as_ref(), live, &request)
            {
                return self.effects.push_back(Effect::Reply { token, reply });
            }
            // If the commit times out, `commit_timed_out` answers the read again.
            newest.reads.insert(token, request.clone());
        }

        let mut decision = std::mem::take(&mut self.decision);
        self.state.decide(live, now, token, request, &mut decision);
        self.execute(now, &mut decision, i64::MIN);
        self.decision = decision;
    }

    /// Reports that a batch was appended, but is not committed yet. `last_offset` is inclusive.
    /// Ignores batches that were rolled back.
    pub fn appended(&mut self, correlation: u64, last_offset: i64) {
        if let Ok(at) = self.pending.binary_search_by_key(&correlation, |batch| batch.correlation) {
            self.pending[at].last_offset = Some(last_offset);
            self.release();
        }
    }

    /// Reports that a batch was not appended, or was lost before its commit. Rolls back this batch and all later ones.
    pub fn append_failed(&mut self, correlation: u64, error: ErrorCode) {
        let Ok(at) = self.pending.binary_search_by_key(&correlation, |batch| batch.correlation) else {
            return;
        };

        let undone = self.pending.split_off(at);
        self.fail_replies(undone, error);
        self.stop_leading(error);
        self.effects.push_back(Effect::Reload);
    }

    /// Reports a new high watermark (exclusive).
    pub fn high_watermark(&mut self, high_watermark: i64) {
        self.high_watermark = self.high_watermark.max(high_watermark);
        self.release();
    }

    /// Fails the replies that wait for a commit, because the followers take too long. The batches stay in the log and
    /// can still be committed. Reads get the reply of [`ReplicatedState::read_stalled`] instead, if there is one.
    pub fn commit_timed_out(&mut self, error: ErrorCode) {
        self.is_stalled = self.live.is_some() && !self.pending.is_empty();
        if self.is_stalled && self.committed.is_none() {
            self.committed = self.reverted_state();
        }

        for batch in &mut self.pending {
            // A stall can last for hours, so the batch frees its memory.
            batch.inverses = None;

            let reads = std::mem::take(&mut batch.reads);
            let read = |token| S::read_stalled(self.committed.as_ref(), self.live.as_ref()?, reads.get(&token)?);
            for (token, reply) in std::mem::take(&mut batch.replies) {
                let reply = read(token).unwrap_or_else(|| S::fail(reply, error));
                self.effects.push_back(Effect::Reply { token, reply });
            }
        }
    }

    /// Reports that the time of [`Effect::SetTimer`] has come. Early or repeated calls are harmless.
    pub fn timer(&mut self, now: Now) {
        // The shell's timer has fired, so it must be set again, even to the same time.
        self.timer_at_ms = None;

        let mut decision = std::mem::take(&mut self.decision);
        while let Some(live) = &mut self.live {
            let Some(timer) = self.deadlines.pop_due(now.uptime_ms) else { break };
            self.state.expire(live, now, timer, &mut decision);
            // Timers that are set here fire with a later input, so that the loop ends.
            self.execute(now, &mut decision, now.uptime_ms + 1);
        }
        self.decision = decision;

        self.update_timer();
    }

    /// Stops after the loss of the leadership or of the log. All waiting requests get this error.
    pub fn resign(&mut self, error: ErrorCode) {
        let undone = std::mem::take(&mut self.pending);
        self.fail_replies(undone, error);
        self.stop_leading(error);
    }

    /// Executes a decision and clears it.
    fn execute(&mut self, now: Now, decision: &mut Decision<S>, timers_from_ms: i64) {
        for change in decision.timers.drain(..) {
            match change {
                TimerChange::Set { timer, at_ms } => self.deadlines.set(timer, at_ms.max(timers_from_ms)),
                TimerChange::Cancel { timer } => self.deadlines.cancel(timer),
            }
        }

        if !decision.records.is_empty() {
            self.append(std::mem::take(&mut decision.records));
        }
        // This follows the append. Otherwise the replies would not wait for the records of their own decision.
        self.hold_until_commit(decision);

        self.update_timer();

        for (token, request) in decision.resumed.drain(..) {
            self.request(now, token, request);
        }
    }

    /// Makes later replies wait until the loaded records up to `last_offset` are committed.
    fn await_commit_of(&mut self, last_offset: i64) {
        let known = self.pending.back().and_then(|batch| batch.last_offset);
        if last_offset >= self.high_watermark && known.is_none_or(|known| known < last_offset) {
            self.push_pending(Some(last_offset), None);
        }
    }

    fn append(&mut self, records: Vec<S::Record>) {
        let mut inverses = Vec::with_capacity(records.len());
        for record in &records {
            inverses.push(self.state.inverse(record));
            self.state.apply(record);
        }

        let correlation = self.push_pending(None, Some(inverses));
        self.effects.push_back(Effect::Append { records, correlation });
    }

    /// Adds an uncommitted batch and returns its correlation id.
    fn push_pending(&mut self, last_offset: Option<i64>, inverses: Option<Vec<S::Inverse>>) -> u64 {
        let correlation = self.next_correlation;
        self.next_correlation += 1;
        self.pending.push_back(Pending {
            correlation,
            last_offset,
            replies: Vec::new(),
            messages: Vec::new(),
            reads: BTreeMap::new(),
            inverses,
        });
        correlation
    }

    /// Returns the state without the uncommitted batches. `None` if a batch cannot be reverted.
    fn reverted_state(&self) -> Option<S> {
        let inverses: Vec<_> = self.pending.iter().map(|batch| batch.inverses.as_ref()).collect::<Option<_>>()?;

        let mut state = self.state.clone();
        for inverse in inverses.into_iter().flatten().rev() {
            state.revert(inverse);
        }
        Some(state)
    }

    fn hold_until_commit(&mut self, decision: &mut Decision<S>) {
        match self.pending.back_mut() {
            Some(newest) => {
                newest.replies.append(&mut decision.replies);
                newest.messages.append(&mut decision.messages);
            }
            None => {
                push_replies(&mut self.effects, decision.replies.drain(..));
                self.effects.extend(decision.messages.drain(..).map(Effect::Send));
            }
        }
    }

    /// Sends the replies and messages of the batches that the high watermark has passed.
    fn release(&mut self) {
        let is_committed = |batch: &mut Pending<S>| batch.last_offset.is_some_and(|last| last < self.high_watermark);
        while let Some(Pending { replies, messages, .. }) = self.pending.pop_front_if(is_committed) {
            self.is_stalled = false;

            // The next timeout needs the copy if later batches have lost their inverses.
            // Batches after a waiting reply still have them.
            if !replies.is_empty() || self.pending.is_empty() {
                self.committed = None;
            }

            push_replies(&mut self.effects, replies);
            self.effects.extend(messages.into_iter().map(Effect::Send));
        }
    }

    fn fail_replies(&mut self, batches: VecDeque<Pending<S>>, error: ErrorCode) {
        let replies = batches.into_iter().flat_map(|batch| batch.replies);
        push_replies(&mut self.effects, replies.map(|(token, reply)| (token, S::fail(reply, error))));
    }

    fn stop_leading(&mut self, error: ErrorCode) {
        if let Some(live) = self.live.take() {
            push_replies(&mut self.effects, S::abandon(live, error));
        }

        self.is_stalled = false;
        self.committed = None;
        for batch in &mut self.pending {
            batch.inverses = None;
            batch.messages.clear();
        }

        self.deadlines.clear();
        self.update_timer();
    }

    fn update_timer(&mut self) {
        let earliest = self.deadlines.earliest();
        if earliest == self.timer_at_ms {
            return;
        }

        self.timer_at_ms = earliest;
        self.effects.push_back(match earliest {
            Some(at_ms) => Effect::SetTimer { at_ms },
            None => Effect::CancelTimer,
        });
    }
}

fn push_replies<S: ReplicatedState>(
    effects: &mut VecDeque<Effect<S>>,
    replies: impl IntoIterator<Item = (Token, S::Reply)>,
) {
    effects.extend(replies.into_iter().map(|(token, reply)| Effect::Reply { token, reply }));
}

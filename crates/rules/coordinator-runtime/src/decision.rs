//! The result of a decision.

use crate::{ReplicatedState, Token};

/// The result of a decision: records, replies, messages and timer changes.
/// The state fills it and the runtime executes it.
pub struct Decision<S: ReplicatedState> {
    pub(crate) records: Vec<S::Record>,
    pub(crate) replies: Vec<(Token, S::Reply)>,
    pub(crate) messages: Vec<S::Message>,
    pub(crate) resumed: Vec<(Token, S::Request)>,
    pub(crate) timers: Vec<TimerChange<S::Timer>>,
}

pub(crate) enum TimerChange<T> {
    Set { timer: T, at_ms: i64 },
    Cancel { timer: T },
}

impl<S: ReplicatedState> Default for Decision<S> {
    fn default() -> Self {
        Decision {
            records: Vec::new(),
            replies: Vec::new(),
            messages: Vec::new(),
            resumed: Vec::new(),
            timers: Vec::new(),
        }
    }
}

impl<S: ReplicatedState> Decision<S> {
    /// Adds a record. All records of a decision form one batch, so the log contains either all of them or none.
    pub fn append(&mut self, record: S::Record) {
        self.records.push(record);
    }

    /// Replies to a request: the current one, or an earlier one whose token the state has kept.
    pub fn reply(&mut self, token: Token, reply: S::Reply) {
        self.replies.push((token, reply));
    }

    /// Sends a message after the records of this decision and all earlier records are committed.
    pub fn send(&mut self, message: S::Message) {
        self.messages.push(message);
    }

    /// Returns a request that the state has kept. The runtime passes it to the state again, right after it has applied
    /// this decision.
    pub fn resume(&mut self, token: Token, request: S::Request) {
        self.resumed.push((token, request));
    }

    /// Sets or moves a timer. `at_ms` is an uptime ([`Now::uptime_ms`](crate::Now)).
    pub fn set_timer(&mut self, timer: S::Timer, at_ms: i64) {
        self.timers.push(TimerChange::Set { timer, at_ms });
    }

    /// Cancels a timer if it is set.
    pub fn cancel_timer(&mut self, timer: S::Timer) {
        self.timers.push(TimerChange::Cancel { timer });
    }

    /// Returns the records of the decision.
    pub fn records(&self) -> &[S::Record] {
        &self.records
    }

    /// Returns the replies of the decision.
    pub fn replies(&self) -> &[(Token, S::Reply)] {
        &self.replies
    }
}

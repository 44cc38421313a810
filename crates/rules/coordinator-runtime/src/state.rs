//! The interface between the runtime and a replicated state machine.

use protocol::ErrorCode;

use crate::Decision;

/// The time of an input, from the shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since 1970 UTC, for timestamps in records. It may jump.
    pub wall_ms: i64,
    /// Milliseconds of a monotonic clock, for deadlines. Its start is arbitrary.
    pub uptime_ms: i64,
}

/// Identifies a request until it gets its reply. The shell uses each token once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Token(pub u64);

/// A state machine that is replicated by a log.
///
/// It has two parts. `self` follows from the log: only [`apply`](Self::apply) changes it, and decisions can only read
/// it. [`Live`](Self::Live) is what only the leader knows, such as waiting requests and the times of heartbeats.
/// Decisions change it, records do not, and it is lost with the leadership.
pub trait ReplicatedState: Clone {
    /// A record of the log.
    type Record;
    /// A request to the leader.
    type Request: Clone;
    /// A reply of the leader.
    type Reply;
    /// A message from the leader to another part of the cluster. Its outcome returns as a request.
    type Message;
    /// The part of the state that a record overwrites.
    type Inverse;
    /// Identifies a timer. Setting a timer again moves it.
    type Timer: Ord + Clone;
    /// The state that only the leader has and that is not in the log.
    type Live;

    /// Applies a record. Must not fail, and must not depend on anything but the state and the record.
    fn apply(&mut self, record: &Self::Record);

    /// Returns the data that restores the current state after `record` is applied.
    fn inverse(&self, record: &Self::Record) -> Self::Inverse;

    /// Reverts the newest record.
    fn revert(&mut self, inverse: &Self::Inverse);

    /// Starts to lead a loaded state: creates the leader's state, sets its timers, and repeats unfinished messages.
    fn lead(&self, now: Now, decision: &mut Decision<Self>) -> Self::Live;

    /// Decides on a request. The reply is part of this decision, or the leader's state keeps the token for a later
    /// decision.
    fn decide(
        &self,
        live: &mut Self::Live,
        now: Now,
        token: Token,
        request: Self::Request,
        decision: &mut Decision<Self>,
    );

    /// Whether the request changes nothing, so that [`read_stalled`](Self::read_stalled) may answer it.
    fn is_read(request: &Self::Request) -> bool;

    /// Answers a read while commits are stalled. `committed` is `None` if the runtime does not know the committed
    /// state. Returns `None` if the request must wait.
    fn read_stalled(committed: Option<&Self>, live: &Self::Live, request: &Self::Request) -> Option<Self::Reply>;

    /// Decides what to do after a timer has expired.
    fn expire(&self, live: &mut Self::Live, now: Now, timer: Self::Timer, decision: &mut Decision<Self>);

    /// Returns the reply to a request that arrives while the state is loading.
    fn refuse(&self, request: Self::Request, error: ErrorCode) -> Self::Reply;

    /// Converts the reply of a decision that was rolled back into an error.
    fn fail(reply: Self::Reply, error: ErrorCode) -> Self::Reply;

    /// Returns error replies for all tokens that the leader's state has kept.
    fn abandon(live: Self::Live, error: ErrorCode) -> Vec<(Token, Self::Reply)>;
}

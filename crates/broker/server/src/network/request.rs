//! A started request of a connection, with its shares of the budgets.

use std::task::{Context, Poll};

use net::Charge;
use tokio::time::Instant;

use super::limits::Limits;
use super::service::{Done, Pending, Started};
use super::timing::Timing;

enum Stage {
    Done(Done),
    Pending(Pending),
}

/// The effect of a pending request on its connection. [`Started`] describes the kinds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Pipelined,
    AwaitingGroup,
    Exclusive,
    LongPoll,
}

pub(super) struct Request<T> {
    stage: Stage,
    kind: Kind,
    ticket: T,
    timing: Timing,
    /// The share of the budget for requests in progress. Returned when the response is known.
    work: Option<Charge>,
    /// The share of the budget for frames. Returned when the response is queued, or at once if the request waits for
    /// other clients.
    bytes: Charge,
    /// The share of the budget for results: the estimate, and then the size of the response.
    results: Charge,
}

impl<T> Request<T> {
    pub(super) fn new(
        started: Started,
        ticket: T,
        timing: Timing,
        mut bytes: Charge,
        results: Charge,
        limits: &Limits,
    ) -> Request<T> {
        let work = matches!(started, Started::Exclusive(_)).then(|| Charge::of(&limits.requests, 1));
        let (kind, stage) = match started {
            Started::Done(done) => (Kind::Pipelined, Stage::Done(done)),
            Started::Pipelined(pending) => (Kind::Pipelined, Stage::Pending(pending)),
            Started::AwaitingGroup(pending) => (Kind::AwaitingGroup, Stage::Pending(pending)),
            Started::Exclusive(pending) | Started::AwaitingBroker(pending) => {
                (Kind::Exclusive, Stage::Pending(pending))
            }
            Started::LongPoll(pending) => (Kind::LongPoll, Stage::Pending(pending)),
        };
        if matches!(kind, Kind::AwaitingGroup | Kind::LongPoll) {
            bytes.resize(0);
        }
        let mut request = Request { stage, kind, ticket, timing, work, bytes, results };
        request.note_outcome();
        request
    }

    /// Returns true when the request is done.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        while let Stage::Pending(pending) = &mut self.stage {
            let Poll::Ready(done) = pending.as_mut().poll(cx) else { return false };
            (self.stage, self.work, self.timing.done) = (Stage::Done(done), None, Instant::now());
            self.note_outcome();
        }
        true
    }

    /// Returns the memory that the outcome does not need, and continues a request whose work ended with
    /// [`Done::Replicating`].
    fn note_outcome(&mut self) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Done(Done::NoResponse)) {
            Stage::Done(Done::Replicating(replicating)) => {
                self.bytes.reduce(replicating.appended_bytes);
                self.results.resize(replicating.result_bytes);
                self.kind = Kind::Pipelined;
                Stage::Pending(replicating.response)
            }
            Stage::Done(done) => {
                self.results.resize(if let Done::Response(response) = &done { response.own_bytes } else { 0 });
                Stage::Done(done)
            }
            pending => pending,
        };
    }

    pub(super) fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done(_))
    }

    /// Whether the requests behind this one must wait.
    pub(super) fn blocks_others(&self) -> bool {
        !self.is_done() && matches!(self.kind, Kind::Exclusive | Kind::LongPoll)
    }

    pub(super) fn is_long_poll(&self) -> bool {
        !self.is_done() && self.kind == Kind::LongPoll
    }

    pub(super) fn is_awaiting_group(&self) -> bool {
        !self.is_done() && self.kind == Kind::AwaitingGroup
    }

    /// Returns the size of the response, or 0 while it is unknown.
    pub(super) fn response_bytes(&self) -> usize {
        if let Stage::Done(Done::Response(response)) = &self.stage { response.len() } else { 0 }
    }

    /// Returns the memory of the frame and of the results.
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes.units() + self.results.units()
    }

    /// Returns the outcome of a request that is done, its ticket, its timing and the charge for its response.
    pub(super) fn into_parts(self) -> (Done, T, Timing, Charge) {
        let Stage::Done(done) = self.stage else { unreachable!("only a request that is done gets its turn") };
        (done, self.ticket, self.timing, self.results)
    }
}

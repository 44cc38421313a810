//! A group member and its caller (pure): decides what to do while the caller is busy, and when `max.poll.interval.ms`
//! has passed.

use tokio::time::Instant;

use super::exchange::{MemberRequest, MemberResponse};
use super::member::{BackgroundStep, Member, View};
use crate::consumer::GroupOptions;
use crate::error::ClientError;

/// A group member and the pending error for its caller.
#[derive(Debug)]
pub(super) struct PolledMember {
    pub(super) member: Box<dyn Member>,
    /// When the last poll returned. `None` during a poll.
    busy_since: Option<Instant>,
    /// The error to return from the next poll.
    error: Option<ClientError>,
}

impl PolledMember {
    /// Wraps a member whose caller has not polled yet. Nothing is due before the first poll.
    pub(super) fn new(member: Box<dyn Member>) -> PolledMember {
        PolledMember { member, busy_since: None, error: None }
    }

    /// The caller started a poll.
    pub(super) fn poll_started(&mut self) {
        self.busy_since = None;
    }

    /// The poll returned.
    pub(super) fn poll_ended(&mut self, now: Instant) {
        self.busy_since = Some(now);
    }

    /// Returns the error since the last call.
    pub(super) fn take_error(&mut self) -> Option<ClientError> {
        self.error.take()
    }

    /// Stores an error for the next poll. The member pauses until then.
    pub(super) fn fail(&mut self, error: ClientError) {
        self.error.get_or_insert(error);
    }

    /// Returns the next step that does not need the caller.
    pub(super) fn background_step(&mut self, view: &View<'_>, now: Instant) -> BackgroundStep {
        let poll_deadline = match self.busy_since {
            Some(since) if self.member.needs_heartbeats() => since.checked_add(view.options.poll_interval_max),
            _ => None,
        };
        if poll_deadline.is_some_and(|deadline| deadline <= now) {
            return BackgroundStep::Leave(self.leave(view.options));
        }

        let next =
            if self.error.is_some() { Ok(BackgroundStep::Wait(None)) } else { self.member.background_step(view, now) };
        match next {
            Ok(BackgroundStep::Wait(until)) => BackgroundStep::Wait(until.into_iter().chain(poll_deadline).min()),
            Ok(next) => next,
            Err(error) => {
                self.fail(error);
                BackgroundStep::Wait(poll_deadline)
            }
        }
    }

    fn leave(&mut self, options: &GroupOptions) -> Option<MemberRequest> {
        let leave_request = self.member.leave_request(options);
        self.member.leave_group();
        leave_request
    }

    /// Passes a response or an error to the member. It may retry at `retry_at`.
    pub(super) fn on_response(
        &mut self,
        response: Result<MemberResponse, ClientError>,
        options: &GroupOptions,
        now: Instant,
        retry_at: Instant,
    ) {
        let handled = match response {
            Ok(response) => self.member.on_response(response, options, now),
            Err(error) => self.member.on_request_failed(error, retry_at),
        };
        if let Err(error) = handled {
            self.fail(error);
        }
    }
}

#[cfg(test)]
mod tests;

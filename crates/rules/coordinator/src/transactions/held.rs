//! Requests that wait in the coordinator.
//!
//! A producer begins its next transaction before the markers of the previous one are written. Kafka rejects such a
//! request, and the sender retries after a pause. Holding the request avoids that pause.

use std::sync::Arc;

use coordinator_runtime::Token;
use protocol::ErrorCode;

use super::leader::Leader;
use super::rules::Refusal;
use super::{ProducerRequest, Reply, Request, Timer};

/// The maximum number of held requests for each transactional id.
const HELD_MAX: usize = 64;

/// The reason why a decision must wait.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wait {
    Markers,
    ProducerId,
}

impl Wait {
    /// Returns Kafka's reply, after which the client retries.
    fn reply(self) -> Reply {
        Reply::Failed(match self {
            Wait::Markers => ErrorCode::ConcurrentTransactions,
            Wait::ProducerId => ErrorCode::CoordinatorLoadInProgress,
        })
    }
}

#[derive(Debug)]
pub(super) struct HeldRequest {
    pub token: Token,
    request: ProducerRequest,
    wait: Wait,
}

impl Leader<'_> {
    pub fn answer_or_hold(&mut self, token: Token, request: ProducerRequest) {
        let reply = match self.answer(&request) {
            Ok(reply) => reply,
            Err(Refusal::Error(error)) => Reply::Failed(error),
            Err(Refusal::Wait(wait)) if self.can_hold(&request) => {
                return self.hold(HeldRequest { token, request, wait });
            }
            Err(Refusal::Wait(wait)) => wait.reply(),
        };
        self.decision.reply(token, reply);
    }

    fn can_hold(&self, request: &ProducerRequest) -> bool {
        request.may_wait() && self.live.held.get(&request.transactional_id).map_or(0, Vec::len) < HELD_MAX
    }

    fn hold(&mut self, held: HeldRequest) {
        let id = held.request.transactional_id.clone();
        self.set_timer(Timer::Hold(id.clone(), held.token), self.state.settings.hold_ms);
        self.live.resized.keys.insert(id.clone());
        self.live.held.entry(id).or_default().push(held);
    }

    /// Decides on the held requests again after this decision, in the order of their arrival.
    pub fn resume_held(&mut self, id: &Arc<str>) {
        for HeldRequest { token, request, .. } in self.live.held.remove(id).unwrap_or_default() {
            self.live.resized.keys.insert(id.clone());
            self.decision.cancel_timer(Timer::Hold(id.clone(), token));
            self.decision.resume(token, Request::Producer(request));
        }
    }

    pub fn fail_held(&mut self, id: &str, token: Token) {
        let Some(requests) = self.live.held.get_mut(id) else { return };
        for held in requests.extract_if(.., |held| held.token == token) {
            self.decision.reply(token, held.wait.reply());
        }
        if requests.is_empty() {
            self.live.held.remove(id);
            self.live.resized.note(id);
        }
    }
}

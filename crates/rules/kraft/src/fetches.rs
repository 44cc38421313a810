//! Fetches that a leader answers. A fetch without new records waits for them.

use protocol::ErrorCode;

use crate::fault::Fault;
use crate::leader::REPLICAS_MAX;
use crate::log::Position;
use crate::machine::{Machine, Role};
use crate::messages::{FetchRequest, FetchResult, FetchedContent, ResponseBody};
use crate::{OffsetAndEpoch, Read, Token};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct WaitingFetch {
    pub(crate) token: Token,
    pub(crate) request: FetchRequest,
    pub(crate) until_ms: u64,
}

/// The body of a response without records.
pub(crate) fn no_batches() -> ResponseBody {
    ResponseBody::Fetch(FetchResult { high_watermark: None, content: FetchedContent::Batches(Vec::new()) })
}

impl Machine {
    pub(crate) fn fetch_requested(&mut self, token: Token, request: FetchRequest) {
        let FetchRequest { epoch, replica, end, max_wait_ms, .. } = request;
        let is_valid = end.offset >= 0 && (0..=epoch).contains(&end.epoch) && replica.id != self.key().id;
        let checked = if is_valid { self.check_leader_request(epoch) } else { Err(ErrorCode::InvalidRequest) };
        if let Err(error) = checked {
            self.respond(token, error, no_batches());
            return;
        }

        if self.position_of(end) == Position::Valid && replica.id >= 0 {
            self.record_fetch(replica, end.offset);
        }

        let fetch = WaitingFetch { token, request, until_ms: self.uptime_ms.saturating_add(max_wait_ms) };
        if self.is_answerable(&fetch) {
            self.answer_fetch(&fetch);
        } else {
            self.hold_fetch(fetch);
        }
    }

    /// Holds a fetch. A replica has only one: it no longer waits for the previous one.
    fn hold_fetch(&mut self, fetch: WaitingFetch) {
        let Role::Leader(leader) = &mut self.role else { return };

        // Observers without a node id can share a key.
        let replica = fetch.request.replica;
        let previous =
            if replica.id >= 0 { leader.waiting.iter().position(|held| held.request.replica == replica) } else { None };
        let oldest = (leader.waiting.len() >= REPLICAS_MAX).then_some(0);

        leader.waiting.push(fetch);
        if let Some(index) = previous.or(oldest) {
            let replaced = leader.waiting.remove(index);
            self.answer_fetch(&replaced);
        }
    }

    fn position_of(&self, follower: OffsetAndEpoch) -> Position {
        match self.log.position_of(follower) {
            Position::Diverging(_) if self.has(Fault::ForgetsTruncation) => Position::Valid,
            position => position,
        }
    }

    /// Whether a fetch is due, or the leader has news for the follower.
    fn is_answerable(&self, fetch: &WaitingFetch) -> bool {
        let FetchRequest { end, high_watermark, .. } = fetch.request;
        let has_committed = self.epoch_high_watermark().is_some_and(|known| known > high_watermark);
        let has_news = self.log.end() > end.offset || has_committed || self.position_of(end) != Position::Valid;
        has_news || self.uptime_ms >= fetch.until_ms
    }

    pub(crate) fn answer_waiting_fetches(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        let waiting = std::mem::take(&mut leader.waiting);
        let (due, held): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|fetch| self.is_answerable(fetch));
        if let Role::Leader(leader) = &mut self.role {
            leader.waiting = held;
        }

        for fetch in &due {
            self.answer_fetch(fetch);
        }
    }

    fn answer_fetch(&mut self, fetch: &WaitingFetch) {
        let end = fetch.request.end;
        let (content, read) = match self.position_of(end) {
            Position::Valid => {
                let read = (self.log.end() > end.offset).then_some(Read::Batches(end.offset));
                (FetchedContent::Batches(Vec::new()), read)
            }
            Position::Diverging(end) => (FetchedContent::Diverging(end), None),
            Position::Snapshot(id) => (FetchedContent::Snapshot(id), None),
        };

        let fetched = FetchResult { high_watermark: self.epoch_high_watermark(), content };
        self.respond_with(fetch.token, ErrorCode::None, ResponseBody::Fetch(fetched), read);
    }

    /// The leader's high watermark, if a record of this epoch is committed.
    fn epoch_high_watermark(&self) -> Option<i64> {
        if let Role::Leader(leader) = &self.role { leader.high_watermark } else { None }
    }
}

//! Which requests are in flight. There is at most one to each destination.

use std::collections::BTreeMap;

use crate::{Destination, RequestId};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Connection {
    /// A response is expected until this time.
    Waiting { id: RequestId, until_ms: u64 },
    /// The last request failed. The next one waits until this time.
    BackingOff { until_ms: u64 },
}

/// The connections that are not ready for a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connections {
    busy: BTreeMap<Destination, Connection>,
    last_id: u64,
}

impl Connections {
    pub(crate) fn sent(&mut self, to: Destination, until_ms: u64) -> RequestId {
        self.last_id += 1;
        let id = RequestId(self.last_id);
        self.busy.insert(to, Connection::Waiting { id, until_ms });
        id
    }

    /// Ends a request. Returns its destination, or `None` if the response is no longer expected.
    pub(crate) fn answered(&mut self, id: RequestId) -> Option<Destination> {
        let is_expected =
            |connection: &Connection| matches!(connection, Connection::Waiting { id: sent, .. } if *sent == id);
        let to = self.busy.iter().find(|(_, connection)| is_expected(connection)).map(|(to, _)| *to)?;

        self.busy.remove(&to);
        Some(to)
    }

    pub(crate) fn back_off(&mut self, to: Destination, until_ms: u64) {
        self.busy.entry(to).or_insert(Connection::BackingOff { until_ms });
    }

    /// Forgets all requests, because their responses are of no use in the new state.
    pub(crate) fn reset(&mut self) {
        self.busy.clear();
    }

    /// Forgets the requests that have timed out, so that the machine ignores their responses.
    pub(crate) fn forget_expired(&mut self, uptime_ms: u64) {
        self.busy.retain(|_, connection| connection.until_ms() > uptime_ms);
    }

    pub(crate) fn is_ready(&self, to: Destination, uptime_ms: u64) -> bool {
        self.busy.get(&to).is_none_or(|connection| connection.until_ms() <= uptime_ms)
    }

    /// Whether the last request failed. Reports a request without a response only once, so that the next request can
    /// follow.
    pub(crate) fn take_failure(&mut self, to: Destination, uptime_ms: u64) -> bool {
        match self.busy.get(&to) {
            Some(Connection::Waiting { until_ms, .. }) if *until_ms <= uptime_ms => self.busy.remove(&to).is_some(),
            Some(Connection::BackingOff { until_ms }) => *until_ms > uptime_ms,
            _ => false,
        }
    }

    pub(crate) fn is_any_waiting(&self, uptime_ms: u64) -> bool {
        self.busy
            .values()
            .any(|connection| matches!(connection, Connection::Waiting { until_ms, .. } if *until_ms > uptime_ms))
    }

    /// Whether the response to a request would be used.
    #[cfg(test)]
    pub(crate) fn is_expected(&self, id: RequestId) -> bool {
        self.busy.values().any(|connection| matches!(connection, Connection::Waiting { id: sent, .. } if *sent == id))
    }

    /// The destinations that are not ready for a request.
    #[cfg(test)]
    pub(crate) fn busy_destinations(&self) -> impl Iterator<Item = &Destination> {
        self.busy.keys()
    }

    /// The next uptime at which a connection becomes ready.
    pub(crate) fn next_ready_ms(&self, uptime_ms: u64) -> Option<u64> {
        self.busy.values().map(Connection::until_ms).filter(|until_ms| *until_ms > uptime_ms).min()
    }
}

impl Connection {
    fn until_ms(&self) -> u64 {
        match self {
            Connection::Waiting { until_ms, .. } | Connection::BackingOff { until_ms } => *until_ms,
        }
    }
}

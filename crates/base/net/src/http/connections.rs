//! The table of HTTP connections, and the choice of a connection to close when the table is full.

use std::sync::Arc;
use std::time::Duration;

use host::threads::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// The time that a client has for its next request before a new connection can replace it.
const GRACE: Duration = Duration::from_millis(100);
/// While this many connections have sent no request, a new connection replaces only one of them.
const SILENT_MAX: usize = 8;

/// The state of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// No request was received since this time.
    New(Instant),
    /// The last response ended at this time.
    Idle(Instant),
    /// A request or its response is in progress.
    Busy,
}

/// Keeps a connection busy until it is dropped. No new connection replaces a busy one.
pub struct Busy(Arc<Mutex<Stage>>);

impl Busy {
    pub(super) fn begin(stage: &Arc<Mutex<Stage>>) -> Busy {
        *stage.lock() = Stage::Busy;
        Busy(Arc::clone(stage))
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        *self.0.lock() = Stage::Idle(Instant::now());
    }
}

/// The served connections, oldest first.
#[derive(Default)]
pub(super) struct Connections(Vec<(Arc<Mutex<Stage>>, AbortHandle)>);

impl Connections {
    pub(super) fn add(&mut self, stage: Arc<Mutex<Stage>>, end: AbortHandle) {
        self.0.push((stage, end));
    }

    /// Makes room for a new connection. Returns false if no connection can be closed yet.
    pub(super) fn make_room(&mut self, connections_max: usize) -> bool {
        self.0.retain(|(_, end)| !end.is_finished());
        if self.0.len() < connections_max {
            return true;
        }
        let stages: Vec<Stage> = self.0.iter().map(|(stage, _)| *stage.lock()).collect();
        let Some(index) = replaceable(&stages, Instant::now()) else { return false };
        let (_, end) = self.0.remove(index);
        end.abort();
        true
    }
}

/// Returns the oldest connection without a request, otherwise the oldest idle one.
fn replaceable(stages: &[Stage], now: Instant) -> Option<usize> {
    let is_late = |since: &Instant| now.saturating_duration_since(*since) >= GRACE;
    let silent = stages.iter().position(|stage| matches!(stage, Stage::New(since) if is_late(since)));
    let idle = stages.iter().position(|stage| matches!(stage, Stage::Idle(since) if is_late(since)));
    let silent_count = stages.iter().filter(|stage| matches!(stage, Stage::New(_))).count();
    if silent_count < SILENT_MAX { silent.or(idle) } else { silent }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_replaced_only_after_it_had_time_for_a_request() {
        let early = Instant::now();
        let now = Instant::now() + GRACE;
        assert_eq!(replaceable(&[Stage::Busy, Stage::Idle(now), Stage::New(now)], now), None);
        assert_eq!(replaceable(&[Stage::Busy, Stage::Idle(early), Stage::New(now)], now), Some(1));
        assert_eq!(replaceable(&[Stage::Busy, Stage::Idle(early), Stage::New(early)], now), Some(2));
        let flooded = [&[Stage::Idle(early)][..], &[Stage::New(now); SILENT_MAX]].concat();
        assert_eq!(replaceable(&flooded, now), None);
    }
}

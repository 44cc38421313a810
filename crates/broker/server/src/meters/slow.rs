//! Measures slow requests and finds the slowest phase. Pure.

use std::time::Duration;

use protocol::ApiKey;

use crate::network::Finish;

/// A phase of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Waiting for earlier requests of the connection.
    RequestQueue,
    /// Running the handler.
    Local,
    /// Waiting for the disk.
    Disk,
    /// Waiting for a commit or for another broker. Such a request does not time the disk separately.
    DiskOrNodes,
    /// Waiting for the in-sync followers.
    Followers,
    /// Waiting for the active controller on another node.
    Controller,
    /// Waiting for the coordinators of a group. They can be on other nodes, or unavailable.
    Coordinators,
    /// Waiting for earlier responses of the connection.
    ResponseQueue,
    /// Sending the response. This includes file reads and waiting for the client.
    Send,
    /// The process did not run, during any other phase.
    Paused,
}

impl Phase {
    /// Returns the text for the log.
    pub(crate) fn description(self) -> &'static str {
        match self {
            Phase::RequestQueue => "waiting for earlier requests of the connection",
            Phase::Local => "being processed",
            Phase::Disk => "waiting for the disk",
            Phase::DiskOrNodes => "waiting for other nodes or for the disk",
            Phase::Followers => "waiting for the followers",
            Phase::Controller => "waiting for the active controller, which needs a majority of the controllers",
            Phase::Coordinators => "waiting for the group coordinator or the share coordinators",
            Phase::ResponseQueue => "waiting for earlier responses of the connection",
            Phase::Send => "being sent",
            Phase::Paused => "waiting for this process, which was paused or overloaded",
        }
    }
}

/// The duration of a request, without the time that it waited on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slowness {
    pub(crate) took: Duration,
    /// The part of `took` that was spent waiting for the disk.
    pub(crate) disk: Duration,
    /// The time that the request waited on purpose: for new records or for other group members.
    pub(crate) awaited: Duration,
    /// The longest phase.
    pub(crate) mostly: Phase,
}

impl Slowness {
    /// Blames a pause of the process during the request, if it explains most of the duration.
    pub(crate) fn with_pause(self, paused: Duration) -> Slowness {
        // A long handler delays the timers itself, which looks like a pause.
        if self.mostly == Phase::Local || paused.saturating_sub(self.awaited) * 2 <= self.took {
            return self;
        }
        Slowness { disk: self.disk.saturating_sub(paused), mostly: Phase::Paused, ..self }
    }
}

/// Analyzes a finished request.
pub(crate) fn slowness(key: ApiKey, finish: &Finish) -> Slowness {
    let timing = &finish.timing;
    let remote = timing.remote();
    let awaited = if waits_for_members(key) { remote } else { finish.notes.awaited.min(remote) };
    let controller = if finish.notes.is_forwarded { remote } else { Duration::ZERO };
    let coordinators = if can_need_share_coordinators(key) { remote } else { Duration::ZERO };
    let disk =
        remote.saturating_sub(awaited + finish.notes.behind + finish.notes.followers + controller + coordinators);

    let durations = [
        (timing.request_queue(), Phase::RequestQueue),
        (timing.local(), Phase::Local),
        (disk, if times_disk(key) { Phase::Disk } else { Phase::DiskOrNodes }),
        (finish.notes.followers, Phase::Followers),
        (controller, Phase::Controller),
        (coordinators, Phase::Coordinators),
        (timing.response_queue() + finish.notes.behind, Phase::ResponseQueue),
        (timing.response_send(), Phase::Send),
    ];
    let mostly = durations.into_iter().max_by_key(|(spent, _)| *spent).map_or(Phase::Local, |(_, phase)| phase);
    Slowness { took: timing.total().saturating_sub(awaited), disk, awaited, mostly }
}

fn times_disk(key: ApiKey) -> bool {
    matches!(key, ApiKey::PRODUCE | ApiKey::FETCH | ApiKey::LIST_OFFSETS)
}

fn waits_for_members(key: ApiKey) -> bool {
    matches!(key, ApiKey::JOIN_GROUP | ApiKey::SYNC_GROUP)
}

fn can_need_share_coordinators(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::DELETE_GROUPS
            | ApiKey::DESCRIBE_SHARE_GROUP_OFFSETS
            | ApiKey::ALTER_SHARE_GROUP_OFFSETS
            | ApiKey::DELETE_SHARE_GROUP_OFFSETS
    )
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::network::{Notes, Timing};

    /// Creates a request with these phases in milliseconds: request queue, local, remote, response queue, send.
    fn finish(phases: [u64; 5], awaited: u64) -> Finish {
        let arrived = Instant::now();
        let after = |count: usize| arrived + Duration::from_millis(phases[..count].iter().sum());
        let timing =
            Timing { arrived, begun: after(1), returned: after(2), done: after(3), turn: after(4), sent: after(5) };
        let notes = Notes { awaited: Duration::from_millis(awaited), ..Notes::default() };
        Finish { timing, notes, response_bytes: 1 }
    }

    fn analyze(key: ApiKey, phases: [u64; 5], awaited: u64) -> (u64, Phase) {
        let found = slowness(key, &finish(phases, awaited));
        (u64::try_from(found.took.as_millis()).expect("it is short"), found.mostly)
    }

    #[test]
    fn time_waited_on_purpose_does_not_make_a_request_slow() {
        assert_eq!(analyze(ApiKey::FETCH, [1, 2, 500, 0, 4], 490), (17, Phase::Disk));
        assert_eq!(analyze(ApiKey::JOIN_GROUP, [1, 2, 3000, 0, 0], 0), (3, Phase::Local));
        assert_eq!(analyze(ApiKey::PRODUCE, [1, 2, 3000, 0, 0], 0), (3003, Phase::Disk));
    }

    #[test]
    fn the_wait_for_other_nodes_does_not_count_as_time_of_the_disk() {
        let mut replicated = finish([0, 0, 3000, 0, 0], 0);
        replicated.notes.followers = Duration::from_millis(2990);
        let found = slowness(ApiKey::PRODUCE, &replicated);
        assert_eq!((found.disk.as_millis(), found.mostly), (10, Phase::Followers));
        replicated.notes = Notes { behind: Duration::from_millis(2990), ..Notes::default() };
        assert_eq!(slowness(ApiKey::PRODUCE, &replicated).mostly, Phase::ResponseQueue);
        replicated.notes = Notes { is_forwarded: true, ..Notes::default() };
        assert_eq!(slowness(ApiKey::CREATE_TOPICS, &replicated).mostly, Phase::Controller);
        assert_eq!(analyze(ApiKey::ALTER_SHARE_GROUP_OFFSETS, [0, 0, 3000, 0, 0], 0), (3000, Phase::Coordinators));
        assert_eq!(analyze(ApiKey::OFFSET_COMMIT, [0, 0, 3000, 0, 0], 0), (3000, Phase::DiskOrNodes));
    }

    #[test]
    fn a_pause_of_the_process_does_not_count_as_time_of_the_disk() {
        let blame = |phases, awaited, paused| {
            let found = slowness(ApiKey::FETCH, &finish(phases, awaited)).with_pause(Duration::from_millis(paused));
            (found.disk.as_millis(), found.mostly)
        };
        assert_eq!(blame([0, 0, 9000, 0, 0], 0, 8800), (200, Phase::Paused));
        assert_eq!(blame([0, 0, 9000, 0, 0], 0, 600), (9000, Phase::Disk));
        assert_eq!(blame([0, 0, 9000, 0, 0], 7000, 6800), (2000, Phase::Disk));
        assert_eq!(blame([0, 9000, 0, 0, 0], 0, 8800), (0, Phase::Local));
    }

    #[test]
    fn the_longest_phase_is_reported() {
        for (phase, expected) in
            [Phase::RequestQueue, Phase::Local, Phase::Disk, Phase::ResponseQueue, Phase::Send].into_iter().enumerate()
        {
            let mut phases = [1; 5];
            phases[phase] = 9;
            assert_eq!(analyze(ApiKey::PRODUCE, phases, 0), (13, expected));
        }
    }
}

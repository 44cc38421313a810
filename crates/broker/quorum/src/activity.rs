//! Measures the work of this node in the quorum, for the metrics of KIP-595.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kraft::Machine;
use meter::Window;
use protocol::{Message, Writer};

/// The work of this node in the quorum. Rates and averages cover the last minute, and counts the life of the process.
#[derive(Clone, Copy, Debug)]
pub struct Activity {
    /// Kafka's name of the state, such as `leader` or `observer`.
    pub state: &'static str,
    /// The node that has this node's vote in the current epoch.
    pub voted_id: Option<i32>,
    /// The metadata records that this node has appended as the leader.
    pub appended_per_second: f64,
    /// The records that it has fetched from a leader.
    pub fetched_per_second: f64,
    /// The average time from an append to its commit. `None` without such a commit.
    pub commit_latency_ms: Option<f64>,
    /// The unclean leader elections that it has committed as the active controller.
    pub unclean_elections: u64,
    /// Its requests to other nodes.
    pub requests: u64,
    /// Their size without headers.
    pub request_bytes: u64,
    /// The responses to these requests.
    pub responses: u64,
    /// Their size without headers.
    pub response_bytes: u64,
}

/// Counts the messages in one direction.
#[derive(Default)]
pub(crate) struct MessageMeter {
    count: AtomicU64,
    bytes: AtomicU64,
}

impl MessageMeter {
    /// A connection reports no sizes. Encoding is cheap, because it does not copy large batches.
    pub(crate) fn note(&self, message: &impl Message, version: i16) {
        let mut writer = Writer::default();
        if message.encode(&mut writer, version).is_ok() {
            self.count.fetch_add(1, Ordering::Relaxed);
            self.bytes.fetch_add(writer.len() as u64, Ordering::Relaxed);
        }
    }
}

/// Counts the requests to other nodes, and their responses.
#[derive(Default)]
pub(crate) struct ChannelMeter {
    pub(crate) requests: MessageMeter,
    pub(crate) responses: MessageMeter,
}

/// The measurements of the task of the quorum. All times come from a monotonic clock.
#[derive(Default)]
pub(crate) struct LogMeter {
    state: Option<&'static str>,
    voted_id: Option<i32>,
    appended: Window,
    fetched: Window,
    /// The base offset and the time of the oldest uncommitted append.
    uncommitted: Option<(i64, Duration)>,
    commits: Window,
    commit_micros: Window,
    pub(crate) unclean_elections: u64,
}

impl LogMeter {
    pub(crate) fn note_state(&mut self, machine: &Machine) {
        self.state = Some(machine.state_name());
        self.voted_id = machine.election().voted.map(|key| key.id);
        if !machine.is_leader() {
            self.uncommitted = None;
        }
    }

    pub(crate) fn note_append(&mut self, base_offset: i64, records: u64, now: Duration) {
        self.appended.add(records, now.as_secs());
        self.uncommitted.get_or_insert((base_offset, now));
    }

    pub(crate) fn note_fetch(&self, records: u64, now: Duration) {
        self.fetched.add(records, now.as_secs());
    }

    pub(crate) fn note_commit(&mut self, end_offset: i64, now: Duration) {
        if let Some((_, since)) = self.uncommitted.take_if(|(base_offset, _)| *base_offset < end_offset) {
            self.commits.add(1, now.as_secs());
            self.commit_micros.add(now.saturating_sub(since).as_micros() as u64, now.as_secs());
        }
    }

    pub(crate) fn read(&self, channel: &ChannelMeter, now: Duration) -> Activity {
        let recent = |window: &Window| window.recent(now.as_secs()) as f64;
        let seconds = Window::covered_seconds(now.as_secs()) as f64;
        let commits = recent(&self.commits);

        Activity {
            state: self.state.unwrap_or("unattached"),
            voted_id: self.voted_id,
            appended_per_second: recent(&self.appended) / seconds,
            fetched_per_second: recent(&self.fetched) / seconds,
            commit_latency_ms: (commits > 0.0).then(|| recent(&self.commit_micros) / commits / 1e3),
            unclean_elections: self.unclean_elections,
            requests: channel.requests.count.load(Ordering::Relaxed),
            request_bytes: channel.requests.bytes.load(Ordering::Relaxed),
            responses: channel.responses.count.load(Ordering::Relaxed),
            response_bytes: channel.responses.bytes.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latency_ends_with_the_commit_of_the_batch_and_is_unknown_after_an_idle_minute() {
        let mut meter = LogMeter::default();
        meter.note_append(7, 30, Duration::from_millis(10));
        meter.note_commit(7, Duration::from_millis(11));
        meter.note_commit(37, Duration::from_millis(14));
        let at = |seconds| meter.read(&ChannelMeter::default(), Duration::from_secs(seconds));
        assert_eq!((at(10).commit_latency_ms, at(10).appended_per_second), (Some(4.0), 0.5));
        assert_eq!((at(80).commit_latency_ms, at(80).appended_per_second), (None, 0.0));
    }
}

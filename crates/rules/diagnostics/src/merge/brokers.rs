//! Remembers each broker between samples: the window of its rates, its latency, its disks, and since when it is down.

use std::collections::BTreeMap;

use super::WINDOW_MS_MIN;
use super::disks::DiskHistory;
use crate::{Broker, BrokerState, Layout, MINUTE_MS, Reading, Sample};

/// Up to this uptime, the average since the start of a broker serves as its first rate.
const YOUNG_MS: u64 = 2 * MINUTE_MS as u64;

/// The relation of a broker's reading to its earlier readings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Window {
    /// The first reading of a broker that has run for a while.
    Starts,
    /// The first reading of a broker that started this many seconds ago.
    SinceStart(f64),
    /// The window is still too short for a new rate.
    Continues,
    /// The window ends after this many seconds, and the next window starts.
    Ends(f64),
}

#[derive(Default)]
pub(super) struct BrokerHistories(BTreeMap<i32, BrokerHistory>);

#[derive(Default)]
struct BrokerHistory {
    /// The start time of the process, and its uptime at the start of the window.
    window: Option<(i64, u64)>,
    latency_baseline: Vec<(u64, u64)>,
    /// The Produce requests of the last window, by bucket.
    latency: Vec<(u64, u64)>,
    was_active: bool,
    down_since_ms: Option<i64>,
    disks: BTreeMap<String, DiskHistory>,
}

impl BrokerHistories {
    /// Returns the window of each broker that answered.
    pub(super) fn advance(
        &mut self,
        layout: &Layout,
        readings: &BTreeMap<i32, Reading>,
        now_ms: i64,
    ) -> BTreeMap<i32, Window> {
        self.0.retain(|id, _| layout.brokers.iter().any(|(registered, _)| registered == id));
        let advance = |&(id, is_active): &(i32, bool)| {
            let history = self.0.entry(id).or_default();
            history.note_state(is_active, now_ms);
            let reading = readings.get(&id)?;
            history.note_disks(reading, now_ms);
            Some((id, history.next_window(reading)))
        };
        layout.brokers.iter().filter_map(advance).collect()
    }

    /// Returns the brokers without the sums over their partitions.
    pub(super) fn describe(&self, layout: &Layout, readings: &BTreeMap<i32, Reading>, sample: &Sample) -> Vec<Broker> {
        let describe = |(&(id, is_active), history): (&(i32, bool), &BrokerHistory)| {
            let reading = readings.get(&id);
            let state = match (is_active, reading) {
                (true, Some(_)) => BrokerState::Running,
                (true, None) => BrokerState::Silent,
                (false, _) => BrokerState::Down { since_ms: history.down_since_ms },
            };
            let disks = reading.iter().flat_map(|reading| &reading.disks);
            let disks = disks.filter_map(|disk| Some(history.disks.get(&disk.path)?.describe(id, disk, sample)));
            let process = reading.map(|reading| reading.process.clone());
            let condition = reading.map(|reading| reading.condition.clone()).unwrap_or_default();
            Broker { id, state, leader_partitions: 0, traffic: None, process, disks: disks.collect(), condition }
        };
        layout.brokers.iter().zip(self.0.values()).map(describe).collect()
    }

    /// Returns the bound of the bucket with the 99th percentile, over the brokers that answered.
    pub(super) fn produce_latency_ms(&self, readings: &BTreeMap<i32, Reading>) -> Option<f64> {
        let answered = readings.keys().filter_map(|id| self.0.get(id));
        let mut buckets: Vec<_> = answered.flat_map(|history| &history.latency).collect();
        buckets.sort_unstable();
        let total: f64 = buckets.iter().map(|(_, count)| *count as f64).sum();
        let mut below = 0.0;
        let (bound_ns, _) = buckets.into_iter().find(|(_, count)| {
            below += *count as f64;
            below > 0.0 && below >= total * 0.99
        })?;
        Some(*bound_ns as f64 / 1e6)
    }
}

impl BrokerHistory {
    fn note_state(&mut self, is_active: bool, now_ms: i64) {
        if self.was_active && !is_active {
            self.down_since_ms = Some(now_ms);
        }
        self.was_active = is_active;
    }

    fn note_disks(&mut self, reading: &Reading, now_ms: i64) {
        self.disks.retain(|path, _| reading.disks.iter().any(|disk| disk.path == *path));
        for disk in &reading.disks {
            self.disks.entry(disk.path.clone()).or_default().note(disk, now_ms);
        }
    }

    fn next_window(&mut self, reading: &Reading) -> Window {
        let seconds = |ms: u64| ms.max(1) as f64 / 1e3;
        let same_process = self.window.filter(|(started_ms, _)| *started_ms == reading.process.started_ms);
        let window = match same_process.and_then(|(_, uptime_ms)| reading.uptime_ms.checked_sub(uptime_ms)) {
            Some(elapsed_ms) if elapsed_ms < WINDOW_MS_MIN as u64 => return Window::Continues,
            Some(elapsed_ms) => Window::Ends(seconds(elapsed_ms)),
            None if reading.uptime_ms <= YOUNG_MS => Window::SinceStart(seconds(reading.uptime_ms)),
            None => Window::Starts,
        };
        let counts = &reading.produce_latency;
        let since = |(now, before): (&(u64, u64), &(u64, u64))| (now.0, now.1.saturating_sub(before.1));
        self.latency = match window {
            Window::Ends(_) => counts.iter().zip(&self.latency_baseline).map(since).collect(),
            Window::SinceStart(_) => counts.clone(),
            Window::Starts | Window::Continues => Vec::new(),
        };
        self.latency_baseline.clone_from(counts);
        self.window = Some((reading.process.started_ms, reading.uptime_ms));
        window
    }
}

//! The growth of a disk, and the topic that causes it.

use std::collections::VecDeque;

use protocol::Uuid;

use crate::{DAY_MS, Disk, DiskReading, DiskState, GrowingTopic, HOUR_MS, LARGEST_TOPICS, Retention, Sample};

/// The used space of 7 days, once an hour.
const HOURS: usize = 7 * 24;

#[derive(Default)]
pub(super) struct DiskHistory {
    /// The time and the used bytes, oldest first.
    used: VecDeque<(i64, u64)>,
    total_bytes: u64,
    /// The time and the sizes of the largest topics, once a day. The older entry is the baseline.
    topics: VecDeque<(i64, Vec<(Uuid, u64)>)>,
    /// The number of replicas while the disk last worked.
    working_partitions: Option<u32>,
    failed_since_ms: Option<i64>,
}

impl DiskHistory {
    pub(super) fn note(&mut self, reading: &DiskReading, now_ms: i64) {
        if matches!(reading.state, DiskState::Failed { .. }) {
            self.failed_since_ms = self.failed_since_ms.or(self.working_partitions.map(|_| now_ms));
            return;
        }
        self.working_partitions = Some(reading.partitions);
        self.failed_since_ms = None;
        let Some((total, free)) = reading.space else { return };
        // A replaced or enlarged disk starts a new history.
        // Some file systems change their total size a little all the time.
        if total.abs_diff(self.total_bytes) > total / 20 {
            self.used = VecDeque::new();
            self.topics = VecDeque::new();
            self.total_bytes = total;
        }
        push_each(&mut self.used, HOUR_MS, HOURS, now_ms, || total.saturating_sub(free));
        push_each(&mut self.topics, DAY_MS, 2, now_ms, || reading.largest_topics.clone());
    }

    pub(super) fn describe(&self, broker: i32, reading: &DiskReading, sample: &Sample) -> Disk {
        let (state, partitions) = match reading.state.clone() {
            DiskState::Failed { error, .. } => (
                DiskState::Failed { error, since_ms: self.failed_since_ms },
                self.working_partitions.unwrap_or(reading.partitions),
            ),
            state => (state, reading.partitions),
        };
        let free_bytes = reading.space.map(|(_, free)| free);
        let growth = self.growth_per_day(reading, sample.at_ms);
        let filling = growth.filter(|growth| *growth >= 1.0);
        Disk {
            broker,
            path: reading.path.clone(),
            state,
            partitions: partitions as usize,
            total_bytes: reading.space.map(|(total, _)| total),
            free_bytes,
            growth_bytes_per_day: growth.map(|growth| growth as i64),
            full_in_ms: filling.zip(free_bytes).map(|(growth, free)| (free as f64 / growth * DAY_MS as f64) as i64),
            growing_topic: filling.and_then(|growth| self.growing_topic(reading, growth, sample)),
        }
    }

    fn growth_per_day(&self, reading: &DiskReading, now_ms: i64) -> Option<f64> {
        let (total, free) = reading.space?;
        let (at_ms, used) = self.used.front()?;
        per_day(*used, total.saturating_sub(free), now_ms - at_ms)
    }

    /// Names no topic that explains less than a tenth of the growth, because other programs can use the same file
    /// system.
    fn growing_topic(&self, reading: &DiskReading, disk_growth: f64, sample: &Sample) -> Option<GrowingTopic> {
        let (at_ms, before) = self.topics.front()?;
        // A topic that a full list lacked was at most as large as its smallest entry.
        let is_full = before.len() >= LARGEST_TOPICS;
        let smallest = if is_full { before.iter().map(|(_, bytes)| *bytes).min() } else { None };
        let growth = |(id, bytes): &(Uuid, u64)| {
            let earlier = before.iter().find(|(known, _)| known == id).map(|(_, bytes)| *bytes);
            Some((*id, per_day(earlier.or(smallest).unwrap_or(0), *bytes, sample.at_ms - at_ms)?))
        };

        let fastest = reading.largest_topics.iter().filter_map(growth).max_by(|a, b| a.1.total_cmp(&b.1));
        let (id, growth) = fastest.filter(|(_, growth)| *growth >= disk_growth / 10.0)?;
        let topic = sample.topics.iter().find(|topic| topic.id == id)?;
        let never_deletes = topic.retention.is_some_and(Retention::is_forever);
        Some(GrowingTopic { topic: topic.name.clone(), bytes_per_day: growth as u64, never_deletes })
    }
}

/// Adds an entry if the newest is at least `step_ms` old, and keeps the newest `len_max` entries.
fn push_each<T>(
    entries: &mut VecDeque<(i64, T)>,
    step_ms: i64,
    len_max: usize,
    now_ms: i64,
    value: impl FnOnce() -> T,
) {
    if entries.back().is_none_or(|(at_ms, _)| now_ms - at_ms >= step_ms) {
        entries.drain(..(entries.len() + 1).saturating_sub(len_max));
        entries.push_back((now_ms, value()));
    }
}

fn per_day(before: u64, after: u64, elapsed_ms: i64) -> Option<f64> {
    (elapsed_ms >= HOUR_MS).then(|| (after as f64 - before as f64) * DAY_MS as f64 / elapsed_ms as f64)
}

//! Looks up the next messages of groups, and the keys of hot partitions, in the logs that this broker leads.

use std::time::Duration;

use diagnostics::{HotKey, Lookup};
use host::threads::uptime;
use protocol::messages::LogPosition;
use storage::NextMessage;

use super::by_size;
use crate::Broker;
use crate::node::long_work::run_blocking;
use crate::partitions::tier::LAG_DOWNLOADS_MAX;

/// The limit for the lookups on disk of a sample. The merge estimates the other lags.
const DISK_LOOKUPS_MAX: usize = 1_000;
/// The limit for the time of all lookups, so that a slow disk does not make this broker look silent.
const TIME_MAX: Duration = Duration::from_millis(200);
/// A lookup can decompress a batch, so it counts as this many entries.
const LOOKUP_ENTRIES: usize = 100;

/// Returns a result for each position. If the limits do not suffice, the first positions win.
pub(super) fn at(broker: &Broker, positions: &[LogPosition]) -> Vec<Lookup> {
    let deadline = uptime() + TIME_MAX;
    let mut lookups = vec![Lookup::Skipped; positions.len()];
    let mut on_disk = Vec::new();

    by_size(positions.len().saturating_mul(LOOKUP_ENTRIES), || {
        for (position, lookup) in positions.iter().zip(&mut lookups).take_while(|_| uptime() < deadline) {
            let Some(led) = broker.partitions.served.get(position.topic_id, position.partition) else { continue };
            // The tail in memory can begin below the local log, which then refuses to read there.
            let is_in_tier = position.offset < led.log.local_log_start_offset();
            if !is_in_tier && !led.log.is_cold(position.offset) {
                *lookup = lookup_of(led.log.next_message(position.offset));
            } else if on_disk.len() < DISK_LOOKUPS_MAX {
                on_disk.push((led, position.offset, lookup));
            }
        }
    });

    if !on_disk.is_empty() && !broker.node.health.has_hanging_disk.get() {
        let in_time = on_disk.into_iter().take_while(|_| uptime() < deadline);
        let mut downloads = LAG_DOWNLOADS_MAX;
        run_blocking(|| {
            for (led, offset, lookup) in in_time {
                *lookup = lookup_of(broker.partitions.reader().next_message(&led, offset, &mut downloads))
            }
        });
    }
    lookups
}

/// Returns the most frequent key before each position.
pub(super) fn hot_keys(broker: &Broker, positions: &[LogPosition]) -> Vec<Option<HotKey>> {
    if broker.node.health.has_hanging_disk.get() {
        return vec![None; positions.len()];
    }
    let deadline = uptime() + TIME_MAX;
    let count = |position: &LogPosition| {
        let led = broker.partitions.served.get(position.topic_id, position.partition)?;
        if uptime() >= deadline {
            return None;
        }
        HotKey::of(led.log.keys_before(position.offset, HotKey::COUNTED_MAX).into_iter())
    };
    by_size(positions.len().saturating_mul(LOOKUP_ENTRIES * HotKey::COUNTED_MAX), || {
        positions.iter().map(count).collect()
    })
}

fn lookup_of(next: Option<NextMessage>) -> Lookup {
    match next {
        Some(NextMessage::At { timestamp, offset }) => Lookup::Message { timestamp, offset, open_producer: None },
        Some(NextMessage::Unstable { timestamp, offset, producer_id }) => {
            Lookup::Message { timestamp, offset, open_producer: Some(producer_id) }
        }
        Some(NextMessage::Absent) => Lookup::NoMessage,
        None => Lookup::Skipped,
    }
}

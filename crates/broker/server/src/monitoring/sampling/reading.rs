//! Reads the counters, offsets and disks of this broker. Takes no writer's lock and reads no file.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use diagnostics::{
    Condition, Counters, DiskReading, DiskState, LARGEST_TOPICS, LogExtent, LogReading, Process, ReadSource, Reading,
    Retention, TierExtent, TopicReading, WitnessDisk,
};
use host::Clock;
use protocol::ApiKey;
use storage::Log;

use super::{by_size, groups, waits};
use crate::Broker;
use crate::log_dirs::directories::ConfiguredDirectory;
use crate::monitoring::checklist;
use crate::node::internal_topics::METADATA;
use crate::partitions::Partition;

/// The time at which a broker's counters began.
pub(crate) struct Start {
    wall_ms: i64,
    monotonic: Duration,
}

impl Start {
    pub(crate) fn now(clock: &dyn Clock) -> Start {
        Start { wall_ms: clock.now_ms(), monotonic: clock.monotonic() }
    }
}

pub(super) async fn take(broker: &Arc<Broker>) -> Reading {
    // The groups come first, so that no committed offset is newer than its high watermark.
    let (groups, is_loading_groups) = groups::read(broker).await;
    let uptime = broker.node.host.clock.monotonic().saturating_sub(broker.monitoring.start.monotonic);
    let logs = broker.log_dirs.directories.online().map(|opened| opened.dir.log_count()).sum();
    let (topics, disks) = by_size(logs, || read_logs(broker));
    let drops = broker.coordinators.deliveries.dead_letters.drops.lock().recent(broker.node.host.clock.now_ms());

    Reading {
        process: Process {
            started_ms: broker.monitoring.start.wall_ms,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            connections: broker.meters.connections().map(|open| u64::try_from(open).unwrap_or(0)).sum(),
            shortage: broker.meters.shortages.recent(broker.node.host.clock.monotonic()).pop(),
            full_tables: broker.security.client_state.full_tables(),
        },
        uptime_ms: uptime.as_millis().try_into().unwrap_or(u64::MAX),
        produce_latency: produce_latency(broker),
        disks,
        topics,
        groups,
        is_loading_groups,
        delays: broker.meters.readers.delays(broker.node.host.clock.monotonic().as_secs()),
        witness: witness_disk(broker),
        drops,
        waits: waits::read(broker),
        condition: Condition {
            failed_checks: checklist::failed_by(&broker.node.config()),
            has_hanging_disk: broker.node.health.has_hanging_disk.get(),
            is_isolated: broker.node.health.is_isolated.get(),
            is_recovering_controller: broker.node.is_recovering_controller(),
            is_observing_controller: broker.node.is_observing_controller(),
            leads_on_full_disk: leads_on_full_disk(broker),
            faults: [
                broker.partitions.faults(),
                broker.coordinators.deliveries.faults(broker.node.id),
                crate::lookups::faults(&broker.lookups),
            ]
            .concat(),
            tier_error: tier_error(broker),
            point: crate::points::status(&broker.points),
            refusing_listeners: broker.security.logins.refusing_listeners(&broker.node.quorum.image().image).to_vec(),
            has_versioned_store: broker.node.tier_store.is_versioned(),
            awaited_tables: broker.coordinators.tables.awaited(),
            old_views: crate::lookups::old_views(&broker.lookups),
        },
    }
}

/// Returns `None` unless this node is a witness whose disk works.
pub(crate) fn witness_disk(broker: &Broker) -> Option<WitnessDisk> {
    if !broker.node.is_witness() || broker.node.health.has_hanging_disk.get() {
        return None;
    }

    let opened = broker.log_dirs.directories.online().next()?;
    let logs = opened.dir.logs().into_iter().filter(|log| &*log.id().topic != METADATA);
    let is_full = opened.is_full() || broker.partitions.replicas.is_full_witness();
    Some(WitnessDisk {
        partitions: opened.partition_count() as u64,
        stored_bytes: logs.map(|log| log.size_bytes()).sum(),
        room_bytes: if is_full { 0 } else { opened.dir.witness_room_bytes().ok()? },
    })
}

/// Returns a recent error of tiered storage, or the error that has stopped a leader's uploads.
pub(crate) fn tier_error(broker: &Broker) -> Option<String> {
    let tier = &broker.partitions.tier;
    let unusable = broker.node.missing_tier_store().or(broker.node.tier_store.rounds.get().err());
    let unusable = unusable.map(|error| error.to_string());
    unusable.or_else(|| tier.last_error(&broker.node)).or_else(|| tier.status().into_iter().find_map(|led| led.error))
}

fn leads_on_full_disk(broker: &Broker) -> bool {
    let leads_in = |dir| broker.partitions.served.all().iter().any(|own| own.leads && Arc::ptr_eq(&own.log_dir, dir));
    broker.log_dirs.directories.online().any(|opened| opened.is_full() && leads_in(&opened.dir))
}

/// Returns the number of groups, offsets and members.
pub(super) fn group_entries(reading: &Reading) -> usize {
    reading.groups.iter().map(groups::entries).sum()
}

/// The last bucket has no bound, and continues the series of the others.
fn produce_latency(broker: &Broker) -> Vec<(u64, u64)> {
    let bounds = || meter::Scale::DURATION.bounds();
    let meter = broker.meters.used_apis().find(|(key, _)| *key == ApiKey::PRODUCE);
    let counts = meter.map(|(_, meter)| meter.total.read().counts).unwrap_or_default();
    bounds().chain(bounds().last().map(|last| last * 2)).zip(counts.into_iter().chain(std::iter::repeat(0))).collect()
}

fn read_logs(broker: &Broker) -> (Vec<TopicReading>, Vec<DiskReading>) {
    let directories = broker.log_dirs.directories.all();
    let log_dirs: Vec<_> = directories.iter().map(|directory| directory.online().map(|opened| &opened.dir)).collect();
    let mut disks: Vec<_> = directories.iter().map(|directory| read_disk(broker, directory)).collect();
    let mut topics = Vec::new();
    let now_seconds = broker.node.host.clock.monotonic().as_secs();
    let published = broker.node.published();
    let uptime_ms = broker.node.host.clock.uptime_ms();
    let uploads = broker.partitions.tier.status().into_iter();
    let waiting =
        BTreeMap::from_iter(uploads.filter_map(|it| Some(((it.topic_id, it.partition), it.waiting_since_ms?))));

    for id in broker.partitions.served.topic_ids() {
        let replicas = broker.partitions.served.of_topic(id);
        let mut logs = Vec::with_capacity(replicas.iter().filter(|replica| replica.leads).count());
        for replica in &replicas {
            let size_bytes = replica.log.size_bytes();
            let disk = log_dirs.iter().position(|dir| dir.is_some_and(|dir| Arc::ptr_eq(dir, &replica.log_dir)));
            if let Some(disk) = disk.map(|index| &mut disks[index]) {
                disk.partitions += 1;
                match disk.largest_topics.last_mut() {
                    Some((last, bytes)) if *last == id => *bytes += size_bytes,
                    _ => disk.largest_topics.push((id, size_bytes)),
                }
            }
            if replica.leads {
                let waiting_since_ms = waiting.get(&(id, replica.log.id().partition)).copied();
                let lag_ms = broker.partitions.tier.backup_lag_ms(&published.image, replica, uptime_ms);
                logs.push(read_log(replica, size_bytes, waiting_since_ms, lag_ms, now_seconds));
            }
        }
        if !logs.is_empty() {
            topics.push(TopicReading { id, retention: retention(&replicas), logs });
        }
    }

    for disk in &mut disks {
        disk.largest_topics.sort_unstable_by_key(|(_, bytes)| Reverse(*bytes));
        disk.largest_topics.truncate(LARGEST_TOPICS);
    }
    (topics, disks)
}

/// Estimates the local bytes from an offset on. The exact figure would need the index file.
fn bytes_from(log: &Log, size_bytes: u64, offset: i64) -> u64 {
    let end = log.log_end_offset();
    let share = (end - offset) as f64 / (end - log.local_log_start_offset()).max(1) as f64;
    (size_bytes as f64 * share.clamp(0.0, 1.0)) as u64
}

fn read_log(
    led: &Partition,
    local_bytes: u64,
    waiting_since_ms: Option<i64>,
    backup_lag_ms: Option<i64>,
    now_seconds: u64,
) -> LogReading {
    let tiered = led.tier().map(|tier| (tier.pointer.bytes.unsigned_abs(), tier.pointer.end));
    let log = &led.log;
    let counts = led.counts();
    let (memory_offset, in_memory_since_ms) = log.memory_start();
    let reads = led.meter.reads_so_far().map(|reads| reads.recent(now_seconds)).unwrap_or_default();

    LogReading {
        partition: log.id().partition,
        extent: LogExtent {
            first_offset: led.log_start_offset(),
            next_offset: log.high_watermark(),
            size_bytes: tiered.map_or(local_bytes, |(bytes, end)| bytes + bytes_from(log, local_bytes, end)),
            tier: tiered.map(|(tiered_bytes, _)| TierExtent { local_bytes, tiered_bytes, waiting_since_ms }),
            backup_lag_ms,
            last_append_ms: log.last_append_ms(),
            in_memory_since_ms,
        },
        memory_offset,
        read_source: ReadSource::slowest(reads.tail_bytes, reads.page_cache_bytes, reads.disk_bytes),
        counters: Counters {
            messages: counts.records_in,
            produced_bytes: counts.bytes_in,
            consumed_bytes: counts.bytes_out,
        },
    }
}

fn retention(replicas: &[Arc<Partition>]) -> Retention {
    let config = replicas[0].log.config();
    let rules = &config.retention;
    let (ms, bytes) = if rules.delete { (rules.ms, rules.bytes) } else { (None, None) };

    // Retention deletes from the start of a log, so the first message holds all later ones.
    let held_until_ms = |led: &Arc<Partition>| {
        let start = led.log_start_offset();
        led.log.arrival(start..start + 1).held_until_ms(ms.filter(|_| rules.counts_arrival)?)
    };
    let with_messages = replicas.iter().filter(|it| it.leads && it.log_start_offset() < it.log.high_watermark());
    Retention {
        ms,
        bytes,
        compacted: config.compacted,
        held_until_ms: with_messages.map(held_until_ms).min().flatten(),
    }
}

fn read_disk(broker: &Broker, directory: &ConfiguredDirectory) -> DiskReading {
    let path = directory.absolute_path().display().to_string();
    let Some(opened) = directory.online() else {
        let opened = broker.log_dirs.directories.opened().find(|opened| Some(opened.id) == directory.id);
        let failure = opened.and_then(|opened| opened.dir.failure());
        let error = failure.map_or_else(|| "the broker could not open it".to_owned(), |failure| failure.to_string());
        let partitions = opened.map_or(0, |opened| opened.dir.log_count()).try_into().unwrap_or(u32::MAX);
        return DiskReading {
            path,
            state: DiskState::Failed { error, since_ms: None },
            partitions,
            ..DiskReading::default()
        };
    };
    let state = if opened.is_full() { DiskState::Full } else { DiskState::Online };
    let space = if broker.node.health.has_hanging_disk.get() { None } else { opened.dir.space().ok() };
    let space = space.map(|space| (space.total_bytes, space.usable_bytes));
    DiskReading { path, state, space, ..DiskReading::default() }
}

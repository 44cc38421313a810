//! Metrics of the journals and memory tails, by log directory.

use std::sync::Arc;

use storage::{LogDir, LogDirUsage};

use super::family::{Family, Value};

/// A metric of a log directory: name, help text and value.
type DirectoryMetric = (&'static str, &'static str, fn(&LogDirUsage) -> Value);

const DIRECTORY_METRICS: [DirectoryMetric; 5] = [
    ("yeoul_journal_used_bytes", "Journal bytes that are not yet flushed to segment files", |usage| {
        Value::whole(usage.journal_used)
    }),
    ("yeoul_journal_capacity_bytes", "Size of the journal", |usage| Value::whole(usage.journal_capacity)),
    (
        "yeoul_journal_queued_bytes",
        "Bytes of records that wait to be written to the journal or to segment files",
        |usage| Value::whole(usage.journal_queued),
    ),
    ("yeoul_tail_used_bytes", "Memory used by the newest records", |usage| Value::whole(usage.tail_used)),
    ("yeoul_tail_max_bytes", "Limit of the memory for the newest records", |usage| Value::whole(usage.tail_max)),
];

/// Returns the metrics by log directory.
pub(super) fn of_directories(log_dirs: &[Arc<LogDir>]) -> Vec<Family> {
    let usages: Vec<(String, LogDirUsage)> =
        log_dirs.iter().map(|dir| (dir.path().display().to_string(), dir.usage())).collect();
    let label = |path: &String| vec![("logDirectory", path.clone())];
    let gauges = DIRECTORY_METRICS.iter().map(|(name, help, of)| {
        let mut family = Family::gauge(name, help);
        for (path, usage) in usages.iter() {
            family.add(label(path), of(usage));
        }
        family
    });

    let mut stalls =
        Family::counter("yeoul_journal_stalls", "Times that appends waited while the disk made no progress for 10 s");
    for (path, usage) in usages.iter() {
        stalls.add(label(path), Value::Counter(usage.journal_stalls));
    }

    let mut writes = Family::histogram(
        "kafka_log_logflushstats_logflushrateandtimems",
        "Time for a write that producers wait for, including the flush",
    );
    for (path, usage) in &usages {
        writes.add(label(path), Value::millis(usage.journal_writes.clone()));
    }

    let failing = log_dirs.iter().filter(|dir| dir.failure().is_some()).count();
    let offline = Family::gauge(
        "kafka_log_logmanager_offlinelogdirectorycount",
        "Log directories that are offline because of a disk error",
    );
    gauges.chain([stalls, writes, offline.with(Vec::new(), Value::whole(failing))]).collect()
}

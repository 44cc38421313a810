//! The result of opening a log directory.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use protocol::TopicPartition;

use crate::error::LostRecords;
use crate::log::{Conflict, LogRecovery};

/// The result of opening a log directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Whether the previous broker shut down cleanly, so that nothing was verified.
    pub clean: bool,
    /// Epoch of the previous broker, if it is known and the directory has all records that this broker acknowledged.
    pub broker_epoch: Option<i64>,
    /// Number of logs.
    pub logs: usize,
    /// Number of further logs that could not be opened. Their files are unchanged.
    pub unopened_logs: usize,
    /// Size of the batches above the recovery points, which were verified, in bytes.
    pub verified_bytes: u64,
    /// Bytes truncated from the ends of segments: zeroes and incomplete batches.
    pub truncated_bytes: u64,
    /// Whether a journal was found. Only a crash of Yeoul leaves one.
    pub had_journal: bool,
    /// Bytes read from the journal.
    pub journal_bytes: u64,
    /// Number of batches that were only in the journal.
    pub replayed_batches: u64,
    /// Size of these batches in bytes.
    pub replayed_bytes: u64,
    /// Number of log directories that were created again from the journal.
    pub recreated_logs: usize,
    /// Number of logs whose deletion was completed.
    pub deleted_logs: usize,
    /// Acknowledged records that are lost.
    pub lost_records: LostRecords,
    /// New stray directories with batches from a damaged or incomplete one on, so that their logs could not
    /// keep them. On a full disk, the batches stay in the directory of their partition.
    pub saved_dirs: Vec<PathBuf>,
    /// Duration of the start.
    pub took: Duration,
}

impl RecoveryReport {
    /// Returns whether a broker ran here and crashed. Returns `false` if the directory was only formatted.
    #[must_use]
    pub fn follows_a_crash(&self) -> bool {
        let has_traces = self.had_journal || self.verified_bytes + self.truncated_bytes > 0;
        !self.clean && self.logs > 0 && has_traces
    }

    pub(crate) fn add(&mut self, partition: &TopicPartition, log: &LogRecovery) {
        for conflict in &log.conflicts {
            let (lost, offsets) = match conflict {
                Conflict::Replaced(offsets) => (&mut self.lost_records.replaced, offsets),
                Conflict::Missing(offsets) => (&mut self.lost_records.missing, offsets),
            };
            lost.add(partition.clone(), offsets.clone());
        }

        self.logs += 1;
        self.verified_bytes += log.verified_bytes;
        self.truncated_bytes += log.truncated_bytes;
        self.replayed_batches += log.replayed_batches;
        self.replayed_bytes += log.replayed_bytes;
    }
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let logs = format!("{} {}", self.logs, if self.logs == 1 { "log" } else { "logs" });
        let batches = if self.replayed_batches == 1 { "batch" } else { "batches" };
        let took = self.took.as_millis();

        let saved: Vec<String> = self.saved_dirs.iter().map(|dir| dir.display().to_string()).collect();
        let work: Vec<String> = [
            (self.verified_bytes, format!("{} bytes verified", self.verified_bytes)),
            (self.truncated_bytes, format!("{} bytes truncated", self.truncated_bytes)),
            (
                self.replayed_batches,
                format!(
                    "{} {batches} ({} bytes) replayed from the journal",
                    self.replayed_batches, self.replayed_bytes
                ),
            ),
            (saved.len() as u64, format!("batches saved in {}", saved.join(" and "))),
        ]
        .into_iter()
        .filter_map(|(count, text)| (count > 0).then_some(text))
        .collect();

        match (self.clean, self.logs) {
            (true, _) => write!(f, "opened {logs} after a clean shutdown in {took} ms"),
            (false, 0) => write!(f, "opened a log directory without partitions in {took} ms"),
            _ if work.is_empty() => write!(f, "recovered {logs} in {took} ms"),
            _ => write!(f, "recovered {logs} in {took} ms: {}", work.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_omits_work_that_was_not_necessary() {
        let mut report = RecoveryReport::default();
        assert_eq!(report.to_string(), "opened a log directory without partitions in 0 ms");
        report.logs = 2;
        assert_eq!(report.to_string(), "recovered 2 logs in 0 ms");
        report.truncated_bytes = 5;
        report.replayed_batches = 1;
        report.replayed_bytes = 70;
        assert_eq!(
            report.to_string(),
            "recovered 2 logs in 0 ms: 5 bytes truncated, 1 batch (70 bytes) replayed from the journal"
        );
    }
}

//! Names of files and directories. `docs/reference/files.md` says what the loss of each of Yeoul's own files means.

/// Name of the metadata log's directory.
pub const METADATA_DIR: &str = "__cluster_metadata-0";
/// Name of the journal's folder in a log directory. It exists while a broker runs, and after a crash.
pub const JOURNAL_DIR: &str = "yeoul.journal";
/// The journal's entries, in its folder.
pub(crate) const JOURNAL_RING: &str = "ring";
/// The epoch of the broker's registration, in the journal's folder.
pub(crate) const BROKER_EPOCH: &str = "broker-epoch";
/// The id with which the process registers, in the journal's folder.
pub(crate) const INCARNATION_ID: &str = "incarnation-id";
/// The space that a log directory frees when its disk is full.
pub(crate) const RESERVE: &str = "yeoul.reserve";
/// Marks the log directory of a witness.
pub(crate) const WITNESS: &str = "yeoul.witness";
/// An empty file that exists from a takeover until the next start without the flag.
pub const TAKEN_OVER: &str = "yeoul.taken-over";
/// Marks the metadata log of a recovering voter. Apache Kafka ignores it.
pub const RECOVERING_VOTER: &str = "yeoul.blank";
/// Keeps Apache Kafka from opening the metadata log before its recovery.
pub(crate) const METADATA_GUARD: &str = "run-yeoul-storage-recover.log";
/// The producers of the older records that a replica lacks.
pub(crate) const PRODUCER_HISTORY: &str = "history.seed";
/// When the records with old timestamps have arrived. Apache Kafka ignores it.
pub(crate) const ARRIVALS: &str = "yeoul.arrivals";
/// The snapshot of the index for lookups. Apache Kafka ignores it.
pub(crate) const KEYS: &str = "yeoul.keys";
/// That file while it is written.
pub(crate) const UNFINISHED_KEYS: &str = "yeoul.keys.tmp";
/// Marks the copy of a move between log directories while it has all records. Apache Kafka ignores it.
pub(crate) const FINISHED_COPY: &str = "yeoul.copied";
/// Marks a log until it has loaded and flushed its backup.
pub(crate) const BACKUP_LOADING: &str = "backup.loading";
/// The producer state of a log with this empty file can come from a damaged header.
pub const DAMAGED_PRODUCERS: &str = "producers.damaged";
/// A log with this file lacks acknowledged records, so no start opens it.
/// The file has the batches that the journal held.
pub(crate) const INCOMPLETE: &str = "incomplete.log.saved";
/// Marks a stray directory with quarantined records.
pub(crate) const QUARANTINE_NOTE: &str = "yeoul.cut";

/// Suffix of a log file.
pub const LOG: &str = ".log";
/// Suffix of an offset index.
pub const OFFSET_INDEX: &str = ".index";
/// Suffix of a time index.
pub const TIME_INDEX: &str = ".timeindex";
/// Suffix of an index of aborted transactions.
pub const TRANSACTION_INDEX: &str = ".txnindex";
/// Suffix of the checksum file, which shows that such an index is complete.
pub const INDEX_CHECKSUM: &str = ".txnproof";
/// The suffixes of all files of a segment. The log file is first.
pub const SEGMENT_FILES: [&str; 5] = [LOG, OFFSET_INDEX, TIME_INDEX, TRANSACTION_INDEX, INDEX_CHECKSUM];
/// Suffix of a producer snapshot.
pub const PRODUCER_SNAPSHOT: &str = ".snapshot";
/// Suffix of the producer snapshot with which a log has started from the tier. Apache Kafka ignores it.
pub const BASE_PRODUCER_SNAPSHOT: &str = ".seed";
/// Suffix of an empty file: the segment that ends at its offset may not be flushed. Apache Kafka ignores it.
pub const UNFLUSHED: &str = ".unflushed";
/// Suffix of a mark: the segments below its offset are being deleted. Apache Kafka ignores it.
pub const DELETION_MARK: &str = ".deletion";
/// Suffix of a snapshot of the metadata log.
pub const CHECKPOINT: &str = ".checkpoint";
/// Additional suffix of an incomplete file that compaction writes.
pub const CLEANED: &str = ".cleaned";
/// Additional suffix of a complete file that will replace others.
pub const SWAP: &str = ".swap";
/// Additional suffix of an incomplete file that will replace the one without the suffix.
pub const TEMPORARY: &str = ".tmp";
/// Additional suffix of a file that will be removed.
pub const DELETED: &str = ".deleted";
/// Suffix of a partition directory that will be removed.
pub(crate) const DELETED_DIR: &str = "-delete";
/// Suffix of the note of a deletion. Apache Kafka takes it for a deleted log.
pub(crate) const PENDING_DELETION_DIR: &str = "-pending-delete";
/// Suffix of a stray partition directory. The broker removes it only if it has a [`QUARANTINE_NOTE`].
pub(crate) const STRAY_DIR: &str = "-stray";
/// Suffix of an empty file: a check has found damage in the segment, so the next start checks it again.
/// Apache Kafka ignores it.
pub const DAMAGED: &str = ".damaged";
/// Suffix of a file with batches that recovery could not keep in the log. Apache Kafka ignores it.
pub const SAVED: &str = ".log.saved";

/// Returns the file name for an offset: twenty digits and the suffix.
pub fn of_offset(offset: i64, suffix: &str) -> String {
    format!("{offset:020}{suffix}")
}

/// Returns the offset in a file name with this suffix, or `None` for other files.
pub fn offset_in(name: &str, suffix: &str) -> Option<i64> {
    let digits = name.strip_suffix(suffix)?;
    if digits.len() != 20 || !all_digits(digits) {
        return None;
    }
    digits.parse().ok()
}

/// Returns the name of a metadata snapshot that contains all records below `end_offset`.
/// `epoch` is the leader epoch of the last record.
pub fn of_snapshot(end_offset: i64, epoch: i32) -> String {
    format!("{end_offset:020}-{epoch:010}{CHECKPOINT}")
}

/// Returns the end offset, exclusive, and the epoch in the name of a metadata snapshot, or `None` for other files.
pub fn snapshot_in(name: &str) -> Option<(i64, i32)> {
    let (offset, epoch) = name.strip_suffix(CHECKPOINT)?.split_once('-')?;
    if offset.len() != 20 || epoch.len() != 10 || !all_digits(offset) || !all_digits(epoch) {
        return None;
    }
    Some((offset.parse().ok()?, epoch.parse().ok()?))
}

/// Returns the name of a partition's directory.
pub fn of_partition(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}

/// Returns topic and partition in a directory name, or `None` for other directories, such as those of deleted
/// partitions.
pub fn partition_in(name: &str) -> Option<(&str, i32)> {
    let (topic, partition) = name.rsplit_once('-')?;
    // Reject `t-00`, which Kafka never writes, so that it is not mistaken for `t-0`.
    if topic.is_empty() || !all_digits(partition) || (partition.len() > 1 && partition.starts_with('0')) {
        return None;
    }
    Some((topic, partition.parse().ok()?))
}

fn all_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether a directory belongs to a deleted log.
pub(crate) fn is_deleted_dir(name: &str) -> bool {
    name.ends_with(DELETED_DIR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_can_be_parsed() {
        assert_eq!(of_offset(15, LOG), "00000000000000000015.log");
        assert_eq!(offset_in("00000000000000000015.log", LOG), Some(15));
        assert_eq!(of_snapshot(143, 2), "00000000000000000143-0000000002.checkpoint");
        assert_eq!(snapshot_in("00000000000000000143-0000000002.checkpoint"), Some((143, 2)));
        assert_eq!(partition_in(&of_partition("a-b", 7)), Some(("a-b", 7)));
    }

    #[test]
    fn other_names_are_ignored() {
        for name in
            ["15.log", "00000000000000000015.log.deleted", "+0000000000000000015.log", "99999999999999999999.log"]
        {
            assert_eq!(offset_in(name, LOG), None, "{name}");
        }
        for name in ["bootstrap.checkpoint", "00000000000000000143-0000000002.checkpoint.part", "x-y.checkpoint"] {
            assert_eq!(snapshot_in(name), None, "{name}");
        }
        for name in ["topic", "-0", "topic-", "topic-+1", "topic-00", "a-0.0123456789abcdef-delete", "t-99999999999"] {
            assert_eq!(partition_in(name), None, "{name}");
        }
    }
}

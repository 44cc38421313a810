//! A topic that has grown keeps the tombstones that hide a value in another partition, and only those.

use std::sync::Arc;

use host::sim::SimDisk;
use protocol::compression::Compression;
use protocol::records::BatchBuilder;
use storage::{CompactionRules, LiveKeys, LogConfig};

use crate::compaction_support::*;
use crate::support::{NOW_MS, id};

/// Returns the keys whose tombstones remain in partition 0, with keys that are complete up to this time.
fn tombstones(complete_ms: Option<i64>) -> Vec<String> {
    let running = RunningLog::open(&SimDisk::new(), 1, NOW_MS, settings());
    let compaction =
        CompactionRules { delete_retention_ms: 0, keys_settle_ms: Some(NOW_MS + 1), ..compacted().compaction };
    running.log.update_config(LogConfig { compaction, ..compacted() });

    let keys = Arc::new(LiveKeys::new(&[7; 16]));
    let batch = || BatchBuilder::new(0, Compression::None);
    let value = |key: &str| batch().append(NOW_MS, Some(key.as_bytes()), Some(b"x"), &[]).build();
    let deletion = batch().append(NOW_MS, Some(b"gone"), None, &[]).build();
    let may_abort = batch().producer(1, 0, 0).transactional().append(NOW_MS, Some(b"moved"), None, &[]).build();
    keys.add(0, &value("stayed")).expect("the batches are valid");
    keys.add(1, &[value("moved"), value("gone"), deletion, may_abort].concat()).expect("the batches are valid");
    if let Some(complete_ms) = complete_ms {
        keys.set_complete(complete_ms);
        running.cleaner.set_live_keys([(id("t", 0).topic_id, keys)]);
    }

    let mut appended = Keys::default();
    running.append(&mut appended, Compression::None, &["gone", "moved", "new", "stayed"].map(|key| (key.into(), None)));
    for _ in 0..4 {
        running.append(&mut appended, Compression::None, &[("filler".into(), Some("x".repeat(1_500)))]);
        running.dir.checkpoint().expect("the disk works");
        running.clean_all();
    }
    read_records(&running.log).into_iter().filter(|(_, _, value)| value.is_none()).map(|(_, key, _)| key).collect()
}

#[sim::test]
fn only_the_tombstone_of_a_key_with_a_value_in_another_partition_stays() {
    assert_eq!(tombstones(Some(NOW_MS)), ["moved"]);
}

#[sim::test]
fn all_tombstones_stay_while_the_keys_of_the_other_partitions_are_unknown() {
    assert_eq!([None, Some(NOW_MS - 1)].map(|complete_ms| tombstones(complete_ms).len()), [4, 4]);
}

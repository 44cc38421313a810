//! The timestamp of a consumer's next message, from which monitoring derives the lag in time.

use std::sync::Arc;

use bytes::Bytes;
use host::sim::SimDisk;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, end_txn_marker};
use storage::{AppendInfo, Log, NextMessage, Origin};

use crate::support::*;

const OLD_MS: i64 = NOW_MS - 100_000;

fn append(log: &Arc<Log>, batch: Bytes) {
    let appended = log.append(batch, AppendInfo { origin: Origin::Coordinator, ..info() }).expect("the disk works");
    appended.pending.wait().expect("the disk works");
}

/// Appends a message for each age and a marker.
fn append_transaction(log: &Arc<Log>, producer_id: i64, after_old_ms: &[i64]) {
    let builder = BatchBuilder::new(0, Compression::None).producer(producer_id, 0, 0).transactional();
    let with_record = |builder: BatchBuilder, ms: &i64| builder.append(OLD_MS + ms, None, Some(b"value"), &[]);
    append(log, after_old_ms.iter().fold(builder, with_record).build());
    append(log, end_txn_marker(NOW_MS - 1, producer_id, 0, true, 0));
}

#[sim::test]
fn the_next_message_is_never_a_marker_in_memory_or_on_disk() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.create_log(&id("t", 0), small_segments()).unwrap();
    log.become_leader(info().leader_epoch).unwrap();
    assert_eq!(log.last_append_ms(), None);
    append_transaction(&log, 1, &[0, 30_000]);
    append_transaction(&log, 2, &[60_000]);
    let at = |offset, ms| Some(NextMessage::At { timestamp: OLD_MS + ms, offset });
    let expected = [
        at(0, 0),
        at(1, 30_000),
        at(3, 60_000),
        at(3, 60_000),
        Some(NextMessage::Absent),
        Some(NextMessage::Absent),
        None,
    ];
    let found = |log: &Log| [0, 1, 2, 3, 4, 5, 6].map(|offset| log.next_message(offset));
    assert_eq!((found(&log), log.last_append_ms()), (expected, Some(info().now_ms)));
    dir.close().unwrap();
    drop((log, dir));

    let (dir, _) = open(&disk, 2).unwrap();
    let log = dir.logs().pop().unwrap();
    log.become_leader(info().leader_epoch).unwrap();
    assert_eq!((found(&log), log.last_append_ms()), (expected, Some(NOW_MS - 1)));
    assert_eq!(log.memory_start(), (5, None));
}

#[sim::test]
fn a_consumer_before_a_marker_waits_for_the_open_transaction_behind_it() {
    let (dir, _) = open(&SimDisk::new(), 1).unwrap();
    let log = dir.create_log(&id("t", 0), small_segments()).unwrap();
    log.become_leader(info().leader_epoch).unwrap();
    append_transaction(&log, 1, &[0]);
    let builder = BatchBuilder::new(0, Compression::None).producer(2, 0, 0).transactional();
    append(&log, builder.append(OLD_MS, Some(b"key"), None, &[]).build());
    assert_eq!(log.next_message(1), Some(NextMessage::Unstable { timestamp: OLD_MS, offset: 2, producer_id: 2 }));
}

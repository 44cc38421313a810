//! Segments with messages in formats 0 and 1, which Apache Kafka wrote before version 0.11.

use std::path::Path;

use host::sim::SimDisk;
use host::{Disk, OpenMode};
use protocol::TopicPartition;
use protocol::compression::Compression;
use protocol::records::{BatchHeader, records};
use storage::OffsetSpec;

use crate::compaction_support::*;
use crate::support::{DIR, NOW_MS, id, read_all};

/// Messages of each kind, at offsets 0 to 15.
const SEGMENT: &[u8] =
    include_bytes!("../../../../../base/protocol/tests/fixtures/old-formats/00000000000000000000.log");
const END: i64 = 16;
const FIRST_MS: i64 = 1_500_000_000_000;

/// Creates a disk with this segment, as after a clean shutdown.
fn disk() -> SimDisk {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    running.append(&mut Keys::default(), Compression::None, &vec![("k".to_owned(), None); END as usize]);
    running.dir.close().expect("the disk works");
    drop(running);
    let dir = Path::new(DIR).join("t-0");
    for entry in disk.list(&dir).expect("the partition has a directory") {
        if entry.name.starts_with('0') || entry.name == storage::files::leader_epochs::NAME {
            disk.remove_file(&dir.join(entry.name)).expect("the file exists");
        }
    }
    let log = disk.open(&dir.join("00000000000000000000.log"), OpenMode::ReadWrite).expect("the disk works");
    log.write_all_at(SEGMENT, 0).expect("the disk works");
    log.sync_data().expect("the disk works");
    disk.sync_dir(&dir).expect("the disk works");
    disk
}

/// Returns key, offset and value of all records in the fixture.
fn rows() -> Vec<(i64, String, Value)> {
    let row = |offset, key: &str, value: Option<&str>| (offset, key.to_owned(), value.map(str::to_owned));
    let mut rows = vec![row(0, "k1", Some("old"))];
    for (first, count) in [(1, 3), (4, 2)] {
        rows.extend((0..count).map(|index| row(first + index, &format!("k{index}"), Some("packed"))));
    }
    rows.push(row(6, "k1", Some("older")));
    for (first, count) in [(7, 3), (10, 2), (12, 2)] {
        rows.extend((0..count).map(|index| row(first + index, &format!("k{index}"), Some("packed"))));
    }
    rows.extend([row(14, "k2", None), row(15, "k1", Some("new"))]);
    rows
}

#[sim::test]
fn old_messages_are_returned_unchanged_and_new_records_can_follow() {
    let disk = disk();
    for seed in 2..5 {
        let running = RunningLog::open(&disk, seed, NOW_MS, settings());
        let stored: Vec<u8> = read_all(&running.log, 0).into_iter().flat_map(|(_, batch)| batch).collect();
        assert!(stored.starts_with(SEGMENT));
        assert_eq!(read_records(&running.log)[..END as usize], rows());
        assert_eq!(running.log.log_end_offset(), END + seed as i64 - 2);
        let row = ("k9".to_owned(), Some("newest".to_owned()));
        running.append(&mut Keys::default(), Compression::None, &[row]);
        // First a clean shutdown, then a kill.
        if seed == 2 {
            running.dir.close().expect("the disk works");
        }
    }
}

#[sim::test]
fn an_old_message_is_found_by_its_timestamp() {
    let running = RunningLog::open(&disk(), 2, NOW_MS, settings());
    let at = |ms| {
        let found = running.log.offset_for_timestamp(OffsetSpec::Timestamp(FIRST_MS + ms)).expect("it exists");
        found.map(|found| (found.offset, found.timestamp - FIRST_MS))
    };
    assert_eq!(
        [0, 7, 8, 10, 999, 1_000].map(at),
        [Some((6, 6)), Some((7, 7)), Some((8, 8)), Some((10, 999)), Some((10, 999)), None]
    );
}

#[sim::test]
fn compaction_converts_old_messages_to_the_current_format() {
    let running = RunningLog::open(&disk(), 2, NOW_MS, settings());
    let mut keys = Keys { appended: rows() };
    for number in 0..60 {
        running.append(&mut keys, Compression::None, &[("k1".to_owned(), Some(format!("{number:060}")))]);
    }
    running.dir.checkpoint().expect("the disk works");
    let cleaned = running.clean_all();
    assert!(cleaned.iter().all(|cleaned| cleaned.unreadable.is_none()), "{cleaned:?}");
    keys.check(&running.log, "after compaction");
    let read = read_all(&running.log, 0);
    assert!(read.iter().all(|(_, batch)| !BatchHeader::parse(batch).expect("a batch").is_legacy()));
    let first = records(&read[0].1, 1 << 20).expect("records").next().expect("one").expect("a record");
    assert_eq!((first.offset, first.timestamp), (12, FIRST_MS + 12));
}

#[sim::test]
fn a_copy_of_old_messages_has_the_same_offsets() {
    let running = RunningLog::open(&disk(), 2, NOW_MS, settings());
    let copies = SimDisk::new();
    let other = RunningLog::open(&copies, 3, NOW_MS, settings());
    let mut offset = 0;
    let copy = &other.log;
    while let Some(records) = running.log.read_acknowledged(offset).expect("it exists") {
        let pending = copy.append_copy(&records, &[]).expect("the append succeeds");
        pending.wait().expect("the disk works");
        offset = copy.log_end_offset();
    }
    assert_eq!(read_records(copy), rows());
    drop(other);
    let again = RunningLog::open(&copies, 4, NOW_MS, settings());
    let log = again.dir.log(&TopicPartition::new("t", 0)).expect("it exists");
    assert_eq!((log.local_log_start_offset(), log.id()), (0, &id("t", 0)));
    assert_eq!(read_records(&log), rows());
}

#[sim::test]
fn old_messages_are_exported_unchanged() {
    let running = RunningLog::open(&disk(), 2, NOW_MS, settings());
    let export = |offsets| super::exports::export(&running.log, offsets).unwrap().0;
    assert_eq!([export(0..4), export(4..END)].concat(), SEGMENT);
}

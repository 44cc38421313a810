//! Opens, uses and closes log directories, on a simulated disk and on a real one.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use host::sim::{SeededRandom, SimDisk};
use host::{Disk, Host};
use protocol::ErrorCode;
use protocol::Uuid;
use protocol::compression::Compression;
use protocol::records::BatchBuilder;
use storage::{
    AppendError, Log, LogConfig, LogDir, LogDirOptions, OffsetSpec, ReadError, ReadLimit, ReadRequest, SliceData,
    TopicIdPartition,
};

use crate::support::*;

#[sim::test]
fn appended_batches_can_be_read_from_memory_and_after_a_clean_shutdown() {
    let disk = SimDisk::new();
    let (dir, report) = open(&disk, 1).unwrap();
    assert_eq!(report.logs, 0);
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    for number in 0..100 {
        let appended = log.append(batch(number, 2, 200), info()).unwrap();
        assert_eq!((appended.base_offset, appended.last_offset), (2 * number as i64, 2 * number as i64 + 1));
        appended.pending.wait().unwrap();
    }
    assert_eq!((log.log_end_offset(), log.high_watermark(), log.latest_epoch()), (200, 200, Some(3)));
    let before = read_all(&log, 0);
    assert_eq!(before.len(), 100);
    let size = log.size_bytes();
    dir.close().unwrap();
    assert!(!disk.exists(&Path::new(DIR).join("yeoul.journal")));
    drop((dir, log));

    let (dir, report) = open(&disk, 2).unwrap();
    assert!(report.clean && report.verified_bytes == 0 && report.replayed_batches == 0, "{report:?}");
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    assert_eq!((log.log_end_offset(), log.high_watermark(), log.size_bytes()), (200, 200, size));
    assert_eq!(read_all(&log, 0), before);
    assert_eq!(read_all(&log, 133)[0].0, 132);
    assert!(log.is_cold(0));
    assert_eq!(log.append(batch(100, 1, 10), info()).unwrap().base_offset, 200);
}

#[sim::test]
fn a_directory_that_was_only_formatted_does_not_count_as_crashed() {
    let disk = SimDisk::new();
    // The state after formatting: a log without segments, and no clean shutdown file.
    disk.create_dir_all(&Path::new(DIR).join("__cluster_metadata-0")).unwrap();
    let (dir, report) = open(&disk, 1).unwrap();
    assert_eq!((report.logs, report.clean, report.follows_a_crash()), (1, false, false));
    disk.kill();
    drop(dir);
    let (dir, report) = open(&disk, 2).unwrap();
    assert!(report.follows_a_crash(), "{report:?}");
    dir.close().unwrap();
    drop(dir);
    assert!(!open(&disk, 3).unwrap().1.follows_a_crash());
}

#[sim::test]
fn the_log_size_counts_no_batch_twice_while_it_is_destaged() {
    let (dir, _) = open(&SimDisk::new(), 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let batch_bytes = batch(0, 1, 200).len() as u64;
    let begun = Arc::new(AtomicUsize::new(0));
    let same_log = log.clone();
    let counter = begun.clone();
    let append_all = move || {
        for number in 0..3000 {
            counter.fetch_add(1, Ordering::SeqCst);
            same_log.append(batch(number, 1, 200), info()).unwrap().pending.wait().unwrap();
        }
    };
    let producer = host::threads::spawn("producer", append_all).unwrap();
    while log.log_end_offset() < 3000 {
        let least = log.log_end_offset() as u64;
        let size = log.size_bytes();
        let most = begun.load(Ordering::SeqCst) as u64;
        assert!((least..=most).contains(&(size / batch_bytes)), "{size} bytes of {least} to {most} batches");
    }
    producer.join().unwrap();
}

#[sim::test]
fn the_journal_restores_acknowledged_batches_after_a_kill() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let logs: Vec<_> = (0..3).map(|p| dir.lead_log(&id("t", p), small_segments()).unwrap()).collect();
    let append = |number: usize| logs[number % 3].append(batch(number as u64, 1, 300), info()).unwrap().pending;
    let appends: Vec<_> = (0..300).map(append).collect();
    for pending in appends {
        pending.wait().unwrap();
    }
    let before: Vec<_> = logs.iter().map(|log| read_all(log, 0)).collect();
    disk.kill();
    drop((dir, logs));
    for round in 0..2 {
        let (dir, report) = open(&disk, 2 + round).unwrap();
        assert!(!report.clean && report.logs == 3, "{report:?}");
        for (partition, before) in before.iter().enumerate() {
            let log = dir.log(&id("t", partition as i32).topic_partition()).unwrap();
            assert_eq!(read_all(&log, 0), *before);
            assert_eq!(log.latest_epoch(), Some(3));
        }
        disk.kill();
    }
}

#[sim::test]
fn watchers_are_called_when_the_high_watermark_changes_until_they_are_dropped() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let other = dir.lead_log(&id("t", 1), small_segments()).unwrap();
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let watch = log.watch(Arc::new(move || {
        counted.fetch_add(1, Ordering::SeqCst);
    }));
    // The second write starts after the watchers of the first one were called.
    let settle = |log: &Arc<storage::Log>| {
        for _ in 0..2 {
            let pending = log.append(batch(0, 1, 10), info()).unwrap().pending;
            pending.wait().unwrap();
        }
    };
    settle(&other);
    assert_eq!(calls.load(Ordering::SeqCst), 0);
    settle(&log);
    settle(&other);
    assert_eq!(calls.load(Ordering::SeqCst), 2);
    drop(watch);
    settle(&log);
    assert_eq!(calls.load(Ordering::SeqCst), 2);
}

#[sim::test]
fn invalid_batches_are_rejected_with_kafkas_error_codes() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let config = LogConfig { batch_bytes_max: 500, compacted: true, ..small_segments() };
    let log = dir.lead_log(&id("t", 0), config).unwrap();
    let code = |bytes| log.append(bytes, info()).unwrap_err().code();
    assert_eq!(code(batch(0, 1, 600)), ErrorCode::MessageTooLarge);
    assert_eq!(code(batch(0, 1, 10)), ErrorCode::InvalidRecord);
    let mut torn = batch(0, 1, 10).to_vec();
    torn[70] ^= 1;
    assert_eq!(code(torn.into()), ErrorCode::CorruptMessage);
    assert_eq!(code(bytes::Bytes::new()), ErrorCode::InvalidRecord);
    assert_eq!(log.log_end_offset(), 0);
    let read = log.read(ReadRequest { offset: 1, max_bytes: 1, min_one_batch: true, up_to: ReadLimit::LogEnd });
    assert!(matches!(read, Err(ReadError::OffsetOutOfRange { .. })));
}

#[sim::test]
fn duplicate_batches_are_recognized_even_after_a_kill() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let produce = |sequence| {
        BatchBuilder::new(0, Compression::None).producer(9, 0, sequence).append(NOW_MS, None, Some(b"x"), &[]).build()
    };
    for sequence in 0..10 {
        log.append(produce(sequence), info()).unwrap();
    }
    let again = log.append(produce(7), info()).unwrap();
    assert!(again.duplicate && again.base_offset == 7);
    again.pending.wait().unwrap();
    dir.checkpoint().unwrap();
    disk.kill();
    drop((dir, log));
    let (dir, _) = open(&disk, 2).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    assert!(log.append(produce(9), info()).unwrap().duplicate);
    assert_eq!(log.append(produce(11), info()).unwrap_err().code(), ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(log.append(produce(10), info()).unwrap().base_offset, 10);
    dir.close().unwrap();
    drop((dir, log));
    let (dir, _) = open(&disk, 3).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    assert!(log.append(produce(10), info()).unwrap().duplicate);
}

#[sim::test]
fn a_producer_can_continue_although_the_newest_snapshot_is_damaged_or_missing() {
    for (is_missing, batches) in [(false, 60), (true, 60), (false, 5)] {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, 1).unwrap();
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        let produce = |sequence| {
            let batch = BatchBuilder::new(0, Compression::None).producer(9, 0, sequence);
            batch.append(NOW_MS, None, Some(&[7; 500]), &[]).build()
        };
        for sequence in 0..batches {
            log.append(produce(sequence), info()).unwrap();
        }
        dir.close().unwrap();
        let names = disk.list(log.dir()).unwrap().into_iter().map(|entry| entry.name);
        let mut snapshots: Vec<_> = names.filter(|name| name.ends_with(".snapshot")).collect();
        snapshots.sort();
        assert_eq!(snapshots.len() > 1, batches > 5, "{snapshots:?}");
        let newest = log.dir().join(snapshots.pop().unwrap());
        if is_missing {
            disk.remove_file(&newest).unwrap()
        } else {
            disk.flip_bit(&newest, 70).unwrap()
        }
        drop((dir, log));
        let (dir, _) = open(&disk, 2).unwrap();
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        assert!(log.append(produce(batches - 1), info()).unwrap().duplicate);
        assert_eq!(log.append(produce(batches), info()).unwrap().base_offset, i64::from(batches));
    }
}

#[sim::test]
fn deleted_and_truncated_records_do_not_return() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let deleted = dir.lead_log(&id("deleted", 0), small_segments()).unwrap();
    let cut = dir.lead_log(&id("cut", 0), small_segments()).unwrap();
    for number in 0..60 {
        deleted.append(batch(number, 1, 200), info()).unwrap();
        cut.append(batch(number, 1, 200), info()).unwrap();
    }
    dir.checkpoint().unwrap();
    for number in 60..80 {
        cut.append(batch(number, 1, 200), info()).unwrap();
    }
    assert!(dir.delete_log(&id("deleted", 0).topic_partition()).unwrap());
    truncate(&cut, 33).unwrap();
    let appended = cut.append(batch(1_000, 1, 200), info()).unwrap();
    assert_eq!(appended.base_offset, 33);
    appended.pending.wait().unwrap();
    let before = read_all(&cut, 0);
    assert!(matches!(deleted.append(batch(0, 1, 1), info()), Err(AppendError::Storage(_))));
    disk.kill();
    drop((dir, deleted, cut));
    for seed in 2..4 {
        let (dir, _) = open(&disk, seed).unwrap();
        assert!(dir.log(&id("deleted", 0).topic_partition()).is_none());
        assert_eq!(read_all(&dir.log(&id("cut", 0).topic_partition()).unwrap(), 0), before);
        disk.kill();
    }
}

#[sim::test]
fn a_log_that_was_truncated_in_the_journal_is_complete_after_a_crash() {
    // Each append can be a separate write of the journal.
    // All of them fit without a checkpoint, so that no batch is in the segments.
    let open = |disk, seed| {
        let options = LogDirOptions { journal_bytes_min: 8 << 20, ..journal_options() };
        LogDir::open(host(disk, seed), Path::new(DIR), options)
    };
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    append_and_wait(&log, 0..20);
    truncate(&log, 10).unwrap();
    let last = log.append(batch(1_000, 1, 100), info()).unwrap();
    assert_eq!(last.base_offset, 10);
    last.pending.wait().unwrap();
    let before = read_all(&log, 0);
    assert_eq!((before.len(), log.recovery_point()), (11, 0));
    disk.kill();
    drop((dir, log));
    let (dir, _) = open(&disk, 2).unwrap();
    assert_eq!(read_all(&dir.log(&id("t", 0).topic_partition()).unwrap(), 0), before);
}

/// Appends batches of one record, and waits until they are on disk.
fn append_and_wait(log: &Arc<Log>, numbers: std::ops::Range<u64>) {
    for number in numbers {
        let appended = log.append(batch(number, 1, 200), info()).expect("the disk works");
        appended.pending.wait().expect("the disk works");
    }
}

#[sim::test]
fn a_log_that_was_created_again_has_its_own_start_offset_after_a_crash() {
    for crash_in_between in [false, true] {
        let disk = SimDisk::new();
        let (mut dir, _) = open(&disk, 1).unwrap();
        let former = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        append_and_wait(&former, 0..20);
        let deleted = former.delete_records(5).unwrap().expect("the log starts earlier");
        dir.journal().wait_durable(deleted).unwrap();
        dir.checkpoint().unwrap();
        assert!(dir.delete_log(&id("t", 0).topic_partition()).unwrap());
        if crash_in_between {
            disk.kill();
            drop((dir, former));
            (dir, _) = open(&disk, 2).unwrap();
        }
        let again = TopicIdPartition::new("t", Uuid([77; 16]), 0);
        let log = dir.lead_log(&again, small_segments()).unwrap();
        append_and_wait(&log, 100..110);
        let before = read_all(&log, 0);
        assert_eq!(before.len(), 10);
        disk.kill();
        drop((dir, log));
        let (dir, _) = open(&disk, 3).unwrap();
        let log = dir.log(&again.topic_partition()).unwrap();
        assert_eq!(log.local_log_start_offset(), 0);
        assert_eq!(read_all(&log, 0), before);
    }
}

#[sim::test]
fn apache_kafka_cannot_open_the_metadata_log_until_the_journal_is_removed() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let guard = Path::new(DIR).join("__cluster_metadata-0/run-yeoul-storage-recover.log");
    assert!(!disk.exists(&guard));
    dir.lead_log(&id("__cluster_metadata", 0), small_segments()).unwrap();
    assert!(disk.exists(&guard));
    dir.close().unwrap();
    assert!(!disk.exists(&guard));
}

#[sim::test]
fn the_ring_is_reused_and_does_not_exceed_its_limit() {
    let disk = SimDisk::new();
    let options = LogDirOptions { journal_bytes_max: 4 * 1024 * 1024, ..small_options() };
    let (dir, _) = LogDir::open(host(&disk, 1), Path::new(DIR), options).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let mut numbers = 0..;
    let mut appended = 0;
    while appended < 10 * 1024 * 1024 {
        let bytes = batch(numbers.next().unwrap(), 1, 4_000);
        appended += bytes.len();
        match log.append(bytes, info()) {
            Ok(appended) => appended.pending.wait().unwrap(),
            Err(error) => panic!("{error}"),
        }
    }
    let len = disk.open(&Path::new(DIR).join("yeoul.journal/ring"), host::OpenMode::Read).unwrap().len().unwrap();
    assert!(len <= 4 * 1024 * 1024 + 8192, "{len}");
    assert_eq!(read_all(&log, 0).len() as i64, log.log_end_offset());
}

#[sim::test]
fn a_batch_that_is_larger_than_a_frame_is_split_in_the_journal() {
    let disk = SimDisk::new();
    let options = LogDirOptions { journal_bytes_min: 8 << 20, ..journal_options() };
    let config = LogConfig { batch_bytes_max: 4 << 20, segment_bytes: 8 << 20, ..LogConfig::default() };
    let large = batch(1, 1, 3 << 20);
    {
        let (dir, _) = LogDir::open(host(&disk, 1), Path::new(DIR), options.clone()).unwrap();
        let log = dir.lead_log(&id("t", 0), config.clone()).unwrap();
        let appended = log.append(large.clone(), info()).unwrap();
        appended.pending.wait().unwrap();
        disk.lose_power(&SeededRandom::new(3));
    }
    let (dir, report) = LogDir::open(host(&disk, 2), Path::new(DIR), options).unwrap();
    assert_eq!(report.replayed_batches, 1, "{report:?}");
    let log = dir.lead_log(&id("t", 0), config).unwrap();
    assert_eq!(content(&read_all(&log, 0)[0].1), content(&large));
}

#[sim::test]
fn offsets_are_found_by_timestamp_in_segments_and_in_memory() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let timed = |timestamp: i64| {
        BatchBuilder::new(0, Compression::None).append(NOW_MS + timestamp, None, Some(&[1; 300]), &[]).build()
    };
    for timestamp in 0..100 {
        log.append(timed(timestamp * 10), info()).unwrap();
    }
    dir.checkpoint().unwrap();
    for timestamp in 100..110 {
        log.append(timed(timestamp * 10), info()).unwrap();
    }
    let find = |spec| log.offset_for_timestamp(spec).unwrap().map(|found| found.offset);
    assert_eq!(find(OffsetSpec::Timestamp(NOW_MS + 555)), Some(56));
    assert_eq!(find(OffsetSpec::Timestamp(NOW_MS + 1_050)), Some(105));
    assert_eq!(find(OffsetSpec::Timestamp(NOW_MS + 2_000)), None);
    assert_eq!(find(OffsetSpec::MaxTimestamp), Some(109));
    assert_eq!((find(OffsetSpec::Earliest), find(OffsetSpec::LatestTiered)), (Some(0), None));
}

#[sim::test]
fn a_second_broker_cannot_lock_the_directory() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    assert!(matches!(open(&disk, 2), Err(storage::StorageError::Locked(_))));
    drop(dir);
    assert!(open(&disk, 3).is_ok());
}

#[test]
fn a_log_directory_works_on_a_real_disk() {
    let temporary = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
    let open = || LogDir::open(Host::real(), temporary.path(), LogDirOptions::default()).unwrap();
    let config = LogConfig { segment_bytes: 3 << 20, ..LogConfig::default() };
    let before = {
        let (dir, _) = open();
        let log = dir.lead_log(&id("t", 0), config.clone()).unwrap();
        let append = |number| log.append(batch(number, 1, 50_000), info()).unwrap().pending;
        let appends: Vec<_> = (0..200).map(append).collect();
        appends[199].wait().unwrap();
        read_all(&log, 0)
    };
    let (dir, report) = open();
    assert!(!report.clean);
    let log = dir.lead_log(&id("t", 0), config.clone()).unwrap();
    assert_eq!(read_all(&log, 0), before);
    dir.close().unwrap();
    drop((dir, log));
    let (dir, report) = open();
    assert!(report.clean);
    let log = dir.lead_log(&id("t", 0), config).unwrap();
    assert_eq!(read_all(&log, 0), before);
    let request = ReadRequest { offset: 0, max_bytes: 1 << 20, min_one_batch: true, up_to: ReadLimit::HighWatermark };
    assert!(matches!(log.read(request).unwrap().data, SliceData::File { .. }));
}

#[sim::test]
fn a_metadata_log_that_kafka_formatted_gets_its_reserved_topic_id() {
    let disk = SimDisk::new();
    let partition = Path::new(DIR).join("__cluster_metadata-0");
    disk.create_dir_all(&partition).unwrap();
    let (dir, _) = open(&disk, 1).unwrap();
    let id = storage::TopicIdPartition::new("__cluster_metadata", protocol::Uuid::METADATA_TOPIC_ID, 0);
    let log = dir.lead_log(&id, small_segments()).unwrap();
    assert_eq!(log.id(), &id);
    log.append(batch(1, 1, 10), info()).unwrap();
    dir.close().unwrap();
    let text = storage::files::load_whole(&disk, &partition.join("partition.metadata")).unwrap();
    assert_eq!(text.as_deref(), Some(&b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"[..]));
}

#[sim::test]
fn a_checkpoint_of_hundreds_of_logs_evicts_the_quiet_logs() {
    for (count, evicts) in [(5, false), (600, true)] {
        let options = LogDirOptions { checkpoint_interval: std::time::Duration::from_secs(3600), ..Default::default() };
        let (dir, _) = storage::LogDir::open(host(&SimDisk::new(), 1), Path::new(DIR), options).unwrap();
        let logs: Vec<_> =
            (0..count).map(|number| dir.lead_log(&id("t", number), Default::default()).unwrap()).collect();
        let sizes = std::iter::once(20_000).chain(std::iter::repeat(10));
        let appends = logs.iter().zip(sizes).map(|(log, size)| log.append(batch(0, 1, size), info()).unwrap());
        for appended in appends.collect::<Vec<_>>() {
            appended.pending.wait().unwrap();
        }
        dir.checkpoint().unwrap();
        assert!(!logs[0].is_cold(0));
        assert!(logs[1..].iter().all(|log| log.is_cold(0) == evicts && read_all(log, 0).len() == 1));
    }
}

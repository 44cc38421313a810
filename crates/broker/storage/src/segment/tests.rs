use std::fs;
use std::path::Path;

use bytes::Bytes;
use host::RealDisk;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, Batches};
use tempfile::TempDir;

use super::*;
use crate::files::transaction_index::AbortedTransaction;
use crate::files::{offset_index, time_index};

const INTERVAL: u32 = 4096;
const CAP: usize = 1 << 24;
const KAFKA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/stopped/plain-0");

struct Bench {
    dir: TempDir,
    partition_dir: Arc<PartitionDir>,
}

impl Bench {
    fn new() -> Bench {
        let dir = TempDir::new().expect("a temporary directory");
        let partition_dir = PartitionDir::without_topic(Arc::new(RealDisk::DURABLE), dir.path().to_owned());
        Bench { dir, partition_dir }
    }

    /// Copies Kafka's segment with this base offset.
    fn kafka(base_offset: i64) -> Bench {
        let bench = Bench::new();
        for suffix in [names::LOG, names::OFFSET_INDEX, names::TIME_INDEX] {
            let name = names::of_offset(base_offset, suffix);
            fs::copy(Path::new(KAFKA).join(&name), bench.dir.path().join(&name)).expect("a fixture");
        }
        bench
    }

    fn bytes(&self, base_offset: i64, suffix: &str) -> Vec<u8> {
        fs::read(self.partition_dir.file(base_offset, suffix)).expect("a file of the segment")
    }

    fn open(&self, base_offset: i64) -> Segment {
        Segment::open(self.partition_dir.clone(), base_offset, 0, INTERVAL).expect("a segment")
    }

    fn recover(&self, base_offset: i64, on_disk: impl Into<OnDisk<'static>>) -> (Segment, SegmentRecovery) {
        Segment::recover(self.partition_dir.clone(), base_offset, 0, on_disk, INTERVAL, &mut |_, _| {})
            .expect("a segment")
    }
}

/// Creates `count` batches of three records, each with about `bytes` bytes.
fn batches(base_offset: i64, count: i64, bytes: usize) -> Vec<Bytes> {
    let batch = |n: i64| {
        let mut builder = BatchBuilder::new(base_offset + n * 3, Compression::None).leader_epoch(4);
        for r in 0..3 {
            builder.push(1_000 + n * 10 + r, None, Some(&vec![7; bytes / 3]), &[]);
        }
        builder.build()
    };
    (0..count).map(batch).collect()
}

fn fill(segment: &Segment, batches: &[Bytes]) {
    let file = segment.log_file().expect("a log file");
    for batch in batches {
        let header = BatchHeader::parse(batch).expect("a batch");
        let position = segment.append(&header, INTERVAL);
        file.write_all_at(batch, position).expect("the disk works");
    }
}

/// Returns the base offsets of the batches in a range of the file.
fn offsets(segment: &Segment, range: Option<SegmentRange>) -> Vec<i64> {
    let Some(range) = range else { return Vec::new() };
    let bytes = segment.read(range.position, range.len).expect("a range within the file");
    Batches::new(&bytes).map(|batch| batch.expect("whole batches").0.base_offset).collect()
}

#[test]
fn appends_and_recovery_create_the_same_indexes_as_kafka() {
    for base_offset in [0, 15, 75] {
        let kafka = Bench::kafka(base_offset);
        let log = Bytes::from(kafka.bytes(base_offset, names::LOG));
        let ours = Bench::new();
        let segment = Segment::create(ours.partition_dir.clone(), base_offset, 0).unwrap();
        let whole: Vec<_> = Batches::new(&log).map(|batch| log.slice_ref(batch.unwrap().1)).collect();
        fill(&segment, &whole);
        segment.seal().unwrap();
        let (recovered, report) = kafka.recover(base_offset, 0);
        assert_eq!((report.batches, report.truncated_bytes), (whole.len() as u64, 0));
        recovered.seal().unwrap();
        for suffix in [names::LOG, names::OFFSET_INDEX, names::TIME_INDEX] {
            let theirs = fs::read(Path::new(KAFKA).join(names::of_offset(base_offset, suffix))).unwrap();
            assert_eq!(ours.bytes(base_offset, suffix), theirs, "{base_offset}{suffix} by appending");
            assert_eq!(kafka.bytes(base_offset, suffix), theirs, "{base_offset}{suffix} by recovery");
        }
    }
}

#[test]
fn a_segment_of_kafka_can_be_read() {
    let bench = Bench::kafka(15);
    let len = bench.bytes(15, names::LOG).len() as u64;
    let sealed = Segment::sealed(bench.partition_dir.clone(), 15, len, 30);
    for segment in [bench.open(15), sealed] {
        assert_eq!((segment.next_offset(), segment.size()), (30, len));
        for offset in 15..30 {
            let located = segment.locate(offset, len).unwrap().unwrap();
            assert_eq!(located.header.base_offset, offset - offset % 3, "offset {offset}");
        }
        assert_eq!(segment.locate(30, len).unwrap(), None);
        assert_eq!(offsets(&segment, segment.range(0, CAP, true, i64::MAX).unwrap()), [15, 18, 21, 24, 27]);
        let max = TimestampOffset { timestamp: 1_790_000_008_002, offset: 26 };
        assert_eq!(segment.max_timestamp().unwrap(), Some(max));
    }
}

#[test]
fn a_range_contains_whole_batches_within_its_limits() {
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 100, 0).unwrap();
    let all = batches(100, 40, 900);
    let size = all[0].len();
    fill(&segment, &all);
    segment.flush_indexes(false).unwrap();
    fill(&segment, &batches(220, 40, 900));
    let end = i64::MAX;
    let bases = |first: i64, count: i64| (0..count).map(|n| first + n * 3).collect::<Vec<_>>();
    let got =
        |offset, max_bytes, min_one, end| offsets(&segment, segment.range(offset, max_bytes, min_one, end).unwrap());
    assert_eq!(got(101, 2 * size, true, end), bases(100, 2));
    assert_eq!(got(101, 2 * size - 1, true, end), bases(100, 1));
    assert_eq!(got(130, size, false, end), bases(130, 1));
    assert_eq!(got(130, size - 1, false, end), bases(0, 0));
    assert_eq!(got(130, 0, true, end), bases(130, 1));
    assert_eq!(got(130, 30 * size + 5, true, end), bases(130, 30));
    assert_eq!(got(130, CAP, true, end), bases(130, 70));
    assert_eq!(got(130, CAP, true, 136), bases(130, 2));
    assert_eq!(got(130, CAP, true, 130), bases(0, 0));
    assert_eq!(got(340, CAP, true, end), bases(0, 0));
}

#[test]
fn a_range_reports_the_end_of_its_own_batches_while_the_segment_grows() {
    sim::Schedule::run(1, 2, || {
        let bench = Bench::new();
        let all = batches(0, 100, 30);
        let segment = Arc::new(Segment::create(bench.partition_dir.clone(), 0, 0).unwrap());
        segment.log_file().unwrap().write_all_at(&all.concat(), 0).unwrap();
        let growing = segment.clone();
        let writer = host::threads::spawn("writer", move || fill(&growing, &all)).unwrap();
        while segment.next_offset() < 300 {
            let range = segment.range(0, CAP, true, i64::MAX).unwrap();
            assert_eq!(range.map(|range| range.end_offset), offsets(&segment, range).last().map(|last| last + 3));
        }
        writer.join().unwrap();
    });
}

#[test]
fn records_are_found_by_timestamp_in_files_and_in_memory() {
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &batches(0, 60, 900));
    let find = |timestamp, from| {
        let found = segment.find_timestamp(timestamp, from, segment.size(), CAP).unwrap();
        found.map(|found| (found.timestamp, found.offset, found.leader_epoch))
    };
    for flushed in [false, true] {
        assert_eq!(find(0, 0), Some((1_000, 0, 4)), "flushed: {flushed}");
        assert_eq!(find(1_301, 0), Some((1_301, 91, 4)));
        assert_eq!(find(1_303, 0), Some((1_310, 93, 4)));
        assert_eq!(find(1_301, 100), Some((1_331, 100, 4)));
        assert_eq!(find(1_593, 0), None);
        segment.seal().unwrap();
    }
    for timestamp in 1_000..1_600 {
        let n = (timestamp - 1_000) / 10;
        let r = (timestamp - 1_000) % 10;
        let offset = if r < 3 { n * 3 + r } else { n * 3 + 3 };
        assert_eq!(find(timestamp, 0).map(|found| found.1), (offset < 180).then_some(offset), "{timestamp}");
    }
}

#[test]
fn a_torn_file_is_truncated_after_the_last_valid_batch() {
    let all = batches(0, 12, 900);
    let whole = all.concat();
    let size = all[0].len();
    for len in (0..whole.len()).step_by(37).chain(whole.len() - 3 * size..=whole.len()) {
        let bench = Bench::new();
        fs::write(bench.partition_dir.file(0, names::LOG), &whole[..len]).unwrap();
        let (segment, report) = bench.recover(0, 0);
        let good = len / size;
        assert_eq!((report.batches, report.truncated_bytes), (good as u64, (len % size) as u64));
        assert_eq!((segment.next_offset(), segment.size()), (good as i64 * 3, (good * size) as u64));
        assert_eq!(bench.bytes(0, names::LOG).len(), good * size);
        assert_eq!(report.fault.is_some(), len % size != 0);
    }
}

#[test]
fn reserved_space_is_truncated_but_not_counted() {
    let whole = batches(0, 4, 900).concat();
    let torn = [&[0xa5; 100][..], &[0; 5_000]].concat();
    for (rest, flushed_below, truncated_bytes) in
        [(vec![0; 100_000], 12, 0), (vec![0; 5_000], 15, 5_000), (torn, 12, 5_100)]
    {
        let bench = Bench::new();
        fs::write(bench.partition_dir.file(0, names::LOG), [&whole[..], &rest].concat()).unwrap();
        let (segment, report) = bench.recover(0, OnDisk { trusted_below: 0, flushed_below, ..OnDisk::from(0) });
        assert_eq!((segment.next_offset(), report.truncated_bytes), (12, truncated_bytes));
        assert_eq!(bench.bytes(0, names::LOG), whole);
    }
}

#[test]
fn only_batches_above_the_recovery_point_are_verified() {
    let all = batches(0, 30, 900);
    let whole = all.concat();
    for bad in [3, 20, 29] {
        let bench = Bench::new();
        let mut bytes = whole.clone();
        // A single flipped bit would be repaired.
        bytes[bad * all[0].len() + 100] ^= 3;
        fs::write(bench.partition_dir.file(0, names::LOG), &bytes).unwrap();
        let (segment, report) = bench.recover(0, 30);
        let good = if bad < 10 { 30 } else { bad };
        assert_eq!(segment.next_offset(), good as i64 * 3, "batch {bad}");
        assert_eq!(report.batches, good as u64 - 10);
    }
}

#[test]
fn a_damaged_batch_that_was_flushed_is_kept_with_all_later_batches() {
    let all = batches(0, 30, 900);
    let size = all[0].len();
    let on_disk = OnDisk { trusted_below: 9, flushed_below: 60, ..OnDisk::from(0) };
    for (bad, byte, good) in [(5, 100, 30), (19, 100, 30), (20, 100, 20), (29, 100, 29), (5, 8, 5), (5, 16, 5)] {
        let bench = Bench::new();
        let mut bytes = all.concat();
        // Byte 8 is part of the batch length, and byte 16 is the format.
        // If they are damaged, the next batch cannot be found.
        bytes[bad * size + byte] ^= 1;
        // Flip a second bit, because a single one would be repaired.
        bytes[bad * size + 200] ^= 1;
        fs::write(bench.partition_dir.file(0, names::LOG), &bytes).unwrap();
        let (segment, report) = bench.recover(0, on_disk);
        assert_eq!(segment.next_offset(), good * 3, "byte {byte} of batch {bad}");
        assert_eq!(report.damaged_batches, u64::from(good == 30), "byte {byte} of batch {bad}");
        assert_eq!(bench.bytes(0, names::LOG).len(), good as usize * size);
    }
}

#[test]
fn a_torn_time_index_entry_is_detected_with_the_log() {
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &batches(0, 100, 2_000));
    segment.flush_indexes(true).unwrap();
    let whole = bench.bytes(0, names::TIME_INDEX);
    // The new timestamp was written, but not the whole offset, so the entry still looks valid.
    let last = time_index::decode_prefix(&whole).last().copied().unwrap();
    let torn = TimeEntry { timestamp: last.timestamp + 500, relative_offset: last.relative_offset };
    fs::write(segment.path(names::TIME_INDEX), [&whole[..], &torn.to_bytes()].concat()).unwrap();
    let before = segment.max_timestamp().unwrap();
    let (recovered, report) = bench.recover(0, 300);
    assert_eq!((recovered.max_timestamp().unwrap(), report.verified_bytes), (before, 0));
    recovered.flush_indexes(true).unwrap();
    assert_eq!(bench.bytes(0, names::TIME_INDEX), whole);
}

#[test]
fn recovery_creates_the_same_indexes_from_every_recovery_point() {
    let all = batches(7, 60, 900);
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 7, 0).unwrap();
    fill(&segment, &all);
    segment.flush_indexes(true).unwrap();
    let indexes = |bench: &Bench| (bench.bytes(7, names::OFFSET_INDEX), bench.bytes(7, names::TIME_INDEX));
    let before = indexes(&bench);
    assert!(offset_index::decode_prefix(&before.0).len() > 5);
    assert_eq!(time_index::decode_prefix(&before.1).len(), before.0.len() / 8);
    for recovery_point in 0..=200 {
        let (segment, report) = bench.recover(7, recovery_point);
        assert_eq!(report.truncated_bytes, 0);
        segment.flush_indexes(false).unwrap();
        assert_eq!(indexes(&bench), before, "recovery point {recovery_point}");
        assert_eq!(segment.facts().first_timestamp, Some(1_002));
    }
}

/// The skipped batches would be missing from the producer state and from the transaction index.
#[test]
fn recovery_skips_no_batch_because_of_an_index_entry_with_too_low_an_offset() {
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &batches(0, 40, 900));
    segment.flush_indexes(true).unwrap();
    let mut index = bench.bytes(0, names::OFFSET_INDEX);
    let damaged_offset = offset_index::decode_prefix(&index)[0].relative_offset + 1;
    index[8..12].copy_from_slice(&damaged_offset.to_be_bytes());
    fs::write(bench.partition_dir.file(0, names::OFFSET_INDEX), &index).unwrap();
    let recovery_point = i64::from(damaged_offset) + 3;
    let (_, report) = bench.recover(0, recovery_point);
    assert_eq!(report.batches as i64, 40 - recovery_point / 3);
}

#[test]
fn recovery_truncates_nothing_because_of_an_index_entry_that_points_into_a_record() {
    // The value looks like the first batch, followed by the start of the second one.
    let value = [&batches(0, 1, 30)[0][..], &batches(3, 1, 60_000)[0][..100]].concat();
    let last = BatchBuilder::new(21, Compression::None).leader_epoch(4).append(2_000, None, Some(&value), &[]).build();
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &[batches(0, 7, 1_500), vec![last]].concat());
    segment.flush_indexes(false).unwrap();
    let position = bench.bytes(0, names::LOG).windows(value.len()).position(|bytes| bytes == value).unwrap() as u32;
    let entry = OffsetEntry { relative_offset: 21, position }.to_bytes();
    let index = [&bench.bytes(0, names::OFFSET_INDEX)[..], &entry].concat();
    fs::write(segment.path(names::OFFSET_INDEX), index).unwrap();
    assert_eq!(bench.recover(0, 22).0.extent(), segment.extent());
}

#[test]
fn invalid_indexes_are_rebuilt() {
    let all = batches(0, 40, 900);
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &all);
    segment.seal().unwrap();
    let good_offsets = bench.bytes(0, names::OFFSET_INDEX);
    let good_times = bench.bytes(0, names::TIME_INDEX);
    let mut garbage = vec![0xa5; good_offsets.len()];
    garbage.push(1);
    for (offsets, times) in [
        (garbage.clone(), good_times.clone()),
        (good_offsets.clone(), garbage.clone()),
        (vec![0x7f; 80], vec![0xff; 120]),
        ([&good_offsets[..], &[0; 800]].concat(), [&good_times[..], &[0; 1_200]].concat()),
    ] {
        fs::write(bench.partition_dir.file(0, names::OFFSET_INDEX), &offsets).unwrap();
        fs::write(bench.partition_dir.file(0, names::TIME_INDEX), &times).unwrap();
        let (recovered, _) = bench.recover(0, 60);
        for segment in [recovered, bench.open(0)] {
            for offset in 0..120 {
                let located = segment.locate(offset, segment.size()).unwrap().unwrap();
                assert_eq!(located.header.base_offset, offset - offset % 3);
            }
            assert_eq!(segment.find_timestamp(1_300, 0, segment.size(), CAP).unwrap().unwrap().offset, 90);
            segment.seal().unwrap();
            assert_eq!(bench.bytes(0, names::OFFSET_INDEX), good_offsets);
            assert_eq!(bench.bytes(0, names::TIME_INDEX), good_times);
        }
    }
    let sealed = Segment::sealed(bench.partition_dir.clone(), 0, segment.size(), 120);
    fs::write(bench.partition_dir.file(0, names::OFFSET_INDEX), [0, 0, 0, 1, 0, 0, 0, 9]).unwrap();
    assert_eq!(sealed.locate(50, segment.size()).unwrap().unwrap().header.base_offset, 48);
    fs::remove_file(bench.partition_dir.file(0, names::OFFSET_INDEX)).unwrap();
    assert_eq!(sealed.locate(50, segment.size()).unwrap().unwrap().header.base_offset, 48);
}

#[test]
fn a_reopened_segment_continues_with_the_same_indexes() {
    let straight = Bench::new();
    let stopped = Bench::new();
    let all = batches(0, 50, 1_500);
    let segment = Segment::create(straight.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &all);
    segment.flush_indexes(false).unwrap();
    let mut segment = Segment::create(stopped.partition_dir.clone(), 0, 0).unwrap();
    for (n, batch) in all.iter().enumerate() {
        fill(&segment, std::slice::from_ref(batch));
        if n % 7 == 0 {
            segment.flush_indexes(true).unwrap();
            segment = stopped.open(0);
        }
    }
    segment.flush_indexes(false).unwrap();
    for suffix in [names::LOG, names::OFFSET_INDEX, names::TIME_INDEX] {
        assert_eq!(straight.bytes(0, suffix), stopped.bytes(0, suffix), "{suffix}");
    }
}

#[test]
fn truncation_removes_batches_and_their_index_entries() {
    let all = batches(0, 40, 900);
    for cut in [0, 1, 2, 3, 59, 60, 61, 119] {
        let bench = Bench::new();
        let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
        fill(&segment, &all[..20]);
        segment.flush_indexes(false).unwrap();
        fill(&segment, &all[20..]);
        let kept = (cut / 3) as usize;
        let removed = segment.truncate(cut, INTERVAL).unwrap();
        assert_eq!(removed, ((40 - kept) * all[0].len()) as u64);
        assert_eq!(segment.next_offset(), kept as i64 * 3);
        fill(&segment, &all[kept..]);
        segment.flush_indexes(false).unwrap();
        let fresh = Bench::new();
        let straight = Segment::create(fresh.partition_dir.clone(), 0, 0).unwrap();
        fill(&straight, &all);
        straight.flush_indexes(false).unwrap();
        for suffix in [names::LOG, names::OFFSET_INDEX, names::TIME_INDEX] {
            assert_eq!(bench.bytes(0, suffix), fresh.bytes(0, suffix), "{suffix} cut at {cut}");
        }
    }
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &all);
    assert_eq!(segment.truncate(120, INTERVAL).unwrap(), 0);
}

#[test]
fn a_truncation_that_meets_a_damaged_header_keeps_the_end_of_the_segment() {
    // The seventh batch has an index entry for offset 20, so a truncation there finds it before it reads the sixth.
    let cases =
        [("lower offset", 7, 0, 20), ("higher offset", 6, 1, 20), ("length", 9, 1, 20), ("last offset", 26, 3, 18)];
    for (damage, position, byte, cut) in cases {
        let bench = Bench::new();
        let batches = batches(0, 9, 1_500);
        let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
        fill(&segment, &batches);
        let extent = segment.extent();
        segment.log_file().unwrap().write_all_at(&[byte], 5 * batches[0].len() as u64 + position).unwrap();
        assert!(matches!(segment.truncate(cut, INTERVAL), Err(SegmentError::Corrupt { .. })), "{damage}");
        assert_eq!((segment.extent(), bench.bytes(0, names::LOG).len() as u64), (extent, extent.0), "{damage}");
    }
}

#[test]
fn aborted_transactions_survive_flushes_and_are_truncated_with_the_log() {
    let bench = Bench::new();
    let entry = |n: i64| AbortedTransaction {
        producer_id: n,
        first_offset: n * 3,
        last_offset: n * 3 + 2,
        last_stable_offset: n * 3 + 3,
    };
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &batches(0, 6, 300));
    for n in 0..6 {
        segment.append_aborted(entry(n));
        if n % 2 == 0 {
            segment.flush_indexes(true).unwrap();
        }
    }
    assert_eq!(segment.aborted().unwrap(), Some((0..6).map(entry).collect()));
    segment.truncate(9, INTERVAL).unwrap();
    assert_eq!(segment.aborted().unwrap(), Some((0..3).map(entry).collect()));
    assert_eq!(bench.recover(0, 4).0.aborted().unwrap(), None, "a truncation removes the checksum");
    segment.flush_indexes(true).unwrap();
    let (recovered, _) = bench.recover(0, 4);
    for n in 1..3 {
        recovered.append_aborted(entry(n));
    }
    assert_eq!(recovered.aborted().unwrap(), Some((0..3).map(entry).collect()));
}

#[test]
fn batches_whose_offsets_do_not_ascend_are_truncated() {
    let bench = Bench::new();
    let repeated = [&batches(10, 3, 90)[..], &batches(13, 1, 90)[..]].concat().concat();
    fs::write(bench.partition_dir.file(10, names::LOG), &repeated).unwrap();
    let (segment, report) = bench.recover(10, 0);
    assert_eq!((segment.next_offset(), report.batches), (19, 3));
    let below = Bench::new();
    fs::write(below.partition_dir.file(50, names::LOG), &repeated).unwrap();
    assert_eq!(below.recover(50, 0).0.size(), 0);
}

#[test]
fn an_incomplete_segment_needs_recovery() {
    let bench = Bench::new();
    let whole = batches(0, 3, 90).concat();
    fs::write(bench.partition_dir.file(0, names::LOG), &whole[..whole.len() - 1]).unwrap();
    let opened = Segment::open(bench.partition_dir.clone(), 0, 0, INTERVAL);
    assert!(matches!(opened, Err(SegmentError::Corrupt { .. })));
}

#[test]
fn an_idle_segment_needs_little_memory() {
    assert!(size_of::<Segment>() <= 448, "{} bytes", size_of::<Segment>());
}

#[test]
fn the_timestamp_of_a_batch_without_records_is_ignored() {
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).expect("a segment");
    let full = batches(0, 1, 30).remove(0);
    let header = BatchHeader::parse(&full).expect("a batch");
    let later = BatchHeader { base_offset: 3, max_timestamp: 9_000, ..header };
    let empty = protocol::records::empty_batch(&later);
    for batch in [&full, &empty] {
        let at = segment.append(&BatchHeader::parse(batch).expect("a batch"), INTERVAL);
        segment.log_file().expect("the file").write_all_at(batch, at).expect("the disk works");
    }
    segment.seal().expect("the disk works");
    for segment in [segment, Segment::sealed(bench.partition_dir.clone(), 0, (full.len() + empty.len()) as u64, 6)] {
        let max = segment.max_timestamp().expect("a segment").expect("a timestamp");
        assert_eq!((max.timestamp, max.offset), (1_002, 2));
    }
}

#[test]
fn a_flipped_bit_in_a_flushed_batch_is_repaired() {
    let all = batches(0, 12, 300);
    let size = all[0].len();
    let whole = all.concat();
    // Length, format, checksum, last offset delta, and records.
    for (byte, bit) in [(8, 0), (9, 6), (10, 7), (11, 1), (16, 0), (16, 1), (17, 5), (20, 0), (26, 3), (100, 2)] {
        for bad in [0, 5, 11] {
            let bench = Bench::new();
            let mut bytes = whole.clone();
            bytes[bad * size + byte] ^= 1 << bit;
            fs::write(bench.partition_dir.file(0, names::LOG), &bytes).unwrap();
            let (segment, report) = bench.recover(0, OnDisk { trusted_below: 0, flushed_below: 36, ..OnDisk::from(0) });
            assert_eq!((segment.next_offset(), report.damaged_batches), (36, 0), "bit {bit} of byte {byte}");
            assert_eq!(bench.bytes(0, names::LOG), whole, "bit {bit} of byte {byte}");
        }
    }
}

#[test]
fn opening_a_segment_repairs_a_flipped_bit_in_a_batch_length() {
    let all = batches(0, 12, 300);
    let size = all[0].len();
    let whole = all.concat();
    for (bad, byte, bit) in [(11, 10, 2), (11, 11, 0), (11, 16, 0), (3, 10, 0), (0, 11, 3)] {
        let bench = Bench::new();
        let mut bytes = whole.clone();
        bytes[bad * size + byte] ^= 1 << bit;
        fs::write(bench.partition_dir.file(0, names::LOG), &bytes).unwrap();
        assert_eq!(bench.open(0).next_offset(), 36, "bit {bit} of byte {byte}");
        assert_eq!(bench.bytes(0, names::LOG), whole, "bit {bit} of byte {byte}");
    }
}

#[test]
fn a_flipped_bit_in_an_offset_index_hides_no_record() {
    let all = batches(0, 60, 900);
    let bench = Bench::new();
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &all);
    segment.seal().unwrap();
    let size = segment.size();
    let whole = bench.bytes(0, names::OFFSET_INDEX);
    for bit in 0..whole.len() * 8 {
        let mut index = whole.clone();
        index[bit / 8] ^= 1 << (bit % 8);
        fs::write(bench.partition_dir.file(0, names::OFFSET_INDEX), &index).unwrap();
        let sealed = Segment::sealed(bench.partition_dir.clone(), 0, size, 180);
        for offset in (0..180).step_by(25) {
            let located = sealed.locate(offset, size).unwrap().expect("it exists");
            assert_eq!(located.header.base_offset, offset / 3 * 3, "bit {bit}");
            let range = sealed.range(offset, 3_000, true, 180).unwrap().expect("it exists");
            assert_eq!(range.base_offset, offset / 3 * 3, "bit {bit}");
        }
    }
}

#[test]
fn a_search_by_time_does_not_skip_a_batch_with_a_lowered_timestamp() {
    let bench = Bench::new();
    let all = batches(0, 20, 900);
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &all);
    segment.seal().unwrap();
    for damaged in [10, 19] {
        segment.log_file().unwrap().write_all_at(&[0; 8], damaged * all[0].len() as u64 + 35).unwrap();
    }
    assert!(matches!(segment.find_timestamp(1_100, 0, segment.size(), CAP), Err(SegmentError::Corrupt { .. })));
    let sealed = Segment::sealed(bench.partition_dir.clone(), 0, segment.size(), 60);
    assert!(matches!(sealed.max_timestamp(), Err(SegmentError::Corrupt { .. })));
}

#[test]
fn neither_a_search_nor_retention_trusts_a_largest_timestamp_that_was_lowered_before_a_start() {
    let bench = Bench::new();
    let all = batches(0, 20, 900);
    let segment = Segment::create(bench.partition_dir.clone(), 0, 0).unwrap();
    fill(&segment, &all);
    segment.seal().unwrap();
    assert!(bench.open(0).is_older_than(2_000, 0).unwrap());
    assert_eq!(bench.open(0).largest_timestamp().unwrap(), 1_192);
    segment.log_file().unwrap().write_all_at(&[0; 8], 19 * all[0].len() as u64 + 35).unwrap();
    let check = |started: Segment| {
        assert!(!started.is_older_than(1_100, 0).unwrap());
        assert!(matches!(started.is_older_than(1_190, 0), Err(SegmentError::Corrupt { .. })));
        assert_eq!(started.largest_timestamp().unwrap(), started.modified_ms().unwrap());
    };
    check(bench.open(0));
    check(bench.recover(0, 60).0);
    check(Segment::sealed(bench.partition_dir.clone(), 0, segment.size(), 60));
}

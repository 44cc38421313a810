//! Compares a segment with a list of its batches during random operations.

use std::sync::Arc;

use bytes::Bytes;
use host::RealDisk;
use proptest::prelude::*;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, BatchHeader};
use storage::files::names;
use storage::segment::{PartitionDir, Segment};
use tempfile::TempDir;

const INTERVAL: u32 = 1_000;
const BASE: i64 = 5;

#[derive(Clone, Debug)]
enum Step {
    Append { records: i64, gap: i64, value_bytes: usize, timestamp: i64, compression: usize },
    Flush,
    Reopen,
    Recover { below: i64 },
    Truncate { below: i64 },
}

fn step() -> impl Strategy<Value = Step> {
    let append = (1..4_i64, 0..3_i64, 0..600_usize, 0..5_000_i64, 0..5_usize).prop_map(
        |(records, gap, value_bytes, timestamp, compression)| Step::Append {
            records,
            gap,
            value_bytes,
            timestamp,
            compression,
        },
    );
    prop_oneof![
        20 => append,
        2 => Just(Step::Flush),
        1 => Just(Step::Reopen),
        1 => (0..80_i64).prop_map(|below| Step::Recover { below }),
        1 => (0..30_i64).prop_map(|below| Step::Truncate { below }),
    ]
}

struct TestSegment {
    _dir: TempDir,
    partition_dir: Arc<PartitionDir>,
    segment: Segment,
    batches: Vec<(BatchHeader, Bytes)>,
}

impl TestSegment {
    fn create() -> TestSegment {
        let dir = TempDir::new().expect("a temporary directory");
        let partition_dir = PartitionDir::without_topic(Arc::new(RealDisk::DURABLE), dir.path().to_owned());
        let segment = Segment::create(partition_dir.clone(), BASE, 0).expect("a segment");
        TestSegment { _dir: dir, partition_dir, segment, batches: Vec::new() }
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Append { records, gap, value_bytes, timestamp, compression } => {
                let base_offset = self.segment.next_offset() + gap;
                let mut builder = BatchBuilder::new(base_offset, Compression::ALL[compression]);
                let value = vec![timestamp as u8; value_bytes];
                for r in 0..records {
                    builder.push(timestamp + r, None, Some(&value), &[]);
                }
                self.append(builder.build());
            }
            Step::Flush => self.segment.flush_indexes(false).expect("the disk works"),
            Step::Reopen => {
                self.segment.seal().expect("the disk works");
                self.segment =
                    Segment::open(self.partition_dir.clone(), BASE, 0, INTERVAL).expect("a complete segment");
            }
            Step::Recover { below } => {
                let point = self.segment.next_offset() - below;
                let partition_dir = self.partition_dir.clone();
                let (segment, report) =
                    Segment::recover(partition_dir, BASE, 0, point, INTERVAL, &mut |_, _| {}).expect("a segment");
                assert_eq!(report.fault, None);
                self.segment = segment;
            }
            Step::Truncate { below } => {
                let end = self.segment.next_offset() - below;
                self.segment.truncate(end, INTERVAL).expect("the disk works");
                self.batches.retain(|(header, _)| header.last_offset() < end);
            }
        }
    }

    fn append(&mut self, batch: Bytes) {
        let header = BatchHeader::parse(&batch).expect("a batch");
        let position = self.segment.append(&header, INTERVAL);
        let file = self.segment.log_file().expect("a log file");
        file.write_all_at(&batch, position).expect("the disk works");
        self.batches.push((header, batch));
    }

    fn size(&self) -> u64 {
        self.batches.iter().map(|(_, batch)| batch.len() as u64).sum()
    }

    fn check(&self) {
        let next_offset = self.batches.last().map_or(BASE, |(header, _)| header.next_offset());
        assert_eq!((self.segment.next_offset(), self.segment.size()), (next_offset, self.size()));
        for offset in BASE - 1..=next_offset {
            self.check_locate(offset);
        }
        for timestamp in (0..5_010).step_by(97) {
            self.check_timestamp(timestamp);
        }
        let max = self.batches.iter().map(|(header, _)| header.max_timestamp).max();
        let found = self.segment.max_timestamp().expect("the disk works");
        assert_eq!(found.map(|max| max.timestamp), max);
    }

    fn check_locate(&self, offset: i64) {
        let located = self.segment.locate(offset, self.size()).expect("the disk works");
        let expected = self.batches.iter().map(|(header, _)| *header).find(|header| header.last_offset() >= offset);
        assert_eq!(located.map(|located| located.header), expected, "offset {offset}");
    }

    fn check_timestamp(&self, timestamp: i64) {
        let found = self.segment.find_timestamp(timestamp, BASE, self.size(), 1 << 20).expect("the disk works");
        let reaches = |&&(header, _): &&(BatchHeader, Bytes)| header.max_timestamp >= timestamp;
        // Records of a batch are 1 ms apart.
        let expected = self
            .batches
            .iter()
            .find(reaches)
            .map(|(header, _)| header.base_offset + (timestamp - header.base_timestamp).max(0));
        assert_eq!(found.map(|found| found.offset), expected, "timestamp {timestamp}");
    }

    fn check_range(&self, offset: i64, max_bytes: usize, min_one: bool, end_batch: usize) {
        let end_batch = end_batch.min(self.batches.len());
        let end_offset = self.batches.get(end_batch).map_or(i64::MAX, |(header, _)| header.base_offset);
        let range = self.segment.range(offset, max_bytes, min_one, end_offset).expect("the disk works");
        let mut expected = Vec::new();
        let wanted = |(header, _): &&(BatchHeader, Bytes)| header.last_offset() >= offset;
        for (_, batch) in self.batches[..end_batch].iter().filter(wanted) {
            let first = expected.is_empty() && min_one;
            if expected.len() + batch.len() > max_bytes && !first {
                break;
            }
            expected.extend_from_slice(batch);
        }
        let got = range.map(|range| self.segment.read(range.position, range.len).expect("the disk works"));
        assert_eq!(got.unwrap_or_default(), expected);
    }

    /// Recovers from `bytes`, which are damaged at position `at`, and checks the batches before that position.
    fn check_recovery(&self, bytes: &[u8], at: usize) {
        let path = self.segment.path(names::LOG);
        std::fs::write(&path, bytes).expect("the disk works");
        let mut verified = Vec::new();
        let mut on_batch = |_: &BatchHeader, batch: &[u8]| verified.extend_from_slice(batch);
        let (segment, _) =
            Segment::recover(self.partition_dir.clone(), BASE, 0, BASE, INTERVAL, &mut on_batch).expect("a segment");
        let kept = std::fs::read(&path).expect("a log file");
        assert_eq!((&verified, segment.size()), (&kept, kept.len() as u64));
        let mut start = 0;
        let mut previous_end = BASE;
        for (header, batch) in &self.batches {
            let end = start + batch.len();
            if end > at {
                break;
            }
            if kept.len() == start && is_disputed(header, previous_end, &bytes[end..]) {
                let saved_path = path.with_file_name(names::of_offset(previous_end, names::SAVED));
                let saved = std::fs::read(saved_path).expect("a saved file");
                assert_eq!(saved, &bytes[start..]);
            } else {
                assert_eq!(kept.get(start..end), Some(&bytes[start..end]));
            }
            start = end;
            previous_end = header.next_offset();
        }
    }
}

/// Returns whether a batch overlaps the next one, but would fit if the gap before it were smaller.
/// The checksum does not cover base offsets, so either batch can be the damaged one.
fn is_disputed(batch: &BatchHeader, previous_end: i64, rest: &[u8]) -> bool {
    let gap = batch.base_offset - previous_end;
    let end = batch.next_offset();
    BatchHeader::parse(rest).is_ok_and(|next| (end - gap..end).contains(&next.base_offset))
}

#[test]
fn recovery_saves_both_batches_if_either_offset_can_be_the_damaged_one() {
    let mut test = TestSegment::create();
    for (records, gap) in [(3, 1), (1, 0), (2, 0)] {
        test.apply(&Step::Append { records, gap, value_bytes: 100, timestamp: 1, compression: 0 });
    }
    let path = test.segment.path(names::LOG);
    let mut bytes = std::fs::read(&path).unwrap();
    // The base offsets 6, 9 and 10 become 6, 8 and 10. They could also have been 5, 8 and 10.
    let at = test.batches[0].1.len() + 7;
    bytes[at] ^= 1;
    test.check_recovery(&bytes, at);
    assert_eq!(std::fs::read(test.segment.path(names::SAVED)).unwrap(), bytes);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_segment_returns_the_same_batches_as_a_list(
        steps in prop::collection::vec(step(), 1..120),
        reads in prop::collection::vec((0..150_i64, 0..8_000_usize, any::<bool>(), 0..120_usize), 40),
    ) {
        let mut test = TestSegment::create();
        steps.iter().for_each(|step| test.apply(step));
        test.check();
        for (offset, max_bytes, min_one, end_batch) in reads {
            test.check_range(BASE + offset, max_bytes, min_one, end_batch);
        }
    }

    #[test]
    fn all_batches_before_the_damage_are_recovered(
        appends in prop::collection::vec(step(), 1..40),
        place in any::<prop::sample::Index>(),
        bit in 0..8_u8,
        cut in any::<bool>(),
    ) {
        let mut test = TestSegment::create();
        appends.iter().filter(|step| matches!(step, Step::Append { .. })).for_each(|step| test.apply(step));
        prop_assume!(!test.batches.is_empty());
        let path = test.segment.path(names::LOG);
        let mut bytes = std::fs::read(&path).expect("a log file");
        let at = place.index(bytes.len());
        if cut { bytes.truncate(at) } else { bytes[at] ^= 1 << bit }
        test.check_recovery(&bytes, at);
    }

    #[test]
    fn flushed_batches_below_the_recovery_point_survive_a_power_failure(
        before in prop::collection::vec(step(), 1..40),
        after in prop::collection::vec(step(), 0..40),
        lost in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 3),
    ) {
        let appends = |steps: &[Step], test: &mut TestSegment| {
            steps.iter().filter(|step| matches!(step, Step::Append { .. } | Step::Flush)).for_each(|step| test.apply(step));
        };
        let mut test = TestSegment::create();
        appends(&before, &mut test);
        test.segment.flush_indexes(true).expect("the disk works");
        let (recovery_point, size) = (test.segment.next_offset(), test.size());
        let suffixes = [names::LOG, names::OFFSET_INDEX, names::TIME_INDEX];
        let flushed = suffixes.map(|suffix| std::fs::metadata(test.segment.path(suffix)).expect("a file").len());
        appends(&after, &mut test);
        for ((suffix, flushed), (place, fill)) in suffixes.iter().zip(flushed).zip(&lost) {
            lose(&test.segment.path(suffix), flushed as usize, place, *fill);
        }
        let (segment, report) = Segment::recover(test.partition_dir.clone(), BASE, 0, recovery_point, INTERVAL, &mut |_, _| {})
            .expect("a segment");
        test.segment = segment;
        assert!(test.segment.size() >= size);
        assert_eq!(report.verified_bytes, test.segment.size() - size, "only batches above the recovery point are verified");
        let end = test.segment.next_offset();
        test.batches.retain(|(header, _)| header.next_offset() <= end);
        test.check();
    }
}

/// Keeps the flushed part of a file and some bytes after it, and then adds random bytes.
fn lose(path: &std::path::Path, flushed: usize, place: &prop::sample::Index, fill: u8) {
    let mut bytes = std::fs::read(path).expect("a file");
    bytes.truncate(flushed + place.index(bytes.len() - flushed + 1));
    bytes.extend(std::iter::repeat_n(fill, usize::from(fill) * 2));
    std::fs::write(path, bytes).expect("the disk works");
}

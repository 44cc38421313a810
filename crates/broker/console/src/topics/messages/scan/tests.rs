//! Runs scans against a model of leaders.

use proptest::prelude::*;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, empty_batch, end_txn_marker};

use super::*;

const EXTRACTION: Extraction = Extraction { bytes_max: 200, coordinator: None, unwraps_keys: true };

#[derive(Clone, Default)]
struct Log {
    batches: Vec<Bytes>,
    offsets: Range<i64>,
    stable_end: Option<i64>,
    aborted: Vec<AbortedTransaction>,
}

impl Log {
    fn append(&mut self, builder: impl FnOnce(i64) -> BatchBuilder) {
        let builder = builder(self.offsets.end);
        self.offsets.end = builder.next_offset();
        self.batches.push(builder.build());
    }

    fn append_transactional(&mut self, producer_id: i64) {
        let batch = |offset| BatchBuilder::new(offset, Compression::None).producer(producer_id, 0, 0).transactional();
        self.append(|offset| batch(offset).append(offset, None, Some(b"v"), &[]));
    }

    fn append_marker(&mut self, producer_id: i64, committed: bool) {
        let mut marker = end_txn_marker(1, producer_id, 0, committed, 0).to_vec();
        marker[..8].copy_from_slice(&self.offsets.end.to_be_bytes());
        self.batches.push(marker.into());
        self.offsets.end += 1;
    }

    /// Answers like Kafka: the last batch can be incomplete, and only the first batch of a response can exceed the
    /// limit.
    fn fetch(&self, read: Read, is_first: bool) -> Answer {
        let end = self.stable_end.filter(|_| read.is_stable).unwrap_or(self.offsets.end);
        let is_wanted = |batch: &&Bytes| {
            BatchHeader::parse(batch).is_ok_and(|header| header.next_offset() > read.offset && header.base_offset < end)
        };
        let batches: Vec<&[u8]> = self.batches.iter().filter(is_wanted).map(|batch| &batch[..]).collect();
        let mut records = batches.concat();
        records.truncate(read.bytes_max.max(batches.first().filter(|_| is_first).map_or(0, |first| first.len())));
        Answer { read, records: records.into(), aborted: Some(self.aborted.clone()), is_first }
    }
}

/// Reads all pages. A page ends after `rounds_max` rounds, as if its time were up.
fn pages(logs: &[Log], direction: Direction, filter: &Filter, limit: usize, rounds_max: usize) -> Vec<FoundMessage> {
    let mut offsets: Vec<Range<i64>> = logs.iter().map(|log| log.offsets.clone()).collect();
    let mut all = Vec::new();
    for page in 0..10_000 {
        let span = |(partition, (log, offsets)): (i32, (&Log, &Range<i64>))| Span {
            partition,
            offsets: offsets.clone(),
            stable_end: log.stable_end.unwrap_or(log.offsets.end),
        };
        let spans = (0..).zip(logs.iter().zip(&offsets)).map(span).collect();
        let mut scan = Scan::new(spans, direction, filter.clone(), EXTRACTION, limit);
        let before = all.len();
        for _ in 0..rounds_max + page {
            let mut is_first = true;
            for read in scan.reads() {
                let answer = logs[read.partition as usize].fetch(read, is_first);
                is_first &= answer.records.is_empty();
                assert_eq!(scan.accept(answer, &|| false, &mut undecoded), Ok(()));
            }
            all.extend(scan.take_certain());
        }
        all.extend(scan.take_all());
        assert!(all.len() - before <= limit);
        let Some([Cursor::Offsets(next), _]) = scan.cursors() else { return all };
        for (range, boundary) in offsets.iter_mut().zip(next.into_values()) {
            *(if direction == Direction::Backward { &mut range.end } else { &mut range.start }) = boundary;
        }
    }
    panic!("the pages do not end");
}

/// A message: the offsets that compaction has removed before it, its timestamp, its size, and whether a search finds
/// it.
type Plan = (i64, i64, usize, bool);

fn plans() -> impl Strategy<Value = Vec<(i64, Vec<Vec<Plan>>)>> {
    let gap = prop_oneof![8 => Just(0_i64), 2 => 1..5_i64, 1 => Just(100_000_i64)];
    let size = prop_oneof![6 => Just(1_usize), 1 => Just(20_000_usize)];
    let batch = prop::collection::vec((gap, -1..6_i64, size, any::<bool>()), 1..6);
    prop::collection::vec((0..4_i64, prop::collection::vec(batch, 0..8)), 1..5)
}

/// Builds logs, and lists the timestamp, partition and offset of the messages that the filter finds.
fn build(plans: &[(i64, Vec<Vec<Plan>>)], is_search: bool, ascends: bool) -> (Vec<Log>, Vec<(i64, i32, i64)>) {
    let mut logs = Vec::new();
    let mut expected = Vec::new();
    for (partition, (deleted, batches)) in (0..).zip(plans) {
        let mut log = Log::default();
        let mut clock = 0;
        for batch in batches {
            log.append(|end| {
                let mut builder = BatchBuilder::new(end + batch[0].0, Compression::None);
                for (gap, time, size, is_match) in batch {
                    clock = if ascends { clock + time.max(&0) / 2 } else { *time };
                    let offset = builder.next_offset() + gap;
                    let value = vec![if *is_match { b'y' } else { b'n' }; *size];
                    builder.push_at(offset, clock, None, Some(&value), &[]);
                    expected.extend(
                        (offset >= *deleted && (*is_match || !is_search)).then_some((clock, partition, offset)),
                    );
                }
                builder
            });
        }
        log.offsets = *deleted..log.offsets.end + deleted * 2;
        logs.push(log);
    }
    (logs, expected)
}

fn direction(is_backward: bool) -> Direction {
    if is_backward { Direction::Backward } else { Direction::Forward }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn pages_list_messages_by_time_partition_and_offset(
        plans in plans(), is_backward: bool, is_search: bool, limit in 1..12_usize,
    ) {
        let (logs, mut expected) = build(&plans, is_search, true);
        let found = pages(&logs, direction(is_backward), &Filter::new(is_search.then_some("y"), None), limit, 500);
        expected.sort_unstable();
        if is_backward {
            expected.reverse();
        }
        let found: Vec<_> = found.iter().map(|found| (found.timestamp().unwrap_or(-1), found.partition, found.offset)).collect();
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn pages_pass_the_empty_batches_of_an_erasure(
        plans in plans(), erased: [bool; 8], is_backward: bool, is_search: bool, limit in 1..12_usize,
    ) {
        let (mut logs, mut expected) = build(&plans[..1], is_search, true);
        for (batch, _) in logs[0].batches.iter_mut().zip(erased).filter(|(_, is_erased)| *is_erased) {
            let header = BatchHeader::parse(batch).unwrap();
            expected.retain(|(.., offset)| !(header.base_offset..header.next_offset()).contains(offset));
            *batch = empty_batch(&header);
        }
        let found = pages(&logs, direction(is_backward), &Filter::new(is_search.then_some("y"), None), limit, 500);
        if is_backward {
            expected.reverse();
        }
        prop_assert!(found.iter().map(|found| found.offset).eq(expected.iter().map(|(.., offset)| *offset)));
    }

    #[test]
    fn pages_list_each_message_once_whatever_the_timestamps_and_the_deadline_are(
        plans in plans(), is_backward: bool, is_search: bool, limit in 1..12_usize, rounds_max in 1..9_usize,
    ) {
        let (logs, expected) = build(&plans, is_search, false);
        let mut found = pages(&logs, direction(is_backward), &Filter::new(is_search.then_some("y"), None), limit, rounds_max);
        if is_backward {
            found.reverse();
        }
        found.sort_by_key(|found| found.partition);
        let found: Vec<_> = found.iter().map(|found| (found.timestamp().unwrap_or(-1), found.partition, found.offset)).collect();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn messages_of_transactions_have_their_outcome_and_markers_are_not_messages() {
    let mut log = Log::default();
    log.append_transactional(7);
    log.append_transactional(8);
    log.append_marker(7, false);
    log.append_marker(8, true);
    log.append_transactional(9);
    log.stable_end = Some(4);
    log.aborted = vec![AbortedTransaction { producer_id: 7, first_offset: 0 }];
    for direction in [Direction::Backward, Direction::Forward] {
        let found = pages(&[log.clone()], direction, &Filter::default(), 2, 20);
        let outcomes: BTreeMap<_, _> =
            found.iter().filter_map(|found| Some((found.offset, found.transaction?))).collect();
        assert_eq!(
            outcomes,
            [(0, Transaction::Aborted), (1, Transaction::Committed), (4, Transaction::Pending)].into()
        );
    }
}

#[test]
fn a_damaged_marker_is_reported_and_decides_no_outcome() {
    let mut log = Log::default();
    log.append_transactional(7);
    log.append_marker(7, false);
    log.append_transactional(7);
    log.append_marker(7, true);
    log.aborted = vec![AbortedTransaction { producer_id: 7, first_offset: 0 }];
    let mut damaged = log.batches[1].to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    log.batches[1] = damaged.into();

    let found = pages(&[log], Direction::Forward, &Filter::default(), 50, 20);

    let entries: Vec<_> =
        found.iter().map(|found| (found.offset, found.unreadable.is_some(), found.transaction)).collect();
    assert_eq!(
        entries,
        [(0, false, Some(Transaction::Aborted)), (1, true, None), (2, false, Some(Transaction::Unknown))]
    );
}

#[test]
fn a_batch_that_decompresses_to_too_many_bytes_is_reported_and_its_neighbours_are_read() {
    let mut log = Log::default();
    for size in [1, DECOMPRESSED_BYTES_MAX, 1000] {
        log.append(|offset| BatchBuilder::new(offset, Compression::Zstd).append(5, None, Some(&vec![0; size]), &[]));
    }
    let found = pages(&[log], Direction::Backward, &Filter::default(), 50, 20);
    let sizes: Vec<_> = found.iter().map(|found| found.value.as_ref().map(|value| value.bytes.len())).collect();
    assert_eq!(sizes, [Some(200), None, Some(1)]);
    assert_eq!(found[1].unreadable, Some((1, BatchError::TooLarge { max_bytes: DECOMPRESSED_BYTES_MAX })));
}

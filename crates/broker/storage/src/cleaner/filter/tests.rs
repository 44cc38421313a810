use super::*;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, HEADER_BYTES, RecordRefs, end_txn_marker, set_base_offset_and_epoch, verify};

const NOW_MS: i64 = 1_000_000;
const RETENTION_MS: i64 = 500;
const NOWHERE: i64 = 1_000;

type Rows<'a> = &'a [(&'a str, Option<&'a str>)];

fn keyed(offset: i64, compression: Compression, rows: Rows<'_>) -> Bytes {
    fill(BatchBuilder::new(offset, compression), rows)
}

fn transactional(offset: i64, producer_id: i64, rows: Rows<'_>) -> Bytes {
    fill(BatchBuilder::new(offset, Compression::None).producer(producer_id, 0, 7).transactional(), rows)
}

fn fill(mut builder: BatchBuilder, rows: Rows<'_>) -> Bytes {
    for (key, value) in rows {
        builder.push(100, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    }
    builder.build()
}

fn marker(offset: i64, producer_id: i64, committed: bool) -> Bytes {
    let mut marker = end_txn_marker(100, producer_id, 0, committed, 3).to_vec();
    set_base_offset_and_epoch(&mut marker, offset, NO_LEADER_EPOCH);
    marker.into()
}

/// Creates a map with the offsets of some keys.
fn map(latest: &[(&str, i64)], latest_offset: i64) -> OffsetMap {
    let mut map = OffsetMap::new(1 << 16, 0.9, 100, &[1; 16]);
    for (key, offset) in latest.iter() {
        assert!(map.put(key.as_bytes(), *offset));
    }
    map.note_offset(latest_offset);
    map
}

/// The inputs of a cleaning.
struct Case {
    map: OffsetMap,
    producers: HashMap<i64, LastRecord>,
    aborted: Vec<AbortedTransaction>,
    now_ms: i64,
    end_offset: i64,
    keeps_deletions: bool,
    keeps_tombstones: bool,
    put_id_retention_ms: Option<i64>,
}

impl Case {
    fn of(map: OffsetMap) -> Case {
        Case {
            map,
            producers: HashMap::default(),
            aborted: Vec::new(),
            now_ms: NOW_MS,
            end_offset: NOWHERE,
            keeps_deletions: false,
            keeps_tombstones: false,
            put_id_retention_ms: None,
        }
    }

    fn run(&self, batches: &[Bytes]) -> Vec<Outcome> {
        let round = CleaningRound {
            now_ms: self.now_ms,
            delete_retention_ms: RETENTION_MS,
            end_offset: self.end_offset,
            keeps_deletions: self.keeps_deletions,
            keeps_tombstones: self.keeps_tombstones,
            put_id_retention_ms: self.put_id_retention_ms,
            moved_keys: None,
        };
        let transactions = CleanedTransactions::new(self.aborted.clone());
        let mut filter = Filter::new(
            &self.map,
            &self.producers,
            &[EpochStart { epoch: 9, start_offset: 9_000 }],
            transactions,
            round,
        );
        let decide = |batch: &Bytes| filter.filter(&verify(batch).expect("a batch"), batch).expect("a batch").0;
        batches.iter().map(decide).collect()
    }

    fn one(&self, batch: &Bytes) -> Outcome {
        self.run(std::slice::from_ref(batch)).remove(0)
    }
}

fn changed(outcome: &Outcome) -> Bytes {
    match outcome {
        Outcome::Changed(batch) => batch.clone(),
        other => panic!("{other:?}"),
    }
}

fn keys(batch: &Bytes) -> Vec<(i64, String)> {
    let records = protocol::records::records(batch, 1 << 20).expect("a batch");
    let key = |key: Option<Bytes>| String::from_utf8(key.expect("a key").to_vec()).expect("text");
    records.map(|record| record.expect("a record")).map(|record| (record.offset, key(record.key))).collect()
}

#[test]
fn the_last_record_of_each_key_is_kept_with_every_codec() {
    let case = Case::of(map(&[("a", 12), ("b", 11), ("c", 40)], 50));
    for compression in Compression::ALL {
        let batch = keyed(10, compression, &[("a", Some("1")), ("b", Some("2")), ("a", Some("3")), ("c", Some("4"))]);
        let thin = changed(&case.one(&batch));
        let header = verify(&thin).expect("a batch");
        assert_eq!(keys(&thin), [(11, "b".to_owned()), (12, "a".to_owned())]);
        assert_eq!((header.base_offset, header.last_offset(), header.compression()), (10, 13, Ok(compression)));
        assert_eq!(case.one(&keyed(10, compression, &[("c", Some("1")), ("c", None)])), Outcome::Removed);
        assert_eq!(case.one(&keyed(40, compression, &[("c", Some("1")), ("new", Some("2"))])), Outcome::Unchanged);
    }
}

#[test]
fn the_progress_of_a_view_stays_until_a_newer_one_replaces_it() {
    let progress = protocol::view::PROGRESS_KEY;
    let batch = keyed(10, Compression::None, &[("row", None), (progress, None)]);
    let at = |now_ms| Case { now_ms, ..Case::of(map(&[], 20)) };

    let with_horizon = changed(&at(NOW_MS).one(&batch));
    let only_progress = changed(&at(NOW_MS + RETENTION_MS).one(&with_horizon));
    assert_eq!(keys(&only_progress), [(11, progress.to_owned())]);
    assert_eq!(at(i64::MAX).one(&only_progress), Outcome::Unchanged);
    assert_eq!(Case::of(map(&[(progress, 15)], 20)).one(&only_progress), Outcome::Removed);
}

#[test]
fn the_id_of_a_put_stays_for_its_own_retention_whatever_the_horizon_of_its_batch() {
    let id = protocol::ledger::id_key("order-17");
    let batch = keyed(10, Compression::None, &[("order", None), (&id, None)]);
    let at = |now_ms| Case { now_ms, put_id_retention_ms: Some(NOW_MS + 2 * RETENTION_MS), ..Case::of(map(&[], 20)) };

    let with_horizon = changed(&at(NOW_MS).one(&batch));
    let only_id = changed(&at(NOW_MS + RETENTION_MS).one(&with_horizon));
    assert_eq!(keys(&only_id), [(11, id)]);
    assert_eq!(at(NOW_MS + 2 * RETENTION_MS + 99).one(&only_id), Outcome::Unchanged);
    assert_eq!(at(NOW_MS + 2 * RETENTION_MS + 100).one(&only_id), Outcome::Removed);
}

#[test]
fn records_beyond_the_map_are_kept_and_records_without_a_key_are_removed() {
    let case = Case::of(map(&[("a", 12)], 20));
    assert_eq!(case.one(&keyed(21, Compression::None, &[("a", Some("1")), ("a", Some("2"))])), Outcome::Unchanged);
    let keyless = BatchBuilder::new(15, Compression::None).append(1, None, Some(b"x"), &[]).build();
    assert_eq!(case.one(&keyless), Outcome::Removed);
}

#[test]
fn a_tombstone_gets_a_delete_horizon_and_is_removed_after_it() {
    let mut case = Case::of(map(&[("a", 10)], 50));
    let marked = changed(&case.one(&keyed(10, Compression::Lz4, &[("a", None), ("z", Some("1"))])));
    assert_eq!(verify(&marked).expect("a batch").delete_horizon_ms(), Some(NOW_MS + RETENTION_MS));
    assert_eq!(keys(&marked).len(), 2);
    // The horizon is set only once.
    case.now_ms += RETENTION_MS - 1;
    assert_eq!(case.one(&marked), Outcome::Unchanged);
    case.now_ms += 1;
    assert_eq!(keys(&changed(&case.one(&marked))), [(11, "z".to_owned())]);
}

#[test]
fn the_last_batch_of_a_producer_and_of_the_cleaned_part_is_kept_without_records() {
    let mut case = Case::of(map(&[("a", 40)], 50));
    let batch = transactional(10, 9, &[("a", Some("1")), ("a", Some("2"))]);
    assert_eq!(case.one(&batch), Outcome::Removed);
    case.producers.insert(9, LastRecord { data_offset: Some(11), epoch: 0 });
    let empty = changed(&case.one(&batch));
    let header = verify(&empty).expect("a batch");
    assert_eq!((header.records_count, header.base_sequence, header.last_sequence()), (0, 7, 8));
    assert_eq!((header.producer_id, header.base_offset, header.last_offset()), (9, 10, 11));
    assert_eq!(case.one(&empty), Outcome::Unchanged);
    case.producers.insert(9, LastRecord { data_offset: Some(30), epoch: 0 });
    assert_eq!(case.one(&empty), Outcome::Removed);
    case.end_offset = 12;
    assert_eq!(case.one(&empty), Outcome::Unchanged);
}

#[test]
fn aborted_records_are_removed_immediately_and_their_marker_two_cleanings_later() {
    let mut case = Case::of(map(&[], 50));
    case.aborted =
        vec![AbortedTransaction { producer_id: 9, first_offset: 10, last_offset: 13, last_stable_offset: 14 }];
    let aborted = transactional(10, 9, &[("a", Some("1"))]);
    let abort = marker(13, 9, false);
    let other = transactional(11, 8, &[("a", Some("1"))]);
    let outcomes = case.run(&[aborted, other, abort.clone()]);
    assert_eq!(outcomes, [Outcome::Removed, Outcome::Unchanged, Outcome::Unchanged]);
    // All records are removed, but a reader can still be reading the old segment.
    case.aborted.clear();
    let marked = changed(&case.one(&abort));
    assert_eq!(verify(&marked).expect("a batch").delete_horizon_ms(), Some(NOW_MS + RETENTION_MS));
    assert_eq!(RecordRefs::new(1, &marked[HEADER_BYTES..]).count(), 1);
    assert_eq!(case.one(&marked), Outcome::Unchanged);
    case.now_ms += RETENTION_MS;
    assert_eq!(case.one(&marked), Outcome::Removed);
    // Now the marker is the only batch with the state of its producer.
    case.producers.insert(9, LastRecord { data_offset: None, epoch: 0 });
    let empty = changed(&case.one(&marked));
    assert_eq!(case.one(&empty), Outcome::Unchanged);
}

#[test]
fn a_commit_marker_is_kept_as_long_as_a_record_of_its_transaction() {
    let case = Case::of(map(&[("a", 40)], 50));
    let records = transactional(10, 9, &[("b", Some("1"))]);
    let commit = marker(13, 9, true);
    assert_eq!(case.run(&[records, commit.clone()]), [Outcome::Unchanged, Outcome::Unchanged]);
    // The marker is kept if its records are removed in the same cleaning.
    let outdated = transactional(10, 9, &[("a", Some("1"))]);
    assert_eq!(case.run(&[outdated, commit.clone()]), [Outcome::Removed, Outcome::Unchanged]);
    assert!(verify(&changed(&case.one(&commit))).expect("a batch").delete_horizon_ms().is_some());
}

#[test]
fn tombstones_and_markers_neither_expire_nor_get_a_horizon_while_a_replica_needs_them() {
    for batch in [keyed(10, Compression::None, &[("a", None)]), marker(13, 9, false)] {
        let mut case = Case::of(map(&[("a", 10)], 50));
        let marked = changed(&case.one(&batch));
        case.now_ms += RETENTION_MS;
        case.keeps_deletions = true;
        assert_eq!([case.one(&batch), case.one(&marked)], [Outcome::Unchanged, Outcome::Unchanged]);
    }
}

#[test]
fn the_first_batch_of_a_leader_epoch_leaves_a_header_that_keeps_no_marker() {
    let case = Case::of(map(&[("a", 40)], 50));
    let outcomes = case.run(&[(10, 0), (11, 0), (12, 2)].map(|(offset, epoch)| {
        let mut batch = transactional(offset, 9, &[("a", Some("1"))]).to_vec();
        set_base_offset_and_epoch(&mut batch, offset, epoch);
        Bytes::from(batch)
    }));
    assert_eq!(outcomes[1], Outcome::Removed);
    let header = verify(&changed(&outcomes[2])).expect("a batch");
    assert_eq!((header.base_offset, header.partition_leader_epoch, header.records_count), (12, 2, 0));
    let next = case.run(&[changed(&outcomes[0]), marker(13, 9, true)]);
    assert_eq!(next[0], Outcome::Unchanged);
    assert!(verify(&changed(&next[1])).expect("a batch").delete_horizon_ms().is_some());
}

#[test]
fn a_batch_shows_that_it_has_lost_an_expired_tombstone() {
    let lacks = |batch: &Bytes| protocol::records::may_lack_deletion(&verify(batch).expect("a batch"));
    for rows in [&[("a", None)][..], &[("a", None), ("z", Some("1"))]] {
        let mut case = Case { end_offset: 11, ..Case::of(map(&[], 50)) };
        let marked = changed(&case.one(&keyed(10, Compression::None, rows)));
        case.now_ms += RETENTION_MS;
        assert_eq!([lacks(&marked), lacks(&changed(&case.one(&marked)))], [false, true]);
    }
}

#[test]
fn a_log_that_keeps_tombstones_removes_only_its_markers_and_replaced_tombstones() {
    let mut case = Case::of(map(&[("a", 10)], 50));
    let tombstone = keyed(10, Compression::None, &[("a", None)]);
    let marked_earlier = changed(&case.one(&tombstone));
    case.keeps_tombstones = true;
    let abort = changed(&case.one(&marker(13, 9, false)));

    case.now_ms += RETENTION_MS;
    assert_eq!(case.one(&tombstone), Outcome::Unchanged);
    assert_eq!(case.one(&marked_earlier), Outcome::Unchanged);
    assert_eq!(case.one(&abort), Outcome::Removed);
    assert_eq!(case.one(&keyed(9, Compression::None, &[("a", None)])), Outcome::Removed);
}

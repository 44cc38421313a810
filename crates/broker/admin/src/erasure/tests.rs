use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use protocol::compression::Compression;
use protocol::messages::fetch_response::{AbortedTransaction, FetchableTopicResponse, PartitionData};
use protocol::messages::{DescribedErasure, ErasureEntry, ErasurePlace, FetchRequest, FetchResponse};
use protocol::records::{BatchBuilder, BatchHeader, empty_batch, end_txn_marker, read_end_txn};
use protocol::{Records, Uuid};

use super::Kind::*;
use super::*;
use client::reading::{Extent, Leaders, Reading, Remote, Snapshot};
use client::{Cluster, Partition};

const TIME: i64 = 77;
const STABLE_END: i64 = 17;

fn batch(offset: i64, producer: Option<i64>, key: &str, value: Option<&str>) -> Bytes {
    let mut builder = BatchBuilder::new(offset, Compression::Lz4).leader_epoch(3);
    if let Some(id) = producer {
        builder = builder.producer(id, 0, 0).transactional();
    }
    builder.push(TIME, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    builder.build()
}

fn marker(offset: i64, committed: bool) -> Bytes {
    [&offset.to_be_bytes(), &end_txn_marker(TIME, 1, 0, committed, 0)[8..]].concat().into()
}

/// Offset 11 is aborted, 15 is erased, and 17 is in an open transaction.
fn log() -> [Bytes; 9] {
    [
        batch(10, None, "a", Some("v")),
        batch(11, Some(1), "a", Some("v")),
        marker(12, false),
        batch(13, Some(1), "a", Some("v")),
        marker(14, true),
        empty_batch(&BatchHeader::parse(&batch(15, None, "a", None)).unwrap()),
        batch(16, None, "b", None),
        batch(17, Some(2), "c", Some("v")),
        batch(18, None, "a", Some("v")),
    ]
}

fn topic(is_compacted: bool, has_table: bool) -> Selection {
    Selection::new("t", Uuid([1; 16]), is_compacted, has_table, |_| None)
}

/// Answers as a leader that sends two batches at a time.
fn respond(log: &[Bytes], last_stable_offset: i64, request: &FetchRequest) -> FetchResponse {
    let from = request.topics[0].partitions[0].fetch_offset;
    let end = if request.isolation_level == 1 { last_stable_offset } else { i64::MAX };

    let mut sent = Vec::new();
    let mut first_offsets = BTreeMap::new();
    let mut aborted = Vec::new();
    let mut high_watermark = 0;
    for batch in log {
        let BatchHeader { producer_id, base_offset, .. } = BatchHeader::parse(batch).unwrap();
        let first_offset = *first_offsets.entry(producer_id).or_insert(base_offset);
        if let Some(marker) = read_end_txn(batch).unwrap() {
            first_offsets.remove(&producer_id);
            if !marker.committed && base_offset >= from {
                aborted.push(AbortedTransaction { producer_id, first_offset });
            }
        }
        if (from..end).contains(&base_offset) && sent.len() < 2 {
            sent.push(batch.clone());
        }
        high_watermark = base_offset + 1;
    }

    let data = PartitionData {
        records: Records::Bytes(sent.concat().into()),
        aborted_transactions: Some(aborted),
        last_stable_offset,
        high_watermark,
        ..Default::default()
    };
    let topic = FetchableTopicResponse { partitions: vec![data], ..Default::default() };
    FetchResponse { responses: vec![topic], ..Default::default() }
}

fn snapshot(extent: Extent) -> Snapshot {
    let partitions = vec![Partition { partition: 0, leader: 1, leader_epoch: 0 }];
    let leaders = Leaders { partitions, ..Leaders::default() };
    Snapshot { topic: "t".to_owned(), leaders, is_confirmed: true, extents: [(0, extent)].into() }
}

/// Runs a scan against a leader that sends two batches at a time.
fn select_in(offsets: Range<i64>, mut selection: Selection, wanted: Wanted) -> Result<Selection, Refusal> {
    let extent = Extent { start: offsets.start, stable_end: STABLE_END.min(offsets.end), end: offsets.end };
    let mut reading = Reading::new(&snapshot(extent));
    let mut scan = Scan::new(0, offsets, wanted)?;
    scan.steer(&mut reading);
    while let Some((leader, request)) = reading.next_fetch() {
        for batch in reading.accept(leader, &request, respond(&log(), STABLE_END, &request))? {
            scan.add(&batch, &mut selection)?;
        }
        scan.steer(&mut reading);
    }
    scan.finish(&mut selection);
    Ok(selection)
}

fn select(selection: Selection, wanted: Wanted) -> Result<Selection, Refusal> {
    select_in(10..19, selection, wanted)
}

fn offsets(offsets: &[i64]) -> Wanted {
    Wanted::Offsets(offsets.iter().map(|offset| (*offset, None)).collect())
}

fn key(key: &'static str) -> Wanted {
    Wanted::Key { encodings: [key.into()].into(), leader_epoch: 4 }
}

/// Returns the offset and the kind of each entry, and whether it has a hash.
fn found(selection: Result<Selection, Refusal>) -> Vec<(i64, Kind, bool)> {
    selection.unwrap().records.iter().map(|it| (it.entry.offset, it.kind, !it.entry.key_hash.is_zero())).collect()
}

#[test]
fn records_of_aborted_and_open_transactions_are_selected() {
    let selection = select(topic(false, false), offsets(&[11, 13, 17]));
    assert_eq!(found(selection), [(11, Aborted, false), (13, Committed, false), (17, Open, false)]);
}

#[test]
fn in_a_compacted_topic_only_committed_records_cover_older_values() {
    let selection = select(topic(true, false), offsets(&[11, 13, 16, 18]));
    assert_eq!(
        found(selection),
        [(11, Aborted, false), (13, Committed, true), (16, Tombstone, true), (18, Committed, true)]
    );
    assert!(matches!(select(topic(true, false), offsets(&[17])), Err(Refusal::OpenTransaction { offset: 17 })));
}

#[test]
fn a_marker_or_an_offset_out_of_range_fails_the_selection() {
    let refusal = |offset| select(topic(false, true), offsets(&[10, offset])).unwrap_err();
    assert!(matches!(refusal(12), Refusal::Marker { offset: 12 }));
    assert!(matches!(refusal(19), Refusal::OutOfRange { offset: 19, end: 19 }));
    assert!(matches!(refusal(9), Refusal::Deleted { offset: 9, start: 10 }));
}

#[test]
fn another_timestamp_never_selects_the_record_of_the_log() {
    assert!(matches!(
        select(topic(true, false), Wanted::Offsets([(10, Some(5))].into())),
        Err(Refusal::OtherRecord { .. })
    ));
    let both = Wanted::Offsets([(10, Some(5)), (13, Some(TIME)), (13, None)].into());
    let records = select(topic(true, true), both).unwrap().records;
    assert_eq!(
        records[0].entry,
        ErasureEntry { partition: 0, offset: 10, leader_epoch: -1, timestamp: 5, ..Default::default() }
    );
    assert_eq!((records.len(), records[1].entry.leader_epoch, records[1].entry.timestamp), (2, 3, TIME));
}

#[test]
fn null_stands_only_for_timestamps_that_are_no_dates() {
    assert_eq!([-1, TIME, 1 << 60].map(|found| scan::is_same_time(-1, found)), [true, false, true]);
}

#[test]
fn an_offset_without_a_record_needs_a_timestamp_and_is_requested_once() {
    let mut selection = select(topic(false, true), Wanted::Offsets([(2, Some(5)), (15, None)].into())).unwrap();
    assert_eq!((found(Ok(selection.clone())), &selection.missing[..]), (vec![(2, NotInLog, false)], &[(0, 15)][..]));
    let earlier = |offset, timestamp| ErasureEntry { partition: 0, offset, timestamp, ..Default::default() };
    assert!(!selection.subtract(&[earlier(2, 6)]));
    assert!(selection.subtract(&[earlier(2, 5), earlier(15, TIME)]));
    assert!(selection.records.is_empty() && selection.missing.is_empty());
}

#[test]
fn a_key_also_covers_the_offsets_that_the_leader_no_longer_has() {
    assert_eq!(
        found(select_in(10..13, topic(false, false), key("a"))),
        [(10, Committed, false), (11, Aborted, false), (9, Unseen, true), (9, Unseen, true)]
    );
    assert_eq!(
        found(select(topic(true, false), key("b"))),
        [(16, Tombstone, true), (18, Unseen, true), (9, Unseen, true)]
    );
    assert_eq!(found(select_in(0..0, topic(true, false), key("a"))), []);
    // A table can have rows that the empty log has lost.
    assert_eq!(found(select_in(0..0, topic(true, true), key("a"))), [(0, Unseen, true)]);
    // This is the key of a commit marker.
    assert_eq!(found(select(topic(false, false), key("\0\0\0\x01"))), [(9, Unseen, true); 2]);
}

#[test]
fn a_key_loses_also_its_open_record_in_a_compacted_topic() {
    assert_eq!(found(select(topic(true, false), key("c")))[0], (17, Open, true));
}

fn readers(next: i64) -> Readers {
    let mut readers = Readers::default();
    readers.positions.insert("t".into(), [(0, vec![("g".into(), next)]), (1, vec![("other".into(), 99)])].into());
    readers
}

#[test]
fn a_long_selection_is_split_and_each_request_names_the_groups_past_its_records() {
    let mut selection = topic(false, true);
    for offset in 0..10_001 {
        selection.add_absent(0, offset, Some(TIME), NotInLog);
    }
    let requests = selection.requests("", &readers(10_000), Uuid::default);
    let parts: Vec<_> = requests.iter().map(|it| (it.entries.len(), it.passed_groups.concat())).collect();
    assert_eq!(parts, [(10_000, "g".into()), (1, String::new())]);
}

#[test]
fn a_group_that_has_not_read_a_tombstone_is_named() {
    let selection = select(topic(true, false), offsets(&[16, 18])).unwrap();
    assert_eq!(readers(16).behind_tombstones(&selection), ["g"]);
    assert!(readers(17).behind_tombstones(&selection).is_empty());
}

#[tokio::test]
async fn without_answers_the_groups_are_unknown() {
    // The listener closes at once.
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let cluster = Cluster::at(vec![address], Default::default());
    let source = Remote::new(&cluster);
    let mut client = Client { cluster, source, routes: vec![None], flags: String::new(), progress: Default::default() };
    assert!(!Readers::gather(&mut client, &["t"]).await.is_complete);
}

#[test]
fn a_receipt_gives_reasons_and_limits_and_no_hash() {
    let places = [0, 1, 2]
        .map(|state| ErasurePlace {
            node_id: 1,
            state,
            time_ms: 5,
            obstacle: if state == 1 { "" } else { "why" }.into(),
            ..Default::default()
        })
        .into();
    let mut erasure = DescribedErasure { completed_ms: -1, places, ..Default::default() };
    let key_hash = Uuid([7; 16]);
    erasure.request.entries.push(ErasureEntry { key_hash, ..Default::default() });
    erasure.request.has_all_groups = false;
    let receipt = Receipt::new(&erasure, "");
    let places: Vec<_> = receipt.places.iter().map(|it| (it.state, it.time_ms, it.obstacle.is_some())).collect();
    assert_eq!(
        places,
        [(State::Pending, None, true), (State::Erased, Some(5), false), (State::NotChecked, Some(5), true)]
    );
    assert_eq!(receipt.state, State::Pending);
    let text = format!("{receipt:?}");
    assert!(text.contains("Further groups") && text.contains("unregistered") && !text.contains(&key_hash.to_string()));
}

#[test]
fn a_receipt_names_the_copies_that_no_place_can_confirm() {
    let names = |node_id: i32, words: &str| {
        let places = vec![ErasurePlace { node_id, ..Default::default() }];
        let erasure = DescribedErasure { places, ..Default::default() };
        Receipt::new(&erasure, "").not_covered.iter().any(|limit| limit.contains(words))
    };
    let places = [1, ErasurePlace::TIER, ErasurePlace::TABLE];
    assert_eq!(places.map(|place| names(place, "after the completion")), [false, true, true]);
    assert_eq!(places.map(|place| names(place, "no lake has registered")), [true, true, false]);
    assert_eq!(places.map(|place| names(place, "other locations")), [false, false, true]);
}

#[test]
fn a_key_covers_the_table_of_an_empty_topic_in_its_first_epoch() {
    for has_table in [false, true] {
        let wanted = Wanted::Key { encodings: [Bytes::from_static(b"a")].into(), leader_epoch: 0 };
        let selection = select_in(0..0, topic(false, has_table), wanted).unwrap();
        assert_eq!(selection.records.len(), usize::from(has_table));
    }
}

#[test]
fn a_row_beyond_the_end_of_the_log_gets_an_entry_that_matches_no_future_record() {
    let mut selection = topic(false, true);
    let mut wanted = Wanted::Offsets([(19, Some(TIME))].into());
    topic(false, false).take_lost_rows(0, 19, &mut wanted);
    selection.take_lost_rows(0, 19, &mut wanted);
    let erased = protocol::records::ErasedRecords::new(selection.topic_id, [&selection.records[0].entry]);
    assert!(!erased.contains(19, Some(0), TIME, None));
    assert_eq!(found(select(selection, wanted)), [(19, Replaced, true)]);
}

#[test]
fn a_key_covers_each_deleted_record_but_no_readable_record_and_no_row_of_another_key() {
    let selection = select(topic(true, true), key("absent")).unwrap();
    let erased =
        protocol::records::ErasedRecords::new(selection.topic_id, selection.records.iter().map(|it| &it.entry));
    let changes = |batch: &[u8]| erased.erase(batch, 1 << 20).unwrap().is_some();
    let mut deleted = batch(9, None, "any spelling", Some("v")).to_vec();
    assert!(changes(&deleted));
    assert!(!changes(&marker(9, true)));
    assert!(!log().iter().any(|batch| changes(batch)));
    assert!(!erased.contains(9, Some(3), TIME, Some(b"any spelling")));
    protocol::records::set_base_offset_and_epoch(&mut deleted, 9, 5);
    assert!(!changes(&deleted), "a later epoch has reused the offset");
}

#[test]
fn a_missing_batch_shows_that_a_topic_was_compacted_earlier() {
    assert_eq!(found(select_in(0..19, topic(false, false), key("absent"))), [(18, Unseen, true)]);
}

#[test]
fn only_an_earlier_erasure_of_the_same_key_replaces_the_entry_for_all_keys() {
    let [mut same, mut other] = ["absent", "other"].map(|name| select(topic(false, false), key(name)).unwrap());
    let earlier = Vec::from_iter(same.records.iter().map(|it| it.entry.clone()));
    assert_eq!((other.subtract(&earlier), other.records.len()), (false, 2));
    assert_eq!((same.subtract(&earlier), same.records.len()), (true, 0));
}

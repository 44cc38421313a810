use std::collections::BTreeSet;

use client::Partition;
use client::reading::{Extent, Leaders, Snapshot};
use protocol::Records;
use protocol::compression::Compression;
use protocol::messages::FetchResponse;
use protocol::messages::fetch_response::{AbortedTransaction, FetchableTopicResponse, PartitionData};
use protocol::records::{BatchBuilder, Header};

use super::collector::RECORD_OVERHEAD_BYTES;
use super::*;

const BYTES_MAX: usize = 10_000;
const DAY_MS: i64 = 24 * 3_600_000;
const NOW_MS: i64 = 100;
/// A key with the schema id 1.
const ENCODED: &str = "\0\0\0\0\x01p";

/// The timestamp, the key and the value. An empty key is null, and so is an empty value.
type Record = (i64, &'static str, &'static str);

fn topic(partition_count: usize, settings: &[(&str, &str)]) -> ListedTopic {
    let settings = settings.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    ListedTopic { name: "t".to_owned(), id: Uuid([1; 16]), partition_count, settings, delete_retention_ms: DAY_MS }
}

fn told_settings(settings: &[(&str, &str)]) -> Overrides {
    let (broker, _) = config::BrokerConfig::new(&config::BrokerConfig::standalone("/data".as_ref())).unwrap();
    let own = topic(1, settings).settings;
    expiry_settings(&own, &TopicConfig::resolve(&broker, &own))
}

/// A list with its reading.
struct Run {
    listing: Listing,
    snapshot: Snapshot,
    reading: Reading,
}

/// Each partition has its own leader, so that each fetch has one partition.
fn begin(topic: ListedTopic, prefix: &str, start: i64, ends: &[i64]) -> Run {
    let numbers = 0..topic.partition_count as i32;
    let led = |partition| Partition { partition, leader: partition, leader_epoch: 0 };
    let leaders = Leaders { topic_id: topic.id, partitions: numbers.clone().map(led).collect() };
    let extents = numbers.zip(ends.iter().map(|&end| Extent { start, stable_end: end, end })).collect();
    let snapshot = Snapshot { topic: topic.name.clone(), leaders, is_confirmed: true, extents };
    Run {
        listing: Listing::new(
            topic,
            &snapshot,
            Selection { prefix: prefix.into(), ..Selection::default() },
            BYTES_MAX,
            NOW_MS,
        ),
        reading: Reading::across_compaction(&snapshot),
        snapshot,
    }
}

fn nullable(text: &str) -> Option<&[u8]> {
    if text.is_empty() { None } else { Some(text.as_bytes()) }
}

fn data(offset: i64, records: &[Record], last_stable_offset: i64) -> PartitionData {
    let mut builder = BatchBuilder::new(offset, Compression::None);
    for &(timestamp, key, value) in records {
        builder.push(timestamp, nullable(key), nullable(value), &[]);
    }
    let records = Records::Bytes(if records.is_empty() { Bytes::new() } else { builder.build() });
    PartitionData { records, last_stable_offset, high_watermark: last_stable_offset, ..Default::default() }
}

fn response(data: PartitionData) -> FetchResponse {
    let topic = FetchableTopicResponse { partitions: vec![data], ..Default::default() };
    FetchResponse { responses: vec![topic], ..Default::default() }
}

fn accept_from(run: &mut Run, leader: i32, data: PartitionData, now_ms: i64) -> Result<(), String> {
    let (_, request) = run.reading.next_fetch().unwrap();
    let partition_index = request.topics[0].partitions[0].partition;
    for batch in run.reading.accept(leader, &request, response(PartitionData { partition_index, ..data })).unwrap() {
        run.listing.add(&batch)?;
        if run.listing.needs_spill() {
            run.listing.spill(texts(run))?;
        }
    }
    run.listing.steer(&mut run.reading, now_ms)?;
    if run.listing.needs_spill() {
        run.listing.spill(texts(run))?;
        run.listing.steer(&mut run.reading, now_ms)?;
    }
    Ok(())
}

/// Each encoded key means `pen`.
fn texts(run: &Run) -> Vec<Option<String>> {
    vec![Some("pen".to_owned()); run.listing.encoded_records().len()]
}

/// Lets a list spill as soon as it has this many short records.
fn spilling(mut run: Run, records: usize) -> Run {
    run.listing.allow_spills(tempfile::tempfile, records * RECORD_OVERHEAD_BYTES).unwrap();
    run
}

fn accept(run: &mut Run, data: PartitionData) -> Result<(), String> {
    accept_from(run, 1, data, NOW_MS)
}

fn position(run: &Run) -> Option<i64> {
    run.reading.next_fetch().map(|(_, request)| request.topics[0].partitions[0].fetch_offset)
}

fn finish(run: Run) -> Result<ValueList, String> {
    assert_eq!(position(&run), None);
    let texts = texts(&run);
    let topic = run.listing.topic.clone();
    run.listing.finish(texts, &topic, NOW_MS)
}

fn shown(listing: Run) -> String {
    let mut pairs = Vec::new();
    for (key, answer) in finish(listing).unwrap().rows {
        let value = answer.record.unwrap().value.unwrap();
        pairs.push(format!("{}={}", String::from_utf8_lossy(&key), String::from_utf8_lossy(&value)));
    }
    pairs.join(" ")
}

/// Reads each partition in one response.
fn read(prefix: &str, settings: &[(&str, &str)], partitions: &[&[Record]]) -> Run {
    let ends = Vec::from_iter(partitions.iter().map(|records| records.len() as i64));
    let mut listing = begin(topic(partitions.len(), settings), prefix, 0, &ends);
    for records in partitions {
        accept(&mut listing, data(0, records, records.len() as i64)).unwrap();
    }
    listing
}

/// Reads `pen` and `ink`, and after `duration_ms` a gap that can have had a tombstone.
fn read_across_a_gap(delete_retention_ms: i64, duration_ms: i64) -> Run {
    let mut listing = begin(ListedTopic { delete_retention_ms, ..topic(1, &[]) }, "", 0, &[4]);
    accept(&mut listing, data(0, &[(1, "pen", "a"), (1, "ink", "b")], 4)).unwrap();
    accept_from(&mut listing, 1, data(3, &[(1, "cap", "c")], 4), NOW_MS + duration_ms).unwrap();
    listing
}

#[test]
fn the_last_record_of_a_partition_wins_whatever_its_timestamp() {
    assert_eq!(shown(read("", &[], &[&[(9, "pen", "5"), (9, "ink", "2"), (1, "pen", "4")]])), "ink=2 pen=4");
    assert_eq!(shown(read("", &[], &[&[(9, "pen", "b"), (1, "pen", "c")], &[(5, "pen", "a")]])), "pen=a");
}

#[test]
fn a_tombstone_hides_an_older_value_of_another_partition() {
    let listing = read("", &[], &[&[(9, "pen", ""), (1, "ink", "")], &[(5, "pen", "old"), (5, "ink", "new")]]);
    let rows = finish(listing).unwrap().rows;
    assert_eq!(rows.len(), 1);
    assert_eq!(rows[0].0, "ink");
    assert_eq!(rows[0].1.conflicts, [0]);
}

#[test]
fn spellings_are_one_key_and_the_prefix_applies_to_the_normal_form() {
    assert_eq!(shown(read("pe", &[], &[&[(1, "pen", "a"), (1, r#""pen""#, "b"), (1, "open", "c")]])), "pen=b");
    assert_eq!(shown(read("pe", &[], &[&[(9, "pen", "a"), (1, ENCODED, "b")]])), "pen=b");
    assert_eq!(shown(read("ink", &[], &[&[(1, ENCODED, "a")]])), "");
    assert_eq!(shown(read("", &[], &[&[(1, ENCODED, "a"), (1, "pen", "")]])), "");
    assert_eq!(shown(read("", &[], &[&[(1, "pen", "a"), (1, ENCODED, "")]])), "");
}

#[test]
fn replaced_and_deleted_values_need_no_memory() {
    let listing = read("", &[], &[&[(1, "pen", "10"), (1, "order", "long"), (1, "pen", "9"), (1, "order", "")]]);
    assert_eq!(listing.listing.collector.bytes, read("", &[], &[&[(1, "pen", "9")]]).listing.collector.bytes);
}

#[test]
fn a_list_has_the_same_rows_and_hidden_records_wherever_it_spills() {
    const KEYS: [&str; 7] = ["pen", r#""pen""#, ENCODED, "ink", "cap", "잉크", ""];
    const VALUES: [&str; 3] = ["", "a", "bb"];
    const RECORDS: i64 = 300;

    let list = |partitions: usize, seed: u64, run_records: usize| {
        let mut run = spilling(begin(topic(partitions, &[]), "", 0, &vec![RECORDS; partitions]), run_records);
        let mut number = 0_u64;
        while let Some(offset) = position(&run) {
            number += 1;
            let draw = (seed << 32 | number).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29).wrapping_mul(31) >> 8;
            let record = ((draw % 5) as i64, KEYS[(draw % 7) as usize], VALUES[(draw % 3) as usize]);
            accept(&mut run, data(offset, &[record], RECORDS)).unwrap();
        }
        let has_spilled = run.listing.runs.as_ref().is_some_and(|runs| !runs.is_empty());
        let ValueList { rows, hidden, keyless, .. } = finish(run).unwrap();
        (has_spilled, rows, hidden, keyless)
    };

    for partitions in [1, 3] {
        for seed in 0..5 {
            let (has_spilled, rows, hidden, keyless) = list(partitions, seed, 1000);
            assert!(!has_spilled);
            for run_records in [1, 2, 4] {
                assert_eq!(list(partitions, seed, run_records), (true, rows.clone(), hidden.clone(), keyless));
            }
        }
    }
}

#[test]
fn a_list_that_spills_can_exceed_its_memory_but_its_file_drops_replaced_records() {
    let key = |offset: i64| &*(offset % 100).to_string().leak();
    let mut run = spilling(begin(topic(1, &[]), "", 0, &[5000]), 2);
    while let Some(offset) = position(&run) {
        accept(&mut run, data(offset, &[(1, key(offset), "a")], 5000)).unwrap();
    }

    let topic = run.listing.topic.clone();
    let list = run.listing.finish_lazily(Vec::new(), &topic, NOW_MS).unwrap();
    assert!(list.rows.records_left() < 1000);
    let offsets = list.load().unwrap().rows.into_iter().map(|(_, answer)| answer.record.unwrap().offset);
    assert_eq!(BTreeSet::from_iter(offsets), BTreeSet::from_iter(4900..5000));
}

#[test]
fn empty_headers_count_toward_the_memory() {
    let headers = vec![Header { key: Bytes::new(), value: None }; 1000];
    let batch = BatchBuilder::new(0, Compression::None).append(1, Some(b"k"), Some(b"v"), &headers).build();

    let mut listing = begin(topic(1, &[]), "", 0, &[1]);
    let outcome = accept(&mut listing, PartitionData { records: Records::Bytes(batch), ..data(0, &[], 1) });
    assert!(outcome.is_err() && listing.listing.is_too_large());
}

#[test]
fn only_a_topic_with_lookups_has_their_rules_for_the_retention() {
    let settings = [("yeoul.get.enable", "true"), ("cleanup.policy", "compact,delete"), ("retention.ms", "50")];
    let records: &[Record] = &[(49, "ink", "a"), (50, "pen", "b")];
    assert_eq!(shown(read("", &settings, &[records])), "pen=b");
    assert_eq!(shown(read("", &settings[1..], &[records])), "ink=a pen=b");
    assert!(finish(read("", &[settings[0], ("yeoul.get.expired.ms", "50")], &[records])).is_err());
}

#[test]
fn a_list_follows_a_key_that_compaction_moves_past_the_first_end() {
    let mut listing = begin(topic(1, &[]), "", 0, &[3]);
    accept(&mut listing, data(0, &[(1, "a", "1")], 3)).unwrap();
    // Offset 3 has replaced offset 1.
    accept(&mut listing, data(2, &[(1, "c", "1")], 4)).unwrap();
    accept(&mut listing, data(3, &[(1, "b", "2")], 4)).unwrap();
    assert_eq!(shown(listing), "a=1 b=2 c=1");
}

#[test]
fn a_list_fails_if_a_tombstone_has_expired_before_the_read_reached_it() {
    // The retention is short or unknown, or the read is slow.
    for (delete_retention_ms, duration_ms) in [(1000, 0), (0, 0), (DAY_MS, DAY_MS)] {
        let mut listing = read_across_a_gap(delete_retention_ms, duration_ms);
        assert_eq!(position(&listing), Some(0));
        assert_eq!(accept(&mut listing, data(1, &[(1, "ink", "b")], 4)).unwrap_err(), OVERTAKEN);
    }
}

#[test]
fn a_gap_fails_no_list_whose_values_still_exist() {
    let mut listing = read_across_a_gap(0, 0);
    accept(&mut listing, data(0, &[(1, "pen", "a")], 9)).unwrap();
    accept(&mut listing, data(1, &[(1, "ink", "b"), (1, "pen", "later")], 9)).unwrap();
    assert_eq!(shown(listing), "cap=c ink=b pen=a");
}

#[test]
fn a_second_read_confirms_the_spilled_values_that_no_later_record_has_replaced() {
    let first_read = || {
        let mut run = spilling(begin(ListedTopic { delete_retention_ms: 0, ..topic(1, &[]) }, "", 0, &[4]), 2);
        accept(&mut run, data(0, &[(1, "pen", "a"), (1, "ink", "b")], 4)).unwrap();
        accept(&mut run, data(3, &[(1, ENCODED, "c")], 4)).unwrap();
        assert_eq!(position(&run), Some(1));
        run
    };

    let mut intact = first_read();
    accept(&mut intact, data(1, &[(1, "ink", "b")], 4)).unwrap();
    assert_eq!(shown(intact), "ink=b pen=c");

    assert_eq!(accept(&mut first_read(), data(3, &[(1, ENCODED, "c")], 4)).unwrap_err(), OVERTAKEN);
}

#[test]
fn a_list_within_the_retention_of_tombstones_reads_once() {
    assert_eq!(shown(read_across_a_gap(DAY_MS, 10_000)), "cap=c ink=b pen=a");
}

#[test]
fn a_list_does_not_mix_the_records_of_two_replicas() {
    let mut listing = begin(topic(1, &[]), "", 0, &[3]);
    accept(&mut listing, data(0, &[(1, "pen", "a")], 3)).unwrap();
    assert!(accept_from(&mut listing, 2, data(2, &[(1, "ink", "b")], 3), NOW_MS).unwrap_err().contains("new leader"));
}

#[test]
fn a_list_omits_deleted_records_and_records_without_a_key() {
    let mut listing = begin(topic(1, &[]), "", 1, &[3]);
    accept(&mut listing, data(0, &[(1, "a", "1"), (1, "b", "1"), (1, "", "1")], 3)).unwrap();
    assert_eq!(shown(listing), "b=1");
}

#[test]
fn a_list_omits_an_aborted_and_an_open_transaction_and_has_the_values_behind_them() {
    let of_producer = |id, offset| {
        let builder = BatchBuilder::new(offset, Compression::None).producer(id, 0, 0).transactional();
        Records::Bytes(builder.append(1, Some(b"k"), Some(b"v"), &[]).build())
    };
    let aborted_transactions = Some(vec![AbortedTransaction { producer_id: 7, first_offset: 0 }]);
    let empty = PartitionData { high_watermark: 3, ..data(0, &[], 1) };

    let mut listing = begin(topic(1, &[]), "", 0, &[3]);
    listing.reading = Reading::new(&Snapshot {
        extents: [(0, Extent { start: 0, stable_end: 1, end: 3 })].into(),
        ..listing.snapshot.clone()
    });
    accept(&mut listing, PartitionData { records: of_producer(7, 0), aborted_transactions, ..empty.clone() }).unwrap();
    // The first pass looks for markers.
    for _ in 0..2 {
        accept(&mut listing, PartitionData { records: of_producer(8, 1), ..empty.clone() }).unwrap();
        accept(&mut listing, data(2, &[(1, "pen", "a")], 1)).unwrap();
    }
    assert!(listing.listing.pending);
    assert_eq!(shown(listing), "pen=a");
}

#[test]
fn a_list_fails_if_another_topic_has_taken_the_name() {
    let other = ListedTopic { id: Uuid([2; 16]), ..topic(1, &[]) };
    assert!(read("", &[], &[&[(1, "pen", "a")]]).listing.finish(Vec::new(), &other, NOW_MS).is_err());
}

#[test]
fn a_reader_learns_only_the_policy_and_with_lookups_the_settings_of_the_expiry() {
    let told = |has_lookups: &str| -> Vec<String> {
        let settings = [
            ("cleanup.policy", "compact,delete"),
            ("retention.ms", "5"),
            ("segment.ms", "7"),
            ("yeoul.get.enable", has_lookups),
            ("yeoul.get.expired.ms", "9"),
        ];
        told_settings(&settings).into_keys().collect()
    };
    assert_eq!(told("true"), ["cleanup.policy", "retention.ms", "yeoul.get.enable", "yeoul.get.expired.ms"]);
    assert_eq!(told("false"), ["cleanup.policy"]);
}

#[test]
fn the_old_value_of_a_moved_key_does_not_return_when_retention_has_deleted_its_tombstone() {
    let listed = |policy, start| {
        let settings = told_settings(&[("cleanup.policy", policy), ("yeoul.growth.compacted.ms", "2")]);
        let mut run = begin(ListedTopic { settings, ..topic(1, &[]) }, "", start, &[start + 2]);
        accept(&mut run, data(start, &[(1, "moved", "a"), (DAY_MS, "later", "b")], start + 2)).unwrap();

        let topic = run.listing.topic.clone();
        let rows = run.listing.finish(Vec::new(), &topic, 9 * DAY_MS).unwrap().rows;
        Vec::from_iter(rows.into_iter().map(|(key, _)| key))
    };
    assert_eq!(listed("compact,delete", 5), ["later"]);
    assert_eq!(listed("compact,delete", 0), ["later", "moved"], "nothing was deleted");
    assert_eq!(listed("compact", 5), ["later", "moved"]);
}

/// Lets a list read only these offsets.
fn begin_live(offsets: &[i64], end: i64) -> Run {
    let mut run = begin(topic(1, &[]), "", 0, &[end]);
    let live = LiveOffsets::new(offsets.iter().copied().collect());
    let whole = std::mem::replace(&mut run.reading, Reading::new(&run.snapshot));
    live.steer(&mut run.reading);
    run.listing.method = Method::Live(live, whole);
    run
}

#[test]
fn a_list_fetches_only_the_offsets_that_the_leader_has_named() {
    let mut run = begin_live(&[5, 900_000], 1_000_000);
    assert_eq!(position(&run), Some(5));
    accept(&mut run, data(4, &[(1, "cap", "old"), (1, "pen", "a"), (1, "ink", "old")], 1_000_000)).unwrap();
    assert_eq!(position(&run), Some(900_000));
    accept(&mut run, data(900_000, &[(1, "ink", "b")], 1_000_000)).unwrap();
    assert_eq!(shown(run), "ink=b pen=a");
}

#[test]
fn scattered_keys_share_a_fetch() {
    let mut run = begin_live(&[0, 1000, 2000, 3000], 4000);
    accept(&mut run, data(0, &[(1, "pen", "a")], 4000)).unwrap();
    assert!(run.reading.partition_bytes > 100_000);
}

#[test]
fn a_list_reads_the_whole_log_if_a_named_record_is_gone() {
    let mut run = begin_live(&[1], 3);
    let compacted = || data(2, &[(1, "pen", "new")], 3);
    accept(&mut run, compacted()).unwrap();
    assert_eq!(position(&run), Some(0));
    accept(&mut run, compacted()).unwrap();
    assert_eq!(shown(run), "pen=new");
}

#[test]
fn a_list_that_reads_the_whole_log_again_forgets_its_spilled_records() {
    let mut run = spilling(begin_live(&[0, 1], 3), 1);
    accept(&mut run, data(0, &[(1, "erased", "a")], 3)).unwrap();
    for _ in 0..2 {
        accept(&mut run, data(2, &[(1, "pen", "new")], 3)).unwrap();
    }
    assert_eq!(shown(run), "pen=new");
}

#[test]
fn a_gap_makes_a_past_value_unknown_unless_the_lag_or_a_later_record_of_its_key_rules_that_out() {
    const END_MS: i64 = 100 * DAY_MS;
    // The log has `pen`, a gap, and `ink`.
    let gap_at = |keys: &[&'static str], lag_days: i64, start: i64, at_days: i64| {
        let lag = (lag_days * DAY_MS).to_string();
        let topic = topic(1, &[("yeoul.compaction.lag.lowest.ms", &lag)]);
        let mut run = begin(topic.clone(), "", start, &[start + 3]);
        let keys = keys.iter().map(|key| Bytes::from(*key)).collect();
        let selection = Selection { keys, at_ms: Some(at_days * DAY_MS), ..Selection::default() };
        run.listing = Listing::new(topic, &run.snapshot, selection, BYTES_MAX, END_MS);
        accept(&mut run, data(start, &[(DAY_MS, "pen", "1")], start + 3)).unwrap();
        accept(&mut run, data(start + 2, &[(3 * DAY_MS, "ink", "2")], start + 3)).unwrap();
        run.listing.doubt().map(|doubt| doubt.gap)
    };

    assert_eq!(gap_at(&["pen"], 0, 0, 2), Some(Gap::Compaction));
    assert_eq!(gap_at(&["ink"], 0, 0, 4), None);
    assert_eq!(gap_at(&[], 0, 0, 99), Some(Gap::Compaction));
    assert_eq!([gap_at(&[], 30, 0, 70), gap_at(&[], 30, 0, 72)], [Some(Gap::Compaction), None]);
    assert_eq!([gap_at(&["cap"], 30, 7, 72), gap_at(&["pen"], 30, 7, 72)], [Some(Gap::Deletion), None]);
    assert_eq!(gap_at(&["cap"], 30, 0, 72), Some(Gap::Compaction), "an erasure leaves the same gap");
}

#[test]
fn a_past_value_before_a_gap_counts_only_if_an_erasure_has_not_removed_it_during_the_read() {
    let read_twice = |value, second_read: PartitionData| {
        let topic = topic(1, &[("yeoul.compaction.lag.lowest.ms", &DAY_MS.to_string())]);
        let mut run = begin(topic.clone(), "", 0, &[4]);
        let selection = Selection { keys: vec!["pen".into()], at_ms: Some(NOW_MS), ..Selection::default() };
        run.listing = Listing::new(topic, &run.snapshot, selection, BYTES_MAX, NOW_MS);
        run.reading = Reading::new(&run.snapshot);
        accept(&mut run, data(0, &[(1, "pen", value)], 4)).unwrap();
        accept(&mut run, data(2, &[(NOW_MS + 1, "ink", "later")], 4)).unwrap();

        assert_eq!(position(&run), Some(0));
        accept(&mut run, second_read).map(|()| shown(run))
    };

    assert_eq!(read_twice("a", data(0, &[(1, "pen", "a")], 4)).unwrap(), "pen=a");
    for value in ["a", ""] {
        assert_eq!(read_twice(value, data(2, &[(NOW_MS + 1, "ink", "later")], 4)).unwrap_err(), OVERTAKEN);
    }
}

use metadata::{Delta, Image, WITNESS_VERSION};
use protocol::Uuid;
use protocol::compression::Compression;
use protocol::messages::register_broker_record::BrokerFeature;
use protocol::messages::{
    MetadataRecord, PartitionRecord, RegisterBrokerRecord, RoundFinding, RoundReply, TopicRecord, UndecidedWrite,
    ValueRecord,
};
use protocol::records::{BatchBuilder, BatchHeader};

use super::*;
use crate::table::{Floors, Table};

const PLAIN: i64 = -1;
const COMMITTING: i64 = 1;
const ABORTING: i64 = 2;
const DAY_MS: i64 = 24 * 3_600_000;

fn hash(key: impl ToString) -> KeyHash {
    KeyHash::new(&[7; 16], key.to_string().as_bytes())
}

/// Reads a log of offsets, producers and keys. Returns whether it has passed a gap.
fn catch_up(index: &mut Index, log: &[(i64, i64, &str)], ends: Ends) -> bool {
    let mut has_gap = false;
    while let Some(span) = index.next_span(ends, 0) {
        let mut batches = Vec::new();
        for (offset, producer, key) in log.iter().filter(|(offset, ..)| *offset >= span.offsets.start) {
            let mut batch = BatchBuilder::new(*offset, Compression::None);
            if *producer != PLAIN {
                batch = batch.producer(*producer, 0, 0).transactional();
            }
            batch.push(0, Some(key.as_bytes()), Some(b"value"), &[]);
            batches.extend(batch.build());
        }
        let mut writes = Vec::new();
        let is_aborted = |batch: &BatchHeader| span.is_stable && batch.producer_id == ABORTING;
        let scanned = span.scan(&batches, 1000, is_aborted, |record, write| {
            writes.push((hash(String::from_utf8_lossy(record.key.unwrap_or_default())), write));
            0
        });
        let scanned = scanned.expect("the batches are valid");
        index.apply(scanned, &writes);
        has_gap |= scanned.has_gap;
    }
    has_gap
}

fn ends(stable: i64, high_watermark: i64) -> Ends {
    Ends { start: 0, stable, high_watermark }
}

/// Returns the committed and the undecided offset of the key `k`.
fn state(index: &Index) -> (Option<i64>, Option<i64>) {
    (index.newest(&[hash("k")], &[]), index.undecided(&[hash("k")]))
}

#[test]
fn a_growing_table_keeps_each_offset_in_less_than_25_bytes() {
    let mut table = Table::default();
    for key in 0..50_000 {
        table.raise(hash(key), key, false, Floors::default());
        assert!(table.bytes() < 8192 + 23 * key as usize, "{key}");
    }
    table.raise(hash("last"), OFFSET_END - 1, false, Floors::default());
    assert!((0..50_000).all(|key| table.get(hash(key)) == Some(key)));
    assert_eq!([table.get(hash("last")), table.get(hash("absent"))], [Some(OFFSET_END - 1), None]);
}

#[test]
fn overlapping_transactions_do_not_fill_the_memory() {
    let mut table = Table::default();
    for key in 100..50_000 {
        table.raise(hash(key), key, false, Floors { all: key - 100, tombstones: 0 });
    }
    assert!(table.bytes() < 20_000);
    assert!((49_899..50_000).all(|key| table.get(hash(key)) == Some(key)));
}

#[test]
fn a_transactional_write_is_undecided_until_its_marker_and_counts_only_after_a_commit() {
    for (producer, newest) in [(COMMITTING, 1), (ABORTING, 0)] {
        let log = [(0, PLAIN, "k"), (1, producer, "k")];
        let mut index = Index::default();
        catch_up(&mut index, &log, ends(1, 2));
        assert_eq!(state(&index), (Some(0), Some(1)));
        catch_up(&mut index, &log, ends(2, 2));
        assert_eq!(state(&index), (Some(newest), None));
    }
}

#[test]
fn a_plain_write_behind_an_open_transaction_wins_before_and_after_the_commit() {
    let mut index = Index::default();
    for stable in 0..=2 {
        catch_up(&mut index, &[(0, COMMITTING, "k"), (1, PLAIN, "k")], ends(stable, 2));
        assert_eq!(state(&index), (Some(1), None));
    }
}

#[test]
fn records_outside_the_ends_do_not_count() {
    let mut index = Index::default();
    let log = [(0, PLAIN, "k"), (1, PLAIN, "other"), (2, PLAIN, "k")];
    assert!(!catch_up(&mut index, &log, Ends { start: 1, ..ends(2, 2) }));
    assert_eq!(state(&index), (None, None));
}

#[test]
fn a_record_that_compaction_removes_before_the_index_reads_it_demands_newer_ends() {
    let mut index = Index::default();
    let log = [(1, PLAIN, "other"), (2, PLAIN, "k")];
    assert!(catch_up(&mut index, &log, ends(2, 2)));
    assert!(!catch_up(&mut index, &log, ends(3, 3)));
    assert_eq!(state(&index), (Some(2), None));
}

#[test]
fn a_key_whose_record_is_gone_is_absent_only_while_its_entry_is_unchanged() {
    let mut index = Index::default();
    for (end, newest) in [(1, None), (2, Some(1))] {
        catch_up(&mut index, &[(0, PLAIN, "k"), (1, PLAIN, "k")], ends(end, end));
        assert_eq!(index.newest(&[hash("other form"), hash("k")], &[0]), newest);
    }
}

#[test]
fn an_index_outlives_its_records_only_after_a_day_and_a_new_log_start() {
    let mut index = Index::default();
    catch_up(&mut index, &[(0, PLAIN, "k")], ends(1, 1));
    assert!(!index.has_outlived_records(DAY_MS));
    catch_up(&mut index, &[], Ends { start: 1, ..ends(1, 1) });
    assert_eq!([index.has_outlived_records(DAY_MS - 1), index.has_outlived_records(DAY_MS)], [false, true]);
}

/// Appends a record for each key, and returns the size of the index. `stable` limits the last stable offset.
fn write(index: &mut Index, end: &mut i64, keys: std::ops::Range<i64>, value: Option<&[u8]>, stable: i64) -> usize {
    let mut batch = BatchBuilder::new(*end, Compression::None);
    for key in keys {
        batch.push(0, Some(key.to_string().as_bytes()), value, &[]);
        *end += 1;
    }
    let batch = batch.build();

    while let Some(span) = index.next_span(ends(stable.min(*end), *end), 0) {
        let mut writes = Vec::new();
        let visit = |record: &protocol::records::RecordRef<'_>, write| {
            writes.push((hash(String::from_utf8_lossy(record.key.unwrap_or_default())), write));
            0
        };
        let scanned = span.scan(&batch, 1 << 20, |_| false, visit).expect("the batch is valid");
        index.apply(scanned, &writes);
    }
    index.bytes()
}

fn drop_all_dead_keys(index: &mut Index) {
    while index.has_dead_keys() {
        index.drop_dead_keys();
    }
}

fn index_with_puts() -> Index {
    let mut index = Index::default();
    index.has_puts = true;
    index
}

#[test]
fn a_shop_that_deletes_its_old_orders_needs_only_the_memory_of_the_others() {
    const KEPT: i64 = 10_000;
    let mut index = index_with_puts();
    let mut end = 0;
    for first in (0..5 * KEPT).step_by(100) {
        assert!(write(&mut index, &mut end, first..first + 100, Some(b"paid"), i64::MAX) < 28 * KEPT as usize);
        write(&mut index, &mut end, first - KEPT..first - KEPT + 100, None, i64::MAX);
    }
    assert!((4 * KEPT..5 * KEPT).all(|key| index.newest(&[hash(key)], &[]).is_some()));

    // The memory also returns without further orders.
    write(&mut index, &mut end, 4 * KEPT..5 * KEPT, None, i64::MAX);
    drop_all_dead_keys(&mut index);
    assert!(index.bytes() < 10_000);
}

#[test]
fn a_tombstone_stays_in_a_small_index_without_puts_and_above_the_last_stable_offset() {
    for (mut index, keys, stable) in
        [(index_with_puts(), 100, i64::MAX), (Index::default(), 10_000, i64::MAX), (index_with_puts(), 10_000, 1)]
    {
        let mut end = 0;
        write(&mut index, &mut end, 0..keys, Some(b"paid"), stable);
        write(&mut index, &mut end, 0..keys, None, stable);
        drop_all_dead_keys(&mut index);
        assert!((0..keys).all(|key| index.newest(&[hash(key)], &[]) == Some(keys + key)));
    }
}

#[test]
fn expired_keys_leave_the_index_without_a_rebuild() {
    let mut index = Index::default();
    let before = write(&mut index, &mut 0, 0..10_000, Some(b"paid"), i64::MAX);
    index.next_span(Ends { start: 9_000, ..ends(10_000, 10_000) }, 0);
    drop_all_dead_keys(&mut index);

    assert!(index.bytes() < before / 5);
    assert!((0..10_000).all(|key| index.newest(&[hash(key)], &[]).is_some() == (key >= 9_000)));
}

#[test]
fn the_largest_topic_loses_its_index_until_it_has_room_or_time_has_passed() {
    let [large, small] = [1, 2].map(|byte| Uuid([byte; 16]));
    for (bytes_max, uptime_ms, returns) in [(100, 1000, false), (110, 1000, true), (100, DAY_MS, true)] {
        let mut budget = Budget::default();
        assert!(budget.admit(large, String::new(), 70, 100, 0));
        assert!(budget.admit(small, String::new(), 40, 100, 0));
        assert!(!budget.admit(large, String::new(), 70, 100, 0));
        assert_eq!(budget.admit(large, String::new(), 0, bytes_max, uptime_ms), returns);
        assert_eq!(budget.evicted().is_empty(), returns);
    }
}

#[test]
fn many_small_topics_do_not_evict_the_index_of_another_owner_in_any_order() {
    for place in 0..8 {
        let mut budget = Budget::default();
        for number in 0..8 {
            let (owner, bytes) = if number == place { ("shop", 40) } else { ("tenant", 15) };
            budget.admit(Uuid([number; 16]), owner.to_owned(), bytes, 100, 0);
        }
        assert_eq!((budget.bytes_of(Uuid([place; 16])), budget.evicted().len()), (40, 3));
    }
}

#[test]
fn a_start_waits_neither_for_a_load_that_stands_still_nor_for_an_endless_one() {
    assert!(start_awaits_loads(0, 59_000, 60_000));
    assert!(!start_awaits_loads(0, 1000, 60_000));
    assert!(!start_awaits_loads(0, DAY_MS, DAY_MS));
}

#[test]
fn scans_pass_a_large_batch_in_parts_and_visit_each_key_once() {
    let mut batch = BatchBuilder::new(0, Compression::Zstd);
    for _ in 0..5 {
        batch.push(0, Some(b"k"), Some(b"value"), &[]);
    }
    let batch = batch.build();

    let mut index = Index::default();
    let mut parts = Vec::new();
    while let Some(span) = index.next_span(ends(5, 5), 0) {
        let mut offsets = Vec::new();
        let scanned = span.scan(
            &batch,
            1000,
            |_| false,
            |_, write| {
                offsets.push(write.offset);
                600 << 10
            },
        );
        index.apply(scanned.unwrap(), &[]);
        parts.push(offsets);
    }
    assert_eq!(parts, [vec![0, 1], vec![2, 3], vec![4]]);
}

fn partition(leader: i32, isr: &[i32]) -> PartitionRecord {
    PartitionRecord { replicas: vec![1, 2], isr: isr.to_vec(), leader, ..PartitionRecord::default() }
}

/// Nodes 1 to 3 are brokers, and node 4 is the witness.
fn view(topic: u8, fenced: &[i32], partitions: &[PartitionRecord]) -> Result<View, Obstacle> {
    let topic_id = Uuid([topic; 16]);
    let mut records: Vec<MetadataRecord> = vec![TopicRecord { name: "t".to_owned(), topic_id }.into()];
    for broker_id in 1..=4 {
        let level = i16::from(broker_id == 4);
        let name = WITNESS_VERSION.to_owned();
        let features = vec![BrokerFeature { name, min_supported_version: level, max_supported_version: 1 }];
        let fenced = fenced.contains(&broker_id);
        records.push(RegisterBrokerRecord { broker_id, fenced, features, ..Default::default() }.into());
    }
    for (partition_id, partition) in (0..).zip(partitions) {
        records.push(PartitionRecord { topic_id, partition_id, ..partition.clone() }.into());
    }
    let mut image = Image::default();
    for record in &records {
        image.apply(record, &mut Delta::default()).expect("the record is valid");
    }
    View::of(&image.cluster, image.topics.by_id(topic_id).expect("the topic exists"))
}

fn reply(view: &View, keys: usize) -> Option<RoundReply> {
    let findings = vec![RoundFinding::default(); keys];
    Some(RoundReply { view: view.digest.to_vec().into(), findings, ..RoundReply::default() })
}

#[test]
fn a_round_fails_if_one_leader_is_silent_or_knows_a_change() {
    let led_by = |leader| partition(leader, &[1, 2]);
    let own = view(1, &[], &[led_by(1), led_by(2)]).unwrap();
    let with = |second| own.verdict(vec![reply(&own, 3), second]);
    assert_eq!(with(reply(&own, 2)).unwrap().len(), 2);
    assert_eq!(with(None).unwrap_err().reason, "broker 2 does not answer");
    let elected = view(1, &[], &[led_by(1), PartitionRecord { partition_epoch: 9, ..led_by(1) }]);
    let grown = view(1, &[], &[led_by(1), led_by(2), led_by(2)]);
    let recreated = view(2, &[], &[led_by(1), led_by(2)]);
    for other in [elected, grown, recreated] {
        assert!(with(reply(&other.unwrap(), 3)).unwrap_err().reason.contains("other metadata"));
    }
}

#[test]
fn the_first_obstacle_of_a_key_decides_whether_a_retry_is_useless() {
    let own = view(1, &[], &[partition(1, &[1, 2]), partition(2, &[1, 2])]).unwrap();
    let with = |obstacle: &str, is_lasting| {
        let finding = RoundFinding { obstacle: obstacle.to_owned(), is_lasting, ..RoundFinding::default() };
        Some(RoundReply { findings: vec![finding], ..reply(&own, 0)? })
    };
    let is_lasting = |first, second| own.verdict(vec![first, second]).unwrap()[0].is_lasting;

    assert!(is_lasting(with("", false), with("any words", true)));
    assert!(is_lasting(with("any words", true), with("other words", false)));
    assert!(!is_lasting(with("any words", false), with("other words", true)));
}

#[test]
fn a_round_asks_each_leader_or_does_not_start() {
    let nodes = |fenced, partition| view(1, fenced, &[partition]).ok().map(|view| Vec::from_iter(view.nodes));
    assert_eq!(nodes(&[], partition(2, &[1, 2])), Some(vec![2]));
    assert_eq!(nodes(&[2], partition(1, &[1, 4])), Some(vec![1]));
    assert_eq!(nodes(&[1], partition(1, &[1])), None);
    assert_eq!(nodes(&[1, 2], partition(4, &[4])), None);
    assert_eq!(nodes(&[1, 2], partition(-1, &[])), None);
}

#[test]
fn the_later_timestamp_and_then_the_higher_partition_wins_even_as_a_tombstone() {
    let mut records = [(3, 10, true), (1, 20, true), (2, 20, false), (0, 5, false)];
    for _ in 0..records.len() {
        records.rotate_left(1);
        let mut finding = RoundFinding::default();
        for (partition, timestamp, has_value) in records {
            let value = has_value.then(|| "value".into());
            add_record(&mut finding, ValueRecord { partition, timestamp, value, ..ValueRecord::default() });
        }
        let response = response(finding, false);
        assert_eq!(response.record.map(|it| (it.partition, it.value)), Some((2, None)));
        assert_eq!(response.conflicts, [1, 3]);
    }
}

#[test]
fn a_tombstone_that_loses_to_a_value_is_a_conflict() {
    let mut finding = RoundFinding::default();
    add_record(&mut finding, ValueRecord { timestamp: 9, value: Some("12".into()), ..ValueRecord::default() });
    add_record(&mut finding, ValueRecord { partition: 1, timestamp: 5, value: None, ..ValueRecord::default() });
    assert_eq!(response(finding, false).conflicts, [1]);
}

#[test]
fn a_lookup_does_not_wait_for_later_transactions() {
    let write = |offset, stable_offset| UndecidedWrite { partition: 0, offset, stable_offset };
    let later = |stable_offset| RoundFinding { undecided: vec![write(9, stable_offset)], ..RoundFinding::default() };
    let awaited = [write(5, 5)];
    assert!(is_pending(&awaited, &later(5)));
    assert!(!is_pending(&awaited, &later(7)));
    assert!(!is_pending(&awaited, &RoundFinding::default()));
    let plain_write = ValueRecord { offset: 6, ..ValueRecord::default() };
    assert!(!is_pending(&awaited, &RoundFinding { records: vec![plain_write], ..later(5) }));
}

#[test]
fn a_value_expires_with_the_retention_and_needs_a_timestamp_beside_other_partitions() {
    let remaining = |timestamp, partitions| {
        let record = ValueRecord { timestamp, value: Some("1".into()), ..Default::default() };
        let mut finding = RoundFinding { records: vec![record], ..Default::default() };
        drop_expired(&mut finding, 100, partitions).ok().map(|()| finding.records.len())
    };
    assert_eq!([99, 100, -1].map(|timestamp| remaining(timestamp, 1)), [Some(0), Some(1), Some(1)]);
    assert_eq!([99, 100, -1].map(|timestamp| remaining(timestamp, 2)), [Some(0), Some(1), None]);
}

#[test]
fn a_value_that_a_former_retention_had_expired_is_unknown() {
    let is_known = |timestamp, value: Option<&'static str>, expired_ms| {
        let record = ValueRecord { timestamp, value: value.map(Into::into), ..Default::default() };
        check_former_retention(&RoundFinding { records: vec![record], ..Default::default() }, expired_ms).is_ok()
    };

    assert_eq!([-1, 99, 100].map(|timestamp| is_known(timestamp, Some("1"), 100)), [false, false, true]);
    assert!(is_known(99, None, 100));
    assert!(is_known(-1, Some("1"), 0));
}

#[test]
fn a_snapshot_has_the_keys_the_ids_and_the_expiries_of_its_index() {
    let id_key = protocol::ledger::id_key("once");
    let mut index = Index::default();
    index.has_puts = true;
    catch_up(&mut index, &[(0, PLAIN, "k"), (1, PLAIN, "k"), (2, PLAIN, &id_key)], ends(3, 3));
    index.forget_ids(DAY_MS, 0);
    index.ledger.add_expiry(1, 99);
    let bytes = index.encode([7; 16]).unwrap();

    let (loaded, secret) = Index::decode(&bytes).unwrap();

    assert_eq!(state(&loaded), (Some(1), None));
    assert_eq!(loaded.live_offsets(), [1]);
    assert_eq!(loaded.ledger.id_offset(hash(&id_key)), Some(2));
    assert_eq!(loaded.ledger.next_due_ms(), Some(99));
    assert_eq!(loaded.encode(secret).as_ref(), Some(&bytes));
    assert!(Index::decode(&bytes[..bytes.len() - 1]).is_none());
}

//! Payloads of other brokers, valid and damaged.

use proptest::prelude::*;

use super::*;

fn cluster() -> Cluster {
    let mut cluster =
        Cluster::new().with_topic("a", &[20, 20]).with_group("g", "a", &[("app", 600, 9), ("other", 0, 0)]);
    let disk = DiskReading { path: "/data".to_owned(), space: Some((9 * GB, GB)), ..DiskReading::default() };
    cluster.broker(1).disks = vec![DiskReading { largest_topics: vec![(cluster.topic("a").id, GB)], ..disk }];
    cluster.broker(1).produce_latency = vec![(1, 2)];
    cluster.broker(1).process.shortage = Some(Shortage { max: 9, client_id: "app".to_owned(), ..Shortage::default() });
    cluster
}

#[test]
fn a_payload_must_be_complete_and_have_this_version() {
    let reading = cluster().reading(1);
    let payload = encode(&reading);
    assert_eq!(decode(&payload), Some(reading.clone()));

    // The only valid prefixes are the payloads of six older brokers.
    let prefixes = Vec::from_iter((0..payload.len()).filter_map(|len| decode::<Reading>(&payload[..len])));
    assert_eq!(prefixes, vec![reading; 6]);
    assert_eq!(decode::<Reading>(&[&[payload[0] + 1], &payload[1..]].concat()), None);
}

#[test]
fn the_oldest_incomplete_message_follows_all_that_an_older_broker_reads_and_sends() {
    let with = |first_incomplete| {
        let mut reading = cluster().reading(1);
        let share = ShareOffset { partition: 0, start_offset: Some(3), complete_count: 9, first_incomplete };
        reading.groups[0].share_offsets = vec![("a".to_owned(), vec![share])];
        reading
    };
    let payload = encode(&with(Some(5)));
    assert_eq!(decode(&payload), Some(with(Some(5))));

    // The option and its value have a byte each, and so have the four later fields behind them.
    assert_eq!(decode(&payload[..payload.len() - 6]), Some(with(None)));
}

#[test]
fn a_newer_broker_can_add_a_fault_or_a_last_field() {
    let reading = cluster().reading(1);
    let longer = [encode(&reading), vec![7]].concat();
    assert_eq!(decode::<Reading>(&longer), Some(reading));
    assert_eq!(decode::<crate::Fault>(&encode(&100_u64)), Some(crate::Fault::Unknown));
}

#[test]
fn a_length_beyond_the_payload_is_invalid() {
    assert_eq!(decode::<Vec<Position>>(&encode(&u64::MAX)), None);
    assert_eq!(decode::<String>(&encode(&(1_u64 << 40))), None);
}

fn extreme() -> impl Strategy<Value = i64> {
    prop_oneof![Just(i64::MIN), Just(i64::MAX), -2..2_i64, Just(START_MS), any::<i64>()]
}

/// Merges and derives everything that a page can ask for.
fn merge(cluster: &mut Cluster, reading: Reading, lookup: Lookup) {
    let mut draft = cluster.merger.draft(cluster.now_ms, &cluster.layout(), [(1, reading)].into());
    draft.set_lookups(&[(1, vec![lookup; 3]), (7, vec![lookup])].into());
    let sample = cluster.merger.finish(draft);
    for group in &only_topic(&sample, "a").groups {
        drop((sample.diagnosis(group), group.lag_history(sample.at_ms), sample.produced_history()));
    }
}

proptest! {
    #[test]
    fn integers_survive_their_encoding(signed in extreme(), unsigned: u64) {
        prop_assert_eq!(decode(&encode(&(signed, unsigned))), Some((signed, unsigned)));
    }

    #[test]
    fn a_damaged_reading_causes_no_panic(changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4)) {
        let mut cluster = cluster();
        cluster.after_minutes(1);
        cluster.pass(3_600);
        let mut payload = encode(&cluster.reading(1));
        changes.iter().for_each(|(index, byte)| *index.get_mut(&mut payload) = *byte);
        if let Some(reading) = decode(&payload) {
            merge(&mut cluster, reading, Lookup::Skipped);
        }
    }

    #[test]
    fn extreme_offsets_and_times_cause_no_panic(rounds in prop::collection::vec((prop::array::uniform8(extreme()), -4_000..4_000_i64), 1..6)) {
        let mut cluster = cluster();
        for ([offset, at_ms, first_offset, next_offset, last_ms, retention_ms, timestamp, count], seconds) in rounds {
            cluster.now_ms += seconds * 1_000;
            let mut reading = cluster.reading(1);
            reading.groups[0].commits[0].1[0] = Commit { partition: 0, offset, at_ms };
            reading.topics[0].retention.ms = Some(retention_ms);
            let (log, size_bytes) = (&mut reading.topics[0].logs[0], count.cast_unsigned());
            log.extent = LogExtent { first_offset, next_offset, size_bytes, tier: None, backup_lag_ms: None, last_append_ms: Some(last_ms), in_memory_since_ms: None };
            log.counters.messages = size_bytes;
            merge(&mut cluster, reading, if count % 2 == 0 { Lookup::Skipped } else { message(timestamp) });
        }
    }
}

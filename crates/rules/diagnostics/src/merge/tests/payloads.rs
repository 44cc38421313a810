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
fn a_reading_arrives_whole() {
    let mut reading = cluster().reading(1);
    reading.groups[0].members[0].member.principal = Some("User:ann".to_owned());
    reading.disks[0].state = DiskState::Failed { error: "EIO".to_owned(), since_ms: None };
    assert_eq!(through_json(&reading), reading);
}

#[test]
fn a_newer_broker_can_add_a_field_or_a_fault() {
    let reading = cluster().reading(1);
    let mut json = serde_json::to_value(&reading).unwrap();
    json["condition"]["later"] = 7.into();
    assert_eq!(serde_json::from_value::<Reading>(json).unwrap(), reading);
    assert_eq!(serde_json::from_str::<Fault>(r#""later""#).unwrap(), Fault::Unknown);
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
    fn a_damaged_reading_causes_no_panic(changes in prop::collection::vec((any::<prop::sample::Index>(), b'0'..=b'9'), 1..4)) {
        let mut cluster = cluster();
        cluster.after_minutes(1);
        cluster.pass(3_600);
        let mut payload = serde_json::to_vec(&cluster.reading(1)).unwrap();
        changes.iter().for_each(|(index, byte)| *index.get_mut(&mut payload) = *byte);
        if let Ok(reading) = serde_json::from_slice(&payload) {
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

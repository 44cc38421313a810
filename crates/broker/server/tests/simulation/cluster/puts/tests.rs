//! The attacks on puts, and their meetings with other features. [`attack`] runs the oracle after its script.

use std::time::Duration;

use futures::future::{join, join_all};
use host::sim::DiskSpeed;
use host::threads::uptime;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    AlterClientQuotasRequest, DeleteRecordsRequest, EraseRecordsRequest, ErasureEntry, PutValuesRequest,
    PutValuesResponse, PutWrite, WriteTxnMarkersRequest,
};
use protocol::{ErrorCode, Uuid};

use super::super::backups::{self, Moment};
use super::super::bucket::Outage;
use super::super::connections::{Connections, succeeded};
use super::super::features::Features;
use super::super::layout::Layout;
use super::super::lookups::get;
use super::super::reassignments::reassign;
use super::super::script::{SETTLING, Script, script, script_with};
use super::super::stored::StoredLog;
use super::super::tiers::set_flag;
use super::{SHOP_TOPIC, add, creatable, delete, look_up, order, send, set, write};
use crate::history::verified_batches;
use crate::support::{fetch, produce};
use crate::world::now_ms;

/// Node 1 is the controller. Broker 5 has no replica, so it always forwards.
pub(super) fn four_brokers() -> Layout {
    Layout::of(1..=1, 2..=5)
}

/// Creates the topic, runs the steps, heals all links, and checks each answer.
pub(super) fn attack(layout: Layout, replicas: &[i32], settings: &[(&str, &str)], steps: impl FnOnce(&mut Script<'_>)) {
    script(layout, |script| {
        script.create_topic(creatable(-1, settings), replicas);
        steps(script);

        script.heal();
        let clients = script.cluster.clients;
        script.retry(async move |connections| write(connections, clients.any_broker(), vec![add("pad", 0)]).await);
        let log = script.retry(async |connections| read_log(connections).await);
        clients.puts.check(&log, &clients.events);
    });
}

/// Reads at least up to the last acknowledged put.
pub(super) async fn read_log(connections: &mut Connections<'_>) -> Option<StoredLog> {
    let clients = connections.clients;
    let partitions = connections.metadata(clients.any_broker(), SHOP_TOPIC).await?;
    let leader = Some(partitions[0].leader_id).filter(|id| *id >= 0)?;

    let mut bytes: Vec<u8> = Vec::new();
    let mut offset = 0;
    while offset < clients.puts.acknowledged_end() {
        let response = connections.request(leader, &fetch(SHOP_TOPIC, 0, offset, 0), 12).await?;
        let fetched = &response.responses[0].partitions[0];
        succeeded("Fetch", fetched.error_code)?;
        let batches = verified_batches(connections.received(leader, (SHOP_TOPIC, 0), &fetched.records))?;
        offset = batches.last()?.0.next_offset();
        for (_, batch) in &batches {
            bytes.extend_from_slice(batch);
        }
    }
    StoredLog::new(format!("the log of broker {leader}"), 0, &bytes.into())
}

fn basket(name: &str) -> Vec<PutWrite> {
    vec![order(&format!("order/{name}"), "1 pen"), add("pen", -1)]
}

/// Repeats a put until it is written.
pub(super) fn must_write(script: &mut Script<'_>, broker: i32, writes: Vec<PutWrite>) {
    script.retry(async move |connections| write(connections, broker, writes.clone()).await);
}

/// Sends a put once. A silent broker counts as `REQUEST_TIMED_OUT`.
pub(super) fn put(script: &mut Script<'_>, broker: i32, writes: Vec<PutWrite>) -> PutValuesResponse {
    race(script, vec![(broker, writes)]).remove(0)
}

/// Sends each put once to its broker, all at the same time.
fn race(script: &mut Script<'_>, puts: Vec<(i32, Vec<PutWrite>)>) -> Vec<PutValuesResponse> {
    let responses = script.retry(async move |connections| {
        let mut sends = Vec::new();
        for (broker, writes) in puts.clone() {
            let mut own = connections.another();
            sends.push(async move { send(&mut own, broker, writes).await });
        }
        Some(join_all(sends).await)
    });
    let silence = PutValuesResponse { error_code: ErrorCode::RequestTimedOut.code(), ..Default::default() };
    responses.into_iter().map(|response| response.unwrap_or_else(|| silence.clone())).collect()
}

/// Returns the reason of a refusal, or the name of the error.
pub(super) fn outcome(response: &PutValuesResponse) -> String {
    match &response.refusal {
        Some(refusal) => refusal.reason.clone(),
        None => ErrorCode::from(response.error_code).name().to_owned(),
    }
}

fn has_no_verdict(response: &PutValuesResponse) -> bool {
    !super::oracle::is_verdict(response)
}

pub(super) fn value(script: &mut Script<'_>, broker: i32, key: &'static str) -> String {
    script.retry(async move |connections| look_up(connections, broker, key).await)
}

fn set_flush(script: &Script<'_>, id: i32, flush: Duration) {
    script.cluster.nodes[id as usize - 1].disk.set_speed(DiskSpeed { flush, ..DiskSpeed::default() });
}

#[test]
fn fifty_buyers_on_all_brokers_get_exactly_ten_pens() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        must_write(script, 2, vec![add("pen", 10)]);
        let buyers = Vec::from_iter((0..50).map(|number: i32| (2 + number % 4, basket(&number.to_string()))));
        let count =
            |responses: &[PutValuesResponse], name: &str| responses.iter().filter(|it| outcome(it) == name).count();

        let first = race(script, buyers.clone());
        assert_eq!([count(&first, "NONE"), count(&first, "insufficient")], [10, 40]);
        let repeated = race(script, buyers);
        assert_eq!([count(&repeated, "exists"), count(&repeated, "insufficient")], [10, 40]);
        assert_eq!(value(script, 5, "pen"), "0");
    });
}

/// Broker 3 has the first basket, but cannot commit it without broker 4.
#[test]
fn a_new_leader_does_not_sell_the_pen_of_an_inherited_basket_again() {
    attack(four_brokers(), &[2, 3, 4], &[("min.insync.replicas", "3")], |script| {
        must_write(script, 2, vec![add("pen", 1)]);
        script.cluster.disconnect(2, 4, Duration::MAX);
        script.cluster.disconnect(3, 4, Duration::MAX);
        assert!(has_no_verdict(&put(script, 2, basket("first"))));

        script.kill(2);
        assert!(has_no_verdict(&put(script, 3, basket("second"))));
        script.start(2);
        script.heal();
        put(script, 3, basket("third"));
    });
}

/// The first round has given up, and its basket is still in the log.
#[test]
fn a_round_does_not_decide_on_the_unflushed_tail_of_an_earlier_round() {
    attack(four_brokers(), &[2], &[], |script| {
        must_write(script, 2, vec![add("pen", 1)]);
        set_flush(script, 2, Duration::from_secs(7));
        assert_eq!(outcome(&put(script, 2, basket("first"))), "REQUEST_TIMED_OUT");

        set_flush(script, 2, Duration::ZERO);
        assert_ne!(outcome(&put(script, 2, basket("second"))), "NONE");
    });
}

/// The follower stays in the ISR, so only the wait for the log's end stops the second round.
#[test]
fn a_round_does_not_decide_on_the_uncommitted_tail_of_an_earlier_round() {
    let patience = [("replica.lag.time.max.ms", "30000"), ("yeoul.replica.slow.ms", "30000")];
    script_with(four_brokers(), &patience, |script| {
        script.create_topic(creatable(-1, &[]), &[2, 3]);
        must_write(script, 2, vec![add("pen", 1)]);
        script.cluster.disconnect(2, 3, uptime() + Duration::from_secs(6));

        assert_eq!(outcome(&put(script, 2, basket("first"))), "REQUEST_TIMED_OUT");
        assert_eq!(outcome(&put(script, 2, basket("second"))), "insufficient");
    });
}

/// The buyers never pause, so some round always awaits its commit.
#[test]
fn puts_succeed_again_after_a_stall() {
    let patience = [("replica.lag.time.max.ms", "30000"), ("yeoul.replica.slow.ms", "30000")];
    script_with(four_brokers(), &patience, |script| {
        script.create_topic(creatable(-1, &[]), &[2, 3]);
        must_write(script, 2, vec![add("pen", 0)]);
        script.set_latency(2, 3, Duration::from_millis(50));
        let healed_at = uptime() + Duration::from_secs(7);
        script.cluster.disconnect(2, 3, healed_at);

        let late_outcomes = script.retry(async move |connections| {
            let buyer = |number: u64| {
                let mut own = connections.another();
                async move {
                    tokio::time::sleep(Duration::from_millis(20 * number)).await;
                    let mut last = None;
                    while uptime() < healed_at + Duration::from_secs(3) {
                        last = send(&mut own, 2, vec![add("pen", 1)]).await;
                        tokio::time::sleep(Duration::from_millis(10)).await;
                    }
                    last.as_ref().map(outcome)
                }
            };
            Some(join_all((0..4).map(buyer).collect::<Vec<_>>()).await)
        });
        assert_eq!(late_outcomes, vec![Some("NONE".to_owned()); 4]);
    });
}

#[test]
fn a_former_leader_does_not_say_sold_out() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        // A broker with a follower does not consider itself isolated.
        script.create_topic(Features::compaction().topic("other", -1, &[]), &[2, 5]);
        must_write(script, 2, vec![add("pen", 0)]);
        script.cut_off(&[2, 5]);
        must_write(script, 3, vec![add("pen", 5)]);

        for broker in [2, 5] {
            let response = put(script, broker, basket("late"));
            assert!(has_no_verdict(&response), "broker {broker}: {response:?}");
        }
    });
}

#[test]
fn no_refusal_rests_on_an_order_that_its_leader_then_loses() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        must_write(script, 2, vec![add("pen", 1)]);
        script.cluster.disconnect(2, 3, Duration::MAX);
        script.cluster.disconnect(2, 4, Duration::MAX);

        // The round of a first refusal waits for the distant controller, so the orders share the next round.
        script.set_latency(1, 2, Duration::from_millis(50));
        script.retry(async |connections| {
            let rival = |number: i32| {
                let mut own = connections.another();
                async move {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    send(&mut own, 2, vec![order("order/1", &number.to_string())]).await
                }
            };
            let rivals = join_all((0..8).map(rival).collect::<Vec<_>>());
            Some(join(send(connections, 2, vec![add("ink", -1)]), rivals).await)
        });

        // The oracle finds a refusal with the value of a lost order.
        script.kill(2);
        script.start(2);
    });
}

#[test]
fn a_torn_write_leaves_no_half_basket() {
    attack(four_brokers(), &[2], &[], |script| {
        for _ in 0..5 {
            must_write(script, 2, vec![add("pen", 20), add("ink", 20)]);
            script.cluster.nodes[1].tear_write();
            for _ in 0..30 {
                if put(script, 2, vec![add("pen", -1), add("ink", -1)]).error_code != 0 {
                    break;
                }
            }

            script.cluster.nodes[1].cancel_torn_write();
            script.cluster.run_for(SETTLING);
            assert_eq!(value(script, 2, "pen"), value(script, 2, "ink"));
        }
    });
}

#[test]
fn a_broker_does_not_repeat_a_put_whose_reply_is_lost() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        must_write(script, 5, vec![add("ink", 1)]);
        script.cluster.cut((2, 5), Duration::MAX);
        assert_eq!(outcome(&put(script, 5, vec![add("pen", 1)])), "REQUEST_TIMED_OUT");

        script.heal();
        assert_eq!(value(script, 5, "pen"), "1");
    });
}

/// Broker 5 has forwarded no put before, so it has no idle connection.
#[test]
fn a_put_that_gets_no_connection_to_the_leader_has_a_known_outcome() {
    attack(four_brokers(), &[2], &[], |script| {
        must_write(script, 2, vec![add("ink", 1)]);
        script.cluster.disconnect(2, 5, Duration::MAX);
        assert_eq!(outcome(&put(script, 5, vec![add("pen", 1)])), "LEADER_NOT_AVAILABLE");

        script.heal();
        assert_eq!(value(script, 5, "pen"), "");
    });
}

/// The commit fails as soon as the ISR shrinks. The leader keeps the records, and accepts puts again soon after.
#[test]
fn a_broker_does_not_repeat_a_put_whose_commit_fails() {
    attack(four_brokers(), &[2, 3, 4], &[("min.insync.replicas", "3")], |script| {
        must_write(script, 5, vec![add("ink", 1)]);
        script.cluster.disconnect(2, 4, uptime() + Duration::from_millis(2_500));
        put(script, 5, vec![add("pen", 1)]);

        script.heal();
        assert_ne!(value(script, 5, "pen"), "2");
    });
}

#[test]
fn markers_of_refused_transactions_fail_no_put() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        must_write(script, 2, vec![add("ink", 1)]);
        script.retry(async |connections| {
            let mut coordinator = connections.another();
            let markers = async {
                for producer_id in 0..60 {
                    let topic = WritableTxnMarkerTopic { name: SHOP_TOPIC.to_owned(), partition_indexes: vec![0] };
                    let marker = WritableTxnMarker { producer_id, topics: vec![topic], ..Default::default() };
                    coordinator.request(2, &WriteTxnMarkersRequest { markers: vec![marker] }, 1).await;
                    coordinator.clients.pause(100).await;
                }
            };
            let puts = async {
                for _ in 0..60 {
                    assert!(write(connections, 2, vec![add("pen", 1)]).await.is_some(), "a put fails");
                }
            };
            join(markers, puts).await;
            Some(())
        });

        let log = script.retry(async |connections| read_log(connections).await);
        assert!(log.batches.iter().any(|(header, _)| header.is_control()), "the log has no marker");
    });
}

#[test]
fn the_last_upload_of_a_stopping_leader_has_each_written_put() {
    script(Layout::with_compacted_backup(), |script| {
        let clients = script.cluster.clients;
        script.create_topic(creatable(-1, &[(backups::ENABLE, "true")]), &[2]);
        must_write(script, 2, vec![add("pen", 1)]);
        script.cluster.run_for(SETTLING);

        script.cluster.nodes[1].terminate();
        script.cluster.nodes[1].down_until = Duration::MAX;
        script.retry(async |connections| {
            while write(connections, 2, vec![add("pen", 1)]).await.is_some() {}
            Some(())
        });
        script.cluster.run_until("the leader has stopped", |cluster| !cluster.nodes[1].runs());

        let restored = Moment::now(clients).restore();
        let copy = restored.copies.iter().find(|it| it.topic == SHOP_TOPIC).expect("the backup has the topic");
        clients.puts.check(&copy.log, &clients.events);
    });
}

/// Broker 2 is the caretaker, which usually stores the metadata. The oracle knows only the topic of the shop.
#[test]
fn a_backup_with_the_record_of_a_producer_has_the_end_of_the_puts() {
    script(Layout::with_compacted_backup(), |script| {
        let clients = script.cluster.clients;
        let mut topic = creatable(-1, &[(backups::ENABLE, "true"), ("min.compaction.lag.ms", "3600000")]);
        topic.name = "ended".to_owned();
        script.create_topic(topic, &[3]);
        let request = PutValuesRequest { topic: "ended".to_owned(), writes: vec![add("pen", 1)], ..Default::default() };
        script
            .retry(async move |connections| connections.request(3, &request, 0).await.filter(|it| it.error_code == 0));
        script.cluster.run_for(SETTLING);
        assert!(Moment::now(clients).restore().image.configs.has_puts("ended"));

        clients.tiers.bucket.state().outages.insert(2, (Outage::Fails, Duration::MAX, 1));
        script.retry(async |connections| set_flag(connections, "ended", "yeoul.put.enable", false).await);
        script.cluster.run_for(SETTLING);
        let request = produce("ended", 0, clients.builder().append(now_ms(), Some(b"pen"), Some(b"9"), &[]).build());
        let response = script.retry(async move |connections| connections.request(3, &request, 12).await);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);

        script.cluster.run_for(SETTLING);
        assert!(!Moment::now(clients).restore().image.configs.has_puts("ended"));
        clients.tiers.bucket.state().outages.clear();
    });
}

#[test]
fn an_only_replica_answers_after_its_flush() {
    attack(four_brokers(), &[2], &[], |script| {
        let flush = Duration::from_millis(800);
        must_write(script, 2, vec![add("ink", 1)]);
        set_flush(script, 2, flush);

        let begun = uptime();
        assert_eq!(outcome(&put(script, 2, vec![add("pen", 1)])), "NONE");
        assert!(uptime() - begun >= flush, "the answer precedes the flush");
        set_flush(script, 2, Duration::ZERO);
        script.cluster.lose_power_briefly(1);
    });
}

#[test]
fn a_put_that_the_log_refuses_does_not_change_the_stock_of_its_round() {
    attack(four_brokers(), &[2, 3, 4], &[("max.message.bytes", "500")], |script| {
        must_write(script, 2, vec![add("pen", 4)]);
        let large = vec![set("note", &"x".repeat(500)), add("pen", 100)];
        let puts = (0..4).flat_map(|number: i32| [(2, large.clone()), (2, basket(&number.to_string()))]);

        let outcomes = Vec::from_iter(race(script, puts.collect()).iter().map(outcome));
        assert_eq!(outcomes, ["MESSAGE_TOO_LARGE", "NONE"].repeat(4));
    });
}

#[test]
fn only_puts_change_the_topic_until_an_operator_ends_them() {
    script(four_brokers(), |script| {
        let produce_record = |script: &mut Script<'_>| {
            let batch = script.cluster.clients.builder().append(now_ms(), Some(b"pen"), Some(b"9"), &[]).build();
            let request = produce(SHOP_TOPIC, 0, batch);
            let mut response = script.retry(async move |connections| connections.request(2, &request, 12).await);
            response.responses[0].partition_responses.remove(0)
        };
        script.create_topic(creatable(-1, &[]), &[2, 3, 4]);
        must_write(script, 2, vec![add("pen", 1)]);

        let produced = produce_record(script);
        assert_eq!(produced.error_code, ErrorCode::InvalidRecord.code());
        assert!(produced.error_message.is_some_and(|message| message.contains("yeoul put")));

        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 1 }];
        let topics = vec![DeleteRecordsTopic { name: SHOP_TOPIC.to_owned(), partitions }];
        let request = DeleteRecordsRequest { topics, timeout_ms: 500 };
        let response = script.retry(async move |connections| connections.request(2, &request, 2).await);
        assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::PolicyViolation.code());

        script.retry(async |connections| set_flag(connections, SHOP_TOPIC, "yeoul.put.enable", false).await);
        script.cluster.run_for(SETTLING);
        assert_eq!(produce_record(script).error_code, 0);
        for (topic, expected) in [(SHOP_TOPIC, "INVALID_CONFIG"), ("missing", "UNKNOWN_TOPIC_OR_PARTITION")] {
            let request =
                PutValuesRequest { topic: topic.to_owned(), writes: vec![add("pen", 1)], ..Default::default() };
            let response = script.retry(async move |connections| connections.request(5, &request, 0).await);
            assert_eq!(outcome(&response), expected);
        }
    });
}

#[test]
fn a_tombstone_expires_and_its_key_stays_absent() {
    let mut layout = four_brokers();
    layout.features = Features::compaction();
    let settings = [("delete.retention.ms", "1000"), ("segment.ms", "300"), ("min.cleanable.dirty.ratio", "0")];
    attack(layout, &[2, 3, 4], &settings, |script| {
        must_write(script, 2, vec![set("order/1", "placed")]);
        must_write(script, 2, vec![delete("order/1")]);
        for round in 0.. {
            must_write(script, 2, vec![add("pen", 1)]);
            script.cluster.run_for(Duration::from_millis(400));
            let log = script.retry(async |connections| read_log(connections).await);
            if log.content().last_of(&"order/1".into()).is_none() {
                break;
            }
            assert!(round < 60, "the tombstone stays");
        }

        assert_eq!(value(script, 5, "order/1"), "");
        assert_eq!(outcome(&put(script, 5, vec![order("order/1", "again")])), "NONE");
    });
}

#[test]
fn a_lookup_finds_only_the_normal_form_of_a_key() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        must_write(script, 2, vec![set("10", "ten"), set("a\"", "quote")]);
        // The helper chooses between a text and bytes at random.
        for _ in 0..6 {
            assert_eq!(["12592", "a\\x22", "10"].map(|key| value(script, 5, key)), ["", "", "ten"]);
        }
    });
}

#[test]
fn an_evicted_index_stops_the_puts_and_makes_no_key_absent() {
    let mut layout = four_brokers();
    layout.features.settings.push(("yeoul.get.bytes.max", "1"));
    script(layout, |script| {
        script.create_topic(creatable(-1, &[]), &[2, 3, 4]);
        must_write(script, 2, vec![set("order/1", "first")]);
        script.cluster.run_for(SETTLING);

        let response = put(script, 5, vec![order("order/1", "second")]);
        assert_eq!(outcome(&response), "LEADER_NOT_AVAILABLE");
        assert!(response.error_message.is_some_and(|message| message.contains("puts and their expiries stop too")));
    });
}

#[test]
fn a_loading_index_makes_no_key_absent() {
    attack(four_brokers(), &[2], &[], |script| {
        must_write(script, 2, vec![set("order/1", "first")]);
        script.kill(2);
        script.cluster.nodes[1].down_until = uptime();

        let refused = script.retry(async |connections| {
            send(connections, 5, vec![order("order/1", "second")]).await.filter(|it| !has_no_verdict(it))
        });
        assert_eq!(outcome(&refused), "exists");
    });
}

/// The erasure names only the last record, so the value before it becomes current.
#[test]
fn a_broker_that_knows_an_erasure_shows_no_erased_value_in_a_refusal() {
    script(four_brokers(), |script| {
        script.create_topic(creatable(-1, &[("min.compaction.lag.ms", "3600000")]), &[2, 3, 4]);
        must_write(script, 2, vec![set("order/1", "kept")]);
        must_write(script, 2, vec![set("order/1", "erased")]);
        let found = script.retry(async |connections| get(connections, 3, SHOP_TOPIC, "order/1".into()).await);
        let record = found.record.expect("the key has a value");
        let entry =
            ErasureEntry { offset: record.offset, leader_epoch: 0, timestamp: record.timestamp, ..Default::default() };
        let request = EraseRecordsRequest {
            erasure_id: Uuid([7; 16]),
            topic_id: script.retry(async |connections| connections.describe(3, SHOP_TOPIC).await).topic_id,
            topic_name: SHOP_TOPIC.to_owned(),
            entries: vec![entry],
            ..Default::default()
        };

        script.cluster.disconnect(1, 2, uptime() + Duration::from_secs(1));
        let response = script.retry(async move |connections| connections.request(3, &request, 0).await);
        assert_eq!(response.error_code, 0, "{response:?}");
        let refusal = script.retry(async |connections| send(connections, 3, vec![order("order/1", "")]).await?.refusal);
        assert_eq!(refusal.value.as_deref(), Some(&b"kept"[..]));
    });
}

/// Sets or removes a quota of all clients.
fn set_quota(script: &mut Script<'_>, name: &str, rate: Option<f64>) {
    let entity = vec![EntityData { entity_type: "client-id".to_owned(), entity_name: None }];
    let ops = vec![OpData { key: name.to_owned(), value: rate.unwrap_or_default(), remove: rate.is_none() }];
    let request = AlterClientQuotasRequest { entries: vec![EntryData { entity, ops }], validate_only: false };
    script.retry(async move |connections| connections.request(5, &request, 1).await);
    script.cluster.run_for(SETTLING);
}

#[test]
fn the_fetch_quota_charges_the_batches_that_a_small_put_reads() {
    for (small, expected) in [(order("note", "y"), "exists"), (set("note", "y"), "NONE")] {
        attack(four_brokers(), &[2, 3, 4], &[], |script| {
            must_write(script, 5, vec![set("note", &"x".repeat(10_000))]);
            set_quota(script, "consumer_byte_rate", Some(100.0));

            assert_eq!(outcome(&put(script, 5, vec![small])), expected);
            assert_eq!(outcome(&put(script, 5, vec![add("ink", 1)])), "THROTTLING_QUOTA_EXCEEDED");

            // The oracle fetches the log.
            set_quota(script, "consumer_byte_rate", None);
        });
    }
}

#[test]
fn the_quota_charges_a_refusal_and_denies_no_written_put() {
    for (first, expected) in [(add("pen", 1), "NONE"), (add("pen", -1), "insufficient")] {
        attack(four_brokers(), &[2, 3, 4], &[], |script| {
            set_quota(script, "producer_byte_rate", Some(100.0));

            assert_eq!(outcome(&put(script, 5, vec![first, set("note", &"x".repeat(10_000))])), expected);
            assert_eq!(outcome(&put(script, 5, vec![add("ink", 1)])), "THROTTLING_QUOTA_EXCEEDED");
        });
    }
}

#[test]
fn a_leader_does_not_say_sold_out_after_the_witness_has_passed_its_partition_on() {
    attack(Layout::with_witness(), &[2, 3], &[], |script| {
        must_write(script, 3, vec![add("ink", 1)]);
        script.kill(3);
        must_write(script, 2, vec![add("ink", 1)]);
        script.cut_off(&[2]);
        script.start(3);
        must_write(script, 3, vec![add("pen", 5)]);

        assert!(has_no_verdict(&put(script, 2, basket("late"))));
    });
}

#[test]
fn the_stock_follows_an_only_replica_that_moves_away_and_back() {
    attack(four_brokers(), &[2], &[], |script| {
        must_write(script, 5, vec![add("pen", 30)]);
        for target in [3, 2] {
            script.retry(async move |connections| reassign(connections, (SHOP_TOPIC, 0), Some(vec![target])).await);
            for _ in 0..20 {
                put(script, 5, vec![add("pen", -1)]);
            }
            script.cluster.run_for(SETTLING);
        }
    });
}

#[test]
#[should_panic(expected = "has a false refusal")]
fn a_false_refusal_is_found() {
    attack(four_brokers(), &[2], &[], |script| {
        must_write(script, 2, vec![add("pen", 0)]);
        let sold_out = put(script, 2, basket("early"));
        must_write(script, 2, vec![add("pen", 1)]);

        let puts = &script.cluster.clients.puts;
        let number = puts.begin(basket("late"), false);
        puts.end(number, sold_out);
    });
}

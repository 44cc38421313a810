//! Ids and expiries under chosen faults. [`attack`] runs the oracle after its script.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use host::threads::uptime;
use protocol::messages::{PutValuesResponse, PutWrite};

use super::super::events::Event;
use super::super::features::Features;
use super::super::script::{SETTLING, Script, script};
use super::super::tiers::set_flag;
use super::oracle::is_verdict;
use super::tests::{attack, four_brokers, must_write, outcome, put, read_log, value};
use super::{HELD, SHOP_TOPIC, add, creatable, hold, payment, send_numbered, set};

const HOUR_MS: i64 = 3_600_000;

fn with_id(script: &Script<'_>, writes: Vec<PutWrite>) -> usize {
    script.cluster.clients.puts.begin(writes, true)
}

/// Repeats a put with an id until it is written or refused.
fn decide(script: &mut Script<'_>, broker: i32, number: usize) -> PutValuesResponse {
    script.retry(async move |connections| send_numbered(connections, broker, number).await.filter(is_verdict))
}

/// Holds the only cap.
fn hold_cap(script: &mut Script<'_>, after_ms: i64) {
    must_write(script, 2, vec![add("cap", 1)]);
    must_write(script, 2, hold("hold/1", after_ms));
}

fn cap_and_hold(script: &mut Script<'_>) -> [String; 2] {
    ["cap", "hold/1"].map(|key| value(script, 5, key))
}

#[test]
fn parallel_requests_with_one_id_write_once() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        must_write(script, 2, vec![add("ink", 1)]);
        let number = with_id(script, vec![add("pen", 1)]);
        let responses = script.retry(async move |connections| {
            let send = |broker: i32| {
                let mut own = connections.another();
                async move { send_numbered(&mut own, broker, number).await }
            };
            join_all([2, 2, 2, 3, 4, 5].map(send)).await.into_iter().collect::<Option<Vec<_>>>()
        });

        assert_eq!(responses.iter().filter(|it| it.is_repeated && it.sums[0].sum == 1).count(), 5);
    });
}

#[test]
fn a_new_leader_repeats_a_lost_answer_and_a_refusal() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        let sold_out = with_id(script, vec![add("pen", -1)]);
        assert_eq!(outcome(&decide(script, 5, sold_out)), "insufficient");
        let delivery = with_id(script, vec![add("pen", 1)]);
        script.cluster.cut((2, 5), Duration::MAX);
        let lost = script.retry(async move |connections| send_numbered(connections, 5, delivery).await);
        assert_eq!(outcome(&lost), "REQUEST_TIMED_OUT");

        script.kill(2);
        for (number, expected) in [(delivery, "NONE"), (sold_out, "insufficient")] {
            let response = decide(script, 5, number);
            assert_eq!((outcome(&response).as_str(), response.is_repeated), (expected, true));
        }
        script.start(2);
    });
}

#[test]
fn a_hold_expires_once_although_a_former_leader_runs_it_too() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        hold_cap(script, 1_000);
        // The leader appends the expiry, but no follower gets it.
        script.cluster.disconnect(2, 3, Duration::MAX);
        script.cluster.disconnect(2, 4, Duration::MAX);
        script.cluster.run_for(Duration::from_millis(1_200));
        script.cut_off(&[2]);
        script.cluster.run_for(SETTLING);

        script.heal();
        assert_eq!(cap_and_hold(script), ["1", ""]);
    });
}

#[test]
fn a_payment_ends_the_expiry_also_for_the_next_leader() {
    attack(four_brokers(), &[2, 3, 4], &[], |script| {
        hold_cap(script, 2_000);
        must_write(script, 2, payment("hold/1"));
        script.kill(2);
        script.start(2);

        assert_eq!(cap_and_hold(script), ["0", ""]);
    });
}

#[test]
fn after_a_leader_that_is_two_hours_ahead_no_timestamp_decreases_and_a_hold_expires_in_time() {
    for timestamp_type in ["CreateTime", "LogAppendTime"] {
        attack(four_brokers(), &[2, 3, 4], &[("message.timestamp.type", timestamp_type)], |script| {
            script.cluster.clients.events.add(Event::ClockSkew);
            script.cluster.nodes[1].clock.skew_ms.store(2 * HOUR_MS, Ordering::Relaxed);
            must_write(script, 2, vec![add("cap", 1)]);
            script.kill(2);

            must_write(script, 3, hold("hold/1", 2_000));
            assert_eq!(cap_and_hold(script), ["0", HELD]);
            script.cluster.run_for(Duration::from_millis(2_200));
            assert_eq!(cap_and_hold(script), ["1", ""]);
            script.start(2);
        });
    }
}

#[test]
fn a_full_disk_decides_no_id_and_only_delays_an_expiry() {
    attack(four_brokers(), &[2], &[], |script| {
        hold_cap(script, 2_000);
        let node = &mut script.cluster.nodes[1];
        node.fill_disk(uptime() + Duration::from_secs(12));
        node.disk.fail_writes("", ErrorKind::StorageFull);
        let number = with_id(script, vec![add("pen", -1)]);
        let response = script.retry(async move |connections| send_numbered(connections, 5, number).await);
        assert!(!is_verdict(&response), "{response:?}");

        must_write(script, 5, vec![add("ink", 1)]);
        assert_eq!(outcome(&decide(script, 5, number)), "insufficient");
        assert_eq!(cap_and_hold(script), ["1", ""]);
    });
}

#[test]
fn an_id_outlasts_compaction_and_the_tombstones_of_its_put() {
    let mut layout = four_brokers();
    layout.features = Features::compaction();
    let settings = [("delete.retention.ms", "500"), ("segment.ms", "300"), ("min.cleanable.dirty.ratio", "0")];
    attack(layout, &[2], &settings, |script| {
        hold_cap(script, HOUR_MS);
        let number = with_id(script, [payment("hold/1"), vec![add("pen", 1), add("ink", 1)]].concat());
        decide(script, 2, number);
        for round in 0.. {
            must_write(script, 2, vec![add("pen", 1)]);
            script.cluster.run_for(Duration::from_millis(400));
            let log = script.retry(async |connections| read_log(connections).await);
            if log.content().last_of(&"hold/1".into()).is_none() {
                break;
            }
            assert!(round < 60, "the tombstone stays");
        }
        script.kill(2);
        script.start(2);

        let response = decide(script, 2, number);
        assert!(response.is_repeated);
        assert_eq!(Vec::from_iter(response.sums.iter().map(|it| &it.key)), ["ink"]);
    });
}

#[test]
fn an_expiry_whose_stock_is_a_text_stops_no_other_and_is_tried_again_after_a_minute() {
    script(four_brokers(), |script| {
        script.create_topic(creatable(-1, &[]), &[2]);
        hold_cap(script, 1_000);
        must_write(script, 2, vec![set("cap", "sold")]);
        let mut other = hold("hold/2", 1_500);
        other.truncate(1);
        other[0].expires.as_mut().expect("a hold expires").writes.truncate(1);
        must_write(script, 2, other);
        script.cluster.run_for(SETTLING);
        assert_eq!(value(script, 2, "hold/2"), "");

        assert_eq!(outcome(&put(script, 2, vec![set("cap", "7")])), "NONE");
        script.cluster.run_for(Duration::from_secs(50));
        assert_eq!(cap_and_hold(script), ["7", HELD]);
        script.cluster.run_for(Duration::from_secs(10));
        assert_eq!(cap_and_hold(script), ["8", ""]);
    });
}

#[test]
fn no_hold_expires_after_the_end_of_the_puts() {
    script(four_brokers(), |script| {
        script.create_topic(creatable(-1, &[]), &[2]);
        hold_cap(script, 2_000);
        script.retry(async |connections| set_flag(connections, SHOP_TOPIC, "yeoul.put.enable", false).await);
        script.cluster.run_for(SETTLING);

        assert_eq!(cap_and_hold(script), ["0", HELD]);
    });
}

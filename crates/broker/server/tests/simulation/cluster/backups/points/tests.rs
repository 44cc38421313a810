//! The attacks on the points. [`attack`] runs the oracle after each script.

use std::collections::BTreeSet;
use std::time::Duration;

use host::sim::SeededRandom;
use host::threads::uptime;
use net::Link;
use protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use protocol::messages::{
    CreatePartitionsRequest, DeleteTopicsRequest, ElectLeadersRequest, EraseRecordsRequest, ErasureEntry,
    ProduceRequest, TierMetadata, TierPoint,
};
use protocol::{Message, Uuid};
use tier::backup::{BackupName, Subject};
use tier::tail_backups::TailBackupName;

use super::super::moment::{Moment, Target};
use super::EVENTS_TOPIC;
use super::steps::{BACKED_UP, CARETAKER, CONTROLLER, INTERVAL, ROUNDS, TIERED, attack, layout, values};
use crate::clients::TOPIC;
use crate::cluster::bad_machines::scenario;
use crate::cluster::bucket::Outage;
use crate::cluster::clients::OFFSETS_TOPIC;
use crate::cluster::connections::{accepted, succeeded};
use crate::cluster::events::Event;
use crate::cluster::features::Feature;
use crate::cluster::layout::Layout;
use crate::cluster::node::{Node, ip};
use crate::cluster::puts::{self, SHOP_TOPIC};
use crate::cluster::script::{SETTLING, Script};
use crate::cluster::transactions::{Producer, commit_everywhere};
use crate::log::lines_during;
use crate::support::produce;

/// A broker with this distance from the caretaker holds and reads later than the others, but in time.
/// The others hold for twice this time.
const FAR: Duration = Duration::from_millis(35);
const PRODUCERS: &[&str] = &["first", "second", "third"];
const LOG_OF_ROUNDS: &str = "server::points=debug";
const HOLD: &str = "the hold for a restore point has ended";
const FAILURE: &str = "a round for a restore point has failed";

fn count(lines: &[String], text: &str) -> usize {
    lines.iter().filter(|line| line.contains(text)).count()
}

/// Changes each backup of a subject.
fn edit<M: Message>(moment: &mut Moment, subject: Subject, change: impl Fn(&mut M)) {
    for (key, content) in &mut moment.objects {
        if BackupName::parse(key).is_some_and(|it| it.subject == subject) {
            let mut backup: M = tier::unseal(content.clone()).expect("the backup is intact");
            change(&mut backup);
            *content = tier::seal(&backup);
        }
    }
}

#[test]
fn a_broker_that_reads_late_has_no_effect_of_a_write_after_an_earlier_read() {
    attack(layout(), |script| {
        script.spread_over_brokers();
        script.set_latency(CARETAKER, 4, FAR);
        script.run_load(&[], 5);

        // The caretaker deletes the third point after it has stored the newest.
        assert!(script.cluster.moments.iter().all(|it| it.points().len() <= 3), "the store keeps old points");
    });
}

/// Broker 5 has no partition, and forwards each put. Each put follows the acknowledgement of an event.
#[test]
fn a_leader_that_reads_late_has_no_put_whose_cause_follows_an_earlier_read() {
    attack(layout(), |script| {
        script.create_events(&[BACKED_UP], &[3]);
        script.create_topic(puts::creatable(-1, &[BACKED_UP]), &[4]);
        script.set_latency(CARETAKER, 4, FAR);
        script.cluster.turn_ms_max = 2;

        script.retry(async |connections| {
            for _ in 0..300 {
                let request = produce(EVENTS_TOPIC, 0, connections.clients.small_batch());
                let response = connections.request(3, &request, 12).await?;
                succeeded("Produce", response.responses[0].partition_responses[0].error_code)?;
                puts::write(connections, 5, vec![puts::add("pen", 1)]).await?;
            }
            Some(())
        });

        let mut checked_count = 0;
        for moment in &script.cluster.moments {
            let restored = moment.restore_to(Target::Point);
            let at_moment = |topic: &str| restored.copies.iter().find(|it| it.topic == topic && it.is_at_moment);
            let (Some(events), Some(shop)) = (at_moment(EVENTS_TOPIC), at_moment(SHOP_TOPIC)) else { continue };
            // A put has two records: its receipt and its sum.
            assert!(shop.end <= 2 * events.end, "the point at {} has a put without its event", moment.seconds());
            checked_count += 1;
        }
        assert!(checked_count > 0, "no point has both topics");
    });
}

#[test]
fn a_coordinator_that_reads_late_completes_no_transaction_during_its_hold() {
    attack(layout(), |script| {
        script.spread_over_brokers();
        script.set_latency(CARETAKER, 5, FAR);
        script.run_load(PRODUCERS, 8);

        script.cluster.check_points();
        assert!(script.cluster.clients.events.contains(Event::TransactionInPoint));
    });
}

/// A slow marker keeps the producers in PrepareCommit. Their next records wait at broker 3, which reads last.
#[test]
fn a_decided_commit_does_not_include_the_next_transaction_of_its_producer() {
    attack(layout(), |script| {
        script.spread_over_brokers();
        script.set_latency(CARETAKER, 3, FAR);
        script.set_latency(5, 4, Duration::from_millis(30));
        script.run_load(PRODUCERS, 8);
    });
}

/// The outcome of a marker can pass the hold just before it begins. So a coordinator can admit the producer's next
/// transaction after its read.
#[test]
fn a_write_that_its_coordinator_admits_during_a_hold_waits_for_the_release() {
    attack(layout(), |script| {
        script.spread_over_brokers();
        script.set_latency(CARETAKER, 4, FAR);
        script.set_latency(5, 3, Duration::from_millis(40));
        script.run_load(PRODUCERS, 8);

        // A slow plain write reveals a hold. The margins cover the network and the flush.
        let known = script.cluster.clients.history.known.borrow();
        let plain = known.iter().filter(|((partition, _), it)| *partition != 1 && !it.header.is_transactional());
        let waits = plain.map(|(_, it)| it.record.timestamp + 15..it.seen_ms() - 15);
        let holds = Vec::from_iter(waits.filter(|it| it.end - it.start > 20));
        assert!(holds.len() >= 4, "{holds:?}");

        for ((_, offset), write) in known.iter().filter(|((partition, _), _)| *partition == 0) {
            assert!(!holds.iter().any(|it| it.contains(&write.seen_ms())), "offset {offset} lands during a hold");
        }
    });
}

/// Waits for a point in which only broker 4 lacks the markers of a commit: for a record, and for the offset.
fn withhold_markers(script: &mut Script<'_>) {
    script.spread_over_brokers();
    let network = script.cluster.network.clone();
    script.retry(async move |connections| {
        let producer = Producer::start(connections, "first").await;
        let cut = || network.set_link(ip(5), ip(4), Link { is_cut: true, ..Link::default() });
        Some(commit_everywhere(connections, producer, cut).await)
    });

    script.await_restore("a commit without all its markers", |restored| {
        let Some(point) = &restored.point else { return false };
        let marked = point.cuts.iter().filter(|it| it.end_offset > 0 && it.stable_offset == it.end_offset);
        marked.count() == 2 && !point.committing_producers.is_empty()
    });
}

#[test]
fn a_restore_completes_a_commit_whose_markers_are_in_flight() {
    attack(layout(), withhold_markers);
}

#[test]
#[should_panic(expected = "tears transaction")]
fn a_point_that_forgets_a_decided_commit_is_found() {
    attack(layout(), |script| {
        withhold_markers(script);

        let mut moment = Moment::now(script.cluster.clients);
        edit(&mut moment, Subject::Point, |point: &mut TierPoint| point.committing_producers.clear());
        script.cluster.clients.check_point(&moment);
    });
}

#[test]
#[should_panic(expected = "lacks an earlier record: partition=0")]
fn a_point_with_an_effect_but_not_its_cause_is_found() {
    attack(layout(), |script| {
        script.spread_over_brokers();
        script.write_checked(3, 0, -1);
        script.write_checked(4, 1, -1);
        script.await_history();

        let mut moment = Moment::now(script.cluster.clients);
        edit(&mut moment, Subject::Point, |point: &mut TierPoint| {
            // Only the effect may reveal the loss.
            point.time_ms = 0;
            point.cuts[0].stable_offset = 0;
            point.cuts[0].end_offset = 0;
        });
        script.cluster.clients.check_point(&moment);
    });
}

#[test]
fn a_former_leader_and_a_former_coordinator_contribute_to_no_point() {
    attack(layout(), |script| {
        script.create_checked_topic(vec![vec![3, 4, 5]]);
        script.create_coordinators(OFFSETS_TOPIC, &[3, 4, 5]);
        script.create_events(&[BACKED_UP], &[CARETAKER]);
        script.write_checked(3, 0, -1);
        script.write_event(CARETAKER, "a");
        script.await_events("a");

        // Both keep their old metadata, so the caretaker still asks broker 3.
        for id in [CARETAKER, 3] {
            script.cluster.disconnect(id, CONTROLLER, Duration::MAX);
        }
        script.write_checked(4, 0, -1);
        script.commit_at(4, 0);
        script.cluster.run_for(ROUNDS);

        // This record makes the next point differ from the stored one.
        script.write_event(CARETAKER, "b");
        let lines = lines_during(LOG_OF_ROUNDS, || script.cluster.run_for(SETTLING));
        script.cluster.check_points();
        assert!(count(&lines, "no majority of the controllers confirms") > 0, "{lines:?}");

        script.heal();
        script.await_events("a b");
    });
}

#[test]
fn a_round_fails_if_a_hold_expires_before_its_release() {
    attack(layout(), |script| {
        script.spread_over_brokers();
        script.write_checked(3, 0, -1);
        script.await_history();

        // Each step arrives in time, but two of them take longer than a hold.
        script.set_latency(CARETAKER, 4, Duration::from_millis(60));
        script.cluster.run_for(ROUNDS);
        let point_count = script.cluster.clients.stored_point_count();
        script.write_checked(3, 0, -1);
        let lines = lines_during(LOG_OF_ROUNDS, || script.cluster.run_for(ROUNDS));
        assert!(count(&lines, "the hold has expired") > 0, "{lines:?}");
        assert_eq!(script.cluster.clients.stored_point_count(), point_count);

        script.set_latency(CARETAKER, 4, FAR);
        script.await_history();
    });
}

#[test]
fn a_point_waits_for_the_commit_of_a_record_that_only_its_leader_has() {
    attack(layout(), |script| {
        script.create_checked_topic(vec![vec![3, 4], vec![5, CARETAKER]]);
        script.write_checked(3, 0, -1);
        script.await_history();

        // The follower is away for less than a session.
        script.cluster.nodes[3].paused_until = uptime() + Duration::from_secs(1);
        script.write_checked(3, 0, 1);
        script.write_checked(5, 1, -1);
        script.await_further_point();
        script.await_history();
    });
}

#[test]
fn an_uncommitted_record_that_the_next_leader_replaces_neither_enters_nor_blocks_a_point() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        script.create_checked_topic(vec![vec![3, 4, 5]]);
        script.write_checked(3, 0, -1);
        script.await_history();

        // Only the caretaker still reaches the leader. The history gets another record for this offset.
        for id in [CONTROLLER, 4, 5] {
            script.cluster.disconnect(3, id, Duration::MAX);
        }
        let lost_offset = script.produce_at(3, ProduceRequest { acks: 1, ..produce(TOPIC, 0, clients.small_batch()) });
        script.write_checked(4, 0, -1);
        assert_eq!(clients.history.end_offset(0), lost_offset + 1);

        script.await_history();
    });
}

#[test]
fn a_former_caretaker_that_waits_for_a_former_leader_does_not_block_its_successor() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        script.create_checked_topic(vec![vec![3, 4, 5]]);
        // This topic makes the next caretaker a member of the round that waits.
        script.create_events(&[BACKED_UP], &[4]);
        script.write_checked(3, 0, -1);
        script.await_history();

        for id in [CONTROLLER, 4, 5] {
            script.cluster.disconnect(3, id, Duration::MAX);
        }
        script.produce_at(3, ProduceRequest { acks: 1, ..produce(TOPIC, 0, clients.small_batch()) });
        script.cluster.run_for(Duration::from_millis(500));
        script.cluster.disconnect(CARETAKER, CONTROLLER, Duration::MAX);

        script.write_checked(4, 0, -1);
        script.await_history();
    });
}

#[test]
fn after_an_unclean_election_a_partition_has_the_records_of_its_point_or_misses_the_moment() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        let settings = [BACKED_UP, ("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
        script.create_events(&settings, &[3, 4]);
        script.write_event(3, "a");
        script.kill(4);
        script.write_event(3, "old");
        script.await_events("a old");

        // The new leader stores other records at the same offset: first in tail backups, and then in an object.
        script.block_rounds();
        script.kill(3);
        script.cluster.moments.clear();
        script.start(4);
        script.write_event(4, "new");
        script.cluster.run_for(ROUNDS);
        script.configure_events(("segment.ms", "100"));
        script.cluster.run_for(ROUNDS);
        script.write_event(4, "newest");
        script.cluster.run_until("the leader uploads a segment", |_| clients.tiers.end(EVENTS_TOPIC) > 1);
        script.cluster.run_for(ROUNDS);
        for moment in &script.cluster.moments {
            let events = moment.restore_to(Target::Point).events_at_moment();
            assert!(matches!(events.as_deref(), None | Some("a old")), "{events:?} at {}", moment.seconds());
        }

        script.heal();
        script.await_events("a new newest");
    });
}

#[test]
fn a_full_copy_waits_for_a_point_with_the_values_and_tombstones_that_have_displaced_others() {
    let mut layout = Layout::with_compacted_backup();
    layout.brokers = CARETAKER..=3;
    attack(layout, |script| {
        script.create_events(&[BACKED_UP, ("max.compaction.lag.ms", "1000"), ("min.cleanable.dirty.ratio", "0")], &[3]);
        script.write_event(3, "replaced");
        script.write_event(3, "deleted");
        script.await_events("replaced deleted");

        script.block_rounds();
        script.write_keyed_event(3, "deleted", None);
        for _ in 0..12 {
            script.write_keyed_event(3, "replaced", Some("later"));
            script.cluster.run_for(Duration::from_millis(400));
            assert_eq!(script.restore_now().events_at_moment().as_deref(), Some("replaced deleted"));
        }

        // Only a full copy removes these values from the store.
        script.heal();
        script.await_restore("only the later values", |restored| {
            restored.events_at_moment().is_some_and(|values| values.split(' ').all(|it| it == "later"))
        });
    });
}

#[test]
fn the_store_keeps_deleted_records_until_a_point_has_the_new_start() {
    for copy in [BACKED_UP, TIERED] {
        attack(layout(), |script| {
            let clients = script.cluster.clients;
            script.create_events(&[copy, ("segment.ms", "300"), ("file.delete.delay.ms", "0")], &[3]);
            script.write_event(3, "a");
            script.cluster.run_for(Duration::from_millis(400));
            script.write_event(3, "b");
            script.cluster.run_until("the leader uploads a segment", |_| clients.tiers.end(EVENTS_TOPIC) > 0);
            script.await_events("a b");

            script.block_rounds();
            script.write_event(3, "c");
            script.delete_events_below(3, 1);
            script.cluster.run_for(SETTLING);
            assert_eq!(script.restore_now().events_at_moment().as_deref(), Some("a b"), "with {copy:?}");

            script.heal();
            script.await_events("b c");
        });
    }
}

#[test]
fn an_upload_beyond_deleted_records_waits_for_a_point_with_the_new_start() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        script.create_events(&[TIERED, ("segment.ms", "2000")], &[3]);
        script.write_event(3, "a");
        script.await_events("a");

        script.block_rounds();
        script.write_event(3, "b");
        script.write_event(3, "c");
        script.delete_events_below(3, 2);
        script.cluster.run_for(Duration::from_millis(2100));
        script.write_event(3, "d");
        // Without the wait for a point, the leader would upload the segment in this time.
        script.cluster.run_for(Duration::from_secs(40));
        assert_eq!(script.restore_now().events_at_moment().as_deref(), Some("a"));

        script.heal();
        script.await_events("c d");
        script.cluster.run_until("the leader uploads a segment", |_| clients.tiers.end(EVENTS_TOPIC) > 2);
    });
}

/// Kafka Streams purges its repartition topics like this.
#[test]
fn rounds_succeed_while_a_client_deletes_each_record_after_the_next_one() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        script.create_events(&[BACKED_UP], &[3]);
        script.write_event(3, "a");
        script.await_events("a");

        let point_count = clients.stored_point_count();
        let deadline = uptime() + Duration::from_secs(10);
        script.cluster.moments.clear();
        while clients.stored_point_count() < point_count + 5 {
            assert!(uptime() < deadline, "the deletions keep the rounds from succeeding");
            let offset = script.write_event(3, "a");
            script.delete_events_below(3, offset);
        }

        script.restore_now();
        for moment in &script.cluster.moments {
            let events = moment.restore_to(Target::Point).events_at_moment();
            assert!(matches!(events.as_deref(), Some("a" | "a a")), "{events:?} at {}", moment.seconds());
        }
    });
}

#[test]
fn rounds_omit_an_offline_partition_only_after_ten_minutes_and_until_it_returns() {
    let mut layout = layout();
    layout.features.settings.push((INTERVAL, "2000"));
    attack(layout, |script| {
        let clients = script.cluster.clients;
        script.create_checked_topic(vec![vec![5]]);
        script.create_events(&[BACKED_UP], &[3]);
        script.write_event(3, "a");
        script.await_events("a");

        script.kill(3);
        script.write_checked(5, 0, -1);
        let point_count = clients.stored_point_count();
        // Long turns make the idle time cheap.
        script.cluster.turn_ms_max = 100;
        for _ in 0..10 {
            script.cluster.run_for(Duration::from_secs(59));
            script.cluster.moments.clear();
        }
        assert_eq!(clients.stored_point_count(), point_count);

        script.cluster.turn_ms_max = 8;
        let restored = script.await_history();
        assert_eq!(restored.events_at_moment(), None);
        assert_eq!(restored.events().map(values).as_deref(), Some("a"));

        script.start(3);
        script.await_events("a");
    });
}

#[test]
fn neither_an_excluded_topic_nor_a_first_copy_delays_a_point() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        script.create_checked_topic(vec![vec![5]]);
        script.create_events(&[], &[3]);
        script.write_event(3, "a");
        script.kill(3);
        script.write_checked(5, 0, -1);
        script.await_history();

        script.start(3);
        clients.tiers.bucket.state().outages.insert(3, (Outage::Fails, Duration::MAX, 1));
        script.configure_events(BACKED_UP);
        script.cluster.run_for(ROUNDS);
        script.write_checked(5, 0, -1);
        assert_eq!(script.await_history().events_at_moment(), None);

        clients.tiers.bucket.state().outages.clear();
        script.await_events("a");
    });
}

#[test]
fn a_paused_tier_delays_no_point_and_misses_the_moment() {
    attack(layout(), |script| {
        script.create_checked_topic(vec![vec![5]]);
        script.create_events(&[TIERED], &[3]);
        script.write_event(3, "a");
        script.await_events("a");

        script.configure_events(("remote.log.copy.disable", "true"));
        script.cluster.run_for(ROUNDS);
        script.write_event(3, "b");
        script.write_checked(5, 0, -1);
        assert_eq!(script.await_history().events_at_moment(), None);
    });
}

#[test]
fn a_restore_to_a_point_omits_a_record_that_was_erased_afterwards() {
    attack(layout(), |script| {
        script.create_events(&[BACKED_UP], &[3]);
        for value in ["a", "erased", "b"] {
            script.write_event(3, value);
        }
        let restored = script.await_events("a erased b");
        script.block_rounds();
        script.write_event(3, "later");

        let copy = restored.events().unwrap();
        let (header, record) = copy.log.content().records.remove(&1).unwrap();
        let leader_epoch = header.partition_leader_epoch;
        let entry = ErasureEntry { offset: 1, leader_epoch, timestamp: record.timestamp, ..Default::default() };
        let request = EraseRecordsRequest {
            erasure_id: Uuid([7; 16]),
            topic_id: copy.topic_id,
            topic_name: EVENTS_TOPIC.to_owned(),
            entries: vec![entry],
            ..Default::default()
        };
        script.retry(async move |connections| {
            connections.client_id = client::REPORT_CLIENT_ID;
            accepted("EraseRecords", connections.request(3, &request, 0).await?.error_code, &[])
        });
        script.await_events("a b");

        // The leader also replaces the tail backups.
        script.cluster.run_for(SETTLING);
        assert_eq!(script.restore_now().events_at_moment().as_deref(), Some("a b"));
    });
}

#[test]
fn later_topics_and_partitions_return_empty_and_a_deleted_topic_stays_deleted() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        script.create_events(&[BACKED_UP], &[3]);
        script.write_event(3, "a");
        script.await_events("a");
        script.block_rounds();

        let assignments = Some(vec![CreatePartitionsAssignment { broker_ids: vec![4] }]);
        let topic = CreatePartitionsTopic { name: EVENTS_TOPIC.into(), count: 2, assignments, ..Default::default() };
        let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1_000, validate_only: false };
        script.retry(async move |connections| {
            accepted("CreatePartitions", connections.request(3, &request, 3).await?.results[0].error_code, &[])
        });
        script.produce_at(4, produce(EVENTS_TOPIC, 1, clients.small_batch()));
        script.create_checked_topic(vec![vec![5]]);
        script.write_checked(5, 0, -1);
        script.cluster.run_for(ROUNDS);

        let ends = |target| {
            let copies = Moment::now(clients).restore_to(target).copies;
            Vec::from_iter(copies.iter().map(|it| (it.topic, it.end, it.is_at_moment)))
        };
        assert_eq!(ends(Target::Point), [(TOPIC, 0, true), (EVENTS_TOPIC, 1, true), (EVENTS_TOPIC, 0, true)]);
        assert_eq!(ends(Target::Newest), [(TOPIC, 1, false), (EVENTS_TOPIC, 1, false), (EVENTS_TOPIC, 1, false)]);

        let topic_names = vec![EVENTS_TOPIC.to_owned()];
        let request = DeleteTopicsRequest { topic_names, timeout_ms: 1_000, ..Default::default() };
        script.retry(async move |connections| connections.request(3, &request, 5).await);
        let restored = script.await_restore("no deleted topic", |it| it.events().is_none());
        assert!(restored.point.unwrap().topics.iter().any(|it| it.name == EVENTS_TOPIC), "the point names the topic");
    });
}

#[test]
fn a_stopping_broker_stores_a_point_with_its_last_records() {
    let mut layout = layout();
    layout.features.settings.push((INTERVAL, "3600000"));
    attack(layout, |script| {
        script.create_events(&[BACKED_UP], &[3]);
        script.cluster.run_until("the store has a point", |cluster| cluster.clients.stored_point_count() > 0);
        script.write_event(3, "a");
        script.cluster.run_for(ROUNDS);
        assert_eq!(script.restore_now().events_at_moment().as_deref(), Some(""));

        script.cluster.nodes[2].down_until = Duration::MAX;
        script.cluster.nodes[2].terminate();
        script.cluster.run_until("the leader stops", |cluster| !cluster.nodes[2].runs());
        assert_eq!(script.restore_now().events_at_moment().as_deref(), Some("a"));
    });
}

#[test]
fn the_points_keep_the_offsets_of_a_coordinator_that_loses_its_only_disk() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        script.create_checked_topic(vec![vec![5]]);
        script.create_coordinators(OFFSETS_TOPIC, &[4]);
        script.write_checked(5, 0, -1);
        script.commit_at(4, 1);
        script.await_restore("the offset", |it| it.point.is_some() && !it.groups.is_empty());
        script.cluster.run_for(ROUNDS);

        script.kill(4);
        let config = script.cluster.nodes[3].config.clone();
        let mut node = Node::new(clients, config, None, &script.cluster.network, 0);
        node.options.replacement.as_mut().unwrap().accepts_data_loss = true;
        script.cluster.nodes[3] = node;
        script.start(4);
        // With this record, the first round that succeeds stores its point.
        script.write_checked(5, 0, -1);

        let request = ElectLeadersRequest { election_type: 1, topic_partitions: None, timeout_ms: 1_000 };
        script.retry(async move |connections| {
            connections.request(CARETAKER, &request, 2).await?;
            connections.full_isr(CARETAKER, OFFSETS_TOPIC).await
        });
        assert_eq!(script.await_history().groups.len(), 1);
    });
}

#[test]
fn the_points_displace_no_backup_of_a_topic_that_becomes_tiered() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        let tail_backups = || {
            let keys = Moment::now(clients).objects.into_keys();
            BTreeSet::from_iter(keys.filter(|key| TailBackupName::parse(key).is_some()))
        };
        script.create_events(&[BACKED_UP], &[3]);
        script.write_event(3, "a");
        script.await_events("a");
        let last_copy = tail_backups();
        assert!(!last_copy.is_empty());

        // The new tier stays empty, so only the kept copy has the moment.
        clients.tiers.bucket.state().outages.insert(3, (Outage::Fails, Duration::MAX, 1));
        script.configure_events(TIERED);
        script.cluster.run_for(SETTLING);
        assert_eq!(script.restore_now().events_at_moment().as_deref(), Some("a"));

        clients.tiers.bucket.state().outages.clear();
        script.write_event(3, "b");
        script.await_events("a b");
        script.write_event(3, "c");
        script.await_events("a b c");
        assert!(tail_backups().is_superset(&last_copy));
    });
}

#[test]
fn a_restore_ignores_the_points_if_an_older_version_has_continued_the_backup() {
    attack(layout(), |script| {
        script.create_events(&[BACKED_UP], &[3]);
        script.write_event(3, "a");
        script.await_events("a");
        script.block_rounds();
        script.write_event(3, "b");
        script.cluster.run_for(ROUNDS);

        let mut moment = Moment::now(script.cluster.clients);
        edit(&mut moment, Subject::Metadata, |backup: &mut TierMetadata| backup.takes_points = false);
        let restored = moment.restore_to(Target::Point);
        assert!(restored.point.is_none());
        assert_eq!(restored.events().map(values).as_deref(), Some("a b"));
    });
}

#[test]
fn the_start_offsets_of_a_share_group_pass_only_accepted_records_of_their_point() {
    let mut layout = Layout::of(1..=1, 2..=4);
    layout.features.enable_backup(&SeededRandom::new(0));
    layout.features.enable(Feature::ShareGroup);
    layout.features.settings.push((INTERVAL, "500"));
    scenario(layout, |cluster| {
        cluster.warm_up();
        for attempt in 1.. {
            assert!(attempt < 60, "no point has a start offset of the share group");
            cluster.run_for(Duration::from_secs(1));

            let restored = Moment::now(cluster.clients).restore_to(Target::Point);
            let mut starts = restored.point.iter().flat_map(|it| &it.share_groups).flat_map(|it| &it.offsets);
            if starts.any(|it| it.offset > 0) && restored.copies.iter().any(|it| it.is_at_moment) {
                break;
            }
        }
    });
}

#[test]
fn nine_of_ten_rounds_succeed_among_thirty_brokers() {
    let mut layout = layout();
    layout.brokers = CARETAKER..=31;
    attack(layout, |script| {
        script.create_checked_topic(script.cluster.layout.brokers.clone().map(|id| vec![id]).collect());
        script.write_checked(CARETAKER, 0, -1);
        script.await_history();

        // A longer turn would add to the latency.
        script.cluster.turn_ms_max = 1;
        let lines = lines_during(LOG_OF_ROUNDS, || {
            for partition in 1..=10 {
                script.write_checked(CARETAKER + partition, partition, -1);
                script.await_further_point();
            }
        });
        // The first round can have begun earlier.
        assert!(count(&lines, HOLD) >= 9 * 30, "not all brokers hold");
        assert!(count(&lines, FAILURE) <= 1, "{lines:?}");
    });
}

#[test]
fn an_idle_cluster_stores_no_further_point_also_if_a_consumer_repeats_its_commit() {
    attack(layout(), |script| {
        let clients = script.cluster.clients;
        script.spread_over_brokers();
        script.commit_at(4, 0);
        script.write_checked(3, 0, -1);
        script.await_history();

        let point_count = clients.stored_point_count();
        let lines = lines_during(LOG_OF_ROUNDS, || {
            script.commit_at(4, 0);
            script.cluster.run_for(ROUNDS);
        });
        assert!(count(&lines, HOLD) > 0 && count(&lines, FAILURE) == 0, "{lines:?}");
        assert_eq!(clients.stored_point_count(), point_count);
    });
}

#[test]
fn a_cluster_holds_nothing_until_a_topic_has_a_backup() {
    attack(layout(), |script| {
        let lines = lines_during(LOG_OF_ROUNDS, || {
            script.create_coordinators(OFFSETS_TOPIC, &[4]);
            script.create_events(&[], &[3]);
            script.write_event(3, "a");
            script.cluster.run_for(ROUNDS);
        });
        assert!(lines.is_empty(), "{lines:?}");
        assert_eq!(script.cluster.clients.stored_point_count(), 0);

        let lines = lines_during(LOG_OF_ROUNDS, || {
            script.configure_events(BACKED_UP);
            script.await_events("a");
        });
        assert!(count(&lines, HOLD) > 0, "{lines:?}");
    });
}

//! The share group `g` reads the topic `t`, while its state or the log is replaced. Node 1 coordinates the group.

use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::delete_share_group_state_request::{DeleteStateData, PartitionData};
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use protocol::messages::{
    DeleteGroupsRequest, DeleteRecordsRequest, DeleteShareGroupStateRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest, ShareFetchRequest, ShareGroupHeartbeatRequest, elect_leaders_request,
};

use super::transactions::create;
use super::*;
use crate::support::{batch, produce};

const ACCEPT: i8 = 1;
const REJECT: i8 = 3;
const TOPIC: i8 = 2;
const GROUP: i8 = 32;
const UNCLEAN: i8 = 1;

/// Starts three brokers. `t` has these replicas.
async fn start(network: &SimulatedNetwork, replicas: &[i32]) -> ([Machine; 3], Vec<Server>) {
    let machines = [(1, COMBINED), (2, "broker"), (3, "broker")].map(|(id, roles)| Machine::new(network, id, roles, 1));
    let servers = start_all(&machines).await;
    for (name, replicas) in [("__consumer_offsets", &[1][..]), ("__share_group_state", &[1]), ("t", replicas)] {
        create(&machines[0], name, replicas).await;
    }
    set(&machines[0], (TOPIC, "t"), "min.insync.replicas", "1").await;
    (machines, servers)
}

pub(super) async fn set(machine: &Machine, (resource_type, resource): (i8, &str), name: &str, value: &str) {
    let configs = vec![AlterableConfig { name: name.to_owned(), config_operation: 0, value: Some(value.to_owned()) }];
    let resources = vec![AlterConfigsResource { resource_type, resource_name: resource.to_owned(), configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    machine.client().await.ask(&request, 1).await.expect("the setting is valid");
}

async fn write(leader: &Machine, count: usize) {
    let mut client = leader.client().await;
    let mut written = 0;
    while written < count {
        written += usize::from(client.ask(&produce("t", 0, batch("job", None)), 9).await.is_ok());
        sleep(SECOND / 100).await;
    }
}

struct Member {
    id: &'static str,
    topic_id: Uuid,
    coordinator: Client,
    leader: Client,
    session_epoch: i32,
    acknowledge_type: i8,
}

impl Member {
    async fn join(id: &'static str, coordinator: &Machine, leader: &Machine) -> Member {
        let (coordinator, leader) = join(coordinator.client(), leader.client()).await;
        let mut member =
            Member { id, topic_id: Uuid::ZERO, coordinator, leader, session_epoch: 0, acknowledge_type: ACCEPT };
        while member.topic_id == Uuid::ZERO {
            sleep(SECOND / 10).await;
            member.topic_id = member.beat(0).await.unwrap_or(Uuid::ZERO);
        }
        member
    }

    /// Returns the assigned topic.
    async fn beat(&mut self, member_epoch: i32) -> Option<Uuid> {
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: self.id.to_owned(),
            member_epoch,
            subscribed_topic_names: Some(vec!["t".to_owned()]),
            ..Default::default()
        };
        Some(self.coordinator.request(&request, 1).await.assignment?.topic_partitions.pop()?.topic_id)
    }

    /// Returns the error code of the acknowledgements, and the acquired offsets.
    async fn fetch(&mut self, accepted: &[i64]) -> (i16, Vec<i64>) {
        let accept = |&offset| AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![self.acknowledge_type],
        };
        let partition =
            FetchPartition { acknowledgement_batches: accepted.iter().map(accept).collect(), ..Default::default() };
        let request = ShareFetchRequest {
            group_id: Some("g".to_owned()),
            member_id: Some(self.id.to_owned()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: 500,
            min_bytes: 1,
            max_records: 100,
            batch_size: 100,
            topics: vec![FetchTopic { topic_id: self.topic_id, partitions: vec![partition] }],
            ..Default::default()
        };
        self.session_epoch += 1;
        let topic = self.leader.request(&request, 1).await.responses.pop();
        let data = topic.and_then(|mut topic| topic.partitions.pop()).unwrap_or_default();
        let offsets = data.acquired_records.iter().flat_map(|range| range.first_offset..=range.last_offset);
        (data.acknowledge_error_code, offsets.collect())
    }

    /// Accepts the records of some fetches, and returns their offsets.
    async fn drain(&mut self) -> Vec<i64> {
        let mut all = Vec::new();
        let mut last = Vec::new();
        for _ in 0..6 {
            last = self.fetch(&last).await.1;
            all.extend(&last);
        }
        all
    }
}

#[test]
fn a_member_at_a_damaged_batch_causes_no_busy_loop() {
    simulate(async |network| {
        let ([first, _, third], mut servers) = start(network, &[3]).await;
        write(&third, 3).await;
        stop_all(servers.pop()).await;
        servers.push(third.start().await);
        write(&third, 1).await;
        let segment = std::path::Path::new("/data/t-0/00000000000000000000.log");
        third.disk.flip_bit(segment, 8 * 65).expect("the first record exists");
        let mut member = Member::join("a", &first, &third).await;
        assert!(member.drain().await.is_empty());
        let begun = tokio::time::Instant::now();
        assert!(member.drain().await.is_empty());
        assert!(begun.elapsed() >= SECOND / 4);
        stop_all(servers).await;
    });
}

#[test]
fn a_session_of_a_deleted_group_acknowledges_nothing_for_the_new_group() {
    simulate(async |network| {
        let ([first, second, _], servers) = start(network, &[2]).await;
        write(&second, 3).await;
        let mut old = Member::join("old", &first, &second).await;
        assert_eq!(old.fetch(&[]).await, (0, vec![0, 1, 2]));
        // The leader stores the start offset while this fetch waits.
        assert_eq!(old.fetch(&[]).await, (0, vec![]));
        old.beat(-1).await;
        old.coordinator.ask(&DeleteGroupsRequest { groups_names: vec!["g".to_owned()] }, 2).await.unwrap();
        let mut new = Member::join("new", &first, &second).await;
        assert_ne!(old.fetch(&[0, 1, 2]).await.0, 0);
        assert_eq!(new.drain().await, [0, 1, 2]);
        stop_all(servers).await;
    });
}

#[test]
fn a_group_receives_the_records_that_reuse_the_offsets_of_lost_records() {
    for new_records in [0, 1, 5] {
        simulate(async |network| {
            let ([first, second, third], mut servers) = start(network, &[2, 3]).await;
            write(&second, 2).await;
            stop_all(servers.pop()).await;
            write(&second, 3).await;
            assert_eq!(Member::join("a", &first, &second).await.drain().await, [0, 1, 2, 3, 4]);
            stop_all(servers.pop()).await;
            first.wait_for_brokers(1).await;
            servers.push(third.start().await);
            let topic = elect_leaders_request::TopicPartitions { topic: "t".to_owned(), partitions: vec![0] };
            let election = ElectLeadersRequest {
                election_type: UNCLEAN,
                topic_partitions: Some(vec![topic]),
                ..Default::default()
            };
            first.client().await.ask(&election, 2).await.unwrap();
            write(&third, new_records).await;
            let mut member = Member::join("a", &first, &third).await;
            let early = member.drain().await;
            write(&third, 5 - new_records).await;
            assert_eq!([early, member.drain().await].concat(), [2, 3, 4, 5, 6]);
            stop_all(servers).await;
        });
    }
}

#[test]
fn a_new_leader_with_all_records_delivers_no_finished_record_again() {
    simulate(async |network| {
        let ([first, second, third], mut servers) = start(network, &[3, 2]).await;
        let mut member = Member::join("a", &first, &third).await;
        write(&third, 1).await;
        assert_eq!(member.drain().await, [0]);
        stop_all([servers.remove(1)]).await;
        write(&third, 1).await;
        assert_eq!(member.drain().await, [1]);
        servers.insert(1, second.start().await);
        first.wait_for(|all| all.topics.iter().any(|topic| topic.partitions[0].isr_nodes.len() == 2)).await;
        stop_all(servers.pop()).await;
        write(&second, 1).await;
        assert_eq!(Member::join("a", &first, &second).await.drain().await, [2]);
        stop_all(servers).await;
    });
}

#[test]
fn a_group_with_members_replaces_a_lost_state_and_an_empty_group_does_not() {
    for leader in [1, 2] {
        simulate(async |network| {
            let (machines, servers) = start(network, &[leader.into()]).await;
            let first = &machines[0];
            let leader = &machines[usize::from(leader - 1u8)];
            set(first, (GROUP, "g"), "share.auto.offset.reset", "latest").await;
            write(leader, 2).await;
            let mut member = Member::join("a", first, leader).await;
            let topics =
                vec![DeleteStateData { topic_id: member.topic_id, partitions: vec![PartitionData { partition: 0 }] }];
            let loss = DeleteShareGroupStateRequest { group_id: "g".to_owned(), topics };
            assert!(member.drain().await.is_empty());
            member.coordinator.ask(&loss, 0).await.unwrap();
            write(leader, 1).await;
            assert_eq!(member.drain().await.last(), Some(&2));
            member = Member::join("a", first, leader).await;
            write(leader, 1).await;
            assert_eq!(member.drain().await, [3]);

            set(first, (GROUP, "g"), "share.auto.offset.reset", "earliest").await;
            member.beat(-1).await;
            member.coordinator.ask(&loss, 0).await.unwrap();
            member.session_epoch = 0;
            assert!(member.drain().await.is_empty());
            assert_eq!(Member::join("a", first, leader).await.drain().await, [0, 1, 2, 3]);
            stop_all(servers).await;
        });
    }
}

#[test]
fn rejected_records_wait_for_their_dead_letters_through_a_new_leader_and_their_deletion() {
    simulate(async |network| {
        let ([first, second, third], mut servers) = start(network, &[3, 2]).await;
        set(&first, (GROUP, "g"), "errors.deadletterqueue.topic.name", "dlq.t").await;
        write(&third, 3).await;
        let mut member = Member { acknowledge_type: REJECT, ..Member::join("a", &first, &third).await };
        assert_eq!(member.drain().await, [0, 1, 2]);
        stop_all(servers.pop()).await;

        member = Member::join("a", &first, &second).await;
        assert!(member.drain().await.is_empty());
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 2 }];
        let topics = vec![DeleteRecordsTopic { name: "t".to_owned(), partitions }];
        member.leader.ask(&DeleteRecordsRequest { topics, timeout_ms: 5_000 }, 2).await.unwrap();
        assert!(member.drain().await.is_empty());
        drop(member);

        create(&first, "dlq.t", &[1]).await;
        set(&first, (TOPIC, "dlq.t"), "errors.deadletterqueue.group.enable", "true").await;
        let letters = servers[0].logs().into_iter().find(|log| &*log.id().topic == "dlq.t").unwrap();
        while letters.high_watermark() < 3 {
            sleep(SECOND / 10).await;
        }
        write(&second, 1).await;
        assert_eq!(Member::join("a", &first, &second).await.drain().await, [3]);
        assert_eq!(letters.high_watermark(), 3);
        stop_all(servers).await;
    });
}

//! Compares ElectLeaders with Apache Kafka 4.3.1.

use controller::elect_leaders;
use metadata::{LeaderRecovery, Partition};
use protocol::Uuid;
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicRecord};

use crate::support;
use crate::support::{TestCluster, broker};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
const TOPIC: Uuid = Uuid([9; 16]);

/// A partition on brokers 1 to 3, of which the third is fenced.
fn kafka(isr: &[i32], leader: i32) -> TestCluster {
    let mut cluster = TestCluster::new(2, &[]);
    cluster.apply(&[broker(3, None, true)]);
    cluster.apply(&[TopicRecord { name: "t".into(), topic_id: TOPIC }.into()]);
    let partition = Partition {
        replicas: vec![1, 2, 3],
        directories: vec![support::DIRECTORY; 3],
        isr: isr.to_vec(),
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader,
        leader_recovery: LeaderRecovery::Recovered,
        leader_epoch: 4,
        partition_epoch: 4,
    };
    cluster.apply(&[partition.to_record(TOPIC, 0).into()]);
    cluster
}

fn ask(cluster: &mut TestCluster, election_type: i8, topics: Option<Vec<(&str, Vec<i32>)>>) -> ElectLeadersResponse {
    let named = |(topic, partitions): (&str, Vec<i32>)| TopicPartitions { topic: topic.into(), partitions };
    let topic_partitions = topics.map(|topics| topics.into_iter().map(named).collect());
    let request = ElectLeadersRequest { election_type, topic_partitions, ..Default::default() };
    cluster.run(|context| elect_leaders(context, &request).expect("the kind of election is known"))
}

/// Returns the error code, and then the leader and the in-sync replicas.
fn elect(isr: &[i32], leader: i32, election_type: i8) -> (i16, i32, Vec<i32>) {
    let mut cluster = kafka(isr, leader);
    let result = ask(&mut cluster, election_type, Some(vec![("t", vec![0])])).replica_election_results.remove(0);
    let topic = cluster.image().topics.by_id(TOPIC).expect("the topic exists");
    let partition = topic.partition(0).expect("the partition exists");
    (result.partition_result[0].error_code, partition.leader, partition.isr.clone())
}

#[test]
fn the_preferred_leader_is_elected_if_it_is_in_sync() {
    assert_eq!(elect(&[1, 2], 2, PREFERRED), (0, 1, vec![1, 2]));
    assert_eq!(elect(&[2], 2, PREFERRED), (80, 2, vec![2]));
    assert_eq!(elect(&[1, 2], 1, PREFERRED), (84, 1, vec![1, 2]));
    assert_eq!(elect(&[2], -1, PREFERRED), (0, 2, vec![2]));
}

#[test]
fn an_unclean_election_elects_any_active_replica() {
    assert_eq!(elect(&[3], -1, UNCLEAN), (0, 1, vec![1]));
    assert_eq!(elect(&[3], 3, UNCLEAN), (84, 3, vec![3]));
    assert_eq!(elect(&[2, 3], -1, UNCLEAN), (0, 2, vec![2, 3]));
    assert_eq!(elect(&[3], -1, PREFERRED), (80, -1, vec![3]));
}

#[test]
fn without_partitions_the_response_contains_only_those_that_need_an_election() {
    let mut cluster = kafka(&[1, 2], 1);
    let response = ask(&mut cluster, PREFERRED, Some(vec![("t", vec![0, 7]), ("u", vec![0])]));
    let results = response.replica_election_results.iter().flat_map(|topic| {
        let result = topic.partition_result.iter();
        result.map(|result| (&*topic.topic, result.partition_id, result.error_code, result.error_message.as_deref()))
    });
    let not_needed = "Leader election not needed for topic partition.";
    assert_eq!(
        results.collect::<Vec<_>>(),
        [
            ("t", 0, 84, Some(not_needed)),
            ("t", 7, 3, Some("No such partition as t-7")),
            ("u", 0, 3, Some("No such topic as u")),
        ]
    );
    let all = ask(&mut cluster, PREFERRED, None).replica_election_results;
    assert_eq!((all.len(), all[0].partition_result.len()), (1, 0));
}

#[test]
fn unknown_election_types_are_rejected() {
    let mut cluster = kafka(&[1], 1);
    let request = ElectLeadersRequest { election_type: 2, ..Default::default() };
    let decided = cluster.run(|context| controller::Decision::unchanged(elect_leaders(context, &request)));
    let refusal = decided.expect_err("the election type is unknown");
    assert_eq!((refusal.code.code(), refusal.message_or_default()), (42, "Unknown election type 2"));
}

#[test]
fn the_error_of_each_partition_does_not_repeat_a_long_topic_name() {
    let response = ask(&mut kafka(&[1], 1), PREFERRED, Some(vec![(&"x".repeat(32_000), vec![0])]));
    let message = response.replica_election_results[0].partition_result[0].error_message.as_ref();
    assert!(message.unwrap().len() < 300);
}

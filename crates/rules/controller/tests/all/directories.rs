//! Tests failed, assigned and cordoned log directories, and partition reassignments.

use controller::*;
use metadata::{DirectoryId, Partition};
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::messages::*;
use protocol::{ErrorCode, Uuid};

use crate::support::TestCluster;

const A: Uuid = Uuid([0xa; 16]);
const B: Uuid = Uuid([0xb; 16]);
const EPOCH: i64 = 10;

fn assign(cluster: &mut TestCluster, epoch: i64, assignments: &[Assignment]) -> ErrorCode {
    let request = assignment_request(1, epoch, assignments.to_vec());
    cluster.run(|context| assign_replicas_to_dirs(context, &request)).error_code.into()
}

/// A broker with two log directories, and a topic with partition 0 in directory A and partition 1 in directory B.
fn two_directories() -> TestCluster {
    let mut cluster = TestCluster::new(0, &[]);
    register(&mut cluster, 1, &[A, B]);
    create(&mut cluster, "t");
    assert_eq!(partition(&cluster, 0).directories, [DirectoryId::UNASSIGNED]);
    let topic_id = cluster.image().topics.by_name("t").expect("the topic exists").id;
    let assignments = [(0, A), (1, B)].map(|(partition, directory)| Assignment { topic_id, partition, directory });
    assert_eq!(assign(&mut cluster, EPOCH, &assignments), ErrorCode::None);
    cluster
}

fn register(cluster: &mut TestCluster, broker_id: i32, log_dirs: &[Uuid]) {
    let record = RegisterBrokerRecord {
        broker_id,
        broker_epoch: EPOCH,
        fenced: false,
        log_dirs: log_dirs.to_vec(),
        ..Default::default()
    };
    cluster.apply(&[record.into()]);
}

fn create(cluster: &mut TestCluster, name: &str) -> i16 {
    let topic = CreatableTopic { name: name.into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    cluster.run(|context| create_topics(context, &request)).topics[0].error_code
}

fn partition(cluster: &TestCluster, number: i32) -> Partition {
    let topic = cluster.image().topics.by_name("t").expect("the topic exists");
    topic.partition(number).expect("the partition exists").as_ref().clone()
}

fn keep(cluster: &mut TestCluster, online: &[Uuid]) -> usize {
    cluster.run(|context| set_online_directories(context, 1, EPOCH, online)).expect("the broker is registered")
}

#[test]
fn partitions_in_a_failed_directory_have_no_leader_until_it_is_online_again() {
    let mut cluster = two_directories();
    assert_eq!(keep(&mut cluster, &[A]), 1);
    let failed = partition(&cluster, 1);
    assert_eq!(
        (failed.leader, &failed.isr[..], &failed.elr[..], &failed.last_known_elr[..]),
        (-1, &[][..], &[1][..], &[1][..])
    );
    assert!(!cluster.image().cluster.is_replica_online(&failed, 1));
    assert_eq!(partition(&cluster, 0).leader, 1);
    assert_eq!(cluster.image().cluster.broker(1).expect("the broker is registered").log_dirs, [A]);
    assert_eq!(keep(&mut cluster, &[A]), 0, "nothing is left to do");
    cluster.run(|context| unfence_broker(context, 1, EPOCH)).expect("the broker is registered");
    assert_eq!(partition(&cluster, 1).leader, -1, "its directory is not there");
    register(&mut cluster, 1, &[A, B]);
    cluster.run(|context| unfence_broker(context, 1, EPOCH)).expect("the broker is registered");
    let back = partition(&cluster, 1);
    assert_eq!((back.leader, &back.isr[..], &back.elr[..]), (1, &[1][..], &[][..]));
}

#[test]
fn without_eligible_replicas_the_last_in_sync_replica_stays_in_the_list() {
    let mut cluster = two_directories();
    cluster.apply(&[FeatureLevelRecord { name: metadata::ELIGIBLE_LEADER_REPLICAS.into(), feature_level: 0 }.into()]);
    assert_eq!(keep(&mut cluster, &[B]), 1);
    let failed = partition(&cluster, 0);
    assert_eq!((failed.leader, &failed.isr[..], &failed.elr[..]), (-1, &[1][..], &[][..]));
}

#[test]
fn a_new_partition_is_assigned_to_the_only_online_directory() {
    let mut cluster = two_directories();
    keep(&mut cluster, &[B]);
    assert_eq!(create(&mut cluster, "u"), 0);
    let topic = cluster.image().topics.by_name("u").expect("the topic exists");
    assert_eq!(topic.partition(0).expect("the partition exists").directories, [B]);
}

#[test]
fn assignments_with_a_stale_epoch_or_an_unknown_partition_are_ignored() {
    let mut cluster = two_directories();
    let before = partition(&cluster, 0);
    let topic_id = cluster.image().topics.by_name("t").expect("the topic exists").id;
    let known = Assignment { topic_id, partition: 0, directory: B };
    for wrong in [
        Assignment { topic_id: Uuid([9; 16]), ..known },
        Assignment { partition: 7, ..known },
        Assignment { directory: A, ..known },
    ] {
        assert_eq!(assign(&mut cluster, EPOCH, &[wrong]), ErrorCode::None);
        assert_eq!(partition(&cluster, 0), before, "{wrong:?}");
    }
    assert_eq!(assign(&mut cluster, EPOCH - 1, &[known]), ErrorCode::StaleBrokerEpoch);
    assert_eq!(assign(&mut cluster, EPOCH, &[known]), ErrorCode::None);
    assert_eq!(partition(&cluster, 0).directories, [B]);
}

#[test]
fn a_broker_accepts_partitions_while_one_directory_is_not_cordoned() {
    let mut cluster = two_directories();
    let cordon = |cluster: &mut TestCluster, cordoned: &[Uuid]| {
        cluster.run(|context| cordon_directories(context.image, 1, EPOCH, cordoned)).expect("the broker is registered");
    };
    cordon(&mut cluster, &[A]);
    assert_eq!(create(&mut cluster, "u"), 0);
    cordon(&mut cluster, &[A, B]);
    assert_eq!(create(&mut cluster, "v"), ErrorCode::InvalidReplicationFactor.code());
    cordon(&mut cluster, &[]);
    assert_eq!(create(&mut cluster, "v"), 0);
}

/// Returns the error code and message for each partition of a topic.
fn reassign(cluster: &mut TestCluster, topic: &str, targets: &[(i32, Option<Vec<i32>>)]) -> Vec<(i16, Option<String>)> {
    let partition = |(partition_index, replicas): &(i32, Option<Vec<i32>>)| ReassignablePartition {
        partition_index: *partition_index,
        replicas: replicas.clone(),
    };
    let topics = vec![ReassignableTopic { name: topic.into(), partitions: targets.iter().map(partition).collect() }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    let reply = cluster.run(|context| alter_partition_reassignments(context, &request));
    let answers = reply.responses.into_iter().flat_map(|topic| topic.partitions);
    answers.map(|answer| (answer.error_code, answer.error_message)).collect()
}

#[test]
fn a_reassignment_to_the_current_replicas_succeeds_and_others_are_rejected_with_kafkas_messages() {
    let mut cluster = two_directories();
    let refused = |message: &str| (ErrorCode::InvalidReplicaAssignment.code(), Some(message.to_owned()));
    let unknown = |message: &str| (ErrorCode::UnknownTopicOrPartition.code(), Some(message.to_owned()));
    let before = partition(&cluster, 0);
    let answers = reassign(
        &mut cluster,
        "t",
        &[
            (0, Some(vec![1])),
            (0, None),
            (0, Some(vec![2])),
            (1, Some(vec![])),
            (1, Some(vec![1, 1])),
            (7, Some(vec![1])),
        ],
    );
    let expected = [
        (0, None),
        (ErrorCode::NoReassignmentInProgress.code(), None),
        refused("The manual partition assignment includes broker 2, but no such broker is registered."),
        refused("The manual partition assignment includes an empty replica list."),
        refused("The manual partition assignment includes the broker 1 more than once."),
        unknown("Unable to find partition t:7."),
    ];
    assert_eq!(answers, expected);
    assert_eq!(reassign(&mut cluster, "nope", &[(0, None)]), [unknown("Unable to find a topic named nope.")]);
    assert_eq!(partition(&cluster, 0), before);
}

#[test]
fn a_replica_on_a_lost_broker_is_removed_at_once_and_a_move_to_it_waits() {
    let mut cluster = two_directories();
    register(&mut cluster, 2, &[Uuid([2; 16])]);
    let topic_id = cluster.image().topics.by_name("t").expect("the topic exists").id;
    let change = PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        replicas: Some(vec![2, 1]),
        directories: Some(vec![Uuid([2; 16]), A]),
        ..Default::default()
    };
    cluster.apply(&[change.into()]);
    assert_eq!(reassign(&mut cluster, "t", &[(1, Some(vec![1, 2])), (0, Some(vec![2]))]), [(0, None), (0, None)]);
    assert_eq!(partition(&cluster, 1).adding_replicas, [2]);
    assert_eq!(partition(&cluster, 0).removing_replicas, [1]);
    assert_eq!(reassign(&mut cluster, "t", &[(0, Some(vec![1]))]), [(0, None)]);
    let after = partition(&cluster, 0);
    assert_eq!((&after.replicas[..], &after.directories[..], after.leader), (&[1][..], &[A][..], 1));
}

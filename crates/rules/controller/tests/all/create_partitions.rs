//! Compares CreatePartitions with Apache Kafka.

use controller::{create_partitions, create_topics, store_growths};
use metadata::growth::Growth;
use protocol::ErrorCode;
use protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::messages::{ConfigRecord, CreatePartitionsRequest, CreatePartitionsResponse};

use crate::support::{TestCluster, broker};

/// Two brokers, of which the second is fenced, and a topic with three partitions.
fn kafka() -> TestCluster {
    let mut cluster = TestCluster::new(1, &[]);
    cluster.apply(&[broker(2, None, true)]);
    let topic = CreatableTopic { name: "t".into(), num_partitions: 3, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    assert_eq!(cluster.run(|context| create_topics(context, &request)).topics[0].error_code, 0);
    cluster
}

fn to(name: &str, count: i32) -> CreatePartitionsTopic {
    CreatePartitionsTopic { name: name.into(), count, ..Default::default() }
}

fn on(count: i32, assignments: &[&[i32]]) -> CreatePartitionsTopic {
    let assignment = |ids: &&[i32]| CreatePartitionsAssignment { broker_ids: ids.to_vec() };
    CreatePartitionsTopic { assignments: Some(assignments.iter().map(assignment).collect()), ..to("t", count) }
}

fn ask(cluster: &mut TestCluster, topics: Vec<CreatePartitionsTopic>, validate_only: bool) -> CreatePartitionsResponse {
    let request = CreatePartitionsRequest { topics, validate_only, ..Default::default() };
    cluster.run(|context| {
        let decision = create_partitions(context, &request);
        store_growths(context, &request, 1000, decision)
    })
}

fn count(cluster: &TestCluster) -> usize {
    cluster.image().topics.by_name("t").expect("it was made").partition_count()
}

/// Returns the error code and message, and checks that the topic is unchanged.
fn refusal(topic: CreatePartitionsTopic) -> (i16, Option<String>) {
    let mut cluster = kafka();
    let result = ask(&mut cluster, vec![topic], false).results.remove(0);
    assert_eq!(count(&cluster), 3);
    (result.error_code, result.error_message)
}

#[test]
fn new_partitions_continue_the_existing_numbers() {
    let mut cluster = kafka();
    let before = cluster.image().topics.by_name("t").expect("it was made").clone();
    let results = ask(&mut cluster, vec![to("t", 5)], false).results;
    assert_eq!((&*results[0].name, results[0].error_code, &results[0].error_message), ("t", 0, &None));
    let after = cluster.image().topics.by_name("t").expect("it is there");
    assert_eq!(after.partitions().map(|(number, _)| number).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
    assert!((0..3).all(|number| after.partition(number) == before.partition(number)));
    let added = after.partition(4).expect("the partition was added");
    assert_eq!((&added.replicas[..], &added.isr[..], added.leader, added.leader_epoch), (&[1][..], &[1][..], 1, 0));
}

#[test]
fn a_request_with_validate_only_changes_nothing() {
    let mut cluster = kafka();
    assert_eq!(ask(&mut cluster, vec![to("t", 4)], true).results[0].error_code, 0);
    assert_eq!(count(&cluster), 3);
}

#[test]
fn the_partition_count_must_increase() {
    assert_eq!(refusal(to("t", 3)), (37, Some("Topic already has 3 partition(s).".into())));
    let fewer = "The topic t currently has 3 partition(s); 2 would not be an increase.";
    assert_eq!(refusal(to("t", 2)), (37, Some(fewer.into())));
    assert_eq!(refusal(to("t", i32::MIN)).0, 37);
    assert_eq!(refusal(to("nope", 9)), (3, None));
    assert_eq!(refusal(to("t", i32::MAX)).0, 44);
}

#[test]
fn a_request_for_too_many_partitions_is_rejected_as_a_whole() {
    let mut cluster = kafka();
    let results = ask(&mut cluster, vec![to("t", 10_004), to("nope", 1)], false).results;
    let result: Vec<_> = results.iter().map(|result| (&*result.name, result.error_code)).collect();
    assert_eq!(result, [("t", 44), ("nope", 44)]);
    let message = "Excessively large number of additional partitions per request.";
    assert!(results.iter().all(|result| result.error_message.as_deref() == Some(message)));
    assert_eq!(count(&cluster), 3);
    assert_eq!(ask(&mut cluster, vec![to("t", 10_003)], true).results[0].error_code, 0);
}

#[test]
fn duplicate_topics_are_unchanged() {
    let mut cluster = kafka();
    let results = ask(&mut cluster, vec![to("t", 5), to("nope", 1), to("t", 6)], false).results;
    let result: Vec<_> = results.iter().map(|result| (&*result.name, result.error_code)).collect();
    assert_eq!(result, [("t", 42), ("nope", 3)]);
    assert_eq!(results[0].error_message.as_deref(), Some("Duplicate topic name."));
    assert_eq!(count(&cluster), 3);
}

#[test]
fn the_request_can_contain_the_replicas() {
    let mut cluster = kafka();
    assert_eq!(ask(&mut cluster, vec![on(5, &[&[1], &[1]])], false).results[0].error_code, 0);
    assert_eq!(count(&cluster), 5);
    let few = "Attempted to add 2 additional partition(s), but only 1 assignment(s) were specified.";
    assert_eq!(refusal(on(5, &[&[1]])), (39, Some(few.into())));
    let other = "The manual partition assignment includes a partition with 2 replica(s), but this is not consistent with \
                 previous partitions, which have 1 replica(s).";
    assert_eq!(refusal(on(4, &[&[1, 2]])), (39, Some(other.into())));
    let unknown = "The manual partition assignment includes broker 9, but no such broker is registered.";
    assert_eq!(refusal(on(4, &[&[9]])), (39, Some(unknown.into())));
    let fenced = "All brokers specified in the manual partition assignment for partition 3 are fenced or in controlled \
                  shutdown.";
    assert_eq!(refusal(on(4, &[&[2]])), (39, Some(fenced.into())));
}

#[test]
fn coordinator_topics_keep_their_partition_count() {
    for name in ["__consumer_offsets", "__transaction_state", "__share_group_state"] {
        let mut cluster = kafka();
        let topic =
            CreatableTopic { name: name.into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        assert_eq!(cluster.run(|context| create_topics(context, &request)).topics[0].error_code, 0);
        for validate_only in [true, false] {
            let result = ask(&mut cluster, vec![to(name, 3)], validate_only).results.remove(0);
            assert_eq!(result.error_code, ErrorCode::InvalidPartitions.code());
            let message = result.error_message.unwrap_or_default();
            assert!(message.starts_with(&format!("Cannot add partitions to {name}: ")), "{message}");
        }
        assert_eq!(cluster.image().topics.by_name(name).map(|topic| topic.partition_count()), Some(2));
    }
}

fn ordered(count: i32) -> Vec<CreatePartitionsTopic> {
    vec![CreatePartitionsTopic { key_order_delay_ms: 500, ..to("t", count) }]
}

/// Returns the old count and the end of the delay of each step that precedes a partition.
fn steps_before(cluster: &TestCluster, partition: i32) -> Vec<(i32, i64)> {
    let growth = Growth::of(cluster.image(), cluster.image().topics.by_name("t").expect("it was made"));
    growth.unwrap_or_default().parents(partition).map(|parent| (parent.step.from, parent.step.due_ms())).collect()
}

fn set(cluster: &mut TestCluster, name: &str, value: &str) {
    let name = name.to_owned();
    let value = Some(value.to_owned());
    cluster.apply(&[ConfigRecord { resource_type: 2, resource_name: "t".to_owned(), name, value }.into()]);
}

#[test]
fn a_growth_that_is_rejected_or_only_validated_stores_nothing() {
    let mut cluster = kafka();
    let message = ask(&mut cluster, ordered(8), false).results.remove(0).error_message.unwrap();
    assert!(message.contains("a multiple of 3") && message.contains("6 or 9"), "{message}");
    assert!(ask(&mut cluster, ordered(6), true).results[0].keeps_key_order);
    set(&mut cluster, "cleanup.policy", "delete,compact");
    assert!(ask(&mut cluster, ordered(6), false).results.remove(0).error_message.unwrap().contains("compacted"));
    assert_eq!((count(&cluster), steps_before(&cluster, 5)), (3, Vec::new()));
}

#[test]
fn a_topic_grows_again_only_when_all_ends_are_known_and_keeps_the_earlier_step() {
    let mut cluster = kafka();
    assert!(ask(&mut cluster, ordered(6), false).results[0].keeps_key_order);
    set(&mut cluster, "yeoul.growth.ends", "3:0:5,3:2:0");
    for topics in [ordered(12), vec![to("t", 7)]] {
        assert!(
            ask(&mut cluster, topics, false).results.remove(0).error_message.unwrap().contains("still in progress")
        );
    }
    set(&mut cluster, "yeoul.growth.ends", "3:0:5,3:2:0,3:1:9");
    ask(&mut cluster, ordered(12), false);
    assert_eq!((count(&cluster), steps_before(&cluster, 11)), (12, vec![(6, 1500), (3, 1500)]));
}

#[test]
fn the_growth_of_a_compacted_topic_is_noted() {
    let mut cluster = kafka();
    let noted = |cluster: &TestCluster| {
        cluster.image().configs.of_topic("t").get(config::keys::topic::YEOUL_GROWTH_COMPACTED_MS)
    };
    ask(&mut cluster, vec![to("t", 4)], false);
    assert_eq!(noted(&cluster), None);

    let (name, value) = ("cleanup.policy".to_owned(), Some("compact".to_owned()));
    cluster.apply(&[ConfigRecord { resource_type: 2, resource_name: "t".into(), name, value }.into()]);
    ask(&mut cluster, vec![to("t", 5)], true);
    assert_eq!(noted(&cluster), None);
    ask(&mut cluster, vec![to("t", 5)], false);
    assert_eq!((noted(&cluster), count(&cluster)), (Some(1000), 5));
}

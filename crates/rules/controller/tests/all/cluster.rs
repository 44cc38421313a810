//! Tests topic deletion, producer ids, and the registration and fencing of brokers.

use controller::*;
use metadata::Image;
use protocol::messages::broker_registration_request::{Feature, Listener};
use protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use protocol::messages::*;
use protocol::{ErrorCode, Uuid};

use crate::support::{DIRECTORY, TestCluster};

fn with_topics(settings: &[(&str, &str)], names: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new(1, settings);
    let topic = |name: &&str| CreatableTopic {
        name: (*name).into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: names.iter().map(topic).collect(), ..Default::default() };
    cluster.run(|context| create_topics(context, &request));
    cluster
}

/// Returns the error code and message of each topic.
fn delete(cluster: &mut TestCluster, topics: &[(Option<&str>, Uuid)], version: i16) -> Vec<(i16, Option<String>)> {
    let state = |(name, topic_id): &(Option<&str>, Uuid)| DeleteTopicState {
        name: name.map(str::to_owned),
        topic_id: *topic_id,
    };
    let request = DeleteTopicsRequest { topics: topics.iter().map(state).collect(), ..Default::default() };
    let reply = cluster.run(|context| delete_topics(context, &request, version));
    reply.responses.into_iter().map(|response| (response.error_code, response.error_message)).collect()
}

#[test]
fn topics_are_deleted_by_name_or_id_and_by_old_clients_too() {
    let mut cluster = with_topics(&[], &["a", "b", "c"]);
    let id = cluster.image().topics.by_name("a").unwrap().id;
    assert_eq!(delete(&mut cluster, &[(None, id), (Some("b"), Uuid::ZERO)], 6), [(0, None), (0, None)]);
    let old = DeleteTopicsRequest { topic_names: vec!["c".into()], ..Default::default() };
    assert_eq!(cluster.run(|context| delete_topics(context, &old, 3)).responses[0].error_code, 0);
    assert!(cluster.image().topics.is_empty());
}

#[test]
fn invalid_deletions_are_rejected_with_kafkas_messages() {
    let mut cluster = with_topics(&[], &["a"]);
    let zero = Uuid::ZERO;
    let one = Uuid([1; 16]);
    let two = Uuid([2; 16]);
    let id = cluster.image().topics.by_name("a").unwrap().id;
    for (topics, error, message) in [
        (&[(Some("nope"), zero)][..], 3, "This server does not host this topic-partition."),
        (&[(Some("a"), zero), (Some("a"), zero)], 42, "Duplicate topic name."),
        (&[(None, one), (None, one)], 42, "Duplicate topic id."),
        (&[(None, two)], 100, "This server does not host this topic ID."),
        (&[(None, zero)], 42, "Neither topic name nor id were specified."),
        (&[(Some("a"), one)], 42, "You may not specify both topic name and topic id."),
        (&[(Some("a"), zero), (None, id)], 42, "The provided topic name maps to an ID that was already supplied."),
    ] {
        let mut trial = with_topics(&[], &[]);
        trial.apply(&cluster.image().to_records()[6..]);
        assert_eq!(delete(&mut trial, topics, 6)[0], (error, Some(message.into())), "{topics:?}");
    }
    assert_eq!(delete(&mut cluster, &[], 6), []);
}

#[test]
fn a_topic_that_is_referenced_by_name_and_by_id_has_one_result_and_is_not_deleted() {
    let mut cluster = with_topics(&[], &["a"]);
    let id = cluster.image().topics.by_name("a").unwrap().id;
    for topics in [[(Some("a"), Uuid::ZERO), (None, id)], [(None, id), (Some("a"), Uuid::ZERO)]] {
        let errors: Vec<i16> = delete(&mut cluster, &topics, 6).into_iter().map(|(error, _)| error).collect();
        assert_eq!(errors, [ErrorCode::InvalidRequest.code()]);
    }
    assert_eq!(cluster.image().topics.len(), 1);
}

#[test]
fn topic_deletion_can_be_disabled() {
    let mut cluster = with_topics(&[("delete.topic.enable", "false")], &["a"]);
    assert_eq!(delete(&mut cluster, &[(Some("a"), Uuid::ZERO)], 6), [(73, None)]);
    let old = DeleteTopicsRequest { topic_names: vec!["a".into()], ..Default::default() };
    assert_eq!(cluster.run(|context| delete_topics(context, &old, 2)).responses[0].error_code, 42);
    assert_eq!(cluster.image().topics.len(), 1);
}

#[test]
fn each_block_of_producer_ids_follows_the_previous_one() {
    let mut cluster = TestCluster::new(1, &[]);
    let request = |broker_epoch| AllocateProducerIdsRequest { broker_id: 1, broker_epoch };
    for start in [0, 1000, 2000] {
        let reply = cluster.run(|context| allocate_producer_ids(context.image, &request(10), 1));
        assert_eq!((reply.error_code, reply.producer_id_start, reply.producer_id_len), (0, start, 1000));
    }
    let stale = cluster.run(|context| allocate_producer_ids(context.image, &request(9), 1));
    assert_eq!(ErrorCode::from(stale.error_code), ErrorCode::StaleBrokerEpoch);
    cluster.apply(&[ProducerIdsRecord { next_producer_id: i64::MAX - 10, ..Default::default() }.into()]);
    assert_eq!(cluster.run(|context| allocate_producer_ids(context.image, &request(10), 1)).error_code, -1);
}

fn registration(incarnation: u8) -> BrokerRegistrationRequest {
    let feature = |(name, min, max): (&str, i16, i16)| Feature {
        name: name.to_owned(),
        min_supported_version: min,
        max_supported_version: max,
    };
    BrokerRegistrationRequest {
        broker_id: 1,
        cluster_id: "ours".into(),
        incarnation_id: Uuid([incarnation; 16]),
        listeners: vec![Listener { name: "PLAINTEXT".into(), host: "h".into(), port: 9092, ..Default::default() }],
        features: metadata::readable_features().map(feature).collect(),
        log_dirs: vec![DIRECTORY],
        ..Default::default()
    }
}

fn register(cluster: &mut TestCluster, request: &BrokerRegistrationRequest, next_offset: i64) -> Registration {
    cluster.run(|context| register_broker(context.image, "ours", request, next_offset))
}

#[test]
fn a_broker_is_fenced_when_it_registers_and_active_when_it_is_unfenced() {
    let mut cluster = TestCluster::new(0, &[]);
    assert_eq!(register(&mut cluster, &registration(1), 40), Ok(40));
    assert!(!cluster.image().cluster.is_active(1));
    assert_eq!(register(&mut cluster, &registration(2), 50), Ok(50), "a new incarnation of a fenced broker");
    assert!(cluster.run(|context| unfence_broker(context, 1, 40)).is_err());
    assert_eq!(cluster.run(|context| unfence_broker(context, 1, 50)), Ok(()));
    assert!(cluster.image().cluster.is_active(1));
    assert_eq!(register(&mut cluster, &registration(2), 60), Ok(50), "the same incarnation again");
    assert!(cluster.image().cluster.is_active(1));
    let other = register(&mut cluster, &registration(3), 70).unwrap_err();
    assert_eq!(other.code, ErrorCode::DuplicateBrokerRegistration);
}

#[test]
fn an_incompatible_broker_is_rejected() {
    let mut cluster = TestCluster::new(0, &[]);
    let refused = |cluster: &mut TestCluster, change: fn(&mut BrokerRegistrationRequest)| {
        let mut request = registration(1);
        change(&mut request);
        register(cluster, &request, 1).unwrap_err().code
    };
    assert_eq!(refused(&mut cluster, |r| r.cluster_id = "other".into()), ErrorCode::InconsistentClusterId);
    assert_eq!(refused(&mut cluster, |r| r.features.truncate(2)), ErrorCode::UnsupportedVersion);
    assert_eq!(refused(&mut cluster, |r| r.broker_id = -1), ErrorCode::InvalidRegistration);
    assert_eq!(refused(&mut cluster, |r| r.listeners[0].security_protocol = 9), ErrorCode::InvalidRegistration);
    assert_eq!(refused(&mut cluster, |r| r.log_dirs = vec![Uuid::ZERO]), ErrorCode::InvalidRegistration);
    assert_eq!(refused(&mut cluster, |r| r.log_dirs.push(DIRECTORY)), ErrorCode::InvalidRegistration);
}

#[test]
fn partitions_that_a_stopped_kafka_left_without_a_leader_get_one() {
    // Apache Kafka 4.3.1 appends these records when its only broker stops.
    let mut cluster = with_topics(&[], &["a"]);
    let topic_id = cluster.image().topics.by_name("a").unwrap().id;
    let stopped = PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        isr: Some(Vec::new()),
        leader: -1,
        eligible_leader_replicas: Some(vec![1]),
        last_known_elr: Some(vec![1]),
        ..Default::default()
    };
    cluster.apply(&[stopped.into(), FenceBrokerRecord { id: 1, epoch: 10 }.into()]);
    cluster.run(|context| unfence_broker(context, 1, 10)).unwrap();
    let partition = cluster.image().topics.by_name("a").unwrap().partition(0).unwrap();
    assert_eq!((partition.leader, partition.leader_epoch, &*partition.isr), (1, 2, &[1][..]));
    assert!(partition.elr.is_empty() && partition.last_known_elr.is_empty());
    assert_eq!(partition.leader_recovery, metadata::LeaderRecovery::Recovered);
}

#[test]
fn a_new_cluster_starts_with_one_transaction() {
    let cluster = TestCluster::new(0, &[("min.insync.replicas", "2")]);
    let formatted = metadata::bootstrap_features(metadata::MetadataVersion::LATEST);
    let records = bootstrap(formatted, &cluster.config);
    assert!(matches!(&records[0], MetadataRecord::BeginTransaction(begin)
        if begin.name.as_deref() == Some("Bootstrap records")));
    assert!(matches!(records.last(), Some(MetadataRecord::EndTransaction(_))));
    assert!(matches!(&records[records.len() - 2], MetadataRecord::Config(config)
        if config.value.as_deref() == Some("2") && config.resource_type == 4));
    let mut loader = metadata::Loader::default();
    for record in records.iter() {
        loader.apply(record).unwrap();
    }
    assert_eq!(loader.image().features.metadata_version().0, 33);
    assert_ne!(*loader.image(), Image::default());
}

#[test]
fn an_internal_topic_gets_one_replica_only_if_no_other_machine_can_join() {
    let factor = |host: &str| {
        let listeners = format!("PLAINTEXT://127.0.0.1:9092,CONTROLLER://{host}:9093");
        let cluster = TestCluster::new(1, &[("listeners", listeners.as_str())]);
        internal_replication_factor(&cluster.config, &cluster.image().cluster)
    };
    assert_eq!(["127.0.0.1", "10.0.0.1"].map(factor), [1, 3]);
}

#[test]
fn an_unchanged_controller_is_registered_once() {
    let mut cluster = TestCluster::new(0, &[]);
    let mut register = |incarnation: u8| {
        let mut count = 0;
        cluster.run(|context| {
            let request =
                ControllerRegistrationRequest { incarnation_id: Uuid([incarnation; 16]), ..Default::default() };
            let decision = controller_registration(context.image, &request);
            count = decision.records.len();
            decision
        });
        count
    };
    assert_eq!([register(1), register(1), register(2)], [1, 0, 1]);
}

#[test]
fn old_metadata_versions_get_no_transaction_and_no_controller_registration() {
    let mut cluster = TestCluster::new(0, &[]);
    let formatted = metadata::bootstrap_features(metadata::MetadataVersion(12));
    assert_eq!(bootstrap(formatted.clone(), &cluster.config), formatted);
    cluster.apply(&formatted);
    assert_eq!(controller_registration(cluster.image(), &Default::default()).records, []);
}

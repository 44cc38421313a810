//! The memory of requests and of produced records.
//! This is a separate test binary, because it measures the allocations of the whole process.

#[path = "all/support/mod.rs"]
mod support;

use peak_alloc::PeakAlloc;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{self as m, ProduceRequest};
use protocol::{Records, Request};
use server::Server;
use support::Client;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::Mutex;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;
/// Only one test can measure at a time.
static MEASURING: Mutex<()> = Mutex::const_new(());

const PARTITIONS: i32 = 16;
const VALUE_BYTES: usize = 60_000;
const REQUESTS: usize = 20;

#[tokio::test]
async fn the_records_of_a_request_for_many_partitions_are_in_memory_once() {
    let _alone = MEASURING.lock().await;
    let data = tempfile::tempdir().expect("a directory can be created");
    let server = support::start_with(data.path(), &[("yeoul.tail.bytes.max", "100000000")]).await;
    let mut client = Client::connect(&server).await;
    assert_eq!(client.create_topic("t", PARTITIONS).await, 0);
    let value = "x".repeat(VALUE_BYTES);
    // The first request also allocates the buffers of the journal.
    produce(&mut client, &value).await;

    let before = MEMORY.current_usage();
    for _ in 0..REQUESTS {
        produce(&mut client, &value).await;
    }
    let used = MEMORY.current_usage() - before;
    let produced = REQUESTS * PARTITIONS as usize * VALUE_BYTES;
    assert!((produced..produced * 5 / 4).contains(&used), "{used} bytes for {produced} bytes of values");
    server.stop().await.expect("the disk works");
}

/// Sends one request with a batch for each partition.
async fn produce(client: &mut Client, value: &str) {
    let data = |index| PartitionProduceData { index, records: Records::Bytes(support::batch(value, None)) };
    let partition_data = (0..PARTITIONS).map(data).collect();
    let topic = TopicProduceData { name: "t".to_owned(), partition_data, ..Default::default() };
    let request = ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data: vec![topic], ..Default::default() };
    let response = client.request(&request, 9).await;
    let partitions = &response.responses[0].partition_responses;
    assert!(partitions.iter().all(|partition| partition.error_code == 0) && partitions.len() == PARTITIONS as usize);
}

/// Returns the peak memory during a request as a multiple of its size, and whether the broker has responded.
async fn amplification<R: Request>(server: &Server, request: R, version: i16) -> (usize, bool) {
    let frame = support::frame(&request, version, 1);
    let mut stream = TcpStream::connect(server.addresses()[0].1).await.expect("the broker listens");
    MEMORY.reset_peak_usage();
    let before = MEMORY.current_usage();
    stream.write_all(&frame).await.expect("the broker reads the request");
    stream.shutdown().await.expect("the connection is open");
    // The end of the connection shows that the broker has released the response, which would otherwise lower the next
    // measurement.
    let is_answered = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.is_ok_and(|bytes| bytes > 0);
    (MEMORY.peak_usage().saturating_sub(before) / frame.len(), is_answered)
}

#[tokio::test]
async fn a_request_without_permission_needs_a_small_multiple_of_its_size() {
    let _alone = MEASURING.lock().await;
    let data = tempfile::tempdir().unwrap();
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let server = support::start_with(data.path(), &[authorizer]).await;
    let numbers = || (0..50_000).collect::<Vec<i32>>();

    let topic = m::elect_leaders_request::TopicPartitions { topic: "t".into(), partitions: numbers() };
    let elect = m::ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() };
    let topic =
        m::describe_producers_request::TopicRequest { name: "not a valid name".into(), partition_indexes: numbers() };
    let producers = m::DescribeProducersRequest { topics: vec![topic] };
    let partitions = vec![Default::default(); 50_000];
    let topic = m::alter_partition_reassignments_request::ReassignableTopic { name: "t".into(), partitions };
    let reassign = m::AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
    let found = [
        amplification(&server, elect, 2).await,
        amplification(&server, producers, 0).await,
        amplification(&server, reassign, 0).await,
    ];
    assert!(found.iter().all(|(times, is_answered)| *times < 25 && *is_answered), "{found:?}");

    let keys = m::FindCoordinatorRequest { coordinator_keys: vec!["g".into(); 530_000], ..Default::default() };
    let (times, is_answered) = amplification(&server, keys, 4).await;
    assert!(times < 25 && !is_answered, "{times}");
    server.stop().await.unwrap();
}

#[tokio::test]
async fn a_small_request_cannot_request_thousands_of_large_results() {
    let _alone = MEASURING.lock().await;
    let data = tempfile::tempdir().unwrap();
    let server = support::start(data.path()).await;
    let configs = |count: usize, resource_type, name: fn(usize) -> String| {
        let resource = |number| m::describe_configs_request::DescribeConfigsResource {
            resource_type,
            resource_name: name(number),
            configuration_keys: None,
        };
        m::DescribeConfigsRequest { resources: (0..count).map(resource).collect(), ..Default::default() }
    };
    let groups = |count| m::DescribeGroupsRequest { groups: vec!["g".into(); count], ..Default::default() };
    let found = [
        amplification(&server, configs(2, 4, |_| "1".into()), 4).await,
        amplification(&server, configs(200, 4, |_| "1".into()), 4).await,
        amplification(&server, configs(40_000, 32, |number| number.to_string()), 4).await,
        amplification(&server, groups(4), 5).await,
        amplification(&server, groups(5), 5).await,
    ];
    assert_eq!(found.map(|(_, is_answered)| is_answered), [true, false, false, true, false]);
    server.stop().await.unwrap();
}

#[tokio::test]
async fn a_request_cannot_multiply_a_large_group_beyond_the_budget() {
    let _alone = MEASURING.lock().await;
    let data = tempfile::tempdir().unwrap();
    let settings = [
        ("group.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.num.partitions", "1"),
        ("yeoul.state.groups.bytes.max", "1000000000"),
    ];
    let server = support::start_with(data.path(), &settings).await;
    let mut client = Client::connect(&server).await;
    let find = m::FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    // The budget has at most 256 MiB, and each repetition needs two copies.
    let metadata = vec![0; 45 << 20].into();
    let join = m::JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "test".into(),
        protocols: vec![m::join_group_request::JoinGroupRequestProtocol { name: "p".into(), metadata }],
        ..Default::default()
    };
    while client.ask(&find, 1).await.is_err() {}
    client.ask(&join, 3).await.unwrap();
    for (count, is_answered) in [(1, true), (4, false)] {
        let describe = m::DescribeGroupsRequest { groups: vec!["g".into(); count], ..Default::default() };
        assert_eq!(amplification(&server, describe, 5).await.1, is_answered);
    }
    server.stop().await.unwrap();
}

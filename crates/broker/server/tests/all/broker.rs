//! Requests to a broker over TCP.

use protocol::compression::Compression;
use protocol::messages::produce_request::PartitionProduceData;
use protocol::messages::{
    ApiVersionsRequest, DeleteTopicsRequest, FetchRequest, InitProducerIdRequest, ListOffsetsRequest, MetadataRequest,
    ProduceRequest, list_offsets_request, metadata_request,
};
use protocol::records::BatchBuilder;
use protocol::{ApiKey, ErrorCode, Records, Request};

use crate::support::{Client, batch, fetch, produce, start};

fn produced(response: &<ProduceRequest as Request>::Response) -> (i16, i64) {
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

/// Returns the size of the records of all partitions.
fn records_len(response: &<FetchRequest as Request>::Response) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.inspect(|partition| assert_eq!(partition.error_code, 0)).map(|partition| partition.records.len()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_fetch_misses_no_append() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut writer = Client::connect(&server).await;
    let mut reader = Client::connect(&server).await;
    assert_eq!(writer.create_topic("t", 1).await, 0);
    for offset in 0..300 {
        // The wait time is ten minutes, so a missed append makes the test hang.
        reader.send(&fetch("t", 0, offset, 600_000), 12).await;
        assert_eq!(produced(&writer.request(&produce("t", 0, batch("v", None)), 9).await), (0, offset));
        let fetched = reader.receive::<FetchRequest>(12).await.unwrap();
        assert!(records_len(&fetched) > 0);
    }
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_fetch_returns_when_min_bytes_are_available() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut writer = Client::connect(&server).await;
    let mut reader = Client::connect(&server).await;
    assert_eq!(writer.create_topic("t", 1).await, 0);
    let size = batch("v", None).len() as i32;
    // In the second round, `min_bytes` equals the limit of the partition, and two batches do not fill it.
    for (round, min_bytes, expected) in [(0_i64, 3 * size, 3 * size), (1, 2 * size + 1, 2 * size)] {
        let mut request = FetchRequest { min_bytes, ..fetch("t", 0, 3 * round, 600_000) };
        request.topics[0].partitions[0].partition_max_bytes = min_bytes;
        reader.send(&request, 12).await;
        for offset in 0..3 {
            assert_eq!(produced(&writer.request(&produce("t", 0, batch("v", None)), 9).await), (0, 3 * round + offset));
        }
        let fetched = reader.receive::<FetchRequest>(12).await.unwrap();
        assert_eq!(records_len(&fetched), expected as usize);
    }
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_fetch_adds_up_the_bytes_of_all_partitions() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut writer = Client::connect(&server).await;
    let mut reader = Client::connect(&server).await;
    assert_eq!(writer.create_topic("t", 3).await, 0);
    let size = batch("v", None).len();
    assert_eq!(produced(&writer.request(&produce("t", 0, batch("v", None)), 9).await), (0, 0));
    let partitions = (0..3).map(|partition| fetch("t", partition, 0, 0).topics[0].partitions[0].clone());
    let mut request = FetchRequest { min_bytes: 4 * size as i32, ..fetch("t", 0, 0, 600_000) };
    request.topics[0].partitions = partitions.collect();
    reader.send(&request, 12).await;
    for (partition, offset) in [(0, 1), (1, 0), (1, 1)] {
        assert_eq!(produced(&writer.request(&produce("t", partition, batch("v", None)), 9).await), (0, offset));
    }
    assert_eq!(records_len(&reader.receive::<FetchRequest>(12).await.unwrap()), 4 * size);
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_does_not_wait_for_more_bytes_than_fit_into_the_response() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut client = Client::connect(&server).await;
    assert_eq!(client.create_topic("t", 1).await, 0);
    assert_eq!(produced(&client.request(&produce("t", 0, batch("v", None)), 9).await), (0, 0));
    let request = FetchRequest { min_bytes: 1_000, max_bytes: 10, ..fetch("t", 0, 0, 600_000) };
    assert!(records_len(&client.request(&request, 12).await) > 0);
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_fetch_returns_when_its_topic_is_deleted() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut writer = Client::connect(&server).await;
    let mut reader = Client::connect(&server).await;
    assert_eq!(writer.create_topic("t", 1).await, 0);
    reader.send(&fetch("t", 0, 0, 600_000), 12).await;
    let deletion = DeleteTopicsRequest { topic_names: vec!["t".to_owned()], timeout_ms: 10_000, ..Default::default() };
    assert_eq!(writer.request(&deletion, 5).await.responses[0].error_code, 0);
    let fetched = reader.receive::<FetchRequest>(12).await.unwrap();
    assert_eq!(fetched.responses[0].partitions[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn other_clients_are_served_while_a_request_is_decompressed() {
    const PARTITIONS: i32 = 40;
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut heavy = Client::connect(&server).await;
    let mut light = Client::connect(&server).await;
    assert_eq!(light.create_topic("t", PARTITIONS).await, 0);
    let value = vec![0; 64 << 20];
    let large = BatchBuilder::new(0, Compression::Zstd).append(1_000, None, Some(&value), &[]).build();
    let mut request = produce("t", 0, large.clone());
    request.topic_data[0].partition_data =
        (0..PARTITIONS).map(|index| PartitionProduceData { index, records: Records::Bytes(large.clone()) }).collect();
    heavy.send(&request, 9).await;
    let small = produce("t", 0, batch("v", None));
    let mut heavy_answer = std::pin::pin!(heavy.receive::<ProduceRequest>(9));
    tokio::select! {
        biased;
        _ = &mut heavy_answer => panic!("the small request was delayed"),
        response = light.request(&small, 9) => assert_eq!(produced(&response).0, 0),
    }
    assert_eq!(produced(&heavy_answer.await.unwrap()).0, 0);
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_wait_for_their_decompression_keep_their_order() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    assert_eq!(Client::connect(&server).await.create_topic("t", 1).await, 0);
    let large = BatchBuilder::new(0, Compression::Zstd).append(1_000, None, Some(&vec![0; 7 << 20]), &[]).build();
    let mut request = ProduceRequest { timeout_ms: 600_000, ..produce("t", 0, large.clone()) };
    let mixed = [large, batch("v", None)].map(|it| PartitionProduceData { index: 0, records: Records::Bytes(it) });
    request.topic_data[0].partition_data = mixed.into_iter().cycle().take(32).collect();
    let mut clients = Vec::new();
    for _ in 0..host::cores() + 2 {
        clients.push(Client::connect(&server).await);
    }
    for client in &mut clients {
        client.send(&request, 9).await;
    }
    for client in &mut clients {
        let response = client.receive::<ProduceRequest>(9).await.unwrap();
        let batches = &response.responses[0].partition_responses;
        assert!(batches.iter().all(|batch| batch.error_code == 0), "{batches:?}");
        assert!(batches.is_sorted_by_key(|batch| batch.base_offset), "{batches:?}");
    }
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_fetch_does_not_delay_shutdown() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut reader = Client::connect(&server).await;
    assert_eq!(reader.create_topic("t", 1).await, 0);
    reader.send(&fetch("t", 0, 0, 600_000), 12).await;
    // The broker handles the requests of a connection in order, so the fetch has started when another connection gets a
    // response.
    let mut other = Client::connect(&server).await;
    assert_eq!(other.create_topic("u", 1).await, 0);
    server.stop().await.unwrap();
    assert!(reader.receive::<FetchRequest>(12).await.is_none_or(|fetched| records_len(&fetched) == 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_fetch_returns_an_error_when_its_topic_is_deleted() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut reader = Client::connect(&server).await;
    let mut other = Client::connect(&server).await;
    assert_eq!(reader.create_topic("t", 1).await, 0);
    // The wait time is ten minutes, so a missed notification makes the test hang.
    reader.send(&fetch("t", 0, 0, 600_000), 12).await;
    let deletion = DeleteTopicsRequest { topic_names: vec!["t".to_owned()], timeout_ms: 1_000, ..Default::default() };
    assert_eq!(other.request(&deletion, 5).await.responses[0].error_code, 0);
    let fetched = reader.receive::<FetchRequest>(12).await.unwrap();
    let error = fetched.responses[0].partitions[0].error_code;
    assert_eq!(error, ErrorCode::UnknownTopicOrPartition.code());
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_during_the_deletion_of_its_topic_reports_no_storage_error() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut reader = Client::connect(&server).await;
    let mut other = Client::connect(&server).await;
    let deletion = DeleteTopicsRequest { topic_names: vec!["t".to_owned()], timeout_ms: 60_000, ..Default::default() };
    for _ in 0..20 {
        assert_eq!(reader.create_topic("t", 1).await, 0);
        other.send(&deletion, 5).await;
        let mut error = 0;
        while error == 0 {
            error = reader.request(&fetch("t", 0, 0, 0), 12).await.responses[0].partitions[0].error_code;
        }
        assert_eq!(error, ErrorCode::UnknownTopicOrPartition.code());
        other.receive::<DeleteTopicsRequest>(5).await.unwrap();
    }
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_five_batches_of_a_producer_are_detected_as_duplicates() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut client = Client::connect(&server).await;
    assert_eq!(client.create_topic("t", 1).await, 0);
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let producer = client.request(&request, 5).await;
    assert_eq!((producer.error_code, producer.producer_epoch), (0, 0));
    // The timestamps are in 1970, as in a backfill.
    let request = |sequence| {
        let builder = BatchBuilder::new(0, Compression::None).producer(producer.producer_id, 0, sequence);
        produce("t", 0, builder.append(1, None, Some(b"v"), &[]).build())
    };
    let mut sent = async |sequence| produced(&client.request(&request(sequence), 9).await);
    assert_eq!(sent(1).await.0, ErrorCode::NotLeaderOrFollower.code());
    for sequence in 0..6 {
        assert_eq!(sent(sequence).await, (0, i64::from(sequence)));
    }
    for sequence in 1..6 {
        assert_eq!(sent(sequence).await, (0, i64::from(sequence)));
    }
    assert_eq!(sent(0).await.0, ErrorCode::OutOfOrderSequenceNumber.code());
    assert_eq!(sent(8).await.0, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(sent(8).await.0, ErrorCode::OutOfOrderSequenceNumber.code());
    assert_eq!(sent(6).await, (0, 6));
    server.stop().await.unwrap();

    // The snapshot of the producer has only its last batch.
    let server = start(data.path()).await;
    assert_eq!(produced(&Client::connect(&server).await.request(&request(2), 9).await), (0, 2));
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_and_records_survive_a_restart_and_deleted_ones_stay_deleted() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut client = Client::connect(&server).await;
    for topic in ["kept", "gone"] {
        assert_eq!(client.create_topic(topic, 2).await, 0);
        assert_eq!(produced(&client.request(&produce(topic, 1, batch("v", None)), 9).await), (0, 0));
    }
    let topic_names = vec!["gone".to_owned()];
    let deletion = DeleteTopicsRequest { topic_names, timeout_ms: 1_000, ..Default::default() };
    assert_eq!(client.request(&deletion, 5).await.responses[0].error_code, 0);
    let refused = client.request(&produce("gone", 1, batch("v", None)), 9).await;
    assert_eq!(produced(&refused).0, ErrorCode::UnknownTopicOrPartition.code());
    server.stop().await.unwrap();

    let server = start(data.path()).await;
    let mut client = Client::connect(&server).await;
    let all = client.request(&MetadataRequest { topics: None, ..Default::default() }, 12).await;
    let names: Vec<_> = all.topics.iter().map(|topic| topic.name.as_deref().unwrap()).collect();
    assert_eq!(names, ["kept"]);
    assert!(records_len(&client.request(&fetch("kept", 1, 0, 0), 12).await) > 0);
    assert_eq!(client.create_topic("gone", 2).await, 0);
    assert_eq!(records_len(&client.request(&fetch("gone", 1, 0, 0), 12).await), 0);
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_metadata_request_creates_a_missing_topic_if_the_client_allows_it() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut client = Client::connect(&server).await;
    let requested = |name: &str, allow_auto_topic_creation| MetadataRequest {
        topics: Some(vec![metadata_request::MetadataRequestTopic {
            name: Some(name.to_owned()),
            ..Default::default()
        }]),
        allow_auto_topic_creation,
        ..Default::default()
    };
    let mut error = async |name, allowed| client.request(&requested(name, allowed), 12).await.topics[0].error_code;
    assert_eq!(error("t", false).await, ErrorCode::UnknownTopicOrPartition.code());
    assert_eq!(error("t", true).await, 0);
    assert_eq!(error("t", false).await, 0);
    assert_eq!(error("not/a/name", true).await, ErrorCode::InvalidTopicException.code());
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_advertised_version_works() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let mut client = Client::connect(&server).await;
    assert_eq!(client.create_topic("t", 1).await, 0);
    let advertised = client.request(&ApiVersionsRequest::default(), 0).await.api_keys;
    let versions = |key: ApiKey| {
        let range = advertised.iter().find(|range| range.api_key == key.0).unwrap();
        key.versions().unwrap().min.max(range.min_version)..=range.max_version
    };
    for version in versions(ApiKey::LIST_OFFSETS) {
        let partition = list_offsets_request::ListOffsetsPartition { timestamp: -1, ..Default::default() };
        let topic = list_offsets_request::ListOffsetsTopic { name: "t".to_owned(), partitions: vec![partition] };
        let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let found = client.request(&request, version).await;
        assert_eq!((found.topics[0].partitions[0].error_code, found.topics[0].partitions[0].offset), (0, 0));
    }
    for version in versions(ApiKey::METADATA) {
        let request =
            MetadataRequest { topics: if version == 0 { Some(Vec::new()) } else { None }, ..Default::default() };
        assert_eq!(client.request(&request, version).await.topics.len(), 1);
    }
    for version in versions(ApiKey::FETCH).filter(|version| *version < 13) {
        assert_eq!(records_len(&client.request(&fetch("t", 0, 0, 0), version).await), 0);
    }
    for (offset, version) in (0..).zip(versions(ApiKey::PRODUCE).filter(|version| *version < 13)) {
        let response = client.request(&produce("t", 0, batch("v", None)), version).await;
        assert_eq!(produced(&response), (0, offset));
    }
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_replica_gets_its_lost_topic_id_again_and_acknowledges_records() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    let request = produce("t", 0, batch("v", None));
    let mut client = Client::connect(&server).await;
    assert_eq!(client.create_topic("t", 1).await, 0);
    assert_eq!(produced(&client.request(&request, 9).await), (0, 0));
    server.stop().await.unwrap();
    std::fs::remove_file(data.path().join("t-0/partition.metadata")).unwrap();
    let server = start(data.path()).await;
    assert_eq!(produced(&Client::connect(&server).await.request(&request, 9).await), (0, 1));
    assert!(data.path().join("t-0/partition.metadata").exists());
    server.stop().await.unwrap();
}

//! A fetch skips its idle partitions, with or without a session.
//! The metric of the fetch requests counts each partition that it reads.

use protocol::ErrorCode;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest};
use server::Server;

use crate::http::{metrics_with, value};
use crate::support::transactor::Transactor;
use crate::support::{Client, batch, fetch, produce, start_with_http};

const PARTITIONS: i32 = 50;
/// Enough to park a partition. Reading the metrics after each fetch would be slow.
const IDLE_FETCHES: usize = 18;
const READS: &str = "kafka_server_brokertopicmetrics_totalfetchrequests_total";
const KEPT_BYTES: &str = "yeoul_state_used_bytes{table=\"fetch_sessions\"}";
const A_FETCH_WAITS: &str = "{delayedOperation=\"Fetch\"} 1";

/// A consumer with a session for all partitions of the topic `t`.
struct Consumer {
    server: Server,
    client: Client,
    session_id: i32,
    session_epoch: i32,
    _data: tempfile::TempDir,
}

impl Consumer {
    /// Also returns a second connection.
    async fn start() -> (Consumer, Client) {
        let data = tempfile::tempdir().expect("a directory can be created");
        let server = start_with_http(data.path(), &[("log.retention.ms", "-1")]).await;
        let client = Client::connect(&server).await;
        let mut other = Client::connect(&server).await;
        assert_eq!(other.create_topic("t", PARTITIONS).await, 0);
        let mut consumer = Consumer { server, client, session_id: 0, session_epoch: 0, _data: data };
        let topics = (0..PARTITIONS).flat_map(|number| fetch("t", number, 0, 0).topics).collect();
        consumer.fetch(FetchRequest { topics, ..Default::default() }).await;
        consumer.idle().await;
        (consumer, other)
    }

    async fn send(&mut self, request: FetchRequest) {
        let session_id = self.session_id;
        let session_epoch = self.session_epoch;
        self.client.send(&FetchRequest { session_id, session_epoch, ..request }, 12).await;
    }

    async fn receive(&mut self) -> Vec<PartitionData> {
        let response = self.client.receive::<FetchRequest>(12).await.expect("the broker responds");
        assert_eq!(response.error_code, 0);
        self.session_id = response.session_id;
        self.session_epoch += 1;
        response.responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    async fn fetch(&mut self, request: FetchRequest) -> Vec<PartitionData> {
        self.send(request).await;
        self.receive().await
    }

    async fn reads(&self) -> f64 {
        value(&metrics_with(&self.server, READS).await, READS)
    }

    async fn kept_bytes(&self) -> f64 {
        value(&metrics_with(&self.server, KEPT_BYTES).await, KEPT_BYTES)
    }

    /// Fetches until a fetch reads no partition.
    async fn idle(&mut self) {
        for _ in 0..5 {
            for _ in 0..IDLE_FETCHES {
                assert_eq!(self.fetch(FetchRequest::default()).await, []);
            }
            let before = self.reads().await;
            assert_eq!(self.fetch(FetchRequest::default()).await, []);
            if self.reads().await == before {
                return;
            }
        }
        panic!("each fetch reads idle partitions");
    }

    async fn begin_to_wait(&mut self, min_bytes: usize) {
        self.send(FetchRequest { max_wait_ms: 60_000, min_bytes: min_bytes as i32, ..Default::default() }).await;
        metrics_with(&self.server, A_FETCH_WAITS).await;
    }

    /// Sends a request without a session. A new connection, which has no parked partitions, must get the same response.
    async fn compare(&mut self, request: &FetchRequest) {
        let response = self.client.request(request, 12).await;
        assert_eq!(response, Client::connect(&self.server).await.request(request, 12).await);
    }

    /// Repeats a request without a session until it reads no partition.
    async fn park(&mut self, request: &FetchRequest) {
        for _ in 0..5 {
            for _ in 0..IDLE_FETCHES {
                self.client.request(request, 12).await;
            }
            let before = self.reads().await;
            self.client.request(request, 12).await;
            if self.reads().await == before {
                return self.compare(request).await;
            }
        }
        panic!("each fetch reads idle partitions");
    }

    async fn park_and_wait(&mut self, request: &FetchRequest) {
        self.park(request).await;
        self.client.send(&FetchRequest { max_wait_ms: 600_000, ..request.clone() }, 12).await;
        metrics_with(&self.server, A_FETCH_WAITS).await;
    }
}

/// Returns a request for all partitions. Partition 7 is at this offset.
fn without_session(offset: i64) -> FetchRequest {
    let topics = (0..PARTITIONS).flat_map(|number| fetch("t", number, if number == 7 { offset } else { 0 }, 0).topics);
    FetchRequest { topics: topics.collect(), min_bytes: 1, ..Default::default() }
}

fn deletion_of_first_record() -> DeleteRecordsRequest {
    let partitions = vec![DeleteRecordsPartition { partition_index: 7, offset: 1 }];
    DeleteRecordsRequest { topics: vec![DeleteRecordsTopic { name: "t".into(), partitions }], timeout_ms: 60_000 }
}

#[tokio::test]
async fn a_waiting_fetch_reads_only_the_idle_partitions_that_receive_records() {
    let (mut consumer, mut producer) = Consumer::start().await;
    let before = consumer.reads().await;
    let size = batch("v", None).len();
    consumer.begin_to_wait(2 * size).await;
    for number in [7, 30] {
        producer.request(&produce("t", number, batch("v", None)), 9).await;
    }
    let fetched = consumer.receive().await.into_iter().map(|data| (data.partition_index, data.records.len()));
    assert_eq!(Vec::from_iter(fetched), [(7, size), (30, size)]);
    assert_eq!(consumer.reads().await - before, 2.0);
    consumer.server.stop().await.unwrap();
}

#[tokio::test]
async fn a_session_reports_a_new_log_start_and_the_deletion_of_an_idle_partition() {
    let (mut consumer, mut admin) = Consumer::start().await;
    admin.request(&produce("t", 7, batch("v", None)), 9).await;
    consumer.fetch(fetch("t", 7, 1, 0)).await;
    consumer.idle().await;

    admin.request(&deletion_of_first_record(), 2).await;
    // The log directory reports the deletion to the session before it reports a later append.
    consumer.begin_to_wait(1).await;
    admin.request(&produce("t", 8, batch("v", None)), 9).await;
    let starts = consumer.receive().await.into_iter().map(|data| (data.partition_index, data.log_start_offset));
    assert_eq!(Vec::from_iter(starts), [(7, 1), (8, 0)]);
    consumer.fetch(fetch("t", 8, 1, 0)).await;
    consumer.idle().await;

    consumer.begin_to_wait(1).await;
    let deletion = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 60_000, ..Default::default() };
    assert_eq!(admin.request(&deletion, 5).await.responses[0].error_code, 0);
    assert_eq!(consumer.receive().await[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
    consumer.server.stop().await.unwrap();
}

#[tokio::test]
async fn a_session_that_wakes_for_each_record_soon_parks_the_partition_again() {
    let (mut consumer, mut producer) = Consumer::start().await;
    let before = consumer.reads().await;
    for number in 1..=10 {
        consumer.send(fetch("t", number - 1, i64::from(number > 1), 600_000)).await;
        metrics_with(&consumer.server, A_FETCH_WAITS).await;
        producer.request(&produce("t", number, batch("v", None)), 9).await;
        assert_eq!(consumer.receive().await[0].partition_index, number);
    }
    assert!(consumer.reads().await - before <= 30.0);
    consumer.server.stop().await.unwrap();
}

#[tokio::test]
async fn without_a_session_a_waiting_fetch_reads_only_the_partitions_that_receive_records() {
    let (mut consumer, mut producer) = Consumer::start().await;
    let size = batch("v", None).len();
    for (offset, numbers) in [(0, &[7][..]), (1, &[7, 7, 30])] {
        let bytes = numbers.len() * size;
        consumer.park_and_wait(&FetchRequest { min_bytes: bytes as i32, ..without_session(offset) }).await;
        let before = consumer.reads().await;
        for number in numbers {
            producer.request(&produce("t", *number, batch("v", None)), 9).await;
        }
        let fetched = consumer.receive().await;
        assert!(fetched.iter().map(|data| data.partition_index).eq(0..PARTITIONS));
        assert_eq!(fetched.iter().map(|data| data.records.len()).sum::<usize>(), bytes);
        assert_eq!(consumer.reads().await - before, offset as f64 + 1.0);
    }
    consumer.server.stop().await.unwrap();
}

#[tokio::test]
async fn without_a_session_parking_changes_no_response_to_another_request() {
    let (mut consumer, mut producer) = Consumer::start().await;
    producer.request(&produce("t", 7, batch("v", None)), 9).await;
    let changes: [fn(&mut FetchRequest); 11] = [
        |request| request.topics.rotate_left(1),
        |request| request.topics.reverse(),
        |request| drop(request.topics.drain(2..5)),
        |request| request.topics.clear(),
        |request| request.topics.extend(fetch("t", 7, 0, 0).topics),
        |request| request.topics[9].topic = "unknown".into(),
        |request| request.topics[7].partitions[0].fetch_offset = 0,
        |request| request.topics[7].partitions[0].fetch_offset = 2,
        |request| request.topics[7].partitions[0].current_leader_epoch = 5,
        |request| request.topics[7].partitions[0].last_fetched_epoch = 5,
        |request| request.isolation_level = 1,
    ];
    for change in changes {
        let mut request = without_session(1);
        consumer.park(&request).await;
        change(&mut request);
        consumer.compare(&request).await;
        consumer.compare(&request).await;
    }
    consumer.server.stop().await.unwrap();
}

#[tokio::test]
async fn without_a_session_the_broker_counts_the_rack_and_forgets_many_unknown_partitions() {
    let (mut consumer, _) = Consumer::start().await;
    let before = consumer.kept_bytes().await;
    consumer.park(&FetchRequest { rack_id: "r".repeat(30_000), ..fetch("t", 0, 0, 0) }).await;
    assert!(consumer.kept_bytes().await > before + 30_000.0);

    let topics = (0..500).flat_map(|number| fetch("unknown", number, 0, 0).topics).collect();
    consumer.compare(&FetchRequest { topics, ..Default::default() }).await;
    assert_eq!(consumer.kept_bytes().await, before);
    consumer.server.stop().await.unwrap();
}

#[tokio::test]
async fn without_a_session_a_parked_partition_shows_transactions_and_deletions() {
    let (mut consumer, admin) = Consumer::start().await;
    let mut transactor = Transactor::init(admin, "x").await.unwrap();
    let committed = |offset| FetchRequest { isolation_level: 1, ..without_session(offset) };
    consumer.park(&committed(0)).await;
    transactor.write("t", 7).await.unwrap();
    consumer.park_and_wait(&committed(0)).await;
    transactor.commit().await.unwrap();
    assert_eq!(consumer.receive().await[7].last_stable_offset, 2);

    consumer.park(&committed(2)).await;
    transactor.client.request(&deletion_of_first_record(), 2).await;
    consumer.park_and_wait(&committed(2)).await;
    let deletion = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 60_000, ..Default::default() };
    transactor.client.request(&deletion, 5).await;
    assert!(consumer.receive().await.iter().any(|data| data.error_code == ErrorCode::UnknownTopicOrPartition.code()));
    assert_eq!(transactor.client.create_topic("t", PARTITIONS).await, 0);
    transactor.client.request(&produce("t", 8, batch("v", None)), 9).await;
    consumer.compare(&committed(2)).await;
    consumer.server.stop().await.unwrap();
}

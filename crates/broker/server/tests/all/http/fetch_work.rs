//! A fetch session skips its idle partitions. The metric of the fetch requests counts each partition that a fetch reads.

use protocol::ErrorCode;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest};
use server::Server;

use crate::http::{metrics_with, value};
use crate::support::{Client, batch, fetch, produce, start_with_http};

const PARTITIONS: i32 = 50;
const READS: &str = "kafka_server_brokertopicmetrics_totalfetchrequests_total";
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
        let (client, mut other) = (Client::connect(&server).await, Client::connect(&server).await);
        assert_eq!(other.create_topic("t", PARTITIONS).await, 0);
        let mut consumer = Consumer { server, client, session_id: 0, session_epoch: 0, _data: data };
        let topics = (0..PARTITIONS).flat_map(|number| fetch("t", number, 0, 0).topics).collect();
        consumer.fetch(FetchRequest { topics, ..Default::default() }).await;
        consumer.idle().await;
        (consumer, other)
    }

    async fn send(&mut self, request: FetchRequest) {
        let (session_id, session_epoch) = (self.session_id, self.session_epoch);
        self.client.send(&FetchRequest { session_id, session_epoch, ..request }, 12).await;
    }

    async fn receive(&mut self) -> Vec<PartitionData> {
        let response = self.client.receive::<FetchRequest>(12).await.expect("the broker responds");
        assert_eq!(response.error_code, 0);
        (self.session_id, self.session_epoch) = (response.session_id, self.session_epoch + 1);
        response.responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    async fn fetch(&mut self, request: FetchRequest) -> Vec<PartitionData> {
        self.send(request).await;
        self.receive().await
    }

    async fn reads(&self) -> f64 {
        value(&metrics_with(&self.server, READS).await, READS)
    }

    /// Fetches until a fetch reads no partition.
    async fn idle(&mut self) {
        for _ in 0..100 {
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
}

#[tokio::test]
async fn a_waiting_fetch_reads_only_the_idle_partitions_that_receive_records() {
    let (mut consumer, mut producer) = Consumer::start().await;
    let (before, size) = (consumer.reads().await, batch("v", None).len());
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

    let partitions = vec![DeleteRecordsPartition { partition_index: 7, offset: 1 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    admin.request(&DeleteRecordsRequest { topics, timeout_ms: 60_000 }, 2).await;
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

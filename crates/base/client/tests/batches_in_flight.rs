//! A producer writes to a slow broker that checks sequence numbers as Apache Kafka does.

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use client::{ClientOptions, Cluster, Producer, ProducerOptions, ProducerRecord};
use net::{Link, SimulatedNetwork, SocketOptions, Sockets, Stream};
use protocol::compression::Compression;
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use protocol::messages::{
    ApiVersionsResponse, InitProducerIdResponse, MetadataResponse, ProduceRequest, ProduceResponse,
};
use protocol::records::BatchHeader;
use protocol::{ApiKey, ErrorCode, Message, Reader, Records, Writer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep_until};

const RECORDS: i64 = 20;
const LATENCY: Duration = Duration::from_millis(50);
/// The size of a request header with the client id `yeoul`.
const HEADER_BYTES: usize = 15;

/// Each batch has one record, whose timestamp is its number.
#[derive(Default)]
struct Broker {
    log: Vec<BatchHeader>,
    /// The error for the first attempt of a record. A timeout follows the append.
    faults: HashMap<i64, ErrorCode>,
    arrivals: Vec<Instant>,
    producer_id: i64,
}

impl Broker {
    fn append(&mut self, batch: BatchHeader) -> ErrorCode {
        self.arrivals.push(Instant::now());
        let error = self.faults.remove(&batch.max_timestamp).unwrap_or(ErrorCode::None);
        let last = self.log.iter().rfind(|it| it.has_producer_id() && it.producer_id == batch.producer_id);
        if self.log.contains(&batch) || ![ErrorCode::None, ErrorCode::RequestTimedOut].contains(&error) {
            return error;
        }
        if last.is_some_and(|last| last.base_sequence + 1 != batch.base_sequence) {
            return ErrorCode::OutOfOrderSequenceNumber;
        }
        self.log.push(batch);
        error
    }

    fn produce(&mut self, body: Bytes, version: i16) -> Option<ProduceResponse> {
        let request = ProduceRequest::decode(&mut Reader::new(body), version).ok()?;
        let Records::Bytes(batch) = &request.topic_data[0].partition_data[0].records else { return None };
        let error_code = self.append(BatchHeader::parse(batch).ok()?).code();
        let partition_responses = vec![PartitionProduceResponse { error_code, ..Default::default() }];
        let topic = TopicProduceResponse { name: "t".to_owned(), partition_responses, ..Default::default() };
        Some(ProduceResponse { responses: vec![topic], ..Default::default() })
    }

    fn answer(&mut self, request: &Bytes) -> Option<Vec<u8>> {
        let number = |at: usize| i16::from_be_bytes([request[at], request[at + 1]]);
        let mut writer = Writer::new();
        let version = number(2);
        let encoded = match ApiKey(number(0)) {
            ApiKey::API_VERSIONS => versions().encode(&mut writer, version),
            ApiKey::METADATA => metadata().encode(&mut writer, version),
            ApiKey::PRODUCE => self.produce(request.slice(HEADER_BYTES..), version)?.encode(&mut writer, version),
            _ => {
                self.producer_id += 1;
                InitProducerIdResponse { producer_id: self.producer_id, ..Default::default() }
                    .encode(&mut writer, version)
            }
        };
        encoded.ok()?;
        let body = writer.into_bytes();
        Some([&(4 + body.len() as i32).to_be_bytes(), &request[4..8], &body].concat())
    }
}

fn versions() -> ApiVersionsResponse {
    let apis = [(ApiKey::API_VERSIONS, 3), (ApiKey::METADATA, 4), (ApiKey::PRODUCE, 7), (ApiKey::INIT_PRODUCER_ID, 1)];
    let api_keys = apis.map(|(api, max_version)| ApiVersion { api_key: api.0, min_version: 0, max_version }).to_vec();
    ApiVersionsResponse { api_keys, ..Default::default() }
}

fn metadata() -> MetadataResponse {
    let leader = MetadataResponseBroker { node_id: 2, host: "10.0.0.2".to_owned(), port: 9092, ..Default::default() };
    let partitions = vec![MetadataResponsePartition { leader_id: 2, ..Default::default() }];
    let topic = MetadataResponseTopic { name: Some("t".to_owned()), partitions, ..Default::default() };
    MetadataResponse { brokers: vec![leader], topics: vec![topic], ..Default::default() }
}

async fn serve(stream: Stream, broker: Arc<Mutex<Broker>>) -> Option<()> {
    let (mut read, mut write) = tokio::io::split(stream);
    let (responses, mut due) = tokio::sync::mpsc::channel::<(Instant, Vec<u8>)>(100);
    tokio::spawn(async move {
        while let Some((at, response)) = due.recv().await {
            sleep_until(at).await;
            let _ = write.write_all(&response).await;
        }
    });
    loop {
        let mut request = vec![0; usize::try_from(read.read_i32().await.ok()?).ok()?];
        read.read_exact(&mut request).await.ok()?;
        let response = broker.lock().ok()?.answer(&request.into())?;
        responses.send((Instant::now() + LATENCY, response)).await.ok()?;
    }
}

/// Checks that the log has exactly the delivered records, in order.
/// Returns the other records, and the most batches in flight.
async fn write(options: ProducerOptions, faults: &[(i64, ErrorCode)]) -> (Vec<i64>, usize) {
    let network = SimulatedNetwork::new(Link::default(), 1);
    let host = |number: u8| network.host([10, 0, 0, number].into(), Duration::ZERO);
    let mut acceptor = host(2).bind("", 9092, SocketOptions::default()).await.expect("the port is free");
    let broker = Arc::new(Mutex::new(Broker { faults: faults.iter().copied().collect(), ..Broker::default() }));
    let served = Arc::clone(&broker);
    tokio::spawn(async move {
        while let Some(Ok((stream, _))) = acceptor.accept().await {
            tokio::spawn(serve(stream, Arc::clone(&served)));
        }
    });
    let client = ClientOptions { sockets: Arc::new(host(1)), ..ClientOptions::default() };
    let cluster = Cluster::connect("10.0.0.2:9092", client).await.expect("the broker listens");
    let producer = Producer::new(cluster, ProducerOptions { batch_bytes: 1, ..options });
    let mut receipts = Vec::new();
    for timestamp in 0..RECORDS {
        receipts.push(producer.send(ProducerRecord { topic: "t".into(), timestamp, ..Default::default() }).await);
    }
    producer.close().await;
    let (delivered, failed): (Vec<i64>, _) =
        (0..RECORDS).partition(|number| matches!(receipts[*number as usize].try_result(), Some(Ok(_))));
    let Broker { log, arrivals, .. } = &*broker.lock().expect("no task panics");
    assert_eq!(Vec::from_iter(log.iter().map(|batch| batch.max_timestamp)), delivered, "{faults:?}");
    let in_flight = |first: &Instant| arrivals.iter().filter(|at| (*first..*first + LATENCY).contains(at)).count();
    (failed, arrivals.iter().map(in_flight).max().unwrap_or(0))
}

#[tokio::test(start_paused = true)]
async fn only_an_idempotent_producer_has_up_to_five_batches_in_flight() {
    for (idempotent, setting, expected) in [(true, 5, 5), (true, 9, 5), (true, 2, 2), (true, 1, 1), (false, 5, 1)] {
        let options =
            ProducerOptions { idempotent, in_flight_max: NonZeroUsize::new(setting).unwrap(), ..Default::default() };
        assert_eq!(write(options, &[]).await, (vec![], expected));
    }
}

#[tokio::test(start_paused = true)]
async fn retries_keep_the_order_and_an_invalid_batch_fails_alone() {
    let errors = [ErrorCode::NotEnoughReplicas, ErrorCode::RequestTimedOut, ErrorCode::MessageTooLarge];
    for (first, second) in [(0, 1), (1, 2), (2, 5), (3, 8), (18, 19)] {
        for (error, next_error) in errors.into_iter().flat_map(|error| [(error, errors[0]), (error, errors[1])]) {
            let options = ProducerOptions { retries: 1, ..Default::default() };
            let (failed, _) = write(options, &[(first, error), (second, next_error)]).await;
            assert_eq!(failed, Vec::from_iter((!error.is_retriable()).then_some(first)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn compressed_batches_behind_an_invalid_one_get_a_new_producer_id() {
    for compression in Compression::ALL {
        let options = ProducerOptions { compression, ..Default::default() };
        assert_eq!(write(options, &[(2, ErrorCode::InvalidRecord)]).await.0, [2]);
    }
}

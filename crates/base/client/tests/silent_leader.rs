//! Tests a client whose leader responds late, never, or from an old state.
//! The network is simulated, and its clock is paused.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::{ClientOptions, Cluster, Consumer, ConsumerOptions, Start};
use net::{Link, SimulatedNetwork, SocketOptions, Sockets, Stream};
use protocol::compression::Compression;
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{ApiVersionsResponse, FetchRequest, FetchResponse, MetadataResponse, RequestHeader};
use protocol::records::BatchBuilder;
use protocol::{ApiKey, Message, Reader, Records, Writer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

const EPOCH: i32 = 5;
/// The consumer bootstraps from this port, which the brokers do not advertise.
const OTHER_PORT: u16 = 9093;

/// What a broker says about the only partition, and how long it needs for each response.
#[derive(Clone, Copy)]
struct Broker {
    id: u8,
    unfenced: &'static [u8],
    leader_id: i32,
    leader_epoch: i32,
    controller_id: i32,
    delay: Duration,
}

const FIRST: Broker =
    Broker { id: 1, unfenced: &[1, 2], leader_id: 1, leader_epoch: EPOCH, controller_id: 1, delay: Duration::ZERO };
const SECOND: Broker = Broker { id: 2, controller_id: 2, ..FIRST };
const SLOW: Broker = Broker { delay: Duration::from_secs(20), ..FIRST };
const SILENT: Broker = Broker { delay: Duration::from_secs(3600), ..FIRST };
const SUCCESSOR: Broker = Broker { unfenced: &[2], leader_id: 2, leader_epoch: EPOCH + 1, ..SECOND };

fn address(id: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, id])
}

impl Broker {
    async fn start(self, network: &SimulatedNetwork) -> Arc<Mutex<Broker>> {
        let host = network.host(address(self.id), Duration::ZERO);
        let broker = Arc::new(Mutex::new(self));
        for port in [9092, OTHER_PORT] {
            let mut acceptor = host.bind("", port, SocketOptions::default()).await.expect("the port is free");
            let broker = broker.clone();
            tokio::spawn(async move {
                while let Some(Ok((stream, _))) = acceptor.accept().await {
                    tokio::spawn(serve(stream, broker.clone()));
                }
            });
        }
        broker
    }

    fn answer(self, mut request: Reader) -> Option<Vec<u8>> {
        let header = RequestHeader::decode(&mut request, 1).ok()?;
        let mut writer = Writer::new();
        let version = header.request_api_version;
        let encoded = match ApiKey(header.request_api_key) {
            ApiKey::API_VERSIONS => versions().encode(&mut writer, version),
            ApiKey::METADATA => self.metadata().encode(&mut writer, version),
            _ => self.fetch(&FetchRequest::decode(&mut request, version).ok()?).encode(&mut writer, version),
        };
        encoded.expect("the response is valid");
        Some([&header.correlation_id.to_be_bytes()[..], &writer.into_bytes()].concat())
    }

    fn metadata(self) -> MetadataResponse {
        let Broker { leader_id, leader_epoch, controller_id, .. } = self;
        let listed = |id: &u8| MetadataResponseBroker {
            node_id: i32::from(*id),
            host: address(*id).to_string(),
            port: 9092,
            ..Default::default()
        };
        let partitions = vec![MetadataResponsePartition { leader_id, leader_epoch, ..Default::default() }];
        let topics = vec![MetadataResponseTopic { name: Some("t".to_owned()), partitions, ..Default::default() }];
        MetadataResponse {
            brokers: self.unfenced.iter().map(listed).collect(),
            topics,
            controller_id,
            ..Default::default()
        }
    }

    /// Returns the record at the fetch offset. Its value is the id of this broker.
    fn fetch(self, request: &FetchRequest) -> FetchResponse {
        let offset = request.topics[0].partitions[0].fetch_offset;
        let batch = BatchBuilder::new(offset, Compression::None).append(1, None, Some(&[self.id]), &[]).build();
        let partitions = vec![PartitionData { records: Records::Bytes(batch), ..Default::default() }];
        let topic = FetchableTopicResponse { topic: "t".to_owned(), partitions, ..Default::default() };
        FetchResponse { responses: vec![topic], ..Default::default() }
    }
}

/// These versions have no tagged fields in the header of a response.
fn versions() -> ApiVersionsResponse {
    let supported = [(ApiKey::API_VERSIONS, 3), (ApiKey::METADATA, 8), (ApiKey::FETCH, 11)];
    let api_keys = supported.map(|(api, max_version)| ApiVersion { api_key: api.0, min_version: 0, max_version });
    ApiVersionsResponse { api_keys: api_keys.to_vec(), ..Default::default() }
}

async fn serve(mut stream: Stream, broker: Arc<Mutex<Broker>>) -> Option<()> {
    loop {
        let mut request = vec![0; usize::try_from(stream.read_i32().await.ok()?).ok()?];
        stream.read_exact(&mut request).await.ok()?;
        let broker = *broker.lock().ok()?;
        sleep(broker.delay).await;
        let response = broker.answer(Reader::new(bytes::Bytes::from(request)))?;
        stream.write_i32(response.len() as i32).await.ok()?;
        stream.write_all(&response).await.ok()?;
    }
}

/// Returns the offsets of the next records, each with the broker that sent it.
async fn read(consumer: &mut Consumer, count: usize) -> Vec<(i64, u8)> {
    let mut found = Vec::new();
    while found.len() < count {
        let records = consumer.poll().await.expect("all errors are retriable");
        found.extend(records.into_iter().map(|record| (record.offset, record.value.unwrap_or_default()[0])));
    }
    found
}

/// Starts both brokers, and connects to the first.
async fn start() -> ([Arc<Mutex<Broker>>; 2], Cluster) {
    let network = SimulatedNetwork::new(Link::default(), 1);
    let brokers = [FIRST.start(&network).await, SECOND.start(&network).await];
    let options = ClientOptions { sockets: Arc::new(network.host(address(9), Duration::ZERO)), ..Default::default() };
    let cluster = Cluster::connect(&format!("{}:{OTHER_PORT}", address(1)), options).await.expect("the broker runs");
    (brokers, cluster)
}

fn change(brokers: &[Arc<Mutex<Broker>>; 2], changes: [Broker; 2]) {
    for (broker, change) in brokers.iter().zip(changes) {
        *broker.lock().expect("no broker has panicked") = change;
    }
}

async fn leader(cluster: &mut Cluster) -> Option<i32> {
    Some(cluster.metadata(None, false).await.ok()?.topics[0].partitions[0].leader_id)
}

/// Reads offset 0 from the first broker, and changes both brokers.
/// Returns the next two records and the seconds until they arrive.
async fn read_after(changes: [Broker; 2]) -> (Vec<(i64, u8)>, u64) {
    let (brokers, cluster) = start().await;
    let mut consumer = Consumer::assign(cluster, ConsumerOptions::default(), vec![("t".to_owned(), 0, Start::At(0))]);
    assert_eq!(read(&mut consumer, 1).await, [(0, 1)]);
    change(&brokers, changes);
    let begun = Instant::now();
    let found = timeout(Duration::from_secs(100), read(&mut consumer, 2)).await.expect("the consumer continues");
    (found, begun.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn a_consumer_continues_at_the_successor_of_a_silent_leader_within_two_seconds() {
    assert_eq!(read_after([SILENT, SUCCESSOR]).await, (vec![(1, 2), (2, 2)], 1));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_waits_for_a_slow_leader() {
    assert_eq!(read_after([SLOW, SECOND]).await, (vec![(1, 1), (2, 1)], 40));
}

#[tokio::test(start_paused = true)]
async fn outdated_metadata_does_not_end_a_slow_fetch() {
    let outdated = Broker { leader_epoch: EPOCH - 1, ..SUCCESSOR };
    assert_eq!(read_after([SLOW, outdated]).await, (vec![(1, 1), (2, 1)], 40));
}

#[tokio::test(start_paused = true)]
async fn other_requests_and_new_connections_also_leave_a_fenced_broker() {
    let (brokers, mut cluster) = start().await;
    assert_eq!(leader(&mut cluster).await, Some(1));
    change(&brokers, [SILENT, SUCCESSOR]);
    let begun = Instant::now();
    assert_eq!(leader(&mut cluster).await, Some(2));
    assert!(cluster.node(1).await.unwrap_err().is_retriable());
    assert_eq!(begun.elapsed().as_secs(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_client_leaves_an_isolated_broker_and_returns_to_an_old_epoch_only_after_a_restore() {
    let (brokers, mut cluster) = start().await;
    change(&brokers, [Broker { controller_id: -1, ..FIRST }, SUCCESSOR]);
    assert_eq!(leader(&mut cluster).await, Some(2));
    change(&brokers, [FIRST, SILENT]);
    assert_eq!(leader(&mut cluster.share_connections()).await, None);
    change(&brokers, [Broker { unfenced: &[1], ..FIRST }, SILENT]);
    assert_eq!(leader(&mut cluster).await, Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_request_for_the_controller_leaves_an_isolated_broker() {
    let (brokers, mut cluster) = start().await;
    change(&brokers, [Broker { controller_id: -1, ..FIRST }, SUCCESSOR]);
    assert!(cluster.describe_quorum().await.is_err(), "these brokers lack the API");
    assert_eq!(cluster.any_connection().await.expect("both brokers run").origin().0, "10.0.0.2:9092");
}

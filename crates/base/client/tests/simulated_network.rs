//! Tests connections on a simulated network, whose clock is paused: a timeout takes no time.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use client::{ClientError, ClientOptions, Cluster, Connection, Producer, ProducerOptions, ProducerRecord};
use net::{Link, SimulatedNetwork, SocketOptions, Sockets, Stream};
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{ApiVersionsResponse, MetadataRequest, MetadataResponse};
use protocol::{ApiKey, Message, Writer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
const BROKER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

/// Answers ApiVersions and Metadata requests until the client closes the connection.
async fn serve(mut stream: Stream) -> Option<()> {
    loop {
        let mut request = vec![0; usize::try_from(stream.read_i32().await.ok()?).ok()?];
        stream.read_exact(&mut request).await.ok()?;
        let number = |at: usize| i16::from_be_bytes([request[at], request[at + 1]]);
        let body = answer(ApiKey(number(0)), number(2));
        stream.write_i32(4 + body.len() as i32).await.ok()?;
        stream.write_all(&[&request[4..8], &body].concat()).await.ok()?;
    }
}

fn answer(api: ApiKey, version: i16) -> Vec<u8> {
    let mut writer = Writer::new();
    let supported = |api: ApiKey, max_version| ApiVersion { api_key: api.0, min_version: 0, max_version };
    let api_keys = vec![supported(ApiKey::API_VERSIONS, 3), supported(ApiKey::METADATA, 1)];
    let encoded = match api {
        ApiKey::API_VERSIONS => ApiVersionsResponse { api_keys, ..Default::default() }.encode(&mut writer, version),
        _ => metadata().encode(&mut writer, version),
    };
    encoded.expect("the response is valid");
    writer.into_bytes().to_vec()
}

/// The topic `t`, whose leader refuses connections.
fn metadata() -> MetadataResponse {
    let leader = MetadataResponseBroker { node_id: 2, host: BROKER.to_string(), port: 9094, ..Default::default() };
    let partitions = vec![MetadataResponsePartition { leader_id: 2, ..Default::default() }];
    let topic = MetadataResponseTopic { name: Some("t".to_owned()), partitions, ..Default::default() };
    MetadataResponse { brokers: vec![leader], topics: vec![topic], ..Default::default() }
}

/// Starts a broker, and returns its network and the options of a client.
async fn start() -> (SimulatedNetwork, ClientOptions) {
    let network = SimulatedNetwork::new(Link::default(), 1);
    let broker = network.host(BROKER, Duration::ZERO);
    let mut acceptor = broker.bind("", 9092, SocketOptions::default()).await.expect("the port is free");
    tokio::spawn(async move {
        while let Some(Ok((stream, _))) = acceptor.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    let options = ClientOptions { sockets: Arc::new(network.host(CLIENT, Duration::ZERO)), ..ClientOptions::default() };
    (network, options)
}

#[tokio::test(start_paused = true)]
async fn a_failed_connection_to_the_leader_does_not_count_as_a_retry() {
    let (_network, options) = start().await;
    let cluster = Cluster::connect("10.0.0.2:9092", options).await.unwrap();
    let options = ProducerOptions { idempotent: false, retries: 3, ..ProducerOptions::default() };
    let producer = Producer::new(cluster, options.clone());
    let begun = Instant::now();
    let _receipt = producer.send(ProducerRecord { topic: "t".into(), ..ProducerRecord::default() }).await;
    producer.flush().await;
    assert_eq!(begun.elapsed().as_secs(), options.delivery_timeout.as_secs());
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_response_closes_the_connection_after_the_timeout() {
    let (network, options) = start().await;
    let connection = Connection::open("10.0.0.2:9092", options.clone()).await.unwrap();
    connection.call(&MetadataRequest::default()).await.unwrap();
    network.set_link(BROKER, CLIENT, Link { is_cut: true, ..Link::default() });
    let begun = Instant::now();
    let error = connection.call(&MetadataRequest::default()).await.unwrap_err();
    assert!(matches!(error, ClientError::TimedOut { .. }), "{error}");
    assert_eq!(begun.elapsed(), options.request_timeout);
    assert!(!connection.is_open());
}

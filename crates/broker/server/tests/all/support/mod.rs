//! Starts brokers for tests, and sends requests to them over a connection.
#![allow(dead_code, reason = "each test uses some of it")]

pub mod transactor;

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use config::BrokerConfig;
use host::Host;
use host::sim::{ScheduleClock, SeededRandom, SimDisk};
use net::{Duplex, Link, SimulatedHost, SimulatedNetwork, Sockets, TcpSockets};
use protocol::compression::Compression;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{CreateTopicsRequest, FetchRequest, ProduceRequest, RequestHeader};
use protocol::records::BatchBuilder;
use protocol::{Message, Reader, Records, Request, Writer, decode_response_header, encode_request_header};
use quorum::Formatting;
use server::{Server, ServerOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub const CLUSTER_ID: &str = "WW91bC10ZXN0LWNsdXN0ZQ";
/// The time at which a simulation starts, in milliseconds since 1970.
const STARTED_MS: i64 = 1_750_000_000_000;

/// Returns the host of a process with this disk and the clock of the simulation.
pub fn host(disk: &SimDisk, seed: u64) -> Host {
    Host {
        disk: Arc::new(disk.process()),
        clock: Arc::new(ScheduleClock { started_ms: STARTED_MS }),
        random: Arc::new(SeededRandom::new(seed)),
    }
}

/// Returns the only host of a simulated network, with the address 127.0.0.1.
/// Its latency lets the time pass while a client polls.
pub fn sockets() -> SimulatedHost {
    let network = SimulatedNetwork::new(Link { latency: Duration::from_millis(1), ..Link::default() }, 1);
    network.host(IpAddr::from([127, 0, 0, 1]), Duration::ZERO)
}

/// Runs a future in a simulated process with this disk, and then kills the process.
pub fn in_a_process<T>(disk: &SimDisk, work: impl Future<Output = T>) -> T {
    let mut result = None;
    let mut process = sim::Process::start("broker", async { result = Some(work.await) });
    while !process.has_ended() {
        host::threads::sleep(process.run_for(Duration::from_secs(1)));
    }
    disk.kill();
    drop(process);
    result.expect("the future has ended")
}

/// Formats a directory if necessary, and starts a broker on it. The system chooses the ports.
pub async fn start(data: &Path) -> Server {
    let started = start_on(Host::real(), &TcpSockets, data, 0).await;
    started.expect("the broker starts")
}

/// Like [`start`], with additional settings.
pub async fn start_with(data: &Path, settings: &[(&str, &str)]) -> Server {
    let started = start_as(Host::real(), &TcpSockets, data, 0, settings).await;
    started.expect("the broker starts")
}

/// Like [`start`], on any host and network. `port` is the port for clients; 0 lets the network choose.
pub async fn start_on(
    host: Host,
    sockets: &(impl Sockets + Clone + 'static),
    data: &Path,
    port: u16,
) -> Result<Server, Box<dyn std::error::Error>> {
    start_as(host, sockets, data, port, &[]).await
}

/// Like [`start_with`], and enables HTTP.
pub async fn start_with_http(data: &Path, settings: &[(&str, &str)]) -> Server {
    start_with(data, &[settings, &[("yeoul.http.listener", "127.0.0.1:0")]].concat()).await
}

/// Like [`start_on`], with additional settings.
pub async fn start_as(
    host: Host,
    sockets: &(impl Sockets + Clone + 'static),
    data: &Path,
    port: u16,
    settings: &[(&str, &str)],
) -> Result<Server, Box<dyn std::error::Error>> {
    let mut properties = BrokerConfig::standalone(data);
    let listeners = format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:0");
    properties.set("listeners", listeners);
    for (key, value) in settings.iter() {
        properties.set(*key, *value);
    }
    let (config, _) = BrokerConfig::new(&properties).expect("the settings are valid");
    let formatting = Formatting::of(&config, CLUSTER_ID.to_owned());
    quorum::format(&host, &formatting, true)?;
    Ok(Server::start(host, Arc::new(sockets.clone()), config, ServerOptions::default()).await?)
}

/// A client connection.
pub struct Client {
    stream: Box<dyn Duplex>,
    correlation_id: i32,
    pub client_id: &'static str,
}

impl Client {
    pub async fn connect(server: &Server) -> Client {
        let address = server.addresses()[0].1;
        let stream = TcpStream::connect(address).await.expect("the broker listens");
        Client::on(stream)
    }

    pub fn on(stream: impl Duplex + 'static) -> Client {
        Client { stream: Box::new(stream), correlation_id: 0, client_id: "test" }
    }

    /// Sends a request and waits for the response.
    pub async fn request<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.try_request(request, version).await.expect("the broker responds")
    }

    /// Like `request`, but returns none if the connection was closed.
    pub async fn try_request<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        self.try_pipeline(std::slice::from_ref(request), version).await?.pop()
    }

    /// Sends all requests before it reads the first response.
    pub async fn try_pipeline<R: Request>(&mut self, requests: &[R], version: i16) -> Option<Vec<R::Response>> {
        let first_id = self.correlation_id + 1;
        let mut responses = Vec::new();
        for request in requests {
            self.try_send(request, version).await?;
        }
        for correlation_id in first_id..=self.correlation_id {
            self.correlation_id = correlation_id;
            responses.push(self.receive::<R>(version).await?);
        }
        Some(responses)
    }

    pub async fn send<R: Request>(&mut self, request: &R, version: i16) {
        self.try_send(request, version).await.expect("the broker accepts the request");
    }

    async fn try_send<R: Request>(&mut self, request: &R, version: i16) -> Option<()> {
        self.correlation_id += 1;
        self.stream.write_all(&frame_of(self.client_id, request, version, self.correlation_id)).await.ok()
    }

    /// Receives the next response. None if the connection was closed.
    pub async fn receive<R: Request>(&mut self, version: i16) -> Option<R::Response> {
        let length = self.stream.read_i32().await.ok()?;
        let mut body = vec![0; usize::try_from(length).expect("a length is not negative")];
        self.stream.read_exact(&mut body).await.ok()?;
        let mut reader = Reader::new(body.into());
        let header = decode_response_header(&mut reader, R::API_KEY, version).expect("a header can be read");
        assert_eq!(header.correlation_id, self.correlation_id);
        let response = R::Response::decode(&mut reader, version).expect("the response can be read");
        assert_eq!(reader.remaining(), 0, "nothing follows the response");
        Some(response)
    }

    /// Creates a topic and returns the error code. None if the connection was closed.
    pub async fn try_create_topic(&mut self, name: &str, partitions: i32) -> Option<i16> {
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: partitions,
            replication_factor: -1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        self.try_request(&request, 7).await.map(|response| response.topics[0].error_code)
    }

    pub async fn create_topic(&mut self, name: &str, partitions: i32) -> i16 {
        self.try_create_topic(name, partitions).await.expect("the broker responds")
    }
}

/// Encodes a request with its header and its length.
pub fn frame<R: Request>(request: &R, version: i16, correlation_id: i32) -> Vec<u8> {
    frame_of("test", request, version, correlation_id)
}

fn frame_of<R: Request>(client_id: &str, request: &R, version: i16, correlation_id: i32) -> Vec<u8> {
    let header = RequestHeader {
        request_api_key: R::API_KEY.0,
        request_api_version: version,
        correlation_id,
        client_id: Some(client_id.to_owned()),
    };
    let mut writer = Writer::new();
    encode_request_header(&header, &mut writer).expect("a header can be written");
    request.encode(&mut writer, version).expect("the request can be written");
    let body = writer.into_bytes();
    let length = i32::try_from(body.len()).expect("the request is small").to_be_bytes();
    [&length[..], &body].concat()
}

/// Returns a batch with one record. `producer` contains the producer id and the first sequence number.
pub fn batch(value: &str, producer: Option<(i64, i32)>) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(0, Compression::None);
    if let Some((producer_id, sequence)) = producer {
        builder = builder.producer(producer_id, 0, sequence);
    }
    builder.append(1_000, None, Some(value.as_bytes()), &[]).build()
}

/// Returns a produce request with one batch for one partition, and acks=all.
pub fn produce(topic: &str, index: i32, batch: bytes::Bytes) -> ProduceRequest {
    let data = PartitionProduceData { index, records: Records::Bytes(batch) };
    let topic = TopicProduceData { name: topic.to_owned(), partition_data: vec![data], ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data: vec![topic], ..Default::default() }
}

/// Returns a fetch request for one partition, without a session.
pub fn fetch(topic: &str, partition: i32, fetch_offset: i64, max_wait_ms: i32) -> FetchRequest {
    let requested = FetchPartition { partition, fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: topic.to_owned(), partitions: vec![requested], ..Default::default() };
    FetchRequest { max_wait_ms, min_bytes: 1, topics: vec![topic], ..Default::default() }
}

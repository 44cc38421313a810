use client::ClientOptions;
use parking_lot::Mutex;
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::{ApiVersionsResponse, DescribeErasuresResponse, ErasureRecord, MetadataResponse};
use protocol::{ApiKey, Message, Reader, Writer, decode_request_header, encode_response_header};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// The responses of a fake cluster.
#[derive(Default)]
struct Responses {
    metadata: MetadataResponse,
    /// By the id of the broker.
    erasures: [DescribeErasuresResponse; 2],
}

impl Responses {
    fn answer(&self, id: usize, mut request: Reader) -> Vec<u8> {
        let header = decode_request_header(&mut request).unwrap();
        let mut writer = Writer::new();
        let key = ApiKey(header.request_api_key);
        let version = header.request_api_version;
        encode_response_header(header.correlation_id, &mut writer, key, version).unwrap();
        let encoded = match key {
            ApiKey::API_VERSIONS => versions().encode(&mut writer, version),
            ApiKey::METADATA => self.metadata.encode(&mut writer, version),
            _ => self.erasures[id].encode(&mut writer, version),
        };
        encoded.unwrap();
        writer.into_bytes().to_vec()
    }
}

fn versions() -> ApiVersionsResponse {
    let supported = [(ApiKey::API_VERSIONS, 3), (ApiKey::METADATA, 9), (ApiKey::DESCRIBE_ERASURES, 0)];
    let api_keys = supported.map(|(api, max_version)| ApiVersion { api_key: api.0, min_version: 0, max_version });
    ApiVersionsResponse { api_keys: api_keys.to_vec(), ..Default::default() }
}

async fn serve(mut stream: TcpStream, id: usize, responses: Arc<Mutex<Responses>>) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    loop {
        let mut request = vec![0u8; stream.read_u32().await.ok()? as usize];
        stream.read_exact(&mut request).await.ok()?;
        let response = responses.lock().answer(id, Reader::new(bytes::Bytes::from(request)));
        stream.write_u32(response.len() as u32).await.ok()?;
        stream.write_all(&response).await.ok()?;
    }
}

/// Returns a client that prefers the new broker.
async fn start_broker(id: usize, responses: Arc<Mutex<Responses>>) -> Cluster {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let host = address.ip().to_string();
    let port = i32::from(address.port());
    let broker = MetadataResponseBroker { node_id: id as i32, host, port, ..Default::default() };
    responses.lock().metadata.brokers.push(broker);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, id, responses.clone()));
        }
    });
    Cluster::of(&address.to_string(), ClientOptions::default()).await.unwrap()
}

async fn count_after_fetch(cluster: &mut Cluster, shared: &Shared) -> usize {
    Listing::default().fetch(cluster, shared, |_| true, &mut Vec::new()).await.unwrap();
    shared.erasures.lock().values().flatten().count()
}

#[tokio::test]
async fn an_erasure_stays_until_each_broker_answers_without_it() {
    let folder = tempfile::tempdir().unwrap();
    let shared = Shared::new(Store::open(folder.path().to_str().unwrap()).unwrap(), Duration::ZERO, 1);
    let responses = Arc::new(Mutex::new(Responses::default()));
    responses.lock().metadata.controller_id = 0;
    let mut current = start_broker(0, responses.clone()).await;
    let mut late = start_broker(1, responses.clone()).await;

    let request = ErasureRecord { erasure_id: Uuid([1; 16]), topic_name: "t".to_owned(), ..Default::default() };
    responses.lock().erasures[0].erasures.push(DescribedErasure { request, ..Default::default() });
    assert_eq!(count_after_fetch(&mut current, &shared).await, 1);
    assert_eq!(count_after_fetch(&mut late, &shared).await, 1, "another broker has it");

    responses.lock().erasures[0] =
        DescribeErasuresResponse { error_code: ErrorCode::NotController.code(), ..Default::default() };
    assert_eq!(count_after_fetch(&mut late, &shared).await, 1, "another broker may have it");

    responses.lock().erasures[0] = DescribeErasuresResponse::default();
    assert_eq!(count_after_fetch(&mut late, &shared).await, 0, "it has expired");

    let request =
        ErasureRecord { erasure_id: Uuid([2; 16]), time_ms: Utc::now().timestamp_millis(), ..Default::default() };
    responses.lock().erasures[0].erasures.push(DescribedErasure { request, ..Default::default() });
    assert_eq!(count_after_fetch(&mut current, &shared).await, 1);
    responses.lock().metadata.brokers.remove(0);
    assert_eq!(count_after_fetch(&mut late, &shared).await, 1, "a broker that the late one does not list has it");
}

#[test]
fn only_repeated_long_attempts_cause_a_long_pause() {
    let pauses_after = |attempts: [u64; 4]| {
        let mut backoff = Backoff::default();
        attempts.map(|seconds| backoff.pause_after(Duration::from_secs(seconds)).as_secs())
    };
    assert_eq!(pauses_after([0, 2, 1200, 2]), [10, 20, 60, 20]);
    assert_eq!(pauses_after([30; 4]), [60, 120, 240, 300]);
}

//! A controller listener with only the APIs of the quorum. The simulation uses it too.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use net::{Acceptor, Budget, FrameReader, Stream};
use protocol::messages::api_versions_response::{ApiVersion, SupportedFeatureKey};
use protocol::messages::describe_cluster_response::DescribeClusterBroker;
use protocol::messages::{ApiVersionsResponse, DescribeClusterResponse};
use protocol::{ApiKey, Message, Reader, Writer, decode_request_header, encode_response_header};
use quorum::{Address, Leadership, Quorum, RequestContext};
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;

pub type Failure = Box<dyn std::error::Error + Send + Sync>;

pub const NAME: &str = "CONTROLLER";
const REQUEST_BYTES_MAX: usize = 1 << 20;
const APIS: [ApiKey; 11] = [
    ApiKey::API_VERSIONS,
    ApiKey::DESCRIBE_CLUSTER,
    ApiKey::VOTE,
    ApiKey::BEGIN_QUORUM_EPOCH,
    ApiKey::END_QUORUM_EPOCH,
    ApiKey::FETCH,
    ApiKey::FETCH_SNAPSHOT,
    ApiKey::ADD_RAFT_VOTER,
    ApiKey::REMOVE_RAFT_VOTER,
    ApiKey::UPDATE_RAFT_VOTER,
    ApiKey::DESCRIBE_QUORUM,
];

#[derive(Clone)]
pub struct ControllerListener {
    pub quorum: Arc<Quorum>,
    pub cluster_id: String,
    /// Offers only the versions of Kafka 3.3: without pre-votes, directory ids and addresses.
    pub is_old: bool,
}

impl ControllerListener {
    /// Serves connections. Dropping the future closes them.
    pub async fn serve(self, mut acceptor: Acceptor) {
        let mut connections = JoinSet::new();
        while let Some(Ok((stream, _))) = acceptor.accept().await {
            while connections.try_join_next().is_some() {}
            connections.spawn(self.clone().serve_connection(stream));
        }
    }

    async fn serve_connection(self, mut stream: Stream) -> Option<()> {
        let mut reader = FrameReader::new(Budget::new(usize::MAX), REQUEST_BYTES_MAX);
        let (mut scratch, mut frames) = (vec![0; 4096], VecDeque::new());
        while poll_fn(|cx| reader.poll_read(&mut stream, cx, &mut scratch, &mut frames)).await.ok()? > 0 {
            while let Some(frame) = frames.pop_front() {
                let response = self.respond(&mut Reader::new(frame.bytes)).await;
                let response = response.inspect_err(|error| tracing::warn!(%error, "closing a connection")).ok()?;
                stream.write_all(&[&(response.len() as u32).to_be_bytes(), &response[..]].concat()).await.ok()?;
            }
        }
        Some(())
    }

    async fn respond(&self, reader: &mut Reader) -> Result<Bytes, Failure> {
        let header = decode_request_header(reader)?;
        let api = ApiKey(header.request_api_key);
        let version = header.request_api_version;
        let mut out = Writer::new();
        let context = RequestContext { version, listener_name: NAME };
        encode_response_header(header.correlation_id, &mut out, api, version)?;
        macro_rules! call {
            ($method:ident) => {
                self.quorum.$method(&Message::decode(reader, version)?, context).await?.encode(&mut out, version)?
            };
        }
        match api {
            ApiKey::API_VERSIONS => self.api_versions().encode(&mut out, version)?,
            ApiKey::DESCRIBE_CLUSTER => self.describe_cluster().encode(&mut out, version)?,
            ApiKey::VOTE => call!(vote),
            ApiKey::BEGIN_QUORUM_EPOCH => call!(begin_quorum_epoch),
            ApiKey::END_QUORUM_EPOCH => call!(end_quorum_epoch),
            ApiKey::FETCH => call!(fetch),
            ApiKey::FETCH_SNAPSHOT => call!(fetch_snapshot),
            ApiKey::ADD_RAFT_VOTER => call!(add_raft_voter),
            ApiKey::REMOVE_RAFT_VOTER => call!(remove_raft_voter),
            ApiKey::UPDATE_RAFT_VOTER => call!(update_raft_voter),
            ApiKey::DESCRIBE_QUORUM => call!(describe_quorum),
            _ => return Err(format!("this listener does not serve {}", api.name()).into()),
        }
        Ok(out.into_bytes())
    }

    fn api_versions(&self) -> ApiVersionsResponse {
        let feature = |(name, min_version, max_version): (&str, _, _)| SupportedFeatureKey {
            name: name.to_owned(),
            min_version,
            max_version,
        };
        ApiVersionsResponse {
            api_keys: APIS.into_iter().filter_map(|api| self.versions_of(api)).collect(),
            supported_features: metadata::readable_features().map(feature).collect(),
            ..Default::default()
        }
    }

    fn versions_of(&self, api: ApiKey) -> Option<ApiVersion> {
        let versions = api.versions()?;
        let max_version = match (self.is_old, api) {
            (false, _) | (true, ApiKey::API_VERSIONS) => versions.max,
            (true, ApiKey::UPDATE_RAFT_VOTER) => return None,
            (true, ApiKey::FETCH) => 13,
            (true, _) => 0,
        };
        Some(ApiVersion { api_key: api.0, min_version: versions.min, max_version })
    }

    /// Kafka's tools find the leader with this response.
    fn describe_cluster(&self) -> DescribeClusterResponse {
        const CONTROLLERS: i8 = 2;
        let Leadership { leader_id, address, .. } = self.quorum.leadership().get();
        let node = |(broker_id, Address { host, port })| DescribeClusterBroker {
            broker_id,
            host,
            port: port.into(),
            ..Default::default()
        };
        DescribeClusterResponse {
            endpoint_type: CONTROLLERS,
            cluster_id: self.cluster_id.clone(),
            controller_id: leader_id.unwrap_or(-1),
            brokers: leader_id.zip(address).map(node).into_iter().collect(),
            ..Default::default()
        }
    }
}

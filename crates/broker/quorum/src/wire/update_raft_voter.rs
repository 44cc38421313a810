//! UpdateRaftVoter: a voter reports its listeners and versions to the leader (KIP-853).

use kraft::messages::{Request, ResponseBody, UpdateVoterRequest};
use kraft::{KRaftVersions, Listener, ReplicaKey, Voter};
use protocol::ErrorCode;
use protocol::messages::update_raft_voter_response::CurrentLeader;
use protocol::messages::{UpdateRaftVoterRequest, UpdateRaftVoterResponse, update_raft_voter_request as request};

use super::{Api, Incoming, Reply, Sender};

/// The limits of a voter's listeners. The leader must be able to append all voters in one batch.
const LISTENERS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 255;

impl Api for UpdateRaftVoterRequest {
    type Content = UpdateVoterRequest;

    fn request(content: &Self::Content, sender: &Sender, _version: i16) -> Option<Self> {
        let Voter { key, listeners, kraft_versions } = content.voter.clone();
        let listener = |Listener { name, host, port }| request::Listener { name, host, port };
        Some(Self {
            cluster_id: Some(sender.cluster_id.clone()),
            current_leader_epoch: content.epoch,
            voter_id: key.id,
            voter_directory_id: key.directory_id,
            listeners: listeners.into_iter().map(listener).collect(),
            k_raft_version_feature: request::KRaftVersionFeature {
                min_supported_version: kraft_versions.min,
                max_supported_version: kraft_versions.max,
            },
        })
    }

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self, listener_name: &str) -> Option<Incoming> {
        let listener = |request::Listener { name, host, port }| Listener { name, host, port };
        let versions = &self.k_raft_version_feature;
        let voter = Voter {
            key: ReplicaKey { id: self.voter_id, directory_id: self.voter_directory_id },
            listeners: self.listeners.iter().cloned().map(listener).collect(),
            kraft_versions: KRaftVersions { min: versions.min_supported_version, max: versions.max_supported_version },
        };
        let epoch = self.current_leader_epoch;
        is_valid(&voter, listener_name).then(|| Request::UpdateVoter(UpdateVoterRequest { epoch, voter }).into())
    }

    fn response(reply: Reply, _version: i16) -> UpdateRaftVoterResponse {
        let leader_id = reply.leader_id();
        let leader_epoch = reply.response.epoch;
        let (host, port) = reply.leader_address.map(|address| (address.host, address.port.into())).unwrap_or_default();
        let current_leader = CurrentLeader { leader_id, leader_epoch, host, port };
        UpdateRaftVoterResponse { current_leader, ..Self::rejection(reply.response.error) }
    }

    fn rejection(error: ErrorCode) -> UpdateRaftVoterResponse {
        UpdateRaftVoterResponse { error_code: error.code(), ..Default::default() }
    }

    fn read_response(response: UpdateRaftVoterResponse) -> Result<Reply, ErrorCode> {
        let CurrentLeader { leader_id, leader_epoch, host, port } = response.current_leader;
        let reply = Reply::new(response.error_code, leader_epoch, leader_id, ResponseBody::UpdateVoter);
        match reply.response.error {
            // Apache Kafka names its leader even to a node of another cluster.
            error @ (ErrorCode::InconsistentClusterId | ErrorCode::InvalidRequest) => Err(error),
            _ => Ok(reply.with_endpoints([(leader_id, host, port)])),
        }
    }
}

pub(super) fn is_valid(Voter { key, listeners, kraft_versions }: &Voter, listener_name: &str) -> bool {
    let is_short = |listener: &Listener| listener.name.len().max(listener.host.len()) <= NAME_BYTES_MAX;
    let fits = listeners.len() <= LISTENERS_MAX && listeners.iter().all(is_short);
    let is_reachable = listeners.iter().any(|listener| listener.name == listener_name);
    fits && is_reachable && !key.directory_id.is_zero() && (0..=kraft_versions.max).contains(&kraft_versions.min)
}

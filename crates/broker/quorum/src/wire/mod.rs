//! Translates between Kafka's messages and the messages of the machine (pure).
//! Each API has a file, with both directions.

mod add_raft_voter;
mod begin_quorum_epoch;
pub(crate) mod describe_quorum;
mod end_quorum_epoch;
mod fetch;
mod fetch_snapshot;
mod remove_raft_voter;
#[cfg(test)]
mod tests;
mod update_raft_voter;
mod vote;

use bytes::Bytes;
use kraft::messages::{Request, Response, ResponseBody};
use kraft::{Listener, ReplicaKey};
use protocol::{ErrorCode, Records, Uuid};

use crate::Address;

/// The topic of the metadata log.
pub(crate) const METADATA_TOPIC: &str = "__cluster_metadata";

/// A Kafka request that the nodes of a quorum send to each other.
pub(crate) trait Api: protocol::Request {
    /// The same request in the machine.
    type Content;

    /// Builds the request. Returns `None` if the version cannot express it.
    fn request(content: &Self::Content, sender: &Sender, version: i16) -> Option<Self>;

    fn cluster_id(&self) -> Option<&str>;

    /// Returns `None` if the request is invalid. This node reaches other nodes at their listener with this name.
    fn read_request(&self, listener_name: &str) -> Option<Incoming>;

    fn response(reply: Reply, version: i16) -> Self::Response;

    /// Builds the response to a request that the machine does not receive.
    fn rejection(error: ErrorCode) -> Self::Response;

    /// Fails if the other node rejected the request, or if its response is invalid.
    fn read_response(response: Self::Response) -> Result<Reply, ErrorCode>;
}

/// The fields that are equal in all requests of this node.
#[derive(Debug)]
pub(crate) struct Sender {
    pub(crate) cluster_id: String,
    pub(crate) listeners: Vec<Listener>,
    pub(crate) fetch_bytes_max: i32,
    pub(crate) fetch_snapshot_bytes_max: i32,
}

/// A received request, with the fields that the machine does not use.
#[derive(Debug, PartialEq)]
pub(crate) struct Incoming {
    pub(crate) request: Request,
    pub(crate) announcement: Option<Announcement>,
    /// The limit for the data of the response.
    pub(crate) bytes_max: i32,
}

impl From<Request> for Incoming {
    fn from(request: Request) -> Incoming {
        Incoming { request, announcement: None, bytes_max: 0 }
    }
}

/// The address of a leader, according to a message.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Announcement {
    pub(crate) epoch: i32,
    pub(crate) leader_id: i32,
    pub(crate) address: Address,
}

/// A response, with the fields that the machine does not use.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Reply {
    pub(crate) response: Response,
    pub(crate) leader_address: Option<Address>,
    /// Batches, or a part of a snapshot.
    pub(crate) data: Bytes,
    /// Only Fetch contains it.
    pub(crate) log_start_offset: i64,
}

impl Reply {
    pub(crate) fn new(error_code: i16, epoch: i32, leader_id: i32, body: ResponseBody) -> Reply {
        let leader_id = Some(leader_id).filter(|id| *id >= 0);
        let response = Response { error: ErrorCode::from(error_code), epoch, leader_id, body };
        Reply { response, leader_address: None, data: Bytes::new(), log_start_offset: -1 }
    }

    /// Finds the leader among the node ids, hosts and ports of a response.
    fn with_endpoints(self, endpoints: impl IntoIterator<Item = (i32, String, i32)>) -> Reply {
        let leader = endpoints.into_iter().find(|(id, ..)| Some(*id) == self.response.leader_id);
        Reply { leader_address: leader.and_then(|(_, host, port)| address(host, port)), ..self }
    }

    pub(crate) fn announcement(&self) -> Option<Announcement> {
        let Response { epoch, leader_id, .. } = self.response;
        Some(Announcement { epoch, leader_id: leader_id?, address: self.leader_address.clone()? })
    }

    fn leader_id(&self) -> i32 {
        self.response.leader_id.unwrap_or(-1)
    }

    /// Builds the field `node_endpoints`, if the version has it.
    fn endpoints<T>(&self, has_field: bool, endpoint: impl Fn(i32, String, u16) -> T) -> Vec<T> {
        match self.announcement() {
            Some(leader) if has_field => vec![endpoint(leader.leader_id, leader.address.host, leader.address.port)],
            _ => Vec::new(),
        }
    }
}

/// Checks and translates a received request. Old versions of Kafka send no cluster id.
pub(crate) fn admit(request: &impl Api, cluster_id: &str, listener_name: &str) -> Result<Incoming, ErrorCode> {
    if request.cluster_id().is_some_and(|id| id != cluster_id) {
        return Err(ErrorCode::InconsistentClusterId);
    }
    request.read_request(listener_name).ok_or(ErrorCode::InvalidRequest)
}

/// Returns the only item, if it is the expected topic or partition.
fn only<T>(items: &[T], is_expected: impl FnOnce(&T) -> bool) -> Option<&T> {
    let [item] = items else { return None };
    is_expected(item).then_some(item)
}

/// Returns the partition of a response, or the error of the whole response.
fn accepted<T>(error_code: i16, partition: Option<T>) -> Result<T, ErrorCode> {
    match ErrorCode::from(error_code) {
        ErrorCode::None => partition.ok_or(ErrorCode::UnknownTopicOrPartition),
        error => Err(error),
    }
}

fn address(host: String, port: i32) -> Option<Address> {
    let port = u16::try_from(port).ok().filter(|port| *port > 0 && !host.is_empty())?;
    Some(Address { host, port })
}

/// The fields of a request that does not name its receiver.
const NO_VOTER: ReplicaKey = ReplicaKey { id: -1, directory_id: Uuid::ZERO };

fn receiver(id: i32, directory_id: Uuid) -> Option<ReplicaKey> {
    (id >= 0).then_some(ReplicaKey { id, directory_id })
}

/// The decoder returns only null or one slice.
fn bytes_of(records: &Records) -> Bytes {
    if let Records::Bytes(bytes) = records { bytes.clone() } else { Bytes::new() }
}

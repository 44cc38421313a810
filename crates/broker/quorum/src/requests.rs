//! The requests that a controller listener passes to the quorum.

use kraft::Machine;
use protocol::ErrorCode;
use protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, DescribeQuorumRequest, DescribeQuorumResponse,
    EndQuorumEpochRequest, EndQuorumEpochResponse, FetchRequest, FetchResponse, FetchSnapshotRequest,
    FetchSnapshotResponse, UpdateRaftVoterRequest, UpdateRaftVoterResponse, VoteRequest, VoteResponse,
};
use tokio::sync::oneshot;

use crate::events::{Call, Caller};
use crate::wire::describe_quorum::{self, Description};
use crate::wire::{self, Api};
use crate::{Quorum, QuorumError};

/// How a request has arrived.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext<'a> {
    /// The version of the request, and of its response.
    pub version: i16,
    /// The name of the listener. The response contains the address of the leader's listener with the same name.
    pub listener_name: &'a str,
}

/// The APIs of a controller listener. The caller checks permissions.
///
/// # Errors
/// Only if the quorum has [ended](Quorum::ended): close the connection then.
/// A rejected request has an error code in its response.
#[expect(clippy::missing_errors_doc, reason = "the block documents the error that all its methods share")]
impl Quorum {
    /// Answers Vote. The vote is on disk when this returns.
    pub async fn vote(&self, request: &VoteRequest, context: RequestContext<'_>) -> Result<VoteResponse, QuorumError> {
        self.answer(request, context).await
    }

    /// Answers BeginQuorumEpoch.
    pub async fn begin_quorum_epoch(
        &self,
        request: &BeginQuorumEpochRequest,
        context: RequestContext<'_>,
    ) -> Result<BeginQuorumEpochResponse, QuorumError> {
        self.answer(request, context).await
    }

    /// Answers EndQuorumEpoch.
    pub async fn end_quorum_epoch(
        &self,
        request: &EndQuorumEpochRequest,
        context: RequestContext<'_>,
    ) -> Result<EndQuorumEpochResponse, QuorumError> {
        self.answer(request, context).await
    }

    /// Answers Fetch. The leader waits for new records, as long as the request allows.
    pub async fn fetch(
        &self,
        request: &FetchRequest,
        context: RequestContext<'_>,
    ) -> Result<FetchResponse, QuorumError> {
        self.answer(request, context).await
    }

    /// Answers FetchSnapshot.
    pub async fn fetch_snapshot(
        &self,
        request: &FetchSnapshotRequest,
        context: RequestContext<'_>,
    ) -> Result<FetchSnapshotResponse, QuorumError> {
        self.answer(request, context).await
    }

    /// Answers UpdateRaftVoter.
    pub async fn update_raft_voter(
        &self,
        request: &UpdateRaftVoterRequest,
        context: RequestContext<'_>,
    ) -> Result<UpdateRaftVoterResponse, QuorumError> {
        self.answer(request, context).await
    }

    /// Answers DescribeQuorum. Only the leader describes the quorum.
    pub async fn describe_quorum(
        &self,
        request: &DescribeQuorumRequest,
        context: RequestContext<'_>,
    ) -> Result<DescribeQuorumResponse, QuorumError> {
        if !describe_quorum::is_valid(request) {
            return Ok(describe_quorum::rejection(request, ErrorCode::UnknownTopicOrPartition));
        }

        let own_key = self.shared.settings.key();
        let clock = &self.shared.host.clock;
        let description =
            Description { own_key, version: context.version, now_ms: clock.now_ms(), uptime_ms: clock.uptime_ms() };
        let described = self.inspect(move |machine| description.of(machine)).await?;
        Ok(described.unwrap_or_else(|| describe_quorum::rejection(request, ErrorCode::NotLeaderOrFollower)))
    }

    pub(crate) async fn answer<A: Api>(
        &self,
        request: &A,
        context: RequestContext<'_>,
    ) -> Result<A::Response, QuorumError> {
        let network = &self.shared.network;
        let incoming = match wire::admit(request, &network.cluster_id, &network.listener_name) {
            Ok(incoming) => incoming,
            Err(error) => return Ok(A::rejection(error)),
        };

        let listener_name = context.listener_name.to_owned();
        let bytes_max = incoming.bytes_max;
        let reply = self.call(|reply| Call::Request(incoming, Caller { listener_name, bytes_max, reply })).await?;
        Ok(A::response(reply, context.version))
    }

    /// Reads the state of the machine.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Machine) -> T + Send + 'static,
    ) -> Result<T, QuorumError> {
        self.call(|result| Call::Inspect(Box::new(move |machine| drop(result.send(read(machine)))))).await
    }

    async fn call<T>(&self, call: impl FnOnce(oneshot::Sender<T>) -> Call) -> Result<T, QuorumError> {
        let (sender, result) = oneshot::channel();
        // If the task has ended, this drops the sender.
        drop(self.calls.send(call(sender)).await);
        result.await.map_err(|_| self.shared.pending.lock().closed().unwrap_or(QuorumError::Stopped))
    }
}

//! Requests and responses of the quorum. They contain the fields of Kafka's messages that the rules use.
//! The shell adds the rest.

use protocol::ErrorCode;

use crate::{KRaftVersions, OffsetAndEpoch, ReplicaKey, Voter, VoterSet};

/// A request to another node, or from it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// Vote or pre-vote.
    Vote(VoteRequest),
    /// A new leader announces itself.
    BeginQuorumEpoch(BeginQuorumEpochRequest),
    /// A leader resigns.
    EndQuorumEpoch(EndQuorumEpochRequest),
    /// Fetches records, and confirms all records before them.
    Fetch(FetchRequest),
    /// Fetches a part of a snapshot.
    FetchSnapshot(FetchSnapshotRequest),
    /// Asks a future voter for the levels of `kraft.version` that it supports.
    ApiVersions,
    /// Adds a voter.
    AddVoter(AddVoterRequest),
    /// Removes a voter.
    RemoveVoter(ReplicaKey),
    /// Changes the listeners and versions of a voter.
    UpdateVoter(UpdateVoterRequest),
}

/// VoteRequest (KIP-595, KIP-996).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct VoteRequest {
    /// The epoch of the candidate. A pre-vote does not enter a new epoch.
    pub epoch: i32,
    /// The sender.
    pub candidate: ReplicaKey,
    /// The receiver. Version 0 does not have it.
    pub voter: Option<ReplicaKey>,
    /// The end of the candidate's log.
    pub last: OffsetAndEpoch,
    /// Whether the sender only asks if it would get the vote.
    pub pre_vote: bool,
}

/// BeginQuorumEpochRequest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BeginQuorumEpochRequest {
    /// The epoch of the leader.
    pub epoch: i32,
    /// The sender.
    pub leader_id: i32,
    /// The receiver. Version 0 does not have it.
    pub voter: Option<ReplicaKey>,
}

/// EndQuorumEpochRequest.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EndQuorumEpochRequest {
    /// The epoch that ends.
    pub epoch: i32,
    /// The sender.
    pub leader_id: i32,
    /// The other voters. Those with the longest logs are first.
    pub preferred_successors: Vec<ReplicaKey>,
}

/// FetchRequest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FetchRequest {
    /// The epoch of the sender.
    pub epoch: i32,
    /// The sender.
    pub replica: ReplicaKey,
    /// The end of the sender's log. All records before it are on its disk.
    pub end: OffsetAndEpoch,
    /// The high watermark that the sender knows. Versions before 18 do not have it: use [`i64::MAX`].
    pub high_watermark: i64,
    /// How long the leader may wait for new records.
    pub max_wait_ms: u64,
}

/// FetchSnapshotRequest (KIP-630).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FetchSnapshotRequest {
    /// The epoch of the sender.
    pub epoch: i32,
    /// The sender.
    pub replica: ReplicaKey,
    /// The snapshot.
    pub snapshot: OffsetAndEpoch,
    /// The position of the first requested byte.
    pub position: i64,
}

/// AddRaftVoterRequest (KIP-853).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AddVoterRequest {
    /// The new voter. The leader asks it for its versions.
    pub voter: Voter,
    /// Whether the response waits until the change is committed.
    pub ack_when_committed: bool,
}

/// UpdateRaftVoterRequest (KIP-853).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UpdateVoterRequest {
    /// The epoch of the sender.
    pub epoch: i32,
    /// The sender.
    pub voter: Voter,
}

/// The response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Response {
    /// The error of the partition, or of the whole response.
    pub error: ErrorCode,
    /// The epoch of the responding node. The responses to ApiVersions, AddVoter and RemoveVoter do not have it.
    pub epoch: i32,
    /// The leader of this epoch, if the node knows it.
    pub leader_id: Option<i32>,
    /// The result.
    pub body: ResponseBody,
}

/// The part of a response that depends on the request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ResponseBody {
    /// Vote.
    Vote {
        /// Whether the sender got the vote.
        granted: bool,
    },
    /// BeginQuorumEpoch.
    BeginQuorumEpoch,
    /// EndQuorumEpoch.
    EndQuorumEpoch,
    /// Fetch.
    Fetch(FetchResult),
    /// FetchSnapshot.
    FetchSnapshot(SnapshotPart),
    /// ApiVersions, with the feature `kraft.version` if the node has it.
    ApiVersions(Option<KRaftVersions>),
    /// AddRaftVoter.
    AddVoter,
    /// RemoveRaftVoter.
    RemoveVoter,
    /// UpdateRaftVoter.
    UpdateVoter,
}

/// The result of a fetch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FetchResult {
    /// The leader's high watermark, if it is known in this epoch.
    pub high_watermark: Option<i64>,
    /// Records, or another instruction to the follower.
    pub content: FetchedContent,
}

/// What a follower does next.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FetchedContent {
    /// Append these batches.
    Batches(Vec<Batch>),
    /// Truncate the log to the end of this epoch.
    Diverging(OffsetAndEpoch),
    /// Fetch this snapshot.
    Snapshot(OffsetAndEpoch),
}

/// The header of a fetched batch, with the voters that it contains.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Batch {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset after the last record.
    pub end_offset: i64,
    /// Leader epoch.
    pub epoch: i32,
    /// The VotersRecord of a control batch. It is the last record of its batch.
    pub voters: Option<VoterSet>,
}

/// A part of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct SnapshotPart {
    /// The snapshot.
    pub snapshot: OffsetAndEpoch,
    /// Size of the whole snapshot in bytes.
    pub size: i64,
    /// Position of the first byte of this part.
    pub position: i64,
    /// Size of this part in bytes.
    pub len: i64,
}

//! Effects of a replica.

use crate::FetchPosition;

/// An action for the shell; see the [crate documentation](crate).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Fetch from the leader.
    Fetch {
        /// The broker id of the leader.
        leader: i32,
        /// From where to fetch.
        position: FetchPosition,
        /// Whether to wait for `replica.fetch.backoff.ms` first, because the last request failed.
        backoff: bool,
    },
    /// Append the records of the answer. If it has no complete batch, call
    /// [`Replica::log_advanced`](crate::Replica::log_advanced).
    AppendFetched {
        /// The leader epoch of the request. The log rejects the records if it knows a newer epoch.
        leader_epoch: i32,
    },
    /// Truncate the log. The high watermark falls to the new end if it was above it.
    Truncate {
        /// The new log end offset.
        offset: i64,
        /// The leader epoch of the truncation. The log rejects it if it knows a newer epoch.
        leader_epoch: i32,
    },
    /// Remove all records. The log then starts and ends at this offset, and so does the high watermark.
    TruncateFully {
        /// The new log start offset and log end offset.
        offset: i64,
        /// The leader epoch of the truncation. The log rejects it if it knows a newer epoch.
        leader_epoch: i32,
    },
    /// Like `TruncateFully`, but the leader has all committed records, and the follower copies them again.
    StartNewCopy {
        /// The log start offset.
        offset: i64,
        /// The leader epoch of the truncation. The log rejects it if it knows a newer epoch.
        leader_epoch: i32,
    },
    /// Raise the log start offset. The high watermark rises with it if it is lower.
    RaiseLogStart {
        /// The new log start offset.
        offset: i64,
    },
    /// Raise the high watermark.
    RaiseHighWatermark {
        /// The new high watermark, exclusive.
        offset: i64,
    },
    /// Send an AlterPartition request. The leader recovery state is `RECOVERED`. The shell delays repeated requests.
    AlterPartition {
        /// Identifies the request in [`Replica::isr_answered`](crate::Replica::isr_answered).
        request: u64,
        /// The leader epoch.
        leader_epoch: i32,
        /// The partition epoch on which the proposal is based.
        partition_epoch: i32,
        /// The proposed in-sync replicas.
        isr: Vec<IsrMember>,
    },
    /// Ask the controller for another leader. The replica repeats this while the reason lasts.
    MoveLeader(LeaderMove),
}

/// A replica's request for another leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaderMove {
    /// The reason, which also determines the new leader.
    pub reason: MoveReason,
    /// The only in-sync replica that may replace an [unfit](MoveReason::Unfit) leader, if the others can be damaged
    /// too.
    pub successor: Option<i32>,
    /// The leader epoch that must end.
    pub leader_epoch: i32,
    /// The partition epoch on which the request is based.
    pub partition_epoch: i32,
}

/// The reason for a [`LeaderMove`]. Its number continues the leader recovery states of AlterPartition, which carries
/// the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MoveReason {
    /// The leader lacks committed records that this eligible follower has. The follower wants to lead.
    LacksRecords = 2,
    /// This follower is in the ELR, and gets no answers from the leader. It wants to lead. The shell sends the request
    /// only if the leader accepts no connection, and enough other replicas do: see
    /// [`Replica::peers_needed`](crate::Replica::peers_needed).
    Unreachable = 3,
    /// This leader is much slower than its followers, or its log has a corrupt range.
    /// Another in-sync replica should lead.
    Unfit = 4,
}

impl MoveReason {
    /// Returns `None` for Kafka's recovery states, and for unknown numbers.
    pub fn from_code(code: i8) -> Option<MoveReason> {
        let all = [MoveReason::LacksRecords, MoveReason::Unreachable, MoveReason::Unfit];
        all.into_iter().find(|reason| *reason as i8 == code)
    }
}

/// A member of a proposed ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct IsrMember {
    /// The broker id.
    pub broker_id: i32,
    /// The broker epoch of its last fetch request (KIP-903).
    /// -1 for the leader, and for a replica that has not fetched yet.
    pub broker_epoch: i64,
}

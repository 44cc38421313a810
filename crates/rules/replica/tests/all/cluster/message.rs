//! Requests and responses between the brokers and the controller.

use protocol::ErrorCode;
use replica::{AlteredIsr, EpochEnd, FetchPosition, FollowerFetch, IsrMember, LeaderMove};

use crate::cluster::log::Record;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    Fetch { leader: i32, fetch: FollowerFetch },
    Fetched { to: Receiver, position: FetchPosition, response: FetchResponse },
    AlterPartition(AlterPartition),
    MoveLeader(Receiver, LeaderMove),
    IsrAltered { to: Receiver, request: u64, answer: Result<AlteredIsr, ErrorCode> },
}

impl Message {
    /// Whether a node has sent this message or receives it. A response does not name its sender.
    pub fn concerns(&self, node: i32) -> bool {
        match self {
            Message::Fetch { leader, fetch } => [*leader, fetch.broker_id].contains(&node),
            Message::AlterPartition(AlterPartition { from, .. }) | Message::MoveLeader(from, _) => {
                from.broker_id == node
            }
            Message::Fetched { to, .. } | Message::IsrAltered { to, .. } => to.broker_id == node,
        }
    }

    /// Whether this is a fetch request of a process, or the response to it.
    pub fn is_fetch_of(&self, process: Receiver) -> bool {
        match self {
            Message::Fetch { fetch, .. } => {
                process == Receiver { broker_id: fetch.broker_id, broker_epoch: fetch.broker_epoch }
            }
            Message::Fetched { to, .. } => *to == process,
            _ => false,
        }
    }
}

/// A process of a broker. A response reaches only the process that sent the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Receiver {
    pub broker_id: i32,
    pub broker_epoch: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FetchResponse {
    Records { records: Vec<Option<Record>>, high_watermark: i64, log_start: i64 },
    DivergingEpoch(EpochEnd),
    OutOfRange { log_start: i64, log_end: i64 },
    Error(ErrorCode),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlterPartition {
    pub from: Receiver,
    pub request: u64,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub isr: Vec<IsrMember>,
    pub sent_ms: i64,
}

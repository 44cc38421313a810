//! The messages of the toy cluster.

use std::sync::Arc;

use coordinator::transactions::{self, Action, Marker, Producer, ProducerRequest, TransactionalApi};
use coordinator::{Reply, Request, txn_offset_commit_request, txn_offset_commit_response};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use protocol::messages::write_txn_markers_request::WritableTxnMarker;
use protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};
use protocol::{ErrorCode, TopicPartition, Uuid};
use storage::producers::VerificationGuard;

/// The number of the log of `__consumer_offsets`. The lower numbers are the partitions of the topic `t`.
pub const OFFSETS: usize = 3;
/// The number of the log of `__transaction_state`.
pub const STATE: usize = 4;
pub const TOPIC_ID: Uuid = Uuid([7; 16]);

pub fn partition_of(log: usize) -> TopicPartition {
    if log == OFFSETS { TopicPartition::new("__consumer_offsets", 0) } else { TopicPartition::new("t", log as i32) }
}

pub fn log_of(topic: &str, partition: i32) -> usize {
    if topic == "t" { partition as usize } else { OFFSETS }
}

pub fn add_partition(log: usize) -> Action {
    Action::AddPartitions { partitions: [partition_of(log)].into(), may_wait: true }
}

#[derive(Clone, Debug)]
pub struct Sender {
    pub transactional_id: Arc<str>,
    pub producer: Producer,
}

impl Sender {
    pub fn call(&self, version: i16, action: Action) -> Call {
        let Sender { transactional_id, producer } = self.clone();
        Call::Coordinator(transactions::Request::Producer(ProducerRequest {
            transactional_id,
            producer,
            version,
            action,
        }))
    }

    pub fn produce(&self, version: i16, log: usize, sequence: i32, value: i64) -> Call {
        let sender = self.clone();
        let api = TransactionalApi::Produce(version);
        Call::Write(Write { sender, api, log, sequence, content: Content::Record(value) })
    }

    pub fn send_offset(&self, version: i16, request: OffsetCommitRequest) -> Call {
        let content = Content::Offset(Box::new(Request::TxnOffsetCommit {
            version,
            caller: Default::default(),
            producer: self.producer,
            request,
        }));
        let api = TransactionalApi::TxnOffsetCommit(version);
        Call::Write(Write { sender: self.clone(), api, log: OFFSETS, sequence: -1, content })
    }
}

pub fn offset_commit(partition_index: i32, committed_offset: i64, generation: i32) -> OffsetCommitRequest {
    let partitions = vec![TxnOffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() }];
    txn_offset_commit_request(TxnOffsetCommitRequest {
        group_id: "g".to_owned(),
        generation_id_or_member_epoch: generation,
        topics: vec![TxnOffsetCommitRequestTopic { name: "t".to_owned(), topic_id: TOPIC_ID, partitions }],
        ..Default::default()
    })
}

pub fn fetch_offset(partition: i32, require_stable: bool) -> Call {
    let topic =
        OffsetFetchRequestTopics { name: "t".to_owned(), topic_id: TOPIC_ID, partition_indexes: vec![partition] };
    let request = OffsetFetchRequestGroup { group_id: "g".to_owned(), topics: Some(vec![topic]), ..Default::default() };
    Call::Group(Box::new(Request::OffsetFetch { request, require_stable }))
}

/// Produce or TxnOffsetCommit.
#[derive(Clone, Debug)]
pub struct Write {
    pub sender: Sender,
    pub api: TransactionalApi,
    pub log: usize,
    pub sequence: i32,
    pub content: Content,
}

#[derive(Clone, Debug)]
pub enum Content {
    /// A record with this value as its timestamp.
    Record(i64),
    Offset(Box<Request>),
}

#[derive(Clone, Debug)]
pub enum Call {
    Coordinator(transactions::Request),
    Group(Box<Request>),
    Write(Write),
    Marker(usize, WritableTxnMarker),
    AllocateProducerId(Arc<str>),
}

/// The receiver of an answer, with the data that it needs to continue.
#[derive(Clone, Debug)]
pub enum Caller {
    /// A client, with the number of its call.
    Client(u64),
    /// A partition's leader that verifies a write.
    Verifier {
        client: Box<Caller>,
        write: Write,
        guard: VerificationGuard,
        leader_epoch: i32,
    },
    /// The transaction coordinator that sent a marker to this log.
    Coordinator(Arc<Marker>, usize),
    Nobody,
}

#[derive(Clone, Debug)]
pub enum Answer {
    Code(ErrorCode),
    Coordinator(transactions::Reply),
    Offset(i64),
}

impl Answer {
    pub fn error(&self) -> ErrorCode {
        if let Answer::Code(error) = self { *error } else { ErrorCode::None }
    }
}

impl From<transactions::Reply> for Answer {
    fn from(reply: transactions::Reply) -> Answer {
        match reply {
            transactions::Reply::Failed(error) => Answer::Code(error),
            transactions::Reply::Unverified(_) => Answer::Code(ErrorCode::TransactionAbortable),
            reply => Answer::Coordinator(reply),
        }
    }
}

impl From<Reply> for Answer {
    fn from(reply: Reply) -> Answer {
        Answer::Code(ErrorCode::from(match reply {
            Reply::OffsetFetch(group) if group.error_code != 0 => group.error_code,
            Reply::OffsetFetch(group) => match &group.topics[0].partitions[0] {
                partition if partition.error_code == 0 => return Answer::Offset(partition.committed_offset),
                partition => partition.error_code,
            },
            Reply::OffsetCommit(response) => txn_offset_commit_response(5, response).topics[0].partitions[0].error_code,
            Reply::OffsetDelete(response) => response.error_code,
            Reply::DeleteGroup(result) => result.error_code,
            Reply::WriteMarker(error) | Reply::TopicsDeleted(error) => error.code(),
            other => panic!("{other:?}"),
        }))
    }
}

#[derive(Clone, Debug)]
pub enum Packet {
    Call(Caller, Call),
    Answer(Caller, Answer),
}

impl Packet {
    /// Returns the error that the caller sees if this packet does not arrive.
    pub fn lost(&self) -> Packet {
        let (Packet::Call(caller, _) | Packet::Answer(caller, _)) = self;
        Packet::Answer(caller.clone(), Answer::Code(ErrorCode::NetworkException))
    }
}

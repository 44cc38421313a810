//! A transactional producer that sends all requests to one broker.

use std::time::Duration;

use coordinator::transactions::Producer;
use protocol::compression::Compression;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    FindCoordinatorRequest, InitProducerIdRequest, OffsetFetchRequest, ProduceRequest, TxnOffsetCommitRequest,
};
use protocol::records::BatchBuilder;
use protocol::{ErrorCode, Request, Struct};

use super::{Client, produce};

const PAUSE: Duration = Duration::from_millis(5);
const TIMEOUT_MS: i32 = 300_000;

pub type Outcome<T = ()> = Result<T, ErrorCode>;

/// The group has the same name as the transactional id.
pub struct Transactor {
    pub client: Client,
    pub id: String,
    pub producer: Producer,
    pub is_v2: bool,
}

impl Transactor {
    /// Creates the internal topics, and fences the previous producer.
    pub async fn init(mut client: Client, id: &str) -> Outcome<Transactor> {
        for key_type in [0, 1] {
            client.ask(&FindCoordinatorRequest { key: id.to_owned(), key_type, ..Default::default() }, 3).await?;
        }
        let assigned = client.ask(&init_request(id), 5).await?;
        Ok(Transactor {
            client,
            id: id.to_owned(),
            producer: Producer::new(assigned.producer_id, assigned.producer_epoch),
            is_v2: true,
        })
    }

    pub async fn add(&mut self, topic: &str, partition: i32) -> Outcome {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: self.producer.id,
            v3_and_below_producer_epoch: self.producer.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: topic.to_owned(), partitions: vec![partition] }],
            ..Default::default()
        };
        self.client.ask(&request, 3).await.map(drop)
    }

    /// Writes the first record of the producer's epoch.
    pub async fn write(&mut self, topic: &str, partition: i32) -> Outcome {
        if !self.is_v2 {
            self.add(topic, partition).await?;
        }
        let builder = BatchBuilder::new(0, Compression::None).producer(self.producer.id, self.producer.epoch, 0);
        let batch = builder.transactional().append(1_000, None, None, &[]).build();
        let request = ProduceRequest { transactional_id: Some(self.id.clone()), ..produce(topic, partition, batch) };
        self.client.ask(&request, if self.is_v2 { 12 } else { 11 }).await.map(drop)
    }

    pub async fn add_group(&mut self) -> Outcome {
        let Producer { id: producer_id, epoch: producer_epoch } = self.producer;
        let transactional_id = self.id.clone();
        let group_id = self.id.clone();
        self.client
            .ask(&AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id }, 4)
            .await
            .map(drop)
    }

    /// Commits an offset for partition 0.
    pub async fn commit_offset(&mut self, topic: &str, committed_offset: i64) -> Outcome {
        let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: self.id.clone(),
            group_id: self.id.clone(),
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            topics: vec![TxnOffsetCommitRequestTopic { name: topic.to_owned(), partitions, ..Default::default() }],
            ..Default::default()
        };
        self.client.ask(&request, if self.is_v2 { 5 } else { 4 }).await.map(drop)
    }

    pub async fn commit(&mut self) -> Outcome {
        let Producer { id: producer_id, epoch: producer_epoch } = self.producer;
        let request = EndTxnRequest { transactional_id: self.id.clone(), producer_id, producer_epoch, committed: true };
        let next = self.client.ask(&request, if self.is_v2 { 5 } else { 4 }).await?;
        if self.is_v2 {
            self.producer = Producer::new(next.producer_id, next.producer_epoch);
        }
        Ok(())
    }

    pub async fn stable_offset(&mut self, topic: &str) -> Outcome<i64> {
        let topics = Some(vec![OffsetFetchRequestTopic { name: topic.to_owned(), partition_indexes: vec![0] }]);
        let request =
            OffsetFetchRequest { group_id: self.id.clone(), topics, require_stable: true, ..Default::default() };
        Ok(self.client.ask(&request, 7).await?.topics[0].partitions[0].committed_offset)
    }

    pub async fn state(&mut self) -> Outcome<String> {
        let request = DescribeTransactionsRequest { transactional_ids: vec![self.id.clone()] };
        Ok(self.client.ask(&request, 0).await?.transaction_states.remove(0).transaction_state)
    }

    pub async fn wait_for_state(&mut self, state: &str) -> Outcome {
        while self.state().await? != state {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }
}

pub fn init_request(id: &str) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(id.to_owned()),
        transaction_timeout_ms: TIMEOUT_MS,
        ..Default::default()
    }
}

impl Client {
    /// Repeats a request while a coordinator is busy. Returns the first error in the response.
    pub async fn ask<R: Request>(&mut self, request: &R, version: i16) -> Outcome<R::Response> {
        loop {
            let response = self.try_request(request, version).await.ok_or(ErrorCode::NetworkException)?;
            let mut first = None;
            response.visit_errors(&mut |code| first = first.or((code != 0).then(|| code.into())));
            match first {
                Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::ConcurrentTransactions) => {
                    tokio::time::sleep(PAUSE).await
                }
                error => return error.map_or(Ok(response), Err),
            }
        }
    }
}

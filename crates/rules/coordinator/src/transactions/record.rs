//! The records of `__transaction_state`.

use std::sync::Arc;

use bytes::Bytes;
use protocol::compression::Compression;
use protocol::messages::transaction_log_value::PartitionsSchema;
use protocol::messages::{TransactionLogKey, TransactionLogValue};
use protocol::records::{BatchBuilder, BatchHeader, NO_PRODUCER_ID};
use protocol::{DecodeError, EncodeError, Message, Reader, TopicPartition, Writer};

use super::transaction::by_topic;
use super::{Phase, Producer, Settings, Transaction};
use crate::log::{LogRecord, fill_batches};

/// The type of the key, which is also its version.
const KEY_TYPE: i16 = 0;
/// Upper limit for the headers of a batch and a record, with the fixed fields of the key and the value.
const OVERHEAD_BYTES: usize = 160;
/// Upper limit for the lengths and tags of a topic.
const TOPIC_OVERHEAD_BYTES: usize = 8;

/// The whole state of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The state. `None` is a tombstone.
    pub value: Option<Arc<Transaction>>,
}

/// Builds the batches to append for an [`Effect::Append`](coordinator_runtime::Effect::Append).
/// `now_ms` is the time in milliseconds since 1970.
///
/// # Errors
/// Those of [`Record::encode`]. There is no batch for the other records then.
pub fn to_batches(records: &[Record], now_ms: i64, settings: &Settings) -> Result<Vec<Bytes>, EncodeError> {
    let encoded = records.iter().map(|record| record.encode(settings.transaction_version));
    fill_batches(encoded, now_ms, settings.batch_bytes_max, || BatchBuilder::new(0, Compression::None))
}

impl Record {
    /// Encodes the key and the value for this level of `transaction.version`.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] if the transactional id or a topic name has more than 32,767 bytes.
    pub fn encode(&self, transaction_version: i16) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let key = TransactionLogKey { transactional_id: self.transactional_id.to_string() };
        let value = self.value.as_ref().map(|value| value.encode(transaction_version)).transpose()?;
        Ok((with_version(&key, KEY_TYPE)?, value))
    }

    /// Decodes a record. Returns `None` for types and states of newer Kafka versions.
    ///
    /// # Errors
    /// If the key is damaged, or the value is damaged or has an unknown version.
    pub fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
        let mut key = Reader::new(key.clone());
        if key.i16()? != KEY_TYPE {
            return Ok(None);
        }

        let transactional_id = TransactionLogKey::decode(&mut key, KEY_TYPE)?.transactional_id.into();
        let Some(mut value) = value.cloned().map(Reader::new) else {
            return Ok(Some(Record { transactional_id, value: None }));
        };

        let version = value.i16()?;
        let transaction = Transaction::from_message(TransactionLogValue::decode(&mut value, version)?);
        Ok(transaction.map(|transaction| Record { transactional_id, value: Some(Arc::new(transaction)) }))
    }
}

impl LogRecord for Record {
    fn from_log(batch: &BatchHeader, key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
        if batch.is_control() { Ok(None) } else { Record::decode(key, value) }
    }
}

impl Transaction {
    /// Upper limit for the size of a batch with this transaction, in this state and in each later one.
    pub(super) fn batch_bytes_max(&self, transactional_id: &str) -> usize {
        let topics =
            by_topic(&self.partitions, |name, indexes| TOPIC_OVERHEAD_BYTES + name.len() + size_of_val(&indexes[..]));
        OVERHEAD_BYTES + transactional_id.len() + topics.iter().sum::<usize>()
    }

    fn encode(&self, transaction_version: i16) -> Result<Bytes, EncodeError> {
        // A client can learn of an upgrade before its coordinator, and version 2 needs the tagged fields.
        let has_tags = transaction_version >= 1 || self.is_v2;
        let topics = || by_topic(&self.partitions, |topic, partition_ids| PartitionsSchema { topic, partition_ids });
        let value = TransactionLogValue {
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            previous_producer_id: if has_tags { self.previous_producer_id } else { NO_PRODUCER_ID },
            next_producer_id: self.next_producer_id.unwrap_or(NO_PRODUCER_ID),
            transaction_timeout_ms: self.timeout_ms,
            transaction_status: self.phase as i8,
            transaction_partitions: (self.phase != Phase::Empty).then(topics),
            transaction_last_update_timestamp_ms: self.update_ms,
            transaction_start_timestamp_ms: self.start_ms,
            client_transaction_version: if self.is_v2 { 2 } else { 0 },
            ..TransactionLogValue::default()
        };
        with_version(&value, i16::from(has_tags))
    }

    fn from_message(value: TransactionLogValue) -> Option<Transaction> {
        let partitions = value.transaction_partitions.into_iter().flatten().flat_map(|topic| {
            let name: Arc<str> = topic.topic.into();
            topic.partition_ids.into_iter().map(move |index| TopicPartition::new(name.clone(), index))
        });

        Some(Transaction {
            producer: Producer::new(value.producer_id, value.producer_epoch),
            previous_producer_id: value.previous_producer_id,
            next_producer_id: Some(value.next_producer_id).filter(|id| *id != NO_PRODUCER_ID),
            timeout_ms: value.transaction_timeout_ms,
            phase: Phase::ALL.into_iter().find(|phase| *phase as i8 == value.transaction_status)?,
            partitions: partitions.collect(),
            start_ms: value.transaction_start_timestamp_ms,
            update_ms: value.transaction_last_update_timestamp_ms,
            is_v2: value.client_transaction_version >= 2,
        })
    }
}

fn with_version(message: &impl Message, version: i16) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(version);
    message.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

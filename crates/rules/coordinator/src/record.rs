//! The records of `__consumer_offsets` for groups and committed offsets.

use std::sync::Arc;

use bytes::Bytes;
use protocol::messages::{
    CoordinatorRecordKey, CoordinatorRecordValue, GroupMetadataKey, GroupMetadataValue, LegacyOffsetCommitKey,
    OffsetCommitKey, OffsetCommitValue,
};
use protocol::records::{BatchHeader, ControlRecord, EndTxn};
use protocol::{DecodeError, EncodeError, Uuid, coordinator_record};

use crate::transactions::Producer;
use crate::{ConsumerRecord, LogRecord, ShareRecord, StreamsRecord};

/// The version in which Apache Kafka 4.4.0 writes group metadata.
const GROUP_METADATA_VERSION: i16 = 3;
/// The version in which Apache Kafka 4.4.0 writes offsets.
const OFFSET_COMMIT_VERSION: i16 = 4;
/// The only version of the records of consumer groups.
const CONSUMER_GROUP_VERSION: i16 = 0;
/// The only version of the records of share groups.
const SHARE_GROUP_VERSION: i16 = 0;
/// The only version of the records of streams groups.
const STREAMS_GROUP_VERSION: i16 = 0;
/// The only version with an expiration time.
const OFFSET_COMMIT_VERSION_WITH_EXPIRY: i16 = 1;
/// Upper limit for the headers of a batch and a record, with the lengths and fixed fields of a message.
const OVERHEAD_BYTES: usize = 128;
/// Lower limit for the header of a record, with the fixed fields of an offset's key and value.
const OFFSET_OVERHEAD_BYTES: usize = 45;
/// Upper limit for the fixed fields of a member.
const MEMBER_OVERHEAD_BYTES: usize = 32;

/// A committed offset with its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the last consumed record; -1 if unknown.
    pub leader_epoch: i32,
    /// The metadata string from the client.
    pub metadata: String,
    /// The time of the commit, in milliseconds since 1970.
    pub commit_timestamp_ms: i64,
    /// The expiration time, if the client set a retention time (OffsetCommit 2 to 4).
    pub expire_timestamp_ms: Option<i64>,
    /// The topic id; zero if unknown.
    pub topic_id: Uuid,
}

/// A record of the partition's log.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// The state of a group. `None` is a tombstone.
    Group {
        /// The group id.
        group_id: String,
        /// The group's metadata.
        value: Option<GroupMetadataValue>,
    },
    /// A part of the state of the consumer group with this id.
    Consumer(Arc<str>, ConsumerRecord),
    /// A part of the state of the share group with this id.
    Share(Arc<str>, ShareRecord),
    /// A part of the state of the streams group with this id.
    Streams(Arc<str>, StreamsRecord),
    /// A committed offset. `None` is a tombstone.
    Offset {
        /// The group id.
        group_id: String,
        /// The topic name.
        topic: String,
        /// The partition number.
        partition: i32,
        /// The offset.
        value: Option<CommittedOffset>,
        /// Set if the offset is pending until this producer's transaction ends. The header of the batch stores it.
        producer: Option<Producer>,
    },
    /// The end of a transaction, in a control batch.
    Marker(Producer, EndTxn),
}

impl Record {
    /// Encodes the record. A missing value is a tombstone.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] if a string, such as the group id, has more than 32,767 bytes.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        match self {
            Record::Group { group_id, value } => {
                let key = GroupMetadataKey { group: group_id.clone() };
                let value = value.clone().map(CoordinatorRecordValue::from);
                encode(&key.into(), value, GROUP_METADATA_VERSION)
            }
            Record::Consumer(group_id, record) => {
                let (key, value) = record.to_messages(group_id);
                encode(&key, value, CONSUMER_GROUP_VERSION)
            }
            Record::Share(group_id, record) => {
                let (key, value) = record.to_messages(group_id);
                encode(&key, value, SHARE_GROUP_VERSION)
            }
            Record::Streams(group_id, record) => {
                let (key, value) = record.to_messages(group_id);
                encode(&key, value, STREAMS_GROUP_VERSION)
            }
            Record::Marker(_, EndTxn { committed, coordinator_epoch }) => {
                let record = ControlRecord::EndTxn { committed: *committed, coordinator_epoch: *coordinator_epoch };
                let (key, value) = record.encode()?.expect("the type of a marker is known");
                Ok((Bytes::copy_from_slice(&key), Some(value)))
            }
            Record::Offset { group_id, topic, partition, value, .. } => {
                let key = OffsetCommitKey { group: group_id.clone(), topic: topic.clone(), partition: *partition };
                let version = value.as_ref().map_or(OFFSET_COMMIT_VERSION, CommittedOffset::version);
                let value = value.as_ref().map(|value| CoordinatorRecordValue::from(value.to_message()));
                encode(&key.into(), value, version)
            }
        }
    }

    /// Decodes a record of the log. Returns `None` for records of newer types.
    ///
    /// # Errors
    /// If the key is damaged, or the value of a known type is damaged or has an unknown version.
    pub fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
        let key = match coordinator_record::decode_key(key) {
            Ok(key) => key,
            Err(DecodeError::UnknownKey { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };

        // Copied, so that the decoded value does not keep the whole batch in memory.
        let value = value.map(|value| Bytes::copy_from_slice(value));
        let message = |kind| value.as_ref().map(|value| coordinator_record::decode_value(kind, value)).transpose();

        match key {
            CoordinatorRecordKey::GroupMetadata(GroupMetadataKey { group }) => {
                let value = message(<GroupMetadataKey as protocol::Record>::KEY)?.and_then(group_metadata);
                Ok(Some(Record::Group { group_id: group, value }))
            }
            CoordinatorRecordKey::OffsetCommit(OffsetCommitKey { group, topic, partition })
            | CoordinatorRecordKey::LegacyOffsetCommit(LegacyOffsetCommitKey { group, topic, partition }) => {
                let value = message(<OffsetCommitKey as protocol::Record>::KEY)?.and_then(committed_offset);
                Ok(Some(Record::Offset { group_id: group, topic, partition, value, producer: None }))
            }
            key => {
                let kind = key.key();
                if let Some((group_id, tombstone)) = ShareRecord::tombstone_of(&key) {
                    return Ok(Some(Record::Share(group_id, tombstone.with_value(message(kind)?))));
                }
                if let Some((group_id, tombstone)) = StreamsRecord::tombstone_of(&key) {
                    return Ok(Some(Record::Streams(group_id.into(), tombstone.with_value(message(kind)?))));
                }
                let Some((group_id, tombstone)) = ConsumerRecord::tombstone_of(key) else { return Ok(None) };
                Ok(Some(Record::Consumer(group_id.into(), tombstone.with_value(message(kind)?))))
            }
        }
    }

    /// Whether the record always fits into an empty batch.
    pub(crate) fn fits_into(&self, batch_bytes_max: usize) -> bool {
        let fields = match self {
            Record::Group { group_id, value } => group_id.len() + value.as_ref().map_or(0, group_metadata_bytes_max),
            Record::Consumer(group_id, record) => group_id.len() + record.bytes_max(),
            Record::Share(group_id, record) => group_id.len() + record.bytes_max(),
            Record::Streams(group_id, record) => group_id.len() + record.bytes_max(),
            Record::Offset { .. } | Record::Marker(..) => self.offset_bytes_min(),
        };
        fields + OVERHEAD_BYTES <= batch_bytes_max
    }

    /// The minimum size of an offset record in a batch.
    pub(crate) fn offset_bytes_min(&self) -> usize {
        let Record::Offset { group_id, topic, value, .. } = self else { return 0 };
        let note = value.as_ref().map_or(0, |value| value.metadata.len());
        OFFSET_OVERHEAD_BYTES + group_id.len() + topic.len() + note
    }
}

impl LogRecord for Record {
    fn from_log(batch: &BatchHeader, key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
        let writer = Producer::new(batch.producer_id, batch.producer_epoch);
        if batch.is_control() {
            let record = value.map(|value| ControlRecord::decode(key, value)).transpose()?;
            let Some(ControlRecord::EndTxn { committed, coordinator_epoch }) = record else { return Ok(None) };
            return Ok(Some(Record::Marker(writer, EndTxn { committed, coordinator_epoch })));
        }

        let mut record = Record::decode(key, value)?;
        if let Some(Record::Offset { producer, .. }) = &mut record {
            *producer = batch.is_transactional().then_some(writer);
        }
        Ok(record)
    }
}

fn encode(
    key: &CoordinatorRecordKey,
    value: Option<CoordinatorRecordValue>,
    version: i16,
) -> Result<(Bytes, Option<Bytes>), EncodeError> {
    let value = value.map(|value| coordinator_record::encode_value(&value, version)).transpose()?;
    Ok((coordinator_record::encode_key(key)?, value))
}

fn group_metadata(value: CoordinatorRecordValue) -> Option<GroupMetadataValue> {
    match value {
        CoordinatorRecordValue::GroupMetadata(value) => Some(value),
        _ => None,
    }
}

fn committed_offset(value: CoordinatorRecordValue) -> Option<CommittedOffset> {
    match value {
        CoordinatorRecordValue::OffsetCommit(value) => Some(CommittedOffset::from(value)),
        _ => None,
    }
}

fn group_metadata_bytes_max(value: &GroupMetadataValue) -> usize {
    let optional = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    let members = value.members.iter().map(|member| {
        member.member_id.len()
            + optional(&member.group_instance_id)
            + member.client_id.len()
            + member.client_host.len()
            + member.subscription.len()
            + member.assignment.len()
            + MEMBER_OVERHEAD_BYTES
    });
    members.sum::<usize>() + value.protocol_type.len() + optional(&value.protocol) + optional(&value.leader)
}

impl CommittedOffset {
    fn version(&self) -> i16 {
        match self.expire_timestamp_ms {
            Some(_) => OFFSET_COMMIT_VERSION_WITH_EXPIRY,
            None => OFFSET_COMMIT_VERSION,
        }
    }

    fn to_message(&self) -> OffsetCommitValue {
        OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.clone(),
            commit_timestamp: self.commit_timestamp_ms,
            expire_timestamp: self.expire_timestamp_ms.unwrap_or(-1),
            topic_id: self.topic_id,
        }
    }
}

impl From<OffsetCommitValue> for CommittedOffset {
    fn from(value: OffsetCommitValue) -> Self {
        CommittedOffset {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata,
            commit_timestamp_ms: value.commit_timestamp,
            expire_timestamp_ms: (value.expire_timestamp >= 0).then_some(value.expire_timestamp),
            topic_id: value.topic_id,
        }
    }
}

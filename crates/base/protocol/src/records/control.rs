//! Control records, which brokers write to partition logs for other brokers and for clients.
//!
//! The key consists of a version and a type, two bytes each.
//! The value is a message that starts with its version (two bytes).

use bytes::{BufMut, Bytes, BytesMut};

use super::header::HEADER_BYTES;
use super::{BatchBuilder, BatchError, BatchHeader, RecordRefs};
use crate::compression::Compression;
use crate::messages::{
    EndTxnMarker, KRaftVersionRecord, LeaderChangeMessage, SnapshotFooterRecord, SnapshotHeaderRecord, VotersRecord,
};
use crate::{DecodeError, EncodeError, Message, Reader, Writer};

/// The type in the key of a control record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i16)]
pub enum ControlType {
    /// The transaction of the producer was aborted.
    Abort = 0,
    /// The transaction of the producer was committed.
    Commit = 1,
    /// A new leader of a Raft partition (KIP-595).
    LeaderChange = 2,
    /// The first record of a snapshot (KIP-630).
    SnapshotHeader = 3,
    /// The last record of a snapshot (KIP-630).
    SnapshotFooter = 4,
    /// The version of the Raft protocol (KIP-853).
    KRaftVersion = 5,
    /// The voters of a Raft partition (KIP-853).
    KRaftVoters = 6,
}

const TYPES: [ControlType; 7] = [
    ControlType::Abort,
    ControlType::Commit,
    ControlType::LeaderChange,
    ControlType::SnapshotHeader,
    ControlType::SnapshotFooter,
    ControlType::KRaftVersion,
    ControlType::KRaftVoters,
];

impl ControlType {
    /// Returns the type in the key of a control record. `None` if the type is unknown.
    ///
    /// # Errors
    /// [`DecodeError::UnexpectedEnd`] if the key has fewer than 4 bytes.
    pub fn of_key(key: &[u8]) -> Result<Option<ControlType>, DecodeError> {
        let Some(&[_, _, high, low]) = key.first_chunk() else {
            return Err(DecodeError::UnexpectedEnd { needed: 4, remaining: key.len() });
        };
        let number = i16::from_be_bytes([high, low]);
        Ok(TYPES.into_iter().find(|kind| *kind as i16 == number))
    }

    fn key(self) -> [u8; 4] {
        let [high, low] = (self as i16).to_be_bytes();
        [0, 0, high, low]
    }
}

/// A control record.
#[derive(Clone, Debug, PartialEq)]
pub enum ControlRecord {
    /// Ends a transaction.
    EndTxn {
        /// True for a commit, false for an abort.
        committed: bool,
        /// Epoch of the transaction coordinator.
        coordinator_epoch: i32,
    },
    /// A new leader of a Raft partition.
    LeaderChange(LeaderChangeMessage),
    /// The start of a snapshot.
    SnapshotHeader(SnapshotHeaderRecord),
    /// The end of a snapshot.
    SnapshotFooter(SnapshotFooterRecord),
    /// The version of the Raft protocol.
    KRaftVersion(KRaftVersionRecord),
    /// The voters.
    KRaftVoters(VotersRecord),
    /// A record of an unknown type, which readers skip.
    Unknown,
}

impl ControlRecord {
    /// Decodes a record of a control batch.
    ///
    /// # Errors
    /// If the key has fewer than 4 bytes, or the value of a known type is damaged.
    /// Unknown types and newer versions are no errors.
    pub fn decode(key: &[u8], value: &Bytes) -> Result<ControlRecord, DecodeError> {
        let Some(kind) = ControlType::of_key(key)? else { return Ok(ControlRecord::Unknown) };
        Ok(match kind {
            ControlType::Abort | ControlType::Commit => {
                let mut reader = Reader::new(value.clone());
                reader.skip(2)?;
                // Later versions may add fields, but they keep this one.
                let marker = EndTxnMarker::decode(&mut reader, 0)?;
                let committed = kind == ControlType::Commit;
                ControlRecord::EndTxn { committed, coordinator_epoch: marker.coordinator_epoch }
            }
            ControlType::LeaderChange => ControlRecord::LeaderChange(decode(value)?),
            ControlType::SnapshotHeader => ControlRecord::SnapshotHeader(decode(value)?),
            ControlType::SnapshotFooter => ControlRecord::SnapshotFooter(decode(value)?),
            ControlType::KRaftVersion => ControlRecord::KRaftVersion(decode(value)?),
            ControlType::KRaftVoters => ControlRecord::KRaftVoters(decode(value)?),
        })
    }

    /// Encodes the key and the value. `None` for a record of an unknown type.
    ///
    /// # Errors
    /// Those of [`Message::encode`] if a Raft message does not fit the version in its own field `version`. A
    /// transaction marker cannot fail.
    pub fn encode(&self) -> Result<Option<([u8; 4], Bytes)>, EncodeError> {
        let (kind, value) = match self {
            ControlRecord::EndTxn { committed, coordinator_epoch } => {
                let kind = if *committed { ControlType::Commit } else { ControlType::Abort };
                (kind, end_txn_value(*coordinator_epoch))
            }
            ControlRecord::LeaderChange(message) => (ControlType::LeaderChange, encode(message, message.version)?),
            ControlRecord::SnapshotHeader(message) => (ControlType::SnapshotHeader, encode(message, message.version)?),
            ControlRecord::SnapshotFooter(message) => (ControlType::SnapshotFooter, encode(message, message.version)?),
            ControlRecord::KRaftVersion(message) => (ControlType::KRaftVersion, encode(message, message.version)?),
            ControlRecord::KRaftVoters(message) => (ControlType::KRaftVoters, encode(message, message.version)?),
            ControlRecord::Unknown => return Ok(None),
        };
        Ok(Some((kind.key(), value)))
    }
}

/// Builds a control batch for a Raft partition or a snapshot. Transaction markers need a producer id: use
/// [`end_txn_marker`] for them.
///
/// # Errors
/// Those of [`ControlRecord::encode`], for the first record that fails.
pub fn control_batch(
    base_offset: i64,
    leader_epoch: i32,
    timestamp: i64,
    records: &[ControlRecord],
) -> Result<Bytes, EncodeError> {
    let mut builder = BatchBuilder::new(base_offset, Compression::None).leader_epoch(leader_epoch).control();
    for record in records.iter() {
        builder.push_control(timestamp, record)?;
    }
    Ok(builder.build())
}

impl BatchBuilder {
    /// Adds a control record at the next offset of a control batch. Skips records of unknown types.
    fn push_control(&mut self, timestamp: i64, record: &ControlRecord) -> Result<(), EncodeError> {
        if let Some((key, value)) = record.encode()? {
            self.push(timestamp, Some(&key), Some(&value), &[]);
        }
        Ok(())
    }
}

/// The content of a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndTxn {
    /// True for a commit, false for an abort.
    pub committed: bool,
    /// Epoch of the transaction coordinator.
    pub coordinator_epoch: i32,
}

/// Reads the transaction marker in a batch, without copying. `None` if the batch has none.
///
/// # Errors
/// Those of [`BatchHeader::parse`], or [`BatchError::InvalidRecord`] if the first record of a producer's control batch
/// is damaged. It does not verify the checksum.
pub fn read_end_txn(batch: &[u8]) -> Result<Option<EndTxn>, BatchError> {
    let header = BatchHeader::parse(batch)?;
    if !header.is_control() || !header.has_producer_id() {
        return Ok(None);
    }

    let Some(record) = RecordRefs::new(header.records_count, &batch[HEADER_BYTES..]).next() else {
        return Ok(None);
    };
    let record = record?;

    let kind = record.key.and_then(|key| ControlType::of_key(key).ok()).flatten();
    let committed = match kind {
        Some(ControlType::Commit) => true,
        Some(ControlType::Abort) => false,
        _ => return Ok(None),
    };

    let Some(&[_, _, a, b, c, d]) = record.value.and_then(|value| value.first_chunk()) else {
        return Err(BatchError::InvalidRecord("the transaction marker is too short"));
    };
    Ok(Some(EndTxn { committed, coordinator_epoch: i32::from_be_bytes([a, b, c, d]) }))
}

/// Builds the batch that ends a transaction on a partition.
/// The broker sets offset and leader epoch when it appends the batch.
pub fn end_txn_marker(
    timestamp: i64,
    producer_id: i64,
    producer_epoch: i16,
    committed: bool,
    coordinator_epoch: i32,
) -> Bytes {
    let kind = if committed { ControlType::Commit } else { ControlType::Abort };
    BatchBuilder::new(0, Compression::None)
        .producer(producer_id, producer_epoch, super::NO_SEQUENCE)
        .transactional()
        .control()
        .append(timestamp, Some(&kind.key()), Some(&end_txn_value(coordinator_epoch)), &[])
        .build()
}

fn end_txn_value(coordinator_epoch: i32) -> Bytes {
    let mut value = BytesMut::with_capacity(6);
    value.put_i16(0);
    value.put_i32(coordinator_epoch);
    value.freeze()
}

fn encode<M: Message>(message: &M, version: i16) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    message.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

/// Decodes a message that starts with its version.
/// Reads newer versions as the latest known one, because they only add tagged fields.
fn decode<M: Message>(value: &Bytes) -> Result<M, DecodeError> {
    let version = Reader::new(value.clone()).i16()?;
    M::decode(&mut Reader::new(value.clone()), version.min(M::MAX_VERSION))
}

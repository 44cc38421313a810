//! Validation of records before an append. Does not depend on the contents of the log.

use bytes::{Bytes, BytesMut};
use protocol::compression::Compressor;
use protocol::records::{
    BatchBuilder, BatchError, BatchHeader, Batches, EndTxn, HEADER_BYTES, SchemaCheck, TimestampType, read_end_txn,
    records, set_max_timestamp, validate_with_schemas, verify,
};

use crate::log::{AppendError, AppendInfo, DECOMPRESSED_BYTES_MAX, LogConfig};
use crate::producers::Origin;

/// Valid records.
#[derive(Debug)]
pub(in crate::log) struct CheckedRecords {
    /// The batches, without their final offsets.
    pub(in crate::log) bytes: BytesMut,
    /// The headers of the batches, in order.
    pub(in crate::log) batches: Vec<CheckedBatch>,
    /// The time of the append, or -1 if the records keep their own timestamps.
    pub(in crate::log) log_append_time_ms: i64,
}

/// A valid batch.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct CheckedBatch {
    pub(in crate::log) header: BatchHeader,
    /// The contents of the marker if the batch ends a transaction.
    pub(in crate::log) marker: Option<EndTxn>,
}

impl CheckedBatch {
    pub(super) fn of(header: BatchHeader, bytes: &[u8]) -> Result<CheckedBatch, AppendError> {
        let marker = if header.is_control() { read_end_txn(bytes)? } else { None };
        Ok(CheckedBatch { header, marker })
    }
}

/// Validates records according to their origin, and sets timestamps according to the topic.
pub(super) fn check(
    records: BytesMut,
    info: &AppendInfo,
    config: &LogConfig,
    schemas: Option<&mut SchemaCheck<'_>>,
) -> Result<CheckedRecords, AppendError> {
    let checked = match info.origin {
        Origin::Client | Origin::Transaction(_) => check_client(records, info, config, schemas)?,
        Origin::Put => convert_put(records, config)?,
        Origin::Coordinator | Origin::Marker { .. } | Origin::Raft => check_internal(records)?,
    };

    let size = checked.bytes.len();
    let size_max = config.segment_bytes as usize;
    if !matches!(info.origin, Origin::Raft | Origin::Put) {
        check_sizes(&checked, config)?;
    }
    if size > size_max {
        return Err(AppendError::RecordListTooLarge { size, size_max });
    }
    Ok(checked)
}

fn check_sizes(checked: &CheckedRecords, config: &LogConfig) -> Result<(), AppendError> {
    let size_max = config.batch_bytes_max as usize;
    let largest = checked.batches.iter().map(|batch| batch.header.size_in_bytes()).max().unwrap_or(0);
    if largest > size_max {
        return Err(AppendError::MessageTooLarge { size: largest, size_max });
    }
    Ok(())
}

fn check_client(
    bytes: BytesMut,
    info: &AppendInfo,
    config: &LogConfig,
    mut schemas: Option<&mut SchemaCheck<'_>>,
) -> Result<CheckedRecords, AppendError> {
    // Check the size before decompression, as the client compressed the batch.
    // The recompressed batch is checked again later.
    let size_max = config.batch_bytes_max as usize;
    if bytes.len() > size_max {
        // A damaged batch gets the error for its damage, not for its size.
        verify(&bytes)?;
        return Err(AppendError::MessageTooLarge { size: bytes.len(), size_max });
    }

    let valid = validate_with_schemas(&bytes, &config.client_rules(), info.now_ms, schemas.as_deref_mut())?;
    if schemas.is_some_and(|check| !check.faults.is_empty()) {
        return Err(AppendError::UnknownSchema(bytes));
    }

    convert(bytes, &valid.header, valid.max_timestamp, config)
}

/// Keeps the timestamp also with `LogAppendTime`, because the clock can be behind the earlier records.
fn convert_put(bytes: BytesMut, config: &LogConfig) -> Result<CheckedRecords, AppendError> {
    let header = BatchHeader::parse(&bytes)?;
    convert(bytes, &header, header.max_timestamp, config)
}

/// Gives a valid batch the compression and the timestamp type of its topic.
fn convert(
    bytes: BytesMut,
    header: &BatchHeader,
    max_timestamp: i64,
    config: &LogConfig,
) -> Result<CheckedRecords, AppendError> {
    let mut bytes = recompress(bytes, header, config)?;
    set_max_timestamp(&mut bytes, config.timestamp_type, max_timestamp);
    let append_time = config.timestamp_type == TimestampType::LogAppendTime;
    let header = BatchHeader::parse(&bytes)?;
    Ok(CheckedRecords {
        batches: vec![CheckedBatch::of(header, &bytes)?],
        bytes,
        log_append_time_ms: if append_time { max_timestamp } else { -1 },
    })
}

/// Changes the compression of a batch if the topic requires another one.
fn recompress(batch: BytesMut, header: &BatchHeader, config: &LogConfig) -> Result<BytesMut, AppendError> {
    match config.compression {
        Some(wanted) if wanted.compression != header.compression()? => rebuild(&batch.freeze(), header, wanted),
        _ => Ok(batch),
    }
}

fn rebuild(batch: &Bytes, header: &BatchHeader, wanted: Compressor) -> Result<BytesMut, AppendError> {
    let mut builder = BatchBuilder::new(header.base_offset, wanted);
    if header.has_producer_id() {
        builder = builder.producer(header.producer_id, header.producer_epoch, header.base_sequence);
    }
    if header.is_transactional() {
        builder = builder.transactional();
    }

    for record in records(batch, *DECOMPRESSED_BYTES_MAX)? {
        let record = record?;
        builder.push(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
    }
    Ok(builder.build().into())
}

fn check_internal(bytes: BytesMut) -> Result<CheckedRecords, AppendError> {
    if bytes.is_empty() {
        return Err(BatchError::Short { needed: HEADER_BYTES, remaining: 0 }.into());
    }

    let mut batches = Vec::with_capacity(1);
    for batch in Batches::new(&bytes) {
        let (_, batch) = batch?;
        batches.push(CheckedBatch::of(verify(batch)?, batch)?);
    }
    Ok(CheckedRecords { bytes, batches, log_append_time_ms: -1 })
}

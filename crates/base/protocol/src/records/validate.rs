//! Validation of batches from clients.

use std::fmt;

use super::batch::verify;
use super::header::HEADER_BYTES;
use super::stream::{RecordFields, RecordStream};
use super::{BatchError, BatchHeader, NO_TIMESTAMP, RecordRefs, SchemaCheck, TimestampType};
use crate::ErrorCode;
use crate::compression::{Compression, check_for_java, decoder};

/// Maximum number of invalid records in a response. A batch could contain millions.
pub(super) const LISTED_MAX: usize = 100;
/// Maximum number of invalid records in an error message.
const SHOWN_MAX: usize = 3;

/// The topic settings that determine which records a client may send.
#[derive(Clone, Copy, Debug)]
pub struct ClientRules {
    /// Whether `cleanup.policy` contains `compact`, so that every record needs a key.
    pub compacted: bool,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: maximum age of a timestamp.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far a timestamp may be in the future.
    pub timestamp_after_max_ms: i64,
    /// Whether to check the records of compressed batches even if the topic is not compacted.
    /// Otherwise only their header is checked.
    pub open_compressed: bool,
    /// Maximum size of a decompressed batch in bytes, and of the decoded headers of a record.
    pub decompressed_bytes_max: usize,
}

/// The result of a successful validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidBatch {
    /// The header as sent by the client.
    pub header: BatchHeader,
    /// The max timestamp for [`set_max_timestamp`](super::set_max_timestamp): the maximum of the records, or the append
    /// time.
    pub max_timestamp: i64,
}

/// Why a record is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordFault {
    /// The record has no key, but the topic is compacted.
    NoKey,
    /// The timestamp is outside of the range that the topic allows.
    TimestampOutOfRange {
        /// The timestamp of the record in milliseconds.
        timestamp: i64,
        /// Earliest allowed timestamp.
        earliest: i64,
        /// Latest allowed timestamp.
        latest: i64,
    },
    /// The client set the timestamp type to log append time.
    LogAppendTime(RecordOutline),
    /// The offset is not one higher than the previous one.
    OffsetNotSequential(RecordOutline),
}

/// The fields of a record in an error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordOutline {
    /// Offset relative to the base offset of the batch.
    pub offset_delta: i32,
    /// Timestamp in milliseconds since 1970.
    pub timestamp: i64,
    /// Size of the key; 0 for null.
    pub key_bytes: usize,
    /// Size of the value; 0 for null.
    pub value_bytes: usize,
}

impl fmt::Display for RecordOutline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RecordOutline { offset_delta, timestamp, key_bytes, value_bytes } = self;
        write!(
            f,
            "DefaultRecord(offset={offset_delta}, timestamp={timestamp}, key={key_bytes} bytes, value={value_bytes} bytes)"
        )
    }
}

/// An invalid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// Index of the record in its batch, starting at 0; field `batch_index` of the Produce response.
    pub batch_index: i32,
    /// The reason.
    pub fault: RecordFault,
}

impl RecordError {
    /// Returns the error message for the Produce response, with Kafka's wording.
    pub fn message_for(&self, partition: &dyn fmt::Display) -> String {
        let index = self.batch_index;
        match self.fault {
            RecordFault::NoKey => {
                format!("Compacted topic cannot accept message without key in topic partition {partition}")
            }
            RecordFault::TimestampOutOfRange { timestamp, earliest, latest } => format!(
                "Timestamp {timestamp} of message with offset {index} is out of range. The timestamp should be within \
                 [{earliest}, {latest}]"
            ),
            RecordFault::LogAppendTime(record) => format!(
                "Invalid timestamp type in message {record}. Producer should not set timestamp type to LogAppendTime."
            ),
            RecordFault::OffsetNotSequential(record) => format!(
                "Inner record {record} inside the compressed record batch does not have incremental offsets, expected offset is \
                 {index} in topic partition {partition}."
            ),
        }
    }
}

/// The error for a rejected batch. The broker appends none of its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidRecords {
    /// The error code of the response.
    pub error: ErrorCode,
    /// The error message.
    pub message: String,
    /// The first hundred invalid records. Empty if the batch itself is invalid.
    pub record_errors: Vec<RecordError>,
}

impl InvalidRecords {
    fn batch(error: ErrorCode, message: impl Into<String>) -> InvalidRecords {
        InvalidRecords { error, message: message.into(), record_errors: Vec::new() }
    }

    fn records(record_errors: Vec<RecordError>, count: usize) -> InvalidRecords {
        let about_time =
            |fault| matches!(fault, RecordFault::TimestampOutOfRange { .. } | RecordFault::LogAppendTime(_));
        let (error, why) = if record_errors.iter().any(|record| about_time(record.fault)) {
            (ErrorCode::InvalidTimestamp, "invalid timestamp".to_owned())
        } else {
            (ErrorCode::InvalidRecord, format!("{count} record errors in total"))
        };
        let message = format!("One or more records have been rejected due to {why}");
        InvalidRecords { error, message, record_errors }
    }

    /// Returns the error message for the response, with Kafka's wording where Kafka has one.
    pub fn message_for(&self, partition: &dyn fmt::Display) -> String {
        let text = |error: &RecordError| {
            let RecordError { batch_index, .. } = error;
            format!("RecordError(batchIndex={batch_index}, message='{}')", error.message_for(partition))
        };
        match &self.record_errors[..] {
            [] => self.message.clone(),
            _ if self.error == ErrorCode::InvalidTimestamp => self.message.clone(),
            errors => {
                let first: Vec<String> = errors.iter().take(SHOWN_MAX).map(text).collect();
                format!("{}, and only showing the first three errors at most: [{}]", self.message, first.join(", "))
            }
        }
    }
}

impl From<BatchError> for InvalidRecords {
    fn from(error: BatchError) -> InvalidRecords {
        // The same error codes as in Apache Kafka.
        let code = match &error {
            BatchError::InvalidRecord(_)
            | BatchError::Misplaced
            | BatchError::InvalidCount { .. }
            | BatchError::TrailingBytes(_)
            | BatchError::Short { .. }
            | BatchError::UnsupportedMagic(0 | 1) => ErrorCode::InvalidRecord,
            BatchError::UnknownCompression(_) | BatchError::Compression(_) => ErrorCode::UnknownServerError,
            BatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
            BatchError::InvalidLength(_) | BatchError::UnsupportedMagic(_) | BatchError::CorruptCrc { .. } => {
                ErrorCode::CorruptMessage
            }
        };
        InvalidRecords::batch(code, error.to_string())
    }
}

/// Validates the records that a client sent for one partition: exactly one valid batch, whose records the topic
/// accepts.
///
/// It does not copy records, and streams compressed ones.
/// It checks the records of a compressed batch only if the rules require it.
///
/// # Errors
/// The error has the code for the Produce response, as in Apache Kafka. One invalid record rejects the whole batch.
/// - CORRUPT_MESSAGE for a wrong checksum or length, or an unknown format.
/// - INVALID_TIMESTAMP if a timestamp is out of range, or claims to be an append time.
/// - MESSAGE_TOO_LARGE beyond [`ClientRules::decompressed_bytes_max`].
/// - UNKNOWN_SERVER_ERROR if this crate or Kafka's Java clients cannot decompress the batch.
/// - INVALID_RECORD for all else, such as a missing key, a control batch, a second batch, or format 0 or 1.
pub fn validate_records(batch: &[u8], rules: &ClientRules, now_ms: i64) -> Result<ValidBatch, InvalidRecords> {
    validate_with_schemas(batch, rules, now_ms, None)
}

/// Like [`validate_records`], and checks the schema ids in the same pass.
///
/// # Errors
/// Those of [`validate_records`]. A wrong schema id is no error here: see [`SchemaCheck::faults`].
pub fn validate_with_schemas(
    batch: &[u8],
    rules: &ClientRules,
    now_ms: i64,
    mut schemas: Option<&mut SchemaCheck<'_>>,
) -> Result<ValidBatch, InvalidRecords> {
    let header = BatchHeader::parse(batch)?;
    if header.is_legacy() {
        return Err(BatchError::UnsupportedMagic(header.magic).into());
    }
    verify(batch)?;
    validate_header(&header)?;

    // A batch that Java cannot read would block every Java consumer of the partition.
    let compression = header.compression()?;
    check_for_java(compression, &batch[HEADER_BYTES..]).map_err(BatchError::from)?;

    let mut checks = RecordChecks::new(&header, rules, now_ms);
    match compression {
        Compression::None => {
            let records = RecordRefs::new(header.records_count, &batch[HEADER_BYTES..]);
            checks.check_all(records.map(|record| {
                let record = record?;
                if let Some(schemas) = &mut schemas {
                    schemas.check_record(&record);
                }
                Ok(RecordFields::of(&record))
            }))?;
        }
        _ if rules.compacted || rules.open_compressed || schemas.is_some() => {
            let decoder =
                decoder(compression, &batch[HEADER_BYTES..], rules.decompressed_bytes_max).map_err(BatchError::from)?;
            checks.check_all(RecordStream::new(header.records_count, decoder, schemas))?;
        }
        _ => checks.check_header_only(),
    }
    checks.finish()
}

/// Checks the batch header from a client: the base offset is 0, the record count matches the offsets, a batch with a
/// producer id has a sequence number, and it is not a control batch.
fn validate_header(header: &BatchHeader) -> Result<(), InvalidRecords> {
    let refuse = |message: &str| Err(InvalidRecords::batch(ErrorCode::InvalidRecord, message));
    if header.base_offset != 0 {
        return refuse("the base offset of a client's batch must be 0");
    }
    if header.records_count <= 0 || i64::from(header.records_count) != i64::from(header.last_offset_delta) + 1 {
        return refuse("the record count does not match the offsets");
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return refuse("a batch with a producer id needs a sequence number");
    }
    if header.is_control() {
        return refuse("clients must not write control records");
    }
    Ok(())
}

/// Checks the records of a batch and collects the invalid ones.
struct RecordChecks<'a> {
    header: &'a BatchHeader,
    rules: &'a ClientRules,
    now_ms: i64,
    max_timestamp: i64,
    faults: Vec<RecordError>,
    faults_count: usize,
}

impl<'a> RecordChecks<'a> {
    fn new(header: &'a BatchHeader, rules: &'a ClientRules, now_ms: i64) -> RecordChecks<'a> {
        RecordChecks { header, rules, now_ms, max_timestamp: NO_TIMESTAMP, faults: Vec::new(), faults_count: 0 }
    }

    fn check_all(&mut self, records: impl Iterator<Item = Result<RecordFields, BatchError>>) -> Result<(), BatchError> {
        for (index, record) in (0..).zip(records) {
            let record = record?;
            // An empty header has 2 bytes, but every reader of the record needs a whole `Header` for it.
            let max_bytes = self.rules.decompressed_bytes_max;
            if record.headers_count as usize > max_bytes / size_of::<super::Header>() {
                return Err(BatchError::TooLarge { max_bytes });
            }

            let timestamp = self.header.timestamp_at(record.timestamp_delta);
            self.max_timestamp = self.max_timestamp.max(timestamp);
            if let Some(fault) = self.fault(&record, index, timestamp) {
                self.add(index, fault);
            }
        }
        Ok(())
    }

    /// Only the first error of a record counts, as in Kafka.
    fn fault(&self, record: &RecordFields, index: i32, timestamp: i64) -> Option<RecordFault> {
        let outline = || RecordOutline {
            offset_delta: record.offset_delta,
            timestamp,
            key_bytes: record.key_bytes.unwrap_or(0),
            value_bytes: record.value_bytes.unwrap_or(0),
        };

        if record.offset_delta != index {
            return Some(RecordFault::OffsetNotSequential(outline()));
        }
        if self.rules.compacted && record.key_bytes.is_none() {
            return Some(RecordFault::NoKey);
        }
        self.timestamp_fault(timestamp, outline)
    }

    fn timestamp_fault(&self, timestamp: i64, record: impl FnOnce() -> RecordOutline) -> Option<RecordFault> {
        if self.rules.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
            let earliest = self.now_ms.saturating_sub(self.rules.timestamp_before_max_ms);
            let latest = self.now_ms.saturating_add(self.rules.timestamp_after_max_ms);
            if (earliest..=latest).contains(&timestamp) {
                return None;
            }
            return Some(RecordFault::TimestampOutOfRange { timestamp, earliest, latest });
        }

        if self.header.timestamp_type() == TimestampType::LogAppendTime {
            return Some(RecordFault::LogAppendTime(record()));
        }
        None
    }

    fn check_header_only(&mut self) {
        self.max_timestamp = self.header.max_timestamp;
        let timestamp = self.header.max_timestamp;
        let last =
            || RecordOutline { offset_delta: self.header.last_offset_delta, timestamp, key_bytes: 0, value_bytes: 0 };
        if let Some(fault) = self.timestamp_fault(timestamp, last) {
            self.add(0, fault);
        }
    }

    fn add(&mut self, batch_index: i32, fault: RecordFault) {
        self.faults_count += 1;
        if self.faults.len() < LISTED_MAX {
            self.faults.push(RecordError { batch_index, fault });
        }
    }

    fn finish(self) -> Result<ValidBatch, InvalidRecords> {
        if self.faults_count > 0 {
            return Err(InvalidRecords::records(self.faults, self.faults_count));
        }
        let max_timestamp = match self.rules.timestamp_type {
            TimestampType::CreateTime => self.max_timestamp,
            TimestampType::LogAppendTime => self.now_ms,
        };
        Ok(ValidBatch { header: *self.header, max_timestamp })
    }
}

//! Changes that a broker makes to a batch in place before it appends it.

use super::TimestampType;
use super::batch::checksum;
use super::header::{ATTRIBUTES_AT, CRC_AT, EPOCH_AT, LOG_APPEND_TIME, MAX_TIMESTAMP_AT};

/// Sets the base offset and the leader epoch. The checksum does not cover them.
///
/// # Panics
/// If the slice is shorter than a header. Call this only for verified batches.
pub fn set_base_offset_and_epoch(batch: &mut [u8], base_offset: i64, leader_epoch: i32) {
    batch[..8].copy_from_slice(&base_offset.to_be_bytes());
    batch[EPOCH_AT..EPOCH_AT + 4].copy_from_slice(&leader_epoch.to_be_bytes());
}

/// Sets the timestamp type and the maximum timestamp in milliseconds. Updates the checksum if one of them changes. The
/// slice must contain exactly one batch.
///
/// # Panics
/// If the slice is shorter than a header. Call this only for verified batches.
pub fn set_max_timestamp(batch: &mut [u8], timestamp_type: TimestampType, max_timestamp: i64) {
    let before = [batch[ATTRIBUTES_AT], batch[ATTRIBUTES_AT + 1]];
    let attributes = match timestamp_type {
        TimestampType::CreateTime => i16::from_be_bytes(before) & !LOG_APPEND_TIME,
        TimestampType::LogAppendTime => i16::from_be_bytes(before) | LOG_APPEND_TIME,
    };

    let timestamp = &mut batch[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8];
    if before == attributes.to_be_bytes() && timestamp == max_timestamp.to_be_bytes() {
        return;
    }

    timestamp.copy_from_slice(&max_timestamp.to_be_bytes());
    batch[ATTRIBUTES_AT..ATTRIBUTES_AT + 2].copy_from_slice(&attributes.to_be_bytes());
    let crc = checksum(batch);
    batch[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
}

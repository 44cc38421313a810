//! Records of `__consumer_offsets`. A key consists of a type and a message, a value of a version and a message. A
//! record without a value deletes the key.

use bytes::Bytes;

use crate::messages::{CoordinatorRecordKey, CoordinatorRecordValue};
use crate::{DecodeError, EncodeError, Reader, Writer};

/// All keys use version 0.
const KEY_VERSION: i16 = 0;

/// Encodes the key of a record.
///
/// # Errors
/// [`EncodeError::TooLong`] if a name in the key, such as the group id, has more than 32,767 bytes.
pub fn encode_key(key: &CoordinatorRecordKey) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(key.key());
    key.encode(&mut writer, KEY_VERSION)?;
    Ok(writer.into_bytes())
}

/// Encodes the value of a record.
///
/// # Errors
/// Those of [`Message::encode`](crate::Message::encode), above all [`EncodeError::FieldNotInVersion`] if `version` is
/// too old for a field that is set.
pub fn encode_value(value: &CoordinatorRecordValue, version: i16) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(version);
    value.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

/// Decodes the key of a record.
///
/// # Errors
/// [`DecodeError::UnknownKey`] for a type of a newer Kafka version: skip such a record.
/// Any other error means that the key is damaged.
pub fn decode_key(key: &Bytes) -> Result<CoordinatorRecordKey, DecodeError> {
    let mut reader = Reader::new(key.clone());
    let kind = reader.i16()?;
    CoordinatorRecordKey::decode(kind, &mut reader, KEY_VERSION)
}

/// Decodes the value for a key of this type ([`CoordinatorRecordKey::key`]).
///
/// # Errors
/// [`DecodeError::UnknownKey`] or [`DecodeError::UnsupportedVersion`] if this crate does not know the type or the
/// version. Any other error means that the value is damaged.
pub fn decode_value(kind: i16, value: &Bytes) -> Result<CoordinatorRecordValue, DecodeError> {
    let mut reader = Reader::new(value.clone());
    let version = reader.i16()?;
    CoordinatorRecordValue::decode(kind, &mut reader, version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{ConsumerGroupMemberMetadataValue, OffsetCommitKey, OffsetCommitValue};

    #[test]
    fn a_committed_offset_has_kafkas_format() {
        let key = OffsetCommitKey { group: "g".to_owned(), topic: "t".to_owned(), partition: 3 };
        let key = CoordinatorRecordKey::from(key);
        let encoded = encode_key(&key).unwrap();
        assert_eq!(&encoded[..], b"\0\x01\0\x01g\0\x01t\0\0\0\x03");
        assert_eq!(decode_key(&encoded), Ok(key));

        let value = CoordinatorRecordValue::from(OffsetCommitValue {
            offset: 5,
            leader_epoch: 2,
            metadata: "m".to_owned(),
            commit_timestamp: 9,
            ..OffsetCommitValue::default()
        });
        let encoded = encode_value(&value, 3).unwrap();
        assert_eq!(&encoded[..], b"\0\x03\0\0\0\0\0\0\0\x05\0\0\0\x02\0\x01m\0\0\0\0\0\0\0\x09");
        assert_eq!(decode_value(1, &encoded), Ok(value));
    }

    #[test]
    fn a_member_without_classic_metadata_has_kafkas_format() {
        let member = ConsumerGroupMemberMetadataValue { classic_member_metadata: None, ..Default::default() };
        let encoded = encode_value(&member.into(), 0).unwrap();
        assert_eq!(&encoded[encoded.len() - 4..], b"\x01\x00\x01\x00", "one tagged field: tag 0, one byte, null");
        let decoded = decode_value(5, &encoded).unwrap();
        let CoordinatorRecordValue::ConsumerGroupMemberMetadata(decoded) = decoded else { panic!("{decoded:?}") };
        assert_eq!(decoded.classic_member_metadata, None);
    }
}

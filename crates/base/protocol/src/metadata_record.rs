//! The frame of a record in `__cluster_metadata`: frame version, record type and record version as unsigned varints,
//! followed by the message.

use bytes::Bytes;

use crate::messages::MetadataRecord;
use crate::{DecodeError, EncodeError, Reader, Writer};

/// The only frame version.
const FRAME_VERSION: u32 = 1;

/// Encodes the value of a record in the metadata log.
///
/// # Errors
/// Those of [`Message::encode`](crate::Message::encode), above all [`EncodeError::FieldNotInVersion`] if `version` is
/// too old for a field that is set.
pub fn encode(record: &MetadataRecord, version: i16) -> Result<Bytes, EncodeError> {
    let unsigned = |number: i16| {
        u32::try_from(number).map_err(|_| EncodeError::UnsupportedVersion { name: record.name(), version })
    };

    let mut writer = Writer::new();
    writer.uvarint(FRAME_VERSION);
    writer.uvarint(unsigned(record.key())?);
    writer.uvarint(unsigned(version)?);
    record.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

/// Decodes the value of a record in the metadata log.
///
/// # Errors
/// - [`DecodeError::UnknownKey`] or [`DecodeError::UnsupportedVersion`] if this crate does not know the type, its
///   version or the frame.
/// - [`DecodeError::InvalidLength`] if bytes follow the message.
/// - Those of the [`Reader`] if the message is damaged.
pub fn decode(value: &Bytes) -> Result<MetadataRecord, DecodeError> {
    let mut reader = Reader::new(value.clone());
    let frame_version = reader.uvarint()?;
    if frame_version != FRAME_VERSION {
        let version = i16::try_from(frame_version).unwrap_or(i16::MAX);
        return Err(DecodeError::UnsupportedVersion { name: "the frame of metadata records", version });
    }

    let key = number(reader.uvarint()?)?;
    let version = number(reader.uvarint()?)?;
    let record = MetadataRecord::decode(key, &mut reader, version)?;
    match reader.remaining() {
        0 => Ok(record),
        left => Err(DecodeError::InvalidLength(left as i64)),
    }
}

fn number(value: u32) -> Result<i16, DecodeError> {
    i16::try_from(value).map_err(|_| DecodeError::InvalidVarint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{FeatureLevelRecord, NoOpRecord};

    #[test]
    fn a_record_has_kafkas_format() {
        let record = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 29 };
        let value = encode(&record.clone().into(), 0).unwrap();
        assert_eq!(&value[..], b"\x01\x0c\x00\x11metadata.version\x00\x1d\x00");
        assert_eq!(decode(&value), Ok(record.into()));
    }

    #[test]
    fn invalid_metadata_records_are_rejected() {
        let value = encode(&NoOpRecord {}.into(), 0).unwrap();
        for (bytes, why) in [
            (Bytes::from_static(b"\x02\x14\x00\x00"), "an unknown frame version"),
            (Bytes::from_static(b"\x01\x06\x00\x00"), "an unused record type"),
            (Bytes::from_static(b"\x01\x14\x01\x00"), "an unknown record version"),
            (Bytes::from([&value[..], b"\0"].concat()), "a trailing byte"),
            (value.slice(..value.len() - 1), "a missing byte"),
        ] {
            assert!(decode(&bytes).is_err(), "{why}");
        }
    }
}

//! Tests the codec for every version of every message and record, against bytes from an independent encoder.
#![allow(clippy::unwrap_used)]

use bytes::Bytes;

use crate::dispatch;
use crate::wire;
use crate::wire::Source;
use crate::wire::schema::Message;

/// Calls `test` for every message and version. Returns the number of calls.
fn for_each(mut test: impl FnMut(&str, &Message, i16)) -> usize {
    let mut pairs = 0;
    for (file, messages) in wire::tables() {
        for message in &messages {
            for version in message.versions.min..=message.versions.max {
                test(file, message, version);
                pairs += 1;
            }
        }
    }
    pairs
}

#[test]
fn the_tables_contain_all_messages_of_kafka_4_4() {
    let counts: Vec<(&str, usize)> = wire::tables().iter().map(|(file, messages)| (*file, messages.len())).collect();
    assert_eq!(counts[..2], [("messages", 203), ("metadata-records", 27)]);
}

#[test]
fn every_version_of_every_message_survives_decoding_and_encoding() {
    let mut source = Source(1);
    let pairs = for_each(|file, message, version| {
        for _ in 0..30 {
            let bytes = Bytes::from(wire::random(message, version, &mut source).bytes);
            let decoded = dispatch::decode(file, message, bytes.clone(), version)
                .unwrap_or_else(|error| panic!("{} v{version}: {error} in {bytes:?}", message.name));
            assert_eq!(decoded.remaining, 0, "{} v{version}", message.name);
            assert_eq!((decoded.encode)(version).as_ref(), Ok(&bytes), "{} v{version}", message.name);
        }
    });
    assert!(pairs > 600, "only {pairs} pairs of message and version");
}

#[test]
fn default_values_match_the_tables() {
    for_each(|file, message, version| {
        let bytes = Bytes::from(wire::default(message, version));
        let Ok(decoded) = dispatch::decode(file, message, bytes.clone(), version) else {
            panic!("{} v{version}: {bytes:?}", message.name)
        };
        assert_eq!((decoded.encode)(version).as_ref(), Ok(&bytes), "{} v{version}", message.name);
    });
}

#[test]
fn a_truncated_message_is_an_error() {
    let mut source = Source(2);
    for_each(|file, message, version| {
        let bytes = Bytes::from(wire::random(message, version, &mut source).bytes);
        for end in 0..bytes.len() {
            let cut = dispatch::decode(file, message, bytes.slice(..end), version);
            assert!(cut.is_err(), "{} v{version} is complete after {end} of {} bytes", message.name, bytes.len());
        }
    });
}

#[test]
fn unknown_tagged_fields_are_skipped() {
    for_each(|file, message, version| {
        let mut bytes = wire::default(message, version);
        if message.flexible_from.is_none_or(|from| version < from) {
            return;
        }
        assert_eq!(bytes.pop(), Some(0), "{} v{version} ends with its number of tagged fields", message.name);
        bytes.extend([1, 0xe7, 0x07, 2, 0xaa, 0xbb]);
        let decoded = dispatch::decode(file, message, bytes.into(), version).unwrap();
        assert_eq!(decoded.remaining, 0);
        assert_eq!((decoded.encode)(version).unwrap(), wire::default(message, version));
    });
}

#[test]
fn unsupported_versions_are_rejected_by_decoder_and_encoder() {
    for_each(|file, message, version| {
        let bytes = Bytes::from(wire::default(message, version));
        for wrong in [message.versions.min - 1, message.versions.max + 1, i16::MIN, i16::MAX] {
            assert!(dispatch::decode(file, message, bytes.clone(), wrong).is_err(), "{} v{wrong}", message.name);
            let decoded = dispatch::decode(file, message, bytes.clone(), version).unwrap();
            assert!((decoded.encode)(wrong).is_err(), "{} v{wrong}", message.name);
        }
    });
}

#[test]
fn a_field_that_is_nullable_in_every_version_is_null_by_default() {
    use protocol::messages::{MetadataRequest, create_partitions_request, elect_leaders_response};
    assert_eq!(create_partitions_request::CreatePartitionsTopic::default().assignments, None);
    assert_eq!(elect_leaders_response::PartitionResult::default().error_message, None);
    // In version 0 these are not nullable.
    assert_eq!(MetadataRequest::default().topics, Some(Vec::new()));
}

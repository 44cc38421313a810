//! Compares the codec with the crate `kafka-protocol`, for the versions that it supports.
#![allow(clippy::unwrap_used)]

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};

use crate::dispatch;
use crate::wire;
use crate::wire::Source;
use crate::wire::schema::{Kind, Message};

/// Decodes and encodes the bytes with the other crate. `None` if it does not support the version.
fn transcoded(message: &Message, bytes: &Bytes, version: i16) -> Option<Result<Bytes, String>> {
    let key = ApiKey::try_from(message.key?).ok()?;
    let range = key.valid_versions();
    if !(range.min..=range.max).contains(&version) {
        return None;
    }
    let mut input = bytes.clone();
    let mut output = BytesMut::new();
    let result = match message.kind {
        Kind::Request => {
            RequestKind::decode(key, &mut input, version).and_then(|request| request.encode(&mut output, version))
        }
        Kind::Response => {
            ResponseKind::decode(key, &mut input, version).and_then(|response| response.encode(&mut output, version))
        }
        _ => return None,
    };
    match result.map_err(|error| format!("{error:#}")) {
        // Its API key table contains versions that its messages do not support.
        Err(error) if error.contains("version not supported by this message type") => None,
        result => Some(result.map(|()| output.freeze())),
    }
}

#[test]
fn the_crate_kafka_protocol_encodes_the_same_bytes() {
    let mut source = Source(3);
    let mut compared = 0;
    let mut unknown = 0;
    for message in &wire::tables()[0].1 {
        for version in message.versions.min..=message.versions.max {
            for _ in 0..10 {
                let bytes = Bytes::from(wire::random(message, version, &mut source).bytes);
                let encoded = dispatch::decode("messages", message, bytes.clone(), version).unwrap();
                let encoded = (encoded.encode)(version).unwrap();
                match transcoded(message, &encoded, version) {
                    Some(other) => {
                        assert_eq!(other.as_ref(), Ok(&bytes), "{} v{version}", message.name);
                        compared += 1;
                    }
                    None => unknown += 1,
                }
            }
        }
    }
    println!("{compared} messages compared, {unknown} with versions that the crate does not support");
    assert!(compared > 4000, "only {compared} messages were compared");
}

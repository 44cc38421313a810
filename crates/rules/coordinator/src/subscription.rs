//! The subscriptions and assignments that classic consumers embed in their requests.

use bytes::Bytes;
use protocol::messages::ConsumerProtocolAssignment;
use protocol::{Message, Reader, Writer};

/// The newest known version. Later versions only append fields.
const VERSION_MAX: i16 = 3;

/// Decodes a subscription or an assignment, or returns `None` if the bytes are invalid.
pub(crate) fn decode_embedded<M: Message>(bytes: &Bytes) -> Option<M> {
    let mut reader = Reader::new(bytes.clone());
    let version = reader.i16().ok()?;
    M::decode(&mut reader, version.min(VERSION_MAX)).ok()
}

/// Encodes an assignment in the version of the member's subscription.
pub(crate) fn encode_assignment(assignment: &ConsumerProtocolAssignment, subscription: &[u8]) -> Bytes {
    let version = subscription.first_chunk().map_or(0, |bytes| i16::from_be_bytes(*bytes).clamp(0, VERSION_MAX));
    let mut writer = Writer::new();
    writer.i16(version);
    assignment.encode(&mut writer, version).expect("the version is valid, and topic names are short");
    writer.into_bytes()
}

/// Returns the topics of a subscription (ConsumerProtocolSubscription), or `None` if the bytes are invalid. Later
/// versions only append fields to version 0.
pub(crate) fn subscribed_topics(metadata: Bytes) -> Option<Vec<String>> {
    let mut reader = Reader::new(metadata);
    let version = reader.i16().ok()?;
    let count = reader.i32().ok()?;
    if version < 0 || count < 0 {
        return None;
    }
    (0..count).map(|_| reader.string(false).ok()).collect()
}

/// Returns the number of topics that a subscription announces, without decoding them.
pub(crate) fn topic_count(metadata: &[u8]) -> Option<usize> {
    usize::try_from(i32::from_be_bytes(*metadata.get(size_of::<i16>()..)?.first_chunk()?)).ok()
}

/// Returns the partitions of an assignment (ConsumerProtocolAssignment) by topic, or `None` if the bytes are invalid.
pub(crate) fn assigned_partitions(assignment: Bytes) -> Option<Vec<(String, Vec<i32>)>> {
    let mut reader = Reader::new(assignment);
    let _version = reader.i16().ok()?;
    let count = reader.i32().ok()?;
    (0..count).map(|_| Some((reader.string(false).ok()?, reader.array(false).ok()?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_has_partitions_by_topic() {
        let assignment = Bytes::from_static(b"\0\x03\0\0\0\x01\0\x01a\0\0\0\x02\0\0\0\x07\0\0\0\x09\xff\xff\xff\xff");
        assert_eq!(assigned_partitions(assignment.clone()), Some(vec![("a".to_owned(), vec![7, 9])]));
        assert_eq!(assigned_partitions(assignment.slice(..18)), None);
    }

    #[test]
    fn topics_are_parsed_in_every_version() {
        let metadata = Bytes::from_static(b"\0\x01\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff\0\0\0\0");
        assert_eq!(subscribed_topics(metadata), Some(vec!["a".to_owned(), "bc".to_owned()]));
    }

    #[test]
    fn bytes_of_another_protocol_are_invalid() {
        assert_eq!(subscribed_topics(Bytes::new()), None);
        assert_eq!(subscribed_topics(Bytes::from_static(b"\0\0\x7f\xff\xff\xff\0\x01a")), None);
        assert_eq!(subscribed_topics(Bytes::from_static(b"\xff\xff\0\0\0\0")), None);
    }
}

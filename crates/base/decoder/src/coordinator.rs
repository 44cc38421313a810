//! Decodes records of the topics in which coordinators store their state.

use bytes::Bytes;
use protocol::Reader;

use super::json::{Opaque, content};
use super::schema::{Message, Table};

/// The coordinator that wrote a record. The record types of different coordinators have the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coordinator {
    /// `__consumer_offsets`
    Group,
    /// `__transaction_state`
    Transaction,
    /// `__share_group_state`
    Share,
}

/// The format of the data that members of a group exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Members {
    /// Bytes in base64.
    AsBytes,
    /// The decoded data of the consumer protocol.
    AsConsumers,
}

/// A decoded record: the type of its key, and the key and value as JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorRecord {
    /// The type of the record, from the start of its key.
    pub kind: i16,
    /// The content of the key.
    pub key: String,
    /// The version and the content of the value. `None` deletes the key.
    pub value: Option<(i16, String)>,
}

/// The reason why a record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// The type is unknown: the record is from a newer release or another topic.
    UnknownType(i16),
    /// The bytes are invalid, for this reason.
    Malformed(String),
}

impl Coordinator {
    fn table(self) -> Table {
        match self {
            Coordinator::Group => Table::Groups,
            Coordinator::Transaction => Table::Transactions,
            Coordinator::Share => Table::Shares,
        }
    }

    /// Decodes a record. The key starts with its type, the value with its version.
    ///
    /// # Errors
    /// The message of Kafka's tools.
    pub fn record(self, key: &Bytes, value: Option<&Bytes>, members: Members) -> Result<CoordinatorRecord, Unreadable> {
        let (kind, mut reader) = numbered(key, "key")?;
        let unknown = || Unreadable::UnknownType(kind);
        let message = self.table().message("coordinator-key", kind).ok_or_else(unknown)?;
        let key = decode(&mut reader, message, (kind, 0), "key", Opaque::AsBase64)?;
        let Some(value) = value else { return Ok(CoordinatorRecord { kind, key, value: None }) };

        let message = self.table().message("coordinator-value", kind).ok_or_else(unknown)?;
        let (version, mut reader) = numbered(value, "value")?;
        if !message.versions.contains(version) {
            let reason = format!("Found an unknown record version {version} for {kind} type");
            return Err(Unreadable::Malformed(reason));
        }

        let opaque = match members {
            Members::AsConsumers if is_of_consumers(message, version, &reader) => Opaque::AsConsumers,
            _ => Opaque::AsBase64,
        };
        let value = decode(&mut reader, message, (version, version), "value", opaque)?;
        let value = if self == Coordinator::Transaction { with_state_name(&value) } else { value };
        Ok(CoordinatorRecord { kind, key, value: Some((version, value)) })
    }
}

/// Replaces the number of a transaction's state with its name. An unknown number becomes a string.
fn with_state_name(json: &str) -> String {
    const STATES: [&str; 8] = [
        "Empty",
        "Ongoing",
        "PrepareCommit",
        "PrepareAbort",
        "CompleteCommit",
        "CompleteAbort",
        "Dead",
        "PrepareEpochFence",
    ];
    const FIELD: &str = r#""transactionStatus":"#;
    // Only numbers precede this field.
    let Some((before, after)) = json.split_once(FIELD) else { return json.to_owned() };
    let Some((number, rest)) = after.split_once(',') else { return json.to_owned() };
    let name = number.parse().ok().and_then(|index: usize| STATES.get(index)).copied().unwrap_or(number);
    format!(r#"{before}{FIELD}"{name}",{rest}"#)
}

fn numbered(bytes: &Bytes, part: &str) -> Result<(i16, Reader), Unreadable> {
    let mut reader = Reader::new(bytes.clone());
    let number = reader.i16();
    let number = number.map_err(|_| Unreadable::Malformed(format!("Could not read version from {part}'s buffer.")))?;
    Ok((number, reader))
}

/// Returns whether a value belongs to a consumer group: it starts with the protocol type of the members.
fn is_of_consumers(message: &Message, version: i16, reader: &Reader) -> bool {
    let front = reader.peek(reader.remaining());
    let kind = front.and_then(|mut front| front.string(message.flexible.contains(version)));
    message.name == "GroupMetadataValue" && kind.is_ok_and(|kind| kind == "consumer")
}

/// Decodes a message. `number` appears in the error message: the type of a key, or the version of a value.
fn decode(
    reader: &mut Reader,
    message: &Message,
    (number, version): (i16, i16),
    part: &str,
    opaque: Opaque,
) -> Result<String, Unreadable> {
    content(reader, message, version, opaque).map_err(|reason| {
        Unreadable::Malformed(format!(
            "Could not read record with version {number} from {part}'s buffer due to: {reason}."
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OFFSET_KEY: &[u8] = b"\0\x01\0\x02gg\0\x02dd\0\0\0\0";

    fn record(of: Coordinator, key: &[u8], value: Option<&[u8]>) -> Result<CoordinatorRecord, Unreadable> {
        let value = value.map(Bytes::copy_from_slice);
        of.record(&Bytes::copy_from_slice(key), value.as_ref(), Members::AsBytes)
    }

    fn malformed(of: Coordinator, key: &[u8], value: Option<&[u8]>) -> String {
        match record(of, key, value) {
            Err(Unreadable::Malformed(reason)) => reason,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_committed_offset_has_the_fields_of_its_version() {
        let decoded = |value: &[u8]| record(Coordinator::Group, OFFSET_KEY, Some(value)).unwrap();
        let third = decoded(b"\0\x03\0\0\0\0\0\0\0\x05\xff\xff\xff\xff\0\0\0\0\0\0\0\0\0\x07");
        assert_eq!(third.kind, 1);
        assert_eq!(third.key, r#"{"group":"gg","topic":"dd","partition":0}"#);
        let fields = r#"{"offset":5,"leaderEpoch":-1,"metadata":"","commitTimestamp":7}"#;
        assert_eq!(third.value, Some((3, fields.to_owned())));
        let first = decoded(b"\0\x01\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x09");
        let fields = r#"{"offset":5,"metadata":"","commitTimestamp":7,"expireTimestamp":9}"#;
        assert_eq!(first.value, Some((1, fields.to_owned())));
    }

    #[test]
    fn keys_with_the_same_number_differ_by_their_coordinator() {
        let decoded = |of, key| record(of, key, None).unwrap();
        let transaction = decoded(Coordinator::Transaction, b"\0\0\0\x02tx");
        assert_eq!((transaction.key.as_str(), transaction.value), (r#"{"transactionalId":"tx"}"#, None));
        let share = decoded(Coordinator::Share, b"\0\x01\0\x01g\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x02");
        assert_eq!(share.key, r#"{"groupId":"g","topicId":"AAAAAAAAAAAAAAAAAAAAAA","partition":2}"#);
        let legacy = decoded(Coordinator::Group, b"\0\0\0\x01g\0\x01t\0\0\0\x02");
        assert_eq!((legacy.kind, legacy.key.as_str()), (0, r#"{"group":"g","topic":"t","partition":2}"#));
    }

    #[test]
    fn invalid_records_have_the_messages_of_apache_kafka() {
        let unknown = record(Coordinator::Transaction, b"\0\x63", None);
        assert_eq!(unknown, Err(Unreadable::UnknownType(99)));
        let of = Coordinator::Group;
        assert_eq!(malformed(of, b"k", None), "Could not read version from key's buffer.");
        let short = malformed(of, b"\0\x01\0\x09g", None);
        assert!(short.starts_with("Could not read record with version 1 from key's buffer due to: "));
        assert_eq!(malformed(of, OFFSET_KEY, Some(b"")), "Could not read version from value's buffer.");
        let reason = malformed(of, OFFSET_KEY, Some(b"\0\x63"));
        assert_eq!(reason, "Found an unknown record version 99 for 1 type");
        let reason = malformed(of, OFFSET_KEY, Some(b"\0\x03\0"));
        assert!(reason.starts_with("Could not read record with version 3 from value's buffer due to: "));
    }

    #[test]
    fn the_state_of_a_transaction_is_printed_by_name() {
        let named = |status: &str| with_state_name(&format!(r#"{{"transactionStatus":{status},"x":1}}"#));
        assert_eq!(named("2"), r#"{"transactionStatus":"PrepareCommit","x":1}"#);
        assert_eq!(named("7"), r#"{"transactionStatus":"PrepareEpochFence","x":1}"#);
        assert_eq!(named("-8"), r#"{"transactionStatus":"-8","x":1}"#);
        assert_eq!(with_state_name(r#"{"value":null}"#), r#"{"value":null}"#);
    }
}

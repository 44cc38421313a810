//! The place where the next page of messages starts, as text for an address (pure).

use std::collections::BTreeMap;

use data_encoding::BASE64URL_NOPAD;
use protocol::Uuid;

/// The HTTP listener accepts 16 kB of address and headers, and a browser repeats the last address in `Referer`.
const LENGTH_MAX: usize = 6000;

/// A boundary in each partition. A backward scan continues below it, a forward scan at it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cursor {
    /// The boundary of each partition. It is exact, whatever the timestamps are.
    Offsets(BTreeMap<i32, i64>),
    /// The next message in the order of time, partition and offset.
    /// It is exact if the timestamps of each partition ascend.
    Message { timestamp: i64, partition: i32, offset: i64 },
}

impl Cursor {
    /// Returns the text of the cursor, or `None` if it is too long for an address.
    /// The text names the topic by a part of its id.
    pub fn encode(&self, topic: Uuid) -> Option<String> {
        let mut bytes = topic.0[..4].to_vec();
        match self {
            Cursor::Offsets(offsets) => {
                put(&mut bytes, 0);
                let mut previous = (0_i32, 0);
                for (partition, offset) in offsets {
                    put(&mut bytes, i64::from(*partition) - i64::from(previous.0));
                    put(&mut bytes, offset.wrapping_sub(previous.1));
                    previous = (*partition, *offset);
                }
            }
            Cursor::Message { timestamp, partition, offset } => {
                for number in [1, *timestamp, i64::from(*partition), *offset] {
                    put(&mut bytes, number);
                }
            }
        }

        Some(BASE64URL_NOPAD.encode(&bytes)).filter(|text| text.len() <= LENGTH_MAX)
    }

    /// Returns `None` for a damaged text, and for the cursor of another topic, also an earlier topic with the same
    /// name.
    pub fn decode(text: &str, topic: Uuid) -> Option<Cursor> {
        let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
        let mut rest = bytes.strip_prefix(&topic.0[..4])?;

        let mut numbers = Vec::new();
        while !rest.is_empty() {
            numbers.push(take(&mut rest)?);
        }

        match numbers[..] {
            [0, ref pairs @ ..] => offsets(pairs).map(Cursor::Offsets),
            [1, timestamp, partition, offset] => {
                Some(Cursor::Message { timestamp, partition: partition.try_into().ok()?, offset })
            }
            _ => None,
        }
    }
}

fn offsets(differences: &[i64]) -> Option<BTreeMap<i32, i64>> {
    let (pairs, []) = differences.as_chunks::<2>() else { return None };

    let mut offsets = BTreeMap::new();
    let mut partition = 0_i32;
    let mut offset = 0_i64;
    for [partition_step, offset_step] in pairs {
        partition = partition.checked_add((*partition_step).try_into().ok()?)?;
        offset = offset.wrapping_add(*offset_step);
        offsets.insert(partition, offset);
    }
    Some(offsets)
}

/// Appends a zigzag varint.
fn put(bytes: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}

fn take(bytes: &mut &[u8]) -> Option<i64> {
    let last = bytes.iter().take(10).position(|byte| *byte < 0x80)?;
    let zigzag = bytes.split_off(..=last)?.iter().rev().fold(0, |number, byte| (number << 7) | u64::from(byte & 0x7f));
    Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Uuid = Uuid([7; 16]);

    #[test]
    fn a_cursor_survives_its_text_and_belongs_to_one_topic() {
        let offsets = Cursor::Offsets([(0, i64::MAX), (1, 0), (900, 73_543_897)].into());
        for cursor in [offsets, Cursor::Message { timestamp: i64::MIN, partition: 3, offset: 9 }] {
            let text = cursor.encode(TOPIC).unwrap();
            assert_eq!(Cursor::decode(&text, TOPIC), Some(cursor));
            assert_eq!(Cursor::decode(&text, Uuid([8; 16])), None);
            assert_eq!(Cursor::decode(&format!("{text}____________________"), TOPIC), None);
        }
    }

    #[test]
    fn the_offsets_of_a_thousand_partitions_fit_into_an_address() {
        let cursor = |count| Cursor::Offsets((0..count).map(|n| (n, 3_000_000 + i64::from(n % 2) * 900_000)).collect());
        assert!(cursor(1000).encode(TOPIC).is_some());
        assert!(cursor(10_000).encode(TOPIC).is_none());
    }
}

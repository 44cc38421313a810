//! Partitioners that are compatible with Kafka's producer and librdkafka.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::str::FromStr;

/// Kafka's variant of the 32-bit MurmurHash2, which its default partitioner uses for keys.
pub fn murmur2(data: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    let mut hash = SEED ^ data.len() as u32;

    let (words, tail) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k = (k ^ (k >> 24)).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ k;
    }
    if !tail.is_empty() {
        let rest = tail.iter().rev().fold(0, |rest, byte| (rest << 8) | u32::from(*byte));
        hash = (hash ^ rest).wrapping_mul(M);
    }

    hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    (hash ^ (hash >> 15)) as i32
}

/// Returns the partition for a key. `partitions` must be at least 1.
pub fn partition_for_key(key: &[u8], partitions: i32) -> i32 {
    (murmur2(key) & i32::MAX) % partitions.max(1)
}

/// How a producer chooses the partition of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioner {
    /// By the MurmurHash2 of the key, like Kafka's producer. Records without a key use [`Sticky`].
    #[default]
    Murmur2,
    /// By the CRC-32 of the key, like librdkafka. Records without a key use [`Sticky`].
    Crc32,
    /// Each record goes to the next partition.
    RoundRobin,
    /// All records go to this partition.
    Fixed(i32),
}

impl FromStr for Partitioner {
    type Err = String;

    fn from_str(text: &str) -> Result<Partitioner, String> {
        match text {
            "murmur2" => Ok(Partitioner::Murmur2),
            "crc32" => Ok(Partitioner::Crc32),
            "round-robin" => Ok(Partitioner::RoundRobin),
            number => match number.parse() {
                Ok(number) if number >= 0 => Ok(Partitioner::Fixed(number)),
                _ => Err("not murmur2, crc32, round-robin or the number of a partition".to_owned()),
            },
        }
    }
}

impl Partitioner {
    /// Returns the partition if the key or the setting determines it. `partitions` must be at least 1.
    pub(crate) fn partition(self, key: Option<&[u8]>, partitions: i32) -> Option<i32> {
        match (self, key) {
            (Partitioner::Fixed(partition), _) => Some(partition),
            (Partitioner::Murmur2, Some(key)) => Some(partition_for_key(key, partitions)),
            // librdkafka treats an empty key like no key.
            (Partitioner::Crc32, Some(key)) if !key.is_empty() => {
                Some((crc32fast::hash(key) % partitions.max(1) as u32) as i32)
            }
            _ => None,
        }
    }
}

/// Chooses partitions for records without a key: one partition until it has received a full batch, then the next
/// (KIP-794).
#[derive(Clone, Copy, Debug)]
pub struct Sticky {
    turn: u32,
    bytes: usize,
}

impl Sticky {
    /// Starts with a given partition.
    pub fn starting_at(turn: u32) -> Sticky {
        Sticky { turn, bytes: 0 }
    }

    /// Starts with a random partition, so that producers with few records do not all use the same one.
    pub fn starting_anywhere() -> Sticky {
        Sticky::starting_at(RandomState::new().build_hasher().finish() as u32)
    }

    /// Returns the current partition.
    pub fn partition(&self, partitions: i32) -> i32 {
        (self.turn % partitions.max(1) as u32) as i32
    }

    /// Advances to the next partition that has a leader, if there is any.
    pub(crate) fn skip(&mut self, offline: &BTreeSet<i32>, partitions: i32) {
        // If all partitions are offline, the search would never end.
        if offline.len() >= partitions as usize {
            return;
        }

        while offline.contains(&self.partition(partitions)) {
            *self = Sticky::starting_at(self.turn.wrapping_add(1));
        }
    }

    /// Counts the bytes for the current partition. After `batch_bytes` the next partition follows.
    pub fn count(&mut self, bytes: usize, batch_bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes >= batch_bytes {
            *self = Sticky::starting_at(self.turn.wrapping_add(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn a_key_hashes_as_in_apache_kafka() {
        // From org.apache.kafka.common.utils.Utils.murmur2 of kafka-clients 4.3.1.
        for (key, hash) in [
            ("", 275_646_681),
            ("a", -1_563_381_124),
            ("ab", 316_155_434),
            ("abc", 479_470_107),
            ("abcd", -1_323_649_548),
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("UA", -624_396_550),
            ("B6", -1_613_069_864),
            ("한울", 1_738_249_730),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn the_sign_bit_of_a_hash_is_cleared() {
        assert_eq!(partition_for_key(b"UA", 6), 4);
        assert_eq!(partition_for_key(b"B6", 6), 0);
        assert_eq!(partition_for_key(b"abcd", 6), 2);
        assert_eq!(partition_for_key(b"abcd", 1), 0);
    }

    #[test]
    fn records_without_a_key_change_partition_after_each_batch() {
        let mut sticky = Sticky::starting_at(1);
        let mut partitions = Vec::new();
        for bytes in [60, 39, 1, 200, 5] {
            partitions.push(sticky.partition(3));
            sticky.count(bytes, 100);
        }
        assert_eq!(partitions, [1, 1, 1, 2, 0]);
        assert_eq!(Sticky::starting_at(u32::MAX).partition(3), 0);
    }

    #[test]
    fn a_key_has_the_same_partition_as_with_librdkafka() {
        // From zlib's crc32, which librdkafka uses: 0xe8b7be43, 0x352441c2, 0x9ef61f95.
        for (key, partition) in [("a", 0xe8b7_be43u32 % 7), ("abc", 0x3524_41c2 % 7), ("foobar", 0x9ef6_1f95 % 7)] {
            assert_eq!(Partitioner::Crc32.partition(Some(key.as_bytes()), 7), Some(partition as i32), "{key}");
        }
        assert_eq!(Partitioner::Crc32.partition(Some(b""), 7), None);
        assert_eq!(Partitioner::Murmur2.partition(Some(b"UA"), 6), Some(4));
        assert_eq!(Partitioner::RoundRobin.partition(Some(b"UA"), 6), None);
        assert_eq!(Partitioner::Fixed(3).partition(None, 6), Some(3));
    }

    #[test]
    fn producers_start_at_different_partitions() {
        let starts: HashSet<i32> = (0..100).map(|_| Sticky::starting_anywhere().partition(1_000)).collect();
        assert!(starts.len() > 1);
    }
}

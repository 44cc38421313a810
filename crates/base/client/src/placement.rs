//! Chooses the partition of a record that a person writes by hand (pure).
//!
//! Clients hash keys differently, and a topic does not record its partitioner. So the topic's records are the evidence.

use std::collections::BTreeMap;

use protocol::messages::GetValueResponse;

use crate::{Partitioner, partition_for_key};

/// What some records of a topic say about the partition of one key.
#[derive(Clone, Debug)]
pub struct KeySample {
    partitions: i32,
    /// The timestamp of the key's last record in each partition, and whether that record has a value.
    found: BTreeMap<i32, (i64, bool)>,
    /// The other records that murmur2 would send elsewhere.
    murmur2_misses: u64,
    /// The same for CRC-32.
    crc32_misses: u64,
}

/// A partition, and the evidence for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Placement {
    /// The key has a record.
    Found {
        /// The partition of its newest record.
        partition: i32,
        /// The other partitions that can contradict this record, ascending. They need a warning.
        conflicts: Vec<i32>,
    },
    /// A partitioner that explains all other keys chooses this partition.
    Inferred(i32),
    /// The topic's producers can choose another partition, so this needs a warning.
    Guessed(i32),
}

impl Placement {
    /// Returns the partition for the record.
    pub fn partition(&self) -> i32 {
        let (Placement::Found { partition, .. } | Placement::Inferred(partition) | Placement::Guessed(partition)) =
            self;
        *partition
    }
}

impl KeySample {
    /// Starts without records, for a topic with this number of partitions.
    pub fn new(partitions: i32) -> KeySample {
        KeySample { partitions, found: BTreeMap::new(), murmur2_misses: 0, crc32_misses: 0 }
    }

    /// Notes a record of the key itself. Add the records of a partition in the order of their offsets.
    pub fn add_own(&mut self, partition: i32, timestamp_ms: i64, has_value: bool) {
        self.found.insert(partition, (timestamp_ms, has_value));
    }

    /// Notes a record of another key, with the key's bytes in the log.
    pub fn add_other(&mut self, partition: i32, key: &[u8]) {
        let misses = |by: Partitioner| by.partition(Some(key), self.partitions).is_some_and(|it| it != partition);
        self.murmur2_misses += u64::from(misses(Partitioner::Murmur2));
        self.crc32_misses += u64::from(misses(Partitioner::Crc32));
    }

    /// Whether CRC-32 explains the partitions of all other keys, and murmur2 does not.
    pub fn proves_crc32(&self) -> bool {
        self.crc32_misses == 0 && self.murmur2_misses > 0
    }

    /// Chooses the partition for the encoded `key`. `is_complete` says that no record outside the sample has this key.
    pub fn place(&self, key: &[u8], is_complete: bool) -> Placement {
        // As in a lookup, the later timestamp wins, and then the higher partition.
        let newest = self.found.iter().map(|(at, (time, has_value))| (*time, *at, *has_value)).max();
        if let Some((_, partition, is_live)) = newest {
            // Another partition contradicts this record, unless both have a tombstone.
            let others =
                self.found.iter().filter(|(other, (_, has_value))| **other != partition && (is_live || *has_value));
            return Placement::Found { partition, conflicts: others.map(|(other, _)| *other).collect() };
        }

        let murmur2 = partition_for_key(key, self.partitions);
        let crc32 = Partitioner::Crc32.partition(Some(key), self.partitions).unwrap_or(murmur2);
        let partition = if self.crc32_misses < self.murmur2_misses { crc32 } else { murmur2 };

        // If both partitioners explain the sample, it does not tell which of them the producers use. That is harmless
        // if the key certainly has no record, or if there is no other partition.
        let is_explained = match (self.murmur2_misses, self.crc32_misses) {
            (0, 0) => is_complete || self.partitions == 1,
            (0, _) | (_, 0) => true,
            _ => false,
        };
        if is_explained { Placement::Inferred(partition) } else { Placement::Guessed(partition) }
    }
}

/// Returns the earliest timestamp with which a record replaces a lookup's answer, in any partition. The later timestamp
/// wins, and the clock of the key's last producer can be ahead.
pub fn outranking_timestamp(answer: &GetValueResponse) -> i64 {
    answer.record.as_ref().map_or(0, |record| record.timestamp.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of six partitions, murmur2 chooses 1 for this key, and CRC-32 chooses 4.
    const KEY: &[u8] = b"sku-1";

    fn written_by(partitioner: Partitioner) -> KeySample {
        let mut sample = KeySample::new(6);
        for key in 0..20_u8 {
            sample.add_other(partitioner.partition(Some(&[key]), 6).expect("the record has a key"), &[key]);
        }
        sample
    }

    #[test]
    fn a_new_key_follows_the_partitioner_of_the_other_keys() {
        assert_eq!(written_by(Partitioner::Murmur2).place(KEY, false), Placement::Inferred(1));
        assert_eq!(written_by(Partitioner::Crc32).place(KEY, false), Placement::Inferred(4));
    }

    #[test]
    fn a_record_that_the_best_partitioner_does_not_explain_leaves_a_guess() {
        let mut sample = written_by(Partitioner::Crc32);
        sample.add_other(0, KEY);
        assert_eq!(sample.place(KEY, true), Placement::Guessed(4));
    }

    #[test]
    fn an_empty_sample_is_evidence_only_for_an_empty_topic_or_a_single_partition() {
        assert_eq!(KeySample::new(6).place(KEY, false), Placement::Guessed(1));
        assert_eq!(KeySample::new(6).place(KEY, true), Placement::Inferred(1));
        assert_eq!(KeySample::new(1).place(KEY, false), Placement::Inferred(0));
    }

    #[test]
    fn the_newest_record_of_the_key_decides_even_if_it_is_a_tombstone() {
        let mut sample = written_by(Partitioner::Murmur2);
        for (partition, timestamp_ms, has_value) in [(5, 99, true), (5, 1, false), (0, 7, true), (2, 7, false)] {
            sample.add_own(partition, timestamp_ms, has_value);
        }
        assert_eq!(sample.place(KEY, false), Placement::Found { partition: 2, conflicts: vec![0] });
    }
}

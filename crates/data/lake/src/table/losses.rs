//! The records that a table has, and that their log has lost. Newer records can have the same offsets.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Loss {
    offsets: Range<i64>,
    timestamp_max: i64,
}

/// The bounds of the lost records of each partition.
/// They can include other records, because rows have no leader epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses(BTreeMap<i32, Loss>);

impl Losses {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, partition: i32, offsets: Range<i64>, timestamp_max: i64) {
        let loss = self.0.entry(partition).or_insert(Loss { offsets: offsets.clone(), timestamp_max });
        loss.offsets = loss.offsets.start.min(offsets.start)..loss.offsets.end.max(offsets.end);
        loss.timestamp_max = loss.timestamp_max.max(timestamp_max);
    }

    pub fn partitions(&self) -> impl Iterator<Item = &i32> {
        self.0.keys()
    }

    /// Returns the last offset and the highest timestamp of a partition's lost records.
    pub fn last(&self, partition: i32) -> Option<(i64, i64)> {
        self.0.get(&partition).map(|loss| (loss.offsets.end - 1, loss.timestamp_max))
    }

    pub fn can_include(&self, partition: i32, offset: i64, timestamp: i64) -> bool {
        self.0.get(&partition).is_some_and(|loss| loss.offsets.contains(&offset) && timestamp <= loss.timestamp_max)
    }
}

//! Distributes the rows of a row group to the partitions of a table.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use columns::Cell;

use super::column::{RowGroup, leaves};
use crate::iceberg::partition::{Partition, Period};
use crate::iceberg::schema::{Schema, id};

pub const SCATTERED: &str = "the timestamps of some records spread over too many partitions. Their rows are in files without a \
    partition, so queries are correct but read more. Check the producers' timestamps. If the table has a partition for each hour, \
    set yeoul.table.partition.by=day(_timestamp)";

/// The lake keeps statistics for each column of each file in memory. This many need about 300 MB.
const STATISTICS_MAX: usize = 2_000_000;

/// Splits new rows for a table with this many files. If they have too many partitions, the rows of the smallest
/// partitions share the default partition. Otherwise, a producer could cause a file for each record.
pub fn split(group: RowGroup, schema: &Schema, period: Option<Period>, files: usize) -> Vec<(Partition, RowGroup)> {
    let leaves = leaves(&schema.fields);
    let Some((period, column)) = period.zip(leaves.iter().position(|leaf| leaf.id == id::TIMESTAMP)) else {
        return vec![(Partition::default(), group)];
    };

    let mut timestamps = group.columns[column].cursor();
    let of_rows = Vec::from_iter((0..group.rows).map(|_| match timestamps.take_optional() {
        Some(Cell::Integer(timestamp_us)) => period.partition(Some(timestamp_us as i64)),
        _ => period.partition(None),
    }));

    let partitions = largest(&of_rows, partitions_max(files, leaves.len()));
    if let [only] = partitions[..] {
        return vec![(only, group)];
    }
    let targets = Vec::from_iter(of_rows.iter().map(|it| partitions.binary_search(it).unwrap_or(partitions.len())));
    partitions.into_iter().chain([Partition::default()]).zip(group.split(&leaves, &targets)).collect()
}

/// A row group may use a small share of the remaining statistics.
fn partitions_max(files: usize, columns: usize) -> usize {
    ((STATISTICS_MAX / columns).saturating_sub(files) / 32).clamp(8, 1000)
}

/// Returns the partitions with the most rows, in ascending order.
fn largest(of_rows: &[Partition], count_max: usize) -> Vec<Partition> {
    let mut sizes = BTreeMap::<Partition, usize>::new();
    for partition in of_rows {
        *sizes.entry(*partition).or_default() += 1;
    }

    let mut partitions = Vec::from_iter(sizes.keys().copied());
    partitions.sort_by_cached_key(|partition| Reverse(sizes[partition]));
    partitions.truncate(count_max);
    partitions.sort();
    partitions
}

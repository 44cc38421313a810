//! Which data files to merge. Eight files of a size class become one file, so each row is rewritten only a few times.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::iceberg::manifest::DataFile;
use crate::iceberg::partition::Partition;

const FILES_MAX: usize = 8;
/// A merge reads at most this many bytes.
const MERGE_BYTES_MAX: i64 = 512 << 20;
/// The sizes at which the classes end. Larger files are final.
const CLASS_ENDS: [i64; 5] = [128 << 10, 1 << 20, 8 << 20, 64 << 20, MERGE_BYTES_MAX / 2];
/// A partition is quiet if this many snapshots have added no file to it. It then merges even two files.
const QUIET_SNAPSHOTS: i64 = 100;

/// The files of a partition and a size class that become one file.
pub struct Merge {
    pub class: usize,
    pub partition: Partition,
    pub inputs: Vec<Arc<DataFile>>,
}

impl Merge {
    /// Whether the merge needs much memory and time.
    pub fn is_large(&self) -> bool {
        self.class >= 3
    }
}

/// Whether a file is never merged again.
pub fn is_final(file: &DataFile) -> bool {
    file.bytes >= MERGE_BYTES_MAX / 2
}

/// Returns at most one merge for each class of each partition.
/// It takes the oldest files, so that files keep narrow ranges of time.
/// In a class with files that need a rewrite, it takes only these, even a single or a final file.
pub fn plan<'a>(
    files: impl Iterator<Item = &'a Arc<DataFile>>,
    needs_rewrite: impl Fn(&DataFile) -> bool,
) -> Vec<Merge> {
    let mut classes = BTreeMap::<(Partition, usize), [Vec<&Arc<DataFile>>; 2]>::new();
    let mut last_changes = BTreeMap::new();
    for file in files {
        let class = CLASS_ENDS.partition_point(|end| *end <= file.bytes);
        let [outdated, current] = classes.entry((file.partition, class)).or_default();
        if needs_rewrite(file) {
            outdated.push(file);
        } else if !is_final(file) {
            current.push(file);
        }
        let last_change = last_changes.entry(file.partition).or_insert(0_i64);
        *last_change = file.sequence_number.max(*last_change);
    }

    let newest = last_changes.values().copied().max().unwrap_or(0);
    let merges = classes.into_iter().filter_map(|((partition, class), [outdated, current])| {
        let count_min = if newest - last_changes[&partition] >= QUIET_SNAPSHOTS { 2 } else { FILES_MAX };
        let inputs = inputs(&outdated, 1).or_else(|| inputs(&current, count_min))?;
        Some(Merge { class, partition, inputs })
    });
    merges.collect()
}

fn inputs(class: &[&Arc<DataFile>], count_min: usize) -> Option<Vec<Arc<DataFile>>> {
    let mut bytes = 0;
    let fits = |file: &&&Arc<DataFile>| {
        bytes += file.bytes;
        bytes <= MERGE_BYTES_MAX
    };
    let count = class.iter().take(FILES_MAX).take_while(fits).count().max(1).min(class.len());

    let is_full = count >= count_min || count < class.len();
    if !is_full {
        return None;
    }
    Some(class[..count].iter().map(|file| Arc::clone(file)).collect())
}

//! Which data files to merge. Eight files of a size class become one file, so each row is rewritten only a few times.

use std::sync::Arc;

use crate::iceberg::manifest::DataFile;

const FILES_MAX: usize = 8;
/// A merge reads at most this many bytes.
const MERGE_BYTES_MAX: i64 = 512 << 20;
/// The sizes at which the classes end. Larger files are final.
const CLASS_ENDS: [i64; 5] = [128 << 10, 1 << 20, 8 << 20, 64 << 20, MERGE_BYTES_MAX / 2];

/// The files of a size class that become one file.
pub struct Merge {
    pub class: usize,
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

/// Returns at most one merge for each class. It takes the oldest files, so that files keep narrow ranges of time.
/// In a class with files that need a rewrite, it takes only these, even a single or a final file.
pub fn plan<'a>(
    files: impl Iterator<Item = &'a Arc<DataFile>>,
    needs_rewrite: impl Fn(&DataFile) -> bool,
) -> Vec<Merge> {
    let mut classes: [[Vec<&Arc<DataFile>>; 2]; CLASS_ENDS.len() + 1] = Default::default();
    for file in files {
        let [outdated, current] = &mut classes[CLASS_ENDS.partition_point(|end| *end <= file.bytes)];
        if needs_rewrite(file) { outdated.push(file) } else { current.extend((!is_final(file)).then_some(file)) }
    }
    let chosen = classes.iter().map(|[outdated, current]| inputs(outdated, 1).or_else(|| inputs(current, FILES_MAX)));
    chosen.enumerate().filter_map(|(class, inputs)| Some(Merge { class, inputs: inputs? })).collect()
}

fn inputs(class: &[&Arc<DataFile>], count_min: usize) -> Option<Vec<Arc<DataFile>>> {
    let mut bytes = 0;
    let fits = |file: &&&Arc<DataFile>| {
        bytes += file.bytes;
        bytes <= MERGE_BYTES_MAX
    };
    let count = class.iter().take(FILES_MAX).take_while(fits).count().max(1).min(class.len());
    let is_full = count >= count_min || count < class.len();
    is_full.then(|| class[..count].iter().map(|file| Arc::clone(file)).collect())
}

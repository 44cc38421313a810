//! The least that stores large batches durably through the page cache: a file for each partition, and a flush after
//! each write.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::Failure;

/// The file of each partition. Several threads can append at the same time.
pub struct Segments(Vec<Segment>);

struct Segment {
    file: File,
    end: AtomicU64,
}

impl Segments {
    /// Creates empty files in an existing directory.
    pub fn create(directory: &str, partitions: i32) -> Result<Self, Failure> {
        let mut segments = Vec::new();
        for partition in 0..partitions {
            let file = File::create_new(Path::new(directory).join(format!("{partition}.log")))?;
            segments.push(Segment { file, end: AtomicU64::new(0) });
        }
        Ok(Self(segments))
    }

    /// Returns when the batches are on the disk. They stay in the page cache.
    pub fn append(&self, partition: i32, batches: &[u8]) -> Result<(), Failure> {
        let segment = self.0.get(partition as usize).ok_or("the client sent an unknown partition")?;
        let position = segment.end.fetch_add(batches.len() as u64, Ordering::Relaxed);
        segment.file.write_all_at(batches, position)?;
        Ok(segment.file.sync_data()?)
    }
}

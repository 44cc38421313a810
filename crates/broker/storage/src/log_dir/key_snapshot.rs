//! `yeoul.keys`: a snapshot of a log's index for lookups. It is a cache, so any doubt deletes it.
//!
//! The file has the digest of the erasures and the topic id (16 bytes each), the end offset (8), the leader epoch (4),
//! the index, and a CRC-32C of all that (4). Numbers are big-endian.

use std::path::Path;

use bytes::{Buf, Bytes};
use host::OpenMode;
use protocol::Uuid;

use super::LogDir;
use crate::error::StorageError;
use crate::files::{load_whole, names, remove_if_there, store_by_way_of};
use crate::log::Log;

/// An index, and the part of a log that it describes.
#[derive(Debug)]
pub struct KeySnapshot {
    /// The [digest](crate::ErasedTopic::digest) of the erasures whose records the index lacks, or 0 for none.
    pub erasures: u128,
    /// The index has the records below this offset.
    pub end_offset: i64,
    /// The leader epoch of the last such record.
    pub last_epoch: i32,
    /// The encoded index.
    pub index: Bytes,
}

impl KeySnapshot {
    fn header(&self, topic_id: Uuid) -> Vec<u8> {
        let place = [&self.end_offset.to_be_bytes()[..], &self.last_epoch.to_be_bytes()].concat();
        [&self.erasures.to_be_bytes()[..], &topic_id.0, &place].concat()
    }

    fn decode(mut file: Bytes, topic_id: Uuid) -> Option<KeySnapshot> {
        let checksum = file.split_off(file.len().checked_sub(4)?).get_u32();
        if crc32c::crc32c(&file) != checksum {
            return None;
        }

        let erasures = file.try_get_u128().ok()?;
        let has_topic_id = file.try_get_u128().ok()?.to_be_bytes() == topic_id.0;
        let end_offset = file.try_get_i64().ok()?;
        let last_epoch = file.try_get_i32().ok()?;
        has_topic_id.then_some(KeySnapshot { erasures, end_offset, last_epoch, index: file })
    }
}

impl LogDir {
    /// Replaces the snapshot of a log, unless an erasure has arrived since. Blocks on disk I/O.
    ///
    /// # Errors
    /// If the disk is nearly full, or fails. The former snapshot then stays.
    pub fn store_key_snapshot(&self, log: &Log, snapshot: &KeySnapshot) -> Result<(), StorageError> {
        // An erasure that arrives after this check finds the file.
        let _alone = self.erasing_former_logs.lock();
        if snapshot.erasures != self.erasures_of(log.id().topic_id) || log.is_closed() {
            return Ok(());
        }

        let disk = &*self.context.host.disk;
        let path = log.dir().join(names::KEYS);
        self.check_online()?;
        self.check_room_for_copy(&path, snapshot.index.len() as u64)?;

        let header = snapshot.header(log.id().topic_id);
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&header), &snapshot.index).to_be_bytes();
        let parts = [&header[..], &snapshot.index, &checksum].map(Ok);
        let Err(error) = store_by_way_of(disk, &path, names::TEMPORARY, parts) else { return Ok(()) };

        let _ = disk.remove_file(&log.dir().join(names::UNFINISHED_KEYS));
        let error = StorageError::from(error);
        // A deletion or a move renames the folder at any time.
        if !log.is_deleted() && !log.is_closed() {
            log.handle_disk_error(&error);
        }
        Err(error)
    }

    /// Returns the snapshot of a log, if the log still has the history that it describes. Blocks on disk I/O.
    pub fn load_key_snapshot(&self, log: &Log) -> Option<KeySnapshot> {
        let disk = &*self.context.host.disk;
        let path = log.dir().join(names::KEYS);
        let file = load_whole(disk, &path).ok()??;

        let snapshot = KeySnapshot::decode(file.into(), log.id().topic_id).filter(|snapshot| {
            let end = snapshot.end_offset;
            let has_history = end <= log.log_end_offset() && log.listed_epoch(end - 1) == Some(snapshot.last_epoch);
            // Compaction can have removed the tombstone of a key in the snapshot.
            let has_later_records = self.context.cleaned_offset(log.id()) <= Some(end);
            has_history && has_later_records && snapshot.erasures == self.erasures_of(log.id().topic_id)
        });
        if snapshot.is_none() {
            let _ = remove_if_there(disk, &path);
        }
        snapshot
    }

    /// Removes the snapshot in a topic's folder, unless it follows all erasures. Hold `erasing_former_logs`.
    ///
    /// Each start checks the erasures again, and must not remove the snapshot that has followed them.
    pub(super) fn erase_key_snapshot(&self, dir: &Path, topic_id: Uuid) -> std::io::Result<()> {
        let disk = &*self.context.host.disk;
        let path = dir.join(names::KEYS);
        remove_if_there(disk, &dir.join(names::UNFINISHED_KEYS)).map_err(std::io::Error::other)?;

        let mut erasures = [0; 16];
        let read = disk.open(&path, OpenMode::Read).and_then(|file| file.read_exact_at(&mut erasures, 0));
        if read.is_err() || u128::from_be_bytes(erasures) != self.erasures_of(topic_id) {
            remove_if_there(disk, &path).map_err(std::io::Error::other)?;
        }
        Ok(())
    }

    fn erasures_of(&self, topic_id: Uuid) -> u128 {
        self.context.erased.load().get(&topic_id).map_or(0, |topic| topic.digest)
    }
}

//! Logs whose files cannot be opened. The broker leaves these files unchanged and serves all other logs.

use std::io;
use std::path::Path;

use protocol::TopicPartition;

use crate::context::UnopenedLog;
use crate::error::StorageError;
use crate::files::{TopicIdPartition, clean_shutdown, names};
use crate::log_dir::LogDir;
use crate::segment::SegmentError;

/// Returns the error for a log with the file [`names::INCOMPLETE`].
pub(super) fn incomplete(path: &Path) -> StorageError {
    let reason = "the log lacks acknowledged records, and the .saved files have its later batches. To give these up, also move this file \
                  out of the log directory";
    StorageError::io(path, io::Error::new(io::ErrorKind::UnexpectedEof, reason))
}

/// Returns the advice for a log that has no other replica.
fn last_resort(error: &StorageError) -> String {
    // Recovery cannot help, because each start completes a swap before it recovers the log.
    if let StorageError::Segment(error) = error
        && let SegmentError::Corrupt { path, .. } = &**error
        && path.to_string_lossy().ends_with(names::SWAP)
    {
        return "give up its records: stop the broker, move the partition's folder out of the log directory, and start \
                the broker again. The offsets then restart at 0. Keep the folder, because it has the only copy"
            .to_owned();
    }

    format!(
        "keep the records before the damage: stop the broker, delete the file {} in the log directory, and start the \
         broker again",
        clean_shutdown::NAME
    )
}

impl LogDir {
    /// Returns whether the partition has files here that could not be opened.
    pub fn is_unopened(&self, partition: &TopicPartition) -> bool {
        self.context.unopened.read().contains_key(partition)
    }

    /// Returns the partitions that have a log here, opened or not. An unknown topic id is zero.
    pub fn stored_ids(&self) -> Vec<TopicIdPartition> {
        let mut ids: Vec<_> = self.logs().iter().map(|log| log.id().clone()).collect();
        for (TopicPartition { topic, partition }, log) in self.context.unopened.read().iter() {
            ids.push(TopicIdPartition::new(topic.clone(), log.topic_id.unwrap_or_default(), *partition));
        }
        ids
    }

    /// Records a log that could not be opened.
    pub(super) fn add_unopened(&self, partition: TopicPartition, log: UnopenedLog) {
        let UnopenedLog { dir, error, .. } = &log;
        // The node cannot start without its metadata log, and the error of the start names the remedy.
        if dir.ends_with(names::METADATA_DIR) {
            self.context.unopened.write().insert(partition, log);
            return;
        }

        tracing::error!(
            %partition, dir = %dir.display(), %error,
            "the broker cannot open this log, and leaves its files unchanged. It copies the partition again if enough other replicas are \
             in sync. Otherwise the replica is offline. If it leads, stop this broker, and elect another replica with \
             `yeoul leader-election --election-type unclean`. Only if no other replica exists, {}",
            last_resort(error)
        );
        self.context.unopened.write().insert(partition, log);
    }

    /// Returns an error if the partition has files here that could not be opened. It is `OtherTopic` if they have
    /// another topic id. [`rename_strays`](LogDir::rename_strays) then also removes their offsets from the checkpoints,
    /// which a new log must not inherit.
    pub(crate) fn check_unopened(&self, id: &TopicIdPartition) -> Result<(), StorageError> {
        let unopened = self.context.unopened.read();
        let Some(log) = unopened.get(&id.topic_partition()) else { return Ok(()) };
        if log.topic_id.is_none_or(|topic_id| topic_id == id.topic_id) {
            return Err(StorageError::Unopened { dir: log.dir.clone(), reason: log.error.to_string().into() });
        }
        Err(StorageError::OtherTopic(id.dir_name()))
    }

    /// Forgets partitions that could not be opened, after `remove_dir` has moved their directories away.
    pub(crate) fn remove_unopened(
        &self,
        partitions: &[TopicPartition],
        remove_dir: impl Fn(&Path) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut unopened = self.context.unopened.write();
        for partition in partitions {
            if let Some(log) = unopened.get(partition) {
                remove_dir(&log.dir)?;
                unopened.remove(partition);
            }
        }
        Ok(())
    }
}

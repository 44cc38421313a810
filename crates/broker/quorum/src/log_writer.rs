//! Writes own and fetched batches to the log, and waits for free space if the disk is full.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use kraft::OffsetAndEpoch;
use protocol::records::{BatchHeader, Batches};
use storage::{AppendError, AppendInfo, Log, Origin, PendingAppend, StorageError};
use tokio::time::sleep;

use crate::QuorumError;
use crate::events::{Event, Events};
use crate::shared::{RETRY, Shared};

/// Batches that wait to be written.
struct Write {
    /// A batch of this leader without its final offsets and epoch, or whole fetched batches.
    bytes: Bytes,
    is_fetched: bool,
    base_offset: i64,
    /// The epoch of the current leader.
    epoch: i32,
}

impl Write {
    /// Appends the batches to the log. The log may accept only the first fetched batches.
    /// Returns the end of the accepted batches.
    fn start(&self, log: &Arc<Log>, now_ms: i64) -> Result<(PendingAppend, OffsetAndEpoch), AppendError> {
        if self.is_fetched {
            log.become_follower(self.epoch)?;
            let pending = log.append_fetched(self.bytes.clone(), self.epoch)?;
            // After a failed write, the log may already be shorter again. Then the pending append reports the error.
            let offset = log.log_end_offset();
            let epoch = headers_below(&self.bytes, offset).last().map_or(0, |last| last.partition_leader_epoch);
            return Ok((pending, OffsetAndEpoch { epoch, offset }));
        }

        // The first batch of an epoch starts it. This changes nothing for later ones. The stored high watermark must
        // stay below uncommitted records.
        log.lead_followers(self.epoch)?;
        let appended =
            log.append(self.bytes.clone(), AppendInfo { leader_epoch: self.epoch, now_ms, origin: Origin::Raft })?;
        Ok((appended.pending, OffsetAndEpoch { epoch: self.epoch, offset: appended.last_offset + 1 }))
    }

    /// Returns the fetched batches from an offset on, if there are any.
    fn rest(self, base_offset: i64) -> Option<Write> {
        if !self.is_fetched {
            return None;
        }

        let bytes = self.bytes.slice(size_below(&self.bytes, base_offset)..);
        if bytes.is_empty() {
            return None;
        }
        Some(Write { bytes, base_offset, ..self })
    }
}

/// Returns the headers of the first batches, until a batch reaches an offset.
fn headers_below(bytes: &[u8], end_offset: i64) -> impl Iterator<Item = BatchHeader> {
    let headers = Batches::new(bytes).map_while(Result::ok).map(|(header, _)| header);
    // Any batches can follow in a response, even with lower offsets.
    let mut reached = i64::MIN;
    headers.take_while(move |header| {
        let was_below = reached < end_offset;
        reached = header.next_offset();
        was_below && reached <= end_offset
    })
}

/// Returns the size of the first batches, until a batch reaches an offset.
pub(crate) fn size_below(bytes: &[u8], end_offset: i64) -> usize {
    headers_below(bytes, end_offset).map(|header| header.size_in_bytes()).sum()
}

/// Runs one write at a time. Otherwise a batch could take the offsets of a failed batch.
pub(crate) struct LogWriter {
    shared: Arc<Shared>,
    events: Events,
    /// The first write is running.
    writes: VecDeque<Write>,
}

impl LogWriter {
    pub(crate) fn new(shared: Arc<Shared>, events: Events) -> LogWriter {
        LogWriter { shared, events, writes: VecDeque::new() }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.writes.is_empty()
    }

    /// Writes a batch of this leader after all previous batches. [`Event::Written`] reports the result.
    pub(crate) fn append(&mut self, bytes: Bytes, base_offset: i64, epoch: i32) -> Result<(), QuorumError> {
        self.push(Write { bytes, is_fetched: false, base_offset, epoch })
    }

    /// Does the same with batches from the leader of an epoch.
    pub(crate) fn append_fetched(&mut self, bytes: Bytes, epoch: i32) -> Result<(), QuorumError> {
        let base_offset = BatchHeader::parse(&bytes).map_err(QuorumError::failed)?.base_offset;
        self.push(Write { bytes, is_fetched: true, base_offset, epoch })
    }

    fn push(&mut self, write: Write) -> Result<(), QuorumError> {
        self.writes.push_back(write);
        if self.writes.len() == 1 { self.write() } else { Ok(()) }
    }

    /// Starts the first write.
    pub(crate) fn write(&self) -> Result<(), QuorumError> {
        let Some(write) = self.writes.front() else { return Ok(()) };
        let Shared { host, log, .. } = &*self.shared;
        assert_eq!(log.log_end_offset(), write.base_offset, "the log does not end where the quorum appends");

        match write.start(log, host.clock.now_ms()) {
            Ok((pending, end)) => {
                let events = self.events.clone();
                let report = move |result: Result<(), _>| events.send(Event::Written(result.map(|()| end)));
                pending.when_acknowledged(Box::new(report));
            }
            Err(AppendError::Storage(error)) => self.events.send(Event::Written(Err(error))),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Processes the result of a write. Returns the new end of the log on disk. After an error, waits for free space.
    pub(crate) fn written(
        &mut self,
        result: Result<OffsetAndEpoch, StorageError>,
    ) -> Result<Option<OffsetAndEpoch>, QuorumError> {
        match result {
            Ok(end) => {
                let finished = self.writes.pop_front();
                if let Some(rest) = finished.and_then(|write| write.rest(end.offset)) {
                    self.writes.push_front(rest);
                }
                self.write()?;
                Ok(Some(end))
            }
            Err(error) => {
                let shared = self.shared.clone();
                let wait = async move { Some(Event::SpaceFreed(wait_for_space(&shared, error).await)) };
                self.events.send_later(wait);
                Ok(None)
            }
        }
    }
}

/// Waits until the disk has free space and the log is reset to its flushed end.
/// Returns the error if the disk fails or the quorum stops.
async fn wait_for_space(shared: &Shared, error: StorageError) -> Result<(), StorageError> {
    let Shared { log_dir, log, pending, .. } = shared;
    loop {
        if log_dir.failure().is_some() || pending.lock().is_closed() {
            return Err(error);
        }

        // There is no notification for free space or for the reset of the log.
        sleep(RETRY).await;
        if log_dir.essential_refusal().is_none() && log.durable_end_offset() >= log.log_end_offset() {
            return Ok(());
        }
    }
}

/// Removes all records from an offset on, as the leader of an epoch requires. Blocks on the disk.
pub(crate) fn truncate(log: &Arc<Log>, offset: i64, epoch: i32) -> Result<(), QuorumError> {
    log.become_follower(epoch).map_err(QuorumError::failed)?;
    log.truncate(offset, epoch)?;
    if log.log_end_offset() != offset {
        return Err(QuorumError::failed(format!("the log of the leader diverges within a batch, at offset {offset}")));
    }
    Ok(())
}

/// Removes all records. The log then starts and ends at the offset. Blocks on the disk.
pub(crate) fn restart(log: &Arc<Log>, offset: i64, epoch: i32) -> Result<(), QuorumError> {
    log.become_follower(epoch).map_err(QuorumError::failed)?;
    Ok(log.truncate_fully_and_start_at(offset, epoch)?)
}

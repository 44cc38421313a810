//! Applies and publishes committed records, in every role.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kraft::Input;
use tasks::spawn_blocking;

use super::Driver;
use crate::events::{Event, WrittenSnapshot};
use crate::shared::Phase;
use crate::snapshots::{self, NewSnapshot};
use crate::voters::voters_record;
use crate::{CommittedImage, QuorumError};

impl Driver {
    /// Applies and publishes the committed records, then answers their callers.
    pub(super) async fn commit(&mut self, end_offset: i64) -> Result<(), QuorumError> {
        // The log removes only records below its own high watermark.
        self.shared.log.raise_high_watermark(end_offset);
        self.shared.meter.lock().note_commit(end_offset, self.shared.host.clock.monotonic());

        let unclean_before = self.applied.unclean_elections;
        let size = self.apply(end_offset).await?;
        if self.active_epoch.is_some() {
            self.shared.meter.lock().unclean_elections += self.applied.unclean_elections - unclean_before;
        }
        if size == 0 {
            return Ok(());
        }

        self.snapshot_rules.applied(size, self.uptime_ms());
        let previous = self.shared.image.load_full();
        let image = self.store_image();
        self.snapshot_rules.compare_features(&previous.image.features, &image.image.features);

        self.remove_own_records(&image).await;
        self.publisher.publish(&image, self.applied.loader.take_delta());

        // A caller must find its change in the listener.
        self.finish_catching_up();
        if self.is_everything_applied() {
            let mut pending = self.shared.pending.lock();
            pending.committed();
            pending.share_memory_with(&self.applied.loader);
        }
        Ok(())
    }

    /// Returns the size of the applied batches.
    async fn apply(&mut self, end_offset: i64) -> Result<u64, QuorumError> {
        let mut applied = std::mem::take(&mut self.applied);
        let read = self.shared.read_log(applied.end_offset, move |log| {
            let size = applied.read(log, end_offset, |_| Ok(()));
            (size, applied)
        });
        let (size, applied) = read.await?;
        self.applied = applied;
        size
    }

    /// Makes the applied metadata visible to readers.
    pub(super) fn store_image(&self) -> Arc<CommittedImage> {
        let image = Arc::new(self.applied.image());
        let (_, voters) = self.machine.snapshot_at(image.offset);
        self.shared.kraft_version.store(i16::from(voters.is_some()), Ordering::Release);
        self.shared.image.store(image.clone());
        image
    }

    /// Starts the listener when the metadata is current. A follower also waits for the first records of a new cluster.
    pub(super) fn finish_catching_up(&mut self) {
        if self.publisher.can_start(self.applied.end_offset)
            && (self.active_epoch.is_some() || !self.applied.is_empty())
        {
            self.publisher.start(&self.shared.image.load_full());
            self.shared.phase.send_replace(Phase::CaughtUp);
        }
    }

    /// Returns the uptime of the next snapshot. During a transaction, the image does not contain all records. An empty
    /// snapshot would replace the records from formatting. After a snapshot, a start would not see that a dropped
    /// feature has left records.
    pub(super) fn next_snapshot_ms(&self) -> Option<u64> {
        let due_ms = self.snapshot_rules.due_ms(self.is_only_voter())?;
        let is_complete = !self.applied.loader.in_transaction() && !self.applied.is_empty();
        (is_complete && !self.is_writing_snapshot && !self.applied.has_dropped_feature).then_some(due_ms)
    }

    /// Writes a snapshot in the background.
    pub(super) fn write_snapshot_if_due(&mut self) {
        if self.next_snapshot_ms().is_none_or(|due_ms| self.uptime_ms() < due_ms) {
            return;
        }

        self.snapshot_rules.taken();
        self.is_writing_snapshot = true;
        let shared = self.shared.clone();
        let new = self.new_snapshot(self.shared.image.load_full(), false);
        let written = spawn_blocking(move || snapshots::create(&shared, &new));
        self.events.send_later(async move { Some(Event::SnapshotWritten(written.await.ok().flatten())) });
    }

    /// Replaces the log by a snapshot after erasures or tiering were disabled, because Apache Kafka cannot read their
    /// records.
    ///
    /// The task waits for it, because the operator can stop the node as soon as the change is visible.
    async fn remove_own_records(&mut self, image: &Arc<CommittedImage>) {
        if !self.applied.has_dropped_feature || self.applied.loader.in_transaction() {
            return;
        }

        let shared = self.shared.clone();
        let new = self.new_snapshot(image.clone(), true);
        if let Ok(Some(written)) = spawn_blocking(move || snapshots::create(&shared, &new)).await {
            self.applied.has_dropped_feature = written.log_start.is_none();
            self.snapshot_rules.taken();
            self.report_snapshot(written);
        }
    }

    fn new_snapshot(&self, image: Arc<CommittedImage>, replaces_history: bool) -> NewSnapshot {
        let (id, voters) = self.machine.snapshot_at(image.offset);
        let last_timestamp_ms = self.applied.last_timestamp_ms;
        let is_of_only_voter = self.is_only_voter();
        NewSnapshot {
            id,
            voters: voters.map(voters_record),
            image,
            last_timestamp_ms,
            replaces_history,
            is_of_only_voter,
        }
    }

    pub(super) fn snapshot_written(&mut self, written: Option<WrittenSnapshot>) {
        self.is_writing_snapshot = false;
        match written {
            Some(written) => self.report_snapshot(written),
            None => self.snapshot_rules.failed(self.uptime_ms()),
        }
    }

    fn report_snapshot(&mut self, written: WrittenSnapshot) {
        self.input(Input::SnapshotCreated(written.id));
        if let Some(id) = written.log_start {
            self.input(Input::LogStartRaised(id));
        }
    }
}

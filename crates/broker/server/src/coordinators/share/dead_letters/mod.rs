//! Writes the records that a share group gives up to its dead letter topic (KIP-1191).
//!
//! Each share partition has at most one batch in flight, so its letters keep their order. A retry can repeat letters.
//! A record waits until its letter is written, or until its group has no dead letter topic any more.

pub(crate) mod author;
mod letters;
mod logs;
mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::share_state::SharePartitionKey;
use diagnostics::{DropBook, Drops};
use host::threads::Mutex;
use protocol::ErrorCode;
use protocol::messages::ConfirmErasureRequest;
use quorum::CommittedImage;
use share_partition::DeadRecords;
use thiserror::Error;
use tokio::time::timeout;

use letters::{LetterBatch, Letters};
use topic::{Destination, LetterPartition, TopicError};

use super::deliveries::Deliveries;
use super::keys::with_opened;
use crate::coordinators::topic_creation::request_topic;
use crate::meters::{LogLimiter, LogPermit};
use crate::node::Node;
use crate::partitions::Partition;

/// The first level of `share.version` with dead letters.
pub(crate) const SHARE_VERSION_MIN: i16 = 2;
/// The pauses between the five attempts for a batch, as in Kafka. A new leader of the destination ends a pause.
const PAUSES_SECONDS: [u64; 4] = [1, 2, 4, 8];

/// The counters of all groups.
#[derive(Default)]
pub(crate) struct DeadLetters {
    counts: Mutex<BTreeMap<Arc<str>, LetterCounts>>,
    failures: LogLimiter,
    pub(crate) drops: Mutex<DropBook>,
    drop_warnings: LogLimiter,
}

/// The counters of a group on this broker.
#[derive(Clone, Copy, Default)]
pub(crate) struct LetterCounts {
    pub(crate) written: u64,
    /// The records that were archived without a letter.
    pub(crate) dropped: u64,
    pub(crate) attempts: u64,
    /// The batches that have failed all their attempts. The broker repeats them later.
    pub(crate) failures: u64,
}

/// The reason why records still wait for their letters.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(super) enum WriteError {
    #[error("this broker no longer leads the source partition")]
    SourceLost,
    #[error(transparent)]
    Topic(#[from] TopicError),
    #[error("the dead letter topic answered {}", .0.name())]
    Produce(ErrorCode),
    #[error("the controller has not registered the dead letter topic for erasures: {}", .0.name())]
    Unregistered(ErrorCode),
}

impl DeadLetters {
    /// Returns the counters of each group that has had dead letters.
    pub(crate) fn counts(&self) -> BTreeMap<Arc<str>, LetterCounts> {
        self.counts.lock().clone()
    }
}

/// Whether a group's records need a letter before they are archived.
pub(crate) fn is_enabled(node: &Node, group_id: &str) -> bool {
    let image = &node.published().image;
    image.features.level("share.version") >= SHARE_VERSION_MIN && topic::name(image, group_id).is_some()
}

/// Reports records that have reached the delivery limit in a group without dead letters.
pub(super) fn note_drops(node: &Node, letters: &DeadLetters, group: &Arc<str>, source: &Partition, records: u64) {
    let clock = &node.host.clock;
    let drops =
        Drops { group: Arc::clone(group), topic_id: source.topic_id, messages: records, last_ms: clock.now_ms() };
    letters.drops.lock().note(drops);
    if let Some(LogPermit { suppressed }) = letters.drop_warnings.admit(clock.monotonic()) {
        tracing::warn!(
            group = &**group,
            partition = %source.log.id(),
            records,
            suppressed,
            "a share group without dead letters has dropped records at its delivery limit. Run `yeoul status`"
        );
    }
}

/// Writes the letters of a share partition.
pub(super) struct Writer<'a> {
    pub(super) deliveries: &'a Deliveries,
    pub(super) key: &'a SharePartitionKey,
}

impl Writer<'_> {
    /// Writes a letter for each record, to all in-sync replicas. Afterwards, `remaining` has the records that must
    /// wait, in order. Logs an error unless it equals the `previous` one.
    pub(super) async fn write(
        &self,
        remaining: &mut Vec<DeadRecords>,
        previous: Option<WriteError>,
    ) -> Result<(), WriteError> {
        let Err(error) = self.write_all(remaining).await else { return Ok(()) };
        if error == WriteError::Topic(TopicError::Unset) {
            self.count(|counts| counts.dropped += record_count(remaining));
            self.log(&error, remaining, "writing no dead letters for these records");
            remaining.clear();
            return Ok(());
        }

        self.source()?;
        self.count(|counts| counts.failures += 1);
        if previous.as_ref() != Some(&error) {
            self.log(
                &error,
                remaining,
                "the share group keeps these records until the broker can write their dead letters",
            );
        }
        Err(error)
    }

    /// Removes the records from the list as their letters become durable.
    async fn write_all(&self, remaining: &mut Vec<DeadRecords>) -> Result<(), WriteError> {
        // The ranges can come from stored state, which any client with ClusterAction can write.
        let end_offset = self.source()?.log.log_end_offset();
        for records in remaining.iter_mut() {
            records.last_offset = records.last_offset.min(end_offset - 1);
        }
        remaining.retain(|records| (0..=records.last_offset).contains(&records.first_offset));
        remaining.sort_by_key(|records| records.first_offset);
        while !remaining.is_empty() {
            *remaining = self.write_batch(remaining).await?;
        }
        Ok(())
    }

    /// Writes the first letters, with retries. Returns the other records.
    async fn write_batch(&self, records: &[DeadRecords]) -> Result<Vec<DeadRecords>, WriteError> {
        let mut pauses = PAUSES_SECONDS.into_iter().map(Duration::from_secs);
        loop {
            self.check_author()?;
            let destination = self.destination(&self.deliveries.node.published())?;
            let error = match self.attempt(&destination, records).await {
                Err(WriteError::Produce(error)) => error,
                result => return result,
            };
            self.source()?;
            if !error.is_retriable() {
                return Err(WriteError::Produce(error));
            }
            let pause = pauses.next().ok_or(WriteError::Produce(error))?;

            let mut published = self.deliveries.node.published.clone();
            let mut stopping = self.deliveries.node.stopping.clone();
            let has_changed = |image: &Arc<CommittedImage>| self.destination(image).as_ref() != Ok(&destination);
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => return Err(WriteError::SourceLost),
                _ = timeout(pause, published.wait_for(has_changed)) => {}
            }
        }
    }

    async fn attempt(
        &self,
        destination: &Destination,
        records: &[DeadRecords],
    ) -> Result<Vec<DeadRecords>, WriteError> {
        let partition = match destination {
            Destination::Partition(partition) => *partition,
            Destination::Missing(name) => {
                request_topic(&self.deliveries.node, &self.deliveries.topic_creations, topic::creatable(name.clone()));
                return Err(WriteError::Produce(ErrorCode::UnknownTopicOrPartition));
            }
        };

        let Letters { batch, count, remaining } = self.build(partition, records).await?;
        self.count(|counts| counts.attempts += 1);
        logs::produce(&self.deliveries.node, &self.deliveries.partitions, partition, batch)
            .await
            .map_err(WriteError::Produce)?;
        self.count(|counts| counts.written += count);
        Ok(remaining)
    }

    async fn build(&self, partition: LetterPartition, records: &[DeadRecords]) -> Result<Letters, WriteError> {
        let source = self.source()?;
        let now_ms = self.deliveries.node.host.clock.now_ms();
        let topic = source.log.id().topic.to_string();
        let mut batch = LetterBatch::new(self.key.clone(), topic, records, partition.batch_bytes_max, now_ms);
        if !topic::copies_records(&self.deliveries.node.published().image, &self.key.group_id) {
            return Ok(batch.finish());
        }

        self.register(&source, partition).await.map_err(WriteError::Unregistered)?;
        loop {
            let partitions = Arc::clone(&self.deliveries.partitions);
            let source = self.source()?;
            let copy = move || (logs::copy_records(partitions.reader(), &source, &mut batch), batch);
            let missing;
            (missing, batch) = with_opened(self.deliveries, true, copy).await.map_err(|_| WriteError::SourceLost)?;
            match self.deliveries.partitions.reader().follow_up(&self.source()?, missing) {
                Some(loading) => loading.changed().await,
                None => return Ok(batch.finish()),
            }
        }
    }

    /// Makes later receipts of erasures name the dead letter topic, also when the group or its setting is gone.
    async fn register(&self, source: &Partition, partition: LetterPartition) -> Result<(), ErrorCode> {
        let node = &self.deliveries.node;
        let published = node.published();
        let target = published.image.topics.by_id(partition.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let request = ConfirmErasureRequest::of_copy(node.id, &source.log.id().topic, &target.name);
        if controller::register_copy(&published.image, &node.config(), &request).records.is_empty() {
            return Ok(());
        }
        let decided = node.change_or_ask(&request, |it| controller::register_copy(it.image, it.config, &request));
        match ErrorCode::from(decided.await.map_err(|error| error.code())?.error_code) {
            ErrorCode::None => Ok(()),
            error => Err(error),
        }
    }

    fn check_author(&self) -> Result<(), WriteError> {
        let image = &self.deliveries.node.published().image;
        Ok(author::check(self.deliveries, image, &self.key.group_id, &self.source()?.log.id().topic)?)
    }

    fn destination(&self, published: &CommittedImage) -> Result<Destination, TopicError> {
        topic::destination(&published.image, &self.deliveries.node.config(), &self.key.group_id, self.key.partition)
    }

    fn source(&self) -> Result<Arc<Partition>, WriteError> {
        match self.deliveries.partitions.served.get(self.key.topic_id, self.key.partition) {
            Some(partition) if !self.deliveries.node.stopping.get() => Ok(partition),
            _ => Err(WriteError::SourceLost),
        }
    }

    fn log(&self, error: &WriteError, remaining: &[DeadRecords], outcome: &str) {
        if let Some(LogPermit { suppressed }) =
            self.deliveries.dead_letters.failures.admit(self.deliveries.node.host.clock.monotonic())
        {
            let partition = self.source().ok().map(|led| led.log.id().to_string());
            let group = &*self.key.group_id;
            let first_offset = remaining.first().map(|records| records.first_offset);
            tracing::error!(group, partition, first_offset, records = record_count(remaining), suppressed, %error, "{outcome}");
        }
    }

    fn count(&self, change: impl FnOnce(&mut LetterCounts)) {
        change(self.deliveries.dead_letters.counts.lock().entry(Arc::clone(&self.key.group_id)).or_default());
    }
}

fn record_count(ranges: &[DeadRecords]) -> u64 {
    ranges.iter().map(|records| records.last_offset.abs_diff(records.first_offset) + 1).sum()
}

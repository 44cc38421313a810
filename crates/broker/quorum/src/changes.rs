//! Metadata changes that are decided but not committed yet.
//!
//! While one batch is being written, new changes are added to the next.
//! Changes therefore share flushes, as in Kafka's controllers.

use std::collections::VecDeque;

use bytes::Bytes;
use kraft::Voter;
use metadata::{Image, Loader};
use protocol::compression::Compression;
use protocol::messages::{AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord, MetadataRecord};
use protocol::metadata_record;
use protocol::records::BatchBuilder;
use storage::StorageError;
use tokio::sync::oneshot;

use crate::QuorumError;

/// Maximum size of a batch of the metadata log.
const BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum number of records in a batch.
const BATCH_RECORDS_MAX: usize = 10_000;

/// Number of records that move the voters to the log: `kraft.version` and the voters.
const VOTERS_RECORDS: i64 = 2;

type Waiter = oneshot::Sender<Result<(), QuorumError>>;
/// Receives whether a change was committed.
pub(crate) type Outcome = oneshot::Receiver<Result<(), QuorumError>>;

/// The result of a decided change.
#[derive(Debug)]
pub(crate) struct DecidedChange<R> {
    pub(crate) reply: R,
    /// The offset after the last record of the change.
    pub(crate) end_offset: i64,
    /// Receives whether the change and all changes before it were committed. `None` if they are committed already.
    pub(crate) outcome: Option<Outcome>,
}

/// The changes that the leader appends next, in one batch.
#[derive(Debug)]
pub(crate) struct NextBatch {
    /// The offset of the first record.
    pub(crate) base_offset: i64,
    pub(crate) content: NextContent,
}

/// The records of a batch.
#[derive(Debug)]
pub(crate) enum NextContent {
    /// A batch with this number of metadata records.
    Records(Bytes, u32),
    /// The records that move the voters from the settings to the log. This node is this voter.
    Voters(Voter),
}

/// The state of a full disk.
#[derive(Clone, Debug)]
pub(crate) struct DiskFull {
    pub(crate) error: StorageError,
    /// Whether the log directory has reserved space for changes that free space.
    pub(crate) has_reserve: bool,
}

/// Whether a change with this record can use the reserved space. Such records remove something, change settings, or
/// update the state of brokers and partitions, without which a broker cannot start.
/// New topics and partitions must wait until space is free.
fn may_use_reserve(record: &MetadataRecord) -> bool {
    use MetadataRecord::{
        AbortTransaction, BrokerRegistrationChange, ClearElr, Config, ErasureChange, FenceBroker, PartitionChange,
        RegisterBroker, RegisterController, RemoveAccessControlEntry, RemoveDelegationToken, RemoveErasure,
        RemoveTopic, RemoveUserScramCredential, TierDeletion, TierPointer, TierTopic, UnfenceBroker, UnregisterBroker,
        UnregisterController,
    };
    matches!(
        record,
        RemoveTopic(_)
            | Config(_)
            | PartitionChange(_)
            | ClearElr(_)
            | RegisterBroker(_)
            | BrokerRegistrationChange(_)
            | FenceBroker(_)
            | UnfenceBroker(_)
            | UnregisterBroker(_)
            | RegisterController(_)
            | UnregisterController(_)
            | RemoveAccessControlEntry(_)
            | RemoveUserScramCredential(_)
            | RemoveDelegationToken(_)
            | ErasureChange(_)
            | RemoveErasure(_)
            | TierTopic(_)
            | TierPointer(_)
            | TierDeletion(_)
            | AbortTransaction(_)
    )
}

/// A batch that is not appended yet, with the callers that wait for it.
struct PendingBatch {
    builder: BatchBuilder,
    /// The timestamp of all records in the batch. Kafka's quorum accepts no other.
    timestamp_ms: i64,
    /// If the batch moves the voters to the log, the description of this node. Such a batch contains no changes.
    voter: Option<Voter>,
    waiters: Vec<Waiter>,
}

/// Changes that are decided but not committed yet.
#[derive(Default)]
pub(crate) struct PendingChanges {
    /// Whether this node is the active controller.
    is_active: bool,
    /// The metadata with all pending changes applied.
    metadata: Loader,
    next_offset: i64,
    batches: VecDeque<PendingBatch>,
    /// The callers that wait for the appended batches.
    in_flight: Option<Vec<Waiter>>,
    /// Whether the log contains the voters, or will contain them.
    has_voters: bool,
    /// The error for all further changes, if the quorum has failed or stopped.
    closed: Option<QuorumError>,
}

impl PendingChanges {
    /// Accepts changes from now on. All records below `next_offset` are committed and applied.
    pub(crate) fn activate(&mut self, committed: Loader, next_offset: i64, has_voters: bool) {
        assert!(self.batches.is_empty() && self.in_flight.is_none(), "changes of a previous epoch are pending");

        self.is_active = true;
        self.metadata = committed;
        self.next_offset = next_offset;
        self.has_voters = has_voters;
    }

    /// Fails all pending changes, and rejects new changes until this node leads again.
    pub(crate) fn deactivate(&mut self) {
        self.fail_all(QuorumError::NotController);
        self.is_active = false;
        self.metadata = Loader::default();
    }

    fn check_active(&self) -> Result<(), QuorumError> {
        if let Some(error) = self.closed() {
            return Err(error);
        }
        if !self.is_active {
            return Err(QuorumError::NotController);
        }
        Ok(())
    }

    /// Aborts a transaction that a previous leader left open, and adds the first records of a new cluster.
    /// Returns the offset after them.
    pub(crate) fn decide_first(
        &mut self,
        now_ms: i64,
        disk_full: Option<DiskFull>,
        bootstrap: impl FnOnce() -> Vec<MetadataRecord>,
    ) -> Result<i64, QuorumError> {
        if self.metadata.in_transaction() {
            let reason = Some("the leader that began the transaction has stopped".to_owned());
            self.decide(now_ms, disk_full.clone(), |_, _| (vec![AbortTransactionRecord { reason }.into()], ()))?;
        }
        if *self.metadata.image() == Image::default() {
            self.decide(now_ms, disk_full, |_, _| (bootstrap(), ()))?;
        }
        Ok(self.next_offset)
    }

    /// Skips the offsets of records that the machine has appended itself.
    pub(crate) fn continue_at(&mut self, next_offset: i64) {
        assert!(self.batches.is_empty(), "decided changes cannot move to other offsets");
        if self.is_active && next_offset > self.next_offset {
            self.next_offset = next_offset;
            self.in_flight.get_or_insert_default();
        }
    }

    /// Decides a change on the metadata with all previous changes applied. If the change fails, nothing has changed.
    pub(crate) fn decide<R>(
        &mut self,
        now_ms: i64,
        disk_full: Option<DiskFull>,
        decide: impl FnOnce(&Image, i64) -> (Vec<MetadataRecord>, R),
    ) -> Result<DecidedChange<R>, QuorumError> {
        self.check_active()?;

        let (records, reply) = decide(self.metadata.image(), self.next_offset);
        self.accept(&records, now_ms, disk_full)?;
        let outcome = self.wait_for_last();
        Ok(DecidedChange { reply, end_offset: self.next_offset, outcome })
    }

    /// Applies the records of a change, and queues them for the log.
    fn accept(
        &mut self,
        records: &[MetadataRecord],
        now_ms: i64,
        disk_full: Option<DiskFull>,
    ) -> Result<(), QuorumError> {
        if records.is_empty() {
            return Ok(());
        }
        if let Some(DiskFull { error, has_reserve }) = disk_full
            && !(has_reserve && records.iter().all(may_use_reserve))
        {
            return Err(QuorumError::DiskFull(error));
        }

        // Encode before applying, and queue last. Otherwise a rejected change would leave a part of itself behind.
        let encoded = EncodedChange::new(records, self.metadata.image())?;
        self.apply(records)?;
        self.add(encoded, now_ms);
        Ok(())
    }

    /// Moves the voters from the settings to the log, unless this was done before. `voter` describes this node. Returns
    /// the outcome of all changes so far.
    pub(crate) fn log_voters(
        &mut self,
        now_ms: i64,
        disk_full: Option<DiskFull>,
        voter: Voter,
    ) -> Result<Option<Outcome>, QuorumError> {
        self.check_active()?;
        if let Some(full) = disk_full {
            return Err(QuorumError::DiskFull(full.error));
        }

        if !self.has_voters {
            self.has_voters = true;
            self.start_batch(now_ms, Some(voter));
            self.next_offset += VOTERS_RECORDS;
        }
        Ok(self.wait_for_last())
    }

    /// Applies all records or none.
    fn apply(&mut self, records: &[MetadataRecord]) -> Result<(), QuorumError> {
        let mut applied = self.metadata.clone();
        for record in records.iter() {
            applied.apply(record)?;
        }
        applied.take_delta();
        self.metadata = applied;
        Ok(())
    }

    /// Appends the records of a change to the last batch or to new batches. Each batch becomes visible as a whole.
    fn add(&mut self, encoded: EncodedChange, now_ms: i64) {
        let fits_last = self.batches.back().is_some_and(|last| last.voter.is_none() && encoded.fits(&last.builder));
        if !fits_last {
            self.start_batch(now_ms, None);
        }

        for value in encoded.values {
            // Only a transaction continues in another batch.
            if !self.batches.back().is_some_and(|last| fits(&last.builder, value_bytes_max(&value), 1)) {
                self.start_batch(now_ms, None);
            }

            // The record is already applied, so it must reach the log.
            let last = self.batches.back_mut().expect("a batch was started if there was none");
            last.builder.push(last.timestamp_ms, None, Some(&value), &[]);
            self.next_offset = last.builder.next_offset();
        }
    }

    fn start_batch(&mut self, timestamp_ms: i64, voter: Option<Voter>) {
        let builder = BatchBuilder::new(self.next_offset, Compression::None);
        self.batches.push_back(PendingBatch { builder, timestamp_ms, voter, waiters: Vec::new() });
    }

    /// Returns the outcome of all changes so far. A reply can depend on them even if it has no records.
    fn wait_for_last(&mut self) -> Option<Outcome> {
        let queued = self.batches.back_mut().map(|last| &mut last.waiters);
        let waiters = queued.or(self.in_flight.as_mut())?;
        let (waiter, outcome) = oneshot::channel();
        waiters.push(waiter);
        Some(outcome)
    }

    /// Removes the next batch, which the caller must append. Then call `committed` or `failed`.
    pub(crate) fn take(&mut self) -> Option<NextBatch> {
        let PendingBatch { builder, voter, waiters, .. } = self.batches.pop_front()?;
        self.in_flight.get_or_insert_default().extend(waiters);

        let records = builder.records_count();
        let base_offset = builder.next_offset() - i64::from(records);
        let content = match voter {
            Some(voter) => NextContent::Voters(voter),
            None => NextContent::Records(builder.build(), records.unsigned_abs()),
        };
        Some(NextBatch { base_offset, content })
    }

    /// Reports that all taken batches are committed.
    pub(crate) fn committed(&mut self) {
        notify(self.in_flight.take(), &Ok(()));
    }

    /// Continues from the committed metadata if no change is pending.
    /// The active controller would otherwise keep each partition twice.
    pub(crate) fn share_memory_with(&mut self, committed: &Loader) {
        if self.is_active && self.batches.is_empty() && self.in_flight.is_none() {
            self.metadata = committed.clone();
        }
    }

    /// Reports that the taken batch cannot be committed. All pending changes fail, because they depend on it.
    pub(crate) fn failed(&mut self, error: QuorumError, committed: Loader, next_offset: i64) {
        self.fail_all(error.clone());
        self.metadata = committed;
        self.next_offset = next_offset;
        self.closed = Some(error);
    }

    fn fail_all(&mut self, error: QuorumError) {
        let outcome = Err(error);
        notify(self.in_flight.take(), &outcome);
        for batch in self.batches.drain(..) {
            notify(Some(batch.waiters), &outcome);
        }
    }

    /// Rejects new changes. Pending changes are still appended.
    pub(crate) fn close(&mut self) {
        self.closed.get_or_insert(QuorumError::Stopped);
    }

    /// Whether new changes are rejected.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_some()
    }

    /// The error for all further changes, if the quorum has failed or stopped.
    pub(crate) fn closed(&self) -> Option<QuorumError> {
        self.closed.clone()
    }
}

fn notify(waiters: Option<Vec<Waiter>>, outcome: &Result<(), QuorumError>) {
    for waiter in waiters.into_iter().flatten() {
        // The caller may no longer wait.
        let _ = waiter.send(outcome.clone());
    }
}

/// The encoded records of one change.
struct EncodedChange {
    values: Vec<Bytes>,
    /// Upper limit of the bytes that the records add to a batch.
    bytes_max: usize,
}

impl EncodedChange {
    /// Encodes the records in versions that every node of the cluster can read.
    /// Records that do not fit into one batch become a transaction.
    fn new(records: &[MetadataRecord], image: &Image) -> Result<EncodedChange, QuorumError> {
        let version = image.features.metadata_version();
        let encode = |record: &MetadataRecord| metadata_record::encode(record, version.record_version(record));
        let values = records.iter().map(encode).collect::<Result<Vec<_>, _>>()?;
        let encoded = EncodedChange::of(values);
        if encoded.fits(&BatchBuilder::new(0, Compression::None)) {
            return Ok(encoded);
        }

        if !version.has_transactions() {
            return Err(QuorumError::TooLarge { records: records.len(), bytes: encoded.bytes_max });
        }

        let begin = metadata_record::encode(&BeginTransactionRecord { name: None }.into(), 0)?;
        let end = metadata_record::encode(&EndTransactionRecord {}.into(), 0)?;
        Ok(EncodedChange::of(std::iter::once(begin).chain(encoded.values).chain([end]).collect()))
    }

    fn of(values: Vec<Bytes>) -> EncodedChange {
        let bytes_max = values.iter().map(value_bytes_max).sum();
        EncodedChange { values, bytes_max }
    }

    fn fits(&self, builder: &BatchBuilder) -> bool {
        fits(builder, self.bytes_max, self.values.len())
    }
}

fn value_bytes_max(value: &Bytes) -> usize {
    BatchBuilder::record_bytes_max(None, Some(value), &[])
}

fn fits(builder: &BatchBuilder, bytes_max: usize, records: usize) -> bool {
    let count = usize::try_from(builder.records_count()).unwrap_or(usize::MAX);
    builder.size_in_bytes() + bytes_max <= BATCH_BYTES_MAX && count.saturating_add(records) <= BATCH_RECORDS_MAX
}

#[cfg(test)]
mod tests {
    use kraft::{KRaftVersions, ReplicaKey};
    use metadata::MetadataVersion;
    use protocol::Uuid;
    use protocol::messages::{ConfigRecord, FeatureLevelRecord, RemoveTopicRecord, TopicRecord};
    use protocol::records::{BatchHeader, records};

    use super::*;

    fn topic(number: u128) -> MetadataRecord {
        let topic_id = Uuid((number + 1_000).to_be_bytes());
        TopicRecord { name: format!("topic-{number}"), topic_id }.into()
    }

    /// Pending changes of a cluster with this `metadata.version`.
    fn changes(version: i16) -> PendingChanges {
        let mut committed = Loader::default();
        let level = FeatureLevelRecord { name: metadata::METADATA_VERSION.to_owned(), feature_level: version };
        committed.apply(&level.into()).unwrap();
        let mut changes = PendingChanges::default();
        changes.activate(committed, 50, false);
        changes
    }

    /// Takes the next batch of records.
    fn take(changes: &mut PendingChanges) -> Option<Bytes> {
        match changes.take()?.content {
            NextContent::Records(batch, _) => Some(batch),
            NextContent::Voters(voter) => panic!("{voter:?} instead of records"),
        }
    }

    fn decide(changes: &mut PendingChanges, records: Vec<MetadataRecord>) -> Result<DecidedChange<i64>, QuorumError> {
        changes.decide(1_000, None, |_, offset| (records, offset))
    }

    fn outcome(decided: &mut DecidedChange<i64>) -> Option<bool> {
        decided.outcome.as_mut().and_then(|outcome| outcome.try_recv().ok()).map(|result| result.is_ok())
    }

    #[test]
    fn all_records_of_a_batch_have_the_same_timestamp() {
        let mut changes = changes(30);
        for now_ms in [1_000, 1_001, 999] {
            changes.decide(now_ms, None, |_, _| (vec![topic(now_ms as u128)], ())).unwrap();
        }
        let batch = take(&mut changes).unwrap();
        let all: Vec<i64> = records(&batch, 1 << 20).unwrap().map(|record| record.unwrap().timestamp).collect();
        assert_eq!(all, [1_000; 3]);
    }

    #[test]
    fn changes_share_a_batch_and_are_committed_together() {
        let mut changes = changes(30);
        let mut first = decide(&mut changes, vec![topic(1), topic(2)]).unwrap();
        let mut second = decide(&mut changes, vec![topic(3)]).unwrap();
        assert_eq!((first.reply, first.end_offset, second.reply, second.end_offset), (50, 52, 52, 53));
        let batch = take(&mut changes).unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!((header.base_offset, header.records_count, header.max_timestamp), (50, 3, 1_000));
        let mut third = decide(&mut changes, vec![topic(4)]).unwrap();
        assert_eq!([&mut first, &mut second, &mut third].map(outcome), [None; 3]);
        changes.committed();
        assert_eq!([&mut first, &mut second, &mut third].map(outcome), [Some(true), Some(true), None]);
        assert_eq!(BatchHeader::parse(&take(&mut changes).unwrap()).unwrap().base_offset, 53);
        assert!(take(&mut changes).is_none());
    }

    #[test]
    fn the_voters_have_their_own_batch_and_are_logged_once() {
        let mut changes = changes(30);
        let key = ReplicaKey { id: 1, directory_id: Uuid([7; 16]) };
        let voter = Voter { key, listeners: Vec::new(), kraft_versions: KRaftVersions { min: 0, max: 1 } };
        decide(&mut changes, vec![topic(1)]).unwrap();
        for _ in 0..2 {
            assert!(changes.log_voters(1_000, None, voter.clone()).unwrap().is_some());
        }
        assert_eq!(decide(&mut changes, vec![topic(2)]).unwrap().reply, 53);
        let batches = std::iter::from_fn(|| changes.take());
        let batches = batches.map(|next| (next.base_offset, matches!(next.content, NextContent::Voters(_))));
        assert_eq!(batches.collect::<Vec<_>>(), [(50, false), (51, true), (53, false)]);
    }

    #[test]
    fn records_are_written_in_the_version_of_the_cluster() {
        for (version, expected) in [(7, 0), (17, 1), (30, 2)] {
            let mut changes = changes(version);
            let partition = protocol::messages::PartitionRecord {
                topic_id: Uuid(1_001_u128.to_be_bytes()),
                partition_id: 0,
                ..Default::default()
            };
            assert_eq!(MetadataVersion(version).record_version(&partition.clone().into()), expected);
            decide(&mut changes, vec![topic(1), partition.into()]).unwrap();
            let batch = take(&mut changes).unwrap();
            let value = records(&batch, 1 << 20).unwrap().nth(1).unwrap().unwrap().value.unwrap();
            assert_eq!(value[2], expected as u8, "frame version, key, version");
        }
    }

    #[test]
    fn pending_changes_fail_with_the_batch_before_them_and_are_discarded() {
        let mut changes = changes(30);
        let mut first = decide(&mut changes, vec![topic(1)]).unwrap();
        take(&mut changes).unwrap();
        let mut second = decide(&mut changes, vec![topic(2)]).unwrap();
        let mut reader = decide(&mut changes, vec![]).unwrap();
        changes.failed(QuorumError::Failed("no disk".into()), Loader::default(), 50);
        assert_eq!([&mut first, &mut second, &mut reader].map(outcome), [Some(false); 3]);
        assert_eq!((changes.metadata.image(), changes.next_offset), (&Image::default(), 50));
        assert!(take(&mut changes).is_none());
        assert!(matches!(decide(&mut changes, vec![topic(3)]), Err(QuorumError::Failed(_))));
    }

    #[test]
    fn a_full_disk_allows_only_changes_that_free_space() {
        let mut changes = changes(30);
        decide(&mut changes, vec![topic(1)]).unwrap();
        let removal = || RemoveTopicRecord { topic_id: Uuid(1_001_u128.to_be_bytes()) }.into();
        let setting = || ConfigRecord { name: "retention.ms".to_owned(), ..Default::default() }.into();
        let mut change = |has_reserve, records: Vec<MetadataRecord>| {
            let disk_full = DiskFull { error: StorageError::Failing("full".into()), has_reserve };
            match changes.decide(1_000, Some(disk_full), |_, _| (records, ())) {
                Ok(_) => true,
                Err(QuorumError::DiskFull(_)) => false,
                Err(error) => panic!("{error}"),
            }
        };
        assert!(!change(true, vec![topic(2)]) && !change(true, vec![removal(), topic(2)]));
        assert!(!change(false, vec![removal()]) && change(false, vec![]));
        assert!(change(true, vec![setting()]) && change(true, vec![removal()]));
    }

    #[test]
    fn a_change_without_records_waits_only_for_changes_in_flight() {
        let mut changes = changes(30);
        assert!(decide(&mut changes, vec![]).unwrap().outcome.is_none());
        decide(&mut changes, vec![topic(1)]).unwrap();
        take(&mut changes).unwrap();
        let mut reader = decide(&mut changes, vec![]).unwrap();
        assert_eq!((outcome(&mut reader), reader.end_offset), (None, 51));
        changes.committed();
        assert_eq!(outcome(&mut reader), Some(true));
        assert!(decide(&mut changes, vec![]).unwrap().outcome.is_none());
    }

    #[test]
    fn a_change_that_fails_in_the_middle_has_no_effect() {
        let mut changes = changes(30);
        let removal = RemoveTopicRecord { topic_id: Uuid([9; 16]) };
        assert!(matches!(decide(&mut changes, vec![topic(1), removal.into()]), Err(QuorumError::Unfit(_))));
        assert!(take(&mut changes).is_none() && changes.metadata.image().topics.is_empty());
        assert_eq!(decide(&mut changes, vec![topic(1)]).unwrap().reply, 50);
    }

    #[test]
    fn a_change_that_exceeds_a_batch_becomes_a_transaction_or_fails_in_old_versions() {
        let many = || (0..10_001).map(topic).collect::<Vec<_>>();
        let refused = decide(&mut changes(12), many());
        assert!(matches!(refused, Err(QuorumError::TooLarge { records: 10_001, .. })));
        let mut changes = changes(13);
        assert_eq!(decide(&mut changes, many()).unwrap().end_offset, 50 + 10_003);
        assert_eq!(sizes(&mut changes), [(10_000, true), (3, true)]);
        let long = |number: u128| {
            let topic_id = Uuid((number + 50_000).to_be_bytes());
            TopicRecord { name: format!("{number:030000}"), topic_id }.into()
        };
        decide(&mut changes, (0..300).map(long).collect()).unwrap();
        let sizes = sizes(&mut changes);
        assert_eq!((sizes.len(), sizes[0].0 + sizes[1].0), (2, 302));
        assert!(sizes.iter().all(|(_, fits)| *fits));
    }

    /// The number of records in each batch, and whether its size is allowed.
    fn sizes(changes: &mut PendingChanges) -> Vec<(i32, bool)> {
        let size = |batch: Bytes| {
            let header = BatchHeader::parse(&batch).unwrap();
            (header.records_count, batch.len() <= BATCH_BYTES_MAX)
        };
        std::iter::from_fn(|| take(changes)).map(size).collect()
    }
}

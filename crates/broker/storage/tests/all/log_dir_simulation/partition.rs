//! The producers and the followers of a partition.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use host::Random;
use host::sim::SeededRandom;
use host::threads::uptime;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, end_txn_marker, set_base_offset_and_epoch};
use storage::files::names;
use storage::segment::SegmentError;
use storage::{AppendError, AppendInfo, Log, LogConfig, LogDir, Origin, StorageError, TopicIdPartition};

use crate::log_dir_simulation::model::{Batch, Model};
use crate::log_dir_simulation::settings::{self, Choose};
use crate::support::{NOW_MS, id, wait_until};

const TRANSACTIONAL_PRODUCERS: u64 = 3;

/// Returns the simulated time in milliseconds since 1970.
pub fn now_ms() -> i64 {
    NOW_MS + uptime().as_millis() as i64
}

pub struct Partition {
    pub id: TopicIdPartition,
    pub config: LogConfig,
    /// The high watermark waits for followers, and changes of the leader truncate the log.
    pub has_followers: bool,
    pub model: Model,
    leader_epoch: i32,
    keys: u64,
    value_bytes_max: u64,
}

impl Partition {
    pub fn new(number: i32, random: &SeededRandom) -> Partition {
        let config = settings::log_config(random);
        let has_followers = !config.ack_from_memory && random.one_in(3);
        let value_bytes_max = random.one_of(&[20, 600, 4_000]).min(u64::from(config.segment_bytes) / 8);
        let keys = random.one_of(&[3, 30]);
        tracing::info!(number, has_followers, ?config, "a partition");
        let model = Model::default();
        Partition { id: id("t", number), config, has_followers, model, leader_epoch: 0, keys, value_bytes_max }
    }

    /// Leads the partition in a new leader epoch.
    pub fn lead(&mut self, log: &Arc<Log>) {
        self.leader_epoch += 1;
        let lead = if self.has_followers { Log::lead_followers } else { Log::become_leader };
        lead(log, self.leader_epoch).expect("the leader epoch is new");
        log.set_all_in_sync(true);
        log.raise_high_watermark(self.model.committed_end);
    }

    /// On a full disk, retention deletes segments without storing the log start offset. With followers, the broker's
    /// repair raises it. `check_content` then verifies that these records have expired.
    pub fn repair_start(&self, log: &Arc<Log>, segment_bases: &[i64]) {
        let start = log.local_log_start_offset();
        let first = segment_bases.first().copied().unwrap_or(0);
        if self.has_followers && self.config.retention.delete && first > start {
            assert!(start >= self.model.start_min, "{}: the log starts at {start}", self.id);
            assert!(first <= self.model.committed_end, "{}: uncommitted records below {first} have expired", self.id);
            assert_eq!(
                log.corrupt_ranges().first(),
                Some(&(start..first)),
                "{}: readers must not skip the records",
                self.id
            );
            log.advance_log_start(first).expect("the disk works");
        }
    }

    /// Changes the log in a random way.
    pub fn change(&mut self, dir: &LogDir, log: &Arc<Log>, random: &SeededRandom) {
        if let Some(offset) = self.model.truncating_to {
            return self.truncate(log, offset);
        }
        match random.below(40) {
            0 if self.has_followers => self.truncate(log, self.uncommitted_offset(random)),
            1..8 if self.has_followers => {
                self.model.committed_end = self.uncommitted_offset(random);
                log.raise_high_watermark(self.model.committed_end);
            }
            8 if self.config.retention.delete => self.delete_records(dir, log, random),
            9..14 => self.wait_for_outcomes(),
            _ => {
                for _ in 0..random.one_of(&[1, 1, 1, 8]) {
                    _ = self.append(log, random);
                }
            }
        }
    }

    /// Returns the end of an acknowledged batch that is not committed, or else the end of the committed ones.
    fn uncommitted_offset(&self, random: &SeededRandom) -> i64 {
        let from = self.model.committed_end;
        let to = self.model.acknowledged_end();
        let offset = from + random.below((to - from + 1) as u64) as i64;
        self.model.batch_from(offset).map_or(to, |batch| batch.header.base_offset)
    }

    /// Appends a random batch, and returns whether the log accepted it.
    pub fn append(&mut self, log: &Arc<Log>, random: &SeededRandom) -> bool {
        let now_ms = now_ms();
        let (bytes, origin) = self.next_batch(log, now_ms, random);
        let appended = match log.append(bytes.clone(), AppendInfo { leader_epoch: self.leader_epoch, now_ms, origin }) {
            Ok(appended) => appended,
            // The sequence number is too high if the log has just lost appends.
            Err(AppendError::Storage(_) | AppendError::Producer(_)) => return false,
            Err(error) => panic!("{} rejects a valid batch: {error}", self.id),
        };
        let offset = appended.base_offset;
        tracing::debug!(log = %self.id, offset, appended.last_offset, ?origin, "append");
        let is_free = (self.model.acknowledged_end()..=self.model.end()).contains(&offset);
        assert!(is_free && !appended.duplicate, "{} appends at {offset}, but ends at {}", self.id, self.model.end());
        self.model.truncate(offset);
        let mut bytes = BytesMut::from(bytes);
        set_base_offset_and_epoch(&mut bytes, offset, self.leader_epoch);
        let batch = Batch::new(bytes.freeze());
        let outcome = batch.outcome.clone();
        appended.pending.when_acknowledged(Box::new(move |result| _ = outcome.set(result.is_ok())));
        self.model.push(batch, self.config.retention.bytes);
        true
    }

    /// Returns a marker, records of a transaction, or other records.
    fn next_batch(&self, log: &Log, now_ms: i64, random: &SeededRandom) -> (Bytes, Origin) {
        let producer_id = random.below(TRANSACTIONAL_PRODUCERS) as i64;
        let producer = log.producers().into_iter().find(|producer| producer.producer_id == producer_id);
        let is_open = producer.as_ref().is_some_and(|producer| producer.current_txn_first_offset >= 0);
        if random.one_in(if is_open { 2 } else { 20 }) {
            let commits = self.model.decision_for(producer_id).unwrap_or(random.one_in(2));
            return (end_txn_marker(now_ms, producer_id, 0, commits, 1), Origin::Coordinator);
        }
        let mut builder = BatchBuilder::new(0, random.one_of(&[Compression::None, Compression::Snappy]));
        if !random.one_in(4) {
            let sequence = producer.map_or(0, |producer| producer.last_sequence + 1);
            builder = builder.producer(producer_id, 0, sequence).transactional();
        }
        for _ in 0..=random.below(3) {
            let mut value = vec![0; 8 + random.below(self.value_bytes_max) as usize];
            random.fill(&mut value[..8]);
            let key = random.below(self.keys).to_string();
            let value = (!random.one_in(8)).then_some(&value[..]);
            builder.push(now_ms - random.below(50) as i64, Some(key.as_bytes()), value, &[]);
        }
        (builder.build(), Origin::Client)
    }

    pub fn wait_for_outcomes(&self) {
        let has_outcome = |batch: &Batch| batch.outcome.get().is_some();
        wait_until("each append has an outcome", || self.model.batches.iter().all(has_outcome));
    }

    /// Truncates the log as a follower, and then leads it again. After an error, the next change repeats this.
    pub fn truncate(&mut self, log: &Arc<Log>, offset: i64) {
        self.model.truncating_to = Some(offset);
        self.model.decided.extend(self.model.outcomes());
        self.leader_epoch += 1;
        log.become_follower(self.leader_epoch).expect("the leader epoch is new");
        let truncated = log.truncate(offset, self.leader_epoch);
        tracing::debug!(log = %self.id, offset, ?truncated, "truncate");
        if truncated.is_ok() {
            self.model.truncating_to = None;
            self.model.truncate(offset);
            self.lead(log);
        } else if truncated.is_err_and(|error| self.needs_repair(offset, &error))
            && !log.fence_truncations(self.leader_epoch)
        {
            // No replica repairs the batch here. The log has canceled the truncation, so it must keep all records.
            self.model.truncating_to = None;
            self.lead(log);
        }
    }

    /// Returns whether a truncation has failed in a segment with a misplaced batch before its offset.
    fn needs_repair(&self, offset: i64, error: &AppendError) -> bool {
        let AppendError::Storage(StorageError::Segment(error)) = error else { return false };
        let SegmentError::Corrupt { path, .. } = &**error else { return false };
        let base = path.file_name().and_then(|name| names::offset_in(name.to_str()?, names::LOG));
        let searched = base.expect("the error names a segment")..offset;
        self.model.damaged.iter().any(|damaged| damaged.is_misplaced && searched.contains(&damaged.base_offset))
    }

    fn delete_records(&mut self, dir: &LogDir, log: &Arc<Log>, random: &SeededRandom) {
        let offset = random.below(log.high_watermark() as u64 + 1) as i64;
        self.model.start_max = self.model.start_max.max(offset);
        let Ok(Some(lsn)) = log.delete_records(offset) else { return };
        let deleted = dir.journal().wait_durable(lsn);
        tracing::debug!(log = %self.id, offset, ?deleted, "delete records");
        if deleted.is_ok() {
            self.model.start_min = self.model.start_min.max(offset.min(log.local_log_start_offset()));
        }
    }
}

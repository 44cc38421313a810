//! Joins the newest records of a partition into one more object, and ends the open transactions, whose coordinator is
//! lost. These records are in the tail backups, and in the objects beyond the last stable offset of a point.

use futures::{StreamExt, TryStreamExt, stream};
use protocol::Arrival;
use protocol::messages::{TierAbort, TierEpoch, TierIndex, TierObject, TierTailBackup};
use protocol::records::{BatchHeader, Batches, end_txn_marker, read_end_txn, set_base_offset_and_epoch};
use storage::files::{Malformed, producer_snapshot};
use storage::producers::Producers;
use storage::{AbortedTransaction, ProducerEntry};
use tier::ObjectBuilder;
use tier::restore::{Plan, end_of};
use tier::tail_backups::{self, TailBackupName, epoch_before};

use super::objects::{Fault, READS_AHEAD, load, read_chunks, unless_damaged, without};
use super::partition::{Copier, NewObject};

/// Returns the producers with an open transaction at the end of an object.
///
/// A restore forgets all other producers. The new cluster can have given out their ids before, and would drop new
/// batches as duplicates.
pub(super) fn open_transactions(index: &TierIndex) -> Result<Vec<ProducerEntry>, Malformed> {
    let all = if index.producers.is_empty() { Vec::new() } else { producer_snapshot::decode(&index.producers)? };
    Ok(all.into_iter().filter(|it| it.current_txn_first_offset >= 0).collect())
}

/// How the restored log ends.
pub(super) struct Ending {
    /// The objects between the copied ones and the tail backups.
    pub(super) unstable: Vec<TierObject>,
    /// No record from this offset on is restored.
    pub(super) limit: i64,
    /// The point has decided the commits of these producers, for their transactions that begin below `point_end`.
    pub(super) committing_producers: Vec<i64>,
    pub(super) point_end: i64,
}

/// The log after the last object (pure). It needs the producer state of `storage`, on which the crate `tier` must not
/// depend.
struct Tail {
    end: i64,
    producers: Producers,
    aborted: Vec<TierAbort>,
    epochs: Vec<TierEpoch>,
    /// The first offsets of the transactions that are committed, but can lack their markers.
    committed: Vec<i64>,
}

impl Tail {
    /// An object ends below the last stable offset, so its index has the outcome of each open transaction.
    fn after(index: &TierIndex, end: i64, mut epochs: Vec<TierEpoch>) -> Result<Tail, Malformed> {
        let open = open_transactions(index)?;
        let is_aborted = |id| index.aborted.iter().any(|it| it.producer_id == id && it.last_offset >= end);
        let committed =
            open.iter().filter(|it| !is_aborted(it.producer_id)).map(|it| it.current_txn_first_offset).collect();
        epochs.retain(|it| it.start_offset < end);
        let producers = Producers::from_snapshot(&open);
        Ok(Tail { end, producers, aborted: Vec::new(), epochs, committed })
    }

    /// Returns false for a batch that the log has already, because tail backups can overlap.
    fn add(&mut self, header: &BatchHeader, batch: &[u8]) -> bool {
        if header.next_offset() <= self.end {
            return false;
        }

        let marker = if header.is_control() { read_end_txn(batch).ok().flatten() } else { None };
        if let Some(AbortedTransaction { producer_id, first_offset, last_offset, .. }) =
            self.producers.record(header, marker)
        {
            self.aborted.push(TierAbort { producer_id, first_offset, last_offset });
        }

        if header.partition_leader_epoch > self.epochs.last().map_or(-1, |it| it.epoch) {
            self.epochs.push(TierEpoch { epoch: header.partition_leader_epoch, start_offset: self.end });
        }

        self.end = header.next_offset();
        self.producers.high_watermark_moved(self.end);
        true
    }

    /// Returns the batches below `limit` that the log did not have.
    fn add_all(&mut self, batches: &[u8], limit: i64) -> Vec<u8> {
        let mut added = Vec::new();
        for (header, batch) in Batches::new(batches).flatten() {
            if header.next_offset() <= limit && self.add(&header, batch) {
                added.extend_from_slice(batch);
            }
        }
        added
    }

    /// Lets the open transactions of these producers commit, if they begin below an offset.
    fn commit(&mut self, producer_ids: &[i64], below: i64) {
        let decided = self.producers.to_snapshot().into_iter().filter(|it| producer_ids.contains(&it.producer_id));
        self.committed.extend(decided.map(|it| it.current_txn_first_offset).filter(|first| (0..below).contains(first)));
    }

    /// Returns the markers for the open transactions. One with an unknown outcome is aborted.
    fn close(&mut self, leader_epoch: i32) -> Vec<u8> {
        let open = self.producers.to_snapshot().into_iter().filter(|it| it.current_txn_first_offset >= 0);
        let marker = |it: ProducerEntry| {
            let is_committed = self.committed.contains(&it.current_txn_first_offset);
            let mut marker =
                end_txn_marker(it.timestamp, it.producer_id, it.epoch, is_committed, it.coordinator_epoch.max(0))
                    .to_vec();
            set_base_offset_and_epoch(&mut marker, self.end, leader_epoch);
            self.add(&BatchHeader::parse(&marker).expect("the marker was just built"), &marker);
            marker
        };
        open.flat_map(marker).collect()
    }
}

impl Copier<'_> {
    /// Returns the newest intact tail backup, or an empty one. Removes the newer names.
    pub(super) async fn newest_tail_backup(
        &mut self,
        names: &mut Vec<TailBackupName>,
    ) -> Result<TierTailBackup, Fault> {
        while let Some(name) = tail_backups::newest(names) {
            match unless_damaged(
                load(&*self.restore.source.store, &self.tail_backup_keys[&name]).await,
                &mut self.damage,
            )? {
                Some(tail_backup) => return Ok(tail_backup),
                None => names.retain(|it| *it != name),
            }
        }
        Ok(TierTailBackup::default())
    }

    /// Adds the object to the plan's manifest. Returns the end of the restored records, without the new markers.
    pub(super) async fn join_tail_backups(&mut self, plan: &mut Plan, ending: Ending) -> Result<i64, Fault> {
        let store = &*self.restore.source.store;
        let manifest = &mut plan.manifest;
        let start = end_of(manifest).max(manifest.log_start_offset);
        let (index, epochs) = match manifest.objects.last() {
            Some(last) => (load(store, &self.from.index_key(last)).await?, manifest.epochs.clone()),
            None => Default::default(),
        };
        let last_epoch = if ending.unstable.is_empty() { epoch_before(&epochs, start) } else { -1 };
        let mut tail = Tail::after(&index, start, epochs).map_err(|error| Fault::damage(self.from.as_str(), error))?;
        let mut new = NewObject { builder: ObjectBuilder::new(plan.name.object(start)), upload: None };

        // No record may follow a damaged object, because that can have the marker that aborts earlier records.
        let added = self.add_unstable(&ending, &mut tail, &mut new).await;
        let chain = match unless_damaged(added, &mut self.damage)? {
            Some(end) => tail_backups::chain(&plan.tail_backups, end, last_epoch, &plan.newest_tail_backup.epochs),
            None => Vec::new(),
        };

        let keys = &self.tail_backup_keys;
        let erased = &self.erased;
        let read = |key: String| async move {
            let tail_backup = load::<TierTailBackup>(store, &key).await?;
            let arrival = tail_backup.arrival();
            without(erased, &key, tail_backup.batches).map(|batches| (batches, arrival))
        };
        let mut arrival = ending.unstable.iter().map(TierObject::arrival).fold(Arrival::default(), Arrival::join);
        let mut reads = stream::iter(&chain).map(|name| read(keys[name].clone())).buffered(READS_AHEAD);
        while let Some(read) = reads.next().await
            && let Some((batches, next_arrival)) = unless_damaged(read, &mut self.damage)?
        {
            arrival = arrival.join(next_arrival);
            self.write(&mut new, tail.add_all(&batches, ending.limit).into()).await?;
        }

        let end = tail.end;
        tail.commit(&ending.committing_producers, ending.point_end);
        let markers = tail.close(plan.name.leader_epoch);
        if tail.end > start {
            self.write(&mut new, markers.into()).await?;
            let index = TierIndex { aborted: tail.aborted, ..Default::default() };
            manifest.objects.push(self.finish(new, tail.end, index).await?.with_arrival(arrival));
        }
        manifest.epochs = tail.epochs;
        Ok(end)
    }

    /// Adds the records of the unstable objects. Returns the offset at which the tail backups continue.
    async fn add_unstable(&self, ending: &Ending, tail: &mut Tail, new: &mut NewObject) -> Result<i64, Fault> {
        let store = &self.restore.source.store;
        let mut end = tail.end;
        for object in &ending.unstable {
            let key = self.from.log_key(object);
            if object.base_offset > end {
                return Err(Fault::Damage(format!("the records before `{key}` are missing")));
            }

            let index: TierIndex = load(&**store, &self.from.index_key(object)).await?;
            let mut chunks = read_chunks(store, &key, &index.chunks, &self.erased);
            while let Some(chunk) = chunks.try_next().await? {
                self.write(new, tail.add_all(&chunk, ending.limit).into()).await?;
            }
            end = object.end_offset;
        }
        Ok(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_commits_only_the_transactions_that_it_has_decided() {
        let open = |id| ProducerEntry { producer_id: id, current_txn_first_offset: id, ..Default::default() };
        let producers = Producers::from_snapshot(&[open(5), open(6), open(8)]);
        let mut tail = Tail { end: 10, producers, aborted: Vec::new(), epochs: Vec::new(), committed: Vec::new() };

        // The transaction of producer 8 has begun after the point, so it is a later one.
        tail.commit(&[5, 8], 7);
        tail.close(1);
        assert_eq!(Vec::from_iter(tail.aborted.iter().map(|it| it.producer_id)), [6, 8]);
    }

    #[test]
    fn no_batch_beyond_the_cut_is_restored() {
        let batch = |offset| {
            let mut marker = end_txn_marker(0, 1, 0, true, 0).to_vec();
            set_base_offset_and_epoch(&mut marker, offset, 0);
            marker
        };
        let mut tail = Tail::after(&TierIndex::default(), 10, Vec::new()).unwrap();
        assert_eq!(tail.add_all(&[9, 10, 11].map(batch).concat(), 11), batch(10));
        assert_eq!(tail.end, 11);
    }

    #[test]
    fn a_transaction_that_began_in_an_object_ends_as_the_index_says() {
        let open = |id| ProducerEntry { producer_id: id, current_txn_first_offset: id, ..Default::default() };
        let abort = |id, last_offset| TierAbort { producer_id: id, first_offset: id, last_offset };
        let producers = producer_snapshot::encode(vec![open(5), open(6)], None).into();
        let index = TierIndex { producers, aborted: vec![abort(5, 3), abort(6, 99)], ..Default::default() };
        let mut tail = Tail::after(&index, 10, Vec::new()).unwrap();
        let markers = tail.close(7);
        let outcome =
            |(header, batch): (BatchHeader, _)| (header.producer_id, read_end_txn(batch).unwrap().unwrap().committed);
        assert_eq!(Batches::new(&markers).flatten().map(outcome).collect::<Vec<_>>(), [(5, true), (6, false)]);
        assert_eq!((tail.aborted, tail.epochs), (vec![abort(6, 11)], vec![TierEpoch { epoch: 7, start_offset: 10 }]));
    }
}

//! Joins the tail backups of a partition into one more object, and ends the open transactions, whose coordinator is
//! lost.

use futures::{StreamExt, stream};
use protocol::messages::{TierAbort, TierEpoch, TierIndex, TierTailBackup};
use protocol::records::{BatchHeader, Batches, end_txn_marker, read_end_txn, set_base_offset_and_epoch};
use storage::files::{Malformed, producer_snapshot};
use storage::producers::Producers;
use storage::{AbortedTransaction, ProducerEntry};
use tier::ObjectBuilder;
use tier::restore::{Plan, end_of};
use tier::tail_backups::{self, TailBackupName, epoch_before};

use super::partition::{Copier, NewObject};
use crate::commands::storage::objects::{Fault, READS_AHEAD, load, unless_damaged, without};

/// Returns the producers with an open transaction at the end of an object.
///
/// A restore forgets all other producers. The new cluster can have given out their ids before, and would drop new
/// batches as duplicates.
pub(super) fn open_transactions(index: &TierIndex) -> Result<Vec<ProducerEntry>, Malformed> {
    let all = if index.producers.is_empty() { Vec::new() } else { producer_snapshot::decode(&index.producers)? };
    Ok(all.into_iter().filter(|it| it.current_txn_first_offset >= 0).collect())
}

/// The log after the last object (pure). It needs the producer state of `storage`, on which the crate `tier` must not
/// depend.
struct Tail {
    end: i64,
    producers: Producers,
    aborted: Vec<TierAbort>,
    epochs: Vec<TierEpoch>,
    /// The first offsets of the committed transactions that are open at the end of the last object.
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
        let marker = header.is_control().then(|| read_end_txn(batch).ok().flatten()).flatten();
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
            match unless_damaged(load(&*self.restore.source.store, &name.key(&self.from)).await, &mut self.damage)? {
                Some(tail_backup) => return Ok(tail_backup),
                None => names.retain(|it| *it != name),
            }
        }
        Ok(TierTailBackup::default())
    }

    /// Adds the object to the plan's manifest. Returns the end of the restored records, without the new markers.
    pub(super) async fn join_tail_backups(&mut self, plan: &mut Plan) -> Result<i64, Fault> {
        let store = &*self.restore.source.store;
        let manifest = &mut plan.manifest;
        let start = end_of(manifest).max(manifest.log_start_offset);
        let (index, epochs) = match manifest.objects.last() {
            Some(last) => (load(store, &self.from.index_key(last)).await?, manifest.epochs.clone()),
            None => Default::default(),
        };
        let chain = tail_backups::chain(
            &plan.tail_backups,
            start,
            epoch_before(&epochs, start),
            &plan.newest_tail_backup.epochs,
        );
        let mut tail = Tail::after(&index, start, epochs).map_err(|error| Fault::damage(self.from.as_str(), error))?;
        let mut new = NewObject { builder: ObjectBuilder::new(plan.name.object(start)), upload: None };
        let from = &self.from;
        let erased = &self.erased;
        let read =
            |key: String| async move { without(erased, &key, load::<TierTailBackup>(store, &key).await?.batches) };
        let mut reads = stream::iter(&chain).map(|name| read(name.key(from))).buffered(READS_AHEAD);
        while let Some(read) = reads.next().await
            && let Some(batches) = unless_damaged(read, &mut self.damage)?
        {
            let added =
                Batches::new(&batches).flatten().filter(|(header, batch)| tail.add(header, batch)).map(|it| it.1);
            self.write(&mut new, added.collect::<Vec<_>>().concat().into()).await?;
        }
        let end = tail.end;
        let markers = tail.close(plan.name.leader_epoch);
        if tail.end > start {
            self.write(&mut new, markers.into()).await?;
            let index = TierIndex { aborted: tail.aborted, ..Default::default() };
            manifest.objects.push(self.finish(new, tail.end, index).await?);
        }
        manifest.epochs = tail.epochs;
        Ok(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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

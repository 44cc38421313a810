//! The records that clients have seen, and the checks that these records remain.

use std::collections::BTreeSet;

use crate::cluster::log::{Log, Record};

#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct History {
    /// The records that consumers could read, by offset.
    readable: Vec<Option<Record>>,
    /// The records that producers know to be committed, with their offsets.
    acknowledged: Vec<(i64, Record)>,
    /// The records that a leader has deleted, with their offsets.
    deleted: BTreeSet<(i64, Record)>,
    /// The leader of each leader epoch.
    leaders: Vec<Option<i32>>,
    /// The leader epoch of the last unclean election. Records from before may be lost.
    unclean_epoch: i32,
}

impl History {
    pub fn elected_uncleanly(&mut self, leader_epoch: i32) {
        self.unclean_epoch = leader_epoch;
        self.readable.clear();
        self.acknowledged.clear();
    }

    /// Whether an unclean election may have lost committed records.
    pub fn lost_records(&self) -> bool {
        self.unclean_epoch > 0
    }

    /// A broker starts to lead. `newest` is the newest leader epoch of the controller.
    pub fn leads(&mut self, broker_id: i32, log: &Log, newest: i32) {
        let epoch = log.leader_epoch as usize;
        if self.leaders.len() <= epoch {
            self.leaders.resize(epoch + 1, None);
        }
        let leader = *self.leaders[epoch].get_or_insert(broker_id);
        assert_eq!(leader, broker_id, "two leaders in leader epoch {epoch}");
        if log.leader_epoch == newest {
            self.check_contents(log);
        }
    }

    /// Checks that the log has all records that clients have seen.
    pub fn check_contents(&self, log: &Log) {
        let is_needed = |record: &(i64, Record)| record.0 >= log.offsets().start || !self.deleted.contains(record);
        let readable = (0..).zip(&self.readable).filter_map(|(offset, record)| Some((offset, (*record)?)));
        for (offset, record) in readable.filter(is_needed) {
            assert_eq!(log.get(offset), Some(record), "the leader lacks record {offset}, which a consumer has read");
        }
        for (offset, record) in self.acknowledged.iter().copied().filter(is_needed) {
            assert_eq!(log.get(offset), Some(record), "the leader lacks the acknowledged record {offset}");
        }
    }

    /// Returns the records that clients have seen, and that no leader has deleted.
    pub fn committed(&self) -> impl Iterator<Item = (i64, Record)> {
        let readable = (0..).zip(&self.readable).filter_map(|(offset, record)| Some((offset, (*record)?)));
        readable.chain(self.acknowledged.iter().copied()).filter(|record| !self.deleted.contains(record))
    }

    /// Whether a leader has acknowledged a record with a larger value.
    pub fn has_acknowledged_after(&self, value: u32) -> bool {
        self.acknowledged.iter().any(|(_, record)| record.value > value)
    }

    /// A leader deletes the records below its high watermark.
    pub fn deletes(&mut self, log: &Log) {
        self.deleted.extend((0..log.high_watermark).filter_map(|offset| Some((offset, log.get(offset)?))));
    }

    pub fn acknowledged(&mut self, log: &Log, offset: i64, record: Record) {
        if log.leader_epoch >= self.unclean_epoch {
            self.acknowledged.push((offset, record));
        }
    }

    /// Consumers can read the records below the new high watermark of a log.
    pub fn high_watermark_rises(&mut self, log: &Log, new: i64) {
        assert!(new >= log.high_watermark, "the high watermark falls from {} to {new}", log.high_watermark);
        if log.leader_epoch < self.unclean_epoch {
            return;
        }
        for offset in log.high_watermark..new {
            if self.readable.len() <= offset as usize {
                self.readable.resize(offset as usize + 1, None);
            }
            let record = log.get(offset);
            let known = &mut self.readable[offset as usize];
            assert!(record.is_none() || known.is_none() || *known == record, "record {offset} changed");
            *known = known.or(record);
        }
    }
}

//! A restore to a point has each earlier acknowledged write, only whole transactions, and no effect without its cause.
//!
//! Whatever any client had seen before a write was sent can be a cause of that write. So the last write of a point
//! gives a *horizon*: the point must have all that the clients had seen by then. That needs no clock of a broker.

mod steps;
mod tests;

use std::collections::BTreeSet;

use protocol::PartitionId;
use protocol::messages::TierPoint;
use protocol::records::{BatchHeader, Record};
use tier::point::{cut_of, stuck_internal_partitions};

use super::moment::{Moment, PartitionCopy, Restored, Target};
use crate::clients::TOPIC;
use crate::cluster::Cluster;
use crate::cluster::clients::Clients;
use crate::cluster::events::Event;
use crate::cluster::features::Feature;
use crate::cluster::outcomes::transaction_number;
use crate::cluster::stored::Content;
use crate::cluster::timeline::Write;
use crate::cluster::transactions::group_id;

/// A topic of the scripts. The history ignores its records.
pub const EVENTS_TOPIC: &str = "events";

impl Cluster<'_> {
    /// Checks each point when it is new, and again when the store has moved furthest away from it.
    pub(super) fn check_points(&self) {
        for same in self.moments.chunk_by(|a, b| a.points().last() == b.points().last()) {
            for moment in [same.first(), same[1..].last()].into_iter().flatten() {
                self.clients.check_point(moment);
            }
        }
    }
}

impl Clients {
    fn check_point(&self, moment: &Moment) {
        // This fault exceeds the guarantees. An outdated leader can answer a round.
        if self.events.contains(Event::RestoredSnapshot) {
            return;
        }

        let restored = moment.restore_to(Target::Point);
        let Some(point) = &restored.point else { return };
        for copy in restored.copies.iter().filter(|it| it.is_at_moment) {
            self.check_copy(moment, copy);
        }

        let copies = Vec::from_iter(restored.copies.iter().filter(|it| it.topic == TOPIC));
        for copy in &copies {
            assert!(copy.is_at_moment || self.may_miss(point, copy), "{} cannot return to its point", copy.log.name);
        }

        // Otherwise the command reports that it has not reached one moment.
        let is_one_moment = copies.iter().all(|it| it.is_at_moment) && stuck_internal_partitions(point).is_empty();
        if is_one_moment && !copies.is_empty() {
            State::new(self, moment, &restored, point, copies).check();
        }
    }

    /// The full copy for a gap waits for no point, and all copies stop waiting after some minutes.
    fn may_miss(&self, point: &TierPoint, copy: &PartitionCopy) -> bool {
        cut_of(point, PartitionId { topic_id: copy.topic_id, partition: copy.number }).is_none()
            || self.history.cleanup.is_compacted
            || self.events.contains(Event::TimeJump)
    }
}

/// The main topic and its groups, after a restore that has reached one moment.
struct State<'a> {
    clients: &'a Clients,
    title: String,
    point: &'a TierPoint,
    /// By partition.
    copies: Vec<&'a PartitionCopy>,
    contents: Vec<Content<'a>>,
    /// The groups with an offset.
    groups: BTreeSet<&'a str>,
}

impl<'a> State<'a> {
    fn new(
        clients: &'a Clients,
        moment: &Moment,
        restored: &'a Restored,
        point: &'a TierPoint,
        copies: Vec<&'a PartitionCopy>,
    ) -> State<'a> {
        let title = format!("the point in the store at {}", moment.seconds());
        let contents = copies.iter().copied().map(|it| it.log.content()).collect();
        let groups = restored.groups.iter().map(|it| it.group_id.as_str()).collect();
        State { clients, title, point, copies, contents, groups }
    }

    fn check(&self) {
        let Clients { history, timeline, events, .. } = self.clients;
        let title = &self.title;
        let mut transactions = self.committed_transactions();
        self.check_transactions(&transactions);
        events.add_if(!transactions.is_empty(), Event::TransactionInPoint);

        let mut writes = self.check_share_starts();
        writes.extend(self.groups.iter().filter_map(|it| it.parse().ok()).map(Write::OffsetCommit));
        writes.extend(transactions.iter().copied().map(Write::TransactionCommit));
        let horizon_ms = self.last_sent_ms(&writes).max(history.earliest_ms(self.point.time_ms));

        for ((partition, offset), known) in history.known.borrow().iter() {
            assert!(
                known.seen_ms() >= horizon_ms || *offset < self.end(*partition),
                "{title} lacks an earlier record: partition={partition} offset={offset}"
            );
        }

        transactions.clear();
        for write in timeline.acknowledged_before(horizon_ms) {
            match write {
                Write::OffsetCommit(offset) => {
                    assert!(self.groups.contains(offset.to_string().as_str()), "{title} lacks the earlier {write:?}");
                }
                Write::TransactionCommit(number) => transactions.extend([number]),
                // A share group repeats its records from the start offset on.
                Write::Acceptance(..) => {}
            }
        }
        self.check_transactions(&transactions);
    }

    /// A partition that is younger than the backup of the metadata has no records.
    fn end(&self, partition: i32) -> i64 {
        self.copies.get(partition as usize).map_or(0, |it| it.end)
    }

    /// Returns the records for a `read_committed` consumer.
    fn committed_records(&self, partition: usize) -> Vec<&(BatchHeader, Record)> {
        let log = &self.copies[partition].log;
        let records = self.contents[partition].records.values();
        records.filter(|(header, _)| !header.is_control() && log.is_committed(header) == Some(true)).collect()
    }

    /// Returns the time at which a client has sent the last of the records, or of the other `writes`.
    fn last_sent_ms(&self, writes: &[Write]) -> i64 {
        let sent_ms = |write: &Write| {
            let sent_ms = self.clients.timeline.sent_ms(*write);
            sent_ms.unwrap_or_else(|| panic!("{} has {write:?}, which no client has sent", self.title))
        };
        // A producer chooses the timestamp before it sends the record. A broker chooses that of a marker.
        let records = self.contents.iter().flat_map(|it| it.records.values());
        let timestamps = records.filter(|(header, _)| !header.is_control()).map(|(_, record)| record.timestamp);
        writes.iter().map(sent_ms).chain(timestamps).max().unwrap_or(i64::MIN)
    }

    /// Returns the numbers of the transactions that have a committed record or offset.
    fn committed_transactions(&self) -> BTreeSet<usize> {
        let records = (0..self.copies.len()).flat_map(|partition| self.committed_records(partition));
        let records = records.filter(|(header, _)| header.is_transactional());
        let mut numbers = BTreeSet::from_iter(records.map(|(_, record)| transaction_number(record)));

        let with_offsets = self.clients.transactions_with_offsets.borrow();
        numbers.extend(with_offsets.iter().copied().filter(|number| self.has_offset_of(*number)));
        numbers
    }

    fn has_offset_of(&self, transaction: usize) -> bool {
        self.groups.contains(group_id(transaction).as_str())
    }

    /// Checks that all parts of these transactions are committed. `check_copy` explains the gaps below the end.
    fn check_transactions(&self, numbers: &BTreeSet<usize>) {
        let title = &self.title;
        for ((partition, offset), known) in self.clients.history.known.borrow().iter() {
            if !known.header.is_transactional() || known.header.is_control() {
                continue;
            }

            let number = transaction_number(&known.record);
            assert!(
                !numbers.contains(&number) || *offset < self.end(*partition) && !self.aborts(*partition, *offset),
                "{title} tears transaction {number}: it lacks partition={partition} offset={offset}"
            );
        }

        for number in self.clients.transactions_with_offsets.borrow().intersection(numbers) {
            assert!(self.has_offset_of(*number), "{title} tears transaction {number}: it lacks the offset");
        }
    }

    fn aborts(&self, partition: i32, offset: i64) -> bool {
        let log = &self.copies[partition as usize].log;
        let stored = self.contents[partition as usize].records.get(&offset);
        stored.is_some_and(|(header, _)| log.is_committed(header) != Some(true))
    }

    /// Checks that the share group skips no new record. Returns the acceptances that its start offsets imply.
    fn check_share_starts(&self) -> Vec<Write> {
        let title = &self.title;
        let cleanup = self.clients.history.cleanup;
        // A start offset also passes a record that the log has removed.
        let removes_records =
            cleanup.is_compacted || cleanup.retention_ms.is_some() || self.clients.has(Feature::Erasures);

        let mut acceptances = Vec::new();
        for start in self.point.share_groups.iter().flat_map(|it| &it.offsets).filter(|it| it.topic == TOPIC) {
            let partition = start.partition;
            assert!(
                start.offset <= self.end(partition),
                "{title} starts the share group beyond the end: partition={partition} offset={}",
                start.offset
            );
            self.clients.events.add_if(start.offset > 0, Event::ShareStartInPoint);

            if !removes_records {
                let offsets = self.committed_records(partition as usize).into_iter().map(|(_, it)| it.offset);
                acceptances.extend(offsets.filter(|it| *it < start.offset).map(|it| Write::Acceptance(partition, it)));
            }
        }
        acceptances
    }
}

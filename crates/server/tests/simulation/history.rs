//! The records and leaders that clients have seen, and the checks that later responses agree with them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use host::threads::uptime;
use protocol::records::{Batches, records};
use tracing::trace;

/// The checksum of a batch covers all bytes from this position.
const CHECKSUM_END: usize = 21;

struct Record {
    checksum: u32,
    seen_at: Duration,
}

#[derive(Default)]
pub struct History {
    /// The records that a broker has acknowledged or sent to a consumer, by partition and offset.
    records: RefCell<BTreeMap<(i32, i64), Record>>,
    /// The offset of each record, by the unique start of its value.
    offsets: RefCell<BTreeMap<[u8; 16], i64>>,
    /// The node id of each leader, by topic, partition and leader epoch.
    leaders: RefCell<BTreeMap<(String, i32, i32), i32>>,
    producer_ids: RefCell<BTreeSet<i64>>,
}

impl History {
    /// A broker that has lost a record gives its offset to the next record, so a known offset must keep its value.
    fn add_checksum(&self, partition: i32, offset: i64, checksum: u32) {
        let new = Record { checksum, seen_at: uptime() };
        let known = self.records.borrow_mut().entry((partition, offset)).or_insert(new).checksum;
        assert!(known == checksum, "{}: another record has its offset", self.describe_loss(partition, offset));
    }

    /// Adds a record, whose value must be unique.
    pub fn add(&self, partition: i32, offset: i64, value: &[u8]) {
        self.add_checksum(partition, offset, crc32c::crc32c(value));
        let first =
            *self.offsets.borrow_mut().entry(*value.first_chunk().expect("a value has an id")).or_insert(offset);
        assert!(
            first == offset,
            "the record at partition={partition} offset={offset} is a duplicate of offset={first}"
        );
    }

    /// Adds the records of batches that start at this offset. Returns the offset after them.
    pub fn add_batches(&self, partition: i32, mut offset: i64, bytes: &Bytes) -> i64 {
        // A response can end with a part of a batch.
        for (header, batch) in Batches::new(bytes).map_while(Result::ok) {
            trace!(partition, offset, "a consumer receives a record");
            assert_eq!(header.base_offset, offset, "partition {partition} has a gap");
            let checksum = crc32c::crc32c(&batch[CHECKSUM_END..]);
            assert_eq!(header.crc, checksum, "the batch at partition={partition} offset={offset} is damaged");
            for record in records(&bytes.slice_ref(batch), 1 << 20).expect("batches can be read") {
                let value = record.expect("records can be read").value.expect("each record has a value");
                match header.is_control() {
                    true => self.add_checksum(partition, offset, checksum),
                    false => self.add(partition, offset, &value),
                }
                offset += 1;
            }
        }
        offset
    }

    /// Adds the leader of an epoch, unless it is -1.
    pub fn add_leader(&self, topic: &str, partition: i32, epoch: i32, id: i32) {
        if id >= 0 {
            let known = *self.leaders.borrow_mut().entry((topic.to_owned(), partition, epoch)).or_insert(id);
            assert!(known == id, "{topic}-{partition} has two leaders in epoch {epoch}: {known} and {id}");
        }
    }

    /// Returns the epoch and the node id of the newest known leader, or 0 and -1.
    pub fn newest_leader(&self, topic: &str, partition: i32) -> (i32, i32) {
        let epochs = (topic.to_owned(), partition, 0)..(topic.to_owned(), partition + 1, 0);
        self.leaders.borrow().range(epochs).next_back().map_or((0, -1), |((.., epoch), id)| (*epoch, *id))
    }

    pub fn add_producer(&self, id: i64) {
        assert!(self.producer_ids.borrow_mut().insert(id), "two producers have the id {id}");
    }

    /// Returns the offset after the last known record.
    pub fn end_offset(&self, partition: i32) -> i64 {
        self.records
            .borrow()
            .range((partition, 0)..(partition + 1, 0))
            .next_back()
            .map_or(0, |((_, offset), _)| offset + 1)
    }

    pub fn records(&self) -> usize {
        self.records.borrow().len()
    }

    /// Returns the message for the loss of a known record.
    pub fn describe_loss(&self, partition: i32, offset: i64) -> String {
        let seen_at = self.records.borrow()[&(partition, offset)].seen_at.as_secs_f64();
        format!("the broker lost the record at partition={partition} offset={offset}, first seen at {seen_at:.3}")
    }
}

#[test]
#[should_panic(expected = "is a duplicate")]
fn a_duplicate_is_found() {
    let history = History::default();
    (7..9).for_each(|offset| history.add(0, offset, b"a repeated request"));
}

#[test]
#[should_panic(expected = "two leaders")]
fn a_second_leader_in_an_epoch_is_found() {
    let history = History::default();
    (1..3).for_each(|id| history.add_leader("t", 0, 5, id));
}

#[test]
#[should_panic(expected = "another record has its offset")]
fn a_later_record_does_not_hide_a_lost_record() {
    let history = History::default();
    history.add(0, 7, b"before the power failure");
    history.add(0, 7, b"after the power failure");
}

//! The records that clients have seen, and the checks that these records remain.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use host::threads::uptime;

struct Record {
    checksum: u32,
    seen_at: Duration,
}

/// The records that the broker has acknowledged or sent to a consumer, by partition and offset.
#[derive(Default)]
pub struct History(RefCell<BTreeMap<(i32, i64), Record>>);

impl History {
    /// Adds a record. A broker that has lost a record gives its offset to the next record, so a known offset must keep its value.
    pub fn add(&self, partition: i32, offset: i64, value: &[u8]) {
        let checksum = crc32c::crc32c(value);
        let new = Record { checksum, seen_at: uptime() };
        let known = self.0.borrow_mut().entry((partition, offset)).or_insert(new).checksum;
        assert!(known == checksum, "{}: another record has its offset", self.describe_loss(partition, offset));
    }

    /// Returns the offset after the last known record.
    pub fn end_offset(&self, partition: i32) -> i64 {
        self.0.borrow().range((partition, 0)..(partition + 1, 0)).next_back().map_or(0, |((_, offset), _)| offset + 1)
    }

    pub fn records(&self) -> usize {
        self.0.borrow().len()
    }

    /// Returns the message for the loss of a known record.
    pub fn describe_loss(&self, partition: i32, offset: i64) -> String {
        let seen_at = self.0.borrow()[&(partition, offset)].seen_at.as_secs_f64();
        format!("the broker lost the record at partition={partition} offset={offset}, first seen at {seen_at:.3}")
    }
}

#[test]
#[should_panic(expected = "another record has its offset")]
fn a_later_record_does_not_hide_a_lost_record() {
    let history = History::default();
    history.add(0, 7, b"before the power failure");
    history.add(0, 7, b"after the power failure");
}

//! What the index of a topic with puts has beside its keys: the remembered ids, and the waiting expiries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protocol::ledger::is_remembered;

use crate::table::{Floors, KeyHash, Table};

/// An id leaves the memory with its period, so up to a sixteenth of the retention later than necessary.
const PERIODS: i64 = 16;
/// An expiry has an entry in two trees, whose nodes can be half empty.
const EXPIRY_BYTES: usize = 72;
const STUCK_RETRY_MS: i64 = 60_000;

/// The ids, the expiries and the time of a partition with puts. It has no keys and no values.
#[derive(Default)]
pub struct Ledger {
    /// The highest timestamp in the log. No later put gets a lower one.
    pub(crate) timestamp_max: i64,
    /// The offset of the record of each id, by the hash of its reserved key.
    pub(crate) ids: Table,
    /// The ids below this offset are forgotten.
    pub(crate) ids_start: i64,
    /// The parts of the log from `ids_start` on.
    pub(crate) id_periods: VecDeque<IdPeriod>,
    /// The time at which each expiry is due, by the offset of its record.
    pub(crate) expiries: BTreeMap<i64, i64>,
    /// The same pairs, with the time first.
    queue: BTreeSet<(i64, i64)>,
    /// The offsets of the expiries whose last attempt has failed.
    pub(crate) stuck: BTreeSet<i64>,
}

/// A part of the log whose ids are forgotten together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdPeriod {
    pub(crate) first_ms: i64,
    /// No record below `end_offset` has a later timestamp.
    pub(crate) last_ms: i64,
    pub(crate) end_offset: i64,
}

impl Ledger {
    /// Returns the timestamp for a put. It is ahead of the clock after a leader with a faster one.
    pub fn next_timestamp(&self, now_ms: i64) -> i64 {
        self.timestamp_max.max(now_ms)
    }

    /// Returns the offset of the record of an id. Its timestamp decides whether the id still counts.
    pub fn id_offset(&self, id_key: KeyHash) -> Option<i64> {
        self.ids.get(id_key).filter(|offset| *offset >= self.ids_start)
    }

    /// Notes that the index has reached `end_offset`, and forgets the periods that have left the retention.
    pub(crate) fn forget_ids(&mut self, end_offset: i64, retention_ms: i64, now_ms: i64) {
        let last_ms = self.timestamp_max;
        match self.id_periods.back_mut() {
            Some(period) if period.end_offset == end_offset => {}
            Some(period) if last_ms - period.first_ms <= retention_ms / PERIODS => {
                *period = IdPeriod { last_ms, end_offset, ..*period };
            }
            _ => self.id_periods.push_back(IdPeriod { first_ms: last_ms, last_ms, end_offset }),
        }

        while let Some(period) = self.id_periods.pop_front_if(|it| !is_remembered(it.last_ms, retention_ms, now_ms)) {
            self.ids_start = period.end_offset;
        }
    }

    pub(crate) fn id_floors(&self) -> Floors {
        Floors { all: self.ids_start, tombstones: 0 }
    }

    pub(crate) fn add_expiry(&mut self, offset: i64, due_ms: i64) {
        self.expiries.insert(offset, due_ms);
        self.queue.insert((due_ms, offset));
    }

    /// Ends the expiry of a record, if it has one.
    pub fn remove_expiry(&mut self, offset: i64) {
        if let Some(due_ms) = self.expiries.remove(&offset) {
            self.queue.remove(&(due_ms, offset));
            self.stuck.remove(&offset);
        }
    }

    /// Gives an expiry that has failed its next attempt in a minute.
    pub fn postpone_expiry(&mut self, offset: i64, now_ms: i64) {
        if self.expiries.contains_key(&offset) {
            self.remove_expiry(offset);
            self.add_expiry(offset, now_ms + STUCK_RETRY_MS);
            self.stuck.insert(offset);
        }
    }

    /// Returns the offsets of the expiries that are due, the earliest first.
    pub fn due_expiries(&self, now_ms: i64) -> impl Iterator<Item = i64> {
        self.queue.range(..=(now_ms, i64::MAX)).map(|(_, offset)| *offset)
    }

    /// Returns the time at which the first expiry is due.
    pub fn next_due_ms(&self) -> Option<i64> {
        self.queue.first().map(|(due_ms, _)| *due_ms)
    }

    /// Returns the number of waiting expiries.
    pub fn expiry_count(&self) -> usize {
        self.expiries.len()
    }

    /// Returns the offset of the first expiry that has failed, and still waits.
    pub fn first_stuck_expiry(&self) -> Option<i64> {
        self.stuck.first().copied()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.ids.bytes() + self.expiries.len() * EXPIRY_BYTES
    }
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;
    use protocol::compression::Compression;
    use protocol::ledger::{EXPIRES_HEADER, encode, id_key};
    use protocol::messages::StoredExpiry;
    use protocol::records::{BatchBuilder, Header, RecordRef};

    use super::*;
    use crate::{Budget, Ends, Index};

    /// An index that reads each batch at once.
    struct Shop {
        index: Index,
        end: i64,
    }

    fn hash(key: &str) -> KeyHash {
        KeyHash::new(&[7; 16], key.as_bytes())
    }

    impl Shop {
        fn new() -> Shop {
            let mut index = Index::default();
            index.has_puts = true;
            Shop { index, end: 0 }
        }

        /// A key with a deadline gets a value, and any other a tombstone.
        fn write(&mut self, timestamp: i64, records: impl IntoIterator<Item = (String, Option<i64>)>) {
            let mut batch = BatchBuilder::new(self.end, Compression::None);
            for (key, deadline_ms) in records {
                let expiry = deadline_ms.map(|deadline_ms| encode(&StoredExpiry { deadline_ms, writes: Vec::new() }));
                let header = expiry.map(|value| Header { key: EXPIRES_HEADER.into(), value: Some(value) });
                batch.push(timestamp, Some(key.as_bytes()), deadline_ms.map(|_| &b"held"[..]), header.as_slice());
            }
            self.end = batch.next_offset();

            let span = self.index.next_span(Ends { start: 0, stable: self.end, high_watermark: self.end }, 0).unwrap();
            let mut writes = Vec::new();
            let visit = |record: &RecordRef<'_>, write| {
                writes.push((hash(str::from_utf8(record.key.unwrap()).unwrap()), write));
                0
            };
            let scanned = span.scan(&batch.build(), usize::MAX, |_| false, visit).unwrap();
            self.index.apply(scanned, &writes);
        }

        fn due(&self, now_ms: i64) -> Vec<i64> {
            self.index.ledger.due_expiries(now_ms).collect()
        }
    }

    #[test]
    fn only_the_newest_record_of_a_key_expires_and_a_stuck_one_waits_a_minute() {
        let mut shop = Shop::new();
        let records =
            [("paid", Some(10)), ("longer", Some(10)), ("held", Some(20)), ("paid", None), ("longer", Some(30))];
        shop.write(0, records.map(|(key, deadline_ms)| (key.to_owned(), deadline_ms)));
        assert_eq!([shop.due(19), shop.due(20), shop.due(30)], [vec![], vec![2], vec![2, 4]]);

        shop.index.ledger.postpone_expiry(2, 30);
        assert_eq!([shop.due(60_029), shop.due(60_030)], [vec![4], vec![4, 2]]);
        assert_eq!(shop.index.ledger.first_stuck_expiry(), Some(2));

        let (restarted, _) = Index::decode(&shop.index.encode([7; 16]).unwrap()).unwrap();
        assert_eq!(Vec::from_iter(restarted.ledger.due_expiries(20)), [2]);

        shop.write(0, [("held".to_owned(), None)]);
        assert_eq!((shop.index.ledger.expiry_count(), shop.index.ledger.first_stuck_expiry()), (1, None));
    }

    #[test]
    fn erased_keys_leave_in_place_with_their_expiries_and_the_others_stay() {
        let mut shop = Shop::new();
        shop.write(0, (0..2000).map(|number| (number.to_string(), Some(1))));

        shop.index.remove(&Vec::from_iter((0..2000).step_by(2)));

        let kept = Vec::from_iter((1..2000).step_by(2));
        let found = (0..2000).filter_map(|number: i64| shop.index.newest(&[hash(&number.to_string())], &[]));
        assert_eq!([Vec::from_iter(found), shop.due(1)], [kept.clone(), kept]);
    }

    #[test]
    fn the_memory_stays_level_while_ids_and_orders_expire_and_each_id_lasts_for_its_retention() {
        const RETENTION_MS: i64 = 100;
        let mut shop = Shop::new();
        let names = |ms: i64| (0..100).map(move |number| format!("{ms}-{number}"));
        let mut sizes = Vec::new();
        for now_ms in 0..5 * RETENTION_MS {
            shop.write(now_ms, names(now_ms).flat_map(|it| [(it.clone(), Some(now_ms + 10)), (id_key(&it), None)]));
            shop.write(now_ms, names(now_ms - 10).map(|it| (it, None)));
            shop.index.forget_ids(RETENTION_MS, now_ms);
            shop.index.drop_dead_keys();

            let oldest = id_key(&format!("{}-0", (now_ms - RETENTION_MS + 1).max(0)));
            assert!(shop.index.ledger.id_offset(hash(&oldest)).is_some(), "{now_ms}");
            sizes.push(shop.index.bytes());
        }
        // 10,000 ids, and 1,000 orders with their expiries.
        assert!(sizes.iter().all(|bytes| *bytes < 450_000), "{:?}", sizes.iter().max());

        shop.index.forget_ids(RETENTION_MS, 6 * RETENTION_MS);
        while shop.index.has_dead_keys() {
            shop.index.drop_dead_keys();
        }
        assert!(shop.index.ledger.ids.bytes() < 10_000);
    }

    #[test]
    fn a_tenant_with_a_million_ids_is_warned_and_then_loses_only_its_own_index() {
        let mut ledger = Ledger::default();
        let mut budget = Budget::default();
        let [small, large] = [Uuid([1; 16]), Uuid([2; 16])];
        let bytes_max = 16 << 20;
        budget.admit(small, "small".to_owned(), 1 << 20, bytes_max, 0);

        let mut states = Vec::new();
        for offset in 0..1_000_000_i64 {
            ledger.ids.raise(KeyHash::new(&[7; 16], &offset.to_be_bytes()), offset, false, Floors::default());
            if offset % 10_000 == 0 {
                budget.admit(large, "large".to_owned(), ledger.bytes(), bytes_max, 0);
                states.push((budget.endangered(bytes_max), budget.evicted()));
            }
        }

        states.dedup();
        assert_eq!(states, [(None, vec![]), (Some(large), vec![]), (None, vec![large])]);
        assert!(ledger.bytes() < 25_000_000);
    }
}

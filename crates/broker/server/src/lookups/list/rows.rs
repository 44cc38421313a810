//! Joins the partitions of each key to a row, with the rules of lookups.

use std::ops::Range;

use bytes::Bytes;
use config::keys::topic::YEOUL_GET_EXPIRED_MS;
use config::own_retention_ms;
use lookup::{Obstacle, Version, has_lookups};
use protocol::messages::{GetValueResponse, RoundFinding};

use super::runs::{KeyedRecord, Sorted, explain};
use super::{ListedTopic, ValueList, number};

/// The normal form of a key, and the answer that its lookup would give.
pub(super) type Row = (Bytes, GetValueResponse);

/// Decides the answer for the records of a key.
pub(super) struct RowRules {
    /// With lookups, a record expires below this timestamp.
    expired_below_ms: Option<i64>,
    /// With lookups, `yeoul.get.expired.ms`. Otherwise 0.
    formerly_expired_ms: i64,
    partition_count: usize,
    /// The timestamps of the values that are no rows.
    expired: Range<i64>,
    pending: bool,
    view_as_of_ms: i64,
}

impl RowRules {
    pub(super) fn new(
        topic: &ListedTopic,
        expired: Range<i64>,
        pending: bool,
        view_as_of_ms: i64,
        now_ms: i64,
    ) -> RowRules {
        let partition_count = topic.partition_count;
        let mut rules = RowRules {
            expired_below_ms: None,
            formerly_expired_ms: 0,
            partition_count,
            expired,
            pending,
            view_as_of_ms,
        };
        if has_lookups(&topic.settings) {
            rules.expired_below_ms = own_retention_ms(&topic.settings).map(|ms| now_ms.saturating_sub(ms));
            rules.formerly_expired_ms = number(&topic.settings, YEOUL_GET_EXPIRED_MS.name).unwrap_or(0);
        }
        rules
    }

    /// Applies the expiry of lookups.
    fn apply_retention(&self, finding: &mut RoundFinding) -> Result<(), Obstacle> {
        if let Some(expired_below_ms) = self.expired_below_ms {
            lookup::drop_expired(finding, expired_below_ms, self.partition_count)?;
        }
        lookup::check_former_retention(finding, self.formerly_expired_ms)
    }

    fn is_row(&self, finding: &RoundFinding) -> bool {
        finding.records.first().is_some_and(|it| it.value.is_some() && !self.expired.contains(&it.timestamp))
    }
}

/// The rows of a list, of which only the next one is in memory. An error voids the earlier rows too.
pub struct LazyRows {
    /// The answers for [named keys](super::Selection::keys). Such a list has no other records.
    named: std::vec::IntoIter<Row>,
    records: Sorted,
    /// The first record of the next key.
    next: Option<KeyedRecord>,
    rules: RowRules,
    /// `None` unless the caller needs [`ValueList::hidden`].
    hidden: Option<Vec<(Bytes, Version)>>,
}

impl LazyRows {
    pub(super) fn new(named: Vec<Row>, mut records: Sorted, rules: RowRules) -> Result<LazyRows, String> {
        let next = records.next().map_err(explain)?;
        Ok(LazyRows { named: named.into_iter(), records, next, rules, hidden: None })
    }

    /// Returns the number of the records that the remaining rows come from. A row can need several.
    pub fn records_left(&self) -> u64 {
        self.records.records_left() + u64::from(self.next.is_some())
    }

    /// Returns the next row.
    ///
    /// # Errors
    /// If the retention would fail the lookup of a key, or the temporary file fails.
    pub fn next_row(&mut self) -> Result<Option<Row>, String> {
        while let Some((key, mut finding)) = self.next_finding()? {
            self.rules.apply_retention(&mut finding).map_err(|obstacle| obstacle.reason)?;
            let is_row = self.rules.is_row(&finding);
            if let Some(hidden) = &mut self.hidden {
                hidden.extend(finding.records.iter().skip(is_row.into()).map(|it| (key.clone(), Version::of(it))));
            }
            if is_row {
                return Ok(Some((key, lookup::response(finding, self.rules.pending))));
            }
        }
        Ok(self.named.next())
    }

    /// Returns the next key, with its last record in each partition.
    fn next_finding(&mut self) -> Result<Option<(Bytes, RoundFinding)>, String> {
        let Some((key, first)) = self.next.take() else { return Ok(None) };
        let view_as_of_ms = self.rules.view_as_of_ms;
        let mut finding = RoundFinding { records: vec![*first], view_as_of_ms, ..RoundFinding::default() };
        loop {
            self.next = self.records.next().map_err(explain)?;
            match self.next.take_if(|(next_key, _)| *next_key == key) {
                Some((_, record)) => lookup::add_record(&mut finding, *record),
                None => return Ok(Some((key.into(), finding))),
            }
        }
    }
}

impl ValueList<LazyRows> {
    /// Loads all rows, and the [hidden](ValueList::hidden) records.
    ///
    /// # Errors
    /// Those of [`LazyRows::next_row`].
    pub fn load(self) -> Result<ValueList, String> {
        let ValueList { rows: mut lazy, pending, keyless, omits_erased, progress, staleness, .. } = self;
        if lazy.rules.partition_count > 1 {
            lazy.hidden = Some(Vec::new());
        }

        let mut rows = Vec::new();
        while let Some(row) = lazy.next_row()? {
            rows.push(row);
        }
        let hidden = lazy.hidden.unwrap_or_default();
        Ok(ValueList { rows, pending, keyless, omits_erased, progress, staleness, hidden })
    }
}

//! An input of the views: its current values, its new events, and how recent they are.

use std::collections::VecDeque;

use client::reading::Snapshot;
use config::keys::topic::YEOUL_VIEW_QUERY;
use protocol::view::is_progress_key;
use sql::shape::Shape;

use super::current::Current;
use super::cursor::{Change, Cursor};
use super::lines::Lines;
use super::stop::{Result, Stop};
use super::store::as_of_ms;
use super::survey::Settings;

/// A view names the cause if it is this much older than the last survey.
const HELD_MS_MIN: i64 = 2000;
/// Further surveys replace the newest one.
const UNREACHED_MAX: usize = 100;

/// The records for totals.
pub struct Events {
    pub lines: Lines,
    /// The columns with which the totals have counted so far.
    pub shape: Shape,
    pub fault: Option<Fault>,
}

/// Why the totals have stopped counting. The session still reads to the end, to learn the final columns.
pub enum Fault {
    /// Later records can bring the column or the type that the query needs.
    Query(Stop),
    /// The totals must count again.
    NewColumns,
}

pub struct Input {
    pub topic: String,
    pub settings: Settings,
    pub current: Option<Current>,
    pub events: Option<Events>,
    /// The time and the high watermarks of each survey that the session has not reached.
    unreached: VecDeque<(i64, Vec<i64>)>,
    /// The time of the last survey that it has reached, or that an earlier session has.
    pub reached_ms: Option<i64>,
    /// The time in the last progress record, if the topic is a view of another file.
    progress_ms: Option<i64>,
    /// A partition with an open transaction at the last survey, and its first offset.
    open_transaction: Option<(i32, i64)>,
    starts: Vec<i64>,
}

impl Input {
    pub fn new(topic: String, settings: Settings, current: Option<Current>, events: Option<Events>) -> Input {
        Input {
            topic,
            settings,
            current,
            events,
            unreached: VecDeque::new(),
            reached_ms: None,
            progress_ms: None,
            open_transaction: None,
            starts: Vec::new(),
        }
    }

    /// Adds the committed records of a batch, and returns how many of them have become events.
    pub async fn add(&mut self, change: &Change, has_new_events: bool) -> Result<i64> {
        let batch = &change.batch;
        if !batch.is_visible() {
            return Ok(0);
        }

        let mut events = 0;
        for record in batch.records()? {
            let record = record?;
            if record.key.as_deref().is_some_and(is_progress_key) {
                self.progress_ms = as_of_ms(&record);
            }
            if columns::is_reserved_record(record.key.as_deref(), record.value.as_deref()) {
                continue;
            }

            if has_new_events && let Some(Events { lines, .. }) = &mut self.events {
                lines.write(batch.partition, &record).await?;
                events += 1;
            }
            if let Some(current) = &mut self.current {
                current.add(batch.partition, record, change.overtakes).await?;
            }
        }
        Ok(events)
    }

    pub fn add_survey(&mut self, time_ms: i64, snapshot: &Snapshot) {
        self.unreached.truncate(UNREACHED_MAX);
        self.unreached.push_back((time_ms, snapshot.extents.values().map(|extent| extent.end).collect()));
        let open = snapshot.extents.iter().find(|(_, extent)| extent.stable_end < extent.end);
        self.open_transaction = open.map(|(partition, extent)| (*partition, extent.stable_end));
    }

    /// Removes the current values that the topic no longer has. `starts` are those of a survey at this time.
    pub fn expire(&mut self, starts: Vec<i64>, time_ms: i64) {
        let expired = self.settings.expired_times(starts.iter().any(|start| *start > 0), time_ms);
        if let Some(current) = &mut self.current
            && (starts != self.starts || !expired.is_empty())
        {
            current.expire(&starts, &expired);
        }
        self.starts = starts;
    }

    /// Returns the time before which all acknowledged records are before the cursors, and why it is not recent.
    pub fn as_of(&mut self, cursors: &[Cursor]) -> (Option<i64>, Option<String>) {
        let is_reached = |ends: &[i64]| cursors.iter().zip(ends).all(|(cursor, end)| cursor.position.offset >= *end);
        while self.unreached.front().is_some_and(|(_, ends)| is_reached(ends)) {
            self.reached_ms = self.unreached.pop_front().map(|(time_ms, _)| time_ms);
        }

        let topic = &self.topic;
        let newest_ms = self.unreached.back().map(|(time_ms, _)| *time_ms).or(self.reached_ms).unwrap_or(0);
        let is_held = |as_of_ms: Option<i64>| as_of_ms.is_none_or(|ms| newest_ms - ms >= HELD_MS_MIN);
        let is_view = self.settings.own.contains_key(YEOUL_VIEW_QUERY.name);
        let as_of_ms = if is_view { self.reached_ms.min(self.progress_ms) } else { self.reached_ms };

        let cause = match self.open_transaction {
            _ if !is_held(as_of_ms) => None,
            _ if !is_held(self.reached_ms) => Some(format!("its input, the view `{topic}`, is old")),
            Some((partition, offset)) => Some(format!(
                "a transaction is open in the topic `{topic}`, from offset {offset} of partition {partition}"
            )),
            None => Some(format!("the runner is behind the end of the topic `{topic}`")),
        };
        (as_of_ms, cause)
    }
}

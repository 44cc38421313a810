//! Finds the next messages of many partitions, in the order of their timestamps (pure).
//!
//! A scan says which fetches it needs, and receives their answers. It holds only the best messages so far, so its
//! memory does not depend on the number of partitions. Fetch reads forward only; a backward scan therefore reads
//! windows that grow and move backward.
//!
//! Within a partition, the order is always that of the offsets. A message with a timestamp that is out of order, or
//! without a timestamp, takes the time of its predecessor in the scan. So a page ends at one offset in each partition,
//! and no page repeats a message.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use client::{FetchedBatch, FetchedBatches, InvalidBatch, Outcome};
use protocol::messages::fetch_response::AbortedTransaction;
use protocol::records::{BatchError, BatchHeader, RecordRef, RecordRefs, open_batch};

use super::cursor::Cursor;
use super::filter::Filter;
use super::found::{Extraction, FoundMessage, Transaction, offset_of};
use crate::schemas::{BATCH_RECORDS, Fields};

/// The limit on the decompressed size of a batch.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 32 << 20;
/// The size of the first and of the largest fetch from a partition. The first batch of an answer can be larger.
const FETCH_BYTES: Range<usize> = 32 << 10..2 << 20;
/// The limit on the bytes that all fetches of a round ask for. Most answers are much smaller than their limit.
const ROUND_BYTES_MAX: usize = 32 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// The newest message first.
    Backward,
    /// The oldest message first.
    Forward,
}

impl Direction {
    /// Maps a timestamp or a partition to a number that ascends during the scan, and back.
    fn ascending(self, number: i64) -> i64 {
        match self {
            Direction::Backward => !number,
            Direction::Forward => number,
        }
    }
}

/// The place of a message in the result: time, partition and offset, each [ascending](Direction::ascending).
type Rank = (i64, i64, i64);

/// Calls its second argument with the index and the decoded fields of each record.
pub(crate) type Decode<'a> = dyn FnMut(&[RecordRef<'_>], &mut dyn FnMut(usize, Fields)) + 'a;

/// The [`Decode`] that knows no schemas.
pub(crate) fn undecoded(records: &[RecordRef<'_>], each: &mut dyn FnMut(usize, Fields)) {
    for index in 0..records.len() {
        each(index, Fields::default());
    }
}

/// The offsets of a partition that a scan covers.
pub(crate) struct Span {
    pub partition: i32,
    pub offsets: Range<i64>,
    /// The last stable offset. The outcome of transactions is known only below it.
    pub stable_end: i64,
}

/// A fetch from one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Read {
    pub partition: i32,
    pub offset: i64,
    pub bytes_max: usize,
    /// Whether to use `read_committed`, which makes the leader list the aborted transactions.
    pub is_stable: bool,
}

/// The answer to a [`Read`].
pub(crate) struct Answer {
    pub read: Read,
    pub records: Bytes,
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// Whether no earlier partition of the response had records.
    /// Only then does the leader return a batch of any size (KIP-74).
    pub is_first: bool,
}

/// The progress in one partition.
struct Lane {
    /// The offsets that are not read yet.
    unread: Range<i64>,
    stable_end: i64,
    /// No unread message ranks before this time.
    time: i64,
    /// The number of offsets in the next backward fetch.
    window: i64,
    fetch_bytes: usize,
    /// The best message that did not fit into the result. The next page starts with it.
    surplus: Option<Rank>,
    has_failed: bool,
}

/// A complete batch of an answer.
struct Batch {
    header: BatchHeader,
    /// The verified bytes, or the reason why the batch is damaged.
    bytes: Result<Bytes, BatchError>,
    transaction: Option<Transaction>,
}

/// The search for one page of messages.
pub(crate) struct Scan {
    direction: Direction,
    filter: Filter,
    extraction: Extraction,
    lanes: BTreeMap<i32, Lane>,
    /// The best messages that the caller has not taken, at most `room`.
    best: BTreeMap<Rank, FoundMessage>,
    room: usize,
    /// The number of messages that the scan has tested.
    pub searched: u64,
}

impl Scan {
    /// Starts a scan for at most `limit` messages.
    pub fn new(spans: Vec<Span>, direction: Direction, filter: Filter, extraction: Extraction, limit: usize) -> Scan {
        let used = spans.iter().filter(|span| !span.offsets.is_empty()).count().max(1);
        // The last offset is often a transaction marker.
        let window = (limit / used + 2) as i64;
        let lane = |span: Span| {
            let unread = span.offsets;
            let stable_end = span.stable_end;
            let fetch_bytes = FETCH_BYTES.start;
            let time = i64::MIN;
            (span.partition, Lane { unread, stable_end, time, window, fetch_bytes, surplus: None, has_failed: false })
        };
        let lanes = spans.into_iter().map(lane).collect();
        Scan { direction, filter, extraction, lanes, best: BTreeMap::new(), room: limit, searched: 0 }
    }

    fn rank(&self, time: i64, partition: i32, offset: i64) -> Rank {
        (time, self.direction.ascending(partition.into()), self.direction.ascending(offset))
    }

    /// Returns the best rank that an unread message of a partition can have.
    fn next_rank(&self, partition: i32, lane: &Lane) -> Option<Rank> {
        let offset = match self.direction {
            Direction::Backward => lane.unread.clone().next_back(),
            Direction::Forward => lane.unread.clone().next(),
        };
        Some(self.rank(lane.time, partition, offset?))
    }

    fn admits(&self, rank: Rank) -> bool {
        self.best.len() < self.room || self.best.last_key_value().is_some_and(|(worst, _)| rank < *worst)
    }

    /// Returns the partitions that can still change the result.
    fn open_lanes(&self) -> impl Iterator<Item = (Rank, i32, &Lane)> {
        let lanes = self.lanes.iter().filter(|(_, lane)| !lane.has_failed && lane.surplus.is_none());
        let ranked = lanes.filter_map(|(partition, lane)| Some((self.next_rank(*partition, lane)?, *partition, lane)));
        ranked.filter(|(rank, ..)| self.admits(*rank))
    }

    /// Returns the next fetches, the most urgent first. Without any, the scan is complete.
    pub fn reads(&self) -> Vec<Read> {
        let mut lanes: Vec<_> = self.open_lanes().collect();
        lanes.sort_unstable_by_key(|(rank, ..)| *rank);

        let mut bytes = 0;
        let fits = |read: &Read| {
            bytes += read.bytes_max;
            bytes <= ROUND_BYTES_MAX
        };
        lanes.into_iter().map(|(_, partition, lane)| lane.read(partition, self.direction)).take_while(fits).collect()
    }

    /// Leaves a partition out of this page. The next page tries it again.
    pub fn fail(&mut self, partition: i32) {
        if let Some(lane) = self.lanes.get_mut(&partition) {
            lane.has_failed = true;
        }
    }

    /// Skips the messages before a new log start offset. Returns whether there were any.
    pub fn skip_deleted(&mut self, partition: i32, log_start: i64) -> bool {
        let Some(lane) = self.lanes.get_mut(&partition) else { return false };
        if lane.unread.start >= log_start {
            return false;
        }

        lane.unread.start = log_start;
        true
    }

    /// Reads the batches of an answer. It checks `must_stop` before each batch.
    ///
    /// # Errors
    /// Returns the partition if the answer does not start with a batch. The partition has then failed.
    pub fn accept(&mut self, answer: Answer, must_stop: &dyn Fn() -> bool, decode: &mut Decode) -> Result<(), i32> {
        let Answer { read, records, aborted, is_first } = answer;
        let Some(lane) = self.lanes.get_mut(&read.partition) else { return Ok(()) };

        let end = if read.is_stable { lane.unread.end.min(lane.stable_end) } else { lane.unread.end };
        let mut batches = complete_batches(records.clone(), aborted, read, end);
        let reached = match batches.last() {
            Some(last) => last.header.next_offset().min(end),
            // Compaction has removed all messages from here on.
            None if is_first && records.is_empty() => end,
            None => read.offset,
        };

        if reached <= read.offset {
            lane.has_failed |= is_first;
            lane.fetch_bytes = (lane.fetch_bytes * 4).min(FETCH_BYTES.end);
            return if is_first { Err(read.partition) } else { Ok(()) };
        }
        lane.fetch_bytes = (lane.fetch_bytes * 2).min(FETCH_BYTES.end);

        let mut covered = read.offset..reached;
        if self.direction == Direction::Backward {
            if reached < end {
                // The answer ends before the newest unread message, which must come first.
                lane.window = (end - reached).min(reached - read.offset);
                return Ok(());
            }
            covered.start = batches.first().map_or(read.offset, |first| first.header.base_offset.min(read.offset));
            lane.resize_window(
                end.saturating_sub(covered.start),
                batches.iter().map(|batch| batch.header.size_in_bytes()).sum(),
            );
            batches.reverse();
        }

        for batch in &batches {
            if must_stop() || !self.accept_batch(read.partition, batch, decode) {
                return Ok(());
            }
        }
        self.advance(read.partition, covered, None);
        Ok(())
    }

    /// Marks offsets as read, with all offsets that precede them in the scan.
    fn advance(&mut self, partition: i32, offsets: Range<i64>, time: Option<i64>) {
        let Some(lane) = self.lanes.get_mut(&partition) else { return };
        lane.time = lane.time.max(time.unwrap_or(i64::MIN));
        match self.direction {
            Direction::Backward => lane.unread.end = lane.unread.end.min(offsets.start.max(lane.unread.start)),
            Direction::Forward => lane.unread.start = lane.unread.start.max(offsets.end.min(lane.unread.end)),
        }
    }

    fn time_of(&self, timestamp: i64) -> Option<i64> {
        (timestamp >= 0).then(|| self.direction.ascending(timestamp))
    }

    /// Returns whether the next batch of the partition can still matter.
    fn accept_batch(&mut self, partition: i32, batch: &Batch, decode: &mut Decode) -> bool {
        let header = &batch.header;
        let offsets = header.base_offset..header.next_offset();
        if header.is_control() && batch.bytes.is_ok() {
            self.advance(partition, offsets, None);
            return true;
        }

        let newest = self.time_of(header.max_timestamp);
        if self.direction == Direction::Backward {
            // The header tells that no message is newer, so most batches need no decompression.
            self.advance(partition, offsets.end..offsets.end, newest);
        }

        let Some(lane) = self.lanes.get(&partition) else { return false };
        let unread = lane.unread.clone();
        if lane.surplus.is_some() || !self.next_rank(partition, lane).is_some_and(|rank| self.admits(rank)) {
            return false;
        }

        let first = match self.offer_records(partition, batch, &unread, decode) {
            Ok(first) => first,
            Err(error) => {
                // A single entry stands for the whole unreadable batch.
                let offset = offsets.start.max(unread.start);
                if offset < unread.end {
                    let stored_timestamp = header.max_timestamp;
                    let unreadable = Some((header.last_offset(), error));
                    let found =
                        || FoundMessage { partition, offset, stored_timestamp, unreadable, ..FoundMessage::default() };
                    self.offer(partition, offset, header.max_timestamp, found);
                }
                offsets.start
            }
        };

        let time = if self.filter.is_search() { newest } else { None };
        self.advance(partition, first..offsets.end, time);
        true
    }

    /// Offers the matching messages of a batch. Returns its first offset, which the header of an old format does not
    /// tell.
    fn offer_records(
        &mut self,
        partition: i32,
        batch: &Batch,
        unread: &Range<i64>,
        decode: &mut Decode,
    ) -> Result<i64, BatchError> {
        let bytes = batch.bytes.as_ref().map_err(BatchError::clone)?;
        let (header, payload) = open_batch(&batch.header, bytes, DECOMPRESSED_BYTES_MAX)?;

        let extraction = self.extraction;
        let matches = Vec::from(self.matches(&header, &payload, unread, decode)?);
        // A search decodes its matches twice, because their whole texts could need too much memory.
        decode(&matches, &mut |index, fields| {
            let record = matches[index];
            let found = || FoundMessage {
                partition,
                transaction: batch.transaction,
                ..extraction.message(&header, &record, &fields)
            };
            self.offer(partition, offset_of(&header, &record), header.timestamp_of(&record), found);
        });
        Ok(header.base_offset)
    }

    /// Returns the first matches in the order of the scan: one more than fit, so that the next page finds the rest.
    fn matches<'a>(
        &mut self,
        header: &BatchHeader,
        payload: &'a [u8],
        unread: &Range<i64>,
        decode: &mut Decode,
    ) -> Result<VecDeque<RecordRef<'a>>, BatchError> {
        let mut matches = VecDeque::new();
        let mut records = RecordRefs::new(header.records_count, payload).peekable();
        let decode: &mut Decode = if self.filter.is_search() { decode } else { &mut undecoded };

        while records.peek().is_some() {
            let mut some = records.by_ref().take(BATCH_RECORDS).collect::<Result<Vec<_>, _>>()?;
            some.retain(|record| unread.contains(&offset_of(header, record)));
            self.searched += some.len() as u64;

            decode(&some, &mut |index, fields| {
                if self.filter.matches(&some[index], self.extraction, &fields) {
                    match self.direction {
                        Direction::Backward => matches.push_front(some[index]),
                        Direction::Forward => matches.push_back(some[index]),
                    }
                    matches.truncate(self.room + 1);
                }
            });
        }
        Ok(matches)
    }

    /// Adds the next message of a partition to the result, if it is among the best.
    fn offer(&mut self, partition: i32, offset: i64, timestamp: i64, found: impl FnOnce() -> FoundMessage) {
        let time = self.time_of(timestamp).unwrap_or(i64::MIN);
        let Some(lane) = self.lanes.get_mut(&partition) else { return };
        lane.time = lane.time.max(time);
        let time = lane.time;

        let rank = self.rank(time, partition, offset);
        if !self.admits(rank) {
            return self.note_surplus(partition, rank);
        }

        self.best.insert(rank, found());
        if self.best.len() > self.room
            && let Some((rank, worst)) = self.best.pop_last()
        {
            self.note_surplus(worst.partition, rank);
        }
    }

    fn note_surplus(&mut self, partition: i32, rank: Rank) {
        if let Some(lane) = self.lanes.get_mut(&partition) {
            lane.surplus = Some(lane.surplus.map_or(rank, |surplus| surplus.min(rank)));
        }
    }

    /// Removes and returns the messages before which no unread message can rank.
    pub fn take_certain(&mut self) -> Vec<FoundMessage> {
        let Some(open) = self.open_lanes().map(|(rank, ..)| rank).min() else { return self.take_all() };
        let uncertain = self.best.split_off(&open);
        let certain = self.take_all();
        self.best = uncertain;
        certain
    }

    /// Removes and returns all messages. Use it when the time is up.
    pub fn take_all(&mut self) -> Vec<FoundMessage> {
        self.room -= self.best.len();
        std::mem::take(&mut self.best).into_values().collect()
    }

    /// Returns the rank at which the next page starts in each partition that has more to read.
    fn remainders(&self) -> impl Iterator<Item = (i32, Rank)> {
        let lanes = self.lanes.iter().filter(|(_, lane)| !lane.has_failed);
        lanes.filter_map(|(partition, lane)| Some((*partition, lane.surplus.or(self.next_rank(*partition, lane))?)))
    }

    /// Returns the timestamp up to which the scan has read all partitions, if it has more to read.
    pub fn reached_timestamp(&self) -> Option<i64> {
        let time = self.remainders().map(|(_, (time, ..))| time).min().filter(|time| *time > i64::MIN)?;
        Some(self.direction.ascending(time))
    }

    /// Returns the start of the next page as offsets, and in a short form. `None` if there is nothing more to read.
    pub fn cursors(&self) -> Option<[Cursor; 2]> {
        let (partition, next) = self.remainders().min_by_key(|(_, rank)| *rank)?;

        let boundary = |(.., offset): Rank| match self.direction {
            Direction::Backward => self.direction.ascending(offset).saturating_add(1),
            Direction::Forward => offset,
        };
        let of_lane = |(partition, lane): (&i32, &Lane)| {
            let read_to = if self.direction == Direction::Backward { lane.unread.end } else { lane.unread.start };
            (*partition, lane.surplus.map_or(read_to, boundary))
        };
        let short = Cursor::Message { timestamp: self.direction.ascending(next.0), partition, offset: boundary(next) };
        Some([Cursor::Offsets(self.lanes.iter().map(of_lane).collect()), short])
    }
}

impl Lane {
    /// Plans a fetch that stays on one side of the last stable offset.
    fn read(&self, partition: i32, direction: Direction) -> Read {
        let Range { start, end } = self.unread;
        let offset = match direction {
            Direction::Forward => start,
            Direction::Backward if end > self.stable_end => (end - self.window).max(start).max(self.stable_end),
            Direction::Backward => (end - self.window).max(start),
        };
        Read { partition, offset, bytes_max: self.fetch_bytes, is_stable: offset < self.stable_end }
    }

    /// Sizes the next window to fill about three quarters of a fetch, if its messages are like those of the last
    /// window.
    fn resize_window(&mut self, offsets: i64, bytes: usize) {
        let growth = (0.75 * self.fetch_bytes as f64 / bytes.max(1) as f64).min(8.0);
        self.window = ((offsets as f64 * growth) as i64).max(1);
    }
}

/// Returns the complete batches of an answer, up to the batch that reaches the offset `end`.
fn complete_batches(records: Bytes, aborted: Option<Vec<AbortedTransaction>>, read: Read, end: i64) -> Vec<Batch> {
    let aborted = if read.is_stable { aborted } else { None };
    let mut batches = Vec::new();
    for fetched in FetchedBatches::new(records, aborted) {
        let batch = match fetched {
            Ok(FetchedBatch { header, bytes, outcome }) => {
                let transaction = match outcome {
                    _ if !header.is_transactional() => None,
                    Outcome::Committed if read.is_stable => Some(Transaction::Committed),
                    Outcome::Committed | Outcome::Open => Some(Transaction::Pending),
                    Outcome::Aborted => Some(Transaction::Aborted),
                    Outcome::Unknown => Some(Transaction::Unknown),
                };
                Batch { header, bytes: Ok(bytes), transaction }
            }
            Err(InvalidBatch { header: Some(header), error }) => Batch { header, bytes: Err(error), transaction: None },
            // The partition fails when an answer starts with this header.
            Err(InvalidBatch { header: None, .. }) => break,
        };

        let reaches_end = batch.header.next_offset() >= end;
        batches.push(batch);
        if reaches_end {
            break;
        }
    }
    batches
}

#[cfg(test)]
mod tests;

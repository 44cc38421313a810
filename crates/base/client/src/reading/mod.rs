//! Reads a topic for a question: a query, a list or the search of an erasure.
//!
//! 1. A [`Snapshot`] fixes the offsets of each partition, as confirmed leaders report them.
//! 2. A [`Reading`] yields their batches, each with the outcome of its transaction. The caller makes rows of them.
//! 3. [`Reading::finish`] returns these rows as an [`Answer`], which releases them only if the caller accepts each
//!    [`Lack`].
//!
//! An answer without a lack has each committed record of the snapshot. What retention or compaction had removed before
//! is no lack. The requests go through a [`Source`]: over TCP, or inside a broker.
//!
//! A [`Following`] continues at the end, with each committed change. [`LiveOffsets`] skip the replaced records.

mod cursor;
mod following;
mod live;
mod snapshot;
mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::ops::Range;
use std::time::Duration;

use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::records::BatchError;
use protocol::{ApiError, ErrorCode};
use thiserror::Error;
use tokio::time::{Instant, sleep};

pub use cursor::Batch;
use cursor::{Cursor, Phase};
pub use following::{Following, Interruption};
pub use live::LiveOffsets;
pub use snapshot::{Extent, Snapshot};
pub use source::{Leaders, Remote, Source};

use crate::ClientError;
use crate::error::check;

const RESPONSE_BYTES: i32 = 8 << 20;
/// The default of [`Reading::partition_bytes`].
pub const PARTITION_BYTES: i32 = 1 << 20;
/// The records exist already, so a fetch waits only for the tier or for a new leader.
const FETCH_WAIT_MS: i32 = 200;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// What the rows of a reading lack. The messages name the cause, and each caller adds its way on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Lack {
    #[error("the transaction of producer {producer_id} is open, from offset {offset} of partition {partition}")]
    OpenTransaction { partition: i32, offset: i64, producer_id: i64 },
    #[error("the read has covered only a part of the topic")]
    Limit,
    #[error("no majority of the controllers confirms the leaders, and a former leader can lack the newest records")]
    FormerLeader,
    #[error("the broker has removed offset {offset} of partition {partition} during the read")]
    Removed { partition: i32, offset: i64 },
    #[error("the marker at offset {offset} of partition {partition} is damaged, so a transaction's outcome is unknown")]
    UnknownOutcome { partition: i32, offset: i64 },
}

/// The rows of a reading, and what they lack.
#[derive(Debug)]
#[must_use]
pub struct Answer<T> {
    rows: T,
    /// The first of each kind.
    lacks: Vec<Lack>,
}

impl<T> Answer<T> {
    /// Returns the rows and their lacks.
    ///
    /// # Errors
    /// The first lack that is not acceptable.
    pub fn accept(self, is_acceptable: impl Fn(&Lack) -> bool) -> Result<(T, Vec<Lack>), Lack> {
        match self.lacks.iter().find(|lack| !is_acceptable(lack)) {
            Some(lack) => Err(*lack),
            None => Ok((self.rows, self.lacks)),
        }
    }
}

/// Why a reading has no answer.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ReadError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// `leader` is -1 for a partition without one.
    #[error("partition {partition}: {error}")]
    Partition { partition: i32, leader: i32, error: ClientError },
    #[error("the batch at offset {offset} of partition {partition} is unreadable: {error}")]
    Damaged { partition: i32, offset: i64, error: BatchError },
    #[error("this user lacks Read on it. Ask an administrator")]
    Denied,
    #[error("the topic was deleted during the read")]
    Deleted,
}

impl ReadError {
    fn of(partition: i32, leader: i32, error: ClientError) -> ReadError {
        if error.is_denied() { ReadError::Denied } else { ReadError::Partition { partition, leader, error } }
    }

    /// Whether to try again after failures for this long.
    fn is_temporary(&self, source: &impl Source, duration: Duration) -> bool {
        matches!(self, ReadError::Partition { error, .. } if error.is_retriable() && duration < source.patience(error))
    }
}

/// A read in progress. It uses the markers to find the committed records behind an open transaction.
#[derive(Debug)]
pub struct Reading {
    /// The size of a fetch from one partition. The first batch can be larger.
    pub partition_bytes: i32,
    topic: String,
    leaders: Leaders,
    cursors: BTreeMap<i32, Cursor>,
    lacks: Vec<Lack>,
    responses: u64,
    /// The broker reads no request before this pause has passed (KIP-219).
    throttle: Duration,
}

impl Reading {
    /// Begins to read all offsets of a snapshot.
    pub fn new(snapshot: &Snapshot) -> Reading {
        let cursor = |(partition, extent): (&i32, &Extent)| (*partition, Cursor::new(*partition, *extent));
        Reading {
            partition_bytes: PARTITION_BYTES,
            topic: snapshot.topic.clone(),
            leaders: snapshot.leaders.clone(),
            cursors: snapshot.extents.iter().map(cursor).collect(),
            lacks: if snapshot.is_confirmed { Vec::new() } else { vec![Lack::FormerLeader] },
            responses: 0,
            throttle: Duration::ZERO,
        }
    }

    /// Like [`Reading::new`], but a gap in a partition moves its end to the leader's current one. Compaction can have
    /// removed a key's record during the read, in favor of one after the earlier end. It allows no smaller parts.
    pub fn across_compaction(snapshot: &Snapshot) -> Reading {
        let mut reading = Reading::new(snapshot);
        for cursor in reading.cursors.values_mut() {
            cursor.follows_end = true;
        }
        reading
    }

    /// Turns to a part of each partition. The answer has [`Lack::Limit`] unless the last parts begin at the starts.
    pub fn select(&mut self, part: impl Fn(&Range<i64>) -> Range<i64>) {
        for cursor in self.cursors.values_mut() {
            cursor.select(part(&cursor.extent.offsets()));
        }
    }

    /// Continues a partition at another offset, because the caller needs no others. That is no lack.
    pub fn seek(&mut self, partition: i32, offset: i64) {
        if let Some(cursor) = self.cursors.get_mut(&partition) {
            cursor.follows_end = false;
            cursor.position = offset;
        }
    }

    /// Whether a partition has offsets left.
    pub fn is_reading(&self, partition: i32) -> bool {
        self.cursors.get(&partition).is_some_and(|cursor| cursor.next_fetch().is_some())
    }

    /// Returns the number of unread offsets.
    pub fn offsets_left(&self) -> u64 {
        self.cursors.values().map(Cursor::offsets_left).fold(0, u64::saturating_add)
    }

    /// Returns the next batches, which can be none. `None` ends the read.
    ///
    /// # Errors
    /// A temporary error only after the [patience](Source::patience) of the source.
    pub async fn next(&mut self, source: &mut impl Source) -> Result<Option<Vec<Batch>>, ReadError> {
        let mut first_attempt = None;
        while let Some((leader, request)) = self.next_fetch() {
            if !self.throttle.is_zero() {
                sleep(std::mem::take(&mut self.throttle)).await;
            }
            let began = *first_attempt.get_or_insert_with(Instant::now);

            let accepted = match source::send(source, leader, &request).await {
                Ok(response) => self.accept(leader, &request, response),
                Err(error) => Err(ReadError::of(request.topics[0].partitions[0].partition, leader, error)),
            };
            match accepted {
                Err(error) if error.is_temporary(source, began.elapsed()) => sleep(RETRY_PAUSE).await,
                accepted => return accepted.map(Some),
            }
            self.refresh(source).await?;
        }
        Ok(None)
    }

    /// Fetch requests have only the name, so only the id shows that the topic was deleted and created again.
    async fn refresh(&mut self, source: &mut impl Source) -> Result<(), ReadError> {
        let leaders = source.leaders(&self.topic).await?;
        if leaders.topic_id != self.leaders.topic_id {
            return Err(ReadError::Deleted);
        }
        self.leaders = leaders;
        Ok(())
    }

    /// Returns a leader, and its next request in version 12 (pure). The partitions that waited longest come first.
    pub fn next_fetch(&self) -> Option<(i32, FetchRequest)> {
        if self.lacks.iter().any(|lack| matches!(lack, Lack::Removed { .. } | Lack::UnknownOutcome { .. })) {
            return None;
        }

        let mut unfinished = Vec::from_iter(self.cursors.values().filter_map(|it| Some((it, it.next_fetch()?))));
        unfinished.sort_by_key(|(cursor, _)| cursor.turn);
        let (first, (_, phase)) = *unfinished.first()?;
        let leader = self.leaders.of(first.partition).leader;

        let partition_max_bytes = if phase == Phase::Markers { PARTITION_BYTES } else { self.partition_bytes };
        let mut partitions = Vec::new();
        for (cursor, (fetch_offset, own_phase)) in unfinished {
            let led = self.leaders.of(cursor.partition);
            if led.leader == leader && own_phase == phase {
                partitions.push(FetchPartition {
                    partition: cursor.partition,
                    current_leader_epoch: led.leader_epoch,
                    fetch_offset,
                    partition_max_bytes,
                    ..Default::default()
                });
            }
        }
        let request = FetchRequest {
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES,
            max_wait_ms: FETCH_WAIT_MS,
            isolation_level: phase.isolation_level(),
            topics: vec![FetchTopic { topic: self.topic.clone(), partitions, ..Default::default() }],
            ..Default::default()
        };
        Some((leader, request))
    }

    /// Advances with the response to [`Reading::next_fetch`] (pure).
    ///
    /// # Errors
    /// A temporary error changes nothing, so the request can be repeated.
    pub fn accept(
        &mut self,
        leader: i32,
        request: &FetchRequest,
        response: FetchResponse,
    ) -> Result<Vec<Batch>, ReadError> {
        self.responses += 1;
        self.throttle = Duration::from_millis(response.throttle_time_ms.max(0).cast_unsigned().into());
        let FetchPartition { partition: first, fetch_offset, .. } = request.topics[0].partitions[0];
        check(response.error_code, None).map_err(|error| ReadError::of(first, leader, error))?;

        // A quota, a new leader or a slow store can cause an empty response. It does not prove that records are gone.
        let silence = format!("its leader sends nothing for offset {fetch_offset}");
        let mut failure = ReadError::of(first, leader, ApiError::new(ErrorCode::OffsetNotAvailable, silence).into());
        let mut has_advanced = false;
        let mut batches = Vec::new();
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            let partition = data.partition_index;
            let Some(cursor) = self.cursors.get_mut(&partition) else { continue };
            if data.error_code != ErrorCode::OffsetOutOfRange.code()
                && let Err(error) = check(data.error_code, None)
            {
                failure = ReadError::of(partition, leader, error);
                continue;
            }

            let before = cursor.next_fetch();
            let lack = cursor.accept(leader, data, &mut batches)?;
            if cursor.next_fetch() != before || lack.is_some() {
                cursor.turn = self.responses;
                has_advanced = true;
            }
            self.note(lack);
        }
        if has_advanced { Ok(batches) } else { Err(failure) }
    }

    fn note(&mut self, lack: Option<Lack>) {
        let is_new = |lack: &Lack| self.lacks.iter().all(|known| discriminant(known) != discriminant(lack));
        let new = lack.filter(is_new);
        self.lacks.extend(new);
    }

    /// Ends the reading, and attaches its lacks to the rows that the caller has made of the batches.
    ///
    /// # Errors
    /// [`ReadError::Deleted`], or those of [`Source::leaders`].
    pub async fn finish<T>(mut self, source: &mut impl Source, rows: T) -> Result<Answer<T>, ReadError> {
        self.refresh(source).await?;
        if !self.cursors.values().all(Cursor::has_read_all) {
            self.note(Some(Lack::Limit));
        }
        Ok(Answer { rows, lacks: self.lacks })
    }
}

//! Follows the committed changes of a topic, for a reader that keeps its current values.
//!
//! Unlike a consumer, it notices when such a reader must begin again: after a gap, a truncation, a deletion of records,
//! an erasure, a growth or a restore.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::{ErrorCode, Uuid};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Batch, Leaders, PARTITION_BYTES, RESPONSE_BYTES, RETRY_PAUSE, ReadError, Snapshot, Source, source};
use crate::erasure::Pages;
use crate::error::check;
use crate::{ClientError, FetchedBatch, FetchedBatches};

/// The longest wait of a fetch. The topic's id and its erasures are checked as often.
const WAIT: Duration = Duration::from_secs(1);
/// Several leaders take turns, so a wait at one of them delays the changes of the others.
const TURN_WAIT: Duration = Duration::from_millis(20);
/// Enough for a failover, also if the source is less patient.
const PATIENCE_MIN: Duration = Duration::from_secs(15);

/// Why a [`Following`] has ended.
#[derive(Debug)]
pub enum Interruption {
    /// The further changes do not lead to the current values. The reader must list them again.
    Reset,
    /// The topic is unreadable.
    Failed(ReadError),
}

impl From<ReadError> for Interruption {
    fn from(error: ReadError) -> Interruption {
        Interruption::Failed(error)
    }
}

/// The place of a reader in a topic. With one partition, its text is an id from which any client can continue.
#[derive(Debug)]
pub struct Following {
    topic: String,
    topic_id: Uuid,
    /// The time of the topic's newest erasure, or 0.
    erased_ms: i64,
    tails: BTreeMap<i32, Tail>,
    leaders: Leaders,
    /// The time of the last check. `None` before the first one, and after an error.
    checked: Option<Instant>,
    fetch_count: usize,
}

/// The end of one partition.
#[derive(Debug, Default)]
struct Tail {
    log_start: i64,
    /// The leader epoch before `offset`. A leader with another history answers that it diverges.
    epoch: i32,
    /// The end of the last change that the reader has taken.
    offset: i64,
    /// The batches from there on.
    fetched: VecDeque<Batch>,
    /// Whether they end at the last stable offset.
    is_at_end: bool,
}

impl Following {
    /// Begins at the last stable offsets. A list that starts later has all earlier records.
    ///
    /// # Errors
    /// Those of [`Snapshot::take`].
    pub async fn begin(source: &mut impl Source, topic: &str) -> Result<Following, ReadError> {
        let Snapshot { topic, leaders, extents, .. } = Snapshot::take(source, topic, None).await?;
        let erased_ms = erased_ms(source, &leaders, 0).await?;

        let mut tails = BTreeMap::new();
        for (partition, extent) in extents {
            let epoch = leaders.of(partition).leader_epoch;
            let tail = Tail { log_start: extent.start, epoch, offset: extent.stable_end, ..Tail::default() };
            tails.insert(partition, tail);
        }
        Ok(Following { topic, topic_id: leaders.topic_id, erased_ms, tails, leaders, checked: None, fetch_count: 0 })
    }

    /// Continues at the text of an earlier following. Returns `None` for any other text.
    pub fn resume(topic: &str, id: &str) -> Option<Following> {
        let [topic_id, epoch, offset, log_start, erased_ms] = Vec::from_iter(id.split('.'))[..] else { return None };
        let tail = Tail {
            log_start: log_start.parse().ok()?,
            epoch: epoch.parse().ok()?,
            offset: offset.parse().ok()?,
            ..Tail::default()
        };
        Some(Following {
            topic: topic.to_owned(),
            topic_id: topic_id.parse().ok()?,
            erased_ms: erased_ms.parse().ok()?,
            tails: BTreeMap::from([(0, tail)]),
            leaders: Leaders::default(),
            checked: None,
            fetch_count: 0,
        })
    }

    /// Returns the number of the topic's partitions.
    pub fn partition_count(&self) -> usize {
        self.tails.len()
    }

    /// Whether a partition starts after offset 0.
    pub fn lacks_old_records(&self) -> bool {
        self.tails.values().any(|tail| tail.log_start > 0)
    }

    /// Whether it has fetched all stable offsets of a snapshot.
    pub fn has_fetched(&self, snapshot: &Snapshot) -> bool {
        let end = |partition| snapshot.extents.get(partition).map_or(0, |extent| extent.stable_end);
        self.tails.iter().all(|(partition, tail)| tail.fetched_end().1 >= end(partition))
    }

    /// Returns the committed batches of the next fetched change: a batch, or a partition's part of a transaction.
    pub fn take_change(&mut self) -> Option<Vec<Batch>> {
        self.tails.values_mut().find_map(Tail::take_change)
    }

    /// Fetches once, and waits up to a second for a change. The first fetch does not wait.
    ///
    /// # Errors
    /// A reset also if the beginnings of transactions exceed `bytes_max`. A failure only if it is not temporary.
    pub async fn fetch(&mut self, source: &mut impl Source, bytes_max: usize) -> Result<(), Interruption> {
        let unfinished = self.tails.values().flat_map(|tail| &tail.fetched);
        if unfinished.map(|batch| batch.bytes.len()).sum::<usize>() > bytes_max {
            return Err(Interruption::Reset);
        }

        let began = Instant::now();
        loop {
            let outcome = self.fetch_once(source).await;
            let Err(Interruption::Failed(ReadError::Client(error) | ReadError::Partition { error, .. })) = &outcome
            else {
                return outcome;
            };
            if !error.is_retriable() || began.elapsed() > source.patience(error).max(PATIENCE_MIN) {
                return outcome;
            }
            self.checked = None;
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn fetch_once(&mut self, source: &mut impl Source) -> Result<(), Interruption> {
        if self.checked.is_none_or(|checked| checked.elapsed() >= WAIT) {
            self.check(source).await?;
        }

        let (leader, request) = self.next_fetch();
        let failed = |error| ReadError::of(request.topics[0].partitions[0].partition, leader, error);
        // A quota can cause empty responses without a wait.
        let wait = Duration::from_millis(request.max_wait_ms.cast_unsigned().into());
        let earliest = Instant::now() + wait.min(RETRY_PAUSE);
        let response = source::send(source, leader, &request).await.map_err(failed)?;
        check(response.error_code, None).map_err(failed)?;

        let mut has_advanced = false;
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            let Some(tail) = self.tails.get_mut(&data.partition_index) else { continue };
            let before = tail.fetched.len();
            tail.accept(leader, data)?;
            has_advanced |= tail.fetched.len() > before;
        }
        if !has_advanced {
            sleep_until(earliest).await;
        }
        self.fetch_count += 1;
        Ok(())
    }

    /// Looks for the causes of a reset that no fetch shows.
    async fn check(&mut self, source: &mut impl Source) -> Result<(), Interruption> {
        let is_ahead =
            |leaders: &Leaders| self.tails.iter().any(|(it, tail)| tail.epoch > leaders.of(*it).leader_epoch);
        let mut leaders = source.leaders(&self.topic).await?;
        if is_ahead(&leaders) {
            // The id can come from a broker with newer metadata.
            source.confirm(&self.topic).await?;
            leaders = source.leaders(&self.topic).await?;
        }

        // An erasure can have come and gone since the last check or the id. The drop of its receipt leaves only a new
        // epoch in partition 0. A change of the leader explains one epoch.
        let (known, newest) = (self.leaders.of(0), leaders.of(0));
        let explained = known.leader_epoch + i32::from(known.leader != newest.leader);
        let is_behind = self.tails.get(&0).is_some_and(|tail| newest.leader_epoch > explained.max(tail.epoch));

        let is_same = leaders.topic_id == self.topic_id && leaders.partitions.len() == self.tails.len() && !is_behind;
        if !is_same || is_ahead(&leaders) || erased_ms(source, &leaders, self.erased_ms).await? > self.erased_ms {
            return Err(Interruption::Reset);
        }
        self.leaders = leaders;
        self.checked = Some(Instant::now());
        Ok(())
    }

    /// Returns the leader whose turn it is, and its request in version 12.
    fn next_fetch(&self) -> (i32, FetchRequest) {
        let leaders = leader_ids(&self.leaders);
        let leader = leaders[self.fetch_count % leaders.len()];
        let wait = match leaders.len() {
            _ if self.fetch_count == 0 => Duration::ZERO,
            1 => WAIT,
            _ => TURN_WAIT,
        };

        let mut partitions = Vec::new();
        for (&partition, tail) in &self.tails {
            let led = self.leaders.of(partition);
            if led.leader == leader {
                let (last_fetched_epoch, fetch_offset) = tail.fetched_end();
                partitions.push(FetchPartition {
                    partition,
                    current_leader_epoch: led.leader_epoch,
                    fetch_offset,
                    last_fetched_epoch,
                    partition_max_bytes: PARTITION_BYTES,
                    ..Default::default()
                });
            }
        }
        // A response is limited, so the first partitions must not always be the same ones.
        let first = self.fetch_count / leaders.len() % partitions.len();
        partitions.rotate_left(first);

        let request = FetchRequest {
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES,
            max_wait_ms: wait.as_millis() as i32,
            isolation_level: 1,
            topics: vec![FetchTopic { topic: self.topic.clone(), partitions, ..Default::default() }],
            ..Default::default()
        };
        (leader, request)
    }
}

/// Writes the text for [`Following::resume`], which covers only partition 0.
impl fmt::Display for Following {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(Tail { epoch, offset, log_start, .. }) = self.tails.get(&0) else { return Ok(()) };
        write!(out, "{}.{epoch}.{offset}.{log_start}.{}", self.topic_id, self.erased_ms)
    }
}

impl Tail {
    /// Returns the epoch and the offset of the next fetch.
    fn fetched_end(&self) -> (i32, i64) {
        self.fetched.back().map_or((self.epoch, self.offset), end_of)
    }

    fn accept(&mut self, leader: i32, data: PartitionData) -> Result<(), Interruption> {
        let partition = data.partition_index;
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            return Err(Interruption::Reset);
        }
        check(data.error_code, None).map_err(|error| ReadError::of(partition, leader, error))?;
        if data.diverging_epoch.end_offset >= 0 || data.log_start_offset > self.log_start {
            return Err(Interruption::Reset);
        }

        for fetched in FetchedBatches::new(data.records.into_bytes(), data.aborted_transactions) {
            let (_, offset) = self.fetched_end();
            let FetchedBatch { header, bytes, outcome } =
                fetched.map_err(|invalid| ReadError::Damaged { partition, offset, error: invalid.error })?;
            let batch = Batch { partition, leader, offsets: offset..header.next_offset(), header, bytes, outcome };
            // The missing record can be a tombstone.
            if batch.has_gap() {
                return Err(Interruption::Reset);
            }
            self.fetched.push_back(batch);
        }
        self.is_at_end = self.fetched_end().1 == data.last_stable_offset;
        Ok(())
    }

    /// Only the first transaction must be whole. Those of several producers can overlap without end.
    /// If an open one hides its marker, the change ends where a list ends.
    fn take_change(&mut self) -> Option<Vec<Batch>> {
        let first = self.fetched.front()?;
        let mut last = 0;
        if first.is_visible() && first.header.is_transactional() {
            let is_marker = |it: &Batch| it.header.is_control() && it.header.producer_id == first.header.producer_id;
            last = self.fetched.iter().position(is_marker).or(self.is_at_end.then_some(self.fetched.len() - 1))?;
        }

        (self.epoch, self.offset) = end_of(&self.fetched[last]);
        Some(self.fetched.drain(..=last).filter(Batch::is_visible).collect())
    }
}

fn end_of(batch: &Batch) -> (i32, i64) {
    (batch.header.partition_leader_epoch, batch.offsets.end)
}

fn leader_ids(leaders: &Leaders) -> Vec<i32> {
    let ids = BTreeSet::from_iter(leaders.partitions.iter().map(|it| it.leader));
    Vec::from_iter(ids)
}

/// Returns the time of the newest erasure that all leaders know, and thus hide. It can also return `known_ms` if there
/// is no newer one.
async fn erased_ms(source: &mut impl Source, leaders: &Leaders, known_ms: i64) -> Result<i64, ReadError> {
    if !source.may_have_erasure(leaders.topic_id, known_ms) {
        return Ok(known_ms);
    }

    let mut common_ms = i64::MAX;
    for leader in leader_ids(leaders) {
        let mut pages = Pages::new(Uuid::ZERO, false);
        while let Some(request) = pages.request() {
            let response = match source::send(source, leader, request).await {
                // Apache Kafka has no erasures.
                Err(ClientError::UnsupportedApi(_)) => return Ok(known_ms),
                response => response?,
            };
            check(response.error_code, response.error_message.as_deref())?;
            pages.accept(response);
        }

        let newest = pages.finish().into_iter().rfind(|it| it.request.topic_id == leaders.topic_id);
        common_ms = common_ms.min(newest.map_or(0, |it| it.request.time_ms));
    }
    Ok(common_ms)
}

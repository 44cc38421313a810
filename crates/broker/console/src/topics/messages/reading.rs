//! Executes a [`Scan`]: sends its fetches to the leaders, and reads the answers on a thread for blocking work.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use formats::decoder::Part;
use formats::remote::Client;
use formats::topic::add_key_versions;
use futures::future::join_all;
use metadata::Topic;
use protocol::ErrorCode;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, FetchResponse};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::cursor::Cursor;
use super::filter::Filter;
use super::found::{Extraction, FoundMessage};
use super::scan::{Answer, Decode, Direction, Read, Scan, Span, undecoded};
use crate::prelude::*;
use crate::schemas::{self, Decoding, Output, Registry};
use crate::topics::leaders::{
    EARLIEST, Extents, Failure, Failures, LATEST, READ_COMMITTED, READ_UNCOMMITTED, Unavailable, by_leader, error_of,
    list_offsets, selected, unavailable,
};

pub(in crate::topics) const DURATION_MAX: Duration = Duration::from_secs(10);
/// A scan finishes its current batch after [`DURATION_MAX`].
pub(super) const DECODING_DURATION_MAX: Duration = Duration::from_secs(13);
/// The user's quota can delay a response by 5 s.
pub(in crate::topics) const FETCH_TIMEOUT: Duration = Duration::from_secs(7);
/// The limit on the records in all responses of a round. Each response can exceed its share by one batch.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// A browser that replaces its search has cancelled the old search only a moment ago.
const SEARCH_PATIENCE: Duration = Duration::from_millis(300);
/// Each search can use a whole core. A further search is rejected.
static SEARCHES: Semaphore = Semaphore::const_new(2);
/// Each list can hold a round of responses and one decompressed batch. A further list waits.
static LISTS: Semaphore = Semaphore::const_new(3);

/// The place where a page starts.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Position {
    /// The newest or the oldest message.
    End,
    /// Milliseconds since 1970.
    Time(i64),
    Offset(i64),
    /// The page has only the message at this offset.
    Exactly(i64),
    Cursor(Cursor),
    /// The page has only these offsets of these partitions.
    Within(BTreeMap<i32, Range<i64>>),
}

/// A request for a page of messages.
#[derive(Clone)]
pub(super) struct Selection {
    pub topic: Arc<Topic>,
    /// `None` selects all partitions.
    pub partition: Option<i32>,
    pub position: Position,
    pub direction: Direction,
    pub filter: Filter,
    pub extraction: Extraction,
    /// Whether to decode the keys and values that name a schema.
    pub uses_schemas: bool,
    pub limit: usize,
}

/// The end of a page.
#[derive(Default, Serialize, JsonSchema)]
pub(super) struct Summary {
    /// The number of messages that the broker has read.
    pub searched: u64,
    /// Whether the time limit of 10 s ended the page.
    pub timed_out: bool,
    /// The timestamp at which the next page starts, in milliseconds since 1970.
    pub reached_ms: Option<i64>,
    /// The cursor of the next page, or null on the last page. Pass it as `before` if the newest message is first, and else as `after`.
    pub next: Option<String>,
    /// The cursor for the other direction, or null if no message precedes the page. Pass it as the other parameter.
    pub previous: Option<String>,
    /// The partitions whose messages are missing.
    pub unavailable: Vec<Unavailable>,
    /// Why messages with a schema id are not decoded, in English. A search sees only their bytes.
    pub undecoded: Option<String>,
}

pub(super) enum Event {
    Messages(Vec<FoundMessage>),
    End(Summary),
}

/// Starts to read. Dropping the receiver cancels the work.
/// The work never waits for the receiver, so a slow browser holds no permit.
pub(super) async fn start(cx: &Context, selection: Selection) -> Result<UnboundedReceiver<Event>> {
    cx.require(Operation::Read, ResourceType::Topic, &selection.topic.name)?;

    let (permit, turn) =
        if selection.filter.is_search() { admit_search(cx).await? } else { (admit(cx, false).await?, None) };

    let (events, receiver) = unbounded_channel();
    let reading = Reading {
        cx: cx.clone(),
        selection,
        events,
        deadline: Instant::now() + DURATION_MAX,
        failures: Failures::new(),
    };
    tokio::spawn(async move {
        let events = reading.events.clone();
        let summary = reading.run().await;
        // Release them before the end is sent, so that the next request of the viewer finds them free.
        drop((permit, turn));
        if let Some(summary) = summary {
            let _ = events.send(Event::End(summary));
        }
    });
    Ok(receiver)
}

/// Reads a whole page.
pub(super) async fn read(cx: &Context, selection: Selection) -> Result<(Vec<FoundMessage>, Summary)> {
    let mut events = start(cx, selection).await?;
    let mut messages = Vec::new();
    loop {
        match events.recv().await {
            Some(Event::Messages(found)) => messages.extend(found),
            Some(Event::End(summary)) => return Ok((messages, summary)),
            None => return Err(busy(cx)),
        }
    }
}

pub(super) fn busy(cx: &Context) -> Error {
    Error::unavailable(t!(cx, "The broker is busy with other requests for messages. Try again in a few seconds."))
}

/// One of the broker's searches, and the user's only search.
pub(in crate::topics) type SearchTurn = (SemaphorePermit<'static>, Option<OwnedSemaphorePermit>);

pub(in crate::topics) async fn admit_search(cx: &Context) -> Result<SearchTurn> {
    // Without a login, all viewers have the same principal.
    let turn = if cx.has_login() { Some(admit_user(cx).await?) } else { None };
    Ok((admit(cx, true).await?, turn))
}

async fn admit_user(cx: &Context) -> Result<OwnedSemaphorePermit> {
    let turn = cx.console().searchers.lock().turn_of(cx.viewer().principal.as_str());
    match tokio::time::timeout(SEARCH_PATIENCE, turn.acquire_owned()).await {
        Ok(Ok(permit)) => Ok(permit),
        _ => {
            let text = t!(cx, "You already run a search. It ends within 10 seconds. Try again then.");
            Err(Error::new(StatusCode::TOO_MANY_REQUESTS, text))
        }
    }
}

async fn admit(cx: &Context, is_search: bool) -> Result<SemaphorePermit<'static>> {
    let (permits, patience) = if is_search { (&SEARCHES, SEARCH_PATIENCE) } else { (&LISTS, DURATION_MAX) };
    match tokio::time::timeout(patience, permits.acquire()).await {
        Ok(Ok(permit)) => Ok(permit),
        _ if is_search => {
            let text = t!(cx, "The broker already runs 2 searches. Each ends within 10 seconds. Try again then.");
            Err(Error::new(StatusCode::TOO_MANY_REQUESTS, text))
        }
        _ => Err(busy(cx)),
    }
}

struct Reading {
    cx: Context,
    selection: Selection,
    events: UnboundedSender<Event>,
    deadline: Instant,
    failures: Failures,
}

impl Reading {
    /// Returns `None` if the runtime stops.
    async fn run(mut self) -> Option<Summary> {
        let (spans, has_previous) = self.spans().await;
        let Selection { topic, direction, mut filter, extraction, uses_schemas, limit, .. } = self.selection.clone();
        if uses_schemas
            && schemas::has_registry(&self.cx)
            && let Some(key) = filter.object_key()
        {
            let client = Client::through(Box::new(Registry::new(&self.cx)));
            let principal = self.cx.viewer().principal.as_str();
            let describe = |origin, source| schemas::outline(principal, origin, source);
            let added = add_key_versions(&mut key.spellings.versions, &client, &topic.name, Vec::new(), describe);
            // Plain keys need no registry. For other keys, the decoder reports its outage.
            let _ = tokio::time::timeout(DURATION_MAX / 2, added).await;
            key.refresh();
        }

        let mut decoding =
            uses_schemas.then(|| Decoding::new(&self.cx, &topic.name, Output::Value, DECODING_DURATION_MAX));
        let mut scan = Scan::new(spans, direction, filter, extraction, limit);
        let events = self.events.clone();
        let watched = self.events.clone();
        let deadline = self.deadline;
        let must_stop = move || events.is_closed() || Instant::now() >= deadline;

        let mut reads = scan.reads();
        while !reads.is_empty() && !must_stop() {
            let answers = tokio::select! {
                answers = self.fetch(reads, &mut scan) => answers,
                _ = tokio::time::timeout_at(deadline.into(), watched.closed()) => Vec::new(),
            };

            let must_stop = must_stop.clone();
            let accept = move || {
                let decode: &mut Decode = &mut |records, each| match &mut decoding {
                    Some(decoding) => {
                        for (index, fields) in decoding.fields(records).enumerate() {
                            each(index, fields);
                        }
                    }
                    None => undecoded(records, each),
                };
                let damaged: Vec<i32> =
                    answers.into_iter().filter_map(|answer| scan.accept(answer, &must_stop, decode).err()).collect();
                (scan, decoding, damaged)
            };
            let damaged;
            (scan, decoding, damaged) = tokio::task::spawn_blocking(accept).await.ok()?;

            self.fail_damaged(damaged);
            self.send(scan.take_certain(), decoding.as_mut()).await?;
            reads = scan.reads();
        }

        self.send(scan.take_all(), decoding.as_mut()).await?;
        Some(Summary {
            searched: scan.searched,
            timed_out: !reads.is_empty(),
            reached_ms: scan.reached_timestamp(),
            next: self.next_cursor(&scan),
            previous: if has_previous { self.previous_cursor() } else { None },
            unavailable: unavailable(&self.failures),
            undecoded: decoding.and_then(|decoding| decoding.undecoded),
        })
    }

    /// Marks the fields that lack the topic's schema, and sends the messages. Returns `None` if the receiver has left.
    async fn send(&self, mut messages: Vec<FoundMessage>, mut decoding: Option<&mut Decoding>) -> Option<()> {
        for found in &mut messages {
            for (part, field) in [(Part::Key, &mut found.key), (Part::Value, &mut found.value)] {
                if let (Some(field), Some(decoding)) = (field, &mut decoding) {
                    field.lacks_schema = decoding.lacks_schema(part, field.schema).await;
                }
            }
        }
        self.events.send(Event::Messages(messages)).ok()
    }

    fn fail_damaged(&mut self, partitions: Vec<i32>) {
        for partition in partitions {
            let broker = self.selection.topic.partition(partition).map(|partition| partition.leader);
            self.failures.insert(partition, Failure { broker, error: Some(ErrorCode::CorruptMessage) });
        }
    }

    fn next_cursor(&self, scan: &Scan) -> Option<String> {
        let mut cursors = scan.cursors()?;
        if let (Cursor::Offsets(next), Position::Cursor(Cursor::Offsets(old))) =
            (&mut cursors[0], &self.selection.position)
        {
            // A partition that was unavailable keeps its place.
            *next = old.clone().into_iter().chain(std::mem::take(next)).collect();
        }
        cursors.iter().find_map(|cursor| cursor.encode(self.selection.topic.id))
    }

    /// A position divides the messages in the same way for both directions.
    fn previous_cursor(&self) -> Option<String> {
        let topic = &self.selection.topic;
        match &self.selection.position {
            Position::Time(ms) => Some(ms.to_string()),
            Position::Offset(offset) => {
                Cursor::Offsets(selected(topic, self.selection.partition, *offset).into_iter().collect())
                    .encode(topic.id)
            }
            Position::Cursor(cursor) => cursor.encode(topic.id),
            Position::End | Position::Exactly(_) | Position::Within(_) => None,
        }
    }

    /// Finds the offsets that the page can cover in each partition, and whether others precede them.
    async fn spans(&mut self) -> (Vec<Span>, bool) {
        let cx = &self.cx;
        let Selection { topic, partition, position, direction, .. } = &self.selection;
        let stable = list_offsets(cx, topic, selected(topic, *partition, LATEST), READ_COMMITTED);
        let (mut extents, stable) = futures::join!(Extents::list(cx, topic, *partition), stable);
        let boundaries = boundaries(cx, topic, position, &mut extents).await;
        self.failures = stable.failures.into_iter().chain(extents.failures).collect();

        let mut spans = Vec::new();
        let mut has_previous = false;
        for (partition, all) in extents.offsets {
            let wanted = match (position, boundaries.get(&partition), direction) {
                (Position::Exactly(offset), ..) => *offset..offset.saturating_add(1),
                (Position::Within(ranges), ..) => ranges.get(&partition).cloned().unwrap_or_default(),
                (_, None, _) => all.clone(),
                (_, Some(boundary), Direction::Backward) => all.start..*boundary,
                (_, Some(boundary), Direction::Forward) => *boundary..all.end,
            };
            let offsets = all.start.max(wanted.start)..all.end.min(wanted.end);
            has_previous |= !all.is_empty() && offsets != all;
            if let Some(&Some(stable_end)) = stable.offsets.get(&partition) {
                spans.push(Span { partition, offsets, stable_end });
            }
        }
        (spans, has_previous)
    }

    /// Sends the fetches of a round. A partition without an answer is read again in the next round, unless it has
    /// failed.
    async fn fetch(&mut self, reads: Vec<Read>, scan: &mut Scan) -> Vec<Answer> {
        let cx = &self.cx;
        let topic = &self.selection.topic;
        let mut failures = Failures::new();
        let mut requests = BTreeMap::<(i32, bool), Vec<Read>>::new();
        for (leader, reads) in by_leader(cx, topic, reads.into_iter().map(|read| (read.partition, read)), &mut failures)
        {
            for (_, read) in reads {
                requests.entry((leader, read.is_stable)).or_default().push(read);
            }
        }

        let bytes_max = RESPONSE_BYTES_MAX / requests.len().max(1);
        let ask = |((leader, is_stable), reads): ((i32, bool), Vec<Read>)| async move {
            let request = request(&topic.name, &reads, is_stable, bytes_max);
            (leader, reads, cx.inspector().send_within(cx.viewer(), leader, &request, FETCH_TIMEOUT).await.ok())
        };

        let mut answers = Vec::new();
        for (leader, reads, response) in join_all(requests.into_iter().map(ask)).await {
            answers.extend(sort_out(cx, topic, leader, &reads, response, &mut failures));
        }
        self.note_failures(failures, scan).await;
        answers
    }

    /// Leaves failed partitions out, except those in which retention has only deleted the messages of the fetch.
    async fn note_failures(&mut self, mut failures: Failures, scan: &mut Scan) {
        let out_of_range = failures.iter().filter(|(_, failure)| failure.error == Some(ErrorCode::OffsetOutOfRange));
        let wanted = out_of_range.map(|(partition, _)| (*partition, EARLIEST)).collect();
        let starts = list_offsets(&self.cx, &self.selection.topic, wanted, READ_UNCOMMITTED).await.offsets;

        failures.retain(|partition, _| match starts.get(partition) {
            Some(Some(start)) => !scan.skip_deleted(*partition, *start),
            _ => true,
        });
        for partition in failures.keys() {
            scan.fail(*partition);
        }
        self.failures.extend(failures);
    }
}

/// Returns the offset at which the page starts in each partition. A partition without an entry starts at its end.
async fn boundaries(cx: &Context, topic: &Topic, position: &Position, extents: &mut Extents) -> BTreeMap<i32, i64> {
    match *position {
        Position::End | Position::Exactly(_) | Position::Within(_) => BTreeMap::new(),
        Position::Time(time) => extents.at_times(cx, topic, |_| time).await,
        Position::Offset(offset) => extents.offsets.keys().map(|partition| (*partition, offset)).collect(),
        Position::Cursor(Cursor::Offsets(ref offsets)) => offsets.clone(),
        Position::Cursor(Cursor::Message { timestamp, partition, offset }) => {
            // In both directions, the messages with this timestamp lie below the boundary in the lower partitions.
            let time_of = |other: i32| timestamp.saturating_add((other < partition).into());
            extents.at_times(cx, topic, time_of).await.into_iter().chain([(partition, offset)]).collect()
        }
    }
}

fn request(topic: &str, reads: &[Read], is_stable: bool, bytes_max: usize) -> FetchRequest {
    let partition = |read: &Read| FetchPartition {
        partition: read.partition,
        fetch_offset: read.offset,
        partition_max_bytes: read.bytes_max as i32,
        ..Default::default()
    };
    FetchRequest {
        max_bytes: bytes_max as i32,
        isolation_level: if is_stable { READ_COMMITTED } else { READ_UNCOMMITTED },
        topics: vec![FetchTopic {
            topic: topic.to_owned(),
            partitions: reads.iter().map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Divides a response into answers and failures. A throttled response has neither.
fn sort_out(
    cx: &Context,
    topic: &Topic,
    leader: i32,
    reads: &[Read],
    response: Option<FetchResponse>,
    failures: &mut Failures,
) -> Vec<Answer> {
    let mut reads: BTreeMap<i32, Read> = reads.iter().map(|read| (read.partition, *read)).collect();
    let broker = Some(leader);
    let response = response.unwrap_or_default();
    let is_tiered = cx.inspector().image().tiers.is_tiered(topic.id);

    let mut answers = Vec::new();
    let mut is_first = true;
    for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
        let Some(read) = reads.remove(&data.partition_index) else { continue };
        // A new leader can have a lower high watermark for a moment.
        // Its empty answer does not mean that the messages are gone.
        let end = if read.is_stable { data.last_stable_offset } else { data.high_watermark };
        let error = error_of(data.error_code).or((end <= read.offset).then_some(ErrorCode::OffsetNotAvailable));
        if error.is_some() {
            failures.insert(read.partition, Failure { broker, error });
            continue;
        }

        let records = data.records.into_bytes();
        let has_records = !records.is_empty();
        // The leader is still waiting for the store.
        if is_tiered && is_first && !has_records {
            continue;
        }

        answers.push(Answer { read, records, aborted: data.aborted_transactions, is_first });
        is_first &= !has_records;
    }

    if response.throttle_time_ms <= 0 {
        failures.extend(
            reads.into_keys().map(|partition| (partition, Failure { broker, error: error_of(response.error_code) })),
        );
    }
    answers
}

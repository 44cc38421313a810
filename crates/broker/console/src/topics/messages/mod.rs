//! The messages of a topic: lists, searches and downloads.

mod answer;
mod content;
mod current;
mod cursor;
mod export;
mod filter;
mod found;
mod history;
mod lines;
mod listing;
mod page;
mod placement;
mod reading;
mod rows;
mod scan;
mod searchers;
mod value;
mod value_list;
mod watch;

use std::sync::Arc;

use formats::topic::{RECENT_RECORDS, RecentSchemas};
use metadata::Topic;

pub use self::answer::{CurrentValue, HistoryRow};
pub(crate) use self::content::indented_within;
use self::content::{Content, Format};
pub(super) use self::current::{computed_topic_hint, conflict_text, keeps_history};
use self::cursor::Cursor;
use self::filter::Filter;
pub(super) use self::found::{Excerpt, FoundMessage, Transaction};
use self::found::{Extraction, coordinator_of};
pub(crate) use self::lines::{MESSAGE_BYTES_MAX, Reach, read_lines};
pub(super) use self::placement::{KeyPlacement, place};
pub(super) use self::reading::{DURATION_MAX, FETCH_TIMEOUT, admit_search};
use self::reading::{Position, Selection, Summary};
pub(super) use self::rows::table_of_one;
use self::scan::Direction;
pub(crate) use self::searchers::Searchers;
pub use self::watch::WatchedValues;
use super::header::{find, parse_offset, parse_partition, parse_time};
use super::leaders::reasons;
use crate::prelude::*;

const LIMIT: usize = 50;
const LIMIT_MAX: usize = 500;
/// The bytes of all keys, or all values, on a page of the API and of HTML.
/// HTML needs up to 17 times as many bytes to show them.
const JSON_PAGE_BYTES: usize = LIMIT * (64 << 10);
const HTML_PAGE_BYTES: usize = LIMIT * (8 << 10);

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/topics/{name}", page::show);
    let doc = Doc("listMessages", "Lists or searches the messages of a topic, for at most 10 seconds.");
    routes.json(Method::GET, "/topics/{name}/messages", doc, list);
    let doc = Doc("downloadMessage", "Returns the exact bytes of the value or the key of a message.");
    routes.download("/topics/{name}/download", doc, "application/octet-stream", download);
    history::routes(routes);
    value::routes(routes);
    value_list::routes(routes);
}

/// Whether Kafka itself uses a topic.
pub(crate) fn is_internal(topic: &str) -> bool {
    coordinator_of(topic).is_some()
}

/// The place where a list starts.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "MessageStart")]
enum Start {
    /// The newest message, followed by older messages.
    Newest,
    /// The first message at or after `time`, followed by newer messages.
    Time,
    /// The first message at or after `offset`, followed by newer messages.
    Offset,
    /// The oldest message, followed by newer messages.
    Oldest,
}

#[derive(Clone, Default, Deserialize, JsonSchema)]
struct Query {
    /// Finds messages with this text in their key, value or headers. Case matters.
    q: Option<String>,
    /// Finds messages that display this key, as `yeoul erase --key` does.
    key: Option<String>,
    /// A number, or `all`. The default is all partitions.
    partition: Option<String>,
    /// The default is `newest`, or `time` if that parameter is present.
    start: Option<Start>,
    /// A time in RFC 3339.
    time: Option<String>,
    /// Without `start`, it selects only the message at this offset.
    offset: Option<String>,
    /// The cursor `next` of a page that lists the newest message first, or a time in milliseconds since 1970.
    before: Option<String>,
    /// The cursor `next` of a page that lists the oldest message first, or a time in milliseconds since 1970.
    after: Option<String>,
    /// In the API, `hex` leaves all messages undecoded. `text` and `number` decode only internal topics.
    #[serde(rename = "as")]
    format: Option<Format>,
    /// The number of messages: 50 by default, and at most 500. A smaller number permits longer values before they are truncated.
    limit: Option<usize>,
}

impl Query {
    fn start(&self) -> Start {
        match self.start {
            Some(start) => start,
            None if self.offset.is_some() => Start::Offset,
            None if self.time.is_some() => Start::Time,
            None => Start::Newest,
        }
    }

    fn position(&self, cx: &Context, topic: &Topic) -> Result<(Direction, Position)> {
        let cursor = |text: &str| {
            let position =
                text.parse().ok().map(Position::Time).or_else(|| Cursor::decode(text, topic.id).map(Position::Cursor));
            position.ok_or_else(|| damaged_link(cx))
        };

        let offset = || parse_offset(cx, self.offset.as_deref());
        Ok(match (&self.before, &self.after, self.start()) {
            (Some(before), ..) => (Direction::Backward, cursor(before)?),
            (_, Some(after), _) => (Direction::Forward, cursor(after)?),
            (.., Start::Newest) => (Direction::Backward, Position::End),
            (.., Start::Oldest) => (Direction::Forward, Position::End),
            (.., Start::Time) => (Direction::Forward, Position::Time(parse_time(cx, self.time.as_deref())?)),
            (.., Start::Offset) if self.start.is_none() => (Direction::Forward, Position::Exactly(offset()?)),
            (.., Start::Offset) => (Direction::Forward, Position::Offset(offset()?)),
        })
    }

    fn selection(&self, cx: &Context, topic: Arc<Topic>, page_bytes: usize) -> Result<Selection> {
        // A key does not reveal its partition, which depends on its encoding and on the producer.
        let partition = parse_partition(cx, &topic, self.partition.as_deref().filter(|text| *text != "all"))?;
        let (direction, position) = self.position(cx, &topic)?;
        let is_single = matches!(position, Position::Exactly(_)) && partition.is_some();
        let limit = if is_single { 1 } else { self.limit.unwrap_or(LIMIT).clamp(1, LIMIT_MAX) };

        let coordinator = if self.format == Some(Format::Hex) { None } else { coordinator_of(&topic.name) };
        let filter = Filter::new(self.q.as_deref(), self.key.as_deref());
        let uses_schemas =
            coordinator.is_none() && matches!(self.format, None | Some(Format::Automatic | Format::Json));
        let extraction = Extraction { bytes_max: page_bytes / limit, coordinator, unwraps_keys: uses_schemas };
        Ok(Selection { topic, partition, position, direction, filter, extraction, uses_schemas, limit })
    }
}

fn damaged_link(cx: &Context) -> Error {
    Error::invalid(t!(
        cx,
        "This link is damaged, or belongs to a deleted topic. [Show the newest messages](url)",
        url = urls::topic(cx.name())
    ))
}

#[derive(Serialize, JsonSchema)]
struct MessageList {
    topic: String,
    /// The only partition that the broker has read. It is null for all partitions.
    partition: Option<i32>,
    newest_first: bool,
    messages: Vec<Message>,
    #[serde(flatten)]
    summary: Summary,
}

#[derive(Serialize, JsonSchema)]
struct Message {
    partition: i32,
    offset: i64,
    /// Milliseconds since 1970. It is null if the message has no timestamp.
    timestamp_ms: Option<i64>,
    key: Option<Content>,
    /// Null is a tombstone.
    value: Option<Content>,
    /// The first headers, in their order.
    headers: Vec<MessageHeader>,
    header_count: usize,
    compression: Option<&'static str>,
    /// It is null if no transaction wrote the message.
    transaction: Option<Transaction>,
    /// Whether `key` and `value` are the JSON of a record of an internal topic.
    decoded: bool,
    /// The decoded header `yeoul.put.expires`. In a topic with puts, it waits while this is its key's newest message.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<ExpiryWrites>,
    /// Present if this entry is not a message, but stands for a batch that the broker cannot read.
    #[serde(skip_serializing_if = "Option::is_none")]
    unreadable: Option<UnreadableBatch>,
}

/// The second put that a value carries.
#[derive(Serialize, JsonSchema)]
pub(super) struct ExpiryWrites {
    /// In milliseconds since 1970.
    pub deadline_ms: i64,
    /// Each is `KEY = VALUE`, `KEY += NUMBER` or `delete KEY`.
    pub writes: Vec<String>,
}

impl From<admin::erasure::Expiry> for ExpiryWrites {
    fn from(expiry: admin::erasure::Expiry) -> ExpiryWrites {
        ExpiryWrites { deadline_ms: expiry.deadline_ms, writes: expiry.writes }
    }
}

#[derive(Serialize, JsonSchema)]
struct MessageHeader {
    key: Content,
    value: Option<Content>,
}

#[derive(Serialize, JsonSchema)]
struct UnreadableBatch {
    last_offset: i64,
    reason: String,
}

impl From<FoundMessage> for Message {
    fn from(found: FoundMessage) -> Message {
        let header = |(key, value): &(Excerpt, Option<Excerpt>)| MessageHeader {
            key: key.into(),
            value: value.as_ref().map(Content::from),
        };
        Message {
            partition: found.partition,
            offset: found.offset,
            timestamp_ms: found.timestamp(),
            key: found.key.as_ref().map(Content::from),
            value: found.value.as_ref().map(Content::from),
            headers: found.headers.iter().map(header).collect(),
            header_count: found.header_count,
            compression: found.compression.map(|compression| compression.name()),
            transaction: found.transaction,
            decoded: found.is_decoded,
            expires: found.expiry().map(ExpiryWrites::from),
            unreadable: found
                .unreadable
                .map(|(last_offset, error)| UnreadableBatch { last_offset, reason: error.to_string() }),
        }
    }
}

async fn list(cx: Context, query: Query) -> Result<MessageList> {
    let selection = query.selection(&cx, find(&cx)?, JSON_PAGE_BYTES)?;
    let topic = selection.topic.name.to_string();
    let partition = selection.partition;
    let direction = selection.direction;
    let (found, summary) = reading::read(&cx, selection).await?;
    let messages = found.into_iter().map(Message::from).collect();
    Ok(MessageList { topic, partition, newest_first: direction == Direction::Backward, messages, summary })
}

/// The form of the keys and values that name a schema.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Stored,
    Decoded,
}

/// Reads one message. Its key, its value and its headers are each cut at `bytes_max`.
pub(super) async fn read_one(
    cx: &Context,
    topic: Arc<Topic>,
    partition: i32,
    offset: i64,
    bytes_max: usize,
    encoding: Encoding,
) -> Result<FoundMessage> {
    let is_decoded = encoding == Encoding::Decoded;
    let extraction = Extraction { bytes_max, coordinator: None, unwraps_keys: is_decoded };
    let found = read_at(cx, topic, partition, offset, extraction, is_decoded).await?;
    match rows::unreadable_text(cx, &found) {
        Some(text) => Err(Error::conflict(text)),
        None => Ok(found),
    }
}

/// Returns the message at an offset, or the entry for its unreadable batch.
async fn read_at(
    cx: &Context,
    topic: Arc<Topic>,
    partition: i32,
    offset: i64,
    extraction: Extraction,
    uses_schemas: bool,
) -> Result<FoundMessage> {
    let selection = Selection {
        topic,
        partition: Some(partition),
        position: Position::Exactly(offset),
        direction: Direction::Forward,
        filter: Filter::default(),
        extraction,
        uses_schemas,
        limit: 1,
    };

    let (mut found, summary) = reading::read(cx, selection).await?;
    match found.pop() {
        Some(found) => Ok(found),
        None if summary.timed_out => Err(reading::busy(cx)),
        None if summary.unavailable.is_empty() => Err(Error::not_found(page::missing_text(cx, partition, offset))),
        None => Err(Error::unavailable(reasons(cx, &summary.unavailable))),
    }
}

/// Shows a message on the page of a group. Returns `None` if the viewer cannot read it now.
pub(crate) async fn message_card(cx: &Context, topic: &str, partition: i32, offset: i64) -> Option<Html> {
    let source = Arc::clone(cx.inspector().image().topics.by_name(topic)?);
    let found = read_one(cx, source, partition, offset, HTML_PAGE_BYTES / LIMIT, Encoding::Decoded).await.ok()?;
    Some(rows::card(cx, topic, &found))
}

/// Without the permission `Read`, the topic counts as empty.
pub(super) async fn recent_schemas(cx: &Context, topic: Arc<Topic>) -> Result<RecentSchemas> {
    if !cx.allows(Operation::Read, ResourceType::Topic, &topic.name) {
        return Ok(RecentSchemas::default());
    }

    let selection = Selection {
        topic,
        partition: None,
        position: Position::End,
        direction: Direction::Backward,
        filter: Filter::default(),
        extraction: Extraction { bytes_max: 0, coordinator: None, unwraps_keys: false },
        uses_schemas: true,
        limit: RECENT_RECORDS,
    };
    let (found, summary) = reading::read(cx, selection).await?;

    let keys: Vec<&Excerpt> = found.iter().filter_map(|it| it.key.as_ref()).collect();
    let values: Vec<&Excerpt> = found.iter().filter_map(|it| it.value.as_ref()).collect();
    let is_plain = !values.is_empty() && keys.iter().chain(&values).all(|it| it.schema.is_none());
    // A binary key or a number often resembles an unknown id. It alone causes no such note.
    let counts_unknown = summary.undecoded.is_some();
    let schema = |it: &Excerpt| if counts_unknown { it.schema } else { it.decoded_with() };
    Ok(RecentSchemas { is_plain, ..RecentSchemas::new([keys, values].map(|it| it.into_iter().map(schema).collect())) })
}

/// A part of a message.
#[derive(Clone, Copy, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "MessagePart")]
enum Part {
    #[default]
    Value,
    Key,
}

#[derive(Deserialize, JsonSchema)]
struct Download {
    partition: i32,
    offset: i64,
    /// The default is `value`.
    raw: Option<Part>,
}

async fn download(cx: Context, Download { partition, offset, raw }: Download) -> Result<Response> {
    let topic = find(&cx)?;
    super::header::check_partition(&cx, &topic, partition)?;
    let found = read_one(&cx, topic, partition, offset, usize::MAX, Encoding::Stored).await?;

    let (excerpt, part) = match raw.unwrap_or_default() {
        Part::Value => (
            found.value.ok_or_else(|| Error::not_found(t!(cx, "This message is a tombstone. It has no value.")))?,
            "value",
        ),
        Part::Key => (found.key.ok_or_else(|| Error::not_found(t!(cx, "This message has no key.")))?, "key"),
    };
    let file_name = format!("{}-{partition}-{offset}-{part}.bin", cx.name());
    Ok(attachment(&file_name, "application/octet-stream", excerpt.bytes))
}

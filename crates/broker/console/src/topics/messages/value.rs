//! The current value of a key. This route runs outside the console's turns, so long work needs another thread.

use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER_PERMISSIVE};
use percent_encoding::percent_decode_str;
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::messages::{GetValueRequest, ValueRecord};
use protocol::records::{BatchBuilder, BatchHeader, HEADER_BYTES, Header, RecordRef, RecordRefs};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::Message;
use super::found::{Extraction, Found, Transaction};
use crate::openapi::{Content, Description};
use crate::prelude::*;
use crate::responses::json;
use crate::schemas::{Fields, decode_for, frames_of, in_turn};
use crate::topics::leaders::error_of;

/// Smaller messages take less time than a switch to another thread.
const LARGE_BYTES: usize = 32 << 10;
/// A larger value keeps Connect's envelope, because its tokens need up to 16 times its size.
const UNWRAPPED_BYTES_MAX: usize = 4 << 20;
/// The memory of the messages that wait for a thread, in units of [`LARGE_BYTES`].
const WAITING_MAX: usize = (128 << 20) / LARGE_BYTES;
static WAITING: Semaphore = Semaphore::const_new(WAITING_MAX);
static TURNS: Semaphore = Semaphore::const_new(2);

const FAILURES: &[(u16, &str)] = &[
    (400, "There is no key, or both forms, or invalid UTF-8, `key_hex` or `wait_ms`, or the key exceeds 4 KiB."),
    (401, "The login is missing or wrong."),
    (403, "The user lacks the permission Read for the topic."),
    (404, "The topic does not exist. An absent key has status 200."),
    (409, "The topic lacks `yeoul.get.enable=true`."),
    (503, "The broker has no proven answer within 5 seconds. The message has the reason."),
];

pub(super) fn routes(routes: &mut Routes) {
    let doc = Doc("getValue", "Returns the current value of a key.");
    let description = Description::new::<Query>(doc, StatusCode::OK, Content::json::<CurrentValue>());
    let route = routes.download("/topics/{name}/value", doc, "application/json", answer);
    route.description = Some(description.with_failures(FAILURES));
}

#[derive(Deserialize, JsonSchema)]
struct Query {
    /// The key as Yeoul displays it, with at most 4 KiB. Send either this or `key_hex`.
    key: Option<String>,
    /// The bytes of the key, as hexadecimal digits.
    key_hex: Option<String>,
    /// The longest wait for an open transaction that has written the key: 100 by default, and at most 5,000.
    wait_ms: Option<u16>,
}

impl Query {
    fn request(self, cx: &Context) -> Result<GetValueRequest> {
        let query = cx.head().uri.query().unwrap_or_default();
        // `key=AT&T` must not return the value of `AT`.
        if query.split('&').any(|part| !part.is_empty() && !part.contains('=')) {
            return Err(Error::invalid(t!(cx, "A parameter has no value. In a key, write `&` as `%26`.")).field("key"));
        }
        // The parser of the query replaces invalid bytes, which would give another key.
        if percent_decode_str(query).decode_utf8().is_err() {
            return Err(Error::invalid(t!(cx, "The query is not UTF-8. Send a binary key as `key_hex`.")).field("key"));
        }
        let is_text = self.key.is_some();
        let key = match (self.key, self.key_hex) {
            (Some(text), None) => text.into_bytes(),
            (None, Some(digits)) => HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map_err(|_| {
                Error::invalid(t!(cx, "`key_hex` needs two hexadecimal digits for each byte.")).field("key_hex")
            })?,
            _ => return Err(Error::invalid(t!(cx, "Send either `key` or `key_hex`.")).field("key")),
        };
        let wait_ms = self.wait_ms.map_or(GetValueRequest::default().wait_ms, i32::from);
        Ok(GetValueRequest { topic: cx.name().to_owned(), key: key.into(), is_text, wait_ms })
    }
}

#[derive(Serialize, JsonSchema)]
struct CurrentValue {
    /// Whether the key has a value. Only then does the answer have the fields of its message.
    found: bool,
    /// Whether an undecided transaction has written the key. The answer is then the last committed state.
    pending: bool,
    /// The other partitions that have a value for the key, in ascending order.
    conflicts: Vec<i32>,
    #[serde(flatten)]
    message: Option<Message>,
}

async fn answer(cx: Context, query: Query) -> Result<Response> {
    let Current { message, pending, conflicts, long } = current(&cx, query.request(&cx)?).await?;
    let message = message.filter(|message| message.value.is_some());
    let bytes = message.as_ref().map_or(0, Found::memory_bytes);
    let respond = move || {
        let mut message = message.map(Message::from);
        if let Some(value) = message.as_mut().and_then(|it| it.value.as_mut())
            && let Some(long) = long
        {
            value.base64 = Some(BASE64.encode(&long));
        }
        json(StatusCode::OK, &CurrentValue { found: message.is_some(), pending, conflicts, message })
    };
    compute(&cx, bytes, respond).await
}

/// The answer of a lookup.
pub(crate) struct Current {
    /// The newest message of the key, whole and decoded. It can be a tombstone.
    pub message: Option<Found>,
    pub pending: bool,
    pub conflicts: Vec<i32>,
    /// The value, if it has the size of a `long` or a `double`. Such a number can resemble a schema id or a text.
    pub long: Option<[u8; 8]>,
}

/// Looks up a key as the viewer. The errors have the statuses of [`FAILURES`].
pub(crate) async fn current(cx: &Context, request: GetValueRequest) -> Result<Current> {
    let topic = request.topic.clone();
    let response = cx.inspector().get_value(cx.viewer(), request).await;
    if let Some(code) = error_of(response.error_code) {
        return Err(failure(cx, &topic, code, response.error_message.as_deref()));
    }
    let long = response.record.as_ref().and_then(|it| <[u8; 8]>::try_from(it.value.as_deref()?).ok());
    let message = match response.record {
        Some(record) => Some(decoded(cx, &topic, Single::new(record)).await?),
        None => None,
    };
    Ok(Current { message, pending: response.pending, conflicts: response.conflicts, long })
}

fn failure(cx: &Context, topic: &str, code: ErrorCode, reason: Option<&str>) -> Error {
    let status = match code {
        ErrorCode::TopicAuthorizationFailed => return cx.denied(Operation::Read, ResourceType::Topic, topic),
        ErrorCode::InvalidRequest => StatusCode::BAD_REQUEST,
        ErrorCode::UnknownTopicOrPartition => StatusCode::NOT_FOUND,
        ErrorCode::InvalidConfig => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    Error { status, ..Error::kafka(code, html! { span lang="en" { (visible(reason.unwrap_or(code.message()))) } }) }
}

async fn decoded(cx: &Context, topic: &str, single: Single) -> Result<Found> {
    let bytes = single.batch.len();
    if frames_of(&single.record()).iter().all(Option::is_none) {
        return compute(cx, bytes, move || single.message(&Fields::default())).await;
    }
    let _memory = reserve(bytes).ok_or_else(|| busy(cx))?;
    let decoded = decode_for(cx, topic, move |decoding| {
        let fields = decoding.fields(&[single.record()]).next();
        single.message(&fields.unwrap_or_default())
    });
    decoded.await.map_err(|why| Error::unavailable(t!(cx, "Cannot decode the message: {reason}.", reason = why)))
}

/// Does the work for a message of this size.
async fn compute<T: Send + 'static>(
    cx: &Context,
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    if bytes < LARGE_BYTES {
        return Ok(work());
    }
    let _memory = reserve(bytes).ok_or_else(|| busy(cx))?;
    in_turn(&TURNS, work).await.ok_or_else(|| busy(cx))
}

fn reserve(bytes: usize) -> Option<SemaphorePermit<'static>> {
    WAITING.try_acquire_many((bytes / LARGE_BYTES).min(WAITING_MAX) as u32).ok()
}

fn busy(cx: &Context) -> Error {
    Error::unavailable(t!(cx, "Too many large values are in progress. Try again."))
}

/// A record in a batch of its own, so that it becomes a message like the records of a list.
struct Single {
    partition: i32,
    attributes: i16,
    batch: Bytes,
}

impl Single {
    fn new(record: ValueRecord) -> Single {
        let headers = Vec::from_iter(record.headers.into_iter().map(|it| Header { key: it.key, value: it.value }));
        let mut builder = BatchBuilder::new(record.offset, Compression::None);
        builder.push(record.timestamp, Some(&record.key[..]), record.value.as_deref(), &headers);
        Single { partition: record.partition, attributes: record.batch_attributes, batch: builder.build() }
    }

    fn record(&self) -> RecordRef<'_> {
        RecordRefs::new(1, &self.batch[HEADER_BYTES..]).flatten().next().expect("the builder has written a record")
    }

    fn message(&self, fields: &Fields) -> Found {
        let header = BatchHeader::parse(&self.batch).expect("the builder has written a header");
        let header = BatchHeader { attributes: self.attributes, ..header };
        let extraction = Extraction { bytes_max: usize::MAX, coordinator: None, unwraps_keys: true };
        let mut found = extraction.message(&header, &self.record(), fields);
        if let Some(value) = found.value.as_mut().filter(|it| it.schema.is_none() && it.size <= UNWRAPPED_BYTES_MAX)
            && let Some(payload) = columns::unwrapped_key(&value.bytes)
        {
            value.bytes = payload.into();
        }
        let transaction = header.is_transactional().then_some(Transaction::Committed);
        Found { partition: self.partition, transaction, ..found }
    }
}

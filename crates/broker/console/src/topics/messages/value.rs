//! The current value of a key. This route runs outside the console's turns, so long work needs another thread.

use bytes::Bytes;
use data_encoding::HEXLOWER_PERMISSIVE;
use formats::decoder::{Frame, Part};
use percent_encoding::percent_decode_str;
use protocol::ErrorCode;
use protocol::messages::{GetValueRequest, GetValueResponse, ValueRecord};
use server::monitoring::http::LookupPlace;
use server::{Selection, ValueList};
use tokio::sync::Semaphore;

use super::CurrentValue;
use super::listing::list;
use crate::openapi::{Content, Description};
use crate::prelude::*;
use crate::responses::json;
use crate::schemas::{Decoding, FieldJson, decode_for, in_turn};
use crate::topics::header::parse_time;
use crate::topics::leaders::error_of;

/// The threads for large records. The broker limits the memory of those that wait.
static TURNS: Semaphore = Semaphore::const_new(2);

const FAILURES: &[(u16, &str)] = &[
    (400, "There is no key, or both forms, or an unknown or invalid parameter, or the key exceeds 4 KiB."),
    (401, "The login is missing or wrong."),
    (403, "The user lacks the permission Read for the topic."),
    (404, "The topic does not exist. An absent key has status 200."),
    (409, "The topic lacks `yeoul.get.enable=true`, or puts for `at`."),
    (410, "The value at `at` is unknown, because compaction, an erasure or a deletion can have removed it."),
    (429, "With `at`, the user already runs a search or a list, or the broker runs two."),
    (
        503,
        "The broker has no proven answer within 5 seconds, or 10 with `at`, or a view is too old. The message says why.",
    ),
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
    /// Returns the value at this time in RFC 3339. It needs a topic with puts, and scans it.
    at: Option<String>,
    /// Accepts the row of a view that is older than its `yeoul.view.age.max.ms`.
    #[serde(default)]
    stale: bool,
}

/// Returns the key of a query, which must have it in exactly one form.
pub(super) fn key_of(cx: &Context, text: Option<&str>, digits: Option<&str>) -> Result<Bytes> {
    check_separators(cx, "key")?;
    if !is_query_utf8(cx) {
        return Err(Error::invalid(t!(cx, "The query is not UTF-8. Send a binary key as `key_hex`.")).field("key"));
    }

    match (text, digits) {
        (Some(text), None) => Ok(text.to_owned().into()),
        (None, Some(digits)) => HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map(Bytes::from).map_err(|_| {
            Error::invalid(t!(cx, "`key_hex` needs two hexadecimal digits for each byte.")).field("key_hex")
        }),
        _ => Err(Error::invalid(t!(cx, "Send either `key` or `key_hex`.")).field("key")),
    }
}

/// The parser of the query replaces invalid bytes, which would give another key.
pub(super) fn is_query_utf8(cx: &Context) -> bool {
    percent_decode_str(cx.head().uri.query().unwrap_or_default()).decode_utf8().is_ok()
}

/// `key=AT&T` must not return the value of `AT`.
pub(super) fn check_separators(cx: &Context, field: &'static str) -> Result<()> {
    let query = cx.head().uri.query().unwrap_or_default();
    if query.split('&').any(|part| !part.is_empty() && !part.contains('=')) {
        return Err(Error::invalid(t!(cx, "A parameter has no value. In a key, write `&` as `%26`.")).field(field));
    }
    Ok(())
}

/// A mistyped or empty parameter must not turn a question about the past, or about one key, into another question.
pub(super) fn check_parameters(cx: &Context, known: &[&'static str]) -> Result<()> {
    let query = cx.head().uri.query().unwrap_or_default();
    for (sent, value) in serde_urlencoded::from_str::<Vec<(String, String)>>(query).unwrap_or_default() {
        let Some(&field) = known.iter().find(|it| **it == sent) else {
            let text =
                t!(cx, "Parameter {name} is unknown. Use {known}.", name = name(&sent), known = known.join(", "));
            return Err(Error::invalid(text));
        };
        if value.is_empty() && ["at", "since", "key"].contains(&field) {
            return Err(Error::invalid(t!(cx, "Parameter {name} is empty.", name = field)).field(field));
        }
    }
    Ok(())
}

async fn answer(cx: Context, query: Query) -> Result<Response> {
    if let Some(place) = cx.head().extensions.get::<LookupPlace>()
        && !place.claim(cx.viewer())
    {
        return Err(Error::unavailable(t!(cx, "This user has too many lookups in progress. Send fewer at once.")));
    }

    let key = key_of(&cx, query.key.as_deref(), query.key_hex.as_deref())?;
    check_parameters(&cx, &["key", "key_hex", "wait_ms", "at", "stale"])?;
    if let Some(text) = &query.at {
        let at_ms = parse_time(&cx, Some(text)).map_err(|error| error.field("at"))?;
        return list(&cx, Selection { keys: vec![key], at_ms: Some(at_ms), ..Selection::default() }, past_value).await;
    }

    let wait_ms = query.wait_ms.map_or(GetValueRequest::default().wait_ms, i32::from);
    let is_text = query.key.is_some();
    let topic = cx.name().to_owned();
    let request = GetValueRequest { topic, key, is_text, wait_ms, accepts_stale: query.stale, ..Default::default() };
    look_up(&cx, request, |response, fields| json(StatusCode::OK, &CurrentValue::new(response, fields))).await
}

/// Puts write no schema ids.
fn past_value(_: &Context, _: &mut Decoding, mut listed: ValueList) -> Result<Response> {
    let (_, answer) = listed.rows.pop().unwrap_or_default();
    Ok(json(StatusCode::OK, &CurrentValue::new(answer, [None, None])))
}

/// Looks up a key as the viewer, and passes the response with its decoded key and value to `present`.
/// The errors have the statuses of [`FAILURES`].
pub(super) async fn look_up<T: Send + 'static>(
    cx: &Context,
    request: GetValueRequest,
    present: impl FnOnce(GetValueResponse, [FieldJson; 2]) -> T + Send + 'static,
) -> Result<T> {
    let topic = request.topic.clone();
    let response = cx.inspector().get_value(cx.viewer(), request).await;
    if let Some(code) = error_of(response.error_code) {
        return Err(failure(cx, &topic, code, response.error_message.as_deref()));
    }

    if frames_of(response.record.as_ref()).iter().any(Option::is_some) {
        let presented = decode_for(cx, &topic, move |decoding| {
            let fields = decoding.json(&frames_of(response.record.as_ref()));
            present(response, fields)
        });
        return presented
            .await
            .map_err(|why| Error::unavailable(t!(cx, "Cannot decode the message: {reason}.", reason = why)));
    }

    if !response.record.as_ref().is_some_and(server::is_large_record) {
        return Ok(present(response, [None, None]));
    }
    let presented = in_turn(&TURNS, move || present(response, [None, None])).await;
    presented.ok_or_else(|| Error::unavailable(t!(cx, "Too many large values are in progress. Try again.")))
}

pub(super) fn frames_of(record: Option<&ValueRecord>) -> [Option<Frame<'_>>; 2] {
    let Some(record) = record else { return [None, None] };
    let headers = record.headers.iter().map(|it| (&*it.key, it.value.as_deref()));
    [(Part::Key, Some(&*record.key)), (Part::Value, record.value.as_deref())]
        .map(|(part, bytes)| Frame::of(part, bytes?, headers.clone()))
}

pub(super) fn failure(cx: &Context, topic: &str, code: ErrorCode, reason: Option<&str>) -> Error {
    let status = match code {
        ErrorCode::TopicAuthorizationFailed => return cx.denied(Operation::Read, ResourceType::Topic, topic),
        ErrorCode::InvalidRequest => StatusCode::BAD_REQUEST,
        ErrorCode::UnknownTopicOrPartition => StatusCode::NOT_FOUND,
        ErrorCode::InvalidConfig => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    Error { status, ..Error::kafka(code, html! { span lang="en" { (visible(reason.unwrap_or(code.message()))) } }) }
}

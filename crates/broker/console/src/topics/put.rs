//! Conditional writes. This route has the places of the lookups, and runs outside the console's turns.

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::PutValuesRequest;
use server::monitoring::http::LookupPlace;
use server::{InvalidField, Put, RefusedPut, WrittenPut, add_idempotency_key, parse_put};

use super::leaders::error_of;
use crate::openapi::{Content, Description};
use crate::prelude::*;
use crate::responses::json;

const FAILURES: &[(u16, &str)] = &[
    (400, "A field is invalid or unknown. The message names it. Nothing was written."),
    (401, "The login is missing or wrong."),
    (403, "The user lacks Read or Write for the topic, the origin is foreign, or the console is read-only."),
    (404, "The topic does not exist."),
    (409, "The topic lacks `yeoul.put.enable=true`, or a field needs level 2 of `yeoul.put.version`."),
    (
        412,
        "Nothing was written. The error also has the `key`, its stored `value` or null, and the `reason`: the first of \
         `exists`, `differs`, `absent`, `not_integer` and `insufficient` that applies. `failures` has the `key` and the \
         `value` of each write with that reason. The repetition of an id has `repeated`, and no `value`.",
    ),
    (413, "The body exceeds 64 KiB, or its records exceed the topic's `max.message.bytes`."),
    (415, "The content type is not `application/json`."),
    (422, "The topic has decided a put with this id and other writes. Nothing was written."),
    (429, "The user exceeds the produce quota or the fetch quota. Nothing was written."),
    (503, "The broker has no answer within 5 seconds. The put may be written, even later. Repeat it with the same id."),
];

pub(super) fn routes(routes: &mut Routes) {
    let doc = Doc("putValues", "Writes several keys or none, if their conditions hold.");
    let description = Description::new::<Put>(doc, StatusCode::OK, Content::json::<WrittenPut>());
    let route = routes.upload("/topics/{name}/values", server::PUT_BYTES_MAX, answer);
    route.description = Some(description.with_failures(FAILURES));
}

/// Whether only puts can write to a topic.
pub(super) fn has_puts(cx: &Context, topic: &str) -> bool {
    cx.inspector().image().configs.has_puts(topic)
}

/// Whether the console offers to produce a message. Only puts write their topic, and only its runner writes a view.
pub(super) fn accepts_producers(cx: &Context, topic: &str) -> bool {
    !has_puts(cx, topic) && !cx.inspector().image().configs.is_view(topic)
}

async fn answer(cx: Context, body: Bytes) -> Result<Response> {
    if let Some(place) = cx.head().extensions.get::<LookupPlace>()
        && !place.claim(cx.viewer())
    {
        let message = t!(cx, "Nothing was written. This user has too many lookups and puts in progress.");
        return Err(Error::unavailable(message));
    }
    let put = read_put(&cx, &body).map_err(|invalid| {
        Error::invalid(t!(cx, "The request is invalid: {reason}.", reason = name(&invalid.message)))
            .field(invalid.field)
    })?;

    let request = PutValuesRequest { topic: cx.name().to_owned(), ..put };
    let response = cx.inspector().put_values(cx.viewer(), request).await;
    if let Some(refused) = RefusedPut::of(&response) {
        return Ok(json(StatusCode::PRECONDITION_FAILED, &refused));
    }
    match error_of(response.error_code) {
        Some(code) => Err(failure(&cx, code, response.error_message.as_deref())),
        None => Ok(json(StatusCode::OK, &WrittenPut::new(&response))),
    }
}

fn read_put(cx: &Context, body: &[u8]) -> Result<PutValuesRequest, InvalidField> {
    let mut put = parse_put(body)?;
    for header in cx.head().headers.get_all("idempotency-key") {
        add_idempotency_key(&mut put, header.as_bytes())?;
    }
    Ok(put)
}

fn failure(cx: &Context, code: ErrorCode, reason: Option<&str>) -> Error {
    let status = match code {
        ErrorCode::TopicAuthorizationFailed => {
            let may_read = cx.allows(Operation::Read, ResourceType::Topic, cx.name());
            let missing = if may_read { Operation::Write } else { Operation::Read };
            return cx.denied(missing, ResourceType::Topic, cx.name());
        }
        ErrorCode::InvalidRequest => StatusCode::BAD_REQUEST,
        ErrorCode::UnknownTopicOrPartition => StatusCode::NOT_FOUND,
        ErrorCode::DuplicateResource => StatusCode::UNPROCESSABLE_ENTITY,
        ErrorCode::InvalidConfig | ErrorCode::UnsupportedVersion => StatusCode::CONFLICT,
        ErrorCode::MessageTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorCode::ThrottlingQuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    Error { status, ..Error::kafka(code, html! { span lang="en" { (visible(reason.unwrap_or(code.message()))) } }) }
}

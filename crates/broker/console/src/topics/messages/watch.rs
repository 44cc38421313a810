//! The current values and their changes, as server-sent events.
//!
//! The stream computes an event only when the connection has taken the previous one. So a slow client only falls
//! behind, until the listener closes it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::HeaderName;
use client::reading::ReadError;
use config::Overrides;
use futures::{StreamExt, stream};
use protocol::messages::ValueRecord;
use server::monitoring::http::Watched;
use server::{Selection, ValueList, Watch, WatchEvent, Watcher};

use super::listing::{describe, failed, key_texts, list_with_turn};
use super::reading::SearchTurn;
use super::value_list::values_of;
use super::{CurrentValue, DURATION_MAX};
use crate::login;
use crate::prelude::*;
use crate::responses::{EVENT_STREAM, response, with_header};
use crate::safety::header_text;
use crate::schemas::decode_for;
use crate::topics::header::find;
use crate::topics::source::unread;

/// A larger transaction or batch leads to a new list.
const CHANGE_BYTES_MAX: usize = 4 << 20;
/// The listener limits the life of a connection. The client continues with the id of its last event.
const STREAM_DURATION: Duration = Duration::from_secs(55);
/// The client's pause in milliseconds before it connects again: after a failure, and after the regular end.
const RETRY: &str = "retry: 1000\n\n";
const RETRY_AT_ONCE: &str = "retry: 1\n\n";

/// The data of an event of a watch.
#[derive(Serialize, JsonSchema)]
pub struct WatchedValues {
    /// A `reset` has all values, and replaces the earlier ones. A `change` has a whole put, batch or step of a view.
    event: &'static str,
    /// A change has its records in their order. A deleted key has `"found": false`, and keeps its `key`.
    values: Vec<CurrentValue>,
    /// A view has all records that were acknowledged before this time. Other topics lack this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    as_of_ms: Option<i64>,
}

impl WatchedValues {
    /// Takes the parts of a [`WatchEvent`], with decoded values.
    pub fn new(is_reset: bool, values: Vec<CurrentValue>, as_of_ms: Option<i64>) -> WatchedValues {
        WatchedValues { event: if is_reset { "reset" } else { "change" }, values, as_of_ms }
    }
}

struct Viewing {
    cx: Context,
    /// The turn of the last list, until its event is rendered. So a burst of watches cannot overload the decoder.
    turn: Option<Arc<SearchTurn>>,
}

struct Events {
    cx: Context,
    watch: Watch<Viewing>,
    end: Instant,
    /// The first event comes even if it is empty. It tells a client that the watch works again.
    is_first: bool,
}

pub(super) async fn answer(cx: &Context, selection: Selection) -> Result<Response> {
    if selection.at_ms.is_some() {
        return Err(Error::invalid(t!(cx, "Send either `at` or `watch`.")).field("at"));
    }
    cx.require(Operation::Read, ResourceType::Topic, cx.name())?;
    if find(cx)?.partition_count() != 1 {
        return Err(several_partitions(cx));
    }

    let watch = Watch::new(Viewing { cx: cx.clone(), turn: None }, cx.name(), selection, CHANGE_BYTES_MAX);
    let mut events = Events { cx: cx.clone(), watch, end: Instant::now() + STREAM_DURATION, is_first: true };
    let mut start = RETRY.to_owned();
    // `EventSource` gives up after an error status. So a continued watch, or one without a turn, fails with events.
    match header_text(&cx.head().headers, "last-event-id") {
        Some(id) => events.watch.resume(id).await?,
        None => match events.next().await {
            Err(error) if error.status == StatusCode::TOO_MANY_REQUESTS => {}
            outcome => start += &outcome?,
        },
    }

    let no_room = Error::unavailable(t!(cx, "The broker has too many watches. Close some, or use another."));
    let watched = Watched { viewer: cx.viewer().clone(), first_bytes: start.len(), no_room: failure(&no_room).into() };
    let chunks = stream::iter([start]).chain(stream::unfold(Some(events), next_chunk));
    let mut response = response(StatusCode::OK, EVENT_STREAM, Body::from_stream(chunks.map(Ok::<_, Infallible>)));
    response.extensions_mut().insert(watched);
    // By default, nginx holds back a response until its buffer is full.
    Ok(with_header(response, HeaderName::from_static("x-accel-buffering"), "no"))
}

async fn next_chunk(events: Option<Events>) -> Option<(String, Option<Events>)> {
    let mut events = events?;
    if Instant::now() >= events.end {
        return Some((RETRY_AT_ONCE.to_owned(), None));
    }
    match events.next().await {
        Ok(text) => Some((text, Some(events))),
        Err(error) => Some((failure(&error), None)),
    }
}

fn failure(error: &Error) -> String {
    format!("event: failure\ndata: {}\n\n", serde_json::json!(error.body()))
}

impl Events {
    /// Without a change, the text has only the id. It also keeps the connections of proxies open.
    async fn next(&mut self) -> Result<String> {
        loop {
            let event = self.watch.next().await?;
            let _turn = self.watch.watcher.turn.take();
            login::confirm(&self.cx).await?;
            let id = self.watch.id().ok_or_else(|| several_partitions(&self.cx))?;
            if !event.is_reset && event.rows.is_empty() && !self.is_first {
                return Ok(format!("id: {id}\n\n"));
            }

            let is_reset = event.is_reset;
            match fields_of(&self.cx, event).await {
                Ok(fields) => {
                    self.is_first = false;
                    return Ok(format!("id: {id}\n{fields}\n"));
                }
                Err(error) if is_reset => return Err(error),
                // A repetition of the change would fail again.
                Err(_) => self.watch.reset(),
            }
        }
    }
}

/// JSON has no line breaks, so no value can end the event.
async fn fields_of(cx: &Context, WatchEvent { is_reset, rows, as_of_ms }: WatchEvent) -> Result<String> {
    let viewing = cx.clone();
    let fields = decode_for(cx, cx.name(), move |decoding| {
        let data =
            WatchedValues::new(is_reset, values_of(&viewing, decoding, rows, CurrentValue::of_change)?, as_of_ms);
        let json = serde_json::to_string(&data).map_err(|error| failed(&viewing, &error.to_string()))?;
        Ok(format!("event: {}\ndata: {json}\n", data.event))
    });
    fields.await.map_err(|why| failed(cx, &why))?
}

fn several_partitions(cx: &Context) -> Error {
    let text = t!(cx, "A watch over HTTP needs a topic with one partition. Use the command `yeoul get --watch`.");
    Error::conflict(text).field("watch")
}

impl Watcher for Viewing {
    type Error = Error;
    type Source = Context;

    fn source(&mut self) -> &mut Context {
        &mut self.cx
    }

    /// A page opens several watches at once, and a reset reaches all watches of a topic. So they wait for their turn.
    async fn list(&mut self, selection: Selection) -> Result<ValueList> {
        self.turn = None;
        let began = Instant::now();
        loop {
            match list_with_turn(&self.cx, selection.clone(), |_, _, listed| Ok(listed)).await {
                Err(error) if error.status == StatusCode::TOO_MANY_REQUESTS && began.elapsed() < DURATION_MAX => {}
                outcome => {
                    let (listed, turn) = outcome?;
                    self.turn = Some(turn);
                    return Ok(listed);
                }
            }
        }
    }

    async fn key_texts(&mut self, records: Vec<ValueRecord>) -> Result<Vec<Option<String>>> {
        let cx = &self.cx;
        let texts = decode_for(cx, cx.name(), move |decoding| key_texts(decoding, records.iter().collect())).await;
        texts.flatten().map_err(|why| failed(cx, &why))
    }

    async fn settings(&mut self) -> Result<Overrides> {
        Ok(describe(&self.cx, &*find(&self.cx)?).settings)
    }

    fn now_ms(&self) -> i64 {
        self.cx.inspector().now_ms()
    }

    fn unread(&self, error: ReadError) -> Error {
        let cx = &self.cx;
        if matches!(error, ReadError::Denied) {
            return cx.denied(Operation::Read, ResourceType::Topic, cx.name());
        }
        unread(cx, &t!(cx, "The current values are unknown."), error)
    }
}

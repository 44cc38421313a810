//! Executes a [`Listing`] as the viewer, within the limits of a search.

use std::sync::Arc;
use std::time::Duration;

use config::TopicConfig;
use metadata::Topic;
use protocol::messages::{FetchRequest, FetchResponse};
use server::{ListedTopic, Listing, ValueList};
use tokio::time::{sleep, timeout};

use super::reading::{DECODING_DURATION_MAX, DURATION_MAX, FETCH_TIMEOUT, SearchTurn, admit_search};
use super::value::frames_of;
use crate::prelude::*;
use crate::schemas::{Decoding, Output};
use crate::topics::header::find;
use crate::topics::leaders::{
    EARLIEST, Failure, Failures, READ_COMMITTED, by_leader, list_offsets, reasons, selected, unavailable,
};
use crate::topics::setting::overrides;

/// The limit for the JSON of a list.
pub(super) const LIST_BYTES_MAX: usize = 8 << 20;
/// The limit during the read, which also holds tombstones, and values that later records delete.
const KEPT_BYTES_MAX: usize = 4 * LIST_BYTES_MAX;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Lists the topic in the address, and passes the values to `present` on a thread for blocking work.
pub(super) async fn list<T: Send + 'static>(
    cx: &Context,
    prefix: &str,
    present: impl FnOnce(&Context, &mut Decoding, ValueList) -> Result<T> + Send + 'static,
) -> Result<T> {
    cx.require(Operation::Read, ResourceType::Topic, cx.name())?;
    let topic = find(cx)?;
    let turn = Arc::new(admit_search(cx).await?);

    let mut decoding = Decoding::new(cx, &topic.name, Output::Value, DECODING_DURATION_MAX);
    let viewing = cx.clone();
    let work = async move {
        let listing = read(cx, &turn, &topic, prefix).await?;
        let presentation = move || {
            let values = finish(&viewing, &mut decoding, listing)?;
            present(&viewing, &mut decoding, values)
        };
        on_thread(cx, &turn, presentation).await?
    };

    let outcome = timeout(DURATION_MAX, work).await.unwrap_or_else(|_| Err(too_slow(cx)));
    outcome.map_err(|error| Error { command: Some(command(cx, prefix).to_string()), ..error })
}

/// Repeats a fetch while a quota, a new leader or the store delays it. The time limit of the list ends the attempts.
async fn read(cx: &Context, turn: &Arc<SearchTurn>, topic: &Topic, prefix: &str) -> Result<Listing> {
    let starts = list_offsets(cx, topic, selected(topic, None, EARLIEST), READ_COMMITTED).await;
    if !starts.failures.is_empty() {
        return Err(incomplete(cx, &starts.failures));
    }

    let now_ms = cx.inspector().now_ms();
    let mut listing = Listing::new(describe(cx, topic), &starts.offsets, prefix, KEPT_BYTES_MAX, now_ms);
    while let Some((partition, request)) = listing.next_fetch() {
        let (leader, response) = fetch(cx, topic, partition, &request).await?;
        let now_ms = cx.inspector().now_ms();
        let outcome;
        (outcome, listing) = on_thread(cx, turn, move || (listing.accept(leader, response, now_ms), listing)).await?;

        let Err(obstacle) = outcome else { continue };
        if listing.is_too_large() {
            return Err(too_large(cx));
        }
        if obstacle.is_lasting {
            return Err(failed(cx, &obstacle.reason));
        }
        sleep(RETRY_PAUSE).await;
    }
    Ok(listing)
}

fn describe(cx: &Context, topic: &Topic) -> ListedTopic {
    let settings = overrides(&cx.inspector().image(), topic);
    ListedTopic {
        name: topic.name.to_string(),
        id: topic.id,
        partition_count: topic.partition_count(),
        delete_retention_ms: TopicConfig::resolve(&cx.inspector().config(), &settings).delete_retention_ms,
        settings,
    }
}

/// Returns the leader of the partition, and its response.
pub(in crate::topics) async fn fetch(
    cx: &Context,
    topic: &Topic,
    partition: i32,
    request: &FetchRequest,
) -> Result<(i32, FetchResponse)> {
    let mut failures = Failures::new();
    if let Some((leader, _)) = by_leader(cx, topic, [(partition, ())], &mut failures).pop_first() {
        if let Ok(response) = cx.inspector().send_within(cx.viewer(), leader, request, FETCH_TIMEOUT).await {
            return Ok((leader, response));
        }
        failures.insert(partition, Failure { broker: Some(leader), error: None });
    }
    Err(incomplete(cx, &failures))
}

/// Decodes the keys. Blocks.
fn finish(cx: &Context, decoding: &mut Decoding, listing: Listing) -> Result<ValueList> {
    let mut frames = Vec::new();
    for record in listing.encoded_records() {
        let [key, _] = frames_of(Some(record));
        frames.push(key);
    }
    let texts: Vec<Option<String>> = decoding.key_texts(frames).collect();
    // Without its schema, a key would differ from its other spellings.
    if let Some(why) = decoding.failure() {
        return Err(failed(cx, why));
    }

    let topic = find(cx)?;
    listing.finish(texts, &describe(cx, &topic), cx.inspector().now_ms()).map_err(|it| failed(cx, &it.reason))
}

/// The work continues after a timeout, so it keeps the turn.
async fn on_thread<T: Send + 'static>(
    cx: &Context,
    turn: &Arc<SearchTurn>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let turn = Arc::clone(turn);
    let outcome = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    outcome.await.map_err(|_| Error::unavailable(t!(cx, "The broker is shutting down.")))
}

/// Returns the command that makes the same list without a limit.
fn command(cx: &Context, prefix: &str) -> Command {
    let mut command = Command::new(cx, "get");
    if !prefix.is_empty() {
        command = command.option("--prefix", prefix);
    }
    if cx.name().starts_with('-') {
        command = command.flag("--");
    }
    command.flag(cx.name())
}

fn incomplete(cx: &Context, failures: &Failures) -> Error {
    Error::unavailable(html! { (t!(cx, "The current values are unknown.")) (reasons(cx, &unavailable(failures))) })
}

fn failed(cx: &Context, reason: &str) -> Error {
    Error::unavailable(t!(cx, "The current values are unknown: {reason}.", reason = reason))
}

fn too_slow(cx: &Context) -> Error {
    Error::unavailable(t!(cx, "The broker cannot read this topic within 10 seconds. Use the command `yeoul get`."))
}

pub(super) fn too_large(cx: &Context) -> Error {
    let size = cx.bytes(LIST_BYTES_MAX);
    Error::unavailable(t!(
        cx,
        "The list exceeds {size}. Give a longer prefix, or use the command `yeoul get`.",
        size = size
    ))
}

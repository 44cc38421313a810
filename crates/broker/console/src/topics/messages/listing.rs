//! Executes a [`Listing`] as the viewer, within the limits of a search.

use std::sync::Arc;
use std::time::Instant;

use client::reading::{ReadError, Snapshot};
use config::TopicConfig;
use metadata::Topic;
use protocol::messages::ValueRecord;
use server::{Doubt, ListedTopic, Listing, Selection, ValueList};
use tokio::time::timeout;

use super::history::gap_text;
use super::reading::{DECODING_DURATION_MAX, DURATION_MAX, SearchTurn, admit_search};
use super::value::frames_of;
use crate::prelude::*;
use crate::schemas::{Decoding, Output};
use crate::topics::header::{find, parse_time};
use crate::topics::put::has_puts;
use crate::topics::setting::overrides;
use crate::topics::source::{is_harmless, lacking, unread};

/// The limit for the JSON of a list.
pub(super) const LIST_BYTES_MAX: usize = 8 << 20;
/// The limit during the read, which also holds tombstones, and values that later records delete.
const KEPT_BYTES_MAX: usize = 4 * LIST_BYTES_MAX;

/// What a list may use.
pub(super) struct Budget<P> {
    /// The work on a thread continues after a timeout, so it keeps this permit.
    pub permit: Arc<P>,
    pub deadline: Instant,
    pub bytes_max: usize,
    /// The error above `bytes_max`.
    pub too_large: Error,
}

/// Lists the topic in the address, and passes the values to `present` on a thread for blocking work.
pub(super) async fn list<T: Send + 'static>(
    cx: &Context,
    selection: Selection,
    present: impl FnOnce(&Context, &mut Decoding, ValueList) -> Result<T> + Send + 'static,
) -> Result<T> {
    Ok(list_with_turn(cx, selection, present).await?.0)
}

/// Like [`list`], for a caller whose work on the values continues.
pub(super) async fn list_with_turn<T: Send + 'static>(
    cx: &Context,
    selection: Selection,
    present: impl FnOnce(&Context, &mut Decoding, ValueList) -> Result<T> + Send + 'static,
) -> Result<(T, Arc<SearchTurn>)> {
    cx.require(Operation::Read, ResourceType::Topic, cx.name())?;
    let topic = find(cx)?;
    if selection.at_ms.is_some() && !has_puts(cx, &topic.name) {
        return Err(Error::conflict(t!(cx, "Only a topic with puts has the values of a past time.")).field("at"));
    }
    if selection.at_ms.is_some_and(|at_ms| admin::units::is_future(at_ms, cx.inspector().now_ms())) {
        return Err(Error::invalid(t!(cx, "This time is in the future. Check its time zone.")).field("at"));
    }

    let command = command(cx, &selection).to_string();
    let permit = Arc::new(admit_search(cx).await?);
    let deadline = Instant::now() + DURATION_MAX;
    let budget = Budget { permit, deadline, bytes_max: KEPT_BYTES_MAX, too_large: too_large(cx) };

    let decoding = Decoding::new(cx, &topic.name, Output::Value, DECODING_DURATION_MAX);
    let viewing = cx.clone();
    let work = async {
        let (values, mut decoding) = read(cx, &topic, selection, decoding, &budget).await?;
        on_thread(cx, &budget.permit, move || present(&viewing, &mut decoding, values)).await?
    };

    let outcome = timeout(DURATION_MAX, work).await.unwrap_or_else(|_| Err(too_slow(cx)));
    outcome.map(|presented| (presented, budget.permit)).map_err(|error| Error { command: Some(command), ..error })
}

/// Reads the current values. The caller must end it at the deadline.
pub(super) async fn read<P: Send + Sync + 'static>(
    cx: &Context,
    topic: &Topic,
    selection: Selection,
    mut decoding: Decoding,
    budget: &Budget<P>,
) -> Result<(ValueList, Decoding)> {
    let outcome = t!(cx, "The current values are unknown.");
    let unread = |error| unread(cx, &outcome, error);
    let mut source = cx.clone();
    let described = describe(cx, topic);
    let snapshot = Snapshot::take(&mut source, &topic.name, None).await.map_err(unread)?;
    let mut listing = Listing::new(described, &snapshot, selection, budget.bytes_max, cx.inspector().now_ms());
    let mut reading = listing.begin(&mut source, &snapshot).await;

    let deadline = budget.deadline;
    while let Some(batches) = reading.next(&mut source).await.map_err(unread)? {
        let add = move || {
            let added = batches.iter().take_while(|_| Instant::now() < deadline).try_for_each(|it| listing.add(it));
            (added, listing)
        };
        let added;
        (added, listing) = on_thread(cx, &budget.permit, add).await?;
        if listing.is_too_large() {
            return Err(budget.too_large.clone());
        }
        if Instant::now() >= deadline {
            return Err(too_slow(cx));
        }
        added.and_then(|()| listing.steer(&mut reading, cx.inspector().now_ms())).map_err(|why| failed(cx, &why))?;
    }

    let answer = reading.finish(&mut source, listing).await.map_err(unread)?;
    let (listing, _) = answer.accept(is_harmless).map_err(|lack| lacking(cx, &outcome, lack))?;
    if let Some(Doubt { gap, key }) = listing.doubt() {
        let unknown = match key {
            Some(key) => t!(cx, "The value of the key {key} at that time is unknown.", key = name(&key)),
            None => t!(cx, "The values at that time are unknown."),
        };
        return Err(Error::new(StatusCode::GONE, html! { (unknown) " " (gap_text(cx, gap)) }));
    }

    let viewing = cx.clone();
    let name = topic.name.to_string();
    on_thread(cx, &budget.permit, move || Ok((finish(&viewing, &name, &mut decoding, listing)?, decoding))).await?
}

/// Reads the optional time in a parameter. A form sends an empty text for none.
pub(super) fn time_of(cx: &Context, field: &'static str, text: Option<&str>) -> Result<Option<i64>> {
    let text = text.filter(|text| !text.is_empty());
    text.map(|text| parse_time(cx, Some(text)).map_err(|error| error.field(field))).transpose()
}

pub(super) fn describe(cx: &Context, topic: &Topic) -> ListedTopic {
    let own = overrides(&cx.inspector().image(), topic);
    let effective = TopicConfig::resolve(&cx.inspector().config(), &own);
    ListedTopic {
        name: topic.name.to_string(),
        id: topic.id,
        partition_count: topic.partition_count(),
        delete_retention_ms: effective.delete_retention_ms,
        settings: server::expiry_settings(&own, &effective),
    }
}

/// Decodes the keys. Blocks.
pub(super) fn key_texts(decoding: &mut Decoding, records: Vec<&ValueRecord>) -> Result<Vec<Option<String>>, String> {
    let mut frames = Vec::new();
    for record in records {
        let [key, _] = frames_of(Some(record));
        frames.push(key);
    }
    let texts: Vec<Option<String>> = decoding.key_texts(frames).collect();
    // Without its schema, a key would differ from its other spellings.
    decoding.failure().map_or(Ok(texts), |why| Err(why.to_owned()))
}

fn finish(cx: &Context, name: &str, decoding: &mut Decoding, listing: Listing) -> Result<ValueList> {
    let texts = key_texts(decoding, listing.encoded_records()).map_err(|why| failed(cx, &why))?;
    let image = cx.inspector().image();
    let topic = image.topics.by_name(name).ok_or_else(|| failed(cx, &ReadError::Deleted.to_string()))?;
    listing.finish(texts, &describe(cx, topic), cx.inspector().now_ms()).map_err(|why| failed(cx, &why))
}

pub(super) async fn on_thread<P: Send + Sync + 'static, T: Send + 'static>(
    cx: &Context,
    permit: &Arc<P>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let permit = Arc::clone(permit);
    let outcome = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    outcome.await.map_err(|_| Error::unavailable(t!(cx, "The broker is shutting down.")))
}

/// Returns the command that makes the same list without a limit.
fn command(cx: &Context, Selection { prefix, keys, at_ms, accepts_stale, .. }: &Selection) -> Command {
    let mut command = Command::new(cx, "get");
    if !prefix.is_empty() {
        command = command.option("--prefix", prefix);
    }
    if let Some(at_ms) = at_ms {
        command = command.option("--at", at_ms.to_string());
    }
    if *accepts_stale {
        command = command.flag("--stale");
    }

    let keys = Vec::from_iter(keys.iter().map(|key| String::from_utf8_lossy(key)));
    if cx.name().starts_with('-') || keys.iter().any(|key| key.starts_with('-')) {
        command = command.flag("--");
    }
    keys.iter().fold(command.flag(cx.name()), |command, key| command.flag(key))
}

pub(super) fn failed(cx: &Context, reason: &str) -> Error {
    Error::unavailable(t!(cx, "The current values are unknown: {reason}.", reason = reason))
}

pub(super) fn too_slow(cx: &Context) -> Error {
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

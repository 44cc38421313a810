//! The steps of a sample, and the answers to the same steps of other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use diagnostics::{Contact, Draft, Layout, Lookup, Merger, Reading, Sample, Transaction};
use futures::future::join;
use protocol::messages::{
    FindHotKeysRequest, FindHotKeysResponse, FindNextMessagesRequest, FindNextMessagesResponse, LogPosition,
    TakeReadingRequest, TakeReadingResponse,
};
use protocol::{ErrorCode, Request};
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::schedule::Cost;
use super::{by_size, contact, layout, lookups, reading};
use crate::Broker;
use crate::coordinators::transactions::hanging::ask_coordinators;
use crate::monitoring::json_of;

/// The time that each step waits for the other brokers.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A rough size of an entry in JSON.
const ENTRY_BYTES: usize = 100;

/// The memory of the sampling task.
#[derive(Default)]
pub(super) struct Rounds {
    merger: Merger,
    layout: Layout,
    /// The offset of the metadata from which `layout` comes.
    layout_offset: Option<i64>,
}

impl Rounds {
    pub(super) async fn next(&mut self, broker: &Arc<Broker>) -> (Arc<Sample>, Cost) {
        let started = Instant::now();
        let mut waited = Duration::ZERO;
        self.update_layout(broker);
        let readings = self.ask_nodes(broker, &mut waited).await;

        let partitions: usize = self.layout.topics.iter().map(|topic| topic.partitions.len()).sum();
        let entries = partitions + readings.values().map(reading::group_entries).sum::<usize>();
        let now_ms = broker.node.host.clock.now_ms();
        let (mut draft, positions) = by_size(entries, || {
            let draft = self.merger.draft(now_ms, &self.layout, readings);
            let positions = draft.positions().collect();
            (draft, positions)
        });

        let lookups = look_up(broker, &positions, &mut waited).await;
        by_size(entries, || draft.set_lookups(&lookups));
        add_clues(broker, &mut draft, entries, &mut waited).await;
        let sample = by_size(entries, || self.merger.finish(draft));

        let duration = started.elapsed();
        (sample, Cost { entries, work: duration.saturating_sub(waited), duration })
    }

    fn update_layout(&mut self, broker: &Broker) {
        let published = broker.node.published();
        if self.layout_offset.replace(published.offset) != Some(published.offset) {
            let partitions = published.image.topics.iter().map(|topic| topic.partition_count()).sum();
            self.layout = by_size(partitions, || layout::of(&published, &broker.node.config()));
        }
    }

    /// Returns the readings, and notes in the layout which nodes answer.
    async fn ask_nodes(&mut self, broker: &Arc<Broker>, waited: &mut Duration) -> BTreeMap<i32, Reading> {
        let timed = async { (self.readings(broker, waited).await, Instant::now()) };
        let (quorum, ((readings, other_versions), read)) =
            join(contact::ask_controller(&broker.node, WAIT_MAX), timed).await;
        let silent = self.layout.brokers.iter().filter(|(id, is_active)| *is_active && !readings.contains_key(id));
        let silent = silent.map(|(id, _)| *id).collect();
        self.layout.contact = Contact { other_versions, ..contact::probe(&broker.node, quorum, silent).await };
        *waited += read.elapsed();
        readings
    }

    /// Also returns the brokers that lack the request.
    async fn readings(&self, broker: &Arc<Broker>, waited: &mut Duration) -> (BTreeMap<i32, Reading>, Vec<i32>) {
        let others = self.layout.brokers.iter().filter(|(id, is_active)| *is_active && *id != broker.node.id);
        let asked =
            ask(broker, others.map(|(id, _)| (*id, TakeReadingRequest { sender: broker.node.proof() })), |it| it.json);
        let own = reading::take(broker).await;

        let answers = wait_for(asked, waited).await;
        let other_versions = answers.iter().filter(|(_, json)| **json == Err(ErrorCode::UnsupportedVersion));
        let other_versions = other_versions.map(|(id, _)| *id).collect();
        let mut readings = decoded(answers);
        readings.insert(broker.node.id, own);
        (readings, other_versions)
    }
}

/// Adds the keys of hot partitions, and the transactions that groups wait for. Most samples need neither.
async fn add_clues(broker: &Arc<Broker>, draft: &mut Draft, entries: usize, waited: &mut Duration) {
    let (hot, producers) = by_size(entries, || (draft.hot_partitions(), draft.awaited_producers()));
    let request = |positions| FindHotKeysRequest { sender: broker.node.proof(), positions };
    for (leader, keys) in ask_leaders(broker, request, |it| it.json, lookups::hot_keys, &hot, waited).await {
        let counted =
            hot.get(&leader).into_iter().flatten().zip(keys).filter_map(|(position, key)| Some((position, key?)));
        for (position, key) in counted {
            draft.set_hot_key(position, key);
        }
    }
    if producers.is_empty() {
        return;
    }

    let started = Instant::now();
    let states = timeout(WAIT_MAX, ask_coordinators(&broker.node, &broker.coordinators, &producers))
        .await
        .ok()
        .flatten()
        .unwrap_or_default();
    *waited += started.elapsed();
    let open = states.into_iter().filter(|(_, state)| !state.topics.is_empty()).map(|(producer_id, state)| {
        let since_ms = state.transaction_start_time_ms;
        let timeout_ms = state.transaction_timeout_ms;
        (producer_id, Transaction { id: Some(state.transactional_id), since_ms, timeout_ms })
    });
    draft.set_transactions(open.collect());
}

/// Asks leaders for the next message at each of their positions, as a sample does. Omits a leader that does not answer.
/// If the limits of a leader do not suffice, its first positions win.
pub(crate) async fn next_messages(
    broker: &Arc<Broker>,
    positions: &BTreeMap<i32, Vec<LogPosition>>,
) -> BTreeMap<i32, Vec<Lookup>> {
    let mut waited = Duration::ZERO;
    look_up(broker, positions, &mut waited).await
}

async fn look_up(
    broker: &Arc<Broker>,
    positions: &BTreeMap<i32, Vec<LogPosition>>,
    waited: &mut Duration,
) -> BTreeMap<i32, Vec<Lookup>> {
    let request = |positions| FindNextMessagesRequest { sender: broker.node.proof(), positions };
    ask_leaders(broker, request, |it| it.json, lookups::at, positions, waited).await
}

/// Returns the results of each leader that answers. `answer` is the function that each of them runs for its positions.
async fn ask_leaders<R: Request<Response: Send> + Send + Sync + 'static, T: DeserializeOwned>(
    broker: &Arc<Broker>,
    request: impl Fn(Vec<LogPosition>) -> R,
    json: fn(R::Response) -> Bytes,
    answer: fn(&Broker, &[LogPosition]) -> Vec<T>,
    positions: &BTreeMap<i32, Vec<LogPosition>>,
    waited: &mut Duration,
) -> BTreeMap<i32, Vec<T>> {
    let others = positions.iter().filter(|(id, _)| **id != broker.node.id);
    let asked = ask(broker, others.map(|(id, positions)| (*id, request(positions.clone()))), json);
    let own = positions.get(&broker.node.id).map(|own| (broker.node.id, answer(broker, own)));
    let mut results = decoded(wait_for(asked, waited).await);
    results.extend(own);
    results
}

/// The JSON in a broker's response.
type Answer = Result<Bytes, ErrorCode>;

/// Each request has its own task, so that it proceeds while this broker does its own part.
fn ask<R: Request<Response: Send> + Send + Sync + 'static>(
    broker: &Arc<Broker>,
    requests: impl Iterator<Item = (i32, R)>,
    json: fn(R::Response) -> Bytes,
) -> JoinSet<(i32, Answer)> {
    let ask = |(node_id, request)| {
        let node = Arc::clone(&broker.node);
        async move { (node_id, node.ask_node::<R>(node_id, &request, WAIT_MAX).await.map(json)) }
    };
    requests.map(ask).collect()
}

/// Adds the time until the last answer to `waited`.
async fn wait_for(mut asked: JoinSet<(i32, Answer)>, waited: &mut Duration) -> BTreeMap<i32, Answer> {
    let started = Instant::now();
    let mut answers = BTreeMap::new();
    while let Some(answer) = asked.join_next().await {
        answers.extend(answer.ok());
    }
    *waited += started.elapsed();
    answers
}

/// Leaves out the brokers without a valid answer.
fn decoded<T: DeserializeOwned>(answers: BTreeMap<i32, Answer>) -> BTreeMap<i32, T> {
    let decode = |json: Bytes| by_size(json.len() / ENTRY_BYTES, || serde_json::from_slice(&json).ok());
    answers.into_iter().filter_map(|(node_id, json)| Some((node_id, decode(json.ok()?)?))).collect()
}

pub(crate) async fn answer_reading(broker: &Arc<Broker>) -> Result<TakeReadingResponse, ErrorCode> {
    let reading = reading::take(broker).await;
    let logs: usize = reading.topics.iter().map(|topic| topic.logs.len()).sum();
    let json = by_size(logs + reading::group_entries(&reading), move || json_of(&reading))?;
    Ok(TakeReadingResponse { error_code: 0, json })
}

pub(crate) fn answer_next_messages(
    broker: &Broker,
    request: FindNextMessagesRequest,
) -> Result<FindNextMessagesResponse, ErrorCode> {
    let found = lookups::at(broker, &request.positions);
    Ok(FindNextMessagesResponse { error_code: 0, json: by_size(found.len(), || json_of(&found))? })
}

pub(crate) fn answer_hot_keys(broker: &Broker, request: FindHotKeysRequest) -> Result<FindHotKeysResponse, ErrorCode> {
    Ok(FindHotKeysResponse { error_code: 0, json: json_of(&lookups::hot_keys(broker, &request.positions))? })
}

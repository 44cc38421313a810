//! The steps of a sample, and the answers to the same steps of other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use diagnostics::{Draft, Layout, Lookup, Merger, Position, Reading, Sample, Transaction, Wire};
use futures::future::join;
use protocol::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::schedule::Cost;
use super::{by_size, contact, layout, lookups, reading};
use crate::Broker;
use crate::coordinators::transactions::hanging::ask_coordinators;
use crate::node::inspect::Kind;

/// The time that each step waits for the other brokers.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A rough size of an entry in a payload.
const ENTRY_BYTES: usize = 20;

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

        let lookups = ask_leaders(broker, Kind::Lookups, lookups::at, &positions, &mut waited).await;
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
        let (quorum, (readings, read)) = join(contact::ask_controller(&broker.node, WAIT_MAX), timed).await;
        let silent = self.layout.brokers.iter().filter(|(id, is_active)| *is_active && !readings.contains_key(id));
        let silent = silent.map(|(id, _)| *id).collect();
        self.layout.contact = contact::probe(&broker.node, quorum, silent).await;
        *waited += read.elapsed();
        readings
    }

    async fn readings(&self, broker: &Arc<Broker>, waited: &mut Duration) -> BTreeMap<i32, Reading> {
        let others = self.layout.brokers.iter().filter(|(id, is_active)| *is_active && *id != broker.node.id);
        let asked = ask(broker, Kind::Reading, others.map(|(id, _)| (*id, Bytes::new())));
        let own = reading::take(broker).await;
        let mut readings = answers(asked, waited).await;
        readings.insert(broker.node.id, own);
        readings
    }
}

/// Adds the keys of hot partitions, and the transactions that groups wait for. Most samples need neither.
async fn add_clues(broker: &Arc<Broker>, draft: &mut Draft, entries: usize, waited: &mut Duration) {
    let (hot, producers) = by_size(entries, || (draft.hot_partitions(), draft.awaited_producers()));
    for (leader, keys) in ask_leaders(broker, Kind::HotKeys, lookups::hot_keys, &hot, waited).await {
        let counted =
            hot.get(&leader).into_iter().flatten().zip(keys).filter_map(|(position, key)| Some((*position, key?)));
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
    positions: &BTreeMap<i32, Vec<Position>>,
) -> BTreeMap<i32, Vec<Lookup>> {
    let mut waited = Duration::ZERO;
    ask_leaders(broker, Kind::Lookups, lookups::at, positions, &mut waited).await
}

/// Returns the results of each leader that answers. `answer` is the function that each of them runs for its positions.
async fn ask_leaders<T: Wire>(
    broker: &Arc<Broker>,
    kind: Kind,
    answer: fn(&Broker, &[Position]) -> Vec<T>,
    positions: &BTreeMap<i32, Vec<Position>>,
    waited: &mut Duration,
) -> BTreeMap<i32, Vec<T>> {
    let others = positions.iter().filter(|(id, _)| **id != broker.node.id);
    let asked = ask(broker, kind, others.map(|(id, positions)| (*id, encode(positions.len(), positions))));
    let own = positions.get(&broker.node.id).map(|own| (broker.node.id, answer(broker, own)));
    let mut results = answers(asked, waited).await;
    results.extend(own);
    results
}

/// Each request has its own task, so that it proceeds while this broker does its own part.
fn ask(
    broker: &Arc<Broker>,
    kind: Kind,
    requests: impl Iterator<Item = (i32, Bytes)>,
) -> JoinSet<Option<(i32, Bytes)>> {
    let ask = |(node_id, payload)| {
        let broker = Arc::clone(broker);
        async move { Some((node_id, broker.inspect(node_id, kind, payload, WAIT_MAX).await.ok()?)) }
    };
    requests.map(ask).collect()
}

/// Leaves out the brokers without a valid answer. Adds the time until the last answer to `waited`.
async fn answers<T: Wire>(mut asked: JoinSet<Option<(i32, Bytes)>>, waited: &mut Duration) -> BTreeMap<i32, T> {
    let started = Instant::now();
    let mut payloads = Vec::new();
    while let Some(answer) = asked.join_next().await {
        payloads.extend(answer.ok().flatten());
    }
    *waited += started.elapsed();
    payloads.into_iter().filter_map(|(node_id, payload)| Some((node_id, decode(&payload)?))).collect()
}

fn encode(entries: usize, value: &impl Wire) -> Bytes {
    by_size(entries, || diagnostics::encode(value).into())
}

fn decode<T: Wire>(payload: &[u8]) -> Option<T> {
    by_size(payload.len() / ENTRY_BYTES, || diagnostics::decode(payload))
}

/// Answers [`Kind::Reading`].
pub(crate) async fn answer_reading(broker: &Arc<Broker>) -> Bytes {
    let reading = reading::take(broker).await;
    let logs: usize = reading.topics.iter().map(|topic| topic.logs.len()).sum();
    by_size(logs + reading::group_entries(&reading), move || diagnostics::encode(&reading).into())
}

/// Answers [`Kind::Lookups`] and [`Kind::HotKeys`].
pub(crate) fn answer_positions(broker: &Broker, kind: Kind, payload: &[u8]) -> Result<Bytes, ErrorCode> {
    let positions: Vec<Position> = decode(payload).ok_or(ErrorCode::InvalidRequest)?;
    Ok(match kind {
        Kind::HotKeys => encode(positions.len(), &lookups::hot_keys(broker, &positions)),
        _ => encode(positions.len(), &lookups::at(broker, &positions)),
    })
}

//! The steps of a sample, and the answers to the same steps of other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use diagnostics::{Layout, Lookup, Merger, Position, Reading, Sample, Wire};
use protocol::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::schedule::Cost;
use super::{by_size, layout, lookups, reading};
use crate::Broker;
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
        let (started, mut waited) = (Instant::now(), Duration::ZERO);
        self.update_layout(broker);
        let readings = self.readings(broker, &mut waited).await;
        let partitions: usize = self.layout.topics.iter().map(|topic| topic.partitions.len()).sum();
        let entries = partitions + readings.values().map(reading::group_entries).sum::<usize>();
        let now_ms = broker.node.host.clock.now_ms();
        let (draft, positions) = by_size(entries, || {
            let draft = self.merger.draft(now_ms, &self.layout, readings);
            let positions = draft.positions().collect();
            (draft, positions)
        });
        let lookups = look_up(broker, positions, &mut waited).await;
        let sample = by_size(entries, || self.merger.finish(draft, &lookups));
        let duration = started.elapsed();
        (sample, Cost { entries, work: duration.saturating_sub(waited), duration })
    }

    fn update_layout(&mut self, broker: &Broker) {
        let published = broker.node.published();
        if self.layout_offset.replace(published.offset) != Some(published.offset) {
            let partitions = published.image.topics.iter().map(|topic| topic.partition_count()).sum();
            self.layout = by_size(partitions, || layout::of(&published.image));
        }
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

async fn look_up(
    broker: &Arc<Broker>,
    mut positions: BTreeMap<i32, Vec<Position>>,
    waited: &mut Duration,
) -> BTreeMap<i32, Vec<Lookup>> {
    let own = positions.remove(&broker.node.id).unwrap_or_default();
    let requests = positions.iter().map(|(id, positions)| (*id, encode(positions.len(), positions)));
    let asked = ask(broker, Kind::Lookups, requests);
    let own = lookups::at(broker, &own);
    let mut lookups = answers(asked, waited).await;
    lookups.insert(broker.node.id, own);
    lookups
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
    let (started, mut payloads) = (Instant::now(), Vec::new());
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

/// Answers [`Kind::Lookups`].
pub(crate) fn answer_lookups(broker: &Broker, payload: &[u8]) -> Result<Bytes, ErrorCode> {
    let positions: Vec<Position> = decode(payload).ok_or(ErrorCode::InvalidRequest)?;
    Ok(encode(positions.len(), &lookups::at(broker, &positions)))
}

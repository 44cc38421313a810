//! Keeps the snapshot of this broker current. One task reads in rounds, and concurrent requests share a round.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use config::TopicConfig;
use protocol::ErrorCode;
use protocol::messages::ReadSchemasResponse;
use protocol::records::{BatchError, Batches, records};
use quorum::CommittedImage;
use registry::{State, TOPIC};
use tasks::watch;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::feed::{self, Bookmark};
use super::{CATCH_UP_TIMEOUT, Schemas, Snapshot, Unavailable, writer};
use crate::membership::health;
use crate::membership::quorum_read::confirm_published;
use crate::node::{Node, Phase, Retry, long_work, topic_settings};

pub(super) const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// The pause of the background task after a failure.
const RETRY: Retry = Retry::after(Duration::from_millis(500));

pub(super) struct Rounds {
    is_running: AtomicBool,
    wanted: Notify,
    begun: AtomicU64,
    /// The number and the result of the last round.
    ended: watch::Sender<(u64, Result<(), Unavailable>)>,
}

impl Default for Rounds {
    fn default() -> Rounds {
        Rounds {
            is_running: false.into(),
            wanted: Notify::new(),
            begun: 0.into(),
            ended: watch::channel((0, Ok(()))).0,
        }
    }
}

impl Rounds {
    /// Returns the result of a round that begins after this call.
    pub(super) async fn next(&self, schemas: &Arc<Schemas>) -> Result<(), Unavailable> {
        start(schemas);
        let begun = self.begun.load(Ordering::SeqCst);
        self.wanted.notify_one();
        self.ended.subscribe().wait_for(|(round, _)| *round > begun).await.or(Err(ErrorCode::BrokerNotAvailable))?.1
    }
}

/// Starts to follow the topic, unless the broker does so already. Without the topic, the tasks only wait.
pub(crate) fn start(schemas: &Arc<Schemas>) {
    if !schemas.rounds.is_running.swap(true, Ordering::SeqCst) {
        schemas.node.scheduler.spawn("schema-reader", Phase::Broker, run_rounds(Arc::clone(schemas)));
        schemas.node.scheduler.spawn("schema-watch", Phase::Broker, watch_leader(Arc::clone(schemas)));
    }
}

async fn run_rounds(schemas: Arc<Schemas>) {
    let rounds = &schemas.rounds;
    let mut replay = Replay::default();
    loop {
        rounds.wanted.notified().await;
        let round = rounds.begun.fetch_add(1, Ordering::SeqCst) + 1;
        // Old metadata could name a deposed leader, or lack the topic.
        // Without the controller, the read still adds known ids.
        let confirmed = update_metadata(&schemas).await;
        let result = update(&schemas, &mut replay).await.and(confirmed);
        let lasting = |result: Result<(), Unavailable>| result.err().filter(|error| error.is_lasting);
        if let (None, Some(error)) = (lasting(rounds.ended.send_replace((round, result.clone())).1), lasting(result)) {
            tracing::warn!("{error}");
        }
    }
}

/// Asks the active controller, and then a majority of the voters. The controller may have a successor. The majority
/// proves nothing if it includes Apache Kafka or an older build, which cannot tell the end of their logs.
async fn update_metadata(schemas: &Schemas) -> Result<(), Unavailable> {
    if !schemas.node.catches_up(CATCH_UP_TIMEOUT).await || health::refuses_reads(&schemas.node) {
        return Err(Unavailable::now("no controller answers"));
    }
    confirm_published(&schemas.node, &schemas.membership).await.map_err(|obstacle| {
        if obstacle.is_lasting {
            Unavailable::lasting(format!("The schema registry is unavailable: {}", obstacle.reason))
        } else {
            Unavailable::now(obstacle.reason)
        }
    })
}

/// Requests a round after each write, so that this broker knows the ids before an outage begins.
async fn watch_leader(schemas: Arc<Schemas>) {
    let mut published = schemas.node.published.clone();
    loop {
        if let Some(from) = schemas.snapshot().position {
            match feed::read(&schemas, from, true).await {
                Ok(portion) if portion.high_watermark == from.offset && is_current(&schemas.node, from) => continue,
                Ok(_) => {}
                Err(_) => RETRY.wait().await,
            }
        } else if published.wait_for(|it| matches!(locate(&schemas.node, it), Ok(Some(_)))).await.is_err() {
            return;
        }
        if schemas.rounds.next(&schemas).await.is_err() {
            RETRY.wait().await;
        }
    }
}

fn is_current(node: &Node, position: Bookmark) -> bool {
    locate(node, &node.published()).ok().flatten() == Some(Bookmark { offset: 0, ..position })
}

async fn update(schemas: &Arc<Schemas>, replay: &mut Replay) -> Result<(), Unavailable> {
    let start = locate(&schemas.node, &schemas.node.published())?;
    let currency;
    // An interrupted load must start again, because compaction can remove the tombstones of the records that it has
    // read.
    (*replay, currency) = match start {
        Some(start) => read_to_end(schemas, replay.continued_at(start)).await?,
        None => (Replay::default(), Ok(())),
    };

    let known = schemas.snapshot();
    let mut state = replay.state.clone();
    if currency.is_err() && known.position.is_some_and(|known| known.offset > replay.position.offset) {
        return Ok(currency?);
    }

    state.reserve_ids(writer::saved_id(&schemas.node));
    let highest_id = known.state.highest_id();
    if highest_id > state.highest_id() && start.is_some() {
        // The topic has lost records, whose ids are still in use. After a failure, the next round tries again.
        let _ = timeout(CATCH_UP_TIMEOUT, writer::save_id(&schemas.node, highest_id)).await;
    }
    state.reserve_ids(highest_id);
    state.memory_bytes_max = Some(schemas.node.memory.registry_bytes);

    schemas.snapshot.store(Arc::new(Snapshot {
        state,
        logged_id: replay.state.highest_id(),
        position: start.map(|_| replay.position),
    }));
    Ok(currency?)
}

/// Also returns why the result can lack acknowledged records. It then still has ids that producers need.
async fn read_to_end(schemas: &Schemas, mut replay: Replay) -> Result<(Replay, Result<(), ErrorCode>), Unavailable> {
    loop {
        let (portion, doubt) = match feed::read(schemas, replay.position, false).await {
            Err(error @ ErrorCode::UnsupportedVersion) => (feed::read_outdated(schemas, replay.position).await?, error),
            portion => (portion?, ErrorCode::OffsetNotAvailable),
        };
        let mut add = || replay.add(&portion);
        let added = if portion.batches.is_empty() { add() } else { long_work::run_blocking(add) };
        added.map_err(|error| {
            Unavailable::now(format_args!("offset {} of _schemas is unreadable: {error}", replay.position.offset))
        })?;
        if replay.position.offset >= portion.high_watermark {
            return Ok((replay, if portion.is_latest { Ok(()) } else { Err(doubt) }));
        }
    }
}

/// Returns the start of the topic at its leader, or `None` without the topic.
fn locate(node: &Node, committed: &CommittedImage) -> Result<Option<Bookmark>, Unavailable> {
    let Some(topic) = committed.image.topics.by_name(TOPIC) else { return Ok(None) };
    check_topic(topic.partition_count(), &topic_settings(committed, &node.config(), TOPIC))
        .map_err(Unavailable::lasting)?;
    Bookmark::start_of(&committed.image, topic)
        .map(Some)
        .ok_or_else(|| Unavailable::now("the topic _schemas has no leader"))
}

fn check_topic(partitions: usize, settings: &TopicConfig) -> Result<(), String> {
    if partitions != 1 {
        return Err(format!(
            "The topic _schemas has {partitions} partitions, but the schema registry needs its records in a single partition. \
             If the topic is empty, run `yeoul topics delete _schemas --bootstrap-server HOST:PORT --execute`. Otherwise copy its records first"
        ));
    }
    if settings.has_retention() || !settings.cleanup_policy.compact {
        return Err("The schema registry needs compaction without retention, which would delete schemas. \
                    Run `yeoul topics alter _schemas --bootstrap-server HOST:PORT --config cleanup.policy=compact --execute`"
            .to_owned());
    }
    Ok(())
}

/// The state that the records below a bookmark give.
#[derive(Clone, Default)]
struct Replay {
    state: State,
    position: Bookmark,
    /// The log start offset and the high watermark at the first read.
    first_read: Option<(i64, i64)>,
}

impl Replay {
    fn continued_at(&self, start: Bookmark) -> Replay {
        if start == self.start() { self.clone() } else { Replay { position: start, ..Replay::default() } }
    }

    fn start(&self) -> Bookmark {
        Bookmark { offset: 0, ..self.position }
    }

    /// Applies the next batches. Starts again if the log has lost records since the first read, because a tombstone may
    /// be among them.
    fn add(&mut self, portion: &ReadSchemasResponse) -> Result<(), BatchError> {
        let (first_start, first_end) = *self.first_read.get_or_insert((portion.log_start, portion.high_watermark));
        let from = self.position.offset;
        let mut found = 0;
        let mut skipped = None;
        for batch in Batches::new(&portion.batches) {
            let (header, batch) = batch?;
            for record in records(&portion.batches.slice_ref(batch), DECOMPRESSED_BYTES_MAX)? {
                let record = record?;
                found += i64::from(record.offset >= from.max(first_end));
                if record.offset < from || header.is_control() {
                    continue;
                }
                let Some(key) = record.key else { continue };
                let applied = self.state.apply(record.offset, &key, record.value.as_deref());
                skipped = skipped.or(applied.err().map(|reason| (record.offset, reason)));
            }
            self.position.offset = header.next_offset();
        }

        if let Some((offset, reason)) = skipped {
            tracing::warn!(offset, reason, "the schema registry skips unreadable records of the topic _schemas");
        }
        if portion.batches.is_empty() {
            self.position.offset = portion.high_watermark;
        }

        let has_gap = found < self.position.offset - from.max(first_end);
        if has_gap || portion.log_start != first_start || portion.high_watermark < from {
            *self = Replay { position: self.start(), ..Replay::default() };
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    use super::*;

    /// Returns the offset at which the next read starts.
    fn add(replay: &mut Replay, log: std::ops::Range<i64>, offsets: &[i64]) -> i64 {
        let batch = |offset: &i64| {
            let mut batch = BatchBuilder::new(*offset, Compression::None);
            batch.push(0, Some(br#"{"keytype":"NOOP","magic":0}"#), None, &[]);
            batch.build()
        };
        let batches = offsets.iter().flat_map(batch).collect();
        replay
            .add(&ReadSchemasResponse {
                error_code: 0,
                log_start: log.start,
                high_watermark: log.end,
                is_latest: true,
                batches,
            })
            .unwrap();
        replay.position.offset
    }

    fn loaded() -> Replay {
        let mut replay = Replay::default();
        assert_eq!([add(&mut replay, 0..9, &[1, 4]), add(&mut replay, 0..10, &[7, 9])], [5, 10]);
        replay
    }

    #[test]
    fn a_follower_starts_again_if_compaction_has_overtaken_it() {
        assert_eq!([&[10, 11][..], &[11], &[]].map(|offsets| add(&mut loaded(), 0..12, offsets)), [12, 0, 0]);
    }

    #[test]
    fn a_follower_starts_again_if_the_log_loses_its_start_or_its_end() {
        assert_eq!([0..10, 3..10, 0..8].map(|log| add(&mut loaded(), log, &[])), [10, 0, 0]);
    }

    #[test]
    fn a_follower_starts_again_with_another_topic_or_leadership() {
        let same = Bookmark::default();
        let starts =
            [same, Bookmark { leader_epoch: 1, ..same }, Bookmark { topic_id: protocol::Uuid([1; 16]), ..same }];
        assert_eq!(starts.map(|start| loaded().continued_at(start).position.offset), [10, 0, 0]);
    }
}

//! The indexes of one topic on this broker: their loads, their rebuilds and their memory.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use host::Clock;
use lookup::{KeyHash, Ledger, Obstacle};
use metadata::Topic;
use protocol::Uuid;
use protocol::messages::{RoundFinding, RoundKey};
use protocol::view::Progress;
use storage::{KeySnapshot, Log};
use tokio::sync::Notify;

use super::idle::IdleWatch;
use super::keys::Keys;
use super::pools::owner;
use super::replica_index::{Outcome, ReplicaIndex, Source};
use super::request::memory_bytes;
use super::{IndexedTopic, Lookups, is_enabled, needs_index, newest_metadata, note_progress, snapshots};
use crate::node::Retry;
use crate::partitions::Partition;
use crate::security::Turn;

const NEEDS_BYTES: &str = "one of its keys can be another key, or this key as a binary number or with another default. \
                           Give the bytes of the key with --key-hex or key_hex";
const NEEDS_TEXT: &str = "its keys have their schema ids in headers. Give the key as text, not as bytes";

/// The pause of a job that has caught up. It grows after failures. A round reads the newest records itself.
const PAUSE: Retry = Retry::exponential(Duration::from_millis(100), Duration::from_secs(1));
/// A longer step continues without its turn, so that a hanging disk or registry stops no other topic.
/// It keeps its thread, of which its owner has a limited number.
const TURN_DURATION_MAX: Duration = Duration::from_millis(250);
/// After this many bytes of batches, the remaining keys wait for the next round.
pub(super) const ROUND_BYTES: i64 = 4 << 20;
/// The limits for the keys of one moment: for their records, and for the batches that contain them.
const MOMENT_BYTES: usize = 32 << 20;
const MOMENT_READ_BYTES: i64 = 1 << 30;
const MOMENT_TOO_LARGE: &str = "the records of these keys are too large to read at one moment. Give fewer keys";

pub(super) struct Indexes {
    topic_id: Uuid,
    keys: Keys,
    /// By partition.
    replicas: BTreeMap<i32, ReplicaIndex>,
    /// The next index of one partition. The old one answers meanwhile.
    rebuild: Option<(i32, ReplicaIndex)>,
    /// The bytes that the budget had left at its last check.
    spare_bytes: usize,
    /// Why the topic has no indexes.
    eviction: Option<Obstacle>,
    /// The turn for large batches, while a scan or a round has it.
    large_turn: Option<Turn>,
    /// Wakes the idle job.
    wake: Arc<Notify>,
}

/// Keeps the indexes near the ends of their logs, until the topic or its setting is gone.
pub(super) async fn follow(lookups: &Arc<Lookups>, topic: &IndexedTopic) {
    let mut pause = PAUSE;
    let mut warnings = PAUSE;
    let wake = Arc::clone(&topic.indexes.lock().await.wake);
    let mut watch = None::<IdleWatch>;
    loop {
        let newest = newest_metadata(&lookups.node);
        let known = newest.image.topics.by_id(topic.id).filter(|it| is_enabled(&newest.image, &it.name));
        let Some(known) = known else { return };
        let mut indexes = topic.indexes.lock().await;
        let due = indexes.due_partitions(lookups, known);
        let is_idle = due.is_empty() && indexes.has_all_replicas(lookups, known);
        *topic.stuck_expiry.lock() = indexes.led_ledger(lookups).and_then(Ledger::first_stuck_expiry);
        *topic.view_progress.lock() = indexes.view_progress();
        let is_snapshot_due = indexes.replicas.get(&0).is_some_and(ReplicaIndex::is_snapshot_due);
        drop(indexes);
        if is_snapshot_due && let Some(replica) = lookups.partitions.served.in_any_role(topic.id, 0) {
            snapshots::store(topic, Arc::clone(&replica.log_dir), Arc::clone(&replica.log)).await;
        }

        let mut is_loading = false;
        let mut failure = None;
        let mut failing_since_ms = BTreeMap::new();
        for partition in due {
            let number = partition.log.id().partition;
            match step(lookups, topic, partition).await {
                Ok(is_done) => {
                    is_loading |= !is_done;
                    if topic.is_loading.load(Ordering::Relaxed) {
                        note_progress(lookups);
                    }
                }
                Err(error) => {
                    failure = Some(format!("partition {number}: {error}"));
                    let since_ms = topic.failing_since_ms.lock().get(&number).copied();
                    failing_since_ms.insert(number, since_ms.unwrap_or_else(|| lookups.node.host.clock.uptime_ms()));
                }
            }
        }

        *topic.failing_since_ms.lock() = failing_since_ms;
        topic.is_loading.store(is_loading, Ordering::Relaxed);
        topic.index_advanced.notify_one();
        match failure {
            Some(reason) if warnings.should_warn() => {
                tracing::info!(topic = &*topic.name, reason, "the index for lookups cannot advance");
            }
            Some(_) => pause.back_off(),
            None => pause = PAUSE,
        }
        if !is_loading {
            pause.wait().await;
        }

        // The job sleeps only after a pass that began after the watch, so that it misses no change.
        drop(newest);
        match watch.take() {
            Some(watch) if is_idle => watch.changed().await,
            None if is_idle => watch = Some(IdleWatch::begin(lookups, topic.id, &wake)),
            _ => {}
        }
    }
}

async fn step(lookups: &Arc<Lookups>, topic: &IndexedTopic, partition: Arc<Partition>) -> Outcome<bool> {
    let _thread = lookups.pools.steps.take(&owner(&lookups.node, &topic.name)).await;
    let turn = lookups.turns.acquire().await?;
    let mut work = pin!(async {
        let mut indexes = Arc::clone(&topic.indexes).lock_owned().await;
        let lookups = Arc::clone(lookups);
        tasks::spawn_blocking(move || indexes.advance(&lookups, &partition)).await
    });
    if let Ok(outcome) = tokio::time::timeout(TURN_DURATION_MAX, &mut work).await {
        return outcome?;
    }
    drop(turn);
    work.await?
}

fn read_bytes(findings: &[RoundFinding]) -> i64 {
    findings.iter().map(|finding| finding.read_bytes).sum()
}

impl Indexes {
    pub(super) fn new(lookups: &Lookups, topic: &Topic) -> Indexes {
        let keys = Keys::new(&topic.name, &*lookups.node.host.random);
        Indexes {
            topic_id: topic.id,
            keys,
            replicas: BTreeMap::new(),
            rebuild: None,
            spare_bytes: 0,
            eviction: None,
            large_turn: None,
            wake: Arc::default(),
        }
    }

    /// Discards the indexes if a missing key schema has arrived, because they have hashed its keys as bytes.
    fn check_missing_schemas(&mut self, lookups: &Arc<Lookups>) -> Result<(), Obstacle> {
        let awaited = self.replicas.values_mut().map(|replica| &mut replica.awaited);
        let awaited: Vec<_> = awaited.filter(|it| !it.is_empty()).collect();
        if !awaited.is_empty() && self.keys.note_arrivals(lookups, awaited)? {
            self.clear();
            return Err("a key schema has arrived, so the index loads again".into());
        }
        Ok(())
    }

    fn clear(&mut self) {
        self.replicas.clear();
        self.rebuild = None;
        self.keys.clear();
    }

    /// Returns the partitions with work, and starts a rebuild that is due. Never waits for the disk.
    fn due_partitions(&mut self, lookups: &Lookups, known: &Topic) -> Vec<Arc<Partition>> {
        if self.keys.has_lost_schema {
            self.clear();
        }
        let served = &lookups.partitions.served;
        let is_assigned = |number| known.partition(number).is_some_and(|it| it.replicas.contains(&lookups.node.id));
        self.replicas.retain(|number, _| is_assigned(*number));
        self.rebuild.take_if(|(number, _)| !is_assigned(*number) || served.in_any_role(known.id, *number).is_none());
        self.obey_budget(lookups);
        let clock = &*lookups.node.host.clock;
        let mut due = served.of_topic(known.id);
        due.retain(|it| self.eviction.is_none() && is_assigned(it.log.id().partition) && self.plan(it, clock));
        due
    }

    /// False after an eviction, and while a log is not open yet. No watch reports the end of these states.
    fn has_all_replicas(&self, lookups: &Lookups, known: &Topic) -> bool {
        let assigned = known.partitions().filter(|(_, it)| it.replicas.contains(&lookups.node.id));
        assigned.count() == self.replicas.len()
    }

    /// Returns whether a partition has work.
    fn plan(&mut self, partition: &Partition, clock: &dyn Clock) -> bool {
        let uptime_ms = clock.uptime_ms();
        let number = partition.log.id().partition;
        let replica = self.replicas.entry(number).or_default();
        let is_behind = replica.observe(&partition.log, uptime_ms).is_some();
        replica.age_ledger(partition, clock.now_ms());
        // Only a rebuild shows which of the missing schemas the remaining keys need.
        let awaits_old_schemas = !replica.awaited.is_empty() && replica.index.has_outlived_records(uptime_ms);
        let is_outdated = replica.needs_rebuild() || awaits_old_schemas;
        if is_outdated && replica.index.is_loaded() && self.rebuild.is_none() {
            // A new table with the same keys can be a quarter larger.
            if replica.bytes() * 5 / 4 <= self.spare_bytes {
                self.rebuild = Some((number, ReplicaIndex::default()));
            } else if replica.needs_rebuild() {
                *replica = ReplicaIndex::default();
                return true;
            }
        }
        is_behind || replica.has_dead_keys() || self.rebuild.as_ref().is_some_and(|(rebuilt, _)| *rebuilt == number)
    }

    /// Does a limited part of a partition's work. Returns whether none is left.
    fn advance(&mut self, lookups: &Arc<Lookups>, partition: &Partition) -> Outcome<bool> {
        let number = partition.log.id().partition;
        let Some(replica) = self.replicas.get_mut(&number) else { return Ok(true) };
        let mut source = Source { lookups, partition, keys: &mut self.keys, large_turn: &mut self.large_turn };
        if replica.load_snapshot(&mut source) {
            self.rebuild = None;
        }
        let mut is_done = replica.catch_up(&mut source)?;
        replica.drop_dead_keys(&mut source)?;
        is_done &= !replica.has_dead_keys();

        if let Some((_, next)) = self.rebuild.as_mut().filter(|(rebuilt, _)| *rebuilt == number) {
            if next.catch_up(&mut source)? {
                // The old state tells that the erasure has deleted the snapshot.
                next.snapshot = replica.snapshot;
                *replica = std::mem::take(next);
                self.rebuild = None;
            }
            // Another partition can wait for its rebuild.
            is_done = false;
        }
        self.obey_budget(lookups);
        Ok(is_done)
    }

    fn obey_budget(&mut self, lookups: &Lookups) {
        // The index may fit without its rebuild.
        if self.rebuild.is_some() && lookups.budget.lock().is_evicted(self.topic_id) {
            self.rebuild = None;
            lookups.budget.lock().remove(self.topic_id);
        }

        let bytes_max = lookups.bytes_max(&lookups.node);
        let mut bytes = self.keys.bytes() + self.replicas.values().map(ReplicaIndex::bytes).sum::<usize>();
        let room = lookups.budget.lock().room(self.topic_id, bytes_max);
        self.spare_bytes = room.saturating_sub(bytes);
        self.rebuild.take_if(|(_, next)| next.bytes() > self.spare_bytes);
        bytes += self.rebuild.as_ref().map_or(0, |(_, next)| next.bytes());
        let uptime_ms = lookups.node.host.clock.uptime_ms();
        let owner = owner(&lookups.node, &self.keys.topic);
        let mut budget = lookups.budget.lock();
        // A round can outlast the job, which has then removed the topic from the budget.
        if !needs_index(&lookups.node, self.topic_id) {
            return;
        }
        let others_evicted = budget.evicted_count() - usize::from(budget.is_evicted(self.topic_id));
        let is_admitted = budget.admit(self.topic_id, owner, bytes, bytes_max, uptime_ms);
        let has_evicted_others = budget.evicted_count() - usize::from(!is_admitted) > others_evicted;
        drop(budget);

        // An idle job must free the memory that its topic has lost.
        if has_evicted_others {
            lookups.wake_all.send_replace(());
        }
        if is_admitted {
            self.eviction = None;
            return;
        }

        let reason = format!(
            "the indexes exceed yeoul.get.bytes.max ({bytes_max} bytes), and this topic had the largest index of the \
             writers that use the most. Its puts and their expiries stop too, but producers continue. Lower its \
             yeoul.put.id.retention.ms if it has puts, or allow 25 bytes for each key and id: \
             `yeoul configs --bootstrap-server BROKER --alter --entity-type brokers --entity-default --add-config \
             yeoul.get.bytes.max=BYTES`"
        );
        if self.eviction.is_none() {
            tracing::warn!(topic = &*self.keys.topic, reason, "a topic has lost its index for lookups");
        }
        self.eviction = Some(Obstacle { reason, is_lasting: true });
        self.clear();
    }

    /// Returns what the partitions have of the first keys. Blocks on the disk.
    pub(super) fn find(
        &mut self,
        lookups: &Arc<Lookups>,
        led: &[Arc<Partition>],
        keys: &[RoundKey],
    ) -> Result<Vec<RoundFinding>, Obstacle> {
        self.read_current(lookups, led, |indexes| {
            indexes.find_keys(lookups, led, keys, |found| read_bytes(found) >= ROUND_BYTES)
        })
    }

    /// Like [`Indexes::find`], for all keys at one moment of each partition.
    pub(super) fn find_at_once(
        &mut self,
        lookups: &Arc<Lookups>,
        led: &[Arc<Partition>],
        keys: &[RoundKey],
    ) -> Result<Vec<RoundFinding>, Obstacle> {
        let ranges = |indexes: &Indexes| Vec::from_iter(indexes.replicas.values().map(|it| it.index.offset_range()));
        let is_too_large = |found: &[RoundFinding]| {
            let bytes: usize = found.iter().flat_map(|it| &it.records).map(memory_bytes).sum();
            bytes > MOMENT_BYTES || read_bytes(found) > MOMENT_READ_BYTES
        };

        self.read_current(lookups, led, |indexes| {
            let before = ranges(indexes);
            let findings = indexes.find_keys(lookups, led, keys, is_too_large)?;
            if is_too_large(&findings) {
                return Err(Obstacle { reason: MOMENT_TOO_LARGE.to_owned(), is_lasting: true });
            }
            // The search for a removed record catches up.
            if ranges(indexes) == before { Ok(findings) } else { Err("compaction has overtaken the read".into()) }
        })
    }

    /// Calls `work` with the current index of a topic's only partition. Blocks on the disk.
    pub(super) fn with_current<T>(
        &mut self,
        lookups: &Arc<Lookups>,
        partition: &Arc<Partition>,
        work: impl FnOnce(&mut ReplicaIndex, &mut Source<'_>) -> Outcome<T>,
    ) -> Result<T, Obstacle> {
        self.read_current(lookups, std::slice::from_ref(partition), |it| Ok(it.with_one(lookups, partition, work)?))
    }

    /// Calls `read` when the indexes have all committed records. Fails unless this broker still leads after it.
    fn read_current<T>(
        &mut self,
        lookups: &Arc<Lookups>,
        led: &[Arc<Partition>],
        read: impl FnOnce(&mut Indexes) -> Result<T, Obstacle>,
    ) -> Result<T, Obstacle> {
        // A round can discard an index, which only the job loads again.
        self.wake.notify_one();
        // Rounds also add keys, and the job can be waiting for a thread.
        self.obey_budget(lookups);
        self.eviction.clone().map_or(Ok(()), Err)?;

        let caught_up = self.with_each(lookups, led, ReplicaIndex::make_current);
        let outcome = caught_up.map_err(Obstacle::from).and_then(|()| read(self));
        // Until now, the turn has also covered the copies of large records.
        self.large_turn = None;
        let outcome = outcome?;

        // The next leader's truncation can overtake the reads.
        self.with_each(lookups, led, |replica, source| {
            let is_intact = source.partition.check_still_leads().is_ok() && replica.describes(&source.partition.log);
            if is_intact { Ok(()) } else { Err("its leader is changing".into()) }
        })?;
        Ok(outcome)
    }

    /// Returns `None` unless this broker leads a topic with puts, and has loaded its index.
    pub(super) fn led_ledger(&self, lookups: &Lookups) -> Option<&Ledger> {
        let index = &self.replicas.get(&0)?.index;
        let partition = lookups.partitions.served.get(self.topic_id, 0)?;
        (partition.has_puts && index.is_loaded()).then_some(&index.ledger)
    }

    /// Returns `None` until the index of the first partition is loaded.
    fn view_progress(&self) -> Option<Progress> {
        let replica = self.replicas.get(&0).filter(|replica| replica.index.is_loaded())?;
        Some(replica.progress().map(|(_, progress)| progress.clone()).unwrap_or_default())
    }

    /// Copies the index of a topic with puts, whose only partition has this log.
    pub(super) fn take_snapshot(&mut self, log: &Log) -> Option<KeySnapshot> {
        self.replicas.get_mut(&0)?.take_snapshot(log, self.keys.secret)
    }

    /// Gives the expiries at these offsets a later attempt.
    pub(super) fn postpone_expiries(&mut self, offsets: &[i64], now_ms: i64) {
        let Some(replica) = self.replicas.get_mut(&0) else { return };
        for offset in offsets {
            replica.index.ledger.postpone_expiry(*offset, now_ms);
        }
        // The job reports them.
        self.wake.notify_one();
    }

    fn find_keys(
        &mut self,
        lookups: &Arc<Lookups>,
        led: &[Arc<Partition>],
        keys: &[RoundKey],
        is_enough: impl Fn(&[RoundFinding]) -> bool,
    ) -> Result<Vec<RoundFinding>, Obstacle> {
        self.check_missing_schemas(lookups)?;

        let mut findings = Vec::new();
        for key in keys {
            let mut found = RoundFinding::default();
            if let Err(obstacle) = self.find_key(lookups, led, key, &mut found) {
                found.obstacle = obstacle.reason;
                found.is_lasting = obstacle.is_lasting;
            }
            // A catch-up that has failed halfway can have passed a gap, so the other keys need a new round.
            let has_failed = !found.obstacle.is_empty();
            findings.push(found);
            if has_failed || is_enough(&findings) {
                break;
            }
        }
        Ok(findings)
    }

    fn find_key(
        &mut self,
        lookups: &Arc<Lookups>,
        led: &[Arc<Partition>],
        key: &RoundKey,
        found: &mut RoundFinding,
    ) -> Result<(), Obstacle> {
        let has_puts = led.iter().any(|partition| partition.has_puts);
        let forms = if has_puts { self.keys.hash_literally(key) } else { self.hash_spellings(lookups, key)? };
        self.with_each(lookups, led, |replica, source| replica.find(&forms, source, found))?;
        Ok(())
    }

    /// Fails if a stored key may or may not be this key.
    fn hash_spellings(&mut self, lookups: &Arc<Lookups>, key: &RoundKey) -> Result<Vec<KeyHash>, Obstacle> {
        if self.keys.has_header_ids && key.forms.iter().any(|form| form.is_exact) {
            return Err(Obstacle { reason: NEEDS_TEXT.to_owned(), is_lasting: true });
        }

        let mut forms = self.keys.hash_forms(lookups, key)?;
        let (likely, doubtful) = self.keys.hash_readings(lookups, key)?;
        let mut indexes = self.replicas.values().map(|replica| &replica.index);
        if indexes.any(|index| index.newest(&doubtful, &[]).or(index.undecided(&doubtful)).is_some()) {
            return Err(Obstacle { reason: NEEDS_BYTES.to_owned(), is_lasting: true });
        }

        forms.extend(likely);
        Ok(forms)
    }

    fn with_each(
        &mut self,
        lookups: &Arc<Lookups>,
        partitions: &[Arc<Partition>],
        mut work: impl FnMut(&mut ReplicaIndex, &mut Source<'_>) -> Outcome<()>,
    ) -> Result<(), String> {
        for partition in partitions {
            self.with_one(lookups, partition, &mut work)?;
        }
        Ok(())
    }

    fn with_one<T>(
        &mut self,
        lookups: &Arc<Lookups>,
        partition: &Partition,
        work: impl FnOnce(&mut ReplicaIndex, &mut Source<'_>) -> Outcome<T>,
    ) -> Result<T, String> {
        let number = partition.log.id().partition;
        let mut source = Source { lookups, partition, keys: &mut self.keys, large_turn: &mut self.large_turn };
        let outcome = work(self.replicas.entry(number).or_default(), &mut source);
        outcome.map_err(|error| format!("partition {number} is unavailable: {error}"))
    }
}

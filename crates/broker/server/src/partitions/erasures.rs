//! Executes the erasures of the metadata on this broker. `docs/internals/decisions/erasure.md` has the reasons.
//!
//! 1. The publisher [hides](Erasures::hide) the records before any log gets a role.
//!    From then on, no log stores a new copy.
//! 2. A task removes them from the logs, then from stray and deleted directories, and then from the journals.
//! 3. It confirms each erasure to the controller, or tells it the obstacle and tries again.
//!
//! The broker stores no progress. Each start checks all erasures again, because a restored directory has the records
//! again.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use metadata::Image;
use protocol::Uuid;
use protocol::messages::{ConfirmErasureRequest, ErasureEntry, ErasureRecord};
use protocol::records::{ALL_KEYS, ErasedRecords};
use storage::{ErasedTopic, ErasureError, erase_in_logs};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::log_dirs::directories::{Directories, OpenDirectory};
use crate::node::{Node, Phase, Retry};
use crate::partitions::Partitions;
use crate::partitions::tier::Tier;

/// The first pause after an obstacle is short, because an active segment under load closes with the next append.
const RETRY: Retry = Retry::exponential(Duration::from_millis(50), Duration::from_secs(5));
/// The controller learns only the obstacles that have lasted for about this time.
const LASTING: Duration = Duration::from_millis(800);
/// An attempt also lasts while the process is paused or a disk hangs. Such a fault must not delay a receipt twice.
const REST_MAX: Duration = Duration::from_secs(30);

/// The erasures that the log directories obey.
#[derive(Default)]
pub(crate) struct Erasures {
    topics: ArcSwap<BTreeMap<Uuid, Topic>>,
    changed: Notify,
}

struct Topic {
    requests: Vec<Arc<ErasureRecord>>,
    erased: Arc<ErasedTopic>,
}

/// The result of an attempt.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Removed {
        strays: Vec<String>,
    },
    /// An obstacle that ends by itself.
    Busy(String),
    Blocked(String),
}

impl Erasures {
    /// Returns a number that is equal on the nodes that hide the same erasures of a topic.
    pub(crate) fn digest(&self, topic_id: Uuid) -> u128 {
        self.topics.load().get(&topic_id).map_or(0, |topic| topic.erased.digest)
    }

    /// Passes the erasures of an image to the log directories. Never waits for a disk.
    pub(crate) fn hide(&self, image: &Image, directories: &Directories) {
        let before = self.topics.load();
        let mut requested = BTreeMap::<Uuid, Vec<_>>::new();
        for erasure in image.erasures.iter() {
            requested.entry(erasure.request.topic_id).or_default().push(Arc::clone(&erasure.request));
        }

        let mut topics = BTreeMap::new();
        for (id, requests) in requested {
            // An unchanged topic keeps its state, which knows whether the records are already removed.
            let is_same = |known: &&Topic| known.requests.iter().map(Arc::as_ptr).eq(requests.iter().map(Arc::as_ptr));
            let digest = requests.iter().fold(0, |sum, it| sum ^ u128::from_be_bytes(it.erasure_id.0));
            let erased = match before.get(&id).filter(is_same) {
                Some(known) => Arc::clone(&known.erased),
                None => ErasedTopic::new(records_of(id, entries_of(&requests)), digest),
            };
            topics.insert(id, Topic { requests, erased });
        }

        // The directories come first. Otherwise, a write could add a copy after the task has removed the records.
        for opened in directories.opened() {
            opened.dir.set_erased(topics.iter().map(|(id, topic)| (*id, Arc::clone(&topic.erased))).collect());
        }
        self.topics.store(Arc::new(topics));
        self.changed.notify_one();
    }
}

/// Removes the bytes of the erasures and confirms them, until the broker stops.
pub(crate) fn start(node: &Arc<Node>, partitions: &Partitions, directories: &Arc<Directories>) {
    let directories = Arc::clone(directories);
    let tier = Arc::clone(&partitions.tier);
    let eraser = Eraser { node: Arc::clone(node), directories, tier, outcomes: BTreeMap::new() };
    node.scheduler.spawn("erasure", Phase::Broker, eraser.run(Arc::clone(&partitions.erasures)));
}

struct Eraser {
    node: Arc<Node>,
    directories: Arc<Directories>,
    tier: Arc<Tier>,
    /// The result of the last attempt, by erasure id.
    outcomes: BTreeMap<Uuid, Outcome>,
}

impl Eraser {
    async fn run(mut self, erasures: Arc<Erasures>) {
        let mut retry = RETRY;
        loop {
            let pause = retry.pause();
            let begin = Instant::now();
            let is_lasting = pause >= LASTING;
            let is_done = self.advance(&erasures, is_lasting).await;

            let rest = rest_after(begin.elapsed(), is_lasting);
            if !self.recheck(&erasures, Instant::now() + pause + rest).await {
                if is_done {
                    erasures.changed.notified().await;
                } else {
                    let _ = timeout(pause + rest, erasures.changed.notified()).await;
                }
            }

            if is_done {
                retry = RETRY;
            } else {
                retry.back_off();
            }
        }
    }

    /// Executes the erasures that wait for this broker or have met an obstacle. Returns whether none is left.
    async fn advance(&mut self, erasures: &Erasures, is_lasting: bool) -> bool {
        let topics = erasures.topics.load_full();
        let mut is_done = true;
        let known = BTreeSet::from_iter(topics.values().flat_map(Topic::ids));
        self.outcomes.retain(|id, _| known.contains(id));

        for topic in topics.values() {
            let is_due = |id| !self.is_removed(id) && (self.outcomes.contains_key(&id) || self.is_awaited(id));
            is_done &= self.remove(topic, topic.select(is_due)).await;
            is_done &= self.confirm(topic, is_lasting).await;
        }
        is_done
    }

    /// Uses a pause for the checks that a start repeats, because they delay no receipt.
    /// Returns whether it has checked any erasure.
    async fn recheck(&mut self, erasures: &Erasures, deadline: Instant) -> bool {
        let count = self.outcomes.len();
        for topic in erasures.topics.load_full().values() {
            self.remove(topic, topic.select(|id| !self.outcomes.contains_key(&id))).await;
            if self.outcomes.len() > count && Instant::now() >= deadline {
                break;
            }
        }
        self.outcomes.len() > count
    }

    fn is_awaited(&self, erasure_id: Uuid) -> bool {
        self.node.quorum.image().image.erasures.get(erasure_id).is_some_and(|erasure| erasure.awaits(self.node.id))
    }

    /// Executes some open erasures of a topic. Returns whether the online directories have none of their records.
    async fn remove(&mut self, topic: &Topic, open: Vec<Arc<ErasureRecord>>) -> bool {
        let are_all = open.len() == topic.ids().filter(|id| !self.is_removed(*id)).count();
        let hidden = are_all.then(|| Arc::clone(&topic.erased));
        if open.is_empty() {
            if let Some(hidden) = hidden {
                hidden.note_removed();
            }
            return true;
        }

        let directories = Arc::clone(&self.directories);
        let requests = open.clone();
        let outcomes = tasks::spawn_blocking(move || erase(&directories, &requests, hidden.as_deref()));
        self.outcomes.extend(outcomes.await.unwrap_or_default());
        open.iter().all(|request| self.is_removed(request.erasure_id))
    }

    fn is_removed(&self, erasure_id: Uuid) -> bool {
        matches!(self.outcomes.get(&erasure_id), Some(Outcome::Removed { .. }))
    }

    /// Returns whether the controller knows the outcomes.
    async fn confirm(&self, topic: &Topic, is_lasting: bool) -> bool {
        let offline = self.directories.all().iter().find(|directory| directory.online().is_none()).map(|directory| {
            let advice = "Repair or replace the disk, and restart the broker";
            Outcome::Blocked(format!("the log directory {} is offline. {advice}", directory.absolute_path().display()))
        });

        let mut groups = BTreeMap::<&Outcome, Vec<Uuid>>::new();
        let uploading = Outcome::Busy("an earlier upload to the tier is still running".to_owned());
        let mut is_final = true;
        for request in &topic.requests {
            let id = request.erasure_id;
            let is_awaited = self.is_awaited(request.erasure_id);
            let is_uploading = is_awaited && self.is_removed(id) && self.tier.can_copy(&self.node, request);
            is_final &= !is_uploading;
            let own = if is_uploading { Some(&uploading) } else { self.outcomes.get(&id) };
            let own = own.filter(|outcome| outcome.is_news(is_awaited, is_lasting));
            let outcome = if is_awaited { offline.as_ref().or(own) } else { own };
            if let Some(outcome) = outcome {
                groups.entry(outcome).or_default().push(id);
            }
        }

        for (outcome, ids) in groups {
            for ids in ids.chunks(ConfirmErasureRequest::ERASURES_AT_ONCE) {
                if self.node.confirm_erasure(self.confirmation(ids, outcome)).await.is_err() {
                    return false;
                }
            }
        }
        is_final
    }

    fn confirmation(&self, erasure_ids: &[Uuid], outcome: &Outcome) -> ConfirmErasureRequest {
        let erasure_ids = erasure_ids.to_vec();
        let node_id = self.node.id;
        let broker_epoch = self.node.epoch();
        let request = ConfirmErasureRequest { erasure_ids, node_id, broker_epoch, ..Default::default() };
        match outcome.clone() {
            Outcome::Removed { strays } => ConfirmErasureRequest { strays, ..request },
            Outcome::Busy(obstacle) | Outcome::Blocked(obstacle) => ConfirmErasureRequest { obstacle, ..request },
        }
    }
}

impl Outcome {
    fn of(place: impl Display, error: &ErasureError) -> Outcome {
        let obstacle = format!("{place}: {error}");
        if matches!(error, ErasureError::Busy) { Outcome::Busy(obstacle) } else { Outcome::Blocked(obstacle) }
    }

    /// A blocked check withdraws an earlier confirmation.
    /// Otherwise the erasure would expire, and expose the records of a restored directory.
    fn is_news(&self, is_awaited: bool, is_lasting: bool) -> bool {
        match self {
            Outcome::Removed { .. } => is_awaited,
            Outcome::Busy(_) => is_awaited && is_lasting,
            Outcome::Blocked(_) => is_lasting,
        }
    }
}

impl Topic {
    fn select(&self, is_wanted: impl Fn(Uuid) -> bool) -> Vec<Arc<ErasureRecord>> {
        self.requests.iter().filter(|request| is_wanted(request.erasure_id)).cloned().collect()
    }

    fn ids(&self) -> impl Iterator<Item = Uuid> {
        self.requests.iter().map(|request| request.erasure_id)
    }
}

/// Returns the addition to the pause after an attempt.
/// Long attempts that keep failing must leave the disk to the clients.
fn rest_after(attempt: Duration, is_lasting: bool) -> Duration {
    if is_lasting { attempt.min(REST_MAX) } else { Duration::ZERO }
}

fn entries_of(requests: &[Arc<ErasureRecord>]) -> impl Iterator<Item = &ErasureEntry> {
    requests.iter().flat_map(|request| &request.entries)
}

fn records_of<'a>(topic_id: Uuid, entries: impl Iterator<Item = &'a ErasureEntry>) -> BTreeMap<i32, ErasedRecords> {
    let partitions = ErasedRecords::by_partition(topic_id, entries).into_iter();
    partitions.map(|(partition, erased)| (partition, erased.with_wildcard(columns::key::json_wildcard))).collect()
}

/// Executes erasures of a topic together, so that it rewrites each segment once. Blocks on disk I/O. `hidden` is `None`
/// while reads must hide the records of further erasures.
fn erase(
    directories: &Directories,
    requests: &[Arc<ErasureRecord>],
    hidden: Option<&ErasedTopic>,
) -> Vec<(Uuid, Outcome)> {
    let topic = &requests[0].topic_name;
    let topic_id = requests[0].topic_id;
    let erased = records_of(topic_id, entries_of(requests));

    let obstacles =
        BTreeMap::from_iter(directories.online().flat_map(|it| erase_in_logs(&it.dir, topic, topic_id, &erased)));
    if obstacles.is_empty()
        && let Some(hidden) = hidden
    {
        hidden.note_removed();
    }

    // A stray can have the only copy of records whose offsets the log has reused.
    let of_strays = entries_of(requests).filter(|entry| entry.key_hash != ALL_KEYS);
    // A log can become a stray at any time, so the strays come later.
    let elsewhere = LazyCell::new(|| erase_outside_logs(directories, &requests[0], &records_of(topic_id, of_strays)));

    let outcome =
        |request: &ErasureRecord| match request.entries.iter().find_map(|it| obstacles.get_key_value(&it.partition)) {
            Some((partition, error)) => Outcome::of(format_args!("{topic}-{partition}"), error),
            None => Outcome::clone(&elsewhere),
        };
    requests.iter().map(|request| (request.erasure_id, outcome(request))).collect()
}

/// Continues after an obstacle, so that as few copies as possible remain.
fn erase_outside_logs(
    directories: &Directories,
    request: &ErasureRecord,
    erased: &BTreeMap<i32, ErasedRecords>,
) -> Outcome {
    let mut strays = Vec::new();
    let mut obstacle = None;
    for OpenDirectory { dir, .. } in directories.online() {
        let found = dir.erase_in_former_logs(&request.topic_name, request.topic_id, erased);
        match dir.wipe_journal().and(found) {
            Ok(found) => strays.extend(found.iter().map(|path| path.display().to_string())),
            Err(error) => obstacle = Some(Outcome::of(dir.path().display(), &error.into())),
        }
    }
    obstacle.unwrap_or(Outcome::Removed { strays })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_grows_with_an_attempt_but_does_not_repeat_a_stall() {
        let rewrite = Duration::from_secs(10);
        let stall = Duration::from_secs(1200);
        assert_eq!(rest_after(rewrite, false), Duration::ZERO);
        assert_eq!(rest_after(rewrite, true), rewrite);
        assert_eq!(rest_after(stall, true), REST_MAX);
    }
}

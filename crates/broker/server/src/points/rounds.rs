//! Sends the steps of the rounds, and stores their points.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use metadata::Image;
use protocol::PartitionId;
use protocol::messages::{
    TakePointRequest, TierPartitionId, TierPoint, TierPointPart, TierRoundQuestion, TierRoundReply, TierSchemas,
};
use store::StoreError;
use tier::backup::{BackupName, Subject, is_erased_since};
use tier::point::{self, Leadership, PATIENCE_MS};
use tier::schedule::scan_pause;
use tier::{Folder, seal};
use tokio::time::{Instant, sleep, timeout};

use super::{Findings, HOLD_MAX, Points, Step, answers, runs_rounds};
use crate::coordinators::groups::kept_offsets;
use crate::membership::quorum_read::confirm_metadata;
use crate::node::{LastSuccess, long_work};
use crate::partitions::tier::upload::backup;
use crate::schemas;

/// The pause after a failed round. The caretaker also looks for new partitions this often, or less often among
/// thousands.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_millis(PATIENCE_MS.unsigned_abs());
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// A reply can have all offsets of a broker.
const COLLECT_TIMEOUT: Duration = Duration::from_secs(10);
/// After this wait for the records, a round confirms the leaders again. A shutdown must not need its quorum that long.
const TRUST_MAX: Duration = LAST_TIME_MAX;
/// The pause between the further confirmations.
const CONFIRMATION_PAUSE: Duration = Duration::from_secs(1);
/// The time for the rounds of a shutdown, and the pause between them.
const LAST_TIME_MAX: Duration = Duration::from_secs(5);
const LAST_PAUSE_MS: u64 = 100;

/// Why a round has failed.
struct Obstacle {
    reason: String,
    partition: Option<PartitionId>,
    /// Whether a further round can succeed at once.
    is_brief: bool,
}

impl Obstacle {
    fn brief(reason: impl Into<String>) -> Obstacle {
        Obstacle { reason: reason.into(), partition: None, is_brief: true }
    }

    fn lasting(reason: impl Into<String>) -> Obstacle {
        Obstacle { is_brief: false, ..Obstacle::brief(reason) }
    }

    fn describe(&self, image: &Image) -> String {
        let named = self.partition.and_then(|id| Some((&image.topics.by_id(id.topic_id)?.name, id.partition)));
        match named {
            Some((topic, number)) => format!("{topic}-{number}: {}", self.reason),
            None => self.reason.clone(),
        }
    }
}

impl From<StoreError> for Obstacle {
    fn from(error: StoreError) -> Obstacle {
        Obstacle::lasting(error.to_string())
    }
}

/// Runs until the node stops. Without tiered topics, it has no timer.
pub(super) async fn run(points: &Arc<Points>, success: LastSuccess) {
    let node = &points.node;
    let interval = Duration::from_millis(node.config().tier.backup_interval_ms);
    let mut published = node.published.clone();
    while published.wait_for(|it| runs_rounds(&it.image, node.id)).await.is_ok() {
        Caretaker::new(points, interval).run(interval, &success).await;
    }
}

/// Stores a point for a shutdown. Returns why it has failed.
pub(crate) async fn take_last(points: &Arc<Points>) -> Result<(), String> {
    if !point::are_taken(&points.node.published().image) {
        return Ok(());
    }

    let begun = Instant::now();
    let attempts = async {
        let mut caretaker = Caretaker::new(points, Duration::ZERO);
        // The point of another broker is as good.
        while points.moment().is_none_or(|moment| moment < begun) {
            match caretaker.take_point().await {
                Ok(()) => break,
                Err(obstacle) if !obstacle.is_brief => return Err(obstacle.describe(&points.node.published().image)),
                Err(_) => {}
            }
            // Brokers that stop together must not collide again.
            let jitter_ms = points.node.host.random.next_u64() % LAST_PAUSE_MS;
            sleep(Duration::from_millis(LAST_PAUSE_MS + jitter_ms)).await;
        }
        Ok(())
    };
    timeout(LAST_TIME_MAX, attempts).await.unwrap_or_else(|_| Err("no round has succeeded in time".to_owned()))
}

/// A broker while it runs rounds.
struct Caretaker<'a> {
    points: &'a Arc<Points>,
    /// How long a round waits for a partition that it may omit.
    grace: Duration,
    /// The newest point in the store, and its key.
    newest: (String, TierPoint),
    /// It spares an idle cluster a request to the store.
    stored_schemas: schemas::backup::Confirmation,
    /// Its value in the last successful round.
    schemas_of_point: schemas::backup::Confirmation,
    /// The highest number of a round that any broker has reported.
    highest_number: i64,
    /// The start of the first round after the last successful one.
    trying_since: Option<Instant>,
}

impl<'a> Caretaker<'a> {
    fn new(points: &'a Arc<Points>, grace: Duration) -> Caretaker<'a> {
        Caretaker {
            points,
            grace,
            newest: Default::default(),
            stored_schemas: None,
            schemas_of_point: None,
            highest_number: 0,
            trying_since: None,
        }
    }

    /// Returns when this broker is no longer the caretaker.
    async fn run(mut self, interval: Duration, success: &LastSuccess) {
        let points = self.points;
        let node = &points.node;
        let partitions = || Vec::from_iter(point::leaders(&node.published().image).into_keys());
        let mut has_warned = false;
        while runs_rounds(&node.published().image, node.id) {
            let next = Instant::now() + interval;
            let read = partitions();
            let pause = scan_pause(RETRY_PAUSE, read.len());
            let Err(obstacle) = Box::pin(self.take_point()).await else {
                success.record();
                has_warned = false;
                // A new topic, or a first copy that has ended, must not wait for a whole interval.
                while Instant::now() < next && partitions() == read {
                    sleep(pause.min(next.saturating_duration_since(Instant::now()))).await;
                }
                continue;
            };

            self.note_failure(&obstacle);
            let reason = obstacle.describe(&node.published().image);
            tracing::debug!(reason, "a round for a restore point has failed");
            if !has_warned && self.trying_since.is_some_and(|since| since.elapsed() >= PATIENCE / 10) {
                has_warned = true;
                tracing::warn!(reason, "the restore point is late. `yeoul backup` shows its age");
            }
            // The last point is getting old, so many partitions may lengthen this pause only a little.
            let pause_max = RETRY_PAUSE.max(interval / 4).min(interval);
            sleep(pause.min(pause_max)).await;
        }
    }

    fn note_failure(&self, obstacle: &Obstacle) {
        let (key, newest) = &self.newest;
        let mut findings = self.points.findings.lock();
        findings.delaying = obstacle.partition;
        findings.stored_ms = (!key.is_empty()).then_some(newest.time_ms);
    }

    async fn take_point(&mut self) -> Result<(), Obstacle> {
        let points = self.points;
        let node = &points.node;
        let trying_since = *self.trying_since.get_or_insert_with(Instant::now);

        // No client waits for a round while the store fails.
        let folder = backup::checked_folder(node, &points.partitions.tier).await?;
        let folder = folder.ok_or_else(|| Obstacle::lasting("the backup has ended"))?;
        let stored_number = self.load_newest(&folder).await?;

        // The clock keeps the numbers rising if all brokers restart while a point is on its way to the store.
        let own_number = points.member.lock().highest_number;
        let highest_number = stored_number.max(own_number).max(self.highest_number);
        let number = highest_number.saturating_add(1).max(node.host.clock.now_ms());

        let mut round = Round::new(points, number, &self.newest.1, trying_since + PATIENCE);
        let invited = round.members.clone();
        let taken = self.complete(&mut round, &folder).await;
        let last_step = if taken.is_ok() { Step::Finish } else { Step::Abort };
        let asks = Vec::from_iter(invited.into_iter().map(|id| ask(points, id, number, last_step)));
        let replies = join_all(asks).await;

        self.highest_number = replies.iter().flatten().map(|it| it.highest_number).fold(number, i64::max);
        if taken.is_ok() {
            self.trying_since = None;
        }
        taken
    }

    /// Returns the highest number in the store. A stopping broker can have stored a point too.
    async fn load_newest(&mut self, folder: &Folder) -> Result<i64, StoreError> {
        let points = self.points;
        let node = &points.node;
        let name = backup::newest_first(node, folder, Subject::Point).await?.first().copied();
        if name.is_none_or(|name| folder.key(name) != self.newest.0) {
            let newest = backup::newest::<TierPoint>(node, folder, Subject::Point).await?;
            self.newest = newest.map(|(name, point)| (folder.key(name), point)).unwrap_or_default();
            // A new caretaker can know the age of this point already, and must not report it as complete.
            let omitted = point::first_omitted(&node.published().image, &self.newest.1);
            points.findings.lock().omitted = omitted;

            // The next point must replace a damaged one, also if it equals the one before that.
            if name.is_some_and(|name| folder.key(name) != self.newest.0) {
                self.newest.0.clear();
            }
        }
        Ok(name.map_or(0, |name| name.offset))
    }

    async fn complete(&mut self, round: &mut Round<'_>, folder: &Folder) -> Result<(), Obstacle> {
        let points = self.points;
        let node = &points.node;
        round.require(|_, it| it.broker.is_none(), Obstacle::lasting("the partition has no leader"))?;
        round.send(Step::Prepare).await?;
        let time_ms = node.host.clock.now_ms();
        // Each step awaits all members. So no broker reads before all hold, and none resumes before all have read.
        round.send(Step::Hold).await?;
        round.send(Step::Read).await?;
        round.send(Step::Release).await?;

        // A former leader can have answered, or a new partition can have records already.
        round.confirm().await?;
        let confirmed = node.quorum.image();
        round.omit_changed(&point::leaders(&confirmed.image))?;

        // The records wait only briefly for their schemas, and a restore could not decode them.
        let late_schemas = schemas::backup::late_partition(&points.schemas, &mut self.stored_schemas).await?;
        if late_schemas.is_some_and(|id| !round.may_omit(&id)) {
            return Err(Obstacle { partition: late_schemas, ..Obstacle::lasting("its backup is late") });
        }
        // The wait for the records can be long, so the schemas are read before it.
        let mut new_schemas = None;
        if self.schemas_of_point != self.stored_schemas {
            new_schemas = schemas::backup::changed_since_point(node, folder).await?;
        }
        // The backup after an erasure can keep its name, so no round waits for it. The next one looks again.
        let is_outdated = new_schemas.as_ref().is_some_and(|it| is_erased_since(&node.quorum.image().image, it));

        round.collect(self.grace).await?;

        let parts = std::mem::take(&mut round.parts);
        let (key, newest) = &self.newest;
        let mut point = long_work::run_blocking(|| point::assemble(&confirmed.image, parts, newest));
        point.stuck.extend(late_schemas.map(|id| TierPartitionId { topic_id: id.topic_id, partition: id.partition }));
        let omitted = point::first_omitted(&confirmed.image, &point);

        // The time alone is no reason to store a new point.
        let point = TierPoint { time_ms: newest.time_ms, ..point };
        if key.is_empty() || point != *newest || new_schemas.is_some() {
            node.await_published(confirmed.offset).await.map_err(|_| Obstacle::lasting("the broker is stopping"))?;
            self.store(folder, round.number, TierPoint { time_ms, ..point }, new_schemas).await?;
        }
        self.schemas_of_point = if is_outdated { None } else { self.stored_schemas.clone() };
        *points.findings.lock() = Findings { omitted, ..Default::default() };
        Ok(())
    }

    async fn store(
        &mut self,
        folder: &Folder,
        number: i64,
        point: TierPoint,
        new_schemas: Option<TierSchemas>,
    ) -> Result<(), StoreError> {
        let points = self.points;
        let node = &points.node;
        let tier = &points.partitions.tier;
        // The metadata comes first, because a restore takes the topics from there.
        backup::store_metadata(node, tier).await?;
        kept_offsets::store_start_offsets(node, &self.newest.1).await?;
        if let Some(schemas) = new_schemas {
            let name = BackupName { subject: Subject::PointSchemas, ..BackupName::of_point(number) };
            node.tier_store()?.put(&folder.key(name), long_work::run_blocking(|| seal(&schemas))).await?;
        }

        let key = folder.key(BackupName::of_point(number));
        let sealed = long_work::run_blocking(|| seal(&point));
        let stored = node.tier_store()?.put(&key, sealed).await;
        stored.inspect_err(|error| tier.report(node, folder, &error.clone().into()))?;
        self.newest = (key, point);
        backup::delete_old(node, tier, folder).await;
        Ok(())
    }
}

/// A round at its caretaker.
struct Round<'a> {
    points: &'a Arc<Points>,
    number: i64,
    leaders: BTreeMap<PartitionId, Leadership>,
    /// The partitions that the point may omit.
    optional: BTreeSet<PartitionId>,
    /// From this time on, a new round may omit any partition.
    overdue_at: Instant,
    /// The brokers that have executed each step so far.
    members: BTreeSet<i32>,
    parts: BTreeMap<PartitionId, TierPointPart>,
}

impl<'a> Round<'a> {
    fn new(points: &'a Arc<Points>, number: i64, newest: &TierPoint, overdue_at: Instant) -> Round<'a> {
        let leaders = point::leaders(&points.node.quorum.image().image);
        let optional = if Instant::now() >= overdue_at {
            leaders.keys().copied().collect()
        } else {
            newest.stuck.iter().map(|it| PartitionId::new(it.topic_id, it.partition)).collect()
        };
        let members = leaders.values().filter_map(|it| it.broker).chain([points.node.id]).collect();
        Round { points, number, leaders, optional, overdue_at, members, parts: BTreeMap::new() }
    }

    /// Fails if a partition is affected that has no answer yet, and that the point may not omit.
    fn require(
        &self,
        is_affected: impl Fn(&PartitionId, &Leadership) -> bool,
        obstacle: Obstacle,
    ) -> Result<(), Obstacle> {
        let is_needed = |id: &PartitionId| !self.parts.contains_key(id) && !self.optional.contains(id);
        match self.leaders.iter().find(|&(id, leadership)| is_needed(id) && is_affected(id, leadership)) {
            Some((id, _)) => Err(Obstacle { partition: Some(*id), ..obstacle }),
            None => Ok(()),
        }
    }

    /// Sends a step to all members. A broker that fails it leaves the round.
    async fn send(&mut self, step: Step) -> Result<Vec<TierRoundReply>, Obstacle> {
        let asked = Vec::from_iter(self.members.iter().copied());
        let asks = Vec::from_iter(asked.iter().map(|id| ask(self.points, *id, self.number, step)));
        let answers = join_all(asks).await;

        let mut replies = Vec::new();
        for (id, answer) in asked.into_iter().zip(answers) {
            let obstacle = match answer {
                Some(reply) if reply.obstacle.is_empty() => {
                    replies.push(reply);
                    continue;
                }
                // A point without this broker could displace the complete point of the other round.
                Some(_) if step == Step::Prepare => {
                    return Err(Obstacle::brief(format!("broker {id} is in another round")));
                }
                Some(reply) => Obstacle::brief(format!("on broker {id}, {}", reply.obstacle)),
                None if step == Step::Hold => Obstacle::brief(format!("broker {id} does not hold in time")),
                None => Obstacle::lasting(format!("broker {id} does not answer")),
            };
            self.members.remove(&id);
            self.require(|_, it| it.broker == Some(id), obstacle)?;
        }
        Ok(replies)
    }

    /// Returns when this broker's metadata has each change that was committed before the call.
    async fn confirm(&self) -> Result<(), Obstacle> {
        confirm_metadata(&self.points.node, &self.points.membership).await.map_err(|it| Obstacle::lasting(it.reason))
    }

    /// Ignores the answers for partitions that are deleted, or have another leader.
    /// Fails if the point needs a partition that is new, or has another leader.
    fn omit_changed(&mut self, current: &BTreeMap<PartitionId, Leadership>) -> Result<(), Obstacle> {
        let changed = point::keep_unchanged(&mut self.leaders, current);
        let Some(id) = changed.into_iter().find(|id| !self.may_omit(id)) else { return Ok(()) };
        Err(Obstacle { partition: Some(id), ..Obstacle::brief("it is new, or its leader has changed") })
    }

    /// Also decides for a partition that the round has not asked for, so that none can prevent all points.
    fn may_omit(&self, id: &PartitionId) -> bool {
        self.optional.contains(id) || Instant::now() >= self.overdue_at
    }

    /// Waits until the store has the records of all cuts. Waits only for `grace` if the point may omit the rest.
    async fn collect(&mut self, grace: Duration) -> Result<(), Obstacle> {
        let begun = Instant::now();
        let mut trusted_until = begun + TRUST_MAX;
        loop {
            let mut waiting = BTreeSet::new();
            for reply in self.send(Step::Collect).await? {
                waiting.extend(reply.waiting.iter().map(|it| PartitionId::new(it.topic_id, it.partition)));
                for part in reply.parts {
                    let id = PartitionId::new(part.cut.topic_id, part.cut.partition);
                    if self.leaders.get(&id).is_some_and(|it| it.epoch == part.leader_epoch) {
                        self.parts.insert(id, part);
                    }
                }
            }
            let lost = Obstacle::brief("its leader is not ready, or the log has changed before its upload");
            self.require(|id, _| !waiting.contains(id), lost)?;

            let is_late = begun.elapsed() >= grace;
            match self.require(|_, _| true, Obstacle::lasting("its records are not committed, or not in the store")) {
                Ok(()) if is_late || waiting.is_empty() => return Ok(()),
                Err(obstacle) if Instant::now() >= self.overdue_at => return Err(obstacle),
                Err(obstacle) if is_late => self.points.findings.lock().delaying = obstacle.partition,
                _ => {}
            }

            // A former leader that has not heard of its successor would wait for ever, and so would all later rounds.
            if Instant::now() >= trusted_until {
                trusted_until = Instant::now() + scan_pause(CONFIRMATION_PAUSE, self.leaders.len());
                self.confirm().await?;
                let current = point::leaders(&self.points.node.quorum.image().image);
                self.require(|id, it| current.get(id) != Some(it), Obstacle::brief("its leader has changed"))?;
            }
        }
    }
}

/// Returns `None` without an answer.
async fn ask(points: &Arc<Points>, node_id: i32, number: i64, step: Step) -> Option<TierRoundReply> {
    let time_limit = match step {
        Step::Hold => HOLD_MAX,
        Step::Collect => COLLECT_TIMEOUT,
        _ => STEP_TIMEOUT,
    };
    if node_id == points.node.id {
        // The read needs a thread, and a hanging disk can occupy all of them.
        return timeout(time_limit, answers::reply(points, node_id, number, step)).await.ok();
    }

    let question = TierRoundQuestion { number, step: step as i8 };
    let request = TakePointRequest { sender: points.node.proof(), question };
    Some(Box::pin(points.node.ask_node(node_id, &request, time_limit)).await.ok()?.reply)
}

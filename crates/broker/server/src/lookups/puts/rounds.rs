//! The leader's rounds. The rounds of a topic decide in turn, so each knows all earlier puts.
//!
//! 1. Take the waiting puts. A due expiry also starts a round.
//! 2. Confirm the metadata and the leadership.
//! 3. Wait until each record of the log is committed and stable, or belongs to an `uncommitted` round.
//!    Read the values, the ids and the due expiries (`reads`).
//! 4. Decide each expiry and each put, and append its records as one batch (`appends`). The next round can begin.
//! 5. Wait once for the flush and the commit, also of the earlier rounds. Then answer all puts, including the refusals.

use std::sync::Arc;
use std::time::Duration;

use host::threads::Mutex;
use lookup::put::{ExpiryPace, size_bytes};
use lookup::{Obstacle, View};
use metadata::PUT_VERSION;
use protocol::messages::ForwardedPut;
use protocol::{Uuid, ledger};
use replica::Replica;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::appends::Round;
use super::expiries::await_due;
use super::reads::{Questions, read, with_index};
use super::uncommitted::{Basis, Decided, Uncommitted};
use super::{Attempt, CHANGING, unknown_outcome};
use crate::lookups::pools::owner;
use crate::lookups::request::RETRY;
use crate::lookups::rounds::{WORK_TIMEOUT, led_partitions, view_of};
use crate::lookups::{IndexedTopic, Lookups, indexed, newest_metadata};
use crate::membership::quorum_read::confirm_metadata;
use crate::node::long_work::{self, LARGE_REQUEST_BYTES};
use crate::partitions::{JournalTurn, Partition};
use crate::security::shares::Lease;

const PUTS_MAX: usize = 128;
/// The rounds without an answer. With more of them, each would have fewer puts for its fixed costs.
const ROUNDS_MAX: u32 = 3;
/// The time after a failed round in which expiries start no other.
const EXPIRY_PAUSE: Duration = Duration::from_millis(250);
const OTHER_VIEW: &str = "the brokers have other metadata, so a leader may have changed";

/// A put that waits for a round. It has appended nothing.
pub(in crate::lookups) struct Waiter {
    put: ForwardedPut,
    /// Closed when the put's time is up.
    result: oneshot::Sender<Attempt>,
    _lease: Lease,
}

/// Gives a valid put to the next round of its topic, and waits for the outcome.
pub(super) async fn submit(lookups: &Arc<Lookups>, put: ForwardedPut, deadline: Instant) -> Attempt {
    let newest = newest_metadata(&lookups.node);
    let image = &newest.image;
    let known = image.topics.by_id(put.topic_id).filter(|it| image.configs.has_puts(&it.name)).ok_or(CHANGING)?;
    let lease = lookups.pools.puts.admit(owner(&lookups.node, &known.name).into()).ok_or("too many puts wait")?;
    let (result, received) = oneshot::channel();
    indexed(lookups, known).waiting_puts.send(Waiter { put, result, _lease: lease }).or(Err(CHANGING))?;

    // From here on, only the round can tell that it has appended nothing.
    match timeout_at(deadline, received).await {
        Ok(Ok(attempt)) => attempt,
        Ok(Err(_)) => Ok(unknown_outcome("the leader is stopping, or the topic is changing")),
        Err(_) => Ok(unknown_outcome("the leader has not committed it within 5 s")),
    }
}

/// Decides one round at a time. So each round starts after its puts have arrived.
pub(in crate::lookups) async fn run(
    lookups: &Arc<Lookups>,
    topic: &IndexedTopic,
    arrivals: mpsc::UnboundedReceiver<Waiter>,
) {
    let places = Semaphore::new(ROUNDS_MAX as usize);
    let pace = Mutex::default();
    let (appended, unanswered) = mpsc::unbounded_channel();
    let decider = Decider { lookups, topic, pace: &pace, waiters: Vec::new(), uncommitted: Uncommitted::default() };
    tokio::select! {
        biased;
        () = answer_in_order(topic, &pace, unanswered) => {}
        () = decider.run(arrivals, &places, appended) => {}
    }
}

/// A round whose answers wait for its commit.
struct AppendedRound<'a> {
    round: Round<'a>,
    attempts: Vec<(Waiter, Attempt)>,
    /// Whether it has appended nothing, and its refusals rest on earlier rounds that were not committed yet.
    shares_last_commit: bool,
    appended_at: Instant,
    _place: SemaphorePermit<'a>,
}

/// Steps 1 to 4.
struct Decider<'a> {
    lookups: &'a Arc<Lookups>,
    topic: &'a IndexedTopic,
    pace: &'a Mutex<ExpiryPace>,
    /// They have appended nothing: they join the next round, or get its error.
    waiters: Vec<Waiter>,
    uncommitted: Uncommitted,
}

/// When the next round can begin.
enum NextRound {
    AtOnce,
    /// Only the index knows the expiries and the ids, and it has only committed records.
    AfterCommits,
}

impl<'a> Decider<'a> {
    async fn run(
        mut self,
        mut arrivals: mpsc::UnboundedReceiver<Waiter>,
        places: &'a Semaphore,
        appended: mpsc::UnboundedSender<AppendedRound<'a>>,
    ) {
        let mut paused_until = None;
        while let Ok(place) = places.acquire().await {
            if self.waiters.is_empty() {
                tokio::select! {
                    biased;
                    count = arrivals.recv_many(&mut self.waiters, PUTS_MAX) => if count == 0 { return },
                    // An idle topic must not keep the values of its rounds.
                    () = await_answers(places, Some(&place)), if !self.uncommitted.is_empty() => {
                        self.uncommitted.clear();
                        continue;
                    }
                    () = await_due(self.lookups, self.topic, paused_until) => {}
                }
            }
            self.waiters.retain(|waiter| !waiter.result.is_closed());

            let outcome = Box::pin(self.decide(place, &appended)).await;
            paused_until = outcome.is_err().then(|| Instant::now() + EXPIRY_PAUSE);
            if let Err(obstacle) = &outcome {
                for waiter in self.waiters.drain(..) {
                    let _ = waiter.result.send(Err(obstacle.clone()));
                }
            }
            if let Err(_) | Ok(NextRound::AfterCommits) = outcome {
                await_answers(places, None).await;
                self.uncommitted.clear();
            }
        }
    }

    /// Passes the puts that it decides to `appended`.
    async fn decide(
        &mut self,
        place: SemaphorePermit<'a>,
        appended: &mpsc::UnboundedSender<AppendedRound<'a>>,
    ) -> Result<NextRound, Obstacle> {
        // A former leader would refuse by outdated values, and no failed commit would reveal that.
        let (lookups, topic_id) = (self.lookups, self.topic.id);
        confirm_metadata(&lookups.node, &lookups.membership).await?;
        let erasures = lookups.partitions.erasures.digest(topic_id);
        let Leadership { partition, view, has_ledger } = leadership(lookups, topic_id)?;
        // The sender can know an erasure that this broker does not hide yet.
        for waiter in self.waiters.extract_if(.., |it| it.put.view[..] != view.digest) {
            let _ = waiter.result.send(Err(OTHER_VIEW.into()));
        }

        let basis = Basis::of(partition, erasures);
        let preparation = timeout(WORK_TIMEOUT, self.prepare(&basis, has_ledger)).await;
        let (mut round, bytes, turn) = preparation.or(Err("the disk or a follower does not answer in time"))??;
        if round.readings.needs_commits {
            return Ok(NextRound::AfterCommits);
        }

        // No wait may come between these checks and the appends.
        check_unchanged(lookups, &basis)?;
        self.waiters.retain(|waiter| !waiter.result.is_closed());
        let first_offset = round.end_offset;
        let has_expiries = !round.readings.expiries.is_empty() || !round.readings.stuck_expiries.is_empty();
        let puts = self.waiters.iter().map(|waiter| &waiter.put);
        let execute = || (round.run_expiries(), round.execute_first(puts));
        let (expired, attempts) =
            if bytes > LARGE_REQUEST_BYTES { long_work::run_blocking(execute) } else { execute() };
        let attempts = Vec::from_iter(self.waiters.drain(..attempts.len()).zip(attempts));
        drop(turn);

        let appended_at = Instant::now();
        let has_appends = round.end_offset > first_offset;
        let shares_last_commit = !has_appends && !self.uncommitted.is_empty();
        if has_appends {
            let ids = attempts.iter().filter_map(|(waiter, _)| waiter.put.id.clone()).collect();
            let values = std::mem::take(&mut round.readings.values);
            let timestamp = round.readings.time.timestamp;
            self.uncommitted.push(Decided { basis, appended_at, end_offset: round.end_offset, timestamp, values, ids });
        }
        let _ = appended.send(AppendedRound { round, attempts, shares_last_commit, appended_at, _place: place });

        expired.map_err(|error| error.to_string())?;
        Ok(if has_expiries || !self.waiters.is_empty() { NextRound::AfterCommits } else { NextRound::AtOnce })
    }

    /// Does all waits that precede the appends. It changes no log, so a timeout can drop it.
    /// Also returns the size of all writes.
    async fn prepare(
        &mut self,
        basis: &Basis,
        has_ledger: bool,
    ) -> Result<(Round<'a>, usize, Option<JournalTurn>), Obstacle> {
        let lookups = self.lookups;
        let partition = Arc::clone(&basis.partition);
        let pass = lookups.node.pass_hold().await;
        // The end comes first. The values are then at least as new, and with any later record the appends fail.
        let end_offset = match self.uncommitted.end_offset(basis, Instant::now()) {
            Some(end_offset) => end_offset,
            None => await_stable_end(&partition).await?,
        };

        let puts = || self.waiters.iter().map(|waiter| &waiter.put);
        let keys = Vec::from_iter(puts().map(|put| Vec::from_iter(put.writes.iter().map(|write| write.key.clone()))));
        let questions = Questions {
            uncommitted_values: self.uncommitted.values(keys.iter().flatten()),
            uncommitted_timestamp: self.uncommitted.timestamp(),
            keys,
            // A put whose id has no answer waits for the next round.
            ids: puts().filter_map(|put| put.id.clone()).filter(|id| !self.uncommitted.has_id(id)).collect(),
            expiry_count_max: self.pace.lock().expiries_per_round(self.waiters.len()),
        };
        let readings = with_index(lookups, self.topic, &partition, |index, source| read(questions, index, source));
        let readings = readings.await?;

        let all_writes = puts().map(|put| &put.writes).chain(readings.expiries.iter().map(|expiry| &expiry.writes));
        let bytes = all_writes.map(|writes| size_bytes(writes)).sum();
        let turn = if partition.log_dir.journal().is_busy() { partition.await_turn(bytes).await } else { None };
        Ok((Round { lookups, pass, partition, has_ledger, readings, end_offset, appends: Vec::new() }, bytes, turn))
    }
}

/// Waits until all rounds have their answers, which frees each place but the caller's.
async fn await_answers(places: &Semaphore, own_place: Option<&SemaphorePermit<'_>>) {
    let others = if own_place.is_some() { ROUNDS_MAX - 1 } else { ROUNDS_MAX };
    drop(places.acquire_many(others).await);
}

/// Fails unless a round may still append what it decides on its readings.
fn check_unchanged(lookups: &Lookups, basis: &Basis) -> Result<(), Obstacle> {
    let partition = &basis.partition;
    partition.check(Replica::check_produce).or(Err("its leader or its in-sync replicas are changing"))?;
    if lookups.partitions.tier.last_upload.has_closed(partition) {
        return Err("its leader is stopping".into());
    }
    // An expiry that an erasure has just cancelled would write the erased key again.
    if lookups.partitions.erasures.digest(partition.log.id().topic_id) != basis.erasures {
        return Err("an erasure has begun".into());
    }
    if basis.is_truncated() {
        return Err("its log has lost uncommitted records".into());
    }
    Ok(())
}

/// Step 5. A refusal waits too, because it can rest on an earlier put of its round or of an uncommitted one.
/// The commit of a record covers all earlier ones.
async fn answer_in_order(
    topic: &IndexedTopic,
    pace: &Mutex<ExpiryPace>,
    mut rounds: mpsc::UnboundedReceiver<AppendedRound<'_>>,
) {
    let mut commit = Ok(());
    while let Some(AppendedRound { mut round, attempts, shares_last_commit, appended_at, _place }) = rounds.recv().await
    {
        let stuck_expiries = std::mem::take(&mut round.readings.stuck_expiries);
        let lookups = round.lookups;
        if !shares_last_commit {
            commit = round.commit(appended_at).await;
            pace.lock().note_commit(appended_at.elapsed());
        }

        for (waiter, attempt) in attempts {
            let attempt = match (attempt, commit) {
                (Ok(_), Err(error)) => Ok(unknown_outcome(&format!("its commit has ended with {}", error.name()))),
                (attempt, _) => attempt,
            };
            let _ = waiter.result.send(attempt);
        }
        if !stuck_expiries.is_empty() {
            topic.indexes.lock().await.postpone_expiries(&stuck_expiries, lookups.node.host.clock.now_ms());
        }
    }
}

/// What the newest metadata says about a topic with puts that this broker leads.
pub(super) struct Leadership {
    pub(super) partition: Arc<Partition>,
    view: View,
    has_ledger: bool,
}

/// Fails unless this broker leads the topic, and has all acknowledged records. So no expiry runs during a restore.
pub(super) fn leadership(lookups: &Lookups, topic_id: Uuid) -> Result<Leadership, Obstacle> {
    let newest = newest_metadata(&lookups.node);
    let image = &newest.image;
    // A new process can have older metadata than the previous one, which may have led.
    lookups.membership.incarnation.registration(image).ok_or("the metadata is still loading")?;
    let known = image.topics.by_id(topic_id).filter(|it| image.configs.has_puts(&it.name)).ok_or(CHANGING)?;

    let view = view_of(lookups, &image.cluster, known)?;
    let partition = led_partitions(lookups, known)?.pop().ok_or("its leader has changed")?;
    Ok(Leadership { partition, view, has_ledger: image.features.level(PUT_VERSION) >= ledger::LEVEL })
}

/// Returns the end of the log when the index can read up to it.
/// An earlier leader, a failed commit or a marker can have left a tail.
async fn await_stable_end(partition: &Partition) -> Result<i64, Obstacle> {
    let mut retry = RETRY;
    loop {
        let end_offset = partition.log.log_end_offset();
        if partition.log.last_stable_offset() >= end_offset {
            return Ok(end_offset);
        }

        partition.check_still_leads().or(Err("its leader is changing"))?;
        retry.wait().await;
        retry.back_off();
    }
}

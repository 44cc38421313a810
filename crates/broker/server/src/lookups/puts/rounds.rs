//! The leader's rounds. One runs at a time for each topic, so it knows each earlier put.
//!
//! 1. Take the waiting puts. A due expiry also starts a round.
//! 2. Confirm the metadata and the leadership.
//! 3. Wait until the log's end is committed and stable, and read the values, the ids and the due expiries (`reads`).
//! 4. Decide each expiry and each put, and append its records as one batch (`appends`).
//! 5. Wait once for the flush and the commit. Then answer all puts, including the refusals.

use std::sync::Arc;
use std::time::Duration;

use lookup::put::{ExpiryPace, size_bytes};
use lookup::{Obstacle, View};
use metadata::PUT_VERSION;
use protocol::messages::ForwardedPut;
use protocol::{Uuid, ledger};
use replica::Replica;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::appends::Round;
use super::expiries::await_due;
use super::reads::{Questions, read, with_index};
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

/// Runs one round at a time. So each round starts after its puts have arrived.
pub(in crate::lookups) async fn run(
    lookups: &Arc<Lookups>,
    topic: &IndexedTopic,
    mut arrivals: mpsc::UnboundedReceiver<Waiter>,
) {
    let mut waiters: Vec<Waiter> = Vec::new();
    let mut paused_until = None;
    let mut pace = ExpiryPace::default();
    loop {
        if waiters.is_empty() {
            tokio::select! {
                biased;
                count = arrivals.recv_many(&mut waiters, PUTS_MAX) => if count == 0 { return },
                () = await_due(lookups, topic, paused_until) => {}
            }
        }
        waiters.retain(|waiter| !waiter.result.is_closed());

        paused_until = None;
        if let Err(obstacle) = Box::pin(run_round(lookups, topic, &mut waiters, &mut pace)).await {
            paused_until = Some(Instant::now() + EXPIRY_PAUSE);
            for waiter in waiters.drain(..) {
                let _ = waiter.result.send(Err(obstacle.clone()));
            }
        }
    }
}

/// Removes the puts that it answers. The others have appended nothing: they join the next round, or get its error.
async fn run_round(
    lookups: &Arc<Lookups>,
    topic: &IndexedTopic,
    waiters: &mut Vec<Waiter>,
    pace: &mut ExpiryPace,
) -> Result<(), Obstacle> {
    // A former leader would refuse by outdated values, and no failed commit would reveal that.
    confirm_metadata(&lookups.node, &lookups.membership).await?;
    let erasures = lookups.partitions.erasures.digest(topic.id);
    let leadership = leadership(lookups, topic.id)?;
    // The sender can know an erasure that this broker does not hide yet.
    for waiter in waiters.extract_if(.., |it| it.put.view[..] != leadership.view.digest) {
        let _ = waiter.result.send(Err(OTHER_VIEW.into()));
    }

    let preparation = timeout(WORK_TIMEOUT, prepare(lookups, topic, leadership, waiters, pace)).await;
    let (mut round, bytes, turn) = preparation.or(Err("the disk or a follower does not answer in time"))??;

    // No wait may come between these checks and the appends.
    round.partition.check(Replica::check_produce).or(Err("its leader or its in-sync replicas are changing"))?;
    if lookups.partitions.tier.last_upload.has_closed(&round.partition) {
        return Err("its leader is stopping".into());
    }
    // An expiry that an erasure has just cancelled would write the erased key again.
    if lookups.partitions.erasures.digest(topic.id) != erasures {
        return Err("an erasure has begun".into());
    }
    waiters.retain(|waiter| !waiter.result.is_closed());
    let mut execute = || (round.run_expiries(), round.execute_first(waiters.iter().map(|waiter| &waiter.put)));
    let (expired, attempts) = if bytes > LARGE_REQUEST_BYTES { long_work::run_blocking(execute) } else { execute() };
    let decided = Vec::from_iter(waiters.drain(..attempts.len()).zip(attempts));
    drop(turn);

    // A refusal waits too, because it can rest on an earlier put of this round.
    let stuck_expiries = std::mem::take(&mut round.readings.stuck_expiries);
    let commit_began = Instant::now();
    let commit = round.commit().await;
    pace.note_commit(commit_began.elapsed());
    for (waiter, attempt) in decided {
        let attempt = match (attempt, commit) {
            (Ok(_), Err(error)) => Ok(unknown_outcome(&format!("its commit has ended with {}", error.name()))),
            (attempt, _) => attempt,
        };
        let _ = waiter.result.send(attempt);
    }

    if !stuck_expiries.is_empty() {
        topic.indexes.lock().await.postpone_expiries(&stuck_expiries, lookups.node.host.clock.now_ms());
    }
    expired.map_err(|error| error.to_string().into())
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

/// Does all waits that precede the appends. It changes no log, so a timeout can drop it.
/// Also returns the size of all writes.
async fn prepare<'a>(
    lookups: &'a Arc<Lookups>,
    topic: &IndexedTopic,
    Leadership { partition, has_ledger, .. }: Leadership,
    waiters: &[Waiter],
    pace: &ExpiryPace,
) -> Result<(Round<'a>, usize, Option<JournalTurn>), Obstacle> {
    let pass = lookups.node.pass_hold().await;
    // The end comes first. The values are then at least as new, and with any later record the appends fail.
    let end_offset = await_stable_end(&partition).await?;

    let puts = || waiters.iter().map(|waiter| &waiter.put);
    let questions = Questions {
        keys: puts().map(|put| put.writes.iter().map(|write| write.key.clone()).collect()).collect(),
        ids: puts().filter_map(|put| put.id.clone()).collect(),
        expiry_count_max: pace.expiries_per_round(waiters.len()),
    };
    let readings = with_index(lookups, topic, &partition, |index, source| read(questions, index, source)).await?;

    let all_writes = puts().map(|put| &put.writes).chain(readings.expiries.iter().map(|expiry| &expiry.writes));
    let bytes = all_writes.map(|writes| size_bytes(writes)).sum();
    let turn = if partition.log_dir.journal().is_busy() { partition.await_turn(bytes).await } else { None };
    Ok((Round { lookups, pass, partition, has_ledger, readings, end_offset, appends: Vec::new() }, bytes, turn))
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

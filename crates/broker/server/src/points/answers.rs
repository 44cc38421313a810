//! Executes the steps of a round on a broker.

use std::sync::Arc;
use std::time::Duration;

use coordinator::GroupCoordinatorState;
use coordinator::share_state::ShareCoordinatorState;
use coordinator::transactions::{Phase, TransactionCoordinatorState};
use metadata::Image;
use protocol::messages::{
    TakePointRequest, TakePointResponse, TierGroup, TierPartitionId, TierPendingOffset, TierPointPart, TierRoundReply,
};
use protocol::{ErrorCode, PartitionId};
use tier::point::{self, CutState};
use tokio::time::{Instant, sleep};

use super::{HOLD_MAX, Points, Step};
use crate::coordinators::groups::{backup, lost_offsets};
use crate::coordinators::share::kept_starts;
use crate::coordinators::shell::{CoordinatorState, TopicCoordinators};
use crate::node::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use crate::node::long_work;
use crate::partitions::tier::upload::points::LedCut;

/// The round of another broker may replace a round that has sent no step for this time.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// DeleteRecords waits this long for the tail backups of a round.
const DELETION_WAIT_MAX: Duration = Duration::from_secs(5);
/// The longest wait of a single Collect.
const COLLECT_WAIT_MAX: Duration = Duration::from_secs(1);
/// The pause between two checks of the waiting cuts, for each [`CUTS_PER_CHECK_INTERVAL`] of them.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
const CUTS_PER_CHECK_INTERVAL: usize = 200;

const BUSY: &str = "another round has precedence";
const EXPIRED: &str = "the hold has expired before its release";

/// What a broker knows as a member of the rounds.
#[derive(Default)]
pub(super) struct Member {
    /// The numbers rise, so a point with a higher number is from a later moment.
    pub(super) highest_number: i64,
    /// The round with that number, until it ends.
    round: Option<JoinedRound>,
    /// The start of the last round whose point is in the store.
    pub(super) moment: Option<Instant>,
    pub(super) last_hold: Option<Duration>,
}

struct JoinedRound {
    caretaker: i32,
    begun: Instant,
    last_step: Instant,
    /// The start of the hold, until its end.
    held_since: Option<Instant>,
    /// The partitions to read.
    unread: Vec<PartitionId>,
    /// The cuts whose records the store lacks, with the state of their coordinators.
    waiting: Vec<(LedCut, Snapshot)>,
    /// The cuts that the caretaker has received.
    collected: Vec<LedCut>,
}

/// The state of a partition's coordinator during the hold. It is empty for other partitions.
#[derive(Default)]
struct Snapshot(Option<Box<dyn FnOnce() -> TierPointPart + Send>>);

impl Snapshot {
    /// Takes time in proportion to the state, so it must come after the hold.
    fn into_part(self) -> TierPointPart {
        self.0.map(long_work::run_blocking).unwrap_or_default()
    }
}

impl Member {
    /// Fails if another round has replaced this one.
    fn round(&mut self, number: i64) -> Result<&mut JoinedRound, &'static str> {
        if number != self.highest_number {
            return Err(BUSY);
        }
        let round = self.round.as_mut().ok_or(BUSY)?;
        round.last_step = Instant::now();
        Ok(round)
    }

    /// Ends the hold. Returns whether it has lasted until now.
    fn resume(&mut self, points: &Points) -> bool {
        let has_lasted = points.node.hold.open();
        if let Some(since) = self.round.as_mut().and_then(|round| round.held_since.take()) {
            let hold = since.elapsed().min(HOLD_MAX);
            self.last_hold = Some(hold);
            tracing::debug!(hold_us = hold.as_micros() as u64, has_lasted, "the hold for a restore point has ended");
        }
        has_lasted
    }

    fn leave(&mut self, points: &Points) -> Option<JoinedRound> {
        self.resume(points);
        points.partitions.tier.rounds.deletions.open();
        self.round.take()
    }
}

/// Answers the question of another broker.
pub(crate) async fn answer(points: &Arc<Points>, request: TakePointRequest) -> Result<TakePointResponse, ErrorCode> {
    let TakePointRequest { sender, question } = request;
    let step = Step::from_code(question.step).ok_or(ErrorCode::UnsupportedVersion)?;
    Ok(TakePointResponse { error_code: 0, reply: reply(points, sender.node_id, question.number, step).await })
}

pub(super) async fn reply(points: &Arc<Points>, caretaker: i32, number: i64, step: Step) -> TierRoundReply {
    let mut reply = TierRoundReply::default();
    let executed = match step {
        Step::Prepare => prepare(points, caretaker, number),
        Step::Hold => hold(points, number),
        Step::Read => read(points, number).await,
        Step::Release => release(points, number),
        Step::Collect => collect(points, number, &mut reply).await,
        Step::Finish | Step::Abort => finish(points, number, step),
    };
    let highest_number = points.member.lock().highest_number;
    TierRoundReply { obstacle: executed.err().unwrap_or_default().to_owned(), highest_number, ..reply }
}

fn prepare(points: &Points, caretaker: i32, number: i64) -> Result<(), &'static str> {
    let leaders = point::leaders(&points.node.published().image);
    let unread = leaders.into_iter().filter(|(_, it)| it.broker == Some(points.node.id)).map(|(id, _)| id).collect();

    // Brokers that stop together would otherwise keep replacing each other's rounds.
    let is_running = |it: &JoinedRound| it.caretaker != caretaker && it.last_step.elapsed() < SILENCE_MAX;
    let mut member = points.member.lock();
    if number <= member.highest_number || member.round.as_ref().is_some_and(is_running) {
        return Err(BUSY);
    }

    member.leave(points);
    member.highest_number = number;
    member.round = Some(JoinedRound {
        caretaker,
        begun: Instant::now(),
        last_step: Instant::now(),
        held_since: None,
        unread,
        waiting: Vec::new(),
        collected: Vec::new(),
    });
    Ok(())
}

fn hold(points: &Points, number: i64) -> Result<(), &'static str> {
    let mut member = points.member.lock();
    member.round(number)?.held_since = Some(Instant::now());
    points.node.hold.close_for(HOLD_MAX);
    Ok(())
}

async fn read(points: &Arc<Points>, number: i64) -> Result<(), &'static str> {
    let unread = std::mem::take(&mut points.member.lock().round(number)?.unread);
    let shared = Arc::clone(points);
    let cuts = tasks::spawn_blocking(move || {
        let committed = shared.node.quorum.image();
        Vec::from_iter(unread.into_iter().filter_map(|id| read_partition(&shared, &committed.image, id)))
    });
    let cuts = cuts.await.unwrap_or_default();

    points.member.lock().round(number)?.waiting = cuts;
    Ok(())
}

/// All brokers have read by now. After an earlier release, this broker's answer to a running request could have an
/// effect on a broker that has not read yet.
fn release(points: &Points, number: i64) -> Result<(), &'static str> {
    let mut member = points.member.lock();
    member.round(number)?;

    // This must precede the end of the hold, in which a deletion can wait.
    points.partitions.tier.rounds.deletions.close_for(DELETION_WAIT_MAX);
    if member.resume(points) { Ok(()) } else { Err(EXPIRED) }
}

/// Returns `None` while the log or its coordinator is not ready.
fn read_partition(
    points: &Points,
    image: &Image,
    PartitionId { topic_id, partition: number }: PartitionId,
) -> Option<(LedCut, Snapshot)> {
    let led = points.partitions.served.get(topic_id, number)?;
    let coordinators = &points.coordinators;
    let state = match &*led.log.id().topic {
        CONSUMER_OFFSETS if lost_offsets::may_be_missing(&points.partitions.tier, &led) => return None,
        CONSUMER_OFFSETS => snapshot(&coordinators.groups, number, offsets)?,
        TRANSACTION_STATE => snapshot(&coordinators.transactions, number, commits)?,
        SHARE_GROUP_STATE => snapshot(&coordinators.share_states, number, start_offsets)?,
        _ => Snapshot::default(),
    };

    // The end comes after the state, so that the commit of the log up to there confirms that state.
    Some((LedCut::read(image, &led), state))
}

fn snapshot<S: CoordinatorState>(
    coordinators: &TopicCoordinators<S>,
    number: i32,
    convert: fn(&S) -> TierPointPart,
) -> Option<Snapshot> {
    // A partition without a coordinator yields the default, which must not pass for an empty partition.
    if !coordinators.partitions_led().contains(&number) {
        return None;
    }
    coordinators.peek(number, |state, _| {
        let state = state.clone();
        Snapshot(Some(Box::new(move || convert(&state))))
    })
}

fn offsets(state: &GroupCoordinatorState) -> TierPointPart {
    let groups = state.committed_offsets().map(|(group_id, offsets)| TierGroup {
        group_id: group_id.to_owned(),
        offsets: offsets.iter().map(backup::copy).collect(),
    });

    let mut pending_offsets = Vec::new();
    state.visit_pending_offsets(|group_id, producer_id, offset| {
        let offset = backup::copy(offset);
        pending_offsets.push(TierPendingOffset { group_id: group_id.to_owned(), producer_id, offset });
    });
    TierPointPart { groups: groups.collect(), pending_offsets, ..Default::default() }
}

fn commits(state: &TransactionCoordinatorState) -> TierPointPart {
    let committing = state.transactions().values().filter(|it| it.phase == Phase::PrepareCommit);
    TierPointPart { committing_producers: committing.map(|it| it.producer.id).collect(), ..Default::default() }
}

fn start_offsets(state: &ShareCoordinatorState) -> TierPointPart {
    TierPointPart { share_groups: kept_starts::start_offsets(state).collect(), ..Default::default() }
}

/// Adds each part to one reply only. A cut that is lost appears in none.
async fn collect(points: &Points, number: i64, reply: &mut TierRoundReply) -> Result<(), &'static str> {
    points.partitions.tier.rounds.offsets_due.send_replace(number);
    let begun = Instant::now();
    loop {
        collect_stored_cuts(points, number, reply)?;
        if reply.waiting.is_empty() || begun.elapsed() >= COLLECT_WAIT_MAX {
            return Ok(());
        }
        // In a first backup, thousands of cuts wait for minutes.
        let intervals = reply.waiting.len().div_ceil(CUTS_PER_CHECK_INTERVAL) as u32;
        sleep((CHECK_INTERVAL * intervals).min(COLLECT_WAIT_MAX)).await;
    }
}

fn collect_stored_cuts(points: &Points, number: i64, reply: &mut TierRoundReply) -> Result<(), &'static str> {
    let tier = &points.partitions.tier;
    let committed = points.node.quorum.image();
    let mut member = points.member.lock();
    let round = member.round(number)?;

    for (mut led, snapshot) in std::mem::take(&mut round.waiting) {
        let leader_epoch = led.leader_epoch;
        match led.advance(&committed.image, &points.partitions.served, tier) {
            CutState::Waiting => round.waiting.push((led, snapshot)),
            CutState::Lost => {}
            CutState::Skipped => {
                reply.parts.push(TierPointPart { leader_epoch, cut: led.cut, is_skipped: true, ..snapshot.into_part() })
            }
            CutState::Stored => {
                reply.parts.push(TierPointPart { leader_epoch, cut: led.cut.clone(), ..snapshot.into_part() });
                round.collected.push(led);
            }
        }
    }

    let id = |led: &LedCut| TierPartitionId { topic_id: led.cut.topic_id, partition: led.cut.partition };
    reply.waiting = round.waiting.iter().map(|(led, _)| id(led)).collect();
    if reply.waiting.is_empty() {
        tier.rounds.deletions.open();
    }
    Ok(())
}

fn finish(points: &Points, number: i64, step: Step) -> Result<(), &'static str> {
    let tier = &points.partitions.tier;
    tier.rounds.offsets_due.send_replace(number);

    let mut member = points.member.lock();
    member.round(number)?;
    let Some(round) = member.leave(points) else { return Ok(()) };
    if step != Step::Finish {
        return Ok(());
    }

    member.moment = Some(round.begun);
    let uptime_ms = points.node.host.clock.uptime_ms();
    for led in &round.collected {
        led.note_stored(tier, uptime_ms);
    }
    Ok(())
}

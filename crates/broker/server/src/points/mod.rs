//! Layer 11: restore [points](tier::point): the state of the whole cluster at one moment.
//!
//! # A round
//!
//! In each backup interval, the caretaker of the store sends these steps to the leaders. Each step awaits all answers.
//! A stopping broker runs a round too.
//!
//! 1. **Prepare.** Finds a silent broker before any client waits, and opens the connections.
//! 2. **Hold.** A broker starts no request except fetches, and pauses its markers.
//! 3. **Read.** It reads its coordinators and the ends of its logs.
//! 4. **Release.** It resumes, and reports whether its hold has lasted. The caretaker then confirms the leaders.
//! 5. **Collect.** A broker returns each partition when the store has its records. The caretaker repeats this step.
//! 6. **Finish.** The caretaker has stored the point, or has given up.
//!
//! `rounds` sends the steps, and `answers` executes them.
//! `partitions::tier::upload::points` has the part of the leaders.

mod answers;
mod rounds;

use std::sync::Arc;
use std::time::Duration;

use diagnostics::PointStatus;
use host::threads::Mutex;
use metadata::Image;
use protocol::PartitionId;
use tier::point;
use tokio::time::Instant;

pub(crate) use answers::answer;
pub(crate) use rounds::take_last;

use crate::coordinators::Coordinators;
use crate::membership::Membership;
use crate::node::{Node, Phase};
use crate::partitions::Partitions;
use crate::schemas::Schemas;

/// A broker resumes by itself after this time. The round then fails.
const HOLD_MAX: Duration = Duration::from_millis(100);

/// The state of the rounds on a broker.
pub(crate) struct Points {
    node: Arc<Node>,
    membership: Arc<Membership>,
    partitions: Arc<Partitions>,
    coordinators: Arc<Coordinators>,
    schemas: Arc<Schemas>,
    member: Mutex<answers::Member>,
    /// What the rounds of this broker have found.
    findings: Mutex<Findings>,
}

#[derive(Clone, Copy, Default)]
struct Findings {
    /// A partition that the newest point omits.
    omitted: Option<PartitionId>,
    /// A partition that delays the next point.
    delaying: Option<PartitionId>,
    /// The time in the newest point, while the rounds fail. A restarted broker has no other source for its age.
    stored_ms: Option<i64>,
}

/// The steps of a round, with their numbers in a `TierRoundQuestion`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Prepare = 0,
    Hold = 1,
    Read = 2,
    Release = 3,
    Collect = 4,
    /// Finishes a round whose point is in the store.
    Finish = 5,
    /// Finishes a round that has failed.
    Abort = 6,
}

impl Step {
    fn from_code(code: i8) -> Option<Step> {
        let all = [Step::Prepare, Step::Hold, Step::Read, Step::Release, Step::Collect, Step::Finish, Step::Abort];
        all.into_iter().find(|step| *step as i8 == code)
    }
}

impl Points {
    pub(crate) fn new(
        node: &Arc<Node>,
        membership: &Arc<Membership>,
        partitions: &Arc<Partitions>,
        coordinators: &Arc<Coordinators>,
        schemas: &Arc<Schemas>,
    ) -> Points {
        Points {
            node: Arc::clone(node),
            membership: Arc::clone(membership),
            partitions: Arc::clone(partitions),
            coordinators: Arc::clone(coordinators),
            schemas: Arc::clone(schemas),
            member: Mutex::default(),
            findings: Mutex::default(),
        }
    }

    /// Returns how long the last hold has delayed this broker's requests.
    pub(crate) fn last_hold(&self) -> Option<Duration> {
        self.member.lock().last_hold
    }

    /// The newest point has each write that was acknowledged before this time.
    fn moment(&self) -> Option<Instant> {
        self.member.lock().moment
    }
}

/// Starts the job, which ends with the last upload of a shutdown.
pub(crate) fn start(points: &Arc<Points>) {
    let shared = Arc::clone(points);
    points.node.scheduler.periodic("restore-points", Phase::Broker, |success| async move {
        tokio::select! {
            biased;
            () = shared.partitions.tier.last_upload.begun() => {}
            () = rounds::run(&shared, success) => {}
        }
    });
}

/// Returns `None` unless this broker runs the rounds.
pub(crate) fn status(points: &Points) -> Option<PointStatus> {
    let published = points.node.published();
    let image = &published.image;
    if !runs_rounds(image, points.node.id) {
        return None;
    }

    let Findings { omitted, delaying, stored_ms } = *points.findings.lock();
    let name = |id: PartitionId| Some((image.topics.by_id(id.topic_id)?.name.to_string(), id.partition));
    let measured_ms = points.moment().map(|moment| moment.elapsed().as_millis() as i64);
    let estimated_ms = stored_ms.map(|ms| points.node.host.clock.now_ms().saturating_sub(ms)).filter(|ms| *ms >= 0);
    let interval_ms = points.node.config().tier.backup_interval_ms.cast_signed();
    Some(PointStatus {
        age_ms: measured_ms.or(estimated_ms),
        is_late: measured_ms.map(|age_ms| point::is_late(age_ms, interval_ms)),
        is_partial: omitted.is_some(),
        delayed_by: delaying.or(omitted).and_then(name),
    })
}

fn runs_rounds(image: &Image, node_id: i32) -> bool {
    point::are_taken(image) && image.cluster.tier_caretaker() == Some(node_id)
}

//! Takes a node out of the cluster's work while it runs but cannot work: a disk hangs, or the broker reaches no other
//! node.

use std::sync::Arc;
use std::time::Duration;

use config::keys::broker::BROKER_SESSION_TIMEOUT_MS;
use controller::DiskHealth;
use futures::FutureExt;
use futures::future::join3;
use tasks::Blocking;
use tokio::time::{sleep, timeout};

use super::{Membership, voters};
use crate::log_dirs::directories::Directories;
use crate::network::Bounds;
use crate::node::{LastSuccess, Node, Phase};

const INTERVAL: Duration = Duration::from_millis(500);
/// The time in which the probes of the other controllers can show that they have ended.
const EVIDENCE_WAIT: Duration = Duration::from_secs(1);
/// With pings, a broker is out of contact when the fetches of its followers are this late.
const FETCH_DELAY_MAX: Duration = Duration::from_secs(1);
/// After this time, an attempt to catch up tries a new connection.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// The time in which a resumed node handles the messages that have waited in its sockets.
const BACKLOG_MS: i64 = 500;

/// Watches the disks and the links until the node stops.
pub(crate) fn start(node: &Arc<Node>, membership: &Arc<Membership>, directories: &Arc<Directories>, bounds: Bounds) {
    let work = |success| watch(Arc::clone(node), Arc::clone(membership), Arc::clone(directories), bounds, success);
    node.scheduler.periodic("health-check", Phase::Membership, work);
}

async fn watch(
    node: Arc<Node>,
    membership: Arc<Membership>,
    directories: Arc<Directories>,
    bounds: Bounds,
    success: LastSuccess,
) {
    let session_ms = session_ms(&node);
    let disks = watch_disks(&node, &membership, &directories, &bounds, session_ms, success);
    join3(disks, watch_links(&node, &bounds, session_ms), catch_up_after_absences(&node)).await;
}

fn session_ms(node: &Node) -> i64 {
    node.config().values().long(BROKER_SESSION_TIMEOUT_MS)
}

async fn watch_disks(
    node: &Node,
    membership: &Membership,
    directories: &Arc<Directories>,
    bounds: &Bounds,
    session_ms: i64,
    success: LastSuccess,
) {
    let mut disks = DiskHealth::new(session_ms);
    let mut probe = Probe::default();
    let health = &node.health;
    loop {
        health.pause.tick(node.host.clock.uptime_ms(), INTERVAL);
        sleep(INTERVAL).await;
        let uptime_ms = node.host.clock.uptime_ms();
        let mut longest_ms = if disks.hangs() { probe.pending_ms(uptime_ms, directories, membership) } else { 0 };
        for opened in directories.opened() {
            // A failed directory is offline, and its partitions have moved.
            let stall = opened.dir.failure().map_or_else(|| opened.dir.watch_writes(), |_| Duration::ZERO);
            let stall_ms = i64::try_from(stall.as_millis()).unwrap_or(i64::MAX);
            longest_ms = longest_ms.max(stall_ms);
            if opened.id == directories.metadata().id {
                health.has_hanging_metadata.set(disks.is_hanging(stall_ms));
            }
        }

        disks.observe(uptime_ms, longest_ms);
        if health.has_hanging_metadata.get() {
            node.quorum.resign();
        }
        if health.has_hanging_disk.set(disks.hangs()) {
            report_disks(disks.hangs());
            membership.directories_changed.notify_one();
        }

        bounds.refuse_clients(disks.hangs() && health.is_fenced.get());
        success.record();
    }
}

fn report_disks(hangs: bool) {
    if hangs {
        tracing::error!(
            "a disk has finished no write for broker.session.timeout.ms, so this node gives up its partitions, unless it is the last \
             broker. It returns by itself when the disk works again. Check the disk and the kernel's log"
        );
    } else {
        tracing::info!("the disks work again, and this node returns to its partitions");
    }
}

/// A small durable write to each log directory.
#[derive(Default)]
struct Probe {
    running: Option<Blocking<()>>,
    started_ms: i64,
}

impl Probe {
    /// Returns for how long the last probe has been waiting. Starts the next one if it has ended.
    fn pending_ms(&mut self, uptime_ms: i64, directories: &Arc<Directories>, membership: &Membership) -> i64 {
        if self.running.as_mut().is_none_or(|write| write.now_or_never().is_some()) {
            let directories = Arc::clone(directories);
            let id = membership.incarnation.id;
            // Any result shows that the disk answers. The directory handles errors when it writes records.
            let write = move || {
                for opened in directories.online() {
                    _ = opened.dir.store_incarnation(id);
                }
            };
            self.running = Some(tasks::spawn_blocking(write));
            self.started_ms = uptime_ms;
        }
        uptime_ms - self.started_ms
    }
}

/// An isolated broker still accepts connections for the partitions that no other broker can lead.
async fn watch_links(node: &Node, bounds: &Bounds, session_ms: i64) {
    let clock = &node.host.clock;
    let health = &node.health;
    let mut closed_ms = i64::MIN;
    loop {
        sleep(INTERVAL).await;
        // Without a majority of the controllers, no partition gets another leader.
        let has_doubt = lacks_contact(node) || absent_until_ms(node).is_some();
        let has_ended = has_doubt && timeout(EVIDENCE_WAIT, voters::majority_ended(node)).await.is_ok();
        health.quorum_ended.set(if has_ended { clock.uptime_ms() } else { 0 });

        let is_cut_off = has_doubt && !has_ended && is_silent(node);
        if is_cut_off {
            health.cut_off.set(clock.uptime_ms());
        }
        let is_isolated = is_cut_off && has_successor(node);
        if health.is_isolated.set(is_isolated) && is_isolated {
            tracing::error!(
                "neither a controller nor a follower has answered in time, so this broker rejects reads and writes of \
                 partitions that can have another leader. Check the network of this machine"
            );
        }
        if is_isolated && closed_ms <= clock.uptime_ms() - session_ms {
            closed_ms = clock.uptime_ms();
            bounds.close_clients();
        }
    }
}

/// Contact does not end an absence: a message can be older than the pause, and the metadata can arrive later.
async fn catch_up_after_absences(node: &Node) {
    loop {
        sleep(INTERVAL).await;
        let Some(absent_ms) = absent_until_ms(node) else { continue };
        // A replaced controller would confirm its own metadata.
        if node.is_active_controller() && node.health.contact_ms() < absent_ms + BACKLOG_MS {
            continue;
        }
        let asked_ms = node.host.clock.uptime_ms();
        if node.catches_up(CATCH_UP_TIMEOUT).await {
            node.health.caught_up.set(asked_ms);
        }
    }
}

/// The only voter misses no change.
fn absent_until_ms(node: &Node) -> Option<i64> {
    let until_ms = node.health.absent_until_ms(node.host.clock.uptime_ms())?;
    if node.quorum.is_only_voter() { None } else { Some(until_ms) }
}

fn is_silent(node: &Node) -> bool {
    let due_ms = node.host.clock.uptime_ms() - silence_max_ms(node, session_ms(node));
    (1..=due_ms).contains(&node.health.contact_ms())
}

/// Whether a running controller could have fenced this broker by now.
fn lacks_contact(node: &Node) -> bool {
    let due_ms = node.host.clock.uptime_ms() - session_ms(node);
    is_silent(node) || (1..=due_ms).contains(&node.health.heartbeat.get())
}

/// Whether the cluster may have continued without this broker.
/// Unlike [`refuses_reads`], it does not wait for the probes.
pub(crate) fn may_be_outdated(node: &Node) -> bool {
    let others_may_decide = node.health.quorum_ended.get() == 0 && !node.quorum.is_only_voter();
    absent_until_ms(node).is_some() || (others_may_decide && lacks_contact(node))
}

/// Whether clients must read elsewhere, because this broker is isolated, or has not caught up after an isolation or a
/// pause.
pub(crate) fn refuses_reads(node: &Node) -> bool {
    let Some(absent_ms) = absent_until_ms(node) else { return false };
    let is_survivor = node.health.quorum_ended.get() > absent_ms;
    // Brokers that reach each other also work while the controllers are silent.
    let has_lasting_contact = node.health.contact_ms() > absent_ms + session_ms(node);
    !is_survivor && !has_lasting_contact
}

/// Whether the other nodes can replace this broker before its session ends.
pub(super) fn is_replaced_early(node: &Node) -> bool {
    node.health.has_pings.get() && !node.quorum.is_only_voter()
}

/// A replaced leader loses the records that it still accepts with `acks=1`, so it must give up about as early as the
/// others replace it.
fn silence_max_ms(node: &Node, session_ms: i64) -> i64 {
    let early = node.config().replication.fetch_wait_max + FETCH_DELAY_MAX;
    if is_replaced_early(node) { session_ms.min(early.as_millis() as i64) } else { session_ms }
}

/// Whether another broker could lead one of this broker's partitions.
/// Otherwise clients gain nothing from a closed connection.
fn has_successor(node: &Node) -> bool {
    let committed = node.quorum.image();
    let mut own = committed.image.topics.indexed(metadata::Index::Broker(node.id));
    own.any(|(_, _, known)| {
        let mut assigned = committed.image.cluster.replicas_and_witness(known);
        known.leader == node.id && assigned.any(|id| id != node.id && known.has_committed_records(id))
    })
}

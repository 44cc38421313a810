//! Finds a silent node long before its session ends.
//! `docs/internals/decisions/metadata.md#failure-detection` has the reasons.
//!
//! 1. In each round, each node sends a ping to the active controller.
//! 2. The controller suspects a broker without pings, and names it in the responses to that broker's peers.
//! 3. The peers probe the suspect. Their pings say whether they miss it.
//! 4. The broker is silent if the controller and all its peers miss it.
//!
//! Brokers also probe a controller that does not respond, so its successor has the evidence at once. The rules count
//! rounds and not time. A pause of this node therefore counts as one round, however long it lasts.

use std::collections::{BTreeMap, BTreeSet};

use config::BrokerConfig;
use config::keys::broker::{
    BROKER_SESSION_TIMEOUT_MS, CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS, CONTROLLER_QUORUM_FETCH_TIMEOUT_MS,
};
use metadata::{Image, Index};

/// The shortest time between two calls of [`FailureDetector::next_round`].
pub const PING_INTERVAL_MS: u64 = 250;
/// A node that takes part registers this feature. Its level stays 0.
/// A ping that other versions cannot read needs another name here, or they would count its sender as silent.
const FEATURE: &str = "yeoul.pings";
/// The rounds without a response after which a broker probes the controller's node.
const UNANSWERED_ROUNDS: u32 = 2;
/// The rounds without a ping after which the controller suspects a broker.
const SUSPECT_ROUNDS: u32 = 3;
/// The rounds without a successful probe after which a peer misses a suspect.
const PROBE_ROUNDS: u32 = 5;
/// The rounds without a message after which a node misses the controller, or the controller misses a broker.
const SILENT_ROUNDS: u32 = 7;
/// If the quorum has no new leader after these rounds, it returns to its own timeouts.
const ELECTION_ROUNDS_MAX: u32 = 16;
/// With more suspects, the controller's own network is the likely cause, unless they are in one of two zones.
/// The limit also keeps the number of probes linear.
const SUSPECTS_MAX: usize = 3;
/// The brokers of a larger zone wait for the end of their sessions.
const PROBES_MAX: usize = 32;

/// Returns the feature for the registrations of this node, with its levels.
/// `None` if the operator has chosen a session timeout.
pub fn ping_feature(config: &BrokerConfig) -> Option<(&'static str, i16, i16)> {
    (!config.values().is_set(BROKER_SESSION_TIMEOUT_MS)).then_some((FEATURE, 0, 1))
}

/// Whether the cluster has several brokers and a third node, and all its nodes have registered the
/// [feature](ping_feature).
pub fn uses_pings(image: &Image) -> bool {
    let cluster = &image.cluster;
    // Neither of two machines can replace the other early, so neither must count as isolated early.
    let has_third_node = cluster.brokers_and_witness().nth(2).is_some()
        || cluster.controllers().any(|it| cluster.broker(it.controller_id).is_none());
    cluster.brokers().nth(1).is_some()
        && has_third_node
        && image.features.metadata_version().has_controller_registrations()
        && cluster.nodes_without(FEATURE).next().is_none()
}

/// What one node knows about the silence of other nodes. All keys are node ids.
#[derive(Clone, Debug, Default)]
pub struct FailureDetector {
    node_id: i32,
    /// The last known leader of the quorum.
    controller: Option<i32>,
    /// The rounds since the last message. The controller counts them for all unfenced brokers, and other nodes for the
    /// controller.
    quiet_rounds: BTreeMap<i32, u32>,
    /// On the controller: the peers of each suspect.
    suspects: BTreeMap<i32, BTreeSet<i32>>,
    /// On the controller: each suspect with each peer that misses it.
    reports: BTreeSet<(i32, i32)>,
    /// The rounds in which this node has probed a suspect without success.
    probes: BTreeMap<i32, u32>,
}

impl FailureDetector {
    /// Starts without a controller.
    pub fn new(node_id: i32) -> FailureDetector {
        FailureDetector { node_id, ..FailureDetector::default() }
    }

    /// Notes a new leader of the quorum. If it is this node, the silence of its predecessor still counts.
    pub fn follow(&mut self, image: &Image, leader_id: i32) {
        let predecessor = self.controller.replace(leader_id);
        self.quiet_rounds.retain(|id, _| leader_id == self.node_id && Some(*id) == predecessor);
        self.suspects.clear();
        self.reports.clear();
        self.review(image);
    }

    /// Counts a round.
    pub fn next_round(&mut self, image: &Image) {
        let counts = self.quiet_rounds.values_mut().chain(self.probes.values_mut());
        for rounds in counts {
            *rounds = rounds.saturating_add(1);
        }
        self.review(image);
    }

    fn review(&mut self, image: &Image) {
        let Some(controller) = self.controller else { return };
        if controller == self.node_id {
            return self.choose_suspects(image);
        }

        let is_unanswered = *self.quiet_rounds.entry(controller).or_default() >= UNANSWERED_ROUNDS;
        if is_unanswered && is_unfenced(image, controller) && is_unfenced(image, self.node_id) {
            self.probes.entry(controller).or_default();
        }
    }

    fn choose_suspects(&mut self, image: &Image) {
        let others = || unfenced(image).filter(|id| *id != self.node_id);
        self.quiet_rounds = others().map(|id| (id, self.quiet_rounds(id))).collect();

        let quiet = Vec::from_iter(others().filter(|id| self.quiet_rounds(*id) >= SUSPECT_ROUNDS));
        // The brokers of a lost zone cannot report each other, so the other zone decides.
        let is_zone_lost = image.cluster.share_zone(quiet.iter().copied()) && image.cluster.has_two_zones();
        let lost: &[i32] = if is_zone_lost { &quiet } else { &[] };
        let suspects: &[i32] = if quiet.len() <= SUSPECTS_MAX { &quiet } else { lost };
        self.suspects = suspects.iter().map(|id| (*id, peers(image, *id, self.node_id, lost))).collect();
        self.reports.retain(|(suspect, peer)| self.suspects.contains_key(suspect) && !quiet.contains(peer));

        // The controller can be a peer too, and then probes like the others.
        self.probe(&self.suspects_for(self.node_id));
        self.note_report(self.node_id, &self.missed());
    }

    /// Notes a heartbeat of a broker, or any response of the controller.
    pub fn heard(&mut self, node_id: i32) {
        self.quiet_rounds.entry(node_id).and_modify(|rounds| *rounds = 0);
    }

    /// Handles a ping with the brokers that its sender misses.
    /// Returns the brokers to probe, or `None` unless this node is the controller.
    pub fn received(&mut self, sender: i32, missed: &[i32]) -> Option<Vec<i32>> {
        if self.controller != Some(self.node_id) {
            return None;
        }

        self.heard(sender);
        self.note_report(sender, missed);
        Some(self.suspects_for(sender))
    }

    fn note_report(&mut self, peer: i32, missed: &[i32]) {
        for suspect in self.suspects_for(peer) {
            if missed.contains(&suspect) {
                self.reports.insert((suspect, peer));
            } else {
                self.reports.remove(&(suspect, peer));
            }
        }
    }

    fn suspects_for(&self, peer: i32) -> Vec<i32> {
        self.suspects.iter().filter(|(_, peers)| peers.contains(&peer)).map(|(id, _)| *id).collect()
    }

    /// Notes the suspects in the controller's response, and ends all other probes.
    pub fn probe(&mut self, suspects: &[i32]) {
        let rounds = |id| self.probes.get(id).copied().unwrap_or(0);
        self.probes = suspects.iter().take(PROBES_MAX).map(|id| (*id, rounds(id))).collect();
    }

    /// The brokers to which the shell opens a connection in each round.
    pub fn probed(&self) -> Vec<i32> {
        self.probes.keys().copied().collect()
    }

    /// Notes that a broker has answered a probe.
    pub fn reached(&mut self, broker_id: i32) {
        self.probes.entry(broker_id).and_modify(|rounds| *rounds = 0);
    }

    /// The content of this node's next ping.
    pub fn missed(&self) -> Vec<i32> {
        self.probes.iter().filter(|(_, rounds)| **rounds >= PROBE_ROUNDS).map(|(id, _)| *id).collect()
    }

    /// The unfenced brokers that this controller and all their peers miss.
    pub fn silent_brokers(&self, image: &Image) -> Vec<i32> {
        let is_silent = |(id, peers): &(&i32, &BTreeSet<i32>)| {
            self.quiet_rounds(**id) >= SILENT_ROUNDS
                && peers.iter().any(|peer| *peer != self.node_id)
                && peers.iter().all(|peer| self.reports.contains(&(**id, *peer)))
        };
        self.suspects.iter().filter(is_silent).map(|(id, _)| *id).filter(|id| is_unfenced(image, *id)).collect()
    }

    /// The leader for which the quorum must not wait. `None` if the operator has chosen timeouts for the quorum.
    pub fn silent_controller(&self, config: &BrokerConfig) -> Option<i32> {
        let timeouts = [CONTROLLER_QUORUM_FETCH_TIMEOUT_MS, CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS];
        if timeouts.into_iter().any(|key| config.values().is_set(key)) {
            return None;
        }

        self.controller.filter(|id| (SILENT_ROUNDS..=ELECTION_ROUNDS_MAX).contains(&self.quiet_rounds(*id)))
    }

    fn quiet_rounds(&self, node_id: i32) -> u32 {
        self.quiet_rounds.get(&node_id).copied().unwrap_or(0)
    }
}

/// The brokers that share an ISR with a suspect. If that is only the controller's node, one cut link would look like
/// silence, so a third broker or a witness joins. The brokers of a `lost` zone are no peers.
fn peers(image: &Image, suspect: i32, controller: i32, lost: &[i32]) -> BTreeSet<i32> {
    let can_report = |id: &i32| *id != suspect && !lost.contains(id);
    let partitions = image.topics.indexed(Index::Broker(suspect)).filter(|(.., it)| it.isr.contains(&suspect));
    let mut peers = BTreeSet::new();
    peers.extend(partitions.flat_map(|(.., it)| it.isr.iter().copied()).filter(can_report));
    if peers.iter().eq([&controller]) {
        peers.extend(unfenced(image).find(|id| *id != controller && can_report(id)));
    }
    peers
}

fn unfenced(image: &Image) -> impl Iterator<Item = i32> {
    image.cluster.brokers_and_witness().filter(|broker| !broker.fenced).map(|broker| broker.broker_id)
}

fn is_unfenced(image: &Image, id: i32) -> bool {
    image.cluster.broker(id).is_some_and(|broker| !broker.fenced)
}

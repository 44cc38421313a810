//! The roles and settings of the nodes.

use std::ops::RangeInclusive;

use config::{BrokerConfig, Properties};
use host::sim::SeededRandom;
use protocol::Uuid;
use quorum::{Endpoint, InitialVoter, VoterSet};

use super::features::{Feature, Features};
use super::node::ip;
use crate::world;

pub const BROKER_PORT: u16 = 9092;
const CONTROLLER_PORT: u16 = 9093;
/// A quorum needs this number of voters to survive the loss of a disk.
const VOTERS_MIN: i32 = 3;
/// The node ids of the controllers and of the brokers.
const ROLES: [(RangeInclusive<i32>, RangeInclusive<i32>); 6] =
    [(1..=3, 1..=3), (1..=3, 1..=3), (1..=3, 1..=4), (1..=1, 2..=4), (1..=3, 3..=5), (1..=5, 1..=5)];
const SETTINGS: &[(&str, &str)] = &[
    ("controller.listener.names", "CONTROLLER"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector"),
    // Short times, so that a fault of a few seconds exceeds them.
    ("group.min.session.timeout.ms", "1000"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "500"),
    ("group.consumer.min.session.timeout.ms", "2000"),
    ("group.consumer.session.timeout.ms", "2000"),
    ("group.share.min.heartbeat.interval.ms", "500"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("group.share.min.session.timeout.ms", "2000"),
    ("group.share.session.timeout.ms", "2000"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.record.lock.duration.ms", "1000"),
    ("leader.imbalance.check.interval.seconds", "3"),
    ("replica.lag.time.max.ms", "1200"),
    ("yeoul.replica.slow.ms", "100"),
    ("replica.fetch.backoff.ms", "200"),
    ("replica.high.watermark.checkpoint.interval.ms", "2000"),
    ("replica.socket.timeout.ms", "3000"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
    // Frequent retries would take most of the time of a simulation.
    ("controller.quorum.retry.backoff.ms", "100"),
    // A node that falls behind a snapshot of the metadata must fetch it.
    ("metadata.max.retention.bytes", "1"),
];
const SHORT_TIMEOUTS: &[(&str, &str)] = &[
    ("broker.heartbeat.interval.ms", "500"),
    ("broker.session.timeout.ms", "2000"),
    ("controller.quorum.election.timeout.ms", "500"),
    ("controller.quorum.fetch.timeout.ms", "1200"),
];

/// The changes that an operator makes during the faults.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    pub moves_replicas: bool,
    pub changes_voters: bool,
    /// Whether records can have a single copy: with one replica, after a canceled move, or with few voters.
    /// Such a run loses no disk.
    pub reduces_redundancy: bool,
    /// The broker that starts later. With logged voters, it is also a controller.
    pub joining: Option<i32>,
    /// The broker that the operator drains and removes.
    pub leaving: Option<i32>,
}

#[derive(Clone, Debug)]
pub struct Layout {
    /// The initial voters.
    pub controllers: RangeInclusive<i32>,
    pub brokers: RangeInclusive<i32>,
    /// One of the initial voters.
    pub witness: Option<i32>,
    /// A witness without a vote. Its id follows those of the brokers.
    second_witness: Option<i32>,
    /// Whether the even and the odd brokers each share a zone. The witnesses have a third.
    pub has_zones: bool,
    /// The replication factor of new topics.
    replicas: usize,
    /// Whether the voters are in the metadata log (KIP-853) and not in the settings.
    has_logged_voters: bool,
    snapshot_bytes: u64,
    /// Whether sessions and elections have their default timeouts, so that the nodes exchange pings.
    pub has_default_timeouts: bool,
    pub changes: Changes,
    pub features: Features,
}

impl Layout {
    pub fn new(random: &SeededRandom, has_witness: bool, has_zones: bool) -> Layout {
        let (controllers, brokers) = ROLES[random.below(ROLES.len() as u64) as usize].clone();
        let features = Features::new(random);
        let has_logged_voters = random.below(2) == 0;
        // The check of unclean elections reads the whole metadata log.
        let has_snapshots = !features.has(Feature::UncleanElections) && random.below(5) < 2;
        let snapshot_bytes = if has_snapshots { 1_000 } else { 1 << 20 };
        let roles = if has_zones {
            let zones = Layout::with_zones(4 + 2 * random.below(2) as i32, 2 + random.below(2) as usize);
            if has_logged_voters { zones.with_second_witness() } else { zones }
        } else if has_witness {
            Layout::with_witness()
        } else {
            Layout::of(controllers, brokers)
        };
        let layout = Layout { has_logged_voters, snapshot_bytes, features, ..roles };
        if random.below(3) == 0 { layout } else { layout.with_changes(random) }
    }

    /// Returns a layout with voters in the settings, and without changes or features.
    pub fn of(controllers: RangeInclusive<i32>, brokers: RangeInclusive<i32>) -> Layout {
        let (changes, features) = Default::default();
        Layout {
            controllers,
            brokers,
            witness: None,
            second_witness: None,
            has_zones: false,
            replicas: 3,
            has_logged_voters: false,
            snapshot_bytes: 1 << 20,
            has_default_timeouts: false,
            changes,
            features,
        }
    }

    pub fn with_witness() -> Layout {
        Layout { witness: Some(1), replicas: 2, ..Layout::of(1..=3, 2..=3) }
    }

    pub fn with_zones(brokers: i32, replicas: usize) -> Layout {
        Layout { has_zones: true, brokers: 2..=brokers + 1, replicas, ..Layout::with_witness() }
    }

    pub fn with_second_witness(self) -> Layout {
        Layout { second_witness: Some(self.brokers.end() + 1), has_logged_voters: true, ..self }
    }

    pub fn is_witness(&self, id: i32) -> bool {
        [self.witness, self.second_witness].contains(&Some(id))
    }

    pub fn rack(&self, id: i32) -> String {
        match self.has_zones {
            true if self.is_witness(id) => "witnesses".to_owned(),
            true => format!("zone-{}", id % 2),
            false => format!("rack-{id}"),
        }
    }

    /// Returns the nodes in the rack of this node.
    pub fn zone_of(&self, id: i32) -> Vec<i32> {
        self.ids().filter(|other| self.rack(*other) == self.rack(id)).collect()
    }

    /// Returns the replication factor of new topics.
    pub fn replicas(&self) -> usize {
        self.replicas
    }

    fn with_changes(mut self, random: &SeededRandom) -> Layout {
        let (first, mut last) = self.brokers.clone().into_inner();
        let joining = if self.has_zones {
            // The zones are equal only after the last broker has joined.
            last -= 1;
            Some(last + 1)
        } else {
            (last < 5 && random.below(2) == 0).then_some(last + 1)
        };
        let changes_voters = self.has_logged_voters;
        let reduces_redundancy = random.below(2) == 0;
        self.changes = Changes { moves_replicas: true, changes_voters, reduces_redundancy, joining, leaving: None };
        self.brokers = first..=joining.unwrap_or(last);
        let id = last - random.below(2) as i32;
        let can_leave =
            self.brokers.clone().count() > self.replicas() && (!self.is_controller(id) || self.is_removable_voter(id));
        self.changes.leaving = can_leave.then_some(id);
        self
    }

    pub fn staying_brokers(&self) -> impl Iterator<Item = i32> {
        self.brokers.clone().filter(|id| self.changes.leaving != Some(*id))
    }

    pub fn staying_controllers(&self) -> impl Iterator<Item = i32> {
        self.ids().filter(|id| self.is_controller(*id) && self.changes.leaving != Some(*id))
    }

    pub fn is_controller(&self, id: i32) -> bool {
        self.controllers.contains(&id) || self.has_logged_voters && self.changes.joining == Some(id)
    }

    pub fn is_removable_voter(&self, id: i32) -> bool {
        self.changes.changes_voters && (self.changes.reduces_redundancy || id > VOTERS_MIN)
    }

    pub fn ids(&self) -> RangeInclusive<i32> {
        1..=self.second_witness.unwrap_or(*self.brokers.end())
    }

    /// Whether the cluster survives the loss of this node's disk.
    pub fn is_replaceable(&self, id: i32) -> bool {
        let has_spare_voter = *self.controllers.end() >= VOTERS_MIN;
        !self.changes.reduces_redundancy && (!self.is_controller(id) || has_spare_voter)
    }

    /// Returns the voters for formatting a node. Without `is_initial`, a logged voter gets a new identity.
    pub fn voters(&self, id: i32, is_initial: bool) -> VoterSet {
        let voter = |id| InitialVoter { id, directory_id: Uuid([id as u8; 16]), endpoint: controller_endpoint(id) };
        match (self.has_logged_voters, is_initial && self.controllers.contains(&id)) {
            (false, _) => VoterSet::Static,
            (true, false) => VoterSet::NoInitialControllers,
            (true, true) => VoterSet::Initial(self.controllers.clone().map(voter).collect()),
        }
    }

    pub fn config(&self, id: i32, settings: &[(&str, &str)]) -> BrokerConfig {
        let timeouts = if self.has_default_timeouts { &[] } else { SHORT_TIMEOUTS };
        let mut properties =
            Properties::from_iter([&world::SETTINGS, SETTINGS, timeouts, &self.features.settings, settings].concat());
        let broker = self.brokers.contains(&id).then_some(("broker", "PLAINTEXT", BROKER_PORT));
        let controller =
            (self.is_controller(id) || self.is_witness(id)).then_some(("controller", "CONTROLLER", CONTROLLER_PORT));
        let witness = self.is_witness(id).then_some(("witness", "PLAINTEXT", BROKER_PORT));
        let roles = || broker.or(witness).into_iter().chain(controller);
        for topic in ["default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            properties.set(format!("{topic}.replication.factor"), self.replicas().to_string());
        }
        properties.set(
            "log.dirs",
            if broker.is_some() { self.features.directories().join(",") } else { world::DATA.to_owned() },
        );
        properties.set("node.id", id.to_string());
        properties.set("broker.rack", self.rack(id));
        properties.set("process.roles", list(roles().map(|(role, ..)| role.to_owned())));
        properties.set("listeners", list(roles().map(|(_, name, port)| format!("{name}://{}:{port}", ip(id)))));
        properties.set("metadata.log.max.record.bytes.between.snapshots", self.snapshot_bytes.to_string());
        let voters = self.ids().filter(|id| self.is_controller(*id));
        let address = |id| format!("{}:{CONTROLLER_PORT}", ip(id));
        match self.has_logged_voters {
            true => properties.set("controller.quorum.bootstrap.servers", list(voters.map(address))),
            false => properties.set("controller.quorum.voters", list(voters.map(|id| format!("{id}@{}", address(id))))),
        }
        BrokerConfig::new(&properties).expect("the settings are valid").0
    }
}

pub fn controller_endpoint(id: i32) -> Endpoint {
    Endpoint { name: "CONTROLLER".to_owned(), host: ip(id).to_string(), port: CONTROLLER_PORT }
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(",")
}

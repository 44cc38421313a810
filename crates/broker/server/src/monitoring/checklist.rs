//! The launch checklist of `yeoul status --production` (pure). Each broker checks its own settings for its reading.

use std::collections::BTreeSet;

use config::keys::topic::REMOTE_LOG_COPY_DISABLE;
use config::{BrokerConfig, Listener};
use diagnostics::advice::{Check, Command, node_ids, printable};
use diagnostics::{DiskState, Partition, Problem, Sample, Topic};
use metadata::Image;

use super::inspection::{authenticates, has_tls};

/// A disk needs room for the growth during a repair.
const USED_SHARE_MAX: f64 = 0.8;
/// The number of topics that get their own command.
const COMMANDS_MAX: usize = 10;
const SECURE: &str =
    "Create certificates, users and settings. See docs/security.md, and:\n  yeoul security init --help";

/// A check of a broker's own settings.
struct Rule {
    name: &'static str,
    fails: fn(&BrokerConfig) -> bool,
    finding: &'static str,
    fix: &'static str,
}

const RULES: [Rule; 5] = [
    Rule {
        name: "logins",
        fails: |config| exposed(config).any(|listener| !authenticates(config, listener) || !has_tls(listener)),
        finding: "a listener lacks TLS or logins",
        fix: SECURE,
    },
    Rule {
        name: "permissions",
        fails: |config| config.authorization.as_ref().is_none_or(|it| it.allows_without_acls),
        finding: "clients need no ACL to read or delete a topic",
        fix: "Grant the ACLs of docs/permissions.md. Then restart each node with:\n  \
              authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n  \
              allow.everyone.if.no.acl.found=false",
    },
    Rule {
        name: "listener for brokers",
        fails: |config| {
            let network = &config.network;
            let mut for_clients = exposed(config).filter(|it| network.listeners.iter().any(|own| own.name == it.name));
            for_clients.all(|listener| listener.name == network.inter_broker_listener)
        },
        finding: "a flood of clients can stall replication",
        fix: "Add a listener BROKERS in one rolling restart, as in docs/client-budgets.md. In a second one, add:\n  \
              inter.broker.listener.name=BROKERS",
    },
    Rule {
        name: "topic creation",
        fails: |config| config.topics.auto_create,
        finding: "a mistyped name creates a topic",
        fix: "Restart each broker with:\n  auto.create.topics.enable=false",
    },
    Rule {
        name: "store",
        fails: |config| config.tier.url.is_none(),
        finding: "there is no store for a backup",
        fix: "Choose a store, as in docs/tiering.md. Restart each node with:\n  \
              remote.log.storage.system.enable=true\n  rsm.config.url=s3://BUCKET/PREFIX",
    },
];

/// Returns the listeners that other machines can reach, or all listeners if there are none.
fn exposed(config: &BrokerConfig) -> impl Iterator<Item = &Listener> {
    let all = config.network.listeners.iter().chain(&config.network.controller_listeners);
    let is_local = all.clone().all(Listener::is_loopback);
    all.filter(move |listener| is_local || !listener.is_loopback())
}

/// Returns the names of the checks that the settings of a broker fail.
pub(super) fn failed_by(config: &BrokerConfig) -> Vec<String> {
    RULES.iter().filter(|rule| (rule.fails)(config)).map(|rule| rule.name.to_owned()).collect()
}

/// The facts for a caller who may describe the cluster.
pub(crate) struct Checklist<'a> {
    pub(crate) image: &'a Image,
    /// Decides the results.
    pub(crate) sample: &'a Sample,
    /// Has the topics that a text may name.
    pub(crate) visible: &'a Sample,
    /// The words that connect a command to the cluster.
    pub(crate) connection: &'a [String],
}

impl Checklist<'_> {
    pub(crate) fn checks(&self) -> Vec<Check> {
        let mut checks = vec![self.replicas(), self.racks()];
        checks.extend(RULES.iter().map(|rule| self.settings(rule)));
        checks.extend([self.backup(), self.disks()]);
        checks
    }

    /// Returns the topics of users that have no copy in the store.
    pub(crate) fn without_backup<'a>(&self, sample: &'a Sample) -> Vec<&'a Topic> {
        let topics = sample.topics.iter().map(|topic| &**topic).filter(|topic| needs_backup(topic));
        topics.filter(|it| !self.image.tiers.is_backed_up(it.id) && !self.image.tiers.is_tiered(it.id)).collect()
    }

    fn replicas(&self) -> Check {
        let name = "replicas";
        let needed: u16 = if self.sample.witness.is_some() { 2 } else { 3 };
        if self.sample.brokers.len() < needed.into() {
            let fix = "Run three brokers, or two with a witness. See docs/cluster.md and docs/two-brokers.md.";
            return failed(name, "one failed broker stops writes, or loses records", fix);
        }
        let mut partitions = self.sample.topics.iter().flat_map(|topic| &topic.partitions);
        if partitions.clone().any(|partition| partition.replicas < needed) {
            let command = Command::new("rebalance", self.connection).option("--min-replicas", needed).flag("--execute");
            let finding = format!("a topic has fewer than {needed} replicas");
            return failed(name, &finding, &format!("Add replicas:\n  {command}"));
        }
        let is_wrong = |it: &Partition| it.in_sync_min < 2 || (it.in_sync_min >= it.replicas && it.witness.is_none());
        if partitions.any(is_wrong) {
            let topics = self.visible.topics.iter().map(|it| &**it).filter(|it| it.partitions.iter().any(is_wrong));
            let fix = self.set("min.insync.replicas=2", topics);
            return failed(name, "min.insync.replicas of a topic is 1, or needs all replicas", &fix);
        }
        passed(name)
    }

    fn racks(&self) -> Check {
        let rack = |id| self.image.cluster.broker(id)?.rack.as_deref();
        let racks: BTreeSet<_> = self.sample.brokers.iter().map(|broker| rack(broker.id)).collect();
        if racks.contains(&None) || racks.len() < self.sample.brokers.len().min(3) {
            let fix = "Restart each broker with its own rack or zone:\n  broker.rack=ZONE";
            return failed("racks", "the brokers name too few racks, so replicas can fail together", fix);
        }
        let mut partitions = self.image.topics.iter().flat_map(|topic| topic.partitions());
        let is_crowded =
            |ids: &[i32]| BTreeSet::from_iter(ids.iter().map(|id| rack(*id))).len() < ids.len().min(racks.len());
        if partitions.any(|(_, partition)| is_crowded(&partition.replicas)) {
            let fix = format!("Move replicas:\n  {}", Command::new("rebalance", self.connection).flag("--execute"));
            return failed("racks", "replicas of a partition share a rack", &fix);
        }
        passed("racks")
    }

    fn settings(&self, rule: &Rule) -> Check {
        let failing =
            self.sample.brokers.iter().filter(|it| it.condition.failed_checks.iter().any(|it| it == rule.name));
        match &failing.map(|broker| broker.id).collect::<Vec<_>>()[..] {
            [] => self.passed_if_all_answer(rule.name),
            ids => failed(rule.name, &format!("{} (broker {})", rule.finding, node_ids(ids)), rule.fix),
        }
    }

    fn backup(&self) -> Check {
        if !self.without_backup(self.sample).is_empty() {
            let fix = self.set("yeoul.backup.enable=true", self.without_backup(self.visible).into_iter());
            return failed("backup", "a topic has no backup, so the loss of all disks loses its records", &fix);
        }
        if self.sample.topics.iter().any(|topic| self.is_paused(topic)) {
            let paused = self.visible.topics.iter().map(|it| &**it).filter(|it| self.is_paused(it));
            let fix = format!("Resume its uploads:{}", self.set_each("remote.log.copy.disable=false", paused));
            return failed("backup", "a tiered topic uploads no new records", &fix);
        }
        if self.sample.problems.iter().any(|it| matches!(it, Problem::TierFails { .. } | Problem::BackupLate { .. })) {
            let fix = "Follow the steps of the problems above.";
            return failed("backup", "the store fails, or the backup is late", fix);
        }
        if !self.sample.topics.iter().any(|topic| needs_backup(topic)) {
            return unknown("backup", "there are no topics yet");
        }
        if self.sample.backup().is_some_and(|it| it.lag_ms.is_none()) {
            return unknown("backup", "its age is unknown");
        }
        self.passed_if_all_answer("backup")
    }

    fn is_paused(&self, topic: &Topic) -> bool {
        self.image.tiers.is_tiered(topic.id)
            && self.image.configs.of_topic(&topic.name).get(REMOTE_LOG_COPY_DISABLE) == Some(true)
    }

    fn disks(&self) -> Check {
        let name = "disk space";
        let fix = format!(
            "Add space, or lower the retention of the largest topics:\n  {}",
            Command::new("log-dirs", self.connection).flag("--describe")
        );
        let mut disks = self.sample.disks();
        if let Some(disk) = disks.find(|it| it.state != DiskState::Online || it.used_share() > Some(USED_SHARE_MAX)) {
            let finding = format!("{} has less than 20 % usable space (broker {})", printable(&disk.path), disk.broker);
            return failed(name, &finding, &fix);
        }
        if self.sample.problems.iter().any(|problem| matches!(problem, Problem::DiskFills { .. })) {
            return failed(name, "a disk will be full within 14 days", &fix);
        }
        if self.sample.disks().any(|disk| disk.used_share().is_none()) {
            return unknown(name, "a disk does not report its space");
        }
        self.passed_if_all_answer(name)
    }

    fn passed_if_all_answer(&self, name: &str) -> Check {
        match self.sample.brokers.iter().find(|broker| broker.process.is_none()) {
            Some(broker) => unknown(name, &format!("broker {} does not answer", broker.id)),
            None => passed(name),
        }
    }

    /// Returns the commands that change a default, and those of the topics that override it.
    fn set<'a>(&self, setting: &str, topics: impl Iterator<Item = &'a Topic>) -> String {
        format!(
            "Change the default:\n  {}\nIf a topic overrides it, change the topic too:{}",
            self.alter(setting).flag("--broker-defaults"),
            self.set_each(setting, topics)
        )
    }

    fn set_each<'a>(&self, setting: &str, topics: impl Iterator<Item = &'a Topic>) -> String {
        let line = |topic: &Topic| format!("\n  {}", self.alter(setting).option("--topic", &topic.name));
        topics.take(COMMANDS_MAX).map(line).collect()
    }

    fn alter(&self, setting: &str) -> Command {
        Command::new("configs", self.connection).flag("--alter").option("--add-config", setting)
    }
}

/// The registry copies its topic to the store by itself.
fn needs_backup(topic: &Topic) -> bool {
    !topic.is_internal && &*topic.name != registry::TOPIC
}

fn passed(name: &str) -> Check {
    Check { name: name.to_owned(), passes: Some(true), finding: None, fix: Vec::new() }
}

fn unknown(name: &str, reason: &str) -> Check {
    Check { passes: None, finding: Some(reason.to_owned()), ..passed(name) }
}

fn failed(name: &str, finding: &str, fix: &str) -> Check {
    Check { passes: Some(false), fix: fix.lines().map(str::to_owned).collect(), ..unknown(name, finding) }
}

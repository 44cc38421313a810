//! The launch checklist of `yeoul status --production` (pure). Brokers and the witness check their own settings.

mod fixes;

use std::collections::BTreeSet;

use config::keys::topic::{REMOTE_LOG_COPY_DISABLE, YEOUL_BACKUP_ENABLE};
use config::{BrokerConfig, Listener};
use diagnostics::advice::{BackupStatus, Check, Command, node_ids, sized};
use diagnostics::{Disk, DiskState, LogExtent, Partition, PointStatus, Problem, Sample, Topic};
use metadata::Image;
use text::printable;

use super::inspection::{authenticates, has_tls};

/// A disk needs room for the growth during a repair.
const USED_SHARE_MAX: f64 = 0.8;
/// The number of topics that get their own command.
const COMMANDS_MAX: usize = 10;
const SILENT: &str = "a node does not answer";
const SEPARATE: &str = "separate controllers do not report this, so check them by hand";

/// A check of a node's own settings.
struct Rule {
    name: &'static str,
    /// Whether it also applies to a witness and to separate controllers.
    covers_all_nodes: bool,
    fails: fn(&BrokerConfig) -> bool,
    finding: &'static str,
    /// Takes the words that connect a command to the cluster.
    fix: fn(&[String]) -> String,
}

const RULES: [Rule; 5] = [
    Rule {
        name: "logins",
        covers_all_nodes: true,
        fails: |config| exposed(config).any(|listener| !authenticates(config, listener) || !has_tls(listener)),
        finding: "a listener lacks TLS or logins",
        fix: fixes::logins,
    },
    Rule {
        name: "permissions",
        covers_all_nodes: true,
        fails: |config| config.authorization.as_ref().is_none_or(|it| it.allows_without_acls),
        finding: "clients need no ACL to read or delete a topic",
        fix: fixes::permissions,
    },
    Rule {
        name: "listener for brokers",
        covers_all_nodes: false,
        fails: |config| {
            let network = &config.network;
            let mut for_clients = exposed(config).filter(|it| network.listeners.iter().any(|own| own.name == it.name));
            for_clients.all(|listener| listener.name == network.inter_broker_listener)
        },
        finding: "a flood of clients can stall replication",
        fix: |_| fixes::LISTENER.to_owned(),
    },
    Rule {
        name: "topic creation",
        covers_all_nodes: false,
        fails: |config| config.topics.auto_create,
        finding: "a mistyped name creates a topic",
        fix: |_| "Restart each broker with:\n  auto.create.topics.enable=false".to_owned(),
    },
    Rule {
        name: "store",
        covers_all_nodes: false,
        fails: |config| config.tier.url.is_none() || config.has_default_store(),
        finding: "there is no store outside the log directories",
        fix: |_| fixes::STORE.to_owned(),
    },
];

/// Returns the listeners that other machines can reach, or all listeners if there are none.
fn exposed(config: &BrokerConfig) -> impl Iterator<Item = &Listener> {
    let all = config.network.listeners.iter().chain(&config.network.controller_listeners);
    let is_local = all.clone().all(Listener::is_loopback);
    all.filter(move |listener| is_local || !listener.is_loopback())
}

/// Returns the names of the checks that the settings of a node fail.
pub(super) fn failed_by(config: &BrokerConfig) -> Vec<String> {
    RULES.iter().filter(|rule| (rule.fails)(config)).map(|rule| rule.name.to_owned()).collect()
}

/// The facts for a caller who may describe the cluster.
pub(crate) struct Checklist<'a> {
    pub(crate) image: &'a Image,
    /// `yeoul.topic.replicas.min`.
    pub(crate) replicas_min: i16,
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

    /// Returns the topics of users that have no copy in the store, and need one.
    pub(crate) fn without_backup<'a>(&self, sample: &'a Sample) -> Vec<&'a Topic> {
        let topics = sample.topics.iter().map(|topic| &**topic).filter(|topic| needs_backup(topic));
        topics.filter(|it| self.image.tiers.generation(it.id).is_none() && !self.is_excluded(it)).collect()
    }

    /// A restore accepts a topic that has switched its own backup off. Without any copy, it has nothing to restore.
    fn is_excluded(&self, topic: &Topic) -> bool {
        self.image.tiers.topics().next().is_some()
            && self.image.configs.of_topic(&topic.name).get(YEOUL_BACKUP_ENABLE) == Some(false)
    }

    fn replicas(&self) -> Check {
        let name = "replicas";
        let needed: u16 = if self.image.cluster.has_witness() { 2 } else { 3 };
        if self.sample.brokers.len() < needed.into() {
            return failed(name, "one failed broker stops writes, or loses records", &fixes::nodes(self.connection));
        }
        let voters = self.sample.contact.quorum.controllers().len();
        if (1..3).contains(&voters) {
            return failed(name, "one failed controller stops all failovers", &fixes::nodes(self.connection));
        }

        let mut partitions = self.sample.topics.iter().flat_map(|topic| &topic.partitions);
        if partitions.clone().any(|partition| partition.replicas < needed) {
            let command = Command::new("rebalance", self.connection).option("--min-replicas", needed).flag("--execute");
            let finding = format!("a topic has too few replicas (< {needed})");
            return failed(name, &finding, &format!("Add replicas:\n  {command}"));
        }

        // After the loss of one of two zones, only the witness can supply the second copy.
        let has_two_zones = self.image.cluster.has_two_zones();
        let lacks_spare = |it: &Partition| it.witness.is_none() && (has_two_zones || it.in_sync_min >= it.replicas);
        let is_wrong = |it: &Partition| it.in_sync_min < 2 || lacks_spare(it);
        if partitions.any(is_wrong) {
            let topics = self.visible.topics.iter().map(|it| &**it).filter(|it| it.partitions.iter().any(is_wrong));
            let fix = self.set("min.insync.replicas=2", topics);
            return failed(name, "min.insync.replicas of a topic is 1, or needs all replicas", &fix);
        }

        if self.replicas_min.unsigned_abs() < needed {
            let command = self.set_default(&format!("yeoul.topic.replicas.min={needed}"));
            let finding = format!("a client can create a topic with too few replicas (< {needed})");
            return failed(name, &finding, &format!("Refuse such topics. Existing topics keep working:\n  {command}"));
        }
        if voters == 0 { unknown(name, "no active controller answers") } else { passed(name) }
    }

    fn racks(&self) -> Check {
        let cluster = &self.image.cluster;
        let rack = |id| cluster.rack(id);
        let racks_min = if cluster.has_witness() { 2 } else { 3 };
        let racks: BTreeSet<_> = self.sample.brokers.iter().map(|broker| rack(broker.id)).collect();
        if racks.contains(&None) || racks.len() < self.sample.brokers.len().min(racks_min) {
            let fix = "Restart each broker with its own rack or zone:\n  broker.rack=ZONE";
            return failed("racks", "the brokers name too few racks, so replicas can fail together", fix);
        }
        if cluster.witnesses().any(|id| racks.contains(&rack(id))) {
            let fix = "Move the witness to a third rack or zone, and restart it with:\n  broker.rack=ZONE";
            return failed("racks", "the witness shares the rack of a broker", fix);
        }

        let mut partitions = self.image.topics.iter().flat_map(|topic| topic.partitions());
        let is_crowded =
            |ids: &[i32]| BTreeSet::from_iter(ids.iter().map(|id| rack(*id))).len() < ids.len().min(racks.len());
        if partitions.any(|(_, partition)| is_crowded(&partition.replicas)) {
            let fix = format!("Move replicas:\n  {}", Command::new("rebalance", self.connection).flag("--execute"));
            return failed("racks", "replicas of a partition share a rack", &fix);
        }
        if cluster.has_two_zones() { self.racks_of_voters() } else { passed("racks") }
    }

    /// The voters outside each zone must be a majority.
    fn racks_of_voters(&self) -> Check {
        let cluster = &self.image.cluster;
        let voters = Vec::from_iter(self.sample.contact.quorum.controllers().iter().map(|voter| voter.id));
        if voters.is_empty() {
            return unknown("racks", "no active controller answers");
        }
        let separate = Vec::from_iter(voters.iter().copied().filter(|id| cluster.broker(*id).is_none()));
        if !separate.is_empty() {
            return unknown("racks", &on_nodes(SEPARATE, &separate));
        }

        for voter in &voters {
            let in_rack = Vec::from_iter(voters.iter().copied().filter(|id| cluster.rack(*id) == cluster.rack(*voter)));
            if 2 * in_rack.len() >= voters.len() {
                let fix = "Keep one voter in each zone (docs/how-to/operate/two-zones.md#move-a-voter).";
                return failed("racks", &on_nodes("the controllers have no majority without one zone", &in_rack), fix);
            }
        }
        passed("racks")
    }

    fn settings(&self, rule: &Rule) -> Check {
        let nodes = self.sample.nodes().filter(|it| rule.covers_all_nodes || !self.image.cluster.is_witness(it.id));
        let failing = nodes.filter(|it| it.condition.failed_checks.iter().any(|it| it == rule.name));
        match &failing.map(|node| node.id).collect::<Vec<_>>()[..] {
            [] if rule.covers_all_nodes => self.passed_if_all_nodes_report(rule.name),
            [] => self.passed_if_all_answer(rule.name),
            ids => failed(rule.name, &on_nodes(rule.finding, ids), &(rule.fix)(self.connection)),
        }
    }

    fn backup(&self) -> Check {
        if self.sample.topics.iter().any(|topic| self.is_paused(topic)) {
            let paused = self.visible.topics.iter().map(|it| &**it).filter(|it| self.is_paused(it));
            let fix = format!("Resume its uploads:{}", self.set_each("remote.log.copy.disable=false", paused));
            return failed("backup", "a tiered topic uploads no new records", &fix);
        }
        if !self.without_backup(self.sample).is_empty() {
            let fix = self.set("yeoul.backup.enable=true", self.without_backup(self.visible).into_iter());
            return failed("backup", "a topic has no backup, so the loss of all disks loses its records", &fix);
        }
        if self.sample.problems.iter().any(|it| matches!(it, Problem::TierFails { .. } | Problem::BackupLate { .. })) {
            let fix = format!("Follow the steps for this problem in:\n  {}", Command::new("status", self.connection));
            return failed("backup", "the store fails, or the backup is late", &fix);
        }
        if !self.sample.topics.iter().any(|topic| needs_backup(topic)) {
            let create = Command::on_topic("topics create", "TOPIC", self.connection);
            let fix = vec!["Create your topics, and check again:".to_owned(), format!("  {create}")];
            return Check { fix, ..unknown("backup", "there are no topics yet") };
        }
        if self.sample.backup().is_some_and(|it| it.lag_ms.is_none()) {
            return unknown("backup", "its age is unknown");
        }
        let tiered = self.sample.topics.iter().filter(|topic| self.image.tiers.is_tiered(topic.id));
        if !tiered.flat_map(|topic| &topic.partitions).all(|it| has_current_copy(it.log)) {
            return unknown("backup", "a tiered partition has no working leader, or its uploads are behind");
        }

        // Rounds begin after a rolling upgrade. Until then, a restore takes the newest records.
        if !tier::point::are_known(self.image) {
            return self.passed_if_all_answer("backup");
        }
        flaw_of_point(&self.sample.point().unwrap_or_default()).unwrap_or_else(|| self.passed_if_all_answer("backup"))
    }

    fn is_paused(&self, topic: &Topic) -> bool {
        self.image.tiers.is_tiered(topic.id)
            && self.image.configs.of_topic(&topic.name).get(REMOTE_LOG_COPY_DISABLE) == Some(true)
    }

    fn disks(&self) -> Check {
        let name = "disk space";
        let fix = fixes::disks(self.connection);
        let disks = || self.sample.nodes().flat_map(|node| &node.disks);
        if let Some(disk) = disks().find(|it| it.state != DiskState::Online || it.used_share() > Some(USED_SHARE_MAX)) {
            return failed(name, &on_disk("a disk has less than 20 % usable space", disk), &fix);
        }
        if self.sample.problems.iter().any(|problem| matches!(problem, Problem::DiskFills { .. })) {
            return failed(name, "a disk will be full within 14 days", &fix);
        }
        if disks().any(|disk| disk.used_share().is_none()) {
            return unknown(name, "a disk does not report its space");
        }
        self.passed_if_all_nodes_report(name)
    }

    fn passed_if_all_nodes_report(&self, name: &str) -> Check {
        if let Some(node) = self.sample.nodes().find(|node| node.process.is_none()) {
            return unknown(name, &on_nodes(SILENT, &[node.id]));
        }
        let voters = self.sample.contact.quorum.controllers();
        let separate = voters.iter().map(|voter| voter.id).filter(|id| self.sample.nodes().all(|node| node.id != *id));
        match &Vec::from_iter(separate)[..] {
            [] if voters.is_empty() => unknown(name, "no active controller answers"),
            [] => passed(name),
            ids => unknown(name, &on_nodes(SEPARATE, ids)),
        }
    }

    fn passed_if_all_answer(&self, name: &str) -> Check {
        match self.sample.brokers.iter().find(|broker| broker.process.is_none()) {
            Some(broker) => unknown(name, &on_nodes(SILENT, &[broker.id])),
            None => passed(name),
        }
    }

    /// Returns the commands that change a default, and those of the topics that override it.
    fn set<'a>(&self, setting: &str, topics: impl Iterator<Item = &'a Topic>) -> String {
        format!(
            "Change the default:\n  {}\nIf a topic overrides it, change the topic too:{}",
            self.set_default(setting),
            self.set_each(setting, topics)
        )
    }

    fn set_default(&self, setting: &str) -> Command {
        Command::new("configs", self.connection)
            .flag("--alter")
            .option("--add-config", setting)
            .flag("--broker-defaults")
    }

    fn set_each<'a>(&self, setting: &str, topics: impl Iterator<Item = &'a Topic>) -> String {
        let alter = |topic: &Topic| Command::on_topic("topics alter", &topic.name, self.connection);
        let line = |topic: &Topic| format!("\n  {}", alter(topic).option("--config", setting));
        topics.take(COMMANDS_MAX).map(line).collect()
    }
}

/// The registry copies its topic to the store by itself.
fn needs_backup(topic: &Topic) -> bool {
    !topic.is_internal && &*topic.name != registry::TOPIC
}

/// A leader reports no age until the store has its whole backlog.
fn has_current_copy(log: Option<LogExtent>) -> bool {
    log.and_then(|log| log.backup_lag_ms).is_some_and(|lag_ms| lag_ms <= BackupStatus::LATE_MS)
}

/// Returns `None` if a restore can reach a recent moment.
fn flaw_of_point(point: &PointStatus) -> Option<Check> {
    let fix = "A point needs the store, a majority of the controllers, and a working leader for each partition.\n\
        Start each node that is down, and wait for the first copies. The brokers log why a point is late.";
    match point.is_late {
        _ if point.is_partial => Some(failed("backup", "the restore point omits a partition", fix)),
        Some(true) => Some(failed("backup", "the restore point is late", fix)),
        Some(false) => None,
        None => Some(unknown("backup", "no broker reports a new restore point")),
    }
}

/// The values of a finding follow in parentheses, so that the command can translate the rest.
fn on_nodes(finding: &str, ids: &[i32]) -> String {
    format!("{finding} (node {})", node_ids(ids))
}

/// Like [`on_nodes`], with the usable and the total space if the disk reports them.
fn on_disk(finding: &str, disk: &Disk) -> String {
    let space = match (disk.free_bytes, disk.total_bytes) {
        (Some(free), Some(total)) => format!("{} / {}, ", sized(free as f64), sized(total as f64)),
        _ => String::new(),
    };
    format!("{finding} ({space}{}, node {})", printable(&disk.path), disk.broker)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tiered_partition_needs_a_leader_that_reports_a_recent_copy() {
        let aged = |backup_lag_ms| Some(LogExtent { backup_lag_ms, ..Default::default() });
        let logs = [aged(Some(BackupStatus::LATE_MS)), aged(Some(BackupStatus::LATE_MS + 1)), aged(None), None];
        assert_eq!(logs.map(has_current_copy), [true, false, false, false]);
    }

    #[test]
    fn only_a_complete_point_of_a_recent_round_passes_and_each_failure_has_its_steps() {
        let flaw = |is_late, is_partial| {
            let check = flaw_of_point(&PointStatus { age_ms: Some(0), is_late, is_partial, delayed_by: None })?;
            Some((check.passes, check.fix.iter().any(|line| line.starts_with("Start each node"))))
        };
        assert_eq!(flaw(Some(false), false), None);
        assert_eq!(flaw(None, false), Some((None, false)));
        assert_eq!([flaw(Some(true), false), flaw(Some(false), true)], [Some((Some(false), true)); 2]);
    }

    #[test]
    fn the_finding_for_a_disk_has_its_known_space() {
        let disk = Disk {
            broker: 2,
            path: "/data".to_owned(),
            state: DiskState::Online,
            partitions: 1,
            total_bytes: Some(100_000_000_000),
            free_bytes: Some(12_300_000_000),
            growth_bytes_per_day: None,
            full_in_ms: None,
            growing_topic: None,
        };
        assert_eq!(on_disk("low", &disk), "low (12.3 GB / 100 GB, /data, node 2)");
        assert_eq!(on_disk("low", &Disk { free_bytes: None, ..disk }), "low (/data, node 2)");
    }
}

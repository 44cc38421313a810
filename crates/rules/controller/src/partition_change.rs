//! Computes every change of a partition: its leader, in-sync replicas (ISR) and eligible leader replicas (ELR,
//! KIP-966).
//!
//! The high watermark rises only while the ISR has `min.insync.replicas` members. A replica that leaves a smaller ISR
//! therefore has all committed records. It stays eligible until the ISR is large enough again, or until its broker
//! reports an unclean shutdown.
//!
//! A witness can replace the second broker in the ISR. With a witness, the brokers of one zone count as one copy.
//! `docs/internals/decisions/replication.md#rules-of-the-witness` numbers its rules.

use std::cell::OnceCell;

use config::keys::{Key, OfBroker, OfTopic, ValueType, broker, topic};
use metadata::{DirectoryId, Image, Index, LeaderRecovery, Partition, Topic};
use protocol::Uuid;
use protocol::messages::{MetadataRecord, PartitionChangeRecord};
use replica::MoveReason;

use crate::Context;
use crate::placement::default_directory;

pub(crate) const NO_LEADER: i32 = -1;

/// The cause of a partition's change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause<'a> {
    /// The replica on this broker is no longer available, but keeps its records.
    Offline(i32),
    /// The replica on this broker may have lost records.
    UncleanShutdown(i32),
    /// This broker is unfenced in the same decision.
    Unfenced(i32),
    /// The leader proposes an ISR.
    Proposal(&'a [i32], LeaderRecovery),
    /// The first replica should lead.
    PreferredElection,
    /// Any available replica should lead, even if records are lost.
    UncleanElection,
    /// All replicas are lost, and this broker should lead with an empty log.
    EmptyLeader(i32),
    /// The leader cannot continue for this reason, and this eligible replica should lead.
    Move(MoveReason, i32),
    /// The replica on this broker is in this log directory.
    Directory(i32, Uuid),
    /// The partition should have these replicas, in this order.
    Reassignment(&'a [i32]),
    /// The reassignment ends without its new replicas.
    Cancellation,
    /// Other replicas than before share a zone.
    NewZones,
}

/// Changes the partitions of an index for which `cause_of` returns a cause.
pub(crate) fn change_partitions<'a>(
    context: &'a Context<'_>,
    index: Index,
    cause_of: impl Fn(&TopicRules<'_>, &Partition) -> Option<Cause<'static>> + 'a,
) -> impl Iterator<Item = MetadataRecord> {
    let mut current: Option<TopicRules<'a>> = None;
    context.image.topics.indexed(index).filter_map(move |(topic, number, old)| {
        current.take_if(|rules| rules.topic.id != topic.id);
        let rules = current.get_or_insert_with(|| TopicRules::new(context, topic));
        rules.change(number, old, cause_of(rules, old)?).map(Into::into)
    })
}

/// The rules for the partitions of a topic. They read a setting only when a change needs it.
pub(crate) struct TopicRules<'a> {
    pub(crate) image: &'a Image,
    config: &'a config::BrokerConfig,
    pub(crate) topic: &'a Topic,
    min_insync_replicas: OnceCell<usize>,
    allows_unclean_election: OnceCell<bool>,
}

impl<'a> TopicRules<'a> {
    pub(crate) fn new(context: &Context<'a>, topic: &'a Topic) -> TopicRules<'a> {
        let image = context.image;
        let config = context.config;
        TopicRules {
            image,
            config,
            topic,
            min_insync_replicas: OnceCell::new(),
            allows_unclean_election: OnceCell::new(),
        }
    }

    /// Returns the record that changes a partition, or `None` if the partition stays as it is.
    pub(crate) fn change(&self, number: i32, old: &Partition, cause: Cause<'_>) -> Option<PartitionChangeRecord> {
        let mut new = requested(self.image, old, cause);
        self.release_witness(&mut new);
        if matches!(cause, Cause::Proposal(..) | Cause::Reassignment(_)) && new.is_reassigning() {
            self.complete_reassignment(&mut new);
            self.release_witness(&mut new);
        }

        if !matches!(cause, Cause::Directory(..)) {
            new.elr = self.eligible_replicas(old, &new, cause);
            self.elect(&mut new, cause);
            complete_by_election(&mut new);
            self.remember_last_leader(old, &mut new);
            replace_removed_last_leader(&mut new);
            assert!(new.leader == NO_LEADER || new.isr.contains(&new.leader), "the leader is not in sync: {new:?}");
        }

        (new != *old || cause == Cause::NewZones).then(|| self.record(number, old, new, cause))
    }

    /// Whether the brokers in sync need no witness: they are at least two, and in different zones.
    fn has_two_copies(&self, partition: &Partition) -> bool {
        self.image.cluster.copies_on_brokers(partition) > 1
    }

    fn release_witness(&self, new: &mut Partition) {
        if self.has_two_copies(new) {
            new.isr = new.brokers_in_sync().collect();
        }
    }

    /// Ends a reassignment when its new replicas are in sync (KIP-455). Unlike in Apache Kafka, it also waits while the
    /// partition needs an old replica for `min.insync.replicas`.
    fn complete_reassignment(&self, new: &mut Partition) {
        let target = new.target_replicas();
        let awaited =
            if new.removing_replicas.len() > new.adding_replicas.len() { &target } else { &new.adding_replicas };
        let in_sync_min = self.min_insync_replicas().min(target.len()).min(new.isr.len()).max(1);
        if !contains_all(&new.isr, awaited) {
            return;
        }

        let mut completed = new.clone();
        keep_replicas(&mut completed, target);
        if self.image.cluster.copies_on_brokers(&completed) >= in_sync_min {
            *new = completed;
        }
    }

    fn eligible_replicas(&self, old: &Partition, new: &Partition, cause: Cause<'_>) -> Vec<i32> {
        // A partition that lost its ISR before the feature was disabled needs its ELR for the next election.
        let has_elr = self.image.features.elr_enabled() || old.isr.is_empty();
        if !has_elr || self.has_min_isr(new) {
            return Vec::new();
        }

        let has_lost_records = |id: i32| match cause {
            Cause::UncleanShutdown(broker_id) => id == broker_id,
            // A witness usually lacks only uncommitted records.
            Cause::Move(MoveReason::LacksRecords, _) => Some(id) == old.leading_broker(),
            cause => matches!(cause, Cause::EmptyLeader(_)),
        };
        let is_complete = |id: &i32| {
            old.has_committed_records(*id) && self.image.cluster.is_assigned(old, *id) && !has_lost_records(*id)
        };

        let witness = self.image.cluster.witness_of(old).filter(|_| is_replicated(new) && !self.has_two_copies(new));
        let candidates = new.replicas.iter().copied().chain(witness);
        let mut elr: Vec<i32> = candidates.filter(|id| is_complete(id) && !new.isr.contains(id)).collect();
        elr.sort_unstable();
        // The same members in another order must not count as a change.
        if elr.len() == old.elr.len() && contains_all(&old.elr, &elr) { old.elr.clone() } else { elr }
    }

    fn has_min_isr(&self, partition: &Partition) -> bool {
        self.image.cluster.copies_in_sync(partition) >= self.min_insync_replicas().min(partition.replicas.len())
            && partition.brokers_in_sync().next().is_some()
    }

    fn elect(&self, new: &mut Partition, cause: Cause<'_>) {
        if let Some(leader) = self.clean_leader(new, cause).or_else(|| self.witness_leader(new, cause)) {
            new.leader = leader;
            new.elr.retain(|id| *id != leader);
            if new.isr.is_empty() {
                new.isr.push(leader);
                // The ELR can date from a higher `min.insync.replicas`.
                // If the leader commits alone, the other replicas fall behind.
                if self.has_min_isr(new) {
                    new.elr.clear();
                }
            }
        } else if let Some(leader) = self.unclean_leader(new, cause) {
            new.leader = leader;
            new.isr = vec![leader];
            new.elr = Vec::new();
            new.leader_recovery = LeaderRecovery::Recovering;
        } else {
            new.leader = NO_LEADER;
        }
    }

    /// Finds a broker with all committed records.
    fn clean_leader(&self, new: &Partition, cause: Cause<'_>) -> Option<i32> {
        let complete = if new.isr.is_empty() { &new.elr } else { &new.isr };
        let preferred = if cause == Cause::PreferredElection { new.replicas.first() } else { None };
        let current = new.leading_broker();
        let mut candidates = preferred.into_iter().chain(&current).chain(&new.replicas).copied();
        candidates.find(|id| complete.contains(id) && self.is_available(new, *id, cause))
    }

    /// Rules 2 and 3: the witness leads until a broker has its records, or until an operator gives them up.
    fn witness_leader(&self, new: &Partition, cause: Cause<'_>) -> Option<i32> {
        if cause == Cause::UncleanElection {
            return None;
        }

        let witness = self.image.cluster.witness_of(new)?;
        let is_complete = new.isr.is_empty() || new.isr.contains(&witness);
        (is_complete && self.is_available(new, witness, cause)).then_some(witness)
    }

    /// Finds a leader that may lack committed records.
    /// If no replica is known to have them all, the last leader is the best guess.
    fn unclean_leader(&self, new: &Partition, cause: Cause<'_>) -> Option<i32> {
        let mut available = new.replicas.iter().copied().filter(|id| self.is_available(new, *id, cause));
        let is_last_leader = |id: &i32| new.isr.is_empty() && new.elr.is_empty() && new.last_known_elr == [*id];
        let is_allowed = match cause {
            Cause::UncleanElection => true,
            Cause::PreferredElection | Cause::Reassignment(_) => false,
            _ => self.allows_unclean_election(),
        };

        if let Some(last_leader) = available.clone().find(is_last_leader) {
            return Some(last_leader);
        }
        if is_allowed { available.next() } else { None }
    }

    fn is_available(&self, partition: &Partition, broker_id: i32, cause: Cause<'_>) -> bool {
        let cluster = &self.image.cluster;
        match cause {
            Cause::Offline(id) | Cause::UncleanShutdown(id) if id == broker_id => false,
            Cause::Unfenced(id) if id == broker_id => cluster.is_directory_online(id, partition.directory_of(id)),
            _ => cluster.is_replica_online(partition, broker_id),
        }
    }

    /// As in Apache Kafka, the last known ELR holds only the last leader.
    /// Without the feature, the last member stays in the ISR instead.
    fn remember_last_leader(&self, old: &Partition, new: &mut Partition) {
        if new.leading_broker().is_some() {
            new.last_known_elr.clear();
        } else if new.isr.is_empty() && !self.image.features.elr_enabled() {
            new.isr.clone_from(&old.isr);
        } else if new.brokers_in_sync().next().is_none()
            && let Some(last) = old.brokers_in_sync().next()
        {
            new.last_known_elr = vec![old.leading_broker().unwrap_or(last)];
        }
    }

    fn record(&self, partition_id: i32, old: &Partition, new: Partition, cause: Cause<'_>) -> PartitionChangeRecord {
        let unchanged = PartitionChangeRecord::default();
        let version = self.image.features.metadata_version();
        // Rule 1: the witness discards its log in the new epoch, in which no earlier fetch counts.
        let releases_witness =
            self.image.cluster.has_witness() && self.has_two_copies(&new) && !self.has_two_copies(old);
        let has_new_epoch = new.leader != old.leader
            || releases_witness
            || cause == Cause::NewZones
            || !contains_all(&new.replicas, &old.replicas)
            || (version.needs_leader_epoch_for_smaller_isr() && !contains_all(&new.isr, &old.isr));
        let recovery = changed(&old.leader_recovery, new.leader_recovery);

        PartitionChangeRecord {
            topic_id: self.topic.id,
            partition_id,
            leader: if has_new_epoch { new.leader } else { unchanged.leader },
            leader_recovery_state: recovery.map_or(unchanged.leader_recovery_state, LeaderRecovery::code),
            isr: changed(&old.isr, new.isr),
            replicas: changed(&old.replicas, new.replicas),
            removing_replicas: changed(&old.removing_replicas, new.removing_replicas),
            adding_replicas: changed(&old.adding_replicas, new.adding_replicas),
            directories: changed(&old.directories, new.directories),
            eligible_leader_replicas: changed(&old.elr, new.elr),
            last_known_elr: changed(&old.last_known_elr, new.last_known_elr),
        }
    }

    pub(crate) fn min_insync_replicas(&self) -> usize {
        let read = || in_sync_min(self.image, self.setting(topic::MIN_INSYNC_REPLICAS, broker::MIN_INSYNC_REPLICAS));
        *self.min_insync_replicas.get_or_init(read)
    }

    pub(crate) fn allows_unclean_election(&self) -> bool {
        let read = || {
            self.setting(topic::UNCLEAN_LEADER_ELECTION_ENABLE, broker::UNCLEAN_LEADER_ELECTION_ENABLE) == Some(true)
        };
        *self.allows_unclean_election.get_or_init(read)
    }

    pub(crate) fn is_compacted(&self) -> bool {
        let policy = self.setting(topic::CLEANUP_POLICY, broker::LOG_CLEANUP_POLICY);
        policy.is_some_and(|words| words.iter().any(|word| word == "compact"))
    }

    fn setting<T: ValueType>(&self, own: Key<OfTopic, T>, default: Key<OfBroker, T>) -> Option<T> {
        let of_topic = self.image.configs.of_topic(&self.topic.name).text(own);
        T::from_text(of_topic.or_else(|| default_setting(self.image, self.config, default))?)
    }
}

/// Reads dynamic settings from the image, because the settings of the node lack uncommitted changes.
fn default_setting<'a, T>(
    image: &'a Image,
    config: &'a config::BrokerConfig,
    key: Key<OfBroker, T>,
) -> Option<&'a str> {
    let dynamic =
        image.configs.of_broker(config.node.id).text(key).or_else(|| image.configs.of_all_brokers().text(key));
    dynamic.or_else(|| config.values().file.text(key))
}

fn in_sync_min(image: &Image, setting: Option<i32>) -> usize {
    if image.features.is_taken_over() {
        return 1;
    }
    setting.and_then(|count| usize::try_from(count).ok()).unwrap_or(1).max(1)
}

/// Returns `min.insync.replicas` of a topic that is not in the image yet.
pub(crate) fn initial_min_insync_replicas(context: &Context<'_>, overrides: &config::Overrides) -> usize {
    let of_topic = overrides.get(topic::MIN_INSYNC_REPLICAS.name).map(String::as_str);
    let text = of_topic.or_else(|| default_setting(context.image, context.config, broker::MIN_INSYNC_REPLICAS));
    in_sync_min(context.image, text.and_then(i32::from_text))
}

/// A new partition with too few in-sync replicas commits nothing, so its other replicas are eligible. Apache Kafka
/// starts with an empty ELR. The loss of a single disk can then require an unclean election.
pub(crate) fn set_initial_elrs(image: &Image, partitions: &mut [Partition], min_insync_replicas: usize) {
    if !image.features.elr_enabled() {
        return;
    }

    for new in partitions.iter_mut().filter(|new| image.cluster.copies_in_sync(new) < min_insync_replicas) {
        new.elr = sorted_difference(&new.replicas, &new.isr);
    }
}

/// Returns the partition with the direct effect of the cause, before any election.
fn requested(image: &Image, old: &Partition, cause: Cause<'_>) -> Partition {
    let mut new = old.clone();
    match cause {
        Cause::Offline(broker_id) | Cause::UncleanShutdown(broker_id) => new.isr.retain(|id| *id != broker_id),
        Cause::Proposal(isr, recovery) => {
            new.isr = isr.to_vec();
            new.leader_recovery = recovery;
        }
        Cause::Directory(broker_id, directory) => new.directories = with_directory(old, broker_id, directory),
        Cause::EmptyLeader(broker_id) => {
            new.leader = broker_id;
            new.isr = vec![broker_id];
            new.leader_recovery = LeaderRecovery::Recovering;
            new.directories = with_directory(old, broker_id, DirectoryId::UNASSIGNED);
        }
        Cause::Move(MoveReason::Unfit, leader) => new.leader = leader,
        Cause::Move(_, leader) => {
            new.leader = leader;
            new.isr = vec![leader];
        }
        Cause::Reassignment(target) => start_reassignment(image, old, &mut new, target),
        Cause::Cancellation => keep_replicas(&mut new, old.original_replicas()),
        // Rule 3: an eligible broker then leads, if one is available.
        Cause::UncleanElection => new.isr = old.brokers_in_sync().collect(),
        Cause::Unfenced(_) | Cause::PreferredElection | Cause::NewZones => {}
    }
    new
}

fn with_directory(partition: &Partition, broker_id: i32, directory: Uuid) -> Vec<Uuid> {
    let of_replica = |id: &i32| if *id == broker_id { directory } else { partition.directory_of(*id) };
    partition.replicas.iter().map(of_replica).collect()
}

/// Adds the new replicas, and puts the replicas to remove at the end.
/// The target replaces that of a running reassignment.
fn start_reassignment(image: &Image, old: &Partition, new: &mut Partition, target: &[i32]) {
    new.removing_replicas = sorted_difference(&old.replicas, target);
    new.adding_replicas = sorted_difference(target, &old.replicas);
    if new.adding_replicas.is_empty() {
        new.adding_replicas = sorted_difference(&old.adding_replicas, &new.removing_replicas);
    }
    new.replicas = [target, &new.removing_replicas].concat();

    if image.features.metadata_version().has_directories() {
        let of_replica =
            |&id| if old.replicas.contains(&id) { old.directory_of(id) } else { default_directory(image, id) };
        new.directories = new.replicas.iter().map(of_replica).collect();
    }
    if !is_replicated(old) {
        // Only a partition with one replica keeps an absent broker in its ISR.
        new.isr.retain(|id| image.cluster.is_replica_online(old, *id));
    }
}

/// An election can make the only target the leader. That leader proposes no ISR while the old replicas are down.
fn complete_by_election(new: &mut Partition) {
    if new.is_reassigning() && new.target_replicas() == [new.leader] {
        keep_replicas(new, vec![new.leader]);
        new.elr.clear();
    }
}

/// An unclean cancellation can remove the last leader while all other replicas are offline.
/// The partition then waits for its first replica.
fn replace_removed_last_leader(new: &mut Partition) {
    let isr = (new.leader == NO_LEADER).then_some(&mut new.isr);
    for awaited in isr.into_iter().chain([&mut new.last_known_elr]) {
        if !contains_all(&new.replicas, awaited) {
            *awaited = Vec::from_iter(new.replicas.first().copied());
        }
    }
}

fn keep_replicas(new: &mut Partition, replicas: Vec<i32>) {
    if !new.directories.is_empty() {
        new.directories = replicas.iter().map(|id| new.directory_of(*id)).collect();
    }

    let witness = new.isr.iter().copied().find(|id| !new.replicas.contains(id) && replicas.len() > 1);
    new.isr.retain(|id| replicas.contains(id) || witness == Some(*id));
    new.replicas = replicas;
    new.adding_replicas = Vec::new();
    new.removing_replicas = Vec::new();
}

pub(crate) fn is_replicated(partition: &Partition) -> bool {
    partition.replicas.len() > 1
}

fn sorted_difference(ids: &[i32], excluded: &[i32]) -> Vec<i32> {
    let mut difference: Vec<i32> = ids.iter().copied().filter(|id| !excluded.contains(id)).collect();
    difference.sort_unstable();
    difference
}

fn contains_all(ids: &[i32], wanted: &[i32]) -> bool {
    wanted.iter().all(|id| ids.contains(id))
}

fn changed<T: PartialEq>(old: &T, new: T) -> Option<T> {
    (*old != new).then_some(new)
}

//! The guarantees of KIP-966 for one partition.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, LeaderRecovery, Partition};

use crate::brokers::shell::{SECOND_WITNESS, WITNESS};

pub type Checked = Result<(), &'static str>;

pub const LOST_RECORDS: &str = "an in-sync or eligible replica lacks committed records";
pub const SHARED_EPOCH: &str = "two incarnations lead in one leader epoch";
pub const FEW_CANDIDATES: &str = "a replica with all committed records is no longer a candidate";
pub const WRONG_ELR: &str = "the ELR overlaps the ISR, or exists although the ISR is large enough";
pub const OFFLINE_MEMBER: &str = "an offline replica is in sync";

/// The truth about a partition, which the controller cannot see.
pub struct Truth {
    /// The brokers with all committed records. A loss counts from the next registration, which is the first chance to
    /// report it.
    pub complete: BTreeSet<i32>,
    /// The least size of ISR and ELR together: `min.insync.replicas`, minus the unclean shutdowns since the ISR had
    /// that size.
    pub candidates_min: usize,
    pub min_isr: usize,
    pub allows_unclean: bool,
    /// The two brokers that share a zone, if the cluster has zones.
    pub neighbors: Option<[i32; 2]>,
    broker_epochs: BTreeMap<i32, i64>,
    previous: Partition,
    last_leader: i32,
}

impl Truth {
    pub fn new(partition: &Partition) -> Truth {
        Truth {
            complete: partition.replicas.iter().copied().collect(),
            candidates_min: 2,
            min_isr: 2,
            allows_unclean: false,
            neighbors: None,
            broker_epochs: BTreeMap::new(),
            previous: partition.clone(),
            last_leader: partition.leader,
        }
    }

    /// Checks the partition after a decision.
    pub fn check(&mut self, image: &Image, partition: &Partition) -> Checked {
        let Partition { isr, elr, leader, .. } = partition;
        let min_isr = self.min_isr_of(partition);
        self.check_election(image, partition)?;
        self.check_replicas(partition)?;
        for witness in image.cluster.witnesses() {
            self.check_witness(partition, witness)?;
        }
        let has_both_witnesses = [WITNESS, SECOND_WITNESS].iter().all(|id| partition.has_committed_records(*id));
        require(!has_both_witnesses, "two witnesses share the records of a partition")?;
        let has_min_isr = self.copies(isr) >= min_isr && partition.brokers_in_sync().next().is_some();
        if has_min_isr {
            self.candidates_min = min_isr;
        }
        require(isr.iter().chain(elr).all(|id| self.complete.contains(id)), LOST_RECORDS)?;
        require(isr.len() + elr.len() >= self.candidates_min, FEW_CANDIDATES)?;
        require(elr.iter().all(|id| !isr.contains(id) && !has_min_isr), WRONG_ELR)?;
        require(isr.iter().all(|id| image.cluster.is_replica_online(partition, *id)), OFFLINE_MEMBER)?;
        let has_candidate = isr.iter().chain(elr).any(|id| image.cluster.is_replica_online(partition, *id));
        let has_leader = isr.contains(leader) && image.cluster.is_replica_online(partition, *leader);
        self.previous = partition.clone();
        require(has_leader || (*leader == -1 && !has_candidate), "the leader is not an available candidate")
    }

    pub fn copies(&self, ids: &[i32]) -> usize {
        let is_one_zone = self.neighbors.is_some_and(|zone| ids.iter().all(|id| zone.contains(id)));
        if is_one_zone { ids.len().min(1) } else { ids.len() }
    }

    fn has_two_copies(&self, partition: &Partition) -> bool {
        self.copies(&Vec::from_iter(partition.brokers_in_sync())) > 1
    }

    pub fn min_isr_of(&self, partition: &Partition) -> usize {
        self.min_isr.min(partition.replicas.len())
    }

    /// Rules 1 to 3 of the witness. It discards its log in a leader epoch that begins without it.
    fn check_witness(&mut self, partition: &Partition, witness: i32) -> Checked {
        let is_new_epoch = partition.leader_epoch != self.previous.leader_epoch;
        let is_electable = partition.has_committed_records(witness);
        if is_new_epoch && !is_electable {
            self.complete.remove(&witness);
        }
        if self.has_two_copies(partition) {
            let has_epoch = is_new_epoch || self.has_two_copies(&self.previous);
            require(has_epoch && !is_electable, "two brokers in sync do not release the witness")?;
        }
        let may_lead = partition.isr == [witness] && self.previous.has_committed_records(witness);
        require(partition.leader != witness || may_lead, "the witness leads uncleanly, or in place of a broker")?;
        require(!partition.last_known_elr.contains(&witness), "the witness is the last leader")
    }

    /// A broker deletes the log of a removed replica.
    fn check_replicas(&mut self, partition: &Partition) -> Checked {
        let Partition { replicas, adding_replicas, removing_replicas, .. } = partition;
        for removed in self.previous.replicas.iter().filter(|id| !replicas.contains(id)) {
            self.complete.remove(removed);
            self.candidates_min = self.candidates_min.saturating_sub(1);
            require(
                self.allows_unclean || partition.brokers_in_sync().next().is_some(),
                "a reassignment has removed the last in-sync replica",
            )?;
        }
        if !replicas.contains(&self.last_leader) {
            self.last_leader = replicas[0];
        }
        require(partition.directories.len() == replicas.len(), "a replica has no directory")?;
        require(adding_replicas.iter().all(|id| !removing_replicas.contains(id)), "a replica is added and removed")
    }

    fn check_election(&mut self, image: &Image, partition: &Partition) -> Checked {
        let Some(leader) = image.cluster.broker(partition.leader) else { return Ok(()) };
        let is_new = partition.leader_epoch != self.previous.leader_epoch;
        // The proposal that completes a reassignment can add the new leader to the ISR.
        let has_joined = self.previous.removing_replicas.contains(&self.previous.leader)
            && partition.replicas == self.previous.target_replicas();
        let follows_witness =
            image.cluster.is_witness(self.previous.leader) && partition.leader_recovery == LeaderRecovery::Recovered;
        if is_new && !has_joined && !follows_witness && !self.previous.has_committed_records(partition.leader) {
            let is_last_resort = self.candidates_min == 0 && partition.leader == self.last_leader;
            require(self.allows_unclean || is_last_resort, "an unclean election was not allowed")?;
            require(partition.leader_recovery == LeaderRecovery::Recovering, "an unclean leader does not recover")?;
            self.complete = [partition.leader].into();
            self.candidates_min = 1;
        }
        self.last_leader = partition.leading_broker().unwrap_or(self.last_leader);
        require(
            *self.broker_epochs.entry(partition.leader_epoch).or_insert(leader.broker_epoch) == leader.broker_epoch,
            SHARED_EPOCH,
        )
    }
}

pub fn require(holds: bool, violation: &'static str) -> Checked {
    if holds { Ok(()) } else { Err(violation) }
}

//! A controller with one partition. It keeps eligible leader replicas (ELR), as KIP-966 describes.

use protocol::ErrorCode;
use replica::{AlteredIsr, Broker, LeaderMove, MoveReason, PartitionState};

use crate::cluster::message::{AlterPartition, Receiver};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Controller {
    pub partition: PartitionState,
    min_insync_replicas: usize,
    last_broker_epoch: i64,
}

impl Controller {
    pub fn new(replicas: i32, witness: Option<i32>, min_insync_replicas: usize) -> Controller {
        let broker = |id| Broker { id, epoch: i64::from(id), fenced: false, shutting_down: false };
        let partition = PartitionState {
            leader: Some(0),
            leader_epoch: 0,
            partition_epoch: 0,
            replicas: (0..replicas).chain(witness).map(broker).collect(),
            isr: (0..replicas).collect(),
            elr: Vec::new(),
            incomplete_new_replicas: 0,
            witness,
            neighbors: Vec::new(),
        };
        Controller { partition, min_insync_replicas, last_broker_epoch: i64::from(replicas) }
    }

    /// Registers a new process of a broker and returns its broker epoch.
    /// `clean`: it has all records that the previous process had flushed.
    pub fn register(&mut self, id: i32, clean: bool) -> i64 {
        self.last_broker_epoch += 1;
        self.fence(id);
        if !clean && self.partition.elr.contains(&id) {
            self.partition.elr.retain(|member| *member != id);
            self.partition.partition_epoch += 1;
        }
        self.partition.replicas[id as usize].epoch = self.last_broker_epoch;
        self.last_broker_epoch
    }

    pub fn fence(&mut self, id: i32) {
        self.partition.replicas[id as usize].fenced = true;
        if self.partition.isr.contains(&id) {
            let isr = self.partition.isr.iter().copied().filter(|member| *member != id).collect();
            self.set_isr(isr);
            self.elect_if_needed();
        }
    }

    pub fn unfence(&mut self, id: i32) {
        self.partition.replicas[id as usize].fenced = false;
        self.elect_if_needed();
    }

    fn is_broker(&self, id: i32) -> bool {
        self.partition.witness != Some(id)
    }

    pub fn leading_broker(&self) -> Option<usize> {
        self.partition.leader.filter(|id| self.is_broker(*id)).map(|id| id as usize)
    }

    fn set_isr(&mut self, mut isr: Vec<i32>) {
        let has_two_brokers = |isr: &[i32]| isr.iter().filter(|id| self.is_broker(**id)).count() > 1;
        if self.partition.witness.is_some() && has_two_brokers(&isr) && !has_two_brokers(&self.partition.isr) {
            isr.retain(|id| self.is_broker(*id));
            self.partition.leader_epoch += 1;
        }
        let removed = self.partition.isr.iter().filter(|member| !isr.contains(member));
        self.partition.elr.extend(removed);
        self.partition.elr.retain(|member| !isr.contains(member));
        if isr.len() >= self.min_insync_replicas {
            self.partition.elr.clear();
        }
        self.partition.isr = isr;
        self.partition.partition_epoch += 1;
    }

    fn is_live(&self, id: i32) -> bool {
        !self.partition.replicas[id as usize].fenced
    }

    fn elect_if_needed(&mut self) {
        let PartitionState { leader, isr, .. } = &self.partition;
        if leader.is_some_and(|leader| isr.contains(&leader) && self.is_broker(leader)) {
            return;
        }
        let candidates = if isr.is_empty() { &self.partition.elr } else { isr };
        let elected = candidates.iter().copied().filter(|id| self.is_live(*id)).min_by_key(|id| !self.is_broker(*id));
        if elected != *leader {
            self.lead(elected);
        }
    }

    fn lead(&mut self, leader: Option<i32>) {
        self.partition.leader = leader;
        self.partition.leader_epoch += 1;
        self.partition.partition_epoch += 1;
        if let Some(leader) = leader.filter(|leader| !self.partition.isr.contains(leader)) {
            self.set_isr(vec![leader]);
        }
    }

    /// Moves the leadership to another in-sync replica. Returns whether the controller did it.
    pub fn elect(&mut self, id: i32) -> bool {
        let valid = self.partition.isr.contains(&id) && self.partition.leader != Some(id) && self.is_broker(id);
        if valid {
            self.lead(Some(id));
        }
        valid
    }

    /// Accepts more requests than the real controller, which limits their rate.
    pub fn move_leader(&mut self, from: Receiver, wish: LeaderMove) {
        let PartitionState { leader_epoch, partition_epoch, isr, elr, .. } = &self.partition;
        let is_current = (wish.leader_epoch, wish.partition_epoch) == (*leader_epoch, *partition_epoch);
        if is_current && self.is_live(from.broker_id) {
            // No schedule loses records without telling the controller.
            let leaves_witness = self.partition.leader == self.partition.witness;
            assert!(wish.reason == MoveReason::Unreachable || leaves_witness, "a follower accuses a complete leader");
            assert!(self.is_broker(from.broker_id), "the witness wants to replace an unreachable leader");
            if elr.contains(&from.broker_id) && isr.len() == 1 {
                self.lead(Some(from.broker_id));
            }
        }
    }

    /// Whether only an unclean election or a leading witness can end this state.
    pub fn has_no_candidate(&self) -> bool {
        self.partition.isr.iter().all(|id| !self.is_broker(*id)) && self.partition.elr.is_empty()
    }

    /// Elects a live replica that may lack committed records, if no other can lead.
    /// Returns whether the controller did it.
    pub fn elect_uncleanly(&mut self, id: i32) -> bool {
        let valid = self.leading_broker().is_none() && self.is_live(id) && self.is_broker(id);
        if valid {
            self.partition.elr.clear();
            self.partition.isr.clear();
            self.lead(Some(id));
        }
        valid
    }

    pub fn alter_partition(&mut self, request: &AlterPartition) -> Result<AlteredIsr, ErrorCode> {
        self.validate(request)?;
        self.set_isr(request.isr.iter().map(|member| member.broker_id).collect());
        self.elect_if_needed();
        let PartitionState { leader_epoch, partition_epoch, isr, .. } = &self.partition;
        Ok(AlteredIsr { leader_epoch: *leader_epoch, partition_epoch: *partition_epoch, isr: isr.clone() })
    }

    fn validate(&self, request: &AlterPartition) -> Result<(), ErrorCode> {
        let partition = &self.partition;
        let broker = |id: i32| partition.replicas[id as usize];
        let registered = |id, epoch| epoch == -1 || broker(id).epoch == epoch;
        if !registered(request.from.broker_id, request.from.broker_epoch) {
            Err(ErrorCode::StaleBrokerEpoch)
        } else if request.leader_epoch < partition.leader_epoch {
            Err(ErrorCode::FencedLeaderEpoch)
        } else if request.partition_epoch < partition.partition_epoch {
            Err(ErrorCode::InvalidUpdateVersion)
        } else if request.isr.iter().any(|m| !self.is_live(m.broker_id) || !registered(m.broker_id, m.broker_epoch)) {
            Err(ErrorCode::IneligibleReplica)
        } else {
            Ok(())
        }
    }
}

//! Random schedules of three brokers: crashes, lost responses, late proposals, failed directories, reassignments, new
//! settings and new controllers. Odd seeds also have a witness. Every second of these has two zones and two witnesses.
//!
//! `SEED` is the first seed, and `CONTROLLER_SCHEDULES` is the number of schedules.

use std::collections::{BTreeMap, BTreeSet};

use controller::{BrokerState, Lifecycle};
use host::sim::seeds;
use protocol::ErrorCode;
use protocol::messages::{AlterPartitionRequest, MetadataRecord};

use crate::brokers::invariants::*;
use crate::brokers::lifecycle::{exchange, running};
use crate::brokers::shell::{SECOND_WITNESS, Shell, WITNESS, directory, registration};

const REPLICAS: [i32; 3] = [2, 3, 1];
const NEIGHBORS: [i32; 2] = [2, 3];
const STEPS: usize = 400;

/// A deliberate mistake, which the invariants must detect.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    HideUncleanShutdown,
    OmitBrokerEpochs,
    CommitBelowMinIsr,
    KeepElrAfterNewSetting,
    KeepLeaders,
    AlwaysReportUncleanShutdown,
}

struct Process {
    lifecycle: Lifecycle,
    /// The epoch in the broker's log directories, or -1 after it lost records.
    stored_epoch: i64,
    has_failed_directory: bool,
}

struct World {
    shell: Shell,
    processes: BTreeMap<i32, Process>,
    proposal: Option<AlterPartitionRequest>,
    truth: Truth,
    mistake: Option<Mistake>,
    random: u64,
}

impl World {
    fn new(seed: u64, mistake: Option<Mistake>) -> World {
        let mut shell = Shell::new(&[
            ("min.insync.replicas", "2"),
            ("broker.session.timeout.ms", "3000"),
            ("broker.heartbeat.interval.ms", "500"),
            ("leader.imbalance.check.interval.seconds", "5"),
            ("unclean.leader.election.interval.ms", "5000"),
        ]);
        let has_zones = seed % 4 == 3;
        if has_zones {
            shell.racks = [(1, "a"), (2, "b"), (3, "b"), (WITNESS, "c"), (SECOND_WITNESS, "c")].into();
        }
        let start = |id| {
            (
                id,
                Process {
                    lifecycle: running(&mut shell, id),
                    stored_epoch: shell.epoch(id),
                    has_failed_directory: false,
                },
            )
        };
        let witnesses = (seed % 2 == 1).then_some(WITNESS).into_iter().chain(has_zones.then_some(SECOND_WITNESS));
        let processes = REPLICAS.into_iter().chain(witnesses).map(start).collect();
        shell.create(&[&REPLICAS]);
        for id in REPLICAS {
            shell.assign(id);
        }
        shell.loses = match mistake {
            Some(Mistake::KeepElrAfterNewSetting) => |record| matches!(record, MetadataRecord::ClearElr(_)),
            Some(Mistake::KeepLeaders) => {
                |record| matches!(record, MetadataRecord::PartitionChange(change) if change.leader != -2)
            }
            _ => shell.loses,
        };
        let mut truth = Truth::new(shell.partition(0));
        truth.neighbors = has_zones.then_some(NEIGHBORS);
        World { truth, shell, processes, proposal: None, mistake, random: seed }
    }

    /// SplitMix64.
    fn below(&mut self, limit: i64) -> i64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33) as i64 % limit
    }

    fn nodes(&self) -> Vec<i32> {
        REPLICAS.into_iter().chain(self.shell.image().cluster.witnesses()).collect()
    }

    fn process(&mut self, id: i32) -> &mut Process {
        self.processes.get_mut(&id).expect("each replica has a process")
    }

    fn run(mut self) -> Checked {
        for _ in 0..STEPS {
            self.step();
            self.check()?;
        }
        self.heal()
    }

    fn check(&mut self) -> Checked {
        self.truth.check(self.shell.image(), self.shell.partition(0))
    }

    fn step(&mut self) {
        let nodes = self.nodes();
        let id = nodes[self.below(nodes.len() as i64) as usize];
        let choice = self.below(6);
        match self.below(206) {
            0..90 => self.exchange(id, i64::from(choice == 0), choice == 1),
            90..115 => self.shell.uptime_ms += self.below(1000),
            115..135 => drop(self.shell.tick()),
            135..155 => {
                // The witness joins only if all other followers lag.
                let witness = self.shell.image().cluster.assigned_witness(self.shell.partition(0));
                let isr = match witness.filter(|_| choice < 3) {
                    Some(witness) => vec![self.shell.partition(0).leader, witness],
                    None => nodes.into_iter().filter(|_| self.below(4) > 0).collect(),
                };
                self.propose(isr);
            }
            155..170 => self.deliver(),
            170..186 => self.commit(),
            186..192 => self.restart(id, choice % 2 == 0, choice > 1),
            192..194 => self.process(id).lifecycle.shut_down(),
            194..196 => self.disconnect(id),
            196 => self.fail_directory(id),
            197 => self.shell.change_controller(),
            198 => self.set_min_isr(choice as usize % 3 + 1),
            200..205 => self.reassign(id, choice),
            205 => drop(self.shell.reassign(&[None])),
            _ => self.allow_unclean(choice < 2),
        }
    }

    fn exchange(&mut self, id: i32, metadata_lag: i64, loses_response: bool) {
        let epoch = self.shell.epoch(id);
        let mut lifecycle = self.process(id).lifecycle.clone();
        exchange(&mut self.shell, &mut lifecycle, metadata_lag);
        let stored_epoch = self.process(id).stored_epoch;
        if self.shell.epoch(id) != epoch && stored_epoch != epoch {
            // A process that has missed the response to its registration names an older epoch, but has its records.
            if stored_epoch < 0 {
                self.truth.complete.remove(&id);
            }
            self.truth.candidates_min = self.truth.candidates_min.saturating_sub(1);
        }
        match lifecycle.state() {
            _ if loses_response => return,
            BrokerState::ShuttingDown | BrokerState::Failed(_) => return self.restart(id, false, true),
            BrokerState::Recovery => lifecycle.recovered(),
            _ => {}
        }
        self.process(id).stored_epoch = lifecycle.broker_epoch().unwrap_or(stored_epoch);
        self.process(id).lifecycle = lifecycle;
    }

    fn restart(&mut self, id: i32, loses_records: bool, closes_connection: bool) {
        if closes_connection {
            self.disconnect(id);
        }
        let stored_epoch = if loses_records { -1 } else { self.process(id).stored_epoch };
        let previous_epoch = match self.mistake {
            Some(Mistake::HideUncleanShutdown) => self.shell.epoch(id),
            Some(Mistake::AlwaysReportUncleanShutdown) => -1,
            _ => stored_epoch,
        };
        let request = registration(id, self.below(i64::MAX) as u64 ^ self.random, previous_epoch);
        let lifecycle = Lifecycle::new(&self.shell.cluster.config, request, self.shell.uptime_ms);
        *self.process(id) = Process { lifecycle, stored_epoch, has_failed_directory: false };
    }

    fn disconnect(&mut self, id: i32) {
        let uptime_ms = self.shell.uptime_ms;
        self.shell.active.connection_closed(id as u64, uptime_ms);
        self.process(id).lifecycle.disconnected(uptime_ms);
    }

    fn fail_directory(&mut self, id: i32) {
        self.process(id).has_failed_directory = true;
        self.process(id).lifecycle.directory_failed(directory(id, 0));
    }

    /// The target has two or three replicas, because a single replica keeps its leadership after it has lost records.
    fn reassign(&mut self, first: i32, choice: i64) {
        let target: Vec<i32> = (0..2 + i32::from(choice < 2)).map(|step| (first + step) % 3 + 1).collect();
        let is_accepted = self.shell.reassign(&[Some(&target)]) == ErrorCode::None;
        assert_eq!(is_accepted, self.truth.copies(&target) > 1);
        assert!(self.mistake.is_some() || !is_accepted || self.shell.partition(0).target_replicas() == target);
    }

    fn set_min_isr(&mut self, min_isr: usize) {
        self.shell.configure("min.insync.replicas", min_isr);
        self.truth.min_isr = min_isr;
        self.truth.candidates_min = 0;
    }

    fn allow_unclean(&mut self, is_allowed: bool) {
        self.shell.configure("unclean.leader.election.enable", is_allowed);
        self.truth.allows_unclean = is_allowed;
    }

    fn replicates(&self, id: i32) -> bool {
        self.processes
            .get(&id)
            .is_some_and(|process| process.lifecycle.broker_epoch().is_some() && !process.has_failed_directory)
    }

    /// Followers catch up, and the leader sends a proposal that arrives later.
    fn propose(&mut self, mut isr: Vec<i32>) {
        if self.proposal.is_some() || !self.replicates(self.shell.partition(0).leader) {
            return;
        }
        isr.retain(|id| self.replicates(*id) && self.shell.image().cluster.is_assigned(self.shell.partition(0), *id));
        self.truth.complete.extend(&isr);
        let request = self.proposal.insert(self.shell.proposal(0, &isr));
        if self.mistake == Some(Mistake::OmitBrokerEpochs) {
            for member in request.topics[0].partitions[0].new_isr_with_epochs.iter_mut() {
                member.broker_epoch = -1;
            }
        }
    }

    fn deliver(&mut self) {
        if let Some(request) = self.proposal.take() {
            self.shell.alter(&request);
        }
    }

    /// The leader commits a record that only the ISR and the members of the current proposal have.
    fn commit(&mut self) {
        let partition = self.shell.partition(0);
        let proposals = self.proposal.iter().map(|request| &request.topics[0].partitions[0]);
        let current = proposals.filter(|proposal| proposal.partition_epoch == partition.partition_epoch);
        let proposed = current.flat_map(|proposal| &proposal.new_isr_with_epochs).map(|member| member.broker_id);
        let members: BTreeSet<i32> = proposed.chain(partition.isr.iter().copied()).collect();
        let min_isr = self.truth.min_isr.min(partition.replicas.len() - partition.incomplete_new_replicas());
        let is_enough =
            self.truth.copies(&partition.isr) >= min_isr || self.mistake == Some(Mistake::CommitBelowMinIsr);
        if is_enough && partition.leading_broker().is_some() && members.iter().all(|id| self.replicates(*id)) {
            self.truth.complete = members;
        }
    }

    /// Without further faults, all replicas must return to the ISR under the preferred leader.
    fn heal(&mut self) -> Checked {
        self.allow_unclean(false);
        self.shell.reassign(&[Some(&REPLICAS)]);
        for id in self.nodes() {
            self.restart(id, false, false);
        }
        for id in self.nodes().repeat(30) {
            self.shell.uptime_ms += 200;
            self.exchange(id, 0, false);
            self.check()?;
            self.shell.tick();
            self.check()?;
            self.propose(self.nodes());
            self.deliver();
            self.check()?;
        }
        let partition = self.shell.partition(0);
        require(partition.replicas == REPLICAS && !partition.is_reassigning(), "the reassignment did not complete")?;
        require(partition.isr == REPLICAS && partition.leader == REPLICAS[0], "the partition did not recover")
    }
}

#[test]
fn random_schedules_keep_the_invariants() {
    for seed in seeds("CONTROLLER_SCHEDULES", 0..500) {
        assert_eq!(World::new(seed, None).run(), Ok(()), "SEED={seed}");
    }
}

#[test]
fn the_invariants_detect_each_deliberate_mistake() {
    for (mistake, violation) in [
        (Mistake::HideUncleanShutdown, LOST_RECORDS),
        (Mistake::OmitBrokerEpochs, LOST_RECORDS),
        (Mistake::CommitBelowMinIsr, LOST_RECORDS),
        (Mistake::KeepElrAfterNewSetting, WRONG_ELR),
        (Mistake::KeepLeaders, SHARED_EPOCH),
        (Mistake::KeepLeaders, OFFLINE_MEMBER),
        (Mistake::AlwaysReportUncleanShutdown, FEW_CANDIDATES),
    ] {
        assert!(
            (0..500).any(|seed| World::new(seed, Some(mistake)).run() == Err(violation)),
            "{mistake:?}: {violation}"
        );
    }
}

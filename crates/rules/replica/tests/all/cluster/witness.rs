//! Two brokers and a witness: the invariants of `docs/internals/decisions/replication.md#the-witness`, and the
//! schedules that break them if a rule is missing.

use crate::cluster::faults::Fault;
use crate::cluster::message::Message;
use crate::cluster::random_schedules::run_with_witness;
use crate::cluster::world::{Event, World};

const A: usize = 0;
const B: usize = 1;
const W: usize = 2;

impl World {
    pub fn with_witness(fault: Option<Fault>) -> World {
        World::with(2, Some(W as i32), 2, fault)
    }

    /// Invariants 1 and 2. The controller learns of a lost disk only at the next start.
    pub fn check_copies(&self) {
        let partition = &self.controller.partition;
        let witnessed = &self.nodes[W].log;
        let first = witnessed.first_batch().map_or(witnessed.end(), |first| first.offset);
        let flushed = [A, B, W].map(|node| self.nodes[node].log.offsets().flushed);
        for (offset, record) in self.history.committed() {
            let has = [A, B, W].map(|node| offset < flushed[node] && self.nodes[node].log.get(offset) == Some(record));
            let copies = has.iter().filter(|has| **has).count();
            assert!(
                copies + self.disks_lost >= 2 || self.history.lost_records(),
                "a copy of record {offset} is missing"
            );
            for node in partition.isr.iter().chain(&partition.elr).map(|id| *id as usize) {
                let is_excused = self.disk_lost[node] || (node == W && offset < first);
                assert!(has[node] || is_excused, "node {node} can lead, but record {offset} is missing");
            }
        }
    }

    /// The leader gets a record every three seconds.
    pub fn produce_without(&mut self, absent: &[usize], seconds: usize) {
        for second in 0..seconds {
            self.heal_step(absent);
            let leader = self.controller.leading_broker().filter(|_| second % 3 == 0);
            leader.inspect(|leader| self.apply(Event::Produce(*leader)));
        }
    }

    /// Invariant 4: the two other nodes acknowledge a new record.
    pub fn commit_without(&mut self, absent: usize) {
        let newest = self.values;
        self.apply(Event::Fence(absent));
        let commits = (0..20).any(|_| {
            self.reconnect();
            self.produce_without(&[absent], 6);
            self.history.has_acknowledged_after(newest)
        });
        assert!(commits, "writes stop without node {absent}:\n{self}");
    }

    fn settle_without(&mut self, absent: &[usize]) {
        self.reconnect();
        for _ in 0..9 {
            self.heal_step(absent);
        }
    }

    fn kill(&mut self, broker: usize, disk_lost: bool) {
        self.apply(Event::Crash { broker, disk_lost, forget_high_watermark: false });
        self.apply(Event::Fence(broker));
    }

    fn isr(&self) -> Vec<usize> {
        [A, B, W].into_iter().filter(|node| self.controller.partition.isr.contains(&(*node as i32))).collect()
    }
}

/// Both brokers have four records, and A leads.
fn with_history(fault: Option<Fault>) -> World {
    let mut world = World::with_witness(fault);
    world.produce_without(&[], 12);
    world.settle_without(&[]);
    assert_eq!([A, B, W].map(|node| world.nodes[node].log.high_watermark), [4, 4, 0]);
    world
}

/// B is down, and A has committed further records with the witness.
fn witnessing(fault: Option<Fault>) -> World {
    let mut world = with_history(fault);
    world.kill(B, false);
    world.commit_without(B);
    world.settle_without(&[B]);
    assert_eq!((world.isr(), world.nodes[W].log.first_batch().map(|first| first.offset)), (vec![A, W], Some(3)));
    world
}

#[test]
fn writes_continue_while_the_nodes_fail_in_turn() {
    let mut world = with_history(None);
    for node in [A, B, W, A, W, B, A] {
        world.kill(node, false);
        world.commit_without(node);
    }
    world.heal();
}

fn lose_the_disk_of_the_last_broker(fault: Option<Fault>) {
    let mut world = witnessing(fault);
    world.kill(A, true);
    world.commit_without(A);
    world.heal();
}

#[test]
fn the_witness_and_the_absent_broker_together_replace_a_lost_disk() {
    lose_the_disk_of_the_last_broker(None);
}

/// Rule 6. The tests of `storage` show that a real log keeps the two offsets apart.
#[test]
#[should_panic(expected = "record 0 is missing")]
fn a_broker_deletes_the_history_if_the_witness_reports_its_first_offset() {
    lose_the_disk_of_the_last_broker(Some(Fault::FirstBatchAsLogStart));
}

#[test]
#[should_panic(expected = "is missing")]
fn random_schedules_find_a_witness_that_reports_its_first_offset() {
    for seed in 0..1_000 {
        run_with_witness(seed, Some(Fault::FirstBatchAsLogStart), false);
    }
}

/// Rule 1
#[test]
fn a_witness_that_has_missed_the_return_of_a_broker_does_not_join_with_the_log_that_it_discards_next() {
    let mut world = witnessing(None);
    world.settle_without(&[W]);
    assert_eq!(world.isr(), [A, B]);
    world.kill(B, false);
    world.nodes[W].process.as_mut().unwrap().metadata.clear();
    world.settle_without(&[B]);
    assert_eq!(world.isr(), [A]);
}

/// Rule 5
#[test]
fn an_eligible_witness_keeps_the_second_copy_after_a_restart() {
    let mut world = witnessing(None);
    world.kill(W, false);
    world.apply(Event::Start(W));
    world.apply(Event::ApplyMetadata { broker: W, at: 0 });
    world.kill(A, true);
    world.heal();
}

/// Rule 5
#[test]
fn a_witness_keeps_its_log_while_a_proposal_can_bring_it_into_the_isr() {
    let mut world = with_history(None);
    world.kill(B, false);
    assert!((0..9).any(|_| {
        world.heal_step(&[B]);
        world.messages.iter().any(|message| matches!(message, Message::AlterPartition(_)))
    }));
    // The registration is new metadata, in which the witness is still outside the ISR.
    world.apply(Event::Start(B));
    world.heal_step(&[B]);
    assert_eq!((world.isr(), world.nodes[W].log.end()), (vec![A, W], 4));
}

/// Rule 7, offsets
#[test]
fn a_broker_with_a_new_disk_waits_for_the_other_broker() {
    // With more time, it has copied a part of the history.
    for seconds in [0, 3] {
        let mut world = witnessing(None);
        world.kill(B, true);
        for _ in 0..seconds {
            world.heal_step(&[]);
        }
        world.kill(A, false);
        world.settle_without(&[A]);
        assert_eq!((world.isr(), world.nodes[B].log.end()), (vec![W], seconds));
        world.heal();
    }
}

/// Rule 7, epochs
#[test]
fn a_broker_that_has_diverged_before_the_first_batch_waits_for_the_other_broker() {
    let mut world = with_history(None);
    for _ in 0..9 {
        world.apply(Event::Produce(A));
    }
    world.apply(Event::Flush(A));
    world.kill(A, false);
    for _ in 0..2 {
        world.commit_without(A);
    }
    world.kill(W, true);
    world.settle_without(&[A]);
    world.kill(B, false);
    world.settle_without(&[B]);
    assert_eq!((world.isr(), world.nodes[A].log.end()), (vec![W], 13));
    world.heal();
}

#[test]
fn a_leader_that_fails_right_after_it_has_deleted_all_records_returns_through_the_witness() {
    let mut world = witnessing(None);
    world.apply(Event::DeleteRecords(A));
    world.kill(A, false);
    world.commit_without(B);
}

#[test]
fn a_broker_that_alone_has_deleted_all_records_follows_the_witness_without_being_eligible() {
    let mut world = with_history(None);
    world.apply(Event::DeleteRecords(A));
    world.kill(A, false);
    world.commit_without(A);
    world.kill(B, true);
    world.commit_without(B);
    world.heal();
}

#[test]
fn a_broker_does_not_copy_the_records_again_that_it_alone_has_deleted() {
    for seconds in 0..8 {
        let mut world = with_history(None);
        world.apply(Event::DeleteRecords(A));
        world.kill(A, false);
        world.commit_without(A);
        for _ in 0..seconds {
            world.heal_step(&[]);
        }
        world.kill(B, true);
        world.commit_without(B);
        world.heal();
    }
}

#[test]
fn a_broker_skips_no_new_records_at_the_offsets_that_it_has_deleted_before_an_unclean_election() {
    for loses_witness in [false, true] {
        let mut world = with_history(None);
        world.apply(Event::DeleteRecords(A));
        world.kill(A, false);
        world.kill(B, true);
        world.settle_without(&[A]);
        world.apply(Event::ElectUncleanly(B));
        world.commit_without(A);
        world.settle_without(&[A]);
        world.kill(W, loses_witness);
        world.settle_without(&[A]);
        world.kill(B, false);
        world.settle_without(&[B]);
        world.heal();
    }
}

/// Rule 9
#[test]
fn a_broker_that_has_skipped_deleted_records_follows_a_witness_that_still_has_them() {
    let mut world = witnessing(None);
    world.apply(Event::DeleteRecords(A));
    assert!((0..9).any(|_| {
        world.heal_step(&[W]);
        world.nodes[B].log.offsets().start > 0
    }));
    world.kill(A, true);
    world.commit_without(A);
    world.heal();
}

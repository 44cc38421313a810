//! Leaders that lack records or are silent, and replicas that are slow.

use replica::MoveReason;

use super::*;

/// The leader's epoch 5 ends at offset 2, below the follower's high watermark of 4.
const SHORT_LEADER: FetchAnswer = FetchAnswer::DivergingEpoch {
    leader: EpochEnd { epoch: 5, end_offset: 2 },
    local: Some(EpochEnd { epoch: 5, end_offset: 10 }),
};

fn follower_with(isr: &[i32], elr: &[i32]) -> Replica {
    let mut replica = Replica::new(2, SETTINGS, 4);
    replica.role_changed(now(0, 10), &PartitionState { elr: elr.to_vec(), ..partition(isr) });
    effects(&mut replica);
    replica
}

fn moves(effects: &[Effect]) -> Vec<MoveReason> {
    effects
        .iter()
        .filter_map(|effect| if let Effect::MoveLeader(wish) = effect { Some(wish.reason) } else { None })
        .collect()
}

/// Returns whether the follower removes records, and its requests for another leader.
fn answered(follower: &mut Replica, at_ms: i64, answer: FetchAnswer) -> (bool, Vec<MoveReason>) {
    follower.fetch_answered(now(at_ms, 10), &fetch(2, 10).position, answer);
    let effects = effects(follower);
    (
        effects.iter().any(|effect| matches!(effect, Effect::Truncate { .. } | Effect::TruncateFully { .. })),
        moves(&effects),
    )
}

#[test]
fn an_eligible_follower_never_truncates_committed_records_and_asks_to_lead() {
    for answer in [SHORT_LEADER, FetchAnswer::OutOfRange { log_start: 0, log_end: 3 }] {
        for mut follower in [follower_with(&[1, 2], &[]), follower_with(&[1], &[2])] {
            for at_ms in [1, 86_400_000] {
                assert_eq!(answered(&mut follower, at_ms, answer), (false, vec![MoveReason::LacksRecords]));
            }
        }
    }
}

#[test]
fn a_follower_truncates_uncommitted_records_at_once() {
    let answer = FetchAnswer::OutOfRange { log_start: 0, log_end: 4 };
    assert_eq!(answered(&mut follower_with(&[1, 2], &[]), 1, answer), (true, vec![]));
}

#[test]
fn an_ineligible_follower_waits_ten_minutes_for_the_elr() {
    assert_eq!(answered(&mut follower_with(&[1], &[]), 1, SHORT_LEADER), (true, vec![]));
    let mut follower = follower_with(&[1], &[3]);
    let truncates = [1, 600_000, 600_001].map(|at_ms| answered(&mut follower, at_ms, SHORT_LEADER).0);
    assert_eq!(truncates, [false, false, true]);
}

#[test]
fn with_a_controller_of_apache_kafka_an_eligible_follower_waits_ten_minutes() {
    let mut follower = follower_with(&[1], &[2]);
    follower.moves_unsupported();
    assert_eq!([1, 600_001].map(|at_ms| answered(&mut follower, at_ms, SHORT_LEADER).0), [false, true]);
}

#[test]
fn only_a_follower_in_the_elr_replaces_a_silent_leader() {
    let ticked = |mut follower: Replica, at_ms| {
        follower.tick(now(at_ms, 10));
        moves(&effects(&mut follower))
    };
    assert_eq!(ticked(follower_with(&[1], &[2]), 10_000), [MoveReason::Unreachable]);
    assert_eq!(ticked(follower_with(&[1], &[2]), 9_999), []);
    assert_eq!(ticked(follower_with(&[1, 2], &[]), 10_000), []);
    assert_eq!(ticked(follower_with(&[1], &[3]), 10_000), []);
}

/// A leader that receives a record each second, and a controller that accepts all proposals.
struct Load {
    leader: Replica,
    state: PartitionState,
    second: i64,
    acks_all: bool,
    /// The seconds at which the ISR has changed, and its sizes.
    changes: Vec<(i64, usize)>,
    moves: Vec<(i64, MoveReason)>,
}

impl Load {
    fn new(isr: &[i32]) -> Load {
        Load {
            leader: leader(isr),
            state: partition(isr),
            second: 0,
            acks_all: true,
            changes: Vec::new(),
            moves: Vec::new(),
        }
    }

    fn at(&self, delay_ms: i64) -> Now {
        now(self.second * 1000 + delay_ms, 10 + self.second)
    }

    /// Each follower confirms after its delay. The leader's own writes take `write_ms`.
    fn run(&mut self, seconds: i64, write_ms: i64, delays_ms: &[(i32, i64)]) -> &mut Load {
        for _ in 0..seconds {
            self.second += 1;
            self.leader.log_advanced(self.at(0));
            self.leader.commit_awaited(self.at(0).uptime_ms, if self.acks_all { self.at(0).log.end } else { 0 });
            for &(id, delay_ms) in delays_ms {
                let now = self.at(delay_ms);
                fetched(&mut self.leader, now, fetch(id, now.log.end)).expect("the position is valid");
            }
            self.leader.disk_measured(self.at(999), write_ms);
            self.leader.tick(self.at(999));
            for effect in effects(&mut self.leader) {
                self.execute(effect);
            }
        }
        self
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::AlterPartition { isr, .. } => {
                self.state.isr = isr.iter().map(|member| member.broker_id).collect();
                self.state.partition_epoch += 1;
                self.leader.role_changed(self.at(999), &self.state);
                self.changes.push((self.second, isr.len()));
            }
            Effect::MoveLeader(wish) => self.moves.push((self.second, wish.reason)),
            _ => {}
        }
    }
}

const QUICK: &[(i32, i64)] = &[(2, 5), (3, 10)];
const SLOW: &[(i32, i64)] = &[(2, 5), (3, 900)];

#[test]
fn a_slow_follower_leaves_and_returns_after_a_probation_that_doubles() {
    let mut load = Load::new(&[1, 2, 3]);
    load.run(30, 1, SLOW).run(50, 1, QUICK).run(20, 1, SLOW).run(50, 1, QUICK);
    assert_eq!(load.changes, [(12, 2), (40, 3), (91, 2), (120, 3)]);
}

#[test]
fn a_slow_follower_stays_if_no_other_one_is_outside_the_zone_of_the_leader() {
    for (neighbor, in_sync) in [(2, &[1, 2, 3][..]), (3, &[1, 2])] {
        let mut load = Load::new(&[1, 2, 3]);
        load.state.neighbors = vec![neighbor];
        load.leader.role_changed(now(0, 10), &load.state);
        assert_eq!(load.run(30, 1, SLOW).state.isr, in_sync);
    }
}

#[test]
fn a_slow_follower_is_found_if_the_quick_one_confirms_before_the_flush_of_the_leader() {
    let mut leader = leader(&[1, 2, 3]);
    for end in 11..30 {
        fetched(&mut leader, now(end * 1000, end), fetch(2, end)).unwrap();
        leader.commit_awaited(end * 1000 + 1, end);
        fetched(&mut leader, now(end * 1000 + 900, end), fetch(3, end)).unwrap();
    }
    let removes = |effect: &Effect| matches!(effect, Effect::AlterPartition { isr, .. } if isr.len() == 2);
    assert!(effects(&mut leader).iter().any(removes));
}

#[test]
fn a_follower_that_catches_up_is_not_slow() {
    let mut load = Load::new(&[1, 2]);
    for _ in 0..60 {
        let now = load.run(1, 1, &[(2, 5)]).at(999);
        fetched(&mut load.leader, now, fetch(3, now.log.end - 5)).expect("the position is valid");
        assert_eq!(load.leader.slow_followers(now.uptime_ms).count(), 0);
    }
}

#[test]
fn the_high_watermark_does_not_wait_for_a_removed_slow_follower() {
    let mut load = Load::new(&[1, 2, 3]);
    load.run(30, 1, SLOW).run(1, 1, &[(2, 5)]);
    assert_eq!(load.leader.high_watermark(), load.at(0).log.end);
}

#[test]
fn a_slow_follower_returns_at_once_if_the_minimum_needs_it() {
    let mut load = Load::new(&[1, 2, 3]);
    load.run(30, 1, SLOW);
    load.state.isr = vec![1];
    load.state.partition_epoch = 99;
    load.state.replicas[1].fenced = true;
    load.leader.role_changed(load.at(999), &load.state);
    assert_eq!(load.run(1, 1, &[(3, 900)]).state.isr, [1, 3]);
}

#[test]
fn distance_overload_and_changing_speed_remove_no_follower() {
    assert_eq!(Load::new(&[1, 2, 3]).run(100, 1, &[(2, 5), (3, 155)]).changes, []);
    assert_eq!(Load::new(&[1, 2, 3]).run(100, 900, &[(2, 850), (3, 900)]).changes, []);
    assert_eq!(Load { acks_all: false, ..Load::new(&[1, 2, 3]) }.run(100, 1, SLOW).changes, []);
    let mut load = Load::new(&[1, 2, 3]);
    for _ in 0..20 {
        _ = load.run(4, 1, SLOW).run(4, 1, QUICK);
    }
    assert_eq!(load.changes, []);
}

#[test]
fn a_leader_stays_if_all_disks_are_slow() {
    assert_eq!(Load::new(&[1, 2, 3]).run(100, 900, &[(2, 850), (3, 900)]).moves, []);
}

#[test]
fn a_slow_leader_asks_for_ten_seconds_and_then_stays_for_ten_minutes() {
    let mut load = Load::new(&[1, 2, 3]);
    let seconds: Vec<i64> = load.run(611, 900, QUICK).moves.iter().map(|(second, _)| *second).collect();
    assert_eq!(seconds, Vec::from_iter((11..21).chain([611])));
    assert_eq!(load.moves[0].1, MoveReason::Unfit);
}

#[test]
fn a_leader_hands_over_only_records_that_its_followers_have() {
    let mut load = Load::new(&[1, 2, 3]);
    let is_acknowledged = |load: &Load| load.leader.is_acknowledged(load.at(999).uptime_ms, 5, load.at(0).log.end);
    assert_eq!(is_acknowledged(load.run(8, 900, QUICK).run(2, 900, &[(2, 5)])), Ok(true));
    assert_eq!(is_acknowledged(load.run(2, 900, &[(2, 5)])), Ok(false));
    assert_eq!(load.moves, []);
    assert_eq!(is_acknowledged(load.run(1, 900, QUICK)), Ok(true));
    assert_eq!(load.moves, [(13, MoveReason::Unfit)]);
}

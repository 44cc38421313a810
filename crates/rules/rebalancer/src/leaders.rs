//! Chooses the preferred leaders: evens out their count and their traffic.

use crate::placement::{Placement, Step};
use crate::search::{self, Rules};
use crate::{Broker, Partition, Role};

/// Moves the preferred leader of each partition to the front of its `replicas`.
pub fn choose(
    brokers: &[Broker],
    partitions: &[Partition],
    current: &[Vec<usize>],
    mut replicas: Vec<Vec<usize>>,
    tolerance: f64,
) -> Vec<Vec<usize>> {
    let current = leaders(current);
    let mut placement = Placement::new(brokers, partitions, &current, &leaders(&replicas), |_| 0, tolerance);
    search::improve(&mut placement, &LeaderRules { brokers, replicas: &replicas });

    for (replicas, leader) in replicas.iter_mut().zip(placement.finish()) {
        replicas.sort_by_key(|broker| !leader.contains(broker));
    }
    replicas
}

fn leaders(replicas: &[Vec<usize>]) -> Vec<Vec<usize>> {
    replicas.iter().map(|replicas| replicas.iter().copied().take(1).collect()).collect()
}

struct LeaderRules<'a> {
    brokers: &'a [Broker],
    replicas: &'a [Vec<usize>],
}

impl Rules for LeaderRules<'_> {
    fn destinations<'a>(&'a self, _: &'a Placement, partition: usize, _: usize) -> &'a [usize] {
        &self.replicas[partition]
    }

    fn permits(&self, placement: &Placement, step: Step) -> bool {
        self.brokers[step.to].role == Role::Balanced && placement.partitions[step.partition].is_movable
    }

    fn is_free(&self, _: &Placement, _: usize, _: usize) -> bool {
        true
    }
}

//! Places the replicas: drains brokers, repairs the spread over racks, and evens out count, size and traffic.

use std::cmp::Reverse;

use crate::placement::{Placement, Step};
use crate::search::{self, Rules};
use crate::{Broker, Partition, Role};

/// Returns the new replicas of each partition.
pub fn place(brokers: &[Broker], partitions: &[Partition], current: &[Vec<usize>], tolerance: f64) -> Vec<Vec<usize>> {
    let mut placement = Placement::new(brokers, partitions, current, current, |it| it.bytes, tolerance);
    let rules = ReplicaRules::new(brokers);

    // Large replicas go first, because small replicas fit into the remaining space.
    let mut by_size: Vec<usize> = (0..partitions.len()).collect();
    by_size.sort_by_key(|partition| Reverse(partitions[*partition].bytes));
    for partition in by_size {
        while let Some(step) = rules.required_step(&placement, partition) {
            placement.apply(step);
        }
    }

    search::improve(&mut placement, &rules);
    placement.finish()
}

struct ReplicaRules<'a> {
    brokers: &'a [Broker],
    /// The rack of each broker, as the index of the first broker in that rack.
    racks: Vec<usize>,
    is_drain: bool,
}

impl ReplicaRules<'_> {
    fn new(brokers: &[Broker]) -> ReplicaRules<'_> {
        let first_in_rack = |broker: &Broker| brokers.iter().position(|it| it.rack.is_some() && it.rack == broker.rack);
        let racks = brokers.iter().enumerate().map(|(index, broker)| first_in_rack(broker).unwrap_or(index)).collect();
        ReplicaRules { brokers, racks, is_drain: brokers.iter().any(|broker| broker.role == Role::Drained) }
    }

    /// Returns the best step that a partition needs at any price.
    fn required_step(&self, placement: &Placement, partition: usize) -> Option<Step> {
        let holders = placement.holders(partition);
        let sources = holders.iter().filter(|from| self.should_leave(holders, **from));
        let steps = sources.flat_map(|&from| placement.balanced.iter().map(move |&to| Step { partition, from, to }));
        let possible = steps.filter(|step| !holders.contains(&step.to) && self.can_copy(placement, *step));

        let rack_gain = |step: &Step| self.rack_gain(holders, *step);
        let highest = possible.clone().map(|step| rack_gain(&step)).max().filter(|gain| self.is_drain || *gain > 0)?;
        let mut candidates: Vec<Step> = possible.filter(|step| rack_gain(step) == highest).collect();

        // The last candidate wins a tie.
        candidates.sort_by_cached_key(|step| placement.topic_gain(*step));
        search::best(candidates.into_iter().map(|step| (step, placement.profit(step)))).map(|(step, _)| step)
    }

    fn should_leave(&self, holders: &[usize], broker: usize) -> bool {
        match self.brokers[broker].role {
            Role::Balanced => !self.is_drain && self.others_in_rack(holders, broker, self.racks[broker]) > 0,
            Role::Excluded => false,
            Role::Drained => true,
        }
    }

    /// Returns how much a step lowers the number of replica pairs that share a rack.
    fn rack_gain(&self, holders: &[usize], Step { from, to, .. }: Step) -> isize {
        self.others_in_rack(holders, from, self.racks[from]) - self.others_in_rack(holders, from, self.racks[to])
    }

    /// Counts the replicas that stay in a rack.
    fn others_in_rack(&self, holders: &[usize], leaving: usize, rack: usize) -> isize {
        let staying = holders.iter().filter(|it| **it != leaving && self.brokers[**it].role != Role::Drained);
        staying.filter(|broker| self.racks[**broker] == rack).count().cast_signed()
    }

    fn can_copy(&self, placement: &Placement, step: Step) -> bool {
        let partition = &placement.partitions[step.partition];
        let incoming_bytes = placement.incoming_bytes(step.to) + u128::from(partition.bytes);
        // A full disk has no space for an empty replica either.
        let fits = incoming_bytes < u128::from(self.brokers[step.to].incoming_bytes_max);
        partition.is_movable && (fits || !placement.is_new(step.partition, step.to))
    }
}

impl Rules for ReplicaRules<'_> {
    fn destinations<'a>(&'a self, placement: &'a Placement, partition: usize, from: usize) -> &'a [usize] {
        if self.is_drain && !placement.is_new(partition, from) { &[] } else { &placement.balanced }
    }

    fn permits(&self, placement: &Placement, step: Step) -> bool {
        self.rack_gain(placement.holders(step.partition), step) >= 0 && self.can_copy(placement, step)
    }

    fn is_free(&self, placement: &Placement, partition: usize, from: usize) -> bool {
        placement.is_new(partition, from)
    }
}

//! The uniform assignor.
//!
//! 1. Members keep the partitions to which they still subscribe.
//! 2. Each free partition goes to the subscriber with the fewest partitions.
//! 3. The member with the most partitions gives one to the subscriber with the fewest, until they differ by at most
//!    one.
//!
//! With equal subscriptions, no member both gives and receives, so the number of moves is minimal.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::{Partitions, Spec};
use crate::consumer::of_topic;

/// With different subscriptions, a move can enable a move for an earlier member. Each round visits all members again.
const ROUNDS_MAX: usize = 16;
/// Limits the time of step 3 to a fraction of a second.
/// Only different subscriptions can reach it; the result is then valid, but less even.
const FAILED_PROBES_MAX: usize = 10_000_000;

pub(super) fn assign(spec: &Spec) -> Vec<Partitions> {
    let mut plan = Plan::new(spec);
    let free = plan.keep_previous();

    // Topics with few subscribers come first, while those members have room.
    let mut topics: Vec<usize> = (0..free.len()).collect();
    let subscriber_counts = spec.subscriber_counts();
    topics.sort_by_key(|topic| subscriber_counts[*topic]);
    for topic in topics {
        plan.distribute(topic, &free[topic]);
    }

    for _ in 0..ROUNDS_MAX {
        if !plan.balance() {
            break;
        }
    }
    plan.assignments.iter().map(|assignment| assignment.to_target(spec)).collect()
}

/// The partitions of a member.
#[derive(Clone, Default)]
struct MemberAssignment {
    /// The partition numbers of each topic. No list is empty.
    topics: BTreeMap<usize, Vec<i32>>,
    load: usize,
}

impl MemberAssignment {
    fn push(&mut self, topic: usize, number: i32) {
        self.topics.entry(topic).or_default().push(number);
        self.load += 1;
    }

    fn pop(&mut self, topic: usize) -> Option<i32> {
        let numbers = self.topics.get_mut(&topic)?;
        let number = numbers.pop()?;
        if numbers.is_empty() {
            self.topics.remove(&topic);
        }
        self.load -= 1;
        Some(number)
    }

    fn to_target(&self, spec: &Spec) -> Partitions {
        self.topics.iter().flat_map(|(topic, numbers)| of_topic(spec.topics[*topic].0, numbers)).collect()
    }
}

struct Plan<'a> {
    spec: &'a Spec<'a>,
    assignments: Vec<MemberAssignment>,
    /// The load and the position of each member.
    by_load: BTreeSet<(usize, usize)>,
    /// For each member, the topic after the last one that it received.
    /// A member thus receives partitions of many topics.
    next_topics: Vec<usize>,
    failed_probes: usize,
}

impl<'a> Plan<'a> {
    fn new(spec: &'a Spec<'a>) -> Plan<'a> {
        let count = spec.members.len();
        let assignments = vec![MemberAssignment::default(); count];
        Plan { spec, assignments, by_load: BTreeSet::new(), next_topics: vec![0; count], failed_probes: 0 }
    }

    /// Returns the free partition numbers of each topic.
    fn keep_previous(&mut self) -> Vec<Vec<i32>> {
        let spec = self.spec;
        let positions: BTreeMap<_, _> = spec.topics.iter().enumerate().map(|(topic, (id, _))| (*id, topic)).collect();
        let mut is_free: Vec<Vec<bool>> = spec.topics.iter().map(|(_, size)| vec![true; *size]).collect();
        for (member, subscriber) in spec.members.iter().enumerate() {
            for id in subscriber.target {
                if let Some(&topic) = positions.get(&id.topic_id)
                    && spec.is_subscribed(member, topic)
                    && let Some(is_free) = usize::try_from(id.partition).ok().and_then(|at| is_free[topic].get_mut(at))
                    && *is_free
                {
                    *is_free = false;
                    self.assignments[member].push(topic, id.partition);
                }
            }
            self.by_load.insert((self.assignments[member].load, member));
        }

        let numbers =
            |flags: Vec<bool>| (0..).zip(flags).filter_map(|(number, is_free)| is_free.then_some(number)).collect();
        is_free.into_iter().map(numbers).collect()
    }

    fn distribute(&mut self, topic: usize, numbers: &[i32]) {
        let subscribers = self.by_load.iter().filter(|(_, member)| self.spec.is_subscribed(*member, topic));
        let mut lightest: BinaryHeap<_> = subscribers.take(numbers.len()).copied().map(Reverse).collect();
        for number in numbers {
            let Some(Reverse((load, member))) = lightest.pop() else { return };
            self.change(member, |assignment| assignment.push(topic, *number));
            lightest.push(Reverse((load + 1, member)));
        }
    }

    /// Visits the members from the heaviest to the lightest. Returns whether a partition has moved.
    fn balance(&mut self) -> bool {
        let mut donors = self.by_load.clone();
        let mut has_moved = false;
        while let Some((load, donor)) = donors.pop_last() {
            let Some((recipient, topic)) = self.find_move(donor) else { continue };
            let Some(number) = self.change(donor, |assignment| assignment.pop(topic)) else { continue };

            donors.remove(&(self.assignments[recipient].load, recipient));
            self.change(recipient, |assignment| assignment.push(topic, number));
            donors.extend([(load - 1, donor), (self.assignments[recipient].load, recipient)]);
            self.next_topics[recipient] = topic + 1;
            has_moved = true;
        }
        has_moved
    }

    /// Finds the lightest member that can take a partition from the donor and evens the loads, and the topic of that
    /// partition.
    fn find_move(&mut self, donor: usize) -> Option<(usize, usize)> {
        let MemberAssignment { topics, load } = &self.assignments[donor];
        let mut unfit_subscriptions = BTreeSet::new();
        for &(_, member) in self.by_load.iter().take_while(|(lighter, _)| lighter + 1 < *load) {
            if self.failed_probes > FAILED_PROBES_MAX {
                break;
            }
            // A member cannot take a topic if a lighter member with the same subscription could not.
            if unfit_subscriptions.insert(self.spec.members[member].subscription) {
                let next = self.next_topics[member];
                for (topic, _) in topics.range(next..).chain(topics.range(..next)) {
                    if self.spec.is_subscribed(member, *topic) {
                        return Some((member, *topic));
                    }
                    self.failed_probes += 1;
                }
            }
            self.failed_probes += 1;
        }
        None
    }

    fn change<T>(&mut self, member: usize, change: impl FnOnce(&mut MemberAssignment) -> T) -> T {
        self.by_load.remove(&(self.assignments[member].load, member));
        let result = change(&mut self.assignments[member]);
        self.by_load.insert((self.assignments[member].load, member));
        result
    }
}

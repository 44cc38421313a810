//! The brokers that hold each partition, and the profit of a change. Brokers and partitions are indexes.
//!
//! The imbalance is half the sum of the squared loads of all brokers. The profit of a step is the imbalance that it
//! removes, minus its price.

use std::array;
use std::collections::{BTreeMap, BTreeSet};

use crate::{Broker, Partition, Role};

/// A count, a size and a traffic, each as a fraction of the average of the brokers.
type Load = [f64; 3];

/// The smallest averages that serve as units: 1 partition, 1 MiB and 1 MiB/s. Differences far below them are noise.
const UNITS_MIN: Load = [1.0, 1_048_576.0, 1_048_576.0];
/// The price of an empty partition, as a fraction of the smallest gain from more even counts.
const BASE_PRICE: f64 = 0.01;
/// The part of the price that also applies to a revision of the plan. It prevents long series of tiny improvements.
const REVISION_PRICE: f64 = 0.3;

/// Moves a replica, or the leadership, of a partition to another broker.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub partition: usize,
    pub from: usize,
    pub to: usize,
}

/// The current and the planned holders of each partition. The holders are either all replicas, or only the leader.
pub struct Placement<'a> {
    pub partitions: &'a [Partition],
    /// The brokers with [`Role::Balanced`].
    pub balanced: Vec<usize>,
    current: &'a [Vec<usize>],
    planned: Vec<Vec<usize>>,
    /// The load that each partition adds to a holder.
    weights: Vec<Load>,
    holdings: Vec<Holding>,
    tolerance: f64,
    has_steps: bool,
}

/// The planned partitions of a broker.
#[derive(Clone, Default)]
struct Holding {
    /// The partitions with reversed bits. This order mixes the topics.
    partitions: BTreeSet<usize>,
    count_by_topic: BTreeMap<usize, i32>,
    load: Load,
    incoming_bytes: u128,
}

impl<'a> Placement<'a> {
    /// Starts with the `planned` holders. `bytes` returns the size that a partition adds to a holder.
    pub fn new(
        brokers: &[Broker],
        partitions: &'a [Partition],
        current: &'a [Vec<usize>],
        planned: &[Vec<usize>],
        bytes: fn(&Partition) -> u64,
        tolerance: f64,
    ) -> Placement<'a> {
        let balanced: Vec<usize> = (0..brokers.len()).filter(|index| brokers[*index].role == Role::Balanced).collect();
        let absolute: Vec<Load> = partitions.iter().map(|it| [1.0, bytes(it) as f64, it.traffic as f64]).collect();
        let mut placement = Placement {
            partitions,
            current,
            planned: planned.to_vec(),
            weights: relative(&absolute, planned, balanced.len()),
            holdings: vec![Holding::default(); brokers.len()],
            balanced,
            tolerance,
            has_steps: false,
        };

        for (partition, holders) in planned.iter().enumerate() {
            for broker in holders.iter() {
                placement.account(partition, *broker, 1);
            }
        }
        placement
    }

    /// Returns the planned holders of a partition.
    pub fn holders(&self, partition: usize) -> &[usize] {
        &self.planned[partition]
    }

    /// Returns whether a broker would be a new holder of a partition.
    pub fn is_new(&self, partition: usize, broker: usize) -> bool {
        !self.current[partition].contains(&broker)
    }

    /// Returns all partitions of a broker, in a cyclic order that starts at the position of `first`.
    pub fn held_by(&self, broker: usize, first: usize) -> impl Iterator<Item = usize> {
        let held = &self.holdings[broker].partitions;
        let first = first.reverse_bits();
        held.range(first..).chain(held.range(..first)).map(|key| key.reverse_bits())
    }

    /// Returns the number of partitions of a broker.
    pub fn count(&self, broker: usize) -> usize {
        self.holdings[broker].partitions.len()
    }

    /// Returns the load of a broker as one number.
    pub fn load(&self, broker: usize) -> f64 {
        self.holdings[broker].load.iter().sum()
    }

    /// Returns the load of a partition as one number.
    pub fn weight(&self, partition: usize) -> f64 {
        dot(self.weights[partition], self.weights[partition]).sqrt()
    }

    /// Returns the total size of the new partitions of a broker.
    pub fn incoming_bytes(&self, broker: usize) -> u128 {
        self.holdings[broker].incoming_bytes
    }

    /// Returns a positive number if a step spreads its topic more evenly, and a negative number if it concentrates the
    /// topic.
    pub fn topic_gain(&self, step: Step) -> i32 {
        let topic = self.partitions[step.partition].topic;
        let count = |broker: usize| self.holdings[broker].count_by_topic.get(&topic).copied().unwrap_or(0);
        count(step.from) - count(step.to) - 1
    }

    /// Returns the profit of a single step.
    pub fn profit(&self, step: Step) -> f64 {
        self.profits(step.partition, step.from)(step.to)
    }

    /// Returns the profit of a step as a function of its destination.
    /// The search spends most of its time in that function.
    pub fn profits(&self, partition: usize, from: usize) -> impl Fn(usize) -> f64 {
        let weight = self.weights[partition];
        let current = &self.current[partition][..];

        // A step lowers the imbalance by weight · (load of `from` - weight - load of `to`). This is the part of it
        // that does not depend on the destination.
        let relief = dot(weight, self.holdings[from].load) - dot(weight, weight);

        // The price depends on how the number of new holders changes.
        let dropped = f64::from(self.is_new(partition, from));
        let [to_current, to_new] = [0.0, 1.0].map(|added| relief - self.price(partition, added - dropped));

        move |to| {
            let profit_if_empty = if current.contains(&to) { to_current } else { to_new };
            profit_if_empty - dot(weight, self.holdings[to].load)
        }
    }

    /// Returns the additional profit if a broker receives one of these partitions and gives the other partition away.
    pub fn overlap(&self, first: usize, second: usize) -> f64 {
        dot(self.weights[first], self.weights[second])
    }

    /// A step pays for a new holder, and gets a refund if it removes a new holder from the plan.
    fn price(&self, partition: usize, new_holders: f64) -> f64 {
        // A plan aims at half of the tolerance, so that a small change of the load does not cause another plan.
        let tolerance = if self.has_steps { self.tolerance / 2.0 } else { self.tolerance };
        let [count, bytes, traffic] = self.weights[partition];
        let share = REVISION_PRICE + (1.0 - REVISION_PRICE) * new_holders;
        share * (tolerance * (bytes + traffic) + BASE_PRICE * count * count)
    }

    /// Adds a step to the plan.
    pub fn apply(&mut self, Step { partition, from, to }: Step) {
        let holders = &mut self.planned[partition];
        assert!(!holders.contains(&to), "a broker holds a partition only once");
        *holders.iter_mut().find(|holder| **holder == from).expect("a step starts at a holder") = to;
        self.account(partition, from, -1);
        self.account(partition, to, 1);
        self.has_steps = true;
    }

    /// Adds a partition to a broker if `sign` is 1, and removes it if `sign` is -1.
    fn account(&mut self, partition: usize, broker: usize, sign: i32) {
        let Partition { topic, bytes, .. } = self.partitions[partition];
        let incoming_bytes = if self.is_new(partition, broker) { i128::from(bytes) } else { 0 };
        let holding = &mut self.holdings[broker];
        if sign > 0 {
            holding.partitions.insert(partition.reverse_bits());
        } else {
            holding.partitions.remove(&partition.reverse_bits());
        }

        *holding.count_by_topic.entry(topic).or_default() += sign;
        holding.load = array::from_fn(|kind| holding.load[kind] + f64::from(sign) * self.weights[partition][kind]);
        holding.incoming_bytes = holding.incoming_bytes.saturating_add_signed(i128::from(sign) * incoming_bytes);
    }

    /// Returns the planned holders of all partitions. Holders that stay have their current positions.
    pub fn finish(self) -> Vec<Vec<usize>> {
        let in_order = |(current, planned): (&Vec<usize>, &Vec<usize>)| {
            let mut new = planned.iter().filter(|broker| !current.contains(broker));
            current.iter().filter_map(|it| if planned.contains(it) { Some(it) } else { new.next() }).copied().collect()
        };
        self.current.iter().zip(&self.planned).map(in_order).collect()
    }
}

/// Divides the loads of the partitions by the average load of a broker.
fn relative(loads: &[Load], holders: &[Vec<usize>], brokers: usize) -> Vec<Load> {
    let total = |kind: usize| loads.iter().zip(holders).map(|(load, it)| load[kind] * it.len() as f64).sum::<f64>();
    let units: Load = array::from_fn(|kind| (total(kind) / brokers.max(1) as f64).max(UNITS_MIN[kind]));
    loads.iter().map(|load| array::from_fn(|kind| load[kind] / units[kind])).collect()
}

fn dot(a: Load, b: Load) -> f64 {
    a[0] * b[0] + a[1] * b[1] + a[2] * b[2]
}

//! A local search that applies profitable steps until none remains.
//!
//! The search ends, because each change lowers the sum of the imbalance and the price of the plan.

use std::collections::{BTreeMap, VecDeque};

use crate::placement::{Placement, Step};

/// The number of a broker's partitions that the search compares for one decision.
const CANDIDATES: usize = 32;
/// How much the spread of a topic changes the rank of a profitable step, at most.
const TOPIC_BONUS: f64 = 0.25;
/// Smaller profits can be rounding errors.
const PROFIT_MIN: f64 = 1e-14;

/// The steps that a search may use.
pub trait Rules {
    /// Returns the brokers that could take a partition from a holder.
    fn destinations<'a>(&'a self, placement: &'a Placement, partition: usize, from: usize) -> &'a [usize];

    /// Returns whether a step is permitted. Its source holds the partition, and its destination does not.
    fn permits(&self, placement: &Placement, step: Step) -> bool;

    /// Returns whether a holder can give a partition away without an additional copy of records.
    fn is_free(&self, placement: &Placement, partition: usize, from: usize) -> bool;
}

/// Improves a placement as far as possible.
pub fn improve(placement: &mut Placement, rules: &impl Rules) {
    let mut search = Search { placement, rules };
    loop {
        let has_stepped = search.apply_steps();
        let has_chained = search.apply_chains();
        // Swaps run only when neither steps nor chains help any more.
        if !has_stepped && !has_chained && !search.apply_swaps() {
            return;
        }
    }
}

/// Returns the item with the highest score.
pub fn best<T>(scored: impl Iterator<Item = (T, f64)>) -> Option<(T, f64)> {
    scored.max_by(|a, b| a.1.total_cmp(&b.1))
}

/// Each `apply` method returns whether it has changed the placement.
struct Search<'a, 'b, R> {
    placement: &'a mut Placement<'b>,
    rules: &'a R,
}

impl<R: Rules> Search<'_, '_, R> {
    /// Always unloads the busiest broker, so that no broker gives away partitions that it must get back later.
    fn apply_steps(&mut self) -> bool {
        let mut cursors: BTreeMap<usize, usize> = self.placement.balanced.iter().map(|broker| (*broker, 0)).collect();
        let mut is_changed = false;
        while let Some((from, _)) = best(cursors.keys().map(|broker| (*broker, self.placement.load(*broker)))) {
            match self.best_step_from(from, cursors.entry(from).or_default()) {
                Some(step) => {
                    self.placement.apply(step);
                    is_changed = true;
                }
                None => drop(cursors.remove(&from)),
            }
        }
        is_changed
    }

    /// Finds the next partition with a profitable step, and compares it with the following partitions.
    fn best_step_from(&self, from: usize, cursor: &mut usize) -> Option<Step> {
        let partitions = self.placement.held_by(from, *cursor).inspect(|partition| *cursor = *partition);
        let steps = partitions.map(|partition| self.best_step_of(partition, from));
        let candidates = steps.skip_while(Option::is_none).take(CANDIDATES).flatten();
        best(candidates.map(|(step, profit)| (step, self.rank(step, profit)))).map(|(step, _)| step)
    }

    fn best_step_of(&self, partition: usize, from: usize) -> Option<(Step, f64)> {
        let profit = self.placement.profits(partition, from);
        let steps = self.steps_of(partition, from).map(|step| (step, profit(step.to)));
        best(steps.filter(|(step, profit)| *profit > PROFIT_MIN && self.is_possible(*step)))
    }

    /// The profit per weight prefers the partition that best matches the difference between the brokers, not the
    /// largest partition.
    fn rank(&self, step: Step, profit: f64) -> f64 {
        let topic_gain = f64::from(self.placement.topic_gain(step));
        profit / self.placement.weight(step.partition) * (1.0 + TOPIC_BONUS * topic_gain / (1.0 + topic_gain.abs()))
    }

    /// Evens out the counts of two brokers through other brokers, if no direct step exists.
    fn apply_chains(&mut self) -> bool {
        let mut is_changed = false;
        for from in self.placement.balanced.clone() {
            while let Some(chain) = self.chain_from(from) {
                for step in chain {
                    self.placement.apply(step);
                }
                is_changed = true;
            }
        }
        is_changed
    }

    /// Searches breadth-first for a profitable chain of free steps to a broker with at least two partitions less.
    fn chain_from(&self, first: usize) -> Option<Vec<Step>> {
        let is_end = |broker: usize| self.placement.count(broker) + 2 <= self.placement.count(first);
        if !self.placement.balanced.iter().any(|broker| is_end(*broker)) {
            return None;
        }

        let mut chains = BTreeMap::from([(first, Vec::<Step>::new())]);
        let mut queue = VecDeque::from([first]);
        while let Some(from) = queue.pop_front()
            && chains.len() < self.placement.balanced.len()
        {
            for step in self.free_steps_from(from) {
                let is_repeated = || chains[&from].iter().any(|earlier| earlier.partition == step.partition);
                if chains.contains_key(&step.to) || is_repeated() || !self.is_possible(step) {
                    continue;
                }

                let chain = [&chains[&from][..], &[step]].concat();
                if is_end(step.to) && self.profit_of_chain(&chain) > PROFIT_MIN {
                    return Some(chain);
                }
                chains.insert(step.to, chain);
                queue.push_back(step.to);
            }
        }
        None
    }

    fn free_steps_from(&self, from: usize) -> impl Iterator<Item = Step> {
        let free = self.placement.held_by(from, 0).filter(move |it| self.rules.is_free(self.placement, *it, from));
        free.flat_map(move |partition| self.steps_of(partition, from))
    }

    fn profit_of_chain(&self, chain: &[Step]) -> f64 {
        let overlaps = chain.windows(2).map(|pair| self.placement.overlap(pair[0].partition, pair[1].partition));
        chain.iter().map(|step| self.placement.profit(*step)).chain(overlaps).sum()
    }

    /// Exchanges partitions between two brokers. This evens out sizes and traffic without a change of the counts.
    fn apply_swaps(&mut self) -> bool {
        let samples: Vec<_> = self.placement.balanced.iter().map(|broker| (*broker, self.sample(*broker))).collect();
        let mut is_changed = false;
        for (index, (a, of_a)) in samples.iter().enumerate() {
            for (b, of_b) in &samples[..index] {
                if let Some(swap) = self.best_swap(&self.offers(of_a, *a, *b), &self.offers(of_b, *b, *a)) {
                    for step in swap {
                        self.placement.apply(step);
                    }
                    is_changed = true;
                }
            }
        }
        is_changed
    }

    /// Returns partitions of a broker that cover its range of weights.
    fn sample(&self, broker: usize) -> Vec<usize> {
        let mut held: Vec<usize> = self.placement.held_by(broker, 0).collect();
        held.sort_by(|a, b| self.placement.weight(*b).total_cmp(&self.placement.weight(*a)));
        held.iter().copied().step_by(held.len().div_ceil(CANDIDATES).max(1)).collect()
    }

    /// Returns the possible steps of these partitions between two brokers, with their profits.
    fn offers(&self, partitions: &[usize], from: usize, to: usize) -> Vec<(Step, f64)> {
        let offered = partitions.iter().filter(|it| self.rules.destinations(self.placement, **it, from).contains(&to));
        let steps = offered.map(|&partition| Step { partition, from, to });
        steps.filter(|step| self.is_possible(*step)).map(|step| (step, self.placement.profit(step))).collect()
    }

    fn best_swap(&self, there: &[(Step, f64)], back: &[(Step, f64)]) -> Option<[Step; 2]> {
        let swap = |(a, of_a): (Step, f64), (b, of_b): (Step, f64)| {
            ([a, b], of_a + of_b + 2.0 * self.placement.overlap(a.partition, b.partition))
        };
        let swaps = there.iter().flat_map(|a| back.iter().map(move |b| swap(*a, *b)));
        best(swaps.filter(|(_, profit)| *profit > PROFIT_MIN)).map(|(swap, _)| swap)
    }

    fn steps_of(&self, partition: usize, from: usize) -> impl Iterator<Item = Step> {
        self.rules.destinations(self.placement, partition, from).iter().map(move |&to| Step { partition, from, to })
    }

    fn is_possible(&self, step: Step) -> bool {
        let holders = self.placement.holders(step.partition);
        holders.contains(&step.from) && !holders.contains(&step.to) && self.rules.permits(self.placement, step)
    }
}

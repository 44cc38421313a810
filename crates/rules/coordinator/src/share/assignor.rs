//! The assignor `simple`. It gives each partition to as few members as possible, but leaves no member without a
//! partition.
//!
//! If all members subscribe to the same topics, all partitions form a single pool. Otherwise each topic is a pool with
//! its subscribers. In a pool, all partitions have the same number of members, and the loads of the members differ by 1
//! at most.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{PartitionId, Uuid};

use crate::consumer::Partitions;

pub(super) const NAME: &str = "simple";

pub(super) struct Subscriber<'a> {
    /// The subscribed topics. Equal subscriptions have the same order.
    pub topics: &'a [Uuid],
    /// The previous target. It can contain deleted topics.
    pub target: &'a Partitions,
}

/// Returns the target of each member. `partitions` are the partitions of the subscribed topics.
pub(super) fn assign(partitions: &Partitions, members: &[Subscriber]) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); members.len()];
    let partitions: Vec<PartitionId> = partitions.iter().copied().collect();
    if members.windows(2).all(|pair| pair[0].topics == pair[1].topics) {
        assign_pool(&partitions, (0..members.len()).collect(), members, &mut targets);
        return targets;
    }

    let mut subscribers = BTreeMap::<Uuid, Vec<usize>>::new();
    for (position, member) in members.iter().enumerate() {
        for topic in member.topics.iter() {
            subscribers.entry(*topic).or_default().push(position);
        }
    }

    for topic in partitions.chunk_by(|first, second| first.topic_id == second.topic_id) {
        assign_pool(topic, subscribers.remove(&topic[0].topic_id).unwrap_or_default(), members, &mut targets);
    }
    targets
}

/// Assigns sorted partitions to the members at these positions.
fn assign_pool(partitions: &[PartitionId], positions: Vec<usize>, members: &[Subscriber], targets: &mut [Partitions]) {
    if partitions.is_empty() || positions.is_empty() {
        return;
    }

    let members_per_partition = positions.len().div_ceil(partitions.len());
    let places = members_per_partition * partitions.len();
    let quota = places / positions.len();
    let mut surplus = places % positions.len();

    // Members first keep up to their quota. Then up to `surplus` of them keep one partition more.
    let mut pool = Pool { partitions, vacancies: vec![members_per_partition; partitions.len()], targets };
    let mut loads: Vec<usize> = positions.iter().map(|at| pool.keep(*at, members[*at].target, quota)).collect();
    for (at, load) in positions.iter().zip(&mut loads) {
        let kept = pool.keep(*at, members[*at].target, surplus.min(1));
        *load += kept;
        surplus -= kept;
    }

    pool.fill(loads.into_iter().zip(positions));
}

struct Pool<'a> {
    partitions: &'a [PartitionId],
    /// The number of members that each partition still needs.
    vacancies: Vec<usize>,
    targets: &'a mut [Partitions],
}

impl Pool<'_> {
    /// Lets a member keep up to `count_max` further partitions of its previous target. Returns their number.
    fn keep(&mut self, member: usize, previous: &Partitions, count_max: usize) -> usize {
        let (Some(first), Some(last)) = (self.partitions.first(), self.partitions.last()) else { return 0 };
        let mut count = 0;
        for partition in previous.range(first..=last) {
            if count == count_max {
                break;
            }
            let Ok(at) = self.partitions.binary_search(partition) else { continue };
            if self.vacancies[at] > 0 && self.targets[member].insert(*partition) {
                self.vacancies[at] -= 1;
                count += 1;
            }
        }
        count
    }

    /// Gives each vacancy to the member with the lowest load in this pool. The load in all pools breaks ties.
    fn fill(&mut self, loads: impl Iterator<Item = (usize, usize)>) {
        let mut by_load: BTreeSet<_> = loads.map(|(load, member)| (load, self.targets[member].len(), member)).collect();
        for (partition, vacancies) in self.partitions.iter().zip(&self.vacancies) {
            let candidates = by_load.iter().filter(|(_, _, member)| !self.targets[*member].contains(partition));
            for (load, total, member) in candidates.take(*vacancies).copied().collect::<Vec<_>>() {
                self.targets[member].insert(*partition);
                by_load.remove(&(load, total, member));
                by_load.insert((load + 1, total + 1, member));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    fn id(topic: usize) -> Uuid {
        Uuid((topic as u128).to_be_bytes())
    }

    fn partitions(sizes: &[i32]) -> Partitions {
        sizes
            .iter()
            .enumerate()
            .flat_map(|(topic, size)| (0..*size).map(move |number| PartitionId::new(id(topic), number)))
            .collect()
    }

    /// Members beyond `previous` are new.
    fn run(sizes: &[i32], subscriptions: &[Vec<Uuid>], previous: &[Partitions]) -> Vec<Partitions> {
        let none = Partitions::new();
        let members = subscriptions.iter().enumerate();
        let members: Vec<_> =
            members.map(|(at, topics)| Subscriber { topics, target: previous.get(at).unwrap_or(&none) }).collect();
        let mut subscribed = partitions(sizes);
        subscribed.retain(|it| subscriptions.iter().any(|topics| topics.contains(&it.topic_id)));
        assign(&subscribed, &members)
    }

    fn equal(sizes: &[i32], members: usize, previous: &[Partitions]) -> Vec<Partitions> {
        run(sizes, &vec![(0..sizes.len()).map(id).collect(); members], previous)
    }

    fn moves(before: &[Partitions], after: &[Partitions]) -> usize {
        before.iter().zip(after).map(|(before, after)| before.difference(after).count()).sum()
    }

    /// Whether the targets share a pool evenly.
    fn is_even(pool: &Partitions, targets: &[&Partitions]) -> bool {
        let members_per_partition = targets.len().div_ceil(pool.len());
        let quota = members_per_partition * pool.len() / targets.len();
        pool.iter().all(|partition| {
            targets.iter().filter(|target| target.contains(partition)).count() == members_per_partition
        }) && targets.iter().all(|target| (quota..=quota + 1).contains(&target.intersection(pool).count()))
    }

    fn any_targets() -> impl Strategy<Value = Vec<Partitions>> {
        vec(btree_set((0..4_usize, -1..6).prop_map(|(topic, number)| PartitionId::new(id(topic), number)), 0..8), 0..24)
    }

    proptest! {
        #[test]
        fn equal_subscriptions_share_all_partitions_evenly(sizes in vec(1..6, 1..4), members in 1..24_usize, previous in any_targets()) {
            let (all, targets) = (partitions(&sizes), equal(&sizes, members, &previous));
            prop_assert!(is_even(&all, &targets.iter().collect::<Vec<_>>()));
            prop_assert!(targets.iter().all(|target| target.is_subset(&all)));
            prop_assert_eq!(&equal(&sizes, members, &targets), &targets);
        }

        #[test]
        fn different_subscriptions_share_each_topic_evenly(
            sizes in vec(1..6, 3),
            subscriptions in vec(btree_set((0..3_usize).prop_map(id), 0..3), 2..12),
            previous in any_targets(),
        ) {
            let mut subscriptions: Vec<Vec<Uuid>> = subscriptions.into_iter().map(Vec::from_iter).collect();
            subscriptions.push((0..3).map(id).collect());
            let targets = run(&sizes, &subscriptions, &previous);
            for topic in (0..3).map(id) {
                let pool = partitions(&sizes).into_iter().filter(|partition| partition.topic_id == topic).collect();
                let (readers, others): (Vec<_>, Vec<_>) = (0..targets.len()).partition(|at| subscriptions[*at].contains(&topic));
                prop_assert!(is_even(&pool, &readers.iter().map(|at| &targets[*at]).collect::<Vec<_>>()));
                prop_assert!(others.iter().all(|at| targets[*at].is_disjoint(&pool)));
            }
            prop_assert_eq!(&run(&sizes, &subscriptions, &targets), &targets);
        }

        #[test]
        fn a_join_moves_at_most_the_quota_of_the_new_member(size in 1..30, members in 1..40_usize) {
            let before = equal(&[size], members, &[]);
            let after = equal(&[size], members + 1, &before);
            prop_assert!(moves(&before, &after) <= after[members].len());
        }

        #[test]
        fn a_leave_moves_no_other_partition_while_nobody_shares(members in 2..20_usize, more in 0..20) {
            let sizes = [members as i32 + more];
            let before = equal(&sizes, members, &[]);
            prop_assert_eq!(moves(&before[1..], &equal(&sizes, members - 1, &before[1..])), 0);
        }
    }
}

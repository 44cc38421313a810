//! The assignors of the broker. As in Kafka, they ignore racks.

mod range;
mod uniform;

use config::Assignor;
use protocol::Uuid;

use super::record::Partitions;

/// The input of an assignor.
#[derive(Debug, Default)]
pub(super) struct Spec<'a> {
    /// The id and the number of partitions of each subscribed topic.
    pub topics: Vec<(Uuid, usize)>,
    /// The distinct subscriptions, as sorted positions in `topics`.
    pub subscriptions: Vec<Vec<usize>>,
    /// The members, sorted by member id.
    pub members: Vec<Subscriber<'a>>,
}

#[derive(Debug)]
pub(super) struct Subscriber<'a> {
    pub instance_id: Option<&'a str>,
    /// A position in [`Spec::subscriptions`].
    pub subscription: usize,
    /// The previous target. It can contain deleted topics, and partitions of other targets.
    pub target: &'a Partitions,
}

impl Spec<'_> {
    fn is_subscribed(&self, member: usize, topic: usize) -> bool {
        let topics = &self.subscriptions[self.members[member].subscription];
        topics.len() == self.topics.len() || topics.binary_search(&topic).is_ok()
    }

    /// Returns the number of members that subscribe to each topic.
    fn subscriber_counts(&self) -> Vec<usize> {
        let mut sizes = vec![0; self.subscriptions.len()];
        for member in &self.members {
            sizes[member.subscription] += 1;
        }

        let mut counts = vec![0; self.topics.len()];
        for (topics, size) in self.subscriptions.iter().zip(sizes) {
            for topic in topics.iter() {
                counts[*topic] += size;
            }
        }
        counts
    }
}

/// Returns the target of each member.
pub(super) fn assign(assignor: Assignor, spec: &Spec) -> Vec<Partitions> {
    match assignor {
        Assignor::Uniform => uniform::assign(spec),
        Assignor::Range => range::assign(spec),
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;
    use protocol::PartitionId;

    use super::*;

    /// Assigns topics of these sizes. Members beyond `targets` are new.
    fn assign(
        assignor: Assignor,
        sizes: &[usize],
        subscriptions: &[Vec<usize>],
        targets: &[Partitions],
    ) -> Vec<Partitions> {
        let none = Partitions::new();
        let subscriber =
            |at| Subscriber { instance_id: None, subscription: at, target: targets.get(at).unwrap_or(&none) };
        super::assign(
            assignor,
            &Spec {
                topics: sizes.iter().enumerate().map(|(topic, size)| (id(topic), *size)).collect(),
                subscriptions: subscriptions.to_vec(),
                members: (0..subscriptions.len()).map(subscriber).collect(),
            },
        )
    }

    fn id(topic: usize) -> Uuid {
        Uuid((topic as u128).to_be_bytes())
    }

    fn uniform(sizes: &[usize], members: usize, targets: &[Partitions]) -> Vec<Partitions> {
        assign(Assignor::Uniform, sizes, &vec![(0..sizes.len()).collect(); members], targets)
    }

    fn moves(before: &[Partitions], after: &[Partitions]) -> usize {
        before.iter().zip(after).map(|(before, after)| before.difference(after).count()).sum()
    }

    fn spread(targets: &[Partitions]) -> usize {
        let loads = || targets.iter().map(Partitions::len);
        loads().max().unwrap_or(0) - loads().min().unwrap_or(0)
    }

    proptest! {
        #[test]
        fn a_join_moves_only_the_quota_of_the_new_member(sizes in vec(1..40_usize, 1..6), members in 1..20_usize) {
            let before = uniform(&sizes, members, &[]);
            let after = uniform(&sizes, members + 1, &before);
            prop_assert_eq!(moves(&before, &after), sizes.iter().sum::<usize>() / (members + 1));
            prop_assert!(spread(&before) <= 1 && spread(&after) <= 1);
        }

        #[test]
        fn a_leave_moves_only_the_partitions_of_that_member(sizes in vec(1..40_usize, 1..6), members in 2..20_usize) {
            let before = uniform(&sizes, members, &[]);
            let after = uniform(&sizes, members - 1, &before[1..]);
            prop_assert_eq!(moves(&before[1..], &after), 0);
            prop_assert!(spread(&after) <= 1);
        }

        #[test]
        fn each_subscribed_partition_goes_to_a_single_subscriber(
            sizes in vec(0..20_usize, 4),
            members in vec((btree_set(0..4_usize, 0..4), btree_set((0..5_usize, -1..22), 0..30)), 1..8),
        ) {
            let subscriptions: Vec<Vec<usize>> = members.iter().map(|(topics, _)| topics.iter().copied().collect()).collect();
            let old: Vec<Partitions> = members
                .iter()
                .map(|(_, old)| old.iter().map(|(topic, at)| PartitionId::new(id(*topic), *at)).collect())
                .collect();
            let subscribed = (0..4).filter(|topic| subscriptions.iter().any(|topics| topics.contains(topic)));
            let expected: Vec<_> = subscribed
                .flat_map(|topic| (0..sizes[topic] as i32).map(move |at| PartitionId::new(id(topic), at)))
                .collect();
            let reads = |member: usize, topic_id| subscriptions[member].iter().any(|topic| id(*topic) == topic_id);
            for assignor in [Assignor::Uniform, Assignor::Range] {
                let targets = assign(assignor, &sizes, &subscriptions, &old);
                let mut all: Vec<_> = targets.iter().flatten().copied().collect();
                all.sort_unstable();
                prop_assert_eq!(&all, &expected);
                prop_assert_eq!(&assign(assignor, &sizes, &subscriptions, &targets), &targets);
                for (member, target) in targets.iter().enumerate() {
                    prop_assert!(target.iter().all(|it| reads(member, it.topic_id)));
                    let could_take = |other: usize| target.iter().any(|it| reads(other, it.topic_id));
                    let is_fair = |other: usize| targets[other].len() + 1 >= target.len() || !could_take(other);
                    prop_assert!(assignor == Assignor::Range || (0..targets.len()).all(is_fair));
                }
            }
        }
    }

    #[test]
    fn a_large_group_grows_from_one_member_and_then_moves_little() {
        let sizes = [200; 100];
        let before = uniform(&sizes, 1_000, &uniform(&sizes, 1, &[]));
        let after = uniform(&sizes, 1_001, &before);
        assert_eq!((spread(&before), moves(&before, &after)), (0, 19));
    }

    #[test]
    fn a_second_member_takes_half_of_each_topic() {
        let after = uniform(&[4, 4], 2, &uniform(&[4, 4], 1, &[]));
        assert_eq!(after[1].iter().filter(|it| it.topic_id == id(0)).count(), 2);
    }

    #[test]
    fn ranges_are_equal_for_topics_of_equal_size_and_follow_the_instance_ids() {
        let none = Partitions::new();
        let members =
            [None, Some("b"), Some("a")].map(|instance_id| Subscriber { instance_id, subscription: 0, target: &none });
        let spec =
            Spec { topics: vec![(id(0), 4), (id(1), 4)], subscriptions: vec![vec![0, 1]], members: members.into() };
        let numbers = |target: &Partitions| target.iter().map(|it| it.partition).collect::<Vec<_>>();
        let targets: Vec<_> = super::assign(Assignor::Range, &spec).iter().map(numbers).collect();
        assert_eq!(targets, [vec![3, 3], vec![2, 2], vec![0, 1, 0, 1]]);
    }
}

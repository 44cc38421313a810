//! Removes partitions from an assignment until their previous owners have revoked them (KIP-429).

use std::collections::BTreeMap;

use protocol::TopicPartition;

use super::sticky::Claims;
use super::{Assignments, PreviousAssignment};

/// Removes partitions that another member may still read. This assignment makes the owner revoke them and rejoin; the
/// next one gives them to the new owner.
pub(super) fn withhold(mut assignments: Assignments, previous: &BTreeMap<String, PreviousAssignment>) -> Assignments {
    let claims = Claims::of(previous);
    let is_free = |member: &str, tp: &TopicPartition| claims.others(tp, member) == 0 || claims.is_last(tp, member);
    for (member, topics) in &mut assignments {
        for (topic, partitions) in topics.iter_mut() {
            partitions.retain(|partition| is_free(member, &TopicPartition::new(topic.as_str(), *partition)));
        }
        topics.retain(|(_, partitions)| !partitions.is_empty());
    }
    assignments
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::assignor::{Assignor, Members};

    fn previous(all: &[(&str, i32, &[i32])]) -> BTreeMap<String, PreviousAssignment> {
        let partitions_of_t = |partitions: &[i32]| partitions.iter().map(|it| TopicPartition::new("t", *it)).collect();
        let one = |(member, generation, partitions): &(&str, i32, &[i32])| {
            (
                (*member).to_owned(),
                PreviousAssignment { partitions: partitions_of_t(partitions), generation: *generation },
            )
        };
        all.iter().map(one).collect()
    }

    fn assign(
        partitions: i32,
        members: &[&str],
        previous: &BTreeMap<String, PreviousAssignment>,
    ) -> BTreeMap<String, Vec<i32>> {
        let members: Members = members.iter().map(|id| ((*id).to_owned(), vec!["t".to_owned()])).collect();
        let topics = BTreeMap::from([("t".to_owned(), partitions)]);
        let assignments = Assignor::CooperativeSticky.assign(&topics, &members, previous);
        let flat = |assignment: Vec<(String, Vec<i32>)>| assignment.into_iter().flat_map(|(_, run)| run).collect();
        assignments.into_iter().map(|(member, assignment)| (member, flat(assignment))).collect()
    }

    /// The previous assignment that the members report in the next rebalance.
    fn reported(assignments: &BTreeMap<String, Vec<i32>>, generation: i32) -> BTreeMap<String, PreviousAssignment> {
        let all: Vec<(&str, i32, &[i32])> = assignments
            .iter()
            .map(|(member, assignment)| (member.as_str(), generation, assignment.as_slice()))
            .collect();
        previous(&all)
    }

    #[test]
    fn a_partition_that_moves_is_unassigned_until_its_owner_has_revoked_it() {
        let first = assign(5, &["a", "b"], &previous(&[("a", 1, &[0, 1, 2, 3, 4]), ("b", -1, &[])]));
        assert_eq!((first["a"].len(), first["b"].len()), (3, 0));
        let second = assign(5, &["a", "b"], &reported(&first, 2));
        assert_eq!(second["a"], first["a"], "a member with no more than its quota keeps its partitions");
        assert_eq!(second["b"].len(), 2);
    }

    #[test]
    fn partitions_without_an_owner_are_assigned_immediately() {
        let assignments = assign(4, &["a", "b"], &previous(&[("a", 3, &[0, 1]), ("b", -1, &[])]));
        assert_eq!((assignments["a"].as_slice(), assignments["b"].as_slice()), (&[0, 1][..], &[2, 3][..]));
    }

    #[test]
    fn a_claim_from_an_old_generation_is_ignored() {
        let assignments = assign(2, &["a", "b"], &previous(&[("a", 2, &[0, 1]), ("b", 1, &[0])]));
        assert_eq!(assignments["a"].len(), 1);
        assert!(assignments["b"].is_empty(), "{assignments:?}");
    }

    #[test]
    fn a_partition_that_two_members_claim_in_one_generation_is_revoked_from_both() {
        let assignments = assign(1, &["a", "b"], &previous(&[("a", 2, &[0]), ("b", 2, &[0])]));
        assert!(assignments.values().all(Vec::is_empty), "{assignments:?}");
    }

    /// A deterministic pseudorandom number generator.
    struct Random(u64);

    impl Random {
        fn below(&mut self, bound: u64) -> u64 {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (self.0 >> 33) % bound
        }
    }

    #[test]
    fn random_membership_changes_never_share_a_partition_and_are_balanced_after_two_rebalances() {
        let mut random = Random(7);
        let names: Vec<String> = (0..6).map(|number| format!("m{number}")).collect();
        let mut assignments = BTreeMap::new();
        for generation in 0..400 {
            let count = i32::try_from(random.below(12)).unwrap();
            let mut members: Vec<&str> = names.iter().filter(|_| random.below(2) == 0).map(String::as_str).collect();
            if members.is_empty() {
                members.push("m0");
            }
            assignments.retain(|member: &String, _: &mut Vec<i32>| members.contains(&member.as_str()));
            let before = assignments.clone();
            assignments = assign(count, &members, &reported(&before, 2 * generation));
            for (member, partition) in
                assignments.iter().flat_map(|(it, assignment)| assignment.iter().map(move |p| (it, p)))
            {
                let owner =
                    before.iter().find(|(_, assignment)| assignment.contains(partition)).map(|(owner, _)| owner);
                assert!(owner.is_none_or(|owner| owner == member), "{partition} of {owner:?} went to {member}");
            }
            let kept = assignments.clone();
            assignments = assign(count, &members, &reported(&kept, 2 * generation + 1));
            for (member, assignment) in &kept {
                assert!(
                    assignment.iter().all(|it| assignments[member].contains(it)),
                    "{member} lost a partition in the second rebalance"
                );
            }
            let mut all: Vec<i32> = assignments.values().flatten().copied().collect();
            all.sort_unstable();
            assert_eq!(all, (0..count).collect::<Vec<_>>(), "each partition has one owner");
            let sizes = || assignments.values().map(Vec::len);
            assert!(sizes().max() <= sizes().min().map(|least| least + 1), "{assignments:?}");
        }
    }
}

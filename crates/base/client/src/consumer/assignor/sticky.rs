//! Kafka's sticky assignor: balances the number of partitions, and moves as few of them as possible.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::{DecodeError, EncodeError, Reader, TopicPartition, Writer};

use super::{Assignments, Counts, Members, by_topic};

/// The partitions that a member had, and the group generation in which it got them. The member reports this in the
/// `user_data` of its subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousAssignment {
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
    /// The generation; -1 if an old member does not report it.
    pub generation: i32,
}

impl PreviousAssignment {
    /// Encodes it as Kafka's client does: topics with their partitions, then the generation.
    pub(crate) fn encode(&self) -> Result<Bytes, EncodeError> {
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for TopicPartition { topic, partition } in &self.partitions {
            topics.entry(topic).or_default().push(*partition);
        }

        let mut writer = Writer::new();
        writer.i32(i32::try_from(topics.len()).unwrap_or(i32::MAX));
        for (topic, partitions) in topics {
            writer.string(false, topic)?;
            writer.array(false, &partitions)?;
        }
        writer.i32(self.generation);
        Ok(writer.into_bytes())
    }

    /// Decodes the `user_data` of a member.
    pub(crate) fn decode(data: &Bytes) -> Result<PreviousAssignment, DecodeError> {
        let mut reader = Reader::new(data.clone());
        let mut partitions = Vec::new();
        for _ in 0..reader.i32()? {
            let topic = reader.string(false)?;
            let numbers: Vec<i32> = reader.array(false)?;
            partitions.extend(numbers.into_iter().map(|partition| TopicPartition::new(topic.as_str(), partition)));
        }

        // Members that use the first version do not send a generation.
        let generation = reader.i32().unwrap_or(-1);
        Ok(PreviousAssignment { partitions, generation })
    }
}

/// Computes the assignment from the previous assignments of the members.
pub fn assign_sticky(
    topics: &Counts,
    members: &Members,
    previous: &BTreeMap<String, PreviousAssignment>,
) -> Assignments {
    let mut table = Table::new(members, kept(topics, members, previous));
    for (topic, count) in topics {
        for partition in 0..*count {
            table.assign(TopicPartition::new(topic.as_str(), partition));
        }
    }
    table.level();
    table.assignments()
}

/// Returns the partitions that keep their owner: the last member that had the partition, if only one claims it and it
/// still subscribes to the topic.
fn kept(
    topics: &Counts,
    members: &Members,
    previous: &BTreeMap<String, PreviousAssignment>,
) -> BTreeMap<TopicPartition, String> {
    let is_there = |tp: &TopicPartition| topics.get(&*tp.topic).is_some_and(|n| (0..*n).contains(&tp.partition));
    let claims = Claims::of(previous);
    let mut owners = BTreeMap::new();
    for (member, assignment) in previous {
        let Some(subscribed) = members.get(member) else { continue };
        for tp in &assignment.partitions {
            if is_there(tp) && subscribed.iter().any(|topic| *topic == *tp.topic) && claims.is_last(tp, member) {
                owners.insert(tp.clone(), member.clone());
            }
        }
    }
    owners
}

/// The members that claim each partition, with the generation of the claim.
pub(super) struct Claims<'a>(BTreeMap<&'a TopicPartition, Vec<(i32, &'a str)>>);

impl<'a> Claims<'a> {
    pub(super) fn of(previous: &'a BTreeMap<String, PreviousAssignment>) -> Claims<'a> {
        let mut claims: BTreeMap<&TopicPartition, Vec<(i32, &str)>> = BTreeMap::new();
        for (member, previous) in previous {
            for tp in &previous.partitions {
                claims.entry(tp).or_default().push((previous.generation, member));
            }
        }
        Claims(claims)
    }

    fn of_partition(&self, tp: &TopicPartition) -> &[(i32, &'a str)] {
        self.0.get(tp).map_or(&[], Vec::as_slice)
    }

    /// Returns the number of other members that claim a partition.
    pub(super) fn others(&self, tp: &TopicPartition, member: &str) -> usize {
        self.of_partition(tp).iter().filter(|(_, other)| *other != member).count()
    }

    /// Whether a member's claim is newer than all others.
    /// If two members claim a partition in the same generation, neither is valid.
    pub(super) fn is_last(&self, tp: &TopicPartition, member: &str) -> bool {
        let claims = self.of_partition(tp);
        let own = claims.iter().find(|(_, other)| *other == member).map(|(generation, _)| *generation);
        let is_earlier = |own: i32| claims.iter().all(|(generation, other)| *other == member || *generation < own);
        own.is_some_and(is_earlier)
    }
}

/// The assignment while it is computed.
struct Table<'a> {
    members: &'a Members,
    owners: BTreeMap<TopicPartition, String>,
    counts: BTreeMap<&'a str, usize>,
}

impl<'a> Table<'a> {
    fn new(members: &'a Members, owners: BTreeMap<TopicPartition, String>) -> Table<'a> {
        let mut counts: BTreeMap<&str, usize> = members.keys().map(|member| (member.as_str(), 0)).collect();
        for owner in owners.values() {
            if let Some(count) = counts.get_mut(owner.as_str()) {
                *count += 1;
            }
        }
        Table { members, owners, counts }
    }

    fn count(&self, member: &str) -> usize {
        self.counts.get(member).copied().unwrap_or(0)
    }

    /// Returns the subscriber of a topic that has the fewest partitions.
    fn smallest_member(&self, topic: &str) -> Option<&'a str> {
        let wanting = self.members.iter().filter(|(_, wants)| wants.iter().any(|wanted| wanted == topic));
        wanting.map(|(member, _)| member.as_str()).min_by_key(|member| self.count(member))
    }

    /// Assigns a partition that has no owner.
    fn assign(&mut self, tp: TopicPartition) {
        if self.owners.contains_key(&tp) {
            return;
        }
        if let Some(member) = self.smallest_member(&tp.topic) {
            self.own(tp, member);
        }
    }

    fn own(&mut self, tp: TopicPartition, member: &'a str) {
        *self.counts.entry(member).or_default() += 1;
        if let Some(former) = self.owners.insert(tp, member.to_owned())
            && let Some(count) = self.counts.get_mut(former.as_str())
        {
            *count -= 1;
        }
    }

    /// Moves partitions to members that have at least two fewer, until there are none.
    /// Each move reduces the imbalance, so the loop ends.
    fn level(&mut self) {
        let partitions: BTreeSet<TopicPartition> = self.owners.keys().cloned().collect();
        let mut has_moved = true;
        while has_moved {
            has_moved = false;
            for tp in &partitions {
                let owned = self.owners.get(tp).map_or(0, |owner| self.count(owner));
                if let Some(smallest_member) = self.smallest_member(&tp.topic)
                    && self.count(smallest_member) + 2 <= owned
                {
                    self.own(tp.clone(), smallest_member);
                    has_moved = true;
                }
            }
        }
    }

    fn assignments(self) -> Assignments {
        let mut partitions: BTreeMap<String, Vec<TopicPartition>> =
            self.members.keys().map(|member| (member.clone(), Vec::new())).collect();
        for (tp, owner) in self.owners {
            partitions.entry(owner).or_default().push(tp);
        }
        partitions.into_iter().map(|(member, partitions)| (member, by_topic(partitions))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tp(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition::new(topic, partition)
    }

    fn members(wants: &[(&str, &[&str])]) -> Members {
        let topics = |topics: &[&str]| topics.iter().map(|topic| (*topic).to_owned()).collect();
        wants.iter().map(|(member, wanted)| ((*member).to_owned(), topics(wanted))).collect()
    }

    fn previous(all: &[(&str, i32, &[TopicPartition])]) -> BTreeMap<String, PreviousAssignment> {
        let one = |(member, generation, partitions): &(&str, i32, &[TopicPartition])| {
            ((*member).to_owned(), PreviousAssignment { partitions: partitions.to_vec(), generation: *generation })
        };
        all.iter().map(one).collect()
    }

    fn counts(topics: &[(&str, i32)]) -> Counts {
        topics.iter().map(|(topic, count)| ((*topic).to_owned(), *count)).collect()
    }

    #[test]
    fn a_new_member_gets_only_enough_partitions_to_balance_the_group() {
        let before = previous(&[("a", 1, &[tp("t", 0), tp("t", 1), tp("t", 4)]), ("b", 1, &[tp("t", 2), tp("t", 3)])]);
        let members = members(&[("a", &["t"]), ("b", &["t"]), ("c", &["t"])]);
        let assignments = assign_sticky(&counts(&[("t", 5)]), &members, &before);
        let lens: Vec<usize> =
            assignments.values().map(|assignment| assignment.iter().map(|(_, run)| run.len()).sum()).collect();
        assert_eq!(lens, [2, 2, 1]);
        assert_eq!(
            assignments["b"],
            [("t".to_owned(), vec![2, 3])],
            "a member with no more than its quota keeps its partitions"
        );
        assert!(assignments["a"][0].1.iter().all(|partition| [0, 1, 4].contains(partition)));
    }

    #[test]
    fn unassigned_partitions_go_to_the_member_with_fewer_partitions() {
        let before = previous(&[("a", 3, &[tp("t", 0), tp("t", 1)])]);
        let members = members(&[("a", &["t"]), ("b", &["t"])]);
        let assignments = assign_sticky(&counts(&[("t", 4)]), &members, &before);
        assert_eq!(assignments["a"], [("t".to_owned(), vec![0, 1])]);
        assert_eq!(assignments["b"], [("t".to_owned(), vec![2, 3])]);
    }

    #[test]
    fn only_the_latest_claim_on_an_existing_and_subscribed_partition_counts() {
        let before =
            previous(&[("a", 1, &[tp("t", 0), tp("gone", 0), tp("t", 9)]), ("b", 2, &[tp("t", 0), tp("u", 0)])]);
        let members = members(&[("a", &["t", "u"]), ("b", &["t"])]);
        let assignments = assign_sticky(&counts(&[("t", 1), ("u", 1)]), &members, &before);
        assert_eq!(assignments["b"], [("t".to_owned(), vec![0])]);
        assert_eq!(assignments["a"], [("u".to_owned(), vec![0])]);
    }

    #[test]
    fn the_user_data_has_the_format_of_kafkas_client() {
        let previous = PreviousAssignment { partitions: vec![tp("t", 1), tp("t", 2)], generation: 7 };
        let encoded = previous.encode().unwrap();
        assert_eq!(&encoded[..], b"\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\x01\0\0\0\x02\0\0\0\x07");
        assert_eq!(PreviousAssignment::decode(&encoded), Ok(previous.clone()));
        assert_eq!(
            PreviousAssignment::decode(&encoded.slice(..encoded.len() - 4)),
            Ok(PreviousAssignment { generation: -1, ..previous })
        );
        assert!(PreviousAssignment::decode(&Bytes::from_static(b"\0")).is_err());
    }
}

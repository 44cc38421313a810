//! Selects the brokers for a proposed plan. Replicas are distributed over the racks, and over the brokers of each rack.

use std::collections::BTreeMap;

/// A broker that can host replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The node ID.
    pub id: i32,
    /// The rack. `None` if racks are ignored.
    pub rack: Option<String>,
}

/// The brokers of a rack as a ring.
#[derive(Debug)]
struct Rack {
    brokers: Vec<i32>,
    /// The first broker of the current round.
    start: usize,
    /// The number of brokers that were used in this round.
    used: usize,
    round: usize,
}

impl Rack {
    /// Returns the next broker of a round, or `None` if all were used.
    /// Each round starts one broker after the previous round.
    fn next(&mut self, round: usize) -> Option<i32> {
        if self.round != round {
            self.round = round;
            self.used = 0;
            self.start += 1;
        }
        if self.used == self.brokers.len() {
            return None;
        }
        self.used += 1;
        self.brokers.get((self.start + self.used - 1) % self.brokers.len()).copied()
    }
}

/// The racks, which are used in turn.
struct Racks<R> {
    racks: Vec<Rack>,
    brokers: usize,
    /// The rack of the next leader.
    first: usize,
    /// The number of assigned partitions.
    round: usize,
    /// Returns a random number below its argument.
    random: R,
}

/// Returns the brokers of each partition, the leader first. `random` returns a number below its argument.
///
/// The leaders alternate between the racks, and between the brokers of a rack. The other replicas are on the following
/// racks, and on the leader's rack only after all others. After each broker had its turn, racks and brokers are
/// shuffled. So if a broker fails, its partitions do not all get the same new leader.
///
/// # Errors
/// Kafka's message if there are fewer brokers than replicas.
pub fn place(
    candidates: &[Candidate],
    partitions: usize,
    replicas: usize,
    random: impl FnMut(usize) -> usize,
) -> Result<Vec<Vec<i32>>, String> {
    if candidates.is_empty() {
        return Err("All brokers are currently fenced, or have all their log directories cordoned.".to_owned());
    }
    if replicas > candidates.len() {
        return Err(format!(
            "The target replication factor of {replicas} cannot be reached because only {} broker(s) are registered or \
             some brokers have all their log directories cordoned.",
            candidates.len()
        ));
    }

    let mut racks = Racks::new(candidates, random);
    Ok((0..partitions).map(|_| racks.next(replicas)).collect())
}

impl<R: FnMut(usize) -> usize> Racks<R> {
    fn new(candidates: &[Candidate], mut random: R) -> Racks<R> {
        let mut by_name: BTreeMap<&Option<String>, Vec<i32>> = BTreeMap::new();
        for candidate in candidates {
            by_name.entry(&candidate.rack).or_default().push(candidate.id);
        }

        let mut rack = |mut brokers: Vec<i32>| {
            brokers.sort_unstable();
            Rack { start: random(brokers.len()), brokers, used: 0, round: 0 }
        };
        let racks: Vec<Rack> = by_name.into_values().map(&mut rack).collect();
        let first = random(racks.len());
        Racks { racks, brokers: candidates.len(), first, round: 0, random }
    }

    /// Returns the brokers of the next partition.
    fn next(&mut self, replicas: usize) -> Vec<i32> {
        if self.round > 0 && self.round.is_multiple_of(self.brokers) {
            self.shuffle();
        }

        let count = self.racks.len();
        let first = self.first % self.racks.len();
        let leader = self.racks[first].next(self.round);
        let mut brokers: Vec<i32> = leader.into_iter().collect();
        // Continue after the leader's rack, which was already used.
        for turn in 1.. {
            if brokers.len() >= replicas {
                break;
            }
            brokers.extend(self.racks[(first + turn) % count].next(self.round));
        }

        self.round += 1;
        self.first = first + 1;
        brokers
    }

    fn shuffle(&mut self) {
        shuffle(&mut self.racks, &mut self.random);
        for rack in &mut self.racks {
            shuffle(&mut rack.brokers, &mut self.random);
        }
    }
}

fn shuffle<T>(values: &mut [T], random: &mut impl FnMut(usize) -> usize) {
    for left in (2..=values.len()).rev() {
        values.swap(left - 1, random(left));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns brokers 1, 2, … in these racks.
    fn candidates(racks: &[&str]) -> Vec<Candidate> {
        let rack = |name: &str| (!name.is_empty()).then(|| name.to_owned());
        (1..).zip(racks).map(|(id, name)| Candidate { id, rack: rack(name) }).collect()
    }

    fn place_with_zeros(racks: &[&str], partitions: usize, replicas: usize) -> Vec<Vec<i32>> {
        place(&candidates(racks), partitions, replicas, |_| 0).unwrap()
    }

    #[test]
    fn partitions_are_placed_like_in_apache_kafka() {
        // The result of `StripedReplicaPlacer` in Kafka 4.3.1 with a random source that returns zeros.
        let placed = [[1, 2], [2, 3], [3, 1], [2, 3], [3, 1], [1, 2], [3, 1]];
        assert_eq!(place_with_zeros(&["", "", ""], 7, 2), placed);
        let placed = [[1, 3, 5], [4, 5, 2], [5, 1, 3], [2, 4, 5], [3, 5, 1], [1, 3, 5], [4, 5, 2]];
        assert_eq!(place_with_zeros(&["a", "a", "b", "b", "c"], 7, 3), placed);
        assert_eq!(place_with_zeros(&["a", "b", "b"], 4, 1), [[1], [3], [1], [1]]);
        assert_eq!(place_with_zeros(&["a", "b", "b"], 4, 3), [[1, 2, 3], [3, 1, 2], [1, 2, 3], [1, 2, 3]]);
    }

    #[test]
    fn the_replicas_of_a_partition_are_on_different_racks() {
        let racks = ["a", "b", "c", "a", "b", "c", "a"];
        let mut seed = 1u64;
        let random = |below: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) as usize % below
        };
        for replicas in place(&candidates(&racks), 500, 3, random).unwrap() {
            let of: std::collections::BTreeSet<&str> = replicas.iter().map(|id| racks[*id as usize - 1]).collect();
            assert_eq!(of.len(), 3, "{replicas:?}");
        }
    }

    #[test]
    fn at_least_as_many_brokers_as_replicas_are_required() {
        let none = "All brokers are currently fenced, or have all their log directories cordoned.";
        assert_eq!(place(&[], 1, 1, |_| 0), Err(none.to_owned()));
        let words = place(&candidates(&[""]), 1, 2, |_| 0).unwrap_err();
        assert!(words.starts_with("The target replication factor of 2 cannot be reached because only 1"), "{words}");
    }
}

//! The number of members that a slow group needs. Members get whole partitions, so the busiest member decides.

use crate::Capacity;

/// A member must read this much faster than producers write to its partitions. Otherwise the backlog stays.
pub(crate) const HEADROOM: f64 = 1.05;

/// Returns the change that lets each member keep up. `topics` has the produced messages a second of each partition, and
/// `current` is the number of partitions of the topic with the largest lag.
pub(crate) fn capacity(topics: &[Vec<f64>], members: usize, member_per_second: f64, current: usize) -> Capacity {
    let load = |members| busiest(topics, members) * HEADROOM / member_per_second;
    let mut too_few = members;
    let mut enough = topics.iter().map(Vec::len).max().unwrap_or(0);
    if enough <= members || load(enough) > 1.0 {
        let factor = (load(enough.max(1)).ceil() as usize).max(2);
        return Capacity::Partitions { needed: current.saturating_mul(factor), current };
    }
    while enough - too_few > 1 {
        let middle = too_few.midpoint(enough);
        if load(middle) <= 1.0 { enough = middle } else { too_few = middle }
    }
    Capacity::Members { needed: enough }
}

/// Returns the messages a second of the busiest member.
/// The range assignor, which most clients use, divides each topic by itself.
fn busiest(topics: &[Vec<f64>], members: usize) -> f64 {
    let mut loads = vec![0.0; members];
    for rates in topics {
        let each = rates.len() / members;
        let extra = rates.len() % members;
        let mut rest = rates.iter();
        for (index, load) in loads.iter_mut().enumerate().take(rates.len()) {
            *load += rest.by_ref().take(each + usize::from(index < extra)).sum::<f64>();
        }
    }
    loads.into_iter().fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_get_whole_partitions() {
        assert_eq!(capacity(&[vec![4.0; 6]], 1, 6.6, 6), Capacity::Members { needed: 6 });
        assert_eq!(capacity(&[vec![4.0; 6]], 1, 9.0, 6), Capacity::Members { needed: 3 });
    }

    #[test]
    fn members_beyond_the_largest_topic_do_not_help() {
        let topics = [vec![4.0; 3], vec![4.0; 3]];
        assert_eq!(capacity(&topics, 1, 9.0, 3), Capacity::Members { needed: 3 });
        assert_eq!(capacity(&topics, 1, 6.6, 3), Capacity::Partitions { needed: 6, current: 3 });
    }

    #[test]
    fn no_number_of_members_suffices_if_a_partition_exceeds_a_member() {
        assert_eq!(capacity(&[vec![20.0; 2]], 2, 6.0, 2), Capacity::Partitions { needed: 8, current: 2 });
    }
}

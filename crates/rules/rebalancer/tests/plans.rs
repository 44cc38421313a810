//! Properties of plans for random clusters. A failure names its seed.

use std::collections::BTreeSet;

use host::sim::SeededRandom;
use rebalancer::{Broker, Partition, Role, plan};

const TOLERANCE: f64 = 0.05;
const SEEDS: u64 = 100;
const MIB: u64 = 1 << 20;

/// The load that a partition adds to the replica at a position.
type Measure = fn(&Partition, usize) -> u64;
const REPLICAS: Measure = |_, _| 1;
const LEADERS: Measure = |_, position| u64::from(position == 0);
const BYTES: Measure = |partition, _| partition.bytes;
const TRAFFIC: Measure = |partition, _| partition.traffic;
const LEADER_TRAFFIC: Measure = |partition, position| if position == 0 { partition.traffic } else { 0 };

/// The ID of each broker is its index.
#[derive(Clone)]
struct Cluster {
    brokers: Vec<Broker>,
    partitions: Vec<Partition>,
}

impl Cluster {
    /// Returns a cluster without racks whose partitions have equal sizes.
    fn new(brokers: u64, assignment: impl IntoIterator<Item = Vec<i32>>) -> Cluster {
        let broker = |id| Broker { id, rack: None, role: Role::Balanced, incoming_bytes_max: u64::MAX };
        let partition = |replicas| Partition { topic: 0, replicas, bytes: 100 * MIB, traffic: 0, is_movable: true };
        Cluster {
            brokers: (0..brokers as i32).map(broker).collect(),
            partitions: assignment.into_iter().map(partition).collect(),
        }
    }

    /// Returns a cluster with three replicas of each partition on random old brokers.
    fn grown(random: &SeededRandom, old: u64, new: u64, partitions: u64) -> Cluster {
        Cluster::new(old + new, (0..partitions).map(|_| distinct(random, 3, old)))
    }

    /// Returns a small cluster with all kinds of obstacles.
    fn hostile(random: &SeededRandom) -> Cluster {
        let count = 1 + random.below(9);
        let racks = random.below(5);
        let used = 1 + random.below(count);
        let assignment = (0..random.below(80)).map(|_| distinct(random, 1 + random.below(used.min(5)), used));
        let mut cluster = Cluster::new(count, assignment).with_loads(random);
        for partition in &mut cluster.partitions {
            partition.is_movable = random.below(20) > 0;
        }
        for broker in &mut cluster.brokers {
            broker.rack = (racks > 0 && random.below(10) > 0).then(|| random.below(racks).to_string());
            broker.role = *[Role::Drained, Role::Excluded].get(random.below(12) as usize).unwrap_or(&Role::Balanced);
        }
        cluster
    }

    /// Forms topics whose sizes and traffic differ by factors of up to 1,000.
    fn with_loads(mut self, random: &SeededRandom) -> Cluster {
        for (topic, partitions) in self.partitions.chunks_mut(12).enumerate() {
            let bytes = MIB << random.below(11);
            let traffic = 4096 << random.below(11);
            for it in partitions {
                (it.topic, it.bytes, it.traffic) =
                    (topic, bytes + random.below(bytes), traffic + random.below(traffic));
            }
        }
        self
    }

    fn rebalanced(&self) -> Cluster {
        let mut after = self.clone();
        let targets = plan(&self.brokers, &self.partitions, TOLERANCE);
        for (partition, replicas) in after.partitions.iter_mut().zip(targets) {
            partition.replicas = replicas;
        }
        after
    }

    fn assignment(&self) -> Vec<&[i32]> {
        self.partitions.iter().map(|partition| &partition.replicas[..]).collect()
    }

    fn loads(&self, measure: Measure) -> Vec<u64> {
        let mut loads = vec![0; self.brokers.len()];
        for partition in &self.partitions {
            for (at, id) in partition.replicas.iter().enumerate() {
                loads[*id as usize] += measure(partition, at);
            }
        }
        loads
    }

    /// Returns the highest load as a multiple of the average.
    fn peak(&self, measure: Measure) -> f64 {
        let loads = self.loads(measure);
        loads.iter().copied().fold(0, u64::max) as f64 * loads.len() as f64 / loads.iter().sum::<u64>() as f64
    }

    /// Returns the load of the new replicas of each broker.
    fn incoming(&self, before: &Cluster, measure: Measure) -> Vec<u64> {
        let mut new = self.clone();
        for (new, old) in new.partitions.iter_mut().zip(&before.partitions) {
            new.replicas.retain(|id| !old.replicas.contains(id));
        }
        new.loads(measure)
    }

    fn moved(&self, before: &Cluster, measure: Measure) -> u64 {
        self.incoming(before, measure).iter().sum()
    }

    /// Returns the load that must move until the brokers differ by at most 1.
    fn lower_bound(&self, measure: Measure) -> u64 {
        let loads = self.loads(measure);
        let total = loads.iter().sum::<u64>();
        let count = loads.len() as u64;
        let deficit: u64 = loads.iter().map(|load| (total / count).saturating_sub(*load)).sum();
        deficit.max(loads.iter().map(|load| load.saturating_sub(total.div_ceil(count))).sum())
    }

    fn racks(&self, ids: &[i32]) -> usize {
        ids.iter().map(|id| self.brokers[*id as usize].rack.as_ref().ok_or(id)).collect::<BTreeSet<_>>().len()
    }

    fn ids(&self, role: Role) -> Vec<i32> {
        self.brokers.iter().filter(|broker| broker.role == role).map(|broker| broker.id).collect()
    }
}

fn distinct(random: &SeededRandom, count: u64, bound: u64) -> Vec<i32> {
    let mut ids: Vec<i32> = (0..bound as i32).collect();
    (0..count).map(|_| ids.swap_remove(random.below(ids.len() as u64) as usize)).collect()
}

fn range(loads: &[u64]) -> u64 {
    loads.iter().max().zip(loads.iter().min()).map_or(0, |(max, min)| max - min)
}

/// Returns each seed with its cluster before and after the plan.
fn cases(seeds: u64, generate: impl Fn(&SeededRandom) -> Cluster) -> impl Iterator<Item = (u64, Cluster, Cluster)> {
    (0..seeds).map(move |seed| {
        let before = generate(&SeededRandom::new(seed));
        let after = before.rebalanced();
        (seed, before, after)
    })
}

fn small(random: &SeededRandom) -> Cluster {
    Cluster::grown(random, 3 + random.below(6), 1 + random.below(3), 1 + random.below(50))
}

fn loaded(random: &SeededRandom) -> Cluster {
    Cluster::grown(random, 3 + random.below(8), 1 + random.below(3), 500 + random.below(500)).with_loads(random)
}

fn check_even_and_cheap((seed, before, after): (u64, Cluster, Cluster)) {
    let peaks = [REPLICAS, BYTES, TRAFFIC, LEADERS, LEADER_TRAFFIC].map(|measure| after.peak(measure));
    assert!(peaks.iter().all(|peak| *peak < 1.0 + TOLERANCE), "seed {seed}: {peaks:?}");
    assert!(after.moved(&before, BYTES) <= before.lower_bound(BYTES) * 105 / 100, "seed {seed}");
}

#[test]
fn a_plan_respects_replication_factors_roles_and_disk_space() {
    let with_small_disks = |random: &SeededRandom| {
        let mut cluster = Cluster::hostile(random);
        for broker in &mut cluster.brokers {
            broker.incoming_bytes_max = MIB << random.below(20);
        }
        cluster
    };
    for (seed, before, after) in cases(10 * SEEDS, with_small_disks) {
        let may_leave = before.ids(if before.ids(Role::Drained).is_empty() { Role::Balanced } else { Role::Drained });
        for (old, new) in before.partitions.iter().zip(after.assignment()) {
            assert_eq!([new.len(), BTreeSet::from_iter(new).len()], [old.replicas.len(); 2], "seed {seed}");
            assert!(old.is_movable || new == old.replicas, "seed {seed}");
            assert!(old.replicas.iter().all(|id| new.contains(id) || may_leave.contains(id)), "seed {seed}");
            assert!(new[0] == old.replicas[0] || before.ids(Role::Balanced).contains(&new[0]), "seed {seed}");
        }
        for (broker, bytes) in before.brokers.iter().zip(after.incoming(&before, BYTES)) {
            assert!(bytes <= if broker.role == Role::Balanced { broker.incoming_bytes_max } else { 0 }, "seed {seed}");
        }
    }
}

#[test]
fn a_second_plan_is_empty() {
    for (seed, _, after) in cases(10 * SEEDS, Cluster::hostile).chain(cases(SEEDS, loaded)) {
        assert!(after.rebalanced().assignment() == after.assignment(), "seed {seed}");
    }
}

#[test]
fn each_partition_gets_as_many_racks_as_its_movable_replicas_allow() {
    for (seed, before, after) in cases(10 * SEEDS, Cluster::hostile) {
        let balanced = before.ids(Role::Balanced);
        let drained = before.ids(Role::Drained);
        let movable = if drained.is_empty() { &balanced } else { &drained };
        for (old, new) in before.partitions.iter().zip(after.assignment()).filter(|(old, _)| old.is_movable) {
            let (free, fixed): (Vec<i32>, Vec<i32>) = old.replicas.iter().partition(|id| movable.contains(id));
            let possible = before.racks(&[&fixed[..], &balanced].concat()).min(before.racks(&fixed) + free.len());
            assert!(before.racks(new) >= possible, "seed {seed}: {old:?} -> {new:?}");
        }
    }
}

#[test]
fn two_zones_keep_one_replica_each_after_growth_a_drain_and_added_replicas() {
    for seed in 0..SEEDS {
        let random = SeededRandom::new(seed);
        let [old, new] = [2, 0].map(|least| least + random.below(3));
        let in_zone = |zone| 2 * random.below(old) as i32 + zone;
        let mut cluster =
            Cluster::new(2 * (old + new), (0..60).map(|_| vec![in_zone(0), in_zone(1)])).with_loads(&random);
        for broker in &mut cluster.brokers {
            broker.rack = Some((broker.id % 2).to_string());
        }

        let mut grown = cluster.rebalanced();
        let mut plans = vec![plan(&cluster.brokers, &cluster.partitions, TOLERANCE)];
        grown.brokers[random.below(2 * old) as usize].role = Role::Drained;
        plans.push(plan(&grown.brokers, &grown.partitions, TOLERANCE));
        for partition in &mut cluster.partitions {
            partition.replicas.truncate(1);
        }
        plans.push(rebalancer::grow(&cluster.brokers, &cluster.partitions, 2, TOLERANCE));

        for replicas in plans.concat() {
            assert_eq!((replicas.len(), cluster.racks(&replicas)), (2, 2), "seed {seed}: {replicas:?}");
        }
    }
}

#[test]
fn a_drained_broker_keeps_a_replica_only_if_no_other_broker_can_take_it() {
    for (seed, _, after) in cases(10 * SEEDS, Cluster::hostile) {
        for partition in after.partitions.iter().filter(|partition| partition.is_movable) {
            let has = |id: &i32| partition.replicas.contains(id);
            assert!(
                !after.ids(Role::Drained).iter().any(has) || after.ids(Role::Balanced).iter().all(has),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn equal_partitions_become_even_with_the_fewest_possible_moves() {
    for (seed, before, after) in cases(10 * SEEDS, small) {
        assert!(range(&after.loads(REPLICAS)) <= 1 && range(&after.loads(LEADERS)) <= 1, "seed {seed}");
        assert_eq!(after.moved(&before, REPLICAS), before.lower_bound(REPLICAS), "seed {seed}");
    }
}

#[test]
fn unequal_partitions_become_even_with_little_more_than_the_lower_bound() {
    cases(SEEDS, loaded).for_each(check_even_and_cheap);
}

#[test]
fn uneven_leaders_move_no_replica() {
    let ring = (0..60).map(|index| Vec::from_iter(BTreeSet::from([index % 12, (index + 1) % 12])));
    let before = Cluster::new(12, ring);
    let after = before.rebalanced();
    assert_eq!((after.moved(&before, REPLICAS), after.loads(LEADERS)), (0, vec![5; 12]));
}

#[test]
fn a_new_broker_gets_its_share_of_each_topic() {
    let mut before = Cluster::new(4, (0..48).map(|index| vec![index % 3, (index + 1) % 3]));
    for (index, partition) in before.partitions.iter_mut().enumerate() {
        partition.topic = index / 12;
    }
    for topic in before.rebalanced().partitions.chunks(12) {
        assert_eq!(Cluster { partitions: topic.to_vec(), ..before.clone() }.loads(REPLICAS), [6; 4]);
    }
}

#[test]
fn a_new_broker_shares_the_load_of_its_rack_if_each_partition_needs_all_racks() {
    let mut before = Cluster::new(4, vec![vec![0, 1, 2]; 12]);
    for broker in &mut before.brokers {
        broker.rack = Some((broker.id % 3).to_string());
    }
    let after = before.rebalanced();
    assert_eq!([after.loads(REPLICAS), after.loads(LEADERS)], [[6, 12, 12, 6], [3; 4]]);
}

#[test]
fn brokers_exchange_partitions_if_only_their_traffic_differs() {
    let mut before = Cluster::new(2, [0, 0, 1, 1].map(|id| vec![id]));
    for partition in before.partitions[..2].iter_mut() {
        partition.traffic = 10 * MIB;
    }
    let after = before.rebalanced();
    assert_eq!([after.loads(REPLICAS), after.loads(TRAFFIC)], [[2; 2], [10 * MIB; 2]]);
}

#[test]
fn a_small_improvement_does_not_justify_a_large_move() {
    let mut before = Cluster::new(3, [0, 0, 1, 2].map(|id| vec![id]));
    before.partitions[0].bytes += MIB;
    assert_eq!(before.rebalanced().assignment(), before.assignment());
}

#[test]
fn replicas_on_unknown_brokers_stay() {
    assert_eq!(Cluster::new(2, vec![vec![7]; 2]).rebalanced().assignment(), [[7]; 2]);
}

#[test]
fn a_cluster_with_100_000_partitions_becomes_even() {
    cases(1, |random| Cluster::grown(random, 18, 2, 100_000).with_loads(random)).for_each(check_even_and_cheap);
}

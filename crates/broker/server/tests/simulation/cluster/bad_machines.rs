//! A single machine works badly, and the other machines continue.

use std::path::Path;
use std::time::Duration;

use host::Disk;
use host::sim::DiskSpeed;
use host::threads::uptime;

use super::features::Features;
use super::layout::Layout;
use super::{Cluster, simulate_faults};
use crate::clients::TOPIC;
use crate::world::DATA;

const SLOW: DiskSpeed = DiskSpeed { flush: Duration::from_millis(400), write_bytes_per_second: None };
const QUICK: DiskSpeed = DiskSpeed { flush: Duration::from_millis(1), write_bytes_per_second: None };

/// Prints the log if `RUST_LOG` is set.
pub fn scenario(layout: Layout, faults: impl FnOnce(&mut Cluster<'_>)) {
    let run = || drop(simulate_faults(1, layout, &[], faults));
    if std::env::var_os("RUST_LOG").is_some() { crate::log::print_during(run) } else { run() }
}

impl Cluster<'_> {
    /// Lets the cluster start with quick disks, and returns the index of the busy partition's leader.
    pub(super) fn warm_up(&mut self) -> usize {
        for node in self.nodes.iter() {
            node.disk.set_speed(QUICK);
        }
        self.wait_for_first_record();
        self.run_for(Duration::from_secs(1));
        self.busy_leader().expect("the partition has a leader")
    }

    fn await_other_leader(&mut self, former: usize, time_max: Duration) {
        let deadline = uptime() + time_max;
        self.run_until("another replica leads", |cluster| cluster.busy_leader().is_some_and(|leader| leader != former));
        let end = self.clients.history.end_offset(0);
        self.run_until("the partition takes writes", |cluster| cluster.clients.history.end_offset(0) > end);
        assert!(uptime() <= deadline, "the writes resume {:?} too late", uptime() - deadline);
    }
}

#[test]
fn no_record_is_lost_if_the_last_leader_returns_from_a_snapshot() {
    for starts in [[1, 2, 3], [1, 3, 2]] {
        scenario(Layout::of(1..=1, 2..=4), |cluster| {
            cluster.warm_up();
            cluster.restore(1, &[3, 2, 1], &starts);
        });
    }
}

#[test]
fn a_node_with_a_hanging_disk_gives_up_its_partitions_and_the_quorum() {
    scenario(Layout::of(1..=3, 1..=3), |cluster| {
        let leader = cluster.warm_up();
        cluster.nodes[leader].hang_disk(Duration::MAX);
        cluster.await_other_leader(leader, Duration::from_secs(8));
        cluster.nodes[leader].repair_disk();
    });
}

#[test]
fn a_replica_that_has_missed_tombstones_and_markers_copies_its_log_once() {
    for is_paused in [false, true] {
        let mut layout = Layout::of(1..=1, 2..=4);
        layout.features = Features::compaction();
        scenario(layout, |cluster| {
            cluster.warm_up();
            cluster.stay_away_until_compacted(3, is_paused);
            cluster.run_for(Duration::from_secs(5));
            cluster.restart(3);
            cluster.run_for(Duration::from_secs(2));
            assert_eq!(cluster.nodes[3].disk.files("yeoul.cut").len(), 1);
        });
    }
}

#[test]
fn a_follower_sets_a_log_without_a_topic_id_aside() {
    scenario(Layout::of(1..=1, 2..=4), |cluster| {
        let index = cluster.warm_up();
        cluster.nodes[index].down_until = Duration::MAX;
        cluster.nodes[index].terminate();
        cluster.run_until("the node stops", |cluster| !cluster.nodes[index].runs());
        let disk = cluster.nodes[index].disk.clone();
        disk.remove_file(&Path::new(DATA).join("t-0/partition.metadata")).unwrap();
        cluster.nodes[index].down_until = uptime();
        cluster.run_until("the log is a stray", |_| {
            disk.list(Path::new(DATA)).unwrap().iter().any(|entry| entry.name.ends_with("-stray"))
        });
    });
}

#[test]
fn a_slow_leader_hands_over() {
    scenario(Layout::of(1..=1, 2..=4), |cluster| {
        let leader = cluster.warm_up();
        cluster.nodes[leader].disk.set_speed(SLOW);
        cluster.await_other_leader(leader, Duration::from_secs(15));
        cluster.nodes[leader].repair_disk();
    });
}

#[test]
fn the_logs_agree_after_a_leader_leads_again_without_records_that_its_follower_has_flushed() {
    scenario(Layout::of(1..=1, 2..=4), |cluster| {
        let leader = cluster.warm_up();
        let [follower, absent] = [leader % 3 + 1, (leader + 1) % 3 + 1];
        // With two replicas in sync, the leader stays eligible.
        cluster.nodes[absent].down_until = Duration::MAX;
        cluster.nodes[absent].terminate();
        cluster.run_until("the node stops", |cluster| !cluster.nodes[absent].runs());
        for attempt in 1.. {
            assert!(attempt < 20, "the follower never gets ahead of the leader");
            cluster.nodes[leader].repair_disk();
            cluster.run_for(Duration::from_millis(200));
            // The producers can be waiting for other partitions.
            cluster.nodes[leader].hang_disk(Duration::MAX);
            cluster.run_for(Duration::from_millis(200));
            if cluster.nodes[follower].durable_end() > cluster.nodes[leader].durable_end() {
                break;
            }
        }
        let newest = |cluster: &Cluster<'_>| cluster.clients.history.newest_leader(TOPIC, 0);
        let (epoch, id) = newest(cluster);
        let follower_end = cluster.nodes[follower].durable_end();
        cluster.kill(follower, Duration::MAX);
        cluster.nodes[leader].lose_power();
        cluster.nodes[leader].repair_disk();
        cluster.run_until("it leads in a new epoch", |cluster| newest(cluster).0 > epoch && newest(cluster).1 == id);
        // Other records get the same offsets before the follower returns.
        cluster.nodes[absent].down_until = uptime();
        cluster.run_until("the log grows", |cluster| Some(cluster.clients.history.end_offset(0)) > follower_end);
        cluster.nodes[follower].down_until = uptime();
    });
}

#[test]
fn followers_replace_a_leader_that_only_the_controller_reaches() {
    scenario(Layout::of(1..=1, 2..=4), |cluster| {
        let leader = cluster.warm_up();
        let time_max = Duration::from_secs(15);
        let id = cluster.nodes[leader].id;
        let until = uptime() + time_max;
        for other in cluster.layout.brokers.clone() {
            cluster.disconnect(id, other, until);
        }
        cluster.await_other_leader(leader, time_max);
    });
}

#[test]
fn writes_resume_after_all_disks_have_hung() {
    scenario(Layout::of(1..=1, 2..=4), |cluster| {
        cluster.warm_up();
        let hang = Duration::from_secs(8);
        for node in cluster.nodes[1..].iter_mut() {
            node.hang_disk(uptime() + hang);
        }
        cluster.run_for(hang);
    });
}

#[test]
fn writes_continue_while_the_controller_is_paused() {
    scenario(Layout::of(1..=1, 2..=4), |cluster| {
        cluster.warm_up();
        cluster.nodes[0].paused_until = Duration::MAX;
        cluster.run_for(Duration::from_secs(6));
        let end = cluster.clients.history.end_offset(0);
        cluster.run_until("the partition takes writes", |cluster| cluster.clients.history.end_offset(0) > end);
        cluster.nodes[0].paused_until = uptime();
    });
}

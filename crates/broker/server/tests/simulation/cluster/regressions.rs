//! The bugs that random faults have found. A seed gives another run after each change of the code, so these tests
//! choose their faults.

use std::path::Path;
use std::time::Duration;

use host::sim::DiskSpeed;
use host::threads::uptime;
use host::{Disk, OpenMode};
use protocol::Uuid;
use storage::files::partition_metadata;

use super::bad_machines::scenario;
use super::damage::segments;
use super::disks::{quorum_state, read};
use super::layout::Layout;
use super::node::Node;
use super::simulate_faults;
use crate::world::STARTED_MS;

/// A leader with a slow disk has unreplicated records when it hands over its partitions.
/// It truncates them while it stops.
#[test]
fn a_broker_stops_cleanly_during_a_truncation() {
    simulate_faults(107, Layout::of(1..=3, 1..=3), &[], |cluster| {
        cluster.wait_for_first_record();
        for flush in (1..=8).map(|step| Duration::from_millis(10 * step)) {
            cluster.run_for(Duration::from_secs(1));
            let leader = cluster.busy_leader().expect("the partition has a leader");
            cluster.nodes[leader].disk.set_speed(DiskSpeed { flush, ..DiskSpeed::default() });
            cluster.restart(leader);
            cluster.nodes[leader].repair_disk();
        }
    });
}

/// The eligible replica crashes before it has stored its new broker epoch.
/// Then the last in-sync replica loses its disk.
#[test]
fn a_broker_that_crashes_during_its_registration_stays_eligible() {
    simulate_faults(1, Layout::of(1..=1, 2..=4), &[], |cluster| {
        let [controller, outdated, eligible, last] = [0, 1, 2, 3];
        cluster.wait_for_first_record();
        for index in [outdated, eligible, last] {
            cluster.run_for(Duration::from_secs(3));
            cluster.nodes[index].kill();
            cluster.nodes[index].down_until = Duration::MAX;
        }
        cluster.nodes[eligible].down_until = uptime();
        // The broker stores its old epoch while it waits for the controller.
        cluster.nodes[controller].paused_until = uptime() + Duration::from_secs(2);
        cluster.run_for(Duration::from_millis(1_500));
        let epoch = cluster.nodes[eligible].disk.hold_writes("broker-epoch");
        cluster.run_until("the broker stores its new epoch", |_| epoch.is_reached());
        cluster.nodes[eligible].kill();
        drop(epoch);
        cluster.replace(last, uptime());
        cluster.nodes[outdated].down_until = uptime();
    });
}

#[test]
fn a_broker_stores_its_epoch_when_its_disk_has_space_again() {
    scenario(Layout::of(1..=1, 2..=4), |cluster| {
        cluster.warm_up();
        let stored = |node: &_| read(node, "/data/yeoul.journal/broker-epoch".as_ref());
        let before = stored(&cluster.nodes[1]);
        cluster.nodes[1].kill();
        cluster.nodes[1].disk.fail_writes("broker-epoch", std::io::ErrorKind::StorageFull);
        cluster.run_until("the node returns", |cluster| cluster.nodes[1].serves_or_is_retired());
        cluster.nodes[1].disk.heal();
        cluster.run_until("the disk has the new epoch", |cluster| stored(&cluster.nodes[1]) != before);
    });
}

/// Found by seed 105840.
#[test]
fn a_broker_renames_a_stray_when_its_disk_has_space_again() {
    scenario(Layout::of(1..=1, 2..=4), |cluster| {
        let broker = 1;
        let disk = cluster.nodes[broker].disk.clone();
        let dir = Path::new("/data/unknown-0");
        cluster.warm_up();
        cluster.nodes[broker].kill();
        disk.create_dir_all(dir).unwrap();
        partition_metadata::store(&disk, &dir.join(partition_metadata::NAME), Uuid([7; 16])).unwrap();
        disk.fail_renames("-stray", std::io::ErrorKind::StorageFull);
        cluster.run_until("the node returns", |cluster| cluster.nodes[broker].serves_or_is_retired());
        assert!(disk.exists(dir), "the full disk prevents the rename");
        disk.heal();
        cluster.run_until("the broker renames the stray", |_| !disk.exists(dir));
    });
}

/// With voters in the settings, the first start creates the directory of `quorum-state`.
/// A voter that lost it elected a second leader.
#[test]
fn the_first_vote_survives_a_power_failure() {
    simulate_faults(1, Layout::of(1..=5, 1..=5), &[], |cluster| {
        cluster.run_until("all nodes serve", |cluster| cluster.nodes.iter().all(|node| node.has_served));
        for node in &mut cluster.nodes {
            node.lose_power();
            assert!(quorum_state(node).is_some(), "node {} has lost its vote", node.id);
        }
    });
}

/// Found by seed 123944. Retention takes the age of a damaged segment from its file.
#[test]
fn a_simulated_segment_has_a_modification_time() {
    scenario(Layout::of(1..=1, 2..=4), |cluster| {
        let is_dated = |node: &Node| {
            let mut files = segments(node).filter_map(|path| node.disk.open(&path, OpenMode::Read).ok());
            files.any(|file| file.modified_ms().is_ok_and(|modified_ms| modified_ms >= STARTED_MS))
        };
        cluster.warm_up();
        cluster.run_until("a segment has a time within the run", |cluster| cluster.nodes.iter().any(is_dated));
    });
}

//! The bugs that random faults have found. A seed gives another run after each change of the code, so these tests choose their faults.

use std::time::Duration;

use host::sim::DiskSpeed;

use super::simulate_faults;

/// A leader with a slow disk has unreplicated records when it hands over its partitions. It truncates them while it stops.
#[test]
fn a_broker_stops_cleanly_during_a_truncation() {
    simulate_faults(107, &[], |cluster| {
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

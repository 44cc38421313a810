//! Brokers in two zones, and witnesses in a third.

use std::time::Duration;

use host::threads::uptime;

use super::Cluster;
use super::bad_machines::scenario;
use super::layout::Layout;
use super::witness::{BROKERS, WITNESS};

impl Cluster<'_> {
    pub(super) fn cut_zone(&mut self, id: i32, until: Duration) {
        let zone = self.layout.zone_of(id);
        for other in self.layout.ids().filter(|other| !zone.contains(other)) {
            for id in &zone {
                self.disconnect(*id, other, until);
            }
        }
    }

    /// Kills the node with this index, and the others in its rack.
    pub(super) fn kill_zone(&mut self, index: usize, until: Duration) {
        for id in self.layout.zone_of(self.nodes[index].id) {
            self.kill(id as usize - 1, until);
        }
    }

    fn start_zone(&mut self, index: usize) {
        for id in self.layout.zone_of(self.nodes[index].id) {
            self.nodes[id as usize - 1].down_until = uptime();
        }
    }
}

/// A zone starts only after the next one has failed, so the witnesses must have all records that it has missed.
#[test]
fn writes_continue_while_one_zone_after_the_other_is_away() {
    for layout in [Layout::with_zones(4, 3), Layout::with_zones(6, 2).with_second_witness()] {
        scenario(layout, |cluster| {
            cluster.warm_up();
            let mut absent = None;
            for zone in [WITNESS, BROKERS[0], BROKERS[1], BROKERS[0]] {
                cluster.kill_zone(zone, Duration::MAX);
                if let Some(former) = absent.replace(zone) {
                    cluster.start_zone(former);
                }
                cluster.await_writes();
            }
            cluster.start_zone(BROKERS[0]);
        });
    }
}

//! Pauses and outages of all machines that last for minutes or days.
//! No process runs meanwhile, so they cost no real time.

use std::time::Duration;

use host::threads::sleep;
use tracing::info;

use super::Cluster;
use super::events::Event;
use super::features::{Feature, any_of};

impl Cluster<'_> {
    pub(super) fn jump_in_time(&mut self) {
        let is_outage = self.below(2) == 0;
        // A running broker forgets its producers after a day, and compaction then removes their last batches.
        let hours_max = if is_outage && !self.clients.has(Feature::Compaction) { 48 } else { 3 };
        let duration = any_of(&self.random, &[Duration::from_mins(20), Duration::from_hours(hours_max)]);
        info!(?duration, is_outage, "the time jumps");
        if is_outage {
            for index in 0..self.nodes.len() {
                self.lose_power_briefly(index);
            }
        }
        sleep(duration);
        self.clients.events.add(Event::TimeJump);
    }
}

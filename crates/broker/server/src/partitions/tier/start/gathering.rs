//! Lets loads gather before they wait for a checkpoint. Each checkpoint lists all logs of its directory, so one for
//! each of thousands of loads would cost more than the loads.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

/// A load waits this long for each log of its directory. A checkpoint needs about 1 µs to list one.
const WAIT_PER_LOG: Duration = Duration::from_micros(10);

/// A group of waiting loads.
pub(super) struct Gathering {
    loads_max: usize,
    /// It can count a cancelled load, which only makes one group smaller.
    waiting: AtomicUsize,
    released: Notify,
}

impl Gathering {
    pub(super) fn new(loads_max: usize) -> Gathering {
        Gathering { loads_max, waiting: AtomicUsize::new(0), released: Notify::new() }
    }

    /// Waits until the group is full, or the time of one of its loads is up.
    pub(super) async fn join(&self, log_count: usize) {
        let released = self.released.notified();
        let is_full = self.waiting.fetch_add(1, Ordering::Relaxed) + 1 >= self.loads_max;
        if is_full || timeout(WAIT_PER_LOG * log_count as u32, released).await.is_err() {
            self.waiting.store(0, Ordering::Relaxed);
            self.released.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn loads_continue_together_when_the_group_is_full_or_the_first_has_waited_enough() {
        let gathering = &Gathering::new(3);
        let began = Instant::now();
        let load = |arrival_ms| async move {
            sleep(Duration::from_millis(arrival_ms)).await;
            gathering.join(10_000).await;
            began.elapsed().as_millis()
        };

        assert_eq!(join_all([0, 10, 20, 30, 90, 200].map(load)).await, [20, 20, 20, 130, 130, 300]);
    }
}

//! A fetch that changes nothing allocates no memory. It is the most frequent input.

use peak_alloc::PeakAlloc;
use replica::{Broker, FetchPosition, FollowerFetch, LogOffsets, Now, PartitionState, Replica, Settings};

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

fn now(uptime_ms: i64) -> Now {
    Now {
        uptime_ms,
        log: LogOffsets {
            start: 0,
            end: 10,
            flushed: 10,
            latest_epoch: None,
            deleted_epoch: None,
            first_batch: None,
            tier: None,
        },
    }
}

fn fetch(broker_id: i32) -> FollowerFetch {
    let position = FetchPosition { leader_epoch: 5, offset: 10, last_fetched_epoch: None, log_start: 0 };
    FollowerFetch { broker_id, broker_epoch: 1, position }
}

fn main() {
    let broker = |id| Broker { id, epoch: 1, fenced: false, shutting_down: false };
    let replicas = [1, 2, 3].map(broker).to_vec();
    let partition = PartitionState {
        leader: Some(1),
        leader_epoch: 5,
        partition_epoch: 7,
        replicas,
        isr: vec![1, 2, 3],
        elr: Vec::new(),
        incomplete_new_replicas: 0,
        witness: None,
        neighbors: Vec::new(),
    };
    let mut leader =
        Replica::new(1, Settings { min_insync_replicas: 2, replica_lag_time_max_ms: 30_000, slow_ms: 500 }, 10);
    leader.role_changed(now(0), &partition);
    let mut fetch_all = |uptime_ms| [2, 3].map(|id| leader.follower_fetched(now(uptime_ms), &fetch(id), None));
    assert_eq!(fetch_all(1), [Ok(None), Ok(None)]);
    MEMORY.reset_peak_usage();
    let before = MEMORY.peak_usage();
    for uptime_ms in 2..1_000 {
        assert_eq!(fetch_all(uptime_ms), [Ok(None), Ok(None)]);
    }
    assert_eq!(MEMORY.peak_usage(), before);
}

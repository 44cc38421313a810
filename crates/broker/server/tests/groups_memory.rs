//! The memory of idle coordinators. This is a separate test binary, because it measures the allocations of the whole
//! process.

#[path = "all/groups_support/mod.rs"]
mod support;

use std::sync::Arc;
use std::time::Duration;

use coordinator::{Reply, Request};
use host::Host;
use host::sim::SimDisk;
use peak_alloc::PeakAlloc;
use protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use server::coordinators::groups::Groups;
use server::coordinators::shell::{CoordinatedTopic, PartitionLog};
use support::client::Client;
use support::{Broker, LEADER_EPOCH};

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

#[sim::test]
async fn fifty_idle_partitions_use_less_than_100_kilobytes_in_total() {
    let broker = Broker::start(&SimDisk::new(), 50);
    broker.groups.stop();
    // The threads of an open directory would allocate and free memory during the measurement.
    broker.dir.close().unwrap();
    settle().await;

    let before = MEMORY.current_usage();
    let groups = Arc::new(Groups::new(Host::real(), coordinator::GroupCoordinatorState::new(support::settings()), 50));
    for (partition, log) in (0..50).zip(&broker.logs) {
        groups.lead(partition, PartitionLog { log: log.clone(), leader_epoch: LEADER_EPOCH, has_enough_in_sync: true });
    }
    settle().await;
    for partition in 0..50 {
        let request = Request::ListGroups(ListGroupsRequest::default());
        let reply = groups.request_in_partition(partition, request).await;
        assert_eq!(reply, Ok(Reply::ListGroups(ListGroupsResponse::default())));
    }
    let idle = MEMORY.current_usage() - before;
    assert!(idle < 100 * 1024, "{idle} bytes before the first request");

    assert_eq!(Client::of(&groups, "g").fetch().await, -1);
    settle().await;
    let awake = MEMORY.current_usage() - before;
    assert!(idle < awake && awake < 100 * 1024, "{awake} bytes after the first request");
}

/// Lets all tasks run until they are idle.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

//! The lease on the metadata. Without it, a broker suspends retention and compaction.

use std::time::Duration;

use host::threads::uptime;
use protocol::Uuid;
use protocol::messages::{FetchRequest, fetch_request};
use quorum::{Quorum, RequestContext};

use crate::voters::cluster::{Cluster, pause};
use crate::voters::scenarios::started;
use crate::voters::{listener, simulate};

/// Longer than the lease, and than all timeouts of a leader.
const LONG_MS: u64 = 6_000;

fn has_lease(quorum: &Quorum) -> bool {
    let uptime_ms = i64::try_from(uptime().as_millis()).expect("a short simulation");
    quorum.lease().covers(quorum.image().offset, uptime_ms)
}

fn all_have_leases(cluster: &Cluster) -> bool {
    cluster.running().all(|(_, quorum)| has_lease(quorum))
}

#[test]
fn an_idle_node_lacks_its_lease_only_while_it_reaches_no_majority() {
    for voters in [1, 3] {
        simulate(1, voters, 1, async |cluster| {
            cluster.start_all().await;
            let leader = cluster.settle().await;
            pause(LONG_MS).await;
            assert!(all_have_leases(cluster));
            cluster.isolate(leader, true);
            cluster.isolate(cluster.observer(), true);
            pause(LONG_MS).await;
            assert_eq!(has_lease(&cluster.quorum(leader)), voters == 1);
            assert!(!has_lease(&cluster.quorum(cluster.observer())));
            cluster.start_all().await;
            cluster.until("all nodes have a lease again", || all_have_leases(cluster)).await;
        });
    }
}

/// Fetches in the name of a follower that has the whole log.
async fn reports_high_watermark(cluster: &Cluster, leader: usize, follower: usize) -> bool {
    let quorum = cluster.quorum(leader);
    let partitions = vec![fetch_request::FetchPartition {
        current_leader_epoch: quorum.leader_epoch(),
        fetch_offset: quorum.log_end_offset(),
        last_fetched_epoch: quorum.leader_epoch(),
        replica_directory_id: cluster.quorum(follower).directory_id(),
        ..Default::default()
    }];
    let topic = fetch_request::FetchTopic { topic: String::new(), topic_id: Uuid::METADATA_TOPIC_ID, partitions };
    let mut request = FetchRequest { max_wait_ms: 0, topics: vec![topic], ..Default::default() };
    request.replica_state.replica_id = follower as i32;
    let context = RequestContext { version: 17, listener_name: listener::NAME };
    let response = quorum.fetch(&request, context).await.expect("a running quorum");
    response.responses[0].partitions[0].high_watermark >= 0
}

#[test]
fn a_fetch_that_has_waited_during_a_long_pause_does_not_confirm_the_leader() {
    simulate(1, 3, 1, async |cluster| {
        let (leader, follower) = started(cluster).await;
        assert!(reports_high_watermark(cluster, leader, follower).await);
        cluster.skip_time(leader, Duration::from_millis(LONG_MS));
        assert!(!reports_high_watermark(cluster, leader, follower).await);
    });
}

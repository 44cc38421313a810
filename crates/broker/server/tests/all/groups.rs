//! Group coordinators with a log, a journal and a clock, including clean stops, crashes and failing disks.

use std::collections::BTreeSet;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use coordinator::{Reply, Request};
use futures::future::{join_all, poll_immediate};
use host::sim::SimDisk;
use protocol::ErrorCode;
use protocol::messages::ListGroupsRequest;
use server::coordinators::shell::CoordinatedTopic;
use storage::LogConfig;

use crate::groups_support::client::{Client, LOADING, REBALANCE_MS, SESSION_MS};
use crate::groups_support::{Broker, LEADER_EPOCH};

const NONE: i16 = 0;

async fn served(broker: &Broker, group: &str) -> Client {
    let client = Client::of(&broker.groups, group);
    client.is_served().await;
    client
}

#[sim::test]
async fn two_members_join_sync_send_heartbeats_commit_and_fetch() {
    let broker = Broker::start(&SimDisk::new(), 4);
    let client = served(&broker, "g").await;
    let first = client.join_anew().await;
    assert_eq!((first.error_code, first.generation_id), (NONE, 1));
    assert_eq!(client.sync(&first).await.expect("the leader gets its assignment"), first.member_id);

    let (again, second) = futures::join!(rejoin_on_rebalance(&client, &first.member_id), client.join_anew());
    assert_eq!((again.error_code, again.generation_id, again.members.len()), (NONE, 2, 2));
    assert_eq!((second.error_code, second.generation_id), (NONE, 2));
    let (for_first, for_second) = futures::join!(client.sync(&again), client.sync(&second));
    assert_eq!(for_first.expect("the leader gets its assignment"), again.member_id);
    assert_eq!(for_second.expect("the follower gets its assignment"), second.member_id);
    assert_eq!(client.heartbeat(&second.member_id, 2).await, NONE);
    assert_eq!(client.commit_as(&second.member_id, 2, 41).await, NONE);
    assert_eq!(client.fetch().await, 41);
}

/// Sends heartbeats until a rebalance starts, then joins again.
async fn rejoin_on_rebalance(client: &Client, member_id: &str) -> protocol::messages::JoinGroupResponse {
    while client.heartbeat(member_id, 1).await == NONE {
        pass(1).await;
    }
    client.join(member_id).await
}

#[sim::test]
async fn the_topics_batch_size_limits_a_commit_and_can_change() {
    let broker = Broker::start(&SimDisk::new(), 1);
    let client = served(&broker, "g").await;
    assert_eq!(client.commit(1).await, NONE);
    let usual = broker.logs[0].config();
    let set = |batch_bytes_max| {
        broker.logs[0].update_config(LogConfig { batch_bytes_max, ..LogConfig::clone(&usual) });
    };
    set(40);
    assert_eq!(client.commit(2).await, ErrorCode::InvalidCommitOffsetSize.code());
    set(usual.batch_bytes_max);
    assert_eq!(client.commit(3).await, NONE);
}

#[sim::test]
async fn members_and_offsets_survive_a_clean_stop() {
    let broker = Broker::start(&SimDisk::new(), 4);
    let client = served(&broker, "g").await;
    let joined = client.join_anew().await;
    client.sync(&joined).await.expect("the leader gets its assignment");
    assert_eq!(client.commit_as(&joined.member_id, 1, 41).await, NONE);
    drop(client);

    let broker = Broker::start(&broker.stop(), 4);
    assert!(broker.logs.iter().any(|log| log.log_end_offset() > 0 && log.is_cold(0)), "the log must be read from disk");
    let client = served(&broker, "g").await;
    assert_eq!(client.fetch().await, 41);
    assert_eq!(client.heartbeat(&joined.member_id, 1).await, NONE);
    assert_eq!(client.commit_as(&joined.member_id, 1, 42).await, NONE);
}

#[sim::test]
async fn acknowledged_commits_survive_a_crash() {
    let mut disk = SimDisk::new();
    for round in 0..5 {
        let broker = Broker::start(&disk, 2);
        let client = served(&broker, "g").await;
        assert_eq!(client.fetch().await, round * 100 - 1);
        for offset in 1..=100 {
            assert_eq!(client.commit(round * 100 + offset - 1).await, NONE);
        }
        disk = broker.kill();
    }
}

#[sim::test]
async fn responses_wait_until_the_records_that_they_depend_on_are_durable() {
    let broker = Broker::start(&SimDisk::new(), 1);
    let client = served(&broker, "g").await;
    assert_eq!(client.commit(1).await, NONE);

    let hold = broker.disk.hold_writes("yeoul.journal");
    let mut commit = pin!(client.commit(2));
    let mut fetch = pin!(client.fetch());
    assert_eq!(poll_immediate(&mut commit).await, None);
    assert_eq!(poll_immediate(&mut fetch).await, None, "the offset could still be lost");
    while broker.logs[0].log_end_offset() < 2 {
        pass(1).await;
    }
    assert_eq!(broker.logs[0].durable_end_offset(), 1);
    assert_eq!((poll_immediate(&mut commit).await, poll_immediate(&mut fetch).await), (None, None));
    drop(hold);
    assert_eq!((commit.await, fetch.await), (NONE, 2));
}

#[sim::test]
async fn a_member_that_does_not_rejoin_is_removed_after_the_rebalance_timeout() {
    let broker = Broker::start(&SimDisk::new(), 1);
    let client = Client::of(&broker.groups, "g");
    client.is_served().await;
    let first = client.join_anew().await;
    client.sync(&first).await.expect("the leader gets its assignment");
    let second = client.join("").await.member_id;
    let rejoining = tokio::spawn({
        let client = client.clone();
        async move { client.join(&second).await }
    });
    while client.heartbeat(&first.member_id, 1).await == NONE {
        // Wait until the other member starts to join.
        pass(1).await;
    }
    for _ in 0..REBALANCE_MS / 5_000 - 1 {
        pass(5_000).await;
        assert_eq!(client.heartbeat(&first.member_id, 1).await, ErrorCode::RebalanceInProgress as i16);
        assert!(!rejoining.is_finished());
    }
    pass(5_000).await;
    let joined = rejoining.await.expect("it does not panic");
    assert_eq!((joined.error_code, joined.generation_id, joined.members.len()), (NONE, 2, 1));
    assert_eq!(client.heartbeat(&first.member_id, 1).await, ErrorCode::UnknownMemberId as i16);
}

#[sim::test]
async fn a_member_without_heartbeats_is_removed_after_its_session_timeout() {
    let broker = Broker::start(&SimDisk::new(), 1);
    let client = Client::of(&broker.groups, "g");
    client.is_served().await;
    let joined = client.join_anew().await;
    client.sync(&joined).await.expect("the leader gets its assignment");
    for _ in 0..5 {
        pass(SESSION_MS as u64 - 1).await;
        assert_eq!(client.heartbeat(&joined.member_id, 1).await, NONE);
    }
    pass(SESSION_MS as u64 + 1).await;
    assert_eq!(client.heartbeat(&joined.member_id, 1).await, ErrorCode::UnknownMemberId as i16);
}

async fn pass(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

#[sim::test]
async fn many_groups_on_many_partitions_work_in_parallel() {
    const GROUPS: usize = 60;
    const PARTITIONS: i32 = 10;
    let broker = Broker::start(&SimDisk::new(), PARTITIONS);
    let lives = (0..GROUPS).map(|number| {
        let client = Client::of(&broker.groups, &format!("group-{number}"));
        tokio::spawn(async move {
            client.is_served().await;
            let joined = client.join_anew().await;
            assert_eq!(client.sync(&joined).await.expect("the leader gets its assignment"), joined.member_id);
            for offset in 0..20 {
                assert_eq!(client.commit_as(&joined.member_id, 1, offset).await, NONE);
                assert_eq!(client.fetch().await, offset);
                assert_eq!(client.heartbeat(&joined.member_id, 1).await, NONE);
            }
        })
    });
    for life in join_all(lives.collect::<Vec<_>>()).await {
        life.expect("it does not panic");
    }
    let listed = listed(&broker).await;
    assert_eq!(listed.len(), GROUPS);
    assert!(broker.logs.iter().all(|log| log.log_end_offset() > 0), "all partitions contain groups");

    let broker = Broker::start(&broker.kill(), PARTITIONS);
    for group in &listed {
        assert_eq!(served(&broker, group).await.fetch().await, 19);
    }
}

/// Returns the ids of all groups, each read from its own partition.
async fn listed(broker: &Broker) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for partition in broker.groups.partitions_led() {
        let request = Request::ListGroups(ListGroupsRequest::default());
        let reply = broker.groups.request_in_partition(partition, request).await;
        let Ok(Reply::ListGroups(response)) = reply else { panic!("{reply:?}") };
        assert_eq!(response.error_code, NONE);
        for group in response.groups {
            assert_eq!(broker.groups.partition_of(&group.group_id), Some(partition));
            assert!(ids.insert(group.group_id));
        }
    }
    ids
}

#[sim::test]
async fn a_commit_that_cannot_be_written_is_undone_and_the_group_continues() {
    let broker = Broker::start(&SimDisk::new(), 1);
    let client = served(&broker, "g").await;
    assert_eq!(client.commit(1).await, NONE);
    broker.disk.fail_writes("yeoul.journal", io::ErrorKind::StorageFull);
    assert_eq!(client.commit(2).await, ErrorCode::NotCoordinator as i16);
    assert_eq!(client.fetch_result(0).await.0, LOADING);
    client.is_served().await;
    assert_eq!(client.fetch().await, 1);
    assert_eq!(client.commit(3).await, ErrorCode::NotCoordinator as i16, "the disk still fails");

    broker.disk.heal();
    while client.commit(4).await != NONE {
        pass(1).await;
    }
    assert_eq!(client.fetch().await, 4);
    drop(client);
    let broker = Broker::start(&broker.kill(), 1);
    assert_eq!(served(&broker, "g").await.fetch().await, 4);
}

#[sim::test]
async fn a_failed_append_also_fails_all_later_decisions() {
    let broker = Broker::start(&SimDisk::new(), 1);
    let client = served(&broker, "g").await;
    let hold = broker.disk.hold_writes("yeoul.journal");
    let committer = client.clone();
    let commits = tokio::spawn(async move { join_all((0..20).map(|offset| committer.commit(offset))).await });
    while broker.logs[0].log_end_offset() < 20 {
        pass(1).await;
    }
    broker.disk.fail_writes("yeoul.journal", io::ErrorKind::StorageFull);
    drop(hold);
    let errors = commits.await.expect("it does not panic");
    assert_eq!(errors, [ErrorCode::NotCoordinator as i16; 20]);
    client.is_served().await;
    assert_eq!(client.fetch().await, -1);
}

#[sim::test]
async fn waiting_requests_fail_when_the_leader_changes_or_the_broker_stops() {
    let broker = Broker::start(&SimDisk::new(), 2);
    let client = served(&broker, "g").await;
    let first = client.join_anew().await;
    let mut waiting = pin!(client.join_anew());
    assert!(poll_immediate(&mut waiting).await.is_none());

    let partition = broker.groups.partition_of("g").expect("the topic is there");
    broker.groups.resign(partition);
    assert_eq!(waiting.await.error_code, ErrorCode::NotCoordinator as i16);
    assert_eq!(client.fetch_result(0).await.0, ErrorCode::NotCoordinator as i16);
    assert_eq!(broker.groups.partitions_led(), [1 - partition]);

    broker.lead_all(LEADER_EPOCH + 1);
    client.is_served().await;
    assert_eq!(client.heartbeat(&first.member_id, 1).await, ErrorCode::UnknownMemberId as i16);
    let mut waiting = pin!(client.join_anew());
    assert!(poll_immediate(&mut waiting).await.is_none());
    broker.groups.stop();
    assert_eq!(client.fetch_result(0).await.0, ErrorCode::CoordinatorNotAvailable as i16);
    broker.lead_all(LEADER_EPOCH + 2);
    assert!(broker.groups.partitions_led().is_empty());
}

#[sim::test]
async fn a_new_epoch_of_the_same_leader_does_not_interrupt_members() {
    let broker = Broker::start(&SimDisk::new(), 1);
    let client = served(&broker, "g").await;
    let joined = client.join_anew().await;
    client.sync(&joined).await.expect("the leader gets its assignment");
    broker.lead_all(LEADER_EPOCH + 1);
    broker.lead_all(LEADER_EPOCH);
    assert_eq!(client.heartbeat(&joined.member_id, 1).await, NONE);
    assert_eq!(client.commit_as(&joined.member_id, 1, 5).await, NONE);
    assert_eq!(broker.logs[0].latest_epoch(), Some(LEADER_EPOCH + 1));
}

#[sim::test]
async fn there_is_no_coordinator_without_the_offsets_topic() {
    let broker = Broker::start(&SimDisk::new(), 0);
    let client = Client::of(&broker.groups, "g");
    assert_eq!(broker.groups.partition_of("g"), None);
    assert_eq!(client.fetch_result(0).await.0, ErrorCode::CoordinatorNotAvailable as i16);
    broker.groups.set_partition_count(50);
    assert_eq!(client.fetch_result(0).await.0, ErrorCode::NotCoordinator as i16);
}

/// The results of all clients so far.
#[derive(Default)]
struct Progress {
    acknowledged: AtomicU64,
    refused: AtomicU64,
    is_enough: AtomicBool,
}

impl Progress {
    /// Waits until the counter has increased by `more`.
    async fn more(&self, count: &AtomicU64, more: u64) {
        let target = count.load(Ordering::SeqCst) + more;
        while count.load(Ordering::SeqCst) < target {
            pass(1).await;
        }
    }
}

/// Commits increasing offsets until `is_enough` is set. Returns the last acknowledged and the last sent offset.
async fn commit_rising(client: Client, progress: Arc<Progress>) -> (i64, i64) {
    let mut acknowledged = -1;
    let mut sent = -1;
    while !progress.is_enough.load(Ordering::SeqCst) {
        sent += 1;
        match client.commit(sent).await {
            NONE => {
                acknowledged = sent;
                progress.acknowledged.fetch_add(1, Ordering::SeqCst);
            }
            error => {
                assert!(error == LOADING || error == ErrorCode::NotCoordinator as i16, "{error}");
                progress.refused.fetch_add(1, Ordering::SeqCst);
            }
        }
        if let (NONE, found) = client.fetch_result(0).await {
            assert!((acknowledged..=sent).contains(&found), "{acknowledged} <= {found} <= {sent}");
        }
        // The simulated time stands still while a task runs.
        pass(1).await;
    }
    (acknowledged, sent)
}

#[sim::test]
async fn acknowledged_commits_survive_a_disk_that_is_full_repeatedly() {
    let broker = Broker::start(&SimDisk::new(), 3);
    let progress = Arc::new(Progress::default());
    let names: Vec<String> = (0..8).map(|number| format!("group-{number}")).collect();
    let lives =
        names.iter().map(|name| tokio::spawn(commit_rising(Client::of(&broker.groups, name), progress.clone())));
    let lives: Vec<_> = lives.collect();
    for _ in 0..3 {
        progress.more(&progress.acknowledged, 100).await;
        broker.disk.fail_writes("yeoul.journal", io::ErrorKind::StorageFull);
        progress.more(&progress.refused, 10).await;
        broker.disk.heal();
    }
    progress.more(&progress.acknowledged, 100).await;
    progress.is_enough.store(true, Ordering::SeqCst);
    let outcomes = join_all(lives).await;
    let broker = Broker::start(&broker.kill(), 3);
    for (name, outcome) in names.iter().zip(outcomes) {
        let (acknowledged, sent) = outcome.expect("it does not panic");
        let found = served(&broker, name).await.fetch().await;
        assert!((acknowledged..=sent).contains(&found), "{acknowledged} <= {found} <= {sent}");
    }
}

#[sim::test]
async fn offsets_of_a_topic_that_is_deleted_during_loading_are_removed() {
    let broker = Broker::start(&SimDisk::new(), 1);
    let client = served(&broker, "g").await;
    assert_eq!(client.commit(41).await, NONE);
    drop(client);

    let broker = Broker::start(&broker.stop(), 1);
    // Loading has not started yet, because this thread has not yielded to the task.
    broker.groups.topics_deleted(&["t".to_owned()]);
    let client = served(&broker, "g").await;
    assert_eq!(client.fetch().await, -1);
    drop(client);

    let broker = Broker::start(&broker.kill(), 1);
    assert_eq!(served(&broker, "g").await.fetch().await, -1, "the removal is durable");
}

#[sim::test]
async fn a_commit_waits_for_the_followers_and_fails_after_the_commit_timeout() {
    let broker = Broker::start(&SimDisk::new(), 1);
    let client = served(&broker, "g").await;
    let log = &broker.logs[0];
    log.lead_followers(LEADER_EPOCH).expect("the epoch is current");
    assert_eq!(client.commit(1).await, ErrorCode::CoordinatorNotAvailable.code());
    log.raise_high_watermark(log.log_end_offset() + 1);
    assert_eq!(client.commit(2).await, NONE);
}

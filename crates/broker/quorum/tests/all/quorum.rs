//! Tests a quorum with a single voter: start, changes, stop and restart.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use host::Host;
use host::sim::SimDisk;
use metadata::{Image, bootstrap_features};
use protocol::Uuid;
use protocol::messages::{BeginTransactionRecord, MetadataRecord, RemoveTopicRecord};
use protocol::records::{BatchError, BatchHeader, ControlRecord, Record, records};
use quorum::{QuorumError, QuorumSettings, VoterSet, format};
use storage::files::{load_whole, quorum_state};

use crate::support::{
    DIR, batches, bootstrap, formatting, fresh, has_topic, host, metadata_records, standalone, start, start_with,
    topic, voter,
};

#[sim::test]
async fn a_new_cluster_begins_with_the_records_from_formatting() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    let image = node.quorum.image();
    assert_eq!(image.image.features.level("metadata.version"), 33);
    assert_eq!((node.quorum.leader_epoch(), image.epoch, image.offset), (1, 1, 10));
    assert_eq!(*node.received.loaded.lock().expect("no panic"), [image]);
    assert!(node.received.committed.lock().expect("no panic").is_empty());
    let log = batches(node.quorum.log());
    assert_eq!(log.len(), 2);
    let control = control_records(&log[0].1);
    let [ControlRecord::LeaderChange(change)] = &control[..] else { panic!("the log begins with {control:?}") };
    assert_eq!((change.version, change.leader_id, change.voters.len()), (0, 1, 1));
    let formatted = bootstrap_features(metadata::MetadataVersion::LATEST);
    assert_eq!(metadata_records(&log[1].1), bootstrap(formatted));
    node.stop().await;
}

#[sim::test]
async fn a_change_is_committed_and_published_when_it_returns() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    let changed = node
        .quorum
        .change(|image, offset| {
            assert!(!has_topic(image, "orders"));
            (topic("orders").0, offset)
        })
        .await
        .expect("a working disk");
    assert_eq!((changed.reply, changed.offset), (10, 11));
    let image = node.quorum.image();
    assert_eq!((image.offset, node.quorum.high_watermark(), node.quorum.log_end_offset()), (11, 11, 11));
    assert!(has_topic(&image.image, "orders"));
    let received = node.received.committed.lock().expect("no panic").clone();
    assert_eq!(received.len(), 1);
    assert_eq!((&received[0].0, received[0].1.created_topics.len()), (&image, 1));
    node.stop().await;
}

/// The records of a control batch.
fn control_records(batch: &Bytes) -> Vec<ControlRecord> {
    let decode = |record: Result<Record, BatchError>| {
        let record = record.expect("a record");
        ControlRecord::decode(&record.key.expect("a key"), &record.value.expect("a value")).expect("known")
    };
    records(batch, 1 << 20).expect("a batch").map(decode).collect()
}

#[sim::test]
async fn the_voters_can_move_from_the_settings_to_the_log() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    assert_eq!(node.quorum.kraft_version(), 0);
    let (moved, created) = tokio::join!(node.quorum.move_voters_to_log("CONTROLLER"), node.create_topic("orders"));
    assert!(moved.is_ok() && created.is_ok());
    assert_eq!(node.quorum.kraft_version(), 1);
    let control = control_records(&batches(node.quorum.log())[2].1);
    let [ControlRecord::KRaftVersion(version), ControlRecord::KRaftVoters(voters)] = &control[..] else {
        panic!("the batch contains {control:?}")
    };
    assert_eq!((version.k_raft_version, voters.voters[0].endpoints[0].port), (1, voter().port));
    node.stop().await;
    let without = |settings| QuorumSettings { voters: Vec::new(), ..settings };
    let node = start_with(host, Path::new(DIR), without).await.expect("the log contains the voters");
    assert_eq!((node.quorum.kraft_version(), has_topic(&node.quorum.image().image, "orders")), (1, true));
    node.stop().await;
}

#[sim::test]
async fn the_first_batch_equals_kafkas_byte_for_byte() {
    let kafkas = include_bytes!("../../../storage/tests/fixtures/stopped/__cluster_metadata-0/leader-change.batch");
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    let yeoul = batches(node.quorum.log())[0].1.clone();
    let kafkas_header = BatchHeader::parse(kafkas).expect("a batch");
    let mut yeoul_header = BatchHeader::parse(&yeoul).expect("a batch");
    assert_ne!(yeoul_header.base_timestamp, kafkas_header.base_timestamp);
    yeoul_header.base_timestamp = kafkas_header.base_timestamp;
    yeoul_header.max_timestamp = kafkas_header.max_timestamp;
    yeoul_header.crc = kafkas_header.crc;
    assert_eq!(yeoul_header, kafkas_header);
    assert_eq!(yeoul[61..], kafkas[61..]);
    node.stop().await;
}

#[sim::test]
async fn only_the_first_batch_repeats_the_voters_of_the_log() {
    let host = host(&SimDisk::new(), 1);
    format(&host, &formatting(Path::new(DIR), standalone()), false).expect("free disk space");
    let without_voters = |settings| QuorumSettings { voters: Vec::new(), ..settings };
    for epoch in 1..4 {
        let node = start_with(host.clone(), Path::new(DIR), without_voters).await.expect("a voter");
        assert_eq!(node.quorum.leader_epoch(), epoch);
        let control: Vec<_> = batches(node.quorum.log())
            .iter()
            .filter(|(header, _)| header.is_control())
            .map(|(_, batch)| control_records(batch).len())
            .collect();
        assert_eq!(control, [[3].as_slice(), &vec![1; epoch as usize - 1]].concat());
        node.stop().await;
        let state = load_whole(&*host.disk, Path::new("/data/__cluster_metadata-0/quorum-state"));
        let state = String::from_utf8(state.expect("a working disk").expect("a file")).expect("valid UTF-8");
        assert_eq!(
            state,
            format!(
                "{{\"leaderId\":1,\"leaderEpoch\":{epoch},\"votedId\":-1,\"votedDirectoryId\":\
                 \"AAAAAAAAAAAAAAAAAAAAAA\",\"data_version\":1}}"
            )
        );
    }
}

#[sim::test]
async fn a_node_that_is_not_the_only_voter_does_not_start() {
    let host = host(&SimDisk::new(), 1);
    format(&host, &formatting(Path::new(DIR), VoterSet::Static), false).expect("free disk space");
    let other = |id: i32| config::Voter { id, ..voter() };
    for voters in [vec![], vec![other(2)], vec![other(1), other(2)]] {
        let started = start_with(host.clone(), Path::new(DIR), |settings| QuorumSettings { voters, ..settings });
        assert!(matches!(started.await, Err(QuorumError::Voters(_))));
    }
}

#[sim::test]
async fn a_replaced_metadata_directory_of_a_voter_is_rejected() {
    let host = host(&SimDisk::new(), 1);
    format(&host, &formatting(Path::new(DIR), standalone()), false).expect("free disk space");
    let other = |settings| QuorumSettings { directory_id: Uuid([5; 16]), ..settings };
    let refused = start_with(host.clone(), Path::new(DIR), other).await;
    assert!(matches!(refused, Err(QuorumError::Voters(message)) if message.contains("directory")));
}

#[sim::test]
async fn every_start_leads_in_a_new_epoch_with_all_previous_metadata() {
    let host = host(&SimDisk::new(), 1);
    fresh(&host).await.stop().await;
    for n in 2..30 {
        let node = start(host.clone()).await.expect("a working disk");
        assert_eq!(node.quorum.leader_epoch(), n);
        node.create_topic(&format!("topic-{n}")).await.expect("a working disk");
        let image = node.quorum.image();
        assert_eq!(image.image.topics.len(), n as usize - 1);
        assert!((2..=n).all(|n| has_topic(&image.image, &format!("topic-{n}"))));
        node.stop().await;
    }
}

#[sim::test]
async fn a_log_that_was_not_closed_is_recovered() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    node.create_topic("orders").await.expect("a working disk");
    node.quorum.stop().await;
    let expected = node.quorum.image();
    drop(node);
    let node = start(host).await.expect("a working disk");
    let image = node.quorum.image();
    assert_eq!(image.image, expected.image);
    assert_eq!((image.offset, image.epoch), (expected.offset + 1, 2));
}

#[sim::test]
async fn a_thousand_concurrent_changes_are_decided_one_at_a_time_and_share_batches() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    let before = batches(node.quorum.log()).len();
    let changes: Vec<_> = (0..1_000)
        .map(|n| {
            let quorum = node.quorum.clone();
            tokio::spawn(async move {
                let decide = |image: &Image, offset| {
                    let made = (image.topics.len() as i64, offset);
                    (topic(&format!("topic-{n}")).0, made)
                };
                quorum.change(decide).await.expect("a working disk")
            })
        })
        .collect();
    let mut made = Vec::new();
    for change in changes {
        let changed = change.await.expect("no panic");
        assert_eq!(changed.offset, changed.reply.1 + 1);
        assert!(node.quorum.image().offset >= changed.offset);
        made.push(changed.reply);
    }
    made.sort_unstable();
    assert_eq!(made, (0..1_000).map(|n| (n, 10 + n)).collect::<Vec<_>>());
    let appended = batches(node.quorum.log()).len() - before;
    assert!(appended < 500, "{appended} batches for a thousand changes");
    let received = node.received.committed.lock().expect("no panic").clone();
    assert!(received.windows(2).all(|pair| pair[0].0.offset < pair[1].0.offset));
    assert_eq!(received.iter().map(|(_, delta)| delta.created_topics.len()).sum::<usize>(), 1_000);
    let image = node.quorum.image();
    node.stop().await;
    let node = start(host).await.expect("a working disk");
    assert_eq!(node.quorum.image().image, image.image);
    node.stop().await;
}

#[sim::test]
async fn an_invalid_change_has_no_effect() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    let removal = MetadataRecord::from(RemoveTopicRecord { topic_id: Uuid([3; 16]) });
    let unfit = node.quorum.change(|_, _| ([topic("a").0, vec![removal]].concat(), ())).await;
    assert!(matches!(unfit, Err(QuorumError::Unfit(_))));
    let next = node.quorum.change(|image, offset| (topic("a").0, (image.topics.len(), offset))).await;
    assert_eq!(next.expect("a working disk").reply, (0, 10));
    node.stop().await;
}

#[sim::test]
async fn a_change_without_records_waits_only_for_changes_that_it_depends_on() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    let read = || node.quorum.change(|image, _| (Vec::new(), has_topic(image, "a")));
    let changed = read().await.expect("a change without records");
    assert_eq!((changed.reply, changed.offset), (false, 10));
    let (made, seen) = tokio::join!(node.create_topic("a"), async {
        let changed = read().await.expect("a working disk");
        assert!(has_topic(&node.quorum.image().image, "a"), "the image that was read is committed");
        changed
    });
    assert_eq!((made.expect("a working disk").offset, seen.reply, seen.offset), (11, true, 11));
    assert_eq!(batches(node.quorum.log()).len(), 3);
    node.stop().await;
}

#[sim::test]
async fn a_change_that_exceeds_a_batch_becomes_a_transaction() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    let many = || (0..12_000).flat_map(|n| topic(&format!("topic-{n}")).0).collect::<Vec<_>>();
    let changed = node.quorum.change(|_, _| (many(), ())).await.expect("a working disk");
    assert_eq!(changed.offset, 10 + 12_002);
    let log = batches(node.quorum.log());
    let large: Vec<_> = log[2..].iter().flat_map(|(_, batch)| metadata_records(batch)).collect();
    assert!(matches!(large[0], MetadataRecord::BeginTransaction(_)));
    assert!(matches!(large[12_001], MetadataRecord::EndTransaction(_)));
    assert_eq!(large[1..12_001], many()[..]);
    let received = node.received.committed.lock().expect("no panic").clone();
    let seen = received.iter().map(|(image, _)| image.image.topics.len());
    assert!(
        seen.into_iter().all(|topics| topics == 0 || topics == 12_000),
        "no image contains a part of the transaction"
    );
    node.stop().await;
    let node = start(host).await.expect("a working disk");
    assert_eq!(node.quorum.image().image.topics.len(), 12_000);
    node.stop().await;
}

#[sim::test]
async fn dropping_the_future_does_not_cancel_the_change() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    // The change is decided, and the future is dropped before the reply.
    assert!(node.create_topic("a").now_or_never().is_none());
    let next = node.quorum.change(|image, offset| (topic("b").0, (has_topic(image, "a"), offset))).await;
    assert_eq!(next.expect("a working disk").reply, (true, 11));
    assert!(has_topic(&node.quorum.image().image, "a"));
    node.stop().await;
}

#[sim::test]
async fn a_stopped_quorum_commits_pending_changes_and_rejects_new_ones() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    assert!(node.create_topic("a").now_or_never().is_none());
    node.quorum.stop().await;
    assert!(has_topic(&node.quorum.image().image, "a"));
    assert!(matches!(node.create_topic("b").await, Err(QuorumError::Stopped)));
    node.quorum.stop().await;
    drop(node.quorum);
    assert_eq!(Arc::strong_count(&node.log_dir), 1, "no other reference to the log directory is left");
}

#[sim::test]
async fn a_failed_disk_fails_all_changes_without_blocking_any() {
    let disk = SimDisk::new();
    let host = host(&disk, 1);
    let node = fresh(&host).await;
    disk.fail_writes("journal", std::io::ErrorKind::Other);
    let (first, second) = tokio::join!(node.create_topic("a"), node.create_topic("b"));
    for failed in [first, second, node.create_topic("c").await] {
        let error = failed.expect_err("the disk fails");
        assert!(matches!(&error, QuorumError::Failed(_)), "{error}");
        assert!(error.to_string().contains("restart the node"), "{error}");
    }
    assert_eq!(node.quorum.image().image.topics.len(), 0);
    node.quorum.stop().await;
}

#[sim::test]
async fn a_full_disk_rejects_new_changes_and_commits_pending_ones_when_space_is_free() {
    let disk = SimDisk::new();
    let host = host(&disk, 1);
    let node = fresh(&host).await;
    disk.fail_writes("journal", std::io::ErrorKind::StorageFull);
    let decided = node.create_topic("a");
    let refused = async {
        let mut names = (0..).map(|number| format!("b-{number}"));
        let error = loop {
            match node.create_topic(&names.next().expect("an endless iterator")).now_or_never() {
                Some(outcome) => break outcome.expect_err("the disk is full"),
                // This change was decided before the full disk was detected.
                None => tokio::time::sleep(Duration::from_millis(1)).await,
            }
        };
        assert!(matches!(&error, QuorumError::DiskFull(_)), "{error}");
        disk.heal();
    };
    let (decided, ()) = tokio::join!(decided, refused);
    decided.expect("free disk space");
    assert!(has_topic(&node.quorum.image().image, "a"));
    node.create_topic("c").await.expect("free disk space");
    node.stop().await;
    let node = start(host.clone()).await.expect("a working disk");
    assert!(has_topic(&node.quorum.image().image, "a") && has_topic(&node.quorum.image().image, "c"));
    node.stop().await;
}

#[sim::test]
async fn a_quorum_with_a_full_disk_can_be_stopped() {
    let disk = SimDisk::new();
    let host = host(&disk, 1);
    let node = fresh(&host).await;
    disk.fail_writes("journal", std::io::ErrorKind::StorageFull);
    let waiting = node.create_topic("a");
    let (outcome, ()) = tokio::join!(waiting, node.quorum.stop());
    outcome.expect_err("the disk was full");
}

#[sim::test]
async fn the_next_leader_aborts_an_open_transaction() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    let begin = MetadataRecord::from(BeginTransactionRecord { name: None });
    node.quorum.change(|_, _| ([vec![begin], topic("half").0].concat(), ())).await.expect("a working disk");
    assert!(!has_topic(&node.quorum.image().image, "half"));
    node.stop().await;
    let node = start(host.clone()).await.expect("a working disk");
    let last = batches(node.quorum.log()).pop().expect("a batch");
    assert!(matches!(metadata_records(&last.1)[..], [MetadataRecord::AbortTransaction(_)]));
    node.create_topic("whole").await.expect("a working disk");
    let image = node.quorum.image();
    assert!(has_topic(&image.image, "whole") && !has_topic(&image.image, "half"));
    node.stop().await;
}

#[sim::test]
async fn the_quorum_fails_if_the_vote_cannot_be_written() {
    let disk = SimDisk::new();
    let host = host(&disk, 1);
    fresh(&host).await.stop().await;
    disk.fail_writes("quorum-state", std::io::ErrorKind::Other);
    assert!(matches!(until_failure(&host).await, QuorumError::Failed(message) if message.contains("quorum-state")));
    disk.heal();
    let node = start(host).await.expect("a working disk");
    let epochs: Vec<_> = batches(node.quorum.log()).iter().map(|(header, _)| header.partition_leader_epoch).collect();
    assert!(epochs.is_sorted(), "{epochs:?}");
    assert!(node.quorum.leader_epoch() >= 2);
    node.stop().await;
}

#[sim::test]
async fn a_vote_that_does_not_fit_on_the_disk_is_written_when_there_is_space() {
    let disk = SimDisk::new();
    let host = host(&disk, 1);
    fresh(&host).await.stop().await;
    disk.fail_writes("quorum-state", std::io::ErrorKind::StorageFull);
    let node = start(host.clone()).await.expect("the log contains the epoch too");
    node.create_topic("a").await.expect("free space in the journal");
    let path = Path::new("/data/__cluster_metadata-0/quorum-state");
    let epoch = || quorum_state::load(&*host.disk, path).expect("a valid file").expect("a file").leader_epoch;
    assert_eq!(epoch(), 1);
    disk.heal();
    while epoch() == 1 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    node.stop().await;
}

/// Starts a quorum and makes changes until the start or a change fails.
async fn until_failure(host: &Host) -> QuorumError {
    let node = match start(host.clone()).await {
        Ok(node) => node,
        Err(error) => return error,
    };
    for n in 0.. {
        if let Err(error) = node.create_topic(&format!("topic-{n}")).await {
            node.quorum.stop().await;
            return error;
        }
    }
    unreachable!("the loop ends only with an error")
}

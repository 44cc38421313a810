//! Removes the records of followers that their leader does not have.
//!
//! 1. The crate `replica` chooses the offset from the leader's response, and stops fetching. The fetcher calls `start`.
//! 2. `run` copies the leader's base producer snapshot if necessary, and saves the committed records.
//! 3. `truncate_with_retries` repeats `execute`. If a damaged batch gets no repair, it can `discard` the whole log.
//! 4. `execute` calls the log directory. `storage::log::truncate` has the steps on disk, and the effects of a crash.
//! 5. `attempt` reports the success to the replica, which fetches again.
//!
//! The leader can change during any step. So the publisher calls `complete` before a log begins its next role.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use protocol::ErrorCode;
use storage::{AppendError, Log, StorageError};

use super::{LocalReplica, history};
use crate::log_dirs::directories::OpenDirectory;
use crate::node::{Node, Phase, Retry};
use crate::partitions::scrub::peer_reads;

/// The delay before a failed truncation is repeated.
const RETRY: Retry = Retry::after(Duration::from_secs(1));
/// A truncation waits for the repair of a damaged batch during this many retries.
/// A repair copies much less than a new copy does.
const REPAIR_RETRIES: u64 = 15;

#[derive(Clone, Copy)]
pub(super) struct TruncationRequest {
    /// The new log end offset.
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) kind: TruncationKind,
}

/// The records that a truncation removes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TruncationKind {
    /// Those from the offset on.
    Suffix,
    /// All of them. The log then starts at the offset.
    Full,
    /// Like `Full`, but the follower copies them again, so that none is lost.
    NewCopy,
}

/// Truncations in the same log directory.
pub(super) type TruncationRequests = Vec<(Arc<LocalReplica>, TruncationRequest)>;

/// Truncates followers of broker `leader`, in the background.
pub(super) fn start(node: &Arc<Node>, leader: i32, truncations: TruncationRequests) {
    let (copies, others): (TruncationRequests, _) =
        truncations.into_iter().partition(|(_, it)| it.kind == TruncationKind::NewCopy);
    node.scheduler.spawn("truncation", Phase::Broker, run(Arc::clone(node), leader, others));
    for (replica, truncation) in copies {
        let copy = start_new_copy(Arc::clone(node), leader, replica, truncation);
        node.scheduler.spawn("truncation", Phase::Broker, copy);
    }
}

/// Checks that the leader is whole, because the follower can have the last copy of a damaged record.
/// Apache Kafka cannot tell. A leader with another version of Yeoul can tell after its upgrade.
async fn verify_leader(node: &Node, leader: i32, replica: &LocalReplica) -> Result<(), ErrorCode> {
    let log = replica.log();
    match peer_reads::verify(node, leader, replica.id, log.local_log_start_offset()..log.acknowledged_end()).await {
        Err(ErrorCode::UnsupportedVersion) if peer_reads::is_apache_kafka(node, leader) => Ok(()),
        verified => verified,
    }
}

/// Waits until the leader is whole.
async fn start_new_copy(node: Arc<Node>, leader: i32, replica: Arc<LocalReplica>, truncation: TruncationRequest) {
    let mut retry = RETRY;
    while replica.is_in_epoch(truncation.leader_epoch) {
        let log = replica.log();
        match verify_leader(&node, leader, &replica).await {
            Ok(()) => return run(node, leader, vec![(replica, truncation)]).await,
            Err(error) if retry.should_warn() => tracing::warn!(
                partition = %log.id(), leader, error = error.name(),
                "the follower must copy its log again, and waits until the leader can read all records. See `yeoul scrub --status`"
            ),
            Err(_) => {}
        }
        retry.wait().await;
    }
}

/// Saves the committed records, and then truncates.
/// A replica whose records cannot be saved keeps them, and stays out of sync.
async fn run(node: Arc<Node>, leader: i32, mut truncations: TruncationRequests) {
    for (replica, truncation) in &truncations {
        report(&replica.log(), truncation);
    }

    let mut retry = RETRY;
    while !truncations.is_empty() {
        let without_snapshot = take_without_base_snapshot(&node, leader, &mut truncations).await;

        // Save first: after an unclean election, this follower can have the last copy of committed records.
        let should_warn = retry.should_warn();
        let is_saved = move |(replica, truncation): &(Arc<LocalReplica>, TruncationRequest)| {
            save(replica, truncation, should_warn)
        };
        let Ok((saved, unsaved)) = tasks::spawn_blocking(move || truncations.into_iter().partition(is_saved)).await
        else {
            return;
        };

        truncations = [unsaved, without_snapshot].concat();
        truncate_with_retries(&node, leader, saved).await;
        if !truncations.is_empty() {
            retry.wait().await;
        }
    }
}

/// Copies the base producer snapshots of the logs that start again.
/// Removes the truncations that must wait for theirs, and returns them.
async fn take_without_base_snapshot(
    node: &Node,
    leader: i32,
    truncations: &mut TruncationRequests,
) -> TruncationRequests {
    let copies = truncations.iter().map(|(replica, TruncationRequest { offset, leader_epoch, kind })| async move {
        *kind == TruncationKind::Suffix
            || *offset <= 0
            || copy_base_snapshot(node, leader, replica, *leader_epoch, *offset).await.is_ok()
    });
    let mut are_ready = join_all(copies).await.into_iter();
    truncations.extract_if(.., |_| are_ready.next() == Some(false)).collect()
}

/// Stores the producers of the records below `offset`, which a replica is about to skip. As a leader, it would
/// otherwise append their retries. Does nothing after the leader epoch.
///
/// In an upgrade, only replicas of this version can send them. Without one, a reassignment waits, because it can remove
/// the replicas that have them. Another replica continues and asks again later, because the upgrade waits for it.
pub(super) async fn copy_base_snapshot(
    node: &Node,
    leader: i32,
    replica: &LocalReplica,
    leader_epoch: i32,
    offset: i64,
) -> Result<(), ErrorCode> {
    let snapshot = match peer_reads::base_snapshot(node, leader, replica.id, offset).await {
        Err(error @ ErrorCode::UnsupportedVersion) => history::find(node, replica, offset).await.ok_or(error),
        snapshot => snapshot,
    };
    let snapshot = match snapshot {
        _ if !replica.is_in_epoch(leader_epoch) => return Ok(()),
        Ok(snapshot) if snapshot.is_empty() => return Ok(()),
        Err(ErrorCode::UnsupportedVersion) if !is_being_added(node, replica) => None,
        snapshot => Some(snapshot?),
    };

    let log = replica.log();
    let is_witness = node.is_witness();
    let store = move || match snapshot {
        None => log.postpone_history(),
        Some(snapshot) if is_witness => log.store_history(snapshot),
        Some(snapshot) => log.prepare_full_truncation(offset, snapshot),
    };
    let stored = tasks::spawn_blocking(store).await.unwrap_or(Err(StorageError::Closed));
    if let Some(error) = stored.as_ref().err().filter(|error| !matches!(error, StorageError::Closed)) {
        tracing::warn!(%error, "the follower stays out of sync until it can store the producers of the records that it skips");
    }
    stored.map_err(|error| error.code())
}

fn is_being_added(node: &Node, replica: &LocalReplica) -> bool {
    let committed = node.quorum.image();
    let partition = committed.image.topics.by_id(replica.id.topic_id).and_then(|it| it.partition(replica.id.partition));
    partition.is_some_and(|partition| partition.adding_replicas.contains(&node.id))
}

/// Returns whether the truncation can begin. Blocks on disk I/O.
fn save(replica: &LocalReplica, truncation: &TruncationRequest, should_warn: bool) -> bool {
    let TruncationRequest { offset, leader_epoch, kind } = *truncation;
    let log = replica.log();
    let starts_anew = kind == TruncationKind::NewCopy;
    if (offset >= log.high_watermark() && !starts_anew) || !replica.is_in_epoch(leader_epoch) {
        return true;
    }

    let partition = log.id();
    let from = log.log_end_offset();
    let dir = replica.directory().dir;
    let saved = if starts_anew { dir.save_before_new_copy(&log) } else { dir.save_before_truncation(&log, offset) };

    match &saved {
        Ok(Some(dir)) if starts_anew => {
            tracing::info!(%partition, dir = %dir.display(), "this directory keeps the follower's old log for 7 days");
        }
        Ok(Some(dir)) => tracing::error!(
            %partition, from, to = offset, dir = %dir.display(),
            "the follower truncates committed records, which the leader lacks after an unclean election or a restored backup. This \
             directory keeps them for 7 days. To read them, run `yeoul dump-log --print-data-log --files FILE` for each .saved file"
        ),
        Err(error) if should_warn => {
            tracing::error!(%partition, %error, "the follower stays out of sync until it can save its committed records");
        }
        _ => {}
    }
    saved.is_ok()
}

/// Repeats the truncations until they succeed or their leader epochs end.
/// Each retry has one log, so that a damaged log delays no other.
async fn truncate_with_retries(node: &Node, leader: i32, mut truncations: TruncationRequests) {
    let Err(error) = attempt(truncations.clone(), execute).await else { return };
    tracing::warn!(%error, "the follower cannot truncate its logs; retrying every second");

    for retries in 0.. {
        for (replica, truncation) in std::mem::take(&mut truncations) {
            let alone = vec![(Arc::clone(&replica), truncation)];
            let mut result = attempt(alone.clone(), execute).await;
            if let Err(AppendError::Storage(error)) = &result
                && error.is_damaged_batch()
            {
                // An electable replica must not discard its log, because it could then lead without records.
                if replica.is_electable() {
                    replica.withdraw();
                }
                if retries >= REPAIR_RETRIES && can_copy_again(node, leader, &replica).await {
                    let log = replica.log();
                    let directory = replica.directory();
                    result = attempt(alone, move |_| discard(&log, &directory, truncation.leader_epoch)).await;
                } else if retries == REPAIR_RETRIES {
                    tracing::error!(
                        %error,
                        "the follower keeps its damaged log until min.insync.replicas other replicas are in sync, and the leader has \
                         all records. Start all brokers, or add a replica with `yeoul reassign-partitions`. See `yeoul scrub --status`"
                    );
                }
            }
            if result.is_err() {
                truncations.push((replica, truncation));
            }
        }

        if truncations.is_empty() {
            return;
        }
        RETRY.wait().await;
    }
}

/// Runs `truncate` on a thread that can block. If it succeeds, the followers fetch again.
async fn attempt(
    truncations: TruncationRequests,
    truncate: impl FnOnce(&TruncationRequests) -> Result<(), AppendError> + Send + 'static,
) -> Result<(), AppendError> {
    let done = tasks::spawn_blocking(move || truncate(&truncations).map(|()| truncations)).await;
    for (replica, truncation) in done.map_err(|_| StorageError::Closed)?? {
        replica.truncated(truncation.leader_epoch);
    }
    Ok(())
}

/// A witness has no history to copy. The metadata can change during the check of the leader.
async fn can_copy_again(node: &Node, leader: i32, replica: &LocalReplica) -> bool {
    let follows_witness = node.quorum.image().image.cluster.is_witness(leader);
    let has_source = !follows_witness && !replica.is_electable() && verify_leader(node, leader, replica).await.is_ok();
    has_source && !replica.is_electable()
}

/// Sets the records aside, so that the follower starts like a new replica. It must not be electable.
/// Blocks on disk I/O.
fn discard(log: &Arc<Log>, directory: &OpenDirectory, leader_epoch: i32) -> Result<(), AppendError> {
    let _truncating = directory.truncating.lock();
    let saved = directory.dir.save_before_new_copy(log)?;
    tracing::warn!(
        partition = %log.id(), dir = %saved.unwrap_or_default().display(),
        "the follower copies its whole log again, because a damaged batch prevents a truncation. The old log stays for 7 days"
    );
    log.truncate_fully_and_start_at(0, leader_epoch)
}

fn report(log: &Log, truncation: &TruncationRequest) {
    let partition = log.id();
    let from = log.log_end_offset();
    let to = truncation.offset;
    if truncation.kind == TruncationKind::NewCopy {
        tracing::warn!(
            %partition,
            "the follower copies its whole log again, because the log is damaged or may lack tombstones after a long absence. No record is lost"
        );
    } else if to < from {
        tracing::info!(%partition, from, to, "the follower truncates records that the leader does not have");
    } else if truncation.kind == TruncationKind::Full {
        tracing::info!(%partition, from, to, "the follower continues at the leader's log start offset");
    }
}

fn execute(truncations: &TruncationRequests) -> Result<(), AppendError> {
    let Some((first, _)) = truncations.first() else { return Ok(()) };
    let directory = first.directory();
    let _truncating = directory.truncating.lock();

    let mut shortened = Vec::new();
    let current = truncations.iter().filter(|(replica, truncation)| replica.is_in_epoch(truncation.leader_epoch));
    for (replica, TruncationRequest { offset, leader_epoch, kind }) in current {
        let start =
            if *kind == TruncationKind::Suffix { offset_to_copy_from(replica, *offset)? } else { Some(*offset) };
        let Some(start) = start else {
            shortened.push((replica.log(), *offset, *leader_epoch));
            continue;
        };
        match replica.log().truncate_fully_and_start_at(start, *leader_epoch) {
            Ok(()) | Err(AppendError::Leadership(_)) => {}
            Err(error) => return Err(error),
        }
    }

    Ok(directory.dir.truncate_logs(&shortened)?)
}

/// Returns the offset from which a follower must copy its log again, if a truncation at `offset` would lose keys.
/// Blocks on disk I/O.
fn offset_to_copy_from(replica: &LocalReplica, offset: i64) -> Result<Option<i64>, AppendError> {
    let log = replica.log();
    if !log.truncation_loses_keys(offset)? {
        return Ok(None);
    }

    // With an empty log, this replica would lose all records if it became the leader.
    if replica.is_electable() {
        tracing::error!(
            partition = %log.id(), offset,
            "the leader has lost committed records of a compacted topic, so this follower can lack older values of their keys. \
             Move the replica to another broker with `yeoul reassign-partitions`"
        );
        return Ok(None);
    }

    tracing::warn!(partition = %log.id(), offset, "the follower copies its log again, because compaction may have replaced older values with the truncated records");
    Ok(Some(log.local_log_start_offset()))
}

/// Prevents further truncations of earlier leader epochs, and completes a truncation that has begun. Otherwise a
/// follower could report records to its new leader and remove them afterwards. Blocks on disk I/O.
pub(crate) fn complete(
    log: &Arc<Log>,
    directory: &OpenDirectory,
    known: &metadata::Partition,
    node_id: i32,
) -> Result<(), AppendError> {
    if !log.fence_truncations(known.leader_epoch) {
        return Ok(());
    }

    let truncating = directory.truncating.lock();
    let may_discard = !known.has_committed_records(node_id) && known.brokers_in_sync().next().is_some();
    // The log remembers the offset of the unfinished truncation, and uses the lower of the two.
    match log.truncate(i64::MAX, known.leader_epoch) {
        Err(AppendError::Storage(error)) if error.is_damaged_batch() && may_discard => {
            // `discard` takes this lock itself.
            drop(truncating);
            discard(log, directory, known.leader_epoch)
        }
        truncated => truncated,
    }
}

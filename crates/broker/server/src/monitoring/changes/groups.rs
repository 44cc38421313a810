//! Notes offset resets, skips, and applications that join a group.
//!
//! A reset is an OffsetCommit without a member. Consumers that assign their own partitions send the same request, so
//! two rules exclude them. A forward move with a leader epoch comes from a client that has read the records. A
//! connection that moves forward three times in a row is a consumer, and its later commits cost one atomic load.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use coordinator::{Reply, Request, SKIP_MEMBER_ID};
use futures::future::BoxFuture;
use protocol::ErrorCode;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::{Change, ChangeLog, Event, author_name, shortened};
use crate::Broker;
use crate::network::Peer;

/// The number of forward commits in a row that identifies a consumer.
const FORWARD_COMMITS_MAX: u8 = 3;
/// The limit for remembered applications. Beyond it, the broker starts again and can note an application twice.
const APPLICATIONS_MAX: usize = 50_000;
/// A longer group id would have to be cut, and ACLs would then no longer match it.
const GROUP_BYTES_MAX: usize = 1024;

/// An OffsetCommit that may be a reset or a skip.
pub(crate) struct PossibleReset {
    log: Arc<ChangeLog>,
    peer: Arc<Peer>,
    group: String,
    is_skip: bool,
    topics: Vec<OffsetCommitRequestTopic>,
    previous: BoxFuture<'static, Result<Reply, ErrorCode>>,
}

impl PossibleReset {
    /// Reads the current offsets. Call it before the commit starts.
    /// `request` contains only existing and permitted partitions.
    pub(crate) fn begin(
        broker: &Broker,
        peer: &Arc<Peer>,
        request: &OffsetCommitRequest,
    ) -> Option<Box<PossibleReset>> {
        let is_skip = request.member_id == SKIP_MEMBER_ID;
        let is_consumer = request.generation_id_or_member_epoch >= 0
            || peer.forward_commits.load(Ordering::Relaxed) >= FORWARD_COMMITS_MAX;
        if (is_consumer && !is_skip) || request.group_id.len() > GROUP_BYTES_MAX {
            return None;
        }
        let log = broker.monitoring.changes.as_ref()?;

        let topics = request.topics.iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partition_indexes: topic.partitions.iter().map(|partition| partition.partition_index).collect(),
        });
        let group = request.group_id.clone();
        let fetch =
            OffsetFetchRequestGroup { group_id: group.clone(), topics: Some(topics.collect()), ..Default::default() };
        let previous = Box::pin(
            broker.coordinators.groups.request(Request::OffsetFetch { request: fetch, require_stable: false }),
        );
        let log = Arc::clone(log);
        let peer = Arc::clone(peer);
        let topics = request.topics.clone();
        Some(Box::new(PossibleReset { log, peer, group, is_skip, topics, previous }))
    }

    /// Notes the commit if it was a successful reset or skip.
    pub(crate) async fn finish(self: Box<Self>, reply: &Result<Reply, ErrorCode>) {
        let PossibleReset { log, peer, group, is_skip, topics, previous } = *self;
        let (Ok(Reply::OffsetCommit(response)), Ok(Reply::OffsetFetch(previous))) = (reply, previous.await) else {
            return;
        };
        let commits = accepted(&topics, &previous, response, is_skip);
        let time_ms = log.clock.now_ms();
        let by = author_name(peer.identity.principal.as_str());

        let mut moves: BTreeMap<&str, Move> = BTreeMap::new();
        for (topic, commit, from) in commits {
            let to = commit.committed_offset;
            if !is_skip {
                moves.entry(topic).or_default().add(from, to, commit.committed_leader_epoch);
            } else if from.max(0) < to {
                let from = Some(from).filter(|from| *from >= 0);
                let partition = commit.partition_index;
                let event =
                    Event::RecordsSkipped { group: group.clone(), topic: topic.to_owned(), partition, from, to };
                log.notes.lock().add(Change { time_ms, by: by.clone(), event }, None);
            }
        }
        if moves.is_empty() || !is_reset(&log, &peer, &moves) {
            return;
        }

        for (topic, Move { partitions, skipped, repeated, .. }) in moves.into_iter().filter(|(_, it)| it.partitions > 0)
        {
            let event =
                Event::OffsetsReset { group: group.clone(), topic: topic.to_owned(), partitions, skipped, repeated };
            log.notes.lock().add(Change { time_ms, by: by.clone(), event }, Some(peer.connection_id));
        }
    }
}

/// The effect of a commit on one topic.
#[derive(Default)]
struct Move {
    /// The partitions with a new offset.
    partitions: i32,
    skipped: i64,
    repeated: i64,
    has_leader_epoch: bool,
}

/// Returns each successful commit, with its topic and the previous offset or -1. A skip that waits ends by itself.
fn accepted<'a>(
    topics: &'a [OffsetCommitRequestTopic],
    previous: &OffsetFetchResponseGroup,
    response: &OffsetCommitResponse,
    is_skip: bool,
) -> Vec<(&'a str, &'a OffsetCommitRequestPartition, i64)> {
    let is_accepted = |code| code == 0 || (is_skip && code == ErrorCode::RebalanceInProgress.code());
    let previous: BTreeMap<(&str, i32), i64> = (previous.topics.iter())
        .flat_map(|topic| topic.partitions.iter().map(|it| ((&*topic.name, it.partition_index), it.committed_offset)))
        .collect();
    let succeeded: BTreeSet<(&str, i32)> = (response.topics.iter())
        .flat_map(|topic| {
            topic.partitions.iter().filter(|it| is_accepted(it.error_code)).map(|it| (&*topic.name, it.partition_index))
        })
        .collect();

    let mut commits = Vec::new();
    for (topic, commit) in topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&*topic.name, it))) {
        let key = (topic, commit.partition_index);
        if succeeded.contains(&key) {
            commits.push((topic, commit, previous.get(&key).copied().unwrap_or(-1)));
        }
    }
    commits
}

impl Move {
    fn add(&mut self, before: i64, after: i64, leader_epoch: i32) {
        self.partitions += i32::from(before != after);
        self.has_leader_epoch |= leader_epoch >= 0;
        if before >= 0 && after >= 0 {
            self.skipped = self.skipped.saturating_add((after - before).max(0));
            self.repeated = self.repeated.saturating_add((before - after).max(0));
        }
    }
}

/// Counts the commit for its connection, and retracts the earlier commits of a consumer.
fn is_reset(log: &ChangeLog, peer: &Peer, moves: &BTreeMap<&str, Move>) -> bool {
    if moves.values().any(|it| it.repeated > 0) {
        peer.forward_commits.store(0, Ordering::Relaxed);
        return true;
    }
    let count = peer.forward_commits.load(Ordering::Relaxed).saturating_add(1);
    peer.forward_commits.store(count, Ordering::Relaxed);
    if count >= FORWARD_COMMITS_MAX {
        log.notes.lock().retract_commits(peer.connection_id);
    }
    count < FORWARD_COMMITS_MAX && !moves.values().any(|it| it.has_leader_epoch)
}

/// Notes a new member of a group, if it is the first one of its application. A random client id names no application.
pub(crate) fn note_join(broker: &Broker, group: &str, client_id: &str) {
    if group.len() > GROUP_BYTES_MAX {
        return;
    }
    let Some(log) = &broker.monitoring.changes else { return };
    let application = shortened(&coordinator::application_name(client_id));
    if application.is_empty() {
        return;
    }

    let fingerprint = [group, &application].map(|name| crc32c::crc32c(name.as_bytes()));
    let mut known = log.applications.lock();
    if known.len() >= APPLICATIONS_MAX {
        known.clear();
    }
    if known.insert(fingerprint) {
        let event = Event::ApplicationJoined { group: group.to_owned(), application };
        log.notes.lock().add(Change { time_ms: log.clock.now_ms(), by: None, event }, None);
    }
}

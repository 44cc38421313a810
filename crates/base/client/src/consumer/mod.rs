//! Consumer. Reads partitions that the caller assigns, all partitions of topics, or the partitions that a group
//! assigns.

mod assignor;
mod fetch;
mod fetch_session;
mod fetched;
mod group;
mod offsets;
mod read_replicas;
mod share;
mod subscription;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::records::{Header, TimestampType};
use protocol::{TopicPartition, Uuid};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::error::ClientError;
pub use assignor::{Assignor, PreviousAssignment};
use fetch::Fetcher;
pub(crate) use fetched::DECOMPRESSED_BYTES_MAX;
pub use group::committed::CommittedOffset;
pub(crate) use group::{COMMIT_BY_NAME_MAX, assigned_partitions, commit_topics, committed};
use group::{Change, Membership, PollGuard};
pub use share::{AcknowledgeOutcome, AcknowledgeType, AcknowledgedRange, AcquireMode, ShareConsumer, ShareOptions};
pub use subscription::Topics;
use subscription::{Counts, Subscription};

/// The start position in a partition without a known position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At the oldest record.
    Earliest,
    /// At the end: only new records are read.
    Latest,
    /// At the first record that is not older than this duration.
    Since(Duration),
    /// At this offset.
    At(i64),
    /// Return an error: there is no reset policy.
    Fail,
}

/// Settings of a consumer.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Whether transactional records are returned only after their transaction is committed.
    pub read_committed: bool,
    /// How long the broker may wait for new records before it responds.
    pub wait_max: Duration,
    /// Maximum bytes of a fetch response.
    pub fetch_bytes_max: i32,
    /// Maximum bytes for one partition in a fetch response.
    pub partition_bytes_max: i32,
    /// Maximum number of records that one call of [`Consumer::poll`] returns.
    pub poll_records_max: usize,
    /// The reset policy, for positions outside of the log and for groups without a committed offset.
    pub reset: Start,
    /// The consumer's rack, or an empty string. Leaders can redirect the consumer to a follower in this rack (KIP-392).
    pub rack: String,
    /// Whether the broker may create a missing topic (`allow.auto.create.topics`).
    pub creates_topics: bool,
}

impl Default for ConsumerOptions {
    fn default() -> ConsumerOptions {
        ConsumerOptions {
            read_committed: false,
            wait_max: Duration::from_millis(500),
            fetch_bytes_max: 50 << 20,
            partition_bytes_max: 1 << 20,
            poll_records_max: 500,
            reset: Start::Latest,
            rack: String::new(),
            creates_topics: true,
        }
    }
}

/// The group protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupProtocol {
    /// The members compute the assignment; everyone rejoins for each rebalance.
    Classic,
    /// The coordinator computes the assignment (KIP-848). The broker must support this protocol.
    Consumer {
        /// The member id: a random UUID.
        member_id: Uuid,
        /// The name of the server-side assignor. `None` stands for the broker's default.
        remote_assignor: Option<String>,
    },
}

/// Settings of a group member.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// The group id.
    pub group_id: String,
    /// The `group.instance.id` of a static member. The group keeps its partitions during a restart (KIP-345).
    pub instance_id: Option<String>,
    /// The group protocol.
    pub protocol: GroupProtocol,
    /// The assignors that a classic member supports, in order of preference.
    /// The group uses one that all members support.
    pub assignors: Vec<Assignor>,
    /// A classic member that sends no heartbeat for this long is removed from the group.
    pub session_timeout: Duration,
    /// The maximum time between two calls of [`Consumer::poll`], and how long a rebalance waits for members. After this
    /// time the member leaves the group; a static member only stops its heartbeats. It rejoins with the next call.
    pub poll_interval_max: Duration,
    /// How often a classic member sends heartbeats.
    pub heartbeat_interval: Duration,
    /// How often offsets are committed automatically. `None` disables automatic commits.
    pub auto_commit_interval: Option<Duration>,
}

impl GroupOptions {
    /// Returns Kafka's default settings.
    pub fn new(group_id: impl Into<String>) -> GroupOptions {
        GroupOptions {
            group_id: group_id.into(),
            instance_id: None,
            protocol: GroupProtocol::Classic,
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            session_timeout: Duration::from_secs(45),
            poll_interval_max: Duration::from_secs(300),
            heartbeat_interval: Duration::from_secs(3),
            auto_commit_interval: Some(Duration::from_secs(5)),
        }
    }
}

/// A record from a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerRecord {
    /// Its topic.
    pub topic: Arc<str>,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Its timestamp in milliseconds since 1970, or -1.
    pub timestamp: i64,
    /// Whether the producer or the broker set the timestamp.
    pub timestamp_type: TimestampType,
    /// Its key, which determines the partition.
    pub key: Option<Bytes>,
    /// Its value.
    pub value: Option<Bytes>,
    /// Its headers.
    pub headers: Vec<Header>,
    /// How often a share group has delivered it, starting at 1. `None` outside of share groups.
    pub delivery_count: Option<i16>,
}

/// A change to the assignment of a group member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AssignmentChange {
    /// These partitions were assigned in addition to the current ones.
    /// With an eager assignor this is the whole assignment.
    Assigned(Vec<TopicPartition>),
    /// These partitions were revoked.
    Revoked(Vec<TopicPartition>),
}

/// A Kafka consumer.
#[derive(Debug)]
pub struct Consumer {
    cluster: Cluster,
    options: ConsumerOptions,
    /// The position of each partition.
    positions: BTreeMap<TopicPartition, Position>,
    fetcher: Fetcher,
    source: Source,
    /// Assignment changes of the last poll.
    changes: Vec<AssignmentChange>,
    /// When the consumer started to wait for an assignment.
    waiting_since: Option<Instant>,
    /// Total time of completed waits for an assignment.
    rebalancing: Duration,
}

/// The source of the assigned partitions.
#[derive(Debug)]
enum Source {
    Caller,
    Topics(Subscription),
    Group(Box<Membership>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Unresolved(Start),
    At(i64),
}

impl Consumer {
    /// Reads partitions that the caller names.
    pub fn assign(cluster: Cluster, options: ConsumerOptions, partitions: Vec<(String, i32, Start)>) -> Consumer {
        let positions = partitions
            .into_iter()
            .map(|(topic, partition, start)| (TopicPartition::new(topic, partition), Position::Unresolved(start)))
            .collect();
        Consumer { positions, ..Consumer::reading(cluster, options, Source::Caller) }
    }

    /// Reads all partitions of these topics, including partitions and topics that are created later, without a group.
    pub fn read_all(cluster: Cluster, options: ConsumerOptions, topics: Topics) -> Consumer {
        let source = Source::Topics(Subscription::new(topics, options.creates_topics));
        Consumer::reading(cluster, options, source)
    }

    /// Joins a group and reads the partitions that it assigns. A background task sends heartbeats while the caller is
    /// busy, until the consumer is closed or dropped.
    /// On a single-threaded runtime, a caller that blocks the thread also blocks this task.
    pub fn subscribe(cluster: Cluster, options: ConsumerOptions, group: GroupOptions, topics: Topics) -> Consumer {
        let source = Source::Group(Box::new(Membership::new(group, topics, options.creates_topics)));
        Consumer::reading(cluster, options, source)
    }

    /// Creates a consumer without partitions.
    fn reading(cluster: Cluster, options: ConsumerOptions, source: Source) -> Consumer {
        Consumer {
            cluster,
            options,
            positions: BTreeMap::new(),
            fetcher: Fetcher::default(),
            source,
            changes: Vec::new(),
            waiting_since: Some(Instant::now()),
            rebalancing: Duration::ZERO,
        }
    }

    /// Returns the next records, or none after `wait_max`. Call it repeatedly; a group member must call it at least
    /// every [`GroupOptions::poll_interval_max`]. Only this method applies assignment changes, commits automatically,
    /// and reports errors. It waits for a cluster that does not respond.
    ///
    /// Cancelling this call loses no records. After that, call [`close`](Consumer::close) or `poll` again.
    ///
    /// # Errors
    /// Only errors that are not [retriable](ClientError::is_retriable). It logs the others and returns no records.
    /// - [`ClientError::NoOffset`] or [`ClientError::OffsetOutOfRange`] with [`Start::Fail`], and
    ///   [`ClientError::Corrupt`] for a damaged batch. To continue, [`seek`](Consumer::seek) to another offset.
    /// - [`ClientError::Refused`] for a missing permission, or if the group rejects this member.
    /// - [`ClientError::Security`], or [`ClientError::NoConsumerProtocol`] if the cluster lacks the chosen group
    ///   protocol.
    pub async fn poll(&mut self) -> Result<Vec<ConsumerRecord>, ClientError> {
        let _guard = self.begin_poll();
        match self.read().await {
            Err(error) if error.is_retriable() => {
                self.cluster.warn(&error);
                for tp in self.positions.keys() {
                    self.cluster.forget(&tp.topic);
                }
                self.cluster.pause(Instant::now() + self.options.wait_max).await;
                Ok(Vec::new())
            }
            read => read,
        }
    }

    /// Tells the group that the caller is polling, until the guard is dropped.
    fn begin_poll(&self) -> Option<PollGuard> {
        match &self.source {
            Source::Group(membership) => Some(membership.begin_poll()),
            Source::Caller | Source::Topics(_) => None,
        }
    }

    async fn read(&mut self) -> Result<Vec<ConsumerRecord>, ClientError> {
        self.changes.clear();
        self.update_partitions().await?;
        offsets::resolve(&mut self.cluster, &self.options, &mut self.positions).await?;

        let wait_max = self.options.wait_max;
        let is_idle = !self.positions.values().any(|position| matches!(position, Position::At(_)));
        match &mut self.source {
            Source::Group(membership) if is_idle => {
                membership.wait(wait_max).await;
                Ok(Vec::new())
            }
            _ if is_idle => {
                tokio::time::sleep(wait_max).await;
                Ok(Vec::new())
            }
            Source::Group(membership) => tokio::select! {
                biased;
                records = self.fetcher.poll(&mut self.cluster, &self.options, &mut self.positions) => records,
                () = membership.wait(Duration::MAX) => Ok(Vec::new()),
            },
            Source::Caller | Source::Topics(_) => {
                self.fetcher.poll(&mut self.cluster, &self.options, &mut self.positions).await
            }
        }
    }

    /// Returns the next offset of each partition with a known position. It also passes markers and aborted records.
    pub fn offsets(&self) -> Vec<(TopicPartition, i64)> {
        let known = self.positions.iter().filter_map(|(tp, position)| match position {
            Position::At(offset) => Some((tp.clone(), *offset)),
            Position::Unresolved(_) => None,
        });
        known.collect()
    }

    /// Returns the assignment changes of the last call of [`poll`](Consumer::poll), in order.
    pub fn changes(&self) -> &[AssignmentChange] {
        &self.changes
    }

    /// Returns the partitions that this consumer reads now.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.positions.keys().cloned().collect()
    }

    /// Returns the total time that this consumer waited for an assignment.
    pub fn rebalancing(&self) -> Duration {
        self.rebalancing
    }

    /// Commits the position after the records that [`poll`](Consumer::poll) returned. Does nothing without a group.
    ///
    /// # Errors
    /// [`ClientError::NotMember`], or a refusal such as ILLEGAL_GENERATION, if the group has moved on without this
    /// member. Another member may then read the records again. After the time for retries, the offsets may or may not
    /// be committed, and the next commit sends them again.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        let offsets = self.offsets();
        match &mut self.source {
            Source::Group(membership) => membership.commit(&mut self.cluster, &offsets).await,
            Source::Caller | Source::Topics(_) => Ok(()),
        }
    }

    /// Sets the position of a partition. The next call of [`poll`](Consumer::poll) starts there.
    pub fn seek(&mut self, topic: &str, partition: i32, offset: i64) {
        if let Some(position) = self.positions.get_mut(&TopicPartition::new(topic, partition)) {
            *position = Position::At(offset);
        }
    }

    /// Stops reading a partition that the caller assigned, and discards its fetched records.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.positions.remove(partition);
    }

    /// Commits offsets if automatic commits are enabled, leaves the group, and closes the fetch sessions on the
    /// brokers.
    ///
    /// # Errors
    /// If the last [`commit`](Consumer::commit) fails, or the single attempt to leave. The error of leaving hides that
    /// of the commit. A member that could not leave keeps its partitions until its session expires.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let left = self.leave().await;
        self.fetcher.close(&mut self.cluster).await;
        left
    }

    async fn leave(&mut self) -> Result<(), ClientError> {
        self.apply_changes();
        let offsets = self.offsets();
        let Source::Group(membership) = &mut self.source else { return Ok(()) };
        membership.stop_task().await;
        let committed = if membership.commits_automatically() {
            membership.commit(&mut self.cluster, &offsets).await
        } else {
            Ok(())
        };
        // The member leaves even if the commit has failed.
        membership.leave(&mut self.cluster).await?;
        committed
    }

    /// Updates the set of partitions from its source.
    async fn update_partitions(&mut self) -> Result<(), ClientError> {
        let offsets = self.offsets();
        match &mut self.source {
            Source::Caller => Ok(()),
            Source::Topics(subscription) => {
                if let Some(counts) = subscription.refresh(&mut self.cluster).await? {
                    retain_partitions(&mut self.positions, counts, self.options.reset);
                }
                Ok(())
            }
            Source::Group(membership) => {
                let kept = membership.run_due_steps(&mut self.cluster, &offsets).await;
                self.apply_changes();
                kept
            }
        }
    }

    /// Applies the assignment changes of the group.
    fn apply_changes(&mut self) {
        let Source::Group(membership) = &mut self.source else { return };
        for change in membership.take_changes() {
            let change = match change {
                Change::Assigned(assigned) => {
                    if let Some(since) = self.waiting_since.take() {
                        self.rebalancing += since.elapsed();
                    }
                    add_partitions(&mut self.positions, assigned, self.options.reset)
                }
                Change::Revoked(partitions) => {
                    self.waiting_since = Some(Instant::now());
                    self.positions.retain(|tp, _| !partitions.contains(tp));
                    AssignmentChange::Revoked(partitions)
                }
            };
            self.changes.push(change);
        }
    }
}

/// Adds partitions at their committed offsets.
fn add_partitions(
    positions: &mut BTreeMap<TopicPartition, Position>,
    assigned: Vec<(TopicPartition, Option<i64>)>,
    reset: Start,
) -> AssignmentChange {
    let partitions = assigned.iter().map(|(tp, _)| tp.clone()).collect();
    for (tp, offset) in assigned {
        positions.insert(tp, offset.map_or(Position::Unresolved(reset), Position::At));
    }
    AssignmentChange::Assigned(partitions)
}

/// Adds new partitions and removes those that no longer exist.
fn retain_partitions(positions: &mut BTreeMap<TopicPartition, Position>, counts: &Counts, reset: Start) {
    positions.retain(|tp, _| counts.get(&*tp.topic).is_some_and(|count| tp.partition < *count));
    for (topic, count) in counts {
        for partition in 0..*count {
            positions.entry(TopicPartition::new(topic.as_str(), partition)).or_insert(Position::Unresolved(reset));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_that_are_already_read_keep_their_position() {
        let tp = |topic: &str, partition| TopicPartition::new(topic, partition);
        let mut positions = BTreeMap::from([(tp("t", 0), Position::At(7)), (tp("gone", 0), Position::At(1))]);
        retain_partitions(&mut positions, &Counts::from([("t".to_owned(), 2)]), Start::Earliest);
        let kept: Vec<_> = positions.into_iter().collect();
        assert_eq!(kept, [(tp("t", 0), Position::At(7)), (tp("t", 1), Position::Unresolved(Start::Earliest))]);
    }
}

//! The group coordinators of this broker.
//!
//! # A heartbeat
//!
//! 1. The runtime of the group's `__consumer_offsets` partition receives the request.
//! 2. If the state does not change, the broker responds at once.
//!    Otherwise it responds after the records with the change are durable.
//! 3. In a consumer group (KIP-848), the heartbeat also runs the assignor if that is due, and moves the member one step
//!    towards its target. In a streams group (KIP-1071), it does the same with tasks. Its reply lists missing internal
//!    topics, which the broker creates.
//! 4. `notices` logs and counts the cause of each rebalance. `resolver` matches regular expressions in the background.
//! 5. In a share group (KIP-932), the heartbeat lists new partitions as initializing. `share_state` creates their state
//!    in the share coordinators, and reports the outcome. A later heartbeat assigns them.

pub(crate) mod backup;
pub(crate) mod group_replicas;
pub(crate) mod growth;
pub(crate) mod kept_offsets;
pub(crate) mod log_reports;
pub(crate) mod lost_offsets;
pub(crate) mod share_offsets;
pub(crate) mod share_progress;
pub(crate) mod share_state;
pub(crate) mod tables;

mod log_offsets;
mod notices;
mod resolver;

use std::sync::Arc;

use bytes::Bytes;
use config::BrokerConfig;
use config::keys::broker::OFFSETS_RETENTION_MINUTES;
use coordinator::transactions::Producer;
use coordinator::{GroupCoordinatorState, Growth, Record, Reply, Request, Settings, ShareRequest, SizeChanges};
use diagnostics::GroupIdCollision;
use futures::FutureExt;
use metadata::{Delta, Image};
use protocol::compression::Compression;
use protocol::messages::ListGroupsResponse;
use protocol::messages::write_txn_markers_request::WritableTxnMarker;
use protocol::records::{EndTxn, end_txn_marker};
use protocol::{ApiError, EncodeError, ErrorCode};

pub(crate) use notices::start;
pub(crate) use resolver::{RegexResolver, resolve};

use crate::coordinators::shell::{CoordinatorState, PartitionLog, TopicCoordinators, error_code_of};
use crate::node::Node;
use crate::node::internal_topics::CONSUMER_OFFSETS;

/// The coordinators of all partitions of `__consumer_offsets` that this broker leads.
pub type Groups = TopicCoordinators<GroupCoordinatorState>;

impl Groups {
    /// Removes the committed offsets of deleted topics, also from partitions that are still being loaded.
    /// Does not wait for it.
    pub fn topics_deleted(&self, topics: &[String]) {
        self.announce(&Request::TopicsDeleted { topics: topics.to_vec() });
    }

    /// Starts the groups at offset 0 of the partitions that `image` adds to `before`. Call it before
    /// [`set_image`](Self::set_image), which lets members get these partitions. `delta` is `None` if it is unknown, and
    /// `now_ms` is the time since 1970.
    pub(crate) fn start_new_partitions(&self, before: &Image, image: &Image, delta: Option<&Delta>, now_ms: i64) {
        let changed: Vec<_> = match delta {
            Some(delta) => delta.changed_partitions.keys().filter_map(|id| image.topics.by_id(*id)).collect(),
            None => image.topics.iter().collect(),
        };
        let growths: Vec<_> = changed.into_iter().filter_map(|topic| Growth::of(before, topic, now_ms)).collect();
        if !growths.is_empty() {
            self.configure(|state| state.note_growths(&growths));
            self.announce(&Request::TopicsGrown(growths));
        }
    }

    /// Replaces the metadata image. `delta` leads from `before` to `image`; `None` if it is unknown.
    pub(crate) fn set_image(&self, before: &Image, image: &Image, delta: Option<&Delta>) {
        let affects_subscriptions = delta.is_none_or(|delta| affects_subscriptions(before, image, delta));
        let image = Arc::new(image.clone());
        self.configure(|state| state.set_image(Arc::clone(&image), affects_subscriptions));
    }

    /// Returns the cause, the description and the time of a group's last rebalance, if this broker has started it.
    pub(crate) fn last_rebalance(&self, group_id: &str) -> Option<(String, String, i64)> {
        let rebalance = self.peek(self.partition_of(group_id)?, |_, live| live.last_rebalance(group_id).cloned())??;
        Some((rebalance.cause.name().to_owned(), rebalance.to_string(), rebalance.at_ms))
    }

    /// Returns the groups of this broker that two applications use, or may use.
    pub(crate) fn collisions(&self) -> Vec<(Arc<str>, GroupIdCollision)> {
        let copy = |(id, collision): (&Arc<str>, &GroupIdCollision)| (id.clone(), collision.clone());
        let of_partition =
            |number| self.peek(number, |state, live| state.collisions(live).map(copy).collect::<Vec<_>>());
        self.partitions_led().into_iter().filter_map(of_partition).flatten().collect()
    }

    /// Ends a transaction in a partition now. The future returns the error for WriteTxnMarkers after the marker is
    /// committed.
    pub fn write_marker(
        &self,
        partition: i32,
        marker: &WritableTxnMarker,
    ) -> impl Future<Output = ErrorCode> + Send + use<> {
        let producer = Producer::new(marker.producer_id, marker.producer_epoch);
        let end = EndTxn { committed: marker.transaction_result, coordinator_epoch: marker.coordinator_epoch };
        let batch = end_txn_marker(0, producer.id, producer.epoch, end.committed, end.coordinator_epoch);
        let is_v2 = marker.transaction_version >= 2;
        let check = |current: &PartitionLog| current.log.check_marker(&batch, is_v2).map_err(|error| error.code());
        self.request_checked(partition, Request::WriteMarker(producer, end), None, &check).map(|reply| match reply {
            Ok(Reply::WriteMarker(error)) => error,
            other => error_code_of(&other).into(),
        })
    }
}

impl CoordinatorState for GroupCoordinatorState {
    const TOPIC: &str = CONSUMER_OFFSETS;

    fn to_batches(&self, records: &[Record], now_ms: i64) -> Result<Vec<Bytes>, EncodeError> {
        coordinator::to_batches(records, now_ms, self.settings())
    }

    fn limit_batches(&mut self, batch_bytes_max: usize) {
        self.set_batch_bytes_max(batch_bytes_max);
    }

    /// A timer has no room, so it leaves a larger assignment to the next heartbeat.
    fn limit_growth(&mut self, room: Option<usize>) {
        self.set_room(room.unwrap_or(0));
    }

    fn take_resized(live: &mut Self::Live) -> SizeChanges {
        std::mem::take(&mut live.resized)
    }

    fn key_bytes(&self, live: &Self::Live, group_id: &str) -> usize {
        self.bytes_of(live, group_id)
    }

    fn commit_timeout_ms(&self) -> i64 {
        self.settings().commit_timeout_ms
    }

    fn key(request: &Request) -> Option<&str> {
        request.group_id()
    }

    fn reply_if_empty(request: &Request) -> Option<Reply> {
        matches!(request, Request::ListGroups(_)).then(|| Reply::ListGroups(ListGroupsResponse::default()))
    }

    /// Requests of the membership protocol pass, because most of them write nothing.
    fn needs_replicas(request: &Request) -> bool {
        use Request::*;
        matches!(
            request,
            OffsetCommit { .. }
                | TxnOffsetCommit { .. }
                | Skip(_)
                | RecoverOffsets(_)
                | WriteMarker(..)
                | OffsetDelete(_)
                | DeleteGroup { .. }
                | Share(ShareRequest::AlterOffsets(_) | ShareRequest::DeleteOffsets(_))
        )
    }

    /// `COORDINATOR_NOT_AVAILABLE` reports a commit timeout, after which the records stay in the log.
    fn must_repeat(reply: &Reply) -> bool {
        let (Reply::TopicsDeleted(error) | Reply::TopicsGrown(error)) = reply else { return true };
        !matches!(error, ErrorCode::None | ErrorCode::CoordinatorNotAvailable)
    }
}

/// Checks that consumers may use the protocol of KIP-848. The error says how to enable it.
pub(crate) fn check_consumer_protocol(node: &Node) -> Result<(), &'static str> {
    if !node.config().consumer_groups.accepts_consumer_protocol {
        Err("add consumer to group.coordinator.rebalance.protocols of the brokers")
    } else if node.published().image.features.level("group.version") < 1 {
        Err("run `yeoul features --bootstrap-server BROKER upgrade --feature group.version=1`")
    } else {
        Ok(())
    }
}

/// Checks that the cluster has share groups (KIP-932).
pub(crate) fn check_share_groups(node: &Node) -> Result<(), ApiError> {
    if node.published().image.features.level("share.version") >= 1 {
        return Ok(());
    }
    let message =
        "share groups are disabled: run `yeoul features --bootstrap-server BROKER upgrade --feature share.version=1`";
    Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
}

/// Checks that Kafka Streams may use the protocol of KIP-1071. The error says how to enable it.
pub(crate) fn check_streams_protocol(node: &Node) -> Result<(), &'static str> {
    if !node.config().streams_groups.accepts_streams_protocol {
        Err("add streams to group.coordinator.rebalance.protocols of the brokers")
    } else if node.published().image.features.level("streams.version") < 1 {
        Err("run `yeoul features --bootstrap-server BROKER upgrade --feature streams.version=1`")
    } else {
        Ok(())
    }
}

/// Most changes of partitions concern their leaders and replicas. ACLs decide which topics a regular expression finds.
fn affects_subscriptions(before: &Image, image: &Image, delta: &Delta) -> bool {
    let size = |image: &Image, id| image.topics.by_id(id).map(|topic| topic.partition_count());
    delta.security_changed
        || !delta.deleted_topics.is_empty()
        || delta.changed_partitions.keys().any(|id| size(before, *id) != size(image, *id))
}

/// Returns the state of an empty partition.
pub(crate) fn empty_state(broker: &BrokerConfig) -> GroupCoordinatorState {
    GroupCoordinatorState::new(settings(broker))
}

fn settings(broker: &BrokerConfig) -> Settings {
    let groups = &broker.groups;
    Settings {
        initial_rebalance_delay_ms: groups.initial_rebalance_delay_ms,
        session_timeout_min_ms: groups.session_timeout_min_ms,
        session_timeout_max_ms: groups.session_timeout_max_ms,
        group_size_max: groups.members_max,
        offset_metadata_max: groups.offset_metadata_max,
        offsets_retention_ms: groups.offsets_retention_ms,
        is_offsets_retention_explicit: broker.values().is_set(OFFSETS_RETENTION_MINUTES),
        offsets_retention_check_interval_ms: groups.offsets_retention_check_interval_ms,
        compression: codec(broker.offsets_topic.compression_id),
        commit_timeout_ms: broker.offsets_topic.commit_timeout_ms,
        consumer: broker.consumer_groups.clone(),
        share: broker.share_groups.clone(),
        streams: broker.streams_groups.clone(),
        names: broker.group_names.clone(),
        ..Settings::default()
    }
}

/// Kafka accepts any number here. Unknown ids disable compression.
fn codec(id: i32) -> Compression {
    u8::try_from(id).ok().and_then(Compression::from_id).unwrap_or(Compression::None)
}

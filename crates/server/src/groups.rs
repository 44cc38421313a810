//! The group coordinators of this broker.

use bytes::Bytes;
use config::BrokerConfig;
use coordinator::transactions::Producer;
use coordinator::{GroupCoordinatorState, Record, Reply, Request, Settings};
use futures::FutureExt;
use protocol::compression::Compression;
use protocol::messages::ListGroupsResponse;
use protocol::messages::write_txn_markers_request::WritableTxnMarker;
use protocol::records::{EndTxn, end_txn_marker};
use protocol::{EncodeError, ErrorCode};

use crate::coordinators::{CoordinatorState, Coordinators, PartitionLog, error_code_of};
use crate::internal_topics::CONSUMER_OFFSETS;

/// The coordinators of all partitions of `__consumer_offsets` that this broker leads.
pub type Groups = Coordinators<GroupCoordinatorState>;

impl Groups {
    /// Removes the committed offsets of deleted topics, also from partitions that are still being loaded. Does not wait for it.
    pub fn topics_deleted(&self, topics: &[String]) {
        self.announce(&Request::TopicsDeleted { topics: topics.to_vec() });
    }

    /// Ends a transaction in a partition now. The future returns the error for WriteTxnMarkers after the marker is committed.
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
        self.request_checked(partition, Request::WriteMarker(producer, end), &check).map(|reply| match reply {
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
            OffsetCommit { .. } | TxnOffsetCommit { .. } | WriteMarker(..) | OffsetDelete(_) | DeleteGroup { .. }
        )
    }

    /// `COORDINATOR_NOT_AVAILABLE` reports a commit timeout, after which the records stay in the log.
    fn must_repeat(reply: &Reply) -> bool {
        !matches!(reply, Reply::TopicsDeleted(ErrorCode::None | ErrorCode::CoordinatorNotAvailable))
    }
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
        offsets_retention_check_interval_ms: groups.offsets_retention_check_interval_ms,
        compression: codec(broker.offsets_topic.compression_id),
        commit_timeout_ms: broker.offsets_topic.commit_timeout_ms,
        ..Settings::default()
    }
}

/// Kafka accepts any number here. Unknown ids disable compression.
fn codec(id: i32) -> Compression {
    u8::try_from(id).ok().and_then(Compression::from_id).unwrap_or(Compression::None)
}

//! WriteTxnMarkers (KIP-98, KIP-664, KIP-890): ends transactions in partitions, and responds as for acks=all.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use protocol::ErrorCode;
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::transactions::markers::write_marker;
use crate::network::Started;
use crate::node::hold::HoldPass;

/// The limit for the unacknowledged markers of a request.
/// Markers do not wait for a busy journal, so this limits their memory.
const IN_FLIGHT_MAX: usize = 1024;

impl Handle for WriteTxnMarkersRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let broker = Arc::clone(broker);
        Started::AwaitingBroker(Box::pin(async move {
            let mut errors = write_all(&broker, call.hold_pass, &self.markers).await.into_iter();
            let markers = self.markers.into_iter().map(|marker| result(marker, &mut errors)).collect();
            call.respond(&WriteTxnMarkersResponse { markers })
        }))
    }
}

/// Returns the same error for all partitions.
pub(in crate::api) fn refused(request: &WriteTxnMarkersRequest, error: ErrorCode) -> WriteTxnMarkersResponse {
    let markers = request.markers.iter().map(|marker| result(marker.clone(), &mut std::iter::repeat(error)));
    WriteTxnMarkersResponse { markers: markers.collect() }
}

/// Returns the outcome for each partition, in the order of the request.
async fn write_all(broker: &Arc<Broker>, pass: HoldPass, markers: &[WritableTxnMarker]) -> Vec<ErrorCode> {
    let mut in_flight = FuturesOrdered::new();
    let mut errors = Vec::new();
    for marker in markers {
        for topic in &marker.topics {
            for number in &topic.partition_indexes {
                if in_flight.len() == IN_FLIGHT_MAX {
                    errors.extend(in_flight.next().await);
                    tokio::task::coop::consume_budget().await;
                }
                in_flight.push_back(write_marker(
                    &broker.node,
                    pass,
                    &broker.partitions,
                    &broker.coordinators.groups,
                    &topic.name,
                    *number,
                    marker,
                ));
            }
        }
    }

    errors.extend(in_flight.collect::<Vec<_>>().await);
    errors
}

fn result(marker: WritableTxnMarker, errors: &mut impl Iterator<Item = ErrorCode>) -> WritableTxnMarkerResult {
    let partition = |(partition_index, error): (i32, ErrorCode)| WritableTxnMarkerPartitionResult {
        partition_index,
        error_code: error.code(),
    };
    let topic = |WritableTxnMarkerTopic { name, partition_indexes }| WritableTxnMarkerTopicResult {
        name,
        partitions: partition_indexes.into_iter().zip(&mut *errors).map(partition).collect(),
    };
    WritableTxnMarkerResult { producer_id: marker.producer_id, topics: marker.topics.into_iter().map(topic).collect() }
}

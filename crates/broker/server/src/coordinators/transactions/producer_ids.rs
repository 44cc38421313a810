//! Assigns producer ids from blocks that the controller allocates (KIP-730).

use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::AllocateProducerIdsRequest;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::node::Node;

/// The time that a producer waits for a controller on another node. Then the producer tries again.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The rest of the current block.
#[derive(Default)]
pub(crate) struct ProducerIds {
    block: Mutex<std::ops::Range<i64>>,
}

impl ProducerIds {
    /// Returns a new producer id.
    pub(crate) async fn next(&self, node: &Node) -> Result<i64, ErrorCode> {
        if node.is_active_controller() {
            return self.take(node).await;
        }
        timeout(WAIT_MAX, self.take(node)).await.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress))
    }

    async fn take(&self, node: &Node) -> Result<i64, ErrorCode> {
        let mut block = self.block.lock().await;
        // After a restore, the ids of an earlier block can be those of the lost cluster's producers.
        // High ids come from the clock.
        let is_high = |id| id >= controller::RESTORED_PRODUCER_ID_STEP;
        let next_id = node.quorum.image().image.producer_ids.next_producer_id;
        if block.is_empty() || (is_high(next_id) && !is_high(block.end)) {
            *block = allocate(node).await?;
        }
        block.next().ok_or(ErrorCode::UnknownServerError)
    }
}

async fn allocate(node: &Node) -> Result<std::ops::Range<i64>, ErrorCode> {
    let request = AllocateProducerIdsRequest { broker_id: node.id, broker_epoch: node.epoch() };
    let now_ms = node.host.clock.now_ms();
    let block =
        node.change_or_ask(&request, |context| controller::allocate_producer_ids(context.image, &request, now_ms));
    match block.await {
        Ok(block) if block.error_code == ErrorCode::None.code() => {
            Ok(block.producer_id_start..block.producer_id_start.saturating_add(block.producer_id_len.into()))
        }
        Err(error) if error.code() == ErrorCode::KafkaStorageError => Err(error.code()),
        // The producer retries.
        _ => Err(ErrorCode::CoordinatorLoadInProgress),
    }
}

//! Assigns producer ids from blocks that the controller allocates (KIP-730).

use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::AllocateProducerIdsRequest;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::Broker;

/// The time that a producer waits for a controller on another node. Then the producer tries again.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The rest of the current block.
#[derive(Default)]
pub(crate) struct ProducerIds {
    block: Mutex<std::ops::Range<i64>>,
}

impl ProducerIds {
    /// Returns a new producer id.
    pub(crate) async fn next(&self, broker: &Broker) -> Result<i64, ErrorCode> {
        if broker.node.is_active_controller() {
            return self.take(broker).await;
        }
        timeout(WAIT_MAX, self.take(broker)).await.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress))
    }

    async fn take(&self, broker: &Broker) -> Result<i64, ErrorCode> {
        let mut block = self.block.lock().await;
        // After a restore, the ids of an earlier block can be those of the lost cluster's producers.
        // High ids come from the clock.
        let is_high = |id| id >= controller::RESTORED_PRODUCER_ID_STEP;
        let next_id = broker.node.quorum.image().image.producer_ids.next_producer_id;
        if block.is_empty() || (is_high(next_id) && !is_high(block.end)) {
            *block = allocate(broker).await?;
        }
        block.next().ok_or(ErrorCode::UnknownServerError)
    }
}

async fn allocate(broker: &Broker) -> Result<std::ops::Range<i64>, ErrorCode> {
    let request = AllocateProducerIdsRequest { broker_id: broker.node.id, broker_epoch: broker.node.epoch() };
    let now_ms = broker.node.host.clock.now_ms();
    let block = broker
        .node
        .change_or_ask(&request, |context| controller::allocate_producer_ids(context.image, &request, now_ms));
    match block.await {
        Ok(block) if block.error_code == ErrorCode::None.code() => {
            Ok(block.producer_id_start..block.producer_id_start.saturating_add(block.producer_id_len.into()))
        }
        Err(error) if error.code() == ErrorCode::KafkaStorageError => Err(error.code()),
        // The producer retries.
        _ => Err(ErrorCode::CoordinatorLoadInProgress),
    }
}

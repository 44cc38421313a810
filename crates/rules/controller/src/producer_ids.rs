//! Allocation of producer ids in blocks (KIP-730).

use metadata::Image;
use protocol::ErrorCode;
use protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerIdsRecord};

use crate::Decision;
use crate::backups::has_separate_store;
use crate::brokers::check_epoch;

/// Number of ids in a block.
pub const PRODUCER_ID_BLOCK_SIZE: i32 = 1000;

/// Allocates the next block of ids to a broker. Returns STALE_BROKER_EPOCH if the broker is not registered with this
/// epoch. The time is in milliseconds since 1970.
pub fn allocate_producer_ids(
    image: &Image,
    request: &AllocateProducerIdsRequest,
    now_ms: i64,
) -> Decision<AllocateProducerIdsResponse> {
    let refused = |error: ErrorCode| {
        let error_code = error.code();
        Decision::unchanged(AllocateProducerIdsResponse { error_code, ..Default::default() })
    };
    if let Err(refusal) = check_epoch(image, request.broker_id, request.broker_epoch) {
        return refused(refusal.code);
    }

    // The tier remembers producers that metadata from an old copy has forgotten.
    // Their ids would make new records pass for duplicates.
    // So would the ids in a backup that this cluster restores later, because followers learn them from the batches.
    let can_meet_lost_ids = image.tiers.id().is_some() || has_separate_store(image, request.broker_id);
    let lowest = if can_meet_lost_ids { now_ms.saturating_mul(PRODUCER_ID_BLOCK_SIZE.into()) } else { 0 };
    let producer_id_start = image.producer_ids.next_producer_id.max(lowest);
    let Some(next_producer_id) = producer_id_start.checked_add(i64::from(PRODUCER_ID_BLOCK_SIZE)) else {
        return refused(ErrorCode::UnknownServerError);
    };

    let record =
        ProducerIdsRecord { broker_id: request.broker_id, broker_epoch: request.broker_epoch, next_producer_id };
    let producer_id_len = PRODUCER_ID_BLOCK_SIZE;
    let reply = AllocateProducerIdsResponse { producer_id_start, producer_id_len, ..Default::default() };
    Decision { records: vec![record.into()], reply }
}

//! The topics in which coordinators store their state.
//!
//! The partition for a group or transaction is the hash of its id modulo the partition count. With a different
//! partition count, a coordinator looks for most groups in the wrong partition. Apache Kafka 4.4.0 allows the change,
//! and loses the offsets of these groups at its next start.

use config::Overrides;
use config::keys::ValueType;
use config::keys::topic::YEOUL_GET_ENABLE;
use protocol::{ApiError, ErrorCode};

/// The topic of the schema registry.
pub(crate) const SCHEMAS: &str = "_schemas";

/// The state that a coordinator stores in this topic, if any.
pub(crate) fn state_in(topic: &str) -> Option<&'static str> {
    match topic {
        "__consumer_offsets" => Some("the committed offsets of consumer groups"),
        "__transaction_state" => Some("the state of transactions"),
        "__share_group_state" => Some("the state of share groups"),
        _ => None,
    }
}

/// Whether the brokers themselves read this topic.
pub(crate) fn is_internal(topic: &str) -> bool {
    state_in(topic).is_some() || ["__cluster_metadata", "__remote_log_metadata"].contains(&topic)
}

/// Rejects `yeoul.get.enable` for an internal topic. The error is the message for `INVALID_CONFIG`.
pub(crate) fn check_lookups(topic: &str, settings: &Overrides) -> Result<(), String> {
    let is_enabled = settings.get(YEOUL_GET_ENABLE.name).and_then(|text| bool::from_text(text)) == Some(true);
    if is_enabled && (is_internal(topic) || topic == SCHEMAS) {
        return Err(format!("The internal topic {topic} cannot have yeoul.get.enable=true."));
    }
    Ok(())
}

/// Rejects new partitions for a coordinator's topic.
pub(crate) fn check_growth(topic: &str) -> Result<(), ApiError> {
    let Some(state) = state_in(topic) else { return Ok(()) };
    let message = format!(
        "Cannot add partitions to {topic}: with another partition count, the coordinator could not find most of {state}. \
         The partition count is fixed when the topic is created."
    );
    Err(ApiError::new(ErrorCode::InvalidPartitions, message))
}

//! The settings of a tiered topic (KIP-405, KIP-950), with the checks and messages of Apache Kafka.

use super::Resolver;
use crate::keys::topic::*;
use crate::keys::{Key, OfTopic};

/// A local retention with this value equals the total retention.
const AS_TOTAL: i64 = -2;

type Limit = Key<OfTopic, i64>;

/// The effective settings of a tiered topic. The metadata image says whether a topic is tiered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicTier {
    /// `remote.log.copy.disable`. The local retention then equals the total retention.
    pub is_copy_disabled: bool,
    /// `local.retention.bytes` of a partition; `None` for no limit.
    pub local_retention_bytes: Option<u64>,
    /// `local.retention.ms`; `None` for no limit.
    pub local_retention_ms: Option<i64>,
    /// `remote.copy.lag.bytes`; `None` if the size starts no upload.
    pub copy_lag_bytes: Option<u64>,
    /// `remote.copy.lag.ms`; `None` if the age starts no upload.
    pub copy_lag_ms: Option<i64>,
}

impl TopicTier {
    pub(super) fn read(topic: &Resolver<'_>) -> TopicTier {
        let is_copy_disabled = topic.get(REMOTE_LOG_COPY_DISABLE);
        let limit =
            |local, total| topic.get(if is_copy_disabled || topic.get(local) == AS_TOTAL { total } else { local });
        let lag = |key, local, total| if topic.get(key) < 0 { limit(local, total) } else { topic.get(key) };
        TopicTier {
            is_copy_disabled,
            local_retention_bytes: u64::try_from(limit(LOCAL_RETENTION_BYTES, RETENTION_BYTES)).ok(),
            local_retention_ms: Some(limit(LOCAL_RETENTION_MS, RETENTION_MS)).filter(|ms| *ms >= 0),
            copy_lag_bytes: u64::try_from(lag(REMOTE_COPY_LAG_BYTES, LOCAL_RETENTION_BYTES, RETENTION_BYTES)).ok(),
            copy_lag_ms: Some(lag(REMOTE_COPY_LAG_MS, LOCAL_RETENTION_MS, RETENTION_MS)).filter(|ms| *ms >= 0),
        }
    }
}

pub(super) fn validate(topic: &Resolver<'_>) -> Result<(), String> {
    if topic.get(CLEANUP_POLICY).iter().any(|policy| policy != "delete") {
        let allowed = "cleanup.policy=delete or cleanup.policy being an empty list";
        return Err(format!("Remote log storage only supports topics with {allowed}."));
    }

    validate_retention(topic, LOCAL_RETENTION_BYTES, RETENTION_BYTES)?;
    validate_retention(topic, LOCAL_RETENTION_MS, RETENTION_MS)?;
    validate_lag(topic, REMOTE_COPY_LAG_BYTES, LOCAL_RETENTION_BYTES, RETENTION_BYTES)?;
    validate_lag(topic, REMOTE_COPY_LAG_MS, LOCAL_RETENTION_MS, RETENTION_MS)
}

fn validate_lag(topic: &Resolver<'_>, key: Limit, local_key: Limit, total_key: Limit) -> Result<(), String> {
    let lag = topic.get(key);
    let local = topic.get(if topic.get(local_key) == AS_TOTAL { total_key } else { local_key });
    if local >= 0 && lag > local {
        return Err(format!(
            "Invalid value {lag} for configuration {key}: Value must not exceed {local_key} (effective value: {local})"
        ));
    }
    Ok(())
}

fn validate_retention(topic: &Resolver<'_>, local_key: Limit, total_key: Limit) -> Result<(), String> {
    let local = topic.get(local_key);
    let total = topic.get(total_key);
    let invalid = |why| Err(format!("Invalid value {local} for configuration {local_key}: Value must not be {why}"));
    match local {
        AS_TOTAL => Ok(()),
        -1 if total >= 0 => invalid(format!("-1 as {total_key} value is set as {total}.")),
        _ if total >= 0 && local > total => invalid(format!("more than {total_key} property value: {total}")),
        _ if local != total && topic.get(REMOTE_LOG_COPY_DISABLE) => Err(format!(
            "When `remote.log.copy.disable` is set to true, the `{local_key}` and `{total_key}` must be set to the identical \
             value because there will be no more logs copied to the remote storage."
        )),
        _ => Ok(()),
    }
}

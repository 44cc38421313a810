//! Converts start positions such as "earliest" into offsets.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol::{ErrorCode, TopicPartition};

use super::{ConsumerOptions, Position, Start};
use crate::admin::{OffsetSpec, list_offsets};
use crate::cluster::{Cluster, leader_of};
use crate::error::ClientError;

/// Looks up the offset of every unresolved position.
/// Skips partitions without a leader, so that the consumer can read the others.
pub(super) async fn resolve(
    cluster: &mut Cluster,
    options: &ConsumerOptions,
    positions: &mut BTreeMap<TopicPartition, Position>,
) -> Result<(), ClientError> {
    check_reset_policy(positions)?;
    for (tp, position) in positions.iter_mut() {
        let Position::Unresolved(start) = *position else { continue };
        match offset(cluster, options, tp, start).await {
            Err(error) if error.code() == Some(ErrorCode::LeaderNotAvailable) => cluster.warn(&error),
            offset => *position = Position::At(offset?),
        }
    }
    Ok(())
}

/// Returns an error for partitions that have neither an offset nor a reset policy.
fn check_reset_policy(positions: &BTreeMap<TopicPartition, Position>) -> Result<(), ClientError> {
    let without_offset = positions.iter().filter(|(_, position)| **position == Position::Unresolved(Start::Fail));
    let names: Vec<String> = without_offset.map(|(tp, _)| tp.to_string()).collect();
    if names.is_empty() { Ok(()) } else { Err(ClientError::NoOffset(names)) }
}

/// Returns the time before this duration, in milliseconds since 1970.
fn ago(duration: Duration) -> i64 {
    let then = SystemTime::now().checked_sub(duration).unwrap_or(UNIX_EPOCH);
    i64::try_from(then.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

async fn offset(
    cluster: &mut Cluster,
    options: &ConsumerOptions,
    tp: &TopicPartition,
    start: Start,
) -> Result<i64, ClientError> {
    let spec = match start {
        Start::At(offset) => return Ok(offset),
        Start::Latest => OffsetSpec::Latest,
        Start::Earliest => OffsetSpec::Earliest,
        Start::Since(duration) => OffsetSpec::Timestamp(ago(duration)),
        Start::Fail => return Err(ClientError::NoOffset(vec![tp.to_string()])),
    };

    match look_up(cluster, options, tp, spec).await? {
        // All records are older than the requested time.
        -1 => look_up(cluster, options, tp, OffsetSpec::Latest).await,
        offset => Ok(offset),
    }
}

async fn look_up(
    cluster: &mut Cluster,
    options: &ConsumerOptions,
    tp: &TopicPartition,
    spec: OffsetSpec,
) -> Result<i64, ClientError> {
    let TopicPartition { topic, partition } = tp;
    let partitions = cluster.partitions(topic, options.creates_topics).await?;
    let leader = leader_of(&partitions, *partition)?;
    let connection = cluster.node(leader).await?;

    let answers = list_offsets(&connection, &[(tp.clone(), spec)], options.read_committed).await?;
    let (_, answer) = answers.into_iter().next().ok_or_else(|| ClientError::refused(ErrorCode::UnknownServerError))?;
    Ok(answer?.offset)
}

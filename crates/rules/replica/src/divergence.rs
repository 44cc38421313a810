//! Where the log of a follower differs from the log of its leader (KIP-101, KIP-279, KIP-595).

use protocol::ErrorCode;

use crate::{EpochEnd, FetchPosition, LogOffsets};

/// Returns where the last common epoch ends if the follower has records that the leader does not have. `None` if the
/// leader can send records from this position. `epoch_end` is the end of `last_fetched_epoch` in the leader's log.
///
/// # Errors
/// `OFFSET_OUT_OF_RANGE` if the leader cannot compare the logs. `REPLICA_NOT_AVAILABLE` if a witness cannot.
pub(crate) fn find(
    position: &FetchPosition,
    log: &LogOffsets,
    epoch_end: Option<EpochEnd>,
) -> Result<Option<EpochEnd>, ErrorCode> {
    if let Some(start) = log.start_of_empty_follower(position) {
        return Ok(Some(start));
    }
    log.check_can_serve(position)?;
    if position.offset < log.start {
        return Err(ErrorCode::OffsetOutOfRange);
    }

    if let Some(last_fetched_epoch) = position.last_fetched_epoch {
        let end = epoch_end.ok_or(ErrorCode::OffsetOutOfRange)?;
        if end.epoch < last_fetched_epoch || end.end_offset < position.offset {
            return Ok(Some(end));
        }
    }

    if position.offset > log.end {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    Ok(None)
}

/// Returns the offset to which a follower truncates its log. If its log does not have the leader's epoch, it removes
/// all newer epochs and asks again, because the common epoch is older.
pub(crate) fn truncation_offset(leader: EpochEnd, local: Option<EpochEnd>, log_end: i64) -> i64 {
    match local {
        Some(local) if local.epoch != leader.epoch => local.end_offset.min(log_end),
        Some(local) => local.end_offset.min(leader.end_offset).min(log_end),
        None => leader.end_offset.min(log_end),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: LogOffsets = LogOffsets {
        start: 2,
        end: 9,
        flushed: 9,
        latest_epoch: Some(5),
        deleted_epoch: None,
        first_batch: None,
        tier: None,
    };

    fn position(offset: i64, last_fetched_epoch: i32) -> FetchPosition {
        FetchPosition { leader_epoch: 5, offset, last_fetched_epoch: Some(last_fetched_epoch), log_start: 0 }
    }

    fn end(epoch: i32, end_offset: i64) -> Option<EpochEnd> {
        Some(EpochEnd { epoch, end_offset })
    }

    #[test]
    fn a_follower_with_a_common_epoch_and_a_shorter_log_does_not_diverge() {
        assert_eq!(find(&position(6, 3), &LOG, end(3, 7)), Ok(None));
        assert_eq!(find(&position(7, 3), &LOG, end(3, 7)), Ok(None));
    }

    #[test]
    fn a_follower_diverges_if_its_epoch_ends_later_or_is_unknown_to_the_leader() {
        assert_eq!(find(&position(8, 3), &LOG, end(3, 7)), Ok(end(3, 7)));
        assert_eq!(find(&position(6, 4), &LOG, end(3, 7)), Ok(end(3, 7)));
    }

    #[test]
    fn a_position_outside_the_leaders_log_is_out_of_range() {
        assert_eq!(find(&position(1, 3), &LOG, end(3, 7)), Err(ErrorCode::OffsetOutOfRange));
        let without_epoch = FetchPosition { last_fetched_epoch: None, ..position(10, 0) };
        assert_eq!(find(&without_epoch, &LOG, None), Err(ErrorCode::OffsetOutOfRange));
    }

    #[test]
    fn a_follower_truncates_to_the_end_of_the_common_epoch() {
        let leader = EpochEnd { epoch: 3, end_offset: 7 };
        assert_eq!(truncation_offset(leader, end(3, 9), 9), 7);
        assert_eq!(truncation_offset(leader, end(3, 6), 9), 6);
    }

    #[test]
    fn a_follower_without_the_leaders_epoch_removes_all_newer_epochs() {
        let leader = EpochEnd { epoch: 3, end_offset: 7 };
        assert_eq!(truncation_offset(leader, end(2, 4), 9), 4);
        assert_eq!(truncation_offset(leader, None, 5), 5);
    }
}

//! Applies the acknowledgements of a member: all of them, or none.

use std::ops::Range;

use protocol::{ApiError, ErrorCode};

use super::{Cause, Lock, Run, SharePartition, State, discarded};
use crate::{AcknowledgeType, AcknowledgementBatch, Acknowledgements, Settings};

// Kafka's messages.
const NOT_IN_FLIGHT: &str = "Batch record not found. The request batch offsets are not found in the cache.";
const FIRST_NOT_DELIVERED: &str = "Batch record not found. The first offset in request is past acquired records.";
const LAST_NOT_DELIVERED: &str = "Batch record not found. The last offset in request is past acquired records.";
const BATCH_NOT_ACQUIRED: &str = "The batch cannot be acknowledged. The batch is not in the acquired state.";
const OFFSET_NOT_ACQUIRED: &str = "The offset cannot be acknowledged. The offset is not acquired.";
const BATCH_OF_OTHER: &str = "Member is not the owner of batch record";
const OFFSET_OF_OTHER: &str = "Member is not the owner of offset";
const RENEWAL_DISABLED: &str = "Renewing acquisition locks is not enabled for the group.";

fn invalid_state(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRecordState, message)
}

fn invalid_request(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

type Verdict = (Range<i64>, AcknowledgeType);

impl SharePartition {
    /// Returns the number of affected records for each [`AcknowledgeType`]. Offsets below the start offset affect none.
    ///
    /// Unless all were renewals, the response must wait for the next write.
    /// The time is independent of the size of the offset ranges.
    ///
    /// # Errors
    /// If the member does not hold the lock of one of the records, acknowledges one twice, or renews one although the
    /// group forbids that. None of the acknowledgements applies then, but locks may have expired.
    /// The code is INVALID_RECORD_STATE, or INVALID_REQUEST for an offset that was never delivered.
    pub fn acknowledge(
        &mut self,
        member_id: &str,
        acknowledgements: &Acknowledgements,
        settings: &Settings,
        uptime_ms: i64,
    ) -> Result<[u64; 5], ApiError> {
        self.expire_locks(settings, uptime_ms);
        let verdicts = self.verdicts(member_id, acknowledgements, settings)?;

        let mut counts = [0; 5];
        self.runs.edit(&verdicts, |run, kind| {
            counts[*kind as usize] += run.len().unsigned_abs();
            if *kind == AcknowledgeType::Accept && run.lock().is_some_and(|lock| lock.is_alone) {
                self.turns.must_yield = false;
            }
            apply(run, *kind, settings, uptime_ms);
            self.must_write |= run.unstored.is_some();
        });
        self.runs.merge();
        Ok(counts)
    }

    fn verdicts(
        &self,
        member_id: &str,
        acknowledgements: &Acknowledgements,
        settings: &Settings,
    ) -> Result<Vec<Verdict>, ApiError> {
        let start_offset = self.start_offset();
        let mut verdicts = Vec::<Verdict>::new();
        for batch in acknowledgements.0.iter().filter(|batch| batch.last_offset >= start_offset) {
            self.check_delivered(batch)?;
            for (first, last, kind) in batch.ranges().filter(|(_, last, _)| *last >= start_offset) {
                let offsets = first.max(start_offset)..last + 1;
                for run in self.runs.overlapping(&offsets).iter() {
                    check_owner(run, member_id)?;
                }
                if verdicts.last().is_some_and(|(previous, _)| previous.end > offsets.start) {
                    return Err(invalid_state(OFFSET_NOT_ACQUIRED));
                }
                if kind == AcknowledgeType::Renew && !settings.allows_renewal {
                    return Err(invalid_state(RENEWAL_DISABLED));
                }
                verdicts.push((offsets, kind));
            }
        }
        Ok(verdicts)
    }

    fn check_delivered(&self, batch: &AcknowledgementBatch) -> Result<(), ApiError> {
        if self.in_flight() == 0 {
            return Err(invalid_state(NOT_IN_FLIGHT));
        }

        let end_offset = self.runs.end_offset();
        if batch.first_offset >= end_offset {
            return Err(invalid_request(FIRST_NOT_DELIVERED));
        }
        if batch.last_offset >= end_offset {
            return Err(invalid_request(LAST_NOT_DELIVERED));
        }
        Ok(())
    }
}

fn check_owner(run: &Run, member_id: &str) -> Result<(), ApiError> {
    match (run.lock(), run.offsets == run.batch) {
        (Some(lock), _) if *lock.member_id == *member_id => Ok(()),
        (Some(_), true) => Err(invalid_state(BATCH_OF_OTHER)),
        (Some(_), false) => Err(invalid_state(OFFSET_OF_OTHER)),
        (None, true) => Err(invalid_state(BATCH_NOT_ACQUIRED)),
        (None, false) => Err(invalid_state(OFFSET_NOT_ACQUIRED)),
    }
}

fn apply(run: &mut Run, kind: AcknowledgeType, settings: &Settings, uptime_ms: i64) {
    let Some(lock) = run.lock().cloned() else { return };
    match kind {
        AcknowledgeType::Gap => run.change(State::Archived, Some(lock)),
        AcknowledgeType::Accept => run.change(State::Acknowledged, Some(lock)),
        AcknowledgeType::Release => run.release(settings, Some(lock), uptime_ms),
        AcknowledgeType::Reject => run.change(discarded(Cause::Rejected, settings), Some(lock)),
        AcknowledgeType::Renew => {
            run.state = State::Acquired(Lock { expires_ms: uptime_ms + i64::from(settings.lock_duration_ms), ..lock });
        }
    }
}

//! Applies the acknowledgements of a member: all of them, or none.

use std::ops::Range;

use protocol::ErrorCode;

use super::{Cause, Lock, Run, SharePartition, State, discarded};
use crate::{AcknowledgeType, AcknowledgementBatch, Acknowledgements, Settings};

/// The reason why a partition rejects acknowledgements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcknowledgeError {
    /// INVALID_RECORD_STATE or INVALID_REQUEST.
    pub code: ErrorCode,
    /// Kafka's text.
    pub message: &'static str,
}

const NOT_IN_FLIGHT: AcknowledgeError =
    invalid_state("Batch record not found. The request batch offsets are not found in the cache.");
const FIRST_NOT_DELIVERED: AcknowledgeError =
    invalid_request("Batch record not found. The first offset in request is past acquired records.");
const LAST_NOT_DELIVERED: AcknowledgeError =
    invalid_request("Batch record not found. The last offset in request is past acquired records.");
const BATCH_NOT_ACQUIRED: AcknowledgeError =
    invalid_state("The batch cannot be acknowledged. The batch is not in the acquired state.");
const OFFSET_NOT_ACQUIRED: AcknowledgeError =
    invalid_state("The offset cannot be acknowledged. The offset is not acquired.");
const BATCH_OF_OTHER: AcknowledgeError = invalid_state("Member is not the owner of batch record");
const OFFSET_OF_OTHER: AcknowledgeError = invalid_state("Member is not the owner of offset");
const RENEWAL_DISABLED: AcknowledgeError = invalid_state("Renewing acquisition locks is not enabled for the group.");

const fn invalid_state(message: &'static str) -> AcknowledgeError {
    AcknowledgeError { code: ErrorCode::InvalidRecordState, message }
}

const fn invalid_request(message: &'static str) -> AcknowledgeError {
    AcknowledgeError { code: ErrorCode::InvalidRequest, message }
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
    pub fn acknowledge(
        &mut self,
        member_id: &str,
        acknowledgements: &Acknowledgements,
        settings: &Settings,
        uptime_ms: i64,
    ) -> Result<[u64; 5], AcknowledgeError> {
        self.expire_locks(settings, uptime_ms);
        let verdicts = self.verdicts(member_id, acknowledgements, settings)?;

        let mut counts = [0; 5];
        self.runs.edit(&verdicts, |run, kind| {
            counts[*kind as usize] += run.len().unsigned_abs();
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
    ) -> Result<Vec<Verdict>, AcknowledgeError> {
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
                    return Err(OFFSET_NOT_ACQUIRED);
                }
                if kind == AcknowledgeType::Renew && !settings.allows_renewal {
                    return Err(RENEWAL_DISABLED);
                }
                verdicts.push((offsets, kind));
            }
        }
        Ok(verdicts)
    }

    fn check_delivered(&self, batch: &AcknowledgementBatch) -> Result<(), AcknowledgeError> {
        if self.in_flight() == 0 {
            return Err(NOT_IN_FLIGHT);
        }

        let end_offset = self.runs.end_offset();
        if batch.first_offset >= end_offset {
            return Err(FIRST_NOT_DELIVERED);
        }
        if batch.last_offset >= end_offset {
            return Err(LAST_NOT_DELIVERED);
        }
        Ok(())
    }
}

fn check_owner(run: &Run, member_id: &str) -> Result<(), AcknowledgeError> {
    match (run.lock(), run.offsets == run.batch) {
        (Some(lock), _) if *lock.member_id == *member_id => Ok(()),
        (Some(_), true) => Err(BATCH_OF_OTHER),
        (Some(_), false) => Err(OFFSET_OF_OTHER),
        (None, true) => Err(BATCH_NOT_ACQUIRED),
        (None, false) => Err(OFFSET_NOT_ACQUIRED),
    }
}

fn apply(run: &mut Run, kind: AcknowledgeType, settings: &Settings, uptime_ms: i64) {
    let Some(lock) = run.lock().cloned() else { return };
    match kind {
        AcknowledgeType::Gap => run.change(State::Archived, Some(lock)),
        AcknowledgeType::Accept => run.change(State::Acknowledged, Some(lock)),
        AcknowledgeType::Release => run.release(settings, Some(lock)),
        AcknowledgeType::Reject => run.change(discarded(Cause::Rejected, settings), Some(lock)),
        AcknowledgeType::Renew => {
            run.state = State::Acquired(Lock { expires_ms: uptime_ms + i64::from(settings.lock_duration_ms), ..lock });
        }
    }
}

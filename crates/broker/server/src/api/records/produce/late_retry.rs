//! Recognizes the retry of a batch that is not among the last five of its producer.

use protocol::records::BatchHeader;
use storage::{AppendError, AppendResult};

use crate::node::long_work::run_blocking;
use crate::partitions::Partition;

/// Searches the log for a batch that it has rejected as out of order. Returns that `error` if the batch is new.
pub(super) fn find(
    partition: &Partition,
    header: &BatchHeader,
    error: AppendError,
) -> Result<AppendResult, AppendError> {
    run_blocking(|| partition.log.find_late_retry(header, partition.leader_epoch))?.ok_or(error)
}

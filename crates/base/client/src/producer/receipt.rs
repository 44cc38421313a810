//! The results of records. Each batch has one result, which its records share.

use std::sync::Arc;

use tokio::sync::SetOnce;
use tokio::time::Instant;

use crate::error::ClientError;

/// Where a record was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The partition.
    pub partition: i32,
    /// The offset; -1 if the broker does not return it.
    pub offset: i64,
    /// When the response arrived.
    pub at: Instant,
}

/// The result of a record. All records of a failed batch share the error.
pub type DeliveryResult = Result<Delivery, Arc<ClientError>>;

/// The result of a batch: the position of its first record, or an error.
pub(super) type Outcome = Arc<SetOnce<DeliveryResult>>;

/// A handle to the result of a record.
#[derive(Clone, Debug)]
pub struct Receipt {
    outcome: Outcome,
    /// The index of the record in its batch.
    number: i32,
}

impl Receipt {
    pub(super) fn new(outcome: Outcome, number: i32) -> Receipt {
        Receipt { outcome, number }
    }

    /// Creates the receipt of a record that was not sent.
    pub(super) fn of_failure(error: ClientError) -> Receipt {
        Receipt { outcome: Arc::new(SetOnce::new_with(Some(Err(Arc::new(error))))), number: 0 }
    }

    /// Waits for the result of the record. It always arrives: a stopped producer fails its records.
    ///
    /// # Errors
    /// An error does not prove that the record is missing in the log. The broker may have written it in an attempt
    /// whose response was lost (NETWORK_EXCEPTION) or late (REQUEST_TIMED_OUT, NOT_ENOUGH_REPLICAS_AFTER_APPEND), and
    /// the error is only that of the last attempt. The producer has used up its retries. Sending the record again can
    /// duplicate it, even with idempotence.
    pub async fn result(&self) -> DeliveryResult {
        self.of_batch(self.outcome.wait().await)
    }

    /// Returns the result if it is known.
    pub fn try_result(&self) -> Option<DeliveryResult> {
        self.outcome.get().map(|result| self.of_batch(result))
    }

    fn of_batch(&self, result: &DeliveryResult) -> DeliveryResult {
        let mut delivery = result.clone()?;
        // If the broker does not return the base offset, all offsets are unknown.
        if delivery.offset >= 0 {
            delivery.offset += i64::from(self.number);
        }
        Ok(delivery)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_offset_of_a_record_is_the_base_offset_plus_its_index() {
        let outcome = Outcome::default();
        let first = Receipt::new(outcome.clone(), 0);
        let third = Receipt::new(outcome.clone(), 2);
        assert!(first.try_result().is_none());
        let delivery = Delivery { partition: 1, offset: 40, at: Instant::now() };
        outcome.set(Ok(delivery)).unwrap();
        assert_eq!(first.try_result().unwrap().unwrap(), delivery);
        assert_eq!(third.try_result().unwrap().unwrap().offset, 42);
    }

    #[test]
    fn without_a_base_offset_the_offset_is_unknown() {
        let outcome = Outcome::default();
        outcome.set(Ok(Delivery { partition: 1, offset: -1, at: Instant::now() })).unwrap();
        assert_eq!(Receipt::new(outcome, 2).try_result().unwrap().unwrap().offset, -1);
    }
}

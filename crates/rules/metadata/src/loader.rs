//! Applies metadata records and transactions.

use protocol::messages::MetadataRecord;

use crate::{ApplyError, Delta, Image};

/// Applies the records of the log in order. The changes of a transaction (KIP-868) become visible when it ends. If it
/// is aborted, they are discarded.
#[derive(Clone, Debug, Default)]
pub struct Loader {
    image: Image,
    delta: Delta,
    transaction: Option<Box<Transaction>>,
}

/// An open transaction: the image with its changes, and their delta.
#[derive(Clone, Debug)]
struct Transaction {
    image: Image,
    delta: Delta,
}

impl Loader {
    /// Starts from an image, with an empty delta.
    pub fn new(image: Image) -> Loader {
        Loader { image, ..Loader::default() }
    }

    /// Applies a record.
    ///
    /// # Errors
    /// Those of [`Image::apply`], [`ApplyError::NestedTransaction`] or [`ApplyError::NoTransaction`]. Nothing changes
    /// then, and an open transaction stays open.
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        match (record, self.transaction.as_deref_mut()) {
            (MetadataRecord::BeginTransaction(_), None) => {
                let image = self.image.clone();
                let delta = Delta::default();
                self.transaction = Some(Box::new(Transaction { image, delta }));
                Ok(())
            }
            (MetadataRecord::BeginTransaction(_), Some(_)) => Err(ApplyError::NestedTransaction),
            (MetadataRecord::EndTransaction(_), _) => {
                let ended = self.take_transaction("EndTransactionRecord")?;
                self.image = ended.image;
                self.delta.merge(ended.delta);
                Ok(())
            }
            (MetadataRecord::AbortTransaction(_), _) => self.take_transaction("AbortTransactionRecord").map(drop),
            (record, Some(open)) => open.image.apply(record, &mut open.delta),
            (record, None) => self.image.apply(record, &mut self.delta),
        }
    }

    fn take_transaction(&mut self, record: &'static str) -> Result<Transaction, ApplyError> {
        self.transaction.take().map(|open| *open).ok_or(ApplyError::NoTransaction { record })
    }

    /// Whether a transaction is open.
    pub fn in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Returns the visible image, without the changes of an open transaction.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Returns the changes of [`image`](Loader::image) since the last call.
    pub fn take_delta(&mut self) -> Delta {
        std::mem::take(&mut self.delta)
    }
}

//! Splits the fetched records of a partition into verified batches (pure).

use std::cmp::Reverse;
use std::collections::HashMap;

use bytes::Bytes;
use protocol::messages::fetch_response::AbortedTransaction;
use protocol::records::{BatchError, BatchHeader, Batches, read_end_txn, verify};

/// Iterates over the batches in the fetch response of one partition. It verifies each checksum, and finds the batches
/// of aborted transactions (KIP-98). It decompresses nothing.
///
/// An incomplete last batch is normal, and ends the iteration. An invalid header is an error, and ends it too.
/// After any other error, the next batch follows.
#[derive(Debug)]
pub struct FetchedBatches {
    rest: Bytes,
    /// Aborted transactions after the current offset, by descending first offset.
    aborted_ahead: Vec<AbortedTransaction>,
    /// The producers whose transactions are aborted at the current offset, unless a damaged marker has ended them.
    aborted_producers: HashMap<i64, Outcome>,
}

/// The outcome of the transaction that has written a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Also for a marker, and for a batch without a transaction.
    Committed,
    /// Consumers with `read_committed` skip its records.
    Aborted,
    /// It has no marker yet. Only a [reading](crate::reading) finds that out.
    Open,
    /// The batch belongs to an aborted transaction, or to a later one, because a batch between them is damaged.
    Unknown,
}

/// A complete batch with a correct checksum.
#[derive(Debug)]
pub struct FetchedBatch {
    /// The parsed header.
    pub header: BatchHeader,
    /// The whole batch. It shares the memory of the response.
    pub bytes: Bytes,
    /// The outcome of its transaction, if the fetch had `read_committed`.
    pub outcome: Outcome,
}

/// A batch that a reader must not use.
#[derive(Debug)]
pub struct InvalidBatch {
    /// The unverified header. `None` if it cannot be parsed.
    pub header: Option<BatchHeader>,
    /// What is wrong with the batch.
    pub error: BatchError,
}

impl FetchedBatch {
    /// Whether an application receives its records: it is committed, and no control batch.
    pub fn is_visible(&self) -> bool {
        !self.header.is_control() && self.outcome == Outcome::Committed
    }
}

impl FetchedBatches {
    /// Takes the records and the aborted transactions of a response. For `read_uncommitted`, pass `None`.
    pub fn new(records: Bytes, aborted: Option<Vec<AbortedTransaction>>) -> FetchedBatches {
        let mut aborted_ahead = aborted.unwrap_or_default();
        aborted_ahead.sort_by_key(|transaction| Reverse(transaction.first_offset));
        FetchedBatches { rest: records, aborted_ahead, aborted_producers: HashMap::new() }
    }

    /// Returns the size of the remaining batches in bytes, including an incomplete one.
    pub fn remaining_bytes(&self) -> usize {
        self.rest.len()
    }

    fn accept(&mut self, header: BatchHeader, bytes: Bytes) -> Result<FetchedBatch, BatchError> {
        if let Err(error) = verify(&bytes) {
            // It can be the marker of any producer, whatever its header says.
            for outcome in self.aborted_producers.values_mut() {
                *outcome = Outcome::Unknown;
            }
            return Err(error);
        }

        while let Some(begun) = self.aborted_ahead.pop_if(|next| next.first_offset <= header.last_offset()) {
            self.aborted_producers.insert(begun.producer_id, Outcome::Aborted);
        }

        let mut outcome = Outcome::Committed;
        let known = self.aborted_producers.get(&header.producer_id).copied();
        if header.is_control() {
            if read_end_txn(&bytes)?.is_some_and(|end| !end.committed || known == Some(Outcome::Unknown)) {
                self.aborted_producers.remove(&header.producer_id);
            }
        } else if header.is_transactional() {
            outcome = known.unwrap_or(Outcome::Committed);
        }
        Ok(FetchedBatch { header, bytes, outcome })
    }
}

impl Iterator for FetchedBatches {
    type Item = Result<FetchedBatch, InvalidBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        let parsed = Batches::new(&self.rest).next()?.map(|(header, _)| header);
        let header = match parsed {
            Ok(header) => header,
            Err(BatchError::Short { .. }) => return None,
            Err(error) => {
                // Only a header tells where the next batch starts.
                self.rest.clear();
                return Some(Err(InvalidBatch { header: None, error }));
            }
        };

        let bytes = self.rest.split_to(header.size_in_bytes());
        Some(self.accept(header, bytes).map_err(|error| InvalidBatch { header: Some(header), error }))
    }
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::records::{BatchBuilder, end_txn_marker};

    use super::*;

    const PRODUCER_ID: i64 = 7;

    fn batch(offset: i64) -> Vec<u8> {
        let builder = BatchBuilder::new(offset, Compression::None).producer(PRODUCER_ID, 0, 0).transactional();
        builder.append(1, None, Some(b"v"), &[]).build().to_vec()
    }

    fn abort_marker(offset: i64) -> Vec<u8> {
        let mut marker = end_txn_marker(1, PRODUCER_ID, 0, false, 0).to_vec();
        marker[..8].copy_from_slice(&offset.to_be_bytes());
        marker
    }

    /// Describes each item. The transaction at offset 0 is aborted.
    fn outcomes(batches: &[Vec<u8>]) -> Vec<&'static str> {
        let aborted = vec![AbortedTransaction { producer_id: PRODUCER_ID, first_offset: 0 }];
        let describe = |item: Result<FetchedBatch, InvalidBatch>| match item {
            Ok(batch) if batch.is_visible() => "visible",
            Ok(batch) if batch.outcome == Outcome::Aborted => "aborted",
            Ok(batch) if batch.outcome == Outcome::Unknown => "unknown",
            Ok(_) => "marker",
            Err(InvalidBatch { header: Some(_), .. }) => "damaged",
            Err(_) => "no header",
        };
        FetchedBatches::new(batches.concat().into(), Some(aborted)).map(describe).collect()
    }

    #[test]
    fn only_an_intact_marker_ends_an_aborted_transaction() {
        let mut batches = [batch(0), abort_marker(1), batch(2)];
        assert_eq!(outcomes(&batches), ["aborted", "marker", "visible"]);

        // The checksum starts at byte 17.
        batches[1][17] ^= 1;
        assert_eq!(outcomes(&batches), ["aborted", "damaged", "unknown"]);
    }

    #[test]
    fn an_invalid_header_is_an_error_but_an_incomplete_batch_is_not() {
        let mut batches = [batch(0), batch(1), batch(2)];
        batches[2].pop();
        assert_eq!(outcomes(&batches), ["aborted", "aborted"]);

        // Byte 16 is the version of the format.
        batches[1][16] = 9;
        assert_eq!(outcomes(&batches), ["aborted", "no header"]);
    }
}

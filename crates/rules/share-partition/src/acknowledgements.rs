//! The acknowledgements of one partition in a ShareFetch or ShareAcknowledge request.

/// The member's verdict on a record. The numbers are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record for the application.
    Gap = 0,
    /// The member has processed the record.
    Accept = 1,
    /// The group must receive the record again.
    Release = 2,
    /// The group cannot process the record.
    Reject = 3,
    /// The member needs more time (KIP-1222).
    Renew = 4,
}

impl AcknowledgeType {
    /// All types, in the order of their numbers.
    pub const ALL: [AcknowledgeType; 5] = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];

    fn from_id(id: i8) -> Option<AcknowledgeType> {
        Self::ALL.get(usize::try_from(id).ok()?).copied()
    }
}

/// A range of offsets as the client has sent it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcknowledgementBatch {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, inclusive.
    pub last_offset: i64,
    /// One type for all offsets, or one for each offset.
    pub types: Vec<i8>,
}

impl AcknowledgementBatch {
    fn is_valid(&self, is_renewal: bool) -> bool {
        let is_allowed =
            |id: &i8| AcknowledgeType::from_id(*id).is_some_and(|kind| is_renewal || kind != AcknowledgeType::Renew);
        let has_all_types =
            self.types.len() == 1 || self.last_offset.abs_diff(self.first_offset) + 1 == self.types.len() as u64;
        has_all_types && self.types.iter().all(is_allowed)
    }

    /// Returns the first offset, the last offset and the type of each sequence of equal types.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = (i64, i64, AcknowledgeType)> {
        let mut index = 0;
        self.types.chunk_by(|a, b| a == b).filter_map(move |equal| {
            let first = self.first_offset + index as i64;
            index += equal.len();
            let last = if index == self.types.len() { self.last_offset } else { first + equal.len() as i64 - 1 };
            Some((first, last, AcknowledgeType::from_id(equal[0])?))
        })
    }
}

/// Well-formed batches in ascending order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgements(pub(crate) Vec<AcknowledgementBatch>);

impl Acknowledgements {
    /// Returns `None` for batches that Kafka answers with INVALID_REQUEST.
    /// Only a request with `is_renew_ack` can renew locks.
    pub fn new(batches: Vec<AcknowledgementBatch>, is_renewal: bool) -> Option<Acknowledgements> {
        let mut previous = -1;
        for batch in &batches {
            let is_ordered = previous <= batch.first_offset && batch.first_offset <= batch.last_offset;
            if !is_ordered || !batch.is_valid(is_renewal) {
                return None;
            }
            previous = batch.last_offset;
        }
        Some(Acknowledgements(batches))
    }

    /// Whether there are no batches.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_valid(batches: &[(i64, i64, &[i8])], is_renewal: bool) -> bool {
        let batch = |&(first_offset, last_offset, types): &(i64, i64, &[i8])| AcknowledgementBatch {
            first_offset,
            last_offset,
            types: types.to_vec(),
        };
        Acknowledgements::new(batches.iter().map(batch).collect(), is_renewal).is_some()
    }

    #[test]
    fn batches_must_ascend_and_have_one_type_or_one_for_each_offset() {
        assert!(is_valid(&[(0, 9, &[1]), (10, 12, &[0, 2, 3]), (13, i64::MAX, &[1])], false));
        assert!(is_valid(&[(0, 9, &[4])], true));
        assert!(!is_valid(&[(0, 9, &[4])], false));
        assert!(!is_valid(&[(5, 9, &[1]), (0, 4, &[1])], false));
        for batch in
            [(1, 0, &[1][..]), (0, 0, &[]), (0, 2, &[1, 1]), (0, 0, &[5]), (0, 0, &[-1]), (i64::MIN, i64::MAX, &[1, 1])]
        {
            assert!(!is_valid(&[batch], true), "{batch:?}");
        }
    }
}

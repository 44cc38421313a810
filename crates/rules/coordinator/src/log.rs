//! Conversion between records and the batches of a log.

use bytes::Bytes;
use coordinator_runtime::{ReplicatedState, Runtime};
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, BatchError, BatchHeader, NO_SEQUENCE, records};
use protocol::{DecodeError, EncodeError};

use crate::{Record, Settings};

/// Maximum size of a decompressed batch.
const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;

/// Builds the batches to append for an [`Effect::Append`](coordinator_runtime::Effect::Append). There is one batch
/// unless the uncompressed records exceed `batch_bytes_max`, as deletions of a large group can.
/// `now_ms` is the time in milliseconds since 1970.
///
/// # Errors
/// If one record cannot be encoded, for example because a name has more than 32,767 bytes.
/// There is no batch for the others then.
pub fn to_batches(records: &[Record], now_ms: i64, settings: &Settings) -> Result<Vec<Bytes>, EncodeError> {
    let new_builder = || builder_for(records.first(), settings.compression);
    fill_batches(records.iter().map(Record::encode), now_ms, settings.batch_bytes_max, new_builder)
}

/// All records of a decision need the same kind of batch: plain, transactional, or control.
fn builder_for(record: Option<&Record>, compression: Compression) -> BatchBuilder {
    match record {
        Some(Record::Offset { producer: Some(producer), .. }) => {
            BatchBuilder::new(0, compression).producer(producer.id, producer.epoch, 0).transactional()
        }
        Some(Record::Marker(producer, _)) => BatchBuilder::new(0, Compression::None)
            .producer(producer.id, producer.epoch, NO_SEQUENCE)
            .transactional()
            .control(),
        _ => BatchBuilder::new(0, compression),
    }
}

/// Puts keys and values into as few batches as possible.
pub(crate) fn fill_batches(
    records: impl Iterator<Item = Result<(Bytes, Option<Bytes>), EncodeError>>,
    now_ms: i64,
    batch_bytes_max: usize,
    new_builder: impl Fn() -> BatchBuilder,
) -> Result<Vec<Bytes>, EncodeError> {
    let mut batches = Vec::new();
    let mut builder = new_builder();
    for record in records {
        let (key, value) = record?;
        let bytes = BatchBuilder::record_bytes_max(Some(&key), value.as_deref(), &[]);
        if !builder.is_empty() && builder.size_in_bytes() + bytes > batch_bytes_max {
            let full = std::mem::replace(&mut builder, new_builder());
            batches.push(full.build());
        }
        builder.push(now_ms, Some(&key), value.as_deref(), &[]);
    }

    if !builder.is_empty() {
        batches.push(builder.build());
    }
    Ok(batches)
}

/// A record that a [`Loader`] can read.
pub trait LogRecord: Sized {
    /// Decodes a record of this batch. Returns `None` if the coordinator does not need its type.
    ///
    /// # Errors
    /// If a record of a known type is damaged. The [`Loader`] counts and skips it.
    fn from_log(batch: &BatchHeader, key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self>, DecodeError>;
}

/// Replays a partition's log into its coordinator at startup.
#[derive(Debug, Default)]
pub struct Loader {
    broken_records: u64,
}

impl Loader {
    /// Creates a loader for the start of a log.
    pub fn new() -> Loader {
        Loader::default()
    }

    /// Replays the next batch.
    ///
    /// # Errors
    /// If the batch or one of its records is damaged.
    /// The records before the damage are replayed, and later batches may still be readable.
    pub fn feed<S: ReplicatedState<Record: LogRecord>>(
        &mut self,
        coordinator: &mut Runtime<S>,
        batch: &Bytes,
    ) -> Result<(), BatchError> {
        let header = BatchHeader::parse(batch)?;
        for record in records(batch, DECOMPRESSED_BYTES_MAX)? {
            let record = record?;
            let Some(key) = record.key else { continue };
            match S::Record::from_log(&header, &key, record.value.as_ref()) {
                Ok(Some(decoded)) => coordinator.replay(&decoded),
                Ok(None) => {}
                Err(_) => self.broken_records += 1,
            }
        }
        Ok(())
    }

    /// The number of skipped records that could not be read.
    pub fn broken_records(&self) -> u64 {
        self.broken_records
    }
}

#[cfg(test)]
mod tests {
    use protocol::records::end_txn_marker;

    use super::*;
    use crate::{CommittedOffset, Coordinator, GroupCoordinatorState};

    fn commit(partition: i32, offset: i64) -> Record {
        let value = CommittedOffset {
            offset,
            leader_epoch: 1,
            metadata: "note".to_owned(),
            commit_timestamp_ms: 9,
            expire_timestamp_ms: None,
            topic_id: protocol::Uuid::ZERO,
        };
        Record::Offset {
            group_id: "g".to_owned(),
            topic: "t".to_owned(),
            partition,
            value: Some(value),
            producer: None,
        }
    }

    fn loading() -> Coordinator {
        Coordinator::new(GroupCoordinatorState::new(Settings::default()))
    }

    fn offset(coordinator: &Coordinator, partition: i32) -> Option<i64> {
        Some(coordinator.state().group("g")?.offsets.get("t", partition)?.offset)
    }

    #[test]
    fn records_that_exceed_a_batch_are_split_and_loaded_again() {
        let records: Vec<Record> = (0..50).map(|partition| commit(partition, 7)).collect();
        for compression in Compression::ALL {
            let settings = Settings { batch_bytes_max: 512, compression, ..Settings::default() };
            let batches = to_batches(&records, 1_000, &settings).unwrap();
            assert!(batches.len() > 3 && batches.iter().all(|batch| batch.len() <= 512));
            assert_eq!(to_batches(&records, 1_000, &Settings::default()).unwrap().len(), 1);
            let header = BatchHeader::parse(&batches[0]).unwrap();
            assert_eq!(header.compression(), Ok(compression));

            let mut coordinator = loading();
            let mut loader = Loader::new();
            for batch in batches.iter() {
                loader.feed(&mut coordinator, batch).unwrap();
            }
            assert!((0..50).all(|partition| offset(&coordinator, partition) == Some(7)));
            assert_eq!(loader.broken_records(), 0);
        }
    }

    #[test]
    fn offsets_of_a_transaction_take_effect_only_if_it_is_committed() {
        let transactional = |producer_id, record: Record| {
            let (key, value) = record.encode().unwrap();
            let batch = BatchBuilder::new(0, Compression::None).producer(producer_id, 0, 0).transactional();
            batch.append(9, Some(&key), value.as_deref(), &[]).build()
        };
        let mut coordinator = loading();
        let mut loader = Loader::new();
        let log = [
            transactional(1, commit(0, 10)),
            transactional(2, commit(1, 20)),
            end_txn_marker(9, 1, 0, true, 3),
            end_txn_marker(9, 2, 0, false, 3),
            transactional(2, commit(2, 30)),
        ];
        for batch in log.iter() {
            loader.feed(&mut coordinator, batch).unwrap();
        }
        assert_eq!([0, 1, 2].map(|partition| offset(&coordinator, partition)), [Some(10), None, None]);
    }

    #[test]
    fn unreadable_records_are_skipped_and_counted() {
        let batch = BatchBuilder::new(0, Compression::None)
            .append(9, Some(b"\0\x02\0\x09g"), None, &[])
            .append(9, None, Some(b"x"), &[])
            .append(9, Some(b"\0\x0b\0\x01g"), None, &[])
            .build();
        let mut coordinator = loading();
        let mut loader = Loader::new();
        assert_eq!(loader.feed(&mut coordinator, &batch), Ok(()));
        assert_eq!(loader.broken_records(), 1);
        assert!(loader.feed(&mut coordinator, &batch.slice(..40)).is_err());
    }
}

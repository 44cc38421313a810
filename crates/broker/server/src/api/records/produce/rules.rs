//! Checks whether a batch can be appended, in the same order as Kafka.

use std::sync::Arc;

use authorizer::checks;
use bytes::BytesMut;
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::TopicProduceData;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::records::{BatchError, BatchHeader};

use super::{BatchState, order, refused, transaction};
use crate::Broker;
use crate::api::Call;
use crate::coordinators::transactions::verification::Verification;
use crate::node::internal_topics::is_internal;
use crate::partitions::Partition;
use crate::security::access::Access;

pub(super) const ACKS_ALL: i16 = -1;
const TOPIC_IDS_SINCE: i16 = 13;
const ZSTD_SINCE: i16 = 7;
/// Clients with this client id can write to internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";
const ONLY_PUTS: &str = "The topic has yeoul.put.enable=true, so it accepts no producers. Write to it with \
                         `yeoul put`, or with POST /api/v1/topics/TOPIC/values.";
const ONLY_RUNNER: &str = "The topic is a view, so only `yeoul views run` writes to it. To change a row, write to the \
                           view's inputs, which `yeoul views` lists.";

/// The properties of a request that apply to all of its batches.
pub(super) struct Rules {
    version: i16,
    acks: i16,
    /// `None` if no batch needs a verification. An error rejects all batches.
    pub(super) verification: Result<Option<Verification>, ErrorCode>,
    /// Whether the client can write to internal topics.
    is_admin: bool,
    access: Access,
}

impl Rules {
    pub(super) fn of(broker: &Broker, call: &Call, request: &ProduceRequest, records: &[BytesMut]) -> Rules {
        let access = call.access(broker);
        Rules {
            version: call.version,
            acks: request.acks,
            verification: transaction::verification(broker, &access, call.version, request, records),
            is_admin: &*call.client_id == ADMIN_CLIENT_ID,
            access,
        }
    }

    /// Returns the first state of a batch, or the error that rejects it.
    pub(super) fn admit(
        &self,
        broker: &Broker,
        call: &Call,
        topic: &TopicProduceData,
        index: i32,
        records: BytesMut,
    ) -> Result<BatchState, ErrorCode> {
        let verification = self.verification.as_ref().map_err(|error| *error)?;
        let partition = self.find(broker, topic, index, &records)?;
        let header = BatchHeader::parse(&records).ok();
        // The log itself must still accept followers, markers and the load of a backup.
        if let Some(reason) = reserved_writer(&partition, header) {
            let error_message = Some(reason.to_owned());
            let response = PartitionProduceResponse { error_message, ..refused(index, ErrorCode::InvalidRecord) };
            return Ok(BatchState::Refused(response));
        }

        let is_unknown = |it: &BatchHeader| it.has_producer_id() && !partition.log.knows_sequence(it.producer_id);
        if let Some(header) = header.filter(is_unknown) {
            broker.log_dirs.producers.admit(&broker.node, &partition.log, header.producer_id, &call.holder())?;
            order::check_first(broker, &partition, &header)?;
        }

        let in_sync = if self.acks == ACKS_ALL { partition.check(replica::Replica::check_produce) } else { Ok(()) };
        let may_be_deposed = |rules: &replica::Replica| {
            if rules.has_successor() { Err(ErrorCode::NotLeaderOrFollower) } else { in_sync }
        };
        let in_sync = if broker.node.health.is_isolated.get() { partition.check(may_be_deposed) } else { in_sync };
        in_sync.map_err(|error| order::note_failure(&partition, header, error))?;

        BatchState::begin(broker, verification.as_ref(), partition, records)
    }

    fn find(
        &self,
        broker: &Broker,
        topic: &TopicProduceData,
        index: i32,
        records: &[u8],
    ) -> Result<Arc<Partition>, ErrorCode> {
        let partition = if self.version >= TOPIC_IDS_SINCE {
            self.access.check_topic_id(checks::produce::TOPIC, topic.topic_id)?;
            broker.partitions.by_id(topic.topic_id, index)?
        } else {
            self.access.check(checks::produce::TOPIC, &topic.name)?;
            broker.partitions.by_name(&topic.name, index)?
        };

        check_shape(records, self.version)?;
        if !(-1..=1).contains(&self.acks) {
            return Err(ErrorCode::InvalidRequiredAcks);
        }
        if !self.is_admin && is_internal(&partition.log.id().topic) {
            return Err(ErrorCode::InvalidTopicException);
        }
        if broker.partitions.tier.last_upload.has_closed(&partition) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(partition)
    }
}

/// Says who alone may write to the partition, if the batch cannot come from that writer.
fn reserved_writer(partition: &Partition, header: Option<BatchHeader>) -> Option<&'static str> {
    if partition.has_puts {
        Some(ONLY_PUTS)
    } else if partition.is_view && header.is_some_and(|it| !it.is_transactional()) {
        Some(ONLY_RUNNER)
    } else {
        None
    }
}

/// Checks the batch as Kafka does before it opens the log: exactly one complete batch, in the current format, with a
/// codec that the version supports.
fn check_shape(records: &[u8], version: i16) -> Result<(), ErrorCode> {
    let header = match BatchHeader::parse(records) {
        Ok(header) if !header.is_legacy() => header,
        Ok(_) | Err(BatchError::Short { .. }) => return Err(ErrorCode::InvalidRecord),
        // The log detects all other errors.
        Err(_) => return Ok(()),
    };
    let more = records.get(header.size_in_bytes()..).ok_or(ErrorCode::InvalidRecord)?;
    if BatchHeader::parse(more).is_ok() {
        return Err(ErrorCode::InvalidRecord);
    }
    match header.compression() {
        Ok(Compression::Zstd) if version < ZSTD_SINCE => Err(ErrorCode::UnsupportedCompressionType),
        Err(_) if version < ZSTD_SINCE => Err(ErrorCode::UnknownServerError),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use protocol::records::BatchBuilder;

    use super::*;

    fn batch(compression: Compression) -> Vec<u8> {
        let mut builder = BatchBuilder::new(0, compression);
        builder.push(0, None, Some(b"value"), &[]);
        builder.build().to_vec()
    }

    #[test]
    fn a_partition_must_have_exactly_one_complete_batch() {
        let one = batch(Compression::None);
        assert_eq!(check_shape(&one, 9), Ok(()));
        assert_eq!(check_shape(&[], 9), Err(ErrorCode::InvalidRecord));
        assert_eq!(check_shape(&one[..one.len() - 1], 9), Err(ErrorCode::InvalidRecord));
        assert_eq!(check_shape(&[&one[..], &one].concat(), 9), Err(ErrorCode::InvalidRecord));
    }

    #[test]
    fn trailing_bytes_after_a_batch_are_left_to_the_checksum() {
        assert_eq!(check_shape(&[&batch(Compression::None)[..], b"x"].concat(), 9), Ok(()));
    }

    #[test]
    fn zstd_requires_version_7() {
        let zstd = batch(Compression::Zstd);
        assert_eq!(check_shape(&zstd, 6), Err(ErrorCode::UnsupportedCompressionType));
        assert_eq!(check_shape(&zstd, 7), Ok(()));
    }
}

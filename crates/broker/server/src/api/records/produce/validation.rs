//! Rejects records without a registered schema id, in the topics that ask for it.
//!
//! This broker's copy of the registry can lag. So an unknown id makes a request catch up, but only once. Its remaining
//! batches and the later requests of its connection wait meanwhile, which keeps their order.

use std::sync::Arc;

use bytes::BytesMut;
use config::SubjectStrategy;
use protocol::ErrorCode;
use protocol::messages::produce_response::{BatchIndexAndErrorMessage, PartitionProduceResponse};
use protocol::records::{AcceptsId, SchemaCheck, SchemaFault};
use registry::subject::source_topics;
use registry::wire::SchemaId;
use storage::{AppendError, AppendInfo, AppendResult};

use super::{BatchState, Pending, refused};
use crate::Broker;
use crate::node::hold::HoldPass;
use crate::partitions::Partition;
use crate::schemas::{self, Unavailable};

/// Every client retries this error, and knows that the batch was not stored.
const UNAVAILABLE: ErrorCode = ErrorCode::NotEnoughReplicas;

/// Whether a request has caught up with the registry.
pub(super) enum CatchUp {
    Unneeded,
    Due,
    Done(Result<(), Unavailable>),
}

impl CatchUp {
    pub(super) fn is_due(&self) -> bool {
        matches!(self, CatchUp::Due)
    }

    pub(super) async fn run(broker: &Arc<Broker>) -> CatchUp {
        CatchUp::Done(schemas::catch_up(&broker.schemas).await.map(drop))
    }

    /// Returns the next state of a batch with faults.
    pub(super) fn judge(&mut self, batch: Pending, index: i32, faults: &[SchemaFault]) -> BatchState {
        let response = match self {
            _ if faults.iter().all(|fault| fault.id.is_empty()) => invalid(&batch.partition, index, faults),
            CatchUp::Done(Ok(())) => invalid(&batch.partition, index, faults),
            CatchUp::Done(Err(reason)) => {
                let message = format!("The broker cannot check the schema id of a record. {reason}");
                PartitionProduceResponse { error_message: Some(message), ..refused(index, UNAVAILABLE) }
            }
            CatchUp::Unneeded | CatchUp::Due => {
                *self = CatchUp::Due;
                return BatchState::Waiting(batch);
            }
        };
        batch.partition.meter.produced();
        let error = response.error_code.into();
        batch.partition.meter.produce_failed(error, batch.records.len());
        batch.note_failure(error);
        BatchState::Refused(response)
    }
}

/// Appends a batch. With [`AppendError::UnknownSchema`], it also returns the faults.
pub(super) fn append(
    broker: &Broker,
    pass: HoldPass,
    partition: &Partition,
    records: BytesMut,
    info: AppendInfo,
) -> (Result<AppendResult, AppendError>, Vec<SchemaFault>) {
    let Partition { log, key_validation, value_validation, .. } = partition;
    if key_validation.or(*value_validation).is_none() {
        return (partition.append(pass, records, info, None), Vec::new());
    }

    let state = &broker.schemas.snapshot().state;
    let topic = &*log.id().topic;
    let rule = |strategy: Option<SubjectStrategy>, field| {
        let strategy = strategy?;
        // A name with a dot need not be that of a copy, so a topic with its own subject accepts no other.
        let may_be_copy = topic.contains('.') && !state.has_subject(&format!("{topic}-{field}"));
        let counts = move |subject: &str| {
            let belongs_to = |name: &str| belongs(subject, strategy, name, field);
            belongs_to(topic) || (may_be_copy && source_topics(topic).any(belongs_to))
        };
        Some(move |id: &[u8]| SchemaId::split(id).is_some_and(|(id, _)| state.subjects_of(id).any(counts)))
    };

    let key = rule(*key_validation, "key");
    let value = rule(*value_validation, "value");
    let mut check = SchemaCheck::new(key.as_ref().map(|it| it as AcceptsId), value.as_ref().map(|it| it as AcceptsId));
    (partition.append(pass, records, info, Some(&mut check)), check.faults)
}

/// The broker parses no schema, so it does not know the name of a record's type.
fn belongs(subject: &str, strategy: SubjectStrategy, topic: &str, field: &str) -> bool {
    let suffix = subject.strip_prefix(topic).and_then(|rest| rest.strip_prefix('-'));
    match strategy {
        SubjectStrategy::Topic => suffix == Some(field),
        SubjectStrategy::TopicRecord => suffix.is_some(),
        SubjectStrategy::Record => true,
    }
}

/// Only the first record gets the remedy. Otherwise a small request could cause a very large response.
fn invalid(partition: &Partition, index: i32, faults: &[SchemaFault]) -> PartitionProduceResponse {
    let error_message = faults.first().map(|first| explanation(partition, first));
    let record_errors = faults.iter().enumerate().map(|(place, fault)| BatchIndexAndErrorMessage {
        batch_index: fault.batch_index,
        batch_index_error_message: if place == 0 { error_message.clone() } else { Some(finding(fault)) },
    });
    PartitionProduceResponse {
        log_start_offset: partition.log_start_offset(),
        record_errors: record_errors.collect(),
        error_message,
        ..refused(index, ErrorCode::InvalidRecord)
    }
}

fn field(fault: &SchemaFault) -> &'static str {
    if fault.is_key { "key" } else { "value" }
}

fn finding(fault: &SchemaFault) -> String {
    let what = match SchemaId::split(&fault.id) {
        Some((id, _)) => format!("the schema id {id}, which is not registered for this topic"),
        None => "no schema id".to_owned(),
    };
    format!("The {} of record {} in the batch has {what}", field(fault), fault.batch_index)
}

fn explanation(partition: &Partition, fault: &SchemaFault) -> String {
    let topic = &partition.log.id().topic;
    let field = field(fault);
    let subject = match if fault.is_key { partition.key_validation } else { partition.value_validation } {
        Some(SubjectStrategy::Record) => "a subject".to_owned(),
        Some(SubjectStrategy::TopicRecord) => format!("a subject that starts with {topic}-"),
        _ => format!("the subject {topic}-{field}"),
    };
    format!(
        "{}. Use a serializer that registers its schema in {subject} of this cluster's registry. To accept any {field}, run \
         `yeoul topics alter {topic} --bootstrap-server BROKER --config yeoul.{field}.schema.validation=false`",
        finding(fault)
    )
}

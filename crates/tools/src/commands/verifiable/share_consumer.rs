//! `yeoul verifiable-share-consumer`: prints the records and acknowledgements of a share consumer as JSON. Replaces
//! `kafka-verifiable-share-consumer`.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use client::{
    AcknowledgeOutcome, AcknowledgeType, ClientError, Cluster, ConfigResource, ConfigResourceType, ConsumerRecord,
    ShareConsumer,
};
use serde::{Serialize, Serializer};
use serde_json::json;
use tokio::time::timeout;

use super::acknowledge_pattern::TYPES;
use super::consumer::print_record;
pub use super::share_arguments::VerifiableShareConsumerArgs;
use super::share_arguments::{AcknowledgementMode, Plan};
use super::{NoFields, print_event};
use crate::connection::{block_on, connect_in_background};
use crate::java::exceptions::sentence;
use crate::java::order::{DEFAULT_CAPACITY, name_hash, sort_as_java_map};
use crate::terminal::failure::Failure;
use crate::terminal::interrupt::{Interrupt, exit_on_second_signal};

/// The time limit for the last acknowledgements and for leaving the group, as in Kafka's consumer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The most offsets in an event. A gap in a compacted topic can be arbitrarily long.
const OFFSETS_MAX: usize = 1 << 20;

#[derive(Serialize)]
struct Offsets<'a> {
    topic: &'a str,
    partition: i32,
    count: usize,
    offsets: Vec<i64>,
}

#[derive(Serialize)]
struct Consumed<'a> {
    count: usize,
    partitions: Vec<Offsets<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Acknowledged<'a> {
    count: usize,
    partitions: [Offsets<'a>; 1],
    success: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ack_type_counts: Option<TypeCounts>,
}

/// The number of acknowledgements of each type, in the order of Kafka's tool.
struct TypeCounts(Vec<(&'static str, usize)>);

impl TypeCounts {
    fn of(outcome: &AcknowledgeOutcome) -> TypeCounts {
        let count =
            |kind| outcome.ranges.iter().filter(|it| it.kind == Some(kind)).flat_map(|it| it.offsets.clone()).count();
        let mut counts: Vec<_> =
            TYPES.iter().map(|(name, kind)| (*name, count(*kind))).filter(|(_, count)| *count > 0).collect();
        sort_as_java_map(&mut counts, DEFAULT_CAPACITY, |(name, _)| name_hash(name));
        TypeCounts(counts)
    }
}

impl Serialize for TypeCounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().copied())
    }
}

/// Consumes until the maximum number of acknowledgements or a stop signal.
pub fn run(args: VerifiableShareConsumerArgs) -> Result<(), Failure> {
    block_on(consume(args.plan()?))
}

async fn consume(plan: Plan) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    exit_on_second_signal(CLOSE_TIMEOUT)?;
    let cluster = connect_in_background(&plan.servers, plan.client.clone()).await?;
    print_event("startup_complete", NoFields {})?;

    let mut reader = Reader { plan, acknowledged: 0 };
    let mut consumer = None;
    let end = tokio::select! {
        end = reader.read(cluster, &mut consumer) => end,
        code = interrupt.exit_code() => Err(Failure::Interrupted(code)),
    };

    // Kafka's tool also prints this event after a regular end, but later.
    let was_interrupted = end.is_err();
    if was_interrupted {
        print_event("shutdown_requested", NoFields {})?;
    }
    if let Some(consumer) = consumer {
        reader.close(consumer).await?;
    }
    print_event("shutdown_complete", NoFields {})?;
    if !was_interrupted {
        print_event("shutdown_requested", NoFields {})?;
    }
    end
}

struct Reader {
    plan: Plan,
    /// The number of offsets with a successful acknowledgement.
    acknowledged: u64,
}

impl Reader {
    /// Configures the group, joins it and reads. The consumer stays in `joined`, so that the caller can close it after
    /// a signal.
    async fn read(&mut self, mut cluster: Cluster, joined: &mut Option<ShareConsumer>) -> Result<(), Failure> {
        if let Some(strategy) = &self.plan.reset_strategy {
            if let Err(error) = set_reset_strategy(&mut cluster, &self.plan.share.group_id, strategy).await {
                return give_up(error);
            }
            print_event("offset_reset_strategy_set", json!({"offsetResetStrategy": strategy}))?;
        }

        let Plan { consumer, share, topic, .. } = &self.plan;
        let consumer = joined.insert(ShareConsumer::subscribe(cluster, consumer.clone(), share, vec![topic.clone()]));
        while self.needs_more() {
            let read = consumer.poll().await;
            self.print_outcomes(consumer.take_outcomes())?;
            match read {
                Ok(records) if records.is_empty() => {}
                Ok(records) => self.process(consumer, &records).await?,
                Err(error) => return give_up(error),
            }
        }
        Ok(())
    }

    fn needs_more(&self) -> bool {
        self.plan.max_messages.is_none_or(|max| self.acknowledged < max)
    }

    async fn process(&mut self, consumer: &mut ShareConsumer, records: &[ConsumerRecord]) -> io::Result<()> {
        if self.plan.verbose {
            for record in records {
                print_record(record)?;
            }
        }
        print_event("records_consumed", Consumed { count: records.len(), partitions: by_partition(records) })?;

        // In this mode only a further poll accepts the records, as in Kafka's tool.
        if self.plan.mode == AcknowledgementMode::Auto && !self.needs_more() {
            return Ok(());
        }
        for record in records {
            let kind = self.plan.pattern.as_mut().map(|pattern| pattern.next(record.partition, record.offset));
            consumer.acknowledge(record, kind.unwrap_or(AcknowledgeType::Accept));
        }

        match self.plan.mode {
            AcknowledgementMode::Auto => {}
            AcknowledgementMode::Async => consumer.start_commit(),
            AcknowledgementMode::Sync => consumer.commit().await,
        }
        self.print_outcomes(consumer.take_outcomes())
    }

    fn print_outcomes(&mut self, outcomes: Vec<AcknowledgeOutcome>) -> io::Result<()> {
        for outcome in outcomes {
            let event = acknowledged(&outcome, self.plan.pattern.is_some());
            if event.success {
                self.acknowledged += event.count as u64;
            }
            print_event("offsets_acknowledged", event)?;
        }
        Ok(())
    }

    async fn close(&mut self, consumer: ShareConsumer) -> io::Result<()> {
        let Ok((outcomes, left)) = timeout(CLOSE_TIMEOUT, consumer.close()).await else {
            tracing::warn!("the consumer could not leave its group in time");
            return Ok(());
        };
        if let Err(error) = left {
            tracing::warn!("the consumer could not leave its group: {error}");
        }
        self.print_outcomes(outcomes)
    }
}

async fn set_reset_strategy(cluster: &mut Cluster, group: &str, strategy: &str) -> Result<(), ClientError> {
    let resource = ConfigResource { kind: ConfigResourceType::Group, name: group.to_owned() };
    cluster.alter_configs(&resource, &[("share.auto.offset.reset".to_owned(), Some(strategy.to_owned()))]).await
}

/// Logs an error and returns success, like Kafka's tool. Only a wrong address or a rejected login is a failure.
fn give_up(error: ClientError) -> Result<(), Failure> {
    if error.is_no_cluster() {
        return Err(error.into());
    }
    tracing::error!("Error during processing, terminating share consumer process: {error}");
    Ok(())
}

fn by_partition(records: &[ConsumerRecord]) -> Vec<Offsets<'_>> {
    let mut partitions = BTreeMap::<(&str, i32), Vec<i64>>::new();
    for record in records.iter() {
        partitions.entry((&record.topic, record.partition)).or_default().push(record.offset);
    }
    let summary =
        |((topic, partition), offsets): (_, Vec<i64>)| Offsets { topic, partition, count: offsets.len(), offsets };
    partitions.into_iter().map(summary).collect()
}

fn acknowledged(outcome: &AcknowledgeOutcome, counts_types: bool) -> Acknowledged<'_> {
    let offsets: Vec<i64> = outcome.ranges.iter().flat_map(|range| range.offsets.clone()).take(OFFSETS_MAX).collect();
    let count = offsets.len();
    let success = outcome.result.is_ok();
    Acknowledged {
        count,
        partitions: [Offsets { topic: &outcome.topic, partition: outcome.partition, count, offsets }],
        success,
        error: outcome.result.as_ref().err().map(sentence),
        ack_type_counts: (counts_types && success).then(|| TypeCounts::of(outcome)),
    }
}

#[cfg(test)]
mod tests {
    use client::AcknowledgedRange;
    use protocol::{ApiError, ErrorCode};

    use super::*;

    #[test]
    fn only_a_successful_acknowledgement_has_counts_by_type_and_they_omit_gaps() {
        let range = |offsets, kind| AcknowledgedRange { offsets, kind };
        let line = |result| {
            let ranges = vec![range(0..=1, Some(AcknowledgeType::Accept)), range(2..=2, None)];
            let outcome = AcknowledgeOutcome { topic: "t".into(), partition: 4, ranges, result };
            serde_json::to_string(&acknowledged(&outcome, true)).unwrap()
        };
        let begin = r#"{"count":3,"partitions":[{"topic":"t","partition":4,"count":3,"offsets":[0,1,2]}]"#;
        assert_eq!(line(Ok(())), format!(r#"{begin},"success":true,"ackTypeCounts":{{"ACCEPT":2}}}}"#));
        let late = ClientError::Refused(ApiError::new(ErrorCode::InvalidRecordState, "late"));
        assert_eq!(line(Err(late)), format!(r#"{begin},"success":false,"error":"late"}}"#));
    }
}

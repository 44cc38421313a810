//! `yeoul verifiable-consumer`: prints the assignments, records and commits of a consumer as JSON. Replaces
//! `kafka-verifiable-consumer`.

use std::collections::BTreeMap;

use client::{AssignmentChange, Consumer, ConsumerRecord, Topics};
use protocol::TopicPartition;
use serde::Serialize;
use tokio::time::timeout;

use super::consumer_arguments::Plan;
pub use super::consumer_arguments::VerifiableConsumerArgs;
use super::{NoFields, print_event};
use crate::connection::{block_on, connect_in_background};
use crate::java;
use crate::terminal::failure::Failure;
use crate::terminal::interrupt::{Interrupt, exit_on_second_signal};

#[derive(Serialize)]
struct PartitionName<'a> {
    topic: &'a str,
    partition: i32,
}

#[derive(Serialize)]
struct Partitions<'a> {
    partitions: Vec<PartitionName<'a>>,
}

#[derive(Serialize)]
struct Consumed<'a> {
    count: usize,
    partitions: Vec<Run<'a>>,
}

/// The records of one partition in a response.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Run<'a> {
    topic: &'a str,
    partition: i32,
    count: usize,
    min_offset: i64,
    max_offset: i64,
}

#[derive(Serialize)]
struct RecordData<'a> {
    key: Option<String>,
    value: Option<String>,
    topic: &'a str,
    partition: i32,
    offset: i64,
}

#[derive(Serialize)]
struct Offset<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
}

impl<'a> Offset<'a> {
    /// Returns the next offset of the group after these records.
    fn after(run: Run<'a>) -> Offset<'a> {
        Offset { topic: run.topic, partition: run.partition, offset: run.max_offset + 1 }
    }
}

#[derive(Serialize)]
struct Committed<'a> {
    offsets: Vec<Offset<'a>>,
    success: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Consumes until the maximum number of records or a stop signal.
pub fn run(args: VerifiableConsumerArgs) -> Result<(), Failure> {
    block_on(consume(args.plan()?))
}

async fn consume(plan: Plan) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    exit_on_second_signal(plan.close_timeout)?;
    let cluster = connect_in_background(&plan.servers, plan.client.clone()).await?;
    let topics = Topics::Named(vec![plan.topic.clone()]);
    let consumer = Consumer::subscribe(cluster, plan.consumer.clone(), plan.group.clone(), topics);
    print_event("startup_complete", NoFields {})?;

    let close_timeout = plan.close_timeout;
    let mut reader = Reader { consumer, plan, consumed: 0 };
    let end = tokio::select! {
        end = reader.read() => end,
        code = interrupt.exit_code() => Err(Failure::Interrupted(code)),
    };

    // Kafka's tool also prints this event after a regular end, but later.
    let was_interrupted = end.is_err();
    if was_interrupted {
        print_event("shutdown_requested", NoFields {})?;
    }

    let assigned = reader.consumer.assignment();
    if !assigned.is_empty() {
        print_event("partitions_revoked", names(&assigned))?;
    }
    if let Ok(Err(error)) = timeout(close_timeout, reader.consumer.close()).await {
        tracing::warn!("the consumer could not leave its group: {error}");
    }

    print_event("shutdown_complete", NoFields {})?;
    if !was_interrupted {
        print_event("shutdown_requested", NoFields {})?;
    }
    end
}

struct Reader {
    consumer: Consumer,
    plan: Plan,
    consumed: u64,
}

impl Reader {
    async fn read(&mut self) -> Result<(), Failure> {
        while self.plan.max_messages.is_none_or(|max| self.consumed < max) {
            let read = self.consumer.poll().await;
            self.print_assignment()?;
            let mut records = match read {
                Ok(records) => records,
                Err(error) if error.is_no_cluster() => return Err(error.into()),
                // Like Kafka's tool, return success.
                Err(error) => {
                    tracing::error!("Error during processing, terminating consumer process: {error}");
                    return Ok(());
                }
            };

            self.drop_excess(&mut records);
            if !records.is_empty() {
                self.consumed += records.len() as u64;
                self.print_records(&records)?;
                self.commit(&records).await?;
            }
        }
        Ok(())
    }

    /// Prints revoked and assigned partitions.
    fn print_assignment(&mut self) -> Result<(), Failure> {
        for change in self.consumer.changes() {
            match change {
                AssignmentChange::Assigned(places) => print_event("partitions_assigned", names(places))?,
                AssignmentChange::Revoked(places) => print_event("partitions_revoked", names(places))?,
            }
        }
        Ok(())
    }

    /// Drops the records beyond the maximum number.
    fn drop_excess(&mut self, records: &mut Vec<ConsumerRecord>) {
        let left = self.plan.max_messages.map_or(u64::MAX, |max| max - self.consumed);
        let wanted = records.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        // Seek from the last record to the first, so that each partition ends at its first dropped record.
        for record in records.drain(wanted..).rev() {
            self.consumer.seek(&record.topic, record.partition, record.offset);
        }
    }

    fn print_records(&self, records: &[ConsumerRecord]) -> Result<(), Failure> {
        if self.plan.verbose {
            for record in records {
                print_record(record)?;
            }
        }
        let consumed = Consumed { count: records.len(), partitions: runs(records) };
        Ok(print_event("records_consumed", consumed)?)
    }

    async fn commit(&mut self, records: &[ConsumerRecord]) -> Result<(), Failure> {
        if self.plan.group.auto_commit_interval.is_some() {
            return Ok(());
        }

        let done = self.consumer.commit().await;
        let offsets = runs(records).into_iter().map(Offset::after).collect();
        let error = done.err().map(|error| error.to_string());
        Ok(print_event("offsets_committed", Committed { offsets, success: error.is_none(), error })?)
    }
}

/// Prints the event with the key and the value of a record.
pub(super) fn print_record(record: &ConsumerRecord) -> std::io::Result<()> {
    let text = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map(|bytes| java::text::utf8(bytes).into_owned());
    let topic = &*record.topic;
    let partition = record.partition;
    let offset = record.offset;
    print_event(
        "record_data",
        RecordData { key: text(&record.key), value: text(&record.value), topic, partition, offset },
    )
}

fn names(places: &[TopicPartition]) -> Partitions<'_> {
    let names = places.iter().map(|it| PartitionName { topic: &it.topic, partition: it.partition });
    Partitions { partitions: names.collect() }
}

/// Returns a summary for each partition, sorted by topic and partition.
fn runs(records: &[ConsumerRecord]) -> Vec<Run<'_>> {
    let mut runs: BTreeMap<(&str, i32), Run<'_>> = BTreeMap::new();
    for record in records {
        let topic = &*record.topic;
        let partition = record.partition;
        let offset = record.offset;
        let empty = Run { topic, partition, count: 0, min_offset: offset, max_offset: offset };
        let run = runs.entry((topic, partition)).or_insert(empty);
        run.count += 1;
        run.min_offset = run.min_offset.min(offset);
        run.max_offset = run.max_offset.max(offset);
    }
    runs.into_values().collect()
}

#[cfg(test)]
mod tests {
    use protocol::records::TimestampType;

    use super::*;

    fn record(partition: i32, offset: i64) -> ConsumerRecord {
        ConsumerRecord {
            topic: "t".into(),
            partition,
            offset,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            delivery_count: None,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }

    #[test]
    fn records_are_summarized_by_partition() {
        let records = [record(1, 7), record(0, 3), record(1, 8)];
        let run =
            |partition, count, min_offset, max_offset| Run { topic: "t", partition, count, min_offset, max_offset };
        assert_eq!(runs(&records), [run(0, 1, 3, 3), run(1, 2, 7, 8)]);
        let line = serde_json::to_string(&run(0, 1, 3, 3)).unwrap();
        assert_eq!(line, r#"{"topic":"t","partition":0,"count":1,"minOffset":3,"maxOffset":3}"#);
    }
}

//! Finds hanging transactions: a partition has an open transaction that no coordinator will end. Consumers with
//! `read_committed` cannot read beyond it.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use client::{Cluster, DescribedProducer, TransactionFilter};
use protocol::{ErrorCode, TopicPartition};
use serde_json::json;

use super::messages::{failed, of_producers};
use super::transaction_start;
use crate::connection::now_ms;
use crate::java::order::{DEFAULT_CAPACITY, long_hash, partition_hash, sort_as_java_map};
use crate::terminal::failure::Failure;
use crate::terminal::table::{Form, Table};

pub const EXAMPLES: &str = "\
  yeoul transactions --bootstrap-server 127.0.0.1:9092 find-hanging --broker-id 1
  yeoul transactions --bootstrap-server 127.0.0.1:9092 find-hanging --topic orders --max-transaction-timeout 30";

/// The maximum number of topics or partitions in a request.
const BATCH_SIZE: usize = 500;
const MS_A_MINUTE: i64 = 60_000;

/// The arguments of `transactions find-hanging`.
#[derive(Args, Debug)]
pub struct HangingArgs {
    /// Only partitions with a replica on this broker
    #[arg(long, value_name = "ID")]
    broker_id: Option<i32>,
    /// Maximum transaction timeout in this cluster, in minutes
    #[arg(long, value_name = "MINUTES", default_value = "15", allow_negative_numbers = true)]
    max_transaction_timeout: i32,
    /// Only partitions of this topic
    #[arg(long)]
    topic: Option<String>,
    /// Only this partition of the topic
    #[arg(long, value_name = "N")]
    partition: Option<i32>,
    #[command(flatten)]
    form: Form,
}

impl HangingArgs {
    /// Rejects invalid combinations of flags with Kafka's messages.
    pub fn check(&self) -> Result<(), Failure> {
        if self.topic.is_none() && self.broker_id.is_none() {
            let words =
                "The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search";
            return Err(Failure::failed(words));
        }
        if self.topic.is_none() && self.partition.is_some() {
            return Err(Failure::failed("The --partition argument requires --topic to be provided"));
        }
        Ok(())
    }
}

/// An open transaction in a partition.
#[derive(Clone, Debug, PartialEq)]
struct OpenTransaction {
    partition: TopicPartition,
    producer: DescribedProducer,
}

/// Finds hanging transactions and returns them as a table.
pub async fn find(cluster: &mut Cluster, args: &HangingArgs) -> Result<String, Failure> {
    let partitions = partitions(cluster, args).await?;
    let mut open = Vec::new();
    for partitions in partitions.chunks(BATCH_SIZE) {
        let found = cluster.describe_producers(partitions, args.broker_id).await.map_err(|error| {
            let broker = args.broker_id.map_or("Optional.empty".to_owned(), |id| format!("Optional[{id}]"));
            let operation = format!("describe producers for {} partitions on broker {broker}", partitions.len());
            failed(
                &operation,
                &partitions.first().map_or_else(String::new, |it| of_producers(it, args.broker_id, &error)),
            )
        })?;
        let timeout_ms = i64::from(args.max_transaction_timeout) * MS_A_MINUTE;
        open.extend(overdue(found, now_ms(), timeout_ms));
    }

    let hanging = if open.is_empty() { open } else { unknown_to_coordinators(cluster, open).await? };
    Ok(table(&hanging, now_ms()).show(args.form.output))
}

/// Returns the partitions to search.
async fn partitions(cluster: &mut Cluster, args: &HangingArgs) -> Result<Vec<TopicPartition>, Failure> {
    if let (Some(topic), Some(partition)) = (&args.topic, args.partition) {
        return Ok(vec![TopicPartition::new(topic.as_str(), partition)]);
    }

    let topics = match &args.topic {
        Some(topic) => vec![topic.clone()],
        None => topics(cluster).await?,
    };

    let mut partitions = Vec::new();
    for topics in topics.chunks(BATCH_SIZE) {
        let described = cluster.describe_topics(topics).await;
        let described =
            described.map_err(|error| failed(&format!("describe {} topics", topics.len()), &error.to_string()))?;
        for topic in described {
            let is_selected = |replicas: &[i32]| args.broker_id.is_none_or(|broker| replicas.contains(&broker));
            let selected = topic.partitions.iter().filter(|it| is_selected(&it.replicas));
            partitions.extend(selected.map(|it| TopicPartition::new(topic.name.as_str(), it.partition)));
        }
    }
    Ok(partitions)
}

async fn topics(cluster: &mut Cluster) -> Result<Vec<String>, Failure> {
    let metadata = cluster.metadata(None, false).await;
    let metadata = metadata.map_err(|error| failed("list topics", &error.to_string()))?;
    Ok(metadata.topics.into_iter().filter_map(|topic| topic.name).collect())
}

/// Returns the open transactions without a new record for the maximum timeout, in the order of Kafka's tool.
fn overdue(
    found: BTreeMap<TopicPartition, Vec<DescribedProducer>>,
    now_ms: i64,
    timeout_ms: i64,
) -> Vec<OpenTransaction> {
    let mut found: Vec<(TopicPartition, Vec<DescribedProducer>)> = found.into_iter().collect();
    let count = found.len();
    sort_as_java_map(&mut found, count, |(tp, _)| partition_hash(&tp.topic, tp.partition));

    let is_overdue = |producer: &DescribedProducer| {
        transaction_start(producer).is_some() && now_ms.saturating_sub(producer.last_timestamp) > timeout_ms
    };
    let of_partition = |(partition, producers): (TopicPartition, Vec<DescribedProducer>)| {
        let overdue = producers.into_iter().filter(is_overdue);
        overdue.map(move |producer| OpenTransaction { partition: partition.clone(), producer }).collect::<Vec<_>>()
    };
    found.into_iter().flat_map(of_partition).collect()
}

/// Returns the transactions that their coordinators do not know.
async fn unknown_to_coordinators(
    cluster: &mut Cluster,
    open: Vec<OpenTransaction>,
) -> Result<Vec<OpenTransaction>, Failure> {
    let producers = open.iter().map(|it| it.producer.producer_id).collect();
    Ok(without_known(open, &known_partitions(cluster, producers).await?))
}

/// Returns the partitions that the coordinators have in the current transaction of each of these producers.
pub async fn known_partitions(
    cluster: &mut Cluster,
    producers: BTreeSet<i64>,
) -> Result<BTreeMap<i64, Vec<TopicPartition>>, Failure> {
    let filter =
        TransactionFilter { producer_ids: producers.iter().copied().collect(), ..TransactionFilter::default() };
    let listed = cluster
        .list_transactions(&filter)
        .await
        .map_err(|error| failed(&format!("list transactions for {} producers", producers.len()), &error.to_string()))?;
    let listed: Vec<_> = listed.into_values().flatten().collect();

    let mut known = BTreeMap::new();
    for transaction in &listed {
        match cluster.describe_transaction(&transaction.transactional_id).await {
            Ok(described) => {
                known.insert(transaction.producer_id, described.partitions);
            }
            Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {}
            Err(error) => {
                let operation = format!("describe {} transactions", listed.len());
                return Err(failed(&operation, &super::messages::of_describe(&transaction.transactional_id, &error)));
            }
        }
    }
    Ok(known)
}

/// Removes the transactions whose partition the coordinator knows, and sorts the rest in the order of Kafka's tool.
fn without_known(mut open: Vec<OpenTransaction>, known: &BTreeMap<i64, Vec<TopicPartition>>) -> Vec<OpenTransaction> {
    sort_as_java_map(&mut open, DEFAULT_CAPACITY, |it| long_hash(it.producer.producer_id));
    let is_known = |it: &OpenTransaction| {
        known.get(&it.producer.producer_id).is_some_and(|partitions| partitions.contains(&it.partition))
    };
    open.retain(|it| !is_known(it));
    open
}

fn table(hanging: &[OpenTransaction], now_ms: i64) -> Table {
    let mut table = Table::new(&[
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ]);
    for OpenTransaction { partition: TopicPartition { topic, partition }, producer } in hanging {
        table.add([
            json!(topic),
            json!(partition),
            json!(producer.producer_id),
            json!(producer.producer_epoch),
            json!(producer.coordinator_epoch.max(-1)),
            json!(producer.current_txn_start_offset.max(-1)),
            json!(producer.last_timestamp),
            json!((now_ms - producer.last_timestamp) / MS_A_MINUTE),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic_partition(partition: i32) -> TopicPartition {
        TopicPartition::new("orders", partition)
    }

    fn producer(producer_id: i64, current_txn_start_offset: i64, last_timestamp: i64) -> DescribedProducer {
        DescribedProducer {
            producer_id,
            current_txn_start_offset,
            last_timestamp,
            coordinator_epoch: -1,
            ..DescribedProducer::default()
        }
    }

    fn open(producer_id: i64, partition: i32) -> OpenTransaction {
        OpenTransaction { partition: topic_partition(partition), producer: producer(producer_id, 3, 0) }
    }

    #[test]
    fn only_transactions_beyond_the_maximum_timeout_are_hanging() {
        let producers = vec![producer(1, 7, 0), producer(2, -1, 0), producer(3, 8, 1)];
        let found = overdue(BTreeMap::from([(topic_partition(0), producers)]), 60_000, 59_999);
        assert_eq!(found, [OpenTransaction { partition: topic_partition(0), producer: producer(1, 7, 0) }]);
    }

    #[test]
    fn transactions_that_the_coordinator_knows_are_not_hanging() {
        let known = BTreeMap::from([(1, vec![topic_partition(0)]), (2, Vec::new())]);
        let hanging = without_known(vec![open(1, 0), open(1, 1), open(2, 0), open(5, 0)], &known);
        assert_eq!(hanging, [open(1, 1), open(2, 0), open(5, 0)]);
    }

    #[test]
    fn the_table_equals_that_of_apache_kafka() {
        let text = table(&[open(5001, 1)], 7_300_000).text();
        let line = "orders\t1        \t5001      \t0            \t-1              \t3          \t0            \t121          \t";
        assert_eq!(text.lines().nth(1), Some(line));
    }
}

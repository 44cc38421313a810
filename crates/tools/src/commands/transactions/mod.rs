//! `yeoul transactions`: describes and aborts transactions. Replaces `kafka-transactions`.

mod hanging;
mod messages;

use clap::{Args, Subcommand};
use client::{AbortSpec, ClientError, Cluster, DescribedProducer, DescribedTransaction, TransactionFilter};
use protocol::TopicPartition;
use serde_json::{Value, json};

use super::HELP;
use crate::connection::{Brokers, block_on, now_ms};
use crate::java::order::{DEFAULT_CAPACITY, partition_hash, sort_as_java_map};
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::table::{Form, Table};
use hanging::HangingArgs;
use messages::{failed, format_spec};

const LIST: &str = "\
  yeoul transactions --bootstrap-server 127.0.0.1:9092 list
  yeoul transactions --bootstrap-server 127.0.0.1:9092 list --duration-filter 60000 --transactional-id-pattern 'orders-.*'";
const DESCRIBE: &str = "\
  yeoul transactions --bootstrap-server 127.0.0.1:9092 describe --transactional-id orders-1";
const PRODUCERS: &str = "\
  yeoul transactions --bootstrap-server 127.0.0.1:9092 describe-producers --topic orders --partition 0";
const ABORT: &str = "\
  yeoul transactions --bootstrap-server 127.0.0.1:9092 abort --topic orders --partition 0 --start-offset 4711
  yeoul transactions --bootstrap-server 127.0.0.1:9092 abort --topic orders --partition 0 --producer-id 5001 \\
      --producer-epoch 3 --coordinator-epoch 0";
const TERMINATE: &str = "\
  yeoul transactions --bootstrap-server 127.0.0.1:9092 forceTerminateTransaction --transactionalId orders-1";

/// The arguments of `transactions`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = LIST)]
pub struct TransactionsArgs {
    #[command(flatten)]
    brokers: Brokers,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List transactional IDs
    #[command(help_template = HELP, before_help = LIST)]
    List(ListArgs),
    /// Describe the transaction of a transactional ID
    #[command(help_template = HELP, before_help = DESCRIBE)]
    Describe(DescribeArgs),
    /// Describe the active producers of a partition
    #[command(help_template = HELP, before_help = PRODUCERS)]
    DescribeProducers(ProducersArgs),
    /// Abort a hanging transaction in a partition. An ongoing transaction would lose its records there
    #[command(help_template = HELP, before_help = ABORT)]
    Abort(AbortArgs),
    /// Find hanging transactions, which block consumers
    #[command(help_template = HELP, before_help = hanging::EXAMPLES)]
    FindHanging(HangingArgs),
    /// Abort the transaction of a transactional ID and fence its producer
    #[command(name = "forceTerminateTransaction", help_template = HELP, before_help = TERMINATE)]
    ForceTerminate(TerminateArgs),
}

#[derive(Args, Debug)]
struct ListArgs {
    /// Only transactions that began longer ago than this; all if negative
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    duration_filter: Option<i64>,
    /// Only transactional IDs that match this regular expression, which the broker evaluates
    #[arg(long, value_name = "REGEX")]
    transactional_id_pattern: Option<String>,
    #[command(flatten)]
    form: Form,
}

#[derive(Args, Debug)]
struct DescribeArgs {
    /// Transactional ID
    #[arg(long, value_name = "ID")]
    transactional_id: String,
    #[command(flatten)]
    form: Form,
}

#[derive(Args, Debug)]
struct ProducersArgs {
    /// Topic name
    #[arg(long)]
    topic: String,
    /// Partition of the topic
    #[arg(long, value_name = "N")]
    partition: i32,
    /// Request the producers from this broker instead of the leader
    #[arg(long, value_name = "ID")]
    broker_id: Option<i32>,
    #[command(flatten)]
    form: Form,
}

#[derive(Args, Debug)]
struct AbortArgs {
    /// Topic name
    #[arg(long)]
    topic: String,
    /// Partition of the topic
    #[arg(long, value_name = "N")]
    partition: i32,
    /// First offset of the transaction; sufficient for brokers since Kafka 3.0
    #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
    start_offset: Option<i64>,
    /// Producer ID, instead of --start-offset
    #[arg(long, value_name = "ID", allow_negative_numbers = true)]
    producer_id: Option<i64>,
    /// Producer epoch
    #[arg(long, value_name = "EPOCH", allow_negative_numbers = true)]
    producer_epoch: Option<i16>,
    /// Latest coordinator epoch that the partition has recorded; -1 if none
    #[arg(long, value_name = "EPOCH", allow_negative_numbers = true)]
    coordinator_epoch: Option<i32>,
}

#[derive(Args, Debug)]
struct TerminateArgs {
    /// Transactional ID
    #[arg(long = "transactionalId", value_name = "ID")]
    transactional_id: String,
}

/// Runs the command.
pub fn run(args: &TransactionsArgs) -> Result<(), Failure> {
    if args.brokers.bootstrap_server.is_empty() {
        return Err(Failure::Usage("argument --bootstrap-server is required".to_owned()));
    }
    if let Action::FindHanging(args) = &args.action {
        args.check()?;
    }

    block_on(async {
        let mut cluster = args.brokers.connect().await?;
        let text = match &args.action {
            Action::List(args) => list(&mut cluster, args).await?,
            Action::Describe(args) => describe(&mut cluster, args).await?,
            Action::DescribeProducers(args) => describe_producers(&mut cluster, args).await?,
            Action::FindHanging(args) => hanging::find(&mut cluster, args).await?,
            Action::Abort(args) => abort(&mut cluster, args).await?,
            Action::ForceTerminate(args) => terminate(&mut cluster, args).await?,
        };
        Ok(stdout().write_text(text)?)
    })
}

async fn list(cluster: &mut Cluster, args: &ListArgs) -> Result<String, Failure> {
    let filter = TransactionFilter {
        longer_than_ms: args.duration_filter.filter(|millis| *millis >= 0),
        id_pattern: args.transactional_id_pattern.clone(),
        ..TransactionFilter::default()
    };
    let listed = cluster.list_transactions(&filter).await;
    let listed = listed.map_err(|error| failed("list transactions", &error.to_string()))?;
    let mut listed: Vec<_> = listed.into_iter().collect();
    sort_as_java_map(&mut listed, DEFAULT_CAPACITY, |(broker, _)| *broker as u32);

    let mut table = Table::new(&["TransactionalId", "Coordinator", "ProducerId", "TransactionState"]);
    for (broker, transaction) in listed.iter().flat_map(|(broker, all)| all.iter().map(move |it| (broker, it))) {
        table.add([
            json!(transaction.transactional_id),
            json!(broker),
            json!(transaction.producer_id),
            json!(messages::state(&transaction.transaction_state)),
        ]);
    }
    Ok(table.show(args.form.output))
}

async fn describe(cluster: &mut Cluster, args: &DescribeArgs) -> Result<String, Failure> {
    let id = &args.transactional_id;
    let described = cluster.describe_transaction(id).await.map_err(|error| {
        failed(&format!("describe transaction state of transactional-id `{id}`"), &messages::of_describe(id, &error))
    })?;
    Ok(described_table(id, described, now_ms()).show(args.form.output))
}

fn described_table(id: &str, mut described: DescribedTransaction, now_ms: i64) -> Table {
    let mut table = Table::new(&[
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ]);

    let hash = |it: &TopicPartition| partition_hash(&it.topic, it.partition);
    sort_as_java_map(&mut described.partitions, DEFAULT_CAPACITY, hash);
    let partitions = described.partitions.iter().map(|it| json!(it.to_string()));
    table.add([
        json!(described.coordinator.node_id),
        json!(id),
        json!(described.producer_id),
        json!(described.producer_epoch),
        json!(messages::state(&described.state)),
        json!(described.timeout_ms),
        json!(described.start_ms),
        json!(described.start_ms.map(|start| now_ms - start)),
        Value::Array(partitions.collect()),
    ]);
    table
}

async fn describe_producers(cluster: &mut Cluster, args: &ProducersArgs) -> Result<String, Failure> {
    let partition = TopicPartition::new(args.topic.as_str(), args.partition);
    let found = cluster.describe_producers(std::slice::from_ref(&partition), args.broker_id).await;
    let found = found.map_err(|error| {
        let node = args.broker_id.map_or("leader".to_owned(), |broker| format!("broker {broker}"));
        let operation = format!("describe producers for partition {partition} on {node}");
        failed(&operation, &messages::of_producers(&partition, args.broker_id, &error))
    })?;
    let producers = found.get(&partition).map(Vec::as_slice).unwrap_or_default();
    Ok(producers_table(producers).show(args.form.output))
}

fn producers_table(producers: &[DescribedProducer]) -> Table {
    let mut table = Table::new(&[
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ]);
    for producer in producers {
        table.add([
            json!(producer.producer_id),
            json!(producer.producer_epoch),
            json!(producer.coordinator_epoch.max(-1)),
            json!(producer.last_sequence),
            json!(producer.last_timestamp),
            json!(transaction_start(producer)),
        ]);
    }
    table
}

/// Returns the first offset of the producer's open transaction in a partition.
fn transaction_start(producer: &DescribedProducer) -> Option<i64> {
    Some(producer.current_txn_start_offset).filter(|offset| *offset >= 0)
}

async fn abort(cluster: &mut Cluster, args: &AbortArgs) -> Result<String, Failure> {
    let spec = match args.start_offset {
        Some(offset) => find(cluster, args, offset).await?,
        None => args.spec()?,
    };

    // The producer of a live transaction would not notice this abort, and would commit its other partitions.
    let known = hanging::known_partitions(cluster, [spec.producer_id].into()).await?;
    if known.get(&spec.producer_id).is_some_and(|partitions| partitions.contains(&spec.partition)) {
        return Err(Failure::Failed(format!(
            "The transaction of producer {} does not hang: its coordinator knows it. An abort in one partition would let \
             it commit without these records. To end the whole transaction, find its id with `yeoul transactions list`, \
             and run `yeoul transactions forceTerminateTransaction --transactionalId ID`.",
            spec.producer_id
        )));
    }

    let aborted = cluster.abort_transaction(&spec).await;
    aborted.map_err(|error| {
        failed(&format!("abort transaction {}", format_spec(&spec)), &messages::of_abort(&spec, &error))
    })?;
    Ok(String::new())
}

/// Returns the transaction that starts at this offset.
async fn find(cluster: &mut Cluster, args: &AbortArgs, offset: i64) -> Result<AbortSpec, Failure> {
    let partition = TopicPartition::new(args.topic.as_str(), args.partition);
    let name = partition.to_string();
    let found = cluster.describe_producers(std::slice::from_ref(&partition), None).await.map_err(|error| {
        let operation = format!("validate producer state for partition {name}");
        failed(&operation, &messages::of_producers(&partition, None, &error))
    })?;

    let mut producers = found.into_values().flatten();
    match producers.find(|producer| transaction_start(producer) == Some(offset)) {
        Some(producer) => Ok(AbortSpec {
            partition,
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch as i16,
            // The epoch is -1 until a coordinator has ended a transaction of this producer.
            coordinator_epoch: producer.coordinator_epoch.max(0),
        }),
        None => Err(Failure::Failed(format!(
            "Could not find any open transactions starting at offset {offset} on partition {name}"
        ))),
    }
}

impl AbortArgs {
    fn spec(&self) -> Result<AbortSpec, Failure> {
        let missing = |name: &str| Failure::Failed(format!("Missing required argument --{name}"));
        let producer_id = self.producer_id.ok_or_else(|| {
            Failure::failed(
                "The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or \
                 above) or with --producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)",
            )
        })?;
        let producer_epoch = self.producer_epoch.ok_or_else(|| missing("producer-epoch"))?;
        let coordinator_epoch = self.coordinator_epoch.ok_or_else(|| missing("coordinator-epoch"))?;
        Ok(AbortSpec {
            partition: TopicPartition::new(self.topic.as_str(), self.partition),
            producer_id,
            producer_epoch,
            coordinator_epoch: coordinator_epoch.max(0),
        })
    }
}

async fn terminate(cluster: &mut Cluster, args: &TerminateArgs) -> Result<String, Failure> {
    let id = &args.transactional_id;
    let fail = |error: ClientError| {
        failed(&format!("force terminate transactionalId `{id}`"), &messages::of_fence(id, &error))
    };
    cluster.fence_producer(id).await.map_err(fail)?;
    Ok(String::new())
}

#[cfg(test)]
mod tests;

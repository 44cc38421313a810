//! `yeoul get-offsets`: shows the offsets of partitions. Replaces `kafka-get-offsets`.

mod partition_filter;

use std::io::{self, Write};

use clap::Args;
use client::{ClientError, Cluster, FoundOffset, OffsetSpec};
use protocol::TopicPartition;
use serde_json::{Value, json};

use partition_filter::PartitionFilter;

use super::HELP;
use crate::connection::{Brokers, block_on};
use crate::scripts::is_called_as_script;
use crate::terminal::failure::{Failure, say};
use crate::terminal::output::stdout;
use crate::terminal::progress::waiting;
use crate::terminal::suggested_values::SuggestedValues;
use crate::terminal::table::{Form, Output};

const EXAMPLES: &str = "\
  yeoul get-offsets --bootstrap-server 127.0.0.1:9092 --topic flights
  yeoul get-offsets --bootstrap-server 127.0.0.1:9092 --topic 'flights|airports' --partitions 0,1 --time earliest
  yeoul get-offsets --bootstrap-server 127.0.0.1:9092 --topic-partitions 'flights:0-3,airports:5' --time 1767225600000";

/// The arguments of `get-offsets`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct GetOffsetsArgs {
    #[command(flatten)]
    pub brokers: Brokers,
    /// Regular expression for the topics [default: all]
    #[arg(long, value_name = "REGEX")]
    pub topic: Option<String>,
    /// Partition numbers [default: all]
    #[arg(long, value_name = "N,N")]
    pub partitions: Option<String>,
    /// Topics with partitions: TOPIC, TOPIC:N, TOPIC:FROM-TO, TOPIC:FROM- or TOPIC:-TO; TO is exclusive
    #[arg(long, value_name = "LIST")]
    pub topic_partitions: Option<String>,
    /// Exclude internal topics
    #[arg(long)]
    pub exclude_internal_topics: bool,
    /// latest (-1), earliest (-2), max-timestamp (-3), earliest-local (-4), latest-tiered (-5), earliest-pending-upload
    /// (-6), or milliseconds since 1970 for the first record since that time
    #[arg(long, value_name = "TIME", default_value = "latest", allow_negative_numbers = true, hide_possible_values = true, value_parser = SuggestedValues(&["latest", "earliest", "max-timestamp", "earliest-local", "latest-tiered", "earliest-pending-upload"]))]
    pub time: String,
    #[command(flatten)]
    pub form: Form,
}

/// Runs the command. Errors have the prefix of Kafka's tool.
pub fn run(args: &GetOffsetsArgs) -> Result<(), Failure> {
    if args.brokers.bootstrap_server.is_empty() {
        return Err(Failure::Usage("Missing required argument \"[bootstrap-server]\"".to_owned()));
    }
    match block_on(get(args)) {
        Err(Failure::Failed(reason)) => Err(Failure::Failed(format!("Error occurred: {reason}"))),
        done => done,
    }
}

async fn get(args: &GetOffsetsArgs) -> Result<(), Failure> {
    let filter = filter(args).map_err(Failure::Failed)?;
    let spec = spec(&args.time).map_err(Failure::Failed)?;

    let mut cluster = args.brokers.connect().await?;
    let partitions = partitions(&mut cluster, &filter).await?;
    if partitions.is_empty() {
        let topics = args.topic.as_ref().or(args.topic_partitions.as_ref());
        let cause = match topics {
            Some(topics) if !is_called_as_script() => format!(": {topics}"),
            _ => String::new(),
        };
        return Err(Failure::Failed(format!("Could not match any topic-partitions with the specified filters{cause}")));
    }

    let requests: Vec<(TopicPartition, OffsetSpec)> =
        partitions.into_iter().map(|partition| (partition, spec)).collect();
    let operation = format!("requesting offsets of {} partitions", requests.len());
    let found = waiting(operation, cluster.list_offsets(requests, false)).await?;
    Ok(print_offsets(found.into_iter(), args.form.output, &mut stdout())?)
}

fn filter(args: &GetOffsetsArgs) -> Result<PartitionFilter, String> {
    let with_internal = !args.exclude_internal_topics;
    match &args.topic_partitions {
        Some(_) if args.topic.is_some() || args.partitions.is_some() => {
            Err("--topic-partitions cannot be used with --topic or --partitions".to_owned())
        }
        Some(list) => PartitionFilter::of_list(list, with_internal),
        None => PartitionFilter::of_both(args.topic.as_deref(), args.partitions.as_deref(), with_internal),
    }
}

/// Parses the value of `--time`.
fn spec(text: &str) -> Result<OffsetSpec, String> {
    Ok(match text {
        "latest" | "-1" => OffsetSpec::Latest,
        "earliest" | "-2" => OffsetSpec::Earliest,
        "max-timestamp" | "-3" => OffsetSpec::MaxTimestamp,
        "earliest-local" | "-4" => OffsetSpec::EarliestLocal,
        "latest-tiered" | "-5" => OffsetSpec::LatestTiered,
        "earliest-pending-upload" | "-6" => OffsetSpec::EarliestPendingUpload,
        text => OffsetSpec::Timestamp(text.parse().map_err(|_| {
            format!(
                "Malformed time argument {text}. Please use -1 or latest / -2 or earliest / -3 or max-timestamp / \
                 -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload, or a specified long format \
                 timestamp"
            )
        })?),
    })
}

async fn partitions(cluster: &mut Cluster, filter: &PartitionFilter) -> Result<Vec<TopicPartition>, Failure> {
    let topics = cluster.topics().await?.into_iter();
    let all = topics.flat_map(|topic| {
        let name = topic.name.unwrap_or_default();
        topic.partitions.into_iter().map(move |partition| TopicPartition::new(name.as_str(), partition.partition_index))
    });
    Ok(all.filter(|it| filter.includes(&it.topic, it.partition)).collect())
}

/// Prints the found offsets. Partitions are sorted as text, like in Kafka's tool: partition 10 before partition 2.
fn print_offsets(
    found: impl Iterator<Item = (TopicPartition, Result<FoundOffset, ClientError>)>,
    output: Output,
    out: &mut impl Write,
) -> io::Result<()> {
    let mut rows: Vec<Value> = Vec::new();
    let mut found: Vec<_> = found.collect();
    found.sort_by_cached_key(|(partition, _)| partition.to_string());

    for (TopicPartition { topic, partition }, found) in found {
        match found {
            Err(error) => {
                say(format_args!("Skip getting offsets for topic-partition {topic}-{partition} due to error: {error}"))
            }
            Ok(found) if found.offset < 0 => {}
            Ok(found) if output == Output::Json => rows.push(json!({
                "topic": topic, "partition": partition, "offset": found.offset,
                "timestamp": (found.timestamp >= 0).then_some(found.timestamp),
            })),
            Ok(found) => writeln!(out, "{topic}:{partition}:{}", found.offset)?,
        }
    }

    if output == Output::Json { writeln!(out, "{}", Value::from(rows)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_a_name_its_number_or_milliseconds() {
        for (word, number, expected) in [
            ("latest", "-1", OffsetSpec::Latest),
            ("earliest", "-2", OffsetSpec::Earliest),
            ("max-timestamp", "-3", OffsetSpec::MaxTimestamp),
            ("earliest-local", "-4", OffsetSpec::EarliestLocal),
            ("latest-tiered", "-5", OffsetSpec::LatestTiered),
            ("earliest-pending-upload", "-6", OffsetSpec::EarliestPendingUpload),
            ("1700000000000", "1700000000000", OffsetSpec::Timestamp(1_700_000_000_000)),
        ] {
            assert_eq!((spec(word), spec(number)), (Ok(expected), Ok(expected)));
        }
        assert!(spec("foo").unwrap_err().starts_with("Malformed time argument foo. "));
    }

    #[test]
    fn topic_partitions_cannot_be_combined_with_topic() {
        let args = GetOffsetsArgs {
            topic: Some("t".to_owned()),
            topic_partitions: Some("u".to_owned()),
            ..GetOffsetsArgs::default()
        };
        let words = "--topic-partitions cannot be used with --topic or --partitions".to_owned();
        assert_eq!(filter(&args).map(|_| ()), Err(words));
    }

    #[test]
    fn partitions_without_a_matching_record_are_omitted() {
        let found = |offset| Ok(FoundOffset { offset, timestamp: -1 });
        let all = [(TopicPartition::new("t", 0), found(7)), (TopicPartition::new("t", 1), found(-1))];
        let mut out = Vec::new();
        print_offsets(all.into_iter(), Output::Text, &mut out).unwrap();
        assert_eq!(out, b"t:0:7\n");
        let mut out = Vec::new();
        let all = [2, 10, 1].map(|partition| (TopicPartition::new("t", partition), found(7)));
        print_offsets(all.into_iter(), Output::Text, &mut out).unwrap();
        assert_eq!(out, b"t:1:7\nt:10:7\nt:2:7\n");
        let mut out = Vec::new();
        print_offsets([(TopicPartition::new("t", 0), found(7))].into_iter(), Output::Json, &mut out).unwrap();
        assert_eq!(out, b"[{\"offset\":7,\"partition\":0,\"timestamp\":null,\"topic\":\"t\"}]\n");
    }
}

//! `yeoul leader-election`: elects partition leaders. Replaces `kafka-leader-election`.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use client::{ByPartition, ClientError, ElectionType};
use protocol::{ErrorCode, TopicPartition};
use serde::Deserialize;
use serde_json::json;

use super::HELP;
use crate::connection::{Brokers, block_on};
use crate::input_files::EncodingFlag;
use crate::java::exceptions::class;
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::progress::waiting;
use crate::terminal::table::{Form, Output, Table};

const EXAMPLES: &str = "\
  yeoul leader-election --bootstrap-server 127.0.0.1:9092 --election-type preferred --all-topic-partitions
  yeoul leader-election --bootstrap-server 127.0.0.1:9092 --election-type preferred --topic flights --partition 0
  yeoul leader-election --bootstrap-server 127.0.0.1:9092 --election-type unclean --path-to-json-file partitions.json

  where partitions.json is {\"partitions\": [{\"topic\": \"flights\", \"partition\": 0}]}";

/// The arguments of `leader-election`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct LeaderElectionArgs {
    #[command(flatten)]
    brokers: Brokers,
    /// Properties file with client settings (deprecated name)
    #[arg(long = "admin.config", value_name = "FILE", hide = true)]
    admin_config: Option<PathBuf>,
    /// preferred elects the first replica; unclean elects any replica if there is no leader, and can lose records
    #[arg(long, value_name = "TYPE", ignore_case = true, value_parser = ["preferred", "unclean"])]
    election_type: Option<String>,
    /// Topic name
    #[arg(long)]
    topic: Option<String>,
    /// Partition of the topic
    #[arg(long, value_name = "N")]
    partition: Option<i32>,
    /// JSON file with the partitions
    #[arg(long, value_name = "FILE")]
    path_to_json_file: Option<PathBuf>,
    #[command(flatten)]
    encoding: EncodingFlag,
    /// All partitions that need an election
    #[arg(long)]
    all_topic_partitions: bool,
    #[command(flatten)]
    form: Form,
}

#[derive(Deserialize)]
struct File {
    partitions: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    topic: String,
    partition: i32,
}

/// Elects leaders and prints the result for each partition.
pub fn run(args: &LeaderElectionArgs) -> Result<(), Failure> {
    args.check()?;
    let partitions = args.partitions()?;
    let is_unclean = args.election_type.as_ref().is_some_and(|kind| kind.eq_ignore_ascii_case("unclean"));
    let kind = if is_unclean { ElectionType::Unclean } else { ElectionType::Preferred };

    let outcome = block_on(async {
        let command_config = args.brokers.command_config.clone().or_else(|| args.admin_config.clone());
        let mut cluster = Brokers { command_config, ..args.brokers.clone() }.connect().await?;
        let election = cluster.elect_leaders(kind, partitions.as_deref());
        Ok(waiting("electing leaders", election).await?)
    })?;

    let mut out = stdout();
    match args.form.output {
        Output::Text => {
            for line in lines(if is_unclean { "UNCLEAN" } else { "PREFERRED" }, &outcome) {
                writeln!(out, "{line}")?;
            }
        }
        Output::Json => out.write_text(table(&outcome).show(Output::Json))?,
    }

    match outcome.values().filter(|result| failed(result).is_some()).count() {
        0 => Ok(()),
        count => Err(Failure::Failed(format!("{count} replica(s) could not be elected"))),
    }
}

impl LeaderElectionArgs {
    /// Rejects invalid combinations of flags with Kafka's messages.
    fn check(&self) -> Result<(), Failure> {
        let fail = |words: &str| Err(Failure::failed(words));
        let missing = [
            (self.brokers.bootstrap_server.is_empty(), "bootstrap-server"),
            (self.election_type.is_none(), "election-type"),
        ];
        let missing: Vec<&str> = missing.into_iter().filter(|(is, _)| *is).map(|(_, name)| name).collect();
        if !missing.is_empty() {
            return fail(&format!("Missing required option(s): {}", missing.join(", ")));
        }

        let selections = [self.topic.is_some(), self.all_topic_partitions, self.path_to_json_file.is_some()];
        if selections.into_iter().filter(|is_given| *is_given).count() != 1 {
            return fail(
                "One and only one of the following options is required: topic, all-topic-partitions, path-to-json-file",
            );
        }
        if self.topic.is_some() && self.partition.is_none() {
            return fail("Missing required option(s): partition");
        }
        if self.topic.is_none() && self.partition.is_some() {
            return fail("Option partition is only allowed if topic is used");
        }
        Ok(())
    }

    /// Returns the selected partitions. `None` means all partitions.
    fn partitions(&self) -> Result<Option<Vec<TopicPartition>>, Failure> {
        if let (Some(topic), Some(partition)) = (&self.topic, self.partition) {
            return Ok(Some(vec![TopicPartition::new(topic.as_str(), partition)]));
        }
        let Some(file) = &self.path_to_json_file else { return Ok(None) };
        let file: File = self.encoding.parse(file, |text| serde_json::from_str(text).map_err(|it| it.to_string()))?;
        Ok(Some(file.partitions.into_iter().map(|entry| TopicPartition::new(entry.topic, entry.partition)).collect()))
    }
}

/// Returns the error of a failed election. An unnecessary election is not a failure.
fn failed(result: &Result<(), ClientError>) -> Option<&ClientError> {
    result.as_ref().err().filter(|error| error.code() != Some(ErrorCode::ElectionNotNeeded))
}

/// Returns a table with a row for each partition.
fn table(outcome: &ByPartition<()>) -> Table {
    let mut table = Table::new(&["Topic", "Partition", "Outcome", "Error"]);
    for (TopicPartition { topic, partition }, result) in outcome {
        let error = failed(result);
        let outcome = match (result, error) {
            (Ok(()), _) => "elected",
            (_, None) => "notNeeded",
            (_, Some(_)) => "failed",
        };
        let error = error.map(ToString::to_string);
        table.add([json!(topic), json!(partition), json!(outcome), json!(error)]);
    }
    table
}

fn lines(kind: &str, outcome: &ByPartition<()>) -> Vec<String> {
    let names = |is_selected: fn(&Result<(), ClientError>) -> bool| {
        let selected = outcome.iter().filter(|(_, result)| is_selected(result));
        selected.map(|(partition, _)| partition.to_string()).collect::<Vec<_>>().join(", ")
    };
    let elected = names(Result::is_ok);
    let not_needed = names(|result| result.is_err() && failed(result).is_none());

    let mut lines = Vec::new();
    if !elected.is_empty() {
        lines.push(format!("Successfully completed leader election ({kind}) for partitions {elected}"));
    }
    if !not_needed.is_empty() {
        lines.push(format!("Valid replica already elected for partitions {not_needed}"));
    }
    for (partition, result) in outcome {
        if let Some(error) = failed(result) {
            let intro = format!("Error completing leader election ({kind})");
            let class = class(error.code());
            let class = class.trim_start_matches("class ");
            lines.push(format!("{intro} for partition: {partition}: {class}: {error}"));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_has_a_result_with_kafkas_message() {
        let refused = |code| Err(ClientError::refused(code));
        let topic_partition = |partition| TopicPartition::new("t", partition);
        let outcome = ByPartition::from([
            (topic_partition(0), Ok(())),
            (topic_partition(1), refused(ErrorCode::ElectionNotNeeded)),
            (topic_partition(2), refused(ErrorCode::ElectionNotNeeded)),
            (topic_partition(3), refused(ErrorCode::PreferredLeaderNotAvailable)),
        ]);
        let json = table(&outcome).json();
        assert_eq!(json[0], json!({"topic": "t", "partition": 0, "outcome": "elected", "error": null}));
        assert_eq!((&json[1]["outcome"], &json[3]["outcome"]), (&json!("notNeeded"), &json!("failed")));
        let lines = lines("PREFERRED", &outcome);
        assert_eq!(
            lines[..2],
            [
                "Successfully completed leader election (PREFERRED) for partitions t-0",
                "Valid replica already elected for partitions t-1, t-2"
            ]
        );
        let words = "Error completing leader election (PREFERRED) for partition: t-3: \
                     org.apache.kafka.common.errors.PreferredLeaderNotAvailableException: ";
        assert!(lines[2].starts_with(words), "{}", lines[2]);
    }
}

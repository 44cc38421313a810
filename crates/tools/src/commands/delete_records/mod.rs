//! `yeoul delete-records`: deletes the records before a given offset. Replaces `kafka-delete-records`.

mod offsets;

use std::io::Write;
use std::path::PathBuf;

use admin::topics::POLICIES;
use admin::topics::delete_records::{self, Before};
use clap::Args;
use client::ByPartition;
use protocol::{ErrorCode, TopicPartition};
use serde_json::{Value, json};

use super::HELP;
use super::topics::loss;
use crate::connection::{Brokers, block_on};
use crate::input_files::EncodingFlag;
use crate::java::exceptions;
use crate::terminal::failure::{Failure, say};
use crate::terminal::output::stdout;
use crate::terminal::progress::waiting;
use crate::terminal::table::{Form, Output};

const EXAMPLES: &str = "\
  yeoul delete-records flights --partition 0 --before-offset 1000
  yeoul delete-records --bootstrap-server 127.0.0.1:9092 --topic flights --partition 0 --before-offset 1000
  yeoul delete-records --bootstrap-server 127.0.0.1:9092 --offset-json-file offsets.json

  where offsets.json is {\"partitions\": [{\"topic\": \"flights\", \"partition\": 0, \"offset\": 1000}], \"version\": 1}";

/// The arguments of `delete-records`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct DeleteRecordsArgs {
    #[command(flatten)]
    pub brokers: Brokers,
    /// JSON file with the first offset to keep in each partition; -1 deletes all records
    #[arg(long, value_name = "FILE", conflicts_with = "topic")]
    pub offset_json_file: Option<PathBuf>,
    #[command(flatten)]
    pub encoding: EncodingFlag,
    /// Topic, instead of the file. `yeoul delete-records TOPIC` shows a preview, by default for all records
    #[arg(long)]
    pub topic: Option<String>,
    /// Partition of the topic
    #[arg(long, value_name = "N", requires = "topic")]
    pub partition: Option<i32>,
    /// First offset to keep; -1 deletes all records
    #[arg(long, value_name = "N", requires = "topic", allow_negative_numbers = true)]
    pub before_offset: Option<i64>,
    /// Delete the records that `yeoul delete-records TOPIC` shows
    #[arg(long)]
    pub execute: bool,
    /// The topic was a plain word, as in `delete-records orders`
    #[arg(long, hide = true, requires = "topic")]
    pub short_form: bool,
    #[command(flatten)]
    pub form: Form,
}

/// Runs the command.
pub fn run(args: &DeleteRecordsArgs) -> Result<(), Failure> {
    if args.brokers.bootstrap_server.is_empty() {
        return Err(Failure::Usage("Missing required argument \"[bootstrap-server]\"".to_owned()));
    }
    if let (true, Some(topic)) = (args.short_form, &args.topic) {
        return block_on(delete_by_plan(args, topic));
    }
    if args.execute {
        return Err(Failure::Usage(
            "--execute belongs to `yeoul delete-records TOPIC`. This form acts at once.".to_owned(),
        ));
    }
    let before = args.offsets()?;
    block_on(delete(args, before))
}

impl DeleteRecordsArgs {
    /// Returns the first offset to keep in each partition.
    fn offsets(&self) -> Result<Vec<(TopicPartition, i64)>, Failure> {
        if let (Some(topic), Some(partition), Some(offset)) = (&self.topic, self.partition, self.before_offset) {
            return Ok(vec![(TopicPartition::new(topic.as_str(), partition), offset)]);
        }

        if self.topic.is_some() {
            return Err(Failure::Usage("--topic needs --partition and --before-offset".to_owned()));
        }

        let Some(file) = &self.offset_json_file else {
            return Err(Failure::Usage("Missing required argument \"[offset-json-file]\"".to_owned()));
        };
        self.encoding.parse(file, offsets::parse)
    }
}

/// The short form, which shows a preview unless it has `--execute`.
async fn delete_by_plan(args: &DeleteRecordsArgs, topic: &str) -> Result<(), Failure> {
    let mut cluster = args.brokers.connect().await?;
    let before = match (args.before_offset.filter(|offset| *offset != -1), args.partition) {
        (None, only) => Before::Now(only),
        (Some(offset), Some(partition)) => Before::Offsets([(partition, offset)].into()),
        (Some(offset), None) if cluster.partitions(topic, false).await?.len() == 1 => {
            Before::Offsets([(0, offset)].into())
        }
        (Some(_), None) => {
            return Err(Failure::Usage("An offset belongs to one partition. Add --partition.".to_owned()));
        }
    };

    let failed = |failure: admin::topics::Failure| {
        Failure::Failed(format!(
            "Cannot delete records of topic {topic}: {}.",
            failure.to_string().trim_end_matches('.')
        ))
    };
    let plan =
        waiting("finding the effects", delete_records::plan(&mut cluster, topic, before)).await.map_err(failed)?;
    if !args.execute {
        loss::print(args.form, &plan.loss)?;
        return Ok(args.form.end_preview()?);
    }

    plan.check_whole().map_err(failed)?;
    waiting("deleting records", delete_records::apply(&mut cluster, &plan)).await.map_err(failed)?;
    let starts = plan.offsets.iter().map(|(partition, start)| (TopicPartition::new(topic, *partition), Ok(*start)));
    Ok(args.form.output.print(format_args!("Deleted {}.", loss::amount(plan.loss.count)), &json(&starts.collect()))?)
}

async fn delete(args: &DeleteRecordsArgs, before: Vec<(TopicPartition, i64)>) -> Result<(), Failure> {
    let mut cluster = args.brokers.connect().await?;
    let mut out = stdout();
    if args.form.output == Output::Text {
        writeln!(out, "Executing records delete operation")?;
    }

    let operation = format!("deleting records of {} partitions", before.len());
    let outcome = waiting(operation, cluster.delete_records(before)).await?;

    match args.form.output {
        Output::Json => writeln!(out, "{}", json(&outcome))?,
        Output::Text => {
            writeln!(out, "Records delete operation completed:")?;
            for line in lines(&outcome).iter() {
                writeln!(out, "{line}")?;
            }
        }
    }

    let mut errors = outcome.values().filter_map(|result| result.as_ref().err());
    if errors.any(|error| error.code() == Some(ErrorCode::PolicyViolation)) {
        say(format_args!("{POLICIES}"));
    }
    Ok(())
}

fn lines(outcome: &ByPartition<i64>) -> Vec<String> {
    let line = |(partition, left): (&TopicPartition, &Result<i64, client::ClientError>)| match left {
        Ok(oldest) => format!("partition: {partition}\tlow_watermark: {oldest}"),
        Err(error) => {
            format!("partition: {partition}\terror: {}", exceptions::exception(error))
        }
    };
    outcome.iter().map(line).collect()
}

fn json(outcome: &ByPartition<i64>) -> Value {
    let row = |(tp, left): (&TopicPartition, &Result<i64, client::ClientError>)| {
        json!({
            "topic": tp.topic, "partition": tp.partition, "lowWatermark": left.as_ref().ok(),
            "error": left.as_ref().err().map(exceptions::sentence),
        })
    };
    outcome.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use client::ClientError;

    use super::*;

    #[test]
    fn each_partition_has_a_result_line() {
        let refused = ClientError::refused(ErrorCode::OffsetOutOfRange);
        let reason = exceptions::sentence(&refused);
        let exception = exceptions::exception(&refused);
        let outcome =
            ByPartition::from([(TopicPartition::new("t", 0), Ok(3)), (TopicPartition::new("t", 1), Err(refused))]);
        assert_eq!(
            lines(&outcome),
            ["partition: t-0\tlow_watermark: 3".to_owned(), format!("partition: t-1\terror: {exception}")]
        );
        assert_eq!(json(&outcome)[0]["lowWatermark"], 3);
        assert_eq!(json(&outcome)[1]["error"], reason);
    }

    #[test]
    fn a_partition_can_be_given_by_flags() {
        let args = DeleteRecordsArgs {
            topic: Some("t".to_owned()),
            partition: Some(2),
            before_offset: Some(7),
            ..DeleteRecordsArgs::default()
        };
        assert_eq!(args.offsets(), Ok(vec![(TopicPartition::new("t", 2), 7)]));
        let nothing = DeleteRecordsArgs::default().offsets();
        let words = "Missing required argument \"[offset-json-file]\"".to_owned();
        assert_eq!(nothing, Err(Failure::Usage(words)));
    }
}

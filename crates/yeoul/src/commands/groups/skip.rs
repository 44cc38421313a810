//! `--skip`: the flags and the output of [`admin::groups::skip`].

use std::cell::Cell;
use std::io::Write;
use std::time::Duration;

use admin::Count;
use admin::groups::skip::{self, Extent, Plan, Range, Refusal, Skip, name, obstacle};
use clap::Args;
use client::Cluster;
use protocol::TopicPartition;
use serde_json::json;
use text::shell_word;
use tokio::time::{Instant, sleep};
use yeoul_tools::connection::now_ms;
use yeoul_tools::consumer_groups::flags::{self, General, reject, usage};
use yeoul_tools::consumer_groups::{ConsumerGroupsArgs, new_offsets};
use yeoul_tools::terminal::failure::{Failure, say, say_text};
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::progress::{Work, waiting};
use yeoul_tools::terminal::table::{Output, Table};
use yeoul_tools::terminal::units::counted;

const HEADING: &str = "Options of --skip, besides --to-offset, --to-latest and --execute";
/// The time between two requests while the group gives up its partitions.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// With default settings, each healthy member has sent a heartbeat after this time.
const PATIENCE: Duration = Duration::from_secs(6);

/// The flags that only `--skip` has.
#[derive(Args, Debug, Default)]
pub struct SkipFlags {
    /// Save the next records of a group in another topic, and move the group behind them while it runs
    #[arg(long, help_heading = "Actions")]
    pub skip: bool,
    /// Skip this many records of a partition
    #[arg(long, value_name = "N", requires = "skip", value_parser = clap::value_parser!(u64).range(1..), help_heading = HEADING)]
    records: Option<u64>,
    /// The topic for the skipped records. It is created if it does not exist
    #[arg(long, value_name = "TOPIC", requires = "skip", help_heading = HEADING)]
    save_to: Option<String>,
    /// The number of partitions of a new topic for the skipped records (default: one for each skipped partition)
    #[arg(long, value_name = "N", requires = "skip", value_parser = clap::value_parser!(i32).range(1..), help_heading = HEADING)]
    partitions: Option<i32>,
    /// Skip although a classic group has no offset in another partition with records
    #[arg(long, requires = "skip", help_heading = HEADING)]
    force: bool,
}

impl SkipFlags {
    /// Checks the flags of a command line with `--skip`. The result lacks the partitions of `--topic`.
    fn parse(&self, args: &ConsumerGroupsArgs) -> Result<Skip, Failure> {
        let reset = &args.reset;
        reject(reset.dry_run && reset.execute, "--skip takes either --dry-run or --execute")?;
        reject(args.all_topics && !args.topic.is_empty(), "--skip takes either --topic or --all-topics")?;
        let [group] = &args.group[..] else { return usage("--skip needs a single --group") };
        let no_copy = "--skip needs --save-to TOPIC for the skipped records. --reset-offsets discards records instead";
        reject(self.save_to.is_none(), no_copy)?;

        let scenarios = reset.with(&args.distances);
        scenarios.check_single()?;
        let extent = match (self.records, reset.positions.to_offset, reset.positions.to_latest) {
            (Some(count), ..) if scenarios.is_empty() => Extent::Records(count),
            (None, Some(offset @ 0..), _) => Extent::ToOffset(offset),
            (None, _, true) => Extent::ToLatest,
            _ => return usage("--skip needs one of --records N, --to-offset N (0 or more) and --to-latest"),
        };

        let SkipFlags { partitions: save_partitions, force, .. } = *self;
        let save_to = self.save_to.clone();
        Ok(Skip { group: group.clone(), partitions: Vec::new(), extent, save_to, save_partitions, force })
    }
}

/// The command that executes a preview. For a single partition it names the offset, so that a second run skips nothing.
fn command(skip: &Skip, ranges: &[Range], general: &General) -> Option<String> {
    let [Range { partition, end, .. }] = ranges else { return None };
    let verb = diagnostics::advice::Command::on_group("groups skip", &skip.group, &[]);
    let [topic, save_to] = [&name(partition), skip.save_to.as_ref()?].map(|word| shell_word(word));
    let partitions = skip.save_partitions.map(|count| format!(" --partitions {count}")).unwrap_or_default();
    let force = if skip.force { " --force" } else { "" };
    let flags = general.broker_flags();
    Some(format!("{verb}{flags} --topic {topic} --to-offset {end} --save-to {save_to}{partitions}{force} --execute"))
}

/// Previews or executes a skip.
pub async fn run(own: &SkipFlags, args: &ConsumerGroupsArgs, out: &mut impl Write) -> Result<(), Failure> {
    let skip = own.parse(args)?;
    let topics = flags::topics(&args.topic)?;
    let save_to = own.save_to.as_deref().unwrap_or_default();
    let general = &args.general;
    let form = general.form;
    let failed = |failure| explained(failure, general);

    let mut cluster = general.connect().await?;
    let skip = &Skip { partitions: new_offsets::partitions(&mut cluster, &topics).await?, ..skip };
    let plan = skip::plan(&mut cluster, skip, now_ms()).await.map_err(failed)?;
    let Plan { group, ranges, .. } = &plan;
    if ranges.is_empty() {
        form.remark(format_args!("Group {} is already there, so there is nothing to skip.", skip.group))?;
        return Ok(out.write_text(table(skip, ranges, form.output))?);
    }

    skip::check(&mut cluster, &plan).await.map_err(failed)?;
    for warning in ranges.iter().filter_map(Range::warning) {
        say(format_args!("{warning}"));
    }
    new_offsets::warn_of_metadata(&mut cluster, &skip.group, ranges.iter().map(|it| it.partition.clone()).collect())
        .await?;
    if plan.hides_topics {
        say(format_args!(
            "{} In other topics, a member without a commit can miss records.",
            new_offsets::HIDDEN_TOPICS
        ));
    }
    if group.members.is_empty() {
        say(format_args!(
            "Warning: the group has no members. Stop each consumer that assigns its own partitions, because its next commit undoes the skip."
        ));
    }

    if !args.reset.execute {
        out.write_text(table(skip, ranges, form.output))?;
        let next = command(skip, ranges, general).map_or("add --execute.".to_owned(), |line| format!("run:\n  {line}"));
        let text = format!("\nThis is a preview. To save these records in {save_to} and skip them, {next}");
        return Ok(form.remark_text(text)?);
    }

    let total: Count = ranges.iter().map(|range| range.records).sum();
    let count = Cell::new(0);
    let applying = skip::apply(&mut cluster, &plan, |records| count.set(count.get() + records));
    let progress = || format!("saving record {} of {total}", count.get());
    let outcome = Work::new("saving records").follow(applying, progress).await.map_err(failed)?;
    if !outcome.waiting.is_empty() {
        waiting("moving the group", wait_until_moved(&mut cluster, &plan)).await.map_err(failed)?;
    }

    let skips = skip::recent_skips(&mut cluster, &skip.group).await.unwrap_or_default();
    let overlaps = ranges.iter().filter_map(|it| it.overlap(outcome.committed.get(&it.partition).copied(), &skips));
    for overlap in overlaps {
        say(format_args!("{overlap}"));
    }
    let is_settled = waiting("waiting for the rebalance", wait_until_settled(&mut cluster, &skip.group)).await;
    if !is_settled {
        let moved = ranges.iter().map(|range| range.partition.clone()).collect();
        say(format_args!("The group has its new offsets, but still rebalances. {}", obstacle(group, &moved)));
    }

    out.write_text(table(skip, &outcome.ranges, form.output))?;
    let saved = counted(count.get(), "record");
    Ok(form.remark(format_args!("\nSaved {saved} in {save_to}. Group {} continues after them.", skip.group))?)
}

fn table(skip: &Skip, ranges: &[Range], output: Output) -> String {
    let titles = ["GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "NEW-OFFSET", "RECORDS", "EXACT"];
    // The text says "up to" in place of the last column.
    let mut table = Table::new(if output == Output::Json { &titles } else { &titles[..6] });
    for Range { partition: TopicPartition { topic, partition }, committed, end, records, .. } in ranges {
        let count = if output == Output::Json { json!(records.messages) } else { json!(records.to_string()) };
        table.add([
            json!(skip.group),
            json!(topic),
            json!(partition),
            json!(committed),
            json!(end),
            count,
            json!(records.is_exact),
        ]);
    }
    table.show(output)
}

/// Adds the command that removes the cause, and what has become of the skip.
fn explained(failure: skip::Failure, general: &General) -> Failure {
    let flags = general.broker_flags();
    let alter = |topic: &str, setting: &str| {
        format!(" Run:\n  yeoul configs{flags} --alter --topic {} --add-config {setting}", shell_word(topic))
    };
    let remedy = match &failure {
        skip::Failure::Refused(Refusal::Unconfirmed(_)) => return Failure::failed(failure),
        skip::Failure::Refused(Refusal::Expired(topic)) => alter(topic, "retention.ms=-1"),
        skip::Failure::Refused(Refusal::TooLarge(topic, bytes)) => alter(topic, &format!("max.message.bytes={bytes}")),
        // The broker does not say which permission is missing, so this names all.
        skip::Failure::Refused(Refusal::Unsaved(topic, error)) if error.is_denied() => format!(
            "\nBesides Read on the source, you need Write and DescribeConfigs on this topic, and Create if it is new.\n\
             An administrator can grant them, with your user as NAME:\n  yeoul acls --add --allow-principal User:NAME \
             --operation Write --operation DescribeConfigs --operation Create --topic {}",
            shell_word(topic)
        ),
        _ => String::new(),
    };
    Failure::Failed(format!("{failure}{remedy}\nNothing was skipped."))
}

async fn wait_until_moved(cluster: &mut Cluster, plan: &Plan) -> Result<(), skip::Failure> {
    let mut explain_at = Some(Instant::now() + PATIENCE);
    loop {
        sleep(POLL_INTERVAL).await;
        let waiting = skip::move_group(cluster, plan).await?;
        if waiting.is_empty() {
            return Ok(());
        }

        if explain_at.take_if(|at| *at <= Instant::now()).is_some() {
            let group = cluster.describe_group(&plan.group.group_id).await.map_err(Refusal::Unconfirmed)?;
            say_text(format_args!(
                "The records are saved. {}\nThe coordinator completes the skip, also if you stop this command.",
                obstacle(&group, &waiting)
            ));
        }
    }
}

/// Whether the members get their partitions back in time. A cooperative librdkafka accepts the first rebalance of a
/// skip also while its application hangs, but not the second.
async fn wait_until_settled(cluster: &mut Cluster, group_id: &str) -> bool {
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        if cluster.describe_group(group_id).await.is_ok_and(|group| matches!(&*group.state, "Stable" | "Empty")) {
            return true;
        }
        sleep(POLL_INTERVAL).await;
    }
    false
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: super::super::GroupsArgs,
    }

    fn parse(line: &str) -> Result<Skip, Failure> {
        let Line { args } = Line::parse_from(format!("groups --bootstrap-server h:1 --skip {line}").split(' '));
        args.check()?;
        args.skip.parse(&args.tool)
    }

    #[test]
    fn a_skip_needs_a_group_a_save_topic_and_a_single_extent() {
        let skip = parse("--group g --save-to s --records 2").unwrap();
        assert_eq!(skip.extent, Extent::Records(2));
        for line in [
            "--save-to s --to-latest",
            "--group g --to-latest",
            "--group g --save-to s",
            "--group g --save-to s --to-earliest",
            "--group g --save-to s --to-offset -1",
            "--group g --save-to s --records 1 --to-latest",
            "--group g --save-to s --to-offset 1 --to-latest",
            "--group g --save-to s --to-latest --delete",
        ] {
            assert!(matches!(parse(line), Err(Failure::Usage(_))), "{line}");
        }
    }
}

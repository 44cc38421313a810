//! `--skip`: saves the next records of a group in another topic, and then moves the group behind them while its members
//! run.
//!
//! The coordinator learns the new offsets only after the brokers have acknowledged the whole copy.
//! Any earlier failure skips nothing.

mod copy;
mod range;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use clap::Args;
use client::{ClientError, Cluster, DescribedGroup, OffsetSpec};
use coordinator::SKIP_MEMBER_ID;
use protocol::{ErrorCode, TopicPartition};
use text::shell_word;
use tokio::time::{Instant, sleep};

use self::copy::SaveTopic;
use self::range::{Extent, Log, Range, name};
use super::flags::{self, General, reject, usage};
use super::reset::TopicChoice;
use super::{ConsumerGroupsArgs, collision, new_offsets};
use crate::terminal::failure::{Failure, say, say_text};
use crate::terminal::output::Print;
use crate::terminal::progress::{Work, waiting};
use crate::terminal::table::Table;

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

/// The options of `--skip`.
#[derive(Debug, PartialEq, Eq)]
pub struct Skip {
    group: String,
    /// Empty for all topics of the group.
    topics: Vec<TopicChoice>,
    extent: Extent,
    save_to: String,
    partitions: Option<i32>,
    force: bool,
    execute: bool,
}

/// The changes of a skip.
struct Plan {
    group: DescribedGroup,
    /// The records to save and skip. No range is empty.
    ranges: Vec<Range>,
    /// The ends of the empty partitions that the rebalance would otherwise reset.
    /// The group gets them as its first offsets.
    first_offsets: Vec<(TopicPartition, i64)>,
}

impl Skip {
    /// Checks the flags of a command line with `--skip`.
    pub fn parse(args: &ConsumerGroupsArgs) -> Result<Skip, Failure> {
        args.general.check()?;
        let own = &args.skip;
        let reset = &args.reset;

        let actions = [
            args.list,
            args.describe,
            args.delete,
            args.reset_offsets,
            args.delete_offsets,
            args.reservation.is_action(),
        ];
        reject(
            actions.contains(&true) || args.validate_regex.is_some(),
            "--skip cannot be combined with another action",
        )?;
        reject(reset.dry_run && reset.execute, "--skip takes either --dry-run or --execute")?;
        reject(args.all_topics && !args.topic.is_empty(), "--skip takes either --topic or --all-topics")?;

        let group = match &args.group[..] {
            [group] if !args.all_groups => group,
            _ => return usage("--skip needs a single --group"),
        };
        let Some(save_to) = own.save_to.clone() else {
            return usage(
                "--skip needs --save-to TOPIC for the skipped records. --reset-offsets discards records instead",
            );
        };

        let scenarios = reset.with(&args.distances);
        scenarios.check_single()?;
        let extent = match (own.records, reset.positions.to_offset, reset.positions.to_latest) {
            (Some(count), ..) if scenarios.is_empty() => Extent::Records(count),
            (None, Some(offset @ 0..), _) => Extent::ToOffset(offset),
            (None, _, true) => Extent::ToLatest,
            _ => return usage("--skip needs one of --records N, --to-offset N (0 or more) and --to-latest"),
        };

        let group = group.clone();
        let topics = flags::topics(&args.topic)?;
        Ok(Skip {
            group,
            topics,
            extent,
            save_to,
            partitions: own.partitions,
            force: own.force,
            execute: reset.execute,
        })
    }

    /// The command that executes a preview. For a single partition it names the offset, so that a second run skips
    /// nothing.
    fn command(&self, ranges: &[Range], general: &General) -> Option<String> {
        let [Range { partition, end, .. }] = ranges else { return None };
        let skip = diagnostics::advice::Command::on_group("groups skip", &self.group, &[]);
        let [topic, save_to] = [&name(partition), &self.save_to].map(|word| shell_word(word));
        let partitions = self.partitions.map(|count| format!(" --partitions {count}")).unwrap_or_default();
        let force = if self.force { " --force" } else { "" };
        Some(format!(
            "{skip}{} --topic {topic} --to-offset {end} --save-to {save_to}{partitions}{force} --execute",
            general.broker_flags()
        ))
    }
}

/// Previews or executes a skip.
pub async fn run(skip: &Skip, general: &General, out: &mut impl Write) -> Result<(), Failure> {
    let mut cluster = general.connect().await?;
    let form = general.form;
    let unchanged = |failure| match failure {
        Failure::Failed(reason) => Failure::Failed(format!("{reason}\nNothing was skipped.")),
        other => other,
    };

    let Plan { group, mut ranges, first_offsets } = plan(&mut cluster, skip).await.map_err(unchanged)?;
    if ranges.is_empty() {
        form.remark(format_args!("Group {} is already there, so there is nothing to skip.", skip.group))?;
        return Ok(out.write_text(table(skip, &ranges).show(form.output))?);
    }

    let save_topic = SaveTopic::check(&mut cluster, skip, &group, &ranges, general).await.map_err(unchanged)?;
    for warning in ranges.iter().filter_map(Range::warning) {
        say(format_args!("{warning}"));
    }
    new_offsets::warn_of_metadata(&mut cluster, &skip.group, ranges.iter().map(|it| &it.partition).collect()).await?;
    if group.members.is_empty() {
        say(format_args!(
            "Warning: the group has no members. Stop each consumer that assigns its own partitions, because its next commit undoes the skip."
        ));
    }

    if !skip.execute {
        out.write_text(table(skip, &ranges).show(form.output))?;
        let next = skip.command(&ranges, general).map_or("add --execute.".to_owned(), |line| format!("run:\n  {line}"));
        return Ok(form.remark_text(format_args!(
            "\nThis is a preview. To save these records in {} and skip them, {next}",
            skip.save_to
        ))?);
    }

    // Save first. If the group moved first, a failed copy would leave records that are neither read nor saved.
    save_topic.fill(&mut cluster, &mut ranges).await.map_err(unchanged)?;
    let committed = check_undisturbed(&mut cluster, skip, &ranges).await.map_err(unchanged)?;
    let count = ranges.iter().map(|range| range.records).sum::<u64>();
    let saved = format!("Saved {count} record{} in {}", if count == 1 { "" } else { "s" }, skip.save_to);

    let offsets: Vec<_> =
        ranges.iter().map(|range| (range.partition.clone(), range.end)).chain(first_offsets).collect();
    move_group(&mut cluster, skip, &offsets).await.map_err(|error| {
        Failure::Failed(format!(
            "{saved}, but the group may not have moved: {error}\nA second run saves the records again."
        ))
    })?;

    let skips = recent_skips(&mut cluster, &skip.group).await.unwrap_or_default();
    let overlaps = ranges.iter().filter_map(|range| range.overlap(committed.get(&range.partition).copied(), &skips));
    for overlap in overlaps {
        say(format_args!("{overlap}"));
    }
    let is_settled = waiting("waiting for the rebalance", wait_until_settled(&mut cluster, &skip.group)).await;
    if !is_settled {
        let moved = ranges.iter().map(|range| range.partition.clone()).collect();
        say(format_args!("The group has its new offsets, but still rebalances. {}", range::obstacle(&group, &moved)));
    }

    out.write_text(table(skip, &ranges).show(form.output))?;
    Ok(form.remark(format_args!("\n{saved}. Group {} continues after them.", skip.group))?)
}

fn table(skip: &Skip, ranges: &[Range]) -> Table {
    let mut table = Table::new(&["GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "NEW-OFFSET", "RECORDS"]);
    for Range { partition: TopicPartition { topic, partition: number }, committed, end, records, .. } in ranges {
        let group = skip.group.as_str();
        let topic = &**topic;
        table.add([
            group.into(),
            topic.into(),
            (*number).into(),
            (*committed).into(),
            (*end).into(),
            (*records).into(),
        ]);
    }
    table
}

/// Checks that the user may move the group, and that its coordinator can.
async fn plan(cluster: &mut Cluster, skip: &Skip) -> Result<Plan, Failure> {
    let group = cluster.describe_group(&skip.group).await?;
    let committed = new_offsets::committed(cluster, &skip.group).await?;
    let assigned = group.members.iter().flat_map(|member| &member.assigned);
    let chosen = new_offsets::partitions(cluster, &skip.topics).await?;
    let partitions = range::select(assigned.chain(committed.keys()).collect(), chosen, skip.extent)?;

    let unmoved: Vec<_> = partitions.iter().map(|partition| (partition.clone(), -1)).collect();
    let waiting = cluster.skip_offsets(&skip.group, SKIP_MEMBER_ID, &unmoved).await.map_err(refusal)?;
    if !waiting.is_empty() {
        return Err(Failure::Failed(format!("An earlier skip has not ended. {}", range::obstacle(&group, &waiting))));
    }

    let mut ranges = Vec::new();
    for (partition, log) in logs(cluster, &partitions).await? {
        ranges.extend(Range::new(partition.clone(), committed.get(&partition).copied(), log, skip.extent)?);
    }
    if let (Extent::Records(count), [range]) = (skip.extent, &mut ranges[..]) {
        if range.committed.is_none() && !group.members.is_empty() {
            return Err(Failure::Failed(format!(
                "The group has no offset in {}, so its next record is unknown. Find the offset in the member's log, and pass the next offset to --to-offset.",
                name(&range.partition)
            )));
        }
        copy::shorten(cluster, range, count).await?;
    }

    let exposed = logs(cluster, &range::exposed(&group, &committed, &ranges)).await?;
    let first_offsets = range::first_offsets(exposed, skip.force)?;
    Ok(Plan { group, ranges, first_offsets })
}

/// Returns the offsets from the start of each log to its last stable offset.
async fn logs(cluster: &mut Cluster, partitions: &BTreeSet<TopicPartition>) -> Result<Vec<Log>, Failure> {
    let wanted = |spec| partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let starts = cluster.list_offsets(wanted(OffsetSpec::Earliest), false).await?;
    let ends = cluster.list_offsets(wanted(OffsetSpec::Latest), true).await?;

    let mut logs = Vec::new();
    for ((partition, start), (_, end)) in starts.into_iter().zip(ends) {
        let unknown = |error| Failure::Failed(format!("Cannot read the offsets of {}: {error}", name(&partition)));
        let offsets = start.map_err(unknown)?.offset..end.map_err(unknown)?.offset;
        logs.push((partition, offsets));
    }
    Ok(logs)
}

async fn recent_skips(cluster: &mut Cluster, group_id: &str) -> Result<Vec<diagnostics::Skip>, ClientError> {
    Ok(collision::report_of(cluster, group_id).await?.map(|report| report.skips).unwrap_or_default())
}

/// Explains why the coordinator does not move a group.
fn refusal(error: ClientError) -> Failure {
    let reason = match error.code() {
        Some(ErrorCode::InconsistentGroupProtocol) => {
            "The members of this group are no plain consumers, as in Kafka Streams"
        }
        Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => "This broker cannot move a running group",
        _ => return Failure::Failed(format!("Cannot move the group: {error}")),
    };
    Failure::Failed(format!("{reason}. Stop the members, and use --reset-offsets."))
}

/// Returns the committed offsets. After a rewind during the copy, the group would skip records that the copy lacks.
async fn check_undisturbed(
    cluster: &mut Cluster,
    skip: &Skip,
    ranges: &[Range],
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let committed = new_offsets::committed(cluster, &skip.group).await?;
    let skips = recent_skips(cluster, &skip.group).await?;
    for range in ranges {
        let name = name(&range.partition);
        if committed.get(&range.partition).copied() < range.committed {
            return Err(Failure::Failed(format!("The group moved backward in {name} during the copy.")));
        }
        if range.skip_among(&skips).is_some_and(|other| other.to_offset > range.start) {
            return Err(Failure::Failed(format!(
                "Another skip has moved the group in {name} during the copy. Both commands have saved the records from offset {} on.",
                range.start
            )));
        }
    }
    Ok(committed)
}

/// Repeats the request until the group has moved, because a new coordinator does not know it.
async fn move_group(cluster: &mut Cluster, skip: &Skip, offsets: &[(TopicPartition, i64)]) -> Result<(), ClientError> {
    let mut work = Work::new("moving the group");
    let mut explain_at = Some(Instant::now() + PATIENCE);
    loop {
        let waiting: BTreeSet<TopicPartition> = cluster.skip_offsets(&skip.group, SKIP_MEMBER_ID, offsets).await?;
        if waiting.is_empty() {
            return Ok(());
        }

        if explain_at.take_if(|at| *at <= Instant::now()).is_some() {
            let obstacle = range::obstacle(&cluster.describe_group(&skip.group).await?, &waiting);
            say_text(format_args!(
                "The records are saved. {obstacle}\nThe coordinator completes the skip, also if you stop this command."
            ));
        }
        work.update();
        sleep(POLL_INTERVAL).await;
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
    use super::*;

    fn parse(line: &str) -> Result<Skip, Failure> {
        Skip::parse(&crate::line::flags(&format!("--bootstrap-server h:1 --skip {line}")))
    }

    #[test]
    fn a_skip_needs_a_group_a_save_topic_and_a_single_extent() {
        let skip = parse("--group g --save-to s --records 2").unwrap();
        assert_eq!((skip.extent, skip.execute), (Extent::Records(2), false));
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

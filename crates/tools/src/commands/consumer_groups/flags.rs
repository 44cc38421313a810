//! The flags that the tools for groups have in common, and Kafka's messages about invalid combinations.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use client::Cluster;

use super::reset::{FilePlan, Goal, Scenario, TopicChoice};
use super::time::{parse_datetime, parse_duration};
use crate::connection::{Brokers, connect};
use crate::input_files::EncodingFlag;
use crate::terminal::failure::Failure;
use crate::terminal::table::Form;

/// The heading of the flags that select what a command shows.
pub const VIEWS: &str = "Options of --describe and --list";
/// The heading of the flags for a reset in the help.
pub const NEW_OFFSETS: &str = "New offsets of a reset";

/// The name of a flag without hyphens, and whether the command line has the flag.
pub type Flag = (&'static str, bool);

/// The flags that apply to every action: the cluster, its time limit, and the form of the output.
#[derive(Args, Debug, Default)]
pub struct General {
    #[command(flatten)]
    brokers: Brokers,
    /// Timeout for the cluster's responses
    #[arg(long, value_name = "MS", default_value = "30000")]
    timeout: u64,
    #[command(flatten)]
    pub form: Form,
}

impl General {
    /// Rejects a command line without brokers.
    pub fn check(&self) -> Result<(), Failure> {
        reject(self.brokers.bootstrap_server.is_empty(), "Missing required argument \"[bootstrap-server]\"")
    }

    /// Returns the flags that select the cluster, for a command that the user can paste.
    pub fn broker_flags(&self) -> String {
        self.brokers.flags()
    }

    /// Connects with the time limit of `--timeout`, which overrides the client settings.
    pub async fn connect(&self) -> Result<Cluster, Failure> {
        let options = self.brokers.options_within(Duration::from_millis(self.timeout))?;
        connect(&self.brokers.bootstrap_server, options).await
    }
}

/// The flags for new offsets that all tools have.
#[derive(Args, Debug, Default)]
pub struct Positions {
    /// A specific offset
    #[arg(long, value_name = "N", allow_negative_numbers = true, help_heading = NEW_OFFSETS)]
    pub to_offset: Option<i64>,
    /// The earliest record
    #[arg(long, help_heading = NEW_OFFSETS)]
    pub to_earliest: bool,
    /// The end of the log
    #[arg(long, help_heading = NEW_OFFSETS)]
    pub to_latest: bool,
    /// The first record since this time, in UTC if no time zone is given
    #[arg(long, value_name = "YYYY-MM-DDThh:mm:ss.sss", help_heading = NEW_OFFSETS)]
    pub to_datetime: Option<String>,
    /// Offsets from a CSV file with topic,partition,offset or group,topic,partition,offset
    #[arg(long, value_name = "FILE", help_heading = NEW_OFFSETS)]
    pub from_file: Option<PathBuf>,
    #[command(flatten)]
    pub encoding: EncodingFlag,
}

/// The flags for relative offsets. The tool for share groups does not have them.
#[derive(Args, Debug, Default)]
pub struct Distances {
    /// Move forward by N records, or back if N is negative
    #[arg(long, value_name = "N", allow_negative_numbers = true, help_heading = NEW_OFFSETS)]
    pub shift_by: Option<i64>,
    /// The first record since this duration before now
    #[arg(long, value_name = "PnDTnHnMnS", allow_hyphen_values = true, help_heading = NEW_OFFSETS)]
    pub by_duration: Option<String>,
    /// With --to-datetime: move no offset forward, so that the group skips no record
    #[arg(long, requires = "to_datetime", help_heading = NEW_OFFSETS)]
    pub rewind_only: bool,
}

/// The flags of `--reset-offsets`.
#[derive(Args, Debug, Default)]
pub struct ResetFlags {
    #[command(flatten)]
    pub positions: Positions,
    /// The current offset
    #[arg(long, help_heading = NEW_OFFSETS)]
    pub to_current: bool,
    /// Show the new offsets without a change
    #[arg(long, help_heading = "Options of --reset-offsets")]
    pub dry_run: bool,
    /// Reset the offsets, or apply another preview
    #[arg(long, help_heading = "Options of --reset-offsets")]
    pub execute: bool,
    /// Print the new offsets in the format of --from-file
    #[arg(long, help_heading = "Options of --reset-offsets")]
    pub export: bool,
}

/// The options of `--reset-offsets`.
#[derive(Debug, PartialEq, Eq)]
pub struct Reset {
    pub goal: Goal,
    /// The topics to reset. `None` means all topics with offsets.
    pub topics: Option<Vec<TopicChoice>>,
    pub execute: bool,
    pub export: bool,
}

impl ResetFlags {
    /// Returns these flags for new offsets together with the relative flags.
    pub fn with<'a>(&'a self, distances: &'a Distances) -> Scenarios<'a> {
        Scenarios { positions: &self.positions, distances, to_current: self.to_current }
    }

    /// Rejects `--dry-run` together with `--execute`.
    pub fn check_not_both(&self) -> Result<(), Failure> {
        reject(self.dry_run && self.execute, "Option [reset-offsets] only accepts one of [execute] and [dry-run]")
    }

    /// Rejects `--execute` beside `--dry-run` for each action of a short form.
    pub fn check_short_form(&self, is_short_form: bool) -> Result<(), Failure> {
        check_apart(("execute", is_short_form && self.execute), &[("dry-run", self.dry_run)])
    }

    /// Rejects `--dry-run` beside `--delete` or `--delete-offsets`, where Kafka's tools ignore it and delete.
    /// `tool` is the command whose short form has a preview.
    pub fn check_deletion(&self, tool: &str, deletions: &[Flag]) -> Result<(), Failure> {
        match deletions.iter().find(|(_, is_set)| *is_set) {
            Some((action, _)) if self.dry_run => usage(format!(
                "--{action} has no --dry-run, so nothing was deleted. For a preview, use `yeoul {tool} {action} GROUP`."
            )),
            _ => Ok(()),
        }
    }

    /// Requires either `--dry-run` or `--execute`. A short form needs neither, and then previews.
    pub fn check_mode(&self, is_short_form: bool) -> Result<(), Failure> {
        self.check_not_both()?;
        reject(
            !is_short_form && !self.dry_run && !self.execute,
            "Option [reset-offsets] takes the option: [execute] or [dry-run]",
        )
    }

    /// Returns the options. `topics` is `None` for all topics. `now_ms` is the current time in milliseconds since 1970.
    pub fn parse(&self, distances: &Distances, topics: Option<&[String]>, now_ms: i64) -> Result<Reset, Failure> {
        let topics = topics.map(self::topics).transpose()?;
        let Some(goal) = self.with(distances).goal(now_ms)? else {
            return usage(
                "Option '[reset-offsets]' requires one of the following scenarios: [[to-offset], [shift-by], \
                 [to-datetime], [by-duration], [to-earliest], [to-latest], [to-current], [from-file]]",
            );
        };
        Ok(Reset { goal, topics, execute: self.execute, export: self.export })
    }
}

/// All flags that choose the new offsets.
pub struct Scenarios<'a> {
    pub positions: &'a Positions,
    pub distances: &'a Distances,
    pub to_current: bool,
}

impl Scenarios<'_> {
    fn flags(&self) -> [Flag; 8] {
        [
            ("to-offset", self.positions.to_offset.is_some()),
            ("to-datetime", self.positions.to_datetime.is_some()),
            ("by-duration", self.distances.by_duration.is_some()),
            ("to-earliest", self.positions.to_earliest),
            ("to-latest", self.positions.to_latest),
            ("to-current", self.to_current),
            ("shift-by", self.distances.shift_by.is_some()),
            ("from-file", self.positions.from_file.is_some()),
        ]
    }

    /// Returns whether the command line has none of the flags.
    pub fn is_empty(&self) -> bool {
        count(&self.flags()) == 0
    }

    /// Rejects a command line with several of the flags.
    pub fn check_single(&self) -> Result<(), Failure> {
        check_exclusive(&self.flags())
    }

    /// Returns the new offsets, if a flag chooses them. Reads the file of `--from-file`.
    pub fn goal(&self, now_ms: i64) -> Result<Option<Goal>, Failure> {
        match &self.positions.from_file {
            Some(file) => Ok(Some(Goal::File(self.positions.encoding.parse(file, FilePlan::parse)?))),
            None => Ok(self.scenario(now_ms).map_err(Failure::Failed)?.map(Goal::AllPartitions)),
        }
    }

    fn scenario(&self, now_ms: i64) -> Result<Option<Scenario>, String> {
        if let Some(text) = &self.positions.to_datetime {
            let ms = parse_datetime(text)?;
            return Ok(Some(if self.distances.rewind_only { Scenario::BackToTime(ms) } else { Scenario::ToTime(ms) }));
        }
        if let Some(text) = &self.distances.by_duration {
            return Ok(Some(Scenario::ToTime(now_ms.saturating_sub(parse_duration(text)?))));
        }

        Ok(match (self.positions.to_offset, self.distances.shift_by) {
            (Some(offset), _) => Some(Scenario::ToOffset(offset)),
            (_, Some(count)) => Some(Scenario::ShiftBy(count)),
            _ if self.positions.to_earliest => Some(Scenario::ToEarliest),
            _ if self.positions.to_latest => Some(Scenario::ToLatest),
            _ => self.to_current.then_some(Scenario::ToCurrent),
        })
    }
}

/// Parses topics with optional partitions.
pub fn topics(texts: &[String]) -> Result<Vec<TopicChoice>, Failure> {
    texts.iter().map(|text| TopicChoice::parse(text).map_err(Failure::Usage)).collect()
}

/// Returns the group of an action that accepts a single `--group`.
pub fn only_group(groups: &[String]) -> Result<&str, Failure> {
    match groups {
        [group] => Ok(group),
        _ => Err(Failure::failed("Found multiple arguments for option group, but you asked for only one")),
    }
}

/// Fails with a message about the command line.
pub fn usage<T>(text: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::Usage(text.into()))
}

/// Fails with a message about the command line if `is_invalid` is true.
pub fn reject(is_invalid: bool, text: &str) -> Result<(), Failure> {
    if is_invalid { usage(text) } else { Ok(()) }
}

/// Returns the number of flags on the command line.
pub fn count(flags: &[Flag]) -> usize {
    flags.iter().filter(|(_, is_set)| *is_set).count()
}

/// Rejects a flag together with any of the other flags.
pub fn check_apart((name, is_set): Flag, others: &[Flag]) -> Result<(), Failure> {
    if !is_set {
        return Ok(());
    }
    match others.iter().find(|(_, is_other_set)| *is_other_set) {
        Some((other, _)) => usage(format!("Option \"[{name}]\" can't be used with option \"[{other}]\"")),
        None => Ok(()),
    }
}

/// Rejects a command line with several of these flags.
pub fn check_exclusive(flags: &[Flag]) -> Result<(), Failure> {
    for (index, flag) in flags.iter().enumerate() {
        check_apart(*flag, &flags[index + 1..])?;
    }
    Ok(())
}

/// Rejects the first flag that is set, because the action does not have it.
pub fn check_available(unavailable: &[Flag]) -> Result<(), Failure> {
    match unavailable.iter().find(|(_, is_set)| *is_set) {
        Some((name, _)) => usage(format!("Option(s) [{name}] are unavailable given other options on the command line")),
        None => Ok(()),
    }
}

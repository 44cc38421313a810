//! The flags of `yeoul consumer-groups` and their valid combinations.

use clap::Args;

use super::flags::{self, Distances, General, Reset, ResetFlags, VIEWS, usage};
use super::from_group::FromGroup;
use super::listing::Listing;
use super::reset::TopicChoice;
use crate::terminal::failure::{Failure, say};
use crate::terminal::suggested_values::SuggestedValues;

const ONE_ACTION: &str = "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, \
                          --delete-offsets, --validate-regex";
const NOTHING_EXECUTED: &str = "WARN: No action will be performed as the --execute option is missing. In version 5.0, \
    this command will require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly \
    if you are scripting this command and want to keep the current default behavior without prompting.";

/// The arguments of `consumer-groups`.
#[derive(Args, Debug, Default)]
pub struct ConsumerGroupsArgs {
    #[command(flatten)]
    pub general: General,

    /// List groups
    #[arg(long, help_heading = "Actions")]
    pub list: bool,
    /// Show committed offsets and lag, members (--members) or the state (--state)
    #[arg(long, help_heading = "Actions")]
    pub describe: bool,
    /// Delete groups with all their offsets
    #[arg(long, help_heading = "Actions")]
    pub delete: bool,
    /// Reset the offsets of groups without members
    #[arg(long, help_heading = "Actions")]
    pub reset_offsets: bool,
    /// Delete the committed offsets of topics
    #[arg(long, help_heading = "Actions")]
    pub delete_offsets: bool,
    /// Check whether a consumer can subscribe with this regular expression
    #[arg(long, value_name = "REGEX", help_heading = "Actions", allow_hyphen_values = true)]
    pub validate_regex: Option<String>,

    /// Group ID
    #[arg(long, value_name = "GROUP")]
    pub group: Vec<String>,
    /// All groups
    #[arg(long)]
    pub all_groups: bool,
    /// Topic, or some of its partitions
    #[arg(long, value_name = "TOPIC[:N,N]")]
    pub topic: Vec<String>,
    /// All topics for which the group has committed offsets
    #[arg(long)]
    pub all_topics: bool,
    /// The action was a plain word, as in `groups delete billing`
    #[arg(long, hide = true)]
    pub short_form: bool,

    /// Show committed offsets and lag (default)
    #[arg(long, help_heading = VIEWS)]
    pub offsets: bool,
    /// Show the members of each group
    #[arg(long, help_heading = VIEWS)]
    pub members: bool,
    /// Show the state of each group; with --list, also select groups in these states
    #[arg(long, value_name = "STATES", num_args = 0..=1, default_missing_value = "", help_heading = VIEWS, hide_possible_values = true, value_parser = SuggestedValues(&["PreparingRebalance", "Stable", "Reconciling", "CompletingRebalance", "Dead", "Empty", "Assigning"]))]
    pub state: Option<String>,
    /// With --list, show the type of each group, or select groups of these types
    #[arg(long, value_name = "TYPES", num_args = 0..=1, default_missing_value = "", help_heading = VIEWS, hide_possible_values = true, value_parser = SuggestedValues(&["Consumer", "Classic"]))]
    pub r#type: Option<String>,
    /// Show more details
    #[arg(long, help_heading = VIEWS)]
    pub verbose: bool,
    /// Also show the lag in time: the age of the next record to consume
    #[arg(long, help_heading = VIEWS)]
    pub lag_time: bool,

    #[command(flatten)]
    pub reset: ResetFlags,
    #[command(flatten)]
    pub distances: Distances,
    #[command(flatten)]
    pub source: FromGroup,
}

/// The requested action.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    List(Listing),
    Describe(View),
    Delete,
    Reset(Reset),
    DeleteOffsets(Vec<TopicChoice>),
    ValidateRegex(String),
}

/// The details that `--describe` shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum View {
    Offsets,
    /// Offsets with the age of the next record to consume.
    LagTimes,
    Members,
    State,
}

impl ConsumerGroupsArgs {
    /// Returns the requested action. `now_ms` is the current time in milliseconds since 1970.
    pub(super) fn action(&self, now_ms: i64) -> Result<Action, Failure> {
        self.check()?;
        if self.action_count() != 1 {
            return usage(ONE_ACTION);
        }
        self.only_action(now_ms)
    }

    /// Rejects invalid combinations of flags with Kafka's messages.
    pub fn check(&self) -> Result<(), Failure> {
        if self.validate_regex.is_none() {
            self.general.check()?;
        }
        self.check_groups()?;
        self.check_views()?;
        self.check_reset()?;
        self.check_conflicts()?;
        self.reset.check_short_form(self.short_form)?;
        if !self.short_form {
            self.reset.check_deletion("groups", &[("delete", self.delete), ("delete-offsets", self.delete_offsets)])?;
        }
        Ok(())
    }

    /// Returns the number of Kafka's actions on the command line.
    pub fn action_count(&self) -> usize {
        let validates = self.validate_regex.is_some();
        let actions = [self.list, self.describe, self.delete, self.reset_offsets, self.delete_offsets, validates];
        actions.iter().filter(|is_set| **is_set).count()
    }

    /// Whether the action describes offsets.
    pub fn shows_offsets(&self) -> bool {
        self.describe && !self.members && self.state.is_none()
    }

    fn only_action(&self, now_ms: i64) -> Result<Action, Failure> {
        if let Some(regex) = &self.validate_regex {
            return Ok(Action::ValidateRegex(regex.clone()));
        }
        if self.list {
            let listing = Listing { states: self.state.clone(), types: self.r#type.clone() };
            listing.check().map_err(Failure::Usage)?;
            return Ok(Action::List(listing));
        }
        if self.reset_offsets {
            return self.reset(now_ms).map(Action::Reset);
        }
        if self.delete_offsets {
            return flags::topics(&self.topic).map(Action::DeleteOffsets);
        }
        if self.delete {
            return Ok(Action::Delete);
        }

        let view = if self.members {
            View::Members
        } else if self.state.is_some() {
            View::State
        } else if self.lag_time {
            View::LagTimes
        } else {
            View::Offsets
        };
        Ok(Action::Describe(view))
    }

    fn check_groups(&self) -> Result<(), Failure> {
        let wanting = [("describe", self.describe), ("delete", self.delete), ("reset-offsets", self.reset_offsets)];
        let has_groups = self.all_groups || !self.group.is_empty();
        if let Some((action, _)) = wanting.iter().find(|(_, is_set)| *is_set && !has_groups) {
            if self.reset_offsets {
                self.warn_of_dry_run();
            }
            return usage(format!("Option [{action}] takes one of these options: [all-groups], [group]"));
        }

        if self.delete && !self.topic.is_empty() {
            return usage("The consumer does not support topic-specific offset deletion from a consumer group.");
        }
        if self.delete_offsets && (self.group.is_empty() || self.topic.is_empty()) {
            return usage("Option [delete-offsets] takes the following options: [topic], [group]");
        }
        Ok(())
    }

    fn check_views(&self) -> Result<(), Failure> {
        let views = [self.members, self.offsets, self.state.is_some()];
        if self.describe && views.iter().filter(|is_set| **is_set).count() > 1 {
            return usage("Option [describe] takes at most one of these options: [members], [offsets], [state]");
        }
        if self.describe && self.state.as_deref().is_some_and(|states| !states.is_empty()) {
            return usage("Option [describe] does not take a value for [state]");
        }

        let unavailable = [
            ("lag-time", self.lag_time && !self.shows_offsets()),
            ("members", self.members && !self.describe),
            ("verbose", self.verbose && !self.describe),
            ("offsets", self.offsets && !self.describe),
            ("state", self.state.is_some() && !self.describe && !self.list),
            ("type", self.r#type.is_some() && !self.list),
        ];
        flags::check_available(&unavailable)
    }

    fn check_reset(&self) -> Result<(), Failure> {
        if self.reset_offsets {
            self.reset.check_not_both()?;
            self.warn_of_dry_run();
        }
        Ok(())
    }

    fn warn_of_dry_run(&self) {
        if !self.reset.dry_run && !self.reset.execute && !self.short_form {
            say(format_args!("{NOTHING_EXECUTED}"));
        }
    }

    fn check_conflicts(&self) -> Result<(), Failure> {
        flags::check_apart(("group", !self.group.is_empty()), &[("all-groups", self.all_groups), ("list", self.list)])?;
        flags::check_apart(("topic", !self.topic.is_empty()), &[("list", self.list), ("describe", self.describe)])?;
        if self.reset_offsets { self.reset.with(&self.distances).check_single() } else { Ok(()) }
    }

    fn reset(&self, now_ms: i64) -> Result<Reset, Failure> {
        if self.source.is_set() {
            flags::only_group(&self.group)?;
            return FromGroup::parse(&self.reset, &self.distances, &self.topic);
        }
        if self.topic.is_empty() && !self.all_topics && self.reset.positions.from_file.is_none() {
            return usage("One of the reset scopes should be defined: --all-topics, --topic.");
        }

        let topics = if self.all_topics { None } else { Some(&self.topic[..]) };
        self.reset.parse(&self.distances, topics, now_ms)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::reset::{Goal, Scenario};
    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ConsumerGroupsArgs,
    }

    const NOW_MS: i64 = 1_000_000;

    fn action(line: &str) -> Result<Action, Failure> {
        let words = ["c", "--bootstrap-server", "h:1"].into_iter().chain(line.split_whitespace());
        Line::try_parse_from(words).unwrap().args.action(NOW_MS)
    }

    #[test]
    fn only_the_short_form_of_a_deletion_takes_a_dry_run() {
        for words in ["--delete --group g", "--delete --all-groups", "--delete-offsets --group g --topic t"] {
            assert!(action(words).is_ok(), "{words}");
            assert!(matches!(action(&format!("{words} --dry-run")), Err(Failure::Usage(_))), "{words}");
            assert!(action(&format!("--short-form {words} --dry-run")).is_ok(), "{words}");
        }
    }

    #[test]
    fn invalid_combinations_are_rejected_with_kafkas_messages() {
        for (line, words) in [
            ("", ONE_ACTION),
            ("--validate-regex t --list", ONE_ACTION),
            ("--describe", "Option [describe] takes one of these options: [all-groups], [group]"),
            ("--list --describe", "Option [describe] takes one of these options: [all-groups], [group]"),
            ("--describe --group g --all-groups", "Option \"[group]\" can't be used with option \"[all-groups]\""),
            (
                "--describe --group g --offsets --state",
                "Option [describe] takes at most one of these options: [members], [offsets], [state]",
            ),
            ("--describe --group g --state stable", "Option [describe] does not take a value for [state]"),
            ("--list --verbose", "Option(s) [verbose] are unavailable given other options on the command line"),
            ("--list --topic t", "Option \"[topic]\" can't be used with option \"[list]\""),
            (
                "--delete --group g --topic t",
                "The consumer does not support topic-specific offset deletion from a consumer group.",
            ),
            ("--delete-offsets --group g", "Option [delete-offsets] takes the following options: [topic], [group]"),
            (
                "--reset-offsets --group g --topic t --to-earliest --dry-run --execute",
                "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            ),
            (
                "--reset-offsets --group g --topic t --to-latest --to-earliest --dry-run",
                "Option \"[to-earliest]\" can't be used with option \"[to-latest]\"",
            ),
            (
                "--reset-offsets --group g --to-earliest --dry-run",
                "One of the reset scopes should be defined: --all-topics, --topic.",
            ),
            (
                "--reset-offsets --group g --topic t:x --to-earliest --dry-run",
                "Invalid partition 'x' specified in topic arg 't:x''",
            ),
        ] {
            assert_eq!(action(line), Err(Failure::Usage(words.to_owned())), "{line}");
        }
        let nowhere = ConsumerGroupsArgs { list: true, ..ConsumerGroupsArgs::default() };
        let words = "Missing required argument \"[bootstrap-server]\"".to_owned();
        assert_eq!(nowhere.action(NOW_MS), Err(Failure::Usage(words)));
    }

    #[test]
    fn validate_regex_needs_no_cluster() {
        let only = ConsumerGroupsArgs { validate_regex: Some("a".to_owned()), ..ConsumerGroupsArgs::default() };
        assert_eq!(only.action(NOW_MS), Ok(Action::ValidateRegex("a".to_owned())));
    }

    #[test]
    fn the_value_of_state_is_optional() {
        let listing = |states: Option<&str>, types: Option<&str>| {
            Action::List(Listing { states: states.map(str::to_owned), types: types.map(str::to_owned) })
        };
        assert_eq!(action("--list"), Ok(listing(None, None)));
        assert_eq!(action("--list --state --type"), Ok(listing(Some(""), Some(""))));
        assert_eq!(action("--list --state empty,stable"), Ok(listing(Some("empty,stable"), None)));
        assert!(action("--list --state foo").is_err());
        assert_eq!(action("--describe --group g --state"), Ok(Action::Describe(View::State)));
        assert_eq!(action("--describe --all-groups --members"), Ok(Action::Describe(View::Members)));
        assert_eq!(action("--describe --group g"), Ok(Action::Describe(View::Offsets)));
        assert_eq!(action("--describe --group g --lag-time"), Ok(Action::Describe(View::LagTimes)));
    }

    #[test]
    fn the_flags_determine_the_new_offsets() {
        let scenario = |line: &str| match action(&format!("--reset-offsets --group g --all-topics --dry-run {line}"))
            .unwrap()
        {
            Action::Reset(Reset { goal: Goal::AllPartitions(scenario), topics: None, execute: false, .. }) => scenario,
            other => panic!("{other:?}"),
        };
        assert_eq!(scenario("--to-offset -5"), Scenario::ToOffset(-5));
        assert_eq!(scenario("--shift-by -2"), Scenario::ShiftBy(-2));
        assert_eq!(scenario("--by-duration PT1S"), Scenario::ToTime(NOW_MS - 1000));
        assert_eq!(scenario("--to-datetime 1970-01-01T00:00:01.000"), Scenario::ToTime(1000));
        assert_eq!(scenario("--to-current"), Scenario::ToCurrent);
        let line = "--reset-offsets --group g --all-topics --dry-run --to-datetime foo";
        assert!(matches!(action(line), Err(Failure::Failed(_))));
    }
}

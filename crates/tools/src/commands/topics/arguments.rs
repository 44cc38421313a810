//! The flags of `yeoul topics` and their valid combinations.

use clap::Args;
use protocol::Uuid;

use super::describe::Selection;
use crate::commands::HELP;
use crate::connection::Brokers;
use crate::java::text::entries;
use crate::terminal::failure::{Failure, say};
use crate::terminal::table::Form;
use crate::topic_filter::{TopicFilter, as_regex, has_cluster_state, regex_for_name};

/// The warning about a topic name with a period or an underscore.
pub const COLLISION_WARNING: &str = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') \
     could collide. To avoid issues it is best to use either, but not both.";

/// The warning about a removed flag.
const DELETE_CONFIG_WARNING: &str = "delete-config option is no longer supported and deprecated since version 4.0. \
     The config will be fully removed in future releases.";

/// The error for `--alter` with configs.
const ALTER_CONFIG_ERROR: &str = "Option combination \"[[config], [bootstrap-server]]\" can't be used with option \"[alter]\" \
     (To alter topic configurations, the kafka-configs tool can be used.)";

/// The error for a short form with configs. The program passes a line without these flags to `configs`.
const CONFIG_STANDS_ALONE: &str = "A change of configs takes one topic. \
     Use --partitions and --regex in a separate command.";

const EXAMPLES: &str = "\
  yeoul topics create flights --partitions 6 --config retention.ms=86400000
  yeoul topics create seats --puts
  yeoul topics list
  yeoul topics describe flights
  yeoul topics alter flights --config retention.ms=3600000
  yeoul topics alter flights --partitions 12 --keep-key-order --execute
  yeoul topics delete flights --execute
  yeoul topics --bootstrap-server 127.0.0.1:9092 --list --topic 'flights|airports'";

const ONE_ACTION: &str = "Command must include exactly one action: --list, --describe, --create, --alter or --delete";

/// The arguments of `topics`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct TopicsArgs {
    #[command(flatten)]
    pub brokers: Brokers,
    #[command(flatten)]
    pub form: Form,

    /// Create a topic
    #[arg(long, help_heading = "Actions")]
    pub create: bool,
    /// List topics
    #[arg(long, help_heading = "Actions")]
    pub list: bool,
    /// Describe topics
    #[arg(long, help_heading = "Actions")]
    pub describe: bool,
    /// Add partitions to topics
    #[arg(long, help_heading = "Actions")]
    pub alter: bool,
    /// Delete topics
    #[arg(long, help_heading = "Actions")]
    pub delete: bool,

    /// Topic name, or a regular expression; with --alter and --delete, a valid name matches only itself
    #[arg(long)]
    pub topic: Option<String>,
    /// Read the name as a regular expression, as in `topics delete --regex 'test-.*'`
    #[arg(long, conflicts_with = "create")]
    pub regex: bool,
    /// The action was a plain word, as in `topics delete orders`
    #[arg(long, hide = true)]
    pub short_form: bool,
    /// Delete topics, add partitions, or end puts or lookups. Without this flag, these show a preview
    #[arg(long, conflicts_with = "dry_run")]
    pub execute: bool,
    /// Topic ID, with --describe
    #[arg(long, value_name = "UUID")]
    pub topic_id: Option<Uuid>,
    /// Number of partitions
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub partitions: Option<i32>,
    /// With --alter to a multiple: groups read the older records of a key before those in its new partition
    #[arg(long)]
    pub keep_key_order: bool,
    /// Time in which all producers refresh their metadata, such as 90s; keys that move wait this long [default: 11m]
    #[arg(long, value_name = "TIME", requires = "keep_key_order", value_parser = super::growth::parse_delay)]
    pub key_order_delay: Option<i64>,
    /// With `topics delete`, `topics alter` or --keep-key-order: only check and show the change
    #[arg(long)]
    pub dry_run: bool,
    /// Number of replicas of each partition
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub replication_factor: Option<i32>,
    /// Broker IDs of the replicas of each partition, for example 1:2,2:3
    #[arg(long, value_name = "LIST")]
    pub replica_assignment: Option<String>,
    /// Config of the new topic, or the config that `topics alter` sets
    #[arg(long, value_name = "KEY=VALUE")]
    pub config: Vec<String>,
    /// Create a topic for `yeoul put`: one partition, compaction, lookups, puts and deletion protection
    #[arg(long)]
    pub puts: bool,
    /// Config to delete; no longer supported, use `configs`
    #[arg(long, value_name = "KEY", hide = true)]
    pub delete_config: Vec<String>,
    /// Do nothing if the topic exists
    #[arg(long)]
    pub if_not_exists: bool,
    /// Do nothing if the topic does not exist
    #[arg(long)]
    pub if_exists: bool,
    /// Exclude internal topics
    #[arg(long)]
    pub exclude_internal: bool,

    /// Only partitions with replicas that are not in sync
    #[arg(long)]
    pub under_replicated_partitions: bool,
    /// Only partitions without a leader
    #[arg(long)]
    pub unavailable_partitions: bool,
    /// Only partitions with fewer in-sync replicas than min.insync.replicas
    #[arg(long)]
    pub under_min_isr_partitions: bool,
    /// Only partitions with exactly min.insync.replicas in-sync replicas
    #[arg(long)]
    pub at_min_isr_partitions: bool,
    /// Only topics with their own configs
    #[arg(long)]
    pub topics_with_overrides: bool,
    /// Maximum number of partitions in a response
    #[arg(long, value_name = "N")]
    pub partition_size_limit_per_response: Option<i32>,
}

/// The requested action.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    Create(Creation),
    List,
    Describe,
    Delete,
    Alter { partitions: i32, assignment: Option<Vec<Vec<i32>>> },
}

/// The settings of a new topic.
#[derive(Debug, PartialEq, Eq)]
pub struct Creation {
    pub topic: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub assignment: Vec<Vec<i32>>,
    pub configs: Vec<(String, String)>,
}

impl TopicsArgs {
    /// Rejects invalid combinations of flags with Kafka's messages.
    pub fn check(&self) -> Result<(), Failure> {
        let usage = |text: &str| Err(Failure::Usage(text.to_owned()));
        if !self.delete_config.is_empty() {
            say(format_args!("{DELETE_CONFIG_WARNING}"));
        }

        let [action] = self.actions()[..] else { return usage(ONE_ACTION) };
        if self.brokers.bootstrap_server.is_empty() {
            return usage("--bootstrap-server must be specified");
        }
        if self.execute && !self.short_form {
            return usage("--execute belongs to short forms such as `yeoul topics delete`. Action flags act at once.");
        }
        if action == "alter" && self.short_form && !(self.config.is_empty() && self.delete_config.is_empty()) {
            return usage(CONFIG_STANDS_ALONE);
        }
        let can_preview = self.keep_key_order || (self.short_form && matches!(action, "alter" | "delete"));
        if self.dry_run && !can_preview {
            return usage("--dry-run belongs to `yeoul topics delete`, `yeoul topics alter` and --keep-key-order.");
        }
        if action == "alter" && !self.config.is_empty() {
            return usage(ALTER_CONFIG_ERROR);
        }
        if action == "describe" && self.if_exists && self.topic.is_none() && self.topic_id.is_none() {
            return usage("--topic or --topic-id is required to describe a topic");
        }
        if !matches!(action, "list" | "describe") && self.topic.is_none() {
            return usage("Missing required argument \"[topic]\"");
        }
        if action == "alter" && self.partitions.is_none() {
            return usage("Missing required argument \"[partitions]\"");
        }

        match self.first_conflict(action) {
            Some((option, other)) => usage(&format!("Option \"[{option}]\" can't be used with option \"[{other}]\"")),
            None => Ok(()),
        }
    }

    fn actions(&self) -> Vec<&'static str> {
        let all = [
            ("create", self.create),
            ("list", self.list),
            ("describe", self.describe),
            ("alter", self.alter),
            ("delete", self.delete),
        ];
        all.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
    }

    /// Returns the first flag that cannot be combined with the action or with another flag.
    fn first_conflict(&self, action: &'static str) -> Option<(&'static str, &'static str)> {
        let allowed: [(&str, bool, &[&str]); 14] = [
            ("puts", self.puts, &["create"]),
            ("config", !self.config.is_empty(), &["create"]),
            ("partitions", self.partitions.is_some(), &["create", "alter"]),
            ("keep-key-order", self.keep_key_order, &["alter"]),
            ("replication-factor", self.replication_factor.is_some(), &["create"]),
            ("replica-assignment", self.replica_assignment.is_some(), &["create", "alter"]),
            ("under-replicated-partitions", self.under_replicated_partitions, &["describe"]),
            ("under-min-isr-partitions", self.under_min_isr_partitions, &["describe"]),
            ("at-min-isr-partitions", self.at_min_isr_partitions, &["describe"]),
            ("unavailable-partitions", self.unavailable_partitions, &["describe"]),
            ("topics-with-overrides", self.topics_with_overrides, &["describe"]),
            ("if-exists", self.if_exists, &["alter", "delete", "describe"]),
            ("if-not-exists", self.if_not_exists, &["create"]),
            ("exclude-internal", self.exclude_internal, &["list", "describe"]),
        ];

        let conflict = allowed.iter().find(|(_, is_set, actions)| *is_set && !actions.contains(&action));
        let conflict = conflict.map(|(option, ..)| (*option, action));
        conflict.or_else(|| self.conflict_of_numbers()).or_else(|| self.conflict_of_selections())
    }

    /// Returns a filter for partitions that is combined with `--topics-with-overrides`, which prints no partitions.
    fn conflict_of_selections(&self) -> Option<(&'static str, &'static str)> {
        let of_partitions = [
            ("under-replicated-partitions", self.under_replicated_partitions),
            ("under-min-isr-partitions", self.under_min_isr_partitions),
            ("at-min-isr-partitions", self.at_min_isr_partitions),
            ("unavailable-partitions", self.unavailable_partitions),
        ];
        let (option, _) = of_partitions.into_iter().find(|(_, is_set)| *is_set)?;
        self.topics_with_overrides.then_some((option, "topics-with-overrides"))
    }

    fn conflict_of_numbers(&self) -> Option<(&'static str, &'static str)> {
        if self.replica_assignment.is_none() {
            None
        } else if self.create && self.partitions.is_some() {
            Some(("replica-assignment", "partitions"))
        } else if self.replication_factor.is_some() {
            Some(("replica-assignment", "replication-factor"))
        } else {
            None
        }
    }

    /// Returns the requested action, or an error that Kafka's tool reports before it connects to the cluster.
    pub fn action(&self) -> Result<Action, Failure> {
        Ok(match self.actions().first() {
            Some(&"create") => Action::Create(self.creation()?),
            Some(&"delete") => Action::Delete,
            Some(&"describe") => Action::Describe,
            Some(&"alter") => Action::Alter {
                partitions: self.partitions.unwrap_or_default(),
                assignment: self.replica_assignment.as_deref().map(parse_assignment).transpose()?,
            },
            _ => Action::List,
        })
    }

    fn creation(&self) -> Result<Creation, Failure> {
        let failed = |text: &str| Failure::Failed(text.to_owned());
        if self.partitions.is_some_and(|count| count < 1) {
            return Err(failed("The partitions must be greater than 0"));
        }

        let replicas = |count| {
            let count = i16::try_from(count).ok().filter(|count| *count >= 1);
            count.ok_or_else(|| failed("The replication factor must be between 1 and 32767 inclusive"))
        };
        let replication_factor = self.replication_factor.map(replicas).transpose()?;
        let assignment = self.replica_assignment.as_deref().map(parse_assignment).transpose()?;
        let parse = if self.short_form { parse_whole_config } else { parse_config };

        Ok(Creation {
            topic: self.topic.clone().unwrap_or_default(),
            partitions: self.partitions,
            replication_factor,
            assignment: assignment.unwrap_or_default(),
            configs: self.config.iter().map(|pair| parse(pair)).collect::<Result<_, _>>()?,
        })
    }

    /// Whether a deletion or a growth only shows its effect.
    pub fn is_preview(&self) -> bool {
        self.dry_run || (self.short_form && !self.execute)
    }

    /// Returns the filter for `--topic`.
    pub fn filter(&self) -> Result<TopicFilter, Failure> {
        let with_internal = !self.exclude_internal;
        let (Some(text), None) = (self.topic.as_deref(), self.described_id()) else {
            return TopicFilter::exactly(".*", with_internal).map_err(Failure::Failed);
        };

        if self.short_form {
            let no_name =
                || Failure::Usage(format!("No topic can have the name '{text}'. For a pattern, add --regex."));
            let regex = if self.regex { text.to_owned() } else { regex_for_name(text).ok_or_else(no_name)? };
            // Kafka's tool reads each comma as "or", also the one in `{1,3}`.
            return TopicFilter::exactly(&regex, with_internal).map_err(Failure::Usage);
        }

        let as_typed = TopicFilter::new(text, with_internal).map_err(Failure::Failed)?;
        if self.regex || !self.changes_topics() {
            return Ok(as_typed);
        }

        // For Kafka's tool, `a.b` also means `a-b`.
        let mut parts = Vec::new();
        for part in as_regex(text).split('|') {
            parts.push(regex_for_name(part).unwrap_or_else(|| part.to_owned()));
        }
        TopicFilter::exactly(&parts.join("|"), with_internal).map_err(Failure::Failed)
    }

    /// Whether the command skips a topic that its filter selects. It changes the cluster's own topics only by name.
    pub fn spares(&self, topic: &str) -> bool {
        let regex = as_regex(self.topic.as_deref().unwrap_or_default());
        let is_named = !self.regex && regex.split('|').any(|part| part == topic);
        self.changes_topics() && has_cluster_state(topic) && !is_named
    }

    fn changes_topics(&self) -> bool {
        self.delete || self.alter
    }

    /// Returns the ID of the topic to describe. Like Kafka's tool, it ignores the flag for other actions.
    pub fn described_id(&self) -> Option<Uuid> {
        if self.describe { self.topic_id } else { None }
    }

    /// Returns the filter of `--describe`.
    pub fn selection(&self) -> Selection {
        Selection {
            under_replicated: self.under_replicated_partitions,
            unavailable: self.unavailable_partitions,
            under_min_isr: self.under_min_isr_partitions,
            at_min_isr: self.at_min_isr_partitions,
            with_overrides: self.topics_with_overrides,
        }
    }
}

/// Parses a config. The value must not be empty or contain `=`.
fn parse_config(pair: &str) -> Result<(String, String), Failure> {
    let message =
        "requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".";
    match pair.trim_end_matches('=').split('=').collect::<Vec<_>>()[..] {
        [key, value] => Ok((key.trim().to_owned(), value.trim().to_owned())),
        _ => Err(Failure::failed(message)),
    }
}

/// Parses a config of a short form. The value is all that follows the first `=`, and can be empty.
fn parse_whole_config(pair: &str) -> Result<(String, String), Failure> {
    match pair.split_once('=') {
        Some((key, value)) => Ok((key.trim().to_owned(), value.trim().to_owned())),
        None => Err(Failure::failed(format!("--config takes KEY=VALUE, not '{pair}'."))),
    }
}

/// Parses `1:2,2:3` as the replicas of each partition.
fn parse_assignment(text: &str) -> Result<Vec<Vec<i32>>, Failure> {
    let partitions: Vec<Vec<i32>> = entries(text).map(parse_replicas).collect::<Result<_, _>>()?;
    let count = partitions.first().map_or(0, Vec::len);
    match partitions.iter().position(|nodes| nodes.len() != count) {
        Some(partition) => Err(Failure::failed(format!(
            "Partition {partition} has different replication factor: {:?}",
            partitions[partition]
        ))),
        None => Ok(partitions),
    }
}

fn parse_replicas(text: &str) -> Result<Vec<i32>, Failure> {
    let mut nodes: Vec<i32> = Vec::new();
    for word in text.split(':') {
        let node = word.trim().parse();
        let node = node.map_err(|_| Failure::failed(format!("For input string: \"{}\"", word.trim())))?;
        if nodes.contains(&node) {
            let text = format!("Partition replica lists may not contain duplicate entries: {node}");
            return Err(Failure::Failed(text));
        }
        nodes.push(node);
    }
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use clap::{FromArgMatches, Parser};

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: TopicsArgs,
    }

    fn parsed(line: &str) -> TopicsArgs {
        let words = ["topics", "--bootstrap-server", "h:1"].into_iter().chain(line.split_whitespace());
        Line::try_parse_from(words).unwrap().args
    }

    fn usage_error(line: &str) -> String {
        match parsed(line).check() {
            Err(Failure::Usage(text)) => text,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn exactly_one_action_is_required() {
        assert_eq!(usage_error("--list --create --topic x"), ONE_ACTION);
        assert_eq!(usage_error("--topic x"), ONE_ACTION);
        let nowhere = TopicsArgs { list: true, ..TopicsArgs::default() };
        let text = "--bootstrap-server must be specified".to_owned();
        assert_eq!(nowhere.check(), Err(Failure::Usage(text)));
    }

    #[test]
    fn invalid_combinations_are_rejected_with_kafkas_messages() {
        for (line, words) in [
            ("--list --partitions 3", "Option \"[partitions]\" can't be used with option \"[list]\""),
            ("--create --topic w --if-exists", "Option \"[if-exists]\" can't be used with option \"[create]\""),
            (
                "--create --topic w --replica-assignment 1,1 --partitions 2",
                "Option \"[replica-assignment]\" can't be used with option \"[partitions]\"",
            ),
            ("--create", "Missing required argument \"[topic]\""),
            ("--alter --topic w", "Missing required argument \"[partitions]\""),
            ("--alter --topic w --config a=b", ALTER_CONFIG_ERROR),
            ("--short-form --alter --topic w --config a=b --partitions 2", CONFIG_STANDS_ALONE),
            (
                "--describe --topics-with-overrides --unavailable-partitions",
                "Option \"[unavailable-partitions]\" can't be used with option \"[topics-with-overrides]\"",
            ),
            ("--describe --if-exists", "--topic or --topic-id is required to describe a topic"),
        ] {
            assert_eq!(usage_error(line), words, "{line}");
        }
        assert_eq!(parsed("--alter --topic w --partitions 4 --replica-assignment 1,1,1,1").check(), Ok(()));
    }

    #[test]
    fn only_a_short_form_waits_for_execute() {
        assert!(parsed("--short-form --delete --topic t").is_preview());
        assert!(!parsed("--short-form --delete --topic t --execute").is_preview());
        assert!(!parsed("--delete --topic t").is_preview());
        assert!(usage_error("--delete --topic t --execute").contains("act at once"));
    }

    fn selected(line: &str) -> String {
        let args = parsed(line);
        let filter = args.filter().unwrap();
        let topics = ["a.b", "a-b", "c.d", "c-d", "_schemas", "__consumer_offsets"].into_iter();
        Vec::from_iter(topics.filter(|topic| filter.accepts(topic) && !args.spares(topic))).join(" ")
    }

    #[test]
    fn a_change_selects_only_the_topics_that_it_names() {
        for action in ["--delete", "--alter"] {
            for (flags, topics) in [
                ("--topic a.b", "a.b"),
                ("--topic a..", ""),
                ("--topic 'a.b,c.d'", "a.b c.d"),
                ("--topic a.b|c.*", "a.b c.d c-d"),
                ("--topic a.b --regex", "a.b a-b"),
                ("--topic .*s", ""),
                ("--topic _schemas,a.b", "a.b _schemas"),
                ("--short-form --topic .*s --regex", ""),
                ("--short-form --topic __consumer_offsets", "__consumer_offsets"),
            ] {
                assert_eq!(selected(&format!("{action} {flags}")), topics, "{action} {flags}");
            }
        }
    }

    #[test]
    fn a_list_has_the_patterns_of_kafkas_tool() {
        assert_eq!(selected("--list --topic a.b,.*s"), "a.b a-b _schemas __consumer_offsets");
    }

    #[test]
    fn a_short_form_reads_a_pattern_as_it_is() {
        assert_eq!(selected("--short-form --delete --regex --topic a.{1,3}"), "a.b a-b");
        assert!(matches!(parsed("--short-form --delete --regex --topic (").filter(), Err(Failure::Usage(_))));
    }

    #[test]
    fn a_dry_run_is_a_preview_or_is_refused() {
        for line in
            ["--short-form --delete", "--short-form --alter --partitions 2", "--alter --partitions 2 --keep-key-order"]
        {
            let args = parsed(&format!("{line} --topic t --dry-run"));
            assert_eq!((args.check(), args.is_preview()), (Ok(()), true), "{line}");
        }
        for line in ["--short-form --create", "--delete", "--alter --partitions 2"] {
            assert!(usage_error(&format!("{line} --topic t --dry-run")).starts_with("--dry-run belongs"), "{line}");
        }
    }

    #[test]
    fn a_short_form_keeps_the_whole_value_of_a_config() {
        for value in ["", "b=c", "b=", "b,c"] {
            let creation = parsed(&format!("--short-form --create --topic t --config a={value}")).creation().unwrap();
            assert_eq!(creation.configs, [("a".to_owned(), value.to_owned())]);
        }
        assert!(parse_whole_config("a").is_err());
    }

    #[test]
    fn the_flags_determine_the_settings_of_a_new_topic() {
        let args = parsed("--create --topic t --partitions 2 --replication-factor 1 --config a=b --config x=y ");
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let creation = Creation {
            topic: "t".to_owned(),
            partitions: Some(2),
            replication_factor: Some(1),
            assignment: Vec::new(),
            configs: vec![pair("a", "b"), pair("x", "y")],
        };
        assert_eq!(args.action(), Ok(Action::Create(creation)));
        for wrong in ["a", "a=", "a=b=c", "a=b,c=d"] {
            assert!(parse_config(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn numbers_out_of_range_are_rejected_without_a_request() {
        for (line, words) in [
            ("--partitions 0", "The partitions must be greater than 0"),
            ("--partitions -3", "The partitions must be greater than 0"),
            ("--replication-factor 0", "The replication factor must be between 1 and 32767 inclusive"),
            ("--replication-factor 32768", "The replication factor must be between 1 and 32767 inclusive"),
            ("--replica-assignment 1,x", "For input string: \"x\""),
            ("--replica-assignment 1,1:2", "Partition 1 has different replication factor: [1, 2]"),
            ("--replica-assignment 1:1", "Partition replica lists may not contain duplicate entries: 1"),
        ] {
            let result = parsed(&format!("--create --topic t {line}")).action();
            assert_eq!(result, Err(Failure::Failed(words.to_owned())), "{line}");
        }
        assert_eq!(parse_assignment("1:2,2:3"), Ok(vec![vec![1, 2], vec![2, 3]]));
    }

    #[test]
    fn bootstrap_servers_are_separated_by_commas() {
        let matches = <TopicsArgs as Args>::augment_args(clap::Command::new("topics")).get_matches_from([
            "topics",
            "--bootstrap-server=a:1,b:2",
            "--list",
        ]);
        let args = TopicsArgs::from_arg_matches(&matches).unwrap();
        assert_eq!(args.brokers.bootstrap_server, ["a:1", "b:2"]);
    }
}

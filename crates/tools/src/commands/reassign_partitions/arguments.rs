//! The flags of `yeoul reassign-partitions` and their valid combinations.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::commands::HELP;
use crate::connection::Nodes;
use crate::input_files::EncodingFlag;
use crate::terminal::failure::Failure;

const EXAMPLES: &str = "\
  yeoul reassign-partitions --bootstrap-server 127.0.0.1:9092 --generate --topics-to-move-json-file topics.json --broker-list 1,2,3
  yeoul reassign-partitions --bootstrap-server 127.0.0.1:9092 --execute --reassignment-json-file plan.json --throttle 10000000
  yeoul reassign-partitions --bootstrap-server 127.0.0.1:9092 --verify --reassignment-json-file plan.json

  where topics.json is {\"topics\": [{\"topic\": \"flights\"}], \"version\": 1}
  and plan.json is {\"partitions\": [{\"topic\": \"flights\", \"partition\": 0, \"replicas\": [1, 2], \"log_dirs\": [\"/data\", \"any\"]}], \"version\": 1}";

const TIMEOUT_MS: i64 = 10_000;

/// The arguments of `reassign-partitions`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct ReassignPartitionsArgs {
    #[command(flatten)]
    pub(crate) nodes: Nodes,
    /// Propose a plan that distributes the partitions of topics over brokers, without a change
    #[arg(long)]
    generate: bool,
    /// Start the reassignments of a plan
    #[arg(long)]
    execute: bool,
    /// Show the progress of a plan, and remove its throttles when it is complete
    #[arg(long)]
    verify: bool,
    /// Cancel the active reassignments of a plan
    #[arg(long)]
    cancel: bool,
    /// List the active reassignments
    #[arg(long)]
    list: bool,
    /// JSON file with the plan: the replicas of each partition, and optionally their log directories or "any"
    #[arg(long, value_name = "FILE")]
    pub reassignment_json_file: Option<PathBuf>,
    /// JSON file with the topics for --generate
    #[arg(long, value_name = "FILE")]
    pub topics_to_move_json_file: Option<PathBuf>,
    #[command(flatten)]
    pub encoding: EncodingFlag,
    /// IDs of the brokers for --generate
    #[arg(long, value_name = "IDS")]
    pub broker_list: Option<String>,
    /// Ignore the racks of the brokers in --generate
    #[arg(long)]
    pub disable_rack_aware: bool,
    /// Maximum replication rate between brokers, in bytes per second
    #[arg(long, value_name = "BYTES", allow_negative_numbers = true)]
    throttle: Option<i64>,
    /// Maximum replication rate between log directories of a broker, in bytes per second
    #[arg(long, value_name = "BYTES", allow_negative_numbers = true)]
    replica_alter_log_dirs_throttle: Option<i64>,
    /// Time limit for the start of moves between log directories, in milliseconds [default: 10000]
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    timeout: Option<i64>,
    /// Add to the active reassignments, or change their throttle
    #[arg(long)]
    pub additional: bool,
    /// Do not remove throttles of brokers and topics
    #[arg(long)]
    pub preserve_throttles: bool,
    /// Reject a plan that changes the replication factor of a partition
    #[arg(long)]
    pub disallow_replication_factor_change: bool,
}

/// The requested action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Generate,
    Execute,
    Verify,
    Cancel,
    List,
}

impl Action {
    fn name(self) -> &'static str {
        match self {
            Action::Generate => "generate",
            Action::Execute => "execute",
            Action::Verify => "verify",
            Action::Cancel => "cancel",
            Action::List => "list",
        }
    }

    fn required(self) -> &'static [&'static str] {
        match self {
            Action::Generate => &["topics-to-move-json-file", "broker-list"],
            Action::Execute | Action::Verify | Action::Cancel => &["reassignment-json-file"],
            Action::List => &[],
        }
    }

    /// Returns the optional flags of the action, without the connection flags.
    fn permitted(self) -> &'static [&'static str] {
        match self {
            Action::Generate => &["disable-rack-aware"],
            Action::Execute => &[
                "additional",
                "throttle",
                "replica-alter-log-dirs-throttle",
                "timeout",
                "disallow-replication-factor-change",
            ],
            Action::Verify => &["preserve-throttles"],
            Action::Cancel => &["preserve-throttles", "timeout"],
            Action::List => &[],
        }
    }

    /// Returns whether controllers support the action.
    fn is_supported_by_controllers(self) -> bool {
        matches!(self, Action::Cancel | Action::List)
    }
}

impl ReassignPartitionsArgs {
    /// Returns the requested action.
    ///
    /// # Errors
    /// Kafka's message for an invalid combination of flags.
    pub fn action(&self) -> Result<Action, Failure> {
        let usage = |words: String| Err(Failure::Usage(words));
        let actions = self.actions();
        let [action] = actions[..] else {
            let all = "--generate, --execute, --verify, --cancel, --list";
            return usage(format!("Command must include exactly one action: {all}"));
        };

        let has_server = !self.nodes.bootstrap_server.is_empty();
        let has_controller = !self.nodes.bootstrap_controller.is_empty();
        if has_server && has_controller {
            return usage("Please don't specify both --bootstrap-server and --bootstrap-controller".into());
        }
        if !has_server && !has_controller {
            return usage("Please specify either --bootstrap-server or --bootstrap-controller".into());
        }

        let given = self.given();
        if let Some(name) = action.required().iter().find(|name| !given.contains(name)) {
            return usage(format!("Missing required argument \"[{name}]\""));
        }

        let fits = |name: &&str| match *name {
            "bootstrap-controller" => action.is_supported_by_controllers(),
            name => action.required().contains(&name) || action.permitted().contains(&name),
        };
        match given.iter().find(|name| !fits(name)) {
            Some(name) => usage(format!("Option \"[{name}]\" can't be used with action \"[{}]\"", action.name())),
            None => Ok(action),
        }
    }

    fn actions(&self) -> Vec<Action> {
        let actions = [
            (self.generate, Action::Generate),
            (self.execute, Action::Execute),
            (self.verify, Action::Verify),
            (self.cancel, Action::Cancel),
            (self.list, Action::List),
        ];
        actions.into_iter().filter(|(is_set, _)| *is_set).map(|(_, action)| action).collect()
    }

    /// Returns the given flags that only some actions support.
    fn given(&self) -> Vec<&'static str> {
        let flags = [
            (self.reassignment_json_file.is_some(), "reassignment-json-file"),
            (self.topics_to_move_json_file.is_some(), "topics-to-move-json-file"),
            (self.broker_list.is_some(), "broker-list"),
            (!self.nodes.bootstrap_controller.is_empty(), "bootstrap-controller"),
            (self.disable_rack_aware, "disable-rack-aware"),
            (self.throttle.is_some(), "throttle"),
            (self.replica_alter_log_dirs_throttle.is_some(), "replica-alter-log-dirs-throttle"),
            (self.timeout.is_some(), "timeout"),
            (self.additional, "additional"),
            (self.preserve_throttles, "preserve-throttles"),
            (self.disallow_replication_factor_change, "disallow-replication-factor-change"),
        ];
        flags.into_iter().filter(|(is_given, _)| *is_given).map(|(_, name)| name).collect()
    }

    /// Returns the maximum replication rate between brokers, in bytes per second. A negative number means no limit.
    pub fn throttle(&self) -> Option<i64> {
        self.throttle.filter(|bytes| *bytes >= 0)
    }

    /// Returns the maximum replication rate between log directories, in bytes per second.
    /// A negative number means no limit.
    pub fn log_dirs_throttle(&self) -> Option<i64> {
        self.replica_alter_log_dirs_throttle.filter(|bytes| *bytes >= 0)
    }

    /// Returns the time limit for the start of moves between log directories.
    pub fn timeout(&self) -> Duration {
        let millis = self.timeout.unwrap_or(TIMEOUT_MS);
        Duration::from_millis(u64::try_from(millis).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_broker(args: ReassignPartitionsArgs) -> ReassignPartitionsArgs {
        let nodes = Nodes { bootstrap_server: vec!["127.0.0.1:9092".to_owned()], ..args.nodes };
        ReassignPartitionsArgs { nodes, ..args }
    }

    fn usage_error(args: ReassignPartitionsArgs) -> String {
        match args.action() {
            Err(Failure::Usage(words)) => words,
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn invalid_combinations_are_rejected_with_kafkas_messages() {
        let none = ReassignPartitionsArgs::default;
        let plan = || Some(PathBuf::from("plan.json"));
        let one = "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list";
        assert_eq!(usage_error(none()), one);
        assert_eq!(usage_error(ReassignPartitionsArgs { list: true, verify: true, ..none() }), one);
        let nowhere = ReassignPartitionsArgs { list: true, ..none() };
        assert_eq!(usage_error(nowhere), "Please specify either --bootstrap-server or --bootstrap-controller");
        let verify = ReassignPartitionsArgs { verify: true, ..none() };
        assert_eq!(usage_error(with_broker(verify)), "Missing required argument \"[reassignment-json-file]\"");
        let verify =
            ReassignPartitionsArgs { verify: true, reassignment_json_file: plan(), throttle: Some(1), ..none() };
        let words = "Option \"[throttle]\" can't be used with action \"[verify]\"";
        assert_eq!(usage_error(with_broker(verify)), words);
    }

    #[test]
    fn controllers_support_only_some_actions() {
        let nodes = || Nodes { bootstrap_controller: vec!["c:9093".to_owned()], ..Nodes::default() };
        let list = ReassignPartitionsArgs { nodes: nodes(), list: true, ..Default::default() };
        assert_eq!(list.action(), Ok(Action::List));
        let execute = ReassignPartitionsArgs {
            nodes: nodes(),
            execute: true,
            reassignment_json_file: Some(PathBuf::from("plan.json")),
            ..Default::default()
        };
        let words = "Option \"[bootstrap-controller]\" can't be used with action \"[execute]\"";
        assert_eq!(usage_error(execute), words);
    }

    #[test]
    fn a_negative_throttle_means_no_limit() {
        let args = ReassignPartitionsArgs { throttle: Some(-1), timeout: Some(-5), ..Default::default() };
        assert_eq!((args.throttle(), args.timeout()), (None, Duration::ZERO));
        let args = ReassignPartitionsArgs { throttle: Some(0), ..Default::default() };
        assert_eq!((args.throttle(), args.timeout()), (Some(0), Duration::from_secs(10)));
    }
}

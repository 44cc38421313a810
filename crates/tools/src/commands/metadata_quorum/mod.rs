//! `yeoul metadata-quorum`: describes the metadata quorum and changes its voters. Replaces `kafka-metadata-quorum`.

mod new_controller;

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use client::DescribedQuorum;
use host::Host;
use protocol::Uuid;
use protocol::messages::describe_quorum_response::ReplicaState;
use serde_json::{Value, json};
use storage::files::meta_properties;

use self::new_controller::NewController;
use super::HELP;
use crate::connection::{Nodes, block_on, now_ms, read_properties};
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::table::{Form, Output, Table};

const EXAMPLES: &str = "\
  yeoul metadata-quorum --bootstrap-server 127.0.0.1:9092 describe --status
  yeoul metadata-quorum --bootstrap-controller 127.0.0.1:9093 describe --replication --human-readable";

const EXAMPLES_OF_ADDITION: &str = "\
  yeoul metadata-quorum --bootstrap-controller 127.0.0.1:9093 --command-config controller.properties add-controller";

const EXAMPLES_OF_REMOVAL: &str = "\
  yeoul metadata-quorum --bootstrap-controller 127.0.0.1:9093 remove-controller --controller-id 3 \\
      --controller-directory-id 4L6g3nShT-eMCtK--X86sw --dry-run";

/// The arguments of `metadata-quorum`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct MetadataQuorumArgs {
    #[command(flatten)]
    nodes: Nodes,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Describe the quorum
    #[command(help_template = HELP, before_help = EXAMPLES)]
    Describe {
        /// Show a summary with the leader and the voters
        #[arg(long)]
        status: bool,
        /// Show the log end offset and lag of each node
        #[arg(long)]
        replication: bool,
        /// With --replication, show times relative to now
        #[arg(long)]
        human_readable: bool,
        #[command(flatten)]
        form: Form,
    },
    /// Add a controller to the voters; --command-config is the controller's properties file
    #[command(help_template = HELP, before_help = EXAMPLES_OF_ADDITION)]
    AddController {
        /// Validate the change without applying it
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a controller from the voters
    #[command(help_template = HELP, before_help = EXAMPLES_OF_REMOVAL)]
    RemoveController {
        /// Controller ID
        #[arg(long, short = 'i', value_name = "ID", allow_negative_numbers = true)]
        controller_id: i32,
        /// ID of the controller's metadata log directory
        #[arg(long, short = 'd', value_name = "UUID", allow_hyphen_values = true)]
        controller_directory_id: String,
        /// Also remove the registration of the controller
        #[arg(long)]
        unregister: bool,
        /// Validate the change without applying it
        #[arg(long)]
        dry_run: bool,
    },
}

/// Runs the command.
pub fn run(args: &MetadataQuorumArgs) -> Result<(), Failure> {
    if args.nodes.is_missing_or_ambiguous() {
        let words = "one of the arguments --bootstrap-server --bootstrap-controller is required";
        return Err(Failure::Usage(words.to_owned()));
    }

    let mut out = stdout();
    match &args.action {
        &Action::Describe { status, replication, human_readable, form } => {
            check_options(DescribeOptions { status, replication, human_readable }).map_err(Failure::failed)?;
            block_on(async {
                let mut cluster = args.nodes.connect().await?;
                let quorum = cluster.describe_quorum().await?;
                let text = if status {
                    let cluster_id = cluster.describe_nodes(false).await?.cluster_id;
                    show_status(&Status::of(&cluster_id, &quorum), form.output)
                } else {
                    let since = if human_readable { Some(now_ms()) } else { None };
                    table(&quorum, since, form.output).show(form.output)
                };
                Ok(out.write_text(text)?)
            })
        }
        Action::AddController { dry_run } => add(&args.nodes, *dry_run, &mut out),
        Action::RemoveController { controller_id, controller_directory_id, unregister: unregisters, dry_run } => {
            remove(&args.nodes, *controller_id, controller_directory_id, *dry_run, &mut out)?;
            if *unregisters { unregister(&args.nodes, *controller_id, *dry_run, &mut out) } else { Ok(()) }
        }
    }
}

fn add(nodes: &Nodes, dry_run: bool, out: &mut impl Write) -> Result<(), Failure> {
    let file = nodes.command_config.as_deref().ok_or_else(|| {
        let words =
            "You must supply the configuration file of the controller you are adding when using add-controller.";
        Failure::failed(words)
    })?;
    if !file.exists() {
        return Err(Failure::Failed(format!("Properties file {} does not exist.", file.display())));
    }

    let properties = read_properties(file)?;
    let controller = NewController::of(&properties).map_err(Failure::Failed)?;
    let id = controller.id;
    let directory = directory_id(&locate(&controller.directory, file))?;
    let description =
        format!("controller {id} with directory id {directory} and endpoints: {}", controller.endpoints());

    if dry_run {
        return Ok(writeln!(out, "DRY RUN of adding {description}")?);
    }
    block_on(async {
        let mut cluster = nodes.connect_by(&properties).await?;
        cluster.add_raft_voter(id, directory, &controller.listeners).await?;
        Ok(writeln!(out, "Added {description}")?)
    })
}

/// Also looks for a relative directory beside the properties file, because the nodes of a local cluster run there.
fn locate(directory: &Path, file: &Path) -> PathBuf {
    let is_formatted = |directory: &Path| directory.join(meta_properties::NAME).exists();
    let beside = file.with_file_name("").join(directory);
    if !is_formatted(directory) && is_formatted(&beside) { beside } else { directory.to_owned() }
}

/// Reads the directory ID from `meta.properties`.
fn directory_id(directory: &Path) -> Result<Uuid, Failure> {
    let path = directory.join(meta_properties::NAME);
    let read = meta_properties::load(&*Host::real().disk, &path);
    let cannot = || Failure::Failed(format!("Unable to read meta.properties from {}", directory.display()));
    let properties = read.ok().flatten().ok_or_else(cannot)?;
    properties.directory_id.ok_or_else(|| Failure::Failed(format!("No directory id found in {}", directory.display())))
}

fn remove(nodes: &Nodes, id: i32, directory: &str, dry_run: bool, out: &mut impl Write) -> Result<(), Failure> {
    if id < 0 {
        return Err(Failure::Failed(format!("Invalid negative --controller-id: {id}")));
    }
    let directory: Uuid = directory
        .parse()
        .map_err(|error| Failure::Failed(format!("Failed to parse --controller-directory-id: {error}")))?;

    let controller = format!("KRaft controller {id} with directory id {directory}");
    if dry_run {
        return Ok(writeln!(out, "DRY RUN of removing {controller}")?);
    }
    block_on(async {
        nodes.connect().await?.remove_raft_voter(id, directory).await?;
        Ok(writeln!(out, "Removed {controller}")?)
    })
}

fn unregister(nodes: &Nodes, id: i32, dry_run: bool, out: &mut impl Write) -> Result<(), Failure> {
    if dry_run {
        return Ok(writeln!(out, "DRY RUN of unregistering KRaft controller {id}")?);
    }

    let retry = format!("To try again, run `yeoul cluster unregister-controller --bootstrap-server BROKER --id {id}`");
    block_on(async {
        let result = nodes.connect().await?.unregister_controller(id).await;
        result.map_err(|error| Failure::Failed(format!("Failed to unregister controller {id}: {error}\n{retry}")))?;
        Ok(writeln!(out, "Unregistered KRaft controller {id}")?)
    })
}

#[derive(Clone, Copy, Default)]
struct DescribeOptions {
    status: bool,
    replication: bool,
    human_readable: bool,
}

fn check_options(options: DescribeOptions) -> Result<(), &'static str> {
    match (options.status, options.replication) {
        (true, true) => Err("Only one of --status or --replication should be specified with describe sub-command"),
        (false, false) => Err("One of --status or --replication must be specified with describe sub-command"),
        (true, false) if options.human_readable => {
            Err("The option --human-readable is only supported along with --replication")
        }
        _ => Ok(()),
    }
}

/// Returns a row for each node: the leader, the followers, then the observers. If `now_ms` is given, times are relative
/// to it. An unknown time is -1 in text and null in JSON.
fn table(quorum: &DescribedQuorum, now_ms: Option<i64>, output: Output) -> Table {
    let mut table = Table::new(&[
        "NodeId",
        "DirectoryId",
        "LogEndOffset",
        "Lag",
        "LastFetchTimestamp",
        "LastCaughtUpTimestamp",
        "Status",
    ]);

    let leader_id = quorum.state.leader_id;
    let end = leader(quorum).map_or(0, |leader| leader.log_end_offset);
    let is_leader = |voter: &&ReplicaState| voter.replica_id == leader_id;
    let voters = || quorum.state.current_voters.iter();
    let time = |time: i64| match now_ms {
        Some(now) if time >= 0 => json!(format!("{} ms ago", now - time)),
        _ if time < 0 && output == Output::Json => Value::Null,
        _ => json!(time),
    };
    let mut add = |status: &str, node: &ReplicaState| {
        table.add([
            json!(node.replica_id),
            json!(node.replica_directory_id.to_string()),
            json!(node.log_end_offset),
            json!(end - node.log_end_offset),
            time(node.last_fetch_timestamp),
            time(node.last_caught_up_timestamp),
            json!(status),
        ]);
    };

    for node in voters().filter(is_leader) {
        add("Leader", node);
    }
    for node in voters().filter(|voter| !is_leader(voter)) {
        add("Follower", node);
    }
    for node in quorum.state.observers.iter() {
        add("Observer", node);
    }
    table
}

fn leader(quorum: &DescribedQuorum) -> Option<&ReplicaState> {
    quorum.state.current_voters.iter().find(|voter| voter.replica_id == quorum.state.leader_id)
}

/// The summary of the quorum.
struct Status<'a> {
    cluster_id: &'a str,
    quorum: &'a DescribedQuorum,
    max_lag: i64,
    max_lag_ms: i64,
}

impl Status<'_> {
    fn of<'a>(cluster_id: &'a str, quorum: &'a DescribedQuorum) -> Status<'a> {
        let leader = leader(quorum);
        let end = leader.map_or(0, |leader| leader.log_end_offset);
        let caught_up = leader.map_or(-1, |leader| leader.last_caught_up_timestamp);

        let voters = || quorum.state.current_voters.iter();
        let max_lag = voters().map(|voter| end - voter.log_end_offset).max().unwrap_or(0);
        // A time of -1 is unknown.
        let max_lag_ms = match voters().map(|voter| voter.last_caught_up_timestamp).min() {
            Some(oldest) if oldest >= 0 && caught_up >= 0 && max_lag > 0 => caught_up - oldest,
            Some(oldest) if max_lag > 0 && oldest < 0 => -1,
            _ => 0,
        };
        Status { cluster_id, quorum, max_lag, max_lag_ms }
    }
}

fn show_status(status: &Status<'_>, output: Output) -> String {
    let state = &status.quorum.state;
    let nodes = |replicas: &[ReplicaState]| replicas.iter().map(|it| node(it, status.quorum)).collect();
    let voters: Vec<Value> = nodes(&state.current_voters);
    let observers: Vec<Value> = nodes(&state.observers);

    if output == Output::Json {
        let json = json!({
            "clusterId": status.cluster_id,
            "leaderId": state.leader_id,
            "leaderEpoch": state.leader_epoch,
            "highWatermark": state.high_watermark,
            "maxFollowerLag": status.max_lag,
            "maxFollowerLagTimeMs": status.max_lag_ms,
            "currentVoters": voters,
            "currentObservers": observers,
        });
        return format!("{json}\n");
    }

    format!(
        "ClusterId:              {}\nLeaderId:               {}\nLeaderEpoch:            {}\n\
         HighWatermark:          {}\nMaxFollowerLag:         {}\nMaxFollowerLagTimeMs:   {}\n\
         CurrentVoters:          [{}]\nCurrentObservers:       [{}]\n",
        status.cluster_id,
        state.leader_id,
        state.leader_epoch,
        state.high_watermark,
        status.max_lag,
        status.max_lag_ms,
        listed(&voters),
        listed(&observers)
    )
}

/// Returns a node as JSON, with its directory ID and its endpoints if they are known.
fn node(replica: &ReplicaState, quorum: &DescribedQuorum) -> Value {
    let mut node = json!({"id": replica.replica_id});
    if !replica.replica_directory_id.is_zero() {
        node["directoryId"] = json!(replica.replica_directory_id.to_string());
    }
    if let Some(known) = quorum.nodes.iter().find(|node| node.node_id == replica.replica_id) {
        let listeners = known.listeners.iter();
        let endpoint = |it: &protocol::messages::describe_quorum_response::Listener| {
            format!("{}://{}", it.name, config::HostPort(&it.host, it.port))
        };
        node["endpoints"] = listeners.map(endpoint).collect();
    }
    node
}

/// Formats the nodes like Kafka's tool: JSON objects with a blank after each colon and comma.
fn listed(nodes: &[Value]) -> String {
    let field = |name: &str, node: &Value| node.get(name).map(|value| format!("\"{name}\": {value}"));
    let object = |node: &Value| {
        let fields = ["id", "directoryId", "endpoints"].iter().filter_map(|name| field(name, node));
        format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
    };
    nodes.iter().map(object).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_quorum_response::{Listener, Node, PartitionData};

    use super::*;

    fn replica(replica_id: i32, log_end_offset: i64, last_caught_up_timestamp: i64) -> ReplicaState {
        ReplicaState {
            replica_id,
            log_end_offset,
            last_caught_up_timestamp,
            last_fetch_timestamp: last_caught_up_timestamp,
            ..ReplicaState::default()
        }
    }

    fn quorum() -> DescribedQuorum {
        let listener = Listener { name: "CONTROLLER".to_owned(), host: "localhost".to_owned(), port: 9093 };
        let state = PartitionData {
            leader_id: 2,
            leader_epoch: 4,
            high_watermark: 98,
            current_voters: vec![replica(1, 90, 1_000), replica(2, 100, 1_500)],
            observers: vec![replica(7, 99, 1_400)],
            ..PartitionData::default()
        };
        let node = Node { node_id: 2, listeners: vec![listener] };
        DescribedQuorum { state, nodes: vec![node] }
    }

    #[test]
    fn the_leader_is_first_and_the_lag_is_relative_to_its_log_end_offset() {
        let text = table(&quorum(), Some(2_000), Output::Text).text();
        let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split('\t').map(str::trim).collect()).collect();
        assert_eq!(rows[1], ["2", "AAAAAAAAAAAAAAAAAAAAAA", "100", "0", "500 ms ago", "500 ms ago", "Leader", ""]);
        assert_eq!(rows[2][3], "10");
        assert_eq!(rows[3][6], "Observer");
    }

    #[test]
    fn the_status_contains_the_maximum_lag_and_the_endpoints_of_the_voters() {
        let quorum = quorum();
        let text = show_status(&Status::of("c", &quorum), Output::Text);
        assert_eq!(
            text,
            "ClusterId:              c\nLeaderId:               2\nLeaderEpoch:            4\n\
             HighWatermark:          98\nMaxFollowerLag:         10\nMaxFollowerLagTimeMs:   500\n\
             CurrentVoters:          [{\"id\": 1}, {\"id\": 2, \"endpoints\": [\"CONTROLLER://localhost:9093\"]}]\n\
             CurrentObservers:       [{\"id\": 7}]\n"
        );
    }

    #[test]
    fn describe_needs_either_status_or_replication() {
        let none = DescribeOptions::default();
        assert!(check_options(DescribeOptions { status: true, replication: true, ..none }).is_err());
        assert!(check_options(none).is_err());
        assert!(check_options(DescribeOptions { status: true, human_readable: true, ..none }).is_err());
        assert_eq!(check_options(DescribeOptions { replication: true, human_readable: true, ..none }), Ok(()));
    }
}

//! `yeoul local-cluster`: a cluster on this machine, for experiments with failures.
//!
//! `start` runs the supervisor, which is the parent of one `yeoul server` process for each node.
//! The other subcommands send requests to it.

mod changes;
mod control;
mod directory;
mod node;
mod supervisor;
mod view;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use client::{ClientOptions, Cluster};
use serde_json::json;
use tokio::time::{sleep, timeout};
use yeoul_tools::HELP;
use yeoul_tools::connection::{block_on, connect};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::progress::waiting;
use yeoul_tools::terminal::table::{Form, Output, Table};

use super::rebalance::unregister;
use super::running_brokers::running_brokers;
use super::server::{default_data, program};
use control::{Operation, Request, Status};
use directory::{NODES_MAX, Root};
use node::{NodeStatus, State, brokers, has_majority};
use view::{ClusterView, Observer};

const EXAMPLES: &str = "\
  yeoul local-cluster start
  yeoul local-cluster kill 2
  yeoul local-cluster status
  yeoul local-cluster restart 2";

/// The pause between two checks of the processes or of the metadata.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time limit for a node to start or stop: a few seconds more than a clean shutdown can take.
const WAIT_MAX: Duration = Duration::from_secs(65);

/// Runs a cluster on this machine, and kills, pauses and restarts its nodes.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct LocalClusterArgs {
    /// Directory for the settings, logs and data of all nodes [default: ~/.local/share/yeoul-cluster]
    #[arg(long, global = true, value_name = "DIR")]
    data: Option<PathBuf>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start all nodes, and print each change in the cluster until Ctrl-C
    #[command(help_template = HELP, before_help = "yeoul local-cluster start")]
    Start(StartArgs),
    /// Show the state of each node
    #[command(help_template = HELP, before_help = "yeoul local-cluster status")]
    Status(Form),
    /// Crash a node with SIGKILL
    #[command(help_template = HELP, before_help = "yeoul local-cluster kill 2")]
    Kill(NodeArgs),
    /// Start a node again; a running node first stops cleanly
    #[command(help_template = HELP, before_help = "yeoul local-cluster restart 2")]
    Restart(NodeArgs),
    /// Freeze a node with SIGSTOP, like a machine that hangs
    #[command(help_template = HELP, before_help = "yeoul local-cluster pause 3")]
    Pause(NodeArgs),
    /// Continue a paused node
    #[command(help_template = HELP, before_help = "yeoul local-cluster resume 3")]
    Resume(NodeArgs),
    /// Add a broker to the running cluster
    #[command(help_template = HELP, before_help = "yeoul local-cluster add")]
    Add,
    /// Stop and unregister a broker without replicas, and delete its folder
    #[command(help_template = HELP, before_help = "yeoul local-cluster remove 4")]
    Remove(NodeArgs),
    /// Stop a node or the whole cluster cleanly
    #[command(help_template = HELP, before_help = "yeoul local-cluster stop 2\n  yeoul local-cluster stop")]
    Stop {
        /// The ID of the node [default: the whole cluster]
        node: Option<i32>,
    },
}

#[derive(Args, Debug)]
struct NodeArgs {
    /// The ID of the node
    node: i32,
}

#[derive(Args, Debug)]
struct StartArgs {
    /// Number of brokers in a new cluster, from 2 to 9; two brokers get a witness as node 3, and the first three nodes
    /// vote [default: 3]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(2..=i64::from(NODES_MAX)))]
    nodes: Option<u16>,
    /// First port of a new cluster; the next node has this port plus 2. A console has the port of its node plus 3,
    /// and a controller plus 21 [default: 9092]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_500))]
    port: Option<u16>,
    /// Override a setting of all nodes for this run; can be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

/// Returns all brokers of the running local cluster that has a broker with this address, even a stopped one.
pub fn brokers_beside(address: &str) -> Option<Vec<String>> {
    let log_dirs = running_brokers().into_iter().flat_map(|broker| broker.log_dirs);
    let mut clusters = log_dirs.filter_map(|log_dir| Root::of_log_dir(&log_dir)).map(|root| root.addresses());
    clusters.find(|addresses| addresses.iter().any(|it| it == address))
}

/// Runs the command.
pub fn run(args: &LocalClusterArgs) -> Result<(), Failure> {
    let default = || default_data().map(|data| data.with_file_name("yeoul-cluster")).map_err(Failure::Failed);
    let root = std::path::absolute(args.data.clone().map_or_else(default, Ok)?)?;
    let root = &Root { path: root, is_default: args.data.is_none() };

    block_on(async {
        let send = async |request| control::send(root, request).await;
        let result = match &args.action {
            Action::Start(start) => return supervisor::run(root, start).await,
            Action::Status(form) => return print_status(&send(Request::Status).await?.nodes, form.output).await,
            Action::Kill(args) => change(root, args.node, Operation::Kill).await?.to_string(),
            Action::Pause(args) => change(root, args.node, Operation::Pause).await?.to_string(),
            Action::Resume(args) => change(root, args.node, Operation::Resume).await?.to_string(),
            Action::Stop { node: Some(id) } => change(root, *id, Operation::Stop).await?.to_string(),
            Action::Stop { node: None } => stop_all(&send(Request::Status).await?)?,
            Action::Restart(args) => restart(root, args.node).await?,
            Action::Add => add(root).await?,
            Action::Remove(args) => remove(root, args.node).await?,
        };
        Ok(stdout().write_lines(result.lines())?)
    })
}

/// Applies an operation to a node, and waits until the process has reacted.
async fn change(root: &Root, id: i32, operation: Operation) -> Result<NodeStatus, Failure> {
    control::send(root, Request::Change(id, operation)).await?;
    wait_for(root, id, async |node, _| operation.is_complete(&node.state).then(|| node.clone())).await
}

/// Creates a broker, and waits until it serves clients.
async fn add(root: &Root) -> Result<String, Failure> {
    let status = control::send(root, Request::Add).await?;
    let started = wait_until_serving(root, status.nodes.last().map_or(0, |node| node.id)).await?;
    Ok(format!("{started}\nTo move partitions to it, run `{}`", rebalance_command(&status, "--execute")))
}

/// Stops a broker, unregisters it, and deletes its folder.
async fn remove(root: &Root, id: i32) -> Result<String, Failure> {
    let status = control::send(root, Request::Status).await?;
    if status.node(id)?.controller_address.is_some() {
        return Err(Failure::failed(format_args!("cannot remove node {id}, because it is also a controller")));
    }

    let others: Vec<String> = brokers(&status.nodes).filter(|it| it.id != id).map(|it| it.address.clone()).collect();
    let cluster = &mut connect(&others, ClientOptions::default()).await?;
    check_no_replicas(cluster, &status, id).await?;
    if status.node(id)?.process.is_some() {
        change(root, id, Operation::Stop).await?;
        // The broker could receive a new partition until it stopped.
        check_no_replicas(cluster, &status, id).await?;
    }

    unregister(cluster, id).await?;
    control::send(root, Request::Remove(id)).await?;
    Ok(format!("node {id} is removed"))
}

async fn check_no_replicas(cluster: &mut Cluster, status: &Status, id: i32) -> Result<(), Failure> {
    if cluster.topics().await?.iter().flat_map(|topic| &topic.partitions).any(|it| it.replica_nodes.contains(&id)) {
        let drain = rebalance_command(status, &format!("--drain {id} --execute"));
        return Err(Failure::failed(format_args!("node {id} still has replicas. Move them with `{drain}`")));
    }
    Ok(())
}

fn rebalance_command(status: &Status, flags: &str) -> String {
    let addresses: Vec<&str> = brokers(&status.nodes).map(|node| node.address.as_str()).collect();
    format!("{} rebalance --bootstrap-server {} {flags}", program(), addresses.join(","))
}

/// Stops the node if it runs, starts it, and waits until it serves clients.
async fn restart(root: &Root, id: i32) -> Result<String, Failure> {
    if control::send(root, Request::Status).await?.node(id)?.process.is_some() {
        change(root, id, Operation::Stop).await?;
    }
    control::send(root, Request::Change(id, Operation::Start)).await?;
    wait_until_serving(root, id).await
}

async fn wait_until_serving(root: &Root, id: i32) -> Result<String, Failure> {
    let outcome = async |node: &NodeStatus, nodes: &[NodeStatus]| match node.state {
        State::Running if !has_majority(nodes) => {
            Some(Ok(format!("{node}, and waits for a majority of the controllers")))
        }
        State::Running if node.is_witness => {
            view::is_serving(node).await.then(|| Ok(format!("{node}, and is the witness")))
        }
        State::Running => view::is_serving(node).await.then(|| Ok(format!("{node}, and serves {}", node.address))),
        _ => Some(Err(Failure::failed(node))),
    };
    wait_for(root, id, outcome).await?
}

/// Polls the supervisor until `outcome` returns a value for the status of a node and of all nodes.
async fn wait_for<T>(
    root: &Root,
    id: i32,
    outcome: impl AsyncFn(&NodeStatus, &[NodeStatus]) -> Option<T>,
) -> Result<T, Failure> {
    let poll = async {
        loop {
            let status = control::send(root, Request::Status).await?;
            match outcome(status.node(id)?, &status.nodes).await {
                Some(outcome) => return Ok(outcome),
                None => sleep(POLL_INTERVAL).await,
            }
        }
    };

    let late = format!("node {id} needs more than {} s. See {}", WAIT_MAX.as_secs(), root.log(id).display());
    waiting(format!("waiting for node {id}"), timeout(WAIT_MAX, poll)).await.unwrap_or(Err(Failure::Failed(late)))
}

fn stop_all(status: &Status) -> Result<String, Failure> {
    // The supervisor stops the brokers and the controllers in two steps.
    if !host::terminate_and_wait(status.supervisor, 2 * WAIT_MAX)? {
        return Err(Failure::failed(format_args!("the cluster still runs as process {}", status.supervisor)));
    }
    Ok("the cluster has stopped".to_owned())
}

async fn print_status(nodes: &[NodeStatus], output: Output) -> Result<(), Failure> {
    let view = Observer::default().observe(nodes).await;
    Ok(stdout().write_text(table(nodes, view.as_ref()).show_plainly(output))?)
}

fn table(nodes: &[NodeStatus], view: Option<&ClusterView>) -> Table {
    let mut table =
        Table::new(&["NODE", "ROLE", "STATE", "PROCESS", "ADDRESS", "CONTROLLER", "REPLICAS", "IN_SYNC", "LEADERS"]);
    for node in nodes {
        let is_active = view.is_some_and(|view| view.active_controller == Some(node.id));
        let role = node.controller_address.as_ref().map(|_| if is_active { "active" } else { "voter" });
        let counts = view.map_or([None; 3], |view| view.counts(node.id).map(Some)).map(|count| json!(count));
        let (kind, address) = if node.is_witness { ("witness", None) } else { ("broker", Some(&node.address)) };
        let cells =
            [json!(node.id), json!(kind), json!(node.state.name()), json!(node.process), json!(address), json!(role)];
        table.add([&cells[..], &counts].concat());
    }
    table
}

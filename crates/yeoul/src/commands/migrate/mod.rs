//! `yeoul migrate`: the tools for a move between Apache Kafka and Yeoul.

mod check;
mod wait;

use clap::{Args, Subcommand};
use client::{ClientError, ClientOptions, Cluster};
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::progress::waiting;

pub(super) use self::check::noticeable_difference;
pub(super) use self::wait::{not_healthy, until_healthy};

const EXAMPLES: &str = "\
  yeoul migrate check --bootstrap-server localhost:9092
  yeoul migrate wait --bootstrap-server localhost:9092";

/// Supports a rolling move between Apache Kafka and Yeoul.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct MigrateArgs {
    #[command(flatten)]
    brokers: Brokers,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Check whether a cluster can move to Yeoul or back, without changing it
    Check(check::Check),
    /// Wait until all nodes run and all replicas are in sync, so that you can stop a node
    Wait(wait::Wait),
}

/// Runs the command.
pub fn run(args: &MigrateArgs) -> Result<(), Failure> {
    match &args.action {
        Action::Wait(wait) => block_on(wait::run(wait, &args.brokers)),
        Action::Check(check) => block_on(check::run(check, &args.brokers)),
    }
}

const WAIT_EXAMPLES: &str = "\
  yeoul wait --bootstrap-server 127.0.0.1:9092 --timeout-seconds 60";

/// The arguments of `wait`, which is `migrate wait` under a name that also suits a rolling restart.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = WAIT_EXAMPLES)]
pub struct WaitArgs {
    #[command(flatten)]
    brokers: Brokers,
    #[command(flatten)]
    wait: wait::Wait,
}

/// Runs `yeoul wait`.
pub fn wait(args: &WaitArgs) -> Result<(), Failure> {
    block_on(wait::run(&args.wait, &args.brokers))
}

async fn connect(brokers: &Brokers, options: ClientOptions) -> Result<Cluster, ClientError> {
    let servers = brokers.bootstrap_server.join(",");
    waiting(format!("connecting to {servers}"), Cluster::connect(&servers, options)).await
}

fn is_unreachable(error: &ClientError) -> bool {
    matches!(error, ClientError::Connect { .. } | ClientError::NoBroker(_) | ClientError::TimedOut { .. })
}

/// Other commands suggest `yeoul server`. During a move, that would start an empty cluster at the address of the
/// clients.
fn connection_failure(error: ClientError) -> Failure {
    let advice = "Check that the brokers run, and that --bootstrap-server has the addresses that your clients use";
    if is_unreachable(&error) { Failure::failed(format_args!("{error}. {advice}")) } else { error.into() }
}

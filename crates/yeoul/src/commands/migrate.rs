//! `yeoul migrate`: the tools for a move between Apache Kafka and Yeoul.

mod check;
mod wait;

use clap::{Args, Subcommand};

use super::HELP;
use super::cluster::{Brokers, block_on};
use crate::failure::Failure;

/// Supports a rolling move between Apache Kafka and Yeoul.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = check::EXAMPLES)]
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

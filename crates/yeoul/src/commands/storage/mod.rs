//! `yeoul storage`: the subcommands of `kafka-storage`, and Yeoul's own for log directories and the tier's store.

mod claim;
mod download;
mod recover;
mod recover_quorum;

use clap::{Args, Subcommand};
use client::{ClientOptions, Cluster, REPORT_CLIENT_ID};
use config::keys::client::DEFAULT_API_TIMEOUT_MS;
use host::Host;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, DEFAULT_BROKER, Settings};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::stdout;

const EXAMPLES: &str = "\
  yeoul storage format --cluster-id $(yeoul storage random-uuid) --config server.properties --standalone
  yeoul storage info --config server.properties
  yeoul storage recover --config server.properties";

/// The subcommand.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, disable_help_subcommand = true)]
pub struct StorageArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    #[command(flatten)]
    Kafka(yeoul_tools::storage::Action),
    /// Recover log directories after a crash, so that Apache Kafka can use them
    Recover(recover::RecoverArgs),
    /// Make this node the only voter, after half or more of the controllers have lost their metadata log for good
    RecoverQuorum(recover_quorum::RecoverQuorumArgs),
    /// Let a barred copy of a cluster use the store of the tier, after its owner has stopped for good
    Claim(claim::ClaimArgs),
    /// Copy the tiered records into the log directories of a stopped broker, for the way back to Apache Kafka
    Download(download::DownloadArgs),
}

/// Runs the command.
pub fn run(args: StorageArgs) -> Result<(), Failure> {
    match args.action {
        Action::Kafka(action) => yeoul_tools::storage::run(action),
        Action::Recover(args) => recover::run(&Host::real(), &args, &mut stdout()),
        Action::RecoverQuorum(args) => recover_quorum::run(&Host::real(), &args, &mut stdout()),
        Action::Claim(args) => claim::run(&args, &mut stdout()),
        Action::Download(args) => download::run(&Host::real(), &args, &mut stdout()),
    }
}

/// Connects with the client id for which brokers list Yeoul's own requests.
pub(super) async fn connect(brokers: &Brokers) -> Result<Cluster, Failure> {
    let options =
        Settings::read(brokers.command_config.as_deref(), &[])?.client(REPORT_CLIENT_ID, DEFAULT_API_TIMEOUT_MS)?;
    // Under the name of Kafka's script, the program chooses no address.
    let servers =
        if brokers.bootstrap_server.is_empty() { &[DEFAULT_BROKER.to_owned()] } else { &brokers.bootstrap_server[..] };
    yeoul_tools::connection::connect(servers, ClientOptions { client_id: REPORT_CLIENT_ID.to_owned(), ..options }).await
}

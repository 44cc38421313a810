//! `yeoul storage`: manages the log directories of a stopped broker, and restores a cluster. Replaces `kafka-storage`.

mod claim;
mod download;
mod format;
mod info;
mod initial_voters;
mod kept;
mod objects;
mod recover;
mod recover_quorum;
mod restore;
mod scram;

use std::io::Write;
use std::path::{Path, PathBuf};

use ::config::keys::client::DEFAULT_API_TIMEOUT_MS;
use ::config::{BrokerConfig, Properties};
use clap::{Args, Subcommand};
use client::{ClientOptions, Cluster, REPORT_CLIENT_ID};
use host::Host;

use super::HELP;
use crate::connection::{Brokers, DEFAULT_BROKER, Settings, read_properties, resolve_references};
use crate::feature_levels;
use crate::java::uuid::random_uuid;
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::table::Form;

pub use format::scram_credential;
pub use restore::RestoreArgs;
pub use restore::offline::OfflineRestore;

const EXAMPLES: &str = "\
  yeoul storage format --cluster-id $(yeoul storage random-uuid) --config server.properties --standalone
  yeoul storage info --config server.properties
  yeoul storage recover --config server.properties";

const VERIFY_EXAMPLES: &str = "\
  yeoul backup verify --from s3://bucket/yeoul
  yeoul backup verify orders";

/// The subcommand.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, disable_help_subcommand = true)]
pub struct StorageArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Format the log directories of a new node
    Format(format::FormatArgs),
    /// Show the cluster ID, node ID and problems of the log directories
    #[command(help_template = HELP, before_help = "yeoul storage info --config server.properties")]
    Info(Info),
    /// Generate a random UUID, for example for a cluster
    #[command(help_template = HELP, before_help = "yeoul storage random-uuid")]
    RandomUuid,
    /// Show the default feature levels of a release
    #[command(help_template = HELP, before_help = "yeoul storage version-mapping --release-version 4.0")]
    VersionMapping(Release),
    /// Show the dependencies of feature levels
    #[command(help_template = HELP, before_help = "yeoul storage feature-dependencies --feature transaction.version=2")]
    FeatureDependencies(Levels),
    /// Recover log directories after a crash, so that Apache Kafka can use them
    Recover(recover::RecoverArgs),
    /// Make this node the only voter, after half or more of the controllers have lost their metadata log for good
    RecoverQuorum(recover_quorum::RecoverQuorumArgs),
    /// The same as `yeoul backup restore`
    #[command(hide = true)]
    Restore(RestoreArgs),
    /// The same as `yeoul backup deleted`
    #[command(hide = true)]
    Deleted(kept::DeletedArgs),
    /// The same as `yeoul backup purge`
    #[command(hide = true)]
    Purge(kept::PurgeArgs),
    /// Let a barred copy of a cluster use the store of the tier, after its owner has stopped for good
    Claim(claim::ClaimArgs),
    /// Copy the tiered records into the log directories of a stopped broker, for the way back to Apache Kafka
    Download(download::DownloadArgs),
}

/// The commands of `yeoul backup` that `storage` also runs.
#[derive(Debug, Subcommand)]
pub enum BackupAction {
    /// Read and check a backup or the kept copy of a deleted topic, and write nothing
    #[command(before_help = VERIFY_EXAMPLES, mut_arg("dry_run", |flag| flag.hide(true)))]
    Verify(RestoreArgs),
    /// Fill a new cluster from the backup of a lost one, or bring a deleted topic back
    Restore(RestoreArgs),
    /// List the deleted topics whose copies the store still keeps
    Deleted(kept::DeletedArgs),
    /// Delete the kept copies of a deleted topic now
    Purge(kept::PurgeArgs),
}

impl BackupAction {
    /// Runs the command.
    ///
    /// # Errors
    /// The caller prints the failure with [`Failure::report`].
    pub fn run(self) -> Result<(), Failure> {
        let action = match self {
            BackupAction::Verify(args) => Action::Restore(args.into_dry_run()),
            BackupAction::Restore(args) => Action::Restore(args),
            BackupAction::Deleted(args) => Action::Deleted(args),
            BackupAction::Purge(args) => Action::Purge(args),
        };
        run(StorageArgs { action })
    }
}

/// The properties file of a node.
#[derive(Args, Debug)]
pub struct ConfigFile {
    /// Kafka's `server.properties`
    #[arg(long, short, value_name = "FILE")]
    config: PathBuf,
}

/// The arguments of `storage info`.
#[derive(Args, Debug)]
struct Info {
    #[command(flatten)]
    file: ConfigFile,
    #[command(flatten)]
    form: Form,
}

/// The arguments of `storage version-mapping`.
#[derive(Args, Debug)]
struct Release {
    /// A release such as 4.4 or 4.0-IV1 [default: the latest]
    #[arg(long, short, value_name = "VERSION")]
    release_version: Option<String>,
    #[command(flatten)]
    form: Form,
}

/// The arguments of `storage feature-dependencies`.
#[derive(Args, Debug)]
struct Levels {
    /// A feature and its level, for example group.version=1
    #[arg(long, short, required = true, value_name = "FEATURE=LEVEL")]
    feature: Vec<String>,
    #[command(flatten)]
    form: Form,
}

/// Runs the command.
pub fn run(args: StorageArgs) -> Result<(), Failure> {
    let mut out = stdout();
    match args.action {
        Action::Format(args) => format::run(&Host::real(), &args, &mut out),
        Action::Info(Info { file, form }) => {
            info::run(&Host::real(), &read_config(&file.config)?, form.output, &mut out)
        }
        Action::RandomUuid => Ok(writeln!(out, "{}", random_uuid(&*Host::real().random))?),
        Action::VersionMapping(Release { release_version, form }) => {
            let text = feature_levels::version_mapping(release_version.as_deref(), form.output)?;
            Ok(out.write_text(text)?)
        }
        Action::FeatureDependencies(Levels { feature, form }) => {
            Ok(out.write_text(feature_levels::dependencies(&feature, form.output)?)?)
        }
        Action::RecoverQuorum(args) => recover_quorum::run(&Host::real(), &args, &mut out),
        Action::Restore(args) => restore::run(&Host::real(), &args, &mut out),
        Action::Deleted(args) => kept::show(&args, &mut out),
        Action::Purge(args) => kept::purge(&args, &mut out),
        Action::Claim(args) => claim::run(&args, &mut out),
        Action::Download(args) => download::run(&Host::real(), &args, &mut out),
        Action::Recover(args) => recover::run(&Host::real(), &args, &mut out),
    }
}

/// Reads the settings of a node. The error has a line for each invalid setting.
fn read_config(file: &Path) -> Result<BrokerConfig, Failure> {
    config_of(&read_properties(file)?)
}

fn config_of(properties: &Properties) -> Result<BrokerConfig, Failure> {
    let properties = resolve_references(properties).map_err(Failure::Failed)?;
    let (config, notices) = BrokerConfig::of_stopped_node(&properties).map_err(|errors| {
        let lines: Vec<String> = errors.iter().map(|error| properties.located(&error.to_string())).collect();
        Failure::Failed(lines.join("\n"))
    })?;
    for notice in notices.iter() {
        tracing::debug!(?notice, "setting");
    }
    Ok(config)
}

/// Connects with the client id for which brokers list Yeoul's own requests.
async fn connect(brokers: &Brokers) -> Result<Cluster, Failure> {
    let options =
        Settings::read(brokers.command_config.as_deref(), &[])?.client(REPORT_CLIENT_ID, DEFAULT_API_TIMEOUT_MS)?;
    // Under the name of Kafka's script, the program chooses no address.
    let servers =
        if brokers.bootstrap_server.is_empty() { &[DEFAULT_BROKER.to_owned()] } else { &brokers.bootstrap_server[..] };
    crate::connection::connect(servers, ClientOptions { client_id: REPORT_CLIENT_ID.to_owned(), ..options }).await
}

/// Returns the log directories of a node, including the directory of the metadata log.
fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut directories = config.node.log_dirs.clone();
    if !directories.contains(&config.node.metadata_log_dir) {
        directories.push(config.node.metadata_log_dir.clone());
    }
    directories
}

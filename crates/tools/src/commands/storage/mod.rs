//! `yeoul storage`: manages the log directories of a stopped broker. Replaces `kafka-storage`.

mod format;
mod info;
mod initial_voters;
mod scram;

use std::io::Write;
use std::path::{Path, PathBuf};

use ::config::{BrokerConfig, Properties};
use clap::{Args, Subcommand};
use host::Host;

use super::HELP;
use crate::connection::{read_properties, resolve_references};
use crate::feature_levels;
use crate::java::uuid::random_uuid;
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::table::Form;

pub use format::{endpoints, scram_credential};

/// A subcommand of `kafka-storage`.
#[derive(Debug, Subcommand)]
pub enum Action {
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
}

/// The properties file of a node.
#[derive(Args, Debug)]
pub struct ConfigFile {
    /// Kafka's `server.properties`
    #[arg(long, short, value_name = "FILE")]
    pub config: PathBuf,
}

/// The arguments of `storage info`.
#[derive(Args, Debug)]
pub struct Info {
    #[command(flatten)]
    file: ConfigFile,
    #[command(flatten)]
    form: Form,
}

/// The arguments of `storage version-mapping`.
#[derive(Args, Debug)]
pub struct Release {
    /// A release such as 4.4 or 4.0-IV1 [default: the latest]
    #[arg(long, short, value_name = "VERSION")]
    release_version: Option<String>,
    #[command(flatten)]
    form: Form,
}

/// The arguments of `storage feature-dependencies`.
#[derive(Args, Debug)]
pub struct Levels {
    /// A feature and its level, for example group.version=1
    #[arg(long, short, required = true, value_name = "FEATURE=LEVEL")]
    feature: Vec<String>,
    #[command(flatten)]
    form: Form,
}

/// Runs the command.
pub fn run(action: Action) -> Result<(), Failure> {
    let mut out = stdout();
    match action {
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
    }
}

/// Reads the settings of a node. The error has a line for each invalid setting.
pub fn read_config(file: &Path) -> Result<BrokerConfig, Failure> {
    config_of(&read_properties(file)?)
}

/// Like [`read_config`], for properties that are read already.
pub fn config_of(properties: &Properties) -> Result<BrokerConfig, Failure> {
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

/// Returns the log directories of a node, including the directory of the metadata log.
pub fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut directories = config.node.log_dirs.clone();
    if !directories.contains(&config.node.metadata_log_dir) {
        directories.push(config.node.metadata_log_dir.clone());
    }
    directories
}

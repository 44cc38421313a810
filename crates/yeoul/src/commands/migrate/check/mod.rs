//! `yeoul migrate check`: says whether a cluster can move, and names each hindrance with its remedy.
//!
//! `survey` and `sampling` collect the `facts` with requests that change nothing. The other modules are pure rules.
//! Wherever the server has its own check, they call it, so that the verdict follows the server: `BrokerConfig::new` and
//! `server::security_errors` judge the settings of each node. The other rules find the values that Yeoul accepts but
//! does not follow, and the states in which no node may stop.

mod described;
mod facts;
mod features;
mod findings;
mod health;
mod ignored;
mod listeners;
mod logs;
mod node_settings;
mod report;
mod resource_settings;
mod sampling;
mod startup;
mod survey;
#[cfg(test)]
mod tests;
mod user_groups;
mod way_back;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use client::ClientOptions;
use config::Properties;
use config::keys::broker::*;
use config::keys::client::{BOOTSTRAP_SERVERS, DEFAULT_API_TIMEOUT_MS, SECURITY_PROTOCOL};
use host::RealDisk;
use server::Secrets;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, CLUSTER, Settings, read_properties, resolve_references};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::progress::waiting;
use yeoul_tools::terminal::table::{Form, Output};

use super::{connect, connection_failure};
use crate::commands::server::{container, environment};
use facts::{Facts, NodeFile, Program};
use findings::Findings;
pub use ignored::noticeable_difference;
use startup::Startup;
use survey::ControllerAccess;

const EXAMPLES: &str = "\
  yeoul migrate check --bootstrap-server localhost:9092
  yeoul migrate check --bootstrap-server localhost:9092 --config server.properties
  yeoul migrate check --bootstrap-server localhost:9092 --to apache-kafka --output json";

/// The default time for the retries of a request. A cluster without a quorum must not delay the report for minutes.
const RETRY_FOR: Duration = Duration::from_secs(20);

/// Checks whether a cluster can move to Yeoul or back.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct Check {
    /// The program that the nodes will run
    #[arg(long, value_enum, value_name = "PROGRAM", default_value_t = Program::Yeoul)]
    to: Program,
    /// Also check this server.properties of a node on this machine, with its key stores and secrets; can be repeated
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    #[command(flatten)]
    form: Form,
    /// Addresses of the controllers that are not brokers [default: the addresses of the voters]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', help_heading = CLUSTER)]
    bootstrap_controller: Vec<String>,
    /// Properties file with client settings for the controllers [default: the file of --command-config]
    #[arg(long, value_name = "FILE", help_heading = CLUSTER)]
    controller_config: Option<PathBuf>,
}

/// Prints the report. Fails if it contains a blocker.
pub async fn run(args: &Check, brokers: &Brokers) -> Result<(), Failure> {
    if brokers.bootstrap_server.is_empty() {
        let reason =
            "add --bootstrap-server with the addresses of the brokers, because controllers do not describe topics";
        return Err(Failure::Usage(reason.to_owned()));
    }

    let files = args.config.iter().map(|path| read_file(path)).collect::<Result<_, _>>()?;
    let options = args.controller_config.as_deref().map(|file| client_options(Some(file))).transpose()?;
    let controllers = ControllerAccess { addresses: args.bootstrap_controller.clone(), options };

    let cluster =
        connect(brokers, client_options(brokers.command_config.as_deref())?).await.map_err(connection_failure)?;
    let facts = waiting("checking the cluster", survey::take(cluster, &controllers, args.to)).await?;
    let connection_flags = brokers.words().iter().map(|word| text::shell_word(word)).collect::<Vec<_>>().join(" ");
    let facts = Facts { files, connection_flags, ..facts };

    let findings = judge(&facts, args.to);
    let printed = match args.form.output {
        Output::Text => stdout().write_text(report::text(&facts, &findings, args.to) + "\n"),
        Output::Json => writeln!(stdout(), "{}", report::json(&facts, &findings, args.to)),
    };
    // A closed pipe must not turn a blocker into the exit code 0.
    if findings.blockers() > 0 { Err(Failure::Reported) } else { Ok(printed?) }
}

/// Applies all rules.
fn judge(facts: &Facts, target: Program) -> Findings {
    let mut findings = Findings::default();
    health::judge(facts, &mut findings);
    for file in facts.files.iter() {
        node_settings::compare_with_node(facts, file, &mut findings);
    }

    match target {
        Program::Yeoul => {
            features::judge(facts, &mut findings);
            node_settings::judge(facts, &mut findings);
            resource_settings::judge(facts, &mut findings);
            user_groups::judge(facts, &mut findings);
            logs::judge(facts, &mut findings);
        }
        Program::ApacheKafka => way_back::judge(facts, &mut findings),
    }
    findings
}

fn client_options(file: Option<&Path>) -> Result<ClientOptions, Failure> {
    let settings = Settings::read(file, &[])?;
    let options = settings.client("yeoul-admin", DEFAULT_API_TIMEOUT_MS)?;
    Ok(ClientOptions { retry_for: settings.millis(DEFAULT_API_TIMEOUT_MS, RETRY_FOR)?, ..options })
}

fn read_file(path: &Path) -> Result<NodeFile, Failure> {
    let written = read_properties(path)?;
    if has_only_client_settings(&written) {
        let advice = "--config needs the server.properties of a node. For client settings, use --command-config";
        return Err(Failure::Usage(format!("{} contains client settings, but {advice}", path.display())));
    }

    let (properties, reference_error) = match resolve_references(&written) {
        Ok(resolved) => (resolved, None),
        Err(error) => (written.clone(), Some(error)),
    };
    let secrets = if reference_error.is_none() { Secrets::Readable } else { Secrets::Hidden };
    let mut startup = Startup::of(&properties, secrets);
    if let Some(config) = &startup.config {
        // The image reads all variables.
        if !container::is_inside() {
            startup.setting_errors.extend(environment::check_unused(&written, config).err());
        }
        startup.security_errors.extend(server::check_stored_protections(config, &RealDisk::DURABLE).err());
    }
    Ok(NodeFile { path: path.display().to_string(), properties, reference_error, startup })
}

/// Some of Kafka's tools read their client settings from `--config`, so operators confuse the flags.
fn has_only_client_settings(file: &Properties) -> bool {
    let has_any = |keys: &[&str]| keys.iter().any(|key| file.get(key).is_some());
    has_any(&[SECURITY_PROTOCOL.name, BOOTSTRAP_SERVERS.name])
        && !has_any(&[PROCESS_ROLES.name, NODE_ID.name, BROKER_ID.name, LISTENERS.name])
}

//! `yeoul security init`: creates everything that a secured broker or cluster and its first client need.

mod plan;
mod services;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use config::{BrokerConfig, ConfigError, Properties};
use data_encoding::HEXLOWER;
use host::Host;
use protocol::{Secret, Uuid};
use quorum::Formatting;
use tls::{Authority, Curve, Purpose};
use yeoul_tools::HELP;
use yeoul_tools::storage::scram_credential;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::{Print, stdout};

use plan::{AUTHORITY, CLIENT_KEY_STORE, MECHANISMS, NODE_KEY_STORE, NODE_NAME, Node, Plan, SERVER_SETTINGS};
use services::Services;

use crate::private_files::{create, create_folder};

const EXAMPLES: &str = "\
  yeoul security init
  yeoul security init /etc/yeoul --host kafka.example.com --host 10.0.0.5
  yeoul security init /var/lib/yeoul --nodes one.example.com,two.example.com,three.example.com
  yeoul security init live --nodes a,b,c --racks 1,2,3 --store s3://bucket/yeoul --backup --remote-http --registry";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// The authority outlives several generations of certificates.
const AUTHORITY_DAYS: u32 = 3650;

/// The arguments of `security`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct SecurityArgs {
    #[command(subcommand)]
    command: SecurityCommand,
}

#[derive(Debug, Subcommand)]
enum SecurityCommand {
    /// Create certificates, a first user, settings and log directories for a new secured broker or cluster
    Init(InitArgs),
}

#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
struct InitArgs {
    /// Directory for the files; created if it does not exist. No file is overwritten
    #[arg(value_name = "DIR", default_value = "yeoul-security")]
    directory: PathBuf,
    /// Host name or address for the certificates; can be repeated.
    /// A single node advertises the first [default: 127.0.0.1]
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<String>,
    /// Host of each node of a cluster, separated by commas; a host can occur several times
    #[arg(long, value_name = "HOSTS", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Host of a witness, for a cluster with two --nodes, or with --racks that alternate between two zones
    #[arg(long, value_name = "HOST", requires = "nodes")]
    witness: Option<String>,
    /// Port for logins with a password; nodes use the next two ports. Each further node on the same host adds 10
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Name of the first user, which has all permissions
    #[arg(long, value_name = "NAME", default_value = "admin", value_parser = plan::user_name)]
    user: String,
    /// Days until the certificates of the nodes and the client expire
    #[arg(long, default_value_t = 825, value_parser = clap::value_parser!(u32).range(1..=i64::from(AUTHORITY_DAYS)))]
    days: u32,
    /// Elliptic curve of the keys. P-384 is stronger; P-256 needs less CPU time for each new connection
    #[arg(long, default_value = "P-384", value_parser = curves())]
    curve: Curve,
    #[command(flatten)]
    services: Services,
}

fn curves() -> impl TypedValueParser<Value = Curve> {
    PossibleValuesParser::new(["P-256", "P-384"]).map(|name| if name == "P-256" { Curve::P256 } else { Curve::P384 })
}

/// Writes the files, formats the log directories, and prints the next commands.
pub fn run(args: &SecurityArgs) -> Result<(), Failure> {
    let SecurityCommand::Init(args) = &args.command;
    let host = Host::real();
    if args.witness.is_some() && args.nodes.len() != 2 && !args.services.has_two_zones() {
        let message = "--witness needs exactly two hosts in --nodes, or --racks with pairs of the same two zones, such as \
            a,b,a,b. Brokers in three zones need no witness.";
        return Err(Failure::Usage(message.to_owned()));
    }
    if !args.services.racks.is_empty() && args.services.racks.len() != args.nodes.len() {
        return Err(Failure::Usage("--racks needs one rack for each host in --nodes.".to_owned()));
    }

    let hosts = [&args.nodes, args.witness.as_slice()].concat();
    let plan = Plan {
        has_witness: args.witness.is_some(),
        nodes: plan::nodes(&hosts, &args.hosts, args.port).map_err(Failure::Failed)?,
        directory: plan::directory(&std::path::absolute(&args.directory)?).map_err(Failure::Failed)?,
        user: args.user.clone(),
        password: HEXLOWER.encode(&random(&host)),
        services: args.services.clone(),
    };

    // Check everything before the first file exists.
    for node in &plan.nodes {
        config_of(&plan, node)?;
    }
    let files = files(&host, &plan, args.curve, args.days).map_err(Failure::failed)?;
    check_absent(
        files.iter().map(|(path, _)| path.clone()).chain(plan.nodes.iter().map(|node| plan.data(node).into())),
    )?;

    for (path, content) in &files {
        create(path, content.expose()).map_err(|error| Failure::failed(format_args!("{}: {error}", path.display())))?;
    }

    let cluster_id = Uuid::from_random(random(&host)).to_string();
    for node in &plan.nodes {
        format(&host, &plan, node, &cluster_id)?;
    }
    Ok(stdout().write_text(plan.instructions(&super::server::program()))?)
}

/// Returns bytes for a password, a salt or an id.
pub(super) fn random(host: &Host) -> [u8; 16] {
    let mut bytes = [0; 16];
    host.random.fill(&mut bytes);
    bytes
}

/// Returns the path and the content of each file.
fn files(host: &Host, plan: &Plan, curve: Curve, days: u32) -> Result<Vec<(PathBuf, Secret)>, ConfigError> {
    // The clock of another machine can be behind.
    let validity = |days: u32| SystemTime::now() - DAY..SystemTime::now() + DAY * days;
    // Libraries search a trust store by name, and some try only the first authority with that name.
    let name = format!("Yeoul certificate authority {}", HEXLOWER.encode(&random(host)[..8]));
    let authority = Authority::new(&name, curve, validity(AUTHORITY_DAYS))?;
    let trusted = Secret::from(authority.own().certificate.as_str());

    let root = Path::new(&plan.directory);
    let mut files = vec![
        (root.join(AUTHORITY), trusted.clone()),
        (root.join("ca.key"), authority.own().key.clone()),
        (root.join(CLIENT_KEY_STORE), authority.issue(&plan.user, Purpose::Client, validity(days))?.key_store()),
    ];
    files.extend(plan.client_files().map(|(name, text)| (root.join(name), text.into())));

    for node in &plan.nodes {
        let folder = PathBuf::from(plan.folder(node));
        let issued = authority.issue(NODE_NAME, Purpose::Node(&node.names), validity(days))?;
        if folder != root {
            files.push((folder.join(AUTHORITY), trusted.clone()));
        }
        files.push((folder.join(NODE_KEY_STORE), issued.key_store()));
        files.push((folder.join(SERVER_SETTINGS), plan.server_settings(node).into()));
    }
    Ok(files)
}

fn check_absent(mut paths: impl Iterator<Item = PathBuf>) -> Result<(), Failure> {
    let Some(path) = paths.find(|path| fs::symlink_metadata(path).is_ok()) else { return Ok(()) };
    Err(Failure::failed(format_args!(
        "nothing was created, because {} exists\nhint: use the existing files, or name another directory: yeoul security init DIR",
        path.display()
    )))
}

/// Returns the checked settings of a node.
fn config_of(plan: &Plan, node: &Node) -> Result<BrokerConfig, Failure> {
    let text = plan.server_settings(node);
    // The other files and the printed commands depend on the generated settings.
    let is_repeated = |key: &str| text.lines().filter(|line| line.starts_with(&format!("{key}="))).count() > 1;
    if let Some((key, _)) = plan.services.overrides.iter().find(|(key, _)| is_repeated(key)) {
        return Err(Failure::Usage(format!(
            "The command already sets {key}. Change it in {SERVER_SETTINGS} afterwards."
        )));
    }

    let properties = Properties::parse(&text).map_err(Failure::failed)?;
    let (config, notices) = BrokerConfig::of_stopped_node(&properties).map_err(|errors| Failure::failed(&errors[0]))?;
    match notices.iter().find(|notice| plan.services.overrides.iter().any(|(key, _)| *key == notice.key)) {
        Some(notice) => Err(Failure::Usage(format!("--override {}: {}", notice.key, notice.message))),
        None => Ok(config),
    }
}

/// Formats the log directory with the credentials of the user. The password then never appears on a command line.
fn format(host: &Host, plan: &Plan, node: &Node, cluster_id: &str) -> Result<(), Failure> {
    let config = config_of(plan, node)?;
    let credential =
        |name| scram_credential(&format!("{name}=[name={},password={}]", plan.user, plan.password), &*host.random);
    let records = MECHANISMS.into_iter().map(credential).collect::<Result<_, _>>()?;

    create_folder(Path::new(&plan.data(node)))?;
    let formatting = Formatting { records, ..Formatting::of(&config, cluster_id.to_owned()) };
    quorum::format(host, &formatting, false).map(drop).map_err(Failure::failed)
}

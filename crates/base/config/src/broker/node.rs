//! Node id, roles, quorum voters and directories.

use std::path::PathBuf;

use crate::error::ConfigError;
use crate::keys::broker::*;
use crate::layers::Layers;
use crate::listener::parse_host_port;

/// The roles of a node, from `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    /// Registers as a broker. It serves clients, unless it is a witness.
    pub broker: bool,
    /// Votes on the metadata log.
    pub controller: bool,
    /// Stores new records only while a broker is away. A witness has the other two roles too.
    pub witness: bool,
}

/// A voter of the metadata quorum, from `controller.quorum.voters`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// Its `node.id`.
    pub id: i32,
    /// The host of its controller listener.
    pub host: String,
    /// The port of its controller listener.
    pub port: u16,
}

/// The identity of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// `node.id`.
    pub id: i32,
    /// `process.roles`.
    pub roles: Roles,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `controller.quorum.voters`; empty if the node finds the quorum through the bootstrap servers (KIP-853).
    pub voters: Vec<Voter>,
    /// `controller.quorum.bootstrap.servers`: hosts and ports.
    pub bootstrap_servers: Vec<(String, u16)>,
    /// `log.dirs`, or `log.dir` if that is not set; at least one.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, by default the first of `log_dirs`.
    pub metadata_log_dir: PathBuf,
}

impl Node {
    pub(super) fn read(layers: &Layers) -> Result<Node, ConfigError> {
        let log_dirs = log_dirs(layers);
        let first = log_dirs.first().cloned().unwrap_or_default();
        let node = Node {
            roles: roles(layers)?,
            rack: layers.get(BROKER_RACK),
            voters: voters(layers)?,
            bootstrap_servers: bootstrap_servers(layers)?,
            id: id(layers)?,
            metadata_log_dir: layers.get(METADATA_LOG_DIR).map_or(first, PathBuf::from),
            log_dirs,
        };
        node.check()?;
        Ok(node)
    }

    fn check(&self) -> Result<(), ConfigError> {
        if self.voters.is_empty() && self.bootstrap_servers.is_empty() {
            return Err(ConfigError::new(
                "If using process.roles, either controller.quorum.bootstrap.servers must contain the set of bootstrap \
                 controllers or controller.quorum.voters must contain a parseable set of controllers.",
            )
            .with_hint(format!("example for a single node: `controller.quorum.voters={}@127.0.0.1:9093`", self.id)));
        }
        if self.roles.witness && self.log_dirs.len() > 1 {
            return Err(
                ConfigError::new("A witness has a single log directory.").with_hint("keep one path in `log.dirs`")
            );
        }
        self.check_voters()
    }

    fn check_voters(&self) -> Result<(), ConfigError> {
        let id = self.id;
        let votes = self.voters.iter().any(|voter| voter.id == id);
        if self.voters.is_empty() || votes == self.roles.controller {
            return Ok(());
        }

        let rule = if self.roles.controller {
            let role = if self.roles.witness { "witness" } else { "controller" };
            format!("If process.roles contains the '{role}' role, the node id {id} must be")
        } else {
            format!("If process.roles contains just the 'broker' role, the node id {id} must not be")
        };
        let ids: Vec<String> = self.voters.iter().map(|voter| voter.id.to_string()).collect();
        let ids = ids.join(", ");
        let message = format!("{rule} included in the set of voters controller.quorum.voters=Set({ids})");
        Err(ConfigError::new(message))
    }
}

fn id(layers: &Layers) -> Result<i32, ConfigError> {
    let id = layers.get(NODE_ID).filter(|id| *id == layers.get(BROKER_ID));
    id.ok_or_else(|| ConfigError::new("You must set `node.id` to the same value as `broker.id`."))
}

fn roles(layers: &Layers) -> Result<Roles, ConfigError> {
    let named = layers.get(PROCESS_ROLES);
    let has = |role: &str| named.iter().any(|name| name == role);
    let witness = has("witness");
    if witness && has("broker") {
        return Err(ConfigError::new(
            "A witness cannot be a broker too, because it must survive the loss of each broker.",
        )
        .with_hint("set `process.roles=witness`, on a third machine"));
    }
    Ok(Roles { broker: has("broker") || witness, controller: has("controller") || witness, witness })
}

fn log_dirs(layers: &Layers) -> Vec<PathBuf> {
    let dirs = layers.get(LOG_DIRS);
    let dirs = if dirs.is_empty() { layers.get(LOG_DIR) } else { dirs };
    dirs.into_iter().map(PathBuf::from).collect()
}

fn voters(layers: &Layers) -> Result<Vec<Voter>, ConfigError> {
    layers.get(CONTROLLER_QUORUM_VOTERS).iter().map(|entry| voter(entry)).collect()
}

const VOTER_FORM: &str = "Each entry should be in the form `{id}@{host}:{port}`.";

fn voter(entry: &str) -> Result<Voter, ConfigError> {
    let (id, address) = entry.split_once('@').ok_or_else(|| {
        ConfigError::new(format!("Invalid configuration value for controller.quorum.voters. {VOTER_FORM}"))
    })?;
    let id = id.parse().map_err(|_| ConfigError::new(format!("Failed to parse voter ID as an integer from {id}")))?;
    let (host, port) = parse_host_port(address).ok_or_else(|| {
        ConfigError::new(format!(
            "Failed to parse host name from entry {entry} for the configuration controller.quorum.voters. {VOTER_FORM}"
        ))
    })?;

    if host == "0.0.0.0" {
        return Err(ConfigError::new(format!("Host string ({host}) is not routeable")));
    }
    Ok(Voter { id, host, port })
}

fn bootstrap_servers(layers: &Layers) -> Result<Vec<(String, u16)>, ConfigError> {
    let entries = layers.get(CONTROLLER_QUORUM_BOOTSTRAP_SERVERS);
    entries.iter().map(|entry| bootstrap_server(entry)).collect()
}

fn bootstrap_server(entry: &str) -> Result<(String, u16), ConfigError> {
    parse_host_port(entry).ok_or_else(|| {
        ConfigError::new(format!(
            "Failed to parse host name from {entry} for the configuration controller.quorum.bootstrap.servers. \
             Each entry should be in the form \"{{host}}:{{port}}\""
        ))
    })
}

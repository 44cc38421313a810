//! The process of a node.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};

use config::{BrokerConfig, HostPort, Listener};
use serde::{Deserialize, Serialize};
use server::monitoring::http::{configured_address, url};
use storage::files::meta_properties;
use yeoul_tools::terminal::failure::Failure;

use super::control::Operation;
use super::directory::{PROPERTIES, Root};

const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;

/// The state of a node's process.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum State {
    Running,
    Paused,
    Stopped,
    Killed,
    /// The process has ended with this error.
    Failed(String),
}

impl State {
    /// Returns the state as one word.
    pub fn name(&self) -> &'static str {
        match self {
            State::Running => "running",
            State::Paused => "paused",
            State::Stopped => "stopped",
            State::Killed => "killed",
            State::Failed(_) => "failed",
        }
    }
}

/// The addresses and the state of a node.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct NodeStatus {
    pub id: i32,
    pub is_witness: bool,
    /// The address for clients. Only brokers use that of a witness.
    pub address: String,
    pub controller_address: Option<String>,
    /// The address of the console for a browser.
    pub console: Option<String>,
    /// The process ID of a running or paused node.
    pub process: Option<i32>,
    pub state: State,
}

impl NodeStatus {
    fn stopped(id: i32, config: &BrokerConfig) -> Result<NodeStatus, Failure> {
        let not_broker =
            || Failure::failed(format_args!("node {id} of a local cluster must have a listener for clients"));
        let address = config.network.listeners.first().map(local_address).ok_or_else(not_broker)?;
        let controller_address = config.network.controller_listeners.first().map(local_address);
        let http = configured_address(config).filter(|(host, port)| config::is_loopback(host) && *port != 0);
        let console =
            if config.monitoring.has_console { http.map(|(host, port)| url(config, host, port)) } else { None };
        let is_witness = config.node.roles.witness;
        Ok(NodeStatus { id, is_witness, address, controller_address, console, process: None, state: State::Stopped })
    }
}

impl fmt::Display for NodeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} ", self.id)?;
        match &self.state {
            State::Running => write!(f, "runs as process {}", self.process.unwrap_or_default()),
            State::Paused => write!(f, "is paused"),
            State::Stopped => write!(f, "has stopped"),
            State::Killed => write!(f, "was killed"),
            State::Failed(reason) => write!(f, "has failed: {reason}"),
        }
    }
}

fn local_address(listener: &Listener) -> String {
    HostPort(if listener.host.is_empty() { "127.0.0.1" } else { &listener.host }, listener.port).to_string()
}

/// Returns the nodes that serve clients.
pub fn brokers(nodes: &[NodeStatus]) -> impl Iterator<Item = &NodeStatus> {
    nodes.iter().filter(|node| !node.is_witness)
}

/// Returns whether more than half of the controllers run.
pub fn has_majority(nodes: &[NodeStatus]) -> bool {
    let controllers = nodes.iter().filter(|node| node.controller_address.is_some());
    2 * controllers.clone().filter(|node| node.state == State::Running).count() > controllers.count()
}

/// A node, whose process is a child of this process.
pub struct Node<'a> {
    root: &'a Root,
    overrides: &'a [String],
    child: Option<Child>,
    has_run: bool,
    /// The status at the last call of [`refresh`](Node::refresh).
    pub status: NodeStatus,
}

const HOW_TO_REPLACE: &str = "\nA local cluster has no --replace. Move the node's folder `data` away, and restart the node: it copies all data again";

impl<'a> Node<'a> {
    /// Creates a stopped node.
    pub fn new(root: &'a Root, overrides: &'a [String], id: i32, config: &BrokerConfig) -> Result<Node<'a>, Failure> {
        Ok(Node { root, overrides, child: None, has_run: false, status: NodeStatus::stopped(id, config)? })
    }

    /// Starts the process or sends a signal to it, without waiting for the effect.
    pub fn apply(&mut self, operation: Operation) -> Result<(), Failure> {
        let (Some(child), Some(process)) = (&mut self.child, self.status.process) else {
            let restart = self.root.command(&format!("restart {}", self.status.id));
            return match operation {
                Operation::Start => self.start(),
                _ => Err(Failure::failed(format_args!(
                    "node {} does not run. Start it with `{restart}`",
                    self.status.id
                ))),
            };
        };

        match operation {
            Operation::Start => {}
            Operation::Kill => child.kill()?,
            Operation::Pause => host::pause(process)?,
            Operation::Resume => host::resume(process)?,
            Operation::Stop => {
                host::terminate(process)?;
                // A paused process cannot handle SIGTERM.
                host::resume(process)?;
            }
        }
        Ok(())
    }

    fn start(&mut self) -> Result<(), Failure> {
        let id = self.status.id;
        // The user may have changed the file or deleted the data.
        let config = self.root.config(id, self.overrides)?;
        let status = NodeStatus::stopped(id, &config)?;

        let is_formatted = self.root.node(id).join(&config.node.metadata_log_dir).join(meta_properties::NAME).exists();
        let is_replacement = self.has_run && !is_formatted;
        if !is_replacement {
            self.root.format(id, &config)?;
        }

        let child = self
            .spawn(is_replacement)
            .map_err(|error| Failure::failed(format_args!("cannot start node {id}: {error}")))?;
        self.status = NodeStatus { process: Some(child.id().cast_signed()), state: State::Running, ..status };
        self.child = Some(child);
        self.has_run = true;
        Ok(())
    }

    fn spawn(&self, is_replacement: bool) -> io::Result<Child> {
        let log = File::options().create(true).append(true).open(self.root.log(self.status.id))?;
        let replacement_flags: &[&str] = if is_replacement { &["--replace", "--accept-data-loss"] } else { &[] };
        Command::new(host::own_program()?)
            .args(["server", PROPERTIES, "--parent", &std::process::id().to_string()])
            .args(self.overrides.iter().flat_map(|pair| ["--override", pair]))
            .args(replacement_flags)
            .current_dir(self.root.node(self.status.id))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C must reach only the supervisor, which stops the nodes in order.
            .process_group(0)
            .spawn()
    }

    /// Reads the state from the operating system, because other programs can send signals too.
    pub fn refresh(&mut self) {
        let Some(child) = &mut self.child else { return };
        self.status.state = match child.try_wait() {
            Ok(Some(exit)) => {
                self.child = None;
                self.status.process = None;
                self.state_after(exit)
            }
            _ if self.status.process.is_some_and(host::is_paused) => State::Paused,
            _ => State::Running,
        };
    }

    fn state_after(&self, exit: ExitStatus) -> State {
        match (exit.code(), exit.signal()) {
            // SIGTERM ends a process directly in its first milliseconds.
            (Some(0), _) | (_, Some(SIGTERM)) => State::Stopped,
            (_, Some(SIGKILL)) => State::Killed,
            _ => {
                let path = self.root.log(self.status.id);
                let log = fs::read_to_string(&path).unwrap_or_default();
                let last_line = log.lines().next_back().unwrap_or_default();
                let hint = if last_line.contains("--replace") { HOW_TO_REPLACE } else { "" };
                State::Failed(format!("{exit}. {} ends with:\n{last_line}{hint}", path.display()))
            }
        }
    }
}

impl Drop for Node<'_> {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

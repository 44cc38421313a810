//! The Yeoul brokers that run on this machine.

use std::fmt;
use std::path::PathBuf;

use ::server::monitoring::http::{DEFAULT_PORT, configured_address};
use config::keys::broker::YEOUL_HTTP_LISTENER;
use config::{BrokerConfig, HostPort, Listener, Properties};
use host::OtherProcess;
use yeoul_tools::java::kafka_syntax;

use super::{Command, server};
use crate::{Cli, command_line};

/// A broker in another process.
#[derive(Debug)]
pub struct RunningBroker {
    /// The process ID.
    pub id: i32,
    /// The settings with which the broker was started. Empty if they can no longer be read.
    pub settings: Properties,
    /// The log directories.
    pub log_dirs: Vec<PathBuf>,
}

impl RunningBroker {
    /// Returns whether the broker listens on a port: for clients, controllers or HTTP.
    pub fn uses_port(&self, port: u16) -> bool {
        let Ok((config, _)) = BrokerConfig::new(&self.settings) else { return false };
        let listeners = config.network.listeners.iter().chain(&config.network.controller_listeners);
        let http = configured_address(&config).map(|(_, port)| port);
        listeners.map(|listener| listener.port).chain(http).any(|used| used == port)
    }

    /// Returns the addresses for clients.
    fn addresses(&self) -> Vec<String> {
        let address = |listener: &Listener| HostPort(&listener.host, listener.port).to_string();
        BrokerConfig::new(&self.settings)
            .map(|(config, _)| config.network.listeners.iter().map(address).collect())
            .unwrap_or_default()
    }
}

impl fmt::Display for RunningBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {}", self.id)?;
        for address in self.addresses().iter() {
            write!(f, ", {address}")?;
        }
        self.log_dirs.iter().try_for_each(|dir| write!(f, ", {}", dir.display()))
    }
}

/// Returns all Yeoul brokers on this machine. Unless this process runs as root, the brokers of other users are omitted.
pub fn running_brokers() -> Vec<RunningBroker> {
    host::other_processes().iter().filter_map(broker_in).collect()
}

/// Explains that the console of another broker probably has a port.
/// `None` for other ports than the default of the HTTP listener.
pub fn console_conflict(port: u16) -> Option<String> {
    let has_default = |broker: &RunningBroker| broker.settings.text(YEOUL_HTTP_LISTENER).is_none();
    let broker = (port == DEFAULT_PORT).then(running_brokers)?.into_iter().find(has_default)?;
    Some(format!(
        "port {port} is in use, probably by the console of Yeoul's process {}. Restart that broker with another `yeoul.http.listener`",
        broker.id
    ))
}

/// Returns the broker that runs in a process, or `None` if the process is not a broker.
fn broker_in(process: &OtherProcess) -> Option<RunningBroker> {
    let own = std::env::current_exe().ok()?;
    if process.program.file_name() != own.file_name() {
        return None;
    }
    let line = command_line::normalized(process.arguments.clone());
    let settings = match kafka_syntax::parse::<Cli>(<Cli as clap::CommandFactory>::command(), &line).ok()?.command {
        Command::Server(args) => server::settings_in(&process.directory, args).unwrap_or_default(),
        Command::Demo(args) => args.settings(),
        _ => return None,
    };
    Some(RunningBroker { id: process.id, settings, log_dirs: locked_directories(process.open_files()) })
}

fn locked_directories(open_files: Vec<PathBuf>) -> Vec<PathBuf> {
    let locks = open_files.into_iter().filter(|file| file.ends_with(storage::LOCK_FILE));
    let mut dirs: Vec<PathBuf> = locks.filter_map(|file| file.parent().map(PathBuf::from)).collect();
    dirs.sort();
    dirs
}

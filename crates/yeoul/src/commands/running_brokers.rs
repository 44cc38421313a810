//! The Yeoul brokers that run on this machine.

use std::fmt;
use std::path::PathBuf;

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
    /// The ports on which it listens now. The settings can name others: they lack the variables, and a file can change.
    pub ports: Vec<u16>,
}

impl RunningBroker {
    /// Returns whether the broker listens on a port: for clients, controllers or HTTP.
    pub fn uses_port(&self, port: u16) -> bool {
        self.ports.contains(&port)
    }

    /// Returns the addresses for clients.
    fn addresses(&self) -> Vec<String> {
        let address = |listener: &Listener| match listener.port {
            port if self.uses_port(port) || self.ports.is_empty() => HostPort(&listener.host, port).to_string(),
            _ => format!("ports {:?}", self.ports),
        };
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
        for dir in &self.log_dirs {
            write!(f, ", {}", dir.display())?;
        }
        Ok(())
    }
}

/// Returns all Yeoul brokers on this machine. Unless this process runs as root, the brokers of other users are omitted.
pub fn running_brokers() -> Vec<RunningBroker> {
    let own = host::own_program().and_then(std::fs::canonicalize).unwrap_or_default();
    host::other_processes(own.file_name().unwrap_or_default()).iter().filter_map(broker_in).collect()
}

/// Returns the broker that runs in a process, or `None` if the process is not a broker.
fn broker_in(process: &OtherProcess) -> Option<RunningBroker> {
    let log_dirs = locked_directories(process.open_files());
    let ports = process.ports();
    let line = command_line::normalized(process.arguments.clone());
    let parsed = kafka_syntax::parse::<Cli>(<Cli as clap::CommandFactory>::command(), &line);
    let settings = match parsed.map(|cli| cli.command) {
        Ok(Command::Server(args)) => server::settings_in(&process.directory, args).unwrap_or_default(),
        Ok(Command::Demo(args)) => args.settings(),
        // `ps` splits arguments at their spaces. Only a broker has both a log directory and a port.
        Err(_) if !log_dirs.is_empty() && !ports.is_empty() => Properties::new(),
        _ => return None,
    };
    Some(RunningBroker { id: process.id, settings, log_dirs, ports })
}

fn locked_directories(open_files: Vec<PathBuf>) -> Vec<PathBuf> {
    let locks = open_files.into_iter().filter(|file| file.ends_with(storage::LOCK_FILE));
    let mut dirs: Vec<PathBuf> = locks.filter_map(|file| file.parent().map(PathBuf::from)).collect();
    dirs.sort();
    dirs
}

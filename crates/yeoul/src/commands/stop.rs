//! `yeoul stop`: stops a broker on this machine. Under the name `kafka-server-stop.sh`, it stops all brokers, as
//! Kafka's script does.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::keys::broker::{BROKER_ID, NODE_ID, PROCESS_ROLES};
use yeoul_tools::HELP;
use yeoul_tools::scripts::is_called_as_script;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::stdout;

use super::running_brokers::{RunningBroker, running_brokers};

const EXAMPLES: &str = "\
  yeoul stop
  yeoul stop --port 9192
  yeoul stop --all";

/// The time limit for a broker to end: a few seconds more than a clean shutdown can take.
const STOP_MAX: Duration = Duration::from_secs(65);

/// Stops a broker on this machine and waits until it has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct StopArgs {
    /// Stop the broker that listens on this port
    #[arg(long)]
    port: Option<u16>,
    /// Stop the broker with this data directory
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Stop the broker with this `node.id`
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
    /// Stop the broker with these `process.roles`, unless `--node-id` is set
    #[arg(long, value_name = "ROLES")]
    process_role: Option<String>,
    /// Stop all brokers that the other flags select
    #[arg(long)]
    all: bool,
}

impl StopArgs {
    fn selects(&self, broker: &RunningBroker) -> bool {
        self.port.is_none_or(|port| broker.uses_port(port))
            && self.data.as_ref().is_none_or(|dir| uses_directory(broker, dir))
            && self.selects_node(broker)
    }

    /// Selects by ID or by roles, as `kafka-server-stop.sh` does.
    fn selects_node(&self, broker: &RunningBroker) -> bool {
        let settings = &broker.settings;
        match (self.node_id, &self.process_role) {
            (Some(id), _) => {
                let set = settings.text(NODE_ID).or_else(|| settings.text(BROKER_ID));
                set.is_some_and(|set| set.parse() == Ok(id))
            }
            (None, Some(roles)) => settings.text(PROCESS_ROLES) == Some(roles),
            (None, None) => true,
        }
    }
}

fn uses_directory(broker: &RunningBroker, dir: &Path) -> bool {
    dir.canonicalize().is_ok_and(|dir| broker.log_dirs.contains(&dir))
}

/// Stops the selected broker.
pub fn run(args: &StopArgs) -> Result<(), Failure> {
    let (selected, others): (Vec<_>, Vec<_>) = running_brokers().into_iter().partition(|broker| args.selects(broker));
    if is_called_as_script() {
        return stop_like_kafka(&selected);
    }

    check_selection(&selected, &others, args.all).map_err(Failure::Failed)?;
    for broker in &selected {
        stop(broker)?;
    }
    Ok(())
}

/// Sends SIGTERM to all brokers and neither waits nor prints anything.
fn stop_like_kafka(brokers: &[RunningBroker]) -> Result<(), Failure> {
    if brokers.is_empty() {
        // Scripts compare this line.
        writeln!(stdout(), "No kafka server to stop")?;
        return Err(Failure::Reported);
    }

    for broker in brokers {
        host::terminate(broker.id).map_err(|error| cannot_stop(broker, &error))?;
    }
    Ok(())
}

fn stop(broker: &RunningBroker) -> Result<(), Failure> {
    let has_ended = host::terminate_and_wait(broker.id, STOP_MAX).map_err(|error| cannot_stop(broker, &error))?;
    if !has_ended {
        return Err(Failure::failed(format_args!("the broker has not stopped yet: {broker}. See its log")));
    }
    Ok(writeln!(stdout(), "Stopped the broker: {broker}")?)
}

fn cannot_stop(broker: &RunningBroker, error: &io::Error) -> Failure {
    Failure::failed(format_args!("cannot stop process {}: {error}", broker.id))
}

/// Rejects an ambiguous selection, so that a user does not stop another broker by accident.
fn check_selection(selected: &[RunningBroker], others: &[RunningBroker], all: bool) -> Result<(), String> {
    match selected {
        [] if others.is_empty() => Err("found no broker to stop. Only root sees the brokers of other users".to_owned()),
        [] => Err(format!("the flags select none of these brokers:{}", listed(others))),
        [_] => Ok(()),
        _ if all => Ok(()),
        several => Err(format!(
            "{} brokers run. Select one with --port, --data or --node-id, or stop them all with --all:{}",
            several.len(),
            listed(several)
        )),
    }
}

fn listed(brokers: &[RunningBroker]) -> String {
    let lines: Vec<String> = brokers.iter().map(|broker| format!("\n  {broker}")).collect();
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{BrokerConfig, Properties};

    fn broker(id: i32, settings: Properties) -> RunningBroker {
        RunningBroker { id, settings, log_dirs: Vec::new(), ports: Vec::new() }
    }

    #[test]
    fn a_broker_is_selected_by_its_id_before_its_roles() {
        let running = broker(1, Properties::from_iter([("broker.id", "7"), ("process.roles", "broker,controller")]));
        let args = |node_id, role: Option<&str>| StopArgs {
            node_id,
            process_role: role.map(str::to_owned),
            ..StopArgs::default()
        };
        assert!(args(None, None).selects(&running));
        assert!(args(Some(7), Some("broker")).selects(&running));
        assert!(!args(Some(8), None).selects(&running));
        assert!(args(None, Some("broker,controller")).selects(&running));
        assert!(!args(None, Some("broker")).selects(&running));
        assert!(!args(Some(7), None).selects(&broker(1, Properties::new())));
    }

    #[test]
    fn a_broker_is_selected_by_the_ports_on_which_it_listens() {
        let settings = BrokerConfig::standalone_on(9092, Path::new("/data"));
        let running = RunningBroker { ports: vec![9192, 9193], ..broker(1, settings) };
        let on = |port| StopArgs { port: Some(port), ..StopArgs::default() };
        assert!(on(9192).selects(&running) && on(9193).selects(&running));
        assert!(!on(9092).selects(&running));
    }

    #[test]
    fn several_brokers_are_listed_and_only_stopped_with_all() {
        let brokers =
            [9192, 9292].map(|port| broker(i32::from(port), BrokerConfig::standalone_on(port, Path::new("/data"))));
        let reason = check_selection(&brokers, &[], false).unwrap_err();
        assert!(reason.starts_with("2 brokers run. Select one with --port"), "{reason}");
        assert!(reason.contains("\n  process 9292, 127.0.0.1:9292"), "{reason}");
        assert_eq!(check_selection(&brokers, &[], true), Ok(()));
        assert_eq!(check_selection(&brokers[..1], &[], false), Ok(()));
        assert!(check_selection(&[], &[], true).unwrap_err().contains("other users"));
        assert!(check_selection(&[], &brokers, true).unwrap_err().contains("\n  process 9292"));
    }
}

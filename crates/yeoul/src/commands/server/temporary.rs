//! `yeoul server --temporary`: a broker for one test. `docs/reference/commands.md` has its contract.

use std::io::{self, ErrorKind, Write};
use std::thread;
use std::time::Duration;

use config::keys::broker::*;
use config::{BrokerConfig, Listener, Properties};
use rustix::fs::{FileType, fstat};
use server::Server;
use yeoul_tools::terminal::output::stdout;

use crate::commands::migrate::noticeable_difference;

/// The records are deleted anyway, so a clean shutdown is not worth a long wait.
pub const STOP_MAX: Duration = Duration::from_secs(1);
/// The time from the end of standard input to the exit, even if the start hangs.
const EXIT_MAX: Duration = Duration::from_secs(10);
/// The pause between two reads of an input that does not block.
const INPUT_INTERVAL: Duration = Duration::from_millis(50);

const DEFAULTS: [(&str, &str); 7] = [
    (GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS.name, "0"),
    (GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS.name, "0"),
    (GROUP_SHARE_ASSIGNMENT_INTERVAL_MS.name, "0"),
    // The first group or transaction waits until all partitions exist.
    (OFFSETS_TOPIC_NUM_PARTITIONS.name, "1"),
    (TRANSACTION_STATE_LOG_NUM_PARTITIONS.name, "1"),
    (SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS.name, "1"),
    // A lake at the default address has the tables of another broker.
    (YEOUL_CONSOLE_LAKE_URL.name, ""),
];

/// These settings lead to data that outlives the broker: in a directory, a store or a cluster.
const REFUSED: [&str; 7] = [
    LOG_DIRS.name,
    LOG_DIR.name,
    METADATA_LOG_DIR.name,
    config::Tier::URL,
    PROCESS_ROLES.name,
    CONTROLLER_QUORUM_VOTERS.name,
    CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name,
];

/// Adds the listeners and the defaults to the settings of the user. Fails if a setting leads to lasting data.
pub fn complete(properties: &mut Properties, port: u16) -> Result<(), String> {
    if let Some(key) = REFUSED.into_iter().find(|key| properties.get(key).is_some()) {
        return Err(format!(
            "cannot use `{key}` with --temporary: this broker runs alone, and deletes its data. Remove one of them"
        ));
    }
    if port != 0 && properties.text(LISTENERS).is_some() {
        return Err("both --port and `listeners` choose the port. Remove one of them".to_owned());
    }

    let mut listeners = properties.text(LISTENERS).map_or(format!("PLAINTEXT://127.0.0.1:{port}"), str::to_owned);
    if properties.text(CONTROLLER_LISTENER_NAMES).is_none() && !listeners.to_uppercase().contains("CONTROLLER:") {
        listeners.push_str(",CONTROLLER://127.0.0.1:0");
    }
    properties.set(LISTENERS.name, listeners);
    super::add_defaults(properties, &Properties::from_iter(DEFAULTS));
    Ok(())
}

/// Fails if a topic would wait for more brokers, so that a test would hang.
pub fn refuse_replicas(properties: &Properties) -> Result<(), String> {
    for (key, value) in properties.iter() {
        if key.ends_with(".replication.factor") && value.trim().parse::<i32>().is_ok_and(|replicas| replicas > 1) {
            return Err(format!("cannot use `{key}={value}` with --temporary: this broker runs alone. Set it to 1"));
        }
    }
    Ok(())
}

/// Fails if a listener on a free port advertises a fixed port. A test would write to the broker that runs there.
pub fn refuse_foreign_port(config: &BrokerConfig) -> Result<(), String> {
    for Listener { name, port, .. } in &config.network.advertised {
        if *port != 0 && config.network.listeners.iter().any(|bound| bound.name == *name && bound.port == 0) {
            return Err(format!(
                "`advertised.listeners` sends clients to port {port}, but the listener {name} takes a free port. \
                 Advertise port 0, which stands for the free port, or choose a port in `listeners`"
            ));
        }
    }
    Ok(())
}

/// Fails for a misspelled key, and for an ignored setting whose absence a client could notice. Nobody reads the
/// warnings of a test that passes. The tuning of an embedded Kafka, such as its thread counts, is harmless.
pub fn refuse_ignored(properties: &Properties) -> Result<(), String> {
    let mut lines = Vec::new();
    for (key, value) in properties.iter() {
        if let Some(intended) = config::intended_key(properties, key) {
            lines.push(format!("unknown setting `{key}`\nhint: did you mean `{intended}`?"));
        } else if key.starts_with(config::LISTENER_PREFIX) && !config::is_of_listener(properties, key) {
            lines.push(format!("`{key}` names an unknown listener or setting"));
        } else if let Some(difference) = noticeable_difference(key, value) {
            lines.push(format!("`{key}` is set, but {difference}"));
        }
    }

    if lines.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{}\nWith --temporary, a test must not pass without these settings. Correct or remove them",
        lines.join("\n")
    ))
}

/// Sends SIGTERM to this process at the end of standard input, if that is a pipe or a socket.
pub fn stop_at_end_of_input() -> io::Result<()> {
    if !matches!(FileType::from_raw_mode(fstat(io::stdin())?.st_mode), FileType::Fifo | FileType::Socket) {
        return Ok(());
    }

    let watch = || {
        while io::copy(&mut io::stdin(), &mut io::sink()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            thread::sleep(INPUT_INTERVAL);
        }
        tracing::info!("standard input has ended, which stops a temporary broker");
        let _ = host::terminate(std::process::id().cast_signed());
        thread::sleep(EXIT_MAX);
        std::process::exit(1);
    };
    thread::Builder::new().name("yeoul-input".to_owned()).spawn::<_, ()>(watch).map(drop)
}

/// Prints the only line of standard output. Fails if its reader has left, or a listener is missing.
pub fn announce(server: &Server, config: &BrokerConfig, data: &str) -> Result<(), String> {
    // Other brokers continue without these listeners.
    let bound = [(YEOUL_HTTP_LISTENER, server.http_address()), (YEOUL_REGISTRY_LISTENER, server.registry_address())];
    for (key, address) in bound {
        if address.is_none() && config.values().text(key).is_some_and(|text| !text.trim().is_empty()) {
            return Err(format!("cannot listen on the address in `{key}`. Remove the setting to get a free port"));
        }
    }

    let line = serde_json::json!({
        "address": server.advertised().first().map(super::host_port),
        "console": server.console_url(),
        "registry": server.registry_url(),
        "data": data,
        "pid": std::process::id(),
    });
    writeln!(stdout(), "{line}").map_err(|error| format!("cannot print the broker's address: {error}"))
}

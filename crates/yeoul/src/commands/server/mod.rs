//! `yeoul server`: runs a broker, with or without a properties file.

mod arenas;
mod background;
pub mod container;
pub mod default_tier;
pub mod environment;
mod exposure;
mod format;
mod java;
mod systemd;
mod temporary;
mod watchdog;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use config::keys::broker::*;
use config::{BrokerConfig, ConfigError, HostPort, Listener, Notice, Properties, SecurityProtocol};
use host::{DeniedDirectory, Host, OsRandom, RealDisk};
use net::TcpSockets;
use quorum::VerifyError;
use sd_notify::NotifyState;
use server::{Loggers, Replacement, Server, ServerOptions, StartError};
use storage::StorageError;
use tokio::task::JoinHandle;
use yeoul_tools::HELP;
use yeoul_tools::connection::{is_default, read_properties, resolve_references};
use yeoul_tools::scripts::is_called_as_script;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::json_log::is_json;

pub use self::arenas::limit_arenas;
pub use self::format::format_standalone;
use super::health::HealthSocket;
use super::running_brokers::running_brokers;
use crate::stop_signals::StopSignals;
use crate::temporary_directory::Directory;
use crate::version::{IS_OPTIMIZED, NOT_OPTIMIZED};

const EXAMPLES: &str = "\
  yeoul server
  yeoul server --port 9192 --data /var/lib/yeoul
  yeoul server server.properties --override log.retention.hours=24";

/// The port of the schema registry without a properties file, as in Confluent's examples.
pub const REGISTRY_PORT: u16 = 8081;
/// The distance from the port of the clients to the port of the console, as from 9092 to 9095.
pub const CONSOLE_PORT_DISTANCE: u16 = 3;

/// With this environment variable, the metrics have the times for which locks are held.
const LOCK_TIMES: &str = "YEOUL_LOCK_TIMES";

/// The time limit for a clean shutdown. systemd kills a service after 90 s.
const STOP_MAX: Duration = Duration::from_secs(60);
/// The time limit for the runtime's threads after the shutdown.
const RUNTIME_STOP_MAX: Duration = Duration::from_secs(2);

/// The limit on open files below which the broker logs a warning.
/// It suffices for some thousand connections and segments.
const OPEN_FILES_ADVISED: u64 = 16_384;
/// Below this limit, the broker would have no descriptor for a client.
const OPEN_FILES_MIN: u64 = 64;

const LOST_DISK_HINT: &str =
    "\nhint: if this node has lost a disk or replaces a dead machine, do not format: add --replace";
const LOST_RECORDS_HINT: &str = "\nhint: in a cluster, accepting the loss can make other nodes lose these records too. \
     Instead, move this log directory aside, and start the node with --replace";
const LOST_METADATA_HINT: &str = "\nhint: in a cluster, do not accept the loss. Start the node with --replace: it copies the metadata \
     log again, and keeps its partitions";
const DAMAGED_REPLICA_HINT: &str = "\nhint: move the log directory of this file aside, and start the node with \
     `yeoul server FILE --replace`: it copies the partitions from the other replicas";
const DAMAGED_ONLY_COPY_HINT: &str = "\nhint: no other node has this partition. To give up the records in its folder, \
     move that folder out of the log directory, and run `yeoul storage recover --log-dir DIR`. The partition then has \
     only its newest records, from the journal. Keep the folder, because it can have the only copy of the others";

/// The beginning of the last line of a broker that fails. A start in the background finds the error in the log by it.
const ERROR: &str = "yeoul server: ";

/// Runs a broker, with or without a properties file.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct ServerArgs {
    /// Kafka's `server.properties`. Format the log directories first: see `yeoul storage format`
    file: Option<PathBuf>,
    /// Override a setting, for example `--override log.retention.hours=1`; can be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// Read settings from environment variables too, for example `KAFKA_ADVERTISED_LISTENERS`
    #[arg(long)]
    environment: bool,
    /// Data directory, if no properties file is given
    #[arg(long, value_name = "DIR", conflicts_with = "file")]
    data: Option<PathBuf>,
    /// Client port, if no properties file is given; the controller uses the next port, and the console this port
    /// plus 3. The registry keeps its port. With 0, all listeners take free ports
    #[arg(long, conflicts_with = "file", default_value_t = 9092, value_parser = client_port)]
    #[arg(default_value_if("temporary", "true", "0"))]
    port: u16,
    /// Run a broker for a test: take free ports, print them as JSON, stop when a piped input ends, and delete all data
    #[arg(long, conflicts_with_all = ["file", "data", "environment", "daemon", "replace", "take_over"])]
    pub temporary: bool,
    /// Another schema registry, with which the console decodes records; sets `yeoul.console.registry.url`
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    /// Run in the background, with the log in `$LOG_DIR/kafkaServer.out`; returns when the broker is ready
    #[arg(long)]
    daemon: bool,
    /// Take the place of a dead node with the same `node.id`: format the empty log directories, and copy the data from
    /// the cluster. Also copies a damaged metadata log again
    #[arg(long)]
    replace: bool,
    /// With --replace or a lost volume, continue even if only the dead node had all records of some partitions
    #[arg(long)]
    accept_data_loss: bool,
    /// Continue alone after the other of exactly two voters has failed.
    /// Switch that machine off first, and bring it back with --replace
    #[arg(long, conflicts_with = "allow_missing_voters")]
    take_over: bool,
    /// Start a new cluster with only a majority of its controllers. Never use it after the first start
    #[arg(long, conflicts_with = "replace")]
    allow_missing_voters: bool,
    /// End with the parent process, which has this ID; for `yeoul local-cluster`
    #[arg(long, hide = true)]
    parent: Option<i32>,
}

impl ServerArgs {
    /// Whether the node follows the habits of other images.
    fn replaces_image(&self) -> bool {
        self.environment && self.file.is_none() && container::is_inside()
    }

    fn replacement(&self) -> Replacement {
        Replacement { accepts_data_loss: self.accept_data_loss }
    }

    /// Returns the id for new log directories. With `None`, a single node chooses one.
    fn cluster_id(&self, config: &BrokerConfig) -> Option<String> {
        if self.environment
            && let Some(id) = environment::cluster_id()
        {
            return Some(id);
        }
        if self.replaces_image() { container::shared_cluster_id(config) } else { None }
    }
}

fn client_port(text: &str) -> Result<u16, &'static str> {
    let port = text.parse().ok().filter(|port| *port < u16::MAX);
    port.ok_or("the port must be between 0 and 65534, because the controller uses the next port")
}

/// Runs the broker until it receives a stop signal.
pub fn run(args: ServerArgs, loggers: Loggers) -> Result<(), Failure> {
    // `command: server` must not ignore the variables and the volume of a container.
    let is_of_image = args.file.is_none() && !args.temporary && container::is_inside();
    let create = || Directory::create(&std::env::temp_dir(), "yeoul-temporary-", &OsRandom);
    let directory = if args.temporary { Some(create()?) } else { None };
    let data = directory.as_ref().map(|directory| directory.path().to_owned()).or(args.data);
    let args = &ServerArgs { environment: args.environment || is_of_image, data, ..args };

    if let Some(parent) = args.parent {
        host::end_with_parent(parent)?;
    }
    if args.daemon {
        // Errors in the settings are printed here, where somebody reads them.
        let properties = properties(args).map_err(Failure::Failed)?;
        protected_config(args, &properties).map_err(Failure::Failed)?;
        return background::start();
    }

    let ended = serve(args, loggers);
    crate::logging::finish();
    if let Err(reason) = ended {
        crate::logging::say_within_timeout(format!("{ERROR}{reason}"));
        return Err(Failure::Reported);
    }
    Ok(())
}

fn serve(args: &ServerArgs, loggers: Loggers) -> Result<(), String> {
    host::forbid_core_dumps();
    if std::env::var_os(LOCK_TIMES).is_some() {
        host::threads::start_hold_times();
    }
    if !IS_OPTIMIZED {
        tracing::info!("{NOT_OPTIMIZED}");
    }

    let config = checked_config(args)?;
    check_open_files_limit(host::raise_open_files())?;
    let disk = if args.temporary { RealDisk::TEMPORARY } else { RealDisk::DURABLE };
    let host = Host { disk: Arc::new(disk), ..Host::real() };
    let log_dirs = config.node.log_dirs.clone();
    let has_peers = config.has_peers();
    let is_standalone = args.file.is_none();
    let is_witness = config.node.roles.witness;
    let node_id = config.node.id;

    let cluster_id = args.cluster_id(&config);
    server::check_stored_protections(&config, &*host.disk).map_err(|error| error.to_string())?;

    let runtime = tokio::runtime::Runtime::new().map_err(|error| format!("cannot start threads: {error}"))?;
    let served = runtime.block_on(async {
        let mut signals = StopSignals::listen().map_err(|error| error.to_string())?;
        if args.temporary {
            temporary::stop_at_end_of_input().map_err(|error| format!("cannot watch standard input: {error}"))?;
        }

        let health = HealthSocket::open();
        if (is_standalone || cluster_id.is_some()) && !args.replace {
            tokio::select! {
                biased;
                formatted = format::format_or_replace(&host, &config, cluster_id, args.replacement()) => formatted?,
                _ = signals.next() => return Ok(()),
            }
        }

        let (server, early_signal) = start(host, config.clone(), options(args, loggers), &mut signals).await;
        let server = match server {
            Err(StartError::Interrupted) => return Ok(()),
            started => started.map_err(|error| explain_start(&error, has_peers, &log_dirs))?,
        };

        log_listeners(&server, is_witness);
        if container::is_inside() {
            container::announce(node_id);
        }
        if args.temporary {
            temporary::announce(&server, &config, &listed(&log_dirs))?;
        } else if is_standalone && !is_witness && early_signal.is_none() {
            greet(&server, args.environment, &listed(&log_dirs));
        }
        background::report_addresses(&Vec::from_iter(server.advertised().iter().map(host_port)));
        run_until_stopped(server, health, signals, early_signal, args.temporary).await
    });

    // A thread that is blocked on a disk must not delay the exit.
    runtime.shutdown_timeout(RUNTIME_STOP_MAX);
    if served.is_ok() {
        default_tier::remove_if_empty(&log_dirs);
    }
    served
}

/// Reads the settings, and logs their warnings.
fn checked_config(args: &ServerArgs) -> Result<BrokerConfig, String> {
    let properties = properties(args)?;
    let (config, notices) = protected_config(args, &properties)?;
    if args.temporary {
        temporary::refuse_replicas(&properties)?;
        temporary::refuse_foreign_port(&config)?;
        temporary::refuse_ignored(&properties)?;
        log_notices(&notices);
        exposure::warn(&config);
        return Ok(config);
    }

    log_notices(&notices);
    warn_of_setup(args, &config);
    Ok(config)
}

/// Like [`read_config`], but also fails if the node would ignore a protection in a variable.
/// The variables around a temporary broker belong to the program under test.
fn protected_config(args: &ServerArgs, properties: &Properties) -> Result<(BrokerConfig, Vec<Notice>), String> {
    let (config, notices) = read_config(properties)?;
    if !args.environment && !args.temporary {
        environment::check_unused(properties, &config).map_err(|error| error.to_string())?;
    }
    Ok((config, notices))
}

fn explain_start(error: &StartError, has_peers: bool, log_dirs: &[PathBuf]) -> String {
    match error {
        StartError::Directories(error @ VerifyError::NotFormatted(_)) if has_peers => {
            format!("{error}{LOST_DISK_HINT}")
        }
        StartError::Storage(StorageError::LostRecords { .. }) if has_peers => {
            let hint = if error.needs_new_metadata_log() { LOST_METADATA_HINT } else { LOST_RECORDS_HINT };
            format!("{error}{hint}")
        }
        StartError::Storage(cause) if cause.is_damaged_batch() => {
            let hint = if has_peers { DAMAGED_REPLICA_HINT } else { DAMAGED_ONLY_COPY_HINT };
            format!("{error}{hint}")
        }
        _ => already_running(error).unwrap_or_else(|| format!("{error}{}", denied_hint(log_dirs))),
    }
}

/// Reports that the node is ready, and stops it after a signal or a failure.
/// `early_signal` has arrived during the start.
async fn run_until_stopped(
    server: Server,
    health: HealthSocket,
    mut signals: StopSignals,
    early_signal: Option<&'static str>,
    is_temporary: bool,
) -> Result<(), String> {
    if let Err(error) = report_ready() {
        tracing::warn!(%error, "cannot report the state to systemd");
    }
    watchdog::start();

    let stop_signal = async {
        match early_signal {
            Some(signal) => signal,
            None => signals.next().await,
        }
    };
    let failure = tokio::select! {
        signal = stop_signal => {
            tracing::info!(signal, "stopping");
            None
        }
        never = health.serve(&server) => match never {},
        reason = server.failed() => {
            tracing::info!("stopping");
            Some(reason)
        }
    };

    let _ = systemd::notify(&[NotifyState::Stopping]);
    tokio::spawn(signals.explain());
    if is_temporary {
        let _ = stop_within(temporary::STOP_MAX, server.stop()).await;
        return failure.map_or(Ok(()), Err);
    }

    let stopped = stop_within(STOP_MAX, server.stop()).await;
    let stopped = stopped.map_err(|error| format!("the broker did not shut down cleanly: {error}"));
    failure.map_or(stopped, Err)
}

fn warn_of_setup(args: &ServerArgs, config: &BrokerConfig) {
    exposure::warn(config);
    if container::is_inside() {
        container::volumes::warn_of_loss(config);
        container::warn_of_loopback(config);
    }
    if config.has_peers() && environment::cluster_id().is_none() && args.cluster_id(config).is_some() {
        let hint = "before the first start, set CLUSTER_ID on all nodes to the output of `yeoul storage random-uuid`";
        tracing::warn!(hint, "all clusters without CLUSTER_ID get the same id, so a node can join the wrong cluster");
    }
    if args.allow_missing_voters {
        tracing::warn!(
            hint = "remove the flag after the first start",
            "with --allow-missing-voters, controllers that have lost their disks can start an empty cluster in place of the real one"
        );
    }
    java::warn_of_variables();
    if !args.environment {
        environment::warn_of_unused();
    }
}

/// Starts the broker. Returns the stop signal that arrived in the meantime, if any.
async fn start(
    host: Host,
    config: BrokerConfig,
    options: ServerOptions,
    signals: &mut StopSignals,
) -> (Result<Server, StartError>, Option<&'static str>) {
    let runtime = tokio::runtime::Handle::current();
    let interrupt = Arc::clone(&options.interrupt);
    // The recovery blocks its thread.
    let starting = tokio::task::spawn_blocking(move || {
        runtime.block_on(Server::start(host, Arc::new(TcpSockets), config, options))
    });

    let next_signal = async || {
        let signal = signals.next().await;
        interrupt.notify_one();
        signal
    };
    finish(starting, next_signal).await
}

/// Waits for the start, whose recovery signals cannot interrupt.
/// Returns the last signal, so that the caller can stop the broker.
async fn finish<T>(
    mut starting: JoinHandle<T>,
    mut next_signal: impl AsyncFnMut() -> &'static str,
) -> (T, Option<&'static str>) {
    let mut last_signal = None;
    loop {
        tokio::select! {
            started = &mut starting => {
                let started = started.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()));
                return (started, last_signal);
            }
            signal = next_signal() => {
                tracing::warn!(
                    signal,
                    "the broker is still starting, and stops as soon as no log directory is in recovery. `kill -9` ends it immediately"
                );
                last_signal = Some(signal);
            }
        }
    }
}

/// Waits until the broker has stopped, or until the time limit. After the limit the process can exit without a clean
/// shutdown, because the journal contains all records that the segments lack.
pub async fn stop_within(
    limit: Duration,
    stop: impl Future<Output = Result<(), StorageError>> + Send + 'static,
) -> Result<(), String> {
    // Run the shutdown in its own task: dropping the broker would also wait for the disk.
    match tokio::time::timeout(limit, tokio::spawn(stop)).await {
        Ok(Ok(stopped)) => stopped.map_err(|error| match error {
            StorageError::Failing(_) | StorageError::Truncating => format!(
                "{error}. No acknowledged record is lost: the broker replays the journal at the next start. For a clean stop, start the broker, \
                 delete topics or records, and stop it again"
            ),
            error => error.to_string(),
        }),
        Ok(Err(panicked)) => Err(panicked.to_string()),
        Err(_) => Err(format!(
            "the shutdown took longer than {} s because a disk is slow or does not respond. No record on disk is lost: the \
             broker recovers the log directories at the next start",
            limit.as_secs()
        )),
    }
}

fn options(args: &ServerArgs, loggers: Loggers) -> ServerOptions {
    ServerOptions {
        replacement: args.replace.then_some(args.replacement()),
        takes_over: args.take_over,
        allows_missing_voters: args.allow_missing_voters,
        loggers: Some(loggers),
        on_wait: Some(report_wait),
        console: Some(console::router),
        schema_parser: Some(sandbox::Parsers::shared()),
        key_decoder: Some(Arc::new(sandbox::Keys)),
        ..Default::default()
    }
}

/// Whether the start has reported a wait for other nodes.
static HAS_WAITED: AtomicBool = AtomicBool::new(false);

/// Tells systemd or `--daemon` that the node serves clients, and clears the status of a wait.
fn report_ready() -> std::io::Result<()> {
    if !HAS_WAITED.load(Ordering::Relaxed) {
        return systemd::notify(&[NotifyState::Ready]);
    }
    systemd::notify(&[NotifyState::Ready, NotifyState::Status("")])
}

/// Tells systemd or `--daemon` that the node waits for other nodes. systemd would otherwise end the start after 90 s.
fn report_wait(status: &str) {
    HAS_WAITED.store(true, Ordering::Relaxed);
    let _ = systemd::notify(&[NotifyState::Status(status), NotifyState::ExtendTimeoutUsec(60_000_000)]);
}

/// Explains which log directory the broker cannot write to. Empty if there is none.
fn denied_hint(log_dirs: &[PathBuf]) -> String {
    if let Some(dir) = log_dirs.iter().find(|dir| is_on_read_only_volume(dir)) {
        let remedy = "Mount it for writing, or choose another directory with `--data` or `log.dirs`";
        return format!("\nhint: {} is on a read-only volume. {remedy}", dir.display());
    }

    let denied = log_dirs.iter().find_map(|dir| DeniedDirectory::of(dir));
    denied.map_or_else(String::new, |denied| {
        format!(
            "\nhint: {denied}. Change the owner or the mode, or choose another directory with `--data` or `log.dirs`"
        )
    })
}

fn is_on_read_only_volume(dir: &Path) -> bool {
    let volume = dir.ancestors().find_map(|path| rustix::fs::statvfs(path).ok());
    volume.is_some_and(|it| it.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY))
}

/// Explains a port conflict with another Yeoul broker.
fn already_running(error: &StartError) -> Option<String> {
    let error = error.bind_error()?;
    let port = error.port_in_use()?;
    let broker = running_brokers().into_iter().find(|broker| broker.uses_port(port))?;
    Some(format!(
        "Yeoul already runs on port {port}, as process {}. Stop it with `{} stop --port {port}`, or choose another port {}",
        broker.id,
        program(),
        error.settings()
    ))
}

/// Parses the settings. The error has a line for each invalid setting.
pub fn read_config(properties: &Properties) -> Result<(BrokerConfig, Vec<Notice>), String> {
    BrokerConfig::new(&resolve_references(properties)?).map_err(|errors| all(properties, &errors))
}

/// The settings of a broker that was started with these arguments in this directory; none if they cannot be read any
/// more.
pub fn settings_in(directory: &Path, args: ServerArgs) -> Option<Properties> {
    let file = args.file.as_ref().map(|file| directory.join(file));
    // The other process has other environment variables.
    properties(&ServerArgs { file, environment: false, ..args }).ok()
}

fn properties(args: &ServerArgs) -> Result<Properties, String> {
    let mounted = if args.replaces_image() { container::mounted_file() } else { None };
    let mut properties = match args.file.as_deref().or(mounted) {
        Some(file) => read_properties(file)
            .map_err(|error| format!("{}{}", error.into_reason(), meant_command(file).unwrap_or_default()))?,
        None => Properties::new(),
    };

    let mut notices = if args.environment { environment::apply(&mut properties)? } else { Vec::new() };
    for pair in &args.overrides {
        properties.set_pair(pair).map_err(|error| format!("--override {pair}: {error}"))?;
    }
    if args.environment {
        notices.extend(environment::check_security(&properties)?);
    }
    log_notices(&notices);

    if let Some(url) = &args.schema_registry {
        formats::remote::Client::at(url, |_| None)?;
        properties.set(YEOUL_CONSOLE_REGISTRY_URL.name, url);
    }

    if args.file.is_none() {
        let data = match &args.data {
            Some(data) => data.clone(),
            None if container::is_inside() => PathBuf::from(container::DATA),
            None => default_data()?,
        };
        if args.replaces_image() {
            container::complete(&mut properties, &data)?;
        } else if args.temporary {
            temporary::complete(&mut properties, args.port)?;
        } else {
            check_data(args, &properties)?;
        }

        if args.environment {
            add_defaults(&mut properties, &environment::defaults(args.port));
        }
        let port = if args.temporary { 0 } else { args.port };
        add_defaults(&mut properties, &BrokerConfig::standalone_on(port, &data));
        if port == 0 {
            let free = [YEOUL_HTTP_LISTENER, YEOUL_REGISTRY_LISTENER].map(|key| (key.name, "127.0.0.1:0"));
            add_defaults(&mut properties, &Properties::from_iter(free));
        } else if port != 9092 && !is_in_cluster(&properties) && !container::is_inside() {
            // The others keep the broker's default, because a neighbor or a port mapping can own this port.
            let console = format!("127.0.0.1:{}", port.checked_add(CONSOLE_PORT_DISTANCE).unwrap_or(0));
            add_defaults(&mut properties, &Properties::from_iter([(YEOUL_HTTP_LISTENER.name, console.as_str())]));
        }

        if let Some(password) = container::console_password()
            && args.replaces_image()
        {
            container::listeners::add_console(&mut properties, &password);
            container::refuse_other_logins(&resolve_references(&properties)?)?;
        }

        if properties.text(YEOUL_REGISTRY_LISTENER).is_none() {
            properties.set(YEOUL_REGISTRY_LISTENER.name, format!("127.0.0.1:{REGISTRY_PORT}"));
        }
        if !is_in_cluster(&properties) {
            default_tier::add(&mut properties);
        }
    }
    Ok(properties)
}

/// Fails if a setting puts the log directories outside of `--data`.
///
/// A variable may replace `--data`, which needs a warning.
fn check_data(args: &ServerArgs, properties: &Properties) -> Result<(), String> {
    let setting = [LOG_DIRS, LOG_DIR].into_iter().find_map(|key| Some((key, properties.text(key)?)));
    let Some((data, (key, dirs))) = args.data.as_ref().zip(setting) else { return Ok(()) };
    if dirs.split(',').all(|dir| Path::new(dir.trim()).starts_with(data)) {
        return Ok(());
    }

    let data = data.display();
    if !args.environment {
        return Err(format!("`--data {data}` and `{key}={dirs}` name different directories. Remove one of them"));
    }
    let hint = "in a container, mount a volume there. Otherwise the records are lost with the container";
    tracing::warn!(hint, "the broker stores its data in `{key}={dirs}`, and not in `--data {data}`");
    Ok(())
}

/// The default of the first setting would replace the second setting, or contradict it.
const DISPLACING_DEFAULTS: [(&str, &str); 4] = [
    (ADVERTISED_LISTENERS.name, LISTENERS.name),
    (CONTROLLER_QUORUM_VOTERS.name, CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name),
    (LOG_DIRS.name, LOG_DIR.name),
    (NODE_ID.name, BROKER_ID.name),
];

fn is_in_cluster(properties: &Properties) -> bool {
    let is_list = |key| properties.text(key).map(|value| value.contains(','));
    is_list(PROCESS_ROLES) == Some(false)
        || [CONTROLLER_QUORUM_VOTERS, CONTROLLER_QUORUM_BOOTSTRAP_SERVERS].map(is_list).contains(&Some(true))
}

/// Adds the settings of a node without a properties file.
/// A node of a cluster keeps Kafka's defaults for the quorum and for replication.
fn add_defaults(properties: &mut Properties, defaults: &Properties) {
    let given = properties.clone();
    for (key, value) in defaults.iter() {
        let needs_single_node = [".voters", ".replication.factor", ".min.isr"].iter().any(|end| key.ends_with(end));
        let displaces =
            DISPLACING_DEFAULTS.iter().any(|(default, other)| *default == key && given.get(other).is_some());
        if given.get(key).is_none() && !displaces && !(is_in_cluster(&given) && needs_single_node) {
            properties.set(key, with_own_id(key, value, &given));
        }
    }
}

/// The default voter is the node itself, so it gets the id that the user has chosen.
fn with_own_id(key: &str, default: &str, given: &Properties) -> String {
    match given.text(NODE_ID).or_else(|| given.text(BROKER_ID)).zip(default.strip_prefix("1@")) {
        Some((id, address)) if key == CONTROLLER_QUORUM_VOTERS.name => format!("{}@{address}", id.trim()),
        _ => default.to_owned(),
    }
}

/// Returns advice if the name of a missing file is a command, as in `yeoul server stop`.
fn meant_command(file: &Path) -> Option<&'static str> {
    match file.to_str()? {
        _ if file.exists() => None,
        "start" => Some(". To start a broker, run `yeoul server`"),
        "stop" => Some(". To stop a broker, run `yeoul stop`"),
        _ => None,
    }
}

/// Returns `$XDG_DATA_HOME/yeoul`, or `~/.local/share/yeoul`.
pub fn default_data() -> Result<PathBuf, String> {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let home = || set("HOME").map(|home| home.join(".local/share"));
    let share = set("XDG_DATA_HOME").or_else(home);
    share
        .map(|share| share.join("yeoul"))
        .ok_or_else(|| "cannot find the home directory: set the data directory with --data DIR".to_owned())
}

/// Joins the errors, each on its own line with its location in the file.
fn all(properties: &Properties, errors: &[ConfigError]) -> String {
    let lines: Vec<String> = errors.iter().map(|error| properties.located(&error.to_string())).collect();
    lines.join("\n")
}

/// Logs the settings that have no effect.
fn log_notices(notices: &[Notice]) {
    for notice in notices {
        tracing::warn!(hint = notice.hint.as_deref(), "{}", notice.message);
    }
}

/// A connection needs one file, a segment that is being read up to two.
fn check_open_files_limit(limit: u64) -> Result<(), String> {
    let advice = host::OPEN_FILES_ADVICE;
    if limit < OPEN_FILES_MIN {
        return Err(format!("the broker may open only {limit} files, but needs at least {OPEN_FILES_MIN}: {advice}"));
    }

    if limit < OPEN_FILES_ADVISED {
        tracing::warn!(limit, "the limit on open files is low for a broker: {advice}");
    } else {
        tracing::debug!(limit, "limit on open files");
    }
    Ok(())
}

fn log_listeners(server: &Server, is_witness: bool) {
    let task = if is_witness { "the witness is ready, and serves only the brokers" } else { "serving clients" };
    if server.addresses().is_empty() {
        tracing::info!(cluster = server.cluster_id(), "the controller has joined the metadata quorum");
    }
    for (name, address) in server.addresses() {
        let advertised = server.advertised().iter().find(|advertised| advertised.name == *name);
        let advertised = advertised.map(host_port).map(tracing::field::display);
        tracing::info!(listener = %name, %address, advertised.listeners = advertised, "{task}");
    }

    // Scripts take the first address in the output for the broker's.
    if let Some(address) = server.http_address() {
        tracing::info!(%address, "serving metrics and health");
    }
    if let Some(url) = server.console_url() {
        tracing::info!(%url, "serving the console");
    }
    if let Some(url) = server.registry_url() {
        tracing::info!(%url, "serving the schema registry");
    }
}

/// The address of a listener without its name.
pub fn host_port(listener: &Listener) -> String {
    HostPort(&listener.host, listener.port).to_string()
}

fn listed(log_dirs: &[PathBuf]) -> String {
    let dirs: Vec<_> = log_dirs.iter().map(|dir| dir.display().to_string()).collect();
    dirs.join(", ")
}

/// Returns the program's name, so that the printed commands can be copied: as the user typed it, or its path if it was
/// called by the name of a Kafka script.
pub fn program() -> String {
    let path = || Some(std::env::current_exe().ok()?.display().to_string());
    let called = if is_called_as_script() { path() } else { std::env::args().next() };
    called.unwrap_or_else(|| "yeoul".to_owned())
}

fn greet(server: &Server, reads_environment: bool, data: &str) {
    let Some(advertised) = server.advertised().first() else { return };
    let address = &host_port(advertised);
    // Only a listener on the loopback interface certainly needs no other address.
    let is_local = server.addresses().iter().all(|(_, bound)| bound.ip().is_loopback());
    let other_address = (!is_local || !advertised.is_loopback()).then(|| other_address(advertised, reads_environment));

    let console = server.console_url();
    let registry = server.registry_url();
    if is_json() {
        tracing::info!(
            address,
            data,
            console,
            registry,
            hint = other_address,
            "ready: {}",
            clients(advertised.protocol)
        );
    } else {
        let console = console.map(|url| format!("{url}{}", container::console_note(server.http_address())));
        let registry = registry.map(|url| format!("{url}{}", container::registry_note(server.registry_address())));
        let other_address = other_address.as_deref();
        let console = console.as_deref();
        crate::logging::print(&greeting(
            &program(),
            address,
            advertised.protocol,
            other_address,
            console,
            registry.as_deref(),
            data,
        ));
    }
}

/// Says how to change the address that the broker sends to clients.
fn other_address(advertised: &Listener, reads_environment: bool) -> String {
    let name = &advertised.name;
    let setting = if reads_environment { "KAFKA_ADVERTISED_LISTENERS" } else { "--override advertised.listeners" };
    format!("if clients cannot reach this address, set another one: {setting}={name}://HOST:PORT")
}

fn clients(protocol: SecurityProtocol) -> String {
    match protocol {
        SecurityProtocol::Plaintext => "any Kafka client can connect".to_owned(),
        secured => format!("Kafka clients with security.protocol={} can connect", secured.name()),
    }
}

fn greeting(
    program: &str,
    address: &str,
    protocol: SecurityProtocol,
    other_address: Option<&str>,
    console: Option<&str>,
    registry: Option<&str>,
    data: &str,
) -> String {
    let version = env!("CARGO_PKG_VERSION");
    let other_address = other_address.map(|text| format!("({text})\n")).unwrap_or_default();
    let console = console.map(|url| format!("Console: {url}\n")).unwrap_or_default();
    let registry = registry.map(|url| format!("Schema registry: {url}\n")).unwrap_or_default();
    let mut broker = if is_default(address) { String::new() } else { format!(" --bootstrap-server {address}") };
    if protocol != SecurityProtocol::Plaintext {
        broker.push_str(" --command-config client.properties");
    }
    let clients = clients(protocol);

    format!(
        "\n\
         Yeoul {version} is ready: {clients} to {address}\n\
         {other_address}\
         {console}\
         {registry}\
         Data directory: {data}\n\
         The broker acknowledges a record once it is on disk.\n\
         \n\
         Try in another terminal:\n\
         \x20 {program} topics create greetings{broker}\n\
         \x20 echo hello | {program} produce greetings{broker}\n\
         \x20 {program} consume greetings{broker} --from-beginning\n\
         \n\
         Stop with Ctrl-C."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_shutdown_ends_in_time_even_if_a_disk_never_responds() {
        let ended = stop_within(Duration::from_millis(1), std::future::pending()).await;
        assert!(ended.is_err_and(|reason| reason.contains("No record on disk is lost")));
        assert_eq!(stop_within(STOP_MAX, async { Ok(()) }).await, Ok(()));
    }

    #[test]
    fn a_cluster_without_properties_files_replicates_the_offsets_of_groups() {
        let replication_factor = |voters| {
            let mut properties = Properties::from_iter([("controller.quorum.voters", voters)]);
            add_defaults(&mut properties, &BrokerConfig::standalone(Path::new("/data")));
            read_config(&properties).unwrap().0.offsets_topic.replication_factor
        };
        assert_eq!(["1@a:9093", "1@a:9093,2@b:9093,3@c:9093"].map(replication_factor), [1, 3]);
    }

    #[test]
    fn a_default_replaces_no_setting_of_the_user_under_any_name() {
        let with_defaults = |pair: &str| {
            let mut properties = Properties::new();
            properties.set_pair(pair).unwrap();
            let of_image = [("listeners", "PLAINTEXT://:9092"), ("advertised.listeners", "PLAINTEXT://localhost:9092")];
            add_defaults(&mut properties, &Properties::from_iter(of_image));
            add_defaults(&mut properties, &BrokerConfig::standalone(Path::new("/data")));
            properties
        };
        assert_eq!(with_defaults("listeners=SASL_SSL://:9092").get("listeners"), Some("SASL_SSL://:9092"));
        for (default, other) in DISPLACING_DEFAULTS {
            assert_eq!(with_defaults(&format!("{other}=x")).get(default), None);
            assert!(with_defaults("num.partitions=1").get(default).is_some(), "{default}");
        }
    }

    fn config_of(words: &str) -> Result<BrokerConfig, String> {
        use clap::{Args, FromArgMatches};
        let matches = ServerArgs::augment_args(clap::Command::new("server")).get_matches_from(words.split(' '));
        Ok(read_config(&properties(&ServerArgs::from_arg_matches(&matches).unwrap())?)?.0)
    }

    #[test]
    fn the_default_voter_has_the_id_of_the_node() {
        for key in ["node.id", "broker.id"] {
            let node = config_of(&format!("server --data /data --override {key}=7")).unwrap().node;
            assert_eq!((node.id, node.voters.iter().map(|voter| voter.id).collect()), (7, vec![7]));
        }
    }

    #[test]
    fn a_log_directory_outside_of_the_data_directory_is_an_error() {
        for key in ["log.dir", "log.dirs"] {
            let with_dir = |dir| config_of(&format!("server --data /data --override {key}={dir}"));
            assert_eq!(with_dir("/data/logs").unwrap().node.log_dirs, [Path::new("/data/logs")]);
            assert!(with_dir("/other").is_err_and(|reason| reason.contains("`--data /data` and")));
        }
    }

    #[test]
    fn the_name_of_a_missing_file_can_be_a_command() {
        assert!(meant_command(Path::new("stop")).is_some_and(|advice| advice.contains("`yeoul stop`")));
        assert!(meant_command(Path::new("start")).is_some_and(|advice| advice.contains("`yeoul server`")));
        assert_eq!(meant_command(Path::new("server.properties")), None);
    }

    #[test]
    fn the_controller_needs_a_port_after_the_port_for_clients() {
        assert_eq!(client_port("65534"), Ok(65534));
        for invalid in ["-1", "65535", "80000", "x"] {
            assert!(client_port(invalid).is_err_and(|reason| reason.contains("between 0 and 65534")), "{invalid}");
        }
    }

    #[test]
    fn the_greeting_names_the_address_and_a_command_that_works_with_it() {
        let text = greeting(
            "bin/yeoul",
            "127.0.0.1:9092",
            SecurityProtocol::Plaintext,
            None,
            Some("http://h:1"),
            Some("http://h:2"),
            "/data",
        );
        assert!(text.contains("\nConsole: http://h:1\nSchema registry: http://h:2\n"));
        assert!(text.contains("connect to 127.0.0.1:9092"));
        assert!(text.contains("bin/yeoul topics create greetings"));
        assert!(text.contains("/data"));
        let text = greeting("yeoul", "127.0.0.1:9192", SecurityProtocol::Plaintext, None, None, None, "/data");
        assert!(text.contains("yeoul topics create greetings --bootstrap-server 127.0.0.1:9192"));
        let text = greeting("yeoul", "127.0.0.1:9092", SecurityProtocol::SaslSsl, None, None, None, "/data");
        assert!(
            text.contains("=SASL_SSL can connect")
                && text.contains("topics create greetings --command-config client.properties")
        );
    }

    #[tokio::test]
    async fn a_signal_during_the_start_is_returned_after_it() {
        let (recovered, recovering) = std::sync::mpsc::channel();
        let starting = tokio::task::spawn_blocking(move || recovering.recv());
        let mut signals = ["SIGTERM"].into_iter();
        let next_signal = async || match signals.next() {
            Some(signal) => signal,
            None => {
                recovered.send("started").expect("the start waits");
                std::future::pending().await
            }
        };
        assert_eq!(finish(starting, next_signal).await, (Ok("started"), Some("SIGTERM")));
    }

    #[test]
    fn a_node_that_has_lost_only_metadata_learns_that_a_replacement_keeps_its_partitions() {
        let explain = |unknown_entries, has_peers| {
            let lost_records = Arc::new(storage::LostRecords { unknown_entries, ..Default::default() });
            let error = StartError::Storage(StorageError::LostRecords { dir: "/data".into(), lost_records });
            explain_start(&error, has_peers, &[])
        };
        let advice = "Start the node with --replace: it copies the metadata log again, and keeps its partitions";

        assert!(explain(0, true).ends_with(advice));
        assert!(!explain(1, true).contains(advice), "an unknown entry can belong to a partition");
        assert!(!explain(0, false).contains(advice), "no other node has the metadata");
    }
}

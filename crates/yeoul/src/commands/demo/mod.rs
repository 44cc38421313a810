//! `yeoul demo`: a temporary broker with a small shop, whose consumer groups have typical problems.
//!
//! The broker and its clients run in a single process, so nothing outlives it. Only the runner of the board's
//! views is a child, which ends with it.
//! The clients use the Kafka protocol like any other.

mod board;
mod login;
mod members;
mod products;
mod shelves;
mod shop;
mod trade;

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::http::{Endpoint, Url};
use config::{BrokerConfig, Properties};
use host::Host;
use net::TcpSockets;
use rustix::event::{PollFd, PollFlags};
use server::{Loggers, Server, ServerOptions, StartError};
use tokio::sync::oneshot;
use tokio::task::{LocalSet, block_in_place, spawn_local};
use tokio::time::sleep;
use yeoul_tools::HELP;
use yeoul_tools::connection::{block_on, is_default};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::progress::waiting;

use super::health::HealthSocket;
use super::running_brokers::running_brokers;
use super::server::{CONSOLE_PORT_DISTANCE, format_standalone, program, read_config, stop_within};
use crate::stop_signals::StopSignals;
use crate::temporary_directory::Directory;
use crate::version::{IS_OPTIMIZED, NOT_OPTIMIZED};
use login::Login;
use shop::BEST_SELLER;
use text::shell_word;
use trade::Trade;

const EXAMPLES: &str = "\
  yeoul demo
  yeoul demo --port 9192";

/// The records are deleted anyway, so a clean shutdown is not worth a long wait.
const STOP_MAX: Duration = Duration::from_secs(5);
/// The members find their first records in this time.
const FIRST_LOOK_AFTER: Duration = Duration::from_secs(2);
/// The console measures every 5 seconds for half a minute after a request.
const LOOK_INTERVAL: Duration = Duration::from_secs(25);

/// With these settings, the demo's disk space and memory stop growing after a day.
const SETTINGS: [(&str, &str); 12] = [
    ("yeoul.cluster.name", "demo-shop"),
    // No client needs the controller's port, so any free port will do.
    ("controller.quorum.voters", "1@127.0.0.1:0"),
    // The members of a group start together, and then need a single rebalance.
    ("group.initial.rebalance.delay.ms", "300"),
    ("log.retention.hours", "24"),
    ("log.roll.hours", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.segment.bytes", "1048576"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.segment.bytes", "1048576"),
    ("log.cleaner.dedupe.buffer.size", "4194304"),
    ("yeoul.journal.bytes.max", "16777216"),
    ("yeoul.tail.bytes.max", "8388608"),
];

/// Runs a temporary broker with a small shop.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct DemoArgs {
    /// Port for Kafka clients; the console uses this port plus 3, or else any free port
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
}

impl DemoArgs {
    /// Returns the settings of the broker, without its directory and the address of its console.
    pub fn settings(&self) -> Properties {
        // The port of the controller is replaced below, and must not overflow until then.
        let mut properties = BrokerConfig::standalone_on(self.port - 1, Path::new("demo"));
        properties.set("listeners", format!("PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:0", self.port));
        // A deleted topic returns with as many partitions.
        properties.set("num.partitions", shop::PARTITIONS.to_string());
        for (key, value) in SETTINGS {
            properties.set(key, value);
        }
        properties
    }
}

/// Runs the demo until a stop signal arrives, or the reader of its output leaves.
pub fn run(args: &DemoArgs, loggers: Loggers) -> Result<(), Failure> {
    host::forbid_core_dumps();
    host::raise_open_files();

    block_on(async {
        let mut signals = StopSignals::listen()?;
        let host = Host::real();
        let directory = Directory::create(&std::env::temp_dir(), "yeoul-demo-", &*host.random)?;
        let login = Login::in_container(&host);
        let server = start(args, directory.path(), login.as_ref(), host.clone(), loggers).await?;

        let ended = on_own_runtime(async {
            tokio::select! {
                _ = signals.next() => Ok(()),
                () = output_closed() => Ok(()),
                reason = server.failed() => Err(Failure::Failed(reason)),
                Err(failure) = play(args.port, &server, directory.path(), login, &host) => Err(failure),
            }
        });

        if let Err(reason) = stop_within(STOP_MAX, server.stop()).await {
            tracing::debug!(reason, "the broker did not shut down cleanly");
        }
        ended
    })
}

/// Runs the clients, and ends all their tasks. The task of a dropped producer would keep sending, and warn that the
/// broker is gone.
fn on_own_runtime(clients: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    block_in_place(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        LocalSet::new().block_on(&runtime, clients)
    })
}

async fn start(
    args: &DemoArgs,
    data: &Path,
    login: Option<&Login>,
    host: Host,
    loggers: Loggers,
) -> Result<Server, Failure> {
    let is_free = |port: &u16| host::os::try_port(*port).is_ok();
    let console_port = args.port.checked_add(CONSOLE_PORT_DISTANCE).filter(is_free).unwrap_or(0);

    let mut properties = args.settings();
    properties.set("log.dirs", data.display().to_string());
    super::server::default_tier::add(&mut properties);
    properties.set("yeoul.http.listener", format!("127.0.0.1:{console_port}"));
    let registry_port = Some(super::server::REGISTRY_PORT).filter(is_free).unwrap_or(0);
    properties.set("yeoul.registry.listener", format!("127.0.0.1:{registry_port}"));
    if let Some(login) = login {
        login.open_to_host(&mut properties, args.port);
    }

    let (config, _) = read_config(&properties).map_err(Failure::Failed)?;
    format_standalone(&host, &config, None).map_err(Failure::Failed)?;
    let options = ServerOptions {
        loggers: Some(loggers),
        console: Some(console::router_with_shop),
        schema_parser: Some(sandbox::Parsers::shared()),
        key_decoder: Some(Arc::new(sandbox::Keys)),
        ..Default::default()
    };
    Server::start(host, Arc::new(TcpSockets), config, options).await.map_err(|error| explain(&error))
}

fn explain(error: &StartError) -> Failure {
    let Some(port) = error.bind_error().and_then(|error| error.port_in_use()) else { return Failure::failed(error) };

    let is_other = |id: i32| id.unsigned_abs() != std::process::id();
    let broker = running_brokers().into_iter().find(|broker| is_other(broker.id) && broker.uses_port(port));
    let user = broker.map_or_else(|| "another program".to_owned(), |broker| format!("Yeoul's process {}", broker.id));
    let other = port.checked_add(100).unwrap_or(9092);
    Failure::Failed(format!("port {port} is in use by {user}. Choose another port: {} demo --port {other}", program()))
}

/// Opens the shop, greets the user, and keeps the shop running.
async fn play(
    port: u16,
    server: &Server,
    data: &Path,
    login: Option<Login>,
    host: &Host,
) -> Result<Infallible, Failure> {
    let health = HealthSocket::open();
    let address = format!("127.0.0.1:{port}");
    let console =
        server.console_url().ok_or_else(|| Failure::failed("the console lost its port. Start the demo again"))?;

    products::publish(&address, host.clock.now_ms()).await?;
    // The rest of the demo also works without this topic.
    if let Err(failure) = shelves::fill(&address).await {
        tracing::warn!("the shop's page may have no stock: {}", failure.into_reason());
    }
    spawn_local(board::run(address.clone(), data.join("board")));
    let trade = waiting("writing the orders of the last hour".to_owned(), Trade::open(&address, host)).await?;
    members::start(&address, &trade.layouts());
    spawn_local(look_at(console.clone(), login.clone()));

    let login_line = login.as_ref().map(Login::line).unwrap_or_default();
    let console = format!("{console}\nBuy a basket: {console}{}{login_line}", console::shop::PATH);
    let enter = if login.is_some() { login::ENTER } else { "" };
    let has_duckdb = sql::program::find().is_some();
    let text = greeting(&program(), enter, &address, &console, server.registry_url(), data, has_duckdb);
    stdout().write_text(text)?;

    tokio::select! {
        never = trade.run() => Ok(never),
        never = health.serve(server) => Ok(never),
    }
}

/// Makes the console measure often, so that the first visitor finds charts and causes.
async fn look_at(console: String, login: Option<Login>) {
    let Some(url) = Url::parse(&format!("{console}/api/v1/problems")) else { return };
    let endpoint = Endpoint::new(url);
    sleep(FIRST_LOOK_AFTER).await;

    loop {
        let answer = match &login {
            Some(login) => endpoint.get_as(&login.authorization().into()).await,
            None => endpoint.get().await,
        };
        if let Err(error) = answer {
            tracing::debug!(%error, "the console does not answer");
        }
        sleep(LOOK_INTERVAL).await;
    }
}

/// Waits until the reader of standard output has left, as `head` does.
/// The demo prints nothing more, so no write would tell it.
async fn output_closed() {
    let (closed, is_closed) = oneshot::channel();
    std::thread::spawn(move || {
        // Without flags, only an error or a hangup ends the wait.
        #[expect(clippy::disallowed_methods, reason = "it prints nothing")]
        let stdout = io::stdout();
        let mut polled = [PollFd::new(&stdout, PollFlags::empty())];
        let waited = rustix::io::retry_on_intr(|| rustix::event::poll(&mut polled, None));
        // macOS cannot poll some devices, and calls them invalid.
        if waited.is_ok() && !polled[0].revents().contains(PollFlags::NVAL) {
            let _ = closed.send(());
        }
    });

    if is_closed.await.is_err() {
        std::future::pending().await
    }
}

fn greeting(
    program: &str,
    enter: &str,
    address: &str,
    console: &str,
    registry: Option<String>,
    data: &Path,
    has_duckdb: bool,
) -> String {
    let broker = if is_default(address) { String::new() } else { format!(" --bootstrap-server {address}") };
    let query = "select product, sum(total) as won from orders group by all order by won desc limit 5";
    let last = if has_duckdb { format!("sql{broker} '{query}'") } else { format!("topics describe orders{broker}") };
    let registry = registry.map(|url| format!("Schema registry: {url}\n")).unwrap_or_default();
    let program = shell_word(program);
    let data = data.display();
    let build = if IS_OPTIMIZED { String::new() } else { format!("{NOT_OPTIMIZED}.\n") };

    format!(
        "The demo is ready: any Kafka client can connect to {address}\n\
         Console: {console}\n\
         {registry}\
         \n\
         A shop writes JSON to the topics orders, payments and stock. Four groups read them:\n\
         \x20 warehouse    keeps up\n\
         \x20 fraud-check  is too slow\n\
         \x20 invoices     is stuck\n\
         \x20 shipping     is shared by two applications, by mistake\n\
         The topic stock is compacted, and returns the current stock of a product by its key.\n\
         The topic products has Avro, and gets a table when you start the lake.\n\
         \n\
         Try in another terminal{enter}:\n\
         \x20 {program} consume orders{broker} --max-messages 5\n\
         \x20 {program} get{broker} stock {BEST_SELLER}\n\
         \x20 {program} lag{broker}\n\
         \x20 {program} {last}\n\
         \n\
         {build}\
         Stop with Ctrl-C. This deletes {data}\n"
    )
}

#[cfg(test)]
mod tests {
    use yeoul_tools::connection::DEFAULT_BROKER;

    use super::*;

    #[test]
    fn the_settings_are_valid_and_effective_for_every_port() {
        for port in [1, 9092, u16::MAX] {
            assert!(read_config(&DemoArgs { port }.settings()).unwrap().1.is_empty());
        }
    }

    #[test]
    fn the_commands_name_another_port_and_need_no_missing_program() {
        let text = |address, has_duckdb| greeting("/my tools/yeoul", "", address, "", None, Path::new(""), has_duckdb);
        assert_eq!(text("127.0.0.1:9192", true).matches(" --bootstrap-server 127.0.0.1:9192").count(), 4);
        assert!(text(DEFAULT_BROKER, true).contains("  '/my tools/yeoul' sql 'select "));
        assert!(!text(DEFAULT_BROKER, false).contains(" sql "));
    }
}

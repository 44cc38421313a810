//! `yeoul status`: shows the nodes and the problems of a cluster. A broker applies the rules of `diagnostics`.

pub mod backup;
mod backup_wait;
mod text;

use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{ClientError, Cluster, Connection};
use diagnostics::advice::{Command, NodeState, StatusReport};
use protocol::messages::{MetadataRequest, ReportStatusRequest};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on, is_default};
use yeoul_tools::terminal::failure::{Failure, say, say_text};
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::progress::waiting;
use yeoul_tools::terminal::table::{Form, Output};

use super::{lag, local_cluster, migrate};

/// The time for a connection, and for the repetitions of a request. An operator in an outage needs a quick answer.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// A broker waits up to 10 seconds for its sample.
const REPORT_MAX: Duration = Duration::from_secs(12);
/// The number of further brokers that the command asks, and the time for the connection to each.
const SECOND_OPINIONS_MAX: usize = 3;
const SECOND_CONNECT_MAX: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(250);

const EXAMPLES: &str = "\
  yeoul status
  yeoul status --bootstrap-server 127.0.0.1:9092 --output json
  yeoul status --production
  yeoul status --wait --timeout-seconds 600";

/// Shows the nodes, and each problem with its cause and the next step, as the console does. Exits with 0 if producers
/// and consumers can work, and otherwise with 1. Needs a Yeoul broker.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct StatusArgs {
    /// First wait until all nodes run and all replicas are in sync, so that you can stop a node
    #[arg(long)]
    wait: bool,
    /// Exit with 1 if --wait has not ended after this time
    #[arg(long, value_name = "SECONDS", default_value_t = 1800, requires = "wait")]
    timeout_seconds: u64,
    /// Also run the launch checklist, and exit with 1 unless each check passes
    #[arg(long)]
    production: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// A report, and its JSON as the broker wrote it.
struct Answer {
    report: StatusReport,
    json: Bytes,
}

/// Asks a broker, and prints its answer.
pub fn run(args: &StatusArgs) -> Result<(), Failure> {
    let args = &StatusArgs { brokers: with_local_nodes(&args.brokers), ..*args };
    block_on(async {
        let (answer, timeout) = if args.wait { wait_or_ask(args).await? } else { (ask(&args.brokers).await?, None) };
        let Some(Answer { report, json }) = answer else { return without_yeoul(args) };
        if args.wait && timeout.is_none() {
            say_text(text::can_stop(&report));
        }

        let text = if args.form.output == Output::Json {
            lag::json_line(&json)
        } else {
            text::status(&report, args.production, lag::Language::of_user())
        };
        // A script needs the exit code also if it has closed the output.
        let written = stdout().write_text(text);
        warn_of_unreachable(&report).await;

        if let Some(failure) = timeout {
            return Err(failure);
        }
        if args.production && report.checks.is_empty() {
            return Err(without_checklist(&args.brokers));
        }
        let passes = !args.production || report.checks.iter().all(|check| check.passes == Some(true));
        if passes && report.clients_work == Some(true) { Ok(written?) } else { Err(Failure::Reported) }
    })
}

/// The default address is only the first node of a local cluster, and the user may have killed that node.
fn with_local_nodes(brokers: &Brokers) -> Brokers {
    let mut brokers = brokers.clone();
    if let [address] = &brokers.bootstrap_server[..]
        && is_default(address)
        && let Some(all) = local_cluster::brokers_beside(address)
    {
        brokers.bootstrap_server = all;
    }
    brokers
}

fn without_checklist(brokers: &Brokers) -> Failure {
    Failure::failed(format!(
        "These checks need a Yeoul broker of this version, and the permission Describe for the cluster. An administrator can grant it:\n  \
         {} --command-config ADMIN_FILE --add --allow-principal User:NAME --operation Describe --cluster",
        Command::new("acls", &[]).option("--bootstrap-server", brokers.bootstrap_server.join(","))
    ))
}

/// Only a client can try the advertised addresses.
/// They can be right for other machines, so they do not change the exit code.
async fn warn_of_unreachable(report: &StatusReport) {
    let brokers = report.nodes.iter().filter(|node| node.state == NodeState::Running && node.leads.is_some());
    let attempts = brokers.filter_map(|node| node.address.clone()).map(|address| async {
        let is_open = matches!(timeout(CONNECT_MAX, TcpStream::connect(&address)).await, Ok(Ok(_)));
        (!is_open).then_some(address)
    });
    let mut addresses: Vec<String> = attempts.collect::<JoinSet<_>>().join_all().await.into_iter().flatten().collect();
    addresses.sort();
    if !addresses.is_empty() {
        say(format_args!(
            "Warning: the brokers send clients to {}, which this machine cannot reach. So clients fail here. Correct \
             advertised.listeners, or give --bootstrap-server the port of another listener.",
            addresses.join(", ")
        ));
    }
}

/// After a failed wait, also returns the failure. The report then has its cause.
async fn wait_or_ask(args: &StatusArgs) -> Result<(Option<Answer>, Option<Failure>), Failure> {
    match wait(args).await {
        Ok(answer) => Ok((answer, None)),
        Err(failure) => match ask(&args.brokers).await {
            Ok(answer @ Some(_)) => Ok((answer, Some(failure))),
            _ => Err(failure),
        },
    }
}

/// The surveys of `yeoul wait` prove that each node works now. The report then adds the topics that the caller may not
/// describe, and the faults that Kafka's requests do not show.
async fn wait(args: &StatusArgs) -> Result<Option<Answer>, Failure> {
    let begin = Instant::now();
    let time_max = Duration::from_secs(args.timeout_seconds);
    loop {
        migrate::until_healthy(&args.brokers, begin, time_max).await?;
        let obstacle = match ask(&args.brokers).await {
            Ok(Some(answer)) if answer.report.can_stop_node == Some(false) => text::obstacle(&answer.report),
            Ok(answer) => return Ok(answer),
            Err(failure) => failure.into_reason(),
        };
        if begin.elapsed() >= time_max {
            return Err(migrate::not_healthy(time_max, &obstacle));
        }
        say(format_args!("Waiting: {obstacle}"));
    }
}

/// Returns `None` if no broker with this report answers.
async fn ask(brokers: &Brokers) -> Result<Option<Answer>, Failure> {
    let options = client::ClientOptions { request_timeout: REPORT_MAX, ..brokers.options_within(CONNECT_MAX)? };
    let servers = brokers.bootstrap_server.join(",");
    let deadline = Instant::now() + CONNECT_MAX;
    let query = ReportStatusRequest { connection: brokers.words() };

    let attempts = async {
        loop {
            match async { best_answer(Cluster::connect(&servers, options.clone()).await?, &query).await }.await {
                // An isolated broker closes its connections now and then.
                Err(error) if error.is_retriable() && Instant::now() < deadline => sleep(PAUSE).await,
                result => return result,
            }
        }
    };
    waiting(format!("asking {servers}"), attempts).await.map_err(|error| {
        if !error.is_retriable() {
            return error.into();
        }
        Failure::failed(format_args!(
            "No broker answers, so clients cannot work through {servers}: {error}. Start the brokers, or check their logs. A broker \
             serves clients only when a majority of the controllers runs, and closes its connections while its disk hangs. \
             --bootstrap-server accepts several addresses"
        ))
    })
}

/// The first broker can be cut off from a working cluster, or be Apache Kafka. Another broker then knows better.
async fn best_answer(mut cluster: Cluster, query: &ReportStatusRequest) -> Result<Option<Answer>, ClientError> {
    let sees_controller = |answer: &Answer| answer.report.has_active_controller == Some(true);
    let connection = cluster.any_connection().await?;
    let first = report(&connection, query).await?;
    if first.as_ref().is_some_and(sees_controller) {
        return Ok(first);
    }

    let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
    let known = connection.call(&request).await.map(|metadata| metadata.brokers).unwrap_or_default();
    let (asked, options) = connection.origin();
    let addresses = known.into_iter().filter_map(|broker| {
        Some(quorum::Address { host: broker.host, port: broker.port.try_into().ok()? }.to_string())
    });

    let mut best = first;
    for address in addresses.filter(|address| address != asked).take(SECOND_OPINIONS_MAX) {
        let Ok(Ok(other)) = timeout(SECOND_CONNECT_MAX, Connection::open(&address, options.clone())).await else {
            continue;
        };
        match report(&other, query).await {
            Ok(Some(answer)) if sees_controller(&answer) => return Ok(Some(answer)),
            answer => best = best.or(answer.ok().flatten()),
        }
    }
    Ok(best)
}

/// Returns `None` for Apache Kafka, and for a version of Yeoul without this report.
async fn report(connection: &Connection, query: &ReportStatusRequest) -> Result<Option<Answer>, ClientError> {
    let json = connection.report(query).await?.map(|response| response.json);
    Ok(json.and_then(|json| Some(Answer { report: serde_json::from_slice(&json).ok()?, json })))
}

fn without_yeoul(args: &StatusArgs) -> Result<(), Failure> {
    if args.wait && !args.production {
        return Ok(args.form.remark(text::CAN_STOP)?);
    }
    let command = |tool| Command::new(tool, &args.brokers.words());
    Err(Failure::failed(format_args!(
        "The brokers answer, but they do not report their problems: they are Apache Kafka, or another version of Yeoul. These commands \
         show the controllers, and the partitions that lack replicas:\n  {}\n  {}",
        command("metadata-quorum").flag("describe").flag("--replication"),
        command("topics").flag("--describe").flag("--under-replicated-partitions")
    )))
}

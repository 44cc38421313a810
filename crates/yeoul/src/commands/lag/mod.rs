//! `yeoul lag`: shows how far each group is behind, the cause, and the remedy.
//! The broker applies the rules of `diagnostics`.

mod language;
mod text;

use std::time::Duration;

use ::text::printable;
use bytes::Bytes;
use client::{ClientError, Cluster};
use diagnostics::advice::{Command, LagReport};
use protocol::ErrorCode;
use protocol::messages::ReportLagRequest;
use tokio::time::{Instant, sleep};
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::{Failure, say_error};
use yeoul_tools::terminal::interrupt::Interrupt;
use yeoul_tools::terminal::output::{Print, control, stdout};
use yeoul_tools::terminal::progress::Work;
use yeoul_tools::terminal::table::{Form, Output};

pub(super) use self::language::Language;
pub(super) use self::text::json_line;

/// How long the command waits for a broker that still measures. A rate needs two samples that are 4 seconds apart.
const MEASURING_MAX: Duration = Duration::from_secs(6);
const MEASURING_PAUSE: Duration = Duration::from_millis(500);
/// A large cluster answers with its last sample, and then takes a new sample.
const AGE_MS_MAX: i64 = 12_000;
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

const INCOMPLETE: &str = "A group coordinator does not answer, or still loads its groups. Try again in a few seconds";

const EXAMPLES: &str = "\
  yeoul lag
  yeoul lag invoices
  yeoul lag invoices --output json
  yeoul lag --watch";

/// Lists the groups with their lag, its cause and the remedy, worst first. With a group, shows the evidence and the
/// commands that help. Needs Yeoul's brokers.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct LagArgs {
    /// The group to explain
    #[arg(value_name = "GROUP")]
    name: Option<String>,
    /// The same, as in the other commands
    #[arg(long, value_name = "GROUP", conflicts_with = "name")]
    group: Option<String>,
    /// Show new figures until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Seconds between the figures of --watch
    #[arg(long, value_name = "SECONDS", default_value_t = 5, requires = "watch", value_parser = clap::value_parser!(u32).range(1..))]
    interval: u32,
    /// Answer at once, also if the broker still measures a group
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// A report, and its JSON as the broker wrote it.
struct Answer {
    report: LagReport,
    json: Bytes,
}

/// Asks a broker, and prints its answer.
pub fn run(args: &LagArgs) -> Result<(), Failure> {
    let query = ReportLagRequest { group: args.name.clone().or(args.group.clone()), connection: args.brokers.words() };
    block_on(async {
        let mut cluster = args.brokers.connect().await?;
        if args.watch {
            let mut interrupt = Interrupt::listen()?;
            return tokio::select! {
                result = watch(&mut cluster, &query, args) => result,
                _ = interrupt.exit_code() => Ok(()),
            };
        }

        let patience = if args.no_wait { Duration::ZERO } else { MEASURING_MAX };
        let answer = Work::new("measuring").wait(settled(&mut cluster, &query, patience)).await?;
        print(&mut cluster, &query, &answer, args.form.output).await
    })
}

/// Only the first request and a closed output end the watch, so that it outlasts the restart of a broker.
async fn watch(cluster: &mut Cluster, query: &ReportLagRequest, args: &LagArgs) -> Result<(), Failure> {
    let mut answer = Ok(settled(cluster, query, Duration::ZERO).await?);
    loop {
        if args.form.output == Output::Text {
            control(if stdout().is_terminal() { CLEAR_SCREEN } else { "\n" })?;
        }

        let printed = match answer {
            Ok(answer) => print(cluster, query, &answer, args.form.output).await,
            Err(failure) => Err(failure),
        };
        match printed {
            Err(Failure::Failed(reason)) => say_error(format_args!("{reason}")),
            other => other?,
        }

        sleep(Duration::from_secs(args.interval.into())).await;
        answer = settled(cluster, query, Duration::ZERO).await;
    }
}

/// Asks again while a later answer can say more, but only for `patience`.
async fn settled(cluster: &mut Cluster, query: &ReportLagRequest, patience: Duration) -> Result<Answer, Failure> {
    let deadline = Instant::now() + patience;
    loop {
        let is_last = Instant::now() >= deadline;
        match ask(cluster, query).await {
            Ok(Some(json)) => {
                let report = serde_json::from_slice(&json).map_err(|error| {
                    Failure::failed(format_args!(
                        "The broker's answer is invalid: {error}. Use the broker's version of yeoul"
                    ))
                })?;
                if is_last || is_settled(&report) {
                    return Ok(Answer { report, json });
                }
            }
            Ok(None) => return Err(needs_yeoul(query)),
            Err(error) if error.is_retriable() && !is_last => {}
            Err(error) => return Err(refusal(error, query)),
        }
        sleep(MEASURING_PAUSE).await;
    }
}

async fn ask(cluster: &mut Cluster, query: &ReportLagRequest) -> Result<Option<Bytes>, ClientError> {
    Ok(cluster.current_connection().await?.report(query).await?.map(|response| response.json))
}

fn is_settled(report: &LagReport) -> bool {
    report.is_complete && report.age_ms <= AGE_MS_MAX && !report.groups.iter().any(|group| group.is_measuring)
}

async fn print(
    cluster: &mut Cluster,
    query: &ReportLagRequest,
    answer: &Answer,
    output: Output,
) -> Result<(), Failure> {
    let Answer { report, json } = answer;
    let text = match (&query.group, report.groups.first()) {
        (Some(id), None) if report.is_complete => return Err(unknown_group(cluster, query, id).await),
        (_, None) if !report.is_complete => {
            return Err(Failure::failed(format_args!("The lag is unknown. {INCOMPLETE}")));
        }
        _ if output == Output::Json => json_line(json),
        (Some(_), Some(group)) => text::group(group, Language::of_user()),
        _ => text::list(report, &query.connection, Language::of_user()),
    };

    stdout().write_text(text)?;
    if query.group.is_none() && !report.is_complete {
        return Err(Failure::failed(format_args!("Groups can be missing. {INCOMPLETE}")));
    }
    Ok(())
}

async fn unknown_group(cluster: &mut Cluster, query: &ReportLagRequest, id: &str) -> Failure {
    let all = settled(cluster, &ReportLagRequest::default(), Duration::ZERO).await;
    let groups = all.map(|answer| answer.report.groups).unwrap_or_default();
    let list = Command::new("lag", &query.connection);
    let help = match config::closest(id, groups.iter().map(|group| group.group.as_str())) {
        Some(similar) => format!("Did you mean {}?", printable(similar)),
        None => format!("This command lists the groups: {list}"),
    };
    Failure::failed(format_args!("There is no group {}. {help}", printable(id)))
}

fn needs_yeoul(query: &ReportLagRequest) -> Failure {
    let describe = Command::new("consumer-groups", &query.connection).flag("--describe").flag("--lag-time");
    let describe = match &query.group {
        Some(group) => describe.option("--group", group),
        None => describe.flag("--all-groups"),
    };
    Failure::failed(format_args!(
        "`yeoul lag` needs a Yeoul broker of this version, because Apache Kafka does not report the causes of lag. This command shows the lag alone:\n  {describe}"
    ))
}

fn refusal(error: ClientError, query: &ReportLagRequest) -> Failure {
    match (error.code(), &query.group) {
        (Some(ErrorCode::GroupAuthorizationFailed), Some(group)) => Failure::failed(format_args!(
            "You need the permission Describe for group {}. Ask an administrator for it",
            printable(group)
        )),
        (Some(ErrorCode::NotController), _) => Failure::failed(client::OUTDATED_BROKER),
        _ => error.into(),
    }
}

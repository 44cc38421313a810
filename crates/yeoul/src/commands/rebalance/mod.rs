//! `yeoul rebalance`: plans an even spread of the partitions, and executes it with Kafka's admin requests.
//!
//! Each run plans from the current state of the cluster, so a run continues the work of an interrupted run.

mod execution;
mod plan;
mod report;
mod schedule;
mod state_file;
pub(super) mod survey;
#[cfg(test)]
mod tests;
mod throttles;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use client::{ClientError, Cluster};
use protocol::ErrorCode;
use tokio::time::sleep;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::reassignment::plan::json;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::interrupt::Interrupt;
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::progress::{Work, waiting};
use yeoul_tools::terminal::table::{Form, Output};
use yeoul_tools::terminal::units::{counted, parse_size};

use execution::Execution;
use plan::{Move, Plan};
use state_file::StateFile;
use survey::Survey;
use throttles::{Rates, Throttles};

const EXAMPLES: &str = "\
  yeoul rebalance --bootstrap-server localhost:9092
  yeoul rebalance --bootstrap-server localhost:9092 --execute --throttle 100M
  yeoul rebalance --bootstrap-server localhost:9092 --drain 4 --execute
  yeoul rebalance --bootstrap-server localhost:9092 --remove 4 --execute
  yeoul rebalance --bootstrap-server localhost:9092 --cancel";

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Spreads replicas, size, leaders and traffic evenly over brokers and racks, or drains brokers.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct RebalanceArgs {
    /// Execute the plan, or continue an interrupted run [default: only show the plan]
    #[arg(long)]
    execute: bool,
    /// Cancel the moves of an interrupted run, and remove its throttles
    #[arg(long, conflicts_with_all = ["execute", "drain", "remove", "export", "throttle"])]
    cancel: bool,
    /// Move all replicas away from these brokers, and move no other replicas
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    drain: Vec<i32>,
    /// Drain these brokers, and unregister them if they have stopped
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    remove: Vec<i32>,
    /// Add replicas to each partition that has fewer, also in the internal topics; moves no other replicas
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u8).range(2..=9), conflicts_with_all = ["cancel", "drain", "remove"])]
    min_replicas: Option<u8>,
    /// Bytes per second that a broker sends or receives for moves, with K, M or G
    /// [default: the broker's own throttle, or 50M]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    throttle: Option<u64>,
    /// Number of partitions that a broker sends or receives at the same time
    #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = value_parser!(u16).range(1..))]
    concurrent_moves: u16,
    /// Accepted difference between two brokers, in percent of the average load
    #[arg(long, value_name = "PERCENT", default_value_t = 5, value_parser = value_parser!(u8).range(1..=100))]
    tolerance: u8,
    /// Duration of the traffic measurement; 0 ignores the traffic
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    sample_seconds: u16,
    /// Write the plan to a file for reassign-partitions
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
    /// Directory for the settings that a run must restore [default: ~/.local/share/yeoul-rebalance]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

impl RebalanceArgs {
    fn drained(&self) -> Vec<i32> {
        [&self.drain[..], &self.remove].concat()
    }

    fn plan(&self, survey: &Survey) -> Plan {
        Work::new("planning").busy_step(|| {
            Plan::new(survey, &self.drained(), self.min_replicas.unwrap_or(0).into(), f64::from(self.tolerance) / 100.0)
        })
    }

    /// Ignores errors, because a closed output must not end an execution.
    fn remark(&self, line: &str) {
        let _ = self.form.remark(line);
    }
}

/// Runs the command.
pub fn run(args: &RebalanceArgs) -> Result<(), Failure> {
    block_on(async {
        let cluster = &mut args.brokers.connect().await?;
        if !args.execute && !args.cancel {
            return preview(cluster, args).await;
        }

        let cluster_id = cluster.describe_nodes(false).await?.cluster_id;
        let file = &mut StateFile::open(args.state_dir.as_deref(), &cluster_id)?;
        if args.cancel {
            return cancel(cluster, args, file).await;
        }

        let mut interrupt = Interrupt::listen()?;
        let result = tokio::select! {
            result = execute(cluster, args, file) => result,
            code = interrupt.exit_code() => Err(Failure::Interrupted(code)),
        };
        if result.is_err() && !file.state().originals.is_empty() {
            say(format_args!(
                "Started moves continue, and the throttles remain. Repeat this command to finish the plan, or use --cancel."
            ));
        }
        result
    })
}

async fn preview(cluster: &mut Cluster, args: &RebalanceArgs) -> Result<(), Failure> {
    let (plan, _) = show_plan(cluster, args).await?;
    if !plan.moves.is_empty() || !args.remove.is_empty() {
        args.remark("Nothing has changed yet. Add --execute to apply the plan.");
    }
    plan.check_complete()
}

async fn show_plan(cluster: &mut Cluster, args: &RebalanceArgs) -> Result<(Plan, Rates), Failure> {
    let mut survey = retry(async || Survey::take(cluster).await).await?;
    survey.check_brokers(&args.drained())?;

    let duration = Duration::from_secs(args.sample_seconds.into());
    if !duration.is_zero() {
        waiting("measuring the traffic", sleep(duration)).await;
        survey = retry(async || Survey::take(cluster).await).await?.with_traffic_since(&survey);
    }

    let rates = match args.throttle {
        Some(rate) => Rates::uniform(rate),
        None => Rates::read(cluster, survey.disks.keys().copied()).await?,
    };

    let plan = args.plan(&survey);
    if let Some(file) = &args.export {
        let text = json(&plan.reassignments(), &BTreeMap::new()).map_err(Failure::failed)?;
        std::fs::write(file, text + "\n")
            .map_err(|error| Failure::failed(format_args!("cannot write {}: {error}", file.display())))?;
    }

    match args.form.output {
        Output::Text => stdout().write_text(report::text(&plan, &rates) + "\n")?,
        Output::Json => writeln!(stdout(), "{}", report::json(&plan, &rates))?,
    }
    for warning in plan.warnings.iter() {
        say(format_args!("Warning: {warning}"));
    }
    Ok((plan, rates))
}

async fn execute(cluster: &mut Cluster, args: &RebalanceArgs, file: &mut StateFile) -> Result<(), Failure> {
    let (mut plan, rates) = show_plan(cluster, args).await?;
    Execution::new(cluster, args, file, &rates, &plan).run().await?;

    // The controller can place new partitions on a broker during its drain.
    while !args.drained().is_empty() && !plan.moves.is_empty() {
        plan = args.plan(&retry(async || Survey::take(cluster).await).await?);
        plan.moves.retain(Move::changes_brokers);
        Execution::new(cluster, args, file, &rates, &plan).run().await?;
    }
    plan.check_complete()?;

    for id in &args.drain {
        args.remark(&format!(
            "Broker {id} has no replicas. To unregister it, stop it and use --remove {id} --execute."
        ));
    }
    for id in &args.remove {
        check_stopped(cluster, *id).await?;
        unregister(cluster, *id).await?;
        Throttles::new(file).forget(*id)?;
        args.remark(&format!("Broker {id} is unregistered."));
    }
    Ok(())
}

async fn check_stopped(cluster: &mut Cluster, id: i32) -> Result<(), Failure> {
    if retry(async || survey::live_brokers(cluster).await).await?.contains(&id) {
        return Err(Failure::failed(format_args!(
            "broker {id} has no replicas, but it still runs. Stop it, and repeat this command to unregister it"
        )));
    }
    Ok(())
}

/// Unregisters a broker, unless it is already unregistered.
pub async fn unregister(cluster: &mut Cluster, id: i32) -> Result<(), Failure> {
    match retry(async || cluster.unregister_broker(id).await).await {
        Err(error) if error.code() != Some(ErrorCode::BrokerIdNotRegistered) => Err(error.into()),
        _ => Ok(()),
    }
}

async fn cancel(cluster: &mut Cluster, args: &RebalanceArgs, file: &mut StateFile) -> Result<(), Failure> {
    let ongoing = retry(async || cluster.partition_reassignments(None).await).await?;
    let (own, others): (BTreeMap<_, _>, _) =
        ongoing.into_keys().map(|partition| (partition, None)).partition(|(it, _)| file.state().moves.contains(it));

    let mut outcome = retry(async || cluster.alter_partition_reassignments(&own, true).await).await?;
    outcome.retain(|_, it| it.as_ref().err().and_then(ClientError::code) != Some(ErrorCode::NoReassignmentInProgress));
    let cancelled = counted(outcome.len(), "move");
    for (partition, result) in outcome {
        result.map_err(|error| Failure::failed(format_args!("cannot cancel the move of {partition}: {error}")))?;
    }

    Throttles::new(file).remove(cluster).await?;
    args.remark(&format!("Cancelled {cancelled}. Partitions that have already moved keep their new brokers."));
    if !others.is_empty() {
        let others = counted(others.len(), "move");
        args.remark(&format!(
            "Not cancelled: {others} of another tool or machine. See `yeoul reassign-partitions --list`."
        ));
    }
    Ok(())
}

/// Returns whether a failover of a broker or a controller can cause this error.
fn is_temporary(error: &ClientError) -> bool {
    error.is_retriable() || error.code() == Some(ErrorCode::BrokerNotAvailable)
}

/// Repeats requests after temporary errors. It has no time limit, because a run of several hours must outlast an
/// outage.
async fn retry<T>(mut requests: impl AsyncFnMut() -> Result<T, ClientError>) -> Result<T, ClientError> {
    let mut reported = String::new();
    loop {
        match requests().await {
            Err(error) if is_temporary(&error) => {
                let reason = error.to_string();
                if reason != reported {
                    say(format_args!("Retrying after an error: {error}"));
                }
                reported = reason;
                sleep(RETRY_PAUSE).await;
            }
            result => return result,
        }
    }
}

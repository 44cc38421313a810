//! `yeoul scrub`: lets the brokers check their segments now, and follows the repairs.

mod text;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use client::{ClientError, Cluster};
use diagnostics::{DamagedReplica, RepairState, ScrubAction, ScrubReport};
use metadata::WITNESS_VERSION;
use protocol::ErrorCode;
use protocol::messages::ScrubRequest;
use serde::Serialize;
use tokio::time::sleep;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::table::{Form, Output};

const POLL: Duration = Duration::from_millis(500);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// The command stops following a repair whose report stays the same for this time.
const REPAIR_PATIENCE: Duration = Duration::from_secs(120);
/// The same for a repair with an obstacle. Another broker's check or repair can remove it.
const OBSTACLE_PATIENCE: Duration = Duration::from_secs(4);

const EXAMPLES: &str = "\
  yeoul scrub
  yeoul scrub --bootstrap-server 127.0.0.1:9092 --status --output json";

/// Checks the stored records of all replicas now, and waits until the brokers have repaired the damage from other
/// replicas. The brokers also do this by themselves, once a month and when a read meets damage. Exits with 0 if all
/// replicas are whole. Needs Yeoul brokers.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct ScrubArgs {
    /// Only this topic
    #[arg(long)]
    topic: Option<String>,
    /// Only this partition of the topic
    #[arg(long, requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Start no check, and show what the brokers have found so far
    #[arg(long)]
    status: bool,
    /// Give up the records of the topic that no replica has, so that consumers can pass them.
    /// Without this flag, the command only lists them
    #[arg(long, requires = "topic", conflicts_with = "status")]
    accept_data_loss: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// The answers of all brokers.
#[derive(Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    replicas: usize,
    unchecked_bytes: Option<u64>,
    damaged: Vec<DamagedReplica>,
    /// The reason for each broker that has not checked all its replicas.
    omitted: BTreeMap<i32, String>,
    /// Whether the cluster has a witness. It serves no clients, so the command cannot ask it.
    omits_witness: bool,
}

struct Survey<'a> {
    args: &'a ScrubArgs,
    cluster: Cluster,
    has_witness: bool,
    /// The number of selected replicas on each broker.
    replicas: BTreeMap<i32, usize>,
    /// The broker epoch in the first answer of each broker.
    /// `None` if there was no answer, so that the check has not started.
    epochs: BTreeMap<i32, Option<i64>>,
}

/// Prints the findings.
pub fn run(args: &ScrubArgs) -> Result<(), Failure> {
    block_on(async {
        let mut survey = Survey::new(args).await?;
        let mut summary = if args.status {
            survey.ask(ScrubAction::Describe).await?
        } else {
            survey.follow(ScrubAction::Start).await?
        };
        let may_mix = args.partition.is_some() && summary.has(RepairState::Waiting);
        if args.accept_data_loss && (summary.has(RepairState::Lost) || may_mix) {
            summary = survey.follow(ScrubAction::AcceptLoss).await?;
        }

        let text = match args.form.output {
            Output::Json => serde_json::to_string(&summary).expect("the keys are numbers") + "\n",
            _ => text::summary(&summary, args.status, &args.brokers.words()),
        };
        let written = stdout().write_text(text);
        let is_whole = summary.omitted.is_empty() && summary.damaged.iter().all(|replica| replica.state.is_whole());
        if is_whole { Ok(written?) } else { Err(Failure::Reported) }
    })
}

impl Summary {
    fn has(&self, state: RepairState) -> bool {
        self.damaged.iter().any(|replica| replica.state == state)
    }

    /// Returns how long the command waits for a change.
    fn patience(&self) -> Duration {
        match self.unchecked_bytes {
            Some(_) => Duration::MAX,
            None if self.has(RepairState::Repairing) => REPAIR_PATIENCE,
            None if self.has(RepairState::Waiting) || self.has(RepairState::Lost) => OBSTACLE_PATIENCE,
            None => Duration::ZERO,
        }
    }
}

impl Survey<'_> {
    async fn new(args: &ScrubArgs) -> Result<Survey<'_>, Failure> {
        let mut cluster = args.brokers.connect().await?;
        let topics = cluster.metadata(args.topic.as_ref().map(std::slice::from_ref), false).await?.topics;
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let selected = partitions.filter(|known| args.partition.is_none_or(|number| number == known.partition_index));
        let mut replicas = BTreeMap::new();
        for id in selected.flat_map(|known| &known.replica_nodes) {
            *replicas.entry(*id).or_default() += 1;
        }

        if args.topic.is_some() && replicas.is_empty() {
            return Err(Failure::failed(format_args!(
                "The topic or the partition does not exist, or you may not describe it. `yeoul topics describe {}` lists them",
                args.brokers.words().join(" ")
            )));
        }

        let features = cluster.describe_features().await?.features;
        let has_witness = features.iter().any(|feature| feature.name == WITNESS_VERSION && feature.level > 0);
        Ok(Survey { args, cluster, has_witness, replicas, epochs: BTreeMap::new() })
    }

    async fn follow(&mut self, action: ScrubAction) -> Result<Summary, Failure> {
        let mut summary = self.ask(action).await?;
        let mut changed = Instant::now();
        let mut shown = Instant::now();
        while changed.elapsed() < summary.patience() {
            sleep(POLL).await;
            let next = self.ask(ScrubAction::Describe).await?;
            if next != summary {
                summary = next;
                changed = Instant::now();
            }
            if shown.elapsed() >= PROGRESS_INTERVAL && !summary.patience().is_zero() {
                say(format_args!("{}", text::progress(&summary)));
                shown = Instant::now();
            }
        }
        Ok(summary)
    }

    async fn ask(&mut self, action: ScrubAction) -> Result<Summary, Failure> {
        let query = ScrubRequest {
            action: action as i8,
            topic: self.args.topic.clone(),
            partition: self.args.partition.unwrap_or(-1),
        };
        let mut summary = Summary { omits_witness: self.has_witness, ..Summary::default() };
        for (broker, replicas) in self.replicas.clone() {
            let answer = report(&mut self.cluster, broker, &query).await;
            let epoch = answer.as_ref().ok().and_then(|report| Some(report.as_ref()?.broker_epoch));
            let is_same = *self.epochs.entry(broker).or_insert(epoch) == epoch;

            let omission = match answer {
                Ok(Some(report)) => {
                    summary.replicas += report.replicas;
                    summary.unchecked_bytes =
                        summary.unchecked_bytes.into_iter().chain(report.unchecked_bytes).reduce(|a, b| a + b);
                    summary.damaged.extend(report.damaged);
                    if !is_same {
                        Some("it has restarted during the check")
                    } else if report.replicas < replicas {
                        Some("some of them are offline, or have no leader")
                    } else {
                        None
                    }
                }
                Ok(None) => Some("it is Apache Kafka, or another version of Yeoul"),
                Err(error) if is_denial(&error) => return Err(denied(&error)),
                Err(_) => Some("it does not answer"),
            };
            if let Some(reason) = omission {
                summary.omitted.insert(broker, reason.to_owned());
            }
        }
        Ok(summary)
    }
}

async fn report(cluster: &mut Cluster, broker: i32, query: &ScrubRequest) -> Result<Option<ScrubReport>, ClientError> {
    let response = cluster.node(broker).await?.report(query).await?;
    Ok(response.and_then(|it| serde_json::from_slice(&it.json).ok()))
}

fn is_denial(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed))
}

fn denied(error: &ClientError) -> Failure {
    Failure::failed(format_args!(
        "{error}. A check needs Alter on the cluster, --status needs Describe on it, and --accept-data-loss also needs Delete on the topic"
    ))
}

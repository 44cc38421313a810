//! `yeoul reassign-partitions`: moves partitions between brokers and log directories. Replaces
//! `kafka-reassign-partitions`.

mod arguments;
mod current;
mod execute;
mod placement;
mod progress;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use client::{ClientError, Cluster};
use host::Host;
use protocol::TopicPartition;

use crate::connection::block_on;
use crate::java::exceptions::class;
use crate::reassignment::plan::{self, Plan, Replicas};
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::units::plural;
use arguments::Action;
pub use arguments::ReassignPartitionsArgs;
use current::Current;
use placement::Candidate;

/// Runs the command. Like Kafka's tool, it prints errors on standard output.
pub fn run(args: &ReassignPartitionsArgs) -> Result<(), Failure> {
    let action = args.action()?;
    let mut out = stdout();
    match block_on(act(args, action, &mut out)) {
        Err(Failure::Failed(reason)) => {
            out.write_text(format_args!("Error: {reason}\n"))?;
            Err(Failure::Reported)
        }
        done => done,
    }
}

async fn act(args: &ReassignPartitionsArgs, action: Action, out: &mut impl Write) -> Result<(), Failure> {
    // Parse the files before connecting to the cluster.
    match action {
        Action::List => list(&mut args.nodes.connect().await?, out).await,
        Action::Generate => generate(args, out).await,
        Action::Execute => execute::run(args, &read_plan(args)?, out).await,
        Action::Verify => verify::run(args, &read_plan(args)?, out).await,
        Action::Cancel => verify::cancel(args, &read_plan(args)?, out).await,
    }
}

fn read_plan(args: &ReassignPartitionsArgs) -> Result<Plan, Failure> {
    args.encoding.parse(&args.reassignment_json_file.clone().unwrap_or_default(), Plan::parse)
}

async fn list(cluster: &mut Cluster, out: &mut impl Write) -> Result<(), Failure> {
    let ongoing = cluster.partition_reassignments(None).await.map_err(exception)?;
    write_lines(out, &progress::ongoing(&ongoing))
}

/// Prints the current replicas of the topics, and a proposed assignment to the given brokers.
async fn generate(args: &ReassignPartitionsArgs, out: &mut impl Write) -> Result<(), Failure> {
    let brokers = plan::brokers(args.broker_list.as_deref().unwrap_or_default()).map_err(Failure::Failed)?;
    let topics = args.encoding.parse(&args.topics_to_move_json_file.clone().unwrap_or_default(), plan::topics)?;

    let mut cluster = args.nodes.connect().await?;
    let cluster = &mut cluster;
    let current = Current::of_topics(cluster, topics.into_iter().collect()).await?.with_all_topics()?;
    let log_dirs = current.log_dirs(cluster).await?;

    let candidates = candidates(cluster, &brokers, !args.disable_rack_aware).await?;
    let random = |below: usize| (Host::real().random.next_u64() % below as u64) as usize;
    let proposed = propose(&current.replicas, &candidates, random).map_err(Failure::Failed)?;

    let current = plan::json(&current.replicas, &log_dirs).map_err(Failure::failed)?;
    out.write_lines(["Current partition replica assignment", &current, ""])?;
    let proposed = plan::json(&proposed, &BTreeMap::new()).map_err(Failure::failed)?;
    Ok(out.write_lines(["Proposed partition reassignment configuration", &proposed])?)
}

/// Returns the given brokers that are alive, with their racks if `by_rack` is set.
async fn candidates(cluster: &mut Cluster, brokers: &[i32], by_rack: bool) -> Result<Vec<Candidate>, Failure> {
    let nodes = cluster.describe_nodes(false).await.map_err(exception)?.brokers;
    let selected = nodes.into_iter().filter(|node| brokers.contains(&node.broker_id));
    let candidate = |(id, rack): (i32, Option<String>)| Candidate { id, rack: if by_rack { rack } else { None } };
    let candidates: Vec<Candidate> = selected.map(|node| (node.broker_id, node.rack)).map(candidate).collect();

    let without = candidates.iter().filter(|candidate| candidate.rack.is_none()).count();
    if by_rack && without > 0 && without < candidates.len() {
        return Err(Failure::failed(
            "Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment \
             without rack information.",
        ));
    }
    Ok(candidates)
}

/// Proposes an assignment of each topic, with the replication factor of its first partition.
fn propose(
    current: &Replicas,
    candidates: &[Candidate],
    mut random: impl FnMut(usize) -> usize,
) -> Result<Replicas, String> {
    let mut sizes: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for (partition, replicas) in current {
        sizes.entry(&partition.topic).or_insert((0, replicas.len())).0 += 1;
    }

    let mut proposed = Replicas::new();
    for (topic, (partitions, replicas)) in sizes {
        let assigned = placement::place(candidates, partitions, replicas, &mut random)?;
        proposed
            .extend((0..).zip(assigned).map(|(partition, brokers)| (TopicPartition::new(topic, partition), brokers)));
    }
    Ok(proposed)
}

/// Returns the IDs of the live brokers.
async fn live(cluster: &mut Cluster) -> Result<BTreeSet<i32>, Failure> {
    let nodes = cluster.describe_nodes(false).await.map_err(exception)?.brokers;
    Ok(nodes.into_iter().map(|node| node.broker_id).collect())
}

fn write_lines(out: &mut impl Write, lines: &[String]) -> Result<(), Failure> {
    for line in lines {
        writeln!(out, "{line}")?;
    }
    Ok(())
}

/// Prints a message and fails without a further error message.
fn fail(out: &mut impl Write, message: &str) -> Result<(), Failure> {
    out.write_lines(message.lines())?;
    Err(Failure::Reported)
}

/// Formats an error of the cluster like Kafka's tool: with the class name of the exception.
fn exception(error: ClientError) -> Failure {
    match error.code() {
        Some(code) => {
            let class = class(Some(code));
            Failure::Failed(format!("{}: {error}", class.trim_start_matches("class ")))
        }
        None => error.into(),
    }
}

//! Starts reassignments.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use client::{ByPartition, Cluster, ConfigResource, ConfigResourceType, Replica};
use protocol::{ErrorCode, TopicPartition};
use tokio::time::{Instant, sleep};

use super::arguments::ReassignPartitionsArgs;
use super::current::Current;
use super::{exception, fail, live, plural};
use crate::reassignment::plan::{self, Plan, Replicas, joined};
use crate::reassignment::throttle::{self, Move};
use crate::terminal::failure::Failure;
use crate::terminal::output::Print;

/// The pause before a broker that does not have the replica yet is retried.
const PAUSE: Duration = Duration::from_millis(100);

const ALREADY_ACTIVE: &str = "\
Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new partition \
assignment in addition to the existing one. The --additional flag can also be used to change the throttle by resubmitting the \
current reassignment.";

/// Starts the reassignments of a plan, with the requested throttles.
pub async fn run(args: &ReassignPartitionsArgs, plan: &Plan, out: &mut impl Write) -> Result<(), Failure> {
    plan.check().map_err(Failure::Failed)?;
    let mut cluster = args.nodes.connect().await?;
    let cluster = &mut cluster;

    let ongoing = cluster.partition_reassignments(None).await.map_err(exception)?;
    if !args.additional && !ongoing.is_empty() {
        return fail(out, ALREADY_ACTIVE);
    }
    let live = live(cluster).await?;
    if let Some(unknown) = plan.brokers().difference(&live).next() {
        return Err(Failure::Failed(format!("Unknown broker id {unknown}")));
    }

    let partitions = plan.topic_partitions();
    let current = Current::of_partitions(cluster, &partitions).await?.with_all_of(&partitions)?;
    let log_dirs = current.log_dirs(cluster).await?;
    let assignment = plan::json(&current.replicas, &log_dirs).map_err(Failure::failed)?;
    out.write_lines(["Current partition replica assignment", "", &assignment, ""])?;
    writeln!(out, "Save this to use as the --reassignment-json-file option during rollback")?;

    let targets = plan.replicas();
    // The throttles come first. Otherwise the moves would start at full speed.
    if args.throttle().or(args.log_dirs_throttle()).is_some() {
        writeln!(out, "{MUST_VERIFY}")?;
    }
    if let Some(bytes) = args.throttle() {
        let moves = throttle::moves(&ongoing, &targets, &current.replicas).map_err(Failure::Failed)?;
        throttle_partitions(cluster, &moves, bytes, out).await?;
    }
    if let Some(bytes) = args.log_dirs_throttle() {
        throttle_log_dirs(cluster, plan, bytes, out).await?;
    }

    let outcome = reassign(cluster, &targets, !args.disallow_replication_factor_change).await?;
    print_result(&outcome, out)?;
    if plan.log_dirs.is_empty() {
        return Ok(());
    }
    move_replicas(cluster, plan.log_dirs.clone(), args.timeout(), out).await
}

const MUST_VERIFY: &str = "\
Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.";

async fn reassign(
    cluster: &mut Cluster,
    targets: &Replicas,
    may_change_factor: bool,
) -> Result<ByPartition<()>, Failure> {
    let targets = targets.iter().map(|(partition, brokers)| (partition.clone(), Some(brokers.clone()))).collect();
    cluster.alter_partition_reassignments(&targets, may_change_factor).await.map_err(exception)
}

fn print_result(outcome: &ByPartition<()>, out: &mut impl Write) -> Result<(), Failure> {
    let failures = failures(outcome);
    if !failures.is_empty() {
        return fail(out, &format!("Error reassigning partition(s):\n{}", failures.join("\n")));
    }

    let count = outcome.len();
    let names = joined(outcome.keys(), ",");
    Ok(writeln!(out, "Successfully started partition reassignment{} for {names}", plural(count))?)
}

/// Returns a line for each partition with an error.
pub fn failures(outcome: &ByPartition<()>) -> Vec<String> {
    let failures = outcome.iter().filter_map(|(partition, result)| Some((partition, result.as_ref().err()?)));
    failures.map(|(partition, error)| format!("{partition}: {error}")).collect()
}

/// Sets the configs that throttle the replication.
async fn throttle_partitions(
    cluster: &mut Cluster,
    moves: &BTreeMap<TopicPartition, Move>,
    bytes: i64,
    out: &mut impl Write,
) -> Result<(), Failure> {
    for (name, settings) in throttle::topic_configs(moves) {
        let resource = ConfigResource { kind: ConfigResourceType::Topic, name };
        let changes = settings.map(|(key, replicas)| (key.to_owned(), Some(replicas)));
        cluster.alter_configs(&resource, &changes).await.map_err(exception)?;
    }
    set_rates(cluster, throttle::brokers(moves), &[throttle::LEADER_RATE, throttle::FOLLOWER_RATE], bytes).await?;
    Ok(writeln!(out, "The inter-broker throttle limit was set to {bytes} B/s")?)
}

async fn throttle_log_dirs(
    cluster: &mut Cluster,
    plan: &Plan,
    bytes: i64,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let brokers = plan.log_dirs.keys().map(|replica| replica.broker).collect();
    set_rates(cluster, brokers, &[throttle::LOG_DIRS_RATE], bytes).await?;
    Ok(writeln!(out, "The replica-alter-dir throttle limit was set to {bytes} B/s")?)
}

async fn set_rates(cluster: &mut Cluster, brokers: BTreeSet<i32>, keys: &[&str], bytes: i64) -> Result<(), Failure> {
    let changes: Vec<(String, Option<String>)> =
        keys.iter().map(|key| ((*key).to_owned(), Some(bytes.to_string()))).collect();
    for id in brokers {
        let resource = ConfigResource { kind: ConfigResourceType::Broker, name: id.to_string() };
        cluster.alter_configs(&resource, &changes).await.map_err(exception)?;
    }
    Ok(())
}

/// Moves replicas to other log directories of their brokers, and waits until each move has started. A broker creates a
/// new replica only after some time.
pub async fn move_replicas(
    cluster: &mut Cluster,
    mut pending: BTreeMap<Replica, String>,
    limit: Duration,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let start = Instant::now();
    loop {
        for (replica, result) in cluster.alter_replica_log_dirs(&pending).await.map_err(exception)? {
            match result {
                Ok(()) => {
                    let Some(path) = pending.remove(&replica) else { continue };
                    let Replica { broker, partition } = replica;
                    writeln!(
                        out,
                        "Successfully started moving log directory to {path} for replica {partition} with broker {broker} "
                    )?;
                }
                Err(error) if error.code() == Some(ErrorCode::ReplicaNotAvailable) => {}
                Err(error) => {
                    tracing::debug!(%replica, %error, "a broker rejected a move");
                    return Err(Failure::Failed(format!("Failed to alter dir for {replica}")));
                }
            }
        }

        if pending.is_empty() {
            return Ok(());
        }
        if start.elapsed() >= limit {
            let count = pending.len();
            let names = joined(pending.keys(), ",");
            let moves = format!("move{}", plural(count));
            return fail(out, &format!("Timed out before log directory {moves} could be started for: {names}"));
        }
        sleep(PAUSE).await;
    }
}

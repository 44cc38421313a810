//! `yeoul migrate wait`: waits until an operator can stop a node.
//!
//! The metadata lists a dead node as healthy until its session expires. Therefore each broker must respond in two
//! consecutive surveys, and each voter must catch up again between them.

use std::io::Write;
use std::time::{Duration, Instant};

use clap::Args;
use client::{ClientError, Cluster};
use protocol::messages::MetadataRequest;
use protocol::messages::describe_quorum_response::{PartitionData as Quorum, ReplicaState};
use protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::time::sleep;
use yeoul_tools::HELP;
use yeoul_tools::connection::Brokers;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::stdout;

use super::{connect, connection_failure, is_unreachable};

const EXAMPLES: &str = "\
  yeoul migrate wait --bootstrap-server 127.0.0.1:9092
  yeoul migrate wait --bootstrap-server 127.0.0.1:9092 --timeout-seconds 60";

/// An idle voter fetches every 500 ms, so it fetches at least once between two surveys.
const SURVEY_EVERY: Duration = Duration::from_secs(1);
const REPORT_EVERY: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(15);

/// Waits until an operator can stop a node.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct Wait {
    /// Exit with 1 if the cluster is not healthy after this time
    #[arg(long, value_name = "SECONDS", default_value_t = 1800)]
    timeout_seconds: u64,
}

/// The state of a cluster at one moment.
#[derive(Clone, Debug, Default)]
struct Survey {
    brokers: Vec<(i32, BrokerState)>,
    topics: Vec<MetadataResponseTopic>,
    quorum: Quorum,
}

#[derive(Clone, Debug, PartialEq)]
enum BrokerState {
    Serving,
    Fenced,
    /// The broker did not respond, for this reason.
    Silent(String),
}

/// Waits until all nodes run and all replicas are in sync.
///
/// # Errors
/// Fails after the timeout, and at once if the cluster rejects the client.
pub async fn run(args: &Wait, brokers: &Brokers) -> Result<(), Failure> {
    let summary = until_healthy(brokers, Instant::now(), Duration::from_secs(args.timeout_seconds)).await?;
    Ok(writeln!(stdout(), "{summary}")?)
}

/// Like [`run`], but returns the summary. The time counts from `begin`.
pub async fn until_healthy(brokers: &Brokers, begin: Instant, timeout: Duration) -> Result<String, Failure> {
    let mut cluster = reach(brokers, begin, timeout).await?;
    let survey = wait(&mut cluster, begin, timeout).await?;

    let partitions: usize = survey.topics.iter().map(|topic| topic.partitions.len()).sum();
    let brokers = survey.brokers.len();
    let voters = survey.quorum.current_voters.len();
    let counts = format!("Brokers: {brokers}, controllers: {voters}, partitions: {partitions}");
    Ok(format!("All nodes run, and all replicas are in sync. {counts}."))
}

/// Returns the failure of a wait that has reached its time limit.
pub fn not_healthy(timeout: Duration, obstacles: &str) -> Failure {
    let advice = "Do not stop a node. Check the logs of the nodes, or raise --timeout-seconds";
    Failure::failed(format!("the cluster is not healthy after {} s: {obstacles}. {advice}", timeout.as_secs()))
}

/// Connects to the first broker that responds. The only bootstrap server can be the node that is starting.
async fn reach(brokers: &Brokers, begin: Instant, timeout: Duration) -> Result<Cluster, Failure> {
    // A request gets only a part of the command's timeout, so that a frozen broker cannot delay the exit for long.
    let options = brokers.options_within((timeout / 4).clamp(REQUEST_TIMEOUT_MIN, REQUEST_TIMEOUT_MAX))?;
    loop {
        match connect(brokers, options.clone()).await {
            Err(error) if is_unreachable(&error) && begin.elapsed() < timeout => say(format_args!("Waiting: {error}")),
            connected => return connected.map_err(connection_failure),
        }
        sleep(SURVEY_EVERY).await;
    }
}

/// Returns the first healthy survey. Prints the obstacles meanwhile.
async fn wait(cluster: &mut Cluster, begin: Instant, timeout: Duration) -> Result<Survey, Failure> {
    let mut reported = begin;
    let mut earlier = None;
    loop {
        let obstacles = match survey(cluster).await {
            Ok(survey) => match earlier.replace(survey.clone()).map(|earlier| survey.obstacles(&earlier)) {
                Some(obstacles) if obstacles.is_empty() => return Ok(survey),
                obstacles => obstacles.map(|obstacles| obstacles.join("; ")),
            },
            Err(error) if error.is_retriable() => Some(error.to_string()),
            Err(error) => return Err(error.into()),
        };

        if let Some(obstacles) = obstacles {
            if begin.elapsed() >= timeout {
                return Err(not_healthy(timeout, &obstacles));
            }
            if reported.elapsed() >= REPORT_EVERY {
                reported = Instant::now();
                say(format_args!("Waiting: {obstacles}"));
            }
        }
        sleep(SURVEY_EVERY).await;
    }
}

async fn survey(cluster: &mut Cluster) -> Result<Survey, ClientError> {
    let quorum = cluster.describe_quorum().await?.state;
    let topics = cluster.topics().await?;
    let mut brokers = Vec::new();
    for broker in cluster.describe_nodes(true).await?.brokers {
        let state = if broker.is_fenced { BrokerState::Fenced } else { probe(cluster, broker.broker_id).await };
        brokers.push((broker.broker_id, state));
    }
    Ok(Survey { brokers, topics, quorum })
}

async fn probe(cluster: &mut Cluster, broker: i32) -> BrokerState {
    let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
    match async { cluster.node(broker).await?.call(&request).await }.await {
        Ok(_) => BrokerState::Serving,
        Err(error) => BrokerState::Silent(error.to_string()),
    }
}

impl Survey {
    /// Returns the reasons not to stop a node. `earlier` is the previous survey. Pure.
    fn obstacles(&self, earlier: &Survey) -> Vec<String> {
        let brokers = self.brokers.iter().filter_map(|(id, state)| match state {
            // A probe can wait until a broker has restarted.
            // Only later metadata shows that the broker has left the ISR.
            BrokerState::Serving if !earlier.brokers.contains(&(*id, BrokerState::Serving)) => {
                Some(format!("broker {id} has just started"))
            }
            BrokerState::Serving => None,
            BrokerState::Fenced => Some(format!("broker {id} is fenced")),
            BrokerState::Silent(reason) => Some(format!("broker {id} does not respond ({reason})")),
        });
        let voters = self.quorum.current_voters.iter().filter(|voter| !self.has_caught_up(voter, &earlier.quorum));
        let voters = voters.map(|voter| format!("controller {} has not caught up", voter.replica_id));
        brokers.chain(voters).chain(self.partitions_out_of_sync()).collect()
    }

    /// Compares only times of the same leader, because the clocks of the hosts differ.
    ///
    /// The reported time of a dead voter can vary by a millisecond. So the voter's time must exceed the latest time of
    /// the earlier survey, which is the leader's clock.
    fn has_caught_up(&self, voter: &ReplicaState, earlier: &Quorum) -> bool {
        let is_older = |before: &ReplicaState| before.last_caught_up_timestamp < voter.last_caught_up_timestamp;
        voter.replica_id == self.quorum.leader_id
            || (earlier.leader_epoch == self.quorum.leader_epoch && earlier.current_voters.iter().all(is_older))
    }

    fn partitions_out_of_sync(&self) -> Option<String> {
        let partitions = self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |row| (topic, row)));
        let mut lagging =
            partitions.filter(|(_, row)| row.leader_id < 0 || row.isr_nodes.len() < row.replica_nodes.len());
        let (topic, row) = lagging.next()?;
        let first = format!("{}-{}", topic.name.as_deref().unwrap_or_default(), row.partition_index);
        Some(match lagging.count() {
            0 => format!("partition {first} is not in sync"),
            others => format!("{} partitions are not in sync, for example {first}", others + 1),
        })
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::metadata_response::MetadataResponsePartition;

    use super::*;

    /// A quorum that node 1 leads. `times` are the times at which the voters 1, 2 and 3 last caught up.
    fn quorum(leader_epoch: i32, times: [i64; 3]) -> Quorum {
        let voter = |(replica_id, last_caught_up_timestamp)| ReplicaState {
            replica_id,
            last_caught_up_timestamp,
            ..ReplicaState::default()
        };
        Quorum {
            leader_id: 1,
            leader_epoch,
            current_voters: (1..).zip(times).map(voter).collect(),
            ..Quorum::default()
        }
    }

    fn healthy() -> Survey {
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: 1,
            replica_nodes: vec![1, 2],
            isr_nodes: vec![2, 1],
            ..MetadataResponsePartition::default()
        };
        let name = Some("orders".to_owned());
        let topic = MetadataResponseTopic { name, partitions: (0..3).map(partition).collect(), ..Default::default() };
        let brokers = vec![(1, BrokerState::Serving), (2, BrokerState::Serving)];
        Survey { brokers, topics: vec![topic], quorum: quorum(7, [20, 20, 20]) }
    }

    fn earlier(leader_epoch: i32, times: [i64; 3]) -> Survey {
        Survey { quorum: quorum(leader_epoch, times), ..healthy() }
    }

    #[test]
    fn a_rounding_error_in_the_time_of_a_dead_voter_is_no_progress() {
        let survey = Survey { quorum: quorum(7, [9000, 8800, 501]), ..healthy() };
        assert_eq!(survey.obstacles(&earlier(7, [8000, 7800, 500])), ["controller 3 has not caught up"]);
    }

    #[test]
    fn the_metadata_from_before_the_first_response_of_a_broker_proves_nothing() {
        let brokers = vec![(1, BrokerState::Serving), (2, BrokerState::Silent("refused".to_owned()))];
        assert_eq!(healthy().obstacles(&Survey { brokers, ..earlier(7, [10; 3]) }), ["broker 2 has just started"]);
    }

    #[test]
    fn each_follower_must_catch_up_again_between_two_surveys() {
        assert_eq!(healthy().obstacles(&earlier(7, [15, 10, -1])), [""; 0]);
        let survey = Survey { quorum: quorum(7, [20, 20, 10]), ..healthy() };
        assert_eq!(survey.obstacles(&earlier(7, [10; 3])), ["controller 3 has not caught up"]);
    }

    #[test]
    fn the_times_of_an_earlier_leader_prove_nothing() {
        assert_eq!(healthy().obstacles(&earlier(6, [10, 10, 10])).len(), 2);
    }

    #[test]
    fn a_broker_that_is_fenced_or_silent_is_an_obstacle_even_if_all_partitions_seem_in_sync() {
        let brokers = vec![(1, BrokerState::Fenced), (2, BrokerState::Silent("refused".to_owned()))];
        let obstacles = Survey { brokers, ..healthy() }.obstacles(&earlier(7, [10; 3]));
        assert_eq!(obstacles, ["broker 1 is fenced", "broker 2 does not respond (refused)"]);
    }

    #[test]
    fn a_partition_needs_a_leader_and_all_its_replicas() {
        let mut survey = healthy();
        survey.topics[0].partitions[2].isr_nodes.pop();
        assert_eq!(survey.partitions_out_of_sync().unwrap(), "partition orders-2 is not in sync");
        survey.topics[0].partitions[1].leader_id = -1;
        assert_eq!(survey.partitions_out_of_sync().unwrap(), "2 partitions are not in sync, for example orders-1");
    }
}

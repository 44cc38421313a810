//! Reads the state of the cluster: brokers, disks, replicas, sizes and traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use client::{ClientError, Cluster, PartitionReassignment};
use protocol::TopicPartition;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use yeoul_tools::reassignment::plan::joined;
use yeoul_tools::terminal::failure::Failure;

/// The input of a plan.
#[derive(Debug, Default)]
pub struct Survey {
    /// The racks of all registered brokers.
    pub racks: BTreeMap<i32, Option<String>>,
    /// The disks of the live brokers.
    pub disks: BTreeMap<i32, Disks>,
    pub partitions: BTreeMap<TopicPartition, Assignment>,
    /// The written bytes per second.
    pub traffic: BTreeMap<TopicPartition, u64>,
}

impl Survey {
    /// Requests everything except the traffic.
    pub async fn take(cluster: &mut Cluster) -> Result<Survey, ClientError> {
        let nodes = match cluster.describe_nodes(true).await {
            // Apache Kafka lists fenced brokers since 4.0.
            Err(ClientError::Encode(_)) => cluster.describe_nodes(false).await,
            nodes => nodes,
        };

        let mut survey = Survey { partitions: assignments(cluster, None).await?, ..Survey::default() };
        for node in nodes?.brokers {
            if !node.is_fenced {
                survey.disks.insert(node.broker_id, Disks::of(cluster.describe_log_dirs(node.broker_id).await?));
            }
            survey.racks.insert(node.broker_id, node.rack);
        }
        Ok(survey)
    }

    /// Derives the traffic from the growth of the in-sync replicas.
    /// The largest growth counts, because retention shrinks some replicas.
    pub fn with_traffic_since(mut self, earlier: &Survey) -> Survey {
        for (partition, assignment) in &earlier.partitions {
            let growth = |id| self.disks.get(id)?.growth_since(earlier.disks.get(id)?, partition);
            if let Some(rate) = assignment.isr.iter().filter_map(growth).max() {
                self.traffic.insert(partition.clone(), rate);
            }
        }
        self
    }

    /// Returns the size of the largest replica of a partition.
    pub fn bytes(&self, partition: &TopicPartition) -> u64 {
        let assignment = &self.partitions[partition];
        let disks = assignment.replicas.iter().chain(&assignment.isr).filter_map(|id| self.disks.get(id));
        disks.map(|disks| disks.bytes(partition)).max().unwrap_or(0)
    }

    /// Returns the bytes that ongoing reassignments will still copy to a broker.
    pub fn incoming_bytes(&self, id: i32) -> u64 {
        let Some(disks) = self.disks.get(&id) else { return 0 };
        let incoming = self.partitions.iter().filter(|(_, assignment)| assignment.is_adding(id));
        incoming.map(|(partition, _)| self.bytes(partition).saturating_sub(disks.bytes(partition))).sum()
    }

    /// Returns the brokers that are registered or have replicas.
    pub fn brokers(&self) -> BTreeSet<i32> {
        self.partitions.values().flat_map(|it| &it.replicas).chain(self.racks.keys()).copied().collect()
    }

    /// Fails if a broker does not exist.
    pub fn check_brokers(&self, ids: &[i32]) -> Result<(), Failure> {
        let known = self.brokers();
        let Some(id) = ids.iter().find(|id| !known.contains(id)) else { return Ok(()) };
        Err(Failure::failed(format_args!(
            "there is no broker {id}: the cluster has the brokers {}",
            joined(known, ", ")
        )))
    }
}

/// The online log directories of a broker.
#[derive(Debug)]
pub struct Disks {
    /// The free space for new replicas.
    pub free_bytes: u64,
    /// Whether no log directory accepts new replicas.
    pub is_cordoned: bool,
    pub sizes: BTreeMap<TopicPartition, u64>,
    pub time: Instant,
}

impl Disks {
    /// Reads a response of DescribeLogDirs that has just arrived.
    pub fn of(log_dirs: Vec<DescribeLogDirsResult>) -> Disks {
        let mut disks = Disks { free_bytes: 0, is_cordoned: true, sizes: BTreeMap::new(), time: Instant::now() };
        for log_dir in log_dirs.into_iter().filter(|log_dir| log_dir.error_code == 0) {
            if !log_dir.is_cordoned {
                disks.is_cordoned = false;
                // Old brokers report -1.
                disks.free_bytes = disks.free_bytes.saturating_add(log_dir.usable_bytes.try_into().unwrap_or(u64::MAX));
            }
            for topic in log_dir.topics {
                for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                    let bytes = replica.partition_size.try_into().unwrap_or(0);
                    disks.sizes.insert(TopicPartition::new(topic.name.as_str(), replica.partition_index), bytes);
                }
            }
        }
        disks
    }

    /// Returns the size of a replica, or 0 if it does not exist.
    pub fn bytes(&self, partition: &TopicPartition) -> u64 {
        self.sizes.get(partition).copied().unwrap_or(0)
    }

    fn growth_since(&self, earlier: &Disks, partition: &TopicPartition) -> Option<u64> {
        let bytes = self.sizes.get(partition)?.checked_sub(*earlier.sizes.get(partition)?)?;
        Some((bytes as f64 / (self.time - earlier.time).as_secs_f64()) as u64)
    }
}

/// The brokers of a partition.
#[derive(Clone, Debug, Default)]
pub struct Assignment {
    /// The replicas after the ongoing reassignment, if there is any.
    pub replicas: Vec<i32>,
    pub leader: Option<i32>,
    pub isr: Vec<i32>,
    pub reassignment: Option<PartitionReassignment>,
}

impl Assignment {
    /// Returns the replicas before the ongoing reassignment, if there is any.
    pub fn original_replicas(&self) -> impl Iterator<Item = i32> {
        let all = self.reassignment.as_ref().map_or(&self.replicas, |it| &it.replicas);
        all.iter().copied().filter(|id| !self.is_adding(*id))
    }

    fn is_adding(&self, id: i32) -> bool {
        self.reassignment.as_ref().is_some_and(|it| it.adding_replicas.contains(&id))
    }

    /// Returns whether the preferred leader does not lead, but could.
    pub fn needs_election(&self) -> bool {
        self.replicas
            .first()
            .is_some_and(|first| self.leader.is_some_and(|it| it != *first) && self.isr.contains(first))
    }
}

/// Requests the partitions of these topics, or of all topics.
pub async fn assignments(
    cluster: &mut Cluster,
    topics: Option<&[String]>,
) -> Result<BTreeMap<TopicPartition, Assignment>, ClientError> {
    // The metadata does not distinguish the old from the new replicas.
    // Two lists cover reassignments that start or end meanwhile.
    let mut ongoing = cluster.partition_reassignments(None).await?;
    let metadata = cluster.metadata(topics, false).await?;
    ongoing.extend(cluster.partition_reassignments(None).await?);

    let mut assignments = BTreeMap::new();
    for topic in metadata.topics {
        for it in topic.partitions {
            let partition = TopicPartition::new(topic.name.as_deref().unwrap_or_default(), it.partition_index);
            let reassignment = ongoing.remove(&partition);
            let replicas = reassignment.as_ref().map_or(it.replica_nodes, target);
            let leader = Some(it.leader_id).filter(|id| *id >= 0);
            assignments.insert(partition, Assignment { replicas, leader, isr: it.isr_nodes, reassignment });
        }
    }
    Ok(assignments)
}

fn target(reassignment: &PartitionReassignment) -> Vec<i32> {
    reassignment.replicas.iter().copied().filter(|id| !reassignment.removing_replicas.contains(id)).collect()
}

/// Requests the brokers that are not fenced.
pub async fn live_brokers(cluster: &mut Cluster) -> Result<BTreeSet<i32>, ClientError> {
    Ok(cluster.metadata(Some(&[]), false).await?.brokers.iter().map(|broker| broker.node_id).collect())
}

//! Asks the leaders of a topic's partitions, and names the partitions that gave no answer.

use std::collections::BTreeMap;
use std::ops::Range;

use client::reading::{Remote, Source};
use client::{ClientError, Cluster, OffsetSpec};
use futures::future::join_all;
use protocol::messages::DescribeLogDirsRequest;
use protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use protocol::{ErrorCode, TopicPartition};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Topic, in_time};

/// Partitions that are missing for the same reason.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Unavailable {
    /// Their numbers.
    pub partitions: Vec<i32>,
    /// The leader. It is null if the partitions have none.
    pub broker: Option<i32>,
    /// The name of Kafka's error. It is null if the leader did not answer.
    pub error: Option<String>,
}

impl Unavailable {
    /// Says for each reason which partitions are missing.
    pub fn sentences(all: &[Unavailable]) -> String {
        let sentence = |missing: &Unavailable| {
            let list = Vec::from_iter(missing.partitions.iter().map(i32::to_string)).join(", ");
            match (missing.broker, &missing.error) {
                (None, _) => format!("These partitions have no leader: {list}."),
                (Some(id), None) => format!("Broker {id} does not answer. It leads these partitions: {list}."),
                (Some(id), Some(error)) => format!("Broker {id} answers {error} for these partitions: {list}."),
            }
        };
        Vec::from_iter(all.iter().map(sentence)).join(" ")
    }
}

/// The offsets of each partition whose leader answered, from the log start offset to the high watermark.
#[derive(Default)]
pub(super) struct Extents {
    pub topic: String,
    pub leaders: BTreeMap<i32, i32>,
    pub offsets: BTreeMap<i32, Range<i64>>,
    pub unavailable: Vec<Unavailable>,
}

impl Extents {
    /// Asks for the offsets of the wanted partitions.
    pub async fn list(cluster: &Cluster, topic: &Topic, is_wanted: impl Fn(i32) -> bool) -> Extents {
        let mut extents = Extents { topic: topic.name.clone().unwrap_or_default(), ..Extents::default() };
        extents.leaders = topic.partitions.iter().map(|it| (it.partition_index, it.leader_id)).collect();
        extents.leaders.retain(|partition, _| is_wanted(*partition));

        let starts = extents.ask(cluster, OffsetSpec::Earliest).await;
        for (partition, end) in extents.ask(cluster, OffsetSpec::Latest).await {
            extents.offsets.insert(partition, starts.get(&partition).copied().unwrap_or(0)..end);
        }
        extents
    }

    /// Returns the high watermark of each partition.
    pub fn ends(&self) -> BTreeMap<i32, i64> {
        self.offsets.iter().map(|(partition, extent)| (*partition, extent.end)).collect()
    }

    /// Returns for each partition the offset that `spec` finds, or its end.
    pub async fn find(&mut self, cluster: &Cluster, spec: OffsetSpec) -> BTreeMap<i32, i64> {
        let found = self.ask(cluster, spec).await;
        let mut offsets = self.ends();
        for (partition, end) in &mut offsets {
            if let Some(offset @ 0..) = found.get(partition) {
                *end = (*end).min(*offset);
            }
        }
        offsets
    }

    fn by_leader(&self) -> BTreeMap<i32, Vec<i32>> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (partition, leader) in &self.leaders {
            by_leader.entry(*leader).or_default().push(*partition);
        }
        by_leader
    }

    /// Asks each leader separately, so that a silent one hides only its own partitions. Removes those.
    async fn ask(&mut self, cluster: &Cluster, spec: OffsetSpec) -> BTreeMap<i32, i64> {
        let mut requests = Vec::new();
        for partitions in self.by_leader().into_values() {
            let mut cluster = cluster.share_connections();
            let wanted = partitions.iter().map(|it| (TopicPartition::new(self.topic.as_str(), *it), spec)).collect();
            requests.push(async move { (partitions, in_time(cluster.list_offsets(wanted, false)).await) });
        }

        let mut offsets = BTreeMap::new();
        for (partitions, answers) in join_all(requests).await {
            let answers = answers.unwrap_or_default();
            for partition in partitions {
                match answers.get(&TopicPartition::new(self.topic.as_str(), partition)) {
                    Some(Ok(found)) => drop(offsets.insert(partition, found.offset)),
                    Some(Err(error)) => self.remove(partition, error.code()),
                    None => self.remove(partition, None),
                }
            }
        }
        offsets
    }

    /// Notes that a partition has answered with an error, or not at all.
    pub fn remove(&mut self, partition: i32, error: Option<ErrorCode>) {
        self.offsets.remove(&partition);
        let broker = self.leaders.remove(&partition).filter(|leader| *leader >= 0);
        let error = broker.and(error).map(|error| error.name().to_owned());
        match self.unavailable.iter_mut().find(|known| known.broker == broker && known.error == error) {
            Some(known) => known.partitions.push(partition),
            None => self.unavailable.push(Unavailable { partitions: vec![partition], broker, error }),
        }
    }

    /// Returns the sizes of the leaders' local logs. They need `Describe` on the cluster.
    pub async fn sizes(&self, cluster: &Cluster) -> Result<BTreeMap<i32, u64>, ClientError> {
        let mut sizes = BTreeMap::new();
        for (leader, partitions) in self.by_leader() {
            let topics = Some(vec![DescribableLogDirTopic { topic: self.topic.clone(), partitions }]);
            let response = in_time(Remote::new(cluster).send(leader, &DescribeLogDirsRequest { topics })).await?;
            let logs = response.results.into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions);
            let current = logs.filter(|log| !log.is_future_key);
            sizes.extend(current.map(|log| (log.partition_index, log.partition_size.unsigned_abs())));
        }
        Ok(sizes)
    }
}

//! Asks other brokers for the bounds of logs, because a coordinator does not lead all partitions that its groups read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use metadata::Image;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use tokio::time::timeout;

use crate::Broker;
use crate::monitoring::metrics::{GroupOffsets, SERIES_MAX};

/// The time that a scrape waits for the other brokers.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The timestamp that selects the high watermark.
pub(super) const LATEST: i64 = -1;
/// The timestamp that selects the log start offset.
pub(super) const EARLIEST: i64 = -2;

type PartitionsByTopic<'a> = BTreeMap<&'a str, BTreeSet<i32>>;

/// Offsets by topic and partition. A partition is missing if its leader did not respond.
pub(super) struct RemoteOffsets(BTreeMap<String, BTreeMap<i32, i64>>);

impl RemoteOffsets {
    /// Sends ListOffsets to each other broker that leads a partition of these groups.
    pub(super) async fn ask(broker: &Broker, groups: &[GroupOffsets], timestamp: i64) -> RemoteOffsets {
        let image = &broker.node.published().image;
        let others = by_leader(image, groups).into_iter().filter(|(leader, _)| *leader != broker.node.id);
        let requests: Vec<_> = others.map(|(leader, topics)| (leader, request(topics, timestamp))).collect();
        let responses: Vec<_> = requests
            .iter()
            .map(|(leader, request)| timeout(WAIT_MAX, broker.node.ask_broker(*leader, request)))
            .collect();

        let mut offsets = BTreeMap::<_, BTreeMap<_, _>>::new();
        for topic in join_all(responses).await.into_iter().flatten().flatten().flat_map(|response| response.topics) {
            let found = topic.partitions.iter().filter(|partition| partition.error_code == 0);
            offsets
                .entry(topic.name)
                .or_default()
                .extend(found.map(|partition| (partition.partition_index, partition.offset)));
        }
        RemoteOffsets(offsets)
    }

    pub(super) fn of(&self, topic: &str, number: i32) -> Option<i64> {
        self.0.get(topic)?.get(&number).copied()
    }
}

fn by_leader<'a>(image: &Image, groups: &'a [GroupOffsets]) -> BTreeMap<i32, PartitionsByTopic<'a>> {
    let mut leaders = BTreeMap::<_, PartitionsByTopic<'a>>::new();
    for (topic, number, _) in groups.iter().flat_map(|group| &group.committed).take(SERIES_MAX) {
        if let Some(leader) = image.topics.by_name(topic).and_then(|known| known.partition(*number)?.leading_broker()) {
            leaders.entry(leader).or_default().entry(topic).or_default().insert(*number);
        }
    }
    leaders
}

fn request(topics: PartitionsByTopic<'_>, timestamp: i64) -> ListOffsetsRequest {
    let partition = |partition_index| ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
    let topics = topics.into_iter().map(|(name, numbers)| ListOffsetsTopic {
        name: name.to_owned(),
        partitions: numbers.into_iter().map(partition).collect(),
    });
    ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() }
}

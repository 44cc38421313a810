//! The groups that read a topic, and their dead letter topics. Both can have copies of an erased record.

use std::collections::{BTreeMap, BTreeSet};

use config::keys::group::ERRORS_DEADLETTERQUEUE_TOPIC_NAME;
use protocol::ErrorCode;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{
    DescribeClusterRequest, DescribeConfigsRequest, DescribeShareGroupOffsetsRequest, ListGroupsRequest,
    ListOffsetsRequest, MetadataRequest, OffsetFetchRequest, OffsetFetchResponse,
};

use super::{Client, Kind, Selected, Selection};
use client::{ConfigResourceType, OffsetSpec};

/// The bit of the operation Describe in a set of authorized operations (KIP-430).
const DESCRIBE: i32 = 1 << 8;
const REQUEST_GROUPS_MAX: usize = 200;

/// The positions of the groups in some topics.
#[derive(Clone, Debug, Default)]
pub struct Readers {
    /// For each topic and partition, the groups and their next offsets.
    pub(super) positions: BTreeMap<String, BTreeMap<i32, Vec<(String, i64)>>>,
    /// The dead letter topic of each share group.
    dead_letters: BTreeMap<String, String>,
    /// False if a missing permission or an absent coordinator can hide a group or a dead letter topic.
    pub is_complete: bool,
}

impl Readers {
    /// Asks all coordinators. It never fails, because nothing here may delay an erasure for long.
    pub async fn gather(client: &mut Client, topics: &[impl AsRef<str>]) -> Readers {
        let mut readers = Readers::default();
        for topic in topics {
            readers.positions.insert(topic.as_ref().to_owned(), BTreeMap::new());
        }

        let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
        let cluster = client.send(None, &request).await.unwrap_or_default();
        // Without this permission, ListGroups omits groups silently.
        readers.is_complete =
            cluster.cluster_authorized_operations & DESCRIBE != 0 && has_all_coordinators(client).await;

        for broker in cluster.brokers {
            let has_answered = readers.ask_broker(client, Some(broker.broker_id)).await.is_some();
            readers.is_complete &= has_answered;
        }
        readers
    }

    async fn ask_broker(&mut self, client: &mut Client, broker: Option<i32>) -> Option<()> {
        let listed = client.send(broker, &ListGroupsRequest::default()).await?;
        self.is_complete &= listed.error_code == 0;

        let mut share_groups = Vec::new();
        let mut groups = Vec::new();
        for ListedGroup { group_id, group_type, .. } in listed.groups {
            if group_type.eq_ignore_ascii_case("share") {
                share_groups.push(group_id);
            } else {
                groups.push(OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() });
            }
        }

        for groups in groups.chunks(REQUEST_GROUPS_MAX) {
            let request = OffsetFetchRequest { groups: groups.to_vec(), ..Default::default() };
            self.add_commits(client.send(broker, &request).await?);
        }
        for id in share_groups {
            self.ask_share_group(client, broker, &id).await?;
        }
        Some(())
    }

    fn add_commits(&mut self, response: OffsetFetchResponse) {
        for group in response.groups {
            self.is_complete &= group.error_code == 0;
            for topic in group.topics {
                for it in topic.partitions {
                    self.add(&group.group_id, &topic.name, it.partition_index, it.committed_offset, it.error_code);
                }
            }
        }
    }

    async fn ask_share_group(&mut self, client: &mut Client, broker: Option<i32>, id: &str) -> Option<()> {
        let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: id.to_owned(), topics: None }];
        let group = client.send(broker, &DescribeShareGroupOffsetsRequest { groups }).await?.groups.pop()?;
        for topic in group.topics {
            let name = &topic.topic_name;
            if !self.positions.contains_key(name) {
                continue;
            }

            let ends = ends(client, name).await;
            for partition in topic.partitions {
                // The stored start offset can stay far behind the acknowledged records. Only the lag counts them.
                let end = if partition.lag >= 0 { ends.get(&partition.partition_index) } else { None };
                self.is_complete &= end.is_some() || partition.start_offset < 0;
                let next = match end {
                    Some(end) => end.saturating_sub(partition.lag).max(partition.start_offset),
                    None => partition.start_offset,
                };
                self.add(id, name, partition.partition_index, next, partition.error_code);
            }
        }

        let resources = vec![DescribeConfigsResource {
            resource_type: ConfigResourceType::Group.code(),
            resource_name: id.to_owned(),
            configuration_keys: Some(vec![ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name.to_owned()]),
        }];

        let mut settings =
            client.send(broker, &DescribeConfigsRequest { resources, ..Default::default() }).await?.results.pop()?;
        self.is_complete &= group.error_code == 0 && settings.error_code == 0;

        let topic = settings.configs.pop().and_then(|setting| setting.value).filter(|name| !name.is_empty());
        if let Some(topic) = topic {
            self.dead_letters.insert(id.to_owned(), topic);
        }
        Some(())
    }

    fn add(&mut self, group: &str, topic: &str, partition: i32, offset: i64, error_code: i16) {
        if let Some(partitions) = self.positions.get_mut(topic) {
            self.is_complete &= error_code == 0;
            partitions.entry(partition).or_default().push((group.to_owned(), offset));
        }
    }

    /// Returns the groups that have passed one of these records, sorted by name.
    pub fn past(&self, topic: &str, records: &[Selected]) -> Vec<String> {
        self.groups(topic, records, |record, next| record.kind != Kind::Unseen && next > record.entry.offset)
    }

    /// Returns the groups that have not reached a selected tombstone. They will never learn that its key was deleted.
    pub fn behind_tombstones(&self, selection: &Selection) -> Vec<String> {
        self.groups(&selection.topic, &selection.records, |record, next| {
            record.kind == Kind::Tombstone && next <= record.entry.offset
        })
    }

    fn groups(&self, topic: &str, records: &[Selected], matches: impl Fn(&Selected, i64) -> bool) -> Vec<String> {
        let Some(partitions) = self.positions.get(topic) else { return Vec::new() };

        let mut groups = BTreeSet::new();
        for records in records.chunk_by(|first, second| first.entry.partition == second.entry.partition) {
            let Some(positions) = partitions.get(&records[0].entry.partition) else { continue };
            for (group, next) in positions {
                if records.iter().any(|record| matches(record, *next)) {
                    groups.insert(group);
                }
            }
        }
        groups.into_iter().cloned().collect()
    }

    /// Returns the dead letter topics of the share groups that read a topic, sorted by name.
    pub fn dead_letter_topics(&self, topic: &str) -> Vec<String> {
        let positions = self.positions.get(topic).into_iter().flat_map(BTreeMap::values).flatten();
        let topics: BTreeSet<&String> = positions.filter_map(|(group, _)| self.dead_letters.get(group)).collect();
        topics.into_iter().cloned().collect()
    }
}

async fn describe(client: &mut Client, topic: &str) -> Option<MetadataResponseTopic> {
    let topics = Some(vec![MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() }]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    client.send(None, &request).await?.topics.pop()
}

/// Returns the high watermark of each partition whose leader answers.
async fn ends(client: &mut Client, topic: &str) -> BTreeMap<i32, i64> {
    let mut by_leader = BTreeMap::<i32, Vec<_>>::new();
    for described in describe(client, topic).await.unwrap_or_default().partitions {
        let partition_index = described.partition_index;
        let timestamp = OffsetSpec::Latest.timestamp();
        let partition = ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
        by_leader.entry(described.leader_id).or_default().push(partition);
    }

    let mut ends = BTreeMap::new();
    // A negative id stands for no leader.
    for (leader, partitions) in by_leader.split_off(&0) {
        let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let mut response = client.send(Some(leader), &request).await.unwrap_or_default();
        let found = response.topics.pop().unwrap_or_default();
        ends.extend(found.partitions.iter().filter(|it| it.error_code == 0).map(|it| (it.partition_index, it.offset)));
    }
    ends
}

/// No broker lists the groups of an offline partition of `__consumer_offsets`.
async fn has_all_coordinators(client: &mut Client) -> bool {
    let Some(topic) = describe(client, "__consumer_offsets").await else { return false };
    matches!(ErrorCode::from(topic.error_code), ErrorCode::None | ErrorCode::UnknownTopicOrPartition)
        && topic.partitions.iter().all(|partition| partition.leader_id >= 0)
}

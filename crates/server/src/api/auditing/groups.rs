//! The entries for groups and their offsets.

use protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
    OffsetDeleteResponse,
};

use super::{Audited, Before, Results, cut};
use crate::audit::{Change, Entries, Resource};

impl Audited for DeleteGroupsRequest {
    fn describe(&self, response: &DeleteGroupsResponse, _: &Before, entries: &mut Entries<'_>) {
        let results = Results::new(0, response.results.iter().map(|result| (&result.group_id, result.error_code)));
        for group in &self.groups_names {
            entries.add(Resource::Group { name: cut(group) }, Change::DeleteGroup, results.of(group));
        }
    }
}

impl Audited for OffsetCommitRequest {
    fn describe(&self, response: &OffsetCommitResponse, before: &Before, entries: &mut Entries<'_>) {
        let results = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| ((&topic.name, topic.topic_id, it.partition_index), it.error_code))
        });
        let results = Results::new(0, results);
        for topic in &self.topics {
            let name = before.topic_name(&topic.name, topic.topic_id);
            for commit in &topic.partitions {
                let (index, change) = (commit.partition_index, Change::SetOffset { offset: commit.committed_offset });
                entries.add(
                    offset(&self.group_id, &name, index),
                    change,
                    results.of((&topic.name, topic.topic_id, index)),
                );
            }
        }
    }
}

impl Audited for OffsetDeleteRequest {
    fn describe(&self, response: &OffsetDeleteResponse, _: &Before, entries: &mut Entries<'_>) {
        let results = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|result| ((&topic.name, result.partition_index), result.error_code))
        });
        let results = Results::new(response.error_code, results);
        for topic in &self.topics {
            for index in topic.partitions.iter().map(|partition| partition.partition_index) {
                let resource = offset(&self.group_id, &topic.name, index);
                entries.add(resource, Change::DeleteOffset, results.of((&topic.name, index)));
            }
        }
    }
}

fn offset(group: &str, topic: &str, partition: i32) -> Resource {
    Resource::Offset { group: cut(group), topic: cut(topic), partition }
}

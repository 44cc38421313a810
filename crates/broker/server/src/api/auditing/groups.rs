//! The entries for groups and their offsets.

use protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, OffsetCommitRequest, OffsetCommitResponse,
    OffsetDeleteRequest, OffsetDeleteResponse,
};

use super::{Audited, Before, Results, cut};
use crate::security::audit::{Change, Entries, Resource};

/// A share group deletes the offsets of whole topics.
const ALL_PARTITIONS: i32 = -1;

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
                let index = commit.partition_index;
                let change = Change::SetOffset { offset: commit.committed_offset };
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

impl Audited for AlterShareGroupOffsetsRequest {
    fn describe(&self, response: &AlterShareGroupOffsetsResponse, _: &Before, entries: &mut Entries<'_>) {
        let results = response.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(|result| ((&topic.topic_name, result.partition_index), result.error_code))
        });
        let results = Results::new(response.error_code, results);
        for topic in &self.topics {
            for partition in &topic.partitions {
                let index = partition.partition_index;
                let change = Change::SetOffset { offset: partition.start_offset };
                let resource = offset(&self.group_id, &topic.topic_name, index);
                entries.add(resource, change, results.of((&topic.topic_name, index)));
            }
        }
    }
}

impl Audited for DeleteShareGroupOffsetsRequest {
    fn describe(&self, response: &DeleteShareGroupOffsetsResponse, _: &Before, entries: &mut Entries<'_>) {
        let results = response.responses.iter().map(|topic| (&topic.topic_name, topic.error_code));
        let results = Results::new(response.error_code, results);
        for topic in self.topics.iter().map(|topic| &topic.topic_name) {
            entries.add(offset(&self.group_id, topic, ALL_PARTITIONS), Change::DeleteOffset, results.of(topic));
        }
    }
}

fn offset(group: &str, topic: &str, partition: i32) -> Resource {
    Resource::Offset { group: cut(group), topic: cut(topic), partition }
}

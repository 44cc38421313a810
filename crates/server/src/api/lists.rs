//! Limits for requests that list resources. An entry can have two bytes, while its result needs hundreds or thousands.

use protocol::messages as m;

use crate::Broker;
use crate::memory::MemoryShares;
use crate::network::CloseReason;

/// The estimated memory for the result of an entry, in bytes.
pub(super) const ENTRY_BYTES: usize = 512;
/// Each machine has the memory for this many entries.
const FREE_ENTRIES: usize = 16_000;
/// The limit for entries that repeat an earlier entry. Each of them can request a large result again.
const REPETITIONS_MAX: usize = 100;

/// A request with a result for each entry of a list.
pub(super) trait Listing {
    /// Returns the number of entries. An entry with a large result counts several times.
    fn entries(&self) -> usize;

    /// Returns the number of repeated entries. 0 if the handler ignores them, or if their results are small.
    fn repetitions(&self) -> usize {
        0
    }
}

/// Fails if the results of a request could exhaust the memory. A request can always name all existing topics.
pub(super) fn check(request: &impl Listing, broker: &Broker) -> Result<(), CloseReason> {
    let entries = request.entries();
    if entries > FREE_ENTRIES {
        let configured = broker.config().limits.queued_request_bytes_max.unwrap_or(0);
        let bytes_max = configured.max(MemoryShares::of(host::memory_bytes()).request_bytes);
        if entries > bytes_max / ENTRY_BYTES + broker.published().image.topics.len() {
            return Err(CloseReason(format!(
                "the results of a request may need more than {bytes_max} bytes: split the request, or raise queued.max.request.bytes"
            )));
        }
    }
    if request.repetitions() > REPETITIONS_MAX {
        return Err(CloseReason(format!(
            "a request repeats more than {REPETITIONS_MAX} entries: name each resource once"
        )));
    }
    Ok(())
}

pub(super) fn repetitions<K: Ord>(keys: impl Iterator<Item = K>) -> usize {
    let mut keys: Vec<K> = keys.collect();
    keys.sort_unstable();
    keys.windows(2).filter(|pair| pair[0] == pair[1]).count()
}

macro_rules! with_small_results {
    ($($request:ident: $($list:ident)+,)*) => {$(
        impl Listing for m::$request {
            fn entries(&self) -> usize {
                0 $(+ self.$list.len())+
            }
        }
    )*};
}

with_small_results! {
    DeleteGroupsRequest: groups_names,
    DeleteShareGroupOffsetsRequest: topics,
    DeleteTopicsRequest: topic_names topics,
    DescribeTopicPartitionsRequest: topics,
    DescribeTransactionsRequest: transactional_ids,
    FindCoordinatorRequest: coordinator_keys,
}

impl Listing for m::MetadataRequest {
    fn entries(&self) -> usize {
        self.topics.as_ref().map_or(0, Vec::len)
    }
}

impl Listing for m::DescribeGroupsRequest {
    fn entries(&self) -> usize {
        self.groups.len()
    }

    fn repetitions(&self) -> usize {
        repetitions(self.groups.iter())
    }
}

impl Listing for m::ConsumerGroupDescribeRequest {
    fn entries(&self) -> usize {
        self.group_ids.len()
    }

    fn repetitions(&self) -> usize {
        repetitions(self.group_ids.iter())
    }
}

impl Listing for m::StreamsGroupDescribeRequest {
    fn entries(&self) -> usize {
        self.group_ids.len()
    }

    fn repetitions(&self) -> usize {
        repetitions(self.group_ids.iter())
    }
}

impl Listing for m::ShareGroupDescribeRequest {
    fn entries(&self) -> usize {
        self.group_ids.len()
    }

    fn repetitions(&self) -> usize {
        repetitions(self.group_ids.iter())
    }
}

impl Listing for m::DescribeShareGroupOffsetsRequest {
    /// Each partition waits for its share coordinator, which needs more memory than a result.
    fn entries(&self) -> usize {
        let topics = self.groups.iter().flat_map(|group| group.topics.iter().flatten());
        4 * self.groups.len() + topics.map(|topic| 1 + 4 * topic.partitions.len()).sum::<usize>()
    }

    fn repetitions(&self) -> usize {
        repetitions(self.groups.iter().map(|group| &group.group_id))
    }
}

impl Listing for m::AlterShareGroupOffsetsRequest {
    fn entries(&self) -> usize {
        self.topics.iter().map(|topic| 1 + topic.partitions.len()).sum()
    }
}

impl Listing for m::OffsetFetchRequest {
    fn entries(&self) -> usize {
        self.groups.len()
    }

    /// The result of a partition contains its metadata, which can have 4 KiB.
    fn repetitions(&self) -> usize {
        let of_groups = self.groups.iter().map(|group| {
            repeated_partitions(
                group.topics.iter().flatten().map(|topic| ((&topic.name, topic.topic_id), &topic.partition_indexes)),
            )
        });
        let of_old_versions = self.topics.iter().flatten().map(|topic| (&topic.name, &topic.partition_indexes));
        repetitions(self.groups.iter().map(|group| &group.group_id))
            + of_groups.sum::<usize>()
            + repeated_partitions(of_old_versions)
    }
}

impl Listing for m::DescribeProducersRequest {
    fn entries(&self) -> usize {
        self.topics.len()
    }

    fn repetitions(&self) -> usize {
        repeated_partitions(self.topics.iter().map(|topic| (&topic.name, &topic.partition_indexes)))
    }
}

/// Compares topics only once for each list of partitions, because a name can have 32 KiB.
fn repeated_partitions<'a, K: Ord>(topics: impl Iterator<Item = (K, &'a Vec<i32>)>) -> usize {
    let mut topics: Vec<_> = topics.collect();
    topics.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    let of_topic =
        |lists: &[(K, &Vec<i32>)]| repetitions(lists.iter().flat_map(|(_, numbers)| numbers.iter().copied()));
    topics.chunk_by(|a, b| a.0 == b.0).map(of_topic).sum()
}

impl Listing for m::DescribeConfigsRequest {
    /// Only a topic must exist to have settings, so other resources count for the size of their results.
    fn entries(&self) -> usize {
        let weight = |kind| match metadata::ResourceType(kind) {
            metadata::ResourceType::BROKER => 512,
            metadata::ResourceType::TOPIC => 1,
            _ => 16,
        };
        self.resources.iter().map(|resource| weight(resource.resource_type)).sum()
    }

    fn repetitions(&self) -> usize {
        repetitions(self.resources.iter().map(|resource| (resource.resource_type, &resource.resource_name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_repeated_also_in_another_list_of_its_topic() {
        let lists = [("a", vec![0, 1, 1]), ("b", vec![0, 1]), ("a", vec![0, 2])];
        assert_eq!(repeated_partitions(lists.iter().map(|(topic, numbers)| (topic, numbers))), 2);
    }
}

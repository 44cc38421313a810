//! The memory that requests need for their lists. An entry can have two bytes, while its result needs hundreds or
//! thousands.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::repeat_n;

use config::keys::broker::OFFSET_METADATA_MAX_BYTES;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::{ApiKey, Message, Reader, Weights, messages as m};

use super::Row;
use super::records::erasures;
use crate::Broker;
use crate::network::CloseReason;
use crate::node::long_work;
use crate::node::memory::result_bytes_max;

/// The weights of most APIs.
pub(super) const WEIGHTS: Weights = Weights { outer: 512, inner: 512 };
/// An offset becomes a record, its inverse, and an entry of the coordinator's state.
pub(super) const OFFSET_WEIGHTS: Weights = Weights { outer: 1024, inner: 3072 };
/// The settings of a topic or a group with their sources.
pub(super) const SETTINGS_BYTES: usize = 8 * 1024;
/// How often a request may name the same entry. Each time, the broker copies its state again.
const REPETITIONS_MAX: usize = 4;
/// A description exists as a result, and then as an encoded response.
const STATE_COPIES: usize = 2;
/// The parser of regular expressions needs up to this many bytes for each byte.
const REGEX_FACTOR: usize = 512;
/// A regular expression in a shorter heartbeat needs little memory.
const SHORT_HEARTBEAT_BYTES: usize = 2048;
/// The estimate of a larger request, in bytes, could block the other connections of its worker thread.
const LONG_ESTIMATE_BYTES: usize = 4 << 20;

/// [`Reader::estimate`] for the request of an API.
pub(super) type Estimator = fn(&Reader, i16, Weights, usize) -> Option<usize>;

/// Returns the memory that a request needs beside its frame. Fails if that is more than the whole budget, but a request
/// can always name all partitions of the cluster.
pub(super) fn estimate(broker: &Broker, row: &Row, body: &Reader, version: i16) -> Result<usize, CloseReason> {
    let bytes_max = result_bytes_max(&broker.node.config.load(), broker.node.memory);
    let within = |bytes_max| (row.estimate)(body, version, row.weights, bytes_max);
    let with_partitions = || {
        let partitions: usize =
            broker.node.quorum.image().image.topics.iter().map(|topic| topic.partition_count()).sum();
        // Twice the weights leave room for names and replicas.
        within(bytes_max.saturating_add(partitions * 2 * (row.weights.outer + row.weights.inner)))
    };
    let with_further = |bytes: usize| {
        let copies = copied_bytes(described(broker, row.key, body, version).unwrap_or_default(), bytes_max)?;
        // Two requests of this size never run at once.
        Some(bytes + (copies + further_bytes(broker, row.key, body, version)).min(bytes_max / 2))
    };

    let estimate = || within(bytes_max).or_else(with_partitions).and_then(with_further);
    let bytes = if body.remaining() > LONG_ESTIMATE_BYTES { long_work::run_blocking(estimate) } else { estimate() };
    let advice = "split the request, or set queued.max.request.bytes above that and restart the broker";
    let too_large =
        || CloseReason(format!("the results of {} may need more than {bytes_max} bytes: {advice}", row.key));
    bytes.ok_or_else(too_large)
}

/// Returns an upper bound for the memory that does not depend on lists: for a complete table, or for a regular
/// expression.
fn further_bytes(broker: &Broker, key: ApiKey, body: &Reader, version: i16) -> usize {
    match key {
        ApiKey::LIST_GROUPS => broker.security.client_state.groups.ledger.lock().bytes(),
        ApiKey::LIST_TRANSACTIONS => broker.security.client_state.transactional_ids.ledger.lock().bytes(),
        // The copies of a schema on its way to the parser and to the log.
        ApiKey::CALL_REGISTRY => 4 * body.remaining(),
        ApiKey::DESCRIBE_ERASURES => {
            peek(body, version).map_or(0, |request| erasures::response_bytes(&request, &broker.node.published().image))
        }
        ApiKey::CONSUMER_GROUP_HEARTBEAT if body.remaining() > SHORT_HEARTBEAT_BYTES => {
            let request = peek::<m::ConsumerGroupHeartbeatRequest>(body, version);
            request.and_then(|request| request.subscribed_topic_regex).map_or(0, |regex| regex.len() * REGEX_FACTOR)
        }
        _ => 0,
    }
}

fn peek<R: Message>(body: &Reader, version: i16) -> Option<R> {
    body.peek(body.remaining()).and_then(|mut body| R::decode(&mut body, version)).ok()
}

/// Returns the groups or transactional ids that a request describes, each with the bytes of the state that its result
/// can copy.
fn described(broker: &Broker, key: ApiKey, body: &Reader, version: i16) -> Option<Vec<(usize, String)>> {
    let group_ids = match key {
        ApiKey::DESCRIBE_GROUPS => peek::<m::DescribeGroupsRequest>(body, version)?.groups,
        ApiKey::CONSUMER_GROUP_DESCRIBE => peek::<m::ConsumerGroupDescribeRequest>(body, version)?.group_ids,
        ApiKey::SHARE_GROUP_DESCRIBE => peek::<m::ShareGroupDescribeRequest>(body, version)?.group_ids,
        ApiKey::STREAMS_GROUP_DESCRIBE => peek::<m::StreamsGroupDescribeRequest>(body, version)?.group_ids,
        ApiKey::DESCRIBE_SHARE_GROUP_OFFSETS => {
            let groups = peek::<m::DescribeShareGroupOffsetsRequest>(body, version)?.groups;
            groups.into_iter().map(|group| group.group_id).collect()
        }
        ApiKey::OFFSET_FETCH => {
            let groups = coordinator::offset_fetch_groups(version, peek(body, version)?);
            // A request that repeats partitions counts like one that repeats their group.
            let copies = groups.iter().flat_map(|it| repeat_n(it, repeated_offsets(it).clamp(1, REPETITIONS_MAX)));
            return Some(copies.map(|group| (offset_bytes(broker, group), group.group_id.clone())).collect());
        }
        ApiKey::DESCRIBE_TRANSACTIONS => {
            let ids = BTreeSet::from_iter(peek::<m::DescribeTransactionsRequest>(body, version)?.transactional_ids);
            return Some(ids.into_iter().map(|id| (broker.coordinators.transactions.key_bytes(&id), id)).collect());
        }
        _ => return None,
    };
    Some(group_ids.into_iter().map(|id| (broker.coordinators.groups.key_bytes(&id), id)).collect())
}

/// A member asks only for its own partitions, and must not wait for the memory of its whole group.
fn offset_bytes(broker: &Broker, group: &OffsetFetchRequestGroup) -> usize {
    let group_bytes = broker.coordinators.groups.key_bytes(&group.group_id);
    let Some(topics) = &group.topics else { return group_bytes };
    let partitions: usize = topics.iter().map(|topic| topic.partition_indexes.len()).sum();
    group_bytes.min(partitions * broker.node.config().values().size(OFFSET_METADATA_MAX_BYTES))
}

fn repeated_offsets(group: &OffsetFetchRequestGroup) -> usize {
    let topics = group.topics.iter().flatten();
    repeated_partitions(topics.map(|topic| ((&topic.name, topic.topic_id), &topic.partition_indexes)))
}

/// Returns the memory for the results and their encoding. `None` if repetitions alone exceed the budget. A client can
/// always describe each entry once, because the limit of its table bounds that.
fn copied_bytes(described: Vec<(usize, String)>, bytes_max: usize) -> Option<usize> {
    let all: usize = described.iter().map(|(bytes, _)| bytes).sum();
    let by_id = BTreeMap::from_iter(described.into_iter().map(|(bytes, id)| (id, bytes)));
    let repeated = all - by_id.values().sum::<usize>();
    (STATE_COPIES * repeated <= bytes_max).then_some(STATE_COPIES * all)
}

/// A request whose results are copies of the broker's state, so that the request does not limit their size.
pub(super) trait Listing {
    /// Returns how often the most frequent entry occurs.
    fn repetitions(&self) -> usize;
}

/// Fails if a request could multiply the broker's state.
pub(super) fn check(request: &impl Listing) -> Result<(), CloseReason> {
    if request.repetitions() > REPETITIONS_MAX {
        return Err(CloseReason(format!(
            "a request repeats an entry more than {REPETITIONS_MAX} times: name each resource once"
        )));
    }
    Ok(())
}

pub(super) fn repetitions<K: Ord>(keys: impl Iterator<Item = K>) -> usize {
    let mut keys: Vec<K> = keys.collect();
    keys.sort_unstable();
    keys.chunk_by(|a, b| a == b).map(<[K]>::len).max().unwrap_or(0)
}

impl Listing for m::DescribeGroupsRequest {
    fn repetitions(&self) -> usize {
        repetitions(self.groups.iter())
    }
}

impl Listing for m::ConsumerGroupDescribeRequest {
    fn repetitions(&self) -> usize {
        repetitions(self.group_ids.iter())
    }
}

impl Listing for m::StreamsGroupDescribeRequest {
    fn repetitions(&self) -> usize {
        repetitions(self.group_ids.iter())
    }
}

impl Listing for m::ShareGroupDescribeRequest {
    fn repetitions(&self) -> usize {
        repetitions(self.group_ids.iter())
    }
}

impl Listing for m::DescribeShareGroupOffsetsRequest {
    fn repetitions(&self) -> usize {
        repetitions(self.groups.iter().map(|group| &group.group_id))
    }
}

impl Listing for m::OffsetFetchRequest {
    /// The result of a partition contains its metadata, which can have 4 KiB.
    fn repetitions(&self) -> usize {
        let of_groups = self.groups.iter().map(repeated_offsets);
        let of_old_versions = self.topics.iter().flatten().map(|topic| (&topic.name, &topic.partition_indexes));
        let groups = repetitions(self.groups.iter().map(|group| &group.group_id));
        of_groups.fold(groups.max(repeated_partitions(of_old_versions)), usize::max)
    }
}

impl Listing for m::DescribeProducersRequest {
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
    topics.chunk_by(|a, b| a.0 == b.0).map(of_topic).max().unwrap_or(0)
}

impl Listing for m::DescribeConfigsRequest {
    /// The id of a broker has many spellings, such as `01`.
    fn repetitions(&self) -> usize {
        repetitions(self.resources.iter().map(|resource| {
            let is_named = metadata::ResourceType(resource.resource_type) != metadata::ResourceType::BROKER;
            let id = if is_named { None } else { resource.resource_name.parse::<i32>().ok() };
            (resource.resource_type, id.ok_or(&resource.resource_name))
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repetitions_make_a_description_too_large() {
        let copied = |ids: &[&str]| copied_bytes(ids.iter().map(|id| (40, (*id).to_owned())).collect(), 100);
        assert_eq!(
            [copied(&["a", "b", "c"]), copied(&["a", "a"]), copied(&["a", "a", "a"])],
            [Some(240), Some(160), None]
        );
    }

    #[test]
    fn a_partition_is_repeated_also_in_another_list_of_its_topic() {
        let lists = [("a", vec![0, 1, 1]), ("b", vec![0, 1]), ("a", vec![1, 2])];
        assert_eq!(repeated_partitions(lists.iter().map(|(topic, numbers)| (topic, numbers))), 3);
    }
}

//! Metrics of topics, partitions and logs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metadata::Image;
use storage::Log;

use super::family::{Family, Labels, Value};
use super::{SERIES_MAX, transactions};
use crate::Broker;
use crate::meters::{PartitionCounts, SourcesReading};
use crate::node::internal_topics::METADATA;
use crate::partitions::{IsrChanges, Partition};

/// A metric of BrokerTopicMetrics: name, help text and value.
type TopicMetric = (&'static str, &'static str, fn(&PartitionCounts) -> u64);

const TOPIC_METRICS: [TopicMetric; 8] = [
    ("kafka_server_brokertopicmetrics_messagesin", "Records appended", |counts| counts.records_in),
    ("kafka_server_brokertopicmetrics_bytesin", "Bytes of batches appended", |counts| counts.bytes_in),
    ("kafka_server_brokertopicmetrics_bytesout", "Bytes of records sent to consumers", |counts| counts.bytes_out),
    ("kafka_server_brokertopicmetrics_bytesrejected", "Bytes of batches rejected as too large", |counts| {
        counts.rejected_bytes
    }),
    (
        "kafka_server_brokertopicmetrics_totalproducerequests",
        "Produce requests, counted for each partition",
        |counts| counts.produce_requests,
    ),
    (
        "kafka_server_brokertopicmetrics_failedproducerequests",
        "Produce requests that failed because of the broker, counted for each partition",
        |counts| counts.failed_produce,
    ),
    ("kafka_server_brokertopicmetrics_totalfetchrequests", "Fetch requests, counted for each partition", |counts| {
        counts.fetch_requests
    }),
    (
        "kafka_server_brokertopicmetrics_failedfetchrequests",
        "Fetch requests that failed because of the broker, counted for each partition",
        |counts| counts.failed_fetch,
    ),
];

/// A metric of a log: name, help text and value.
type LogMetric = (&'static str, &'static str, fn(&Broker, &Log) -> Value);

const LOG_METRICS: [LogMetric; 4] = [
    ("kafka_log_log_size", "Size of the log in bytes", |_, log| Value::whole(log.size_bytes())),
    ("kafka_log_log_logstartoffset", "Offset of the first record", |broker, log| {
        Value::whole(log_start_offset(broker, log))
    }),
    ("kafka_log_log_logendoffset", "Offset after the last record", |_, log| Value::whole(log.log_end_offset())),
    ("kafka_log_log_numlogsegments", "Segments", |_, log| Value::whole(log.segments().count())),
];

/// A metric of a partition that this broker leads: name, help text and value.
type LeaderMetric = (&'static str, &'static str, fn(&Image, &Partition) -> Value);

const LEADER_METRICS: [LeaderMetric; 4] = [
    ("kafka_cluster_partition_underminisr", "Whether fewer replicas are in sync than min.insync.replicas", |_, led| {
        Value::flag(!led.has_enough_in_sync())
    }),
    ("kafka_cluster_partition_atminisr", "Whether exactly min.insync.replicas are in sync", |image, led| {
        Value::flag(is_at_minimum(image, led))
    }),
    ("kafka_topic_partition_current_offset", "High watermark", |_, led| Value::whole(led.log.high_watermark())),
    ("kafka_topic_partition_oldest_offset", "First offset", |_, led| Value::whole(led.log_start_offset())),
];

/// A metric of a partition's metadata: name, help text and value.
type AssignmentMetric = (&'static str, &'static str, fn(&metadata::Partition) -> Value);

const ASSIGNMENT_METRICS: [AssignmentMetric; 5] = [
    ("kafka_cluster_partition_replicascount", "Replicas", |it| Value::whole(it.replicas.len())),
    ("kafka_topic_partition_replicas", "Replicas", |it| Value::whole(it.replicas.len())),
    ("kafka_topic_partition_in_sync_replica", "In-sync replicas", |it| Value::whole(it.brokers_in_sync().count())),
    ("kafka_topic_partition_under_replicated_partition", "Whether a replica is out of sync", |it| {
        Value::flag(is_under_replicated(it))
    }),
    ("kafka_topic_partition_leader_is_preferred", "Whether the first replica leads", |it| {
        Value::flag(it.replicas.first() == Some(&it.leader))
    }),
];

/// Returns the metrics of topics, logs and replicas.
pub(super) fn of_partitions(broker: &Broker) -> Vec<Family> {
    let (mut partitions, past) = broker.partitions.served.all_and_past();
    let name = |partition: &Arc<Partition>| {
        let id = partition.log.id();
        (Arc::clone(&id.topic), id.partition)
    };
    partitions.sort_by_cached_key(name);
    let mut families = of_topics(&partitions, past);
    partitions.retain(|partition| partition.leads);

    let logs = logs(broker);
    families.extend(of_logs(broker, &logs));
    let published = broker.node.published();
    families.extend(of_leaders(&published.image, &partitions));
    families.extend(of_assignments(&published.image, broker.node.id));
    families.extend(of_isr_changes(broker));
    families.extend(transactions::of_leaders(broker, &partitions));
    families.extend(of_replicas(broker, &partitions, logs.len()));
    families
}

/// The sums over the partitions of a topic.
#[derive(Default)]
struct TopicSum {
    counts: PartitionCounts,
    reads: SourcesReading,
}

fn of_topics(partitions: &[Arc<Partition>], past: PartitionCounts) -> Vec<Family> {
    let mut total = past;
    let mut topics: BTreeMap<&str, TopicSum> = BTreeMap::new();
    for partition in partitions {
        let counts = partition.counts();
        total += counts;
        let topic = topics.entry(&partition.log.id().topic).or_default();
        topic.counts += counts;
        if let Some(reads) = partition.meter.reads_so_far() {
            topic.reads.add(&reads.total());
        }
    }

    let traffic = TOPIC_METRICS.iter().map(|(name, help, of)| {
        let mut family = Family::counter(name, help).with(Vec::new(), Value::Counter(of(&total)));
        for (topic, sum) in topics.iter().take(SERIES_MAX) {
            family.add(vec![("topic", (*topic).to_owned())], Value::Counter(of(&sum.counts)));
        }
        family
    });
    traffic.chain([of_reads(&topics)]).collect()
}

fn of_reads(topics: &BTreeMap<&str, TopicSum>) -> Family {
    let mut family = Family::counter("yeoul_read_bytes", "Bytes of records sent to consumers, by source");
    for (topic, TopicSum { reads, .. }) in topics.iter().take(SERIES_MAX) {
        let sources = [("tail", reads.tail_bytes), ("page_cache", reads.page_cache_bytes), ("disk", reads.disk_bytes)];
        for (source, bytes) in sources {
            let labels = vec![("topic", (*topic).to_owned()), ("source", source.to_owned())];
            family.add(labels, Value::Counter(bytes));
        }
    }
    family
}

/// Returns the logs of leaders and followers, sorted by partition.
fn logs(broker: &Broker) -> Vec<Arc<Log>> {
    let logs = broker.log_dirs.directories.online().flat_map(|opened| opened.dir.logs());
    let by_name = logs
        .filter(|log| &*log.id().topic != METADATA)
        .map(|log| ((Arc::clone(&log.id().topic), log.id().partition), log));
    BTreeMap::from_iter(by_name).into_values().collect()
}

pub(super) fn labels(log: &Log) -> Labels {
    vec![("topic", log.id().topic.to_string()), ("partition", log.id().partition.to_string())]
}

fn of_leaders(image: &Image, partitions: &[Arc<Partition>]) -> [Family; 4] {
    LEADER_METRICS.map(|(name, help, of)| {
        let mut family = Family::gauge(name, help);
        for led in partitions.iter().take(SERIES_MAX) {
            family.add(labels(&led.log), of(image, led));
        }
        family
    })
}

/// Dashboards add these series up, so a single broker reports each: the partition's leader. The active broker with the
/// lowest id reports the topics, and the partitions without an active leader.
fn of_assignments(image: &Image, node_id: i32) -> Vec<Family> {
    let is_active = |id: &i32| image.cluster.is_active(*id);
    let lowest_id = image.cluster.brokers().map(|known| known.broker_id).filter(is_active).min();
    let mut families = ASSIGNMENT_METRICS.map(|(name, help, _)| Family::gauge(name, help));
    let all = image.topics.iter().flat_map(|topic| topic.partitions().map(move |(number, it)| (topic, number, it)));
    let own = all.filter(|(_, _, it)| it.leading_broker().filter(is_active).or(lowest_id) == Some(node_id));
    for (topic, number, partition) in own.take(SERIES_MAX) {
        for (family, (_, _, of)) in families.iter_mut().zip(ASSIGNMENT_METRICS) {
            family.add(vec![("topic", topic.name.to_string()), ("partition", number.to_string())], of(partition));
        }
    }

    let mut counts = Family::gauge("kafka_topic_partitions", "Partitions of the topic");
    if lowest_id == Some(node_id) {
        for topic in image.topics.iter().take(SERIES_MAX) {
            counts.add(vec![("topic", topic.name.to_string())], Value::whole(topic.partition_count()));
        }
    }
    families.into_iter().chain([counts]).collect()
}

fn of_isr_changes(broker: &Broker) -> [Family; 2] {
    let counter = |name, help, count: &AtomicU64| {
        Family::counter(name, help).with(Vec::new(), Value::Counter(count.load(Ordering::Relaxed)))
    };
    let IsrChanges { shrinks, expands } = &broker.partitions.served.isr_changes;
    [
        counter("kafka_server_replicamanager_isrshrinks", "Changes that made the ISR of a leader smaller", shrinks),
        counter("kafka_server_replicamanager_isrexpands", "Changes that made the ISR of a leader larger", expands),
    ]
}

fn of_throttles(broker: &Broker) -> [Family; 2] {
    let (sent, received) = broker.partitions.replicas.throttled_bytes();
    let counter = |name, help, bytes| Family::counter(name, help).with(Vec::new(), Value::Counter(bytes));
    [
        counter("yeoul_replication_throttled_sent_bytes", "Bytes sent under leader.replication.throttled.rate", sent),
        counter(
            "yeoul_replication_throttled_received_bytes",
            "Bytes received under follower.replication.throttled.rate",
            received,
        ),
    ]
}

/// Returns the first offset that clients see, which can be in the tier.
fn log_start_offset(broker: &Broker, log: &Log) -> i64 {
    let served = broker.partitions.served.in_any_role(log.id().topic_id, log.id().partition);
    served.map_or_else(|| log.local_log_start_offset(), |served| served.log_start_offset())
}

fn of_logs(broker: &Broker, logs: &[Arc<Log>]) -> Vec<Family> {
    let family = |(name, help, of): &LogMetric| {
        let mut family = Family::gauge(name, help);
        for log in logs.iter().take(SERIES_MAX) {
            family.add(labels(log), of(broker, log));
        }
        family
    };
    let left_out = logs.len().saturating_sub(SERIES_MAX);
    let left = Family::gauge(
        "yeoul_partitions_without_series",
        "Partitions without series of their own, because there are too many",
    );
    LOG_METRICS.iter().map(family).chain([left.with(Vec::new(), Value::whole(left_out))]).collect()
}

/// Whether a running witness would replace the next broker that leaves the ISR.
fn has_spare_witness(image: &Image, led: &Partition) -> bool {
    let topic = image.topics.by_id(led.topic_id);
    let Some(known) = topic.and_then(|topic| topic.partition(led.log.id().partition)) else { return false };
    let is_spare = |id| image.cluster.is_active(id) && !known.isr.contains(&id);
    led.in_sync_min == 2 && image.cluster.assigned_witness(known).is_some_and(is_spare)
}

fn is_at_minimum(image: &Image, led: &Partition) -> bool {
    led.in_sync == led.in_sync_min && !has_spare_witness(image, led)
}

fn is_under_replicated(partition: &metadata::Partition) -> bool {
    partition.brokers_in_sync().count() + partition.adding_replicas.len() < partition.replicas.len()
}

fn of_replicas(broker: &Broker, partitions: &[Arc<Partition>], log_count: usize) -> Vec<Family> {
    let published = broker.node.published();
    let assigned: Vec<_> = published
        .image
        .topics
        .indexed(metadata::Index::Broker(broker.node.id))
        .map(|(_, _, partition)| partition)
        .filter(|partition| partition.replicas.contains(&broker.node.id))
        .collect();
    let count_where =
        |wanted: &dyn Fn(&Partition) -> bool| partitions.iter().filter(|partition| wanted(partition)).count();
    let led = || assigned.iter().filter(|partition| partition.leader == broker.node.id);
    let under_replicated = led().filter(|partition| is_under_replicated(partition)).count();

    let counts = [
        (
            "kafka_server_replicamanager_reassigningpartitions",
            "Partitions led by this broker with a reassignment in progress",
            led().filter(|partition| partition.is_reassigning()).count(),
        ),
        ("kafka_server_replicamanager_partitioncount", "Replicas on this broker", assigned.len()),
        ("kafka_server_replicamanager_leadercount", "Partitions that this broker leads", partitions.len()),
        (
            "kafka_server_replicamanager_offlinereplicacount",
            "Replicas whose log is unavailable",
            assigned.len().saturating_sub(log_count),
        ),
        (
            "kafka_server_replicamanager_underreplicatedpartitions",
            "Partitions led by this broker with out-of-sync replicas",
            under_replicated,
        ),
        (
            "kafka_server_replicamanager_underminisrpartitioncount",
            "Partitions led by this broker with fewer in-sync replicas than min.insync.replicas",
            count_where(&|partition| partition.in_sync < partition.in_sync_min),
        ),
        (
            "kafka_server_replicamanager_atminisrpartitioncount",
            "Partitions led by this broker with exactly min.insync.replicas in-sync replicas",
            count_where(&|partition| is_at_minimum(&published.image, partition)),
        ),
    ];
    let family = |(name, help, count)| Family::gauge(name, help).with(Vec::new(), Value::whole(count));
    counts.into_iter().map(family).chain(of_throttles(broker)).collect()
}

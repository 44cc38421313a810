//! Groups of settings that are read independently of each other.

use crate::keys::broker::*;
use crate::layers::Layers;
use crate::{Assignor, MigrationPolicy};

/// Limits on connections, requests and sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `socket.request.max.bytes`, without the four bytes of the length field.
    pub request_bytes_max: usize,
    /// `queued.max.requests`: requests that are processed at the same time.
    pub queued_requests_max: usize,
    /// `queued.max.request.bytes`: total size of the requests that are processed at the same time; `None` for no limit.
    pub queued_request_bytes_max: Option<usize>,
    /// `socket.send.buffer.bytes`; `None` for the default of the operating system.
    pub socket_send_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` for the default of the operating system.
    pub socket_receive_bytes: Option<usize>,
    /// `socket.listen.backlog.size`.
    pub listen_backlog: i32,
    /// `connections.max.idle.ms`; `None` for no limit.
    pub connection_idle_max_ms: Option<i64>,
    /// `max.connections`, for all clients together.
    pub connections_max: usize,
    /// `max.connections.per.ip`.
    pub connections_per_ip_max: usize,
    /// `max.connections.per.ip.overrides`: host names or addresses with their limits.
    pub connections_per_ip_overrides: Vec<(String, usize)>,
    /// `max.connection.creation.rate`, per second.
    pub connection_rate_max: u32,
    /// `fetch.max.bytes`: size of a Fetch response.
    pub fetch_bytes_max: usize,
    /// `max.incremental.fetch.session.cache.slots`.
    pub fetch_sessions_max: usize,
    /// `max.request.partition.size.limit`: partitions in a DescribeTopicPartitions response.
    pub request_partitions_max: usize,
    /// `unstable.api.versions.enable`.
    pub allows_unstable_versions: bool,
}

impl Limits {
    pub(super) fn read(layers: &Layers) -> Limits {
        let positive = |bytes: usize| (bytes > 0).then_some(bytes);
        Limits {
            request_bytes_max: layers.size(SOCKET_REQUEST_MAX_BYTES),
            queued_requests_max: layers.size(QUEUED_MAX_REQUESTS),
            queued_request_bytes_max: positive(layers.size(QUEUED_MAX_REQUEST_BYTES)),
            socket_send_bytes: positive(layers.size(SOCKET_SEND_BUFFER_BYTES)),
            socket_receive_bytes: positive(layers.size(SOCKET_RECEIVE_BUFFER_BYTES)),
            listen_backlog: layers.get(SOCKET_LISTEN_BACKLOG_SIZE),
            connection_idle_max_ms: Some(layers.get(CONNECTIONS_MAX_IDLE_MS)).filter(|ms| *ms >= 0),
            connections_max: layers.size(MAX_CONNECTIONS),
            connections_per_ip_max: layers.size(MAX_CONNECTIONS_PER_IP),
            connections_per_ip_overrides: per_ip_overrides(layers).unwrap_or_default(),
            connection_rate_max: layers.get(MAX_CONNECTION_CREATION_RATE).unsigned_abs(),
            fetch_bytes_max: layers.size(FETCH_MAX_BYTES),
            fetch_sessions_max: layers.size(MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS),
            request_partitions_max: layers.size(MAX_REQUEST_PARTITION_SIZE_LIMIT),
            allows_unstable_versions: layers.get(UNSTABLE_API_VERSIONS_ENABLE),
        }
    }
}

/// Parses `max.connections.per.ip.overrides`. Returns `None` if an entry is not a `host:count` pair.
pub(super) fn per_ip_overrides(layers: &Layers) -> Option<Vec<(String, usize)>> {
    let text = layers.get(MAX_CONNECTIONS_PER_IP_OVERRIDES);
    let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    let pair = |entry: &str| {
        // An IPv6 address contains colons too.
        let (host, count) = entry.rsplit_once(':')?;
        let host = host.trim().trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            return None;
        }
        Some((host.to_owned(), count.trim().parse().ok()?))
    };
    entries.map(pair).collect()
}

/// Defaults for new topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topics {
    /// `num.partitions`: used if a request sets no partition count.
    pub partitions: i32,
    /// `default.replication.factor`: used if a request sets no replication factor.
    pub replication_factor: i16,
    /// `auto.create.topics.enable`.
    pub auto_create: bool,
    /// `delete.topic.enable`.
    pub may_be_deleted: bool,
}

impl Topics {
    pub(super) fn read(layers: &Layers) -> Topics {
        Topics {
            partitions: layers.get(NUM_PARTITIONS),
            replication_factor: i16::try_from(layers.get(DEFAULT_REPLICATION_FACTOR)).unwrap_or(i16::MAX),
            auto_create: layers.get(AUTO_CREATE_TOPICS_ENABLE),
            may_be_deleted: layers.get(DELETE_TOPIC_ENABLE),
        }
    }
}

/// Log settings that apply to all topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logs {
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval_ms: i64,
    /// `log.initial.task.delay.ms`: delay after startup before retention first runs.
    pub initial_task_delay_ms: i64,
    /// `producer.id.expiration.ms`: time for which the sequence numbers of an idle producer are kept.
    pub producer_id_expiration_ms: i32,
    /// `producer.id.expiration.check.interval.ms`: interval at which expired producers are removed.
    pub producer_id_expiration_check_interval_ms: i32,
    /// `cordoned.log.dirs`: directories that receive no new partitions; `*` for all.
    pub cordoned_dirs: Vec<String>,
    /// `num.replica.alter.log.dirs.threads`; `None` for one for each log directory.
    pub moving_threads: Option<usize>,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`: copied between log directories; `None` for no limit.
    pub moving_bytes_per_second_max: Option<i64>,
    /// `yeoul.journal.bytes.max`: maximum size of the journal of a log directory.
    pub journal_bytes_max: u64,
    /// `yeoul.tail.bytes.max`: memory for the newest records of all partitions of a log directory; `None` for a
    /// fraction of the machine's memory.
    pub tail_bytes_max: Option<usize>,
}

impl Logs {
    pub(super) fn read(layers: &Layers) -> Logs {
        let threads = layers.get(NUM_REPLICA_ALTER_LOG_DIRS_THREADS);
        Logs {
            retention_check_interval_ms: layers.get(LOG_RETENTION_CHECK_INTERVAL_MS),
            initial_task_delay_ms: layers.get(LOG_INITIAL_TASK_DELAY_MS),
            producer_id_expiration_ms: layers.get(PRODUCER_ID_EXPIRATION_MS),
            producer_id_expiration_check_interval_ms: layers.get(PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS),
            cordoned_dirs: layers.get(CORDONED_LOG_DIRS),
            moving_threads: threads.and_then(|count| usize::try_from(count).ok()),
            moving_bytes_per_second_max: layers.get(REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND),
            journal_bytes_max: layers.get(YEOUL_JOURNAL_BYTES_MAX).unsigned_abs(),
            tail_bytes_max: usize::try_from(layers.get(YEOUL_TAIL_BYTES_MAX)).ok(),
        }
    }
}

/// Log compaction.
#[derive(Clone, Debug, PartialEq)]
pub struct LogCleaner {
    /// `log.cleaner.enable`.
    pub enabled: bool,
    /// `log.cleaner.threads`.
    pub threads: usize,
    /// `log.cleaner.dedupe.buffer.size`: memory for the key tables of all threads together.
    pub dedupe_buffer_bytes: usize,
    /// `log.cleaner.io.buffer.load.factor`: maximum load factor of a key table.
    pub load_factor: f64,
    /// `log.cleaner.io.buffer.size`: for all threads together.
    pub io_buffer_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`: reads and writes together.
    pub io_bytes_per_second_max: f64,
    /// `log.cleaner.backoff.ms`: pause when no log needs cleaning.
    pub backoff_ms: i64,
}

impl LogCleaner {
    pub(super) fn read(layers: &Layers) -> LogCleaner {
        LogCleaner {
            enabled: layers.get(LOG_CLEANER_ENABLE),
            threads: layers.size(LOG_CLEANER_THREADS),
            dedupe_buffer_bytes: layers.size(LOG_CLEANER_DEDUPE_BUFFER_SIZE),
            load_factor: layers.get(LOG_CLEANER_IO_BUFFER_LOAD_FACTOR),
            io_buffer_bytes: layers.size(LOG_CLEANER_IO_BUFFER_SIZE),
            io_bytes_per_second_max: layers.get(LOG_CLEANER_IO_MAX_BYTES_PER_SECOND),
            backoff_ms: layers.get(LOG_CLEANER_BACKOFF_MS),
        }
    }
}

/// Limits and timeouts of groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Groups {
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay_ms: i64,
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max_ms: i32,
    /// `group.max.size`.
    pub members_max: usize,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`, converted to milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval_ms: i64,
}

impl Groups {
    pub(super) fn read(layers: &Layers) -> Groups {
        Groups {
            initial_rebalance_delay_ms: layers.long(GROUP_INITIAL_REBALANCE_DELAY_MS),
            session_timeout_min_ms: layers.get(GROUP_MIN_SESSION_TIMEOUT_MS),
            session_timeout_max_ms: layers.get(GROUP_MAX_SESSION_TIMEOUT_MS),
            members_max: layers.size(GROUP_MAX_SIZE),
            offset_metadata_max: layers.size(OFFSET_METADATA_MAX_BYTES),
            offsets_retention_ms: layers.long(OFFSETS_RETENTION_MINUTES).saturating_mul(60_000),
            offsets_retention_check_interval_ms: layers.get(OFFSETS_RETENTION_CHECK_INTERVAL_MS),
        }
    }
}

/// The rules for unknown group ids, and for group id collisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupNames {
    /// `yeoul.group.auto.create.enable`.
    pub creates_groups: bool,
    /// `yeoul.group.auto.create.allowed`.
    pub created_groups: Vec<String>,
    /// `yeoul.group.sharing` is `allow`.
    pub allows_collisions: bool,
    /// `yeoul.group.sharing.grace.ms`.
    pub collision_grace_ms: i64,
}

impl GroupNames {
    pub(super) fn read(layers: &Layers) -> GroupNames {
        GroupNames {
            creates_groups: layers.get(YEOUL_GROUP_AUTO_CREATE_ENABLE),
            created_groups: layers.get(YEOUL_GROUP_AUTO_CREATE_ALLOWED),
            allows_collisions: layers.get(YEOUL_GROUP_SHARING).eq_ignore_ascii_case("allow"),
            collision_grace_ms: layers.get(YEOUL_GROUP_SHARING_GRACE_MS),
        }
    }
}

impl Default for GroupNames {
    fn default() -> Self {
        GroupNames::read(&Layers::default())
    }
}

/// Consumer groups (KIP-848).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroups {
    /// `group.coordinator.rebalance.protocols` contains `consumer`.
    pub accepts_consumer_protocol: bool,
    /// `group.consumer.session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `group.consumer.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `group.consumer.assignment.interval.ms`.
    pub assignment_interval_ms: i32,
    /// Whether an operator has set that interval.
    pub is_assignment_interval_set: bool,
    /// `group.consumer.regex.refresh.interval.ms`.
    pub regex_refresh_interval_ms: i64,
    /// `group.consumer.max.size`.
    pub members_max: usize,
    /// `group.consumer.assignors`. The first is the default.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`.
    pub migration_policy: MigrationPolicy,
}

impl ConsumerGroups {
    pub(super) fn read(layers: &Layers) -> ConsumerGroups {
        let protocols = layers.get(GROUP_COORDINATOR_REBALANCE_PROTOCOLS);
        ConsumerGroups {
            accepts_consumer_protocol: protocols.iter().any(|name| name.eq_ignore_ascii_case("consumer")),
            session_timeout_ms: layers.get(GROUP_CONSUMER_SESSION_TIMEOUT_MS),
            heartbeat_interval_ms: layers.get(GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS),
            assignment_interval_ms: layers.get(GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
            is_assignment_interval_set: layers.is_set(GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
            regex_refresh_interval_ms: layers.long(GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS),
            members_max: layers.size(GROUP_CONSUMER_MAX_SIZE),
            assignors: layers.get(GROUP_CONSUMER_ASSIGNORS).iter().filter_map(|entry| Assignor::parse(entry)).collect(),
            migration_policy: MigrationPolicy::parse(&layers.get(GROUP_CONSUMER_MIGRATION_POLICY)),
        }
    }
}

impl Default for ConsumerGroups {
    /// Kafka's defaults.
    fn default() -> Self {
        ConsumerGroups::read(&Layers::default())
    }
}

/// `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetsTopic {
    /// `offsets.topic.num.partitions`.
    pub partitions: i32,
    /// `offsets.topic.replication.factor`.
    pub replication_factor: i16,
    /// `offsets.topic.segment.bytes`.
    pub segment_bytes: i32,
    /// `offsets.topic.compression.codec`: the codec id, 0 for no compression.
    pub compression_id: i32,
    /// `offsets.commit.timeout.ms`: the time for which a coordinator waits for the followers.
    pub commit_timeout_ms: i64,
}

impl OffsetsTopic {
    pub(super) fn read(layers: &Layers) -> OffsetsTopic {
        OffsetsTopic {
            partitions: layers.get(OFFSETS_TOPIC_NUM_PARTITIONS),
            replication_factor: layers.get(OFFSETS_TOPIC_REPLICATION_FACTOR),
            segment_bytes: layers.get(OFFSETS_TOPIC_SEGMENT_BYTES),
            compression_id: layers.get(OFFSETS_TOPIC_COMPRESSION_CODEC),
            commit_timeout_ms: layers.long(OFFSETS_COMMIT_TIMEOUT_MS),
        }
    }
}

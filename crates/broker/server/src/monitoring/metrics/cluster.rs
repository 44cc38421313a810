//! Metrics of the process, of the cluster as this node knows it, and of the metadata.

use std::time::Duration;

use config::HostPort;
use metadata::{Image, Index};

use super::family::{Family, Value};
use crate::Broker;
use crate::monitoring::status::{BrokerStatus, Stage};
use crate::node::loggers::Loggers;

/// Kafka's values for the state of a broker.
const STARTING: u8 = 1;
const RUNNING: u8 = 3;
const STOPPING: u8 = 6;
/// A scrape starts a new period for the idle share only after this time.
const IDLE_PERIOD_MIN: Duration = Duration::from_secs(10);

/// The time that an average thread of the runtime had worked at an uptime.
#[derive(Clone, Copy, Default)]
pub(crate) struct ThreadUse {
    uptime: Duration,
    busy: Duration,
}

/// Returns the metrics that are available before the broker serves clients.
pub(super) fn of_process(status: &BrokerStatus) -> Vec<Family> {
    let state = match status.stage() {
        Stage::Starting => STARTING,
        Stage::Serving(_) => RUNNING,
        Stage::Stopping => STOPPING,
    };
    let gauge = |name, help, value| Family::gauge(name, help).with(Vec::new(), value);
    let mut families = vec![
        gauge(
            "kafka_server_kafkaserver_brokerstate",
            "State of the broker: 1 starting, 3 running, 6 stopping",
            Value::whole(state),
        ),
        gauge("yeoul_uptime_seconds", "Time since the process started", Value::Gauge(status.uptime().as_secs_f64())),
        Family::gauge("yeoul_build_info", "Version of the broker")
            .with(vec![("version", env!("CARGO_PKG_VERSION").to_owned())], Value::whole(1)),
    ];

    if let Some(usage) = host::process_usage() {
        families.push(gauge(
            "process_resident_memory_bytes",
            "Resident memory of the process",
            Value::whole(usage.resident_bytes),
        ));
        families.push(gauge("process_open_fds", "Open file descriptors", Value::whole(usage.open_files)));
        families.push(gauge("process_max_fds", "Limit of open file descriptors", Value::whole(usage.open_files_max)));
        let disk = [
            ("kafka_server_kafkaserver_linux_disk_read_bytes", "Bytes read from disks", usage.disk_read_bytes),
            ("kafka_server_kafkaserver_linux_disk_write_bytes", "Bytes written to disks", usage.disk_write_bytes),
        ];
        families
            .extend(disk.into_iter().filter_map(|(name, help, bytes)| Some(gauge(name, help, Value::whole(bytes?)))));
    }
    families.extend(of_locks());
    families
}

/// Returns `None` unless the process measures its locks.
fn of_locks() -> Option<Family> {
    let times = host::threads::hold_times();
    if times.is_empty() {
        return None;
    }

    let mut family = Family::gauge("yeoul_lock_held_seconds", "Time for which the busiest lock of a type was held");
    for (value_type, time) in times {
        family.add(vec![("type", value_type.to_owned())], Value::Gauge(time.as_secs_f64()));
    }
    Some(family)
}

/// Returns the idle share since an earlier scrape. The same threads do the work of both of Kafka's pools.
pub(super) fn of_threads(status: &BrokerStatus) -> [Family; 2] {
    let runtime = tokio::runtime::Handle::current().metrics();
    let busy: Duration = (0..runtime.num_workers()).map(|worker| runtime.worker_total_busy_duration(worker)).sum();
    let now = ThreadUse { uptime: status.uptime(), busy: busy / runtime.num_workers() as u32 };
    let mut before = status.thread_use.lock();
    let period = now.uptime.saturating_sub(before.uptime);
    let idle = 1.0 - now.busy.saturating_sub(before.busy).div_duration_f64(period).min(1.0);
    if period >= IDLE_PERIOD_MIN {
        *before = now;
    }
    let names = [
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    ];
    names.map(|name| Family::gauge(name, "Idle share of the threads, from 0 to 1").with(Vec::new(), Value::Gauge(idle)))
}

/// Returns this broker as kafka_exporter lists it. A controller or a witness has no sample.
pub(super) fn of_registration(broker: &Broker) -> Family {
    let published = broker.node.published();
    let mut family = Family::gauge("kafka_broker_info", "Id and first address of this broker");
    let own = published.image.cluster.brokers().find(|known| known.broker_id == broker.node.id);
    if let Some(endpoint) = own.and_then(|own| own.end_points.first()) {
        let address = HostPort(&endpoint.host, endpoint.port).to_string();
        family.add(vec![("id", broker.node.id.to_string()), ("address", address)], Value::whole(1));
    }
    family
}

/// Returns Kafka's controller metrics, from the metadata that this broker has applied.
pub(super) fn of_cluster(broker: &Broker) -> Vec<Family> {
    let published = broker.node.published();
    let topics = &published.image.topics;
    let cluster = &published.image.cluster;
    let partition_count = topics.iter().map(|topic| topic.partition_count()).sum();
    let registered = cluster.brokers().count();
    let active = cluster.brokers().filter(|known| !known.fenced).count();
    let counts: [(&'static str, &'static str, usize); 7] = [
        (
            "kafka_controller_kafkacontroller_activecontrollercount",
            "Whether this node is the active controller",
            broker.node.is_active_controller().into(),
        ),
        ("kafka_controller_kafkacontroller_activebrokercount", "Active brokers", active),
        ("kafka_controller_kafkacontroller_fencedbrokercount", "Fenced brokers", registered - active),
        ("kafka_controller_kafkacontroller_globaltopiccount", "Topics in the cluster", topics.len()),
        ("kafka_controller_kafkacontroller_globalpartitioncount", "Partitions in the cluster", partition_count),
        (
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            "Partitions without a leader",
            offline_partition_count(&published.image),
        ),
        (
            "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
            "Partitions whose leader is not their first replica",
            topics.indexed(Index::NonPreferredLeader).count(),
        ),
    ];

    let family = |(name, help, count)| Family::gauge(name, help).with(Vec::new(), Value::whole(count));
    let applied = Family::gauge(
        "kafka_server_brokermetadatametrics_last_applied_record_offset",
        "Offset of the last metadata record that this broker has applied",
    );
    let epoch = Family::gauge("yeoul_broker_epoch", "Epoch of this broker's registration");
    let lost_lines = broker.node.loggers.as_ref().map_or(0, Loggers::lost_lines);
    let lost = Family::counter("yeoul_log_lines_lost", "Log lines that could not be written");
    counts
        .into_iter()
        .map(family)
        .chain([
            applied.with(Vec::new(), Value::whole(published.offset - 1)),
            epoch.with(Vec::new(), Value::whole(broker.node.epoch())),
            lost.with(Vec::new(), Value::Counter(lost_lines)),
        ])
        .collect()
}

/// A partition with a single replica keeps its leader while the broker is away. A witness does not lead for clients.
fn offline_partition_count(image: &Image) -> usize {
    let inactive = image.cluster.brokers().map(|known| known.broker_id).filter(|id| !image.cluster.is_active(*id));
    let led_by = |id| image.topics.indexed(Index::Broker(id)).filter(move |(_, _, partition)| partition.leader == id);
    image.topics.indexed(Index::Leaderless).chain(inactive.chain(image.cluster.witnesses()).flat_map(led_by)).count()
}

/// Returns the state of this node in the metadata quorum.
pub(super) fn of_quorum(broker: &Broker) -> Vec<Family> {
    let quorum = &broker.node.quorum;
    let leadership = quorum.leadership().get();
    let activity = quorum.activity();
    let leader_id = leadership.leader_id.unwrap_or(-1);
    let voted_id = activity.voted_id.unwrap_or(-1);
    // Kafka also reports NaN for an average without measurements.
    let latency_ms = activity.commit_latency_ms.unwrap_or(f64::NAN);
    let gauges: [(_, _, f64); 8] = [
        ("kafka_server_raftmetrics_current_leader", "Node id of the quorum's leader, or -1", leader_id.into()),
        ("kafka_server_raftmetrics_current_vote", "Node id that has this node's vote, or -1", voted_id.into()),
        ("kafka_server_raftmetrics_current_epoch", "Epoch of the quorum", leadership.epoch.into()),
        ("kafka_server_raftmetrics_high_watermark", "End of the committed metadata", quorum.high_watermark() as f64),
        ("kafka_server_raftmetrics_log_end_offset", "End of the metadata log", quorum.log_end_offset() as f64),
        ("kafka_server_raftmetrics_append_records_rate", "Records appended a second", activity.appended_per_second),
        ("kafka_server_raftmetrics_fetch_records_rate", "Records fetched a second", activity.fetched_per_second),
        ("kafka_server_raftmetrics_commit_latency_avg", "Milliseconds from an append to its commit", latency_ms),
    ];
    let counters = [
        ("kafka_server_raftchannelmetrics_request", "Requests to other nodes of the quorum", activity.requests),
        ("kafka_server_raftchannelmetrics_response", "Responses from other nodes of the quorum", activity.responses),
        ("kafka_server_raftchannelmetrics_outgoing_byte", "Size of the quorum's requests", activity.request_bytes),
        ("kafka_server_raftchannelmetrics_incoming_byte", "Size of the quorum's responses", activity.response_bytes),
        ("kafka_controller_controllerstats_uncleanleaderelections", "Unclean elections", activity.unclean_elections),
    ];

    let state = Family::gauge("kafka_server_raftmetrics_current_state", "State of this node in the quorum");
    let mut families = vec![state.with(vec![("current_state", activity.state.to_owned())], Value::whole(1))];
    families.extend(gauges.map(|(name, help, value)| Family::gauge(name, help).with(Vec::new(), Value::Gauge(value))));
    families.extend(
        counters.map(|(name, help, count)| Family::counter(name, help).with(Vec::new(), Value::Counter(count))),
    );
    families
}

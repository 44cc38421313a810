//! Metrics of the process, of the cluster as this node knows it, and of the metadata.

use metadata::{Image, Index};

use super::family::{Family, Value};
use crate::Broker;
use crate::monitoring::status::{BrokerStatus, Stage};
use crate::node::loggers::Loggers;

/// Kafka's values for the state of a broker.
const STARTING: u8 = 1;
const RUNNING: u8 = 3;
const STOPPING: u8 = 6;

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
    }
    families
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
        "kafka_server_broker_metadata_metrics_last_applied_record_offset",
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
    image.topics.indexed(Index::Leaderless).chain(inactive.chain(image.cluster.witness()).flat_map(led_by)).count()
}

/// Returns the state of this node in the metadata quorum.
pub(super) fn of_quorum(broker: &Broker) -> [Family; 4] {
    let quorum = &broker.node.quorum;
    let leadership = broker.node.quorum.leadership().get();
    let leader_id = leadership.leader_id.unwrap_or(-1);
    let values = [
        ("kafka_server_raft_metrics_current_leader", "Node id of the quorum's leader, or -1", leader_id.into()),
        ("kafka_server_raft_metrics_current_epoch", "Epoch of the quorum", leadership.epoch.into()),
        ("kafka_server_raft_metrics_high_watermark", "End of the committed metadata", quorum.high_watermark()),
        ("kafka_server_raft_metrics_log_end_offset", "End of the metadata log", quorum.log_end_offset()),
    ];
    values.map(|(name, help, value)| Family::gauge(name, help).with(Vec::new(), Value::whole(value)))
}

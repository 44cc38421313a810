//! The settings of the quorum.

use config::keys::broker::*;
use config::{BrokerConfig, Voter};
use kraft::ReplicaKey;
use protocol::Uuid;
use storage::{LogConfig, RetentionRules};

/// The settings of the quorum.
#[derive(Clone, Debug)]
pub struct QuorumSettings {
    /// `node.id`.
    pub node_id: i32,
    /// The id of the metadata log directory.
    pub directory_id: Uuid,
    /// `controller.quorum.voters`; empty if the voters are in the log.
    pub voters: Vec<Voter>,
    /// `controller.quorum.auto.join.enable`: a controller that is an observer adds itself to the voters.
    pub auto_join: bool,
    /// `--allow-missing-voters`: a majority suffices for the first election of a cluster.
    pub allows_missing_voters: bool,
    /// The settings of the log, such as `metadata.log.segment.bytes`.
    pub log_config: LogConfig,
    /// `metadata.log.max.record.bytes.between.snapshots`: bytes of new records after which a snapshot is written.
    pub snapshot_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`: maximum time between snapshots if the metadata changes; 0 for no limit.
    pub snapshot_interval_ms: i64,
    /// `metadata.max.retention.bytes`: maximum size of the log with its snapshots; negative for no limit.
    pub retention_bytes: i64,
    /// `metadata.max.retention.ms`: retention time of snapshots; negative for no limit.
    pub retention_ms: i64,
    /// `controller.quorum.election.timeout.ms`: time without a leader before an election.
    pub election_timeout_ms: u64,
    /// `controller.quorum.election.backoff.max.ms`: the longest time that a voter waits after its leader has resigned.
    pub election_backoff_max_ms: u64,
    /// `controller.quorum.fetch.timeout.ms`: time without a response of the leader before an election.
    pub fetch_timeout_ms: u64,
    /// `controller.quorum.request.timeout.ms`: time that a request waits for its response.
    pub request_timeout_ms: u64,
    /// `controller.quorum.retry.backoff.ms`: time before a failed request is repeated.
    pub retry_backoff_ms: u64,
    /// `controller.quorum.fetch.max.bytes`: size of the records that a fetch requests.
    pub fetch_bytes_max: i32,
    /// `controller.quorum.fetch.snapshot.max.bytes`: size of a requested part of a snapshot.
    pub fetch_snapshot_bytes_max: i32,
}

impl QuorumSettings {
    /// Kafka's defaults.
    pub fn new(node_id: i32, directory_id: Uuid, voters: Vec<Voter>) -> QuorumSettings {
        QuorumSettings {
            node_id,
            directory_id,
            voters,
            auto_join: false,
            allows_missing_voters: false,
            // The log is deleted with its snapshots instead.
            log_config: LogConfig { retention: RetentionRules::KEEP, ..LogConfig::default() },
            snapshot_bytes: 20 * 1024 * 1024,
            snapshot_interval_ms: 60 * 60 * 1000,
            retention_bytes: 100 * 1024 * 1024,
            retention_ms: 7 * 24 * 60 * 60 * 1000,
            election_timeout_ms: 1_000,
            election_backoff_max_ms: 1_000,
            fetch_timeout_ms: 2_000,
            request_timeout_ms: 2_000,
            retry_backoff_ms: 20,
            fetch_bytes_max: 1024 * 1024,
            fetch_snapshot_bytes_max: 1024 * 1024,
        }
    }

    pub(crate) fn key(&self) -> ReplicaKey {
        ReplicaKey { id: self.node_id, directory_id: self.directory_id }
    }

    /// Reads the settings from a node's configuration.
    pub fn of(config: &BrokerConfig, directory_id: Uuid) -> QuorumSettings {
        let values = config.values();
        let defaults = QuorumSettings::new(config.node.id, directory_id, config.node.voters.clone());
        QuorumSettings {
            // A witness joins after its registration. A rejected witness would otherwise remain as a dead voter.
            auto_join: values.get(CONTROLLER_QUORUM_AUTO_JOIN_ENABLE) && !config.node.roles.witness,
            log_config: LogConfig {
                segment_bytes: u32::try_from(values.get(METADATA_LOG_SEGMENT_BYTES))
                    .unwrap_or(defaults.log_config.segment_bytes),
                segment_ms: values.get(METADATA_LOG_SEGMENT_MS),
                ..defaults.log_config
            },
            snapshot_bytes: values.get(METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS).unsigned_abs(),
            snapshot_interval_ms: values.get(METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS),
            retention_bytes: values.get(METADATA_MAX_RETENTION_BYTES),
            retention_ms: values.get(METADATA_MAX_RETENTION_MS),
            election_timeout_ms: values.long(CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS).unsigned_abs(),
            election_backoff_max_ms: values.long(CONTROLLER_QUORUM_ELECTION_BACKOFF_MAX_MS).unsigned_abs(),
            fetch_timeout_ms: values.long(CONTROLLER_QUORUM_FETCH_TIMEOUT_MS).unsigned_abs(),
            request_timeout_ms: values.long(CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS).unsigned_abs(),
            retry_backoff_ms: values.long(CONTROLLER_QUORUM_RETRY_BACKOFF_MS).unsigned_abs(),
            fetch_bytes_max: values.get(CONTROLLER_QUORUM_FETCH_MAX_BYTES),
            fetch_snapshot_bytes_max: values.get(CONTROLLER_QUORUM_FETCH_SNAPSHOT_MAX_BYTES),
            ..defaults
        }
    }
}

#[cfg(test)]
mod tests {
    use config::Properties;

    use super::*;

    fn of_file(lines: &str) -> QuorumSettings {
        let text = format!(
            "process.roles=broker,controller\nnode.id=3\ncontroller.quorum.voters=3@localhost:9093\n\
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs=/data\n{lines}"
        );
        let (config, _) = BrokerConfig::new(&Properties::parse(&text).unwrap()).unwrap();
        QuorumSettings::of(&config, Uuid([7; 16]))
    }

    #[test]
    fn an_empty_file_has_kafkas_defaults() {
        let settings = of_file("");
        let defaults = QuorumSettings::new(3, Uuid([7; 16]), settings.voters.clone());
        assert_eq!(settings.voters[0].port, 9093);
        assert_eq!(format!("{settings:?}"), format!("{defaults:?}"));
    }

    #[test]
    fn every_setting_of_a_file_is_used() {
        let settings = of_file(
            "metadata.log.segment.bytes=9000000\nmetadata.log.segment.ms=7\nmetadata.max.retention.bytes=-1\n\
             metadata.log.max.record.bytes.between.snapshots=5\nmetadata.log.max.snapshot.interval.ms=0\n\
             metadata.max.retention.ms=9\n",
        );
        let log = (settings.log_config.segment_bytes, settings.log_config.segment_ms);
        let snapshots = (settings.snapshot_bytes, settings.snapshot_interval_ms);
        assert_eq!((log, snapshots), ((9_000_000, 7), (5, 0)));
        assert_eq!((settings.retention_bytes, settings.retention_ms), (-1, 9));
    }
}

//! The voters of the metadata quorum, in the log and in the machine.

use bytes::Bytes;
use kraft::messages::Batch;
use kraft::{Content, KRaftVersions, Listener, Machine, ReplicaKey, Settings, Voter, VoterSet};
use metadata::{KRAFT_VERSION, check_readable};
use protocol::Uuid;
use protocol::messages::{KRaftVersionRecord, LeaderChangeMessage, VotersRecord, leader_change_message, voters_record};
use protocol::records::{ControlRecord, records, verify};

use crate::applied::BatchProblem;
use crate::format::voter_record;
use crate::{Endpoint, QuorumError, QuorumNetwork, QuorumSettings};

/// The level of `kraft.version` since which the log contains the voters.
const VOTERS_IN_LOG: i16 = 1;
/// Maximum size of a decompressed control batch.
const CONTROL_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The part of this node in the newest voter set of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterStatus {
    /// This node needs no other node to commit records.
    OnlyVoter,
    /// This node is one of several voters.
    Voter,
    /// This node only copies the log.
    Observer,
    /// This controller started with an empty disk.
    /// It counts for no majority until it has copied the log, or a new cluster has begun.
    Recovering,
}

impl VoterStatus {
    pub(crate) fn of(machine: &Machine) -> VoterStatus {
        if machine.is_recovering() {
            VoterStatus::Recovering
        } else if machine.is_only_voter() {
            VoterStatus::OnlyVoter
        } else if machine.is_voter() {
            VoterStatus::Voter
        } else {
            VoterStatus::Observer
        }
    }
}

/// Describes the quorum to the machine. `logged` are the newest voters in the log.
/// Without them, the voters are in the settings.
pub(crate) fn machine_settings(
    settings: &QuorumSettings,
    network: &QuorumNetwork,
    logged: Option<&VoterSet>,
) -> Result<Settings, QuorumError> {
    let configured = configured_voters(settings, &network.listener_name);
    let servers = network.servers_to_ask(settings).len();
    check_voters(settings, logged.unwrap_or(&configured), servers)?;

    // Without listeners, this node must not replace its entry in the log.
    let own = logged.and_then(|voters| voters.voter(settings.node_id)).cloned();
    let own = own.filter(|own| network.endpoints.is_empty() && own.key.matches(&settings.key()));
    let own = own.unwrap_or_else(|| voter(&voter_record(settings.node_id, settings.directory_id, &network.endpoints)));

    let defaults = Settings::new(own, configured, servers);
    // An idle leader must respond well before any timeout.
    let wait_ms_max = settings.fetch_timeout_ms.min(settings.request_timeout_ms) / 4;
    Ok(Settings {
        is_controller: !network.endpoints.is_empty(),
        allows_missing_voters: settings.allows_missing_voters,
        auto_join: settings.auto_join && !network.endpoints.is_empty(),
        election_timeout_ms: settings.election_timeout_ms,
        election_backoff_max_ms: settings.election_backoff_max_ms,
        fetch_timeout_ms: settings.fetch_timeout_ms.max(1),
        fetch_max_wait_ms: defaults.fetch_max_wait_ms.min(wait_ms_max),
        request_timeout_ms: settings.request_timeout_ms.max(1),
        retry_backoff_ms: settings.retry_backoff_ms.max(1),
        ..defaults
    })
}

pub(crate) fn configured_voters(settings: &QuorumSettings, listener_name: &str) -> VoterSet {
    let describe = |config::Voter { id, host, port }| {
        voter(&voter_record(id, Uuid::ZERO, &[Endpoint { name: listener_name.to_owned(), host, port }]))
    };
    settings.voters.iter().cloned().map(describe).collect()
}

/// Fails if this node can never find a leader.
fn check_voters(settings: &QuorumSettings, voters: &VoterSet, bootstrap_servers: usize) -> Result<(), QuorumError> {
    let QuorumSettings { node_id, directory_id, .. } = *settings;
    match voters.voter(node_id) {
        // With further servers, the quorum may have grown after the end of this log.
        Some(other) if voters.len() == 1 && bootstrap_servers <= 1 && !other.key.matches(&settings.key()) => Err(QuorumError::Voters(format!(
            "node {node_id} is a voter with directory {}, but its metadata log directory is {directory_id}: restore the original directory",
            other.key.directory_id
        ))),
        None if voters.is_empty() && bootstrap_servers == 0 => Err(QuorumError::Voters(
            "the metadata quorum has no voters: set controller.quorum.voters, or format the directory with --standalone".to_owned(),
        )),
        _ => Ok(()),
    }
}

pub(crate) fn voter_ids(settings: &QuorumSettings, logged: Option<&VoterSet>) -> Vec<i32> {
    logged.unwrap_or(&configured_voters(settings, "")).iter().map(|voter| voter.key.id).collect()
}

pub(crate) fn is_only_voter(settings: &QuorumSettings, logged: Option<&VoterSet>) -> bool {
    let configured = configured_voters(settings, "");
    let voters = logged.unwrap_or(&configured);
    voters.len() == 1 && voters.contains(&settings.key())
}

/// Fails if another node is a voter.
pub(crate) fn reject_other_voters(settings: &QuorumSettings, logged: Option<&VoterSet>) -> Result<(), QuorumError> {
    let ids = voter_ids(settings, logged);
    let node_id = settings.node_id;
    if ids.iter().all(|id| *id == node_id) {
        return Ok(());
    }
    Err(QuorumError::Voters(format!(
        "the metadata quorum has the voters {ids:?}, but a quorum without a network supports only one voter, which must be this node ({node_id})"
    )))
}

/// Verifies a batch, and returns its offsets, its epoch and the voters in it.
pub(crate) fn describe_batch(batch: &Bytes) -> Result<Batch, BatchProblem> {
    let header = verify(batch)?;
    let voters = if header.is_control() { voters_in(batch)? } else { None };
    let epoch = header.partition_leader_epoch;
    Ok(Batch { base_offset: header.base_offset, end_offset: header.next_offset(), epoch, voters })
}

fn voters_in(control_batch: &Bytes) -> Result<Option<VoterSet>, BatchProblem> {
    let mut found = None;
    for record in records(control_batch, CONTROL_BYTES_MAX)? {
        let record = record?;
        let value = record.value.ok_or(BatchProblem::NoValue)?;
        match ControlRecord::decode(&record.key.unwrap_or_default(), &value)? {
            ControlRecord::KRaftVersion(version) => check_readable(KRAFT_VERSION, version.k_raft_version)?,
            ControlRecord::KRaftVoters(voters) => found = Some(voter_set(&voters)),
            _ => {}
        }
    }
    Ok(found)
}

/// Converts a voter of the log.
pub(crate) fn voter(record: &voters_record::Voter) -> Voter {
    let listener = |endpoint: &voters_record::Endpoint| Listener {
        name: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
    };
    let versions = &record.k_raft_version_feature;
    Voter {
        key: ReplicaKey { id: record.voter_id, directory_id: record.voter_directory_id },
        listeners: record.endpoints.iter().map(listener).collect(),
        kraft_versions: KRaftVersions { min: versions.min_supported_version, max: versions.max_supported_version },
    }
}

/// Converts the voters of the log.
pub(crate) fn voter_set(record: &VotersRecord) -> VoterSet {
    record.voters.iter().map(voter).collect()
}

/// Converts voters for the log.
pub(crate) fn voters_record(voters: &VoterSet) -> VotersRecord {
    let endpoint = |listener: &Listener| voters_record::Endpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
    };
    let record = |voter: &Voter| voters_record::Voter {
        voter_id: voter.key.id,
        voter_directory_id: voter.key.directory_id,
        endpoints: voter.listeners.iter().map(endpoint).collect(),
        k_raft_version_feature: voters_record::KRaftVersionFeature {
            min_supported_version: voter.kraft_versions.min,
            max_supported_version: voter.kraft_versions.max,
        },
    };
    VotersRecord { version: 0, voters: voters.iter().map(record).collect() }
}

/// Returns the control records of a batch (KIP-595, KIP-853). Batches of metadata records have none.
pub(crate) fn control_records(leader_id: i32, content: &Content) -> Vec<ControlRecord> {
    match content {
        Content::LeaderChange { voters, granting_voters, voter_set } => {
            let voters = voters_by_id(voters);
            let granting_voters = voters_by_id(granting_voters);
            let change = LeaderChangeMessage { version: 0, leader_id, voters, granting_voters };
            let change = ControlRecord::LeaderChange(change);
            std::iter::once(change).chain(voter_set.iter().flat_map(with_version)).collect()
        }
        Content::KRaftVersion(voters) => with_version(voters).into(),
        Content::Voters(voters) => vec![ControlRecord::KRaftVoters(voters_record(voters))],
        Content::Records(_) => Vec::new(),
    }
}

fn voters_by_id(ids: &[i32]) -> Vec<leader_change_message::Voter> {
    ids.iter().map(|id| leader_change_message::Voter { voter_id: *id, ..Default::default() }).collect()
}

/// Returns the records that replace the voters of the settings.
fn with_version(voters: &VoterSet) -> [ControlRecord; 2] {
    let version = KRaftVersionRecord { version: 0, k_raft_version: VOTERS_IN_LOG };
    [ControlRecord::KRaftVersion(version), ControlRecord::KRaftVoters(voters_record(voters))]
}

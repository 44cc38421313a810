//! `quorum-state`: the persistent state of a node in the metadata quorum (KIP-595, KIP-853), as JSON.

use std::path::Path;

use host::Disk;
use protocol::Uuid;
use serde_json::Value;

use super::{FileError, Malformed, whole};

/// Name of the file.
pub const NAME: &str = "quorum-state";

/// The state of a voter or observer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumState {
    /// Node id of the leader, or -1.
    pub leader_id: i32,
    /// The newest known epoch.
    pub leader_epoch: i32,
    /// Node id of the candidate that received this node's vote in this epoch, or -1.
    pub voted_id: i32,
    /// Directory id of that candidate, or zero if unknown.
    pub voted_directory_id: Uuid,
    /// Version of the file. Version 0, for `kraft.version` 0, contains the voters instead of directory ids.
    pub version: StateVersion,
}

/// The fields that depend on the version of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateVersion {
    /// Version 0, with the node ids of the voters.
    Voters(Vec<i32>),
    /// Version 1. The log contains the voters.
    InLog,
}

/// Encodes the file.
pub(crate) fn encode(state: &QuorumState) -> String {
    let QuorumState { leader_id, leader_epoch, voted_id, voted_directory_id, version } = state;
    match version {
        StateVersion::Voters(ids) => {
            let voters: Vec<_> = ids.iter().map(|id| format!("{{\"voterId\":{id}}}")).collect();
            format!(
                "{{\"clusterId\":\"\",\"leaderId\":{leader_id},\"leaderEpoch\":{leader_epoch},\"votedId\":{voted_id},\
                 \"appliedOffset\":0,\"currentVoters\":[{}],\"data_version\":0}}",
                voters.join(",")
            )
        }
        StateVersion::InLog => format!(
            "{{\"leaderId\":{leader_id},\"leaderEpoch\":{leader_epoch},\"votedId\":{voted_id},\
             \"votedDirectoryId\":\"{voted_directory_id}\",\"data_version\":1}}"
        ),
    }
}

/// Decodes the file.
pub(crate) fn decode(text: &str) -> Result<QuorumState, Malformed> {
    let value: Value = serde_json::from_str(text).map_err(|error| Malformed(error.to_string().into()))?;
    let version = match integer(&value, "data_version")? {
        0 => StateVersion::Voters(voters(&value)?),
        1 => StateVersion::InLog,
        other => return Err(Malformed(format!("version {other} of quorum-state is not supported").into())),
    };
    let voted_directory_id = match value.get("votedDirectoryId").and_then(Value::as_str) {
        Some(id) => id.parse().map_err(|_| Malformed::because("votedDirectoryId is invalid"))?,
        None => Uuid::ZERO,
    };
    let leader_epoch = integer(&value, "leaderEpoch")?;
    if leader_epoch == i32::MAX {
        return Err(Malformed::because("leaderEpoch is too large for another election"));
    }

    Ok(QuorumState {
        leader_id: integer(&value, "leaderId")?,
        leader_epoch,
        voted_id: integer(&value, "votedId")?,
        voted_directory_id,
        version,
    })
}

fn integer(value: &Value, field: &'static str) -> Result<i32, Malformed> {
    let number = value.get(field).and_then(Value::as_i64).and_then(|number| i32::try_from(number).ok());
    number.ok_or_else(|| Malformed(format!("{field} is missing or not an integer").into()))
}

fn voters(value: &Value) -> Result<Vec<i32>, Malformed> {
    match value.get("currentVoters") {
        Some(Value::Array(voters)) => voters.iter().map(|voter| integer(voter, "voterId")).collect(),
        _ => Ok(Vec::new()),
    }
}

/// Reads the file, if it exists.
///
/// # Errors
/// `Io` if the file is unreadable. `Malformed` if it is no JSON of version 0 or 1, lacks a field, or has an epoch that
/// allows no further election.
pub fn load(disk: &dyn Disk, path: &Path) -> Result<Option<QuorumState>, FileError> {
    whole::load_text(disk, path, decode)
}

/// Replaces the file. It is on disk when this returns, so that the node can send its vote.
///
/// # Errors
/// Those of [`store_whole`](super::store_whole).
pub fn store(disk: &dyn Disk, path: &Path, state: &QuorumState) -> Result<(), FileError> {
    whole::store_whole(disk, path, encode(state).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_have_kafkas_format() {
        for text in [
            include_str!("../../tests/fixtures/stopped/__cluster_metadata-0/quorum-state"),
            include_str!("../../tests/fixtures/formatted/__cluster_metadata-0/quorum-state"),
        ] {
            assert_eq!(encode(&decode(text).unwrap()), text);
        }
    }

    #[test]
    fn a_truncated_file_is_rejected() {
        let text = include_str!("../../tests/fixtures/stopped/__cluster_metadata-0/quorum-state");
        for len in 0..text.len() {
            assert!(decode(&text[..len]).is_err(), "{len} bytes");
        }
        assert!(decode("{\"leaderId\":1,\"leaderEpoch\":1,\"votedId\":-1,\"data_version\":2}").is_err());
        assert!(decode("{\"leaderId\":1,\"leaderEpoch\":99999999999,\"votedId\":-1,\"data_version\":1}").is_err());
    }
}

//! `quorum-state`: the part of the election that must survive a restart.
//! A marker file next to it shows that the node is a recovering voter.

use std::path::Path;
use std::sync::Arc;

use host::Disk;
use kraft::{ElectionState, Machine, ReplicaKey};
use protocol::Uuid;
use storage::files::quorum_state::{self, QuorumState, StateVersion};
use storage::files::{FileError, load_whole, names, remove_if_there, store_whole};

use crate::QuorumError;
use crate::shared::Shared;

const RECOVERING_MARKER_TEXT: &str =
    "This controller does not vote until it has copied the metadata log. Do not delete this file.\n";

/// Whether the directory of the log has the marker.
pub(crate) fn is_recovering(disk: &dyn Disk, dir: &Path) -> Result<bool, QuorumError> {
    Ok(load_whole(disk, &dir.join(names::RECOVERING_VOTER))?.is_some())
}

/// Combines the file and the marker, if any exists.
pub(crate) fn state(file: Option<&QuorumState>, is_recovering: bool) -> Option<ElectionState> {
    let state = file.map(from_file);
    if is_recovering { Some(ElectionState { is_recovering, ..state.unwrap_or_default() }) } else { state }
}

/// Reads the file from the directory of the log.
pub(crate) fn load(disk: &dyn Disk, dir: &Path, is_only_voter: bool) -> Result<Option<QuorumState>, QuorumError> {
    match quorum_state::load(disk, &dir.join(quorum_state::NAME)) {
        // The only voter never votes for another node, and the log contains the epochs.
        // Any other voter could vote twice.
        Err(error @ FileError::Malformed { .. }) if is_only_voter => {
            tracing::warn!(%error, "ignoring the damaged vote file");
            Ok(None)
        }
        state => Ok(state?),
    }
}

/// Returns the static voters with which this node has last voted or led. A recovering voter does neither.
pub(crate) fn former_voters(file: Option<QuorumState>, is_recovering: bool) -> Vec<i32> {
    match file {
        Some(QuorumState { version: StateVersion::Voters(voters), .. }) if !is_recovering => voters,
        _ => Vec::new(),
    }
}

/// Fails if the configured voters of a static quorum lack too many of the stored ones.
/// Both groups could then elect a leader.
pub(crate) fn refuse_split(dir: &Path, stored: &[i32], configured: &[i32]) -> Result<(), QuorumError> {
    if stored.is_empty() || keeps_enough(stored, configured) {
        return Ok(());
    }
    Err(QuorumError::Voters(format!(
        "this node last ran with the voters {stored:?}, but controller.quorum.voters now has {configured:?}. That would split the \
         cluster and lose records. Start the node with its former settings. If the other voters are lost for good, see `yeoul storage \
         recover-quorum --help`. If they have never run, delete {}",
        dir.join(quorum_state::NAME).display()
    )))
}

/// Most voters must stay, and a new majority must be larger than any former minority.
fn keeps_enough(stored: &[i32], configured: &[i32]) -> bool {
    let majority = |voters: &[i32]| voters.len() / 2 + 1;
    let kept = stored.iter().filter(|id| configured.contains(id)).count();
    kept >= majority(stored) && majority(configured) + majority(stored) > stored.len()
}

fn from_file(state: &QuorumState) -> ElectionState {
    let known = |id: i32| Some(id).filter(|id| *id >= 0);
    let voted = |id| ReplicaKey { id, directory_id: state.voted_directory_id };
    ElectionState {
        epoch: state.leader_epoch,
        leader_id: known(state.leader_id),
        voted: known(state.voted_id).map(voted),
        is_recovering: false,
    }
}

/// Returns the content of the file. As in Apache Kafka, it does not contain the vote of a leader for itself.
pub(crate) fn to_file(state: ElectionState, node_id: i32, machine: &Machine) -> QuorumState {
    let voted = if state.leader_id == Some(node_id) { None } else { state.voted };
    let version = match machine.kraft_version() {
        0 => StateVersion::Voters(machine.voters().iter().map(|voter| voter.key.id).collect()),
        _ => StateVersion::InLog,
    };
    QuorumState {
        leader_id: state.leader_id.unwrap_or(-1),
        leader_epoch: state.epoch,
        voted_id: voted.map_or(-1, |voted| voted.id),
        voted_directory_id: voted.map_or(Uuid::ZERO, |voted| voted.directory_id),
        version,
    }
}

/// Writes the files. While the disk is full, repeats this until the quorum stops.
pub(crate) async fn store(shared: Arc<Shared>, state: QuorumState, is_recovering: bool) -> Result<(), QuorumError> {
    let store = move |shared: &Shared| {
        write(&*shared.host.disk, shared.log.dir(), &state, is_recovering)?;
        shared.flush_directory_entry()
    };
    shared.write_when_possible(store).await
}

/// The marker exists from before the first state of a recovering voter until after its last.
pub(crate) fn write(disk: &dyn Disk, dir: &Path, state: &QuorumState, is_recovering: bool) -> Result<(), QuorumError> {
    // In another order, a crash could leave the state without the marker, and this node would vote too early.
    if is_recovering {
        store_whole(disk, &dir.join(names::RECOVERING_VOTER), RECOVERING_MARKER_TEXT.as_bytes())?;
    }
    quorum_state::store(disk, &dir.join(quorum_state::NAME), state)?;
    if !is_recovering && self::is_recovering(disk, dir)? {
        remove_if_there(disk, &dir.join(names::RECOVERING_VOTER))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_static_quorum_shrinks_by_one_voter_at_a_time() {
        let five = [1, 2, 3, 4, 5];
        assert_eq!([5, 4, 3, 1].map(|count| keeps_enough(&five, &five[..count])), [true, true, false, false]);
    }

    #[test]
    fn a_follower_keeps_its_vote_and_its_leader() {
        let directory_id = Uuid([7; 16]);
        let file = QuorumState {
            leader_id: 2,
            leader_epoch: 5,
            voted_id: 3,
            voted_directory_id: directory_id,
            version: StateVersion::InLog,
        };
        let voted = Some(ReplicaKey { id: 3, directory_id });
        assert_eq!(from_file(&file), ElectionState { epoch: 5, leader_id: Some(2), voted, is_recovering: false });
        let unknown = QuorumState { leader_id: -1, voted_id: -1, ..file };
        assert_eq!(from_file(&unknown), ElectionState { epoch: 5, ..ElectionState::default() });
    }
}

//! Snapshots (KIP-630): a follower that is behind the start of the leader's log replaces its log by a snapshot.

use protocol::ErrorCode;
use protocol::records::OFFSET_MAX;

use crate::machine::{Machine, Role};
use crate::messages::{FetchSnapshotRequest, ResponseBody, SnapshotPart};
use crate::{Effect, OffsetAndEpoch, Read, Token, VoterSet};

/// A snapshot that a follower is fetching.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct SnapshotFetch {
    pub(crate) id: OffsetAndEpoch,
    /// Number of bytes that the follower has.
    pub(crate) position: i64,
}

impl Machine {
    pub(crate) fn snapshot_requested(&mut self, token: Token, request: FetchSnapshotRequest) {
        let FetchSnapshotRequest { epoch, replica, snapshot, position } = request;
        let checked = self.check_leader_request(epoch).and_then(|()| {
            if !self.log.has_snapshot(snapshot) {
                return Err(ErrorCode::SnapshotNotFound);
            }
            if position < 0 {
                return Err(ErrorCode::PositionOutOfRange);
            }
            Ok(())
        });

        if checked.is_ok() {
            self.record_voter(replica);
        }

        let read = checked.is_ok().then_some(Read::Snapshot(snapshot, position));
        let part = SnapshotPart { snapshot, position, size: 0, len: 0 };
        self.respond_with(token, checked.err().unwrap_or(ErrorCode::None), ResponseBody::FetchSnapshot(part), read);
    }

    /// Begins to fetch a snapshot. It must be newer or longer than the log, and contain all committed records.
    pub(crate) fn begin_snapshot(&mut self, id: OffsetAndEpoch) -> bool {
        let epochs = self.log.epoch_before(self.high_watermark)..=self.election.epoch;
        let is_possible = epochs.contains(&id.epoch) && (1..=OFFSET_MAX).contains(&id.offset);
        // The log can end with uncommitted records whose epoch is newer than the snapshot's.
        let last = self.log.last();
        let replaces_log = id > last || (id.epoch < last.epoch && id.offset >= last.offset);
        if !is_possible || !replaces_log || self.report_lost_records(id.offset) {
            return false;
        }

        if let Role::Follower(follower) = &mut self.role {
            follower.snapshot = Some(SnapshotFetch { id, position: 0 });
        }
        true
    }

    /// Returns false if the response is of no use.
    pub(crate) fn snapshot_part_fetched(&mut self, error: ErrorCode, part: SnapshotPart) -> bool {
        let Role::Follower(follower) = &mut self.role else { return true };
        let Some(mut fetch) = follower.snapshot.take() else { return true };

        if error == ErrorCode::SnapshotNotFound {
            // The leader has a newer snapshot. The next fetch returns its id.
            self.hear_from_leader();
            return true;
        }

        let is_next = part.snapshot == fetch.id && part.position == fetch.position;
        let fits = (1..=part.size.saturating_sub(part.position)).contains(&part.len);
        if error.is_error() || !is_next || !fits {
            return false;
        }

        fetch.position = fetch.position.saturating_add(part.len);
        let is_complete = fetch.position >= part.size;
        follower.snapshot = if is_complete { None } else { Some(fetch) };

        self.effect(Effect::WriteSnapshot(fetch.id));
        if is_complete {
            self.is_installing = true;
            self.effect(Effect::InstallSnapshot(fetch.id));
        }

        self.hear_from_leader();
        true
    }

    /// The log now starts and ends at the snapshot.
    pub(crate) fn snapshot_installed(&mut self, id: OffsetAndEpoch, voters: Option<VoterSet>) {
        assert!(self.is_installing, "the snapshot {id:?} was not requested");

        self.is_installing = false;
        self.log.restart(id);
        self.voters.restart(id.offset - 1, voters);

        self.hear_from_leader();
        if id.offset > self.high_watermark {
            self.raise_high_watermark(id.offset);
        }
    }

    pub(crate) fn snapshot_created(&mut self, id: OffsetAndEpoch) {
        assert!(id.offset <= self.high_watermark, "the snapshot {id:?} contains uncommitted records");
        self.log.add_snapshot(id);
    }

    pub(crate) fn log_start_raised(&mut self, id: OffsetAndEpoch) {
        self.log.raise_start(id);
        self.voters.raise_start(id.offset);
    }

    /// The id of a snapshot with all records below an offset, and the voters that it must contain.
    pub fn snapshot_at(&self, end_offset: i64) -> (OffsetAndEpoch, Option<&VoterSet>) {
        let id = OffsetAndEpoch { epoch: self.log.epoch_before(end_offset), offset: end_offset };
        (id, self.voters.before(end_offset))
    }
}

//! A node that fetches the log from the leader. Observers do this too.

use std::collections::BTreeSet;

use crate::fault::Fault;
use crate::machine::{Machine, Role};
use crate::messages::{Batch, FetchRequest, FetchResult, FetchSnapshotRequest, FetchedContent, Request};
use crate::snapshots::SnapshotFetch;
use crate::{Destination, Effect, OffsetAndEpoch, Violation};

/// After this number of failed requests in a row, the leader's process has probably ended: it closed a connection and
/// refused the next one.
pub(crate) const FAILURES_MAX: u8 = 2;
/// The time in which the other voters notice the end of the leader too. Until then, they reject pre-votes.
const SUSPICION_MS: u64 = 50;
/// The voters start their elections one after the other, at this interval, so that they do not split the votes.
const SUCCESSION_MS: u64 = 100;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Follower {
    /// When this node assumes that the leader is dead.
    pub(crate) fetch_ms: u64,
    /// Whether the leader has answered a fetch in this epoch.
    pub(crate) has_fetched: bool,
    /// The number of requests to the leader that have failed since its last response.
    pub(crate) failures: u8,
    /// Whether the leader has announced the end of its epoch.
    pub(crate) has_leader_resigned: bool,
    /// The leader's high watermark. This node may not have all records below it.
    leader_high_watermark: i64,
    /// The snapshot that replaces the log, if the leader no longer has the next record.
    pub(crate) snapshot: Option<SnapshotFetch>,
    /// When this node checks its entry in the voter set again.
    pub(crate) update_voter_ms: u64,
    /// Whether the leader knows the listeners and versions of this node.
    pub(crate) has_updated_leader: bool,
    /// The nodes that have named the leader since this recovering voter reached the end of the leader's log.
    pub(crate) confirmed_by: Option<BTreeSet<i32>>,
}

impl Follower {
    pub(crate) fn next_deadline_ms(&self, uptime_ms: u64) -> u64 {
        // An update that is due waits for a response, but the fetch timeout does not.
        if self.update_voter_ms > uptime_ms { self.fetch_ms.min(self.update_voter_ms) } else { self.fetch_ms }
    }

    pub(crate) fn has_working_leader(&self) -> bool {
        self.has_fetched && !self.has_leader_resigned && self.failures < FAILURES_MAX
    }
}

impl Machine {
    pub(crate) fn become_follower(&mut self, epoch: i32, leader_id: i32) {
        if epoch > self.election.epoch {
            self.election.enter(epoch);
        }
        self.election.follow(leader_id);

        let fetch_ms = self.uptime_ms + self.settings.fetch_timeout_ms;
        self.enter(Role::Follower(Follower {
            fetch_ms,
            has_fetched: false,
            failures: 0,
            has_leader_resigned: false,
            leader_high_watermark: 0,
            snapshot: None,
            update_voter_ms: fetch_ms,
            has_updated_leader: false,
            confirmed_by: None,
        }));
    }

    pub(crate) fn advance_follower(&mut self) {
        let Role::Follower(follower) = &self.role else { return };

        if self.uptime_ms >= follower.fetch_ms {
            if self.is_electable() {
                self.become_prospective();
            } else {
                self.become_unattached(self.election.epoch);
            }
        } else if let Some(confirmed_by) = follower.confirmed_by.clone() {
            self.request_confirmations(&confirmed_by);
        } else if self.uptime_ms >= follower.update_voter_ms && self.update_own_voter() {
            // The next fetch follows the response.
        } else if self.log.is_flushed() || self.has(Fault::FetchesBeforeFlushing) {
            // A fetch confirms all records before its offset. Before the flush, the leader could commit records
            // that a crash removes from this node.
            self.fetch_from_leader();
        }
    }

    /// Fetches from the leader. If it did not respond, another node may know a newer leader.
    fn fetch_from_leader(&mut self) {
        let Some(leader) = self.election.leader_id.map(Destination::Node) else { return };

        if self.connections.take_failure(leader, self.uptime_ms) && self.settings.bootstrap_servers > 0 {
            self.fetch_from_any_server();
        } else if !self.connections.is_any_waiting(self.uptime_ms) && self.connections.is_ready(leader, self.uptime_ms)
        {
            match &self.role {
                Role::Follower(Follower { snapshot: Some(snapshot), .. }) => {
                    let request = self.snapshot_request(*snapshot);
                    self.send(leader, Request::FetchSnapshot(request));
                }
                _ => self.send_fetch(leader),
            }
        }
    }

    fn snapshot_request(&self, snapshot: SnapshotFetch) -> FetchSnapshotRequest {
        let SnapshotFetch { id, position } = snapshot;
        FetchSnapshotRequest { epoch: self.election.epoch, replica: self.fetcher(), snapshot: id, position }
    }

    /// Fetches the next records. The request also promises that all previous ones are on disk.
    pub(crate) fn send_fetch(&mut self, to: Destination) {
        self.send(
            to,
            Request::Fetch(FetchRequest {
                epoch: self.election.epoch,
                replica: self.fetcher(),
                end: self.log.last(),
                high_watermark: self.high_watermark,
                max_wait_ms: if self.seeks_log_end() { 0 } else { self.settings.fetch_max_wait_ms },
            }),
        );
    }

    /// Returns false if the response is of no use.
    pub(crate) fn fetched(&mut self, fetched: FetchResult) -> bool {
        let Role::Follower(follower) = &mut self.role else { return true };

        // This response can change the log, so an unfinished snapshot may no longer be ahead of it.
        follower.snapshot = None;

        let is_at_end = matches!(&fetched.content, FetchedContent::Batches(batches) if batches.is_empty());
        let has_advanced = match fetched.content {
            FetchedContent::Batches(batches) => {
                // Only now the log is known to be a prefix of the leader's.
                follower.leader_high_watermark = fetched.high_watermark.unwrap_or(0);
                self.append_fetched(&batches)
            }
            FetchedContent::Diverging(end) => self.truncate_to_end_of(end),
            FetchedContent::Snapshot(id) => self.begin_snapshot(id),
        };

        if has_advanced {
            self.hear_from_leader();
        }
        if is_at_end {
            self.log_end_reached();
        }
        has_advanced
    }

    /// Restarts the fetch timeout, unless the leader's resignation arrived before its response.
    pub(crate) fn hear_from_leader(&mut self) {
        if let Role::Follower(follower) = &mut self.role
            && !follower.has_leader_resigned
        {
            follower.fetch_ms = self.uptime_ms + self.settings.fetch_timeout_ms;
            follower.has_fetched = true;
            follower.failures = 0;
            self.blocks_election = false;
        }
    }

    /// Shortens the fetch timeout if a working leader seems dead. An error is harmless, because the other followers
    /// then reject the pre-vote.
    pub(crate) fn request_to_leader_failed(&mut self) {
        let turn_ms = self.turn_after_ms(self.election.leader_id);
        let Role::Follower(follower) = &mut self.role else { return };
        let Some(turn_ms) = turn_ms else { return };

        follower.failures = follower.failures.saturating_add(1);
        if follower.has_fetched && follower.failures == FAILURES_MAX {
            follower.fetch_ms = follower.fetch_ms.min(turn_ms);
        }
    }

    /// When this node starts an election without a leader. `None` for an observer.
    pub(crate) fn turn_after_ms(&self, leader_id: Option<i32>) -> Option<u64> {
        let ids = self.voters.latest().iter().map(|voter| voter.key.id);
        let place = ids.filter(|id| Some(*id) != leader_id).position(|id| id == self.key().id)?;
        Some(self.uptime_ms + SUSPICION_MS + SUCCESSION_MS * place as u64)
    }

    /// Appends the batches that continue the log. Returns false if the first one does not.
    fn append_fetched(&mut self, batches: &[Batch]) -> bool {
        let end = self.log.end();
        for batch in batches {
            let removes_all_voters = batch.voters.as_ref().is_some_and(|voters| voters.is_empty());
            if !self.log.is_continued_by(batch) || batch.epoch > self.election.epoch || removes_all_voters {
                break;
            }

            self.log.append(batch.end_offset, batch.epoch);
            if let Some(voters) = &batch.voters {
                self.voters.add(batch.end_offset - 1, voters.clone());
            }
        }

        let has_appended = self.log.end() > end;
        if has_appended {
            self.effect(Effect::AppendFetched(self.log.end()));
        }
        self.follow_high_watermark();
        has_appended || batches.is_empty()
    }

    /// Raises the high watermark to the leader's, as far as the records are on disk.
    pub(crate) fn follow_high_watermark(&mut self) {
        let Role::Follower(follower) = &self.role else { return };
        let high_watermark = follower.leader_high_watermark.min(self.log.flushed());
        let is_current = high_watermark > 0 && high_watermark == follower.leader_high_watermark;

        if high_watermark > self.high_watermark {
            self.raise_high_watermark(high_watermark);
        }
        if is_current {
            self.finish_joining();
        }
    }

    /// Removes the records that the leader does not have.
    fn truncate_to_end_of(&mut self, diverging: OffsetAndEpoch) -> bool {
        let offset = self.log.truncation_offset(diverging);
        if self.report_lost_records(offset) || offset >= self.log.end() {
            return false;
        }

        self.log.truncate(offset);
        if !self.has(Fault::KeepsTruncatedVoters) {
            self.voters.truncate(offset);
        }
        self.effect(Effect::Truncate(offset));
        true
    }

    /// Reports a violation and returns true if a log that ends at an offset lacks committed records.
    /// A leader that asks for such a log has lost data. This node must not lose it too.
    pub(crate) fn report_lost_records(&mut self, offset: i64) -> bool {
        let high_watermark = self.high_watermark.max(self.stored_high_watermark);
        if offset >= high_watermark {
            return false;
        }

        self.effect(Effect::Report(Violation::CommittedRecordsLost { offset, high_watermark }));
        true
    }
}

//! The active controller: a leader that has applied its whole log, and appends changes.

use kraft::messages::{Request, UpdateVoterRequest};
use kraft::{Content, Input};
use protocol::records::control_batch;

use super::{Driver, OWN_REQUEST};
use crate::QuorumError;
use crate::changes::{NextBatch, NextContent};
use crate::voters::control_records;

impl Driver {
    pub(super) fn is_everything_applied(&self) -> bool {
        self.applied.end_offset == self.machine.log_end().offset
    }

    /// Accepts changes when the first batch of the epoch is committed.
    /// Only then does the metadata contain all changes of previous leaders.
    pub(super) fn activate_if_ready(&mut self) -> Result<(), QuorumError> {
        if self.active_epoch.is_some() || !self.machine.is_leader() || !self.is_everything_applied() {
            return Ok(());
        }

        let now_ms = self.shared.host.clock.now_ms();
        let disk_full = self.shared.disk_full();
        let mut pending = self.shared.pending.lock();
        if pending.is_closed() {
            return Ok(());
        }

        pending.activate(self.applied.loader.clone(), self.applied.end_offset, self.machine.kraft_version() > 0);
        // With other voters, a failed write makes this node resign instead.
        let disk_full = if self.is_only_voter() { disk_full } else { None };
        let end_offset = pending.decide_first(now_ms, disk_full, &self.bootstrap)?;

        self.publisher.start_offset = Some(end_offset);
        self.active_epoch = Some(self.machine.election().epoch);
        Ok(())
    }

    /// Fails the pending changes before this node commits anything else.
    /// The next leader may put other records at their offsets.
    pub(super) fn deactivate_if_deposed(&mut self) {
        let Some(active_epoch) = self.active_epoch else { return };
        if self.machine.is_leader() && self.machine.election().epoch == active_epoch {
            return;
        }

        self.active_epoch = None;
        self.shared.pending.lock().deactivate();
        self.publisher.start_offset = None;
        self.publish_leadership();
    }

    /// Appends the next batch when the previous batch is committed, so that changes share batches.
    /// Returns whether there was a batch.
    pub(super) fn append_next_changes(&mut self) -> bool {
        if !self.is_everything_applied() {
            return false;
        }
        let Some(next) = self.shared.pending.lock().take() else { return false };

        self.append(next);
        self.deactivate_if_deposed();
        true
    }

    /// Passes an input for which the machine may append voters.
    /// The decided changes go first, because they already know their offsets.
    pub(super) fn input_between_changes(&mut self, input: Input) {
        let shared = self.shared.clone();
        // The lock stays held until `continue_at`. Otherwise a new change could take the offsets of the voters.
        let mut pending = shared.pending.lock();
        while let Some(next) = pending.take() {
            self.append(next);
        }

        self.machine.handle(self.uptime_ms(), input);
        pending.continue_at(self.machine.log_end().offset);
        drop(pending);

        self.deactivate_if_deposed();
    }

    /// Lets the machine append decided changes. If it refuses, this node resigns, because all later changes depend on
    /// them.
    fn append(&mut self, NextBatch { base_offset, content }: NextBatch) {
        let uptime_ms = self.uptime_ms();
        let appended = match content {
            NextContent::Records(batch, records) => {
                let appended = self.machine.append(uptime_ms, records);
                if appended.is_some() {
                    self.batches.push_back(batch);
                }
                appended.map(|appended| appended.offset)
            }
            NextContent::Voters(voter) => {
                // The leader learns its own listeners in the same way as those of the other voters.
                let request = Request::UpdateVoter(UpdateVoterRequest { epoch: self.machine.election().epoch, voter });
                self.machine.handle(uptime_ms, Input::Received(OWN_REQUEST, request));
                self.machine.log_voters(uptime_ms).ok()
            }
        };

        match appended {
            Some(offset) => assert_eq!(offset, base_offset, "changes were decided for other offsets"),
            None => self.machine.handle(uptime_ms, Input::Resign),
        }
    }

    pub(super) fn write_own(&mut self, base_offset: i64, epoch: i32, content: &Content) -> Result<(), QuorumError> {
        let batch = if let Content::Records(count) = content {
            self.shared.meter.lock().note_append(base_offset, u64::from(*count), self.shared.host.clock.monotonic());
            self.batches.pop_front().expect("the machine appends each batch once")
        } else {
            let records = control_records(self.shared.settings.node_id, content);
            control_batch(0, 0, self.shared.host.clock.now_ms(), &records)?
        };
        self.writer.append(batch, base_offset, epoch)
    }
}

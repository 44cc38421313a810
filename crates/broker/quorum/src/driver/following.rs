//! Followers and observers: they change their log as the responses of the leader require.

use bytes::Bytes;
use kraft::messages::{FetchResult, Response, ResponseBody};
use kraft::{Input, OffsetAndEpoch, RequestId};

use super::Driver;
use crate::log_writer::{self, size_below};
use crate::wire::Reply;
use crate::{QuorumError, snapshots};

impl Driver {
    pub(super) fn answered(&mut self, id: RequestId, reply: Option<Reply>) {
        let response = reply.as_ref().map(|reply| reply.response.clone());
        match response {
            // This response completes the addition of a voter.
            Some(Response { body: ResponseBody::ApiVersions(_), .. }) => {
                self.input_between_changes(Input::Answered(id, response))
            }
            _ => self.input(Input::Answered(id, response)),
        }

        if let Some(reply) = &reply {
            self.addresses.learn(&self.machine, reply.announcement());
            self.note_high_watermark(id, &reply.response);
        }
        self.last_reply = reply;
    }

    /// The node has caught up at the first high watermark that a leader reports. It might never reach the newest.
    fn note_high_watermark(&mut self, id: RequestId, response: &Response) {
        if let ResponseBody::Fetch(FetchResult { high_watermark: Some(offset), .. }) = response.body
            && !response.error.is_error()
            && response.epoch == self.machine.election().epoch
        {
            self.publisher.start_offset.get_or_insert(offset);
            // The response may have waited during a pause, so the time of the request counts.
            if let Some((_, sent_ms)) = self.last_fetch.filter(|(fetch_id, _)| *fetch_id == id) {
                self.renew_lease(offset, sent_ms);
            }
        }
    }

    fn take_reply(&mut self) -> Reply {
        self.last_reply.take().expect("the machine uses the data of a response once, before the next response")
    }

    pub(super) fn write_fetched(&mut self, end_offset: i64) -> Result<(), QuorumError> {
        self.fetched_snapshot = Vec::new();
        let Reply { data, response, .. } = self.take_reply();

        let records = u64::try_from(end_offset.saturating_sub(self.shared.log.log_end_offset())).unwrap_or(0);
        self.shared.meter.lock().note_fetch(records, self.shared.host.clock.monotonic());

        let batches = data.slice(..size_below(&data, end_offset));
        self.writer.append_fetched(batches, response.epoch)
    }

    pub(super) async fn truncate(&mut self, offset: i64) -> Result<(), QuorumError> {
        assert!(self.writer.is_idle(), "a follower fetches only when its log is on disk");

        let epoch = self.machine.election().epoch;
        self.shared.write_when_possible(move |shared| log_writer::truncate(&shared.log, offset, epoch)).await?;
        tracing::info!(offset, "truncated uncommitted records of the metadata log");
        Ok(())
    }

    pub(super) fn collect_snapshot_part(&mut self) {
        let Reply { data, response, .. } = self.take_reply();
        if matches!(response.body, ResponseBody::FetchSnapshot(part) if part.position == 0) {
            self.fetched_snapshot.clear();
        }
        self.fetched_snapshot.extend_from_slice(&data);
    }

    pub(super) async fn install_snapshot(&mut self, id: OffsetAndEpoch) -> Result<(), QuorumError> {
        assert!(self.writer.is_idle(), "a follower fetches only when its log is on disk");

        let content = Bytes::from(std::mem::take(&mut self.fetched_snapshot));
        let epoch = self.machine.election().epoch;
        let installed = self.shared.write_when_possible(move |shared| snapshots::install(shared, id, &content, epoch));
        let (applied, voters) = installed.await?;

        self.applied = applied;
        self.snapshot_rules.taken();
        self.input(Input::SnapshotInstalled(id, voters));
        let image = self.store_image();
        self.publisher.replace(&image);
        Ok(())
    }
}

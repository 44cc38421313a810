//! One round from its first decision on: it appends its expiries and its puts, and waits for their commit.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::BytesMut;
use lookup::Obstacle;
use lookup::put::{Author, Changes, batch_of, decide, explain, remember};
use protocol::compression::Compression;
use protocol::messages::{ForwardedPut, PutRefusal, PutValuesResponse};
use protocol::records::BatchBuilder;
use protocol::{ErrorCode, Uuid};
use storage::{AppendError, AppendInfo, Origin, PendingAppend};
use tokio::time::{Instant, timeout_at};

use super::reads::{IdState, Readings};
use super::{Attempt, not_written};
use crate::lookups::Lookups;
use crate::lookups::request::PATIENCE;
use crate::node::hold::HoldPass;
use crate::partitions::Partition;

pub(super) struct Round<'a> {
    pub(super) lookups: &'a Lookups,
    pub(super) pass: HoldPass,
    pub(super) partition: Arc<Partition>,
    /// Whether the records get the four headers. Below that level, a later leader might omit them.
    pub(super) has_ledger: bool,
    /// The state at `end_offset`.
    pub(super) readings: Readings,
    pub(super) end_offset: i64,
    pub(super) appends: Vec<PendingAppend>,
}

impl Round<'_> {
    /// Appends the due expiries. Fails if the log refuses one, as on a full disk.
    pub(super) fn run_expiries(&mut self) -> Result<(), AppendError> {
        let mut written_keys = BTreeSet::new();
        for expiry in std::mem::take(&mut self.readings.expiries) {
            // An earlier expiry has added to this key, so its record is no longer the newest one.
            if written_keys.contains(&expiry.key) {
                continue;
            }
            let Ok(changes) = decide(&expiry.writes, &self.readings.values) else {
                self.readings.stuck_expiries.push(expiry.offset);
                continue;
            };

            let Readings { values, time, .. } = &self.readings;
            self.append(batch_of(&expiry.writes, values, &changes, Some(&expiry.author), *time))?;
            self.readings.values.extend(changes.records);
            written_keys.extend(expiry.writes.into_iter().map(|write| write.key));
        }
        Ok(())
    }

    /// Returns the outcomes of the first puts. They count only after the [commit](Round::commit).
    pub(super) fn execute_first<'p>(&mut self, puts: impl Iterator<Item = &'p ForwardedPut>) -> Vec<Attempt> {
        let mut attempts = Vec::new();
        for put in puts {
            let Some(mut attempt) = self.execute(put) else { break };
            if let Ok(response) = &mut attempt {
                let read_bytes = put.writes.iter().filter_map(|write| self.readings.read_bytes.get(&write.key));
                response.read_bytes += read_bytes.sum::<i64>();
            }
            attempts.push(attempt);
        }
        attempts
    }

    /// Returns `None` if the put needs the next round.
    fn execute(&mut self, put: &ForwardedPut) -> Option<Attempt> {
        if let Some(id) = &put.id {
            // The round forgets an id that it decides, so a repetition waits for the committed record.
            match self.readings.ids.get(id)? {
                IdState::New => {}
                IdState::Decided(first, read_bytes) => {
                    let response = first.repeat(&put.writes).map_or_else(other_writes, with_error);
                    return Some(Ok(PutValuesResponse { read_bytes: *read_bytes, ..response }));
                }
                IdState::Unreadable(why) => {
                    return Some(Err(format!("the record of its id is unreadable: {why}").into()));
                }
            }
        }
        if !put.writes.iter().all(|write| self.readings.values.contains_key(&write.key)) {
            return None;
        }

        let outcome = match decide(&put.writes, &self.readings.values) {
            Ok(changes) => self.accept(put, changes),
            Err(refusal) => self.refuse(put, refusal),
        };
        match outcome {
            Ok(response) => Some(Ok(response)),
            // A transaction writes its marker also after Produce has refused its records.
            Err(AppendError::OtherEnd) => None,
            Err(error) if [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge].contains(&error.code()) => {
                Some(Ok(not_written(ErrorCode::MessageTooLarge, &error.to_string())))
            }
            Err(error) => Some(Err(Obstacle::from(error.to_string()))),
        }
    }

    fn accept(&mut self, put: &ForwardedPut, changes: Changes) -> Result<PutValuesResponse, AppendError> {
        let Readings { values, time, .. } = &self.readings;
        let author = self.has_ledger.then(|| self.author_of(put));
        let batch = batch_of(&put.writes, values, &changes, author.as_ref(), *time);

        // A put that has fitted without the headers must still fit.
        let size_max = self.partition.log.config().batch_bytes_max as usize;
        if batch.size_in_bytes() > size_max {
            let size = batch_of(&put.writes, values, &changes, None, *time).size_in_bytes();
            if size > size_max {
                return Err(AppendError::MessageTooLarge { size, size_max });
            }
        }

        let offset = self.append_put(batch, put, None)?;
        // Later puts see only what the log has taken.
        self.readings.values.extend(changes.records);
        Ok(PutValuesResponse { offset, sums: changes.sums, ..Default::default() })
    }

    fn refuse(&mut self, put: &ForwardedPut, refusal: PutRefusal) -> Result<PutValuesResponse, AppendError> {
        if put.id.is_some() {
            self.append_put(BatchBuilder::new(0, Compression::None), put, Some(&refusal))?;
        }
        Ok(with_error(PutValuesResponse { refusal: Some(refusal), ..Default::default() }))
    }

    fn author_of(&self, put: &ForwardedPut) -> Author {
        let id = put.id.clone().unwrap_or_else(|| {
            let mut bytes = [0; 16];
            self.lookups.node.host.random.fill(&mut bytes);
            Uuid::from_random(bytes).to_string()
        });
        Author { id: id.into(), user: put.user.clone().into(), reason: put.reason.clone().map(Into::into) }
    }

    /// The id shares the batch of its records, so the log has both or neither.
    fn append_put(
        &mut self,
        mut batch: BatchBuilder,
        put: &ForwardedPut,
        refusal: Option<&PutRefusal>,
    ) -> Result<i64, AppendError> {
        let Some(id) = &put.id else { return self.append(batch) };
        remember(&mut batch, self.readings.time.timestamp, id, &put.writes, refusal);
        let offset = self.append(batch)?;
        self.readings.ids.remove(id);
        Ok(offset)
    }

    /// Returns the offset of the first record.
    fn append(&mut self, batch: BatchBuilder) -> Result<i64, AppendError> {
        let now_ms = self.readings.time.now_ms;
        let info = AppendInfo { leader_epoch: self.partition.leader_epoch, now_ms, origin: Origin::Put };
        let appended = self.partition.append_at(self.pass, self.end_offset, BytesMut::from(batch.build()), info)?;

        self.end_offset = appended.last_offset + 1;
        self.appends.push(appended.pending);
        self.partition.meter.produced();
        Ok(appended.base_offset)
    }

    /// Waits as a producer with acks=all does. The time counts from the appends, so stalled rounds fail together.
    pub(super) async fn commit(self, appended_at: Instant) -> Result<(), ErrorCode> {
        if self.appends.is_empty() {
            return Ok(());
        }

        // The leader's own flush comes first. With a single replica, `committed` waits for nothing.
        let deadline = appended_at + PATIENCE;
        let flush = timeout_at(deadline, self.partition.acknowledgements.wait(self.appends)).await;
        if flush.or(Err(ErrorCode::RequestTimedOut))? != Ok(true) {
            return Err(ErrorCode::KafkaStorageError);
        }
        self.lookups.partitions.served.committed(&self.partition, self.end_offset, deadline).await
    }
}

/// Adds the error of a refusal, if the response has one.
fn with_error(response: PutValuesResponse) -> PutValuesResponse {
    let Some(refusal) = &response.refusal else { return response };
    let error = not_written(ErrorCode::PolicyViolation, &explain(refusal));
    PutValuesResponse { error_code: error.error_code, error_message: error.error_message, ..response }
}

fn other_writes() -> PutValuesResponse {
    not_written(ErrorCode::DuplicateResource, "the topic has decided a put with this id and other writes. Use a new id")
}

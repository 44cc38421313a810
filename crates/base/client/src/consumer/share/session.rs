//! The share session with one leader (pure; KIP-932).
//! Each request has the next epoch, so only one request can be outstanding.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use protocol::messages::share_fetch_request::{self, FetchPartition, FetchTopic, ForgottenTopic};
use protocol::messages::share_fetch_response::PartitionData;
use protocol::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse};
use protocol::{ApiError, ErrorCode, PartitionId, Uuid};

use super::acknowledgements::{AcknowledgedRange, Acknowledgements};
use crate::error::{ClientError, check};

/// The epoch that opens a session.
const OPENS: i32 = 0;
/// The epoch that closes a session. The leader then releases the records that the member has not acknowledged.
const CLOSES: i32 = -1;

/// A request of a session.
#[derive(Debug, PartialEq)]
pub(super) enum SessionRequest {
    Fetch(ShareFetchRequest),
    Acknowledge(ShareAcknowledgeRequest),
}

/// The response to a request of a session.
#[derive(Debug)]
pub(super) enum SessionResponse {
    Fetch(ShareFetchResponse),
    Acknowledge(ShareAcknowledgeResponse),
}

/// The results by partition.
pub(super) type Partitions = BTreeMap<PartitionId, PartitionData>;

impl SessionResponse {
    /// Returns the results of both APIs in the form of ShareFetch.
    fn into_partitions(self) -> Result<Partitions, ClientError> {
        let mut partitions = Partitions::new();
        match self {
            SessionResponse::Fetch(response) => {
                check(response.error_code, response.error_message.as_deref())?;
                for topic in response.responses {
                    for data in topic.partitions {
                        partitions.insert(PartitionId::new(topic.topic_id, data.partition_index), data);
                    }
                }
            }
            SessionResponse::Acknowledge(response) => {
                check(response.error_code, response.error_message.as_deref())?;
                for topic in response.responses {
                    for partition in topic.partitions {
                        let data =
                            partitions.entry(PartitionId::new(topic.topic_id, partition.partition_index)).or_default();
                        data.acknowledge_error_code = partition.error_code;
                        data.acknowledge_error_message = partition.error_message;
                    }
                }
            }
        }
        Ok(partitions)
    }
}

/// Acknowledgements with their result.
#[derive(Debug)]
pub(super) struct Completion {
    pub(super) partition: PartitionId,
    pub(super) acknowledgements: Acknowledgements,
    pub(super) result: Result<(), ClientError>,
}

/// The client's side of a share session.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// The epoch of the next request.
    epoch: i32,
    /// The partitions that the leader has in the session.
    partitions: BTreeSet<PartitionId>,
    unsent: BTreeMap<PartitionId, Acknowledgements>,
    /// The acknowledgements in the outstanding request.
    sent: BTreeMap<PartitionId, Acknowledgements>,
    outstanding: Option<Outstanding>,
    completions: Vec<Completion>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outstanding {
    Fetch,
    Acknowledge,
    Close,
}

impl Session {
    /// Returns the acknowledgements of a partition for the next request.
    pub(super) fn unsent(&mut self, partition: PartitionId) -> &mut Acknowledgements {
        self.unsent.entry(partition).or_default()
    }

    /// Whether a request is outstanding.
    pub(super) fn is_busy(&self) -> bool {
        self.outstanding.is_some()
    }

    /// Whether a ShareFetch request is outstanding.
    pub(super) fn is_fetching(&self) -> bool {
        self.outstanding == Some(Outstanding::Fetch)
    }

    /// Whether any acknowledgement has no result yet.
    pub(super) fn is_acknowledging(&self) -> bool {
        !self.unsent.is_empty() || !self.sent.is_empty()
    }

    /// Whether any renewal has no result yet.
    pub(super) fn is_renewing(&self) -> bool {
        has_renewals(&self.unsent) || has_renewals(&self.sent)
    }

    /// Returns the next request, if there is work and no request is outstanding. It fetches the `wanted` partitions
    /// with the limits of `template`, and carries the acknowledgements.
    ///
    /// Two kinds of acknowledgements need a ShareAcknowledge request first. A fetch with renewals must not acquire
    /// records, and a fetch would add an unwanted partition to the session.
    pub(super) fn next(
        &mut self,
        wanted: &BTreeSet<PartitionId>,
        template: &ShareFetchRequest,
    ) -> Option<SessionRequest> {
        if !self.prepare() {
            return None;
        }
        if has_renewals(&self.unsent) || self.unsent.keys().any(|partition| !wanted.contains(partition)) {
            return Some(self.acknowledge(Outstanding::Acknowledge, self.epoch, template));
        }
        if wanted.is_empty() {
            return None;
        }
        Some(self.fetch(wanted, template))
    }

    /// Returns the last request with the remaining acknowledgements, if the session is open and no request is
    /// outstanding.
    pub(super) fn close(&mut self, template: &ShareFetchRequest) -> Option<SessionRequest> {
        if !self.prepare() || self.epoch == OPENS {
            return None;
        }
        Some(self.acknowledge(Outstanding::Close, CLOSES, template))
    }

    /// Fails the acknowledgements for a lost session. Returns whether a request can follow.
    fn prepare(&mut self) -> bool {
        if self.is_busy() {
            return false;
        }

        if self.epoch == OPENS {
            let unsent = std::mem::take(&mut self.unsent);
            self.complete(unsent, |_| Err(ClientError::refused(ErrorCode::ShareSessionNotFound)));
        }
        true
    }

    fn fetch(&mut self, wanted: &BTreeSet<PartitionId>, template: &ShareFetchRequest) -> SessionRequest {
        self.sent = std::mem::take(&mut self.unsent);
        self.outstanding = Some(Outstanding::Fetch);

        // The request lists only the partitions that are new to the session, or have acknowledgements.
        let listed = wanted.iter().filter(|it| !self.partitions.contains(it) || self.sent.contains_key(it));
        let listed = listed.map(|id| (id.topic_id, fetch_partition(id.partition, self.sent.get(id))));
        let topics = by_topic(listed).map(|(topic_id, partitions)| FetchTopic { topic_id, partitions }).collect();

        let forgotten = by_topic(self.partitions.difference(wanted).map(|id| (id.topic_id, id.partition)));
        let forgotten_topics_data =
            forgotten.map(|(topic_id, partitions)| ForgottenTopic { topic_id, partitions }).collect();

        self.partitions.clone_from(wanted);
        let share_session_epoch = self.epoch;
        SessionRequest::Fetch(ShareFetchRequest {
            share_session_epoch,
            topics,
            forgotten_topics_data,
            ..template.clone()
        })
    }

    fn acknowledge(&mut self, kind: Outstanding, epoch: i32, template: &ShareFetchRequest) -> SessionRequest {
        self.sent = std::mem::take(&mut self.unsent);
        self.outstanding = Some(kind);

        let listed = self.sent.iter().map(|(id, sent)| (id.topic_id, acknowledge_partition(id.partition, sent)));
        SessionRequest::Acknowledge(ShareAcknowledgeRequest {
            group_id: template.group_id.clone(),
            member_id: template.member_id.clone(),
            share_session_epoch: epoch,
            is_renew_ack: has_renewals(&self.sent),
            topics: by_topic(listed).map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions }).collect(),
        })
    }

    /// Handles the result of the outstanding request, and returns the results of its partitions.
    ///
    /// # Errors
    /// The whole request failed. The leader's epoch is then unknown, so the next fetch opens a new session.
    pub(super) fn on_response(
        &mut self,
        response: Result<SessionResponse, ClientError>,
    ) -> Result<Partitions, ClientError> {
        let sent = std::mem::take(&mut self.sent);
        let kind = self.outstanding.take();
        let partitions = response.and_then(SessionResponse::into_partitions);
        self.complete(sent, |partition| acknowledge_result(&partitions, partition));

        if partitions.is_err() || kind == Some(Outstanding::Close) {
            self.restart();
        } else {
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        }
        partitions
    }

    /// Forgets the session. A leader removes a session when its connection closes.
    pub(super) fn restart(&mut self) {
        self.epoch = OPENS;
        self.partitions.clear();
    }

    fn complete(
        &mut self,
        all: BTreeMap<PartitionId, Acknowledgements>,
        result: impl Fn(&PartitionId) -> Result<(), ClientError>,
    ) {
        for (partition, acknowledgements) in all {
            self.completions.push(Completion { partition, acknowledgements, result: result(&partition) });
        }
    }

    /// Returns the acknowledgements that got a result since the last call.
    pub(super) fn take_completions(&mut self) -> Vec<Completion> {
        std::mem::take(&mut self.completions)
    }
}

fn acknowledge_result(
    partitions: &Result<Partitions, ClientError>,
    partition: &PartitionId,
) -> Result<(), ClientError> {
    let failed = |code, message| Err(ClientError::Refused(ApiError::new(code, message)));
    match partitions.as_ref().map(|partitions| partitions.get(partition)) {
        Ok(Some(data)) => check(data.acknowledge_error_code, data.acknowledge_error_message.as_deref()),
        Ok(None) => failed(ErrorCode::InvalidRecordState, "the response has no result for this partition".to_owned()),
        Err(error) => failed(error.code().unwrap_or(ErrorCode::NetworkException), error.to_string()),
    }
}

fn has_renewals(all: &BTreeMap<PartitionId, Acknowledgements>) -> bool {
    all.values().any(|acknowledgements| !acknowledgements.renewing.is_empty())
}

fn by_topic<T>(entries: impl Iterator<Item = (Uuid, T)>) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics = BTreeMap::<Uuid, Vec<T>>::new();
    for (topic_id, entry) in entries {
        topics.entry(topic_id).or_default().push(entry);
    }
    topics.into_iter()
}

fn fetch_partition(partition_index: i32, acknowledgements: Option<&Acknowledgements>) -> FetchPartition {
    let batch = |range: AcknowledgedRange| share_fetch_request::AcknowledgementBatch {
        first_offset: *range.offsets.start(),
        last_offset: *range.offsets.end(),
        acknowledge_types: range.types(),
    };
    let acknowledgement_batches = acknowledgements.into_iter().flat_map(Acknowledgements::ranges).map(batch).collect();
    FetchPartition { partition_index, acknowledgement_batches, ..FetchPartition::default() }
}

fn acknowledge_partition(partition_index: i32, acknowledgements: &Acknowledgements) -> AcknowledgePartition {
    let batch = |range: AcknowledgedRange| share_acknowledge_request::AcknowledgementBatch {
        first_offset: *range.offsets.start(),
        last_offset: *range.offsets.end(),
        acknowledge_types: range.types(),
    };
    let acknowledgement_batches = acknowledgements.ranges().into_iter().map(batch).collect();
    AcknowledgePartition { partition_index, acknowledgement_batches }
}

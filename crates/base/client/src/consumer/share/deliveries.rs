//! The records of a share consumer, from the response of a leader to the result of their acknowledgement (pure).

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use protocol::messages::share_fetch_response::PartitionData;
use protocol::{ErrorCode, PartitionId, TopicPartition, Uuid};

use super::AcknowledgeOutcome;
use super::acknowledgements::AcknowledgeType;
use super::acquired::Acquired;
use super::session::{Completion, Session, SessionResponse};
use crate::consumer::ConsumerRecord;
use crate::error::ClientError;

/// The leader that has locked records, and their partition.
#[derive(Clone, Copy, Debug)]
struct Origin {
    leader: i32,
    partition: PartitionId,
}

/// The sessions with all leaders, and the records that the caller has not read.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    /// The names of the topics that were assigned at any time.
    pub(super) names: HashMap<Uuid, Arc<str>>,
    /// The sessions by the node id of the leader.
    pub(super) sessions: BTreeMap<i32, Session>,
    acquired: VecDeque<(Origin, Acquired)>,
    renewed: Vec<ConsumerRecord>,
    /// The origin of the last returned records of each partition. Only that leader can accept their acknowledgements.
    origins: HashMap<TopicPartition, Origin>,
    outcomes: Vec<AcknowledgeOutcome>,
}

impl Deliveries {
    /// Whether the consumer needs more records. It does not fetch ahead, because locks expire while records wait.
    pub(super) fn needs_records(&self) -> bool {
        !self.has_records() && !self.sessions.values().any(Session::is_renewing)
    }

    /// Whether records wait for the caller.
    pub(super) fn has_records(&self) -> bool {
        !self.acquired.is_empty() || !self.renewed.is_empty()
    }

    /// Handles the result of a request to a leader.
    ///
    /// # Errors
    /// The request or a partition failed. The records of the other partitions remain available.
    pub(super) fn on_response(
        &mut self,
        leader: i32,
        response: Result<SessionResponse, ClientError>,
    ) -> Result<(), ClientError> {
        let partitions = self.sessions.entry(leader).or_default().on_response(response);
        self.collect_completions();
        let partitions = match partitions {
            Ok(partitions) => partitions,
            Err(error) => {
                self.restart(leader);
                return Err(error);
            }
        };

        let mut errors = Vec::new();
        for (partition, data) in partitions {
            if let Err(error) = self.on_partition(Origin { leader, partition }, data) {
                errors.push(error);
            }
        }
        // A retriable error must not hide a permanent one.
        errors.into_iter().min_by_key(is_temporary).map_or(Ok(()), Err)
    }

    fn on_partition(&mut self, origin: Origin, data: PartitionData) -> Result<(), ClientError> {
        let Some(topic) = self.names.get(&origin.partition.topic_id) else { return Ok(()) };
        if data.error_code != 0 {
            return Err(ClientError::refused_for(topic, data.error_code.into()));
        }

        let tp = TopicPartition::new(topic.clone(), origin.partition.partition);
        if let Some(acquired) = Acquired::new(tp, data.records, data.acquired_records) {
            // Unread records of the partition are from a former leader, and their locks are gone.
            self.acquired.retain(|(other, _)| other.partition != origin.partition);
            self.acquired.push_back((origin, acquired));
        }
        Ok(())
    }

    /// Forgets the session with a leader, and the unread records of that session.
    pub(super) fn restart(&mut self, leader: i32) {
        self.sessions.entry(leader).or_default().restart();
        self.acquired.retain(|(origin, _)| origin.leader != leader);
    }

    /// Returns the renewed records, or whole batches until there are `count_max` records.
    /// Acknowledges the gaps between them.
    ///
    /// # Errors
    /// A batch is corrupt, and no record precedes it.
    /// The records of its partition stay locked until they expire or the session closes.
    pub(super) fn take_records(&mut self, count_max: usize) -> Result<Vec<ConsumerRecord>, ClientError> {
        if !self.renewed.is_empty() {
            return Ok(std::mem::take(&mut self.renewed));
        }

        let mut found = Vec::new();
        while found.len() < count_max
            && let Some((origin, mut acquired)) = self.acquired.pop_front()
        {
            let gaps = match acquired.take_batch(&mut found) {
                Ok(gaps) => gaps,
                Err(error) if found.is_empty() => return Err(error),
                // Return the records first. The next delivery reports the error.
                Err(_) => break,
            };

            let session = self.sessions.entry(origin.leader).or_default();
            for gap in gaps {
                session.unsent(origin.partition).add_gap(gap);
            }
            self.origins.insert(TopicPartition::new(self.name(origin.partition), origin.partition.partition), origin);
            if !acquired.is_empty() {
                self.acquired.push_front((origin, acquired));
            }
        }
        Ok(found)
    }

    /// Queues the acknowledgement of a returned record.
    pub(super) fn acknowledge(&mut self, record: &ConsumerRecord, kind: AcknowledgeType) {
        if let Some(origin) = self.origins.get(&TopicPartition::new(record.topic.clone(), record.partition)) {
            self.sessions.entry(origin.leader).or_default().unsent(origin.partition).add(record, kind);
        }
    }

    /// Returns the results of acknowledgements since the last call.
    pub(super) fn take_outcomes(&mut self) -> Vec<AcknowledgeOutcome> {
        self.collect_completions();
        std::mem::take(&mut self.outcomes)
    }

    fn collect_completions(&mut self) {
        let completions: Vec<Completion> = self.sessions.values_mut().flat_map(Session::take_completions).collect();
        for Completion { partition, acknowledgements, result } in completions {
            let ranges = acknowledgements.ranges();
            if result.is_ok() {
                self.renewed.extend(acknowledgements.renewing.into_values());
            }
            self.outcomes.push(AcknowledgeOutcome {
                topic: self.name(partition),
                partition: partition.partition,
                ranges,
                result,
            });
        }
    }

    fn name(&self, partition: PartitionId) -> Arc<str> {
        self.names.get(&partition.topic_id).cloned().unwrap_or_default()
    }
}

/// Whether a later fetch may succeed. A leader reports some failures of the share coordinator as
/// `UNKNOWN_SERVER_ERROR`.
pub(super) fn is_temporary(error: &ClientError) -> bool {
    error.is_retriable() || matches!(error.code(), Some(ErrorCode::UnknownServerError | ErrorCode::FencedStateEpoch))
}

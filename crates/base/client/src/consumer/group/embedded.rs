//! The subscriptions and assignments that members of a classic group exchange in JoinGroup and SyncGroup. The
//! coordinator forwards them without reading them.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::messages::consumer_protocol_assignment::TopicPartition as AssignedPartitions;
use protocol::messages::consumer_protocol_subscription::TopicPartition as OwnedPartition;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use protocol::{DecodeError, EncodeError, Message, Reader, TopicPartition, Writer};

use crate::consumer::assignor::{Assignor, PreviousAssignment};

/// Version 3 includes the owned partitions and their generation.
const SUBSCRIPTION_VERSION: i16 = 3;
/// Later versions add no fields that we need.
const ASSIGNMENT_VERSION: i16 = 0;

/// The subscription of a member.
#[derive(Clone, Debug)]
pub(super) struct MemberSubscription<'a> {
    /// The subscribed topics.
    pub(super) topics: &'a [String],
    /// The partitions that it keeps during the rebalance.
    pub(super) owned: &'a [TopicPartition],
    /// Its last assignment.
    pub(super) previous: &'a PreviousAssignment,
}

impl MemberSubscription<'_> {
    /// Encodes the subscription for one assignor.
    pub(super) fn encode_for(&self, assignor: Assignor) -> Result<JoinGroupRequestProtocol, EncodeError> {
        let owned = by_topic(self.owned).into_iter();
        let subscription = ConsumerProtocolSubscription {
            topics: self.topics.to_vec(),
            user_data: self.data(assignor)?,
            owned_partitions: owned.map(|(topic, partitions)| OwnedPartition { topic, partitions }).collect(),
            generation_id: self.previous.generation,
            rack_id: None,
        };
        let metadata = versioned(&subscription, SUBSCRIPTION_VERSION)?;
        Ok(JoinGroupRequestProtocol { name: assignor.name().to_owned(), metadata })
    }

    /// Returns the `user_data` field, which only the assignor reads. Both sticky assignors used it for the generation
    /// before subscriptions had a field for it.
    fn data(&self, assignor: Assignor) -> Result<Option<Bytes>, EncodeError> {
        match assignor {
            Assignor::Range | Assignor::RoundRobin => Ok(None),
            Assignor::Sticky => self.previous.encode().map(Some),
            Assignor::CooperativeSticky => Ok(Some(Bytes::copy_from_slice(&self.previous.generation.to_be_bytes()))),
        }
    }
}

/// Decodes a subscription: the topics, and the previous assignment if the assignor uses it.
pub(super) fn decode_subscription(
    assignor: Assignor,
    metadata: &Bytes,
) -> Result<(Vec<String>, Option<PreviousAssignment>), DecodeError> {
    let subscription: ConsumerProtocolSubscription = read_versioned(metadata)?;
    let previous = match assignor {
        Assignor::Range | Assignor::RoundRobin => None,
        Assignor::Sticky => subscription.user_data.as_ref().map(PreviousAssignment::decode).transpose()?,
        Assignor::CooperativeSticky => {
            let generation = if subscription.generation_id >= 0 {
                subscription.generation_id
            } else {
                // An old member has its generation in `user_data`.
                let bytes = subscription.user_data.as_ref().and_then(|data| data.first_chunk().copied());
                bytes.map_or(-1, i32::from_be_bytes)
            };
            let partitions =
                subscription.owned_partitions.into_iter().flat_map(|it| topic_partitions(it.topic, it.partitions));
            Some(PreviousAssignment { partitions: partitions.collect(), generation })
        }
    };
    Ok((subscription.topics, previous))
}

/// Encodes the assignment of a member.
pub(super) fn assignment(
    member_id: String,
    topics: Vec<(String, Vec<i32>)>,
) -> Result<SyncGroupRequestAssignment, EncodeError> {
    let assigned_partitions =
        topics.into_iter().map(|(topic, partitions)| AssignedPartitions { topic, partitions }).collect();
    let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
    Ok(SyncGroupRequestAssignment { member_id, assignment: versioned(&assignment, ASSIGNMENT_VERSION)? })
}

/// Decodes an assignment. It is empty for members without partitions.
pub(crate) fn assigned_partitions(assignment: &Bytes) -> Result<Vec<TopicPartition>, DecodeError> {
    if assignment.is_empty() {
        return Ok(Vec::new());
    }
    let assignment: ConsumerProtocolAssignment = read_versioned(assignment)?;
    Ok(assignment.assigned_partitions.into_iter().flat_map(|it| topic_partitions(it.topic, it.partitions)).collect())
}

fn topic_partitions(topic: String, partitions: Vec<i32>) -> impl Iterator<Item = TopicPartition> {
    partitions.into_iter().map(move |partition| TopicPartition::new(topic.as_str(), partition))
}

fn by_topic(partitions: &[TopicPartition]) -> BTreeMap<String, Vec<i32>> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        topics.entry(topic.to_string()).or_default().push(*partition);
    }
    topics
}

/// Encodes a message after its version, as the embedded protocol requires.
fn versioned<M: Message>(message: &M, version: i16) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(version);
    message.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

/// Decodes a message after its version. Ignores fields of newer versions, which follow the known ones.
fn read_versioned<M: Message>(bytes: &Bytes) -> Result<M, DecodeError> {
    let mut reader = Reader::new(bytes.clone());
    let version = reader.i16()?;
    M::decode(&mut reader, version.min(M::MAX_VERSION))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded_for(assignor: Assignor) -> Bytes {
        let previous = PreviousAssignment { partitions: vec![TopicPartition::new("t", 1)], generation: 7 };
        let subscription =
            MemberSubscription { topics: &["t".to_owned()], owned: &previous.partitions, previous: &previous };
        subscription.encode_for(assignor).unwrap().metadata
    }

    #[test]
    fn a_subscription_has_the_format_of_kafkas_client() {
        let bytes = encoded_for(Assignor::CooperativeSticky);
        let topics = b"\0\x03\0\0\0\x01\0\x01t";
        let user_data = b"\0\0\0\x04\0\0\0\x07";
        let owned = b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x01";
        let generation_and_rack = b"\0\0\0\x07\xff\xff";
        assert_eq!(bytes, [&topics[..], user_data, owned, generation_and_rack].concat());
    }

    #[test]
    fn each_assignor_decodes_its_own_subscription() {
        for assignor in Assignor::ALL {
            let (topics, previous) = decode_subscription(assignor, &encoded_for(assignor)).unwrap();
            let is_sticky = matches!(assignor, Assignor::Sticky | Assignor::CooperativeSticky);
            assert_eq!((topics, previous.is_some()), (vec!["t".to_owned()], is_sticky));
            assert!(previous.is_none_or(
                |previous| previous.generation == 7 && previous.partitions == [TopicPartition::new("t", 1)]
            ));
        }
    }

    #[test]
    fn an_old_member_sends_its_generation_in_the_user_data() {
        let subscription = ConsumerProtocolSubscription {
            topics: vec!["t".to_owned()],
            user_data: Some(Bytes::from_static(b"\0\0\0\x05")),
            ..ConsumerProtocolSubscription::default()
        };
        let (_, previous) =
            decode_subscription(Assignor::CooperativeSticky, &versioned(&subscription, 1).unwrap()).unwrap();
        assert_eq!(previous, Some(PreviousAssignment { partitions: Vec::new(), generation: 5 }));
        let nothing = ConsumerProtocolSubscription { user_data: None, ..subscription };
        let (_, previous) = decode_subscription(Assignor::CooperativeSticky, &versioned(&nothing, 1).unwrap()).unwrap();
        assert_eq!(previous.unwrap().generation, -1);
    }

    #[test]
    fn an_assignment_survives_encoding_and_no_bytes_mean_no_partitions() {
        let topics = vec![("t".to_owned(), vec![0, 2])];
        let subscription = assignment("m".to_owned(), topics).unwrap();
        assert_eq!(
            assigned_partitions(&subscription.assignment).unwrap(),
            [TopicPartition::new("t", 0), TopicPartition::new("t", 2)]
        );
        assert_eq!(assigned_partitions(&Bytes::new()).unwrap(), []);
        assert!(assigned_partitions(&Bytes::from_static(b"\0")).is_err());
    }
}

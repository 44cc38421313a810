//! The newest metadata that a client has seen, and the rules for which response may replace it (pure).
//!
//! Metadata has no version. A former leader shows old epochs and topic ids, but so does a restored cluster. A client
//! therefore accepts older metadata only from the source of its current metadata, or from most brokers.

use std::collections::{BTreeMap, HashMap};

use config::HostPort;
use protocol::messages::MetadataResponse;
use protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use protocol::{ErrorCode, Uuid};

/// The metadata of one broker.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) address: String,
    pub(super) metadata: MetadataResponse,
    pub(super) has_all_topics: bool,
}

impl Answer {
    /// With `confirm_controller`, a broker of Yeoul names no controller while it can have missed changes.
    pub(super) fn is_confirmed(&self) -> bool {
        self.metadata.controller_id >= 0
    }

    /// Returns the addresses of the unfenced brokers.
    pub(super) fn brokers(&self) -> impl Iterator<Item = String> {
        self.metadata.brokers.iter().map(address_of)
    }
}

pub(super) fn address_of(broker: &MetadataResponseBroker) -> String {
    HostPort(&broker.host, u16::try_from(broker.port).unwrap_or(0)).to_string()
}

/// The default stands for a deleted topic.
#[derive(Debug, Default)]
struct TopicVersion {
    id: Uuid,
    leader_epochs: BTreeMap<i32, i32>,
}

impl TopicVersion {
    fn of(topic: &MetadataResponseTopic) -> TopicVersion {
        let leader_epochs = topic.partitions.iter().map(|it| (it.partition_index, it.leader_epoch)).collect();
        TopicVersion { id: topic.topic_id, leader_epochs }
    }

    fn continues(&self, earlier: &TopicVersion) -> bool {
        let is_reached = |(partition, epoch)| self.leader_epochs.get(partition) >= Some(epoch);
        self.id == earlier.id && earlier.leader_epochs.iter().all(is_reached)
    }
}

#[derive(Debug, Default)]
pub(super) struct Known {
    /// The version of each topic, and the address that has reported it last.
    topics: HashMap<String, (TopicVersion, Option<String>)>,
    /// The addresses of all brokers that were ever listed.
    pub(super) brokers: BTreeMap<i32, String>,
    /// The broker behind each address that has answered. A broker of Yeoul names itself as the controller. With Apache
    /// Kafka, the id can be wrong, which costs a timeout or a needless retry.
    responders: HashMap<String, i32>,
    /// The address for requests that any broker can answer. The metadata of one broker never goes back.
    pub(super) preferred: Option<String>,
}

impl Known {
    /// Whether the client needs no second opinion.
    pub(super) fn trusts(&self, answer: &Answer) -> bool {
        answer.is_confirmed() && !self.contradicts(answer)
    }

    /// Returns the index of the best of several answers that are not [trusted](Self::trusts), or `None` if the client
    /// must wait.
    pub(super) fn choose(&self, answers: &[Answer]) -> Option<usize> {
        let confirms = |address: &String| answers.iter().any(|it| it.address == *address && it.is_confirmed());
        let has_majority = |it: &Answer| 2 * it.brokers().filter(confirms).count() > it.brokers().count();

        let agreed = answers.iter().position(|it| it.is_confirmed() && has_majority(it));
        agreed.or_else(|| answers.iter().position(|it| !self.contradicts(it)))
    }

    fn contradicts(&self, answer: &Answer) -> bool {
        self.versions_in(answer).iter().any(|(name, version)| {
            let Some((known, source)) = self.topics.get(name) else { return false };
            let is_from_source = answer.is_confirmed() && source.as_ref() == Some(&answer.address);
            !version.continues(known) && !is_from_source
        })
    }

    fn versions_in(&self, answer: &Answer) -> HashMap<String, TopicVersion> {
        let mut versions = HashMap::new();
        if answer.has_all_topics {
            versions.extend(self.topics.keys().map(|name| (name.clone(), TopicVersion::default())));
        }

        for topic in &answer.metadata.topics {
            let name = topic.name.clone().unwrap_or_default();
            let is_deleted =
                topic.error_code == ErrorCode::UnknownTopicOrPartition.code() && self.topics.contains_key(&name);
            if topic.error_code == 0 || is_deleted {
                versions.insert(name, TopicVersion::of(topic));
            }
        }
        versions
    }

    pub(super) fn accept(&mut self, answer: &Answer) {
        for (name, version) in self.versions_in(answer) {
            self.topics.insert(name, (version, Some(answer.address.clone())));
        }

        self.brokers.extend(answer.metadata.brokers.iter().map(|broker| (broker.node_id, address_of(broker))));
        if answer.is_confirmed() {
            self.responders.insert(answer.address.clone(), answer.metadata.controller_id);
        }
        self.preferred = Some(answer.address.clone());
    }

    /// Adds an epoch that no metadata has shown.
    pub(super) fn raise_epoch(&mut self, topic: &str, partition: i32, epoch: i32) {
        let Some((version, source)) = self.topics.get_mut(topic) else { return };
        if version.leader_epochs.get(&partition) < Some(&epoch) {
            version.leader_epochs.insert(partition, epoch);
            *source = None;
        }
    }

    pub(super) fn any_topic(&self) -> Option<String> {
        self.topics.keys().min().cloned()
    }

    /// Whether an answer shows that the broker at an address is fenced.
    /// A bootstrap address can be another name of a broker.
    pub(super) fn shows_fenced(&self, answer: &Answer, address: &str) -> bool {
        let advertiser = self.brokers.iter().find(|(_, known)| *known == address).map(|(id, _)| id);
        let Some(id) = advertiser.or(self.responders.get(address)) else { return false };
        self.trusts(answer) && answer.metadata.brokers.iter().all(|broker| broker.node_id != *id)
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::metadata_response::MetadataResponsePartition;

    use super::*;

    /// One of three brokers lists a topic with this id and these epochs. The id 0 omits the topic.
    fn answer(from: i32, id: u8, epochs: &[i32]) -> Answer {
        let broker = |node_id| MetadataResponseBroker { node_id, host: "b".into(), port: node_id, rack: None };
        let partition = |(partition_index, &leader_epoch)| MetadataResponsePartition {
            partition_index,
            leader_epoch,
            ..Default::default()
        };
        let partitions = (0..).zip(epochs).map(partition).collect();
        let topic = MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: Uuid([id; 16]),
            partitions,
            ..Default::default()
        };
        let brokers = (1..=3).map(broker).collect();
        let topics = Vec::from_iter((id > 0).then_some(topic));
        let metadata = MetadataResponse { brokers, topics, controller_id: from, ..Default::default() };
        Answer { address: format!("b:{from}"), metadata, has_all_topics: true }
    }

    fn unconfirmed(mut answer: Answer) -> Answer {
        answer.metadata.controller_id = -1;
        answer
    }

    fn known() -> Known {
        let mut known = Known::default();
        known.accept(&answer(2, 7, &[5, 5]));
        known
    }

    #[test]
    fn an_older_epoch_fewer_partitions_another_id_or_a_missing_topic_needs_the_same_broker_or_most_brokers() {
        for (id, epochs) in [(7, &[6, 4][..]), (7, &[5]), (8, &[9, 9]), (0, &[])] {
            let from = |broker| answer(broker, id, epochs);
            assert!(!known().trusts(&from(1)) && known().trusts(&from(2)));
            assert_eq!(known().choose(&[from(1), from(1), unconfirmed(from(2))]), None);
            assert_eq!(known().choose(&[unconfirmed(answer(2, 7, &[5, 5])), from(1), from(3)]), Some(1));
        }
        assert!(known().trusts(&answer(1, 7, &[5, 6, 0])));
    }

    #[test]
    fn a_client_follows_a_broker_that_has_taken_over() {
        let mut alone = answer(1, 8, &[0]);
        alone.metadata.brokers.truncate(1);
        assert_eq!(known().choose(&[alone]), Some(0));
    }

    #[test]
    fn a_broker_without_a_controller_is_the_last_resort() {
        let survivor = unconfirmed(answer(1, 7, &[5, 5]));
        assert!(!known().trusts(&survivor));
        assert_eq!(known().choose(&[survivor]), Some(0));
    }

    #[test]
    fn one_broker_neither_revives_a_deleted_topic_nor_denies_the_epoch_of_a_record() {
        let mut known = known();
        known.raise_epoch("t", 0, 6);
        assert!(!known.trusts(&answer(2, 7, &[5, 5])));
        known.accept(&answer(2, 0, &[]));
        assert!(!known.trusts(&answer(1, 7, &[6, 5])));
    }
}

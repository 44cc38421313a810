//! Extracts the brokers and topics from the metadata.

use config::keys::topic::MIN_INSYNC_REPLICAS;
use config::{BrokerConfig, TopicConfig};
use diagnostics::{DeadLetterRules, Layout, LowMinimum, PartitionLayout, TopicLayout, WitnessRole};
use metadata::{Image, Partition, Topic};
use quorum::CommittedImage;

use crate::coordinators::share::dead_letters::SHARE_VERSION_MIN;
use crate::node::internal_topics::is_internal;
use crate::node::topic_settings;
use crate::partitions::{in_sync_min, in_sync_needed};

pub(super) fn of(committed: &CommittedImage, config: &BrokerConfig) -> Layout {
    let image = &committed.image;
    let settings = |topic: &Topic| topic_settings(committed, config, &topic.name);
    let ids = image.cluster.brokers_and_witness().map(|known| known.broker_id);
    let brokers: Vec<_> = ids.map(|id| (id, image.cluster.is_active(id))).collect();
    let is_active = |id: i32| brokers.binary_search(&(id, true)).is_ok();
    let topics = image.topics.iter().map(|topic| of_topic(image, topic, &settings(topic), &is_active)).collect();
    let witnesses = image.cluster.witnesses().collect();
    let is_taken_over = image.features.is_taken_over();
    let dead_letters = DeadLetterRules {
        prefix: config.share_groups.dead_letter_prefix.clone(),
        needs_upgrade: image.features.level("share.version") < SHARE_VERSION_MIN,
    };
    let replicas_min = controller::replicas_min(config, image).unsigned_abs().into();
    Layout { brokers, witnesses, is_taken_over, replicas_min, topics, dead_letters, ..Layout::default() }
}

fn of_topic(image: &Image, topic: &Topic, settings: &TopicConfig, is_active: &impl Fn(i32) -> bool) -> TopicLayout {
    let mut partitions = Vec::with_capacity(topic.partition_count());
    let mut absent_replicas = Vec::new();
    let mut in_sync_replicas = Vec::new();
    for (number, partition) in topic.partitions() {
        let replicas = || expected_replicas(partition);
        let is_in_sync = |id: &i32| partition.isr.contains(id) && is_active(*id);
        absent_replicas.extend(replicas().filter(|id| !is_in_sync(id)).map(|id| (number, id)));
        let witness_id = image.cluster.assigned_witness(partition);
        in_sync_replicas.extend(replicas().chain(witness_id).filter(is_in_sync).map(|id| (number, id)));
        // A partition with a single replica keeps its leader while the broker is away.
        let leader = partition.leading_broker().filter(|id| is_active(*id));
        let witness = match witness_id {
            Some(id) if !is_in_sync(&id) => (in_sync_min(settings, partition) == 2).then_some(WitnessRole::Standby),
            Some(id) if partition.leader == id => Some(WitnessRole::Leads),
            Some(_) => Some(WitnessRole::InSync),
            None => None,
        };

        partitions.push(PartitionLayout {
            partition: number,
            leader,
            witness,
            witness_id,
            in_sync_min: in_sync_needed(&image.cluster, settings, partition).try_into().unwrap_or(u16::MAX),
            is_lost: leader.is_none() && controller::empty_leader(image, partition).is_some(),
            replicas: replicas().count().try_into().unwrap_or(u16::MAX),
            in_sync: replicas().filter(is_in_sync).count().try_into().unwrap_or(u16::MAX),
        });
    }

    let has_own_minimum = image.configs.of_topic(&topic.name).text(MIN_INSYNC_REPLICAS).is_some();
    let source = if has_own_minimum { LowMinimum::OfTopic } else { LowMinimum::OfCluster };
    TopicLayout {
        is_backed_up: image.tiers.is_backed_up(topic.id),
        name: topic.name.clone(),
        id: topic.id,
        is_internal: is_internal(&topic.name),
        low_minimum: (settings.min_insync_replicas < 2).then_some(source),
        partitions,
        absent_replicas,
        in_sync_replicas,
    }
}

/// As in Kafka's metrics, a replica that a reassignment still copies does not make its partition under-replicated.
fn expected_replicas(partition: &Partition) -> impl Iterator<Item = i32> {
    partition
        .replicas
        .iter()
        .copied()
        .filter(|id| !partition.adding_replicas.contains(id) || partition.isr.contains(id))
}

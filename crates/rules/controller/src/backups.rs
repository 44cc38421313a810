//! `yeoul.backup.enable`: which topics have a copy in the store.
//! `docs/internals/decisions/backup.md#the-backup` has the reasons.
//!
//! Only the values in the metadata count, so that the files of the nodes cannot disagree.

use std::collections::BTreeSet;

use config::keys::{ValueType, broker, topic};
use config::{BrokerConfig, Overrides};
use metadata::{ConfigResource, Image, ResourceType, TIER_VERSION, Topic};
use protocol::messages::{ConfigRecord, FeatureLevelRecord, MetadataRecord, TierTopicRecord};
use protocol::records::key_hash;
use protocol::{ApiError, Uuid};

use crate::Context;
use crate::draft::Draft;
use crate::tiers::{self, invalid};

/// The name of the setting. A broker also registers it as a feature if its file has `true`. The level stays 0.
const ENABLE: &str = broker::YEOUL_BACKUP_ENABLE.name;
/// A broker registers this feature if its store is inside a log directory. The level stays 0.
const DEFAULT_STORE: &str = "yeoul.tier.default.store";
/// The level of [`TIER_VERSION`]. An older node would take a backed-up topic for a tiered one.
const LEVEL: i16 = 2;

/// Returns the features with which a broker registers the backup's settings, each with its lowest and highest level.
pub fn backup_features(config: &BrokerConfig) -> impl Iterator<Item = (&'static str, i16, i16)> {
    let features = [(ENABLE, is_in_file(config)), (DEFAULT_STORE, config.has_default_store())];
    features.into_iter().filter_map(|(name, is_set)| is_set.then_some((name, 0, 1)))
}

/// Whether a broker has a store outside its log directories, as a backup and its restore need.
pub(crate) fn has_separate_store(image: &Image, broker_id: i32) -> bool {
    if !image.cluster.has_tier_store(broker_id) {
        return false;
    }
    let broker = image.cluster.broker(broker_id);
    broker.is_some_and(|broker| broker.features.iter().all(|it| it.name != DEFAULT_STORE))
}

fn is_in_file(config: &BrokerConfig) -> bool {
    parse(config.values().file.get(ENABLE)) == Some(true)
}

fn parse(text: Option<&str>) -> Option<bool> {
    bool::from_text(text?)
}

/// Apache Kafka and older versions store any name, so a value counts as `true` only with the feature.
fn of_cluster(image: &Image) -> Option<bool> {
    let stored = image.configs.of_all_brokers().get(broker::YEOUL_BACKUP_ENABLE);
    stored.filter(|is_on| !is_on || image.features.level(TIER_VERSION) >= LEVEL)
}

fn is_wanted(image: &Image, name: &str, own: Option<bool>) -> bool {
    !tiers::is_read_by_brokers(name) && own.or(of_cluster(image)) == Some(true)
}

/// Whether the settings ask for a backup of a topic. Its tier can take the place of the copy.
pub(crate) fn is_enabled(image: &Image, name: &str) -> bool {
    is_wanted(image, name, image.configs.of_topic(name).get(topic::YEOUL_BACKUP_ENABLE))
}

/// Checks the settings of a new topic. Returns whether it gets a copy, unless it is tiered.
pub(crate) fn of_new_topic(context: &Context<'_>, name: &str, settings: &Overrides) -> Result<bool, ApiError> {
    let own = parse(settings.get(ENABLE).map(String::as_str));
    if own == Some(true) {
        check_topic(context, name)?;
    }
    Ok(is_wanted(context.image, name, own))
}

/// Checks a change of any setting.
pub(crate) fn check_record(
    context: &Context<'_>,
    resource: &ConfigResource,
    record: &ConfigRecord,
) -> Result<(), ApiError> {
    if record.name != ENABLE {
        return Ok(());
    }

    let is_cluster = *resource == ConfigResource::all_brokers();
    match parse(record.value.as_deref()) {
        Some(true) if resource.resource_type == ResourceType::TOPIC => check_topic(context, &resource.name),
        Some(true) if is_cluster => check_nodes(context),
        // A tool that replaces all settings must not end the backup by omission.
        None if is_cluster && of_cluster(context.image) == Some(true) => {
            invalid(format!("This change would end the backup of all topics. To do that, set `{ENABLE}=false`."))
        }
        Some(_) if resource.resource_type == ResourceType::BROKER && !is_cluster => invalid(format!(
            "A single broker cannot have `{ENABLE}`. Set it with `yeoul configs --alter --broker-defaults`."
        )),
        _ => Ok(()),
    }
}

fn check_topic(context: &Context<'_>, name: &str) -> Result<(), ApiError> {
    if tiers::is_read_by_brokers(name) {
        return invalid(format!(
            "Topic {name} is internal, so it cannot have `{ENABLE}`. The backup of any other topic includes the group \
             offsets and the schemas."
        ));
    }
    check_nodes(context)
}

fn check_nodes(context: &Context<'_>) -> Result<(), ApiError> {
    let cluster = &context.image.cluster;
    for broker in cluster.brokers() {
        let has_default = broker.features.iter().any(|it| it.name == DEFAULT_STORE);
        if has_default || !(broker.fenced || cluster.has_tier_store(broker.broker_id)) {
            return invalid(format!(
                "Broker {} has no store outside its log directories, so a backup would not survive the loss of its disk. \
                 Restart it with `remote.log.storage.system.enable=true` and `rsm.config.url`. See docs/how-to/operate/backup.md.",
                broker.broker_id
            ));
        }
    }

    if let Some(id) = cluster.nodes_below(TIER_VERSION, LEVEL).next() {
        return invalid(format!(
            "Node {id} runs Apache Kafka or an older Yeoul, which cannot back up topics. Start it with this version of \
             Yeoul. If it is gone for good, unregister it: see `yeoul cluster --help`."
        ));
    }
    tiers::check_nodes(context)
}

/// Returns why the feature must stay, if the backup is the reason.
pub(crate) fn obstacle_to_lowering(image: &Image) -> Option<String> {
    if of_cluster(image) == Some(true) {
        return Some(format!("The cluster backs up its topics. Set `{ENABLE}=false` for all brokers first."));
    }
    let topic = image.topics.iter().find(|topic| image.tiers.is_backed_up(topic.id))?;
    Some(format!("Topic {} is backed up. Set its `{ENABLE}=false` first.", topic.name))
}

/// Returns the record that raises the feature from level 1, if these records need it.
pub(crate) fn raise_feature(image: &Image, records: &[MetadataRecord]) -> Option<MetadataRecord> {
    let is_needed = image.features.level(TIER_VERSION) < LEVEL && records.iter().any(enables);
    is_needed.then(|| FeatureLevelRecord { name: TIER_VERSION.to_owned(), feature_level: LEVEL }.into())
}

fn enables(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::Config(it) if it.name == ENABLE && parse(it.value.as_deref()) == Some(true))
}

fn changes_cluster(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::Config(it) if it.name == ENABLE && it.resource_name.is_empty())
}

/// Completes checked changes of settings: raises the feature, and begins and ends the copies of existing topics.
///
/// The limit for the records of a request does not count these. With many topics, the quorum writes a transaction.
pub(crate) fn with_switches(context: &mut Context<'_>, records: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
    let records = tiers::with_feature(context, records);
    let affected = affected_topics(context.image, &records);
    if affected.is_empty() {
        return records;
    }

    let mut draft = Draft::new(context);
    draft.add(|_| records);
    draft.add(|after| {
        let topics = affected.iter().filter_map(|id| after.image.topics.by_id(*id));
        topics.filter_map(|topic| switch(context, after.image, topic)).collect()
    });
    draft.finish(()).records
}

fn affected_topics(image: &Image, records: &[MetadataRecord]) -> BTreeSet<Uuid> {
    if records.iter().any(changes_cluster) {
        return image.topics.iter().map(|topic| topic.id).collect();
    }
    BTreeSet::from_iter(records.iter().filter_map(|record| match record {
        MetadataRecord::Config(it) if it.name == ENABLE => Some(image.topics.by_name(&it.resource_name)?.id),
        MetadataRecord::TierTopic(it) => Some(it.topic_id),
        _ => None,
    }))
}

fn switch(context: &mut Context<'_>, after: &Image, topic: &Topic) -> Option<MetadataRecord> {
    let topic_id = topic.id;
    let is_on = is_enabled(after, &topic.name);
    if after.tiers.is_tiered(topic_id) || is_on == after.tiers.is_backed_up(topic_id) {
        return None;
    }
    let generation = after.tiers.generation(topic_id).unwrap_or_else(|| tiers::new_generation(context));
    Some(TierTopicRecord { topic_id, generation, is_tiered: is_on, is_backup: is_on }.into())
}

/// Stores `true` for a cluster without a value, if the file of a broker or of this controller has it, and all nodes
/// are ready. `next_offset` is the offset of the decision's first record.
pub fn backup_from_file(context: &Context<'_>, broker_id: i32, next_offset: i64) -> Vec<MetadataRecord> {
    let Context { image, config, .. } = *context;
    let Some(broker) = image.cluster.broker(broker_id) else { return Vec::new() };
    let is_asked = is_in_file(config) || broker.features.iter().any(|it| it.name == ENABLE);
    if !is_asked || of_cluster(image).is_some() || check_nodes(context).is_err() {
        return Vec::new();
    }

    // A heartbeat draws no random numbers, but the incarnation id is random.
    let mut state = broker.incarnation_id;
    let mut random = || {
        state = key_hash(state, &next_offset.to_be_bytes());
        u128::from_be_bytes(state.0) as u64
    };

    let record = ConfigRecord {
        resource_type: ResourceType::BROKER.0,
        resource_name: String::new(),
        name: ENABLE.to_owned(),
        value: Some("true".to_owned()),
    };
    with_switches(&mut Context { image, config, random: &mut random }, vec![record.into()])
}

/// Returns why the `true` in this node's file has no effect. `None` if it has, or will have with the next heartbeat.
pub fn obstacle_to_backup(image: &Image, config: &BrokerConfig) -> Option<String> {
    if !is_in_file(config) {
        return None;
    }

    match of_cluster(image) {
        Some(true) => None,
        Some(false) => Some("The cluster has the value `false`. Change it with `yeoul configs`.".to_owned()),
        None => check_nodes(&Context { image, config, random: &mut || 0 }).err().map(ApiError::into_message),
    }
}

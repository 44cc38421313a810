//! The topics into which Yeoul has copied records: skipped records and dead letters. Receipts of erasures name them.
//! A view registers as a copy of its inputs too, but erasures [wait for it](crate::dependent_views) instead.
//!
//! Each such topic has a [`ResourceType::COPY`], with a setting for the name of each source. It also gets the sources
//! of its source, so a copy of a copy stays known after the deletion of the topic between them.

use std::collections::BTreeSet;

use config::BrokerConfig;
use metadata::{ConfigResource, ERASURE_VERSION, Image, ResourceType};
use protocol::messages::{
    ConfigRecord, ConfirmErasureRequest, ConfirmErasureResponse, EraseRecordsRequest, MetadataRecord,
    RestoreTierRequest,
};
use protocol::{ErrorCode, Uuid};

use crate::topic_name::validate_topic_name;
use crate::update_features::obstacle_to_raising;
use crate::{Decision, views};

/// Beyond this, a topic counts as a copy of all topics with the common prefix of its sources, which it stores as
/// `PREFIX*`. A refusal would stop a share group.
const SOURCES_MAX: usize = 100;

/// Decides a ConfirmErasure that [is a copy](ConfirmErasureRequest::is_copy). A repetition causes no record.
///
/// It also succeeds without records while the cluster cannot erase, because Apache Kafka would drop them.
pub fn register_copy(
    image: &Image,
    config: &BrokerConfig,
    request: &ConfirmErasureRequest,
) -> Decision<ConfirmErasureResponse> {
    let find = |name: &str| image.topics.by_name(name).map(|topic| ConfigResource::copy(topic.id));
    let Some((source, target)) = find(&request.copy_source).zip(find(&request.copy_target)) else {
        let error_code = ErrorCode::UnknownTopicOrPartition.code();
        return Decision::unchanged(ConfirmErasureResponse { error_code, ..Default::default() });
    };

    let denial = escaped_denial(image, config, &request.copy_source, &request.copy_target);
    if let Some(message) = denial.or_else(|| views::lack_of_room(image, &request.copy_source, &request.copy_target)) {
        let error_code = ErrorCode::PolicyViolation.code();
        let error_message = Some(message);
        return Decision::unchanged(ConfirmErasureResponse { error_code, error_message, ..Default::default() });
    }

    let known = sources(image, &target);
    let mut new = sources(image, &source);
    new.insert(&request.copy_source);
    new.retain(|name| !known.iter().any(|it| covers(it, name)) && *name != request.copy_target);
    // A known indirect source needs a record too, because it has become a direct one.
    if image
        .configs
        .of(&target)
        .any(|(name, value)| name == request.copy_source && value == ConfigResource::INDIRECT_SOURCE)
    {
        new.insert(&request.copy_source);
    }

    let cannot_erase = || obstacle_to_raising(image, config, ERASURE_VERSION, "erase records").is_some();
    if new.is_empty() || cannot_erase() {
        return Decision::unchanged(ConfirmErasureResponse::default());
    }

    let mut records = if !new.is_subset(&known) && known.union(&new).count() > SOURCES_MAX {
        let prefix = known.union(&new).copied().reduce(common_prefix).unwrap_or_default();
        vec![record(&target, &format!("{prefix}*"), Some(ConfigResource::DIRECT_SOURCE))]
    } else {
        let value = |name: &str| {
            if name == request.copy_source { ConfigResource::DIRECT_SOURCE } else { ConfigResource::INDIRECT_SOURCE }
        };
        new.into_iter().map(|name| record(&target, name, Some(value(name)))).collect()
    };

    // Each registration removes one of a deleted topic, so these cannot pile up.
    if let Some(deleted) = image.configs.of_type(ResourceType::COPY).find(|it| topic_name(image, it).is_none()) {
        records.extend(sources(image, deleted).into_iter().map(|name| record(deleted, name, None)));
    }
    Decision { records, reply: ConfirmErasureResponse::default() }
}

/// Says who could read the copy, although an ACL denies its source.
fn escaped_denial(image: &Image, config: &BrokerConfig, source: &str, target: &str) -> Option<String> {
    let allows_without_acls = config.authorization.as_ref()?.allows_without_acls;
    image.security.acl_index().denial_without_copy(source, target, allows_without_acls)?;
    // The requester may lack the permission to see ACLs, so the message names no principal.
    Some(format!(
        "An ACL denies Read on {source}, but its principal could read the copy in {target}. Add that denial to {target}. \
         `yeoul acls --list --topic {source} --resource-pattern-type match` shows it."
    ))
}

/// Returns the records that give a restored topic its sources.
/// Without room, or with an impossible name, it is a copy of all topics.
pub(crate) fn import(request: &RestoreTierRequest) -> Vec<MetadataRecord> {
    let settings = request.settings.iter().filter(|it| it.name == ConfigResource::RESTORED_COPY_SOURCE);
    let names = BTreeSet::from_iter(settings.clone().map(|it| it.value.as_str()));
    let is_valid = |name: &&str| validate_topic_name(name.strip_suffix('*').unwrap_or(name)).is_ok();
    let target = ConfigResource::copy(request.topic_id);
    // The prefixes come on top of the names.
    if names.len() > 2 * SOURCES_MAX || !names.iter().all(is_valid) {
        return vec![record(&target, "*", Some(ConfigResource::DIRECT_SOURCE))];
    }

    let direct = BTreeSet::from_iter(settings.filter(|it| !it.is_inherited).map(|it| it.value.as_str()));
    let value =
        |name| if direct.contains(name) { ConfigResource::DIRECT_SOURCE } else { ConfigResource::INDIRECT_SOURCE };
    names.into_iter().map(|name| record(&target, name, Some(value(name)))).collect()
}

/// Returns the other topics that can have copies from a topic with this name, except for views.
pub fn copy_topics(image: &Image, source: &str) -> BTreeSet<String> {
    targets(image, source).filter(|name| !image.configs.is_view(name)).collect()
}

/// Like [`copy_topics`], with the views.
pub(crate) fn targets(image: &Image, source: &str) -> impl Iterator<Item = String> {
    let is_copy = move |it: &&ConfigResource| image.configs.of(it).any(|(name, _)| covers(name, source));
    let copies = image.configs.of_type(ResourceType::COPY).filter(is_copy);
    copies.filter_map(move |it| topic_name(image, it)).filter(move |name| name != source)
}

/// Whether somebody who may read `source` has registered `target` as its copy. A prefix does not show that.
pub(crate) fn is_direct(image: &Image, source: &str, target: &str) -> bool {
    let Some(topic) = image.topics.by_name(target) else { return false };
    image.configs.get(&ConfigResource::copy(topic.id), source) == Some(ConfigResource::DIRECT_SOURCE)
}

/// Returns the names and prefixes of the topics from which a topic can have copies.
pub fn copy_sources(image: &Image, topic_id: Uuid) -> Vec<String> {
    sources(image, &ConfigResource::copy(topic_id)).into_iter().map(str::to_owned).collect()
}

/// Returns the topics that the receipt of an erasure must name, also those that its user may not describe.
pub(crate) fn remaining_copies(image: &Image, request: &EraseRecordsRequest) -> Vec<String> {
    let mut topics = copy_topics(image, &request.topic_name);
    topics.extend(request.dead_letter_topics.iter().cloned());
    for covered in &request.covered_topics {
        topics.remove(covered);
    }
    topics.into_iter().collect()
}

pub(crate) fn covers(stored: &str, topic: &str) -> bool {
    stored.strip_suffix('*').map_or(stored == topic, |prefix| topic.starts_with(prefix))
}

/// The names of topics are ASCII.
fn common_prefix<'a>(one: &'a str, other: &'a str) -> &'a str {
    &one[..one.bytes().zip(other.bytes()).take_while(|(left, right)| left == right).count()]
}

fn topic_name(image: &Image, copy: &ConfigResource) -> Option<String> {
    Some(image.topics.by_id(copy.name.parse().ok()?)?.name.to_string())
}

fn sources<'a>(image: &'a Image, copy: &'a ConfigResource) -> BTreeSet<&'a str> {
    image.configs.of(copy).map(|(name, _)| name).collect()
}

fn record(copy: &ConfigResource, source: &str, value: Option<&str>) -> MetadataRecord {
    ConfigRecord {
        resource_type: ResourceType::COPY.0,
        resource_name: copy.name.clone(),
        name: source.to_owned(),
        value: value.map(str::to_owned),
    }
    .into()
}

//! Topics with `yeoul.put.enable`, and their feature. `config` checks which settings such a topic can have.
//!
//! A put relies on all earlier records: they are in one partition, and only puts have written them.

use config::Overrides;
use config::keys::ValueType;
use config::keys::topic::{
    MAX_COMPACTION_LAG_MS, MIN_COMPACTION_LAG_MS, YEOUL_COMPACTION_LAG_LOWEST_MS, YEOUL_PUT_ENABLE,
};
use metadata::{Image, PUT_VERSION, ResourceType};
use protocol::ledger::LEVEL;
use protocol::messages::{FeatureLevelRecord, MetadataRecord};
use protocol::{ApiError, ErrorCode};

use crate::Context;
use crate::create_topics::config_record;
use crate::update_features::{obstacle_to_raising, older_node};

/// The minimum alone could exceed the maximum that the topic inherits.
const LAGS: [&str; 2] = [MIN_COMPACTION_LAG_MS.name, MAX_COMPACTION_LAG_MS.name];

/// Lets a new topic with puts keep its history, unless it sets a lag itself.
pub(crate) fn add_lags(context: &Context<'_>, settings: &mut Overrides) {
    settings.remove(YEOUL_COMPACTION_LAG_LOWEST_MS.name);
    if flag(settings) != Some(true) {
        return;
    }

    if !LAGS.iter().any(|name| settings.contains_key(*name)) {
        settings.extend(LAGS.map(|name| (name.to_owned(), i64::MAX.to_string())));
    }

    // An older controller would not note a shorter lag.
    if obstacle_to_ledger(context).is_none() {
        let lag_ms = lag_ms(settings, MIN_COMPACTION_LAG_MS.name);
        settings.insert(YEOUL_COMPACTION_LAG_LOWEST_MS.to_string(), lag_ms.to_string());
    }
}

/// Returns a topic with puts to the lags of a new one, if a change deletes its last real lag. Tools delete each
/// setting that they do not know, which must not start compaction.
pub(crate) fn reset_lags(topic: &str, before: &Overrides, after: &mut Overrides) -> Vec<MetadataRecord> {
    let [min, max] = LAGS;
    let deletes_lag = LAGS.iter().any(|name| before.contains_key(*name) && !after.contains_key(*name));
    let keeps_lag = after.contains_key(min) || (after.contains_key(max) && lag_ms(after, max) < i64::MAX);
    if flag(after) != Some(true) || !deletes_lag || keeps_lag {
        return Vec::new();
    }

    after.extend(LAGS.map(|name| (name.to_owned(), i64::MAX.to_string())));
    LAGS.map(|name| config_record(topic, name.to_owned(), i64::MAX.to_string())).into()
}

/// Returns the record that keeps `yeoul.compaction.lag.lowest.ms` true after a change of a topic's own settings.
pub(crate) fn note_lowest_lag(topic: &str, before: &Overrides, after: &Overrides) -> Option<MetadataRecord> {
    let name = YEOUL_COMPACTION_LAG_LOWEST_MS.name;
    let lowest_ms = lag_ms(before, name).min(lag_ms(after, MIN_COMPACTION_LAG_MS.name));
    (lag_ms(after, name) != lowest_ms).then(|| config_record(topic, name.to_owned(), lowest_ms.to_string()))
}

/// An inherited lag counts as 0, because the controller sees no change of a broker's file.
fn lag_ms(settings: &Overrides, name: &str) -> i64 {
    settings.get(name).and_then(|text| i64::from_text(text)).unwrap_or(0)
}

/// Checks a topic that a creation or a restore adds.
pub(crate) fn check_new(context: &Context<'_>, settings: &Overrides, partition_count: usize) -> Result<(), ApiError> {
    if flag(settings) != Some(true) {
        return Ok(());
    }
    if partition_count != 1 {
        return invalid("yeoul.put.enable=true needs exactly one partition. Add `--partitions 1`.");
    }
    if context.image.features.level(PUT_VERSION) > 0 {
        return Ok(());
    }

    // Such a node would ignore the setting, and accept producers.
    obstacle_to_raising(context.image, context.config, PUT_VERSION, "serve puts").map_or(Ok(()), invalid)
}

/// Checks a change of a topic's own settings.
pub(crate) fn check_change(before: &Overrides, after: &Overrides) -> Result<(), ApiError> {
    match (flag(before), flag(after)) {
        (None | Some(false), Some(true)) => invalid(
            "Only a new topic can get yeoul.put.enable=true. Create one, and write the values with `yeoul put`.",
        ),
        // A tool that replaces all settings must not end the puts by accident.
        (Some(true), None) => {
            invalid("yeoul.put.enable cannot be deleted while it is true. The value false ends the puts, for good.")
        }
        _ => Ok(()),
    }
}

/// Rejects new partitions for a topic with puts.
pub(crate) fn check_growth(image: &Image, topic: &str) -> Result<(), ApiError> {
    if !image.configs.has_puts(topic) {
        return Ok(());
    }
    let message = format!("Topic {topic} has yeoul.put.enable=true, so it keeps its one partition.");
    Err(ApiError::new(ErrorCode::InvalidPartitions, message))
}

/// Raises the feature before the records of new topics, as far as all nodes can. Call [`check_new`] first.
pub(crate) fn with_feature(context: &Context<'_>, mut records: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
    let enables_puts = |record: &MetadataRecord| {
        matches!(record, MetadataRecord::Config(it)
            if it.name == YEOUL_PUT_ENABLE.name && it.value.as_deref().and_then(bool::from_text) == Some(true))
    };
    if !records.iter().any(enables_puts) {
        return records;
    }

    let feature_level = if obstacle_to_ledger(context).is_none() { LEVEL } else { 1 };
    if context.image.features.level(PUT_VERSION) < feature_level {
        records.insert(0, FeatureLevelRecord { name: PUT_VERSION.to_owned(), feature_level }.into());
    }
    records
}

/// Returns why the feature cannot have the level of the ledger.
pub(crate) fn obstacle_to_ledger(context: &Context<'_>) -> Option<String> {
    let ability = "keep the ids and the expiries of puts";
    if let Some(id) = context.image.cluster.nodes_below(PUT_VERSION, LEVEL).next() {
        return Some(older_node(id, ability));
    }
    obstacle_to_raising(context.image, context.config, PUT_VERSION, ability)
}

/// Returns why the feature must stay.
pub(crate) fn obstacle_to_lowering(image: &Image) -> Option<String> {
    let name = &image.configs.of_type(ResourceType::TOPIC).find(|it| image.configs.has_puts(&it.name))?.name;
    Some(format!(
        "Topic {name} has puts. To end them for good, run `yeoul topics alter {name} --bootstrap-server BROKER \
         --config yeoul.put.enable=false --execute`."
    ))
}

fn flag(settings: &Overrides) -> Option<bool> {
    settings.get(YEOUL_PUT_ENABLE.name).and_then(|text| bool::from_text(text))
}

fn invalid(message: impl Into<String>) -> Result<(), ApiError> {
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

//! UpdateFeatures (KIP-584, KIP-778, KIP-1022), with the rules of Apache Kafka.
//! All updates of a request succeed or none.

use std::collections::BTreeMap;

use config::BrokerConfig;
use config::keys::broker::MIN_INSYNC_REPLICAS;
use metadata::{
    ConfigResource, ELIGIBLE_LEADER_REPLICAS, Image, KRAFT_VERSION, METADATA_VERSION, MetadataVersion, PUT_VERSION,
    RECORD_FEATURES, TIER_VERSION, VIEW_VERSION, readable_features,
};
use protocol::messages::update_features_response::UpdatableFeatureResult;
use protocol::messages::{
    ConfigRecord, FeatureLevelRecord, MetadataRecord, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use protocol::{ApiError, ErrorCode, ledger};

use crate::bootstrap::min_insync_replicas_of_the_file;
use crate::{Context, Decision, erasures, puts, tiers, views};

/// From this version on, the response does not contain the features.
const WITHOUT_RESULTS_SINCE: i16 = 2;

/// The allowed direction of an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

impl UpgradeType {
    fn from_code(code: i8) -> Option<UpgradeType> {
        match code {
            1 => Some(UpgradeType::Upgrade),
            2 => Some(UpgradeType::SafeDowngrade),
            3 => Some(UpgradeType::UnsafeDowngrade),
            _ => None,
        }
    }
}

/// The requested level of a feature.
#[derive(Clone, Copy, Debug)]
struct Update<'a> {
    feature: &'a str,
    level: i16,
    upgrade_type: i8,
}

impl Update<'_> {
    fn refused(&self, why: &str) -> ApiError {
        let message = format!("Invalid update version {} for feature {}. {why}", self.level, self.feature);
        ApiError::new(ErrorCode::InvalidUpdateVersion, message)
    }

    fn to_record(self) -> MetadataRecord {
        FeatureLevelRecord { name: self.feature.to_owned(), feature_level: self.level }.into()
    }
}

/// Decides a request for feature levels. `version` is the version of the request. `kraft_version` is the level of the
/// quorum protocol, which is not part of the metadata.
pub fn update_features(
    context: &Context<'_>,
    request: &UpdateFeaturesRequest,
    version: i16,
    kraft_version: i16,
) -> Decision<UpdateFeaturesResponse> {
    // The last update of a duplicate feature wins.
    let updates: BTreeMap<&str, Update<'_>> = request
        .feature_updates
        .iter()
        .map(|requested| {
            let feature = requested.feature.as_str();
            let level = requested.max_version_level;
            let upgrade_type = requested.upgrade_type;
            (feature, Update { feature, level, upgrade_type })
        })
        .collect();

    let current = context.image.features.metadata_version();
    let proposed = updates.get(METADATA_VERSION).map_or(current, |update| MetadataVersion(update.level));
    let records: Result<Vec<_>, ApiError> =
        updates.values().map(|update| decide(context, update, kraft_version, proposed)).collect();
    match records {
        Ok(_) if request.validate_only => Decision::unchanged(done(request, version)),
        Ok(records) => {
            let mut all = elr_safety(context, &updates);
            all.extend(records.into_iter().flatten());
            Decision { records: all, reply: done(request, version) }
        }
        Err(refusal) => Decision::unchanged(failed(&refusal)),
    }
}

/// Builds a successful response. Like Apache Kafka, it contains the name of the code NONE as error message.
fn done(request: &UpdateFeaturesRequest, version: i16) -> UpdateFeaturesResponse {
    let result = |feature: &String| UpdatableFeatureResult {
        feature: feature.clone(),
        error_code: ErrorCode::None.code(),
        error_message: Some(ErrorCode::None.name().to_owned()),
    };
    let named = request.feature_updates.iter().map(|requested| &requested.feature);
    let results = if version < WITHOUT_RESULTS_SINCE { named.map(result).collect() } else { Vec::new() };
    UpdateFeaturesResponse { error_message: None, results, ..Default::default() }
}

fn failed(refusal: &ApiError) -> UpdateFeaturesResponse {
    let message = format!("The update failed for all features since the following feature had an error: {refusal}");
    UpdateFeaturesResponse { error_code: refusal.code.code(), error_message: Some(message), ..Default::default() }
}

/// Returns the record for one feature, if one is needed. `proposed` is the `metadata.version` after the whole request.
fn decide(
    context: &Context<'_>,
    update: &Update<'_>,
    kraft_version: i16,
    proposed: MetadataVersion,
) -> Result<Option<MetadataRecord>, ApiError> {
    let Some(upgrade_type) = UpgradeType::from_code(update.upgrade_type) else {
        return Err(update.refused("The controller does not support the given upgrade type."));
    };

    let current = match update.feature {
        METADATA_VERSION => context.image.features.metadata_version().0,
        KRAFT_VERSION => kraft_version,
        name => context.image.features.level(name),
    };

    if update.level < 0 {
        return Err(update.refused("A feature version cannot be less than 0."));
    }
    if RECORD_FEATURES.contains(&update.feature) {
        return change_own_feature(context, update, current, upgrade_type);
    }
    if update.feature.starts_with("yeoul.") {
        return Err(update.refused("Only the controller changes this feature."));
    }

    check_support(context, update)?;
    // In a dynamic quorum, the settings can name voters that have left.
    if kraft_version == 0 {
        check_voters_registered(context, update)?;
    }

    if update.level < current && upgrade_type == UpgradeType::Upgrade {
        return Err(update.refused(
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.",
        ));
    }
    if update.level > current && upgrade_type != UpgradeType::Upgrade {
        return Err(update.refused("Can't downgrade to a newer version."));
    }

    match update.feature {
        METADATA_VERSION => {
            check_metadata_downgrade(MetadataVersion(current), MetadataVersion(update.level), upgrade_type)?;
        }
        KRAFT_VERSION => return check_kraft_version(update, current).map(|()| None),
        ELIGIBLE_LEADER_REPLICAS if update.level == 0 && context.image.cluster.has_witness() => {
            return Err(update.refused("The witness of this cluster needs eligible leader replicas."));
        }
        _ => check_dependencies(proposed, update)?,
    }
    Ok(Some(update.to_record()))
}

/// Returns why the controller cannot raise one of Yeoul's features. `ability` says what other nodes cannot do.
///
/// A registration outlives its process, so a node that is down is no obstacle.
pub(crate) fn obstacle_to_raising(
    image: &Image,
    config: &BrokerConfig,
    feature: &str,
    ability: &str,
) -> Option<String> {
    let node = &config.node;
    let mut unregistered = node.voters.iter().filter(|it| it.id != node.id && image.cluster.broker(it.id).is_none());
    let message = match (image.cluster.nodes_without(feature).next(), unregistered.next()) {
        (Some(id), _) => older_node(id, ability),
        (None, Some(voter)) if !image.features.metadata_version().has_controller_registrations() => format!(
            "Controller {} may run Apache Kafka: controllers register only with metadata.version 3.7 or later. \
             Run `yeoul features --bootstrap-server BROKER upgrade --release-version 3.7`.",
            voter.id
        ),
        _ => return None,
    };
    Some(message)
}

/// Names a node that lacks a feature or its level, and the repair.
pub(crate) fn older_node(id: i32, ability: &str) -> String {
    format!(
        "Node {id} runs Apache Kafka or an older Yeoul, which cannot {ability}. Start it with this version of Yeoul. \
         If it is gone for good, unregister it: see `yeoul cluster --help`."
    )
}

fn change_own_feature(
    context: &Context<'_>,
    update: &Update<'_>,
    current: i16,
    upgrade_type: UpgradeType,
) -> Result<Option<MetadataRecord>, ApiError> {
    if update.level == current {
        return Ok(None);
    }

    if update.feature == PUT_VERSION && update.level == ledger::LEVEL && upgrade_type == UpgradeType::Upgrade {
        return match puts::obstacle_to_ledger(context) {
            Some(why) => Err(update.refused(&why)),
            None => Ok(Some(update.to_record())),
        };
    }

    let is_unsafe = upgrade_type == UpgradeType::UnsafeDowngrade;
    let (first_use, obstacle) = match update.feature {
        TIER_VERSION => ("tiered topic", tiers::obstacle_to_lowering(context.image, is_unsafe)),
        PUT_VERSION => ("topic with puts", puts::obstacle_to_lowering(context.image)),
        VIEW_VERSION => ("view", views::obstacle_to_lowering(context.image)),
        _ => ("erasure", erasures::obstacle_to_lowering(context.image, is_unsafe)),
    };
    if update.level > current {
        return Err(update.refused(&format!("The first {first_use} raises this feature.")));
    }
    if upgrade_type == UpgradeType::Upgrade {
        return Err(update.refused("An upgrade cannot lower it. Use `disable`."));
    }
    if let Some(why) = obstacle {
        return Err(update.refused(&why));
    }
    Ok(Some(update.to_record()))
}

/// Checks that this controller, all brokers and all other controllers support the level.
fn check_support(context: &Context<'_>, update: &Update<'_>) -> Result<(), ApiError> {
    let check = |node: &str, (min, max): (i16, i16)| match update.level {
        level if (min..=max).contains(&level) => Ok(()),
        _ if max == 0 => Err(update.refused(&format!("{node} does not support this feature."))),
        _ => Err(update.refused(&format!("{node} only supports versions {min}-{max}"))),
    };

    let own = context.config.node.id;
    let local = readable_features().find(|(name, ..)| *name == update.feature);
    check(&format!("Local controller {own}"), local.map_or((0, 0), |(_, min, max)| (min, max)))?;

    let cluster = &context.image.cluster;
    for broker in cluster.brokers_and_witness() {
        let feature = broker.features.iter().find(|feature| feature.name == update.feature);
        let range = feature.map_or((0, 0), |known| (known.min_supported_version, known.max_supported_version));
        check(&format!("Broker {}", broker.broker_id), range)?;
    }
    for controller in cluster.controllers().filter(|known| known.controller_id != own) {
        let feature = controller.features.iter().find(|feature| feature.name == update.feature);
        let range = feature.map_or((0, 0), |known| (known.min_supported_version, known.max_supported_version));
        check(&format!("Controller {}", controller.controller_id), range)?;
    }
    Ok(())
}

/// A voter that has not registered may be unable to read the new level (KIP-919).
fn check_voters_registered(context: &Context<'_>, update: &Update<'_>) -> Result<(), ApiError> {
    let node = &context.config.node;
    let image = context.image;
    let mut others = node.voters.iter().map(|voter| voter.id).filter(|id| *id != node.id);
    match others.find(|id| image.cluster.controller(*id).is_none()) {
        Some(id) if image.features.metadata_version().has_controller_registrations() => {
            Err(update.refused(&format!("Controller {id} has not registered, so its supported levels are unknown.")))
        }
        _ => Ok(()),
    }
}

/// Rejects a downgrade if the metadata cannot be written without the features of the current level.
fn check_metadata_downgrade(
    current: MetadataVersion,
    target: MetadataVersion,
    upgrade_type: UpgradeType,
) -> Result<(), ApiError> {
    if target >= current || !current.changed_metadata_since(target) {
        return Ok(());
    }
    let why = if upgrade_type == UpgradeType::UnsafeDowngrade {
        "Unsafe metadata downgrade is not supported in this version."
    } else {
        "Refusing to perform the requested downgrade because it might delete metadata information."
    };
    let message = format!("Unsupported metadata.version downgrade from {} to {}. {why}", current.0, target.0);
    Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message))
}

/// The voters can move from the settings to the log, but not back.
fn check_kraft_version(update: &Update<'_>, current: i16) -> Result<(), ApiError> {
    if update.level < current {
        return Err(update.refused("Can't downgrade the version of this feature."));
    }
    Ok(())
}

/// Whether a request raises `kraft.version` from its current level. The quorum then has to move the voters to the log,
/// because this level is not part of the metadata.
pub fn raises_kraft_version(request: &UpdateFeaturesRequest, current: i16) -> bool {
    let mut updates = request.feature_updates.iter().filter(|update| update.feature == KRAFT_VERSION);
    !request.validate_only && updates.any(|update| update.max_version_level > current)
}

fn check_dependencies(version: MetadataVersion, update: &Update<'_>) -> Result<(), ApiError> {
    if !readable_features().any(|(name, ..)| name == update.feature) {
        return Err(update.refused(&format!("Feature {} not found.", update.feature)));
    }
    let on = update.feature == ELIGIBLE_LEADER_REPLICAS && update.level > 0;
    if on && !version.has_elr() {
        let message = format!(
            "{ELIGIBLE_LEADER_REPLICAS} could not be set to {} because it depends on metadata.version level 23",
            update.level
        );
        return Err(update.refused(&message));
    }
    Ok(())
}

/// With eligible leader replicas, `min.insync.replicas` is a setting of the cluster and cannot be set for a broker
/// (KIP-966).
fn elr_safety(context: &Context<'_>, updates: &BTreeMap<&str, Update<'_>>) -> Vec<MetadataRecord> {
    if updates.get(ELIGIBLE_LEADER_REPLICAS).is_none_or(|update| update.level == 0) {
        return Vec::new();
    }

    let configs = &context.image.configs;
    let cluster = ConfigResource::all_brokers();
    let record = |resource: &ConfigResource, value: Option<String>| {
        MetadataRecord::from(ConfigRecord {
            resource_type: resource.resource_type.0,
            resource_name: resource.name.clone(),
            name: MIN_INSYNC_REPLICAS.to_string(),
            value,
        })
    };

    let missing = configs.of_all_brokers().text(MIN_INSYNC_REPLICAS).is_none();
    let added = missing.then(|| record(&cluster, Some(min_insync_replicas_of_the_file(context.config))));
    let of_broker = |resource: &&ConfigResource| {
        resource.resource_type == cluster.resource_type
            && !resource.name.is_empty()
            && configs.get(resource, MIN_INSYNC_REPLICAS.name).is_some()
    };
    let removed = configs.resources().filter(of_broker).map(|resource| record(resource, None));
    added.into_iter().chain(removed).collect()
}

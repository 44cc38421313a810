//! Registration and fencing of brokers (KIP-500, KIP-631).
//!
//! The public functions serve a single node, which needs no sessions and has no followers that could take its
//! partitions.

use std::collections::BTreeSet;

use metadata::{DirectoryId, Image, KRAFT_VERSION, METADATA_VERSION, WITNESS_VERSION};
use protocol::messages::register_broker_record::{BrokerEndpoint, BrokerFeature};
use protocol::messages::{
    BrokerRegistrationChangeRecord, BrokerRegistrationRequest, MetadataRecord, RegisterBrokerRecord,
};
use protocol::{ApiError, ErrorCode};

use crate::directories::LOG_DIRS_MAX;
use crate::elections::elections_after_unfence;
use crate::{Context, Decision, check_witness};

/// The result of a registration: the broker epoch, or an error.
pub type Registration = Result<i64, ApiError>;

/// Registers the broker of a single node. A new incarnation is fenced until it has caught up.
///
/// `next_offset` is the offset of the first record, and becomes the epoch of a new incarnation.
pub fn register_broker(
    image: &Image,
    cluster_id: &str,
    request: &BrokerRegistrationRequest,
    next_offset: i64,
) -> Decision<Registration> {
    let is_alive = image.cluster.broker(request.broker_id).is_some_and(|known| !known.fenced);
    if let Err(refusal) = check_registration(image, cluster_id, request, is_alive) {
        return Decision::unchanged(Err(refusal));
    }

    // In a cluster, the first heartbeat reports the cordoned directories.
    let cordoned_log_dirs = image.features.metadata_version().has_cordoned_directories().then(Vec::new);
    let record = RegisterBrokerRecord { cordoned_log_dirs, ..registration(image, request, next_offset) };
    Decision { reply: Ok(record.broker_epoch), records: vec![record.into()] }
}

/// Checks a registration. `is_alive` says whether the registered incarnation of the broker may still run.
pub(crate) fn check_registration(
    image: &Image,
    cluster_id: &str,
    request: &BrokerRegistrationRequest,
    is_alive: bool,
) -> Result<(), ApiError> {
    if request.cluster_id != cluster_id {
        let message = format!("Expected cluster ID {cluster_id}, but got cluster ID {}", request.cluster_id);
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
    }

    let other = |known: &RegisterBrokerRecord| is_alive && known.incarnation_id != request.incarnation_id;
    if image.cluster.broker(request.broker_id).is_some_and(|known| other(known)) {
        let message = "Another broker is registered with that broker id. If the broker was recently restarted this \
                       should self-resolve once the heartbeat manager expires the broker's session.";
        return Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, message));
    }

    if request.is_migrating_zk_broker {
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, "Brokers that use ZooKeeper cannot register."));
    }
    if request.broker_id < 0 {
        return invalid("The broker id must not be negative.");
    }

    check_witness(image, request)?;
    check_directories(image, request)?;
    for listener in request.listeners.iter() {
        check_security_protocol(listener.security_protocol)?;
    }
    check_features(image, request)
}

/// Checks that a broker fits to the other brokers and to the quorum.
pub(crate) fn check_cluster_member(
    image: &Image,
    request: &BrokerRegistrationRequest,
    kraft_version: i16,
) -> Result<(), ApiError> {
    for other in image.cluster.brokers_and_witness().filter(|other| other.broker_id != request.broker_id) {
        if let Some(directory) = other.log_dirs.iter().find(|id| request.log_dirs.contains(id)) {
            return invalid(format!("The log directory {directory} belongs to broker {}.", other.broker_id));
        }
    }
    check_feature(request, KRAFT_VERSION, kraft_version)
}

/// Apache Kafka cannot apply a registration with an unknown security protocol.
pub(crate) fn check_security_protocol(id: i16) -> Result<(), ApiError> {
    if (0..=3).contains(&id) { Ok(()) } else { invalid(format!("The security protocol {id} is unknown.")) }
}

fn check_directories(image: &Image, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let ids = &request.log_dirs;
    if ids.len() > LOG_DIRS_MAX || (ids.is_empty() && image.features.metadata_version().has_directories()) {
        return invalid(format!("A broker must have 1 to {LOG_DIRS_MAX} log directories."));
    }
    if ids.iter().copied().any(DirectoryId::is_reserved) {
        return invalid("Reserved directory ID in request");
    }
    if ids.iter().collect::<BTreeSet<_>>().len() < ids.len() {
        return invalid("Duplicate directory ID in request");
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> Result<(), ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRegistration, message))
}

/// The broker must support all enabled features, and must not need a disabled feature.
fn check_features(image: &Image, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    if !request.features.iter().any(|feature| feature.name == METADATA_VERSION) {
        return invalid("The broker does not name its levels of metadata.version.");
    }

    // The registration of a witness enables its feature.
    for feature in &request.features {
        if [KRAFT_VERSION, WITNESS_VERSION].contains(&&*feature.name) {
            continue;
        }
        let level = image.features.level(&feature.name);
        check_level(&feature.name, level, (feature.min_supported_version, feature.max_supported_version))?;
    }
    for (name, level) in image.features.iter() {
        check_feature(request, name, level)?;
    }
    Ok(())
}

fn check_feature(request: &BrokerRegistrationRequest, name: &str, level: i16) -> Result<(), ApiError> {
    let range = request.features.iter().find(|feature| feature.name == name);
    check_level(name, level, range.map_or((0, 0), |f| (f.min_supported_version, f.max_supported_version)))
}

fn check_level(name: &str, level: i16, (min, max): (i16, i16)) -> Result<(), ApiError> {
    if (min..=max).contains(&level) {
        return Ok(());
    }
    let message = format!(
        "Unable to register because the broker does not support finalized version {level} of {name}. The broker wants a \
         version between {min} and {max}, inclusive."
    );
    Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
}

/// The epochs with which a new process proves that it has all records that the registered incarnation has acknowledged.
///
/// An incarnation that was never unfenced has acknowledged nothing, so the epochs before it count too.
/// Its successor cannot know the newer epoch if the registration commits late, for example because the quorum needs
/// that successor for its majority.
pub(crate) fn clean_epochs(broker: &RegisterBrokerRecord) -> std::ops::RangeInclusive<i64> {
    let oldest = broker.features.iter().find_map(|it| it.name.strip_prefix(metadata::CLEAN_SINCE)?.parse().ok());
    oldest.unwrap_or(broker.broker_epoch)..=broker.broker_epoch
}

/// Notes a clean restart in its registration, so that the next active controller knows it too.
pub(crate) fn inherit_clean_epochs(record: &mut RegisterBrokerRecord, previous: &RegisterBrokerRecord) {
    // Apache Kafka names no epoch after a crash.
    let is_yeoul = record.features.iter().any(|feature| feature.name == WITNESS_VERSION);
    if is_yeoul {
        let name = format!("{}{}", metadata::CLEAN_SINCE, clean_epochs(previous).start());
        record.features.push(BrokerFeature { name, ..Default::default() });
    }
}

/// The record of a registration. An incarnation that repeats its request keeps its epoch and its state.
pub(crate) fn registration(
    image: &Image,
    request: &BrokerRegistrationRequest,
    next_offset: i64,
) -> RegisterBrokerRecord {
    let same = image.cluster.broker(request.broker_id).filter(|known| known.incarnation_id == request.incarnation_id);
    let version = image.features.metadata_version();

    let endpoint = |listener: &protocol::messages::broker_registration_request::Listener| BrokerEndpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    };
    let feature = |feature: &protocol::messages::broker_registration_request::Feature| BrokerFeature {
        name: feature.name.clone(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    };

    RegisterBrokerRecord {
        broker_id: request.broker_id,
        incarnation_id: request.incarnation_id,
        broker_epoch: same.map_or(next_offset, |known| known.broker_epoch),
        end_points: request.listeners.iter().map(endpoint).collect(),
        features: request.features.iter().map(feature).collect(),
        rack: request.rack.clone(),
        fenced: same.is_none_or(|known| known.fenced),
        in_controlled_shutdown: same.is_some_and(|known| known.in_controlled_shutdown),
        log_dirs: if version.has_directories() { request.log_dirs.clone() } else { Vec::new() },
        ..Default::default()
    }
}

/// Unfences a broker that has caught up, and elects it as the leader of partitions that have none.
pub fn unfence_broker(context: &Context<'_>, broker_id: i32, broker_epoch: i64) -> Decision<Result<(), ApiError>> {
    if_registered(context.image, broker_id, broker_epoch, |broker| Decision::of(unfence(context, broker)))
}

/// Fences the broker of a single node. Its partitions keep their leader, because another leader requires a second
/// broker.
pub fn fence_broker(image: &Image, broker_id: i32, broker_epoch: i64) -> Decision<Result<(), ApiError>> {
    if_registered(image, broker_id, broker_epoch, |broker| Decision::of(fencing(broker, true)))
}

pub(crate) fn unfence(context: &Context<'_>, broker: &RegisterBrokerRecord) -> Vec<MetadataRecord> {
    fencing(broker, false).into_iter().chain(elections_after_unfence(context, broker.broker_id)).collect()
}

/// The record that fences or unfences a broker, unless the broker is in that state.
pub(crate) fn fencing(broker: &RegisterBrokerRecord, fenced: bool) -> Option<MetadataRecord> {
    let record = BrokerRegistrationChangeRecord { fenced: if fenced { 1 } else { -1 }, ..change_of(broker) };
    (broker.fenced != fenced).then(|| record.into())
}

/// A record for this registration without any changed field.
pub(crate) fn change_of(broker: &RegisterBrokerRecord) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: broker.broker_id,
        broker_epoch: broker.broker_epoch,
        ..Default::default()
    }
}

/// Makes a decision if the broker is registered with this epoch.
pub(crate) fn if_registered<R>(
    image: &Image,
    broker_id: i32,
    broker_epoch: i64,
    decide: impl FnOnce(&RegisterBrokerRecord) -> Decision<R>,
) -> Decision<Result<R, ApiError>> {
    match check_epoch(image, broker_id, broker_epoch).map(decide) {
        Ok(Decision { records, reply }) => Decision { records, reply: Ok(reply) },
        Err(refusal) => Decision::unchanged(Err(refusal)),
    }
}

/// Returns the registration of a broker if it has this epoch.
pub(crate) fn check_epoch(image: &Image, broker_id: i32, broker_epoch: i64) -> Result<&RegisterBrokerRecord, ApiError> {
    let Some(broker) = image.cluster.broker(broker_id) else {
        let message = format!("No broker registration found for broker id {broker_id}");
        return Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
    };
    if broker.broker_epoch != broker_epoch {
        let known = broker.broker_epoch;
        let message = format!("Expected broker epoch {known}, but got broker epoch {broker_epoch}");
        return Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
    }
    Ok(broker)
}

//! Registration of controllers (KIP-919).

use config::BrokerConfig;
use metadata::{Image, RECORD_FEATURES};
use protocol::messages::controller_registration_request::{Feature, Listener};
use protocol::messages::register_controller_record::{ControllerEndpoint, ControllerFeature};
use protocol::messages::{
    ControllerRegistrationRequest, ControllerRegistrationResponse, MetadataRecord, RegisterControllerRecord,
    UnregisterControllerRecord, UnregisterControllerResponse,
};
use protocol::{ApiError, ErrorCode};

use crate::alter_partition::RENEWAL_FEATURE;
use crate::brokers::check_security_protocol;
use crate::{Context, Decision, ping_feature};

/// Returns the features for the registration of this controller.
pub fn controller_features(config: &BrokerConfig) -> Vec<Feature> {
    let feature = |(name, min_supported_version, max_supported_version): (&str, i16, i16)| Feature {
        name: name.to_owned(),
        min_supported_version,
        max_supported_version,
    };
    metadata::registered_features(false)
        .chain([(RENEWAL_FEATURE, 0, 1)])
        .chain(ping_feature(config))
        .chain(crate::setting_features(config))
        .map(feature)
        .collect()
}

/// Decides the registration of a controller. Returns no record if the registration is unchanged.
pub fn controller_registration(
    image: &Image,
    request: &ControllerRegistrationRequest,
) -> Decision<ControllerRegistrationResponse> {
    if let Err(ApiError { code, message }) = check(image, request) {
        let error_code = code.code();
        return Decision::unchanged(ControllerRegistrationResponse {
            error_code,
            error_message: message,
            ..Default::default()
        });
    }

    let record = RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        end_points: request.listeners.iter().cloned().map(endpoint).collect(),
        features: request.features.iter().cloned().map(feature).collect(),
        ..Default::default()
    };
    let reply = ControllerRegistrationResponse { error_message: Some(String::new()), ..Default::default() };
    Decision { records: unless_known(image, record), reply }
}

/// Removes the registration of a controller, so that its supported feature levels no longer limit upgrades.
pub fn unregister_controller(context: &Context<'_>, controller_id: i32) -> Decision<UnregisterControllerResponse> {
    let response = |code: ErrorCode, error_message| UnregisterControllerResponse {
        error_code: code.code(),
        error_message,
        throttle_time_ms: 0,
    };
    match check_unregistration(context, controller_id) {
        Ok(()) => Decision {
            records: vec![UnregisterControllerRecord { controller_id }.into()],
            reply: response(ErrorCode::None, Some(String::new())),
        },
        Err(ApiError { code, message }) => Decision::unchanged(response(code, message)),
    }
}

fn check_unregistration(context: &Context<'_>, id: i32) -> Result<(), ApiError> {
    if id == context.config.node.id {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "Controller cannot unregister itself while it is active.",
        ));
    }
    if !context.image.features.metadata_version().can_unregister_controllers() {
        let message = "Controllers can be unregistered only with metadata.version 4.4-IV2 or later.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    if context.image.cluster.controller(id).is_none() {
        let message = format!("Controller ID {id} is not currently registered.");
        return Err(ApiError::new(ErrorCode::ControllerIdNotRegistered, message));
    }
    Ok(())
}

fn check(image: &Image, request: &ControllerRegistrationRequest) -> Result<(), ApiError> {
    if !image.features.metadata_version().has_controller_registrations() {
        let message = "Controllers can register only with metadata.version 3.7-IV0 or later.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    if image.cluster.has_witness() && request.features.iter().all(|it| it.name != metadata::WITNESS_VERSION) {
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, crate::witness::ONLY_YEOUL));
    }

    let lacks = |name: &&str| {
        let supported = request.features.iter().find(|it| it.name == *name);
        image.features.level(name) > supported.map_or(0, |it| it.max_supported_version)
    };
    if let Some(feature) = RECORD_FEATURES.into_iter().find(lacks) {
        let message =
            format!("This node does not support {feature}. Run this version of Yeoul on it, or disable the feature.");
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }

    for listener in &request.listeners {
        check_security_protocol(listener.security_protocol)?;
    }
    Ok(())
}

fn unless_known(image: &Image, record: RegisterControllerRecord) -> Vec<MetadataRecord> {
    let is_known = image.cluster.controller(record.controller_id).is_some_and(|known| **known == record);
    if is_known { Vec::new() } else { vec![record.into()] }
}

fn endpoint(Listener { name, host, port, security_protocol }: Listener) -> ControllerEndpoint {
    ControllerEndpoint { name, host, port, security_protocol }
}

fn feature(Feature { name, min_supported_version, max_supported_version }: Feature) -> ControllerFeature {
    ControllerFeature { name, min_supported_version, max_supported_version }
}

//! ApiVersions (KIP-35, KIP-511, KIP-584, KIP-1242). The response is built from the table that dispatches requests.

use std::sync::Arc;

use protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ApiKey, DecodeError, ErrorCode, Message, Reader, VersionRange};

use crate::Broker;
use crate::api::{Call, Handle, Row, nodes, report, rows_on};
use crate::network::{CloseReason, Done, Software, Started};

/// The first version with the name and version of the client software.
const SOFTWARE_SINCE: i16 = 3;
/// The limit for the stored name or version of the client software.
const SOFTWARE_CHARS_MAX: usize = 256;
/// The limit for a client id in the log. A client can send 32,767 bytes.
const CLIENT_ID_CHARS_MAX: usize = 100;
/// The first version with the cluster and node that the client expects.
const TARGET_SINCE: i16 = 5;
/// The first version that lists supported features whose minimum level is 0, which means disabled.
const LEVEL_ZERO_SINCE: i16 = 4;

impl Handle for ApiVersionsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        call.done(&answer(self, broker, &call))
    }
}

/// Answers a client that has not logged in. As in Kafka, the response does not reveal whether the client has guessed
/// the cluster id.
pub(in crate::api) fn before_login(broker: &Broker, call: &Call, mut reader: Reader) -> Result<Done, DecodeError> {
    if !rows_on(call.listener).any(|row| row.key == call.key && row.versions(broker).contains(call.version)) {
        return Ok(unsupported(broker, call));
    }
    let request = ApiVersionsRequest::decode(&mut reader, call.version)?;
    Ok(call.respond(&answer(ApiVersionsRequest { cluster_id: None, node_id: -1, ..request }, broker, call)))
}

fn answer(request: ApiVersionsRequest, broker: &Broker, call: &Call) -> ApiVersionsResponse {
    if let Some(error) = refusal(&request, broker, call) {
        return ApiVersionsResponse { error_code: error.code(), ..Default::default() };
    }
    if call.version >= SOFTWARE_SINCE {
        let [name, version] = [request.client_software_name, request.client_software_version].map(shortened);
        let software =
            Software { name, version, named_at: broker.node.host.clock.monotonic(), round_trip: Default::default() };
        // Fails if the client has sent its software before, which changes nothing.
        let _ = call.peer.software.set(software);
    }
    supported(broker, call)
}

/// Limits the memory that a connection keeps, even before its login.
fn shortened(name: String) -> String {
    name.chars().take(SOFTWARE_CHARS_MAX).collect()
}

fn refusal(request: &ApiVersionsRequest, broker: &Broker, call: &Call) -> Option<ErrorCode> {
    let named = is_software_name(&request.client_software_name) && is_software_name(&request.client_software_version);
    if call.version >= SOFTWARE_SINCE && !named {
        return Some(ErrorCode::InvalidRequest);
    }

    let other_cluster = request.cluster_id.as_ref().is_some_and(|id| *id != broker.node.cluster_id);
    let other_node = request.node_id != -1 && request.node_id != broker.node.id;
    (call.version >= TARGET_SINCE && (other_cluster || other_node)).then_some(ErrorCode::RebootstrapRequired)
}

/// Whether the name consists of letters and digits, with dots and hyphens inside.
fn is_software_name(name: &str) -> bool {
    let alphanumeric = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = name.as_bytes();
    alphanumeric(bytes.first())
        && alphanumeric(bytes.last())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'))
}

fn supported(broker: &Broker, call: &Call) -> ApiVersionsResponse {
    let committed = broker.node.published();
    let feature = |(name, min_version, max_version): (&str, i16, i16)| SupportedFeatureKey {
        name: name.to_owned(),
        min_version,
        max_version,
    };
    let finalized = |(name, level): (&str, i16)| FinalizedFeatureKey {
        name: name.to_owned(),
        max_version_level: level,
        min_version_level: level,
    };
    // `kraft.version` is not in the metadata records. Like all features, it is omitted at level 0.
    let kraft_version = Some(("kraft.version", broker.node.quorum.kraft_version())).filter(|(_, level)| *level > 0);
    let shown = |feature: &(&str, i16, i16)| feature.1 > 0 || call.version >= LEVEL_ZERO_SINCE;
    // Kafka's tools list Yeoul's own features only while the cluster uses them.
    let is_used =
        |(name, ..): &(&str, i16, i16)| !name.starts_with("yeoul.") || committed.image.features.level(name) > 0;
    let is_offered = |row: &&Row| {
        row.advertised
            && (!row.key.is_private()
                || [client::REPORT_CLIENT_ID, crate::monitoring::inspection::CLIENT_ID].contains(&&*call.client_id))
    };
    let apis = rows_on(call.listener).filter(is_offered).map(|row| advertised(broker, row));
    let own = ApiKey::private().filter(|key| nodes::is_offered(broker, call, *key) || report::is_offered(call, *key));
    let own = own.filter_map(|key| {
        let VersionRange { min, max } = key.versions()?;
        Some(ApiVersion { api_key: key.0, min_version: min, max_version: max })
    });

    ApiVersionsResponse {
        api_keys: apis.chain(own).collect(),
        supported_features: metadata::registered_features(false).filter(is_used).filter(shown).map(feature).collect(),
        finalized_features: committed.image.features.iter().chain(kraft_version).map(finalized).collect(),
        finalized_features_epoch: committed.offset - 1,
        ..Default::default()
    }
}

fn advertised(broker: &Broker, row: &Row) -> ApiVersion {
    let versions = row.versions(broker);
    // Older versions of librdkafka reject a broker that does not support Produce version 0.
    let min_version = if row.key == ApiKey::PRODUCE { 0 } else { versions.min };
    ApiVersion { api_key: row.key.0, min_version, max_version: versions.max }
}

/// Returns the response to an unsupported version. It uses version 0, which every client can read.
pub(in crate::api) fn unsupported(broker: &Broker, call: &Call) -> Done {
    let own = rows_on(call.listener).filter(|row| row.key == ApiKey::API_VERSIONS);
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: own.map(|row| advertised(broker, row)).collect(),
        ..Default::default()
    };
    call.respond_in(&response, 0, &[])
}

/// Explains an unsupported version of any other API.
/// The client sees only a closed connection, so the log must name the remedy.
pub(in crate::api) fn close_reason(key: ApiKey, version: i16, supported: VersionRange, client_id: &str) -> CloseReason {
    let VersionRange { min, max } = supported;
    let client_id: String = client_id.chars().take(CLIENT_ID_CHARS_MAX).flat_map(char::escape_debug).collect();
    let remedy = if version < min {
        "upgrade the client, or set its Kafka version to 2.1.0 or later (kafka_version in Telegraf's consumer, Config.Version in Sarama)"
    } else {
        "upgrade the broker, or set an older Kafka version in the client"
    };
    CloseReason(format!(
        "the client '{client_id}' sent version {version} of {key}, but the broker supports {min} to {max}: {remedy}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(version: i16, client_id: &str) -> String {
        close_reason(ApiKey::FETCH, version, VersionRange { min: 4, max: 18 }, client_id).0
    }

    #[test]
    fn the_reason_for_an_unsupported_version_names_the_client_and_the_side_that_is_too_old() {
        let old = reason(3, "metrics");
        assert!(old.contains("'metrics' sent version 3") && old.contains("4 to 18: upgrade the client"), "{old}");
        assert!(reason(19, "metrics").contains("upgrade the broker"));
    }

    #[test]
    fn a_client_id_can_neither_forge_nor_flood_the_log() {
        assert!(reason(3, "a'\n\x1b").contains(r"'a\'\n\u{1b}'"));
        assert_eq!(reason(3, &"여".repeat(10_000)).matches('여').count(), CLIENT_ID_CHARS_MAX);
    }

    #[test]
    fn software_names_consist_of_letters_digits_dots_and_hyphens() {
        for name in ["librdkafka", "v2.3.0-RC1", "1", "apache-kafka-java"] {
            assert!(is_software_name(name), "{name}");
        }
        for name in ["", "-a", "a.", "a b", "ü"] {
            assert!(!is_software_name(name), "{name}");
        }
    }
}

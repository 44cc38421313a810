//! ListConfigResources (KIP-1142). Version 0 is ListClientMetricsResources (KIP-1000).

use std::sync::Arc;

use metadata::{ConfigResource, ResourceType};
use protocol::ErrorCode;
use protocol::messages::list_config_resources_response::ConfigResource as Listed;
use protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use quorum::CommittedImage;

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;

/// The first version with resource types.
const TYPES_SINCE: i16 = 1;
const ALL: [ResourceType; 5] = [
    ResourceType::TOPIC,
    ResourceType::BROKER_LOGGER,
    ResourceType::BROKER,
    ResourceType::CLIENT_METRICS,
    ResourceType::GROUP,
];

impl Handle for ListConfigResourcesRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let types = match call.version {
            ..TYPES_SINCE => Ok(vec![ResourceType::CLIENT_METRICS]),
            _ => requested_types(&self.resource_types),
        };
        call.done(&match types {
            Ok(types) => ListConfigResourcesResponse {
                config_resources: listed(&broker.node.published(), &types),
                ..Default::default()
            },
            Err(error) => ListConfigResourcesResponse { error_code: error.code(), ..Default::default() },
        })
    }
}

/// Returns the requested types without duplicates, or all types if the request names none.
fn requested_types(types: &[i8]) -> Result<Vec<ResourceType>, ErrorCode> {
    let known = |number: &i8| {
        let requested_types = ResourceType(*number);
        if ALL.contains(&requested_types) { Ok(requested_types) } else { Err(ErrorCode::UnsupportedVersion) }
    };
    let named: Vec<ResourceType> = types.iter().map(known).collect::<Result<_, _>>()?;
    Ok(ALL.into_iter().filter(|one| named.is_empty() || named.contains(one)).collect())
}

fn listed(committed: &CommittedImage, types: &[ResourceType]) -> Vec<Listed> {
    let named = |resource_type: ResourceType| {
        names(committed, resource_type)
            .into_iter()
            .map(move |resource_name| Listed { resource_name, resource_type: resource_type.0 })
    };
    types.iter().flat_map(|one| named(*one)).collect()
}

/// Returns all topics and brokers. Other resources are listed only if they have settings.
fn names(committed: &CommittedImage, resource_type: ResourceType) -> Vec<String> {
    let image = &committed.image;
    match resource_type {
        ResourceType::TOPIC => image.topics.iter().map(|topic| topic.name.to_string()).collect(),
        ResourceType::BROKER | ResourceType::BROKER_LOGGER => {
            let active = image.cluster.brokers().filter(|broker| !broker.fenced);
            active.map(|broker| broker.broker_id.to_string()).collect()
        }
        other => image.configs.of_type(other).map(|ConfigResource { name, .. }| name.clone()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_list_selects_all_types_and_unknown_types_are_rejected() {
        assert_eq!(requested_types(&[]), Ok(ALL.to_vec()));
        assert_eq!(requested_types(&[16, 16]), Ok(vec![ResourceType::CLIENT_METRICS]));
        assert_eq!(requested_types(&[8]), Ok(vec![ResourceType::BROKER_LOGGER]));
        for unknown in [0, 1, 77] {
            assert_eq!(requested_types(&[2, unknown]), Err(ErrorCode::UnsupportedVersion), "{unknown}");
        }
    }
}

//! Rules that involve several settings.

use super::sections::per_ip_overrides;
use crate::error::ConfigError;
use crate::keys::broker::*;
use crate::layers::Layers;

/// Contradictions in a file, those of the defaults for groups among them.
pub(super) fn check_start(layers: &Layers) -> Vec<ConfigError> {
    check(layers).into_iter().chain(groups(layers)).chain(assignors(layers)).collect()
}

/// Contradictions between settings.
pub(crate) fn check(layers: &Layers) -> Vec<ConfigError> {
    [retention(layers), queue(layers), idle(layers), per_ip(layers), overrides(layers)].into_iter().flatten().collect()
}

fn retention(layers: &Layers) -> Option<ConfigError> {
    let in_other_unit = layers.get(LOG_RETENTION_MINUTES).unwrap_or(layers.get(LOG_RETENTION_HOURS));
    let first = layers.get(LOG_RETENTION_MS).unwrap_or(in_other_unit.into());
    if first != 0 {
        return None;
    }

    let message = "log.retention.ms must be unlimited (-1) or, greater than or equal to 1";
    let hint = "if `log.retention.ms` is not set, `log.retention.minutes` or `log.retention.hours` sets its value";
    Some(ConfigError::new(message).with_hint(hint))
}

fn queue(layers: &Layers) -> Option<ConfigError> {
    let queued = layers.get(QUEUED_MAX_REQUEST_BYTES);
    if queued <= 0 || queued >= layers.long(SOCKET_REQUEST_MAX_BYTES) {
        return None;
    }
    Some(ConfigError::new("queued.max.request.bytes must be larger or equal to socket.request.max.bytes"))
}

fn idle(layers: &Layers) -> Option<ConfigError> {
    let idle = layers.get(CONNECTIONS_MAX_IDLE_MS);
    let delay = layers.long(CONNECTION_FAILED_AUTHENTICATION_DELAY_MS);
    if idle <= 0 || delay < idle {
        return None;
    }
    Some(ConfigError::new(format!(
        "connection.failed.authentication.delay.ms={delay} should always be less than \
         connections.max.idle.ms={idle} to prevent failed authentication responses from timing out"
    )))
}

fn per_ip(layers: &Layers) -> Option<ConfigError> {
    let has_overrides = layers.text(MAX_CONNECTIONS_PER_IP_OVERRIDES).is_some_and(|text| !text.is_empty());
    if layers.get(MAX_CONNECTIONS_PER_IP) != 0 || has_overrides {
        return None;
    }
    Some(ConfigError::new(
        "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property is set.",
    ))
}

fn groups(layers: &Layers) -> Option<ConfigError> {
    crate::group::check_defaults(layers).err().map(ConfigError::new)
}

fn assignors(layers: &Layers) -> Option<ConfigError> {
    let unknown =
        layers.get(GROUP_CONSUMER_ASSIGNORS).into_iter().find(|entry| crate::Assignor::parse(entry).is_none())?;
    let error = ConfigError::new(format!("group.consumer.assignors contains {unknown}, which Yeoul does not have"));
    Some(error.with_hint("use `uniform` and `range`. Yeoul cannot load Java classes"))
}

fn overrides(layers: &Layers) -> Option<ConfigError> {
    if per_ip_overrides(layers).is_some() {
        return None;
    }

    let text = layers.get(MAX_CONNECTIONS_PER_IP_OVERRIDES);
    let error = ConfigError::new(format!(
        "`max.connections.per.ip.overrides` is `{text}`, which is not a list of host:count pairs"
    ));
    Some(error.with_hint("example: `10.0.0.7:200,client.example:50`"))
}

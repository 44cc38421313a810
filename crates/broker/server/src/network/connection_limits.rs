//! Determines the connection limits, and updates them when settings change.

use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;

use config::BrokerConfig;
use config::keys::broker::{MAX_CONNECTION_CREATION_RATE, MAX_CONNECTIONS};
use host::HashMap;
use protocol::Listener;

use crate::network::{Bounds, ConnectionLimits, ListenerLimits, Role};
use crate::node::memory::MemoryShares;
use crate::node::{Node, Phase};

/// Sets the limits now and after each change of the settings, until the broker stops.
pub(crate) async fn follow(node: &Arc<Node>, bounds: Bounds) {
    let mut published = node.published.clone();
    let mut known = node.config();
    bounds.set(resolved(&known, &node.listeners).await);
    let shared = Arc::clone(node);
    node.scheduler.spawn("connection-limits", Phase::Last, async move {
        while published.changed().await.is_ok() {
            let config = shared.config();
            if config.limits != known.limits || config.values() != known.values() {
                bounds.set(resolved(&config, &shared.listeners).await);
                known = config;
            }
        }
    });
}

/// Resolves the host names in the settings, which can take long.
async fn resolved(config: &Arc<BrokerConfig>, listeners: &[(String, Listener)]) -> ConnectionLimits {
    let overrides = config.limits.connections_per_ip_overrides.clone();
    let addresses = tasks::spawn_blocking(move || overrides.iter().flat_map(addresses_of).collect()).await;
    let sustained_max = sustained(host::raise_open_files(), MemoryShares::of(host::memory_bytes()));
    ConnectionLimits { sustained_max, ..of(config, listeners, addresses.unwrap_or_default()) }
}

/// Returns the number of connections that the process can serve.
/// A quarter of the file descriptors is reserved for files.
fn sustained(open_files_max: u64, memory: MemoryShares) -> usize {
    let files = usize::try_from(open_files_max / 4 * 3).unwrap_or(usize::MAX);
    files.min(memory.connections)
}

fn addresses_of((host, count): &(String, usize)) -> Vec<(IpAddr, usize)> {
    match (host.as_str(), 0).to_socket_addrs() {
        Ok(found) => found.map(|address| (address.ip(), *count)).collect(),
        Err(error) => {
            tracing::warn!(host, %error, "cannot resolve a host in max.connections.per.ip.overrides");
            Vec::new()
        }
    }
}

/// Returns who uses the listener at this index. It belongs to brokers only if clients have another listener.
pub(crate) fn role(config: &BrokerConfig, listeners: &[(String, Listener)], index: usize) -> Role {
    let has_several = listeners.iter().filter(|(_, kind)| *kind == Listener::Broker).count() > 1;
    match &listeners[index] {
        (_, Listener::Controller) => Role::Controllers,
        (name, Listener::Broker) if has_several && *name == config.network.inter_broker_listener => Role::Brokers,
        (_, Listener::Broker) => Role::Clients,
    }
}

/// Returns the limits from the settings.
fn of(
    config: &BrokerConfig,
    listeners: &[(String, Listener)],
    per_address_overrides: HashMap<IpAddr, usize>,
) -> ConnectionLimits {
    let limits = &config.limits;
    let of_listener = |(index, (name, _)): (usize, &(String, Listener))| {
        let number = |key| config.values().own_of_listener(name, key);
        let connections_max = number(MAX_CONNECTIONS).and_then(|number| usize::try_from(number).ok());
        let rate_max = number(MAX_CONNECTION_CREATION_RATE).and_then(|number| u32::try_from(number).ok());
        ListenerLimits {
            connections_max: connections_max.unwrap_or(usize::MAX),
            rate_max: rate_max.unwrap_or(u32::MAX),
            role: role(config, listeners, index),
        }
    };
    ConnectionLimits {
        connections_max: limits.connections_max,
        sustained_max: usize::MAX,
        per_address_max: limits.connections_per_ip_max,
        per_address_overrides,
        rate_max: limits.connection_rate_max,
        listeners: listeners.iter().enumerate().map(of_listener).collect(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn connections_leave_file_descriptors_for_files_and_memory_for_requests() {
        assert_eq!(sustained(1_000, MemoryShares::of(1 << 30)), 750);
        assert_eq!(sustained(1_000_000, MemoryShares::of(256 << 20)), 8_192);
    }

    #[test]
    fn a_listener_has_its_own_limits_and_the_inter_broker_listener_takes_precedence() {
        let mut properties = BrokerConfig::standalone(Path::new("/data"));
        for (key, value) in [
            ("listeners", "IN://127.0.0.1:1,OUT://127.0.0.1:2,CONTROLLER://127.0.0.1:9093"),
            ("listener.security.protocol.map", "IN:PLAINTEXT,OUT:PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "IN"),
            ("max.connections", "100"),
            ("max.connections.per.ip.overrides", "10.0.0.7:5, [::1]:7"),
            ("listener.name.out.max.connections", "60"),
            ("listener.name.out.max.connection.creation.rate", "20"),
        ] {
            properties.set(key, value);
        }
        let (config, notices) = BrokerConfig::new(&properties).expect("the settings are valid");
        let about_listeners = notices.iter().find(|notice| notice.key.contains("connections"));
        assert_eq!(about_listeners, None);
        let listeners = [("IN", Listener::Broker), ("OUT", Listener::Broker), ("CONTROLLER", Listener::Controller)];
        let listeners = listeners.map(|(name, kind)| (name.to_owned(), kind));
        let found = of(&config, &listeners, HashMap::default());
        assert_eq!((found.connections_max, found.rate_max), (100, i32::MAX as u32));
        let of_listeners = [
            ListenerLimits { role: Role::Brokers, ..ListenerLimits::NONE },
            ListenerLimits { connections_max: 60, rate_max: 20, ..ListenerLimits::NONE },
            ListenerLimits { role: Role::Controllers, ..ListenerLimits::NONE },
        ];
        assert_eq!(found.listeners, of_listeners);
        let overrides = &config.limits.connections_per_ip_overrides;
        assert_eq!(*overrides, [("10.0.0.7".to_owned(), 5), ("::1".to_owned(), 7)]);
    }

    #[test]
    fn invalid_limits_are_rejected_at_startup() {
        for (key, value) in [
            ("max.connections.per.ip.overrides", "10.0.0.7"),
            ("max.connections.per.ip.overrides", "10.0.0.7:many"),
            ("listener.name.plaintext.max.connections", "few"),
        ] {
            let mut properties = BrokerConfig::standalone(Path::new("/data"));
            properties.set(key, value);
            assert!(BrokerConfig::new(&properties).is_err(), "{key}={value}");
        }
    }
}

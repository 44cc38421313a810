//! The listeners that a container needs beside those in its variables.
//! The rules leave invalid text to the parser of the settings.

use config::Properties;
use config::keys::broker::*;
use server::monitoring::http::DEFAULT_PORT;

/// The user of [`add_console`].
pub const CONSOLE_USER: &str = "admin";
const DEFAULT_PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";

/// Without `listeners`, listens on the advertised ports of all interfaces, as the images of Apache Kafka and Confluent
/// do.
///
/// A node with its own controller keeps the default for a single PLAINTEXT address, whose port is that of the host:
/// `-p 29092:9092`.
pub fn derive(properties: &mut Properties, expects_zookeeper: bool) {
    let advertised: Vec<_> = names_and_ports(properties.text(ADVERTISED_LISTENERS)).collect();
    let is_only_broker = expects_zookeeper || properties.text(PROCESS_ROLES).map(str::trim) == Some("broker");
    let fits_default = matches!(advertised[..], [("PLAINTEXT", _)]) && !is_only_broker;
    if properties.text(LISTENERS).is_none() && !advertised.is_empty() && !fits_default {
        let listeners: Vec<String> = advertised.iter().map(|(name, port)| format!("{name}://:{port}")).collect();
        properties.set(LISTENERS.name, listeners.join(","));
    }
}

/// Adds a controller on the loopback interface, if the settings say nothing about controllers.
pub fn add_controller(properties: &mut Properties) {
    let keys =
        [PROCESS_ROLES, CONTROLLER_LISTENER_NAMES, CONTROLLER_QUORUM_VOTERS, CONTROLLER_QUORUM_BOOTSTRAP_SERVERS];
    let has_listener =
        names_and_ports(properties.text(LISTENERS)).any(|(name, _)| name.eq_ignore_ascii_case("CONTROLLER"));
    if has_listener || keys.into_iter().any(|key| properties.text(key).is_some()) {
        return;
    }

    add_protocol(properties, "CONTROLLER", "PLAINTEXT");
    if properties.text(LISTENERS).is_some() {
        let address = unused_address(properties);
        let id = properties.text(NODE_ID).or(properties.text(BROKER_ID)).unwrap_or("1").trim();
        let voter = format!("{id}@{address}");
        properties.set(CONTROLLER_QUORUM_VOTERS.name, voter);
        append(properties, LISTENERS.name, &format!("CONTROLLER://{address}"));
    }
}

/// Opens the console of a broker on all interfaces.
/// Its logins are those of a Kafka listener, so this adds one on the loopback interface.
pub fn add_console(properties: &mut Properties, password: &str) {
    if !properties.text(PROCESS_ROLES).is_some_and(|roles| roles.contains("broker")) {
        return;
    }

    if properties.text(LISTENER_SECURITY_PROTOCOL_MAP).is_none() {
        // Only the default map has an implied entry for the controllers.
        let controllers = properties.text(CONTROLLER_LISTENER_NAMES).unwrap_or("CONTROLLER").to_owned();
        for name in controllers.split(',') {
            add_protocol(properties, name.trim(), "PLAINTEXT");
        }
    }
    add_protocol(properties, "CONSOLE", "SASL_PLAINTEXT");
    let listener = format!("CONSOLE://{}", unused_address(properties));
    append(properties, LISTENERS.name, &listener);
    append(properties, ADVERTISED_LISTENERS.name, &listener);

    let password = password.replace('\\', "\\\\").replace('"', "\\\"");
    properties.set("listener.name.console.sasl.enabled.mechanisms", "PLAIN");
    properties.set(
        "listener.name.console.plain.sasl.jaas.config",
        format!("org.apache.kafka.common.security.plain.PlainLoginModule required user_{CONSOLE_USER}=\"{password}\";"),
    );

    properties.set("yeoul.console.listener.name", "CONSOLE");
    if properties.text(YEOUL_HTTP_LISTENER).is_none() {
        properties.set(YEOUL_HTTP_LISTENER.name, format!(":{DEFAULT_PORT}"));
    }
}

fn names_and_ports(listeners: Option<&str>) -> impl Iterator<Item = (&str, u16)> {
    let entries = listeners.unwrap_or_default().split(',').map(str::trim);
    entries.filter_map(|entry| Some((entry.split_once("://")?.0, entry.rsplit_once(':')?.1.parse().ok()?)))
}

/// Returns a loopback address with a port above those of all listeners.
fn unused_address(properties: &Properties) -> String {
    let highest = names_and_ports(properties.text(LISTENERS)).map(|(_, port)| port).max().unwrap_or_default();
    let port = highest.saturating_add(1);
    format!("127.0.0.1:{}", if port == DEFAULT_PORT { port + 1 } else { port })
}

fn add_protocol(properties: &mut Properties, name: &str, protocol: &str) {
    let map = properties.text(LISTENER_SECURITY_PROTOCOL_MAP).unwrap_or(DEFAULT_PROTOCOLS).to_owned();
    let mut entries = map.split(',').filter_map(|entry| entry.split_once(':'));
    let is_mapped = entries.any(|(known, _)| known.trim().eq_ignore_ascii_case(name));
    if !is_mapped {
        properties.set(LISTENER_SECURITY_PROTOCOL_MAP.name, map);
        append(properties, LISTENER_SECURITY_PROTOCOL_MAP.name, &format!("{name}:{protocol}"));
    }
}

/// Extends a list, if it is set.
fn append(properties: &mut Properties, key: &str, entry: &str) {
    if let Some(list) = properties.get(key).map(|list| format!("{},{entry}", list.trim().trim_end_matches(','))) {
        properties.set(key, list);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listeners_for(advertised: &str, expects_zookeeper: bool) -> String {
        let mut properties = Properties::from_iter([("advertised.listeners", advertised)]);
        derive(&mut properties, expects_zookeeper);
        add_controller(&mut properties);
        properties.text(LISTENERS).unwrap_or("default").to_owned()
    }

    #[test]
    fn the_advertised_ports_become_listeners_and_the_controller_avoids_them() {
        assert_eq!(
            listeners_for("A://a:9094, B://[::1]:9093", false),
            "A://:9094,B://:9093,CONTROLLER://127.0.0.1:9096"
        );
        assert_eq!(listeners_for("PLAINTEXT://a:29092", true), "PLAINTEXT://:29092,CONTROLLER://127.0.0.1:29093");
        assert_eq!(listeners_for("PLAINTEXT://a:29092", false), "default");
    }

    #[test]
    fn a_node_of_a_cluster_gets_no_controller_of_its_own() {
        let mut properties = Properties::from_iter([("listeners", "A://:1"), ("controller.quorum.voters", "2@b:9093")]);
        add_controller(&mut properties);
        assert_eq!((properties.text(LISTENERS), properties.iter().count()), (Some("A://:1"), 2));
    }
}

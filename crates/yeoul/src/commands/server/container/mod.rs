//! The habits of other Kafka images, which a node follows in Yeoul's image.
//! `docs/how-to/operate/running.md#replace-another-kafka-image` describes them.

pub mod listeners;
pub mod volumes;

use std::net::SocketAddr;
use std::path::Path;

use config::keys::broker::*;
use config::{BrokerConfig, Listener, Properties, SecurityProtocol};
use yeoul_tools::terminal::json_log::is_json;

use super::environment::variable;

/// The data directory without `--data`.
pub const DATA: &str = "/data";
/// Where the images of Apache Kafka and Bitnami look for a mounted properties file.
const MOUNTED_FILES: [&str; 4] = [
    "/mnt/shared/config/server.properties",
    "/etc/kafka/docker/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];
/// The cluster id of Apache Kafka's image without `CLUSTER_ID`.
/// A new node needs it to join the nodes that this image has formatted.
const SHARED_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// Whether this process runs in the image, which sets the variable.
pub fn is_inside() -> bool {
    variable("YEOUL_CONTAINER").is_some_and(|value| value == "true")
}

/// Returns the properties file that the user has mounted.
/// An unreadable folder counts, because its file can require logins.
pub fn mounted_file() -> Option<&'static Path> {
    MOUNTED_FILES.into_iter().map(Path::new).find(|file| file.try_exists().unwrap_or(true))
}

/// Returns the password that opens the console to the host.
pub fn console_password() -> Option<String> {
    variable("YEOUL_CONSOLE_PASSWORD")
}

/// Fails if a broker with the listener for [`console_password`] has its own logins.
/// The start reports invalid settings later.
pub fn refuse_other_logins(properties: &Properties) -> Result<(), String> {
    let Ok((config, _)) = BrokerConfig::of_stopped_node(properties) else { return Ok(()) };

    let values = config.values();
    let client_auth = |name| values.own_text_of_listener(name, SSL_CLIENT_AUTH).or(values.text(SSL_CLIENT_AUTH));
    let has_console = config.network.listeners.iter().any(|listener| listener.name == "CONSOLE");
    for Listener { name, protocol, .. } in &config.network.listeners {
        let has_logins = match protocol {
            SecurityProtocol::Plaintext => false,
            SecurityProtocol::Ssl => client_auth(name).is_some_and(|text| !text.trim().eq_ignore_ascii_case("none")),
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => name != "CONSOLE",
        };
        if has_console && has_logins {
            return Err(format!(
                "listener {name} has its own logins, but YEOUL_CONSOLE_PASSWORD would give all permissions of User:admin to one \
                 password. Remove it, and set KAFKA_YEOUL_HTTP_LISTENER=:9095. The users of a listener with SCRAM or PLAIN can then sign in"
            ));
        }
    }
    Ok(())
}

/// Returns a remark for the greeting if the host cannot reach a console at this address, and else nothing.
pub fn console_note(address: Option<SocketAddr>) -> &'static str {
    let is_hidden = is_inside() && address.is_some_and(|address| address.ip().is_loopback());
    if is_hidden {
        " (only inside the container. For the host, set YEOUL_CONSOLE_PASSWORD and publish this port)"
    } else {
        ""
    }
}

/// Like [`console_note`], for the schema registry.
pub fn registry_note(address: Option<SocketAddr>) -> &'static str {
    if is_inside() && address.is_some_and(|address| address.ip().is_loopback()) {
        " (only inside the container. To open it without a login, add -p 127.0.0.1:8081:8081 \
         -e KAFKA_YEOUL_REGISTRY_LISTENER=:8081 -e KAFKA_YEOUL_REGISTRY_ANONYMOUS_ENABLE=true)"
    } else {
        ""
    }
}

/// Adds the listeners and the log directory to the settings of the user.
/// `data` is the directory for a container without a volume.
///
/// # Errors
/// If the settings need ZooKeeper, or the volumes are ambiguous.
pub fn complete(properties: &mut Properties, data: &Path) -> Result<(), String> {
    let names_zookeeper = properties.get("zookeeper.connect").is_some()
        || ["KAFKA_ZOOKEEPER_CONNECT", "KAFKA_CFG_ZOOKEEPER_CONNECT"].into_iter().any(|name| variable(name).is_some());
    let expects_zookeeper = names_zookeeper && properties.text(PROCESS_ROLES).is_none();
    if expects_zookeeper {
        refuse_zookeeper_cluster(properties)?;
        replace_zookeeper_authorizer(properties);
        tracing::warn!("Yeoul does not use ZooKeeper: this broker is a cluster of one node, with its own controller");
    }

    listeners::derive(properties, expects_zookeeper);
    listeners::add_controller(properties);
    volumes::select(properties, data)
}

/// Both authorizers have the same rules and settings. They differ in where they store the ACLs.
fn replace_zookeeper_authorizer(properties: &mut Properties) {
    if properties.text(AUTHORIZER_CLASS_NAME).map(str::trim) == Some("kafka.security.authorizer.AclAuthorizer") {
        properties.set(AUTHORIZER_CLASS_NAME.name, "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        tracing::warn!(
            "the ACLs in ZooKeeper have no effect: this broker checks only those that you add with `yeoul acls`"
        );
    }
}

/// Brokers that expect to meet in ZooKeeper would each start their own cluster, and clients would spread a topic over
/// them.
fn refuse_zookeeper_cluster(properties: &Properties) -> Result<(), String> {
    let counts_nodes = |key: &str| key == BROKER_ID.name || key.ends_with(".replication.factor");
    let is_several = |value: &str| value.trim().parse().is_ok_and(|number: i32| number > 1);
    let Some((key, value)) = properties.iter().find(|(key, value)| counts_nodes(key) && is_several(value)) else {
        return Ok(());
    };

    Err(format!(
        "`{key}={value}` suggests several brokers that meet in ZooKeeper, but Yeoul, like Apache Kafka 4, uses KRaft. \
         For a cluster, use the variables of examples/compose/three-nodes.yaml. For a single broker, remove KAFKA_ZOOKEEPER_CONNECT"
    ))
}

/// Returns the id on which containers agree without `CLUSTER_ID`. `None` if no other container can join this node.
pub fn shared_cluster_id(config: &BrokerConfig) -> Option<String> {
    let node = &config.node;
    let is_alone = node.roles.broker
        && node.voters.len() <= 1
        && node.voters.iter().all(|voter| voter.id == node.id && config::is_loopback(&voter.host));
    (!is_alone && !node.voters.is_empty()).then(|| SHARED_CLUSTER_ID.to_owned())
}

/// Warns if a broker listens only on the loopback interface, which a published port does not reach.
pub fn warn_of_loopback(config: &BrokerConfig) {
    if config.node.roles.broker && config.network.listeners.iter().all(config::Listener::is_loopback) {
        let hint = "omit the host in KAFKA_LISTENERS, as in PLAINTEXT://:9092. Keep it in KAFKA_ADVERTISED_LISTENERS";
        tracing::warn!(hint, "the broker listens only on the loopback interface, so its published ports do not work");
    }
}

/// Prints the phrases of Apache Kafka's log for which the modules of Testcontainers wait.
pub fn announce(node_id: i32) {
    let line = format!(
        "For tools that wait for Kafka's log: Transitioning from RECOVERY to RUNNING, Kafka Server started, [KafkaServer id={node_id}] started"
    );
    if is_json() {
        tracing::info!("{line}");
    } else {
        crate::logging::print(&line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_broker_can_do_without_its_zookeeper() {
        let starts = |key, value| refuse_zookeeper_cluster(&Properties::from_iter([(key, value)])).is_ok();
        assert!(starts("broker.id", "1") && starts("num.partitions", "3"));
        assert!(!starts("broker.id", "2") && !starts("offsets.topic.replication.factor", "3"));
    }

    #[test]
    fn a_node_that_others_can_join_has_the_shared_cluster_id() {
        let is_shared = |voters| {
            let mut properties = BrokerConfig::standalone(Path::new("/data"));
            properties.set("controller.quorum.voters", voters);
            shared_cluster_id(&BrokerConfig::new(&properties).unwrap().0).is_some()
        };
        assert_eq!(["1@localhost:9093", "1@a:9093", "1@a:9093,2@b:9093,3@c:9093"].map(is_shared), [false, true, true]);
    }

    #[test]
    fn a_broker_with_its_own_logins_refuses_the_console_password() {
        let starts = |protocol: &str, client_auth: &str| {
            let mut properties = BrokerConfig::standalone(Path::new("/data"));
            properties.set("listeners", format!("PLAINTEXT://:9092,CONTROLLER://:9093,{protocol}://:9094"));
            properties.set("advertised.listeners", "PLAINTEXT://a:9092");
            properties.set("ssl.client.auth", client_auth);
            listeners::add_console(&mut properties, "secret");
            refuse_other_logins(&properties).is_ok()
        };
        assert!(starts("SSL", "none"));
        assert!(!starts("SSL", "required") && !starts("SASL_PLAINTEXT", "none"));
    }
}

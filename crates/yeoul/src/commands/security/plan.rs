//! The nodes, settings and instructions of `yeoul security init`. Pure.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use text::shell_word;

use config::HostPort;

use super::services::Services;
use crate::private_files::escaped;

pub const AUTHORITY: &str = "ca.crt";
pub const CLIENT_KEY_STORE: &str = "client.pem";
pub const NODE_KEY_STORE: &str = "node.pem";
pub const SERVER_SETTINGS: &str = "server.properties";
pub const MECHANISMS: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];
/// The common name of all nodes, so that a new node needs no change of `super.users`.
pub const NODE_NAME: &str = "node";

const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const LOOPBACK: [&str; 3] = ["127.0.0.1", "localhost", "::1"];
/// The nodes after this number are only brokers.
const CONTROLLERS_MAX: usize = 3;

/// A node with three listeners: CLIENTS on `port`, CONTROLLER on the next port, and NODES on the port after that.
/// The HTTP listener has the fourth port, and the schema registry the fifth.
#[derive(Debug, PartialEq, Eq)]
pub struct Node {
    id: usize,
    host: String,
    port: u16,
    /// The subject alternative names of its certificate.
    pub names: Vec<String>,
}

impl Node {
    fn address(&self, offset: u16) -> String {
        HostPort(&self.host, self.port + offset).to_string()
    }

    fn http_port(&self) -> u16 {
        self.port + 3
    }

    fn is_local(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }

    /// A node for other machines listens on all interfaces, because its name can belong to a proxy or a gateway.
    fn bound(&self, offset: u16) -> String {
        let all = if self.host.contains(':') { "::" } else { "" };
        HostPort(if self.is_local() { &self.host } else { all }, self.port + offset).to_string()
    }
}

/// Returns the nodes on the hosts of `cluster`, or else one node on the first of `names`.
pub fn nodes(cluster: &[String], names: &[String], first_port: u16) -> Result<Vec<Node>, String> {
    let single = [names.first().map_or(LOOPBACK[0], String::as_str).to_owned()];
    let hosts = if cluster.is_empty() { &single[..] } else { cluster };
    let node = |(index, host): (usize, &String)| {
        if host.contains('*') || host.parse().is_ok_and(|address: IpAddr| address.is_unspecified()) {
            return Err(format!("clients cannot connect to `{host}`: name the host or address of the node"));
        }

        let port = usize::from(first_port) + 10 * hosts[..index].iter().filter(|earlier| *earlier == host).count();
        let port = u16::try_from(port).ok().filter(|port| *port < u16::MAX - 3);
        let mut names: Vec<String> = names.iter().chain([host]).cloned().chain(LOOPBACK.map(str::to_owned)).collect();
        names.sort();
        names.dedup();
        Ok(Node { id: index + 1, host: host.clone(), port: port.ok_or("the ports exceed 65535: lower --port")?, names })
    };
    hosts.iter().enumerate().map(node).collect()
}

/// Accepts names that need no escapes in certificates, JAAS lines and `super.users`.
pub fn user_name(text: &str) -> Result<String, &'static str> {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "._-@".contains(character);
    match text {
        NODE_NAME | "ANONYMOUS" => Err("this name is reserved"),
        _ if (1..=64).contains(&text.len()) && text.chars().all(is_plain) => Ok(text.to_owned()),
        _ => Err("a name has up to 64 letters, digits and the characters . _ - @"),
    }
}

/// Returns an absolute path as the text for settings.
pub fn directory(path: &Path) -> Result<String, String> {
    let path: PathBuf = path.components().collect();
    let text = path.to_str().filter(|text| !text.contains(',') && !text.contains(char::is_control));
    let unusable = || {
        format!("`log.dirs` cannot contain the path {path:?}: choose a directory without commas and control characters")
    };
    text.map(str::to_owned).ok_or_else(unusable)
}

const WITNESS_RACK: &str = "broker.rack=witnesses\n";
const READS_IN_ZONE: &str = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n";

/// All choices.
pub struct Plan {
    /// An absolute path.
    pub directory: String,
    pub nodes: Vec<Node>,
    /// Whether the last node is a witness, which has no listener CLIENTS.
    pub has_witness: bool,
    pub user: String,
    pub password: String,
    pub services: Services,
}

impl Plan {
    /// Returns the folder with all files that a node needs.
    pub fn folder(&self, node: &Node) -> String {
        if self.nodes.len() == 1 { self.directory.clone() } else { format!("{}/node-{}", self.directory, node.id) }
    }

    /// Returns the log directory of a node.
    pub fn data(&self, node: &Node) -> String {
        format!("{}/data", self.folder(node))
    }

    fn brokers(&self) -> &[Node] {
        &self.nodes[..self.nodes.len() - usize::from(self.has_witness)]
    }

    /// With a witness, one node of each zone votes.
    fn is_controller(&self, node: &Node) -> bool {
        node.id <= CONTROLLERS_MAX - usize::from(self.has_witness) || !self.brokers().contains(node)
    }

    fn bootstrap_servers(&self, offset: u16) -> String {
        self.brokers().iter().map(|node| node.address(offset)).collect::<Vec<_>>().join(",")
    }

    /// Returns the `server.properties` of a node.
    pub fn server_settings(&self, node: &Node) -> String {
        let id = node.id;
        let user = &self.user;
        let folder = escaped(&self.folder(node));
        let data = escaped(&self.data(node));
        let is_controller = self.is_controller(node);
        let is_witness = !self.brokers().contains(node);
        let roles = match (is_witness, is_controller) {
            (true, _) => "witness",
            (_, true) => "broker,controller",
            _ => "broker",
        };

        let listeners = |address: fn(&Node, u16) -> String| {
            let mut listeners = Vec::new();
            if !is_witness {
                listeners.push(format!("CLIENTS://{}", address(node, 0)));
            }
            listeners.push(format!("NODES://{}", address(node, 2)));
            if is_controller {
                listeners.push(format!("CONTROLLER://{}", address(node, 1)));
            }
            listeners.join(",")
        };
        let bound = listeners(Node::bound);
        let advertised = listeners(Node::address);

        let voters = self.nodes.iter().filter(|node| self.is_controller(node));
        let voters = voters.map(|node| format!("{}@{}", node.id, node.address(1)));
        let voters = voters.collect::<Vec<_>>().join(",");
        let mechanisms = MECHANISMS.join(",");
        let replicas = if self.has_witness { 2 } else { self.nodes.len().min(3) };
        let in_sync = self.nodes.len().min(3).div_ceil(2);
        let http = self.http_settings(node);
        let mut services = self.services.settings(id - 1, (!is_witness).then(|| node.bound(4)));
        if self.has_witness && self.services.has_two_zones() {
            services.insert_str(0, if is_witness { WITNESS_RACK } else { READS_IN_ZONE });
        }

        format!(
            "process.roles={roles}
node.id={id}
controller.quorum.voters={voters}
# This directory is formatted and contains the first user. To use another disk, move it there while the node is stopped.
log.dirs={data}

# Clients log in on CLIENTS with a password. NODES and CONTROLLER require a certificate.
listeners={bound}
advertised.listeners={advertised}
listener.security.protocol.map=CLIENTS:SASL_SSL,NODES:SSL,CONTROLLER:SSL
inter.broker.listener.name=NODES
controller.listener.names=CONTROLLER

{http}

ssl.keystore.type=PEM
ssl.keystore.location={folder}/{NODE_KEY_STORE}
ssl.truststore.type=PEM
ssl.truststore.location={folder}/{AUTHORITY}
listener.name.nodes.ssl.client.auth=required
listener.name.controller.ssl.client.auth=required

sasl.enabled.mechanisms={mechanisms}
listener.name.clients.scram-sha-256.sasl.jaas.config={SCRAM_MODULE} required;
listener.name.clients.scram-sha-512.sasl.jaas.config={SCRAM_MODULE} required;

# All other users need ACLs: see `yeoul acls --help`.
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:{user};User:CN={user};User:CN={NODE_NAME}

default.replication.factor={replicas}
min.insync.replicas={in_sync}
offsets.topic.replication.factor={replicas}
transaction.state.log.replication.factor={replicas}
transaction.state.log.min.isr={in_sync}
share.coordinator.state.topic.replication.factor={replicas}
share.coordinator.state.topic.min.isr={in_sync}
{services}"
        )
    }

    fn http_settings(&self, node: &Node) -> String {
        let port = node.http_port();
        let users = "# The console accepts the users of CLIENTS.";
        // A witness has no logins that could protect the listener.
        if self.services.remote_http && self.brokers().contains(node) {
            let all = if node.host.contains(':') { "[::]" } else { "" };
            return format!("{users}\nyeoul.http.listener={all}:{port}\nyeoul.http.ssl.enable=true");
        }

        format!(
            "{users} For other machines, set `:{port}` and yeoul.http.ssl.enable=true.\n\
             yeoul.http.listener=127.0.0.1:{port}"
        )
    }

    /// Says where the first node serves the console and the registry.
    fn sites(&self) -> String {
        let Some(node) = self.nodes.first() else { return String::new() };
        let mut text = "Sign in to the console with the same name and password".to_owned();
        if self.services.remote_http {
            text += &format!(": https://{}", node.address(3));
        } else {
            text += &format!(", on the machine of the first node: http://127.0.0.1:{}", node.http_port());
        }
        if self.services.registry {
            text += &format!("\nThe schema registry accepts the same users: https://{}", node.address(4));
        }
        text
    }

    /// Returns the names and contents of the files with client settings.
    pub fn client_files(&self) -> [(&'static str, String); 3] {
        let Plan { directory, user, password, .. } = self;
        let folder = escaped(directory);
        let mechanism = MECHANISMS[1];
        let with_password = self.bootstrap_servers(0);
        let with_certificate = self.bootstrap_servers(2);
        let trust = format!("ssl.truststore.type=PEM\nssl.truststore.location={folder}/{AUTHORITY}");

        let client = format!(
            "# For Java clients, and the tools of Yeoul and Apache Kafka
bootstrap.servers={with_password}
security.protocol=SASL_SSL
sasl.mechanism={mechanism}
sasl.jaas.config={SCRAM_MODULE} required username=\"{user}\" password=\"{password}\";
{trust}
"
        );

        let certificate = format!(
            "# Logs in with a certificate. For the bootstrap servers {with_certificate}, and for --bootstrap-controller
security.protocol=SSL
ssl.keystore.type=PEM
ssl.keystore.location={folder}/{CLIENT_KEY_STORE}
{trust}
"
        );

        let librdkafka = format!(
            "# For librdkafka and its bindings, and for `kcat -F`
bootstrap.servers={with_password}
security.protocol=SASL_SSL
sasl.mechanism={mechanism}
sasl.username={user}
sasl.password={password}
ssl.ca.location={directory}/{AUTHORITY}
"
        );

        [("client.properties", client), ("certificate.properties", certificate), ("librdkafka.properties", librdkafka)]
    }

    /// Describes the files and the next commands. `program` is the command that runs this program.
    pub fn instructions(&self, program: &str) -> String {
        let directory = &self.directory;
        let user = &self.user;
        let start = |node: &Node| {
            let place = if node.is_local() { String::new() } else { format!("   # on {}", node.host) };
            format!("  {program} server {}{place}\n", shell_word(&format!("{}/{SERVER_SETTINGS}", self.folder(node))))
        };
        let heading = match &self.nodes[..] {
            [_] => "Start the broker:",
            nodes if nodes.iter().all(Node::is_local) => "Start each node in its own terminal:",
            _ => "Copy each folder node-N to the same path on its host, and start all nodes:",
        };

        let starts: String = self.nodes.iter().map(start).collect();
        let sites = self.sites();
        let settings = shell_word(&format!("{directory}/client.properties"));
        let connect = format!("--command-config {settings}");
        format!(
            "Created a certificate authority, certificates and the user {user} in {directory}:
  client.properties       the password of {user}, for Java clients and the tools of Yeoul and Apache Kafka
  librdkafka.properties   the same for librdkafka and `kcat -F`
  certificate.properties  a login with the certificate {CLIENT_KEY_STORE}
  {AUTHORITY}                  the certificate that all clients must trust
  ca.key                  signs further certificates. No node needs it, so move it to a safe place

{heading}
{starts}
Connect as {user}:
  {program} topics create orders {connect}

To omit that flag from now on: {program} profile add secure {connect} --use

{sites}

Add a user, and give it permissions:
  {program} users add shop {connect}
  {program} acls {connect} --add --allow-principal User:shop --producer --topic orders
"
        )
    }
}

#[cfg(test)]
mod tests {
    use config::{BrokerConfig, Properties};

    use super::*;

    fn plan(cluster: &[&str], names: &[&str]) -> Plan {
        let owned = |words: &[&str]| words.iter().map(|word| word.to_string()).collect::<Vec<_>>();
        let nodes = nodes(&owned(cluster), &owned(names), 9092).unwrap();
        Plan {
            directory: r"/여울 a\b".into(),
            nodes,
            has_witness: false,
            user: "admin".into(),
            password: "secret".into(),
            services: Services::default(),
        }
    }

    fn config(plan: &Plan, index: usize) -> BrokerConfig {
        let properties = Properties::read("file", plan.server_settings(&plan.nodes[index]).as_bytes()).unwrap();
        BrokerConfig::of_stopped_node(&properties).unwrap().0
    }

    #[test]
    fn a_node_listens_beyond_loopback_only_if_it_has_another_host() {
        let bound = |names| config(&plan(&[], names), 0).network.listeners[0].host.clone();
        assert_eq!([bound(&[]), bound(&["a.example", "::1"]), bound(&["fd00::1"])], ["127.0.0.1", "", "::"]);
        assert!(nodes(&[], &["0.0.0.0".into()], 9092).is_err() && nodes(&[], &[], 65_534).is_err());
    }

    #[test]
    fn the_flags_open_the_listeners_of_brokers_with_tls_and_switch_the_backup_on() {
        let store = Some("s3://bucket/여울".to_owned());
        let services = Services { remote_http: true, registry: true, backup: true, store, ..Services::default() };
        let plan = Plan { has_witness: true, services, ..plan(&["a", "b", "w"], &[]) };
        let broker = config(&plan, 1);
        assert!(broker.monitoring.http_uses_tls && broker.monitoring.registry_listener.is_some());
        assert_eq!(broker.tier.url, plan.services.store);
        assert!(plan.server_settings(&plan.nodes[1]).contains("\nyeoul.backup.enable=true\n"));
        assert!(config(&plan, 2).monitoring.registry_listener.is_none());
    }

    #[test]
    fn clients_do_not_learn_of_the_witness() {
        let plan = Plan { has_witness: true, ..plan(&["a", "b", "w"], &[]) };
        let witness = config(&plan, 2);
        assert_eq!(plan.bootstrap_servers(0), "a:9092,b:9092");
        assert!(witness.node.roles.witness && witness.network.listeners.iter().all(|it| it.name == "NODES"));
        assert!(plan.server_settings(&plan.nodes[0]).contains("factor=2\nmin.insync.replicas=2"));
    }

    #[test]
    fn each_of_two_zones_and_their_witness_has_one_voter() {
        let services = Services { racks: ["a", "b", "a", "b"].map(str::to_owned).to_vec(), ..Services::default() };
        let plan = Plan { has_witness: true, services, ..plan(&["a1", "b1", "a2", "b2", "w"], &[]) };
        let votes = [0, 1, 2, 3, 4].map(|index| config(&plan, index).node.roles.controller);
        assert_eq!(votes, [true, true, false, false, true]);
        assert!(plan.server_settings(&plan.nodes[3]).contains("\ndefault.replication.factor=2\n"));
        assert!(plan.server_settings(&plan.nodes[4]).contains("\nbroker.rack=witnesses\n"));
    }

    #[test]
    fn a_cluster_has_three_controllers_and_separate_ports_on_each_host() {
        let plan = plan(&["a", "b", "a", "c"], &["all.example"]);
        assert_eq!(plan.bootstrap_servers(0), "a:9092,b:9092,a:9102,c:9092");
        assert_eq!(plan.nodes[1].names, ["127.0.0.1", "::1", "all.example", "b", "localhost"]);
        let last = config(&plan, 3).node;
        assert_eq!((last.roles.controller, last.voters.len()), (false, 3));
        assert_eq!(last.log_dirs, [PathBuf::from(r"/여울 a\b/node-4/data")]);
        assert!(!plan.instructions("yeoul").contains("secret"));
    }
}

//! The place of this node in the network, and the addresses of other nodes.

use std::fmt;
use std::sync::Arc;

use client::Security;
use config::{BrokerConfig, HostPort};
use kraft::{Destination, Listener, Machine};
use net::{Sockets, TcpSockets};

use crate::wire::Announcement;
use crate::{Endpoint, QuorumSettings};

/// A host and a port. It prints as `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// A host name or IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HostPort(&self.host, self.port).fmt(f)
    }
}

/// How this node and the controllers reach each other.
#[derive(Clone, Debug)]
pub struct QuorumNetwork {
    /// TCP, or a simulated network.
    pub sockets: Arc<dyn Sockets>,
    /// TLS and SASL for the connections to controllers.
    pub security: Security,
    /// The cluster id of the log directories. The quorum rejects requests of other clusters.
    pub cluster_id: String,
    /// The first of `controller.listener.names`. This node connects to the listeners with this name.
    pub listener_name: String,
    /// The advertised controller listeners of this node. Empty if the node is only a broker.
    pub endpoints: Vec<Endpoint>,
    /// `controller.quorum.bootstrap.servers`. If it is empty, this node asks the configured voters for the leader.
    pub bootstrap_servers: Vec<Address>,
}

impl QuorumNetwork {
    /// Reads the addresses from a node's configuration.
    /// If an endpoint has no host or the port 0, the caller must complete it.
    pub fn of(
        config: &BrokerConfig,
        cluster_id: String,
        sockets: Arc<dyn Sockets>,
        security: Security,
    ) -> QuorumNetwork {
        let endpoint = |config::Listener { name, host, port, .. }| Endpoint { name, host, port };
        let address = |(host, port)| Address { host, port };
        QuorumNetwork {
            sockets,
            security,
            cluster_id,
            listener_name: config.network.controller_listener_names.first().cloned().unwrap_or_default(),
            endpoints: config.network.advertised_controllers.iter().cloned().map(endpoint).collect(),
            bootstrap_servers: config.node.bootstrap_servers.iter().cloned().map(address).collect(),
        }
    }

    /// The network of a node that exchanges no messages.
    pub(crate) fn isolated() -> QuorumNetwork {
        QuorumNetwork {
            sockets: Arc::new(TcpSockets),
            security: Security::default(),
            cluster_id: String::new(),
            listener_name: String::new(),
            endpoints: Vec::new(),
            bootstrap_servers: Vec::new(),
        }
    }

    /// The addresses that this node asks for the leader.
    pub fn servers_to_ask(&self, settings: &QuorumSettings) -> Vec<Address> {
        if !self.bootstrap_servers.is_empty() {
            return self.bootstrap_servers.clone();
        }
        let others = settings.voters.iter().filter(|voter| voter.id != settings.node_id);
        others.map(|voter| Address { host: voter.host.clone(), port: voter.port }).collect()
    }
}

/// Finds the addresses of other nodes (pure).
pub(crate) struct Addresses {
    listener_name: String,
    bootstrap_servers: Vec<Address>,
    /// The voters in the log of this node can be too old to contain the leader.
    announcement: Option<Announcement>,
}

impl Addresses {
    pub(crate) fn new(network: &QuorumNetwork, settings: &QuorumSettings) -> Addresses {
        let bootstrap_servers = network.servers_to_ask(settings);
        Addresses { listener_name: network.listener_name.clone(), bootstrap_servers, announcement: None }
    }

    /// Stores the address in a message, if the machine has accepted this leader.
    pub(crate) fn learn(&mut self, machine: &Machine, announcement: Option<Announcement>) {
        if let Some(current) = announcement.filter(|announcement| is_current(announcement, machine)) {
            self.announcement = Some(current);
        }
    }

    pub(crate) fn of(&self, machine: &Machine, destination: Destination) -> Option<Address> {
        match destination {
            Destination::Node(id) => self.of_listener(machine, id, &self.listener_name),
            Destination::BootstrapServer(index) => self.bootstrap_servers.get(index).cloned(),
        }
    }

    /// `controller.quorum.voters` overrides an announcement, and an announcement overrides the voters in the log.
    pub(crate) fn of_listener(&self, machine: &Machine, id: i32, name: &str) -> Option<Address> {
        let listener = machine.listeners_of(id).iter().find(|listener| listener.name == name).cloned();
        let of_voter = listener.map(|Listener { host, port, .. }| Address { host, port });

        let applies =
            |known: &Announcement| known.leader_id == id && name == self.listener_name && is_current(known, machine);
        let announced = self.announcement.clone().filter(applies).map(|known| known.address);

        if machine.kraft_version() == 0 { of_voter.or(announced) } else { announced.or(of_voter) }
    }
}

fn is_current(announcement: &Announcement, machine: &Machine) -> bool {
    let election = machine.election();
    (election.epoch, election.leader_id) == (announcement.epoch, Some(announcement.leader_id))
}

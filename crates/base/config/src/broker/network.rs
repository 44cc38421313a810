//! Listeners and the addresses that clients receive.

use super::Node;
use crate::error::{ConfigError, Notice};
use crate::keys::broker::*;
use crate::layers::Layers;
use crate::listener::{Listener, ProtocolMap, SecurityProtocol, parse_listeners, parse_protocol_map};

/// The listeners of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    /// `listeners` that serve clients and other brokers.
    pub listeners: Vec<Listener>,
    /// `listeners` that serve controllers and the quorum.
    pub controller_listeners: Vec<Listener>,
    /// `advertised.listeners`: the addresses that clients receive. An empty host or port 0 stands for the address to
    /// which the listener is bound.
    pub advertised: Vec<Listener>,
    /// The addresses at which other nodes find this controller: for each controller listener that of
    /// `advertised.listeners`, or else that of `listeners`.
    pub advertised_controllers: Vec<Listener>,
    /// `controller.listener.names` in upper case.
    pub controller_listener_names: Vec<String>,
    /// `inter.broker.listener.name`, or the name of `security.inter.broker.protocol`.
    pub inter_broker_listener: String,
    /// The protocol with which this node connects to other brokers.
    pub inter_broker_protocol: SecurityProtocol,
    /// The protocol of the first controller listener, with which this node connects to controllers.
    pub controller_protocol: SecurityProtocol,
}

impl Network {
    pub(super) fn read(layers: &Layers, node: &Node) -> Result<Network, ConfigError> {
        let names = controller_names(layers);
        let protocols = protocols(layers, &names)?;
        let all = parse_listeners(&layers.get(LISTENERS), &protocols, true)?;
        check_controller_names(node, &names, &all)?;

        let (controllers, brokers): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|listener| names.contains(&listener.name));
        let (of_controllers, of_brokers) = advertised(layers, &protocols, &names)?;
        let inter_broker_listener = inter_broker_listener(layers, &protocols)?;

        let network = Network {
            advertised: if layers.get(ADVERTISED_LISTENERS).is_empty() { brokers.clone() } else { of_brokers },
            advertised_controllers: advertised_or_bound(&controllers, &of_controllers),
            // `check_advertised` rejects a broker without this listener.
            inter_broker_protocol: protocols
                .get(&inter_broker_listener)
                .copied()
                .unwrap_or(SecurityProtocol::Plaintext),
            inter_broker_listener,
            controller_protocol: controller_protocol(&names, &protocols)?,
            listeners: brokers,
            controller_listeners: controllers,
            controller_listener_names: names,
        };
        network.check_advertised(node)?;
        Ok(network)
    }

    /// The listeners, those of controllers among them, that programs on other machines may reach.
    pub fn reachable(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().chain(&self.controller_listeners).filter(|listener| !listener.is_loopback())
    }

    /// A notice for each address that clients receive although its port belongs to a controller listener. It can be
    /// right if another program forwards the port.
    pub(super) fn notices(&self) -> impl Iterator<Item = Notice> {
        let has_port = |listeners: &[Listener], port| listeners.iter().any(|listener| listener.port == port);
        let of_controller = move |listener: &&Listener| {
            listener.port != 0
                && has_port(&self.controller_listeners, listener.port)
                && !has_port(&self.listeners, listener.port)
        };
        self.advertised.iter().filter(of_controller).map(|listener| Notice {
            key: "advertised.listeners".to_owned(),
            message: format!(
                "`advertised.listeners` sends clients to {listener}, but port {} belongs to a controller listener, which rejects clients",
                listener.port
            ),
            hint: self.listeners.first().map(|bound| {
                format!("use port {}, unless another program forwards the port", bound.port)
            }),
        })
    }

    fn check_advertised(&self, node: &Node) -> Result<(), ConfigError> {
        if !node.roles.broker {
            return Ok(());
        }
        if self.advertised.is_empty() && node.roles.witness {
            let name = &self.inter_broker_listener;
            return Err(ConfigError::new(
                "A witness needs the inter-broker listener, because a returning broker fetches from it.",
            )
            .with_hint(format!(
                "add `{name}://HOST:PORT` to `listeners`, with an address that the brokers can reach"
            )));
        }
        if self.advertised.is_empty() {
            return Err(ConfigError::new(
                "There must be at least one broker advertised listener. Perhaps all listeners appear in \
                 controller.listener.names?",
            ));
        }
        if self.advertised.iter().any(|listener| listener.host == "0.0.0.0") {
            return Err(ConfigError::new(
                "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a routable IP address.",
            ));
        }

        let names: Vec<&str> = self.advertised.iter().map(|listener| listener.name.as_str()).collect();
        if names.contains(&self.inter_broker_listener.as_str()) {
            return Ok(());
        }
        Err(ConfigError::new(format!(
            "inter.broker.listener.name must be a listener name defined in advertised.listeners. The valid options \
             based on currently configured listeners are {}",
            names.join(",")
        ))
        .with_hint(format!("`inter.broker.listener.name` is `{}`", self.inter_broker_listener)))
    }
}

/// `controller.listener.names` in upper case.
pub(super) fn controller_names(layers: &Layers) -> Vec<String> {
    layers.get(CONTROLLER_LISTENER_NAMES).iter().map(|name| name.to_uppercase()).collect()
}

/// The protocol of each listener name. Controller listeners use PLAINTEXT if `listener.security.protocol.map` is not
/// set (KIP-631).
pub(super) fn protocols(layers: &Layers, controllers: &[String]) -> Result<ProtocolMap, ConfigError> {
    let mut map = parse_protocol_map(&layers.get(LISTENER_SECURITY_PROTOCOL_MAP))?;
    if !layers.is_set(LISTENER_SECURITY_PROTOCOL_MAP) {
        for name in controllers {
            map.entry(name.clone()).or_insert(SecurityProtocol::Plaintext);
        }
    }
    Ok(map)
}

fn check_controller_names(node: &Node, names: &[String], listeners: &[Listener]) -> Result<(), ConfigError> {
    let listens = |name: &String| listeners.iter().any(|listener| listener.name == *name);
    let hint = "example for a single node: `listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093`";
    let fail = |message: &str| Err(ConfigError::new(message).with_hint(hint));
    if !node.roles.controller {
        if names.iter().any(listens) {
            return fail(
                "controller.listener.names must not contain a value appearing in the 'listeners' configuration when running KRaft with just the broker role",
            );
        }
        return Ok(());
    }

    if !names.iter().any(listens) {
        return fail(
            "controller.listener.names must contain at least one value appearing in the 'listeners' configuration when running the KRaft controller role",
        );
    }
    if !names.iter().all(listens) {
        return fail(
            "controller.listener.names must only contain values appearing in the 'listeners' configuration when running the KRaft controller role",
        );
    }
    if !node.roles.broker && !listeners.iter().all(|listener| names.contains(&listener.name)) {
        return fail(
            "The listeners config must only contain KRaft controller listeners from controller.listener.names when process.roles=controller",
        );
    }
    Ok(())
}

/// The entries of `advertised.listeners`: those of controllers, and the others.
fn advertised(
    layers: &Layers,
    protocols: &ProtocolMap,
    controllers: &[String],
) -> Result<(Vec<Listener>, Vec<Listener>), ConfigError> {
    let parsed = parse_listeners(&layers.get(ADVERTISED_LISTENERS), protocols, false)?;
    Ok(parsed.into_iter().partition(|listener| controllers.contains(&listener.name)))
}

/// The listeners, each with its advertised address if there is one.
/// A host of 0.0.0.0 stands for the name of the machine.
fn advertised_or_bound(listeners: &[Listener], advertised: &[Listener]) -> Vec<Listener> {
    let address = |listener: &Listener| {
        let advertised = advertised.iter().find(|entry| entry.name == listener.name);
        let host = if listener.host == "0.0.0.0" { String::new() } else { listener.host.clone() };
        advertised.cloned().unwrap_or_else(|| Listener { host, ..listener.clone() })
    };
    listeners.iter().map(address).collect()
}

fn controller_protocol(names: &[String], protocols: &ProtocolMap) -> Result<SecurityProtocol, ConfigError> {
    let Some(name) = names.first() else { return Ok(SecurityProtocol::Plaintext) };
    protocols.get(name).copied().ok_or_else(|| {
        ConfigError::new(format!(
            "`controller.listener.names` has {name}, but `listener.security.protocol.map` has no protocol for it"
        ))
        .with_hint(format!("add the protocol that the controllers use, for example `{name}:PLAINTEXT` or `{name}:SSL`"))
    })
}

fn inter_broker_listener(layers: &Layers, protocols: &ProtocolMap) -> Result<String, ConfigError> {
    let Some(name) = layers.get(INTER_BROKER_LISTENER_NAME) else {
        return Ok(layers.get(SECURITY_INTER_BROKER_PROTOCOL));
    };

    let name = name.to_uppercase();
    if protocols.contains_key(&name) {
        return Ok(name);
    }
    Err(ConfigError::new(format!(
        "Listener with name {name} defined in inter.broker.listener.name not found in listener.security.protocol.map."
    )))
}

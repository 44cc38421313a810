//! Binds the listeners and determines their advertised addresses.

use std::io;
use std::net::SocketAddr;

use config::keys::broker::{SOCKET_RECEIVE_BUFFER_BYTES, SOCKET_SEND_BUFFER_BYTES};
use config::{BrokerConfig, HostPort, Listener};
use net::{Acceptor, SocketOptions, Sockets};
use thiserror::Error;

/// The name of the HTTP listener in errors.
const HTTP: &str = "of yeoul.http.listener";

/// The error for a listener that cannot be bound.
#[derive(Debug, Error)]
#[error("cannot bind listener {name} to {address}: {source}{}", self.hint())]
pub struct BindError {
    name: String,
    address: String,
    port: u16,
    source: io::Error,
}

impl BindError {
    fn new(name: &str, host: &str, port: u16, source: io::Error) -> BindError {
        BindError { name: name.to_owned(), address: HostPort(host, port).to_string(), port, source }
    }

    /// Creates the error for the HTTP listener.
    pub(crate) fn http(host: &str, port: u16, source: io::Error) -> BindError {
        BindError::new(HTTP, host, port, source)
    }

    /// Creates the error for the listener of the schema registry.
    pub(crate) fn registry(host: &str, port: u16, source: io::Error) -> BindError {
        BindError::new("of yeoul.registry.listener", host, port, source)
    }

    /// Returns the port if another program uses it.
    pub fn port_in_use(&self) -> Option<u16> {
        (self.source.kind() == io::ErrorKind::AddrInUse).then_some(self.port)
    }

    /// Describes the settings that change the port, beginning with "with".
    pub fn settings(&self) -> &'static str {
        "with `--port` for a broker without a configuration file, otherwise with the setting `listeners`"
    }

    fn hint(&self) -> String {
        match self.source.kind() {
            io::ErrorKind::AddrInUse => format!(
                ". Another program uses this port, perhaps another broker. Stop it or choose another port: {}",
                self.settings()
            ),
            io::ErrorKind::PermissionDenied => ". Ports below 1024 need the capability CAP_NET_BIND_SERVICE".to_owned(),
            _ => String::new(),
        }
    }
}

/// A bound listener.
pub(crate) struct Bound {
    /// The configured listener, with the bound port.
    pub(crate) listener: Listener,
    pub(crate) address: SocketAddr,
    pub(crate) acceptor: Acceptor,
}

/// The bound listeners of a node, with their advertised addresses.
pub(crate) struct Listeners {
    pub(crate) clients: Vec<Bound>,
    pub(crate) controllers: Vec<Bound>,
    pub(crate) advertised: Vec<Listener>,
    pub(crate) advertised_controllers: Vec<Listener>,
}

impl Listeners {
    pub(crate) async fn bind(sockets: &dyn Sockets, config: &BrokerConfig) -> Result<Listeners, BindError> {
        let clients = bind_all(sockets, config, &config.network.listeners).await?;
        let controllers = bind_all(sockets, config, &config.network.controller_listeners).await?;
        let machine = machine_name();
        Ok(Listeners {
            advertised: advertised(&config.network.advertised, &clients, &machine),
            advertised_controllers: advertised(&config.network.advertised_controllers, &controllers, &machine),
            clients,
            controllers,
        })
    }

    /// Returns the names and kinds by listener index.
    pub(crate) fn kinds(&self) -> Vec<(String, protocol::Listener)> {
        let named = |kind| move |bound: &Bound| (bound.listener.name.clone(), kind);
        let controllers = self.controllers.iter().map(named(protocol::Listener::Controller));
        self.clients.iter().map(named(protocol::Listener::Broker)).chain(controllers).collect()
    }
}

/// Binds the listeners in order.
async fn bind_all(
    sockets: &dyn Sockets,
    config: &BrokerConfig,
    listeners: &[Listener],
) -> Result<Vec<Bound>, BindError> {
    let mut all = Vec::with_capacity(listeners.len());
    for listener in listeners {
        let bound = bind(sockets, config, listener).await;
        all.push(bound.map_err(|source| BindError::new(&listener.name, &listener.host, listener.port, source))?);
    }
    Ok(all)
}

async fn bind(sockets: &dyn Sockets, config: &BrokerConfig, listener: &Listener) -> io::Result<Bound> {
    let acceptor = sockets.bind(&listener.host, listener.port, options(config)).await?;
    let address = acceptor.address()?;
    let listener = Listener { port: address.port(), ..listener.clone() };
    Ok(Bound { listener, address, acceptor })
}

/// Uses only buffer sizes that are set explicitly: Kafka's defaults would turn off the kernel's automatic tuning.
fn options(config: &BrokerConfig) -> SocketOptions {
    let limits = &config.limits;
    let values = config.values();
    SocketOptions {
        send_bytes: if values.is_set(SOCKET_SEND_BUFFER_BYTES) { limits.socket_send_bytes } else { None },
        receive_bytes: if values.is_set(SOCKET_RECEIVE_BUFFER_BYTES) { limits.socket_receive_bytes } else { None },
        backlog: u32::try_from(limits.listen_backlog).unwrap_or(50),
    }
}

/// Returns the advertised listeners. Port 0 becomes the bound port, and an empty host becomes the machine's name.
fn advertised(configured: &[Listener], bound: &[Bound], machine: &str) -> Vec<Listener> {
    let advertise = |listener: &Listener| {
        let port = match listener.port {
            0 => bound.iter().find(|bound| bound.listener.name == listener.name).map(|b| b.address.port()),
            port => Some(port),
        };
        let host = if listener.host.is_empty() { machine } else { &listener.host };
        Listener { host: host.to_owned(), port: port.unwrap_or(0), ..listener.clone() }
    };
    configured.iter().map(advertise).collect()
}

/// Returns the host name of this machine.
pub(crate) fn machine_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_used_port_names_the_setting_of_this_listener() {
        let in_use = || io::Error::from(io::ErrorKind::AddrInUse);
        let client = BindError::new("PLAINTEXT", "127.0.0.1", 9092, in_use());
        assert_eq!(client.port_in_use(), Some(9092));
        assert!(client.to_string().contains("`--port`"), "{client}");
        assert_eq!(BindError::http("h", 80, io::ErrorKind::PermissionDenied.into()).port_in_use(), None);
    }
}

//! The startup and shutdown of a node: a broker, a controller, or both.
//!
//! | module | task |
//! |---|---|
//! | `start`, `stop` | the order of the steps |
//! | `assembly`, `log_dirs` | create the parts of the broker, and open and close its log directories |
//! | `publisher` | applies committed metadata to settings, logs and coordinators |
//! | `replacement` | lets a new node take the place of a dead one |
//! | `erasures` | completes and expires erasures on the active controller |
//! | `tier_notices` | logs the first tiered topic, and a missing store |
//! | `takeover` | lets one of two voters continue alone |

pub(crate) mod publisher;
pub(crate) mod replacement;

mod assembly;
mod erasures;
mod log_dirs;
mod start;
mod stop;
mod takeover;
mod tier_notices;

use std::net::SocketAddr;
use std::sync::Arc;

use config::Listener;
use host::threads::JoinHandle;
use storage::{Cleaner, Log, LogDirOptions};
use tokio::sync::Notify;

use crate::lifecycle::publisher::Queue;
use crate::lifecycle::replacement::Replacement;
use crate::lookups::KeyDecoder;
use crate::membership::assignments;
use crate::membership::heartbeats::Heartbeats;
use crate::monitoring::http::{self, Console, HttpListener};
use crate::monitoring::inspection::LoginMode;
use crate::monitoring::status::BrokerStatus;
use crate::network::Network;
use crate::node::Shutdown;
use crate::node::loggers::Loggers;
use crate::{Broker, api};

/// Options of a broker that are not part of its configuration.
#[derive(Clone, Debug, Default)]
pub struct ServerOptions {
    /// The sizes and intervals of the log directories that no setting determines.
    /// Small values let a short simulation reach them.
    pub log_dirs: LogDirOptions,
    /// The loggers whose levels clients can read and change. None if the process log does not belong to the broker.
    pub loggers: Option<Loggers>,
    /// `notify_one` ends a start that waits for other nodes, with
    /// [`StartError::Interrupted`](crate::StartError::Interrupted).
    pub interrupt: Arc<Notify>,
    /// Receives a description about every 10 seconds while the start waits for the metadata quorum.
    pub on_wait: Option<fn(&str)>,
    /// If set, the node takes the place of a dead node with the same node id, and formats its new log directories
    /// itself.
    pub replacement: Option<Replacement>,
    /// Whether this node continues without the other of two voters. It has no further effect until a start without it.
    pub takes_over: bool,
    /// Whether a majority of the controllers can start a new cluster. Otherwise the first election needs all of them.
    pub allows_missing_voters: bool,
    /// With a console, the node notes changes for it, and the HTTP listener has a default address.
    pub console: Option<Console>,
    /// Replaces the store at `rsm.config.url`, for example in a simulation.
    pub tier_store: Option<Arc<dyn store::Store>>,
    /// Parses the schemas of the registry, outside of this process. Without it, the registry accepts no schema.
    pub schema_parser: Option<Arc<dyn registry::Parser>>,
    /// Decodes the keys of topics with `yeoul.get.enable`. Without it, a key with a schema id counts as bytes.
    pub key_decoder: Option<Arc<dyn KeyDecoder>>,
}

/// A running node.
pub struct Server {
    broker: Arc<Broker>,
    network: Network<api::Requests>,
    cleaner: Option<Arc<Cleaner>>,
    queue: Arc<Queue>,
    publisher: JoinHandle<()>,
    movers: Vec<JoinHandle<()>>,
    shutdown: Shutdown,
    heartbeats: Option<Heartbeats>,
    addresses: Vec<(String, SocketAddr)>,
    advertised: Vec<Listener>,
    status: Arc<BrokerStatus>,
    /// Serves HTTP until everything else has stopped.
    http: Option<HttpListener>,
    registry: Option<HttpListener>,
}

impl Server {
    /// Returns the client listeners with their bound addresses.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Returns the addresses that clients receive from the broker, and to which they connect.
    pub fn advertised(&self) -> &[Listener] {
        &self.advertised
    }

    /// Returns the address that serves metrics and health, if HTTP is enabled.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(HttpListener::address)
    }

    /// Returns the address of the console for a browser.
    /// `None` if this node shows no console, or only a page about its settings.
    pub fn console_url(&self) -> Option<String> {
        let config = self.broker.node.config();
        let address = self.http_address()?;
        let mode = LoginMode::of(&config, address.ip().to_canonical().is_loopback()).ok()?;
        let is_shown = config.monitoring.has_console && !matches!(mode, LoginMode::Unavailable(_));
        if is_shown && !config.node.roles.witness { self.url(&config, address) } else { None }
    }

    /// Returns the bound address of the schema registry's listener.
    pub fn registry_address(&self) -> Option<SocketAddr> {
        Some(self.registry.as_ref()?.address())
    }

    /// Returns the address of the schema registry, if it has a listener.
    pub fn registry_url(&self) -> Option<String> {
        let address = self.registry_address()?;
        self.url(&http::registry::as_http_listener(&self.broker.node.config()), address)
    }

    fn url(&self, config: &config::BrokerConfig, address: SocketAddr) -> Option<String> {
        let advertised = self.advertised.first()?;
        let host = if address.ip().is_unspecified() { advertised.host.clone() } else { address.ip().to_string() };
        Some(http::url(config, &host, address.port()))
    }

    /// Returns the reasons why the node is not ready, as `/health/ready` shows them. Empty if it is ready.
    pub fn not_ready_reasons(&self) -> Vec<String> {
        self.status.not_ready_reasons()
    }

    /// Returns the cluster id.
    pub fn cluster_id(&self) -> &str {
        &self.broker.node.cluster_id
    }

    /// Returns the newest committed metadata that this node has.
    pub fn metadata(&self) -> Arc<quorum::CommittedImage> {
        self.broker.node.quorum.image()
    }

    /// Returns the logs in the online directories of `log.dirs`.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.broker.log_dirs.directories.online().flat_map(|opened| opened.dir.logs()).collect()
    }

    /// Returns whether a directory of `log.dirs` is offline. It stays so until the next start.
    pub fn has_offline_directory(&self) -> bool {
        self.broker.log_dirs.directories.online().count() < self.broker.log_dirs.directories.all().len()
    }

    /// Waits until a failure requires the node to stop, and returns the reason with advice.
    /// The caller must then stop the node.
    pub async fn failed(&self) -> String {
        tokio::select! {
            biased;
            reason = self.broker.membership.failed() => reason,
            error = self.broker.node.quorum.ended() => {
                assignments::fatal_reason(&self.broker.log_dirs.directories).unwrap_or_else(|| error.to_string())
            }
        }
    }
}

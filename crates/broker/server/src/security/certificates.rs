//! The certificates of a node, and their renewal when a file or a dynamic setting changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::keys::broker::*;
use config::{BrokerConfig, ConfigError, Layers, Listener, SecurityProtocol};
use host::threads::Mutex;
use tls::{Acceptor, Connector, Handshakes, Settings};
use tracing::{info, warn};

use crate::network::ListenerTls;
use crate::node::{LastSuccess, Node, Phase, StartError};
use crate::security::preflight::Secrets;

/// The interval at which the node compares the content of its key stores and trust stores.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The settings that decide which client certificates a listener accepts, and as which principals.
const CLIENT_RULES: [&str; 4] = [
    SSL_CLIENT_AUTH.name,
    SSL_TRUSTSTORE_LOCATION.name,
    SSL_TRUSTSTORE_CERTIFICATES.name,
    SSL_PRINCIPAL_MAPPING_RULES.name,
];

/// The listeners of a node that use TLS.
#[derive(Default)]
pub(crate) struct Certificates {
    listeners: Vec<(Listener, Arc<ListenerTls>)>,
    /// By listener name. Its lock also keeps renewals in order.
    states: Mutex<BTreeMap<String, State>>,
}

#[derive(Default)]
struct State {
    /// Of the settings in effect.
    fingerprint: Vec<u8>,
    /// The reason why newer settings are not in effect. It is already in the log.
    failure: Option<ConfigError>,
}

/// The users of the `ssl.*` settings of one listener name: the listener, the connections to this listener on other
/// nodes, or both.
struct Endpoint<'a> {
    name: &'a str,
    listener: Option<(&'a Listener, &'a ListenerTls)>,
    connector: Option<&'a Connector>,
}

/// Only a serving node compares new certificates with the previous ones. A restart may change names and authorities.
#[derive(Clone, Copy)]
enum Stage {
    Starting,
    Serving,
}

/// New certificates of an endpoint, after all checks.
struct Renewal {
    fingerprint: Vec<u8>,
    acceptor: Option<Acceptor>,
    connector: Option<Connector>,
}

impl Certificates {
    /// Loads the stores of all listeners with TLS, and starts a thread for the handshakes of each.
    /// Renewals keep these threads.
    pub(crate) fn load(config: &BrokerConfig, now_ms: i64) -> Result<Certificates, StartError> {
        let all = config.network.listeners.iter().chain(&config.network.controller_listeners);
        let uses_tls =
            |listener: &&Listener| matches!(listener.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl);
        let mut certificates = Certificates::default();
        for listener in all.filter(uses_tls) {
            // On a shared thread, a flood of clients would keep the voters from electing a leader.
            let handshakes = Handshakes::start().map_err(StartError::Thread)?;
            let failed = |error| StartError::Settings(of_listener(&listener.name, error));
            let settings = settings(config.values(), &listener.name, Some(listener)).map_err(failed)?;
            let acceptor = Acceptor::load(&settings).map_err(failed)?;
            log_start(listener, &acceptor, now_ms);
            let state = State { fingerprint: settings.fingerprint(), failure: None };
            certificates.states.lock().insert(listener.name.clone(), state);
            certificates.listeners.push((listener.clone(), Arc::new(ListenerTls::new(acceptor, handshakes))));
        }
        Ok(certificates)
    }

    /// Returns the listeners that use TLS, with their names.
    pub(crate) fn listeners(&self) -> impl Iterator<Item = (&str, &Arc<ListenerTls>)> {
        self.listeners.iter().map(|(listener, tls)| (listener.name.as_str(), tls))
    }

    /// Returns None for a listener without TLS.
    pub(crate) fn of_listener(&self, name: &str) -> Option<Arc<ListenerTls>> {
        self.listeners().find(|(known, _)| *known == name).map(|(_, tls)| Arc::clone(tls))
    }
}

/// Applies the dynamic settings, and then follows the settings and the files until the broker stops.
/// Fails if a listener cannot apply its dynamic rules for client certificates.
pub(crate) async fn follow(node: &Arc<Node>, certificates: &Arc<Certificates>) -> Result<(), ConfigError> {
    if endpoints(node, certificates, &node.config()).is_empty() {
        return Ok(());
    }
    let known = node.config();
    reload(node, certificates, Stage::Starting).await;

    for (listener, _) in &certificates.listeners {
        let failure = certificates.states.lock().get(&listener.name).and_then(|state| state.failure.clone());
        if let Some(error) = failure
            && has_dynamic_client_rules(known.values(), listener)
        {
            return Err(of_listener(&listener.name, error));
        }
    }

    let work = |success| keep_current(Arc::clone(node), Arc::clone(certificates), known, success);
    node.scheduler.periodic("certificate-reload", Phase::Last, work);
    Ok(())
}

/// Whether a listener with only the settings of the file could accept other clients, or give them other names.
fn has_dynamic_client_rules(layers: &Layers, listener: &Listener) -> bool {
    let of_file = Layers { file: layers.file.clone(), ..Layers::default() };
    let text = |layers: &Layers, key: &str| lookup(layers, &listener.name, Some(listener))(key);
    config::verifies_clients(layers, listener)
        && CLIENT_RULES.iter().any(|key| text(layers, key) != text(&of_file, key))
}

async fn keep_current(
    node: Arc<Node>,
    certificates: Arc<Certificates>,
    mut known: Arc<BrokerConfig>,
    success: LastSuccess,
) {
    let mut published = node.published.clone();
    let mut due = tokio::time::Instant::now() + CHECK_INTERVAL;
    while !matches!(tokio::time::timeout_at(due, published.changed()).await, Ok(Err(_))) {
        let config = node.config();
        let now = tokio::time::Instant::now();
        if now >= due || !Arc::ptr_eq(&config, &known) {
            known = config;
            due = now + CHECK_INTERVAL;
            success.record_if(reload(&node, &certificates, Stage::Serving).await);
        }
    }
}

/// Reads the stores again. An endpoint keeps its certificates if the new ones fail a check.
pub(crate) async fn renew(node: &Arc<Node>, certificates: &Arc<Certificates>) {
    reload(node, certificates, Stage::Serving).await;
}

/// Returns whether all endpoints have their current certificates.
async fn reload(node: &Arc<Node>, certificates: &Arc<Certificates>, stage: Stage) -> bool {
    let node = Arc::clone(node);
    let certificates = Arc::clone(certificates);
    let renew_all = move || {
        let mut states = certificates.states.lock();
        let config = node.config();
        for endpoint in endpoints(&node, &certificates, &config) {
            endpoint.renew(config.values(), states.entry(endpoint.name.to_owned()).or_default(), stage);
        }
        states.values().all(|state| state.failure.is_none())
    };
    tasks::spawn_blocking(renew_all).await.unwrap_or(false)
}

/// Checks the stores that `proposed` names, without using them.
pub(crate) async fn validate(
    node: &Arc<Node>,
    certificates: &Arc<Certificates>,
    proposed: BrokerConfig,
) -> Result<(), String> {
    let node = Arc::clone(node);
    let certificates = Arc::clone(certificates);
    let validate_all = move || {
        let states = certificates.states.lock();
        endpoints(&node, &certificates, &proposed).iter().try_for_each(|endpoint| {
            let fingerprint = states.get(endpoint.name).map_or(&[][..], |state| &state.fingerprint);
            let prepared = endpoint.prepare(proposed.values(), fingerprint, Stage::Serving);
            prepared
                .map(drop)
                .map_err(|error| of_listener(endpoint.name, error).to_string().replace("\nhint:", ". Hint:"))
        })
    };
    tasks::spawn_blocking(validate_all).await.map_err(|error| error.to_string())?
}

fn endpoints<'a>(node: &'a Node, certificates: &'a Certificates, config: &'a BrokerConfig) -> Vec<Endpoint<'a>> {
    let network = &config.network;
    let listeners = &certificates.listeners;
    let outgoing = network.controller_listener_names.iter().take(1).chain([&network.inter_broker_listener]);
    let mut names: Vec<&String> = listeners.iter().map(|(listener, _)| &listener.name).chain(outgoing).collect();
    names.sort();
    names.dedup();
    let endpoint = |name: &'a String| Endpoint {
        name,
        listener: listeners
            .iter()
            .find(|(listener, _)| listener.name == *name)
            .map(|(listener, tls)| (listener, &**tls)),
        connector: node.outgoing.connector(name),
    };
    names.into_iter().map(endpoint).filter(|one| one.listener.is_some() || one.connector.is_some()).collect()
}

impl Endpoint<'_> {
    /// Loads and checks new certificates. None if the settings still have this fingerprint.
    fn prepare(&self, layers: &Layers, known: &[u8], stage: Stage) -> Result<Option<Renewal>, ConfigError> {
        if let Some((listener, _)) = self.listener {
            config::check_client_auth(layers, listener)?;
        }

        let settings = settings(layers, self.name, self.listener.map(|(listener, _)| listener))?;
        let fingerprint = settings.fingerprint();
        if fingerprint == known {
            return Ok(None);
        }
        let acceptor = self.listener.map(|_| Acceptor::load(&settings)).transpose()?;
        let connector = self.connector.map(|_| Connector::load(&settings)).transpose()?;
        if let (Stage::Serving, Some((_, tls)), Some(new)) = (stage, self.listener, &acceptor) {
            tls.acceptor.load().check_replacement(new, &settings)?;
        }
        if let (Stage::Serving, Some(old), Some(new)) = (stage, self.connector, &connector) {
            old.check_replacement(new, &settings)?;
        }
        Ok(Some(Renewal { fingerprint, acceptor, connector }))
    }

    fn renew(&self, layers: &Layers, state: &mut State, stage: Stage) {
        match self.prepare(layers, &state.fingerprint, stage) {
            Ok(None) => state.failure = None,
            Ok(Some(renewal)) => {
                if !state.fingerprint.is_empty() {
                    let expires = renewal.acceptor.as_ref().map(|acceptor| acceptor.certificate().expiry());
                    info!(
                        listener = self.name,
                        expires, "new connections use the changed certificates or TLS settings"
                    );
                }
                *state = State { fingerprint: self.apply(renewal), failure: None };
            }
            Err(error) if state.failure.as_ref() == Some(&error) => {}
            Err(error) => {
                let reason = &error.message;
                let hint = error.hint.as_deref();
                warn!(
                    listener = self.name,
                    reason, hint, "cannot renew the certificates, so the previous ones stay in use"
                );
                state.failure = Some(error);
            }
        }
    }

    /// Returns the new fingerprint.
    fn apply(&self, renewal: Renewal) -> Vec<u8> {
        if let Some(((_, tls), new)) = self.listener.zip(renewal.acceptor) {
            tls.acceptor.store(Arc::new(new));
        }
        if let Some((connector, new)) = self.connector.zip(renewal.connector) {
            connector.replace(&new);
        }
        renewal.fingerprint
    }
}

/// Makes the checks of [`Certificates::load`] for a listener.
pub(crate) fn check(layers: &Layers, listener: &Listener, secrets: Secrets) -> Result<(), ConfigError> {
    let lookup = lookup(layers, &listener.name, Some(listener));
    let checked = match secrets {
        Secrets::Readable => Settings::read(lookup).and_then(|settings| Acceptor::load(&settings)).map(drop),
        Secrets::Hidden => Acceptor::check(&Settings::without_files(lookup)),
    };
    checked.map_err(|error| of_listener(&listener.name, error))
}

fn settings(layers: &Layers, name: &str, listener: Option<&Listener>) -> Result<Settings, ConfigError> {
    Settings::read(lookup(layers, name, listener))
}

/// On SASL_SSL, the login gives the principal. As in Kafka, only its own `ssl.client.auth` makes such a listener ask
/// for certificates.
fn lookup(layers: &Layers, name: &str, listener: Option<&Listener>) -> impl Fn(&str) -> Option<String> {
    let uses_sasl = listener.is_some_and(|listener| listener.protocol == SecurityProtocol::SaslSsl);
    move |key| {
        let own = layers.lookup_of_listener(name, key);
        let text = match uses_sasl {
            true if key == SSL_PRINCIPAL_MAPPING_RULES.name => None,
            true if key == SSL_CLIENT_AUTH.name => own,
            _ => own.or_else(|| layers.lookup(key)),
        };
        text.map(str::to_owned)
    }
}

fn of_listener(name: &str, error: ConfigError) -> ConfigError {
    ConfigError { message: format!("TLS of the listener {name}: {}", error.message), ..error }
}

fn log_start(listener: &Listener, acceptor: &Acceptor, now_ms: i64) {
    let name = listener.name.as_str();
    let certificate = acceptor.certificate();
    let subject = certificate.subject.as_str();
    let expires = certificate.expiry();
    if certificate.validity.contains(&(now_ms.unsigned_abs() / 1000)) {
        info!(listener = name, subject, expires, "loaded the certificate");
    } else {
        warn!(
            listener = name,
            subject, expires, "clients will reject the certificate: it has expired or is not valid yet"
        );
    }
}

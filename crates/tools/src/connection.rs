//! The connection of a tool to a cluster: its flags and Kafka's client settings.

use std::fmt::Display;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
pub use client::now_ms;
use client::{Backoff, ClientError, ClientOptions, Cluster, LoginKeys, ProducerOptions, Security, TransactionOptions};
use config::keys::client::*;
use config::keys::{Integer, Key, OfClient, ValueType};
use config::{Properties, SecurityProtocol};
use protocol::compression::Compression;

use crate::profile_settings;
use crate::scripts::is_called_as_script;
use crate::terminal::failure::Failure;
use crate::terminal::progress::waiting;

/// Where `yeoul server` listens by default, and where the other commands connect by default.
pub const DEFAULT_BROKER: &str = "127.0.0.1:9092";

/// Whether a profile or a variable takes the place of [`DEFAULT_BROKER`] for this user.
static HAS_OTHER_DEFAULT: AtomicBool = AtomicBool::new(false);

/// Makes suggested commands name even [`DEFAULT_BROKER`], because they would otherwise reach another cluster.
pub fn note_other_default() {
    HAS_OTHER_DEFAULT.store(true, Ordering::Relaxed);
}

/// Returns whether a command without flags connects to this address.
pub fn is_default(address: &str) -> bool {
    address == DEFAULT_BROKER && !HAS_OTHER_DEFAULT.load(Ordering::Relaxed)
}

/// How long a person waits before a wrong address is an error.
const CONNECT_FOR: Duration = Duration::from_secs(3);

/// The values of `security.protocol`.
const SECURITY_PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// The package of Kafka's classes that get OAuth tokens. Yeoul's client chooses the source of a token by its URL.
const KAFKA_OAUTH_CLASSES: &str = "org.apache.kafka.common.security.oauthbearer.";

/// The heading of the connection flags in the help.
pub const CLUSTER: &str = "Cluster";

/// The connection flags of commands that can use brokers or controllers.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct Nodes {
    /// Brokers to connect to first
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',', help_heading = CLUSTER)]
    pub bootstrap_server: Vec<String>,
    /// Controllers to connect to first
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',', help_heading = CLUSTER)]
    pub bootstrap_controller: Vec<String>,
    /// Properties file with client settings
    #[arg(long, global = true, alias = "config", value_name = "FILE", help_heading = CLUSTER)]
    pub command_config: Option<PathBuf>,
}

impl Nodes {
    /// Returns whether the flags name neither brokers nor controllers, or both.
    pub fn is_missing_or_ambiguous(&self) -> bool {
        self.bootstrap_server.is_empty() == self.bootstrap_controller.is_empty()
    }

    /// Connects to the cluster.
    pub async fn connect(&self) -> Result<Cluster, Failure> {
        let servers: Vec<String> = self.bootstrap_server.iter().chain(&self.bootstrap_controller).cloned().collect();
        connect_admin(&servers, self.command_config.as_deref()).await
    }

    /// Connects with the client settings in a server's properties. Other settings are ignored.
    pub async fn connect_by(&self, server: &Properties) -> Result<Cluster, Failure> {
        let servers: Vec<String> = self.bootstrap_server.iter().chain(&self.bootstrap_controller).cloned().collect();
        let server = resolve_references(server).map_err(Failure::Failed)?;
        let supported = server.iter().filter(|(key, _)| SUPPORTED.contains(key));
        let settings = Settings { properties: supported.collect() };
        connect(&servers, settings.client("yeoul-admin", DEFAULT_API_TIMEOUT_MS)?).await
    }
}

/// The connection flags of commands that need brokers.
#[derive(Args, Clone, Debug, Default)]
pub struct Brokers {
    /// Brokers to connect to first
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',', help_heading = CLUSTER)]
    pub bootstrap_server: Vec<String>,
    /// Properties file with client settings
    #[arg(long, global = true, value_name = "FILE", help_heading = CLUSTER)]
    pub command_config: Option<PathBuf>,
}

impl Brokers {
    /// Returns these flags and their values, as the arguments of another command.
    pub fn words(&self) -> Vec<String> {
        let file =
            self.command_config.iter().flat_map(|file| ["--command-config".to_owned(), file.display().to_string()]);
        ["--bootstrap-server".to_owned(), self.bootstrap_server.join(",")].into_iter().chain(file).collect()
    }

    /// Returns these flags for a command that the user can paste, each after a space. Omits the default address.
    pub fn flags(&self) -> String {
        // The file can have another address.
        let is_implied = self.command_config.is_none() && self.bootstrap_server.iter().all(|it| is_default(it));
        let omitted = if is_implied { 2 } else { 0 };
        self.words().iter().skip(omitted).map(|word| format!(" {}", text::shell_word(word))).collect()
    }

    /// Connects to the cluster.
    pub async fn connect(&self) -> Result<Cluster, Failure> {
        connect_admin(&self.bootstrap_server, self.command_config.as_deref()).await
    }

    /// Reads the client settings, and overrides the time for which the client retries. No single step may take longer.
    pub fn options_within(&self, timeout: Duration) -> Result<ClientOptions, Failure> {
        let options = admin_options(self.command_config.as_deref())?;
        Ok(ClientOptions {
            retry_for: timeout,
            connect_for: options.connect_for.min(timeout),
            connect_timeout: options.connect_timeout.min(timeout),
            request_timeout: options.request_timeout.min(timeout),
            ..options
        })
    }
}

async fn connect_admin(servers: &[String], settings: Option<&Path>) -> Result<Cluster, Failure> {
    connect(servers, admin_options(settings)?).await
}

fn admin_options(settings: Option<&Path>) -> Result<ClientOptions, Failure> {
    Settings::read(settings, &[])?.client("yeoul-admin", DEFAULT_API_TIMEOUT_MS)
}

/// Kafka's client settings. Settings on the command line override those in the file.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    properties: Properties,
}

impl Settings {
    /// Reads the file, if any, and overrides its settings with `pairs`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, if a pair has no key, or if a reference such as `${file:…}` has no value.
    pub fn read(file: Option<&Path>, pairs: &[String]) -> Result<Settings, Failure> {
        let mut properties = match file {
            Some(file) => read_properties(file)?,
            None => Properties::new(),
        };
        for (key, value) in parse_pairs(pairs)? {
            properties.set(key, value);
        }

        let settings = Settings { properties: resolve_references(&properties).map_err(Failure::Failed)? };
        settings.warn_of_unsupported();
        Ok(settings)
    }

    fn warn_of_unsupported(&self) {
        for (key, value) in self.properties.iter() {
            let is_built_in = key.starts_with("config.providers")
                || key == config::CATALOG_URL
                || formats::remote::is_setting(key)
                || (key.ends_with(".class") && value.starts_with(KAFKA_OAUTH_CLASSES));
            if !SUPPORTED.contains(&key) && !IGNORED.contains(&key) && !is_built_in {
                tracing::warn!("not supported, ignored: {key}");
            }
        }
    }

    /// Refuses a misspelling of a setting that must not be ignored.
    pub(crate) fn check_spelling(&self, name: &str) -> Result<(), Failure> {
        for (key, _) in self.properties.iter() {
            if key != name && config::closest(&key.to_lowercase(), [name]).is_some() {
                let message = format!("Unknown setting {key}. Did you mean {name}?");
                return Err(Failure::Usage(self.properties.located(&message)));
            }
        }
        Ok(())
    }

    /// Reads the certificates and the credentials that `security.protocol` requires.
    fn security(&self) -> Result<Security, Failure> {
        let protocol = self.one_of(SECURITY_PROTOCOL, &SECURITY_PROTOCOLS)?.and_then(SecurityProtocol::from_name);
        let protocol = protocol.unwrap_or(SecurityProtocol::Plaintext);
        let modules = || Ok(client::jaas_file()?.section("KafkaClient").unwrap_or_default().to_vec());
        Security::new(protocol, LoginKeys::OF_CLIENT, &|name| self.properties.get(name), modules)
            .map_err(|message| Failure::Failed(self.properties.located(&message)))
    }

    /// Sets the value of a flag. The default applies only if neither the flag nor the setting is given.
    pub(crate) fn flag<T>(&mut self, key: Key<OfClient, T>, flag: Option<impl ToString>, default: Option<&str>) {
        match (flag, default) {
            (Some(value), _) => self.properties.set(key.name, value.to_string()),
            (None, Some(default)) if self.text(key).is_none() => self.properties.set(key.name, default),
            _ => {}
        }
    }

    /// Returns the text of a setting.
    pub(crate) fn text<T>(&self, key: Key<OfClient, T>) -> Option<&str> {
        self.properties.text(key)
    }

    /// Returns a setting that is not one of Kafka's.
    pub fn named(&self, name: &str) -> Option<String> {
        self.properties.get(name).map(str::to_owned)
    }

    /// Returns those of the named settings that are set. Names allow a list with settings of several types.
    pub(crate) fn set_among<'a>(&self, names: &[&'a str]) -> Vec<&'a str> {
        names.iter().copied().filter(|name| self.properties.get(name).is_some()).collect()
    }

    /// Returns the number of a setting, or the default.
    pub(crate) fn number<N: FromStr>(&self, key: Key<OfClient, impl Integer>, default: N) -> Result<N, Failure> {
        let Some(text) = self.text(key) else { return Ok(default) };
        text.parse().map_err(|_| self.invalid(key.name, text, "Not a number in its range"))
    }

    /// Returns a duration in milliseconds, or the default.
    pub fn millis(&self, key: Key<OfClient, impl Integer>, default: Duration) -> Result<Duration, Failure> {
        let default = u64::try_from(default.as_millis()).unwrap_or(u64::MAX);
        // Kafka stores durations as signed 64-bit numbers.
        self.number(key, default).map(|millis| Duration::from_millis(millis.min(i64::MAX as u64)))
    }

    /// Returns a boolean setting, or the default.
    pub(crate) fn boolean(&self, key: Key<OfClient, bool>, default: bool) -> Result<bool, Failure> {
        let Some(text) = self.text(key) else { return Ok(default) };
        bool::from_text(text).ok_or_else(|| self.invalid(key.name, text, "String must be one of: true, false"))
    }

    /// Returns the word that equals the setting in any case, or `None` if the setting is not set.
    pub(crate) fn one_of<'a>(&self, key: Key<OfClient, String>, words: &[&'a str]) -> Result<Option<&'a str>, Failure> {
        let Some(text) = self.text(key) else { return Ok(None) };
        if let Some(word) = words.iter().find(|word| word.eq_ignore_ascii_case(text)) {
            return Ok(Some(word));
        }
        Err(self.invalid(key.name, text, &format!("String must be one of: {}", words.join(", "))))
    }

    /// Returns the error for an invalid value, with the setting's location in the file.
    fn invalid(&self, key: &str, value: &str, why: &str) -> Failure {
        match invalid(key, value, why) {
            Failure::Failed(message) => Failure::Failed(self.properties.located(&message)),
            failure => failure,
        }
    }

    /// Returns the compression of batches.
    pub(crate) fn compression(&self) -> Result<Compression, Failure> {
        let names = Compression::ALL.map(Compression::name);
        let name = self.one_of(COMPRESSION_TYPE, &names)?;
        Ok(name.and_then(Compression::from_name).unwrap_or_default())
    }

    /// Returns the settings of an exponential backoff. The maximum is at least the initial backoff.
    fn backoff(&self, [first, max]: [Key<OfClient, i64>; 2], default: Backoff) -> Result<Backoff, Failure> {
        let first = self.millis(first, default.first)?;
        let max = self.millis(max, default.max)?;
        Ok(Backoff { first, max: max.max(first) })
    }

    /// Returns the maximum idle time of a connection. A negative number means no limit.
    fn idle_max(&self, default: Duration) -> Result<Duration, Failure> {
        let millis = self.number(CONNECTIONS_MAX_IDLE_MS, i64::try_from(default.as_millis()).unwrap_or(i64::MAX))?;
        Ok(Duration::from_millis(u64::try_from(millis).unwrap_or(i64::MAX as u64)))
    }

    /// Returns the client options. `timeout_key` is the setting that limits how long the client retries.
    pub fn client(&self, client_id: &str, timeout_key: Key<OfClient, impl Integer>) -> Result<ClientOptions, Failure> {
        let default = ClientOptions::default();
        let retry_for = self.millis(timeout_key, default.retry_for)?;
        Ok(ClientOptions {
            client_id: self.text(CLIENT_ID).unwrap_or(client_id).to_owned(),
            connect_timeout: self.millis(SOCKET_CONNECTION_SETUP_TIMEOUT_MS, default.connect_timeout)?.min(retry_for),
            request_timeout: self.millis(REQUEST_TIMEOUT_MS, default.request_timeout)?,
            retry_for,
            connect_for: if retry_for == default.retry_for { connect_for(retry_for) } else { retry_for },
            retry_backoff: self.backoff([RETRY_BACKOFF_MS, RETRY_BACKOFF_MAX_MS], default.retry_backoff)?,
            reconnect_backoff: self
                .backoff([RECONNECT_BACKOFF_MS, RECONNECT_BACKOFF_MAX_MS], default.reconnect_backoff)?,
            idle_max: self.idle_max(default.idle_max)?,
            metadata_age_max: self.millis(METADATA_MAX_AGE_MS, default.metadata_age_max)?,
            security: self.security()?,
            explains_disconnects: true,
            ..default
        })
    }
}

/// Returns Kafka's error for an invalid value of a setting.
pub(crate) fn invalid(key: impl Display, value: &str, why: &str) -> Failure {
    Failure::Failed(format!("Invalid value {value} for configuration {key}: {why}"))
}

/// Reads a properties file, and warns of values in another encoding. Of a profile, it returns only the settings that a
/// profile can have.
pub fn read_properties(file: &Path) -> Result<Properties, Failure> {
    let fail = |why: &dyn Display| Failure::Failed(format!("{}: {why}", file.display()));
    let mut properties = Properties::open(file).map_err(|error| fail(&error))?;
    if profile_settings::is_profile(file) {
        properties.retain(profile_settings::is_allowed);
    }

    for warning in properties.encoding_warnings() {
        tracing::warn!("{warning}");
    }
    Ok(properties)
}

/// Replaces references such as `${file:/etc/secrets:password}` with their values.
pub fn resolve_references(properties: &Properties) -> Result<Properties, String> {
    let sources = config::Sources::of_process();
    config::resolve_references(properties, &sources).map_err(|error| properties.located(&error.to_string()))
}

/// Parses `key=value`. A key without an equals sign has an empty value.
pub(crate) fn parse_pairs(pairs: &[String]) -> Result<Vec<(String, String)>, Failure> {
    let parse = |pair: &String| match pair.split_once('=').unwrap_or((pair, "")) {
        ("", _) => Err(Failure::Usage(format!("Invalid command line properties: {pair}"))),
        (key, value) => Ok((key.to_owned(), value.to_owned())),
    };
    pairs.iter().map(parse).collect()
}

/// Returns the producer options. Idempotence is enabled by default if `acks` is `all`.
pub(crate) fn producer_options(settings: &Settings) -> Result<ProducerOptions, Failure> {
    let default = ProducerOptions::default();
    let acks = match settings.one_of(ACKS, &["all", "-1", "0", "1"])? {
        Some("0") => 0,
        Some("1") => 1,
        _ => -1,
    };
    let idempotent = settings.boolean(ENABLE_IDEMPOTENCE, acks == -1)?;
    if idempotent && acks != -1 {
        let words = "Must set acks to all in order to use the idempotent producer. \
                     Otherwise we cannot guarantee idempotence.";
        return Err(Failure::failed(words));
    }
    if settings.text(TRANSACTIONAL_ID).is_some() && !idempotent {
        return Err(Failure::failed("Cannot set a transactional.id without also enabling idempotence."));
    }

    Ok(ProducerOptions {
        acks,
        idempotent,
        linger: settings.millis(LINGER_MS, default.linger)?,
        batch_bytes: settings.number(BATCH_SIZE, default.batch_bytes)?,
        compression: settings.compression()?,
        partitioner: default.partitioner,
        delivery_timeout: settings.millis(DELIVERY_TIMEOUT_MS, default.delivery_timeout)?,
        retries: settings.number(RETRIES, default.retries)?,
        in_flight_max: settings.number(MAX_IN_FLIGHT_REQUESTS_PER_CONNECTION, default.in_flight_max)?,
        request_bytes_max: settings.number(MAX_REQUEST_SIZE, default.request_bytes_max)?,
        // A buffer of 0 bytes would accept no records.
        buffer_bytes: settings.number(BUFFER_MEMORY, default.buffer_bytes)?.max(1),
    })
}

/// Returns the options for transactions, if `transactional.id` is set.
pub(crate) fn transaction_options(settings: &Settings) -> Result<Option<TransactionOptions>, Failure> {
    let timeout = settings.number(TRANSACTION_TIMEOUT_MS, 60_000_i32)?;
    let timeout = Duration::from_millis(u64::try_from(timeout).unwrap_or(0));
    let named = |id: &str| TransactionOptions { transactional_id: id.to_owned(), timeout };
    Ok(settings.text(TRANSACTIONAL_ID).map(named))
}

/// Rejects a `transactional.id` with Kafka's message, for commands that do not start transactions.
pub(crate) fn check_no_transactions(settings: &Settings, topic: &str) -> Result<(), Failure> {
    if transaction_options(settings)?.is_some() {
        return Err(Failure::Failed(format!(
            "Cannot add partition of {topic} to transaction before completing a call to initTransactions"
        )));
    }
    Ok(())
}

/// Runs an asynchronous command on a multi-threaded runtime. While the command is blocked on writing its output, other
/// threads send heartbeats, so that it stays in its group.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(Failure::failed)?;
    let result = runtime.block_on(work);
    // Do not wait for remaining tasks.
    runtime.shutdown_background();
    result
}

/// Creates a client without waiting for a broker. Like Kafka's consumer, it retries until a broker responds.
pub(crate) async fn connect_in_background(servers: &[String], options: ClientOptions) -> Result<Cluster, Failure> {
    Ok(Cluster::of(&servers.join(","), options).await?)
}

/// Connects to a cluster within the time limit of the options.
pub async fn connect(servers: &[String], options: ClientOptions) -> Result<Cluster, Failure> {
    let servers = servers.join(",");
    let connected = waiting(format!("connecting to {servers}"), Cluster::connect(&servers, options)).await;
    connected.map_err(|error| match error {
        ClientError::Connect { .. } | ClientError::NoBroker(_) => Failure::failed(format_args!(
            "{error}. Start a broker there with `yeoul server`, or set another address with --bootstrap-server"
        )),
        error => error.into(),
    })
}

/// How long a command tries to reach a first broker if no setting says it. Scripts may start a broker and a tool of
/// Kafka's together, and rely on the time that Kafka's tool waits.
fn connect_for(retry_for: Duration) -> Duration {
    if is_called_as_script() { retry_for } else { retry_for.min(CONNECT_FOR) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[&str]) -> Result<Settings, Failure> {
        let pairs: Vec<String> = pairs.iter().map(|pair| (*pair).to_owned()).collect();
        Settings::read(None, &pairs)
    }

    #[test]
    fn no_step_takes_longer_than_the_time_limit_of_a_command() {
        let limit = Duration::from_secs(1);
        let options = Brokers::default().options_within(limit).unwrap();
        assert_eq!([options.connect_for, options.connect_timeout, options.request_timeout], [limit; 3]);
    }

    #[test]
    fn a_flag_overrides_a_setting_and_a_setting_overrides_the_default() {
        let mut settings = settings(&["linger.ms=7"]).unwrap();
        settings.flag(LINGER_MS, None::<u64>, Some("1000"));
        assert_eq!(settings.text(LINGER_MS), Some("7"));
        settings.flag(LINGER_MS, Some(5), Some("1000"));
        assert_eq!(settings.text(LINGER_MS), Some("5"));
        settings.flag(BATCH_SIZE, None::<u64>, Some("16384"));
        assert_eq!(settings.number(BATCH_SIZE, 0), Ok(16_384));
    }

    #[test]
    fn an_invalid_value_is_rejected_with_kafkas_message() {
        let settings = settings(&["isolation.level=foo", "linger.ms=-1", "compression.type=GZIP"]).unwrap();
        let result = settings.one_of(ISOLATION_LEVEL, &["read_committed", "read_uncommitted"]);
        let words = "Invalid value foo for configuration isolation.level: \
                     String must be one of: read_committed, read_uncommitted";
        assert_eq!(result, Err(Failure::Failed(words.to_owned())));
        assert!(settings.millis(LINGER_MS, Duration::ZERO).is_err());
        assert_eq!(settings.compression(), Ok(Compression::Gzip));
    }

    #[test]
    fn the_case_of_a_word_does_not_change_its_meaning() {
        let settings = settings(&["isolation.level=READ_COMMITTED"]).unwrap();
        assert_eq!(settings.one_of(ISOLATION_LEVEL, &["read_committed"]), Ok(Some("read_committed")));
    }

    #[test]
    fn incomplete_security_settings_never_yield_a_plaintext_client() {
        let is_plaintext =
            |pair| settings(&[pair])?.client("", MAX_BLOCK_MS).map(|options| options.security.is_plaintext());
        assert!(is_plaintext("security.protocol=SASL_SSL").unwrap_err().into_reason().contains("sasl.mechanism"));
        assert!(is_plaintext("security.protocol=nonsense").is_err());
        assert_eq!(is_plaintext("security.protocol=plaintext"), Ok(true));
    }

    #[test]
    fn a_pair_is_split_at_the_first_equals_sign_which_is_optional() {
        let pairs = ["key.separator==".to_owned(), "parse.key".to_owned()];
        let parsed = parse_pairs(&pairs).unwrap();
        assert_eq!(parsed[0], ("key.separator".to_owned(), "=".to_owned()));
        assert_eq!(parsed[1], ("parse.key".to_owned(), String::new()));
        assert!(parse_pairs(&["=x".to_owned()]).is_err());
    }
}

//! Interprets the command line.

use std::error::Error;
use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;

use clap::Parser;
use client::http::{Endpoint, Url};
use client::{ClientOptions, LoginKeys, Security};
use config::keys::client::{BOOTSTRAP_SERVERS, CLIENT_ID, SECURITY_PROTOCOL};
use config::{Pattern, Properties, SecurityProtocol};
use formats::remote;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

use crate::catalog::listener::{Service, Tls};
use crate::catalog::logins::Logins;
use crate::catalog::tokens;
use crate::flags::{EXAMPLES, Flags, HELP};
use crate::group::names::{self, host_name};
use crate::settings::Settings;
use crate::store::{Catalog, Store};
use crate::topics::Selection;

/// The starts of the keys that the lake accepts in `--command-config`.
const CLIENT_SETTINGS: [&str; 6] =
    ["security.protocol", "ssl.", "sasl.", "client.id", "config.providers", config::CATALOG_URL];
/// The keys of `--listener-config`, besides those of TLS.
const LISTENER_SETTINGS: [&str; 3] = ["sasl.mechanism", tokens::SECRET, tokens::LIFETIME];

/// Write topics to Apache Iceberg tables, and serve them through a REST catalog
#[derive(Debug, Parser)]
#[command(name = "yeoul-lake", version, help_template = HELP, before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    pub flags: Flags,
    /// Log level: error, warn, info, debug, trace, or a list such as `info,client=debug`
    #[arg(long, global = true, env = "YEOUL_LOG", value_name = "LEVEL", default_value = "info")]
    log_level: Targets,
    /// Log format
    #[arg(long, global = true, value_name = "FORMAT", default_value = "text", value_parser = ["text", "json"])]
    log_format: String,
}

impl Arguments {
    pub fn start_logging(&self) {
        let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_target(false);
        let lines = match &*self.log_format {
            "json" => lines.json().flatten_event(true).boxed(),
            _ => lines.with_ansi(std::io::stderr().is_terminal()).boxed(),
        };
        tracing_subscriber::registry().with(lines).with(self.log_level.clone()).init();
    }
}

impl Flags {
    pub fn commit_interval(&self) -> Duration {
        Duration::from_millis(self.commit_interval_ms.into())
    }

    /// Opens the location, with its external catalog.
    pub fn store(&self) -> Result<Store, Box<dyn std::error::Error>> {
        if self.catalog.is_none() && (self.namespace.is_some() || self.catalog_config.is_some()) {
            return Err("--namespace and --catalog-config need --catalog".into());
        }

        let namespace = self.namespace.as_deref().unwrap_or(crate::catalog::NAMESPACE).to_owned();
        let catalog = self.catalog.as_ref().map(|url| Catalog::new(url, namespace, self.catalog_config.clone()));
        let catalog = catalog.transpose()?.map(Into::into);

        let location = self.location()?;
        let mut store = Store::open(&location).map_err(|error| format!("cannot use --location {location}: {error}"))?;
        store.catalog = catalog;
        if store.is_bucket() && store.catalog.is_none() {
            store.lease = Some(Default::default());
        }
        Ok(store)
    }

    fn location(&self) -> Result<String, &'static str> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let share = variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")? + "/.local/share"));
        // A shell does not expand the tilde in `--location=~/lake`.
        let in_home = || Some(variable("HOME")? + "/" + self.location.as_ref()?.strip_prefix("~/")?);
        in_home()
            .or(self.location.clone())
            .or(share.map(|share| share + "/yeoul-lake"))
            .ok_or("HOME is not set. Set --location")
    }

    pub fn selection(&self) -> Result<Selection, String> {
        let pattern =
            |text| Pattern::new(text).ok_or_else(|| format!("--topics `{text}` is not a valid regular expression"));
        // No topic has a comma in its name. In a pattern, only a repetition such as `{1,3}` needs it.
        if let Some(list) = self.topics.as_ref().filter(|text| text.contains(',') && !text.contains(['{', '['])) {
            return Err(format!("--topics takes a regular expression. Write --topics '{}'", list.replace(',', "|")));
        }

        let mut defaults = Settings::default();
        for pair in &self.topic_config {
            let (key, value) =
                pair.split_once('=').ok_or_else(|| format!("--topic-config `{pair}` is not KEY=VALUE"))?;
            defaults.set(key, value)?;
        }
        defaults.check()?;

        Ok(Selection { pattern: self.topics.as_deref().map(pattern).transpose()?, defaults })
    }

    pub fn client_options(&self, properties: &Properties) -> Result<ClientOptions, String> {
        let unused = properties.iter().filter(|(key, _)| !CLIENT_SETTINGS.iter().any(|start| key.starts_with(start)));
        // `yeoul lake` passes the address of the file as a flag.
        let is_address =
            |key: &str, value: &str| key == BOOTSTRAP_SERVERS.name && value.replace(' ', "") == self.bootstrap_server;
        for (key, _) in unused.filter(|(key, value)| !remote::is_setting(key) && !is_address(key, value)) {
            tracing::warn!("not supported, ignored: {key}");
        }

        let name = properties.text(SECURITY_PROTOCOL).unwrap_or("PLAINTEXT");
        let protocol = SecurityProtocol::from_name(name).ok_or_else(|| {
            format!("security.protocol is `{name}`, but must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
        })?;

        let modules = || Ok(client::jaas_file()?.section("KafkaClient").unwrap_or_default().to_vec());
        Ok(ClientOptions {
            client_id: properties.text(CLIENT_ID).unwrap_or("yeoul-lake").to_owned(),
            // The lake repeats failed requests itself, and reports their errors in the properties of the table. This
            // time also limits the wait for a response with offsets or leaders.
            retry_for: Duration::from_secs(3),
            security: Security::new(protocol, LoginKeys::OF_CLIENT, &|key| properties.get(key), modules)
                .map_err(|why| properties.located(&why))?,
            explains_disconnects: true,
            ..ClientOptions::default()
        })
    }

    pub fn registry(&self, cluster: &client::Cluster, properties: &Properties) -> Result<remote::Client, String> {
        remote::Client::select(self.schema_registry.as_deref(), |key| properties.get(key).map(str::to_owned), cluster)
    }

    /// Returns the group of the processes that write the same tables.
    pub fn sharing_group(&self, store: &Store) -> String {
        let mut place = vec![crate::registration::without_credentials(store.location())];
        if let Some(url) = &self.catalog {
            let namespace = self.namespace.as_deref().unwrap_or(crate::catalog::NAMESPACE);
            place.extend([url.trim_end_matches('/'), namespace].map(str::to_owned));
        }
        names::group(&self.group, place)
    }

    /// Returns where other processes reach the catalog that listens at `url`, and a client for their catalogs.
    pub fn contact(&self, url: &str, properties: &Properties) -> Result<(String, Endpoint), String> {
        let host = format!("//{}:", host_name());
        let default = url.replace("//0.0.0.0:", &host).replace("//[::]:", &host);
        let url = self.advertised_url.as_ref().unwrap_or(&default).trim_end_matches('/').to_owned();

        let parsed =
            Url::parse(&url).ok_or_else(|| format!("set --advertised-url to http[s]://HOST:PORT, not `{url}`"))?;
        let client = if parsed.is_https() {
            Endpoint::external(parsed, |key| properties.get(key).map(str::to_owned))
        } else {
            Ok(Endpoint::new(parsed))
        };
        Ok((url, client.map_err(|error| error.to_string())?))
    }

    /// Returns the service of `--listen`.
    pub fn service(&self, client: &Properties) -> Result<Service, Box<dyn Error>> {
        let Some(file) = &self.listener_config else {
            let refusal = "without TLS and logins, the catalog listens only on loopback. Set --listener-config for \
                           engines on other machines, or --metrics-listen for probes and Prometheus";
            return if self.listen.ip().is_loopback() { Ok(Service::OpenCatalog) } else { Err(refusal.into()) };
        };

        let listener = read_properties(file)?;
        for (key, _) in listener.iter() {
            if !tls::Settings::knows(key) && !LISTENER_SETTINGS.contains(&key) && !key.starts_with("config.providers") {
                return Err(format!("--listener-config does not support `{key}`. Remove it").into());
            }
        }

        let tls = Tls::start(listener.clone())?;
        let logins = Logins::new(&self.bootstrap_server, client, &listener, tls.tokens.clone())?;
        Ok(Service::SecuredCatalog(tls, logins.into()))
    }

    /// Reads `--command-config`.
    pub fn client_properties(&self) -> Result<Properties, String> {
        let Some(file) = &self.command_config else { return Ok(Properties::new()) };
        read_properties(file)
    }
}

pub fn read_properties(file: &Path) -> Result<Properties, String> {
    let fail = |why: &dyn std::fmt::Display| format!("{}: {why}", file.display());
    let properties = Properties::open(file).map_err(|error| fail(&error))?;
    for warning in properties.encoding_warnings() {
        tracing::warn!("{warning}");
    }

    let sources = config::Sources::of_process();
    config::resolve_references(&properties, &sources).map_err(|error| fail(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_spellings_of_a_catalog_give_one_group() {
        let home = tempfile::tempdir().unwrap();
        let store = Store::open(home.path().to_str().unwrap()).unwrap();
        let group = |line: &str| Arguments::parse_from(line.split(' ')).flags.sharing_group(&store);
        assert_eq!(group("lake --catalog http://c"), group("lake --catalog http://c/ --namespace topics"));
        assert_ne!(group("lake --catalog http://c"), group("lake --catalog http://c --namespace other"));
    }

    #[test]
    fn a_list_of_topics_with_commas_is_refused() {
        let refusal = |topics| Arguments::parse_from(["yeoul-lake", "--topics", topics]).flags.selection().err();
        assert!(refusal("a,b").is_some_and(|why| why.contains("'a|b'")));
        assert_eq!(refusal("a{1,3}"), None);
    }
}

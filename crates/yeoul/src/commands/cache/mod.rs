//! `yeoul cache`: shows how much of each partition is in memory, and where consumers read.

mod table;

use std::io;
use std::path::Path;

use bytes::Bytes;
use client::ClientError;
use client::http::{Endpoint, Response, Url};
use config::keys::client::SASL_JAAS_CONFIG;
use config::{HostPort, Properties, is_loopback, parse_host_port};
use data_encoding::BASE64;
use protocol::messages::ReportCacheRequest;
use protocol::{ErrorCode, Secret};
use sasl::LoginModule;
use serde_json::Value;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on, read_properties, resolve_references};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::table::{Form, Output};

use table::{View, tables};

/// The response has an entry for each partition.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

const EXAMPLES: &str = "\
  yeoul cache
  yeoul cache --broker 1 --topic flights --output json
  yeoul cache --http 127.0.0.1:9095";

/// Shows the size of each partition in the memory tail, in the page cache and on disk. Also shows where consumers found
/// their records in the last minute.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct CacheArgs {
    /// Only this broker
    #[arg(long, value_name = "ID", conflicts_with = "http")]
    broker: Option<i32>,
    /// Ask a broker's `yeoul.http.listener` instead; begin with `https://` if it uses TLS
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Only partitions of this topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// Requests the data from the brokers and prints it.
pub fn run(args: &CacheArgs) -> Result<(), Failure> {
    let responses = match &args.http {
        Some(address) => vec![(None, block_on(ask_listener(address, args.brokers.command_config.as_deref()))?)],
        None => block_on(ask_brokers(args))?,
    };

    let mut views = Vec::new();
    for (broker, response) in responses {
        let mut view: Value = serde_json::from_slice(&response).map_err(|error| invalid_response(&error))?;
        if let Some(topic) = &args.topic {
            keep_topic(&mut view, topic);
        }
        views.push((broker, view));
    }

    let has_partitions = views.iter().any(|(_, view)| view["partitions"].get(0).is_some());
    if let Some(topic) = &args.topic
        && !has_partitions
    {
        return Err(Failure::failed(format_args!(
            "Topic `{topic}` does not exist, you may not describe it, or the chosen brokers lead none of its partitions. \
             Omit --topic to see their topics"
        )));
    }

    let text = match args.form.output {
        Output::Json => format!("{}\n", joined(views)),
        Output::Text => text(views)?,
    };
    stdout().write_text(text)?;
    Ok(())
}

/// Returns the id and the response of each chosen broker.
async fn ask_brokers(args: &CacheArgs) -> Result<Vec<(Option<i32>, Bytes)>, Failure> {
    let mut cluster = args.brokers.connect().await?;
    let mut ids: Vec<i32> = cluster.metadata(Some(&[]), false).await?.brokers.iter().map(|it| it.node_id).collect();
    ids.sort_unstable();
    if let Some(id) = args.broker.filter(|id| !ids.contains(id)) {
        return Err(Failure::failed(format_args!("Broker {id} does not run. These brokers run: {ids:?}")));
    }

    let mut responses = Vec::new();
    for id in args.broker.map_or(ids, |id| vec![id]) {
        let report = async { cluster.node(id).await?.report(&ReportCacheRequest {}).await };
        let response = report.await.map_err(|error| broker_failed(id, &error))?;
        let other = || {
            Failure::failed(format_args!(
                "Broker {id} is not Yeoul of this version, so it cannot report its cache. Choose a broker with --broker"
            ))
        };
        responses.push((Some(id), response.ok_or_else(other)?.json));
    }
    Ok(responses)
}

fn broker_failed(id: i32, error: &ClientError) -> Failure {
    let is_denied = matches!(error.code(), Some(ErrorCode::ClusterAuthorizationFailed));
    let advice = if is_denied { ". This command needs Describe on the cluster" } else { "" };
    Failure::failed(format_args!("Broker {id}: {error}{advice}"))
}

async fn ask_listener(address: &str, settings: Option<&Path>) -> Result<Bytes, Failure> {
    let (endpoint, authorization) = endpoint(address, settings)?;
    let response = match &authorization {
        Some(authorization) => endpoint.get_as(authorization).await,
        None => endpoint.get().await,
    };

    if let Some(refusal) = response.as_ref().ok().and_then(refusal) {
        return Err(Failure::failed(format_args!("yeoul cache: {address}: {refusal}")));
    }
    response.and_then(Response::success).map_err(|error| request_failed(address, &error))
}

/// Returns the tables of each broker, with a heading if there are several brokers.
fn text(views: Vec<(Option<i32>, Value)>) -> Result<String, Failure> {
    let has_several = views.len() > 1;
    let of_broker = |(broker, view): (Option<i32>, Value)| {
        let heading = match broker {
            Some(id) if has_several => format!("Broker {id}\n"),
            _ => String::new(),
        };
        Ok(heading + &tables(&View::deserialize_from(view).map_err(|error| invalid_response(&error))?))
    };
    Ok(views.into_iter().map(of_broker).collect::<Result<Vec<_>, Failure>>()?.join("\n"))
}

/// Returns a single view, in which each partition and each reader names its broker.
fn joined(views: Vec<(Option<i32>, Value)>) -> Value {
    let mut all = views.first().and_then(|(_, view)| view.as_object().cloned()).unwrap_or_default();
    for list in ["partitions", "readers"] {
        let mut entries = Vec::new();
        for (broker, view) in &views {
            for mut entry in view[list].as_array().into_iter().flatten().filter_map(Value::as_object).cloned() {
                if let Some(id) = *broker {
                    entry.insert("broker".to_owned(), id.into());
                }
                entries.push(Value::Object(entry));
            }
        }
        all.insert(list.to_owned(), Value::Array(entries));
    }
    all.into()
}

/// Returns the endpoint and the value of the header `Authorization`.
fn endpoint(http: &str, settings: Option<&Path>) -> Result<(Endpoint, Option<Secret>), Failure> {
    let invalid = || Failure::Usage(format!("--http {http}: expected host:port"));
    let (scheme, address) = http.split_once("://").unwrap_or(("http", http));
    let (host, port) = parse_host_port(address.trim_end_matches('/')).ok_or_else(invalid)?;
    let host = if host.is_empty() { "127.0.0.1" } else { &host };
    let url = Url::parse(&format!("{scheme}://{}/cache", HostPort(host, port))).ok_or_else(invalid)?;

    let settings = settings.map(read_properties).transpose()?.unwrap_or_default();
    let settings = resolve_references(&settings).map_err(Failure::Failed)?;
    let tls = url.is_https().then(|| tls::Connector::new(|key| settings.get(key).map(str::to_owned)));
    let client = tls::http::direct(tls.transpose().map_err(Failure::failed)?.as_ref());

    // Other machines must not see the password.
    let authorization = if url.is_https() || is_loopback(host) { authorization(&settings)? } else { None };
    Ok((Endpoint { client, response_bytes_max: RESPONSE_BYTES_MAX, ..Endpoint::new(url) }, authorization))
}

/// Returns the user of SCRAM or PLAIN in the form of HTTP Basic. `None` if the settings have no such user.
fn authorization(settings: &Properties) -> Result<Option<Secret>, Failure> {
    let Some(text) = settings.text(SASL_JAAS_CONFIG) else { return Ok(None) };
    let module =
        LoginModule::parse(text).map_err(|error| Failure::failed(format_args!("sasl.jaas.config: {error}")))?;
    Ok(module.option("username").zip(module.option("password")).map(|(name, password)| {
        format!("Basic {}", BASE64.encode(&[name.expose(), b":", password.expose()].concat())).into()
    }))
}

/// Explains a response that rejects the login or its permissions.
fn refusal(response: &Response) -> Option<String> {
    match response.status.as_u16() {
        401 => Some(
            "the broker needs the name and password of a Kafka user. Set `sasl.jaas.config` in --command-config FILE. The command \
             sends the password only with `https://`, or to a loopback address"
                .to_owned(),
        ),
        403 | 429 => Some(String::from_utf8_lossy(&response.body).lines().next()?.escape_debug().to_string()),
        _ => None,
    }
}

fn request_failed(address: &str, error: &io::Error) -> Failure {
    Failure::failed(format_args!(
        "yeoul cache: {address}: {error}. Use the address in the broker's setting `yeoul.http.listener`, after `https://` if it uses TLS"
    ))
}

fn invalid_response(error: &serde_json::Error) -> Failure {
    Failure::failed(format_args!("yeoul cache: invalid response: {error}"))
}

/// Removes the partitions of other topics from the view and from its consumers.
fn keep_topic(view: &mut Value, topic: &str) {
    if let Some(partitions) = view.get_mut("partitions").and_then(Value::as_array_mut) {
        partitions.retain(|partition| partition.get("topic").and_then(Value::as_str) == Some(topic));
    }
    let readers = view.get_mut("readers").and_then(Value::as_array_mut);
    for reader in readers.into_iter().flatten() {
        keep_topic(reader, topic);
    }
}

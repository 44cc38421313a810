//! `yeoul cache`: shows how much of each partition is in memory, and where consumers read.

mod table;

use std::io::{self, Write};
use std::path::PathBuf;

use client::http::{Endpoint, Response, Url};
use config::keys::client::SASL_JAAS_CONFIG;
use config::{HostPort, Properties, is_loopback, parse_host_port};
use data_encoding::BASE64;
use protocol::Secret;
use sasl::LoginModule;
use serde_json::Value;
use yeoul_tools::HELP;
use yeoul_tools::connection::{read_properties, resolve_references};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::table::{Form, Output};

use table::{View, tables};

/// The response has an entry for each partition.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

const EXAMPLES: &str = "\
  yeoul cache --http 127.0.0.1:9095
  yeoul cache --http 127.0.0.1:9095 --topic flights --output json";

/// Shows the size of each partition in the memory tail, in the page cache and on disk. Also shows where consumers found their records
/// in the last minute.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct CacheArgs {
    /// Address of the broker's `yeoul.http.listener`; begin with `https://` if it uses TLS
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9095")]
    http: String,
    /// Properties file with `sasl.jaas.config` for the login, and the `ssl.*` settings for HTTPS
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Only partitions of this topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    #[command(flatten)]
    form: Form,
}

/// Requests the data from the broker and prints it.
pub fn run(args: &CacheArgs) -> Result<(), Failure> {
    let (endpoint, authorization) = endpoint(args)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let response = match &authorization {
        Some(authorization) => runtime.block_on(endpoint.get_as(authorization)),
        None => runtime.block_on(endpoint.get()),
    };
    if let Some(refusal) = response.as_ref().ok().and_then(refusal) {
        return Err(Failure::failed(format_args!("yeoul cache: {}: {refusal}", args.http)));
    }
    let response = response.and_then(Response::success);
    let response = response.map_err(|error| request_failed(&args.http, &error))?;
    let mut view: Value = serde_json::from_slice(&response).map_err(|error| invalid_response(&error))?;
    if let Some(topic) = &args.topic {
        keep_topic(&mut view, topic);
    }
    let text = match args.form.output {
        Output::Json => format!("{view:#}\n"),
        Output::Text => tables(&View::deserialize_from(view).map_err(|error| invalid_response(&error))?),
    };
    io::stdout().lock().write_all(text.as_bytes())?;
    Ok(())
}

/// Returns the endpoint and the value of the header `Authorization`.
fn endpoint(args: &CacheArgs) -> Result<(Endpoint, Option<Secret>), Failure> {
    let invalid = || Failure::Usage(format!("--http {}: expected host:port", args.http));
    let (scheme, address) = args.http.split_once("://").unwrap_or(("http", &args.http));
    let (host, port) = parse_host_port(address.trim_end_matches('/')).ok_or_else(invalid)?;
    let host = if host.is_empty() { "127.0.0.1" } else { &host };
    let url = Url::parse(&format!("{scheme}://{}/cache", HostPort(host, port))).ok_or_else(invalid)?;
    let settings = args.command_config.as_deref().map(read_properties).transpose()?.unwrap_or_default();
    let settings = resolve_references(&settings).map_err(Failure::Failed)?;
    let tls = url.is_https().then(|| tls::Connector::new(|key| settings.get(key).map(str::to_owned)));
    let tls = tls.transpose().map_err(Failure::failed)?;
    // Other machines must not see the password.
    let authorization = if url.is_https() || is_loopback(host) { authorization(&settings)? } else { None };
    Ok((Endpoint { tls, response_bytes_max: RESPONSE_BYTES_MAX, ..Endpoint::new(url) }, authorization))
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
    readers.into_iter().flatten().for_each(|reader| keep_topic(reader, topic));
}

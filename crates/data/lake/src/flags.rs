//! The flags of the lake. The crate `yeoul` includes this file for the help and the completion of `yeoul lake`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};

pub const HELP: &str = "{about}\n\nExamples:\n  {before-help}{usage-heading} {usage}\n\n{all-args}";
pub const EXAMPLES: &str = "\
  yeoul lake
  yeoul lake --location ./lake --topics 'flights|orders'";
const DROP_EXAMPLES: &str = "\
  yeoul lake drop --topic flights
  yeoul lake drop --topic flights --location ./lake --execute";
const ACCEPT_EXAMPLES: &str = "\
  yeoul lake accept --topic flights
  yeoul lake accept --topic flights --location ./lake --execute";

#[derive(Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    pub action: Option<Action>,
    /// Directory, or s3://, gs://, az:// or abfss:// URL, for the tables [default: ~/.local/share/yeoul-lake]
    #[arg(long, global = true, value_name = "DIR|URL")]
    pub location: Option<String>,
    /// Iceberg REST catalog to commit to [default: the built-in catalog]
    #[arg(long, global = true, value_name = "URL")]
    pub catalog: Option<String>,
    /// Namespace of the tables in --catalog [default: topics]
    #[arg(long, global = true, value_name = "NAME")]
    pub namespace: Option<String>,
    /// Properties file for --catalog: token, credential, oauth2-server-uri, scope, warehouse, ssl.* and proxy.*
    #[arg(long, global = true, value_name = "FILE")]
    pub catalog_config: Option<PathBuf>,
    /// Address of the catalog; only loopback without --listener-config
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8181", value_parser = address)]
    pub listen: SocketAddr,
    /// Properties file with the catalog's ssl.* settings; it turns on TLS, and the logins and ACLs of the brokers
    #[arg(long, value_name = "FILE")]
    pub listener_config: Option<PathBuf>,
    /// A further address with only /metrics and the health checks, without TLS and logins
    #[arg(long, value_name = "IP:PORT", value_parser = address)]
    pub metrics_listen: Option<SocketAddr>,
    /// Address at which other lake processes reach this catalog [default: that of --listen]
    #[arg(long, value_name = "URL")]
    pub advertised_url: Option<String>,
    /// Write the topics that match this regular expression, instead of those with yeoul.table.enable=true
    #[arg(long, value_name = "PATTERN")]
    pub topics: Option<String>,
    /// A setting yeoul.table.* for topics that do not set it; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    pub topic_config: Vec<String>,
    /// Time between commits when no query asks for the table
    #[arg(long, value_name = "MS", default_value_t = 60_000, value_parser = value_parser!(u32).range(100..))]
    pub commit_interval_ms: u32,
    /// Time for which running queries can read the files that an erasure has replaced; at most the default
    #[arg(long, value_name = "MS", default_value_t = 300_000, value_parser = value_parser!(u32).range(..=300_000))]
    pub erasure_grace_ms: u32,
    /// Keys at which an upsert table pauses; each needs about 80 bytes of memory
    #[arg(long, value_name = "COUNT", default_value_t = 20_000_000)]
    pub upsert_keys_max: usize,
    /// Group whose offsets show the lag of the tables. Processes share the topics in a group with this prefix
    #[arg(long, value_name = "ID", default_value = diagnostics::LAKE_GROUP)]
    pub group: String,
    /// Brokers to connect to first
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9092")]
    pub bootstrap_server: String,
    /// Schema registry for Avro, Protobuf and JSON Schema, or `none` [default: the cluster's registry]
    #[arg(long, value_name = "URL")]
    pub schema_registry: Option<String>,
    /// Properties file with the client settings security.protocol, ssl.*, sasl.*, schema.registry.* and client.id
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Delete the table of a topic and its error table, with all their files
    #[command(help_template = HELP, before_help = DROP_EXAMPLES)]
    Drop(TableFlags),
    /// Accept a loss that cannot be repaired, or a restored cluster, so that the catalog serves the table again
    #[command(help_template = HELP, before_help = ACCEPT_EXAMPLES)]
    Accept {
        #[command(flatten)]
        table: TableFlags,
        /// Give the table to this cluster, into which a backup was restored. That accepts no loss
        #[arg(long, value_name = "ID", allow_hyphen_values = true, value_parser = cluster_id)]
        cluster_id: Option<String>,
    },
}

#[derive(Debug, Args)]
pub struct TableFlags {
    /// Topic whose table to change. The topic itself does not change
    #[arg(long, value_name = "NAME")]
    pub topic: String,
    /// Change the table. Without this flag, the command only shows what it would do
    #[arg(long)]
    pub execute: bool,
    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = ["text", "json"])]
    pub output: String,
}

/// An unset variable or the placeholder of the docs would give the table to no cluster.
fn cluster_id(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" | "ID" => Err("expected the id of the restored cluster, which `yeoul cluster cluster-id` prints"),
        id => Ok(id.to_owned()),
    }
}

fn address(text: &str) -> Result<SocketAddr, &'static str> {
    text.replace("localhost", "127.0.0.1").parse().map_err(|_| "expected IP:PORT")
}

//! The schema registry of a command.

use std::time::Duration;

use clap::Args;
use client::Cluster;
use formats::remote::Client;

use crate::connection::Settings;
use crate::terminal::failure::Failure;

/// How long a person waits before an unavailable registry is an error.
const RETRY_FOR: Duration = Duration::from_secs(3);

/// The flag of the commands that decode or encode records.
#[derive(Args, Clone, Debug, Default)]
pub struct RegistryFlag {
    /// Registry for Avro, Protobuf and JSON Schema; USER:PASSWORD@ can precede the host, and `none` keeps the bytes
    /// [default: the cluster's]
    #[arg(long, value_name = "URL")]
    pub schema_registry: Option<String>,
}

impl RegistryFlag {
    /// Returns the registry from the flag or the settings, or else the cluster's registry. It sends no request yet.
    ///
    /// # Errors
    /// The URL or a TLS setting is invalid.
    pub fn client(&self, settings: &Settings, cluster: &Cluster) -> Result<Client, Failure> {
        let client = Client::select(self.schema_registry.as_deref(), |name| settings.named(name), cluster);
        let invalid = |why| Failure::Usage(format!("Invalid --schema-registry: {why}"));
        Ok(client.map_err(invalid)?.retrying(RETRY_FOR.min(cluster.options().retry_for)))
    }
}

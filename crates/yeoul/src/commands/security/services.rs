//! The flags of `yeoul security init` for the settings that a production cluster needs beside its logins. Pure.

use clap::Args;

use crate::private_files::{escaped, property_line};

/// The optional settings.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Production")]
pub struct Services {
    /// Serve the console and the metrics to other machines, with HTTPS and logins
    #[arg(long)]
    pub remote_http: bool,
    /// Serve the schema registry on --port plus 4, with HTTPS and logins
    #[arg(long)]
    pub registry: bool,
    /// Store for tiered topics and the backup: s3://BUCKET/PREFIX, gs://, az://, or a file:///DIR that all nodes share
    #[arg(long, value_name = "URL", value_parser = store_url)]
    pub store: Option<String>,
    /// Copy all topics to --store
    #[arg(long, requires = "store")]
    pub backup: bool,
    /// Create no topic when a client uses an unknown name
    #[arg(long)]
    pub no_auto_create_topics: bool,
    /// Rack or zone of each of --nodes, separated by commas
    #[arg(long, value_name = "RACKS", value_delimiter = ',', requires = "nodes")]
    pub racks: Vec<String>,
    /// A further setting for all nodes, such as rsm.config.region=ap-northeast-2; can be repeated
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = pair)]
    pub overrides: Vec<(String, String)>,
}

/// Checks only the form, because this machine may lack the credentials and the volumes of the nodes.
fn store_url(text: &str) -> Result<String, &'static str> {
    let is_known = ["s3://", "gs://", "az://", "abfss://", "file:///", "/"].iter().any(|start| text.starts_with(start));
    if is_known { Ok(text.to_owned()) } else { Err("start with s3://, gs://, az://, abfss:// or file:///") }
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

impl Services {
    /// Whether the racks alternate between two zones, which get equally many brokers.
    pub fn has_two_zones(&self) -> bool {
        let [first, second, ..] = self.racks.as_slice() else { return false };
        first != second && self.racks.chunks(2).all(|pair| pair == &self.racks[..2])
    }

    /// Returns the lines for the node at this index. `registry` is the address for its registry, if it is a broker.
    pub fn settings(&self, index: usize, registry: Option<String>) -> String {
        let mut lines = String::new();
        if self.registry
            && let Some(address) = registry
        {
            lines += &format!("yeoul.registry.listener={address}\nyeoul.registry.ssl.enable=true\n");
        }
        if let Some(url) = &self.store {
            lines += &format!("remote.log.storage.system.enable=true\nrsm.config.url={}\n", escaped(url));
        }
        if self.backup {
            lines += "yeoul.backup.enable=true\n";
        }
        if self.no_auto_create_topics {
            lines += "auto.create.topics.enable=false\n";
        }
        if let Some(rack) = self.racks.get(index) {
            lines += &format!("broker.rack={}\n", escaped(rack));
        }
        lines.extend(self.overrides.iter().map(|(key, value)| property_line((key, value))));
        lines
    }
}

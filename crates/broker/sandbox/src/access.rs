//! The ways to a registry: the cluster's own, or that of `yeoul.console.registry.url`.

use config::keys::broker::YEOUL_CONSOLE_REGISTRY_URL;
use config::{BrokerConfig, CONSOLE_REGISTRY_PREFIX};
use formats::remote::{self, Client};

/// Returns the client of `yeoul.console.registry.url`, or why that address is invalid.
pub fn external_client(config: &BrokerConfig) -> Option<Result<Client, String>> {
    let url = config.get(YEOUL_CONSOLE_REGISTRY_URL).filter(|url| !url.is_empty())?;
    let setting = |name: &str| {
        let name = format!("{CONSOLE_REGISTRY_PREFIX}{}", name.strip_prefix("schema.registry.")?);
        config.values().file.get(&name).map(str::to_owned)
    };
    Some(Client::at(&url, setting))
}

/// Returns the JSON of an answer of the cluster's own registry.
pub fn body_of(response: registry::Response) -> Result<String, remote::Error> {
    let kind = match response.status {
        200 => return Ok(response.body),
        403 => remote::Error::Denied,
        404 => remote::Error::Unknown,
        422 => remote::Error::Invalid,
        _ => remote::Error::Unavailable,
    };
    let body: serde_json::Value = serde_json::from_str(&response.body).unwrap_or_default();
    Err(kind(body["message"].as_str().unwrap_or_default().to_owned()))
}

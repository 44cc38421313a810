//! The connection to the catalog of `yeoul lake`, for this command and for DuckDB.

use std::fs;

use client::http::{Endpoint, Url};
use config::keys::client::DEFAULT_API_TIMEOUT_MS;
use sql::catalog::Login;
use sql::scratch::Scratch;
use sql::tokens::literal;
use yeoul_tools::connection::Settings;
use yeoul_tools::terminal::failure::Failure;

const SYSTEM_AUTHORITIES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// Returns the login for the brokers if the catalog uses TLS. No secret goes to an `http://` address.
pub async fn login(url: &str, settings: &Settings) -> Result<Option<Login>, Failure> {
    let Some(url) = Url::parse(url).filter(Url::is_https) else { return Ok(None) };
    let token = settings.client("yeoul-sql", DEFAULT_API_TIMEOUT_MS)?.security.bearer_token().await?;
    let token = token.ok_or_else(|| Failure::failed("This catalog needs a login. Give --command-config with SASL"))?;
    let endpoint = Endpoint::external(url, |key| settings.named(key)).map_err(Failure::failed)?;
    Ok(Some(Login { endpoint, token }))
}

/// Returns the statements with which DuckDB trusts a PEM trust store. A bucket still needs the system's authorities.
pub fn trust(settings: &Settings, scratch: &Scratch) -> Result<String, Failure> {
    let Some(store) = settings.named("ssl.truststore.location") else { return Ok(String::new()) };
    let own = config::file::read(store.as_ref(), Default::default()).unwrap_or_default();
    let system = SYSTEM_AUTHORITIES.iter().find_map(|path| fs::read_to_string(path).ok()).unwrap_or_default();
    let path = scratch.directory().join("authorities.pem");
    fs::write(&path, format!("{own}\n{system}"))?;
    Ok(format!("SET ca_cert_file = {};\n", literal(&path.to_string_lossy())))
}

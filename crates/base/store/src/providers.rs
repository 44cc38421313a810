//! The clients for S3, GCS and Azure, and their settings.

use std::str::FromStr;
use std::sync::Arc;

use hyper::Uri;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};
use object_store::{ObjectStore, RetryConfig};

use crate::checksums::ChecksumsOnDemand;
use crate::options::{Options, Origin, plain_name};
use crate::secrets::Secrets;
use crate::{StoreError, http, printable};

/// Returns the client for the bucket of a URL, without a request. Its keys are relative to the bucket.
///
/// The provider's environment variables configure it.
pub fn connect(url: &str, retry: RetryConfig) -> Result<Arc<dyn ObjectStore>, StoreError> {
    build(url, &[], Origin::Environment, retry)
}

pub(crate) fn build(
    url: &str,
    options: &[(String, String)],
    origin: Origin,
    retry: RetryConfig,
) -> Result<Arc<dyn ObjectStore>, StoreError> {
    if printable(url) != url {
        let why = "its URL contains a login or a query. Put credentials into the provider's environment variables";
        return Err(StoreError::Invalid(why.into()));
    }
    let settings = settings(url, options);
    for (name, value) in settings.iter() {
        check(name, value)?;
    }

    let unknown = || StoreError::Invalid("use a directory, or a URL with s3://, gs://, az:// or abfss://".into());
    let provider = provider(url).ok_or_else(unknown)?;
    let client = http::Client::new(Options::new(provider, origin, variables(url), options)?)?;

    // The builders have the same methods, but no common trait.
    macro_rules! build {
        ($builder:ty, $finish:expr) => {{
            let mut builder = <$builder>::from_env().with_url(url).with_http_connector(client).with_retry(retry);
            for (name, value) in options.iter().filter(|(name, _)| !tls::http::is_setting(&plain_name(provider, name)))
            {
                builder = builder.with_config(option(name)?, value);
            }
            // Only the client applies this option: see its `connect`.
            builder = builder.with_config(option("allow_http")?, "false");
            Ok(Arc::new($finish(builder).map_err(|why| StoreError::Invalid(Secrets::of(&settings).hide(&why)))?))
        }};
    }
    match provider {
        "AWS_" => build!(AmazonS3Builder, ChecksumsOnDemand::new),
        "GOOGLE_" => build!(GoogleCloudStorageBuilder, build_gcs),
        _ => build!(MicrosoftAzureBuilder, MicrosoftAzureBuilder::build),
    }
}

/// Deletes objects one by one. A batch would need a second API, which emulators and gateways can lack.
fn build_gcs(builder: GoogleCloudStorageBuilder) -> object_store::Result<GoogleCloudStorage> {
    builder.with_disable_bulk_delete(true).build()
}

/// Returns the start of the names of the provider's environment variables.
fn provider(url: &str) -> Option<&'static str> {
    match url.split_once("://")?.0 {
        "s3" | "s3a" => Some("AWS_"),
        "gs" => Some("GOOGLE_"),
        "az" | "abfs" | "abfss" => Some("AZURE_"),
        _ => None,
    }
}

/// Returns the provider's environment variables and the options, with names in the form `access_key_id`.
pub(crate) fn settings(url: &str, options: &[(String, String)]) -> Vec<(String, String)> {
    variables(url).chain(options.iter().cloned()).map(|(name, value)| (normalized(&name), value)).collect()
}

fn variables(url: &str) -> impl Iterator<Item = (String, String)> {
    let all = std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    all.filter(move |(name, _)| provider(url).is_some_and(|start| name.starts_with(start)))
}

fn normalized(name: &str) -> String {
    name.to_ascii_lowercase().replace(['.', '-'], "_")
}

fn option<Key: FromStr>(name: &str) -> Result<Key, StoreError> {
    if ["bucket", "bucket_name", "container_name"].iter().any(|end| normalized(name).ends_with(end)) {
        return Err(StoreError::Invalid(format!(
            "`{name}` has no effect, because the URL names the bucket. Remove it"
        )));
    }

    let unknown =
        |_| StoreError::Invalid(format!("this provider has no option `{name}`. See docs/how-to/operate/backup.md"));
    normalized(name).parse().map_err(unknown)
}

/// Rejects the values that make `object_store` panic when it signs a request.
fn check(name: &str, value: &str) -> Result<(), StoreError> {
    let ends_with = |ends: &[&str]| ends.iter().any(|end| name.ends_with(end));
    let is_endpoint = ends_with(&["endpoint", "endpoint_url", "endpoint_url_s3"]) && !name.contains("use_");
    let is_name = value.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));

    let rule = if is_endpoint && !is_http_url(value) {
        "must have the form https://HOST or http://HOST:PORT, without a login"
    } else if ends_with(&["region", "account_name"]) && !is_name {
        "must contain only letters, digits and hyphens"
    } else if ends_with(&["key_id", "token"]) && value.contains(char::is_control) {
        "must not contain a line break"
    } else {
        return Ok(());
    };
    Err(StoreError::Invalid(format!("`{name}` {rule}")))
}

fn is_http_url(value: &str) -> bool {
    let is_http = value.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    is_http && object_store::signer::Url::parse(value).is_ok() && printable(value) == value
}

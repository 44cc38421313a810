//! The client settings that a profile can have: how to reach a cluster, and how to log in.
//!
//! A profile is often a copy of an application's file. With its `group.id`, `client.id` or `transactional.id`, a
//! command would act as that application. With its `acks` or `isolation.level`, a command would have another result.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use config::keys::client::*;

const ALLOWED_PREFIXES: [&str; 3] = ["ssl.", "sasl.", "config.providers"];

/// The addresses, and the limits of time and size that suit the cluster.
const ALLOWED: [&str; 15] = [
    BOOTSTRAP_SERVERS.name,
    SECURITY_PROTOCOL.name,
    config::CATALOG_URL,
    CONNECTIONS_MAX_IDLE_MS.name,
    DEFAULT_API_TIMEOUT_MS.name,
    METADATA_MAX_AGE_MS.name,
    RECONNECT_BACKOFF_MAX_MS.name,
    RECONNECT_BACKOFF_MS.name,
    REQUEST_TIMEOUT_MS.name,
    RETRY_BACKOFF_MAX_MS.name,
    RETRY_BACKOFF_MS.name,
    SOCKET_CONNECTION_SETUP_TIMEOUT_MS.name,
    FETCH_MAX_BYTES.name,
    MAX_PARTITION_FETCH_BYTES.name,
    MAX_REQUEST_SIZE.name,
];

/// The folder with the user's profiles.
static FOLDER: OnceLock<PathBuf> = OnceLock::new();

/// Returns whether a profile can have this setting.
pub fn is_allowed(key: &str) -> bool {
    ALLOWED.contains(&key)
        || ALLOWED_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
        || config::is_http_setting(key)
        || formats::remote::is_setting(key)
}

/// Makes each file in this folder a profile, also if a suggested command names it in `--command-config`.
pub fn note_folder(folder: &Path) {
    FOLDER.get_or_init(|| folder.to_owned());
}

pub(crate) fn is_profile(file: &Path) -> bool {
    FOLDER.get().is_some_and(|folder| file.parent() == Some(folder.as_path()))
}

//! The store of a single node without a properties file.
//!
//! It is a folder in a log directory, because a container or a service keeps no other place.
//! The first upload creates it.

use std::path::{Path, PathBuf};

use config::keys::broker::*;
use config::{Properties, Tier};

/// Enables tiered storage, unless the settings disable it or name a plugin of Apache Kafka.
pub fn add(properties: &mut Properties) {
    let is_disabled =
        properties.text(REMOTE_LOG_STORAGE_SYSTEM_ENABLE).is_some_and(|it| !it.trim().eq_ignore_ascii_case("true"));
    // A node that asks other controllers can be joining a cluster, which needs a shared store.
    let may_join = properties.text(CONTROLLER_QUORUM_BOOTSTRAP_SERVERS).is_some();
    if is_disabled || may_join || properties.text(REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME).is_some() {
        return;
    }

    if let Some(url) = properties.get(Tier::URL).map(str::to_owned).or_else(|| folder(properties)) {
        properties.set(REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name, "true");
        properties.set(Tier::URL, url);
    }
}

/// An existing folder wins, so that the order of the log directories may change.
fn folder(properties: &Properties) -> Option<String> {
    let dirs = properties.text(LOG_DIRS).or(properties.text(LOG_DIR))?.split(',');
    let folder =
        dirs.map(|dir| Path::new(dir.trim()).join(Tier::DEFAULT_FOLDER)).min_by_key(|folder| !folder.exists())?;
    Some(std::path::absolute(folder).ok()?.display().to_string())
}

/// Apache Kafka does not start if a log directory has an unknown folder.
pub fn remove_if_empty(log_dirs: &[PathBuf]) {
    for dir in log_dirs.iter() {
        _ = std::fs::remove_dir(dir.join(Tier::DEFAULT_FOLDER));
    }
}

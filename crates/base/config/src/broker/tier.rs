//! The settings of tiered storage (KIP-405, KIP-956).

use std::fmt;
use std::path::{Path, absolute};

use super::BrokerConfig;
use crate::error::{ConfigError, Notice};
use crate::keys::broker::*;
use crate::layers::Layers;

/// The store's settings have no rows in the table, so all descriptions treat them as secrets.
pub(super) const STORE_PREFIX: &str = "rsm.config.";

/// The store of tiered topics, and the limits for its use.
#[derive(Clone, PartialEq, Eq)]
pub struct Tier {
    /// `rsm.config.url`. `None` unless `remote.log.storage.system.enable` is set. It can contain credentials.
    pub url: Option<String>,
    /// The other settings with the prefix `rsm.config.`, without that prefix. They can contain credentials.
    pub options: Vec<(String, String)>,
    /// `remote.log.manager.task.interval.ms`.
    pub task_interval_ms: u64,
    /// `remote.log.manager.task.retry.backoff.ms`.
    pub retry_backoff_ms: u64,
    /// `remote.log.manager.task.retry.backoff.max.ms`.
    pub retry_backoff_max_ms: u64,
    /// `remote.log.manager.copier.thread.pool.size`.
    pub uploads_max: usize,
    /// `remote.log.manager.copy.max.bytes.per.second`.
    pub copy_bytes_per_second_max: u64,
    /// `yeoul.tier.backup.interval.ms`.
    pub backup_interval_ms: u64,
    /// `yeoul.tier.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i64,
    /// `remote.log.manager.fetch.max.bytes.per.second`.
    pub fetch_bytes_per_second_max: u64,
    /// `remote.fetch.max.wait.ms`.
    pub fetch_wait_max_ms: u64,
    /// `remote.list.offsets.request.timeout.ms`.
    pub list_offsets_timeout_ms: u64,
}

impl Tier {
    /// The name of the setting with the store's address.
    pub const URL: &str = "rsm.config.url";
    /// The default store of a single node: a folder in its first log directory.
    pub const DEFAULT_FOLDER: &str = "yeoul.tier";

    pub(super) fn read(layers: &Layers) -> Tier {
        let is_enabled = layers.get(REMOTE_LOG_STORAGE_SYSTEM_ENABLE);
        let url = layers.file.get(Tier::URL).map(str::trim).filter(|url| !url.is_empty());
        let option = |(key, value): (&str, &str)| Some((key.strip_prefix(STORE_PREFIX)?.into(), value.trim().into()));
        Tier {
            url: if is_enabled { url.map(str::to_owned) } else { None },
            options: layers.file.iter().filter(|(key, _)| *key != Tier::URL).filter_map(option).collect(),
            task_interval_ms: layers.long(REMOTE_LOG_MANAGER_TASK_INTERVAL_MS).unsigned_abs(),
            retry_backoff_ms: layers.long(REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MS).unsigned_abs(),
            retry_backoff_max_ms: layers.long(REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MAX_MS).unsigned_abs(),
            uploads_max: layers.size(REMOTE_LOG_MANAGER_COPIER_THREAD_POOL_SIZE),
            copy_bytes_per_second_max: layers.long(REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND).unsigned_abs(),
            backup_interval_ms: layers.long(YEOUL_TIER_BACKUP_INTERVAL_MS).unsigned_abs(),
            heartbeat_interval_ms: layers.get(YEOUL_TIER_HEARTBEAT_INTERVAL_MS).into(),
            fetch_bytes_per_second_max: layers.long(REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND).unsigned_abs(),
            fetch_wait_max_ms: layers.long(REMOTE_FETCH_MAX_WAIT_MS).unsigned_abs(),
            list_offsets_timeout_ms: layers.long(REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS).unsigned_abs(),
        }
    }
}

/// Prints no values, because they include credentials.
impl fmt::Debug for Tier {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Tier").finish_non_exhaustive()
    }
}

impl BrokerConfig {
    /// Whether the store is the [default folder](Tier::DEFAULT_FOLDER) in one of this node's log directories.
    pub fn has_default_store(&self) -> bool {
        let url = self.tier.url.as_deref().map(Path::new);
        let mut defaults = self.node.log_dirs.iter().flat_map(|dir| absolute(dir.join(Tier::DEFAULT_FOLDER)));
        defaults.any(|folder| Some(&*folder) == url)
    }
}

/// A broker with tiered storage or the backup needs an address. Controllers and witnesses use no store.
pub(super) fn check(config: &BrokerConfig) -> Option<ConfigError> {
    let roles = &config.node.roles;
    if !roles.broker || roles.witness {
        return None;
    }

    let lacks_store = config.tier.url.is_none() || config.has_default_store();
    if config.get(YEOUL_BACKUP_ENABLE) && lacks_store {
        let message =
            format!("`{YEOUL_BACKUP_ENABLE}` is set, but this broker has no store outside its log directories");
        let hint = "set `remote.log.storage.system.enable=true`, and `rsm.config.url=s3://BUCKET/PREFIX` or `file:///DIRECTORY`";
        return Some(ConfigError::new(message).with_hint(hint));
    }

    let enable = REMOTE_LOG_STORAGE_SYSTEM_ENABLE;
    if config.get(enable) && config.tier.url.is_none() {
        let hint = if config.layers.is_set(REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME) {
            "Yeoul cannot load Java plugins, or read the records that they have stored. See docs/how-to/operate/backup.md#choose-a-store"
        } else {
            "give all brokers the same store, such as `rsm.config.url=s3://BUCKET/PREFIX` or `file:///DIRECTORY`"
        };
        let message = format!("`{enable}` is set, but `{}` names no store", Tier::URL);
        return Some(ConfigError::new(message).with_hint(hint));
    }
    None
}

pub(super) fn notice(layers: &Layers) -> Option<Notice> {
    if layers.file.get(Tier::URL).is_none() || layers.get(REMOTE_LOG_STORAGE_SYSTEM_ENABLE) {
        return None;
    }
    Some(Notice {
        key: Tier::URL.to_owned(),
        message: format!("`{}` is ignored, because tiered storage is disabled", Tier::URL),
        hint: Some(format!("set `{REMOTE_LOG_STORAGE_SYSTEM_ENABLE}=true`")),
    })
}

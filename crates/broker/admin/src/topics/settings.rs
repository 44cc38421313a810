//! Changes the settings of a topic.

use config::TopicConfig;
use config::keys::ValueType;
use config::keys::topic::{YEOUL_GET_ENABLE, YEOUL_PUT_ENABLE};

/// Returns what a topic loses for good if a setting that is `true` gets this value. The value `None` deletes the
/// setting. The commands apply such a change only with `--execute`.
pub fn lasting_loss(setting: &str, value: Option<&str>) -> Option<&'static str> {
    if value.and_then(bool::from_text) == Some(true) {
        None
    } else if setting == YEOUL_PUT_ENABLE.name {
        Some("its puts, for good. Producers can then overwrite its values")
    } else if setting == YEOUL_GET_ENABLE.name {
        Some("its lookups. Retention can then delete current values, and deleted keys can return")
    } else {
        None
    }
}

/// The limits by which a topic deletes messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// `retention.ms`.
    pub ms: Option<i64>,
    /// `retention.bytes`.
    pub bytes: Option<u64>,
}

impl Limits {
    /// Returns the limits of a topic.
    pub fn of(config: &TopicConfig) -> Limits {
        let limits = Limits { ms: config.retention_ms, bytes: config.retention_bytes };
        if config.cleanup_policy.delete { limits } else { Limits::default() }
    }

    /// Keeps the limits that are new or lower.
    pub fn tighter_than(self, old: Limits) -> Limits {
        Limits {
            ms: self.ms.filter(|ms| old.ms.is_none_or(|old| *ms < old)),
            bytes: self.bytes.filter(|bytes| old.bytes.is_none_or(|old| *bytes < old)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_or_lower_limit_deletes_messages() {
        let old = Limits { ms: Some(100), bytes: None };
        assert_eq!(Limits { ms: Some(100), bytes: Some(5) }.tighter_than(old), Limits { ms: None, bytes: Some(5) });
        assert_eq!(Limits { ms: Some(99), bytes: None }.tighter_than(old).ms, Some(99));
        assert_eq!(Limits::default().tighter_than(old), Limits::default());
    }
}

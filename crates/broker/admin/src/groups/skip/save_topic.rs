//! The rules for a topic that keeps the records that a group skips. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

use client::NewTopic;
use thiserror::Error;

/// The least `max.message.bytes` of a new topic, and the assumed limit of a source with hidden settings.
const MESSAGE_BYTES_MIN: usize = 1 << 20;
/// The copy can compress a record less well than its producer did.
pub const MESSAGE_BYTES_FACTOR: usize = 8;

/// The settings of a topic, by name.
#[derive(Clone, Debug)]
pub struct Settings(pub BTreeMap<String, String>);

/// A setting that can delete a saved record of any age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Hazard {
    #[error("compaction would delete all but the last record of each key")]
    Compaction,
    #[error("its retention.bytes could delete them")]
    RetentionBytes,
}

/// A topic whose records are saved.
#[derive(Clone, Debug)]
pub struct Source {
    /// The fewest replicas of any partition. A partition has additional replicas while it moves.
    pub replicas: Option<usize>,
    /// `None` if the user may not read them.
    pub settings: Option<Settings>,
}

impl Settings {
    /// Returns the reason why the topic cannot keep saved records.
    pub fn hazard(&self) -> Option<Hazard> {
        if self.text("cleanup.policy").contains("compact") {
            return Some(Hazard::Compaction);
        }

        let has_size_limit = self.text("retention.bytes").parse::<i64>().is_ok_and(|bytes| bytes >= 0);
        has_size_limit.then_some(Hazard::RetentionBytes)
    }

    /// Returns the timestamps of the records that retention would delete at once, in milliseconds since 1970.
    pub fn expired_timestamps(&self, now_ms: i64) -> Range<i64> {
        let keeps_timestamps = self.text("message.timestamp.type") != "LogAppendTime";
        match self.text("retention.ms").parse::<i64>() {
            Ok(ms) if ms >= 0 && keeps_timestamps => 0..now_ms.saturating_sub(ms),
            _ => Range::default(),
        }
    }

    /// Returns `max.message.bytes`.
    pub fn message_bytes_max(&self) -> usize {
        self.text("max.message.bytes").parse().unwrap_or(MESSAGE_BYTES_MIN)
    }

    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

/// Returns a `max.message.bytes` that fits the copies from a topic with this limit.
pub fn raised(message_bytes_max: usize) -> usize {
    message_bytes_max.max(MESSAGE_BYTES_MIN).saturating_mul(MESSAGE_BYTES_FACTOR).min(i32::MAX as usize)
}

/// A new topic accepts each record of the sources, has as many replicas, and keeps the record until somebody deletes
/// it. The copies keep their old timestamps, so any retention time could delete them soon.
///
/// The caller adds the name and the number of partitions.
pub fn like_sources(sources: &[Source]) -> NewTopic {
    let known = || sources.iter().filter_map(|source| source.settings.as_ref());
    let message_bytes_max = known().map(Settings::message_bytes_max).max().unwrap_or(0);
    let in_sync_min = known().filter_map(|it| it.text("min.insync.replicas").parse::<usize>().ok()).max();
    let replicas = sources.iter().filter_map(|source| source.replicas).max();

    let bytes = raised(message_bytes_max).to_string();
    let unlimited = i64::MAX.to_string();
    let settings = [
        ("cleanup.policy", "delete"),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
        ("max.message.bytes", &bytes),
        ("message.timestamp.type", "CreateTime"),
        ("message.timestamp.before.max.ms", &unlimited),
        ("message.timestamp.after.max.ms", &unlimited),
    ];
    let in_sync_min = in_sync_min.map(|count| ("min.insync.replicas".to_owned(), count.to_string()));
    let configs = settings.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).chain(in_sync_min);
    let replication_factor = replicas.and_then(|count| i16::try_from(count).ok());
    NewTopic { replication_factor, configs: configs.collect(), ..NewTopic::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        Settings(pairs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn compaction_and_retention_endanger_a_copy() {
        assert_eq!(settings(&[("cleanup.policy", "compact,delete")]).hazard(), Some(Hazard::Compaction));
        assert_eq!(settings(&[("retention.bytes", "0")]).hazard(), Some(Hazard::RetentionBytes));
        assert_eq!(settings(&[("retention.ms", "30")]).expired_timestamps(100), 0..70);

        let renewing = settings(&[("retention.ms", "30"), ("message.timestamp.type", "LogAppendTime")]);
        assert!(renewing.expired_timestamps(100).is_empty());
    }

    #[test]
    fn a_new_topic_is_as_safe_as_its_safest_source_and_keeps_all_copies() {
        let strict = settings(&[("min.insync.replicas", "2"), ("max.message.bytes", "2000000")]);
        let known = Source { replicas: Some(2), settings: Some(strict) };
        let topic = like_sources(&[known, Source { replicas: Some(3), settings: None }]);
        assert_eq!(topic.replication_factor, Some(3));

        let new = Settings(topic.configs.into_iter().collect());
        assert_eq!(new.text("min.insync.replicas"), "2");
        assert_eq!(new.message_bytes_max(), 16_000_000);
        assert_eq!(new.hazard(), None);
        assert!(new.expired_timestamps(100).is_empty());
    }
}

//! Records grow older in a backup, so retention can delete them right after their restore (pure).
//!
//! A retention is in milliseconds, and `None` means no limit.

use std::collections::BTreeSet;

use config::Overrides;
use config::keys::topic::{CLEANUP_POLICY, RETENTION_MS, YEOUL_GET_EXPIRED_MS};
use protocol::messages::{RestoreTierRequest, RestoredSetting, TierObject};

use super::report::PartitionEnd;
use super::schemas::setting;
use super::steps::listed;

/// Returns the retention of a topic. A later setting replaces an earlier one.
pub(super) fn of(settings: &[RestoredSetting]) -> Option<i64> {
    let value = |name: &str| settings.iter().rfind(|it| it.name == name).map(|it| it.value.trim());
    if value(CLEANUP_POLICY.name).is_some_and(|policy| !policy.contains("delete")) {
        return None;
    }
    value(RETENTION_MS.name)?.parse().ok().filter(|ms| *ms >= 0)
}

/// Applies `--config`. It never shortens a retention, because one value serves all topics of a cluster.
pub(super) fn raise(request: &mut RestoreTierRequest, wanted_ms: i64, now_ms: i64) {
    let settings = &mut request.settings;
    if !of(settings).is_some_and(|ms| wanted_ms < 0 || wanted_ms > ms) {
        return;
    }

    let before = own(settings);
    settings.push(setting(RETENTION_MS, wanted_ms));
    if request.partitions.len() > 1
        && let Some(expired_ms) = config::next_expired_ms(&before, &own(settings), now_ms)
    {
        settings.push(setting(YEOUL_GET_EXPIRED_MS, expired_ms));
    }
}

fn own(settings: &[RestoredSetting]) -> Overrides {
    settings.iter().filter(|it| !it.is_inherited).map(|it| (it.name.clone(), it.value.clone())).collect()
}

/// Retention deletes whole segments, from the oldest one on. So the first object with a timestamp decides.
pub(super) fn has_expired(objects: &[TierObject], retention_ms: Option<i64>, now_ms: i64) -> bool {
    let Some(oldest) = objects.iter().find(|it| it.max_timestamp >= 0) else { return false };
    retention_ms
        .is_some_and(|ms| now_ms.saturating_sub(oldest.max_timestamp) > ms && !oldest.arrival().holds(ms, now_ms))
}

/// Names the topics with expired records. `remedy` begins the sentence that ends with the flag.
pub(super) fn warning(ends: &[PartitionEnd], remedy: &str) -> Option<String> {
    let topics = BTreeSet::from_iter(ends.iter().filter(|it| it.has_expired_records).map(|it| &it.topic));
    if topics.is_empty() {
        return None;
    }
    Some(format!(
        "Records of {} are older than their retention, so the brokers delete them right after a restore. To keep them, \
         {remedy} with `--config retention.ms=-1`.",
        listed(topics)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raised(policy: &str, own_ms: &str, wanted_ms: i64) -> Option<i64> {
        let pairs = [("retention.ms", "1"), ("cleanup.policy", policy), ("retention.ms", own_ms)];
        let settings = Vec::from(pairs.map(|(name, value)| RestoredSetting {
            name: name.into(),
            value: value.into(),
            is_inherited: false,
        }));
        let mut request = RestoreTierRequest { settings, ..Default::default() };
        raise(&mut request, wanted_ms, 0);
        of(&request.settings)
    }

    #[test]
    fn the_flag_tells_the_lookups_what_had_expired() {
        let settings = vec![
            setting(CLEANUP_POLICY, "compact,delete"),
            setting(RETENTION_MS, 10),
            setting("yeoul.get.enable", true),
        ];
        let mut request =
            RestoreTierRequest { settings, partitions: vec![Default::default(); 2], ..Default::default() };

        raise(&mut request, -1, 100);

        assert_eq!(request.settings.last(), Some(&setting(YEOUL_GET_EXPIRED_MS, 90)));
    }

    #[test]
    fn the_flag_never_shortens_a_retention() {
        assert_eq!([5, 20, -1].map(|ms| raised("delete", "10", ms)), [Some(10), Some(20), None]);
        assert_eq!(raised("delete", "-1", 20), None);
    }

    #[test]
    fn a_compacted_topic_expires_only_if_it_also_deletes() {
        assert_eq!(["compact", "compact,delete"].map(|policy| raised(policy, "10", 0)), [None, Some(10)]);
    }

    #[test]
    fn a_young_object_does_not_hide_an_expired_one() {
        let objects = [-1, 50, 100].map(|max_timestamp| TierObject { max_timestamp, ..Default::default() });
        assert_eq!([Some(49), Some(50), None].map(|ms| has_expired(&objects, ms, 100)), [true, false, false]);
    }
}

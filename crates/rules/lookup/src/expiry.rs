//! Which values count as expired, although the log can still have them. Lists, watches and views share this rule.

use std::ops::Range;

use config::keys::ValueType;
use config::keys::topic::{RETENTION_MS, YEOUL_GET_ENABLE, YEOUL_GROWTH_COMPACTED_MS, YEOUL_PUT_ENABLE};
use config::{Overrides, own_retention_ms};
use metadata::growth::DELAY_DEFAULT_MS;

/// Returns the timestamps of the expired values. `lacks_old_records` says that a partition starts after offset 0.
///
/// `settings` are the topic's own. Only if it has no lookups, has grown and deletes by time, they must also have
/// `yeoul.growth.compacted.ms` and the effective `retention.ms`.
pub fn expired_times(settings: &Overrides, lacks_old_records: bool, now_ms: i64) -> Range<i64> {
    let mut end_ms = None;
    if has_lookups(settings) {
        end_ms = own_retention_ms(settings).map(|ms| now_ms.saturating_sub(ms));
    }
    if lacks_old_records {
        end_ms = end_ms.max(outdated_ms(settings, now_ms));
    }
    0..end_ms.unwrap_or(0)
}

/// Whether a topic with these settings has `yeoul.get.enable`.
pub fn has_lookups(settings: &Overrides) -> bool {
    settings.get(YEOUL_GET_ENABLE.name).and_then(|text| bool::from_text(text)) == Some(true)
}

/// Whether a topic with these settings has `yeoul.put.enable`.
pub fn has_puts(settings: &Overrides) -> bool {
    settings.get(YEOUL_PUT_ENABLE.name).and_then(|text| bool::from_text(text)) == Some(true)
}

/// Returns the time before which a value of a topic that has grown is outdated, if retention has deleted records. Each
/// partition deletes at its own time, so the newer record of a moved key can have left before the old value.
fn outdated_ms(settings: &Overrides, now_ms: i64) -> Option<i64> {
    let number = |name| i64::from_text(settings.get(name)?);
    let grown_ms = number(YEOUL_GROWTH_COMPACTED_MS.name).filter(|ms| *ms > 0)?;
    let retention_ms = number(RETENTION_MS.name)?;
    Some(grown_ms.saturating_add(DELAY_DEFAULT_MS).min(now_ms.saturating_sub(retention_ms)))
}

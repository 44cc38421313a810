//! Suggestions for a name or a value that the cluster has rejected. Pure.
//!
//! Kafka's tools give no hints, so the commands add them only under the name `yeoul`.

pub use admin::for_missing;
use client::ClientError;
use config::{Scope, nearest, parse_value, setting};
use protocol::ErrorCode;

use super::failure::Failure;
use super::units::{parse_hours, parse_size};
use crate::scripts::is_called_as_script;

/// The risk of a key in several partitions, and the remedy.
pub(crate) const RETURNING_KEYS: &str = "In a compacted topic, a key that moves keeps its old value in the old \
    partition. Yeoul therefore keeps the tombstone of such a key, but Apache Kafka lets it expire.";

/// Returns the warning for a key with values outside the `partition` of its newest record.
pub fn for_conflicts(partition: i32, conflicts: &[i32]) -> String {
    let others = Vec::from_iter(conflicts.iter().map(|it| format!("partition {it}"))).join(" and ");
    format!(
        "Warning: the key's newest record is in partition {partition}, but it also has a record in {others}. \
         The timestamps decide between them."
    )
}

/// Returns the failure of a request with these configs, and a hint for each mistyped name and each value with a unit.
pub(crate) fn with_config_hints<'a>(
    error: ClientError,
    scope: Scope,
    configs: impl Iterator<Item = (&'a str, &'a str)>,
) -> Failure {
    let is_wanted = error.code() == Some(ErrorCode::InvalidConfig) && !is_called_as_script();
    if !is_wanted {
        return Failure::failed(error);
    }

    let hints = configs.filter_map(|(name, value)| for_config(scope, name, value));
    Failure::Failed(hints.fold(error.to_string(), |text, hint| format!("{text}\n{hint}")))
}

fn for_config(scope: Scope, name: &str, value: &str) -> Option<String> {
    let Some(row) = setting(scope, name) else {
        let prefixed = format!("yeoul.{name}");
        if setting(scope, &prefixed).is_some() {
            return Some(format!("Did you mean {prefixed}?"));
        }
        return nearest(scope, name).map(|similar| format!("Did you mean {similar}?"));
    };
    // A valid value needs no hint.
    if parse_value(row, value).is_ok() {
        return None;
    }

    let (unit, number) = if name.ends_with(".ms") {
        let from_hours = || Some((parse_hours(value).ok()? * 3_600_000.0).round() as u64);
        ("milliseconds", value.strip_suffix("ms").map_or_else(from_hours, |digits| digits.parse().ok())?)
    } else {
        // Kafka's own descriptions say MB and GB for the binary units.
        ("bytes", parse_size(value).or_else(|_| parse_size(value.trim_end_matches(['B', 'b']))).ok()?)
    };

    let is_useful = name.contains("bytes") || name.ends_with(".ms");
    if !is_useful || number.to_string() == value {
        return None;
    }
    Some(format!("The value is in {unit}. For {value}, write {name}={number}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_with_a_unit_is_converted_and_a_mistyped_name_is_corrected() {
        for (name, value, hint) in [
            ("retension.ms", "1", "Did you mean retention.ms?"),
            ("retention.ms", "7d", "The value is in milliseconds. For 7d, write retention.ms=604800000"),
            ("flush.ms", "500ms", "The value is in milliseconds. For 500ms, write flush.ms=500"),
            ("segment.bytes", "1GB", "The value is in bytes. For 1GB, write segment.bytes=1073741824"),
        ] {
            assert_eq!(for_config(Scope::Topic, name, value).as_deref(), Some(hint));
        }
        for (name, value) in [("retention.ms", "7"), ("retention.ms", "x"), ("min.insync.replicas", "1k"), ("zzz", "1")]
        {
            assert_eq!(for_config(Scope::Topic, name, value), None, "{name}={value}");
        }
    }

    #[test]
    fn a_name_without_its_prefix_is_corrected() {
        let hint = for_config(Scope::Group, "share.retry.backoff.ms", "1000");
        assert_eq!(hint.as_deref(), Some("Did you mean yeoul.share.retry.backoff.ms?"));
    }

    #[test]
    fn a_missing_name_leads_to_a_similar_name_or_to_the_list() {
        assert_eq!(for_missing("greeting", ["orders", "greetings"], "topics"), "Did you mean 'greetings'?");
        assert_eq!(for_missing("nope", ["orders"], "topics list"), "`yeoul topics list` lists those that you may see.");
    }
}

//! The settings of a share group that affect delivery (KIP-1240).

/// The effective settings of a group. They can change between two calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `share.record.lock.duration.ms`.
    pub lock_duration_ms: i32,
    /// `share.delivery.count.limit`.
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`: the number of offsets from the start offset on that can be in flight.
    pub locks_max: i32,
    /// `share.renew.acknowledge.enable`.
    pub allows_renewal: bool,
    /// Whether `share.isolation.level` is `read_committed`.
    pub reads_committed: bool,
    /// `share.auto.offset.reset`.
    pub offset_reset: OffsetReset,
    /// Whether the group has a dead letter topic (KIP-1191).
    pub has_dead_letters: bool,
    /// Whether `yeoul.share.order` is `key`.
    pub orders_keys: bool,
}

impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Settings {
        Settings {
            lock_duration_ms: 30_000,
            deliveries_max: 5,
            locks_max: 2_000,
            allows_renewal: true,
            reads_committed: false,
            offset_reset: OffsetReset::Latest,
            has_dead_letters: false,
            orders_keys: false,
        }
    }
}

/// The start of a group in a partition for which it has no start offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The first record that is at most this many milliseconds old.
    ByDuration(i64),
}

impl OffsetReset {
    /// Reads a value of `share.auto.offset.reset`. `None` if it is invalid.
    pub fn parse(text: &str) -> Option<OffsetReset> {
        match text {
            "earliest" => Some(OffsetReset::Earliest),
            "latest" => Some(OffsetReset::Latest),
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(OffsetReset::ByDuration),
        }
    }
}

/// Reads an ISO 8601 duration of the form `PnDTnHnMn.nS`.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase().replace(['P', 'T'], "");
    let (mut rest, mut seconds) = (text.as_str(), 0.0);
    for (unit, unit_seconds) in [('D', 86_400.0), ('H', 3_600.0), ('M', 60.0), ('S', 1.0)] {
        if let Some((number, after)) = rest.split_once(unit) {
            seconds += number.parse::<f64>().ok()? * unit_seconds;
            rest = after;
        }
    }
    rest.is_empty().then_some((seconds * 1_000.0).round() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_adds_up_its_units() {
        assert_eq!(OffsetReset::parse("by_duration:P1DT2H3M4.5S"), Some(OffsetReset::ByDuration(93_784_500)));
        assert_eq!(OffsetReset::parse("by_duration:pt5m"), Some(OffsetReset::ByDuration(300_000)));
        assert_eq!(OffsetReset::parse("by_duration:P99999999999999999999D"), Some(OffsetReset::ByDuration(i64::MAX)));
        assert_eq!(OffsetReset::parse("by_duration:P1W"), None);
    }
}

//! What a view stores beside its rows.
//!
//! Each transaction of the runner ends with a tombstone in each view: the progress record. Its headers say which
//! records of the inputs the rows include. Trust them only in a topic with `yeoul.view.query`.

use crate::ledger::header;
use crate::records::RecordRef;

/// The key of the progress record. No key of a row has a control character.
pub const PROGRESS_KEY: &str = "\u{1f}yeoul.view";

/// Milliseconds since 1970, as digits. The view has all records that were acknowledged before that time.
pub const AS_OF_HEADER: &str = "yeoul.view.as_of_ms";
/// Why the view does not advance, as a sentence without the keys and values of records. A current view lacks it.
pub const CAUSE_HEADER: &str = "yeoul.view.cause";
/// The inputs' offsets and epochs, and all else that a start needs. Only the runner reads it.
pub const STATE_HEADER: &str = "yeoul.view.state";

const NO_RUNNER: &str = "no runner renews it. Check that `yeoul views run` runs";

/// The runner's group and transactional id are this text and `yeoul.view.file`.
pub const GROUP_PREFIX: &str = "yeoul-views-";

/// What a progress record tells the readers of a view. The default is that of a view without one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// See [`AS_OF_HEADER`]. It is `None` until the first rows are complete.
    pub as_of_ms: Option<i64>,
    /// See [`CAUSE_HEADER`].
    pub cause: Option<String>,
}

impl Progress {
    /// Returns `None` for any other record.
    pub fn of(record: &RecordRef<'_>) -> Option<Progress> {
        if !record.key.is_some_and(is_progress_key) {
            return None;
        }

        let text = |name| header(record, name).and_then(|value| str::from_utf8(value).ok());
        let as_of_ms = text(AS_OF_HEADER).and_then(|digits| digits.parse().ok());
        Some(Progress { as_of_ms, cause: text(CAUSE_HEADER).map(str::to_owned) })
    }

    /// Returns an English clause if the view is too old to answer. `age_max_ms` is `yeoul.view.age.max.ms`.
    pub fn staleness(&self, age_max_ms: i64, now_ms: i64) -> Option<String> {
        let state = match self.as_of_ms.map(|as_of_ms| now_ms.saturating_sub(as_of_ms)) {
            Some(age_ms) if age_ms <= age_max_ms => return None,
            Some(age_ms) => format!("the view is {age_ms} ms old, and yeoul.view.age.max.ms is {age_max_ms}"),
            None => "the view has no complete rows yet".to_owned(),
        };
        let cause = self.cause.as_deref().unwrap_or(NO_RUNNER);
        Some(format!("{state}: {}", cause.trim_end_matches('.')))
    }
}

/// Whether a key is [`PROGRESS_KEY`].
pub fn is_progress_key(key: &[u8]) -> bool {
    key == PROGRESS_KEY.as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_is_stale_only_beyond_its_limit_or_before_its_first_rows() {
        let staleness = |as_of_ms, cause: Option<&str>| {
            Progress { as_of_ms, cause: cause.map(str::to_owned) }.staleness(60, 1000).unwrap_or_default()
        };
        assert_eq!([staleness(Some(940), Some("A cause.")), staleness(Some(2000), None)], ["", ""]);
        assert_eq!(
            staleness(Some(939), Some("A cause.")),
            "the view is 61 ms old, and yeoul.view.age.max.ms is 60: A cause"
        );
        assert_eq!(staleness(None, None), format!("the view has no complete rows yet: {NO_RUNNER}"));
    }
}

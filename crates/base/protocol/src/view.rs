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

/// What a progress record tells the readers of a view.
#[derive(Clone, Debug, PartialEq, Eq)]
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
}

/// Whether a key is [`PROGRESS_KEY`].
pub fn is_progress_key(key: &[u8]) -> bool {
    key == PROGRESS_KEY.as_bytes()
}

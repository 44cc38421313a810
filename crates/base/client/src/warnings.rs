//! Warnings about errors that are retried. The same error may repeat many times a second; it is logged once.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

/// After this time, the same error is logged again.
const REPEAT_AFTER: Duration = Duration::from_secs(600);

/// The warnings of the last minutes.
#[derive(Debug, Default)]
pub(crate) struct Warnings {
    logged: HashMap<String, Instant>,
}

impl Warnings {
    /// Notes a warning, unless it is known. Returns whether it was new.
    pub(crate) fn insert_if_new(&mut self, message: &str, now: Instant) -> bool {
        self.logged.retain(|_, at| now < *at + REPEAT_AFTER);
        let is_new = !self.logged.contains_key(message);
        if is_new {
            self.logged.insert(message.to_owned(), now);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_warning_is_logged_again_only_after_a_long_time() {
        let mut warnings = Warnings::default();
        let now = Instant::now();
        assert!(warnings.insert_if_new("a", now) && warnings.insert_if_new("b", now));
        assert!(!warnings.insert_if_new("a", now + REPEAT_AFTER / 2));
        assert!(warnings.insert_if_new("a", now + REPEAT_AFTER));
    }
}

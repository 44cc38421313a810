//! Limits each user to a single search, so that no user can occupy all searches of a broker.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use tokio::sync::Semaphore;

/// The users whose search runs or waits.
#[derive(Default)]
pub(crate) struct Searchers(BTreeMap<String, Weak<Semaphore>>);

impl Searchers {
    /// Returns the semaphore of a user, which has a single permit. Forgets the users without a search.
    pub(crate) fn turn_of(&mut self, principal: &str) -> Arc<Semaphore> {
        self.0.retain(|_, turn| turn.strong_count() > 0);
        if let Some(turn) = self.0.get(principal).and_then(Weak::upgrade) {
            return turn;
        }

        let turn = Arc::new(Semaphore::new(1));
        self.0.insert(principal.to_owned(), Arc::downgrade(&turn));
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_blocks_only_its_own_user_until_it_ends() {
        let mut searchers = Searchers::default();
        let mut start = |principal| searchers.turn_of(principal).try_acquire_owned().ok();
        let first = start("User:a").unwrap();
        assert!(start("User:a").is_none() && start("User:b").is_some());
        drop(first);
        assert!(start("User:a").is_some());
        assert_eq!(searchers.0.len(), 1);
    }
}

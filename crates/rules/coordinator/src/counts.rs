//! Sums over the records of a group, so that a heartbeat does not read the other members.

use std::borrow::Borrow;
use std::collections::BTreeMap;

/// The number of occurrences of each key. No count is zero.
#[derive(Debug, PartialEq)]
pub(crate) struct Counts<K>(BTreeMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Counts(BTreeMap::new())
    }
}

impl<K: Ord> Counts<K> {
    pub fn of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.0.get(key).copied().unwrap_or(0)
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &K> {
        self.0.keys()
    }

    /// Returns whether a key has appeared or disappeared.
    pub fn count<'a, Q>(&mut self, keys: impl IntoIterator<Item = &'a Q>, sign: Sign) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized + 'a,
    {
        let before = self.0.len();
        for key in keys {
            match (self.0.get_mut(key), sign) {
                (Some(count), Sign::Plus) => *count += 1,
                (None, Sign::Plus) => drop(self.0.insert(key.to_owned(), 1)),
                (Some(1) | None, Sign::Minus) => drop(self.0.remove(key)),
                (Some(count), Sign::Minus) => *count -= 1,
            }
        }
        before != self.0.len()
    }
}

/// Whether a record enters or leaves the sums.
#[derive(Clone, Copy)]
pub(crate) enum Sign {
    Plus,
    Minus,
}

//! An ordered set whose clones share memory.
//!
//! A persistent tree needs two allocations for each element.
//! A large cluster has millions of replicas, so this set stores sorted chunks.

use std::sync::Arc;

/// The first change of a clone copies a chunk and the list of chunks.
const CHUNK_LEN_MAX: usize = 256;

#[derive(Clone, Debug, Default)]
pub(crate) struct ChunkedSet<T> {
    /// Ascending. No chunk is empty.
    chunks: Vec<Arc<Vec<T>>>,
    /// A lower bound for each chunk but the first. A search in the chunks themselves would miss the cache in each step.
    bounds: Vec<T>,
}

impl<T: Copy + Ord> ChunkedSet<T> {
    pub(crate) fn iter(&self) -> impl Iterator<Item = T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter().copied())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(crate) fn insert(&mut self, element: T) {
        if self.chunks.last().and_then(|chunk| chunk.last()) < Some(&element) {
            return self.push(element);
        }

        let number = self.chunk_of(element);
        let chunk = &mut self.chunks[number];
        let Err(position) = chunk.binary_search(&element) else { return };
        let chunk = Arc::make_mut(chunk);
        chunk.insert(position, element);

        if chunk.len() == CHUNK_LEN_MAX {
            let upper = chunk.split_off(CHUNK_LEN_MAX / 2);
            chunk.shrink_to_fit();
            self.bounds.insert(number, upper[0]);
            self.chunks.insert(number + 1, Arc::new(upper));
        }
    }

    /// Appends the largest element. A snapshot lists the partitions in ascending order, so it needs no search.
    fn push(&mut self, element: T) {
        match self.chunks.last_mut().filter(|chunk| chunk.len() < CHUNK_LEN_MAX / 2) {
            Some(chunk) => Arc::make_mut(chunk).push(element),
            None => {
                if !self.chunks.is_empty() {
                    self.bounds.push(element);
                }
                self.chunks.push(Arc::new(vec![element]));
            }
        }
    }

    pub(crate) fn remove(&mut self, element: T) {
        let number = self.chunk_of(element);
        let Some(chunk) = self.chunks.get_mut(number) else { return };
        let Ok(position) = chunk.binary_search(&element) else { return };

        Arc::make_mut(chunk).remove(position);
        if chunk.is_empty() {
            self.chunks.remove(number);
            if !self.bounds.is_empty() {
                self.bounds.remove(number.saturating_sub(1));
            }
        }
    }

    fn chunk_of(&self, element: T) -> usize {
        self.bounds.partition_point(|bound| *bound <= element)
    }
}

/// The boundaries of the chunks depend on the order of the changes.
impl<T: Copy + Ord> PartialEq for ChunkedSet<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Copy + Ord> Eq for ChunkedSet<T> {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn the_set_agrees_with_a_tree_and_never_changes_its_clones(steps in vec((any::<bool>(), 0..1_000, 0..600), 0..12)) {
            let (mut set, mut tree) = (ChunkedSet::default(), BTreeSet::new());
            for (inserts, first, count) in steps {
                let (set_before, tree_before) = (set.clone(), tree.clone());
                for element in first..first + count {
                    if inserts {
                        set.insert(element);
                        tree.insert(element);
                    } else {
                        set.remove(element);
                        tree.remove(&element);
                    }
                }
                prop_assert!(set.iter().eq(tree.iter().copied()) && set_before.iter().eq(tree_before));
                prop_assert_eq!(set.is_empty(), tree.is_empty());
            }
        }
    }
}

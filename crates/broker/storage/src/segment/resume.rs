//! Remembers where readers stopped, so that their next reads need no index search.

use host::threads::Mutex;

/// Number of remembered positions per segment.
const POSITIONS_MAX: usize = 4;

/// File positions of batches, by offset.
#[derive(Default)]
pub(super) struct ResumePositions {
    known: Mutex<Positions>,
}

#[derive(Default)]
struct Positions {
    /// Number of truncations. Positions found before a truncation are invalid.
    truncations: u32,
    /// Offset and position, from the oldest on.
    positions: Vec<(i64, u64)>,
}

impl ResumePositions {
    /// Returns the number of truncations so far.
    pub(super) fn truncations(&self) -> u32 {
        self.known.lock().truncations
    }

    /// Returns the position of the batch at this offset, if it is remembered.
    pub(super) fn get(&self, offset: i64) -> Option<u64> {
        let known = self.known.lock();
        known.positions.iter().find(|(at, _)| *at == offset).map(|(_, position)| *position)
    }

    /// Remembers the position of the batch at an offset, unless the segment was truncated since `truncations` was read.
    pub(super) fn note(&self, truncations: u32, offset: i64, position: u64) {
        let mut known = self.known.lock();
        if known.truncations != truncations || known.positions.iter().any(|(at, _)| *at == offset) {
            return;
        }

        if known.positions.len() == POSITIONS_MAX {
            known.positions.remove(0);
        }
        known.positions.push((offset, position));
    }

    /// Drops all positions, because the segment is truncated.
    pub(super) fn forget(&self) {
        let mut known = self.known.lock();
        known.truncations += 1;
        known.positions = Vec::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_positions_since_the_last_truncation_are_known() {
        let positions = ResumePositions::default();
        let truncations = positions.truncations();
        for at in 0..6 {
            positions.note(truncations, at, at as u64 * 100);
        }
        assert_eq!([0, 1, 2, 5].map(|at| positions.get(at)), [None, None, Some(200), Some(500)]);
        positions.forget();
        positions.note(truncations, 7, 700);
        assert_eq!([2, 5, 7].map(|at| positions.get(at)), [None; 3]);
        positions.note(positions.truncations(), 7, 800);
        assert_eq!(positions.get(7), Some(800));
    }
}

//! The positions of a log's active readers. Pure.
//!
//! A single lowest offset would not do: without knowing whose offset it is, the log could not tell when that reader has moved on.

use std::time::Duration;

/// A reader has left if it ignores available records for this long. A reader at the end of the log can be silent for any time.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A log remembers only this many readers, those furthest behind.
const READERS_MAX: usize = 16;

struct Reader {
    id: u64,
    offset: i64,
    /// When the log first found records for this reader after its last read.
    silent_since: Option<Duration>,
}

/// The offset at which each active reader continues.
#[derive(Default)]
pub(crate) struct Readers(Vec<Reader>);

impl Readers {
    pub(crate) fn note(&mut self, id: u64, offset: i64) {
        let reader = Reader { id, offset, silent_since: None };
        if let Some(known) = self.0.iter_mut().find(|known| known.id == id) {
            *known = reader;
        } else if self.0.len() < READERS_MAX {
            self.0.reserve_exact(1);
            self.0.push(reader);
        } else if let Some(ahead) = self.0.iter_mut().filter(|it| it.offset > offset).max_by_key(|it| it.offset) {
            *ahead = reader;
        }
    }

    /// Forgets the readers that have left. They could read up to `end`.
    pub(crate) fn expire(&mut self, end: i64, now: Duration) {
        self.0.retain_mut(|reader| reader.offset >= end || now < *reader.silent_since.get_or_insert(now) + SILENCE_MAX);
    }

    /// Returns the first offset that a reader needs, at most `end`.
    pub(crate) fn needed_from(&self, end: i64) -> i64 {
        self.0.iter().map(|reader| reader.offset).fold(end, i64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_counts_only_while_a_reader_has_records_to_read() {
        let mut readers = Readers::default();
        readers.note(1, 10);
        let needed = [(10, 0), (10, 100), (20, 200), (20, 204), (20, 205)].map(|(end, seconds)| {
            readers.expire(end, Duration::from_secs(seconds));
            readers.needed_from(20)
        });
        assert_eq!(needed, [10, 10, 10, 10, 20]);
    }

    #[test]
    fn the_slowest_of_very_many_readers_stays_known() {
        let mut readers = Readers::default();
        (0..100).for_each(|id| readers.note(id, 7 + (id as i64 - 50).abs()));
        assert_eq!((readers.0.len(), readers.needed_from(1_000)), (READERS_MAX, 7));
    }
}

//! The payloads of the records in a performance test.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use host::Random;

use crate::java::regex::Separator;

/// The minimum number of random letters. Each record uses the next part of them, so that a batch does not repeat its
/// contents.
const LETTERS_MIN: usize = 4 << 20;

/// The source of the record values.
#[derive(Debug)]
pub enum Payload {
    /// Parts of random letters, all with this size in bytes.
    Letters(Bytes, usize),
    /// A random choice of these values.
    OneOf(Vec<Bytes>),
    /// The number of the record, from 0.
    Number,
}

impl Payload {
    /// Creates values of this size with the letters A to Z.
    pub fn letters(size: usize, random: &dyn Random) -> Payload {
        let mut letters = vec![0; LETTERS_MIN.max(size)];
        random.fill(&mut letters);
        for letter in &mut letters {
            *letter = b'A' + *letter % 26;
        }
        Payload::Letters(letters.into(), size)
    }

    /// Splits a text at the delimiter. Empty parts at the end are removed.
    pub fn split(text: impl Into<Bytes>, delimiter: &str) -> Result<Payload, String> {
        Ok(Payload::OneOf(Separator::new(delimiter)?.split(&text.into())))
    }

    /// Returns the number of values to choose from.
    pub fn choices(&self) -> usize {
        match self {
            Payload::OneOf(values) => values.len(),
            Payload::Letters(..) | Payload::Number => 1,
        }
    }

    /// Returns the value of the record with this number.
    pub fn value(&self, number: u64, random: &dyn Random) -> Bytes {
        match self {
            Payload::Letters(letters, size) => {
                let parts = letters.len() / (*size).max(1);
                let begin = remainder(number, parts) * size;
                letters.slice(begin..begin + size)
            }
            Payload::OneOf(values) => {
                values.get(remainder(random.next_u64(), values.len())).cloned().unwrap_or_default()
            }
            Payload::Number => number.to_string().into(),
        }
    }
}

/// A fast random number generator for the choice of values (SplitMix64). Not for secrets.
#[derive(Debug)]
pub struct FastRandom(AtomicU64);

impl FastRandom {
    /// Creates a generator with a random seed.
    pub fn new(seed: &dyn Random) -> FastRandom {
        FastRandom(AtomicU64::new(seed.next_u64()))
    }
}

impl Random for FastRandom {
    fn fill(&self, buf: &mut [u8]) {
        for chunk in buf.chunks_mut(8) {
            chunk.copy_from_slice(&self.next_u64().to_ne_bytes()[..chunk.len()]);
        }
    }

    fn next_u64(&self) -> u64 {
        let state = self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// Returns `number % count`, or 0 if `count` is 0.
fn remainder(number: u64, count: usize) -> usize {
    usize::try_from(number % (count as u64).max(1)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use host::OsRandom;

    use super::*;

    #[test]
    fn values_have_the_requested_size_and_differ() {
        let payload = Payload::letters(100, &OsRandom);
        let first = payload.value(0, &OsRandom);
        let second = payload.value(1, &OsRandom);
        assert!(first.len() == 100 && first.iter().all(u8::is_ascii_uppercase));
        assert_ne!(first, second);
        assert_eq!(payload.value(u64::MAX, &OsRandom).len(), 100);
        assert_eq!(Payload::letters(LETTERS_MIN + 1, &OsRandom).value(3, &OsRandom).len(), LETTERS_MIN + 1);
    }

    #[test]
    fn a_text_is_split_at_the_delimiter() {
        let Payload::OneOf(values) = Payload::split("a;b;;c;", ";").unwrap() else { panic!("no values") };
        assert_eq!(values, ["a", "b", "", "c"]);
        assert_eq!(Payload::split("x", ";").unwrap().value(9, &OsRandom), "x");
    }

    #[test]
    fn every_value_is_chosen_sometimes() {
        let payload = Payload::split("a\nb\nc\nd", r"\n").unwrap();
        let random = FastRandom::new(&OsRandom);
        let drawn: HashSet<Bytes> = (0..1_000).map(|number| payload.value(number, &random)).collect();
        assert_eq!(drawn.len(), 4);
    }

    #[test]
    fn monotonic_values_are_the_numbers_of_the_records() {
        assert_eq!(Payload::Number.value(12, &OsRandom), "12");
    }
}

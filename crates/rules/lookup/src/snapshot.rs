//! Turns an [`Index`] into bytes and back. They have hashes, offsets and times, but no key and no value.
//!
//! The format is a sequence of words with 128 bits in little-endian order: the secret of the hashes, the numbers of the
//! index, its two tables slot by slot, the periods of its ids, and its expiries. Each list starts with its length.

use crate::Index;
use crate::ledger::IdPeriod;
use crate::table::Table;

/// A snapshot with another first word is ignored. Change it with the format, the hash or the layout of a table.
const FORMAT: i64 = 1;

pub(crate) struct WordWriter(Vec<u8>);

impl WordWriter {
    pub(crate) fn word(&mut self, word: u128) {
        self.0.extend_from_slice(&word.to_le_bytes());
    }

    pub(crate) fn numbers<const N: usize>(&mut self, numbers: [i64; N]) {
        for number in numbers {
            self.word(number.cast_unsigned().into());
        }
    }
}

pub(crate) struct WordReader<'a>(&'a [[u8; 16]]);

impl WordReader<'_> {
    pub(crate) fn words(&mut self, count: usize) -> Option<Vec<u128>> {
        Some(self.0.split_off(..count)?.iter().map(|word| u128::from_le_bytes(*word)).collect())
    }

    pub(crate) fn numbers<const N: usize>(&mut self) -> Option<[i64; N]> {
        let words = self.words(N)?;
        Some(std::array::from_fn(|index| words[index] as i64))
    }
}

impl Index {
    /// Returns the snapshot of a topic with puts. It needs the `secret` with which the keys were hashed.
    /// `None` while the outcome of a record is open.
    pub fn encode(&self, secret: [u8; 16]) -> Option<Vec<u8>> {
        if !self.has_puts || self.stable_end != self.end {
            return None;
        }

        let ledger = &self.ledger;
        let mut out = WordWriter(Vec::with_capacity(self.bytes()));
        out.numbers([FORMAT]);
        out.word(u128::from_le_bytes(secret));
        out.numbers([self.start, self.end, ledger.timestamp_max, ledger.ids_start]);
        self.committed.encode(&mut out);
        ledger.ids.encode(&mut out);

        out.numbers([ledger.id_periods.len() as i64]);
        for period in &ledger.id_periods {
            out.numbers([period.first_ms, period.last_ms, period.end_offset]);
        }
        out.numbers([ledger.expiries.len() as i64]);
        for (offset, due_ms) in &ledger.expiries {
            // A start tries a failed expiry at once, as it does without a snapshot.
            let due_ms = if ledger.stuck.contains(offset) { 0 } else { *due_ms };
            out.numbers([*offset, due_ms]);
        }
        Some(out.0)
    }

    /// Returns the index and its secret, or `None` for another format. The caller must have verified a checksum.
    pub fn decode(bytes: &[u8]) -> Option<(Index, [u8; 16])> {
        let mut input = WordReader(bytes.as_chunks().0);
        if input.numbers()? != [FORMAT] {
            return None;
        }

        let secret = input.words(1)?[0].to_le_bytes();
        let mut index = Index::default();
        [index.start, index.end, index.ledger.timestamp_max, index.ledger.ids_start] = input.numbers()?;
        index.stable_end = index.end;
        index.has_puts = true;
        index.committed = Table::decode(&mut input)?;
        index.ledger.ids = Table::decode(&mut input)?;

        let [period_count] = input.numbers()?;
        for _ in 0..period_count {
            let [first_ms, last_ms, end_offset] = input.numbers()?;
            index.ledger.id_periods.push_back(IdPeriod { first_ms, last_ms, end_offset });
        }
        let [expiry_count] = input.numbers()?;
        for _ in 0..expiry_count {
            let [offset, due_ms] = input.numbers()?;
            index.ledger.add_expiry(offset, due_ms);
        }
        Some((index, secret))
    }
}

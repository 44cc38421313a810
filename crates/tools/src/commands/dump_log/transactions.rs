//! Prints the aborted transactions in a transaction index.

use std::io::Write;
use std::path::Path;

use super::{at, name_of, offset_in, read};
use crate::terminal::failure::Failure;

/// The size of an entry: a version and four numbers.
const ENTRY_BYTES: usize = 34;

/// Prints every transaction. Extra bytes after the last entry are ignored.
pub fn dump(file: &Path, out: &mut impl Write) -> Result<Vec<String>, Failure> {
    offset_in(name_of(file)).map_err(|reason| at(file, &reason))?;
    for entry in read(file)?.as_chunks::<ENTRY_BYTES>().0 {
        let line = line(entry).map_err(|reason| at(file, &reason))?;
        writeln!(out, "{line}")?;
    }
    Ok(Vec::new())
}

fn line(entry: &[u8; ENTRY_BYTES]) -> Result<String, String> {
    let [high, low, numbers @ ..] = entry;
    let version = i16::from_be_bytes([*high, *low]);
    if version != 0 {
        return Err(format!("unknown version of an aborted transaction: {version}"));
    }

    let numbers: Vec<i64> = numbers.as_chunks().0.iter().map(|number| i64::from_be_bytes(*number)).collect();
    let [producer_id, first_offset, last_offset, last_stable_offset] = numbers[..] else {
        return Err("the entry is truncated".to_owned());
    };
    Ok(format!(
        "version: {version} producerId: {producer_id} firstOffset: {first_offset} lastOffset: {last_offset} \
         lastStableOffset: {last_stable_offset}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(version: i16) -> [u8; ENTRY_BYTES] {
        let mut entry = [0; ENTRY_BYTES];
        entry[..2].copy_from_slice(&version.to_be_bytes());
        for (index, number) in [4i64, 2, 7, 3].into_iter().enumerate() {
            entry[2 + 8 * index..][..8].copy_from_slice(&number.to_be_bytes());
        }
        entry
    }

    #[test]
    fn a_transaction_with_a_known_version_is_a_line() {
        let expected = "version: 0 producerId: 4 firstOffset: 2 lastOffset: 7 lastStableOffset: 3";
        assert_eq!(line(&entry(0)), Ok(expected.to_owned()));
        assert!(line(&entry(1)).is_err());
        assert!(line(&entry(0x100)).is_err());
    }
}

//! Reading and writing the numbers in records: zigzag varints, as in Protocol Buffers.

use super::BatchError;

/// A cursor over the bytes of records. Each read checks the remaining length.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor<'a>(pub(super) &'a [u8]);

pub(super) const CUT: BatchError = BatchError::InvalidRecord("it ends within a field");

impl<'a> Cursor<'a> {
    #[inline]
    pub(super) fn byte(&mut self) -> Result<u8, BatchError> {
        let (byte, rest) = self.0.split_first().ok_or(CUT)?;
        self.0 = rest;
        Ok(*byte)
    }

    #[inline]
    pub(super) fn take(&mut self, len: usize) -> Result<&'a [u8], BatchError> {
        let (taken, rest) = self.0.split_at_checked(len).ok_or(CUT)?;
        self.0 = rest;
        Ok(taken)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], BatchError> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(CUT)?;
        self.0 = rest;
        Ok(*taken)
    }

    #[inline]
    pub(super) fn varint(&mut self) -> Result<i32, BatchError> {
        match self.single_byte() {
            Some(value) => Ok(value),
            None => varint(|| self.byte()),
        }
    }

    #[inline]
    pub(super) fn varlong(&mut self) -> Result<i64, BatchError> {
        match self.single_byte() {
            Some(value) => Ok(i64::from(value)),
            None => varlong(|| self.byte()),
        }
    }

    /// Reads a number if it has a single byte, as most numbers in records do.
    #[inline]
    fn single_byte(&mut self) -> Option<i32> {
        let (byte, rest) = self.0.split_first().filter(|(byte, _)| **byte < 0x80)?;
        self.0 = rest;
        Some(zigzag(u64::from(*byte)) as i32)
    }

    /// Reads a length, -1 for null, and this many bytes.
    #[inline]
    pub(super) fn nullable(&mut self) -> Result<Option<&'a [u8]>, BatchError> {
        match self.varint()? {
            -1 => Ok(None),
            len => self.sized(len).map(Some),
        }
    }

    /// Reads this many bytes. A negative length is an error.
    #[inline]
    pub(super) fn sized(&mut self, len: i32) -> Result<&'a [u8], BatchError> {
        let len = usize::try_from(len).map_err(|_| BatchError::InvalidRecord("a length is negative"))?;
        self.take(len)
    }
}

/// Reads a 32-bit varint from any source of bytes.
#[inline]
pub(super) fn varint(next: impl FnMut() -> Result<u8, BatchError>) -> Result<i32, BatchError> {
    Ok(zigzag(u64::from(unsigned(5, next)? as u32)) as i32)
}

/// Reads a 64-bit varint from any source of bytes.
#[inline]
pub(super) fn varlong(next: impl FnMut() -> Result<u8, BatchError>) -> Result<i64, BatchError> {
    Ok(zigzag(unsigned(10, next)?))
}

fn zigzag(raw: u64) -> i64 {
    (raw >> 1) as i64 ^ -((raw & 1) as i64)
}

#[inline]
fn unsigned(bytes_max: u32, mut next: impl FnMut() -> Result<u8, BatchError>) -> Result<u64, BatchError> {
    let mut value = 0;
    for at in 0..bytes_max {
        let byte = next()?;
        value |= u64::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(BatchError::InvalidRecord("a variable-length integer is too long"))
}

pub(super) fn put_varint(buf: &mut Vec<u8>, value: i32) {
    put_varlong(buf, i64::from(value));
}

pub(super) fn put_varlong(buf: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        buf.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    buf.push(rest as u8);
}

/// Returns the length that [`put_varint`] or [`put_varlong`] writes.
pub(super) fn varint_len(value: i64) -> usize {
    let zigzag = ((value << 1) ^ (value >> 63)) as u64;
    (64 - (zigzag | 1).leading_zeros()).div_ceil(7) as usize
}

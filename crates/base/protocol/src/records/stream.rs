//! Reads the records of a compressed batch as a stream. It returns only the fields that the broker checks, and skips
//! keys, values and headers, so they are never in memory.

use std::io::{self, BufRead, BufReader, Read};

use super::cursor::{CUT, Cursor, varint, varlong};
use super::schema_ids::{START_BYTES, apply_header};
use super::{BatchError, RecordRef, SchemaCheck};
use crate::compression::CompressionError;

/// Buffer size for decompressed bytes.
const BUFFER_BYTES: usize = 16 * 1024;

/// The fields of a record that the broker checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordFields {
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    /// `None` for a null key.
    pub(super) key_bytes: Option<usize>,
    /// `None` for a null value.
    pub(super) value_bytes: Option<usize>,
    pub(super) headers_count: i32,
}

impl RecordFields {
    pub(super) fn of(record: &RecordRef<'_>) -> RecordFields {
        RecordFields {
            timestamp_delta: record.timestamp_delta,
            offset_delta: record.offset_delta,
            key_bytes: record.key.map(<[u8]>::len),
            value_bytes: record.value.map(<[u8]>::len),
            headers_count: record.headers_count,
        }
    }
}

/// Finds the same errors as [`RecordRefs`](super::RecordRefs) without holding all bytes in memory.
pub(super) struct RecordStream<'a, 'b, R> {
    left: i32,
    input: BufReader<R>,
    schemas: Option<&'a mut SchemaCheck<'b>>,
}

impl<'a, 'b, R: Read> RecordStream<'a, 'b, R> {
    /// Creates an iterator over this many records.
    pub(super) fn new(records_count: i32, input: R, schemas: Option<&'a mut SchemaCheck<'b>>) -> Self {
        RecordStream { left: records_count, input: BufReader::with_capacity(BUFFER_BYTES, input), schemas }
    }

    fn read(&mut self) -> Result<RecordFields, BatchError> {
        let mut buffered = Cursor(self.input.buffer());
        // The record can continue beyond the buffer. If it is invalid instead, the slow path reports that.
        let Ok(record) = RecordRef::read(&mut buffered) else { return self.read_across_buffers() };
        if let Some(schemas) = &mut self.schemas {
            schemas.check_record(&record);
        }

        let fields = RecordFields::of(&record);
        let len = self.input.buffer().len() - buffered.0.len();
        self.input.consume(len);
        Ok(fields)
    }

    fn read_across_buffers(&mut self) -> Result<RecordFields, BatchError> {
        let len = Limited { input: &mut self.input, left: usize::MAX }.varint()?;
        let left = usize::try_from(len).map_err(|_| NEGATIVE)?;
        let mut body = Limited { input: &mut self.input, left };

        // Record attributes are unused.
        body.byte()?;
        let timestamp_delta = body.varlong()?;
        let offset_delta = body.varint()?;
        let fields = [body.skip_nullable()?, body.skip_nullable()?];
        let [key_bytes, value_bytes] = fields.map(|field| Some(field?.len));

        let headers_count = body.varint()?;
        if headers_count < 0 {
            return Err(BatchError::InvalidRecord("its header count is negative"));
        }

        let mut ids = fields;
        for _ in 0..headers_count {
            let len = body.varint()?;
            let name = body.skip(len)?;
            let value = body.skip_nullable()?;
            apply_header(&mut ids, &fields, name.start(), value);
        }
        if let Some(schemas) = &mut self.schemas {
            schemas.check(ids[0].as_ref().map(Skipped::start), ids[1].as_ref().map(Skipped::start));
        }

        match body.left {
            0 => Ok(RecordFields { timestamp_delta, offset_delta, key_bytes, value_bytes, headers_count }),
            _ => Err(BatchError::InvalidRecord("it is shorter than its length field")),
        }
    }

    fn end(&mut self) -> Result<(), BatchError> {
        match filled(&mut self.input)? {
            [] => Ok(()),
            _ => Err(BatchError::InvalidRecord("bytes follow the last record of the batch")),
        }
    }
}

impl<R: Read> Iterator for RecordStream<'_, '_, R> {
    type Item = Result<RecordFields, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let item = match self.left {
            ..0 => return None,
            0 => self.end().err().map(Err),
            _ => Some(self.read()),
        };
        self.left = if matches!(item, Some(Ok(_))) { self.left - 1 } else { -1 };
        item
    }
}

const NEGATIVE: BatchError = BatchError::InvalidRecord("a length is negative");

/// The length and the first bytes of a field.
#[derive(Clone, Copy)]
struct Skipped {
    len: usize,
    start: [u8; START_BYTES],
}

impl Skipped {
    fn start(&self) -> &[u8] {
        &self.start[..self.len.min(START_BYTES)]
    }
}

/// Reads at most `left` bytes from the input.
struct Limited<'a, R> {
    input: &'a mut BufReader<R>,
    left: usize,
}

impl<R: Read> Limited<'_, R> {
    fn byte(&mut self) -> Result<u8, BatchError> {
        self.left = self.left.checked_sub(1).ok_or(CUT)?;
        let byte = *filled(self.input)?.first().ok_or(CUT)?;
        self.input.consume(1);
        Ok(byte)
    }

    fn skip(&mut self, len: i32) -> Result<Skipped, BatchError> {
        let mut len = usize::try_from(len).map_err(|_| NEGATIVE)?;
        let mut skipped = Skipped { len, start: [0; START_BYTES] };
        for byte in skipped.start.iter_mut().take(len) {
            *byte = self.byte()?;
            len -= 1;
        }

        self.left = self.left.checked_sub(len).ok_or(CUT)?;
        while len > 0 {
            let there = filled(self.input)?.len().min(len);
            if there == 0 {
                return Err(CUT);
            }
            self.input.consume(there);
            len -= there;
        }
        Ok(skipped)
    }

    /// Skips a nullable field. `None` for null.
    fn skip_nullable(&mut self) -> Result<Option<Skipped>, BatchError> {
        match self.varint()? {
            -1 => Ok(None),
            len => self.skip(len).map(Some),
        }
    }

    fn varint(&mut self) -> Result<i32, BatchError> {
        varint(|| self.byte())
    }

    fn varlong(&mut self) -> Result<i64, BatchError> {
        varlong(|| self.byte())
    }
}

/// Returns the buffered bytes, and refills the buffer if it is empty. Returns no bytes at the end of the input.
fn filled<R: Read>(input: &mut BufReader<R>) -> Result<&[u8], BatchError> {
    if input.buffer().is_empty() {
        while let Err(error) = input.fill_buf() {
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(undecoded(error));
            }
        }
    }
    Ok(input.buffer())
}

fn undecoded(error: io::Error) -> BatchError {
    match error.downcast::<CompressionError>() {
        Ok(error) => error.into(),
        Err(error) => BatchError::Compression(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{BatchBuilder, HEADER_BYTES, RecordRefs};
    use super::*;
    use crate::compression::Compression;

    /// A reader that returns one byte at a time, to test every buffer boundary.
    struct Trickle<'a>(&'a [u8]);

    impl Read for Trickle<'_> {
        fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
            let one = self.0.len().min(1);
            let read = self.0[..one].as_ref().read(buf)?;
            self.0 = &self.0[read..];
            Ok(read)
        }
    }

    fn at_once(count: i32, bytes: &[u8]) -> (Vec<RecordFields>, bool) {
        let fields = |record: RecordRef<'_>| RecordFields::of(&record);
        let read: Result<Vec<_>, _> = RecordRefs::new(count, bytes).map(|one| one.map(fields)).collect();
        let good = RecordRefs::new(count, bytes).map_while(Result::ok).map(fields).collect();
        (good, read.is_ok())
    }

    fn streamed(count: i32, bytes: impl Read) -> (Vec<RecordFields>, bool) {
        let mut good = Vec::new();
        let mut is_ok = true;
        for one in RecordStream::new(count, bytes, None) {
            match one {
                Ok(fields) => good.push(fields),
                Err(_) => is_ok = false,
            }
        }
        (good, is_ok)
    }

    fn payload(values: &[Vec<u8>]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(0, Compression::None);
        for (at, value) in (0..).zip(values) {
            builder.push(at * 1_000, (at % 2 == 0).then_some(&value[..]), Some(value), &[]);
        }
        builder.build()[HEADER_BYTES..].to_vec()
    }

    proptest! {
        #[test]
        fn a_stream_returns_the_same_records_as_a_buffer(
            values in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 1..20),
            wrong in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
            cut in prop::option::of(any::<prop::sample::Index>()),
            more in -1..2_i32,
        ) {
            let mut bytes = payload(&values);
            wrong.iter().for_each(|(at, byte)| {
                let at = at.index(bytes.len());
                bytes[at] = *byte;
            });
            bytes.truncate(cut.map_or(bytes.len(), |cut| cut.index(bytes.len())));
            let count = values.len() as i32 + more;
            let expected = at_once(count, &bytes);
            prop_assert_eq!(&streamed(count, &bytes[..]), &expected);
            prop_assert_eq!(&streamed(count, Trickle(&bytes)), &expected);
        }
    }
}

//! Decoding of protocol messages.

use bytes::{Buf, Bytes};

use crate::{DecodeError, Message, Records, Struct, Uuid};

/// Minimum memory budget of a reader in bytes, even for short input.
const BUDGET_MIN: usize = 1 << 20;
/// Memory budget of a reader for each byte of its input.
///
/// Structs are larger in memory than on the wire. Messages with many short strings and empty arrays grow up to tenfold.
const BUDGET_PER_BYTE: usize = 16;
/// Maximum length of a string in bytes, as in Kafka.
const STRING_LEN_MAX: usize = i16::MAX as usize;
/// The decoded request, the response and its encoding can each have a copy of a string.
const STRING_COPIES: usize = 3;
/// An element that is smaller than this in memory is a number, and has this part of the full weight.
const FULL_WEIGHT_BYTES: usize = 8;

/// The memory in bytes that an array element needs until its request is answered: decoded, at work, and as a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Weights {
    /// For an element of an array that is in no other array.
    pub outer: usize,
    /// For the other elements.
    pub inner: usize,
}

/// The position of a reader that only counts.
#[derive(Clone, Copy, Debug)]
struct Counting {
    weights: Weights,
    /// The strings of the enclosing structs. Each element can get a copy, as an offset gets one of its group id.
    name_bytes: usize,
}

impl Counting {
    fn element_bytes<T>(self) -> usize {
        self.weights.outer * size_of::<T>().min(FULL_WEIGHT_BYTES) / FULL_WEIGHT_BYTES + self.name_bytes
    }

    fn inside_array(self) -> Counting {
        Counting { weights: Weights { outer: self.weights.inner, ..self.weights }, ..self }
    }
}

/// Decodes values from a frame.
///
/// It checks every length against the remaining bytes before it allocates memory. Array elements and strings also count
/// against a memory budget, so that a small message with many one-byte elements cannot allocate gigabytes of structs.
/// Byte fields and records are slices of the frame and need no memory.
///
/// The parameter `flexible` selects compact lengths: unsigned varints of the length plus one.
///
/// # Errors
/// Every read fails with [`DecodeError::UnexpectedEnd`] if too few bytes remain. A method names only its other errors.
/// After an error, the position can be within a value, so read no further.
#[derive(Debug)]
pub struct Reader {
    buf: Bytes,
    budget: usize,
    /// Set during [`estimate`](Reader::estimate), when all strings and arrays stay empty.
    counting: Option<Counting>,
}

/// A value in an array, other than a struct.
pub trait Element: Sized {
    /// Decodes one element.
    ///
    /// # Errors
    /// Those of the [`Reader`] method for this type.
    fn read(reader: &mut Reader, flexible: bool) -> Result<Self, DecodeError>;
}

#[expect(clippy::missing_errors_doc, reason = "the type documents the error that all reads share")]
impl Reader {
    /// Creates a reader with a memory budget of 16 times the input size, and at least 1 MiB.
    pub fn new(buf: Bytes) -> Reader {
        let budget = buf.len().saturating_mul(BUDGET_PER_BYTE).max(BUDGET_MIN);
        Reader::with_budget(buf, budget)
    }

    /// Creates a reader with this memory budget in bytes, for strings and array elements.
    pub fn with_budget(buf: Bytes, budget: usize) -> Reader {
        Reader { buf, budget, counting: None }
    }

    /// Returns the memory in bytes that the handling of a message can need, beside its frame. Keeps no element. An
    /// invalid message counts up to its error. `None` if the message needs more than `bytes_max`.
    pub fn estimate<M: Message>(&self, version: i16, weights: Weights, bytes_max: usize) -> Option<usize> {
        let counting = Some(Counting { weights, name_bytes: 0 });
        let mut reader = Reader { buf: self.buf.clone(), budget: bytes_max, counting };
        match M::decode(&mut reader, version) {
            Err(DecodeError::BudgetExceeded) => None,
            _ => Some(bytes_max - reader.budget),
        }
    }

    /// Returns the number of remaining bytes.
    pub fn remaining(&self) -> usize {
        self.buf.len()
    }

    /// Returns the remaining bytes as a slice of the frame.
    pub fn into_rest(self) -> Bytes {
        self.buf
    }

    /// Returns the next `len` bytes as a slice of the frame.
    pub fn take(&mut self, len: usize) -> Result<Bytes, DecodeError> {
        self.need(len)?;
        Ok(self.buf.split_to(len))
    }

    /// Returns a reader for the next `len` bytes, without advancing this one.
    pub fn peek(&self, len: usize) -> Result<Reader, DecodeError> {
        self.need(len)?;
        Ok(Reader::with_budget(self.buf.slice(..len), self.budget))
    }

    /// Skips `len` bytes.
    pub fn skip(&mut self, len: usize) -> Result<(), DecodeError> {
        self.need(len)?;
        self.buf.advance(len);
        Ok(())
    }

    /// Reads a byte; zero is false, any other value is true.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.i8()? != 0)
    }

    /// Reads a signed byte.
    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        self.buf.try_get_i8().map_err(short)
    }

    /// Reads a big-endian 16-bit integer.
    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        self.buf.try_get_i16().map_err(short)
    }

    /// Reads a big-endian 32-bit integer.
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.buf.try_get_i32().map_err(short)
    }

    /// Reads a big-endian 64-bit integer.
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.buf.try_get_i64().map_err(short)
    }

    /// Reads an unsigned big-endian 16-bit integer.
    pub fn u16(&mut self) -> Result<u16, DecodeError> {
        self.buf.try_get_u16().map_err(short)
    }

    /// Reads an unsigned big-endian 32-bit integer.
    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        self.buf.try_get_u32().map_err(short)
    }

    /// Reads a big-endian IEEE 754 double.
    pub fn f64(&mut self) -> Result<f64, DecodeError> {
        self.buf.try_get_f64().map_err(short)
    }

    /// Reads a UUID of 16 bytes.
    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        self.buf.try_get_u128().map(|bits| Uuid(bits.to_be_bytes())).map_err(short)
    }

    /// Reads an unsigned varint of up to 32 bits: seven bits in each byte, lowest bits first.
    ///
    /// # Errors
    /// [`DecodeError::InvalidVarint`] if the number has more than 32 bits.
    pub fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0;
        for shift in (0..35).step_by(7) {
            let byte = self.buf.try_get_u8().map_err(short)?;
            if shift == 28 && byte > 0x0f {
                return Err(DecodeError::InvalidVarint);
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::InvalidVarint)
    }

    /// Reads a string. Replaces invalid UTF-8 by U+FFFD, as Kafka does.
    ///
    /// # Errors
    /// [`DecodeError::UnexpectedNull`] for null, and those of [`opt_string`](Reader::opt_string).
    pub fn string(&mut self, flexible: bool) -> Result<String, DecodeError> {
        self.opt_string(flexible)?.ok_or(DecodeError::UnexpectedNull)
    }

    /// Reads a nullable string.
    ///
    /// # Errors
    /// - [`DecodeError::InvalidLength`] for more than 32,767 bytes.
    /// - [`DecodeError::InvalidString`] if it exceeds this length after the replacement of invalid UTF-8, so that it
    ///   cannot be encoded again.
    /// - [`DecodeError::BudgetExceeded`] if the budget has no room for its copies.
    pub fn opt_string(&mut self, flexible: bool) -> Result<Option<String>, DecodeError> {
        let len = if flexible { self.compact_len()? } else { usize::try_from(self.i16()?).ok() };
        let Some(len) = len else { return Ok(None) };
        if len > STRING_LEN_MAX {
            return Err(DecodeError::InvalidLength(len as i64));
        }
        self.need(len)?;

        let text = String::from_utf8_lossy(&self.buf[..len]);
        // Three bytes replace each invalid one.
        let text_len = text.len();
        if text_len > STRING_LEN_MAX {
            return Err(DecodeError::InvalidString(text_len));
        }

        let text = if self.counting.is_some() { String::new() } else { text.into_owned() };
        self.charge(text_len * STRING_COPIES)?;
        if let Some(counting) = &mut self.counting {
            counting.name_bytes += text_len;
        }

        self.buf.advance(len);
        Ok(Some(text))
    }

    /// Reads a byte field as a slice of the frame. The slice keeps the whole frame in memory.
    ///
    /// # Errors
    /// [`DecodeError::UnexpectedNull`] for null.
    pub fn bytes(&mut self, flexible: bool) -> Result<Bytes, DecodeError> {
        self.opt_bytes(flexible)?.ok_or(DecodeError::UnexpectedNull)
    }

    /// Reads a nullable byte field.
    pub fn opt_bytes(&mut self, flexible: bool) -> Result<Option<Bytes>, DecodeError> {
        match self.len(flexible)? {
            Some(len) => self.take(len).map(Some),
            None => Ok(None),
        }
    }

    /// Reads records as a slice of the frame. Unlike in other fields, only the length -1 means null.
    pub(crate) fn records(&mut self, flexible: bool) -> Result<Records, DecodeError> {
        if !flexible {
            let len = self.peek(4)?.i32()?;
            if len < -1 {
                return Err(DecodeError::InvalidLength(i64::from(len)));
            }
        }
        Ok(self.opt_bytes(flexible)?.map_or(Records::Null, Records::Bytes))
    }

    /// Reads an array of values.
    ///
    /// # Errors
    /// [`DecodeError::UnexpectedNull`] for null, [`DecodeError::BudgetExceeded`] before it allocates too many elements,
    /// or the error of the first invalid element.
    pub fn array<T: Element>(&mut self, flexible: bool) -> Result<Vec<T>, DecodeError> {
        self.opt_array(flexible)?.ok_or(DecodeError::UnexpectedNull)
    }

    /// Reads a nullable array of values.
    pub(crate) fn opt_array<T: Element>(&mut self, flexible: bool) -> Result<Option<Vec<T>>, DecodeError> {
        self.elements(flexible, |reader| T::read(reader, flexible))
    }

    /// Reads an array of structs.
    pub(crate) fn structs<T: Struct>(&mut self, flexible: bool, version: i16) -> Result<Vec<T>, DecodeError> {
        self.opt_structs(flexible, version)?.ok_or(DecodeError::UnexpectedNull)
    }

    /// Reads a nullable array of structs.
    pub(crate) fn opt_structs<T: Struct>(
        &mut self,
        flexible: bool,
        version: i16,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        self.elements(flexible, |reader| T::read(reader, version))
    }

    /// Reads a nullable struct: a byte, which is negative for null, followed by the struct (KIP-893).
    pub(crate) fn opt_struct<T: Struct>(&mut self, version: i16) -> Result<Option<T>, DecodeError> {
        if self.i8()? < 0 { Ok(None) } else { T::read(self, version).map(Some) }
    }

    /// Reads a nullable struct in a tagged field, where a varint of 0 means null.
    pub(crate) fn opt_tagged_struct<T: Struct>(&mut self, version: i16) -> Result<Option<T>, DecodeError> {
        if self.uvarint()? == 0 { Ok(None) } else { T::read(self, version).map(Some) }
    }

    /// Reads tagged fields. `field` reads the value of a known tag and returns true.
    /// It returns false for an unknown tag, which is skipped.
    pub(crate) fn tags(
        &mut self,
        mut field: impl FnMut(&mut Reader, u32) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        for _ in 0..self.uvarint()? {
            let tag = self.uvarint()?;
            let size = self.uvarint()? as usize;
            self.need(size)?;

            let before = self.remaining();
            if !field(self, tag)? {
                self.skip(size)?;
            }
            let used = before - self.remaining();
            if used != size {
                return Err(DecodeError::TaggedFieldSize { tag, size, used });
            }
        }
        Ok(())
    }

    /// Skips all tagged fields.
    pub(crate) fn skip_tags(&mut self) -> Result<(), DecodeError> {
        self.tags(|_, _| Ok(false))
    }

    fn need(&self, needed: usize) -> Result<(), DecodeError> {
        let remaining = self.remaining();
        if needed > remaining { Err(DecodeError::UnexpectedEnd { needed, remaining }) } else { Ok(()) }
    }

    fn charge(&mut self, cost: usize) -> Result<(), DecodeError> {
        self.budget = self.budget.checked_sub(cost).ok_or(DecodeError::BudgetExceeded)?;
        Ok(())
    }

    /// Reads an array. Checks its length against the remaining bytes and the memory budget.
    fn elements<T>(
        &mut self,
        flexible: bool,
        read: impl Fn(&mut Reader) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.len(flexible)? else { return Ok(None) };
        // Each element has at least one byte.
        self.need(count)?;

        let counting = self.counting;
        let element_bytes = counting.map_or(size_of::<T>(), Counting::element_bytes::<T>);
        self.charge(count.saturating_mul(element_bytes))?;

        let mut elements = Vec::with_capacity(if counting.is_some() { 0 } else { count });
        for _ in 0..count {
            // Each element starts from the same state, so that the strings of one do not count for the next.
            self.counting = counting.map(Counting::inside_array);
            let element = read(self)?;
            if counting.is_none() {
                elements.push(element);
            }
        }
        self.counting = counting;
        Ok(Some(elements))
    }

    fn len(&mut self, flexible: bool) -> Result<Option<usize>, DecodeError> {
        if flexible { self.compact_len() } else { Ok(usize::try_from(self.i32()?).ok()) }
    }

    fn compact_len(&mut self) -> Result<Option<usize>, DecodeError> {
        Ok((self.uvarint()? as usize).checked_sub(1))
    }
}

fn short(error: bytes::TryGetError) -> DecodeError {
    DecodeError::UnexpectedEnd { needed: error.requested, remaining: error.available }
}

macro_rules! elements {
    ($($type:ty = $read:ident),*) => {
        $(impl Element for $type {
            fn read(reader: &mut Reader, _flexible: bool) -> Result<Self, DecodeError> {
                reader.$read()
            }
        })*
    };
}

elements!(bool = bool, i8 = i8, i16 = i16, i32 = i32, i64 = i64, u16 = u16, u32 = u32, f64 = f64, Uuid = uuid);

impl Element for String {
    fn read(reader: &mut Reader, flexible: bool) -> Result<Self, DecodeError> {
        reader.string(flexible)
    }
}

impl Element for Bytes {
    fn read(reader: &mut Reader, flexible: bool) -> Result<Self, DecodeError> {
        reader.bytes(flexible)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_varint_of_more_than_32_bits_is_rejected() {
        for bytes in [&b"\xff\xff\xff\xff\x10"[..], b"\x80\x80\x80\x80\x80\x00"] {
            assert_eq!(Reader::new(Bytes::from_static(bytes)).uvarint(), Err(DecodeError::InvalidVarint));
        }
    }

    #[test]
    fn bytes_that_are_not_utf_8_are_replaced_as_in_kafka() {
        let mut reader = Reader::new(Bytes::from_static(b"\0\x03a\xffb"));
        assert_eq!(reader.string(false), Ok("a\u{fffd}b".to_owned()));
    }

    #[test]
    fn a_string_that_its_replacements_make_too_long_is_rejected() {
        let read =
            |len: u16| Reader::new([&len.to_be_bytes(), &vec![0xff; len.into()][..]].concat().into()).string(false);
        assert_eq!(read(10_922).map(|text| text.len()), Ok(32_766));
        assert_eq!(read(10_923), Err(DecodeError::InvalidString(32_769)));
    }

    #[test]
    fn an_estimate_counts_each_element_with_the_names_around_it() {
        use crate::messages::{OffsetFetchRequest, offset_fetch_request::OffsetFetchRequestTopic};
        let topic = OffsetFetchRequestTopic { name: "topic".into(), partition_indexes: vec![0; 10] };
        let request = OffsetFetchRequest { group_id: "g".into(), topics: Some(vec![topic; 2]), ..Default::default() };
        let mut writer = crate::Writer::new();
        request.encode(&mut writer, 7).unwrap();
        let reader = Reader::new(writer.into_bytes());
        let weights = Weights { outer: 1_000, inner: 100 };
        let bytes = 3 * 11 + 2 * (1_000 + 1) + 20 * (100 / 2 + 6);
        assert_eq!(reader.estimate::<OffsetFetchRequest>(7, weights, bytes), Some(bytes));
        assert_eq!(reader.estimate::<OffsetFetchRequest>(7, weights, bytes - 1), None);
    }

    #[test]
    fn any_negative_length_is_null() {
        for bytes in [&b"\xff\xff\xff\xff"[..], b"\x80\0\0\0"] {
            assert_eq!(Reader::new(Bytes::from_static(bytes)).opt_array::<i32>(false), Ok(None));
        }
    }

    #[test]
    fn a_tagged_field_may_not_read_beyond_its_length() {
        let mut reader = Reader::new(Bytes::from_static(b"\x01\x00\x02\0\0\0\x05"));
        let read = reader.tags(|reader, _| reader.i32().map(|_| true));
        assert_eq!(read, Err(DecodeError::TaggedFieldSize { tag: 0, size: 2, used: 4 }));
    }
}

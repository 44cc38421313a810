//! Encoding of protocol messages.

use bytes::{BufMut, Bytes, BytesMut};

use crate::{EncodeError, Records, Struct, Uuid};

/// Records up to this size are copied into the surrounding buffer, because a separate part would cost more.
const INLINE_LEN_MAX: usize = 512;
/// Maximum length of a string in bytes, as in Kafka.
const STRING_LEN_MAX: usize = i16::MAX as usize;

/// A part of an encoded message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Bytes that the server sends from a file.
    External {
        /// Size in bytes.
        len: usize,
        /// The id from [`Records::External`].
        id: u32,
    },
}

impl Part {
    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        match self {
            Part::Bytes(bytes) => bytes.len(),
            Part::External { len, .. } => *len,
        }
    }

    /// Whether the part has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

enum Chunk {
    Written(BytesMut),
    Shared(Bytes),
    External { len: usize, id: u32 },
}

/// Encodes values. Records are not copied, but become separate parts of the result.
///
/// The parameter `flexible` selects compact lengths: unsigned varints of the length plus one.
#[derive(Default)]
pub struct Writer {
    chunks: Vec<Chunk>,
    buf: BytesMut,
    /// Bytes in `chunks`.
    len_before: usize,
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Writer {
        Writer::default()
    }

    /// Returns the number of bytes written, including records.
    pub fn len(&self) -> usize {
        self.len_before + self.buf.len()
    }

    /// Returns the number of bytes that were copied. They exclude the records that became separate parts.
    pub fn copied_len(&self) -> usize {
        let copied = |chunk: &Chunk| if let Chunk::Written(bytes) = chunk { bytes.len() } else { 0 };
        self.buf.len() + self.chunks.iter().map(copied).sum::<usize>()
    }

    /// Whether nothing has been written.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the encoded parts after their total length as a 32-bit integer: a complete frame.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] if the parts have 2 GiB or more, including external records.
    pub fn finish_frame(mut self) -> Result<Vec<Part>, EncodeError> {
        let len = i32::try_from(self.len()).map_err(|_| EncodeError::TooLong(self.len()))?;
        self.cut();
        let prefix = Bytes::copy_from_slice(&len.to_be_bytes());
        Ok(std::iter::once(Part::Bytes(prefix)).chain(self.chunks.into_iter().map(Part::from)).collect())
    }

    /// Returns all bytes in one buffer, without external records.
    pub fn into_bytes(mut self) -> Bytes {
        if self.chunks.is_empty() {
            return self.buf.freeze();
        }

        self.cut();
        let mut whole = BytesMut::with_capacity(self.len_before);
        for chunk in &self.chunks {
            match chunk {
                Chunk::Written(bytes) => whole.extend_from_slice(bytes),
                Chunk::Shared(bytes) => whole.extend_from_slice(bytes),
                Chunk::External { .. } => {}
            }
        }
        whole.freeze()
    }

    /// Writes a byte, 0 or 1.
    pub fn bool(&mut self, value: bool) {
        self.buf.put_u8(u8::from(value));
    }

    /// Writes a signed byte.
    pub fn i8(&mut self, value: i8) {
        self.buf.put_i8(value);
    }

    /// Writes a big-endian 16-bit integer.
    pub fn i16(&mut self, value: i16) {
        self.buf.put_i16(value);
    }

    /// Writes a big-endian 32-bit integer.
    pub fn i32(&mut self, value: i32) {
        self.buf.put_i32(value);
    }

    /// Writes a big-endian 64-bit integer.
    pub fn i64(&mut self, value: i64) {
        self.buf.put_i64(value);
    }

    /// Writes an unsigned big-endian 16-bit integer.
    pub fn u16(&mut self, value: u16) {
        self.buf.put_u16(value);
    }

    /// Writes an unsigned big-endian 32-bit integer.
    pub fn u32(&mut self, value: u32) {
        self.buf.put_u32(value);
    }

    /// Writes a big-endian IEEE 754 double.
    pub fn f64(&mut self, value: f64) {
        self.buf.put_f64(value);
    }

    /// Writes a UUID of 16 bytes.
    pub fn uuid(&mut self, value: Uuid) {
        self.buf.put_slice(&value.0);
    }

    /// Writes an unsigned varint: seven bits in each byte, lowest bits first.
    pub fn uvarint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.buf.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.buf.put_u8(value as u8);
    }

    /// Writes bytes without a length.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.buf.put_slice(bytes);
    }

    /// Writes a string after its length.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] for more than 32,767 bytes, also in flexible versions. Nothing is written then.
    pub fn string(&mut self, flexible: bool, value: &str) -> Result<(), EncodeError> {
        if value.len() > STRING_LEN_MAX {
            return Err(EncodeError::TooLong(value.len()));
        }

        if flexible {
            self.uvarint(value.len() as u32 + 1);
        } else {
            self.i16(value.len() as i16);
        }
        self.raw(value.as_bytes());
        Ok(())
    }

    /// Writes a nullable string.
    pub(crate) fn opt_string(&mut self, flexible: bool, value: Option<&str>) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.string(flexible, value)?,
            None if flexible => self.uvarint(0),
            None => self.i16(-1),
        }
        Ok(())
    }

    /// Copies bytes with their length.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] for 2 GiB or more. Nothing is written then.
    pub fn bytes(&mut self, flexible: bool, value: &[u8]) -> Result<(), EncodeError> {
        self.put_len(flexible, value.len())?;
        self.raw(value);
        Ok(())
    }

    /// Writes a nullable byte field.
    pub(crate) fn opt_bytes(&mut self, flexible: bool, value: Option<&[u8]>) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.bytes(flexible, value)?,
            None => self.null(flexible),
        }
        Ok(())
    }

    /// Writes records. Copies only very short ones.
    pub(crate) fn records(&mut self, flexible: bool, value: &Records) -> Result<(), EncodeError> {
        if value.is_null() {
            self.null(flexible);
            return Ok(());
        }

        self.put_len(flexible, value.len())?;
        match value {
            Records::Null => {}
            Records::Bytes(bytes) => self.share(bytes),
            Records::Chunks(chunks) => {
                for chunk in chunks.iter() {
                    self.share(chunk);
                }
            }
            Records::External { len, id } => {
                self.cut();
                self.len_before += len;
                self.chunks.push(Chunk::External { len: *len, id: *id });
            }
        }
        Ok(())
    }

    /// Writes an array of values.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] if the count or an element is too long. The writer keeps the elements before it.
    pub fn array<T: Put>(&mut self, flexible: bool, values: &[T]) -> Result<(), EncodeError> {
        self.put_len(flexible, values.len())?;
        for value in values {
            value.put(self, flexible)?;
        }
        Ok(())
    }

    /// Writes a nullable array of values.
    pub(crate) fn opt_array<T: Put>(&mut self, flexible: bool, values: Option<&[T]>) -> Result<(), EncodeError> {
        match values {
            Some(values) => self.array(flexible, values)?,
            None => self.null(flexible),
        }
        Ok(())
    }

    /// Writes an array of structs.
    pub(crate) fn structs<T: Struct>(&mut self, flexible: bool, version: i16, values: &[T]) -> Result<(), EncodeError> {
        self.put_len(flexible, values.len())?;
        for value in values {
            value.write(self, version)?;
        }
        Ok(())
    }

    /// Writes a nullable array of structs.
    pub(crate) fn opt_structs<T: Struct>(
        &mut self,
        flexible: bool,
        version: i16,
        values: Option<&[T]>,
    ) -> Result<(), EncodeError> {
        match values {
            Some(values) => self.structs(flexible, version, values)?,
            None => self.null(flexible),
        }
        Ok(())
    }

    /// Writes a nullable struct: a byte (1, or -1 for null), followed by the struct (KIP-893).
    pub(crate) fn opt_struct<T: Struct>(&mut self, version: i16, value: Option<&T>) -> Result<(), EncodeError> {
        self.i8(if value.is_some() { 1 } else { -1 });
        value.map_or(Ok(()), |value| value.write(self, version))
    }

    /// Writes a nullable struct in a tagged field, where a varint of 0 means null.
    pub(crate) fn opt_tagged_struct<T: Struct>(&mut self, version: i16, value: Option<&T>) -> Result<(), EncodeError> {
        self.uvarint(u32::from(value.is_some()));
        value.map_or(Ok(()), |value| value.write(self, version))
    }

    /// Writes the collected tagged fields.
    pub(crate) fn tags(&mut self, tags: Tags) {
        self.uvarint(tags.count);
        if tags.count > 0 {
            self.buf.extend_from_slice(&tags.fields.into_bytes());
        }
    }

    /// Writes an empty list of tagged fields.
    pub(crate) fn no_tags(&mut self) {
        self.buf.put_u8(0);
    }

    fn null(&mut self, flexible: bool) {
        if flexible {
            self.uvarint(0);
        } else {
            self.i32(-1);
        }
    }

    fn put_len(&mut self, flexible: bool, len: usize) -> Result<(), EncodeError> {
        let len = i32::try_from(len).map_err(|_| EncodeError::TooLong(len))?;
        if flexible {
            self.uvarint(len as u32 + 1);
        } else {
            self.i32(len);
        }
        Ok(())
    }

    fn share(&mut self, bytes: &Bytes) {
        if bytes.len() <= INLINE_LEN_MAX {
            self.raw(bytes);
            return;
        }

        self.cut();
        self.len_before += bytes.len();
        self.chunks.push(Chunk::Shared(bytes.clone()));
    }

    /// Closes the current buffer, so that another chunk can follow it.
    fn cut(&mut self) {
        if !self.buf.is_empty() {
            self.len_before += self.buf.len();
            self.chunks.push(Chunk::Written(self.buf.split()));
        }
    }
}

impl From<Chunk> for Part {
    fn from(chunk: Chunk) -> Part {
        match chunk {
            Chunk::Written(bytes) => Part::Bytes(bytes.freeze()),
            Chunk::Shared(bytes) => Part::Bytes(bytes),
            Chunk::External { len, id } => Part::External { len, id },
        }
    }
}

/// Collects the tagged fields of a struct. Fields must be added in ascending order of their tags.
#[derive(Default)]
pub(crate) struct Tags {
    count: u32,
    fields: Writer,
}

impl Tags {
    /// Adds a field with the value that `value` writes.
    pub(crate) fn put(
        &mut self,
        tag: u32,
        value: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let mut body = Writer::new();
        value(&mut body)?;
        let body = body.into_bytes();

        self.count += 1;
        self.fields.uvarint(tag);
        self.fields.uvarint(u32::try_from(body.len()).map_err(|_| EncodeError::TooLong(body.len()))?);
        self.fields.raw(&body);
        Ok(())
    }
}

/// A value in an array, other than a struct.
pub trait Put {
    /// Encodes the value.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] for a string or bytes whose length does not fit. Numbers cannot fail.
    fn put(&self, writer: &mut Writer, flexible: bool) -> Result<(), EncodeError>;
}

macro_rules! put {
    ($($type:ty = $write:ident),*) => {
        $(impl Put for $type {
            fn put(&self, writer: &mut Writer, _flexible: bool) -> Result<(), EncodeError> {
                writer.$write(*self);
                Ok(())
            }
        })*
    };
}

put!(bool = bool, i8 = i8, i16 = i16, i32 = i32, i64 = i64, u16 = u16, u32 = u32, f64 = f64, Uuid = uuid);

impl Put for String {
    fn put(&self, writer: &mut Writer, flexible: bool) -> Result<(), EncodeError> {
        writer.string(flexible, self)
    }
}

impl Put for Bytes {
    fn put(&self, writer: &mut Writer, flexible: bool) -> Result<(), EncodeError> {
        writer.bytes(flexible, self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_frame_includes_external_records() {
        let mut writer = Writer::new();
        writer.i16(1);
        writer.records(false, &Records::External { len: 1_000_000, id: 9 }).unwrap();
        writer.records(true, &Records::Chunks(vec![Bytes::from_static(b"ab"), Bytes::from(vec![0; 600])])).unwrap();
        writer.i8(7);
        assert_eq!(writer.len(), 2 + 4 + 1_000_000 + 2 + 2 + 600 + 1);
        let parts = writer.finish_frame().unwrap();
        let lens: Vec<usize> = parts.iter().map(Part::len).collect();
        assert_eq!(lens, [4, 6, 1_000_000, 4, 600, 1], "length; fields; file; length and short chunk; chunk; field");
        assert_eq!(parts[0], Part::Bytes(Bytes::copy_from_slice(&1_000_611_i32.to_be_bytes())));
        assert_eq!(parts[2], Part::External { len: 1_000_000, id: 9 });
    }

    #[test]
    fn a_varint_has_the_minimum_length() {
        for (value, len) in [(0, 1), (0x7f, 1), (0x80, 2), (0x3fff, 2), (0x4000, 3), (u32::MAX, 5)] {
            let mut writer = Writer::new();
            writer.uvarint(value);
            let bytes = writer.into_bytes();
            assert_eq!(bytes.len(), len);
            assert_eq!(crate::Reader::new(bytes).uvarint(), Ok(value));
        }
    }

    #[test]
    fn a_string_that_is_too_long_for_kafka_is_rejected() {
        let text = "x".repeat(32_768);
        assert_eq!(Writer::new().string(true, &text), Err(EncodeError::TooLong(32_768)));
        assert_eq!(Writer::new().string(false, &text[1..]), Ok(()));
    }
}

//! The part of Avro's container files and binary encoding that manifests need.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;

const MAGIC: &[u8] = b"Obj\x01";
/// The marker after each block. A file has one block, so no reader searches for the marker.
const SYNC: &[u8; 16] = b"yeoul-lake-avro1";
const DECOMPRESSED_BYTES_MAX: u64 = 256 << 20;

/// Encodes values.
#[derive(Default)]
pub struct Encoder(Vec<u8>);

impl Encoder {
    /// Adds an `int` or a `long`.
    pub fn long(&mut self, value: impl Into<i64>) {
        let value: i64 = value.into();
        let mut zigzag = ((value << 1) ^ (value >> 63)).cast_unsigned();
        while zigzag >= 0x80 {
            self.0.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        self.0.push(zigzag as u8);
    }

    pub fn count(&mut self, count: usize) {
        self.long(count as i64);
    }

    /// Adds a `string` or `bytes`.
    pub fn bytes(&mut self, bytes: impl AsRef<[u8]>) {
        self.count(bytes.as_ref().len());
        self.0.extend_from_slice(bytes.as_ref());
    }

    /// Selects the second branch of a union with null.
    pub fn present(&mut self) -> &mut Encoder {
        self.long(1);
        self
    }

    /// Adds an `array` or a `map`.
    pub fn array<T>(&mut self, items: impl Iterator<Item = T> + Clone, mut encode: impl FnMut(&mut Encoder, T)) {
        let count = items.clone().count();
        if count > 0 {
            self.count(count);
            for item in items {
                encode(self, item);
            }
        }
        self.long(0);
    }

    /// Returns a container file with the `count` records that were encoded.
    pub fn into_file(self, schema: &str, metadata: &[(&str, &str)], count: usize) -> Vec<u8> {
        let mut file = Encoder(MAGIC.to_vec());
        let own = [("avro.schema", schema), ("avro.codec", "deflate")];
        file.array(own.iter().chain(metadata), |file, (key, value)| {
            file.bytes(key);
            file.bytes(value);
        });
        file.0.extend(SYNC);
        if count > 0 {
            let mut block = DeflateEncoder::new(Vec::new(), Compression::fast());
            file.count(count);
            file.bytes(block.write_all(&self.0).and_then(|()| block.finish()).expect("writing to memory cannot fail"));
            file.0.extend(SYNC);
        }
        file.0
    }
}

/// Decodes values. Each method returns `None` for invalid bytes.
pub struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    pub fn long(&mut self) -> Option<i64> {
        let mut zigzag = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = *self.0.split_off_first()?;
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
        }
        None
    }

    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.long()?).ok()?;
        self.0.split_off(..length)
    }

    pub fn string(&mut self) -> Option<String> {
        String::from_utf8(self.bytes()?.to_vec()).ok()
    }

    /// Expects the second branch of a union with null.
    pub fn present(&mut self) -> Option<&mut Decoder<'a>> {
        (self.long()? == 1).then_some(self)
    }

    pub fn array<T>(&mut self, mut decode: impl FnMut(&mut Decoder<'a>) -> Option<T>) -> Option<Vec<T>> {
        let count = self.long()?;
        let items = (0..count).map(|_| decode(self)).collect::<Option<_>>()?;
        (count == 0 || self.long()? == 0).then_some(items)
    }
}

/// Decodes the records of a file from [`Encoder::into_file`]. `None` for damaged files and for files of other writers.
pub fn read_file<T>(file: &[u8], mut decode: impl FnMut(&mut Decoder) -> Option<T>) -> Option<Vec<T>> {
    let mut file = Decoder(file.strip_prefix(MAGIC)?);
    file.array(|file| file.bytes().and(file.bytes()))?;
    file.0 = file.0.strip_prefix(SYNC)?;
    if file.0.is_empty() {
        return Some(Vec::new());
    }
    let count = file.long()?;
    let mut block = Vec::new();
    DeflateDecoder::new(file.bytes()?).take(DECOMPRESSED_BYTES_MAX).read_to_end(&mut block).ok()?;
    let mut block = Decoder(&block);
    let records = (0..count).map(|_| decode(&mut block)).collect::<Option<_>>()?;
    (block.0.is_empty() && file.0 == SYNC).then_some(records)
}

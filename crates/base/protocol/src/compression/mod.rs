//! Compression of record batches.
//!
//! The output of a decompression grows up to its limit, whatever size the input claims. The decoder needs memory too:
//! the window of zstd can become as large as the output.

mod gzip;
mod lz4;
mod snappy;
mod zstandard;

use std::io::{self, Read};

use thiserror::Error;

/// A rebuilt batch may grow to this size, which fits each journal and the default limits of clients.
const HARMLESS_BYTES: usize = 512 << 10;

/// A compression type, as in the lowest three bits of a batch's attributes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Compression {
    /// No compression.
    #[default]
    None = 0,
    /// Gzip (RFC 1952).
    Gzip = 1,
    /// Snappy, in the frame format of the Java library snappy-java.
    Snappy = 2,
    /// LZ4, in the LZ4 frame format.
    Lz4 = 3,
    /// Zstandard (RFC 8878, KIP-110).
    Zstd = 4,
}

impl Compression {
    /// All compression types, ordered by number.
    pub const ALL: [Compression; 5] =
        [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    /// Returns the compression type with this number.
    pub fn from_id(id: u8) -> Option<Compression> {
        Compression::ALL.get(usize::from(id)).copied()
    }

    /// Returns the number in the attributes of a batch.
    pub fn id(self) -> u8 {
        self as u8
    }

    /// Returns the name in settings, for example `gzip`.
    pub fn name(self) -> &'static str {
        ["none", "gzip", "snappy", "lz4", "zstd"][usize::from(self.id())]
    }

    /// Returns the compression type with this name.
    pub fn from_name(name: &str) -> Option<Compression> {
        Compression::ALL.into_iter().find(|compression| compression.name() == name)
    }
}

/// A compression type with a level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Compressor {
    /// The compression type.
    pub compression: Compression,
    /// The compression level, as in Kafka's settings (`compression.gzip.level`, …; KIP-390). `None` for the codec's
    /// default. Snappy has no levels.
    pub level: Option<i32>,
}

impl From<Compression> for Compressor {
    fn from(compression: Compression) -> Compressor {
        Compressor { compression, level: None }
    }
}

/// Why compression or decompression failed.
#[derive(Debug, Error)]
pub enum CompressionError {
    /// The bytes are not valid for this compression type.
    #[error("invalid {} data: {reason}", .compression.name())]
    Corrupt {
        /// The compression type.
        compression: Compression,
        /// The error of the decoder.
        reason: String,
    },
    /// Kafka's Java clients cannot decompress the bytes, although other clients can.
    #[error("Java clients cannot read this {} frame: {reason}", .compression.name())]
    NotForJava {
        /// The compression type.
        compression: Compression,
        /// The feature that the Java decoder does not support.
        reason: &'static str,
    },
    /// The decompressed output would exceed the limit.
    #[error("the decompressed data exceeds {max_bytes} bytes")]
    TooLarge {
        /// The limit in bytes.
        max_bytes: usize,
    },
}

/// Compresses bytes. Uses the codec's default level if there is none, and the nearest valid level if it is out of
/// range.
///
/// # Errors
/// [`CompressionError::Corrupt`] if the codec's library fails, for example because it gets no memory.
/// All input is valid.
pub fn compress(compressor: impl Into<Compressor>, data: &[u8]) -> Result<Vec<u8>, CompressionError> {
    let Compressor { compression, level } = compressor.into();
    let compressed = match compression {
        Compression::None => Ok(data.to_vec()),
        Compression::Gzip => gzip::compress(data, level),
        Compression::Snappy => snappy::compress(data),
        Compression::Lz4 => lz4::compress(data, level),
        Compression::Zstd => zstandard::compress(data, level),
    };
    compressed.map_err(|error| corrupt(compression, &error))
}

/// Compresses bytes in the format of the compressed bytes `model`.
/// `@platformatic/kafka` reads Snappy only without a frame.
///
/// The producer can have used a higher level or a longer window.
/// So a large result that exceeds the model gets further attempts.
pub(crate) fn compress_like(
    compression: Compression,
    model: Option<&[u8]>,
    data: &[u8],
) -> Result<Vec<u8>, CompressionError> {
    let failed = |error: io::Error| corrupt(compression, &error);
    let Some(model) = model else { return compress(compression, data) };
    if compression == Compression::Snappy {
        return snappy::compress_like(model, data).map_err(failed);
    }

    let wanted_bytes = model.len().max(HARMLESS_BYTES);
    let usual = compress(compression, data)?;
    if usual.len() <= wanted_bytes {
        return Ok(usual);
    }

    match compression {
        Compression::Zstd => zstandard::compress_tightly(data, wanted_bytes).map_err(failed),
        // `compress` reduces this to the highest level of the codec.
        _ => compress(Compressor { compression, level: Some(i32::MAX) }, data),
    }
}

/// Decompresses bytes.
///
/// # Errors
/// - [`CompressionError::Corrupt`] if the bytes are invalid or truncated.
/// - [`CompressionError::TooLarge`] as soon as the output exceeds `max_bytes`.
///   The rest of the input is not checked then.
pub fn decompress(compression: Compression, data: &[u8], max_bytes: usize) -> Result<Vec<u8>, CompressionError> {
    let result = match compression {
        Compression::None => read_capped(data, max_bytes),
        Compression::Gzip => read_capped(gzip::decoder(data), max_bytes),
        Compression::Snappy => snappy::decompress(data, max_bytes),
        Compression::Lz4 => lz4::decoder(data).map_err(Failure::Io).and_then(|lz4| read_capped(lz4, max_bytes)),
        Compression::Zstd => {
            zstandard::decoder(data).map_err(Failure::Io).and_then(|zstd| read_capped(zstd, max_bytes))
        }
    };
    result.map_err(|error| match error {
        Failure::TooLarge => CompressionError::TooLarge { max_bytes },
        Failure::Io(error) => corrupt(compression, &error),
    })
}

/// Checks from the headers of compressed bytes that Kafka's Java clients support their options. It decompresses
/// nothing, so it is fast and does not detect corrupt data.
///
/// # Errors
/// [`CompressionError::NotForJava`] for an LZ4 frame with linked blocks, a dictionary or unknown flags, and for a
/// Snappy frame with an old version after the first frame.
pub fn check_for_java(compression: Compression, data: &[u8]) -> Result<(), CompressionError> {
    let reason = match compression {
        Compression::Lz4 => lz4::unreadable_in_java(data),
        Compression::Snappy => snappy::unreadable_in_java(data),
        // Java uses the same Zstandard decoder, and reads all gzip data that this crate reads.
        Compression::None | Compression::Gzip | Compression::Zstd => None,
    };
    match reason {
        Some(reason) => Err(CompressionError::NotForJava { compression, reason }),
        None => Ok(()),
    }
}

/// Returns a streaming decoder. It keeps only a block or a window, which a hostile producer can make as large as
/// `max_bytes`.
///
/// # Errors
/// [`CompressionError::Corrupt`] if an LZ4 frame has no end mark, or the Zstandard library cannot start. Other damage
/// appears only while reading: the reader returns the errors of [`decompress`], wrapped in an [`io::Error`].
pub fn decoder<'a>(
    compression: Compression,
    data: &'a [u8],
    max_bytes: usize,
) -> Result<Box<dyn Read + 'a>, CompressionError> {
    let failed = |error: io::Error| corrupt(compression, &error);
    let inner: Box<dyn Read + 'a> = match compression {
        Compression::None => Box::new(data),
        Compression::Gzip => Box::new(gzip::decoder(data)),
        Compression::Snappy => Box::new(snappy::decoder(data, max_bytes)),
        Compression::Lz4 => Box::new(lz4::decoder(data).map_err(failed)?),
        Compression::Zstd => Box::new(zstandard::decoder(data).map_err(failed)?),
    };
    Ok(Box::new(Capped { inner, compression, left: max_bytes, max_bytes }))
}

/// A reader that fails after `max_bytes` bytes.
struct Capped<'a> {
    inner: Box<dyn Read + 'a>,
    compression: Compression,
    left: usize,
    max_bytes: usize,
}

impl Read for Capped<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let max_bytes = self.max_bytes;
        let too_large = || io::Error::other(CompressionError::TooLarge { max_bytes });
        let read = self.inner.read(buf).map_err(|error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            io::ErrorKind::FileTooLarge => too_large(),
            _ => io::Error::other(corrupt(self.compression, &error)),
        })?;
        self.left = self.left.checked_sub(read).ok_or_else(too_large)?;
        Ok(read)
    }
}

fn corrupt(compression: Compression, error: &io::Error) -> CompressionError {
    CompressionError::Corrupt { compression, reason: error.to_string() }
}

/// The errors of the decoders in this module.
enum Failure {
    TooLarge,
    Io(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Io(error)
    }
}

/// Minimum size by which the output buffer grows.
const STEP_BYTES: usize = 16 * 1024;

/// Reads the whole output of a decoder. Fails if it has more than `max_bytes` bytes.
///
/// The buffer doubles its size, up to one byte more than the limit. That byte shows that the output is too large.
fn read_capped(mut decoder: impl Read, max_bytes: usize) -> Result<Vec<u8>, Failure> {
    let mut output = Vec::new();
    let mut filled = 0;
    loop {
        if filled == output.len() {
            let doubled = (filled * 2).max(STEP_BYTES);
            let target = doubled.min(max_bytes.saturating_add(1)).max(filled + 1);
            output.reserve_exact(target - filled);
            output.resize(target, 0);
        }

        match decoder.read(&mut output[filled..]) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error.into()),
        }
        if filled > max_bytes {
            return Err(Failure::TooLarge);
        }
    }

    output.truncate(filled);
    Ok(output)
}

//! Zstandard.

use std::io::{self, Read};

use zstd::zstd_safe::CParameter;

/// Maximum window size as a power of two: 128 MiB, which is also the limit of Kafka's clients.
///
/// The decoder reserves the whole window, but uses only as much memory as there is output, which the caller limits.
const WINDOW_LOG_MAX: u32 = 27;
/// Higher levels gain little, and need more than 40 MB.
const THOROUGH_LEVEL: i32 = 16;

/// Compresses bytes. Levels are -131072 (fastest) to 22.
pub(super) fn compress(data: &[u8], level: Option<i32>) -> io::Result<Vec<u8>> {
    let levels = zstd::compression_level_range();
    let level = level.map_or(zstd::DEFAULT_COMPRESSION_LEVEL, |level| level.clamp(*levels.start(), *levels.end()));
    zstd::stream::encode_all(data, level)
}

/// Finds repetitions at any distance that a producer can have used.
/// Uses a slow level if the result still exceeds `wanted_bytes`.
pub(super) fn compress_tightly(data: &[u8], wanted_bytes: usize) -> io::Result<Vec<u8>> {
    let at_level = |level| -> io::Result<Vec<u8>> {
        // The library reduces the window to the size of the data.
        let mut compressor = zstd::bulk::Compressor::new(level)?;
        compressor.set_parameter(CParameter::WindowLog(WINDOW_LOG_MAX))?;
        compressor.set_parameter(CParameter::EnableLongDistanceMatching(true))?;
        compressor.compress(data)
    };
    let fast = at_level(zstd::DEFAULT_COMPRESSION_LEVEL)?;
    if fast.len() <= wanted_bytes { Ok(fast) } else { at_level(THOROUGH_LEVEL) }
}

pub(super) fn decoder(data: &[u8]) -> io::Result<impl Read + '_> {
    let mut decoder = zstd::stream::Decoder::with_buffer(data)?;
    decoder.window_log_max(WINDOW_LOG_MAX)?;
    Ok(decoder)
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use crate::compression::{Compression, compress, compress_like, decompress};

    #[test]
    fn the_rest_of_a_batch_with_a_long_window_does_not_grow() {
        let mut record = Vec::from_iter((0..6_000_u32).flat_map(|number| Sha256::digest(number.to_be_bytes())));
        record.resize(3 << 20, 0);
        let original = super::compress_tightly(&record.repeat(5), usize::MAX).unwrap();
        let rest = record.repeat(4);
        assert!(compress(Compression::Zstd, &rest).unwrap().len() > 3 * original.len());
        let rebuilt = compress_like(Compression::Zstd, Some(&original), &rest).unwrap();
        assert!(rebuilt.len() <= original.len());
        assert!(decompress(Compression::Zstd, &rebuilt, rest.len()).unwrap() == rest);
    }
}

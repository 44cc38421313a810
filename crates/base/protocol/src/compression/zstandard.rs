//! Zstandard.

use std::io::{self, Read};

/// Maximum window size as a power of two: 128 MiB, which is also the limit of Kafka's clients.
///
/// The decoder reserves the whole window, but uses only as much memory as there is output, which the caller limits.
const WINDOW_LOG_MAX: u32 = 27;

/// Compresses bytes. Levels are -131072 (fastest) to 22.
pub(super) fn compress(data: &[u8], level: Option<i32>) -> io::Result<Vec<u8>> {
    let levels = zstd::compression_level_range();
    let level = level.map_or(zstd::DEFAULT_COMPRESSION_LEVEL, |level| level.clamp(*levels.start(), *levels.end()));
    zstd::stream::encode_all(data, level)
}

pub(super) fn decoder(data: &[u8]) -> io::Result<impl Read + '_> {
    let mut decoder = zstd::stream::Decoder::with_buffer(data)?;
    decoder.window_log_max(WINDOW_LOG_MAX)?;
    Ok(decoder)
}

//! Gzip, with zlib-rs.

use std::io::{self, Read, Write};

use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;

/// The magic number of a gzip member, and the only compression method.
const MEMBER: [u8; 3] = [0x1f, 0x8b, 8];
/// Size of a member's header and trailer. Java looks for another member only if more than this many bytes follow.
const MEMBER_OVERHEAD: usize = 18;

/// Compresses bytes. Levels are 1 (fastest) to 9.
pub(super) fn compress(data: &[u8], level: Option<i32>) -> io::Result<Vec<u8>> {
    let numbered = |level: i32| flate2::Compression::new(level.clamp(1, 9).unsigned_abs());
    let mut encoder = GzEncoder::new(Vec::new(), level.map_or_else(flate2::Compression::default, numbered));
    encoder.write_all(data)?;
    encoder.finish()
}

/// Decompresses all members and ignores any other bytes after them.
/// Java does the same, so Apache Kafka accepts such batches.
pub(super) fn decoder(data: &[u8]) -> impl Read + '_ {
    Members(GzDecoder::new(data))
}

/// Reads one member after another.
struct Members<'a>(GzDecoder<&'a [u8]>);

impl Read for Members<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.0.read(buf)?;
            let rest = *self.0.get_ref();
            if read > 0 || buf.is_empty() || !begins_member(rest) {
                return Ok(read);
            }
            self.0 = GzDecoder::new(rest);
        }
    }
}

fn begins_member(rest: &[u8]) -> bool {
    rest.len() > MEMBER_OVERHEAD && rest.starts_with(&MEMBER)
}

//! Reads standard input in a separate thread, because reading from a terminal blocks.

use std::io::{self, IsTerminal, Read, Write};
use std::str::FromStr;
use std::thread;

use bytes::Bytes;
use config::file::{Decoder, Encoding};
use futures::executor::block_on;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use tokio::sync::mpsc;

use super::lines::{KEEP_BYTES, LineSplitter};
use crate::terminal::output::stdout;
use crate::terminal::units::size;

/// The maximum number of bytes for each read.
const CHUNK_BYTES: usize = 64 * 1024;
/// The maximum number of queued chunks.
const CHUNKS_MAX: usize = 4;
const LARGE_FILE_BYTES: i64 = 4 << 20;
/// Up to this size, a line that is too large fails alone, and the command continues with the next line.
const LINE_BYTES_ALLOWED: usize = 32 << 20;

/// How the bytes of the input become those of the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputEncoding {
    /// They stay unchanged.
    Binary,
    /// They become UTF-8.
    Text(Encoding),
}

impl FromStr for InputEncoding {
    type Err = String;

    fn from_str(name: &str) -> Result<InputEncoding, String> {
        match name {
            "binary" => Ok(InputEncoding::Binary),
            _ => name.parse().map(InputEncoding::Text).map_err(|why| why + ", or binary"),
        }
    }
}

/// Turns the chunks of the input into lines. Pure.
struct Reader {
    decoder: Option<Decoder>,
    splitter: LineSplitter,
    line_bytes_max: usize,
    line_count: usize,
}

impl Reader {
    /// Returns the lines that this chunk completes. An empty chunk is the end of the input.
    fn push(&mut self, chunk: &[u8]) -> io::Result<Vec<Bytes>> {
        let mut lines = match &mut self.decoder {
            None => self.splitter.push(&Bytes::copy_from_slice(chunk)),
            Some(decoder) => {
                let explain = |why: io::Error| match why.kind() {
                    io::ErrorKind::Unsupported => io::Error::other(format!("Standard input: {why}")),
                    _ => io::Error::other(format!("Standard input: {why}. {KEEP_BYTES}")),
                };
                self.splitter.push(&decoder.decode(chunk, chunk.is_empty()).map_err(explain)?.into())
            }
        };

        self.line_count += lines.len();
        if self.splitter.unfinished_bytes() > self.line_bytes_max {
            return Err(io::Error::other(format!(
                "Line {} is longer than {}, and so exceeds max.request.size. Each line is one record. For the \
                 elements of a JSON array, use `jq -c '.[]'`.",
                self.line_count + 1,
                size(self.line_bytes_max as u64)
            )));
        }

        if chunk.is_empty() {
            lines.extend(std::mem::take(&mut self.splitter).finish());
        }
        Ok(lines)
    }
}

/// The lines of each chunk of the input. The channel closes at the end of the input.
pub type Lines = mpsc::Receiver<io::Result<Vec<Bytes>>>;

/// Whether standard input is a file with enough lines to fill large batches.
pub fn is_large_file() -> bool {
    rustix::fs::fstat(io::stdin()).is_ok_and(|file| file.st_size >= LARGE_FILE_BYTES)
}

/// Starts to read. If standard input and output are terminals, it prints a prompt for each line.
pub fn lines(encoding: InputEncoding, record_bytes_max: usize) -> io::Result<Lines> {
    let decoder = match encoding {
        InputEncoding::Binary => None,
        InputEncoding::Text(encoding) => Some(Decoder::new(encoding)),
    };
    // As hexadecimal digits or as JSON, a record is longer than its bytes.
    let line_bytes_max = record_bytes_max.saturating_mul(4).max(LINE_BYTES_ALLOWED);
    let reader = Reader { decoder, splitter: LineSplitter::default(), line_bytes_max, line_count: 0 };

    let (sender, receiver) = mpsc::channel(CHUNKS_MAX);
    let is_interactive = io::stdin().is_terminal() && stdout().is_terminal();
    thread::Builder::new().name("input".to_owned()).spawn(move || read(reader, &sender, is_interactive))?;
    Ok(receiver)
}

fn read(mut reader: Reader, lines: &mpsc::Sender<io::Result<Vec<Bytes>>>, is_interactive: bool) {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut input = io::stdin().lock();
    loop {
        if is_interactive {
            prompt();
        }

        // Ctrl-C discards a terminal's input. If the wait for room came after `poll`, `read` could then block with a
        // permit.
        drop(block_on(lines.reserve()));
        // A closed channel waits for its permits, so a signal drops no line that was read.
        // `read` reports an unusable input.
        let _ = retry_on_intr(|| poll(&mut [PollFd::new(&input, PollFlags::IN)], None));
        let Ok(permit) = lines.try_reserve() else { return };

        let found = match input.read(&mut chunk) {
            Ok(0) => return permit.send(reader.push(&[])),
            Ok(count) => reader.push(&chunk[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => Err(error),
        };

        let is_over = found.is_err();
        permit.send(found);
        if is_over {
            return;
        }
    }
}

fn prompt() {
    let mut out = stdout();
    let _ = out.write_all(b">").and_then(|()| out.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_line_fails_before_its_end() {
        let mut reader = Reader { decoder: None, splitter: LineSplitter::default(), line_bytes_max: 4, line_count: 0 };
        assert_eq!(reader.push(b"a\n1234").unwrap(), ["a"]);
        assert!(reader.push(b"5").unwrap_err().to_string().starts_with("Line 2 is longer than"));
    }
}

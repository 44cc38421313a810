//! Reads standard input in a separate thread, because reading from a terminal blocks.

use std::io::{self, IsTerminal, Read, Write};
use std::thread;

use bytes::Bytes;
use futures::executor::block_on;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use tokio::sync::mpsc;

use super::lines::LineSplitter;
use crate::terminal::output::stdout;

/// The maximum number of bytes for each read.
const CHUNK_BYTES: usize = 64 * 1024;
/// The maximum number of queued chunks.
const CHUNKS_MAX: usize = 4;

const BYTE_ORDER_WARNING: &str = "the input starts with a byte order mark of UTF-8 or UTF-16, and the records get its \
    bytes unchanged. Save it as UTF-8 without a mark";

/// The lines of each chunk of the input. The channel closes at the end of the input.
pub type Lines = mpsc::Receiver<io::Result<Vec<Bytes>>>;

/// Starts to read. If standard input and output are terminals, it prints a prompt for each line.
pub fn lines() -> io::Result<Lines> {
    let (sender, receiver) = mpsc::channel(CHUNKS_MAX);
    let is_interactive = io::stdin().is_terminal() && stdout().is_terminal();
    thread::Builder::new().name("input".to_owned()).spawn(move || read(&sender, is_interactive))?;
    Ok(receiver)
}

fn read(lines: &mpsc::Sender<io::Result<Vec<Bytes>>>, is_interactive: bool) {
    let mut splitter = LineSplitter::default();
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut input = io::stdin().lock();
    let mut is_first = true;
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
            Ok(0) => return permit.send(Ok(splitter.finish().into_iter().collect())),
            Ok(count) => Ok(splitter.push(&chunk[..count])),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => Err(error),
        };

        if is_first && matches!(chunk[..], [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
            tracing::warn!("{BYTE_ORDER_WARNING}");
        }
        is_first = false;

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

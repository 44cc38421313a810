//! The output of the server's log. A separate thread writes the lines, so that a full disk, a closed terminal or a
//! blocked pipe neither stops nor delays the broker. Lines that cannot be written are dropped and counted.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::BorrowedFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The limit on the bytes of queued lines while the output blocks.
const WAITING_BYTES_MAX: usize = 1024 * 1024;
/// The pause before a write to a non-blocking output is retried.
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// The queue between the loggers and the thread that writes the lines.
#[derive(Debug, Default)]
pub struct Output {
    queue: Mutex<Queue>,
    changed: Condvar,
}

/// The queued lines and the number of dropped lines. Pure.
#[derive(Debug, Default)]
struct Queue {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// A line was removed from the queue and is being written.
    is_writing: bool,
    dropped: u64,
    /// The number of dropped lines that the log has already reported.
    reported: u64,
}

impl Queue {
    fn push(&mut self, line: &[u8]) {
        if self.bytes + line.len() > WAITING_BYTES_MAX {
            self.dropped += 1;
        } else {
            self.bytes += line.len();
            self.lines.push_back(line.to_vec());
        }
    }

    fn pop(&mut self) -> Option<Vec<u8>> {
        let line = self.lines.pop_front()?;
        self.bytes -= line.len();
        self.is_writing = true;
        Some(line)
    }

    /// Records whether the line was written or lost.
    /// Returns the number of lost lines to report, once the output works and the queue has space.
    fn finish(&mut self, was_written: bool) -> Option<u64> {
        self.is_writing = false;
        if !was_written {
            self.dropped += 1;
            return None;
        }

        let lost = self.dropped - self.reported;
        if lost == 0 || self.bytes > WAITING_BYTES_MAX / 2 {
            return None;
        }
        self.reported = self.dropped;
        Some(lost)
    }

    fn is_done(&self) -> bool {
        self.lines.is_empty() && !self.is_writing
    }
}

impl Output {
    /// Starts to write lines to a stream.
    pub fn to(stream: BorrowedFd<'_>) -> io::Result<Arc<Output>> {
        // Duplicate the descriptor: a blocked write would otherwise hold the lock of `io::stdout`.
        let file = File::from(stream.try_clone_to_owned()?);
        let output = Arc::new(Output::default());
        let lines = Arc::clone(&output);
        thread::Builder::new().name("yeoul-log".to_owned()).spawn(move || lines.write_all_to(file))?;
        Ok(output)
    }

    /// Queues a line, which includes its line break. Never blocks.
    pub fn push(&self, line: &[u8]) {
        self.queue().push(line);
        self.changed.notify_all();
    }

    /// Returns the number of lost lines.
    pub fn dropped(&self) -> u64 {
        self.queue().dropped
    }

    /// Waits until all lines are written, or until the timeout.
    pub fn flush(&self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let mut queue = self.queue();
        while !queue.is_done() {
            let Some(left) = deadline.checked_duration_since(Instant::now()) else { return };
            let waited = self.changed.wait_timeout(queue, left);
            queue = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next(&self) -> Vec<u8> {
        let mut queue = self.queue();
        loop {
            if let Some(line) = queue.pop() {
                return line;
            }
            queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn write_all_to(&self, mut file: impl Write) {
        let mut is_torn = false;
        loop {
            let line = self.next();
            let written = write_line(&mut file, &line, &mut is_torn);
            let lost = self.queue().finish(written.is_ok());
            self.changed.notify_all();
            if let Some(lines) = lost {
                tracing::warn!(lines, "lines of this log were lost: the output was full, closed or not read");
            }
        }
    }
}

/// Writes a line. If the previous line was written only in part, it starts a new line first.
fn write_line(file: &mut impl Write, line: &[u8], is_torn: &mut bool) -> io::Result<()> {
    if *is_torn {
        write_bytes(file, b"\n").map_err(|(_, error)| error)?;
        *is_torn = false;
    }
    write_bytes(file, line).map_err(|(written, error)| {
        *is_torn = written > 0;
        error
    })
}

/// Writes all bytes. On an error it returns the number of written bytes too.
fn write_bytes(file: &mut impl Write, mut bytes: &[u8]) -> Result<(), (usize, io::Error)> {
    let all = bytes.len();
    while !bytes.is_empty() {
        match file.write(bytes) {
            Ok(0) => return Err((all - bytes.len(), io::ErrorKind::WriteZero.into())),
            Ok(written) => bytes = &bytes[written..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => thread::sleep(BUSY_PAUSE),
            Err(error) => return Err((all - bytes.len(), error)),
        }
    }
    Ok(())
}

/// Queues the text of one event.
#[derive(Debug)]
pub struct Line(pub Arc<Output>);

impl Write for Line {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.push(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_do_not_fit_are_dropped_and_reported_once_when_the_output_works_again() {
        let mut queue = Queue::default();
        let line = vec![b'x'; WAITING_BYTES_MAX / 4];
        for _ in 0..6 {
            queue.push(&line);
        }
        assert_eq!((queue.lines.len(), queue.dropped), (4, 2));
        let mut reports = Vec::new();
        while queue.pop().is_some() {
            reports.extend(queue.finish(true));
        }
        assert_eq!(reports, [2]);
        assert!(queue.is_done() && queue.bytes == 0);
    }

    #[test]
    fn a_line_that_cannot_be_written_is_lost_and_the_next_ones_are_tried() {
        let mut queue = Queue::default();
        for _ in 0..3 {
            queue.push(b"line\n");
        }
        let reports = [false, false, true].map(|was_written| {
            queue.pop();
            queue.finish(was_written)
        });
        assert_eq!(reports, [None, None, Some(2)]);
    }

    /// Accepts this number of bytes, fails once, and then accepts everything.
    struct Full(usize, Vec<u8>);

    impl Write for Full {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if self.0 == 0 {
                self.0 = usize::MAX;
                return Err(io::ErrorKind::StorageFull.into());
            }
            let taken = bytes.len().min(self.0);
            self.0 -= taken;
            self.1.extend(&bytes[..taken]);
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn the_line_after_a_partial_line_starts_on_a_new_line() {
        let mut file = Full(7, Vec::new());
        let mut is_torn = false;
        let written =
            ["first\n", "second\n", "third\n"].map(|line| write_line(&mut file, line.as_bytes(), &mut is_torn).is_ok());
        assert_eq!(written, [true, false, true]);
        assert_eq!(file.1, b"first\ns\nthird\n");
    }

    #[test]
    fn a_blocked_output_does_not_block_the_loggers() {
        let output = Output::default();
        for _ in 0..3 {
            output.push(&vec![b'x'; WAITING_BYTES_MAX / 2]);
        }
        output.flush(Duration::from_millis(1));
        assert_eq!(output.dropped(), 1);
    }
}

//! Progress of operations that take longer than a second: what they do, how many steps are done, and the elapsed time.
//!
//! The progress line is on standard error, and only if that is a terminal.
//! It is removed before anything else is written.

use std::future::Future;
use std::io::{self, Write};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use crate::terminal::output::{stderr, stdout};
use tokio::time::sleep;

const SHOWN_AFTER: Duration = Duration::from_secs(1);
const SHOWN_EVERY: Duration = Duration::from_millis(200);
/// The terminal wraps longer lines, and a wrapped line cannot be removed.
const WIDTH_MAX: usize = 79;

/// The width of the line that is currently shown.
static WIDTH: AtomicUsize = AtomicUsize::new(0);

/// Returns the progress line, or `None` during the first second. Pure.
fn line(operation: &str, count: Option<(u64, u64)>, since: Duration) -> Option<String> {
    if since < SHOWN_AFTER {
        return None;
    }
    let count = count.map_or_else(String::new, |(done, total)| format!(" {done} of {total},"));
    let line = format!("{operation}:{count} {} s", since.as_secs());
    Some(line.chars().take(WIDTH_MAX).collect())
}

/// Returns whether the progress line must be updated. Pure.
fn is_due(updated: Duration, now: Duration) -> bool {
    now >= updated + SHOWN_EVERY
}

/// An operation that can take long.
#[derive(Debug)]
pub struct Work {
    operation: String,
    /// The number of finished steps and of all steps.
    count: Option<(u64, u64)>,
    begin: Instant,
    /// When the progress line was last checked, as time since the start.
    updated: Duration,
    has_terminal: bool,
}

impl Work {
    /// Starts an operation of one step.
    pub fn new(operation: impl Into<String>) -> Work {
        let has_terminal = stderr().is_terminal();
        Work { operation: operation.into(), count: None, begin: Instant::now(), updated: Duration::ZERO, has_terminal }
    }

    /// Starts an operation with this number of steps.
    pub fn of(operation: impl Into<String>, steps: usize) -> Work {
        Work { count: Some((0, steps as u64)), ..Work::new(operation) }
    }

    /// Runs an asynchronous step and counts it.
    pub async fn step<T>(&mut self, work: impl Future<Output = T>) -> T {
        let result = self.wait(work).await;
        self.add(1);
        result
    }

    /// Runs an asynchronous step without counting it.
    pub async fn wait<T>(&mut self, work: impl Future<Output = T>) -> T {
        self.wait_with(work, Work::show).await
    }

    /// Like [`Work::wait`], for a step that reports how far it is.
    /// `describe` returns the current name of the operation.
    pub async fn follow<T>(&mut self, work: impl Future<Output = T>, describe: impl Fn() -> String) -> T {
        let show = |this: &mut Work| {
            this.operation = describe();
            this.show();
        };
        self.wait_with(work, show).await
    }

    async fn wait_with<T>(&mut self, work: impl Future<Output = T>, show: impl Fn(&mut Work)) -> T {
        let mut work = pin!(work);
        let result = loop {
            tokio::select! {
                biased;
                result = &mut work => break result,
                () = sleep(SHOWN_EVERY), if self.has_terminal => show(self),
            }
        };
        hide();
        result
    }

    /// Adds finished steps.
    pub fn add(&mut self, steps: u64) {
        if let Some((done, _)) = &mut self.count {
            *done += steps;
        }
    }

    /// Runs a step that blocks the thread.
    pub fn busy_step<T: Send>(&mut self, work: impl FnOnce() -> T + Send) -> T {
        let result = if self.has_terminal { self.watch(work) } else { work() };
        self.add(1);
        result
    }

    /// Runs the step in another thread and updates the progress line meanwhile.
    fn watch<T: Send>(&mut self, work: impl FnOnce() -> T + Send) -> T {
        let result = thread::scope(|scope| {
            // The worker drops the sender when it ends, also by a panic, and that ends the loop.
            let (alive, end) = mpsc::channel::<()>();
            let worker = scope.spawn(move || {
                let _alive = alive;
                work()
            });
            while end.recv_timeout(SHOWN_EVERY) == Err(mpsc::RecvTimeoutError::Timeout) {
                self.show();
            }
            worker.join()
        });
        hide();
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Updates the progress line, unless that was done just before. Callers call this often.
    pub(crate) fn update(&mut self) {
        let now = self.begin.elapsed();
        if self.has_terminal && is_due(self.updated, now) {
            self.updated = now;
            self.show();
        }
    }

    fn show(&mut self) {
        if let Some(line) = line(&self.operation, self.count, self.begin.elapsed()) {
            draw(&line);
        }
    }
}

/// Replaces the progress line.
fn draw(line: &str) {
    let width = line.chars().count();
    let gap = WIDTH.swap(width, Ordering::Relaxed).saturating_sub(width);
    // Ignore errors: the terminal may be closed.
    let _ = stderr().return_cursor();
    let _ = write!(stderr(), "{line}{:gap$}", "");
}

/// Removes the progress line, so that the next output starts at the beginning of the line.
pub fn hide() {
    if WIDTH.load(Ordering::Relaxed) > 0 {
        draw("");
        let _ = stderr().return_cursor();
    }
}

/// A writer to a file or pipe that updates the progress line while the operation writes.
#[derive(Debug)]
pub(crate) struct Watched<W> {
    writer: W,
    /// The operation.
    pub work: Work,
}

impl<W: Write> Watched<W> {
    /// Creates a writer for standard output. It shows no progress line if standard output is a terminal.
    pub fn output(writer: W, work: Work) -> Watched<W> {
        let has_terminal = work.has_terminal && !stdout().is_terminal();
        Watched { writer, work: Work { has_terminal, ..work } }
    }
}

impl<W: Write> Write for Watched<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.work.update();
        self.writer.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

impl<W> Drop for Watched<W> {
    fn drop(&mut self) {
        hide();
    }
}

/// Runs an asynchronous operation and shows its progress line if it takes long.
pub async fn waiting<T>(operation: impl Into<String>, work: impl Future<Output = T>) -> T {
    Work::new(operation).wait(work).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(seconds: f64) -> Duration {
        Duration::from_secs_f64(seconds)
    }

    #[test]
    fn the_first_second_shows_no_progress() {
        assert_eq!(line("connecting to h:1", None, seconds(0.999)), None);
        assert_eq!(line("connecting to h:1", None, seconds(1.0)).unwrap(), "connecting to h:1: 1 s");
        let counted = line("describing groups", Some((7, 40)), seconds(12.9)).unwrap();
        assert_eq!(counted, "describing groups: 7 of 40, 12 s");
    }

    #[test]
    fn the_progress_line_is_not_wider_than_a_terminal() {
        assert_eq!(line(&"여".repeat(200), None, seconds(2.0)).unwrap().chars().count(), WIDTH_MAX);
    }

    #[test]
    fn steps_return_their_result_and_are_counted() {
        let mut counted = Work { has_terminal: true, ..Work::of("counting", 3) };
        assert_eq!(counted.busy_step(|| 7), 7);
        counted.has_terminal = false;
        assert_eq!(counted.busy_step(|| "x"), "x");
        assert_eq!(counted.count, Some((2, 3)));
    }

    #[test]
    fn the_progress_line_is_updated_at_most_every_200_ms() {
        assert!(!is_due(seconds(1.0), seconds(1.1)));
        assert!(is_due(seconds(1.0), seconds(1.2)));
    }

    #[test]
    fn a_watched_writer_writes_all_bytes() {
        let mut bytes = Vec::new();
        let work = Work { has_terminal: true, ..Work::new("dumping") };
        Watched { writer: &mut bytes, work }.write_all(b"all").unwrap();
        assert_eq!(bytes, b"all");
    }
}

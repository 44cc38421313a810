//! The log levels of this process, which clients can read and change (KIP-412).

use std::fmt;
use std::sync::Arc;

use config::{LogLevel, LogLevels};
use host::threads::Mutex;

/// The log levels, and a function that applies them. Clones share the same levels.
#[derive(Clone)]
pub struct Loggers {
    inner: Arc<Inner>,
    lost_lines: fn() -> u64,
}

struct Inner {
    levels: Mutex<LogLevels>,
    apply: Box<dyn Fn(&LogLevels) + Send + Sync>,
}

impl Loggers {
    /// Creates loggers with these levels. `apply` is called after each change.
    pub fn new(levels: LogLevels, apply: impl Fn(&LogLevels) + Send + Sync + 'static) -> Loggers {
        let inner = Arc::new(Inner { levels: Mutex::new(levels), apply: Box::new(apply) });
        Loggers { inner, lost_lines: || 0 }
    }

    /// Adds a function that returns the number of log lines that could not be written.
    pub fn counting_lost_lines(self, lost_lines: fn() -> u64) -> Loggers {
        Loggers { lost_lines, ..self }
    }

    /// Returns the number of log lines that could not be written.
    pub(crate) fn lost_lines(&self) -> u64 {
        (self.lost_lines)()
    }

    /// Returns the current levels.
    pub(crate) fn levels(&self) -> LogLevels {
        self.inner.levels.lock().clone()
    }

    /// Sets or removes the levels of loggers.
    pub(crate) fn set<'a>(&self, changes: impl Iterator<Item = (&'a str, Option<LogLevel>)>) {
        let mut levels = self.inner.levels.lock();
        for (logger, level) in changes {
            levels.set(logger, level);
        }
        (self.inner.apply)(&levels);
    }
}

impl fmt::Debug for Loggers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Loggers({:?})", self.inner.levels.lock())
    }
}

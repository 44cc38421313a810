//! Loggers and their levels, which can change at runtime (KIP-412).

use std::collections::BTreeMap;
use std::fmt;

/// The logger from which the others inherit their level.
pub const ROOT_LOGGER: &str = "root";
/// The other loggers: the crates that log.
pub const LOGGERS: [&str; 4] = ["quorum", "server", "storage", "yeoul"];

/// Whether there is a logger of this name.
pub fn is_logger(name: &str) -> bool {
    name == ROOT_LOGGER || LOGGERS.contains(&name)
}

/// The lowest severity that a logger writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// Nothing: no message has this severity.
    Fatal,
    /// Failed operations.
    Error,
    /// Problems that do not stop an operation.
    Warn,
    /// Normal events that operators need.
    Info,
    /// Details for finding a fault.
    Debug,
    /// Every step.
    Trace,
}

impl LogLevel {
    /// Sorted by name, as Kafka lists them.
    pub const ALL: [LogLevel; 6] =
        [LogLevel::Debug, LogLevel::Error, LogLevel::Fatal, LogLevel::Info, LogLevel::Trace, LogLevel::Warn];

    /// Parses Kafka's name, which is in upper case.
    pub fn from_name(name: &str) -> Option<LogLevel> {
        LogLevel::ALL.into_iter().find(|level| level.name() == name)
    }

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            LogLevel::Fatal => "FATAL",
            LogLevel::Error => "ERROR",
            LogLevel::Warn => "WARN",
            LogLevel::Info => "INFO",
            LogLevel::Debug => "DEBUG",
            LogLevel::Trace => "TRACE",
        }
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The levels of all loggers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLevels {
    root: LogLevel,
    own: BTreeMap<&'static str, LogLevel>,
}

impl LogLevels {
    /// All loggers with the same level.
    pub fn new(root: LogLevel) -> LogLevels {
        LogLevels { root, own: BTreeMap::new() }
    }

    /// Sets the level of a logger, or removes it with `None`.
    /// Unknown loggers and a root logger without a level are ignored.
    pub fn set(&mut self, logger: &str, level: Option<LogLevel>) {
        if logger == ROOT_LOGGER {
            self.root = level.unwrap_or(self.root);
        }

        let Some(known) = LOGGERS.into_iter().find(|known| *known == logger) else { return };
        match level {
            Some(level) => {
                self.own.insert(known, level);
            }
            None => {
                self.own.remove(known);
            }
        }
    }

    /// The level of loggers without their own level.
    pub fn root(&self) -> LogLevel {
        self.root
    }

    /// The loggers with their own level.
    pub fn own(&self) -> impl Iterator<Item = (&'static str, LogLevel)> {
        self.own.iter().map(|(logger, level)| (*logger, *level))
    }

    /// Every logger with its effective level, sorted by name.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static str, LogLevel)> {
        let mut names = [&LOGGERS[..], &[ROOT_LOGGER]].concat();
        names.sort_unstable();
        names.into_iter().map(|name| (name, self.own.get(name).copied().unwrap_or(self.root)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logger_without_its_own_level_inherits_that_of_the_root() {
        let mut levels = LogLevels::new(LogLevel::Info);
        levels.set("quorum", Some(LogLevel::Warn));
        levels.set("storage", Some(LogLevel::Trace));
        levels.set("unknown", Some(LogLevel::Trace));
        levels.set(ROOT_LOGGER, Some(LogLevel::Error));
        levels.set(ROOT_LOGGER, None);
        levels.set("storage", None);
        let shown: Vec<String> = levels.all().map(|(logger, level)| format!("{logger}={level}")).collect();
        let expected = ["quorum=WARN", "root=ERROR", "server=ERROR", "storage=ERROR", "yeoul=ERROR"];
        assert_eq!(shown, expected);
    }

    #[test]
    fn level_names_are_upper_case() {
        for level in LogLevel::ALL {
            assert_eq!(LogLevel::from_name(level.name()), Some(level));
        }
        assert_eq!(LogLevel::from_name("info"), None);
    }
}

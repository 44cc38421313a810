//! The log of the program: text for people or JSON for programs.

mod output;

use std::fmt;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::Duration;

use clap::{Args, ValueEnum};
use config::{LogLevel, LogLevels, is_logger};
use server::Loggers;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::fmt::{MakeWriter, format};
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, reload};
use yeoul_tools::terminal::failure::say_error;
use yeoul_tools::terminal::json_log::is_json;
use yeoul_tools::terminal::output::stderr;
use yeoul_tools::terminal::progress;

use output::{Line, Output};

/// The time limit for writing the last lines of a server's log.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a server waits until its last message is written to standard error.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The output of the server's log. `None` in tools.
static OUTPUT: OnceLock<Arc<Output>> = OnceLock::new();

/// The environment variable with the log level, used if `--log-level` is not given.
const LEVEL_VARIABLE: &str = "YEOUL_LOG";

/// The log level and the log format.
#[derive(Args, Debug)]
pub struct LogArgs {
    /// Log level: error, warn, info, debug, trace, or a list such as `info,client=debug`
    #[arg(long, global = true, env = LEVEL_VARIABLE, hide_env_values = true, value_name = "LEVEL", help_heading = "Logging")]
    pub log_level: Option<String>,
    /// Log format: text or json
    #[arg(
        long,
        global = true,
        value_name = "FORMAT",
        default_value = "text",
        hide_possible_values = true,
        help_heading = "Logging"
    )]
    pub log_format: LogFormat,
}

/// The format of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Text for people.
    Text,
    /// One JSON object for each line.
    Json,
}

/// Starts the log. The server logs to `server_log` from INFO on, a tool to standard error from WARN on.
///
/// # Errors
/// A message that says why the level is invalid.
pub fn start(args: &LogArgs, server_log: Option<Box<dyn AsFd>>) -> Result<Loggers, String> {
    let default = if server_log.is_some() { LevelFilter::INFO } else { LevelFilter::WARN };
    let directives = directives(args.log_level.as_deref(), default);
    let filter = filter(&directives, default)?;
    let colour = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());

    let change = if let Some(stream) = server_log {
        let output = Output::to(stream.as_fd()).map_err(|error| format!("the log cannot be written: {error}"))?;
        let lines = Arc::clone(OUTPUT.get_or_init(|| output));
        std::panic::set_hook(Box::new(log_panic));
        let line = move || Line(Arc::clone(&lines));
        let style = Style { has_colour: colour && stream.as_fd().is_terminal(), has_time: true };
        install(args.log_format, filter, line, style)
    } else {
        if is_json() {
            std::panic::set_hook(Box::new(|panic| say_error(format_args!("{panic}"))));
        }
        let style = Style { has_colour: colour && stderr().is_terminal(), has_time: false };
        install(args.log_format, filter, stderr_without_progress, style)
    };

    let at_start = levels(&directives, default);
    let apply = move |levels: &LogLevels| {
        if let Ok(filter) = self::filter(&all(&directives, levels), default) {
            change(filter);
        }
    };
    Ok(Loggers::new(at_start, apply).counting_lost_lines(|| OUTPUT.get().map_or(0, |output| output.dropped())))
}

/// Prints text between the lines of a server's log. Never blocks the server.
pub fn print(text: &str) {
    if let Some(output) = OUTPUT.get() {
        output.push(format!("{text}\n").as_bytes());
    }
}

/// Waits until the last lines of a server's log are written, up to a time limit.
pub fn finish() {
    if let Some(output) = OUTPUT.get() {
        output.flush(FLUSH_TIMEOUT);
    }
}

/// Prints a line for a server that is about to exit.
/// It does not wait longer than some seconds for the reader of standard error.
pub fn say_within_timeout(line: String) {
    let (done, written) = mpsc::channel();
    let write = move || {
        say_error(format_args!("{line}"));
        let _ = done.send(());
    };
    if thread::Builder::new().spawn(write).is_ok() {
        let _ = written.recv_timeout(WRITE_TIMEOUT);
    }
}

/// Logs a panic. The default hook writes to standard error, which blocks if the reader has stopped reading.
fn log_panic(panic: &std::panic::PanicHookInfo<'_>) {
    let backtrace = std::backtrace::Backtrace::capture();
    tracing::error!("{panic}\nbacktrace: {backtrace}");
    finish();
}

/// Removes the progress line before a log line is written.
#[expect(clippy::disallowed_methods, reason = "a log line has colours, and `escaped_field` escapes its text")]
fn stderr_without_progress() -> io::Stderr {
    progress::hide();
    io::stderr()
}

/// Writes a field of a command's log line. It can have a name that another client has chosen.
fn escaped_field(line: &mut format::Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    let value = text::escaped(&format!("{value:?}"));
    if field.name() == "message" { write!(line, "{value}") } else { write!(line, "{field}={value}") }
}

/// Returns the filter directives. A default directive does not apply if there is any other, so the default level is
/// added explicitly.
fn directives(levels: Option<&str>, default: LevelFilter) -> String {
    levels.map_or_else(|| default.to_string(), str::to_owned)
}

fn filter(directives: &str, default: LevelFilter) -> Result<EnvFilter, String> {
    let builder = EnvFilter::builder().with_default_directive(default.into());
    match builder.parse(directives) {
        Ok(filter) if directives.split(',').all(has_level) => Ok(filter),
        _ => Err(format!(
            "invalid log level `{directives}`: use error, warn, info, debug, trace or off, or a list such as `info,client=debug`"
        )),
    }
}

/// Returns whether a directive contains a level. `EnvFilter` would read another single word as a module, and turn off
/// all other lines.
fn has_level(directive: &str) -> bool {
    directive.contains(['=', '[']) || directive.trim().parse::<LevelFilter>().is_ok()
}

/// Returns the level of each logger. The directives can also apply to modules and spans.
fn levels(directives: &str, default: LevelFilter) -> LogLevels {
    let targets: Targets = directives.parse().unwrap_or_default();
    let mut levels = LogLevels::new(level_of(targets.default_level().unwrap_or(default)));
    for (target, level) in targets.iter() {
        levels.set(target, Some(level_of(level)));
    }
    levels
}

/// Replaces the loggers' levels in the directives and leaves the directives for modules and spans unchanged.
fn all(directives: &str, levels: &LogLevels) -> String {
    let is_finer = |directive: &&str| {
        let target = directive.split_once('=').map_or("", |(target, _)| target);
        !target.is_empty() && !is_logger(target)
    };
    let finer = directives.split(',').filter(is_finer).map(str::to_owned);
    let own = levels.own().map(|(logger, level)| format!("{logger}={}", filter_of(level)));
    let root = filter_of(levels.root()).to_string();
    [root].into_iter().chain(own).chain(finer).collect::<Vec<_>>().join(",")
}

fn level_of(filter: LevelFilter) -> LogLevel {
    match filter {
        LevelFilter::OFF => LogLevel::Fatal,
        LevelFilter::ERROR => LogLevel::Error,
        LevelFilter::WARN => LogLevel::Warn,
        LevelFilter::INFO => LogLevel::Info,
        LevelFilter::DEBUG => LogLevel::Debug,
        _ => LogLevel::Trace,
    }
}

fn filter_of(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Fatal => LevelFilter::OFF,
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    }
}

/// Changes the log filter.
type Change = Box<dyn Fn(EnvFilter) + Send + Sync>;

/// The look of the lines of text.
struct Style {
    has_colour: bool,
    has_time: bool,
}

/// Installs the log subscriber. The returned function changes its filter.
fn install<W>(format: LogFormat, filter: EnvFilter, writer: W, style: Style) -> Change
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let (filter, handle) = reload::Layer::new(filter);
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(BoxMakeWriter::new(writer))
        .with_ansi(style.has_colour)
        .with_target(false)
        .log_internal_errors(false);
    let lines = match format {
        LogFormat::Json => lines.json().with_target(true).flatten_event(true).boxed(),
        LogFormat::Text if style.has_time => lines.boxed(),
        LogFormat::Text => lines.without_time().fmt_fields(format::debug_fn(escaped_field).delimited(" ")).boxed(),
    };

    // `object_store` logs each retry, and its lines can contain credentials. The tier reports the failures itself.
    let own = Targets::new().with_default(LevelFilter::TRACE).with_target("object_store", LevelFilter::OFF);
    tracing_subscriber::registry().with(filter).with(own).with(lines).init();
    // The reload only fails if the subscriber no longer exists.
    Box::new(move |filter| drop(handle.reload(filter)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(levels: Option<&str>, default: LevelFilter) -> Result<EnvFilter, String> {
        filter(&directives(levels, default), default)
    }

    #[test]
    fn a_level_applies_to_all_loggers_or_to_one() {
        for default in [LevelFilter::WARN, LevelFilter::INFO] {
            assert_eq!(parsed(None, default).unwrap().max_level_hint(), Some(default));
        }
        assert_eq!(parsed(Some("debug"), LevelFilter::WARN).unwrap().max_level_hint(), Some(LevelFilter::DEBUG));
        let one = parsed(Some("client=trace"), LevelFilter::WARN).unwrap();
        assert_eq!(one.max_level_hint(), Some(LevelFilter::TRACE));
        for invalid in ["loud=very", "verbose", "info,verbose"] {
            let error = parsed(Some(invalid), LevelFilter::WARN).unwrap_err();
            assert!(error.contains(invalid) && error.contains("error, warn, info"), "{error}");
        }
    }

    #[test]
    fn levels_keep_their_initial_value_until_they_are_changed() {
        let given = "warn,server=debug,server::network=trace,storage=off";
        let mut levels = levels(given, LevelFilter::INFO);
        let own: Vec<(&str, LogLevel)> = levels.own().collect();
        assert_eq!(levels.root(), LogLevel::Warn);
        assert_eq!(own, [("server", LogLevel::Debug), ("storage", LogLevel::Fatal)]);
        levels.set("root", Some(LogLevel::Error));
        levels.set("server", None);
        levels.set("quorum", Some(LogLevel::Info));
        let changed = all(given, &levels);
        assert_eq!(changed, "error,quorum=info,storage=off,server::network=trace");
        assert!(filter(&changed, LevelFilter::INFO).is_ok());
    }
}

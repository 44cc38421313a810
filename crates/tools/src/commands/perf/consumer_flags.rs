//! The flags that `consumer-perf-test` and `share-consumer-perf-test` have in common, and the output that depends only
//! on them.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use chrono::{DateTime, FixedOffset, Local};
use clap::Args;

use super::date_format::formatted;
use crate::connection::Settings;
use crate::terminal::failure::Failure;
use crate::terminal::output::stdout;
use crate::terminal::table::{Form, Output};

/// The time limit for leaving the group.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The common flags.
#[derive(Args, Clone, Debug)]
pub struct ConsumerFlags {
    /// Exit after this number of records; the last batch can exceed it
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    num_records: Option<i64>,
    /// Deprecated name of --num-records
    #[arg(long, value_name = "N", allow_negative_numbers = true, hide = true)]
    messages: Option<i64>,
    /// Exit if no record arrives for this time
    #[arg(long, value_name = "MS", default_value = "10000", num_args = 0..=1, default_missing_value = "10000")]
    timeout: u64,
    /// No effect: the operating system sets the size of socket buffers
    #[arg(long, value_name = "BYTES", hide = true)]
    socket_buffer_size: Option<i32>,
    /// Print statistics periodically
    #[arg(long)]
    show_detailed_stats: bool,
    /// Interval of --show-detailed-stats
    #[arg(long, value_name = "MS", default_value = "5000", allow_negative_numbers = true)]
    reporting_interval: i64,
    /// Do not print the column titles
    #[arg(long)]
    hide_header: bool,
    /// Time format in the syntax of Java's SimpleDateFormat; without weeks of the year
    #[arg(long, value_name = "PATTERN", default_value = "yyyy-MM-dd HH:mm:ss:SSS")]
    date_format: String,
    /// Print the client's metrics at the end
    #[arg(long)]
    pub print_metrics: bool,
    /// Client setting
    #[arg(long, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    command_property: Vec<String>,
    /// Properties file with client settings
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    #[command(flatten)]
    pub form: Form,
    /// Deprecated name of --command-config
    #[arg(long = "consumer.config", value_name = "FILE", hide = true, conflicts_with = "command_config")]
    consumer_config: Option<PathBuf>,
}

/// Returns Kafka's error for two flags of which the command needs exactly one.
pub fn exactly_one_of(names: &str) -> Failure {
    Failure::Usage(format!("Exactly one of the following arguments is required: {names}"))
}

impl ConsumerFlags {
    /// Checks that exactly one flag has the number of records.
    pub fn check_count(&self) -> Result<(), Failure> {
        if self.messages.is_some() == self.num_records.is_some() {
            return Err(exactly_one_of("[messages], [num-records]"));
        }
        Ok(())
    }

    /// Checks the value of `--reporting-interval`.
    pub fn check_interval(&self) -> Result<(), Failure> {
        if self.reporting_interval < 1 {
            return Err(Failure::failed("Reporting interval must be greater than 0."));
        }
        Ok(())
    }

    /// Returns the number of records to read.
    pub fn records(&self) -> u64 {
        self.num_records.or(self.messages).and_then(|count| u64::try_from(count).ok()).unwrap_or(0)
    }

    /// Returns the longest wait for a record.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout)
    }

    /// Returns the interval of periodic statistics, if they are enabled.
    pub fn interval(&self) -> Option<Duration> {
        self.show_detailed_stats.then(|| Duration::from_millis(self.reporting_interval.unsigned_abs()))
    }

    /// Reads the client settings.
    pub fn settings(&self) -> Result<Settings, Failure> {
        Settings::read(self.command_config.as_deref().or(self.consumer_config.as_deref()), &self.command_property)
    }

    /// Formats a time.
    pub fn date(&self, time: DateTime<FixedOffset>) -> Result<String, Failure> {
        formatted(&self.date_format, &time).map_err(Failure::Failed)
    }

    /// Prints the warnings about deprecated flags and the column titles.
    /// Like Kafka's tools, it checks the time format only afterwards.
    pub fn begin_output(&self, header: &str) -> Result<(), Failure> {
        self.warn_of_deprecated_flags()?;
        if !self.hide_header && self.form.output == Output::Text {
            writeln!(stdout(), "{header}")?;
        }
        self.date(Local::now().fixed_offset()).map(drop)
    }

    fn warn_of_deprecated_flags(&self) -> Result<(), Failure> {
        let names = [
            (self.messages.is_some(), "--messages", "--num-records"),
            (self.consumer_config.is_some(), "--consumer.config", "--command-config"),
        ];
        for (_, old, new) in names.into_iter().filter(|(is_given, ..)| *is_given) {
            self.form.remark(format_args!("Warning: {old} is deprecated. Use {new} instead."))?;
        }
        Ok(())
    }

    /// Prints Kafka's warning about too few records.
    pub fn warn_of_timeout(&self) -> Result<(), Failure> {
        Ok(self.form.remark(format_args!(
            "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) exceeded. \
             You can use the --timeout option to increase the timeout.",
            self.timeout
        ))?)
    }
}

//! The flags of `yeoul console-consumer` and the options that follow from them.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use client::{AcknowledgeType, ClientOptions, ConsumerOptions, GroupOptions, ShareOptions, Start, Topics};
use config::keys::client::*;

use super::decoding::{DecodingPlan, Mode};
use super::format::LineWriter;
use super::internal::Internal;
use super::json::JsonWriter;
use super::window::{First, Window};
use crate::commands::HELP;
use crate::connection::{Settings, parse_pairs, read_properties};
use crate::consumer_settings::{consumer_options, group_options, is_classic, reset_policy};
use crate::field_type::FieldType;
use crate::schema_registry::RegistryFlag;
use crate::scripts::{is_called_as_script, is_called_by_short_name};
use crate::terminal::failure::Failure;
use crate::terminal::suggested_values::SuggestedValues;
use crate::terminal::table::Output;
use crate::terminal::units::parse_hours;
use crate::topic_filter;

const EXAMPLES: &str = "\
  yeoul consume flights --last 10 --exit-at-end
  yeoul consume flights --since 1h --exit-at-end
  yeoul consume flights --from-beginning --key UA --exit-at-end
  yeoul console-consumer --bootstrap-server 127.0.0.1:9092 --topic flights --from-beginning
  yeoul console-consumer --bootstrap-server 127.0.0.1:9092 --topic flights --group airports \\
      --formatter-property print.key=true --formatter-property print.timestamp=true
  yeoul console-consumer --bootstrap-server 127.0.0.1:9092 --topic flights --partition 0 --offset 1000 --max-messages 10
  yeoul console-consumer --bootstrap-server 127.0.0.1:9092 --topic flights --from-beginning --output json --key-format long
  yeoul console-consumer --bootstrap-server 127.0.0.1:9092 --topic __consumer_offsets --from-beginning \\
      --formatter org.apache.kafka.tools.consumer.OffsetsMessageFormatter";

/// The supported formatters, by the class names of Kafka's tools.
const DEFAULT_FORMATTER: &str = "org.apache.kafka.tools.consumer.DefaultMessageFormatter";
const NO_OP_FORMATTER: &str = "org.apache.kafka.tools.consumer.NoOpMessageFormatter";
const LOGGING_FORMATTER: &str = "org.apache.kafka.tools.consumer.LoggingMessageFormatter";

/// The arguments of `console-consumer`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct ConsoleConsumerArgs {
    /// Brokers to connect to first
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub bootstrap_server: Vec<String>,
    /// Topic to consume
    #[arg(long)]
    pub topic: Option<String>,
    /// Regular expression for the topics to consume
    #[arg(long, value_name = "REGEX")]
    pub include: Option<String>,
    /// Partition to consume
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub partition: Option<i32>,
    /// Start offset in the partition: earliest, latest, a number, or -N for the last N records [default: latest]
    #[arg(long, allow_hyphen_values = true, hide_possible_values = true, value_parser = SuggestedValues(&["earliest", "latest"]))]
    pub offset: Option<String>,
    /// Start at the earliest record if the group has no committed offset
    #[arg(long)]
    pub from_beginning: bool,
    /// Start with the last N records of the topic, or of --partition
    #[arg(long, value_name = "N", conflicts_with_all = ["offset", "from_beginning", "include"])]
    pub last: Option<usize>,
    /// Start at the first record that is not older than this time, such as 30s, 1m, 2h or 7d
    #[arg(long, value_name = "TIME", value_parser = parse_age)]
    #[arg(conflicts_with_all = ["offset", "from_beginning", "include", "last"])]
    pub since: Option<Duration>,
    /// Print only the records with this key. With --exit-at-end, exit with 3 if there is none
    #[arg(long, allow_hyphen_values = true, conflicts_with = "last")]
    pub key: Option<String>,
    /// Exit at the current end of one topic. Starts at the earliest record, unless you set --last, --since or --offset
    // Kafka's syntax reads `-e` as a long flag.
    #[arg(long, short, alias = "e", conflicts_with = "include")]
    pub exit_at_end: bool,
    /// Consumer group; without a group, the command reads all partitions and commits no offsets
    #[arg(long)]
    pub group: Option<String>,

    #[command(flatten)]
    pub limits: LimitFlags,
    /// read_committed or read_uncommitted [default: read_committed, but read_uncommitted as Kafka's script]
    #[arg(long, value_name = "LEVEL", hide_possible_values = true, value_parser = SuggestedValues(&["read_committed", "read_uncommitted"]))]
    pub isolation_level: Option<String>,
    /// Skip records that cannot be formatted
    #[arg(long)]
    pub skip_message_on_error: bool,

    #[command(flatten)]
    pub format: FormatFlags,
    /// Client setting
    #[arg(long, alias = "consumer-property", value_name = "KEY=VALUE", allow_hyphen_values = true)]
    pub command_property: Vec<String>,
    /// Properties file with client settings
    #[arg(long, alias = "consumer.config", value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// Print an event for Kafka's system tests at shutdown
    #[arg(long, hide = true)]
    pub enable_systest_events: bool,
}

/// The flags that end a console consumer.
#[derive(Args, Debug, Default)]
pub struct LimitFlags {
    /// Exit after this number of records
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub max_messages: Option<i64>,
    /// Exit if no record arrives for this time
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    pub timeout_ms: Option<i64>,
}

/// The flags for the output of a console consumer.
#[derive(Args, Debug, Default)]
pub struct FormatFlags {
    /// Output of a record: print.timestamp, print.partition, print.offset, print.delivery, print.headers, print.key,
    /// print.value, key.separator, line.separator, headers.separator, null.literal, key.deserializer,
    /// value.deserializer, headers.deserializer
    #[arg(long, alias = "property", value_name = "KEY=VALUE", allow_hyphen_values = true)]
    pub formatter_property: Vec<String>,
    /// Properties file with formatter properties
    #[arg(long, value_name = "FILE")]
    pub formatter_config: Option<PathBuf>,
    /// Output format: text, or one JSON object for each record
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    pub output: Output,
    /// Data type of the keys [default: bytes; `yeoul consume` and --schema-registry decode those with a schema id]
    #[arg(long, value_name = "TYPE")]
    pub key_format: Option<FieldType>,
    /// Data type of the values [default: bytes; `yeoul consume` and --schema-registry decode those with a schema id]
    #[arg(long, value_name = "TYPE")]
    pub value_format: Option<FieldType>,
    #[command(flatten)]
    pub registry: RegistryFlag,
    /// Data type of the keys, as the class name of a Kafka deserializer
    #[arg(long, value_name = "CLASS")]
    pub key_deserializer: Option<String>,
    /// Data type of the values, as the class name of a Kafka deserializer
    #[arg(long, value_name = "CLASS")]
    pub value_deserializer: Option<String>,
    /// Class name of a Kafka formatter: for an internal topic, the log, or no output
    #[arg(long, value_name = "CLASS")]
    pub formatter: Option<String>,
}

/// The options that follow from the arguments.
#[derive(Debug)]
pub struct Plan {
    pub servers: Vec<String>,
    pub source: Source,
    /// Only the records with this key are printed.
    pub key: Option<String>,
    pub writer: Writer,
    pub decoding: DecodingPlan,
    pub max_messages: Option<u64>,
    pub timeout: Option<Duration>,
    pub skip_errors: bool,
    pub print_shutdown_event: bool,
    /// Whether Kafka's tool would suggest the consumer group protocol of KIP-848.
    pub suggests_new_protocol: bool,
    pub client: ClientOptions,
    pub consumer: ConsumerOptions,
}

/// The output format of the records.
#[derive(Debug)]
pub enum Writer {
    /// Text lines.
    Lines(LineWriter),
    /// Text lines, also written to the log.
    LinesAndLog(LineWriter),
    /// JSON lines.
    Json(JsonWriter),
    /// The decoded records of an internal topic.
    Internal(Internal),
    /// No output.
    Nothing,
}

/// The source of the records.
#[derive(Debug)]
pub enum Source {
    Partition(String, i32, Start),
    Window(Window),
    All(Topics),
    Group(GroupOptions, Topics),
    /// A share group, its topic, and the acknowledgement of printed records.
    Share(ShareOptions, String, AcknowledgeType),
}

impl Source {
    /// Returns the topic, if it is selected by name.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Source::Partition(topic, ..) | Source::Share(_, topic, _) => Some(topic),
            Source::Window(window) => Some(&window.topic),
            Source::All(Topics::Named(names)) | Source::Group(_, Topics::Named(names)) => {
                names.first().map(String::as_str)
            }
            Source::All(_) | Source::Group(..) => None,
        }
    }
}

/// Whether the user has typed `yeoul consume`, which departs further from Kafka's tool than the long name does.
fn has_short_name() -> bool {
    is_called_by_short_name("consume")
}

fn parse_age(text: &str) -> Result<Duration, String> {
    Duration::try_from_secs_f64(parse_hours(text)? * 3600.0).map_err(|error| error.to_string())
}

fn usage(text: impl Into<String>) -> Failure {
    Failure::Usage(text.into())
}

fn conflict<T>(one: &str, other: &str) -> Result<T, Failure> {
    Err(usage(format!("Options {one} and {other} cannot be specified together.")))
}

impl ConsoleConsumerArgs {
    /// Combines the arguments, the files and the defaults of Kafka's tool.
    pub fn plan(self) -> Result<Plan, Failure> {
        self.check()?;

        let mut settings = Settings::read(self.command_config.as_deref(), &self.command_property)?;
        settings.check_spelling(ISOLATION_LEVEL.name)?;
        let default_level = if is_called_as_script() { "read_uncommitted" } else { "read_committed" };
        settings.flag(ISOLATION_LEVEL, self.isolation_level.as_ref(), Some(default_level));
        let reset = self.reset(&settings)?;
        let source = self.source(&settings, reset)?;
        let writer = self.format.writer()?;

        let creates_topics = !has_short_name() && !matches!(source, Source::Window(_));
        Ok(Plan {
            source,
            decoding: self.format.decoding(&writer, &settings),
            writer,
            max_messages: self.limits.max_messages(),
            timeout: self.limits.timeout(),
            skip_errors: self.skip_message_on_error,
            print_shutdown_event: self.enable_systest_events,
            client: settings.client("console-consumer", DEFAULT_API_TIMEOUT_MS)?,
            consumer: ConsumerOptions { creates_topics, ..consumer_options(&settings, reset)? },
            suggests_new_protocol: self.partition.is_none() && is_classic(&settings),
            servers: self.bootstrap_server,
            key: self.key,
        })
    }

    /// Rejects invalid combinations of flags with Kafka's messages.
    fn check(&self) -> Result<(), Failure> {
        if self.topic.is_some() == self.include.is_some() {
            return Err(usage("Exactly one of the following arguments is required: [topic], [include]"));
        }
        if self.bootstrap_server.is_empty() {
            return Err(usage("Missing required argument \"[bootstrap-server]\""));
        }
        if self.partition.is_some() && self.topic.is_none() {
            return Err(usage("The topic is required when partition is specified."));
        }
        if self.offset.is_some() && self.partition.is_none() {
            return Err(usage("The partition is required when offset is specified."));
        }
        if self.offset.is_some() && self.from_beginning {
            return conflict("from-beginning", "offset");
        }
        Ok(())
    }

    /// Returns the start position for partitions without a committed offset.
    fn reset(&self, settings: &Settings) -> Result<Start, Failure> {
        let policy = reset_policy(settings)?;
        if !self.from_beginning {
            return Ok(policy.unwrap_or(Start::Latest));
        }

        if policy.is_some_and(|policy| policy != Start::Earliest) {
            let text = settings.text(AUTO_OFFSET_RESET).unwrap_or_default();
            return Err(Failure::failed(format!(
                "Can't simultaneously specify --from-beginning and 'auto.offset.reset={text}', \
                 please remove one option"
            )));
        }
        Ok(Start::Earliest)
    }

    fn source(&self, settings: &Settings, reset: Start) -> Result<Source, Failure> {
        let group = group_id(self.group.as_deref(), settings, ["--command-property", "--command-config"])?;
        if self.partition.is_some() && group.is_some() {
            return conflict("group", "partition");
        }
        // The group would commit the offsets of records that nobody has seen.
        if self.key.is_some() && group.is_some() {
            return conflict("group", "key");
        }
        if let Some(topic) = &self.topic {
            check_topic(topic)?;
        }

        if let (Some(topic), Some(first)) = (self.topic.clone(), self.first_of_window()?) {
            if group.is_some() {
                return Err(usage(
                    "--last, --since and --exit-at-end read without a group. Remove --group or group.id.",
                ));
            }
            return Ok(Source::Window(Window {
                topic,
                partition: self.partition,
                first,
                exits_at_end: self.exit_at_end,
            }));
        }

        if let (Some(topic), Some(partition)) = (&self.topic, self.partition) {
            let default = if self.from_beginning { reset } else { Start::Latest };
            return Ok(Source::Partition(topic.clone(), partition, self.start(default)?));
        }
        let topics = topic_filter::topics(self.topic.as_deref(), self.include.as_deref()).map_err(Failure::Failed)?;
        Ok(match group {
            Some(id) => Source::Group(group_options(settings, id)?, topics),
            None => Source::All(topics),
        })
    }

    /// Returns `None` unless a flag refers to a time, or to the end of the log.
    fn first_of_window(&self) -> Result<Option<First>, Failure> {
        if let Some(age) = self.since {
            return Ok(Some(First::Since(age)));
        }

        let from_end = match self.offset.as_deref().and_then(|text| text.strip_prefix('-')) {
            Some(digits) if !is_called_as_script() => digits.parse().ok(),
            _ => self.last,
        };
        if from_end.is_some() || !self.exit_at_end {
            return Ok(from_end.map(First::Last));
        }

        Ok(Some(match self.start(Start::Earliest)? {
            Start::At(offset) => First::At(offset),
            Start::Latest => First::Last(0),
            _ => First::Earliest,
        }))
    }

    fn start(&self, default: Start) -> Result<Start, Failure> {
        let Some(text) = self.offset.as_deref() else { return Ok(default) };
        match text.to_lowercase().as_str() {
            "earliest" => Ok(Start::Earliest),
            "latest" => Ok(Start::Latest),
            number => match number.parse() {
                Ok(offset) if offset >= 0 => Ok(Start::At(offset)),
                _ => Err(usage(format!(
                    "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', \
                     or a non-negative long."
                ))),
            },
        }
    }
}

/// Rejects an empty name with Kafka's message.
pub fn check_topic(topic: &str) -> Result<(), Failure> {
    if topic.trim().is_empty() {
        return Err(Failure::failed("Topic collection to subscribe to cannot contain null or empty topic"));
    }
    Ok(())
}

/// Returns the group ID from the flag or the setting. They must not differ. The error names the two flags for settings.
pub fn group_id(
    flag: Option<&str>,
    settings: &Settings,
    [property, config]: [&str; 2],
) -> Result<Option<String>, Failure> {
    match (flag, settings.text(GROUP_ID)) {
        (Some(flag), Some(setting)) if flag != setting => Err(usage(format!(
            "The group ids provided in different places (directly using '--group', via '{property}', \
             or via '{config}') do not match. Detected group ids: '{flag}', '{setting}'"
        ))),
        (flag, setting) => Ok(flag.or(setting).map(str::to_owned)),
    }
}

impl LimitFlags {
    /// Returns the limit on printed records. Like in Kafka's tool, -1 means no limit, and other negative numbers allow
    /// no records.
    pub fn max_messages(&self) -> Option<u64> {
        let count = self.max_messages.filter(|count| *count != -1)?;
        Some(u64::try_from(count).unwrap_or(0))
    }

    /// Returns the longest wait for a record. A negative number means no limit.
    pub fn timeout(&self) -> Option<Duration> {
        self.timeout_ms.and_then(|millis| u64::try_from(millis).ok()).map(Duration::from_millis)
    }
}

impl FormatFlags {
    /// Returns the writer that the flags select.
    pub fn writer(&self) -> Result<Writer, Failure> {
        if self.output == Output::Json {
            let key_type = self.key_format.unwrap_or_default();
            let value_type = self.value_format.unwrap_or_default();
            return Ok(Writer::Json(JsonWriter { key_type, value_type }));
        }
        match self.formatter.as_deref() {
            None | Some(DEFAULT_FORMATTER) => self.line_writer().map(Writer::Lines),
            Some(LOGGING_FORMATTER) => self.line_writer().map(Writer::LinesAndLog),
            Some(NO_OP_FORMATTER) => Ok(Writer::Nothing),
            Some(class) => match Internal::of_class(class) {
                Some(internal) => Ok(Writer::Internal(internal)),
                None => Err(Failure::Failed(format!("unsupported formatter: {class}"))),
            },
        }
    }

    /// Decides what the command decodes. Under the names of Kafka's tool, it prints the same bytes unless a flag asks
    /// for more.
    pub fn decoding(&self, writer: &Writer, settings: &Settings) -> DecodingPlan {
        let default = match self.registry.schema_registry.as_deref() {
            Some("none") => Mode::Off,
            Some(_) => Mode::Automatic,
            None if is_called_as_script() => Mode::Off,
            None if has_short_name() => Mode::Automatic,
            None => Mode::Hint,
        };

        let [keys, values] = match writer {
            Writer::Lines(writer) | Writer::LinesAndLog(writer) => writer.follows_flags,
            Writer::Json(_) => [true; 2],
            Writer::Internal(_) | Writer::Nothing => [false; 2],
        };
        let modes = [(keys, self.key_format), (values, self.value_format)].map(|part| match part {
            (true, None) => default,
            (true, Some(FieldType::Schema)) => Mode::Required,
            _ => Mode::Off,
        });
        DecodingPlan { modes, registry: self.registry.clone(), settings: settings.clone() }
    }

    fn line_writer(&self) -> Result<LineWriter, Failure> {
        let mut properties = Vec::new();
        if let Some(file) = &self.formatter_config {
            let file = read_properties(file)?;
            properties.extend(file.iter().map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        properties.extend(parse_pairs(&self.formatter_property)?);
        for (key, class) in
            [("key.deserializer", &self.key_deserializer), ("value.deserializer", &self.value_deserializer)]
        {
            if let Some(class) = class {
                properties.push((key.to_owned(), class.clone()));
            }
        }

        let (writer, missing) =
            LineWriter::new(&properties, self.key_format.unwrap_or_default(), self.value_format.unwrap_or_default());
        for reason in missing.iter() {
            tracing::error!("{reason}");
        }
        Ok(writer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line::{self, flags};

    fn plan(line: &str) -> Result<Plan, Failure> {
        flags::<ConsoleConsumerArgs>(&format!("--bootstrap-server h:1 {line}")).plan()
    }

    #[test]
    fn only_an_explicit_level_reads_aborted_records() {
        let is_committed = |line: &str| plan(&format!("--topic t {line}")).map(|plan| plan.consumer.read_committed);
        assert_eq!(is_committed(""), Ok(true));
        assert_eq!(is_committed("--isolation-level read_uncommitted"), Ok(false));
        assert_eq!(is_committed("--command-property isolation.level=read_uncommitted"), Ok(false));
        for typo in ["isolation.level=read_comitted", "isolation.levl=read_committed", "ISOLATION_LEVEL=read_committed"]
        {
            assert!(is_committed(&format!("--command-property {typo}")).is_err(), "{typo}");
        }
    }

    #[test]
    fn a_time_and_a_key_need_no_group_and_refuse_one() {
        let Plan { source, key, .. } = plan("--topic t --since 30m --key k").unwrap();
        assert!(matches!(source, Source::Window(it) if it.first == First::Since(Duration::from_secs(1800))));
        assert_eq!(key.as_deref(), Some("k"));

        for filter in ["--since 1m", "--key k"] {
            assert!(matches!(plan(&format!("--topic t --group g {filter}")), Err(Failure::Usage(_))), "{filter}");
        }
    }

    #[test]
    fn invalid_combinations_are_rejected_with_kafkas_messages() {
        for (line, words) in [
            ("", "Exactly one of the following arguments is required: [topic], [include]"),
            ("--topic t --include i", "Exactly one of the following arguments is required: [topic], [include]"),
            ("--topic t --offset 2", "The partition is required when offset is specified."),
            ("--topic t --partition 0 --group g", "Options group and partition cannot be specified together."),
            (
                "--topic t --partition 0 --command-property group.id=g",
                "Options group and partition cannot be specified together.",
            ),
            (
                "--topic t --partition 0 --offset 3 --from-beginning",
                "Options from-beginning and offset cannot be specified together.",
            ),
            (
                "--topic t --partition 0 --offset -x",
                "The provided offset value '-x' is incorrect. Valid values are 'earliest', 'latest', \
                 or a non-negative long.",
            ),
        ] {
            assert_eq!(plan(line).map(|_| ()), Err(usage(words)), "{line}");
        }
        assert!(plan("--topic t --from-beginning --consumer-property auto.offset.reset=latest").is_err());
        assert!(plan("--topic t --group a --consumer-property group.id=b").is_err());
        let empty = |flag: &str| {
            let words = ["--bootstrap-server", "h:1", flag, "", "--topic", "t"];
            line::words::<ConsoleConsumerArgs>(words.iter().take(if flag == "--topic" { 4 } else { 6 })).plan()
        };
        assert!(empty("--topic").is_err() && empty("--group").is_err());
    }

    #[test]
    fn the_flags_determine_the_start_offset_of_a_partition() {
        let start = |line: &str| match plan(&format!("--topic t --partition 2 {line}")).unwrap().source {
            Source::Partition(_, 2, start) => start,
            other => panic!("{other:?}"),
        };
        assert_eq!(start(""), Start::Latest);
        assert_eq!(start("--from-beginning"), Start::Earliest);
        assert_eq!(start("--offset 7"), Start::At(7));
        assert_eq!(start("--offset EARLIEST"), Start::Earliest);
    }

    #[test]
    fn flags_that_refer_to_the_end_select_a_window_without_a_group() {
        let window = |line: &str| match plan(&format!("--topic t {line}")).unwrap().source {
            Source::Window(window) => (window.first, window.exits_at_end),
            other => panic!("{other:?}"),
        };
        assert_eq!(window("--last 5"), (First::Last(5), false));
        assert_eq!(window("--partition 0 --offset -3 -e"), (First::Last(3), true));
        assert_eq!(window("--exit-at-end"), (First::Earliest, true));
        assert!(plan("--topic t --last 1 --group g").is_err());
    }

    #[test]
    fn the_group_id_can_be_a_flag_or_a_setting() {
        let group = |line: &str| match plan(&format!("--topic t {line}")).unwrap().source {
            Source::Group(options, _) => Some((options.group_id, options.auto_commit_interval)),
            _ => None,
        };
        let every_five_seconds = Some(Duration::from_secs(5));
        assert_eq!(group(""), None);
        assert_eq!(group("--group g"), Some(("g".to_owned(), every_five_seconds)));
        let line = "--command-property group.id=h --command-property enable.auto.commit=false";
        assert_eq!(group(line), Some(("h".to_owned(), None)));
    }

    #[test]
    fn a_formatter_is_selected_by_its_class_name() {
        let writer = |line: &str| plan(&format!("--topic t {line}")).map(|plan| plan.writer);
        let package = "org.apache.kafka.tools.consumer";
        assert!(matches!(writer(""), Ok(Writer::Lines(_))));
        assert!(matches!(writer("--output json"), Ok(Writer::Json(_))));
        let offsets = format!("--formatter {package}.OffsetsMessageFormatter");
        assert!(matches!(writer(&offsets), Ok(Writer::Internal(Internal::Offsets))));
        let logging = format!("--formatter {package}.LoggingMessageFormatter");
        assert!(matches!(writer(&logging), Ok(Writer::LinesAndLog(_))));
        let nothing = format!("--formatter {package}.NoOpMessageFormatter");
        assert!(matches!(writer(&nothing), Ok(Writer::Nothing)));
        assert!(writer("--formatter com.example.MyFormatter").is_err());
    }

    #[test]
    fn minus_one_is_no_limit_and_other_negative_limits_allow_no_records() {
        let plan = |line: &str| plan(line).unwrap();
        let unlimited = plan("--topic t --max-messages -1 --timeout-ms -1");
        assert_eq!((unlimited.max_messages, unlimited.timeout), (None, None));
        assert_eq!(plan("--topic t --max-messages -5").max_messages, Some(0));
    }

    #[test]
    fn the_new_protocol_is_suggested_to_members_of_classic_groups() {
        let suggests = |line: &str| plan(&format!("--topic t {line}")).unwrap().suggests_new_protocol;
        assert!(suggests("") && suggests("--group g --command-property group.protocol=Classic"));
        assert!(!suggests("--partition 0") && !suggests("--command-property group.protocol=consumer"));
    }
}

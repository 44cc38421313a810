//! The flags of `yeoul console-producer` and the options that follow from them.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use client::{ClientOptions, Partitioner, ProducerOptions};
use config::keys::client::*;

use super::encoding::SchemaChoice;
use super::input::InputEncoding;
use super::lines::LineFormat;
use crate::commands::HELP;
use crate::connection::{Settings, check_no_transactions, parse_pairs, producer_options, read_properties};
use crate::field_type::FieldType;
use crate::schema_registry::RegistryFlag;
use crate::scripts::{is_called_by_short_name, is_script};
use crate::terminal::failure::Failure;
use crate::terminal::suggested_values::SuggestedValues;

const EXAMPLES: &str = "\
  echo 'UA 1545' | yeoul console-producer --bootstrap-server 127.0.0.1:9092 --topic flights
  echo 'delayed' | yeoul produce flights --key UA1545
  yeoul console-producer --bootstrap-server 127.0.0.1:9092 --topic flights --reader-property parse.key=true \\
      --reader-property key.separator=: --compression-codec zstd < flights.txt
  yeoul console-producer --bootstrap-server 127.0.0.1:9092 --topic counts --reader-property parse.key=true \\
      --key-format integer --value-format json --partitioner crc32 < counts.txt";

/// The only supported reader, by the class name of Kafka's tool.
const LINE_READER: &str = "org.apache.kafka.tools.LineMessageReader";

/// The arguments of `console-producer`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct ConsoleProducerArgs {
    /// Brokers to connect to first
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub bootstrap_server: Vec<String>,
    /// Topic for the records
    #[arg(long)]
    pub topic: Option<String>,
    /// Key of all records; each line is then only a value
    #[arg(long)]
    pub key: Option<String>,
    /// Input format: parse.key, key.separator (a tab), parse.headers, headers.delimiter, headers.separator,
    /// headers.key.separator, ignore.error, null.marker
    #[arg(long, alias = "property", value_name = "KEY=VALUE", allow_hyphen_values = true)]
    pub reader_property: Vec<String>,
    /// Properties file with reader properties
    #[arg(long, value_name = "FILE")]
    pub reader_config: Option<PathBuf>,
    /// Encoding of an input without a byte order mark, such as cp949; binary keeps all lines and their bytes
    /// [default: utf-8; binary for Kafka's script]
    #[arg(long, value_name = "NAME")]
    pub encoding: Option<InputEncoding>,
    /// Data type of the keys
    #[arg(long, value_name = "TYPE", default_value = "string")]
    pub key_format: FieldType,
    /// Data type of the values
    #[arg(long, value_name = "TYPE", default_value = "string")]
    pub value_format: FieldType,
    /// Encode the JSON of each value with Avro, Protobuf or JSON Schema: a file or a text to register, an id,
    /// `latest` or `none` [default: the topic's schema for `yeoul produce`, else none]
    #[arg(long, value_name = "SCHEMA", value_parser = SchemaChoice::of_flag)]
    pub value_schema: Option<SchemaChoice>,
    /// Like --value-schema, for the keys; without --key, a schema implies parse.key=true
    #[arg(long, value_name = "SCHEMA", value_parser = SchemaChoice::of_flag)]
    pub key_schema: Option<SchemaChoice>,
    /// Encode with a schema although it has rules for writes; its fields then stay unencrypted and unchecked
    #[arg(long)]
    pub ignore_schema_rules: bool,
    #[command(flatten)]
    pub registry: RegistryFlag,
    /// Partitioner: murmur2 like Kafka's client, crc32 like librdkafka, round-robin, or a partition number
    /// [default: murmur2; with --key, the partition of the key's records]
    #[arg(long, value_name = "PARTITIONER")]
    pub partitioner: Option<Partitioner>,
    /// Client setting
    #[arg(long, alias = "producer-property", value_name = "KEY=VALUE", allow_hyphen_values = true)]
    pub command_property: Vec<String>,
    /// Properties file with client settings
    #[arg(long, alias = "producer.config", value_name = "FILE")]
    pub command_config: Option<PathBuf>,

    /// Wait for the acknowledgement of each record before the next is sent
    #[arg(long)]
    pub sync: bool,
    /// Compression: none, gzip, snappy, lz4 or zstd; gzip if the value is omitted
    #[arg(long, value_name = "CODEC", num_args = 0..=1, default_missing_value = "gzip", hide_possible_values = true, value_parser = SuggestedValues(&["none", "gzip", "snappy", "lz4", "zstd"]))]
    pub compression_codec: Option<String>,
    /// Required acknowledgements: 0 (none), 1 (leader), -1 or all (all in-sync replicas) [default: -1]
    #[arg(long, value_name = "ACKS", allow_hyphen_values = true, hide_possible_values = true, value_parser = SuggestedValues(&["0", "1", "-1", "all"]))]
    pub request_required_acks: Option<String>,
    /// Maximum size of a batch in bytes [default: 16384, or more for a large file without keys]
    #[arg(long, alias = "max-partition-memory-bytes", value_name = "BYTES")]
    pub batch_size: Option<usize>,
    /// Time that a batch waits for more records [default: 1000]
    #[arg(long, value_name = "MS")]
    pub timeout: Option<u64>,
    /// Request timeout [default: 1500]
    #[arg(long, value_name = "MS")]
    pub request_timeout_ms: Option<u64>,
    /// Number of retries [default: 3]
    #[arg(long, value_name = "N")]
    pub message_send_max_retries: Option<u32>,
    /// Pause before a retry [default: 100]
    #[arg(long, value_name = "MS")]
    pub retry_backoff_ms: Option<u64>,
    /// Maximum time to wait for the topic's metadata [default: 60000]
    #[arg(long, value_name = "MS")]
    pub max_block_ms: Option<u64>,
    /// Size of the send buffer in bytes [default: 33554432]
    #[arg(long, value_name = "BYTES")]
    pub max_memory_bytes: Option<usize>,

    /// No effect: the client refreshes metadata when necessary
    #[arg(long, value_name = "MS", hide = true)]
    pub metadata_expiry_ms: Option<u64>,
    /// No effect: the operating system sets the size of socket buffers
    #[arg(long, value_name = "BYTES", hide = true)]
    pub socket_buffer_size: Option<usize>,
    /// Class name of the reader; only Kafka's default reader is supported
    #[arg(long, value_name = "CLASS", hide = true)]
    pub line_reader: Option<String>,
}

/// The options that follow from the arguments.
#[derive(Debug)]
pub struct Plan {
    pub servers: Vec<String>,
    pub topic: Arc<str>,
    pub encoding: InputEncoding,
    /// Whether each line is a record, as in Kafka, even if it is empty or a part of indented JSON.
    pub takes_each_line: bool,
    pub format: LineFormat,
    pub key_type: FieldType,
    pub value_type: FieldType,
    /// For the keys, and for the values.
    pub schemas: [SchemaChoice; 2],
    /// Whether a schema may have rules for writes.
    pub ignores_rules: bool,
    pub registry: RegistryFlag,
    pub settings: Settings,
    pub sync: bool,
    /// Whether all records have the key of `--key`.
    pub has_one_key: bool,
    /// Whether the size of a batch may follow the input. Kafka's tool has a fixed one.
    pub adapts_batches: bool,
    /// Whether no flag chooses the partition.
    pub follows_key: bool,
    pub client: ClientOptions,
    pub producer: ProducerOptions,
    /// The error that every line causes, if any.
    pub error: Option<Failure>,
}

impl ConsoleProducerArgs {
    /// Combines the arguments, the files and the defaults of Kafka's tool.
    pub fn plan(self) -> Result<Plan, Failure> {
        let missing = |name: &str| Failure::Usage(format!("Missing required argument \"[{name}]\""));
        let topic = self.topic.clone().ok_or_else(|| missing("topic"))?;
        if self.bootstrap_server.is_empty() {
            return Err(missing("bootstrap-server"));
        }
        if let Some(class) = self.line_reader.as_ref().filter(|class| *class != LINE_READER) {
            return Err(Failure::Failed(format!("unsupported reader: {class}. Use {LINE_READER}")));
        }

        let mut settings = Settings::read(self.command_config.as_deref(), &self.command_property)?;
        let has_batch_size = self.batch_size.is_some() || settings.text(BATCH_SIZE).is_some();
        self.add_flags(&mut settings);

        Ok(Plan {
            adapts_batches: !has_batch_size && is_called_by_short_name("produce"),
            error: check_no_transactions(&settings, &topic).err(),
            topic: topic.into(),
            encoding: self.encoding()?,
            takes_each_line: self.takes_each_line(),
            format: self.format()?,
            key_type: self.key_format,
            value_type: self.value_format,
            schemas: self.schemas()?,
            ignores_rules: self.ignore_schema_rules,
            registry: self.registry,
            sync: self.sync,
            has_one_key: self.key.is_some(),
            follows_key: self.partitioner.is_none(),
            client: settings.client("console-producer", MAX_BLOCK_MS)?,
            producer: ProducerOptions {
                partitioner: self.partitioner.unwrap_or_default(),
                ..producer_options(&settings)?
            },
            servers: self.bootstrap_server,
            settings,
        })
    }

    fn encoding(&self) -> Result<InputEncoding, Failure> {
        // The script's name is that of the program, or the word after `yeoul`.
        let mut names = std::env::args_os().take(2).map(PathBuf::from);
        let is_kafkas = names.any(|path| path.file_name().and_then(OsStr::to_str).is_some_and(is_script));
        let default = if is_kafkas { "binary" } else { "utf-8" };
        self.encoding.map_or_else(|| default.parse().map_err(Failure::Usage), Ok)
    }

    fn takes_each_line(&self) -> bool {
        let has_own_flag = self.key.is_some() || self.key_schema.is_some() || self.value_schema.is_some();
        let is_own_form = has_own_flag || self.value_format == FieldType::Schema || is_called_by_short_name("produce");
        !is_own_form || self.encoding == Some(InputEncoding::Binary)
    }

    fn schemas(&self) -> Result<[SchemaChoice; 2], Failure> {
        let registry = self.registry.schema_registry.as_deref();
        let flags = [(&self.key_schema, self.key_format), (&self.value_schema, self.value_format)];
        let schemas = flags.map(|flags| match flags {
            (Some(schema), _) => schema.clone(),
            (None, FieldType::Schema) => SchemaChoice::Latest,
            (None, FieldType::Text | FieldType::Json)
                if is_called_by_short_name("produce") && registry != Some("none") =>
            {
                SchemaChoice::OfTopic
            }
            (None, _) => SchemaChoice::None,
        });

        match schemas {
            [SchemaChoice::None, SchemaChoice::None] if registry.is_some_and(|it| it != "none") => Err(Failure::Usage(
                "--schema-registry needs a schema. Add --value-schema latest, or --value-schema FILE".to_owned(),
            )),
            schemas => Ok(schemas),
        }
    }

    fn format(&self) -> Result<LineFormat, Failure> {
        let parses_key = self.key_schema.as_ref().is_some_and(|it| *it != SchemaChoice::None) && self.key.is_none();
        let mut properties = vec![("parse.key".to_owned(), parses_key.to_string())];
        if let Some(file) = &self.reader_config {
            let file = read_properties(file)?;
            properties.extend(file.iter().map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        properties.extend(parse_pairs(&self.reader_property)?);

        let format = LineFormat::new(&properties).map_err(Failure::Failed)?;
        format.with_key(self.key.clone()).map_err(Failure::Usage)
    }

    fn add_flags(&self, settings: &mut Settings) {
        settings.flag(ACKS, self.request_required_acks.as_ref(), Some("-1"));
        settings.flag(BATCH_SIZE, self.batch_size, Some("16384"));
        settings.flag(LINGER_MS, self.timeout, Some("1000"));
        settings.flag(REQUEST_TIMEOUT_MS, self.request_timeout_ms, Some("1500"));
        settings.flag(RETRIES, self.message_send_max_retries, Some("3"));
        settings.flag(RETRY_BACKOFF_MS, self.retry_backoff_ms, Some("100"));
        settings.flag(MAX_BLOCK_MS, self.max_block_ms, Some("60000"));
        settings.flag(BUFFER_MEMORY, self.max_memory_bytes, Some("33554432"));
        settings.flag(COMPRESSION_TYPE, self.compression_codec.as_ref(), Some("none"));
    }
}

/// Returns how long a shutdown waits for the records that were read, because an unavailable cluster may become
/// available again.
pub fn shutdown_timeout(plan: &Plan) -> Duration {
    plan.producer.delivery_timeout.max(plan.client.retry_for)
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;

    use super::*;
    use crate::line::flags;

    fn plan(line: &str) -> Result<Plan, Failure> {
        flags::<ConsoleProducerArgs>(&format!("--bootstrap-server h:1 --topic t {line}")).plan()
    }

    #[test]
    fn the_defaults_equal_those_of_kafkas_tool() {
        let plan = plan("").unwrap();
        let ProducerOptions { acks, idempotent, linger, batch_bytes, compression, retries, .. } = plan.producer;
        assert_eq!((acks, idempotent, batch_bytes, retries), (-1, true, 16_384, 3));
        assert_eq!(linger, Duration::from_secs(1));
        assert_eq!(compression, Compression::None);
        assert_eq!(plan.client.client_id, "console-producer");
        assert_eq!(plan.client.request_timeout, Duration::from_millis(1500));
        assert_eq!(plan.client.retry_for, Duration::from_secs(60));
    }

    #[test]
    fn a_partitioner_is_a_name_or_a_partition_number() {
        let partitioner = |line: &str| plan(line).unwrap().producer.partitioner;
        assert_eq!(partitioner(""), Partitioner::Murmur2);
        assert_eq!(partitioner("--partitioner crc32"), Partitioner::Crc32);
        assert_eq!(partitioner("--partitioner round-robin"), Partitioner::RoundRobin);
        assert_eq!(partitioner("--partitioner 3"), Partitioner::Fixed(3));
    }

    #[test]
    fn a_codec_without_a_name_is_gzip() {
        assert_eq!(plan("--compression-codec").unwrap().producer.compression, Compression::Gzip);
        assert_eq!(plan("--compression-codec --sync").unwrap().producer.compression, Compression::Gzip);
        assert_eq!(plan("--compression-codec=lz4").unwrap().producer.compression, Compression::Lz4);
        assert!(plan("--compression-codec foo").is_err());
    }

    #[test]
    fn idempotence_requires_acks_all() {
        assert!(!plan("--request-required-acks 1").unwrap().producer.idempotent);
        assert!(!plan("--request-required-acks 0").unwrap().producer.idempotent);
        assert!(plan("--request-required-acks -1").unwrap().producer.idempotent);
        assert!(plan("--request-required-acks all --producer-property enable.idempotence=false").is_ok());
        assert!(plan("--request-required-acks 1 --command-property enable.idempotence=true").is_err());
        assert!(plan("--request-required-acks 7").is_err());
    }

    #[test]
    fn a_flag_overrides_a_property() {
        let by_property = plan("--command-property linger.ms=7 --command-property client.id=me").unwrap();
        assert_eq!(by_property.producer.linger, Duration::from_millis(7));
        assert_eq!(by_property.client.client_id, "me");
        let by_flag = plan("--producer-property linger.ms=7 --timeout 9").unwrap();
        assert_eq!(by_flag.producer.linger, Duration::from_millis(9));
    }

    #[test]
    fn a_missing_argument_is_reported_with_kafkas_message() {
        let nothing = ConsoleProducerArgs::default();
        let words = "Missing required argument \"[topic]\"".to_owned();
        assert_eq!(nothing.plan().map(|_| ()), Err(Failure::Usage(words)));
    }
}

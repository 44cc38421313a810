//! `yeoul get`: prints the current value of a key.

use std::io::{self, Write};

use bytes::Bytes;
use client::erasure::with_flags;
use client::{ClientError, Cluster};
use console::{CurrentValue, FieldJson};
use formats::decoder::{Decoded, Decoder, Frame, Part};
use formats::remote::Client;
use protocol::ErrorCode;
use protocol::messages::{GetValueRequest, GetValueResponse, ValueRecord};
use text::shell_word;
use yeoul_tools::connection::{Brokers, Settings, block_on};
use yeoul_tools::schema_registry::RegistryFlag;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::hints::{for_conflicts, for_missing};
use yeoul_tools::terminal::table::{Form, Output};
use yeoul_tools::{FieldType, HELP};

const EXAMPLES: &str = "\
  yeoul get stock pen
  yeoul get stock --key-hex 70656e --wait-ms 5000 --output json";

/// Prints the current value of a key, from a compacted topic with yeoul.get.enable=true.
/// Exits with 3 if the key has no value, and with 1 if the answer is unknown. Needs Yeoul brokers.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct GetArgs {
    /// A compacted topic with yeoul.get.enable=true
    topic: String,
    /// The key, as `yeoul consume`, `yeoul sql` or the console shows it; if it has no value, the exit code is 3
    #[arg(required_unless_present_any = ["key_hex", "key_flag"], allow_negative_numbers = true)]
    key: Option<String>,
    /// The same as KEY, with the flag of `yeoul produce`
    #[arg(long = "key", value_name = "KEY", conflicts_with_all = ["key", "key_hex"], allow_hyphen_values = true)]
    key_flag: Option<String>,
    /// The bytes of the key in hexadecimal digits, instead of KEY
    #[arg(long, value_name = "HEX", conflicts_with = "key", value_parser = super::erase::hex)]
    key_hex: Option<Bytes>,
    /// Time to wait for a transaction that has written the key, up to 5000
    #[arg(long, value_name = "MS", default_value_t = 100, value_parser = clap::value_parser!(i32).range(0..=5000))]
    wait_ms: i32,
    /// Data type of a value without a schema
    #[arg(long, value_name = "TYPE", conflicts_with = "output")]
    value_format: Option<FieldType>,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    registry: RegistryFlag,
    #[command(flatten)]
    brokers: Brokers,
}

/// Prints the value on standard output, and doubts about it on standard error.
pub fn run(args: &GetArgs) -> Result<(), Failure> {
    let key = args.key.clone().or_else(|| args.key_flag.clone()).map(Bytes::from).or_else(|| args.key_hex.clone());
    // An unset variable in a script must not look like an absent key.
    let key = key.filter(|it| !it.is_empty()).ok_or_else(|| Failure::Usage("The key is empty.".to_owned()))?;

    block_on(async {
        let settings = Settings::read(args.brokers.command_config.as_deref(), &[])?;
        let mut cluster = args.brokers.connect().await?;
        let registry = args.registry.client(&settings, &cluster)?;

        let request =
            GetValueRequest { topic: args.topic.clone(), key, is_text: args.key_hex.is_none(), wait_ms: args.wait_ms };
        let answer = match cluster.get_value(&request).await {
            Ok(answer) => answer,
            Err(error) => return Err(Failure::Failed(explain(error, args, &mut cluster).await)),
        };

        if answer.pending {
            say(format_args!(
                "Warning: an undecided transaction has written this key, so the answer can be outdated. \
                 --wait-ms waits longer, and `yeoul transactions{} list` shows open transactions.",
                args.brokers.flags()
            ));
        }
        if let Some(record) = &answer.record
            && !answer.conflicts.is_empty()
        {
            say(format_args!("{}", for_conflicts(record.partition, &answer.conflicts)));
        }

        let found = answer.record.as_ref().filter(|record| record.value.is_some());
        match (args.form.output, found) {
            (Output::Text, Some(record)) => io::stdout().write_all(&line(args, &registry, record).await?)?,
            (Output::Text, None) => say(format_args!("The key has no value in topic `{}`.", args.topic)),
            (Output::Json, Some(record)) => {
                let key = decode(&registry, &args.topic, record, Part::Key).await?;
                let value = decode(&registry, &args.topic, record, Part::Value).await?;
                print_json(&answer, [key, value])?;
            }
            (Output::Json, None) => print_json(&answer, [None, None])?,
        }
        if found.is_some() { Ok(()) } else { Err(Failure::NoMatch) }
    })
}

fn print_json(answer: &GetValueResponse, fields: [FieldJson; 2]) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(&CurrentValue::new(answer.clone(), fields))?)
}

/// Returns the value as `yeoul consume` prints it.
async fn line(args: &GetArgs, registry: &Client, record: &ValueRecord) -> Result<Vec<u8>, Failure> {
    let value = record.value.as_deref().unwrap_or_default();
    let mut line = Vec::new();
    match args.value_format.filter(|format| *format != FieldType::Schema) {
        Some(format) => format.write(value, &mut line).map_err(Failure::Failed)?,
        None => match decode(registry, &args.topic, record, Part::Value).await? {
            Some((_, Ok(json))) => line.extend(json.replace(['\n', '\r'], "").bytes()),
            Some((_, Err(why))) if args.value_format.is_none() => {
                say(format_args!("Warning: cannot decode the value: {why}. The output has its bytes."));
                line.extend(value);
            }
            Some((_, Err(why))) => return Err(undecodable(Part::Value, &why)),
            None if args.value_format.is_some() => return Err(undecodable(Part::Value, "it has no schema id")),
            None => line.extend(value),
        },
    }
    line.push(b'\n');
    Ok(line)
}

async fn decode(registry: &Client, topic: &str, record: &ValueRecord, part: Part) -> Result<FieldJson, Failure> {
    let bytes = if part == Part::Key { &record.key[..] } else { record.value.as_deref().unwrap_or_default() };
    let headers = record.headers.iter().map(|header| (&*header.key, header.value.as_deref()));
    let Some(frame) = Frame::of(part, bytes, headers.clone()) else { return Ok(None) };

    let mut decoder = Decoder::new(registry.clone(), topic, part);
    let decoded = decoder.decode(bytes, headers, |schema, payload| schema.to_json(payload)).await;
    Ok(match decoded.map_err(|error| undecodable(part, &error.0))? {
        Decoded::Plain => None,
        Decoded::Value(json) => Some((frame.id, Ok(json))),
        Decoded::Unknown(why) | Decoded::Invalid(why) => Some((frame.id, Err(why))),
    })
}

fn undecodable(part: Part, why: &str) -> Failure {
    Failure::Failed(format!("Cannot decode the {part}: {why}. --value-format hex prints the value without decoding."))
}

/// Adds the remedies that need the flags of this command.
async fn explain(error: ClientError, args: &GetArgs, cluster: &mut Cluster) -> String {
    let topic = shell_word(&args.topic);
    let flags = args.brokers.flags();
    if matches!(error, ClientError::UnsupportedApi(_)) {
        return format!(
            "This broker cannot look up keys, because it runs Apache Kafka or an older Yeoul. To read all records, run:\n  \
             yeoul consume {topic} --from-beginning --exit-at-end --output json{flags}"
        );
    }

    if error.code() == Some(ErrorCode::UnknownTopicOrPartition) {
        let topics = cluster.topics().await.unwrap_or_default();
        let hint =
            for_missing(&args.topic, topics.iter().filter_map(|it| it.name.as_deref()), &format!("topics{flags}"));
        return format!("The topic `{}` does not exist. {hint}", args.topic);
    }

    // The broker suggests commands, but does not know how this user connects. An administrator has another login.
    let address = format!(" --bootstrap-server {}", shell_word(&args.brokers.bootstrap_server.join(",")));
    let commands = ["yeoul status", "yeoul scrub --status"];
    let text = with_flags(&error.to_string(), if error.is_denied() { &address } else { &flags });
    commands.iter().fold(text, |text, command| text.replace(command, &format!("{command}{flags}")))
}

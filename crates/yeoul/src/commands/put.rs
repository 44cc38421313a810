//! `yeoul put`: writes several keys or none, if their conditions hold.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use client::ClientError;
use client::erasure::with_flags;
use console::{RefusedPut, WrittenPut, parse_put};
use protocol::ErrorCode;
use protocol::messages::{PutValuesRequest, PutValuesResponse, PutWrite};
use server::{InvalidField, PUT_BYTES_MAX, validate_put};
use text::{shell_word, visible};
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::stdout;
use yeoul_tools::terminal::table::{Form, Output};
use yeoul_tools::{EncodingFlag, HELP};

const EXAMPLES: &str = "\
  yeoul put stock pen --add 12
  yeoul put stock order/17 '2 pen' --if-absent
  yeoul put stock --file basket.json --output json";

/// Clap would show the group of the actions first, and so VALUE before TOPIC.
const USAGE: &str = "yeoul put [OPTIONS] <TOPIC> <KEY> <VALUE|--add <N>|--delete>
       yeoul put [OPTIONS] <TOPIC> --file <FILE>";

/// Writes several keys or none, to a topic with yeoul.put.enable=true, and prints the sums of the additions.
/// Exits with 3 if a condition fails, or if a sum would be negative. Needs Yeoul brokers.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES, override_usage = USAGE)]
#[command(group = clap::ArgGroup::new("action").required(true).args(["value", "add", "delete", "file"]))]
pub struct PutArgs {
    /// A topic with yeoul.put.enable=true
    topic: String,
    /// The key, as text
    #[arg(required_unless_present = "file", allow_negative_numbers = true)]
    key: Option<String>,
    /// The new value, as text; a number with a sign must follow --
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Add to the stored integer, or to 0 if the key has no value; a negative sum gives exit code 3
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    add: Option<i64>,
    /// Delete the key
    #[arg(long)]
    delete: bool,
    /// Write only if the key has no value; otherwise the exit code is 3
    #[arg(long, conflicts_with = "if_value")]
    if_absent: bool,
    /// Write only if the key has exactly this value; otherwise the exit code is 3
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    if_value: Option<String>,
    /// A file with several writes, in the JSON of the HTTP API; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["key", "if_absent", "if_value"])]
    file: Option<PathBuf>,
    #[command(flatten)]
    encoding: EncodingFlag,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// Prints the sums on standard output. Each failure says whether the put may be written.
pub fn run(args: &PutArgs) -> Result<(), Failure> {
    let request = PutValuesRequest { topic: args.topic.clone(), ..put_of(args)? };

    block_on(async {
        let mut cluster = args.brokers.connect().await.map_err(|error| unsent(&error.into_reason()))?;
        match cluster.put_values(&request).await {
            Ok(response) => report(args, &response),
            Err(ClientError::UnsupportedApi(_)) => Err(unsent("this broker runs Apache Kafka or an older Yeoul")),
            Err(error) => Err(unsent(&error.to_string())),
        }
    })
}

fn put_of(args: &PutArgs) -> Result<PutValuesRequest, Failure> {
    let invalid = |it: InvalidField| Failure::Usage(format!("The put is invalid: {}.", visible(&it.message)));
    if let Some(path) = &args.file {
        let json = read_json(path, args.encoding);
        let json = json.map_err(|error| unsent(&format!("cannot read {}: {error}", path.display())))?;
        if json.len() > PUT_BYTES_MAX {
            return Err(unsent("the put exceeds 64 KiB"));
        }
        let located =
            |it: InvalidField| InvalidField { message: format!("{} (in {})", it.message, path.display()), ..it };
        return parse_put(&json).map_err(located).map_err(invalid);
    }

    if let Some(value) = &args.value {
        check_no_addition(value)?;
    }
    let writes = vec![PutWrite {
        key: args.key.clone().unwrap_or_default(),
        value: args.value.clone().map(Bytes::from),
        is_addition: args.add.is_some(),
        addend: args.add.unwrap_or(0),
        if_absent: args.if_absent,
        if_value: args.if_value.clone().map(Bytes::from),
        ..PutWrite::default()
    }];
    // A write without a value and without an addition is a deletion.
    debug_assert_eq!(args.delete, args.value.is_none() && args.add.is_none(), "clap demands one action");
    let put = PutValuesRequest { writes, ..Default::default() };
    validate_put(&put).map_err(invalid)?;
    Ok(put)
}

/// Refuses a number with a sign, unless it follows `--`. Without `--add`, it would replace a stock.
fn check_no_addition(value: &str) -> Result<(), Failure> {
    let is_signed_number = value.starts_with(['-', '+']) && value.parse::<f64>().is_ok();
    // The value is the last argument without a flag, so it follows `--` if any word does.
    let follows_separator = std::env::args_os().skip_while(|word| word != "--").nth(1).is_some();
    if is_signed_number && !follows_separator {
        // Only integers have sums.
        let add = value.parse::<i64>().map(|_| format!(" To add {value} to the stored number, write `--add {value}`."));
        let add = add.unwrap_or_default();
        return Err(Failure::Usage(format!(
            "Nothing was written.{add} To replace the value with {value}, end the command with `-- {value}`."
        )));
    }
    Ok(())
}

/// Reads one byte more than a put can have.
fn read_json(path: &Path, encoding: EncodingFlag) -> io::Result<Vec<u8>> {
    let mut json = Vec::new();
    encoding.open(path)?.take(PUT_BYTES_MAX as u64 + 1).read_to_end(&mut json)?;
    Ok(json)
}

fn unsent(reason: &str) -> Failure {
    Failure::Failed(format!("Nothing was written: {reason}"))
}

fn report(args: &PutArgs, response: &PutValuesResponse) -> Result<(), Failure> {
    if let Some(refused) = RefusedPut::of(response) {
        say(format_args!("{}", describe_refusal(response)));
        if args.form.output == Output::Json {
            // A closed pipe must not turn the refusal into exit code 0.
            let _ = writeln!(stdout(), "{}", serde_json::to_string(&refused).map_err(Failure::failed)?);
        }
        return Err(Failure::NoMatch);
    }
    if response.error_code != 0 {
        return Err(Failure::Failed(explain(args, response)));
    }

    print_written(args.form.output, response).or_else(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Ok(()),
        _ => Err(Failure::Failed(format!("The put is written, but its answer cannot be printed: {error}"))),
    })
}

fn print_written(output: Output, response: &PutValuesResponse) -> io::Result<()> {
    if output == Output::Json {
        return writeln!(stdout(), "{}", serde_json::to_string(&WrittenPut::new(response))?);
    }
    for sum in &response.sums {
        writeln!(stdout(), "{}\t{}", visible(&sum.key), sum.sum)?;
    }
    Ok(())
}

fn describe_refusal(response: &PutValuesResponse) -> String {
    let message = visible(response.error_message.as_deref().unwrap_or_default());
    match response.refusal.as_ref().and_then(|refusal| refusal.value.as_deref()) {
        Some(value) => format!("{message}. Its value is `{}`.", visible(&String::from_utf8_lossy(value))),
        None => format!("{message}. It has no value."),
    }
}

/// The broker suggests commands, but does not know how this user connects. An administrator has another login.
fn explain(args: &PutArgs, response: &PutValuesResponse) -> String {
    let message = response.error_message.as_deref().unwrap_or_default();
    if response.error_code == ErrorCode::TopicAuthorizationFailed.code() {
        let address = shell_word(&args.brokers.bootstrap_server.join(","));
        return with_flags(message, &format!(" --bootstrap-server {address}"));
    }

    let flags = args.brokers.flags();
    with_flags(message, &flags)
        .replace("yeoul status", &format!("yeoul status{flags}"))
        .replace("yeoul topics list", &format!("yeoul topics list{flags}"))
}

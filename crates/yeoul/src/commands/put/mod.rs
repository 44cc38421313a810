//! `yeoul put`: writes several keys or none, if their conditions hold.

mod holds;
mod import;
mod rows;

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use client::erasure::with_flags;
use client::{ClientError, Cluster};
use host::Host;
use protocol::ErrorCode;
use protocol::messages::{PutExpiry, PutValuesRequest, PutValuesResponse, PutWrite};
use server::{InvalidField, PUT_BYTES_MAX, RefusedPut, WrittenPut, parse_put, validate_put};
use text::{shell_word, visible};
use yeoul_tools::connection::{self, Brokers, block_on};
use yeoul_tools::java::uuid::random_uuid;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::interrupt::Interrupt;
use yeoul_tools::terminal::output::stdout;
use yeoul_tools::terminal::progress::waiting;
use yeoul_tools::terminal::table::{Form, Output};
use yeoul_tools::{EncodingFlag, HELP};

const EXAMPLES: &str = "\
  yeoul put stock pen --add 12
  yeoul put stock pen --add 5 --if-present --id delivery-3 --reason delivery
  yeoul put stock order/17 '2 pen' --if-absent --expires-after-ms 600000
  yeoul put stock --file basket.json --output json
  yeoul put stock --import count.csv --id count-march";

/// Clap would show the group of the actions first, and so VALUE before TOPIC.
const USAGE: &str = "yeoul put [OPTIONS] <TOPIC> <KEY> <VALUE|--add <N>|--delete>
       yeoul put [OPTIONS] <TOPIC> --file <FILE>
       yeoul put [OPTIONS] <TOPIC> --import <FILE> --id <ID>";

/// The errors after which a repetition can get a decision. After the first one, the put may be written.
const UNDECIDED: [ErrorCode; 4] = [
    ErrorCode::RequestTimedOut,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::BrokerNotAvailable,
    ErrorCode::ThrottlingQuotaExceeded,
];

/// Writes several keys or none, to a topic with puts, and prints the sums of the additions.
/// Exits with 3 if a condition fails, or if a sum would be negative. Needs Yeoul brokers.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES, override_usage = USAGE)]
#[command(group = clap::ArgGroup::new("action").required(true).args(["value", "add", "delete", "file", "import"]))]
#[command(group = clap::ArgGroup::new("condition").args(["if_absent", "if_present", "if_value"]))]
pub struct PutArgs {
    /// A topic that was created with --puts
    topic: String,
    /// The key, as text
    #[arg(required_unless_present_any = ["file", "import"], allow_negative_numbers = true)]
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
    #[arg(long)]
    if_absent: bool,
    /// Write only if the key has a value; otherwise the exit code is 3
    #[arg(long)]
    if_present: bool,
    /// Write only if the key has exactly this value; otherwise the exit code is 3
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    if_value: Option<String>,
    /// Delete the key after this time, unless it is written again; a hold that returns items needs --file
    #[arg(long, value_name = "MS", conflicts_with_all = ["add", "delete"])]
    expires_after_ms: Option<i64>,
    /// A file with several writes, in the JSON of the HTTP API; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["key", "condition", "expires_after_ms"])]
    file: Option<PathBuf>,
    /// CSV or JSON lines of up to 256 MiB, with the columns key, and value or add; - is standard input
    #[arg(long, value_name = "FILE", requires = "id", conflicts_with_all = ["key", "if_value"])]
    import: Option<PathBuf>,
    /// Import a value although open holds can still add to it; use this if you have subtracted their items
    #[arg(long, requires = "import")]
    accept_holds: bool,
    /// The name of this put or import; a repetition with the same id writes nothing twice [default: a random id]
    #[arg(long)]
    id: Option<String>,
    /// A label for the history, such as sale or delivery
    #[arg(long, value_name = "LABEL")]
    reason: Option<String>,
    /// Exit with 1 if the put has no decision after this time [default: default.api.timeout.ms, or 60]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    timeout_seconds: Option<u32>,
    #[command(flatten)]
    encoding: EncodingFlag,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

impl PutArgs {
    async fn connect(&self) -> Result<Cluster, Failure> {
        let connected = match self.timeout_seconds {
            Some(seconds) => {
                let options = self.brokers.options_within(Duration::from_secs(seconds.into()))?;
                connection::connect(&self.brokers.bootstrap_server, options).await
            }
            None => self.brokers.connect().await,
        };
        connected.map_err(|error| unsent(&error.into_reason()))
    }

    /// Returns the put of the command line. An import makes its parts from it.
    fn put(&self) -> PutValuesRequest {
        // A write without a value and without an addition is a deletion.
        let write = PutWrite {
            key: self.key.clone().unwrap_or_default(),
            value: self.value.clone().map(Bytes::from),
            is_addition: self.add.is_some(),
            addend: self.add.unwrap_or(0),
            if_absent: self.if_absent,
            if_present: self.if_present,
            if_value: self.if_value.clone().map(Bytes::from),
            is_check: false,
            expires: self.expires_after_ms.map(|after_ms| PutExpiry { after_ms, writes: Vec::new() }),
        };
        PutValuesRequest {
            topic: self.topic.clone(),
            writes: vec![write],
            id: self.id.clone(),
            reason: self.reason.clone(),
        }
    }
}

/// Prints the sums on standard output. Each failure says whether the put may be written.
pub fn run(args: &PutArgs) -> Result<(), Failure> {
    if let Some(path) = &args.import {
        return import::run(args, path);
    }
    if let Some(value) = &args.value {
        check_no_addition(value)?;
    }

    let put = match &args.file {
        Some(path) => put_of_file(args, path)?,
        None => args.put(),
    };
    validate_put(&put).map_err(invalid)?;
    block_on(send(args, put))
}

async fn send(args: &PutArgs, mut put: PutValuesRequest) -> Result<(), Failure> {
    let mut cluster = args.connect().await?;
    let mut interrupt = Interrupt::listen()?;
    let is_own_id = put.id.is_none();
    put.id.get_or_insert_with(|| random_uuid(&*Host::real().random).to_string());

    let response = tokio::select! {
        response = waiting("waiting for the decision", decide(&mut cluster, &mut put, is_own_id)) => response,
        code = interrupt.exit_code() => {
            say(format_args!("The put may be written, even later.{}", repetition_advice(&put)));
            return Err(Failure::Interrupted(code));
        }
    };
    let undecided = |cause: String| format!("{}.{}", cause.trim_end_matches('.'), repetition_advice(&put));
    let response = match response {
        Ok(response) if UNDECIDED.contains(&ErrorCode::from(response.error_code)) => {
            return Err(Failure::Failed(undecided(explain(args, &response))));
        }
        Ok(response) => response,
        Err(error) if error.is_retriable() => return Err(unsent(&undecided(error.to_string()))),
        Err(error) => return Err(unsent(&explain_unsent(&error))),
    };

    if response.is_repeated && !is_own_id {
        say(format_args!("An earlier put had this id, so nothing has changed. This was its answer."));
    }
    report(args, &response)
}

/// Removes the command's own id from the put if the cluster is too old for ids. The client then sends it only once.
async fn decide(
    cluster: &mut Cluster,
    put: &mut PutValuesRequest,
    is_own_id: bool,
) -> Result<PutValuesResponse, ClientError> {
    let response = cluster.put_values(put).await?;
    if is_own_id && response.error_code == ErrorCode::UnsupportedVersion.code() {
        put.id = None;
        return cluster.put_values(put).await;
    }
    Ok(response)
}

fn repetition_advice(put: &PutValuesRequest) -> String {
    let Some(id) = &put.id else { return String::new() };
    // After a space, an id with a leading hyphen would count as a flag.
    let separator = if id.starts_with('-') { '=' } else { ' ' };
    format!("\nRepeat the command with `--id{separator}{}`. It then writes nothing twice.", shell_word(id))
}

fn put_of_file(args: &PutArgs, path: &Path) -> Result<PutValuesRequest, Failure> {
    let json = read_json(path, args.encoding).map_err(|error| unreadable(path, &error))?;
    if json.len() > PUT_BYTES_MAX {
        return Err(unsent("the put exceeds 64 KiB. For many independent writes, use --import"));
    }

    let located = |it: InvalidField| InvalidField { message: format!("{} (in {})", it.message, path.display()), ..it };
    let put = parse_put(&json).map_err(located).map_err(invalid)?;
    Ok(PutValuesRequest {
        topic: args.topic.clone(),
        writes: put.writes,
        id: flag_or_field("id", args.id.clone(), put.id)?,
        reason: flag_or_field("reason", args.reason.clone(), put.reason)?,
    })
}

fn flag_or_field(name: &str, flag: Option<String>, field: Option<String>) -> Result<Option<String>, Failure> {
    if flag.is_some() && field.is_some() && flag != field {
        return Err(Failure::Usage(format!("The put is invalid: --{name} differs from `{name}` in the file.")));
    }
    Ok(flag.or(field))
}

/// Refuses a number with a sign, unless it follows `--`. Without `--add`, it would replace a stock.
fn check_no_addition(value: &str) -> Result<(), Failure> {
    // The value is the last argument without a flag, so it follows `--` if any word does.
    let follows_separator = std::env::args_os().skip_while(|word| word != "--").nth(1).is_some();
    if rows::is_signed_number(value) && !follows_separator {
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
    encoding.open(path, u64::MAX)?.take(PUT_BYTES_MAX as u64 + 1).read_to_end(&mut json)?;
    Ok(json)
}

fn invalid(field: InvalidField) -> Failure {
    Failure::Usage(format!("The put is invalid: {}.", visible(&field.message)))
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    unsent(&format!("cannot read {}: {error}", path.display()))
}

fn explain_unsent(error: &ClientError) -> String {
    match error {
        ClientError::UnsupportedApi(_) => "this broker runs Apache Kafka or an older Yeoul".to_owned(),
        _ => error.to_string(),
    }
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
    let mut text = format!("{}.", visible(response.error_message.as_deref().unwrap_or_default()));
    let Some(refusal) = &response.refusal else { return text };

    match &refusal.value {
        Some(value) => text += &format!(" Its value is `{}`.", visible(&String::from_utf8_lossy(value))),
        // The topic remembers no value of a refusal, and the message of `absent` says it all.
        None if response.is_repeated || refusal.reason == "absent" => {}
        None => text += " It has no value.",
    }
    if !refusal.further_failures.is_empty() {
        let keys = Vec::from_iter(refusal.further_failures.iter().map(|it| format!("`{}`", visible(&it.key))));
        text += &format!(" Other keys with this reason: {}.", keys.join(", "));
    }
    text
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

//! `yeoul erase`: selects single records, requests their erasure, and shows the receipts.

mod dropping;
mod offsets_file;
mod text;

use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use admin::erasure::{self, Client, Offsets, Receipt, State, Unsearched, WARNING, Wish};
use bytes::Bytes;
use clap::ArgGroup;
use client::{ClientOptions, REPORT_CLIENT_ID};
use config::keys::client::DEFAULT_API_TIMEOUT_MS;
use protocol::Uuid;
use serde_json::json;
use tokio::time::{Instant, sleep};
use yeoul_tools::connection::{Brokers, Settings, block_on, connect};
use yeoul_tools::schema_registry::RegistryFlag;
use yeoul_tools::terminal::failure::{Failure, say, say_text};
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::progress::{Work, waiting};
use yeoul_tools::terminal::table::{Form, Output};
use yeoul_tools::{EncodingFlag, HELP};

/// A healthy lake reports within this time. Until then, `--wait` does not advise deleting its table.
const LAKE_PATIENCE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

const EXAMPLES: &str = "\
  yeoul erase --topic orders --partition 0 --offset 42
  yeoul erase --all-topics --key customer-7
  yeoul erase --topic orders --key customer-7 --reason 'ticket 1234' --execute --wait
  yeoul sql --output csv 'select _partition, _offset, _timestamp from history.orders where customer = 7' > rows.csv
  yeoul erase --topic orders --offsets rows.csv
  yeoul erase --list
  yeoul erase --status 4L6g3nShT-eMCtK--X86sw";

/// Erases single records from all replicas and from the topic's table, with their skipped copies and dead letters. All
/// other records keep their offsets. Without --execute, it only shows the selected records. Needs Yeoul brokers, and
/// Read and Delete on the topics. Exits with 1 if a copy can remain, and with 3 if no record matches.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
#[command(group(ArgGroup::new("action").required(true).args(["offset", "key", "key_hex", "offsets", "list", "status"])))]
#[command(group(ArgGroup::new("topics").args(["topic", "all_topics"])))]
pub struct EraseArgs {
    /// The topic of the records
    #[arg(long, conflicts_with = "status")]
    topic: Option<String>,
    /// Search all topics for the key. Exits with 1 if it cannot search one of them
    #[arg(long, conflicts_with_all = ["partition", "offset", "offsets", "list", "status"])]
    all_topics: bool,
    /// The partition for --offset
    #[arg(long, conflicts_with_all = ["key", "key_hex", "offsets", "list", "status"])]
    partition: Option<i32>,
    /// Select the record at this offset
    #[arg(long, requires_all = ["topic", "partition"], allow_negative_numbers = true)]
    offset: Option<i64>,
    /// Select all records with this key, as `yeoul sql`, `yeoul consume` or the console shows it. Reads all partitions
    #[arg(long, requires = "topics", allow_negative_numbers = true)]
    key: Option<String>,
    /// Like --key, for a binary key in hexadecimal digits
    #[arg(long, value_name = "HEX", requires = "topics", value_parser = hex)]
    key_hex: Option<Bytes>,
    /// Select the records in a file, or on standard input with `-`. It is the CSV of `yeoul sql` with the columns
    /// _partition, _offset and _timestamp, or has lines `partition,offset` or `topic,partition,offset`
    #[arg(long, value_name = "FILE")]
    offsets: Option<PathBuf>,
    #[command(flatten)]
    encoding: EncodingFlag,
    /// With --offsets: if an offset has a record with another timestamp, or is beyond the log's end, erase only the
    /// table's row with your timestamp
    #[arg(long, conflicts_with_all = ["offset", "key", "key_hex", "list", "status"])]
    reused_offsets: bool,
    /// With a key: do not wait for open transactions. The records that they write later stay
    #[arg(long, conflicts_with_all = ["offset", "offsets", "list", "status"])]
    partial: bool,
    /// A note for the receipt, such as a ticket number. It stays, so leave out the data that you erase
    #[arg(long, conflicts_with_all = ["list", "status"])]
    reason: Option<String>,
    /// Erase the selected records. You cannot undo this
    #[arg(long, conflicts_with_all = ["list", "status"])]
    execute: bool,
    /// With --execute or --status: show the progress until the erasure is complete
    #[arg(long, conflicts_with = "list")]
    wait: bool,
    /// List the pending erasures, and those of the last 30 days
    #[arg(long)]
    list: bool,
    /// Print the receipt of an erasure as JSON. Exits with 0 only if it is complete
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    status: Option<Uuid>,
    /// With --status: stop waiting for a lake that will not run again.
    /// The receipt then says that the table was not checked
    #[arg(long, conflicts_with_all = ["offset", "key", "key_hex", "offsets", "list"])]
    skip_table: bool,
    /// With --skip-table: other erasures of the topic no longer wait for this --location of a lake.
    /// Drop its table first
    #[arg(long, value_name = "LOCATION", requires = "skip_table", conflicts_with_all = ["offset", "key", "key_hex", "offsets", "list"])]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    forget_location: Option<String>,
    /// With --status: stop waiting for a view whose runner will not run again. The receipt then lists it as not covered
    #[arg(long, value_name = "VIEW", conflicts_with_all = ["offset", "key", "key_hex", "offsets", "list", "drop_receipts"])]
    skip_view: Option<String>,
    /// Drop the erasures of --topic with their receipts, to make room for others. The records stay erased. Without
    /// --execute, it only counts them. Needs Alter on the cluster
    #[arg(long, group = "action", requires = "topic")]
    #[arg(conflicts_with_all = ["all_topics", "partition", "reused_offsets", "reason", "wait", "skip_table", "forget_location"])]
    drop_receipts: bool,
    /// With --drop-receipts: later erasures no longer wait for the topic's registered tables. Drop these tables first
    #[arg(long, conflicts_with_all = ["offset", "key", "key_hex", "offsets", "list", "status"])]
    forget_tables: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    registry: RegistryFlag,
    #[command(flatten)]
    brokers: Brokers,
}

pub(super) fn hex(text: &str) -> Result<Bytes, data_encoding::DecodeError> {
    data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes()).map(Bytes::from)
}

/// Runs the command.
pub fn run(args: &EraseArgs) -> Result<(), Failure> {
    let offsets = offsets(args).map_err(rejected)?;
    block_on(async {
        let settings = Settings::read(args.brokers.command_config.as_deref(), &[])?;
        let options = settings.client(REPORT_CLIENT_ID, DEFAULT_API_TIMEOUT_MS)?;
        let options = ClientOptions { client_id: REPORT_CLIENT_ID.to_owned(), ..options };
        let cluster = connect(&args.brokers.bootstrap_server, options).await?;
        let wish = Wish {
            offsets,
            all_topics: args.all_topics,
            key: args.key.clone(),
            key_hex: args.key_hex.clone(),
            registry: Some(args.registry.client(&settings, &cluster)?),
            reused_offsets: args.reused_offsets,
            partial: args.partial,
            reason: args.reason.clone().unwrap_or_default(),
            deadline: None,
        };

        let mut client = Client::new(cluster, args.brokers.flags()).await?;
        match args.status {
            Some(id) => status(args, &mut client, id).await,
            None if args.drop_receipts => dropping::run(args, &mut client).await,
            None if args.list => list(args, &mut client).await,
            None => erase(args, &mut client, &wish).await,
        }
    })
}

/// Returns the offsets that the flags select. With a key, the topic has no offsets.
fn offsets(args: &EraseArgs) -> Result<Offsets, Failure> {
    if let Some(path) = &args.offsets {
        let failed = |reason| Failure::Failed(format!("--offsets {}: {reason}.", path.display()));
        let text = args.encoding.open(path, offsets_file::BYTES_MAX).map_err(|error| failed(error.to_string()))?;
        return offsets_file::parse(text, args.topic.as_deref()).map_err(failed);
    }

    let single = args.partition.zip(args.offset).map(|(partition, offset)| (partition, [(offset, None)].into()));
    Ok([(args.topic.clone().unwrap_or_default(), single.into_iter().collect())].into())
}

fn rejected(failure: Failure) -> Failure {
    Failure::Failed(format!("{}\nNothing was erased.", failure.into_reason()))
}

async fn list(args: &EraseArgs, client: &mut Client) -> Result<(), Failure> {
    let mut receipts = client.receipts(Uuid::ZERO, false).await?;
    receipts.retain(|receipt| args.topic.as_ref().is_none_or(|topic| *topic == receipt.topic));
    match args.form.output {
        Output::Json => print(json!({ "erasures": receipts })),
        Output::Text => print(text::list(&receipts)),
    }
}

async fn status(args: &EraseArgs, client: &mut Client, id: Uuid) -> Result<(), Failure> {
    let mut receipt = client.receipt(id).await?;
    if args.skip_table {
        note_late(client.skip_table(id, args.forget_location.clone()).await?);
        receipt = client.receipt(id).await?;
    }
    if let Some(view) = &args.skip_view {
        note_late(client.skip_view(id, view).await?);
        receipt = client.receipt(id).await?;
    }
    if args.wait {
        receipt = Receipt { entries: receipt.entries, ..wait(client, id).await? };
    }

    let json = if args.form.output == Output::Json { serde_json::to_string } else { serde_json::to_string_pretty };
    print(json(&receipt).expect("a receipt has no map"))?;
    match receipt.state {
        State::Complete => Ok(()),
        State::Incomplete => Err(Failure::Failed(text::incomplete(id, &receipt.dead_letter_topics))),
        _ => Err(Failure::NoMatch),
    }
}

async fn erase(args: &EraseArgs, client: &mut Client, wish: &Wish) -> Result<(), Failure> {
    let progress = Rc::clone(&client.progress);
    let planned = Work::new("reading").follow(erasure::plan(client, wish), || progress.borrow().clone()).await;
    let mut plan = planned.map_err(|failure| rejected(failure.into()))?;
    let mut erasures = std::mem::take(&mut plan.earlier);

    let is_text = args.form.output == Output::Text;
    let flags = client.flags.clone();
    let show = |line: &str| if is_text { print(line) } else { Ok(()) };
    // The output of --execute often ends in a ticket or a log, which must not become a new copy.
    let (records, table) = text::selected(&plan.selections, !args.execute);
    let mut notices = plan.notices.clone();
    notices.extend(plan.selections.iter().flat_map(|selection| text::expiries(selection, !args.execute)));
    show(&text::preview(records, &table, &notices))?;

    let mut outcome = Ok(());
    if args.execute {
        outcome = waiting("asking the controller", erasure::apply(client, &plan, &mut erasures)).await.map(note_late);
    }
    let raised_feature = plan.raises_feature && erasures.iter().any(|erasure| !erasure.is_earlier);
    if raised_feature {
        show(text::RAISED_FEATURE)?;
    }
    for erasure in erasures.iter() {
        show(&text::erasure(erasure, &flags))?;
    }
    if !args.execute && !plan.is_empty() {
        show("This is a preview, and nothing has changed. You cannot undo an erasure. Add --execute to erase.")?;
    }

    if args.execute && args.wait && outcome.is_ok() {
        for erasure in &mut erasures {
            let receipt = wait(client, erasure.id).await?;
            erasure.state = receipt.state;
            erasure.dead_letter_topics.clone_from(&receipt.dead_letter_topics);
            show(&text::progress(&receipt, true))?;
        }
    }

    if !is_text {
        for notice in notices.iter().filter(|notice| notice.starts_with(WARNING)) {
            say(format_args!("{notice}"));
        }
        print(json!({
            "executed": args.execute, "records": records, "selected": table, "notices": notices,
            "raisedFeature": raised_feature, "erasures": erasures, "unsearched": plan.unsearched,
        }))?;
    }

    // A failure comes last, so that the output names the erasures that were accepted before it.
    outcome?;
    check_searched(&plan.unsearched)?;
    // Yeoul can have made the first copy into a further topic during the search.
    if let Some(erasure) = erasures.iter().find(|it| !it.is_earlier && it.state == State::Incomplete) {
        return Err(Failure::Failed(text::incomplete(erasure.id, &erasure.dead_letter_topics)));
    }
    // Only offsets prove that an earlier erasure has the wanted records.
    let is_repetition = !wish.is_by_key() && !erasures.is_empty();
    if records > 0 || is_repetition { Ok(()) } else { Err(Failure::NoMatch) }
}

fn note_late(brokers: Vec<i32>) {
    for id in brokers {
        say(format_args!("Broker {id} is late or unreachable. It applies the request when it catches up."));
    }
}

/// Prints each change until no place is pending. An outage of any length does not end the wait.
async fn wait(client: &mut Client, id: Uuid) -> Result<Receipt, Failure> {
    let mut shown = String::new();
    let mut known_at = Instant::now();
    let started = Instant::now();
    loop {
        match client.receipts(id, false).await.map(|mut receipts| receipts.pop()) {
            Ok(Some(receipt)) if receipt.state != State::Pending => return Ok(receipt),
            Ok(Some(receipt)) => {
                let progress = text::progress(&receipt, started.elapsed() >= LAKE_PATIENCE);
                if progress != shown {
                    say_text(&progress);
                }
                shown = progress;
                known_at = Instant::now();
            }
            // A broker that has just started can be behind.
            Ok(None) if known_at.elapsed() < client.patience() => {}
            Ok(None) => return Err(client.unknown(id).into()),
            Err(error) if error.is_retriable() => known_at = Instant::now(),
            Err(error) => {
                return Err(Failure::Failed(format!(
                    "Erasure {id} continues, but the command cannot follow it: {error}"
                )));
            }
        }
        sleep(POLL).await;
    }
}

fn check_searched(unsearched: &[Unsearched]) -> Result<(), Failure> {
    if unsearched.is_empty() {
        return Ok(());
    }
    let reasons = String::from_iter(unsearched.iter().map(|it| format!("\n  {}", it.reason)));
    Err(Failure::Failed(format!("The search is incomplete, so records or their copies can remain:{reasons}")))
}

/// Ignores a closed pipe. Otherwise `yeoul erase --execute | head` would exit with 0 before it has sent the requests.
fn print(line: impl std::fmt::Display) -> Result<(), Failure> {
    match stdout().write_text(format_args!("{line}\n")) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

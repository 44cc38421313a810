//! `yeoul erase`: selects single records, requests their erasure, and shows the receipts.

mod copies;
mod dropping;
mod key;
mod offsets_file;
mod requests;
mod selecting;
mod text;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use admin::erasure::{RECORDS_MAX, Readers, Receipt, Refusal, Selection, State};
use bytes::Bytes;
use clap::ArgGroup;
use host::Host;
use protocol::Uuid;
use protocol::messages::EraseRecordsRequest;
use serde::Serialize;
use serde_json::json;
use tokio::time::timeout;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::java::uuid::random_uuid;
use yeoul_tools::schema_registry::RegistryFlag;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::progress::waiting;
use yeoul_tools::terminal::table::{Form, Output};
use yeoul_tools::{EncodingFlag, HELP};

use self::offsets_file::Offsets;
use self::requests::Client;
use self::selecting::{SearchResult, Unsearched};

/// After this time, the erasure starts without the names of the groups.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(10);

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

impl EraseArgs {
    fn is_by_key(&self) -> bool {
        self.key.is_some() || self.key_hex.is_some()
    }
}

/// An erasure that this call has requested, or an earlier one that can have the wanted records.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Erasure {
    #[serde(serialize_with = "text::as_string")]
    id: Uuid,
    topic: String,
    state: State,
    records: usize,
    dead_letter_topics: Vec<String>,
    is_earlier: bool,
}

pub(super) fn hex(text: &str) -> Result<Bytes, data_encoding::DecodeError> {
    data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes()).map(Bytes::from)
}

/// Runs the command.
pub fn run(args: &EraseArgs) -> Result<(), Failure> {
    let offsets = selecting::offsets(args).map_err(rejected)?;
    block_on(async {
        let mut client = Client::connect(&args.brokers, &args.registry).await?;
        match args.status {
            Some(id) => status(args, &mut client, id).await,
            None if args.drop_receipts => dropping::run(args, &mut client).await,
            None if args.list => list(args, &mut client).await,
            None => erase(args, &mut client, offsets).await,
        }
    })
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
        client.skip_table(id, args.forget_location.clone()).await?;
        receipt = client.receipt(id).await?;
    }
    if args.wait {
        receipt = Receipt { entries: receipt.entries, ..client.wait(id).await? };
    }

    let json = if args.form.output == Output::Json { serde_json::to_string } else { serde_json::to_string_pretty };
    print(json(&receipt).expect("a receipt has no map"))?;
    match receipt.state {
        State::Complete => Ok(()),
        State::Incomplete => Err(Failure::Failed(text::incomplete(id, &receipt.dead_letter_topics))),
        _ => Err(Failure::NoMatch),
    }
}

async fn erase(args: &EraseArgs, client: &mut Client, offsets: Offsets) -> Result<(), Failure> {
    let mut found = selecting::select(client, args, offsets).await.map_err(rejected)?;
    if !args.reused_offsets
        && let Some(reason) = found.selections.iter().find_map(text::other_record)
    {
        return Err(rejected(Failure::Failed(reason)));
    }

    let topics = Vec::from_iter(found.selections.iter().flat_map(Selection::with_copy_topics));
    let readers = waiting("asking for the groups", timeout(GROUPS_TIMEOUT, Readers::gather(client, &topics)))
        .await
        .unwrap_or_default();
    if args.all_topics {
        found.cover_all(&readers);
    } else {
        copies::select(client, args, &mut found, &readers).await.map_err(rejected)?;
    }

    let SearchResult { selections, earlier: mut erasures, mut notices, unsearched, .. } = found;
    if selections.iter().map(|selection| selection.records.len()).sum::<usize>() > RECORDS_MAX {
        return Err(rejected(Failure::failed(Refusal::TooMany)));
    }

    let reason = args.reason.as_deref().unwrap_or_default();
    let random = Host::real().random;
    let split = |selection: &Selection| selection.requests(reason, &readers, || random_uuid(&*random));
    let mut requests: Vec<EraseRecordsRequest> = selections.iter().flat_map(split).collect();
    // The copies come first, so that a failure leaves no receipt that wrongly omits them.
    requests.sort_by_key(|request| request.covered_topics.len());
    let raises_feature = client.validate(&requests).await.map_err(rejected)?;

    let is_text = args.form.output == Output::Text;
    let flags = client.flags.clone();
    let show = |line: &str| if is_text { print(line) } else { Ok(()) };
    notices.extend(selections.iter().flat_map(|selection| text::notices(selection, &readers)));
    // The output of --execute often ends in a ticket or a log, which must not become a new copy.
    let (records, table) = text::selected(&selections, !args.execute);
    show(&text::preview(records, &table, &notices))?;

    let outcome = if args.execute { client.execute(&requests, &mut erasures).await } else { Ok(()) };
    let raised_feature = raises_feature && erasures.iter().any(|erasure| !erasure.is_earlier);
    if raised_feature {
        show(text::RAISED_FEATURE)?;
    }
    for erasure in erasures.iter() {
        show(&text::erasure(erasure, &flags))?;
    }
    if !args.execute && !requests.is_empty() {
        show("This is a preview, and nothing has changed. You cannot undo an erasure. Add --execute to erase.")?;
    }

    if args.execute && args.wait && outcome.is_ok() {
        for erasure in &mut erasures {
            let receipt = client.wait(erasure.id).await?;
            erasure.state = receipt.state;
            erasure.dead_letter_topics.clone_from(&receipt.dead_letter_topics);
            show(&text::progress(&receipt, true))?;
        }
    }

    if !is_text {
        for notice in notices.iter().filter(|notice| notice.starts_with(text::WARNING)) {
            say(format_args!("{notice}"));
        }
        print(json!({
            "executed": args.execute, "records": records, "selected": table, "notices": notices,
            "raisedFeature": raised_feature, "erasures": erasures, "unsearched": unsearched,
        }))?;
    }

    // A failure comes last, so that the output names the erasures that were accepted before it.
    outcome?;
    check_searched(&unsearched)?;
    // Yeoul can have made the first copy into a further topic during the search.
    if let Some(erasure) = erasures.iter().find(|it| !it.is_earlier && it.state == State::Incomplete) {
        return Err(Failure::Failed(text::incomplete(erasure.id, &erasure.dead_letter_topics)));
    }
    // Only offsets prove that an earlier erasure has the wanted records.
    let is_repetition = !args.is_by_key() && !erasures.is_empty();
    if records > 0 || is_repetition { Ok(()) } else { Err(Failure::NoMatch) }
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

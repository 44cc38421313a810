//! `yeoul get`: prints the current value of one key, of several keys, or of all keys. It also prints their past,
//! or watches them.

mod history;
mod spool;
mod watch;

use std::io::{self, BufWriter, Write};

use bytes::Bytes;
use chrono::{Offset, Utc};
use client::erasure::with_flags;
use client::reading::{Remote, Snapshot};
use client::{ClientError, Cluster};
use console::CurrentValue;
use formats::decoder::{Decoded, Decoder, Frame, Part};
use formats::remote::Client;
use protocol::ErrorCode;
use protocol::messages::{GetValueRequest, GetValueResponse, KeyForm, ValueRecord};
use sandbox::FieldJson;
use serde::Serialize;
use server::{LOOKUP_KEYS_MAX, LazyRows, Selection, ValueList};
use text::{escaped, shell_word};
use yeoul_tools::connection::{Brokers, Settings, block_on};
use yeoul_tools::schema_registry::RegistryFlag;
use yeoul_tools::terminal::columns::{padding, shown_width};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::hints::{for_conflicts, for_missing};
use yeoul_tools::terminal::output::{records, stdout};
use yeoul_tools::terminal::progress::waiting;
use yeoul_tools::terminal::table::{Form, Output};
use yeoul_tools::{FieldType, HELP};

use self::spool::Spool;
use super::current_values::{self, Room, Tolerance};

/// A longer cell shifts only its own row.
const CELL_WIDTH_MAX: usize = 48;

const EXAMPLES: &str = "\
  yeoul get stock pen
  yeoul get stock pen ink
  yeoul get stock --prefix p
  yeoul get stock --key-hex 70656e --wait-ms 5000 --output json
  yeoul get stock pen --history --since 2026-01-01
  yeoul get stock --at 2026-12-31T23:59:59+09:00";

/// Prints the current values of keys, or lists those of all keys. With --history or --at, it shows their past.
/// Exits with 3 if a given key has no value, and with 1 if the answer is unknown. A key needs Yeoul brokers.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct GetArgs {
    /// The topic; with a key, it must be compacted and have yeoul.get.enable=true
    topic: String,
    /// Keys, as `yeoul consume`, `yeoul sql` or the console shows them; those of one partition show one moment
    /// [default: read the topic, and list all keys]
    #[arg(value_name = "KEY", allow_negative_numbers = true)]
    keys: Vec<String>,
    /// List only the keys that start with this text
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["keys", "key_flag", "key_hex"])]
    prefix: Option<String>,
    /// Print the current values, and then each committed change, until Ctrl-C
    #[arg(long, conflicts_with_all = ["history", "at", "partial", "wait_ms"])]
    watch: bool,
    /// Print each record of one key: its time, change, value, reason, user and put; it scans the topic
    #[arg(long, conflicts_with_all = ["prefix", "at"])]
    history: bool,
    /// Begin the history at this time; a time without a zone is in UTC
    #[arg(long, value_name = "TIME", requires = "history", value_parser = parse_time)]
    since: Option<i64>,
    /// Print the values of this time in a topic with puts, or fail if their records can be gone; it scans the topic
    #[arg(long, value_name = "TIME", value_parser = parse_past)]
    at: Option<i64>,
    /// Read the topic also if no majority of the controllers confirms the leaders; the result can be outdated
    #[arg(long)]
    partial: bool,
    /// Accept the rows of a view that is older than its yeoul.view.age.max.ms
    #[arg(long)]
    stale: bool,
    /// The same as KEY, with the flag of `yeoul produce`
    #[arg(long = "key", value_name = "KEY", conflicts_with_all = ["keys", "key_hex"], allow_hyphen_values = true)]
    key_flag: Option<String>,
    /// The bytes of the key in hexadecimal digits, instead of KEY
    #[arg(long, value_name = "HEX", conflicts_with = "keys", value_parser = super::erase::hex)]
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

impl GetArgs {
    /// Returns the keys to look up. A list has none.
    fn keys(&self) -> Result<Vec<Bytes>, Failure> {
        let texts = self.keys.iter().chain(&self.key_flag).cloned().map(Bytes::from);
        let keys: Vec<Bytes> = texts.chain(self.key_hex.clone()).collect();
        // An unset variable in a script must not look like an absent key.
        if keys.iter().any(Bytes::is_empty) {
            return Err(Failure::Usage("The key is empty.".to_owned()));
        }
        if self.history && keys.len() != 1 {
            return Err(Failure::Usage("--history needs exactly one key. `yeoul sql` reads all of them.".to_owned()));
        }
        if self.partial && self.looks_up(&keys) {
            return Err(Failure::Usage("--partial cannot be used with the lookup of a key.".to_owned()));
        }
        Ok(keys)
    }

    /// Whether the leaders' indexes answer, instead of a read of the topic.
    fn looks_up(&self, keys: &[Bytes]) -> bool {
        !keys.is_empty() && !self.history && self.at.is_none() && !self.watch
    }

    fn selection(&self, keys: &[Bytes]) -> Selection {
        let prefix = self.prefix.clone().unwrap_or_default();
        Selection { prefix, keys: keys.to_vec(), at_ms: self.at, accepts_stale: self.stale, only_expiring: false }
    }
}

/// Returns milliseconds since 1970. A date means its start.
fn parse_time(text: &str) -> Result<i64, &'static str> {
    let time_ms = admin::units::parse_time(text, Utc.fix());
    time_ms.ok_or("write a time as 2026-12-31T23:59:59+09:00, as 2026-12-31, or in milliseconds since 1970")
}

fn parse_past(text: &str) -> Result<i64, &'static str> {
    let time_ms = parse_time(text)?;
    if admin::units::is_future(time_ms, host::Host::real().clock.now_ms()) {
        return Err("this time is in the future. A time without a zone is in UTC, so add yours, such as +09:00");
    }
    Ok(time_ms)
}

/// A key, and the answer of its lookup.
type Row = (Bytes, GetValueResponse);

/// Prints the values on standard output, and doubts about them on standard error.
pub fn run(args: &GetArgs) -> Result<(), Failure> {
    let keys = args.keys()?;

    block_on(async {
        let settings = Settings::read(args.brokers.command_config.as_deref(), &[])?;
        let mut cluster = args.brokers.connect().await?;
        let registry = args.registry.client(&settings, &cluster)?;
        let mut printer = Printer::new(args, &registry);

        if !args.looks_up(&keys)
            && let Err(error) = cluster.partitions(&args.topic, false).await
        {
            return Err(Failure::Failed(explain(error, args, &mut cluster).await));
        }
        if args.watch {
            return watch::run(args, &cluster, &registry, &keys).await;
        }
        if args.history {
            let key =
                args.key_hex.as_deref().map_or_else(|| String::from_utf8_lossy(&keys[0]).into(), columns::key::escape);
            return history::run(args, &cluster, &registry, &key).await;
        }

        let rows = if args.looks_up(&keys) {
            look_up(args, &mut cluster, &keys).await?
        } else {
            let mut listed = list(args, &cluster, &registry, args.selection(&keys), Room::Disk).await?;
            printer.omits_erased = listed.omits_erased;
            if keys.is_empty() {
                return printer.print_lazily(std::iter::from_fn(|| listed.rows.next_row().transpose())).await;
            }
            listed.load().map_err(|reason| cannot("read", &args.topic, &reason))?.rows
        };
        for (key, answer) in &rows {
            let label = if keys.len() > 1 { format!("Key `{}`: ", cell(key)) } else { String::new() };
            say_doubts(args, &label, answer);
        }

        let has_all = rows.iter().all(|(_, answer)| found(answer).is_some());
        match &rows[..] {
            [(_, answer)] => printer.print_one(answer).await?,
            _ => printer.print_rows(rows).await?,
        }
        if has_all { Ok(()) } else { Err(Failure::NoMatch) }
    })
}

async fn look_up(args: &GetArgs, cluster: &mut Cluster, keys: &[Bytes]) -> Result<Vec<Row>, Failure> {
    let is_text = args.key_hex.is_none();
    let mut answers = Vec::new();
    while let [key, further @ ..] = &keys[answers.len().min(keys.len())..] {
        let further = further.iter().take(LOOKUP_KEYS_MAX - 1);
        let request = GetValueRequest {
            topic: args.topic.clone(),
            key: key.clone(),
            is_text,
            further_keys: further.map(|key| KeyForm { is_exact: !is_text, text: key.clone() }).collect(),
            wait_ms: args.wait_ms,
            accepts_stale: args.stale,
            ..Default::default()
        };
        let part = match cluster.get_value(&request).await {
            Ok(response) => client::split_answers(response),
            Err(error) => return Err(Failure::Failed(explain(error, args, cluster).await)),
        };

        if answers.is_empty() && !part[0].staleness.is_empty() {
            current_values::say_staleness(&args.topic, &part[0].staleness);
        }
        if answers.is_empty() && part.len() < keys.len() {
            say(format_args!(
                "Warning: the values are from several moments. This broker reads {} at once.",
                part.len()
            ));
        }
        answers.extend(part);
    }
    Ok(keys.iter().cloned().zip(answers).collect())
}

/// `label` names the key if there are several.
fn say_doubts(args: &GetArgs, label: &str, answer: &GetValueResponse) {
    if answer.pending {
        say(format_args!(
            "{label}Warning: an undecided transaction has written this key, so the answer can be outdated. \
             --wait-ms waits longer, and `yeoul transactions{} list` shows open transactions.",
            args.brokers.flags()
        ));
    }
    if let Some(record) = &answer.record
        && !answer.conflicts.is_empty()
    {
        say(format_args!("{label}{}", for_conflicts(record.partition, &answer.conflicts)));
    }
    if found(answer).is_none() && args.form.output == Output::Text {
        say(format_args!("{label}The key has no value in topic `{}`.", args.topic));
    }
}

/// Returns the record of an answer, unless it is a tombstone.
fn found(answer: &GetValueResponse) -> Option<&ValueRecord> {
    answer.record.as_ref().filter(|record| record.value.is_some())
}

/// Reads the topic, and says what the list can lack.
async fn list(
    args: &GetArgs,
    cluster: &Cluster,
    registry: &Client,
    selection: Selection,
    room: Room,
) -> Result<ValueList<LazyRows>, Failure> {
    let topic = &args.topic;
    let verb = if selection.keys.is_empty() { "list" } else { "read" };
    let tolerance = Tolerance { former_leader: args.partial, ..Tolerance::default() };
    let read = async {
        let mut source = Remote::new(cluster);
        let snapshot = Snapshot::take(&mut source, topic, None).await.map_err(Failure::failed)?;
        let remedy = "Select fewer with --prefix";
        current_values::read(&mut source, registry, &snapshot, selection, tolerance, room, remedy).await
    };
    let failed = |failure: Failure| cannot(verb, topic, &failure.into_reason());
    let (list, lacks) = waiting(format!("reading {topic}"), read).await.map_err(failed)?;

    for lack in &lacks {
        say(format_args!("Warning: {}.", current_values::notice(lack)));
    }
    if list.omits_erased {
        say(format_args!("Warning: records from before that time are gone. The list omits the keys of each erasure."));
    }
    Ok(list)
}

fn cannot(verb: &str, topic: &str, reason: &str) -> Failure {
    Failure::Failed(format!("Cannot {verb} the topic `{topic}`: {reason}"))
}

/// A lookup accepts the escapes of bytes, but not those of characters, such as `\n`.
fn key_cell(key: &[u8]) -> String {
    let has_hidden = str::from_utf8(key).is_ok_and(|text| escaped(text) != text);
    if has_hidden { columns::key::escape(key) } else { cell(key) }
}

/// Shows bytes on one line, without characters that a terminal would execute. `yeoul get` accepts a binary key so.
fn cell(bytes: &[u8]) -> String {
    let is_binary = bytes.iter().any(|byte| byte.is_ascii_control() && !b"\t\n\r".contains(byte));
    match str::from_utf8(bytes) {
        Ok("") => r#""""#.to_owned(),
        Ok(text) if !is_binary => escaped(text),
        _ => columns::key::escape(bytes),
    }
}

/// Aligns its cells. The last column has no padding, because one long value would widen all lines.
struct Table {
    /// A line for each cell.
    cells: Spool,
    /// Of each column except the last one.
    widths: Vec<usize>,
}

impl Table {
    fn new(titles: &[&str]) -> io::Result<Table> {
        let mut table = Table { cells: Spool::default(), widths: vec![0; titles.len() - 1] };
        table.push(titles)?;
        Ok(table)
    }

    fn push(&mut self, row: &[impl AsRef<str>]) -> io::Result<()> {
        for (width, cell) in self.widths.iter_mut().zip(row) {
            *width = shown_width(cell.as_ref()).min(CELL_WIDTH_MAX).max(*width);
        }
        for cell in row {
            self.cells.push(cell.as_ref())?;
        }
        Ok(())
    }

    fn print(self, out: impl Write) -> io::Result<()> {
        let mut out = BufWriter::new(out);
        let columns = (0..=self.widths.len()).cycle();
        for (cell, column) in self.cells.into_lines()?.zip(columns) {
            let cell = cell?;
            match self.widths.get(column) {
                Some(&width) => write!(out, "{cell}{}  ", padding(&cell, width))?,
                None => writeln!(out, "{cell}")?,
            }
        }
        out.flush()
    }
}

fn print_array(objects: Spool) -> io::Result<()> {
    let mut out = BufWriter::new(stdout());
    let mut separator = "";
    write!(out, "[")?;
    for object in objects.into_lines()? {
        write!(out, "{separator}{}", object?)?;
        separator = ",";
    }
    writeln!(out, "]")?;
    out.flush()
}

/// Decodes answers, and prints them on standard output. After a failure, it has printed nothing.
struct Printer<'a> {
    args: &'a GetArgs,
    /// For the keys and for the values.
    decoders: [Decoder; 2],
    /// Whether the rows are a list of the past, which can omit erased keys.
    omits_erased: bool,
}

#[derive(Serialize)]
struct JsonAnswer {
    #[serde(flatten)]
    value: CurrentValue,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    omits_erased: bool,
}

impl<'a> Printer<'a> {
    fn new(args: &'a GetArgs, registry: &Client) -> Printer<'a> {
        let decoders = [Part::Key, Part::Value].map(|part| Decoder::new(registry.clone(), &args.topic, part));
        Printer { args, decoders, omits_erased: false }
    }

    async fn print_one(&mut self, answer: &GetValueResponse) -> Result<(), Failure> {
        let mut line = match (self.args.form.output, found(answer)) {
            (Output::Text, None) => return Ok(()),
            (Output::Text, Some(record)) => self.text(record).await?,
            (Output::Json, _) => self.json(answer.clone()).await?.into_bytes(),
        };
        line.push(b'\n');
        Ok(records().write_all(&line)?)
    }

    /// Prints an array of all answers, or a table of the keys that have a value.
    async fn print_rows(&mut self, rows: Vec<Row>) -> Result<(), Failure> {
        self.print_lazily(rows.into_iter().map(Ok)).await
    }

    /// Like [`Printer::print_rows`], for the rows of a list that can still fail.
    async fn print_lazily(&mut self, rows: impl Iterator<Item = Result<Row, String>>) -> Result<(), Failure> {
        let topic = &self.args.topic;
        let rows = rows.map(|row| row.map_err(|reason| cannot("list", topic, &reason)));

        if self.args.form.output == Output::Json {
            let mut objects = Spool::default();
            for row in rows {
                let (_, answer) = row?;
                objects.push(&self.json(answer).await?)?;
            }
            if objects.is_empty() && self.omits_erased {
                return Err(Failure::failed("No remaining key has a value at that time, but erased keys are unknown."));
            }
            return Ok(print_array(objects)?);
        }

        let mut table = Table::new(&["KEY", "VALUE"])?;
        for row in rows {
            let (key, answer) = row?;
            let Some(record) = found(&answer) else { continue };
            let value = self.text(record).await?;
            table.push(&[key_cell(&key), cell(&value)])?;
        }
        Ok(table.print(records())?)
    }

    async fn json(&mut self, answer: GetValueResponse) -> Result<String, Failure> {
        let fields = match found(&answer) {
            Some(record) => [self.decode(record, Part::Key).await?, self.decode(record, Part::Value).await?],
            None => [None, None],
        };
        let value = CurrentValue::new(answer, fields);
        serde_json::to_string(&JsonAnswer { value, omits_erased: self.omits_erased }).map_err(Failure::failed)
    }

    /// Returns the value as `yeoul consume` prints it.
    async fn text(&mut self, record: &ValueRecord) -> Result<Vec<u8>, Failure> {
        let value = record.value.as_deref().unwrap_or_default();
        let value_format = self.args.value_format;
        let mut text = Vec::new();
        match value_format.filter(|format| *format != FieldType::Schema) {
            Some(format) => format.write(value, &mut text).map_err(Failure::Failed)?,
            None => match self.decode(record, Part::Value).await? {
                Some((_, Ok(json))) => text.extend(json.replace(['\n', '\r'], "").bytes()),
                Some((_, Err(why))) if value_format.is_none() => {
                    say(format_args!("Warning: cannot decode the value: {why}. The output has its bytes."));
                    text.extend(value);
                }
                Some((_, Err(why))) => return Err(undecodable(Part::Value, &why)),
                None if value_format.is_some() => return Err(undecodable(Part::Value, "it has no schema id")),
                None => text.extend(value),
            },
        }
        Ok(text)
    }

    async fn decode(&mut self, record: &ValueRecord, part: Part) -> Result<FieldJson, Failure> {
        if part == Part::Value && record.value.is_none() {
            return Ok(None);
        }
        let bytes = if part == Part::Key { &record.key[..] } else { record.value.as_deref().unwrap_or_default() };
        let headers = record.headers.iter().map(|header| (&*header.key, header.value.as_deref()));
        let Some(frame) = Frame::of(part, bytes, headers.clone()) else { return Ok(None) };

        // A row must not depend on the rows before it.
        let decoder = &mut self.decoders[part as usize];
        decoder.forget_longs();

        let decoded = decoder.decode(bytes, headers, |schema, payload| schema.to_json(payload)).await;
        Ok(match decoded.map_err(|error| undecodable(part, &error.0))? {
            Decoded::Plain => None,
            Decoded::Value(json) => Some((frame.id, Ok(json))),
            Decoded::Unknown(why) | Decoded::Invalid(why) => Some((frame.id, Err(why))),
        })
    }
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
            for_missing(&args.topic, topics.iter().filter_map(|it| it.name.as_deref()), &format!("topics list{flags}"));
        return format!("The topic `{}` does not exist. {hint}", args.topic);
    }

    // The broker suggests commands, but does not know how this user connects. An administrator has another login.
    let address = format!(" --bootstrap-server {}", shell_word(&args.brokers.bootstrap_server.join(",")));
    let commands = ["yeoul status", "yeoul scrub --status"];
    let text = with_flags(&error.to_string(), if error.is_denied() { &address } else { &flags });
    commands.iter().fold(text, |text, command| text.replace(command, &format!("{command}{flags}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_one_line_and_no_control_characters() {
        let cells = ["펜".as_bytes(), b"", b"a\nb", b"\x1b[0m", b"\xff"].map(cell);
        assert_eq!(cells, ["펜", r#""""#, r"a\nb", r"\x1B[0m", r"\xFF"]);
    }

    #[test]
    fn a_key_with_hidden_characters_has_the_escapes_that_a_lookup_accepts() {
        let cells = ["펜", "", "a\nb", "\u{feff}a"].map(|key| key_cell(key.as_bytes()));
        assert_eq!(cells, ["펜", r#""""#, r"a\x0Ab", r"\xEF\xBB\xBFa"]);
    }

    #[test]
    fn a_time_without_a_zone_is_in_utc() {
        for text in
            ["2026-11-27", "2026-11-27 00:00", "2026-11-27T00:00:00.000", "2026-11-27T09:00:00+09:00", "1795737600000"]
        {
            assert_eq!(parse_time(text), Ok(1_795_737_600_000), "{text}");
        }
        for text in ["", "yesterday", "20261127", "1795737600", "2026-13-01"] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_table_aligns_its_values_and_a_long_key_adds_little_padding() {
        let table = |keys: &[&str]| {
            let mut table = Table::new(&["KEY", "VALUE"]).unwrap();
            for key in keys {
                table.push(&[*key, "1"]).unwrap();
            }
            let mut printed = Vec::new();
            table.print(&mut printed).unwrap();
            String::from_utf8(printed).unwrap()
        };
        assert_eq!(table(&[]), "KEY  VALUE\n");
        assert_eq!(table(&["a", "paper"]), "KEY    VALUE\na      1\npaper  1\n");
        assert_eq!(table(&["볼펜", "paper"]), "KEY    VALUE\n볼펜   1\npaper  1\n");
        assert!(table(&[&"k".repeat(100_000), "a"]).len() < 100_200);
    }
}

//! `yeoul sql`: topics as tables in the user's DuckDB.
//!
//! The command reads the topics into private files of JSON lines, and starts `duckdb` with a view for each topic.
//! `docs/internals/decisions/lake.md#sql-on-topics` explains why.

pub mod duckdb;
mod lake;
mod memory;
mod output;
mod reader;

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use sql::catalog::{Catalog, LakeTable};
use sql::names::Scope;
use sql::projection::Projection;
use sql::query::{Query, SNAPSHOTS, borrows_offset};
use sql::scratch::Scratch;
use sql::{grouping, names, pitfalls, view};
use yeoul_tools::connection::{Brokers, Settings, block_on};
use yeoul_tools::schema_registry::RegistryFlag;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::interrupt::Interrupt;
use yeoul_tools::terminal::output::stdout;
use yeoul_tools::terminal::units::{counted, parse_size, size};
use yeoul_tools::{EncodingFlag, HELP};

use super::current_values::Tolerance;
use duckdb::DuckDb;
use output::Format;
use reader::{ReadError, Reader, Table};

const SCRATCH_PREFIX: &str = "yeoul-sql-";

const DEFAULT_CATALOG: &str = "http://127.0.0.1:8181";

const NO_CATALOG: &str = ". Start `yeoul lake`, or set --catalog to http://HOST:PORT, or to https://HOST:PORT with TLS";

const EXAMPLES: &str = "\
  yeoul sql 'select carrier, count(*) from flights group by all'
  yeoul sql 'select _offset, _timestamp, _key, dest from flights order by _timestamp desc limit 10'
  yeoul sql --bootstrap-server 127.0.0.1:9092 --output csv 'from flights join shop.orders using (carrier)'
  yeoul sql --output parquet 'from flights' > flights.parquet
  echo 'describe flights' | yeoul sql
  yeoul sql --topic flights";

/// The arguments of `sql`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct SqlArgs {
    /// Statements in DuckDB's SQL; each topic is a table with its fields, _partition, _offset, _timestamp, _key and
    /// _headers. A compacted topic has its current values, like current.TOPIC, and history.TOPIC has all records
    /// [default: standard input, or a prompt on a terminal]
    #[arg(value_name = "QUERY")]
    query: Option<String>,
    /// Format of the result
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: Format,
    /// Read only the newest records of each topic, up to this size as JSON [default: all records, which need space in
    /// $TMPDIR]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    newest: Option<u64>,
    /// Answer also if no majority of the controllers confirms the leaders; the newest records can be missing
    #[arg(long)]
    partial: bool,
    /// Answer also if a view is older than its yeoul.view.age.max.ms
    #[arg(long)]
    stale: bool,
    /// Topics, current.TOPIC or history.TOPIC for the prompt [default: all topics], or in addition to the topics of the
    /// query
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    topic: Vec<String>,
    /// Catalog of `yeoul lake`; if it answers, topics get the types of their tables, and queries can use
    /// lake.topics.NAME. With https://, it gets the login of --command-config [default: the profile's, or port 8181 of
    /// this machine]
    #[arg(long, value_name = "URL")]
    catalog: Option<String>,
    /// DuckDB's program [default: duckdb in $PATH or in ~/.duckdb/cli/latest]
    #[arg(long, value_name = "FILE")]
    duckdb: Option<PathBuf>,
    #[command(flatten)]
    encoding: EncodingFlag,
    #[command(flatten)]
    registry: RegistryFlag,
    #[command(flatten)]
    brokers: Brokers,
}

impl SqlArgs {
    /// Returns the text of the query, or `None` for the prompt.
    fn query_text(&self) -> Result<Option<String>, Failure> {
        match &self.query {
            None if io::stdin().is_terminal() => Ok(None),
            None => Ok(Some(self.encoding.read("-".as_ref())?)),
            Some(text) => Ok(Some(text.clone())),
        }
    }
}

/// Runs the command.
pub fn run(args: &SqlArgs) -> Result<(), Failure> {
    let program = duckdb::find(args.duckdb.as_deref(), "yeoul sql")?;
    let text = args.query_text()?;
    args.output.check(text.as_deref(), stdout().is_terminal()).map_err(Failure::Usage)?;

    // Each topic keeps a few files open.
    host::raise_open_files();
    block_on(async {
        let mut interrupt = Interrupt::listen()?;
        let reservation = memory::reserve()?;
        sql::scratch::remove_abandoned(SCRATCH_PREFIX, Duration::MAX);
        let scratch = Scratch::create(SCRATCH_PREFIX)?;
        let duckdb = DuckDb::new(program, &scratch, reservation.as_ref().map(|it| it.budget));

        let settings = Settings::read(args.brokers.command_config.as_deref(), &[])?;
        let url = args.catalog.clone().or_else(|| settings.named(config::CATALOG_URL));
        let url = url.as_deref().unwrap_or(DEFAULT_CATALOG);
        let login = interruptible(&mut interrupt, lake::login(url, &settings)).await?;
        let catalog = Catalog { url, login: login.as_ref() };
        let trust = if login.is_some() { lake::trust(&settings, &scratch)? } else { String::new() };
        let attach = trust + &catalog.attach();

        let connect = Reader::connect(&args.brokers, &settings, &args.registry, catalog, &scratch);
        let without_topics = Query::resolve(text.as_deref().unwrap_or_default(), &[]);
        let has_snapshots = without_topics.lake_tables.iter().any(|(namespace, _)| *namespace == SNAPSHOTS);
        let mut reader = match interruptible(&mut interrupt, connect).await {
            Err(failure) if has_snapshots && !matches!(failure, Failure::Interrupted(_)) => {
                let answer = answer_without_broker(args, &without_topics, catalog, &attach, &duckdb);
                return interruptible(&mut interrupt, answer).await;
            }
            Err(Failure::Failed(reason)) if !without_topics.lake_tables.is_empty() => {
                let way_on = format!("Without a broker, lake.{SNAPSHOTS}.TOPIC has the last commit of a table.");
                return Err(Failure::Failed(format!("{reason}\n{way_on}")));
            }
            reader => reader?,
        };
        reader.tolerance = Tolerance { former_leader: args.partial, limit: args.newest.is_some(), stale: args.stale };
        let Some(text) = text else {
            let tables = interruptible(&mut interrupt, read_for_prompt(args, reader)).await?;
            // A statement with a token must not appear on the screen.
            let attach = if login.is_some() { &attach } else { "" };
            return duckdb.prompt(&(views(&tables) + attach), args.output).await;
        };
        interruptible(&mut interrupt, answer(args, &text, reader, catalog, &attach, &duckdb)).await
    })
}

async fn interruptible<T>(
    interrupt: &mut Interrupt,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        biased;
        code = interrupt.exit_code() => Err(Failure::Interrupted(code)),
        result = work => result,
    }
}

/// Reads the topics of a query, and prints its result.
async fn answer(
    args: &SqlArgs,
    text: &str,
    mut reader: Reader<'_>,
    catalog: Catalog<'_>,
    attach: &str,
    duckdb: &DuckDb<'_>,
) -> Result<(), Failure> {
    let existing = reader.table_names();
    let query = Query::resolve(text, &existing);
    let topics = names::select(args.topic.iter().chain(&query.topics), &existing).map_err(Failure::Failed)?;

    // `--newest` counts the bytes of whole lines.
    if args.newest.is_none() && topics.len() == 1 {
        reader.projection = Projection::of(&query);
    }
    let tables = reader.read_tables(topics, args.newest).await?;
    for notice in tables.iter().flat_map(Table::notices) {
        say(format_args!("{notice}"));
    }

    let compacted = tables.iter().filter(|table| table.scope == Scope::CurrentWithoutOffsets);
    let compacted = Vec::from_iter(compacted.map(|table| table.name.as_str()));
    if borrows_offset(&query.text, &compacted) {
        return Err(missing_offset(compacted[0]));
    }

    let mut views = views(&tables);
    if query.lists_tables {
        views.extend(reader.user_topic_names().iter().map(|topic| view::placeholder(topic)));
    }

    let mut layouts: Vec<_> = tables.iter().map(|it| ("Topic", &it.name, it.rows.layout.clone())).collect();
    for (namespace, name) in BTreeSet::from_iter(&query.lake_tables) {
        let table =
            load_lake_table(catalog, namespace, name, Some(&reader.cluster_id)).await.map_err(Failure::Failed)?;
        layouts.push(("Table", name, table.layout()));
    }
    if !query.lake_tables.is_empty() {
        views.push_str(attach);
    }

    let answered = duckdb.query(&views, &grouping::keep_whole(&query.text), args.output, &existing).await;
    let has_failed = matches!(answered, Err(Failure::Failed(_)));
    for (kind, name, layout) in layouts {
        for notice in pitfalls::explain(&layout, text, has_failed) {
            say(format_args!("{kind} `{name}`: {notice}."));
        }
    }

    match (&answered, compacted.first()) {
        (Err(Failure::Failed(error)), Some(topic)) if names::misses_offset(error) => Err(missing_offset(topic)),
        _ => answered,
    }
}

fn missing_offset(topic: &str) -> Failure {
    Failure::Failed(format!(
        "The topic `{topic}` is compacted, so its name means the current values, without `_offset`. \
         Query history.{topic} for all records, as an erasure needs them, or current.{topic}. \
         For the column of another table, write TABLE._offset"
    ))
}

/// Prints the result of a query of the lake's last commits.
async fn answer_without_broker(
    args: &SqlArgs,
    query: &Query,
    catalog: Catalog<'_>,
    attach: &str,
    duckdb: &DuckDb<'_>,
) -> Result<(), Failure> {
    say(format_args!("Cannot use the brokers, so the query has only the lake's tables."));
    for (namespace, name) in &query.lake_tables {
        load_lake_table(catalog, namespace, name, None).await.map_err(Failure::Failed)?;
    }
    duckdb.query(attach, &grouping::keep_whole(&query.text), args.output, &[]).await
}

/// Loads a table of the lake, and says what it lacks, because DuckDB gives no sign.
async fn load_lake_table(
    catalog: Catalog<'_>,
    namespace: &str,
    name: &str,
    cluster_id: Option<&str>,
) -> Result<LakeTable, String> {
    let url = catalog.url;
    let table = match catalog.load(namespace, name).await {
        Ok(table) => table,
        Err(why) => {
            let is_running = why.kind() == io::ErrorKind::InvalidData || catalog.check().await.is_ok();
            let advice = if is_running { "" } else { NO_CATALOG };
            return Err(format!("Cannot load the table `{name}` from the catalog at {url}: {why}{advice}"));
        }
    };
    // A wrong path gives the same status as a missing table.
    if table.is_none()
        && let Err(why) = catalog.check().await
    {
        return Err(format!("No catalog answers at {url}: {why}{NO_CATALOG}"));
    }

    let table = table.ok_or_else(|| {
        format!(
            "The lake has no table `{name}`. A topic gets a table with the setting yeoul.table.enable=true. \
             With ACLs, the lake needs Read and DescribeConfigs on it"
        )
    })?;
    if cluster_id.is_some_and(|id| table.is_foreign(id)) {
        return Err(format!(
            "The table `{name}` at {url} belongs to another cluster. Check --catalog and --bootstrap-server"
        ));
    }

    for notice in table.notices(name).iter() {
        say(format_args!("Table `{name}`: {notice}."));
    }
    Ok(table)
}

/// Reads the topics for the prompt. DuckDB cannot request a topic later, so the default is all topics.
async fn read_for_prompt(args: &SqlArgs, mut reader: Reader<'_>) -> Result<Vec<Table>, Failure> {
    let mut tables = if args.topic.is_empty() {
        read_user_topics(&mut reader, args.newest).await?
    } else {
        let topics = names::select(args.topic.iter(), &reader.table_names()).map_err(Failure::Failed)?;
        reader.read_tables(topics, args.newest).await?
    };
    for table in &mut tables {
        table.rows.wrap_hidden_offsets();
    }

    for notice in tables.iter().flat_map(Table::notices) {
        say(format_args!("{notice}"));
    }
    let topics = counted(tables.len(), "topic");
    let bytes = size(tables.iter().map(|table| table.bytes).sum());
    say(format_args!(
        "Read {topics} ({bytes}). `show tables;` lists them. To see newer records, start the command again."
    ));
    if tables.iter().any(|table| table.scope == Scope::CurrentWithoutOffsets) {
        say(format_args!("A compacted topic has its current values. For all records, add --topic history.NAME."));
    }
    // An automatic ATTACH would make DuckDB download three extensions before each first prompt.
    if let Some(catalog) = reader.catalog.filter(|catalog| catalog.login.is_none()) {
        say(format_args!("For the tables lake.topics.NAME, enter: {}", catalog.attach().trim_end()));
    }
    Ok(tables)
}

/// Reads all topics except the internal topics. They share the limit, and a topic that cannot be read gets no table.
async fn read_user_topics(reader: &mut Reader<'_>, mut bytes_left: Option<u64>) -> Result<Vec<Table>, Failure> {
    let (topics, conflicts) = names::split_by_case(reader.user_topic_names());
    for topic in conflicts {
        say(format_args!("Topic `{topic}` has no table, because another name differs only by case. Use --topic."));
    }

    let skip = |error: ReadError| say(format_args!("{error}. The topic has no table."));
    let mut plans = Vec::new();
    for topic in &topics {
        plans.extend(reader.plan(topic).await.map_err(skip).ok());
    }
    // Small topics come first, so that large topics get the unused part of their shares.
    plans.sort_by_key(|plan| plan.snapshot.offsets());

    let mut tables = Vec::new();
    for (index, plan) in plans.iter().enumerate() {
        let share = bytes_left.map(|bytes| bytes / (plans.len() - index) as u64);
        let Ok(table) = reader.read(plan, share).await.map_err(skip) else { continue };
        bytes_left = bytes_left.map(|bytes| bytes.saturating_sub(table.bytes));
        tables.push(table);
    }
    Ok(tables)
}

fn views(tables: &[Table]) -> String {
    tables.iter().map(|table| view::create(&table.name, &table.rows, &table.paths())).collect()
}

//! SQL on topics. The broker reads the topics as the viewer, and a locked DuckDB in a child process runs the query.

mod page;
mod run;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use metadata::Topic;
use sql::names::Scope;
use sql::query::{Query, borrows_offset};
use sql::sandbox::{self, Export, Failure, Job};
use sql::{names, pitfalls, program, view};

pub(crate) use self::run::{DURATION_MAX, Run};
use crate::prelude::*;
use crate::routes::Access;
use crate::safety::may_be_foreign;
use crate::topics::{Gaps, Reach, is_compacted, is_internal, read_lines};

const QUERY_BYTES_MAX: usize = 10_000;
const TOPICS_MAX: usize = 8;
/// The topics of a query share this size as JSON.
const LINES_BYTES_MAX: u64 = 256_000_000;
/// SHOW TABLES lists at most this many topics that the query does not read.
const LISTED_MAX: usize = 1000;

pub(crate) fn routes(routes: &mut Routes) {
    routes.page("/sql", page::show);
    routes.form("/sql", page::submit).access = Access::Read;
    let doc = Doc("query", "Runs a SELECT statement on topics, for at most 30 seconds.");
    routes.json(Method::GET, "/sql", doc, preview);
    let doc = Doc("downloadQuery", "Returns the whole result of a SELECT statement as a file of at most 16 MiB.");
    routes.download("/sql/download", doc, "application/octet-stream", download);
}

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// A statement in DuckDB's SQL. Each topic is a table.
    q: String,
    /// If it is true, the query reads the newest part of a topic that exceeds the limits. By default, it then fails.
    newest: Option<bool>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "QueryResult")]
struct Answer {
    columns: Vec<ResultColumn>,
    /// At most 1,000 rows. Each value is null, or DuckDB's text with at most 1,000 characters and an ellipsis.
    rows: Vec<Vec<Option<String>>>,
    /// Whether the result has more rows.
    truncated: bool,
    tables: Vec<Table>,
    duration_ms: u64,
}

#[derive(Serialize, JsonSchema)]
struct ResultColumn {
    name: String,
    /// DuckDB's type, such as `BIGINT`.
    r#type: String,
}

/// A topic that the query has read.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "QueryTable")]
struct Table {
    topic: String,
    /// Whether the table has only the current value of each key.
    current: bool,
    messages: usize,
    /// False if the table has only the newest messages of the topic. That needs `newest`.
    complete: bool,
    /// Whether the table omits messages of an open transaction. It has all committed messages behind them.
    pending: bool,
    /// With `newest`, the number of messages above 4 MiB. Their rows have no key, no value and no headers.
    oversized: usize,
    /// With `current`, the number of messages without a key. They have no rows.
    keyless: usize,
    /// Why messages with a schema id are not decoded, in English. `_key` and `_value` have their bytes.
    undecoded: Option<String>,
    #[serde(flatten)]
    gaps: Gaps,
    /// The mixed columns and fields that the query may compare as text.
    compared_as_text: BTreeSet<String>,
    columns: Vec<ResultColumn>,
    #[serde(skip)]
    shown: Shown,
}

/// What the query of a page has read from a topic. The page's downloads read the same, or fail.
#[derive(Serialize, Deserialize)]
struct Shown {
    messages: usize,
    /// See [`read_lines`].
    ends: Vec<i64>,
    digest: String,
}

async fn preview(cx: Context, input: Input) -> Result<Answer> {
    let began = Instant::now();
    let (preview, tables) = execute(&cx, input.q, input.newest, &[], |job| job.preview()).await?;
    Ok(Answer {
        columns: preview.columns.into_iter().map(|(name, r#type)| ResultColumn { name, r#type }).collect(),
        rows: preview.rows,
        truncated: preview.is_truncated,
        tables,
        duration_ms: began.elapsed().as_millis() as u64,
    })
}

#[derive(Clone, Copy, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ResultFormat")]
enum Format {
    #[default]
    Csv,
    Xlsx,
    Parquet,
}

#[derive(Deserialize, JsonSchema)]
struct Download {
    /// A statement in DuckDB's SQL. Each topic is a table.
    q: String,
    /// As for a query.
    newest: Option<bool>,
    /// The default is `csv`.
    #[serde(rename = "as")]
    format: Option<Format>,
}

async fn download(cx: Context, input: Download) -> Result<Response> {
    export(cx, input, &[]).await
}

/// `shown` has an element for each table, or none.
async fn export(cx: Context, input: Download, shown: &[Shown]) -> Result<Response> {
    let (format, extension) = match input.format.unwrap_or_default() {
        Format::Csv => (Export::Csv, "csv"),
        Format::Xlsx => (Export::Cells, "xlsx"),
        Format::Parquet => (Export::Parquet, "parquet"),
    };
    let command = Some(command(&cx, &input.q).to_string());
    let (content, tables) = execute(&cx, input.q, input.newest, shown, move |job| file(job, format)).await?;
    for (table, shown) in tables.iter().zip(shown) {
        if !table.current && table.messages < shown.messages {
            return Err(Error::conflict(t!(cx, "Messages were deleted after the query. Run it again.")));
        }
        if table.messages != shown.messages || table.shown.digest != shown.digest {
            let text = t!(
                cx,
                "Topic {topic} has changed after the query, so the file would differ from the page. Run the query again, or use the command `yeoul sql`.",
                topic = name(&table.topic)
            );
            return Err(Error { command, ..Error::conflict(text) });
        }
    }

    // Only the name of the file can say that messages are missing.
    let newest = if tables.iter().all(|table| table.complete) { "" } else { "-of-newest-messages" };
    let small = if tables.iter().all(|table| table.oversized == 0) { "" } else { "-without-large-messages" };
    let fitting = if tables.iter().all(|table| table.gaps.misfits.is_empty()) { "" } else { "-without-misfits" };
    Ok(attachment(&format!("result{newest}{small}{fitting}.{extension}"), "application/octet-stream", content))
}

fn file(job: &Job, format: Export) -> Result<Vec<u8>, Failure> {
    let result = job.export(format)?;
    match format {
        Export::Csv => Ok(crate::csv::guarded(&result)),
        Export::Cells => sql::workbook::of_result(&result[..]).map_err(Failure::Rejected),
        Export::Parquet => Ok(result),
    }
}

/// Returns DuckDB's program, or an error with the command that installs it.
fn duckdb(cx: &Context) -> Result<PathBuf> {
    if let Some(path) = program::find() {
        return Ok(path);
    }

    let text =
        t!(cx, "Queries need the program `duckdb` in the broker's `PATH`. Run this command as the broker's user:");
    Err(Error { command: Some(program::INSTALL.to_owned()), ..Error::new(StatusCode::NOT_IMPLEMENTED, text) })
}

/// Reads the topics of a query, and passes the job to `finish` on a thread for blocking work.
async fn execute<T: Send + 'static>(
    cx: &Context,
    text: String,
    newest: Option<bool>,
    shown: &[Shown],
    finish: impl FnOnce(&Job) -> Result<T, Failure> + Send + 'static,
) -> Result<(T, Vec<Table>)> {
    if may_be_foreign(&cx.head().headers) {
        let text = t!(cx, "The query did not run, because another site can have sent it. Run it on the SQL page.");
        return Err(Error::new(StatusCode::FORBIDDEN, text));
    }
    let program = duckdb(cx)?;
    if text.trim().is_empty() || text.len() > QUERY_BYTES_MAX {
        let size = cx.bytes(QUERY_BYTES_MAX);
        return Err(Error::invalid(t!(cx, "Enter a query of at most {size}.", size = size)).field("q"));
    }

    let reach = if newest == Some(true) { Reach::Newest } else { Reach::Whole };
    let command = command(cx, &text).to_string();
    let work = |run: Arc<Run>| async move {
        let planning = cx.clone();
        let running = cx.clone();
        let plan = run.block(cx, move |_| Plan::new(&planning, &text)).await?;

        let mut views = String::new();
        let mut inputs = Vec::new();
        let mut tables = Vec::new();
        let bytes_max = LINES_BYTES_MAX / plan.tables.len().max(1) as u64;
        for (index, (table, topic, scope)) in plan.tables.iter().enumerate() {
            let ends = shown.get(index).map(|shown| &*shown.ends);
            let lines = read_lines(cx, &run, topic, *scope, reach, bytes_max, ends).await?;
            views += &view::create(table, &lines.rows, &lines.paths);

            let messages = lines.rows.count;
            let complete = lines.is_complete;
            let columns = view::columns(&lines.rows);
            let layout = lines.rows.layout.clone();
            let text = plan.text.clone();
            let compared_as_text = run.block(cx, move |_| Ok(pitfalls::compared_as_text(&layout, &text))).await?;
            tables.push(Table {
                topic: topic.name.to_string(),
                current: *scope != Scope::Records,
                messages,
                complete,
                pending: lines.is_pending,
                oversized: lines.oversized,
                keyless: lines.keyless,
                undecoded: lines.undecoded,
                gaps: Gaps::new(&lines.rows.misfits, &lines.rows.layout, lines.rows.has_raw_rows()),
                compared_as_text,
                columns: columns.into_iter().map(|(name, r#type)| ResultColumn { name, r#type }).collect(),
                shown: Shown { messages, ends: lines.ends, digest: lines.digest },
            });
            inputs.extend(lines.paths);
        }

        views += &plan.placeholders;
        let query = move |run: &Run| {
            let directory = run.directory();
            let must_stop = &|| run.must_stop();
            let job =
                Job { program: &program, directory, views: &views, inputs: &inputs, query: &plan.text, must_stop };
            finish(&job).map_err(|failure| explain(&running, &plan, failure))
        };
        Ok((run.block(cx, query).await?, tables))
    };
    Run::limited(cx, work).await.map_err(|error| {
        // After any other error, the command would fail too.
        let is_limit = error.status == StatusCode::BAD_REQUEST && error.field != Some("q");
        if is_limit { Error { command: Some(command), ..error } } else { error }
    })
}

/// Returns the command that runs a query without the limits.
fn command(cx: &Context, text: &str) -> Command {
    Command::new(cx, "sql").flag("--").flag(&text.replace("\r\n", "\n"))
}

/// A query with the topics that it reads.
struct Plan {
    text: String,
    /// The name, the topic and the scope of each table.
    tables: Vec<(String, Arc<Topic>, Scope)>,
    /// The views for SHOW TABLES.
    placeholders: String,
}

impl Plan {
    /// A topic that the viewer may not describe does not exist for the query.
    fn new(cx: &Context, text: &str) -> Result<Plan> {
        let image = cx.inspector().image();
        let all = image.topics.iter().map(|topic| topic.name.to_string());
        let visible: Vec<String> =
            all.filter(|name| cx.allows(Operation::Describe, ResourceType::Topic, name)).collect();
        let existing = names::tables(visible.clone());
        let query = Query::resolve(text, &existing);
        if !query.lake_tables.is_empty() {
            return Err(Error::invalid(t!(
                cx,
                "This page reads only topics. For the lake's tables, use the command `yeoul sql`."
            ))
            .field("q"));
        }

        let used = BTreeSet::from_iter(query.topics);
        if used.len() > TOPICS_MAX {
            return Err(Error::invalid(t!(cx, "A query can read at most {n} topics.", n = TOPICS_MAX)).field("q"));
        }
        let mut tables = Vec::new();
        for table in names::select(used.iter(), &existing).map_err(|why| rejected(&why))? {
            let (topic, scope) = names::topic_of(&table, visible.contains(&table));
            cx.require(Operation::Read, ResourceType::Topic, topic)?;
            let scope = scope.unwrap_or_else(|| Scope::of_bare_name(is_compacted(cx, topic)));
            if let Some(topic) = image.topics.by_name(topic).cloned() {
                tables.push((table, topic, scope));
            }
        }

        let compacted = tables.iter().filter(|(.., scope)| *scope == Scope::CurrentWithoutOffsets);
        let compacted = Vec::from_iter(compacted.map(|(table, ..)| table.as_str()));
        if borrows_offset(&query.text, &compacted) {
            return Err(missing_offset(cx, compacted[0]));
        }

        let listed = visible.iter().filter(|topic| !is_internal(topic));
        let listed = listed.take(if query.lists_tables { LISTED_MAX } else { 0 });
        let text = sql::grouping::keep_whole(&query.text);
        Ok(Plan { text, tables, placeholders: listed.map(|topic| view::placeholder(topic)).collect() })
    }
}

fn rejected(message: &str) -> Error {
    Error::invalid(html! { span lang="en" { (visible(message)) } }).field("q")
}

fn missing_offset(cx: &Context, topic: &str) -> Error {
    Error::invalid(t!(
        cx,
        "Topic {topic} is compacted, so its name means the current values, without `_offset`. Query history.{topic} for all messages, or current.{topic}. For the column of another table, write `TABLE._offset`.",
        topic = name(topic)
    ))
    .field("q")
}

fn explain(cx: &Context, plan: &Plan, failure: Failure) -> Error {
    let compacted = plan.tables.iter().find(|(.., scope)| *scope == Scope::CurrentWithoutOffsets);
    if let (Failure::Rejected(message), Some((topic, ..))) = (&failure, compacted)
        && names::misses_offset(message)
    {
        return missing_offset(cx, topic);
    }

    match failure {
        Failure::Rejected(message) => match program::missing_table(&message) {
            Some(topic) => {
                let topic = name(topic);
                let all = urls::topics();
                Error::invalid(t!(
                    cx,
                    "There is no topic named “{topic}”. [Show all topics](all).",
                    topic = topic,
                    all = all
                ))
                .field("q")
            }
            None => rejected(&message),
        },
        Failure::TooLarge => {
            let size = cx.bytes(sandbox::RESULT_BYTES_MAX);
            Error::invalid(t!(cx, "The result is larger than {size}. Use the command `yeoul sql`.", size = size))
        }
        Failure::Stopped => Run::timed_out(cx),
        Failure::Io(error) => Run::failed(cx, &error),
    }
}

//! The table of a topic in the lake: its columns, its freshness and its misfits.

use std::collections::BTreeMap;
use std::io;

use chrono::DateTime;
use columns::{Layout, property};
use metadata::Topic;
use sql::catalog::{Catalog, LakeTable};

use super::header::{Header, TopicTab, find, header, page};
use crate::prelude::*;
use crate::schemas::Registry;

pub(super) fn routes(routes: &mut Routes) {
    let doc = Doc("getTable", "Returns the state of the topic's table in the lake. It needs the permission `Read`.");
    routes.view("/topics/{name}/table", doc, gather, render);
}

#[derive(Serialize, JsonSchema)]
struct TopicTable {
    topic: Header,
    /// Whether a catalog answers at `yeoul.console.lake.url`.
    catalog_answers: bool,
    /// Null unless that lake has a table of this topic.
    table: Option<TableState>,
}

#[derive(Serialize, JsonSchema)]
struct TableState {
    /// The name in SQL.
    name: String,
    /// False if the lake keeps the table, but adds no more messages.
    is_filled: bool,
    /// The table has all messages that were acknowledged before this time, in milliseconds since 1970.
    /// `warnings` has the exceptions.
    complete_as_of_ms: Option<i64>,
    /// The number of offsets that the table lacked at its last commit.
    missing_offsets: u64,
    /// Why the table can lack messages, in English. Queries fail, unless an open transaction is the reason.
    delay: Option<String>,
    /// The lasting reasons why the rows differ from the topic, in English.
    warnings: Vec<String>,
    /// The number of messages that are in the error table instead.
    error_rows: u64,
    columns: Vec<TableColumn>,
    /// Whether `columns` omits some, because the viewer may not describe their schema.
    hides_columns: bool,
    #[serde(flatten)]
    gaps: Gaps,
}

#[derive(Serialize, JsonSchema)]
struct TableColumn {
    name: String,
    /// Iceberg's type, such as `list<long>`.
    r#type: String,
    /// While the column widens and queries cannot use it: the number of files that the lake must still rewrite.
    files_left: Option<u64>,
}

/// The reasons why columns lack values.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Gaps {
    pub misfits: Vec<Misfits>,
    /// Whether some fields have no column, because they exceed a limit.
    omits_fields: bool,
    /// Whether some values are only in `_value`, because they are not JSON objects.
    has_raw_rows: bool,
    /// The paths in `yeoul.table.columns` that match no field.
    unmatched_declarations: Vec<String>,
    /// Why rows can differ from what a consumer with a schema reads, in English.
    schema_warnings: Vec<String>,
}

/// The values that do not fit the declared type of a column.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Misfits {
    column: String,
    count: u64,
}

impl Gaps {
    pub(crate) fn new(misfits: &BTreeMap<String, u64>, layout: &Layout, has_raw_rows: bool) -> Gaps {
        let misfits = misfits.iter().map(|(column, count)| Misfits { column: column.clone(), count: *count });
        let unmatched_declarations = layout.unmatched.iter().cloned().collect();
        Gaps {
            misfits: misfits.collect(),
            omits_fields: layout.omits_fields,
            has_raw_rows,
            unmatched_declarations,
            schema_warnings: layout.schema_warnings.clone(),
        }
    }

    pub(crate) fn render(&self, cx: &Context, topic: &str) -> Html {
        html! {
            @for Misfits { column, count } in &self.misfits {
                div.note.warning {
                    p { (t!(cx, "Values that do not fit column {column} of {topic}: {count}. Sums miss them, and `_rest` has them. Change the type in `yeoul.table.columns`.",
                        column = name(column), topic = name(topic), count = cx.count(*count))) }
                }
            }
            @if self.has_raw_rows {
                div.note.warning {
                    p { (t!(cx, "Some values of {topic} are not valid JSON objects. Sums miss them, and `_value` has them.",
                        topic = name(topic))) }
                }
            }
            @for path in &self.unmatched_declarations {
                div.note.warning {
                    p { (t!(cx, "No field of {topic} matches {path} in `yeoul.table.columns` yet. Check its spelling and its path.",
                        topic = name(topic), path = name(path))) }
                }
            }
            @for warning in &self.schema_warnings {
                div.note.warning { p lang="en" { (name(topic)) ": " (visible(warning)) "." } }
            }
            @if self.omits_fields {
                div.note.warning {
                    p { (t!(cx, "Some fields of {topic} have no column, because their names are too many or too long. `_rest` has them.", topic = name(topic))) }
                }
            }
        }
    }
}

/// Returns the last commit of a topic's table, as far as the viewer may see it. It fails if no catalog answers.
pub(super) async fn peek(cx: &Context, topic: &Topic) -> io::Result<Option<LakeTable>> {
    last_commit(cx, topic, false).await
}

/// The catalog shows a table that the lake no longer fills only among its snapshots.
async fn last_commit(cx: &Context, topic: &Topic, is_snapshot: bool) -> io::Result<Option<LakeTable>> {
    let url = cx.inspector().config().monitoring.lake_url.clone().ok_or(io::ErrorKind::NotConnected)?;
    let catalog = Catalog::new(&url);
    let cluster_id = cx.inspector().cluster_id().unwrap_or_default();
    let found = if is_snapshot {
        catalog.load("snapshots", &topic.name).await?
    } else {
        catalog.peek(&topic.name, &cluster_id).await?
    };
    let Some(mut table) = found.filter(|table| !table.is_foreign(&cluster_id)) else { return Ok(None) };

    // The lake decodes with its own permissions, and a producer can name any schema.
    let writers = table.profile().unwrap_or_default().writers;
    table.hides_foreign_fields = !Registry::new(cx).may_describe_all(&writers).await;
    Ok(Some(table))
}

async fn gather(cx: Context, _: NoInput) -> Result<TopicTable> {
    let topic = find(&cx)?;
    // The names of the columns come from the messages.
    cx.require(Operation::Read, ResourceType::Topic, &topic.name)?;

    let found = peek(&cx, &topic).await;
    let catalog_answers = found.is_ok();
    let table = match found {
        Ok(Some(table)) => Some(state(&topic.name, &table, true)),
        Ok(None) => last_commit(&cx, &topic, true).await.ok().flatten().map(|table| state(&topic.name, &table, false)),
        Err(_) => None,
    };
    Ok(TopicTable { topic: header(&cx).await?, catalog_answers, table })
}

fn state(topic: &str, table: &LakeTable, is_filled: bool) -> TableState {
    let layout = table.layout();
    let widenings = table.widenings();
    let columns = layout.columns().iter().map(|column| TableColumn {
        name: column.name.clone(),
        r#type: column.kind.to_string(),
        files_left: widenings.get(&column.name).map(|widening| widening.files_left),
    });
    let own = |(name, kind): (&str, &str)| TableColumn { name: name.into(), r#type: kind.into(), files_left: None };
    let complete = table.property(property::COMPLETE_AS_OF).and_then(|time| DateTime::parse_from_rfc3339(time).ok());

    TableState {
        name: format!("lake.topics.{}", sql::tokens::identifier(topic)),
        is_filled,
        complete_as_of_ms: complete.map(|time| time.timestamp_millis()),
        missing_offsets: table.count(property::MISSING_OFFSETS),
        error_rows: table.count(property::ERROR_ROWS),
        delay: table.property(property::INCOMPLETE_REASON).map(str::to_owned),
        warnings: table.warnings(),
        columns: columns.chain(table.own_columns().into_iter().map(own)).collect(),
        hides_columns: table.hides_foreign_fields,
        gaps: Gaps::new(&table.misfits(), &layout, table.count(property::RAW_ROWS) > 0),
    }
}

fn render(cx: &Context, view: &TopicTable) -> Page {
    let body = html! {
        section #table data-live {
            @if let Some(table) = &view.table {
                h2 { (name(&table.name)) }
                (freshness(cx, table))
                @if table.error_rows > 0 {
                    div.note.warning {
                        p { (t!(cx, "Messages that the lake could not read: {count}. Sums miss them, and table {table} has them.",
                            count = cx.count(table.error_rows), table = name(&format!("{}.errors", view.topic.name)))) }
                    }
                }
                (table.gaps.render(cx, &view.topic.name))
                (column_list(cx, table))
                @if table.hides_columns {
                    p.note { (t!(cx, "Some columns are hidden, because you need the permission `Describe` for the subject of their schema.")) }
                }
            } @else if view.catalog_answers {
                p.empty { (t!(cx, "The lake has no table of this topic. To get one, set `yeoul.table.enable=true` for the topic.")) }
            } @else {
                p.empty { (t!(cx, "No lake answers. Start `yeoul lake` beside this broker, or set its address in `yeoul.console.lake.url`.")) }
            }
        }
    };
    page(cx, &view.topic, TopicTab::Table, body)
}

fn freshness(cx: &Context, table: &TableState) -> Html {
    html! {
        @if !table.warnings.is_empty() {
            div.note.warning { @for warning in &table.warnings { p lang="en" { (name(&table.name)) ": " (visible(warning)) "." } } }
        } @else if let Some(ms) = table.complete_as_of_ms {
            p { (t!(cx, "The table has all messages from before {time}.", time = cx.time(ms, Precision::Second))) }
        }
        @if !table.is_filled {
            p.note.warning { (t!(cx, "The lake no longer adds messages to this table. To continue, set `yeoul.table.enable=true` for the topic.")) }
        } @else if let Some(delay) = &table.delay {
            div.note.warning {
                p {
                    (t!(cx, "The table can differ from the topic."))
                    @if table.missing_offsets > 0 {
                        " " (t!(cx, "Missing offsets at the last commit: {count}.", count = cx.count(table.missing_offsets)))
                    }
                }
                p lang="en" { (visible(delay)) }
                p { (t!(cx, "Queries fail, unless an open transaction is the reason. `yeoul lake accept` accepts a loss that cannot be repaired.")) }
            }
        } @else {
            p { (t!(cx, "The lake adds the newest messages before each query, up to the first open transaction of each partition.")) }
        }
    }
}

fn column_list(cx: &Context, table: &TableState) -> Html {
    let rows = html! {
        @for column in &table.columns { tr {
            td { (name(&column.name)) }
            td {
                (name(&column.r#type))
                @if let Some(left) = column.files_left {
                    " " span.warning { (t!(cx, "Unavailable while it widens. Files left: {count}.", count = cx.count(left))) }
                }
            }
        } }
    };
    ui::table("columns", &[Column::text(t!(cx, "Column")), Column::text(t!(cx, "Column type"))], None, rows)
}

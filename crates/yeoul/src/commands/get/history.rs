//! `yeoul get --history`: prints each record of a key.

use std::io::Write;

use chrono::{DateTime, SecondsFormat};
use client::Cluster;
use client::reading::{Remote, Snapshot};
use console::HistoryRow;
use formats::decoder::{Decoder, Part};
use formats::remote::Client;
use host::Host;
use server::{Change, History};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::records;
use yeoul_tools::terminal::progress::waiting;
use yeoul_tools::terminal::table::Output;

use super::{GetArgs, Printer, Table, cell};
use crate::commands::current_values::{self, Tolerance};

const TITLES: [&str; 6] = ["TIME", "CHANGE", "VALUE", "REASON", "USER", "PUT"];

/// A record as the output needs it: the cells of a table, or one JSON object.
struct Line {
    partition: i32,
    timestamp: i64,
    cells: Vec<String>,
}

/// What a reading has found.
struct Found {
    lines: Vec<Line>,
    history: History,
    pending: bool,
}

/// Prints the rows on standard output, and what they can lack on standard error.
pub(super) async fn run(args: &GetArgs, cluster: &Cluster, registry: &Client, key: &str) -> Result<(), Failure> {
    let topic = &args.topic;
    let read = waiting(format!("reading {topic}"), read(args, cluster, registry, key)).await;
    let failed = |why: Failure| Failure::Failed(format!("Cannot read the topic `{topic}`: {}", why.into_reason()));
    let Found { mut lines, history, pending } = read.map_err(failed)?;

    // Within one partition, the offsets decide.
    if lines.iter().any(|line| line.partition != lines[0].partition) {
        lines.sort_by_key(|line| line.timestamp);
    }
    let rows = Vec::from_iter(lines.into_iter().map(|line| line.cells));

    match args.form.output {
        Output::Text if rows.is_empty() => {
            let period = if args.since.is_some() { " since that time" } else { "" };
            say(format_args!("The key has no records in topic `{topic}`{period}."));
        }
        Output::Text => {
            let mut table = Table::new(&TITLES)?;
            for row in &rows {
                table.push(row)?;
            }
            table.print(records())?;
        }
        Output::Json => {
            let missing = serde_json::json!(history.missing.map(|gap| gap.name()));
            let changes = rows.concat().join(",");
            writeln!(records(), "{{\"changes\":[{changes}],\"missing\":{missing},\"pending\":{pending}}}")?;
        }
    }

    if let Some(gap) = history.missing {
        say(format_args!("Warning: rows can be missing, because {gap}."));
    }
    if rows.is_empty() { Err(Failure::NoMatch) } else { Ok(()) }
}

async fn read(args: &GetArgs, cluster: &Cluster, registry: &Client, key: &str) -> Result<Found, Failure> {
    let topic = &args.topic;
    let source = &mut Remote::new(cluster);
    let snapshot = Snapshot::take(source, topic, None).await.map_err(Failure::failed)?;
    let settings = current_values::expiry_settings(&mut source.cluster, topic).await?;
    let mut history = History::new(key, args.since, &settings, Host::real().clock.now_ms());
    let mut reading = history.begin(source, &snapshot).await.map_err(Failure::failed)?;

    let mut keys = Decoder::new(registry.clone(), topic, Part::Key);
    let mut printer = Printer::new(args, registry);
    let mut lines = Vec::new();
    while let Some(batches) = reading.next(source).await.map_err(Failure::failed)? {
        batches.iter().try_for_each(|batch| history.add(batch)).map_err(Failure::Failed)?;
        let texts = current_values::key_texts(history.encoded_records(), &mut keys).await?;
        for row in history.take_rows(texts) {
            lines.push(line(&mut printer, row).await?);
        }
    }

    let tolerance = Tolerance { former_leader: args.partial, ..Tolerance::default() };
    let answer = reading.finish(source, lines).await.map_err(Failure::failed)?;
    let (lines, lacks) = answer.accept(|lack| tolerance.accepts(lack)).map_err(current_values::explain)?;
    for lack in &lacks {
        say(format_args!("Warning: {}.", current_values::notice(lack)));
    }
    Ok(Found { lines, history, pending: lacks.iter().any(|lack| Tolerance::default().accepts(lack)) })
}

async fn line(printer: &mut Printer<'_>, row: Change) -> Result<Line, Failure> {
    let record = &row.record;
    let mut line = Line { partition: record.partition, timestamp: record.timestamp, cells: Vec::new() };
    if printer.args.form.output == Output::Json {
        let fields = [printer.decode(record, Part::Key).await?, printer.decode(record, Part::Value).await?];
        line.cells.push(serde_json::to_string(&HistoryRow::new(row, fields)).map_err(Failure::failed)?);
        return Ok(line);
    }

    let time = DateTime::from_timestamp_millis(record.timestamp).filter(|_| record.timestamp >= 0);
    let time = time.map(|time| time.to_rfc3339_opts(SecondsFormat::Millis, true));
    let change = row.change.map(|it| if it == "0" || it.starts_with('-') { it } else { format!("+{it}") });
    let value = if record.value.is_some() { cell(&printer.text(record).await?) } else { "(deleted)".to_owned() };
    let shown = |text: Option<String>| text.map_or_else(|| "-".to_owned(), |text| cell(text.as_bytes()));
    line.cells = vec![shown(time), shown(change), value, shown(row.reason), shown(row.user), shown(row.put)];
    Ok(line)
}

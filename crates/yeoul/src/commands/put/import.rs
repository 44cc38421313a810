//! `yeoul put --import`: writes a file in parts, each of which is a put with an id of its own.
//!
//! The first part has a condition that always holds, and whose key is the digest of all rows. No other part starts
//! before it is decided. So the broker refuses a changed file under the same id before any row can count twice.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;

use client::Cluster;
use protocol::messages::{PutValuesRequest, PutValuesResponse, PutWrite};
use protocol::{ErrorCode, ledger};
use serde::Serialize;
use server::{InvalidField, PUT_BYTES_MAX, validate_put};
use sha2::{Digest, Sha256};
use text::visible;
use tokio::task::JoinSet;
use yeoul_tools::connection::block_on;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::interrupt::Interrupt;
use yeoul_tools::terminal::output::stdout;
use yeoul_tools::terminal::progress::Work;
use yeoul_tools::terminal::table::Output;

use super::rows::{self, Action, Row};
use super::{PutArgs, describe_refusal, explain, explain_unsent, holds, invalid, unreadable, unsent};

// The two limits decide which rows a part's id names. With other limits, an interrupted import could not continue.
const PART_WRITES_MAX: usize = 100;
const PART_BYTES_MAX: usize = PUT_BYTES_MAX / 4 * 3;
const PARTS_AT_ONCE: usize = 16;
const CONTINUE: &str = "the same command to continue the import. It writes nothing twice.";

/// A put with the rows of some lines.
struct Part {
    put: PutValuesRequest,
    first_line: u64,
    last_line: u64,
}

/// The counts of rows, and the JSON of the command.
#[derive(Default, Serialize)]
struct Summary {
    rows: usize,
    /// By this run.
    written: usize,
    /// By an earlier run, or by an attempt that got no answer.
    repeated: usize,
    refused: Vec<RefusedPart>,
}

#[derive(Serialize)]
struct RefusedPart {
    lines: [u64; 2],
    reason: String,
    key: String,
    #[serde(skip)]
    message: String,
}

/// Checks the whole file, writes it, and prints the counts.
pub fn run(args: &PutArgs, path: &Path) -> Result<(), Failure> {
    let text = args.encoding.open(path, config::file::LIST_BYTES_MAX).and_then(std::io::read_to_string);
    let text = text.map_err(|error| unreadable(path, &error))?;
    let located = |reason: String| unsent(&format!("{}: {}.", path.display(), visible(&reason)));
    let rows = rows::parse(&text).map_err(located)?;
    warn_of_texts(&rows);
    let mut summary = Summary { rows: rows.len(), ..Summary::default() };

    let template = args.put();
    let writes = writes_of(&template.writes[0], rows).map_err(located)?;
    let replaced = BTreeSet::from_iter(writes.iter().filter(|(_, it)| !it.is_addition).map(|(_, it)| it.key.clone()));
    let parts = split(&template, writes);
    // The last part has the longest id.
    if let Some(last) = parts.last() {
        let of_part = |it: InvalidField| InvalidField { message: format!("{} (in a part's put)", it.message), ..it };
        validate_put(&last.put).map_err(of_part).map_err(invalid)?;
    }

    let sent = block_on(async {
        let mut cluster = args.connect().await?;
        if !replaced.is_empty() && !args.accept_holds {
            holds::check(&mut cluster, &args.topic, &replaced).await?;
        }

        let mut interrupt = Interrupt::listen()?;
        let decided = Cell::new(0);
        let count = parts.len();
        let progress = || format!("importing: {} of {count} parts", decided.get());
        let mut work = Work::new("importing");
        tokio::select! {
            sent = work.follow(send(args, &cluster, parts, &mut summary, &decided), progress) => sent,
            code = interrupt.exit_code() => {
                say(format_args!("Repeat {CONTINUE}"));
                Err(Failure::Interrupted(code))
            }
        }
    });

    summary.refused.sort_by_key(|part| part.lines);
    for RefusedPart { lines: [first, last], message, .. } in &summary.refused {
        say(format_args!("Lines {first} to {last}: {message}"));
    }
    sent?;
    report(args.form.output, &summary)
}

/// A converter can have copied a cell such as `n/a` into JSON lines.
fn warn_of_texts(rows: &[Row]) {
    let is_integer = |value: &str| !value.starts_with('+') && value.parse::<i64>().is_ok();
    let is_text = |row: &&Row| matches!(&row.action, Action::Store(value) if !is_integer(value));
    let texts = Vec::from_iter(rows.iter().filter(is_text));
    if let Some(Row { line, .. }) = texts.first() {
        say(format_args!("No put can add to a text. Rows with a text: {}, first in line {line}.", texts.len()));
    }
}

/// Returns the valid write of each row, with its line. Each has the condition and the expiry of `template`.
fn writes_of(template: &PutWrite, rows: Vec<Row>) -> Result<Vec<(u64, PutWrite)>, String> {
    let mut writes = Vec::with_capacity(rows.len());
    for Row { line, key, action } in rows {
        let write = match action {
            Action::Store(value) => PutWrite { key, value: Some(value.into()), ..template.clone() },
            Action::Add(addend) => PutWrite { key, is_addition: true, addend, ..template.clone() },
        };
        let put = PutValuesRequest { writes: vec![write.clone()], ..PutValuesRequest::default() };
        validate_put(&put).map_err(|it| format!("line {line}: {}", it.message.replace("writes[0].", "")))?;
        writes.push((line, write));
    }
    Ok(writes)
}

/// Returns the parts, whose ids are that of `template` with `/1`, `/2` and so on.
fn split(template: &PutValuesRequest, writes: Vec<(u64, PutWrite)>) -> Vec<Part> {
    let mut digest = Sha256::new();
    for (_, write) in &writes {
        digest.update(ledger::encode(write));
    }
    let key = format!("import/{}", data_encoding::HEXLOWER.encode(&digest.finalize()));
    let seal = PutWrite { key, if_absent: true, is_check: true, ..PutWrite::default() };

    let mut parts: Vec<Part> = Vec::new();
    let mut bytes = 0;
    for (line, write) in writes {
        let write_bytes = write.key.len() + write.value.as_ref().map_or(0, |value| value.len());
        bytes += write_bytes;
        if let Some(part) = parts.last_mut()
            && part.put.writes.len() < PART_WRITES_MAX
            && bytes <= PART_BYTES_MAX
        {
            part.put.writes.push(write);
            part.last_line = line;
            continue;
        }

        let put = PutValuesRequest {
            topic: template.topic.clone(),
            writes: if parts.is_empty() { vec![seal.clone(), write] } else { vec![write] },
            id: template.id.as_ref().map(|id| format!("{id}/{}", parts.len() + 1)),
            reason: template.reason.clone().or(Some("import".to_owned())),
        };
        parts.push(Part { put, first_line: line, last_line: line });
        bytes = write_bytes;
    }
    parts
}

/// Sends the first part, and then several at once. Stops at the first part that gets no decision.
async fn send(
    args: &PutArgs,
    cluster: &Cluster,
    parts: Vec<Part>,
    summary: &mut Summary,
    decided: &Cell<usize>,
) -> Result<(), Failure> {
    let mut waiting = parts.into_iter();
    let mut running = JoinSet::new();
    let mut idle_clients = Vec::new();
    loop {
        let running_max = if decided.get() == 0 { 1 } else { PARTS_AT_ONCE };
        for part in waiting.by_ref().take(running_max - running.len()) {
            let (mut client, mut kept) = idle_clients.pop().unwrap_or_else(|| (cluster.share_connections(), None));
            running.spawn(async move {
                let response = client.put_values_through(&mut kept, &part.put).await;
                ((client, kept), part, response)
            });
        }

        let Some(ended) = running.join_next().await else { return Ok(()) };
        let (client, part, response) = ended.map_err(Failure::failed)?;
        idle_clients.push(client);

        let cause = match response {
            Ok(response) if response.error_code == 0 || response.refusal.is_some() => {
                summary.add(&part, &response);
                decided.set(decided.get() + 1);
                continue;
            }
            Ok(response) if decided.get() == 0 && response.error_code == ErrorCode::DuplicateResource.code() => {
                return Err(unsent(
                    "this id belongs to an import with other rows or flags. To continue that import, repeat its \
                     command with its file. A new import needs another --id, and adds each of its rows again.",
                ));
            }
            Ok(response) => explain(args, &response),
            Err(error) => explain_unsent(&error),
        };
        let Part { first_line, last_line, .. } = part;
        let place = format!("The import has stopped at lines {first_line} to {last_line}");
        let repair = format!("Remove the cause, and repeat {CONTINUE}");
        return Err(Failure::Failed(format!("{place}. The answer for this part:\n{cause}\n{repair}")));
    }
}

impl Summary {
    fn add(&mut self, part: &Part, response: &PutValuesResponse) {
        let rows = part.put.writes.iter().filter(|write| !write.is_check).count();
        match &response.refusal {
            Some(refusal) => self.refused.push(RefusedPart {
                lines: [part.first_line, part.last_line],
                reason: refusal.reason.clone(),
                key: refusal.key.clone(),
                message: describe_refusal(response),
            }),
            None if response.is_repeated => self.repeated += rows,
            None => self.written += rows,
        }
    }
}

fn report(output: Output, summary: &Summary) -> Result<(), Failure> {
    let Summary { rows, written, repeated, .. } = summary;
    let text = match output {
        Output::Json => serde_json::to_string(summary).map_err(Failure::failed)?,
        _ if *repeated == 0 => format!("Imported {written} of {rows} rows."),
        _ => format!("Imported {} of {rows} rows. {repeated} of them were written before.", written + repeated),
    };
    let printed = writeln!(stdout(), "{text}");

    // A closed pipe must not turn a refusal into exit code 0.
    if !summary.refused.is_empty() {
        say(format_args!(
            "The id keeps these refusals. Import all lines of these ranges again, corrected, with another --id."
        ));
        return Err(Failure::NoMatch);
    }
    Ok(printed?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts_of(rows: impl Iterator<Item = String>) -> Vec<Part> {
        let rows = rows::parse(&format!("key,value\n{}", String::from_iter(rows))).unwrap();
        let template = PutValuesRequest { id: Some("march".to_owned()), ..PutValuesRequest::default() };
        split(&template, writes_of(&PutWrite::default(), rows).unwrap())
    }

    #[test]
    fn each_row_is_in_one_valid_part() {
        let parts = parts_of((0..250).map(|number| format!("k{number},1\n")));

        let found = Vec::from_iter(parts.iter().map(|it| (it.put.id.as_deref().unwrap(), it.first_line, it.last_line)));
        assert_eq!(found, [("march/1", 2, 100), ("march/2", 101, 200), ("march/3", 201, 251)]);
        assert!(parts.iter().all(|part| validate_put(&part.put).is_ok()));
    }

    #[test]
    fn long_values_make_short_parts() {
        let parts = parts_of((0..5).map(|number| format!("k{number},{}\n", "0".repeat(20_000))));
        assert_eq!(Vec::from_iter(parts.iter().map(|part| part.last_line)), [3, 5, 6]);
    }

    #[test]
    fn a_change_of_any_row_changes_the_first_part_but_an_empty_line_does_not() {
        let first_put = |last: &str| {
            let rows = (0..250).map(|number| format!("k{number},1\n")).chain([last.to_owned()]);
            parts_of(rows).remove(0).put
        };
        assert_eq!(first_put("pen,1"), first_put("\npen,1"));
        assert_ne!(first_put("pen,1"), first_put("pen,2"));
    }
}

//! `yeoul get --watch`: prints the current values, and then each change.

use std::io::Write;

use bytes::Bytes;
use client::Cluster;
use client::reading::{ReadError, Remote};
use config::Overrides;
use console::{CurrentValue, WatchedValues};
use formats::decoder::{Decoder, Part};
use formats::remote::Client;
use host::Host;
use protocol::messages::ValueRecord;
use server::{Selection, ValueList, Watch, WatchEvent, Watcher};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::{records, stdout};
use yeoul_tools::terminal::table::Output;

use super::{GetArgs, Printer, cannot, cell, key_cell, list};
use crate::commands::current_values::{self, Room};

/// A larger transaction or batch leads to a new list.
const CHANGE_BYTES_MAX: usize = 256 << 20;

struct Terminal<'a> {
    args: &'a GetArgs,
    source: Remote,
    registry: &'a Client,
    keys: Decoder,
    host: Host,
}

/// Ends only with a failure or a signal.
pub(super) async fn run(args: &GetArgs, cluster: &Cluster, registry: &Client, keys: &[Bytes]) -> Result<(), Failure> {
    let decoder = Decoder::new(registry.clone(), &args.topic, Part::Key);
    let terminal = Terminal { args, source: Remote::new(cluster), registry, keys: decoder, host: Host::real() };
    let mut watch = Watch::new(terminal, &args.topic, args.selection(keys), CHANGE_BYTES_MAX);
    let mut printer = Printer::new(args, registry);

    print(&mut printer, watch.next().await?).await?;
    loop {
        let event = watch.next().await?;
        if event.is_reset && args.form.output == Output::Text {
            say(format_args!("The watch begins again. These values replace all earlier ones:"));
        }
        if event.is_reset || !event.rows.is_empty() {
            print(&mut printer, event).await?;
        }
    }
}

/// Writes an event at once, so that a reader of the output gets whole puts.
async fn print(printer: &mut Printer<'_>, WatchEvent { is_reset, rows, as_of_ms }: WatchEvent) -> Result<(), Failure> {
    if printer.args.form.output == Output::Json {
        let mut values = Vec::new();
        for (_, answer) in rows {
            let Some(record) = &answer.record else { continue };
            let fields = [printer.decode(record, Part::Key).await?, printer.decode(record, Part::Value).await?];
            values.push(CurrentValue::of_change(answer, fields));
        }
        let line = serde_json::to_string(&WatchedValues::new(is_reset, values, as_of_ms)).map_err(Failure::failed)?;
        return Ok(writeln!(stdout(), "{line}")?);
    }
    if is_reset {
        return printer.print_rows(rows).await;
    }

    let mut lines = String::new();
    for (key, answer) in rows {
        let Some(record) = &answer.record else { continue };
        let value = if record.value.is_some() { cell(&printer.text(record).await?) } else { "(deleted)".to_owned() };
        lines.push_str(&format!("{}  {value}\n", key_cell(&key)));
    }
    Ok(records().write_all(lines.as_bytes())?)
}

impl Watcher for Terminal<'_> {
    type Error = Failure;
    type Source = Remote;

    fn source(&mut self) -> &mut Remote {
        &mut self.source
    }

    async fn list(&mut self, selection: Selection) -> Result<ValueList, Failure> {
        let listed = list(self.args, &self.source.cluster, self.registry, selection, Room::Memory).await?;
        listed.load().map_err(|reason| cannot("list", &self.args.topic, &reason))
    }

    async fn key_texts(&mut self, records: Vec<ValueRecord>) -> Result<Vec<Option<String>>, Failure> {
        current_values::key_texts(records.iter().collect(), &mut self.keys).await
    }

    async fn settings(&mut self) -> Result<Overrides, Failure> {
        Ok(current_values::told_settings(&mut self.source.cluster, &self.args.topic).await?.unwrap_or_default())
    }

    fn now_ms(&self) -> i64 {
        self.host.clock.now_ms()
    }

    fn unread(&self, error: ReadError) -> Failure {
        Failure::Failed(format!("Cannot watch the topic `{}`: {error}", self.args.topic))
    }
}

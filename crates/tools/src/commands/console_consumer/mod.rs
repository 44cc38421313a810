//! `yeoul console-consumer` and `yeoul console-share-consumer`: print records as lines on standard output. They replace
//! `kafka-console-consumer` and `kafka-console-share-consumer`.

mod arguments;
mod decoding;
mod format;
mod internal;
mod json;
mod reader;
mod share_arguments;
mod window;

use std::borrow::Cow;
use std::io::{self, Write};
use std::time::Duration;

use client::{ClientError, ConsumerRecord};
use columns::key::Selector;
use tokio::time::timeout;

pub use arguments::ConsoleConsumerArgs;
use arguments::{Plan, Source, Writer};
use decoding::{Decoding, Texts};
use reader::Reader;
pub use share_arguments::ConsoleShareConsumerArgs;

use crate::automatic_topics::{reject_if_missing, report_if_missing};
use crate::connection::{block_on, connect, connect_in_background};
use crate::java;
use crate::scripts::{is_called_as_script, is_called_by_short_name};
use crate::terminal::failure::{Failure, say};
use crate::terminal::interrupt::{Interrupt, exit_on_second_signal};
use crate::terminal::output::{records, stdout};

/// The time limit for the last commit and for leaving the group.
/// Other members wait for the partitions, and the user waits for the prompt.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The size of a write to the output. Decoded records can be much larger than their poll.
const WRITE_BYTES: usize = 1 << 20;

/// The hint that Kafka's tool prints on standard error if the classic protocol is used.
const PROTOCOL_HINT: &str = "The consumer rebalance protocol (KIP-848) is production-ready! Set group.protocol=consumer to try it out. \
     See https://kafka.apache.org/documentation/#consumer_rebalance_protocol";

/// Prints records until the maximum number, the timeout, the end of the output or a stop signal.
pub fn run(args: ConsoleConsumerArgs) -> Result<(), Failure> {
    block_on(consume(args.plan()?))
}

/// Like [`run`], in a share group.
pub fn run_in_share_group(args: ConsoleShareConsumerArgs) -> Result<(), Failure> {
    block_on(consume(args.plan()?))
}

async fn consume(plan: Plan) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    exit_on_second_signal(CLOSE_TIMEOUT * 2)?;
    // Yeoul brokers do not support this protocol yet, so only the name of Kafka's script leads to its hint.
    if plan.suggests_new_protocol && is_called_as_script() {
        say(format_args!("{PROTOCOL_HINT}"));
    }

    let mut printer = Printer { plan, written: 0, polled: Vec::new(), was_printed: Vec::new() };
    let end = printer.print(&mut interrupt).await;

    say(format_args!("Processed a total of {} messages", printer.written));
    if printer.plan.print_shutdown_event {
        writeln!(stdout(), "shutdown_complete")?;
    }
    end
}

struct Printer {
    plan: Plan,
    written: u64,
    /// The records of the last poll. A signal can arrive while they wait for a schema, and the group must not lose
    /// them.
    polled: Vec<ConsumerRecord>,
    /// For each finished record of `polled`, whether it was printed or skipped.
    was_printed: Vec<bool>,
}

/// The reason why the command stops reading.
enum End {
    Enough,
    /// The records cannot be read, for this reason. Like Kafka's tool, the command returns success.
    /// A missing permission belongs here only under the name of Kafka's script. For `yeoul consume`, only the
    /// timeout does.
    CannotRead(String),
    Failed(Failure),
}

impl From<ClientError> for End {
    fn from(error: ClientError) -> End {
        let is_failure = error.is_no_cluster() || (error.is_denied() && !is_called_as_script());
        if is_failure || is_called_by_short_name("consume") {
            End::Failed(error.into())
        } else {
            End::CannotRead(error.to_string())
        }
    }
}

impl Printer {
    async fn print(&mut self, interrupt: &mut Interrupt) -> Result<(), Failure> {
        let (mut consumer, mut decoding) = tokio::select! {
            consumer = consumer(&self.plan) => consumer?,
            code = interrupt.exit_code() => return Err(Failure::Interrupted(code)),
        };

        let end = tokio::select! {
            end = self.print_records(&mut consumer, &mut decoding) => end,
            code = interrupt.exit_code() => End::Failed(Failure::Interrupted(code)),
        };

        self.finish(&mut consumer);
        close(consumer).await;
        match end {
            End::Enough => Ok(()),
            End::CannotRead(reason) => {
                tracing::error!("Error processing message, terminating consumer process: {reason}");
                Ok(())
            }
            End::Failed(failure) => Err(failure),
        }
    }

    async fn print_records(&mut self, consumer: &mut Reader, decoding: &mut Decoding) -> End {
        let mut selector = self.plan.key.as_deref().map(Selector::new);
        while self.plan.max_messages.is_none_or(|max| self.written < max) {
            self.polled = match next(consumer, self.plan.timeout).await {
                Ok(Some(records)) => records,
                Ok(None) => return End::CannotRead("no record arrived before the timeout".to_owned()),
                Err(End::Enough) if selector.is_some() && self.written == 0 => return End::Failed(Failure::NoMatch),
                Err(end) => return end,
            };
            if let Some(selector) = &mut selector
                && let Err(failure) = self.keep_key(selector, decoding).await
            {
                return End::Failed(failure);
            }
            if let Err(failure) = self.write(decoding).await {
                return End::Failed(failure);
            }
            self.finish(consumer);
        }
        End::Enough
    }

    /// Drops the polled records with other keys.
    async fn keep_key(&mut self, selector: &mut Selector, decoding: &mut Decoding) -> Result<(), Failure> {
        for record in std::mem::take(&mut self.polled) {
            if decoding.has_key(&record, selector).await? {
                self.polled.push(record);
            }
        }
        Ok(())
    }

    /// Returns the records that were not printed or skipped to the consumer.
    fn finish(&mut self, consumer: &mut Reader) {
        consumer.finish(&std::mem::take(&mut self.polled), &std::mem::take(&mut self.was_printed));
    }

    /// Prints the polled records, up to the limit or the first failure.
    async fn write(&mut self, decoding: &mut Decoding) -> Result<(), Failure> {
        let left = self.plan.max_messages.map_or(u64::MAX, |max| max - self.written);
        let selected = self.polled.len().min(usize::try_from(left).unwrap_or(usize::MAX));

        let mut lines = Vec::new();
        let mut formatted = Vec::new();
        decoding.next_poll();
        for index in 0..selected {
            let record = &self.polled[index];
            let result = decoding.decode(record).await.and_then(|texts| self.format(record, texts, &mut lines));
            formatted.extend(result.as_ref().ok());
            if result.is_err() || lines.len() >= WRITE_BYTES || index + 1 == selected {
                // A record counts as finished only after the write, so the group delivers unwritten records again.
                flush(&mut lines)?;
                self.written += formatted.len() as u64;
                self.was_printed.append(&mut formatted);
            }
            result?;
        }
        Ok(())
    }

    /// Appends a record to the lines. Returns false if it skips the record.
    fn format(
        &self,
        record: &ConsumerRecord,
        texts: Result<Texts, String>,
        lines: &mut Vec<u8>,
    ) -> Result<bool, Failure> {
        let written = texts.and_then(|texts| match &self.plan.writer {
            Writer::Lines(writer) => writer.write(&with_texts(record, texts), lines),
            Writer::LinesAndLog(writer) => {
                log(record);
                writer.write(&with_texts(record, texts), lines)
            }
            Writer::Json(writer) => writer.write(record, texts, lines),
            Writer::Internal(internal) => internal.write(record, lines),
            Writer::Nothing => Ok(()),
        });

        match written {
            Err(reason) if self.plan.skip_errors => {
                let action = if matches!(self.plan.source, Source::Share(..)) { "rejecting" } else { "skipping" };
                tracing::error!("Error processing message, {action} this message: {reason}");
                Ok(false)
            }
            Err(reason) => Err(Failure::Failed(reason)),
            Ok(()) => Ok(true),
        }
    }
}

fn flush(lines: &mut Vec<u8>) -> io::Result<()> {
    let mut out = records();
    let printed = out.write_all(lines).and_then(|()| out.flush());
    lines.clear();
    printed.inspect_err(|_| say(format_args!("Unable to write to standard out, closing consumer.")))
}

fn with_texts(record: &ConsumerRecord, [key, value]: Texts) -> Cow<'_, ConsumerRecord> {
    let mut record = Cow::Borrowed(record);
    if let Some(key) = key.json {
        record.to_mut().key = Some(key.into());
    }
    if let Some(value) = value.json {
        record.to_mut().value = Some(value.into());
    }
    record
}

fn log(record: &ConsumerRecord) {
    let text = |bytes: &Option<bytes::Bytes>| {
        bytes.as_ref().map_or("null".into(), |bytes| java::text::utf8(bytes).into_owned())
    };
    let time = record.timestamp;
    let key = text(&record.key);
    let value = text(&record.value);
    tracing::info!("{:?}:{time}, key:{key}, value:{value}", record.timestamp_type);
}

async fn consumer(plan: &Plan) -> Result<(Reader, Decoding), Failure> {
    let cluster = match plan.source {
        Source::Window(_) => connect(&plan.servers, plan.client.clone()).await?,
        // The timeout is a success, so it must not hide that no broker answers.
        _ if plan.timeout.is_some() && is_called_by_short_name("consume") => {
            connect(&plan.servers, plan.client.clone()).await?
        }
        _ => connect_in_background(&plan.servers, plan.client.clone()).await?,
    };
    let decoding = Decoding::new(&plan.decoding, &cluster)?;

    match plan.source.topic() {
        Some(topic) if !plan.consumer.creates_topics => reject_if_missing(&plan.servers, &plan.client, topic).await?,
        Some(topic) if !is_called_as_script() => report_if_missing(&plan.servers, &plan.client, topic).await,
        _ => {}
    }
    Ok((Reader::new(cluster, plan.consumer.clone(), &plan.source).await?, decoding))
}

/// Returns the next records, or `None` after the timeout.
async fn next(consumer: &mut Reader, limit: Option<Duration>) -> Result<Option<Vec<ConsumerRecord>>, End> {
    let some_records = async {
        loop {
            let records = consumer.poll().await?;
            if !records.is_empty() {
                return Ok(records);
            }
        }
    };

    match limit {
        Some(limit) => timeout(limit, some_records).await.ok().transpose(),
        None => some_records.await.map(Some),
    }
}

async fn close(consumer: Reader) {
    match timeout(CLOSE_TIMEOUT, consumer.close()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!("the consumer could not leave its group: {error}"),
        Err(_) => tracing::warn!("the consumer could not leave its group in time"),
    }
}

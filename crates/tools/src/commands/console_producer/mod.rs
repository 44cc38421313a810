//! `yeoul console-producer`: produces the lines of standard input as records. Replaces `kafka-console-producer`.

mod arguments;
mod encoding;
mod input;
mod lines;
mod placing;
mod schemas;
mod stall;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{ClientError, Cluster, DeliveryResult, Producer, ProducerRecord, Receipt};
use config::keys::topic::MAX_MESSAGE_BYTES;
use formats::decoder::Part;
use protocol::ErrorCode;
use text::shell_word;
use tokio::time::{sleep, timeout};

pub use arguments::ConsoleProducerArgs;
use arguments::Plan;
pub use encoding::SchemaChoice;
use lines::KEEP_BYTES;
use placing::Target;
use schemas::Schemas;
use stall::Counts;

use crate::automatic_topics::create_if_missing;
use crate::connection::{Brokers, block_on, connect, now_ms};
use crate::scripts::is_called_as_script;
use crate::terminal::failure::{Failure, say};
use crate::terminal::interrupt::{Interrupt, exit_on_second_signal};
use crate::terminal::units::counted;

/// How long the first record may wait for the topic's metadata after a stop signal.
const LOOKUP_GRACE: Duration = Duration::from_secs(1);
const BULK_BATCH_BYTES: usize = 256 << 10;

/// Sends every line. Fails if a record could not be delivered.
pub fn run(args: ConsoleProducerArgs) -> Result<(), Failure> {
    let brokers =
        Brokers { bootstrap_server: args.bootstrap_server.clone(), command_config: args.command_config.clone() };
    block_on(produce(args.plan()?, &brokers))
}

async fn produce(mut plan: Plan, brokers: &Brokers) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    exit_on_second_signal(arguments::shutdown_timeout(&plan))?;

    let cluster = tokio::select! {
        cluster = connect(&plan.servers, plan.client.clone()) => cluster?,
        code = interrupt.exit_code() => return Err(Failure::Interrupted(code)),
    };
    let schemas = tokio::select! {
        schemas = Schemas::new(&plan, &cluster) => schemas?,
        code = interrupt.exit_code() => return Err(Failure::Interrupted(code)),
    };

    // Kafka's tool does not report new topics, and always hashes the key.
    let mut lookup = (!is_called_as_script()).then(|| cluster.share_connections());
    if let Some(cluster) = &mut lookup
        && plan.follows_key
        && plan.format.parses_key()
    {
        plan.producer.partitioner = tokio::select! {
            partitioner = Box::pin(placing::partitioner_of_topic(cluster, &plan.topic)) => partitioner,
            code = interrupt.exit_code() => return Err(Failure::Interrupted(code)),
        };
    }

    // A lookup of a key reads its whole batch.
    if let Some(cluster) = &mut lookup
        && plan.adapts_batches
        && !(plan.has_one_key || plan.format.parses_key())
        && input::is_large_file()
        && let Some(bytes) = Box::pin(bulk_batch_bytes(cluster, &plan)).await
    {
        plan.producer.batch_bytes = bytes;
    }

    let counts = Counts::default();
    let linger = plan.producer.linger;
    let describe = format!("yeoul topics --describe --topic {}{}", shell_word(&plan.topic), brokers.flags());
    let stall = stall::watch(&counts, linger, &describe, Interrupt::listen()?);
    let mut sender = Sender::new(Producer::new(cluster, plan.producer.clone()), lookup, plan, schemas, &counts);

    let send = async {
        let end = sender.send_input(&mut interrupt).await;
        sender.finish(end).await
    };
    tokio::select! {
        end = send => end,
        failure = stall, if !is_called_as_script() => Err(failure),
    }
}

/// Returns the size for the batches of a large file, or `None` if the broker does not tell the topic's limit.
async fn bulk_batch_bytes(cluster: &mut Cluster, plan: &Plan) -> Option<usize> {
    let setting = timeout(LOOKUP_GRACE, cluster.topic_setting(&plan.topic, MAX_MESSAGE_BYTES.name)).await;
    let topic_bytes_max: usize = setting.ok()?.ok()?.parse().ok()?;
    // A codec can enlarge a batch.
    let bytes = BULK_BATCH_BYTES.min(topic_bytes_max.min(plan.producer.request_bytes_max) / 2);
    Some(bytes.max(plan.producer.batch_bytes))
}

/// A producer and the records without a result.
struct Sender<'a> {
    producer: Producer,
    /// Looks for the topic and for the partition of `--key` before the first record.
    lookup: Option<Cluster>,
    /// The result of that search.
    target: Option<Target>,
    plan: Plan,
    schemas: Schemas,
    counts: &'a Counts,
    receipts: VecDeque<(RecordFacts, Receipt)>,
    /// The number of the current line, from 1.
    line_number: u64,
    /// The line of the last record with a result.
    finished_line: u64,
    failed: u64,
    last_error: Option<String>,
    /// Whether other records would fail too.
    is_fatal: bool,
}

/// The facts that the error message about a record contains.
struct RecordFacts {
    line_number: u64,
    key_bytes: Option<usize>,
    value_bytes: Option<usize>,
}

impl<'a> Sender<'a> {
    fn new(
        producer: Producer,
        lookup: Option<Cluster>,
        plan: Plan,
        schemas: Schemas,
        counts: &'a Counts,
    ) -> Sender<'a> {
        Sender {
            producer,
            lookup,
            target: None,
            plan,
            schemas,
            counts,
            receipts: VecDeque::new(),
            line_number: 0,
            finished_line: 0,
            failed: 0,
            last_error: None,
            is_fatal: false,
        }
    }

    /// Sends lines until the input ends or a signal arrives.
    async fn send_input(&mut self, interrupt: &mut Interrupt) -> Result<(), Failure> {
        let mut input = input::lines(self.plan.encoding, self.plan.producer.request_bytes_max)?;
        let mut interrupted = Ok(());
        let mut interrupt_of_first = Interrupt::listen()?;
        while !self.is_fatal {
            let lines = tokio::select! {
                lines = input.recv() => lines,
                code = interrupt.exit_code(), if interrupted.is_ok() => {
                    interrupted = Err(Failure::Interrupted(code));
                    // Send the lines that were already read, but read no more.
                    input.close();
                    continue;
                }
                () = self.next_result(), if !self.receipts.is_empty() => continue,
            };
            let Some(lines) = lines else { break };
            self.send_lines(&lines?, &mut interrupt_of_first).await?;
        }
        interrupted
    }

    async fn send_lines(&mut self, lines: &[Bytes], interrupt: &mut Interrupt) -> Result<(), Failure> {
        for line in lines {
            self.line_number += 1;
            if !self.plan.takes_each_line && self.plan.format.is_empty(line) {
                continue;
            }

            self.counts.lines.update(|lines| lines + 1);
            if self.counts.lines.get() == 1 {
                self.send_first(line, interrupt).await?;
            } else {
                self.send_line(line).await?;
            }
            if self.is_fatal {
                break;
            }
        }
        Ok(())
    }

    /// Sends the first line. A signal stops the search for a topic that may never exist.
    async fn send_first(&mut self, line: &Bytes, interrupt: &mut Interrupt) -> Result<(), Failure> {
        let interrupted = async {
            let code = interrupt.exit_code().await;
            sleep(LOOKUP_GRACE).await;
            code
        };
        let send = async {
            if let Some(cluster) = &mut self.lookup {
                create_if_missing(cluster, &self.plan.topic).await?;
            }
            self.send_line(line).await
        };
        tokio::select! {
            sent = send => sent,
            code = interrupted => Err(Failure::Interrupted(code)),
        }
    }

    async fn send_line(&mut self, line: &Bytes) -> Result<(), Failure> {
        if let Some(error) = self.plan.error.take() {
            return Err(error);
        }

        let number = self.line_number;
        let parts = self.plan.format.parse(line, number).map_err(Failure::Failed)?;
        // A part of indented JSON would replace the value of its key. Later lines without a key can be those of a log.
        if !self.plan.takes_each_line && (parts.key.is_some() || self.counts.lines.get() == 1) {
            parts.check_not_indented(number).and_then(|()| parts.check_not_quoted(number)).map_err(Failure::Failed)?;
        }

        let mut parts = parts.typed(self.plan.key_type, self.plan.value_type, number).map_err(Failure::Failed)?;
        if let Some(value) = parts.value {
            parts.value = Some(self.schemas.encode(&self.plan, Part::Value, value, &parts.headers, number).await?);
        }

        if let Some(mut cluster) = self.lookup.take()
            && self.plan.has_one_key
            && let Some(key) = parts.key.clone()
        {
            self.target = Some(Box::pin(placing::target(&mut cluster, &self.plan, &mut self.schemas, key)).await?);
        }
        if let Some(target) = &self.target {
            parts.key = Some(target.key.clone());
            parts.headers.extend(target.header.clone());
        } else if let Some(key) = parts.key {
            parts.key = Some(self.schemas.encode(&self.plan, Part::Key, key, &parts.headers, number).await?);
        }

        let facts = RecordFacts {
            line_number: number,
            key_bytes: parts.key.as_ref().map(Bytes::len),
            value_bytes: parts.value.as_ref().map(Bytes::len),
        };
        let record = ProducerRecord {
            topic: self.plan.topic.clone(),
            partition: self.target.as_ref().and_then(|it| it.partition),
            key: parts.key,
            value: parts.value,
            headers: parts.headers,
            timestamp: now_ms().max(self.target.as_ref().map_or(0, |it| it.timestamp_ms_min)),
        };
        let receipt = self.producer.send(record).await;
        self.receipts.push_back((facts, receipt));

        if self.plan.sync {
            self.producer.flush().await;
        }
        self.handle_known_results();
        Ok(())
    }

    /// Waits for the result of the oldest record.
    async fn next_result(&mut self) {
        let Some((_, receipt)) = self.receipts.front() else { return };
        let result = receipt.result().await;
        self.handle_first(result);
    }

    fn handle_known_results(&mut self) {
        while let Some(result) = self.receipts.front().and_then(|(_, receipt)| receipt.try_result()) {
            self.handle_first(result);
        }
    }

    fn handle_first(&mut self, result: DeliveryResult) {
        self.counts.results.update(|results| results + 1);
        let facts = self.receipts.pop_front().map(|(facts, _)| facts);
        self.handle(facts, result.err());
    }

    fn handle(&mut self, facts: Option<RecordFacts>, error: Option<Arc<ClientError>>) {
        let Some(facts) = facts else { return };
        self.finished_line = self.finished_line.max(facts.line_number);
        let Some(error) = error else { return };
        let error_text = error.to_string();

        // All records of a batch have the same error, so it is logged once.
        // `finish` reports the number of failed records.
        if self.last_error.as_ref() != Some(&error_text) {
            let text = |bytes: Option<usize>| bytes.map_or("null".to_owned(), |bytes| format!("{bytes} bytes"));
            let line = if is_called_as_script() { String::new() } else { format!(" (line {})", facts.line_number) };
            tracing::error!(
                "Error when sending message to topic {} with key: {}, value: {} with error: {error_text}{line}",
                self.plan.topic,
                text(facts.key_bytes),
                text(facts.value_bytes),
            );
            self.last_error = Some(error_text);
        }

        self.failed += 1;
        self.is_fatal |= self.plan.sync || !is_about_the_record(&error);
    }

    /// Waits for the results of all records. `end` is the reason why the input has ended.
    async fn finish(mut self, end: Result<(), Failure>) -> Result<(), Failure> {
        while let Some((_, receipt)) = self.receipts.front() {
            let result = tokio::select! {
                biased;
                result = receipt.result() => result,
                () = self.producer.flush() => receipt.result().await,
            };
            self.handle_first(result);
        }

        let result = self.report(end);
        self.producer.close().await;
        result
    }

    /// Tells a user who repairs the input which records must not be sent again.
    fn report(&self, end: Result<(), Failure>) -> Result<(), Failure> {
        let records = self.counts.lines.get();
        let skipped = self.line_number - records;
        let undelivered = format!("{} of {records} records were not delivered", self.failed);
        match end {
            Err(Failure::Failed(reason)) if !is_called_as_script() => {
                let written = self.counts.results.get() - self.failed;
                let outcome = match (written, self.failed) {
                    (0, 0) => "Nothing was written".to_owned(),
                    (1, 0) => format!("1 record was written, from line {}", self.finished_line),
                    (_, 0) => format!("The first {written} records were written, up to line {}", self.finished_line),
                    _ => format!("{undelivered}, and {written} written"),
                };
                Err(Failure::Failed(format!("{reason}\n{outcome}.")))
            }
            _ if self.failed > 0 => Err(Failure::Failed(undelivered)),
            Ok(()) if records == 0 && skipped > 0 => {
                Err(Failure::Failed(format!("Nothing was written, because each line is empty. {KEEP_BYTES}")))
            }
            Ok(()) if skipped > 0 => {
                say(format_args!("Skipped {}.", counted(skipped as usize, "empty line")));
                Ok(())
            }
            end => end,
        }
    }
}

/// Returns whether the error concerns only this record, so that other records can succeed.
fn is_about_the_record(error: &ClientError) -> bool {
    let codes = [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge, ErrorCode::InvalidRecord];
    error.code().is_some_and(|code| codes.contains(&code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_is_too_large_does_not_stop_the_others() {
        assert!(is_about_the_record(&ClientError::refused(ErrorCode::MessageTooLarge)));
        assert!(!is_about_the_record(&ClientError::refused(ErrorCode::TopicAuthorizationFailed)));
        assert!(!is_about_the_record(&ClientError::Disconnected("h:1".to_owned())));
    }
}

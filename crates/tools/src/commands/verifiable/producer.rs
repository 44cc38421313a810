//! `yeoul verifiable-producer`: produces numbered records and prints the result of each. Replaces
//! `kafka-verifiable-producer`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use client::{ClientOptions, Delivery, DeliveryResult, Producer, ProducerOptions, ProducerRecord, Receipt};
use config::keys::client::*;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::{NoFields, print_event};
use crate::commands::HELP;
use crate::connection::{Settings, block_on, check_no_transactions, connect_in_background, now_ms, producer_options};
use crate::java::exceptions::class;
use crate::send_rate::due;
use crate::terminal::failure::Failure;
use crate::terminal::interrupt::{Interrupt, exit_on_second_signal};

const EXAMPLES: &str = "\
  yeoul verifiable-producer --bootstrap-server 127.0.0.1:9092 --topic checked --max-messages 1000
  yeoul verifiable-producer --bootstrap-server 127.0.0.1:9092 --topic checked --throughput 100 --repeating-keys 10";

/// The maximum number of records without a result.
const PENDING_MAX: usize = 10_000;

/// The arguments of `verifiable-producer`.
#[derive(Args, Clone, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, arg_required_else_help = true)]
pub struct VerifiableProducerArgs {
    /// Topic for the records
    #[arg(long, required = true)]
    pub topic: String,
    /// Brokers to connect to first
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    pub bootstrap_server: Vec<String>,
    /// Exit after this number of records; -1 for no limit
    #[arg(long, value_name = "N", default_value = "-1", allow_negative_numbers = true)]
    pub max_messages: i64,
    /// Maximum number of records per second; -1 for no limit
    #[arg(long, value_name = "N", default_value = "-1", allow_negative_numbers = true)]
    pub throughput: i64,
    /// Required acknowledgements: 0 (none), 1 (leader) or -1 (all in-sync replicas)
    #[arg(long, value_name = "ACKS", default_value = "-1", value_parser = ["0", "1", "-1"], allow_negative_numbers = true)]
    pub acks: String,
    /// Properties file with client settings
    #[arg(long, alias = "producer.config", value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// Timestamp of the first record, in milliseconds since 1970; -1 for the current time
    #[arg(long, value_name = "MS", default_value = "-1", allow_negative_numbers = true)]
    pub message_create_time: i64,
    /// Number before each value, separated by a period
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub value_prefix: Option<i32>,
    /// Use this number of different keys in turn
    #[arg(long, value_name = "N")]
    pub repeating_keys: Option<u32>,
}

#[derive(Serialize)]
struct Sent<'a> {
    key: Option<&'a str>,
    value: &'a str,
    topic: &'a str,
    partition: i32,
    offset: i64,
}

#[derive(Serialize)]
struct NotSent<'a> {
    key: Option<&'a str>,
    value: &'a str,
    topic: &'a str,
    exception: String,
    message: String,
}

#[derive(Serialize)]
struct Totals {
    sent: u64,
    acked: u64,
    target_throughput: i64,
    avg_throughput: f64,
}

/// Produces until the maximum number of records or a stop signal.
pub fn run(args: VerifiableProducerArgs) -> Result<(), Failure> {
    let mut settings = Settings::read(args.command_config.as_deref(), &[])?;
    settings.flag(ACKS, None::<&str>, Some(&args.acks));
    // By default, retries are disabled, so that lost records are visible. Idempotence needs retries.
    if settings.text(RETRIES).is_none() {
        settings.flag(RETRIES, Some(0), None);
        settings.flag(ENABLE_IDEMPOTENCE, None::<bool>, Some("false"));
    }
    check_no_transactions(&settings, &args.topic)?;

    let client = settings.client("yeoul-verifiable-producer", MAX_BLOCK_MS)?;
    block_on(produce(args, client, producer_options(&settings)?))
}

async fn produce(args: VerifiableProducerArgs, client: ClientOptions, options: ProducerOptions) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    exit_on_second_signal(options.delivery_timeout.max(client.retry_for))?;
    let producer = Producer::new(connect_in_background(&args.bootstrap_server, client).await?, options);
    print_event("startup_complete", NoFields {})?;

    let begin = Instant::now();
    let (pending, results) = mpsc::channel(PENDING_MAX);
    let printer = tokio::spawn(print_results(args.topic.clone(), results));
    let mut sent = 0;
    let end = tokio::select! {
        () = send(&args, &producer, pending.clone(), begin, &mut sent) => Ok(()),
        code = interrupt.exit_code() => Err(Failure::Interrupted(code)),
        // The output was closed.
        () = pending.closed() => Ok(()),
    };

    drop(pending);
    producer.close().await;
    let acked = printer.await.map_err(Failure::failed)??;

    print_event("shutdown_complete", NoFields {})?;
    let seconds = begin.elapsed().as_secs_f64();
    let avg_throughput = acked as f64 / seconds.max(f64::EPSILON);
    print_event("tool_data", Totals { sent, acked, target_throughput: args.throughput, avg_throughput })?;
    end
}

/// A record without a result.
struct Pending {
    key: Option<String>,
    value: String,
    receipt: Receipt,
}

async fn send(
    args: &VerifiableProducerArgs,
    producer: &Producer,
    pending: mpsc::Sender<Pending>,
    begin: Instant,
    sent: &mut u64,
) {
    let topic: Arc<str> = args.topic.as_str().into();
    while u64::try_from(args.max_messages).map_or(true, |max| *sent < max) {
        if let Some(after) = due(*sent, args.throughput) {
            sleep_until(begin + after).await;
        }

        let (key, value) = args.key_and_value(*sent);
        let record = ProducerRecord {
            topic: topic.clone(),
            key: key.clone().map(Bytes::from),
            value: Some(Bytes::from(value.clone())),
            timestamp: args.timestamp(begin.elapsed(), now_ms()),
            ..ProducerRecord::default()
        };

        *sent += 1;
        let receipt = producer.send(record).await;
        if pending.send(Pending { key, value, receipt }).await.is_err() {
            return;
        }
    }
}

impl VerifiableProducerArgs {
    fn key_and_value(&self, number: u64) -> (Option<String>, String) {
        let key = self.repeating_keys.map(|keys| (number % u64::from(keys.max(1))).to_string());
        let value = match self.value_prefix {
            Some(prefix) => format!("{prefix}.{number}"),
            None => number.to_string(),
        };
        (key, value)
    }

    /// Returns the timestamp of a record that is sent this long after the first.
    fn timestamp(&self, after: Duration, now_ms: i64) -> i64 {
        match self.message_create_time {
            ..0 => now_ms,
            first => first.saturating_add(i64::try_from(after.as_millis()).unwrap_or(i64::MAX)),
        }
    }
}

/// Prints the result of each record in the order of sending. Returns the number of acknowledged records.
async fn print_results(topic: String, mut pending: mpsc::Receiver<Pending>) -> Result<u64, Failure> {
    let mut acked = 0;
    while let Some(Pending { key, value, receipt }) = pending.recv().await {
        let was_acknowledged = print_result(&topic, key.as_deref(), &value, receipt.result().await)?;
        acked += u64::from(was_acknowledged);
    }
    Ok(acked)
}

/// Prints the result of a record. Returns whether it was acknowledged.
fn print_result(topic: &str, key: Option<&str>, value: &str, result: DeliveryResult) -> Result<bool, Failure> {
    match result {
        Ok(Delivery { partition, offset, .. }) => {
            print_event("producer_send_success", Sent { key, value, topic, partition, offset })?;
            Ok(true)
        }
        Err(error) => {
            let exception = class(error.code());
            let message = error.to_string();
            print_event("producer_send_error", NotSent { key, value, topic, exception, message })?;
            Ok(false)
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: VerifiableProducerArgs,
    }

    fn args(line: &str) -> VerifiableProducerArgs {
        let words = ["p", "--topic", "t", "--bootstrap-server", "h:1"].into_iter();
        Line::try_parse_from(words.chain(line.split_whitespace())).unwrap().args
    }

    #[test]
    fn values_have_a_prefix_and_keys_repeat() {
        assert_eq!(args("").key_and_value(7), (None, "7".to_owned()));
        let both = args("--value-prefix 3 --repeating-keys 5").key_and_value(7);
        assert_eq!(both, (Some("2".to_owned()), "3.7".to_owned()));
    }

    #[test]
    fn the_timestamp_of_the_first_record_can_be_set() {
        let after = Duration::from_millis(30);
        assert_eq!(args("").timestamp(after, 1_000), 1_000);
        assert_eq!(args("--message-create-time 5").timestamp(after, 1_000), 35);
    }
}

//! `yeoul producer-perf-test`: measures producer throughput and latency. Replaces `kafka-producer-perf-test`.

use std::collections::VecDeque;
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use client::{ClientOptions, DeliveryResult, ProducerOptions, ProducerRecord, Receipt};
use config::file::{LIST_BYTES_MAX, read_bytes};
use config::keys::client::{BOOTSTRAP_SERVERS, MAX_BLOCK_MS, TRANSACTIONAL_ID};
use host::{OsRandom, Random};
use tokio::time::{Instant, sleep_until};

use super::metrics::{Metrics, Value};
use super::payload::{FastRandom, Payload};
use super::producer_figures::{Total, Window};
use super::transactions::{Sender, Transactions};
use crate::commands::HELP;
use crate::connection::{Settings, block_on, connect, now_ms, producer_options, transaction_options};
use crate::input_files::EncodingFlag;
use crate::scripts::is_called_as_script;
use crate::send_rate::due;
use crate::terminal::failure::{Failure, say};
use crate::terminal::interrupt::{Interrupt, exit_on_second_signal};
use crate::terminal::output::stdout;
use crate::terminal::table::{Form, Output};

const EXAMPLES: &str = "\
  yeoul producer-perf-test --bootstrap-server 127.0.0.1:9092 --topic measured --num-records 1000000 --record-size 1024 \\
      --throughput -1 --command-property acks=all batch.size=131072
  yeoul producer-perf-test --bootstrap-server 127.0.0.1:9092 --topic measured --num-records 100000 --throughput 20000 \\
      --payload-file lines.txt --warmup-records 10000
  yeoul producer-perf-test --bootstrap-server 127.0.0.1:9092 --topic measured --num-records 100000 --record-size 100 \\
      --throughput -1 --transaction-duration-ms 100";

/// The prefix of generated transactional IDs.
const TRANSACTIONAL_ID_PREFIX: &str = "performance-producer-";
/// The default duration of a transaction, in milliseconds.
const TRANSACTION_DURATION_MS: u64 = 3_000;

/// The arguments of `producer-perf-test`.
#[derive(Args, Clone, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, arg_required_else_help = true)]
pub struct ProducerPerfArgs {
    /// Brokers to connect to first
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub bootstrap_server: Vec<String>,
    /// Topic for the records
    #[arg(long, required = true)]
    pub topic: String,
    /// Number of records
    #[arg(long, value_name = "N", required = true, allow_negative_numbers = true)]
    pub num_records: i64,
    /// Maximum number of records per second; -1 for no limit
    #[arg(long, value_name = "N", required = true, allow_negative_numbers = true)]
    pub throughput: i64,
    /// Send random letters of this size
    #[arg(long, value_name = "BYTES", allow_negative_numbers = true, group = "payload")]
    pub record_size: Option<i64>,
    /// Send randomly chosen parts of this file
    #[arg(long, value_name = "FILE", group = "payload")]
    pub payload_file: Option<PathBuf>,
    #[command(flatten)]
    pub encoding: EncodingFlag,
    /// Send the numbers of the records
    #[arg(long, group = "payload")]
    pub payload_monotonic: bool,
    /// Regular expression between the parts of --payload-file; \n for a line break
    #[arg(long, value_name = "TEXT", default_value = "\\n", allow_hyphen_values = true)]
    pub payload_delimiter: String,
    /// Send in transactions with this transactional ID; they last 3000 ms without --transaction-duration-ms
    #[arg(long, value_name = "ID")]
    pub transactional_id: Option<String>,
    /// Send in transactions of this duration; the default transactional ID is random
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    pub transaction_duration_ms: Option<i64>,
    /// Print a second summary without this number of records at the start
    #[arg(long, value_name = "N", default_value = "0", allow_negative_numbers = true)]
    pub warmup_records: i64,
    /// Interval between the periodic statistics
    #[arg(long, value_name = "MS", default_value = "5000", allow_negative_numbers = true)]
    pub reporting_interval: i64,
    /// Print the client's metrics at the end
    #[arg(long)]
    pub print_metrics: bool,
    /// Client settings
    #[arg(long, value_name = "KEY=VALUE", num_args = 1..)]
    pub command_property: Vec<String>,
    /// Properties file with client settings
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    #[command(flatten)]
    pub form: Form,
    /// Deprecated name of --command-property
    #[arg(long, value_name = "KEY=VALUE", num_args = 1.., hide = true, conflicts_with = "command_property")]
    pub producer_props: Vec<String>,
    /// Deprecated name of --command-config
    #[arg(long = "producer.config", value_name = "FILE", hide = true, conflicts_with = "command_config")]
    pub producer_config: Option<PathBuf>,
}

/// The options that follow from the arguments.
struct Plan {
    form: Form,
    servers: Vec<String>,
    topic: Arc<str>,
    records: u64,
    warmup: u64,
    throughput: i64,
    interval: Duration,
    client: ClientOptions,
    producer: ProducerOptions,
    transactions: Option<Transactions>,
    print_metrics: bool,
}

/// Sends the records and prints the throughput and latencies.
pub fn run(args: &ProducerPerfArgs) -> Result<(), Failure> {
    args.warn_of_deprecated_flags()?;
    let plan = args.plan()?;
    let payload = args.payload()?;
    if plan.warmup > 0 {
        let words = "Steady state results will print after the complete test summary.";
        plan.form.remark(format_args!("Warmup first {} records. {words}", plan.warmup))?;
    }
    block_on(produce(plan, payload))
}

impl ProducerPerfArgs {
    fn warn_of_deprecated_flags(&self) -> Result<(), Failure> {
        let names = [
            (!self.producer_props.is_empty(), "--producer-props", "--command-property"),
            (self.producer_config.is_some(), "--producer.config", "--command-config"),
        ];
        for (_, old, new) in names.into_iter().filter(|(is_given, ..)| *is_given) {
            let words = "has been deprecated and will be removed in a future version. Use";
            self.form.remark(format_args!("Option {old} {words} {new} instead."))?;
        }
        Ok(())
    }

    fn plan(&self) -> Result<Plan, Failure> {
        let usage = |why: &str| Err(Failure::Usage(why.to_owned()));
        if self.num_records <= 0 {
            return usage("--num-records should be greater than zero.");
        }
        if self.record_size.is_some_and(|size| size <= 0) {
            return usage("--record-size should be greater than zero.");
        }
        if self.transaction_duration_ms.is_some_and(|duration| duration <= 0) {
            return usage("--transaction-duration-ms should be greater than zero.");
        }
        if self.reporting_interval <= 0 {
            return usage("--reporting-interval should be greater than zero.");
        }
        if self.warmup_records >= self.num_records {
            return usage(
                "The value for --warmup-records must be strictly fewer than the number of records in the test, \
                 --num-records.",
            );
        }

        let pairs = [&self.command_property[..], &self.producer_props].concat();
        let file = self.command_config.as_deref().or(self.producer_config.as_deref());
        let mut settings = Settings::read(file, &pairs)?;
        settings.flag(TRANSACTIONAL_ID, self.transactional_id.as_ref(), None);
        Ok(Plan {
            form: self.form,
            transactions: self.transactions(&mut settings)?,
            print_metrics: self.print_metrics,
            servers: self.servers(&settings)?,
            topic: self.topic.as_str().into(),
            records: self.num_records.unsigned_abs(),
            warmup: u64::try_from(self.warmup_records).unwrap_or(0),
            throughput: self.throughput,
            interval: Duration::from_millis(self.reporting_interval.unsigned_abs()),
            client: settings.client("perf-producer-client", MAX_BLOCK_MS)?,
            producer: producer_options(&settings)?,
        })
    }

    /// Returns the options for transactions, if flags or settings request them.
    fn transactions(&self, settings: &mut Settings) -> Result<Option<Transactions>, Failure> {
        if self.transaction_duration_ms.is_some() {
            let id = format!("{TRANSACTIONAL_ID_PREFIX}{:016x}", OsRandom.next_u64());
            settings.flag(TRANSACTIONAL_ID, None::<String>, Some(&id));
        }

        let duration = self.transaction_duration_ms.map_or(TRANSACTION_DURATION_MS, i64::unsigned_abs);
        let duration = Duration::from_millis(duration);
        let options = transaction_options(settings)?;
        Ok(options.map(|options| Transactions { options, duration }))
    }

    /// Returns the bootstrap servers from the flag or the settings.
    fn servers(&self, settings: &Settings) -> Result<Vec<String>, Failure> {
        if !self.bootstrap_server.is_empty() {
            return Ok(self.bootstrap_server.clone());
        }
        match settings.text(BOOTSTRAP_SERVERS) {
            Some(list) => Ok(vec![list.to_owned()]),
            None => Err(Failure::Usage(
                "At least one of --bootstrap-server, --command-property, --producer-props, --producer.config or \
             --command-config must be specified."
                    .to_owned(),
            )),
        }
    }

    fn payload(&self) -> Result<Payload, Failure> {
        if let Some(size) = self.record_size {
            return Ok(Payload::letters(usize::try_from(size).unwrap_or(0), &OsRandom));
        }

        if let Some(file) = &self.payload_file {
            self.form.remark(format_args!("Reading payloads from: {}", file.display()))?;
            let is_missing = file.as_os_str() != "-" && !file.exists();
            let is_exact = is_called_as_script() || is_missing;
            let text = if is_exact {
                match read_bytes(file, LIST_BYTES_MAX) {
                    Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                        return Err(Failure::failed(format_args!("{}: {error}", file.display())));
                    }
                    bytes => bytes.unwrap_or_default(),
                }
            } else {
                self.encoding.read_up_to(file, LIST_BYTES_MAX)?.into()
            };
            if text.is_empty() {
                return Err(Failure::failed("File does not exist or empty file provided."));
            }
            let payload = Payload::split(text, &self.payload_delimiter).map_err(Failure::Usage)?;
            self.form.remark(format_args!("Number of records read: {}", payload.choices()))?;
            return Ok(payload);
        }

        if self.payload_monotonic {
            return Ok(Payload::Number);
        }
        Err(Failure::Usage(
            "one of the arguments --record-size --payload-file --payload-monotonic is required".to_owned(),
        ))
    }
}

async fn produce(plan: Plan, payload: Payload) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    exit_on_second_signal(plan.producer.delivery_timeout.max(plan.client.retry_for))?;
    let mut producer = tokio::select! {
        sender = sender(&plan) => sender?,
        code = interrupt.exit_code() => return Err(Failure::Interrupted(code)),
    };

    let mut run = Run::new(&plan);
    let end = tokio::select! {
        sent = run.send(&plan, &payload, &mut producer) => sent,
        code = interrupt.exit_code() => Err(Failure::Interrupted(code)),
    };

    producer.close().await;
    run.count_rest().await?;
    match end {
        // Records of an uncommitted transaction were not counted, so there is no total.
        Err(Failure::Failed(why)) => Err(Failure::Failed(why)),
        end => run.print_total(&plan).and(end),
    }
}

/// Connects to the cluster.
async fn sender(plan: &Plan) -> Result<Sender, Failure> {
    let cluster = connect(&plan.servers, plan.client.clone()).await?;
    Sender::start(cluster, plan.producer.clone(), plan.transactions.clone()).await
}

/// A record without a result.
struct Pending {
    since: Instant,
    bytes: usize,
    receipt: Receipt,
}

/// The records without a result, and the statistics of the others.
struct Run {
    begin: Instant,
    /// The start time in milliseconds since 1970.
    begin_ms: i64,
    pending: VecDeque<Pending>,
    figures: Figures,
    failed: u64,
    form: Form,
}

impl Run {
    fn new(plan: &Plan) -> Run {
        let begin = Instant::now();
        let begin_ms = now_ms();
        let pending = VecDeque::new();
        let figures = Figures::new(plan);
        Run { begin, begin_ms, pending, figures, failed: 0, form: plan.form }
    }

    async fn send(&mut self, plan: &Plan, payload: &Payload, producer: &mut Sender) -> Result<(), Failure> {
        let random = FastRandom::new(&OsRandom);
        for number in 0..plan.records {
            if let Some(after) = due(number, plan.throughput) {
                self.count_until(self.begin + after).await?;
            }

            let value = payload.value(number, &random);
            let since = Instant::now();
            let bytes = value.len();
            let receipt = producer.send(self.record(&plan.topic, value, since), since).await;
            self.pending.push_back(Pending { since, bytes, receipt });
            producer.commit_after(since).await?;
            self.count_known()?;
        }
        producer.commit().await
    }

    fn record(&self, topic: &Arc<str>, value: Bytes, now: Instant) -> ProducerRecord {
        let after_ms = i64::try_from((now - self.begin).as_millis()).unwrap_or(i64::MAX);
        let timestamp = self.begin_ms.saturating_add(after_ms);
        ProducerRecord { topic: topic.clone(), value: Some(value), timestamp, ..ProducerRecord::default() }
    }

    /// Counts the results that arrive until this time.
    async fn count_until(&mut self, time: Instant) -> Result<(), Failure> {
        let mut pause = std::pin::pin!(sleep_until(time));
        while let Some(first) = self.pending.front() {
            tokio::select! {
                _ = first.receipt.result() => self.count_known()?,
                () = &mut pause => return Ok(()),
            }
        }
        pause.await;
        Ok(())
    }

    /// Counts the records that have a result, in the order in which they were sent.
    fn count_known(&mut self) -> Result<(), Failure> {
        while let Some(result) = self.pending.front().and_then(|first| first.receipt.try_result()) {
            if let Some(Pending { since, bytes, .. }) = self.pending.pop_front() {
                self.count(since, bytes, result)?;
            }
        }
        Ok(())
    }

    fn count(&mut self, since: Instant, bytes: usize, result: DeliveryResult) -> Result<(), Failure> {
        match result {
            Ok(delivery) => {
                let now = delivery.at - self.begin;
                let latency = delivery.at - since;
                if let Some(line) = self.figures.add(now, bytes, latency) {
                    self.form.remark_text(line)?;
                }
            }
            Err(error) => {
                self.failed += 1;
                say(format_args!("{error}"));
            }
        }
        Ok(())
    }

    /// Waits for the remaining results.
    async fn count_rest(&mut self) -> Result<(), Failure> {
        while let Some(Pending { since, bytes, receipt }) = self.pending.pop_front() {
            self.count(since, bytes, receipt.result().await)?;
        }
        Ok(())
    }

    /// Prints the total.
    fn print_total(self, plan: &Plan) -> Result<(), Failure> {
        let now = self.begin.elapsed();
        let metrics = plan.print_metrics.then(|| self.metrics(plan));
        let totals = [Some(self.figures.total), self.figures.steady].into_iter().flatten();

        let mut out = stdout();
        match self.form.output {
            Output::Text => {
                for total in totals {
                    writeln!(out, "{}", total.line(now))?;
                }
            }
            Output::Json => {
                writeln!(out, "{}", serde_json::Value::from_iter(totals.map(|total| total.json(now))))?;
            }
        }
        if let Some(metrics) = metrics {
            self.form.remark_text(metrics.table())?;
        }
        Ok(())
    }

    fn metrics(&self, plan: &Plan) -> Metrics {
        let id = plan.client.client_id.as_str();
        let mut metrics = Metrics::of_client(id, self.begin_ms);

        let of_client = [("client-id", id)];
        let of_topic = [("client-id", id), ("topic", &plan.topic)];
        let sent = self.figures.acknowledged as f64;
        let failed = self.failed as f64;
        for (name, count) in [("record-send-total", sent), ("record-error-total", failed)] {
            metrics.add("producer-metrics", name, &of_client, Value::Measured(count));
            metrics.add("producer-topic-metrics", name, &of_topic, Value::Measured(count));
        }
        let buffer_bytes = Value::Measured(plan.producer.buffer_bytes as f64);
        metrics.add("producer-metrics", "buffer-total-bytes", &of_client, buffer_bytes);
        metrics
    }
}

/// The statistics of the run.
struct Figures {
    window: Window,
    total: Total,
    steady: Option<Total>,
    records: u64,
    warmup: u64,
    acknowledged: u64,
    interval: Duration,
    is_steady_reported: bool,
}

impl Figures {
    fn new(plan: &Plan) -> Figures {
        Figures {
            window: Window::new(Duration::ZERO, plan.interval),
            total: Total::new("", Duration::ZERO, plan.records),
            steady: None,
            records: plan.records,
            warmup: plan.warmup,
            acknowledged: 0,
            interval: plan.interval,
            is_steady_reported: false,
        }
    }

    /// Adds a record that was acknowledged at `now`, relative to the start.
    /// Returns the periodic statistics when they are due.
    fn add(&mut self, now: Duration, bytes: usize, latency: Duration) -> Option<String> {
        self.acknowledged += 1;
        self.total.add(bytes, latency);

        if self.warmup > 0 && self.acknowledged == self.warmup {
            self.window = Window::new(now, self.interval);
            self.steady = Some(Total::new("steady state ", now, self.records - self.warmup));
            return None;
        }

        let line = self.window.add(now, bytes, latency);
        let Some(steady) = &mut self.steady else { return line };
        steady.add(bytes, latency);
        let line = line?;
        if self.is_steady_reported {
            return Some(line);
        }
        self.is_steady_reported = true;
        Some(format!("In steady state.\n{line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line::flags;

    fn plan(line: &str) -> Result<Plan, Failure> {
        flags::<ProducerPerfArgs>(&format!("--topic t --throughput -1 {line}")).plan()
    }

    #[test]
    fn one_flag_accepts_several_settings() {
        let plan = plan("--num-records 5 --record-size 1 --command-property bootstrap.servers=h:1 acks=1").unwrap();
        assert_eq!((plan.servers, plan.producer.acks), (vec!["h:1".to_owned()], 1));
    }

    #[test]
    fn a_transactional_id_or_a_duration_enables_transactions() {
        let transactions = |line: &str| {
            let line = format!("--num-records 5 --record-size 1 --bootstrap-server h:1 {line}");
            let transactions = plan(&line).unwrap().transactions;
            transactions.map(|it| (it.options.transactional_id, it.duration.as_millis()))
        };
        assert_eq!(transactions(""), None);
        assert_eq!(transactions("--transactional-id t"), Some(("t".to_owned(), 3_000)));
        let both = "--transactional-id t --command-property transactional.id=other";
        assert_eq!(transactions(both), Some(("t".to_owned(), 3_000)));
        let by_setting = "--transaction-duration-ms 70 --command-property transactional.id=other";
        assert_eq!(transactions(by_setting), Some(("other".to_owned(), 70)));
        let (generated, duration) = transactions("--transaction-duration-ms 70").unwrap();
        assert!(generated.starts_with(TRANSACTIONAL_ID_PREFIX) && duration == 70);
        let line =
            "--bootstrap-server h:1 --num-records 5 --record-size 1 --transactional-id t --command-property acks=1";
        assert!(plan(line).is_err());
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        for line in [
            "--num-records 0 --record-size 1",
            "--num-records 5 --record-size 0",
            "--num-records 5 --record-size 1 --reporting-interval 0",
            "--num-records 5 --record-size 1 --transaction-duration-ms 0",
            "--num-records 5 --record-size 1 --warmup-records 5",
        ] {
            assert!(matches!(plan(&format!("--bootstrap-server h:1 {line}")), Err(Failure::Usage(_))), "{line}");
        }
    }

    #[test]
    fn warmup_records_count_only_in_the_total() {
        let mut plan = plan("--num-records 3 --warmup-records 1 --record-size 1 --bootstrap-server h:1").unwrap();
        plan.interval = Duration::from_millis(2);
        let mut figures = Figures::new(&plan);
        let mut add = |millis| figures.add(Duration::from_millis(millis), 1, Duration::from_millis(1));
        assert_eq!([add(1), add(2)], [None, None]);
        assert!(add(3).is_some_and(|lines| lines.starts_with("In steady state.\n2 records sent, 1000.0")));
        let now = Duration::from_millis(3);
        assert!(figures.total.line(now).starts_with("3 records sent, 1000.0"));
        assert!(figures.steady.unwrap().line(now).starts_with("2 steady state records sent, 1000.0"));
    }
}

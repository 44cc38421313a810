//! `yeoul consumer-perf-test`: measures consumer throughput. Replaces `kafka-consumer-perf-test`.

use std::io::Write;

use chrono::{DateTime, FixedOffset, Local};
use clap::Args;
use client::{ClientOptions, Consumer, ConsumerOptions, GroupOptions, Start, Topics};
use config::keys::client::{DEFAULT_API_TIMEOUT_MS, MAX_PARTITION_FETCH_BYTES};
use host::{OsRandom, Random};
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::consumer_figures::{Consumed, DETAILED_HEADER, HEADER};
use super::consumer_flags::{CLOSE_TIMEOUT, ConsumerFlags, exactly_one_of};
use super::metrics::Metrics;
use crate::commands::HELP;
use crate::connection::{block_on, connect_in_background};
use crate::consumer_settings::{consumer_options, group_options};
use crate::terminal::failure::Failure;
use crate::terminal::interrupt::{Interrupt, exit_on_second_signal};
use crate::terminal::output::stdout;
use crate::terminal::progress::Work;
use crate::terminal::table::Output;
use crate::topic_filter;

const EXAMPLES: &str = "\
  yeoul consumer-perf-test --bootstrap-server 127.0.0.1:9092 --topic measured --num-records 1000000
  yeoul consumer-perf-test --bootstrap-server 127.0.0.1:9092 --include 'measured.*' --num-records 1000000 \\
      --show-detailed-stats --reporting-interval 1000";

/// The arguments of `consumer-perf-test`.
#[derive(Args, Clone, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, arg_required_else_help = true)]
pub struct ConsumerPerfArgs {
    /// Brokers to connect to first
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    pub bootstrap_server: Vec<String>,
    /// Topic to consume
    #[arg(long)]
    pub topic: Option<String>,
    /// Regular expression for the topics to consume
    #[arg(long, value_name = "REGEX")]
    pub include: Option<String>,
    /// Consumer group [default: a new group]
    #[arg(long)]
    pub group: Option<String>,
    /// Start at the end of the log if the group has no committed offset
    #[arg(long)]
    pub from_latest: bool,
    /// Maximum bytes of a partition in a response
    #[arg(long, value_name = "BYTES", default_value = "1048576")]
    pub fetch_size: i32,
    #[command(flatten)]
    pub flags: ConsumerFlags,
}

/// The options that follow from the arguments.
struct Plan {
    flags: ConsumerFlags,
    servers: Vec<String>,
    topics: Topics,
    client: ClientOptions,
    consumer: ConsumerOptions,
    group: GroupOptions,
}

/// Consumes the records and prints the throughput.
pub fn run(args: &ConsumerPerfArgs) -> Result<(), Failure> {
    let plan = args.plan()?;
    args.flags.begin_output(if args.flags.interval().is_some() { DETAILED_HEADER } else { HEADER })?;
    block_on(consume(plan))
}

impl ConsumerPerfArgs {
    fn plan(&self) -> Result<Plan, Failure> {
        if self.topic.is_some() == self.include.is_some() {
            return Err(exactly_one_of("[topic], [include]"));
        }
        self.flags.check_count()?;
        self.flags.check_interval()?;

        let mut settings = self.flags.settings()?;
        settings.flag(MAX_PARTITION_FETCH_BYTES, Some(self.fetch_size), None);
        let reset = if self.from_latest { Start::Latest } else { Start::Earliest };
        let id = format!("perf-consumer-{}", OsRandom.next_u64() % 100_000);
        Ok(Plan {
            flags: self.flags.clone(),
            servers: self.bootstrap_server.clone(),
            topics: topic_filter::topics(self.topic.as_deref(), self.include.as_deref()).map_err(Failure::Failed)?,
            client: settings.client("perf-consumer-client", DEFAULT_API_TIMEOUT_MS)?,
            consumer: consumer_options(&settings, reset)?,
            group: group_options(&settings, self.group.clone().unwrap_or(id))?,
        })
    }
}

async fn consume(plan: Plan) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    exit_on_second_signal(CLOSE_TIMEOUT * 2)?;

    let started = Local::now().fixed_offset();
    let begin = Instant::now();
    let cluster = connect_in_background(&plan.servers, plan.client.clone()).await?;
    let consumer = Consumer::subscribe(cluster, plan.consumer.clone(), plan.group.clone(), plan.topics.clone());
    let mut reader = Reader { consumer, plan, begin, consumed: Consumed::default(), reported: Consumed::default() };

    let end = tokio::select! {
        end = reader.read() => end,
        code = interrupt.exit_code() => Err(Failure::Interrupted(code)),
    };

    reader.consumed.time = begin.elapsed();
    if !matches!(end, Err(Failure::Failed(_))) {
        reader.print_total(started)?;
        if reader.plan.flags.print_metrics {
            reader.plan.flags.form.remark_text(reader.metrics(started.timestamp_millis()).table())?;
        }
    }

    if let Ok(Err(error)) = timeout(CLOSE_TIMEOUT, reader.consumer.close()).await {
        tracing::warn!("the consumer could not leave its group: {error}");
    }
    end
}

struct Reader {
    consumer: Consumer,
    plan: Plan,
    begin: Instant,
    consumed: Consumed,
    /// The totals at the last periodic output.
    reported: Consumed,
}

impl Reader {
    async fn read(&mut self) -> Result<(), Failure> {
        let mut last = Instant::now();
        let mut work = Work::of("reading records", usize::try_from(self.plan.flags.records()).unwrap_or(usize::MAX));
        while self.consumed.records < self.plan.flags.records() {
            let left = self.plan.flags.timeout().saturating_sub(last.elapsed());
            let Ok(records) = work.wait(timeout(left, self.consumer.poll())).await else {
                return self.warn();
            };
            let records = records?;
            if !records.is_empty() {
                last = Instant::now();
                work.add(records.len() as u64);
                self.consumed.add(&records, self.begin.elapsed());
                self.consumed.rebalancing = self.consumer.rebalancing();
                self.print_interval()?;
            }
        }
        Ok(())
    }

    /// Prints the total. Text output omits it if periodic statistics were printed.
    fn print_total(&self, started: DateTime<FixedOffset>) -> Result<(), Failure> {
        let start = self.plan.flags.date(started)?;
        let end = self.now()?;
        let mut out = stdout();
        match self.plan.flags.form.output {
            Output::Json => writeln!(out, "{}", json!([self.consumed.json(&start, &end)]))?,
            Output::Text if self.plan.flags.interval().is_some() => {}
            Output::Text => writeln!(out, "{start}, {end}, {}", self.consumed.columns(&self.consumed))?,
        }
        Ok(())
    }

    fn print_interval(&mut self) -> Result<(), Failure> {
        let interval_total = self.consumed.since(&self.reported);
        if self.plan.flags.interval().is_some_and(|interval| interval_total.time >= interval) {
            let line = format!("{}, 0, {}", self.now()?, interval_total.columns(&self.consumed));
            self.plan.flags.form.remark(line)?;
            self.reported = self.consumed;
        }
        Ok(())
    }

    fn metrics(&self, start_ms: i64) -> Metrics {
        let group = "consumer-fetch-manager-metrics";
        Metrics::of_consumer(&self.plan.client.client_id, start_ms, group, self.consumed.records)
    }

    fn warn(&mut self) -> Result<(), Failure> {
        self.consumed.rebalancing = self.consumer.rebalancing();
        self.plan.flags.warn_of_timeout()
    }

    fn now(&self) -> Result<String, Failure> {
        self.plan.flags.date(Local::now().fixed_offset())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line::flags;

    fn plan(line: &str) -> Result<Plan, Failure> {
        flags::<ConsumerPerfArgs>(&format!("--bootstrap-server h:1 {line}")).plan()
    }

    #[test]
    fn invalid_combinations_are_rejected_with_kafkas_messages() {
        let words = |line| match plan(line) {
            Err(Failure::Usage(words)) => words,
            _ => String::new(),
        };
        let required = "Exactly one of the following arguments is required:";
        assert_eq!(words("--num-records 1"), format!("{required} [topic], [include]"));
        assert_eq!(words("--topic t"), format!("{required} [messages], [num-records]"));
        assert_eq!(words("--topic t --messages 1 --num-records 1"), format!("{required} [messages], [num-records]"));
        assert!(plan("--topic t --num-records 1 --reporting-interval 0").is_err());
    }

    #[test]
    fn by_default_each_run_reads_all_records_in_a_new_group() {
        let plan = plan("--topic t --num-records 7").unwrap();
        assert_eq!((plan.flags.records(), plan.consumer.reset), (7, Start::Earliest));
        assert!(plan.group.group_id.starts_with("perf-consumer-") && plan.flags.interval().is_none());
    }
}

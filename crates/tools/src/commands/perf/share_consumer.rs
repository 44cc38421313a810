//! `yeoul share-consumer-perf-test`: measures the throughput of a share group. Replaces
//! `kafka-share-consumer-perf-test`.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chrono::{DateTime, FixedOffset, Local};
use clap::Args;
use client::{AcknowledgeType, ClientOptions, ConsumerRecord, ShareConsumer};
use config::keys::client::{DEFAULT_API_TIMEOUT_MS, FETCH_MAX_BYTES};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::consumer_figures::{Consumed, SHARE_HEADER};
use super::consumer_flags::{CLOSE_TIMEOUT, ConsumerFlags};
use super::metrics::Metrics;
use crate::commands::HELP;
use crate::connection::{Settings, block_on, connect_in_background};
use crate::consumer_settings::share_options;
use crate::share_consumers::{close, warn_of_failures};
use crate::terminal::failure::Failure;
use crate::terminal::interrupt::{Interrupt, exit_on_second_signal};
use crate::terminal::output::stdout;
use crate::terminal::progress::waiting;
use crate::terminal::table::Output;

const EXAMPLES: &str = "\
  yeoul share-consumer-perf-test --bootstrap-server 127.0.0.1:9092 --topic measured --num-records 1000000
  yeoul share-consumer-perf-test --bootstrap-server 127.0.0.1:9092 --topic measured --num-records 1000000 --group workers \\
      --threads 4 --show-consumer-stats";

/// The arguments of `share-consumer-perf-test`.
#[derive(Args, Clone, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, arg_required_else_help = true)]
pub struct ShareConsumerPerfArgs {
    /// Brokers to connect to first
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    bootstrap_server: Vec<String>,
    /// Topic to consume
    #[arg(long, required = true)]
    topic: String,
    /// Share group; a new group starts at the position in its config share.auto.offset.reset
    #[arg(long, default_value = "perf-share-consumer")]
    group: String,
    /// Number of share consumers
    #[arg(long, value_name = "N", default_value = "1")]
    threads: u16,
    /// Also print the total of each share consumer
    #[arg(long)]
    show_consumer_stats: bool,
    /// Maximum bytes of a response
    #[arg(long, value_name = "BYTES", default_value = "1048576")]
    fetch_size: i32,
    #[command(flatten)]
    flags: ConsumerFlags,
}

/// Consumes the records and prints the throughput.
pub fn run(args: &ShareConsumerPerfArgs) -> Result<(), Failure> {
    args.flags.check_count()?;
    args.flags.begin_output(SHARE_HEADER)?;
    args.flags.check_interval()?;
    if args.threads == 0 {
        return Err(Failure::Usage("--threads must be at least 1".to_owned()));
    }

    let mut settings = args.flags.settings()?;
    settings.flag(FETCH_MAX_BYTES, Some(args.fetch_size), None);
    block_on(measure(args, &settings))
}

async fn measure(args: &ShareConsumerPerfArgs, settings: &Settings) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    exit_on_second_signal(CLOSE_TIMEOUT * 2)?;

    let group = Arc::new(Group::new(args.flags.clone()));
    let mut tasks = JoinSet::new();
    for number in 1..=args.threads {
        tasks.spawn(Member::join(args, settings, number).await?.run(group.clone()));
    }

    let mut finished = std::pin::pin!(tasks.join_all());
    let (mut members, end) = tokio::select! {
        members = waiting("reading records", &mut finished) => (members, Ok(())),
        code = interrupt.exit_code() => {
            group.stop.send_replace(true);
            (finished.await, Err(Failure::Interrupted(code)))
        }
    };

    members.sort_by_key(|member| member.number);
    let failure = members.iter_mut().find_map(|member| member.failure.take());
    let printed = match failure {
        Some(failure) => Err(failure),
        None => group.print_totals(&members, args.show_consumer_stats, end.is_ok()),
    };
    members.into_iter().map(Member::leave).collect::<JoinSet<()>>().join_all().await;
    printed.and(end)
}

/// The state that all share consumers have in common.
struct Group {
    flags: ConsumerFlags,
    started: DateTime<FixedOffset>,
    begin: Instant,
    records: AtomicU64,
    stop: watch::Sender<bool>,
}

impl Group {
    fn new(flags: ConsumerFlags) -> Group {
        let started = Local::now().fixed_offset();
        let begin = Instant::now();
        Group { flags, started, begin, records: AtomicU64::new(0), stop: watch::Sender::new(false) }
    }

    fn needs_records(&self) -> bool {
        self.records.load(Ordering::Relaxed) < self.flags.records()
    }

    /// Formats a time after the start.
    fn date(&self, time: Duration) -> Result<String, Failure> {
        self.flags.date(self.started + time)
    }

    /// Formats the columns of the interval between two totals.
    fn line(&self, from: &Consumed, to: &Consumed) -> Result<String, Failure> {
        Ok(format!("{}, {}, {}", self.date(from.time)?, self.date(to.time)?, to.since(from).share_columns(to)))
    }

    fn print_totals(&self, members: &[Member], shows_members: bool, was_uninterrupted: bool) -> Result<(), Failure> {
        let none = Consumed::default();
        let form = self.flags.form;
        let mut total = Consumed { time: self.begin.elapsed(), ..none };
        for Member { number, client_id, consumed, .. } in members {
            total.records += consumed.records;
            total.bytes += consumed.bytes;
            if shows_members {
                let line = self.line(&none, &Consumed { time: total.time, ..*consumed })?;
                form.remark(format_args!(
                    "Share consumer {number} having client id {client_id} consumption metrics- {line}"
                ))?;
            }
        }

        if was_uninterrupted && self.needs_records() {
            self.flags.warn_of_timeout()?;
        }
        match form.output {
            Output::Text => writeln!(stdout(), "{}", self.line(&none, &total)?)?,
            Output::Json => {
                let row = total.share_json(&self.date(none.time)?, &self.date(total.time)?);
                writeln!(stdout(), "{}", json!([row]))?;
            }
        }

        if self.flags.print_metrics {
            for member in members {
                form.remark_text(self.metrics(member).table())?;
            }
        }
        Ok(())
    }

    fn metrics(&self, member: &Member) -> Metrics {
        let group = "consumer-share-fetch-manager-metrics";
        Metrics::of_consumer(&member.client_id, self.started.timestamp_millis(), group, member.consumed.records)
    }
}

/// A share consumer and its totals.
struct Member {
    /// Its number in the output, starting at 1.
    number: u16,
    client_id: String,
    consumer: ShareConsumer,
    consumed: Consumed,
    /// The totals at the last periodic output.
    reported: Consumed,
    failure: Option<Failure>,
}

impl Member {
    async fn join(args: &ShareConsumerPerfArgs, settings: &Settings, number: u16) -> Result<Member, Failure> {
        let (options, share) = share_options(settings, args.group.clone())?;
        let client = settings.client("perf-share-consumer-client", DEFAULT_API_TIMEOUT_MS)?;
        let client_id =
            if args.threads == 1 { client.client_id.clone() } else { format!("{}-{number}", client.client_id) };
        let client = ClientOptions { client_id: client_id.clone(), ..client };

        let cluster = connect_in_background(&args.bootstrap_server, client).await?;
        let consumer = ShareConsumer::subscribe(cluster, options, &share, vec![args.topic.clone()]);
        Ok(Member {
            number,
            client_id,
            consumer,
            consumed: Consumed::default(),
            reported: Consumed::default(),
            failure: None,
        })
    }

    /// Reads until the group has enough records, this member times out, or any member fails.
    async fn run(mut self, group: Arc<Group>) -> Member {
        let mut stop = group.stop.subscribe();
        self.failure = tokio::select! {
            end = self.read(&group) => end.err(),
            _ = stop.wait_for(|stop| *stop) => None,
        };
        if self.failure.is_some() || !group.needs_records() {
            group.stop.send_replace(true);
        }
        self
    }

    async fn read(&mut self, group: &Group) -> Result<(), Failure> {
        let mut last = Instant::now();
        while group.needs_records() {
            let left = group.flags.timeout().saturating_sub(last.elapsed());
            let Ok(records) = timeout(left, self.consumer.poll()).await else { break };
            warn_of_failures(self.consumer.take_outcomes());
            let records = records?;
            if !records.is_empty() {
                last = Instant::now();
                self.accept(&records, group);
                self.print_interval(group)?;
            }
        }
        Ok(())
    }

    fn accept(&mut self, records: &[ConsumerRecord], group: &Group) {
        for record in records.iter() {
            self.consumer.acknowledge(record, AcknowledgeType::Accept);
        }
        group.records.fetch_add(records.len() as u64, Ordering::Relaxed);
        self.consumed.add(records, group.begin.elapsed());
    }

    fn print_interval(&mut self, group: &Group) -> Result<(), Failure> {
        if group.flags.interval().is_some_and(|interval| self.consumed.since(&self.reported).time >= interval) {
            let line = group.line(&self.reported, &self.consumed)?;
            group.flags.form.remark(format_args!("{line} for share consumer {}", self.number))?;
            self.reported = self.consumed;
        }
        Ok(())
    }

    async fn leave(self) {
        if let Ok(Err(error)) = timeout(CLOSE_TIMEOUT, close(self.consumer)).await {
            tracing::warn!("the consumer could not leave its group: {error}");
        }
    }
}

//! `yeoul plan`: sizes and prices a cluster, on premises and in a cloud. The crate `plan` has the model.

mod json;
mod measure;
mod text;

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use plan::{BUILT_IN_PRICES, DEFAULT_REGION, MIB, OutOfRange, Plan, Prices, Workload};
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::table::{Form, Output};
use yeoul_tools::terminal::units::{parse_hours, parse_rate, size};
use yeoul_tools::{EncodingFlag, HELP};

const PRICES_BYTES_MAX: u64 = 1 << 20;

const EXAMPLES: &str = "\
  yeoul plan --write 10MiB/s --read 20MiB/s --retention 72h
  yeoul plan --write 500KiB/s --retention 30d --region seoul --output json
  yeoul plan --events-per-day 5000000 --event-size 1KiB
  yeoul plan --bootstrap-server localhost:9092
  yeoul plan --print-prices > prices.tsv
  yeoul plan --write 10MiB/s --prices prices.tsv";

/// Sizes and prices a cluster. With `--bootstrap-server`, it measures the inputs that no flag sets.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct PlanArgs {
    /// Average rate of all producers after compression, such as 10MiB/s; --bootstrap-server measures it and other
    /// inputs
    #[arg(long, value_name = "RATE", value_parser = parse_rate, allow_hyphen_values = true)]
    write: Option<f64>,
    /// Events that all producers write in a day, instead of --write
    #[arg(long, value_name = "COUNT", conflicts_with = "write", requires = "event_size", value_parser = value_parser!(u64).range(1..))]
    events_per_day: Option<u64>,
    /// Average size of an event after compression, such as 300B or 2KiB
    #[arg(long, value_name = "SIZE", conflicts_with = "write", requires = "events_per_day", value_parser = parse_event_size)]
    event_size: Option<f64>,
    /// Average rate of all consumers together [default: twice the write rate]
    #[arg(long, value_name = "RATE", value_parser = parse_rate, allow_hyphen_values = true)]
    read: Option<f64>,
    /// How long the cluster keeps a record, such as 72h or 30d [default: 7d]
    #[arg(long, value_name = "TIME", value_parser = parse_hours, allow_hyphen_values = true)]
    retention: Option<f64>,
    /// Copies of each record; 2 adds witnesses [default: 3]
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    replicas: Option<u32>,
    /// Availability zones in the cloud [default: 3]
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    zones: Option<u32>,
    /// Absence of a zone or a broker, including its catch-up, that the disks of the witnesses cover [default: 24h]
    #[arg(long, value_name = "TIME", value_parser = parse_hours, allow_hyphen_values = true)]
    outage: Option<f64>,
    /// Region of AWS: us-east-1, ap-northeast-2 (or seoul), or a region of --prices
    #[arg(long, value_name = "REGION", default_value = DEFAULT_REGION)]
    region: String,
    /// Peak rates as a multiple of the averages [default: 2]
    #[arg(long, value_name = "FACTOR", allow_negative_numbers = true)]
    peak: Option<f64>,
    /// Partitions of all topics, without their replicas [default: 100]
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    partitions: Option<u32>,
    /// Retention on the brokers' disks, for a tier in all choices that can have one [default: tiered rows with 6h]
    #[arg(long, value_name = "TIME", value_parser = parse_hours, allow_hyphen_values = true)]
    local_retention: Option<f64>,
    /// Clients and brokers use TLS
    #[arg(long)]
    tls: bool,
    /// Producers send small batches, which reach the disk twice; clients with default settings do so
    #[arg(long)]
    small_batches: bool,
    /// Consumers read from the leader, not from a replica in their own zone
    #[arg(long)]
    leader_reads: bool,
    /// Producers write to leaders in their own zone, which works only for records without keys
    #[arg(long)]
    own_zone_writes: bool,
    /// Clients connect over the internet
    #[arg(long)]
    remote_clients: bool,
    /// Replace all built-in prices with this file, in the format of --print-prices
    #[arg(long, value_name = "FILE")]
    prices: Option<PathBuf>,
    #[command(flatten)]
    encoding: EncodingFlag,
    /// Print the built-in prices with their dates and sources, separated by tabs
    #[arg(long, conflicts_with_all = ["write", "events_per_day", "prices", "output"])]
    print_prices: bool,
    /// Duration of the measurement with --bootstrap-server
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = value_parser!(u16).range(1..))]
    sample_seconds: u16,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// Returns bytes. A size has the units of a rate, or none.
fn parse_event_size(text: &str) -> Result<f64, String> {
    let bytes = text.parse::<f64>().or_else(|_| parse_rate(text)).ok();
    bytes.filter(|bytes| *bytes >= 1.0).ok_or_else(|| "expected a size such as 300B, 2KiB or 1.5MB".to_owned())
}

impl PlanArgs {
    /// Returns the MiB/s that the flags give.
    fn write_rate(&self) -> Option<f64> {
        let of_events = || Some(plan::rate_of_events(self.events_per_day? as f64, self.event_size?));
        self.write.map(|bytes| bytes / MIB).or_else(of_events)
    }

    /// Overrides the defaults or the measurements with the flags.
    fn workload(&self, base: Workload) -> Workload {
        let base = self.write_rate().map_or(base, |write| base.at(write));
        Workload {
            read: self.read.map_or(base.read, |bytes| bytes / MIB),
            peak: self.peak.unwrap_or(base.peak),
            retention_hours: self.retention.unwrap_or(base.retention_hours),
            local_retention_hours: self.local_retention,
            replicas: self.replicas.unwrap_or(base.replicas),
            zones: self.zones.unwrap_or(base.zones),
            outage_hours: self.outage.unwrap_or(base.outage_hours),
            partitions: self.partitions.unwrap_or(base.partitions),
            has_tls: self.tls || base.has_tls,
            has_small_batches: self.small_batches,
            reads_from_followers: !self.leader_reads,
            writes_to_own_zone: self.own_zone_writes,
            has_remote_clients: self.remote_clients,
            ..base
        }
    }
}

/// Runs the command.
pub fn run(args: &PlanArgs) -> Result<(), Failure> {
    if args.print_prices {
        return Ok(stdout().write_text(BUILT_IN_PRICES)?);
    }

    let prices =
        args.prices.as_deref().map_or_else(|| Ok(Prices::built_in()), |file| read_prices(file, args.encoding))?;
    let market = prices.market(&args.region).ok_or_else(|| unknown_region(&args.region, &prices))?;
    let base = if !args.brokers.bootstrap_server.is_empty() {
        block_on(measure::workload(args))?
    } else if args.write_rate().is_some() {
        Workload::new(1.0)
    } else {
        let advice = "Give the write rate, such as --write 10MiB/s, or --events-per-day with --event-size. \
             Or measure a cluster with --bootstrap-server HOST:PORT.";
        return Err(Failure::Usage(advice.to_owned()));
    };

    let plan = Plan::new(args.workload(base), market).map_err(|range| out_of_range(args, range))?;
    let today = chrono::Utc::now().format("%Y-%m-%d").to_string();
    let report = match args.form.output {
        Output::Text => text::report(&plan, &today),
        Output::Json => format!("{}\n", json::report(&plan, &today)),
    };
    Ok(stdout().write_text(report)?)
}

fn read_prices(file: &Path, encoding: EncodingFlag) -> Result<Prices, Failure> {
    let prices = match encoding.open(file, PRICES_BYTES_MAX).and_then(io::read_to_string) {
        Ok(text) => Prices::parse(&text),
        Err(error) => Err(error.to_string()),
    };
    let advice = "`yeoul plan --print-prices` prints a valid file";
    prices.map_err(|reason| Failure::failed(format_args!("--prices {}: {reason}. {advice}.", file.display())))
}

fn unknown_region(region: &str, prices: &Prices) -> Failure {
    let known = Vec::from_iter(prices.regions()).join(", ");
    Failure::Usage(format!(
        "There are no prices for the region `{region}`. Choose one of {known}. \
         Or add its prices to the output of `yeoul plan --print-prices`, and use --prices FILE."
    ))
}

fn out_of_range(args: &PlanArgs, OutOfRange { input, min, max, unit }: OutOfRange) -> Failure {
    if input == "write" && args.events_per_day.is_some() {
        let [min, max] = [min, max].map(|rate| size((rate / plan::rate_of_events(1.0, 1.0)) as u64));
        return Failure::Usage(format!("--events-per-day times --event-size must be from {min} to {max}."));
    }
    let reason = if input == "local-retention" { ", which is the whole retention" } else { "" };
    Failure::Usage(format!("--{input} must be from {min}{unit} to {max}{unit}{reason}."))
}

//! `--watch`: prints produce and consume rates, and when a group will catch up.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use client::Cluster;
use protocol::TopicPartition;
use serde_json::{Value, json};
use tokio::time::Instant;
use yeoul_tools::consumer_groups::describe::Progress;
use yeoul_tools::consumer_groups::{ConsumerGroupsArgs, groups, progress, short_form};
use yeoul_tools::terminal::columns::{DEFAULT_WIDTH, MISSING, line, or_missing, paragraph, width};
use yeoul_tools::terminal::failure::{Failure, say_error};
use yeoul_tools::terminal::interrupt::Interrupt;
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::table::Output;
use yeoul_tools::terminal::units::span;

/// Prints the rates of the groups at each interval, until a signal arrives.
pub async fn run(args: &ConsumerGroupsArgs, interval: Duration, out: &mut impl Write) -> Result<(), Failure> {
    let cluster = &mut args.general.connect().await?;
    if args.short_form {
        short_form::check_groups(cluster, args).await?;
    }

    let ids = groups(cluster, args).await?;
    let mut interrupt = Interrupt::listen()?;
    tokio::select! {
        end = print_rates(cluster, &ids, interval, args.general.form.output, out) => end,
        code = interrupt.exit_code() => Err(Failure::Interrupted(code)),
    }
}

/// Only the first measurement and a closed output end it, so that it outlasts an outage of the brokers.
async fn print_rates(
    cluster: &mut Cluster,
    ids: &BTreeSet<String>,
    interval: Duration,
    output: Output,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut before = all_progress(cluster, ids).await?;
    let mut since = Instant::now();
    loop {
        tokio::time::sleep(interval).await;
        let now = match all_progress(cluster, ids).await {
            Err(Failure::Failed(reason)) => {
                say_error(format_args!("{reason}"));
                continue;
            }
            other => other?,
        };

        let at = Instant::now();
        let seconds = (at - since).as_secs_f64();
        let rows: Vec<Row<'_>> = now
            .iter()
            .map(|(key, progress)| Row {
                group: &key.0,
                now: progress,
                rates: before.get(key).and_then(|before| rates(before, progress, seconds)),
            })
            .collect();

        match output {
            Output::Json => writeln!(out, "{}", json(&rows))?,
            Output::Text => out.write_text(paragraph(&table(&rows)))?,
        }
        out.flush()?;

        before = now;
        since = at;
    }
}

/// Returns the progress of the groups in each partition.
async fn all_progress(
    cluster: &mut Cluster,
    ids: &BTreeSet<String>,
) -> Result<BTreeMap<(String, TopicPartition), Progress>, Failure> {
    let mut all = BTreeMap::new();
    for id in ids {
        let group = cluster.describe_group(id).await?;
        let rows = progress(cluster, &group).await?.into_iter();
        all.extend(rows.map(|row| ((id.clone(), row.partition.clone()), row)));
    }
    Ok(all)
}

/// The rates of a partition between two measurements.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rates {
    /// Produced records per second.
    pub arriving: f64,
    /// Records per second that the group has committed.
    pub consumed: f64,
    /// The seconds until the lag is 0 if the rates stay the same. `None` means never.
    pub caught_up_in: Option<f64>,
}

/// Returns the rates between two measurements. `None` if an offset is unknown or the group was reset to an earlier
/// offset.
pub fn rates(before: &Progress, now: &Progress, seconds: f64) -> Option<Rates> {
    let arrived = now.end? - before.end?;
    let consumed = now.committed?.offset - before.committed?.offset;
    if consumed < 0 || seconds <= 0.0 {
        return None;
    }

    let arriving = arrived as f64 / seconds;
    let consumed = consumed as f64 / seconds;
    let caught_up_in = match now.lag()? {
        ..=0 => Some(0.0),
        lag if consumed > arriving => Some(lag as f64 / (consumed - arriving)),
        _ => None,
    };
    Some(Rates { arriving, consumed, caught_up_in })
}

/// A row of the output.
#[derive(Debug)]
pub struct Row<'a> {
    /// The group ID.
    pub group: &'a str,
    /// The current progress.
    pub now: &'a Progress,
    /// The rates since the previous measurement.
    pub rates: Option<Rates>,
}

/// Formats the table with its title.
pub fn table(rows: &[Row<'_>]) -> Vec<String> {
    let group_width = width(rows.iter().map(|row| row.group), DEFAULT_WIDTH);
    let topic_width = width(rows.iter().map(|row| &*row.now.partition.topic), DEFAULT_WIDTH);
    let of = |cells: [&str; 7]| {
        let [group, topic, partition, lag, arriving, consumed, caught_up] = cells;
        line(&[
            (group, group_width),
            (topic, topic_width),
            (partition, 10),
            (lag, DEFAULT_WIDTH),
            (arriving, DEFAULT_WIDTH),
            (consumed, DEFAULT_WIDTH),
            (caught_up, 0),
        ])
    };

    let title = of(["GROUP", "TOPIC", "PARTITION", "LAG", "ARRIVING/S", "CONSUMED/S", "CAUGHT-UP-IN"]);
    let row = |row: &Row<'_>| {
        let rate = |rate: f64| format!("{rate:.1}");
        of([
            row.group,
            &row.now.partition.topic,
            &row.now.partition.partition.to_string(),
            &or_missing(row.now.lag()),
            &or_missing(row.rates.map(|rates| rate(rates.arriving))),
            &or_missing(row.rates.map(|rates| rate(rates.consumed))),
            &row.rates.map_or(MISSING.to_owned(), |rates| rates.caught_up_in.map_or("never".to_owned(), span)),
        ])
    };
    std::iter::once(title).chain(rows.iter().map(row)).collect()
}

/// Returns the rows as JSON.
pub fn json(rows: &[Row<'_>]) -> Value {
    let row = |row: &Row<'_>| {
        json!({
            "group": row.group,
            "topic": row.now.partition.topic,
            "partition": row.now.partition.partition,
            "lag": row.now.lag(),
            "arrivingPerSecond": row.rates.map(|rates| rates.arriving),
            "consumedPerSecond": row.rates.map(|rates| rates.consumed),
            "caughtUpInSeconds": row.rates.and_then(|rates| rates.caught_up_in),
        })
    };
    rows.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use client::CommittedOffset;

    use super::*;

    fn progress(committed: i64, end: i64) -> Progress {
        Progress {
            partition: TopicPartition::new("t", 0),
            committed: Some(CommittedOffset { offset: committed, leader_epoch: None, has_metadata: false }),
            end: Some(end),
            ..Progress::default()
        }
    }

    #[test]
    fn a_group_that_consumes_faster_than_records_arrive_catches_up() {
        let rates = rates(&progress(0, 100), &progress(60, 120), 2.0).unwrap();
        assert_eq!(rates, Rates { arriving: 10.0, consumed: 30.0, caught_up_in: Some(3.0) });
    }

    #[test]
    fn a_slower_group_never_catches_up_and_a_group_without_lag_has() {
        assert_eq!(rates(&progress(0, 100), &progress(10, 120), 1.0).unwrap().caught_up_in, None);
        assert_eq!(rates(&progress(0, 100), &progress(120, 120), 1.0).unwrap().caught_up_in, Some(0.0));
    }

    #[test]
    fn there_are_no_rates_without_an_offset_or_after_a_reset() {
        assert_eq!(rates(&progress(50, 100), &progress(10, 100), 1.0), None);
        let uncommitted = Progress { committed: None, ..progress(0, 100) };
        assert_eq!(rates(&uncommitted, &progress(10, 100), 1.0), None);
    }

    #[test]
    fn the_table_contains_the_rates_of_each_partition() {
        let now = progress(60, 120);
        let rates = rates(&progress(0, 100), &now, 2.0);
        let lines = table(&[Row { group: "g", now: &now, rates }, Row { group: "g", now: &now, rates: None }]);
        assert_eq!(
            lines,
            [
                "GROUP           TOPIC           PARTITION  LAG             ARRIVING/S      CONSUMED/S      CAUGHT-UP-IN",
                "g               t               0          60              10.0            30.0            3.0s",
                "g               t               0          60              -               -               -",
            ]
        );
    }
}

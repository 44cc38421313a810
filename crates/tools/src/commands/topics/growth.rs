//! `topics alter --partitions`: prints the plans of [`admin::topics::grow`].

use std::io::Write;

use admin::topics::grow::{self, Plan, Request};
use client::Cluster;
use serde_json::{Value, json};

use super::TopicsArgs;
use crate::terminal::failure::{Failure, say};
use crate::terminal::hints::RETURNING_KEYS;
use crate::terminal::table::Output;
use crate::terminal::units::{parse_hours, span};

/// Parses a duration such as `90s` or `11m`, and returns milliseconds.
pub fn parse_delay(text: &str) -> Result<i64, String> {
    let hours = parse_hours(text)?;
    if hours > 24.0 {
        return Err("the limit is 24h, because no group reads the new partitions during the delay".to_owned());
    }
    Ok((hours * 3_600_000.0).round() as i64)
}

/// Adds the partitions. Checks all topics before it changes the first.
pub async fn grow(
    cluster: &mut Cluster,
    names: &[String],
    request: Request<'_>,
    args: &TopicsArgs,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut plans = Vec::new();
    for name in names {
        plans.push(grow::plan(cluster, name, request).await?);
    }

    let is_preview = args.is_preview();
    let verb = if is_preview { "would grow" } else { "has grown" };
    let mut rows = Vec::new();
    for plan in &plans {
        if !is_preview {
            grow::apply(cluster, plan).await?;
        }

        let Plan { topic: name, old_partitions: old, partitions: count, delay_ms, .. } = plan;
        let change = format!("{name} {verb} from {old} to {count} partitions");
        if delay_ms.is_none() {
            warn_of_moved_keys(&change, plan.is_compacted, is_preview);
        } else if args.form.output == Output::Text {
            writeln!(out, "Topic {change}.")?;
        }
        rows.push(json!({"topic": name, "oldPartitions": old, "partitions": count, "delayMs": delay_ms}));
    }

    let Some(delay_ms) = request.delay_ms else { return Ok(()) };
    if plans.iter().any(|plan| plan.can_miss_streams) {
        say(format_args!(
            "Warning: you may not see all groups. The state of a Kafka Streams application does not move with the keys."
        ));
    }
    match args.form.output {
        Output::Json => writeln!(out, "{}", Value::from(rows))?,
        Output::Text if rows.is_empty() => {}
        Output::Text => writeln!(
            out,
            "Groups get the new partitions after {}, when they have read the older records of the keys that move.",
            span(delay_ms as f64 / 1000.0)
        )?,
    }
    Ok(())
}

/// Warns of a growth without `--keep-key-order`.
fn warn_of_moved_keys(change: &str, is_compacted: Option<bool>, is_preview: bool) {
    let when = if is_preview { "" } else { " next time" };
    let keep_order = format!("To prevent this{when}, grow to a multiple with --keep-key-order.");
    // A compacted topic refuses that flag.
    let remedy = match is_compacted {
        Some(true) => RETURNING_KEYS.to_owned(),
        Some(false) => keep_order,
        None => format!("{keep_order} {RETURNING_KEYS}"),
    };
    say(format_args!(
        "Warning: topic {change}, so keys move to other partitions. \
         A group can read a new record of a key before the older ones. {remedy}"
    ));
}

//! Metrics and health checks. They need no login, so they contain no names and no errors.

use std::time::Duration;

use hyper::StatusCode;

use super::listener::{JSON, Reply, reply};
use crate::topics::Workers;
use crate::worker::Status;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// Several discoveries fit into this time.
const DISCOVERY_AGE_MAX: Duration = Duration::from_secs(30);
const NOT_READY: &str = r#"{"status":"not ready","reasons":["the lake cannot list the topics. Its log says why"]}"#;

/// Returns `None` for other paths. A failed table leaves the process ready, because it still serves the other tables.
pub fn answer(path: &str, workers: &Workers) -> Option<Reply> {
    let discovered = *workers.discovered.lock();
    let is_ready = discovered.is_some_and(|(at, _)| at.elapsed() < DISCOVERY_AGE_MAX);

    Some(match path {
        "/health/live" => reply(StatusCode::OK, JSON, r#"{"status":"live"}"#),
        "/health/ready" if is_ready => reply(StatusCode::OK, JSON, r#"{"status":"ready"}"#),
        "/health/ready" => reply(StatusCode::SERVICE_UNAVAILABLE, JSON, NOT_READY),
        "/metrics" => {
            let tables = Vec::from_iter(workers.all().iter().map(|handle| handle.status.borrow().clone()));
            let problems = discovered.map_or(0, |(_, problems)| problems);
            reply(StatusCode::OK, OPEN_METRICS, metrics(is_ready, problems, &tables))
        }
        _ => return None,
    })
}

fn metrics(is_ready: bool, problems: usize, tables: &[Status]) -> String {
    let count = |test: fn(&&Status) -> bool| tables.iter().filter(test).count() as u64;
    let age = tables.iter().filter_map(|it| Some(it.complete_as_of?.asked.elapsed().as_secs())).max();
    let missing = tables.iter().map(|it| it.missing_offsets.unsigned_abs()).fold(0, u64::saturating_add);

    let gauges = [
        ("ready", "Whether the lake can list the topics", u64::from(is_ready)),
        ("discovery_problems", "Unusable settings of topics, unreachable processes, and the like", problems as u64),
        ("tables", "Topics whose tables this process fills", tables.len() as u64),
        ("failing_tables", "Tables that have failed, are paused or have a loss", count(|it| it.is_failing())),
        ("filling_tables", "Tables that have not been complete yet", count(|it| it.complete_as_of.is_none())),
        ("table_age_seconds", "The longest time since a table was complete", age.unwrap_or(0)),
        ("missing_offsets", "The lag of all tables at their last commits", missing),
    ];

    let lines = gauges.map(|(name, help, value)| {
        format!("# HELP yeoul_lake_{name} {help}.\n# TYPE yeoul_lake_{name} gauge\nyeoul_lake_{name} {value}\n")
    });
    lines.concat() + "# EOF\n"
}

//! `yeoul backup wait`: waits until a restore would have all records that were committed before the command.

use std::time::{Duration, Instant};

use diagnostics::PointStatus;
use diagnostics::advice::{BackupStatus, Check};
use serde_json::json;
use tier::schedule::scan_pause;
use tokio::time::sleep;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::table::Form;

use super::backup::state;

/// Each request makes a broker take a new sample of the cluster.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(15);
const UPLOADING: &str = "the brokers upload the newest records. That takes about a minute";

/// The arguments of `backup wait`.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = "yeoul backup wait")]
pub struct BackupWaitArgs {
    /// Exit with 1 if the backup has not caught up after this time
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    timeout_seconds: u64,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// Runs the command.
pub fn run(args: &BackupWaitArgs) -> Result<(), Failure> {
    block_on(async {
        let begin = Instant::now();
        let mut last_reason = String::new();
        loop {
            // The broker measures the ages after this moment, so a smaller age proves a copy from after the start.
            let waited = begin.elapsed();
            let report = state(&args.brokers).await?;
            let Some(backup) = &report.backup else {
                return Err(Failure::failed(format_args!(
                    "No topic that you may describe has a backup. `yeoul backup{}` shows how to turn it on.",
                    args.brokers.flags()
                )));
            };

            let Some(reason) = obstacle(backup, report.point.as_ref(), &report.checks, waited) else {
                let text = "The backup has all records that were committed before this command.";
                return Ok(args.form.output.print(text, &json!({ "backup": backup, "point": report.point }))?);
            };
            if waited.as_secs() >= args.timeout_seconds {
                return Err(Failure::failed(format_args!("The backup has not caught up in time: {reason}.")));
            }

            if reason != last_reason {
                say(format_args!("Waiting for the backup: {reason}."));
                last_reason = reason.to_owned();
            }
            sleep(scan_pause(PAUSE, backup.partitions).min(PAUSE_MAX)).await;
        }
    })
}

/// Returns `None` if the records and the restore point are newer than the time that the command has `waited`.
fn obstacle<'a>(
    backup: &BackupStatus,
    point: Option<&PointStatus>,
    checks: &'a [Check],
    waited: Duration,
) -> Option<&'a str> {
    if let Some(check) = checks.iter().find(|check| check.name == "backup" && check.passes != Some(true)) {
        return Some(check.finding.as_deref().unwrap_or(UPLOADING));
    }

    let is_new = |age_ms: Option<i64>| age_ms.is_some_and(|ms| u128::from(ms.unsigned_abs()) < waited.as_millis());
    // A restore stops at the point. The check passes without a measured point only if the cluster takes none.
    let measured = point.filter(|point| point.is_late.is_some());
    if is_new(backup.lag_ms) && measured.is_none_or(|point| is_new(point.age_ms)) { None } else { Some(UPLOADING) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends_after_5_seconds(lag_ms: Option<i64>, point_ms: i64, passes: Option<bool>) -> bool {
        let backup = BackupStatus::of([lag_ms]).unwrap();
        let point = PointStatus { age_ms: Some(point_ms), is_late: Some(false), ..PointStatus::default() };
        let checks = [Check { name: "backup".to_owned(), passes, finding: None, fix: Vec::new() }];
        obstacle(&backup, Some(&point), &checks, Duration::from_secs(5)).is_none()
    }

    #[test]
    fn the_wait_ends_only_when_the_records_and_the_point_are_newer_than_its_start() {
        assert!(ends_after_5_seconds(Some(4_999), 4_999, Some(true)));
        assert!(!ends_after_5_seconds(Some(5_000), 0, Some(true)));
        assert!(!ends_after_5_seconds(Some(0), 5_000, Some(true)));
        assert!(!ends_after_5_seconds(None, 0, Some(true)));
    }

    #[test]
    fn the_wait_does_not_end_while_the_check_of_the_backup_fails_or_is_unknown() {
        assert!(!ends_after_5_seconds(Some(0), 0, Some(false)));
        assert!(!ends_after_5_seconds(Some(0), 0, None));
    }
}

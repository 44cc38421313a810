//! `yeoul storage recover`: writes the records that only the journal contains to Kafka's files, so that Apache Kafka
//! can start on them.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use host::Host;
use serde_json::{Value, json};
use storage::files::meta_properties;
use storage::{LogDirOptions, RecoveryReport, StorageError};

use yeoul_tools::HELP;
use yeoul_tools::storage::{directories, read_config};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::progress::Work;
use yeoul_tools::terminal::table::{Form, Output, Table};
use yeoul_tools::terminal::units::counted;

const EXAMPLES: &str = "\
  yeoul storage recover --config server.properties
  yeoul storage recover --data /var/lib/kafka/data
  yeoul storage recover --log-dir /var/lib/kafka/data --accept-data-loss 12";

/// The arguments of `storage recover`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct RecoverArgs {
    /// Kafka's `server.properties`, which contains the log directories
    #[arg(long, short, value_name = "FILE", required_unless_present = "log_dir")]
    config: Option<PathBuf>,
    /// Log directory; can be repeated
    #[arg(long, visible_alias = "data", value_name = "DIR", conflicts_with = "config")]
    log_dir: Vec<PathBuf>,
    /// Accept the loss of up to this many acknowledged records. If more are lost, the command lists them and fails.
    /// Even then, it can truncate a damaged log, after it has saved the removed batches
    #[arg(long = "accept-data-loss", value_name = "RECORDS", default_value_t = 0, hide_default_value = true)]
    accept_loss: u64,
    #[command(flatten)]
    form: Form,
}

/// Recovers the directories one after the other and prints a report for each.
pub fn run(host: &Host, args: &RecoverArgs, out: &mut impl Write) -> Result<(), Failure> {
    let paths = match &args.config {
        Some(file) => directories(&read_config(file)?),
        None => args.log_dir.clone(),
    };

    // Check all directories before any is changed.
    for path in paths.iter() {
        check(path)?;
    }

    let mut table = Table::new(&[
        "LogDir",
        "Clean",
        "Logs",
        "ReplayedBatches",
        "ReplayedBytes",
        "TruncatedBytes",
        "TookMs",
        "LostRecords",
    ]);
    let options = LogDirOptions { accepted_lost_records: args.accept_loss, ..LogDirOptions::default() };
    let mut unopened_logs = 0;
    for path in &paths {
        let mut work = Work::new(format!("recovering {}", path.display()));
        let report = work.busy_step(|| storage::recover(host.clone(), path, options.clone()));
        let report = report.map_err(unrecovered)?;
        unopened_logs += report.unopened_logs;
        match args.form.output {
            Output::Text => writeln!(out, "{}", line(path, &report))?,
            Output::Json => table.add(row(path, &report)),
        }
    }

    if matches!(args.form.output, Output::Json) {
        out.write_text(table.show(Output::Json))?;
    }

    if unopened_logs > 0 {
        let logs = counted(unopened_logs, "log");
        return Err(Failure::Failed(format!(
            "the recovery cannot open {logs}. The errors above name the cause and the remedy"
        )));
    }
    Ok(())
}

fn unrecovered(error: StorageError) -> Failure {
    if error.is_disk_full() {
        return Failure::Failed(format!(
            "{error}. The recovery needs space on this disk: free some, or start the broker, delete topics or records, and stop it"
        ));
    }
    Failure::failed(error)
}

fn check(path: &Path) -> Result<(), Failure> {
    let problem = match (path.is_dir(), path.join(meta_properties::NAME).exists()) {
        (false, _) => "is not a directory",
        (_, false) => "is not formatted.",
        _ => return Ok(()),
    };
    Err(Failure::Failed(format!("{} {problem}", path.display())))
}

fn row(path: &Path, report: &RecoveryReport) -> [Value; 8] {
    let RecoveryReport { clean, logs, replayed_batches, replayed_bytes, truncated_bytes, took, .. } = report;
    [
        json!(path),
        json!(clean),
        json!(logs),
        json!(replayed_batches),
        json!(replayed_bytes),
        json!(truncated_bytes),
        json!(u64::try_from(took.as_millis()).unwrap_or(u64::MAX)),
        json!(report.lost_records.count()),
    ]
}

fn line(path: &Path, report: &RecoveryReport) -> String {
    let path = path.display();
    let logs = counted(report.logs, "log");
    if report.clean {
        return format!("{path}: clean, {logs}");
    }

    let RecoveryReport { replayed_batches, replayed_bytes, truncated_bytes, took, .. } = report;
    let batches = if *replayed_batches == 1 { "batch" } else { "batches" };
    let saved: Vec<String> =
        report.saved_dirs.iter().map(|dir| format!(", batches saved in {}", dir.display())).collect();
    let recovered = format!(
        "{path}: recovered {logs} in {} ms, {replayed_batches} {batches} ({replayed_bytes} bytes) from the journal, \
         {truncated_bytes} bytes truncated{}",
        took.as_millis(),
        saved.concat()
    );
    if report.lost_records.is_empty() { recovered } else { format!("{recovered}. Lost: {}", report.lost_records) }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_report_of_a_directory_is_one_line() {
        let crashed = RecoveryReport {
            logs: 3,
            replayed_batches: 2,
            replayed_bytes: 99,
            truncated_bytes: 5,
            took: Duration::from_millis(12),
            ..RecoveryReport::default()
        };
        assert_eq!(
            line(Path::new("/d"), &crashed),
            "/d: recovered 3 logs in 12 ms, 2 batches (99 bytes) from the journal, 5 bytes truncated"
        );
        let clean = RecoveryReport { clean: true, logs: 1, ..RecoveryReport::default() };
        assert_eq!(line(Path::new("/d"), &clean), "/d: clean, 1 log");
    }

    #[test]
    fn a_path_that_is_not_a_log_directory_is_rejected() {
        let result = check(Path::new("/nonexistent/directory"));
        assert_eq!(result, Err(Failure::failed("/nonexistent/directory is not a directory")));
    }
}

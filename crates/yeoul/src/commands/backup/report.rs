//! Prints the report of a restore.

use std::io::Write;

use admin::restore::{PartitionEnd, Report, exact_time, time};
use serde_json::json;
use text::escaped;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::table::{Output, Table, with_camel_case};
use yeoul_tools::terminal::units::{counted, size};

/// Fails if the report has a problem, or a loss that the operator has not accepted.
pub(super) fn print(report: &Report, output: Output, accepts_loss: bool, out: &mut impl Write) -> Result<(), Failure> {
    match output {
        Output::Json => writeln!(out, "{}", with_camel_case(json!(report)))?,
        Output::Text => out.write_text(text(report) + &warnings_text(&report.warnings) + &steps_text(report))?,
    }
    let shortfalls = Vec::from_iter(losses_text(report).into_iter().chain(off_moment_text(report)));
    if report.problems.is_empty() && !shortfalls.is_empty() && !accepts_loss {
        return Err(Failure::Failed(shortfalls.join("\n")));
    }
    let title = match report.executed {
        _ if report.problems.is_empty() => return Ok(()),
        true => "The restore is incomplete. Solve these problems, and repeat the command:",
        false => "The backup has problems:",
    };
    Err(Failure::Failed(format!("{title}\n  {}", indented(&report.problems))))
}

fn losses_text(report: &Report) -> Option<String> {
    let remedy = match report.executed {
        true => "All else is restored. With --accept-data-loss, this counts as a success",
        false => "Set `yeoul.backup.enable=true` for the cluster, and `false` for each topic that needs no copy",
    };
    (!report.losses.is_empty()).then(|| format!("The backup lacks:\n  {}\n{remedy}", indented(&report.losses)))
}

fn off_moment_text(report: &Report) -> Option<String> {
    let remedy = match report.executed {
        true => "They have their newest state. Follow the steps. With --accept-data-loss, this counts as a success",
        false => "A restore would take their newest state. `yeoul backup` shows what delays the restore point",
    };
    let partitions = report.off_moment.join("\n  ");
    (!partitions.is_empty()).then(|| format!("These partitions cannot return to one moment:\n  {partitions}\n{remedy}"))
}

fn moment_text(report: &Report) -> String {
    let moment = report.moment_ms.map_or_else(|| "none".to_owned(), exact_time);
    match report.off_moment.is_empty() || report.moment_ms.is_none() {
        true => moment,
        false => format!("{moment}, except for {}", report.off_moment.join(", ")),
    }
}

pub(super) fn steps_text(report: &Report) -> String {
    let title = match report.executed {
        _ if report.steps.is_empty() => "",
        true => "\nBefore the clients start:\n",
        false => "\nAfter a restore, and only in the new cluster:\n",
    };
    let mut text = title.to_owned();
    for (number, step) in (1..).zip(&report.steps) {
        text += &format!("  {number}. {}\n", escaped(&step.text));
        text.extend(step.commands.iter().map(|command| format!("       {command}\n")));
    }
    text
}

fn text(report: &Report) -> String {
    let counts =
        [(report.topics, "topic"), (report.groups, "group"), (report.acls, "ACL"), (report.erasures, "erasure")];
    let counts = counts.into_iter().chain(report.schemas.map(|count| (count, "schema")));
    let counts = counts.chain((report.share_groups > 0).then_some((report.share_groups, "share group")));
    format!(
        "Backup {} of cluster {}, written {}\nMoment: {}\n\n{}\nMissing:\n  {}\n\n{} {}.\n",
        report.backup_id,
        report.cluster_id,
        time(report.backup_time_ms),
        moment_text(report),
        ends_table(&report.partitions).text(),
        indented(&report.missing),
        if report.executed { "Restored" } else { "Nothing was changed. The backup has" },
        Vec::from_iter(counts.map(|(count, noun)| counted(count, noun))).join(", ")
    )
}

pub(super) fn warnings_text(warnings: &[String]) -> String {
    warnings.iter().map(|warning| format!("Warning: {}\n", escaped(warning))).collect()
}

/// Joins the items of a list, each on its own line. The caller indents the first.
pub(super) fn indented(items: &[String]) -> String {
    Vec::from_iter(items.iter().map(|item| escaped(item))).join("\n  ")
}

pub(super) fn ends_table(ends: &[PartitionEnd]) -> Table {
    let mut table = Table::new(&["Topic", "Partition", "Start", "End", "Size", "LastUpload"]);
    for it in ends {
        let bytes = json!(size(it.bytes as u64));
        let uploaded = json!(it.last_upload_ms.map(time));
        let start = json!(it.start_offset);
        let end = json!(it.end_offset);
        table.add([json!(it.topic), json!(it.partition), start, end, bytes, uploaded]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_misses_the_moment_fails_the_command_unless_the_operator_accepts_it() {
        let report = Report { moment_ms: Some(1), off_moment: vec!["orders-3".to_owned()], ..Report::default() };
        let print = |accepts_loss| super::print(&report, Output::Text, accepts_loss, &mut Vec::<u8>::new());
        assert!(print(false).is_err_and(|failure| failure.into_reason().contains("orders-3")));
        assert!(print(true).is_ok());
    }

    #[test]
    fn the_output_has_camel_case_keys_and_a_receipt_keeps_its_own() {
        let report = Report { moment_ms: Some(1), ..Report::default() };
        let mut out = Vec::new();
        super::print(&report, Output::Json, false, &mut out).unwrap();
        let printed = String::from_utf8(out).unwrap();
        assert!(printed.contains(r#""momentMs":1"#) && !printed.contains('_'), "{printed}");
        assert_eq!(json!(report)["moment_ms"], 1);
    }
}

//! `yeoul backup`: the part of the status that concerns the backup, and the related commands.

use ::text::shell_word;
use diagnostics::PointStatus;
use diagnostics::advice::{Check, StatusReport};
use serde_json::json;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::table::Form;

use super::{ask, backup_wait, text, without_checklist};
use crate::commands::backup::BackupAction;
use crate::commands::lag::Language;

const EXAMPLES: &str = "\
  yeoul backup
  yeoul backup wait
  yeoul backup --bootstrap-server 127.0.0.1:9092 --output json";

/// The names of the launch checks that concern the backup.
const CHECKS: [&str; 2] = ["store", "backup"];

/// The arguments of `backup`.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Wait until the backup has all records that are committed now
    Wait(backup_wait::BackupWaitArgs),
    #[command(flatten)]
    Stored(BackupAction),
}

/// Runs the command.
pub fn run(args: BackupArgs) -> Result<(), Failure> {
    match args.action {
        Some(Action::Wait(args)) => backup_wait::run(&args),
        Some(Action::Stored(action)) => action.run(),
        None => show(&args),
    }
}

/// Prints the state of the backup. Fails unless each topic has a current copy, or is excluded.
fn show(args: &BackupArgs) -> Result<(), Failure> {
    block_on(async {
        let flags = args.brokers.flags();
        // The operator of a lost cluster needs these commands most.
        let report = state(&args.brokers).await.map_err(|failure| {
            Failure::failed(format!("{}\n\n{}", failure.into_reason(), related_commands(None, &flags)))
        })?;
        let related = related_commands(report.store.as_deref(), &flags);

        let passes = report.checks.iter().all(|check| check.passes == Some(true));
        let age = report.backup.as_ref().map(|backup| backup.summary().to_string());
        let text = format!(
            "{}\n{}{}\n{related}",
            verdict(&report.checks, age),
            report.point.as_ref().map(point_line).unwrap_or_default(),
            text::checklist(&report.checks, Language::English)
        );
        args.form
            .output
            .print(text, &json!({ "backup": report.backup, "point": report.point, "checks": report.checks }))?;
        if passes { Ok(()) } else { Err(Failure::Reported) }
    })
}

/// Returns the status with only the checks of the backup.
pub(super) async fn state(brokers: &Brokers) -> Result<StatusReport, Failure> {
    let mut report = ask(brokers).await?.ok_or_else(|| without_checklist(brokers))?.report;
    report.checks.retain(|check| CHECKS.contains(&check.name.as_str()));
    if report.checks.len() == CHECKS.len() { Ok(report) } else { Err(without_checklist(brokers)) }
}

fn point_line(point: &PointStatus) -> String {
    Vec::from_iter(point.summary().iter().map(ToString::to_string)).join(" ") + "\n"
}

/// `age` covers only the backed-up topics that the caller may describe, so it is no verdict.
fn verdict(checks: &[Check], age: Option<String>) -> String {
    let has = |result: Option<bool>| checks.iter().any(|check| check.passes == result);
    let verdict = match (has(Some(false)), has(None)) {
        (true, _) => "The backup does not protect all records.",
        (false, true) => "It is unknown whether the backup protects all records.",
        (false, false) => "Each topic has a copy in the store, unless it sets yeoul.backup.enable=false.",
    };
    age.map_or_else(|| verdict.to_owned(), |age| format!("{verdict}\nYour backed-up topics: {age}"))
}

fn related_commands(store: Option<&str>, flags: &str) -> String {
    let url = store.map_or_else(|| "URL".to_owned(), shell_word);
    let legend = if store.is_some() { "" } else { "URL is their rsm.config.url. " };
    format!(
        "\
No command starts a backup: when it is on, the brokers copy continuously (docs/how-to/operate/backup.md).
{legend}If NEW_BROKER needs a login, add --command-config FILE.
  Wait for the backup:     yeoul backup wait{flags}
  Verify the backup:       yeoul backup verify --from {url}
  Restore a lost cluster:  yeoul backup restore --from {url} --bootstrap-server NEW_BROKER:9092
  List deleted topics:     yeoul backup deleted{flags}
  Bring a topic back:      yeoul backup restore TOPIC{flags}
  Protect a topic:         yeoul topics alter TOPIC --config yeoul.deletion.protection=true{flags}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_have_a_placeholder_only_if_the_store_is_unknown() {
        let known = related_commands(Some("/my store"), "");
        assert!(known.contains("verify --from '/my store'") && !known.contains("URL"), "{known}");
        assert!(related_commands(None, "").contains("URL is their rsm.config.url"));
    }
}

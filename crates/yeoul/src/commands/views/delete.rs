//! `yeoul views delete`.

use admin::topics::views;
use serde_json::json;
use text::{escaped, shell_word};
use yeoul_tools::HELP;
use yeoul_tools::connection::Brokers;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::table::{Form, Output};

const EXAMPLES: &str = "\
  yeoul views delete best_sellers
  yeoul views delete best_sellers --execute";

/// The arguments of `views delete`.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct Args {
    /// Name of the view; first remove it from its file, and restart the runner
    view: String,
    /// Delete it, instead of showing a preview
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// Previews or deletes a view.
pub async fn run(args: &Args) -> Result<(), Failure> {
    let Args { view: name, execute, form, .. } = args;
    let failed = |failure| Failure::Failed(format!("Cannot delete `{}`: {failure}", escaped(name)));
    let mut cluster = args.brokers.connect().await?;
    let plan = views::plan(&mut cluster, name).await.map_err(failed)?;

    if *execute {
        views::apply(&mut cluster, &plan).await.map_err(failed)?;
        form.remark(format_args!("Deleted view {name}."))?;
    } else {
        // The number of its records says nothing, because most of them are old rows and progress records.
        form.remark(format_args!("Would delete view {name} with all its rows."))?;
        for group in plan.topic.active_groups.iter().chain(&plan.topic.inactive_groups) {
            form.remark(format_args!("Group {} reads it, and would lose its offsets.", shell_word(group)))?;
        }
        if plan.is_last {
            form.remark(format_args!("Would delete group {}.", shell_word(&plan.view.group())))?;
        }
    }
    for dependent in &plan.dependents {
        form.remark(format_args!("View {dependent} reads it, and cannot advance without it."))?;
    }
    form.remark(format_args!(
        "If it has a backup, erasures in its inputs wait until that copy expires, or for `yeoul backup purge {name}`."
    ))?;
    let file = shell_word(&plan.view.file);
    form.remark(format_args!("If the file {file} still defines it, the next start of its runner creates it again."))?;

    if form.output == Output::Json {
        form.output.print("", &json!({ "view": name, "dependents": plan.dependents, "executed": execute }))?;
    }
    if !execute {
        form.end_preview()?;
    }
    Ok(())
}

//! `yeoul views check`.

use std::collections::BTreeSet;

use serde_json::json;
use text::shell_word;
use views::definition::View;
use views::runner::Job;
use yeoul_tools::HELP;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::table::Table;

use super::file::FileArgs;

/// The arguments of `views check`.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = "yeoul views check shop.sql")]
pub struct Args {
    #[command(flatten)]
    file: FileArgs,
}

/// Tries the queries of a file. If none fails, it prints the views and the permissions of their runner.
pub async fn run(args: &Args) -> Result<(), Failure> {
    let job = args.file.load().await?;
    let has_tried_all = job.check().await.map_err(|error| args.file.locate(&job, error))?;

    let mut table = Table::new(&["VIEW", "FORM", "INPUTS"]);
    for View { name, form, inputs, .. } in &job.views {
        let topics = BTreeSet::from_iter(inputs.iter().map(|input| input.topic.as_str()));
        table.add([json!(name), json!(form.name()), json!(topics)]);
    }
    let acls = acls(&job, &args.file.brokers.flags());
    stdout().write_text(format_args!(
        "{}\nWith ACLs, grant the runner's user these permissions:\n{acls}\n",
        table.text()
    ))?;

    if !has_tried_all {
        return Err(Failure::failed("A query is untried, because its input is empty. A runner would wait for it."));
    }
    Ok(stdout().write_text("The runner can keep these views current. Nothing was written.\n")?)
}

/// Returns a line for each command. `flags` name the cluster of the views.
fn acls(job: &Job, flags: &str) -> String {
    let command = |flags: &str, operations: &str, resource: &str, names: &BTreeSet<&str>| {
        let operations = String::from_iter(operations.split(' ').map(|it| format!(" --operation {it}")));
        let resources = String::from_iter(names.iter().map(|name| format!(" --{resource} {}", shell_word(name))));
        format!("  yeoul acls{flags} --add --allow-principal User:NAME{operations}{resources}\n")
    };
    let views = job.views.iter().map(|view| view.name.as_str()).collect();
    let inputs = job.views.iter().flat_map(|view| &view.inputs).filter(|input| !input.is_view);
    let inputs = inputs.map(|input| input.topic.as_str()).collect();
    let group = job.group();
    let group = BTreeSet::from([group.as_str()]);

    // Alter confirms erasures, and Delete removes a view's old rows after one.
    let (heading, source_flags, on_inputs) = match job.source {
        Some(_) => ("And on the cluster of --source:\n", " --bootstrap-server SOURCE", "Read DescribeConfigs"),
        None => ("", flags, "Read DescribeConfigs Alter"),
    };
    [
        command(flags, "Create Read Write Delete Alter DescribeConfigs AlterConfigs", "topic", &views),
        command(flags, "Write", "transactional-id", &group),
        heading.to_owned(),
        command(source_flags, on_inputs, "topic", &inputs),
        command(source_flags, "Read", "group", &group),
    ]
    .concat()
}

//! `yeoul storage claim`: lifts the bar of a cluster that has seen another owner of its store, or is behind it.

use std::io::Write;

use admin::restore::claim_store;
use clap::Args;
use serde_json::json;

use super::connect;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::table::{Form, Output};

/// The arguments of `storage claim`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = "yeoul storage claim --bootstrap-server 127.0.0.1:9092")]
pub struct ClaimArgs {
    /// Lift the bar. Without this flag, the command changes nothing
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// Runs the command. It also succeeds if the cluster is not barred.
pub fn run(args: &ClaimArgs, out: &mut impl Write) -> Result<(), Failure> {
    let (url, was_barred) = block_on(async { Ok(claim_store(&connect(&args.brokers).await?, args.execute).await?) })?;

    let text = match (was_barred, args.execute) {
        (was_barred, executed) if args.form.output == Output::Json => {
            json!({"store": url, "wasBarred": was_barred, "executed": executed}).to_string()
        }
        (false, _) => format!("This cluster is not barred from {url}. Nothing was changed."),
        (true, false) => format!(
            "This cluster is barred from {url}. As the owner, it would delete objects that the other copy needs.\n\
             If that copy has uploaded records, they replace this cluster's: see docs/how-to/operate/backup.md#a-copy-of-the-cluster\n\
             After a start from an old snapshot, run `yeoul backup restore` for an empty cluster instead.\n\
             Nothing was changed. If no other copy will run again, add --execute."
        ),
        (true, true) => format!(
            "This cluster will claim {url}, unless the other copy still runs. Check `yeoul status` in a minute."
        ),
    };
    Ok(out.write_text(text + "\n")?)
}

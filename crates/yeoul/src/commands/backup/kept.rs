//! `yeoul backup deleted` and `purge`: the copies that the store keeps of deleted topics.

use std::io::Write;

use admin::restore::kept::{Listed, apply_purge, list, plan_purge};
use clap::Args;
use client::erasure::utc;
use serde_json::json;

use crate::commands::storage::connect;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::progress::waiting;
use yeoul_tools::terminal::table::{Form, Output, Table};

/// The arguments of `backup deleted`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = "yeoul backup deleted --bootstrap-server 127.0.0.1:9092")]
pub struct DeletedArgs {
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// The arguments of `backup purge`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = "yeoul backup purge orders --execute")]
pub struct PurgeArgs {
    /// The name of the deleted topic
    #[arg(long, value_name = "NAME")]
    topic: String,
    /// Only the copies with this old or new topic id [default: all with the name]
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    topic_id: Option<String>,
    /// Delete the copies. Without this flag, the command changes nothing
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// Runs `backup deleted`.
pub fn show(args: &DeletedArgs, out: &mut impl Write) -> Result<(), Failure> {
    let copies = block_on(async { Ok(list(&connect(&args.brokers).await?).await?) })?;
    if copies.is_empty() && args.form.output == Output::Text {
        return Ok(writeln!(out, "The store keeps no deleted topic.")?);
    }
    Ok(out.write_text(table(&copies, false).show(args.form.output))?)
}

/// Runs `backup purge`. It succeeds when the brokers have deleted the objects.
pub fn purge(args: &PurgeArgs, out: &mut impl Write) -> Result<(), Failure> {
    let copies = block_on(async {
        let cluster = connect(&args.brokers).await?;
        let copies = plan_purge(&cluster, &args.topic, args.topic_id.as_deref(), &args.brokers.flags()).await?;
        if args.execute {
            waiting("deleting the objects", apply_purge(&cluster, &copies)).await?;
        }
        Ok(copies)
    })?;

    out.write_text(table(&copies, args.execute).show(args.form.output))?;
    if !args.execute {
        args.form.remark("Nothing was changed. To delete these copies for good, add --execute.")?;
    }
    Ok(())
}

fn table(copies: &[Listed], are_gone: bool) -> Table {
    let mut table = Table::new(&["Topic", "TopicId", "Deleted", "KeptUntil", "State", "NewTopicId"]);
    for (old_id, kept) in copies {
        let state = if are_gone {
            "purged"
        } else if kept.is_purged {
            "purging"
        } else {
            "kept"
        };
        let [deleted, deadline] = [kept.deleted_ms, kept.deadline_ms].map(|ms| json!(utc(ms)));
        let [old_id, new_id] = [*old_id, kept.new_topic_id].map(|id| json!(id.to_string()));
        table.add([json!(kept.name), old_id, deleted, deadline, json!(state), new_id]);
    }
    table
}

//! `yeoul backup deleted` and `purge`: the copies that the store keeps of deleted topics.

use std::io::Write;

use clap::Args;
use client::erasure::utc;
use client::{ClientError, Cluster};
use protocol::messages::{KeptTopic, RestoreTierRequest};
use protocol::{ErrorCode, Uuid};
use serde_json::json;

use super::connect;
use super::restore::target::{retry, send};
use crate::commands::HELP;
use crate::connection::{Brokers, block_on};
use crate::terminal::failure::Failure;
use crate::terminal::output::Print;
use crate::terminal::progress::waiting;
use crate::terminal::table::{Form, Output, Table};

/// The arguments of `storage deleted`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = "yeoul backup deleted --bootstrap-server 127.0.0.1:9092")]
pub struct DeletedArgs {
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// The arguments of `storage purge`.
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

/// The id of a deleted topic, and its copy without settings and partitions.
pub(super) type Listed = (Uuid, KeptTopic);

/// Runs `storage deleted`.
pub fn show(args: &DeletedArgs, out: &mut impl Write) -> Result<(), Failure> {
    let copies = block_on(async { Ok(list(&connect(&args.brokers).await?).await?) })?;
    if copies.is_empty() && args.form.output == Output::Text {
        return Ok(writeln!(out, "The store keeps no deleted topic.")?);
    }
    Ok(out.write_text(table(&copies, false).show(args.form.output))?)
}

/// Runs `storage purge`. It succeeds when the brokers have deleted the objects.
pub fn purge(args: &PurgeArgs, out: &mut impl Write) -> Result<(), Failure> {
    let copies = block_on(async {
        let cluster = connect(&args.brokers).await?;
        let copies =
            select(list(&cluster).await?, &args.topic, args.topic_id.as_deref(), &list_command(&args.brokers))?;

        for (_, kept) in &copies {
            send(&cluster, &RestoreTierRequest { validate_only: !args.execute, ..purge_request(kept) }).await?;
        }
        if args.execute {
            waiting("deleting the objects", await_deletion(&cluster, &copies)).await?;
        }
        Ok(copies)
    })?;

    out.write_text(table(&copies, args.execute).show(args.form.output))?;
    if !args.execute {
        args.form.remark("Nothing was changed. To delete these copies for good, add --execute.")?;
    }
    Ok(())
}

fn purge_request(kept: &KeptTopic) -> RestoreTierRequest {
    RestoreTierRequest {
        purges_kept: true,
        topic_name: kept.name.clone(),
        topic_id: kept.new_topic_id,
        ..Default::default()
    }
}

async fn await_deletion(cluster: &Cluster, purged: &[Listed]) -> Result<(), Failure> {
    let is_purged = |(_, kept): &Listed| purged.iter().any(|(_, it)| it.new_topic_id == kept.new_topic_id);
    let deleted = retry(cluster, async |cluster| {
        // `retry` repeats the request after this error.
        if list(cluster).await?.iter().any(is_purged) {
            return Err(ClientError::refused(ErrorCode::RequestTimedOut));
        }
        Ok(())
    });
    deleted.await.map_err(|error| {
        Failure::Failed(format!(
            "the brokers have not confirmed the deletion of the objects: {error}. They keep trying. See `yeoul storage \
             deleted` and `yeoul status`"
        ))
    })
}

/// Returns the copies by name and time.
pub(super) async fn list(cluster: &Cluster) -> Result<Vec<Listed>, ClientError> {
    let response = send(cluster, &RestoreTierRequest { lists_kept: true, ..Default::default() }).await?;
    let mut copies = Vec::from_iter(response.kept.into_iter().filter_map(|it| Some((it.topic_id, it.kept?))));

    // A purged copy has a second entry for the folder of an unfinished restore.
    copies.sort_by_key(|(id, kept)| (kept.name.clone(), kept.deleted_ms, kept.new_topic_id, *id == kept.new_topic_id));
    copies.dedup_by_key(|(_, kept)| kept.new_topic_id);
    Ok(copies)
}

pub(super) fn list_command(brokers: &Brokers) -> String {
    format!("yeoul backup deleted{}", brokers.flags())
}

/// Returns the copies with this name and id. Fails if there is none.
pub(super) fn select(
    mut copies: Vec<Listed>,
    topic: &str,
    id: Option<&str>,
    list_command: &str,
) -> Result<Vec<Listed>, Failure> {
    let has_id = |own: Uuid| id.is_none_or(|id| id == own.to_string());
    copies.retain(|(old_id, kept)| kept.name == topic && (has_id(*old_id) || has_id(kept.new_topic_id)));
    if copies.is_empty() {
        let id = id.map(|id| format!(" with the id {id}")).unwrap_or_default();
        return Err(Failure::Failed(format!(
            "the store keeps no copy of a topic `{topic}`{id}. It had no backup, or its copy has expired, or was purged. \
             `{list_command}` lists the copies"
        )));
    }
    Ok(copies)
}

pub(super) fn table(copies: &[Listed], are_gone: bool) -> Table {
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

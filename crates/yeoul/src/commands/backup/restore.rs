//! `yeoul backup restore` and `verify`: fill a new cluster from the store of a lost one, or bring a deleted topic back.

use std::io::Write;
use std::path::{Path, PathBuf};

use admin::restore::{Options, Report, Restore, StoreSettings, TopicRestore, listed};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use client::Cluster;
use host::Host;
use protocol::messages::KeptTopic;
use serde_json::json;
use text::shell_word;
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on, read_properties, resolve_references};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::progress::{Work, waiting};
use yeoul_tools::terminal::table::{Form, Output, with_camel_case};
use yeoul_tools::terminal::units::{counted, size};

use super::report::{self, ends_table, indented, steps_text, warnings_text};
use crate::commands::storage::connect;

const EXAMPLES: &str = "\
  yeoul backup restore orders
  yeoul backup restore --from s3://bucket/yeoul --bootstrap-server 127.0.0.1:9092";

/// The arguments of `backup restore`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct RestoreArgs {
    /// The `rsm.config.url` of the lost cluster. The command only reads there
    #[arg(long, value_name = "URL", required_unless_present = "topic")]
    from: Option<String>,
    /// Only this deleted topic. `yeoul backup deleted` lists such topics. Add --from if its cluster is lost
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// The name for the restored topic [default: its old name]
    #[arg(long = "as", value_name = "NAME", requires = "topic", value_parser = NonEmptyStringValueParser::new())]
    new_name: Option<String>,
    /// The old or new id of the deleted topic, if the store keeps several with its name
    #[arg(long, value_name = "ID", requires = "topic", allow_hyphen_values = true)]
    topic_id: Option<String>,
    /// Raise each shorter retention to this time, so that old records survive the restore. -1 means no limit
    #[arg(long = "config", value_name = "retention.ms=MS", value_parser = parse_retention)]
    retention_ms: Option<i64>,
    /// Restore a kept copy although later erasures have not reached it. You must then repeat them
    #[arg(long, requires = "topic")]
    revive_erased: bool,
    /// Keep the records after the newest restore point. Applications can then repeat or skip work, and transactions can
    /// be partial
    #[arg(long, conflicts_with = "topic")]
    newest: bool,
    /// Read and verify everything, but write nothing. With --from, this needs no cluster
    #[arg(long)]
    dry_run: bool,
    /// The id of the backup or of its cluster, if the store has several
    #[arg(long, value_name = "ID", requires = "from", allow_hyphen_values = true)]
    backup: Option<String>,
    /// Properties file with the `rsm.config.*` settings for --from or --topic, such as credentials
    /// [default: the environment]
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    /// The same for the new cluster's store. Its `rsm.config.url` replaces the one that the cluster reports
    /// [default: as for --from]
    #[arg(long, value_name = "FILE")]
    to_config: Option<PathBuf>,
    /// Accept topics without a copy and partitions that miss the restore point, and restore the longest intact range of
    /// a damaged or unfinished copy. A compacted topic can then lack keys, and have old values or deleted keys
    #[arg(long = "accept-data-loss")]
    accept_loss: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

fn parse_retention(pair: &str) -> Result<i64, &'static str> {
    let ms = pair.strip_prefix("retention.ms=").and_then(|ms| ms.parse().ok()).filter(|ms| *ms >= -1);
    ms.ok_or("a restore takes only `retention.ms=MILLISECONDS`, with -1 for no limit")
}

impl RestoreArgs {
    /// Returns the arguments of `backup verify`.
    pub(super) fn into_dry_run(self) -> RestoreArgs {
        RestoreArgs { dry_run: true, ..self }
    }

    fn options(&self) -> Result<Options, Failure> {
        let files = [("from", &self.from_config), ("to", &self.to_config)].into_iter().filter_map(|(side, file)| {
            Some(format!(" --{side}-config {}", shell_word(&file.as_ref()?.to_string_lossy())))
        });
        Ok(Options {
            from: self.from.clone(),
            backup: self.backup.clone(),
            new_name: self.new_name.clone(),
            topic_id: self.topic_id.clone(),
            retention_ms: self.retention_ms,
            revive_erased: self.revive_erased,
            newest: self.newest,
            dry_run: self.dry_run,
            accept_loss: self.accept_loss,
            from_settings: self.from_config.as_deref().map(store_settings).transpose()?,
            to_settings: self.to_config.as_deref().map(store_settings).transpose()?,
            flags: self.brokers.flags(),
            file_flags: files.collect(),
        })
    }
}

fn store_settings(file: &Path) -> Result<StoreSettings, Failure> {
    let properties = resolve_references(&read_properties(file)?).map_err(Failure::Failed)?;
    let setting = |(key, value): (&str, &str)| Some((key.strip_prefix("rsm.config.")?.into(), value.trim().into()));
    Ok(properties.iter().filter_map(setting).collect())
}

/// Restores all that it can, and prints the report. Fails if the report has a problem.
pub fn run(host: &Host, args: &RestoreArgs, out: &mut impl Write) -> Result<(), Failure> {
    let options = args.options()?;
    block_on(async {
        let needs_cluster = !args.dry_run || args.from.is_none();
        let cluster = if needs_cluster { Some(connect(&args.brokers).await?) } else { None };
        if let Some(topic) = &args.topic {
            return restore_topic(host, args, &options, cluster, topic, out).await;
        }

        let restore = waiting("looking for the backup", Restore::plan(host, &options, cluster)).await?;
        let report = Work::new(restore.progress()).follow(restore.apply(), || restore.progress()).await?;
        if report.is_repetition {
            args.form.remark("This backup was restored before, so nothing has changed. The report was:")?;
        }
        report::print(&report, args.form.output, args.accept_loss, out)
    })
}

async fn restore_topic(
    host: &Host,
    args: &RestoreArgs,
    options: &Options,
    cluster: Option<Cluster>,
    topic: &str,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let restore = waiting("looking for the copy", TopicRestore::plan(host, options, cluster, topic)).await?;
    for difference in &restore.acl_differences {
        args.form.remark(difference)?;
    }

    let name = args.new_name.as_deref().unwrap_or(topic);
    let (outcome, report) = Work::new(restore.progress()).follow(restore.apply(), || restore.progress()).await;
    let mut problems = report.problems.clone();
    match outcome {
        Ok(()) => print_topic(args, name, &restore.copy.1, &report, out)?,
        Err(failure) => problems.insert(0, format!("the restore of topic `{name}` has failed: {failure}")),
    }
    if problems.is_empty() { Ok(()) } else { Err(Failure::Failed(indented(&problems))) }
}

fn print_topic(
    args: &RestoreArgs,
    name: &str,
    copy: &KeptTopic,
    report: &Report,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let Report { partitions: ends, groups, share_groups, missing, problems, steps, subjects, warnings, .. } = report;
    let id = copy.new_topic_id.to_string();
    if args.form.output == Output::Json {
        let report = json!({
            "topic": name, "topic_id": id, "executed": !args.dry_run, "partitions": ends, "missing": missing,
            "warnings": warnings, "groups": (!args.dry_run).then_some(groups),
            "share_groups": (!args.dry_run).then_some(share_groups), "subjects": subjects, "steps": steps
        });
        return Ok(writeln!(out, "{}", with_camel_case(report))?);
    }
    out.write_text(format_args!(
        "{}\nMissing:\n  {}\n\n{}",
        ends_table(ends).text(),
        indented(missing),
        warnings_text(warnings)
    ))?;
    if args.dry_run {
        return Ok(writeln!(out, "Nothing was changed.")?);
    }

    let bytes = size(ends.iter().map(|it| it.bytes as u64).fold(0, u64::saturating_add));
    let groups = counted(groups + share_groups, "group");
    let flags = args.brokers.flags();
    let [since, until] = [copy.deleted_ms, copy.deadline_ms].map(|ms| client::erasure::utc(ms).unwrap_or_default());
    out.write_text(format_args!(
        "Restored {bytes} as topic {name}.\n\
         The offsets of {groups} have returned. The copy was kept since {since}.\n\
         Reset each other group to a time up to which it had surely read, in the same format. A share group needs the \
         second command:\n  \
         yeoul groups reset-offsets GROUP{flags} --topic {name} --to-datetime TIME --execute\n  \
         yeoul share-groups{flags} --reset-offsets --group GROUP --topic {name} --to-datetime TIME --execute\n"
    ))?;
    if !subjects.is_empty() {
        writeln!(out, "Copied the subjects {}. They stay if you delete the topic.", listed(subjects))?;
    }
    out.write_text(steps_text(report))?;
    if args.from.is_some() {
        return Ok(());
    }

    out.write_text("\n")?;
    // The copy can have the only offsets of a group.
    if !problems.is_empty() {
        return Ok(writeln!(out, "Keep the copy. Solve the problems below, and repeat this command before {until}.")?);
    }

    // After a warning, the copy can have the only records. The command then shows a preview.
    let execute = if warnings.is_empty() { " --execute" } else { "" };
    writeln!(
        out,
        "The kept copy stays until {until}, and erasures wait for it. Check the topic, and then purge the copy:"
    )?;
    Ok(writeln!(out, "  yeoul backup purge{flags} --topic={} --topic-id {id}{execute}", copy.name)?)
}

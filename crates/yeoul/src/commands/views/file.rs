//! Reads a file of views, and defines them with the topics of a cluster and with DuckDB.

use std::collections::BTreeSet;
use std::path::PathBuf;

use client::Cluster;
use config::keys::client::DEFAULT_API_TIMEOUT_MS;
use views::definition::{Draft, Refusals, View};
use views::runner::{self, Job};
use yeoul_tools::EncodingFlag;
use yeoul_tools::connection::{Brokers, Settings, connect};
use yeoul_tools::schema_registry::RegistryFlag;
use yeoul_tools::terminal::failure::{Failure, say};

use crate::commands::current_values::is_compacted;
use crate::commands::sql::duckdb;

const CLIENT_ID: &str = "yeoul-views";

/// The arguments that name a file of views, and its clusters.
#[derive(Debug, clap::Args)]
pub struct FileArgs {
    /// Statements of the form CREATE MATERIALIZED VIEW name AS SELECT …; the file's name identifies its views
    file: PathBuf,
    /// Brokers of another cluster that has the inputs [default: the cluster of the views]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    source: Vec<String>,
    /// Properties file with the client settings for --source
    #[arg(long, value_name = "FILE", requires = "source")]
    source_config: Option<PathBuf>,
    /// DuckDB's program [default: duckdb in $PATH or in ~/.duckdb/cli/latest]
    #[arg(long, value_name = "FILE")]
    duckdb: Option<PathBuf>,
    #[command(flatten)]
    encoding: EncodingFlag,
    #[command(flatten)]
    registry: RegistryFlag,
    #[command(flatten)]
    pub brokers: Brokers,
}

impl FileArgs {
    /// Returns the views of the file. It writes nothing.
    pub async fn load(&self) -> Result<Job, Failure> {
        let duckdb = duckdb::find(self.duckdb.as_deref(), "yeoul views")?;
        let text = self.encoding.read(&self.file)?;
        let file = self.file.file_stem().unwrap_or_default().to_string_lossy().into_owned();

        let mut settings = Settings::read(self.brokers.command_config.as_deref(), &[])?;
        let mut cluster =
            connect(&self.brokers.bootstrap_server, settings.client(CLIENT_ID, DEFAULT_API_TIMEOUT_MS)?).await?;
        let mut source = None;
        if !self.source.is_empty() {
            settings = Settings::read(self.source_config.as_deref(), &[])?;
            source = Some(connect(&self.source, settings.client(CLIENT_ID, DEFAULT_API_TIMEOUT_MS)?).await?);
        }
        let mut inputs = source.as_ref().unwrap_or(&cluster).share_connections();
        let registry = self.registry.client(&settings, &inputs)?;

        let refused = |refusals: Refusals| {
            let lines = refusals.0.iter().map(|refusal| format!("{}: {refusal}", self.file.display()));
            Failure::Failed(Vec::from_iter(lines).join("\n"))
        };
        let topics = Vec::from_iter(inputs.topics().await?.into_iter().filter_map(|topic| topic.name));
        let draft = Draft::parse(&text, &topics).map_err(refused)?;
        let mut compacted = BTreeSet::new();
        for topic in draft.topics() {
            let denied =
                || Failure::Failed(format!("Views need the permission DescribeConfigs on the topic `{topic}`."));
            compacted.extend(is_compacted(&mut inputs, topic).await?.ok_or_else(denied)?.then_some(topic));
        }
        let answer = runner::ask(&duckdb, &draft.question()).await.map_err(Failure::Failed)?;
        let views = draft.define(&answer, |topic| compacted.contains(topic)).map_err(refused)?;
        let former_views = former_views(&mut cluster, &file, &views).await?;

        let say = |line: &str| say(format_args!("{line}"));
        Ok(Job {
            file,
            views,
            former_views,
            cluster,
            source,
            registry,
            duckdb,
            accepts_data_loss: false,
            metrics: Default::default(),
            say,
        })
    }

    /// Begins an error about a view with its file and its line, as a refusal does.
    pub fn locate(&self, job: &Job, error: String) -> Failure {
        let view = job.views.iter().find(|view| error.starts_with(&format!("view `{}`", view.name)));
        let place = view.map(|view| format!("{}: Line {}, ", self.file.display(), view.line));
        Failure::Failed(place.unwrap_or_default() + &error)
    }
}

/// Returns the views that belong to a file's name, but that it does not define, and warns of them.
/// Fails if it defines none of them, because its runner would stop that of an unrelated file.
async fn former_views(cluster: &mut Cluster, file: &str, views: &[View]) -> Result<Vec<String>, Failure> {
    let (all, _) = admin::topics::views::list(cluster).await?;
    let owned = all.into_iter().filter(|view| view.file == file).map(|view| view.name);
    let (kept, former): (Vec<_>, Vec<_>) = owned.partition(|name| views.iter().any(|view| view.name == *name));
    if kept.is_empty() && !former.is_empty() {
        return Err(Failure::Failed(format!(
            "The name `{file}` belongs to a file with other views: {}. Rename this file, or delete them with `yeoul \
             views delete`.",
            former.join(", ")
        )));
    }

    for name in &former {
        say(format_args!("The file no longer defines the view `{name}`. Delete it with `yeoul views delete {name}`."));
    }
    Ok(former)
}

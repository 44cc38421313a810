//! `yeoul topics`: creates, lists, describes, alters and deletes topics. Replaces `kafka-topics`.

mod arguments;
mod describe;
mod differences;
mod growth;
pub(super) mod loss;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use admin::topics::{create, delete};
use client::{ClientError, Cluster, DescribedTopic, NewTopic, PartitionReassignment};
use config::keys::topic::MIN_INSYNC_REPLICAS;
use protocol::ErrorCode;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use serde_json::{Value, json};

pub use arguments::TopicsArgs;
use arguments::{Action, Creation};
use describe::Topic;

use crate::connection::block_on;
use crate::java::order::{DEFAULT_CAPACITY, name_hash, sort_as_java_map};
use crate::scripts::is_called_as_script;
use crate::terminal::failure::Failure;
use crate::terminal::hints;
use crate::terminal::output::{Print, stdout};
use crate::terminal::progress::waiting;
use crate::terminal::table::{Output, Report, Table};
use crate::terminal::tier_notice;

/// The source of a config with its default value.
const DEFAULT_CONFIG: i8 = 5;
/// The time for which `--describe` waits for the active controller.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs the command. Under the name of Kafka's script, it also prints errors on standard output.
pub fn run(args: TopicsArgs) -> Result<(), Failure> {
    args.check()?;
    let mut out = stdout();
    match block_on(act(&args, &mut out)) {
        Err(Failure::Failed(reason)) if is_called_as_script() => {
            out.write_text(format_args!("Error while executing topic command : {reason}\n"))?;
            Err(Failure::Failed(reason))
        }
        done => done,
    }
}

async fn act(args: &TopicsArgs, out: &mut impl Write) -> Result<(), Failure> {
    let action = args.action().map_err(|failure| if args.short_form { failure.into_usage() } else { failure })?;
    let mut cluster = args.brokers.connect().await?;
    match action {
        Action::Create(creation) => create(&mut cluster, creation, args, out).await,
        Action::List => list(&mut cluster, args, out).await,
        Action::Describe => describe(&mut cluster, args, out).await,
        Action::Delete => delete(&mut cluster, args, out).await,
        Action::Alter { partitions, assignment } => {
            alter(&mut cluster, args, partitions, assignment.as_deref(), out).await
        }
    }
}

async fn create(
    cluster: &mut Cluster,
    creation: Creation,
    args: &TopicsArgs,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let Creation { topic: name, partitions, replication_factor, assignment, configs } = creation;
    if name.is_empty() {
        return Err(Failure::failed("The given topic name '' cannot be represented in a request."));
    }

    let mut topic = NewTopic { name, partitions, replication_factor, assignment, configs };
    if args.puts {
        create::enable_puts(&mut topic);
    }
    let configs = topic.configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let is_first_tiered = tier_notice::is_first(cluster, configs.clone()).await;
    // Kafka's tool repeats its request, which --if-not-exists makes safe.
    let repeats = !args.short_form || args.if_not_exists;
    let created =
        if repeats { cluster.create_topic(&topic).await } else { create::apply(cluster, &topic).await.map(drop) };
    tier_notice::print(cluster, is_first_tiered && created.is_ok()).await;

    // Kafka's tool validates the configs first. If they are invalid, it prints no warning about the name.
    let has_invalid_config = created.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::InvalidConfig));
    if topic.name.contains(['.', '_']) && !has_invalid_config {
        writeln!(out, "{}", arguments::COLLISION_WARNING)?;
    }

    match created {
        Ok(()) => Ok(writeln!(out, "Created topic {}.", topic.name)?),
        Err(error) if args.if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
            if !is_called_as_script() {
                differences::warn(cluster, &topic).await;
            }
            Ok(())
        }
        Err(error) => Err(hints::with_config_hints(error, config::Scope::Topic, configs)),
    }
}

async fn list(cluster: &mut Cluster, args: &TopicsArgs, out: &mut impl Write) -> Result<(), Failure> {
    let names = names(cluster, args).await?;
    if args.form.output == Output::Json {
        let mut table = Table::new(&["Topic"]);
        for name in names.iter() {
            table.add([json!(name)]);
        }
        return Ok(out.write_text(table.show(Output::Json))?);
    }
    Ok(out.write_text(names.join("\n") + "\n")?)
}

async fn delete(cluster: &mut Cluster, args: &TopicsArgs, out: &mut impl Write) -> Result<(), Failure> {
    let names = existing(cluster, args).await?;
    if args.is_preview() {
        return preview_deletion(cluster, &names, args).await;
    }

    let note = |topic: &str, deadline_ms| tier_notice::print_kept(topic, deadline_ms, &args.brokers.flags());
    if args.short_form {
        for name in &names {
            let deleted = cluster.delete_topics_noting_copies(std::slice::from_ref(name), note).await;
            deleted.map_err(|error| Failure::Failed(not_deleted(name, &error.into())))?;
            // A closed pipe counts as a success, so it must not end the deletions.
            let _ = writeln!(out, "Deleted topic {name}.");
        }
    } else if !names.is_empty() {
        cluster.delete_topics_noting_copies(&names, note).await?;
    }
    Ok(())
}

fn not_deleted(topic: &str, failure: &admin::topics::Failure) -> String {
    format!("Cannot delete topic {topic}: {}.", failure.to_string().trim_end_matches('.'))
}

async fn preview_deletion(cluster: &mut Cluster, names: &[String], args: &TopicsArgs) -> Result<(), Failure> {
    let mut report = Report::new(args.form, true);
    for name in names {
        match waiting(format!("finding the readers of topic {name}"), delete::plan(cluster, name)).await {
            Ok(plan) => loss::print_deletion(args.form, &plan)?,
            Err(error) => report.error(not_deleted(name, &error))?,
        }
    }

    report.finish()?;
    end_preview(names, args)
}

/// With `--dry-run`, the user has asked for the preview, and cannot add `--execute`.
fn end_preview(names: &[String], args: &TopicsArgs) -> Result<(), Failure> {
    if args.is_preview() && !args.dry_run && !names.is_empty() {
        args.form.end_preview()?;
    }
    Ok(())
}

async fn alter(
    cluster: &mut Cluster,
    args: &TopicsArgs,
    partitions: i32,
    assignment: Option<&[Vec<i32>]>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let names = existing(cluster, args).await?;
    if is_called_as_script() && !args.keep_key_order {
        for topic in cluster.describe_topics(&names).await? {
            // The list contains the existing partitions too, which do not move.
            let new = assignment.map(|all| all.get(topic.partitions.len()..).unwrap_or_default());
            cluster.create_partitions(&topic.name, partitions, new).await?;
        }
        return Ok(());
    }

    let delay_ms = args.keep_key_order.then(|| args.key_order_delay.unwrap_or(metadata::growth::DELAY_DEFAULT_MS));
    let request = admin::topics::grow::Request { count: partitions, assignment, delay_ms };
    growth::grow(cluster, &names, request, args, out).await?;
    end_preview(&names, args)
}

async fn describe(cluster: &mut Cluster, args: &TopicsArgs, out: &mut impl Write) -> Result<(), Failure> {
    let names = existing(cluster, args).await?;
    let operation = format!("describing {} topics", names.len());
    let mut topics = waiting(operation, cluster.describe_topics(&names)).await?;
    let count = topics.len();
    sort_as_java_map(&mut topics, count, |topic| name_hash(&topic.name));

    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let configs = configs(cluster, &names).await?;
    let live = live_brokers(cluster).await?;
    let mut reassignments = reassignments(cluster).await;

    let mut described_topics = Vec::new();
    for (described, configs) in topics.into_iter().zip(configs) {
        let reassignments = reassignments.remove(&described.name).unwrap_or_default();
        let topic = topic(described, configs, reassignments);
        match args.form.output {
            Output::Text => {
                for line in describe::lines(&topic, args.selection(), &live) {
                    writeln!(out, "{line}")?;
                }
            }
            Output::Json => described_topics.extend(describe::json(&topic, args.selection(), &live)),
        }
    }

    match args.form.output {
        Output::Text => Ok(()),
        Output::Json => Ok(writeln!(out, "{}", Value::from(described_topics))?),
    }
}

async fn configs(
    cluster: &mut Cluster,
    names: &[String],
) -> Result<Vec<Vec<DescribeConfigsResourceResult>>, ClientError> {
    if names.is_empty() { Ok(Vec::new()) } else { cluster.topic_configs(names).await }
}

/// Returns the reassignments by topic and partition.
/// Returns none after an error, because operators need `--describe` during an outage.
async fn reassignments(cluster: &mut Cluster) -> BTreeMap<String, BTreeMap<i32, PartitionReassignment>> {
    let mut topics: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    if let Ok(Ok(ongoing)) = tokio::time::timeout(CONTROLLER_TIMEOUT, cluster.partition_reassignments(None)).await {
        for (tp, reassignment) in ongoing {
            topics.entry(tp.topic.to_string()).or_default().insert(tp.partition, reassignment);
        }
    }
    topics
}

async fn live_brokers(cluster: &mut Cluster) -> Result<Vec<i32>, ClientError> {
    let metadata = cluster.metadata(Some(&[]), false).await?;
    Ok(metadata.brokers.iter().map(|broker| broker.node_id).collect())
}

fn topic(
    described: DescribedTopic,
    mut configs: Vec<DescribeConfigsResourceResult>,
    reassignments: BTreeMap<i32, PartitionReassignment>,
) -> Topic {
    sort_as_java_map(&mut configs, DEFAULT_CAPACITY, |config| name_hash(&config.name));
    let min_isr = configs.iter().find(|config| config.name == MIN_INSYNC_REPLICAS.name);
    let min_isr = min_isr.and_then(|config| config.value.as_ref()?.parse().ok()).unwrap_or(1);

    let own = configs.into_iter().filter(|config| config.config_source != DEFAULT_CONFIG);
    let configs = own.map(|config| (config.name, config.value.unwrap_or("null".to_owned()))).collect();
    Topic { described, configs, min_isr, reassignments }
}

/// Returns the selected topics. Fails if there are none, unless `--if-exists` is set.
async fn existing(cluster: &mut Cluster, args: &TopicsArgs) -> Result<Vec<String>, Failure> {
    let names = names(cluster, args).await?;
    let selection = match (args.described_id(), &args.topic) {
        (Some(id), _) => format!("TopicId '{id}'"),
        (None, Some(topic)) => format!("Topic '{topic}'"),
        (None, None) => return Ok(names),
    };
    if !names.is_empty() || args.if_exists {
        return Ok(names);
    }

    if is_called_as_script() {
        return Err(Failure::Failed(format!("{selection} does not exist as expected")));
    }
    let all = cluster.topics().await?;
    let all = all.iter().filter_map(|topic| topic.name.as_deref());
    let hint = hints::for_missing(args.topic.as_deref().unwrap_or_default(), all, "topics list");
    Err(Failure::Failed(format!("{selection} does not exist. {hint}")))
}

/// Returns the sorted names of the selected topics.
async fn names(cluster: &mut Cluster, args: &TopicsArgs) -> Result<Vec<String>, Failure> {
    let id = args.described_id();
    let filter = args.filter()?;

    let topics = cluster.topics().await?.into_iter();
    let selected = topics.filter(|topic| id.is_none_or(|id| id == topic.topic_id));
    let names: BTreeSet<String> = selected.filter_map(|topic| topic.name).collect();
    Ok(names.into_iter().filter(|name| filter.accepts(name) && !args.spares(name)).collect())
}

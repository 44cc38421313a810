//! `yeoul configs`: shows and changes dynamic configs. Replaces `kafka-configs`.

mod arguments;
mod changes;
mod client_entities;
mod credentials;
mod describe;
mod entities;
mod names;
mod quotas;
mod topic;

use std::io::Write;

use client::{ClientError, Cluster, ConfigResource, ConfigResourceType};
use config::Scope;
use serde_json::Value;

use arguments::Action;
pub use arguments::ConfigsArgs;
use entities::{EntityType, Name};

use crate::connection::block_on;
use crate::java::order::{DEFAULT_CAPACITY, listed_topics, name_hash, sort_as_java_map};
use crate::terminal::failure::Failure;
use crate::terminal::hints;
use crate::terminal::output::{Print, stdout};
use crate::terminal::table::Output;
use crate::terminal::tier_notice;

/// Runs the command. Like Kafka's tool, it prints errors of the cluster with the arguments.
pub fn run(args: &ConfigsArgs) -> Result<(), Failure> {
    let action = args.action()?;
    client_entities::check_addresses(&action)?;

    let mut out = stdout();
    match block_on(act(args, &action, &mut out)) {
        Err(Failure::Failed(reason)) if !args.short_form => {
            let line = super::words_of("configs").join(" ");
            let intro = "Error while executing config command with args";
            Err(Failure::Failed(format!("{intro} '{line}'\n{reason}")))
        }
        done => done,
    }
}

async fn act(args: &ConfigsArgs, action: &Action, out: &mut impl Write) -> Result<(), Failure> {
    let mut cluster = args.nodes.connect().await?;
    match action {
        Action::Describe { kind, name } => describe(&mut cluster, args, *kind, name.as_ref(), out).await,
        Action::DescribeClientEntity(entity) => {
            client_entities::describe(&mut cluster, entity, args.form.output, out).await
        }
        Action::AlterClientEntity { entity, changes } => {
            client_entities::alter(&mut cluster, entity, changes, out).await
        }
        Action::Alter { kind, name, changes } => {
            let resource = resource(*kind, name);
            if *kind == EntityType::BrokerLoggers {
                check_loggers(&mut cluster, &resource, changes).await?;
            }

            let values = changes.iter().filter_map(|(name, value)| Some((name.as_str(), value.as_deref()?)));
            let with_hints = |error| hints::with_config_hints(error, scope(*kind), values.clone());
            let plan = topic::plan_to_preview(&mut cluster, args, &resource, changes).await;
            if let Some(plan) = plan.map_err(with_hints)? {
                return topic::preview(args, &plan);
            }

            let is_first_tiered = tier_notice::is_first(&mut cluster, values.clone()).await;
            cluster.alter_configs(&resource, changes).await.map_err(with_hints)?;
            tier_notice::print(&mut cluster, is_first_tiered).await;
            Ok(writeln!(out, "{}", describe::completed(*kind, name))?)
        }
    }
}

fn scope(kind: EntityType) -> Scope {
    match kind {
        EntityType::Topics => Scope::Topic,
        EntityType::Groups => Scope::Group,
        EntityType::ClientMetrics => Scope::ClientMetrics,
        EntityType::Brokers | EntityType::BrokerLoggers => Scope::Broker,
        EntityType::Users | EntityType::Clients | EntityType::Ips => Scope::Quota,
    }
}

async fn check_loggers(
    cluster: &mut Cluster,
    resource: &ConfigResource,
    changes: &[(String, Option<String>)],
) -> Result<(), Failure> {
    let known = cluster.describe_configs(resource).await?;
    let is_unknown = |name: &&String| !known.iter().any(|logger| logger.name == **name);
    let mut unknown: Vec<&str> = changes.iter().map(|(name, _)| name).filter(is_unknown).map(String::as_str).collect();
    sort_as_java_map(&mut unknown, DEFAULT_CAPACITY, |name| name_hash(name));
    if !unknown.is_empty() {
        return Err(Failure::Usage(format!("Invalid broker logger(s): {}", unknown.join(","))));
    }
    Ok(())
}

async fn describe(
    cluster: &mut Cluster,
    args: &ConfigsArgs,
    kind: EntityType,
    name: Option<&Name>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    if let Some(Name::Named(name)) = name
        && args.short_form
        && kind == EntityType::Topics
    {
        check_topic_exists(cluster, name).await?;
    }

    let names = match name {
        Some(Name::Named(name)) if !args.all && is_missing(cluster, kind, name).await? => {
            return Ok(writeln!(out, "{}", describe::not_found(kind, name))?);
        }
        Some(name) => vec![name.clone()],
        None if kind == EntityType::Brokers => named(existing(cluster, kind).await?).chain([Name::Default]).collect(),
        None => named(existing(cluster, kind).await?).collect(),
    };

    let mut entities = Vec::new();
    for name in &names {
        let mut configs = cluster.describe_configs(&resource(kind, name)).await?;
        configs.sort_by(|a, b| a.name.cmp(&b.name));
        if !args.all {
            configs.retain(|config| describe::is_dynamic(kind, name, config.config_source));
        }
        match args.form.output {
            Output::Text => out.write_text(describe::text(kind, name, &configs, args.all))?,
            Output::Json => entities.push(describe::json(kind, name, &configs)),
        }
    }

    match args.form.output {
        Output::Text => Ok(()),
        Output::Json => Ok(writeln!(out, "{}", Value::from(entities))?),
    }
}

fn named(names: Vec<String>) -> impl Iterator<Item = Name> {
    names.into_iter().map(Name::Named)
}

/// A short form fails for a missing topic. Kafka's tool only prints a line.
async fn check_topic_exists(cluster: &mut Cluster, name: &String) -> Result<(), Failure> {
    let topics = existing(cluster, EntityType::Topics).await?;
    if topics.contains(name) {
        return Ok(());
    }

    let hint = hints::for_missing(name, topics.iter().map(String::as_str), "topics list");
    Err(Failure::Failed(format!("Topic '{name}' does not exist. {hint}")))
}

/// Like Kafka's tool, assumes that a group exists if the user may not list the groups with settings.
async fn is_missing(cluster: &mut Cluster, kind: EntityType, name: &String) -> Result<bool, ClientError> {
    match existing(cluster, kind).await {
        Err(error) if kind == EntityType::Groups && error.is_denied() => Ok(false),
        names => Ok(!names?.contains(name)),
    }
}

/// Returns the sorted names of all entities of a type. Topics are in the order of Kafka's tool.
async fn existing(cluster: &mut Cluster, kind: EntityType) -> Result<Vec<String>, ClientError> {
    let mut names: Vec<String> = match kind {
        EntityType::Topics => return Ok(listed_topics(cluster.metadata(None, false).await?.topics)),
        EntityType::Brokers | EntityType::BrokerLoggers => {
            let nodes = cluster.describe_nodes(false).await?.brokers;
            return Ok(nodes.iter().map(|node| node.broker_id.to_string()).collect());
        }
        EntityType::ClientMetrics => cluster.config_resources(ConfigResourceType::ClientMetrics).await?,
        EntityType::Groups => {
            let listed = cluster.list_groups().await?.into_iter().map(|group| group.group_id);
            listed.chain(cluster.config_resources(ConfigResourceType::Group).await?).collect()
        }
        EntityType::Users | EntityType::Clients | EntityType::Ips => Vec::new(),
    };
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

fn resource(kind: EntityType, name: &Name) -> ConfigResource {
    let kind = match kind {
        EntityType::Brokers => ConfigResourceType::Broker,
        EntityType::BrokerLoggers => ConfigResourceType::BrokerLogger,
        EntityType::ClientMetrics => ConfigResourceType::ClientMetrics,
        EntityType::Groups => ConfigResourceType::Group,
        EntityType::Topics | EntityType::Users | EntityType::Clients | EntityType::Ips => ConfigResourceType::Topic,
    };
    ConfigResource { kind, name: name.named().unwrap_or_default().to_owned() }
}

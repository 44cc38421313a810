//! Deletes a topic, after a preview.

use std::collections::BTreeSet;

use authorizer::CLUSTER_NAME;
use metadata::Topic;
use protocol::ErrorCode;
use protocol::messages::DeleteTopicsRequest;
use protocol::messages::delete_topics_request::DeleteTopicState;

use super::create::until_published;
use super::header::{find, find_previewed, sampled};
use super::leaders::{CHANGE_TIMEOUT_MS, check, only, send};
use super::loss::{cancel, preview};
use super::messages::is_internal;
use crate::prelude::*;

/// The page names at most this many groups.
const NAMED_MAX: usize = 3;

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/topics/{name}/delete", show);
    routes.form("/topics/{name}/delete", submit);
    let doc = Doc("deleteTopic", "Deletes a topic with all its messages, or previews the effects.");
    routes.json(Method::DELETE, "/topics/{name}", doc, delete);
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The id from a preview. The request fails with status 409 if the topic has another id.
    topic_id: Option<String>,
    /// Only returns the effects.
    #[serde(default)]
    dry_run: bool,
}

/// The effects of deleting a topic.
#[derive(Serialize, JsonSchema)]
struct TopicDeletion {
    topic: String,
    topic_id: String,
    /// The size of the leaders' logs.
    size_bytes: Option<u64>,
    /// The number of brokers with a replica.
    brokers: usize,
    messages_per_second: Option<f64>,
    /// The groups with members that read the topic.
    active_groups: Vec<String>,
    /// The other groups that lose their committed offsets.
    inactive_groups: Vec<String>,
    /// For how long the store keeps a copy. With 0, nobody can undo the deletion.
    kept_ms: i64,
    /// The same change as a command line.
    command: String,
    dry_run: bool,
}

/// Returns the permission that lets the reader delete a topic. Kafka accepts `Delete` on the cluster too.
pub(super) fn permission<'a>(cx: &Context, topic: &'a str) -> (Operation, ResourceType, &'a str) {
    if cx.allows(Operation::Delete, ResourceType::Cluster, CLUSTER_NAME) {
        (Operation::Delete, ResourceType::Cluster, CLUSTER_NAME)
    } else {
        (Operation::Delete, ResourceType::Topic, topic)
    }
}

async fn effects(cx: &Context, topic: &Topic) -> Result<TopicDeletion> {
    let (operation, kind, resource) = permission(cx, &topic.name);
    cx.require(operation, kind, resource)?;
    if cx.inspector().is_protected(&topic.name) {
        return Err(super::kept::protection_error(cx, &topic.name));
    }

    let sample = cx.sample().await?;
    let sampled = sampled(&sample, topic);
    let groups = |is_active: bool| {
        let readers = sample.readers(&topic.name);
        let chosen = readers.filter(|(_, read)| read.partitions.iter().any(|read| read.member.is_some()) == is_active);
        chosen.map(|(group, _)| group.id.to_string()).collect()
    };

    let command = Command::on_topic(cx, "topics delete", &topic.name).flag("--execute");
    Ok(TopicDeletion {
        topic: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        size_bytes: sampled.and_then(|topic| topic.size_bytes),
        brokers: topic.partitions().flat_map(|(_, partition)| &partition.replicas).collect::<BTreeSet<_>>().len(),
        messages_per_second: sampled.and_then(|topic| topic.traffic).map(|traffic| traffic.messages_per_second),
        active_groups: groups(true),
        inactive_groups: groups(false),
        kept_ms: cx.inspector().kept_retention_ms(topic),
        command: command.to_string(),
        dry_run: true,
    })
}

async fn delete(cx: Context, input: Input) -> Result<TopicDeletion> {
    let topic = find_previewed(&cx, input.topic_id.as_deref())?;
    let effects = effects(&cx, &topic).await?;
    if input.dry_run {
        return Ok(effects);
    }

    let topics = vec![DeleteTopicState { name: None, topic_id: topic.id }];
    let request = DeleteTopicsRequest { topics, timeout_ms: CHANGE_TIMEOUT_MS, ..Default::default() };
    let result = only(&cx, send(&cx, &request).await?.responses)?;
    let outcome = t!(cx, "Topic {topic} was not deleted.", topic = name(&topic.name));
    let hint = (result.error_code == ErrorCode::TopicDeletionDisabled.code())
        .then_some("The controller has delete.topic.enable=false");
    check(&outcome, result.error_code, hint.or(result.error_message.as_deref()))?;

    until_published(&cx, |image| image.topics.by_id(topic.id).is_none()).await;
    Ok(TopicDeletion { dry_run: false, ..effects })
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Form {
    name: String,
    topic_id: String,
}

async fn show(cx: Context, _: NoInput) -> Result<Response> {
    render(&cx, None).await
}

async fn submit(cx: Context, form: Form) -> Result<Response> {
    let deleted = if form.name.trim() == cx.name() {
        delete(cx.clone(), Input { topic_id: Some(form.topic_id), dry_run: false }).await
    } else {
        Err(Error::invalid(t!(
            cx,
            "The name does not match. Type {topic} to delete the topic.",
            topic = name(cx.name())
        ))
        .field("name"))
    };

    match deleted {
        Ok(_) => Ok(redirect(urls::topics())),
        Err(error) => render(&cx, Some(&error)).await,
    }
}

async fn render(cx: &Context, error: Option<&Error>) -> Result<Response> {
    let topic = find(cx)?;
    let content = match ui::obstacle(cx, &[permission(cx, &topic.name)]) {
        Some(obstacle) => obstacle,
        None => confirmation(cx, &effects(cx, &topic).await?, error),
    };

    let title = t!(cx, "Delete topic {topic}", topic = ui::topic_link(&topic.name));
    let page = Page::new(Section::Topics, plain(&title), html! { h1 { (title) } (content) });
    Ok(page.status(error.map_or(StatusCode::OK, |error| error.status)).respond(cx))
}

fn confirmation(cx: &Context, deletion: &TopicDeletion, error: Option<&Error>) -> Markup {
    let size = match deletion.size_bytes {
        Some(size) => tn!(
            cx,
            deletion.brokers,
            "Deletes {size} on {n} broker.",
            "Deletes {size} on {n} brokers.",
            size = cx.bytes(size)
        ),
        None => t!(cx, "Deletes all messages of the topic."),
    };

    let active = &deletion.active_groups;
    let inactive = &deletion.inactive_groups;
    let effects = html! {
        li.critical { b { (size) } @if deletion.kept_ms == 0 { " " (t!(cx, "You cannot undo this.")) } }
        @if deletion.kept_ms > 0 {
            li { (t!(cx, "The store keeps the messages up to the last upload for {duration}. `yeoul backup restore` brings them back.", duration = cx.duration(deletion.kept_ms))) }
        }
        @if is_internal(&deletion.topic) {
            li.critical { b { (t!(cx, "The cluster itself uses this topic.")) } " " (t!(cx, "All groups or transactions lose their state.")) }
        }
        @if !active.is_empty() {
            li.critical { (tn!(cx, active.len(), "**{n} group reads this topic now:** {groups}.", "**{n} groups read this topic now:** {groups}.", groups = links(cx, active))) }
        }
        @if !inactive.is_empty() {
            li { (tn!(cx, inactive.len(), "**{n} group loses its committed offsets:** {groups}.", "**{n} groups lose their committed offsets:** {groups}.", groups = links(cx, inactive))) }
        }
        @if let Some(rate) = deletion.messages_per_second.filter(|rate| *rate > 0.0) {
            li {
                b { (t!(cx, "{rate} messages/s arrive.", rate = cx.rate(rate))) } " "
                @if cx.inspector().config().topics.auto_create {
                    (t!(cx, "Producers create the topic again, with default settings, unless `auto.create.topics.enable=false`."))
                } @else {
                    (t!(cx, "Their producers fail after the deletion."))
                }
            }
        }
    };

    let fields = html! {
        input type="hidden" name="topic_id" value=(deletion.topic_id);
        (ui::input(t!(cx, "Type the name of the topic"), "name", "", error).required().attribute("autocomplete", "off"))
        button.delete { (t!(cx, "Delete topic")) }
        (cancel(cx, &deletion.topic))
    };

    html! {
        (ui::form_error(error))
        section {
            (preview(cx, effects, Some(&deletion.command)))
            (ui::post_form(cx, &urls::topic(&deletion.topic).join("delete"), "fields", fields))
        }
    }
}

fn links(cx: &Context, groups: &[String]) -> Markup {
    let named = html! {
        @for (index, group) in groups.iter().take(NAMED_MAX).enumerate() { @if index > 0 { ", " } (ui::group_link(group)) }
    };
    match groups.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => t!(cx, "{groups} and {n} more", groups = named, n = cx.count(more)),
    }
}

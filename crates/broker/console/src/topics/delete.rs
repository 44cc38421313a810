//! Deletes a topic, after a preview.

use admin::topics::delete::{self, Plan};
use authorizer::CLUSTER_NAME;
use metadata::Topic;

use super::create::until_published;
use super::header::{find, find_previewed, sampled};
use super::loss::{Confirmation, confirm, effects, failed, preview};
use super::messages::is_internal;
use crate::prelude::*;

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
    #[serde(flatten)]
    plan: Plan,
    /// The size of the leaders' logs.
    size_bytes: Option<u64>,
    messages_per_second: Option<f64>,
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

fn not_deleted(cx: &Context, failure: admin::topics::Failure) -> Error {
    failed(cx, t!(cx, "Topic {topic} was not deleted.", topic = name(cx.name())), failure)
}

async fn plan(cx: &Context, topic: &Topic) -> Result<TopicDeletion> {
    let (operation, kind, resource) = permission(cx, &topic.name);
    cx.require(operation, kind, resource)?;
    let plan = delete::plan(&mut cx.cluster(), &topic.name).await.map_err(|failure| not_deleted(cx, failure))?;

    let sample = cx.sample().await?;
    let sampled = sampled(&sample, topic);
    Ok(TopicDeletion {
        plan,
        size_bytes: sampled.and_then(|topic| topic.size_bytes),
        messages_per_second: sampled.and_then(|topic| topic.traffic).map(|traffic| traffic.messages_per_second),
        kept_ms: cx.inspector().kept_retention_ms(topic),
        command: Command::on_topic(cx, "topics delete", &topic.name).flag("--execute").to_string(),
        dry_run: true,
    })
}

async fn delete(cx: Context, input: Input) -> Result<TopicDeletion> {
    let topic = find_previewed(&cx, input.topic_id.as_deref())?;
    let deletion = plan(&cx, &topic).await?;
    if !input.dry_run {
        find_previewed(&cx, Some(&topic.id.to_string()))?;
        apply(&cx, &deletion.plan).await?;
    }
    Ok(TopicDeletion { dry_run: input.dry_run, ..deletion })
}

async fn apply(cx: &Context, plan: &Plan) -> Result<()> {
    find_previewed(cx, Some(&plan.topic_id.to_string()))?;
    delete::apply(&mut cx.cluster(), plan).await.map_err(|failure| not_deleted(cx, failure))?;
    until_published(cx, |image| image.topics.by_id(plan.topic_id).is_none()).await;
    Ok(())
}

async fn show(cx: Context, _: NoInput) -> Result<Response> {
    render(&cx, "", None).await
}

async fn submit(cx: Context, form: Confirmation) -> Result<Response> {
    let deleted = if form.name.trim() == cx.name() {
        apply(&cx, &form.plan(&cx)?).await
    } else {
        let text = t!(cx, "The name does not match. Type {topic} to delete the topic.", topic = name(cx.name()));
        Err(Error::invalid(text).field("name"))
    };

    match deleted {
        Ok(()) => Ok(redirect(urls::topics())),
        Err(error) => render(&cx, &form.name, Some(&error)).await,
    }
}

async fn render(cx: &Context, typed: &str, error: Option<&Error>) -> Result<Response> {
    let topic = find(cx)?;
    let content = match ui::obstacle(cx, &[permission(cx, &topic.name)]) {
        Some(obstacle) => obstacle,
        None => confirmation(cx, &plan(cx, &topic).await?, typed, error),
    };

    let title = t!(cx, "Delete topic {topic}", topic = ui::topic_link(&topic.name));
    let page = Page::new(Section::Topics, plain(&title), html! { h1 { (title) } (content) });
    Ok(page.status(error.map_or(StatusCode::OK, |error| error.status)).respond(cx))
}

fn confirmation(cx: &Context, deletion: &TopicDeletion, typed: &str, error: Option<&Error>) -> Html {
    let plan = &deletion.plan;
    let size = match deletion.size_bytes {
        Some(size) => tn!(
            cx,
            plan.brokers,
            "Deletes {size} on {n} broker.",
            "Deletes {size} on {n} brokers.",
            size = cx.bytes(size)
        ),
        None => t!(cx, "Deletes all messages of the topic."),
    };

    let active = &plan.active_groups;
    let inactive = &plan.inactive_groups;
    let effects = html! {
        li.critical { b { (size) } @if deletion.kept_ms == 0 { " " (t!(cx, "You cannot undo this.")) } }
        @if plan.loss.is_possible() { (effects(cx, &plan.loss)) }
        li { (t!(cx, "Also deletes all messages that arrive after this preview, read or not.")) }
        @if deletion.kept_ms > 0 {
            li { (t!(cx, "The store keeps the messages up to the last upload for {duration}. `yeoul backup restore` brings them back.", duration = cx.duration(deletion.kept_ms))) }
        }
        @if is_internal(&plan.topic) {
            li.critical { b { (t!(cx, "The cluster itself uses this topic.")) } " " (t!(cx, "All groups or transactions lose their state.")) }
        }
        @if !active.is_empty() {
            li.critical { (tn!(cx, active.len(), "**{n} group reads this topic now:** {groups}.", "**{n} groups read this topic now:** {groups}.", groups = links(active))) }
        }
        @if !inactive.is_empty() {
            li { (tn!(cx, inactive.len(), "**{n} group loses its committed offsets:** {groups}.", "**{n} groups lose their committed offsets:** {groups}.", groups = links(inactive))) }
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

    let controls = html! {
        (ui::input(t!(cx, "Type the name of the topic"), "name", typed, error).required().attribute("autocomplete", "off"))
        button.delete { (t!(cx, "Delete topic")) }
    };
    html! {
        (ui::form_error(error))
        section { (preview(cx, effects, Some(&deletion.command))) (confirm(cx, plan, controls)) }
    }
}

fn links(groups: &[String]) -> Html {
    html! { @for (index, group) in groups.iter().enumerate() { @if index > 0 { ", " } (ui::group_link(group)) } }
}

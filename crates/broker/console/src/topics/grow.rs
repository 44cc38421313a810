//! Adds partitions to a topic, with the rules of [`metadata::growth`].

use admin::topics::grow::{self, Plan, Request};
use metadata::Topic;
use metadata::growth::{self, DELAY_DEFAULT_MS, Obstacle, PARENTS_MAX};

use super::create::{positive, until_published};
use super::header::{find, find_previewed, is_compacted};
use super::loss::{Confirmation, confirm, failed, preview};
use crate::prelude::*;

const PATH: &str = "add-partitions";

pub(super) fn routes(routes: &mut Routes) {
    let path = "/topics/{name}/add-partitions";
    routes.page(path, show);
    routes.form(path, submit);
    routes.json(
        Method::POST,
        path,
        Doc("addPartitions", "Adds partitions to a topic, or checks that it can grow."),
        grow,
    );
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The number of partitions after the change.
    partitions: i32,
    /// Whether groups get a new partition only after they have read the older records of its keys. Needs a multiple of the current number.
    keep_key_order: bool,
    /// The time in which all producers refresh their metadata; 11 minutes by default. Only with `keep_key_order`.
    delay_ms: Option<u32>,
    /// The id from a preview. The request fails with status 409 if the topic has another id.
    topic_id: Option<String>,
    /// Only checks the request.
    #[serde(default)]
    dry_run: bool,
}

/// The effects of adding partitions.
#[derive(Serialize, JsonSchema)]
struct TopicGrowth {
    #[serde(flatten)]
    plan: Plan,
    /// The effect on a compacted topic. It is null for other topics.
    warning: Option<String>,
    /// The same change as a command line.
    command: String,
    dry_run: bool,
}

async fn grow(cx: Context, input: Input) -> Result<TopicGrowth> {
    let topic = find_previewed(&cx, input.topic_id.as_deref())?;
    cx.require(Operation::Alter, ResourceType::Topic, &topic.name)?;
    check_count(&cx, &topic, &input)?;
    let delay_ms = input.keep_key_order.then(|| input.delay_ms.map_or(DELAY_DEFAULT_MS, i64::from));
    let request = Request { count: input.partitions, assignment: None, delay_ms };
    let plan = grow::plan(&mut cx.cluster(), &topic.name, request).await.map_err(|failure| not_added(&cx, failure))?;
    if !input.dry_run {
        find_previewed(&cx, Some(&topic.id.to_string()))?;
        apply(&cx, &plan).await?;
    }

    Ok(TopicGrowth {
        warning: compaction_warning(&cx).as_ref().map(plain),
        command: command(&cx, &plan).flag("--execute").to_string(),
        plan,
        dry_run: input.dry_run,
    })
}

async fn apply(cx: &Context, plan: &Plan) -> Result<()> {
    find_previewed(cx, Some(&plan.topic_id.to_string()))?;
    grow::apply(&mut cx.cluster(), plan).await.map_err(|failure| not_added(cx, failure))?;
    let has_grown = |topic: &Topic| topic.partition_count() > plan.old_partitions;
    until_published(cx, |image| image.topics.by_id(plan.topic_id).is_none_or(|topic| has_grown(topic))).await;
    Ok(())
}

fn not_added(cx: &Context, failure: admin::topics::Failure) -> Error {
    failed(cx, t!(cx, "No partitions were added."), failure)
}

fn compaction_warning(cx: &Context) -> Option<Html> {
    let text = t!(
        cx,
        "A key that moves keeps its old value in the old partition. The topic therefore keeps the tombstone of such a key."
    );
    is_compacted(cx, cx.name()).then_some(text)
}

/// The controller checks the same rules, but answers in English.
fn check_count(cx: &Context, topic: &Topic, input: &Input) -> Result<()> {
    let invalid = |message| Error::invalid(message).field("partitions");
    if topic.partition(input.partitions.max(1) - 1).is_some() {
        return Err(invalid(t!(
            cx,
            "Enter a number above {count}. Partitions cannot be removed.",
            count = topic.partition_count()
        )));
    }

    let image = cx.inspector().image();
    let is_compacted = is_compacted(cx, &topic.name);
    growth::check(&image, topic, input.partitions, input.keep_key_order, is_compacted).map_err(
        |obstacle| match obstacle {
            Obstacle::InProgress(step) => Error::conflict(t!(
                cx,
                "The last growth is still in progress. Try again in {time}, when all old partitions have a leader.",
                time = cx.duration(step.due_ms().saturating_sub(cx.inspector().now_ms()).max(1000))
            )),
            Obstacle::NoMultiple(count) => invalid(t!(
                cx,
                "Keys keep their order only with a multiple of {count}, such as {double}.",
                count = count,
                double = count * 2
            )),
            Obstacle::Compacted => Error::conflict(t!(
                cx,
                "Keys cannot keep their order in a compacted topic. Choose “Read new partitions at once”."
            )),
            Obstacle::TooLarge => Error::conflict(t!(
                cx,
                "Keys keep their order only if the topic has at most {count} partitions.",
                count = PARENTS_MAX
            )),
        },
    )
}

fn command(cx: &Context, plan: &Plan) -> Command {
    let command = Command::on_topic(cx, "topics alter", &plan.topic).option("--partitions", plan.partitions);
    match plan.delay_ms {
        None => command,
        Some(DELAY_DEFAULT_MS) => command.flag("--keep-key-order"),
        Some(ms) => command.flag("--keep-key-order").option("--key-order-delay", format!("{}s", ms as f64 / 1000.0)),
    }
}

/// Returns the link to the form, or the reason why the reader cannot add partitions.
pub(super) fn button(cx: &Context, topic: &str) -> Html {
    let link = html! { a.button href=(urls::topic(topic).join(PATH)) { (t!(cx, "Add partitions")) } };
    ui::change(cx, &[(Operation::Alter, ResourceType::Topic, topic)], link)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Query {
    partitions: String,
    /// `move` if keys need not keep their order.
    keys: String,
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    render(&cx, query, None).await
}

async fn submit(cx: Context, form: Confirmation) -> Result<Response> {
    match apply(&cx, &form.plan(&cx)?).await {
        Ok(()) => Ok(redirect(urls::topic(cx.name()).join("partitions"))),
        Err(error) => render(&cx, cx.query()?, Some(error)).await,
    }
}

async fn plan(cx: &Context, query: &Query) -> Result<TopicGrowth> {
    let partitions = positive(cx, &query.partitions, "partitions")?.unwrap_or(0);
    let keep_key_order = query.keys != "move";
    grow(cx.clone(), Input { partitions, keep_key_order, delay_ms: None, topic_id: None, dry_run: true }).await
}

async fn render(cx: &Context, mut form: Query, error: Option<Error>) -> Result<Response> {
    let topic = find(cx)?;
    if form.keys.is_empty() && is_compacted(cx, &topic.name) {
        form.keys = "move".to_owned();
    }
    let outcome = if form.partitions.is_empty() {
        form.partitions = (topic.partition_count() * 2).to_string();
        None
    } else {
        Some(plan(cx, &form).await)
    };

    let url = urls::topic(cx.name()).join(PATH);
    let error = error.as_ref().or(outcome.as_ref().and_then(|outcome| outcome.as_ref().err()));
    let choices = [("keep", t!(cx, "Keep the order of each key")), ("move", t!(cx, "Read new partitions at once"))];
    let title = t!(cx, "Add partitions to {topic}", topic = ui::topic_link(&topic.name));

    let body = html! {
        h1 { (title) }
        @if let Some(obstacle) = ui::obstacle(cx, &[(Operation::Alter, ResourceType::Topic, &topic.name)]) { (obstacle) } @else {
            (ui::form_error(error))
            form.fields action=(url) {
                (ui::input(t!(cx, "Partitions"), "partitions", &form.partitions, error).numeric().required())
                (ui::select(t!(cx, "Keys that move"), "keys", &form.keys, choices))
                button { (t!(cx, "Preview")) }
            }
            @if let Some(Ok(growth)) = &outcome { (confirmation(cx, growth)) }
        }
    };
    Ok(Page::new(Section::Topics, plain(&title), body)
        .status(error.map_or(StatusCode::OK, |error| error.status))
        .respond(cx))
}

fn confirmation(cx: &Context, growth: &TopicGrowth) -> Html {
    let plan = &growth.plan;
    let effects = html! {
        li {
            b { (t!(cx, "The topic grows from {old} to {count} partitions.", old = plan.old_partitions, count = plan.partitions)) }
            " " (t!(cx, "You cannot undo this."))
        }
        @if let Some(ms) = plan.delay_ms {
            li { (t!(cx, "Groups get the new partitions after {time}, when they have read the older messages of the keys that move.", time = cx.duration(ms))) }
        } @else {
            li.critical { (t!(cx, "Keys move to other partitions. A group can read a new message of a key before the older ones.")) }
        }
        @if plan.can_miss_streams {
            li.warning { (t!(cx, "You may not see all groups.")) " " (t!(cx, "A Kafka Streams application can read this topic, and its state does not move with the keys.")) }
        }
        li { (t!(cx, "The messages that exist stay in the old partitions.")) }
        @if let Some(warning) = compaction_warning(cx) { li { (warning) } }
    };
    let added = i64::from(plan.partitions) - plan.old_partitions as i64;
    let button = html! { button.main { (tn!(cx, added, "Add {n} partition", "Add {n} partitions")) } };
    html! { section { (preview(cx, effects, Some(&growth.command))) (confirm(cx, plan, button)) } }
}

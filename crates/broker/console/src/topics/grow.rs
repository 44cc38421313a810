//! Adds partitions to a topic, with the rules of [`metadata::growth`].

use diagnostics::GroupType;
use metadata::Topic;
use metadata::growth::{self, DELAY_DEFAULT_MS, Obstacle, PARENTS_MAX};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::{CreatePartitionsRequest, DescribeGroupsRequest};

use super::create::{positive, until_published};
use super::header::{find, find_previewed, is_compacted};
use super::leaders::{CHANGE_TIMEOUT_MS, check, only, send, unanswered};
use super::loss::preview;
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
    topic: String,
    topic_id: String,
    old_partitions: usize,
    partitions: i32,
    /// The time for which groups at least wait for the new partitions. It is null if keys do not keep their order.
    delay_ms: Option<i64>,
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
    if input.keep_key_order {
        refuse_streams_input(&cx, &topic).await?;
    }

    let count = input.partitions;
    let key_order_delay_ms = delay_ms.unwrap_or(-1);
    let wanted = CreatePartitionsTopic { name: topic.name.to_string(), count, assignments: None, key_order_delay_ms };
    // Always validate first: a controller without this feature would add the partitions and ignore the delay.
    let passes: &[bool] = if input.dry_run { &[true] } else { &[true, false] };
    for &validate_only in passes {
        let request =
            CreatePartitionsRequest { topics: vec![wanted.clone()], timeout_ms: CHANGE_TIMEOUT_MS, validate_only };
        let result = only(&cx, send(&cx, &request).await?.results)?;
        check(&t!(cx, "No partitions were added."), result.error_code, result.error_message.as_deref())?;
        if input.keep_key_order && !result.keeps_key_order {
            return Err(Error::conflict(t!(
                cx,
                "The controller of this cluster cannot keep the order of keys. Upgrade it first."
            )));
        }
    }

    if !input.dry_run {
        until_published(&cx, |image| image.topics.by_id(topic.id).is_none_or(|now| now.partition(count - 1).is_some()))
            .await;
    }

    Ok(TopicGrowth {
        topic: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        old_partitions: topic.partition_count(),
        partitions: count,
        delay_ms,
        warning: compaction_warning(&cx).as_ref().map(plain),
        command: command(&cx, &topic, count, delay_ms).flag("--execute").to_string(),
        dry_run: input.dry_run,
    })
}

fn compaction_warning(cx: &Context) -> Option<Markup> {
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
    growth::check(&image, topic, input.partitions, input.keep_key_order, is_compacted).map_err(|obstacle| match obstacle {
        Obstacle::InProgress(step) => Error::conflict(t!(
            cx,
            "The last growth is still in progress. Try again in {time}, when all old partitions have a leader.",
            time = cx.duration(step.due_ms().saturating_sub(cx.inspector().now_ms()).max(1000))
        )),
        Obstacle::NoMultiple(count) => {
            invalid(t!(cx, "Keys keep their order only with a multiple of {count}, such as {double}.", count = count, double = count * 2))
        }
        Obstacle::Compacted => Error::conflict(t!(
            cx,
            "Keys cannot keep their order in a compacted topic. Copy the messages to a new topic with more partitions."
        )),
        Obstacle::TooLarge => {
            Error::conflict(t!(cx, "Keys keep their order only if the topic has at most {count} partitions.", count = PARENTS_MAX))
        }
    })
}

async fn refuse_streams_input(cx: &Context, topic: &Topic) -> Result<()> {
    let sample = cx.sample().await?;
    let image = cx.inspector().image();
    let readers: Vec<_> =
        sample.readers(&topic.name).map(|(group, _)| (group.id.to_string(), group.group_type)).collect();

    for (id, group_type) in readers {
        let mut is_streams = group_type == GroupType::Streams;
        if group_type == GroupType::Classic {
            let request = DescribeGroupsRequest { groups: vec![id.clone()], ..Default::default() };
            let response = cx.inspector().send_to_coordinator(cx.viewer(), &id, &request).await;
            let assignor = only(cx, response.map_err(|error| unanswered(cx, error))?.groups)?.protocol_data;
            is_streams = growth::is_streams_application(&id, &assignor, image.topics.iter().map(|topic| &*topic.name));
        }
        if is_streams {
            return Err(Error::conflict(t!(
                cx,
                "The Kafka Streams application {group} reads this topic, and its state does not move with the keys. Copy the messages to a new topic with more partitions.",
                group = ui::group_link(&id)
            )));
        }
    }
    Ok(())
}

fn command(cx: &Context, topic: &Topic, count: i32, delay_ms: Option<i64>) -> Command {
    let command = Command::on_topic(cx, "topics alter", &topic.name).option("--partitions", count);
    match delay_ms {
        None => command,
        Some(DELAY_DEFAULT_MS) => command.flag("--keep-key-order"),
        Some(ms) => command.flag("--keep-key-order").option("--key-order-delay", format!("{}s", ms as f64 / 1000.0)),
    }
}

/// Returns the link to the form, or the reason why the reader cannot add partitions.
pub(super) fn button(cx: &Context, topic: &str) -> Markup {
    let link = html! { a.button href=(urls::topic(topic).join(PATH)) { (t!(cx, "Add partitions")) } };
    ui::change(cx, &[(Operation::Alter, ResourceType::Topic, topic)], link)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Form {
    partitions: String,
    /// `move` if keys need not keep their order.
    keys: String,
    topic_id: Option<String>,
}

async fn apply(cx: &Context, form: &Form, dry_run: bool) -> Result<TopicGrowth> {
    let partitions = positive(cx, &form.partitions, "partitions")?.unwrap_or(0);
    let topic_id = form.topic_id.clone();
    grow(cx.clone(), Input { partitions, keep_key_order: form.keys != "move", delay_ms: None, topic_id, dry_run }).await
}

async fn show(cx: Context, form: Form) -> Result<Response> {
    if form.partitions.is_empty() {
        return render(&cx, &Form { partitions: (find(&cx)?.partition_count() * 2).to_string(), ..form }, None);
    }
    render(&cx, &form, Some(apply(&cx, &form, true).await))
}

async fn submit(cx: Context, form: Form) -> Result<Response> {
    match apply(&cx, &form, false).await {
        Ok(grown) => Ok(redirect(urls::topic(&grown.topic).join("partitions"))),
        failed => render(&cx, &form, Some(failed)),
    }
}

fn render(cx: &Context, form: &Form, outcome: Option<Result<TopicGrowth>>) -> Result<Response> {
    let topic = find(cx)?;
    let url = urls::topic(cx.name()).join(PATH);
    let error = outcome.as_ref().and_then(|outcome| outcome.as_ref().err());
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
            @if let Some(Ok(growth)) = &outcome { (confirmation(cx, growth, &form.keys, &url)) }
        }
    };
    Ok(Page::new(Section::Topics, plain(&title), body)
        .status(error.map_or(StatusCode::OK, |error| error.status))
        .respond(cx))
}

fn confirmation(cx: &Context, growth: &TopicGrowth, keys: &str, url: &Url) -> Markup {
    let effects = html! {
        li {
            b { (t!(cx, "The topic grows from {old} to {count} partitions.", old = growth.old_partitions, count = growth.partitions)) }
            " " (t!(cx, "You cannot undo this."))
        }
        @if let Some(ms) = growth.delay_ms {
            li { (t!(cx, "Groups get the new partitions after {time}, when they have read the older messages of the keys that move.", time = cx.duration(ms))) }
        } @else {
            li.critical { (t!(cx, "Keys move to other partitions. A group can read a new message of a key before the older ones.")) }
        }
        li { (t!(cx, "The messages that exist stay in the old partitions.")) }
        @if let Some(warning) = compaction_warning(cx) { li { (warning) } }
    };
    let added = i64::from(growth.partitions) - growth.old_partitions as i64;
    let fields = html! {
        input type="hidden" name="topic_id" value=(growth.topic_id);
        input type="hidden" name="partitions" value=(growth.partitions);
        input type="hidden" name="keys" value=(keys);
        button.main { (tn!(cx, added, "Add {n} partition", "Add {n} partitions")) }
    };
    html! { section { (preview(cx, effects, Some(&growth.command))) (ui::post_form(cx, url, "fields", fields)) } }
}

//! Creates a topic.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::topics::create;
use authorizer::{CLUSTER_NAME, checks};
use config::keys::broker::NUM_PARTITIONS;
use protocol::ErrorCode;

use super::loss::failed;
use crate::locale::DAY_MS;
use crate::prelude::*;

/// The value of the field `keep` that leaves the retention to the broker.
const KEEP_DEFAULT: &str = "default";

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/topics/new", show);
    routes.form("/topics/new", submit);
    routes.create("/topics", Doc("createTopic", "Creates a topic."), create);
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewTopic {
    name: String,
    /// The default is the broker's `num.partitions`.
    partitions: Option<i32>,
    /// The default is the broker's `default.replication.factor`.
    replicas: Option<i16>,
    /// Settings of the topic, such as `retention.ms`.
    #[serde(default)]
    settings: BTreeMap<String, String>,
    /// Adds all that a topic with puts needs: one partition, compaction, lookups and deletion protection.
    #[serde(default)]
    puts: bool,
    /// Only checks the request.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Serialize, JsonSchema)]
struct CreatedTopic {
    name: String,
    /// The topic id. It is null after a dry run.
    id: Option<String>,
    /// It needs the permission `DescribeConfigs`.
    partitions: Option<i32>,
    /// It needs the permission `DescribeConfigs`.
    replicas: Option<i16>,
    dry_run: bool,
}

async fn create(cx: Context, new: NewTopic) -> Result<CreatedTopic> {
    let NewTopic { name, partitions, replicas, settings, puts, dry_run } = new;
    let configs = settings.into_iter().collect();
    let mut topic =
        client::NewTopic { name, partitions, replication_factor: replicas, assignment: Vec::new(), configs };
    if puts {
        create::enable_puts(&mut topic);
    }
    create_as(&cx, topic, dry_run).await
}

/// Creates a topic with the broker's defaults.
pub(crate) async fn create_with_defaults(cx: &Context, name: &str) -> Result<()> {
    create_as(cx, client::NewTopic { name: name.to_owned(), ..Default::default() }, false).await.map(drop)
}

/// Creates a topic, or only checks the request.
async fn create_as(cx: &Context, topic: client::NewTopic, dry_run: bool) -> Result<CreatedTopic> {
    if !cx.passes(checks::create_topics::TOPIC, &topic.name) {
        return Err(cx.denied(Operation::Create, ResourceType::Topic, &topic.name));
    }

    let cluster = &mut cx.cluster();
    let result = if dry_run { create::plan(cluster, &topic).await } else { create::apply(cluster, &topic).await };
    let outcome = t!(cx, "Topic {topic} was not created.", topic = name(&topic.name));
    let result = result
        .map_err(|error| explain(cx, failed(cx, outcome.clone(), error.into()), &outcome, topic.replication_factor))?;

    if !dry_run {
        until_published(cx, |image| image.topics.by_id(result.topic_id).is_some()).await;
    }
    Ok(CreatedTopic {
        name: topic.name,
        id: (!dry_run).then(|| result.topic_id.to_string()),
        partitions: Some(result.num_partitions).filter(|count| *count > 0),
        replicas: Some(result.replication_factor).filter(|count| *count > 0),
        dry_run,
    })
}

/// Waits at most 2 s until this broker has applied a change, so that the next page shows it.
/// The controller can answer earlier.
pub(crate) async fn until_published(cx: &Context, has_change: impl Fn(&metadata::Image) -> bool) {
    for _ in 0..200 {
        if has_change(&cx.inspector().image()) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Names the wrong field, and translates the frequent reasons.
fn explain(cx: &Context, error: Error, outcome: &Html, replicas: Option<i16>) -> Error {
    let brokers = active_brokers(cx);
    let because = |error, reason: Html| Error { message: html! { b { (outcome) } " " (reason) }, ..error };
    match (error.kafka_error, replicas.and_then(|replicas| usize::try_from(replicas).ok())) {
        (Some(ErrorCode::InvalidReplicationFactor), Some(replicas)) if replicas > brokers => {
            let reason = tn!(
                cx,
                brokers,
                "The cluster has {n} broker, and {replicas} replicas were requested. Request {n} replica.",
                "The cluster has {n} brokers, and {replicas} replicas were requested. Request {n} or fewer.",
                replicas = replicas
            );
            because(error, reason).field("replicas")
        }
        (Some(ErrorCode::TopicAlreadyExists), _) => {
            because(error, t!(cx, "A topic with this name already exists.")).field("name")
        }
        (Some(ErrorCode::InvalidReplicationFactor), _) => error.field("replicas"),
        (Some(ErrorCode::InvalidPartitions), _) => error.field("partitions"),
        (Some(ErrorCode::InvalidTopicException), _) => error.field("name"),
        _ => error,
    }
}

fn active_brokers(cx: &Context) -> usize {
    let cluster = cx.inspector().image().cluster;
    cluster.brokers().filter(|broker| cluster.is_active(broker.broker_id)).count()
}

/// Whether the reader may create a topic with some name.
fn may_create(cx: &Context) -> bool {
    let mut on_any = checks::create_topics::TOPIC;
    on_any.is_on_any = true;
    cx.passes(on_any, "")
}

/// Returns the button that opens the form, or the reason why the reader cannot create topics.
pub(super) fn button(cx: &Context) -> Html {
    let needed = (!may_create(cx)).then_some((Operation::Create, ResourceType::Cluster, CLUSTER_NAME));
    ui::change(cx, needed.as_slice(), html! { a.button href=(urls::new_topic()) { (t!(cx, "Create topic")) } })
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Form {
    name: String,
    partitions: String,
    replicas: String,
    /// `retention.ms`, `compact`, or [`KEEP_DEFAULT`].
    keep: String,
    /// It hides `partitions` and `keep`.
    puts: Option<String>,
}

async fn show(cx: Context, _: NoInput) -> Result<Response> {
    let config = cx.inspector().config();
    let partitions = if config.values().is_set(NUM_PARTITIONS) { config.topics.partitions } else { 6 };
    let replicas = usize::try_from(config.topics.replication_factor).unwrap_or(1).max(3).min(active_brokers(&cx));
    let partitions = partitions.to_string();
    let replicas = replicas.max(cx.inspector().replicas_min()).to_string();
    Ok(render(&cx, &Form { partitions, replicas, keep: default_keep(&cx), ..Form::default() }, None).respond(&cx))
}

/// Returns the choice that equals the broker's defaults.
fn default_keep(cx: &Context) -> String {
    let config = config::TopicConfig::resolve(&cx.inspector().config(), &config::Overrides::new());
    let is_usual =
        config.retention_ms == Some(7 * DAY_MS) && config.cleanup_policy.delete && !config.cleanup_policy.compact;
    if is_usual { (7 * DAY_MS).to_string() } else { KEEP_DEFAULT.to_owned() }
}

async fn submit(cx: Context, form: Form) -> Result<Response> {
    let created = async { create(cx.clone(), new_topic(&cx, &form)?).await };
    Ok(match created.await {
        Ok(topic) if cx.allows(Operation::Describe, ResourceType::Topic, &topic.name) => {
            redirect(urls::topic(&topic.name))
        }
        Ok(topic) => {
            let text = t!(
                cx,
                "Topic {topic} was created. You need the permission `Describe` to see it.",
                topic = name(&topic.name)
            );
            let body = html! { h1 { (t!(cx, "Create topic")) } p.note role="status" { (text) } };
            Page::new(Section::Topics, t!(cx, "Create topic"), body).respond(&cx)
        }
        Err(error) => render(&cx, &form, Some(&error)).status(error.status).respond(&cx),
    })
}

fn new_topic(cx: &Context, form: &Form) -> Result<NewTopic> {
    let name = form.name.trim().to_owned();
    let replicas = positive(cx, &form.replicas, "replicas")?;
    if form.puts.is_some() {
        return Ok(NewTopic { name, replicas, puts: true, ..NewTopic::default() });
    }

    let settings = match form.keep.as_str() {
        "" | KEEP_DEFAULT => Vec::new(),
        "compact" => vec![("cleanup.policy", "compact")],
        ms => vec![("cleanup.policy", "delete"), ("retention.ms", ms)],
    };

    let policy = config::TopicConfig::resolve(&cx.inspector().config(), &config::Overrides::new()).cleanup_policy;
    let is_default =
        |setting: &(&str, &str)| *setting == ("cleanup.policy", "delete") && policy.delete && !policy.compact;
    let settings = settings.into_iter().filter(|setting| !is_default(setting));

    Ok(NewTopic {
        name,
        partitions: positive(cx, &form.partitions, "partitions")?,
        replicas,
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        ..NewTopic::default()
    })
}

pub(super) fn positive<T: TryFrom<u32>>(cx: &Context, text: &str, field: &'static str) -> Result<Option<T>> {
    if text.trim().is_empty() {
        return Ok(None);
    }

    let number = parse_number(text).filter(|number: &u32| *number > 0);
    match number.and_then(|number| T::try_from(number).ok()) {
        Some(number) => Ok(Some(number)),
        None => Err(Error::invalid(t!(cx, "Enter a whole number, 1 or greater.")).field(field)),
    }
}

fn render(cx: &Context, form: &Form, error: Option<&Error>) -> Page {
    let default = (default_keep(cx) == KEEP_DEFAULT).then(|| (KEEP_DEFAULT.to_owned(), t!(cx, "the broker's default")));
    let days = [1, 7, 30].map(|days| ((days * DAY_MS).to_string(), html! { (cx.duration(days * DAY_MS)) }));
    let others =
        [("-1".to_owned(), t!(cx, "never")), ("compact".to_owned(), t!(cx, "a newer message with the same key"))];
    let number = |label, field, value| ui::input(label, field, value, error).numeric();
    // While a broker is down, the minimum can exceed the active brokers. The controller accepts it.
    let replicas_max = active_brokers(cx).max(cx.inspector().replicas_min()).max(1);

    let fields = html! {
        (ui::input(t!(cx, "Name"), "name", &form.name, error).required().attribute("maxlength", 249)
            .attribute("pattern", r"[a-zA-Z0-9._\-]+").attribute("aria-describedby", "name-rule"))
        small #name-rule { (t!(cx, "Letters, digits, dots, underscores and hyphens")) }
        label.check { input type="checkbox" name="puts" value="yes" checked[form.puts.is_some()] aria-describedby="put-rule"; " " (t!(cx, "Accept puts")) }
        small #put-rule { (t!(cx, "For values with conditions, such as a stock. The topic gets one partition, lookups and deletion protection, and refuses producers.")) }
        (number(t!(cx, "Partitions"), "partitions", &form.partitions).attribute("aria-describedby", "partition-rule"))
        small #partition-rule {
            (t!(cx, "At most this many members of a group can read at the same time. You can add partitions later, but not remove them."))
        }
        (number(t!(cx, "Replicas"), "replicas", &form.replicas).kind("number").attribute("min", 1).attribute("max", replicas_max))
        (ui::select(t!(cx, "Delete messages after"), "keep", &form.keep, default.into_iter().chain(days).chain(others)))
        button.main { (t!(cx, "Create topic")) }
    };

    let needed = (!may_create(cx)).then_some((Operation::Create, ResourceType::Cluster, CLUSTER_NAME));
    let body = html! {
        h1 { (t!(cx, "Create topic")) }
        @if let Some(obstacle) = ui::obstacle(cx, needed.as_slice()) { (obstacle) } @else {
            (ui::form_error(error))
            (ui::post_form(cx, &urls::new_topic(), "fields tall", fields))
        }
    };
    Page::new(Section::Topics, t!(cx, "Create topic"), body)
}

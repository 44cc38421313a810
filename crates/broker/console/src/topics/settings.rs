//! The settings of a topic.

use config::Source;
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::header::{Header, TopicTab, header, page};
use super::leaders::{check, only, send};
use crate::prelude::*;

/// The settings that the page shows although the topic does not set them, in their order.
const USUAL: [&str; 11] = [
    "retention.ms",
    "min.insync.replicas",
    "compression.type",
    "max.message.bytes",
    "cleanup.policy",
    "retention.bytes",
    "segment.bytes",
    "segment.ms",
    "message.timestamp.type",
    "unclean.leader.election.enable",
    "yeoul.acks.flush",
];

pub(super) fn routes(routes: &mut Routes) {
    let path = "/topics/{name}/settings";
    routes.json(Method::GET, path, Doc("listTopicSettings", "Lists all settings of a topic."), gather);
    routes.page(path, show);
}

#[derive(Serialize, JsonSchema)]
struct TopicSettings {
    topic: Header,
    settings: Vec<TopicSetting>,
}

#[derive(Serialize, JsonSchema)]
struct TopicSetting {
    name: String,
    value: Option<String>,
    source: SettingSource,
}

/// The place that sets a value.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum SettingSource {
    Topic,
    Broker,
    Default,
}

/// Returns all settings of a topic.
pub(super) async fn describe(cx: &Context, topic: &str) -> Result<Vec<DescribeConfigsResourceResult>> {
    cx.require(Operation::DescribeConfigs, ResourceType::Topic, topic)?;

    let resource_type = metadata::ResourceType::TOPIC.0;
    let resource = DescribeConfigsResource { resource_type, resource_name: topic.to_owned(), configuration_keys: None };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let result = only(cx, send(cx, &request).await?.results)?;
    check(&t!(cx, "The settings cannot be read."), result.error_code, result.error_message.as_deref())?;
    Ok(result.configs)
}

async fn gather(cx: Context, _: NoInput) -> Result<TopicSettings> {
    let topic = header(&cx).await?;
    let settings = describe(&cx, &topic.name).await?.into_iter();

    let source = |code| match code {
        _ if code == Source::DynamicTopic.code() => SettingSource::Topic,
        _ if code == Source::Default.code() => SettingSource::Default,
        _ => SettingSource::Broker,
    };
    let settings =
        settings.map(|row| TopicSetting { name: row.name, value: row.value, source: source(row.config_source) });
    Ok(TopicSettings { topic, settings: settings.collect() })
}

#[derive(Deserialize)]
struct Query {
    all: Option<String>,
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    let topic = header(&cx).await?;
    let settings = match cx.require(Operation::DescribeConfigs, ResourceType::Topic, &topic.name) {
        Ok(()) => table(&cx, &topic, gather(cx.clone(), NoInput {}).await?.settings, query.all.is_some()),
        Err(error) => ui::error_text(&cx, &error),
    };

    let url = urls::topic(&topic.name);
    let messages = html! { a href=(url.clone().join("delete-messages")) { (t!(cx, "Delete messages")) } };
    let whole = html! { a href=(url.join("delete")) { (t!(cx, "Delete topic")) } };
    let body = html! {
        section { (settings) }
        @if !cx.is_readonly() {
            section {
                h2 { (t!(cx, "Delete")) }
                @if let Some(obstacle) = ui::obstacle(&cx, &[super::delete::permission(&cx, &topic.name)]) { (obstacle) } @else {
                    p.row {
                        @if !topic.internal { (ui::change(&cx, &[(Operation::Delete, ResourceType::Topic, &topic.name)], messages)) " " }
                        (whole)
                    }
                }
            }
        }
    };
    Ok(page(&cx, &topic, TopicTab::Settings, body).respond(&cx))
}

fn table(cx: &Context, topic: &Header, mut settings: Vec<TopicSetting>, shows_all: bool) -> Html {
    let total = settings.len();
    let rank = |setting: &TopicSetting| USUAL.iter().position(|usual| *usual == setting.name).unwrap_or(USUAL.len());
    settings.retain(|setting| shows_all || setting.source == SettingSource::Topic || rank(setting) < USUAL.len());
    settings.sort_by_key(|setting| (setting.source != SettingSource::Topic, rank(setting)));

    let obstacle = ui::obstacle(cx, &[(Operation::AlterConfigs, ResourceType::Topic, &topic.name)]);
    let url = urls::topic(&topic.name).join("settings");
    let mut columns = vec![
        Column::text(t!(cx, "Setting")),
        Column::text(t!(cx, "Value")),
        Column::text(t!(cx, "Source")).wide_only(),
    ];
    if obstacle.is_none() {
        columns.push(Column::text(html! { span.sr { (t!(cx, "Change")) } }));
    }

    let rows = html! {
        @for setting in &settings {
            @let value = setting.value.as_deref().unwrap_or_default();
            tr id=(ui::row_id("setting", &setting.name)) {
                th scope="row" { code { (setting.name) } }
                td { (value_text(cx, &setting.name, value)) }
                @match setting.source {
                    SettingSource::Topic => td.lo { (t!(cx, "topic")) },
                    SettingSource::Broker => td.lo { (t!(cx, "broker")) },
                    SettingSource::Default => td.lo.quiet { (t!(cx, "default")) },
                }
                @if obstacle.is_none() {
                    td.n { a href=(url.clone().join(&setting.name)) aria-label=(t!(cx, "Change {setting}", setting = setting.name)) { (t!(cx, "Change")) } }
                }
            }
        }
    };
    html! {
        (ui::table("settings", &columns, None, rows))
        @if settings.len() < total { p { a href=(url.with("all", "yes")) { (t!(cx, "Show all {n} settings", n = total)) } } }
        @if let Some(obstacle) = obstacle { (obstacle) }
    }
}

/// Returns a value, and its meaning if it is a duration or a size.
pub(super) fn value_text(cx: &Context, setting: &str, value: &str) -> Html {
    let is_quantity = setting.ends_with(".ms") || setting.ends_with(".bytes");
    let meaning = match value.trim().parse::<i64>() {
        Ok(i64::MAX) => Some(t!(cx, "no limit")),
        Ok(..0) if setting.starts_with("retention.") => Some(t!(cx, "no limit")),
        Ok(ms @ 1000..) if setting.ends_with(".ms") => Some(html! { (cx.duration(ms)) }),
        Ok(bytes @ 1000..) if is_quantity => Some(html! { (binary_size(bytes).unwrap_or_else(|| cx.bytes(bytes))) }),
        _ => None,
    };
    html! {
        @if value.is_empty() { span.quiet { (t!(cx, "empty")) } } @else { code.wrap { (name(value)) } }
        @if let Some(meaning) = meaning { " " small { (meaning) } }
    }
}

/// Returns a size such as `2 MiB` if it is a whole number of a binary unit.
fn binary_size(bytes: i64) -> Option<String> {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    let (shift, unit) = units.into_iter().find(|(shift, _)| bytes % (1 << shift) == 0 && bytes >> shift < 1024)?;
    Some(format!("{} {unit}", bytes >> shift))
}

//! Finds the topic of a request, and draws the part that all tabs of a topic share.

use std::sync::Arc;

use config::{Overrides, TopicConfig};
use diagnostics::{Health, Retention, TierExtent, Traffic, TrafficLines};
use metadata::{ConfigResource, Topic};

use super::messages::keeps_history;
use super::put::accepts_producers;
use super::view::{self, View};
use crate::prelude::*;

pub(super) fn routes(routes: &mut Routes) {
    routes.json(Method::GET, "/topics/{name}", Doc("getTopic", "Returns the figures of a topic."), get);
}

#[derive(Serialize, JsonSchema)]
struct TopicFigures {
    #[serde(flatten)]
    topic: Header,
    /// It is null until a sample has the topic.
    history: Option<TrafficLines>,
    #[serde(flatten)]
    freshness: Freshness,
}

async fn get(cx: Context, _: NoInput) -> Result<TopicFigures> {
    let topic = header(&cx).await?;
    let sample = cx.sample().await?;
    Ok(TopicFigures { history: topic.lines(&sample), topic, freshness: Freshness::of(&sample) })
}

/// The figures of a topic. A figure is null if it is unknown.
#[derive(Default, Serialize, JsonSchema)]
#[schemars(rename = "Topic")]
pub(crate) struct Header {
    pub(crate) name: String,
    /// The topic id. A change that names this id fails if the topic was deleted and created again.
    pub(super) id: String,
    /// Whether Kafka itself uses the topic.
    pub(super) internal: bool,
    /// The number of partitions.
    pub(super) partitions: usize,
    pub(super) health: Option<Health>,
    pub(super) traffic: Option<Traffic>,
    /// The size of the leaders' logs. Further replicas do not count.
    pub(super) size_bytes: Option<u64>,
    /// It is also null if the topic is not tiered.
    pub(super) tier: Option<TierExtent>,
    /// The number of offsets. Compaction and transaction markers make the number of messages smaller.
    pub(super) messages: Option<u64>,
    /// It needs the permission `DescribeConfigs`.
    pub(super) retention: Option<Retention>,
    /// `yeoul.deletion.protection`. It needs the permission `DescribeConfigs`.
    pub(super) protected: Option<bool>,
    /// Only a view has it, and not in a list of topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) view: Option<View>,
}

impl Header {
    fn lines(&self, sample: &diagnostics::Sample) -> Option<TrafficLines> {
        sample.topic(&self.name).filter(|it| it.id.to_string() == self.id).map(|it| sample.topic_lines(it))
    }

    pub(super) fn of(cx: &Context, topic: &diagnostics::Topic) -> Header {
        let may_see_settings = cx.allows(Operation::DescribeConfigs, ResourceType::Topic, &topic.name);
        Header {
            name: topic.name.to_string(),
            id: topic.id.to_string(),
            internal: topic.is_internal,
            partitions: topic.partitions.len(),
            health: Some(topic.health),
            traffic: topic.traffic,
            size_bytes: topic.size_bytes,
            tier: topic.tier(),
            messages: topic.messages,
            protected: may_see_settings.then(|| cx.inspector().is_protected(&topic.name)),
            retention: if may_see_settings { topic.retention } else { None },
            view: None,
        }
    }
}

/// Returns the figures of the topic in the address.
pub(crate) async fn header(cx: &Context) -> Result<Header> {
    let topic = find(cx)?;
    let sample = cx.sample().await?;
    let partitions = topic.partition_count();
    let figures = match sampled(&sample, &topic) {
        Some(sampled) => Header { partitions, ..Header::of(cx, sampled) },
        None => Header { name: topic.name.to_string(), id: topic.id.to_string(), partitions, ..Header::default() },
    };
    Ok(Header { view: view::read(cx, &topic.name).await, ..figures })
}

/// Returns the figures of a topic. The sample can be older than the topic, and can have an earlier topic with the same
/// name.
pub(super) fn sampled<'a>(sample: &'a diagnostics::Sample, topic: &Topic) -> Option<&'a diagnostics::Topic> {
    sample.topic(&topic.name).filter(|sampled| sampled.id == topic.id)
}

/// Returns the topic in the address. As in Kafka, a reader without `Describe` does not learn whether it exists.
pub(super) fn find(cx: &Context) -> Result<Arc<Topic>> {
    cx.require(Operation::Describe, ResourceType::Topic, cx.name())?;
    let image = cx.inspector().image();
    if let Some(topic) = image.topics.by_name(cx.name()) {
        return Ok(Arc::clone(topic));
    }

    let mut similar = image.topics.iter().map(|topic| &*topic.name).filter(|other| is_similar(cx.name(), other));
    let topic = name(cx.name());
    let all = urls::topics();
    let text = match similar.find(|other| cx.allows(Operation::Describe, ResourceType::Topic, other)) {
        Some(other) => t!(
            cx,
            "There is no topic named “{topic}”. [Open {other}](url) or [show all topics](all).",
            topic = topic,
            other = other,
            url = urls::topic(other),
            all = all
        ),
        None => t!(cx, "There is no topic named “{topic}”. [Show all topics](all).", topic = topic, all = all),
    };
    Err(Error::not_found(text))
}

/// Like [`find`], for a change. It fails if the topic is not the topic of the preview.
pub(super) fn find_previewed(cx: &Context, previewed_id: Option<&str>) -> Result<Arc<Topic>> {
    let topic = find(cx)?;
    if previewed_id.is_some_and(|id| id != topic.id.to_string()) {
        let text = t!(
            cx,
            "Nothing was changed. Topic {topic} has another id than in the preview, so it was deleted and created again. Open a new preview.",
            topic = name(&topic.name)
        );
        return Err(Error::conflict(text));
    }
    Ok(topic)
}

pub(crate) fn is_compacted(cx: &Context, topic: &str) -> bool {
    let image = cx.inspector().image();
    let resource = ConfigResource::topic(topic);
    let overrides: Overrides =
        image.configs.of(&resource).map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    TopicConfig::resolve(&cx.inspector().config(), &overrides).cleanup_policy.compact
}

/// Whether two names differ only in case, or in at most two neighbouring characters.
fn is_similar(typed: &str, other: &str) -> bool {
    let is_same = |(a, b): &(u8, u8)| a.eq_ignore_ascii_case(b);
    let prefix = typed.bytes().zip(other.bytes()).take_while(is_same).count();
    let suffix = typed.bytes().rev().zip(other.bytes().rev()).take_while(is_same).count();
    let shared = (prefix + suffix).min(typed.len()).min(other.len());
    shared >= 3 && typed.len().max(other.len()) - shared <= 2
}

/// Reads the number of a partition from a form. An empty text is `None`.
pub(super) fn parse_partition(cx: &Context, topic: &Topic, text: Option<&str>) -> Result<Option<i32>> {
    let Some(text) = text.map(str::trim).filter(|text| !text.is_empty()) else { return Ok(None) };
    check_partition(cx, topic, parse_number(text).unwrap_or(-1)).map(Some)
}

pub(super) fn check_partition(cx: &Context, topic: &Topic, partition: i32) -> Result<i32> {
    if topic.partition(partition).is_some() {
        return Ok(partition);
    }

    let last = topic.partition_count().saturating_sub(1);
    let topic = name(&topic.name);
    let text = t!(cx, "Topic {topic} has partitions 0 to {last}. Enter one of these.", topic = topic, last = last);
    Err(Error::invalid(text).field("partition"))
}

/// Reads an offset from a form.
pub(super) fn parse_offset(cx: &Context, text: Option<&str>) -> Result<i64> {
    let offset = text.and_then(parse_number).filter(|offset| *offset >= 0);
    offset.ok_or_else(|| Error::invalid(t!(cx, "Enter an offset: a whole number, 0 or greater.")).field("offset"))
}

/// Reads a time as milliseconds since 1970. Earlier times are 0, because ListOffsets gives negative numbers other
/// meanings.
pub(super) fn parse_time(cx: &Context, text: Option<&str>) -> Result<i64> {
    let time = text.and_then(|text| cx.parse_time(text)).map(|time| time.max(0));
    time.ok_or_else(|| Error::invalid(t!(cx, "Enter a date and a time, such as `2026-12-18T14:30:00`.")).field("time"))
}

/// The tabs of a topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TopicTab {
    Messages,
    Values,
    Groups,
    Partitions,
    Schemas,
    Table,
    Settings,
}

/// Returns the page of a tab, which updates itself.
pub(crate) fn page(cx: &Context, header: &Header, tab: TopicTab, body: Html) -> Page {
    still_page(cx, header, tab, body).live()
}

/// Returns the page of a tab, without updates.
pub(crate) fn still_page(cx: &Context, header: &Header, current: TopicTab, body: Html) -> Page {
    let url = || urls::topic(&header.name);
    // A view opens at its current values.
    let messages = if header.view.is_some() { url().with("start", "newest") } else { url() };
    let tabs = [
        (TopicTab::Messages, t!(cx, "Messages"), messages),
        (TopicTab::Values, t!(cx, "Current values"), url().join("values")),
        (TopicTab::Groups, t!(cx, "Groups"), url().join("groups")),
        (TopicTab::Partitions, t!(cx, "Partitions"), url().join("partitions")),
        (TopicTab::Schemas, t!(cx, "Schemas"), url().join("schemas")),
        (TopicTab::Table, t!(cx, "Table"), url().join("table")),
        (TopicTab::Settings, t!(cx, "Settings"), url().join("settings")),
    ];
    let tabs = tabs.map(|(tab, label, url)| Tab { label, url, count: None, is_current: tab == current });

    let produce = html! { a.button href=(url().join("produce")) { (t!(cx, "Produce message")) } };
    let charts = cx.loaded_sample().and_then(|sample| Some(ui::traffic(cx, &header.lines(sample)?, sample.at_ms)));
    let content = html! {
        div {
            div.head {
                h1 { (name(&header.name)) }
                @if !header.internal && accepts_producers(cx, &header.name) { (ui::change(cx, &[(Operation::Write, ResourceType::Topic, &header.name)], produce)) }
                @if !header.internal && cx.allows(Operation::Read, ResourceType::Topic, &header.name) {
                    a.button href=(urls::query_of(&header.name)) { (t!(cx, "Query with SQL")) }
                }
            }
            p #facts data-live {
                @for (index, fact) in facts(cx, header).iter().enumerate() { @if index > 0 { ", " } (fact) }
            }
        }
        @if let Some(view) = &header.view { (view::section(cx, view)) }
        div #traffic data-live { @if let Some(charts) = charts { (charts) } }
        (ui::tabs(t!(cx, "Topic {topic}", topic = name(&header.name)), tabs))
        (body)
    };
    Page::new(Section::Topics, name(&header.name), content)
}

fn facts(cx: &Context, header: &Header) -> Vec<Html> {
    let rate = header.traffic.map(|traffic| traffic.messages_per_second).filter(|rate| *rate >= 1.0);
    let is_complete = header.health.is_some_and(|health| health.unreported == 0);
    // In a compacted topic, the number of offsets says little about the number of messages.
    let is_countable = is_complete && !header.retention.is_some_and(|retention| retention.compacted);
    let traffic = match (rate, header.messages) {
        (Some(rate), _) => Some(t!(cx, "{rate} messages/s", rate = cx.rate(rate))),
        (None, Some(messages)) if is_countable => Some(tn!(cx, messages, "{n} message", "{n} messages")),
        (None, _) => None,
    };

    let size = header.size_bytes.filter(|size| *size > 0).map(|size| html! { (cx.bytes(size)) });
    let retention = header.retention.map(|retention| match retention {
        Retention { ms: None, bytes: None, compacted: true, .. } => retention_text(cx, &header.name, retention),
        _ => t!(cx, "retention {limit}", limit = retention_text(cx, &header.name, retention)),
    });

    let parts = header.tier.map(|tier| {
        t!(
            cx,
            "{local} local, {tiered} tiered",
            local = cx.bytes(tier.local_bytes),
            tiered = cx.bytes(tier.tiered_bytes)
        )
    });
    let since = header.tier.and_then(|tier| tier.waiting_since_ms).map(|ms| cx.time(ms, Precision::Minute));
    let waiting = since.map(|time| t!(cx, "oldest segment waiting for its upload since {time}", time = time));

    let protection = (header.protected == Some(true)).then(|| t!(cx, "protected from deletion"));
    [traffic, size, parts, waiting, retention, protection, Some(health_text(cx, header))]
        .into_iter()
        .flatten()
        .collect()
}

fn health_text(cx: &Context, header: &Header) -> Html {
    let all = header.partitions;
    match header.health {
        Some(Health { without_leader: count @ 1.., .. }) => html! {
            span.critical { (t!(cx, "{count} of {all} partitions without leader", count = cx.count(count), all = cx.count(all))) }
        },
        Some(health) if health.failing() > 0 => html! {
            span.critical { (t!(cx, "{count} of {all} partitions failing for producers", count = cx.count(health.failing()), all = cx.count(all))) }
        },
        Some(health) if health.in_sync < health.partitions => {
            let count = cx.count(health.partitions - health.in_sync);
            html! { span.warning { (t!(cx, "{count} of {all} partitions with a missing replica", count = count, all = cx.count(all))) } }
        }
        Some(_) => tn!(cx, all, "{n} partition in sync", "all {n} partitions in sync"),
        None => tn!(cx, all, "{n} partition", "{n} partitions"),
    }
}

/// Lists the limits of a topic: `7 days`, `compacted`, `no limit`.
pub(super) fn retention_text(cx: &Context, topic: &str, retention: Retention) -> Html {
    let compaction = || if keeps_history(cx, topic) { t!(cx, "whole history") } else { t!(cx, "compacted") };
    let limits = [
        retention.ms.map(|ms| html! { (cx.duration(ms)) }),
        retention.bytes.map(|bytes| t!(cx, "{size} a partition", size = cx.bytes(bytes))),
        retention.compacted.then(compaction),
        retention.is_forever().then(|| t!(cx, "no limit")),
    ];
    html! { @for (index, limit) in limits.iter().flatten().enumerate() { @if index > 0 { ", " } (limit) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_a_typing_error_is_similar() {
        assert!(["ordres", "Orders", "order", "orderss", "oders"].iter().all(|typed| is_similar(typed, "orders")));
        assert!(!["payments", "or", "", "orders-v2"].iter().any(|typed| is_similar(typed, "orders")));
    }
}

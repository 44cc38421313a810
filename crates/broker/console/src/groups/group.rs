//! The page of a group: why is it behind, and what helps?

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use diagnostics::advice::Advice;
use diagnostics::{
    Diagnosis, Forecast, Group, GroupIdCollision, GroupPartition, GroupTopic, GroupType, Lag, Point, Problem, Progress,
    Sample, Separation,
};

use super::members::{GroupMembers, MembersQuery};
use super::{advice, cluster, errors, progress};
use crate::locale::DAY_MS;
use crate::prelude::*;

const SORTS: [(&str, Order); 3] =
    [("lag", Order::Descending), ("partition", Order::Ascending), ("messages", Order::Descending)];
/// The chart shows a forecast only up to this time, so that the past stays readable.
const AHEAD_MS_MAX: i64 = DAY_MS;
/// The chart shows the retention only if the lag has reached this part of it.
/// A smaller lag would be a line on the axis.
const RETENTION_SHARE_MIN: f64 = 0.25;

/// The order and page of a group's partitions.
#[derive(Deserialize, JsonSchema)]
pub(super) struct GroupQuery {
    /// `lag` (default), `partition` or `messages`.
    sort: Option<String>,
    order: Option<Order>,
    /// The number of the first partition row, from 1.
    from: Option<usize>,
    /// The number of partition rows; 50 by default.
    limit: Option<usize>,
}

/// A group. All figures cover only the topics that the viewer may describe.
#[derive(Serialize, JsonSchema)]
pub(super) struct GroupDetails {
    pub(super) id: Arc<str>,
    pub(super) group_type: GroupType,
    /// Kafka's name of the state, such as `Stable` or `Empty`.
    pub(super) state: Arc<str>,
    /// `consumer`, `connect` or another type; empty if the group never had members.
    pub(super) protocol_type: Arc<str>,
    /// The id of the coordinator.
    coordinator: i32,
    #[serde(flatten)]
    pub(super) progress: Progress,
    /// The failed messages of a share group that wait for their retry; `None` if the figure of a leader is missing.
    messages_waiting: Option<u64>,
    pub(super) problem: Option<Problem>,
    /// The reason why the group is behind.
    pub(super) diagnosis: Option<Diagnosis>,
    #[serde(skip)]
    pub(super) advice: Advice,
    /// The record that the advice offers to skip.
    #[serde(skip)]
    pub(super) failing_record: Option<Html>,
    /// The number of members that have no partition, because there are more members than partitions.
    pub(super) idle_members: usize,
    /// The coordinator's finding that two applications use the group.
    #[serde(rename = "sharing")]
    pub(super) collision: Option<Box<GroupIdCollision>>,
    /// The steps that give the second application its own group.
    pub(super) separation: Option<Separation>,
    #[serde(skip)]
    is_without_consumers: bool,
    /// The lag in milliseconds during the last 24 hours.
    history: Vec<Point>,
    /// The names of the topics.
    topics: Vec<Arc<str>>,
    sorting: Sorting,
    pub(super) paging: Paging,
    partitions: Vec<GroupPartitionRow>,
    /// The first 50 members.
    pub(super) members: GroupMembers,
    #[serde(flatten)]
    freshness: Freshness,
}

/// A partition that a group reads.
#[derive(Serialize, JsonSchema)]
struct GroupPartitionRow {
    topic: Arc<str>,
    #[serde(flatten)]
    read: GroupPartition,
    /// The client id of the assigned member.
    client_id: Option<String>,
    /// The member id of the assigned member.
    member_id: Option<String>,
    /// The number of assigned members. Only a share group can have several, and the ids name the first of them.
    member_count: usize,
    #[serde(skip)]
    loss: Option<Tone>,
}

impl GroupPartitionRow {
    fn new(group: &Group, topic: &GroupTopic, read: &GroupPartition, problem: Option<&Problem>) -> Self {
        let member = group.member_of(read);
        GroupPartitionRow {
            topic: topic.topic.clone(),
            read: read.clone(),
            client_id: member.map(|member| member.client_id.clone()),
            member_id: member.map(|member| member.member_id.clone()),
            member_count: topic.members_of(read).count(),
            loss: if read.lag.is_behind() { progress::loss_tone(topic.progress.forecast, problem) } else { None },
        }
    }
}

/// Returns the sample and the group of the address.
pub(super) async fn find(cx: &Context) -> Result<(Arc<Sample>, Arc<Group>)> {
    cx.require(Operation::Describe, ResourceType::Group, cx.name())?;
    let sample = cx.sample().await?;
    if let Ok(index) = sample.groups.binary_search_by(|group| (*group.id).cmp(cx.name())) {
        let group = Arc::clone(&sample.groups[index]);
        return Ok((sample, group));
    }

    // This fails if the group does not exist. Otherwise, the group is newer than the sample.
    admin::groups::membership(&mut cluster(cx)?, cx.name()).await.map_err(|error| errors::of_request(cx, &error))?;
    Err(Error::unavailable(t!(cx, "The group is new. Its figures appear in a few seconds.")))
}

pub(super) async fn gather(cx: Context, query: GroupQuery) -> Result<GroupDetails> {
    let (sample, group) = find(&cx).await?;
    let advice = sample.advice(&group, &cx.connection());
    let failing_record = if cx.is_api() { None } else { advice::failing_record(&cx, &advice).await };
    let problem = sample.problems.iter().find(|problem| problem.group() == Some(&group.id));

    let sorting = Sorting::choose(query.sort, query.order, &SORTS);
    let (partitions, paging) =
        Paging::cut(group.partitions().collect(), query.from, query.limit, |a, b| compare(&sorting, *a, *b));

    // A member can seem idle because the viewer may not describe its topics.
    let sees_all_topics = !cx.inspector().permissions(cx.viewer()).is_restricted();

    Ok(GroupDetails {
        id: group.id.clone(),
        group_type: group.group_type,
        state: group.state.clone(),
        protocol_type: group.protocol_type.clone(),
        coordinator: group.coordinator,
        progress: group.progress,
        messages_waiting: group.waiting(),
        problem: problem.cloned(),
        diagnosis: sample.diagnosis(&group),
        advice,
        failing_record,
        idle_members: if sees_all_topics { idle_members(&group) } else { 0 },
        collision: group.collision.clone(),
        separation: group.separation(),
        is_without_consumers: group.is_without_consumers(),
        history: group.lag_history(sample.at_ms),
        topics: group.topics.iter().map(|read| read.topic.clone()).collect(),
        sorting,
        paging,
        partitions: partitions
            .iter()
            .map(|(topic, read)| GroupPartitionRow::new(&group, topic, read, problem))
            .collect(),
        members: GroupMembers::of(&group, &MembersQuery::default()),
        freshness: Freshness::of(&sample),
    })
}

fn compare(sorting: &Sorting, a: (&GroupTopic, &GroupPartition), b: (&GroupTopic, &GroupPartition)) -> Ordering {
    let by_name = || (&a.0.topic, a.1.partition).cmp(&(&b.0.topic, b.1.partition));
    let ordering = match sorting.sort {
        "partition" => by_name(),
        "messages" => a.1.messages_behind.cmp(&b.1.messages_behind),
        _ => a.1.lag.ms().cmp(&b.1.lag.ms()),
    };
    sorting.order.apply(ordering).then_with(by_name)
}

fn idle_members(group: &Group) -> usize {
    let busy: BTreeSet<u32> = group.partitions().flat_map(|(topic, read)| topic.members_of(read)).collect();
    let has_too_many = group.group_type != GroupType::Share
        && &*group.state == "Stable"
        && !busy.is_empty()
        && group.members.len() > group.partitions().count();
    if has_too_many { group.members.len().saturating_sub(busy.len()) } else { 0 }
}

impl GroupDetails {
    pub(super) fn is_share_group(&self) -> bool {
        self.group_type == GroupType::Share
    }
}

/// Returns the label that follows the name of a share group or a streams group.
pub(super) fn type_label(cx: &Context, group_type: GroupType) -> Html {
    match group_type {
        GroupType::Classic | GroupType::Consumer => html! {},
        GroupType::Share => html! { " " small { (t!(cx, "share group")) } },
        GroupType::Streams => html! { " " small { (t!(cx, "streams group")) } },
    }
}

pub(super) fn render(cx: &Context, view: &GroupDetails) -> Page {
    let url = urls::group(&view.id);
    let may = |operation, link| ui::change(cx, &[(operation, ResourceType::Group, &*view.id)], link);
    let body = html! {
        div.head #actions data-live {
            h1 { (name(&view.id)) (type_label(cx, view.group_type)) }
            @if !view.is_without_consumers && !view.is_share_group() {
                (may(Operation::Read, html! { a.button href=(url.clone().join("reset")) { (t!(cx, "Reset offsets")) } }))
            }
            @if view.members.paging.total == 0 && !cx.is_readonly() {
                (may(Operation::Delete, html! { a.button href=(url.clone().join("delete")) { (t!(cx, "Delete group")) } }))
            }
        }
        @if !view.is_without_consumers { dl.figures #figures data-live { (figures(cx, view)) } }
        (advice::render(cx, view))
        section #collision data-live { (super::collision::render(cx, view)) }
        @if !view.is_without_consumers {
            section #history data-live { h2 { (t!(cx, "Lag over time")) } (chart(cx, view)) }
            section #progress data-live { (partitions(cx, view)) }
        }
        section #membership data-live { (members(cx, view)) }
    };
    Page::new(Section::Groups, name(&view.id), body).live()
}

fn figures(cx: &Context, view: &GroupDetails) -> Html {
    let Progress { lag, last_hour_ms, forecast, messages_behind, consumed_per_second, produced_per_second } =
        view.progress;
    let known = |text: Option<Html>| text.unwrap_or_else(|| cx.unknown());
    let behind = match (messages_behind, lag) {
        (None, Lag::Unknown { reason }) => progress::reason(cx, reason),
        (None, _) => t!(cx, "number of messages unknown"),
        (Some(count), _) => tn!(cx, count, "{n} message", "{n} messages"),
    };

    let last_hour = known(last_hour_ms.map(|ms| html! { (cx.signed_duration(ms)) }));
    let consumed = known(consumed_per_second.map(|rate| t!(cx, "{rate}/s", rate = cx.rate(rate))));
    let produced = produced_per_second.map(|rate| t!(cx, "of {rate} produced a second", rate = cx.rate(rate)));
    // Two programs with equal settings look like two instances, so the console never knows that there is only one.
    let applications = view.collision.as_ref().filter(|it| it.is_warning).map(|_| t!(cx, "at least 2 applications"));

    html! {
        (ui::figure(t!(cx, "Lag"), progress::lag(cx, lag), Some(behind), None))
        (ui::figure(t!(cx, "Last hour"), last_hour, Some(progress::forecast(cx, forecast)), None))
        (ui::figure(t!(cx, "Consumed"), consumed, produced, None))
        (ui::figure(t!(cx, "Members"), html! { (cx.count(view.members.paging.total)) }, applications, None))
    }
}

fn chart(cx: &Context, view: &GroupDetails) -> Html {
    let [first, .., last] = &view.history[..] else {
        return html! { p.quiet { (t!(cx, "The chart appears when the broker has measured the lag twice.")) } };
    };

    let duration = |ms: f64| cx.duration(ms as i64);
    let largest = view.history.iter().map(|point| point.value).fold(0.0, f64::max);
    if largest == 0.0 {
        let since = cx.time(first.at_ms, Precision::Minute);
        return html! { p.quiet { (t!(cx, "The broker has measured no lag since {time}.", time = since)) } };
    }

    let label = t!(
        cx,
        "The lag was {first} at {time} and is {last} now. The largest lag was {largest}.",
        first = duration(first.value),
        time = cx.time_text(first.at_ms, Precision::Minute),
        last = duration(last.value),
        largest = duration(largest)
    );

    let loss = match (&view.problem, view.progress.forecast) {
        (Some(Problem::LosesMessages { retention_ms: Some(retention_ms), .. }), Forecast::LosesMessages { in_ms }) => {
            Some((in_ms, *retention_ms as f64))
        }
        _ => None,
    };
    let loss = loss.filter(|(_, retention_ms)| largest >= retention_ms * RETENTION_SHARE_MIN);
    let limit = loss.map(|(_, ms)| (ms, t!(cx, "{duration}: messages are deleted", duration = duration(ms))));

    let chart = Chart {
        label: plain(&label),
        points: view.history.iter().map(|point| (point.at_ms, Some(point.value))).collect(),
        ahead: loss.filter(|(in_ms, _)| (1..=AHEAD_MS_MAX).contains(in_ms)).map(|(in_ms, ms)| (last.at_ms + in_ms, ms)),
        top: limit.is_none().then(|| html! { (duration(largest)) }),
        limit,
    };
    ui::chart(&chart, cx)
}

fn partitions(cx: &Context, view: &GroupDetails) -> Html {
    let columns = [
        Column::text(t!(cx, "Partition")).sort("partition", Order::Ascending),
        Column::number(t!(cx, "Lag")).sort("lag", Order::Descending),
        Column::number(t!(cx, "Messages behind")).wide_only().sort("messages", Order::Descending),
        Column::number(t!(cx, "Consumed/s")).wide_only(),
        Column::number(t!(cx, "Produced/s")).wide_only(),
        Column::number(if view.is_share_group() { t!(cx, "Start offset") } else { t!(cx, "Committed offset") })
            .wide_only(),
        Column::text(t!(cx, "Member")),
    ];

    let rows = html! { @for row in &view.partitions { (partition_row(cx, row, view.topics.len() > 1)) } };
    html! {
        h2 {
            @match &view.topics[..] {
                [] => (t!(cx, "Partitions")),
                [topic] => (t!(cx, "Partitions of {topic}", topic = ui::topic_link(topic))),
                topics => (tn!(cx, topics.len(), "Partitions of {n} topic", "Partitions of {n} topics")),
            }
        }
        @if view.topics.is_empty() {
            p { (t!(cx, "The group has no committed offsets and no assigned partitions.")) }
        } @else {
            (ui::table("partitions", &columns, Some((cx, &view.sorting)), rows))
            (ui::pages(cx, &view.paging))
        }
    }
}

fn partition_row(cx: &Context, row: &GroupPartitionRow, has_several_topics: bool) -> Html {
    let read = &row.read;
    let id = if has_several_topics { format!("{}-{}", row.topic, read.partition) } else { read.partition.to_string() };
    // The next message is often the reason for a stalled partition.
    let offset = read.start_offset.or(read.committed_offset);
    let next_message = if read.messages_behind > Some(0) { offset } else { None };

    html! {
        tr id=(ui::row_id("partition", &id)) {
            th scope="row" { @if has_several_topics { (ui::topic_link(&row.topic)) " " } span { (read.partition) } }
            (progress::lag_cell(cx, read.lag, row.loss))
            (progress::messages_cell(cx, read.messages_behind, read.lag))
            (progress::detail_cell(read.consumed_per_second, |rate| cx.rate(rate)))
            (progress::detail_cell(read.produced_per_second, |rate| cx.rate(rate)))
            @if let Some(offset) = next_message {
                @let url = urls::topic(&row.topic).with("partition", read.partition).with("offset", offset);
                td.n.lo { a href=(url) { (cx.count(offset)) } }
            } @else {
                (progress::detail_cell(offset, |offset| cx.count(offset)))
            }
            td.wrap {
                @if row.member_count > 1 { (tn!(cx, row.member_count, "{n} member", "{n} members")) }
                @else { (row.client_id.as_deref().map_or_else(|| html! { (progress::DASH) }, name)) }
            }
        }
    }
}

fn members(cx: &Context, view: &GroupDetails) -> Html {
    let Paging { to, total, .. } = view.members.paging;
    let all = urls::group(&view.id).join("members");
    html! {
        h2 { (t!(cx, "Members")) }
        @if total == 0 { p { (t!(cx, "The group has no members.")) } } @else { (view.members.table(cx)) }
        @if to < total { p.pages { a href=(all) { (t!(cx, "Show all {count} members", count = cx.count(total))) } } }
    }
}

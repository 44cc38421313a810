//! The list of topics.

use std::cmp::Ordering;

use diagnostics::{Forecast, Lag, Reason, Sample, Topic};

use super::header::{Header, retention_text};
use crate::prelude::*;

const SORT_KEYS: [(&str, Order); 6] = [
    ("rate", Order::Descending),
    ("name", Order::Ascending),
    ("in", Order::Descending),
    ("size", Order::Descending),
    ("partitions", Order::Descending),
    ("lag", Order::Descending),
];

pub(super) fn routes(routes: &mut Routes) {
    routes.view(
        "/topics",
        Doc("listTopics", "Lists the topics with their traffic, size and largest lag."),
        gather,
        render,
    );
}

/// The topics that a list shows. Only `internal` contains internal topics.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "TopicSelection")]
enum Show {
    /// All topics except the internal topics.
    #[default]
    All,
    /// Topics with a partition that is not in sync, or with a group that loses messages.
    Problems,
    /// Topics without a message from the last 7 days.
    Unused,
    /// The topics that Kafka itself uses.
    Internal,
}

impl Show {
    fn includes(self, sample: &Sample, topic: &Topic) -> bool {
        match self {
            Show::All => !topic.is_internal,
            Show::Problems => !topic.is_internal && sample.has_problem(topic),
            Show::Unused => !topic.is_internal && topic.is_idle(sample.at_ms),
            Show::Internal => topic.is_internal,
        }
    }
}

#[derive(Deserialize, JsonSchema)]
struct Query {
    /// A part of the name. Case does not matter.
    q: Option<String>,
    show: Option<Show>,
    /// `rate` (the default), `name`, `in`, `size`, `partitions` or `lag`.
    sort: Option<String>,
    order: Option<Order>,
    /// The number of the first row. The list starts at 1.
    from: Option<usize>,
    /// The number of rows: 50 by default, and at most 1,000.
    limit: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
struct TopicList {
    /// The number of topics that the user may describe, without internal topics.
    total: usize,
    q: Option<String>,
    show: Show,
    counts: TopicCounts,
    sorting: Sorting,
    paging: Paging,
    topics: Vec<TopicRow>,
    /// The newest 50 copies of deleted topics whose name contains `q`.
    kept: Vec<super::kept::KeptCopy>,
    #[serde(flatten)]
    freshness: Freshness,
}

/// The number of topics whose name contains `q`, for each value of `show`.
#[derive(Serialize, JsonSchema)]
struct TopicCounts {
    all: usize,
    problems: usize,
    unused: usize,
    internal: usize,
}

#[derive(Serialize, JsonSchema)]
struct TopicRow {
    #[serde(flatten)]
    topic: Header,
    has_problem: bool,
    /// It is null if no group reads the topic.
    largest_lag: Option<LargestLag>,
}

#[derive(Serialize, JsonSchema)]
struct LargestLag {
    group: String,
    lag: Lag,
}

async fn gather(cx: Context, query: Query) -> Result<TopicList> {
    let sample = cx.sample().await?;
    let part = query.q.as_deref().unwrap_or_default().trim();
    let named: Vec<&Topic> =
        sample.topics.iter().map(|topic| &**topic).filter(|topic| contains(&topic.name, part)).collect();
    let count = |show: Show| named.iter().filter(|topic| show.includes(&sample, topic)).count();

    let show = query.show.unwrap_or_default();
    let sorting = Sorting::choose(query.sort.as_ref(), query.order, &SORT_KEYS);
    let shown = named.iter().filter(|topic| show.includes(&sample, topic));
    let rows =
        shown.enumerate().map(|(index, topic)| (figure(&sample, topic, sorting.sort, index), index, *topic)).collect();
    let (rows, paging) =
        Paging::cut(rows, query.from, query.limit, |a, b| compare(a.0, b.0, sorting.order).then(a.1.cmp(&b.1)));

    let row = |(.., topic): (Option<f64>, usize, &Topic)| TopicRow {
        topic: Header::of(&cx, topic),
        has_problem: sample.has_problem(topic),
        largest_lag: sample
            .readers(&topic.name)
            .next()
            .map(|(group, read)| LargestLag { group: group.id.to_string(), lag: read.progress.lag }),
    };

    Ok(TopicList {
        total: sample.topics.iter().filter(|topic| !topic.is_internal).count(),
        counts: TopicCounts {
            all: count(Show::All),
            problems: count(Show::Problems),
            unused: count(Show::Unused),
            internal: count(Show::Internal),
        },
        topics: rows.into_iter().map(row).collect(),
        kept: super::kept::gather(&cx, part),
        freshness: Freshness::of(&sample),
        q: query.q,
        show,
        sorting,
        paging,
    })
}

/// Returns the figure by which a topic is sorted. The sample is in the order of the names, so `index` stands for the
/// name.
fn figure(sample: &Sample, topic: &Topic, key: &str, index: usize) -> Option<f64> {
    match key {
        "name" => Some(index as f64),
        "in" => topic.traffic.map(|traffic| traffic.produced_bytes_per_second),
        "size" => topic.size_bytes.map(|size| size as f64),
        "partitions" => Some(topic.partitions.len() as f64),
        "lag" => sample.readers(&topic.name).next()?.1.progress.lag.ms().map(|ms| ms as f64),
        _ => topic.traffic.map(|traffic| traffic.messages_per_second),
    }
}

/// Compares two figures. Unknown figures are last in both orders.
pub(super) fn compare(a: Option<f64>, b: Option<f64>, order: Order) -> Ordering {
    match (a, b) {
        (Some(a), Some(b)) => order.apply(a.total_cmp(&b)),
        _ => a.is_none().cmp(&b.is_none()),
    }
}

fn render(cx: &Context, list: &TopicList) -> Page {
    let columns = [
        Column::text(t!(cx, "Topic")).sort("name", Order::Ascending),
        Column::number(t!(cx, "Messages/s")).sort("rate", Order::Descending),
        Column::number(t!(cx, "Produced")).wide_only().sort("in", Order::Descending),
        Column::number(t!(cx, "Size")).wide_only().sort("size", Order::Descending),
        Column::text(t!(cx, "Retention")).wide_only(),
        Column::number(t!(cx, "Partitions")).wide_only().sort("partitions", Order::Descending),
        Column::text(t!(cx, "Largest lag")).sort("lag", Order::Descending),
    ];

    let body = html! {
        div.head {
            h1 #count data-live { (tn!(cx, list.total, "{n} topic", "{n} topics")) }
            (super::create::button(cx))
        }
        section {
            form.fields action=(urls::topics()) {
                (ui::input(t!(cx, "Name contains"), "q", list.q.as_deref().unwrap_or_default(), None).kind("search"))
                @if list.show != Show::All { input type="hidden" name="show" value=(key(list.show)); }
                button { (t!(cx, "Filter topics")) }
            }
            div #selection data-live { (tabs(cx, list)) }
            (ui::table("topics", &columns, Some((cx, &list.sorting)), html! { @for topic in &list.topics { (row(cx, topic)) } }))
            div #rest data-live {
                @if list.paging.total == 0 { p { (empty_text(cx, list)) } }
                (ui::pages(cx, &list.paging))
            }
        }
        (super::kept::section(cx, &list.kept))
    };
    Page::new(Section::Topics, t!(cx, "Topics"), body).live()
}

fn key(show: Show) -> &'static str {
    match show {
        Show::All => "all",
        Show::Problems => "problems",
        Show::Unused => "unused",
        Show::Internal => "internal",
    }
}

fn tabs(cx: &Context, list: &TopicList) -> Html {
    let tab = |(show, label, count): (Show, Html, usize)| {
        let url = cx.here().without("from").without("show");
        let url = if show == Show::All { url } else { url.with("show", key(show)) };
        Tab { label, url, count: Some(cx.count(count)), is_current: show == list.show }
    };

    let tabs = [
        (Show::All, t!(cx, "All"), list.counts.all),
        (Show::Problems, t!(cx, "With problems"), list.counts.problems),
        (Show::Unused, t!(cx, "No messages for 7 days"), list.counts.unused),
        (Show::Internal, t!(cx, "Internal"), list.counts.internal),
    ];
    ui::tabs(t!(cx, "Show"), tabs.map(tab))
}

fn empty_text(cx: &Context, list: &TopicList) -> Html {
    match &list.q {
        Some(part) if list.show == Show::All => {
            t!(cx, "No topic name contains “{text}”. [Show all topics](url)", text = name(part), url = urls::topics())
        }
        None if list.show == Show::All => t!(cx, "There are no topics yet."),
        _ => t!(cx, "No topic belongs in this list. [Show all topics](url)", url = urls::topics()),
    }
}

/// Returns a right-aligned cell. A figure that is unknown or 0 is grey.
pub(super) fn number_cell(cx: &Context, classes: &str, figure: Option<f64>, text: impl Fn(f64) -> String) -> Html {
    let tone = if figure.is_some_and(|figure| figure != 0.0) { Tone::Plain } else { Tone::Quiet };
    html! { td class=(tone.and(classes)) { @if let Some(figure) = figure { (text(figure)) } @else { (cx.unknown()) } } }
}

fn row(cx: &Context, row: &TopicRow) -> Html {
    let topic = &row.topic;
    html! {
        tr id=(ui::row_id("topic", &topic.name)) {
            th scope="row" { (ui::topic_link(&topic.name)) @if row.has_problem { " " (problem(cx, topic)) } }
            (number_cell(cx, "n", topic.traffic.map(|traffic| traffic.messages_per_second), |rate| cx.rate(rate)))
            (number_cell(cx, "n lo", topic.traffic.map(|traffic| traffic.produced_bytes_per_second), |rate| cx.byte_rate(rate)))
            (number_cell(cx, "n lo", topic.size_bytes.map(|size| size as f64), |size| cx.bytes(size as u64)))
            @if let Some(retention) = topic.retention { td.lo { (retention_text(cx, &topic.name, retention)) } } @else { td.lo.quiet { (cx.unknown()) } }
            td.n.lo { (cx.count(topic.partitions)) }
            (lag_cell(cx, row.largest_lag.as_ref()))
        }
    }
}

fn problem(cx: &Context, topic: &Header) -> Html {
    let health = topic.health.unwrap_or_default();
    let mut readers = cx.loaded_sample().into_iter().flat_map(|sample| sample.readers(&topic.name));
    let has_lost = readers.any(|(_, read)| matches!(read.progress.forecast, Forecast::LostMessages { .. }));
    html! {
        @if health.without_leader > 0 { small.critical { (t!(cx, "no leader")) } }
        @else if health.failing() > 0 { small.critical { (t!(cx, "producers fail")) } }
        @else if health.in_sync < health.partitions { small.warning { (t!(cx, "not in sync")) } }
        @else if has_lost { small.warning { (t!(cx, "a group has lost messages")) } }
        @else { small.warning { (t!(cx, "a group will lose messages")) } }
    }
}

fn lag_cell(cx: &Context, largest: Option<&LargestLag>) -> Html {
    let Some(LargestLag { group, lag }) = largest else { return html! { td.quiet { (t!(cx, "no groups")) } } };
    let text = match *lag {
        Lag::Exact { ms: 0 } => return html! { td.quiet { (cx.duration(0)) } },
        Lag::Exact { ms } => html! { span { (cx.duration(ms)) } },
        Lag::About { ms } => html! { span { (t!(cx, "about {duration}", duration = cx.duration(ms))) } },
        Lag::Unknown { reason: Reason::NoCommittedOffset } => html! { span.quiet { (t!(cx, "no committed offset")) } },
        Lag::Unknown { .. } => html! { span.quiet { (cx.unknown()) } },
    };
    html! { td { (text) " " small { (ui::group_link(group)) } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topics_with_problems_are_a_part_of_all_topics() {
        let sample = Sample::default();
        let mut topic = Topic::default();
        topic.health.partitions = 1;
        let lists =
            |topic: &Topic| [Show::All, Show::Problems, Show::Internal].map(|show| show.includes(&sample, topic));
        assert_eq!(lists(&topic), [true, true, false]);
        topic.is_internal = true;
        assert_eq!(lists(&topic), [false, false, true]);
    }

    #[test]
    fn unknown_figures_are_last_in_both_orders() {
        let sorted = |order| {
            let mut figures = [None, Some(1.0), Some(2.0)];
            figures.sort_by(|a, b| compare(*a, *b, order));
            figures
        };
        assert_eq!(sorted(Order::Ascending), [Some(1.0), Some(2.0), None]);
        assert_eq!(sorted(Order::Descending), [Some(2.0), Some(1.0), None]);
    }
}

//! The partitions of a topic.

use diagnostics::{HotPartition, Partition};

use super::header::{Header, TopicTab, find, header, page, parse_partition, sampled};
use super::list::{compare, number_cell};
use crate::prelude::*;

/// A topic with more partitions gets a form that finds one, and lists the busiest first.
const FEW: usize = 50;
const SORT_KEYS: [(&str, Order); 4] = [
    ("partition", Order::Ascending),
    ("rate", Order::Descending),
    ("size", Order::Descending),
    ("leader", Order::Ascending),
];

pub(super) fn routes(routes: &mut Routes) {
    let path = "/topics/{name}/partitions";
    routes.json(Method::GET, path, Doc("listPartitions", "Lists the partitions of a topic."), gather);
    routes.page(path, show);
}

#[derive(Clone, Deserialize, JsonSchema)]
struct Query {
    /// Lists only this partition.
    partition: Option<String>,
    /// `partition`, `rate`, `size` or `leader`. The default is `partition`, and `rate` for more than 50 partitions.
    sort: Option<String>,
    order: Option<Order>,
    /// The number of the first row. The list starts at 1.
    from: Option<usize>,
    /// The number of rows: 50 by default, and at most 1,000.
    limit: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
struct PartitionList {
    topic: Header,
    hot_partition: Option<HotPartition>,
    sorting: Sorting,
    paging: Paging,
    /// The list is empty until the first sample of a new topic.
    partitions: Vec<Partition>,
    #[serde(flatten)]
    freshness: Freshness,
}

async fn gather(cx: Context, query: Query) -> Result<PartitionList> {
    let topic = find(&cx)?;
    let only = parse_partition(&cx, &topic, query.partition.as_deref())?;
    let sample = cx.sample().await?;
    let sampled = sampled(&sample, &topic);

    let sort = query.sort.as_deref().or((topic.partition_count() > FEW).then_some("rate"));
    let sorting = Sorting::choose(sort, query.order, &SORT_KEYS);
    let figure = |partition: &Partition| match sorting.sort {
        "rate" => partition.traffic.map(|traffic| traffic.messages_per_second),
        "size" => partition.log.map(|log| log.size_bytes as f64),
        "leader" => partition.leader.map(f64::from),
        _ => Some(partition.partition.into()),
    };

    let all = sampled.iter().flat_map(|topic| &topic.partitions);
    let rows = all.filter(|partition| only.is_none_or(|only| only == partition.partition)).collect();
    let order = |a: &&Partition, b: &&Partition| {
        compare(figure(a), figure(b), sorting.order).then(a.partition.cmp(&b.partition))
    };
    let (rows, paging) = Paging::cut(rows, query.from, query.limit, order);

    let hot_partition = sampled.and_then(diagnostics::Topic::hot_partition);
    let partitions = rows.into_iter().cloned().collect();
    Ok(PartitionList {
        topic: header(&cx).await?,
        hot_partition,
        sorting,
        paging,
        partitions,
        freshness: Freshness::of(&sample),
    })
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    let typed = query.partition.clone().unwrap_or_default();
    let page = match gather(cx.clone(), query.clone()).await {
        Err(error) if error.field.is_some() => {
            let list = gather(cx.clone(), Query { partition: None, ..query }).await?;
            super::header::still_page(&cx, &list.topic, TopicTab::Partitions, body(&cx, &list, &typed, Some(&error)))
                .status(error.status)
        }
        Err(error) => return Err(error),
        Ok(list) => page(&cx, &list.topic, TopicTab::Partitions, body(&cx, &list, &typed, None)),
    };
    Ok(page.respond(&cx))
}

fn body(cx: &Context, list: &PartitionList, typed: &str, error: Option<&Error>) -> Html {
    let columns = [
        Column::text(t!(cx, "Partition")).sort("partition", Order::Ascending),
        Column::number(t!(cx, "Messages/s")).sort("rate", Order::Descending),
        Column::number(t!(cx, "Size")).sort("size", Order::Descending),
        Column::number(t!(cx, "First offset")).wide_only(),
        Column::number(t!(cx, "Next offset")).wide_only(),
        Column::number(t!(cx, "Leader")).wide_only().sort("leader", Order::Ascending),
        Column::text(t!(cx, "Replicas in sync")),
    ];

    let url = urls::topic(&list.topic.name);
    let rows = html! { @for partition in &list.partitions { (row(cx, list, partition)) } };
    html! {
        section {
            @if let Some(HotPartition { partition, share }) = list.hot_partition {
                div.note.warning #skew data-live {
                    h2 { (t!(cx, "Partition {partition} gets {share} of all messages", partition = partition, share = cx.percent(share))) }
                    p { (t!(cx, "Messages with the same key go to the same partition. [Show messages of partition {partition}](url) to find the key.",
                        partition = partition, url = url.clone().with("partition", partition))) }
                }
            } @else {
                div #skew data-live hidden {}
            }
            @if list.topic.partitions > FEW || !typed.is_empty() {
                form.fields action=(url.clone().join("partitions")) {
                    (ui::input(t!(cx, "Partition"), "partition", typed, error).attribute("inputmode", "numeric").attribute("size", 6))
                    button { (t!(cx, "Show partition")) }
                }
                (ui::form_error(error))
            }
            (ui::table("partitions", &columns, Some((cx, &list.sorting)), rows))
            (ui::pages(cx, &list.paging))
            @if !list.topic.internal && !cx.is_readonly() { p { (super::grow::button(cx, &list.topic.name)) } }
        }
    }
}

fn row(cx: &Context, list: &PartitionList, partition: &Partition) -> Html {
    let number = partition.partition;
    let is_hot = list.hot_partition.is_some_and(|hot| hot.partition == number);
    let rate = partition.traffic.map(|traffic| traffic.messages_per_second);
    let in_sync = t!(cx, "{count} of {all}", count = partition.in_sync, all = partition.replicas);
    html! {
        tr id={ "partition-" (number) } {
            th scope="row" { a href=(urls::topic(&list.topic.name).with("partition", number)) { (number) } }
            (number_cell(cx, if is_hot { "n warning" } else { "n" }, rate, |rate| cx.rate(rate)))
            (number_cell(cx, "n", partition.log.map(|log| log.size_bytes as f64), |size| cx.bytes(size as u64)))
            @for offset in [partition.log.map(|log| log.first_offset), partition.log.map(|log| log.next_offset)] {
                @if let Some(offset) = offset { td.n.lo { (cx.count(offset)) } } @else { td.n.lo.quiet { (cx.unknown()) } }
            }
            @if let Some(leader) = partition.leader { td.n.lo { (leader) } } @else { td.n.lo.critical { (t!(cx, "none")) } }
            @if partition.leader.is_none() { td.critical { (t!(cx, "no leader")) } }
            @else if partition.is_stalled { td.critical { (t!(cx, "unknown")) ", " (t!(cx, "producers fail")) } }
            @else if partition.refuses_producers() { td.critical { (in_sync) ", " (t!(cx, "producers fail")) } }
            @else if partition.witness == Some(diagnostics::WitnessRole::InSync) { td.warning { (in_sync) ", " (t!(cx, "and the witness")) } }
            @else { td.warning[partition.in_sync < partition.replicas] { (in_sync) } }
        }
    }
}

//! The groups that read a topic.

use diagnostics::ReadSource;

use super::list::{self, GroupRow};
use super::progress;
use crate::prelude::*;
use crate::topics::{self, Header, TopicTab};

/// The order and page of a topic's groups.
#[derive(Deserialize, JsonSchema)]
pub(super) struct TopicGroupsQuery {
    /// `lag` (default), `name`, `forecast`, `messages`, `consumed` or `members`.
    sort: Option<String>,
    order: Option<Order>,
    /// The number of the first row, from 1.
    from: Option<usize>,
    /// The number of rows; 50 by default.
    limit: Option<usize>,
}

/// A page of the groups that read a topic. The figures cover only this topic.
#[derive(Serialize, JsonSchema)]
pub(super) struct TopicGroups {
    topic: Header,
    sorting: Sorting,
    paging: Paging,
    groups: Vec<TopicGroup>,
    #[serde(flatten)]
    freshness: Freshness,
}

/// A group that reads a topic.
#[derive(Serialize, JsonSchema)]
struct TopicGroup {
    #[serde(flatten)]
    row: GroupRow,
    /// The slowest source of the group's partitions.
    reads_from: Option<ReadSource>,
    /// Whether that source can be the disk.
    reads_from_disk: Option<bool>,
}

pub(super) async fn gather(cx: Context, query: TopicGroupsQuery) -> Result<TopicGroups> {
    let topic = topics::header(&cx).await?;
    let sample = cx.sample().await?;

    let sorting = Sorting::choose(query.sort, query.order, &list::SORTS);
    let (readers, paging) = Paging::cut(sample.readers(cx.name()).collect(), query.from, query.limit, |a, b| {
        list::compare(&sorting, (a.0, &a.1.progress), (b.0, &b.1.progress))
    });

    let problems = sample.problems_by_group();
    let groups = readers.into_iter().map(|(group, read)| TopicGroup {
        row: GroupRow::new(group, read.progress, &problems),
        reads_from: read.reads_from(),
        reads_from_disk: read.reads_from_disk(),
    });
    Ok(TopicGroups { topic, sorting, paging, groups: groups.collect(), freshness: Freshness::of(&sample) })
}

pub(super) fn render(cx: &Context, view: &TopicGroups) -> Page {
    let more = [
        Column::text(t!(cx, "Reads from")).wide_only(),
        Column::number(t!(cx, "Consumed/s")).wide_only().sort("consumed", Order::Descending),
    ];

    let rows = html! { @for group in &view.groups { (group.row.render(cx, cells(cx, group))) } };
    let body = html! {
        section #readers data-live {
            @if view.paging.total == 0 {
                p { (t!(cx, "No group reads this topic.")) }
            } @else {
                (ui::table("groups", &list::columns(cx, more), Some((cx, &view.sorting)), rows))
                (ui::pages(cx, &view.paging))
            }
        }
    };
    topics::page(cx, &view.topic, TopicTab::Groups, body)
}

fn cells(cx: &Context, group: &TopicGroup) -> Html {
    html! {
        @match group.reads_from {
            Some(ReadSource::Tail) => td.lo { (t!(cx, "tail (memory)")) },
            Some(ReadSource::PageCache) => td.lo { (t!(cx, "page cache")) },
            Some(ReadSource::PageCacheOrDisk) => td.lo { (t!(cx, "page cache or disk")) },
            Some(ReadSource::Disk) => td.lo { (t!(cx, "disk")) },
            None => td.lo.quiet { (cx.unknown()) },
        }
        (progress::detail_cell(group.row.progress.consumed_per_second, |rate| cx.rate(rate)))
    }
}

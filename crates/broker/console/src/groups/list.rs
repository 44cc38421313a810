//! The list of groups: which group needs help?

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;

use diagnostics::{Group, GroupType, Problem, Progress};

use super::group::type_label;
use super::progress;
use crate::prelude::*;

pub(super) const SORTS: [(&str, Order); 6] = [
    ("lag", Order::Descending),
    ("name", Order::Ascending),
    ("forecast", Order::Descending),
    ("messages", Order::Descending),
    ("consumed", Order::Descending),
    ("members", Order::Descending),
];
/// With more groups than this, the page starts with those that have members.
const ALL_GROUPS_MAX: usize = 50;

/// A selection of groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "GroupSelection")]
enum Show {
    /// All groups.
    All,
    /// Groups with members.
    Active,
    /// Groups that are more than a minute behind.
    Behind,
    /// Groups whose lag is unknown.
    Unknown,
    /// Groups without members.
    Stopped,
}

impl Show {
    fn includes(self, group: &Group) -> bool {
        match self {
            Show::All => true,
            Show::Active => !group.members.is_empty(),
            Show::Behind => group.progress.lag.is_behind(),
            Show::Unknown => group.progress.lag.ms().is_none(),
            Show::Stopped => group.members.is_empty(),
        }
    }
}

/// The filter, order and page of the list.
#[derive(Deserialize, JsonSchema)]
pub(super) struct GroupsQuery {
    /// A part of the group id, in any case.
    q: Option<String>,
    /// The selection; `all` by default.
    show: Option<Show>,
    /// `lag` (default), `name`, `forecast`, `messages`, `consumed` or `members`.
    sort: Option<String>,
    order: Option<Order>,
    /// The number of the first row, from 1.
    from: Option<usize>,
    /// The number of rows; 50 by default.
    limit: Option<usize>,
}

/// A page of the list of groups.
#[derive(Serialize, JsonSchema)]
pub(super) struct GroupList {
    /// The number of groups that the viewer may describe.
    total: usize,
    /// The filter.
    q: String,
    show: Show,
    counts: GroupCounts,
    sorting: Sorting,
    paging: Paging,
    groups: Vec<GroupRow>,
    #[serde(flatten)]
    freshness: Freshness,
}

/// The number of groups in each selection, after the filter.
#[derive(Serialize, JsonSchema)]
struct GroupCounts {
    all: usize,
    active: usize,
    behind: usize,
    unknown: usize,
    stopped: usize,
}

impl GroupCounts {
    fn of(groups: &[&Group]) -> GroupCounts {
        let count = |show: Show| groups.iter().filter(|group| show.includes(group)).count();
        let [all, active, behind, unknown, stopped] =
            [Show::All, Show::Active, Show::Behind, Show::Unknown, Show::Stopped].map(count);
        GroupCounts { all, active, behind, unknown, stopped }
    }

    /// Abandoned groups have the largest lag. In a long list, they would push the running groups off the first page.
    fn first_selection(&self) -> Show {
        if self.all > ALL_GROUPS_MAX && self.active > 0 { Show::Active } else { Show::All }
    }
}

/// A group in a list.
#[derive(Serialize, JsonSchema)]
pub(super) struct GroupRow {
    pub(super) id: Arc<str>,
    group_type: GroupType,
    /// Kafka's name of the state, such as `Stable` or `Empty`.
    state: Arc<str>,
    /// The number of members.
    members: usize,
    #[serde(flatten)]
    pub(super) progress: Progress,
    pub(super) problem: Option<Problem>,
}

impl GroupRow {
    pub(super) fn new(group: &Group, progress: Progress, problems: &HashMap<&str, &Problem>) -> GroupRow {
        let problem = problems.get(&*group.id).copied().cloned();
        GroupRow {
            id: group.id.clone(),
            group_type: group.group_type,
            state: group.state.clone(),
            members: group.members.len(),
            progress,
            problem,
        }
    }

    /// Returns the row with the cells that all lists share, followed by `more`.
    pub(super) fn render(&self, cx: &Context, more: Html) -> Html {
        html! {
            tr id=(ui::row_id("group", &self.id)) {
                th scope="row" { (ui::group_link(&self.id)) (type_label(cx, self.group_type)) }
                (progress::cells(cx, &self.progress, self.problem.as_ref()))
                (more)
            }
        }
    }
}

/// Returns the columns of [`GroupRow::render`], followed by `more`.
pub(super) fn columns(cx: &Context, more: impl IntoIterator<Item = Column>) -> Vec<Column> {
    let shared = [
        Column::text(t!(cx, "Group")).sort("name", Order::Ascending),
        Column::number(t!(cx, "Lag")).sort("lag", Order::Descending),
        Column::number(t!(cx, "Last hour")).wide_only(),
        Column::text(t!(cx, "Forecast")).sort("forecast", Order::Descending),
    ];
    shared.into_iter().chain(more).collect()
}

/// Compares two groups, each with its progress in the topics of the list. The id decides between equal figures.
pub(super) fn compare(sorting: &Sorting, (a, x): (&Group, &Progress), (b, y): (&Group, &Progress)) -> Ordering {
    let consumed = |progress: &Progress| progress.consumed_per_second.unwrap_or(-1.0);
    let ordering = match sorting.sort {
        "name" => a.id.cmp(&b.id),
        "forecast" => x.forecast.rank().cmp(&y.forecast.rank()),
        "messages" => x.messages_behind.cmp(&y.messages_behind),
        "consumed" => consumed(x).total_cmp(&consumed(y)),
        "members" => a.members.len().cmp(&b.members.len()),
        _ => x.lag.ms().cmp(&y.lag.ms()),
    };
    sorting.order.apply(ordering).then_with(|| a.id.cmp(&b.id))
}

pub(super) async fn gather(cx: Context, query: GroupsQuery) -> Result<GroupList> {
    let sample = cx.sample().await?;
    let q = query.q.unwrap_or_default();
    let mut groups: Vec<&Group> = sample.groups.iter().map(Arc::as_ref).filter(|it| contains(&it.id, &q)).collect();
    let counts = GroupCounts::of(&groups);
    let show = query.show.unwrap_or(if cx.is_api() { Show::All } else { counts.first_selection() });
    groups.retain(|group| show.includes(group));

    let sorting = Sorting::choose(query.sort, query.order, &SORTS);
    let (groups, paging) =
        Paging::cut(groups, query.from, query.limit, |a, b| compare(&sorting, (a, &a.progress), (b, &b.progress)));
    let problems = sample.problems_by_group();
    let groups = groups.into_iter().map(|group| GroupRow::new(group, group.progress, &problems)).collect();

    Ok(GroupList {
        total: sample.groups.len(),
        q,
        show,
        counts,
        sorting,
        paging,
        groups,
        freshness: Freshness::of(&sample),
    })
}

pub(super) fn render(cx: &Context, view: &GroupList) -> Page {
    let body = html! {
        h1 #count data-live { (tn!(cx, view.total, "{n} group", "{n} groups")) }
        section {
            form.fields action=(urls::groups()) {
                (ui::input(t!(cx, "Name contains"), "q", &view.q, None).kind("search"))
                button { (t!(cx, "Filter groups")) }
            }
            div #selections data-live { (tabs(cx, view)) }
            div #list data-live {
                @if view.groups.is_empty() { (empty(cx, view)) } @else { (table(cx, view)) (ui::pages(cx, &view.paging)) }
            }
        }
    };
    Page::new(Section::Groups, t!(cx, "Groups"), body).live()
}

fn tabs(cx: &Context, view: &GroupList) -> Html {
    let tab = |show, word, label, count: usize| Tab {
        label,
        url: cx.here().without("from").with("show", word),
        count: Some(cx.count(count)),
        is_current: show == view.show,
    };
    let tabs = [
        tab(Show::All, "all", t!(cx, "All"), view.counts.all),
        tab(Show::Active, "active", t!(cx, "With members"), view.counts.active),
        tab(Show::Behind, "behind", t!(cx, "More than 1 minute behind"), view.counts.behind),
        tab(Show::Unknown, "unknown", t!(cx, "Lag unknown"), view.counts.unknown),
        tab(Show::Stopped, "stopped", t!(cx, "Without members"), view.counts.stopped),
    ];
    ui::tabs(t!(cx, "Show"), tabs)
}

fn empty(cx: &Context, view: &GroupList) -> Html {
    html! {
        @if view.total == 0 && cx.inspector().permissions(cx.viewer()).is_restricted() {
            p { (t!(cx, "You see only the groups for which you have the permission `Describe`, and there is none. Ask an administrator for it.")) }
        } @else if view.total == 0 {
            p { (t!(cx, "There are no groups yet. A group appears when a consumer with a `group.id` starts.")) }
        } @else if view.counts.all == 0 {
            p { (t!(cx, "No group name contains “{text}”. [Show all groups](url)", text = name(&view.q), url = urls::groups())) }
        } @else {
            p { (t!(cx, "This selection has no groups.")) }
        }
    }
}

fn table(cx: &Context, view: &GroupList) -> Html {
    let more = [
        Column::number(t!(cx, "Messages behind")).wide_only().sort("messages", Order::Descending),
        Column::number(t!(cx, "Members")).wide_only().sort("members", Order::Descending),
    ];

    let cells = |row: &GroupRow| {
        html! {
            (progress::messages_cell(cx, row.progress.messages_behind, row.progress.lag))
            (progress::detail_cell(Some(row.members), |count| cx.count(count)))
        }
    };
    let rows = html! { @for row in &view.groups { (row.render(cx, cells(row))) } };
    ui::table("groups", &columns(cx, more), Some((cx, &view.sorting)), rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_list_with_running_groups_hides_the_groups_without_members() {
        let first = |all, active| GroupCounts { all, active, behind: 0, unknown: 0, stopped: 0 }.first_selection();
        assert_eq!([first(50, 1), first(51, 1), first(51, 0)], [Show::All, Show::Active, Show::All]);
    }
}

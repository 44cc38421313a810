//! Tables that the server sorts and cuts into pages.

use std::cmp::Ordering;

use maud::{Html, ToHtml, html};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::texts::t;
use crate::urls::{self, Url};

/// The rows of a page, unless the request has a `limit`.
const ROWS: usize = 50;
const ROWS_MAX: usize = 1000;

/// The direction of a sorted list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Order {
    #[serde(alias = "asc")]
    Ascending,
    #[serde(alias = "desc")]
    Descending,
}

impl Order {
    /// Turns the ascending order of two rows into this order.
    pub(crate) fn apply(self, ascending: Ordering) -> Ordering {
        if self == Order::Ascending { ascending } else { ascending.reverse() }
    }

    fn name(self) -> &'static str {
        if self == Order::Ascending { "ascending" } else { "descending" }
    }

    fn reversed(self) -> Order {
        if self == Order::Ascending { Order::Descending } else { Order::Ascending }
    }
}

/// The order of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct Sorting {
    /// The key of the column.
    pub(crate) sort: &'static str,
    pub(crate) order: Order,
}

impl Sorting {
    /// Selects one of the keys with its usual order. The first key is the default.
    pub(crate) fn choose(
        sort: Option<impl AsRef<str>>,
        order: Option<Order>,
        keys: &[(&'static str, Order)],
    ) -> Sorting {
        let requested = keys.iter().find(|(key, _)| sort.as_ref().is_some_and(|sort| sort.as_ref() == *key));
        let (sort, usual) = requested.or(keys.first()).copied().unwrap_or(("", Order::Ascending));
        Sorting { sort, order: order.unwrap_or(usual) }
    }
}

/// The position of a page in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct Paging {
    /// The number of the first row. The list starts at 1.
    pub(crate) from: usize,
    /// The number of the last row. It is `from` − 1 if the page is empty.
    pub(crate) to: usize,
    /// The number of rows in the whole list.
    pub(crate) total: usize,
    /// The largest number of rows on a page, at most 1,000.
    pub(crate) limit: usize,
}

impl Paging {
    /// Returns the page of a list with `total` rows that starts at the row `from`.
    pub(crate) fn new(total: usize, from: Option<usize>, limit: Option<usize>) -> Paging {
        let from = from.unwrap_or(1).clamp(1, total + 1);
        let limit = limit.unwrap_or(ROWS).clamp(1, ROWS_MAX);
        Paging { from, to: total.min(from - 1 + limit), total, limit }
    }

    /// Returns a page of rows in the order of `compare`, which must not call two rows equal. Only this page is sorted.
    pub(crate) fn cut<T>(
        mut rows: Vec<T>,
        from: Option<usize>,
        limit: Option<usize>,
        mut compare: impl FnMut(&T, &T) -> Ordering,
    ) -> (Vec<T>, Paging) {
        let paging = Paging::new(rows.len(), from, limit);

        // Two selections isolate the page in linear time.
        if paging.to < rows.len() {
            rows.select_nth_unstable_by(paging.to, &mut compare);
            rows.truncate(paging.to);
        }
        if (1..rows.len()).contains(&(paging.from - 1)) {
            rows.select_nth_unstable_by(paging.from - 1, &mut compare);
        }

        let mut page = rows.split_off(paging.from - 1);
        page.sort_unstable_by(&mut compare);
        (page, paging)
    }
}

/// Returns the position in the list with links to the neighbouring pages. A list that fits on its page needs neither.
pub(crate) fn pages(cx: &Context, paging: &Paging) -> Html {
    let Paging { from, to, total, limit } = *paging;
    let start = |row: usize| if row > 1 { cx.here().with("from", row) } else { cx.here().without("from") };
    html! {
        @if from > 1 || to < total {
            p.pages.row {
                @if from <= to {
                    span { (t!(cx, "{from} to {to} of {total}.", from = cx.count(from), to = cx.count(to), total = cx.count(total))) }
                }
                @if from > 1 {
                    " " a href=(start(from.saturating_sub(limit))) rel="prev" { (t!(cx, "Previous {n}", n = limit.min(from - 1))) }
                }
                @if to < total {
                    " " a href=(start(to + 1)) rel="next" { (t!(cx, "Next {n}", n = limit.min(total - to))) }
                }
            }
        }
    }
}

/// The heading of a column.
pub(crate) struct Column {
    label: Html,
    is_number: bool,
    is_wide_only: bool,
    sort: Option<(&'static str, Order)>,
}

impl Column {
    pub(crate) fn text(label: impl ToHtml) -> Column {
        Column { label: label.to_html(), is_number: false, is_wide_only: false, sort: None }
    }

    /// Returns a right-aligned column. Its cells need the class `n`.
    pub(crate) fn number(label: impl ToHtml) -> Column {
        Column { is_number: true, ..Column::text(label) }
    }

    /// Hides the column on a phone. Its cells need the class `lo`.
    pub(crate) fn wide_only(self) -> Column {
        Column { is_wide_only: true, ..self }
    }

    /// Makes the heading a link that sorts by `key`, first in this order.
    pub(crate) fn sort(self, key: &'static str, order: Order) -> Column {
        Column { sort: Some((key, order)), ..self }
    }

    fn heading(&self, sorted: Option<(&Context, &Sorting)>) -> Html {
        let sortable = sorted.zip(self.sort);
        let current = sortable.and_then(|((_, sorting), (key, _))| (sorting.sort == key).then_some(sorting.order));
        let link = sortable.map(|((cx, _), (key, usual))| sort_link(cx.here(), key, usual, current));
        let classes = [self.is_number.then_some("n"), self.is_wide_only.then_some("lo")];
        let classes = classes.into_iter().flatten().collect::<Vec<_>>().join(" ");
        html! {
            th scope="col" class=[(!classes.is_empty()).then_some(classes)] aria-sort=[current.map(Order::name)] {
                @if let Some(link) = link { a href=(link) { (self.label) } } @else { (self.label) }
            }
        }
    }
}

/// Returns the address that sorts by a column, or that reverses its current order.
fn sort_link(here: Url, key: &str, usual: Order, current: Option<Order>) -> Url {
    let url = here.without("from").without("order").with("sort", key);
    if current == Some(usual) { url.with("order", usual.reversed().name()) } else { url }
}

/// Returns a table that the script updates. `rows` are its `<tr>` elements.
pub(crate) fn table(id: &str, columns: &[Column], sorted: Option<(&Context, &Sorting)>, rows: Html) -> Html {
    html! {
        table id=(id) data-live {
            thead { tr { @for column in columns { (column.heading(sorted)) } } }
            tbody { (rows) }
        }
    }
}

/// Returns the id of the row for a name. The script uses it to update a row in place.
pub(crate) fn row_id(kind: &str, name: &str) -> String {
    format!("{kind}-{}", urls::segment(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_of_a_list_contain_each_row_once_and_in_order() {
        let rows: Vec<usize> = (0..123).map(|index| index * 37 % 123).collect();
        let page = |from| Paging::cut(rows.clone(), Some(from), None, usize::cmp);
        let joined: Vec<_> = [0, 51, 101, usize::MAX].into_iter().flat_map(|from| page(from).0).collect();
        assert_eq!(joined, (0..123).collect::<Vec<_>>());
        assert_eq!(page(101).1, Paging { from: 101, to: 123, total: 123, limit: 50 });
    }

    #[test]
    fn the_heading_of_the_sorted_column_reverses_the_order() {
        let here = Url::of_request("/topics", "q=a&from=51&order=descending");
        let link = |current| sort_link(here.clone(), "size", Order::Descending, current).to_string();
        assert_eq!(link(None), "/topics?q=a&sort=size");
        assert_eq!(link(Some(Order::Descending)), "/topics?q=a&sort=size&order=ascending");
    }
}

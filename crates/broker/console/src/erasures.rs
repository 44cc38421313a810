//! The list of erasures, and their receipts.

use admin::erasure::{Place, Receipt, State};
use client::erasure::Pages;
use protocol::Uuid;
use protocol::messages::{DescribeErasuresRequest, DescribeErasuresResponse};

use crate::prelude::*;
use crate::texts::translate;
use crate::topics::{check, send};

/// The page of a receipt shows at most this many entries. Its JSON has all.
const ENTRIES_MAX: usize = 20;

pub(crate) fn routes(routes: &mut Routes) {
    routes.view("/erasures", Doc("listErasures", "Lists the erasures, newest first."), list, list_page);
    routes.view("/erasures/{erasure}", Doc("getErasure", "Returns the receipt of an erasure."), get, receipt_page);
}

#[derive(Deserialize, JsonSchema)]
struct Query {
    /// The number of the first row, from 1.
    from: Option<usize>,
    /// The number of rows: 50 by default, at most 1,000.
    limit: Option<usize>,
}

/// The same document as from `yeoul erase --status`, with `id`, `topic`, `state`, `places` and `notCovered`.
#[derive(Serialize, JsonSchema)]
struct ErasureReceipt(#[schemars(with = "serde_json::Map<String, serde_json::Value>")] Receipt);

/// A page of the erasures in the topics that the viewer may describe, without their entries.
#[derive(Serialize, JsonSchema)]
struct ErasureList {
    erasures: Vec<ErasureReceipt>,
    paging: Paging,
}

async fn describe(cx: &Context, request: &DescribeErasuresRequest) -> Result<DescribeErasuresResponse> {
    let response = send(cx, request).await?;
    check(&t!(cx, "The receipts are not available."), response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

/// Returns the flags that connect a suggested command, each after a space.
pub(crate) fn flags(cx: &Context) -> String {
    cx.connection().iter().map(|word| format!(" {}", text::shell_word(word))).collect()
}

async fn receipt(cx: &Context, erasure_id: Uuid, include_entries: bool) -> Result<Option<ErasureReceipt>> {
    let response = describe(cx, &DescribeErasuresRequest { erasure_id, include_entries, ..Default::default() }).await?;
    Ok(response.erasures.first().map(|erasure| ErasureReceipt(Receipt::new(erasure, &flags(cx)))))
}

/// Keeps only the times and ids of all erasures, because each viewer's list is in the memory of the broker.
async fn list(cx: Context, query: Query) -> Result<ErasureList> {
    let mut pages = Pages::new(Uuid::ZERO, false);
    let mut all = Vec::new();
    while let Some(request) = pages.request() {
        let mut response = describe(&cx, request).await?;
        all.extend(response.erasures.drain(..).map(|erasure| (erasure.request.time_ms, erasure.request.erasure_id)));
        pages.accept(response);
    }
    all.sort_unstable();

    let paging = Paging::new(all.len(), query.from, query.limit);
    let mut erasures = Vec::new();
    for (_, id) in all.into_iter().rev().take(paging.to).skip(paging.from - 1) {
        erasures.extend(receipt(&cx, id, false).await?);
    }
    Ok(ErasureList { erasures, paging })
}

async fn get(cx: Context, _: NoInput) -> Result<ErasureReceipt> {
    let unknown =
        || Error::not_found(t!(cx, "There is no such erasure. [Show all erasures](url)", url = urls::erasures()));
    let id = cx.name().parse().ok().filter(|id: &Uuid| !id.is_zero()).ok_or_else(unknown)?;
    receipt(&cx, id, true).await?.ok_or_else(unknown)
}

fn list_page(cx: &Context, list: &ErasureList) -> Page {
    let columns = [
        Column::text(t!(cx, "Time ({zone})", zone = cx.zone())),
        Column::text(t!(cx, "Topic")),
        Column::number(t!(cx, "Messages")).wide_only(),
        Column::text(t!(cx, "State")),
        Column::text(t!(cx, "By")).wide_only(),
        Column::text(t!(cx, "Reason")).wide_only(),
    ];

    let rows = html! {
        @for ErasureReceipt(receipt) in &list.erasures {
            tr {
                td { a href=(urls::erasures().join(&receipt.id)) { (cx.time(receipt.requested_ms, Precision::Second)) } }
                td.wrap { (name(&receipt.topic)) }
                td.n.lo { (cx.count(receipt.records)) }
                td {
                    (state(cx, receipt.state))
                    @if !receipt.dead_letter_topics.is_empty() {
                        p.warning.wrap { (t!(cx, "Copies can remain in {names}.", names = name(&receipt.dead_letter_topics.join(", ")))) }
                    }
                }
                td.lo { (name(&receipt.principal)) }
                td.lo.wrap { @if !receipt.reason.is_empty() { (name(&receipt.reason)) } }
            }
        }
    };

    let body = html! {
        h1 { (t!(cx, "Erasures")) }
        section {
            @if list.paging.total > 0 { (ui::table("erasures", &columns, None, rows)) }
            @else { p { (t!(cx, "There are no erasures. To start one, open a message and select **Erase message**.")) } }
            (ui::pages(cx, &list.paging))
            p { (t!(cx, "The cluster keeps a receipt for 30 days after the completion.")) }
        }
    };
    Page::new(Section::Changes, t!(cx, "Erasures"), body).live()
}

fn state(cx: &Context, state: State) -> Html {
    match state {
        State::Complete => t!(cx, "complete"),
        State::Incomplete => html! { span.warning { (t!(cx, "incomplete")) } },
        State::Erased => t!(cx, "erased"),
        State::Pending => html! { span.warning { (t!(cx, "pending")) } },
        State::NotCovered => html! { span.warning { (t!(cx, "not covered")) } },
        State::NotChecked => html! { span.warning { (t!(cx, "not checked")) } },
    }
}

fn receipt_page(cx: &Context, ErasureReceipt(receipt): &ErasureReceipt) -> Page {
    let title = t!(cx, "Erasure {id}", id = receipt.id);
    let columns = [t!(cx, "Place"), t!(cx, "State"), t!(cx, "Time ({zone})", zone = cx.zone())].map(Column::text);
    let body = html! {
        h1.wrap { (title) }
        section { (request(cx, receipt)) }
        section {
            h2 #state data-live { (t!(cx, "State")) ": " (state(cx, receipt.state)) }
            (ui::table("places", &columns, None, html! { @for place in &receipt.places { (place_row(cx, place)) } }))
        }
        section {
            h2 { (t!(cx, "Not covered")) }
            ul.effects #limits data-live {
                (copies(cx, &receipt.passed_groups, &receipt.dead_letter_topics))
                @for limit in &receipt.not_covered { li { (translate(cx.language, limit, limit, &[])) } }
            }
            p.row {
                span { (t!(cx, "The cluster keeps a receipt for 30 days after the completion.")) } " "
                a href=(cx.here().api()) download={ "erasure-" (receipt.id) ".json" } { (t!(cx, "Download as JSON")) } " "
                a href=(urls::erasures()) { (t!(cx, "Erasures")) }
            }
        }
    };
    Page::new(Section::Changes, title, body).live()
}

fn request(cx: &Context, receipt: &Receipt) -> Html {
    // A printed receipt needs the date.
    let time = cx.iso(receipt.requested_ms);
    html! {
        p.wrap { (t!(cx, "{user} requested this erasure in topic {topic} at {time}.", user = name(&receipt.principal), topic = name(&receipt.topic), time = time)) }
        @if !receipt.reason.is_empty() { p.wrap { (t!(cx, "Reason")) ": " (visible(&receipt.reason)) } }
        ul.effects {
            @for entry in receipt.entries.iter().take(ENTRIES_MAX) {
                @let (partition, offset) = (entry.partition, cx.count(entry.offset));
                @if entry.all_keys { li { (t!(cx, "Partition {partition}, all deleted messages up to offset {offset}", partition = partition, offset = offset)) } }
                @else if entry.with_older_values { li { (t!(cx, "Partition {partition}, all messages of one key up to offset {offset}", partition = partition, offset = offset)) } }
                @else { li { (t!(cx, "Partition {partition}, offset {offset}", partition = partition, offset = offset)) } }
            }
            @if receipt.entries.len() > ENTRIES_MAX { li { (t!(cx, "The download has all {count} entries.", count = cx.count(receipt.entries.len()))) } }
        }
    }
}

fn place_row(cx: &Context, place: &Place) -> Html {
    let label = match (place.kind, place.node_id) {
        _ if let Some(view) = &place.view => t!(cx, "View {view}", view = name(view)),
        ("tier", _) => t!(cx, "Objects in the tier"),
        ("restored topic", _) => t!(cx, "Restored topic"),
        ("other copies", _) => t!(cx, "Other copies"),
        (_, None) => t!(cx, "Table"),
        ("witness", Some(id)) => t!(cx, "Witness {id}", id = id),
        (_, Some(id)) => t!(cx, "Broker {id}", id = id),
    };
    html! {
        tr {
            td { (label) }
            td.wrap {
                (state(cx, place.state))
                @if let Some(obstacle) = &place.obstacle { ": " span lang="en" { (translate(cx.language, obstacle, &visible(obstacle), &[])) } }
                @for path in &place.strays { p.more { (t!(cx, "Stray directory: `{path}`", path = path)) } }
            }
            @if let Some(ms) = place.time_ms { td { (cx.time(ms, Precision::Second)) } } @else { td.quiet { "–" } }
        }
    }
}

/// Returns list items that name the groups and the topics that can have copies.
pub(crate) fn copies(cx: &Context, groups: &[String], dead_letter_topics: &[String]) -> Html {
    let list =
        |names: &[String]| html! { @for (index, it) in names.iter().enumerate() { @if index > 0 { ", " } (name(it)) } };
    html! {
        @if !groups.is_empty() {
            li.warning { (t!(cx, "These groups have already read past the data, and can have copies: {names}.", names = list(groups))) }
        }
        @if !dead_letter_topics.is_empty() {
            li.warning { (t!(cx, "These dead letter topics can have copies, and need their own erasure: {names}.", names = list(dead_letter_topics))) }
        }
    }
}

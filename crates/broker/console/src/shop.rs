//! The shop of `yeoul demo`. This page has only the texts. Its scripts read, buy and watch through the public API.

use crate::assets;
use crate::prelude::*;

/// The path of the shop's page.
pub const PATH: &str = "/shop";
/// The topic with the stock and the orders. It needs `yeoul.put.enable`.
pub const TOPIC: &str = "shop";
/// The key and the first stock of each item. The script omits `stock/` in an order's text.
pub const STOCK: [(&str, i64); 3] = [("stock/pen", 10), ("stock/ink", 5), ("stock/paper", 3)];
/// The file with the views of the live board.
pub const VIEWS: &str = include_str!("../assets/board.sql");
/// The view that the page watches.
const BOARD: &str = "board";
const CHART_MINUTES: usize = 20;

pub(crate) fn routes(routes: &mut Routes) {
    routes.page(PATH, show);
}

async fn show(cx: Context, _: NoInput) -> Result<Response> {
    let topic = urls::topic(TOPIC);
    let body = html! {
        div {
            h1 { (t!(cx, "Shop")) }
            p { (t!(cx, "You get your whole basket or nothing. Try to buy more than the stock, or buy the last item in two windows.")) }
        }
        noscript { p.note.warning { (t!(cx, "The shop needs JavaScript.")) } }
        (form(&cx))
        p.note #outcome role="status" hidden {}
        section {
            h2 { (t!(cx, "Live board")) }
            (board(&cx))
        }
        section #exchange hidden {
            h2 { (t!(cx, "Requests and answers")) }
            pre.code { code {} }
        }
        p { (t!(cx, "The stock and the orders are the [current values](url) of topic {topic}.", url = topic.join("values"), topic = TOPIC)) }
        script src=(assets::url("/shop.js")) defer {}
    };
    Ok(Page::new(Section::Other, t!(cx, "Shop"), body).respond(&cx))
}

fn board(cx: &Context) -> Html {
    if sql::program::find().is_none() {
        return html! {
            p { (t!(cx, "The board needs DuckDB. Install it on the demo's machine, and then reload this page.")) }
            (ui::code(cx, sql::program::INSTALL))
        };
    }

    let list = |id: &str, title: Html, none: Html| {
        html! { div id=(id) { h3 { (title) } table { tbody {} } p.quiet { (none) } } }
    };
    let step = 100 / CHART_MINUTES;
    html! {
        div #board data-state="waiting" data-url=(urls::topic(BOARD).join("values").api().with("watch", true)) {
            p.note role="status" {
                (t!(cx, "The board waits for its views. `yeoul views` shows their state.")) " " span.reason {}
            }
            div.parts {
                (list("best", t!(cx, "Best sellers of the last hour"), t!(cx, "Nothing is sold yet.")))
                (list("low", t!(cx, "Fewer than 5 in stock"), t!(cx, "No item is short.")))
                div {
                    h3 { (t!(cx, "Items sold by minute")) }
                    svg aria-hidden="true" {
                        @for index in 0..CHART_MINUTES {
                            rect x={ (index * step) "%" } width={ (step - 1) "%" } {}
                        }
                    }
                    p.row.more {
                        span { (t!(cx, "Best of the last 20 minutes:")) " " b #best-minute {} }
                        span { (t!(cx, "This minute:")) " " b #this-minute {} }
                    }
                }
            }
        }
        details { summary { (t!(cx, "The SQL of the board")) } (ui::code(cx, VIEWS)) }
        script src=(assets::url("/board.js")) defer {}
    }
}

/// The attributes `data-…` have the texts of the script, which fills their placeholders.
fn form(cx: &Context) -> Html {
    let history = |key: &str| urls::topic(TOPIC).join("value").join("history").with("key", key);
    let labels = [t!(cx, "Pen"), t!(cx, "Ink"), t!(cx, "Paper")];
    let short = t!(cx, "Nothing was sold. {item}: only {count} in stock.", item = "{item}", count = "{count}");
    let undecided = t!(cx, "The order is not confirmed. Select Buy to repeat it. It is sold at most once.");

    html! {
        form #shop autocomplete="off" action=(urls::topic(TOPIC).join("values").api())
            data-unknown=(t!(cx, "unknown"))
            data-empty=(t!(cx, "The basket is empty."))
            data-sold=(t!(cx, "Sold. Thank you for your order."))
            data-held=(t!(cx, "The basket is held for 30 seconds. Select Buy to pay for it."))
            data-expired=(t!(cx, "The hold has expired, and the items are back in stock."))
            data-short=(short)
            data-rejected=(t!(cx, "Nothing was sold, because an item was short."))
            data-undecided=(undecided)
            data-delivered=(t!(cx, "The delivery has arrived."))
            data-undelivered=(t!(cx, "The delivery is not confirmed."))
        {
            table {
                thead { tr {
                    th scope="col" { (t!(cx, "Item")) }
                    th.n scope="col" { (t!(cx, "In stock")) }
                    th.n scope="col" { (t!(cx, "Basket")) }
                    th scope="col" { (t!(cx, "Why this number?")) }
                } }
                tbody {
                    @for (&(key, _), label) in STOCK.iter().zip(&labels) {
                        tr data-key=(key) {
                            th scope="row" { (label) }
                            td.n.stock { (t!(cx, "unknown")) }
                            td.n { input type="number" min="0" max="99" value="1" aria-label=(label); }
                            td { a href=(history(key)) { (t!(cx, "Its changes")) } }
                        }
                    }
                }
            }
            p.row {
                button.main #buy { (t!(cx, "Buy")) }
                button #hold type="button" { (t!(cx, "Hold for 30 seconds")) }
                button #deliver type="button" { (t!(cx, "Deliver 5 of each")) }
            }
        }
    }
}

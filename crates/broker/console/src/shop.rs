//! The shop of `yeoul demo`. This page has only the texts. Its script reads and buys through the public API.

use crate::assets;
use crate::prelude::*;

/// The path of the shop's page.
pub const PATH: &str = "/shop";
/// The topic with the stock and the orders. It needs `yeoul.put.enable`.
pub const TOPIC: &str = "shop";
/// The key and the first stock of each item. The script omits `stock/` in an order's text.
pub const STOCK: [(&str, i64); 3] = [("stock/pen", 10), ("stock/ink", 5), ("stock/paper", 3)];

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
        section #exchange hidden {
            h2 { (t!(cx, "Requests and answers")) }
            pre.code { code {} }
        }
        p { (t!(cx, "The stock and the orders are the [current values](url) of topic {topic}.", url = topic.join("values"), topic = TOPIC)) }
        script src=(assets::url("/shop.js")) defer {}
    };
    Ok(Page::new(Section::Other, t!(cx, "Shop"), body).respond(&cx))
}

/// The attributes `data-…` have the texts of the script, which fills their placeholders.
fn form(cx: &Context) -> Markup {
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

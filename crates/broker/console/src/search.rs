//! Finds topics, groups, brokers and settings by a part of their name.

use config::Scope;
use diagnostics::Sample;

use crate::names::position;
use crate::prelude::*;

/// The results that each kind shows.
const RESULTS_MAX: usize = 20;

pub(crate) fn routes(routes: &mut Routes) {
    routes.view("/search", Doc("search", "Finds topics, groups, brokers and settings by name."), gather, render);
}

#[derive(Deserialize, JsonSchema)]
struct Query {
    /// A part of a name. The case of ASCII letters does not matter.
    q: Option<String>,
}

/// The results of a search.
#[derive(Serialize, JsonSchema)]
struct SearchResults {
    #[serde(flatten)]
    freshness: Freshness,
    query: String,
    topics: Matches,
    groups: Matches,
    brokers: Matches,
    settings: Matches,
}

/// The results of one kind.
#[derive(Serialize, JsonSchema)]
struct Matches {
    total: usize,
    /// At most 20 results. Names that start with the text are first.
    best: Vec<Match>,
}

#[derive(Serialize, JsonSchema)]
struct Match {
    name: String,
    /// The path of its page.
    page: Option<String>,
    /// A short description. Backticks enclose code.
    note: String,
}

async fn gather(cx: Context, query: Query) -> Result<SearchResults> {
    let sample = cx.sample().await?;
    let query = query.q.unwrap_or_default().trim().to_owned();
    Ok(SearchResults {
        freshness: Freshness::of(&sample),
        topics: topics(&cx, &sample, &query),
        groups: groups(&cx, &sample, &query),
        brokers: brokers(&cx, &sample, &query),
        settings: settings(&cx, &query),
        query,
    })
}

/// Selects the best matches: the earliest position of the text wins, then the shortest name.
fn find<'a, T>(
    items: impl Iterator<Item = (&'a str, T)>,
    text: &str,
    describe: impl Fn(T) -> (Option<Url>, Html),
) -> Matches {
    let ranked = items
        .enumerate()
        .filter_map(|(index, (name, item))| Some(((position(name, text)?, name.len(), index), name, item)));
    let found = if text.is_empty() { Vec::new() } else { ranked.collect() };
    let (best, paging) = Paging::cut(found, None, Some(RESULTS_MAX), |a, b| a.0.cmp(&b.0));

    let result = |(_, name, item): (_, &str, T)| {
        let (url, note) = describe(item);
        Match { name: name.to_owned(), page: url.map(|url| url.to_string()), note: plain(&note) }
    };
    Matches { total: paging.total, best: best.into_iter().map(result).collect() }
}

fn topics(cx: &Locale, sample: &Sample, text: &str) -> Matches {
    find(sample.topics.iter().map(|topic| (&*topic.name, topic)), text, |topic| {
        let rate =
            topic.traffic.map(|traffic| t!(cx, "{rate} messages/s", rate = cx.rate(traffic.messages_per_second)));
        (Some(urls::topic(&topic.name)), rate.unwrap_or_default())
    })
}

fn groups(cx: &Locale, sample: &Sample, text: &str) -> Matches {
    find(sample.groups.iter().map(|group| (&*group.id, group)), text, |group| {
        let members = match group.members.len() {
            0 => t!(cx, "without members"),
            count => tn!(cx, count, "{n} member", "{n} members"),
        };
        (Some(urls::group(&group.id)), members)
    })
}

fn brokers(cx: &Context, sample: &Sample, text: &str) -> Matches {
    let label = |id| format!("{} {}", plain(&t!(cx, "Broker {id}", id = id)), cx.address_of(id).unwrap_or_default());
    let labels: Vec<_> = sample.brokers.iter().map(|broker| label(broker.id)).collect();
    find(labels.iter().map(String::as_str).zip(&sample.brokers), text, |broker| {
        let partitions = tn!(cx, broker.leader_partitions, "leads {n} partition", "leads {n} partitions");
        (Some(urls::brokers().fragment(&format!("broker-{}", broker.id))), partitions)
    })
}

/// Finds the descriptions of settings. They contain no values, so they need no permission.
fn settings(cx: &Locale, text: &str) -> Matches {
    let all = [Scope::Topic, Scope::Broker].into_iter().flat_map(config::settings).filter(|setting| !setting.internal);
    find(all.map(|setting| (setting.name, setting)), text, |setting| match setting.scope {
        Scope::Topic => (None, t!(cx, "Setting of a topic. {description}", description = setting.doc())),
        _ => (None, t!(cx, "Setting of a broker. {description}", description = setting.doc())),
    })
}

fn render(cx: &Context, results: &SearchResults) -> Page {
    let text = results.query.as_str();
    let kinds = [
        (t!(cx, "Topics"), &results.topics, Some(urls::topics().with("q", text))),
        (t!(cx, "Groups"), &results.groups, Some(urls::groups().with("q", text))),
        (t!(cx, "Brokers"), &results.brokers, Some(urls::brokers())),
        (t!(cx, "Settings"), &results.settings, None),
    ];
    let total: usize = kinds.iter().map(|(_, matches, _)| matches.total).sum();

    let title = match text {
        "" => t!(cx, "Search"),
        _ => tn!(cx, total, "{n} result for “{text}”", "{n} results for “{text}”", text = name(text)),
    };

    let body = html! {
        h1 { (title) }
        @if total == 0 { p { (t!(cx, "Search for a part of the name of a topic, a group, a broker or a setting. To search messages, open their topic.")) } }
        @for (heading, matches, all) in kinds.iter().filter(|(_, matches, _)| matches.total > 0) {
            section {
                h2 { (heading) }
                ul.results { @for found in &matches.best { (item(found, text)) } }
                @if matches.total > matches.best.len() {
                    p.more { @match all {
                        Some(url) => a href=(url) { (t!(cx, "Show all {count}", count = cx.count(matches.total))) },
                        None => (t!(cx, "{count} more. Enter a longer text.", count = cx.count(matches.total - matches.best.len()))),
                    } }
                }
            }
        }
    };
    Page::new(Section::Other, title, body)
}

fn item(found: &Match, text: &str) -> Html {
    let label = marked(&found.name, text);
    html! { li { @if let Some(page) = &found.page { a href=(page) { (label) } } @else { code { (label) } } " " small { (untranslated(&found.note)) } } }
}

/// Marks the text in a name, unless the name needs escapes or must be cut.
fn marked(whole: &str, text: &str) -> Html {
    let shown = name(whole);
    let Some(start) = position(whole, text) else { return shown };
    if escaped(&shown) != escaped(whole) {
        return shown;
    }

    let end = start + text.len();
    html! { (whole[..start]) mark { (whole[start..end]) } (whole[end..]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exact_name_is_first() {
        let names = ["old-orders", "orders-eu", "payments", "Orders"];
        let matches = find(names.into_iter().map(|name| (name, ())), "orders", |()| (None, html! {}));
        assert_eq!(
            matches.best.iter().map(|found| &found.name).collect::<Vec<_>>(),
            ["Orders", "orders-eu", "old-orders"]
        );
    }

    #[test]
    fn a_mark_keeps_the_name_escaped() {
        assert_eq!(marked("주문<Ab>", "<a").into_string(), "주문<mark>&lt;A</mark>b&gt;");
        assert_eq!(marked("a\u{202e}", "a").into_string(), "a\\u{202e}");
    }
}

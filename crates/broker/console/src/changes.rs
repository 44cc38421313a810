//! The page Changes: the topics, settings and offsets that changed, with the time and the user.

use server::monitoring::inspection::{Change, Changes, Event, SettingOwner};

use crate::locale::{DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS};
use crate::prelude::*;

/// A part of the names of the settings that each rebalance sets and removes, on all its brokers and topics.
const THROTTLES: &str = "replication.throttled";

pub(crate) fn routes(routes: &mut Routes) {
    routes.page("/changes", show);
    routes.json(Method::GET, "/changes", Doc("listChanges", "Lists recent changes, newest first."), gather);
}

#[derive(Deserialize, JsonSchema)]
struct Query {
    /// Only changes whose text or user contains this. Without it, the list omits the replication throttles.
    q: Option<String>,
    /// The number of the first row, from 1.
    from: Option<usize>,
    /// The number of rows: 50 by default, at most 1,000.
    limit: Option<usize>,
}

#[derive(Deserialize)]
struct Format {
    r#as: Option<String>,
}

/// A page of the changes that the viewer may see.
#[derive(Serialize, JsonSchema)]
struct ChangeList {
    changes: Vec<DescribedChange>,
    paging: Paging,
    /// The number of omitted changes of replication throttles. `q=replication.throttled` lists them.
    omitted_throttles: usize,
    /// The start of the recorded period.
    since_ms: Option<i64>,
    /// The brokers that did not answer. Their changes can be missing.
    silent_brokers: Vec<i32>,
    /// Whether the broker still reads older changes from the metadata log.
    is_loading: bool,
}

/// A change with its text.
#[derive(Serialize, JsonSchema)]
pub(crate) struct DescribedChange {
    #[serde(flatten)]
    change: Change,
    text: String,
}

impl DescribedChange {
    fn new(cx: &Context, change: Change) -> DescribedChange {
        DescribedChange { text: plain(&sentence(cx, &change.event, &Links::None)), change }
    }

    fn user(&self) -> Option<&str> {
        self.change.by.as_deref().map(|principal| principal.strip_prefix("User:").unwrap_or(principal))
    }
}

fn is_throttle(change: &Change) -> bool {
    matches!(&change.event, Event::SettingChanged { name, .. } if name.contains(THROTTLES))
}

/// Returns the newest changes, without the replication throttles.
pub(crate) async fn newest(cx: &Context, count: usize) -> Vec<DescribedChange> {
    let changes = cx.inspector().changes(cx.viewer()).await;
    changes
        .list
        .into_iter()
        .filter(|change| !is_throttle(change))
        .take(count)
        .map(|change| DescribedChange::new(cx, change))
        .collect()
}

async fn matching(cx: &Context, query: &Query, omits_throttles: bool) -> ChangeList {
    let Changes { mut list, since_ms, silent_brokers, is_loading } = cx.inspector().changes(cx.viewer()).await;
    let omitted_throttles = if omits_throttles { list.extract_if(.., |change| is_throttle(change)).count() } else { 0 };

    let filter = query.q.as_deref().unwrap_or_default().trim();
    let matches =
        |row: &DescribedChange| contains(&row.text, filter) || row.user().is_some_and(|user| contains(user, filter));
    let changes: Vec<_> = list.into_iter().map(|change| DescribedChange::new(cx, change)).filter(matches).collect();

    ChangeList {
        paging: Paging::new(changes.len(), query.from, query.limit),
        changes,
        omitted_throttles,
        since_ms,
        silent_brokers,
        is_loading,
    }
}

async fn gather(cx: Context, query: Query) -> Result<ChangeList> {
    let mut list = matching(&cx, &query, query.q.is_none()).await;
    list.changes.truncate(list.paging.to);
    list.changes.drain(..list.paging.from - 1);
    Ok(list)
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    if let Some(format @ ("csv" | "xlsx")) = cx.query::<Format>()?.r#as.as_deref() {
        let rows = table(&cx, &matching(&cx, &query, false).await.changes);
        if format == "csv" {
            return Ok(attachment("changes.csv", "text/csv; charset=utf-8", crate::csv::of_rows(&rows)));
        }
        let file = sql::workbook::of_texts(&rows).map_err(Error::invalid)?;
        return Ok(attachment("changes.xlsx", "application/octet-stream", file));
    }

    let filter = query.q.clone();
    let list = gather(cx.clone(), query).await?;
    Ok(render(&cx, &list, filter.as_deref()).respond(&cx))
}

fn render(cx: &Context, list: &ChangeList, filter: Option<&str>) -> Page {
    let columns = [t!(cx, "Time ({zone})", zone = cx.zone()), t!(cx, "Change"), t!(cx, "By")].map(Column::text);
    let links = Links::of(cx);

    let rows = html! {
        @for row in &list.changes {
            tr {
                td { (cx.time(row.change.time_ms, Precision::Minute)) }
                td.text { (sentence(cx, &row.change.event, &links)) }
                @if let Some(user) = row.user() { td { (name(user)) } } @else { td.quiet { "–" } }
            }
        }
    };

    let body = html! {
        div.head { h1 { (t!(cx, "Changes")) } " " a.button href=(urls::erasures()) { (t!(cx, "Erasures")) } }
        section {
            form.fields action=(urls::changes()) {
                (ui::input(t!(cx, "Topic, group, broker or user"), "q", filter.unwrap_or_default(), None).kind("search"))
                button { (t!(cx, "Filter changes")) }
            }
            @match filter {
                _ if list.paging.total > 0 => (ui::table("changes", &columns, None, rows)),
                Some(filter) => p { (t!(cx, "No change contains “{text}”. [Show all changes](url)", text = name(filter), url = urls::changes())) },
                None => p { (t!(cx, "Nothing has changed yet.")) },
            }
            (ui::pages(cx, &list.paging))
            p.row #period data-live {
                (completeness(cx, list)) " "
                @if list.omitted_throttles > 0 {
                    a href=(urls::changes().with("q", THROTTLES)) {
                        (tn!(cx, list.omitted_throttles, "Show {n} change of a replication throttle", "Show {n} changes of replication throttles"))
                    }
                    " "
                }
                a href=(cx.here().without("from").with("as", "csv")) download { (t!(cx, "Download as CSV")) }
                " " a href=(cx.here().without("from").with("as", "xlsx")) download { (t!(cx, "Download for Excel")) }
            }
        }
    };
    Page::new(Section::Changes, t!(cx, "Changes"), body).live()
}

fn completeness(cx: &Context, list: &ChangeList) -> Html {
    html! {
        @if list.is_loading {
            span { (t!(cx, "The broker is still reading older changes.")) }
        } @else if !list.silent_brokers.is_empty() {
            span.warning { (t!(cx, "Changes through these brokers can be missing: {ids}.", ids = diagnostics::advice::node_ids(&list.silent_brokers))) }
        } @else if let Some(ms) = list.since_ms {
            span { (t!(cx, "Changes since {time}.", time = cx.time(ms, Precision::Minute))) }
        }
    }
}

/// Returns the short list for the overview.
pub(crate) fn log(cx: &Context, changes: &[DescribedChange]) -> Html {
    let links = Links::of(cx);
    html! {
        ol.log #changes data-live {
            @for row in changes {
                li {
                    (cx.time(row.change.time_ms, Precision::Minute)) " "
                    span {
                        (sentence(cx, &row.change.event, &links))
                        @if let Some(user) = row.user() { " " small { (t!(cx, "by {user}", user = name(user))) } }
                    }
                }
            }
        }
    }
}

/// Decides which names are links. A deleted topic or group has no page.
enum Links<'a> {
    None,
    Existing(&'a diagnostics::Sample),
}

impl Links<'_> {
    fn of(cx: &Context) -> Links<'_> {
        cx.loaded_sample().map_or(Links::None, |sample| Links::Existing(sample))
    }

    fn topic(&self, topic: &str) -> Html {
        if matches!(self, Links::Existing(sample) if sample.topic(topic).is_some()) {
            ui::topic_link(topic)
        } else {
            name(topic)
        }
    }

    fn group(&self, id: &str) -> Html {
        if matches!(self, Links::Existing(sample) if sample.group(id).is_some()) {
            ui::group_link(id)
        } else {
            name(id)
        }
    }
}

fn sentence(cx: &Locale, event: &Event, links: &Links) -> Html {
    match event {
        Event::TopicCreated { topic, partitions } => creation_text(cx, links.topic(topic), *partitions),
        Event::TopicDeleted { topic } => t!(cx, "Topic {topic} deleted", topic = name(topic)),
        Event::PartitionsAdded { topic, from, to } => growth_text(cx, links.topic(topic), *from, *to),
        Event::SettingChanged { owner, name: key, is_sensitive: true, .. } => {
            t!(cx, "`{setting}` of {owner} changed", setting = name(key), owner = owner_text(cx, owner, links))
        }
        Event::SettingChanged { owner, name: key, from, to, .. } => {
            setting_text(cx, owner_text(cx, owner, links), key, from.as_deref(), to.as_deref())
        }
        Event::RecordsDeleted { topic, partitions } => deleted_records_text(cx, links.topic(topic), *partitions),
        Event::RecordsErased { topic, messages, erasure } => tn!(
            cx,
            *messages,
            "[Erasure](url) of {n} message of topic {topic} requested",
            "[Erasure](url) of {n} messages of topic {topic} requested",
            url = urls::erasures().join(erasure),
            topic = links.topic(topic)
        ),
        Event::RecordsSkipped { group, topic, partition, from: None, to } => t!(
            cx,
            "Group {group} skipped to offset {to} in partition {partition} of {topic}, where it had no commit",
            group = links.group(group),
            to = cx.count(*to),
            partition = partition,
            topic = links.topic(topic)
        ),
        Event::RecordsSkipped { group, topic, partition, from: Some(from), to } => t!(
            cx,
            "Group {group} skipped from offset {from} to {to} in partition {partition} of {topic}",
            group = links.group(group),
            from = cx.count(*from),
            to = cx.count(*to),
            partition = partition,
            topic = links.topic(topic)
        ),
        Event::OffsetsReset { group, topic, skipped, repeated, .. } => {
            reset_text(cx, links.group(group), links.topic(topic), *skipped, *repeated)
        }
        Event::OffsetsDeleted { group, topic, .. } => deleted_offsets_text(cx, links.group(group), links.topic(topic)),
        Event::GroupDeleted { group } => t!(cx, "Group {group} deleted", group = name(group)),
        Event::ApplicationJoined { group, application } => join_text(cx, links.group(group), application),
        Event::PasswordSet { user, mechanism } => {
            t!(cx, "{mechanism} password of {user} set", mechanism = mechanism, user = name(user))
        }
        Event::PasswordDeleted { user, mechanism } => {
            t!(cx, "{mechanism} password of {user} deleted", mechanism = mechanism, user = name(user))
        }
        Event::AclCreated { principal, rule } => {
            t!(cx, "ACL of {user} created: `{rule}`", user = name(principal), rule = name(rule))
        }
        Event::AclDeleted { principal, rule } => {
            t!(cx, "ACL of {user} deleted: `{rule}`", user = name(principal), rule = name(rule))
        }
        Event::QuotaChanged { entity, name: key, to } => quota_text(cx, entity, key, to.as_deref()),
        Event::BrokerAdded { broker } => t!(cx, "Broker {id} started for the first time", id = broker),
        Event::BrokerRestarted { broker } => t!(cx, "Broker {id} restarted", id = broker),
        Event::BrokerDown { broker } => t!(cx, "Broker {id} went down and stopped leading partitions", id = broker),
        Event::BrokerReturned { broker } => t!(cx, "Broker {id} returned without a restart", id = broker),
        Event::BrokerRemoved { broker } => t!(cx, "Broker {id} removed", id = broker),
        Event::WitnessStarted { witness } => t!(cx, "Witness {id} started", id = witness),
        Event::WitnessRemoved { witness } => t!(cx, "Witness {id} removed", id = witness),
    }
}

fn creation_text(cx: &Locale, topic: Html, partitions: i32) -> Html {
    tn!(cx, partitions, "Topic {topic} created, {n} partition", "Topic {topic} created, {n} partitions", topic = topic)
}

fn growth_text(cx: &Locale, topic: Html, from: i32, to: i32) -> Html {
    let [from, to] = [from, to].map(|count| cx.count(count));
    t!(cx, "Partitions of topic {topic} increased from {from} to {to}", topic = topic, from = from, to = to)
}

fn setting_text(cx: &Locale, owner: Html, key: &str, from: Option<&str>, to: Option<&str>) -> Html {
    let [from, to] = [from, to].map(|value| value_text(cx, key, value));
    t!(
        cx,
        "`{setting}` of {owner} changed from {from} to {to}",
        setting = name(key),
        owner = owner,
        from = from,
        to = to
    )
}

fn deleted_records_text(cx: &Locale, topic: Html, partitions: i32) -> Html {
    tn!(
        cx,
        partitions,
        "Messages of topic {topic} deleted in {n} partition",
        "Messages of topic {topic} deleted in {n} partitions",
        topic = topic
    )
}

fn deleted_offsets_text(cx: &Locale, group: Html, topic: Html) -> Html {
    t!(cx, "Offsets of group {group} in {topic} deleted", group = group, topic = topic)
}

fn join_text(cx: &Locale, group: Html, application: &str) -> Html {
    t!(cx, "Application {application} joined group {group}", application = name(application), group = group)
}

fn quota_text(cx: &Locale, entity: &str, key: &str, to: Option<&str>) -> Html {
    let to = value_text(cx, key, to);
    t!(cx, "Quota `{key}` of `{entity}` changed to {to}", key = name(key), entity = name(entity), to = to)
}

fn reset_text(cx: &Locale, group: Html, topic: Html, skipped: i64, repeated: i64) -> Html {
    let messages = |count: i64| tn!(cx, count, "{n} message", "{n} messages");
    match (skipped > 0, repeated > 0) {
        (false, false) => t!(cx, "Offsets of group {group} in {topic} reset", group = group, topic = topic),
        (true, false) => t!(
            cx,
            "Offsets of group {group} in {topic} reset, skipped {skipped}",
            group = group,
            topic = topic,
            skipped = messages(skipped)
        ),
        (false, true) => t!(
            cx,
            "Offsets of group {group} in {topic} reset, reads {repeated} again",
            group = group,
            topic = topic,
            repeated = messages(repeated)
        ),
        (true, true) => t!(
            cx,
            "Offsets of group {group} in {topic} reset, skipped {skipped} and reads {repeated} again",
            group = group,
            topic = topic,
            skipped = messages(skipped),
            repeated = messages(repeated)
        ),
    }
}

fn owner_text(cx: &Locale, owner: &SettingOwner, links: &Links) -> Html {
    match owner {
        SettingOwner::Topic(topic) => t!(cx, "topic {topic}", topic = links.topic(topic)),
        SettingOwner::Broker(id) => t!(cx, "broker {id}", id = name(id)),
        SettingOwner::AllBrokers => t!(cx, "all brokers"),
        SettingOwner::Group(group) => t!(cx, "group {group}", group = links.group(group)),
        SettingOwner::ClientMetrics(subscription) => t!(cx, "metrics subscription {name}", name = name(subscription)),
    }
}

/// Shows milliseconds as a duration if that is exact.
fn value_text(cx: &Locale, key: &str, value: Option<&str>) -> Html {
    let Some(value) = value else { return t!(cx, "the default") };
    let largest_unit = |ms: i64| [DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS].into_iter().find(|unit| ms >= *unit);
    match value.parse() {
        Ok(ms) if key.ends_with(".ms") && largest_unit(ms).is_some_and(|unit| ms % unit == 0) => {
            cx.duration(ms).to_html()
        }
        _ => name(value),
    }
}

/// Returns the titles and the rows of a download.
fn table(cx: &Locale, changes: &[DescribedChange]) -> Vec<Vec<String>> {
    let mut rows = vec![["time", "change", "by", "topic", "group"].map(str::to_owned).into()];
    for row in changes {
        let time = cx.iso(row.change.time_ms);
        let event = &row.change.event;
        let fields = [Some(time.as_str()), Some(&row.text), row.user(), event.topic(), event.group()];
        rows.push(fields.map(|field| field.unwrap_or_default().to_owned()).into());
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_never_rounded() {
        let text = |key, value| value_text(&Locale::default(), key, value).into_string();
        let values = [Some("259200000"), Some("259200001"), Some("-1"), None];
        assert_eq!(values.map(|value| text("retention.ms", value)), ["3 days", "259200001", "-1", "the default"]);
        assert_eq!(text("retention.bytes", Some("1000")), "1000");
    }
}

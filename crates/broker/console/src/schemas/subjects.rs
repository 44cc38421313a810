//! The lists of subjects: all of them, and those of a topic.

use futures::{StreamExt, TryStreamExt, stream};

use super::access::{Registry, has_registry, may_describe, versions_of};
use super::registry_hint;
use super::versions::Version;
use crate::prelude::*;
use crate::topics::{Header, TopicTab, header, still_page};

const REQUESTS_AT_ONCE: usize = 2;

pub(super) fn routes(routes: &mut Routes) {
    routes.view("/schemas", Doc("listSubjects", "Lists the subjects of the schema registry."), all, all_page);
    routes.view("/topics/{name}/schemas", Doc("listTopicSubjects", "Lists the subjects of a topic."), of_topic, tab);
}

#[derive(Deserialize, JsonSchema)]
struct Query {
    /// A part of the name.
    q: Option<String>,
    /// The number of the first row, from 1.
    from: Option<usize>,
    /// The number of rows: 50 by default, at most 1,000.
    limit: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
struct SubjectList {
    /// False if the cluster has no registry, and the console knows no other.
    has_registry: bool,
    filter: String,
    subjects: Vec<SubjectRow>,
    paging: Paging,
}

/// A subject with its latest version.
#[derive(Serialize, JsonSchema)]
struct SubjectRow {
    subject: String,
    /// `AVRO`, `PROTOBUF` or `JSON`.
    format: String,
    version: i32,
    id: i32,
}

#[derive(Serialize, JsonSchema)]
struct TopicSubjects {
    topic: Header,
    #[serde(flatten)]
    list: SubjectList,
}

async fn all(cx: Context, query: Query) -> Result<SubjectList> {
    list(&cx, query, |_| true).await
}

async fn of_topic(cx: Context, query: Query) -> Result<TopicSubjects> {
    // The rest is `key`, `value`, or the name of a record.
    let prefix = format!("{}-", cx.name());
    let is_own = |subject: &str| subject.strip_prefix(&prefix).is_some_and(|rest| !rest.contains('-'));
    Ok(TopicSubjects { topic: header(&cx).await?, list: list(&cx, query, is_own).await? })
}

async fn list(cx: &Context, query: Query, is_wanted: impl Fn(&str) -> bool) -> Result<SubjectList> {
    let registry = Registry::new(cx);
    let filter = query.q.unwrap_or_default();
    let mut names: Vec<String> = registry.find(Url::new("/subjects")).await?.unwrap_or_default();
    names.retain(|subject| is_wanted(subject) && contains(subject, &filter) && may_describe(cx, subject));
    let (names, paging) = Paging::cut(names, query.from, query.limit, String::cmp);

    let rows = stream::iter(names).map(|subject| row(&registry, subject)).buffered(REQUESTS_AT_ONCE);
    let subjects = rows.try_collect::<Vec<_>>().await?.into_iter().flatten().collect();
    Ok(SubjectList { has_registry: has_registry(cx), filter, subjects, paging })
}

async fn row(registry: &Registry, subject: String) -> Result<Option<SubjectRow>> {
    let latest = registry.find(versions_of(&subject).join("latest")).await?;
    Ok(latest.map(|Version { version, id, text }| SubjectRow { subject, format: text.format, version, id }))
}

fn all_page(cx: &Context, list: &SubjectList) -> Page {
    let body = html! {
        h1 { (t!(cx, "Schemas")) }
        @if list.paging.total > 0 || !list.filter.is_empty() {
            form.fields action=(urls::schemas()) {
                (ui::input(t!(cx, "Subject"), "q", &list.filter, None).kind("search"))
                button { (t!(cx, "Filter subjects")) }
            }
        }
        (table(cx, list))
    };
    Page::new(Section::Schemas, t!(cx, "Schemas"), body)
}

fn tab(cx: &Context, view: &TopicSubjects) -> Page {
    still_page(cx, &view.topic, TopicTab::Schemas, table(cx, &view.list))
}

fn table(cx: &Context, list: &SubjectList) -> Html {
    let columns = [
        Column::text(t!(cx, "Subject")),
        Column::text(t!(cx, "Format")),
        Column::number(t!(cx, "Latest version")),
        Column::number(t!(cx, "Schema id")).wide_only(),
    ];

    let rows = html! {
        @for row in &list.subjects { tr {
            th scope="row" { a href=(urls::subject(&row.subject)) { (name(&row.subject)) } }
            td { (super::format_name(&row.format)) }
            td.n { (row.version) }
            td.n.lo { (row.id) }
        } }
    };
    html! {
        section {
            @if list.paging.total > 0 {
                (ui::table("subjects", &columns, None, rows))
                (ui::pages(cx, &list.paging))
            } @else if !list.filter.is_empty() {
                p { (t!(cx, "No subject contains “{text}”.", text = name(&list.filter))) }
            } @else {
                @if list.has_registry { p.empty { (t!(cx, "There are no subjects. A serializer registers its schema with its first message.")) } }
                @else { p.empty { (t!(cx, "This cluster has no schema registry. To start it, set `yeoul.registry.listener`.")) } }
                p { (registry_hint(cx)) }
            }
        }
    }
}

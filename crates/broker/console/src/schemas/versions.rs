//! A version of a subject with its difference from another version, and a schema by its id.

use tokio::sync::Semaphore;

use super::access::{Registry, Use, may_describe, versions_of};
use super::difference::{Change, Lines, compare, laid_out};
use super::{format_name, registry_hint};
use crate::prelude::*;

/// The unchanged lines that a page shows before and after a change.
const CONTEXT_LINES: usize = 3;
/// The layout and the comparison of huge schemas can need 100 MB.
static LAYOUTS: Semaphore = Semaphore::const_new(1);

pub(super) fn routes(routes: &mut Routes) {
    let doc = Doc("getSubject", "Returns a version of a subject, and its difference from another version.");
    routes.view("/schemas/{subject}", doc, subject, subject_page);
    let doc = Doc("getSchema", "Returns the schema with an id or a GUID, and the versions that contain it.");
    routes.view("/schemas/ids/{schema}", doc, by_id, id_page);
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SchemaText")]
pub(super) struct Text {
    /// `AVRO`, `PROTOBUF` or `JSON`.
    #[serde(alias = "schemaType", default = "avro")]
    pub format: String,
    /// The text as the registry stores it.
    schema: String,
    references: Option<Vec<SchemaReference>>,
}

fn avro() -> String {
    registry::Format::Avro.name().to_owned()
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct SchemaReference {
    name: String,
    #[serde(flatten)]
    target: Use,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SchemaVersion")]
pub(super) struct Version {
    pub version: i32,
    pub id: i32,
    #[serde(flatten)]
    pub text: Text,
}

#[derive(Deserialize, JsonSchema)]
struct Query {
    /// The default is the latest version.
    version: Option<i32>,
    /// The version to compare it with. The default is the version before it.
    compare: Option<i32>,
}

#[derive(Serialize, JsonSchema)]
struct SubjectVersion {
    subject: String,
    /// Null if the cluster has no topic for this subject.
    topic: Option<String>,
    /// The level that applies to the next version. Null if the registry does not tell it.
    compatibility: Option<String>,
    versions: Vec<i32>,
    /// The members of `versions` that are soft-deleted. Their messages remain readable.
    deleted_versions: Vec<i32>,
    #[serde(flatten)]
    selected: Version,
    /// Null for the first version.
    compared_with: Option<i32>,
    /// The lines of both versions, with their references. JSON is indented, and a comma at the end of a line does not count.
    difference: Vec<Lines>,
    #[serde(skip)]
    shown: String,
}

#[derive(Serialize, JsonSchema)]
struct IdentifiedSchema {
    id: String,
    #[serde(flatten)]
    text: Text,
    used_by: Vec<Use>,
    #[serde(skip)]
    shown: String,
}

async fn subject(cx: Context, query: Query) -> Result<SubjectVersion> {
    let subject = cx.name();
    let topic = registry::topic_of(cx.name());
    let registry = Registry::new(&cx);
    cx.require(Operation::Describe, ResourceType::Topic, topic)?;

    let versions: Vec<i32> = registry.find(versions_of(subject).with("deleted", true)).await?.unwrap_or_default();
    let mut live: Vec<i32> = registry.find(versions_of(subject)).await?.unwrap_or_default();
    live.sort_unstable();
    let number = query.version.or(live.last().or(versions.last()).copied()).ok_or_else(|| missing(&cx))?;
    let compared_with = query.compare.or_else(|| live.iter().copied().rfind(|other| *other < number));

    let selected = version(&cx, &registry, number).await?;
    let other = match compared_with {
        Some(other) => Some(version(&cx, &registry, other).await?.text),
        None => None,
    };

    let lay_out = move || {
        let difference = other.map(|other| compare(&comparable(&other), &comparable(&selected.text)));
        (difference.unwrap_or_default(), laid_out(&selected.text.schema), selected)
    };
    let (difference, shown, selected) = in_turn(&cx, lay_out).await?;

    Ok(SubjectVersion {
        subject: subject.to_owned(),
        topic: cx.inspector().image().topics.by_name(topic).map(|_| topic.to_owned()),
        compatibility: level(&registry, subject).await,
        deleted_versions: versions.iter().copied().filter(|it| live.binary_search(it).is_err()).collect(),
        versions,
        selected,
        compared_with,
        difference,
        shown,
    })
}

async fn version(cx: &Context, registry: &Registry, number: i32) -> Result<Version> {
    let target = versions_of(cx.name()).join(&number.to_string()).with("deleted", true);
    registry.find(target).await?.ok_or_else(|| missing(cx))
}

async fn level(registry: &Registry, subject: &str) -> Option<String> {
    let target = Url::new("/config").join(subject).with("defaultToGlobal", true);
    let config: serde_json::Value = registry.find(target).await.ok()??;
    config["compatibilityLevel"].as_str().map(str::to_owned)
}

fn missing(cx: &Context) -> Error {
    Error::not_found(t!(cx, "There is no such subject or version. [Show all subjects](url)", url = urls::schemas()))
}

/// Two versions can differ only in their references.
fn comparable(text: &Text) -> String {
    let line = |it: &SchemaReference| format!("// {}: {} v{}\n", it.name, it.target.subject, it.target.version);
    text.references.iter().flatten().map(line).chain([laid_out(&text.schema)]).collect()
}

async fn in_turn<T: Send + 'static>(cx: &Context, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let done = super::in_turn(&LAYOUTS, work).await;
    done.ok_or_else(|| Error::unavailable(t!(cx, "The broker is busy with other schemas. Try again in a few seconds.")))
}

async fn by_id(cx: Context, _: NoInput) -> Result<IdentifiedSchema> {
    let id = cx.name().to_owned();
    let registry = Registry::new(&cx);
    let unknown =
        || Error::not_found(html! { (t!(cx, "There is no schema {id}.", id = name(&id))) " " (registry_hint(&cx)) });

    let number = id.parse::<i32>().ok();
    let path = if number.is_some() {
        "/schemas/ids"
    } else if registry::wire::parse_guid(&id).is_some() {
        "/schemas/guids"
    } else {
        return Err(unknown());
    };
    let target = Url::new(path).join(&id);

    let text: Text = registry.find(target.clone()).await?.ok_or_else(unknown)?;
    let mut used_by = uses(&registry, target, number).await.unwrap_or_default();
    used_by.retain(|it| may_describe(&cx, &it.subject));
    let (shown, text) = in_turn(&cx, move || (laid_out(&text.schema), text)).await?;
    Ok(IdentifiedSchema { id, text, used_by, shown })
}

/// Returns `None` if the registry does not list them.
async fn uses(registry: &Registry, schema: Url, number: Option<i32>) -> Option<Vec<Use>> {
    let number = match number {
        Some(number) => number.into(),
        None => registry.find::<serde_json::Value>(schema.join("ids")).await.ok()??[0]["id"].as_i64()?,
    };
    registry.find(Url::new(&format!("/schemas/ids/{number}/versions")).with("deleted", true)).await.ok()?
}

fn subject_page(cx: &Context, view: &SubjectVersion) -> Page {
    let Version { version, id, text } = &view.selected;
    let body = html! {
        div {
            div.head { h1 { (name(&view.subject)) } }
            p {
                (format_name(&text.format)) ", " (tn!(cx, view.versions.len(), "{n} version", "{n} versions"))
                @if let Some(level) = &view.compatibility { ", " (t!(cx, "compatibility `{level}`", level = name(level))) }
                @if let Some(topic) = &view.topic { ", " (t!(cx, "topic {topic}", topic = ui::topic_link(topic))) }
            }
        }
        @if view.versions.len() > 1 { (form(cx, view)) }
        @if let Some(old) = view.compared_with {
            section #difference {
                h2 { (t!(cx, "Changes from version {old} to {new}", old = old, new = version)) }
                (difference(cx, &view.difference))
            }
        }
        section #schema {
            h2 { (label(cx, view, *version)) " " a.all href=(urls::schema(id)) { (t!(cx, "schema {id}", id = id)) } }
            (content(cx, text, &view.shown))
        }
    };
    Page::new(Section::Schemas, name(&view.subject), body)
}

fn label(cx: &Context, view: &SubjectVersion, version: i32) -> Html {
    match view.deleted_versions.binary_search(&version) {
        Ok(_) => t!(cx, "Version {number} (deleted)", number = version),
        Err(_) => t!(cx, "Version {number}", number = version),
    }
}

fn form(cx: &Context, view: &SubjectVersion) -> Html {
    let options = |chosen: Option<i32>| {
        html! {
            @for number in view.versions.iter().rev() { option value=(number) selected[chosen == Some(*number)] { (label(cx, view, *number)) } }
        }
    };
    let compare = cx.query::<Query>().ok().and_then(|query| query.compare);
    html! {
        form.fields action=(urls::subject(&view.subject)) {
            label { (t!(cx, "Version")) " " select name="version" { (options(Some(view.selected.version))) } }
            label { (t!(cx, "Compare with")) " " select name="compare" { option value="" { (t!(cx, "Previous version")) } (options(compare)) } }
            button { (t!(cx, "Show version")) }
        }
    }
}

fn difference(cx: &Context, all: &[Lines]) -> Html {
    if all.iter().all(|lines| lines.change == Change::Same) {
        return html! { p { (t!(cx, "Both versions have the same text.")) } };
    }
    html! {
        pre.difference { code { @for Lines { change, text } in all {
            @match change {
                Change::Removed => del { (signed("- ", text.lines())) },
                Change::Added => ins { (signed("+ ", text.lines())) },
                Change::Same => (unchanged(cx, text)),
            }
        } } }
    }
}

fn unchanged(cx: &Context, text: &str) -> Html {
    let hidden = Some(text.lines().count().saturating_sub(2 * CONTEXT_LINES)).filter(|hidden| *hidden > 1);
    html! {
        span { (signed("  ", text.lines().take(CONTEXT_LINES))) }
        @if let Some(count) = hidden { span.quiet { "⋯ " (t!(cx, "{count} unchanged lines", count = cx.count(count))) "\n" } }
        span { (signed("  ", text.lines().skip(CONTEXT_LINES + hidden.unwrap_or(0)))) }
    }
}

fn signed<'a>(sign: &str, lines: impl Iterator<Item = &'a str>) -> Html {
    html! { @for line in lines { (sign) (visible(line)) "\n" } }
}

fn content(cx: &Context, text: &Text, shown: &str) -> Html {
    html! {
        (ui::code(cx, shown.replace("\r\n", "\n").trim_end()))
        @if let Some(references) = text.references.as_ref().filter(|references| !references.is_empty()) {
            h3 { (t!(cx, "References")) }
            ul.effects { @for reference in references { li { code { (name(&reference.name)) } ": " (link(cx, &reference.target)) } } }
        }
    }
}

fn link(cx: &Context, Use { subject, version }: &Use) -> Html {
    let url = urls::subject(subject).with("version", version);
    t!(cx, "[{subject}, version {number}](url)", subject = name(subject), number = version, url = url)
}

fn id_page(cx: &Context, view: &IdentifiedSchema) -> Page {
    let title = t!(cx, "Schema {id}", id = view.id);
    let body = html! {
        h1 { (title) }
        @if !view.used_by.is_empty() {
            section #subjects { h2 { (t!(cx, "Subjects")) } ul.effects { @for it in &view.used_by { li { (link(cx, it)) } } } }
        }
        section #schema { h2 { (format_name(&view.text.format)) } (content(cx, &view.text, &view.shown)) }
    };
    Page::new(Section::Schemas, title, body)
}

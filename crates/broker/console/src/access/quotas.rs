//! The list of quotas.

use std::collections::BTreeMap;

use metadata::QuotaEntity;

use super::{ALTER_CONFIGS, ListQuery, list_page, may_change, on_cluster, require};
use crate::prelude::*;

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/quotas", show);
    routes.json(
        Method::GET,
        "/quotas",
        Doc("listQuotas", "Lists the quotas of users, client ids and addresses."),
        gather,
    );
}

/// A name for `user`, for `client-id`, for both, or for `ip`. `None` is the default for all names.
pub(super) type Entity = BTreeMap<String, Option<String>>;

#[derive(Serialize, JsonSchema)]
struct QuotaList {
    quotas: Vec<Quotas>,
    paging: Paging,
}

#[derive(Serialize, JsonSchema)]
struct Quotas {
    /// A name for `user`, for `client-id`, for both, or for `ip`. Null is the default for all names.
    entity: Entity,
    /// The limits by key, such as `producer_byte_rate`.
    values: BTreeMap<String, f64>,
}

async fn gather(cx: Context, query: ListQuery) -> Result<QuotaList> {
    require(&cx, &[on_cluster(Operation::DescribeConfigs)])?;

    let image = cx.inspector().image();
    // A default can apply to each name, so no filter hides it.
    let matches = |entity: &QuotaEntity| {
        entity.iter().any(|(_, name)| name.as_deref().is_none_or(|name| contains(name, query.text())))
    };
    let found = image.quotas.entities().filter(|(entity, _)| matches(entity)).map(|(entity, values)| Quotas {
        entity: entity.iter().cloned().collect(),
        values: values.map(|(key, value)| (key.to_owned(), value)).collect(),
    });

    let (quotas, paging) = Paging::cut(Vec::from_iter(found), query.from, query.limit, |a, b| a.entity.cmp(&b.entity));
    Ok(QuotaList { quotas, paging })
}

async fn show(cx: Context, query: ListQuery) -> Result<Response> {
    let content = gather(cx.clone(), query.clone()).await.map(|list| html! {
        (query.render(&cx, &list.paging, table(&cx, &list.quotas), t!(cx, "There are no quotas yet. A quota keeps a single application from using a whole broker.")))
        p.more { (t!(cx, "Each broker measures its own rates. A quota of a user takes precedence over a quota of a client id.")) }
    });
    let create = html! { a.button href=(urls::quotas().join("new")) { (t!(cx, "Set quotas")) } };
    Ok(list_page(&cx, &urls::quotas(), ui::change(&cx, &ALTER_CONFIGS, create), content))
}

fn table(cx: &Context, all: &[Quotas]) -> Html {
    let offers_changes = may_change(cx, &ALTER_CONFIGS);
    let labels = [t!(cx, "Applies to"), t!(cx, "Limits")].into_iter();
    let labels = labels.chain(offers_changes.then(|| html! { span.sr { (t!(cx, "Actions")) } }));

    let rows = html! {
        @for Quotas { entity, values } in all { tr {
            th scope="row" { (entity_text(cx, entity)) }
            td { @for (key, value) in values { p { code { (name(key)) } " " b { (limit(cx, key, *value)) } } } }
            @if offers_changes { td.actions {
                a href=(address("change", entity)) { (t!(cx, "Change quotas")) }
                " " a href=(address("delete", entity)) { (t!(cx, "Delete quotas")) }
            } }
        } }
    };
    ui::table("quotas", &Vec::from_iter(labels.map(Column::text)), None, rows)
}

/// Returns the parameters that name an entity. A default has its own parameter, because each text can be a name.
pub(super) fn parameters(entity: &Entity) -> impl Iterator<Item = (String, &str)> {
    entity.iter().map(|(kind, name)| {
        name.as_deref().map_or_else(|| (format!("default-{kind}"), "true"), |name| (kind.clone(), name))
    })
}

fn address(action: &str, entity: &Entity) -> Url {
    parameters(entity).fold(urls::quotas().join(action), |url, (key, value)| url.with(&key, value))
}

pub(super) fn kind_text(cx: &Context, kind: &str) -> Html {
    match kind {
        "user" => t!(cx, "User"),
        "client-id" => t!(cx, "Client id"),
        _ => t!(cx, "IP address"),
    }
}

pub(super) fn entity_text(cx: &Context, entity: &Entity) -> Html {
    html! {
        @for (index, (kind, text)) in entity.iter().rev().enumerate() {
            @if index > 0 { ", " }
            (kind_text(cx, kind)) " "
            @if let Some(text) = text { code { (name(text)) } } @else { small.tag { (t!(cx, "default")) } }
        }
    }
}

/// Shows a limit with its unit. Only byte rates are rounded.
pub(super) fn limit(cx: &Context, key: &str, value: f64) -> String {
    match key {
        "producer_byte_rate" | "consumer_byte_rate" => cx.byte_rate(value),
        "request_percentage" => format!("{value} %"),
        _ => format!("{value}/s"),
    }
}

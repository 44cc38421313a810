//! Previews and executes a change of quotas.

use std::collections::BTreeMap;

use admin::access::quotas::{self, Plan, Warning};
use client::QuotaEntityType;
use metadata::QuotaEntity;

use super::quotas::{Entity, entity_text, kind_text, limit, parameters};
use super::{ALTER_CONFIGS, Outcome, change_page, checkbox, explain, none_of, require, unknown_user};
use crate::prelude::*;
use crate::topics::until_published;

const KINDS: [&str; 3] = ["user", "client-id", "ip"];

type Fields = BTreeMap<String, String>;
/// New limits by key. `None` removes a limit.
type Values = BTreeMap<String, Option<f64>>;

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/quotas/new", show_entity);
    routes.page("/quotas/change", show_change);
    routes.form("/quotas/change", confirm);
    routes.page("/quotas/delete", show_deletion);
    routes.form("/quotas/delete", confirm);
    routes.json(
        Method::POST,
        "/quotas",
        Doc("changeQuotas", "Sets or removes quotas, or checks that change."),
        execute,
    );
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct QuotaChange {
    /// A name for `user`, for `client-id`, for both, or for `ip`. Null is the default for all names.
    entity: Entity,
    /// The new limits by key, such as `producer_byte_rate`. Null removes a limit. Other limits remain.
    values: Values,
    /// Only checks the change.
    #[serde(default)]
    dry_run: bool,
    /// From a dry run.
    fingerprint: Option<String>,
}

fn keys(entity: &Entity) -> impl Iterator<Item = &'static str> + use<> {
    quotas::keys(entity.contains_key("ip")).iter().copied()
}

fn current(image: &metadata::Image, entity: &Entity, key: &str) -> Option<f64> {
    image.quotas.get(&QuotaEntity::from_iter(entity.clone()), key)
}

async fn execute(cx: Context, QuotaChange { entity, values, dry_run, fingerprint }: QuotaChange) -> Result<Outcome> {
    require(&cx, &ALTER_CONFIGS)?;
    let parts = entity.iter().map(|(kind, name)| Some((QuotaEntityType::parse(kind)?, name.clone())));
    let parts = parts.collect::<Option<_>>().ok_or_else(|| none_of(&cx, "entity", &KINDS))?;

    let mut cluster = cx.cluster();
    let changes = Vec::from_iter(values.clone());
    let plan = quotas::plan(&mut cluster, parts, &changes, cx.viewer().principal.name()).await;
    let plan = plan.map_err(|failure| explain(&cx, "", failure))?;
    if !dry_run {
        plan.apply(&mut cluster, fingerprint.as_deref()).await.map_err(|failure| explain(&cx, "", failure))?;
        until_published(&cx, |image| values.iter().all(|(key, value)| current(image, &entity, key) == *value)).await;
    }

    let effects = effects(&cx, &plan);
    let command = command(&cx, &entity, &values).to_string();
    Ok(Outcome { applied: !dry_run, effects, locks_out: false, command, fingerprint: plan.fingerprint() })
}

fn effects(cx: &Context, plan: &Plan) -> Vec<(Tone, Html)> {
    let changes = plan.values.iter().map(|(key, value)| {
        let text =
            |value: Option<f64>| value.map_or_else(|| t!(cx, "not set"), |value| limit(cx, key, value).to_html());
        (
            Tone::Plain,
            html! { code { (name(key)) } ": " (text(plan.present.get(key).copied())) " → " b { (text(*value)) } },
        )
    });
    let warnings = plan.warnings.iter().map(|warning| match warning {
        Warning::SlowsAuthor => t!(cx, "This quota can also slow your own clients. Super users are not exempt."),
        Warning::MistakenName => t!(cx, "This name probably matches no client. A quota needs an exact name, without `User:`. For all names, select the default."),
        Warning::UnknownUser(user) => unknown_user(cx, user),
        Warning::LowRate => t!(cx, "Below 105 kB/s, a consumer cannot pass a batch of 1 MB."),
    });
    changes.chain(warnings.map(|text| (Tone::Warning, text))).collect()
}

fn command(cx: &Context, entity: &Entity, values: &Values) -> Command {
    let mut command = Command::new(cx, "configs").flag("--alter");
    for (kind, name) in entity.iter().rev() {
        let option = format!("--{}", kind.trim_end_matches("-id"));
        command = match name {
            Some(name) => command.option(&option, name),
            None => command.flag(&format!("{option}-defaults")),
        };
    }

    let added = Vec::from_iter(values.iter().filter_map(|(key, value)| value.map(|value| format!("{key}={value}"))));
    let removed = Vec::from_iter(values.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.clone()));
    for (option, list) in [("--add-config", added), ("--delete-config", removed)] {
        if !list.is_empty() {
            command = command.option(option, list.join(","));
        }
    }
    command
}

fn entity_of(cx: &Context, fields: &Fields) -> Result<Entity> {
    let named = KINDS.into_iter().filter_map(|kind| Some((kind.to_owned(), Some(fields.get(kind)?.clone()))));
    let defaults = KINDS.into_iter().filter(|kind| fields.contains_key(&format!("default-{kind}")));
    let parts = Vec::from_iter(named.chain(defaults.map(|kind| (kind.to_owned(), None))));

    // The map is smaller than the list if a part has both a name and its default.
    let count = parts.len();
    let entity = Entity::from_iter(parts);
    if count == 0 || count > entity.len() || (count > 1 && entity.contains_key("ip")) {
        return Err(Error::invalid(t!(
            cx,
            "Give each part either a name or its default. An IP address must be the only part."
        )));
    }
    Ok(entity)
}

/// Reads a limit. An empty or missing field is no limit.
fn value_of(cx: &Context, fields: &Fields, key: &'static str) -> Result<(String, Option<f64>)> {
    let invalid =
        || Error::invalid(t!(cx, "Enter a number above 0 for `{key}`, or leave it empty.", key = key)).field(key);
    let parse = |text: &str| parse_number::<f64>(text).filter(|value| *value > 0.0).ok_or_else(invalid);
    let text = fields.get(key).map(|text| text.trim()).filter(|text| !text.is_empty());
    Ok((key.to_owned(), text.map(parse).transpose()?))
}

/// The confirmation has only the limits that differ, so that it keeps a later change of another limit.
async fn preview(cx: &Context, entity: &Entity, fields: &Fields, button: Html) -> Result<Html> {
    cx.require_changes()?;
    let mut values = keys(entity).map(|key| value_of(cx, fields, key)).collect::<Result<Values>>()?;
    values.retain(|key, value| current(&cx.inspector().image(), entity, key) != *value);

    let controls = html! { @for (key, value) in &values { input type="hidden" name=(key) value=[*value]; } (button) };
    let outcome =
        execute(cx.clone(), QuotaChange { entity: entity.clone(), values, dry_run: true, fingerprint: None }).await?;
    Ok(outcome.preview(cx, controls, &urls::quotas()))
}

async fn confirm(cx: Context, fields: Fields) -> Result<Response> {
    let entity = entity_of(&cx, &cx.query::<Fields>()?)?;
    let values = keys(&entity)
        .filter(|key| fields.contains_key(*key))
        .map(|key| value_of(&cx, &fields, key))
        .collect::<Result<Values>>()?;
    let fingerprint = Some(fields.get("fingerprint").cloned().unwrap_or_default());
    execute(cx, QuotaChange { entity, values, dry_run: false, fingerprint }).await?;
    Ok(redirect(urls::quotas()))
}

async fn show_entity(cx: Context, fields: Fields) -> Result<Response> {
    Ok(entity_page(&cx, &fields, None))
}

fn entity_page(cx: &Context, fields: &Fields, error: Option<&Error>) -> Response {
    let form = html! {
        form.fields.tall action=(urls::quotas().join("change")) {
            p { (t!(cx, "Choose a user, a client id, both, or an IP address. A default applies to each name without its own quota.")) }
            @for (kind, label) in KINDS.into_iter().zip([t!(cx, "Default for users"), t!(cx, "Default for client ids"), t!(cx, "Default for addresses")]) {
                @let default = format!("default-{kind}");
                div.fields {
                    (ui::input(kind_text(cx, kind), kind, fields.get(kind).map_or("", String::as_str), error))
                    (checkbox(label, &default, fields.contains_key(&default), false))
                }
            }
            (ui::form_error(error))
            p.row { button.main { (t!(cx, "Choose limits")) } a href=(urls::quotas()) { (t!(cx, "Cancel")) } }
        }
    };
    change_page(cx, t!(cx, "Set quotas"), &ALTER_CONFIGS, error, form)
}

async fn show_change(cx: Context, fields: Fields) -> Result<Response> {
    require(&cx, &ALTER_CONFIGS)?;
    let entity = match entity_of(&cx, &fields) {
        Ok(entity) => entity,
        Err(error) => return Ok(entity_page(&cx, &fields, Some(&error))),
    };

    let entered = fields.contains_key("preview").then_some(&fields);
    let shown = match entered {
        Some(fields) => preview(&cx, &entity, fields, html! { button.main { (t!(cx, "Set quotas")) } }).await,
        None => Ok(html! {}),
    };

    let error = shown.as_ref().err();
    let content = html! { (limits_form(&cx, &entity, entered, error)) @if let Ok(shown) = &shown { (shown) } };
    Ok(change_page(&cx, t!(cx, "Quotas: {entity}", entity = entity_text(&cx, &entity)), &ALTER_CONFIGS, error, content))
}

fn limits_form(cx: &Context, entity: &Entity, entered: Option<&Fields>, error: Option<&Error>) -> Html {
    let text = |key: &str| match entered {
        Some(fields) => fields.get(key).cloned(),
        None => current(&cx.inspector().image(), entity, key).map(|value| value.to_string()),
    };
    html! {
        form.fields.tall action=(urls::quotas().join("change")) {
            p { (t!(cx, "An empty field sets no limit. A default can still apply.")) }
            @for (key, value) in parameters(entity) { input type="hidden" name=(key) value=(value); }
            @for key in keys(entity) {
                (ui::input(label(cx, key), key, text(key).unwrap_or_default(), error).attribute("inputmode", "decimal").class("medium"))
            }
            (ui::form_error(error))
            button name="preview" value="true" { (t!(cx, "Preview change")) }
        }
    }
}

fn label(cx: &Context, key: &str) -> Html {
    match key {
        "producer_byte_rate" => t!(cx, "Produced bytes per second"),
        "consumer_byte_rate" => t!(cx, "Consumed bytes per second"),
        "request_percentage" => t!(cx, "Processing time, in percent of a thread"),
        "controller_mutation_rate" => t!(cx, "Created and deleted partitions per second"),
        _ => t!(cx, "New connections per second"),
    }
}

async fn show_deletion(cx: Context, fields: Fields) -> Result<Response> {
    let entity = entity_of(&cx, &fields)?;
    let content = preview(&cx, &entity, &Fields::new(), html! { button.delete { (t!(cx, "Delete quotas")) } }).await?;
    Ok(change_page(&cx, t!(cx, "Quotas: {entity}", entity = entity_text(&cx, &entity)), &ALTER_CONFIGS, None, content))
}

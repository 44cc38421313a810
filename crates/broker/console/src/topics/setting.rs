//! Changes or resets one setting of a topic, after a preview.

use admin::topics::settings::{self, LastingLoss, Plan};
use admin::topics::{Held, Loss};
use config::{Kind, Overrides, Scope, Setting};
use metadata::{ConfigResource, Image, Topic};

use super::create::until_published;
use super::header::{find, find_previewed};
use super::loss::{Confirmation, amount, confirm, effects, failed, preview};
use super::settings::value_text;
use crate::locale::{DAY_MS, HOUR_MS, MINUTE_MS};
use crate::prelude::*;

const RETENTION_MS: &str = "retention.ms";
const UNITS: [(&str, i64); 4] = [("days", DAY_MS), ("hours", HOUR_MS), ("minutes", MINUTE_MS), ("milliseconds", 1)];

pub(super) fn routes(routes: &mut Routes) {
    let path = "/topics/{name}/settings/{setting}";
    routes.page(path, show);
    routes.form(path, submit);
    routes.json(
        Method::PUT,
        path,
        Doc("setTopicSetting", "Changes a setting of a topic, or previews the effects."),
        set,
    );
    let doc = Doc("resetTopicSetting", "Resets a setting of a topic to the broker's value, or previews the effects.");
    routes.json(Method::DELETE, path, doc, reset);
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewSetting {
    /// The value as Kafka writes it, such as `86400000` or `compact,delete`.
    value: String,
    /// The id from a preview. The request fails with status 409 if the topic has another id.
    topic_id: Option<String>,
    /// Only checks the value and returns the effects.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Reset {
    /// The id from a preview. The request fails with status 409 if the topic has another id.
    topic_id: Option<String>,
    /// Only returns the effects.
    #[serde(default)]
    dry_run: bool,
}

/// The effects of changing a setting.
#[derive(Serialize, JsonSchema)]
struct SettingChange {
    topic: String,
    topic_id: String,
    setting: &'static str,
    /// The effective value before the change.
    from: String,
    /// The effective value after the change.
    to: String,
    /// The most that the change deletes now. It is null if the change deletes no message earlier than before.
    loss: Option<Loss>,
    /// The messages that only their recent arrival keeps from that loss.
    held: Option<Held>,
    /// Whether the topic starts to delete each message that a newer message with the same key follows.
    starts_compaction: bool,
    /// The same change as a command line.
    command: String,
    dry_run: bool,
}

/// Returns the settings that a topic sets itself.
pub(super) fn overrides(image: &Image, topic: &Topic) -> Overrides {
    let resource = ConfigResource::topic(&*topic.name);
    image.configs.of(&resource).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn effective(cx: &Context, overrides: &Overrides, setting: &Setting) -> String {
    let rows = config::describe_topic(&cx.inspector().config(), overrides);
    rows.into_iter().find(|row| row.name == setting.name).and_then(|row| row.value).unwrap_or_default()
}

fn find_setting(cx: &Context) -> Result<&'static Setting> {
    let wanted = cx.parameter("setting");
    config::setting(Scope::Topic, wanted).ok_or_else(|| {
        let url = urls::topic(cx.name()).join("settings").with("all", "yes");
        Error::not_found(t!(
            cx,
            "Topics have no setting named “{setting}”. [Show all settings](url)",
            setting = name(wanted),
            url = url
        ))
    })
}

async fn set(cx: Context, input: NewSetting) -> Result<SettingChange> {
    change(&cx, input.topic_id.as_deref(), Some(&input.value), input.dry_run).await
}

async fn reset(cx: Context, input: Reset) -> Result<SettingChange> {
    change(&cx, input.topic_id.as_deref(), None, input.dry_run).await
}

/// Sets the setting of the address to a value, or resets it.
async fn change(cx: &Context, topic_id: Option<&str>, value: Option<&str>, dry_run: bool) -> Result<SettingChange> {
    let topic = find_previewed(cx, topic_id)?;
    let setting = find_setting(cx)?;
    let plan = plan(cx, setting, value).await?;
    if !dry_run {
        find_previewed(cx, Some(&topic.id.to_string()))?;
        apply(cx, &plan).await?;
    }

    Ok(SettingChange {
        topic_id: topic.id.to_string(),
        setting: setting.name,
        from: value_in(&plan.from, setting).to_owned(),
        to: value_in(&plan.to, setting).to_owned(),
        command: command(cx, &plan),
        topic: plan.topic,
        loss: plan.loss,
        held: plan.held,
        starts_compaction: plan.starts_compaction,
        dry_run,
    })
}

fn value_in<'a>(values: &'a Overrides, setting: &Setting) -> &'a str {
    values.get(setting.name).map_or("", String::as_str)
}

async fn plan(cx: &Context, setting: &Setting, value: Option<&str>) -> Result<Plan> {
    cx.require(Operation::AlterConfigs, ResourceType::Topic, cx.name())?;
    if let Some(value) = value
        && let Err(reason) = config::validate_topic_config(setting.name, value)
    {
        let reason = if is_integer(setting) && value.trim().parse::<i64>().is_err() {
            t!(cx, "Enter a whole number.")
        } else {
            html! { span lang="en" { (name(&reason)) } }
        };
        return Err(
            Error::invalid(html! { b { (t!(cx, "The setting was not changed.")) } " " (reason) }).field("value")
        );
    }

    let changes = [(setting.name.to_owned(), value.map(str::to_owned))];
    let defaults = [(setting.name.to_owned(), effective(cx, &Overrides::new(), setting))].into();
    let plan = settings::plan(&mut cx.cluster(), cx.name(), &changes, &defaults, cx.now_ms).await;
    plan.map_err(|error| not_changed(cx, error.into()))
}

fn is_integer(setting: &Setting) -> bool {
    matches!(setting.kind, Kind::Short | Kind::Int | Kind::Long)
}

async fn apply(cx: &Context, plan: &Plan) -> Result<()> {
    find_previewed(cx, Some(&plan.topic_id.unwrap_or_default().to_string()))?;
    settings::apply(&mut cx.cluster(), plan, cx.now_ms).await.map_err(|failure| not_changed(cx, failure))?;

    let resource = ConfigResource::topic(plan.topic.as_str());
    for (name, value) in &plan.changes {
        until_published(cx, |image| image.configs.get(&resource, name) == value.as_deref()).await;
    }
    Ok(())
}

fn not_changed(cx: &Context, failure: admin::topics::Failure) -> Error {
    failed(cx, t!(cx, "The setting was not changed."), failure)
}

fn command(cx: &Context, plan: &Plan) -> String {
    let mut command = Command::on_topic(cx, "topics alter", &plan.topic);
    for (name, value) in &plan.changes {
        command = match value {
            Some(value) => command.option("--config", format!("{name}={value}")),
            None => command.option("--delete-config", name),
        };
    }
    if !plan.lasting_losses.is_empty() {
        command = command.flag("--execute");
    }
    command.to_string()
}

#[derive(Deserialize)]
struct Query {
    value: Option<String>,
    unit: Option<String>,
    reset: Option<String>,
}

impl Query {
    /// Returns the value in Kafka's unit, and a number without its commas. It leaves other texts as they are.
    fn value(&self, is_integer: bool) -> Option<String> {
        let value = self.value.as_deref()?.trim();
        let unit =
            UNITS.iter().find(|(unit, _)| self.unit.as_deref() == Some(*unit)).map(|(_, ms)| *ms).filter(|ms| *ms > 1);
        let number = match (parse_number::<f64>(value), unit) {
            (Some(number @ 0.0..), Some(ms)) => Some((number * ms as f64).round() as i64),
            _ if is_integer => parse_number(value),
            _ => None,
        };
        Some(number.map_or_else(|| value.to_owned(), |number| number.to_string()))
    }
}

/// Returns a duration in the largest unit that divides it.
fn in_unit(value: &str) -> (String, &'static str) {
    if let Ok(ms @ 1..) = value.parse::<i64>()
        && let Some((unit, size)) = UNITS.into_iter().find(|(_, size)| ms % size == 0)
    {
        return ((ms / size).to_string(), unit);
    }
    (value.to_owned(), "days")
}

async fn submit(cx: Context, form: Confirmation) -> Result<Response> {
    match apply(&cx, &form.plan(&cx)?).await {
        Ok(()) => Ok(redirect(urls::topic(cx.name()).join("settings"))),
        Err(error) => render(&cx, cx.query()?, Some(error)).await,
    }
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    render(&cx, query, None).await
}

async fn render(cx: &Context, query: Query, error: Option<Error>) -> Result<Response> {
    let topic = find(cx)?;
    let setting = find_setting(cx)?;
    let (content, status) = match ui::obstacle(cx, &[(Operation::AlterConfigs, ResourceType::Topic, &topic.name)]) {
        Some(obstacle) => (obstacle, StatusCode::OK),
        None => editor(cx, &topic, setting, &query, error).await,
    };

    let url = urls::topic(&topic.name).join("settings");
    let title =
        t!(cx, "Change `{setting}` of [{topic}](url)", setting = setting.name, topic = name(&topic.name), url = url);
    Ok(Page::new(Section::Topics, plain(&title), html! { h1 { (title) } (content) }).status(status).respond(cx))
}

async fn editor(
    cx: &Context,
    topic: &Topic,
    setting: &Setting,
    query: &Query,
    error: Option<Error>,
) -> (Html, StatusCode) {
    let value = if query.reset.is_none() { query.value(is_integer(setting)) } else { None };
    let is_requested = value.is_some() || query.reset.is_some();
    let outcome = if is_requested { Some(plan(cx, setting, value.as_deref()).await) } else { None };
    let error = error.as_ref().or(outcome.as_ref().and_then(|outcome| outcome.as_ref().err()));

    let overrides = overrides(&cx.inspector().image(), topic);
    let shown = value.clone().unwrap_or_else(|| effective(cx, &overrides, setting));
    let url = urls::topic(&topic.name).join("settings").join(setting.name);
    let content = html! {
        section {
            p.more lang="en" { (untranslated(&setting.doc())) }
            form.fields action=(url) { (fields(cx, setting, &shown, query, error)) button { (t!(cx, "Preview")) } }
            @if overrides.contains_key(setting.name) && query.reset.is_none() {
                p { a href=(url.clone().with("reset", "yes")) { (t!(cx, "Reset to the default")) } }
            }
            (ui::form_error(error))
        }
        @if let Some(Ok(plan)) = &outcome { (confirmation(cx, setting, plan, value.is_none())) }
    };
    (content, error.map_or(StatusCode::OK, |error| error.status))
}

fn fields(cx: &Context, setting: &Setting, value: &str, query: &Query, error: Option<&Error>) -> Html {
    if setting.kind == Kind::Boolean {
        return ui::select(
            t!(cx, "Value"),
            "value",
            &value.to_lowercase(),
            ["true", "false"].map(|word| (word, html! { (word) })),
        );
    }
    if setting.name != RETENTION_MS {
        return html! { (ui::input(t!(cx, "Value"), "value", value, error).required()) };
    }

    let (number, unit) = match (&query.value, &query.unit) {
        (Some(typed), Some(unit)) => (typed.clone(), unit.as_str()),
        _ => in_unit(value),
    };
    let labels = [t!(cx, "days"), t!(cx, "hours"), t!(cx, "minutes"), t!(cx, "milliseconds")];
    html! {
        (ui::input(t!(cx, "Delete messages after"), "value", number, error).required().attribute("size", 10))
        (ui::select(t!(cx, "Unit"), "unit", unit, UNITS.map(|(unit, _)| unit).into_iter().zip(labels)))
    }
}

fn confirmation(cx: &Context, setting: &Setting, plan: &Plan, is_reset: bool) -> Html {
    let [from, to] = [&plan.from, &plan.to].map(|values| value_text(cx, setting.name, value_in(values, setting)));
    let deleted = plan.loss.as_ref().filter(|loss| loss.count.messages > 0);
    let effects = html! {
        @for loss in &plan.lasting_losses { li.critical { (lasting_text(cx, *loss)) } }
        @if plan.starts_compaction {
            li.critical { (t!(cx, "**Deletes each message that a newer message with the same key follows.** The topic also deletes and rejects messages without a key.")) }
        }
        @if let Some(loss) = &plan.loss {
            (effects(cx, loss))
            li { (t!(cx, "The setting keeps deleting after this preview, also messages that a group has not read.")) }
        }
        @if deleted.is_some() {
            li { (t!(cx, "You cannot undo this.")) " " (t!(cx, "The broker deletes whole segments, so some of these messages can remain longer.")) }
        }
        @if let Some(held) = plan.held {
            li.warning { (t!(cx, "Keeps {messages} with old timestamps at least until {time}, because of their late arrival.", messages = amount(cx, held.count), time = cx.time(held.until_ms, Precision::Minute))) }
        }
        li { (t!(cx, "The value changes from {from} to {to}.", from = from, to = to)) }
    };

    let label = match (deleted, value_in(&plan.to, setting).parse::<i64>()) {
        (Some(loss), _) if loss.unavailable.is_empty() => {
            t!(cx, "Change setting and delete {messages}", messages = amount(cx, loss.count))
        }
        (_, Ok(ms)) if plan.loss.is_some() && setting.name == RETENTION_MS => {
            t!(cx, "Delete messages after {duration}", duration = cx.duration(ms))
        }
        _ if is_reset => t!(cx, "Reset setting"),
        _ => t!(cx, "Change setting"),
    };
    let class = if plan.loss.is_some() || !plan.lasting_losses.is_empty() { "delete" } else { "main" };
    html! {
        section {
            h2 { (t!(cx, "Preview")) }
            (preview(cx, effects, Some(&command(cx, plan))))
            (confirm(cx, plan, html! { button class=(class) { (label) } }))
        }
    }
}

fn lasting_text(cx: &Context, loss: LastingLoss) -> Html {
    match loss {
        LastingLoss::Lookups => {
            t!(
                cx,
                "**The topic loses its lookups.** Retention can then delete current values, and deleted keys can return."
            )
        }
        LastingLoss::Puts { expiries } => html! {
            (t!(cx, "**The topic loses its puts, for good.** Producers can then overwrite its values.")) " "
            @match expiries {
                None => (t!(cx, "Waiting expiries stop.")),
                Some(0) => {},
                Some(count) => (tn!(cx, count, "{n} waiting expiry stops.", "{n} waiting expiries stop.")),
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_converted_from_its_unit_and_back() {
        let value = |value: &str, unit: &str| {
            Query { value: Some(value.into()), unit: Some(unit.into()), reset: None }.value(true).unwrap()
        };
        assert_eq!(
            [value("8", "hours"), value("1.5", "minutes"), value("-1", "days"), value("x", "days")],
            ["28800000", "90000", "-1", "x"]
        );
        assert_eq!([value("1,440", "minutes"), value("1,000,000", "milliseconds")], ["86400000", "1000000"]);
        assert_eq!([in_unit("28800000"), in_unit("-1")], [("8".to_owned(), "hours"), ("-1".to_owned(), "days")]);
    }
}

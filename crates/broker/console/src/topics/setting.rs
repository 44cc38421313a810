//! Changes or resets one setting of a topic, after a preview.

use std::collections::BTreeMap;
use std::ops::Range;

use admin::topics::settings::{Limits, lasting_loss};
use config::{Kind, Overrides, Scope, Setting, TopicConfig};
use metadata::{ConfigResource, Image, Topic};
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

use super::create::until_published;
use super::header::{find, find_previewed, sampled};
use super::leaders::{Extents, check, only, send};
use super::loss::{Loss, cancel, length, preview};
use super::settings::value_text;
use crate::locale::{DAY_MS, HOUR_MS, MINUTE_MS};
use crate::prelude::*;

/// The operations of IncrementalAlterConfigs (KIP-339).
pub(crate) const SET: i8 = 0;
pub(crate) const DELETE: i8 = 1;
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
    /// The most that a shorter retention deletes. It is null if the change does not shorten the retention.
    loss: Option<Loss>,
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
    cx.require(Operation::AlterConfigs, ResourceType::Topic, &topic.name)?;

    let outcome = t!(cx, "The setting was not changed.");
    let invalid = |reason: String| {
        Error::invalid(html! { b { (outcome) } " " span lang="en" { (name(&reason)) } }).field("value")
    };
    if let Some(value) = value {
        config::validate_topic_config(setting.name, value).map_err(invalid)?;
    }

    let effects = effects(cx, &topic, setting, value).await?;
    // The request names the topic, and finding the effects takes time.
    find_previewed(cx, Some(&effects.topic_id))?;

    let config_operation = if value.is_some() { SET } else { DELETE };
    let configs =
        vec![AlterableConfig { name: setting.name.to_owned(), config_operation, value: value.map(str::to_owned) }];
    let resource_type = metadata::ResourceType::TOPIC.0;
    let resources = vec![AlterConfigsResource { resource_type, resource_name: topic.name.to_string(), configs }];
    let result =
        only(cx, send(cx, &IncrementalAlterConfigsRequest { resources, validate_only: dry_run }).await?.responses)?;
    check(&outcome, result.error_code, result.error_message.as_deref())?;

    if !dry_run {
        let resource = ConfigResource::topic(&*topic.name);
        until_published(cx, |image| image.configs.get(&resource, setting.name) == value).await;
    }
    Ok(SettingChange { dry_run, ..effects })
}

async fn effects(cx: &Context, topic: &Topic, setting: &'static Setting, value: Option<&str>) -> Result<SettingChange> {
    let old = overrides(&cx.inspector().image(), topic);
    let mut new = old.clone();
    new.remove(setting.name);
    new.extend(value.map(|value| (setting.name.to_owned(), value.to_owned())));
    let [before, after] = [&old, &new].map(|overrides| TopicConfig::resolve(&cx.inspector().config(), overrides));

    let command = Command::on_topic(cx, "topics alter", &topic.name);
    let mut command = match value {
        Some(value) => command.option("--config", format!("{}={value}", setting.name)),
        None => command.option("--delete-config", setting.name),
    };
    if lasting_loss(setting.name, value).is_some() {
        command = command.flag("--execute");
    }

    let limits = Limits::of(&after).tighter_than(Limits::of(&before));
    Ok(SettingChange {
        topic: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        setting: setting.name,
        from: effective(cx, &old, setting),
        to: effective(cx, &new, setting),
        loss: if limits == Limits::default() { None } else { Some(loss(cx, topic, limits).await?) },
        starts_compaction: after.cleanup_policy.compact && !before.cleanup_policy.compact,
        command: command.to_string(),
        dry_run: true,
    })
}

/// Estimates the first offset that fits into `bytes_max`, from the average size of a message.
fn start_within(extent: &Range<i64>, size_bytes: u64, bytes_max: u64) -> i64 {
    let kept = u128::from(length(extent)) * u128::from(bytes_max.min(size_bytes)) / u128::from(size_bytes.max(1));
    extent.end - kept as i64
}

async fn loss(cx: &Context, topic: &Topic, limits: Limits) -> Result<Loss> {
    let sample = cx.sample().await?;
    let mut extents = Extents::list(cx, topic, None).await;
    let mut starts = match limits.ms {
        Some(ms) => extents.at_times(cx, topic, |_| cx.now_ms.saturating_sub(ms)).await,
        None => BTreeMap::new(),
    };

    if let Some(bytes_max) = limits.bytes {
        for (partition, extent) in &extents.offsets {
            // Without a size, the preview assumes the worst.
            let log = sampled(&sample, topic).and_then(|topic| topic.partition(*partition)?.log);
            let start = log.map_or(extent.end, |log| start_within(extent, log.size_bytes, bytes_max));
            starts.entry(*partition).and_modify(|by_age| *by_age = start.max(*by_age)).or_insert(start);
        }
    }
    Ok(Loss::new(&sample, topic, &extents, &starts))
}

#[derive(Deserialize)]
struct Query {
    value: Option<String>,
    unit: Option<String>,
    reset: Option<String>,
}

impl Query {
    /// Returns the value in Kafka's unit. The broker judges a value that is not a number.
    fn value(&self) -> Option<String> {
        let value = self.value.as_deref()?.trim();
        let unit =
            UNITS.iter().find(|(unit, _)| self.unit.as_deref() == Some(*unit)).map(|(_, ms)| *ms).filter(|ms| *ms > 1);
        let number = value.parse::<f64>().ok().filter(|number| number.is_finite() && *number >= 0.0);
        match (number, unit) {
            (Some(number), Some(ms)) => Some(((number * ms as f64).round() as i64).to_string()),
            _ => Some(value.to_owned()),
        }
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

#[derive(Deserialize)]
struct Form {
    topic_id: String,
    /// The settings that decide the effects, at the time of the preview.
    basis: String,
    /// A form without a value resets the setting.
    value: Option<String>,
}

/// Returns the values on which a preview of this setting depends.
fn basis(cx: &Context, topic: &Topic, setting: &Setting) -> String {
    let overrides = overrides(&cx.inspector().image(), topic);
    let rows = config::describe_topic(&cx.inspector().config(), &overrides).into_iter();
    let names = [setting.name, "cleanup.policy", RETENTION_MS, "retention.bytes"];
    let values: Vec<_> = rows.filter(|row| names.contains(&row.name.as_str())).filter_map(|row| row.value).collect();
    // Browsers change line breaks in the value of a field.
    values.join(";").escape_debug().to_string()
}

async fn submit(cx: Context, form: Form) -> Result<Response> {
    let topic = find_previewed(&cx, Some(&form.topic_id))?;
    let setting = find_setting(&cx)?;
    cx.require(Operation::AlterConfigs, ResourceType::Topic, &topic.name)?;

    if form.basis != basis(&cx, &topic, setting) {
        let url = urls::topic(&topic.name).join("settings").join(setting.name);
        let url = form.value.map_or(url.clone().with("reset", "yes"), |value| url.with("value", value));
        let text = t!(
            cx,
            "Nothing was changed, because the settings of the topic changed after the preview. [Open a new preview](url)",
            url = url
        );
        return Err(Error::conflict(text));
    }

    change(&cx, Some(&form.topic_id), form.value.as_deref(), false).await?;
    Ok(redirect(urls::topic(&topic.name).join("settings")))
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    let topic = find(&cx)?;
    let setting = find_setting(&cx)?;
    let (content, status) = match ui::obstacle(&cx, &[(Operation::AlterConfigs, ResourceType::Topic, &topic.name)]) {
        Some(obstacle) => (obstacle, StatusCode::OK),
        None => editor(&cx, &topic, setting, &query).await,
    };

    let url = urls::topic(&topic.name).join("settings");
    let title =
        t!(cx, "Change `{setting}` of [{topic}](url)", setting = setting.name, topic = name(&topic.name), url = url);
    Ok(Page::new(Section::Topics, plain(&title), html! { h1 { (title) } (content) }).status(status).respond(&cx))
}

async fn editor(cx: &Context, topic: &Topic, setting: &'static Setting, query: &Query) -> (Markup, StatusCode) {
    let basis = basis(cx, topic, setting);
    let value = if query.reset.is_none() { query.value() } else { None };
    let is_requested = value.is_some() || query.reset.is_some();
    let outcome =
        if is_requested { Some(change(cx, Some(&topic.id.to_string()), value.as_deref(), true).await) } else { None };
    let error = outcome.as_ref().and_then(|outcome| outcome.as_ref().err());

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
        @if let Some(Ok(change)) = &outcome { (confirmation(cx, &url, change, value.as_deref(), &basis)) }
    };
    (content, error.map_or(StatusCode::OK, |error| error.status))
}

fn fields(cx: &Context, setting: &Setting, value: &str, query: &Query, error: Option<&Error>) -> Markup {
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

fn confirmation(cx: &Context, url: &Url, change: &SettingChange, value: Option<&str>, basis: &str) -> Markup {
    let from = value_text(cx, change.setting, &change.from);
    let to = value_text(cx, change.setting, &change.to);
    let effects = html! {
        @if let Some(loss) = &change.loss {
            (loss.effects(cx))
            @if loss.messages > 0 { li { (t!(cx, "The broker deletes whole segments, so some of these messages can remain longer.")) } }
        }
        @if change.starts_compaction {
            li.critical { (t!(cx, "**Deletes each message that a newer message with the same key follows.** The topic also deletes and rejects messages without a key.")) }
        }
        li { (t!(cx, "The value changes from {from} to {to}.", from = from, to = to)) }
    };

    let deletes = change.loss.is_some() || change.starts_compaction;
    let label = match change.to.parse::<i64>() {
        Ok(ms) if deletes && change.setting == RETENTION_MS => {
            t!(cx, "Delete messages after {duration}", duration = cx.duration(ms))
        }
        _ if value.is_none() => t!(cx, "Reset setting"),
        _ => t!(cx, "Change setting"),
    };
    let fields = html! {
        input type="hidden" name="topic_id" value=(change.topic_id);
        input type="hidden" name="basis" value=(basis);
        @if let Some(value) = value { input type="hidden" name="value" value=(value); }
        button class=(if deletes { "delete" } else { "main" }) { (label) }
        (cancel(cx, &change.topic))
    };
    html! {
        section {
            h2 { (t!(cx, "Preview")) }
            (preview(cx, effects, Some(&change.command)))
            (ui::post_form(cx, url, "row", fields))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_limit_keeps_its_share_of_the_newest_offsets() {
        assert_eq!([0, 250, 1000, u64::MAX].map(|limit| start_within(&(100..200), 1000, limit)), [200, 175, 100, 100]);
    }

    #[test]
    fn a_duration_is_converted_from_its_unit_and_back() {
        let value = |value: &str, unit: &str| {
            Query { value: Some(value.into()), unit: Some(unit.into()), reset: None }.value().unwrap()
        };
        assert_eq!(
            [value("8", "hours"), value("1.5", "minutes"), value("-1", "days"), value("x", "days")],
            ["28800000", "90000", "-1", "x"]
        );
        assert_eq!([in_unit("28800000"), in_unit("-1")], [("8".to_owned(), "hours"), ("-1".to_owned(), "days")]);
    }
}

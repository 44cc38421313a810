//! The note on a group's page: the advice of `diagnostics` in the reader's language, with links.

use std::time::Duration;

use diagnostics::advice::{Action, Advice, Page, Sentence, Step, Value};

use super::group::GroupDetails;
use crate::prelude::*;
use crate::texts::translate;
use crate::topics::message_card;

/// The page must not wait long for a slow leader. The advice also links to the record.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the record that the recommended remedy skips, if the viewer can read it.
pub(super) async fn failing_record(cx: &Context, advice: &Advice) -> Option<Html> {
    for step in &advice.steps {
        if let Some(Action::Skip(topic, partition, offset)) = &step.action {
            return tokio::time::timeout(RECORD_TIMEOUT, message_card(cx, topic, *partition, *offset)).await.ok()?;
        }
    }
    None
}

pub(super) fn render(cx: &Context, view: &GroupDetails) -> Html {
    let advice = &view.advice;
    let say = |text| sentence(cx, &view.id, text);
    let tone = view.problem.as_ref().map_or(Tone::Plain, |problem| problem.severity().into());
    html! {
        section #problem class=(tone.and("note")) data-live {
            h2 { (say(&advice.headline)) }
            @for evidence in &advice.evidence { p { (say(evidence)) } }
            @if view.idle_members > 0 {
                p { (tn!(
                    cx,
                    view.idle_members,
                    "{n} member has no partition, because the group has more members than partitions.",
                    "{n} members have no partition, because the group has more members than partitions."
                )) }
            }
            @if !advice.steps.is_empty() { h3 { (t!(cx, "What to do")) } (remedy(cx, view, 0, &advice.steps)) }
            @if !advice.alternatives.is_empty() {
                details #alternatives {
                    summary { (tn!(cx, advice.alternatives.len(), "{n} alternative", "{n} alternatives")) }
                    @for (index, steps) in advice.alternatives.iter().enumerate() { (remedy(cx, view, index + 1, steps)) }
                }
            }
        }
    }
}

/// The recommended remedy has the `number` 0.
fn remedy(cx: &Context, view: &GroupDetails, number: usize, steps: &[Step]) -> Html {
    let record = if number == 0 { view.failing_record.as_ref() } else { None };
    let item = |index: usize| step(cx, &view.id, &steps[index], record, &format!("command-{number}-{index}"));
    match steps.len() {
        1 => html! { div.remedy { (item(0)) } },
        count => html! { ol.remedy { @for index in 0..count { li { (item(index)) } } } },
    }
}

/// The `id` keeps an unfolded command open while the page updates itself.
fn step(cx: &Context, group: &str, step: &Step, record: Option<&Html>, id: &str) -> Html {
    html! {
        (sentence(cx, group, &step.text))
        @if let (Some(Action::Skip(..)), Some(record)) = (&step.action, record) { (record) }
        @if let Some(action) = &step.action { p { (button(cx, group, action)) } }
        @if let Some(command) = &step.command {
            details.command id=(id) {
                summary {
                    @if step.action.is_some() { (t!(cx, "Same change from a terminal")) }
                    @else { (t!(cx, "Show the command")) }
                }
                (ui::code(cx, command.to_string()))
                @if let Some(note) = &step.note { (sentence(cx, group, note)) }
            }
        } @else if let Some(note) = &step.note {
            " " (sentence(cx, group, note))
        }
    }
}

/// Returns the link to the preview of an action.
fn button(cx: &Context, group: &str, action: &Action) -> Html {
    let (label, url, permission) = match action {
        Action::Skip(topic, partition, offset) => (
            t!(cx, "Skip with a copy"),
            urls::group(group).join("skip").with("topic", topic).with("partition", partition).with("offset", offset),
            (Operation::Read, ResourceType::Group, group),
        ),
        Action::Reserve(owner, flag, value) => (
            t!(cx, "Reserve group"),
            urls::group(group).join("reserve").with("owner", owner).with(flag.trim_start_matches('-'), value),
            (Operation::AlterConfigs, ResourceType::Group, group),
        ),
        Action::RaiseRetention(topic, setting, value) => (
            t!(cx, "Raise retention"),
            urls::topic(topic).join("settings").join(setting).with("value", value),
            (Operation::AlterConfigs, ResourceType::Topic, &**topic),
        ),
        Action::Grow(topic, partitions) => (
            t!(cx, "Add partitions"),
            urls::topic(topic).join("add-partitions").with("partitions", partitions),
            (Operation::Alter, ResourceType::Topic, &**topic),
        ),
    };
    ui::change(cx, &[permission], html! { a.button.main href=(url) { (label) } })
}

/// Translates a sentence. `group` is the target of its links to a group.
pub(crate) fn sentence(cx: &Locale, group: &str, sentence: &Sentence) -> Html {
    let values: Vec<(&str, Html)> = sentence.values.iter().map(|(key, it)| (*key, value(cx, group, it))).collect();
    let arguments: Vec<(&str, &dyn ToHtml)> = values.iter().map(|(key, it)| (*key, it as &dyn ToHtml)).collect();
    translate(cx.language, sentence.key, sentence.english, &arguments)
}

fn value(cx: &Locale, group: &str, value: &Value) -> Html {
    match value {
        Value::Name(text) => name(text),
        Value::Topic(topic) => ui::topic_link(topic),
        Value::Number(_) | Value::Count(_) | Value::Rate(_) | Value::Bytes(_) => value.to_string().to_html(),
        Value::Duration(ms) => cx.duration(*ms).to_html(),
        Value::Time(ms, _) => cx.time(*ms, Precision::Minute),
        Value::Share(fraction) => cx.percent(*fraction).to_html(),
        Value::Link(page) => url(group, page).to_html(),
    }
}

fn url(group: &str, page: &Page) -> Url {
    match page {
        Page::Brokers => urls::brokers(),
        Page::DeleteGroup => urls::group(group).join("delete"),
        Page::Settings(topic) => urls::topic(topic).join("settings"),
        Page::Messages(topic, partition, offset) => {
            let url = urls::topic(topic).with("partition", partition);
            match offset {
                Some(offset) => url.with("offset", offset),
                None => url,
            }
        }
    }
}

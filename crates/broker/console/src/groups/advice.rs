//! The note below the chart of a group's page: the advice of `diagnostics` in the reader's language, with links.

use diagnostics::advice::{Action, Page, Sentence, Step, Value};

use super::group::GroupDetails;
use crate::prelude::*;
use crate::texts::translate;

pub(super) fn render(cx: &Context, view: &GroupDetails) -> Markup {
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
            @if !advice.steps.is_empty() { h3 { (t!(cx, "What to do")) } (remedy(cx, &view.id, &advice.steps)) }
            @if !advice.alternatives.is_empty() {
                details #alternatives {
                    summary { (tn!(cx, advice.alternatives.len(), "{n} alternative", "{n} alternatives")) }
                    @for steps in &advice.alternatives { (remedy(cx, &view.id, steps)) }
                }
            }
        }
    }
}

fn remedy(cx: &Context, group: &str, steps: &[Step]) -> Markup {
    match steps {
        [only] => html! { div.remedy { (step(cx, group, only)) } },
        _ => html! { ol.remedy { @for each in steps { li { (step(cx, group, each)) } } } },
    }
}

fn step(cx: &Context, group: &str, step: &Step) -> Markup {
    html! {
        (sentence(cx, group, &step.text))
        @if let Some(command) = &step.command { (ui::code(cx, command.to_string())) }
        @if let Some(note) = &step.note { (sentence(cx, group, note)) }
        @if let Some(action) = &step.action { p { (button(cx, group, action)) } }
    }
}

/// Returns the link to the preview of an action.
fn button(cx: &Context, group: &str, action: &Action) -> Markup {
    let (label, url, permission) = match action {
        Action::Skip(topic, partition, offset) => (
            t!(cx, "Skip without a copy"),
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
pub(crate) fn sentence(cx: &Locale, group: &str, sentence: &Sentence) -> Markup {
    let values: Vec<(&str, Markup)> = sentence.values.iter().map(|(key, it)| (*key, value(cx, group, it))).collect();
    let arguments: Vec<(&str, &dyn Render)> = values.iter().map(|(key, it)| (*key, it as &dyn Render)).collect();
    translate(cx.language, sentence.key, sentence.english, &arguments)
}

fn value(cx: &Locale, group: &str, value: &Value) -> Markup {
    match value {
        Value::Name(text) => name(text),
        Value::Topic(topic) => ui::topic_link(topic),
        Value::Number(_) | Value::Count(_) | Value::Rate(_) | Value::Bytes(_) => value.to_string().render(),
        Value::Duration(ms) => cx.duration(*ms).render(),
        Value::Time(ms, _) => cx.time(*ms, Precision::Minute),
        Value::Share(fraction) => cx.percent(*fraction).render(),
        Value::Link(page) => url(group, page).render(),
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

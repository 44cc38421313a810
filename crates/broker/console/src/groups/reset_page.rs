//! The form and the preview of a reset.

use admin::Count;
use admin::groups::reset::OffsetEffect;

use super::reset::{ResetPlan, ResetPreview, To};
use super::{progress, reset_form};
use crate::prelude::*;

/// With more topics, the form has a text field instead of a list.
const TOPIC_OPTIONS_MAX: usize = 500;

fn page(cx: &Context, content: Html) -> Page {
    let body = html! { h1 { (t!(cx, "Reset offsets of {group}", group = ui::group_link(cx.name()))) } (content) };
    Page::new(Section::Groups, t!(cx, "Reset offsets of {group}", group = name(cx.name())), body)
}

pub(super) fn render(cx: &Context, view: &ResetPreview) -> Page {
    let content = html! {
        div { (form(cx, view)) (ui::form_error(view.error.as_ref())) }
        @if let Some(plan) = &view.plan { (preview(cx, view, plan)) } @else if view.members > 0 { (members_note(cx, view)) }
    };
    page(cx, content).status(view.error.as_ref().map_or(StatusCode::OK, |error| error.status))
}

/// Returns the page after a reset.
pub(super) fn done(cx: &Context, partitions: usize) -> Page {
    let text = tn!(
        cx,
        partitions,
        "The offset of {n} partition was reset. You can start the consumers now. [Show group](url)",
        "The offsets of {n} partitions were reset. You can start the consumers now. [Show group](url)",
        url = urls::group(cx.name())
    );
    page(cx, html! { p.note role="status" { (text) } })
}

fn form(cx: &Context, view: &ResetPreview) -> Html {
    let query = &view.query;
    let error = view.error.as_ref();
    let input =
        |label, field, value: &Option<String>| ui::input(label, field, value.as_deref().unwrap_or_default(), error);

    let targets = [
        (To::Oldest, "oldest", t!(cx, "Oldest message")),
        (To::Time, "time", t!(cx, "Time")),
        (To::Offset, "offset", t!(cx, "Offset")),
        (To::Shift, "shift", t!(cx, "Relative offset")),
        (To::Newest, "newest", t!(cx, "Newest message")),
    ];
    let selected = targets.iter().find(|(to, ..)| Some(*to) == query.to).map_or("oldest", |(_, word, _)| word);
    let time = query.time.as_deref().and_then(|text| cx.parse_time(text)).map(|ms| cx.input_time(ms));

    html! {
        form.fields.reset action=(urls::group(cx.name()).join("reset")) {
            @if (1..=TOPIC_OPTIONS_MAX).contains(&view.topics.len()) { (topic_list(cx, view)) }
            @else { (input(t!(cx, "Topic"), "topic", &query.topic)) }
            (input(t!(cx, "Partitions"), "partitions", &query.partitions).attribute("size", "8").attribute("placeholder", plain(&t!(cx, "all"))))
            (ui::select(t!(cx, "Move to"), "to", selected, targets.map(|(_, word, label)| (word, label))))
            (input(t!(cx, "Time ({zone})", zone = cx.zone()), "time", &time).kind("datetime-local").attribute("step", "1").class("to-time"))
            (input(t!(cx, "Offset"), "offset", &query.offset).numeric().attribute("size", "12").class("to-offset"))
            (input(t!(cx, "Messages to skip (negative to repeat)"), "shift", &query.shift).class("to-shift"))
            button { (t!(cx, "Preview")) }
        }
    }
}

fn topic_list(cx: &Context, view: &ResetPreview) -> Html {
    let selected = view.query.topic.as_deref().unwrap_or_default();
    let is_all_previewed = view.query.to.is_some() && selected.is_empty();
    let all = (view.topics.len() > 1 || is_all_previewed).then(|| ("", t!(cx, "All topics")));
    let other = view.query.topic.iter().filter(|topic| !view.topics.contains(*topic));
    let topics = view.topics.iter().chain(other).map(|topic| (topic.as_str(), name(topic)));
    ui::select(t!(cx, "Topic"), "topic", selected, all.into_iter().chain(topics))
}

fn members_note(cx: &Context, view: &ResetPreview) -> Html {
    let text = tn!(
        cx,
        view.members,
        "The group has {n} member. Stop it, then select Preview again. Kafka resets only groups without members.",
        "The group has {n} members. Stop them, then select Preview again. Kafka resets only groups without members."
    );
    html! { p.note { (text) } }
}

fn preview(cx: &Context, view: &ResetPreview, plan: &ResetPlan) -> Html {
    html! {
        section data-preview {
            h2 { (t!(cx, "Preview")) }
            ul.effects { (effects(cx, plan)) }
            @if view.members > 0 { (members_note(cx, view)) }
            (ui::terminal(cx, &plan.command))
            @if view.members == 0 { (confirmation(cx, plan)) }
            (table(cx, plan, view.query.from))
        }
    }
}

fn topics(plan: &ResetPlan) -> impl Iterator<Item = &str> {
    plan.effects
        .partitions
        .chunk_by(|a, b| a.change.topic == b.change.topic)
        .map(|effects| effects[0].change.topic.as_str())
}

/// Names the partitions with an effect. `None` if there are none.
fn affected(cx: &Context, plan: &ResetPlan, has_effect: fn(&OffsetEffect) -> bool) -> Option<Html> {
    let numbers: Vec<i32> =
        plan.effects.partitions.iter().filter(|it| has_effect(it)).map(|it| it.change.partition).collect();
    let ranges = progress::partition_ranges(&numbers);
    Some(match numbers.len() {
        0 => return None,
        count if topics(plan).nth(1).is_some() => {
            tn!(cx, count, "This affects {n} partition.", "This affects {n} partitions.")
        }
        count => {
            tn!(cx, count, "This affects partition {numbers}.", "This affects partitions {numbers}.", numbers = ranges)
        }
    })
}

pub(super) fn metadata_warning(cx: &Context) -> Html {
    html! { li.warning { (t!(cx, "This discards the metadata of a commit. A consumer that lists its finished messages there processes them again.")) } }
}

fn effects(cx: &Context, plan: &ResetPlan) -> Html {
    let (skipped, repeated) = (plan.effects.skipped(), plan.effects.repeated());
    let is_unchanged = plan.effects.partitions.iter().all(|it| it.change.current_offset == Some(it.change.new_offset));
    html! {
        @if let Some(place) = affected(cx, plan, |it| it.skipped > 0) {
            li.critical { b { (tn!(cx, amount: skipped, "Skips {n} unread message.", "Skips {n} unread messages.")) } " " (place) }
        }
        @if let Some(place) = affected(cx, plan, |it| it.repeated > 0) {
            li { b { (tn!(cx, amount: repeated, "Reads {n} message again.", "Reads {n} messages again.")) } " " (place) }
        }
        @if let Some(place) = affected(cx, plan, |it| it.change.current_offset.is_none()) {
            li { (t!(cx, "Commits an offset where the group has none yet.")) " " (place) }
        }
        @if plan.hides_topics {
            li.warning { (t!(cx, "This preview covers only the topics that you may describe. In other topics, the group keeps its offsets.")) }
        }
        @if plan.discards_metadata { (metadata_warning(cx)) }
        @if let Some(place) = affected(cx, plan, |it| it.is_adjusted) {
            li { (t!(cx, "The requested offset is outside the log, so the nearest valid offset replaces it.")) " " (place) }
        }
        @if is_unchanged { li { (t!(cx, "The group is already at these offsets.")) } }
        @else if skipped.messages == 0 && repeated.messages == 0 { li { (t!(cx, "No message is skipped or read again.")) } }
    }
}

fn confirmation(cx: &Context, plan: &ResetPlan) -> Html {
    let group = (Operation::Read, ResourceType::Group, cx.name());
    let topics = topics(plan).map(|topic| (Operation::Read, ResourceType::Topic, topic));
    let needed: Vec<_> = [group].into_iter().chain(topics).collect();
    let (skipped, repeated) = (plan.effects.skipped(), plan.effects.repeated());
    let label = if skipped.messages > 0 {
        tn!(cx, amount: skipped, "Reset offsets and skip {n} message", "Reset offsets and skip {n} messages")
    } else if repeated.messages > 0 {
        tn!(cx, amount: repeated, "Reset offsets and repeat {n} message", "Reset offsets and repeat {n} messages")
    } else {
        t!(cx, "Reset offsets")
    };
    ui::obstacle(cx, &needed).unwrap_or_else(|| {
        let fields = html! {
            input type="hidden" name="offsets" value=(reset_form::encode(&plan.effects.changes()));
            button class=(if skipped.messages > 0 { "delete" } else { "main" }) { (label) }
            a href=(urls::group(cx.name())) { (t!(cx, "Cancel")) }
        };
        ui::post_form(cx, &cx.here(), "row", fields)
    })
}

fn table(cx: &Context, plan: &ResetPlan, from: Option<usize>) -> Html {
    let columns = [
        Column::text(t!(cx, "Partition")),
        Column::number(t!(cx, "Current offset")).wide_only(),
        Column::number(t!(cx, "New offset")).wide_only(),
        Column::number(t!(cx, "Effect")),
    ];

    let has_several_topics = topics(plan).nth(1).is_some();
    let paging = Paging::new(plan.effects.partitions.len(), from, None);
    let rows = html! {
        @for effect in &plan.effects.partitions[paging.from - 1..paging.to] {
            @let change = &effect.change;
            tr {
                th scope="row" { @if has_several_topics { (change.topic) " " } (change.partition) }
                (progress::detail_cell(change.current_offset, |offset| cx.count(offset)))
                td.n.lo { (cx.count(change.new_offset)) }
                (effect_cell(cx, effect))
            }
        }
    };
    html! { (ui::table("offsets", &columns, None, rows)) (ui::pages(cx, &paging)) }
}

fn effect_cell(cx: &Context, effect: &OffsetEffect) -> Html {
    let (text, tone) = if effect.skipped > 0 {
        (t!(cx, "skips {count}", count = cx.amount(effect.count(effect.skipped))), Tone::Critical)
    } else if effect.repeated > 0 {
        (t!(cx, "reads again {count}", count = cx.amount(effect.count(effect.repeated))), Tone::Plain)
    } else if effect.change.current_offset == Some(effect.change.new_offset) {
        (t!(cx, "unchanged"), Tone::Quiet)
    } else {
        (t!(cx, "{count} to read", count = cx.amount(Count::up_to(effect.remaining))), Tone::Plain)
    };
    progress::number_cell(text, tone, false)
}

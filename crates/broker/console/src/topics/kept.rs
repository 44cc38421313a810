//! The copies that the store keeps of deleted topics.

use crate::prelude::*;

/// The list has only the newest copies.
const SHOWN_MAX: usize = 50;

/// The copy of a deleted topic, or of a topic whose backup has ended.
#[derive(Serialize, JsonSchema)]
pub(super) struct KeptCopy {
    topic: String,
    /// In milliseconds since 1970.
    kept_until_ms: i64,
    /// The command line that restores the copy.
    command: String,
}

/// Returns the copies whose name contains `part`, newest first.
pub(super) fn gather(cx: &Context, part: &str) -> Vec<KeptCopy> {
    let image = cx.inspector().image();
    let mut copies = Vec::from_iter(image.tiers.restorable().map(|(_, kept)| kept));
    copies.retain(|it| contains(&it.name, part) && cx.allows(Operation::Describe, ResourceType::Topic, &it.name));
    copies.sort_by_key(|it| std::cmp::Reverse(it.deleted_ms));

    let shown = copies.into_iter().take(SHOWN_MAX).map(|copy| {
        let mut command = Command::on_topic(cx, "backup restore", &copy.name).option("--topic-id", copy.new_topic_id);
        if image.topics.by_name(&copy.name).is_some_and(|other| other.id != copy.new_topic_id) {
            command = command.option("--as", format!("{}-restored", copy.name));
        }
        KeptCopy { topic: copy.name.clone(), kept_until_ms: copy.deadline_ms, command: command.to_string() }
    });
    shown.collect()
}

pub(super) fn section(cx: &Context, copies: &[KeptCopy]) -> Html {
    html! {
        @if !copies.is_empty() {
            section #kept {
                h2 { (t!(cx, "Deleted topics that you can restore")) }
                @for copy in copies {
                    p { (t!(cx, "The store keeps a copy of **{topic}** until {time}.", topic = name(&copy.topic), time = cx.time(copy.kept_until_ms, Precision::Minute))) }
                    (ui::code(cx, &copy.command))
                }
                p.more { (t!(cx, "`yeoul backup deleted` lists all copies, and `yeoul backup purge` deletes one now.")) }
            }
        }
    }
}

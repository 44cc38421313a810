//! The query, the inputs and the age of a view, which all tabs of its topic show.

use std::time::Duration;

use config::keys::topic::{YEOUL_VIEW_INPUTS, YEOUL_VIEW_QUERY};
use protocol::messages::GetValueRequest;
use protocol::view::PROGRESS_KEY;
use tokio::time::timeout;

use crate::prelude::*;

/// Without a leader, a lookup tries for longer than a page should take.
const AGE_TIMEOUT: Duration = Duration::from_secs(1);

/// A topic that `yeoul views run` keeps current.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct View {
    /// It needs the permission `DescribeConfigs`.
    query: Option<String>,
    /// The topics that the view reads in this cluster. It is empty without the permission `DescribeConfigs`.
    inputs: Vec<String>,
    /// The view has all messages that were acknowledged before this time. It needs the permission `Read`.
    as_of_ms: Option<i64>,
    /// Why the view is too old to answer, in English.
    pub(super) staleness: Option<String>,
}

/// Returns `None` for other topics.
pub(super) async fn read(cx: &Context, topic: &str) -> Option<View> {
    let image = cx.inspector().image();
    if !image.configs.is_view(topic) {
        return None;
    }

    let mut view = View::default();
    if cx.allows(Operation::DescribeConfigs, ResourceType::Topic, topic) {
        let settings = image.configs.of_topic(topic);
        view.query = settings.text(YEOUL_VIEW_QUERY).map(str::to_owned);
        view.inputs = settings.get(YEOUL_VIEW_INPUTS).unwrap_or_default();
    }

    let request = GetValueRequest {
        topic: topic.to_owned(),
        key: PROGRESS_KEY.into(),
        accepts_stale: true,
        ..Default::default()
    };
    if cx.allows(Operation::Read, ResourceType::Topic, topic)
        && let Ok(response) = timeout(AGE_TIMEOUT, cx.inspector().get_value(cx.viewer(), request)).await
    {
        view.as_of_ms = Some(response.as_of_ms).filter(|ms| *ms >= 0);
        view.staleness = Some(response.staleness).filter(|reason| !reason.is_empty());
    }
    Some(view)
}

pub(super) fn section(cx: &Context, view: &View) -> Html {
    let age = view.as_of_ms.map(|as_of_ms| cx.duration(cx.inspector().now_ms().saturating_sub(as_of_ms).max(0)));
    let inputs = html! {
        @for (index, input) in view.inputs.iter().enumerate() { @if index > 0 { ", " } (ui::topic_link(input)) }
    };
    html! {
        section #view {
            div #view-age data-live {
                p {
                    @match &age {
                        Some(age) => (t!(cx, "This topic is a view. Its rows are {age} old.", age = age)),
                        None => (t!(cx, "This topic is a view. Its age is unknown.")),
                    }
                    @if !view.inputs.is_empty() { " " (t!(cx, "It reads {inputs}.", inputs = inputs)) }
                }
                @if let Some(staleness) = &view.staleness {
                    // The clause before the cause repeats the age.
                    @let cause = staleness.split_once(": ").map_or(&**staleness, |(_, cause)| cause);
                    @let reason = html! { span lang="en" { (visible(cause)) } };
                    p.note.warning { (t!(cx, "The rows are outdated: {reason}.", reason = reason)) }
                }
            }
            @if let Some(query) = &view.query { pre.code { code { (query) } } }
        }
    }
}

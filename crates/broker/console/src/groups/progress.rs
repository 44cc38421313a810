//! The texts and table cells for lag, rates and forecasts.

use diagnostics::{Forecast, Lag, Problem, Reason};

use crate::prelude::*;

/// Stands for a figure that is unknown for the reason in the same row.
pub(super) const DASH: &str = "–";
/// The number of ranges that [`partition_ranges`] shows.
const RANGES_MAX: usize = 12;

pub(crate) fn lag(cx: &Context, lag: Lag) -> Html {
    match lag {
        Lag::Exact { ms } => html! { (cx.duration(ms)) },
        Lag::About { ms } => t!(cx, "about {duration}", duration = cx.duration(ms)),
        Lag::Unknown { .. } => cx.unknown(),
    }
}

pub(super) fn reason(cx: &Context, reason: Reason) -> Html {
    match reason {
        Reason::NoCommittedOffset => t!(cx, "no committed offset"),
        Reason::UncommittedMessages => t!(cx, "no first commit"),
        Reason::OffsetBeyondEnd => t!(cx, "offset beyond the end"),
        Reason::NoTimestamp => t!(cx, "messages have no timestamp"),
        Reason::LeaderUnavailable => t!(cx, "the leader does not answer"),
        Reason::ShareCoordinatorUnavailable => t!(cx, "the share coordinator does not answer"),
        Reason::AwaitsCommit => t!(cx, "awaits the next commit"),
        Reason::NotMeasuredYet => t!(cx, "not measured yet"),
    }
}

pub(crate) fn forecast(cx: &Context, forecast: Forecast) -> Html {
    match forecast {
        Forecast::KeepsUp => t!(cx, "keeps up"),
        Forecast::CatchesUp { in_ms } => t!(cx, "catches up in {duration}", duration = cx.duration(in_ms)),
        Forecast::FallingBehind => t!(cx, "falling behind"),
        Forecast::LosesMessages { in_ms: ..=0 } => t!(cx, "can lose messages at any moment"),
        Forecast::LosesMessages { in_ms } => t!(cx, "will lose messages in {duration}", duration = cx.duration(in_ms)),
        Forecast::LostMessages { messages } => tn!(cx, messages, "lost {n} message", "lost {n} messages"),
        Forecast::NoMembers => t!(cx, "no members"),
        Forecast::Unknown { reason: why } => reason(cx, why),
    }
}

/// Returns the colour of a loss of messages, which must agree with the colour of the group's problem.
pub(super) fn loss_tone(forecast: Forecast, problem: Option<&Problem>) -> Option<Tone> {
    let is_loss = matches!(forecast, Forecast::LosesMessages { .. } | Forecast::LostMessages { .. });
    if is_loss { problem.map(|problem| problem.severity().into()) } else { None }
}

/// Returns a cell for a number. `is_wide_only` hides it on a phone.
pub(super) fn number_cell(text: impl ToHtml, tone: Tone, is_wide_only: bool) -> Html {
    html! { td class=(tone.and(if is_wide_only { "n lo" } else { "n" })) { (text) } }
}

/// Returns a cell that a phone hides. Zero and unknown figures are grey.
pub(super) fn detail_cell<T: Copy + Default + PartialEq>(value: Option<T>, format: impl Fn(T) -> String) -> Html {
    let tone = if value.unwrap_or_default() == T::default() { Tone::Quiet } else { Tone::Plain };
    number_cell(value.map_or_else(|| DASH.to_owned(), format), tone, true)
}

/// Returns the cell Messages behind. Without a committed offset, there is nothing to count.
pub(super) fn messages_cell(cx: &Locale, count: Option<u64>, lag: Lag) -> Html {
    if count.is_none() && lag != (Lag::Unknown { reason: Reason::NoCommittedOffset }) {
        return number_cell(cx.unknown(), Tone::Quiet, true);
    }
    detail_cell(count, |count| cx.count(count))
}

pub(super) fn lag_cell(cx: &Context, value: Lag, loss: Option<Tone>) -> Html {
    let usual = if value.ms() > Some(0) { Tone::Plain } else { Tone::Quiet };
    number_cell(lag(cx, value), loss.unwrap_or(usual), false)
}

/// Returns the cells Lag, Last hour and Forecast.
pub(crate) fn cells(cx: &Context, progress: &diagnostics::Progress, problem: Option<&Problem>) -> Html {
    let loss = loss_tone(progress.forecast, problem);
    let is_calm = matches!(progress.forecast, Forecast::KeepsUp | Forecast::NoMembers);
    let text = match (progress.lag, progress.forecast) {
        (Lag::Unknown { reason: why }, _) if is_calm => reason(cx, why),
        (_, other) => forecast(cx, other),
    };

    html! {
        (lag_cell(cx, progress.lag, loss))
        (detail_cell(progress.last_hour_ms, |ms| cx.signed_duration(ms)))
        @if let Some(Problem::GroupIdCollision { .. }) = problem {
            td.warning { (t!(cx, "two applications share the group")) }
        } @else if let Some(Problem::DroppedMessages { .. }) = problem {
            td.warning { (t!(cx, "dropped messages")) }
        } @else if let Some(Problem::FailingMessage { .. }) = problem {
            td.warning { (t!(cx, "failing message")) }
        } @else {
            td class=[loss.unwrap_or(if is_calm { Tone::Quiet } else { Tone::Plain }).class()] { (text) }
        }
    }
}

/// Formats ascending partition numbers, such as `0–5, 7, 8`. Ends with `…` if there are too many ranges.
pub(super) fn partition_ranges(numbers: &[i32]) -> String {
    let mut runs = numbers.chunk_by(|a, b| a.checked_add(1) == Some(*b));
    let text = |run: &[i32]| match run {
        [first, _, _, .., last] => format!("{first}–{last}"),
        few => few.iter().map(i32::to_string).collect::<Vec<_>>().join(", "),
    };

    let mut parts: Vec<String> = runs.by_ref().take(RANGES_MAX).map(text).collect();
    if runs.next().is_some() {
        parts.push("…".to_owned());
    }
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn four_or_more_consecutive_partitions_form_a_range() {
        assert_eq!(partition_ranges(&[0, 1, 2, 4, 5, 6, 7, 9, i32::MAX]), "0, 1, 2, 4–7, 9, 2147483647");
        assert_eq!(partition_ranges(&[]), "");
    }

    #[test]
    fn an_unknown_number_of_messages_appears_as_unknown() {
        let text = |count, lag| plain(&messages_cell(&Locale::default(), count, lag));
        assert_eq!([None, Some(0)].map(|count| text(count, Lag::Exact { ms: 0 })), ["unknown", "0"]);
        assert_eq!(text(None, Lag::Unknown { reason: Reason::NoCommittedOffset }), DASH);
    }

    #[test]
    fn a_long_list_of_partitions_is_cut() {
        let even: Vec<i32> = (0..5_000).step_by(2).collect();
        assert!(partition_ranges(&even).ends_with("20, 22, …"));
    }
}

//! The charts of the bytes that a topic or a broker receives and sends.

use diagnostics::{Point, TrafficLines};

use crate::locale::MINUTE_MS;
use crate::prelude::*;

/// The longest distance between two points of a history.
const STEP_MS: i64 = 30 * MINUTE_MS;

/// Returns the points for a drawing. A half hour without a sample is a gap.
pub(crate) fn with_gaps(points: &[Point]) -> Vec<(i64, Option<f64>)> {
    let mut line: Vec<(i64, Option<f64>)> = Vec::new();
    for point in points {
        if line.last().is_some_and(|(before_ms, _)| point.at_ms - before_ms > STEP_MS) {
            line.push((point.at_ms, None));
        }
        line.push((point.at_ms, Some(point.value)));
    }
    line
}

/// Returns both charts side by side. `at_ms` is the time of their sample.
pub(crate) fn traffic(cx: &Locale, lines: &TrafficLines, at_ms: i64) -> Html {
    html! {
        dl.figures.traffic {
            (figure(cx, t!(cx, "Produced"), &lines.produced, at_ms))
            (figure(cx, t!(cx, "Consumed"), &lines.consumed, at_ms))
        }
    }
}

fn figure(cx: &Locale, title: Html, points: &[Point], at_ms: i64) -> Html {
    let current = points.last().filter(|last| last.at_ms == at_ms);
    let rate = cx.known(current.map(|point| cx.byte_rate(point.value)));
    let [first, _, ..] = points else {
        return ui::figure(title, rate, Some(t!(cx, "The chart appears after more measurements.")), None);
    };

    let largest = points.iter().map(|point| point.value).fold(0.0, f64::max);
    let since = cx.time_text(first.at_ms, Precision::Minute);
    let label = t!(cx, "The highest rate since {time} was {rate}.", time = since, rate = cx.byte_rate(largest));

    let mut points = with_gaps(points);
    if current.is_none() {
        points.push((at_ms, None));
    }
    let top = (largest > 0.0).then(|| cx.byte_rate(largest).to_html());
    let chart = Chart { label: plain(&label), points, ahead: None, limit: None, top };
    ui::figure(title, rate, None, Some(ui::chart(&chart, cx)))
}

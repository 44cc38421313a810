//! Bars and line charts as SVG. The content security policy forbids inline styles, so all geometry is in attributes.

use maud::{Html, ToHtml, html};

use super::Tone;
use crate::locale::{Locale, MINUTE_MS, Precision};
use crate::texts::{plain, t};

/// The largest value reaches this part of the height, in percent.
const PEAK: f64 = 86.0;

/// Returns a bar that is filled to a fraction. The text next to it must state the same figure.
pub(crate) fn bar(fraction: f64, tone: Tone) -> Html {
    let width = format!("{:.0}%", fraction.clamp(0.0, 1.0) * 100.0);
    html! { svg.bar aria-hidden="true" { rect class=[tone.class()] width=(width) height="100%" {} } }
}

/// Returns the distance of a value from the top, in percent.
fn depth(value: f64, largest: f64) -> f64 {
    if largest > 0.0 { 100.0 - PEAK * value.max(0.0) / largest } else { 100.0 }
}

/// Returns an area for each run of known values. An unknown value leaves a gap.
fn areas(points: &[(f64, Option<f64>)], largest: f64) -> Html {
    let point = |(x, value): &(f64, Option<f64>)| format!("{x:.1},{:.1} ", depth(value.unwrap_or_default(), largest));
    html! {
        @for run in points.split(|(_, value)| value.is_none()) {
            @if let (Some(first), Some(last)) = (run.first(), run.last()) {
                @let line: String = run.iter().map(point).collect();
                polygon points=(format!("{:.1},100 {line}{:.1},100", first.0, last.0)) {}
                polyline points=(line.trim_end()) {}
            }
        }
    }
}

/// Returns a small chart of times in milliseconds with their values, oldest first.
/// The label states its content for screen readers.
pub(crate) fn line(values: &[(i64, Option<f64>)], label: impl ToHtml) -> Html {
    let (Some((start_ms, _)), Some((end_ms, _))) = (values.first(), values.last()) else { return html! {} };
    let x = |ms: i64| 100.0 * (ms - start_ms) as f64 / (end_ms - start_ms).max(1) as f64;
    let points: Vec<_> = values.iter().map(|&(ms, value)| (x(ms), value)).collect();
    html! {
        svg.line viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label=(plain(&label.to_html())) {
            (areas(&points, values.iter().filter_map(|(_, value)| *value).fold(0.0, f64::max)))
        }
    }
}

/// A large chart over time.
pub(crate) struct Chart {
    /// States the content for screen readers.
    pub(crate) label: String,
    /// Times in milliseconds with their values, oldest first. The last time is now.
    pub(crate) points: Vec<(i64, Option<f64>)>,
    /// The end of a dashed line that continues the last value.
    pub(crate) ahead: Option<(i64, f64)>,
    /// A red line with its text.
    pub(crate) limit: Option<(f64, Html)>,
    /// The text at the largest value of `points`. A chart with a limit omits it.
    pub(crate) top: Option<Html>,
}

/// Draws a chart. Without points, the result is empty.
pub(crate) fn chart(chart: &Chart, locale: &Locale) -> Html {
    let (Some(&(start_ms, _)), Some(&(now_ms, newest))) = (chart.points.first(), chart.points.last()) else {
        return html! {};
    };

    let span_ms = chart.ahead.map_or(now_ms, |(ms, _)| ms.max(now_ms)).saturating_sub(start_ms).max(1);
    let x = |ms: i64| 100.0 * ms.saturating_sub(start_ms) as f64 / span_ms as f64;
    let highest = chart.points.iter().filter_map(|(_, value)| *value).fold(0.0, f64::max);
    let others = [chart.ahead.map(|(_, value)| value), chart.limit.as_ref().map(|(value, _)| *value)];
    let largest = others.into_iter().flatten().fold(highest, f64::max);
    let points: Vec<_> = chart.points.iter().map(|&(ms, value)| (x(ms), value)).collect();

    let percent = |value: f64| format!("{value:.1}%");
    let level = |value: f64, text: &Html, is_limit: bool| {
        let y = percent(depth(value, largest));
        html! {
            line.limit[is_limit] x1="0" x2="100%" y1=(y) y2=(y) {}
            text.critical[is_limit] x="0" y=(y) dy="-6" { (plain(text)) }
        }
    };

    let precision = if span_ms < 10 * MINUTE_MS { Precision::Second } else { Precision::Minute };
    let middle_ms = start_ms.midpoint(now_ms);
    html! {
        svg.chart role="img" aria-label=(chart.label) {
            svg viewBox="0 0 100 100" preserveAspectRatio="none" {
                (areas(&points, largest))
                @if let (Some(from), Some((ms, to))) = (newest, chart.ahead) {
                    polyline.ahead points=(format!("{:.1},{:.1} {:.1},{:.1}", x(now_ms), depth(from, largest), x(ms), depth(to, largest))) {}
                }
            }
            @match (&chart.limit, &chart.top) {
                (Some((value, text)), _) => (level(*value, text, true)),
                (None, Some(text)) => (level(highest, text, false)),
                (None, None) => {}
            }
            line x1="0" x2="100%" y1="100%" y2="100%" {}
            line x1=(percent(x(now_ms))) x2=(percent(x(now_ms))) y1="0" y2="100%" {}
            @if x(now_ms) > 45.0 {
                text x="0" y="100%" dy="18" { (locale.time_text(start_ms, precision)) }
                text.mid.lo x=(percent(x(middle_ms))) y="100%" dy="18" { (locale.time_text(middle_ms, precision)) }
            }
            text.end[x(now_ms) > 45.0] x=(percent(x(now_ms))) y="100%" dy="18" { (t!(locale, "now")) }
        }
    }
}

/// A line of [`curves`].
pub(crate) struct Curve {
    pub(crate) label: Html,
    /// Selects the color and the dashes, from 0 to 5.
    pub(crate) style: usize,
    /// Positive values of x and y, ordered by x.
    pub(crate) points: Vec<(f64, f64)>,
}

/// A logarithmic axis between two powers of ten.
struct Decades(i32, i32);

impl Decades {
    fn around(values: impl Iterator<Item = f64> + Clone) -> Decades {
        let low = values.clone().fold(f64::MAX, f64::min).log10().floor() as i32;
        Decades(low, (values.fold(f64::MIN_POSITIVE, f64::max).log10().ceil() as i32).max(low + 1))
    }

    /// Returns the distance of a value from the start, in percent.
    fn position(&self, value: f64) -> f64 {
        100.0 * (value.log10() - f64::from(self.0)) / f64::from(self.1 - self.0)
    }

    fn ticks(&self) -> impl Iterator<Item = f64> {
        (self.0..=self.1).map(|power| 10_f64.powi(power))
    }
}

/// Draws lines on two logarithmic axes, with a legend and a vertical line at `mark`.
/// `texts` format the values of x and y.
pub(crate) fn curves(curves: &[Curve], mark: Option<f64>, label: &Html, texts: [&dyn Fn(f64) -> String; 2]) -> Html {
    let points = || curves.iter().flat_map(|curve| &curve.points);
    if points().next().is_none() {
        return html! {};
    }

    let across = Decades::around(points().map(|it| it.0));
    let up = Decades::around(points().map(|it| it.1));
    let x = |value| format!("{:.1}%", across.position(value));
    let y = |value| format!("{:.1}%", 100.0 - up.position(value));
    let point = |(x, y): &(f64, f64)| format!("{:.1},{:.1} ", across.position(*x), 100.0 - up.position(*y));
    let class = |curve: &Curve| format!("curve-{}", curve.style);
    html! {
        svg.chart.curves role="img" aria-label=(plain(label)) {
            @for tick in up.ticks() { line x1="0" x2="100%" y1=(y(tick)) y2=(y(tick)) {} }
            @for tick in across.ticks() {
                line x1=(x(tick)) x2=(x(tick)) y1="0" y2="100%" {}
                @let anchor = match across.position(tick) { ..1.0 => None, 99.0.. => Some("end"), _ => Some("mid") };
                text class=[anchor] x=(x(tick)) y="100%" dy="18" { (texts[0](tick)) }
            }
            @if let Some(mark) = mark { line.mark x1=(x(mark)) x2=(x(mark)) y1="0" y2="100%" {} }
            svg viewBox="0 0 100 100" preserveAspectRatio="none" {
                @for curve in curves {
                    polyline class=(class(curve)) points=(curve.points.iter().map(point).collect::<String>().trim_end()) {}
                }
            }
            @for tick in up.ticks() { text x="4" y=(y(tick)) dy="-4" { (texts[1](tick)) } }
        }
        ul.legend.row {
            @for curve in curves {
                li { svg aria-hidden="true" { polyline class=(class(curve)) points="0,4 32,4" {} } " " (curve.label) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_value_interrupts_a_line() {
        let drawing =
            line(&[(10, Some(0.0)), (11, Some(2.0)), (13, None), (13, Some(1.0)), (14, Some(1.0))], "").into_string();
        assert!(drawing.contains("<polyline points=\"0.0,100.0 25.0,14.0\">"), "{drawing}");
        assert!(drawing.contains("<polyline points=\"75.0,57.0 100.0,57.0\">"), "{drawing}");
    }
}

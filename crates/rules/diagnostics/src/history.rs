//! Values of the past, at fixed steps of time.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use crate::{HOUR_MS, MINUTE_MS, Traffic};

/// A value of a line chart.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Point {
    /// The time, in milliseconds since 1970.
    pub at_ms: i64,
    /// The value, in the unit of the chart.
    pub value: f64,
}

/// The last 24 hours, in half hours.
pub(crate) type Day = Series<{ 30 * MINUTE_MS }, 48>;
/// The last hour, in steps of 5 minutes.
pub(crate) type Hour = Series<{ 5 * MINUTE_MS }, 13>;

/// A value for each of the last `STEPS` multiples of `STEP_MS`.
/// Samples share the values, and a series of zeros allocates nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Series<const STEP_MS: i64, const STEPS: usize> {
    /// The newest step, counted from 1970.
    newest: u32,
    len: u32,
    /// Oldest first, with NaN for an unknown value. `None` if all values are 0.
    values: Option<Arc<[f32]>>,
}

impl<const STEP_MS: i64, const STEPS: usize> Series<STEP_MS, STEPS> {
    /// Whether a new step began after `before_ms`, up to `now_ms`.
    pub(crate) fn is_due(before_ms: i64, now_ms: i64) -> bool {
        now_ms / STEP_MS > before_ms / STEP_MS
    }

    /// Returns the series with a value for the step of `now_ms`. Skipped steps are unknown.
    /// Ignores a time before the newest step.
    pub(crate) fn with(&self, now_ms: i64, value: Option<f64>) -> Self {
        let step = u32::try_from(now_ms / STEP_MS).unwrap_or(0);
        if step <= self.newest || (self.len == 0 && value.is_none()) {
            return self.clone();
        }
        let skipped = if self.len == 0 { 0 } else { ((step - self.newest - 1) as usize).min(STEPS) };
        let count = self.len as usize + skipped + 1;
        let len = count.min(STEPS);
        let all = self.values().chain(std::iter::repeat_n(f32::NAN, skipped));
        let kept = all.chain([value.map_or(f32::NAN, |value| value as f32)]).skip(count - len);
        let values = kept.clone().any(|value| value != 0.0).then(|| kept.collect());
        Series { newest: step, len: len as u32, values }
    }

    fn values(&self) -> impl Iterator<Item = f32> + Clone {
        (0..self.len as usize).map(|index| self.values.as_ref().map_or(0.0, |values| values[index]))
    }

    /// Returns the known values, oldest first.
    pub(crate) fn points(&self) -> impl Iterator<Item = Point> {
        let steps = i64::from(self.newest) + 1 - i64::from(self.len)..;
        let known = self.values().zip(steps).filter(|(value, _)| !value.is_nan());
        known.map(|(value, step)| Point { at_ms: step * STEP_MS, value: value.into() })
    }
}

/// The traffic of single samples, for the time in which [`Day`] has too few points for a chart.
#[derive(Clone, Debug, Default)]
pub(crate) struct FirstHours {
    /// The time of the first sample. Its rates cover an unknown time, so they are left out.
    since_ms: Option<i64>,
    /// Oldest first. Empty after [`FirstHours::SPAN_MS`].
    rates: Vec<(i64, Traffic)>,
}

impl FirstHours {
    const SPAN_MS: i64 = 2 * HOUR_MS;
    /// Longer than the shortest window of a rate, so that no point repeats the previous measurement.
    const STEP_MS_MIN: i64 = 4_500;
    /// A step is at least this part of the age, which limits the points to 200.
    const STEPS_PER_AGE: i64 = 40;

    /// Adds the rates of a sample if a step has passed.
    pub(crate) fn with(mut self, traffic: Option<Traffic>, now_ms: i64) -> FirstHours {
        let since_ms = *self.since_ms.get_or_insert(now_ms);
        let age_ms = now_ms.saturating_sub(since_ms);
        let last_ms = self.rates.last().map_or(since_ms, |(at_ms, _)| *at_ms);
        let is_due = now_ms.saturating_sub(last_ms) >= Self::STEP_MS_MIN.max(age_ms / Self::STEPS_PER_AGE);
        if age_ms > Self::SPAN_MS {
            self.rates = Vec::new();
        } else if is_due && let Some(traffic) = traffic {
            // The first rate covers the time since the first sample, so it already makes a line.
            let start = self.rates.is_empty().then_some(since_ms);
            self.rates.extend(start.into_iter().chain([now_ms]).map(|at_ms| (at_ms, traffic)));
        }
        self
    }

    /// Returns a rate of each step, oldest first.
    pub(crate) fn points(&self, rate: fn(Traffic) -> f64) -> Vec<Point> {
        self.rates.iter().map(|&(at_ms, traffic)| Point { at_ms, value: rate(traffic) }).collect()
    }
}

/// Combines the points of several lines that have the same time. Returns them oldest first.
pub(crate) fn combined(points: impl Iterator<Item = Point>, combine: fn(f64, f64) -> f64) -> Vec<Point> {
    let mut line: Vec<Point> = Vec::new();
    for point in points {
        match line.binary_search_by_key(&point.at_ms, |known| known.at_ms) {
            Ok(index) => line[index].value = combine(line[index].value, point.value),
            Err(index) => line.insert(index, point),
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    type Short = Series<10, 3>;

    fn series(values: &[(i64, f64)]) -> Short {
        values.iter().fold(Short::default(), |series, (at_ms, value)| series.with(*at_ms, Some(*value)))
    }

    fn points(series: &Short) -> Vec<(i64, f64)> {
        series.points().map(|point| (point.at_ms, point.value)).collect()
    }

    #[test]
    fn a_series_keeps_the_first_value_of_its_newest_steps() {
        let series = series(&[(10, 1.0), (21, 2.0), (29, 9.0), (30, 3.0), (45, 4.0)]);
        assert_eq!(points(&series), [(20, 2.0), (30, 3.0), (40, 4.0)]);
    }

    #[test]
    fn skipped_steps_have_no_point() {
        assert_eq!(points(&series(&[(10, 1.0), (30, 3.0)])), [(10, 1.0), (30, 3.0)]);
        assert_eq!(points(&series(&[(10, 1.0), (9_000, 3.0), (20, 5.0)])), [(9_000, 3.0)]);
    }

    #[test]
    fn the_first_hours_have_at_most_200_points() {
        let mut first = FirstHours::default();
        for now_ms in (0..=FirstHours::SPAN_MS).step_by(500) {
            first = first.with(Some(Traffic::default()), now_ms);
        }
        assert!((100..=200).contains(&first.rates.len()), "{}", first.rates.len());
    }

    #[test]
    fn zeros_need_no_memory() {
        let series = series(&[(10, 1.0), (20, 0.0), (30, 0.0), (40, 0.0)]);
        assert_eq!((points(&series).len(), series.values), (3, None));
    }
}

//! Counts, sizes, durations and times in the language and the time zone of a reader.

use std::str::FromStr;

use chrono::{DateTime, Datelike, FixedOffset, Offset, SecondsFormat, Utc};
use diagnostics::advice::{self, ENGLISH_UNITS, grouped, sized};
use maud::{Html, ToHtml, html};

use crate::texts::t;

/// The units of a duration, for [`diagnostics::advice::duration`].
pub const KOREAN_UNITS: [&str; 5] = ["일", "일", "시간", "분", "초"];
pub(crate) const SECOND_MS: i64 = 1000;
pub(crate) const MINUTE_MS: i64 = 60 * SECOND_MS;
pub(crate) const HOUR_MS: i64 = 60 * MINUTE_MS;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;
/// The end of the year 9999. Producers can send any timestamp, but HTML and RFC 3339 have no later dates.
const TIME_MS_MAX: i64 = 253_402_214_400_000;

/// A language of the console.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Language {
    #[default]
    English,
    Korean,
}

impl Language {
    /// Returns the tag of BCP 47.
    pub(crate) fn tag(self) -> &'static str {
        match self {
            Language::English => "en",
            Language::Korean => "ko",
        }
    }

    /// Reads a tag such as `ko-KR`.
    pub(crate) fn of_tag(tag: &str) -> Option<Language> {
        let primary = tag.trim().split('-').next()?;
        [Language::English, Language::Korean].into_iter().find(|language| language.tag().eq_ignore_ascii_case(primary))
    }
}

/// The smallest unit that a time shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precision {
    Minute,
    Second,
    Millisecond,
}

/// All that formats depend on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Locale {
    pub(crate) language: Language,
    /// The distance of the time zone from UTC, positive in the east.
    pub(crate) offset_minutes: i32,
    /// The time of the request, in milliseconds since 1970.
    pub(crate) now_ms: i64,
}

impl Locale {
    /// Formats an integer: `9,000,000`.
    pub(crate) fn count(&self, count: impl TryInto<i128>) -> String {
        grouped(count.try_into().unwrap_or(i128::MAX))
    }

    /// Formats a number of messages: `898`, or `up to 898`.
    pub(crate) fn amount(&self, count: admin::Count) -> Html {
        let number = self.count(count.messages);
        if count.is_exact { number.to_html() } else { t!(self, "up to {number}", number = number) }
    }

    /// Formats a size in decimal units: `20.4 GB`.
    pub(crate) fn bytes(&self, bytes: impl TryInto<i128>) -> String {
        sized(bytes.try_into().unwrap_or(i128::MAX) as f64)
    }

    /// Formats bytes per second: `12.0 MB/s`.
    pub(crate) fn byte_rate(&self, bytes_per_second: f64) -> String {
        sized(bytes_per_second) + "/s"
    }

    /// Formats a rate without its unit: `1,240`, `2.5`, `0.04`. A positive rate never appears as 0.
    pub(crate) fn rate(&self, rate: f64) -> String {
        advice::rate(rate)
    }

    /// Formats a fraction: `92 %` for 0.92.
    pub(crate) fn percent(&self, fraction: f64) -> String {
        let space = if self.language == Language::Korean { "" } else { " " };
        format!("{:.0}{space}%", fraction * 100.0)
    }

    /// Formats a duration with at most two units: `41 s`, `3 h 10 min`, `11 days`. A negative duration is 0.
    pub(crate) fn duration(&self, ms: i64) -> String {
        advice::duration(ms, if self.language == Language::Korean { KOREAN_UNITS } else { ENGLISH_UNITS })
    }

    /// Formats the change of a duration: `+1 h`, `−18 min`.
    pub(crate) fn signed_duration(&self, ms: i64) -> String {
        let sign = match ms.signum() {
            1 => "+",
            -1 => "−",
            _ => "",
        };
        format!("{sign}{}", self.duration(ms.saturating_abs()))
    }

    /// Returns the name of the time zone: `UTC`, `UTC+9`, `UTC−3:30`.
    pub(crate) fn zone(&self) -> String {
        let sign = if self.offset_minutes < 0 { '−' } else { '+' };
        match (self.offset_minutes.abs() / 60, self.offset_minutes.abs() % 60) {
            (0, 0) => "UTC".to_owned(),
            (hours, 0) => format!("UTC{sign}{hours}"),
            (hours, minutes) => format!("UTC{sign}{hours}:{minutes:02}"),
        }
    }

    fn offset(&self) -> FixedOffset {
        FixedOffset::east_opt(self.offset_minutes * 60).unwrap_or(Utc.fix())
    }

    fn local(&self, ms: i64) -> Option<DateTime<FixedOffset>> {
        if !(0..TIME_MS_MAX).contains(&ms) {
            return None;
        }
        let time = DateTime::from_timestamp_millis(ms)?;
        Some(time.with_timezone(&self.offset()))
    }

    /// Formats a time. Today shows only the clock, and this year omits the year.
    /// A time without a date appears as a number.
    pub(crate) fn time_text(&self, ms: i64, precision: Precision) -> String {
        let (Some(time), Some(now)) = (self.local(ms), self.local(self.now_ms)) else { return ms.to_string() };

        let date = match (self.language, time.year() == now.year()) {
            _ if time.date_naive() == now.date_naive() => "",
            (Language::English, true) => "%-d %b ",
            (Language::English, false) => "%-d %b %Y ",
            (Language::Korean, true) => "%-m월 %-d일 ",
            (Language::Korean, false) => "%Y년 %-m월 %-d일 ",
        };
        let clock = match precision {
            Precision::Minute => "%H:%M",
            Precision::Second => "%H:%M:%S",
            Precision::Millisecond => "%H:%M:%S%.3f",
        };

        format!("{}{}", time.format(date), time.format(clock))
    }

    /// Returns a `<time>` element.
    pub(crate) fn time(&self, ms: i64, precision: Precision) -> Html {
        let exact = self.local(ms).map(|time| time.to_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true));
        html! {
            @if let Some(exact) = exact { time datetime=(exact) { (self.time_text(ms, precision)) } } @else { (ms) }
        }
    }

    /// Formats a time for commands and files: `2026-12-18T00:00:00.000+09:00`.
    pub(crate) fn iso(&self, ms: i64) -> String {
        self.local(ms).map_or_else(|| ms.to_string(), |time| time.to_rfc3339_opts(SecondsFormat::Millis, false))
    }

    /// Formats the value of an `<input type="datetime-local">`.
    pub(crate) fn input_time(&self, ms: i64) -> String {
        self.local(ms).map(|time| time.format("%Y-%m-%dT%H:%M:%S").to_string()).unwrap_or_default()
    }

    /// Reads a time as milliseconds since 1970. A time without a zone is in the reader's.
    pub(crate) fn parse_time(&self, text: &str) -> Option<i64> {
        let parse = |text: &str| admin::units::parse_time(text, self.offset());
        // In a query, the bare `+` of a zone arrives as a space.
        parse(text).or_else(|| text.rsplit_once(' ').and_then(|(time, zone)| parse(&format!("{time}+{zone}"))))
    }

    /// Returns a figure, or the word `unknown`.
    pub(crate) fn known(&self, figure: Option<impl ToHtml>) -> Html {
        figure.map_or_else(|| self.unknown(), |figure| figure.to_html())
    }

    /// Returns the word for a figure that the broker cannot know.
    pub(crate) fn unknown(&self) -> Html {
        html! { span.quiet { (t!(self, "unknown")) } }
    }
}

/// Reads a typed number, also as the pages show it: `−1,440.5`. A comma must separate thousands, because `1,5` can
/// mean 1.5.
pub(crate) fn parse_number<T: FromStr>(text: &str) -> Option<T> {
    let text = text.trim().replace('−', "-");
    let unsigned = text.trim_start_matches(['+', '-']);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let is_grouped = match whole.split_once(',') {
        Some((first, rest)) => matches!(first.parse(), Ok(1..=999)) && rest.split(',').all(|group| group.len() == 3),
        None => true,
    };

    let plain = text.replace(',', "");
    let is_finite = plain.parse().is_ok_and(f64::is_finite);
    if is_grouped && is_finite && !fraction.contains(',') { plain.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_number_can_have_commas_only_between_thousands() {
        let integers = ["1440", " 1,440 ", "1,000,000", "−1,440", "+7"].map(parse_number::<i64>);
        assert_eq!(integers, [1440, 1440, 1_000_000, -1440, 7].map(Some));
        assert_eq!(parse_number("1,440.5"), Some(1440.5));
        for text in ["1,5", "0,500", "1234,567", "1,,000", ",100", "1.000,5", "1 000", "inf", "NaN", ""] {
            assert_eq!(parse_number::<f64>(text), None, "{text}");
        }
    }

    /// 18 December 2026, 14:32:10 in Seoul.
    const NOW_MS: i64 = 1_797_571_930_000;
    const ENGLISH: Locale = Locale { language: Language::English, offset_minutes: 540, now_ms: NOW_MS };
    const KOREAN: Locale = Locale { language: Language::Korean, ..ENGLISH };

    #[test]
    fn numbers_are_rounded_before_their_unit_is_chosen() {
        assert_eq!([0, 999, -1000, 9_000_000].map(|count| ENGLISH.count(count)), ["0", "999", "−1,000", "9,000,000"]);
        let sizes = [0, 999, 99_960, 999_600, 20_400_000_000_i64].map(|bytes| ENGLISH.bytes(bytes));
        assert_eq!(sizes, ["0 B", "999 B", "100 kB", "1.0 MB", "20.4 GB"]);
        let rates = [0.0, 0.001, 0.04, 0.999, 2.5, 9.99, 1240.4].map(|rate| ENGLISH.rate(rate));
        assert_eq!(rates, ["0", "< 0.01", "0.04", "1", "2.5", "10", "1,240"]);
    }

    #[test]
    fn a_duration_has_at_most_two_units() {
        let durations = [-5, 17, 41_900, 190 * MINUTE_MS, HOUR_MS, DAY_MS, 36 * HOUR_MS, 270 * HOUR_MS];
        let english = ["0 s", "17 ms", "41 s", "3 h 10 min", "1 h", "1 day", "1 day 12 h", "11 days"];
        assert_eq!(durations.map(|ms| ENGLISH.duration(ms)), english);
        assert_eq!(KOREAN.signed_duration(-190 * MINUTE_MS), "−3시간 10분");
    }

    #[test]
    fn a_time_shows_its_date_unless_it_is_today_in_the_zone() {
        let times = [NOW_MS - 14 * HOUR_MS, NOW_MS - 15 * HOUR_MS, NOW_MS - 365 * DAY_MS, i64::MAX];
        let english = ["00:32", "17 Dec 23:32", "18 Dec 2025 14:32", "9223372036854775807"];
        assert_eq!(times.map(|ms| ENGLISH.time_text(ms, Precision::Minute)), english);
        assert_eq!(KOREAN.time_text(times[1], Precision::Millisecond), "12월 17일 23:32:10.000");
        assert_eq!([ENGLISH.zone(), Locale { offset_minutes: -210, ..ENGLISH }.zone()], ["UTC+9", "UTC−3:30"]);
    }

    #[test]
    fn a_formatted_time_can_be_read_again() {
        assert_eq!(ENGLISH.parse_time(&ENGLISH.input_time(NOW_MS)), Some(NOW_MS));
        assert_eq!(Locale::default().parse_time(&ENGLISH.iso(NOW_MS + 1)), Some(NOW_MS + 1));
        assert_eq!(ENGLISH.parse_time("2026-12-18T14:32"), Some(NOW_MS - 10_000));
        assert_eq!(ENGLISH.parse_time(&NOW_MS.to_string()), Some(NOW_MS));
        assert_eq!(ENGLISH.parse_time("yesterday"), None);
    }
}

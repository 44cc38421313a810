//! The language, the colours and the time zone of a browser. Cookies store them, so the broker keeps nothing.

use axum::http::HeaderMap;

use crate::locale::{DAY_MS, Language};
use crate::login::with_cookie;
use crate::prelude::*;
use crate::routes::Access;
use crate::safety::{cookies, header_text};

pub(crate) const PATH: &str = "/preferences";
const THEMES: [&str; 2] = ["light", "dark"];
const UTC: &str = "utc";
/// No time zone is further from UTC.
const OFFSET_MINUTES_MAX: i32 = 14 * 60;

/// The choices of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Preferences {
    language: Language,
    /// `None` follows the operating system.
    pub(crate) theme: Option<&'static str>,
    /// The zone of the browser, which the script reports. Without the script it is UTC.
    browser_offset_minutes: i32,
    prefers_utc: bool,
}

impl Preferences {
    /// Reads the cookies. Without a choice of the reader, `Accept-Language` determines the language.
    pub(crate) fn of(headers: &HeaderMap) -> Preferences {
        let accepted = || accepted_language(header_text(headers, "accept-language")?);
        let offset = cookies(headers, "offset").find_map(|minutes| minutes.parse().ok());
        Preferences {
            language: cookies(headers, "language").find_map(Language::of_tag).or_else(accepted).unwrap_or_default(),
            theme: cookies(headers, "theme").find_map(theme),
            browser_offset_minutes: offset
                .filter(|minutes| (-OFFSET_MINUTES_MAX..=OFFSET_MINUTES_MAX).contains(minutes))
                .unwrap_or(0),
            prefers_utc: cookies(headers, "zone").any(|zone| zone == UTC),
        }
    }

    pub(crate) fn locale(&self, now_ms: i64) -> Locale {
        let offset_minutes = if self.prefers_utc { 0 } else { self.browser_offset_minutes };
        Locale { language: self.language, offset_minutes, now_ms }
    }
}

fn theme(name: &str) -> Option<&'static str> {
    THEMES.into_iter().find(|theme| theme.eq_ignore_ascii_case(name))
}

/// Returns the language of the console with the highest weight in `Accept-Language`.
fn accepted_language(header: &str) -> Option<Language> {
    let weighted = header.split(',').filter_map(|item| {
        let (tag, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        Some((Language::of_tag(tag)?, weight.trim().strip_prefix("q=")?.parse::<f32>().ok()?))
    });
    weighted.filter(|(_, weight)| *weight > 0.0).min_by(|a, b| b.1.total_cmp(&a.1)).map(|(language, _)| language)
}

pub(crate) fn routes(routes: &mut Routes) {
    routes.page(PATH, show);
    routes.form(PATH, save).access = Access::Read;
}

#[derive(Deserialize)]
struct Outcome {
    saved: Option<String>,
}

async fn show(cx: Context, outcome: Outcome) -> Result<Response> {
    let chosen = cx.preferences();
    let browser = Locale { offset_minutes: chosen.browser_offset_minutes, ..*cx }.zone();
    let themes = [("system", t!(cx, "As in the system")), ("light", t!(cx, "Light")), ("dark", t!(cx, "Dark"))];
    let zones = [("browser", t!(cx, "{zone}, as in this browser", zone = browser)), (UTC, html! { "UTC" })];

    let fields = html! {
        label {
            (t!(cx, "Language")) " "
            select name="language" {
                @for (language, text) in [(Language::English, "English"), (Language::Korean, "한국어")] {
                    option value=(language.tag()) lang=(language.tag()) selected[language == cx.language] { (text) }
                }
            }
        }
        (ui::select(t!(cx, "Colours"), "theme", chosen.theme.unwrap_or("system"), themes))
        (ui::select(t!(cx, "Times in"), "zone", if chosen.prefers_utc { UTC } else { "browser" }, zones))
        button.main { (t!(cx, "Save preferences")) }
    };

    let body = html! {
        h1 { (t!(cx, "Preferences")) }
        @if outcome.saved.is_some() { p.note role="status" { (t!(cx, "This browser now uses your preferences.")) } }
        (ui::post_form(&cx, &Url::new(PATH), "fields tall", fields))
    };
    Ok(Page::new(Section::Other, t!(cx, "Preferences"), body).respond(&cx))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Choices {
    language: String,
    theme: String,
    zone: String,
}

async fn save(cx: Context, choices: Choices) -> Result<Response> {
    let cookies = [
        ("language", Language::of_tag(&choices.language).map(Language::tag)),
        ("theme", theme(&choices.theme)),
        ("zone", choices.zone.eq_ignore_ascii_case(UTC).then_some(UTC)),
    ];

    let mut response = redirect(Url::new(PATH).with("saved", "yes"));
    for (name, value) in cookies {
        // The age 0 deletes the cookie.
        let age_ms = if value.is_some() { 365 * DAY_MS } else { 0 };
        response = with_cookie(&cx, response, name, value.unwrap_or_default(), age_ms);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_known_language_with_the_highest_weight_wins() {
        let headers = ["ko-KR,ko;q=0.9,en;q=0.8", "de, en;q=0.5, KO; q=0.7", "en,ko", "ko;q=0", "kok, *"];
        let korean = Some(Language::Korean);
        let english = Some(Language::English);
        assert_eq!(headers.map(accepted_language), [korean, korean, english, None, None]);
    }
}

//! The language of the advice in `yeoul lag` and `yeoul status`. The console has the translations.

use diagnostics::advice::Phrase;

use crate::commands::status::korean;
use crate::profiles::variable;

/// The sentences that the console lacks.
const KOREAN: [(&str, &str); 4] = [
    ("A broker has refused some clients.", "브로커가 일부 클라이언트를 거부했습니다."),
    ("Alternative", "다른 방법"),
    ("Clients can work.", "클라이언트가 동작할 수 있습니다."),
    ("Clients fail.", "클라이언트가 실패합니다."),
];

/// A language of the text output.
#[derive(Clone, Copy, PartialEq)]
pub enum Language {
    English,
    Korean,
}

impl Language {
    /// Reads the locale's variables in the order of POSIX.
    pub fn of_user() -> Language {
        let locale = ["LC_ALL", "LC_MESSAGES", "LANG"].into_iter().find_map(variable).unwrap_or_default();
        if locale.split(['_', '.']).next() == Some("ko") { Language::Korean } else { Language::English }
    }

    /// Translates a text. It stays English without a translation.
    pub fn say(self, text: &str, phrases: &[Phrase]) -> String {
        if self == Language::English {
            return text.to_owned();
        }

        let own =
            KOREAN.iter().chain(korean::TEXTS).find(|(english, _)| *english == text).map(|(_, translated)| *translated);
        console::in_korean(text, phrases).unwrap_or_else(|| own.unwrap_or(text).to_owned())
    }
}

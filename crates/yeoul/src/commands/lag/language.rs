//! The language of the advice in `yeoul lag` and `yeoul status`. The translations are in the console's `ko.po`.

use diagnostics::advice::Phrase;

use crate::profiles::variable;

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

        console::in_korean(text, phrases).unwrap_or_else(|| text.to_owned())
    }
}

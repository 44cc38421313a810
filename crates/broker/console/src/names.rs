//! Shows and compares names that clients chose. A group id can be any string of up to 32,767 bytes.

use maud::{Html, ToHtml};
use text::printable;

/// Shows a name on one line. A long name is cut, and a blank name gets quotation marks.
pub(crate) fn name(text: &str) -> Html {
    printable(text).to_html()
}

/// Returns the position of `part` in `text`. The case of ASCII letters does not matter.
pub(crate) fn position(text: &str, part: &str) -> Option<usize> {
    if part.len() > text.len() {
        None
    } else if text.bytes().chain(part.bytes()).any(|byte| byte.is_ascii_uppercase()) {
        text.to_ascii_lowercase().find(&part.to_ascii_lowercase())
    } else {
        text.find(part)
    }
}

/// Whether `text` contains `part`. The case of ASCII letters does not matter.
pub(crate) fn contains(text: &str, part: &str) -> bool {
    part.is_empty() || position(text, part).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_shows_hidden_characters_and_blanks() {
        assert_eq!(name("a\u{202e}b\n\0<한").into_string(), "a\\u{202e}b\\n\\u{0}&lt;한");
        assert_eq!([name("").into_string(), name("a ").into_string()], ["“”", "“a ”"]);
    }

    #[test]
    fn a_filter_ignores_case() {
        assert_eq!(position("주문-Orders", "oRD"), Some(7));
        assert!(contains("", "") && !contains("orders", "x"));
    }
}

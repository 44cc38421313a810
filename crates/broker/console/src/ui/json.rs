//! Colors JSON (pure). It only wraps parts of the text in elements, so digits, escapes and repeated names stay as they
//! are.

use std::ops::Range;

use maud::{Html, html};
use serde::de::IgnoredAny;
use text::visible;

/// Later tokens get no color, because an element can be 25 times as large as its token.
const TOKENS_MAX: usize = 1000;

/// A text with the classes of its tokens.
pub(crate) struct Colored<'a> {
    text: &'a str,
    tokens: Vec<(Range<usize>, &'static str)>,
}

impl<'a> Colored<'a> {
    /// Returns the text without colors.
    pub(crate) fn plain(text: &'a str) -> Colored<'a> {
        Colored { text, tokens: Vec::new() }
    }

    /// Colors an object or an array, also if its end is cut off. Other text stays plain.
    pub(crate) fn json(text: &'a str) -> Colored<'a> {
        let is_json = text.trim_start().starts_with(['{', '['])
            && serde_json::from_str::<IgnoredAny>(text).err().is_none_or(|error| error.is_eof());
        let first = if is_json { next_token(text, 0) } else { None };
        let tokens = std::iter::successors(first, |(last, _)| next_token(text, last.end));
        Colored { text, tokens: tokens.take(TOKENS_MAX).collect() }
    }

    /// Shows a range of bytes. It can start or end within a token, but not within a character.
    pub(crate) fn part(&self, range: Range<usize>) -> Html {
        let mut spans = Vec::new();
        let mut at = range.start;
        for (token, class) in &self.tokens {
            let start = token.start.max(at);
            let end = token.end.min(range.end);
            if start < end {
                let gap = visible(&self.text[at..start]);
                let text = visible(&self.text[start..end]);
                spans.push(html! { (gap) span class=(class) { (text) } });
                at = end;
            }
        }
        html! { @for span in spans { (span) } (visible(&self.text[at..range.end])) }
    }
}

fn next_token(text: &str, from: usize) -> Option<(Range<usize>, &'static str)> {
    let is_separator = |character: char| "{}[],: \t\r\n".contains(character);
    let start = from + text[from..].find(|character| !is_separator(character))?;
    let rest = &text[start..];
    let is_string = rest.starts_with('"');
    let bytes = if is_string { string_bytes(rest) } else { rest.find(is_separator) }.unwrap_or(rest.len());

    let class = if is_string {
        if rest[bytes..].trim_start().starts_with(':') { "json-key" } else { "json-string" }
    } else if rest.starts_with(['t', 'f', 'n']) {
        "json-word"
    } else {
        "json-number"
    };
    Some((start..start + bytes, class))
}

/// Returns the length of the string at the start of JSON, with its quotation marks.
/// `None` if there is no complete string.
pub(crate) fn string_bytes(json: &str) -> Option<usize> {
    let mut is_escaped = false;
    let ends = |byte: u8| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    };
    json.strip_prefix('"')?.bytes().position(ends).map(|end| end + 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::texts::plain;

    #[test]
    fn colors_change_no_character_of_any_part_of_any_start() {
        let json = r#"{"a":12345678901234567890.10e-7, "a" :["</span><b>&lt;울\\","\":",null]}"#;
        for text in (0..=json.len()).filter_map(|end| json.get(..end)) {
            for (start, _) in text.char_indices() {
                assert_eq!(plain(&Colored::json(text).part(start..text.len())), &text[start..]);
            }
        }
    }

    #[test]
    fn only_json_has_colors() {
        let classes = |text| Vec::from_iter(Colored::json(text).tokens.into_iter().map(|(_, class)| class));
        assert_eq!(classes(r#"{"a": [-1, true, "cu"#), ["json-key", "json-number", "json-word", "json-string"]);
        assert!(classes("[INFO] 3 orders").is_empty());
    }
}

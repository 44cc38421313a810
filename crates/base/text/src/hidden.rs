//! Writes hidden characters as escapes, such as `\n` and `\u{202e}`.

use std::borrow::Cow;

/// The longest name that [`printable`] shows in full. Each topic name fits.
const NAME_CHARS_MAX: usize = 250;

/// Whether a character is invisible or changes the direction of text, so that one name could look like another.
pub fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}')
}

/// Shows a name on one line. Hidden characters become escapes, a name is cut after 250 characters, and a blank name
/// gets quotation marks.
pub fn printable(name: &str) -> String {
    let (start, ellipsis) = cut(name, NAME_CHARS_MAX);
    let shown = escaped(start);
    if shown.is_empty() || shown.trim() != shown { format!("“{shown}”{ellipsis}") } else { shown + ellipsis }
}

/// Shows the first `chars_max` characters on one line, and `…` if there are more. An escape counts as one character,
/// and has at most 8 bytes.
pub fn excerpt(text: &str, chars_max: usize) -> String {
    let (start, ellipsis) = cut(text, chars_max);
    escaped(start) + ellipsis
}

/// Shows a whole text on one line. Hidden characters become escapes.
pub fn escaped(text: &str) -> String {
    escape_where(text, is_hidden).into_owned()
}

/// Shows a whole text with its line feeds and tabs. All other hidden characters become escapes.
pub fn visible(text: &str) -> Cow<'_, str> {
    escape_where(text, |character| is_hidden(character) && !matches!(character, '\n' | '\t'))
}

fn escape_where(text: &str, needs_escape: fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }

    let mut shown = String::new();
    for character in text.chars() {
        if needs_escape(character) { shown.extend(character.escape_default()) } else { shown.push(character) }
    }
    Cow::Owned(shown)
}

/// Returns the start of a text, and the mark for the omitted rest.
fn cut(text: &str, chars_max: usize) -> (&str, &'static str) {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => (&text[..end], "…"),
        None => (text, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_shows_hidden_characters_and_blanks() {
        assert_eq!(printable("a\u{202e}b\n\0한"), r"a\u{202e}b\n\u{0}한");
        assert_eq!(["", "a "].map(printable), ["“”", "“a ”"]);
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!(printable(&"한".repeat(250)), "한".repeat(250));
        assert_eq!(printable(&"한".repeat(251)), "한".repeat(250) + "…");
        assert_eq!(excerpt("한\n글", 2), r"한\n…");
        assert_eq!(excerpt("", 2), "");
    }

    #[test]
    fn only_a_text_of_several_lines_keeps_line_feeds_and_tabs() {
        assert_eq!(visible("a\n\tb\r"), "a\n\tb\\r");
        assert_eq!(escaped("a\n\tb\r"), r"a\n\tb\r");
    }
}

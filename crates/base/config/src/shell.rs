//! Words for the commands that Yeoul suggests.

/// Quotes a word if necessary. Any client can choose the name of a group, and an operator copies the commands into a
/// shell.
///
/// The result has no control characters: they become escapes in `$'…'`, which bash and zsh read.
pub fn shell_word(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|letter| letter.is_alphanumeric() || "/._-:,".contains(letter)) {
        return word.to_owned();
    }
    if word.contains(char::is_control) {
        let escaped =
            |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte).into() } else { format!("\\x{byte:02x}") };
        return format!("$'{}'", word.bytes().map(escaped).collect::<String>());
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_word_with_special_characters_is_quoted() {
        assert_eq!(shell_word("/tmp/여울-1"), "/tmp/여울-1");
        assert_eq!(shell_word("a'; rm"), r"'a'\''; rm'");
        assert_eq!(shell_word(""), "''");
        assert_eq!(shell_word("a\u{1b}'b"), r"$'a\x1b\x27b'");
    }
}

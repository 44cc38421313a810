//! Words for the commands that Yeoul suggests.

use crate::is_hidden;

/// Quotes a word for a POSIX shell, if necessary.
///
/// Hidden characters become escapes in `$'…'`, so that the reader sees all that the shell receives. NUL becomes U+FFFD.
pub fn shell_word(word: &str) -> String {
    if word.contains(is_hidden) {
        return format!("$'{}'", word.chars().map(escape).collect::<String>());
    }
    if is_plain(word) {
        return word.to_owned();
    }

    // The shell fish reads a backslash before an apostrophe as an escape, also within apostrophes.
    if word.ends_with('\\') || word.contains(r"\'") {
        return word.split('\\').map(shell_word).collect::<Vec<_>>().join(r"\\");
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Whether a word needs no quotes. In zsh, a leading `=` expands to the path of a program.
fn is_plain(word: &str) -> bool {
    let is_ordinary = |character: char| character.is_ascii_alphanumeric() || "-_.,:/=+@".contains(character);
    !word.is_empty() && !word.starts_with('=') && word.chars().all(is_ordinary)
}

/// Writes a character for `$'…'`.
fn escape(character: char) -> String {
    // No argument can contain NUL. Bash would end the word there, and its start can name another group or user.
    if character == '\0' {
        return char::REPLACEMENT_CHARACTER.to_string();
    }

    // A shell without `$'…'`, such as dash, would end the word at `\'` and run the rest.
    if is_hidden(character) || matches!(character, '\'' | '\\') {
        return character.to_string().bytes().map(|byte| format!("\\{byte:03o}")).collect();
    }
    character.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_word_with_special_characters_is_quoted() {
        assert_eq!(shell_word("User:CN=a,O=b"), "User:CN=a,O=b");
        assert_eq!(shell_word("a'; rm"), r"'a'\''; rm'");
        assert_eq!(shell_word(""), "''");
    }

    #[test]
    fn a_shell_reads_a_quoted_word_unchanged() {
        let words =
            ["a.b:9092", "", "a b", "it's", "$(id)`id`;*", "~", "=x", "a\n1'\\", "\u{202e}한", "!!", r"a\'; b\"];
        let script = format!("printf '%s\\0' {}", words.map(shell_word).join(" "));
        assert!(!script.contains(is_hidden));
        match std::process::Command::new("bash").args(["-c", &script]).output() {
            Ok(output) => assert_eq!(String::from_utf8(output.stdout).unwrap(), words.join("\0") + "\0"),
            // The Rust tests must pass without other programs. CI has bash, because its scripts need it.
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::NotFound),
        }
    }

    #[test]
    fn no_shell_can_read_an_apostrophe_as_escaped() {
        assert_eq!(shell_word("\n'; id #"), r"$'\012\047; id #'");
        assert_eq!(shell_word(r"a\'; id #"), r"a\\''\''; id #'");
    }

    #[test]
    fn a_name_with_nul_does_not_become_its_start() {
        assert_eq!(shell_word("billing\0x"), "$'billing\u{fffd}x'");
    }
}

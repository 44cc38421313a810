//! Command lines that a reader can copy into a shell.

use std::fmt;

use maud::{Markup, html};

use crate::context::Context;
use crate::locale::Locale;
use crate::names::{is_hidden, visible};
use crate::texts::t;

/// A call of a `yeoul` tool for this cluster.
#[derive(Clone, Debug)]
pub(crate) struct Command(String);

impl Command {
    /// Starts a command with the options that connect the tool to this cluster.
    pub(crate) fn new(cx: &Context, tool: &str) -> Command {
        let command = Command(format!("yeoul {tool}")).option("--bootstrap-server", cx.bootstrap_server());
        if cx.clients_need_settings() { command.option("--command-config", "client.properties") } else { command }
    }

    /// Appends a word.
    pub(crate) fn flag(self, word: &str) -> Command {
        Command(format!("{} {}", self.0, quoted(word)))
    }

    /// Appends an option with its value.
    pub(crate) fn option(self, name: &str, value: impl ToString) -> Command {
        match value.to_string() {
            // As a separate word, the tool would read the value as another option.
            value if value.starts_with('-') => self.flag(&format!("{name}={value}")),
            value => self.flag(name).flag(&value),
        }
    }

    /// Returns the command with a copy button.
    pub(crate) fn render(&self, locale: &Locale) -> Markup {
        code(locale, &self.0)
    }
}

impl fmt::Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// Quotes a word for a POSIX shell. Hidden characters become escapes, so that the reader sees all that the shell receives.
fn quoted(word: &str) -> String {
    if word.contains(is_hidden) {
        // A shell without `$'…'`, such as dash, would end the word at an escaped apostrophe and run the rest.
        let escape = |character: char| match character.to_string() {
            text if is_hidden(character) || matches!(character, '\'' | '\\') => {
                text.bytes().map(|byte| format!("\\{byte:03o}")).collect()
            }
            text => text,
        };
        format!("$'{}'", word.chars().map(escape).collect::<String>())
    } else if word.starts_with(|c| c != '=')
        && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:/=+@".contains(c))
    {
        word.to_owned()
    } else if word.ends_with('\\') || word.contains(r"\'") {
        // The shell fish reads a backslash before an apostrophe as an escape, also within apostrophes.
        word.split('\\').map(quoted).collect::<Vec<_>>().join(r"\\")
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

/// Returns a block of code with a copy button.
pub(crate) fn code(locale: &Locale, text: impl AsRef<str>) -> Markup {
    html! {
        div.code {
            code { (visible(text.as_ref())) }
            " "
            button.copy type="button" data-done=(t!(locale, "Copied")) hidden { (t!(locale, "Copy")) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_quoted_word_unchanged() {
        let words =
            ["a.b:9092", "", "a b", "it's", "$(id)`id`;*", "~", "=x", "a\n1'\\", "\u{202e}한", "!!", r"a\'; b\"];
        let script = format!("printf '%s\\0' {}", words.map(quoted).join(" "));
        assert!(!script.contains(is_hidden));
        match std::process::Command::new("bash").args(["-c", &script]).output() {
            Ok(output) => assert_eq!(String::from_utf8(output.stdout).unwrap(), words.join("\0") + "\0"),
            // The Rust tests must pass without other programs. CI has bash, because its scripts need it.
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::NotFound),
        }
    }

    #[test]
    fn no_shell_can_read_an_apostrophe_as_escaped() {
        assert_eq!(quoted("\n'; id #"), r"$'\012\047; id #'");
        assert_eq!(quoted(r"a\'; id #"), r"a\\''\''; id #'");
    }

    #[test]
    fn a_value_with_a_hyphen_stays_with_its_option() {
        assert_eq!(Command("x".to_owned()).option("--group", "--all-groups").0, "x --group=--all-groups");
    }
}

//! Command lines that a reader can copy into a shell.

use std::fmt;

use maud::{Html, html};

use super::Colored;
use crate::context::Context;
use crate::locale::Locale;
use crate::texts::t;

/// A call of a `yeoul` tool for this cluster.
#[derive(Clone, Debug)]
pub(crate) struct Command(diagnostics::advice::Command);

impl Command {
    /// Starts a command with the options that connect the tool to this cluster.
    pub(crate) fn new(cx: &Context, tool: &str) -> Command {
        Command(diagnostics::advice::Command::new(tool, &cx.connection()))
    }

    /// Starts a short form, such as `yeoul topics delete orders`. `words` are the noun and its verb.
    pub(crate) fn on_topic(cx: &Context, words: &str, topic: &str) -> Command {
        Command(diagnostics::advice::Command::on_topic(words, topic, &cx.connection()))
    }

    /// Like [`Command::on_topic`], for the group of the address.
    pub(crate) fn on_group(cx: &Context, words: &str) -> Command {
        Command(diagnostics::advice::Command::on_group(words, cx.name(), &cx.connection()))
    }

    /// Appends a word.
    pub(crate) fn flag(self, word: &str) -> Command {
        Command(self.0.flag(word))
    }

    /// Appends an option with its value.
    pub(crate) fn option(self, name: &str, value: impl ToString) -> Command {
        Command(self.0.option(name, value))
    }

    /// Returns the command with a copy button.
    pub(crate) fn render(&self, locale: &Locale) -> Html {
        code(locale, self.to_string())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// Returns the command that equals the change of a preview, folded.
pub(crate) fn terminal(locale: &Locale, command: impl AsRef<str>) -> Html {
    html! { details.command { summary { (t!(locale, "Same change from a terminal")) } (code(locale, command)) } }
}

/// Returns a block of code with a copy button. JSON has colors.
pub(crate) fn code(locale: &Locale, text: impl AsRef<str>) -> Html {
    html! {
        div.code {
            code { (Colored::json(text.as_ref()).part(0..text.as_ref().len())) }
            " "
            button.copy type="button" data-done=(t!(locale, "Copied")) hidden { (t!(locale, "Copy")) }
        }
    }
}

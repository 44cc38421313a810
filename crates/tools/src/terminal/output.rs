//! The only way of a command to standard output and standard error.
//!
//! Other clients choose the names that a command prints. So that a name can neither control the terminal nor forge a
//! line, a [`Printer`] escapes what it prints. Clippy forbids `io::stdout` and `io::stderr` in both crates of commands.
//!
//! | to print | use |
//! |---|---|
//! | one line, with empty lines around it | `writeln!`. A line break inside the line becomes `\n` |
//! | several lines | [`Print::write_lines`] |
//! | a table, or a text of Yeoul's own | [`Print::write_text`] |
//! | records or an export, whose bytes a pipe must get unchanged | [`records`] |
#![expect(clippy::disallowed_methods, reason = "this module wraps both streams")]

use std::fmt::{self, Display};
use std::io::{self, IsTerminal, Stderr, Stdout, Write};

/// A stream that prints hidden characters as escapes.
#[derive(Debug)]
pub struct Printer<W> {
    stream: W,
    escapes: bool,
}

/// Returns standard output.
pub fn stdout() -> Printer<Stdout> {
    Printer { stream: io::stdout(), escapes: true }
}

/// Returns standard error.
pub fn stderr() -> Printer<Stderr> {
    Printer { stream: io::stderr(), escapes: true }
}

/// Returns standard output for the user's data. Only a terminal gets escapes.
pub fn records() -> Printer<Stdout> {
    Printer { stream: io::stdout(), escapes: io::stdout().is_terminal() }
}

/// Sends a sequence that controls the terminal to standard output. It is a constant, so it has no foreign text.
pub fn control(sequence: &'static str) -> io::Result<()> {
    let mut out = io::stdout();
    out.write_all(sequence.as_bytes())?;
    out.flush()
}

impl<W: IsTerminal> Printer<W> {
    /// Whether a person reads the stream.
    pub fn is_terminal(&self) -> bool {
        self.stream.is_terminal()
    }
}

impl Printer<Stderr> {
    /// Moves the cursor to the start of its line.
    pub(super) fn return_cursor(&mut self) -> io::Result<()> {
        self.stream.write_all(b"\r")
    }
}

impl<W: Write> Write for Printer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.escapes {
            return self.stream.write(bytes);
        }

        let mut shown = Vec::with_capacity(bytes.len());
        for chunk in bytes.utf8_chunks() {
            push_escaped(chunk.valid(), &mut shown)?;
            // The next call can complete this character.
            shown.extend(chunk.invalid());
        }
        self.stream.write_all(&shown)?;
        Ok(bytes.len())
    }

    fn write_fmt(&mut self, line: fmt::Arguments<'_>) -> io::Result<()> {
        let mut line = line.to_string();
        if self.escapes {
            let start = line.len() - line.trim_start_matches('\n').len();
            let end = line.trim_end_matches('\n').len().max(start);
            let inside = line[start..end].replace('\n', r"\n");
            line.replace_range(start..end, &inside);
        }
        self.write_all(line.as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// Uses the escapes of JSON, so that a line of JSON keeps its value.
fn push_escaped(text: &str, shown: &mut Vec<u8>) -> io::Result<()> {
    for character in text.chars() {
        if text::is_hidden(character) && !matches!(character, '\n' | '\t') {
            write!(shown, "\\u{:04x}", u32::from(character))?;
        } else {
            shown.extend(character.encode_utf8(&mut [0; 4]).bytes());
        }
    }
    Ok(())
}

/// Prints more than one line.
pub trait Print: Write {
    /// Prints each item as one line.
    fn write_lines(&mut self, lines: impl IntoIterator<Item = impl Display>) -> io::Result<()> {
        for line in lines {
            writeln!(self, "{line}")?;
        }
        Ok(())
    }

    /// Prints a text with its line breaks. Foreign text in it must have none, like the cells of a table.
    fn write_text(&mut self, text: impl Display) -> io::Result<()> {
        self.write_all(text.to_string().as_bytes())
    }
}

impl<W: Write> Print for W {}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const NAME: &str = "x\x1b]0;title\x07\n  yeoul\u{9b}\u{202e}한";

    fn printed(escapes: bool, print: impl Fn(&mut Printer<Vec<u8>>) -> io::Result<()>) -> String {
        let mut printer = Printer { stream: Vec::new(), escapes };
        print(&mut printer).unwrap();
        String::from_utf8(printer.stream).unwrap()
    }

    #[test]
    fn a_name_neither_controls_the_terminal_nor_starts_a_line() {
        let shown = r"x\u001b]0;title\u0007\n  yeoul\u009b\u202e한";
        assert_eq!(
            printed(true, |out| writeln!(out, "\nGroup {NAME}\tis empty.")),
            format!("\nGroup {shown}\tis empty.\n")
        );
        assert_eq!(printed(true, |out| out.write_lines([NAME, ""])), format!("{shown}\n\n"));
    }

    #[test]
    fn a_text_keeps_only_its_line_breaks_and_tabs() {
        assert_eq!(printed(true, |out| out.write_text("a\n\tb\r\x1b\n")), "a\n\tb\\u000d\\u001b\n");
    }

    #[test]
    fn json_keeps_its_value() {
        let shown = printed(true, |out| writeln!(out, "{}", json!([NAME])));
        assert!(!shown.trim_end().contains(text::is_hidden));
        assert_eq!(serde_json::from_str::<Value>(&shown).unwrap(), json!([NAME]));
    }

    #[test]
    fn a_character_can_arrive_in_two_writes() {
        let (first, rest) = "한".as_bytes().split_at(1);
        assert_eq!(printed(true, |out| out.write_all(first).and_then(|()| out.write_all(rest))), "한");
    }

    #[test]
    fn a_pipe_gets_the_bytes_of_records() {
        assert_eq!(printed(false, |out| writeln!(out, "{NAME}")), format!("{NAME}\n"));
    }
}

//! Parses the flags of a command, for tests.

use clap::{Args, Parser};

#[derive(Parser)]
struct Line<A: Args> {
    #[command(flatten)]
    args: A,
}

/// Parses the flags in a line. Panics if they are invalid.
pub fn flags<A: Args>(line: &str) -> A {
    words(line.split_whitespace())
}

/// Parses words, which can be empty.
pub fn words<A: Args>(words: impl IntoIterator<Item = impl AsRef<str>>) -> A {
    let words = words.into_iter().map(|word| word.as_ref().to_owned());
    Line::try_parse_from(["command".to_owned()].into_iter().chain(words)).unwrap().args
}

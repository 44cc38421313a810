//! Regular expressions from clients.

use regex_automata::meta::Regex;

/// Memory limit for a compiled pattern: enough for a few character classes, too little for nested repetitions.
const PATTERN_BYTES_MAX: usize = 128 * 1024;

/// A regular expression that must match a whole text. It has no look-around and no back-references, so matching takes linear time.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles a pattern. Returns `None` if it is invalid or too large.
    pub fn new(pattern: &str) -> Option<Pattern> {
        let bounded = Regex::config().nfa_size_limit(Some(PATTERN_BYTES_MAX));
        Regex::builder().configure(bounded).build(&format!(r"\A(?:{pattern})\z")).ok().map(Pattern)
    }

    /// Whether the pattern matches the whole text.
    pub fn is_match(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}

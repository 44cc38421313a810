//! Regular expressions from clients.

use regex_automata::meta::{Config, Regex};
use regex_syntax::hir::{Hir, Look};

/// The limit for the length of a pattern. Its parser needs up to 3 KB for each byte.
const TEXT_BYTES_MAX: usize = 4096;
/// Memory limit for a compiled pattern: enough for a few character classes, too little for nested repetitions.
const COMPILED_BYTES_MAX: usize = 128 * 1024;
/// The compiler can need milliseconds for a class, because it visits each of its characters to ignore their case.
const FOLDED_CLASSES_MAX: usize = 32;

/// Configures a client's regular expression, whose automaton may have `bytes_max` bytes.
///
/// Other crates enable the faster engines for the whole program.
/// Their tables and caches would add megabytes to each expression.
pub fn bounded_regex(bytes_max: usize) -> Config {
    let plain = Regex::config().dfa(false).hybrid(false).onepass(false).backtrack(false).auto_prefilter(false);
    plain.nfa_size_limit(Some(bytes_max))
}

/// A regular expression that must match a whole text.
/// It has no look-around and no back-references, so matching takes linear time.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles a pattern. Returns `None` if it is invalid, longer than 4,096 bytes, or too large when compiled.
    pub fn new(pattern: &str) -> Option<Pattern> {
        if pattern.len() > TEXT_BYTES_MAX || folded_classes(pattern) > FOLDED_CLASSES_MAX {
            return None;
        }

        // The anchors surround the parsed pattern. As text, `a)|(b` could close their group and escape them.
        let parsed = regex_syntax::parse(pattern).ok()?;
        let whole = Hir::concat(vec![Hir::look(Look::Start), parsed, Hir::look(Look::End)]);
        Regex::builder().configure(bounded_regex(COMPILED_BYTES_MAX)).build_from_hir(&whole).ok().map(Pattern)
    }

    /// Whether the pattern matches the whole text.
    pub fn is_match(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}

/// Returns an upper bound for the classes of a pattern that ignore the case.
fn folded_classes(pattern: &str) -> usize {
    // After the flag `x`, spaces and comments can hide the flag `i`.
    let has_flag = |group: &str| {
        group
            .chars()
            .take_while(|next| next.is_ascii_alphabetic() || *next == '-')
            .any(|flag| matches!(flag, 'i' | 'x'))
    };
    let ignores_case = pattern.split("(?").skip(1).any(has_flag);
    if ignores_case { ["[", r"\p", r"\P"].iter().map(|start| pattern.matches(start).count()).sum() } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_cannot_escape_its_anchors() {
        assert!(Pattern::new("a)|(b").is_none());

        for text in ["a|b", "(?x) a | b # a comment"] {
            let pattern = Pattern::new(text).unwrap();
            assert_eq!(["a", "b", "ax", "xb"].map(|name| pattern.is_match(name)), [true, true, false, false], "{text}");
        }
    }

    #[test]
    fn a_pattern_has_at_most_4096_bytes() {
        let is_valid = |bytes| Pattern::new(&format!("{:bytes$}", "(?x)a")).is_some();
        assert!(is_valid(4096) && !is_valid(4097));
    }

    #[test]
    fn a_pattern_with_many_classes_that_ignore_the_case_is_rejected() {
        let is_valid = |flags: &str, classes| Pattern::new(&format!("{flags}{}", "[a-c]".repeat(classes))).is_some();
        assert!(is_valid("(?i)", 32) && is_valid("(?s)", 33) && !is_valid("(?si)", 33));
        assert!(is_valid("(?x)( ?i)", 32) && !is_valid("(?x)( ?i)", 33));
    }
}

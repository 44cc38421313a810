//! The regular expressions of subscriptions. Clients use the syntax of RE2, which this module translates for our
//! library.
//!
//! Topic names are ASCII, so the translation drops all other characters from classes. The automata then stay small.

use std::fmt::Write;

use regex_automata::meta::Regex;
use regex_syntax::ast::{self, Ast, ErrorKind, RepetitionKind, RepetitionRange};
use regex_syntax::hir::translate::TranslatorBuilder;
use regex_syntax::hir::{Class, Hir, HirKind, Look};

/// RE2's limit on the count of a repetition.
const REPETITIONS_MAX: u32 = 1000;
/// The memory limit for a compiled expression. It also limits the time for each character of a topic name.
const AUTOMATON_BYTES_MAX: usize = 1 << 20;
/// Stands for each character that no topic name contains.
const NOT_ASCII: &str = r"\xFF";

const INVALID_ESCAPE: &str = "invalid escape sequence";
const INVALID_RANGE: &str = "invalid character class range";
const INVALID_REPEAT: &str = "invalid repeat count";
const PERL_SYNTAX: &str = "invalid or unsupported Perl syntax";

/// A regular expression that must match a whole topic name. Matching takes linear time.
#[derive(Clone, Debug)]
pub struct TopicRegex(Regex);

impl TopicRegex {
    /// Compiles an expression.
    ///
    /// # Errors
    /// RE2's description of the problem.
    pub fn new(re2: &str) -> Result<TopicRegex, &'static str> {
        let pattern = Translation { rest: re2, pattern: String::new() }.run()?;
        let mut parser = ast::parse::ParserBuilder::new().octal(true).build();
        let tree = parser.parse(&pattern).map_err(|error| description(error.kind()))?;
        ast::visit(&tree, Re2Limits)?;

        let mut translator = TranslatorBuilder::new().unicode(false).utf8(false).build();
        let hir = translator.translate(&pattern, &tree).map_err(|_| INVALID_ESCAPE)?;
        let whole = Hir::concat(vec![Hir::look(Look::Start), hir, Hir::look(Look::End)]);

        let config = config::bounded_regex(AUTOMATON_BYTES_MAX).utf8_empty(false);
        let config = config.which_captures(regex_automata::nfa::thompson::WhichCaptures::Implicit);
        Regex::builder().configure(config).build_from_hir(&whole).map(TopicRegex).map_err(|_| "expression too large")
    }

    /// Whether the expression matches the whole name.
    pub fn is_match(&self, topic: &str) -> bool {
        self.0.is_match(topic)
    }
}

/// Rewrites the parts of RE2's syntax that our library lacks or reads differently.
struct Translation<'a> {
    rest: &'a str,
    pattern: String,
}

impl Translation<'_> {
    fn run(mut self) -> Result<String, &'static str> {
        while let Some(character) = self.next() {
            match character {
                '\\' if self.skip("Q") => self.quotation(),
                '\\' => self.escape()?,
                '[' => self.class()?,
                '{' if !starts_with_count(self.rest) => self.literal('{'),
                _ if character.is_ascii() => self.pattern.push(character),
                _ => self.literal(character),
            }
        }
        Ok(self.pattern)
    }

    fn next(&mut self) -> Option<char> {
        let character = self.rest.chars().next()?;
        self.rest = &self.rest[character.len_utf8()..];
        Some(character)
    }

    fn skip(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(prefix) else { return false };
        self.rest = rest;
        true
    }

    fn literal(&mut self, character: char) {
        if character.is_ascii() {
            let _ = write!(self.pattern, r"\x{:02X}", u32::from(character));
        } else {
            self.pattern.push_str(NOT_ASCII);
        }
    }

    /// Translates the text after `\Q`, which Java's `Pattern.quote` produces.
    fn quotation(&mut self) {
        let (text, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
        self.rest = rest;
        for character in text.chars() {
            self.literal(character);
        }
    }

    /// Translates the text after a backslash.
    fn escape(&mut self) -> Result<(), &'static str> {
        match self.next().ok_or("trailing backslash at end of expression")? {
            letter @ ('p' | 'P') => self.unicode_class(letter == 'P')?,
            'u' | 'U' | '8' | '9' => return Err(INVALID_ESCAPE),
            // A single digit would be a back-reference.
            '1'..='7' if !self.rest.starts_with(|next: char| next.is_digit(8)) => return Err(INVALID_ESCAPE),
            'x' if self.skip("{") => {
                let (digits, rest) = self.rest.split_once('}').ok_or(INVALID_ESCAPE)?;
                self.rest = rest;
                self.literal(u32::from_str_radix(digits, 16).ok().and_then(char::from_u32).ok_or(INVALID_ESCAPE)?);
            }
            other if other.is_ascii_alphanumeric() => self.pattern.extend(['\\', other]),
            other => self.literal(other),
        }
        Ok(())
    }

    /// Translates the name after `\p` to a class of its ASCII characters.
    fn unicode_class(&mut self, is_negated: bool) -> Result<(), &'static str> {
        let (name, rest) = match self.rest.strip_prefix('{') {
            Some(braced) => braced.split_once('}'),
            None => self.rest.split_at_checked(1),
        }
        .ok_or(INVALID_RANGE)?;
        self.rest = rest;

        let (name, is_negated) = name.strip_prefix('^').map_or((name, is_negated), |name| (name, !is_negated));
        let is_name = name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
        if !is_name {
            return Err(INVALID_RANGE);
        }
        let parsed = regex_syntax::parse(&format!(r"\p{{{name}}}")).map_err(|_| INVALID_RANGE)?;

        self.pattern.extend([if is_negated { "[^" } else { "[" }, NOT_ASCII]);
        if let HirKind::Class(Class::Unicode(class)) = parsed.kind() {
            for range in class.iter().take_while(|range| range.start().is_ascii()) {
                self.literal(range.start());
                self.pattern.push('-');
                self.literal(range.end());
            }
        }
        self.pattern.push(']');
        Ok(())
    }

    /// Translates the text after `[`. RE2 has no nested classes and no set operations.
    fn class(&mut self) -> Result<(), &'static str> {
        let opening = if self.skip("^") { "[^" } else { "[" };
        self.pattern.push_str(opening);
        loop {
            if self.class_item()? && !self.rest.starts_with("-]") && self.skip("-") {
                self.pattern.push('-');
                self.class_item()?;
            }
            if self.skip("]") {
                self.pattern.push(']');
                return Ok(());
            }
        }
    }

    /// Returns whether the item is a single character, which can start a range.
    fn class_item(&mut self) -> Result<bool, &'static str> {
        if let Some(name) = posix_class(self.rest) {
            self.pattern.push_str(name);
            self.skip(name);
            return Ok(false);
        }
        match self.next().ok_or("missing closing ]")? {
            '\\' => {
                let is_class = self.rest.starts_with(['d', 'D', 's', 'S', 'w', 'W', 'p', 'P']);
                self.escape()?;
                Ok(!is_class)
            }
            // Digits of an escape sequence stay as they are.
            character if character.is_ascii_alphanumeric() => {
                self.pattern.push(character);
                Ok(true)
            }
            character => {
                self.literal(character);
                Ok(true)
            }
        }
    }
}

/// Returns a class such as `[:alpha:]` at the start of the text.
fn posix_class(text: &str) -> Option<&str> {
    let after = text.strip_prefix("[:")?.trim_start_matches(|next: char| next == '^' || next.is_ascii_lowercase());
    after.strip_prefix(":]").map(|rest| &text[..text.len() - rest.len()])
}

/// Whether the text after `{` completes a repetition. Otherwise RE2 reads the brace as a character.
fn starts_with_count(text: &str) -> bool {
    let is_digit = |next: char| next.is_ascii_digit();
    let after = text.trim_start_matches(is_digit);
    text.starts_with(is_digit) && after.strip_prefix(',').unwrap_or(after).trim_start_matches(is_digit).starts_with('}')
}

/// Rejects the constructs that only our library accepts.
struct Re2Limits;

impl ast::Visitor for Re2Limits {
    type Output = ();
    type Err = &'static str;

    fn finish(self) -> Result<(), &'static str> {
        Ok(())
    }

    fn visit_pre(&mut self, tree: &Ast) -> Result<(), &'static str> {
        match tree {
            Ast::Repetition(outer) if matches!(*outer.ast, Ast::Repetition(_)) => {
                Err("invalid nested repetition operator")
            }
            Ast::Repetition(repetition) => check_count(&repetition.op.kind),
            Ast::Flags(set) => check_flags(&set.flags),
            Ast::Group(group) => group.flags().map_or(Ok(()), check_flags),
            _ => Ok(()),
        }
    }
}

fn check_count(kind: &RepetitionKind) -> Result<(), &'static str> {
    use RepetitionRange::{AtLeast, Bounded, Exactly};
    match kind {
        RepetitionKind::Range(Exactly(count) | AtLeast(count) | Bounded(_, count)) if *count > REPETITIONS_MAX => {
            Err(INVALID_REPEAT)
        }
        _ => Ok(()),
    }
}

fn check_flags(flags: &ast::Flags) -> Result<(), &'static str> {
    let foreign = [ast::Flag::Unicode, ast::Flag::CRLF, ast::Flag::IgnoreWhitespace];
    if foreign.into_iter().any(|flag| flags.flag_state(flag).is_some()) { Err(PERL_SYNTAX) } else { Ok(()) }
}

fn description(kind: &ErrorKind) -> &'static str {
    match kind {
        ErrorKind::GroupUnclosed => "missing closing )",
        ErrorKind::GroupUnopened => "unexpected )",
        ErrorKind::ClassRangeInvalid | ErrorKind::ClassRangeLiteral => INVALID_RANGE,
        ErrorKind::RepetitionMissing => "missing argument to repetition operator",
        ErrorKind::RepetitionCountInvalid | ErrorKind::DecimalInvalid => INVALID_REPEAT,
        ErrorKind::NestLimitExceeded(_) => "expression nests too deeply",
        ErrorKind::GroupNameInvalid
        | ErrorKind::GroupNameEmpty
        | ErrorKind::GroupNameUnexpectedEof
        | ErrorKind::GroupNameDuplicate { .. } => "invalid named capture",
        ErrorKind::FlagUnrecognized
        | ErrorKind::FlagUnexpectedEof
        | ErrorKind::FlagDanglingNegation
        | ErrorKind::FlagRepeatedNegation { .. }
        | ErrorKind::FlagDuplicate { .. }
        | ErrorKind::UnsupportedLookAround => PERL_SYNTAX,
        _ => INVALID_ESCAPE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expression_matches_whole_names_as_in_re2() {
        for (regex, matching, other) in [
            ("a|b.*", "bc", "ab"),
            (r"\Qa.b\E-\d+", "a.b-12", "axb-12"),
            (r"x\Q.", "x.", "xy"),
            (r"(?i)orders[\w-.]{1,200}", "ORDERS-e.u", "orders"),
            (r"\pL+\p{^L}[\p{Lu}é]", "ab1C", "ab1c"),
            ("[[:digit:]a-c-]+", "1-b", "d"),
            ("[a&&b]", "a", "c"),
            ("[]a[]", "a", "b"),
            ("[^a]|é|x{|y{,2}", "b", "yy"),
            (r"\141\x62\x{63}\-[\x61-c]", "abc-b", "abc-d"),
        ] {
            let compiled = TopicRegex::new(regex).unwrap();
            assert!(compiled.is_match(matching) && !compiled.is_match(other), "{regex}");
        }
    }

    #[test]
    fn errors_have_the_descriptions_of_re2() {
        for (regex, expected) in [
            ("(", "missing closing )"),
            ("a)|(b", "unexpected )"),
            ("[", "missing closing ]"),
            ("*a", "missing argument to repetition operator"),
            ("a**", "invalid nested repetition operator"),
            ("a{2,1}", INVALID_REPEAT),
            ("a{1001}", INVALID_REPEAT),
            ("(?!a)", PERL_SYNTAX),
            ("(?x)a", PERL_SYNTAX),
            ("a\\", "trailing backslash at end of expression"),
            (r"(a)\1", INVALID_ESCAPE),
            ("[z-a]", INVALID_RANGE),
            (r"\p{Nope}", INVALID_RANGE),
            ("((a{1000}){1000}){1000}", "expression too large"),
            (&"(".repeat(10_000), "missing closing )"),
        ] {
            assert_eq!(TopicRegex::new(regex).err(), Some(expected), "{regex}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_text_causes_a_panic(regex in r"[\\\[\]{}()^:,|*?QEpPx1a7é-]{0,12}") {
            let _ = TopicRegex::new(&regex).map(|regex| regex.is_match("a-1"));
        }
    }
}

//! `ssl.principal.mapping.rules`: from the distinguished name of a certificate to a user name (KIP-371).

use config::ConfigError;
use config::keys::broker::SSL_PRINCIPAL_MAPPING_RULES;
use regex_automata::meta::Regex;
use regex_automata::util::captures::Captures;

/// Rules in order. The first matching rule gives the name.
#[derive(Debug)]
pub(crate) struct Mapping(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Replace { whole: Regex, anywhere: Regex, replacement: String, change_case: fn(&str) -> String },
}

impl Mapping {
    /// Parses `DEFAULT` and `RULE:pattern/replacement/[LU]`, separated by commas.
    pub(crate) fn parse(text: &str) -> Result<Mapping, ConfigError> {
        let is_separator = |character: char| character == ',' || character.is_whitespace();
        let mut rules = Vec::new();
        let mut rest = text.trim_start_matches(is_separator);
        while !rest.is_empty() {
            let (rule, after) = Rule::parse(rest).map_err(|why| {
                ConfigError::new(format!("`{SSL_PRINCIPAL_MAPPING_RULES}` is invalid at `{rest}`: {why}")).with_hint(
                    "write rules such as `RULE:^CN=([^,]+).*$/$1/L,DEFAULT`, without look-around and back-references",
                )
            })?;
            rules.push(rule);
            rest = after.trim_start_matches(is_separator);
        }
        Ok(Mapping(rules))
    }

    /// Returns the user name. None if no rule matches.
    pub(crate) fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(name))
    }
}

impl Rule {
    /// Returns the first rule and the text after it.
    fn parse(text: &str) -> Result<(Rule, &str), &'static str> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Rule::Default, rest));
        }
        let rest = text.strip_prefix("RULE:").ok_or("a rule starts with `RULE:` or is `DEFAULT`")?;
        let (pattern, rest) = until_slash(rest).ok_or("the `/` after the pattern is missing")?;
        let (replacement, rest) = until_slash(rest).ok_or("the `/` after the replacement is missing")?;

        // Kafka ignores everything between the flag and the next comma.
        let (flags, rest) = rest.split_once(',').unwrap_or((rest, ""));
        let change_case = match flags.chars().next() {
            Some('L') => str::to_lowercase,
            Some('U') => str::to_uppercase,
            _ => str::to_owned,
        };

        let compile =
            |pattern: &str| Regex::new(pattern).map_err(|_| "the pattern is not a supported regular expression");
        let anywhere = compile(pattern)?;
        let whole = compile(&format!(r"\A(?:{pattern})\z"))?;
        Ok((Rule::Replace { whole, anywhere, replacement: replacement.to_owned(), change_case }, rest))
    }

    fn apply(&self, name: &str) -> Option<String> {
        match self {
            Rule::Default => Some(name.to_owned()),
            Rule::Replace { whole, anywhere, replacement, change_case } => {
                whole.is_match(name).then(|| change_case(&replace_all(anywhere, name, replacement)))
            }
        }
    }
}

/// Splits at the first slash that no backslash escapes.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '/' => return Some((&text[..at], &text[at + 1..])),
            '\\' => {
                characters.next();
            }
            _ => {}
        }
    }
    None
}

/// Replaces as Java's `String.replaceAll`, which also finds an empty match directly after another match.
fn replace_all(pattern: &Regex, text: &str, replacement: &str) -> String {
    let mut result = String::new();
    let mut captures = pattern.create_captures();
    let mut copied = 0;
    let mut from = 0;
    while from <= text.len() {
        pattern.captures(regex_automata::Input::new(text).range(from..), &mut captures);
        let Some(found) = captures.get_match() else { break };
        result.push_str(&text[copied..found.start()]);
        expand(replacement, &captures, text, &mut result);
        copied = found.end();
        from = found.end() + usize::from(found.is_empty());
    }
    result + &text[copied..]
}

/// Appends a replacement with `$1`, `${name}` and backslash escapes. A reference to a missing group stays as it is.
fn expand(replacement: &str, captures: &Captures, text: &str, result: &mut String) {
    let mut rest = replacement.chars();
    while let Some(character) = rest.next() {
        if character == '$'
            && let Some((group, after)) = reference(rest.as_str(), captures)
        {
            result.push_str(captures.get_group(group).map_or("", |span| &text[span]));
            rest = after.chars();
        } else if character == '\\' {
            result.extend(rest.next());
        } else {
            result.push(character);
        }
    }
}

/// Returns the group that the text after a `$` names, and the remaining text.
/// The longest number of an existing group counts.
fn reference<'a>(text: &'a str, captures: &Captures) -> Option<(usize, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}')?;
        return Some((captures.group_info().to_index(captures.pattern()?, name)?, rest));
    }

    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let mut numbers = (1..=digits).rev().filter_map(|len| Some((text[..len].parse().ok()?, &text[len..])));
    numbers.find(|(group, _)| *group < captures.group_len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapped(rules: &str, name: &str) -> Option<String> {
        Mapping::parse(rules).unwrap().apply(name)
    }

    #[test]
    fn the_first_rule_that_matches_the_whole_name_applies() {
        let rules = "RULE:^CN=(.*?),OU=Apps.*$/$1/L,\n RULE:CN=(.*?),OU=(.*?),O=x/$1@$2/U , RULE:CN=a/b/, DEFAULT";
        assert_eq!(mapped(rules, "CN=Billing,OU=Apps,O=x").unwrap(), "billing");
        assert_eq!(mapped(rules, "CN=ann,OU=sales,O=x").unwrap(), "ANN@SALES");
        assert_eq!(mapped(rules, "CN=ann").unwrap(), "CN=ann");
        assert_eq!(mapped("RULE:CN=a/b/", "CN=ann"), None);
    }

    #[test]
    fn replacements_follow_java() {
        assert_eq!(mapped(r"RULE:^CN=(.*)\/(?<unit>.*)$/${unit}\/$10\$$7/", "CN=a/b").unwrap(), "b/a0$$7");
        assert_eq!(mapped("RULE:.*/user/", "CN=é").unwrap(), "useruser");
        assert_eq!(mapped("RULE:CN=(.*?)/$1/", "CN=ann").unwrap(), "ann");
    }

    #[test]
    fn an_invalid_rule_is_an_error_and_is_not_skipped() {
        for rules in ["default", "RULE:a/b", "RULE:(/b/", "RULE:a)(b/c/", "RULE:(?=a)/b/", "DEFAULT/L"] {
            assert!(Mapping::parse(rules).is_err(), "{rules}");
        }
    }
}

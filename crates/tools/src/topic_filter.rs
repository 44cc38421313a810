//! Selects topics by a regular expression, like Kafka's tools.

use std::fmt;
use std::sync::Arc;

pub use admin::is_internal;
use client::Topics;
use coordinator::TopicRegex;
use fancy_regex::Regex;

use crate::java::regex::without_quotes;

/// A regular expression that must match the whole topic name.
#[derive(Clone)]
pub struct TopicFilter {
    pattern: String,
    regex: Regex,
    with_internal: bool,
}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopicFilter").field("with_internal", &self.with_internal).finish_non_exhaustive()
    }
}

impl TopicFilter {
    /// Creates a filter from a pattern of Kafka's tools: a comma means "or", and enclosing quotes, which often occur in
    /// files, are ignored.
    ///
    /// # Errors
    /// Kafka's message for an invalid regular expression.
    pub fn new(pattern: &str, with_internal: bool) -> Result<TopicFilter, String> {
        TopicFilter::exactly(&as_regex(pattern), with_internal)
    }

    /// Creates a filter from an unchanged pattern, like Kafka's consumers.
    ///
    /// # Errors
    /// Kafka's message for an invalid regular expression.
    pub fn exactly(pattern: &str, with_internal: bool) -> Result<TopicFilter, String> {
        let compile = |text: &str| Regex::new(text).map_err(|_| format!("{pattern} is an invalid regex."));
        let plain = without_quotes(pattern);
        // Compile the pattern alone too: `a)|(b` would be valid inside the group.
        compile(&plain)?;
        let regex = compile(&format!("^(?:{plain})$"))?;
        Ok(TopicFilter { pattern: pattern.to_owned(), regex, with_internal })
    }

    /// Returns whether the filter selects a topic.
    pub fn accepts(&self, topic: &str) -> bool {
        (self.with_internal || !is_internal(topic)) && self.is_match(topic)
    }

    fn is_match(&self, topic: &str) -> bool {
        matches!(self.regex.is_match(topic), Ok(true))
    }
}

/// Converts a pattern of Kafka's tools to a regular expression.
pub fn as_regex(pattern: &str) -> String {
    pattern.trim().replace(',', "|").replace(' ', "").trim_matches(['"', '\'']).to_owned()
}

/// Returns the regular expression that matches only this name. `None` if no topic can have the name.
pub fn regex_for_name(name: &str) -> Option<String> {
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    // Of these characters, only the period has another meaning.
    is_name.then(|| name.replace('.', r"\."))
}

/// Returns the topics that match a pattern, without internal topics.
/// Without a pattern, returns the topic with this name.
///
/// # Errors
/// Kafka's message for an invalid regular expression.
pub fn topics(name: Option<&str>, pattern: Option<&str>) -> Result<Topics, String> {
    let Some(pattern) = pattern else {
        return Ok(Topics::Named(name.map(str::to_owned).into_iter().collect()));
    };

    let filter = TopicFilter::exactly(pattern, false)?;
    let pattern = filter.pattern.clone();
    // If the broker evaluated the pattern, the result would include internal topics that match.
    let excludes_internal = admin::INTERNAL.iter().all(|topic| !filter.is_match(topic));
    let suits_broker = excludes_internal && TopicRegex::new(&pattern).is_ok();
    let accepts = Arc::new(move |topic: &str| filter.accepts(topic));
    Ok(if suits_broker { Topics::Expression(pattern, accepts) } else { Topics::Matching(accepts) })
}

/// Returns whether a topic is internal, or contains the schemas.
pub fn has_cluster_state(topic: &str) -> bool {
    is_internal(topic) || topic == registry::TOPIC
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted<'a>(pattern: &str, topics: &[&'a str]) -> Vec<&'a str> {
        let filter = TopicFilter::new(pattern, false).unwrap();
        topics.iter().copied().filter(|topic| filter.accepts(topic)).collect()
    }

    #[test]
    fn the_pattern_must_match_the_whole_name() {
        let topics = ["orders", "orders-2", "my-orders", "a.b", "aXb"];
        assert_eq!(accepted("orders", &topics), ["orders"]);
        assert_eq!(accepted("orders.*", &topics), ["orders", "orders-2"]);
        assert_eq!(accepted("a|.*-orders", &topics), ["my-orders"]);
        assert_eq!(accepted("a.b", &topics), ["a.b", "aXb"]);
    }

    #[test]
    fn a_comma_means_or_and_blanks_and_quotes_are_ignored() {
        assert_eq!(accepted(" \"a, b\" ", &["a", "b", "ab", "a,b"]), ["a", "b"]);
    }

    #[test]
    fn consumers_use_the_pattern_unchanged() {
        let Ok(Topics::Expression(_, accepts)) = topics(None, Some("a,b")) else { panic!("it is none") };
        assert!(!accepts("a") && accepts("a,b"));
    }

    #[test]
    fn internal_topics_are_selected_only_on_request() {
        assert_eq!(accepted(".*", &["__consumer_offsets", "__mine"]), ["__mine"]);
        assert!(TopicFilter::new(".*", true).unwrap().accepts("__consumer_offsets"));
    }

    #[test]
    fn the_broker_evaluates_only_patterns_that_match_no_internal_topic() {
        let pattern = |pattern: &str| match topics(None, Some(pattern)) {
            Ok(Topics::Expression(pattern, _)) => Some(pattern),
            _ => None,
        };
        assert_eq!(pattern("a.*|b"), Some("a.*|b".to_owned()));
        assert_eq!(pattern(".*"), None);
    }

    #[test]
    fn an_invalid_regular_expression_is_rejected() {
        assert_eq!(TopicFilter::new("[", false).unwrap_err(), "[ is an invalid regex.");
        assert!(TopicFilter::new("a)|(b", false).is_err());
    }

    #[test]
    fn a_pattern_has_the_syntax_of_java() {
        for pattern in ["^(?!_|a-).*", r".*(?<=\.b)", r"\Qa.b\E", r"\Qa.b", r"\p{Alnum}++\.\p{Lower}"] {
            assert_eq!(accepted(pattern, &["_schemas", "a.b", "a-b"]), ["a.b"], "{pattern}");
        }
        assert!(matches!(topics(None, Some("(?!_).*")), Ok(Topics::Matching(_))));
    }
}

//! Checks regular expressions for `--validate-regex`, as the broker checks a subscription (KIP-848).

use coordinator::TopicRegex;

/// Returns the message of Kafka's tool.
pub fn verdict(regex: &str) -> String {
    match TopicRegex::new(regex) {
        Ok(_) => format!("The regular expression `{regex}` is valid."),
        Err(problem) => format!("The regular expression `{regex}` is invalid: {problem}."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verdict_has_the_words_of_kafkas_tool() {
        assert_eq!(verdict("a"), "The regular expression `a` is valid.");
        assert_eq!(verdict("("), "The regular expression `(` is invalid: missing closing ).");
    }
}

//! Parses the config changes of `--add-config` and `--delete-config`. Pure.

use crate::terminal::failure::Failure;

/// Kafka's message for an invalid pair.
pub const NOT_A_PAIR: &str = "Invalid entity config: all configs to be added must be in the format \"key=val\" or  \
     \"key=[val1,val2]\" to group values which contain commas.";

/// Config changes: a value sets a config, `None` deletes it.
pub type Changes = Vec<(String, Option<String>)>;

/// Parses `a=1,b=[x,y]`. If a key is repeated, the last value applies.
pub fn parse_additions(text: &str) -> Result<Changes, Failure> {
    // The text is empty if a script uses a variable that is not set.
    if text.is_empty() {
        return Err(Failure::Usage(NOT_A_PAIR.to_owned()));
    }

    let mut pairs = Changes::new();
    for entry in split_outside_brackets(text, ',') {
        if entry.is_empty() {
            continue;
        }
        let [key, value] = split_outside_brackets(entry, '=')[..] else {
            return Err(Failure::Usage(NOT_A_PAIR.to_owned()));
        };
        let key = key.trim().to_owned();
        let value = value.trim().replace(['[', ']'], "");
        pairs.retain(|(known, _)| *known != key);
        pairs.push((key, Some(value)));
    }
    Ok(pairs)
}

/// Parses `a,b` as the configs to delete.
pub fn parse_deletions(text: &str) -> Changes {
    let keys = text.split(',').map(str::trim).filter(|key| !key.is_empty());
    keys.map(|key| (key.to_owned(), None)).collect()
}

/// Splits a text at the separators outside of brackets.
fn split_outside_brackets(text: &str, separator: char) -> Vec<&str> {
    let mut inside = false;
    let is_split = |letter: char| {
        inside = match letter {
            '[' => true,
            ']' => false,
            _ => inside,
        };
        letter == separator && !inside
    };
    text.split(is_split).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_enclose_commas_and_equals_signs() {
        let set = |key: &str, value: &str| (key.to_owned(), Some(value.to_owned()));
        assert_eq!(parse_additions("a=1,b=[x,y=2],c=,"), Ok(vec![set("a", "1"), set("b", "x,y=2"), set("c", "")]));
        assert_eq!(parse_additions("a=1,a=2"), Ok(vec![set("a", "2")]));
        assert!(parse_additions("a=b=c").is_err() && parse_additions("").is_err());
    }

    #[test]
    fn configs_to_delete_have_no_value() {
        assert_eq!(parse_deletions("a, b,"), [("a".to_owned(), None), ("b".to_owned(), None)]);
    }
}

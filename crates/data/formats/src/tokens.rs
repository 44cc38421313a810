//! Splits the text of a schema. Avro and Protobuf have the same strings, and almost the same comments.

/// Returns each string, comment, word and other character. Together, they are the text.
pub(crate) fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let length = match rest.chars().next()? {
            quote @ ('"' | '\'') => string_length(rest, quote),
            '/' if rest.starts_with("//") => rest.find(['\n', '\r']),
            '/' if rest.starts_with("/*") => rest[2..].find("*/").map(|at| at + 4),
            first if is_in_word(first) => rest.find(|it| !is_in_word(it)),
            other => Some(other.len_utf8()),
        };
        let token;
        (token, rest) = rest.split_at(length.unwrap_or(rest.len()));
        Some(token)
    })
}

/// Like [`tokens`], as the parser of Protobuf sees them. Its line comments can also start with `#`, and end only at a
/// line feed.
pub(crate) fn proto_tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let is_line_comment = rest.starts_with('#') || rest.starts_with("//");
        let token = if is_line_comment { rest.split('\n').next()? } else { tokens(rest).next()? };
        rest = &rest[token.len()..];
        Some(token)
    })
}

/// A word is a number or a full name.
pub(crate) fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || "_.-+".contains(letter)
}

fn string_length(text: &str, quote: char) -> Option<usize> {
    let mut letters = text.char_indices().skip(1);
    loop {
        match letters.next()? {
            (_, '\\') => _ = letters.next(),
            (at, letter) if letter == quote => return Some(at + 1),
            _ => {}
        }
    }
}

/// Replaces the comments that Java accepts in Avro's JSON with spaces. The lines keep their numbers.
pub fn without_comments(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for token in tokens(text) {
        if token.starts_with("//") || (token.starts_with("/*") && token.ends_with("*/")) {
            plain.extend(token.chars().map(|it| if it == '\n' { it } else { ' ' }));
        } else {
            plain.push_str(token);
        }
    }
    plain
}

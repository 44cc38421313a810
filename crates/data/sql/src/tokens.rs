//! Splits DuckDB's SQL into tokens, and quotes names and strings (pure).

/// The kind of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A keyword, a name without quotes or a number.
    Word,
    /// A name or a string in quotes.
    Quoted,
    /// Any other character.
    Symbol,
}

/// A token of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token<'a> {
    /// The kind.
    pub kind: Kind,
    /// The text, including quotes.
    pub text: &'a str,
    /// The position in the query, in bytes.
    pub start: usize,
}

impl Token<'_> {
    /// Returns whether the token is one of these keywords or symbols.
    pub fn is(&self, words: &[&str]) -> bool {
        words.iter().any(|word| word.eq_ignore_ascii_case(self.text))
    }

    /// Returns whether the token is a word, or a name in double quotes or in backticks.
    pub fn is_name(&self) -> bool {
        self.kind == Kind::Word || self.text.starts_with(['"', '`'])
    }

    /// Returns the position after the token.
    pub fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Returns the text without its quotes.
    pub fn unquoted(&self) -> &str {
        self.text.trim_matches(['"', '\'', '`'])
    }
}

/// Returns the tokens, without blanks and comments. An open quote or comment extends to the end of the text.
pub fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut found = Vec::new();
    let mut start = 0;
    while let Some(first) = text[start..].chars().next() {
        let (kind, length) = next(&text[start..], first);
        if let Some(kind) = kind {
            found.push(Token { kind, text: &text[start..start + length], start });
        }
        start += length;
    }
    found
}

/// Returns the kind and the length of the first token. Blanks and comments have no kind.
fn next(text: &str, first: char) -> (Option<Kind>, usize) {
    let until = |is_end: fn(char) -> bool| text.find(is_end).unwrap_or(text.len());
    match text.as_bytes() {
        [b'-', b'-', ..] => (None, until(|letter| letter == '\n')),
        [b'/', b'*', ..] => (None, comment_length(text.as_bytes())),
        [b'\'' | b'"' | b'`', ..] => (Some(Kind::Quoted), quoted_length(text.as_bytes(), false)),
        [b'e' | b'E', b'\'', ..] => (Some(Kind::Quoted), 1 + quoted_length(&text.as_bytes()[1..], true)),
        [b'$', ..] => dollar_quoted_length(text).map_or((Some(Kind::Symbol), 1), |length| (Some(Kind::Quoted), length)),
        _ if first.is_whitespace() => (None, first.len_utf8()),
        _ if is_letter(first) => (Some(Kind::Word), until(|letter| !is_letter(letter) && letter != '$')),
        _ => (Some(Kind::Symbol), first.len_utf8()),
    }
}

/// Returns whether a word can contain this character.
pub fn is_letter(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Comments can be nested.
fn comment_length(text: &[u8]) -> usize {
    let mut at = 2;
    let mut depth = 1;
    while at < text.len() && depth > 0 {
        (at, depth) = match text[at..] {
            [b'/', b'*', ..] => (at + 2, depth + 1),
            [b'*', b'/', ..] => (at + 2, depth - 1),
            _ => (at + 1, depth),
        };
    }
    at
}

fn quoted_length(text: &[u8], has_escapes: bool) -> usize {
    let mut at = 1;
    while at < text.len() {
        at += match text[at..] {
            [b'\\', ..] if has_escapes => 2,
            [first, second, ..] if first == text[0] && second == first => 2,
            [first, ..] if first == text[0] => return at + 1,
            _ => 1,
        };
    }
    text.len()
}

/// Returns the length of a string such as `$tag$text$tag$`, or `None` for a parameter such as `$1`.
fn dollar_quoted_length(text: &str) -> Option<usize> {
    let tag_end = 1 + text[1..].find(|letter| !is_letter(letter))?;
    if !text[tag_end..].starts_with('$') {
        return None;
    }

    let tag = &text[..=tag_end];
    Some(text[tag.len()..].find(tag).map_or(text.len(), |length| length + 2 * tag.len()))
}

/// Quotes the name of a table or a column.
pub fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes a string.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<&str> {
        tokens(text).iter().map(|token| token.text).collect()
    }

    #[test]
    fn quotes_and_comments_hide_their_content() {
        assert_eq!(texts("a 'b'';' \"c\"\"d\" -- e\n/* f /* g */ h */;"), ["a", "'b'';'", "\"c\"\"d\"", ";"]);
        assert_eq!(texts(r"e'a\';' '\' $x$ $$; $x$ $1"), [r"e'a\';'", r"'\'", "$x$ $$; $x$", "$", "1"]);
        assert_eq!(texts("`a'``;` b"), ["`a'``;`", "b"]);
    }

    #[test]
    fn each_prefix_of_a_query_has_tokens() {
        let text = r"여울 e'\여' /* 울 */ $울$ ’ $울$ → 'x";
        for (end, _) in text.char_indices().skip(1) {
            assert!(!tokens(&text[..end]).is_empty());
        }
    }
}

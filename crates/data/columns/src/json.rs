//! A JSON parser (RFC 8259) that turns a value into a flat list of tokens, without copying its text.

use std::borrow::Cow;

/// Deeper values are rejected, which limits the recursion.
pub(crate) const DEPTH_MAX: usize = 128;
/// A token needs 32 bytes, and its text can be as short as 2 bytes.
pub(crate) const TOKENS_MAX: usize = 2_000_000;

const INVALID: &str = "the value is not valid JSON";
pub(crate) const TOO_DEEP: &str = "the value has more than 128 levels of nesting";
pub(crate) const TOO_MANY_TOKENS: &str = "the value has more than 2 million names and values";

/// The kind of a JSON value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `null`.
    Null,
    /// `false`.
    False,
    /// `true`.
    True,
    /// A number without a fraction and an exponent.
    Integer,
    /// Any other number.
    Decimal,
    /// A string without a backslash.
    Text,
    /// Any other string.
    EscapedText,
    /// `[…]`.
    Array,
    /// `{…}`.
    Object,
}

/// A value. The tokens of its elements follow it. A member of an object has a token for its name and a token for its
/// value.
#[derive(Clone, Copy, Debug)]
pub struct Token {
    /// Its kind.
    pub kind: Kind,
    /// What a schema says about the value.
    pub(crate) traits: u16,
    pub(crate) known: Known,
    pub(crate) value: i64,
    /// The first byte of the value's text, including quotes.
    pub start: usize,
    /// The byte after that text.
    pub end: usize,
    /// The index of the first token after the value and its elements.
    pub(crate) next: u32,
}

impl Token {
    #[inline(always)]
    pub(crate) fn plain(kind: Kind, start: usize, end: usize, next: usize) -> Token {
        Token { kind, traits: 0, known: Known::Nothing, value: 0, start, end, next: next as u32 }
    }
}

/// The meaning of a token's `value`. A decoder knows it, so a column need not parse the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Known {
    Nothing,
    Long,
    /// The bits of a finite double.
    Double,
    /// The digits of a decimal without its point.
    Unscaled,
    /// Days or microseconds, as the traits say.
    Time,
}

/// A parsed JSON object. Its token has the index 0.
#[derive(Clone, Copy)]
pub struct Document<'a> {
    pub(crate) text: &'a str,
    pub(crate) tokens: &'a [Token],
}

impl<'a> Document<'a> {
    /// Parses an object. `tokens` is a buffer for reuse.
    ///
    /// # Errors
    /// A sentence without the value's content: it is no JSON object, or has more than 128 levels or 2 million tokens.
    pub fn parse(bytes: &'a [u8], tokens: &'a mut Vec<Token>) -> Result<Document<'a>, &'static str> {
        let document = Document::parse_value(bytes, tokens)?;
        if document.token(0).kind == Kind::Object { Ok(document) } else { Err("the value is not a JSON object") }
    }

    /// Like [`Document::parse`], for any JSON value.
    pub fn parse_value(bytes: &'a [u8], tokens: &'a mut Vec<Token>) -> Result<Document<'a>, &'static str> {
        let text = std::str::from_utf8(bytes).map_err(|_| "the value is not UTF-8")?;
        Document::parse_nested(text, DEPTH_MAX, tokens)
    }

    /// Like [`Document::parse_value`], with another limit for the levels.
    pub fn parse_nested(
        text: &'a str,
        levels: usize,
        tokens: &'a mut Vec<Token>,
    ) -> Result<Document<'a>, &'static str> {
        tokens.clear();
        append_tokens(text, 0, levels, tokens)?;
        Ok(Document { text, tokens })
    }

    /// Returns the token at an index that this document has given.
    #[inline]
    pub fn token(&self, index: usize) -> Token {
        self.tokens[index]
    }

    /// Returns what a schema has said about each token, for [`Payload::marked`](crate::Payload::marked).
    pub fn marks(&self) -> Vec<u16> {
        self.tokens.iter().map(|token| token.traits).collect()
    }

    /// Returns the JSON text of a value.
    #[inline(always)]
    pub fn source(&self, index: usize) -> &'a str {
        let token = &self.tokens[index];
        &self.text[token.start..token.end]
    }

    /// Returns the content of a string, or the JSON text of another value. Half of a surrogate pair becomes U+FFFD.
    #[inline(always)]
    pub fn text(&self, index: usize) -> Cow<'a, str> {
        let token = &self.tokens[index];
        match token.kind {
            Kind::Text => self.text[token.start + 1..token.end - 1].into(),
            Kind::EscapedText => unescape(self.source(index)).into(),
            _ => self.source(index).into(),
        }
    }

    /// Whether the value of a member has this name, without escapes. It is much faster than [`Document::text`].
    #[inline]
    pub(crate) fn has_plain_name(&self, index: usize, name: &str) -> bool {
        let token = &self.tokens[index - 1];
        token.kind == Kind::Text && self.text.as_bytes()[token.start + 1..token.end - 1] == *name.as_bytes()
    }

    /// Whether a value is a string.
    #[inline]
    pub fn is_string(&self, index: usize) -> bool {
        matches!(self.tokens[index].kind, Kind::Text | Kind::EscapedText)
    }

    /// Whether a value is a string with half of a surrogate pair, as JavaScript writes it after cutting an emoji.
    #[inline]
    pub(crate) fn has_half_pair(&self, index: usize) -> bool {
        self.tokens[index].kind == Kind::EscapedText
            && ["\\ud", "\\uD"].iter().any(|start| self.source(index).contains(start))
            && serde_json::from_str::<String>(self.source(index)).is_err()
    }

    /// Returns the index of an object's last value with this name.
    pub fn member(&self, object: usize, name: &str) -> Option<usize> {
        self.members(object).filter(|index| self.text(index - 1) == name).last()
    }

    /// Returns an object with the members whose values have these indexes, or `None` without an index.
    pub fn excerpt(&self, indexes: &[usize]) -> Option<String> {
        if indexes.is_empty() {
            return None;
        }

        let members = indexes.iter().map(|index| [self.source(index - 1), self.source(*index)].join(":"));
        Some(format!("{{{}}}", Vec::from_iter(members).join(",")))
    }

    /// Returns the indexes of an array's elements.
    pub fn elements(&self, index: usize) -> Children<'a> {
        Children { tokens: self.tokens, at: index + 1, end: self.tokens[index].next as usize, names: 0 }
    }

    /// Returns the indexes of an object's values. The name of each is at the index before it.
    pub fn members(&self, index: usize) -> Children<'a> {
        Children { names: 1, ..self.elements(index) }
    }
}

/// Parses the single value from the byte `at` to the end, which may have this many levels.
pub(crate) fn append_tokens(text: &str, at: usize, levels: usize, tokens: &mut Vec<Token>) -> Parsed<()> {
    let mut parser = Parser { bytes: text.as_bytes(), at, tokens };
    parser.value(levels)?;
    if parser.skip_space().is_some() { Err(INVALID) } else { Ok(()) }
}

/// Appends a text as a JSON string.
#[inline]
pub fn quote(text: &str, out: &mut String) {
    // Without an early exit, the loop checks many bytes at once.
    if text.bytes().fold(false, |found, byte| found | matches!(byte, ..0x20 | b'"' | b'\\')) {
        out.push_str(&serde_json::to_string(text).expect("each string has a JSON text"));
    } else {
        out.push('"');
        out.push_str(text);
        out.push('"');
    }
}

/// Whether a text is exactly a number, a boolean, an array or an object.
pub(crate) fn is_bare_value(text: &str) -> bool {
    let mut parser = Parser { bytes: text.as_bytes(), at: 0, tokens: &mut Vec::new() };
    matches!(parser.peek(), Some(b'-' | b'0'..=b'9' | b't' | b'f' | b'[' | b'{'))
        && parser.value(DEPTH_MAX).is_ok()
        && parser.at == text.len()
}

/// Returns the content of a string whose escape sequences the parser has checked.
fn unescape(quoted: &str) -> String {
    // `serde_json` refuses half of a surrogate pair, so such a string is decoded by hand.
    serde_json::from_str(quoted).unwrap_or_else(|_| {
        let mut units = Vec::new();
        let mut rest = &quoted[1..quoted.len() - 1];
        while let Some((plain, escape)) = rest.split_once('\\') {
            units.extend(plain.encode_utf16());
            let (code, after) = escape.split_at(if escape.starts_with('u') { 5 } else { 1 });
            // The control characters 8 to 13 have these letters. No letter stands for 11.
            let letter = "btn_fr".find(code).map_or(code.as_bytes()[0].into(), |control| 8 + control as u16);
            units.push(u16::from_str_radix(&code[1..], 16).unwrap_or(letter));
            rest = after;
        }
        String::from_utf16_lossy(&units) + rest
    })
}

/// The values in an array or an object.
pub struct Children<'a> {
    tokens: &'a [Token],
    at: usize,
    end: usize,
    /// The number of tokens before each value.
    names: usize,
}

impl Iterator for Children<'_> {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        if self.at >= self.end {
            return None;
        }
        let index = self.at + self.names;
        self.at = self.tokens[index].next as usize;
        Some(index)
    }
}

struct Parser<'a> {
    bytes: &'a [u8],
    at: usize,
    tokens: &'a mut Vec<Token>,
}

type Parsed<T> = Result<T, &'static str>;

impl Parser<'_> {
    fn peek(&self) -> Option<u8> {
        if self.at < self.bytes.len() { Some(self.bytes[self.at]) } else { None }
    }

    /// Returns the next byte that is not white space, without consuming it.
    fn skip_space(&mut self) -> Option<u8> {
        loop {
            match self.peek() {
                Some(b' ' | b'\t' | b'\n' | b'\r') => self.at += 1,
                other => return other,
            }
        }
    }

    fn take(&mut self, byte: u8) -> bool {
        let is_next = matches!(self.peek(), Some(next) if next == byte);
        self.at += is_next as usize;
        is_next
    }

    #[inline(always)]
    fn value(&mut self, levels_left: usize) -> Parsed<()> {
        let first = self.skip_space();
        let start = self.at;
        let kind = match first {
            Some(b'"') => self.string()?,
            Some(b'-' | b'0'..=b'9') => self.number()?,
            Some(b'{') => return self.container(Kind::Object, b'}', levels_left),
            Some(b'[') => return self.container(Kind::Array, b']', levels_left),
            Some(b'n') => self.word(b"null", Kind::Null)?,
            Some(b't') => self.word(b"true", Kind::True)?,
            Some(b'f') => self.word(b"false", Kind::False)?,
            _ => return Err(INVALID),
        };
        self.tokens.push(Token::plain(kind, start, self.at, self.tokens.len() + 1));
        Ok(())
    }

    fn word(&mut self, word: &[u8], kind: Kind) -> Parsed<Kind> {
        let is_next = self.bytes[self.at..].starts_with(word);
        self.at += word.len();
        if is_next { Ok(kind) } else { Err(INVALID) }
    }

    fn container(&mut self, kind: Kind, close: u8, levels_left: usize) -> Parsed<()> {
        let levels_left = levels_left.checked_sub(1).ok_or(TOO_DEEP)?;
        let index = self.tokens.len();
        let start = self.at;
        self.tokens.push(Token::plain(kind, start, start, index));
        self.at += 1;

        let mut has_more = self.skip_space() != Some(close);
        while has_more {
            if self.tokens.len() >= TOKENS_MAX {
                return Err(TOO_MANY_TOKENS);
            }
            if matches!(kind, Kind::Object) {
                self.name()?;
            }
            self.value(levels_left)?;
            self.skip_space();
            has_more = self.take(b',');
        }

        if !self.take(close) {
            return Err(INVALID);
        }
        self.tokens[index] = Token::plain(kind, start, self.at, self.tokens.len());
        Ok(())
    }

    fn name(&mut self) -> Parsed<()> {
        let Some(b'"') = self.skip_space() else { return Err(INVALID) };
        let start = self.at;
        let kind = self.string()?;
        self.tokens.push(Token::plain(kind, start, self.at, self.tokens.len() + 1));

        self.skip_space();
        if self.take(b':') { Ok(()) } else { Err(INVALID) }
    }

    #[inline(always)]
    fn string(&mut self) -> Parsed<Kind> {
        let mut kind = Kind::Text;
        let mut rest = &self.bytes[self.at + 1..];
        loop {
            rest = match skip_plain_words(rest) {
                [b'"', rest @ ..] => {
                    self.at = self.bytes.len() - rest.len();
                    return Ok(kind);
                }
                [b'\\', escape @ ..] => {
                    kind = Kind::EscapedText;
                    after_escape(escape)?
                }
                [0x20..=0xff, rest @ ..] => rest,
                _ => return Err(INVALID),
            };
        }
    }

    fn number(&mut self) -> Parsed<Kind> {
        let mut kind = Kind::Integer;
        self.take(b'-');
        if !self.take(b'0') {
            self.digits()?;
        }
        if self.take(b'.') {
            kind = Kind::Decimal;
            self.digits()?;
        }
        if let Some(b'e' | b'E') = self.peek() {
            kind = Kind::Decimal;
            self.at += 1;
            self.at += matches!(self.peek(), Some(b'+' | b'-')) as usize;
            self.digits()?;
        }
        Ok(kind)
    }

    fn digits(&mut self) -> Parsed<()> {
        let start = self.at;
        while let Some(b'0'..=b'9') = self.peek() {
            self.at += 1;
        }
        if self.at > start { Ok(()) } else { Err(INVALID) }
    }
}

/// Skips the bytes of a string that are no quote, backslash or control character, eight at a time.
/// It leaves the last seven bytes of a text to its caller.
#[inline(always)]
fn skip_plain_words(mut bytes: &[u8]) -> &[u8] {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // Sets the high bit of the first byte below a limit, and of no earlier one.
    let below = |word: u64, limit: u8| word.wrapping_sub(ONES * u64::from(limit)) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);

    while let Some((chunk, rest)) = bytes.split_first_chunk() {
        let word = u64::from_le_bytes(*chunk);
        let special = equal(word, b'"') | equal(word, b'\\') | below(word, 0x20);
        if special != 0 {
            return &bytes[special.trailing_zeros() as usize / 8..];
        }
        bytes = rest;
    }
    bytes
}

/// Skips the bytes of an escape sequence after its backslash.
fn after_escape(escape: &[u8]) -> Parsed<&[u8]> {
    match escape {
        [b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', rest @ ..] => Ok(rest),
        [b'u', a, b, c, d, rest @ ..] if [a, b, c, d].iter().all(|digit| digit.is_ascii_hexdigit()) => Ok(rest),
        _ => Err(INVALID),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parser_agrees_with_serde_json_on_every_mutation_of_a_document() {
        let original = r#" {"a":[1,-0.5e+3,true,{}],"b\n":"\u00e9é","c":{"d":null,"e":false},"f":[]} "#.as_bytes();
        let mut tokens = Vec::new();
        for at in 0..original.len() {
            let replaced =
                b"\"\\{}[],:0-.e x\x01\xff".map(|byte| [&original[..at], &[byte], &original[at + 1..]].concat());
            let shortened = [original[..at].to_vec(), [&original[..at], &original[at + 1..]].concat()];
            for text in replaced.iter().chain(&shortened) {
                let expected = serde_json::from_slice::<serde_json::Value>(text).is_ok_and(|value| value.is_object());
                assert_eq!(Document::parse(text, &mut tokens).is_ok(), expected, "{}", text.escape_ascii());
            }
        }
    }

    #[test]
    fn half_of_a_surrogate_pair_changes_no_other_character() {
        assert_eq!(unescape(r#""é\b\t\n\f\r\"\\\/\ud83d\ude00\ud83dx""#), "é\x08\t\n\x0c\r\"\\/😀\u{fffd}x");
    }

    #[test]
    fn deep_nesting_is_an_error_and_does_not_overflow_the_stack() {
        let text = format!("{{\"a\":{}", "[".repeat(1 << 20));
        assert!(Document::parse(text.as_bytes(), &mut Vec::new()).is_err_and(|why| why.contains("nesting")));
    }

    #[test]
    fn a_value_with_too_many_tokens_is_an_error() {
        let text = format!("{{\"a\":[{}0]}}", "0,".repeat(2 * TOKENS_MAX));
        let mut tokens = Vec::new();
        assert!(Document::parse(text.as_bytes(), &mut tokens).is_err_and(|why| why.contains("2 million")));
        assert_eq!(tokens.len(), TOKENS_MAX);
    }
}

//! Splits a file into its statements, because DuckDB does not parse `create materialized view`.

use sql::names;
use sql::tokens::{Kind, Token, tokens};

use super::{Reason, Refusal, Refusals};

/// The ways to start a statement. They all mean the same, because the file always replaces the earlier query.
const STARTS: [&str; 3] =
    ["create materialized view if not exists", "create materialized view", "create or replace materialized view"];

/// `create materialized view NAME as QUERY`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Statement {
    pub line: usize,
    pub name: String,
    pub query: String,
}

/// Returns the statements of a file. `topics` are the names that exist.
pub(super) fn split(text: &str, topics: &[String]) -> Result<Vec<Statement>, Refusals> {
    // The ends of lines must not change a query. DuckDB also ends a comment at a lone carriage return.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut statements: Vec<Statement> = Vec::new();
    let mut refusals = Vec::new();
    let mut line = 1;
    let mut counted = 0;
    for tokens in tokens(&text).split(|token| token.is(&[";"])).filter(|tokens| !tokens.is_empty()) {
        line += text[counted..tokens[0].start].matches('\n').count();
        counted = tokens[0].start;

        let Some((name, query)) = name_and_query(&text, tokens) else {
            refusals.push(Refusal::new(line, None, Reason::OtherStatement));
            continue;
        };
        if let Err(reason) = check_name(name, &statements, topics).and_then(|()| check_end(query)) {
            refusals.push(Refusal::new(line, Some(name), reason));
        }
        statements.push(Statement { line, name: name.to_owned(), query: text_of(&text, query).to_owned() });
    }

    if statements.is_empty() && refusals.is_empty() {
        refusals.push(Refusal::new(1, None, Reason::NoView));
    }
    if refusals.is_empty() { Ok(statements) } else { Err(Refusals(refusals)) }
}

fn name_and_query<'a>(text: &'a str, tokens: &'a [Token<'a>]) -> Option<(&'a str, &'a [Token<'a>])> {
    let rest = STARTS.iter().find_map(|start| strip_words(tokens, start))?;
    let (name, rest) = match rest.first()? {
        quoted if quoted.kind == Kind::Quoted => (quoted.unquoted(), &rest[1..]),
        // As in a query, a name with dots and hyphens needs no quotes.
        _ => {
            let length = 1 + rest.windows(2).take_while(|pair| pair[0].end() == pair[1].start).count();
            (text_of(text, &rest[..length]), &rest[length..])
        }
    };
    let query = strip_words(rest, "as")?;
    (!query.is_empty()).then_some((name, query))
}

/// Returns the tokens after these words, if the tokens start with them.
fn strip_words<'a>(tokens: &'a [Token<'a>], words: &str) -> Option<&'a [Token<'a>]> {
    let (start, rest) = tokens.split_at_checked(words.split(' ').count())?;
    start.iter().zip(words.split(' ')).all(|(token, word)| token.is(&[word])).then_some(rest)
}

/// Returns the text from the first token to the last. There must be a token.
fn text_of<'a>(text: &'a str, tokens: &[Token]) -> &'a str {
    &text[tokens[0].start..tokens[tokens.len() - 1].end()]
}

fn check_name(name: &str, earlier: &[Statement], topics: &[String]) -> Result<(), Reason> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if matches!(name, "" | "." | "..") || name.len() > names::NAME_BYTES_MAX || !name.bytes().all(is_allowed) {
        return Err(Reason::InvalidName);
    }
    let lowercase = name.to_ascii_lowercase();
    if name.starts_with("__") || names::topic_of(&lowercase, false).0 != lowercase {
        return Err(Reason::ReservedName);
    }

    // DuckDB ignores case, and Kafka refuses names that differ only in dots and underscores.
    let folded = |name: &str| name.to_ascii_lowercase().replace('.', "_");
    let own = folded(name);
    let mut others = earlier.iter().map(|it| &it.name).chain(topics.iter().filter(|topic| *topic != name));
    match others.find(|other| folded(other) == own) {
        Some(other) => Err(Reason::SimilarName(other.clone())),
        None => Ok(()),
    }
}

fn check_end(query: &[Token]) -> Result<(), Reason> {
    let starts_at = |index: usize| STARTS.iter().any(|start| strip_words(&query[index..], start).is_some());
    if (0..query.len()).any(starts_at) { Err(Reason::NoSemicolon) } else { Ok(()) }
}

//! Omits the parts and fields that a simple query cannot use (pure).
//!
//! DuckDB parses each byte of a line, also if it needs only one field. A query is simple if it can reach a column only
//! by its name: a single SELECT of one topic, without `*` and without the whole row as a value.

use columns::PUT_COLUMNS;
use columns::json::{Document, Kind};

use crate::query::{AFTER_TABLES, Query};
use crate::tokens::{self, Token, tokens};

/// These words lead to columns without their names. `_rest` consists of other fields.
const WIDE_WORDS: [&str; 9] = ["#", "_rest", "columns", "describe", "pivot", "show", "summarize", "table", "unpivot"];
/// After one of these, a star is no multiplication.
const BEFORE_STAR: [&str; 3] = ["all", "distinct", "select"];

/// The parts of a record beside its value.
#[derive(Clone, Copy)]
pub(crate) struct Parts {
    pub offset: bool,
    pub timestamp: bool,
    pub key: bool,
    pub headers: bool,
}

impl Parts {
    pub(crate) const ALL: Parts = Parts { offset: true, timestamp: true, key: true, headers: true };
}

/// What the lines of a topic need for one query.
#[derive(Clone)]
pub struct Projection {
    /// The query in lowercase. A column with a suffix still contains the name of its field.
    text: String,
    pub(crate) parts: Parts,
    /// The last name at each position of an object, and whether the query has it. Most objects repeat them.
    recent: Vec<(String, bool)>,
}

impl Projection {
    /// Returns `None` unless the query is simple.
    pub fn of(query: &Query) -> Option<Projection> {
        if query.topics.len() != 1 || !is_simple(&tokens(&query.text)) {
            return None;
        }

        let text = query.text.to_ascii_lowercase();
        let parts = Parts {
            offset: text.contains("_offset"),
            timestamp: text.contains("_timestamp"),
            key: text.contains("_key"),
            headers: text.contains("_header") || PUT_COLUMNS.iter().any(|column| text.contains(column.name)),
        };
        Some(Projection { text, parts, recent: Vec::new() })
    }

    /// Whether the query can use the column or the field with this name.
    pub(crate) fn has(&self, name: &str) -> bool {
        // The query doubles these quotes.
        name.contains(['"', '`', '\'']) || self.text.contains(&name.to_ascii_lowercase())
    }

    /// Whether a line needs a member of the top-level object. `index` is that of its value.
    pub(crate) fn has_member(&mut self, document: &Document, position: usize, index: usize) -> bool {
        // The column of a name with a control character has another name.
        if document.token(index - 1).kind != Kind::Text {
            return true;
        }
        let name = document.text(index - 1);
        if let Some((known, is_needed)) = self.recent.get(position)
            && *known == name
        {
            return *is_needed;
        }

        let is_needed = self.has(&name) || name.contains(char::is_control);
        self.recent.resize(self.recent.len().max(position + 1), (String::new(), true));
        self.recent[position] = (name.into_owned(), is_needed);
        is_needed
    }
}

fn is_simple(tokens: &[Token]) -> bool {
    let tokens = tokens.split_last().filter(|(last, _)| last.is(&[";"])).map_or(tokens, |(_, statement)| statement);
    let count = |word| tokens.iter().filter(|token| token.is(&[word])).count();
    let is_single = tokens.first().is_some_and(|first| first.is(&["select"]))
        && [count("select"), count("from"), count(";")] == [1, 1, 0];
    let has_wide_word =
        tokens.iter().any(|token| WIDE_WORDS.iter().any(|it| it.eq_ignore_ascii_case(token.unquoted())));
    is_single && !has_wide_word && !has_star(tokens) && has_one_unused_row(tokens)
}

/// Whether a star is neither a multiplication nor that of `count(*)`.
fn has_star(tokens: &[Token]) -> bool {
    let has_distinct_on = tokens.windows(2).any(|pair| pair[0].is(&["distinct"]) && pair[1].is(&["on"]));
    let mut stars = (1..tokens.len()).filter(|index| tokens[*index].is(&["*"]));
    stars.any(|index| match &tokens[..index] {
        [.., function, bracket] if function.is(&["count"]) && bracket.is(&["("]) => false,
        [.., previous] if previous.kind == tokens::Kind::Symbol => has_distinct_on || !previous.is(&[")", "]"]),
        before => before[index - 1].is(&BEFORE_STAR),
    })
}

/// Whether FROM has a single table, whose name and alias occur elsewhere only before the name of a column.
fn has_one_unused_row(tokens: &[Token]) -> bool {
    let Some(from) = tokens.iter().position(|token| token.is(&["from"])) else { return false };
    let clause = tokens[from + 1..].split(|token| token.is(&AFTER_TABLES)).next().unwrap_or_default();
    if clause.len() > 3 || !clause.iter().all(Token::is_name) {
        return false;
    }

    let is_row = |token: &Token| clause.iter().any(|name| name.unquoted().eq_ignore_ascii_case(token.unquoted()));
    let mut others = (0..from).chain(from + 1 + clause.len()..tokens.len());
    others.all(|index| match &tokens[index..] {
        [token, ..] if token.is(&["as"]) || !is_row(token) => true,
        // With brackets, the dot passes the row to a function.
        [_, dot, _, after @ ..] => dot.is(&["."]) && !after.first().is_some_and(|next| next.is(&["("])),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn projection(text: &str) -> Option<Projection> {
        Projection::of(&Query::resolve(text, &["a".to_owned(), "b".to_owned()]))
    }

    #[test]
    fn a_query_that_reaches_columns_only_by_their_names_is_simple() {
        for text in [
            "select x, count(*), sum(y * z), (y + 1) * 2 as w from a group by all order by all;",
            "SELECT t.x, t.y.z FROM a AS t WHERE t.x > 1 LIMIT 3",
            "select a.x from a",
        ] {
            assert!(projection(text).is_some(), "{text}");
        }
    }

    #[test]
    fn each_other_way_to_a_column_keeps_the_whole_lines() {
        for text in [
            "from a",
            "select * from a",
            "select x, * exclude (y) from a",
            "select distinct on (x) * from a",
            "select t.* from a t",
            "select struct_pack(*columns('x')) from a",
            "select max(columns('x.+')) from a",
            "select #2 from a",
            "select a from a",
            "select to_json(T) from a as t",
            "select t.to_json() from a t",
            "select x from a order by a",
            "select p from a t(p, q)",
            "select x from a natural join b",
            "select x from a, b",
            "select x from a union from a",
            "select x from a union table a",
            "select x from a; describe a",
            "select x from (from a)",
            r#"select "_rest" from a"#,
            "summarize select x from a",
        ] {
            assert!(projection(text).is_none(), "{text}");
        }
    }

    #[test]
    fn a_line_keeps_the_fields_whose_columns_the_query_can_name() {
        let mut projection = projection(r#"select Price_1a2b, "q""x", _user from a"#).unwrap();
        let mut kept = |object: &str| {
            let mut tokens = Vec::new();
            let document = Document::parse(object.as_bytes(), &mut tokens).unwrap();
            let members = document.members(0).enumerate();
            Vec::from_iter(members.map(|(position, index)| projection.has_member(&document, position, index)))
        };
        assert_eq!(kept(r#"{"PRICE":1,"city":2,"q\"x":3}"#), [true, false, true]);
        assert_eq!(kept(r#"{"city":1,"price":2,"town":3}"#), [false, true, false]);
        assert!(projection.parts.headers && !projection.parts.key);
    }
}

//! Finds the topics that a query uses (pure).
//!
//! The rules know only where SQL expects a table. If they miss a topic, DuckDB fails because the table does not exist.

use std::ops::Range;

use super::names;
use super::tokens::{Kind, Token, identifier, is_letter, tokens};

/// Keywords that precede a table at any position.
const BEFORE_TABLE: [&str; 4] = ["describe", "summarize", "pivot", "unpivot"];
/// Keywords that precede a table only at the start of a statement.
const BEFORE_TABLE_AT_START: [&str; 4] = ["copy", "desc", "show", "table"];
/// Keywords that can replace a table.
const INSTEAD_OF_TABLE: [&str; 6] = ["from", "lateral", "select", "table", "values", "with"];
/// Keywords that end a list of tables.
pub(crate) const AFTER_TABLES: [&str; 13] = [
    "except",
    "group",
    "having",
    "intersect",
    "limit",
    "order",
    "qualify",
    "select",
    "union",
    "values",
    "where",
    "window",
    "with",
];
/// Functions with the keyword FROM between their arguments.
const FUNCTIONS_WITH_FROM: [&str; 4] = ["extract", "overlay", "substring", "trim"];
/// The databases that exist without ATTACH.
const DATABASES: [&str; 3] = ["memory", "system", "temp"];

/// The lake's namespace with the last commit of each table. It needs no broker.
pub const SNAPSHOTS: &str = "snapshots";
const LAKE_NAMESPACES: [&str; 2] = ["topics", SNAPSHOTS];

/// A query and its topics.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Query {
    /// The text, with quotes around the names of topics, so that they can contain dots and hyphens.
    pub text: String,
    /// The topics, in the order of their use. A topic can occur several times.
    pub topics: Vec<String>,
    /// The tables that the query names as `lake.NAMESPACE.NAME`, unless it attaches `lake` itself.
    pub lake_tables: Vec<(&'static str, String)>,
    /// Whether the query has SHOW TABLES or SHOW ALL TABLES, or uses `information_schema`.
    pub lists_tables: bool,
}

impl Query {
    /// Finds the tables of a query that are among the existing topics.
    pub fn resolve(text: &str, existing: &[String]) -> Query {
        let tokens = tokens(text);
        let lists_tables = tokens.windows(2).any(|pair| pair[0].is(&["show", "all"]) && pair[1].is(&["tables"]))
            || tokens.iter().any(|token| token.is(&["information_schema"]));
        let mut query = Query { lists_tables, ..Query::default() };
        let attaches = tokens.iter().any(|token| token.is(&["attach"]));
        let attaches_lake = attaches && tokens.windows(2).any(|pair| pair[0].is(&["as"]) && pair[1].is(&["lake"]));

        let mut copied = 0;
        for (range, name) in tables(text, &tokens) {
            if range.start < copied {
                continue;
            }
            let topic = names::resolve(name, existing);
            // A topic can have the whole name.
            let in_lake =
                lake_table(text, range.start, &tokens).filter(|(end, ..)| topic.is_none() || *end > range.end);
            if !attaches_lake && let Some((end, namespace, table)) = in_lake {
                query.lake_tables.push((namespace, table.to_owned()));
                query.text.extend([&text[copied..range.start], "lake.", namespace, ".", &identifier(table)]);
                copied = end;
                continue;
            }

            query.topics.extend(topic.map(str::to_owned));
            // With quotes, a misspelled topic is a missing table for DuckDB, and not a syntax error.
            let is_misspelled = range.len() == name.len() && is_only_valid_as_topic(name, attaches);
            if let Some(name) = topic.or(is_misspelled.then_some(name)) {
                query.text += &text[copied..range.start];
                query.text += &identifier(name);
                copied = range.end;
            }
        }
        query.text += &text[copied..];
        query
    }
}

/// Returns the end and the last parts of `lake.NAMESPACE.NAME`. Each part can have quotes.
fn lake_table<'a>(text: &'a str, start: usize, tokens: &'a [Token]) -> Option<(usize, &'static str, &'a str)> {
    let [prefix @ .., last] = tokens[tokens.partition_point(|token| token.start < start)..].first_chunk::<5>()?;
    let is_in = |namespace: &&str| {
        prefix.iter().zip(["lake", ".", namespace, "."]).all(|(it, part)| it.unquoted().eq_ignore_ascii_case(part))
    };
    let namespace = LAKE_NAMESPACES.into_iter().find(is_in)?;
    let (range, name) = table_name(text, last);
    (!name.is_empty()).then_some((range.end, namespace, name))
}

/// Returns whether a name without quotes cannot be a table of DuckDB. A name of three parts starts with a database.
fn is_only_valid_as_topic(name: &str, attaches: bool) -> bool {
    let parts: Vec<&str> = name.split('.').collect();
    let may_be_database = attaches || DATABASES.iter().any(|database| database.eq_ignore_ascii_case(parts[0]));
    name.contains('-') || (parts.len() >= 3 && !may_be_database)
}

/// Returns the position and the name of each table that the query does not define with WITH.
fn tables<'a>(text: &'a str, tokens: &'a [Token<'a>]) -> Vec<(Range<usize>, &'a str)> {
    let mut found = Vec::new();
    let mut position = Position::default();
    let mut index = 0;
    while let Some(token) = tokens.get(index) {
        if !position.expects_table || token.kind == Kind::Symbol || is_keyword(text, token) {
            position.advance(&tokens[..index], token);
            index += 1;
            continue;
        }

        let (range, name) = table_name(text, token);
        index += tokens[index..].iter().take_while(|token| token.start < range.end).count();
        // A colon follows an alias, as in `from f: flights`.
        position.expects_table = tokens.get(index).is_some_and(|next| next.is(&[":"]));
        let is_function = tokens.get(index).is_some_and(|next| next.is(&["("]));
        if !position.expects_table && !is_function && !position.defines(name) {
            found.push((range, name));
        }
    }
    found
}

/// Returns whether a word at the position of a table is a keyword. `values.raw` is a topic.
fn is_keyword(text: &str, token: &Token) -> bool {
    (token.is(&INSTEAD_OF_TABLE) || token.is(&BEFORE_TABLE)) && table_name(text, token).0.end == token.end()
}

/// Returns the name that starts with this token. Without quotes, it includes the following dots and hyphens.
fn table_name<'a>(text: &'a str, token: &'a Token) -> (Range<usize>, &'a str) {
    if token.kind == Kind::Quoted {
        return (token.start..token.end(), token.unquoted());
    }
    let rest = &text[token.start..];
    let name = rest.split(|letter| !is_letter(letter) && !".-".contains(letter)).next().unwrap_or(rest);
    let name = name.split("--").next().unwrap_or(name);
    (token.start..token.start + name.len(), name)
}

/// The text between a pair of brackets, or outside of all brackets.
#[derive(Debug, Default)]
struct Level {
    /// Whether a comma precedes another table.
    lists_tables: bool,
    /// Whether the brackets contain the arguments of one of [`FUNCTIONS_WITH_FROM`].
    ignores_from: bool,
    /// Whether a table follows the brackets, as in `join by (type left) NAME`.
    precedes_table: bool,
    /// The table that the brackets define, as in `with NAME as (…)`.
    defined: Option<String>,
    /// The tables that WITH has defined on this level.
    tables: Vec<String>,
}

/// The position in the grammar.
#[derive(Debug, Default)]
struct Position {
    expects_table: bool,
    level: Level,
    outer: Vec<Level>,
}

impl Position {
    fn defines(&self, name: &str) -> bool {
        self.outer.iter().chain([&self.level]).flat_map(|level| &level.tables).any(|it| it.eq_ignore_ascii_case(name))
    }

    fn advance(&mut self, before: &[Token], token: &Token) {
        let follows = |words: &[&str]| before.last().is_some_and(|last| last.is(words));
        let expected_table = std::mem::take(&mut self.expects_table);
        if token.is(&[";"]) {
            *self = Position::default();
        } else if token.is(&["(", "[", "{"]) {
            // The brackets after PIVOT contain expressions.
            self.expects_table = expected_table && !follows(&["pivot", "unpivot"]);
            let lists_tables = self.expects_table;
            let ignores_from = follows(&FUNCTIONS_WITH_FROM);
            let precedes_table = matches!(before, [.., join, by] if join.is(&["join"]) && by.is(&["by"]));
            let defined = defined_table(before);
            let inner = Level { lists_tables, ignores_from, precedes_table, defined, tables: Vec::new() };
            self.outer.push(std::mem::replace(&mut self.level, inner));
        } else if token.is(&[")", "]", "}"]) {
            let inner = std::mem::replace(&mut self.level, self.outer.pop().unwrap_or_default());
            self.level.tables.extend(inner.defined);
            self.expects_table = inner.precedes_table;
        } else if token.is(&[",", ":"]) {
            self.expects_table = if token.is(&[":"]) { expected_table } else { self.level.lists_tables };
        } else if !follows(&["."]) {
            let is_first = before.is_empty() || follows(&[";", "("]) || expected_table;
            self.on_word(token, before.last(), is_first);
        }
    }

    fn on_word(&mut self, token: &Token, previous: Option<&Token>, is_first: bool) {
        let follows_distinct = previous.is_some_and(|previous| previous.is(&["distinct"]));
        if token.is(&["join"]) || (token.is(&["from"]) && !self.level.ignores_from && !follows_distinct) {
            self.level.lists_tables = true;
            self.expects_table = true;
        } else if token.is(&AFTER_TABLES) {
            self.level.lists_tables = false;
        } else {
            self.expects_table = token.is(&BEFORE_TABLE) || (is_first && token.is(&BEFORE_TABLE_AT_START));
        }
    }
}

/// Returns the name if the tokens end with `NAME as`, which precedes the brackets of a definition.
fn defined_table(before: &[Token]) -> Option<String> {
    let mut words = before.iter().rev().skip_while(|token| token.is(&["not", "materialized"]));
    if !words.next()?.is(&["as"]) {
        return None;
    }
    words.next().map(|name| name.unquoted().to_owned())
}

/// What the text between a pair of round brackets contains, apart from its subqueries.
#[derive(Default)]
struct Brackets {
    is_query: bool,
    /// Whether it has `_offset` alone, or behind the alias of a table that lacks it.
    has_doubtful_offset: bool,
    /// For each table, whether it has `_offset`.
    tables: Vec<bool>,
}

/// Returns whether a subquery can mean the `_offset` of a table that lacks it. DuckDB would silently take the column of
/// the outer query. A table that WITH defines can lack it too.
pub fn borrows_offset(text: &str, without_offsets: &[&str]) -> bool {
    let tokens = tokens(text);
    let tables = tables(text, &tokens);
    let mut aliases = Vec::new();
    for (range, _) in tables.iter().filter(|(_, name)| without_offsets.contains(name)) {
        aliases.extend(tokens.iter().find(|it| it.start >= range.end && !it.is(&["as"])).map(Token::unquoted));
    }

    let mut inner = Brackets::default();
    let mut outer = Vec::new();
    for index in 1..tokens.len() {
        let (previous, token) = (tokens[index - 1], tokens[index]);
        if previous.is(&["("]) {
            outer.push(std::mem::take(&mut inner));
        }
        if token.is(&[")"]) {
            let closed = std::mem::replace(&mut inner, outer.pop().unwrap_or_default());
            if !closed.is_query {
                inner.has_doubtful_offset |= closed.has_doubtful_offset;
                inner.tables.extend(closed.tables);
            } else if closed.has_doubtful_offset && (closed.tables.is_empty() || closed.tables.contains(&false)) {
                return !without_offsets.is_empty();
            }
        } else if let Some((_, name)) = tables.iter().find(|(range, _)| range.start == token.start) {
            inner.tables.push(!without_offsets.contains(name));
        }
        inner.is_query |= token.is(&["select"]) || (previous.is(&["("]) && token.is(&["from"]));

        let is_offset = token.is_name() && token.unquoted().eq_ignore_ascii_case("_offset");
        let follows_alias = previous.is(&["."]) && tokens[index.saturating_sub(2)].is(&aliases);
        inner.has_doubtful_offset |= is_offset && (follows_alias || !previous.is(&[".", "as"]));
    }
    false
}

/// Splits a text into its last statement, without the semicolon, and the text before it.
/// Returns `None` if it has no statement.
pub fn split_last_statement(text: &str) -> Option<(&str, &str)> {
    let tokens = tokens(text);
    let last = tokens.split(|token| token.is(&[";"])).rfind(|statement| !statement.is_empty())?;
    let start = last.first()?.start;
    let end = last.last()?.end();
    Some((&text[..start], &text[start..end]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(text: &str) -> Query {
        let existing = ["a", "b", "c", "shop.new-orders", "order", "2024.log", "values.raw", "Mixed"];
        Query::resolve(text, &existing.map(str::to_owned))
    }

    #[test]
    fn a_topic_is_used_only_at_the_position_of_a_table() {
        for (text, topics) in [
            ("select b, c from a where b = 'from c' order by b, c -- from c", "a"),
            ("FROM a x, b AS y LEFT JOIN c USING (a, b)", "a b c"),
            ("from a join b on a.x = b.x, c select a, b", "a b c"),
            ("from a join by (type left) b on true join by (type semi) (from c) using (a)", "a b c"),
            ("from (a join b using (c)), (select a, b from c)", "a b c"),
            ("select (select max(b) from a), b, [b, c] from (values (1), (c)) t(b, c)", "a"),
            ("select extract(year from b), x is distinct from c from a", "a"),
            ("describe a; summarize table b; copy c to 'a'", "a b c"),
            ("describe select b, c from a; summarize from b", "a b"),
            ("pivot a on b, c using sum(b)", "a"),
            ("from a pivot (sum(b) for c in (1))", "a"),
            ("from b: a, c(1), 'b'", "a b"),
            ("create table c as from a order by b desc, c", "a"),
            ("with a as (from a), b as materialized (from c) from a, b", "a c"),
            ("from (with a as (select 1) from a), a", "a"),
            ("with a as (select 1) from a; from a", "a"),
            ("from `a`, `shop.new-orders`", "a shop.new-orders"),
            ("from mixed, values.raw", "Mixed values.raw"),
        ] {
            assert_eq!(resolve(text).topics.join(" "), topics, "{text}");
        }
    }

    #[test]
    fn names_of_topics_need_no_quotes() {
        let query = resolve("from shop.new-orders o, order, 2024.log--x\n, other.table where o.x-1 > 0");
        assert_eq!(query.text, "from \"shop.new-orders\" o, \"order\", \"2024.log\"--x\n, other.table where o.x-1 > 0");
    }

    #[test]
    fn an_unknown_name_gets_quotes_only_if_it_cannot_be_another_table() {
        assert_eq!(resolve("from x-y, x.y.z").text, "from \"x-y\", \"x.y.z\"");
        for text in ["from x.y, 'x-y.csv', memory.main.x", "attach 'x.db'; from x.y.z"] {
            assert_eq!(resolve(text).text, text);
        }
    }

    #[test]
    fn a_table_of_the_lake_is_not_read_as_a_topic() {
        let query = resolve(r#"from lake.topics.a, Lake.Snapshots.x-y.z join lake.topics."b" t on true, c"#);
        assert_eq!(query.text, r#"from lake.topics."a", lake.snapshots."x-y.z" join lake.topics."b" t on true, "c""#);
        assert_eq!(query.lake_tables, [("topics", "a".into()), (SNAPSHOTS, "x-y.z".into()), ("topics", "b".into())]);
        assert_eq!(query.topics, ["c"]);
        for text in [r#"from "lake"."topics"."a""#, r#"from lake."topics".a"#] {
            assert_eq!(resolve(text).text, r#"from lake.topics."a""#);
        }
        assert!(resolve("attach 'yeoul' as lake (type iceberg); from lake.topics.a").lake_tables.is_empty());
    }

    #[test]
    fn a_subquery_must_not_take_the_offset_of_an_outer_table() {
        for (text, borrows) in [
            ("from a where _offset in (select _offset from b)", true),
            (r#"from a where exists (from "b" where abs("_OFFSET") > 1 and k in (select k from a))"#, true),
            ("from a where _offset in ((select 1) union select max(_offset) from b)", true),
            ("from a where _offset in (select `_offset` from b)", true),
            ("with c as (from b) from a where _offset in (select _offset from c)", true),
            ("from a t where t._offset in (select t._offset from b as t)", true),
            ("select count(*), max(_offset) from a where k in (select k from b)", false),
            ("from (select o._offset, utc_offset, '_offset', 1 as _offset from a o join b using (k))", false),
            ("from b, (select _offset from a where k in (select k from b))", false),
        ] {
            assert_eq!(borrows_offset(text, &["b"]), borrows, "{text}");
            assert!(!borrows_offset(text, &[]));
        }
    }

    #[test]
    fn the_last_statement_ends_before_semicolons_and_comments() {
        assert_eq!(split_last_statement("set x = 1; select ';';; -- end"), Some(("set x = 1; ", "select ';'")));
        assert_eq!(split_last_statement(" ; -- nothing"), None);
    }
}

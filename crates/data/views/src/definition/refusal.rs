//! Why a view is refused, and what works instead.

use std::fmt;

/// All refusals of a file. There is at least one, and each has a line of the message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", Vec::from_iter(.0.iter().map(Refusal::to_string)).join("\n"))]
pub struct Refusals(pub Vec<Refusal>);

impl From<Refusal> for Refusals {
    fn from(refusal: Refusal) -> Refusals {
        Refusals(vec![refusal])
    }
}

/// A statement that the runner cannot keep right.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub struct Refusal {
    /// The line of the file on which the statement starts.
    pub line: usize,
    /// The view, if the reason concerns a single view.
    pub view: Option<String>,
    /// The reason.
    pub reason: Reason,
}

impl Refusal {
    pub(super) fn new(line: usize, view: Option<&str>, reason: Reason) -> Refusal {
        Refusal { line, view: view.map(str::to_owned), reason }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.view {
            Some(view) => write!(out, "Line {}, view `{view}`: {}", self.line, self.reason),
            None => write!(out, "Line {}: {}", self.line, self.reason),
        }
    }
}

const STATEMENT: &str = "`create materialized view NAME as select …;`";

/// The reason of a [`Refusal`]. Each message ends with a form that works.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Reason {
    #[error("The file has no view. Write {STATEMENT}")]
    NoView,
    #[error("Each statement of the file must be {STATEMENT}")]
    OtherStatement,
    #[error("The next view starts inside this query. End each statement with a semicolon")]
    NoSemicolon,
    #[error("A view is a topic, so its name has 1 to 249 ASCII letters, digits, `.`, `_` and `-`")]
    InvalidName,
    #[error("Names that start with `__`, `history.` or `current.` are reserved. Choose another name")]
    ReservedName,
    #[error("`{0}` exists, and names must differ in more than case, dots and underscores. Choose another name")]
    SimilarName(String),
    #[error("No order computes `{0}`, because a view reads itself, or views read each other. Let one read a topic")]
    Cycle(String),
    #[error("DuckDB's answer has an unknown form. Check that --duckdb names a current DuckDB")]
    UnknownAnswer,
    #[error("DuckDB cannot parse the query: {0}")]
    Syntax(String),
    #[error("The query is no single SELECT. If it has a PIVOT, list the values, as in `on size in ('S', 'M')`")]
    NoSelect,
    #[error("The query is nested too deeply. Split it into two views")]
    TooComplex,

    #[error("{0}")]
    Table(String),
    #[error("The query names a topic in an unusual way. Write `from \"{0}\"`")]
    UnusualName(String),
    #[error("`{0}` is no topic, so the view would miss its changes. Produce its rows to a compacted topic")]
    NoTopic(String),
    #[error("The query reads no topic. Name one after FROM")]
    NoInput,
    #[error("`{0}` is a view of this file, and has only its current rows here. Write `from {0}`")]
    PrefixOfView(String),
    #[error("`{0}` is not compacted, so its current values expire. Set cleanup.policy=compact, or keep totals of it")]
    NotCompacted(String),

    #[error("`{0}` can change while the inputs stay the same. The only clock of a view is `now()`, or `now()::date`")]
    Unstable(String),
    #[error("A sample is random. Choose rows by their key, as in `where hash(_key) % 100 = 0`")]
    Sample,
    #[error("A view has no parameters. Write the value, or make it the key and look it up")]
    Parameter,
    #[error("A positional join depends on the order of the rows. Join on a column")]
    PositionalJoin,
    #[error(
        "NEAREST keeps any of the equally near rows. Use `qualify row_number() over (… order by DISTANCE, KEY) = 1`"
    )]
    NearestJoin,
    #[error("{0} without ORDER BY keeps arbitrary rows. Add an ORDER BY that ends with the key")]
    Unordered(&'static str),
    #[error("`{0}` depends on the order of the rows. Name the order, as in `over (order by _key)`")]
    UnorderedWindow(String),
    #[error("`{0}` depends on the order of the rows. Use `min` or `arg_max`, or an order: `list(x order by _key)`")]
    UnorderedAggregate(String),

    #[error(
        "{0} cannot be kept over the events of `{1}`. Keep totals of them in one plain SELECT, as in \
         `select _key as id, count(*) as n from {1} group by all`, and do the rest in a second view on the totals"
    )]
    NeedsAllEvents(&'static str, String),
    #[error(
        "`{0}` are all read as events, and no view combines events. Set cleanup.policy=compact on each topic that is a \
         table, such as prices. Keep totals of the events in one view, and join these with the tables in a second view"
    )]
    SeveralEvents(String),
    #[error(
        "A view of the events of `{0}` must have `sum`, `count`, `min` or `max`, as in \
         `select _key as id, count(*) as n from {0} group by all`. Other queries need compacted topics"
    )]
    NoAggregate(String),
    #[error(
        "Totals cannot merge this use of `{0}`. Each aggregate must be a whole column, and `sum`, `count`, `min` or \
         `max`. Compute the rest in a second view, such as an average from `sum(x)` and `count(x)`"
    )]
    Aggregate(String),
    #[error("Totals cannot merge distinct values. Add the value to the groups, and count the groups in a second view")]
    DistinctAggregate,
    #[error("Another column uses `{0}`, which names an aggregate. Rename it, or compute that column in a second view")]
    UsesAggregate(String),
    #[error("The first column is the key, so it cannot be an aggregate. Start with a group, or with `'all' as id`")]
    AggregateAsKey,
    #[error("Two columns have the name `{0}`. Rename one with AS")]
    RepeatedColumn(String),
    #[error("A new field would change what `*`, COLUMNS or a position means. Name each column")]
    UnnamedColumns,
    #[error("Each expression of GROUP BY must be a column of the totals. Select it, and write `group by all`")]
    HiddenGroup,
    #[error("`{0}` names both a column of the view and a part of its input. Give the view's column another name")]
    AmbiguousName(String),
    #[error("With a collation, a group has no single spelling. Use `lower(…)` or `strip_accents(…)`")]
    Collation,
    #[error("A column of totals cannot use `{0}`. Unnest in FROM, as in `from orders, unnest(lines) as t(line)`")]
    Unnest(String),
    #[error("DuckDB has no built-in function `{0}`. Check its spelling")]
    UnknownFunction(String),
    #[error("The rows of a view have no order. Remove ORDER BY, and sort when you read them")]
    OrderInTotals,
    #[error(
        "Totals count each record once, so they cannot use `{0}` here, and `now()` can only drop old groups. Group by \
         `date_trunc('minute', _timestamp) as minute`, and add `having minute > now() - interval '1 day'`"
    )]
    ChangeInTotals(String),
    #[error(
        "A group that HAVING drops must never return. Write `having COLUMN > now() - interval '1 day'`, with a \
         group's column and no months or years. Filter records with WHERE, and totals in a second view"
    )]
    Having,
    #[error("With this HAVING, DuckDB splits the groups of GROUP BY ALL. List them, as in `group by 1, 2`")]
    SplitGroups,
}

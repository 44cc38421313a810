//! The rules for a view of events: the results of two parts of the input can be merged into the result of the whole.

use sql::grouping;
use sql::tokens::tokens;

use super::Reason;
use super::functions::Functions;
use super::tree::Node;

/// The classes of expressions that need only one record.
const SCALAR_CLASSES: [&str; 11] = [
    "BETWEEN",
    "CASE",
    "CAST",
    "COLUMN_REF",
    "COMPARISON",
    "CONJUNCTION",
    "CONSTANT",
    "FUNCTION",
    "LAMBDA",
    "OPERATOR",
    "TYPE",
];

/// The spellings of the types that keep the order of times.
const TIME_TYPES: [&str; 5] = ["date", "datetime", "timestamp", "timestamp with time zone", "timestamptz"];

/// The units of intervals with a fixed length in UTC. A month before March 31, 01:00 is earlier than a month before
/// March 30, 23:00, so a limit in months can move back.
const FIXED_UNITS: [&str; 10] = ["millisecond", "second", "sec", "minute", "min", "hour", "h", "day", "d", "week"];

/// How to merge the result of new records into the rows of a view.
///
/// Without GROUP BY, the SELECT returns a row also for no records. So the first step must run even without records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Totals {
    /// The role of each column of the result. The first is a [`Role::Group`].
    pub roles: Vec<Role>,
    /// A condition on `now()` and the names of the result's columns. The view drops each row for which it is not true.
    /// It never becomes true again. The SELECT applies it to the new records itself.
    pub keep: Option<String>,
    /// The aliases that GROUP BY or HAVING uses, in lower case.
    aliases: Vec<String>,
}

/// How to merge two values of a column. An aggregate of no values is NULL, and merging ignores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Rows are merged if they are equal in all such columns. NULL equals NULL.
    Group,
    /// Add them.
    Sum,
    /// Add them. They are never NULL.
    Count,
    /// Take the smaller.
    Min,
    /// Take the larger.
    Max,
}

/// A column of the result.
struct Column<'a> {
    expression: Node<'a>,
    /// In lower case. It is empty if DuckDB makes it up.
    name: String,
    role: Role,
}

impl Totals {
    /// Analyses the tree of `select`, which reads the records of `table`.
    pub(super) fn of(root: Node, select: &str, table: &str, functions: &Functions) -> Result<Totals, Reason> {
        check_clauses(root, table)?;
        check_classes(root, table, functions)?;
        let columns = root.list("select_list").into_iter().map(|expression| Column::of(expression, functions));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        check_result(&columns, table)?;

        let from = root.get("from_table");
        let having = root.get("having");
        if root.calls_of_now() > having.calls_of_now() {
            return Err(Reason::ChangeInTotals("now()".to_owned()));
        }

        let roles = columns.iter().map(|column| column.role).collect();
        let mut totals = Totals { roles, keep: None, aliases: Vec::new() };
        for group in root.list("group_expressions") {
            totals.aliases.extend(alias_in_group_by(group, &columns, from)?);
        }
        if root.has("having") {
            let alias = alias_in_having(having, &columns, from)?;
            let groups_by_all = root.text("aggregate_handling") == "FORCE_AGGREGATES";
            if alias.is_some() && groups_by_all && grouping::keep_whole(select) == select {
                return Err(Reason::SplitGroups);
            }
            totals.aliases.extend(alias);
            totals.keep = Some(text_of_having(select).ok_or(Reason::Having)?.to_owned());
        }
        totals.check_columns(&names_in(from))?;
        Ok(totals)
    }

    /// DuckDB prefers a column of the input to an alias. It would then form groups that the result does not show.
    ///
    /// # Errors
    /// One of the input's columns has the name of such an alias.
    pub fn check_columns(&self, input_columns: &[String]) -> Result<(), Reason> {
        match input_columns.iter().find(|column| self.aliases.contains(&column.to_ascii_lowercase())) {
            Some(column) => Err(Reason::AmbiguousName(column.clone())),
            None => Ok(()),
        }
    }
}

impl<'a> Column<'a> {
    fn of(expression: Node<'a>, functions: &Functions) -> Result<Column<'a>, Reason> {
        let has_one_argument = expression.arguments().len() == 1;
        let role = match expression.function().as_deref() {
            Some("sum") => Role::Sum,
            Some("count" | "count_star") => Role::Count,
            Some("min") if has_one_argument && expression.column().is_empty() => Role::Min,
            Some("max") if has_one_argument && expression.column().is_empty() => Role::Max,
            _ => Role::Group,
        };
        if role != Role::Group && (expression.has("distinct") || expression.has("export_state")) {
            return Err(Reason::DistinctAggregate);
        }

        let operands = expression.all().into_iter().skip(usize::from(role != Role::Group));
        for name in operands.filter_map(Node::function) {
            if functions.unnests(&name) {
                return Err(Reason::Unnest(name));
            }
            if functions.is_aggregate(&name) {
                return Err(Reason::Aggregate(name.replace("count_star", "count")));
            }
            // DuckDB could load it from an extension, and it could be an aggregate.
            if !functions.exists(&name) {
                return Err(Reason::UnknownFunction(name));
            }
        }

        let name = match expression.text("alias") {
            "" if expression.text("class") == "COLUMN_REF" => expression.column().pop().unwrap_or_default(),
            alias => alias.to_ascii_lowercase(),
        };
        Ok(Column { expression, name, role })
    }

    /// Returns the name, unless the column is the input's column with that name.
    fn alias(&self, from: Node) -> Option<String> {
        let is_from_input = match self.expression.column().as_slice() {
            _ if self.expression.text("class") != "COLUMN_REF" => false,
            [name] => *name == self.name,
            [table, name] => names_in(from).contains(table) && *name == self.name,
            _ => false,
        };
        (!is_from_input).then(|| self.name.clone())
    }
}

fn check_clauses(root: Node, table: &str) -> Result<(), Reason> {
    let modifiers = root.list("modifiers");
    let has_modifier = |kind: &str| modifiers.iter().any(|modifier| modifier.text("type").starts_with(kind));
    let clauses = [
        (root.text("type") != "SELECT_NODE", "A UNION, an INTERSECT or an EXCEPT"),
        (root.get("cte_map").has("map"), "WITH"),
        (root.get("from_table").text("type") == "SUBQUERY", "A subquery"),
        (!is_single_source(root.get("from_table")), "A join or a pivot"),
        (root.has("qualify"), "QUALIFY"),
        (root.list("group_sets").len() > 1, "ROLLUP, CUBE or GROUPING SETS"),
        (has_modifier("DISTINCT"), "DISTINCT"),
        (has_modifier("LIMIT"), "LIMIT"),
    ];
    match clauses.into_iter().find(|(is_present, _)| *is_present) {
        Some((_, clause)) => Err(Reason::NeedsAllEvents(clause, table.to_owned())),
        None if !modifiers.is_empty() => Err(Reason::OrderInTotals),
        None if root.all().iter().any(|it| it.has("table_name") && it.has("column_name_alias")) => {
            Err(Reason::UnnamedColumns)
        }
        None => Ok(()),
    }
}

fn check_classes(root: Node, table: &str, functions: &Functions) -> Result<(), Reason> {
    let nodes = root.all();
    let has_aggregate = nodes.iter().filter_map(|node| node.function()).any(|name| functions.is_aggregate(&name));
    match nodes.iter().map(|node| node.text("class")).find(|it| !it.is_empty() && !SCALAR_CLASSES.contains(it)) {
        None => Ok(()),
        Some("SUBQUERY") => Err(Reason::NeedsAllEvents("A subquery", table.to_owned())),
        Some("WINDOW") => Err(Reason::NeedsAllEvents("A window", table.to_owned())),
        Some("COLLATE") => Err(Reason::Collation),
        Some(_) if has_aggregate => Err(Reason::UnnamedColumns),
        Some(_) => Err(Reason::NoAggregate(table.to_owned())),
    }
}

/// Whether FROM has one table, and perhaps the elements of its lists, as in `from orders, unnest(lines) as t(line)`.
fn is_single_source(from: Node) -> bool {
    match from.text("type") {
        "JOIN" => {
            let unnests = from.get("right").get("function").function().is_some_and(|name| name == "unnest");
            from.text("ref_type") == "CROSS" && unnests && is_single_source(from.get("left"))
        }
        kind => kind == "BASE_TABLE",
    }
}

/// Returns the names that FROM gives to tables and columns.
fn names_in(from: Node) -> Vec<String> {
    from.all().into_iter().flat_map(Node::given_names).collect()
}

fn check_result(columns: &[Column], table: &str) -> Result<(), Reason> {
    if columns.iter().all(|column| column.role == Role::Group) {
        return Err(Reason::NoAggregate(table.to_owned()));
    }
    if columns[0].role != Role::Group {
        return Err(Reason::AggregateAsKey);
    }

    for (index, column) in columns.iter().enumerate().filter(|(_, column)| !column.name.is_empty()) {
        if columns[..index].iter().any(|earlier| earlier.name == column.name) {
            return Err(Reason::RepeatedColumn(column.name.clone()));
        }
        // In `sum(x) as total, total * 2`, the second column looks like a group.
        let groups = columns.iter().filter(|other| other.role == Role::Group);
        let mut names = groups.flat_map(|group| group.expression.all()).flat_map(Node::column);
        if column.role != Role::Group && names.any(|name| name == column.name) {
            return Err(Reason::UsesAggregate(column.name.clone()));
        }
    }
    Ok(())
}

/// Checks that the result shows an expression of GROUP BY. Returns its name if it is an alias.
fn alias_in_group_by(group: Node, columns: &[Column], from: Node) -> Result<Option<String>, Reason> {
    let is_position = group.constant("INTEGER").is_some();
    if is_position || columns.iter().any(|column| column.expression.is_same(group)) {
        return Ok(None);
    }
    Ok(named_group(group, columns).ok_or(Reason::HiddenGroup)?.alias(from))
}

/// Returns the column of the groups that an expression names.
fn named_group<'a>(expression: Node, columns: &'a [Column<'a>]) -> Option<&'a Column<'a>> {
    let name = expression.bare_name()?;
    columns.iter().find(|column| column.role == Role::Group && column.name == name)
}

/// Checks that a condition only drops old groups. Returns the name of its column if that is an alias.
fn alias_in_having(condition: Node, columns: &[Column], from: Node) -> Result<Option<String>, Reason> {
    let (time, limit) = match condition.text("type") {
        "COMPARE_GREATERTHAN" | "COMPARE_GREATERTHANOREQUALTO" => (condition.get("left"), condition.get("right")),
        "COMPARE_LESSTHAN" | "COMPARE_LESSTHANOREQUALTO" => (condition.get("right"), condition.get("left")),
        _ => return Err(Reason::Having),
    };
    match named_group(time, columns) {
        Some(column) if never_decreases(limit) => Ok(column.alias(from)),
        _ => Err(Reason::Having),
    }
}

/// Whether an expression is `now()`, or follows it without ever moving back.
fn never_decreases(time: Node) -> bool {
    if time.text("class") == "CAST" {
        let target = time.get("type_expr").text("type_name").to_ascii_lowercase();
        return TIME_TYPES.contains(&target.as_str()) && never_decreases(time.get("child"));
    }
    match (time.function().as_deref(), time.arguments().as_slice()) {
        _ if !time.column().is_empty() => false,
        (Some("now"), []) => true,
        (Some("+" | "-"), [time, length]) => never_decreases(*time) && is_fixed_length(*length),
        (Some("date_trunc"), [unit, time]) => unit.constant("STRING").is_some() && never_decreases(*time),
        (Some("epoch" | "epoch_ms"), [time]) => never_decreases(*time),
        _ => false,
    }
}

/// Whether an expression is a number, `interval '2 hours'`, `interval 2 hour`, or a product of them.
fn is_fixed_length(length: Node) -> bool {
    let is_fixed = |unit: &str| FIXED_UNITS.contains(&unit.to_ascii_lowercase().trim_end_matches('s'));
    if let Some(name) = length.function() {
        if name == "*" {
            return length.arguments().into_iter().all(is_fixed_length);
        }
        let is_constant =
            length.calls_of_now() == 0 && length.all().iter().all(|node| node.text("class") != "COLUMN_REF");
        return is_constant && name.strip_prefix("to_").is_some_and(is_fixed);
    }
    match length.get("child").constant("STRING") {
        Some(text) => text.split(|letter: char| !letter.is_alphabetic()).filter(|it| !it.is_empty()).all(is_fixed),
        None => length.constant("INTEGER").or(length.constant("NUMERIC")).is_some(),
    }
}

/// Returns the condition after HAVING, which is the last clause of totals, and has no keyword of its own.
fn text_of_having(select: &str) -> Option<&str> {
    let tokens = tokens(select);
    let condition = &tokens[tokens.iter().rposition(|token| token.is(&["having"]))? + 1..];

    // The whole SELECT can be in brackets.
    let mut depth = 0;
    let mut end = None;
    for token in condition {
        depth += i32::from(token.is(&["("])) - i32::from(token.is(&[")"]));
        if depth < 0 || token.is(&["window"]) {
            break;
        }
        end = Some(token.end());
    }
    Some(&select[condition.first()?.start..end?])
}

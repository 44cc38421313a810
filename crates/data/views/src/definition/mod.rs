//! What a file of views means (pure).
//!
//! 1. [`Draft::parse`] splits the file, and finds the inputs of each SELECT as `yeoul sql` does.
//! 2. The caller asks the cluster which of [`Draft::topics`] are compacted, and asks DuckDB the [`Draft::question`].
//! 3. [`Draft::define`] gives each view its [`Form`], or refuses it. `stability` has the rules for all views, and
//!    `totals` those for views of events.

mod file;
mod functions;
mod refusal;
mod sight;
mod stability;
#[cfg(test)]
mod tests;
mod totals;
mod tree;

use std::collections::BTreeSet;

use serde::Deserialize;
use sql::grouping;
use sql::names::{self, Scope};
use sql::query::Query;
use sql::tokens::{literal, tokens};

use file::Statement;
use functions::Functions;
pub use refusal::{Reason, Refusal, Refusals};
pub use sight::Sight;
pub use totals::{Role, Totals};
use tree::Node;

/// A view that the runner can keep equal to its SELECT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The name of its topic, and of its table in other views.
    pub name: String,
    /// The line of the file on which its statement starts.
    pub line: usize,
    /// The SELECT as the user wrote it, for `yeoul.view.query`.
    pub query: String,
    /// The SELECT for DuckDB. It names each input by its [`Input::table`], and ends without a comment or a semicolon.
    pub select: String,
    /// The tables that the SELECT reads, each once. There is at least one.
    pub inputs: Vec<Input>,
    /// How a step changes the rows.
    pub form: Form,
    /// Whether the rows depend on `now()`, and so can change without a new record.
    pub reads_now: bool,
    /// The columns of the inputs that the rows depend on.
    pub sight: Sight,
}

/// A table that a view reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// Its name in DuckDB, such as `stock` or `history.stock`.
    pub table: String,
    /// Its topic.
    pub topic: String,
    /// Its rows. Totals read [`Scope::Records`], and no other view does.
    pub scope: Scope,
    /// Whether the topic is an earlier view of the same file.
    pub is_view: bool,
}

/// How a step changes the rows of a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Form {
    /// Run [`View::select`] on only the new records of the single input, and merge the result into the rows.
    Totals(Totals),
    /// Run [`View::select`] on the current values of all inputs. The result replaces the rows.
    Current,
}

impl Form {
    /// Returns the value of `yeoul.view.form`.
    pub fn name(&self) -> &'static str {
        if *self == Form::Current { "select" } else { "totals" }
    }
}

impl View {
    /// Returns the [`digest`] of the query.
    pub fn digest(&self) -> String {
        digest(&self.query)
    }
}

/// Returns 16 hexadecimal digits that identify a query, whatever its spacing and its comments.
pub fn digest(query: &str) -> String {
    let words = Vec::from_iter(tokens(query).iter().map(|token| token.text));
    format!("{:016x}", twox_hash::XxHash3_64::oneshot(words.join("\0").as_bytes()))
}

/// The statements of a file, before DuckDB has parsed them.
#[derive(Debug)]
pub struct Draft {
    statements: Vec<(Statement, Query)>,
    /// The topics and the views.
    names: Vec<String>,
}

/// The result of [`Draft::question`].
#[derive(Deserialize)]
struct Answer {
    trees: Vec<String>,
    functions: Functions,
}

impl Draft {
    /// Splits the text of a file. `topics` are all topics of the cluster that has the inputs.
    ///
    /// # Errors
    /// The file has no view, another statement, or a name that no view can have.
    pub fn parse(text: &str, topics: &[String]) -> Result<Draft, Refusals> {
        let statements = file::split(text, topics)?;
        let views = statements.iter().map(|statement| &statement.name);
        let names = Vec::from_iter(BTreeSet::from_iter(topics.iter().chain(views).cloned()));

        let tables = names::tables(names.clone());
        let with_query = |statement: Statement| {
            let query = Query::resolve(&statement.query, &tables);
            (statement, query)
        };
        Ok(Draft { statements: statements.into_iter().map(with_query).collect(), names })
    }

    /// Returns the topics that the views read, without the file's own views.
    pub fn topics(&self) -> BTreeSet<&str> {
        let tables = self.statements.iter().flat_map(|(_, query)| &query.topics);
        tables.map(|table| self.topic_of(table).0).filter(|topic| !self.has_view(topic)).collect()
    }

    /// Returns a SELECT for DuckDB, without a semicolon. It runs no query of the file, and its result is one text.
    pub fn question(&self) -> String {
        let parse = |query: &Query| format!("json_serialize_sql({}, skip_null := true)::VARCHAR", literal(&query.text));
        let trees = Vec::from_iter(self.statements.iter().map(|(_, query)| parse(query))).join(", ");
        format!("SELECT to_json({{trees: [{trees}], functions: ({})}})::VARCHAR AS answer", functions::QUERY)
    }

    /// Returns the views, each after the views that it reads. `answer` is the text that the question returned.
    ///
    /// # Errors
    /// The first reason against each view that cannot be kept equal to its SELECT.
    pub fn define(&self, answer: &str, is_compacted: impl Fn(&str) -> bool) -> Result<Vec<View>, Refusals> {
        let answer = serde_json::from_str::<Answer>(answer).ok().filter(|it| it.trees.len() == self.statements.len());
        let answer = answer.ok_or(Refusal::new(1, None, Reason::UnknownAnswer))?;

        let mut views = Vec::new();
        let mut refusals = Vec::new();
        for ((statement, query), tree) in self.statements.iter().zip(&answer.trees) {
            match self.view(statement, query, tree, &answer.functions, &is_compacted) {
                Ok(view) => views.push(view),
                Err(reason) => refusals.push(Refusal::new(statement.line, Some(&statement.name), reason)),
            }
        }
        if !refusals.is_empty() {
            return Err(Refusals(refusals));
        }

        // All views share one DuckDB.
        let tables = views.iter().flat_map(|view| &view.inputs).map(|input| &input.table);
        names::select(tables, &names::tables(self.names.clone()))
            .map_err(|message| Refusal::new(1, None, Reason::Table(message)))?;
        Ok(in_order(views)?)
    }

    fn view(
        &self,
        statement: &Statement,
        query: &Query,
        tree: &str,
        functions: &Functions,
        is_compacted: &impl Fn(&str) -> bool,
    ) -> Result<View, Reason> {
        let tree = tree::parse(tree)?;
        let root = Node(&tree);
        stability::check_tables(root, &query.topics, &self.names)?;

        let tables = BTreeSet::from_iter(&query.topics);
        let inputs = tables.into_iter().map(|table| self.input(table, is_compacted)).collect::<Result<Vec<_>, _>>()?;
        let events = Vec::from_iter(inputs.iter().filter(|it| it.scope == Scope::Records).map(|it| it.table.as_str()));
        stability::check(root, functions).map_err(|reason| match reason {
            Reason::Unstable(name) if !events.is_empty() => Reason::ChangeInTotals(name),
            other => other,
        })?;
        let form = match events[..] {
            [] if inputs.is_empty() => return Err(Reason::NoInput),
            [] => Form::Current,
            [table] => Form::Totals(Totals::of(root, &query.text, table, functions)?),
            _ => return Err(Reason::SeveralEvents(events.join("`, `"))),
        };
        Ok(View {
            name: statement.name.clone(),
            line: statement.line,
            query: statement.query.clone(),
            select: grouping::keep_whole(&query.text),
            inputs,
            form,
            reads_now: root.calls_of_now() > 0,
            sight: Sight::of(root),
        })
    }

    fn input(&self, table: &str, is_compacted: &impl Fn(&str) -> bool) -> Result<Input, Reason> {
        let (topic, named_scope) = self.topic_of(table);
        let is_view = self.has_view(topic);
        let scope = match named_scope {
            Some(_) if is_view => return Err(Reason::PrefixOfView(topic.to_owned())),
            Some(Scope::Current) if !is_compacted(topic) => return Err(Reason::NotCompacted(topic.to_owned())),
            Some(scope) => scope,
            None => Scope::of_bare_name(is_view || is_compacted(topic)),
        };
        Ok(Input { table: table.to_owned(), topic: topic.to_owned(), scope, is_view })
    }

    fn topic_of<'a>(&self, table: &'a str) -> (&'a str, Option<Scope>) {
        names::topic_of(table, self.names.iter().any(|name| name == table))
    }

    fn has_view(&self, name: &str) -> bool {
        self.statements.iter().any(|(statement, _)| statement.name == name)
    }
}

/// Moves each view behind the views that it reads, and else keeps the order of the file.
fn in_order(mut waiting: Vec<View>) -> Result<Vec<View>, Refusal> {
    let mut ordered = Vec::new();
    while !waiting.is_empty() {
        let is_waiting = |input: &Input| input.is_view && waiting.iter().any(|view| view.name == input.topic);
        let Some(next) = waiting.iter().position(|view| !view.inputs.iter().any(is_waiting)) else {
            let names = Vec::from_iter(waiting.iter().map(|view| view.name.as_str())).join("`, `");
            return Err(Refusal::new(waiting[0].line, None, Reason::Cycle(names)));
        };
        ordered.push(waiting.remove(next));
    }
    Ok(ordered)
}

//! A view in a session: its query in DuckDB, and what a result does to its rows.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use config::Overrides;
use config::keys::topic::YEOUL_TABLE_COLUMNS;
use protocol::Uuid;
use sql::decoding::Decoders;
use sql::names::Scope;
use sql::rows::Rows;
use sql::tokens::identifier;

use super::Job;
use super::current::{Current, Update};
use super::engine::{Answer, Engine};
use super::fields::Field;
use super::lines::{Lines, place};
use super::schema::{Schema, repeated_key};
use super::stop::{Result, Stop};
use super::store::Output;
use super::tally::Tally;
use crate::definition::{Sight, Totals, View};

const TRY_CAST: &str =
    "try_cast(VALUE as TYPE) gives null for such a value. DuckDB can cast before it filters or joins";
const SLOW_QUERY: Duration = Duration::from_secs(1);

/// Where a table of a query has its rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The index of an input.
    Input(usize),
    /// The index of an earlier view.
    View(usize),
}

pub struct Live<'a> {
    job: &'a Job,
    pub view: &'a View,
    /// For each of the view's inputs.
    pub origins: Vec<Origin>,
    /// A SELECT for each of the view's inputs.
    tables: Vec<String>,
    /// The SELECT with its tables.
    select: String,
    /// The fields that the query names, also those that have vanished from its inputs.
    pub fields: Vec<Field>,
    /// `None` until DuckDB has accepted the query.
    schema: Option<Schema>,
    /// The rows in DuckDB, if another view or HAVING needs them.
    pub table: Option<Current>,
    /// Whether the table has received the rows that existed before this step.
    is_table_filled: bool,
    /// The last offset of the table's records.
    offset: i64,
    /// Only for totals.
    pub tally: Option<Tally>,
    /// The erasures for which this session computes the view again.
    pub erasure_ids: Vec<Uuid>,
    /// Whether it would otherwise have continued behind its old totals.
    pub can_keep_totals: bool,
    /// Why the view has no rows yet.
    pub waits: Option<String>,
    is_slow: bool,
}

impl<'a> Live<'a> {
    pub fn new(
        job: &'a Job,
        view: &'a View,
        origins: Vec<Origin>,
        tables: Vec<String>,
        tally: Option<Tally>,
    ) -> Live<'a> {
        Live {
            job,
            view,
            origins,
            tables,
            select: String::new(),
            fields: Vec::new(),
            schema: None,
            table: None,
            is_table_filled: false,
            offset: 0,
            tally,
            erasure_ids: Vec::new(),
            can_keep_totals: false,
            waits: None,
            is_slow: false,
        }
    }

    pub fn is_bound(&self) -> bool {
        self.schema.is_some()
    }

    pub fn has_readers(&self) -> bool {
        self.job.views.iter().flat_map(|view| &view.inputs).any(|input| input.is_view && input.topic == self.view.name)
    }

    /// Returns the fields that the query names and these rows of its inputs have, and those that have vanished.
    pub fn find_fields(&self, inputs: &[&Rows]) -> (Vec<Field>, Vec<Field>) {
        let mut present = Vec::new();
        let mut vanished = Vec::new();
        for (input, rows) in self.view.inputs.iter().zip(inputs) {
            let named = Field::named(&self.view.select, &input.table, rows);
            for earlier in self.fields.iter().filter(|it| it.table == input.table) {
                if earlier.has_vanished(rows) && !named.iter().any(|it| it.path == earlier.path) {
                    vanished.push(earlier.clone());
                }
            }
            present.extend(named);
        }
        (present, vanished)
    }

    /// Finds the columns of the result. If DuckDB rejects the query while an input is empty, the view waits.
    pub async fn bind(
        &mut self,
        engine: &mut Engine,
        output: &mut Output,
        (present, vanished): (Vec<Field>, Vec<Field>),
        empty_inputs: &[&str],
    ) -> Result<()> {
        // A field of nulls can also hide an alias or change a struct, so the query gets only those that it needs.
        let mut nulls = vanished.clone();
        for field in &vanished {
            let others = Vec::from_iter(nulls.iter().filter(|it| *it != field).cloned());
            if describe(engine, &self.select_with(&others)).await?.is_ok() {
                nulls = others;
            }
        }
        self.select = self.select_with(&nulls);
        self.fields = [present, nulls].concat();

        let schema = match describe(engine, &self.select).await? {
            Ok(described) => Schema::parse(&described)?,
            Err(error) if empty_inputs.is_empty() => return Err(rejected(&error, "")),
            Err(_) => {
                let topics = empty_inputs.join("`, `");
                self.wait(format!("an input is empty, so it has no columns yet: `{topics}`"), output);
                return Ok(());
            }
        };
        self.waits = None;
        if self.schema.as_ref() == Some(&schema) {
            return Ok(());
        }

        let settings = Overrides::from([(YEOUL_TABLE_COLUMNS.name.to_owned(), schema.declarations())]);
        if self.has_readers() || self.view.reads_now && self.tally.is_some() {
            let name = &self.view.name;
            let rows = Rows::new(&settings, None, Scope::Current);
            let lines =
                Lines::new(Scope::Current, name, rows, Decoders::new(&self.job.registry, name), Sight::default());
            self.table = Some(Current::new(lines, 1));
            self.is_table_filled = false;
        }
        output.wanted.extend(settings);
        self.schema = Some(schema);
        Ok(())
    }

    /// Returns the view's SELECT with its tables, which also have these fields.
    fn select_with(&self, nulls: &[Field]) -> String {
        let mut named = Vec::new();
        for (input, table) in self.view.inputs.iter().zip(&self.tables) {
            let nulls = String::from_iter(nulls.iter().filter(|it| it.table == input.table).map(Field::as_null));
            named.push(format!("{} AS ({table}{nulls})", identifier(&input.table)));
        }
        format!("WITH {} FROM (\n{}\n)", named.join(", "), self.view.select)
    }

    pub fn wait(&mut self, cause: String, output: &mut Output) {
        if self.waits.is_none() {
            (self.job.say)(&format!("The view `{}` waits: {cause}.", self.view.name));
        }
        self.waits = Some(cause);
        self.schema = None;
        self.table = None;
        output.clear();
    }

    /// Replaces the rows with the result.
    pub async fn replace(&mut self, engine: &mut Engine, output: &mut Output, now_ms: i64) -> Result<()> {
        let result = self.run(engine, now_ms).await?.map_err(|error| rejected(&error, ""))?;
        let rows = self.rows(&result)?;

        for key in Vec::from_iter(output.rows.keys().filter(|key| !rows.contains_key(*key)).cloned()) {
            output.remove(key);
        }
        for (key, object) in rows {
            output.set(key, object, now_ms)?;
        }
        Ok(())
    }

    /// Merges the totals of the stored `lines` into the rows.
    pub async fn count(
        &mut self,
        totals: &Totals,
        lines: &[u8],
        engine: &mut Engine,
        output: &mut Output,
        now_ms: i64,
    ) -> Result<()> {
        let result = match self.run(engine, now_ms).await? {
            Ok(result) => result,
            Err(error) => return Err(self.find_failing_record(error, lines, engine, now_ms).await?),
        };

        let schema = self.schema.as_ref().expect("the query is bound");
        for (key, mut object) in self.rows(&result)? {
            if let Some(old) = output.rows.get(&key) {
                object = schema.merge(&totals.roles, &String::from_utf8_lossy(&old.object), &object)?;
            }
            output.set(key, object, now_ms)?;
        }
        Ok(())
    }

    /// Removes the rows for which the condition of HAVING is no longer true.
    pub async fn drop_old(
        &mut self,
        keep: &str,
        engine: &mut Engine,
        output: &mut Output,
        now_ms: i64,
    ) -> Result<Update> {
        self.copy_rows(output).await?;
        let Some(table) = &mut self.table else { return Ok(Update::Nothing) };
        let update = table.update(engine).await?;

        let table = identifier(&Current::table(&self.view.name));
        let select = format!("{} SELECT to_json([_key]) FROM {table} WHERE ({keep}) IS NOT TRUE;", set_now(now_ms));
        for line in engine.query(&select).await?.map_err(|error| rejected(&error, ""))?.lines() {
            let [key]: [String; 1] = serde_json::from_str(line).map_err(Stop::failed)?;
            output.remove(key);
        }
        Ok(update)
    }

    /// Gives the table the changed rows.
    pub async fn copy_rows(&mut self, output: &Output) -> Result<()> {
        let Some(table) = &mut self.table else { return Ok(()) };
        let was_filled = std::mem::replace(&mut self.is_table_filled, true);
        let keys = if was_filled { Vec::from_iter(&output.changed) } else { output.rows.keys().collect() };
        for key in keys {
            self.offset += 1;
            table.add(0, output.record(key, self.offset), false).await?;
        }
        Ok(())
    }

    async fn run(&mut self, engine: &mut Engine, now_ms: i64) -> Result<Answer> {
        let line = self.schema.as_ref().expect("the query is bound").line_sql();
        let now = if self.view.reads_now { set_now(now_ms) } else { String::new() };
        let began = Instant::now();
        let answer = engine.query(&format!("{now} SELECT {line} FROM ({});", self.select)).await?;

        let (name, elapsed) = (&self.view.name, began.elapsed());
        if elapsed >= SLOW_QUERY && self.tally.is_none() && !std::mem::replace(&mut self.is_slow, true) {
            (self.job.say)(&format!(
                "The view `{name}` is slow: its query took {elapsed:.1?}. All views of the file wait for it."
            ));
        }
        Ok(answer)
    }

    /// Returns the objects of a result by their keys.
    fn rows(&self, result: &str) -> Result<BTreeMap<String, String>> {
        let schema = self.schema.as_ref().expect("the query is bound");
        let mut rows = BTreeMap::<String, String>::new();
        for line in result.lines() {
            let (key, object) = schema.row(line)?;
            if let Some(other) = rows.get(&key) {
                return Err(repeated_key(other, &object));
            }
            rows.insert(key, object);
        }
        Ok(rows)
    }

    /// Halves the lines until a single one fails.
    async fn find_failing_record(
        &mut self,
        error: String,
        lines: &[u8],
        engine: &mut Engine,
        now_ms: i64,
    ) -> Result<Stop> {
        let all = Vec::from_iter(lines.split_inclusive(|byte| *byte == b'\n'));
        let mut suspects = &all[..];
        while !suspects.is_empty() {
            let (first, second) = suspects.split_at(suspects.len().div_ceil(2));
            engine.store(&first.concat())?;
            suspects = match (self.run(engine, now_ms).await?, first) {
                (Err(error), [line]) => return Ok(rejected(&error, &format!(" at {}", place(line)))),
                (Err(_), _) => first,
                (Ok(_), _) => second,
            };
        }
        Ok(rejected(&error, ""))
    }
}

/// Returns a line with the name and the type of each column.
async fn describe(engine: &mut Engine, select: &str) -> Result<Answer> {
    engine.query(&format!("SELECT to_json([column_name, column_type]) FROM (DESCRIBE {select});")).await
}

fn set_now(now_ms: i64) -> String {
    format!("CREATE OR REPLACE MACRO now() AS make_timestamptz({now_ms}::BIGINT * 1000);")
}

/// Only the kind of DuckDB's error is free of values. Its quote of the query has the runner's additions.
fn rejected(error: &str, place: &str) -> Stop {
    let kind = error.split_once(" Error: ").map_or("", |(kind, _)| kind);
    let mut details = error.split("\n\nLINE ").next().unwrap_or(error).to_owned();
    if kind == "Conversion" {
        details = format!("{details}\n{TRY_CAST}");
    }
    Stop::Failed { cause: format!("its query fails{place} with DuckDB's {kind} Error"), details }
}

//! Checks a value with the crate `jsonschema`, within limits for time, stack and memory.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use columns::json::Document;
use columns::{Form, Primitive, Scalar};
use jsonschema::error::{TypeKind, ValidationErrorKind};
use jsonschema::{Draft, JsonType, Keyword, PatternOptions, ValidationError, Validator};
use registry::Source;
use serde_json::Value;

use super::bundle::{BUDGET, Bundle, TOO_COMPLEX};

const DURATION_MAX: Duration = Duration::from_secs(10);
/// Half of a thread's default stack.
const STACK_BYTES_MAX: usize = 1 << 20;
/// The limit for the schemas and values that an explanation visits, because its errors contain copies of them.
const EXPLAINED_BYTES_MAX: usize = 4 << 20;
/// The limits for all regular expressions of a schema: their text, and their automata.
const PATTERN_BYTES_MAX: usize = 64 << 10;
const AUTOMATA_BYTES_MAX: usize = 64 << 20;
const NAMED_BACKREFERENCES_MAX: usize = 16;

pub fn build(source: &Source) -> Result<Validator, String> {
    let text = super::compile::all_files(source)?;
    let mut tokens = Vec::new();
    let (schema, patterns) = Bundle::of(Document::parse(text.as_bytes(), &mut tokens)?)?;
    if patterns.iter().map(String::len).sum::<usize>() > PATTERN_BYTES_MAX || patterns.iter().any(|it| expands(it)) {
        return Err(TOO_COMPLEX.to_owned());
    }

    // Lookarounds split a pattern into many automata, which repetitions and Unicode classes make large.
    // Usual patterns have about four of these in a single automaton.
    let count = |part: &str| patterns.iter().map(|pattern| pattern.matches(part).count()).sum::<usize>();
    let large_parts = count("{") + count(r"\p") + count(r"\P");
    let share = AUTOMATA_BYTES_MAX / patterns.len().max(large_parts / 4).max(8);

    let options = jsonschema::options()
        .offline()
        .with_draft(Draft::Draft202012)
        .with_pattern_options(PatternOptions::fancy_regex().size_limit(share).dfa_size_limit(share))
        .with_keyword(BUDGET, |_, bytes, _| {
            let charge = Charge { schema_bytes: bytes.as_u64().unwrap_or(0) as usize };
            charge.validate(bytes)?;
            Ok(Box::new(charge))
        })
        .should_validate_formats(true)
        .with_format("date", |text: &str| is_time(Primitive::Date, text))
        .with_format("date-time", |text: &str| is_time(Primitive::Timestamptz, text));

    within_budget(None, || options.build(&schema))
        .ok_or(TOO_COMPLEX)?
        .map_err(|error| format!("the schema cannot check values: {:.300}", error.to_string()))
}

/// The library copies groups for each subroutine call, which JSON Schema does not have, and each named backreference.
fn expands(pattern: &str) -> bool {
    let pattern = pattern.replace(r"\\", " ");
    let has_call = pattern.contains(r"\g") || pattern.contains("?P>");
    has_call || pattern.matches(r"\k").count() > NAMED_BACKREFERENCES_MAX
}

/// Whether a column of this type can hold the text.
fn is_time(kind: Primitive, text: &str) -> bool {
    let quoted = Value::from(text).to_string();
    let mut tokens = Vec::new();
    let json = Document::parse_value(quoted.as_bytes(), &mut tokens);
    json.is_ok_and(|json| Scalar::new(kind, Form::Quoted).convert(&json, 0).is_some())
}

pub fn validate(validator: &Validator, json: &str) -> Result<(), String> {
    let value: Value = serde_json::from_str(json).map_err(|error| format!("cannot check the value: {error}"))?;
    if within_budget(None, || validator.is_valid(&value)).ok_or(TOO_COMPLEX)? {
        return Ok(());
    }

    let error = within_budget(Some(EXPLAINED_BYTES_MAX), || validator.validate(&value).err()).flatten();
    let Some(Explanation { path, problem, .. }) = error.as_ref().map(explain) else {
        return Err("the value does not match the schema".to_owned());
    };
    Err(if path.is_empty() {
        format!("the value {problem}")
    } else {
        format!("the field `{:.500}` {problem}", path.join("."))
    })
}

/// The path of a wrong field, and its problem.
struct Explanation {
    path: Vec<String>,
    problem: String,
    /// Whether the schema demands null there. The user has rarely meant this alternative of an optional field.
    needs_null: bool,
}

fn explain(error: &ValidationError) -> Explanation {
    use ValidationErrorKind::*;
    let mut path = Vec::from_iter(error.instance_path().segments().map(|step| step.to_string()));
    let problem = match error.kind() {
        AnyOf { context } | OneOfNotValid { context } => {
            // The longest path usually comes from the alternative that the user meant.
            let first_errors = context.iter().filter_map(|errors| errors.first()).map(explain);
            match first_errors.max_by_key(|it| (it.path.len(), !it.needs_null)) {
                Some(meant) => return meant,
                None => "matches no alternative".to_owned(),
            }
        }
        Required { property } => {
            path.extend(property.as_str().map(str::to_owned));
            "is required, but missing".to_owned()
        }
        AdditionalProperties { unexpected } | UnevaluatedProperties { unexpected } => {
            path.extend(unexpected.first().cloned());
            "is not in the schema".to_owned()
        }
        FalseSchema => "is not in the schema".to_owned(),
        Not { .. } => "violates `not`".to_owned(),
        Type { kind: TypeKind::Single(name) } => format!("needs the type {name}"),
        Format { .. } => {
            "violates its `format`. Write 2026-03-01 for a date, and 2026-03-01T12:00:00Z for a time".to_owned()
        }
        other => format!("violates `{}`: {:.300}", other.keyword(), error.masked_with("it").to_string()),
    };
    let needs_null = matches!(error.kind(), Type { kind: TypeKind::Single(JsonType::Null) });
    Explanation { path, problem, needs_null }
}

struct Budget {
    deadline: Instant,
    stack_start: usize,
    bytes_left: Option<usize>,
}

thread_local! {
    /// `None` once it is exhausted. The library passes no state to a keyword.
    static CURRENT: RefCell<Option<Budget>> = const { RefCell::new(None) };
}

/// Returns `None` if the work has exhausted the budget, which makes its result meaningless.
fn within_budget<T>(bytes_left: Option<usize>, work: impl FnOnce() -> T) -> Option<T> {
    CURRENT.set(Some(Budget { deadline: Instant::now() + DURATION_MAX, stack_start: stack_position(), bytes_left }));
    let result = work();
    let is_exhausted = CURRENT.take().is_none();
    if is_exhausted { None } else { Some(result) }
}

fn stack_position() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(&local).addr()
}

/// The keyword [`BUDGET`]. Without a budget, each subschema fails at once.
struct Charge {
    schema_bytes: usize,
}

impl<'i> Keyword<'i> for Charge {
    fn validate(&self, value: &'i Value) -> Result<(), ValidationError<'i>> {
        if self.is_valid(value) { Ok(()) } else { Err(ValidationError::custom(TOO_COMPLEX)) }
    }

    fn is_valid(&self, value: &'i Value) -> bool {
        CURRENT.with_borrow_mut(|current| {
            let Some(budget) = current.as_mut() else { return false };
            if let Some(left) = &mut budget.bytes_left {
                *left = left.saturating_sub(self.schema_bytes + value.to_string().len());
            }

            let stack_bytes = budget.stack_start.abs_diff(stack_position());
            let is_exhausted =
                budget.bytes_left == Some(0) || stack_bytes > STACK_BYTES_MAX || Instant::now() > budget.deadline;
            if is_exhausted {
                *current = None;
            }
            !is_exhausted
        })
    }
}

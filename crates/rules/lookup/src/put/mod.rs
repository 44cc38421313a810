//! Decides a put: conditional writes to several keys of one partition, which succeed or fail together.
//!
//! A [`PutWrite`] with `is_addition` adds its `addend`. Any other stores its `value`, and null deletes the key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::messages::{PutRefusal, PutSum, PutWrite};

/// The limit for the keys, values and conditions of a put, and for its JSON.
pub const PUT_BYTES_MAX: usize = 64 << 10;
const WRITES_MAX: usize = 100;
const KEY_BYTES_MAX: usize = 4096;

/// The current value of each key. `None` is a key that is known to be absent.
pub type Values = BTreeMap<String, Option<Bytes>>;

/// Why a put is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidField {
    /// The name of the field in the JSON of a put.
    pub field: &'static str,
    /// An English sentence without its period. It names the field.
    pub message: String,
}

impl InvalidField {
    /// Describes a field of the write with this index. `problem` continues a sentence after the field's name.
    pub fn of_write(index: usize, field: &'static str, problem: &str) -> InvalidField {
        InvalidField { field, message: format!("`writes[{index}].{field}` {problem}") }
    }
}

/// The effect of an accepted put.
#[derive(Debug, Default, PartialEq)]
pub struct Changes {
    /// The key and the value of each write's record, in the order of the writes.
    pub records: Vec<(String, Option<Bytes>)>,
    /// The results of the additions.
    pub sums: Vec<PutSum>,
}

/// Why a write fails. A put reports the first of these, so that a repeated order never looks sold out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Exists,
    Differs,
    NotInteger,
    Insufficient,
}

impl Reason {
    fn name(self) -> &'static str {
        match self {
            Reason::Exists => "exists",
            Reason::Differs => "differs",
            Reason::NotInteger => "not_integer",
            Reason::Insufficient => "insufficient",
        }
    }
}

/// Returns the bytes of all keys, values and conditions.
pub fn size_bytes(writes: &[PutWrite]) -> usize {
    let len = |text: &Option<Bytes>| text.as_ref().map_or(0, Bytes::len);
    writes.iter().map(|write| write.key.len() + len(&write.value) + len(&write.if_value)).sum()
}

/// Checks the form of a put, but not its size. `is_normal` tells whether a key equals its normal form.
pub fn validate(writes: &[PutWrite], mut is_normal: impl FnMut(&str) -> bool) -> Result<(), InvalidField> {
    if !(1..=WRITES_MAX).contains(&writes.len()) {
        return Err(InvalidField { field: "writes", message: format!("`writes` needs 1 to {WRITES_MAX} writes") });
    }

    let mut keys = BTreeSet::new();
    for (index, write) in writes.iter().enumerate() {
        let invalid = |field, problem| Err(InvalidField::of_write(index, field, problem));
        if !(1..=KEY_BYTES_MAX).contains(&write.key.len()) {
            return invalid("key", "needs 1 to 4,096 bytes");
        }
        // This also excludes the first byte of a schema id.
        if write.key.contains(char::is_control) {
            return invalid("key", "has a control character");
        }
        // The index joins the spellings of a key, and compaction does not.
        if !is_normal(&write.key) {
            return invalid("key", "is JSON that needs its normal form: no outer quotes, no spaces, sorted members");
        }
        if !keys.insert(&write.key) {
            return invalid("key", "repeats an earlier key");
        }

        if write.is_addition && write.value.is_some() {
            return invalid("add", "excludes `value`");
        }
        if write.if_absent && write.if_value.is_some() {
            return invalid("if_value", "excludes `if_absent`");
        }
        if write.value.as_deref().is_some_and(|value| str::from_utf8(value).is_err()) {
            return invalid("value", "is not UTF-8");
        }
    }
    Ok(())
}

/// Decides a [valid](validate) put. Among equal failures, a refusal names the first key.
///
/// # Panics
/// If `values` lacks a key of the put. An unread key must never count as absent.
pub fn decide(writes: &[PutWrite], values: &Values) -> Result<Changes, PutRefusal> {
    let mut changes = Changes::default();
    let mut failures = Vec::new();
    for write in writes {
        let key = write.key.clone();
        match evaluate(write, values[&key].as_deref()) {
            Ok(None) => changes.records.push((key, write.value.clone())),
            Ok(Some(sum)) => {
                changes.records.push((key.clone(), Some(sum.to_string().into())));
                changes.sums.push(PutSum { key, sum });
            }
            Err(reason) => failures.push((reason, key)),
        }
    }

    match failures.into_iter().min_by_key(|(reason, _)| *reason) {
        Some((reason, key)) => Err(PutRefusal {
            reason: reason.name().to_owned(),
            value: values[&key].clone(),
            key,
            further_failures: Vec::new(),
        }),
        None => Ok(changes),
    }
}

/// Returns an English clause about a refusal.
pub fn explain(refusal: &PutRefusal) -> String {
    let is_negative = refusal.value.as_deref().and_then(integer).is_some_and(|stored| stored < 0);
    let problem = match refusal.reason.as_str() {
        "exists" => "already has a value",
        "differs" => "does not have the expected value",
        "not_integer" => "has no integer, or its sum exceeds 64 bits",
        _ if is_negative => "would stay below 0",
        _ => "would fall below 0",
    };
    format!("the key `{}` {problem}", refusal.key)
}

/// Returns the sum if the write is an addition.
fn evaluate(write: &PutWrite, stored: Option<&[u8]>) -> Result<Option<i64>, Reason> {
    if write.if_absent && stored.is_some() {
        return Err(Reason::Exists);
    }
    if write.if_value.is_some() && write.if_value.as_deref() != stored {
        return Err(Reason::Differs);
    }
    if !write.is_addition {
        return Ok(None);
    }

    let before = stored.map_or(Some(0), integer).ok_or(Reason::NotInteger)?;
    let sum = before.checked_add(write.addend).ok_or(Reason::NotInteger)?;
    if sum < 0 { Err(Reason::Insufficient) } else { Ok(Some(sum)) }
}

/// Reads digits with an optional `-`.
fn integer(stored: &[u8]) -> Option<i64> {
    if stored.starts_with(b"+") {
        return None;
    }
    str::from_utf8(stored).ok()?.parse().ok()
}

#[cfg(test)]
mod tests;

//! Decides a put: conditional writes to several keys of one partition, which succeed or fail together.
//!
//! A [`PutWrite`] with `is_addition` adds its `addend`, and one with `is_check` has only a condition. Any other stores
//! its `value`, and null deletes the key.

mod batch;
mod expiry;
mod ids;
mod validate;

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::messages::{PutFailure, PutRefusal, PutSum, PutWrite, ValueRecord};

pub use batch::{Author, RoundTime, batch_of};
pub use expiry::{DueExpiry, ExpiryPace, NEVER};
pub use ids::{RememberedPut, remember};
pub use validate::{InvalidField, check_key, validate};

/// The limit for the keys, values and conditions of a put, and for its JSON.
pub const PUT_BYTES_MAX: usize = 64 << 10;
/// Less than its JSON needs. Otherwise a request could have 10,000 stored writes.
const STORED_WRITE_BYTES: usize = 16;

/// The current value of each key. `None` is a key that is known to be absent.
pub type Values = BTreeMap<String, Option<Bytes>>;

/// The effect of an accepted put.
#[derive(Debug, Default, PartialEq)]
pub struct Changes {
    /// The key and the value of each record, in the order of the writes. A mere condition has none.
    pub records: Vec<(String, Option<Bytes>)>,
    /// The results of the additions.
    pub sums: Vec<PutSum>,
}

/// Why a write fails. A put reports the first of these, so that a repeated order never looks sold out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Exists,
    Differs,
    Absent,
    NotInteger,
    Insufficient,
}

impl Reason {
    fn name(self) -> &'static str {
        match self {
            Reason::Exists => "exists",
            Reason::Differs => "differs",
            Reason::Absent => "absent",
            Reason::NotInteger => "not_integer",
            Reason::Insufficient => "insufficient",
        }
    }
}

/// Returns the bytes of all keys, values and conditions, including those of the stored writes.
pub fn size_bytes(writes: &[PutWrite]) -> usize {
    let len = |text: &Option<Bytes>| text.as_ref().map_or(0, Bytes::len);
    let mut bytes = 0;
    for write in writes {
        bytes += write.key.len() + len(&write.value) + len(&write.if_value);
        for stored in write.expires.iter().flat_map(|expiry| &expiry.writes) {
            bytes += STORED_WRITE_BYTES + stored.key.len() + len(&stored.value);
        }
    }
    bytes
}

/// Whether a write has one of the three conditions.
pub fn has_condition(write: &PutWrite) -> bool {
    write.if_absent || write.if_present || write.if_value.is_some()
}

/// Decides a [valid](validate) put. A refusal names all keys with its reason, in the order of the writes.
///
/// # Panics
/// If `values` lacks a key of the put. An unread key must never count as absent.
pub fn decide(writes: &[PutWrite], values: &Values) -> Result<Changes, PutRefusal> {
    let mut changes = Changes::default();
    let mut failures = Vec::new();
    for write in writes {
        let key = write.key.clone();
        match evaluate(write, values[&key].as_deref()) {
            Ok(None) if write.is_check => {}
            Ok(None) => changes.records.push((key, write.value.clone())),
            Ok(Some(sum)) => {
                changes.records.push((key.clone(), Some(sum.to_string().into())));
                changes.sums.push(PutSum { key, sum });
            }
            Err(reason) => failures.push((reason, key)),
        }
    }

    let Some(first_reason) = failures.iter().map(|(reason, _)| *reason).min() else { return Ok(changes) };
    failures.retain(|(reason, _)| *reason == first_reason);
    let failures = failures.into_iter().map(|(_, key)| PutFailure { value: values[&key].clone(), key });
    Err(refusal_of(first_reason.name(), failures).expect("a write has the first reason"))
}

/// Returns `None` without failures.
fn refusal_of(reason: &str, mut failures: impl Iterator<Item = PutFailure>) -> Option<PutRefusal> {
    let PutFailure { key, value } = failures.next()?;
    Some(PutRefusal { reason: reason.to_owned(), key, value, further_failures: failures.collect() })
}

/// Returns an English clause about a refusal.
pub fn explain(refusal: &PutRefusal) -> String {
    let is_negative = refusal.value.as_deref().and_then(integer).is_some_and(|stored| stored < 0);
    let problem = match refusal.reason.as_str() {
        "exists" => "already has a value",
        "differs" => "does not have the expected value",
        "absent" => "has no value",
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
    if write.if_present && stored.is_none() {
        return Err(Reason::Absent);
    }
    if !write.is_addition {
        return Ok(None);
    }

    let before = stored.map_or(Some(0), integer).ok_or(Reason::NotInteger)?;
    let sum = before.checked_add(write.addend).ok_or(Reason::NotInteger)?;
    // An overwrite can have left a negative stock, which must accept a delivery.
    if sum < 0 && write.addend <= 0 { Err(Reason::Insufficient) } else { Ok(Some(sum)) }
}

/// Reads digits with an optional `-`.
pub fn integer(stored: &[u8]) -> Option<i64> {
    if stored.starts_with(b"+") {
        return None;
    }
    str::from_utf8(stored).ok()?.parse().ok()
}

/// Returns the value of the first header with this name.
pub fn header_of<'a>(record: &'a ValueRecord, name: &str) -> Option<&'a Bytes> {
    record.headers.iter().find(|header| header.key == name.as_bytes())?.value.as_ref()
}

#[cfg(test)]
mod tests;

//! Checks the form of a put.

use std::collections::BTreeSet;

use protocol::messages::{PutExpiry, PutValuesRequest, PutWrite};

use super::expiry::write_of;

const WRITES_MAX: usize = 100;
const KEY_BYTES_MAX: usize = 4096;
/// The limit for an id and for a reason.
const LABEL_BYTES_MAX: usize = 100;
/// 100 years.
const AFTER_MS_MAX: i64 = 36_525 * 86_400_000;

/// Why a put is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidField {
    /// The name of the field in the JSON of a put.
    pub field: &'static str,
    /// An English sentence without its period. It names the field.
    pub message: String,
}

impl InvalidField {
    /// Describes a field of the put itself. `problem` continues a sentence after the field's name.
    pub fn new(field: &'static str, problem: &str) -> InvalidField {
        InvalidField { field, message: format!("`{field}` {problem}") }
    }

    /// Describes a field of the write with this index.
    pub fn of_write(index: usize, field: &'static str, problem: &str) -> InvalidField {
        InvalidField::new(field, problem).in_write(index)
    }

    /// Puts the write with this index before the name of the field.
    #[must_use]
    pub fn in_write(self, index: usize) -> InvalidField {
        self.inside(&format!("writes[{index}]"))
    }

    /// Puts the enclosing object before the name of the field.
    #[must_use]
    pub fn inside(self, object: &str) -> InvalidField {
        InvalidField { message: self.message.replacen('`', &format!("`{object}."), 1), ..self }
    }
}

/// Checks the form of a put, but not its size. `is_normal` tells whether a key equals its normal form.
pub fn validate(put: &PutValuesRequest, mut is_normal: impl FnMut(&str) -> bool) -> Result<(), InvalidField> {
    for (field, label) in [("id", &put.id), ("reason", &put.reason)] {
        if let Some(label) = label {
            check_text(label, LABEL_BYTES_MAX, "needs 1 to 100 bytes").map_err(|it| InvalidField::new(field, it))?;
        }
    }

    check_writes(&put.writes, &mut is_normal)?;
    if put.writes.iter().all(|write| write.is_check) {
        return Err(InvalidField::new("writes", "needs a write with `value`, `delete` or `add`"));
    }
    Ok(())
}

/// Checks the key of a put, or of a view's row. The error continues a sentence about the key.
pub fn check_key(key: &str, mut is_normal: impl FnMut(&str) -> bool) -> Result<(), &'static str> {
    check_text(key, KEY_BYTES_MAX, "needs 1 to 4,096 bytes")?;
    // The index joins the spellings of a key, and compaction does not.
    if !is_normal(key) {
        return Err("is JSON that needs its normal form: no outer quotes, no spaces, sorted members");
    }
    Ok(())
}

fn check_text(text: &str, bytes_max: usize, wrong_size: &'static str) -> Result<(), &'static str> {
    if !(1..=bytes_max).contains(&text.len()) {
        return Err(wrong_size);
    }
    // This also excludes the first byte of a schema id, and the reserved keys of ids.
    if text.contains(char::is_control) {
        return Err("has a control character");
    }
    Ok(())
}

fn check_writes(writes: &[PutWrite], is_normal: &mut dyn FnMut(&str) -> bool) -> Result<(), InvalidField> {
    if !(1..=WRITES_MAX).contains(&writes.len()) {
        return Err(InvalidField::new("writes", &format!("needs 1 to {WRITES_MAX} writes")));
    }

    let mut keys = BTreeSet::new();
    for (index, write) in writes.iter().enumerate() {
        check_write(write, is_normal).map_err(|invalid| invalid.in_write(index))?;
        if !keys.insert(&write.key) {
            return Err(InvalidField::of_write(index, "key", "repeats an earlier key"));
        }
    }
    Ok(())
}

fn check_write(write: &PutWrite, is_normal: &mut dyn FnMut(&str) -> bool) -> Result<(), InvalidField> {
    let invalid = |field, problem| Err(InvalidField::new(field, problem));
    check_key(&write.key, &mut *is_normal).map_err(|problem| InvalidField::new("key", problem))?;

    if write.is_addition && write.value.is_some() {
        return invalid("add", "excludes `value`");
    }
    if write.value.as_deref().is_some_and(|value| str::from_utf8(value).is_err()) {
        return invalid("value", "is not UTF-8");
    }

    if write.if_absent && write.if_value.is_some() {
        return invalid("if_value", "excludes `if_absent`");
    }
    if write.if_present && (write.if_absent || write.if_value.is_some()) {
        return invalid("if_present", "excludes `if_absent` and `if_value`");
    }
    if write.is_check && (!super::has_condition(write) || write.is_addition || write.value.is_some()) {
        return invalid("key", "needs one of `value`, `delete` and `add`, or only a condition");
    }

    match &write.expires {
        None => Ok(()),
        // With `add`, the expiry would delete a stock.
        Some(_) if write.value.is_none() => invalid("expires", "needs `value`"),
        Some(expiry) => check_expiry(&write.key, expiry, is_normal).map_err(|invalid| invalid.inside("expires")),
    }
}

/// The stored writes must end their own expiry, and nobody is there to receive a refusal.
fn check_expiry(key: &str, expiry: &PutExpiry, is_normal: &mut dyn FnMut(&str) -> bool) -> Result<(), InvalidField> {
    if !(1..=AFTER_MS_MAX).contains(&expiry.after_ms) {
        return Err(InvalidField::new("after_ms", "must be between 1 ms and 100 years"));
    }
    if expiry.writes.is_empty() {
        return Ok(());
    }

    let writes = Vec::from_iter(expiry.writes.iter().cloned().map(write_of));
    check_writes(&writes, is_normal)?;
    if !writes.iter().any(|write| write.key == key && !write.is_addition) {
        return Err(InvalidField::new("writes", "must have `value` or `delete` for the key that expires"));
    }
    match writes.iter().position(|write| write.key != key && !(write.is_addition && write.addend > 0)) {
        Some(index) => {
            Err(InvalidField::of_write(index, "add", "must be positive: other keys can only get items back"))
        }
        None => Ok(()),
    }
}

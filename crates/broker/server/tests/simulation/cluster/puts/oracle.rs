//! Replays the log, and checks each answer against the states that it can have seen.
//!
//! Each attempt first writes a *receipt*, a key with its own number. Compaction keeps all receipts, so they give the
//! order of the written puts. The model shares no code with the broker's rule.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::{PutRefusal, PutSum, PutValuesResponse, PutWrite};
use protocol::records::Record;

use super::super::events::{Event, Events};
use super::super::stored::StoredLog;
use super::{ITEMS, set};

const RECEIPT: &str = "receipt/";
const REASONS: [&str; 4] = ["exists", "differs", "not_integer", "insufficient"];

/// The keys with a value, without the receipts.
type Values = BTreeMap<String, Bytes>;

/// All that the clients have sent and received.
#[derive(Default)]
pub struct Puts {
    attempts: RefCell<Vec<Attempt>>,
    lookups: RefCell<Vec<(Interval, &'static str, Option<Bytes>)>>,
    /// The offset after the receipt of the last acknowledged put.
    acknowledged_end: Cell<i64>,
}

struct Attempt {
    /// Without the receipt.
    writes: Vec<PutWrite>,
    interval: Interval,
    response: Option<PutValuesResponse>,
}

/// The time from a request to its answer.
#[derive(Clone, Copy, Debug)]
struct Interval {
    /// The acknowledged end before the request.
    floor: i64,
    /// The attempts that were sent before the answer.
    attempt_count: usize,
}

/// The topic after a put.
#[derive(Clone, Default)]
struct State {
    /// The offset after the put's receipt.
    end: i64,
    /// The state has no later attempt.
    attempt_count: usize,
    values: Values,
}

struct Replay {
    states: Vec<State>,
    /// The index of the state after each written attempt, by the attempt's number.
    written: BTreeMap<usize, usize>,
}

impl Replay {
    /// Returns the states with all earlier acknowledged puts, and without those that were sent after the answer.
    fn during(&self, interval: Interval) -> impl Iterator<Item = &Values> {
        let is_possible = move |it: &&State| it.end >= interval.floor && it.attempt_count <= interval.attempt_count;
        self.states.iter().filter(is_possible).map(|state| &state.values)
    }
}

impl Puts {
    pub fn acknowledged_end(&self) -> i64 {
        self.acknowledged_end.get()
    }

    /// Returns the number of a new attempt, and its writes with the receipt.
    pub(super) fn begin(&self, writes: Vec<PutWrite>) -> (usize, Vec<PutWrite>) {
        let mut attempts = self.attempts.borrow_mut();
        let number = attempts.len();
        let sent = [vec![set(&format!("{RECEIPT}{number}"), "")], writes.clone()].concat();
        let interval = Interval { floor: self.acknowledged_end(), attempt_count: usize::MAX };
        attempts.push(Attempt { writes, interval, response: None });
        (number, sent)
    }

    pub(super) fn end(&self, number: usize, response: PutValuesResponse) {
        if response.error_code == 0 {
            self.acknowledged_end.set(self.acknowledged_end().max(response.offset + 1));
        }
        let mut attempts = self.attempts.borrow_mut();
        let attempt_count = attempts.len();
        attempts[number].interval.attempt_count = attempt_count;
        attempts[number].response = Some(response);
    }

    pub(super) fn add_lookup(&self, floor: i64, key: &'static str, value: Option<Bytes>) {
        let interval = Interval { floor, attempt_count: self.attempts.borrow().len() };
        self.lookups.borrow_mut().push((interval, key, value));
    }

    /// Checks that a copy in the backup has whole baskets, and the stock that they leave.
    pub fn check_backup(&self, log: &StoredLog) {
        self.replay(log);
    }

    /// Checks all answers against a log with all committed records.
    pub fn check(&self, log: &StoredLog, events: &Events) {
        let replay = self.replay(log);
        for (number, attempt) in self.attempts.borrow().iter().enumerate() {
            let title = format!("{}: the put {number} with {:?}", log.name, attempt.response);
            let state = replay.written.get(&number).map(|index| &replay.states[*index]);
            assert!(state.is_none_or(|it| it.end > attempt.interval.floor), "{title} precedes an earlier put");

            let timeout = ErrorCode::RequestTimedOut.code();
            let Some(response) = attempt.response.as_ref().filter(|it| it.error_code != timeout) else {
                events.add_if(state.is_some(), Event::WrittenPutWithoutAnswer);
                continue;
            };
            assert_eq!(
                state.is_some(),
                response.error_code == 0,
                "{title} is lost, or is written in spite of its error"
            );

            if let Some(state) = state {
                assert_eq!(response.offset + 1, state.end, "{title} has another offset");
                assert_eq!(response.sums, sums(&state.values, &attempt.writes), "{title} has other sums");
            }
            if let Some(refusal) = &response.refusal {
                let is_true = |values: &Values| apply(values, &attempt.writes).err().as_ref() == Some(refusal);
                assert!(replay.during(attempt.interval).any(is_true), "{title} has a false refusal");
            }
        }

        for (interval, key, value) in self.lookups.borrow().iter() {
            let is_true = replay.during(*interval).any(|values| values.get(*key) == value.as_ref());
            assert!(is_true, "{}: a lookup of {key} in {interval:?} has the false value {value:?}", log.name);
        }
    }

    /// Fails unless the log has exactly the records that the model gives for its receipts.
    fn replay(&self, log: &StoredLog) -> Replay {
        let attempts = self.attempts.borrow();
        let content = log.content();
        let mut replay = Replay { states: vec![State::default()], written: BTreeMap::new() };
        let mut state = State::default();
        for (&offset, (header, record)) in &content.records {
            let Some(number) = receipt_number(record) else { continue };
            let title = format!("{}: the put {number} at offset={offset}", log.name);
            let writes = &attempts[number].writes;
            let is_one_batch = header.base_offset == offset && header.last_offset() == offset + writes.len() as i64;
            assert!(is_one_batch, "{title} is not one batch");

            let values = apply(&state.values, writes).unwrap_or_else(|it| panic!("{title} deserves {it:?}"));
            for (offset, write) in (offset + 1..).zip(writes) {
                let Some((_, stored)) = content.records.get(&offset) else { continue };
                assert_eq!(stored.key.as_deref(), Some(write.key.as_bytes()), "{title} has another key");
                assert_eq!(stored.value.as_ref(), values.get(&write.key), "{title} has another {}", write.key);
            }

            state = State { end: offset + 1, attempt_count: state.attempt_count.max(number + 1), values };
            assert!(replay.written.insert(number, replay.states.len()).is_none(), "{title} is written twice");
            replay.states.push(state.clone());
        }

        let mut stored = Values::new();
        for (key, (value, _)) in content.table() {
            let key = String::from_utf8_lossy(&key.unwrap_or_default()).into_owned();
            if !key.starts_with(RECEIPT) {
                stored.insert(key, value.unwrap_or_default());
            }
        }
        assert_eq!(stored, state.values, "{} has other values than its puts", log.name);

        for item in ITEMS {
            let writes = replay.written.keys().flat_map(|number| &attempts[*number].writes);
            let balance: i64 = writes.filter(|write| write.key == item).map(|write| write.addend).sum();
            assert_eq!(integer(&stored, item), Some(balance), "{} does not conserve the {item}", log.name);
        }
        replay
    }
}

fn receipt_number(record: &Record) -> Option<usize> {
    str::from_utf8(record.key.as_deref()?).ok()?.strip_prefix(RECEIPT)?.parse().ok()
}

fn integer(values: &Values, key: &str) -> Option<i64> {
    values.get(key).map_or(Some(0), |value| str::from_utf8(value).ok()?.parse().ok())
}

fn sums(values: &Values, writes: &[PutWrite]) -> Vec<PutSum> {
    let sum = |write: &PutWrite| PutSum { key: write.key.clone(), sum: integer(values, &write.key).unwrap_or(-1) };
    writes.iter().filter(|write| write.is_addition).map(sum).collect()
}

fn fails(values: &Values, write: &PutWrite, reason: &str) -> bool {
    let stored = values.get(&write.key);
    let before = integer(values, &write.key);
    match reason {
        "exists" => write.if_absent && stored.is_some(),
        "differs" => write.if_value.is_some() && write.if_value.as_ref() != stored,
        "not_integer" => write.is_addition && before.is_none(),
        _ => write.is_addition && before.is_some_and(|before| before + write.addend < 0),
    }
}

fn apply(values: &Values, writes: &[PutWrite]) -> Result<Values, PutRefusal> {
    for reason in REASONS {
        if let Some(PutWrite { key, .. }) = writes.iter().find(|write| fails(values, write, reason)) {
            return Err(PutRefusal {
                reason: reason.to_owned(),
                key: key.clone(),
                value: values.get(key).cloned(),
                ..Default::default()
            });
        }
    }

    let mut next = values.clone();
    for write in writes {
        let sum = integer(values, &write.key).unwrap_or(0) + write.addend;
        let value = if write.is_addition { Some(Bytes::from(sum.to_string())) } else { write.value.clone() };
        match value {
            Some(value) => next.insert(write.key.clone(), value),
            None => next.remove(&write.key),
        };
    }
    Ok(next)
}

//! Replays the log, and checks each answer against the states that it can have seen.
//!
//! Each attempt first writes a *receipt*, a key with its own number. Compaction keeps all receipts, so they give the
//! order of the written puts. An expiry first adds 1 to a receipt of its own.
//! The model shares no code with the broker's rule.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::messages::{
    PutFailure, PutRefusal, PutSum, PutValuesRequest, PutValuesResponse, PutWrite, StoredExpiry, StoredWrite,
};
use protocol::records::Record;
use protocol::{ErrorCode, ledger};

use super::super::events::{Event, Events};
use super::super::stored::StoredLog;
use super::{ITEMS, set};

const RECEIPT: &str = "receipt/";
const EXPIRY_RECEIPT: &str = "expiry/";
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
    id: Option<String>,
    /// It ends with the first verdict.
    interval: Interval,
    /// Only an attempt with an id has several.
    responses: Vec<PutValuesResponse>,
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
    /// For each expiry that has run, its timestamp minus that of its put and minus its `after_ms`.
    expiry_delays_ms: Vec<i64>,
    has_paid_hold: bool,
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

    /// Returns the number of a new attempt.
    pub(super) fn begin(&self, writes: Vec<PutWrite>, has_id: bool) -> usize {
        let mut attempts = self.attempts.borrow_mut();
        let number = attempts.len();
        let id = has_id.then(|| format!("put-{number}"));
        let interval = Interval { floor: self.acknowledged_end(), attempt_count: usize::MAX };
        attempts.push(Attempt { writes, id, interval, responses: Vec::new() });
        number
    }

    /// Returns the put of an attempt, with its receipts.
    pub(super) fn request(&self, number: usize) -> PutValuesRequest {
        let attempt = &self.attempts.borrow()[number];
        let mut writes = [vec![set(&format!("{RECEIPT}{number}"), "")], attempt.writes.clone()].concat();
        for expiry in writes.iter_mut().filter_map(|write| write.expires.as_mut()) {
            let key = format!("{EXPIRY_RECEIPT}{number}");
            expiry.writes.insert(0, StoredWrite { key, is_addition: true, addend: 1, ..StoredWrite::default() });
        }
        PutValuesRequest { writes, id: attempt.id.clone(), ..PutValuesRequest::default() }
    }

    /// Returns the number of one of the last attempts with an id. It can still be on its way.
    pub(super) fn recent_with_id(&self, skipped: usize) -> Option<usize> {
        let attempts = self.attempts.borrow();
        (0..attempts.len()).rev().filter(|number| attempts[*number].id.is_some()).nth(skipped)
    }

    pub(super) fn end(&self, number: usize, response: PutValuesResponse) {
        if response.error_code == 0 {
            self.acknowledged_end.set(self.acknowledged_end().max(response.offset + 1));
        }
        let mut attempts = self.attempts.borrow_mut();
        let attempt_count = attempts.len();
        let attempt = &mut attempts[number];
        if is_verdict(&response) {
            attempt.interval.attempt_count = attempt.interval.attempt_count.min(attempt_count);
        }
        attempt.responses.push(response);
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
        events.add_if(!replay.expiry_delays_ms.is_empty(), Event::ExpiredHold);
        events.add_if(replay.has_paid_hold, Event::PaidHold);
        // After a fast clock, only the deadline in a record shows whether its expiry is early.
        let is_punctual = replay.expiry_delays_ms.iter().all(|delay_ms| *delay_ms >= 0);
        assert!(is_punctual || events.contains(Event::ClockSkew), "{}: an expiry is early", log.name);

        for (number, attempt) in self.attempts.borrow().iter().enumerate() {
            let title = format!("{}: the put {number} with {:?}", log.name, attempt.responses);
            let state = replay.written.get(&number).map(|index| &replay.states[*index]);
            assert!(state.is_none_or(|it| it.end > attempt.interval.floor), "{title} precedes an earlier put");

            let verdicts = Vec::from_iter(attempt.responses.iter().filter(|it| is_verdict(it)));
            assert!(verdicts.iter().filter(|it| !it.is_repeated).count() <= 1, "{title} is decided twice");
            let failed = |it: &PutValuesResponse| it.refusal.clone().map(without_values);
            assert!(verdicts.iter().all(|it| failed(it) == failed(verdicts[0])), "{title} changes its answer");

            if verdicts.is_empty() {
                // The error of one request says nothing about another one with its id.
                let is_denied = attempt.id.is_none()
                    && attempt.responses.iter().any(|it| it.error_code != ErrorCode::RequestTimedOut.code());
                assert!(!is_denied || state.is_none(), "{title} is written in spite of its error");
                events.add_if(state.is_some(), Event::WrittenPutWithoutAnswer);
            }
            for response in verdicts {
                assert_eq!(state.is_some(), response.error_code == 0, "{title} is lost, or is written though refused");
                if let Some(state) = state {
                    assert_eq!(response.offset + 1, state.end, "{title} has another offset");
                    let mut expected = sums(&state.values, &attempt.writes);
                    // Compaction can have removed records before a repetition.
                    expected.retain(|sum| !response.is_repeated || response.sums.iter().any(|it| it.key == sum.key));
                    assert_eq!(response.sums, expected, "{title} has other sums");
                }
                if response.refusal.is_some() {
                    let shown = |refusal| if response.is_repeated { without_values(refusal) } else { refusal };
                    let is_true = |values: &Values| apply(values, &attempt.writes).err().map(shown) == response.refusal;
                    assert!(replay.during(attempt.interval).any(is_true), "{title} has a false refusal");
                }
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
        let mut replay = Replay {
            states: vec![State::default()],
            written: BTreeMap::new(),
            expiry_delays_ms: Vec::new(),
            has_paid_hold: false,
        };
        let mut state = State::default();
        // The attempt and the offset of each waiting expiry, by its key.
        let mut holds = BTreeMap::<String, (usize, i64)>::new();
        let mut balances = BTreeMap::<String, i64>::new();
        for (&offset, (header, record)) in &content.records {
            let expired = number_after(EXPIRY_RECEIPT, record);
            let Some(number) = expired.or(number_after(RECEIPT, record)) else { continue };
            let title = format!("{}: the put {number} at offset={offset}", log.name);
            let attempt = &attempts[number];

            let writes = if expired.is_some() {
                let (key, after_ms, writes) = expiry_of(&attempt.writes);
                let Some((_, held_offset)) = holds.get(key).filter(|(holder, _)| *holder == number) else {
                    panic!("{title} expires after the end of its hold");
                };
                assert_eq!(record.value.as_deref(), Some(&b"1"[..]), "{title} expires twice");
                let held = content.records.get(held_offset).and_then(|(_, it)| header_of(it, ledger::EXPIRES_HEADER));
                let stored = held.and_then(ledger::decode::<StoredExpiry>);
                assert!(stored.is_none_or(|it| it.deadline_ms <= record.timestamp), "{title} expires early");

                let put_offset = replay.states[replay.written[&number]].end - 1;
                replay.expiry_delays_ms.push(record.timestamp - content.records[&put_offset].1.timestamp - after_ms);
                writes
            } else {
                assert!(replay.written.insert(number, replay.states.len()).is_none(), "{title} is written twice");
                attempt.writes.clone()
            };

            let count = writes.len() as i64 + i64::from(attempt.id.is_some() && expired.is_none());
            assert!(header.base_offset == offset && header.last_offset() == offset + count, "{title} is not one batch");
            let values = apply(&state.values, &writes).unwrap_or_else(|it| panic!("{title} deserves {it:?}"));
            for (offset, write) in (offset + 1..).zip(&writes) {
                *balances.entry(write.key.clone()).or_default() += write.addend;
                replay.has_paid_hold |= holds.remove(&write.key).is_some() && expired.is_none();
                if write.expires.is_some() {
                    holds.insert(write.key.clone(), (number, offset));
                }

                let Some((_, stored)) = content.records.get(&offset) else { continue };
                assert_eq!(stored.key.as_deref(), Some(write.key.as_bytes()), "{title} has another key");
                assert_eq!(stored.value.as_ref(), values.get(&write.key), "{title} has another {}", write.key);
                // So the changes of a key add up to its number.
                let change =
                    integer(&values, &write.key).unwrap_or(0) - integer(&state.values, &write.key).unwrap_or(0);
                let stored_change = header_of(stored, ledger::CHANGE_HEADER);
                assert_eq!(stored_change, Some(change.to_string().as_bytes()), "{title} has another change");
                let is_named = |id: &String| header_of(stored, ledger::ID_HEADER) == Some(id.as_bytes());
                assert!(attempt.id.as_ref().is_none_or(is_named), "{title} names another put");
            }

            state = State { end: offset + 1, attempt_count: state.attempt_count.max(number + 1), values };
            replay.states.push(state.clone());
        }

        let puts = content.records.values().filter(|(header, _)| !header.is_control());
        assert!(puts.map(|(_, record)| record.timestamp).is_sorted(), "{} has a decreasing timestamp", log.name);

        let mut stored = Values::new();
        for (key, (value, _)) in content.table() {
            let key = String::from_utf8_lossy(&key.unwrap_or_default()).into_owned();
            if !key.starts_with(RECEIPT) && !key.starts_with(EXPIRY_RECEIPT) {
                stored.insert(key, value.unwrap_or_default());
            }
        }
        assert_eq!(stored, state.values, "{} has other values than its puts", log.name);

        for item in ITEMS {
            let balance = balances.get(item).copied().unwrap_or(0);
            assert_eq!(integer(&stored, item), Some(balance), "{} does not conserve the {item}", log.name);
        }
        replay
    }
}

pub fn is_receipt(record: &Record) -> bool {
    number_after(RECEIPT, record).is_some()
}

fn number_after(prefix: &str, record: &Record) -> Option<usize> {
    str::from_utf8(record.key.as_deref()?).ok()?.strip_prefix(prefix)?.parse().ok()
}

fn header_of<'a>(record: &'a Record, name: &str) -> Option<&'a [u8]> {
    record.headers.iter().find(|header| header.key == name.as_bytes())?.value.as_deref()
}

/// Returns the key that expires, its `after_ms`, and its stored writes.
fn expiry_of(writes: &[PutWrite]) -> (&str, i64, Vec<PutWrite>) {
    let (key, expiry) = writes.iter().find_map(|it| Some((&it.key, it.expires.as_ref()?))).expect("the put has a hold");
    let write_of = |StoredWrite { key, value, is_addition, addend, .. }| PutWrite {
        key,
        value,
        is_addition,
        addend,
        ..PutWrite::default()
    };
    (key, expiry.after_ms, expiry.writes.iter().cloned().map(write_of).collect())
}

pub(super) fn is_verdict(response: &PutValuesResponse) -> bool {
    response.error_code == 0 || response.refusal.is_some()
}

fn without_values(mut refusal: PutRefusal) -> PutRefusal {
    refusal.value = None;
    for failure in &mut refusal.further_failures {
        failure.value = None;
    }
    refusal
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
        _ => write.is_addition && write.addend <= 0 && before.is_some_and(|before| before + write.addend < 0),
    }
}

fn apply(values: &Values, writes: &[PutWrite]) -> Result<Values, PutRefusal> {
    for reason in REASONS {
        let failed = writes.iter().filter(|write| fails(values, write, reason));
        let mut failures = failed.map(|it| PutFailure { key: it.key.clone(), value: values.get(&it.key).cloned() });
        if let Some(PutFailure { key, value }) = failures.next() {
            return Err(PutRefusal { reason: reason.to_owned(), key, value, further_failures: failures.collect() });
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

use protocol::ledger::{self, CHANGE_HEADER};
use protocol::messages::{PutValuesRequest, ValueHeader};
use protocol::records::{BatchBuilder, records};

use super::*;

fn set(key: &str, value: &'static str) -> PutWrite {
    PutWrite { value: Some(value.into()), ..delete(key) }
}

fn delete(key: &str) -> PutWrite {
    PutWrite { key: key.to_owned(), ..PutWrite::default() }
}

fn add(key: &str, addend: i64) -> PutWrite {
    PutWrite { is_addition: true, addend, ..delete(key) }
}

fn if_absent(write: PutWrite) -> PutWrite {
    PutWrite { if_absent: true, ..write }
}

fn if_value(expected: &'static str, write: PutWrite) -> PutWrite {
    PutWrite { if_value: Some(expected.into()), ..write }
}

fn if_present(write: PutWrite) -> PutWrite {
    PutWrite { if_present: true, ..write }
}

fn check(write: PutWrite) -> PutWrite {
    PutWrite { is_check: true, ..write }
}

fn stock() -> Values {
    let stored = [
        ("pen", "5"),
        ("ink", "0"),
        ("order", "placed"),
        ("empty", ""),
        ("debt", "-3"),
        ("padded", "007"),
        ("signed", "+1"),
        ("spaced", " 1"),
        ("decimal", "1.0"),
        ("largest", "9223372036854775807"),
        ("huge", "9223372036854775808"),
    ];
    let stored = stored.map(|(key, value)| (key.to_owned(), Some(Bytes::from(value))));
    stored.into_iter().chain([("new".to_owned(), None)]).collect()
}

/// Returns the records, or the refusal.
fn outcome(writes: &[PutWrite]) -> String {
    let pair = |key: &str, value: &Option<Bytes>| {
        format!("{key}={}", String::from_utf8_lossy(value.as_deref().unwrap_or(b"null")))
    };
    match decide(writes, &stock()) {
        Ok(changes) => Vec::from_iter(changes.records.iter().map(|(key, value)| pair(key, value))).join(" "),
        Err(refusal) => format!("{}: {}", refusal.reason, pair(&refusal.key, &refusal.value)),
    }
}

#[test]
fn a_write_obeys_its_condition_and_no_sum_is_negative() {
    let cases = [
        (set("pen", "x"), "pen=x"),
        (delete("pen"), "pen=null"),
        (delete("new"), "new=null"),
        (if_absent(set("new", "x")), "new=x"),
        (if_absent(set("order", "x")), "exists: order=placed"),
        (if_absent(set("empty", "x")), "exists: empty="),
        (if_value("placed", delete("order")), "order=null"),
        (if_value("paid", delete("order")), "differs: order=placed"),
        (if_value("", set("new", "x")), "differs: new=null"),
        (if_value("7", add("padded", 1)), "differs: padded=007"),
        (add("pen", -5), "pen=0"),
        (add("pen", -6), "insufficient: pen=5"),
        (add("pen", i64::MIN), "insufficient: pen=5"),
        (add("new", 0), "new=0"),
        (add("new", -1), "insufficient: new=null"),
        (add("debt", 3), "debt=0"),
        (add("debt", 2), "debt=-1"),
        (add("debt", 0), "insufficient: debt=-3"),
        (if_present(add("pen", 1)), "pen=6"),
        (if_present(add("new", 1)), "absent: new=null"),
        (check(if_present(delete("empty"))), ""),
        (check(if_value("paid", delete("order"))), "differs: order=placed"),
        (add("debt", i64::MIN), "not_integer: debt=-3"),
        (add("padded", 1), "padded=8"),
        (add("empty", 1), "not_integer: empty="),
        (add("signed", 1), "not_integer: signed=+1"),
        (add("spaced", 1), "not_integer: spaced= 1"),
        (add("decimal", 1), "not_integer: decimal=1.0"),
        (add("largest", 1), "not_integer: largest=9223372036854775807"),
        (add("huge", -1), "not_integer: huge=9223372036854775808"),
    ];
    for (write, expected) in cases {
        assert_eq!(outcome(&[write]), expected);
    }
}

#[test]
fn a_refusal_names_the_first_kind_of_failure_and_then_the_first_key() {
    let writes = [
        set("new", "x"),
        add("pen", -6),
        add("ink", -1),
        add("empty", 1),
        if_value("x", delete("debt")),
        if_absent(set("order", "x")),
    ];
    let expected = [
        "new=x",
        "insufficient: pen=5",
        "insufficient: pen=5",
        "not_integer: empty=",
        "differs: debt=-3",
        "exists: order=placed",
    ];
    assert_eq!([1, 2, 3, 4, 5, 6].map(|count| outcome(&writes[..count])), expected);
}

#[test]
fn a_basket_has_a_record_for_each_write_and_a_sum_for_each_addition() {
    let writes = [if_absent(set("new", "2 pen")), add("pen", -2), add("ink", 1)];
    let sums = decide(&writes, &stock()).unwrap().sums;

    assert_eq!(outcome(&writes), "new=2 pen pen=3 ink=1");
    assert_eq!(sums, [("pen", 3), ("ink", 1)].map(|(key, sum)| PutSum { key: key.to_owned(), sum }));
}

#[test]
fn an_invalid_put_names_its_field() {
    let many = |count: usize| Vec::from_iter((0..count).map(|number| delete(&number.to_string())));
    let cases = [
        (many(0), Some("writes")),
        (many(100), None),
        (many(101), Some("writes")),
        (vec![delete("")], Some("key")),
        (vec![delete(&"k".repeat(4096))], None),
        (vec![delete(&"k".repeat(4097))], Some("key")),
        (vec![delete("\0key")], Some("key")),
        (vec![delete("a\u{85}")], Some("key")),
        (vec![delete("\"quoted\"")], Some("key")),
        (vec![delete("a"), add("a", 1)], Some("key")),
        (vec![PutWrite { is_addition: true, ..set("a", "1") }], Some("add")),
        (vec![if_absent(if_value("1", delete("a")))], Some("if_value")),
        (vec![PutWrite { value: Some(vec![0xff_u8].into()), ..delete("a") }], Some("value")),
    ];
    for (writes, field) in cases {
        let invalid =
            validate(&PutValuesRequest { writes: writes.clone(), ..Default::default() }, |key| !key.starts_with('"'))
                .err();
        assert_eq!(invalid.map(|it| it.field), field, "{writes:?}");
    }
}

fn records_of(batch: BatchBuilder) -> Vec<ValueRecord> {
    let stored = records(&batch.build(), usize::MAX).unwrap().map(Result::unwrap);
    let copy = |record: protocol::records::Record| ValueRecord {
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key.unwrap(),
        value: record.value,
        headers: record.headers.into_iter().map(|it| ValueHeader { key: it.key, value: it.value }).collect(),
        ..ValueRecord::default()
    };
    stored.map(copy).collect()
}

fn accepted(writes: &[PutWrite]) -> BatchBuilder {
    let author = Author { id: "put-1".into(), user: "User:kim".into(), reason: None };
    let time = RoundTime { now_ms: 1000, timestamp: 5000 };
    batch_of(writes, &stock(), &decide(writes, &stock()).unwrap(), Some(&author), time)
}

#[test]
fn the_change_of_a_record_is_its_new_number_minus_the_old_one() {
    let cases = [
        (add("pen", -2), "-2"),
        (set("pen", "12"), "7"),
        (set("pen", "text"), "-5"),
        (delete("debt"), "3"),
        (set("order", "4"), "4"),
        (set("huge", "1"), "1"),
        (delete("new"), "0"),
        (set("largest", "-9223372036854775808"), "-18446744073709551615"),
    ];
    for (write, change) in cases {
        let records = records_of(accepted(&[check(if_present(delete("ink"))), write]));
        assert_eq!(Vec::from_iter(records.iter().map(|it| header_of(it, CHANGE_HEADER).unwrap())), [change]);
    }
}

#[test]
fn a_deadline_counts_from_the_clock_and_not_from_the_timestamp() {
    let expires = Some(protocol::messages::PutExpiry { after_ms: 7, writes: Vec::new() });
    let record = records_of(accepted(&[PutWrite { expires, ..set("new", "x") }])).remove(0);

    assert_eq!(ledger::deadline_ms(header_of(&record, ledger::EXPIRES_HEADER).unwrap()), Some(1007));
    assert_eq!(DueExpiry::of(record).unwrap().writes, [delete("new")]);
}

#[test]
fn a_repetition_has_the_sums_of_the_records_that_still_exist() {
    let writes = [add("pen", -2), add("ink", 1), set("new", "9")];
    let mut batch = accepted(&writes);
    remember(&mut batch, 5000, "put-1", &writes, None);
    let remaining = records_of(batch).split_off(1);
    let first = RememberedPut::of(40, remaining.clone(), 100, 5099).unwrap();

    let repeated = first.repeat(&writes).unwrap();
    assert_eq!((repeated.offset, repeated.sums), (40, vec![PutSum { key: "ink".to_owned(), sum: 1 }]));
    assert_eq!(first.repeat(&writes[..2]), None);
    assert!(RememberedPut::of(40, remaining, 100, 5100).is_none());
}

#[test]
fn a_remembered_refusal_has_no_key_and_no_value_but_its_repetition_names_each_failed_key() {
    let writes = [add("pen", -6), set("new", "x"), add("ink", -1)];
    let refusal = decide(&writes, &stock()).unwrap_err();
    let mut batch = BatchBuilder::new(0, protocol::compression::Compression::None);
    remember(&mut batch, 0, "put-1", &writes, Some(&refusal));
    let records = records_of(batch);
    let stored = format!("{records:?}");
    assert!(!stored.contains("pen") && !stored.contains("ink"), "{stored}");

    let repeated = RememberedPut::of(0, records, 1, 0).unwrap().repeat(&writes).unwrap().refusal.unwrap();
    let ink = |value| vec![PutFailure { key: "ink".to_owned(), value }];
    assert_eq!(refusal.further_failures, ink(Some("0".into())));
    assert_eq!(repeated, PutRefusal { value: None, further_failures: ink(None), ..refusal });
}

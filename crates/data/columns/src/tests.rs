use serde_json::json;

use super::json::Document;
use super::reader::KeyPayload;
use super::*;

fn layout(values: &[impl AsRef<str>], declarations: &str) -> Layout {
    let mut profile = Profile::default();
    let mut reader = Reader::default();
    let declarations = Declaration::parse_list(declarations).unwrap();
    profile.admit(&declarations);
    for value in values {
        reader.value(value.as_ref().as_bytes(), &mut profile, &mut |_, _| {}).unwrap();
        profile = serde_json::from_value(json!(profile)).unwrap();
    }
    Layout::of(&profile, &declarations)
}

/// Returns the type of the field `x`. Blanks separate its values.
fn kind(values: &str, declarations: &str) -> Type {
    let values = Vec::from_iter(values.split(' ').map(|value| format!(r#"{{"x":{value}}}"#)));
    layout(&values, declarations).columns()[0].kind.clone()
}

fn object(names: std::ops::Range<usize>, value: &str) -> String {
    format!("{{{}}}", Vec::from_iter(names.map(|name| format!(r#""n{name}":{value}"#))).join(","))
}

#[test]
fn the_first_type_that_holds_all_values_decides_in_both_orders() {
    let mixed = "struct<text: string>";
    for (values, expected) in [
        ("null 1 -9223372036854775808", "long"),
        ("1 9223372036854775808", "decimal(38, 0)"),
        (&"9".repeat(38), "decimal(38, 0)"),
        (&"9".repeat(39), mixed),
        ("0 0.15 1e300 5e-324 0.30000000000000004 2.9802322387695312e-8", "double"),
        ("9007199254740993 0.5", "decimal(38, 9)"),
        ("1234567.1 12345678901234567.89", "decimal(38, 9)"),
        ("0.10000000000000001", "decimal(38, 18)"),
        ("1e300 9007199254740993", mixed),
        ("1e999", mixed),
        ("1e-999", mixed),
        ("1e99999999999", mixed),
        (r#"9 "100""#, mixed),
        ("[] {}", mixed),
        (r#"{"Text":"a"} "b""#, "struct<text_: string>"),
        (r#"{"e":1} {"E":null}"#, "struct<e: long>"),
        (r#""2026-01-01" "\ud800""#, "string"),
        ("[] [1,null] [2.5]", "list<double>"),
        ("[[[[[[[[[1]]]]]]]]]", &format!("{}{mixed}{}", "list<".repeat(8), ">".repeat(8))),
        (&format!("{} {}", object(0..200, "1"), object(200..201, "0.5")), "map<string, double>"),
        (&format!(r#"{{"{}":1}}"#, "x".repeat(256)), "map<string, long>"),
        (&format!("[{}{}]", "{},".repeat(30_000), object(0..200, "1")), mixed),
    ] {
        assert_eq!(kind(values, "").to_string(), expected, "{values}");
        assert_eq!(kind(&Vec::from_iter(values.rsplit(' ')).join(" "), "").to_string(), expected, "{values}");
    }
}

#[test]
fn nested_names_are_limited_without_losing_a_field() {
    assert!(kind(&object(0..40, &object(0..40, &object(0..40, "1"))), "").leaves() <= 2000);
}

#[test]
fn all_names_that_engines_would_confuse_get_a_suffix_and_a_notice() {
    let found =
        layout(&[r#"{"e":1,"E":1,"log.level":1,"log.file":1,"log":{"level":1},"_Offset":1,"":1,"__filename":1}"#], "");
    let unchanged = found.columns().iter().filter(|it| it.name == it.field).map(|it| &it.name);
    assert_eq!(Vec::from_iter(unchanged), ["log.file", "log"]);
    assert_eq!(found.notices().len(), 6);
    assert!(layout(&[r#"{"e":1,"E":1,"e_c2ec":1}"#], "").columns().iter().all(|it| it.name != "e_c2ec"));
}

#[test]
fn a_declared_field_keeps_its_name_but_never_takes_it_from_an_earlier_spelling() {
    for (declarations, expected) in [
        ("E:string", "E: string, e_c2ec: long"),
        ("e:string", "E_308b: long, e_c2ec: string"),
        ("e:long,E:long", "E_308b: long, e_c2ec: long"),
    ] {
        assert_eq!(layout(&[r#"{"E":1}"#, r#"{"e":1}"#], declarations).to_string(), expected);
    }
}

#[test]
fn declarations_without_a_field_are_listed_after_the_first_field() {
    let value = format!(r#"{{"Price":1,"l":[{{"p":null}}],"map":{}}}"#, object(0..201, "1"));
    let declarations = "price:long,prize:long,l.p:long,l.q:long,map.n0:long,map.value:long";
    assert_eq!(Vec::from_iter(layout(&[value], declarations).unmatched), ["l.q", "map.n0", "prize"]);
    assert!(layout(&["{}"], declarations).unmatched.is_empty());
}

#[test]
fn a_declared_field_keeps_its_type_beside_stray_values() {
    assert_eq!(kind(r#"{"Age":"x"} 5 []"#, "x.age:long").to_string(), "struct<Age: long>");
    assert_eq!(kind(r#"[{"p":1},2] "x""#, "x.p:double").to_string(), "list<struct<p: double>>");
    assert_eq!(
        kind(&object(0..201, "{}").replace("0\":{}", "0\":1"), "x.n0:long").to_string(),
        "map<string, struct<text: string>>"
    );
    assert_eq!(layout(&[object(0..502, "1")], "N501:double").columns()[500].kind.to_string(), "double");
}

#[test]
fn a_declared_type_takes_only_exact_values_and_restores_them() {
    for (declared, value, expected) in [
        ("decimal(4,2)", r#""-19.99""#, Some("-19.99")),
        ("decimal(4,2)", "0.05", Some("0.05")),
        ("decimal(4,2)", "19.999", None),
        ("decimal(4,2)", "100", None),
        ("long", "1.5", None),
        ("long", r#""""#, None),
        ("double", "9007199254740993", None),
        ("double", r#""NaN""#, None),
        ("double", r#""inf""#, None),
        ("string", "12345678901234567.89", Some("12345678901234567.89")),
        ("string", r#""1""#, Some("1")),
        ("timestamptz", "1772359200", None),
        ("timestamptz", r#""20260301100000""#, None),
        ("timestamptz", "1772359200000", Some("2026-03-01T10:00:00Z")),
        ("timestamptz(s)", "1772359200.5", Some("2026-03-01T10:00:00.500Z")),
        ("timestamptz(s)", "1772359200000", None),
        ("timestamp(us)", "-1", Some("1969-12-31T23:59:59.999999")),
        ("date(days)", "-1", Some("1969-12-31")),
        ("date(s)", "1", None),
        ("date", r#""26-03-01""#, None),
    ] {
        let Type::Scalar(scalar) = kind(value, &format!("x:{declared}")) else { panic!("{declared}") };
        let text = format!(r#"{{"x":{value}}}"#);
        let mut tokens = Vec::new();
        let mut restored = String::new();
        let cell = scalar.convert(&Document::parse(text.as_bytes(), &mut tokens).unwrap(), 2).map(|(cell, _)| cell);
        assert_eq!(cell.clone().map(|cell| scalar.print(cell)).as_deref(), expected, "{value} as {declared}");
        if let Some(cell) = cell {
            scalar.restore(cell, &mut restored);
        }
        assert_eq!(restored, expected.map_or("", |_| value));
    }
}

#[test]
fn the_original_stays_if_another_type_would_read_the_restored_value_differently() {
    for (declared, first, value, is_whole) in [
        ("string", "1", r#""19.99""#, true),
        ("string", "1", r#""20260301120000""#, false),
        ("string", "1", r#""[1]""#, false),
        ("double", "1", r#""1.10""#, false),
        ("double", "1", "0.10000000000000001", false),
        ("long", "1", r#""20260301120000""#, false),
        ("long", r#""1""#, "1772359200000", false),
        ("string", "[]", "[{}]", false),
        ("timestamp", "1772359200000", r#""2026-03-01""#, false),
        ("timestamp", r#""n/a""#, "1772359200000", false),
    ] {
        let Type::Scalar(scalar) = kind(&format!("{first} {value}"), &format!("x:{declared}")) else { panic!() };
        let text = format!(r#"{{"x":{value}}}"#);
        let mut tokens = Vec::new();
        let converted = scalar.convert(&Document::parse(text.as_bytes(), &mut tokens).unwrap(), 2);
        assert_eq!(converted.unwrap().1, is_whole, "{value}");
    }
}

#[test]
fn a_connect_schema_gives_the_types_also_of_nulls() {
    let decimal =
        json!({"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}});
    let variable = json!({"type": "struct", "name": "io.debezium.data.VariableScaleDecimal", "fields": []});
    let named = |name: &str| json!({"type": "int64", "name": format!("io.debezium.time.{name}"), "default": 1});
    for (mut field, value, expected, kind) in [
        (decimal.clone(), json!("CPs="), "22.99", "decimal(38, 2)"),
        (decimal.clone(), json!("/wA="), "-2.56", "decimal(38, 2)"),
        (decimal.clone(), json!(1.125), "1.125", "decimal(38, 3)"),
        (decimal.clone(), json!("?"), r#""?""#, "struct<text: string>"),
        (variable, json!({"scale": 1, "value": "BQ=="}), "0.5", "decimal(38, 9)"),
        (named("Date"), json!(1), r#""1970-01-02""#, "date"),
        (named("Timestamp"), json!(null), "null", "timestamp"),
        (named("MicroTimestamp"), json!(i64::MAX), "9223372036854775807", "struct<text: string>"),
        (named("Time"), json!(2), "2000", "long"),
        (named("MicroTime"), json!(2000), "2000", "long"),
        (named("NanoTime"), json!(2_000_001), "2000.001", "double"),
        (named("NanoTimestamp"), json!(1), "1", "long"),
        (json!({"type": "bytes"}), json!("AA=="), r#""AA==""#, "binary"),
        (
            json!({"type": "map", "values": decimal}),
            json!([[7, "AQ=="]]),
            r#"{"7":0.01}"#,
            "map<string, decimal(38, 2)>",
        ),
    ] {
        field["field"] = json!("x");
        let text = json!({"schema": {"type": "struct", "fields": [field]}, "payload": {"x": value}}).to_string();
        assert_eq!(layout(&[&text], "").to_string(), format!("x: {kind}"));
        let unwrapped = Reader::default().unwrap_key(text.as_bytes(), &Profile::default());
        assert_eq!(unwrapped, Some(KeyPayload::Text(format!(r#"{{"x":{expected}}}"#))));
    }
}

#[test]
fn only_a_valid_envelope_is_unwrapped() {
    for schema in [r#""v1""#, r#"{"type":"object"}"#, r#"{"type":"struct"}"#, r#"{"type":"int8"},"more":1"#] {
        assert_eq!(layout(&[format!(r#"{{"schema":{schema},"payload":1}}"#)], "").columns()[0].name, "schema");
    }
}

#[test]
fn an_envelope_with_a_null_schema_is_unwrapped() {
    assert_eq!(layout(&[r#"{"schema":null,"payload":{"x":1}}"#], "").to_string(), "x: long");
    let key = Reader::default().unwrap_key(br#"{"schema":null,"payload":"k"}"#, &Profile::default());
    assert_eq!(key, Some(KeyPayload::Text("k".into())));
}

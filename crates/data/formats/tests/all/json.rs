//! JSON Schema.

use formats::Schema;
use registry::{Format, Source};
use serde_json::{Map, Value, json};

use crate::protobuf::{assert_verdicts, columns};

fn parse(text: impl ToString, references: &[(&str, Value)]) -> Result<Schema, String> {
    let references = references.iter().map(|(name, text)| (name.to_string(), text.to_string())).collect();
    Schema::parse(&Source { format: Format::Json, text: text.to_string(), references })
}

fn schema(text: impl ToString) -> Schema {
    parse(text, &[]).unwrap_or_else(|why| panic!("{why}"))
}

const ORDER: &str = r##"{"type": "object", "required": ["id"], "additionalProperties": false, "properties": {
    "id": {"type": "integer", "minimum": 1}, "price": {"type": "number", "multipleOf": 0.01},
    "at": {"type": ["null", "string"], "format": "date-time"}, "days": {"type": "array", "items": {"$ref": "#/$defs/day"}},
    "state": {"enum": ["new", "paid"]}, "tags": {"type": "object", "additionalProperties": {"type": "string", "pattern": "^\\w+$"}},
    "parent": {"oneOf": [{"type": "null"}, {"$ref": "#"}]}}, "$defs": {"day": {"type": "string", "format": "date"}}}"##;

#[test]
fn the_types_of_connect_and_debezium_keep_their_meaning() {
    let decimal = json!({"type": "number", "title": "org.apache.kafka.connect.data.Decimal", "connect.parameters": {"scale": "2"}});
    let named = |kind: &str, name: &str| json!({"type": kind, "title": format!("io.debezium.{name}")});
    for (field, value, decoded, column) in [
        (decimal.clone(), r#""B8Y=""#, "19.90", "decimal(38, 2)"),
        (decimal, "19.9", "19.9", "decimal(38, 2)"),
        (named("object", "data.VariableScaleDecimal"), r#"{"scale":1,"value":"/w=="}"#, "-0.1", "decimal"),
        (named("integer", "time.Date"), "1", r#""1970-01-02""#, "date"),
        (named("integer", "time.MicroTimestamp"), "null", "null", "timestamp"),
        (json!({"type": "string", "connect.type": "bytes"}), r#""AA==""#, r#""AA==""#, "binary"),
    ] {
        let schema = schema(json!({"type": "object", "properties": {"a": {"oneOf": [{"type": "null"}, field]}}}));
        let value = format!(r#"{{"a":{value}}}"#);
        let text = ::columns::Reader::default().typed_key(&schema, value.as_bytes());
        assert_eq!(text, Ok(format!(r#"{{"a":{decoded}}}"#)));
        let encoded = schema.encode(text.as_ref().unwrap()).unwrap();
        assert_eq!(::columns::Reader::default().typed_key(&schema, &encoded), text);
        let found = columns(&schema, value.as_bytes());
        assert!(found.starts_with(&format!("a {column}")), "{found}");
    }
}

#[test]
fn an_invalid_schema_is_rejected_with_the_place() {
    for (text, expected) in [
        (r#"{}, "a": {}"#, "not valid JSON"),
        ("[]", "must be an object"),
        (r#"{"properties": {"a": {"type": "int"}}}"#, "at #/properties/a: the type"),
        (r#"{"required": "a"}"#, "`required` must be"),
        (r#"{"$ref": "file:///etc/passwd"}"#, "no target"),
        (r##"{"$ref": "#"}"##, "further"),
        (&format!("{}true{}", r#"{"not":"#.repeat(101), "}".repeat(101)), "100 levels"),
        (&format!("{}true{}", r#"{"not":"#.repeat(50_000), "}".repeat(50_000)), "levels"),
    ] {
        let why = parse(text, &[]).err().unwrap();
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn the_stored_text_keeps_order_and_digits() {
    let identity = |text| schema(text).parsed(false).unwrap().identity;
    assert_eq!(identity(r#"{"title":"a","const":1}"#), identity(r#"{"const":1,"title":"a"}"#));
    let text = |normalize| schema(r#"{ "title": "a b", "const": 1.10 }"#).parsed(normalize).unwrap().text;
    assert_eq!([text(false), text(true)], [r#"{"title":"a b","const":1.10}"#, r#"{"const":1.10,"title":"a b"}"#]);
}

#[test]
fn a_ref_finds_a_reference_by_name_address_or_anchor() {
    let other =
        json!({"$id": "urn:other", "$defs": {"a/ b": {"$anchor": "n", "$ref": "#/$defs/c"}, "c": {"type": "integer"}}});
    for address in
        ["b.json#/$defs/a~1%20b", "./b.json#n", "https://shop.example/v1/b.json#n", "../v1/b.json#n", "urn:other#n"]
    {
        let text = json!({"$id": "https://shop.example/v1/a.json", "properties": {"x": {"$ref": address}}});
        assert_eq!(columns(&parse(text, &[("b.json", other.clone())]).unwrap(), b"{}"), "x long");
    }
}

#[test]
fn columns_have_the_types_and_the_order_of_the_schema() {
    let expected = "id long; price double; at timestamptz; days list<date>; state string; tags map<string, string>";
    let value =
        r#"{"price":20,"id":9007199254740993,"at":"2026-03-01T12:00:00+09:00","days":["2026-03-01"],"tags":{"a":"b"}}"#;
    let order = schema(ORDER);
    assert_eq!(columns(&order, b"{}"), expected);
    assert_eq!(columns(&order, value.as_bytes()), expected);
    assert_eq!(order.to_json(&order.encode(value).unwrap()).unwrap(), value);
    assert!(!columns(&order, br#"{"at":"soon"}"#).contains("timestamptz"));
}

#[test]
fn the_spaces_between_tokens_do_not_change_the_bytes_of_a_key() {
    let encoded = schema("{}").encode(r#" { "z": "a b", "id": [7, 1.10] } "#).unwrap();
    assert_eq!(encoded, br#"{"z":"a b","id":[7,1.10]}"#);
}

#[test]
fn a_wrong_value_is_rejected_with_its_field() {
    let order = schema(ORDER);
    assert!(order.encode(r#"{"id": 1.0, "price": 19.99, "at": null, "parent": {"id": 2}}"#).is_ok());
    for (value, expected) in [
        (json!({}), "`id` is required"),
        (json!({"id": "1"}), "`id` needs the type integer"),
        (json!({"id": 1, "parent": {"id": 0}}), "`parent.id` violates `minimum`"),
        (json!({"id": 1, "price": 0.001}), "`price`"),
        (json!({"id": 1, "at": "soon"}), "`at` violates its `format`"),
        (json!({"id": 1, "state": "lost"}), "`state`"),
        (json!({"id": 1, "tags": {"a": "-"}}), "`tags.a`"),
        (json!({"id": 1, "typo": 1}), "`typo`"),
    ] {
        let why = order.encode(&value.to_string()).unwrap_err();
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn an_incompatibility_names_the_field_and_the_remedy() {
    for (from, to, backward, forward) in [
        (r#""state":"#, r#""note": {"type": "string"}, "state":"#, "", "`note` is new"),
        ("integer", "number", "", "`id` changes from integer to number"),
        (r#""minimum": 1"#, r#""minimum": 2"#, "`id` has a new or stricter `minimum`", ""),
        (r#"["id"]"#, r#"["id", "price"]"#, "`price` is now required", ""),
        (r#", "paid""#, "", "`state` no longer permits \"paid\"", ""),
        (r#"["null", "string"]"#, r#""string""#, "`at` changes", ""),
        (r#""format": "date"}"#, r#""maxLength": 9}"#, "`days[]`", ""),
        ("false", "true", "", "`additionalProperties`"),
    ] {
        assert_verdicts(&schema(ORDER), &schema(ORDER.replace(from, to)), [backward, forward]);
    }
    let open = |properties| schema(json!({"type": ["null", "object"], "properties": properties}));
    assert_verdicts(&open(json!({})), &open(json!({"a": {"type": "string"}})), ["\"additionalProperties\": false", ""]);
}

#[test]
fn exponential_and_endless_references_end() {
    let chain = |length: usize, last: &str| {
        let next = |n: usize, title| json!({"$ref": format!("#/$defs/{}", n + 1), "title": title});
        let mut all =
            Map::from_iter((0..length).map(|n| (n.to_string(), json!({"allOf": [next(n, "a"), next(n, "b")]}))));
        all.insert(length.to_string(), json!({"type": last}));
        schema(json!({"$ref": "#/$defs/0", "$defs": all}))
    };
    assert_verdicts(&chain(80, "integer"), &chain(80, "number"), ["", "integer to number"]);
    assert_verdicts(&chain(3000, "null"), &chain(3000, "null"), ["too complex"; 2]);
    assert!(schema(json!({"multipleOf": 0})).encode("1").unwrap_err().contains("above 0"));
    for hostile in [chain(80, "integer"), schema(json!({"oneOf": [{"$ref": "#"}, {"not": {"$ref": "#"}}]}))] {
        assert!(hostile.encode("1").unwrap_err().contains("too complex"));
        assert_eq!(columns(&hostile, b"1"), "payload long");
    }
}

#[test]
fn each_keyword_accepts_and_rejects_as_its_draft_says() {
    let modern = |mut schema: Value| {
        schema["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
        schema
    };
    let list = json!({"$id": "list", "items": {"$dynamicRef": "#item"}, "$defs": {"any": {"$dynamicAnchor": "item"}}});
    let numbers =
        json!({"$ref": "list", "$defs": {"list": list, "item": {"$dynamicAnchor": "item", "type": "number"}}});
    for (text, valid, invalid) in [
        (json!({"enum": [{"rate": 20}]}), r#"{"rate": 20.0}"#, r#"{"rate": 21}"#),
        (json!({"maxItems": 1, "additionalItems": false}), "[1]", "[1, 2]"),
        (json!({"items": [true], "additionalItems": false}), "[1]", "[1, 2]"),
        (json!({"not": {"contains": {"const": 2}}}), "[1]", "[1, 2]"),
        (json!({"exclusiveMaximum": 1_u64 << 60}), "1152921504606846975", "1152921504606846976"),
        (json!({"propertyNames": {"const": "a"}}), r#"{"a": 1}"#, r#"{"b": 1}"#),
        (json!({"oneOf": [{"const": 1}, {"const": 1}, {"const": 2}]}), "2", "1"),
        (json!({"pattern": "^(?!tmp-)", "format": "email"}), r#""a""#, r#""tmp-a""#),
        (json!({"$ref": "http://json-schema.org/draft-07/schema#"}), "{}", r#"{"required": 1}"#),
        (json!({"contains": true, "minContains": 2}), "[1]", "[]"),
        (modern(json!({"contains": true, "minContains": 2})), "[1, 2]", "[1]"),
        (modern(json!({"allOf": [{"prefixItems": [true]}], "unevaluatedItems": false})), "[1]", "[1, 2]"),
        (modern(numbers), "[1]", "[null]"),
        // The drafts forbid these schemas, but registries accept them.
        (json!({"pattern": r"^\<[\w-\.]+\>\d-\\<$"}), r#""<a-b.c>1-\\<""#, r#""<a,b>1-\\<""#),
        (json!({"patternProperties": {r"^[\d-x]+$": false}}), r#"{"a": 1}"#, r#"{"1-x": 1}"#),
        (json!({"minimum": 1, "exclusiveMinimum": true, "$id": "my order", "examples": 1}), "2", "1"),
        (json!({"$schema": "urn:own", "required": ["a", "a"]}), r#"{"a": 1}"#, "{}"),
        (json!({"$ref": "#/$defs/List<주문>", "definitions": {"List<주문>": {"const": 1}}}), "1", "2"),
        (json!({"$ref": "my id.json"}), "1", "null"),
    ] {
        let schema = parse(&text, &[("my id.json", json!({"type": "integer"}))]).unwrap();
        assert_eq!(schema.encode(valid).err(), None, "{text}");
        assert!(schema.encode(invalid).is_err(), "{text}");
    }
}

#[test]
fn patterns_that_would_exhaust_the_memory_check_no_value() {
    for pattern in [
        format!("(?=)(a{})", r"\g<1>?".repeat(9)),
        format!("(?=)(?P<n>a{})", "(?P>n)?".repeat(9)),
        format!("(?:{}){}", ["(?<a>)"; 1000].join("|"), r"\k<a>".repeat(6000)),
        String::from_iter((100_000..102_000).map(|count| format!("(?=a{{{count}}})"))),
        "(?=)((a{4294967295}){4294967295}){4294967295}".to_owned(),
    ] {
        assert!(schema(json!({"pattern": pattern})).encode("1").is_err(), "{pattern:.40}");
    }
    schema(json!({"pattern": r"^(?<a>.)\k<a>\\g$"})).encode(r#""aa\\g""#).unwrap();
}

#[test]
fn a_pointer_that_contains_the_address_of_a_draft_needs_a_target() {
    let why = parse(json!({"$ref": "#/all/0/const/://json-schema.org/draft"}), &[]).err().unwrap();
    assert!(why.contains("has no target"), "{why}");
}

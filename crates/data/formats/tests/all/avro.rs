//! Avro. At night, the suite `schemas` also compares texts and verdicts with Java's library.

use columns::{Layout, Profile, Reader};
use formats::Schema;
use registry::{Role, Source};

/// The tests write JSON with single quotation marks.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn with_references(text: &str, references: &[String]) -> Result<Schema, String> {
    let references = references.iter().map(|text| ("other".to_owned(), json(text))).collect();
    Schema::parse(&Source { text: json(text), references, ..Source::default() })
}

fn schema(text: &str) -> Schema {
    with_references(text, &[]).expect("the schema is valid")
}

fn record(name: &str, fields: &[(&str, &str)]) -> String {
    let fields = Vec::from_iter(fields.iter().map(|(name, kind)| format!("{{'name':'{name}','type':{kind}}}")));
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", fields.join(","))
}

fn layout(schema: &Schema, values: &[&[u8]]) -> String {
    let mut reader = Reader::default();
    let mut profile = Profile::default();
    for value in values {
        reader.typed_value(schema, value, &mut profile, &mut |_, _| {}).expect("the value is valid");
    }
    Layout::of(&profile, &[]).to_string()
}

const MONEY: &str = "{'type':'bytes','logicalType':'decimal','precision':38,'scale':2}";
const MILLIS: &str = "{'type':'long','logicalType':'timestamp-millis'}";

/// A type, a value, its JSON, and its column.
#[rustfmt::skip]
const TYPES: &[(&str, &[u8], &str, &str)] = &[
    ("'boolean'", b"\x01", "true", "boolean"),
    ("'long'", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "-9223372036854775808", "long"),
    ("'float'", &0.1_f32.to_le_bytes(), "0.1", "double"),
    ("'double'", &f64::MAX.to_le_bytes(), "1.7976931348623157e+308", "double"),
    ("'double'", &f64::NAN.to_le_bytes(), "'NaN'", "double"),
    ("'string'", b"\x04a\n", "'a\\n'", "string"),
    ("'bytes'", b"\x02\xff", "'/w=='", "binary"),
    ("{'type':'enum','name':'E','symbols':['A','B']}", b"\x02", "'B'", "string"),
    ("{'type':'array','items':'int'}", b"\x04\x02\x03\0", "[1,-2]", "list<long>"),
    ("{'type':'map','values':'int'}", b"\x02\x02k\x02\0", "{'k':1}", "map<string, long>"),
    ("'int','string'", b"\x02", "1", "struct<text: string>"),
    (MONEY, b"\x02\xfb", "-0.05", "decimal(38, 2)"),
    (MONEY, b"\x12\0\x80\0\0\0\0\0\0\0", "92233720368547758.08", "decimal(38, 2)"),
    ("{'type':'fixed','name':'F','size':3,'logicalType':'decimal','precision':6}", b"\xff\xff\x80", "-128", "decimal(38, 0)"),
    ("{'type':'bytes','logicalType':'big-decimal'}", b"\x06\x02\x0f\x02", "1.5", "decimal(38, 9)"),
    ("{'type':'int','logicalType':'date'}", b"\x01", "'1969-12-31'", "date"),
    (MILLIS, b"\x01", "'1969-12-31T23:59:59.999Z'", "timestamptz"),
    ("{'type':'long','logicalType':'local-timestamp-micros'}", b"\x02", "'1970-01-01T00:00:00.000001'", "timestamp"),
    ("{'type':'long','logicalType':'timestamp-nanos'}", b"\x02", "1", "long"),
    ("{'type':'int','logicalType':'time-millis'}", b"\x02", "'00:00:00.001'", "long"),
    ("{'type':'string','logicalType':'date'}", b"\0", "''", "string"),
    ("{'type':'fixed','name':'F','size':16,'logicalType':'uuid'}", &[0xab; 16], "'abababab-abab-abab-abab-abababababab'", "string"),
    ("{'type':'fixed','name':'F','size':12,'logicalType':'duration'}", b"\x01\0\0\0\x02\0\0\0\x03\0\0\0",
        "{'months':1,'days':2,'milliseconds':3}", "struct<months: long, days: long, milliseconds: long>"),
    ("{'type':'long','connect.name':'io.debezium.time.MicroTimestamp'}", b"\0", "'1970-01-01T00:00:00'", "timestamp"),
    ("{'type':'string','connect.name':'io.debezium.time.ZonedTimestamp'}", b"\x282026-03-01T00:00:00Z", "'2026-03-01T00:00:00Z'", "timestamptz"),
    ("{'type':'record','name':'V','connect.name':'io.debezium.data.VariableScaleDecimal',
        'fields':[{'name':'scale','type':'int'},{'name':'value','type':'bytes'}]}", b"\x04\x02\x0a", "0.10", "decimal(38, 9)"),
];

#[test]
fn each_type_has_its_json_and_its_column_even_while_it_is_null() {
    for (kind, bytes, text, column) in TYPES {
        let schema = schema(&record("R", &[("a", &format!("[{kind},'null']"))]));
        let bytes = [&[0], *bytes].concat();
        let text = json(&format!("{{'a':{text}}}"));
        assert_eq!(schema.to_json(&bytes), Ok(text.clone()));
        assert_eq!(schema.encode(&text), Ok(bytes.clone()), "{kind}");
        assert_eq!(layout(&schema, &[&bytes]), format!("a: {column}"));
        // The values decide about a variable scale.
        assert_eq!(
            layout(&schema, &[&schema.encode("{}").unwrap()]),
            format!("a: {}", column.replace("decimal(38, 9)", "long"))
        );
    }
}

#[test]
fn a_damaged_value_is_an_error_or_valid_json() {
    for (kind, bytes, ..) in TYPES {
        let schema = schema(&format!("[{kind}]"));
        let bytes = [&[0], *bytes].concat();
        assert!(schema.to_json(&[&bytes[..], &[0]].concat()).is_err());
        for at in 0..bytes.len() {
            assert!(schema.to_json(&bytes[..at]).is_err());
            for text in (0..=255).flat_map(|byte| schema.to_json(&[&bytes[..at], &[byte], &bytes[at + 1..]].concat())) {
                serde_json::from_str::<serde::de::IgnoredAny>(&text).unwrap();
            }
        }
    }
}

#[test]
fn encoding_rounds_nothing_and_names_the_field() {
    let schema = schema(&record(
        "R",
        &[
            ("m", &format!("{MONEY},'default':'\\u00ff'")),
            ("t", &format!("['null',{MILLIS}]")),
            ("n", "['float','double']"),
        ],
    ));
    let again = |text| schema.encode(&json(text)).and_then(|bytes| schema.to_json(&bytes));
    assert_eq!(
        again("{'t':{'long':0},'n':0.123456789012}"),
        Ok(json("{'m':-0.01,'t':'1970-01-01T00:00:00Z','n':0.123456789012}"))
    );
    for (text, field) in [
        ("{'m':0.001}", "`m`"),
        ("{'m':1e36}", "`m`"),
        ("{'t':'2026-01-01T00:00:00.0001Z'}", "`t`"),
        ("{}", "`n`"),
        ("{'x':1}", "`x`"),
    ] {
        assert!(again(text).unwrap_err().contains(field), "{text}");
    }
}

#[test]
fn a_union_takes_the_branch_that_keeps_the_value() {
    let date = "{'type':'int','logicalType':'date'}";
    for (first, second, text) in [
        (MILLIS, "'int'", "5"),
        (MILLIS, date, "'2026-03-01'"),
        (date, MILLIS, "'2026-03-01T00:00:00Z'"),
        (MONEY, "{'type':'fixed','name':'F','size':3}", "'1234'"),
        (&record("R", &[("a", "'int','default':1")]), "{'type':'map','values':'int'}", "{}"),
    ] {
        let union = schema(&format!("[{first},{second}]"));
        assert_eq!(union.to_json(&union.encode(&json(text)).unwrap()), Ok(json(text)));
    }
}

#[test]
fn avros_own_json_gives_the_same_value_or_names_the_field() {
    let optional = |kind: &str| format!("['null',{kind}]");
    let encode = |kind: &str, text: &str| {
        let schema = schema(&record("R", &[("a", kind), ("b", &optional("'string'"))]));
        schema.encode(&json(text)).and_then(|bytes| schema.to_json(&bytes))
    };
    let fixed = "{'type':'fixed','name':'F','size':2,'logicalType':'decimal','precision':4}";
    let map = "['string',{'type':'map','values':'string'}]";

    for (kind, text) in [
        (optional(MONEY).as_str(), "{'a':{'bytes':'09'}}"),
        (&optional(MONEY), "{'a':{'bytes':'1.5'}}"),
        (&optional(fixed), "{'a':{'F':'09'}}"),
        (&optional("'bytes'"), "{'a':{'bytes':'abcd'}}"),
        (MONEY, "{'a':'09','b':null}"),
        (MONEY, "{'a':'1.5','b':{'string':'pen'}}"),
        ("'bytes'", "{'a':'abcd','b':{'string':'pen'}}"),
        (map, "{'a':{'string':'x'}}"),
    ] {
        assert!(encode(kind, text).unwrap_err().starts_with("the field `a` has another meaning"), "{text}");
    }
    for (kind, text, meant) in [
        (MONEY, "{'a':1.5,'b':{'string':'pen'}}", "{'a':1.50,'b':'pen'}"),
        (MONEY, "{'a':'1.5'}", "{'a':1.50,'b':null}"),
        ("'bytes'", "{'a':'abcd','b':'pen'}", "{'a':'abcd','b':'pen'}"),
        ("['string','bytes']", "{'a':{'bytes':'\\u00ff'}}", "{'a':'/w==','b':null}"),
        (map, "{'a':{'map':{'string':'x'}}}", "{'a':{'string':'x'},'b':null}"),
    ] {
        assert_eq!(encode(kind, text), Ok(json(meant)));
    }
}

#[test]
fn unusual_values_lose_nothing() {
    let events = schema(&format!(
        "[{},{},{}]",
        record("On", &[("id", "'int'")]),
        record("Off", &[("id", "'int'")]),
        record("Set", &[("to", "'int'")])
    ));
    for (bytes, text) in [(b"\x02\x02", "{'Off':{'id':1}}"), (b"\x04\x02", "{'to':1}")] {
        assert_eq!((events.to_json(bytes), events.encode(&json(text))), (Ok(json(text)), Ok(bytes.into())));
    }
    assert_eq!(schema("{'type':'array','items':'int'}").to_json(b"\x01\x02\x02\x02\x04\0").unwrap(), "[1,2]");
    assert_eq!(schema("'bytes'").to_json(b"\xff").unwrap(), json("'/w=='"));
    let never = schema(MILLIS).encode("9223372036854775807").unwrap();
    assert_eq!(layout(&schema(MILLIS), &[&never]), "payload: struct<text: string>");
}

#[test]
fn the_stored_text_is_that_of_java_and_the_identity_keeps_defaults_and_logical_types() {
    let text = "{'z':1, 'a':2, 'name':'n.R', 'fields':[{'type':{'type':'int'},'name':'a'},{'name':'b','type':'n.O'}], 'type':'record'}";
    let schema_with_reference = with_references(text, &[record("n.O", &[])]).unwrap();
    let start =
        "{'type':'record','name':'R','namespace':'n','fields':[{'name':'a','type':'int'},{'name':'b','type':'O'}]";
    assert_eq!(schema_with_reference.parsed(false).unwrap().text, json(&format!("{start},'z':1,'a':2}}")));
    assert_eq!(schema_with_reference.parsed(true).unwrap().text, json(&format!("{start},'a':2,'z':1}}")));
    let kinds = ["'long'", "'long','default':1", "'long','default':2", "'long','doc':'x'", MILLIS];
    let identities = kinds.map(|kind| schema(&record("R", &[("a", kind)])).parsed(true).unwrap().identity);
    assert_eq!(std::collections::BTreeSet::from(identities).len(), kinds.len());
}

#[test]
fn an_invalid_schema_is_rejected_with_the_reason() {
    for (kind, reason) in [
        ("'Other'", "`Other` is unknown"),
        ("['int','int']", "twice"),
        (&record("R", &[]), "two different"),
        ("'int','default':null", "default of the field `a`"),
        (&record("a-b", &[]), "`a-b`"),
    ] {
        let why = with_references(&record("R", &[("a", kind)]), &[])
            .and_then(|it| it.parsed(false)?.flaws.pop().map_or(Ok(()), |flaw| Err(flaw.reason)))
            .unwrap_err();
        assert!(why.contains(reason), "{why}");
    }
    assert!(schema(&record("a-b", &[("a", "'int','default':null")])).to_json(&[0]).is_ok());
}

#[test]
fn the_names_and_comments_of_java_are_accepted() {
    let text = record("shop-db.2024.주문", &[("이름", r"'string','doc':'a\'//b/*c*/'")]);
    let commented = schema(&format!("// the shop's\n/* a\n * b */{text}// end"));
    let parsed = commented.parsed(false).unwrap();
    assert_eq!(parsed, schema(&text).parsed(false).unwrap());
    assert!(parsed.text.contains("//b/*c*/"));
    assert_eq!(Vec::from_iter(parsed.flaws.iter().map(|flaw| flaw.is_common)), [true; 4]);
    assert_eq!(commented.to_json(&commented.encode(r#"{"이름":"a"}"#).unwrap()).unwrap(), r#"{"이름":"a"}"#);
    assert!(with_references(&format!("{text} /* open"), &[]).is_err());
}

#[test]
fn a_reason_names_the_nested_field_and_the_remedy_in_the_new_schema() {
    let with = |fields| schema(&record("R", &[("user", &format!("['null',{}]", record("U", fields)))]));
    let short = with(&[("id", "'int'")]);
    let long = with(&[("id", "'long'"), ("mail", "'string'")]);
    for (reader, writer, new, words) in [
        (&long, &short, Role::Reader, ["`user.mail`", "Add a `default`"]),
        (&long, &short, Role::Writer, ["`user.mail`", "Keep the field"]),
        (&short, &long, Role::Reader, ["`user.id`", "old type long"]),
    ] {
        let reasons = reader.incompatibilities(writer, new);
        assert!(reasons.len() == 1 && words.iter().all(|it| reasons[0].contains(it)), "{reasons:?}");
    }
    assert!(with(&[("key", "'double','aliases':['id']")]).incompatibilities(&long, Role::Reader).is_empty());
}

#[test]
fn hostile_schemas_and_values_end_with_an_error() {
    let nested = |levels| {
        (0..levels)
            .fold("'int'".to_owned(), |inner, at| format!("['null',{}]", record(&format!("R{at}"), &[("a", &inner)])))
    };
    assert!(schema(&nested(100)).parsed(true).is_ok());
    assert!(schema(&nested(100)).incompatibilities(&schema(&nested(100)), Role::Reader).is_empty());
    assert!(with_references(&nested(101), &[]).is_err() && with_references(&"[".repeat(1 << 20), &[]).is_err());
    let endless = schema(&record("R", &[("a", "'R','default':{}")]));
    assert!(endless.to_json(&[]).is_err() && endless.encode("{}").is_err());
    assert!(!endless.parsed(false).unwrap().flaws.is_empty());
    assert!(schema("{'type':'array','items':'null'}").to_json(b"\xfe\xff\xff\xff\xff\x0f\0").is_err());
    let level = |at: usize| {
        record(&format!("R{}", at + 1), &["a", "b", "c", "d"].map(|name| (name, "'@'"))).replace('@', &format!("R{at}"))
    };
    let chain = Vec::from_iter([record("R0", &[])].into_iter().chain((0..999).map(level)));
    let [wide, deep] =
        ["R50", "R999"].map(|it| with_references(&record("T", &[("a", &format!("['null','{it}']"))]), &chain).unwrap());
    assert!(wide.to_json(&[2]).is_err() && deep.to_json(&[2]).is_err());
    assert!(wide.incompatibilities(&wide, Role::Reader).is_empty());
    assert_eq!(layout(&wide, &[&[0]]), "", "the example ends far above the first field with a type");
    assert!(deep.incompatibilities(&deep, Role::Reader)[0].contains("too deep"));
}

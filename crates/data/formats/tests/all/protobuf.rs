//! Protobuf schemas.

use columns::{Layout, Profile, Reader};
use data_encoding::BASE64;
use formats::Schema;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use registry::{Format, Role, Source};

fn parse(text: &str, references: &[(String, String)]) -> Result<Schema, String> {
    Schema::parse(&Source { format: Format::Protobuf, text: text.to_owned(), references: references.to_vec() })
}

fn schema(text: &str) -> Schema {
    parse(text, &[]).unwrap_or_else(|why| panic!("{why}"))
}

fn proto3(body: &str) -> Schema {
    schema(&format!("syntax = 'proto3'; {body}"))
}

/// Returns the columns after a single value.
pub fn columns(schema: &Schema, bytes: &[u8]) -> String {
    let mut profile = Profile::default();
    Reader::default().typed_value(schema, bytes, &mut profile, &mut |_, _| {}).expect("the value is valid");
    Vec::from_iter(Layout::of(&profile, &[]).columns().iter().map(|it| format!("{} {}", it.name, it.kind))).join("; ")
}

const ORDER: &str = r#"syntax = "proto3"; package shop;
    import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";
    import "google/type/date.proto"; import "confluent/type/decimal.proto";
    option java_package = "여울\n\"";
    message Order {
        message Line { sint32 count = 1; }
        int64 id = 20; uint64 big = 2; optional string note = 3; map<int32, Line> lines = 4; State state = 5;
        oneof pay { bytes card = 6; float cash = 7; }
        google.protobuf.Timestamp at = 8; google.type.Date day = 9; google.protobuf.BoolValue gift = 10;
        confluent.type.Decimal price = 11 [(confluent.field_meta) = { params: [{ key: "scale", value: "2" }, { key: "a", value: "" }] }];
        repeated double all_rates = 12; Order parent = 13; google.protobuf.Struct extra = 14;
        message Last { bool ok = 1; }
    }
    enum State { NEW = 0; PAID = 1; }
    message Refund { string reason = 1; }"#;

const LENIENT: &str = r#"syntax = "proto3"; package 11st.shop-db; // The shop's rows
    message 주문 {
        reserved "_old", "옛날"; int32 id = 1; optional string _id = 2 [(confluent.field_meta) = { doc: "a-b" }];
        int32 user_id = 3; int32 userId = 4; map<string, .11st.shop-db.Line-Item> 품목 = 5; A a = 6; B b = 7;
        enum A { NONE = 0; LOW = -1; } enum B { 없음 = 0; NONE = 0x1; }
    }
    message Line-Item { bool is-new = 1; }"#;

#[test]
fn the_names_that_confluent_accepts_reach_values_and_descriptors() {
    let json = r#"{"id":1,"_id":"x","user_id":3,"userId":4,"품목":{"k":{"is-new":true}},"a":"LOW","b":"NONE"}"#;
    let descriptor = schema(LENIENT).serialized().unwrap();
    for lenient in [schema(LENIENT), schema(&descriptor)] {
        assert_eq!(lenient.to_json(&lenient.encode(json).unwrap()).unwrap(), json);
        assert!(!columns(&lenient, &[0]).contains('#'));
    }
    let bytes = data_encoding::BASE64.decode(descriptor.as_bytes()).unwrap();
    assert!(["d#", "E#", "YEOUL"].iter().all(|mark| !String::from_utf8_lossy(&bytes).contains(mark)));
    for twice in [
        "message M { bool a = 1; bool _a = 2; bool a = 3; }",
        "message M { bool a = 1; bool _a = 2; bool _a = 3; }",
        "enum E { A = 0; A = 1; }",
    ] {
        assert!(parse(&format!("syntax = 'proto3'; {twice}"), &[]).is_err(), "{twice}");
    }
}

#[test]
fn normalization_ignores_each_order_without_meaning() {
    let identity = |text: String| schema(&text).parsed(true).unwrap().identity;
    let entry = "message aEntry { option map_entry = true; optional string key = 1; optional M value = 2; }";
    for (frame, first, second) in [
        ("message M { @ }", "map<string, M> a = 1;", "map<string, bool> b = 2;"),
        ("message M { @ }", "oneof a { bool id = 1; }", "oneof b { bool _id = 2; }"),
        ("message M { @ }", "enum A { X = 0; }", "enum B { X = 0; }"),
        ("message M { extensions 1 to 9; } extend M { @ }", "optional M a = 1;", "optional M b = 2;"),
        ("message M {} service S { @ }", "rpc A (M) returns (M);", "rpc B (M) returns (M);"),
        ("@", "service A {}", "service B {}"),
    ] {
        let [one, other] = [[first, second], [second, first]].map(|it| identity(frame.replace('@', &it.concat())));
        assert_eq!(one, other);
    }
    let from_java = identity(format!("message M {{ repeated aEntry a = 1; {entry} }}"));
    assert_eq!(from_java, identity("message M { map<string, M> a = 1; }".into()));
}

#[test]
fn a_decimal_of_debezium_without_a_fixed_scale_is_a_number() {
    let schema = proto3(
        "message A { VariableScaleDecimal a = 1; message VariableScaleDecimal { int32 scale = 1; bytes value = 2; } }",
    );
    let bytes = [0, 10, 5, 8, 1, 18, 1, 15];
    assert_eq!(Reader::default().typed_key(&schema, &bytes).unwrap(), r#"{"a":1.5}"#);
    assert_eq!(schema.encode(r#"{"a":1.5}"#).unwrap(), bytes);
    assert!(columns(&schema, &bytes).starts_with("a decimal"));
}

#[test]
fn text_and_descriptor_have_one_identity_and_lose_nothing() {
    let old = r#"message A { reserved 5, 7 to 9; reserved "x"; extensions 100 to max; message Early {}
        repeated group G = 2 { required bytes b = 1 [default = "\001\""]; } optional double d = 3 [default = -inf, json_name = "D"];
        oneof o { string s = 1 [default = "é\\"]; group H = 4 {} } repeated int32 p = 6 [packed = true]; }
        enum E { option allow_alias = true; Z = 3; Y = -1 [deprecated = true]; X = 3; reserved 10 to max; }
        extend A { optional E e = 100 [default = Y]; }
        service S { rpc Get (A) returns (A); rpc Call (stream A) returns (A) { option deprecated = true; } }"#;
    for text in [ORDER, old, LENIENT] {
        let first = schema(text);
        let second = schema(&schema(text).serialized().unwrap());
        assert!(second.parsed(false).unwrap().text.starts_with("syntax = "));
        for normalize in [false, true] {
            let parsed = second.parsed(normalize).unwrap();
            assert_verdicts(&first, &schema(&parsed.text), ["", ""]);
            assert_eq!(parsed.identity, first.parsed(normalize).unwrap().identity);
            assert_eq!(parsed, schema(&parsed.text).parsed(normalize).unwrap());
        }
    }
    assert_eq!(schema(&schema(old).serialized().unwrap()).serialized(), schema(old).serialized());
}

#[test]
fn identity_ignores_spelling_but_not_options_or_the_order_of_messages() {
    let identity = |text: &str, normalize| proto3(text).parsed(normalize).unwrap().identity;
    let plain = identity("message A { map<string, A> m = 1; int32 n = 2; }", false);
    let entry = "message MEntry { option map_entry = true; string key = 1; .A value = 2; }";
    assert_eq!(plain, identity(&format!("message A {{ repeated MEntry m = 1; /* n */ int32 n = 2; {entry} }}"), false));
    assert_eq!(plain, identity("message A { int32 n = 2; map<string, A> m = 1; }", true));
    assert_ne!(plain, identity("message A { map<string, A> m = 1; int32 n = 2 [(undefined) = 1]; }", false));
    let nested = "message N {}";
    let oneof = "oneof o { int32 x = 1; }";
    let map = "map<string, N> m = 2;";
    let reprinted = identity(&format!("message A {{ {map} {oneof} {nested} }}"), false);
    assert_eq!(reprinted, identity(&format!("message A {{ {nested} {oneof} {map} }}"), false));
    assert_ne!(identity("message A {} message B {}", true), identity("message B {} message A {}", true));
}

#[test]
fn an_import_needs_a_reference_only_for_its_types() {
    let rest = "import public 'google/type/date.proto'; message A { google.type.Date day = 1 [(rules).set = true]; }";
    assert_eq!(
        proto3(&format!("import 'rules.proto'; {rest}")).serialized().unwrap(),
        proto3(rest).serialized().unwrap()
    );
    let why = parse("import 'b.proto'; message A { optional B b = 1; }", &[]).err().unwrap();
    assert!(why.contains("\"b.proto\" is unknown"), "{why}");
}

#[test]
fn an_import_is_built_in_or_a_reference_but_never_a_file() {
    let names = include_str!("../../src/protobuf/built_in.txt").lines().filter_map(|line| line.split(' ').next());
    proto3(&String::from_iter(names.filter(|name| *name != "#").map(|name| format!("import '{name}';"))));
    let text = "import 'Cargo.toml'; message A { optional B b = 1; }";
    assert!(parse(text, &[]).err().unwrap().contains("add a reference"));
    let with = |field| {
        let descriptor = proto3(&format!("message B {{ {field} }}")).serialized().unwrap();
        parse(text, &[("Cargo.toml".into(), descriptor)]).unwrap()
    };
    assert!(with("string n = 1;").incompatibilities(&with("int32 n = 1;"), Role::Reader)[0].contains("`B.n`"));
}

#[test]
fn values_are_exact_in_both_directions() {
    let json = concat!(
        r#"{"id":-9223372036854775807,"big":18446744073709551615,"note":"","lines":{"-1":{"count":0},"2":{"count":-3}},"#,
        r#""state":"PAID","card":"AP8=","cash":null,"at":"1969-12-31T23:59:59.000000001Z","day":"2026-03-01","gift":false,"#,
        r#""price":-12345678901234567890.10,"all_rates":[0.1,"NaN"],"parent":null,"extra":{"a":[true,null]}}"#
    );
    let order = schema(ORDER);
    assert_eq!(order.to_json(&order.encode(json).unwrap()).unwrap(), json);
    assert_eq!(order.encode(r#"{"price":1.28}"#).unwrap(), b"\0\x5a\x08\x0a\x02\x00\x80\x10\x03\x18\x02");
    assert!(
        order.to_json(&[0]).unwrap().starts_with(r#"{"id":0,"big":0,"note":null,"lines":{},"state":"NEW","card":null"#)
    );
}

#[test]
fn unset_fields_have_typed_columns() {
    let expected = "id long; big decimal(38, 0); note string; lines map<string, struct<count: long>>; state string; card binary; \
        cash double; at timestamptz; day date; gift boolean; price decimal(38, 2); all_rates list<double>";
    assert_eq!(columns(&schema(ORDER), &[0]), expected);
}

#[test]
fn the_indexes_choose_the_message_also_after_printing() {
    let order = schema(&schema(ORDER).serialized().unwrap());
    assert_eq!(order.encode(r#"{"reason":"a"}"#).unwrap(), b"\x02\x02\x0a\x01a");
    assert_eq!(order.to_json(b"\x04\0\0\x08\x01").unwrap(), r#"{"count":-1}"#);
    assert_eq!(order.to_json(b"\x04\0\x04\x08\x01").unwrap(), r#"{"ok":true}"#);
    assert!(order.to_json(b"\x10\x07").unwrap().contains(r#""big":7"#), "KafkaJS writes no indexes");
    for invalid in [&b""[..], b"\x02\x04", b"\x01", b"\0\x1a\x05a", b"\x78\x01"] {
        assert!(order.to_json(invalid).is_err(), "{invalid:?}");
    }
}

#[test]
fn an_object_that_fits_several_messages_must_name_one() {
    let events =
        proto3("package shop; message Paid { int32 id = 1; int32 sum = 2; } message Canceled { int32 id = 1; }");
    assert!(events.check_single_type(r#"{"id":7}"#).unwrap_err().contains(r#""_schema_name": "shop.Canceled""#));
    let named = r#"{"_schema_name":"shop.Canceled","id":7}"#;
    assert_eq!([named, r#"{"sum":1}"#].map(|it| events.check_single_type(it)), [Ok(()), Ok(())]);
    assert_eq!(events.encode(named).unwrap(), b"\x02\x02\x08\x07");
    assert!(events.encode(r#"{"_schema_name":"shop.Canceled","sum":1}"#).unwrap_err().contains("`sum`"));
    assert!(events.encode(r#"{"_schema_name":"Other"}"#).unwrap_err().contains("`Other`"));
}

#[test]
fn an_index_beside_a_map_never_selects_a_neighbor() {
    let messages = ["A { int32 a = 1; }", "B { string b = 1; }", "C { string c = 1; }", "D { string c = 1; }"];
    for place in 0..=messages.len() {
        let mut members = messages.map(|it| format!("message {it}")).to_vec();
        members.insert(place, "map<string, bool> m = 1;".to_owned());
        let outer = proto3(&format!("message O {{ {} }}", members.concat()));
        let read = |index: u8, body: &[u8]| outer.to_json(&[&[4, 0, index * 2], body].concat());
        for counted_maps in [0, 1] {
            assert_eq!(read(counted_maps, b"\x08\x07").unwrap(), r#"{"a":7}"#);
            assert_eq!(read(3 + counted_maps, b"\x0a\x01x").unwrap(), r#"{"c":"x"}"#);
        }
        assert_eq!(read(1, b"\x0a\x01x").unwrap(), r#"{"b":"x"}"#);
        assert!(read(2, b"\x0a\x01x").unwrap_err().contains("`O.B` or `O.C`"));
        assert!(read(1, b"").is_err() && read(1, b"\x10\x01").is_err() && read(5, b"").is_err());
    }
}

#[test]
fn a_wrong_value_is_rejected_with_its_field() {
    let order = schema(ORDER);
    let values =
        [("id", "1.5"), ("big", "-1"), ("note", "1"), ("state", "\"LOST\""), ("price", "0.001"), ("cash", "1e99")];
    for (name, value) in values.into_iter().chain([("typo", "1"), ("lines", r#"{"x":{}}"#), ("cash", r#"1,"card":"""#)])
    {
        assert!(order.encode(&format!(r#"{{"{name}":{value}}}"#)).unwrap_err().contains(name), "{name}");
    }
}

#[test]
fn an_incompatibility_names_the_field_and_the_remedy() {
    let both = "oneof o { int32 a = 1; int32 b = 2; }";
    for (old, new, backward, forward) in [
        ("optional int32 a = 1; optional M gone = 2;", "optional uint64 b = 1; optional M c = 3;", "", ""),
        ("optional int32 a = 1;", "optional sint32 a = 1;", "`M.a` (number 1) changes", "Keep optional int32"),
        ("optional int32 a = 1;", "repeated int32 a = 1;", "to repeated", "to repeated"),
        ("map<string, bool> a = 1;", "map<string, M> a = 1;", "`M.a`", "new number"),
        ("", "required bool a = 1;", "Make it optional", "Make it optional"),
        ("optional int32 a = 1; optional int32 b = 2;", both, "`M.b`", ""),
        ("oneof o { int32 a = 1; }", both, "", "outside the oneof"),
        ("message N {}", "", "`M.N` is removed", ""),
    ] {
        let [old, new] = [old, new].map(|fields| schema(&format!("message M {{ {fields} }}")));
        assert_verdicts(&old, &new, [backward, forward]);
    }
}

/// Takes a part of the backward and of the forward reasons. An empty part means compatible.
pub fn assert_verdicts(old: &Schema, new: &Schema, parts: [&str; 2]) {
    let verdicts = [new.incompatibilities(old, Role::Reader), old.incompatibilities(new, Role::Writer)];
    for (reasons, part) in verdicts.iter().zip(parts) {
        assert!(reasons.is_empty() == part.is_empty() && reasons.concat().contains(part), "{parts:?}: {verdicts:?}");
    }
}

#[test]
fn hostile_schemas_are_errors() {
    let option = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; }
        extend google.protobuf.FileOptions { optional R r = 5000; } option (r)";
    let fields = String::from_iter((1..1000).map(|n| format!("reserved 1 to 999; optional bool f{n} = {n};")));
    for (text, expected) in [
        ("message A {".repeat(20_000), "nest"),
        (format!("message A {{ {}", "optional group G = 1 {".repeat(20_000)), "nest"),
        (format!("{option} = {{ {} }};", "r <".repeat(20_000)), "nesting"),
        (format!("{option}{} = {{}};", ".r".repeat(20_000)), "nesting"),
        (format!("package {};", "a".repeat(500_000)), "512 bytes"),
        (format!("message A {{ {fields} }}"), "ranges"),
        ("message E { option map_entry = true; } message A { repeated E e = 1; }".into(), "map"),
        ("package google.protobuf; message FileOptions {}".into(), "built in"),
        ("import 'default';".into(), "cycle"),
        ("edition = '2023';".into(), "Use proto2 or proto3"),
    ] {
        assert_rejected(parse(&text, &[]), expected);
    }
    let imports = |count| String::from_iter((0..count).map(|n| format!("import public '{n}';"))) + ";";
    let references = Vec::from_iter((0..60).map(|n| (n.to_string(), imports(n))));
    assert_rejected(parse(&imports(60), &references), "too many ways");
}

#[test]
fn long_tokens_do_not_overflow_the_stack() {
    let long = "여a".repeat(50_000);
    for text in
        [format!("/* {long} */"), "\n ".repeat(100_000), format!("// {long}"), format!("option go_package = '{long}';")]
    {
        proto3(&text);
    }
    let [name, digits, blanks] = ["a_1", "1", " \t"].map(|part| part.repeat(100_000));
    proto3(&format!("message A {{{blanks} bool b = 1 [({name}) = {digits}.{digits}]; }}"));
    proto3(&format!("option (confluent.file_meta) = {{ doc: '{long}{name}' }};"));
}

#[test]
fn long_chains_and_deep_values_end() {
    let links = (0..2000).map(|n| format!("message M{n} {{ M{0} a = 1; M{0} b = 2; bool c = 3; }}", (n + 1) % 2000));
    let chain = proto3(&String::from_iter(links));
    assert_verdicts(&chain, &chain, ["", ""]);
    assert!(columns(&chain, &[0]).ends_with("c boolean"));
    let nested = |levels| chain.encode(&format!("{}null{}", r#"{"a":"#.repeat(levels), "}".repeat(levels))).unwrap();
    assert!(chain.to_json(&nested(100)).is_ok());
    assert!(chain.to_json(&nested(128)).is_err());
    assert!(chain.to_json(&[vec![0], vec![0x7b; 100_000]].concat()).is_err());
}

/// Parses the descriptor of a small schema, after an edit that no compiler would make.
fn forged(edit: impl FnOnce(&mut FileDescriptorProto)) -> Result<Schema, String> {
    let text = "message M { optional bytes a = 1; extensions 2; } extend M { optional bytes b = 2; } enum E { A = 0; }";
    let mut file = protox::file::File::from_source("forged", text).expect("the text is valid").into();
    edit(&mut file);
    parse(&BASE64.encode(&file.encode_to_vec()), &[])
}

fn assert_rejected(parsed: Result<Schema, String>, expected: &str) {
    let why = parsed.err().expect("the schema is rejected");
    assert!(why.contains(expected), "{why}");
}

#[test]
fn a_default_with_an_invalid_escape_is_an_error() {
    for value in [r"\x0é", r"\x€", r"\401"] {
        assert_rejected(forged(|file| file.message_type[0].field[0].default_value = Some(value.into())), "escape");
        assert_rejected(forged(|file| file.extension[0].default_value = Some(value.into())), "escape");
    }
    forged(|file| file.extension[0].default_value = Some(r"\\401\377\xff\40".into())).unwrap();
}

#[test]
fn a_descriptor_with_an_unknown_syntax_is_an_error() {
    for syntax in ["", "proto4"] {
        assert_rejected(forged(|file| file.syntax = Some(syntax.into())), "Use proto2 or proto3");
    }
}

#[test]
fn a_name_that_starts_with_a_dot_is_an_error() {
    assert_rejected(forged(|file| file.enum_type[0].name = Some(".E".into())), "dot");
    assert_rejected(forged(|file| file.extension[0].name = Some(".b".into())), "dot");
    assert_rejected(forged(|file| file.package = Some(".shop".into())), "dot");
}

#[test]
fn the_library_never_sees_the_positions_of_a_descriptor() {
    let misplace = |file: &mut FileDescriptorProto| {
        for location in &mut file.source_code_info.as_mut().unwrap().location {
            location.span[0] = -1;
        }
    };
    forged(misplace).unwrap();
    let parsed = forged(|file| {
        // The library would print the position of this error.
        file.enum_type[0].value.clear();
        misplace(file);
    });
    assert_rejected(parsed, "at least one value");
}

const EXTEND_OPTIONS: &str = "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FileOptions";

#[test]
fn an_extension_cannot_share_its_number() {
    let text = format!("{EXTEND_OPTIONS} {{ optional int32 a = 5000; optional string b = 5000; }} option (b) = 'x';");
    assert_rejected(parse(&text, &[]), "another extension of FileOptions");
    let file = FileDescriptorProto::from(protox::file::File::from_source("shared", &text).unwrap());
    assert_rejected(parse(&BASE64.encode(&file.encode_to_vec()), &[]), "another extension of FileOptions");
    let imported = [("shared".to_owned(), text)];
    assert_rejected(parse("import 'shared';", &imported), "another extension of FileOptions");
    let text = "message M { extensions 1; } extend M { optional bool a = 1; } extend .M { optional bool b = 1; }";
    assert_rejected(parse(text, &[]), "another extension of M");
    // The library lets such a field have the number of an extension.
    assert_rejected(forged(|file| file.message_type[0].field[0].extendee = Some(".M".into())), "among its fields");
}

#[test]
fn messages_with_one_name_in_two_packages_have_their_own_extension_numbers() {
    let extended = "message M { extensions 1; } extend M { optional bool flag = 1; }";
    let imported = [("stock".to_owned(), format!("package stock; {extended}"))];
    let text = format!(
        "package shop; import 'stock'; {extended} {EXTEND_OPTIONS} {{ optional string team = 5000; }}
        option (team) = 'inventory'; enum State {{ option allow_alias = true; NEW = 0; OPEN = 0; }}"
    );
    let normalized = parse(&text, &imported).unwrap().parsed(true).unwrap().text;
    assert!(normalized.contains("\"inventory\""), "the option is missing in {normalized}");
}

#[test]
fn the_ranges_of_an_extended_message_are_limited() {
    let reserved = format!("message M {{ {} }}", "reserved 1 to 999;".repeat(500));
    let extensions =
        format!("extend M {{ {} }}", String::from_iter((1..500).map(|n| format!("optional bool e{n} = {n};"))));
    assert_rejected(parse(&format!("{reserved} {extensions}"), &[]), "too many ranges");
    assert_rejected(parse(&format!("import 'm'; {extensions}"), &[("m".to_owned(), reserved)]), "too many ranges");
}

#[test]
fn an_option_that_cannot_be_decoded_again_is_an_error() {
    let group =
        "repeated group G = 5000 { option map_entry = true; optional int32 key = 1; optional int32 value = 2; }";
    let text = format!("{EXTEND_OPTIONS} {{ {group} }} option (g) = {{ key: 1 }};");
    let file = FileDescriptorProto::from(protox::file::File::from_source("group", &text).unwrap());
    assert_rejected(parse(&BASE64.encode(&file.encode_to_vec()), &[]), "an option has an invalid value");
}

#[test]
fn parts_that_the_library_copies_many_times_are_limited() {
    let long = "a".repeat(2_000);
    for (text, expected) in [
        (format!("message M {{ optional string s = 1 [default = '{long}']; }}"), "1024 bytes"),
        (format!("message M {{ optional bool {long} = 1; }}"), "512 bytes"),
        (format!("enum E {{ {long} = 0; }}"), "512 bytes"),
        (format!("// \r'\n extend{} {{ optional bool b = 1; }}", ".a /**/".repeat(400)), "after `extend`"),
        ("option (a) = { # '\n }; message M { extensions 1, 2 [a = 1]; }".into(), "its own statement"),
    ] {
        assert_rejected(parse(&text, &[]), expected);
    }
    schema("message M { extensions 2, 4 to 9; optional bool extensions = 1 [deprecated = true, json_name = 'e']; }");

    let zeros = "0,".repeat(50_000);
    let text = format!("{EXTEND_OPTIONS} {{ optional M m = 5000; }} message M {{ repeated int32 n = 1; }}");
    let text = format!("{text} option (m) = {{ n: [{zeros}0] }};");
    assert!(schema(&text).parsed(true).unwrap().text == text, "the options are printed");
}

#[test]
fn bytes_can_be_in_both_alphabets_of_base64_and_need_no_padding() {
    let schema = proto3("message A { bytes a = 1; }");
    for text in ["+/8=", "+/8", "-_8=", "-_8"] {
        assert_eq!(schema.encode(&format!(r#"{{"a":"{text}"}}"#)), Ok(vec![0, 10, 2, 0xfb, 0xff]), "{text}");
    }
}

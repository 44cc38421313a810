//! Rows of several versions and types. The tests write JSON with single quotation marks.

use columns::outline::Owner;
use columns::{Layout, Type};
use formats::Origin;
use formats::decoder::Frame;
use serde_json::json;

use super::*;

struct Version {
    prefix: [u8; 5],
    schema: Arc<formats::Schema>,
}

impl Version {
    fn new(id: u8, owner: Owner, format: &str, text: &str) -> Version {
        let prefix = [0, 0, 0, 0, id];
        let id = Frame::of(Part::Value, &prefix, std::iter::empty()).unwrap().id;
        let source = json!({"format": format, "text": text.replace('\'', "\""), "references": []});
        let schema = formats::Schema::parse(&serde_json::from_value(source).unwrap()).unwrap();
        Version { prefix, schema: Arc::new(schema.with_origin(Origin { id, owner })) }
    }

    fn row(&self, json: &str) -> Row {
        self.raw(&self.schema.encode(&json.replace('\'', "\"")).unwrap())
    }

    fn raw(&self, bytes: &[u8]) -> Row {
        let value = Some([&self.prefix[..], bytes].concat().into());
        let record = Record { offset: 0, timestamp: -1, key: None, value, headers: Vec::new() };
        Row { schemas: [None, Some(self.schema.clone())], ..Row::new(0, 0, record) }
    }
}

fn record(name: &str, fields: &[(&str, &str)]) -> String {
    let fields = Vec::from_iter(fields.iter().map(|(name, kind)| format!("{{'name':'{name}','type':{kind}}}")));
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", fields.join(","))
}

fn avro(id: u8, fields: &[(&str, &str)]) -> Version {
    Version::new(id, Owner::Topic, "AVRO", &record("R", fields))
}

fn proto(id: u8, messages: &str) -> Version {
    Version::new(id, Owner::Topic, "PROTOBUF", &format!("syntax = 'proto3'; {messages}"))
}

/// Checks that one batch gives the same rows as a file for each row, with and without a rewrite between the files.
fn table_of(values: &[(&Version, &str)]) -> Files {
    let rows = || values.iter().map(|(version, json)| version.row(json));
    let together = Files::new(&[]).add_rows(rows().collect());
    assert_eq!(rows().fold(Files::new(&[]), |table, row| table.add_rows(vec![row])).rewrite().rows(), together.rows());
    assert_eq!(rows().fold(Files::new(&[]), |table, row| table.add_rows(vec![row]).rewrite()).rows(), together.rows());
    together
}

fn warnings(table: &Files) -> String {
    table.property(property::SCHEMA_WARNINGS).unwrap_or_default()
}

#[test]
fn each_name_in_a_chain_of_aliases_has_all_values() {
    let first = avro(1, &[("a", "'int'")]);
    let second = avro(2, &[("b", "'long','aliases':['a']")]);
    let third = avro(3, &[("c", "'long','aliases':['b'],'default':0")]);
    let table = table_of(&[(&first, "{'a':1}"), (&second, "{'b':2}"), (&third, "{'c':3}"), (&first, "{'a':4}")]);
    assert_eq!(table.rows(), ["a=1 b=1 c=1", "a=2 b=2 c=2", "a=3 b=3 c=3", "a=4 b=4 c=4"]);
    assert_eq!(warnings(&table), "");
}

#[test]
fn the_newest_default_fills_only_the_rows_whose_schema_lacks_the_field() {
    let with = |id| avro(id, &[("a", "'int'"), ("b", &format!("['int','null'],'default':{id}"))]);
    let old = avro(1, &[("a", "'int'")]);
    let table = table_of(&[(&old, "{'a':1}"), (&with(9), "{'a':2,'b':null}"), (&with(10), "{'a':3,'b':9}")]);
    assert_eq!(table.rows(), ["a=1 b=10", "a=2", "a=3 b=9"]);
}

#[test]
fn a_table_of_debezium_keeps_the_first_default_and_copies_no_dropped_column() {
    let table_of = |values: &[(Version, &str)]| {
        let mut table = Files::new(&[]);
        table.columns.profile.stores_after = true;
        values.iter().fold(table, |table, (version, json)| table.add_rows(vec![version.row(json)]).rewrite())
    };
    let event = |id, fields: &[(&str, &str)]| avro(id, &[("op", "'string'"), ("after", &record("Value", fields))]);
    let key = ("a", "'int'");
    let insert = "{'op':'c','after':{'a':1}}";
    let added = event(2, &[key, ("b", "'int','default':2"), ("c", "['null','int'],'default':null")]);
    let changed = event(3, &[key, ("b", "'int','default':3"), ("c", "['int','null'],'default':3")]);
    let table = table_of(&[(event(1, &[key]), insert), (added, insert), (changed, insert)]);
    assert_eq!(table.rows(), ["a=1 b=2", "a=1 b=2", "a=1 b=3 c=3"]);
    let with = |id, name: &str| proto(id, &format!("message Value {{ int32 {name} = 1; }}"));
    let table = table_of(&[(with(1, "age"), "{'age':1}"), (with(2, "debt"), "{'debt':2}")]);
    assert_eq!(table.rows(), ["age=1", "debt=2"]);
    assert!(warnings(&table).contains("`Value.debt`"));
}

#[test]
fn a_reused_name_and_each_omitted_value_give_a_warning() {
    let old = avro(1, &[("a", "'int'"), ("b", "'int'"), ("x", "'int'")]);
    let [was_a, was_b, was_x] = ["a", "b", "x"].map(|name| format!("'int','default':0,'aliases':['{name}']"));
    let large = format!("'string','default':'{}'", "x".repeat(5000));
    for (new, warning) in [
        (avro(2, &[("c", &was_a), ("a", "'int','default':0")]), "`R.a` has another number or meaning"),
        (avro(2, &[("a", &was_b), ("b", &was_a), ("y", &was_x)]), "`R.y` has another name"),
        (avro(2, &[("c", &large)]), "`R.c` has a default"),
    ] {
        assert!(warnings(&table_of(&[(&old, "{'a':1,'b':2,'x':3}"), (&new, "{}")])).contains(warning), "{warning}");
    }
}

#[test]
fn a_new_version_hides_only_the_columns_whose_stored_rows_change() {
    let new = avro(2, &[("b", "'int','aliases':['a']"), ("c", "['null','int'],'default':null")]);
    let table =
        Files::new(&[]).add_rows(vec![avro(1, &[("a", "'int'")]).row("{'a':1}")]).add_rows(vec![new.row("{'b':2}")]);
    assert_eq!(Vec::from_iter(table.columns.hidden().map(|it| &it.column.name)), ["b"]);
}

#[test]
fn field_numbers_and_defaults_apply_in_lists_and_maps() {
    let outer = "message O { repeated L list = 1; map<string, L> map = 2; L unset = 3; }";
    let old = proto(1, &format!("{outer} message L {{ int32 a = 1; }}"));
    let new = proto(2, &format!("{outer} message L {{ int64 b = 1; bool c = 2; optional bool d = 3; }}"));
    let table = table_of(&[(&old, "{'list':[{'a':5}],'map':{'k':{'a':6}}}"), (&new, "{}")]);
    assert_eq!(
        table.rows()[0],
        r#"list=[{a: 5, b: 5, c: false, d: null}] map={"k" -> {a: 6, b: 6, c: false, d: null}}"#
    );
}

#[test]
fn shifted_numbers_are_no_rename() {
    let old = proto(1, "message M { int32 a = 1; int32 b = 2; }");
    let new = proto(2, "message M { int32 b = 1; }");
    assert_eq!(table_of(&[(&old, "{'a':1,'b':2}"), (&new, "{'b':3}")]).rows(), ["a=1 b=2", "b=3"]);
}

#[test]
fn a_branch_has_its_name_and_only_its_own_defaults() {
    let with =
        |id, fields: &[(&str, &str)]| avro(id, &[("e", &format!("[{},{}]", record("A", &[]), record("B", fields)))]);
    let old = with(1, &[("n", "'int'")]);
    let new = with(2, &[("n", "'int'"), ("m", "'int','default':7")]);
    let table = table_of(&[(&old, "{'e':{}}"), (&old, "{'e':{'n':1}}"), (&new, "{'e':{}}")]);
    assert_eq!(
        table.rows()[..2],
        [r#"e={_schema_name: "A", n: null, m: null}"#, r#"e={_schema_name: "B", n: 1, m: 7}"#]
    );
    let choice = proto(1, "message O { oneof o { E on = 1; E off = 2; } } message E {}");
    assert_eq!(table_of(&[(&choice, "{'off':{}}")]).rows(), [r#"off={_schema_name: "E"}"#]);
}

#[test]
fn a_change_that_rows_cannot_follow_gives_a_warning() {
    let described = |id, text| Version::new(id, Owner::Topic, "JSON", text);
    let with_symbol = |id, name: &str| proto(id, &format!("message M {{ E e = 1; }} enum E {{ {name} = 0; }}"));
    for (old, new, warning) in [
        (proto(1, "message M { int32 a = 1; }"), proto(2, "message M { int32 a = 2; }"), "`M.a` has another number"),
        (with_symbol(1, "OLD"), with_symbol(2, "NEW"), "`E.NEW` has another name"),
        (described(1, "{'properties':{}}"), described(2, "{'properties':{'a':{'default':1}}}"), "`a` has a default"),
        (proto(1, "message M { int32 a = 1; }"), proto(1, "message M { int32 b = 1; }"), "an id has named two schemas"),
    ] {
        assert!(warnings(&table_of(&[(&old, "{}"), (&new, "{}")])).contains(warning), "{warning}");
    }
}

#[test]
fn rows_without_a_schema_id_get_no_default() {
    let table = Files::new(&[]).add(&[r#"{"a":1}"#]);
    let table = table.add_rows(vec![proto(1, "message M { int32 a = 1; bool b = 2; }").row("{'a':2}")]);
    assert_eq!(table.rows(), ["a=1", "a=2 b=false"]);
}

#[test]
fn a_schema_outside_the_subject_must_match_exactly() {
    for (format, text, bytes) in [
        ("PROTOBUF", "message M { optional M m = 1; }", &b"\0\x0a\x02\x10\x01"[..]),
        ("JSON", "{'type':'object','required':['a']}", br#"{"b":1}"#),
        ("JSON", "{'type':'object','additionalProperties':false}", br#"{"b":1}"#),
    ] {
        let errors =
            |owner| Files::new(&[]).add_rows(vec![Version::new(1, owner, format, text).raw(bytes)]).errors.len();
        assert_eq!([Owner::Topic, Owner::Unknown].map(errors), [0, 1], "{text}");
    }
}

#[test]
fn the_fields_of_a_foreign_schema_can_be_removed_even_if_own_rows_got_its_defaults() {
    let own = avro(1, &[("a", "'int'"), ("bait", &record("Pay", &[]))]);
    let foreign = Version::new(2, Owner::OtherTopics, "AVRO", &record("Pay", &[("secret", "'int','default':1")]));
    let mut table = Files::new(&[]).add_rows(vec![foreign.row("{}"), own.row("{'a':1,'bait':{}}")]);
    assert!(warnings(&table).contains("schema 2 belongs only to other topics"));
    table.columns.profile.remove_foreign_fields();
    assert!(!json!(table.columns.profile).to_string().contains("secret"));
}

#[test]
fn declared_fields_exceed_the_limits_for_plain_json() {
    let fields = String::from_iter((2..1200).map(|number| format!("int32 f{number} = {number};")));
    let wide = proto(1, &format!("message M {{ M m = 1; {fields} }}"));
    let layout = Files::new(&[]).add_rows(vec![wide.row("{'m':{}}")]).columns.layout();
    assert_eq!(Type::Struct(layout).leaves(), 2 * 1198);
    let value = "{'m':".repeat(30) + "{}" + &"}".repeat(30);
    let deep = table_of(&[(&proto(1, "message M { M m = 1; int32 n = 2; }"), &value)]);
    assert_eq!(deep.columns.layout().to_string().matches("n: long").count(), 25);
}

#[test]
fn undeclared_names_do_not_turn_a_declared_struct_into_a_map() {
    let open = Version::new(1, Owner::Topic, "JSON", "{'properties':{'o':{'properties':{'a':{'type':'integer'}}}}}");
    let names = String::from_iter((0..1100).map(|number| format!("'k{number}':1,")));
    let table = Files::new(&[]).add_rows(vec![open.row(&format!("{{'o':{{{names}'a':2}}}}"))]);
    let layout = Layout::of(&table.columns.profile, &[]);
    assert!(layout.to_string().starts_with("o: struct<a: long") && layout.omits_fields);
    assert!(table.rows()[0].contains("k1099"));
}

#[test]
fn a_schema_with_millions_of_paths_gets_its_first_levels_and_the_paths_of_its_values() {
    let fields = |next| String::from_iter((2..22).map(|number| format!("M{next} f{number} = {number};")));
    let messages =
        String::from_iter((0..6).map(|level| format!("message M{level} {{ int32 n = 1; {} }}", fields(level + 1))));
    let row = proto(1, &(messages + "message M6 {}")).row("{'f21':{'f21':{'f21':{'f21':{}}}}}");
    let layout = Files::new(&[]).add_rows(vec![row]).columns.layout();
    assert_eq!(Type::Struct(layout).leaves(), 1 + 20 + 3);
}

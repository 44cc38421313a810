//! Random records in random commits, between rewrites and changes of the declarations.

use columns::json::Kind;
use parquet::record::Field as Stored;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use super::*;
use crate::rows::column::signed;

const DECLARATIONS: [&str; 4] =
    ["", "a:decimal(9,2),b:long", "a:string,b.a:double", "b:timestamptz(s),c:decimal(20,1)"];

fn number() -> impl Strategy<Value = String> {
    prop_oneof![
        6 => "-?[1-9][0-9]{0,3}",
        3 => "-?[0-9]\\.[0-9]{1,3}",
        2 => "-?[1-9][0-9]{14,19}(\\.[0-9]{1,12})?",
        1 => "[1-9][0-9]{0,40}(e-?[0-9]{1,3})?",
    ]
}

fn object(members: impl IntoIterator<Item = (impl fmt::Display, String)>) -> String {
    format!("{{{}}}", Vec::from_iter(members.into_iter().map(|(name, value)| format!("\"{name}\":{value}"))).join(","))
}

/// Most values of a field have the same shape. Otherwise, nearly all columns would be mixed.
fn value(shape: &[u8]) -> BoxedStrategy<String> {
    let usual = match shape {
        [] => number().boxed(),
        [0, inner @ ..] => vec(value(inner), 0..3).prop_map(|all| format!("[{}]", all.join(","))).boxed(),
        [1, inner @ ..] => btree_map("[abc]", value(inner), 0..3).prop_map(object).boxed(),
        [_, inner @ ..] => {
            (value(inner), 0..4).prop_map(|(it, n)| object([("n".repeat(1 + 90 * n as usize), it)])).boxed()
        }
    };
    let stray = select(&["true", r#""a\"\né""#, r#""null""#, "[]", "{}"][..]).prop_map(String::from);
    prop_oneof![30 => usual, 3 => Just("null".to_owned()), 1 => stray].boxed()
}

fn records() -> impl Strategy<Value = Vec<String>> {
    vec(vec(0..3_u8, 0..3), 3).prop_flat_map(|shapes| {
        let values = Vec::from_iter(shapes.iter().map(|shape| value(shape)));
        vec(values.prop_map(|values| object("abc".chars().zip(values))), 1..9)
    })
}

/// Returns a form in which equal values are equal: without null members, and with one spelling for each number.
fn normal(document: &Document, index: usize) -> serde_json::Value {
    let text = document.text(index);
    match document.token(index).kind {
        Kind::Array => document.elements(index).map(|it| normal(document, it)).collect(),
        Kind::Object => {
            let members = document.members(index).map(|it| (document.text(it - 1), normal(document, it)));
            members.filter(|(_, value)| !value.is_null()).collect()
        }
        Kind::Integer | Kind::Decimal => {
            let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
            let all = mantissa.replace(['.', '-'], "");
            let scale = mantissa.split_once('.').map_or(0, |it| it.1.len());
            let exponent = exponent.parse::<isize>().unwrap() + (all.len() - all.trim_end_matches('0').len()) as isize;
            let digits = all.trim_matches('0');
            if digits.is_empty() { json!(0) } else { json!([text.starts_with('-'), digits, exponent - scale as isize]) }
        }
        _ => serde_json::from_str(document.source(index)).unwrap(),
    }
}

fn normal_object(text: &str) -> serde_json::Value {
    normal(&Document::parse(text.as_bytes(), &mut Vec::new()).unwrap(), 0)
}

/// Turns a value from the reader of the crate `parquet` into JSON, without the lake's own code for that.
fn to_json(stored: &Stored) -> String {
    match stored {
        Stored::Double(value) => json!(value).to_string(),
        Stored::Decimal(value) => format!("{}e-{}", signed(value.data().iter()), value.scale()),
        Stored::Str(text) if text == "null" || text.starts_with('a') => json!(text).to_string(),
        Stored::Str(text) => text.clone(),
        Stored::ListInternal(list) => format!("[{}]", Vec::from_iter(list.elements().iter().map(to_json)).join(",")),
        Stored::MapInternal(map) => object(map.entries().iter().map(|(key, value)| (to_json(key), to_json(value)))),
        Stored::Group(row) => match row.get_column_iter().next() {
            Some((name, text)) if name.starts_with("text") => to_json(text),
            _ => object(row.get_column_iter().map(|(name, value)| (name, to_json(value)))),
        },
        other => other.to_string(),
    }
}

/// Returns the numbers, strings and booleans in a value, with their paths.
fn scalars(value: &serde_json::Value, path: String) -> Vec<String> {
    match value {
        serde_json::Value::Null => Vec::new(),
        serde_json::Value::Array(all) => {
            all.iter().zip(0..).flat_map(|(it, at)| scalars(it, format!("{path}/{at}"))).collect()
        }
        serde_json::Value::Object(all) => {
            BTreeMap::from_iter(all).into_iter().flat_map(|(name, it)| scalars(it, format!("{path}/{name}"))).collect()
        }
        _ => vec![format!("{path}={value}")],
    }
}

/// Returns a type without the order of its fields.
fn unordered(kind: &columns::Type) -> serde_json::Value {
    match kind {
        columns::Type::Struct(layout) => layout.columns().iter().map(|it| (&it.name, unordered(&it.kind))).collect(),
        columns::Type::List(element) => json!(["list", unordered(element)]),
        columns::Type::Map(value) => json!(["map", unordered(value)]),
        other => json!(other.to_string()),
    }
}

proptest! {
    #[test]
    fn the_columns_have_each_value_and_the_same_types_in_any_order(
        (records, shuffled) in records().prop_flat_map(|all| (Just(all.clone()), Just(all).prop_shuffle())),
        steps in vec((1..4_usize, any::<bool>(), 0..8_usize), 8),
    ) {
        let (mut table, mut unsent) = (Files::new(&[]), shuffled.iter().map(String::as_str));
        for (count, rewrites, declaration) in steps {
            let commit = Vec::from_iter(unsent.by_ref().take(count));
            if !commit.is_empty() {
                table = table.declare(DECLARATIONS.get(declaration).unwrap_or(&"")).add(&commit);
                table = if rewrites { table.rewrite() } else { table };
            }
        }
        let table = table.declare("").rewrite();
        prop_assert_eq!(table.property(property::MISFITS), None);
        let reader = SerializedFileReader::new(table.files[0].clone()).unwrap();
        let rows = Vec::from_iter(reader.get_row_iter(None).unwrap().map(Result::unwrap));
        prop_assert_eq!(rows.len(), shuffled.len());
        for (row, original) in rows.iter().zip(&shuffled) {
            let columns = row.get_column_iter().filter(|(name, _)| !name.starts_with('_'));
            let stored = normal_object(&object(columns.map(|(name, value)| (name, to_json(value)))));
            prop_assert_eq!(scalars(&stored, String::new()), scalars(&normal_object(original), String::new()));
        }
        let at_once = Files::new(&[]).add(&Vec::from_iter(records.iter().map(String::as_str)));
        let [first, second] = [table, at_once].map(|table| unordered(&columns::Type::Struct(table.columns.layout())));
        prop_assert_eq!(first, second);
    }
}

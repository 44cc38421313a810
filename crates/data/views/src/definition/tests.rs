//! The rules that need no DuckDB. `tests/data/views/refusals.py` has those for the trees of queries.

use serde_json::{Value, json};

use super::*;

fn topics() -> Vec<String> {
    ["orders", "stock", "shop.new-items"].map(str::to_owned).into()
}

fn refusals(text: &str) -> Vec<(usize, Reason)> {
    Draft::parse(text, &topics()).unwrap_err().0.into_iter().map(|it| (it.line, it.reason)).collect()
}

/// Defines views whose queries only name their inputs. `stock` is compacted.
fn define(views: &[(&str, &str)]) -> Result<Vec<View>, Refusals> {
    let statement = |(name, from): &(&str, &str)| format!("create materialized view {name} as from {from};\n");
    let tree = json!({ "statements": [{ "node": { "type": "SELECT_NODE" } }] }).to_string();
    let answer = json!({ "trees": vec![tree; views.len()], "functions": {} }).to_string();
    Draft::parse(&String::from_iter(views.iter().map(statement)), &topics())?.define(&answer, |topic| topic == "stock")
}

#[test]
fn only_a_semicolon_outside_of_quotes_and_comments_ends_a_statement() {
    let text = "-- a; b\r\nCREATE MATERIALIZED VIEW a.b-c AS select ';' /* ; */ as \"x;\"\r\nfrom stock -- end\r;;\n\
                create or replace materialized view \"as\" as(select $$;$$);\n\
                create materialized view if not exists if as from orders";
    let found = file::split(text, &topics()).unwrap();
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| (it.line, it.name.as_str(), it.query.as_str()))),
        [
            (2, "a.b-c", "select ';' /* ; */ as \"x;\"\nfrom stock"),
            (5, "as", "(select $$;$$)"),
            (6, "if", "from orders")
        ]
    );
}

#[test]
fn each_prefix_of_a_file_is_split_or_refused() {
    let text = "create materialized view \"여울\" as select e'\\';' from a; create materialized view b as from a";
    for (end, _) in text.char_indices() {
        assert!(Draft::parse(&text[..end], &[]).is_err());
    }
}

#[test]
fn a_file_has_only_views() {
    assert_eq!(refusals("-- nothing\n;"), [(1, Reason::NoView)]);
    assert_eq!(
        refusals(
            "create view a as from stock;\nset threads = 1;\ncreate materialized view b (x) as select 1;\n\
             create materialized view c as from stock\ncreate materialized view d as from stock;"
        ),
        [
            (1, Reason::OtherStatement),
            (2, Reason::OtherStatement),
            (3, Reason::OtherStatement),
            (4, Reason::NoSemicolon)
        ]
    );
}

#[test]
fn a_name_must_suit_both_a_topic_and_a_table() {
    let similar = |name: &str| Reason::SimilarName(name.to_owned());
    for (name, reason) in [
        ("\"a b\"", Reason::InvalidName),
        ("매출", Reason::InvalidName),
        ("..", Reason::InvalidName),
        (&"a".repeat(250), Reason::InvalidName),
        ("__sums", Reason::ReservedName),
        ("History.stock", Reason::ReservedName),
        ("first", similar("first")),
        ("STOCK", similar("stock")),
        ("shop_new-items", similar("shop.new-items")),
    ] {
        let text =
            format!("create materialized view first as from stock;\ncreate materialized view {name} as from stock");
        assert_eq!(refusals(&text), [(2, reason)], "{name}");
    }
}

#[test]
fn a_view_follows_the_views_that_it_reads() {
    let views = define(&[("top", "Mid, base"), ("mid", "base"), ("base", "current.stock"), ("z", "stock")]).unwrap();
    assert_eq!(Vec::from_iter(views.iter().map(|view| view.name.as_str())), ["base", "mid", "top", "z"]);

    let input = Input { table: "current.stock".into(), topic: "stock".into(), scope: Scope::Current, is_view: false };
    assert_eq!(views[0].inputs, [input]);
    assert_eq!(views[2].select, "from \"mid\", \"base\"");
}

#[test]
fn a_view_reads_neither_itself_nor_values_that_expire() {
    let reason = |views: &[(&str, &str)]| define(views).unwrap_err().0.remove(0).reason;
    assert_eq!(reason(&[("a", "a")]), Reason::Cycle("a".into()));
    assert_eq!(reason(&[("a", "b"), ("b", "a, c"), ("c", "stock")]), Reason::Cycle("a`, `b".into()));
    assert_eq!(reason(&[("a", "stock"), ("b", "history.a")]), Reason::PrefixOfView("a".into()));
    assert_eq!(reason(&[("a", "current.orders")]), Reason::NotCompacted("orders".into()));
}

#[test]
fn a_digest_ignores_only_spacing_and_comments() {
    let own = digest("select a+1 as b, 'x y' from t");
    assert_eq!(own, digest("select a + 1 -- one\n\tas b, /* text */ 'x y'\nfrom t"));
    assert_ne!(own, digest("select a+1 as B, 'x y' from t"));
    assert_ne!(own, digest("select a+1 as b, 'x  y' from t"));
}

#[test]
fn a_macro_has_the_properties_of_the_functions_that_it_calls() {
    let facts = |is_aggregate, macros| json!({ "is_aggregate": is_aggregate, "is_unstable": false, "macros": macros });
    let known: Value = json!({
        "avg": facts(true, ""),
        "geomean": facts(false, "exp(\"avg\"(ln(x)))"),
        "geometric_mean": facts(false, "geomean(x) geometric_mean(x)"),
        "list_avg": facts(false, "list_aggr(avg, 'avg')"),
        "ago": facts(false, "(current_timestamp - i)"),
    });
    let functions: Functions = serde_json::from_value(known).unwrap();

    assert!(functions.is_aggregate("geometric_mean") && !functions.is_aggregate("list_avg"));
    assert!(functions.is_unstable("ago") && !functions.is_unstable("geometric_mean"));
}

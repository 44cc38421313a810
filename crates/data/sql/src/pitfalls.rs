//! Finds the columns that can mislead a query although it succeeds (pure).
//!
//! The rules do not follow aliases or subqueries, so they prefer a needless notice to a missing notice.

use std::collections::BTreeSet;

use columns::{Layout, Type};

use crate::tokens::{Token, tokens};

const NOTICES_MAX: usize = 10;
/// The functions and operators that depend on the order of values. They also count as parts of names, as in `arg_max`.
const COMPARISONS: [&str; 13] = [
    "<",
    ">",
    "argmax",
    "argmin",
    "between",
    "greatest",
    "least",
    "max",
    "median",
    "min",
    "quantile",
    "sort",
    "summarize",
];

/// Returns sentences about renamed and mixed columns, if they are a likely reason for a failure or for an unexpected
/// result.
pub fn explain(layout: &Layout, query: &str, has_failed: bool) -> Vec<String> {
    let is_misled = !compared_as_text(layout, query).is_empty() || confuses_spellings(layout, query);
    if !has_failed && !is_misled {
        return Vec::new();
    }
    layout.notices().into_iter().take(NOTICES_MAX).collect()
}

/// Returns the names of the mixed columns and fields that a query may compare as text, which puts 9 above 100.
pub fn compared_as_text(layout: &Layout, query: &str) -> BTreeSet<String> {
    let tokens = tokens(query);
    let tails = || (0..tokens.len()).map(|start| &tokens[start..]);
    if !tails().any(compares) {
        return BTreeSet::new();
    }
    let mixed = layout.columns_at_any_depth().into_iter().filter(|it| matches!(it.kind.innermost(), Type::Mixed(_)));
    mixed.filter(|it| tails().any(|tail| uses_text(tail, &it.name))).map(|it| it.name.clone()).collect()
}

/// Whether a query uses a name with several spellings, of which DuckDB reads only the declared spelling.
fn confuses_spellings(layout: &Layout, query: &str) -> bool {
    let tokens = tokens(query);
    let all = layout.columns_at_any_depth();
    let mut named = all.iter().filter(|it| {
        it.name != it.field && tokens.iter().any(|token| token.unquoted().eq_ignore_ascii_case(&it.field))
    });
    named.any(|renamed| all.iter().any(|other| other.name.eq_ignore_ascii_case(&renamed.field)))
}

/// Whether the tokens start with a comparison, except for an order by a part of the record alone.
fn compares(tokens: &[Token]) -> bool {
    match tokens {
        [order, by, key, rest @ ..] if order.is(&["order"]) && by.is(&["by"]) => {
            !key.is(&["_offset", "_timestamp"]) || rest.iter().take(2).any(|next| next.is(&[","]))
        }
        [function, open, ..] if open.is(&["("]) => {
            function.text.split('_').any(|text| Token { text, ..*function }.is(&COMPARISONS))
        }
        _ => tokens.first().is_some_and(|first| first.is(&COMPARISONS)),
    }
}

/// Whether the tokens start with a possible use of a mixed column that is not a cast of its text.
fn uses_text(tokens: &[Token], name: &str) -> bool {
    match tokens {
        [_, dot, _, colon, ..] if dot.is(&["."]) && colon.is(&[":"]) => false,
        [_, dot, _, word, _, bracket, ..] if dot.is(&["."]) && word.is(&["as"]) && bracket.is(&["(", ")"]) => false,
        [order, _, key, ..] if order.is(&["order"]) => key.is(&["all"]) || key.text.parse::<u32>().is_ok(),
        _ => tokens
            .first()
            .is_some_and(|it| it.unquoted().eq_ignore_ascii_case(name) || it.is(&["columns", "summarize"])),
    }
}

#[cfg(test)]
mod tests {
    use columns::{Declaration, Profile, Reader};

    use super::*;

    fn layout() -> Layout {
        let mut profile = Profile::default();
        for value in [r#"{"p":9,"price":1,"o":{"l":[1,"a"]}}"#, r#"{"p":"100","PRICE":2}"#] {
            Reader::default().value(value.as_bytes(), &mut profile, &mut |_, _| {}).unwrap();
        }
        Layout::of(&profile, &Declaration::parse_list("price:long").unwrap())
    }

    #[test]
    fn a_comparison_of_a_mixed_column_is_found_unless_its_text_is_cast() {
        for (query, names) in [
            (r#"select MAX(distinct t."P") from t"#, "p"),
            ("select p.text as x from t order by _offset desc, x", "p"),
            ("select arg_max(price, o.l[1]) from t", "l"),
            ("from t order by 1", "l p"),
            ("summarize t", "l p"),
            ("select max(price), 'max(p)' from t -- max(p)", ""),
            ("select p from t order by _offset", ""),
            ("select max(p.text::double), min(try_cast(p.text as double)) from t", ""),
        ] {
            assert_eq!(Vec::from_iter(compared_as_text(&layout(), query)).join(" "), names, "{query}");
        }
    }

    #[test]
    fn another_spelling_of_a_declared_name_is_found() {
        assert!(confuses_spellings(&layout(), r#"select sum("PRICE") from t"#));
        assert!(!confuses_spellings(&layout(), "select p from t"));
    }
}

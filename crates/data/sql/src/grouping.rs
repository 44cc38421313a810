//! Keeps the groups of `GROUP BY ALL` whole when HAVING drops the old ones (pure).
//!
//! Before version 2.0.1, DuckDB silently adds the columns behind an alias in HAVING to the groups. So
//! `select date_trunc('minute', _timestamp) as minute, count(*) … group by all having minute > now() - interval 1 day`
//! returns a row for each timestamp, and not for each minute. This is the usual form of a view's totals.

use crate::tokens::{Token, tokens};

/// The words that a limit of time can have, apart from numbers, units and types.
const TIME_WORDS: [&str; 5] = ["date_trunc", "epoch", "epoch_ms", "interval", "now"];
/// The words that can follow HAVING, apart from aliases and numbers.
const ORDER_WORDS: [&str; 7] = [",", "all", "asc", "by", "desc", "limit", "order"];

/// Turns each `SELECT … GROUP BY ALL HAVING` that compares aliases with `now()` into `FROM (SELECT …) WHERE`.
/// It changes no query in which that could mean something else.
pub fn keep_whole(text: &str) -> String {
    let tokens = tokens(text);
    let mut edits = Vec::new();
    for (index, clause) in tokens.windows(4).enumerate() {
        if !clause.iter().zip(["group", "by", "all", "having"]).all(|(token, word)| token.is(&[word])) {
            continue;
        }
        let Some((select, aliases)) = select_before(&tokens[..index]) else { continue };
        if compares_with_now(&tokens[index + 4..], &aliases) {
            edits.push((select..select, "FROM ("));
            edits.push((clause[3].start..clause[3].end(), ") WHERE"));
        }
    }

    edits.sort_by_key(|(range, _)| range.start);
    let mut text = text.to_owned();
    for (range, replacement) in edits.into_iter().rev() {
        text.replace_range(range, replacement);
    }
    text
}

/// Returns the start and the aliases of the SELECT that continues after these tokens.
/// Returns `None` if it has a window or DISTINCT, which must come after HAVING, or if FROM comes first.
fn select_before<'a>(before: &'a [Token]) -> Option<(usize, Vec<&'a str>)> {
    let mut aliases = Vec::new();
    let mut has_from = false;
    let mut depth = 0_usize;
    for (index, token) in before.iter().enumerate().rev() {
        depth = (depth + usize::from(token.is(&[")"]))).checked_sub(usize::from(token.is(&["("])))?;
        if token.is(&[";", "over"]) || (depth == 0 && token.is(&["distinct"])) {
            return None;
        }
        if depth > 0 {
            continue;
        }

        if token.is(&["select"]) {
            return has_from.then_some((token.start, aliases));
        }
        if has_from && token.is(&["as"]) {
            aliases.push(before[index + 1].unquoted());
        }
        has_from |= token.is(&["from"]);
    }
    None
}

/// Whether the rest of a SELECT after HAVING has `now()`, and needs only these columns of its result.
fn compares_with_now(rest: &[Token], aliases: &[&str]) -> bool {
    let mut has_now = false;
    let mut is_in_order = false;
    let mut depth = 0_usize;
    for (index, token) in rest.iter().enumerate() {
        if token.is(&[";"]) || (depth == 0 && token.is(&[")"])) {
            break;
        }
        depth = depth + usize::from(token.is(&["("])) - usize::from(token.is(&[")"]));
        has_now |= token.is(&["now"]);
        is_in_order |= token.is(&["order", "limit"]);

        let follows = |distance: usize, word: &str| index.checked_sub(distance).is_some_and(|it| rest[it].is(&[word]));
        let is_alias = token.is_name() && aliases.iter().any(|alias| alias.eq_ignore_ascii_case(token.unquoted()));
        let is_number = token.text.starts_with(|first: char| first.is_ascii_digit());
        let is_time = !token.is_name() || token.is(&TIME_WORDS) || follows(2, "interval") || follows(1, ":");
        let is_known = if is_in_order { token.is(&ORDER_WORDS) } else { is_time };
        // An alias can have the name of an aggregate.
        let is_call = rest.get(index + 1).is_some_and(|next| next.is(&["(", "."]));
        if !is_known && !is_number && (!is_alias || is_call) {
            return false;
        }
    }
    has_now
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOTALS: &str = "select t::date as day, cast(k as text) as k, count(*) as count from a as b group by all";

    #[test]
    fn a_comparison_of_an_alias_with_now_moves_outside() {
        for rest in [
            "day > now() - interval '1 day'",
            "now()::date - interval 2 days <= \"DAY\" order by day desc, 2 limit 3",
            "day >= date_trunc('week', now()); select sum(x)",
        ] {
            assert_eq!(keep_whole(&format!("{TOTALS} having {rest}")), format!("FROM ({TOTALS} ) WHERE {rest}"));
        }
        assert_eq!(
            keep_whole(&format!("with c as ({TOTALS} having day > now()) select max(day) from c")),
            format!("with c as (FROM ({TOTALS} ) WHERE day > now()) select max(day) from c")
        );
    }

    #[test]
    fn a_query_that_needs_its_input_after_having_stays() {
        for rest in ["count > 1", "t > now()", "b.day > now()", "count(*) > epoch(now())", "day > now() order by t"] {
            let text = format!("{TOTALS} having {rest}");
            assert_eq!(keep_whole(&text), text);
        }
        for start in ["select t as day, rank() over (order by t) from a", "from a select t as day", "(", ""] {
            let text = format!("{start} group by all having day > now()");
            assert_eq!(keep_whole(&text), text);
        }
    }
}

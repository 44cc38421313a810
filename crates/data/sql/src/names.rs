//! Names of topics as names of tables (pure). Kafka distinguishes upper and lower case, and DuckDB does not.

use std::collections::HashSet;

/// Kafka's limit for the name of a topic.
pub const NAME_BYTES_MAX: usize = 249;
const CURRENT_PREFIX: &str = "current.";
const HISTORY_PREFIX: &str = "history.";

/// The rows that a table has of its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All records.
    Records,
    /// The current value of each key.
    Current,
    /// The same without `_offset`, for the bare name of a compacted topic. An erasure takes its offsets from a query,
    /// and must also reach the older versions of a key.
    CurrentWithoutOffsets,
}

impl Scope {
    /// Returns the scope of a topic's own name.
    pub fn of_bare_name(is_compacted: bool) -> Scope {
        if is_compacted { Scope::CurrentWithoutOffsets } else { Scope::Records }
    }
}

/// Returns the names of all tables: each topic, and `current.TOPIC` and `history.TOPIC` unless a topic has that name.
pub fn tables(mut topics: Vec<String>) -> Vec<String> {
    let taken: HashSet<String> = topics.iter().map(|topic| topic.to_ascii_lowercase()).collect();
    let prefixed = topics.iter().flat_map(|topic| [CURRENT_PREFIX, HISTORY_PREFIX].map(|it| format!("{it}{topic}")));
    let free: Vec<String> = prefixed.filter(|name| !taken.contains(&name.to_ascii_lowercase())).collect();
    topics.extend(free);
    topics
}

/// Returns the topic of one of the [`tables`], and the scope if the name tells it.
pub fn topic_of(table: &str, is_topic: bool) -> (&str, Option<Scope>) {
    if is_topic {
        return (table, None);
    }
    match table.strip_prefix(CURRENT_PREFIX) {
        Some(topic) => (topic, Some(Scope::Current)),
        None => (table.strip_prefix(HISTORY_PREFIX).unwrap_or(table), Some(Scope::Records)),
    }
}

/// Returns whether an error of DuckDB says that a table lacks `_offset`. Its later lines quote the query.
pub fn misses_offset(error: &str) -> bool {
    let mut lines = error.lines().filter(|line| line.contains("Binder Error") && !line.contains("Ambiguous"));
    lines.any(|line| line.to_ascii_lowercase().contains("\"_offset\""))
}

/// Returns the topic with exactly this name, or else the only topic whose name differs only by case.
pub fn resolve<'a>(name: &str, existing: &'a [String]) -> Option<&'a str> {
    let similar: Vec<&String> = existing.iter().filter(|topic| topic.eq_ignore_ascii_case(name)).collect();
    similar.iter().find(|topic| **topic == name || similar.len() == 1).map(|topic| topic.as_str())
}

/// Returns the topics with these names, each once.
///
/// # Errors
/// A topic does not exist, or two topics would have the same table.
pub fn select<'a>(names: impl Iterator<Item = &'a String>, existing: &[String]) -> Result<Vec<String>, String> {
    let mut topics: Vec<String> = Vec::new();
    for name in names {
        let topic = resolve(name, existing).ok_or_else(|| explain_missing(name, existing))?;
        match topics.iter().find(|other| other.eq_ignore_ascii_case(topic)) {
            None => topics.push(topic.to_owned()),
            Some(other) if other == topic => {}
            Some(other) => {
                return Err(format!(
                    "DuckDB cannot distinguish the topics `{other}` and `{topic}`, because it ignores case. Query them separately"
                ));
            }
        }
    }
    Ok(topics)
}

/// Returns the topics that can have a table, and the topics whose name differs from an earlier name only by case.
pub fn split_by_case(topics: Vec<String>) -> (Vec<String>, Vec<String>) {
    let mut taken = HashSet::new();
    topics.into_iter().partition(|topic| taken.insert(topic.to_ascii_lowercase()))
}

/// Returns the message for a table that does not exist.
pub fn explain_missing(name: &str, existing: &[String]) -> String {
    if let Some(topic) = resolve(name, existing) {
        return format!(
            "The topic `{topic}` was not read. Add --topic {topic} if the query names it in an unusual way. \
             A query cannot change a topic: use `yeoul produce`"
        );
    }
    if name.strip_prefix(crate::query::SNAPSHOTS).is_some_and(|rest| rest.starts_with('.')) {
        return format!("There is no topic `{name}`. Did you mean the lake's table `lake.{name}`?");
    }
    match nearest(name, existing) {
        Some(topic) => format!("There is no topic `{name}`. Did you mean `{topic}`?"),
        None => {
            format!("There is no topic `{name}`, or you may not describe it. `yeoul topics list` lists the topics")
        }
    }
}

/// Returns the most similar topic, if the difference is small enough for a typing error.
fn nearest<'a>(name: &str, existing: &'a [String]) -> Option<&'a String> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }

    let name = name.to_ascii_lowercase();
    let distances = existing.iter().map(|topic| (strsim::levenshtein(&topic.to_ascii_lowercase(), &name), topic));
    distances.min().filter(|(distance, _)| *distance <= 1 + name.len() / 4).map(|(_, topic)| topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(names: &[&str]) -> Result<Vec<String>, String> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        select(names.iter(), &["flights", "Orders", "orders"].map(str::to_owned))
    }

    #[test]
    fn case_matters_only_between_topics_that_differ_by_case() {
        assert_eq!(selected(&["FLIGHTS", "flights", "orders"]).unwrap(), ["flights", "orders"]);
        assert!(selected(&["ORDERS"]).unwrap_err().contains("Did you mean `Orders`?"));
        assert!(selected(&["orders", "Orders"]).unwrap_err().contains("ignores case"));
    }

    #[test]
    fn a_topic_outranks_the_current_values_with_its_name() {
        let tables = tables(vec!["stock".to_owned(), "Current.Stock".to_owned()]);
        assert_eq!(tables[2..], ["history.stock", "current.Current.Stock", "history.Current.Stock"]);
        assert_eq!(topic_of("history.current.a", false), ("current.a", Some(Scope::Records)));
        assert_eq!(resolve("current.stock", &tables), Some("Current.Stock"));
    }

    #[test]
    fn only_a_similar_topic_is_suggested() {
        assert!(selected(&["flihgts"]).unwrap_err().contains("Did you mean `flights`?"));
        assert!(selected(&["weather"]).unwrap_err().contains("yeoul topics list"));
    }
}

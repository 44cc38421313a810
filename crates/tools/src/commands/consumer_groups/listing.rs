//! Lists consumer groups for `--list`.

use protocol::messages::list_groups_response::ListedGroup;
use serde_json::{Value, json};

use crate::terminal::columns::{DEFAULT_WIDTH, line, width};

/// The states of consumer groups, in Kafka's order.
const STATES: [&str; 7] =
    ["PreparingRebalance", "Stable", "Reconciling", "CompletingRebalance", "Dead", "Empty", "Assigning"];
/// The types of consumer groups.
const TYPES: [&str; 2] = ["Consumer", "Classic"];

/// The filters and columns of `--list`. An empty filter accepts all groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The value of `--state`.
    pub states: Option<String>,
    /// The value of `--type`.
    pub types: Option<String>,
}

impl Listing {
    /// Rejects unknown states and types with Kafka's messages.
    pub fn check(&self) -> Result<(), String> {
        check_states(self.states.as_deref(), &STATES)?;
        match invalid(self.types.as_deref(), &TYPES) {
            Some(text) => Err(format!("Invalid types list '{text}'. Valid types are: {}", TYPES.join(", "))),
            None => Ok(()),
        }
    }

    fn includes(&self, group: &ListedGroup) -> bool {
        accepts(self.states.as_deref(), &group.group_state) && accepts(self.types.as_deref(), &group.group_type)
    }

    /// Returns the consumer groups that pass the filters.
    pub fn select(&self, mut groups: Vec<ListedGroup>) -> Vec<ListedGroup> {
        groups.retain(|group| is_of_consumers(group) && self.includes(group));
        groups
    }

    /// Returns the names of the groups, or a table if states or types are requested.
    pub fn lines(&self, groups: &[ListedGroup]) -> Vec<String> {
        if self.states.is_none() && self.types.is_none() {
            return groups.iter().map(|group| group.group_id.clone()).collect();
        }

        let ids = groups.iter().map(|group| group.group_id.as_str());
        let id_width = width(ids, DEFAULT_WIDTH) + 10;
        let row = |id, group_type, state| {
            let mut cells = vec![(id, id_width)];
            if self.types.is_some() {
                cells.push((group_type, 20));
            }
            if self.states.is_some() {
                cells.push((state, 20));
            }
            line(&cells)
        };

        let rows = groups.iter().map(|it| row(&it.group_id, type_name(&it.group_type), known_state(&it.group_state)));
        std::iter::once(row("GROUP", "TYPE", "STATE")).chain(rows).collect()
    }
}

/// Rejects a list of states that contains other states than `valid`, with Kafka's message.
pub fn check_states(list: Option<&str>, valid: &[&str]) -> Result<(), String> {
    match invalid(list, valid) {
        Some(text) => Err(format!("Invalid state list '{text}'. Valid states are: {}", valid.join(", "))),
        None => Ok(()),
    }
}

/// Returns the groups as JSON.
pub fn json(groups: &[ListedGroup]) -> Value {
    let group = |it: &ListedGroup| {
        json!({
            "group": it.group_id, "type": type_name(&it.group_type), "state": known_state(&it.group_state),
            "protocol": it.protocol_type,
        })
    };
    groups.iter().map(group).collect()
}

/// Returns whether the members are consumers. A group that never had members has no protocol type.
pub fn is_of_consumers(group: &ListedGroup) -> bool {
    let is_type = group.group_type.is_empty() || TYPES.iter().any(|name| matches(name, &group.group_type));
    is_type && matches!(group.protocol_type.as_str(), "" | "consumer")
}

/// Returns the type in Kafka's spelling, whatever the broker's spelling is.
pub fn type_name(name: &str) -> &str {
    let known = ["Consumer", "Classic", "Share", "Streams"].into_iter().find(|known| matches(known, name));
    known.unwrap_or(known_state(name))
}

fn known_state(name: &str) -> &str {
    // Old brokers do not return the state.
    if name.is_empty() { "Unknown" } else { name }
}

/// Returns the list if it contains an unknown word.
fn invalid<'a>(list: Option<&'a str>, words: &[&str]) -> Option<&'a str> {
    let list = list.filter(|list| !list.is_empty())?;
    let is_known = |given: &str| words.iter().any(|word| matches(word, given));
    if list.split(',').all(is_known) { None } else { Some(list) }
}

/// Returns whether a list of states or types contains a name. An empty list contains all names.
pub fn accepts(list: Option<&str>, name: &str) -> bool {
    list.is_none_or(|list| list.is_empty() || list.split(',').any(|given| matches(name, given)))
}

/// Compares like Kafka: without regard to case and underscores.
fn matches(name: &str, given: &str) -> bool {
    given.trim().replace('_', "").eq_ignore_ascii_case(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(id: &str, group_type: &str, state: &str, protocol: &str) -> ListedGroup {
        ListedGroup {
            group_id: id.to_owned(),
            group_type: group_type.to_owned(),
            group_state: state.to_owned(),
            protocol_type: protocol.to_owned(),
        }
    }

    fn listing(states: Option<&str>, types: Option<&str>) -> Listing {
        Listing { states: states.map(str::to_owned), types: types.map(str::to_owned) }
    }

    fn groups() -> Vec<ListedGroup> {
        vec![
            group("a", "classic", "Stable", "consumer"),
            group("b", "Consumer", "Empty", "consumer"),
            group("workers", "Classic", "Stable", "connect"),
            group("sharers", "Share", "Stable", "share"),
            group("old", "", "", ""),
        ]
    }

    fn ids(listing: &Listing) -> Vec<String> {
        listing.select(groups()).into_iter().map(|group| group.group_id).collect()
    }

    #[test]
    fn only_consumer_groups_are_listed() {
        assert_eq!(ids(&listing(None, None)), ["a", "b", "old"]);
    }

    #[test]
    fn groups_are_filtered_by_state_and_type() {
        assert_eq!(ids(&listing(Some(""), None)), ["a", "b", "old"]);
        assert_eq!(ids(&listing(Some("empty, STABLE"), None)), ["a", "b"]);
        assert_eq!(ids(&listing(Some("stable"), Some("consumer"))), Vec::<String>::new());
        assert_eq!(ids(&listing(None, Some("consumer"))), ["b"]);
    }

    #[test]
    fn unknown_states_and_types_are_rejected_with_kafkas_messages() {
        let error = listing(Some("foo"), None).check().unwrap_err();
        assert!(error.starts_with("Invalid state list 'foo'. Valid states are: PreparingRebalance, "));
        let error = listing(None, Some("classic,share")).check().unwrap_err();
        assert_eq!(error, "Invalid types list 'classic,share'. Valid types are: Consumer, Classic");
        assert!(listing(Some("preparing_rebalance"), Some("")).check().is_ok());
    }

    #[test]
    fn the_table_has_the_requested_columns() {
        assert_eq!(listing(None, None).lines(&groups()[..1]), ["a"]);
        let lines = listing(Some(""), Some("")).lines(&groups()[..1]);
        assert_eq!(lines[0], format!("{:<25} {:<20} {:<20}", "GROUP", "TYPE", "STATE"));
        assert_eq!(lines[1], format!("{:<25} {:<20} {:<20}", "a", "Classic", "Stable"));
        assert_eq!(listing(Some(""), None).lines(&groups()[4..])[1], format!("{:<25} {:<20}", "old", "Unknown"));
    }
}

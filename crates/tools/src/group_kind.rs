//! Lists and deletes the groups of a single type, for `share-groups` and `streams-groups`.

use std::collections::BTreeSet;

use client::{ClientError, Cluster};
use protocol::ErrorCode;
use protocol::messages::list_groups_response::ListedGroup;

use crate::commands::consumer_groups::deletion_results::{self, GroupResult};
use crate::commands::consumer_groups::{describe, listing, reason};
use crate::java::exceptions;
use crate::java::order::{DEFAULT_CAPACITY, name_hash, sort_as_java_map};
use crate::terminal::columns::{DEFAULT_WIDTH, line, width};
use crate::terminal::failure::{Failure, say};
use crate::terminal::output::{Print, stdout};
use crate::terminal::progress::Work;
use crate::terminal::table::Output;

/// A type of groups that has its own tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl GroupKind {
    fn name(self) -> &'static str {
        match self {
            GroupKind::Share => "share",
            GroupKind::Streams => "streams",
        }
    }

    /// Returns the states of such groups.
    pub fn states(self) -> &'static [&'static str] {
        match self {
            GroupKind::Share => &["Stable", "Dead", "Empty"],
            GroupKind::Streams => &["Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady"],
        }
    }

    /// Returns the groups in these states, or in any state, in the order of Kafka's tools.
    async fn groups(self, cluster: &mut Cluster, states: Option<&str>) -> Result<Vec<ListedGroup>, Failure> {
        let mut groups = cluster.list_groups().await.map_err(failure)?;
        groups
            .retain(|it| it.group_type.eq_ignore_ascii_case(self.name()) && listing::accepts(states, &it.group_state));
        sort_as_java_map(&mut groups, DEFAULT_CAPACITY, |group| name_hash(&group.group_id));
        Ok(groups)
    }

    /// Returns the ids of `--group`, or all ids if there are none. Each id appears once.
    pub async fn select(self, cluster: &mut Cluster, named: &[String]) -> Result<Vec<String>, Failure> {
        if named.is_empty() {
            return Ok(self.groups(cluster, None).await?.into_iter().map(|group| group.group_id).collect());
        }

        let mut known = BTreeSet::new();
        Ok(named.iter().filter(|id| known.insert(*id)).cloned().collect())
    }

    /// Prints the groups. `states` is the value of `--state`.
    pub async fn list(self, cluster: &mut Cluster, states: Option<&str>, output: Output) -> Result<(), Failure> {
        let groups = self.groups(cluster, states).await?;
        match (output, states) {
            (Output::Json, _) => print([listing::json(&groups)]),
            (Output::Text, None) => print(groups.iter().map(|group| &group.group_id)),
            (Output::Text, Some(_)) => print(state_lines(&groups)),
        }
    }

    /// Returns an error for each group that the tool must not delete. DeleteGroups would delete a group of any type.
    pub async fn check_deletion(
        self,
        cluster: &mut Cluster,
        ids: Vec<String>,
        output: Output,
    ) -> Result<Vec<GroupResult>, Failure> {
        let groups = self.groups(cluster, None).await?;
        let error = |id: &str| {
            let state = groups.iter().find(|group| group.group_id == id).map(|group| group.group_state.as_str());
            let (class, message) = self.obstacle(id, state)?;
            Some(if output == Output::Json { message } else { format!("{class}Exception: {message}") })
        };
        Ok(ids.into_iter().map(|id| (id.clone(), error(&id))).collect())
    }

    /// Returns the exception and the message of Kafka's tool if it does not delete a group in this state.
    fn obstacle(self, id: &str, state: Option<&str>) -> Option<(&'static str, String)> {
        let title = listing::type_name(self.name());
        Some(match (state, self) {
            (Some("Empty"), _) => return None,
            (Some("Dead"), _) => ("java.lang.IllegalState", format!("{title} group '{id}' group state is DEAD.")),
            (Some(_), _) => {
                ("org.apache.kafka.common.errors.GroupNotEmpty", format!("{title} group '{id}' is not EMPTY."))
            }
            (None, GroupKind::Share) => {
                ("org.apache.kafka.common.errors.GroupIdNotFound", format!("Group '{id}' is not a share group."))
            }
            (None, GroupKind::Streams) => {
                ("java.lang.IllegalArgument", format!("Group '{id}' does not exist or is not a streams group."))
            }
        })
    }

    /// Prints the results of a deletion.
    pub fn print_deletion(self, results: &[GroupResult], output: Output) -> Result<(), Failure> {
        match output {
            Output::Json => deletion_results::print_json(&deletion_results::group_table(results), &mut stdout()),
            Output::Text => print(deletion_results::group_lines(self.name(), results)),
        }
    }
}

/// Deletes the groups without an error, and adds the new errors. Sorts the results in the order of Kafka's tools.
pub async fn delete(cluster: &mut Cluster, results: &mut [GroupResult], output: Output) {
    let mut work = Work::of("deleting groups", results.len());
    for (id, error) in results.iter_mut().filter(|(_, error)| error.is_none()) {
        *error = work.step(cluster.delete_group(id)).await.err().map(|error| reason(&error, output));
    }
    sort_as_java_map(results, DEFAULT_CAPACITY, |(id, _)| name_hash(id));
}

fn state_lines(groups: &[ListedGroup]) -> Vec<String> {
    let id_width = width(groups.iter().map(|group| group.group_id.as_str()), DEFAULT_WIDTH);
    let rows = groups.iter().map(|group| (group.group_id.as_str(), group.group_state.as_str()));
    [("GROUP", "STATE")].into_iter().chain(rows).map(|(id, state)| line(&[(id, id_width), (state, 0)])).collect()
}

/// Prints the cause of a group's last rebalance on standard error, so that standard output stays equal to that of
/// Kafka's tool.
pub async fn print_last_rebalance(cluster: &mut Cluster, id: &str) -> Result<(), Failure> {
    if let Some(rebalance) = cluster.last_rebalance(id).await.map_err(failure)? {
        say(format_args!("\n{}", describe::rebalance_message(&rebalance)));
    }
    Ok(())
}

/// Returns the description of a group, or `None` if no group of that type has the id.
pub fn if_found<T>(described: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match described {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(None),
        described => described.map(Some),
    }
}

/// Converts an error of the cluster. The message starts with the name of Kafka's exception.
pub fn failure(error: ClientError) -> Failure {
    Failure::Failed(exceptions::exception(&error))
}

/// Prints lines on standard output.
pub fn print(lines: impl IntoIterator<Item = impl std::fmt::Display>) -> Result<(), Failure> {
    Ok(stdout().write_lines(lines)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_group_of_the_same_type_can_be_deleted() {
        let message = |kind: GroupKind, state| kind.obstacle("g", state).map(|(_, message)| message);
        assert_eq!(message(GroupKind::Share, Some("Empty")), None);
        assert_eq!(message(GroupKind::Share, None).unwrap(), "Group 'g' is not a share group.");
        assert_eq!(message(GroupKind::Streams, Some("NotReady")).unwrap(), "Streams group 'g' is not EMPTY.");
    }
}

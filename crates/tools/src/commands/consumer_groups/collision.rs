//! The lines that `--describe` adds on standard error: a second application with its remedy, and the reservation of the
//! group.

use std::collections::BTreeSet;

use admin::groups::reservation::{conditions, reservation_of};
use admin::groups::{report_of, reports_of};
use client::{ClientError, Cluster};
use diagnostics::{GroupIdCollision, NameReport};
use text::{escaped, shell_word};

use super::flags::General;
use crate::scripts::is_called_as_script;
use crate::terminal::failure::say_text;

const MISSED: &str = "Each has missed the records that the other has read. If it can safely repeat its own records too, stop it, and rewind its group.\n     \
    The next commands count the records. Add --execute to rewind. For the second application, name its new group.";
const TO_ARRIVAL: &str =
    "If the group had no lag when the second joined, and the two never met before, rewind to that time:";
const TO_EARLIEST: &str = "Only this is sure to recover all records, but it repeats the whole history:";

/// Prints the findings and the reservations of some groups.
/// A failure prints nothing, because the description is complete without them.
pub async fn explain(cluster: &mut Cluster, ids: &BTreeSet<String>, general: &General) {
    if is_called_as_script() {
        return;
    }

    let reports = match ids.first() {
        Some(id) if ids.len() == 1 => report_of(cluster, id).await.map(Vec::from_iter),
        Some(_) => all_reports(cluster).await,
        None => return,
    };
    for report in reports.unwrap_or_default().iter().filter(|report| ids.contains(&report.group)) {
        for line in lines(report, &general.broker_flags()).iter() {
            say_text(line);
        }
    }
}

/// Whether a group has a reservation that [`explain`] prints.
pub async fn is_reserved(cluster: &mut Cluster, id: &str) -> bool {
    !is_called_as_script() && matches!(report_of(cluster, id).await, Ok(Some(it)) if reservation_of(&it).is_some())
}

async fn all_reports(cluster: &mut Cluster) -> Result<Vec<NameReport>, ClientError> {
    let mut reports = Vec::new();
    for broker in cluster.metadata(Some(&[]), false).await?.brokers {
        reports.extend(reports_of(&cluster.node(broker.node_id).await?, "").await?);
    }
    Ok(reports)
}

fn lines(report: &NameReport, broker_flags: &str) -> Vec<String> {
    let id = escaped(&report.group);
    let reserved = reservation_of(report).map(|it| format!("\nGroup {id} is reserved for {}", conditions(it)));
    let Some(collision) = &report.collision else { return Vec::from_iter(reserved) };

    let GroupIdCollision { rule, evidence, first, second, .. } = collision;
    let heading = if collision.is_warning {
        format!("\nWarning: two applications share group {id} (rule {rule}). {evidence}")
    } else {
        format!("\nNote on group {id}: {evidence} If they are two applications, they need two groups.")
    };
    let mut lines = vec![heading, format!("  first:  {first}"), format!("  second: {second}")];
    if collision.is_warning {
        lines.extend(steps(report, collision, broker_flags));
    }
    lines.extend(reserved);
    lines
}

fn steps(report: &NameReport, collision: &GroupIdCollision, broker_flags: &str) -> Vec<String> {
    let command = |words: Vec<String>| {
        let words: Vec<_> = words.iter().map(|word| shell_word(word)).collect();
        format!("\n     yeoul groups {}{broker_flags}", words.join(" "))
    };

    let separation = collision.separation(&report.group, report.has_offsets);
    let steps = [
        separation
            .copy
            .map(|copy| format!("Stop the second application, and copy the offsets to a new group:{}", command(copy))),
        Some(format!(
            "Run the first application as before, and the second with group.id={}",
            escaped(&separation.new_group)
        )),
        separation.reserve.map(|reserve| format!("Reserve the name for the first application:{}", command(reserve))),
        separation.rewind.is_some().then(|| MISSED.to_owned()),
        separation.rewind_to_arrival.map(|rewind| format!("{TO_ARRIVAL}{}", command(rewind))),
        separation.rewind.map(|rewind| format!("{TO_EARLIEST}{}", command(rewind))),
    ];

    let numbered = steps.into_iter().flatten().zip(1..).map(|(step, number)| format!("  {number}. {step}"));
    ["To separate them:".to_owned()].into_iter().chain(numbered).collect()
}

#[cfg(test)]
mod tests {
    use diagnostics::{CollisionKind, Side};

    use super::*;

    #[test]
    fn a_hostile_group_id_reaches_neither_the_terminal_nor_the_shell() {
        let side = |name: &str| Side { name: Some(name.to_owned()), client_id: name.to_owned(), ..Side::default() };
        let collision = Some(GroupIdCollision::new(CollisionKind::Names, side("billing"), side("audit")));
        let report = NameReport { group: "-\u{1b};".to_owned(), collision, has_offsets: true, ..NameReport::default() };
        let text = lines(&report, "").join(" ").replace('\n', " ");
        assert!(!text.contains(char::is_control), "{text}");
        assert!(text.contains(r"reserve $'--group=-\033;' --adopt --owner billing --client-id 'billing*'"), "{text}");
    }
}

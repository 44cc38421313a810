//! Reserves the name of a group, so that its coordinator rejects other applications.

use std::collections::BTreeSet;

use client::{Cluster, ConfigResource, ConfigResourceType};
use coordinator::Reservation;
use diagnostics::{Member, NameReport};
use text::escaped;
use thiserror::Error;

use super::report_of;
use crate::Failure;

/// A requested change of a reservation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The id of the group, which need not exist.
    pub group: String,
    /// The values of [`Reservation::SETTINGS`]. A release has at most an owner.
    pub values: [Option<String>; 4],
    /// The kind of the change.
    pub mode: Mode,
}

/// The kind of a [`Change`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Reserves an unused name.
    Reserve,
    /// Reserves a name, also if its group has members or offsets.
    Adopt,
    /// Ends a reservation.
    Release,
}

/// A change and its effect.
pub struct Plan {
    /// The change.
    pub change: Change,
    /// The members that are not known to meet the conditions, each with the reason.
    pub rejected: Vec<(Member, String)>,
}

/// Why a reservation must not change.
#[derive(Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error(
        "Only Yeoul has reservations. On Apache Kafka, protect the group with ACLs. In a rolling upgrade, wait for its end."
    )]
    Unsupported,
    #[error("Group {} is reserved for {conditions}", escaped(.group))]
    OtherOwner { group: String, conditions: String },
    #[error("Group {0} has no reservation, so nothing has changed. Check the name.")]
    NotReserved(String),
    #[error(
        "Group {0} is in use: it has members or offsets.{1}\n\
         If the group is yours, add --adopt. It first lists the members that it would reject."
    )]
    InUse(String, String),
    #[error("Nothing has changed, because the reservation would reject a member that has just joined. Try again.")]
    Outdated,
}

/// Checks a change against its group.
pub async fn plan(cluster: &mut Cluster, change: Change) -> Result<Plan, Failure<Refusal>> {
    // This request also waits until the coordinator has loaded the group.
    cluster.group_offsets(&change.group).await?;
    let group = report_of(cluster, &change.group).await?.ok_or(Failure::Refused(Refusal::Unsupported))?;
    change.check(&group).map_err(Failure::Refused)?;
    Ok(Plan { rejected: change.rejected(&group.members), change })
}

/// Stores the change, unless it now rejects a client that its plan does not name.
pub async fn apply(cluster: &mut Cluster, previewed: &Plan) -> Result<(), Failure<Refusal>> {
    let change = &previewed.change;
    if !plan(cluster, change.clone()).await?.rejected_clients().is_subset(&previewed.rejected_clients()) {
        return Err(Failure::Refused(Refusal::Outdated));
    }

    let values = if change.mode == Mode::Release { Default::default() } else { change.values.clone() };
    let settings: Vec<_> = Reservation::SETTINGS.map(str::to_owned).into_iter().zip(values).collect();
    let resource = ConfigResource { kind: ConfigResourceType::Group, name: change.group.clone() };
    Ok(cluster.alter_configs(&resource, &settings).await?)
}

impl Plan {
    /// Returns the client ids and the hosts of the rejected members. Unlike a member id, they survive a restart.
    pub fn rejected_clients(&self) -> BTreeSet<(&str, &str)> {
        self.rejected.iter().map(|(member, _)| (&*member.client_id, &*member.host)).collect()
    }
}

impl Change {
    /// Returns the owner and the conditions. `None` without an owner.
    pub fn wanted(&self) -> Option<Reservation<'_>> {
        Reservation::new(self.values.each_ref().map(Option::as_deref))
    }

    fn check(&self, group: &NameReport) -> Result<(), Refusal> {
        let id = escaped(&self.group);
        let current = reservation_of(group);
        let wanted = self.wanted();

        if let (Some(current), Some(wanted)) = (current, wanted)
            && wanted.owner != current.owner
        {
            return Err(Refusal::OtherOwner { group: self.group.clone(), conditions: conditions(current) });
        }
        // The list is empty if the user may not read the settings.
        if self.mode == Mode::Release && !group.reservation.is_empty() && group.reservation.iter().all(Option::is_none)
        {
            return Err(Refusal::NotReserved(id));
        }
        if self.mode != Mode::Reserve || current == wanted || (group.members.is_empty() && !group.has_offsets) {
            return Ok(());
        }

        let members = group.members.iter().map(|member| format!("\n  member {}", member_text(member)));
        let offsets = group.topics.iter().map(|topic| format!("\n  offsets for topic {topic}"));
        Err(Refusal::InUse(id, members.chain(offsets).collect()))
    }

    /// Returns the members that the reservation would reject, each with the reason.
    fn rejected(&self, members: &[Member]) -> Vec<(Member, String)> {
        if self.mode == Mode::Release {
            return Vec::new();
        }
        let Some(wanted) = self.wanted() else { return Vec::new() };

        let reason = |member: &Member| {
            let mismatch = wanted.mismatch(Some(&member.client_id), member.principal.as_deref(), &member.host);
            let is_unknown = member.principal.is_none() && !wanted.principals.is_empty();
            let unknown = is_unknown.then(|| "the coordinator does not know its principal yet".to_owned());
            mismatch.map(|setting| format!("it does not match {setting}")).or(unknown)
        };
        members.iter().filter_map(|member| Some((member.clone(), reason(member)?))).collect()
    }
}

/// Returns the reservation in a report.
pub fn reservation_of(report: &NameReport) -> Option<Reservation<'_>> {
    Reservation::new(std::array::from_fn(|index| report.reservation.get(index)?.as_deref()))
}

/// Returns the owner and the conditions, as the end of a sentence.
pub fn conditions(Reservation { owner, client_ids, principals, hosts }: Reservation<'_>) -> String {
    let lists = [("client id", client_ids), ("principal", principals), ("host", hosts)].into_iter();
    let given: Vec<_> =
        lists.filter(|(_, list)| !list.is_empty()).map(|(noun, list)| format!("{noun} {list}")).collect();
    if given.is_empty() {
        return escaped(&format!("{owner}. It has no condition, so it admits all clients."));
    }
    escaped(&format!("{owner}. It admits only clients with {}.", given.join(" and ")))
}

/// Describes a member in a line.
pub fn member_text(member: &Member) -> String {
    let principal = member.principal.as_deref().unwrap_or("unknown principal");
    escaped(&format!("{} on {} ({principal})", member.client_id, member.host))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(owner: &str, adopt: bool) -> Change {
        let values = [Some(owner.to_owned()), None, Some("User:billing".to_owned()), None];
        Change { group: "g".to_owned(), values, mode: if adopt { Mode::Adopt } else { Mode::Reserve } }
    }

    fn member(principal: Option<&str>) -> Member {
        Member { client_id: "a\u{1b}".to_owned(), principal: principal.map(str::to_owned), ..Member::default() }
    }

    #[test]
    fn a_group_in_use_needs_adopt_and_a_group_of_another_owner_is_refused() {
        let running = NameReport { members: vec![member(None)], ..NameReport::default() };
        assert!(change("payments", false).check(&running).unwrap_err().to_string().contains(r"member a\u{1b} on"));
        assert_eq!(change("payments", true).check(&running), Ok(()));
        let reserved = NameReport { reservation: change("payments", false).values.into(), ..running };
        assert_eq!(change("payments", false).check(&reserved), Ok(()));
        assert!(change("audit", true).check(&reserved).unwrap_err().to_string().contains("reserved for payments"));
    }

    #[test]
    fn a_release_needs_a_reservation() {
        let release = Change { mode: Mode::Release, values: Default::default(), ..change("payments", false) };
        let report = |values: [Option<String>; 4]| NameReport { reservation: values.into(), ..NameReport::default() };
        assert!(release.check(&report(Default::default())).unwrap_err().to_string().contains("no reservation"));
        assert_eq!(release.check(&report(change("payments", false).values)), Ok(()));
    }

    #[test]
    fn the_preview_lists_a_member_whose_principal_is_unknown() {
        let members = [member(Some("User:billing")), member(Some("User:audit")), member(None)];
        let rejected = change("payments", true).rejected(&members);
        assert!(rejected.iter().map(|(member, _)| member).eq(&members[1..]));
    }
}

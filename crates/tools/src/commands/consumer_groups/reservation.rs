//! `--reserve`, `--adopt` and `--release`: keeps other applications out of a group.
//! `docs/how-to/develop/group-collisions.md` describes them.

use std::io::Write;

use clap::Args;
use client::{Cluster, ConfigResource, ConfigResourceType};
use coordinator::Reservation;
use diagnostics::{Member, NameReport};
use serde_json::json;
use text::{escaped, shell_word};

use super::collision;
use super::flags::{self, General, ResetFlags, usage};
use crate::terminal::failure::{Failure, say};
use crate::terminal::output::Print;
use crate::terminal::table::Output;

const HEADING: &str = "Reservations";

/// The flags of reservations.
#[derive(Args, Debug, Default)]
pub struct ReservationFlags {
    /// Reserve an unused group name, so that the coordinator rejects other clients
    #[arg(long, help_heading = "Actions")]
    pub reserve: bool,
    /// End a reservation
    #[arg(long, help_heading = "Actions")]
    pub release: bool,
    /// Reserve a group that has members or offsets. If that rejects a member, it needs --execute
    #[arg(long, help_heading = HEADING)]
    pub adopt: bool,
    /// The team or application that owns the group
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    pub owner: Option<String>,
    /// Admit only these client ids; * stands for any characters
    #[arg(long, value_name = "PATTERN", help_heading = HEADING)]
    pub client_id: Vec<String>,
    /// Admit only these principals
    #[arg(long, value_name = "User:NAME", help_heading = HEADING)]
    pub principal: Vec<String>,
    /// Admit only these IP addresses or ranges
    #[arg(long, value_name = "ADDRESS[/BITS]", help_heading = HEADING)]
    pub host: Vec<String>,
}

/// A requested change of a reservation.
#[derive(Debug, PartialEq, Eq)]
pub struct Change {
    group: String,
    /// The values of [`Reservation::SETTINGS`]. A release has at most an owner.
    values: [Option<String>; 4],
    is_release: bool,
    adopts: bool,
    execute: bool,
    dry_run: bool,
}

impl ReservationFlags {
    /// Whether the flags request an action.
    pub fn is_action(&self) -> bool {
        self.reserve || self.adopt || self.release
    }

    /// Rejects conditions without `--reserve`.
    pub fn check(&self) -> Result<(), Failure> {
        let is_unused = |values: &[String]| !values.is_empty() && !self.reserve && !self.adopt;
        flags::check_apart(("release", self.release), &[("reserve", self.reserve), ("adopt", self.adopt)])?;
        flags::check_available(&[
            ("owner", self.owner.is_some() && !self.is_action()),
            ("client-id", is_unused(&self.client_id)),
            ("principal", is_unused(&self.principal)),
            ("host", is_unused(&self.host)),
        ])
    }

    pub fn change(&self, groups: &[String], run: &ResetFlags) -> Result<Change, Failure> {
        let [group] = groups else { return usage("A reservation needs exactly one --group.") };
        let owner = self.owner.as_deref().map(str::trim).filter(|owner| !owner.is_empty()).map(str::to_owned);
        if owner.is_none() && !self.release {
            return usage("--reserve needs --owner with the name of a team or an application.");
        }

        if let Some(name) = self.principal.iter().find(|name| !name.contains([':', '*'])) {
            return usage(format!(
                "A principal starts with its type. Write --principal {}.",
                shell_word(&format!("User:{name}"))
            ));
        }
        if let Some((kind, name)) =
            self.principal.iter().filter_map(|it| it.split_once(':')).find(|(kind, _)| is_misspelled(kind))
        {
            let right = shell_word(&format!("User:{name}"));
            return usage(format!("No client has a principal of the type {kind}. Write --principal {right}."));
        }
        if [&self.client_id, &self.principal, &self.host].into_iter().flatten().any(|value| value.trim().is_empty()) {
            return usage(
                "--client-id, --principal and --host need a value. An empty condition would admit all clients.",
            );
        }
        run.check_not_both()?;

        let list =
            |values: &[String], separator| (!values.is_empty()).then(|| values.join(separator).trim().to_owned());
        Ok(Change {
            group: group.clone(),
            values: [owner, list(&self.client_id, ","), list(&self.principal, ";"), list(&self.host, ",")],
            is_release: self.release,
            adopts: self.adopt,
            execute: run.execute,
            dry_run: run.dry_run,
        })
    }
}

fn is_misspelled(principal_type: &str) -> bool {
    principal_type != "User" && principal_type.eq_ignore_ascii_case("User")
}

/// Checks a change against its group, and stores it unless it is a preview.
pub async fn run(
    cluster: &mut Cluster,
    change: &Change,
    general: &General,
    out: &mut impl Write,
) -> Result<(), Failure> {
    // This request also waits until the coordinator has loaded the group.
    cluster.group_offsets(&change.group).await?;
    let Some(group) = collision::report_of(cluster, &change.group).await? else {
        return Err(Failure::failed("Only Yeoul has reservations. On Apache Kafka, protect the group with ACLs."));
    };
    change.check(&group, &general.broker_flags()).map_err(Failure::Failed)?;
    for hint in change.hints() {
        say(format_args!("{hint}"));
    }

    let rejected = change.rejected(&group.members);
    let executes = !change.dry_run && (change.execute || rejected.is_empty());
    if executes {
        let values = if change.is_release { Default::default() } else { change.values.clone() };
        let settings: Vec<_> = Reservation::SETTINGS.map(str::to_owned).into_iter().zip(values).collect();
        let resource = ConfigResource { kind: ConfigResourceType::Group, name: change.group.clone() };
        cluster.alter_configs(&resource, &settings).await?;
    }

    match general.form.output {
        Output::Json => Ok(writeln!(out, "{}", change.json(&rejected, executes))?),
        Output::Text => Ok(out.write_lines(change.lines(&rejected, executes))?),
    }
}

impl Change {
    fn wanted(&self) -> Option<Reservation<'_>> {
        Reservation::new(self.values.each_ref().map(Option::as_deref))
    }

    /// Warns of names that look like regular expressions or patterns.
    /// They are valid, because a name can contain any character.
    fn hints(&self) -> impl Iterator<Item = String> {
        let is_regex = |list: &&String| list.contains(".*") || list.contains(['^', '$', '[', '|', '+', '?']);
        let of_pattern = |list: &String| {
            format!(
                "Warning: {} is not read as a regular expression. Only * is special, and stands for any characters, as in billing-*.",
                escaped(list)
            )
        };
        let of_group = self
            .group
            .contains('*')
            .then(|| "Warning: --group names a single group, and * is a part of that name.".to_owned());
        self.values[1..=2].iter().flatten().filter(is_regex).map(of_pattern).chain(of_group)
    }

    /// Returns the reason why the change must not happen.
    fn check(&self, group: &NameReport, broker_flags: &str) -> Result<(), String> {
        let id = escaped(&self.group);
        let current = collision::reservation_of(group);
        let wanted = self.wanted();

        if let (Some(current), Some(wanted)) = (current, wanted)
            && wanted.owner != current.owner
        {
            let release = format!("yeoul groups release{broker_flags} --group={}", shell_word(&self.group));
            let conditions = collision::conditions(current);
            return Err(format!("Group {id} is reserved for {conditions}\nIts owner can end that with: {release}"));
        }
        // The list is empty if the user may not read the settings.
        if self.is_release && !group.reservation.is_empty() && group.reservation.iter().all(Option::is_none) {
            return Err(format!("Group {id} has no reservation, so nothing has changed. Check the name."));
        }
        if self.is_release || self.adopts || current == wanted || (group.members.is_empty() && !group.has_offsets) {
            return Ok(());
        }

        let members = group.members.iter().map(|member| format!("\n  member {}", member_text(member)));
        let offsets = group.topics.iter().map(|topic| format!("\n  offsets for topic {topic}"));
        let users: String = members.chain(offsets).collect();
        let remedy = "If the group is yours, add --adopt. It first lists the members that it would reject.";
        Err(format!("Group {id} is in use: it has members or offsets.{users}\n{remedy}"))
    }

    /// Returns the members that the reservation would reject, each with the reason.
    fn rejected<'a>(&self, members: &'a [Member]) -> Vec<(&'a Member, String)> {
        if self.is_release {
            return Vec::new();
        }
        let Some(wanted) = self.wanted() else { return Vec::new() };

        let reason = |member: &Member| {
            let mismatch = wanted.mismatch(Some(&member.client_id), member.principal.as_deref(), &member.host);
            let is_unknown = member.principal.is_none() && !wanted.principals.is_empty();
            let unknown = is_unknown.then(|| "the coordinator does not know its principal yet".to_owned());
            mismatch.map(|setting| format!("it does not match {setting}")).or(unknown)
        };
        members.iter().filter_map(|member| Some((member, reason(member)?))).collect()
    }

    fn lines(&self, rejected: &[(&Member, String)], is_executed: bool) -> Vec<String> {
        let id = escaped(&self.group);
        let verb = if is_executed { "is" } else { "would be" };
        let mut lines = Vec::new();
        if !rejected.is_empty() {
            lines.push("The reservation rejects these members:".to_owned());
        }
        lines.extend(rejected.iter().map(|(member, reason)| format!("  {}: {reason}", member_text(member))));
        lines.push(match self.wanted() {
            Some(wanted) if !self.is_release => {
                format!("Group {id} {verb} reserved for {}", collision::conditions(wanted))
            }
            _ => format!("Group {id} {verb} open to all clients."),
        });
        if !is_executed {
            lines.push("Nothing has changed. Add --execute to apply this.".to_owned());
        }
        lines
    }

    fn json(&self, rejected: &[(&Member, String)], is_executed: bool) -> serde_json::Value {
        let [owner, client_ids, principals, hosts] = &self.values;
        let rejected = rejected.iter().map(|(member, reason)| {
            let Member { member_id, client_id, host, principal, .. } = member;
            json!({"consumerId": member_id, "clientId": client_id, "host": host, "principal": principal, "reason": reason})
        });
        json!({
            "group": self.group, "action": if self.is_release { "release" } else { "reserve" }, "executed": is_executed,
            "owner": owner, "clientIds": client_ids, "principals": principals, "hosts": hosts,
            "rejectedMembers": rejected.collect::<Vec<_>>(),
        })
    }
}

fn member_text(member: &Member) -> String {
    let principal = member.principal.as_deref().unwrap_or("unknown principal");
    escaped(&format!("{} on {} ({principal})", member.client_id, member.host))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(owner: &str, adopt: bool) -> Change {
        let (owner, principal) = (Some(owner.to_owned()), vec!["User:billing".to_owned()]);
        let flags = ReservationFlags { reserve: true, adopt, owner, principal, ..ReservationFlags::default() };
        flags.change(&["g".to_owned()], &ResetFlags::default()).unwrap()
    }

    fn member(principal: Option<&str>) -> Member {
        Member { client_id: "a\u{1b}".to_owned(), principal: principal.map(str::to_owned), ..Member::default() }
    }

    #[test]
    fn a_group_in_use_needs_adopt_and_a_group_of_another_owner_is_refused() {
        let running = NameReport { members: vec![member(None)], ..NameReport::default() };
        assert!(change("payments", false).check(&running, "").unwrap_err().contains(r"member a\u{1b} on"));
        assert_eq!(change("payments", true).check(&running, ""), Ok(()));
        let reserved = NameReport { reservation: change("payments", false).values.into(), ..running };
        assert_eq!(change("payments", false).check(&reserved, ""), Ok(()));
        assert!(change("audit", true).check(&reserved, "").unwrap_err().contains("reserved for payments"));
    }

    #[test]
    fn a_regular_expression_gets_a_hint_and_a_principal_in_lower_case_is_refused() {
        let change = |client_id: &str, principal: &str| {
            let (owner, client_id, principal) =
                (Some("o".to_owned()), vec![client_id.to_owned()], vec![principal.to_owned()]);
            let flags = ReservationFlags { reserve: true, owner, client_id, principal, ..ReservationFlags::default() };
            flags.change(&["g".to_owned()], &ResetFlags::default()).map(|change| change.hints().count())
        };
        assert_eq!([change("billing-*", "User:bob"), change("billing-.*", "User:bob")], [Ok(0), Ok(1)]);
        assert!(matches!(change("billing-*", "user:bob"), Err(Failure::Usage(text)) if text.contains("User:bob")));
    }

    #[test]
    fn a_release_needs_a_reservation() {
        let release = Change { is_release: true, values: Default::default(), ..change("payments", false) };
        let report = |values: [Option<String>; 4]| NameReport { reservation: values.into(), ..NameReport::default() };
        assert!(release.check(&report(Default::default()), "").unwrap_err().contains("no reservation"));
        assert_eq!(release.check(&report(change("payments", false).values), ""), Ok(()));
    }

    #[test]
    fn the_preview_lists_a_member_whose_principal_is_unknown() {
        let members = [member(Some("User:billing")), member(Some("User:audit")), member(None)];
        let rejected = change("payments", true).rejected(&members);
        assert!(rejected.iter().map(|(member, _)| *member).eq(&members[1..]));
    }
}

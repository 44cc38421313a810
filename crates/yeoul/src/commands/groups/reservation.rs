//! `--reserve`, `--adopt` and `--release`: keeps other applications out of a group.
//! `docs/how-to/develop/consumer-groups.md#reserve-a-name` describes them.

use std::io::Write;

use admin::groups::reservation::{self, Change, Mode, Plan, Refusal, conditions, member_text};
use clap::Args;
use diagnostics::Member;
use serde_json::json;
use text::{escaped, shell_word};
use yeoul_tools::consumer_groups::ConsumerGroupsArgs;
use yeoul_tools::consumer_groups::flags::{self, ResetFlags, usage};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::table::Output;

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
        let values = [owner, list(&self.client_id, ","), list(&self.principal, ";"), list(&self.host, ",")];
        let mode = match self {
            ReservationFlags { release: true, .. } => Mode::Release,
            ReservationFlags { adopt: true, .. } => Mode::Adopt,
            _ => Mode::Reserve,
        };
        Ok(Change { group: group.clone(), values, mode })
    }
}

fn is_misspelled(principal_type: &str) -> bool {
    principal_type != "User" && principal_type.eq_ignore_ascii_case("User")
}

/// Checks a change against its group, and stores it unless it is a preview.
pub async fn run(change: Change, args: &ConsumerGroupsArgs, out: &mut impl Write) -> Result<(), Failure> {
    let cluster = &mut args.general.connect().await?;
    let failed = |failure| match failure {
        admin::Failure::Refused(Refusal::OtherOwner { ref group, .. }) => {
            let release = format!("yeoul groups release{} --group={}", args.general.broker_flags(), shell_word(group));
            Failure::Failed(format!("{failure}\nIts owner can end that with: {release}"))
        }
        _ => Failure::failed(failure),
    };

    let plan = reservation::plan(cluster, change).await.map_err(failed)?;
    for hint in hints(&plan.change) {
        say(format_args!("{hint}"));
    }
    let executes = !args.reset.dry_run && (args.reset.execute || plan.rejected.is_empty());
    if executes {
        reservation::apply(cluster, &plan).await.map_err(failed)?;
    }

    match args.general.form.output {
        Output::Json => Ok(writeln!(out, "{}", json(&plan, executes))?),
        Output::Text => Ok(out.write_lines(lines(&plan, executes))?),
    }
}

/// Warns of names that look like regular expressions or patterns.
/// They are valid, because a name can contain any character.
fn hints(change: &Change) -> impl Iterator<Item = String> {
    let is_regex = |list: &&String| list.contains(".*") || list.contains(['^', '$', '[', '|', '+', '?']);
    let of_pattern = |list: &String| {
        format!(
            "Warning: {} is not read as a regular expression. Only * is special, and stands for any characters, as in billing-*.",
            escaped(list)
        )
    };
    let of_group = "Warning: --group names a single group, and * is a part of that name.";
    let of_group = change.group.contains('*').then(|| of_group.to_owned());
    change.values[1..=2].iter().flatten().filter(is_regex).map(of_pattern).chain(of_group)
}

fn lines(Plan { change, rejected }: &Plan, is_executed: bool) -> Vec<String> {
    let id = escaped(&change.group);
    let verb = if is_executed { "is" } else { "would be" };
    let mut lines = Vec::new();
    if !rejected.is_empty() {
        lines.push("The reservation rejects these members:".to_owned());
    }
    lines.extend(rejected.iter().map(|(member, reason)| format!("  {}: {reason}", member_text(member))));
    lines.push(match change.wanted() {
        Some(wanted) if change.mode != Mode::Release => {
            format!("Group {id} {verb} reserved for {}", conditions(wanted))
        }
        _ => format!("Group {id} {verb} open to all clients."),
    });
    if !is_executed {
        lines.push("Nothing has changed. Add --execute to apply this.".to_owned());
    }
    lines
}

fn json(Plan { change, rejected }: &Plan, is_executed: bool) -> serde_json::Value {
    let [owner, client_ids, principals, hosts] = &change.values;
    let rejected = rejected.iter().map(|(member, reason)| {
        let Member { member_id, client_id, host, principal, .. } = member;
        json!({"consumerId": member_id, "clientId": client_id, "host": host, "principal": principal, "reason": reason})
    });
    let action = if change.mode == Mode::Release { "release" } else { "reserve" };
    json!({
        "group": change.group, "action": action, "executed": is_executed,
        "owner": owner, "clientIds": client_ids, "principals": principals, "hosts": hosts,
        "rejectedMembers": rejected.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_regular_expression_gets_a_hint_and_a_principal_in_lower_case_is_refused() {
        let change = |client_id: &str, principal: &str| {
            let (owner, client_id, principal) =
                (Some("o".to_owned()), vec![client_id.to_owned()], vec![principal.to_owned()]);
            let flags = ReservationFlags { reserve: true, owner, client_id, principal, ..ReservationFlags::default() };
            flags.change(&["g".to_owned()], &ResetFlags::default()).map(|change| hints(&change).count())
        };
        assert_eq!([change("billing-*", "User:bob"), change("billing-.*", "User:bob")], [Ok(0), Ok(1)]);
        assert!(matches!(change("billing-*", "user:bob"), Err(Failure::Usage(text)) if text.contains("User:bob")));
    }
}

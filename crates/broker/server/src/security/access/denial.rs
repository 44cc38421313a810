//! The log line for a denied request. Clients choose its names, and operators copy its command into a shell.

use std::fmt;

use authorizer::{Check, Operation, ResourceType, Verdict, WILDCARD, WILDCARD_PRINCIPAL};
use text::{printable, shell_word};

/// A check that has failed.
pub(super) struct Denial<'a> {
    pub(super) principal: &'a str,
    pub(super) check: Check,
    pub(super) name: &'a str,
    pub(super) verdict: Verdict,
}

impl Denial<'_> {
    /// Returns the operator's next step. `None` if a command with these names would be unreadable, or would allow more
    /// than this request.
    pub(super) fn hint(&self) -> Option<String> {
        if self.check.operation == Operation::ClusterAction {
            return Some(
                "only the nodes of the cluster need this permission: add their principals to super.users".to_owned(),
            );
        }
        let command = "yeoul acls --bootstrap-server HOST:PORT";
        let resource = self.resource_option()?;
        if self.verdict == Verdict::Denied {
            let pattern =
                if self.check.resource == ResourceType::Cluster { "" } else { " --resource-pattern-type match" };
            return Some(format!("an ACL denies it; to find that ACL, run: {command} --list {resource}{pattern}"));
        }
        let principal = hint_argument(self.principal)?;
        let operation = self.check.operation;
        Some(format!(
            "to allow it, run: {command} --add --allow-principal {principal} --operation {operation:?} {resource}"
        ))
    }

    fn resource_option(&self) -> Option<String> {
        let option = match self.check.resource {
            ResourceType::Topic if self.check.is_on_any => return Some("--topic TOPIC".to_owned()),
            ResourceType::Topic => "--topic",
            ResourceType::Group => "--group",
            ResourceType::TransactionalId => "--transactional-id",
            ResourceType::DelegationToken => "--delegation-token",
            ResourceType::User => "--user-principal",
            _ => return Some("--cluster".to_owned()),
        };
        Some(format!("{option} {}", hint_argument(self.name)?))
    }
}

impl fmt::Display for Denial<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resource = self.check.resource.name().to_lowercase().replace('_', " ");
        write!(
            formatter,
            "denied a request: {} lacks the permission {:?} on ",
            printable(self.principal),
            self.check.operation
        )?;
        match self.check.resource {
            ResourceType::Cluster => formatter.write_str("the cluster"),
            _ if self.check.is_on_any => write!(formatter, "any {resource}"),
            _ => write!(formatter, "the {resource} `{}`", printable(self.name)),
        }
    }
}

/// Quotes a name for a shell. `None` for a wildcard, and for a name that the log or the tool would change or read as an
/// option.
fn hint_argument(name: &str) -> Option<String> {
    let is_special = [WILDCARD, WILDCARD_PRINCIPAL].contains(&name) || name.starts_with('-');
    // A log in JSON adds backslashes, which would break the quoting of these characters.
    let needs_backslash = name.contains(['\'', '"', '\\']);
    // `printable` also changes an empty name, and one that starts or ends with a space, which the tool would trim.
    if is_special || needs_backslash || printable(name) != name {
        return None;
    }
    Some(shell_word(name))
}

#[cfg(test)]
mod tests {
    use authorizer::checks;

    use super::*;

    fn denial(name: &str) -> Denial<'_> {
        Denial { principal: "User:CN=a,O=b", check: checks::join_group::GROUP, name, verdict: Verdict::NotAllowed }
    }

    #[test]
    fn the_hint_quotes_names_for_the_shell() {
        let hint = denial("$(reboot)").hint().unwrap();
        assert!(hint.ends_with("--add --allow-principal User:CN=a,O=b --operation Read --group '$(reboot)'"), "{hint}");
    }

    #[test]
    fn a_client_cannot_forge_log_lines_or_suggest_a_wider_permission() {
        for name in ["*", " *", "a\nb", "a' --cluster '", "--cluster", "a\\", &"a".repeat(30_000)] {
            let line = denial(name).to_string();
            assert!(denial(name).hint().is_none() && !line.contains('\n') && line.len() < 400, "{line}");
        }
    }
}

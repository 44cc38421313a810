//! Finds ACLs that the cluster accepts although they match no request. A denial with such a mistake protects nothing.

use std::net::IpAddr;

use authorizer::{Permission, ResourceType, WILDCARD, is_valid_range};
use protocol::UserGroups;

use super::entries::{Entry, Pattern};

/// Returns a warning for each mistake in an ACL, and for the limit of a denial for a group.
pub fn warnings(pattern: &Pattern, entry: &Entry) -> Vec<String> {
    let Entry { principal, permission, .. } = entry;
    let mut warnings = mistakes(pattern, entry);
    if is_group(principal) && *permission == Permission::Deny {
        warnings.push(format!(
            "The denial for `{principal}` stops only OAuth logins, on nodes with yeoul.sasl.oauthbearer.groups.claim."
        ));
    }
    warnings
}

/// Returns each reason why an ACL matches no request.
pub fn mistakes(pattern: &Pattern, Entry { principal, host, .. }: &Entry) -> Vec<String> {
    let name = &pattern.name;
    let names_topic = pattern.resource == ResourceType::Topic && name != WILDCARD;
    let fits_topic = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    let is_address = host == WILDCARD || host.parse::<IpAddr>().is_ok() || is_valid_range(host);

    let mut warnings = Vec::new();
    if names_topic && name.contains('*') {
        warnings.push(format!(
            "`{name}` matches no topic. For a prefix, omit `*` and add --resource-pattern-type prefixed."
        ));
    } else if names_topic && !name.chars().all(fits_topic) {
        warnings.push(format!("`{name}` is no name of a topic. Repeat --topic for each topic."));
    }
    if !is_address {
        warnings.push(format!("The host `{host}` matches no client. Use an IP address or a CIDR range."));
    }
    if !principal.starts_with("User:") && !is_group(principal) {
        warnings.push(format!(
            "`{principal}` matches no login of a Yeoul broker. Write `User:NAME`, `Group:NAME`, or `User:*` for all."
        ));
    }
    warnings
}

fn is_group(principal: &str) -> bool {
    principal.strip_prefix(UserGroups::PREFIX).is_some_and(|group| group != WILDCARD)
}

#[cfg(test)]
mod tests {
    use authorizer::{Operation, PatternType};

    use super::*;

    fn warnings(name: &str, principal: &str, host: &str, permission: Permission) -> Vec<String> {
        let pattern = Pattern { resource: ResourceType::Topic, name: name.into(), pattern: PatternType::Literal };
        let operation = Operation::All;
        super::warnings(&pattern, &Entry { principal: principal.into(), host: host.into(), operation, permission })
    }

    fn count(name: &str, principal: &str, host: &str) -> usize {
        warnings(name, principal, host, Permission::Deny).len()
    }

    #[test]
    fn a_group_causes_a_warning_only_as_a_wildcard_or_in_a_denial() {
        assert!(warnings("orders", "Group:shop", "*", Permission::Allow).is_empty());
        assert!(warnings("orders", "Group:*", "*", Permission::Allow)[0].contains("matches no login"));
        assert!(warnings("orders", "Group:shop", "*", Permission::Deny)[0].contains("stops only OAuth logins"));
    }

    #[test]
    fn a_glob_a_host_name_and_a_lowercase_type_each_cause_a_warning() {
        assert_eq!(count("ord*", "user:shop", "example.com"), 3);
        assert_eq!(["*", "::1", "10.0.0.0/8"].map(|host| count("*", "User:shop", host)), [0; 3]);
    }
}

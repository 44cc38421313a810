//! Finds ACLs that the cluster accepts although they match no request. A denial with such a mistake protects nothing.

use std::net::IpAddr;

use authorizer::{ResourceType, WILDCARD, is_valid_range};

use super::entries::{Entry, Pattern};

/// Returns a warning for each mistake in an ACL.
pub fn mistakes(pattern: &Pattern, Entry { principal, host, .. }: &Entry) -> impl Iterator<Item = String> {
    let name = &pattern.name;
    let is_glob = pattern.resource == ResourceType::Topic && name != WILDCARD && name.contains('*');
    let is_address = host == WILDCARD || host.parse::<IpAddr>().is_ok() || is_valid_range(host);

    let mut warnings = Vec::new();
    if is_glob {
        warnings.push(format!(
            "`{name}` matches no topic. For a prefix, omit `*` and add --resource-pattern-type prefixed."
        ));
    }
    if !is_address {
        warnings.push(format!("The host `{host}` matches no client. Use an IP address or a CIDR range."));
    }
    if !principal.starts_with("User:") {
        warnings.push(format!("`{principal}` matches no login of a Yeoul broker. Its principals start with `User:`."));
    }
    warnings.into_iter()
}

#[cfg(test)]
mod tests {
    use authorizer::{Operation, PatternType, Permission};

    use super::*;

    fn count(name: &str, principal: &str, host: &str) -> usize {
        let pattern = Pattern { resource: ResourceType::Topic, name: name.into(), pattern: PatternType::Literal };
        let operation = Operation::All;
        let permission = Permission::Deny;
        mistakes(&pattern, &Entry { principal: principal.into(), host: host.into(), operation, permission }).count()
    }

    #[test]
    fn a_glob_a_host_name_and_a_lowercase_type_each_cause_a_warning() {
        assert_eq!(count("ord*", "user:shop", "example.com"), 3);
        assert_eq!(["*", "::1", "10.0.0.0/8"].map(|host| count("*", "User:shop", host)), [0; 3]);
    }
}

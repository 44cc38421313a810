//! Finds ACLs that the cluster accepts although they match no request. A denial with such a mistake protects nothing.

use authorizer::{Acl, Hosts, Operation, PatternType, ResourceType, WILDCARD};
use protocol::UserGroups;
use thiserror::Error;

/// Why an ACL matches no request.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Mistake {
    #[error("`{0}` matches no login of a Yeoul broker. Write `User:NAME`, `Group:NAME`, or `User:*` for all.")]
    Principal(String),
    #[error("`{0}` matches no {1}. For a prefix, omit `*` and add --resource-pattern-type prefixed.")]
    Pattern(String, String),
    #[error("`{0}` is no name of a topic. Repeat --topic for each topic.")]
    Topic(String),
    #[error("`{0}` owns no tokens. Write `User:NAME`.")]
    Owner(String),
    #[error("The host `{0}` matches no client. Use an IP address or a CIDR range.")]
    Host(String),
    #[error("A resource of the type {0} lacks this operation.")]
    Operation(ResourceType),
}

/// Returns each mistake of an ACL.
pub fn mistakes(acl: &Acl) -> Vec<Mistake> {
    let is_name = |text: &str| !text.is_empty() && text.trim() == text && (text == WILDCARD || !text.ends_with('*'));
    let is_named = |resource| acl.resource == resource && acl.name != WILDCARD;
    let fits_topic = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    let is_user = acl.principal.strip_prefix("User:").is_some_and(is_name);
    let is_group = acl.principal.strip_prefix(UserGroups::PREFIX).is_some_and(|name| is_name(name) && name != WILDCARD);

    let mut mistakes = Vec::new();
    if !is_user && !is_group {
        mistakes.push(Mistake::Principal(acl.principal.to_owned()));
    }
    if !is_name(acl.name) || (acl.name == WILDCARD && acl.pattern == PatternType::Prefixed) {
        mistakes.push(Mistake::Pattern(acl.name.to_owned(), acl.resource.name().to_lowercase().replace('_', " ")));
    } else if is_named(ResourceType::Topic) && !acl.name.chars().all(fits_topic) {
        mistakes.push(Mistake::Topic(acl.name.to_owned()));
    } else if is_named(ResourceType::User) && !acl.name.starts_with("User:") {
        mistakes.push(Mistake::Owner(acl.name.to_owned()));
    }
    if Hosts::parse(acl.host) == Hosts::Nothing {
        mistakes.push(Mistake::Host(acl.host.to_owned()));
    }
    if acl.operation != Operation::All && !acl.resource.operations().contains(&acl.operation) {
        mistakes.push(Mistake::Operation(acl.resource));
    }
    mistakes
}

#[cfg(test)]
mod tests {
    use authorizer::Permission;

    use super::*;

    fn count(name: &str, principal: &str, host: &str) -> usize {
        let (resource, pattern) = (ResourceType::Topic, PatternType::Literal);
        let (operation, permission) = (Operation::All, Permission::Deny);
        mistakes(&Acl { resource, name, pattern, principal, host, operation, permission }).len()
    }

    #[test]
    fn only_users_have_a_wildcard_and_no_principal_has_a_glob() {
        let principals = ["User:*", "Group:shop", "Group:*", "User:shop*", "User: shop"];
        assert_eq!(principals.map(|principal| count("orders", principal, "*")), [0, 0, 1, 1, 1]);
    }

    #[test]
    fn a_glob_a_host_name_and_a_lowercase_type_are_each_a_mistake() {
        assert_eq!(count("ord*", "user:shop", "example.com"), 3);
        assert_eq!(["*", "::1", "10.0.0.0/8"].map(|host| count("*", "User:shop", host)), [0; 3]);
    }
}

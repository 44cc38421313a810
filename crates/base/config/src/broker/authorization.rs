//! The settings of the authorizer. Kafka's table of settings lacks two of them, because its authorizer reads them
//! itself.

use std::collections::BTreeSet;

use protocol::{Principal, UserGroups};

use crate::error::{ConfigError, Notice};
use crate::keys::broker::AUTHORIZER_CLASS_NAME;
use crate::keys::{Key, OfBroker, ValueType};
use crate::layers::Layers;

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const SUPER_USERS: Key<OfBroker, String> = Key::new("super.users");
const ALLOWS_WITHOUT_ACLS: Key<OfBroker, bool> = Key::new("allow.everyone.if.no.acl.found");

/// The keys that are not in the table of settings.
pub(super) const KEYS: [&str; 2] = [SUPER_USERS.name, ALLOWS_WITHOUT_ACLS.name];

/// The rules that apply in addition to the ACLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorization {
    /// `super.users`.
    pub super_users: BTreeSet<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_acls: bool,
}

impl Authorization {
    /// Returns `None` if the node has no authorizer.
    pub(super) fn read(layers: &Layers) -> Option<Authorization> {
        if text(layers, AUTHORIZER_CLASS_NAME).is_empty() {
            return None;
        }
        Some(Authorization {
            super_users: super_users(layers).filter_map(Principal::parse).collect(),
            allows_without_acls: layers.file.text(ALLOWS_WITHOUT_ACLS).and_then(bool::from_text) == Some(true),
        })
    }
}

/// Returns the errors that prevent the start of a node.
pub(super) fn check(layers: &Layers) -> Vec<ConfigError> {
    let class = text(layers, AUTHORIZER_CLASS_NAME);
    if class.is_empty() {
        return Vec::new();
    }

    let mut errors = Vec::new();
    if class != STANDARD_AUTHORIZER {
        let message = format!("`{AUTHORIZER_CLASS_NAME}` is `{class}`, but Yeoul runs no Java classes");
        let hint = format!("set `{AUTHORIZER_CLASS_NAME}={STANDARD_AUTHORIZER}` to check the ACLs in the metadata log");
        errors.push(ConfigError::new(message).with_hint(hint));
    }
    for user in super_users(layers).filter(|user| Principal::parse(user).is_none()) {
        let message = format!("`{SUPER_USERS}` contains `{user}`, which has no principal type");
        let hint = format!("write `User:{user}`, and separate principals with semicolons");
        errors.push(ConfigError::new(message).with_hint(hint));
    }
    for user in super_users(layers).filter(|user| user.replace(' ', "").contains(",User:")) {
        let message = format!("`{SUPER_USERS}` contains `{user}`, which is a single principal with commas");
        errors.push(ConfigError::new(message).with_hint("separate principals with semicolons"));
    }
    errors
}

/// Only an explicit, empty value shows that the operator wants no authorizer.
pub(super) fn check_accepts_acls(layers: &Layers) -> Result<(), ConfigError> {
    if layers.file.text(AUTHORIZER_CLASS_NAME).is_some() {
        return Ok(());
    }

    let message = "the cluster has ACLs, but this node has no authorizer, so every client would have all permissions";
    Err(ConfigError::new(message).with_hint(format!(
        "set `{AUTHORIZER_CLASS_NAME}={STANDARD_AUTHORIZER}`, and `{SUPER_USERS}` as on the other nodes. To ignore the \
         ACLs, set `{AUTHORIZER_CLASS_NAME}=` with an empty value"
    )))
}

/// Warns about super users without an authorizer, because the file then suggests a protection that does not exist.
/// With an authorizer, warns about a group among them.
pub(super) fn notice(layers: &Layers) -> Option<Notice> {
    let has_authorizer = !text(layers, AUTHORIZER_CLASS_NAME).is_empty();
    if has_authorizer {
        return super_users(layers).find(|user| user.starts_with(UserGroups::PREFIX)).map(|group| Notice {
            key: SUPER_USERS.to_string(),
            message: format!("`{SUPER_USERS}` contains `{group}`, but the members of a group are no super users"),
            hint: Some("list the users, or allow the operations for the group with `yeoul acls`".to_owned()),
        });
    }

    super_users(layers).next()?;
    Some(Notice {
        key: SUPER_USERS.to_string(),
        message: format!("`{SUPER_USERS}` has no effect without an authorizer: every client has all permissions"),
        hint: Some(format!("set `{AUTHORIZER_CLASS_NAME}={STANDARD_AUTHORIZER}`")),
    })
}

fn super_users(layers: &Layers) -> impl Iterator<Item = &str> {
    text(layers, SUPER_USERS).split(';').map(str::trim).filter(|user| !user.is_empty())
}

fn text(layers: &Layers, key: Key<OfBroker, String>) -> &str {
    layers.file.text(key).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::properties::Properties;

    fn layers(lines: &[&str]) -> Layers {
        Layers { file: Properties::parse(&lines.join("\n")).unwrap(), ..Layers::default() }
    }

    #[test]
    fn semicolons_separate_super_users_because_certificate_names_contain_commas() {
        let layers =
            layers(&[&format!("{AUTHORIZER_CLASS_NAME}={STANDARD_AUTHORIZER}"), "super.users=User:CN=a,O=b; User:c;"]);
        let super_users = BTreeSet::from([Principal::user("CN=a,O=b"), Principal::user("c")]);
        assert_eq!(Authorization::read(&layers), Some(Authorization { super_users, allows_without_acls: false }));
        assert!(check(&layers).is_empty() && notice(&layers).is_none());
    }

    #[test]
    fn another_class_and_a_super_user_without_a_type_are_errors() {
        let errors =
            check(&layers(&["authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "super.users=admin"]));
        assert!(errors[0].to_string().contains(STANDARD_AUTHORIZER) && errors[1].to_string().contains("`User:admin`"));
    }

    #[test]
    fn commas_between_super_users_are_an_error() {
        let authorizer = format!("{AUTHORIZER_CLASS_NAME}={STANDARD_AUTHORIZER}");
        assert!(check(&layers(&[&authorizer, "super.users=User:CN=a, User:b"]))[0].to_string().contains("semicolons"));
    }

    #[test]
    fn a_group_among_the_super_users_causes_a_warning() {
        let authorizer = format!("{AUTHORIZER_CLASS_NAME}={STANDARD_AUTHORIZER}");
        let warning = notice(&layers(&[&authorizer, "super.users=User:a;Group:ops"])).unwrap();
        assert!(warning.message.contains("`Group:ops`"));
    }

    #[test]
    fn super_users_without_an_authorizer_cause_a_warning() {
        let layers = layers(&["super.users=User:a,User:b;admin"]);
        assert!(check(&layers).is_empty());
        assert!(Authorization::read(&layers).is_none() && notice(&layers).is_some());
    }
}

//! Aliases. One principal stores the name of a subject, and others follow it with their own permissions.

use super::{Answer, Call, Code};
use crate::Permission;
use crate::records::KeyType;
use crate::subject::{self, topic_of};

impl Call<'_> {
    /// The subject that a name in the path means. Permissions apply to the target of an alias.
    pub(super) fn subject(&self, name: &str) -> String {
        let name = subject::qualify(&self.context, name);
        let alias = self.state.setting(KeyType::Config, &name).and_then(|config| config.value["alias"].as_str());
        alias.and_then(|alias| target_of(&name, alias)).unwrap_or(name)
    }

    /// Answers a request below `/subjects/NAME`.
    pub(super) async fn route_name(&self, method: &str, name: &str, path: &[&str]) -> Answer {
        let target = self.subject(name);
        let name = subject::qualify(&self.context, name);
        if target == name || (method == "GET" && self.is_referenced(&name, path)) {
            return self.route_subject(method, &name, path).await;
        }

        if method == "DELETE" {
            self.require(Permission::AlterConfigs(topic_of(&name)))?;
            return Err(Code::NotPermitted.because(format!(
                "Subject '{name}' is an alias of '{target}', and a deletion follows no alias. Name that subject, or remove \
                 the alias with DELETE /config/{name}."
            )));
        }

        let outcome = self.route_subject(method, &target, path).await?;
        if !outcome.records.is_empty() && !self.is_trusted(&name, &target) {
            return Err(Code::NotPermitted.because(format!(
                "Subject '{name}' is an alias of '{target}', but its author may have no permission for that subject. If the \
                 alias is right, set it again with PUT /config/{name}."
            )));
        }
        Ok(outcome)
    }

    /// The author of an alias needs each permission that others could use for it.
    pub(super) fn check_alias(&self, name: &str, alias: &str) -> Answer<()> {
        let Some(target) = target_of(name, alias) else { return Ok(()) };
        self.require(Permission::AlterConfigs(topic_of(&target)))?;
        self.require(Permission::Write(topic_of(&target)))
    }

    /// Clients fetch a reference by its subject and version.
    /// An alias must not change the schemas that have this reference.
    fn is_referenced(&self, name: &str, path: &[&str]) -> bool {
        let ["versions", number, ..] = path else { return false };
        let number = number.parse::<i32>().ok().filter(|number| *number > 0);
        let version = number.and_then(|number| self.state.version(name, number));
        version.is_some_and(|version| !self.state.referrers(version).is_empty())
    }

    /// Other registries store aliases without [`Self::check_alias`].
    fn is_trusted(&self, name: &str, target: &str) -> bool {
        let is_checked = self.state.setting(KeyType::Config, name).is_some_and(|config| config.is_alias_checked);
        is_checked || !self.caller.has_authorizer || topic_of(name) == topic_of(target)
    }
}

fn target_of(name: &str, alias: &str) -> Option<String> {
    (!alias.is_empty()).then(|| subject::qualify(subject::split(name).0, alias))
}

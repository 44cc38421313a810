//! `/config` and `/mode`. Their scope is a subject, a context, or the empty name for the default context.

use serde_json::{Value, json};

use super::compatibility::LEVELS;
use super::{Answer, Call, Code, check_name, no_subject, reply, write, wrong_method};
use crate::contract::{is_well_formed, merge};
use crate::records::{self, ALIAS_CHECKED, KeyType};
use crate::subject::{self, ALL_CONTEXTS, topic_of};
use crate::{Permission, Record};

const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];
const CONFIG_FIELDS: [&str; 11] = [
    "compatibility",
    "compatibilityGroup",
    "alias",
    "normalize",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

impl Call<'_> {
    pub(super) fn route_setting(&self, method: &str, keytype: KeyType, scope: &str) -> Answer {
        match (method, subject::split(scope).1) {
            ("GET", "") => {}
            ("GET", _) => self.require_read(scope, None)?,
            (_, "") => self.require(Permission::AlterClusterConfigs)?,
            _ => self.require(Permission::AlterConfigs(topic_of(scope)))?,
        }

        match (method, keytype) {
            ("GET", _) => reply(self.setting(keytype, scope, self.flag("defaultToGlobal"))?),
            ("PUT", KeyType::Mode) => self.set_mode(scope),
            ("PUT", _) => self.set_config(scope),
            ("DELETE", _) => self.delete_setting(keytype, scope),
            _ => Err(wrong_method()),
        }
    }

    pub(super) fn mode(&self, scope: &str) -> String {
        self.state.effective(KeyType::Mode, scope)["mode"].as_str().unwrap_or_default().into()
    }

    pub(super) fn require_writable(&self, scope: &str) -> Answer<()> {
        let mode = self.mode(scope);
        if mode == "READWRITE" || mode == "IMPORT" {
            return Ok(());
        }

        let path = if self.state.setting(KeyType::Mode, scope).is_some() { scope } else { "" };
        Err(Code::NotPermitted
            .because(format!("The mode {mode} is read-only. Set the mode READWRITE with PUT /mode/{path}.")))
    }

    pub(super) fn unset(&self, keytype: KeyType, scope: &str) -> Vec<Record> {
        self.state.setting(keytype, scope).into_iter().flat_map(|setting| setting.keys.tombstones()).collect()
    }

    fn setting(&self, keytype: KeyType, scope: &str, inherit: bool) -> Answer<Value> {
        let effective = self.state.effective(keytype, scope);
        if inherit || scope.is_empty() || scope == ALL_CONTEXTS {
            return Ok(effective);
        }

        let (code, field, name) = match keytype {
            KeyType::Mode => (Code::NoMode, "mode", "mode"),
            _ => (Code::NoConfig, "compatibilityLevel", "compatibility level"),
        };
        match self.state.setting(keytype, scope) {
            Some(own) => Ok(merge(&own.value, &json!({field: effective[field]}), 1)),
            None => {
                Err(code.because(format!("Subject '{scope}' has no {name} of its own. Add `?defaultToGlobal=true`.")))
            }
        }
    }

    fn set_config(&self, scope: &str) -> Answer {
        let mut changes = self.body()?;
        changes.retain(|name, _| CONFIG_FIELDS.contains(&name.as_str()));
        if let Some((name, _)) = changes.iter().find(|(name, value)| !is_well_formed("", name, value)) {
            return Err(Code::InvalidConfig.because(format!("`{name}` or one of its fields has the wrong type.")));
        }

        let level = changes.get("compatibility").filter(|level| !level.is_null());
        if level.is_some() || changes.is_empty() {
            let level = choose("compatibility", level, &LEVELS, Code::InvalidConfig)?;
            changes.insert("compatibility".into(), level.into());
        }

        self.require_writable(scope)?;
        let old = self.state.setting(KeyType::Config, scope);
        let mut config = old.and_then(|old| old.value.as_object()).cloned().unwrap_or_default();

        let alias = changes.get("alias").and_then(Value::as_str);
        self.check_alias(scope, alias.unwrap_or_default())?;
        if alias.is_some() || old.is_some_and(|old| old.is_alias_checked) {
            config.insert(ALIAS_CHECKED.into(), true.into());
        }

        for (name, value) in &changes {
            let stored_name = if name == "compatibility" { "compatibilityLevel" } else { name };
            config.insert(stored_name.into(), value.clone());
        }
        config.retain(|_, value| !value.is_null());
        let record = self.set(KeyType::Config, scope, config.into())?;
        write(vec![self.admit(record)?], Value::from(changes))
    }

    fn set_mode(&self, scope: &str) -> Answer {
        let mode = choose("mode", self.body()?.get("mode"), &MODES, Code::InvalidMode)?;

        let mut obsolete = Vec::new();
        if mode == "IMPORT" {
            // All subjects share the ids. An import can use up the rest, or give a deleted id a new meaning.
            self.require(Permission::AlterClusterConfigs)?;
            if self.mode(scope) != mode && !self.flag("force") {
                obsolete.extend(self.state.in_scope(scope));
            }
        }
        if obsolete.iter().any(|version| !version.deleted) {
            return Err(Code::NotPermitted.because("Schemas exist already. To import beside them, add `?force=true`."));
        }

        let value = json!({"mode": mode});
        let record = self.set(KeyType::Mode, scope, value.clone())?;
        // A full registry must be able to leave a read-only mode, because deletions need that.
        let record = if self.state.setting(KeyType::Mode, scope).is_some() { record } else { self.admit(record)? };
        self.purge(&obsolete, vec![record], &value)
    }

    fn delete_setting(&self, keytype: KeyType, scope: &str) -> Answer {
        let old = self.setting(keytype, scope, false).map_err(|_| no_subject(scope))?;
        let mut records = self.unset(keytype, scope);
        if keytype == KeyType::Config {
            self.require_writable(scope)?;
            if scope.is_empty() && !records.is_empty() {
                // Karapace ignores the tombstone of the global level.
                let reset = self.set(keytype, scope, json!({"compatibilityLevel": "BACKWARD"}))?;
                records.push(records::tombstone(reset.key.clone()));
                records.dedup();
                records.insert(0, reset);
            }
        }
        write(records, old)
    }

    fn set(&self, keytype: KeyType, scope: &str, mut value: Value) -> Answer<Record> {
        check_name(scope)?;
        if !scope.is_empty() {
            value["subject"] = json!(scope);
        }
        let keys = self.state.setting(keytype, scope).map(|old| old.keys.clone()).unwrap_or_default();
        Ok(keys.update(records::key(keytype, scope), &merge(&value, &self.ownership().into(), 1)))
    }
}

fn choose(field: &str, value: Option<&Value>, choices: &[&'static str], code: Code) -> Answer<&'static str> {
    let name = value.and_then(Value::as_str).unwrap_or_default();
    let choice = choices.iter().find(|choice| choice.eq_ignore_ascii_case(name));
    choice.copied().ok_or_else(|| code.because(format!("`{field}` must be one of {}.", choices.join(", "))))
}

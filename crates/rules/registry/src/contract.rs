//! The `metadata` and the `ruleSet` of a schema. The registry stores them, and clients execute the rules.

use std::collections::BTreeMap;

use md5::{Digest, Md5};
use serde_json::{Value, json};

/// The property that repeats the number of a version.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";
const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
const RULE_FIELDS: [&str; 11] =
    ["name", "doc", "kind", "mode", "type", "tags", "params", "expr", "onSuccess", "onFailure", "disabled"];

/// Each part is an object or null.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Contract {
    pub metadata: Value,
    pub rules: Value,
}

impl Contract {
    /// Removes empty fields and adds defaults, because clients differ in both.
    pub fn new(mut metadata: Value, mut rules: Value) -> Self {
        prune(&mut metadata);
        prune(&mut rules);

        let lists = rules.as_object_mut().into_iter().flat_map(|lists| lists.values_mut());
        for rule in lists.filter_map(Value::as_array_mut).flatten().filter(|rule| rule.is_object()) {
            prune(rule);
            *rule = merge(&json!({"kind": "TRANSFORM", "mode": "WRITEREAD", "disabled": false}), rule, 1);
        }
        Self { metadata, rules }
    }

    /// Completes the contract from the previous version, and from the defaults and overrides in `config`.
    pub fn inherit(&self, previous: &Self, config: &Value) -> Self {
        let part = |own: &Value, previous, name: &str| {
            let own = if own.is_null() { previous } else { own.clone() };
            let with_defaults = merge(&config[format!("default{name}")], &own, 2);
            merge(&with_defaults, &config[format!("override{name}")], 2)
        };
        let Self { metadata, rules } = previous.clone();
        Self::new(part(&self.metadata, metadata, "Metadata"), part(&self.rules, rules, "RuleSet"))
    }

    pub fn property(&self, name: &str) -> &Value {
        &self.metadata["properties"][name]
    }

    pub fn set_version(&mut self, number: i32) {
        self.metadata = merge(&self.metadata, &json!({"properties": {VERSION_PROPERTY: number.to_string()}}), 2);
    }

    /// Whether both are equal apart from [`VERSION_PROPERTY`].
    pub fn matches(&self, other: &Self) -> bool {
        let essence = |contract: &Self| {
            let mut contract = contract.clone();
            contract.set_version(0);
            (contract.metadata, Some(contract.rules).filter(|rules| !is_empty(rules)))
        };
        self == other || essence(self) == essence(other)
    }

    /// Adds the contract to a GUID.
    pub fn hash(&self, hash: &mut Md5) {
        if !self.metadata.is_null() {
            hash.update([1]);
            for name in &["tags", "properties", "sensitive"] {
                hash_sorted(&self.metadata[name], hash);
            }
        }

        if !self.rules.is_null() {
            hash.update([1]);
            for rule in RULE_LISTS.iter().filter_map(|list| self.rules[list].as_array()).flatten() {
                for name in RULE_FIELDS.iter() {
                    hash_sorted(&rule[name], hash);
                }
            }
            hash_sorted(&self.rules["enableAt"], hash);
        }
    }
}

/// Whether the field `name` of a config or a contract has its type. Confluent's registry skips a record otherwise.
pub(crate) fn is_well_formed(parent: &str, name: &str, value: &Value) -> bool {
    let strings = |list: &Value| list.as_array().is_some_and(|list| list.iter().all(Value::is_string));
    let object = |value: &Value, parent| {
        value.as_object().is_some_and(|fields| fields.iter().all(|(name, value)| is_well_formed(parent, name, value)))
    };
    let one_of = |names: &str| names.split(' ').any(|name| value == name);

    match (parent, name) {
        ("properties" | "params", _) => value.is_string(),
        ("tags", _) => strings(value),
        _ if value.is_null() => true,
        ("", "metadata" | "defaultMetadata" | "overrideMetadata") => object(value, "metadata"),
        ("", "ruleSet" | "defaultRuleSet" | "overrideRuleSet") => object(value, "ruleSet"),
        ("", "alias" | "compatibilityGroup") => value.is_string(),
        ("", "normalize" | "validateFields" | "validateNewSchemas" | "validateRules") | ("rule", "disabled") => {
            value.is_boolean()
        }
        ("metadata", "tags" | "properties") | ("rule", "params") => object(value, name),
        ("metadata", "sensitive") | ("rule", "tags") => strings(value),
        ("ruleSet", "enableAt") => one_of("ALL CLIENT GATEWAY SERVER NONE"),
        ("ruleSet", _) if RULE_LISTS.contains(&name) => {
            value.as_array().is_some_and(|all| all.iter().all(|rule| object(rule, "rule") && rule["name"].is_string()))
        }
        ("rule", "kind") => one_of("TRANSFORM CONDITION"),
        ("rule", "mode") => one_of("UPGRADE DOWNGRADE UPDOWN WRITE READ WRITEREAD"),
        ("rule", _) if RULE_FIELDS.contains(&name) => value.is_string(),
        _ => true,
    }
}

/// Lays `over` on `under`, down to `depth` levels. In a list, a rule replaces the rule of the same name.
pub(crate) fn merge(under: &Value, over: &Value, depth: u8) -> Value {
    match (under, over) {
        (_, Value::Null) => under.clone(),
        (Value::Object(old), Value::Object(new)) if depth > 0 => {
            let merged = new.iter().map(|(name, value)| (name.clone(), merge(&under[name], value, depth - 1)));
            old.clone().into_iter().chain(merged).collect()
        }
        (Value::Array(old), Value::Array(new)) if depth > 0 => {
            let name = |item: &Value| item.get("name").unwrap_or(item).to_string();
            let replaced: std::collections::BTreeSet<_> = new.iter().map(name).collect();
            old.iter().filter(|item| !replaced.contains(&name(item))).chain(new).cloned().collect()
        }
        _ => over.clone(),
    }
}

fn is_empty(value: &Value) -> bool {
    value.is_null() || *value == json!([]) || *value == json!({})
}

fn prune(object: &mut Value) {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !is_empty(value));
    }
}

fn hash_sorted(value: &Value, hash: &mut Md5) {
    let entries: BTreeMap<&str, &Value> = match value {
        Value::String(text) => return hash.update(text),
        Value::Bool(true) => return hash.update([1]),
        Value::Array(set) => set.iter().filter_map(|item| Some((item.as_str()?, &Value::Null))).collect(),
        Value::Object(map) => map.iter().map(|(name, value)| (name.as_str(), value)).collect(),
        _ => return,
    };
    for (name, value) in entries {
        hash.update(name);
        hash_sorted(value, hash);
    }
}

//! The layers of broker settings: this node's dynamic settings, the cluster's, the properties file, and the defaults.

use std::collections::BTreeMap;
use std::fmt;

use crate::properties::Properties;
use crate::setting::{Scope, Setting, Update, setting};
use crate::value::{Value, parse};

/// Settings by key, as in the ConfigRecords of the metadata log.
pub type Overrides = BTreeMap<String, String>;

/// The layers of a broker's settings. The first valid value wins.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Layers {
    /// Dynamic settings of this node.
    pub node: Overrides,
    /// Dynamic settings of all nodes.
    pub cluster: Overrides,
    /// The properties file and the command line.
    pub file: Properties,
}

/// Prints only the keys, because the values include passwords.
impl fmt::Debug for Layers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, cluster) = (self.node.keys(), self.cluster.keys());
        formatter
            .debug_struct("Layers")
            .field("node", &node)
            .field("cluster", &cluster)
            .field("file", &self.file)
            .finish()
    }
}

impl Layers {
    /// The effective value; `None` if there is no default either. Invalid texts are ignored.
    pub fn value(&self, name: &str) -> Option<Value> {
        let row = setting(Scope::Broker, name)?;
        self.texts(row).find_map(|text| parse(row, text).ok())
    }

    /// The text of the effective value.
    pub fn text(&self, name: &str) -> Option<&str> {
        let row = setting(Scope::Broker, name)?;
        self.texts(row).find(|text| parse(row, text).is_ok())
    }

    /// Whether any layer sets the value.
    pub fn is_set(&self, name: &str) -> bool {
        self.node.contains_key(name) || self.cluster.contains_key(name) || self.file.get(name).is_some()
    }

    fn texts<'a>(&'a self, row: &'static Setting) -> impl Iterator<Item = &'a str> {
        let layers = [self.node.get(row.name), self.cluster.get(row.name)];
        let dynamic = layers.into_iter().flatten().map(String::as_str);
        dynamic.chain(self.file.get(row.name)).chain(row.default.value())
    }

    /// The value that is set for one listener, as `listener.name.external.max.connections`.
    pub fn number_of_listener(&self, listener: &str, name: &str) -> Option<i64> {
        let row = setting(Scope::Broker, name)?;
        let key = format!("listener.name.{}.{name}", listener.to_lowercase());
        let layers = [self.node.get(&key), self.cluster.get(&key)];
        let mut texts = layers.into_iter().flatten().map(String::as_str).chain(self.file.get(&key));
        texts.find_map(|text| match parse(row, text) {
            Ok(Value::Number(number)) => Some(number),
            _ => None,
        })
    }

    /// The text that is set for one listener, as `listener.name.external.ssl.keystore.location`, without the general setting. For a
    /// read-only setting, only the file counts.
    pub fn own_text_of_listener(&self, listener: &str, name: &str) -> Option<&str> {
        let key = format!("listener.name.{}.{name}", listener.to_lowercase());
        let can_change = setting(Scope::Broker, name)?.update != Update::ReadOnly;
        let dynamic = self.node.get(&key).or_else(|| self.cluster.get(&key)).filter(|_| can_change);
        dynamic.map(String::as_str).or_else(|| self.file.get(&key))
    }

    /// The value of a numeric setting, if it has one.
    pub fn opt_number(&self, name: &str) -> Option<i64> {
        match self.value(name) {
            Some(Value::Number(number)) => Some(number),
            _ => None,
        }
    }

    /// The value of a numeric setting; 0 if it has none.
    pub fn long(&self, name: &str) -> i64 {
        self.opt_number(name).unwrap_or(0)
    }

    /// Like [`Layers::long`], limited to 32 bits.
    pub fn int(&self, name: &str) -> i32 {
        i32::try_from(self.long(name)).unwrap_or(i32::MAX)
    }

    /// Like [`Layers::long`], as a size; 0 for negative values.
    pub fn size(&self, name: &str) -> usize {
        usize::try_from(self.long(name).max(0)).unwrap_or(usize::MAX)
    }

    /// The value of a double setting; 0 if it has none.
    pub fn double(&self, name: &str) -> f64 {
        match self.value(name) {
            Some(Value::Double(number)) => number,
            _ => 0.0,
        }
    }

    /// The value of a boolean setting; false if it has none.
    pub fn boolean(&self, name: &str) -> bool {
        self.value(name) == Some(Value::Boolean(true))
    }

    /// The elements of a list setting; empty if it has none.
    pub fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Some(Value::List(words)) => words,
            _ => Vec::new(),
        }
    }
}

//! The layers of broker settings: this node's dynamic settings, the cluster's, the properties file, and the defaults.

use std::collections::BTreeMap;
use std::fmt;

use crate::keys::{Integer, Key, OfBroker, ValueType, effective};
use crate::properties::Properties;
use crate::setting::{Scope, Setting, Update, setting};
use crate::value::parse;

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
        let node = self.node.keys();
        let cluster = self.cluster.keys();
        formatter
            .debug_struct("Layers")
            .field("node", &node)
            .field("cluster", &cluster)
            .field("file", &self.file)
            .finish()
    }
}

impl Layers {
    /// The effective value. Invalid texts are ignored.
    pub fn get<T: ValueType>(&self, key: Key<OfBroker, T>) -> T {
        effective(self.text(key))
    }

    /// Like [`Layers::get`], widened to 64 bits.
    pub fn long(&self, key: Key<OfBroker, impl Integer>) -> i64 {
        self.get(key).into()
    }

    /// Like [`Layers::get`], as a size; 0 for negative values.
    pub fn size(&self, key: Key<OfBroker, impl Integer>) -> usize {
        usize::try_from(self.long(key).max(0)).unwrap_or(usize::MAX)
    }

    /// The effective value as it was written; `None` if there is no default either.
    pub fn text<T>(&self, key: Key<OfBroker, T>) -> Option<&str> {
        self.lookup(key.name)
    }

    /// Whether any layer sets the value.
    pub fn is_set<T>(&self, key: Key<OfBroker, T>) -> bool {
        self.texts(key.name).next().is_some()
    }

    /// The value that is set for one listener, as `listener.name.external.max.connections`.
    pub fn own_of_listener<T: ValueType>(&self, listener: &str, key: Key<OfBroker, T>) -> Option<T> {
        let texts = self.texts(&prefixed(listener, key.name));
        T::from_text(first_valid(setting(Scope::Broker, key.name)?, texts)?)
    }

    /// The text that is set for one listener, as `listener.name.external.ssl.keystore.location`, without the general
    /// setting. For a read-only setting, only the file counts.
    pub fn own_text_of_listener<T>(&self, listener: &str, key: Key<OfBroker, T>) -> Option<&str> {
        self.lookup_of_listener(listener, key.name)
    }

    /// Like [`Layers::text`], for a name that is known only at runtime. `None` also if no setting has this name.
    pub fn lookup(&self, name: &str) -> Option<&str> {
        let row = setting(Scope::Broker, name)?;
        first_valid(row, self.texts(name)).or(row.default.value())
    }

    /// Like [`Layers::own_text_of_listener`], for a name that is known only at runtime.
    /// `None` also if no setting has this name.
    pub fn lookup_of_listener(&self, listener: &str, name: &str) -> Option<&str> {
        let key = prefixed(listener, name);
        let can_change = setting(Scope::Broker, name)?.update != Update::ReadOnly;
        if can_change { self.texts(&key).next() } else { self.file.get(&key) }
    }

    /// The texts of the layers that set a key, in order of precedence.
    fn texts<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let dynamic = [self.node.get(key), self.cluster.get(key)];
        dynamic.into_iter().flatten().map(String::as_str).chain(self.file.get(key))
    }
}

fn first_valid<'a>(row: &Setting, mut texts: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    texts.find(|text| parse(row, text).is_ok())
}

fn prefixed(listener: &str, name: &str) -> String {
    format!("listener.name.{}.{name}", listener.to_lowercase())
}

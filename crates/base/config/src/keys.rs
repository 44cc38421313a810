//! The names of settings as typed constants, generated from the tables in `schemas/`.
//!
//! There is one module for each scope. The constant of `num.partitions` is [`broker::NUM_PARTITIONS`].
//!
//! ```
//! let partitions: i32 = config::Layers::default().get(config::keys::broker::NUM_PARTITIONS);
//! assert_eq!(partitions, 1);
//! ```
//!
//! A misspelled name, another type or another scope does not compile:
//!
//! ```compile_fail,E0425
//! let partitions: i32 = config::Layers::default().get(config::keys::broker::NUM_PARTITION);
//! ```
//!
//! ```compile_fail,E0308
//! let partitions: bool = config::Layers::default().get(config::keys::broker::NUM_PARTITIONS);
//! ```
//!
//! ```compile_fail,E0308
//! let bytes: i32 = config::Layers::default().get(config::keys::topic::SEGMENT_BYTES);
//! ```

use std::fmt;
use std::marker::PhantomData;

/// The name of a setting in the scope `S`, whose value has the type `T`. It prints as Kafka's name.
pub struct Key<S, T> {
    /// Kafka's name, as in files, requests and records.
    pub name: &'static str,
    types: PhantomData<(S, T)>,
}

impl<S, T> Key<S, T> {
    pub(crate) const fn new(name: &'static str) -> Key<S, T> {
        Key { name, types: PhantomData }
    }
}

impl<T> Key<OfGroup, T> {
    /// Returns the default in the table of settings, or an empty text. The broker's defaults for groups do not count.
    pub fn default_text(self) -> &'static str {
        crate::setting(crate::Scope::Group, self.name).and_then(|row| row.default.value()).unwrap_or_default()
    }
}

// `derive` would demand these traits of `S` and `T` too.
impl<S, T> Copy for Key<S, T> {}

impl<S, T> Clone for Key<S, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S, T> fmt::Display for Key<S, T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name)
    }
}

/// The scope of the keys in [`broker`]: the settings of a node, or of one of its listeners.
pub enum OfBroker {}
/// The scope of the keys in [`topic`].
pub enum OfTopic {}
/// The scope of the keys in [`group`].
pub enum OfGroup {}
/// The scope of the keys in [`client_metrics`].
pub enum OfClientMetrics {}
/// The scope of the keys in [`client`]: the settings in the file that `--command-config` names.
pub enum OfClient {}

/// The type of a setting's value. A setting without a default has an `Option`, unless it is a list.
pub trait ValueType: Sized {
    /// The value of a setting that is not set and has no default.
    const ABSENT: Option<Self> = None;

    /// Reads a text without the white space around it. `None` if it is not of this type.
    /// The limits of a setting are not checked.
    fn from_text(text: &str) -> Option<Self>;
}

/// The type of a setting that Kafka calls short, int or long.
pub trait Integer: ValueType + Into<i64> {}

impl Integer for i16 {}
impl Integer for i32 {}
impl Integer for i64 {}

macro_rules! from_str {
    ($($type:ty),*) => {$(
        impl ValueType for $type {
            fn from_text(text: &str) -> Option<$type> {
                text.trim().parse().ok()
            }
        }
    )*};
}

from_str!(i16, i32, i64, f64, String);

impl ValueType for bool {
    fn from_text(text: &str) -> Option<bool> {
        text.trim().to_ascii_lowercase().parse().ok()
    }
}

/// A list loses its duplicates, and must have no empty element.
impl ValueType for Vec<String> {
    const ABSENT: Option<Self> = Some(Vec::new());

    fn from_text(text: &str) -> Option<Vec<String>> {
        let mut words: Vec<String> = Vec::new();
        if text.trim().is_empty() {
            return Some(words);
        }

        for word in text.split(',').map(str::trim) {
            if word.is_empty() {
                return None;
            }
            if !words.iter().any(|known| known == word) {
                words.push(word.to_owned());
            }
        }
        Some(words)
    }
}

impl<T: ValueType> ValueType for Option<T> {
    const ABSENT: Option<Self> = Some(None);

    fn from_text(text: &str) -> Option<Self> {
        T::from_text(text).map(Some)
    }
}

/// Converts the effective text of a setting, which the table has accepted.
pub(crate) fn effective<T: ValueType>(text: Option<&str>) -> T {
    text.map_or(T::ABSENT, T::from_text).expect("the type and the default of a key come from the same row")
}

include!(concat!(env!("OUT_DIR"), "/keys.rs"));

//! The keys and values of `_schemas`.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{Record, subject};

/// The hidden subject whose only version reserves an id. See [`reservation`].
pub(crate) const RESERVATION: &str = "_yeoul.highest.id";
/// Yeoul's field for the [owner](crate::Caller::owner) of a value. Other registries ignore it.
pub(crate) const OWNER: &str = "yeoulOwner";
/// Yeoul's field in a config whose alias comes from a principal with the permissions for its target.
pub(crate) const ALIAS_CHECKED: &str = "yeoulAliasChecked";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, serde::Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum KeyType {
    Schema,
    Config,
    Mode,
    Context,
    DeleteSubject,
    ClearSubject,
    #[serde(other)]
    Noop,
}

#[derive(Deserialize)]
pub(crate) struct Key {
    pub keytype: KeyType,
    #[serde(alias = "context")]
    pub subject: Option<String>,
    pub version: Option<i32>,
    /// The offset that Redpanda expected for this record.
    pub seq: Option<i64>,
}

/// Every spelling of one key that the topic can contain. Compaction compares bytes, so each needs its own tombstone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spellings(Vec<Bytes>);

impl Spellings {
    pub fn with(mut self, key: &[u8]) -> Self {
        self.0.retain(|known| known != key);
        self.0.reserve_exact(1);
        self.0.push(Bytes::copy_from_slice(key));
        self
    }

    /// A record that replaces the newest one. Redpanda's keys are valid at one offset only, so they give way to
    /// `usual`.
    pub fn update(&self, usual: Bytes, value: &Value) -> Record {
        let reusable = |key: &&Bytes| serde_json::from_slice::<Key>(key).is_ok_and(|key| key.seq.is_none());
        record(self.0.last().filter(reusable).cloned().unwrap_or(usual), value)
    }

    pub fn tombstones(&self) -> impl Iterator<Item = Record> {
        self.0.iter().cloned().map(tombstone)
    }
}

pub(crate) fn record(key: Bytes, value: &Value) -> Record {
    Record { key, value: Some(value.to_string().into()) }
}

pub(crate) fn tombstone(key: Bytes) -> Record {
    Record { key, value: None }
}

pub(crate) fn schema_key(subject: &str, version: i32) -> Bytes {
    format!(r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#, json!(subject)).into()
}

/// The key of any record but a schema.
pub(crate) fn key(keytype: KeyType, scope: &str) -> Bytes {
    let scope = match (keytype, scope) {
        (KeyType::Context, _) => format!(r#""tenant":"default","context":{},"#, json!(scope)),
        (_, "") => String::new(),
        _ => format!(r#""subject":{},"#, json!(scope)),
    };
    format!(r#"{{"keytype":{},{scope}"magic":0}}"#, json!(keytype)).into()
}

pub(crate) fn reservation_key(context: &str) -> Bytes {
    schema_key(&subject::qualify(context, RESERVATION), 1)
}

/// A soft-deleted schema with an unused id. Other registries continue after the highest id that compaction has left.
pub(crate) fn reservation(context: &str, id: i32) -> Record {
    let schema = format!(r#"{{"type":"fixed","name":"Reserved{id}","size":1}}"#);
    let subject = subject::qualify(context, RESERVATION);
    let value = json!({"subject": subject, "version": 1, "id": id, "schema": schema, "deleted": true});
    record(reservation_key(context), &value)
}

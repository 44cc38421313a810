//! A copy of [`TOPIC`](crate::TOPIC) for a backup, and the records that restore it.
//! Any registry can have written the topic.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde_json::{Map, Value, json};

use crate::records::{RESERVATION, reservation};
use crate::{Record, subject};

/// More schemas than a registry can have accepted after its last backup.
const LOST_IDS_MAX: i32 = 100_000;
/// The fields of a key that Confluent's registry writes, in its order.
const KEY_FIELDS: [&str; 4] = ["keytype", "subject", "version", "magic"];

/// The records that remain after a complete compaction, except those that only reserve an id.
#[derive(Debug, Default)]
pub struct Compacted {
    /// By the meaning of the key, because registries differ in its bytes.
    entries: BTreeMap<String, Entry>,
    /// The highest id in any record, also in a deleted one.
    pub highest_id: i32,
}

#[derive(Debug)]
struct Entry {
    offset: i64,
    key: Bytes,
    value: Bytes,
    /// The context and the id of a schema.
    id: Option<(String, i32)>,
}

impl Compacted {
    /// The inverse of [`Self::records`].
    pub fn of(records: impl Iterator<Item = (Bytes, Bytes)>) -> Compacted {
        let mut all = Compacted::default();
        for (offset, (key, value)) in (0..).zip(records) {
            all.apply(offset, key, Some(value));
        }
        all
    }

    /// Adds the next record of the topic. Ignores it if its key is not a JSON object.
    pub fn apply(&mut self, offset: i64, key: Bytes, value: Option<Bytes>) {
        let Ok(mut fields) = serde_json::from_slice::<Map<String, Value>>(&key) else { return };
        // Redpanda's records count only at the offset in their key, and a restore changes the offsets.
        let sequence = fields.get("seq").and_then(Value::as_i64);
        let key = if sequence.is_some() { plain_key(&fields) } else { key };

        fields.retain(|name, value| !["seq", "node", "magic"].contains(&name.as_str()) && !value.is_null());
        fields.sort_keys();
        let fields = Value::Object(fields);

        match value.filter(|value| !value.is_empty()) {
            None => drop(self.entries.remove(&fields.to_string())),
            Some(_) if sequence.is_some_and(|sequence| sequence != offset) => {}
            Some(value) => {
                let id = id_of(&fields, &value);
                self.highest_id = self.highest_id.max(id.as_ref().map_or(0, |(_, id)| *id));
                if fields["subject"].as_str().is_none_or(|name| subject::split(name).1 != RESERVATION) {
                    self.entries.insert(fields.to_string(), Entry { offset, key, value, id });
                }
            }
        }
    }

    /// Returns the keys and the values, in the order of the topic.
    pub fn records(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.in_order().into_iter().map(|(_, entry)| (entry.key.clone(), entry.value.clone()))
    }

    /// Returns the number of different ids.
    pub fn schema_count(&self) -> usize {
        self.by_id().len()
    }

    /// Returns the ids that `other` lacks.
    pub fn ids_missing_in(&self, other: &Compacted) -> Vec<i32> {
        let known = other.by_id();
        self.by_id().into_keys().filter(|id| !known.contains_key(id)).map(|(_, id)| *id).collect()
    }

    /// Returns the subjects that have a schema or a setting.
    pub fn subjects(&self) -> BTreeSet<String> {
        self.entries.values().filter_map(|entry| Some(parse(&entry.key)["subject"].as_str()?.to_owned())).collect()
    }

    /// Returns the records that `target` lacks. Its own records stay as they are.
    ///
    /// # Errors
    /// Names an id or a version that has another schema in `target`.
    pub fn missing_in(&self, target: &Compacted) -> Result<Vec<Record>, String> {
        let ids = target.by_id();
        let mut missing = Vec::new();
        for (name, entry) in self.in_order() {
            if let Some(((_, id), other)) = entry.id.as_ref().and_then(|id| ids.get_key_value(id))
                && other.schema() != entry.schema()
            {
                return Err(format!(
                    "id {id} is {} in the backup, but another schema in this cluster",
                    entry.version()
                ));
            }

            match target.entries.get(name) {
                Some(other) if other.id != entry.id => {
                    return Err(format!("{} has another id in this cluster", entry.version()));
                }
                Some(_) => {}
                None => missing.push(Record { key: entry.key.clone(), value: Some(entry.value.clone()) }),
            }
        }
        Ok(missing)
    }

    /// Adds a later state of the same topic, but keeps what was deleted since. So the ids of both states stay known.
    ///
    /// A deleted subject begins at version 1 again. The later schema of such a version moves to `SUBJECT.later`.
    pub fn with_later(self, later: &Compacted) -> Compacted {
        let mut records = Vec::from_iter(self.records());
        for (name, entry) in later.in_order() {
            if self.entries.get(name).is_some_and(|earlier| earlier.id != entry.id) {
                records.extend(entry.renamed(|subject| Some(format!("{subject}.later"))));
            } else {
                records.push((entry.key.clone(), entry.value.clone()));
            }
        }
        Compacted::of(records.into_iter())
    }

    /// Returns the subjects of the topic `old` with their settings, under the names that they have for the topic `new`.
    pub fn of_renamed_topic(&self, old: &str, new: &str) -> Compacted {
        let rename = |subject: &str| {
            let (context, name) = subject::split(subject);
            let suffix = name.strip_prefix(old)?;
            let is_of_topic = ["-key", "-value"].contains(&suffix) || subject::names_record_of(name, old);
            is_of_topic.then(|| subject::qualify(context, &format!("{new}{suffix}")))
        };
        Compacted::of(self.in_order().into_iter().filter_map(|(_, entry)| entry.renamed(rename)))
    }

    /// Returns the records that make other registries continue after `id`, in each context.
    /// They do not read the topic's setting.
    pub fn reservations(&self, id: i32) -> Vec<Record> {
        let contexts = self.by_id().into_keys().map(|(context, _)| context.as_str()).chain([subject::DEFAULT_CONTEXT]);
        BTreeSet::from_iter(contexts).into_iter().map(|context| reservation(context, id)).collect()
    }

    fn in_order(&self) -> Vec<(&String, &Entry)> {
        let mut entries = Vec::from_iter(&self.entries);
        entries.sort_by_key(|(_, entry)| entry.offset);
        entries
    }

    fn by_id(&self) -> BTreeMap<&(String, i32), &Entry> {
        self.entries.values().filter_map(|entry| Some((entry.id.as_ref()?, entry))).collect()
    }
}

impl Entry {
    /// Returns the key and the value with another subject. `None` without a subject, or without a new name for it.
    fn renamed(&self, rename: impl Fn(&str) -> Option<String>) -> Option<(Bytes, Bytes)> {
        let mut key: Map<String, Value> = serde_json::from_slice(&self.key).ok()?;
        let subject = json!(rename(key.get("subject")?.as_str()?)?);
        let mut value = parse(&self.value);
        if let Some(field) = value.get_mut("subject") {
            *field = subject.clone();
        }
        key.insert("subject".to_owned(), subject);
        Some((plain_key(&key), value.to_string().into()))
    }

    /// Some registries omit the defaults.
    fn schema(&self) -> [Option<Value>; 3] {
        let fields = parse(&self.value);
        let defaults = [Value::Null, json!("AVRO"), json!([])];
        ["schema", "schemaType", "references"].map(|name| fields.get(name).filter(|it| !defaults.contains(it)).cloned())
    }

    fn version(&self) -> String {
        let key = parse(&self.key);
        format!("version {} of subject {}", key["version"], key["subject"])
    }
}

fn parse(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_default()
}

fn id_of(key: &Value, value: &[u8]) -> Option<(String, i32)> {
    if key["keytype"] != "SCHEMA" {
        return None;
    }
    let subject = key["subject"].as_str()?;
    let context = subject::split(subject).0;
    Some((context.to_owned(), parse(value)["id"].as_i64()?.try_into().ok()?))
}

fn plain_key(fields: &Map<String, Value>) -> Bytes {
    let fields = KEY_FIELDS.iter().filter_map(|name| Some(format!("\"{name}\":{}", fields.get(*name)?)));
    format!("{{{}}}", Vec::from_iter(fields).join(",")).into()
}

/// Returns the highest id that the records of a lost cluster can have, if its backup knows `highest_id`.
pub fn highest_lost_id(highest_id: i32) -> i32 {
    highest_id + LOST_IDS_MAX.min(i32::MAX.saturating_sub(highest_id) / 2)
}

//! The contents of `_schemas`, with indexes.

use std::collections::BTreeSet;
use std::sync::Arc;

use data_encoding::BASE64;
use rpds::RedBlackTreeMapSync as Tree;
use serde_json::{Map, Value, json};

use crate::contract::merge;
use crate::records::{self, ALIAS_CHECKED, Key, KeyType, OWNER, RESERVATION, Spellings};
use crate::schema::{LATEST, Reference, Schema};
use crate::subject::{self, ALL_CONTEXTS, DEFAULT_CONTEXT};
use crate::wire::{SchemaId, parse_guid};
use crate::{LEVELS_MAX, REFERENCES_MAX, Record, SOURCE_BYTES_MAX, Source};

/// A version of a subject.
#[derive(Clone, Debug, Default)]
pub(crate) struct Version {
    pub subject: String,
    pub number: i32,
    pub id: i32,
    pub guid: [u8; 16],
    pub schema: Arc<Schema>,
    pub deleted: bool,
    pub keys: Spellings,
    /// The fields of the record that Yeoul does not use.
    pub unknown: Map<String, Value>,
    pub offset: i64,
    pub memory_bytes: usize,
}

impl Version {
    pub fn context(&self) -> &str {
        subject::split(&self.subject).0
    }

    /// The fields that responses and records share.
    pub fn fields(&self) -> Value {
        let mut fields = self.schema.fields();
        fields["subject"] = json!(self.subject);
        fields["version"] = json!(self.number);
        fields["id"] = json!(self.id);
        fields
    }

    pub fn record(&self, deleted: bool) -> Record {
        let mut value = merge(&json!(self.unknown), &self.fields(), 1);
        value["deleted"] = json!(deleted);
        if self.guid != self.schema.guid() {
            value["md5"] = json!(BASE64.encode(&self.guid));
        }
        self.keys.update(records::schema_key(&self.subject, self.number), &value)
    }

    fn owner(&self) -> Option<&str> {
        self.unknown.get(OWNER)?.as_str()
    }

    fn position(&self) -> (&str, i32) {
        (&self.subject, self.number)
    }

    fn terms(&self) -> impl Iterator<Item = Term> {
        let target = |to: &Reference| Term::Reference(subject::qualify(self.context(), &to.subject), to.version);
        let ids = [SchemaId::Number(self.id), SchemaId::Guid(self.guid)].map(Term::Id);
        let others = [Term::Subject(self.subject.clone()), Term::Vocabulary(self.schema.vocabulary())];
        self.schema.references.iter().map(target).chain(ids).chain(others)
    }
}

/// A property by which the index finds versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Term {
    Id(SchemaId),
    Vocabulary(u64),
    Reference(String, i32),
    Subject(String),
}

/// The config or the mode of a scope, or a context.
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    pub value: Value,
    pub keys: Spellings,
    pub is_alias_checked: bool,
    owner: Option<String>,
    memory_bytes: usize,
}

/// An estimate of the registry's memory.
#[derive(Clone, Debug, Default)]
struct Memory {
    bytes: usize,
    bytes_by_owner: Tree<String, usize>,
}

impl Memory {
    fn of(&self, owner: &str) -> usize {
        self.bytes_by_owner.get(owner).copied().unwrap_or(0)
    }

    fn charge(&mut self, owner: Option<&str>, bytes: usize) {
        self.bytes += bytes;
        let Some(owner) = owner else { return };
        let sum = self.of(owner) + bytes;
        self.bytes_by_owner.insert_mut(owner.into(), sum);
    }

    fn release(&mut self, owner: Option<&str>, bytes: usize) {
        self.bytes -= bytes;
        let Some(owner) = owner else { return };
        match self.of(owner) - bytes {
            0 => _ = self.bytes_by_owner.remove_mut(owner),
            rest => self.bytes_by_owner.insert_mut(owner.into(), rest),
        }
    }
}

/// All subjects, schemas and settings. A clone takes constant time.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// Each list is sorted by subject and number, and is not empty.
    index: Tree<Term, Vec<Arc<Version>>>,
    settings: Tree<(KeyType, String), Setting>,
    /// The id in each context's [`records::reservation`].
    pub(crate) reservations: Tree<String, i32>,
    highest_id: i32,
    memory: Memory,
    /// Above this estimate of its memory, the registry accepts no additions.
    pub memory_bytes_max: Option<usize>,
}

impl State {
    /// Applies a record that Yeoul, Confluent's registry, Karapace or Redpanda wrote.
    ///
    /// # Errors
    /// Says why the record was skipped. The state remains valid, and never assigns the record's id.
    pub fn apply(&mut self, offset: i64, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        let spelling = key;
        let key: Key = serde_json::from_slice(key).map_err(|error| format!("its key is invalid: {error}"))?;
        let value = value.filter(|value| !value.is_empty() && key.keytype != KeyType::Noop).unwrap_or(b"null");
        let fields: Option<Map<String, Value>> =
            serde_json::from_slice(value).map_err(|error| format!("its value is invalid: {error}"))?;

        let number = |name| i32::try_from(fields.as_ref()?.get(name)?.as_i64()?).ok();
        let id = number("id");
        let last = number("version");
        // This precedes the checks, so that the id of a skipped record is never assigned again.
        self.reserve_ids(id.unwrap_or(0));
        if fields.is_some() && key.seq.is_some_and(|seq| seq != offset) {
            return Err("its `seq` differs from its offset, so Redpanda ignores it too".into());
        }

        let subject = key.subject.unwrap_or_default();
        match (key.keytype, fields) {
            (KeyType::Schema, _) if subject::split(&subject).1 == RESERVATION => {
                self.reservations.insert_mut(subject::split(&subject).0.into(), id.unwrap_or(-1));
            }
            (KeyType::Schema, Some(unknown)) if !unknown.is_empty() => {
                let (number, id) = key.version.zip(id).ok_or("it lacks a version or an id")?;
                let keys =
                    self.version(&subject, number).map(|old| old.keys.clone()).unwrap_or_default().with(spelling);
                self.load(Version { subject, number, id, keys, unknown, offset, ..Version::default() })?;
            }
            (KeyType::Schema, _) => self.remove(&subject, key.version.ok_or("its key lacks a version")?),
            (KeyType::Config | KeyType::Mode | KeyType::Context, fields) => {
                self.set((key.keytype, subject), spelling, fields);
            }
            (KeyType::DeleteSubject, Some(_)) => self.delete_subject(&subject, last.unwrap_or(i32::MAX)),
            (KeyType::ClearSubject, Some(_)) => {
                let before = self.clone();
                for old in before.in_scope(&subject).filter(|old| old.deleted) {
                    self.remove(&old.subject, old.number);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Makes each new id higher than `highest`.
    pub fn reserve_ids(&mut self, highest: i32) {
        self.highest_id = self.highest_id.max(highest);
    }

    /// The highest id that was used or reserved in any context, or 0.
    pub fn highest_id(&self) -> i32 {
        self.highest_id
    }

    /// An estimate of the memory for all versions and settings.
    pub fn memory_bytes(&self) -> usize {
        self.memory.bytes
    }

    /// The part of that estimate for the records of an [owner](crate::Caller::owner).
    pub fn memory_bytes_of(&self, owner: &str) -> usize {
        self.memory.of(owner)
    }

    /// The subject of each version with this id, without its context. Soft-deleted versions count.
    ///
    /// A subject of the default context hides its name in the others.
    /// Otherwise, a writer could evade its level and its mode.
    pub fn subjects_of(&self, id: SchemaId) -> impl Iterator<Item = &str> {
        let subjects = self.find(&Term::Id(id)).iter().map(|version| subject::split(&version.subject));
        subjects.filter_map(|(context, name)| {
            (context == DEFAULT_CONTEXT || self.versions(name).is_empty()).then_some(name)
        })
    }

    /// Whether the subject has a version, also a soft-deleted one.
    pub fn has_subject(&self, subject: &str) -> bool {
        !self.versions(subject).is_empty()
    }

    /// The schema with this id, unless it or one of its references is missing.
    pub fn source(&self, id: SchemaId) -> Option<Source> {
        let version = self.holder(id, "")?;
        self.resolve(version.context(), &version.schema).ok()
    }

    /// Completes a version whose `unknown` still has all fields of the record.
    fn load(&mut self, mut version: Version) -> Result<(), String> {
        version.memory_bytes = 4 * version.subject.len() + memory_bytes(&version.unknown);
        let mut fields = std::mem::take(&mut version.unknown);
        let schema = Schema::take(&mut fields)?;

        let text = |name| fields.get(name).and_then(Value::as_str);
        let md5 = text("md5").and_then(|md5| BASE64.decode(md5.as_bytes()).ok()?.try_into().ok());
        version.guid = md5.or_else(|| parse_guid(text("guid")?)).unwrap_or_else(|| schema.guid());
        version.deleted = fields.get("deleted") == Some(&Value::Bool(true));
        let known = ["subject", "version", "id", "deleted"];
        version.unknown = fields.into_iter().filter(|(name, _)| !known.contains(&name.as_str())).collect();

        // The versions with one id share the memory of their schema.
        let twin = self.find(&Term::Id(SchemaId::Number(version.id))).first();
        let twin = twin.filter(|twin| twin.context() == version.context() && twin.schema.fields() == schema.fields());
        version.schema = twin.map_or_else(|| Arc::new(schema), |twin| twin.schema.clone());
        self.insert(version);
        Ok(())
    }

    fn insert(&mut self, version: Version) {
        self.remove(&version.subject, version.number);
        self.memory.charge(version.owner(), version.memory_bytes);

        let version = Arc::new(version);
        for term in version.terms() {
            let Some(list) = self.index.get_mut(&term) else {
                self.index.insert_mut(term, vec![version.clone()]);
                continue;
            };
            if let Err(at) = list.binary_search_by(|other| other.position().cmp(&version.position())) {
                list.insert(at, version.clone());
            }
        }
    }

    fn remove(&mut self, subject: &str, number: i32) {
        let Some(version) = self.version(subject, number).filter(|old| old.number == number).cloned() else { return };
        self.memory.release(version.owner(), version.memory_bytes);

        for term in version.terms() {
            let Some(list) = self.index.get_mut(&term) else { continue };
            if let Ok(at) = list.binary_search_by(|other| other.position().cmp(&version.position())) {
                list.remove(at);
            }
            if list.is_empty() {
                self.index.remove_mut(&term);
            }
        }
    }

    fn delete_subject(&mut self, subject: &str, last: i32) {
        let versions: Vec<_> = self.live(subject).filter(|version| version.number <= last).cloned().collect();
        for version in versions {
            self.insert(Version { deleted: true, ..version });
        }
    }

    fn set(&mut self, name: (KeyType, String), spelling: &[u8], fields: Option<Map<String, Value>>) {
        let old = self.settings.get(&name);
        if let Some(old) = old {
            self.memory.release(old.owner.as_deref(), old.memory_bytes);
        }

        let keys = old.map(|old| old.keys.clone()).unwrap_or_default().with(spelling);
        self.settings.remove_mut(&name);
        if let Some(mut fields) = fields.filter(|fields| !fields.is_empty()) {
            let memory_bytes = spelling.len() + memory_bytes(&fields);
            let owner = fields.remove(OWNER).and_then(|owner| owner.as_str().map(str::to_owned));
            let is_alias_checked = fields.remove(ALIAS_CHECKED).is_some();
            self.memory.charge(owner.as_deref(), memory_bytes);
            fields.retain(|name, value| !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str()));
            self.settings
                .insert_mut(name, Setting { value: fields.into(), keys, is_alias_checked, owner, memory_bytes });
        }
    }

    pub(crate) fn find(&self, term: &Term) -> &[Arc<Version>] {
        self.index.get(term).map_or(&[], Vec::as_slice)
    }

    /// The versions of each subject, sorted by name.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = &[Arc<Version>]> {
        self.index.range(Term::Subject(String::new())..).map(|(_, versions)| versions.as_slice())
    }

    pub(crate) fn in_scope<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = &'a Version> {
        self.subjects().flatten().map(Arc::as_ref).filter(move |version| subject::is_in(&version.subject, scope))
    }

    pub(crate) fn with_id_from(&self, id: i32) -> impl Iterator<Item = &Arc<Version>> {
        let ids = Term::Id(SchemaId::Number(id))..=Term::Id(SchemaId::Number(i32::MAX));
        self.index.range(ids).flat_map(|(_, versions)| versions)
    }

    pub(crate) fn versions(&self, subject: &str) -> &[Arc<Version>] {
        self.find(&Term::Subject(subject.into()))
    }

    pub(crate) fn live<'a>(&'a self, subject: &str) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        self.versions(subject).iter().map(Arc::as_ref).filter(|version| !version.deleted)
    }

    /// A number also finds a soft-deleted version, but [`LATEST`] does not.
    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        let versions = self.versions(subject);
        match versions.binary_search_by_key(&number, |version| version.number) {
            Ok(at) => Some(&versions[at]),
            Err(_) if number == LATEST => self.live(subject).next_back(),
            Err(_) => None,
        }
    }

    pub(crate) fn referrers(&self, version: &Version) -> &[Arc<Version>] {
        self.find(&Term::Reference(version.subject.clone(), version.number))
    }

    /// The version that defines an id. Confluent's registry repeats ids in each context, so the subject `hint` decides.
    pub(crate) fn holder(&self, id: SchemaId, hint: &str) -> Option<&Version> {
        let (context, name) = subject::split(hint);
        let versions = self.find(&Term::Id(id)).iter().map(Arc::as_ref);
        versions
            .filter(|version| context == DEFAULT_CONTEXT || version.context() == context)
            .min_by_key(|v| (subject::split(&v.subject).1 != name, v.context() != context, v.offset))
    }

    pub(crate) fn setting(&self, keytype: KeyType, scope: &str) -> Option<&Setting> {
        self.settings.get(&(keytype, scope.to_owned()))
    }

    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        self.settings.keys().filter(|(keytype, _)| *keytype == KeyType::Context).map(|(_, name)| name.as_str())
    }

    /// The config or the mode that applies to a scope. Each field comes from the narrowest scope that has it.
    pub(crate) fn effective(&self, keytype: KeyType, scope: &str) -> Value {
        let default = match keytype {
            KeyType::Mode => json!({"mode": "READWRITE"}),
            _ => json!({"compatibilityLevel": "BACKWARD"}),
        };

        let context = subject::qualify(subject::split(scope).0, "");
        let settings = [ALL_CONTEXTS, &context, scope].map(|scope| self.setting(keytype, scope));
        settings.into_iter().flatten().fold(default, |wider, setting| {
            if wider["mode"] == "READONLY_OVERRIDE" { wider } else { merge(&wider, &setting.value, 1) }
        })
    }

    /// Collects the references of a schema. The error names a missing reference or an exceeded limit.
    pub(crate) fn resolve(&self, context: &str, schema: &Schema) -> Result<Source, String> {
        let mut found = Vec::new();
        self.collect(context, schema, 0, &mut BTreeSet::new(), &mut found)?;

        let bytes: usize = found.iter().map(|(name, text)| name.len() + text.len()).sum();
        if schema.text.len() + bytes > SOURCE_BYTES_MAX {
            return Err(format!("it has more than {SOURCE_BYTES_MAX} bytes with its references"));
        }
        let references = found.into_iter().map(|(name, text)| (name.into(), text.into())).collect();
        Ok(Source { format: schema.format, text: schema.text.clone(), references })
    }

    fn collect<'a>(
        &'a self,
        context: &str,
        schema: &'a Schema,
        level: usize,
        names: &mut BTreeSet<&'a str>,
        found: &mut Vec<(&'a str, &'a str)>,
    ) -> Result<(), String> {
        for Reference { name, subject, version } in &schema.references {
            if !names.insert(name) {
                continue;
            }
            if level >= LEVELS_MAX || names.len() > REFERENCES_MAX {
                return Err(format!("it has more than {REFERENCES_MAX} references, or {LEVELS_MAX} levels of them"));
            }

            let target = self.version(&subject::qualify(context, subject), *version).ok_or_else(|| {
                format!("the reference '{name}' needs version {version} of subject '{subject}'. Register that first")
            })?;
            self.collect(target.context(), &target.schema, level + 1, names, found)?;
            found.push((name, &target.schema.text));
        }
        Ok(())
    }
}

/// Estimates the memory for a JSON object. Many small values need far more memory than their text.
pub(crate) fn memory_bytes(fields: &Map<String, Value>) -> usize {
    fn of(value: &Value) -> usize {
        64 + match value {
            Value::String(text) => text.len(),
            Value::Array(items) => items.iter().map(of).sum(),
            Value::Object(fields) => memory_bytes(fields),
            _ => 0,
        }
    }
    640 + fields.iter().map(|(name, value)| name.len() + of(value)).sum::<usize>()
}

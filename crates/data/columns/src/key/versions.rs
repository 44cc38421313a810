//! The texts of one key under the versions of its schema.
//!
//! Two texts are one key if a consumer reads the same fields from both. No single normal form can express that,
//! because a later version can add or change a default. So a key keeps its own text, and its readers try the others.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Members, Readings, members, normal, object};
use crate::json::Document;
use crate::outline::{Member, OUTLINE_BYTES_MAX, Outline};

/// The limit on the compared fields and the copied bytes for one key. Nested records multiply their texts.
const STEPS_MAX: usize = 1 << 20;
const TOO_MANY: &str = "the key's schemas are too many or too large to compare their versions";

/// Normal forms, each with whether it certainly is the same key.
type Forms = BTreeMap<String, bool>;

/// The records of Avro and the messages of Protobuf in the key schemas of a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Versions {
    ids: BTreeSet<String>,
    records: BTreeSet<Version>,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Version {
    identities: BTreeSet<String>,
    /// By their quoted names.
    fields: BTreeMap<String, Field>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Field {
    identities: BTreeSet<String>,
    /// In its normal form. `None` also stands for null.
    default: Option<String>,
    is_nullable: bool,
    is_record: bool,
}

impl Versions {
    /// Whether it knows no schema.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Returns its size as JSON.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a call of [`Versions::add`] for this schema id would change anything.
    pub fn lacks(&self, id: &str) -> bool {
        !self.has_overflowed() && !self.ids.contains(id)
    }

    /// A single schema has no versions to compare, whatever its size is.
    fn has_overflowed(&self) -> bool {
        self.bytes > OUTLINE_BYTES_MAX && self.ids.len() > 1
    }

    /// Adds a schema. An invalid schema has no outline.
    pub fn add(&mut self, id: String, outline: Option<Outline>) {
        self.bytes += id.len() + size_of::<String>();
        self.ids.insert(id);
        for record in outline.into_iter().flat_map(|it| it.records).filter(|it| !it.only_warns) {
            let fields = record.members.into_iter().map(Field::with_name).collect();
            let version = Version { identities: record.identities.into_iter().collect(), fields };
            if !self.records.contains(&version) {
                self.bytes += serde_json::to_vec(&version).map_or(0, |it| it.len());
            }
            if self.bytes <= OUTLINE_BYTES_MAX {
                self.records.insert(version);
            }
        }
    }

    /// Whether a normal form has a field that no version has, so that it can belong to a version in the registry.
    pub fn is_surprised_by(&self, normal: &[u8]) -> bool {
        let is_unknown = |(name, value): (&String, &String)| {
            let field = self.records.iter().find_map(|it| it.fields.get(name));
            field.is_none_or(|it| it.is_record && self.is_surprised_by(value.as_bytes()))
        };
        !self.records.is_empty() && members(normal).is_some_and(|it| it.iter().any(is_unknown))
    }

    /// Returns the other normal forms of a key. The error is an English clause.
    pub fn readings(&self, normal: &[u8]) -> Result<Readings, &'static str> {
        let mut readings = Readings::default();
        let Some(text) = str::from_utf8(normal).ok().filter(|it| it.starts_with('{')) else { return Ok(readings) };
        if self.has_overflowed() {
            return Err(TOO_MANY);
        }
        if self.records.len() <= 1
            && self.records.iter().flat_map(|it| it.fields.values()).all(|it| it.default.is_none())
        {
            return Ok(readings);
        }

        for (form, is_certain) in self.forms(text, &mut 0)?.into_iter().filter(|(form, _)| form != text) {
            let list = if is_certain { &mut readings.likely } else { &mut readings.doubtful };
            list.push(form.into_bytes());
        }
        Ok(readings)
    }

    fn forms(&self, text: &str, steps: &mut usize) -> Result<Forms, &'static str> {
        spend(steps, self.records.len() + text.len())?;
        let mut forms = Forms::from([(text.to_owned(), true)]);
        let Some(given) = members(text.as_bytes()) else { return Ok(forms) };

        // A text that is a whole key of one type must not become a longer key of another type.
        let is_whole = self.has_whole(&given);
        for from in self.records.iter().filter(|it| it.fits(&given, is_whole)) {
            let is_related = |it: &&Version| *it == from || !it.identities.is_disjoint(&from.identities);
            let (family, strangers): (Vec<_>, Vec<_>) = self.records.iter().partition(is_related);
            // A text does not name its type. Unless only this family writes it, it can be a key of another type.
            let is_own = |key: &Members| {
                family.iter().any(|it| it.fits(key, true)) && !strangers.iter().any(|it| it.fits(key, true))
            };
            let is_given_own = is_own(&given);
            let shortest = self.without_defaults(from, &given);
            spend(steps, self.records.len())?;

            for (variant, is_variant_certain) in self.nested_variants(from, &given, steps)? {
                for to in family.iter().copied().chain(&shortest) {
                    spend(steps, family.len() * (from.fields.len() + to.fields.len()))?;
                    let Some((converted, is_certain)) = from.convert(&variant, to, &family) else { continue };
                    let form = object(&converted);
                    spend(steps, form.len() + strangers.len())?;
                    *forms.entry(form).or_default() |=
                        is_certain && is_variant_certain && is_given_own && is_own(&converted);
                }
            }
        }
        Ok(forms)
    }

    fn has_whole(&self, given: &Members) -> bool {
        self.records.iter().any(|it| it.fits(given, true))
    }

    /// Stands in for a first version that is unknown. `None` if a known record has the remaining fields.
    fn without_defaults(&self, from: &Version, given: &Members) -> Option<Version> {
        let mut rest = given.clone();
        rest.retain(|name, value| from.fields.get(name).is_some_and(|it| it.default.as_ref() != Some(&*value)));
        let mut shortest = from.clone();
        shortest.fields.retain(|name, _| rest.contains_key(name));
        (!rest.is_empty() && !self.has_whole(&rest)).then_some(shortest)
    }

    /// Combines the forms of the members that are records.
    fn nested_variants(
        &self,
        from: &Version,
        given: &Members,
        steps: &mut usize,
    ) -> Result<Vec<(Members, bool)>, &'static str> {
        let mut variants = vec![(given.clone(), true)];
        for (name, value) in given.iter().filter(|(name, _)| from.fields.get(*name).is_some_and(|it| it.is_record)) {
            let earlier = std::mem::take(&mut variants);
            for (form, is_certain) in self.forms(value, steps)? {
                for (mut variant, was_certain) in earlier.iter().cloned() {
                    variant.insert(name.clone(), form.clone());
                    spend(steps, object(&variant).len())?;
                    variants.push((variant, was_certain && is_certain));
                }
            }
        }
        Ok(variants)
    }
}

fn spend(steps: &mut usize, count: usize) -> Result<(), &'static str> {
    *steps += count;
    if *steps > STEPS_MAX { Err(TOO_MANY) } else { Ok(()) }
}

impl Version {
    /// Unless the text `is_whole`, it can omit the fields that have a default.
    fn fits(&self, given: &Members, is_whole: bool) -> bool {
        let may_lack = |field: &Field| field.is_nullable || (!is_whole && field.default.is_some());
        given.keys().all(|name| self.fields.contains_key(name))
            && self.fields.iter().all(|(name, field)| given.contains_key(name) || may_lack(field))
    }

    /// Returns the members in another version, and whether it is certain. `None` if that version lacks the key.
    fn convert(&self, given: &Members, to: &Version, family: &[&Version]) -> Option<(Members, bool)> {
        let added = to.fields.iter().filter(|(name, _)| !self.fields.contains_key(*name));
        let new_names =
            BTreeMap::from_iter(added.flat_map(|(name, it)| it.identities.iter().map(move |id| (id, name))));
        let mut values: BTreeMap<&String, Option<&String>> = BTreeMap::new();
        let mut assumed = Vec::new();

        for (name, field) in &self.fields {
            let is_omitted = !field.is_nullable && !given.contains_key(name);
            let value = if is_omitted { field.default.as_ref() } else { given.get(name) };
            let renamed = field.identities.iter().find_map(|id| new_names.get(id).copied());
            let target = if to.fields.contains_key(name) { Some(name) } else { renamed };
            if target.is_none() && value != field.default.as_ref() {
                return None;
            }
            if is_omitted || target.is_none() {
                assumed.push((name, field));
            }
            if let Some(target) = target {
                values.insert(target, value);
            }
        }

        let unset = Vec::from_iter(to.fields.iter().filter(|(name, _)| !values.contains_key(*name)));
        for (name, field) in unset {
            if field.default.is_none() && !field.is_nullable {
                return None;
            }
            values.insert(name, field.default.as_ref());
            assumed.push((name, field));
        }

        let converted = values.into_iter().filter_map(|(name, value)| Some((name.clone(), value?.clone()))).collect();
        Some((converted, assumed.iter().all(|(name, field)| field.has_one_default(name, family))))
    }
}

impl Field {
    fn with_name(member: Member) -> (String, Field) {
        let normal_form =
            |json: &str| Document::parse_value(json.as_bytes(), &mut Vec::new()).ok().map(|it| normal(&it, 0));
        let field = Field {
            identities: member.identities.into_iter().collect(),
            is_nullable: member.also_takes_null || member.default.as_ref().is_some_and(|it| it.is_null()),
            default: member.default.filter(|it| !it.is_null()).and_then(|it| normal_form(&it.json)),
            is_record: member.nested.iter().any(|it| it.containers.is_empty()),
        };
        (serde_json::Value::from(member.name).to_string(), field)
    }

    /// Whether a text without this field has one meaning. A normal form also lacks a field that is null.
    fn has_one_default(&self, name: &str, family: &[&Version]) -> bool {
        let agrees = |other: &Field| !other.is_nullable && (other.default.is_none() || other.default == self.default);
        self.default.is_none() || family.iter().filter_map(|it| it.fields.get(name)).all(agrees)
    }
}

//! The schemas of a topic: the one that encodes a new record, and the versions of its keys.

use std::collections::BTreeSet;

use columns::key::Versions;
use columns::outline::Outline;
use registry::Source;
use registry::wire::SchemaId;

use crate::decoder::{Part, owner};
use crate::remote::{Client, Error, RegisteredSchema};
use crate::{Origin, Schema, TypedSchema};

/// This many of the newest records show which schemas the producers use.
pub const RECENT_RECORDS: usize = 20;
/// An error lists at most this many record types.
const RECORD_TYPES_MAX: usize = 20;

/// What the newest records of a topic show about its schemas.
#[derive(Default)]
pub struct RecentSchemas {
    /// Those of the keys, and those of the values. A set is empty if most of these fields have none.
    pub ids: [BTreeSet<SchemaId>; 2],
    /// Whether there are values, and no field names a schema.
    pub is_plain: bool,
}

impl RecentSchemas {
    /// Takes the schema of each key, and of each value.
    pub fn new(parts: [Vec<Option<SchemaId>>; 2]) -> RecentSchemas {
        let is_plain = !parts[Part::Value as usize].is_empty() && parts.iter().flatten().all(Option::is_none);
        let ids = parts.map(|fields| {
            let ids = Vec::from_iter(fields.iter().flatten().copied());
            if 2 * ids.len() >= fields.len() { BTreeSet::from_iter(ids) } else { BTreeSet::new() }
        });
        RecentSchemas { ids, is_plain }
    }

    /// Returns the schemas for a new key or value, given its [`latest_versions`]. Of several, the user must choose one.
    ///
    /// The subjects of a mirrored topic and those of `RecordNameStrategy` do not name the topic. Only its records do.
    pub fn choose(&self, part: Part, latest: Result<BTreeSet<SchemaId>, Error>) -> Result<BTreeSet<SchemaId>, Error> {
        let used = &self.ids[part as usize];
        match latest {
            // A topic without schemas must not depend on the registry.
            Err(error) if !self.is_plain => Err(error),
            // Partitions and compaction compare the bytes of keys, so the one version that the producers use wins.
            Ok(ids) if !ids.is_empty() && (part == Part::Value || used.len() != 1) => Ok(ids),
            _ => Ok(used.clone()),
        }
    }
}

/// Returns the latest version of the topic's subject, or else of each of its record types.
pub async fn latest_versions(client: &Client, topic: &str, part: Part) -> Result<BTreeSet<SchemaId>, Error> {
    let subjects = match client.latest(&part.subject(topic)).await {
        Err(Error::Unknown(_)) if part == Part::Key => Vec::new(),
        Err(Error::Unknown(_)) => client.record_subjects(topic).await?,
        id => return Ok(BTreeSet::from([SchemaId::Number(id?)])),
    };
    let mut ids = BTreeSet::new();
    for subject in subjects.iter().take(RECORD_TYPES_MAX) {
        ids.insert(SchemaId::Number(client.latest(subject).await?));
    }
    Ok(ids)
}

/// Adds the schemas of the topic's key subject, and the `used` ones. `describe` must give the result of [`outline`].
pub async fn add_key_versions<F: Future<Output = Result<Option<Outline>, Error>>>(
    versions: &mut Versions,
    client: &Client,
    topic: &str,
    mut used: Vec<SchemaId>,
    describe: impl Fn(Origin, Source) -> F,
) -> Result<(), Error> {
    let subject = Part::Key.subject(topic);
    used.extend(client.ids(&subject).await?.into_iter().map(SchemaId::Number));
    for id in used {
        if !versions.lacks(&id.to_string()) {
            continue;
        }
        let outline = match client.schema(id, &subject).await {
            Ok(RegisteredSchema { source, subjects, .. }) => {
                describe(Origin { id, owner: owner(Part::Key.relation(topic, &subjects)) }, source).await?
            }
            Err(Error::Unknown(_) | Error::Invalid(_)) => None,
            Err(error) => return Err(error),
        };
        versions.add(id.to_string(), outline);
    }
    Ok(())
}

/// Parses a schema in this process, and returns its records. `None` if it is invalid.
pub fn outline(origin: Origin, source: &Source) -> Option<Outline> {
    // The zero selects the first message or branch. All of them have the same records.
    Schema::parse(source).ok()?.with_origin(origin).outline(&[0]).ok()?
}

//! The schemas that would give a text to keys that an index has hashed as bytes.
//!
//! An index remembers each of them, and answers only while the registry has none.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::keys::broker::YEOUL_CONSOLE_REGISTRY_URL;
use registry::subject::Relation;
use registry::wire::SchemaId;

use super::Lookups;
use super::keys::OwnRegistry;
use crate::membership::quorum_read::confirm_metadata;
use crate::schemas;
use crate::schemas::feed::Bookmark;

/// The nodes of a tree can be half empty.
const ENTRY_BYTES: usize = 2 * size_of::<AwaitedSchema>();

/// What the registry must have before a key can get a text. A set has the closest relations last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AwaitedSchema {
    /// The schema's subjects must be at least this close to the topic's keys.
    pub relation: Relation,
    /// The id in the key or in its header.
    pub id: SchemaId,
}

/// The awaited schemas of one index.
#[derive(Default)]
pub(super) struct Awaited {
    unchecked: BTreeSet<AwaitedSchema>,
    /// The cluster's registry lacked these at `position`.
    absent: BTreeSet<AwaitedSchema>,
    position: Option<Bookmark>,
}

impl Awaited {
    pub(super) fn add(&mut self, schema: AwaitedSchema) {
        if !self.absent.contains(&schema) {
            self.unchecked.insert(schema);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unchecked.is_empty() && self.absent.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        (self.unchecked.len() + self.absent.len()) * ENTRY_BYTES
    }

    fn move_to(&mut self, position: Option<Bookmark>) {
        if self.position != position {
            self.unchecked.append(&mut self.absent);
            self.position = position;
        }
    }

    /// An external registry has no position, so each round must ask it again.
    fn mark_absent(&mut self) {
        if self.position.is_some() {
            self.absent.extend(std::mem::take(&mut self.unchecked));
        }
    }
}

/// Returns awaited schemas that the registry has. The list is empty only if none has arrived before this call.
pub(super) async fn arrivals(
    lookups: &Arc<Lookups>,
    topic: &str,
    mut all: Vec<&mut Awaited>,
) -> Result<Vec<AwaitedSchema>, String> {
    let Some(decoder) = &lookups.decoder else { return Ok(Vec::new()) };
    let registry = OwnRegistry::of(lookups);
    let config = registry.config();
    let position = match config.get(YEOUL_CONSOLE_REGISTRY_URL).as_deref() {
        Some("none") => return Ok(Vec::new()),
        Some("") | None => match own_position(lookups, &registry).await? {
            None => return Ok(Vec::new()),
            position => position,
        },
        Some(_) => None,
    };

    for awaited in &mut all {
        awaited.move_to(position);
    }
    let unchecked: Vec<_> = all.iter().map(|awaited| &awaited.unchecked).filter(|it| !it.is_empty()).collect();
    if unchecked.is_empty() {
        return Ok(Vec::new());
    }

    let arrived = decoder.arrivals(&registry, topic, &unchecked).await?;
    if arrived.is_empty() {
        for awaited in &mut all {
            awaited.mark_absent();
        }
    }
    Ok(arrived)
}

/// Returns the end of the topic `_schemas`, if it exists.
async fn own_position(lookups: &Arc<Lookups>, registry: &OwnRegistry) -> Result<Option<Bookmark>, String> {
    if !registry.exists() {
        // Another broker can have created the topic a moment ago.
        confirm_metadata(&lookups.node, &lookups.membership).await.map_err(|obstacle| obstacle.reason)?;
    }
    if !registry.exists() {
        return Ok(None);
    }
    Ok(schemas::catch_up(&lookups.schemas).await.map_err(|error| error.to_string())?.position)
}
